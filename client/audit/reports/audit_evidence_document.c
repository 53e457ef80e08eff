/* Writes the evidence document, including the checks that show which evidence is present and which is missing.
 *
 * A check is PRESENT, MISSING, OPEN (still in progress) or NOT_NEEDED. Enforcement and tool calls may also be
 * NOT_ENDED, a gateway may be ADVISORY, a resolved exposure may be ATTESTED, and uses without a session are COUNTED.
 * The end of sessions at a check-only point is ASSUMED, and the digest of a session that has moved to an extension is
 * ELSEWHERE. The evidence is complete if no check is MISSING or OPEN,
 * and no exposure is open. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_match.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/audit_evidence_internal.h"
#include "client/audit/reports/calls.h"
#include "client/audit/reports/exposure_trail.h"
#include "client/audit/reports/node_gaps.h"
#include "client/audit/reports/session_end.h"
#include "client/audit/reports/task_timeline.h"
#include "client/audit/reports/use_sum.h"
#include "client/lib/text/message_json.h"
#include "proto/api/schema_index.h"

#define DETAIL 512
#define TERMINATION_SIZE 128
/* Maximum number of gaps that have a check of their own. The member "gaps" has all of them. */
#define GAPS_DISPLAYED 20

struct checks {
    json_t *array;
    bool complete, not_ended;
};

static void check_add(struct checks *checks, const char *what, const char *status, const char *detail)
{
    json_array_append_new(checks->array, json_pack("{s:s, s:s, s:o}", "what", what, "status", status, "detail",
                                                   audit_truncated_text(detail)));
    if (strcmp(status, "MISSING") == 0 || strcmp(status, "OPEN") == 0)
        checks->complete = false;
}

/* --- Request and decision ----------------------------------------------------------------------------------------- */

static void check_request(struct checks *checks, const struct grant_evidence *evidence)
{
    const char *reason = audit_text(evidence->grant, "justification");
    if (!evidence->requested)
        check_add(checks, "Request", "MISSING", "the request is not among the available audit records");
    else if (*reason == '\0')
        check_add(checks, "Request", "MISSING", "the request has no reason");
    else
        check_add(checks, "Request", "PRESENT", "the requester, the reason and the requested access are recorded");
}

static size_t approvals_needed(const json_t *grant)
{
    size_t i, needed = 0;
    json_t *step;
    json_array_foreach (audit_member(grant, "steps"), i, step)
        needed += (size_t)audit_number(step, "count");
    return needed == 0 ? 1 : needed;
}

static void check_policy(struct checks *checks, const struct grant_evidence *evidence)
{
    const char *policy = audit_text(evidence->grant, "policy");
    char detail[DETAIL];
    if (*policy == '\0') {
        check_add(checks, "Policy", "PRESENT", "no policy existed, so the built-in rule required one approver");
        return;
    }
    snprintf(detail, sizeof detail, "policy %s, version %" PRId64 ", rule %s%s%s", policy,
             audit_number(evidence->grant, "policy_version"), audit_text(evidence->grant, "rule"),
             *audit_text(evidence->policy, "source") == '\0' ? "" : ", source ",
             audit_text(evidence->policy, "source"));
    check_add(checks, "Policy", *audit_text(evidence->grant, "rule") == '\0' ? "MISSING" : "PRESENT", detail);
}

static void check_decision(struct checks *checks, const struct grant_evidence *evidence)
{
    const json_t *grant = evidence->grant;
    size_t have = json_array_size(audit_member(grant, "approvals")), needed = approvals_needed(grant);
    const char *end = audit_text(evidence->end, "type");
    bool decided = audit_number(grant, "approved_ms") != 0;
    char detail[DETAIL];
    if (strcmp(end, "EVENT_DENIED") == 0 || (evidence->end != NULL && !decided)) {
        check_add(checks, "Decision", "PRESENT", "the request was never approved");
    } else if (json_is_true(audit_member(grant, "automatic"))) {
        check_add(checks, "Decision", *audit_text(grant, "rule") == '\0' ? "MISSING" : "PRESENT",
                  "approved by a rule, without an approver");
    } else if (!decided) {
        check_add(checks, "Decision", "OPEN", "the request is waiting for an approver");
    } else {
        snprintf(detail, sizeof detail, "%zu of %zu required approval%s, %zu recorded separately", have, needed,
                 audit_plural((int64_t)needed), evidence->approvals_seen);
        check_add(checks, "Decision", have >= needed && evidence->approvals_seen >= have ? "PRESENT" : "MISSING",
                  detail);
    }
}

