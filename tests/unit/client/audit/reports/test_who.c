/* Tests the rules for listing the subjects with access to a resource during a period, using a real store's records. */
#include <stdlib.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/who.h"
#include "tests/unit/client/audit/export_fixture.h"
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

TestSuite(who, .init = setup, .fini = teardown);

/* Returns the result for the records starting at `from`. */
static json_t *document_of(const char *resource, int64_t from_ms, int64_t to_ms, uint64_t from)
{
    struct who *who = who_new(resource, from_ms, to_ms);
    struct record_range records = {.cluster = "test", .proof = ""};
    for (uint64_t revision = from; revision <= fixture.n; revision++) {
        struct lapse_audit_record record = export_fixture_record(&fixture, revision);
        json_t *event = export_fixture_event(&fixture, revision);
        record_range_add(&records, &record, event);
        who_add(who, &record, event);
        json_decref(event);
    }
    json_t *document = who_document(who, &records, fixture.now_ms);
    who_free(who);
    return document;
}

static const char *grant_text(uint64_t number)
{
    static char text[GRANT_ID_TEXT_SIZE];
    grant_id_format(fixture_id(number), text);
    return text;
}

/* Queries db/prod/orders and expects the grants `numbers`, a list that ends with 0. */
static void must_tell(int64_t from_ms, int64_t to_ms, const uint64_t *numbers, const char *when)
{
    json_t *document = document_of("db/prod/orders", from_ms, to_ms, 1);
    const json_t *access = audit_member(document, "access");
    size_t n = 0;
    for (; numbers[n] != 0; n++)
        expect_str_eq(audit_text(json_array_get(access, n), "grant.id"), grant_text(numbers[n]), "%s", when);
    expect_eq(json_array_size(access), n, "%s: %zu", when, json_array_size(access));
    json_decref(document);
}
#define NONE ((const uint64_t[]){0})
#define ONLY(number) ((const uint64_t[]){(number), 0})

static void grant_for(uint64_t number, const char *resource)
{
    struct command request = fixture_request(number);
    request.request.terms.resource = slice_str(resource);
    export_fixture_do(&fixture, request);
    export_fixture_do(&fixture, fixture_about(COMMAND_APPROVE, number, "user:app1"));
}

Test(who, lists_a_grant_that_spans_the_whole_period)
{
    int64_t began = fixture.now_ms;
    grant_for(1, "db/prod/orders");
    fixture.now_ms += 30000;
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    must_tell(began + 10000, began + 20000, ONLY(1), "within");
    must_tell(began + 10000, INT64_MAX, ONLY(1), "it ended in the period");
    must_tell(0, began + 10000, ONLY(1), "it began in the period");
}

/* An access period includes its start and excludes its end. */
Test(who, omits_a_grant_that_only_touches_the_period)
{
    int64_t began = fixture.now_ms, ended = began + 30000;
    grant_for(1, "db/prod/orders");
    fixture.now_ms = ended;
    export_fixture_do(&fixture, fixture_about(COMMAND_COMPLETE, 1, "user:dev1"));
    must_tell(began - 1000, began, NONE, "it begins when the period ends");
    must_tell(began - 1000, began + 1, ONLY(1), "its first millisecond");
    must_tell(ended, ended + 1000, NONE, "it ends when the period begins");
    must_tell(ended - 1, ended + 1000, ONLY(1), "its last millisecond");
}

Test(who, access_lasts_until_the_grant_ended_and_not_until_its_deadline)
{
    int64_t began = fixture.now_ms;
    grant_for(1, "db/prod/orders");
    fixture.now_ms += 5000;
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    must_tell(began + 10000, began + 20000, NONE, "revoked before");
}

Test(who, access_lasts_until_the_deadline_even_if_recorded_later)
{
    int64_t began = fixture.now_ms;
    grant_for(1, "db/prod/orders");
    must_tell(began + 30000, INT64_MAX, ONLY(1), "in force");
    must_tell(began + 60000, INT64_MAX, NONE, "past its deadline, and no record says so yet");
    fixture.now_ms += 600000;
    export_fixture_do(&fixture, fixture_advance(10));
    must_tell(began + 59999, began + 70000, ONLY(1), "its last millisecond");
    must_tell(began + 60000, began + 70000, NONE, "recorded in the period, ended before it");
}

Test(who, omits_unapproved_requests)
{
    export_fixture_do(&fixture, fixture_request(1));
    export_fixture_do(&fixture, fixture_about(COMMAND_DENY, 1, "user:app1"));
    must_tell(0, INT64_MAX, NONE, "denied");
}

Test(who, matches_subtree_grants_and_subtree_queries)
{
    static const struct {
        const char *resource;
        size_t n;
    } cases[] = {{"db/prod/orders", 2}, {"db/prod/*", 3}, {"db/prod/stock", 2}, {"db/*", 4}, {"*", 4}, {"web/*", 0}};
    grant_for(1, "db/prod/orders");
    grant_for(2, "db/prod/*");
    grant_for(3, "db/prod/stock");
    grant_for(4, "db/production");
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        json_t *document = document_of(cases[i].resource, 0, INT64_MAX, 1);
        expect_eq(json_array_size(audit_member(document, "access")), cases[i].n, "%s", cases[i].resource);
        json_decref(document);
    }
}

