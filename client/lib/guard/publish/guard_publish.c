/* Replaces what checks read, and terminates the sessions that the replacement denies. See guard_publish.h. */
#include <stdlib.h>

#include "base/check.h"
#include "client/lib/guard/publish/guard_publish.h"

#define INVALID_LOGIN "the login that obtained the token is no longer valid"

/* --- The view ----------------------------------------------------------------------------------------------------- */

/* The allocation of a view. Retiring the view writes `garbage` while readers may still copy the view. */
struct view_block {
    struct guard_view view; /* It is the first member, so that `free` accepts a view. */
    struct guard_garbage garbage;
};

static void view_release(struct guard_garbage *garbage)
{
    free(CONTAINER_OF(garbage, struct view_block, garbage));
}

static struct guard_view *view_new(const struct lapse_guard *guard)
{
    struct view_block *block = mem_calloc(1, sizeof *block);
    struct guard_view *view = &block->view;
    view->state = guard->writer->state;
    view->cache = guard->writer->current->cache;
    view->locks = guard->writer->current->lock_set;
    view->domains = guard->writer->domains;
    view->members = guard->writer->current->members;
    view->settings = &guard->settings;
    view->tally = guard->tally;
    view->process = guard->process;
    view->failed = guard->writer->failed;
    view->is_denied = guard->writer->is_denied;
    view->lease_expiry_us = guard->writer->lease_expiry_us;
    view->inherited_until_us = guard->writer->inherited_until_us;
    return view;
}

void guard_publish(struct lapse_guard *guard)
{
    CHECK(client_is_own_thread(guard->client));
    if (guard_state_phase(&guard->writer->state, guard_now_us(guard)) == GUARD_DECIDING) {
        guard->writer->lease_expiry_us = guard->writer->state.valid_until_us;
        guard->writer->inherited_until_us = 0;
    }
    struct guard_view *old = atomic_exchange(&guard->view, view_new(guard));
    guard_reaper_defer(guard->reaper, &CONTAINER_OF(old, struct view_block, view)->garbage, view_release);
    guard->writer->changed_view = false;
    guard_mutex_lock(guard);
    guard_track_outages(guard, &guard->writer->state);
    CHECK(pthread_cond_broadcast(&guard->changed) == 0);
    guard_mutex_unlock(guard);
}

/* --- Trust domains and members ------------------------------------------------------------------------------------ */

static struct guard_domains *domains_new(const char *text)
{
    size_t len = strlen(text);
    struct guard_domains *domains = mem_calloc(1, sizeof *domains + len + 1);
    domains->len = len;
    memcpy(domains->text, text, len);
    return domains;
}

static void domains_release(struct guard_garbage *garbage)
{
    free(CONTAINER_OF(garbage, struct guard_domains, garbage));
}

void guard_publish_domains(struct lapse_guard *guard, const char *text)
{
    struct guard_domains *old = guard->writer->domains;
    if (strcmp(old->text, text) == 0)
        return;
    guard->writer->domains = domains_new(text);
    guard_publish(guard);
    guard_reaper_defer(guard->reaper, &old->garbage, domains_release);
}

static bool has_removed_signer(void *arg, const struct lapse_guard_session *session)
{
    const struct lapse_guard *guard = arg;
    return guard_is_signer_removed(&guard->writer->current->members, session->login_signer);
}

void guard_publish_members(struct lapse_guard *guard, const struct guard_members *members)
{
    const struct session_end end = {.reason = "SIGNER_REMOVED", .detail = ""};
    if (memcmp(members, &guard->writer->current->members, sizeof *members) == 0)
        return;
    guard_mutex_lock(guard);
    guard->shared->current.members = *members;
    const struct session_time now = guard_session_time(guard);
    guard_sessions_end_matching(&guard->shared->sessions, has_removed_signer, guard, &end, &now);
    guard_mutex_unlock(guard);
    guard_publish(guard);
    guard_wake(guard);
}

/* --- Locks -------------------------------------------------------------------------------------------------------- */

struct lock_change {
    const struct guard_lock_set *current, *next;
};

/* A wide session contains no access to a resource that is already locked, because that access was denied. */
static bool is_locked(void *arg, const struct lapse_guard_session *session)
{
    const struct lock_change *change = arg;
    return session->is_wide ? guard_lock_set_newly_denies(change->next, change->current, &session->query)
                            : guard_lock_set_denies(change->next, &session->query);
}

/* Terminates the sessions that the lock of a LOCKED event denies. `set` contains that lock, or is NULL if no lock
 * affects checks. Sessions start under the mutex, so none is missed. */
GUARD_NEEDS_MUTEX
static void terminate_locked(struct lapse_guard *guard, const struct guard_lock_set *set,
                             const struct lapse_event *event)
{
    const struct session_end end = {
        .reason = "LOCKED", .detail = event->lock.reason, .revision = event->revision, .barrier = event->barrier_id};
    const struct session_time now = guard_session_time(guard);
    struct lock_change change = {guard->shared->current.lock_set, set};
    if (set != NULL)
        guard_sessions_end_locked(&guard->shared->sessions, &event->lock, is_locked, &change, &end, &now);
}