/* --- Activation, end and sessions --------------------------------------------------------------------------------- */

static void check_access(struct checks *checks, const struct grant_evidence *evidence)
{
    bool began = audit_number(evidence->grant, "activated_ms") != 0;
    if (began)
        check_add(checks, "Activation", evidence->activated ? "PRESENT" : "MISSING",
                  evidence->activated ? "the activation is recorded"
                                      : "the activation is not among the available audit records");
    else
        check_add(checks, "Activation", evidence->end != NULL ? "NOT_NEEDED" : "OPEN", "the grant was never activated");
}

static void check_end(struct checks *checks, const struct grant_evidence *evidence)
{
    char detail[DETAIL];
    if (evidence->end == NULL) {
        check_add(checks, "End", audit_number(evidence->grant, "ended_ms") != 0 ? "MISSING" : "OPEN",
                  "no end of the grant is recorded");
        return;
    }
    const char *by = audit_text(evidence->end, "by"), *reason = audit_text(evidence->end, "reason");
    snprintf(detail, sizeof detail, "%s, %s%s%s", audit_word(evidence->end, "type"),
             *by == '\0' ? "automatically" : "by ", by,
             audit_equals(evidence->end, "type", "EVENT_REVOKED") && *reason == '\0' ? ", without a reason" : "");
    check_add(checks, "End", "PRESENT", detail);
}

/* Returns the resolved exposure that covers a session without a recorded end, or NULL. The instance that last reported
 * the session must have terminated, and the grant must have no open exposure at that enforcement point. */
static const json_t *find_termination(const struct grant_evidence *evidence, const json_t *session)
{
    const json_t *last = NULL;
    const char *id;
    json_t *exposure;
    if (audit_number(session, "ended_ms") != 0)
        return NULL;
    json_object_foreach (evidence_exposures(evidence), id, exposure) {
        if (!audit_equals(exposure, "point", audit_text(session, "point")))
            continue;
        if (audit_member(exposure, "resolution") == NULL)
            return NULL;
        if (strcmp(audit_word(exposure, "kind"), "ABSENT") == 0 &&
            strcmp(audit_word(exposure, "resolution"), "REPLACED") != 0 &&
            audit_number(exposure, "revision") >= audit_number(session, "reported_revision") &&
            audit_number(exposure, "resolved_revision") >= audit_number(last, "resolved_revision"))
            last = exposure;
    }
    return last;
}

/* Describes the end of a session by the result of find_termination. Returns `out`. */
static const char *describe_termination(const json_t *exposure, char out[TERMINATION_SIZE])
{
    char clock[AUDIT_CLOCK_SIZE];
    const int64_t resolved_ms = audit_number(exposure, "resolved_ms");
    if (resolved_ms == 0)
        snprintf(out, TERMINATION_SIZE, "terminated, but these records do not show whether verified or attested");
    else
        snprintf(out, TERMINATION_SIZE, "terminated no later than %s, %s", audit_clock(resolved_ms, clock),
                 exposure_is_attested(exposure)   ? "attested"
                 : exposure_is_inferred(exposure) ? "inferred from a reboot"
                                                  : "verified by the enforcement point");
    return out;
}

/* Returns a higher number for a resolution with weaker evidence. */
static int rank_weakness(const json_t *exposure)
{
    return exposure_is_attested(exposure) ? 2 : exposure_is_inferred(exposure);
}

