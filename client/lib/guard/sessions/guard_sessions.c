/* Starts, moves and terminates sessions. See guard_sessions.h. */
#include "client/lib/guard/sessions/guard_sessions.h"

#include <openssl/rand.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/random.h"
#include "client/lib/guard/deferred_sessions.h"
#include "client/lib/guard/guard_handover.h"
#include "client/lib/guard/limits.h"
#include "proto/command/exposure_reasons.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "client/lib/reserved.h"

/* Maximum number of successive grants that are followed to find out how long a session can continue. */
#define FOLLOWERS_MAX 16
/* The searches for those grants are not charged if they take less time together. */
#define FORECAST_CHARGE_MIN_US 10

void guard_sessions_init(struct guard_sessions *sessions, const struct session_options *options)
{
    memset(sessions, 0, sizeof *sessions);
    sessions->options = *options;
    TAILQ_INIT(&sessions->calls);
    TAILQ_INIT(&sessions->ending);
    TAILQ_INIT(&sessions->deferred);
    sessions->record_check_us = INT64_MAX;
    TAILQ_INIT(&sessions->round_robin);
    STAILQ_INIT(&sessions->reports_in_flight);
    guard_exposures_init(&sessions->exposures);
    sessions->exposures.only_checks = !options->reports_exposures;
}

static void free_session(struct guard_sessions *sessions, struct lapse_guard_session *session);
static void mark_unverified(struct guard_sessions *sessions, struct lapse_guard_session *session);

void guard_sessions_free(struct guard_sessions *sessions)
{
    while (sessions->groups != NULL) {
        /* Take a session of this grant, or else a session that has moved to another grant but still awaits this
         * grant's final event. */
        struct lapse_guard_session *session = TAILQ_FIRST(&sessions->groups->sessions);
        free_session(sessions, session != NULL ? session : LIST_FIRST(&sessions->groups->links)->session);
    }
    session_index_free(&sessions->index);
    session_reports_free(sessions);
    guard_exposures_free(&sessions->exposures);
    free(sessions->heap.items);
}

/* --- Callbacks ---------------------------------------------------------------------------------------------------- */

static void queue_callback(struct guard_sessions *sessions, struct lapse_guard_session *session, enum session_call call)
{
    if (session->calls == 0)
        TAILQ_INSERT_TAIL(&sessions->calls, session, in_calls);
    session->calls |= call;
}

static void cancel_callbacks(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    if (session->calls != 0)
        TAILQ_REMOVE(&sessions->calls, session, in_calls);
    session->calls = 0;
}

/* A pending termination supersedes the session's other callbacks. */
struct lapse_guard_session *guard_sessions_take_call(struct guard_sessions *sessions, enum session_call *call)
{
    struct lapse_guard_session *session;
    /* Skip sessions that the application has already closed with a failure, because they receive no callbacks. */
    while ((session = TAILQ_FIRST(&sessions->calls)) != NULL && session->is_abandoned) {
        mark_unverified(sessions, session);
        free_session(sessions, session);
    }
    if (session == NULL)
        return NULL;
    unsigned calls = session->calls;
    cancel_callbacks(sessions, session);
    *call = (calls & SESSION_CALL_TERMINATE) != 0 ? SESSION_CALL_TERMINATE
            : (calls & SESSION_CALL_MOVE) != 0    ? SESSION_CALL_MOVE
                                                  : SESSION_CALL_WARN;
    if (*call == SESSION_CALL_MOVE && (calls & SESSION_CALL_WARN) != 0)
        queue_callback(sessions, session, SESSION_CALL_WARN);
    return session;
}

/* --- Warnings ----------------------------------------------------------------------------------------------------- */

/* How long before a session's deadline each warning is sent. A session skips the warnings that were due before it
 * started. */
static const int64_t warnings_ms[] = {5 * 60 * 1000, 60 * 1000};

/* Returns the time of the next warning after `time_ms`, or INT64_MAX. */
static int64_t next_warning_ms(const struct guard_sessions *sessions, int64_t end_ms, int64_t time_ms)
{
    for (size_t i = 0; i < ARRAY_LEN(warnings_ms) && sessions->options.warned; i++)
        if (end_ms - warnings_ms[i] > time_ms)
            return end_ms - warnings_ms[i];
    return INT64_MAX;
}

/* Sets the time of the session's next check, which is its next warning before `end_ms` or the expiry of its token. */
static void schedule_check(const struct guard_sessions *sessions, struct lapse_guard_session *session, int64_t end_ms,
                           int64_t time_ms)
{
    session->warn_ms = token_deadline_ms(next_warning_ms(sessions, end_ms, time_ms), session->token_until_ms);
}

