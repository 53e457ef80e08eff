#include "client/audit/reports/report_gather.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/wire.h"
#include "client/audit/auditor/audit_event.h"
#include "client/limits.h"
#include "client/audit/reports/exposure_trail.h"
#include "client/audit/reports/report_internal.h"
#include "client/audit/reports/session_end.h"
#include "client/rpc.h"
#include "proto/grant/grant.h"
#include "proto/model.h"

struct report *report_new(int64_t from_ms, int64_t to_ms)
{
    struct report *report = mem_calloc(1, sizeof *report);
    json_t **const objects[] = {
        &report->counts,    &report->by_id,       &report->confirmed,     &report->reviewed,      &report->leases,
        &report->roles,     &report->eligibility, &report->locks,         &report->reviews,       &report->sessions,
        &report->ownerless, &report->not_ended,   &report->open_receipts, &report->probe_targets, &report->tested,
        &report->scans,     &report->exposures,   &report->exposed_points};
    for (size_t i = 0; i < ARRAY_LEN(objects); i++)
        *objects[i] = json_object();
    report->session_findings = json_array();
    report->offboarded = json_array();
    report->misused = json_array();
    report->attestations = json_array();
    report->unused = unused_new();
    report->from_ms = from_ms;
    report->to_ms = to_ms;
    return report;
}

static void history_release(struct grant_history *history)
{
    free(history->id);
    free(history->subject);
    free(history->resource);
    free(history->rule);
    free(history->own_actions);
}

void report_free(struct report *report)
{
    if (report == NULL)
        return;
    json_t *const all[] = {report->counts,        report->by_id,         report->confirmed,   report->reviewed,
                           report->leases,        report->roles,         report->eligibility, report->locks,
                           report->reviews,       report->sessions,      report->ownerless,   report->session_findings,
                           report->offboarded,    report->misused,       report->not_ended,   report->open_receipts,
                           report->probe_targets, report->tested,        report->scans,       report->exposures,
                           report->attestations,  report->exposed_points};
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        json_decref(all[i]);
    for (size_t i = 0; i < report->n_histories; i++)
        history_release(&report->histories[i]);
    unused_free(report->unused);
    free(report->barriers.values);
    free(report->receipts.values);
    free(report->histories);
    free(report);
}

bool report_in_period(const struct report *report, int64_t time_ms)
{
    return time_ms >= report->from_ms && time_ms < report->to_ms;
}

/* Returns the history of a grant, or NULL if it is unknown. */
static struct grant_history *report_find(const struct report *report, const char *grant_id)
{
    const json_t *position = json_object_get(report->by_id, grant_id);
    return position == NULL ? NULL : &report->histories[json_integer_value(position)];
}

struct unused *report_unused(struct report *report)
{
    return report->unused;
}

uint64_t report_malformed(const struct report *report)
{
    return report->malformed;
}

void numbers_add(struct numbers *numbers, int64_t value)
{
    ARRAY_GROW(numbers->values, numbers->n, numbers->capacity);
    numbers->values[numbers->n++] = value;
}

void report_increment(json_t *counts, const char *name)
{
    json_t *number = json_object_get(counts, name);
    if (number == NULL)
        json_object_set_new(counts, name, json_integer(1));
    else
        json_integer_set(number, json_integer_value(number) + 1);
}

/* Increments the counter `name` if the event is in the period. */
static void count_event(struct report *report, const json_t *event, const char *name)
{
    if (report_in_period(report, audit_number(event, "time_ms")))
        report_increment(report->counts, name);
}

/* Returns the array at `key`, and adds an empty one if there is none. */
static json_t *array_of(json_t *object, const char *key)
{
    if (json_object_get(object, key) == NULL)
        json_object_set_new(object, key, json_array());
    return json_object_get(object, key);
}

/* --- Sessions ----------------------------------------------------------------------------------------------------- */

void report_add_session_finding(json_t *counts, json_t *session_findings, const json_t *event, const char *what,
                                int64_t late_ms)
{
    const json_t *session = audit_member(event, "session");
    report_increment(counts, what);
    if (json_array_size(session_findings) < REPORT_LIST)
        json_array_append_new(
            session_findings,
            json_pack("{s:s, s:s, s:s, s:s, s:I, s:I}", "what", what, "point", audit_text(session, "point"), "grant",
                      audit_text(session, "grant_id"), "description", audit_text(session, "description"), "time_ms",
                      (json_int_t)audit_number(event, "time_ms"), "after_end_ms", (json_int_t)late_ms));
}