/* Checks the sessions, and counts those that outlived the grant, which is an auditor's first concern. */
static void check_sessions(struct checks *checks, const struct grant_evidence *evidence)
{
    int64_t ended_ms = audit_number(evidence->end, "time_ms"), allowed_ms = 0;
    const size_t n = json_object_size(evidence->sessions) + evidence_sum_summarized(evidence, "sessions");
    size_t open = 0, late = 0, resolved = 0;
    const json_t *selected = NULL;
    const char *id;
    json_t *session;
    char detail[DETAIL], allowed[AUDIT_CLOCK_SIZE], text[TERMINATION_SIZE];
    json_object_foreach (evidence->sessions, id, session) {
        int64_t may_ms = session_end_allowed_ms(evidence->leases, session);
        const json_t *termination = find_termination(evidence, session);
        open += audit_number(session, "ended_ms") == 0 && termination == NULL;
        resolved += termination != NULL;
        /* Of all these sessions, show the one with the weakest evidence of termination. */
        if (termination != NULL && (selected == NULL || rank_weakness(termination) > rank_weakness(selected)))
            selected = termination;
        late += session_end_late_ms(evidence->leases, session, ended_ms) != 0;
        allowed_ms = may_ms > allowed_ms ? may_ms : allowed_ms;
    }
    snprintf(detail, sizeof detail,
             "%zu session%s, %zu without a recorded end, %zu outlived the grant (a point has %s to terminate them)", n,
             audit_plural((int64_t)n), open, late, audit_duration(allowed_ms, allowed));
    if (selected != NULL)
        cstr_append(detail, sizeof detail, "; %zu at an absent point%s %s", resolved,
                    resolved == 1 ? ":" : ", of which one was", describe_termination(selected, text));
    check_add(checks, "Sessions",
              n == 0                  ? "NOT_NEEDED"
              : open == 0             ? (exposure_is_attested(selected) ? "ATTESTED" : "PRESENT")
              : evidence->end == NULL ? "OPEN"
                                      : "MISSING",
              n == 0 ? "no enforcement point reported a session" : detail);
}

/* Returns the number of uses for which the records have no session of their own. Each point is compared separately,
 * because a point reports its uses later than its sessions. */
static int64_t count_uses_without_session(const struct grant_evidence *evidence)
{
    json_t *sessions_by_point = json_object(), *item;
    const char *key;
    int64_t n = 0;
    json_object_foreach (evidence->sessions, key, item) {
        const char *point = audit_text(item, "point");
        json_object_set_new(sessions_by_point, point,
                            json_integer(json_integer_value(json_object_get(sessions_by_point, point)) + 1));
    }
    json_object_foreach (audit_member(evidence->use, "points"), key, item)
        n += max_i64(0, audit_number(item, "count") - json_integer_value(json_object_get(sessions_by_point, key)) -
                            audit_number(json_object_get(evidence->summarized, key), "sessions"));
    json_decref(sessions_by_point);
    return n;
}

static void check_counted_uses(struct checks *checks, const struct grant_evidence *evidence)
{
    const int64_t n = count_uses_without_session(evidence);
    char detail[USE_SUM_TEXT_SIZE];
    if (n > 0)
        check_add(checks, USE_SUM_CHECK, "COUNTED", use_sum_describe_counted(n, detail));
}

/* Returns true if the records have the resolution of the session's exposure. */
static bool is_resolved(const struct grant_evidence *evidence, const json_t *session)
{
    const char *id;
    json_t *exposure;
    json_object_foreach (evidence_exposures(evidence), id, exposure)
        if (audit_member(exposure, "resolution") != NULL &&
            json_equal(audit_member(exposure, "session.id"), audit_member(session, "id")))
            return true;
    return false;
}

/* Checks the tool calls. This also applies to an expired grant, which has no barrier. */
static void check_calls(struct checks *checks, const struct grant_evidence *evidence)
{
    struct call_sum sum = {.ended = evidence_sum_summarized(evidence, "tool_calls")};
    const char *id;
    json_t *session;
    char detail[DETAIL];
    bool may_be_running = false;
    json_object_foreach (evidence->sessions, id, session) {
        call_sum_add(&sum, session);
        may_be_running |= call_may_be_running(session) && !is_resolved(evidence, session);
    }
    json_object_foreach (evidence->summarized, id, session)
        if (sum.advisory == NULL)
            sum.advisory = json_string_value(audit_member(session, "advisory"));
    if (sum.ended + sum.cancel_requested > 0)
        check_add(checks, "Calls", may_be_running ? "NOT_ENDED" : "PRESENT", call_sum_text(&sum, detail));
    checks->not_ended |= may_be_running;
    if (sum.advisory == NULL && evidence->advisory == NULL)
        return;
    snprintf(detail, sizeof detail, "the AI agent could bypass the gateway, so there may be calls without a record: %s",
             sum.advisory != NULL ? sum.advisory : audit_text(evidence->advisory, "advisory"));
    check_add(checks, "Gateway", "ADVISORY", detail);
}

