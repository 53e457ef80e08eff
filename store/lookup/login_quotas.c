#include "store/lookup/login_quotas.h"

#include <stdio.h>
#include <stdlib.h>

#include "proto/grant/hash.h"
#include "store/lookup/limits.h"
#include "store/lookup/login_lookup.h"

struct login_quota {
    uint32_t next; /* Link in the hash chain. */
    uint32_t live, stored;
    uint32_t len;
    uint64_t hash;
    char *name; /* The issuer's name, followed by a space and the group for a group's quota. */
};

struct login_quotas {
    struct item_pool pool;
    struct table table;
    uint32_t live;
};

static struct login_quota *quota_at(const void *owner, uint32_t item)
{
    return item_pool_at(&((const struct login_quotas *)owner)->pool, item);
}

static uint64_t hash_quota(const void *owner, uint32_t item)
{
    return quota_at(owner, item)->hash;
}

static uint32_t *next_quota(const void *owner, uint32_t item)
{
    return &quota_at(owner, item)->next;
}

static const struct table_ops ops = {hash_quota, next_quota, NULL};

/* --- Names -------------------------------------------------------------------------------------------------------- */

#define QUOTA_NAME_MAX (LIMIT_POLICY + 1 + LIMIT_PRINCIPAL)

/* Returns a workload's name without its last segment. Returns an empty slice for a person, who belongs to no quota
 * group. */
static struct slice group_of(struct slice subject)
{
    size_t len = principal_is_person(subject) ? 0 : subject.len;
    while (len > 0 && subject.data[len - 1] != '/')
        len--;
    return slice_of(subject.data, len);
}

static struct slice quota_name(const struct login *login, struct slice group, char name[QUOTA_NAME_MAX])
{
    memcpy(name, login->issuer.data, login->issuer.len);
    name[login->issuer.len] = ' ';
    if (group.len > 0)
        memcpy(name + login->issuer.len + 1, group.data, group.len);
    return slice_of(name, login->issuer.len + (group.len > 0) + group.len);
}

/* Returns the name under which one subject's logins are counted. No issuer's name begins with a space. */
static struct slice subject_share_name(struct slice subject, char name[QUOTA_NAME_MAX])
{
    name[0] = ' ';
    memcpy(name + 1, subject.data, subject.len);
    return slice_of(name, 1 + subject.len);
}

/* --- Counting ----------------------------------------------------------------------------------------------------- */

static struct login_quota *find_quota(const struct store *store, struct slice name, uint32_t *item)
{
    const struct login_quotas *quotas = store->login_quotas;
    *item = quotas == NULL ? 0 : table_first(&quotas->table, hash_chain_text(store->seed, name));
    for (; *item != 0; *item = quota_at(quotas, *item)->next)
        if (slice_equal(slice_of(quota_at(quotas, *item)->name, quota_at(quotas, *item)->len), name))
            return quota_at(quotas, *item);
    return NULL;
}

static struct login_quota *create_quota(struct store *store, struct slice name)
{
    if (store->login_quotas == NULL) {
        store->login_quotas = mem_calloc(1, sizeof *store->login_quotas);
        item_pool_init(&store->login_quotas->pool, sizeof(struct login_quota));
        table_init(&store->login_quotas->table, &ops, store->login_quotas);
    }
    uint32_t item = item_pool_acquire(&store->login_quotas->pool);
    struct login_quota *quota = quota_at(store->login_quotas, item);
    *quota = (struct login_quota){
        .len = (uint32_t)name.len, .hash = hash_chain_text(store->seed, name), .name = mem_alloc(name.len + 1)};
    memcpy(quota->name, name.data, name.len);
    table_insert(&store->login_quotas->table, item, quota->hash);
    return quota;
}

static void adjust_quota(struct store *store, struct slice name, int live, int stored)
{
    uint32_t item;
    struct login_quota *quota = find_quota(store, name, &item);
    if (quota == NULL)
        quota = create_quota(store, name);
    quota->live += (uint32_t)live;
    quota->stored += (uint32_t)stored;
    if (quota->stored > 0)
        return;
    CHECK(quota->live == 0);
    find_quota(store, name, &item);
    table_remove(&store->login_quotas->table, item, quota->hash);
    free(quota->name);
    quota->name = NULL;
    item_pool_release(&store->login_quotas->pool, item);
}

static void adjust_quotas(struct store *store, const struct login *login, int live, int stored)
{
    char name[QUOTA_NAME_MAX];
    struct slice group = group_of(login->subject);
    adjust_quota(store, quota_name(login, (struct slice){0}, name), live, stored);
    if (group.len > 0)
        adjust_quota(store, quota_name(login, group, name), live, stored);
    adjust_quota(store, subject_share_name(login->subject, name), live, stored);
    store->login_quotas->live += (uint32_t)live;
}

/* Returns true if the login counts as live. Some expired logins are kept, because their tokens are valid for longer. A
 * lock on a key terminates only one login, although other logins may have the same key. */
static bool is_live(const struct store *store, const struct object *object, const struct login *login)
{
    char hex[2 * LOGIN_KEY_BYTES + 1], name[LOCK_NAME_SIZE];
    struct lock lock;
    slice_to_hex(login->key, hex);
    const struct object *locked =
        object_find(&store->objects, OBJECT_LOCK, lock_name(LOCK_LOGIN, slice_str(hex), name));
    CHECK(locked == NULL || lapse_is_ok(lock_decode(locked->value, &lock, NULL)));
    return object->due_ms == login->until_ms && (locked == NULL || !slice_equal(lock.subject, login->subject));
}

void login_quotas_add(struct store *store, const struct object *object)
{
    const struct login login = logins_read(object);
    adjust_quotas(store, &login, is_live(store, object, &login), 1);
}

