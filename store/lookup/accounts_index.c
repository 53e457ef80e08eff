#include "store/lookup/accounts_index.h"

#include <stdlib.h>

#include "proto/grant/hash.h"

/* An account has entries for its person, for that short name, and for its short name at the issuer. */
#define ENTRIES_MAX 3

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

struct slice accounts_short_name(struct slice name)
{
    return name.len == 0 ? name : slice_of(name.data, slice_find(name, '@'));
}

/* Users choose their names, so they can lengthen the chain of a short name. Its seed therefore differs from that of the
 * lookups by person, which every request performs. */
static uint64_t hash_short_name(const struct store *store, struct slice name)
{
    return hash_chain_text(store->seed + 1, accounts_short_name(name));
}

/* Writes the hashes under which the account has an entry, and returns their number. */
static uint32_t list_hashes(const struct store *store, const struct account *account, uint64_t hashes[ENTRIES_MAX])
{
    hashes[0] = hash_chain_text(store->seed, account->person);
    hashes[1] = hash_short_name(store, account->person);
    hashes[2] = hash_short_name(store, account->external_name);
    return account->external_name.len > 0 && hashes[2] != hashes[1] ? 3 : 2;
}

void accounts_index_add(struct store *store, const struct object *object, const struct account *account)
{
    struct accounts_index *index = index_of(store);
    uint64_t hashes[ENTRIES_MAX];
    for (uint32_t i = list_hashes(store, account, hashes); i-- > 0;) {
        uint32_t item = item_pool_acquire(&index->entries);
        *entry_at(index, item) = (struct entry){.object = object, .person = account->person, .hash = hashes[i]};
        table_insert(&index->table, item, hashes[i]);
    }
}

void accounts_index_remove(struct store *store, const struct object *object, const struct account *account)
{
    struct accounts_index *index = store->accounts;
    uint64_t hashes[ENTRIES_MAX];
    for (uint32_t i = list_hashes(store, account, hashes); i-- > 0;) {
        uint32_t item = table_first(&index->table, hashes[i]);
        while (item != 0 && (entry_at(index, item)->object != object || entry_at(index, item)->hash != hashes[i]))
            item = *next_entry(index, item);
        CHECK(item != 0);
        table_remove(&index->table, item, hashes[i]);
        item_pool_release(&index->entries, item);
    }
}

void accounts_index_find_similar(const struct store *store, struct slice name,
                                 bool (*match)(void *arg, const struct object *account), void *arg)
{
    const struct accounts_index *index = store->accounts;
    const uint64_t hash = hash_short_name(store, name);
    for (uint32_t item = index == NULL ? 0 : table_first(&index->table, hash); item != 0;
         item = *next_entry(index, item))
        if (entry_at(index, item)->hash == hash && match(arg, entry_at(index, item)->object))
            return;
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
