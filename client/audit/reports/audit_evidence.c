/* Collects a grant's history: its records, the receipts for its barrier (audit_evidence_barrier.c), the policy version
 * that allowed it, and the locks that denied it. */
#include "client/audit/reports/audit_evidence.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/auditor/audit_statements.h"
#include "client/audit/reports/audit_evidence_internal.h"
#include "client/audit/reports/calls.h"
#include "client/audit/reports/exposure_trail.h"
#include "client/audit/reports/node_gaps.h"
#include "client/audit/reports/session_end.h"
#include "client/audit/reports/task_timeline.h"
#include "client/audit/reports/use_sum.h"
#include "client/lib/text/message_json.h"
#include "proto/grant/grant.h"

/* Maximum number of uses in the timeline. A grant may have a billion uses, so later uses are only counted. */
#define USES_DISPLAYED 50
/* Maximum number of timeline entries of the kinds that can be repeated without limit, such as new tokens and locks. */
#define REPEATABLE_ENTRIES_MAX 5000
/* An expiry that was recorded at least this long after the deadline is shown as late. It is normally recorded within
 * milliseconds, unless the cluster was down. */
#define LATE_RECORD_MS 1000

struct grant_evidence *evidence_new(const char *grant_id, bool from_start)
{
    struct grant_evidence *evidence = mem_calloc(1, sizeof *evidence);
    evidence->id = mem_strdup(grant_id);
    evidence->from_start = from_start;
    evidence->timeline = json_array();
    evidence->sessions = json_object();
    evidence->summarized = json_object();
    evidence->barriers = json_object();
    evidence->receipts = json_array();
    evidence->exposures = exposure_trail_new();
    evidence->named = json_object();
    evidence->parents = json_object();
    evidence->points = json_object();
    evidence->leases = json_object();
    evidence->policies = json_object();
    evidence->locks = json_array();
    evidence->use = use_sum_new();
    evidence->node_gaps = node_gaps_new();
    evidence->point_gaps = json_array();
    return evidence;
}

void evidence_list_all_sessions(struct grant_evidence *evidence)
{
    evidence->lists_all_sessions = true;
}

void evidence_free(struct grant_evidence *evidence)
{
    if (evidence == NULL)
        return;
    json_t *const all[] = {evidence->grant,     evidence->timeline,   evidence->sessions,   evidence->barriers,
                           evidence->receipts,  evidence->points,     evidence->policies,   evidence->review,
                           evidence->end,       evidence->locks,      evidence->policy,     evidence->parents,
                           evidence->advisory,  evidence->check_only, evidence->leases,     evidence->named,
                           evidence->use,       evidence->exposures,  evidence->summarized, evidence->node_gaps,
                           evidence->point_gaps};
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        json_decref(all[i]);
    task_timeline_free(evidence->task);
    free(evidence->id);
    free(evidence);
}

bool evidence_found(const struct grant_evidence *evidence)
{
    return evidence->grant != NULL;
}

uint64_t evidence_first(const struct grant_evidence *evidence)
{
    if (evidence->task != NULL)
        return task_timeline_first(evidence->task);
    return (uint64_t)audit_number(json_array_get(evidence->timeline, 0), "revision");
}

static bool lacks_use(const struct grant_evidence *evidence)
{
    return audit_number(evidence->grant, "activated_ms") != 0 && audit_number(evidence->use, "count") == 0 &&
           audit_number(evidence->grant, "times_used") == 0 && audit_number(evidence->grant, "uses") == 0;
}

bool evidence_lacks_session_end(const struct grant_evidence *evidence)
{
    const char *id;
    json_t *session;
    json_object_foreach (evidence->sessions, id, session)
        if (audit_number(session, "ended_ms") == 0)
            return true;
    return evidence->task != NULL && task_timeline_lacks_session_end(evidence->task);
}

static bool has_ended_access(const struct grant_evidence *evidence)
{
    return audit_number(evidence->grant, "activated_ms") != 0 && audit_number(evidence->grant, "ended_ms") != 0;
}

bool evidence_needs_points(const struct grant_evidence *evidence)
{
    return audit_number(evidence->grant, "activated_ms") != 0 || evidence->task != NULL;
}

