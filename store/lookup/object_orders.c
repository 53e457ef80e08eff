#include "store/lookup/object_orders.h"

#include "base/arrays.h"
#include "base/check.h"
#include "proto/model.h"
#include "proto/policy/account.h"
#include "proto/policy/login.h"
#include "proto/policy/task.h"

/* A position in an order of objects. Logins are ordered by token and name, and other objects by name. */
struct order_key {
    struct slice token, name;
};

static const struct object *object_in(const struct sorted_list *list, uint32_t i)
{
    return i < list->n ? (const struct object *)(uintptr_t)sorted_list_at(list, i) : NULL;
}

static struct order_key key_of(const struct object *object)
{
    struct wire_reader reader = wire_reader(object->value);
    for (struct wire_field field; object->kind == OBJECT_LOGIN && wire_next(&reader, &field);)
        if (field.number == FIELD_LOGIN_TOKEN)
            return (struct order_key){field.bytes, object->name};
    return (struct order_key){.name = object->name};
}

static bool is_before_key(uint64_t value, const void *arg)
{
    const struct order_key *key = arg, own = key_of((const struct object *)(uintptr_t)value);
    const int order = slice_compare(own.token, key->token);
    return order != 0 ? order < 0 : slice_compare(own.name, key->name) < 0;
}

static uint32_t find_position(const struct sorted_list *list, struct order_key key)
{
    return sorted_list_lower_bound(list, is_before_key, &key);
}

static void add_object(struct sorted_list *list, const struct object *object)
{
    sorted_list_insert(list, find_position(list, key_of(object)), (uintptr_t)object);
}

/* Removes the object if the list contains it. */
static void remove_object(struct sorted_list *list, const struct object *object)
{
    const uint32_t position = find_position(list, key_of(object));
    if (object_in(list, position) == object)
        sorted_list_remove(list, position);
}

void object_orders_add_login(struct store *store, const struct object *object)
{
    add_object(&store->logins_by_token, object);
}

void object_orders_remove_login(struct store *store, const struct object *object)
{
    remove_object(&store->logins_by_token, object);
}

void object_orders_add_task(struct store *store, const struct object *object)
{
    struct task task = {.state = 0};
    CHECK(task_read(object->value, &task));
    key_index_add_task(&store->key_index, &task);
    if (task.ended_ms == 0)
        add_object(&store->unfinished_tasks, object);
    if (task.ended_ms == 0 && task.state != TASK_ACTIVE)
        add_object(&store->stopped_tasks, object);
}

void object_orders_remove_task(struct store *store, const struct object *object)
{
    struct task task = {.state = 0};
    CHECK(task_read(object->value, &task));
    key_index_remove_task(&store->key_index, &task);
    remove_object(&store->unfinished_tasks, object);
    remove_object(&store->stopped_tasks, object);
}

void object_orders_set_former(struct store *store, const struct object *account, bool is_former)
{
    remove_object(&store->former_accounts, account);
    if (is_former)
        add_object(&store->former_accounts, account);
}

uint32_t object_orders_count_former(const struct store *store, struct slice issuer)
{
    char first[ACCOUNT_NAME_SIZE], end[ACCOUNT_NAME_SIZE];
    const struct slice prefix = account_name(issuer, (struct slice){0}, first);
    memcpy(end, first, prefix.len);
    end[prefix.len - 1]++; /* The incremented prefix sorts after all names that start with the original prefix. */
    return find_position(&store->former_accounts, (struct order_key){.name = slice_of(end, prefix.len)}) -
           find_position(&store->former_accounts, (struct order_key){.name = prefix});
}

const struct object *logins_with_token_at(const struct store *store, struct slice subject, struct slice token,
                                          uint32_t i)
{
    char buf[LOGIN_NAME_SIZE];
    const struct order_key first = {token, slice_join(subject, ' ', (struct slice){0}, buf)};
    const struct object *object = object_in(&store->logins_by_token, find_position(&store->logins_by_token, first) + i);
    return object != NULL && slice_starts_with(object->name, first.name) && slice_equal(key_of(object).token, token)
               ? object
               : NULL;
}

const struct object *tasks_unfinished_at(const struct store *store, uint32_t i)
{
    return object_in(&store->unfinished_tasks, i);
}

const struct object *tasks_next_stopped(const struct store *store, struct slice after)
{
    const uint32_t i = find_position(&store->stopped_tasks, (struct order_key){.name = after});
    const struct object *object = object_in(&store->stopped_tasks, i);
    return object != NULL && slice_equal(object->name, after) ? object_in(&store->stopped_tasks, i + 1) : object;
}

void object_orders_free(struct store *store)
{
    sorted_list_free(&store->logins_by_token);
    sorted_list_free(&store->unfinished_tasks);
    sorted_list_free(&store->stopped_tasks);
    sorted_list_free(&store->former_accounts);
}

size_t object_orders_bytes(const struct store *store)
{
    return sorted_list_bytes(&store->logins_by_token) + sorted_list_bytes(&store->unfinished_tasks) +
           sorted_list_bytes(&store->stopped_tasks) + sorted_list_bytes(&store->former_accounts);
}
