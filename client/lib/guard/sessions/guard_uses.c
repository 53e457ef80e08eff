/* Grants with `max_uses`. The store counts their uses, so each use, or each share of several uses, costs a round trip.
 *
 *   lapse_guard_use: a share remains --> take one use from it
 *                    none remains    --> wait in `uses` --> guard_send_due sends it --> WriteResult
 *                                    --> the caller resumes, and tries the next grant after a denial
 *
 * A share is stored in the cache entry, where callers decrement it without the mutex. A consumed use is still permitted
 * if the grant has become exhausted meanwhile, because it was one of the grant's uses. It is denied if the grant was
 * removed for any other reason.
 *
 * The exhaustion can arrive long before the use's result, especially on the second stream. A later revocation has no
 * event for that grant, so the guard confirms nothing from the exhaustion on until the use is decided (G5).
 *
 * A guard that tracks sessions exhausts a grant with a separate request, which has no caller (guard_retainers.h). */
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/lib/guard/limits.h"
#include "client/lib/guard/sessions/guard_shared.h"
#include "proto/grant/patterns.h"
#include "proto/grant/use.h"

#define USE_TIMEOUT_DEFAULT_MS 10000
#define RETRY_US 50000 /* Retry delay after a transient error. */
/* A use delays confirmations for at most the lease divided by this number. After a whole lease, the leader would report
 * the point as FAILED. */
#define CONFIRMATION_LEASE_DIVISOR 2

/* --- The list of uses --------------------------------------------------------------------------------------------- */

GUARD_NEEDS_MUTEX
static struct guard_use *add_use(struct lapse_guard *guard, struct grant_id grant, uint32_t count)
{
    struct guard_use *use = mem_alloc(sizeof *use);
    *use = (struct guard_use){
        .grant = grant, .count = count, .permit_by_us = INT64_MAX, .settled = UINT64_MAX, .has_caller = count > 0};
    if (guard->settings.retains_grants)
        use->retainer = guard_retainers_acquire(&guard->shared->retainers, grant);
    lapse_request_id_generate(use->request_id);
    clock_condition_init(&use->changed);
    TAILQ_INSERT_TAIL(&guard->shared->uses, use, entry);
    guard->shared->n_uses += count > 0;
    guard->shared->n_exhaustions += count == 0;
    return use;
}

GUARD_NEEDS_MUTEX
static void remove_use(struct lapse_guard *guard, struct guard_use *use)
{
    guard_retainers_release(&guard->shared->retainers, use->retainer, use->count == 0, guard_now_us(guard));
    TAILQ_REMOVE(&guard->shared->uses, use, entry);
    guard->shared->n_uses -= use->count > 0;
    guard->shared->n_exhaustions -= use->count == 0;
    CHECK(pthread_cond_destroy(&use->changed) == 0);
    free(use);
}

GUARD_UNSHARED
void guard_uses_free(struct lapse_guard *guard)
{
    for (struct guard_use *next, *use = TAILQ_FIRST(&guard->shared->uses); use != NULL; use = next) {
        next = TAILQ_NEXT(use, entry);
        remove_use(guard, use);
    }
    guard_retainers_free(&guard->shared->retainers);
}

/* --- The caller's thread ------------------------------------------------------------------------------------------ */

static bool share_take(const struct guard_entry *entry)
{
    _Atomic(uint32_t) *share = guard_entry_share(entry);
    uint32_t left = atomic_load_explicit(share, memory_order_relaxed);
    while (left > 0)
        if (atomic_compare_exchange_weak(share, &left, left - 1))
            return true;
    return false;
}

/* The data of the grant that is still needed after the read section. */
struct wanted {
    struct grant_id grant;
    uint32_t count; /* The number of uses to consume. */
    int64_t deadline_ms;
    char requester[LIMIT_PRINCIPAL + 1]; /* The principal that requested a token's grant, as in struct grant_query. */
    uint8_t token_login_key[LOGIN_KEY_BYTES];
    size_t token_login_len;
};