bool evidence_awaits_node(const struct grant_evidence *evidence, int64_t since_ms)
{
    return (audit_number(evidence->end, "recorded_ms") > since_ms &&
            node_gaps_is_counting(evidence->node_gaps, evidence->id)) ||
           (evidence->task != NULL && task_timeline_awaits_node(evidence->task, since_ms));
}

static struct use_span span_of(const json_t *grant)
{
    return (struct use_span){audit_text(grant, "resource"), audit_number(grant, "activated_ms"),
                             audit_number(grant, "deadline_ms"), audit_number(grant, "ended_ms")};
}

void evidence_find_gaps(struct grant_evidence *evidence, struct use_gaps *gaps)
{
    const struct use_span span = span_of(evidence->grant);
    json_array_clear(evidence->point_gaps);
    use_gaps_list(gaps, &span, evidence->point_gaps);
}

void evidence_note_unknown_gaps(struct grant_evidence *evidence, int64_t time_ms, const char *reason)
{
    char words[USE_REASON_SIZE / 2];
    snprintf(words, sizeof words, "the records of the enforcement points cannot be read: %.250s", reason);
    json_array_append_new(evidence->point_gaps, use_gap_new("", "UNKNOWN", time_ms, words));
}

void evidence_classify_use(struct grant_evidence *evidence, struct use_gaps *gaps)
{
    const struct use_span span = span_of(evidence->grant);
    char detail[UNUSED_DETAIL_SIZE];
    bool is_never_used = false;
    evidence_find_gaps(evidence, gaps);
    if (evidence->task != NULL)
        task_timeline_find_gaps(evidence->task, gaps);
    if (lacks_use(evidence)) {
        struct use_knowledge known;
        use_gaps_evaluate(gaps, &span, &known);
        is_never_used = known.until_ms != 0;
        json_object_set_new(evidence->use, "never_used", json_boolean(is_never_used));
        json_object_set_new(evidence->use, "summary", audit_truncated_text(unused_explain(&known, detail)));
        if (known.final_ms != 0)
            json_object_set_new(evidence->use, "final_ms", json_integer(known.final_ms));
        if (known.until_ms == INT64_MAX) /* A grant that was never used has no records that could be lost. */
            json_array_clear(evidence->point_gaps);
    }
    const char *point = is_never_used || !has_ended_access(evidence) ? NULL : use_gaps_find_check_only(gaps, &span);
    json_decref(evidence->check_only);
    evidence->check_only = point == NULL ? NULL : json_string(point);
}

/* --- The timeline ------------------------------------------------------------------------------------------------- */

json_t *evidence_entry(const struct lapse_audit_record *record, const json_t *event, const char *kind,
                       const char *title, const char *detail)
{
    return json_pack("{s:o, s:o, s:I, s:s, s:s, s:s, s:o, s:s, s:o}", "revision", revision_json(record->revision),
                     "epoch", revision_json(record->epoch), "time_ms", (json_int_t)audit_number(event, "time_ms"),
                     "type", audit_text(event, "type"), "kind", kind, "actor", audit_text(event, "actor"), "title",
                     audit_truncated_text(title), "detail", detail, "hash", audit_base64(record->hash));
}

static void add_entry(struct grant_evidence *evidence, const struct lapse_audit_record *record, const json_t *event,
                      const char *kind, const char *title, const char *detail)
{
    json_array_append_new(evidence->timeline, evidence_entry(record, event, kind, title, detail));
}

/* Adds an entry of which a grant can have any number, unless there are too many already. */
static void add_repeatable_entry(struct grant_evidence *evidence, const struct lapse_audit_record *record,
                                 const json_t *event, const char *kind, const char *title, const char *detail)
{
    if (++evidence->n_repeatable <= REPEATABLE_ENTRIES_MAX)
        add_entry(evidence, record, event, kind, title, detail);
    else
        evidence->n_omitted++;
}

static const char *describe_actor(const json_t *event)
{
    const char *actor = audit_text(event, "actor");
    return *actor == '\0' ? "the cluster's clock" : actor;
}

/* --- Events of the grant itself ----------------------------------------------------------------------------------- */

