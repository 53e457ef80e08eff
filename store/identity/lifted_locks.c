#include "store/identity/lifted_locks.h"

#include "proto/command/exposure.h"
#include "proto/command/levels.h"
#include "store/lookup/lock_lookup.h"

/* The longest time for which a point that has missed a lock can keep a session. */
#define KEPT_MS ((int64_t)LIMIT_LEASE_MS_MAX + LIMIT_MAX_STALE_MS)

/* Returns false if every point has enforced the lock. A point that has not enforced it either keeps the lock's barrier
 * open, or has left an exposure. */
static bool may_have_been_missed(const struct store *store, const struct lock *lock)
{
    const struct barriers *barriers = &store->barriers;
    return store->exposures.n_open > 0 ||
           (barriers->open.n > 0 &&
            (int64_t)u48_get(barrier_at(barriers, barriers->open.oldest)->time_ms) <= lock->locked_ms);
}

void lifted_locks_keep(struct apply *apply, struct lock lock)
{
    struct store *store = apply->store;
    char name[LOCK_NAME_SIZE];
    if (store->level < LEVEL_SECOND || lock.kind == LOCK_POINT || !may_have_been_missed(store, &lock))
        return;
    if (store->objects.kinds[OBJECT_LIFTED_LOCK].n >= LIMIT_LIFTED_LOCKS &&
        store_object(store, OBJECT_LIFTED_LOCK, lock.name) == NULL)
        lock = (struct lock){.name = lock_name(LOCK_RESOURCE, slice_str("*"), name),
                             .kind = LOCK_RESOURCE,
                             .target = slice_str("*"),
                             .reason = slice_str("the enforcement point has missed a lock while it was disconnected"),
                             .revision = lock.revision};
    const struct object *earlier = store_object(store, OBJECT_LIFTED_LOCK, lock.name);
    if (earlier != NULL && locks_read(earlier).revision > lock.revision)
        lock.revision = locks_read(earlier).revision;
    if (lock.lifted.len == 0)
        lock.lifted = slice_str("lifted");
    buf_clear(&store->scratch);
    CHECK(lapse_is_ok(lock_encode(&lock, &store->scratch)));
    objects_write(store,
                  &(struct object){OBJECT_LIFTED_LOCK, lock.name, buf_slice(&store->scratch), apply->now_ms + KEPT_MS});
}

/* --- The object module --- */

static const char *check_lifted_lock(const struct store *store, const struct object *object)
{
    struct lock lock;
    const bool is_valid = lapse_is_ok(lock_decode(object->value, &lock, NULL)) &&
                          slice_equal(object->name, lock.name) && lock.lifted.len > 0 &&
                          lock.revision <= store->revision && object->due_ms > 0;
    return is_valid ? NULL : "invalid lifted lock";
}

static void expire_lifted_lock(struct apply *apply, const struct object *object)
{
    objects_discard(apply->store, OBJECT_LIFTED_LOCK, object->name);
}

const struct object_module lifted_lock_module = {.check = check_lifted_lock, .due = expire_lifted_lock};
