/* Tests the evidence for one grant, reports on many grants, and their pages, using the records of a real store. */
#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/auditor/audit_ocsf.h"
#include "client/audit/reports/audit_evidence.h"
#include "client/audit/reports/html_page.h"
#include "client/audit/reports/html_plot.h"
#include "client/audit/reports/report_gather.h"
#include "proto/api/json.h"
#include "tests/unit/client/export_fixture.h"
#include "tests/unit/client/told_grant.h"
#include "tests/unit/unit.h"

static struct export_fixture fixture;

static void setup(void)
{
    export_fixture_init(&fixture);
}

static void teardown(void)
{
    export_fixture_free(&fixture);
}

TestSuite(evidence, .init = setup, .fini = teardown);
TestSuite(report, .init = setup, .fini = teardown);
TestSuite(ocsf, .init = setup, .fini = teardown);

static const struct evidence_proof proof = {true, "verified", "test", 1, 9, 1, T0};

static const char *grant_text(uint64_t number)
{
    static char text[GRANT_ID_TEXT_SIZE];
    grant_id_format(fixture_id(number), text);
    return text;
}

/* Gathers the evidence for grant `number` from the records starting at `from`. */
static struct evidence *gather(uint64_t number, uint64_t from)
{
    struct evidence *evidence = evidence_new(grant_text(number), from == 1);
    for (uint64_t revision = from; revision <= fixture.n; revision++) {
        struct lapse_audit_record record = export_fixture_record(&fixture, revision);
        json_t *event = export_fixture_event(&fixture, revision);
        evidence_add(evidence, &record, event);
        json_decref(event);
    }
    return evidence;
}

static json_t *document_from(uint64_t number, uint64_t from)
{
    struct evidence *evidence = gather(number, from);
    expect(evidence_found(evidence));
    json_t *document = evidence_document(evidence, &proof, fixture.now_ms);
    evidence_free(evidence);
    return document;
}

static const char *standing(const json_t *document, const char *what)
{
    size_t i;
    json_t *check;
    json_array_foreach (audit_member(document, "checks"), i, check) {
        if (strcmp(audit_text(check, "what"), what) == 0)
            return audit_text(check, "status");
    }
    return "no such check";
}

static void must_stand(const json_t *document, const char *what, const char *as)
{
    expect_str_eq(standing(document, what), as, "%s is %s", what, standing(document, what));
}

/* Registers a point and revokes grant `number`. Unless `level` is 0, the point confirms after `ms`. Returns the
 * barrier's ID. */
static uint64_t revoke_at_point(uint64_t number, uint64_t instance, int64_t ms, enum receipt_level level)
{
    char id[32];
    snprintf(id, sizeof id, "edge-%d", (int)instance);
    export_fixture_do(&fixture, fixture_register(id, instance, "db/*"));
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, number, "user:ops"));
    uint64_t barrier = fixture.n;
    fixture.now_ms += ms;
    if (level == RECEIPT_FAILED) { /* the point reports the session, and then confirms */
        const struct unverified_session session = fixture_unverified(100 + number, number);
        export_fixture_do(&fixture, fixture_report(instance, (struct exposure_report){.version = 2}, &session, 1));
        level = RECEIPT_ENFORCED;
    }
    if (level != 0)
        export_fixture_do(&fixture, fixture_receipt(barrier, instance, level, fixture.now_ms));
    return barrier;
}

static struct command session(enum command_type type, uint64_t number, uint64_t instance)
{
    const bool starts = type == COMMAND_REPORT_SESSION_START;
    return fixture_session(type, 100 + number, instance, starts ? number : 0, starts ? "psql from 10.2.0.9" : "");
}

static char *render(void (*print)(FILE *out, const struct layout *layout), layout_builder build, const json_t *document)
{
    struct layout layout = {0};
    char *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    build(&layout, document);
    print(out, &layout);
    layout_free(&layout);
    fclose(out);
    return text;
}

static json_t *report_of(int64_t from_ms, int64_t to_ms, uint64_t from)
{
    struct report *report = report_new(from_ms, to_ms);
    struct record_range records = {.cluster = "test", .proof = "verified"};
    for (uint64_t revision = from; revision <= fixture.n; revision++) {
        struct lapse_audit_record record = export_fixture_record(&fixture, revision);
        json_t *event = export_fixture_event(&fixture, revision);
        record_range_add(&records, &record, event);
        report_add(report, &record, event);
        json_decref(event);
    }
    json_t *document = report_document(report, &records, fixture.now_ms);
    report_free(report);
    return document;
}

/* ---- Evidence */

Test(evidence, covers_a_grant_from_its_request_to_its_end)
{
    export_fixture_grant(&fixture, 1);
    export_fixture_grant(&fixture, 2);
    revoke_at_point(1, 5, 40, RECEIPT_ENFORCED);
    json_t *document = document_from(1, 1);
    const json_t *timeline = audit_member(document, "timeline");
    static const char *const types[] = {"EVENT_REQUESTED", "EVENT_APPROVED", "EVENT_ACTIVATED",
                                        "EVENT_REVOKED",   "EVENT_RECEIPTS", "EVENT_BARRIER_COMPLETED"};
    expect_eq(json_array_size(timeline), 6u, "another grant's records are not told");
    for (size_t i = 0; i < 6; i++)
        expect_str_eq(audit_text(json_array_get(timeline, i), "type"), types[i]);
    expect(json_is_true(audit_member(document, "complete")));
    expect_str_eq(audit_text(document, "end.by"), "user:ops");
    expect_str_eq(audit_text(json_array_get(audit_member(document, "approvals"), 0), "approver"), "user:app1");
    const json_t *receipt = json_array_get(audit_member(document, "enforcement.receipts"), 0);
    expect_str_eq(audit_text(receipt, "point"), "edge-5");
    expect_eq(audit_number(receipt, "after_ms"), 40);
    json_decref(document);
}

