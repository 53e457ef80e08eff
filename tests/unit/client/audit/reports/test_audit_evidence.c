/* Tests evidence from records that are contradictory, overlapping or too numerous. Evidence that is reported as
 * complete must be complete. The records are built by hand; test_report.c uses those of a real store. */

#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/audit_evidence.h"
#include "client/lib/api.h"
#include "tests/unit/client/audit/reports/grant_record.h"
#include "tests/unit/unit.h"

static const struct evidence_proof proof = {true, "verified", "test", 1, 9, 1, T0};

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

/* Adds a record in the store's format. Only the fields that are set matter. */
static void add_record(struct grant_evidence *evidence, uint64_t revision, json_t *event)
{
    static const uint8_t hash[LAPSE_AUDIT_HASH_BYTES];
    struct lapse_audit_record record = {.epoch = 1, .revision = revision, .hash = {(uint8_t *)hash, sizeof hash}};
    expect_not_null(event);
    evidence_add(evidence, &record, event);
    json_decref(event);
}

static json_t *bulk_revocation_event(const char *type, int id, const char *resource, const char *label)
{
    return json_pack("{s:s, s:{s:i, s:s, s:s, s:s, s:s}}", "type", type, "bulk_revocation", "id", id, "by", "user:ops",
                     "reason", "left", "resource", resource, "label", label);
}

static json_t *enforced_event(int id)
{
    return json_pack("{s:s, s:{s:i, s:i, s:i, s:b, s:s}}", "type", "EVENT_BARRIER_COMPLETED", "barrier", "id", id,
                     "points", 1, "enforced", 1, "done", 1, "outcome", "OUTCOME_ENFORCED");
}

static void must_be_enforced(struct grant_evidence *evidence, const char *as)
{
    json_t *document = evidence_document(evidence, &proof, T0);
    expect_check_status(document, "Enforcement", as);
    json_decref(document);
}

/* Returns a revocation event with its barrier and the number of points that must confirm it. `points` is -1 if that is
 * not known yet. */
static json_t *named_end(const char *reason, int barrier, int points)
{
    json_t *end = grant_event("EVENT_REVOKED", reason);
    json_object_set_new(end, "barrier_id", json_integer(barrier));
    if (points >= 0)
        json_object_set_new(end, "barrier_points", json_integer(points));
    return end;
}

static json_t *receipts_event(int barrier, const char *point, const char *level)
{
    return json_pack("{s:s, s:[{s:i, s:s, s:s}]}", "type", "EVENT_RECEIPTS", "receipts", "barrier", barrier, "point",
                     point, "level", level);
}

/* A user whose grant is delegated from another person's grant cannot read the parent grant's audit records, which
 * include the ENFORCED event. */
Test(evidence, receipts_without_the_event_enforced_need_the_outcome_from_a_node)
{
    struct grant_evidence *evidence = evidence_new("g1", false);
    add_record(evidence, 10, grant_event("EVENT_REQUESTED", ""));
    add_record(evidence, 14, named_end("parent ended", 15, 2));
    add_record(evidence, 16, receipts_event(15, "edge-1", "RECEIPT_ENFORCED"));
    add_record(evidence, 17, receipts_event(13, "edge-2", "RECEIPT_ENFORCED"));
    must_be_enforced(evidence, "MISSING");
    add_record(evidence, 18, receipts_event(15, "edge-2", "RECEIPT_LEFT"));
    must_be_enforced(evidence, "MISSING");
    evidence_barrier(evidence, &(struct lapse_barrier){.id = 15, .points = 2, .outcome = LAPSE_OUTCOME_ENFORCED});
    must_be_enforced(evidence, "PRESENT");
    evidence_free(evidence);
}

/* One command revokes only a limited number of a grant's descendants. The remaining descendants are revoked later,
 * possibly after the barrier has completed. */
