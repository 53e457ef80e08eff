/* Collects a task's records, and merges the documents of its grants. Records are routed as follows:
 *
 *   about one grant -------------------> that grant's evidence; a final event also goes to its possible descendants
 *   about a barrier or a revocation ---> the evidence of each grant that has ended
 *   about the task --------------------> the task's own timeline and refusals
 */
#include "client/audit/reports/task_timeline.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/audit_evidence_internal.h"
#include "client/audit/reports/calls.h"
#include "client/audit/reports/use_sum.h"
#include "client/lib/text/message_json.h"

#define DETAIL 1024
/* Maximum number of findings that are listed individually for the task's grants other than its first. */
#define FAULTS_DISPLAYED 20

struct task_timeline {
    json_t *task;                   /* The task as of its last record. */
    json_t *timeline;               /* The entries for the task's own records. */
    json_t *refused;                /* The requests that were refused or sent to manual approval, in order. */
    json_t *index_by_id;            /* Maps a grant's ID to its index in `grants`. */
    struct grant_evidence **grants; /* All grants except the first, in the order of their requests. */
    size_t n, capacity;
};

void task_timeline_free(struct task_timeline *timeline)
{
    if (timeline == NULL)
        return;
    for (size_t i = 0; i < timeline->n; i++)
        evidence_free(timeline->grants[i]);
    json_t *const all[] = {timeline->task, timeline->timeline, timeline->refused, timeline->index_by_id};
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        json_decref(all[i]);
    free(timeline->grants);
    free(timeline);
}

bool task_timeline_lacks_session_end(const struct task_timeline *timeline)
{
    for (size_t i = 0; i < timeline->n; i++)
        if (evidence_lacks_session_end(timeline->grants[i]))
            return true;
    return false;
}

bool task_timeline_awaits_node(const struct task_timeline *timeline, int64_t since_ms)
{
    for (size_t i = 0; i < timeline->n; i++)
        if (evidence_awaits_node(timeline->grants[i], since_ms))
            return true;
    return false;
}

void task_timeline_find_gaps(struct task_timeline *timeline, struct use_gaps *gaps)
{
    for (size_t i = 0; i < timeline->n; i++)
        evidence_find_gaps(timeline->grants[i], gaps);
}

uint64_t task_timeline_first(const struct task_timeline *timeline)
{
    return (uint64_t)audit_number(json_array_get(timeline->timeline, 0), "revision");
}

/* --- Collecting --------------------------------------------------------------------------------------------------- */

/* Appends an entry to `refused`. `about` is a refusal or a grant, and `what` is "refused" or
 * "manual_approval". */
static void record_refused(struct task_timeline *timeline, const json_t *event, const json_t *about, const char *what,
                           const char *reason)
{
    json_array_append_new(timeline->refused,
                          json_pack("{s:o, s:I, s:s, s:s, s:s, s:s, s:s}", "revision",
                                    revision_json((uint64_t)audit_number(event, "revision")), "time_ms",
                                    (json_int_t)audit_number(event, "time_ms"), "what", what, "subject",
                                    audit_text(about, "subject"), "resource", audit_text(about, "resource"), "by",
                                    audit_text(about, "by"), "reason", reason));
}

static void handle_task(struct task_timeline *timeline, const struct lapse_audit_record *record, const json_t *event)
{
    const json_t *task = audit_member(event, "task"), *refusals = audit_member(task, "refusals");
    const char *type = audit_text(event, "type"), *by = audit_text(task, "ended_by");
    char title[DETAIL];
    json_t *entry;
    json_decref(timeline->task);
    timeline->task = json_deep_copy(task);
    if (strcmp(type, "EVENT_TASK_STARTED") == 0) {
        snprintf(title, sizeof title, "The task of %s started", audit_text(task, "agent"));
        entry = evidence_entry(record, event, "request", title, audit_text(task, "description"));
    } else if (strcmp(type, "EVENT_TASK_ENDED") == 0) {
        snprintf(title, sizeof title, "The task ended: %s%s%s", audit_word(task, "state"), *by == '\0' ? "" : " by ",
                 by);
        entry = evidence_entry(record, event, "end", title, audit_text(task, "reason"));
    } else {
        const json_t *refusal = json_array_get(refusals, json_array_size(refusals) - 1);
        record_refused(timeline, event, refusal, "refused", audit_text(refusal, "reason"));
        /* Skip a request that has become a grant, because that grant's own record follows. */
        if (*audit_text(refusal, "grant_id") != '\0')
            return;
        snprintf(title, sizeof title, "%s on %s: Refused", audit_text(refusal, "subject"),
                 audit_text(refusal, "resource"));
        entry = evidence_entry(record, event, "decision", title, audit_text(refusal, "reason"));
    }
    json_array_append_new(timeline->timeline, entry);
}