int64_t guard_sessions_last_deadline_ms(struct guard_sessions *sessions, const struct lapse_guard_session *session)
{
    const int64_t began_us = clock_boot_us();
    const bool has_time = session_share_has_time(sessions, session->owner, SESSION_WORK_FORECAST, began_us);
    struct session_grant grant = {session->group->grant, session->group->deadline_ms};
    for (int i = 0; i < (has_time ? FOLLOWERS_MAX : 1) && !session->pinned; i++)
        if (!sessions->options.find(sessions->options.arg, session, grant.deadline_ms, has_time, &grant))
            break;
    if (has_time && clock_boot_us() - began_us >= FORECAST_CHARGE_MIN_US)
        session_share_charge(sessions, session->owner, SESSION_WORK_FORECAST, began_us);
    return token_deadline_ms(grant.deadline_ms, session->token_until_ms);
}

static void warn_group(struct guard_sessions *sessions, struct session_group *group, int64_t time_ms)
{
    struct lapse_guard_session *session;
    int64_t due_ms = group->deadline_ms;
    for (session = TAILQ_FIRST(&group->sessions); session != NULL; session = TAILQ_NEXT(session, in_group)) {
        if (session->phase == SESSION_OPEN && session->warn_ms <= time_ms) {
            session->end_ms = guard_sessions_last_deadline_ms(sessions, session);
            schedule_check(sessions, session, session->end_ms, time_ms);
            if (session->end_ms - time_ms <= warnings_ms[0])
                queue_callback(sessions, session, SESSION_CALL_WARN);
        }
        if (session->phase == SESSION_OPEN && session->warn_ms < due_ms)
            due_ms = session->warn_ms;
    }
    if (group->n_open > 0)
        session_group_set_due(sessions, group, due_ms);
}

/* --- Termination -------------------------------------------------------------------------------------------------- */

/* Decrements the group's count of open sessions. When the count reaches 0, the group's deadline is no longer
 * tracked. */
static void decrement_open(struct guard_sessions *sessions, struct session_group *group)
{
    CHECK(group->n_open > 0);
    if (--group->n_open == 0)
        session_group_rest(sessions, group);
}

static void end_session(struct guard_sessions *sessions, struct lapse_guard_session *session,
                        const struct session_end *end, struct grant_id grant, const struct session_time *now)
{
    atomic_store(&session->until_ms, 0);
    session_report_deferred(sessions, session);
    if (session->revision == 0) {
        session->revision = end->revision;
        session->barrier = end->barrier;
    }
    if (session->reason == NULL)
        session->reason = end->reason;
    if (!sessions->options.awaited || session->phase != SESSION_OPEN)
        return;
    decrement_open(sessions, session->group);
    session->detail = mem_strdup(end->detail);
    session->ended_grant = grant;
    session->ending_us = now->us;
    session->ending_ms = now->ms;
    session->settled = sessions->received;
    session->phase = SESSION_ENDING;
    TAILQ_INSERT_TAIL(&sessions->ending, session, in_ending);
    queue_callback(sessions, session, SESSION_CALL_TERMINATE);
}

bool query_has_other_presenter(const struct grant_query *query)
{
    return query->spiffe_id.len > 0 && !slice_equal(query->spiffe_id, query->subject);
}

/* Returns ExposureReport.after_revision for an unverified session. The store cannot derive from a grant that a
 * lock on another presenter covers the session. */
static uint64_t find_after_revision(const struct lapse_guard_session *session)
{
    if (session->is_leftover || query_has_other_presenter(&session->query))
        return 0;
    return max_u64(session->settled, 1);
}

/* Returns a pattern in `buf` for the deepest subtree that contains `resource` and is named by at most `len` of its
 * bytes. `resource` must be longer than `len`, and may be stored in `buf`. */
static struct slice find_subtree(struct slice resource, size_t len, char buf[LIMIT_RESOURCE])
{
    while (len > 0 && (len >= LIMIT_RESOURCE || resource.data[len - 1] != '/'))
        len--;
    memmove(buf, resource.data, len);
    buf[len] = '*';
    return slice_of(buf, len + 1);
}