Test(evidence, reports_that_a_live_grant_has_not_ended)
{
    export_fixture_grant(&fixture, 1);
    json_t *document = document_from(1, 1);
    must_stand(document, "End", "OPEN");
    must_stand(document, "Decision", "PRESENT");
    must_stand(document, "Enforcement", "NOT_NEEDED");
    expect(json_is_false(audit_member(document, "complete")));
    json_decref(document);
}

Test(evidence, reports_a_missing_confirmation)
{
    export_fixture_grant(&fixture, 1);
    revoke_at_point(1, 5, 40, 0);
    json_t *document = document_from(1, 1);
    must_stand(document, "Enforcement", "MISSING");
    json_decref(document);
}

Test(evidence, reports_a_session_that_could_not_be_terminated)
{
    export_fixture_grant(&fixture, 1);
    revoke_at_point(1, 5, 40, RECEIPT_FAILED);
    json_t *document = document_from(1, 1);
    must_stand(document, "Enforcement", "MISSING");
    expect_str_eq(audit_text(json_array_get(audit_member(document, "enforcement.receipts"), 0), "level"),
                  "RECEIPT_FAILED");
    json_decref(document);
}

Test(evidence, needs_no_receipts_without_enforcement_points)
{
    export_fixture_grant(&fixture, 1);
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    json_t *document = document_from(1, 1);
    must_stand(document, "Enforcement", "NOT_NEEDED");
    expect(json_is_true(audit_member(document, "complete")));
    json_decref(document);
}

/* The registrations are in earlier records, but the revocation's record has the number of points that had to
 * confirm. */
Test(evidence, knows_the_required_confirmations_when_the_records_begin_later)
{
    export_fixture_grant(&fixture, 1);
    uint64_t from = fixture.n - 2;
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    json_t *document = document_from(1, from);
    must_stand(document, "Enforcement", "NOT_NEEDED");
    expect(json_is_integer(audit_member(document, "enforcement.points")));
    json_decref(document);
    export_fixture_grant(&fixture, 2);
    from = fixture.n - 2;
    revoke_at_point(2, 5, 40, 0);
    document = document_from(2, from);
    must_stand(document, "Enforcement", "MISSING");
    expect_eq(audit_number(document, "enforcement.points"), 1);
    json_decref(document);
}

static void must_stand_with(const struct lapse_barrier *barrier, uint64_t from, const char *as)
{
    struct evidence *evidence = gather(1, from);
    evidence_barrier(evidence, barrier);
    json_t *document = evidence_document(evidence, &proof, fixture.now_ms);
    must_stand(document, "Enforcement", as);
    expect_eq(json_is_true(audit_member(document, "complete")), strcmp(as, "NOT_NEEDED") == 0);
    json_decref(document);
    evidence_free(evidence);
}

/* A node's claim is no substitute for proof in the records. */
Test(evidence, does_not_accept_a_node_assertion_instead_of_receipts)
{
    export_fixture_grant(&fixture, 1);
    uint64_t later = fixture.n - 2;
    revoke_at_point(1, 5, 40, 0);
    struct lapse_barrier said = {
        .id = fixture.n, .grant_id = grant_text(1), .grants = 1, .points = 1, .enforced = 1, .done = true};
    must_stand_with(&said, 1, "OPEN");
    said.points = said.enforced = 0;
    must_stand_with(&said, 1, "MISSING");
    must_stand_with(&said, later, "MISSING");
    said.untracked = true;
    must_stand_with(&said, later, "MISSING");
    said = (struct lapse_barrier){.id = fixture.n, .grant_id = "another one", .done = true};
    must_stand_with(&said, later, "MISSING");
}

Test(evidence, finds_the_bulk_revocation_that_ended_the_grant)
{
    struct command sweep = {.type = COMMAND_REVOKE_MATCHING,
                            .principal = slice_str("user:ops"),
                            .revoke_matching.reason = slice_str("left")};
    sweep.revoke_matching.filter.subject = slice_str("user:dev1");
    export_fixture_grant(&fixture, 1);
    export_fixture_grant(&fixture, 2);
    export_fixture_do(&fixture, fixture_register("edge-5", 5, "db/*"));
    uint64_t barrier = export_fixture_do(&fixture, sweep).revision;
    fixture.now_ms += 25;
    for (uint64_t revision = 1; revision <= fixture.n; revision++) {
        json_t *event = export_fixture_event(&fixture, revision);
        if (strcmp(audit_text(event, "type"), "EVENT_BULK_REVOCATION_STARTED") == 0)
            barrier = (uint64_t)audit_number(event, "bulk_revocation.id");
        json_decref(event);
    }
    export_fixture_do(&fixture, fixture_receipt(barrier, 5, RECEIPT_ENFORCED, fixture.now_ms));
    json_t *document = document_from(2, 1);
    must_stand(document, "Enforcement", "PRESENT");
    expect_eq(json_array_size(audit_member(document, "enforcement.receipts")), 1u);
    json_decref(document);
}