/* Starts the evidence of a further grant of the task. That evidence has missed the earlier records, so it shares the
 * parents, enforcement points and exposures of the first grant. */
static void add_grant(const struct grant_evidence *first, const char *id)
{
    struct task_timeline *timeline = first->task;
    struct grant_evidence *grant = evidence_new(id, false);
    grant->lists_all_sessions = first->lists_all_sessions;
    json_t **const own[] = {&grant->parents, &grant->points, &grant->leases, &grant->exposures};
    json_t *const shared[] = {first->parents, first->points, first->leases, first->exposures};
    for (size_t i = 0; i < ARRAY_LEN(own); i++) {
        json_decref(*own[i]);
        *own[i] = json_incref(shared[i]);
    }
    json_object_set_new(timeline->index_by_id, id, json_integer((json_int_t)timeline->n));
    ARRAY_GROW(timeline->grants, timeline->n, timeline->capacity);
    timeline->grants[timeline->n++] = grant;
}

static struct grant_evidence *find_grant(const struct task_timeline *timeline, const char *id)
{
    const json_t *position = json_object_get(timeline->index_by_id, id);
    return position == NULL ? NULL : timeline->grants[json_integer_value(position)];
}

static void handle_grant(const struct grant_evidence *first, const struct lapse_audit_record *record,
                         const json_t *event)
{
    const json_t *grant = audit_member(event, "grant");
    const char *id = audit_text(grant, "id"), *task_id = first->id;
    struct task_timeline *timeline = first->task;
    if (audit_equals(event, "type", "EVENT_REQUESTED") && audit_equals(grant, "task_id", task_id)) {
        if (strcmp(id, task_id) != 0 && find_grant(timeline, id) == NULL)
            add_grant(first, id);
        if (json_is_true(audit_member(grant, "needs_manual_approval")))
            record_refused(timeline, event, grant, "manual_approval",
                           *audit_text(grant, "manual_approval_reason") != '\0'
                               ? audit_text(grant, "manual_approval_reason")
                               : "the subject has made many requests recently");
    }
    struct grant_evidence *own = find_grant(timeline, id);
    if (own != NULL)
        evidence_add(own, record, event);
    for (size_t i = 0; audit_member(event, "barrier_id") != NULL && i < timeline->n; i++)
        if (timeline->grants[i]->end == NULL && json_object_get(first->parents, timeline->grants[i]->id) != NULL)
            evidence_add_ancestry(timeline->grants[i], event);
}

void task_timeline_add(struct grant_evidence *first, const struct lapse_audit_record *record, const json_t *event)
{
    static const char *const of_grant[] = {"session.grant_id", "use.grant_id", "review.name"};
    const char *id = first->id;
    const bool is_own = audit_equals(event, "task.id", id);
    if (first->task == NULL && is_own && audit_equals(event, "type", "EVENT_TASK_STARTED")) {
        first->task = mem_calloc(1, sizeof *first->task);
        *first->task =
            (struct task_timeline){.timeline = json_array(), .refused = json_array(), .index_by_id = json_object()};
    }
    struct task_timeline *timeline = first->task;
    if (timeline == NULL)
        return;
    if (is_own)
        handle_task(timeline, record, event);
    if (audit_member(event, "grant") != NULL)
        handle_grant(first, record, event);
    for (size_t i = 0; i < ARRAY_LEN(of_grant); i++)
        if (find_grant(timeline, audit_text(event, of_grant[i])) != NULL)
            evidence_add(find_grant(timeline, audit_text(event, of_grant[i])), record, event);
    const bool enforces = audit_member(event, "receipts") != NULL || audit_member(event, "barrier") != NULL ||
                          audit_member(event, "bulk_revocation") != NULL;
    for (size_t i = 0; enforces && i < timeline->n; i++)
        if (json_object_size(timeline->grants[i]->named) > 0)
            evidence_add(timeline->grants[i], record, event);
}

/* --- Merging ------------------------------------------------------------------------------------------------------ */

struct joining {
    json_t *document;
    json_t *grants, *timeline, *sessions, *summarized;
    json_t *seen; /* The enforcement entries and findings already added, which many grants have in common. */
    size_t faults;
    int64_t uses_without_session;
    bool complete, not_ended;
};

static void add_check(struct joining *joining, const char *what, const char *status, const char *detail)
{
    json_t *checks = audit_member(joining->document, "checks");
    /* Insert the check before the last entry, because the check of the audit chain must stay last. */
    json_array_insert_new(
        checks, json_array_size(checks) - 1,
        json_pack("{s:s, s:s, s:o}", "what", what, "status", status, "detail", audit_truncated_text(detail)));
    joining->complete = joining->complete && strcmp(status, "MISSING") != 0 && strcmp(status, "OPEN") != 0;
}

