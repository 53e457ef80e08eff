/* The locks by name, and the set that checks read. See guard_locks.h.
 *
 * Only lock_denies (proto/grant/lock.h) decides whether a lock denies a query. The hashes merely select the candidates,
 * so a lookup must try the hash of every lock that could apply: that of the path, and that of each pattern above it. */
#include "client/lib/guard/view/guard_locks.h"

#include <stdlib.h>
#include <sys/queue.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/check.h"
#include "base/hash_table.h"
#include "client/rpc.h"

#define SHARDS (GUARD_LOCK_NAME_SHARDS + GUARD_LOCK_RESOURCE_SHARDS)

/* --- Hashes ------------------------------------------------------------------------------------------------------- */

enum { SALT_PRINCIPAL = 1, SALT_PATH, SALT_BELOW };

static uint64_t hash_principal(uint64_t seed, struct slice principal)
{
    return XXH3_64bits_withSeed(principal.data, principal.len, seed + SALT_PRINCIPAL);
}

static uint64_t hash_resource(uint64_t seed, struct slice resource)
{
    bool pattern = pattern_is_prefix(resource);
    return XXH3_64bits_withSeed(resource.data, pattern ? resource.len - 1 : resource.len,
                                seed + (pattern ? SALT_BELOW : SALT_PATH));
}

/* The low half of the hash selects the slot within the shard. */
static uint32_t shard_of_name(uint64_t hash)
{
    return (uint32_t)(hash >> 32) % GUARD_LOCK_NAME_SHARDS;
}

static uint32_t shard_of_resource(uint64_t hash)
{
    return GUARD_LOCK_NAME_SHARDS + (uint32_t)(hash >> 32) % GUARD_LOCK_RESOURCE_SHARDS;
}

/* --- Shards ------------------------------------------------------------------------------------------------------- */

/* One target of a lock. A subject lock has one for each of the person's names. */
struct lock_target {
    uint64_t hash;
    enum lock_kind kind;
    struct slice name;
};

struct known_target {
    LIST_ENTRY(known_target) in_shard;
    struct lock_target target;
};
LIST_HEAD(known_targets, known_target);

/* An immutable hash table of targets. Its slots and strings follow it in the same allocation. */
struct guard_lock_shard {
    _Atomic(uint32_t) refs;
    uint32_t n, mask;
    uint32_t *slots; /* Open addressing. A slot is an index into `targets` plus 1, or 0 if it is free. */
    struct lock_target targets[];
};

static struct guard_lock_shard *shard_new(const struct known_targets *list)
{
    const struct known_target *known;
    uint32_t n = 0, n_slots = 8;
    size_t strings_len = 0;
    LIST_FOREACH (known, list, in_shard) {
        n++;
        strings_len += known->target.name.len;
    }
    while (n_slots < n * 2)
        n_slots *= 2;
    struct guard_lock_shard *shard =
        mem_calloc(1, sizeof *shard + n * sizeof shard->targets[0] + n_slots * sizeof shard->slots[0] + strings_len);
    atomic_init(&shard->refs, 1);
    shard->mask = n_slots - 1;
    shard->slots = (uint32_t *)(void *)(shard->targets + n);
    uint8_t *strings = (uint8_t *)(shard->slots + n_slots);
    LIST_FOREACH (known, list, in_shard) {
        struct lock_target *target = &shard->targets[shard->n++];
        *target = known->target;
        target->name.data = memcpy(strings, target->name.data, target->name.len);
        strings += target->name.len;
        uint32_t slot = (uint32_t)target->hash & shard->mask;
        while (shard->slots[slot] != 0)
            slot = (slot + 1) & shard->mask;
        shard->slots[slot] = shard->n;
    }
    return shard;
}

/* Releases a reference. Accepts NULL. The reaper's thread releases those of old sets. */
static void shard_unref(struct guard_lock_shard *shard)
{
    if (shard != NULL && atomic_fetch_sub(&shard->refs, 1) == 1)
        free(shard);
}

/* --- Known locks -------------------------------------------------------------------------------------------------- */

/* As in the store, the locks of logins, leavers and offboardings have separate limits. */
enum quota { QUOTA_OPERATORS, QUOTA_LOGINS, QUOTA_LEAVERS, QUOTA_OFFBOARDINGS, QUOTAS };
static const uint32_t quota_limits[QUOTAS] = {LIMIT_LOCKS, LIMIT_LOGINS, LIMIT_LEAVERS, LIMIT_OFFBOARDINGS};