Test(evidence, a_descendant_that_ended_later_has_the_barrier_of_its_ancestor)
{
    struct grant_evidence *evidence = evidence_new("g1", false);
    json_t *request = grant_event("EVENT_REQUESTED", ""), *above = named_end("done", 13, 1),
           *end = grant_event("EVENT_REVOKED", "parent ended");
    json_object_set_new(json_object_get(request, "grant"), "parent", json_string("p1"));
    json_object_set_new(json_object_get(above, "grant"), "id", json_string("p1"));
    json_object_set_new(json_object_get(end, "grant"), "parent", json_string("p1"));
    add_record(evidence, 10, request);
    add_record(evidence, 13, above);
    add_record(evidence, 14, receipts_event(13, "edge-1", "RECEIPT_ENFORCED"));
    add_record(evidence, 15, enforced_event(13));
    add_record(evidence, 16, end);
    must_be_enforced(evidence, "PRESENT");
    evidence_free(evidence);
}

Test(evidence, no_required_confirmations_differs_from_unknown)
{
    struct grant_evidence *evidence = evidence_new("g1", false);
    add_record(evidence, 10, grant_event("EVENT_REQUESTED", ""));
    add_record(evidence, 14, grant_event("EVENT_REVOKED", "left"));
    must_be_enforced(evidence, "MISSING");
    evidence_free(evidence);
    evidence = evidence_new("g1", false);
    add_record(evidence, 14, named_end("left", 14, 0));
    must_be_enforced(evidence, "NOT_NEEDED");
    evidence_free(evidence);
}

Test(evidence, of_two_concurrent_bulk_revocations_the_named_one_must_be_confirmed)
{
    struct grant_evidence *evidence = evidence_new("g1", false);
    add_record(evidence, 10, grant_event("EVENT_REQUESTED", ""));
    add_record(evidence, 11, bulk_revocation_event("EVENT_BULK_REVOCATION_STARTED", 11, "db/*", ""));
    add_record(evidence, 12, bulk_revocation_event("EVENT_BULK_REVOCATION_STARTED", 12, "db/*", "team=a"));
    add_record(evidence, 14, named_end("left", 12, -1));
    add_record(evidence, 15, enforced_event(11));
    must_be_enforced(evidence, "MISSING");
    json_t *end = bulk_revocation_event("EVENT_BULK_REVOCATION_COMPLETED", 12, "db/*", "team=a");
    json_object_set_new(end, "barrier_id", json_integer(12));
    json_object_set_new(end, "barrier_points", json_integer(0));
    add_record(evidence, 16, end);
    must_be_enforced(evidence, "NOT_NEEDED");
    evidence_free(evidence);
}

/* Returns an event about an exposure of another grant, such as a descendant. `resolution` is NULL for the event that
 * opens the exposure. */
static json_t *exposure_event(int revision, int id, const char *resolution)
{
    return json_pack("{s:s, s:i, s:i, s:{s:i, s:s, s:s, s:[{s:s}], s:s*}}", "type",
                     resolution == NULL ? "EVENT_EXPOSURE_OPENED" : "EVENT_EXPOSURE_RESOLVED", "revision", revision,
                     "time_ms", revision / 10, "exposure", "id", id, "kind", "EXPOSURE_ABSENT", "principal", "user:ep",
                     "grants", "grant_id", "g2", "resolution", resolution);
}

/* Returns the evidence of a revocation that no point had to confirm. `n` exposures have matched the revocation, and its
 * event lists exposure 12. */
static struct grant_evidence *exposed_evidence(int n)
{
    struct grant_evidence *evidence = evidence_new("g1", false);
    add_record(evidence, 14, named_end("left", 14, 0));
    add_record(evidence, 15,
               json_pack("{s:s, s:{s:i, s:b, s:s, s:i}, s:[{s:i, s:s}]}", "type", "EVENT_BARRIER_COMPLETED", "barrier",
                         "id", 14, "done", 1, "outcome", "OUTCOME_NOT_ENDED", "exposures", n, "exposures", "id", 12,
                         "kind", "EXPOSURE_ABSENT"));
    must_be_enforced(evidence, "NOT_ENDED");
    return evidence;
}