Test(evidence, lists_sessions_and_marks_those_that_outlived_the_grant)
{
    export_fixture_grant(&fixture, 1);
    export_fixture_do(&fixture, fixture_register("edge-5", 5, "db/*"));
    export_fixture_do(&fixture, session(COMMAND_REPORT_SESSION_START, 1, 5));
    export_fixture_do(&fixture, fixture_about(COMMAND_COMPLETE, 1, "user:dev1"));
    json_t *document = document_from(1, 1);
    must_stand(document, "Sessions", "MISSING");
    json_decref(document);
    fixture.now_ms += 3700;
    export_fixture_do(&fixture, session(COMMAND_REPORT_SESSION_END, 1, 5));
    document = document_from(1, 1);
    const json_t *told = json_array_get(audit_member(document, "sessions"), 0);
    must_stand(document, "Sessions", "PRESENT");
    expect_eq(audit_number(told, "after_end_ms"), 3700);
    expect_str_eq(audit_text(told, "description"), "psql from 10.2.0.9");
    json_decref(document);
}

Test(evidence, allows_a_point_one_lease_to_terminate_a_session)
{
    export_fixture_grant(&fixture, 1);
    export_fixture_do(&fixture, fixture_register("edge-5", 5, "db/*"));
    export_fixture_do(&fixture, session(COMMAND_REPORT_SESSION_START, 1, 5));
    export_fixture_do(&fixture, fixture_about(COMMAND_COMPLETE, 1, "user:dev1"));
    fixture.now_ms += 3000;
    export_fixture_do(&fixture, session(COMMAND_REPORT_SESSION_END, 1, 5));
    json_t *document = document_from(1, 1);
    const json_t *told = json_array_get(audit_member(document, "sessions"), 0);
    expect_null(audit_member(told, "after_end_ms"));
    json_decref(document);
    document = report_of(0, INT64_MAX, 1);
    expect_eq(audit_number(document, "counts.outlived_grant"), 0);
    json_decref(document);
}

/* Lets a grant expire during a ten-minute outage, so that the expiry is recorded late. */
static void expire_in_an_outage(uint64_t number)
{
    export_fixture_grant(&fixture, number);
    fixture.now_ms += 600000;
    export_fixture_do(&fixture, fixture_advance(10));
}

Test(evidence, reports_both_the_deadline_and_the_time_it_was_recorded)
{
    expire_in_an_outage(1);
    json_t *document = document_from(1, 1);
    int64_t deadline = audit_number(document, "grant.deadline_ms");
    expect_eq(audit_number(document, "grant.ended_ms"), deadline);
    expect_eq(audit_number(document, "end.time_ms"), deadline);
    expect_eq(audit_number(document, "end.recorded_ms"), fixture.now_ms);
    char *text = render(layout_print_text, evidence_layout, document);
    expect_not_null(strstr(text, "recorded 9 min 1 s later"), "%s", text);
    expect_not_null(strstr(text, "  Duration   1 min\n"), "%s", text);
    free(text);
    json_decref(document);
}

/* The child's subject has lost access, but did not complete the task. */
Test(evidence, of_a_child_is_complete_however_its_parent_ended)
{
    static const struct {
        enum command_type type;
        const char *by;
    } ends[] = {{COMMAND_COMPLETE, "user:dev1"}, {COMMAND_REVOKE, "user:ops"}, {COMMAND_USE, "user:ep"}};
    export_fixture_do(&fixture, fixture_register("edge-5", 5, "db/*"));
    for (uint64_t i = 0; i < ARRAY_LEN(ends); i++) {
        uint64_t parent = 10 * i + 1, child = 10 * i + 2;
        struct command request = fixture_request(parent), derived = fixture_request(child);
        request.request.terms.max_uses = 1;
        derived.request.terms.parent = fixture_id(parent);
        export_fixture_do(&fixture, request);
        export_fixture_do(&fixture, fixture_about(COMMAND_APPROVE, parent, "user:app1"));
        export_fixture_do(&fixture, derived);
        uint64_t from = fixture.n;
        export_fixture_do(&fixture, fixture_about(COMMAND_APPROVE, child, "user:app1"));
        export_fixture_do(&fixture, fixture_about(ends[i].type, parent, ends[i].by));
        uint64_t barrier = fixture.n;
        export_fixture_do(&fixture, fixture_receipt(barrier, 5, RECEIPT_ENFORCED, fixture.now_ms));
        json_t *document = document_from(child, from);
        must_stand(document, "Enforcement", "PRESENT");
        expect(json_is_true(audit_member(document, "complete")));
        expect_eq(json_array_size(audit_member(document, "enforcement.receipts")), 1u);
        json_decref(document);
    }
    json_t *document = report_of(0, INT64_MAX, 1);
    expect_eq(audit_number(document, "evidence.complete"), 6);
    json_decref(document);
}