/* Returns the resource to report for a session, which may be stored in `buf`. An empty result means any resource. */
static struct slice get_reported_resource(const struct lapse_guard_session *session, char buf[LIMIT_RESOURCE])
{
    const struct slice resource = session->query.resource;
    /* The resource of an identity-only query was never validated. Omit an invalid resource, so that the cluster does
     * not reject the report. */
    if (!lapse_is_ok(printable_validate(resource, LIMIT_PATH, "resource", NULL)))
        return (struct slice){0};
    /* The user chooses the path, and a few long paths would fill a report. */
    return resource.len > LIMIT_RESOURCE ? find_subtree(resource, LIMIT_RESOURCE, buf) : resource;
}

/* Returns a resource that covers two results of get_reported_resource. The result and `a` may be stored in `buf`. */
static struct slice merge_resources(struct slice a, struct slice b, char buf[LIMIT_RESOURCE])
{
    size_t len = 0;
    if (a.len == 0 || b.len == 0)
        return (struct slice){0};
    if (resource_covers(a, b))
        return a;
    while (len + 1 < a.len && len + 1 < b.len && a.data[len] == b.data[len])
        len++;
    return find_subtree(a, len, buf);
}

/* Returns true if the two queries have the same values in all fields to which a subject lock or a logout applies. */
static bool has_same_credentials(const struct grant_query *a, const struct grant_query *b)
{
    return slice_equal(a->subject, b->subject) && slice_equal(a->key, b->key) &&
           slice_equal(a->spiffe_id, b->spiffe_id) && slice_equal(a->requester, b->requester) &&
           slice_equal(a->token_login_key, b->token_login_key);
}

/* Adds a session that has no entry to the set, as an aggregate that the grant's other closing sessions can join. A
 * session without such others gets its own entry. Returns the result of guard_exposures_put. */
static struct unverified_entry *aggregate_session(struct guard_sessions *sessions,
                                                  const struct lapse_guard_session *session,
                                                  const struct unverified_session *unverified)
{
    char resource[LIMIT_RESOURCE], other_resource[LIMIT_RESOURCE], description[2 * LIMIT_SESSION_DESCRIPTION];
    struct unverified_session aggregate = *unverified;
    uint64_t after_revision = find_after_revision(session);
    int64_t last_ending_us = session->ending_us;
    const struct lapse_guard_session *other;
    uint32_t n = 1;
    TAILQ_FOREACH (other, &session->group->sessions, in_group) {
        const bool may_join = session->is_abandoned ? other->phase != SESSION_OPEN : other->phase == SESSION_ENDING;
        if (other == session || !may_join || !has_same_credentials(&other->query, &session->query))
            continue;
        n++;
        aggregate.resource =
            merge_resources(aggregate.resource, get_reported_resource(other, other_resource), resource);
        aggregate.since_ms = min_i64(aggregate.since_ms, other->ending_ms);
        after_revision = min_u64(after_revision, find_after_revision(other));
        last_ending_us = max_i64(last_ending_us, other->ending_us);
    }
    if (n == 1)
        return guard_exposures_put(&sessions->exposures, NULL, unverified, after_revision);
    CHECK(RAND_bytes(aggregate.id.bytes, sizeof aggregate.id.bytes) == 1);
    (void)snprintf(description, sizeof description, "up to %u sessions%s%s", n,
                   session->description[0] == '\0' ? "" : ", such as ", session->description);
    aggregate.description = session_text(description, LIMIT_SESSION_DESCRIPTION, false);
    return guard_exposures_put_aggregate(&sessions->exposures, &aggregate, last_ending_us, after_revision);
}

/* Records `unverified`, the current description of the session, in the set. */
static void put_unverified(struct guard_sessions *sessions, struct lapse_guard_session *session,
                           const struct unverified_session *unverified)
{
    struct guard_exposures *exposures = &sessions->exposures;
    if (session->unverified != NULL && session->unverified->n_members > 0) {
        if (!session->is_abandoned)
            return;
        /* The aggregate is resolved when its last member has left, so it cannot represent an abandoned session. */
        guard_exposures_remove(exposures, session->unverified);
        session->unverified = NULL;
    }
    const bool may_share =
        session->phase == SESSION_UNVERIFIED && session->unverified == NULL && unverified->grants.len > 0;
    if (may_share && guard_exposures_join(exposures, unverified, session->ending_us, &session->unverified))
        return;
    session->unverified =
        may_share && guard_exposures_must_aggregate(exposures)
            ? aggregate_session(sessions, session, unverified)
            : guard_exposures_put(exposures, session->unverified, unverified, find_after_revision(session));
}

static enum exposure_cause find_cause(const struct lapse_guard_session *session)
{
    const bool has_failed = session->phase == SESSION_UNVERIFIED || session->is_abandoned;
    return has_failed ? EXPOSURE_CAUSE_NOT_TERMINATED : EXPOSURE_CAUSE_SESSION_HANDOVER;
}