/* Rebuilds the lock set after all locks were replaced, and terminates the sessions that it denies. Returns the old set,
 * which the caller retires after publishing the view. */
GUARD_NEEDS_MUTEX
static struct guard_lock_set *apply_locks(struct lapse_guard *guard, uint64_t revision)
{
    const struct session_end end = {.reason = "LOCKED", .detail = "", .revision = revision};
    const struct session_time now = guard_session_time(guard);
    struct guard_lock_set *old = guard->shared->current.lock_set, *set = guard_locks_set(guard->writer->locks);
    if (set != NULL)
        guard_sessions_end_matching(&guard->shared->sessions, is_locked, &(struct lock_change){old, set}, &end, &now);
    guard->shared->current.lock_set = set;
    return old;
}

static void drop_locks(struct lapse_guard *guard, struct guard_lock_set *old)
{
    if (old != NULL)
        guard_reaper_defer(guard->reaper, &old->garbage, guard_lock_set_release);
}

void guard_publish_locks(struct lapse_guard *guard, const struct lapse_event *event)
{
    struct guard_lock_set *old = guard->writer->current->lock_set, *set = guard_locks_set(guard->writer->locks);
    guard_mutex_lock(guard);
    if (event->type != LAPSE_EVENT_UNLOCKED)
        terminate_locked(guard, set, event);
    guard->shared->current.lock_set = set;
    guard_mutex_unlock(guard);
    guard_publish(guard);
    drop_locks(guard, old);
}

void guard_enforce_staged_locks(struct lapse_guard *guard, const struct lapse_event *event)
{
    struct guard_lock_set *set = guard_locks_set(guard->writer->staging_locks);
    guard_mutex_lock(guard);
    terminate_locked(guard, set, event);
    guard_mutex_unlock(guard);
    guard_lock_set_free(set);
}

static bool is_denied_by_lock(void *lock, const struct lapse_guard_session *session)
{
    return guard_lock_denies(lock, &session->query);
}

void guard_enforce_lifted_lock(struct lapse_guard *guard, struct lapse_lock lock)
{
    if (lock.revision <= guard_applied_position(guard).revision)
        return;
    const struct session_end end = {.reason = "LOCKED", .detail = lock.reason, .revision = lock.revision};
    guard_mutex_lock(guard);
    const struct session_time now = guard_session_time(guard);
    guard_sessions_end_locked(&guard->shared->sessions, &lock, is_denied_by_lock, &lock, &end, &now);
    guard_mutex_unlock(guard);
}

/* --- The cache ---------------------------------------------------------------------------------------------------- */

static bool is_missing(void *arg, struct grant_id grant)
{
    const struct lapse_guard *guard = arg;
    return guard_cache_get(guard->writer->current->cache, grant) == NULL;
}

/* Returns true if the cache lacks the session's grant, or a previous grant whose final event the session still awaits.
 * The guard has then missed that final event, which may have been a revocation. */
static bool is_without_grant(void *arg, const struct lapse_guard_session *session)
{
    const struct session_link *link = SLIST_FIRST(&session->links);
    while (link != NULL && !is_missing(arg, link->group->grant))
        link = SLIST_NEXT(link, in_session);
    return link != NULL || is_missing(arg, session->group->grant);
}

/* Returns true if the session's token was replaced or invalidated while the guard was disconnected. The token of an
 * extension's session can belong to an expired grant. Such a session relies on the two causes of an invalidation: a
 * logout is a lock, and a restore leads to guard_end_login_tokens. */
static bool has_invalid_token(void *arg, const struct lapse_guard_session *session)
{
    struct lapse_guard *guard = arg;
    struct grant_query query = session->query;
    if (query.token_login_key.len == 0 ||
        guard_cache_is_extension(guard->writer->current->cache, session->group->grant))
        return false;
    const struct guard_entry *entry = guard_cache_find_token(guard->writer->current->cache, &query, 0).entry;
    return entry == NULL || entry->deadline_ms < atomic_load(&session->until_ms);
}

static bool has_login_token(void *arg, const struct lapse_guard_session *session)
{
    (void)arg;
    return session->query.token_login_key.len > 0;
}

void guard_end_login_tokens(struct lapse_guard *guard)
{
    const struct session_end end = {.reason = "ENDED", .detail = INVALID_LOGIN};
    guard_mutex_lock(guard);
    const struct session_time now = guard_session_time(guard);
    guard_sessions_end_matching(&guard->shared->sessions, has_login_token, NULL, &end, &now);
    guard_mutex_unlock(guard);
}

static void report_removed_grant(void *arg, struct grant_id id)
{
    const struct lapse_guard *guard = arg;
    char grant[GRANT_ID_TEXT_SIZE];
    grant_id_format(id, grant);
    guard->callbacks.on_grant_removed(guard->arg, grant);
}