/* Returns whether a session's proxy has stopped without reporting the digest of its statements. */
static bool has_lost_digest(const struct grant_evidence *evidence, const json_t *session)
{
    return session_lacks_digest(session) && audit_number(session, "ended_ms") == 0 &&
           (evidence->end != NULL || find_termination(evidence, session) != NULL);
}

/* Returns a new array of everything that may have removed records of the grant. */
static json_t *gaps_json(const struct grant_evidence *evidence)
{
    json_t *gaps = json_deep_copy(evidence->point_gaps), *item;
    char words[DETAIL];
    const char *id;
    size_t i;
    node_gaps_list(evidence->node_gaps, evidence->id, evidence->end != NULL, gaps);
    json_object_foreach (evidence->sessions, id, item) {
        if (!has_lost_digest(evidence, item))
            continue;
        snprintf(words, sizeof words, "has reported no digest of the statements of \"%s\"",
                 audit_text(item, "description"));
        json_array_append_new(
            gaps, use_gap_new(audit_text(item, "point"), "NO_DIGEST", audit_number(item, "started_ms"), words));
    }
    json_array_foreach (gaps, i, item)
        json_object_set_new(item, "grant_id", json_string(evidence->id));
    return gaps;
}

static void check_gaps(struct checks *checks, const struct grant_evidence *evidence)
{
    json_t *gaps = gaps_json(evidence), *gap;
    char detail[2 * DETAIL];
    size_t i;
    json_array_foreach (gaps, i, gap) {
        const bool is_digest = audit_equals(gap, "cause", "NO_DIGEST");
        if (i == GAPS_DISPLAYED) {
            snprintf(detail, sizeof detail, "the JSON format lists %zu more gaps", json_array_size(gaps) - i);
            check_add(checks, "Records", "MISSING", detail);
            break;
        }
        snprintf(detail, sizeof detail, "%s, so %s", audit_text(gap, "detail"),
                 is_digest ? "its statement log cannot be verified" : "sessions or uses may have no record");
        check_add(checks, is_digest ? "Statements" : "Records",
                  audit_equals(gap, "cause", USE_GAP_OVERDUE) ? "OPEN" : "MISSING", detail);
    }
    json_decref(gaps);
}

/* Checks the sessions whose statements a proxy has logged. */
static void check_statements(struct checks *checks, const struct grant_evidence *evidence)
{
    size_t written = evidence_sum_summarized(evidence, "with_statements"), partly = 0;
    const char *id;
    json_t *session;
    char detail[DETAIL];
    const char *successor = NULL;
    json_object_foreach (evidence->sessions, id, session) {
        if (session_lacks_digest(session) && audit_number(session, "ended_ms") != 0 &&
            *audit_text(session, "other_grant_id") != '\0')
            successor = audit_text(session, "other_grant_id");
        written += session_has_statements(session);
        partly += session_has_incomplete_statements(session);
    }
    if (successor != NULL) {
        snprintf(detail, sizeof detail,
                 "a session continued under grant %s, whose evidence shows whether its statements can be verified",
                 successor);
        check_add(checks, "Statements", "ELSEWHERE", detail);
    }
    if (written == 0)
        return;
    snprintf(detail, sizeof detail, "logged for %zu session%s, incompletely for %zu", written,
             audit_plural((int64_t)written), partly);
    check_add(checks, "Statements", partly == 0 ? "PRESENT" : "MISSING", detail);
}

/* --- Enforcement -------------------------------------------------------------------------------------------------- */

/* Returns the barrier of the grant's end, or NULL if the records do not contain it. */
static const json_t *barrier_of(const struct grant_evidence *evidence)
{
    return json_object_get(evidence->barriers, audit_map_key_of((int64_t)evidence->barrier).text);
}

static bool has_outcome(const struct grant_evidence *evidence, const json_t *barrier, const char *outcome)
{
    return strcmp(evidence_outcome(evidence, barrier), outcome) == 0;
}

