/* The guard's API for other threads, apart from checks and uses: waiting, sessions and status. */
#include <errno.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/fair_queue.h"
#include "base/minmax.h"
#include "client/lib/guard/deferred_sessions.h"
#include "client/lib/guard/ending_times.h"
#include "client/lib/guard/guard_thread.h"
#include "client/lib/guard/sessions/guard_shared.h"
#include "client/lib/guard/shared_records.h"
#include "client/lib/guard/view/guard_refusals.h"
#include "client/lib/guard/wide_sessions.h"
#include "proto/grant/identifiers.h"
#include "client/lib/reserved.h"

#define FORKED "a guard cannot be used in a forked process; fork first, then open a guard in each child"

lapse_result guard_may_call(const struct lapse_guard *guard, bool waits, struct lapse_error *error)
{
    if (guard_is_forked(guard))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, FORKED);
    if (client_thread_is_stopped(guard->client->thread))
        return lapse_fail(error, LAPSE_CANCELLED, "the process is exiting");
    if (waits && client_is_own_thread(guard->client))
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "a callback cannot call this blocking function, because it would deadlock; use another thread");
    return lapse_ok();
}

bool guard_reaches_only_one_node(const struct lapse_guard *guard)
{
    return guard->reaches_only_one_node;
}

void guard_defer(struct lapse_guard *guard, struct client_deferred *deferred)
{
    client_thread_schedule(guard->client->thread, deferred);
}

lapse_result lapse_guard_reload(struct lapse_guard *guard, struct lapse_error *error)
{
    bool has_changed = false;
    lapse_result result = guard_may_call(guard, false, error);
    if (lapse_is_ok(result))
        result = link_check_files(guard->client->link, &has_changed, error);
    if (lapse_is_ok(result) || has_changed)
        (void)client_post(guard->client, &guard->reload_task);
    return result;
}

/* --- Waiting ------------------------------------------------------------------------------------------------------ */

static enum lapse_guard_state state_now(const struct lapse_guard *guard)
{
    guard_read_begin();
    enum lapse_guard_state state = guard_view_state(guard_view(guard), guard_now_us(guard));
    guard_read_end();
    return state;
}

static uint64_t revision_now(const struct lapse_guard *guard)
{
    guard_read_begin();
    const struct guard_view *view = guard_view(guard);
    uint64_t revision = view->state.complete ? view->state.revision : 0;
    guard_read_end();
    return revision;
}

lapse_result lapse_guard_wait_ready(struct lapse_guard *guard, uint32_t timeout_ms, struct lapse_error *error)
{
    lapse_result result = guard_may_call(guard, true, error);
    if (!lapse_is_ok(result))
        return result;
    const struct timespec until = clock_moment_after(timeout_ms);
    enum lapse_guard_state state;
    int waited = 0; /* The guard's thread signals `changed` whenever it publishes a new state. */
    guard_mutex_lock(guard);
    while ((state = state_now(guard)) != LAPSE_GUARD_DECIDING && state != LAPSE_GUARD_FENCED && waited != ETIMEDOUT)
        waited = pthread_cond_timedwait(&guard->changed, &guard->lock, &until);
    if (state != LAPSE_GUARD_DECIDING)
        result =
            lapse_fail(error, LAPSE_UNAVAILABLE, "the guard is still %s after %u ms%s%s", lapse_guard_state_name(state),
                       timeout_ms, guard->shared->message[0] == '\0' ? "" : ": ", guard->shared->message);
    guard_mutex_unlock(guard);
    return result;
}

lapse_result lapse_guard_wait_revision(struct lapse_guard *guard, uint64_t revision, uint32_t timeout_ms,
                                       struct lapse_error *error)
{
    lapse_result result = guard_may_call(guard, true, error);
    if (!lapse_is_ok(result))
        return result;
    const struct timespec until = clock_moment_after(timeout_ms);
    uint64_t now;
    int waited = 0;
    guard_mutex_lock(guard);
    while ((now = revision_now(guard)) < revision && waited != ETIMEDOUT)
        waited = pthread_cond_timedwait(&guard->changed, &guard->lock, &until);
    guard_mutex_unlock(guard);
    if (now >= revision)
        return result;
    return lapse_fail(error, LAPSE_DEADLINE_EXCEEDED,
                      "timeout: the guard has revision %llu after %u ms, and has not reached revision %llu",
                      (unsigned long long)now, timeout_ms, (unsigned long long)revision);
}