static void add_approval_entry(struct grant_evidence *evidence, const struct lapse_audit_record *record,
                               const json_t *event)
{
    const json_t *approvals = audit_member(event, "grant.approvals");
    size_t n = json_array_size(approvals);
    const char *comment = "";
    char title[512], approved[AUDIT_CLOCK_SIZE], requested[AUDIT_CLOCK_SIZE];
    if (json_is_true(audit_member(event, "grant.automatic"))) {
        snprintf(title, sizeof title, "Approved by rule %s of policy %s, without an approver",
                 audit_text(event, "grant.rule"), audit_text(event, "grant.policy"));
    } else if (*audit_text(event, "actor") == '\0') {
        snprintf(title, sizeof title,
                 "%s logged in for the first time, and the rules allow the request for that user's groups",
                 audit_text(event, "grant.subject"));
    } else {
        const json_t *last = json_array_get(approvals, n == 0 ? 0 : n - 1);
        snprintf(title, sizeof title, "Approved by %s (approval %zu)", audit_text(last, "approver"), n);
        if (audit_number(last, "duration_ms") > 0)
            cstr_append(title, sizeof title, ", for %s instead of %s",
                        audit_duration(audit_number(last, "duration_ms"), approved),
                        audit_duration(audit_number(event, "grant.requested_duration_ms"), requested));
        comment = audit_text(last, "comment");
    }
    add_entry(evidence, record, event, "decision", title, comment);
}

static void add_use_entry(struct grant_evidence *evidence, const struct lapse_audit_record *record, const json_t *event)
{
    char title[64];
    evidence->uses_last_ms = audit_number(event, "time_ms");
    if (evidence->uses_seen == 0)
        evidence->uses_first_ms = evidence->uses_last_ms;
    if (++evidence->uses_seen > USES_DISPLAYED)
        return;
    snprintf(title, sizeof title, "Used (%" PRId64 " in total)", audit_number(event, "grant.uses"));
    add_entry(evidence, record, event, "access", title,
              evidence->uses_seen == USES_DISPLAYED ? "further uses are counted, not shown" : "");
}

/* Adds uses to the sum. Only the first use at each point gets a timeline entry. */
static void handle_use(struct grant_evidence *evidence, const struct lapse_audit_record *record, const json_t *event)
{
    char title[LIMIT_POINT_ID + 32], clock[AUDIT_CLOCK_SIZE];
    struct lapse_grant_use use = {.grant_id = evidence->id,
                                  .point = audit_text(event, "use.point"),
                                  .last_ms = audit_number(event, "use.last_ms")};
    if (audit_equals(event, "use.counting", "USE_COUNTING_STARTED"))
        use.counting = LAPSE_USE_COUNTING_STARTED;
    else if (audit_equals(event, "use.counting", "USE_COUNTING_FINISHED"))
        use.counting = LAPSE_USE_COUNTING_FINISHED;
    node_gaps_add(evidence->node_gaps, &use);
    if (!use_sum_add(evidence->use, event))
        return;
    snprintf(title, sizeof title, "First used at %s", audit_text(event, "use.point"));
    add_repeatable_entry(evidence, record, event, "access", title,
                         audit_clock(audit_number(event, "use.first_ms"), clock));
}

static bool scope_has(const json_t *scope, const char *resource)
{
    size_t i;
    json_t *pattern;
    json_array_foreach (scope, i, pattern)
        if (resource_overlaps(slice_str(json_string_value(pattern)), slice_str(resource)))
            return true;
    return false;
}

/* Remembers the first point in scope that could be bypassed. It runs for each point that terminates while the grant is
 * active, or is registered when the grant ends. Accepts NULL. */
static void record_advisory(struct grant_evidence *evidence, json_t *point)
{
    if (evidence->advisory == NULL && evidence->activated && *audit_text(point, "advisory") != '\0' &&
        scope_has(audit_member(point, "scope"), audit_text(evidence->grant, "resource")))
        evidence->advisory = json_incref(point);
}

/* Writes "at 2026-01-31T18:00:00.000Z, recorded 12 min later" for an expiry while the cluster was down, and otherwise
 * "". */