const char *session_failure(const struct lapse_guard_session *session)
{
    if (find_cause(session) == EXPOSURE_CAUSE_SESSION_HANDOVER)
        return EXPOSURE_REASON_RESTARTING;
    return session->failure != NULL ? session->failure : "the session was not terminated in time";
}

static bool is_ended_by_earlier_grant(const struct lapse_guard_session *session)
{
    return session->phase != SESSION_OPEN && grant_id_compare(session->ended_grant, session->group->grant) != 0;
}

/* Adds a session to the set of unverified sessions, or updates its entry there. */
static void expose_session(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    struct buf grants;
    buf_init(&grants, LIMIT_EXPOSURE_REPORT_BYTES);
    struct wire_writer writer = wire_writer(&grants);
    const struct session_link *link = SLIST_FIRST(&session->links);
    exposed_grant_put(&writer, FIELD_UNVERIFIED_SESSION_GRANTS, &(struct exposed_grant){session->group->grant});
    if (is_ended_by_earlier_grant(session))
        exposed_grant_put(&writer, FIELD_UNVERIFIED_SESSION_GRANTS, &(struct exposed_grant){session->ended_grant});
    for (uint32_t n = 2; link != NULL && n < LIMIT_EXPOSURE_SESSION_GRANTS; n++, link = SLIST_NEXT(link, in_session))
        exposed_grant_put(&writer, FIELD_UNVERIFIED_SESSION_GRANTS, &(struct exposed_grant){link->group->grant});
    const struct grant_query *query = &session->query;
    char resource[LIMIT_RESOURCE];
    struct unverified_session unverified = {
        /* If the session has more grants than the report can list, send an empty list, which means "unknown". */
        .grants = link == NULL ? buf_slice(&grants) : (struct slice){0},
        .subject = query->subject,
        .resource = get_reported_resource(session, resource),
        .presenter = query->spiffe_id,
        .requester = query->requester,
        .login_key = query->key.len == LOGIN_KEY_BYTES ? query->key : (struct slice){0},
        .token_login_key = query->token_login_key,
        .description = slice_str(session->description),
        .reason = slice_str(session_failure(session)),
        .since_ms = session->ending_ms,
        .abandoned = session->is_abandoned,
        .cause = find_cause(session),
    };
    memcpy(unverified.id.bytes, session->id, sizeof session->id);
    put_unverified(sessions, session, &unverified);
    buf_free(&grants);
}

/* The session must not be OPEN. */
static void mark_unverified(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    if (session->phase == SESSION_ENDING)
        TAILQ_REMOVE(&sessions->ending, session, in_ending);
    session->phase = SESSION_UNVERIFIED;
    if (sessions->options.reports_exposures)
        expose_session(sessions, session);
}

/* Adds an aggregate for the presenter and the logins of a query, unless the set has one. The aggregate names no
 * subject, grant or resource, so that an attestation for one of them does not resolve it. It stays in the set until the
 * guard has left. */
static void expose_presenter(struct guard_exposures *exposures, const struct grant_query *query)
{
    char description[LIMIT_PRINCIPAL + 32];
    struct unverified_entry *ignored;
    struct unverified_session aggregate = {
        .presenter = query->spiffe_id,
        .login_key = query->key.len == LOGIN_KEY_BYTES ? query->key : (struct slice){0},
        .token_login_key = query->token_login_key,
        .reason = slice_str(EXPOSURE_REASON_PRESENTER),
        .cause = EXPOSURE_CAUSE_PRESENTER_HANDOVER,
    };
    if (guard_exposures_join(exposures, &aggregate, 0, &ignored))
        return;
    CHECK(RAND_bytes(aggregate.id.bytes, sizeof aggregate.id.bytes) == 1);
    (void)snprintf(description, sizeof description, "sessions of %.*s", (int)query->spiffe_id.len,
                   (const char *)query->spiffe_id.data);
    aggregate.description = session_text(description, LIMIT_SESSION_DESCRIPTION, false);
    (void)guard_exposures_put_aggregate(exposures, &aggregate, 0, 0);
}

bool session_is_uncovered(const struct lapse_guard_session *session)
{
    return query_has_other_presenter(&session->query) || is_ended_by_earlier_grant(session);
}