/* Counts and checks a session event, once its grant is known. */
static void check_session(struct report *report, struct grant_history *grant, const json_t *event)
{
    const bool begins = audit_equals(event, "type", "EVENT_SESSION_STARTED");
    grant->n_sessions += begins && report_in_period(report, audit_number(event, "time_ms"));
    int64_t late_ms =
        begins ? 0 : session_end_late_ms(report->leases, audit_member(event, "session"), report_end_of(grant));
    const char *what = begins && !grant->has_reason ? "without_reason" : late_ms != 0 ? "outlived_grant" : NULL;
    if (what != NULL && report_in_period(report, audit_number(event, "time_ms")))
        report_add_session_finding(report->counts, report->session_findings, event, what, late_ms);
}

static void handle_session(struct report *report, const json_t *event)
{
    const char *grant_id = audit_text(event, "session.grant_id");
    struct grant_history *history = report_find(report, grant_id);
    char id[512]; /* Enforcement points choose their session IDs, so two points may use the same ID. */
    snprintf(id, sizeof id, "%s %s", audit_text(event, "session.id"), audit_text(event, "session.point"));
    if (audit_equals(event, "type", "EVENT_SESSION_ENDING"))
        return; /* This event only requests the termination; a later event records it. */
    if (audit_equals(event, "type", "EVENT_SESSION_STARTED")) {
        if (audit_equals(json_object_get(report->sessions, id), "grant_id", grant_id))
            return; /* A restarted enforcement point has reported the same session again. */
        count_event(report, event, "sessions");
        json_object_set(report->sessions, id, audit_member(event, "session"));
    } else {
        json_object_del(report->sessions, id);
    }
    if (history != NULL)
        check_session(report, history, event);
    else /* The session's grant is not known yet, but may still arrive with its final record. */
        json_array_append(array_of(report->ownerless, grant_id), (json_t *)(uintptr_t)event);
}

/* --- Grants ------------------------------------------------------------------------------------------------------- */

/* Returns whether the decision is fully recorded. A grant that was never approved gave no access, so nothing is
 * missing. */
static bool is_decided(const struct lapse_grant *grant)
{
    size_t needed = 0;
    for (size_t i = 0; i < grant->n_steps; i++)
        needed += grant->steps[i].count;
    if (grant->approved_ms == 0)
        return true;
    return grant->automatic ? *grant->rule != '\0' : grant->n_approvals >= (needed == 0 ? 1 : needed);
}

/* Returns a copy of the grant's actions if it may be a prober's grant. Otherwise it returns NULL, to save memory. */
static char *own_actions(const struct lapse_grant *grant)
{
    char text[LIMIT_ACTIONS * (LIMIT_ACTION + 1) + 1] = "";
    if (grant->break_glass || strcmp(grant->subject, grant->requester) != 0 ||
        grant->deadline_ms - grant->activated_ms > LIMIT_PROBE_GRANT_MS)
        return NULL;
    for (size_t i = 0; i < grant->n_actions; i++)
        cstr_append(text, sizeof text, "%s%s", i == 0 ? "" : " ", grant->actions[i]);
    return mem_strdup(text);
}