static const char *late_record(const json_t *event, char out[2 * AUDIT_CLOCK_SIZE + 32])
{
    char clock[AUDIT_CLOCK_SIZE], later[AUDIT_CLOCK_SIZE];
    int64_t late_ms = audit_number(event, "time_ms") - audit_moment(event);
    *out = '\0';
    if (late_ms >= LATE_RECORD_MS)
        snprintf(out, 2 * AUDIT_CLOCK_SIZE + 32, "at %s, recorded %s later", audit_clock(audit_moment(event), clock),
                 audit_duration(late_ms, later));
    return out;
}

static void add_end_entry(struct grant_evidence *evidence, const struct lapse_audit_record *record, const json_t *event)
{
    static const struct {
        const char *type, *words;
    } ends[] = {{"EVENT_EXPIRED", "Expired"},
                {"EVENT_REVOKED", "Revoked by"},
                {"EVENT_COMPLETED", "Completed by"},
                {"EVENT_EXHAUSTED", "The use limit was reached"},
                {"EVENT_DENIED", "Denied by"},
                {"EVENT_CANCELLED", "Withdrawn or cancelled by"},
                {"EVENT_TIMED_OUT", "The request timed out without a decision"}};
    const char *type = audit_text(event, "type"), *by = audit_text(event, "grant.ended_by");
    char title[512] = "Ended", late[2 * AUDIT_CLOCK_SIZE + 32];
    for (size_t i = 0; i < ARRAY_LEN(ends); i++)
        if (strcmp(ends[i].type, type) == 0)
            snprintf(title, sizeof title, "%s%s%s", ends[i].words, strstr(ends[i].words, " by") == NULL ? "" : " ",
                     strstr(ends[i].words, " by") == NULL ? ""
                     : *by == '\0'                        ? describe_actor(event)
                                                          : by);
    const char *reason = audit_text(event, "grant.reason");
    /* The next two cases apply to grants that were waiting for their subject's first login. */
    if (*by == '\0' && *reason != '\0' && strcmp(type, "EVENT_DENIED") == 0)
        snprintf(title, sizeof title, "Denied by the rules");
    else if (*reason != '\0' && strcmp(type, "EVENT_TIMED_OUT") == 0)
        snprintf(title, sizeof title, "Expired");
    add_entry(evidence, record, event, "end", title, *reason == '\0' ? late_record(event, late) : reason);
    json_decref(evidence->end);
    evidence->end = json_pack("{s:s, s:s, s:s, s:I, s:I, s:o}", "type", type, "by", by, "reason", reason, "time_ms",
                              (json_int_t)audit_moment(event), "recorded_ms",
                              (json_int_t)audit_number(event, "time_ms"), "revision", revision_json(record->revision));
    evidence->end_revision = record->revision;
    const char *instance;
    json_t *point;
    evidence->points_in_scope = 0;
    json_object_foreach (evidence->points, instance, point) {
        evidence->points_in_scope += !json_is_true(audit_member(point, "synchronizing")) &&
                                     scope_has(audit_member(point, "scope"), audit_text(event, "grant.resource"));
        record_advisory(evidence, point);
    }
}

static void handle_grant(struct grant_evidence *evidence, const struct lapse_audit_record *record, const json_t *event)
{
    const char *type = audit_text(event, "type");
    char title[512];
    json_decref(evidence->grant);
    evidence->grant = json_deep_copy(audit_member(event, "grant"));
    if (strcmp(type, "EVENT_REQUESTED") == 0) {
        snprintf(title, sizeof title, "Requested by %s", audit_text(event, "grant.requester"));
        add_entry(evidence, record, event, "request", title, audit_text(event, "grant.justification"));
        evidence->requested = true;
    } else if (strcmp(type, "EVENT_APPROVED") == 0) {
        add_approval_entry(evidence, record, event);
        evidence->approvals_seen += *audit_text(event, "actor") != '\0';
    } else if (strcmp(type, "EVENT_ACTIVATED") == 0) {
        add_entry(evidence, record, event, "access", "Access started", "");
        evidence->activated = true;
    } else if (strcmp(type, "EVENT_USED") == 0) {
        add_use_entry(evidence, record, event);
    } else if (strcmp(type, "EVENT_TOKEN_SET") == 0) {
        /* The requester may obtain the token, and can then act as the subject. */
        snprintf(title, sizeof title, "%s obtained the bearer token", audit_text(event, "actor"));
        add_repeatable_entry(evidence, record, event, "access", title, "");
    } else if (audit_number(event, "grant.ended_ms") != 0) {
        add_end_entry(evidence, record, event);
    } else {
        add_entry(evidence, record, event, "access", audit_word(event, "type"), "");
    }
}