/* Returns whether the revocation needed no confirmation. For a barrier without points, a missing BARRIER_COMPLETED
 * event means that the command has succeeded. */
static bool needs_no_confirmation(const struct grant_evidence *evidence, const json_t *barrier)
{
    return json_is_true(audit_member(barrier, "done")) && audit_number(barrier, "points") == 0 &&
           (has_outcome(evidence, barrier, "") ||
            (has_outcome(evidence, barrier, "OUTCOME_ENFORCED") && audit_number(barrier, "exposures") == 0));
}

/* Checks a barrier that a node has reported, but that the audit records do not contain. Either no point had to confirm,
 * or the confirmations are still pending. */
static void check_unrecorded(struct checks *checks, const struct grant_evidence *evidence, const json_t *barrier)
{
    bool done = json_is_true(audit_member(barrier, "done")), none = needs_no_confirmation(evidence, barrier);
    if (done && none && evidence->from_start && evidence->points_in_scope > 0)
        check_add(checks, "Enforcement", "MISSING",
                  "a node reports that no confirmation was required, but the records show enforcement points in scope");
    else if (done && none)
        check_add(checks, "Enforcement", "NOT_NEEDED",
                  "a node reports that no enforcement point for this resource was registered when it was revoked");
    else
        check_add(checks, "Enforcement", "OPEN",
                  done ? "a node reports that the barrier is complete, but these records do not show that yet"
                       : "not all enforcement points have confirmed yet");
}

/* Writes the barrier's points that may have open sessions, as "edge1, edge2", as far as they fit. */
static void name_not_ended(const struct grant_evidence *evidence, const json_t *barrier, char *names, size_t size)
{
    size_t i;
    json_t *receipt;
    names[0] = '\0';
    json_array_foreach (evidence->receipts, i, receipt) {
        const char *point = audit_text(receipt, "point");
        if (audit_number(receipt, "barrier") != audit_number(barrier, "id") ||
            !json_is_true(audit_member(receipt, "not_ended")) || strlen(names) + strlen(point) + 3 > size)
            continue;
        cstr_append(names, size, "%s%s", *names == '\0' ? "" : ", ", point);
    }
}

static void check_not_ended(struct checks *checks, const struct grant_evidence *evidence, const json_t *barrier)
{
    char names[DETAIL / 2], detail[DETAIL];
    name_not_ended(evidence, barrier, names, sizeof names);
    snprintf(detail, sizeof detail, "access has ended everywhere except at %s, where existing sessions may be open",
             names[0] == '\0' ? "some enforcement points" : names);
    check_add(checks, "Enforcement", "NOT_ENDED", detail);
    checks->not_ended = true;
}

static void check_barrier(struct checks *checks, const struct grant_evidence *evidence, const json_t *barrier)
{
    char detail[DETAIL];
    snprintf(detail, sizeof detail,
             "%" PRId64 " enforcement point%s in scope: %" PRId64 " confirmed, %" PRId64
             " could not terminate a session, %" PRId64 " had an expired lease, %" PRId64
             " had deregistered; outcome: %s",
             audit_number(barrier, "points"), audit_plural(audit_number(barrier, "points")),
             audit_number(barrier, "enforced"), audit_number(barrier, "failed"), audit_number(barrier, "lease_expired"),
             audit_number(barrier, "left"),
             has_outcome(evidence, barrier, "") ? "not in these records"
                                                : schema_short_name(evidence_outcome(evidence, barrier)));
    check_add(checks, "Enforcement", has_outcome(evidence, barrier, "OUTCOME_ENFORCED") ? "PRESENT" : "MISSING",
              detail);
}

