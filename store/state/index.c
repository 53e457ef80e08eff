/* Indexes: lists of the grants that have the same string in the same field. They are intrusive, doubly linked and in
 * revision order. A list exists while it has members, and a hash table finds it by (kind, string). */

#include "base/check.h"
#include "base/split.h"
#include "proto/grant/hash.h"
#include "proto/grant/patterns.h"
#include "store/state/internal.h"

/* All spellings of a ticket have the same hash, so that index_find_ticket finds them in one chain. */
static uint64_t hash_ticket(const struct store *store, struct slice ticket)
{
    uint8_t folded[LIMIT_TICKET];
    size_t len = 0;
    for (ticket = split_trim(ticket); len < ticket.len && len < sizeof folded; len++)
        folded[len] = split_fold_case(ticket.data[len]);
    return XXH3_64bits_withSeed(folded, len, store->seed);
}

static uint64_t hash_list(const struct store *store, uint32_t kind, string_id string)
{
    if (kind == INDEX_TICKET)
        return hash_ticket(store, store_string(store, string));
    /* The kind and the string ID are small internal numbers that a caller cannot choose. */
    return XXH3_64bits_withSeed(&(uint32_t[]){kind, string}, 2 * sizeof(uint32_t), store->seed);
}

static struct index_list *list_at(const struct store *store, uint32_t item)
{
    return item_pool_at(&store->list_pool, item);
}

static uint64_t hash_item(const void *owner, uint32_t item)
{
    const struct index_list *list = list_at(owner, item);
    return hash_list(owner, list->kind, list->string);
}

static uint32_t *next_item(const void *owner, uint32_t item)
{
    return &list_at(owner, item)->next;
}

static const struct table_ops table_ops = {hash_item, next_item, NULL};

void index_init(struct store *store)
{
    item_pool_init(&store->list_pool, sizeof(struct index_list));
    table_init(&store->lists, &table_ops, store);
}

void index_free(struct store *store)
{
    table_free(&store->lists);
    item_pool_free(&store->list_pool);
    sorted_list_free(&store->resources);
    sorted_list_free(&store->policies_in_use);
}

static uint32_t find_item(const struct store *store, uint32_t kind, string_id string)
{
    uint32_t item = table_first(&store->lists, hash_list(store, kind, string));
    while (item != 0) {
        const struct index_list *list = list_at(store, item);
        if (list->string == string && list->kind == kind)
            return item;
        item = list->next;
    }
    return 0;
}

struct list_key {
    const struct store *store;
    struct slice string;
};

static bool is_list_before(uint64_t item, const void *arg)
{
    const struct list_key *key = arg;
    return slice_compare(store_string(key->store, list_at(key->store, (uint32_t)item)->string), key->string) < 0;
}

/* Returns the position of the first list in `order` whose string is not before `string`. */
static uint32_t find_position(const struct store *store, const struct sorted_list *order, struct slice string)
{
    return sorted_list_lower_bound(order, is_list_before, &(struct list_key){store, string});
}

uint32_t index_resource_position(const struct store *store, struct slice resource)
{
    return find_position(store, &store->resources, resource);
}

/* Returns the lists of one kind in the order of their strings, or NULL if the store keeps no such order. */
static struct sorted_list *find_order(struct store *store, uint32_t kind)
{
    return kind == INDEX_RESOURCE ? &store->resources : kind == INDEX_POLICY ? &store->policies_in_use : NULL;
}

static uint32_t find_or_create_list(struct store *store, uint32_t kind, string_id string)
{
    uint32_t item = find_item(store, kind, string);
    if (item == 0) {
        item = item_pool_acquire(&store->list_pool);
        *list_at(store, item) = (struct index_list){.string = string, .kind = kind};
        table_insert(&store->lists, item, hash_list(store, kind, string));
        struct sorted_list *order = find_order(store, kind);
        if (order != NULL)
            sorted_list_insert(order, find_position(store, order, store_string(store, string)), item);
    }
    return item;
}

/* Returns the string under which a grant is indexed by the link `link_number`. */
static string_id string_of(const struct grant_record *record, uint32_t link_number)
{
    switch (link_number) {
    case INDEX_SUBJECT:
        return record->subject;
    case INDEX_RESOURCE:
        return record->resource;
    case INDEX_TICKET:
        return record->ticket;
    case INDEX_POLICY:
        return record->policy;
    default:
        return 0;
    }
}