/* One command revokes at most LIMIT_CASCADE descendants. The records of the others have no barrier. */
Test(report, counts_the_parents_barrier_for_children_that_are_revoked_later)
{
    const uint64_t last = LIMIT_CASCADE + 3;
    export_fixture_grant(&fixture, 1);
    for (uint64_t child = 2; child <= last; child++) {
        struct command request = fixture_request(child);
        request.request.terms.parent = fixture_id(1);
        export_fixture_do(&fixture, request);
        export_fixture_do(&fixture, fixture_about(COMMAND_APPROVE, child, "user:app1"));
    }
    const uint64_t barrier = revoke_at_point(1, 5, 40, 0);
    export_fixture_do(&fixture, fixture_advance(10));
    json_t *document = report_of(0, INT64_MAX, 1);
    expect_eq(audit_number(document, "evidence.ended"), (int64_t)last);
    expect_eq(audit_number(document, "evidence.complete"), 0);
    json_decref(document);
    export_fixture_do(&fixture, fixture_receipt(barrier, 5, RECEIPT_ENFORCED, fixture.now_ms));
    document = report_of(0, INT64_MAX, 1);
    expect_eq(audit_number(document, "evidence.complete"), (int64_t)last);
    json_decref(document);
}

Test(evidence, reports_a_request_that_is_missing_from_the_records)
{
    export_fixture_grant(&fixture, 1);
    json_t *document = document_from(1, fixture.n);
    must_stand(document, "Request", "MISSING");
    must_stand(document, "Decision", "MISSING");
    json_decref(document);
}

Test(evidence, an_unknown_grant_is_not_found)
{
    struct evidence *evidence = gather(77, 1);
    expect(!evidence_found(evidence));
    expect_eq(evidence_first(evidence), 0u);
    evidence_free(evidence);
}

Test(evidence, is_not_complete_when_the_chain_is_not_verified)
{
    static const struct evidence_proof none = {false, "no keys were given", "test", 1, 0, 0, 0};
    export_fixture_grant(&fixture, 1);
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    struct evidence *evidence = gather(1, 1);
    json_t *document = evidence_document(evidence, &none, fixture.now_ms);
    must_stand(document, "Chain", "MISSING");
    expect(json_is_false(audit_member(document, "complete")));
    json_decref(document);
    evidence_free(evidence);
}

/* ---- Pages */

static char *escaped(const char *raw)
{
    char *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    html_text(out, raw);
    fclose(out);
    return text;
}

Test(html, escapes_special_and_invisible_characters)
{
    static const struct {
        const char *raw, *shown;
    } cases[] = {
        {"<script>alert(1)</script>", "&lt;script&gt;alert(1)&lt;/script&gt;"},
        {"a & \"b\" 'c'", "a &amp; &quot;b&quot; &#39;c&#39;"},
        {"two\nlines", "two<br>lines"},
        {"\x1b[2J", "&lt;U+001B&gt;[2J"},
        {"\xC2\x9B", "&lt;U+009B&gt;"},
        {"abc\xE2\x80\xAE"
         "fed",
         "abc&lt;U+202E&gt;fed"},
        {"grün", "grün"},
        {"\xFF\xFE", "&lt;0xFF&gt;&lt;0xFE&gt;"},
        {"cut \xE2\x80", "cut &lt;0xE2&gt;&lt;0x80&gt;"},
        {"\xF0\x9F\x94\x92", "\xF0\x9F\x94\x92"},
        {"\xC0\xBC", "&lt;0xC0&gt;&lt;0xBC&gt;"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char *text = escaped(cases[i].raw);
        expect_str_eq(text, cases[i].shown);
        free(text);
    }
}

static const char hostile[] = "\"><script>alert(document.domain)</script><img src=x onerror=alert(1)>";

static void must_be_harmless(const char *page)
{
    static const char *const banned[] = {
        "<script", "<img", "<link", "http:", "https:", "@import", "javascript:", " onerror=alert(1)>"};
    for (size_t i = 0; i < sizeof banned / sizeof banned[0]; i++)
        expect_null(strstr(page, banned[i]), "the page has %s", banned[i]);
}

Test(evidence, user_input_cannot_make_the_page_load_or_run_anything)
{
    struct command request = fixture_request(1);
    request.request.terms.justification = slice_str(hostile);
    request.request.terms.ticket = slice_str("<b>T</b>");
    export_fixture_do(&fixture, request);
    export_fixture_do(&fixture, fixture_about(COMMAND_APPROVE, 1, "user:app1"));
    revoke_at_point(1, 5, 12, RECEIPT_FAILED);
    json_t *document = document_from(1, 1);
    char *page = render(layout_print_html, evidence_layout, document);
    must_be_harmless(page);
    expect_not_null(strstr(page, "&lt;script&gt;alert(document.domain)"));
    expect_not_null(strstr(page, "the backend did not exit"));
    free(page);
    json_decref(document);
}

/* ---- Reports */

static void must_count(const json_t *document, const char *name, int64_t number)
{
    expect_eq(audit_number(audit_member(document, "counts"), name), number, "%s is %lld", name,
              (long long)audit_number(audit_member(document, "counts"), name));
}

Test(report, counts_the_events_of_the_period)
{
    export_fixture_grant(&fixture, 1);
    int64_t middle = fixture.now_ms;
    export_fixture_grant(&fixture, 2);
    export_fixture_do(&fixture, fixture_request(3));
    export_fixture_do(&fixture, fixture_about(COMMAND_DENY, 3, "user:app1"));
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 2, "user:ops"));
    json_t *document = report_of(0, INT64_MAX, 1);
    must_count(document, "requested", 3);
    must_count(document, "activated", 2);
    must_count(document, "denied", 1);
    must_count(document, "revoked", 1);
    must_count(document, "role_changes", 6); /* Five bindings, plus the expiry of the first. */
    expect_eq(audit_number(json_array_get(audit_member(document, "by_resource"), 0), "requested"), 3);
    expect_str_eq(audit_text(json_array_get(audit_member(document, "by_resource"), 0), "name"), "db/prod/orders");
    expect_str_eq(audit_text(json_array_get(audit_member(document, "by_rule"), 0), "name"), "built-in rule");
    expect_eq(audit_number(document, "standing.live_grants"), 1);
    json_decref(document);
    document = report_of(middle, INT64_MAX, 1);
    must_count(document, "requested", 2);
    must_count(document, "role_changes", 0);
    expect_eq(json_array_size(audit_member(document, "standing.roles")), 5u, "what stands is known from before");
    json_decref(document);
    document = report_of(0, middle, 1);
    must_count(document, "requested", 1);
    must_count(document, "revoked", 0);
    json_decref(document);
}

