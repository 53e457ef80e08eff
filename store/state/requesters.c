#include "store/state/requesters.h"

#include "base/check.h"
#include "proto/grant/hash.h"
#include "store/state/internal.h"

/* The size of a grant without its strings: its record, its links, and its entries in tables, lists and heaps. */
#define GRANT_BYTES 256u

static struct requester *requester_at(const struct store *store, uint32_t item)
{
    return item_pool_at(&store->requesters.pool, item);
}

static uint64_t hash_name(const struct store *store, string_id name)
{
    return XXH3_64bits_withSeed(&name, sizeof name, store->seed);
}

static uint64_t hash_item(const void *owner, uint32_t item)
{
    return hash_name(owner, requester_at(owner, item)->name);
}

static uint32_t *next_item(const void *owner, uint32_t item)
{
    return &requester_at(owner, item)->next;
}

static const struct table_ops table_ops = {hash_item, next_item, NULL};

void requesters_init(struct store *store)
{
    item_pool_init(&store->requesters.pool, sizeof(struct requester));
    table_init(&store->requesters.table, &table_ops, store);
}

void requesters_free(struct store *store)
{
    table_free(&store->requesters.table);
    item_pool_free(&store->requesters.pool);
}

size_t requesters_bytes(const struct store *store)
{
    return item_pool_bytes(&store->requesters.pool) + table_bytes(&store->requesters.table);
}

static uint32_t find_requester(const struct store *store, string_id name)
{
    uint32_t item = table_first(&store->requesters.table, hash_name(store, name));
    while (item != 0 && requester_at(store, item)->name != name)
        item = requester_at(store, item)->next;
    return item;
}

/* Returns the size that is charged for the grant. None of the counted strings changes while the grant exists. */
static uint64_t charged_bytes(const struct store *store, uint32_t slot)
{
    const struct grant_record *record = store_record(store, slot);
    const string_id ids[] = {record->subject, record->resource, record->ticket,
                             record->policy,  record->shared,   record->justification_and_task};
    uint64_t bytes = GRANT_BYTES;
    for (size_t i = 0; i < ARRAY_LEN(ids); i++)
        bytes += store_string(store, ids[i]).len;
    return bytes;
}

static uint32_t find_or_add(struct store *store, string_id name)
{
    uint32_t item = find_requester(store, name);
    if (item == 0) {
        item = item_pool_acquire(&store->requesters.pool);
        requester_at(store, item)->name = name;
        table_insert(&store->requesters.table, item, hash_name(store, name));
    }
    return item;
}

static void remove_if_idle(struct store *store, uint32_t item)
{
    const struct requester *requester = requester_at(store, item);
    if (requester->live_bytes + requester->ended_bytes > 0 || requester->responsible_for > 0)
        return;
    table_remove(&store->requesters.table, item, hash_name(store, requester->name));
    item_pool_release(&store->requesters.pool, item);
}

void requesters_add(struct store *store, uint32_t slot)
{
    const struct grant_record *record = store_record(store, slot);
    bool ended = grant_state_is_ended((enum grant_state)record->state);
    uint64_t bytes = charged_bytes(store, slot);
    uint32_t item = find_or_add(store, record->requester);
    *(ended ? &requester_at(store, item)->ended_bytes : &requester_at(store, item)->live_bytes) += bytes;
    *(ended ? &store->requesters.ended_bytes : &store->requesters.live_bytes) += bytes;
    requester_at(store, item)->pending += record->state == GRANT_PENDING;
    requester_at(store, item)->for_others += !ended && record->subject != record->requester;
    /* The grant's record has no reference to the responsible person's interned name, so take one here for each live
     * grant. */
    if (!ended && links_at(store, slot)->has_responsible)
        requester_at(store, find_or_add(store, strings_intern(&store->strings, slot_responsible(store, slot))))
            ->responsible_for++;
}

void requesters_decide(struct store *store, uint32_t slot)
{
    struct requester *requester = requester_at(store, find_requester(store, store_record(store, slot)->requester));
    CHECK(requester->pending > 0);
    requester->pending--;
}

void requesters_end(struct store *store, uint32_t slot)
{
    struct requester *requester = requester_at(store, find_requester(store, store_record(store, slot)->requester));
    uint64_t bytes = charged_bytes(store, slot);
    CHECK(requester->live_bytes >= bytes && store->requesters.live_bytes >= bytes);
    requester->live_bytes -= bytes;
    requester->for_others -= store_record(store, slot)->subject != requester->name;
    requester->ended_bytes += bytes;
    store->requesters.live_bytes -= bytes;
    store->requesters.ended_bytes += bytes;
    if (links_at(store, slot)->has_responsible) {
        string_id person = strings_find(&store->strings, slot_responsible(store, slot));
        uint32_t item = find_requester(store, person);
        requester_at(store, item)->responsible_for--;
        remove_if_idle(store, item);
        strings_unref(&store->strings, person);
    }
}

void requesters_drop(struct store *store, uint32_t slot)
{
    string_id name = store_record(store, slot)->requester;
    uint32_t item = find_requester(store, name);
    uint64_t bytes = charged_bytes(store, slot);
    CHECK(requester_at(store, item)->ended_bytes >= bytes && store->requesters.ended_bytes >= bytes);
    requester_at(store, item)->ended_bytes -= bytes;
    store->requesters.ended_bytes -= bytes;
    remove_if_idle(store, item);
}

const struct requester *requesters_find(const struct store *store, struct slice name)
{
    string_id string = strings_find(&store->strings, name);
    uint32_t item = string == 0 ? 0 : find_requester(store, string);
    return item == 0 ? NULL : requester_at(store, item);
}
