/* The locks by name, and the set that checks read. See guard_locks.h.
 *
 * Only lock_denies (proto/grant/lock.h) decides whether a lock denies a query. The hashes merely select the candidates,
 * so a lookup must try the hash of every lock that could apply: that of the path, and that of each pattern above it. */
#include "client/lib/guard/guard_locks.h"

#include <stdlib.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/check.h"
#include "base/hash_table.h"
#include "client/rpc.h"

/* --- Known locks -------------------------------------------------------------------------------------------------- */

struct known_lock {
    UT_hash_handle hh;
    enum lock_kind kind;
    uint64_t revision;
    /* Number of names in `targets`: the lock's target and, for a subject, the person's other names. */
    uint32_t n_targets;
    size_t targets_len;
    char *targets; /* The target names, each terminated by NUL. They are stored after `name`. */
    char name[];
};

/* As in the store, the locks on logins and on leavers have separate limits. */
enum quota { QUOTA_OPERATORS, QUOTA_LOGINS, QUOTA_LEAVERS, QUOTAS };
static const uint32_t quota_limits[QUOTAS] = {LIMIT_LOCKS, LIMIT_LOGINS, LIMIT_LEAVERS};

static enum quota quota_of(enum lock_kind kind, const char *name)
{
    return kind == LOCK_LOGIN ? QUOTA_LOGINS : lock_is_of_leaver(slice_str(name)) ? QUOTA_LEAVERS : QUOTA_OPERATORS;
}

struct guard_locks {
    struct known_lock *known; /* A hash table by name. */
    uint32_t n_targets;
    uint32_t n_in_quota[QUOTAS];
    size_t text; /* Total size of all targets in bytes. */
};

static struct known_lock *find_lock(const struct guard_locks *locks, const char *name)
{
    struct known_lock *lock;
    HASH_FIND_STR(locks->known, name, lock);
    return lock;
}

static void remove_lock(struct guard_locks *locks, struct known_lock *lock)
{
    locks->n_targets -= lock->n_targets;
    locks->n_in_quota[quota_of(lock->kind, lock->name)]--;
    locks->text -= lock->targets_len;
    HASH_DEL(locks->known, lock);
    free(lock);
}

struct guard_locks *guard_locks_new(void)
{
    return mem_calloc(1, sizeof(struct guard_locks));
}

void guard_locks_free(struct guard_locks *locks)
{
    if (locks == NULL)
        return;
    while (locks->known != NULL)
        remove_lock(locks, locks->known);
    free(locks);
}