Test(report, finds_grants_that_span_the_whole_period)
{
    export_fixture_grant(&fixture, 1);
    fixture.now_ms += 1000;
    int64_t from = fixture.now_ms, to = from + 1000;
    fixture.now_ms += 5000;
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    export_fixture_grant(&fixture, 2);
    json_t *document = report_of(from, to, 1);
    expect_eq(audit_number(document, "active.count"), 1);
    const json_t *found = json_array_get(audit_member(document, "active.grants"), 0);
    expect_str_eq(audit_text(found, "grant"), grant_text(1));
    const json_t *row = json_array_get(audit_member(document, "by_resource"), 0);
    expect_str_eq(audit_text(row, "name"), "db/prod/orders");
    expect_eq(audit_number(row, "active"), 1);
    char *text = render(layout_print_text, report_layout, document);
    expect_not_null(strstr(text, grant_text(1)));
    free(text);
    json_decref(document);
    document = report_of(fixture.now_ms + 3600000, fixture.now_ms + 7200000, 1);
    expect_eq(audit_number(document, "active.count"), 0, "past its deadline, though no record says so");
    json_decref(document);
}

Test(report, counts_an_end_at_its_effective_time)
{
    expire_in_an_outage(1);
    json_t *document = report_of(0, fixture.now_ms - 300000, 1);
    must_count(document, "expired", 1);
    expect_eq(audit_number(document, "durations.max_ms"), 60000);
    json_decref(document);
    document = report_of(fixture.now_ms - 300000, INT64_MAX, 1);
    must_count(document, "expired", 0);
    expect_eq(audit_number(document, "active.count"), 0);
    json_decref(document);
}

Test(report, measures_how_long_access_lasts)
{
    export_fixture_grant(&fixture, 1); /* Starts one second earlier. */
    fixture.now_ms += 9000;
    export_fixture_do(&fixture, fixture_about(COMMAND_COMPLETE, 1, "user:dev1"));
    json_t *document = report_of(0, INT64_MAX, 1);
    expect_eq(audit_number(document, "durations.count"), 1);
    expect_eq(audit_number(document, "durations.p50_ms"), 10000);
    expect_eq(audit_number(json_array_get(audit_member(document, "durations.histogram"), 0), "count"), 1);
    json_decref(document);
}

Test(report, measures_how_fast_revocations_reach_the_points)
{
    for (uint64_t number = 1; number <= 4; number++) {
        export_fixture_grant(&fixture, number);
        uint64_t barrier = revoke_at_point(number, number, (int64_t)(10 * number), RECEIPT_ENFORCED);
        for (uint64_t earlier = 1; earlier < number; earlier++)
            export_fixture_do(&fixture, fixture_receipt(barrier, earlier, RECEIPT_ENFORCED, fixture.now_ms));
    }
    json_t *document = report_of(0, INT64_MAX, 1);
    expect_eq(audit_number(document, "revocation_to_last_point.count"), 4);
    expect_eq(audit_number(document, "revocation_to_last_point.p50_ms"), 20);
    expect_eq(audit_number(document, "revocation_to_last_point.max_ms"), 40);
    expect_eq(audit_number(document, "revocation_to_each_point.count"), 10);
    expect_lt(fabs(json_real_value(audit_member(document, "evidence.share_percent")) - (100.0)), 0.01);
    json_decref(document);
}

Test(report, names_grants_with_incomplete_evidence)
{
    export_fixture_grant(&fixture, 1);
    export_fixture_grant(&fixture, 2);
    revoke_at_point(1, 5, 10, 0);
    export_fixture_do(&fixture, fixture_about(COMMAND_COMPLETE, 2, "user:dev1"));
    json_t *document = report_of(0, INT64_MAX, 1);
    expect_eq(audit_number(document, "evidence.ended"), 2);
    expect_eq(audit_number(document, "evidence.complete"), 1);
    const json_t *incomplete = json_array_get(audit_member(document, "evidence.incomplete"), 0);
    expect_str_eq(audit_text(incomplete, "grant"), grant_text(1));
    expect_str_eq(audit_text(incomplete, "missing"), "receipts of enforcement points");
    json_decref(document);
}