/* --- Presenters (E10) --------------------------------------------------------------------------------------------- */

GUARD_NEEDS_MUTEX
static bool lacks_presenter(const struct lapse_guard *guard, const struct grant_query *query)
{
    return guard->settings.lists_presenters && query_has_other_presenter(query) &&
           guard_exposures_lacks_presenter(&guard->shared->sessions.exposures, query->spiffe_id);
}

/* Returns true if a grant of another subject allows the query, possibly after a use, and no committed report lists the
 * query's presenter, which is then in `normalized`. A client without such a grant must not fill the list. */
GUARD_NEEDS_MUTEX
static bool needs_listing(const struct lapse_guard *guard, const struct lapse_guard_query *query,
                          struct guard_canonical_query *normalized)
{
    struct lapse_guard_query dry_run = *query;
    struct lapse_guard_decision decision;
    dry_run.dry_run = true;
    guard_read_begin();
    const struct guard_view *view = guard_view(guard);
    const bool is_needed = guard_canonicalize_query(view, query, normalized) &&
                           lacks_presenter(guard, &normalized->query) &&
                           guard_decide(view, &dry_run, guard_now_us(guard), normalized, &decision) != NULL &&
                           query_has_other_presenter(&normalized->query) &&
                           (decision.permit || strcmp(decision.verdict, "USE_REQUIRED") == 0);
    guard_read_end();
    return is_needed;
}

bool guard_list_presenter(struct lapse_guard *guard, const struct lapse_guard_query *query, uint32_t timeout_ms)
{
    struct guard_canonical_query normalized;
    if (!guard->settings.lists_presenters || slice_str(query->spiffe_id).len == 0)
        return true;
    guard_mutex_lock(guard);
    struct guard_exposures *exposures = &guard->shared->sessions.exposures;
    bool is_lacking = needs_listing(guard, query, &normalized);
    if (is_lacking)
        guard_exposures_add_presenter(exposures, normalized.query.spiffe_id);
    guard_mutex_unlock(guard);
    if (!is_lacking)
        return true;
    guard_wake(guard);
    const struct timespec until = clock_moment_after(timeout_ms);
    int waited = timeout_ms == 0 ? ETIMEDOUT : 0;
    guard_mutex_lock(guard);
    while ((is_lacking = guard_exposures_lacks_presenter(exposures, normalized.query.spiffe_id)) && waited != ETIMEDOUT)
        waited = pthread_cond_timedwait(&guard->changed, &guard->lock, &until);
    guard_mutex_unlock(guard);
    return !is_lacking;
}

/* --- Observation (E11) -------------------------------------------------------------------------------------------- */

void guard_set_observation(struct lapse_guard *guard, const struct exposure_report *report)
{
    guard_mutex_lock(guard);
    guard_exposures_set_observation(&guard->shared->sessions.exposures, report);
    guard_mutex_unlock(guard);
    guard_wake(guard);
}

/* --- Sessions ----------------------------------------------------------------------------------------------------- */

/* Assigns a permitted use to a session that is about to start. Returns false if this guard has consumed the grant's
 * last use, and all uses belong to other sessions. `retainer` may be NULL. */
static bool assign_use(struct guard_retainer *retainer, const struct lapse_guard_session_options *options)
{
    if (retainer == NULL || options->query.dry_run || options->query.identity_only || options->adopts)
        return true;
    if (retainer->n_unstarted == 0)
        return !retainer->has_last_use;
    retainer->n_unstarted--;
    return true;
}

