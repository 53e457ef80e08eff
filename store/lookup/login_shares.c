#include "store/lookup/login_shares.h"

#include <stdio.h>
#include <stdlib.h>

#include "proto/grant/hash.h"
#include "store/lookup/limits.h"
#include "store/lookup/login_lookup.h"

struct share {
    uint32_t next; /* Link in the hash chain. */
    uint32_t living, kept;
    uint32_t len;
    uint64_t hash;
    char *name; /* The issuer's name, followed by a space and the group for a group's quota. */
};

struct login_shares {
    struct item_pool pool;
    struct table table;
    uint32_t living;
};

static struct share *share_at(const void *owner, uint32_t item)
{
    return item_pool_at(&((const struct login_shares *)owner)->pool, item);
}

static uint64_t hash_share(const void *owner, uint32_t item)
{
    return share_at(owner, item)->hash;
}

static uint32_t *next_share(const void *owner, uint32_t item)
{
    return &share_at(owner, item)->next;
}

static const struct table_ops ops = {hash_share, next_share, NULL};

/* --- Names -------------------------------------------------------------------------------------------------------- */

#define SHARE_NAME_MAX (LIMIT_POLICY + 1 + LIMIT_PRINCIPAL)

/* Returns a workload's name without its last segment. Returns an empty slice for a person, who belongs to no quota
 * group. */
static struct slice group_of(struct slice subject)
{
    size_t len = principal_is_person(subject) ? 0 : subject.len;
    while (len > 0 && subject.data[len - 1] != '/')
        len--;
    return slice_of(subject.data, len);
}

static struct slice share_name(const struct login *login, struct slice group, char name[SHARE_NAME_MAX])
{
    memcpy(name, login->issuer.data, login->issuer.len);
    name[login->issuer.len] = ' ';
    if (group.len > 0)
        memcpy(name + login->issuer.len + 1, group.data, group.len);
    return slice_of(name, login->issuer.len + (group.len > 0) + group.len);
}

/* Returns the name under which one subject's logins are counted. No issuer's name begins with a space. */
static struct slice subject_share_name(struct slice subject, char name[SHARE_NAME_MAX])
{
    name[0] = ' ';
    memcpy(name + 1, subject.data, subject.len);
    return slice_of(name, 1 + subject.len);
}

/* --- Counting ----------------------------------------------------------------------------------------------------- */

static struct share *find_share(const struct store *store, struct slice name, uint32_t *item)
{
    const struct login_shares *shares = store->login_shares;
    *item = shares == NULL ? 0 : table_first(&shares->table, hash_chain_text(store->seed, name));
    for (; *item != 0; *item = share_at(shares, *item)->next)
        if (slice_equal(slice_of(share_at(shares, *item)->name, share_at(shares, *item)->len), name))
            return share_at(shares, *item);
    return NULL;
}

static struct share *create_share(struct store *store, struct slice name)
{
    if (store->login_shares == NULL) {
        store->login_shares = mem_calloc(1, sizeof *store->login_shares);
        item_pool_init(&store->login_shares->pool, sizeof(struct share));
        table_init(&store->login_shares->table, &ops, store->login_shares);
    }
    uint32_t item = item_pool_acquire(&store->login_shares->pool);
    struct share *share = share_at(store->login_shares, item);
    *share = (struct share){
        .len = (uint32_t)name.len, .hash = hash_chain_text(store->seed, name), .name = mem_alloc(name.len + 1)};
    memcpy(share->name, name.data, name.len);
    table_insert(&store->login_shares->table, item, share->hash);
    return share;
}

static void adjust_share(struct store *store, struct slice name, int living, int kept)
{
    uint32_t item;
    struct share *share = find_share(store, name, &item);
    if (share == NULL)
        share = create_share(store, name);
    share->living += (uint32_t)living;
    share->kept += (uint32_t)kept;
    if (share->kept > 0)
        return;
    CHECK(share->living == 0);
    find_share(store, name, &item);
    table_remove(&store->login_shares->table, item, share->hash);
    free(share->name);
    share->name = NULL;
    item_pool_release(&store->login_shares->pool, item);
}

static void adjust_shares(struct store *store, const struct login *login, int living, int kept)
{
    char name[SHARE_NAME_MAX];
    struct slice group = group_of(login->subject);
    adjust_share(store, share_name(login, (struct slice){0}, name), living, kept);
    if (group.len > 0)
        adjust_share(store, share_name(login, group, name), living, kept);
    adjust_share(store, subject_share_name(login->subject, name), living, kept);
    store->login_shares->living += (uint32_t)living;
}

/* Returns true if the login counts as live. Some expired logins are kept, because their tokens are valid for longer. A
 * lock on a key terminates only one login, although other logins may have the same key. */
