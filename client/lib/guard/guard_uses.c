/* Grants with `max_uses`. The store counts their uses, so each use, or each share of several uses, costs a round trip.
 *
 *   lapse_guard_use: a share remains --> take one use from it
 *                    none remains    --> wait in `uses` --> guard_send_due sends it --> WriteResult
 *                                    --> the caller resumes
 *
 * A share is stored in the cache entry, where callers decrement it without the lock. A consumed use is still permitted
 * if the grant has become exhausted meanwhile, because it was one of the grant's uses. It is denied if the grant was
 * removed for any other reason. */
#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/lib/guard/guard_internal.h"
#include "client/lib/guard/limits.h"

#define USE_TIMEOUT_DEFAULT_MS 10000
#define RETRY_US 50000 /* Retry delay after a transient error. */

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
    decision->valid_for_ms = min_i64(left_ms, guard_state_valid_for_ms(&view->state, now_us));
}

/* Decides from the cache. Returns true if the decision is final, and false if a use of `wanted` must be consumed
 * first. */
static bool decide_locally(struct lapse_guard *guard, const struct lapse_guard_query *query,
                           struct lapse_guard_decision *decision, struct wanted *wanted)
{
    int64_t now_us = guard_now_us(guard);
    struct guard_canonical_query normalized;
    guard_read_begin();
    const struct guard_view *view = guard_view(guard);
    const struct guard_entry *entry = guard_decide(view, query, now_us, &normalized, decision);
    bool counted = entry != NULL && !decision->permit && strcmp(decision->verdict, "USE_REQUIRED") == 0;
    if (counted && share_take(entry)) {
        permit_use(view, entry->deadline_ms, now_us, decision);
        guard_tally_count(guard->tally, entry, guard_state_time_ms(&view->state, now_us));
        counted = false;
    }
    if (counted) {
        wanted->deadline_ms = entry->deadline_ms;
        CHECK(slice_to_cstr(normalized.query.requester, wanted->requester, sizeof wanted->requester));
        CHECK(lapse_is_ok(grant_id_parse(slice_str(entry->id), &wanted->grant)));
        wanted->token_login_len = normalized.query.token_login_key.len;
        if (wanted->token_login_len > 0)
            memcpy(wanted->token_login_key, normalized.query.token_login_key.data, wanted->token_login_len);
    }
    guard_read_end();
    return !counted;
}

/* Completes the decision after the use was consumed. It checks the guard's state, the locks and the grant again. */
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
    else if (use->ended)
        decision->verdict = "NO_GRANT";
    else if (guard_state_time_ms(&view->state, now_us) >= wanted->deadline_ms)
        decision->verdict = grant_verdict_name(GRANT_PAST_DEADLINE);
    else
        permit_use(view, wanted->deadline_ms, now_us, decision);
    int64_t time_ms = guard_state_time_ms(&view->state, now_us);
    guard_read_end();
    if (decision->permit)
        guard_tally_add(guard->tally, wanted->grant, time_ms);
}

static void wait_done(struct lapse_guard *guard, struct guard_use *use, const struct timespec *until)
{
    int waited = 0;
    while (!use->done && waited == 0)
        waited = pthread_cond_timedwait(&use->changed, &guard->lock, until);
    TAILQ_REMOVE(&guard->uses, use, entry);
    guard->n_uses--;
    if (use->done)
        return;
    if (use->ever_sent)
        (void)lapse_fail(&use->outcome, LAPSE_DEADLINE_EXCEEDED,
                         "timeout waiting for the cluster; it is unknown whether the use was consumed");
    else
        (void)lapse_fail(&use->outcome, LAPSE_UNAVAILABLE, "timeout connecting to the cluster%s%s",
                         guard->message[0] == '\0' ? "" : ": ", guard->message);
}

/* Consumes `use->count` uses at the cluster. Returns OK, the store's rejection, or an error that leaves the outcome
 * unknown. */
static lapse_result consume_uses(struct lapse_guard *guard, struct guard_use *use, const struct timespec *until,
                                 struct lapse_error *error)
{
    lapse_request_id_generate(use->request_id);
    clock_condition_init(&use->changed);
    lapse_result result = lapse_ok();
    pthread_mutex_lock(&guard->lock);
    if (guard->n_uses == LIMIT_GUARD_USES) {
        result = lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "%u uses are already waiting for the cluster; retry later",
                            LIMIT_GUARD_USES);
    } else {
        TAILQ_INSERT_TAIL(&guard->uses, use, entry);
        guard->n_uses++;
    }
    pthread_mutex_unlock(&guard->lock);
    if (lapse_is_ok(result)) {
        guard_wake(guard);
        pthread_mutex_lock(&guard->lock);
        wait_done(guard, use, until);
        pthread_mutex_unlock(&guard->lock);
        result = lapse_failed(use->outcome.code);
        if (!lapse_is_ok(result) && error != NULL)
            *error = use->outcome;
    }
    CHECK(pthread_cond_destroy(&use->changed) == 0);
    return result;
}