/* --- Related events ----------------------------------------------------------------------------------------------- */

static void add_extension_entry(struct grant_evidence *evidence, const struct lapse_audit_record *record,
                                const json_t *event)
{
    char title[160], clock[AUDIT_CLOCK_SIZE];
    snprintf(title, sizeof title, "Extended until %s", audit_clock(audit_number(event, "grant.deadline_ms"), clock));
    add_entry(evidence, record, event, "access", title, audit_text(event, "grant.id"));
}

/* Adds the request to terminate a session. The termination itself is a later event. */
static void add_termination_entry(struct grant_evidence *evidence, const struct lapse_audit_record *record,
                                  const json_t *event)
{
    char title[512];
    snprintf(title, sizeof title, "%s requested the termination of a session at %s", audit_text(event, "actor"),
             audit_text(event, "session.point"));
    add_repeatable_entry(evidence, record, event, "access", title, audit_text(event, "session.reason"));
}

static void add_session_entry(struct grant_evidence *evidence, const struct lapse_audit_record *record,
                              const json_t *event, bool began)
{
    const json_t *session = audit_member(event, "session");
    const char *other = audit_text(session, "other_grant_id"), *failure = audit_text(session, "failure");
    const char *record_text = *failure != '\0' && *tool_call_outcome(session) == '\0' ? failure : call_detail(session);
    char title[512], detail[1024];
    if (*tool_call_outcome(session) != '\0')
        snprintf(title, sizeof title, "A tool call %s at %s",
                 call_may_be_running(session) ? "received a cancellation request" : "ended",
                 audit_text(session, "point"));
    else if (*failure != '\0')
        snprintf(title, sizeof title, "The termination of a session at %s was not verified",
                 audit_text(session, "point"));
    else if (*other == '\0')
        snprintf(title, sizeof title, "A session %s at %s", began ? "started" : "ended", audit_text(session, "point"));
    else
        snprintf(title, sizeof title,
                 began ? "A session moved from grant %s, at %s" : "A session continues under grant %s, at %s", other,
                 audit_text(session, "point"));
    snprintf(detail, sizeof detail, "%s%s%s", audit_text(session, "description"), *record_text == '\0' ? "" : "; ",
             record_text);
    add_entry(evidence, record, event, "access", title, detail);
}

/* client/integrations/proxy/statement_log.c writes session.record. */
bool session_has_statements(const json_t *session)
{
    return strstr(audit_text(session, "record"), "statements=") != NULL;
}

bool session_lacks_digest(const json_t *session)
{
    char id[AUDIT_STATEMENT_SESSION_SIZE];
    return audit_statements_read_id(audit_text(session, "description"), id) && *audit_text(session, "record") == '\0';
}

bool session_has_incomplete_statements(const json_t *session)
{
    return strstr(audit_text(session, "record"), " incomplete") != NULL;
}

/* Returns true if the session has ended in time, and if no check would find fault with it. */
static bool is_ordinary(const struct grant_evidence *evidence, const json_t *session)
{
    /* An expiry may be recorded long after the deadline. */
    const int64_t grant_end_ms =
        evidence->end != NULL ? audit_number(evidence->end, "time_ms") : audit_number(evidence->grant, "deadline_ms");
    return audit_number(session, "ended_ms") != 0 && *audit_text(session, "failure") == '\0' &&
           !call_may_be_running(session) && !session_has_incomplete_statements(session) &&
           !session_lacks_digest(session) && session_end_late_ms(evidence->leases, session, grant_end_ms) == 0;
}

static void set_number(json_t *object, const char *name, int64_t value)
{
    json_object_set_new(object, name, json_integer(value));
}