static bool is_living(const struct store *store, const struct object *object, const struct login *login)
{
    char hex[2 * LOGIN_KEY_BYTES + 1], name[LOCK_NAME_SIZE];
    struct lock lock;
    slice_to_hex(login->key, hex);
    const struct object *locked =
        object_find(&store->objects, OBJECT_LOCK, lock_name(LOCK_LOGIN, slice_str(hex), name));
    CHECK(locked == NULL || lapse_is_ok(lock_decode(locked->value, &lock, NULL)));
    return object->due_ms == login->until_ms && (locked == NULL || !slice_equal(lock.subject, login->subject));
}

void login_shares_add(struct store *store, const struct object *object)
{
    const struct login login = logins_read(object);
    adjust_shares(store, &login, is_living(store, object, &login), 1);
}

void login_shares_remove(struct store *store, const struct object *object)
{
    const struct login login = logins_read(object);
    adjust_shares(store, &login, -is_living(store, object, &login), -1);
}

void login_shares_lock(struct store *store, const struct lock *lock, bool locked)
{
    char name[LOGIN_NAME_SIZE + 1], share[SHARE_NAME_MAX];
    uint32_t item;
    int len = snprintf(name, sizeof name, "%.*s %.*s", (int)lock->subject.len, lock->subject.data,
                       (int)lock->target.len, lock->target.data);
    if (len > LOGIN_NAME_SIZE) /* The name is too long to belong to a login. */
        return;
    const struct object *object = object_find(&store->objects, OBJECT_LOGIN, slice_of(name, (size_t)len));
    if (object == NULL)
        return;
    const struct login login = logins_read(object);
    /* Skip the update if the login is not counted yet, because a restore indexes locks before logins. */
    if (object->due_ms == login.until_ms &&
        find_share(store, share_name(&login, (struct slice){0}, share), &item) != NULL)
        adjust_shares(store, &login, locked ? -1 : 1, 0);
}

/* --- Checking the quotas ------------------------------------------------------------------------------------------ */

static lapse_result fail_quota_exhausted(const struct login *login, struct slice group, uint32_t n,
                                         struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                      "issuer %.*s has %u logins%s%.*s and has reached its quota; wait until some expire, or log out "
                      "unused ones (lapse logins, lapse logout)",
                      SHOWN(login->issuer), n, group.len > 0 ? " of " : "", SHOWN(group));
}

/* Enforces fair shares. An issuer may add a login only while it has fewer logins than the cluster's login table has
 * free slots. A group of workloads may add a login only while it has fewer logins than its issuer may still add. */
lapse_result login_shares_check(const struct store *store, const struct login *login, struct lapse_error *error)
{
    static const struct share none;
    char name[SHARE_NAME_MAX];
    uint32_t item, kept = store->objects.kinds[OBJECT_LOGIN].n;
    uint32_t living = store->login_shares == NULL ? 0 : store->login_shares->living;
    uint32_t free_living = LIMIT_LOGINS_LIVING - living, free_kept = LIMIT_LOGINS - kept;
    struct slice group = group_of(login->subject);
    const struct share *share = find_share(store, share_name(login, (struct slice){0}, name), &item);
    if (share == NULL)
        share = &none;
    if (share->living >= free_living || share->kept >= free_kept)
        return fail_quota_exhausted(login, (struct slice){0}, share->kept, error);
    free_living -= share->living;
    free_kept -= share->kept;
    share = group.len == 0 ? NULL : find_share(store, share_name(login, group, name), &item);
    return share != NULL && (share->living >= free_living || share->kept >= free_kept)
               ? fail_quota_exhausted(login, group, share->kept, error)
               : lapse_ok();
}

bool login_shares_is_below(const struct store *store, struct slice subject, uint32_t live_max, uint32_t kept_max)
{
    char name[SHARE_NAME_MAX];
    uint32_t item;
    const struct share *share = find_share(store, subject_share_name(subject, name), &item);
    if (share == NULL || share->kept < live_max)
        return true;
    /* A live login is counted as locked while its key has an expired lock that ADVANCE has not removed yet. */
    const struct object *due = object_next_due(&store->objects);
    return share->living < live_max && share->kept < kept_max && (due == NULL || due->due_ms > store->time_ms);
}

void login_shares_free(struct store *store)
{
    struct login_shares *shares = store->login_shares;
    if (shares == NULL)
        return;
    for (uint32_t item = 1; item < shares->pool.n_used; item++)
        free(share_at(shares, item)->name);
    table_free(&shares->table);
    item_pool_free(&shares->pool);
    free(shares);
    store->login_shares = NULL;
}

size_t login_shares_bytes(const struct store *store)
{
    const struct login_shares *shares = store->login_shares;
    return shares == NULL ? 0 : sizeof *shares + item_pool_bytes(&shares->pool) + table_bytes(&shares->table);
}