static string_id string_at_link(const struct store *store, uint32_t slot, uint32_t link_number)
{
    const struct grant_record *record = store_record(store, slot);
    if (link_number < INDEX_APPROVER)
        return string_of(record, link_number);
    uint32_t i = link_number - INDEX_APPROVER;
    return i < record->n_approvals ? approval_at(store, slot, i).approver : 0;
}

static struct list_node *node_at(const struct store *store, uint32_t slot, uint32_t link_number)
{
    return link_number <= INDEX_APPROVER ? &links_at(store, slot)->index[link_number]
                                         : extra_approvals_node(store, slot, link_number - INDEX_APPROVER);
}

static uint32_t kind_of(uint32_t link_number)
{
    return link_number < INDEX_APPROVER ? link_number : INDEX_APPROVER;
}

/* Returns which of the grant's links connects it to the list of `string`. */
static uint32_t link_of(const struct store *store, enum index_kind kind, string_id string, uint32_t slot)
{
    if (kind != INDEX_APPROVER)
        return kind;
    uint32_t i = approval_by(store, slot, string);
    return INDEX_APPROVER + (i < store_record(store, slot)->n_approvals ? i : 0);
}

static void append_to_list(struct store *store, uint32_t slot, uint32_t link_number)
{
    string_id string = string_at_link(store, slot, link_number);
    if (string == 0 && link_number != INDEX_POLICY)
        return;
    struct index_list *list = list_at(store, find_or_create_list(store, kind_of(link_number), string));
    *node_at(store, slot, link_number) = (struct list_node){.prev = list->tail};
    if (list->tail == 0)
        list->head = slot;
    else
        node_at(store, list->tail, link_of(store, kind_of(link_number), string, list->tail))->next = slot;
    list->tail = slot;
    list->count++;
}

void index_add(struct store *store, uint32_t slot, enum index_kind kind)
{
    CHECK(kind < INDEX_APPROVER);
    append_to_list(store, slot, kind);
}

void index_add_approval(struct store *store, uint32_t slot, uint32_t approval)
{
    append_to_list(store, slot, INDEX_APPROVER + approval);
}

static void remove_from(struct store *store, uint32_t slot, uint32_t link_number)
{
    string_id string = string_at_link(store, slot, link_number);
    if (string == 0 && link_number != INDEX_POLICY)
        return;
    enum index_kind kind = kind_of(link_number);
    uint32_t item = find_item(store, kind, string);
    CHECK(item != 0);
    struct index_list *list = list_at(store, item);
    uint32_t prev = node_at(store, slot, link_number)->prev, next = node_at(store, slot, link_number)->next;
    if (prev == 0)
        list->head = next;
    else
        node_at(store, prev, link_of(store, kind, string, prev))->next = next;
    if (next == 0)
        list->tail = prev;
    else
        node_at(store, next, link_of(store, kind, string, next))->prev = prev;
    if (--list->count > 0)
        return;
    struct sorted_list *order = find_order(store, kind);
    if (order != NULL)
        sorted_list_remove(order, find_position(store, order, store_string(store, string)));
    table_remove(&store->lists, item, hash_list(store, kind, string));
    item_pool_release(&store->list_pool, item);
}

void index_remove_all(struct store *store, uint32_t slot)
{
    const struct links *links = links_at(store, slot);
    for (uint32_t link_number = 0; link_number < INDEX_KINDS; link_number++) {
        __builtin_prefetch(links_at(store, links->index[link_number].prev), 1);
        __builtin_prefetch(links_at(store, links->index[link_number].next), 1);
    }
    uint32_t n = INDEX_APPROVER + store_record(store, slot)->n_approvals;
    for (uint32_t link_number = 0; link_number < n; link_number++)
        remove_from(store, slot, link_number);
}

const struct index_list *index_find(const struct store *store, enum index_kind kind, struct slice text)
{
    string_id string = strings_find(&store->strings, text);
    uint32_t item = string == 0 ? 0 : find_item(store, kind, string);
    return item == 0 ? NULL : list_at(store, item);
}

