/* The state from which the guard's thread builds each view (guard_view.h). */
#ifndef LAPSE_CLIENT_LIB_GUARD_PUBLISH_GUARD_PUBLISH_H
#define LAPSE_CLIENT_LIB_GUARD_PUBLISH_GUARD_PUBLISH_H

#include "client/lib/guard/sessions/guard_shared.h"

struct guard_former {
    SLIST_ENTRY(guard_former) entry;
    struct guard_cache *cache;
};

struct guard_writer {
    const struct guard_current *current; /* The part of struct guard_shared that this thread may read at any time. */
    struct guard_state state;
    struct guard_locks *locks;
    struct guard_domains *domains;
    struct guard_cache *staging; /* The snapshot that is being received, or NULL. */
    struct guard_locks *staging_locks;
    /* Caches that were replaced. They are compared with the next complete snapshot to find the grants for
     * on_grant_removed. */
    SLIST_HEAD(, guard_former) former;
    bool failed;    /* An error has occurred that retrying alone does not fix. */
    bool is_denied; /* If `failed` is set, the cluster has denied the registration, or has lost its history. */
    /* Expiry of the last lease under which this guard has decided access. It survives a new registration. */
    int64_t lease_expiry_us;
    /* When the predecessor (guard_handover.h) would have terminated its sessions without a renewal; 0 once this process
     * has had a lease. */
    int64_t inherited_until_us;
    /* The predecessor's guard_applied_position, until the first snapshot is complete. */
    struct guard_position inherited_position;
    bool changed_view; /* The next iteration has to publish a view. */
};

/* Returns the position up to which all locks have been applied to the guard's sessions. */
static inline struct guard_position guard_applied_position(const struct lapse_guard *guard)
{
    const struct guard_position known = {guard->writer->state.known.epoch, guard->writer->state.known.revision};
    return guard->writer->inherited_position.epoch != 0 ? guard->writer->inherited_position : known;
}

/* --- guard_publish.c ---------------------------------------------------------------------------------------------- */

/* Creates the writer, after guard_shared_init. */
void guard_writer_init(struct lapse_guard *guard);
/* Frees the writer and the current view. */
void guard_writer_free(struct lapse_guard *guard);
/* Publishes the first view, which has an empty cache. */
void guard_publish_init(struct lapse_guard *guard);
/* Publishes a new view, which all checks use that start afterwards. Entries that were removed from the cache become
 * invisible to checks before the guard sends its next message. */
void guard_publish(struct lapse_guard *guard);
/* Publishes `members` if they have changed. That denies the logins that a removed node has signed, and terminates their
 * sessions. */
void guard_publish_members(struct lapse_guard *guard, const struct guard_members *members);
/* Replaces the cache with `empty`, which the guard then owns, and removes all locks. */
void guard_publish_empty(struct lapse_guard *guard, struct guard_cache *empty);
/* Publishes a new list of local trust domains. The cached names stay canonical, because none of them is in a newly
 * added domain. */
void guard_publish_domains(struct lapse_guard *guard, const char *domains);
/* Replaces the cache and the locks with the staged snapshot. `missing_since` is the first revision that was not
 * received as an event, and 1 for a new instance. */
void guard_swap_cache(struct lapse_guard *guard, uint64_t missing_since);
/* Terminates the sessions of the tokens that logins have obtained. Call it when the cluster has begun a new epoch,
 * which invalidates all logins. */
void guard_end_login_tokens(struct lapse_guard *guard);
/* Discards a cache whose grants were passed to on_grant. If on_grant_removed is set, the cache is kept for comparison
 * with the next complete snapshot. Accepts NULL. */
void guard_drop_reported_cache(struct lapse_guard *guard, struct guard_cache *reported);
/* Publishes `locks` after `event` has changed them, and terminates the sessions that they deny with the lock's
 * reason. */
void guard_publish_locks(struct lapse_guard *guard, const struct lapse_event *event);
/* Terminates the sessions that `staging_locks` deny after `event` has added a lock. The lock may be lifted again before
 * the snapshot is complete. */
void guard_enforce_staged_locks(struct lapse_guard *guard, const struct lapse_event *event);
/* Terminates the sessions that a lifted lock would deny, if it was set after the last revision that the guard has
 * received. */
void guard_enforce_lifted_lock(struct lapse_guard *guard, struct lapse_lock lock);
/* Requests an exposure report as of the current revision. With `needs_scan`, it also requests a scan for leftover
 * sessions. */
GUARD_NEEDS_MUTEX void guard_request_evidence(struct lapse_guard *guard, bool needs_scan);

/* --- guard_missed_locks.c ----------------------------------------------------------------------------------------- */

/* Records a lock from a snapshot or an event. Call it before an unlock takes effect. */
void guard_missed_locks_note(struct lapse_guard *guard, const struct lapse_lock *lock, bool is_lifted);
/* Discards the recorded locks, and treats the known history as settled. */
GUARD_NEEDS_MUTEX void guard_missed_locks_reset(struct lapse_guard *guard);
/* Does the same if the scan is verified and `enforced` includes all recorded locks. */
GUARD_NEEDS_MUTEX void guard_missed_locks_settle(struct lapse_guard *guard, uint64_t enforced);

#endif