Test(evidence, follows_an_exposure_that_is_replaced_and_then_divided)
{
    struct grant_evidence *evidence = exposed_evidence(1);
    add_record(evidence, 20, exposure_event(20, 20, NULL));
    add_record(evidence, 21, exposure_event(21, 12, "RESOLUTION_REPLACED"));
    must_be_enforced(evidence, "NOT_ENDED");
    add_record(evidence, 30, exposure_event(30, 20, "RESOLUTION_ATTESTED"));
    add_record(evidence, 31, exposure_event(31, 31, NULL));
    must_be_enforced(evidence, "NOT_ENDED");
    add_record(evidence, 40, exposure_event(40, 40, NULL)); /* An exposure that is unrelated to the revocation. */
    add_record(evidence, 50, exposure_event(50, 31, "RESOLUTION_MAX_WORK"));
    json_t *document = evidence_document(evidence, &proof, T0);
    expect_check_status(document, "Enforcement", "PRESENT");
    expect_check_status(document, "Exposure", "ATTESTED");
    json_decref(document);
    evidence_free(evidence);
}

Test(evidence, does_not_conclude_success_if_the_event_has_omitted_exposures)
{
    struct grant_evidence *evidence = exposed_evidence(9);
    add_record(evidence, 20, exposure_event(20, 12, "RESOLUTION_VERIFIED"));
    must_be_enforced(evidence, "NOT_ENDED");
    evidence_free(evidence);
}

Test(evidence, a_repeated_start_does_not_reopen_a_session)
{
    static const char form[] = "{s:s, s:{s:s, s:s, s:s, s:I, s:I}}";
    static const char *const types[] = {"EVENT_SESSION_STARTED", "EVENT_SESSION_ENDED", "EVENT_SESSION_STARTED"};
    struct grant_evidence *evidence = evidence_new("g1", true);
    add_record(evidence, 10, grant_event("EVENT_REQUESTED", ""));
    for (uint64_t i = 0; i < 3; i++)
        add_record(evidence, 11 + i,
                   json_pack(form, "type", types[i], "session", "id", "77", "point", "a", "grant_id", "g1",
                             "started_ms", T0, "ended_ms", i == 1 ? T0 + 1 : 0));
    json_t *document = evidence_document(evidence, &proof, T0);
    expect_check_status(document, "Sessions", "PRESENT");
    json_decref(document);
    evidence_free(evidence);
}

Test(evidence, incompletely_logged_statements_are_reported_as_missing)
{
    static const char form[] = "{s:s, s:{s:s, s:s, s:s, s:s, s:I, s:I}}";
    const char *const records[] = {"backend=7 session=1 statements=3 sha256=0",
                                   "backend=7 session=1 statements=3 sha256=0 incomplete: 1 without values", ""};
    const char *const standings[] = {"PRESENT", "MISSING", "no such check"};
    for (int i = 0; i < 3; i++) {
        struct grant_evidence *evidence = evidence_new("g1", true);
        add_record(evidence, 10, grant_event("EVENT_REQUESTED", ""));
        add_record(evidence, 11,
                   json_pack(form, "type", "EVENT_SESSION_ENDED", "session", "id", "77", "point", "a", "grant_id", "g1",
                             "record", records[i], "started_ms", T0, "ended_ms", T0 + 1));
        json_t *document = evidence_document(evidence, &proof, T0);
        expect_check_status(document, "Statements", standings[i]);
        json_decref(document);
        evidence_free(evidence);
    }
}

/* Points choose their own session IDs, so two points can use the same ID. */
Test(evidence, a_point_cannot_end_the_session_of_another)
{
    struct grant_evidence *evidence = evidence_new("g1", true);
    add_record(evidence, 10, grant_event("EVENT_REQUESTED", ""));
    static const char form[] = "{s:s, s:{s:s, s:s, s:s, s:I, s:I}}";
    add_record(evidence, 11,
               json_pack(form, "type", "EVENT_SESSION_STARTED", "session", "id", "77", "point", "a", "grant_id", "g1",
                         "started_ms", T0, "ended_ms", (json_int_t)0));
    add_record(evidence, 12,
               json_pack(form, "type", "EVENT_SESSION_STARTED", "session", "id", "77", "point", "b", "grant_id", "g1",
                         "started_ms", T0, "ended_ms", (json_int_t)0));
    add_record(evidence, 13,
               json_pack(form, "type", "EVENT_SESSION_ENDED", "session", "id", "77", "point", "b", "grant_id", "g1",
                         "started_ms", T0, "ended_ms", T0 + 1));
    add_record(evidence, 14, grant_event("EVENT_REVOKED", "left"));
    json_t *document = evidence_document(evidence, &proof, T0);
    expect_check_status(document, "Sessions", "MISSING");
    json_decref(document);
    evidence_free(evidence);
}

