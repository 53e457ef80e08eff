/* The index of parents and children. A child ends with its parent, so live children have a separate list, which allows
 * ending them one at a time without a search. */
#include "base/check.h"
#include "proto/grant/hash.h"
#include "store/state/internal.h"

static struct parent_entry *entry_at(const struct store *store, uint32_t family)
{
    return item_pool_at(&store->parent_index, family);
}

static uint64_t hash_slot(const struct store *store, uint32_t slot)
{
    return XXH3_64bits_withSeed(&slot, sizeof slot, store->seed);
}

static uint64_t hash_item(const void *owner, uint32_t family)
{
    return hash_slot(owner, entry_at(owner, family)->slot);
}

static uint32_t *next_item(const void *owner, uint32_t family)
{
    return &entry_at(owner, family)->next_slot;
}

static const struct table_ops table_ops = {hash_item, next_item, NULL};

void parent_index_init(struct store *store)
{
    item_pool_init(&store->parent_index, sizeof(struct parent_entry));
    table_init(&store->parent_index_slots, &table_ops, store);
}

void parent_index_free(struct store *store)
{
    table_free(&store->parent_index_slots);
    item_pool_free(&store->parent_index);
}

size_t parent_index_bytes(const struct store *store)
{
    return item_pool_bytes(&store->parent_index) + table_bytes(&store->parent_index_slots);
}

/* Returns the slot's entry, or 0. Most grants have none, and for them the table is not searched. */
static uint32_t parent_index_of(const struct store *store, uint32_t slot)
{
    if (!links_at(store, slot)->has_relatives)
        return 0;
    uint32_t family = table_first(&store->parent_index_slots, hash_slot(store, slot));
    while (entry_at(store, family)->slot != slot) {
        family = entry_at(store, family)->next_slot;
        CHECK(family != 0);
    }
    return family;
}

static uint32_t find_or_create_entry(struct store *store, uint32_t slot)
{
    if (links_at(store, slot)->has_relatives)
        return parent_index_of(store, slot);
    uint32_t family = item_pool_acquire(&store->parent_index);
    entry_at(store, family)->slot = slot;
    table_insert(&store->parent_index_slots, family, hash_slot(store, slot));
    links_at(store, slot)->has_relatives = 1;
    return family;
}

void parent_index_adopt(struct store *store, uint32_t parent_slot, uint32_t child_slot)
{
    uint32_t parent = find_or_create_entry(store, parent_slot), child = find_or_create_entry(store, child_slot);
    struct parent_entry *parent_node = entry_at(store, parent), *child_node = entry_at(store, child);
    child_node->parent = parent;
    child_node->prev = parent_node->last;
    *(parent_node->last == 0 ? &parent_node->first : &entry_at(store, parent_node->last)->next) = child;
    parent_node->last = child;
    if (grant_state_is_ended((enum grant_state)store_record(store, child_slot)->state))
        return;
    child_node->live_prev = parent_node->live_last;
    *(parent_node->live_last == 0 ? &parent_node->live_first : &entry_at(store, parent_node->live_last)->live_next) =
        child;
    parent_node->live_last = child;
}

void parent_index_child_ended(struct store *store, uint32_t slot)
{
    uint32_t child = parent_index_of(store, slot);
    if (child == 0 || entry_at(store, child)->parent == 0)
        return;
    struct parent_entry *child_node = entry_at(store, child), *parent_node = entry_at(store, child_node->parent);
    *(child_node->live_prev == 0 ? &parent_node->live_first : &entry_at(store, child_node->live_prev)->live_next) =
        child_node->live_next;
    *(child_node->live_next == 0 ? &parent_node->live_last : &entry_at(store, child_node->live_next)->live_prev) =
        child_node->live_prev;
    child_node->live_prev = child_node->live_next = 0;
}

uint32_t parent_index_leave(struct store *store, uint32_t slot)
{
    uint32_t child = parent_index_of(store, slot), orphaned = 0;
    if (child == 0)
        return 0;
    struct parent_entry *child_node = entry_at(store, child);
    CHECK(child_node->first == 0);
    if (child_node->parent != 0) {
        struct parent_entry *parent_node = entry_at(store, child_node->parent);
        *(child_node->prev == 0 ? &parent_node->first : &entry_at(store, child_node->prev)->next) = child_node->next;
        *(child_node->next == 0 ? &parent_node->last : &entry_at(store, child_node->next)->prev) = child_node->prev;
        orphaned = parent_node->first == 0 ? parent_node->slot : 0;
    }
    links_at(store, slot)->has_relatives = 0;
    table_remove(&store->parent_index_slots, child, hash_slot(store, slot));
    item_pool_release(&store->parent_index, child);
    return orphaned;
}

bool parent_index_has_children(const struct store *store, uint32_t slot)
{
    uint32_t family = parent_index_of(store, slot);
    return family != 0 && entry_at(store, family)->first != 0;
}

uint32_t parent_index_live_child(const struct store *store, uint32_t slot)
{
    uint32_t family = parent_index_of(store, slot);
    uint32_t child = family == 0 ? 0 : entry_at(store, family)->live_first;
    return child == 0 ? 0 : entry_at(store, child)->slot;
}

uint32_t parent_index_live_below(const struct store *store, uint32_t slot, uint32_t below[LIMIT_CASCADE])
{
    uint32_t n = 0, above = slot;
    for (uint32_t seen = 0;; above = below[seen++]) {
        uint32_t family = parent_index_of(store, above), child = family == 0 ? 0 : entry_at(store, family)->live_first;
        for (; child != 0 && n < LIMIT_CASCADE; child = entry_at(store, child)->live_next)
            below[n++] = entry_at(store, child)->slot;
        if (seen == n)
            return n;
    }
}

uint32_t parent_index_parent(const struct store *store, uint32_t slot)
{
    uint32_t family = parent_index_of(store, slot);
    uint32_t parent = family == 0 ? 0 : entry_at(store, family)->parent;
    return parent == 0 ? 0 : entry_at(store, parent)->slot;
}

uint32_t parent_index_next_child(const struct store *store, uint32_t parent_slot, uint32_t child_slot)
{
    uint32_t family = parent_index_of(store, child_slot != 0 ? child_slot : parent_slot);
    if (family == 0)
        return 0;
    uint32_t next = child_slot != 0 ? entry_at(store, family)->next : entry_at(store, family)->first;
    return next == 0 ? 0 : entry_at(store, next)->slot;
}

void parent_index_set_extension(struct store *store, uint32_t slot, uint32_t extension)
{
    entry_at(store, find_or_create_entry(store, slot))->extension = extension;
}

uint32_t parent_index_extension(const struct store *store, uint32_t slot)
{
    uint32_t family = parent_index_of(store, slot);
    return family == 0 ? 0 : entry_at(store, family)->extension;
}