uint32_t guard_locks_count(const struct guard_locks *locks)
{
    return HASH_COUNT(locks->known);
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

static struct known_lock *copy_lock(const struct lapse_lock *lock)
{
    size_t name_len = strlen(lock->name) + 1, targets_len = strlen(lock->target) + 1;
    for (size_t i = 0; i < lock->n_other_names; i++)
        targets_len += strlen(lock->other_names[i]) + 1;
    struct known_lock *known = mem_alloc(sizeof *known + name_len + targets_len);
    known->kind = (enum lock_kind)lock->kind;
    known->revision = lock->revision;
    known->n_targets = 1 + (uint32_t)lock->n_other_names;
    known->targets_len = targets_len;
    known->targets = known->name + name_len;
    memcpy(known->name, lock->name, name_len);
    char *at = known->targets;
    for (uint32_t i = 0; i < known->n_targets; i++) {
        const char *target = i == 0 ? lock->target : lock->other_names[i - 1];
        size_t len = strlen(target) + 1;
        memcpy(at, target, len);
        at += len;
    }
    return known;
}

static bool affects_checks(const struct lapse_lock *lock)
{
    return lock->kind == LAPSE_LOCK_SUBJECT || lock->kind == LAPSE_LOCK_RESOURCE || lock->kind == LAPSE_LOCK_LOGIN;
}

bool guard_locks_accepts(const struct guard_locks *locks, const struct lapse_lock *lock)
{
    if (!affects_checks(lock))
        return true;
    const enum quota quota = quota_of((enum lock_kind)lock->kind, lock->name);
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
    const enum quota quota = quota_of((enum lock_kind)lock->kind, lock->name);
    if (old != NULL && old->revision > lock->revision)
        return true;
    if (old != NULL)
        remove_lock(locks, old);
    struct known_lock *known = copy_lock(lock);
    HASH_ADD_STR(locks->known, name, known);
    locks->n_targets += known->n_targets;
    locks->n_in_quota[quota]++;
    locks->text += known->targets_len;
    return true;
}

void guard_locks_lift(struct guard_locks *locks, const char *name, uint64_t revision)
{
    struct known_lock *lock = find_lock(locks, name);
    if (lock != NULL && lock->revision <= revision)
        remove_lock(locks, lock);
}

/* --- Hashes ------------------------------------------------------------------------------------------------------- */

enum { SALT_PRINCIPAL = 1, SALT_PATH, SALT_BELOW };

static uint64_t hash_principal(const struct guard_lock_set *set, struct slice principal)
{
    return XXH3_64bits_withSeed(principal.data, principal.len, set->seed + SALT_PRINCIPAL);
}

static uint64_t hash_resource(const struct guard_lock_set *set, struct slice resource)
{
    bool pattern = resource.data[resource.len - 1] == '*';
    return XXH3_64bits_withSeed(resource.data, pattern ? resource.len - 1 : resource.len,
                                set->seed + (pattern ? SALT_BELOW : SALT_PATH));
}

/* --- The set ------------------------------------------------------------------------------------------------------ */

/* One target of a lock. A subject lock has one entry for each of the person's names. */
struct guard_set_lock {
    uint64_t hash;
    enum lock_kind kind;
    struct slice target;
};

static void add_target(struct guard_lock_set *set, enum lock_kind kind, struct slice target)
{
    uint64_t hash = kind == LOCK_RESOURCE ? hash_resource(set, target) : hash_principal(set, target);
    set->locks[set->n++] = (struct guard_set_lock){hash, kind, target};
    uint32_t slot = (uint32_t)hash & set->mask;
    while (set->slots[slot] != 0)
        slot = (slot + 1) & set->mask;
    set->slots[slot] = set->n;
}

static void add_known_lock(struct guard_lock_set *set, const struct known_lock *known, uint8_t **text)
{
    memcpy(*text, known->targets, known->targets_len);
    for (uint32_t i = 0; i < known->n_targets; i++) {
        const struct slice target = slice_str((const char *)*text);
        add_target(set, known->kind, target);
        *text += target.len + 1;
    }
}

struct guard_lock_set *guard_locks_set(const struct guard_locks *locks)
{
    uint8_t *text;
    if (locks->known == NULL)
        return NULL;
    uint32_t slots = 8;
    while (slots < locks->n_targets * 2)
        slots *= 2;
    size_t held = locks->n_targets * sizeof(struct guard_set_lock), found = slots * sizeof(uint32_t);
    struct guard_lock_set *set = mem_calloc(1, sizeof *set + held + found + locks->text);
    set->locks = (struct guard_set_lock *)(void *)(set + 1);
    set->slots = (uint32_t *)(void *)((uint8_t *)set->locks + held);
    set->mask = slots - 1;
    set->seed = hash_keyed(slice_str("guard_lock_set"));
    text = (uint8_t *)set->slots + found;
    for (const struct known_lock *lock = locks->known; lock != NULL; lock = lock->hh.next)
        if (lock->kind != LOCK_RESOURCE)
            add_known_lock(set, lock, &text);
    set->n_named = set->n;
    for (const struct known_lock *lock = locks->known; lock != NULL; lock = lock->hh.next)
        if (lock->kind == LOCK_RESOURCE)
            add_known_lock(set, lock, &text);
    CHECK(set->n == locks->n_targets);
    return set;
}

void guard_lock_set_free(struct guard_lock_set *set)
{
    free(set);
}

void guard_lock_set_release(struct guard_garbage *garbage)
{
    guard_lock_set_free(CONTAINER_OF(garbage, struct guard_lock_set, garbage));
}

/* --- Lookup ------------------------------------------------------------------------------------------------------- */

/* Returns whether this lock entry denies the query. The lock's expiry time is ignored, because only an event from the
 * cluster lifts a lock. */
static bool entry_denies(const struct guard_set_lock *held, const struct grant_query *query)
{
    return lock_denies(&(struct lock){.kind = held->kind, .target = held->target}, query, 0);
}

bool guard_lock_denies(const struct lapse_lock *lock, const struct grant_query *query)
{
    struct guard_set_lock entry = {.kind = (enum lock_kind)lock->kind, .target = slice_str(lock->target)};
    if (!is_well_formed(lock))
        return false;
    bool denies = entry_denies(&entry, query);
    for (size_t i = 0; i < lock->n_other_names && !denies; i++) {
        entry.target = slice_str(lock->other_names[i]);
        denies = entry_denies(&entry, query);
    }
    return denies;
}

static bool denied_at(const struct guard_lock_set *set, uint64_t hash, const struct grant_query *query)
{
    uint32_t slot = (uint32_t)hash & set->mask;
    for (; set->slots[slot] != 0; slot = (slot + 1) & set->mask) {
        const struct guard_set_lock *held = &set->locks[set->slots[slot] - 1];
        if (held->hash == hash && entry_denies(held, query))
            return true;
    }
    return false;
}

static bool denied_by_login(const struct guard_lock_set *set, struct slice key, const struct grant_query *query)
{
    char hex[2 * LOGIN_KEY_BYTES + 1];
    if (key.len != LOGIN_KEY_BYTES)
        return false;
    slice_to_hex(key, hex);
    return denied_at(set, hash_principal(set, slice_str(hex)), query);
}

static bool denied_by_name(const struct guard_lock_set *set, const struct grant_query *query)
{
    return denied_by_login(set, query->key, query) || denied_by_login(set, query->token_login_key, query) ||
           (query->subject.len > 0 && denied_at(set, hash_principal(set, query->subject), query)) ||
           (query->spiffe_id.len > 0 && denied_at(set, hash_principal(set, query->spiffe_id), query)) ||
           (query->requester.len > 0 && denied_at(set, hash_principal(set, query->requester), query));
}

/* Returns whether a lock on the path itself, or on a pattern above it, denies the query. */
static bool denied_by_path(const struct guard_lock_set *set, const struct grant_query *query)
{
    struct slice path = query->resource;
    bool denied = denied_at(set, XXH3_64bits_withSeed(path.data, path.len, set->seed + SALT_PATH), query);
    for (size_t len = path.len; len > 0 && !denied; len--)
        if (path.data[len - 1] == '/')
            denied = denied_at(set, XXH3_64bits_withSeed(path.data, len, set->seed + SALT_BELOW), query);
    return denied || denied_at(set, XXH3_64bits_withSeed(path.data, 0, set->seed + SALT_BELOW), query);
}

/* Returns whether a lock denies a query for a whole subtree. A locked resource can be at any depth, so this scans all
 * resource locks. The hot path is not affected, because checks query single paths. */
static bool denied_by_subtree(const struct guard_lock_set *set, const struct grant_query *query)
{
    bool denied = false;
    for (uint32_t i = set->n_named; i < set->n && !denied; i++)
        denied = entry_denies(&set->locks[i], query);
    return denied;
}

bool guard_lock_set_denies(const struct guard_lock_set *set, const struct grant_query *query)
{
    if (set->n_named > 0 && denied_by_name(set, query))
        return true;
    if (set->n == set->n_named || query->resource.len == 0)
        return false;
    return query->resource.data[query->resource.len - 1] == '*' ? denied_by_subtree(set, query)
                                                                : denied_by_path(set, query);
}

static bool has_lock(const struct guard_lock_set *set, const struct guard_set_lock *lock)
{
    for (uint32_t slot = (uint32_t)lock->hash & set->mask; set->slots[slot] != 0; slot = (slot + 1) & set->mask) {
        const struct guard_set_lock *other = &set->locks[set->slots[slot] - 1];
        if (other->kind == lock->kind && slice_equal(other->target, lock->target))
            return true;
    }
    return false;
}

bool guard_lock_set_newly_denies(const struct guard_lock_set *set, const struct guard_lock_set *earlier,
                                 const struct grant_query *query)
{
    bool denied = set->n_named > 0 && denied_by_name(set, query);
    for (uint32_t i = set->n_named; i < set->n && !denied; i++)
        denied = entry_denies(&set->locks[i], query) && (earlier == NULL || !has_lock(earlier, &set->locks[i]));
    return denied;
}