/* Merges a grant's timeline. It omits tool calls, which have their own table, and the separate entry of an automatic
 * approval. */
static void join_timeline(struct joining *joining, const json_t *of_grant)
{
    const json_t *grant = audit_member(of_grant, "grant");
    const bool automatic = json_is_true(audit_member(grant, "automatic"));
    char title[DETAIL];
    size_t i;
    json_t *entry;
    json_array_foreach (audit_member(of_grant, "timeline"), i, entry) {
        const char *kind = audit_text(entry, "kind"), *type = audit_text(entry, "type");
        if (strcmp(kind, "enforcement") == 0) {
            snprintf(title, sizeof title, "%" PRId64 " %.*s", audit_number(entry, "revision"),
                     (int)strcspn(audit_text(entry, "title"), ","), audit_text(entry, "title"));
            if (json_object_get(joining->seen, title) == NULL)
                json_array_append(joining->timeline, entry);
            json_object_set_new_nocheck(joining->seen, title, json_true());
        } else if (strcmp(type, "EVENT_TOKEN_SET") == 0 ||
                   (strcmp(kind, "access") != 0 && !(automatic && strcmp(type, "EVENT_APPROVED") == 0))) {
            snprintf(title, sizeof title, "%s on %s: %s", audit_text(grant, "subject"), audit_text(grant, "resource"),
                     audit_text(entry, "title"));
            json_object_set_new(entry, "title", audit_truncated_text(title));
            json_object_set(entry, "grant_id", audit_member(grant, "id"));
            json_array_append(joining->timeline, entry);
        }
    }
}

static void join_grant(struct joining *joining, const json_t *of_grant)
{
    const json_t *grant = audit_member(of_grant, "grant");
    json_t *row = json_deep_copy(grant), *session, *sum;
    size_t i, n_sessions = json_array_size(audit_member(of_grant, "sessions"));
    json_array_foreach (audit_member(of_grant, "summarized_sessions"), i, sum) {
        n_sessions += (size_t)audit_number(sum, "sessions");
        json_array_append(joining->summarized, sum);
    }
    json_object_set_new(row, "sessions", json_integer((json_int_t)n_sessions));
    json_array_append_new(joining->grants, row);
    json_array_foreach (audit_member(of_grant, "sessions"), i, session) {
        json_object_set(session, "subject", audit_member(grant, "subject"));
        json_object_set(session, "resource", audit_member(grant, "resource"));
        json_array_append(joining->sessions, session);
    }
    joining->uses_without_session += audit_number(of_grant, "uses_without_session");
    join_timeline(joining, of_grant);
}

/* Returns whether the task has one check of this name for all its grants, which check_task adds. */
static bool is_summed(const char *what)
{
    return strcmp(what, "Calls") == 0 || strcmp(what, USE_SUM_CHECK) == 0;
}

/* Returns whether another grant had the same finding, and marks it as reported. */
static bool is_duplicate(struct joining *joining, const json_t *check)
{
    const bool was_reported = json_object_get(joining->seen, audit_text(check, "detail")) != NULL;
    json_object_set_new(joining->seen, audit_text(check, "detail"), json_true());
    return was_reported;
}

static void join_checks(struct joining *joining, const json_t *of_grant)
{
    char detail[DETAIL];
    size_t i;
    json_t *check;
    const bool is_live = json_is_null(audit_member(of_grant, "end"));
    joining->complete = joining->complete && json_is_true(audit_member(of_grant, "complete"));
    joining->not_ended = joining->not_ended || json_is_true(audit_member(of_grant, "not_ended"));
    json_array_foreach (audit_member(of_grant, "checks"), i, check) {
        const char *status = audit_text(check, "status"), *what = audit_text(check, "what");
        if ((strcmp(status, "PRESENT") == 0 && strcmp(what, "Enforcement") != 0) || strcmp(status, "NOT_NEEDED") == 0 ||
            is_summed(what) || (is_live && strcmp(status, "OPEN") == 0) || is_duplicate(joining, check) ||
            ++joining->faults > FAULTS_DISPLAYED)
            continue;
        snprintf(detail, sizeof detail, "grant %s: %s", audit_text(of_grant, "evidence"), audit_text(check, "detail"));
        add_check(joining, what, status, detail);
    }
}

/* Keeps the first grant's checks that are relevant to the task, and marks them as reported. */
static void begin_checks(struct joining *joining)
{
    json_t *checks = audit_member(joining->document, "checks");
    for (size_t i = json_array_size(checks); i-- > 0;) {
        const json_t *check = json_array_get(checks, i);
        if (audit_equals(check, "status", "NOT_NEEDED") || is_summed(audit_text(check, "what")))
            json_array_remove(checks, i);
        else
            (void)is_duplicate(joining, check);
    }
}