/* The options of a new session that lapse_guard_session_options lacks. */
struct session_traits {
    uint32_t delay_ms;              /* See guard_session_begin_deferred. */
    bool is_wide;                   /* See guard_session_begin_wide. */
    struct guard_position admitted; /* See guard_session_begin_since. */
    bool follows_check;             /* An earlier check has chosen the grant, which may have ended since. */
};

/* Returns true if a new session needs a slow search for its grant, and then sets the owner of its subject. */
static bool needs_slow_search(const struct guard_view *view, const struct lapse_guard_session_options *options,
                              int64_t now_us, uint32_t *owner)
{
    struct guard_canonical_query normalized;
    if (options->grant != NULL || options->query.token_sha256.len > 0 ||
        !guard_canonicalize_query(view, &options->query, &normalized) ||
        !guard_cache_is_slow(view->cache, &normalized.query, guard_state_time_ms(&view->state, now_us)))
        return false;
    *owner = fair_queue_owner(normalized.query.subject);
    return true;
}

static bool has_ended(const struct lapse_guard_decision *decision)
{
    return strcmp(decision->verdict, "NO_GRANT") == 0 ||
           strcmp(decision->verdict, grant_verdict_name(GRANT_PAST_DEADLINE)) == 0;
}

/* Returns whether a lifted lock terminates a session that was admitted at `admitted` (guard_missed_locks.c). */
GUARD_NEEDS_MUTEX
static bool is_denied_by_missed_lock(const struct lapse_guard *guard, const struct guard_view *view,
                                     const struct grant_query *query, struct guard_position admitted)
{
    const struct guard_missed_locks *missed = &guard->shared->current.missed;
    const struct guard_position since = admitted.epoch != 0 ? admitted : missed->settled;
    const uint64_t revision = since.epoch == view->state.known.epoch ? since.revision : 0;
    return missed->dropped_revision > revision ||
           (missed->lifted != NULL && guard_locks_deny_after(missed->lifted, query, revision));
}