Test(report, names_sessions_that_outlived_their_grant)
{
    export_fixture_grant(&fixture, 1);
    export_fixture_do(&fixture, fixture_register("edge-5", 5, "db/*"));
    export_fixture_do(&fixture, session(COMMAND_REPORT_SESSION_START, 1, 5));
    export_fixture_do(&fixture, fixture_about(COMMAND_COMPLETE, 1, "user:dev1"));
    fixture.now_ms += 5000;
    export_fixture_do(&fixture, session(COMMAND_REPORT_SESSION_END, 1, 5));
    json_t *document = report_of(0, INT64_MAX, 1);
    must_count(document, "sessions", 1);
    must_count(document, "outlived_grant", 1);
    must_count(document, "without_grant", 0);
    expect_eq(json_array_size(audit_member(document, "session_findings")), 1u);
    json_decref(document);
}

/* Adds an event that a real store would never produce, encoded as a node would encode it. */
static void add_event(struct report *report, json_t *event)
{
    struct buf bytes;
    struct lapse_error error;
    expect_not_null(event);
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    expect(lapse_is_ok(json_value_to_message("lapse.v1.Event", event, &bytes, &error)), "%s", error.message);
    const struct lapse_audit_record record = {.epoch = 7, .revision = 1, .event = {bytes.data, bytes.len}};
    report_add(report, &record, NULL);
    buf_free(&bytes);
    json_decref(event);
}

static void add_odd(struct report *report, const char *json)
{
    add_event(report, json_loads(json, 0, NULL));
}

/* Returns the report document for records that start at revision `first`. */
static json_t *document_of_odd(struct report *report, uint64_t first, int64_t until_ms)
{
    const struct record_range records = {
        .cluster = "test", .proof = "verified", .first = first, .last = 99, .until_ms = until_ms};
    return report_document(report, &records, T0);
}

Test(report, counts_sessions_without_a_reason_or_an_owner)
{
    struct report *report = report_new(0, INT64_MAX);
    add_odd(report, "{\"type\":\"EVENT_REQUESTED\",\"revision\":1,\"time_ms\":5,\"grant\":{\"id\":\"A\"}}");
    add_odd(report,
            "{\"type\":\"EVENT_SESSION_STARTED\",\"revision\":2,\"time_ms\":6,\"session\":{\"id\":\"1A==\",\"grant_"
            "id\":\"A\"}}");
    add_odd(report,
            "{\"type\":\"EVENT_SESSION_STARTED\",\"revision\":3,\"time_ms\":7,\"session\":{\"id\":\"2A==\",\"grant_"
            "id\":\"B\"}}");
    json_t *document = document_of_odd(report, 1, T0 + 1000);
    must_count(document, "without_reason", 1);
    must_count(document, "without_grant", 1);
    json_decref(document);
    report_free(report);
}

/* Unknown facts do not count as evidence, or a share of 100 % would be meaningless. */
Test(report, is_not_complete_beyond_its_records)
{
    export_fixture_grant(&fixture, 1);
    revoke_at_point(1, 5, 10, RECEIPT_FAILED);
    json_t *document = report_of(0, INT64_MAX, 1);
    expect_eq(audit_number(document, "evidence.complete"), 0, "a session may still run");
    json_decref(document);
    export_fixture_grant(&fixture, 2);
    uint64_t from = fixture.n - 2;
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 2, "user:ops"));
    document = report_of(0, INT64_MAX, from);
    expect_eq(audit_number(document, "evidence.ended"), 1);
    expect_eq(audit_number(document, "evidence.complete"), 0, "who had to confirm is not among the records");
    json_decref(document);
}

static void must_be_complete(struct report *report, int expected, const char *when)
{
    json_t *document = document_of_odd(report, 1, T0 + 1000);
    expect_eq(audit_number(document, "evidence.complete"), expected, "%s", when);
    json_decref(document);
}

static json_t *with(json_t *event, const char *member, json_t *value)
{
    json_object_set_new(json_object_get(event, "grant"), member, value);
    return event;
}

static json_t *by_rule(json_t *event)
{
    return with(with(event, "automatic", json_true()), "rule", json_string("short"));
}

Test(report, reports_a_break_glass_review_that_was_never_opened)
{
    struct report *report = report_new(0, INT64_MAX);
    add_event(report, grant_event("EVENT_REQUESTED", ""));
    add_event(report, by_rule(with(grant_event("EVENT_EXPIRED", "over"), "break_glass", json_true())));
    must_be_complete(report, 0, "no review");
    add_event(report, json_pack("{s:s, s:{s:s}}", "type", "EVENT_REVIEW_OPENED", "review", "name", "g1"));
    must_be_complete(report, 0, "it is open");
    add_event(report, json_pack("{s:s, s:{s:s}}", "type", "EVENT_REVIEW_CLOSED", "review", "name", "g1"));
    must_be_complete(report, 1, "it is closed");
    report_free(report);
}

/* A parent that ended without a revocation opened no barrier, so no point had to confirm the end of the child. */
Test(report, infers_no_confirmation_from_a_parent_without_a_barrier)
{
    struct report *report = report_new(0, INT64_MAX);
    add_event(report, json_pack("{s:s, s:{s:s, s:[s]}}", "type", "EVENT_POINT_REGISTERED", "point", "id", "edge-1",
                                "scope", "db/*"));
    add_event(report, by_rule(with(grant_event("EVENT_REQUESTED", ""), "id", json_string("p"))));
    add_event(report, by_rule(grant_event("EVENT_REQUESTED", "")));
    add_event(report, by_rule(with(grant_event("EVENT_COMPLETED", "done"), "id", json_string("p"))));
    add_event(report, by_rule(with(grant_event("EVENT_REVOKED", "parent ended"), "parent", json_string("p"))));
    must_be_complete(report, 1, "the parent's is, the child's is not");
    report_free(report);
}