/* Adds the start of session `number` and, unless `ended_ms` is 0, its end. `name` and `value` are a further member of
 * the end. */
static void add_session(struct grant_evidence *evidence, int number, json_int_t ended_ms, const char *name,
                        const char *value)
{
    static const char form[] = "{s:s, s:{s:o, s:s, s:s, s:I, s:I, s:s}}";
    const uint64_t revision = 10 + 2 * (uint64_t)number;
    add_record(evidence, revision,
               json_pack(form, "type", "EVENT_SESSION_STARTED", "session", "id", json_sprintf("%d", number), "point",
                         "a", "grant_id", "g1", "started_ms", T0, "ended_ms", (json_int_t)0, "description", "GET /"));
    if (ended_ms != 0)
        add_record(evidence, revision + 1,
                   json_pack(form, "type", "EVENT_SESSION_ENDED", "session", "id", json_sprintf("%d", number), "point",
                             "a", "grant_id", "g1", "started_ms", T0, "ended_ms", ended_ms, name, value));
}

/* Returns the evidence of a revoked grant with `n` ordinary tool calls. */
static struct grant_evidence *busy_grant(int n, bool lists_all)
{
    struct grant_evidence *evidence = evidence_new("g1", true);
    if (lists_all)
        evidence_list_all_sessions(evidence);
    add_record(evidence, 1, grant_event("EVENT_REQUESTED", ""));
    for (int i = 0; i < n; i++)
        add_session(evidence, i, T0 + 1, "tool_call_outcome", "TOOL_CALL_COMPLETED");
    add_record(evidence, 10 + 2 * (uint64_t)n, grant_event("EVENT_REVOKED", "left"));
    return evidence;
}

static void expect_check_detail(const json_t *document, const char *what, const char *detail)
{
    size_t i;
    json_t *check;
    bool is_found = false;
    json_array_foreach (audit_member(document, "checks"), i, check)
        is_found |= strcmp(audit_text(check, "what"), what) == 0 && strstr(audit_text(check, "detail"), detail) != NULL;
    expect(is_found, "%s: %s", what, detail);
}

Test(evidence, G9_many_sessions_are_summarized_or_listed_and_the_end_is_always_shown)
{
    enum { SESSIONS = 2600 };
    for (int lists_all = 0; lists_all < 2; lists_all++) {
        const size_t listed = lists_all ? SESSIONS : EVIDENCE_SESSIONS_LISTED;
        struct grant_evidence *evidence = busy_grant(SESSIONS, lists_all);
        json_t *document = evidence_document(evidence, &proof, T0);
        const json_t *timeline = audit_member(document, "timeline");
        const json_t *summary = json_array_get(audit_member(document, "summarized_sessions"), 0);
        expect_eq(json_array_size(timeline), 2 + 2 * listed);
        expect_str_eq(audit_text(json_array_get(timeline, 1 + 2 * listed), "title"), "Revoked by user:ops");
        expect_eq(json_array_size(audit_member(document, "sessions")), listed);
        expect_eq((size_t)audit_number(summary, "sessions"), SESSIONS - listed);
        expect_check_status(document, "Timeline", "no such check");
        expect_check_status(document, "Sessions", "PRESENT");
        expect_check_detail(document, "Sessions", "2600 sessions, 0 without a recorded end, 0 outlived");
        expect_check_detail(document, "Calls", "2600 calls have ended");
        json_decref(document);
        evidence_free(evidence);
    }
}

static void add_uses(struct grant_evidence *evidence, uint64_t revision, const char *point, int count)
{
    add_record(evidence, revision,
               json_pack("{s:s, s:{s:s, s:s, s:i}}", "type", "EVENT_USE_RECORDED", "use", "grant_id", "g1", "point",
                         point, "count", count));
}