static void permit_use(const struct guard_view *view, int64_t deadline_ms, int64_t now_us,
                       struct lapse_guard_decision *decision)
{
    int64_t left_ms = deadline_ms - guard_state_time_ms(&view->state, now_us);
    decision->permit = true;
    decision->verdict = "ALLOWS";
    decision->deadline_ms = deadline_ms;
    decision->valid_for_ms = min_i64(left_ms, guard_state_valid_for_ms(&view->state, now_us));
}

/* Records that a session may follow a use that was taken from a share. */
static void expect_session(struct lapse_guard *guard, struct grant_id grant)
{
    guard_mutex_lock(guard);
    const int64_t now_us = guard_now_us(guard);
    struct guard_retainer *retainer = guard_retainers_acquire(&guard->shared->retainers, grant);
    guard_retainer_expect_session(retainer, now_us);
    guard_retainers_release(&guard->shared->retainers, retainer, false, now_us);
    guard_mutex_unlock(guard);
}

/* Decides from the cache. Returns true if the decision is final, and false if a use of `wanted` must be consumed
 * first. Unless `tried` is NULL, it ignores the counted grants up to that position. */
static bool decide_locally(struct lapse_guard *guard, const struct lapse_guard_query *query,
                           const struct guard_cursor *tried, struct lapse_guard_decision *decision,
                           struct wanted *wanted)
{
    int64_t now_us = guard_now_us(guard);
    struct guard_canonical_query normalized;
    guard_read_begin();
    const struct guard_view *view = guard_view(guard);
    const struct guard_entry *entry = guard_decide(view, query, now_us, &normalized, decision);
    bool counted = entry != NULL && !decision->permit && strcmp(decision->verdict, "USE_REQUIRED") == 0;
    if (counted && tried != NULL) {
        entry = guard_cache_find_next_counted(view->cache, &normalized.query, guard_state_time_ms(&view->state, now_us),
                                              tried);
        counted = entry != NULL;
        if (counted)
            memcpy(decision->grant, entry->id, sizeof decision->grant);
    }
    if (counted && share_take(entry)) {
        permit_use(view, entry->deadline_ms, now_us, decision);
        guard_tally_count(guard->tally, entry, guard_state_time_ms(&view->state, now_us));
    }
    if (counted) {
        /* A share never includes the last use, because a grant without uses denies the rest of the share. */
        const int64_t n_spare = (int64_t)entry->max_uses - entry->uses - 1;
        wanted->count = guard->settings.use_share <= n_spare ? guard->settings.use_share : 1;
        wanted->deadline_ms = entry->deadline_ms;
        CHECK(slice_to_cstr(normalized.query.requester, wanted->requester, sizeof wanted->requester));
        CHECK(lapse_is_ok(grant_id_parse(slice_str(entry->id), &wanted->grant)));
        wanted->token_login_len = normalized.query.token_login_key.len;
        if (wanted->token_login_len > 0)
            memcpy(wanted->token_login_key, normalized.query.token_login_key.data, wanted->token_login_len);
    }
    guard_read_end();
    if (counted && decision->permit && guard->settings.retains_grants)
        expect_session(guard, wanted->grant);
    return !counted || decision->permit;
}

/* Completes the decision after the use was consumed. It checks the guard's state, the locks and the grant again. The
 * mutex keeps the guard from confirming a revision meanwhile. */