static lapse_result use_counted(struct lapse_guard *guard, const struct lapse_guard_query *query,
                                const struct wanted *wanted, uint32_t timeout_ms, struct lapse_guard_decision *decision,
                                struct lapse_error *error)
{
    struct timespec until = clock_moment_after(timeout_ms == 0 ? USE_TIMEOUT_DEFAULT_MS : timeout_ms);
    struct guard_use use = {.grant = wanted->grant, .count = guard->settings.use_share};
    lapse_result result = consume_uses(guard, &use, &until, error);
    /* The guard requests several uses in advance (`use_share`). If fewer remain, the store consumes none and returns
     * RESOURCE_EXHAUSTED, so retry with one use. */
    if (use.count > 1 && (result.code == LAPSE_RESOURCE_EXHAUSTED || result.code == LAPSE_FAILED_PRECONDITION)) {
        use = (struct guard_use){.grant = wanted->grant, .count = 1};
        result = consume_uses(guard, &use, &until, error);
    }
    if (!lapse_is_ok(result)) {
        /* A rejection by the store is a denial. Other errors are returned to the caller. */
        if (result.code != LAPSE_FAILED_PRECONDITION && result.code != LAPSE_NOT_FOUND)
            return result;
        decision->verdict = result.code == LAPSE_NOT_FOUND ? "NO_GRANT" : grant_verdict_name(GRANT_USED_UP);
        return lapse_ok();
    }
    decide_after(guard, &use, query, wanted, decision);
    return lapse_ok();
}

lapse_result lapse_guard_use(struct lapse_guard *guard, const struct lapse_guard_query *query, uint32_t timeout_ms,
                             struct lapse_guard_decision *decision, struct lapse_error *error)
{
    struct lapse_guard_decision decided;
    struct wanted wanted;
    lapse_result result = guard_may_call(guard, true, error);
    if (!lapse_is_ok(result))
        return result;
    if (!decide_locally(guard, query, &decided, &wanted))
        result = use_counted(guard, query, &wanted, timeout_ms, &decided, error);
    if (!lapse_is_ok(result)) {
        guard_count_decision(guard, false);
        return result;
    }
    *decision = decided;
    guard_decided(guard, query, &decided);
    return result;
}

/* --- The guard's thread ------------------------------------------------------------------------------------------- */

void guard_uses_ended(struct lapse_guard *guard, struct grant_id grant, bool by_uses)
{
    struct guard_use *use;
    for (use = TAILQ_FIRST(&guard->uses); use != NULL && !by_uses; use = TAILQ_NEXT(use, entry))
        if (grant_id_compare(use->grant, grant) == 0)
            use->ended = true;
}

void guard_uses_ended_all(struct lapse_guard *guard)
{
    struct guard_use *use;
    for (use = TAILQ_FIRST(&guard->uses); use != NULL; use = TAILQ_NEXT(use, entry))
        use->ended = true;
}

void guard_uses_new_stream(struct lapse_guard *guard)
{
    struct guard_use *use;
    for (use = TAILQ_FIRST(&guard->uses); use != NULL; use = TAILQ_NEXT(use, entry))
        use->sent = false;
}

static void apply_result(struct lapse_guard *guard, struct guard_use *use, const struct guard_write_result *result)
{
    if (client_is_transient((enum lapse_code)result->code)) {
        use->sent = false; /* The retry has the same request_id, so the use is consumed at most once. */
        use->again_us = guard_now_us(guard) + RETRY_US;
        return;
    }
    if (result->code == LAPSE_OK) {
        /* The caller gets one of the uses that were consumed in advance, and the rest remain for later callers. */
        struct guard_entry *entry = guard_cache_get(guard->cache, use->grant);
        if (entry != NULL)
            atomic_fetch_add_explicit(guard_entry_share(entry), use->count - 1, memory_order_relaxed);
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
    pthread_mutex_lock(&guard->lock);
    struct guard_use *use = TAILQ_FIRST(&guard->uses);
    while (use != NULL && strcmp(use->request_id, result->request_id) != 0)
        use = TAILQ_NEXT(use, entry);
    if (use != NULL && use->sent && !use->done)
        apply_result(guard, use, result);
    pthread_mutex_unlock(&guard->lock);
}