static void check_enforcement(struct checks *checks, const struct grant_evidence *evidence)
{
    const json_t *barrier = barrier_of(evidence);
    if (evidence->end == NULL || !audit_equals(evidence->end, "type", "EVENT_REVOKED"))
        check_add(checks, "Enforcement", "NOT_NEEDED", "the grant was not revoked, so no receipts are required");
    else if (audit_number(evidence->grant, "activated_ms") == 0)
        check_add(checks, "Enforcement", "NOT_NEEDED", "the grant was never activated");
    else if (json_is_true(audit_member(barrier, "untracked")))
        check_add(checks, "Enforcement", "MISSING",
                  "receipts were not tracked, because too many revocations were in progress");
    else if (json_is_true(audit_member(barrier, "unrecorded")))
        check_unrecorded(checks, evidence, barrier);
    else if (has_outcome(evidence, barrier, "OUTCOME_NOT_ENDED"))
        check_not_ended(checks, evidence, barrier);
    else if (barrier != NULL && !needs_no_confirmation(evidence, barrier))
        check_barrier(checks, evidence, barrier);
    else if (barrier != NULL || (evidence->from_start && evidence->points_in_scope == 0))
        check_add(checks, "Enforcement", "NOT_NEEDED",
                  "no enforcement point for this resource was registered when it was revoked");
    else
        check_add(checks, "Enforcement", "MISSING",
                  evidence->from_start
                      ? "enforcement points were registered, and not all have confirmed in these records"
                      : "these records do not show which enforcement points had to confirm");
}

/* Adds a check if a check-only point may have admitted the grant, unless the evidence already shows open access. */
static void check_assumption(struct checks *checks, const struct grant_evidence *evidence)
{
    char detail[DETAIL];
    if (evidence->check_only == NULL || checks->not_ended)
        return;
    snprintf(detail, sizeof detail,
             "%s only checks new access, so any sessions there are assumed to close within an hour of the grant's end",
             json_string_value(evidence->check_only));
    check_add(checks, "Termination", "ASSUMED", detail);
}

/* Adds a check for each exposure, whether the grant was revoked or has expired. */
static void check_exposures(struct checks *checks, const struct grant_evidence *evidence)
{
    char detail[EXPOSURE_TEXT_SIZE];
    const char *id;
    json_t *exposure;
    json_object_foreach (evidence_exposures(evidence), id, exposure) {
        const char *kind = audit_word(exposure, "kind"), *resolution = audit_word(exposure, "resolution");
        const bool is_failure =
            strcmp(kind, "SESSION") == 0 || strcmp(kind, "TRUNCATED") == 0 || strcmp(kind, "UNCONFIRMED") == 0;
        exposure_describe(exposure, detail);
        if (*resolution == '\0') {
            check_add(checks, "Exposure", is_failure ? "OPEN" : "NOT_ENDED", detail);
            checks->complete = false;
            checks->not_ended = true;
        } else if (strcmp(resolution, "REPLACED") != 0) {
            check_add(checks, "Exposure", exposure_is_attested(exposure) ? "ATTESTED" : "PRESENT", detail);
        }
    }
}

/* Adds a failed check if the timeline omits records. */
static void check_timeline(struct checks *checks, const struct grant_evidence *evidence)
{
    char detail[DETAIL];
    if (evidence->n_omitted == 0)
        return;
    snprintf(detail, sizeof detail, "%" PRIu64 " more record%s not shown; see lapse audit query --grant",
             evidence->n_omitted, evidence->n_omitted == 1 ? " is" : "s are");
    check_add(checks, "Timeline", "MISSING", detail);
}

static void check_review(struct checks *checks, const struct grant_evidence *evidence)
{
    if (!json_is_true(audit_member(evidence->grant, "break_glass")) ||
        audit_number(evidence->grant, "activated_ms") == 0) {
        check_add(checks, "Review", "NOT_NEEDED", "this was not break-glass access");
        return;
    }
    if (evidence->review == NULL)
        check_add(checks, "Review", "MISSING", "no review of this break-glass access is recorded");
    else if (audit_number(evidence->review, "closed_ms") == 0)
        check_add(checks, "Review", json_is_true(audit_member(evidence->review, "overdue")) ? "MISSING" : "OPEN",
                  json_is_true(audit_member(evidence->review, "overdue")) ? "overdue" : "the review is still open");
    else
        check_add(checks, "Review", "PRESENT", audit_word(evidence->review, "verdict"));
}

/* --- Parts of the document ---------------------------------------------------------------------------------------- */

static json_t *approvals_json(const struct grant_evidence *evidence)
{
    json_t *approvals = audit_member(evidence->grant, "approvals");
    return approvals == NULL ? json_array() : json_deep_copy(approvals);
}

int evidence_compare_sessions(const void *a, const void *b)
{
    int64_t x = audit_number(*(json_t *const *)a, "started_ms"), y = audit_number(*(json_t *const *)b, "started_ms");
    return (x > y) - (x < y);
}