Test(evidence, G9_uses_without_a_session_are_reported_as_only_counted)
{
    enum { SESSIONS = EVIDENCE_SESSIONS_LISTED + 10 };
    struct grant_evidence *evidence = busy_grant(SESSIONS, false);
    add_uses(evidence, 1000, "a", SESSIONS - 5);
    add_uses(evidence, 1001, "b.example", 1);
    json_t *document = evidence_document(evidence, &proof, T0);
    expect_check_detail(document, "Unrecorded uses", "1 use was only counted");
    json_decref(document);
    add_uses(evidence, 1002, "a", 5 + 2);
    document = evidence_document(evidence, &proof, T0);
    expect_check_status(document, "Unrecorded uses", "COUNTED");
    expect_eq(audit_number(document, "uses_without_session"), 3);
    json_decref(document);
    evidence_free(evidence);

    evidence = busy_grant(SESSIONS, false);
    add_uses(evidence, 1000, "a", SESSIONS);
    document = evidence_document(evidence, &proof, T0);
    expect_check_status(document, "Unrecorded uses", "no such check");
    json_decref(document);
    evidence_free(evidence);
}

Test(evidence, G9_a_summary_hides_no_finding)
{
    struct grant_evidence *evidence = busy_grant(EVIDENCE_SESSIONS_LISTED, false);
    add_session(evidence, 100, 0, NULL, NULL);
    add_session(evidence, 101, T0 + 60000, "record", "");
    add_session(evidence, 102, T0 + 1, "failure", "the backend is still running");
    add_session(evidence, 103, T0 + 1, "tool_call_outcome", "TOOL_CALL_CANCEL_REQUESTED");
    add_session(evidence, 104, T0 + 1, "record", "statements=3 incomplete");
    add_session(evidence, 105, T0 + 1, "record", "statements=3");
    add_session(evidence, 106, T0 + 1, "advisory", "the AI agent has the server's credentials");
    json_t *document = evidence_document(evidence, &proof, T0);
    expect_eq(json_array_size(audit_member(document, "sessions")), EVIDENCE_SESSIONS_LISTED + 5);
    expect_check_detail(document, "Sessions", "57 sessions, 1 without a recorded end, 1 outlived");
    expect_check_detail(document, "Statements", "logged for 2 sessions, incompletely for 1");
    expect_check_status(document, "Sessions", "MISSING");
    expect_check_status(document, "Calls", "NOT_ENDED");
    expect_check_status(document, "Gateway", "ADVISORY");
    json_decref(document);
    evidence_free(evidence);
}

Test(evidence, reports_when_records_are_omitted)
{
    struct grant_evidence *evidence = evidence_new("g1", true);
    add_record(evidence, 1, grant_event("EVENT_REQUESTED", ""));
    for (uint64_t revision = 2; revision < 5100; revision++)
        add_record(evidence, revision, grant_event("EVENT_TOKEN_SET", ""));
    add_record(evidence, 5100, grant_event("EVENT_REVOKED", "left"));
    json_t *document = evidence_document(evidence, &proof, T0);
    const json_t *timeline = audit_member(document, "timeline");
    expect_str_eq(audit_text(json_array_get(timeline, json_array_size(timeline) - 1), "title"), "Revoked by user:ops");
    expect_check_status(document, "Timeline", "MISSING");
    expect(json_is_false(audit_member(document, "complete")));
    json_decref(document);
    evidence_free(evidence);
}

/* snprintf truncates at a byte, but JSON requires complete characters. */
Test(evidence, a_name_truncated_inside_a_character_loses_no_step)
{
    char long_name[1200] = "x";
    for (size_t at = 1; at + 2 < sizeof long_name; at += 2)
        memcpy(long_name + at, "\xC3\xBC", 3);
    for (int shift = 0; shift < 2; shift++) {
        struct grant_evidence *evidence = evidence_new("g1", true);
        json_t *request = grant_event("EVENT_REQUESTED", "");
        json_object_set_new(json_object_get(request, "grant"), "requester", json_string(long_name + shift));
        json_object_set_new(json_object_get(request, "grant"), "policy", json_string(long_name + shift));
        add_record(evidence, 10, request);
        json_t *document = evidence_document(evidence, &proof, T0);
        const char *title = audit_text(json_array_get(audit_member(document, "timeline"), 0), "title");
        expect_eq(strncmp(title, "Requested by ", 13), 0, "%s", title);
        expect_check_status(document, "Policy", "MISSING");
        json_decref(document);
        evidence_free(evidence);
    }
}