void guard_drop_reported_cache(struct lapse_guard *guard, struct guard_cache *reported)
{
    if (reported == NULL)
        return;
    if (guard->callbacks.on_grant_removed == NULL) {
        guard_cache_retire(reported);
        return;
    }
    struct guard_former *former = mem_alloc(sizeof *former);
    former->cache = reported;
    SLIST_INSERT_HEAD(&guard->writer->former, former, entry);
}

void guard_request_evidence(struct lapse_guard *guard, bool needs_scan)
{
    if (guard->shared->sessions.options.reports_exposures)
        guard_exposures_request(&guard->shared->sessions.exposures, guard->writer->state.revision,
                                needs_scan && guard->callbacks.on_scan != NULL);
}

void guard_swap_cache(struct lapse_guard *guard, uint64_t missing_since)
{
    const struct session_end end = {
        .reason = "ENDED",
        .detail = "the grant was revoked or has ended while the enforcement point was disconnected",
        .revision = missing_since};
    struct guard_cache *old = guard->writer->current->cache;
    struct guard_use *use;
    guard->writer->inherited_position = (struct guard_position){0};
    guard_cache_share(guard->writer->staging);
    guard_locks_free(guard->writer->locks);
    guard->writer->locks = guard->writer->staging_locks;
    guard->writer->staging_locks = NULL;
    guard_mutex_lock(guard);
    guard->shared->current.cache = guard->writer->staging;
    guard->writer->staging = NULL;
    const struct session_time now = guard_session_time(guard);
    guard_sessions_end_matching(&guard->shared->sessions, is_without_grant, guard, &end, &now);
    const struct session_end token_end = {.reason = "ENDED", .detail = INVALID_LOGIN, .revision = missing_since};
    guard_sessions_end_matching(&guard->shared->sessions, has_invalid_token, guard, &token_end, &now);
    struct guard_lock_set *old_locks = apply_locks(guard, missing_since);
    if (missing_since == 1)
        session_reports_resend_starts(&guard->shared->sessions);
    /* Another process of this enforcement point may have terminated since the last snapshot, so scan for its
     * sessions. */
    guard_request_evidence(guard, true);
    for (use = TAILQ_FIRST(&guard->shared->uses); use != NULL; use = TAILQ_NEXT(use, entry))
        use->ended = use->ended || is_missing(guard, use->grant);
    guard_mutex_unlock(guard);
    guard_publish(guard);
    guard_drop_reported_cache(guard, old);
    /* The cache is complete again, so report the grants that have disappeared. */
    struct guard_former *former;
    while ((former = SLIST_FIRST(&guard->writer->former)) != NULL) {
        guard_cache_each_missing(former->cache, guard->writer->current->cache, report_removed_grant, guard);
        guard_cache_retire(former->cache);
        SLIST_REMOVE_HEAD(&guard->writer->former, entry);
        free(former);
    }
    drop_locks(guard, old_locks);
}

/* Sessions stay open until the next snapshot shows which of them still have a grant. */
void guard_publish_empty(struct lapse_guard *guard, struct guard_cache *empty)
{
    struct guard_cache *old = guard->writer->current->cache;
    guard_cache_share(empty);
    guard_locks_free(guard->writer->locks);
    guard->writer->locks = guard_locks_new();
    guard_mutex_lock(guard);
    guard->shared->current.cache = empty;
    struct guard_lock_set *old_locks = apply_locks(guard, 0);
    guard_uses_ended_all(guard);
    guard_sessions_reset(&guard->shared->sessions);
    guard_mutex_unlock(guard);
    guard_publish(guard);
    guard_drop_reported_cache(guard, old);
    drop_locks(guard, old_locks);
}

/* --- Creating and freeing ----------------------------------------------------------------------------------------- */

GUARD_UNSHARED
void guard_writer_init(struct lapse_guard *guard)
{
    guard->writer = mem_calloc(1, sizeof *guard->writer);
    guard->writer->current = &guard->shared->current;
    guard_state_init(&guard->writer->state);
    guard->writer->locks = guard_locks_new();
    guard->writer->domains = domains_new("");
}

GUARD_UNSHARED
void guard_publish_init(struct lapse_guard *guard)
{
    guard->shared->current.cache = guard_cache_new(guard->reaper, guard->settings.grants_max);
    guard_cache_share(guard->shared->current.cache);
    atomic_store(&guard->view, view_new(guard));
}

void guard_writer_free(struct lapse_guard *guard)
{
    guard_cache_free(guard->writer->staging);
    struct guard_former *former;
    while ((former = SLIST_FIRST(&guard->writer->former)) != NULL) {
        SLIST_REMOVE_HEAD(&guard->writer->former, entry);
        guard_cache_free(former->cache);
        free(former);
    }
    guard_locks_free(guard->writer->staging_locks);
    guard_locks_free(guard->writer->locks);
    free(guard->writer->domains);
    free(atomic_load(&guard->view));
    free(guard->writer);
}