static json_t *sessions_json(const struct grant_evidence *evidence)
{
    json_t *array = json_array(), *session;
    int64_t ended_ms = audit_number(evidence->end, "time_ms");
    const char *id;
    json_object_foreach (evidence->sessions, id, session) {
        json_t *copy = json_deep_copy(session);
        const json_t *termination = find_termination(evidence, session);
        char text[TERMINATION_SIZE];
        json_object_del(copy, "reported_revision");
        json_object_del(copy, "is_listed");
        if (termination != NULL)
            json_object_set_new(copy, "termination", json_string(describe_termination(termination, text)));
        int64_t late_ms = session_end_late_ms(evidence->leases, copy, ended_ms);
        if (late_ms != 0)
            json_object_set_new(copy, "after_end_ms", json_integer(late_ms));
        if (*tool_call_outcome(copy) != '\0')
            json_object_set_new(copy, "verdict", json_string(tool_call_outcome(copy)));
        if (audit_number(copy, "barrier") != 0 && (uint64_t)audit_number(copy, "barrier") == evidence->barrier)
            json_object_set_new(copy, "after_ms", json_integer(max_i64(0, audit_number(copy, "ended_ms") - ended_ms)));
        json_array_append_new(array, copy);
    }
    return audit_sort(array, evidence_compare_sessions);
}

/* Returns a new array with the receipts of the grant's barrier. */
static json_t *receipts_json(const struct grant_evidence *evidence)
{
    json_t *array = json_array(), *receipt;
    int64_t from_ms = audit_number(evidence->end, "time_ms");
    size_t i;
    json_array_foreach (evidence->receipts, i, receipt) {
        if ((uint64_t)audit_number(receipt, "barrier") != evidence->barrier)
            continue;
        json_t *copy = json_deep_copy(receipt);
        json_object_set_new(copy, "after_ms", json_integer(audit_number(copy, "time_ms") - from_ms));
        json_array_append_new(array, copy);
    }
    return array;
}

static const char *via_of(const struct grant_evidence *evidence)
{
    if (audit_equals(evidence->end, "reason", AUDIT_PARENT_ENDED))
        return "the end of a parent grant";
    /* The ID of a bulk revocation's barrier is the revision at which the bulk revocation started. */
    return evidence->barrier < evidence->end_revision ? "a bulk revocation" : "the end of this grant";
}

static json_t *enforcement_json(const struct grant_evidence *evidence)
{
    const json_t *barrier = barrier_of(evidence);
    json_t *receipts = receipts_json(evidence);
    if (barrier == NULL && json_array_size(receipts) == 0) {
        json_decref(receipts);
        return json_null();
    }
    json_t *json = barrier == NULL ? json_object() : json_deep_copy(barrier);
    json_object_del(json, "exposures_followed");
    if (!has_outcome(evidence, barrier, ""))
        json_object_set_new(json, "current_outcome", json_string(evidence_outcome(evidence, barrier)));
    json_object_set_new(json, "via", json_string(via_of(evidence)));
    json_object_set_new(json, "receipts", receipts);
    return json;
}

/* Returns the exposures without their lists of grants, which include the grants of other subjects. */
static json_t *exposures_json(const struct grant_evidence *evidence)
{
    json_t *array = json_array(), *exposure;
    const char *id;
    json_object_foreach (evidence_exposures(evidence), id, exposure) {
        json_t *copy = json_deep_copy(exposure);
        json_object_del(copy, "grants");
        json_array_append_new(array, copy);
    }
    return array;
}

static json_t *policy_json(const struct grant_evidence *evidence)
{
    const json_t *grant = evidence->grant;
    json_t *json = json_pack("{s:s, s:o, s:s, s:b, s:b}", "name", audit_text(grant, "policy"), "version",
                             revision_json((uint64_t)audit_number(grant, "policy_version")), "rule",
                             audit_text(grant, "rule"), "automatic", json_is_true(audit_member(grant, "automatic")),
                             "built_in", *audit_text(grant, "policy") == '\0');
    if (evidence->policy != NULL)
        json_object_update_missing(json, evidence->policy);
    return json;
}