/* Stores the state of a grant. Returns NULL if a newer record of the grant is already known. */
static struct grant_history *keep_grant(struct report *report, const struct lapse_grant *grant)
{
    struct grant_history *history = report_find(report, grant->id);
    char rule[2 * LIMIT_OBJECT_NAME + 8] = "built-in rule";
    size_t i;
    json_t *event;
    if (history != NULL && grant->revision < history->revision)
        return NULL;
    uint32_t n_sessions = history == NULL ? 0 : history->n_sessions;
    if (history != NULL) {
        history_release(history);
    } else {
        ARRAY_GROW(report->histories, report->n_histories, report->capacity);
        json_object_set_new(report->by_id, grant->id, json_integer((json_int_t)report->n_histories));
        history = &report->histories[report->n_histories++];
    }
    if (*grant->policy != '\0')
        snprintf(rule, sizeof rule, "%s / %s", grant->policy, grant->rule);
    *history = (struct grant_history){.id = mem_strdup(grant->id),
                                      .subject = mem_strdup(grant->subject),
                                      .resource = mem_strdup(grant->resource),
                                      .rule = mem_strdup(rule),
                                      .state = grant->state,
                                      .automatic = grant->automatic,
                                      .needs_manual_approval = grant->needs_manual_approval,
                                      .break_glass = grant->break_glass,
                                      .has_reason = *grant->justification != '\0',
                                      .has_ticket = *grant->ticket != '\0',
                                      .is_decided = is_decided(grant),
                                      .revision = grant->revision,
                                      .requested_revision = grant->requested_revision,
                                      .requested_ms = grant->requested_ms,
                                      .activated_ms = grant->activated_ms,
                                      .deadline_ms = grant->deadline_ms,
                                      .ended_ms = grant->ended_ms,
                                      .own_actions = own_actions(grant),
                                      .n_sessions = n_sessions};
    while (history->n_approvals < grant->n_approvals && history->n_approvals < LIMIT_APPROVALS) {
        history->approvals_ms[history->n_approvals] = grant->approvals[history->n_approvals].time_ms;
        history->n_approvals++;
    }
    json_array_foreach (json_object_get(report->ownerless, grant->id), i, event) {
        check_session(report, history, event);
    }
    json_object_del(report->ownerless, grant->id);
    return history;
}

void report_add_grant(void *report, const struct lapse_grant *grant)
{
    (void)keep_grant(report, grant);
    unused_add_grant(report_unused(report), grant);
}

static void handle_grant(struct report *report, const struct lapse_audit_record *record)
{
    struct lapse_event event;
    if (!lapse_is_ok(codec_decode(&schema_event, slice_of(record->event.data, record->event.len), &event, NULL))) {
        report->malformed = record->revision;
        return;
    }
    if (event.type == LAPSE_EVENT_USED && report_in_period(report, event.time_ms))
        report_increment(report->counts, "uses");
    else if (event.type == LAPSE_EVENT_TOKEN_SET && report_in_period(report, event.time_ms))
        report_increment(report->counts, "tokens");
    unused_add_event(report->unused, &event);
    struct grant_history *history = keep_grant(report, &event.grant);
    if (history != NULL) {
        /* Descendants beyond LIMIT_CASCADE are revoked by a later command, and their record has no barrier. The
         * parent's barrier covers them. */
        const bool is_deferred = event.type == LAPSE_EVENT_REVOKED && event.barrier_id == 0;
        const struct grant_history *parent = is_deferred ? report_find(report, event.grant.parent) : NULL;
        history->barrier_id = parent != NULL ? parent->barrier_id : event.barrier_id;
        history->has_no_points =
            parent != NULL ? parent->has_no_points : event.has_barrier_points && event.barrier_points == 0;
    }
    codec_release(&schema_event, &event);
}

/* --- Enforcement -------------------------------------------------------------------------------------------------- */

static void handle_receipts(struct report *report, const json_t *event)
{
    size_t i;
    json_t *receipt;
    json_array_foreach (audit_member(event, "receipts"), i, receipt) {
        const struct audit_map_key key = audit_map_key_of(audit_number(receipt, "barrier"));
        json_array_append_new(array_of(report->open_receipts, key.text),
                              json_integer(audit_number(receipt, "time_ms")));
        /* An exposure counts only while it is open. A point that only checks access has no recorded exposures. */
        if (json_is_true(audit_member(receipt, "not_ended")) &&
            json_object_get(report->exposed_points, audit_text(receipt, "point")) == NULL &&
            report_in_period(report, audit_number(event, "time_ms")))
            json_object_set(report->not_ended, audit_text(receipt, "point"), audit_member(receipt, "point"));
        count_event(report, event,
                    audit_equals(receipt, "level", "RECEIPT_FAILED")          ? "receipts_failed"
                    : audit_equals(receipt, "level", "RECEIPT_LEASE_EXPIRED") ? "receipts_lease_expired"
                                                                              : "receipts");
    }
}

/* Marks a barrier as complete, unless its BARRIER_COMPLETED event has already been stored. */
static void confirm_barrier(struct report *report, int64_t barrier)
{
    const struct audit_map_key key = audit_map_key_of(barrier);
    if (json_object_get(report->confirmed, key.text) == NULL)
        json_object_set_new(report->confirmed, key.text, json_true());
}