bool guard_sessions_expose_uncovered(struct guard_sessions *sessions)
{
    struct lapse_guard_session *session;
    bool has_any = false;
    if (!sessions->options.reports_exposures)
        return false;
    for (struct session_group *group = sessions->groups; group != NULL; group = group->hh.next)
        TAILQ_FOREACH (session, &group->sessions, in_group) {
            has_any |= session_is_uncovered(session);
            if (!session_is_uncovered(session) || session->unverified != NULL)
                continue;
            if (!is_ended_by_earlier_grant(session))
                expose_presenter(&sessions->exposures, &session->query);
            else
                expose_session(sessions, session);
        }
    return has_any;
}

/* Stores the reason for a failed termination. Returns true if the reason has changed. */
static bool set_failure(struct lapse_guard_session *session, const char *reason)
{
    struct slice text = session_text(reason, LIMIT_RECEIPT_REASON, false);
    if (text.len == 0)
        text = slice_str("the session could not be terminated");
    if (slice_equal(text, slice_str(session->failure)))
        return false;
    session->failure = mem_realloc(session->failure, text.len + 1);
    CHECK(slice_to_cstr(text, session->failure, text.len + 1));
    return true;
}

void guard_sessions_fail(struct guard_sessions *sessions, struct lapse_guard_session *session, const char *reason)
{
    if (session->phase != SESSION_OPEN && set_failure(session, reason))
        mark_unverified(sessions, session);
}

void guard_sessions_mark_failed(struct guard_sessions *sessions)
{
    for (struct lapse_guard_session *next, *session = TAILQ_FIRST(&sessions->ending); session != NULL; session = next) {
        next = TAILQ_NEXT(session, in_ending);
        if (session->failure != NULL)
            mark_unverified(sessions, session);
    }
}

/* --- Moving ------------------------------------------------------------------------------------------------------- */

void guard_sessions_move(struct guard_sessions *sessions, struct lapse_guard_session *session,
                         const struct session_grant *grant, bool stays_linked, int64_t time_ms)
{
    struct session_group *left = session->group;
    CHECK(grant_id_compare(grant->id, left->grant) != 0);
    left->successor = grant->id;
    if (stays_linked)
        session_link_add(session, left);
    decrement_open(sessions, left);
    TAILQ_REMOVE(&left->sessions, session, in_group);
    const int64_t until_ms = token_deadline_ms(grant->deadline_ms, session->token_until_ms);
    if (session->warn_ms == token_deadline_ms(INT64_MAX, session->token_until_ms)) /* No warning is scheduled. */
        schedule_check(sessions, session, until_ms, time_ms);
    session_group_enter(sessions, grant, session);
    session->started_ms = time_ms;
    if (sessions->options.moved != NULL)
        sessions->options.moved(sessions->options.arg, grant->id, time_ms);
    atomic_store(&session->until_ms, until_ms);
    session_report_begin(sessions, session);
    session_record_move(sessions, session, time_ms);
    queue_callback(sessions, session, SESSION_CALL_MOVE);
}

/* Moves an open session to another grant if its subject's shares allow that, and otherwise terminates it. */
static void move_or_end(struct guard_sessions *sessions, struct lapse_guard_session *session, struct session_end end,
                        const struct session_time *now)
{
    const int64_t began_us = clock_boot_us();
    const bool has_time = session_share_has_time(sessions, session->owner, SESSION_WORK_MOVE, began_us);
    struct session_grant grant = {session->group->grant, session->group->deadline_ms};
    const bool is_found = sessions->options.find(sessions->options.arg, session, now->ms, has_time, &grant);
    if (is_found && session_share_admit_move(sessions, session, now->us)) {
        guard_sessions_move(sessions, session, &grant, end.revision == 0, now->ms);
    } else {
        if (is_found)
            end.detail = "the subject's sessions have moved between grants too often; reconnect";
        else if (!has_time) /* A slow search might have found a grant. */
            session_share_note_excess(sessions, session);
        end_session(sessions, session, &end, session->group->grant, now);
    }
    session_share_charge(sessions, session->owner, SESSION_WORK_MOVE, began_us);
}

/* Moves the group's sessions to other grants, or terminates them. This may free the group. */
static void end_group(struct guard_sessions *sessions, struct session_group *group, const struct session_end *end,
                      const struct session_time *now)
{
    struct lapse_guard_session *session, *next;
    for (session = TAILQ_FIRST(&group->sessions); session != NULL; session = next) {
        next = TAILQ_NEXT(session, in_group);
        if (end->moves && !session->pinned && session->phase == SESSION_OPEN && atomic_load(&session->until_ms) != 0)
            move_or_end(sessions, session, *end, now);
        else
            end_session(sessions, session, end, group->grant, now);
    }
    session_group_rest(sessions, group);
    session_group_drop(sessions, group);
}

