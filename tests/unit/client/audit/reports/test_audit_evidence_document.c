/* Tests the evidence for one grant and its page, using the records of a real store. */
#include <stdlib.h>

#include "base/check.h"
#include "client/audit/reports/html_page.h"
#include "proto/api/json.h"
#include "tests/unit/client/audit/report_fixture.h"
#include "tests/unit/client/audit/reports/grant_record.h"

TestSuite(evidence, .init = setup, .fini = teardown);

/* Gathers the evidence for grant `number` from the records starting at `from`. */
static struct grant_evidence *gather_evidence(uint64_t number, uint64_t from)
{
    struct grant_evidence *evidence = evidence_new(grant_text(number), from == 1);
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
    struct grant_evidence *evidence = gather_evidence(number, from);
    expect(evidence_found(evidence));
    json_t *document = evidence_document(evidence, &proof, fixture.now_ms);
    evidence_free(evidence);
    return document;
}

static const char *check_status(const json_t *document, const char *what)
{
    size_t i;
    json_t *check;
    json_array_foreach (audit_member(document, "checks"), i, check) {
        if (strcmp(audit_text(check, "what"), what) == 0)
            return audit_text(check, "status");
    }
    return "no such check";
}

static void expect_check_status(const json_t *document, const char *what, const char *as)
{
    expect_str_eq(check_status(document, what), as, "%s is %s", what, check_status(document, what));
}

Test(evidence, covers_a_grant_from_its_request_to_its_end)
{
    export_fixture_grant(&fixture, 1);
    export_fixture_grant(&fixture, 2);
    revoke_at_point(1, 5, 40, RECEIPT_ENFORCED);
    json_t *document = document_from(1, 1);
    const json_t *timeline = audit_member(document, "timeline");
    static const char *const types[] = {"EVENT_REQUESTED", "EVENT_APPROVED", "EVENT_ACTIVATED",
                                        "EVENT_REVOKED",   "EVENT_RECEIPTS", "EVENT_BARRIER_COMPLETED"};
    expect_eq(json_array_size(timeline), 6u, "records of another grant are not listed");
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

Test(evidence, the_timeline_shows_a_receipt_at_the_time_of_its_record)
{
    export_fixture_grant(&fixture, 1);
    const uint64_t barrier = revoke_at_point(1, 5, 40, 0);
    export_fixture_do(&fixture, fixture_receipt(barrier, 5, RECEIPT_ENFORCED, fixture.now_ms - 3));
    json_t *document = document_from(1, 1);
    const json_t *entry = json_array_get(audit_member(document, "timeline"), 4);
    expect_str_eq(audit_text(entry, "title"), "edge-5: ENFORCED, after 37 ms");
    expect_eq(audit_number(entry, "time_ms"), audit_number(document, "end.time_ms") + 40);
    json_decref(document);
}

Test(evidence, reports_that_a_live_grant_has_not_ended)
{
    export_fixture_grant(&fixture, 1);
    json_t *document = document_from(1, 1);
    expect_check_status(document, "End", "OPEN");
    expect_check_status(document, "Decision", "PRESENT");
    expect_check_status(document, "Enforcement", "NOT_NEEDED");
    expect(json_is_false(audit_member(document, "complete")));
    json_decref(document);
}

Test(evidence, reports_a_missing_confirmation)
{
    export_fixture_grant(&fixture, 1);
    revoke_at_point(1, 5, 40, 0);
    json_t *document = document_from(1, 1);
    expect_check_status(document, "Enforcement", "MISSING");
    json_decref(document);
}

Test(evidence, reports_a_session_that_could_not_be_terminated)
{
    export_fixture_grant(&fixture, 1);
    revoke_at_point(1, 5, 40, RECEIPT_FAILED);
    json_t *document = document_from(1, 1);
    expect_check_status(document, "Enforcement", "MISSING");
    expect_str_eq(audit_text(json_array_get(audit_member(document, "enforcement.receipts"), 0), "level"),
                  "RECEIPT_FAILED");
    json_decref(document);
}

Test(evidence, needs_no_receipts_without_enforcement_points)
{
    export_fixture_grant(&fixture, 1);
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    json_t *document = document_from(1, 1);
    expect_check_status(document, "Enforcement", "NOT_NEEDED");
    expect(json_is_true(audit_member(document, "complete")));
    json_decref(document);
}

/* The points registered before the first record that is read, but the revocation's record has the number of points that
 * had to confirm. */
Test(evidence, knows_the_required_confirmations_when_the_records_begin_later)
{
    export_fixture_grant(&fixture, 1);
    uint64_t from = fixture.n - 2;
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    json_t *document = document_from(1, from);
    expect_check_status(document, "Enforcement", "NOT_NEEDED");
    expect(json_is_integer(audit_member(document, "enforcement.points")));
    json_decref(document);
    export_fixture_grant(&fixture, 2);
    from = fixture.n - 2;
    revoke_at_point(2, 5, 40, 0);
    document = document_from(2, from);
    expect_check_status(document, "Enforcement", "MISSING");
    expect_eq(audit_number(document, "enforcement.points"), 1);
    json_decref(document);
}

static void expect_status_with_barrier(const struct lapse_barrier *barrier, uint64_t from, const char *as)
{
    struct grant_evidence *evidence = gather_evidence(1, from);
    evidence_barrier(evidence, barrier);
    json_t *document = evidence_document(evidence, &proof, fixture.now_ms);
    expect_check_status(document, "Enforcement", as);
    expect_eq(json_is_true(audit_member(document, "complete")), strcmp(as, "NOT_NEEDED") == 0);
    json_decref(document);
    evidence_free(evidence);
}

/* A node's statement that the revocation was enforced does not replace the receipts in the audit records. */
Test(evidence, does_not_accept_a_node_assertion_instead_of_receipts)
{
    export_fixture_grant(&fixture, 1);
    uint64_t later = fixture.n - 2;
    revoke_at_point(1, 5, 40, 0);
    struct lapse_barrier said = {
        .id = fixture.n, .grant_id = grant_text(1), .grants = 1, .points = 1, .enforced = 1, .done = true};
    expect_status_with_barrier(&said, 1, "OPEN");
    said.points = said.enforced = 0;
    expect_status_with_barrier(&said, 1, "MISSING");
    expect_status_with_barrier(&said, later, "MISSING");
    said.untracked = true;
    expect_status_with_barrier(&said, later, "MISSING");
    said = (struct lapse_barrier){.id = fixture.n, .grant_id = "another one", .done = true};
    expect_status_with_barrier(&said, later, "MISSING");
}

Test(evidence, finds_the_bulk_revocation_that_ended_the_grant)
{
    struct command bulk = {
        .type = COMMAND_BULK_REVOKE, .principal = slice_str("user:ops"), .bulk_revoke.reason = slice_str("left")};
    bulk.bulk_revoke.filter.subject = slice_str("user:dev1");
    export_fixture_grant(&fixture, 1);
    export_fixture_grant(&fixture, 2);
    export_fixture_do(&fixture, fixture_register("edge-5", 5, "db/*"));
    uint64_t barrier = export_fixture_do(&fixture, bulk).revision;
    fixture.now_ms += 25;
    for (uint64_t revision = 1; revision <= fixture.n; revision++) {
        json_t *event = export_fixture_event(&fixture, revision);
        if (strcmp(audit_text(event, "type"), "EVENT_BULK_REVOCATION_STARTED") == 0)
            barrier = (uint64_t)audit_number(event, "bulk_revocation.id");
        json_decref(event);
    }
    export_fixture_do(&fixture, fixture_receipt(barrier, 5, RECEIPT_ENFORCED, fixture.now_ms));
    json_t *document = document_from(2, 1);
    expect_check_status(document, "Enforcement", "PRESENT");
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
    expect_check_status(document, "Sessions", "MISSING");
    json_decref(document);
    fixture.now_ms += 3700;
    export_fixture_do(&fixture, session(COMMAND_REPORT_SESSION_END, 1, 5));
    document = document_from(1, 1);
    const json_t *told = json_array_get(audit_member(document, "sessions"), 0);
    expect_check_status(document, "Sessions", "PRESENT");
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

/* However the parent grant ends, the child grant's subject loses access without having given it up. */
Test(evidence, the_evidence_of_a_child_is_complete_however_its_parent_ended)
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
        expect_check_status(document, "Enforcement", "PRESENT");
        expect(json_is_true(audit_member(document, "complete")));
        expect_eq(json_array_size(audit_member(document, "enforcement.receipts")), 1u);
        json_decref(document);
    }
    json_t *document = report_of(0, INT64_MAX, 1);
    expect_eq(audit_number(document, "evidence.complete"), 6);
    json_decref(document);
}