static void summarize_session(struct grant_evidence *evidence, const json_t *session)
{
    const char *point = audit_text(session, "point");
    const int64_t started_ms = audit_number(session, "started_ms");
    json_t *sum = json_object_get(evidence->summarized, point);
    if (sum == NULL) {
        sum = json_pack("{s:s, s:s, s:I}", "grant_id", evidence->id, "point", point, "started_ms",
                        (json_int_t)started_ms);
        json_object_set_new(evidence->summarized, point, sum);
    }
    set_number(sum, "started_ms", min_i64(audit_number(sum, "started_ms"), started_ms));
    set_number(sum, "ended_ms", max_i64(audit_number(sum, "ended_ms"), audit_number(session, "ended_ms")));
    set_number(sum, "sessions", audit_number(sum, "sessions") + 1);
    set_number(sum, "tool_calls", audit_number(sum, "tool_calls") + (*tool_call_outcome(session) != '\0'));
    set_number(sum, "with_statements", audit_number(sum, "with_statements") + session_has_statements(session));
    if (*audit_text(session, "advisory") != '\0')
        json_object_set(sum, "advisory", audit_member(session, "advisory"));
}

size_t evidence_sum_summarized(const struct grant_evidence *evidence, const char *name)
{
    size_t total = 0;
    const char *point;
    json_t *sum;
    json_object_foreach (evidence->summarized, point, sum)
        total += (size_t)audit_number(sum, name);
    return total;
}

/* Records the start or the end of a session. Only the first sessions get timeline entries. A later session is kept
 * until it ends, and is then summarized if it is ordinary. */
static void handle_session(struct grant_evidence *evidence, const struct lapse_audit_record *record,
                           const json_t *event)
{
    const json_t *session = audit_member(event, "session");
    const bool began = audit_equals(event, "type", "EVENT_SESSION_STARTED");
    char key[512];
    /* Enforcement points choose their session IDs, so two points may use the same ID. */
    snprintf(key, sizeof key, "%s %s", audit_text(session, "id"), audit_text(session, "point"));
    json_t *known = json_object_get(evidence->sessions, key);
    if (began && known != NULL && audit_number(known, "started_ms") == audit_number(session, "started_ms")) {
        /* A restarted enforcement point has reported the same session again. */
        set_number(known, "reported_revision", (int64_t)record->revision);
        return;
    }
    const bool is_listed = known != NULL
                               ? json_is_true(audit_member(known, "is_listed"))
                               : evidence->lists_all_sessions || evidence->n_listed < EVIDENCE_SESSIONS_LISTED;
    evidence->n_listed += is_listed && known == NULL;
    if (is_listed) {
        add_session_entry(evidence, record, event, began);
    } else if (is_ordinary(evidence, session)) {
        summarize_session(evidence, session);
        json_object_del(evidence->sessions, key);
        return;
    }
    json_t *copy = json_deep_copy(session);
    set_number(copy, "reported_revision", (int64_t)record->revision);
    json_object_set_new(copy, "is_listed", json_boolean(is_listed));
    json_object_set_new(evidence->sessions, key, copy);
}

static void handle_review(struct grant_evidence *evidence, const struct lapse_audit_record *record, const json_t *event)
{
    const char *type = audit_text(event, "type");
    char title[512];
    json_decref(evidence->review);
    evidence->review = json_deep_copy(audit_member(event, "review"));
    if (strcmp(type, "EVENT_REVIEW_OPENED") == 0)
        snprintf(title, sizeof title, "Break-glass: the review is open");
    else if (strcmp(type, "EVENT_REVIEW_OVERDUE") == 0)
        snprintf(title, sizeof title, "Break-glass: the review is overdue");
    else
        snprintf(title, sizeof title, "Break-glass: reviewed by %s as %s", audit_text(event, "review.closed_by"),
                 audit_word(event, "review.verdict"));
    add_entry(evidence, record, event, "review", title, audit_text(event, "review.comment"));
}

static void handle_barrier_completed(struct grant_evidence *evidence, const struct lapse_audit_record *record,
                                     const json_t *event)
{
    const json_t *barrier = audit_member(event, "barrier");
    char title[160];
    if (!evidence_add_barrier_completion(evidence, event))
        return;
    snprintf(title, sizeof title, "All enforcement points deny access: %" PRId64 " of %" PRId64 " confirmed",
             audit_number(barrier, "enforced"), audit_number(barrier, "points"));
    if (audit_number(barrier, "lease_expired") > 0)
        cstr_append(title, sizeof title, ", %" PRId64 " with an expired lease", audit_number(barrier, "lease_expired"));
    const char *outcome = audit_text(barrier, "outcome");
    add_entry(evidence, record, event, "enforcement", title,
              strcmp(outcome, "OUTCOME_ENFORCED") == 0 ? ""
              : strcmp(outcome, "OUTCOME_FAILED") == 0 ? "FAILED: a session could not be terminated"
                                                       : "NOT ENDED: existing sessions may be open");
}