GUARD_NEEDS_MUTEX
static void decide_after(struct lapse_guard *guard, const struct guard_use *use, const struct lapse_guard_query *query,
                         const struct wanted *wanted, struct lapse_guard_decision *decision)
{
    int64_t now_us = guard_now_us(guard);
    struct guard_canonical_query normalized;
    guard_read_begin();
    const struct guard_view *view = guard_view(guard);
    enum lapse_guard_state state = guard_view_state(view, now_us);
    bool is_named = guard_canonicalize_query(view, query, &normalized);
    if (normalized.query.subject.len == 0)
        normalized.query.subject = slice_str(decision->subject);
    normalized.query.requester = slice_str(wanted->requester);
    normalized.query.token_login_key = slice_of(wanted->token_login_key, wanted->token_login_len);
    decision->epoch = view->state.epoch;
    decision->revision = view->state.revision;
    decision->staleness_ms = guard_state_staleness_ms(&view->state, now_us);
    if (state != LAPSE_GUARD_DECIDING)
        decision->verdict = lapse_guard_state_name(state);
    else if (!is_named || guard_is_locked(view, &normalized.query))
        decision->verdict = grant_verdict_name(GRANT_LOCKED);
    else if (use->ended || now_us >= use->permit_by_us)
        decision->verdict = "NO_GRANT";
    else if (guard_state_time_ms(&view->state, now_us) >= wanted->deadline_ms)
        decision->verdict = grant_verdict_name(GRANT_PAST_DEADLINE);
    else
        permit_use(view, wanted->deadline_ms, now_us, decision);
    int64_t time_ms = guard_state_time_ms(&view->state, now_us);
    guard_read_end();
    if (decision->permit)
        guard_tally_add(guard->tally, wanted->grant, time_ms);
    if (decision->permit && use->retainer != NULL)
        guard_retainer_expect_session(use->retainer, now_us);
}

GUARD_NEEDS_MUTEX
static void wait_done(struct lapse_guard *guard, struct guard_use *use, const struct timespec *until)
{
    int waited = 0;
    while (!use->done && waited == 0)
        waited = pthread_cond_timedwait(&use->changed, &guard->lock, until);
    if (use->done)
        return;
    if (use->ever_sent)
        (void)lapse_fail(&use->outcome, LAPSE_DEADLINE_EXCEEDED,
                         "timeout waiting for the cluster; it is unknown whether the use was consumed");
    else
        (void)lapse_fail(&use->outcome, LAPSE_UNAVAILABLE, "timeout connecting to the cluster%s%s",
                         guard->shared->message[0] == '\0' ? "" : ": ", guard->shared->message);
}

/* Consumes `wanted->count` uses at the cluster, and completes the decision if that succeeds. Returns OK, the store's
 * rejection, or an error that leaves the outcome unknown. */
static lapse_result consume_uses(struct lapse_guard *guard, const struct lapse_guard_query *query,
                                 const struct wanted *wanted, const struct timespec *until,
                                 struct lapse_guard_decision *decision, struct lapse_error *error)
{
    guard_mutex_lock(guard);
    struct guard_use *use =
        guard->shared->n_uses < LIMIT_GUARD_USES ? add_use(guard, wanted->grant, wanted->count) : NULL;
    guard_mutex_unlock(guard);
    if (use == NULL)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "%u uses are already waiting for the cluster; retry later",
                          LIMIT_GUARD_USES);
    guard_wake(guard);
    guard_mutex_lock(guard);
    wait_done(guard, use, until);
    const lapse_result result = lapse_failed(use->outcome.code);
    if (lapse_is_ok(result))
        decide_after(guard, use, query, wanted, decision);
    else if (error != NULL)
        *error = use->outcome;
    /* A late result may still report the last use, after which this guard has to exhaust the grant. */
    use->has_caller = false;
    if (use->done || !use->sent || use->retainer == NULL)
        remove_use(guard, use);
    guard_mutex_unlock(guard);
    guard_wake(guard);
    return result;
}

static lapse_result use_counted(struct lapse_guard *guard, const struct lapse_guard_query *query, struct wanted *wanted,
                                const struct timespec *until, struct lapse_guard_decision *decision,
                                struct lapse_error *error)
{
    lapse_result result = consume_uses(guard, query, wanted, until, decision, error);
    /* The guard requests several uses in advance (`use_share`). If fewer remain, the store consumes none and returns
     * RESOURCE_EXHAUSTED, so retry with one use. */
    if (wanted->count > 1 && (result.code == LAPSE_RESOURCE_EXHAUSTED || result.code == LAPSE_FAILED_PRECONDITION)) {
        wanted->count = 1;
        result = consume_uses(guard, query, wanted, until, decision, error);
    }
    /* A rejection by the store is a denial. Other errors are returned to the caller. */
    if (result.code != LAPSE_FAILED_PRECONDITION && result.code != LAPSE_NOT_FOUND)
        return result;
    decision->verdict = result.code == LAPSE_NOT_FOUND ? "NO_GRANT" : grant_verdict_name(GRANT_USED_UP);
    return lapse_ok();
}

