#include "store/lookup/accounts_index.h"

#include <stdlib.h>

#include "proto/grant/hash.h"

struct entry {
    uint32_t next; /* Link in the hash chain. */
    const struct object *object;
    struct slice person; /* Points into the object's value. */
    uint64_t hash;
};

struct accounts_index {
    struct item_pool entries;
    struct table table;
};

static struct entry *entry_at(const void *owner, uint32_t item)
{
    return item_pool_at(&((const struct accounts_index *)owner)->entries, item);
}

static uint64_t hash_entry(const void *owner, uint32_t item)
{
    return entry_at(owner, item)->hash;
}

static uint32_t *next_entry(const void *owner, uint32_t item)
{
    return &entry_at(owner, item)->next;
}

static const struct table_ops ops = {hash_entry, next_entry, NULL};

static struct accounts_index *index_of(struct store *store)
{
    if (store->accounts == NULL) {
        store->accounts = mem_calloc(1, sizeof *store->accounts);
        item_pool_init(&store->accounts->entries, sizeof(struct entry));
        table_init(&store->accounts->table, &ops, store->accounts);
    }
    return store->accounts;
}

void accounts_index_add(struct store *store, const struct object *object, struct slice person)
{
    struct accounts_index *index = index_of(store);
    uint32_t item = item_pool_acquire(&index->entries);
    struct entry *entry = entry_at(index, item);
    *entry = (struct entry){.object = object, .person = person, .hash = hash_chain_text(store->seed, person)};
    table_insert(&index->table, item, entry->hash);
}

void accounts_index_remove(struct store *store, const struct object *object, struct slice person)
{
    struct accounts_index *index = store->accounts;
    uint64_t hash = hash_chain_text(store->seed, person);
    uint32_t item = table_first(&index->table, hash);
    while (item != 0 && entry_at(index, item)->object != object)
        item = *next_entry(index, item);
    CHECK(item != 0);
    table_remove(&index->table, item, hash);
    item_pool_release(&index->entries, item);
}

const struct object *accounts_index_next(const struct store *store, struct slice person, const struct object *after)
{
    const struct accounts_index *index = store->accounts;
    const struct object *next = NULL;
    uint32_t item = index == NULL ? 0 : table_first(&index->table, hash_chain_text(store->seed, person));
    for (; item != 0; item = *next_entry(index, item)) {
        const struct entry *entry = entry_at(index, item);
        if (slice_equal(entry->person, person) &&
            (after == NULL || slice_compare(entry->object->name, after->name) > 0) &&
            (next == NULL || slice_compare(entry->object->name, next->name) < 0))
            next = entry->object;
    }
    return next;
}

void accounts_free(struct store *store)
{
    if (store->accounts == NULL)
        return;
    table_free(&store->accounts->table);
    item_pool_free(&store->accounts->entries);
    free(store->accounts);
    store->accounts = NULL;
}

size_t accounts_bytes(const struct store *store)
{
    const struct accounts_index *index = store->accounts;
    return index == NULL ? 0 : sizeof *index + item_pool_bytes(&index->entries) + table_bytes(&index->table);
}