void guard_sessions_end_grant(struct guard_sessions *sessions, struct grant_id grant, const struct session_end *end,
                              const struct session_time *now)
{
    struct session_group *group = session_group_find(sessions, grant);
    if (group == NULL)
        return;
    /* The grant's final event also determines whether the sessions that have moved away from it may continue. */
    struct session_link *link;
    while ((link = LIST_FIRST(&group->links)) != NULL) {
        if (!end->moves)
            end_session(sessions, link->session, end, group->grant, now);
        session_link_drop(link);
    }
    end_group(sessions, group, end, now);
}

void guard_sessions_end_matching(struct guard_sessions *sessions,
                                 bool (*ends)(void *arg, const struct lapse_guard_session *session), void *arg,
                                 const struct session_end *end, const struct session_time *now)
{
    for (struct session_group *group = sessions->groups; group != NULL; group = group->hh.next) {
        struct lapse_guard_session *session;
        for (session = TAILQ_FIRST(&group->sessions); session != NULL; session = TAILQ_NEXT(session, in_group))
            if (ends(arg, session))
                end_session(sessions, session, end, group->grant, now);
    }
}

struct termination {
    struct guard_sessions *sessions;
    bool (*ends)(void *arg, const struct lapse_guard_session *session);
    void *arg;
    const struct session_end *end;
    const struct session_time *now;
};

static void end_candidate(void *arg, struct lapse_guard_session *session)
{
    const struct termination *termination = arg;
    if (termination->ends(termination->arg, session))
        end_session(termination->sessions, session, termination->end, session->group->grant, termination->now);
}

void guard_sessions_end_locked(struct guard_sessions *sessions, const struct lapse_lock *lock,
                               bool (*ends)(void *arg, const struct lapse_guard_session *session), void *arg,
                               const struct session_end *end, const struct session_time *now)
{
    struct termination termination = {sessions, ends, arg, end, now};
    if (!session_index_visit_locked(&sessions->index, lock, end_candidate, &termination))
        guard_sessions_end_matching(sessions, ends, arg, end, now);
}

void guard_sessions_end_by_id(struct guard_sessions *sessions, struct slice id, const struct session_end *end,
                              const struct session_time *now)
{
    struct lapse_guard_session *session = session_index_find(&sessions->index, id);
    if (session != NULL)
        end_session(sessions, session, end, session->group->grant, now);
    for (session = session_record_seal(sessions, id); session != NULL; session = LIST_NEXT(session, in_record))
        end_session(sessions, session, end, session->group->grant, now);
}

void guard_sessions_end_one(struct guard_sessions *sessions, struct lapse_guard_session *session, const char *reason,
                            const struct session_time *now)
{
    end_session(sessions, session, &(struct session_end){.reason = reason, .detail = ""}, session->group->grant, now);
}

void guard_sessions_end_all(struct guard_sessions *sessions, const struct session_end *end,
                            const struct session_time *now)
{
    while (sessions->heap.n > 0)
        end_group(sessions, session_group_first_due(sessions), end, now);
}

/* Terminates the group's sessions whose token has expired before the grant. */
static void end_expired_tokens(struct guard_sessions *sessions, struct session_group *group,
                               const struct session_time *now)
{
    const struct session_end end = {.reason = "EXPIRED", .detail = "the login that obtained the token has expired"};
    struct lapse_guard_session *session;
    TAILQ_FOREACH (session, &group->sessions, in_group)
        if (session->token_until_ms != 0 && session->token_until_ms <= now->ms) {
            session->warn_ms = INT64_MAX;
            end_session(sessions, session, &end, group->grant, now);
        }
}

void guard_sessions_end_due(struct guard_sessions *sessions, const struct session_time *now)
{
    const struct session_end end = {.reason = "EXPIRED", .detail = "", .moves = true};
    struct session_group *group;
    while ((group = session_group_first_due(sessions)) != NULL && group->due_ms <= now->ms) {
        if (group->deadline_ms <= now->ms) {
            end_group(sessions, group, &end, now);
        } else {
            end_expired_tokens(sessions, group, now);
            warn_group(sessions, group, now->ms);
        }
    }
}

int64_t guard_sessions_mark_overdue(struct guard_sessions *sessions, int64_t now_us)
{
    struct lapse_guard_session *session;
    while ((session = TAILQ_FIRST(&sessions->ending)) != NULL) {
        if (now_us < session->ending_us + sessions->options.end_us)
            return session->ending_us + sessions->options.end_us;
        mark_unverified(sessions, session);
    }
    return INT64_MAX;
}