/* Tries each of the subject's counted grants once, starting with `wanted`. Concurrent callers choose the same grant,
 * and the rejection of a use can arrive before the event that shows the cause. A token is valid for only one grant. */
static lapse_result use_any_counted(struct lapse_guard *guard, const struct lapse_guard_query *query,
                                    struct wanted *wanted, uint32_t timeout_ms, struct lapse_guard_decision *decision,
                                    struct lapse_error *error)
{
    const struct timespec until = clock_moment_after(timeout_ms == 0 ? USE_TIMEOUT_DEFAULT_MS : timeout_ms);
    for (;;) {
        const lapse_result result = use_counted(guard, query, wanted, &until, decision, error);
        if (!lapse_is_ok(result) || decision->permit || query->token_sha256.len > 0)
            return result;
        struct lapse_guard_decision next;
        struct guard_cursor tried = {.deadline_ms = wanted->deadline_ms};
        grant_id_format(wanted->grant, tried.id);
        const bool is_final = decide_locally(guard, query, &tried, &next, wanted);
        if (!is_final || next.permit) /* Otherwise, the last attempt has the more specific reason. */
            *decision = next;
        if (is_final)
            return result;
    }
}

lapse_result lapse_guard_use(struct lapse_guard *guard, const struct lapse_guard_query *query, uint32_t timeout_ms,
                             struct lapse_guard_decision *decision, struct lapse_error *error)
{
    struct lapse_guard_decision decided;
    struct wanted wanted;
    lapse_result result = guard_may_call(guard, true, error);
    if (!lapse_is_ok(result))
        return result;
    if (!decide_locally(guard, query, NULL, &decided, &wanted))
        result = use_any_counted(guard, query, &wanted, timeout_ms, &decided, error);
    if (!lapse_is_ok(result)) {
        guard_count_decision(guard, false);
        return result;
    }
    *decision = decided;
    guard_decided(guard, query, &decided);
    return result;
}

/* --- Events and results ------------------------------------------------------------------------------------------- */

void guard_uses_ended(struct lapse_guard *guard, const struct guard_state *state, int64_t lease_us,
                      struct grant_id grant, bool by_uses)
{
    struct guard_use *use;
    TAILQ_FOREACH (use, &guard->shared->uses, entry) {
        if (grant_id_compare(use->grant, grant) != 0)
            continue;
        use->ended = use->ended || !by_uses;
        use->settled = min_u64(use->settled, state->received);
        /* A barrier completes without a confirmation when the current lease expires. */
        const int64_t limit_us = guard_now_us(guard) + lease_us / CONFIRMATION_LEASE_DIVISOR;
        use->permit_by_us = min_i64(use->permit_by_us, min_i64(limit_us, state->valid_until_us));
    }
}

uint64_t guard_uses_settled(const struct lapse_guard *guard)
{
    const struct guard_use *use;
    uint64_t settled = UINT64_MAX;
    TAILQ_FOREACH (use, &guard->shared->uses, entry)
        if (use->has_caller && !use->ended)
            settled = min_u64(settled, use->settled);
    return settled;
}

/* Returns whether the cluster may exhaust the grant, according to the cache. The store rejects that under a lock,
 * unless the lock covers only a part of the grant's subtree. */
static bool can_exhaust(const struct lapse_guard *guard, const struct guard_entry *entry)
{
    const struct slice resource = slice_of(entry->text + entry->subject_len, entry->resource_len);
    const struct grant_query query = {.subject = guard_entry_subject(entry),
                                      .resource = pattern_is_prefix(resource) ? (struct slice){0} : resource};
    guard_read_begin();
    const bool is_allowed = entry->uses == entry->max_uses && !guard_is_locked(guard_view(guard), &query);
    guard_read_end();
    return is_allowed;
}