/* `retainer` is the retainer of the grant `named`, or NULL. */
GUARD_NEEDS_MUTEX
static lapse_result start_session(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                  struct grant_id named, struct guard_retainer *retainer, struct session_traits traits,
                                  struct lapse_guard_decision *decision, struct lapse_guard_session **out,
                                  struct lapse_error *error)
{
    struct guard_canonical_query normalized;
    struct lapse_guard_decision decided;
    struct lapse_guard_session *session = NULL;
    if (guard->shared->is_leaving)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "the enforcement point is restarting; retry");
    /* Use the current cache and locks, which may not be published yet, so that the session cannot miss
     * a revocation that is being applied. */
    int64_t now_us = guard_now_us(guard);
    guard_read_begin();
    struct guard_view view = *guard_view(guard);
    view.cache = guard->shared->current.cache;
    view.locks = guard->shared->current.lock_set;
    view.members = guard->shared->current.members;
    uint32_t owner = 0;
    const bool is_slow = needs_slow_search(&view, options, now_us, &owner);
    const int64_t began_us = is_slow ? clock_boot_us() : 0;
    if (is_slow && !session_share_has_time(&guard->shared->sessions, owner, SESSION_WORK_START, began_us)) {
        guard_read_end();
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "the subject has exhausted its share of the guard's time; retry later, or finish its "
                          "duplicate grants");
    }
    const struct guard_entry *entry =
        options->grant == NULL ? guard_decide(&view, &options->query, now_us, &normalized, &decided)
                               : guard_decide_under(&view, &options->query, named, now_us, &normalized, &decided);
    if (traits.follows_check && options->grant != NULL && !options->pinned && !options->adopts && has_ended(&decided)) {
        entry = guard_decide(&view, &options->query, now_us, &normalized, &decided);
        retainer = NULL;
    }
    guard_read_end();
    if (is_slow)
        session_share_charge(&guard->shared->sessions, owner, SESSION_WORK_START, began_us);
    if (decided.permit && options->adopts &&
        is_denied_by_missed_lock(guard, &view, &normalized.query, traits.admitted)) {
        decided.permit = false;
        decided.verdict = grant_verdict_name(GRANT_LOCKED);
        decided.valid_for_ms = decided.deadline_ms = 0;
    }
    if (decided.permit && !options->adopts && lacks_presenter(guard, &normalized.query)) {
        /* The grant has arrived, or the guard has registered again, since the caller's guard_list_presenter. */
        guard_exposures_add_presenter(&guard->shared->sessions.exposures, normalized.query.spiffe_id);
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "the cluster has not yet recorded the client's SPIFFE ID; retry");
    }
    if (decided.permit && !assign_use(retainer, options)) {
        decided.permit = false;
        decided.verdict = grant_verdict_name(GRANT_USED_UP);
        decided.valid_for_ms = decided.deadline_ms = 0;
    }
    const bool adopts_denied = options->adopts && !decided.permit &&
                               guard_view_state(&view, now_us) == LAPSE_GUARD_DECIDING &&
                               strcmp(decided.verdict, "BAD_VALUE") != 0;
    if (decided.permit || adopts_denied) {
        const struct session_time now = guard_session_time(guard);
        if (traits.is_wide)
            normalized.query.resource = slice_of(entry->text + entry->subject_len, entry->resource_len);
        struct session_terms terms = {.query = &normalized.query,
                                      .description = options->description == NULL ? "" : options->description,
                                      .data = options->data,
                                      .login_signer = options->query.login_signer,
                                      .pinned = options->pinned,
                                      .is_wide = traits.is_wide,
                                      .unrecorded = options->unrecorded || adopts_denied,
                                      .record_us = traits.delay_ms == 0 ? 0 : now.us + traits.delay_ms * 1000LL};
        struct session_grant grant = {.id = named};
        if (adopts_denied)
            entry = guard_cache_get(guard->shared->current.cache, named);
        else
            CHECK(lapse_is_ok(grant_id_parse(slice_str(entry->id), &grant.id)));
        grant.deadline_ms =
            entry != NULL ? guard_cache_get(guard->shared->current.cache, grant.id)->deadline_ms : now.ms;
        if (entry != NULL && entry->token_len > 0)
            terms.token_until_ms = guard_cache_token_until_ms(guard->shared->current.cache, grant.id);
        if (entry != NULL && options->query.identity_only)
            guard_entry_get_access(entry, &terms.grant_resource, &terms.grant_action);
        session = guard_sessions_begin(&guard->shared->sessions, &grant, &terms, now.ms);
        if (session == NULL)
            return lapse_fail(
                error, LAPSE_RESOURCE_EXHAUSTED,
                "too many sessions of this subject are open or not yet reported to the cluster; retry later");
        session->guard = guard;
        /* An unrecorded session without a use of its own only observes the grant, and may last as long as the grant. */
        if (retainer != NULL && retainer->has_last_use && !(options->unrecorded && options->query.dry_run))
            session->retainer = guard_retainers_acquire(&guard->shared->retainers, named);
        session->is_leftover = adopts_denied;
        if (adopts_denied)
            guard_sessions_end_one(&guard->shared->sessions, session,
                                   strcmp(decided.verdict, "LOCKED") == 0 ? "LOCKED" : "ENDED", &now);
    }
    *decision = decided;
    *out = session;
    return lapse_ok();
}

/* Returns true if the guard's thread checks its deferred sessions, and therefore all deadlines, well before the cluster
 * time `due_ms`. The factor 2 covers the drift of the clocks. */
GUARD_NEEDS_MUTEX
static bool is_checked_before(const struct lapse_guard *guard, int64_t due_ms)
{
    const int64_t check_us = guard->shared->sessions.record_check_us;
    if (check_us == INT64_MAX)
        return false;
    const struct session_time now = guard_session_time(guard);
    return now.ms + 2 * (max_i64(check_us - now.us, 0) / 1000 + 1) < due_ms;
}