Test(evidence, reports_a_request_that_is_missing_from_the_records)
{
    export_fixture_grant(&fixture, 1);
    json_t *document = document_from(1, fixture.n);
    expect_check_status(document, "Request", "MISSING");
    expect_check_status(document, "Decision", "MISSING");
    json_decref(document);
}

Test(evidence, an_unknown_grant_is_not_found)
{
    struct grant_evidence *evidence = gather_evidence(77, 1);
    expect(!evidence_found(evidence));
    expect_eq(evidence_first(evidence), 0u);
    evidence_free(evidence);
}

Test(evidence, is_not_complete_when_the_chain_is_not_verified)
{
    static const struct evidence_proof none = {false, "no keys were given", "test", 1, 0, 0, 0};
    export_fixture_grant(&fixture, 1);
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    struct grant_evidence *evidence = gather_evidence(1, 1);
    json_t *document = evidence_document(evidence, &none, fixture.now_ms);
    expect_check_status(document, "Chain", "MISSING");
    expect(json_is_false(audit_member(document, "complete")));
    json_decref(document);
    evidence_free(evidence);
}

static const char hostile[] = "\"><script>alert(document.domain)</script><img src=x onerror=alert(1)>";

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
    expect_harmless_page(page);
    expect_not_null(strstr(page, "&lt;script&gt;alert(document.domain)"));
    expect_not_null(strstr(page, "the backend did not exit"));
    free(page);
    json_decref(document);
}