const struct index_list *index_find_ticket(const struct store *store, struct slice ticket, uint32_t *n_spellings)
{
    const struct index_list *oldest = NULL;
    *n_spellings = 0;
    for (uint32_t item = table_first(&store->lists, hash_ticket(store, ticket)); item != 0;
         item = list_at(store, item)->next) {
        const struct index_list *list = list_at(store, item);
        if (list->kind != INDEX_TICKET || !split_equal_loosely(store_string(store, list->string), ticket))
            continue;
        ++*n_spellings;
        if (oldest == NULL || index_order(store, INDEX_TICKET, list->string, list->head) <
                                  index_order(store, INDEX_TICKET, oldest->string, oldest->head))
            oldest = list;
    }
    return oldest;
}

struct index_list *index_subject_list(struct store *store, uint32_t slot)
{
    const uint32_t item = find_item(store, INDEX_SUBJECT, store_record(store, slot)->subject);
    CHECK(item != 0);
    return list_at(store, item);
}

const struct index_list *index_policy_from(const struct store *store, struct slice policy, bool behind)
{
    const struct sorted_list *order = &store->policies_in_use;
    for (uint32_t i = find_position(store, order, policy); i < order->n; i++) {
        const struct index_list *list = list_at(store, (uint32_t)sorted_list_at(order, i));
        if (!behind || !slice_equal(store_string(store, list->string), policy))
            return list;
    }
    return NULL;
}

static bool visit_list(const struct store *store, const struct index_list *list, uint32_t *budget,
                       bool (*visit)(void *arg, uint32_t slot), void *arg)
{
    if (list == NULL)
        return true;
    if (list->count > *budget)
        return false;
    *budget -= list->count;
    uint32_t slot = list->head;
    while (slot != 0 && visit(arg, slot))
        slot = links_at(store, slot)->index[INDEX_RESOURCE].next;
    return slot == 0;
}

bool index_visit_scope(const struct store *store, struct slice scope, uint32_t max,
                       bool (*visit)(void *arg, uint32_t slot), void *arg)
{
    for (struct slice pattern, covering; scope_next(&scope, &pattern);) {
        const bool is_subtree = pattern_is_prefix(pattern);
        struct patterns patterns;
        patterns_begin(&patterns, pattern);
        while (patterns_next(&patterns, &covering))
            if ((!is_subtree || !slice_equal(covering, pattern)) &&
                !visit_list(store, index_find(store, INDEX_RESOURCE, covering), &max, visit, arg))
                return false;
        const struct slice prefix = slice_of(pattern.data, pattern.len - 1);
        for (uint32_t i = is_subtree ? index_resource_position(store, prefix) : UINT32_MAX; i < store->resources.n;
             i++) {
            const struct index_list *list = list_at(store, (uint32_t)sorted_list_at(&store->resources, i));
            if (!slice_starts_with(store_string(store, list->string), prefix))
                break;
            if (!visit_list(store, list, &max, visit, arg))
                return false;
        }
    }
    return true;
}

const struct index_list *index_next_in_scope(const struct store *store, struct slice scope, uint32_t *position)
{
    while (*position < store->resources.n) {
        const struct index_list *list = list_at(store, (uint32_t)sorted_list_at(&store->resources, (*position)++));
        if (scope_overlaps(scope, store_string(store, list->string)))
            return list;
        /* Skip to the next pattern that covers a part of the scope, or to the start of the next subtree. */
        uint32_t next = UINT32_MAX;
        for (struct slice rest = scope, pattern; scope_next(&rest, &pattern);) {
            struct slice start = slice_of(pattern.data, pattern.len - pattern_is_prefix(pattern));
            struct patterns patterns;
            patterns_begin(&patterns, pattern);
            do {
                const uint32_t candidate = index_resource_position(store, start);
                if (candidate >= *position && candidate < next)
                    next = candidate;
            } while (patterns_next(&patterns, &start));
        }
        *position = next;
    }
    return NULL;
}

bool index_holds(const struct store *store, enum index_kind kind, string_id string, uint32_t slot)
{
    return string_at_link(store, slot, link_of(store, kind, string, slot)) == string;
}

uint32_t index_next(const struct store *store, enum index_kind kind, string_id list_string, uint32_t slot)
{
    return node_at(store, slot, link_of(store, kind, list_string, slot))->next;
}

uint64_t index_order(const struct store *store, enum index_kind kind, string_id string, uint32_t slot)
{
    return kind == INDEX_APPROVER ? approved_at(store, slot, string)
                                  : u48_get(store_record(store, slot)->requested_revision);
}