static lapse_result begin_session(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                  struct session_traits traits, struct lapse_guard_decision *decision,
                                  struct lapse_guard_session **session, struct lapse_error *error)
{
    struct grant_id grant = {{0}};
    lapse_result result = guard_may_call(guard, false, error);
    if (!lapse_is_ok(result))
        return result;
    if (HAS_UNKNOWN_MEMBER(options) || HAS_UNKNOWN_MEMBER(&options->query))
        return reject_unknown_member("options", error);
    if (options->grant != NULL && !lapse_is_ok(grant_id_parse(slice_str(options->grant), &grant)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "grant: invalid grant ID");
    if (options->adopts && (options->grant == NULL || guard->callbacks.on_terminate_session == NULL))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "adopts: requires `grant` and the callback on_terminate_session");
    if (options->query.identity_only && options->query.token_sha256.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "identity_only: a session requires a token, which identifies its grant");
    result = printable_validate(slice_str(options->description), LIMIT_SESSION_DESCRIPTION, "description", error);
    if (!lapse_is_ok(result))
        return result;
    guard_mutex_lock(guard);
    const int64_t due_ms = guard_sessions_due_ms(&guard->shared->sessions),
                  record_check_us = guard->shared->sessions.record_check_us;
    const bool is_retained = guard_retainers_contain(&guard->shared->retainers, grant);
    struct guard_retainer *retainer = is_retained ? guard_retainers_acquire(&guard->shared->retainers, grant) : NULL;
    result = start_session(guard, options, grant, retainer, traits, decision, session, error);
    if (is_retained)
        guard_retainers_release(&guard->shared->retainers, retainer, false, guard_now_us(guard));
    const int64_t new_due_ms = guard_sessions_due_ms(&guard->shared->sessions);
    const bool sooner = (new_due_ms < due_ms && !is_checked_before(guard, new_due_ms)) ||
                        guard->shared->sessions.record_check_us < record_check_us;
    guard_mutex_unlock(guard);
    if (is_retained)
        guard_wake(guard);
    if (!lapse_is_ok(result))
        return result;
    guard_decided(guard, &options->query, decision);
    /* An application may start an unrecorded or deferred session for every request, so avoid waking the guard's
     * thread for such sessions. */
    if (*session != NULL && (sooner || (!options->unrecorded && traits.delay_ms == 0) || options->adopts))
        guard_wake(guard);
    return result;
}

lapse_result lapse_guard_session_begin(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                       struct lapse_guard_decision *decision, struct lapse_guard_session **session,
                                       struct lapse_error *error)
{
    return begin_session(guard, options, (struct session_traits){0}, decision, session, error);
}

lapse_result guard_session_begin_since(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                       struct guard_position admitted, struct lapse_guard_decision *decision,
                                       struct lapse_guard_session **session, struct lapse_error *error)
{
    const struct session_traits traits = {.admitted = admitted, .follows_check = true};
    return begin_session(guard, options, traits, decision, session, error);
}

lapse_result guard_session_begin_deferred(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                          uint32_t delay_ms, struct lapse_guard_decision *decision,
                                          struct lapse_guard_session **session, struct lapse_error *error)
{
    const struct session_traits traits = {.delay_ms = delay_ms, .follows_check = true};
    return begin_session(guard, options, traits, decision, session, error);
}

lapse_result guard_session_begin_wide(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                      struct lapse_guard_decision *decision, struct lapse_guard_session **session,
                                      struct lapse_error *error)
{
    CHECK(!options->adopts);
    const struct session_traits traits = {.is_wide = true, .follows_check = true};
    return begin_session(guard, options, traits, decision, session, error);
}

void guard_session_retain_grant(struct lapse_guard_session *session)
{
    struct lapse_guard *guard = session->guard;
    if (guard_is_forked(guard))
        return;
    guard_mutex_lock(guard);
    if (session->retainer == NULL)
        session->retainer = guard_retainers_acquire(&guard->shared->retainers, session->group->grant);
    guard_mutex_unlock(guard);
}

void guard_session_record(struct lapse_guard_session *session)
{
    struct lapse_guard *guard = session->guard;
    if (guard_is_forked(guard))
        return;
    guard_mutex_lock(guard);
    session_report_deferred(&guard->shared->sessions, session);
    guard_mutex_unlock(guard);
    guard_wake(guard);
}