/* --- Exposures ---------------------------------------------------------------------------------------------------- */

static bool concerns_grant(const struct grant_evidence *evidence, const json_t *exposure)
{
    const json_t *grant = evidence->grant;
    const struct exposed_access access = {evidence->id, audit_text(grant, "subject"), audit_text(grant, "resource"),
                                          audit_number(grant, "activated_ms"), audit_number(grant, "ended_ms")};
    return exposure_concerns(exposure, &access);
}

static void handle_exposure(struct grant_evidence *evidence, const struct lapse_audit_record *record,
                            const json_t *event)
{
    char text[EXPOSURE_TEXT_SIZE];
    const json_t *exposure =
        exposure_trail_add(evidence->exposures, event, concerns_grant(evidence, audit_member(event, "exposure")));
    if (exposure == NULL)
        return;
    json_t *detail = audit_truncated_text(exposure_describe(exposure, text));
    add_entry(evidence, record, event, "enforcement",
              exposure_is_attested(exposure)                 ? "Attested, not verified"
              : audit_member(exposure, "resolution") == NULL ? "Access may be open"
                                                             : "An exposure was closed",
              json_string_value(detail));
    json_decref(detail);
}

json_t *evidence_exposures(const struct grant_evidence *evidence)
{
    return exposure_trail_all(evidence->exposures);
}

void evidence_set_open_exposures(struct grant_evidence *evidence, const struct lapse_exposure *exposures, size_t n)
{
    const char *id;
    json_t *exposure;
    const json_t *barrier = json_object_get(evidence->barriers, audit_map_key_of((int64_t)evidence->barrier).text);
    /* Only operators and auditors can read the event that has resolved an exposure. */
    if (n == 0 && (audit_equals(barrier, "current_outcome", "OUTCOME_ENFORCED") ||
                   audit_equals(barrier, "grant_id", evidence->id)))
        json_object_foreach (evidence_exposures(evidence), id, exposure) {
            if (audit_member(exposure, "resolution") != NULL)
                continue;
            json_object_set_new(exposure, "resolution", json_string("RESOLUTION_UNKNOWN"));
            json_object_set_new(
                exposure, "resolution_reason",
                json_string(
                    "these records do not show whether the exposure was resolved by evidence or by attestation"));
        }
    for (size_t i = 0; i < n; i++) {
        exposure = message_json(&schema_exposure, &exposures[i]);
        /* A node that no longer stores the grant returns every widened exposure (one that covers more than the grants
         * it lists), so filter those here. */
        if (!exposures[i].widened || concerns_grant(evidence, exposure))
            (void)exposure_trail_follow(evidence->exposures, exposure);
        json_decref(exposure);
    }
}

/* --- Points, policies and locks ----------------------------------------------------------------------------------- */

static void handle_point(struct grant_evidence *evidence, const json_t *event)
{
    const char *type = audit_text(event, "type"), *instance = audit_text(event, "point.instance");
    if (evidence->end == NULL)
        record_advisory(evidence, json_object_get(evidence->points, instance));
    session_end_record_lease(evidence->leases, event);
    if (strcmp(type, "EVENT_POINT_REGISTERED") == 0)
        json_object_set(evidence->points, instance, audit_member(event, "point"));
    else if (strcmp(type, "EVENT_POINT_ACTIVATED") == 0)
        json_object_del(json_object_get(evidence->points, instance), "synchronizing");
    else if (strcmp(type, "EVENT_POINT_ENDED") == 0)
        json_object_del(evidence->points, instance);
}