/* Handles BARRIER_COMPLETED. An unsuccessful barrier counts as confirmed once its exposures are resolved. */
static void handle_barrier_completed(struct report *report, const json_t *event)
{
    const json_t *barrier = audit_member(event, "barrier");
    int64_t began = audit_number(barrier, "time_ms");
    const struct audit_map_key key = audit_map_key_of(audit_number(barrier, "id"));
    size_t i;
    json_t *time;
    json_t *exposures = audit_member(event, "exposures");
    json_object_set(report->confirmed, key.text, exposures != NULL ? exposures : json_true());
    if (report_in_period(report, audit_number(event, "time_ms"))) {
        count_event(report, event, "enforced");
        numbers_add(&report->barriers, audit_number(barrier, "done_ms") - began);
        json_array_foreach (json_object_get(report->open_receipts, key.text), i, time) {
            numbers_add(&report->receipts, json_integer_value(time) - began);
        }
    }
    json_object_del(report->open_receipts, key.text);
}

/* The final event of a bulk revocation has the number of points in its barrier. */
static void handle_bulk_revocation(struct report *report, const json_t *event)
{
    const json_t *points = audit_member(event, "barrier_points");
    if (audit_equals(event, "type", "EVENT_BULK_REVOCATION_STARTED"))
        count_event(report, event, "bulk_revocations");
    else if (points != NULL && audit_value(points) == 0)
        confirm_barrier(report, audit_number(event, "barrier_id"));
}

/* --- Current objects ---------------------------------------------------------------------------------------------- */

static void update_table(json_t *table, const char *name, json_t *value, bool has_ended)
{
    if (has_ended)
        json_object_del(table, name);
    else
        json_object_set(table, name, value);
}

static void handle_exposure(struct report *report, const json_t *event)
{
    json_t *exposure = exposure_of_event(event);
    update_table(report->exposures, audit_map_key_of(audit_number(exposure, "id")).text, exposure,
                 audit_equals(event, "type", "EVENT_EXPOSURE_RESOLVED"));
    json_object_set_new(report->exposed_points, audit_text(exposure, "point"), json_true());
    if (exposure_is_attested(exposure)) {
        count_event(report, event, "exposures_attested");
        if (report_in_period(report, audit_number(event, "time_ms")) &&
            json_array_size(report->attestations) < REPORT_LIST)
            json_array_append(report->attestations, exposure);
    } else if (audit_equals(exposure, "resolution", "RESOLUTION_VERIFIED")) {
        count_event(report, event, "exposures_verified");
    } else if (exposure_is_inferred(exposure)) {
        count_event(report, event, "exposures_inferred");
    }
    json_decref(exposure);
}

static void handle_review(struct report *report, const json_t *event)
{
    const char *name = audit_text(event, "review.name");
    const bool is_closed = audit_equals(event, "type", "EVENT_REVIEW_CLOSED");
    update_table(report->reviews, name, audit_member(event, "review"), is_closed);
    count_event(report, event,
                is_closed                                            ? "reviews_closed"
                : audit_equals(event, "type", "EVENT_REVIEW_OPENED") ? "reviews_opened"
                                                                     : "reviews_overdue");
    if (is_closed)
        json_object_set_new(report->reviewed, name, json_true());
    if (!audit_equals(event, "review.verdict", "REVIEW_MISUSED"))
        return;
    count_event(report, event, "misused");
    if (report_in_period(report, audit_number(event, "time_ms")) && json_array_size(report->misused) < REPORT_LIST)
        json_array_append(report->misused, audit_member(event, "review"));
}

static void handle_offboarded(struct report *report, const json_t *event)
{
    const char *subject = audit_text(event, "roles.member");
    const int64_t time_ms = audit_number(event, "time_ms");
    json_object_del(report->roles, subject);
    count_event(report, event, "offboarded");
    if (report_in_period(report, time_ms) && json_array_size(report->offboarded) < REPORT_LIST)
        json_array_append_new(report->offboarded,
                              json_pack("{s:s, s:s, s:I}", "subject", subject, "by", audit_text(event, "actor"),
                                        "time_ms", (json_int_t)time_ms));
}