void guard_session_list(struct lapse_guard_session *session)
{
    struct lapse_guard *guard = session->guard;
    if (guard_is_forked(guard))
        return;
    guard_mutex_lock(guard);
    const struct guard_sessions *sessions = &guard->shared->sessions;
    const uint32_t n_reports = sessions->n_reports, n_unlisted = sessions->n_unlisted;
    session_record_join(&guard->shared->sessions, session);
    const bool must_wake = sessions->n_reports != n_reports || (sessions->n_unlisted == 0) != (n_unlisted == 0);
    guard_mutex_unlock(guard);
    if (must_wake)
        guard_wake(guard);
}

void guard_session_finish_record(struct lapse_guard_session *session, const struct lapse_guard_session_result *result)
{
    struct lapse_guard *guard = session->guard;
    if (guard_is_forked(guard))
        return;
    guard_mutex_lock(guard);
    if (session->barrier == 0 && result->companion != NULL)
        session->barrier = result->companion->barrier;
    session_report_end(&guard->shared->sessions, session, result,
                       session_text(result->failure, LIMIT_RECEIPT_REASON, false), guard_session_time(guard).ms);
    session_share_release(&guard->shared->sessions, session);
    guard_mutex_unlock(guard);
    guard_wake(guard);
}

void *lapse_guard_session_data(const struct lapse_guard_session *session)
{
    return session->data;
}

/* If the session's time has expired before the guard's thread has noticed, this function starts the termination
 * itself. */
bool lapse_guard_session_is_valid(struct lapse_guard_session *session)
{
    struct lapse_guard *guard = session->guard;
    int64_t now_us = guard_now_us(guard);
    if (guard_is_forked(guard))
        return false;
    guard_read_begin();
    const struct guard_view *view = guard_view(guard);
    bool in_time = guard_state_time_ms(&view->state, now_us) < atomic_load(&session->until_ms) &&
                   guard_view_end_reason(view, now_us) == NULL;
    guard_read_end();
    if (in_time || atomic_load(&session->until_ms) == 0)
        return in_time;
    guard_mutex_lock(guard);
    guard_end_overdue(guard);
    guard_mutex_unlock(guard);
    guard_wake(guard);
    return atomic_load(&session->until_ms) != 0;
}

void lapse_guard_session_get_status(struct lapse_guard_session *session, struct lapse_guard_session_status *status)
{
    struct lapse_guard *guard = session->guard;
    *status = (struct lapse_guard_session_status){.end_reason = "FAILED"};
    if (guard_is_forked(guard))
        return;
    guard_mutex_lock(guard);
    status->end_reason = session->reason;
    if (session->reason == NULL) {
        const int64_t left_ms =
            guard_sessions_last_deadline_ms(&guard->shared->sessions, session) - guard_session_time(guard).ms;
        /* Convert to local time: the upper bound of cluster time advances 49 ms per 48 ms, to allow for clock drift. */
        status->left_ms = max_i64(left_ms - left_ms / 49, 0);
    }
    guard_mutex_unlock(guard);
}

bool lapse_guard_session_move(struct lapse_guard_session *session, const char *grant)
{
    struct lapse_guard *guard = session->guard;
    struct session_grant target;
    if (guard_is_forked(guard) || !lapse_is_ok(grant_id_parse(slice_str(grant), &target.id)))
        return false;
    guard_mutex_lock(guard);
    const struct session_time now = guard_session_time(guard);
    const int64_t until_ms = atomic_load(&session->until_ms), began_us = clock_boot_us();
    const struct guard_entry *entry = guard_cache_get(guard->shared->current.cache, target.id);
    const bool is_extension = guard_cache_extends(guard->shared->current.cache, target.id, session->group->grant);
    const bool may_move =
        session->query.token_sha256.len == 0
            ? is_extension || guard->shared->sessions.has_had_lease
            : is_extension && guard_cache_continues_token(guard->shared->current.cache, target.id, &session->query,
                                                          guard_has_unlisted_presenter(guard, session));
    const bool moves = entry != NULL && may_move && now.ms < until_ms && entry->deadline_ms > until_ms &&
                       entry->max_uses == 0 && guard_entry_allows(entry, &session->query, now.ms) == GRANT_ALLOWS &&
                       session_share_admit_move(&guard->shared->sessions, session, now.us);
    if (moves) {
        target.deadline_ms = entry->deadline_ms;
        guard_sessions_move(&guard->shared->sessions, session, &target, true, now.ms);
        session_share_charge(&guard->shared->sessions, session->owner, SESSION_WORK_MOVE, began_us);
    }
    guard_mutex_unlock(guard);
    guard_wake(guard);
    return moves;
}