/* Keeps the newest version of each policy, until the grant's own version is found. */
static void handle_policy(struct grant_evidence *evidence, const json_t *event)
{
    const json_t *policy = audit_member(event, "policy");
    json_t *summary =
        json_pack("{s:o, s:s, s:s, s:I, s:s}", "version", revision_json((uint64_t)audit_number(policy, "version")),
                  "source", audit_text(policy, "source"), "applied_by", audit_text(policy, "applied_by"), "applied_ms",
                  (json_int_t)audit_number(policy, "applied_ms"), "description", audit_text(policy, "description"));
    json_object_set_new(evidence->policies, audit_text(policy, "name"), summary);
}

static bool lock_has_name(const json_t *lock, const char *name)
{
    return audit_contains(json_object_get(lock, "other_names"), name) || audit_equals(lock, "target", name);
}

static bool lock_denies(const struct grant_evidence *evidence, const json_t *lock)
{
    const char *kind = audit_text(lock, "kind"), *target = audit_text(lock, "target");
    bool has_token = *audit_text(evidence->grant, "token_sha256") != '\0'; /* The requester may hold the token. */
    if (strcmp(kind, "LOCK_SUBJECT") == 0)
        return lock_has_name(lock, audit_text(evidence->grant, "subject")) ||
               (has_token && lock_has_name(lock, audit_text(evidence->grant, "requester")));
    return strcmp(kind, "LOCK_RESOURCE") == 0 &&
           resource_overlaps(slice_str(target), slice_str(audit_text(evidence->grant, "resource")));
}

static void handle_lock(struct grant_evidence *evidence, const struct lapse_audit_record *record, const json_t *event)
{
    const json_t *lock = audit_member(event, "lock");
    char title[600];
    if (evidence->grant == NULL || evidence->end != NULL || lock == NULL || !lock_denies(evidence, lock))
        return;
    const bool is_lifted = audit_equals(event, "type", "EVENT_UNLOCKED");
    snprintf(title, sizeof title, "%s: %s", is_lifted ? "Unlocked" : "Locked", audit_text(lock, "name"));
    add_repeatable_entry(evidence, record, event, "lock", title, audit_text(lock, is_lifted ? "lifted" : "reason"));
    json_array_append_new(evidence->locks, json_deep_copy(lock));
}

/* --- Dispatching records ------------------------------------------------------------------------------------------ */

void evidence_add(void *arg, const struct lapse_audit_record *record, const json_t *event)
{
    struct grant_evidence *evidence = arg;
    const char *type = audit_text(event, "type");
    evidence_add_ancestry(evidence, event);
    task_timeline_add(evidence, record, event);
    if (strcmp(type, "EVENT_RECEIPTS") == 0)
        evidence_add_receipts(evidence, record, event);
    else if (strcmp(type, "EVENT_BARRIER_COMPLETED") == 0)
        handle_barrier_completed(evidence, record, event);
    else if (audit_member(event, "exposure") != NULL)
        handle_exposure(evidence, record, event);
    else if (strcmp(type, "EVENT_SESSION_ENDING") == 0 && audit_equals(event, "session.grant_id", evidence->id))
        add_termination_entry(evidence, record, event);
    else if (audit_equals(event, "session.grant_id", evidence->id))
        handle_session(evidence, record, event);
    else if (audit_equals(event, "use.grant_id", evidence->id))
        handle_use(evidence, record, event);
    else if (audit_equals(event, "review.name", evidence->id))
        handle_review(evidence, record, event);
    else if (audit_equals(event, "grant.id", evidence->id))
        handle_grant(evidence, record, event);
    else if (strcmp(type, "EVENT_ACTIVATED") == 0 && audit_equals(event, "grant.extends", evidence->id))
        add_extension_entry(evidence, record, event);
    else if (audit_member(event, "point") != NULL)
        handle_point(evidence, event);
    else if (audit_member(event, "bulk_revocation") != NULL)
        evidence_add_barrier_points(evidence, event);
    else if (audit_member(event, "policy") != NULL)
        handle_policy(evidence, event);
    else if (audit_member(event, "lock") != NULL)
        handle_lock(evidence, record, event);
    if (evidence->grant != NULL) {
        const json_t *policy = json_object_get(evidence->policies, audit_text(evidence->grant, "policy"));
        if (evidence->policy == NULL && policy != NULL &&
            audit_number(policy, "version") == audit_number(evidence->grant, "policy_version"))
            evidence->policy = json_deep_copy(policy);
    }
}