static void handle_event(struct report *report, const json_t *event)
{
    json_t *point = audit_member(event, "point"), *roles = audit_member(event, "roles"),
           *lock = audit_member(event, "lock"), *eligibility = audit_member(event, "eligibility");
    if (audit_number(event, "time_ms") >= report->to_ms)
        return;
    /* A point that only checks access may reuse the ID of another point. Its events omit `termination`, because that
     * has the default value. */
    if (audit_equals(event, "type", "EVENT_POINT_REGISTERED") && audit_member(point, "termination") == NULL)
        json_object_del(report->exposed_points, audit_text(point, "id"));
    if (audit_equals(event, "type", "EVENT_RECEIPTS")) {
        handle_receipts(report, event);
    } else if (audit_equals(event, "type", "EVENT_BARRIER_COMPLETED")) {
        handle_barrier_completed(report, event);
    } else if (audit_member(event, "exposure") != NULL) {
        handle_exposure(report, event);
    } else if (audit_member(event, "session") != NULL) {
        handle_session(report, event);
    } else if (audit_equals(event, "type", "EVENT_OFFBOARDED")) {
        handle_offboarded(report, event);
    } else if (point != NULL) {
        session_end_record_lease(report->leases, event);
    } else if (audit_member(event, "bulk_revocation") != NULL) {
        handle_bulk_revocation(report, event);
    } else if (roles != NULL) {
        count_event(report, event, "role_changes");
        update_table(report->roles, audit_text(roles, "member"), roles, audit_member(roles, "roles") == NULL);
        json_t *binding = json_object_get(report->roles, audit_text(roles, "member"));
        if (audit_member(event, "role_expiry") != NULL && audit_member(event, "role_expiry.ended") == NULL) {
            binding = json_copy(binding);
            json_object_set(binding, "expiry", audit_member(event, "role_expiry"));
            json_object_set_new(report->roles, audit_text(roles, "member"), binding);
        }
    } else if (lock != NULL) {
        count_event(report, event, audit_equals(event, "type", "EVENT_LOCKED") ? "locked" : "unlocked");
        update_table(report->locks, audit_text(lock, "name"), lock, audit_equals(event, "type", "EVENT_UNLOCKED"));
    } else if (audit_member(event, "review") != NULL) {
        handle_review(report, event);
    } else if (eligibility != NULL) {
        update_table(report->eligibility, audit_text(eligibility, "name"), eligibility,
                     audit_equals(event, "type", "EVENT_ELIGIBILITY_ENDED"));
    } else if (audit_equals(event, "type", "EVENT_STANDING_SCANNED")) {
        report_add_standing_scan(report, event);
    } else if (audit_equals(event, "type", "EVENT_PROBE_RESULT")) {
        report_add_probe_result(report, event);
    } else if (audit_member(event, "policy") != NULL) {
        count_event(report, event, "policy_changes");
    }
}

void report_add(void *arg, const struct lapse_audit_record *record, const json_t *event)
{
    struct report *report = arg;
    const struct slice bytes = slice_of(record->event.data, record->event.len);
    struct wire_reader wire = wire_reader(bytes);
    struct wire_field field = {.number = 0};
    uint64_t type = 0;
    while (type == 0 && wire_next(&wire, &field))
        type = field.number == FIELD_EVENT_TYPE ? field.value : 0;
    /* Most records concern grants, so decode those without converting them to JSON. */
    if ((type >= LAPSE_EVENT_REQUESTED && type <= LAPSE_EVENT_TIMED_OUT) || type == LAPSE_EVENT_TOKEN_SET) {
        handle_grant(report, record);
        return;
    }
    unused_add_record(report->unused, record);
    if (type == LAPSE_EVENT_USE_RECORDED)
        return;
    json_t *decoded = event != NULL ? NULL : audit_event_json(bytes, NULL, NULL);
    if (event == NULL && decoded == NULL)
        report->malformed = record->revision;
    else
        handle_event(report, event != NULL ? event : decoded);
    json_decref(decoded);
}

int64_t report_percentile(const int64_t *sorted, size_t n, double percent)
{
    size_t position = (size_t)((double)n * percent / 100.0 + 0.999999);
    return n == 0 ? 0 : sorted[position == 0 ? 0 : position > n ? n - 1 : position - 1];
}