GUARD_NEEDS_MUTEX
static void remove_session(struct lapse_guard_session *session, const struct lapse_guard_session_result *end,
                           const struct session_time *now)
{
    struct lapse_guard *guard = session->guard;
    guard_retainers_release(&guard->shared->retainers, session->retainer, false, now->us);
    session->retainer = NULL;
    guard_sessions_remove(&guard->shared->sessions, session, end, now->ms);
}

void lapse_guard_session_close(struct lapse_guard_session *session, const struct lapse_guard_session_result *end)
{
    struct lapse_guard *guard = session->guard;
    if (guard_is_forked(guard))
        return;
    struct lapse_guard_session *companion = end == NULL ? NULL : end->companion;
    guard_mutex_lock(guard);
    while (guard->shared->calling != NULL &&
           (guard->shared->calling == session || guard->shared->calling == companion) &&
           !client_is_own_thread(guard->client) &&
           client_thread_wait(guard->client->thread, &guard->changed, &guard->lock))
        continue;
    const struct session_time now = guard_session_time(guard);
    if (session->phase != SESSION_OPEN)
        histogram_add(&guard_termination_times, now.us - session->ending_us);
    if (session->record_us <= now.us) /* The guard's thread may be late. */
        session_report_deferred(&guard->shared->sessions, session);
    bool must_wake = !session->unrecorded || session->phase != SESSION_OPEN || end != NULL ||
                     session->retainer != NULL || session->record != NULL || session->is_unlisted;
    if (companion != NULL) {
        session->barrier = companion->barrier = session->barrier != 0 ? session->barrier : companion->barrier;
        remove_session(companion, end, &now);
    }
    remove_session(session, end, &now);
    guard_mutex_unlock(guard);
    if (must_wake)
        guard_wake(guard);
}

void lapse_guard_session_failed(struct lapse_guard_session *session, const char *reason)
{
    struct lapse_guard *guard = session->guard;
    if (guard_is_forked(guard))
        return;
    guard_mutex_lock(guard);
    guard_sessions_fail(&guard->shared->sessions, session, reason);
    guard_mutex_unlock(guard);
    guard_wake(guard);
}

void lapse_guard_scan_complete(struct lapse_guard *guard)
{
    if (guard_is_forked(guard))
        return;
    guard_mutex_lock(guard);
    guard_exposures_complete_scan(&guard->shared->sessions.exposures, guard_now_us(guard));
    guard_mutex_unlock(guard);
    guard_wake(guard);
}

void lapse_guard_record_use(struct lapse_guard *guard, const char *grant)
{
    struct grant_id id;
    if (guard_is_forked(guard) || !lapse_is_ok(grant_id_parse(slice_str(grant), &id)))
        return;
    guard_mutex_lock(guard);
    bool is_held = guard_cache_get(guard->shared->current.cache, id) != NULL;
    int64_t time_ms = guard_session_time(guard).ms;
    guard_mutex_unlock(guard);
    if (is_held)
        guard_tally_add(guard->tally, id, time_ms);
}

/* --- Status ------------------------------------------------------------------------------------------------------- */

void lapse_guard_set_problem(struct lapse_guard *guard, const char *problem)
{
    struct slice text = session_text(problem, LIMIT_POINT_PROBLEM, false);
    if (guard_is_forked(guard))
        return;
    if (text.len == 0 && problem != NULL && problem[0] != '\0')
        text = slice_str("the reported reason is not one line of text");
    guard_mutex_lock(guard);
    CHECK(slice_to_cstr(text, guard->shared->problem, sizeof guard->shared->problem));
    guard_mutex_unlock(guard);
}

