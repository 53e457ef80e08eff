#include "store/lookup/eligibility_index.h"

#include <stdlib.h>

#include "proto/grant/hash.h"
#include "proto/policy/policy.h"

/* The kind of key under which an eligibility is indexed. */
enum eligibility_key_kind {
    KEY_MEMBER, /* The key is a member's full name. */
    KEY_PREFIX  /* A prefix without its asterisk. */
};

struct key {
    enum eligibility_key_kind kind;
    struct slice text;
};

struct entry {
    uint32_t next; /* Link in the hash chain. */
    const struct object *object;
    uint64_t hash;
};

struct eligibility_index {
    struct item_pool entries;
    struct table table;
    /* The number of indexed name prefixes of each length. */
    uint32_t lengths[LIMIT_PRINCIPAL + 1];
    struct campaign_progress progress;
    uint64_t seed;
};

/* --- Keys --------------------------------------------------------------------------------------------------------- */

static struct key key_of_member(struct slice member)
{
    bool prefix = pattern_is_prefix(member);
    return (struct key){prefix ? KEY_PREFIX : KEY_MEMBER, slice_of(member.data, member.len - prefix)};
}

static uint64_t hash_key(const struct eligibility_index *index, struct key key)
{
    return hash_chain_text(index->seed + (uint64_t)key.kind, key.text);
}

/* --- The table ---------------------------------------------------------------------------------------------------- */

static uint64_t hash_entry(const void *owner, uint32_t item)
{
    const struct entry *entry = item_pool_at(&((const struct eligibility_index *)owner)->entries, item);
    return entry->hash;
}

static uint32_t *next_entry(const void *owner, uint32_t item)
{
    struct entry *entry = item_pool_at(&((const struct eligibility_index *)owner)->entries, item);
    return &entry->next;
}

static const struct table_ops ops = {hash_entry, next_entry, NULL};

static struct eligibility_index *index_of(struct store *store)
{
    if (store->eligibility == NULL) {
        struct eligibility_index *index = mem_calloc(1, sizeof *index);
        item_pool_init(&index->entries, sizeof(struct entry));
        table_init(&index->table, &ops, index);
        index->seed = store->seed;
        store->eligibility = index;
    }
    return store->eligibility;
}

void eligibility_free(struct store *store)
{
    if (store->eligibility == NULL)
        return;
    table_free(&store->eligibility->table);
    item_pool_free(&store->eligibility->entries);
    free(store->eligibility);
    store->eligibility = NULL;
}

size_t eligibility_bytes(const struct store *store)
{
    const struct eligibility_index *index = store->eligibility;
    return index == NULL ? 0 : sizeof *index + item_pool_bytes(&index->entries) + table_bytes(&index->table);
}

/* Decoding cannot fail, because objects are validated before they are stored. */
struct eligibility eligibility_of(const struct object *object)
{
    struct eligibility eligibility;
    lapse_result result = eligibility_decode(object->value, true, &eligibility, NULL);
    CHECK(lapse_is_ok(result));
    return eligibility;
}

void eligibility_index_add(struct store *store, const struct object *object)
{
    struct eligibility_index *index = index_of(store);
    const struct eligibility eligibility = eligibility_of(object);
    struct key key = key_of_member(eligibility.member);
    uint32_t item = item_pool_acquire(&index->entries);
    struct entry *entry = item_pool_at(&index->entries, item);
    entry->object = object;
    entry->hash = hash_key(index, key);
    if (key.kind != KEY_MEMBER)
        index->lengths[key.text.len]++;
    table_insert(&index->table, item, entry->hash);
}

void eligibility_index_remove(struct store *store, const struct object *object)
{
    struct eligibility_index *index = store->eligibility;
    const struct eligibility eligibility = eligibility_of(object);
    struct key key = key_of_member(eligibility.member);
    uint64_t hash = hash_key(index, key);
    uint32_t item = table_first(&index->table, hash);
    while (item != 0 && ((const struct entry *)item_pool_at(&index->entries, item))->object != object)
        item = *next_entry(index, item);
    CHECK(item != 0);
    if (key.kind != KEY_MEMBER)
        index->lengths[key.text.len]--;
    table_remove(&index->table, item, hash);
    item_pool_release(&index->entries, item);
}

struct campaign_progress *eligibility_index_progress(struct store *store)
{
    return &index_of(store)->progress;
}

/* --- Lookups ------------------------------------------------------------------------------------------------------ */

struct search {
    const struct eligibility_index *index;
    struct slice principal;
    eligibility_visit visit;
    void *arg;
};

/* Each eligibility has one key, so none is visited twice unless a key is looked up twice. */
static void visit_key(const struct search *search, struct key key)
{
    uint64_t hash = hash_key(search->index, key);
    for (uint32_t item = table_first(&search->index->table, hash); item != 0; item = *next_entry(search->index, item)) {
        const struct entry *entry = item_pool_at(&search->index->entries, item);
        if (entry->hash != hash)
            continue;
        const struct eligibility eligibility = eligibility_of(entry->object);
        struct key found = key_of_member(eligibility.member);
        if (found.kind == key.kind && slice_equal(found.text, key.text) &&
            principal_matches(eligibility.member, search->principal))
            search->visit(search->arg, entry->object, &eligibility);
    }
}

void eligibility_each_of(const struct store *store, struct slice principal, eligibility_visit visit, void *arg)
{
    struct search search = {store->eligibility, principal, visit, arg};
    if (search.index == NULL || principal.len == 0 || principal.len > LIMIT_PRINCIPAL)
        return;
    visit_key(&search, (struct key){KEY_MEMBER, principal});
    for (size_t len = 0; len <= principal.len; len++)
        if (search.index->lengths[len] > 0)
            visit_key(&search, (struct key){KEY_PREFIX, slice_of(principal.data, len)});
}
