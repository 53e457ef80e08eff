#include "store/changes/objects.h"

#include "store/changes/events.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/accounts_index.h"
#include "store/lookup/cluster_lookup.h"
#include "store/lookup/eligibility_index.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/login_quotas.h"
#include "store/lookup/object_orders.h"
#include "store/lookup/point_lookup.h"
#include "store/lookup/policy_index.h"
#include "store/lookup/review_index.h"

static void index_cluster_object(struct store *store, const struct object *object)
{
    if (slice_equal(object->name, slice_str(CLUSTER_TIME)))
        cluster_time_on_put(store, object->value);
}

static void index_account(struct store *store, const struct object *object)
{
    const struct account account = accounts_read(object);
    store->other_names += account_is_certificate(&account);
    accounts_index_add(store, object, &account);
    object_orders_set_former(store, object, locks_is_former(store, account.person, NULL));
}

static void unindex_account(struct store *store, const struct object *object)
{
    const struct account account = accounts_read(object);
    store->other_names -= account_is_certificate(&account);
    accounts_index_remove(store, object, &account);
    object_orders_set_former(store, object, false);
}

/* Updates whether the person's accounts are those of a former user. `removed` is a lock that is being removed, or
 * NULL. */
static void index_former_accounts(struct store *store, struct slice person, const struct object *removed)
{
    for (const struct object *account = NULL; (account = accounts_index_next(store, person, account)) != NULL;)
        object_orders_set_former(store, account, locks_is_former(store, person, removed));
}

/* Counts locks by kind, so that lookups can be skipped in the common case that no lock of that kind exists. */
static void count_lock(struct store *store, const struct object *object, uint32_t more)
{
    const struct lock lock = locks_read(object);
    enum lock_kind kind = lock.kind;
    store->locked_subjects += kind == LOCK_SUBJECT && !lock_is_of_leaver(lock.name) ? more : 0;
    store->locked_resources += kind == LOCK_RESOURCE ? more : 0;
    store->locked_logins += kind == LOCK_LOGIN ? more : 0;
    store->offboardings += lock.offboarded ? more : 0;
    if (kind == LOCK_SUBJECT)
        index_former_accounts(store, lock.target, more == 1 ? NULL : object);
    if (kind == LOCK_LOGIN)
        login_quotas_lock(store, &lock, more == 1);
}

static void index_lock(struct store *store, const struct object *object)
{
    count_lock(store, object, 1);
}

static void unindex_lock(struct store *store, const struct object *object)
{
    count_lock(store, object, (uint32_t)-1);
}

static void index_login(struct store *store, const struct object *object)
{
    login_quotas_add(store, object);
    object_orders_add_login(store, object);
}

static void unindex_login(struct store *store, const struct object *object)
{
    login_quotas_remove(store, object);
    object_orders_remove_login(store, object);
}

void objects_discard(struct store *store, enum object_kind kind, struct slice name)
{
    if (store_object(store, kind, name) != NULL)
        object_remove(&store->objects, &store->digest, kind, name);
}

/* The indexes that are derived from objects. A changed object is removed and added again. */
static const struct {
    void (*add)(struct store *store, const struct object *object); /* Called after the object was put into the table. */
    void (*remove)(struct store *store, const struct object *object); /* Called before the object is removed. */
} indexes[OBJECT_KINDS] = {
    [OBJECT_POLICY] = {policy_index_add, policy_index_remove},
    [OBJECT_LOCK] = {index_lock, unindex_lock},
    [OBJECT_ELIGIBILITY] = {eligibility_index_add, eligibility_index_remove},
    [OBJECT_REVIEW] = {review_index_add, review_index_remove},
    [OBJECT_CLUSTER] = {index_cluster_object, NULL},
    [OBJECT_LOGIN] = {index_login, unindex_login},
    [OBJECT_TASK] = {object_orders_add_task, object_orders_remove_task},
    [OBJECT_POINT_OWNER] = {point_owner_index_add, point_owner_index_remove},
    [OBJECT_ACCOUNT] = {index_account, unindex_account},
    [OBJECT_EXPOSURE] = {exposure_index_add, exposure_index_remove},
};

void objects_add_to_index(struct store *store, const struct object *object)
{
    if (indexes[object->kind].add != NULL)
        indexes[object->kind].add(store, object);
}

static void remove_from_index(struct store *store, const struct object *object)
{
    if (indexes[object->kind].remove != NULL)
        indexes[object->kind].remove(store, object);
}

static const struct object *replace_object(struct store *store, const struct object *object)
{
    const struct object *was = object_find(&store->objects, object->kind, object->name);
    if (was != NULL)
        remove_from_index(store, was);
    const struct object *now = object_put(&store->objects, &store->digest, object);
    objects_add_to_index(store, now);
    return now;
}

void objects_publish(struct apply *apply, enum store_event_type type, const struct object *object)
{
    const struct object *now = replace_object(apply->store, object);
    events_emit(apply, &(struct store_event){.type = type, .object = now});
}

void objects_write(struct store *store, const struct object *object)
{
    (void)replace_object(store, object);
}

void objects_delete(struct apply *apply, enum store_event_type type, enum object_kind kind, struct slice name,
                    const struct object *last)
{
    struct store *store = apply->store;
    const struct object *was = object_find(&store->objects, kind, name);
    CHECK(was != NULL);
    remove_from_index(store, was);
    events_emit(apply, &(struct store_event){.type = type, .object = last != NULL ? last : was});
    object_remove(&store->objects, &store->digest, kind, was->name);
}

void objects_roll_back(struct store *store, const struct object_journal *journal)
{
    for (uint32_t i = journal->n; i > 0; i--) {
        const struct object *object = &journal->changes[i - 1].held->object;
        if (journal->changes[i - 1].was_there) {
            (void)replace_object(store, object);
        } else {
            remove_from_index(store, object_find(&store->objects, object->kind, object->name));
            object_remove(&store->objects, &store->digest, object->kind, object->name);
        }
    }
}