void guard_note_overload(struct lapse_guard *guard, const char *capacity)
{
    guard_mutex_lock(guard);
    session_share_note_overload(&guard->shared->sessions, capacity, guard_session_time(guard).ms);
    guard_mutex_unlock(guard);
}

bool guard_take_excess_subject(struct lapse_guard *guard, char subject[LIMIT_SUBJECT + 1])
{
    guard_mutex_lock(guard);
    memcpy(subject, guard->shared->sessions.excess_subject, sizeof guard->shared->sessions.excess_subject);
    guard->shared->sessions.excess_subject[0] = '\0';
    guard_mutex_unlock(guard);
    return subject[0] != '\0';
}

void lapse_guard_get_status(struct lapse_guard *guard, struct lapse_guard_status *status)
{
    static _Thread_local char message[LAPSE_ERROR_MESSAGE_SIZE], endpoint[LINK_ENDPOINT_SIZE];
    *status = (struct lapse_guard_status){.message = message, .endpoint = endpoint};
    int64_t now_us = guard_now_us(guard);
    guard_read_begin();
    const struct guard_view *view = guard_view(guard);
    status->state = guard_view_state(view, now_us);
    status->epoch = view->state.epoch;
    status->revision = view->state.revision;
    status->staleness_ms = guard_state_staleness_ms(&view->state, now_us);
    status->valid_for_ms = guard_state_valid_for_ms(&view->state, now_us);
    if (view->lease_expiry_us != 0 && guard_view_end_reason(view, now_us) == NULL)
        status->sessions_valid_for_ms = (guard_view_sessions_until_us(view) - now_us) / 1000;
    guard_read_end();
    for (uint32_t i = 0; i < GUARD_THREAD_SLOTS; i++) {
        status->checks_permitted += atomic_load_explicit(&guard->counts[i].permitted, memory_order_relaxed);
        status->checks_denied += atomic_load_explicit(&guard->counts[i].denied, memory_order_relaxed);
    }
    if (guard_is_forked(guard)) {
        (void)snprintf(message, sizeof message, "%s", FORKED);
        return;
    }
    guard_mutex_lock(guard);
    /* Grants that did not fit into the cache are denied. This message takes precedence over all others. */
    uint64_t refused = guard_cache_refused(guard->shared->current.cache);
    if (refused > 0)
        (void)snprintf(message, LAPSE_ERROR_MESSAGE_SIZE,
                       "grants that are denied because the cache is full: %llu; the limit is %u, so raise grants_max",
                       (unsigned long long)refused, guard->settings.grants_max);
    else
        (void)snprintf(message, LAPSE_ERROR_MESSAGE_SIZE, "%s", guard->shared->message);
    memcpy(endpoint, guard->shared->endpoint, sizeof endpoint);
    status->grants = guard_cache_grants(guard->shared->current.cache);
    status->sessions = guard->shared->sessions.n;
    status->has_unreported_exposures =
        guard->shared->sessions.exposures.committed.version != guard->shared->sessions.exposures.version ||
        guard->shared->sessions.exposures.committed.truncated;
    status->resyncs = guard->shared->resyncs;
    status->reconnects = guard->shared->reconnects;
    status->registrations = guard->shared->registrations;
    status->history_rejected = guard->shared->history_rejected;
    status->is_locked = guard->shared->is_locked;
    guard_mutex_unlock(guard);
}

void guard_record_termination(struct lapse_guard_session *session, const char *reason, bool is_observed)
{
    const struct guard_denial denial = {.subject = session->query.subject,
                                        .resource = session->query.resource,
                                        .action = session->query.action,
                                        .reason = slice_str(reason),
                                        .is_observed = is_observed,
                                        .is_termination = true};
    guard_refusals_count(session->guard->refusals, &denial, guard_now_us(session->guard));
}