int64_t guard_uses_update(struct lapse_guard *guard, const struct guard_state *state, int64_t now_us)
{
    struct guard_retainer *retainer;
    struct guard_use *use;
    while (guard->shared->n_exhaustions < LIMIT_GUARD_EXHAUSTIONS &&
           (retainer = guard_retainers_take_due(&guard->shared->retainers, now_us)) != NULL) {
        const struct guard_entry *entry = guard_cache_get(guard->shared->current.cache, retainer->grant);
        if (entry == NULL && state->complete)
            retainer->has_last_use = false; /* The grant has ended. */
        else if (entry != NULL && can_exhaust(guard, entry))
            (void)add_use(guard, retainer->grant, 0);
        guard_retainers_release(&guard->shared->retainers, retainer, retainer->has_last_use, now_us);
    }
    int64_t due_us = guard->shared->n_exhaustions < LIMIT_GUARD_EXHAUSTIONS
                         ? guard_retainers_due_us(&guard->shared->retainers)
                         : INT64_MAX;
    TAILQ_FOREACH (use, &guard->shared->uses, entry) {
        use->ended = use->ended || now_us >= use->permit_by_us;
        if (!use->ended)
            due_us = min_i64(due_us, use->permit_by_us);
    }
    return due_us;
}

void guard_uses_ended_all(struct lapse_guard *guard)
{
    struct guard_use *use;
    for (use = TAILQ_FIRST(&guard->shared->uses); use != NULL; use = TAILQ_NEXT(use, entry))
        use->ended = true;
}

/* A use without a caller is not sent again, because that could consume a use that no request needs. */
void guard_uses_new_stream(struct lapse_guard *guard)
{
    for (struct guard_use *next, *use = TAILQ_FIRST(&guard->shared->uses); use != NULL; use = next) {
        next = TAILQ_NEXT(use, entry);
        use->sent = false;
        if (!use->has_caller)
            remove_use(guard, use);
    }
}

GUARD_NEEDS_MUTEX
static void apply_result(struct lapse_guard *guard, struct guard_use *use, const struct guard_write_result *result)
{
    if (use->retainer != NULL && result->last_use)
        use->retainer->has_last_use = true;
    if (!use->has_caller) {
        remove_use(guard, use);
        return;
    }
    if (client_is_transient((enum lapse_code)result->code)) {
        use->sent = false; /* The retry has the same request_id, so the use is consumed at most once. */
        use->again_us = guard_now_us(guard) + RETRY_US;
        return;
    }
    if (result->code == LAPSE_OK) {
        /* The caller gets one of the uses that were consumed in advance, and the rest remain for later callers. */
        struct guard_entry *entry = guard_cache_get(guard->shared->current.cache, use->grant);
        if (entry != NULL)
            atomic_fetch_add_explicit(guard_entry_share(entry), use->count - 1, memory_order_relaxed);
    } else if (result->code == LAPSE_RESOURCE_EXHAUSTED && strstr(result->message, TOO_FEW_USES) != NULL) {
        (void)lapse_fail(&use->outcome, LAPSE_FAILED_PRECONDITION, "%s", result->message);
    } else {
        (void)lapse_fail(&use->outcome,
                         result->code <= LAPSE_UNAUTHENTICATED ? (enum lapse_code)result->code : LAPSE_UNKNOWN, "%s",
                         result->message);
    }
    use->done = true;
    CHECK(pthread_cond_signal(&use->changed) == 0);
}

void guard_uses_result(struct lapse_guard *guard, const struct guard_write_result *result)
{
    guard_mutex_lock(guard);
    struct guard_use *use = TAILQ_FIRST(&guard->shared->uses);
    while (use != NULL && strcmp(use->request_id, result->request_id) != 0)
        use = TAILQ_NEXT(use, entry);
    if (use != NULL && use->sent && !use->done)
        apply_result(guard, use, result);
    guard_mutex_unlock(guard);
}