static enum quota quota_of(const struct lapse_lock *lock)
{
    if (lock->kind == LAPSE_LOCK_LOGIN)
        return QUOTA_LOGINS;
    if (lock_is_of_leaver(slice_str(lock->name)))
        return QUOTA_LEAVERS;
    return lock->offboarded ? QUOTA_OFFBOARDINGS : QUOTA_OPERATORS;
}

/* The lock's name and the names of its targets follow it in the same allocation. */
struct known_lock {
    UT_hash_handle hh;
    uint64_t revision;
    enum quota quota;
    uint32_t n_targets;
    struct known_target targets[]; /* The lock's target and, for a subject, the person's other names. */
};

struct guard_locks {
    struct known_lock *known; /* A hash table by name. */
    uint32_t n_in_quota[QUOTAS];
    uint64_t seed;
    struct known_targets targets[SHARDS];
    struct guard_lock_shard *shards[SHARDS]; /* Copies of `targets` for sets; NULL if empty or outdated. */
};

static struct known_lock *find_lock(const struct guard_locks *locks, const char *name)
{
    struct known_lock *lock;
    HASH_FIND_STR(locks->known, name, lock);
    return lock;
}

/* Discards the copy of the target's shard, which is about to change, and returns the shard's list. */
static struct known_targets *invalidate_shard(struct guard_locks *locks, const struct lock_target *target)
{
    const uint32_t i = target->kind == LOCK_RESOURCE ? shard_of_resource(target->hash) : shard_of_name(target->hash);
    shard_unref(locks->shards[i]);
    locks->shards[i] = NULL;
    return &locks->targets[i];
}

static void remove_lock(struct guard_locks *locks, struct known_lock *lock)
{
    for (uint32_t i = 0; i < lock->n_targets; i++) {
        (void)invalidate_shard(locks, &lock->targets[i].target);
        LIST_REMOVE(&lock->targets[i], in_shard);
    }
    locks->n_in_quota[lock->quota]--;
    HASH_DEL(locks->known, lock);
    free(lock);
}

struct guard_locks *guard_locks_new(void)
{
    struct guard_locks *locks = mem_calloc(1, sizeof *locks);
    locks->seed = hash_keyed(slice_str("guard_lock_set"));
    return locks;
}

void guard_locks_free(struct guard_locks *locks)
{
    if (locks == NULL)
        return;
    while (locks->known != NULL)
        remove_lock(locks, locks->known);
    free(locks);
}

static bool is_well_formed(const struct lapse_lock *lock)
{
    struct slice target = slice_str(lock->target);
    if (*lock->name == '\0' || strlen(lock->name) > LIMIT_OBJECT_NAME)
        return false;
    if (lock->n_other_names > (lock->kind == LAPSE_LOCK_SUBJECT ? LIMIT_ACCOUNTS_PER_PERSON : 0))
        return false;
    for (size_t i = 0; i < lock->n_other_names; i++)
        if (!lapse_is_ok(principal_validate(slice_str(lock->other_names[i]), "other_names", NULL)))
            return false;
    return lapse_is_ok(lock->kind == LAPSE_LOCK_RESOURCE ? resource_validate(target, true, NULL)
                                                         : principal_validate(target, "target", NULL));
}

static struct slice target_at(const struct lapse_lock *lock, uint32_t i)
{
    return slice_str(i == 0 ? lock->target : lock->other_names[i - 1]);
}

static void add_lock(struct guard_locks *locks, const struct lapse_lock *lock)
{
    const uint32_t n_targets = 1 + (uint32_t)lock->n_other_names;
    const enum lock_kind kind = (enum lock_kind)lock->kind;
    const size_t name_len = strlen(lock->name);
    size_t strings_len = name_len;
    for (uint32_t i = 0; i < n_targets; i++)
        strings_len += target_at(lock, i).len;
    struct known_lock *known = mem_alloc(sizeof *known + n_targets * sizeof known->targets[0] + strings_len);
    known->revision = lock->revision;
    known->quota = quota_of(lock);
    known->n_targets = n_targets;
    char *const name = memcpy(known->targets + n_targets, lock->name, name_len), *strings = name + name_len;
    for (uint32_t i = 0; i < n_targets; i++) {
        const struct slice target = target_at(lock, i);
        struct known_target *added = &known->targets[i];
        added->target = (struct lock_target){.hash = kind == LOCK_RESOURCE ? hash_resource(locks->seed, target)
                                                                           : hash_principal(locks->seed, target),
                                             .kind = kind,
                                             .name = slice_of(memcpy(strings, target.data, target.len), target.len)};
        strings += target.len;
        struct known_targets *list = invalidate_shard(locks, &added->target);
        LIST_INSERT_HEAD(list, added, in_shard);
    }
    HASH_ADD_KEYPTR(hh, locks->known, name, name_len, known);
    locks->n_in_quota[known->quota]++;
}