static json_t *receipt_entry(const json_t *receipt)
{
    char title[512];
    snprintf(title, sizeof title, "%s: %s, after %" PRId64 " ms", audit_text(receipt, "point"),
             audit_word(receipt, "level"), audit_number(receipt, "after_ms"));
    return json_pack("{s:o, s:o, s:I, s:s, s:s, s:s, s:o, s:s, s:s}", "revision",
                     revision_json((uint64_t)audit_number(receipt, "record")), "epoch",
                     revision_json((uint64_t)audit_number(receipt, "epoch")), "time_ms",
                     (json_int_t)audit_number(receipt, "recorded_ms"), "type", "EVENT_RECEIPTS", "kind", "enforcement",
                     "actor", "", "title", audit_truncated_text(title), "detail", audit_text(receipt, "reason"), "hash",
                     audit_text(receipt, "hash"));
}

/* Returns a copy of the timeline with the receipts inserted. */
static json_t *timeline_json(const struct grant_evidence *evidence)
{
    json_t *timeline = json_deep_copy(evidence->timeline), *receipts = receipts_json(evidence), *receipt;
    size_t i, at = 0;
    json_array_foreach (receipts, i, receipt) {
        while (at < json_array_size(timeline) &&
               audit_number(json_array_get(timeline, at), "revision") <= audit_number(receipt, "record"))
            at++;
        json_array_insert_new(timeline, at, receipt_entry(receipt));
    }
    json_decref(receipts);
    return timeline;
}

static json_t *proof_json(const struct evidence_proof *proof)
{
    return json_pack("{s:b, s:s, s:s, s:o, s:o, s:I, s:I}", "verified", proof->verified, "text", proof->text, "cluster",
                     proof->cluster, "from_revision", revision_json(proof->from), "signed_to",
                     revision_json(proof->signed_to), "signed_by", (json_int_t)proof->node_id, "signed_ms",
                     (json_int_t)proof->signed_ms);
}

json_t *evidence_document(const struct grant_evidence *evidence, const struct evidence_proof *proof,
                          int64_t generated_ms)
{
    static void (*const all[])(struct checks *, const struct grant_evidence *) = {
        check_request,     check_policy,       check_decision,   check_access,     check_end,
        check_sessions,    check_counted_uses, check_calls,      check_statements, check_gaps,
        check_enforcement, check_exposures,    check_assumption, check_review,     check_timeline};
    struct checks checks = {json_array(), true, false};
    CHECK(evidence->grant != NULL);
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        all[i](&checks, evidence);
    check_add(&checks, "Chain", proof->verified ? "PRESENT" : "MISSING", proof->text);
    json_t *uses = json_pack("{s:I, s:I, s:I}", "count", (json_int_t)audit_number(evidence->grant, "uses"), "first_ms",
                             (json_int_t)evidence->uses_first_ms, "last_ms", (json_int_t)evidence->uses_last_ms);
    json_t *document =
        json_pack("{s:s, s:I, s:b, s:b, s:O, s:o, s:o, s:o, s:o, s:o, s:O, s:O, s:O, s:o, s:o, s:o}", "evidence",
                  evidence->id, "generated_ms", (json_int_t)generated_ms, "complete", checks.complete, "not_ended",
                  checks.not_ended, "grant", evidence->grant, "policy", policy_json(evidence), "approvals",
                  approvals_json(evidence), "sessions", sessions_json(evidence), "uses", uses, "enforcement",
                  enforcement_json(evidence), "review", evidence->review == NULL ? json_null() : evidence->review,
                  "end", evidence->end == NULL ? json_null() : evidence->end, "locks", evidence->locks, "timeline",
                  timeline_json(evidence), "checks", checks.array, "proof", proof_json(proof));
    CHECK(document != NULL);
    json_object_set_new(document, "summarized_sessions",
                        audit_sort(audit_values(evidence->summarized), evidence_compare_sessions));
    json_object_set(document, "use", evidence->use);
    json_object_set_new(document, "uses_without_session", json_integer(count_uses_without_session(evidence)));
    json_object_set_new(document, "exposures", exposures_json(evidence));
    json_object_set_new(document, "gaps", gaps_json(evidence));
    if (evidence->task != NULL)
        task_timeline_extend(evidence->task, proof, document);
    return document;
}