uint64_t guard_sessions_settled(const struct guard_sessions *sessions)
{
    const struct lapse_guard_session *oldest = TAILQ_FIRST(&sessions->ending);
    return oldest == NULL ? sessions->received : oldest->settled;
}

void guard_sessions_list_grants(struct guard_sessions *sessions)
{
    const struct lapse_guard_session *session;
    struct buf grants;
    uint32_t n = 0;
    TAILQ_FOREACH (session, &sessions->ending, in_ending)
        if (session->unverified == NULL && is_ended_by_earlier_grant(session))
            return; /* That grant may have no group, but its revocation must match the exposure. */
    buf_init(&grants, LIMIT_EXPOSURE_REPORT_BYTES);
    struct wire_writer writer = wire_writer(&grants);
    for (const struct session_group *group = sessions->groups; group != NULL; group = group->hh.next)
        if (++n <= LIMIT_EXPOSURE_GRANTS)
            exposed_grant_put(&writer, FIELD_EXPOSURE_REPORT_OPEN_GRANTS, &(struct exposed_grant){group->grant});
    CHECK(!writer.failed);
    if (sessions->options.reports_exposures && n > 0 && n <= LIMIT_EXPOSURE_GRANTS)
        guard_exposures_list_grants(&sessions->exposures, buf_slice(&grants));
    buf_free(&grants);
}

void guard_sessions_reset(struct guard_sessions *sessions)
{
    struct lapse_guard_session *session;
    sessions->received = 0;
    sessions->has_had_lease = false;
    TAILQ_FOREACH (session, &sessions->ending, in_ending)
        session->settled = 0;
    guard_exposures_reset(&sessions->exposures);
}

/* --- Starting and closing ----------------------------------------------------------------------------------------- */

static size_t strings_size(const struct session_terms *terms)
{
    const struct grant_query *query = terms->query;
    return strlen(terms->description) + 1 + query->subject.len + query->resource.len + query->action.len +
           query->spiffe_id.len + query->certificate_sha256.len + query->address.len + query->token_sha256.len +
           query->key.len + query->requester.len + query->token_login_key.len + terms->grant_resource.len +
           terms->grant_action.len;
}

static struct slice copy_string(char **at, struct slice text)
{
    struct slice copy = slice_of(*at, text.len);
    if (text.len > 0)
        memcpy(*at, text.data, text.len);
    *at += text.len;
    return copy;
}

static void copy_strings(struct lapse_guard_session *session, const struct session_terms *terms)
{
    const struct grant_query *query = terms->query;
    char *at = session->strings;
    session->query = (struct grant_query){.subject = copy_string(&at, query->subject),
                                          .resource = copy_string(&at, query->resource),
                                          .action = copy_string(&at, query->action),
                                          .spiffe_id = copy_string(&at, query->spiffe_id),
                                          .certificate_sha256 = copy_string(&at, query->certificate_sha256),
                                          .address = copy_string(&at, query->address),
                                          .token_sha256 = copy_string(&at, query->token_sha256),
                                          .key = copy_string(&at, query->key),
                                          .requester = copy_string(&at, query->requester),
                                          .token_login_key = copy_string(&at, query->token_login_key)};
    session->grant_resource = copy_string(&at, terms->grant_resource);
    session->grant_action = copy_string(&at, terms->grant_action);
    session->description = strcpy(at, terms->description);
}

struct lapse_guard_session *guard_sessions_begin(struct guard_sessions *sessions, const struct session_grant *grant,
                                                 const struct session_terms *terms, int64_t time_ms)
{
    struct lapse_guard_session *session = mem_calloc(1, sizeof *session + strings_size(terms));
    copy_strings(session, terms);
    session->unrecorded = terms->unrecorded;
    /* Shares depend on the order of arrival, and the predecessor has already applied them. */
    if (!session_share_acquire(sessions, session, terms->restored_id != NULL, time_ms)) {
        free(session);
        return NULL;
    }
    if (terms->restored_id != NULL)
        memcpy(session->id, terms->restored_id, sizeof session->id);
    else if (terms->record_us != 0) /* Each request can be such a session, so avoid the cost of a call into OpenSSL. */
        random_bytes(session->id, sizeof session->id);
    else
        CHECK(RAND_bytes(session->id, sizeof session->id) == 1);
    session->data = terms->data;
    session->pinned = terms->pinned;
    session->is_wide = terms->is_wide;
    session->login_signer = terms->login_signer;
    session->started_ms = time_ms;
    session->token_until_ms = terms->token_until_ms;
    const int64_t until_ms = token_deadline_ms(grant->deadline_ms, terms->token_until_ms);
    schedule_check(sessions, session, until_ms, time_ms);
    if (terms->restored_id != NULL) /* Only the snapshot shows whether an extension makes a warning unnecessary. */
        session->warn_ms =
            token_deadline_ms(max_i64(session->warn_ms, time_ms + GUARD_TAKEOVER_MS), session->token_until_ms);
    SLIST_INIT(&session->links);
    atomic_init(&session->until_ms, until_ms);
    session_group_enter(sessions, grant, session);
    session_index_add(&sessions->index, session);
    sessions->n++;
    if (sessions->options.lists_presenters && query_has_other_presenter(&session->query))
        guard_exposures_add_presenter(&sessions->exposures, session->query.spiffe_id);
    if (!terms->unrecorded && terms->record_us != 0)
        session_report_defer(sessions, session, terms->record_us);
    if (terms->restored_id == NULL) /* Otherwise session_reports_resend_starts reports it. */
        session_report_begin(sessions, session);
    return session;
}