static bool affects_checks(const struct lapse_lock *lock)
{
    return lock->kind == LAPSE_LOCK_SUBJECT || lock->kind == LAPSE_LOCK_RESOURCE || lock->kind == LAPSE_LOCK_LOGIN;
}

bool guard_locks_accepts(const struct guard_locks *locks, const struct lapse_lock *lock)
{
    if (!affects_checks(lock))
        return true;
    const enum quota quota = quota_of(lock);
    return is_well_formed(lock) &&
           (find_lock(locks, lock->name) != NULL || locks->n_in_quota[quota] < quota_limits[quota]);
}

bool guard_locks_put(struct guard_locks *locks, const struct lapse_lock *lock)
{
    if (!guard_locks_accepts(locks, lock))
        return false;
    if (!affects_checks(lock))
        return true;
    struct known_lock *old = find_lock(locks, lock->name);
    if (old != NULL && old->revision > lock->revision)
        return true;
    if (old != NULL)
        remove_lock(locks, old);
    add_lock(locks, lock);
    return true;
}

void guard_locks_lift(struct guard_locks *locks, const char *name, uint64_t revision)
{
    struct known_lock *lock = find_lock(locks, name);
    if (lock != NULL && lock->revision <= revision)
        remove_lock(locks, lock);
}

/* --- The set ------------------------------------------------------------------------------------------------------ */

struct guard_lock_set *guard_locks_set(struct guard_locks *locks)
{
    if (locks->known == NULL)
        return NULL;
    struct guard_lock_set *set = mem_calloc(1, sizeof *set);
    set->seed = locks->seed;
    for (uint32_t i = 0; i < SHARDS; i++) {
        if (LIST_EMPTY(&locks->targets[i]))
            continue;
        if (locks->shards[i] == NULL)
            locks->shards[i] = shard_new(&locks->targets[i]);
        set->shards[i] = locks->shards[i];
        atomic_fetch_add(&set->shards[i]->refs, 1);
        set->has_names = set->has_names || i < GUARD_LOCK_NAME_SHARDS;
        set->has_resources = set->has_resources || i >= GUARD_LOCK_NAME_SHARDS;
    }
    return set;
}

void guard_lock_set_free(struct guard_lock_set *set)
{
    for (uint32_t i = 0; set != NULL && i < SHARDS; i++)
        shard_unref(set->shards[i]);
    free(set);
}

void guard_lock_set_release(struct guard_garbage *garbage)
{
    guard_lock_set_free(CONTAINER_OF(garbage, struct guard_lock_set, garbage));
}

/* --- Lookup ------------------------------------------------------------------------------------------------------- */

/* Returns whether the lock on this target denies the query. The lock's expiry time is ignored, because only an event
 * from the cluster lifts a lock. */
static bool target_denies(const struct lock_target *target, const struct grant_query *query)
{
    return lock_denies(&(struct lock){.kind = target->kind, .target = target->name}, query, 0);
}

bool guard_lock_denies(const struct lapse_lock *lock, const struct grant_query *query)
{
    if (!is_well_formed(lock))
        return false;
    for (uint32_t i = 0; i <= lock->n_other_names; i++)
        if (target_denies(&(struct lock_target){.kind = (enum lock_kind)lock->kind, .name = target_at(lock, i)}, query))
            return true;
    return false;
}

bool guard_locks_deny_after(const struct guard_locks *locks, const struct grant_query *query, uint64_t revision)
{
    for (const struct known_lock *lock = locks->known; lock != NULL; lock = lock->hh.next)
        for (uint32_t i = 0; lock->revision > revision && i < lock->n_targets; i++)
            if (target_denies(&lock->targets[i].target, query))
                return true;
    return false;
}