/* Checks the task. Its last record has the number of requests, which reveals a grant that is missing or hidden from the
 * reader. */
static void check_task(struct joining *joining, const struct task_timeline *timeline)
{
    const size_t found = timeline->n + 1, counted = (size_t)audit_number(timeline->task, "requests") + 1;
    const bool ended = audit_number(timeline->task, "ended_ms") != 0;
    char detail[DETAIL];
    size_t i, live = 0;
    json_t *grant, *session, *sum;
    json_array_foreach (joining->grants, i, grant)
        live += audit_number(grant, "ended_ms") == 0;
    struct call_sum calls = {0};
    json_array_foreach (joining->sessions, i, session)
        call_sum_add(&calls, session);
    json_array_foreach (joining->summarized, i, sum)
        calls.ended += (size_t)audit_number(sum, "tool_calls");
    if (calls.ended + calls.cancel_requested > 0)
        add_check(joining, "Calls", calls.cancel_requested > 0 && joining->not_ended ? "NOT_ENDED" : "PRESENT",
                  call_sum_text(&calls, detail));
    if (joining->uses_without_session > 0)
        add_check(joining, USE_SUM_CHECK, "COUNTED", use_sum_describe_counted(joining->uses_without_session, detail));
    if (joining->faults > FAULTS_DISPLAYED) {
        snprintf(detail, sizeof detail, "findings not shown: %zu; run `lapse evidence` with the ID of each grant",
                 joining->faults - FAULTS_DISPLAYED);
        add_check(joining, "Other grants",
                  !joining->complete   ? "MISSING"
                  : joining->not_ended ? "NOT_ENDED"
                                       : "PRESENT",
                  detail);
    }
    if (found < counted)
        snprintf(detail, sizeof detail, "grants of the task: %zu, in the available records: %zu", counted, found);
    else
        snprintf(detail, sizeof detail, "%zu grant%s, %zu without a recorded end; %s", found,
                 audit_plural((int64_t)found), live,
                 ended ? "the end of the task is recorded" : "no end of the task is recorded");
    add_check(joining, "Task", found < counted ? "MISSING" : ended && live == 0 ? "PRESENT" : "OPEN", detail);
}

static int by_revision(const void *a, const void *b)
{
    const json_t *x = *(json_t *const *)a, *y = *(json_t *const *)b;
    const int64_t first = audit_number(x, "revision"), second = audit_number(y, "revision");
    return first != second ? (first > second) - (first < second)
                           : strcmp(audit_text(x, "title"), audit_text(y, "title"));
}

void task_timeline_extend(const struct task_timeline *timeline, const struct evidence_proof *proof, json_t *document)
{
    struct joining joining = {.document = document,
                              .grants = json_array(),
                              .timeline = json_deep_copy(timeline->timeline),
                              .sessions = json_array(),
                              .summarized = json_array(),
                              .seen = json_object(),
                              .complete = json_is_true(audit_member(document, "complete")),
                              .not_ended = json_is_true(audit_member(document, "not_ended"))};
    begin_checks(&joining);
    join_grant(&joining, document);
    for (size_t i = 0; i < timeline->n; i++) {
        json_t *of_grant = evidence_document(timeline->grants[i], proof, audit_number(document, "generated_ms"));
        join_grant(&joining, of_grant);
        join_checks(&joining, of_grant);
        json_array_extend(audit_member(document, "gaps"), audit_member(of_grant, "gaps"));
        /* Show the enforcement of the task's own barrier, because the first grant may have ended long before the
         * task. */
        if (audit_number(of_grant, "enforcement.id") != 0 &&
            audit_number(of_grant, "enforcement.id") == audit_number(timeline->task, "barrier_id"))
            json_object_set(document, "enforcement", audit_member(of_grant, "enforcement"));
        json_decref(of_grant);
    }
    check_task(&joining, timeline);

    json_t *task = json_deep_copy(timeline->task);
    /* The task's record has only the most recent refusals, so the complete list in `refused` replaces them. */
    json_object_del(task, "refusals");
    json_object_set_new(task, "grants", joining.grants);
    json_object_set(task, "refused", timeline->refused);
    json_object_set_new(document, "task", task);
    json_object_set_new(document, "timeline", audit_sort(joining.timeline, by_revision));
    json_object_set_new(document, "sessions", audit_sort(joining.sessions, evidence_compare_sessions));
    json_object_set_new(document, "summarized_sessions", joining.summarized);
    json_object_set_new(document, "uses_without_session", json_integer(joining.uses_without_session));
    json_object_set_new(document, "complete", json_boolean(joining.complete));
    json_object_set_new(document, "not_ended", json_boolean(joining.not_ended));
    json_decref(joining.seen);
}
