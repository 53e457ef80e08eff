#include "store/grants/token_index.h"

#include <stdlib.h>

#include "proto/grant/hash.h"
#include "proto/grant/token.h"
#include "store/lookup/lock_lookup.h"

struct entry {
    uint32_t next; /* Link in the hash chain. */
    uint32_t slot;
};

struct token_index {
    const struct store *store;
    struct item_pool entries;
    struct table table;
};

static struct entry *entry_at(const struct token_index *index, uint32_t item)
{
    return item_pool_at(&index->entries, item);
}

/* The seed is a secret of this process, so that an attacker cannot choose hashes that collide in this table. */
static uint64_t hash_token(const struct store *store, struct slice sha256)
{
    return hash_chain(store->seed, sha256.data, sha256.len);
}

static uint64_t hash_entry(const void *owner, uint32_t item)
{
    const struct token_index *index = owner;
    return hash_token(index->store, extra_approvals_token(index->store, entry_at(index, item)->slot));
}

static uint32_t *next_entry(const void *owner, uint32_t item)
{
    return &entry_at(owner, item)->next;
}

static const struct table_ops ops = {hash_entry, next_entry, NULL};

static struct token_index *index_of(struct store *store)
{
    if (store->tokens == NULL) {
        store->tokens = mem_calloc(1, sizeof *store->tokens);
        store->tokens->store = store;
        item_pool_init(&store->tokens->entries, sizeof(struct entry));
        table_init(&store->tokens->table, &ops, store->tokens);
    }
    return store->tokens;
}

void tokens_free(struct store *store)
{
    if (store->tokens == NULL)
        return;
    table_free(&store->tokens->table);
    item_pool_free(&store->tokens->entries);
    free(store->tokens);
    store->tokens = NULL;
}

size_t tokens_bytes(const struct store *store)
{
    const struct token_index *index = store->tokens;
    return index == NULL ? 0 : sizeof *index + item_pool_bytes(&index->entries) + table_bytes(&index->table);
}

/* Returns the index entry with this hash, or 0. */
static uint32_t find_entry(const struct store *store, struct slice sha256)
{
    const struct token_index *index = store->tokens;
    if (index == NULL || sha256.len != TOKEN_HASH_BYTES)
        return 0;
    uint32_t item = table_first(&index->table, hash_token(store, sha256));
    while (item != 0 && !slice_equal(extra_approvals_token(store, entry_at(index, item)->slot), sha256))
        item = entry_at(index, item)->next;
    return item;
}

uint32_t tokens_find(const struct store *store, struct slice sha256)
{
    uint32_t item = find_entry(store, sha256);
    return item == 0 ? 0 : entry_at(store->tokens, item)->slot;
}

bool tokens_has_login_ended(const struct store *store, uint32_t slot, int64_t now_ms)
{
    struct grant grant;
    extra_approvals_read_token(extra_approvals_find(store, slot), &grant);
    return grant.token_until_ms != 0 &&
           (now_ms >= grant.token_until_ms || locks_of_login(store, grant.token_login_key, now_ms) != NULL);
}

void tokens_expire_logins(struct store *store, int64_t now_ms)
{
    struct grant grant;
    for (uint32_t slot = slot_next_live(store, 1); slot != 0; slot = slot_next_live(store, slot + 1)) {
        extra_approvals_read_token(extra_approvals_find(store, slot), &grant);
        if (grant.token_until_ms > now_ms)
            extra_approvals_set_token(store, slot, grant.token_sha256, grant.token_login_key, now_ms);
    }
}

void tokens_add(struct store *store, uint32_t slot)
{
    struct token_index *index = index_of(store);
    uint32_t item = item_pool_acquire(&index->entries);
    entry_at(index, item)->slot = slot;
    table_insert(&index->table, item, hash_entry(index, item));
}

void tokens_forget(struct store *store, uint32_t slot)
{
    struct slice token = store->tokens == NULL ? (struct slice){0} : extra_approvals_token(store, slot);
    if (token.len == 0)
        return;
    uint32_t item = find_entry(store, token);
    CHECK(item != 0 && entry_at(store->tokens, item)->slot == slot);
    table_remove(&store->tokens->table, item, hash_token(store, token));
    item_pool_release(&store->tokens->entries, item);
}

const char *tokens_link(struct store *store)
{
    for (uint32_t slot = slot_next_live(store, 1); slot != 0; slot = slot_next_live(store, slot + 1)) {
        struct slice token = extra_approvals_token(store, slot);
        if (token.len == 0)
            continue;
        /* snapshot_grant.c rejects a token on a grant that was never active. */
        CHECK(store_record(store, slot)->state == GRANT_ACTIVE);
        if (tokens_find(store, token) != 0)
            return "two live grants have the same token";
        tokens_add(store, slot);
    }
    return NULL;
}