static bool denied_at(const struct guard_lock_shard *shard, uint64_t hash, const struct grant_query *query)
{
    for (uint32_t slot = (uint32_t)hash & shard->mask; shard->slots[slot] != 0; slot = (slot + 1) & shard->mask) {
        const struct lock_target *target = &shard->targets[shard->slots[slot] - 1];
        if (target->hash == hash && target_denies(target, query))
            return true;
    }
    return false;
}

static bool denied_by_principal(const struct guard_lock_set *set, struct slice name, const struct grant_query *query)
{
    if (name.len == 0)
        return false;
    const uint64_t hash = hash_principal(set->seed, name);
    const struct guard_lock_shard *shard = set->shards[shard_of_name(hash)];
    return shard != NULL && denied_at(shard, hash, query);
}

static bool denied_by_login(const struct guard_lock_set *set, struct slice key, const struct grant_query *query)
{
    char hex[2 * LOGIN_KEY_BYTES + 1];
    if (key.len != LOGIN_KEY_BYTES)
        return false;
    slice_to_hex(key, hex);
    return denied_by_principal(set, slice_str(hex), query);
}

static bool denied_by_name(const struct guard_lock_set *set, const struct grant_query *query)
{
    return denied_by_login(set, query->key, query) || denied_by_login(set, query->token_login_key, query) ||
           denied_by_principal(set, query->subject, query) || denied_by_principal(set, query->spiffe_id, query) ||
           denied_by_principal(set, query->requester, query);
}

/* Returns whether a lock on the first `len` bytes of the query's resource denies the query. */
static bool denied_by_prefix(const struct guard_lock_set *set, const struct grant_query *query, size_t len,
                             uint64_t salt)
{
    const uint64_t hash = XXH3_64bits_withSeed(query->resource.data, len, set->seed + salt);
    const struct guard_lock_shard *shard = set->shards[shard_of_resource(hash)];
    return shard != NULL && denied_at(shard, hash, query);
}

/* Returns whether a lock on the path itself, or on a pattern above it, denies the query. */
static bool denied_by_path(const struct guard_lock_set *set, const struct grant_query *query)
{
    const struct slice path = query->resource;
    bool denied = denied_by_prefix(set, query, path.len, SALT_PATH);
    for (size_t len = path.len; len > 0 && !denied; len--)
        if (path.data[len - 1] == '/')
            denied = denied_by_prefix(set, query, len, SALT_BELOW);
    return denied || denied_by_prefix(set, query, 0, SALT_BELOW);
}

/* Returns whether `set`, which may be NULL, has a lock on exactly this resource. */
static bool has_resource(const struct guard_lock_set *set, const struct lock_target *resource)
{
    const struct guard_lock_shard *shard = set == NULL ? NULL : set->shards[shard_of_resource(resource->hash)];
    if (shard == NULL)
        return false;
    for (uint32_t slot = (uint32_t)resource->hash & shard->mask; shard->slots[slot] != 0;
         slot = (slot + 1) & shard->mask)
        if (slice_equal(shard->targets[shard->slots[slot] - 1].name, resource->name))
            return true;
    return false;
}

/* Returns whether a resource lock that is not in `earlier`, which may be NULL, denies a query for a whole subtree. A
 * locked resource can be at any depth, so this scans all resource locks. The hot path is not affected, because checks
 * query single paths. */
static bool denied_by_subtree(const struct guard_lock_set *set, const struct guard_lock_set *earlier,
                              const struct grant_query *query)
{
    for (uint32_t i = GUARD_LOCK_NAME_SHARDS; i < SHARDS; i++) {
        const struct guard_lock_shard *shard = set->shards[i];
        for (uint32_t k = 0; shard != NULL && k < shard->n; k++)
            if (target_denies(&shard->targets[k], query) && !has_resource(earlier, &shard->targets[k]))
                return true;
    }
    return false;
}

bool guard_lock_set_denies(const struct guard_lock_set *set, const struct grant_query *query)
{
    if (set->has_names && denied_by_name(set, query))
        return true;
    if (!set->has_resources || query->resource.len == 0)
        return false;
    return pattern_is_prefix(query->resource) ? denied_by_subtree(set, NULL, query) : denied_by_path(set, query);
}

bool guard_lock_set_newly_denies(const struct guard_lock_set *set, const struct guard_lock_set *earlier,
                                 const struct grant_query *query)
{
    return (set->has_names && denied_by_name(set, query)) || denied_by_subtree(set, earlier, query);
}