Test(who, lists_derived_grants_and_extensions)
{
    struct command derived = fixture_request(2);
    struct command more = {
        .type = COMMAND_REQUEST, .principal = slice_str("user:req1"), .request.grant = fixture_id(3)};
    int64_t began = fixture.now_ms;
    grant_for(1, "db/prod/*");
    derived.request.terms.parent = fixture_id(1);
    export_fixture_do(&fixture, derived);
    export_fixture_do(&fixture, fixture_about(COMMAND_APPROVE, 2, "user:app1"));
    more.request.terms.extends = fixture_id(1);
    more.request.terms.justification = slice_str("one more");
    more.request.terms.duration_ms = 60000;
    fixture.now_ms += 10000;
    export_fixture_do(&fixture, more);
    export_fixture_do(&fixture, fixture_about(COMMAND_APPROVE, 3, "user:app1"));
    must_tell(began, began + 5000, ((const uint64_t[]){1, 2, 0}), "before it was extended");
    must_tell(began, INT64_MAX, ((const uint64_t[]){1, 2, 3, 0}), "and after");
}

static struct command session_command(enum command_type type, uint64_t grant, uint64_t number)
{
    const bool starts = type == COMMAND_REPORT_SESSION_START;
    return fixture_session(type, number, 5, starts ? grant : 0, starts ? "psql" : "statements=3");
}

Test(who, lists_the_sessions_of_the_period_and_stopped_points)
{
    export_fixture_do(&fixture, fixture_register("edge-5", 5, "db/*"));
    grant_for(1, "db/prod/orders");
    export_fixture_do(&fixture, session_command(COMMAND_REPORT_SESSION_START, 1, 101));
    fixture.now_ms += 1000;
    export_fixture_do(&fixture, session_command(COMMAND_REPORT_SESSION_END, 1, 101));
    int64_t from = fixture.now_ms += 1000;
    export_fixture_do(&fixture, session_command(COMMAND_REPORT_SESSION_START, 1, 102));
    fixture.now_ms += 1000;
    export_fixture_do(&fixture, session_command(COMMAND_REPORT_SESSION_END, 1, 102));
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    fixture.now_ms += 25;
    export_fixture_do(&fixture, fixture_receipt(fixture.n, 5, RECEIPT_ENFORCED, fixture.now_ms));
    json_t *document = document_of("db/prod/orders", from, INT64_MAX, 1);
    const json_t *access = json_array_get(audit_member(document, "access"), 0);
    const json_t *sessions = audit_member(access, "sessions"), *receipts = audit_member(access, "enforcement.receipts");
    expect_eq(json_array_size(sessions), 1u);
    expect_str_eq(audit_text(json_array_get(sessions, 0), "record"), "statements=3");
    expect_eq(json_array_size(receipts), 1u);
    expect_eq(audit_number(access, "enforcement.points"), 1);
    expect_str_eq(audit_text(json_array_get(receipts, 0), "point"), "edge-5");
    expect_eq(audit_number(json_array_get(receipts, 0), "time_ms"), fixture.now_ms);
    json_decref(document);
}

/* No subject may be omitted without a warning. */
Test(who, is_not_complete_when_records_are_missing)
{
    int64_t began = fixture.now_ms;
    grant_for(1, "db/prod/orders");
    uint64_t from = fixture.n + 1;
    fixture.now_ms += 10000;
    grant_for(2, "db/prod/orders");
    fixture.now_ms += 1000;
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    json_t *document = document_of("db/prod/orders", began + 10000, INT64_MAX, from);
    expect_eq(json_array_size(audit_member(document, "access")), 2u, "the end record identifies the first grant");
    expect_eq(json_array_size(audit_member(document, "missing")), 1u, "another one may go on");
    json_decref(document);
    document = document_of("db/prod/orders", began, fixture.now_ms + 1000, from);
    expect_eq(json_array_size(audit_member(document, "missing")), 3u);
    json_decref(document);
    document = document_of("db/prod/orders", began, INT64_MAX, 1);
    expect_eq(json_array_size(audit_member(document, "missing")), 0u);
    json_decref(document);
}

/* If the nodes have dropped the earliest audit records, `lapse who` uses the list of grants that are still active
 * instead. */
Test(who, is_complete_without_start_records_if_the_active_grants_are_known)
{
    struct who *who = who_new("db/prod/orders", T0 + 1000, INT64_MAX);
    json_t *live = json_pack("{s:s, s:{s:s, s:s, s:I, s:I}}", "type", "EVENT_ACTIVATED", "grant", "id", "g1",
                             "resource", "db/*", "activated_ms", T0, "deadline_ms", T0 + 5000);
    const struct record_range records = {
        .cluster = "test", .proof = "", .first = 9, .last = 12, .first_ms = T0 + 1000, .until_ms = T0 + 2000};
    who_add(who, NULL, live);
    who_mark_live_complete(who);
    json_t *document = who_document(who, &records, T0);
    expect_eq(json_array_size(audit_member(document, "access")), 1u);
    expect_eq(json_array_size(audit_member(document, "missing")), 0u);
    json_decref(document);
    json_decref(live);
    who_free(who);
}