Test(report, reports_no_gap_for_facts_that_precede_its_records)
{
    struct report *report = report_new(0, INT64_MAX);
    add_odd(report,
            "{\"type\":\"EVENT_SESSION_STARTED\",\"revision\":3,\"time_ms\":7,\"session\":{\"id\":\"2A==\",\"grant_"
            "id\":\"B\"}}");
    json_t *document = document_of_odd(report, 3, T0 + 1000);
    must_count(document, "without_grant", 0);
    expect(json_is_false(audit_member(document, "report.from_start")));
    json_decref(document);
    report_free(report);
}

Test(report, shows_standing_access)
{
    struct report *report = report_new(0, INT64_MAX);
    char text[400];
    add_odd(report, "{\"type\":\"EVENT_ROLES_CHANGED\",\"revision\":1,\"time_ms\":1,\"roles\":{\"member\":\"user:*\","
                    "\"roles\":[\"requester\"]}}");
    add_odd(report, "{\"type\":\"EVENT_ELIGIBILITY_PUT\",\"revision\":2,\"time_ms\":1,\"eligibility\":{\"name\":\"e\","
                    "\"member\":\"user:a\",\"resources\":[\"db/*\"]}}");
    add_odd(report,
            "{\"type\":\"EVENT_LOCKED\",\"revision\":3,\"time_ms\":1,\"lock\":{\"name\":\"subject:user:b\",\"kind\":"
            "\"LOCK_SUBJECT\"}}");
    add_odd(report, "{\"type\":\"EVENT_OFFBOARDED\",\"revision\":4,\"time_ms\":1,\"actor\":\"user:ops\",\"roles\":{"
                    "\"member\":\"user:b\"}}");
    add_odd(report, "{\"type\":\"EVENT_REVIEW_OPENED\",\"revision\":5,\"time_ms\":1,\"review\":{\"name\":\"G\"}}");
    add_odd(report, "{\"type\":\"EVENT_REVIEW_OPENED\",\"revision\":6,\"time_ms\":1,\"review\":{\"name\":\"H\"}}");
    add_odd(report,
            "{\"type\":\"EVENT_REVIEW_CLOSED\",\"revision\":7,\"time_ms\":2,\"review\":{\"name\":\"H\",\"verdict\":"
            "\"REVIEW_MISUSED\",\"closed_ms\":2}}");
    for (int i = 0; i < 3; i++) { /* Three one-hour grants a minute apart, then one for nine hours. */
        snprintf(
            text, sizeof text,
            "{\"type\":\"EVENT_ACTIVATED\",\"revision\":1,\"time_ms\":%d,\"grant\":{\"id\":\"g%d\",\"subject\":\"user:"
            "a\",\"resource\":\"db/x/y\",\"activated_ms\":%d}}",
            1000 + i * 3660000, i, 1000 + i * 3660000);
        add_odd(report, text);
        snprintf(text, sizeof text,
                 "{\"type\":\"EVENT_EXPIRED\",\"revision\":1,\"time_ms\":%d,\"grant\":{\"id\":\"g%d\",\"subject\":"
                 "\"user:a\","
                 "\"resource\":\"db/x/y\",\"activated_ms\":%d,\"ended_ms\":%d}}",
                 1000 + i * 3660000 + 3600000, i, 1000 + i * 3660000, 1000 + i * 3660000 + 3600000);
        add_odd(report, text);
    }
    add_odd(report, "{\"type\":\"EVENT_ACTIVATED\",\"revision\":1,\"time_ms\":20000000,\"grant\":{\"id\":\"long\","
                    "\"subject\":\"user:"
                    "c\",\"resource\":\"db/x/y\",\"activated_ms\":20000000,\"deadline_ms\":52400001}}");
    json_t *document = document_of_odd(report, 1, 20000000);
    expect(json_is_true(audit_member(json_array_get(audit_member(document, "standing.roles"), 0), "wide")));
    expect(json_is_true(audit_member(json_array_get(audit_member(document, "standing.eligibility"), 0), "wide")));
    expect_eq(json_array_size(audit_member(document, "standing.long_grants")), 1u);
    expect_eq(audit_number(json_array_get(audit_member(document, "standing.renewed"), 0), "grants"), 3);
    expect_eq(json_array_size(audit_member(document, "locks")), 1u);
    expect_eq(json_array_size(audit_member(document, "offboarded")), 1u);
    expect_eq(json_array_size(audit_member(document, "reviews_open")), 1u);
    must_count(document, "misused", 1);
    char *page = render(layout_print_html, report_layout, document);
    must_be_harmless(page);
    expect_not_null(strstr(page, "subject:user:b"));
    free(page);
    json_decref(document);
    report_free(report);
}

Test(report, computes_percentiles_by_nearest_rank)
{
    static const int64_t sorted[] = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10};
    expect_eq(report_percentile(sorted, 10, 50), 5);
    expect_eq(report_percentile(sorted, 10, 90), 9);
    expect_eq(report_percentile(sorted, 10, 99), 10);
    expect_eq(report_percentile(sorted, 10, 100), 10);
    expect_eq(report_percentile(sorted, 1, 50), 1);
    expect_eq(report_percentile(sorted, 0, 50), 0);
}