void login_quotas_remove(struct store *store, const struct object *object)
{
    const struct login login = logins_read(object);
    adjust_quotas(store, &login, -is_live(store, object, &login), -1);
}

void login_quotas_lock(struct store *store, const struct lock *lock, bool locked)
{
    char name[LOGIN_NAME_SIZE + 1];
    /* A restore indexes the locks before it validates and counts the logins. */
    if (store->login_quotas == NULL)
        return;
    int len = snprintf(name, sizeof name, "%.*s %.*s", (int)lock->subject.len, lock->subject.data,
                       (int)lock->target.len, lock->target.data);
    if (len > LOGIN_NAME_SIZE) /* The name is too long to belong to a login. */
        return;
    const struct object *object = object_find(&store->objects, OBJECT_LOGIN, slice_of(name, (size_t)len));
    if (object == NULL)
        return;
    const struct login login = logins_read(object);
    if (object->due_ms == login.until_ms)
        adjust_quotas(store, &login, locked ? -1 : 1, 0);
}

/* --- Checking the quotas ------------------------------------------------------------------------------------------ */

static lapse_result fail_quota_exhausted(const struct login *login, struct slice group, uint32_t n,
                                         struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                      "issuer %.*s has %u logins%s%.*s and has reached its quota; wait until some expire, or log out "
                      "unused ones (lapse logins, lapse logout)",
                      TRUNCATED(login->issuer), n, group.len > 0 ? " of " : "", TRUNCATED(group));
}

/* Enforces fair shares. An issuer may add a login only while it has fewer logins than the cluster's login table has
 * free slots. A group of workloads may add a login only while it has fewer logins than its issuer may still add. */
lapse_result login_quotas_check(const struct store *store, const struct login *login, struct lapse_error *error)
{
    static const struct login_quota none;
    char name[QUOTA_NAME_MAX];
    uint32_t item, stored = store->objects.kinds[OBJECT_LOGIN].n;
    uint32_t live = store->login_quotas == NULL ? 0 : store->login_quotas->live;
    uint32_t free_live = LIMIT_LOGINS_LIVE - live, free_stored = LIMIT_LOGINS - stored;
    struct slice group = group_of(login->subject);
    const struct login_quota *quota = find_quota(store, quota_name(login, (struct slice){0}, name), &item);
    if (quota == NULL)
        quota = &none;
    if (quota->live >= free_live || quota->stored >= free_stored)
        return fail_quota_exhausted(login, (struct slice){0}, quota->stored, error);
    free_live -= quota->live;
    free_stored -= quota->stored;
    quota = group.len == 0 ? NULL : find_quota(store, quota_name(login, group, name), &item);
    return quota != NULL && (quota->live >= free_live || quota->stored >= free_stored)
               ? fail_quota_exhausted(login, group, quota->stored, error)
               : lapse_ok();
}

/* Returns the count at which a quota is exhausted if only its owner adds logins. Each login raises the owner's count
 * and takes a free slot. A group's login also raises the count `of_issuer`, which is 0 for an issuer's own quota. */
static uint32_t predict_limit(uint32_t used, uint32_t of_issuer, uint32_t n_free)
{
    const uint32_t step = of_issuer == 0 ? 2 : 3;
    return used + of_issuer >= n_free ? used : used + (n_free - of_issuer - used + step - 1) / step;
}

void login_quotas_visit(const struct store *store, void (*visit)(void *arg, const struct login_usage *usage), void *arg)
{
    static const struct login_quota none;
    const struct login_quotas *quotas = store->login_quotas;
    for (uint32_t item = 1, found; quotas != NULL && item < quotas->pool.n_used; item++) {
        const struct login_quota *quota = quota_at(quotas, item);
        if (quota->name == NULL)
            continue;
        const char *space = memchr(quota->name, ' ', quota->len);
        const bool is_subject = space == quota->name;
        struct login_usage usage = {
            slice_of(quota->name + is_subject, quota->len - is_subject), is_subject, {quota->live}, {quota->stored}};
        if (!is_subject) {
            const struct login_quota *issuer =
                space == NULL ? &none : find_quota(store, slice_of(quota->name, (size_t)(space - quota->name)), &found);
            usage.live.limit = predict_limit(quota->live, issuer->live, LIMIT_LOGINS_LIVE - quotas->live);
            usage.stored.limit =
                predict_limit(quota->stored, issuer->stored, LIMIT_LOGINS - store->objects.kinds[OBJECT_LOGIN].n);
        }
        visit(arg, &usage);
    }
}

bool login_quotas_is_below(const struct store *store, struct slice subject, uint32_t live_max, uint32_t stored_max)
{
    char name[QUOTA_NAME_MAX];
    uint32_t item;
    const struct login_quota *quota = find_quota(store, subject_share_name(subject, name), &item);
    if (quota == NULL || quota->stored < live_max)
        return true;
    /* A live login is counted as locked while its key has an expired lock that ADVANCE has not removed yet. */
    const struct object *due = object_next_due(&store->objects);
    return quota->live < live_max && quota->stored < stored_max && (due == NULL || due->due_ms > store->time_ms);
}

void login_quotas_free(struct store *store)
{
    struct login_quotas *quotas = store->login_quotas;
    if (quotas == NULL)
        return;
    for (uint32_t item = 1; item < quotas->pool.n_used; item++)
        free(quota_at(quotas, item)->name);
    table_free(&quotas->table);
    item_pool_free(&quotas->pool);
    free(quotas);
    store->login_quotas = NULL;
}

size_t login_quotas_bytes(const struct store *store)
{
    const struct login_quotas *quotas = store->login_quotas;
    return quotas == NULL ? 0 : sizeof *quotas + item_pool_bytes(&quotas->pool) + table_bytes(&quotas->table);
}