static void free_session(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    struct session_group *group = session->group;
    if (session->phase == SESSION_OPEN)
        decrement_open(sessions, group);
    else if (session->phase == SESSION_ENDING)
        TAILQ_REMOVE(&sessions->ending, session, in_ending);
    if (session->unverified != NULL)
        guard_exposures_remove(&sessions->exposures, session->unverified);
    cancel_callbacks(sessions, session);
    session_record_leave(sessions, session, NULL, 0);
    session_report_unlink(session);
    session_share_release(sessions, session);
    session_links_drop(sessions, session);
    TAILQ_REMOVE(&group->sessions, session, in_group);
    session_group_drop(sessions, group);
    session_index_remove(&sessions->index, session);
    holdings_remove(&sessions->by_subject, session->owner, 1);
    sessions->n--;
    free(session->detail);
    free(session->failure);
    free(session);
}

/* Returns true if another abandoned session (closed without a verified termination) of the same grant loses access
 * whenever this session would. */
static bool is_represented(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    const struct grant_query *own = &session->query;
    const struct lapse_guard_session *other;
    uint32_t n = 0;
    TAILQ_FOREACH (other, &session->group->sessions, in_group) {
        const struct grant_query *query = &other->query;
        if (other == session || !other->is_abandoned || !has_same_credentials(query, own))
            continue;
        /* A session may have no resource, which resource_covers() never matches. */
        const bool is_covered = slice_equal(query->resource, own->resource) ||
                                slice_equal(query->resource, slice_str("*")) ||
                                resource_covers(query->resource, own->resource);
        if (is_covered && SLIST_EMPTY(&session->links))
            return true;
        n++;
    }
    if (n >= LIMIT_GUARD_ABANDONED_PER_GRANT) {
        session_index_remove(&sessions->index, session);
        session->query.resource = slice_str("*");
        session_index_add(&sessions->index, session);
    }
    return false;
}

void guard_sessions_remove(struct guard_sessions *sessions, struct lapse_guard_session *session,
                           const struct lapse_guard_session_result *end, int64_t time_ms)
{
    static const struct lapse_guard_session_result verified;
    static const struct lapse_guard_session_result unsupported = {
        .failure = "the program reported a result that its version of liblapse does not support"};
    if (end == NULL)
        end = &verified;
    else if (HAS_UNKNOWN_MEMBER(end) || (unsigned)end->tool_call_outcome > LAPSE_TOOL_CALL_CANCEL_REQUESTED)
        end = &unsupported;
    const bool has_failed = end->failure != NULL || end->tool_call_outcome == LAPSE_TOOL_CALL_CANCEL_REQUESTED;
    if (has_failed) {
        (void)set_failure(session, end->failure != NULL ? end->failure : GUARD_CANCEL_REQUESTED);
        session_report_deferred(sessions, session);
    }
    session_report_end(sessions, session, end, slice_str(has_failed ? session->failure : ""), time_ms);
    session_record_leave(sessions, session, has_failed ? session->failure : NULL, time_ms);
    session_share_release(sessions, session);
    session->is_abandoned = has_failed && sessions->options.reports_exposures;
    if (session->is_abandoned && session->phase != SESSION_OPEN) {
        mark_unverified(sessions, session);
    } else if (session->is_abandoned && !is_represented(sessions, session)) {
        cancel_callbacks(sessions, session);
        session->data = NULL;
        session->pinned = true;
        session->warn_ms = token_deadline_ms(INT64_MAX, session->token_until_ms);
        return;
    }
    free_session(sessions, session);
}
