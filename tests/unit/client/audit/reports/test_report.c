/* Tests reports on many grants and their pages, using the records of a real store. */
#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/audit/reports/html_page.h"
#include "client/audit/reports/html_plot.h"
#include "proto/api/json.h"
#include "tests/unit/client/audit/report_fixture.h"
#include "tests/unit/client/audit/reports/grant_record.h"

TestSuite(report, .init = setup, .fini = teardown);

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
    /* Five role assignments, plus the expiry time that the first one is given. */
    must_count(document, "role_changes", 6);
    expect_eq(audit_number(json_array_get(audit_member(document, "by_resource"), 0), "requested"), 3);
    expect_str_eq(audit_text(json_array_get(audit_member(document, "by_resource"), 0), "name"), "db/prod/orders");
    expect_str_eq(audit_text(json_array_get(audit_member(document, "by_rule"), 0), "name"), "built-in rule");
    expect_eq(audit_number(document, "standing.live_grants"), 1);
    json_decref(document);
    document = report_of(middle, INT64_MAX, 1);
    must_count(document, "requested", 2);
    must_count(document, "role_changes", 0);
    expect_eq(json_array_size(audit_member(document, "standing.roles")), 5u,
              "standing roles are known from before the period");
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
    expect_eq(audit_number(document, "active.count"), 0,
              "the grant is past its deadline, although no record shows its expiry");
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
    export_fixture_grant(&fixture, 1); /* The grant starts one second before this call returns. */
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

/* A revocation whose outcome the records do not show must not count as confirmed, or a reported share of 100 % would be
 * meaningless. */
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
    expect_eq(audit_number(document, "evidence.complete"), 0, "the records do not show which points had to confirm");
    json_decref(document);
}

static void must_be_complete(struct report *report, int expected, const char *when)
{
    json_t *document = document_of_odd(report, 1, T0 + 1000);
    expect_eq(audit_number(document, "evidence.complete"), expected, "%s", when);
    json_decref(document);
}

static json_t *with_member(json_t *event, const char *member, json_t *value)
{
    json_object_set_new(json_object_get(event, "grant"), member, value);
    return event;
}

static json_t *by_rule(json_t *event)
{
    return with_member(with_member(event, "automatic", json_true()), "rule", json_string("short"));
}

Test(report, reports_a_break_glass_review_that_was_never_opened)
{
    struct report *report = report_new(0, INT64_MAX);
    add_event(report, grant_event("EVENT_REQUESTED", ""));
    add_event(report, by_rule(with_member(grant_event("EVENT_EXPIRED", "over"), "break_glass", json_true())));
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
    add_event(report, by_rule(with_member(grant_event("EVENT_REQUESTED", ""), "id", json_string("p"))));
    add_event(report, by_rule(grant_event("EVENT_REQUESTED", "")));
    add_event(report, by_rule(with_member(grant_event("EVENT_COMPLETED", "done"), "id", json_string("p"))));
    add_event(report, by_rule(with_member(grant_event("EVENT_REVOKED", "parent ended"), "parent", json_string("p"))));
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
    expect_harmless_page(page);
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

Test(report, a_report_without_records_is_empty)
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

/* One command revokes at most LIMIT_CASCADE descendants of a grant. The audit records of the descendants that are
 * revoked later have no barrier. */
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
    expect_not_null(strstr(text, "Exposures\n0 open, 0 resolved by evidence, 1 attested, 0 inferred from a reboot\n"));
    expect_not_null(strstr(text, "(SESSION at edge-5) was attested by user:ops"));
    free(text);
    json_decref(document);
}
