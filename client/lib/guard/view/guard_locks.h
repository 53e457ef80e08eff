/* The locks on subjects and resources that a guard enforces. A guard stores those of the whole cluster, which can
 * include hundreds of thousands of offboardings.
 *
 *   the guard's thread                                  any thread
 *   guard_locks: by name, changed by events   --set-->  guard_lock_set: immutable, indexed by hash
 *
 * A set consists of shards. Successive sets share the unchanged shards, so an event copies only a small part of the
 * locks.
 *
 * A set is published with a view (guard_view.h), and freed once no check can still access it. If nothing is
 * locked there is no set, and the cost for a check is one load. Only the event UNLOCKED lifts a lock. The guard's clock
 * is an upper bound of cluster time, so it would lift the lock too early. */
#ifndef LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_LOCKS_H
#define LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_LOCKS_H

#include "client/lib/guard/view/guard_rcu.h"
#include "proto/grant/lock.h"

struct lapse_lock;

/* --- Known locks: the guard's thread ------------------------------------------------------------------------------ */

struct guard_locks;

struct guard_locks *guard_locks_new(void);
void guard_locks_free(struct guard_locks *locks); /* Accepts NULL. */
/* Adds a lock, or replaces the lock with the same name. Ignores a lock with an older revision than the known one, a
 * lock on an enforcement point, and a kind of lock that a newer cluster has added. Returns false and changes nothing if
 * the lock is malformed or exceeds the cluster's limit. */
bool guard_locks_put(struct guard_locks *locks, const struct lapse_lock *lock);
/* Returns whether guard_locks_put would succeed. */
bool guard_locks_accepts(const struct guard_locks *locks, const struct lapse_lock *lock);
/* Removes a lock that was lifted or has expired at `revision`. */
void guard_locks_lift(struct guard_locks *locks, const char *name, uint64_t revision);
/* Returns whether a lock that was set after `revision` denies the query. It examines every lock. */
bool guard_locks_deny_after(const struct guard_locks *locks, const struct grant_query *query, uint64_t revision);

/* --- The set that checks read ------------------------------------------------------------------------------------- */

/* The hash of a target selects its shard. The shards of subjects and logins precede those of resources. */
#define GUARD_LOCK_NAME_SHARDS 256u
#define GUARD_LOCK_RESOURCE_SHARDS 32u

struct guard_lock_set {
    struct guard_garbage garbage;
    uint64_t seed;  /* The secret seed of the hashes. It is equal in all sets of a process. */
    bool has_names; /* A subject or a login is locked. */
    bool has_resources;
    /* An empty shard is NULL. */
    struct guard_lock_shard *shards[GUARD_LOCK_NAME_SHARDS + GUARD_LOCK_RESOURCE_SHARDS];
};

/* Returns a set of all locks, which stays valid when `locks` is changed or freed. Returns NULL if there is no lock. */
struct guard_lock_set *guard_locks_set(struct guard_locks *locks);
/* The callback for guard_reaper_defer. guard_lock_set_free frees a set immediately, and accepts NULL. */
void guard_lock_set_release(struct guard_garbage *garbage);
void guard_lock_set_free(struct guard_lock_set *set);

/* Returns whether a lock denies the query's subject, login key, SPIFFE ID, requester or resource. The resource may be a
 * subtree, as in a grant. Any thread may call it. */
bool guard_lock_set_denies(const struct guard_lock_set *set, const struct grant_query *query);
/* Returns true if this one lock, which need not be in a set, denies the query. */
bool guard_lock_denies(const struct lapse_lock *lock, const struct grant_query *query);
/* Like guard_lock_set_denies, but ignores the resource locks whose target is also locked in `earlier`, which may be
 * NULL. */
bool guard_lock_set_newly_denies(const struct guard_lock_set *set, const struct guard_lock_set *earlier,
                                 const struct grant_query *query);

#endif