Test(report, of_no_records_is_empty)
{
    struct report *report = report_new(0, INT64_MAX);
    json_t *document = document_of_odd(report, 1, T0 + 1000);
    char *page = render(layout_print_html, report_layout, document);
    expect_eq(audit_number(document, "evidence.ended"), 0);
    expect_not_null(strstr(page, "</html>"));
    free(page);
    json_decref(document);
    report_free(report);
}

/* ---- OCSF */

static json_t *ocsf_of(uint64_t revision)
{
    struct lapse_audit_record record = export_fixture_record(&fixture, revision);
    json_t *event = export_fixture_event(&fixture, revision), *ocsf = audit_ocsf("test", &record, event);
    json_decref(event);
    return ocsf;
}

Test(ocsf, every_record_has_the_required_fields)
{
    export_fixture_grant(&fixture, 1);
    export_fixture_do(&fixture, fixture_register("edge-5", 5, "db/*"));
    export_fixture_do(&fixture, session(COMMAND_REPORT_SESSION_START, 1, 5));
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    for (uint64_t revision = 1; revision <= fixture.n; revision++) {
        static const char *const required[] = {"class_uid",        "category_uid",         "activity_id",
                                               "type_uid",         "severity_id",          "time",
                                               "metadata.version", "metadata.product.name"};
        json_t *ocsf = ocsf_of(revision);
        for (size_t i = 0; i < sizeof required / sizeof required[0]; i++)
            expect_not_null(audit_member(ocsf, required[i]), "record %d lacks %s", (int)revision, required[i]);
        int64_t class_uid = audit_number(ocsf, "class_uid");
        expect_eq(audit_number(ocsf, "type_uid"), class_uid * 100 + audit_number(ocsf, "activity_id"));
        expect_not_null(audit_member(ocsf, class_uid == 3004 ? "entity" : "user"));
        json_decref(ocsf);
    }
}

Test(ocsf, reports_granted_and_revoked_privileges)
{
    export_fixture_grant(&fixture, 1);
    json_t *ocsf = ocsf_of(fixture.n);
    expect_eq(audit_number(ocsf, "type_uid"), 300501);
    expect_str_eq(audit_text(ocsf, "user.name"), "user:dev1");
    expect_str_eq(json_string_value(json_array_get(audit_member(ocsf, "privileges"), 0)), "read");
    expect_str_eq(audit_text(json_array_get(audit_member(ocsf, "resources"), 0), "name"), "db/prod/orders");
    json_decref(ocsf);
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    ocsf = ocsf_of(fixture.n);
    expect_eq(audit_number(ocsf, "type_uid"), 300502);
    expect_str_eq(audit_text(ocsf, "actor.user.name"), "user:ops");
    json_decref(ocsf);
}

Test(ocsf, reports_subject_locks_as_account_changes)
{
    static const struct {
        const char *event;
        int type_uid;
    } cases[] = {
        {"{\"type\":\"EVENT_LOCKED\",\"lock\":{\"kind\":\"LOCK_SUBJECT\",\"target\":\"user:a\",\"name\":\"n\"}}",
         300109},
        {"{\"type\":\"EVENT_UNLOCKED\",\"lock\":{\"kind\":\"LOCK_SUBJECT\",\"target\":\"user:a\",\"name\":\"n\"}}",
         300102},
        {"{\"type\":\"EVENT_LOCKED\",\"lock\":{\"kind\":\"LOCK_RESOURCE\",\"target\":\"db/*\",\"name\":\"n\"}}",
         300401},
        {"{\"type\":\"EVENT_OFFBOARDED\",\"roles\":{\"member\":\"user:a\"}}", 300105},
        {"{\"type\":\"EVENT_ROLES_CHANGED\",\"roles\":{\"member\":\"user:a\"}}", 300504},
        {"{\"type\":\"OF_TOMORROW\"}", 300499},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct lapse_audit_record record = {.epoch = 7, .revision = 1};
        json_t *event = json_loads(cases[i].event, 0, NULL), *ocsf = audit_ocsf("test", &record, event);
        expect_eq(audit_number(ocsf, "type_uid"), cases[i].type_uid, "%s", cases[i].event);
        json_decref(event);
        json_decref(ocsf);
    }
}

Test(report, counts_an_open_exposure_and_shows_its_attestation)
{
    export_fixture_grant(&fixture, 1);
    const uint64_t exposure = revoke_at_point(1, 5, 10, RECEIPT_FAILED) + 1;
    json_t *document = report_of(0, INT64_MAX, 1);
    expect_eq(audit_number(document, "exposures.count"), 1);
    expect_eq(audit_number(document, "evidence.complete"), 0);
    json_decref(document);

    export_fixture_do(&fixture, fixture_attest(exposure, (struct exposure_selector){0}));
    document = report_of(0, INT64_MAX, 1);
    expect_eq(audit_number(document, "evidence.complete"), 1);
    char *text = render(layout_print_text, report_layout, document);
    expect_not_null(strstr(text, "Exposures\n0 open, 0 resolved by evidence, 1 attested\n"));
    expect_not_null(strstr(text, "(SESSION at edge-5) was attested by user:ops"));
    free(text);
    json_decref(document);
}
