/* The writer of the cache: records, the tree of derived grants, and their visibility. See guard_cache.h.
 *
 *   a record:   placeholder (for a parent) --its grant arrives--> known --its parent is visible--> visible
 *
 * The table grows while checks read it. The writer builds a new table with the entries' second links, and then replaces
 * the old table. Checks in the old table follow links that no longer change. The next growth waits for a grace period
 * before it reuses those links. */
#include <stdlib.h>
#include <sys/queue.h>

#include <openssl/rand.h>

#include "base/check.h"
#include "client/lib/guard/view/guard_table.h"
#include "client/lib/guard/view/guard_tally.h"
#include "client/rpc.h"

#define BUCKETS_MIN 1024u
/* Growing rehashes all grants, and the guard renews no lease meanwhile. With half a million grants, that takes most of
 * the default lease on a busy machine. A table of this size therefore grows to its final size in one step. */
#define BUCKETS_DOUBLING_MAX (1u << 16)
/* The final size covers `grants_max`, but no more grants than a cluster can have. */
#define BUCKETS_FINAL_MAX (1u << 22)

struct guard_record {
    struct guard_record *next_by_id;
    struct guard_record *parent;
    LIST_HEAD(, guard_record) children;
    LIST_ENTRY(guard_record) in_parent;
    struct guard_record *next_work; /* Link for the temporary work lists in this file. */
    /* The grant's entry; NULL if the record is only a placeholder for a parent grant that has not arrived. */
    struct guard_entry *entry;
    struct guard_entry *by_token; /* NULL if the grant has no token. */
    struct grant_id id;
    struct grant_id extends; /* The grant that this grant extends, or zero. */
    int64_t token_until_ms;  /* As in struct lapse_grant. */
    char *responsible;       /* For an extension, the responsible person unless that is the subject; otherwise NULL. */
    bool allows_token;       /* The grant's rule allows a bearer token with the grant's binding. */
    bool is_visible;
};

/* --- The table ---------------------------------------------------------------------------------------------------- */

static struct guard_table *table_new(uint64_t n_buckets, uint32_t links)
{
    struct guard_table *table = mem_calloc(1, sizeof *table + n_buckets * sizeof table->buckets[0]);
    table->mask = n_buckets - 1;
    table->links = links;
    return table;
}

static void table_release(struct guard_garbage *garbage)
{
    free(CONTAINER_OF(garbage, struct guard_table, garbage));
}

static struct guard_table *table_of(const struct guard_cache *cache)
{
    return atomic_load_explicit(&cache->table, memory_order_relaxed);
}

/* Puts an entry into its bucket. The bucket's head and filter are stored last, so that checks find only complete
 * entries. */
static void chain_in(struct guard_table *table, struct guard_entry *entry)
{
    const uint32_t k = table->links;
    struct guard_back *back = guard_back(entry);
    struct guard_bucket *bucket = &table->buckets[back->hash & table->mask];
    struct guard_entry *next = atomic_load_explicit(&bucket->head, memory_order_relaxed);
    atomic_store_explicit(&entry->next[k], next, memory_order_relaxed);
    back->back[k] = &bucket->head;
    if (next != NULL)
        guard_back(next)->back[k] = &entry->next[k];
    atomic_store_explicit(&bucket->head, entry, memory_order_release);
    uint64_t filter = atomic_load_explicit(&bucket->filter, memory_order_relaxed);
    atomic_store_explicit(&bucket->filter, filter | guard_filter_bit(back->hash), memory_order_release);
}

/* Removes an entry from its bucket. The entry keeps its own link, for checks that are reading it. */
static void chain_out(struct guard_table *table, struct guard_entry *entry)
{
    const uint32_t k = table->links;
    struct guard_back *back = guard_back(entry);
    struct guard_bucket *bucket = &table->buckets[back->hash & table->mask];
    struct guard_entry *next = atomic_load_explicit(&entry->next[k], memory_order_relaxed);
    if (next != NULL)
        guard_back(next)->back[k] = back->back[k];
    atomic_store_explicit(back->back[k], next, memory_order_release);
    if (atomic_load_explicit(&bucket->head, memory_order_relaxed) == NULL)
        atomic_store_explicit(&bucket->filter, 0, memory_order_relaxed);
}

/* Inserts a grant's main entry and its token's entry, which are always visible together. */
static void chain_in_both(struct guard_table *table, const struct guard_record *record)
{
    chain_in(table, record->entry);
    if (record->by_token != NULL)
        chain_in(table, record->by_token);
}

/* Returns whether a table must grow before it gets another item. */
static bool must_grow(const struct guard_cache *cache, uint32_t n_items, uint64_t n_buckets)
{
    return n_items >= n_buckets && n_buckets < cache->grants_max;
}

/* Returns the next size of a table with `n` buckets. */
static uint32_t choose_table_size(const struct guard_cache *cache, uint32_t n)
{
    uint32_t size = 2 * n;
    while (n >= BUCKETS_DOUBLING_MAX && size < cache->grants_max && size < BUCKETS_FINAL_MAX)
        size *= 2;
    return size;
}

static void grow_table(struct guard_cache *cache)
{
    struct guard_table *old = table_of(cache);
    struct guard_table *table = table_new(choose_table_size(cache, (uint32_t)old->mask + 1), old->links ^ 1);
    if (cache->shared)
        /* The new table reuses the entries' links of the table before the current one, so wait until no check is
         * reading that table. */
        guard_grace_wait();
    for (uint32_t i = 0; i <= cache->id_mask; i++)
        for (struct guard_record *record = cache->by_id[i]; record != NULL; record = record->next_by_id)
            if (record->is_visible)
                chain_in_both(table, record);
    atomic_store_explicit(&cache->table, table, memory_order_release);
    if (cache->shared)
        guard_reaper_defer(cache->reaper, &old->garbage, table_release);
    else
        free(old);
}

/* --- Entries ------------------------------------------------------------------------------------------------------ */

/* Frees an entry immediately. Accepts NULL. */
static void entry_free(struct guard_entry *entry)
{
    if (entry != NULL && guard_back(entry)->tally != NULL)
        guard_tally_release(guard_back(entry)->tally, entry);
    free(entry);
}

static void entry_release(struct guard_garbage *garbage)
{
    entry_free(CONTAINER_OF(garbage, struct guard_back, garbage)->entry);
}

static void entry_drop(struct guard_cache *cache, struct guard_entry *entry)
{
    if (entry != NULL && cache->shared)
        guard_reaper_defer(cache->reaper, &guard_back(entry)->garbage, entry_release);
    else
        free(entry);
}

static uint64_t hash_of(const struct guard_cache *cache, struct slice subject, struct slice resource)
{
    uint64_t hash = guard_hash_subject(cache->seed, subject);
    if (pattern_is_prefix(resource))
        return guard_hash_below(hash, slice_of(resource.data, resource.len - 1));
    return guard_hash_path(hash, resource);
}

/* Adds the size of a list of length-prefixed strings to `*size`. Returns false if the list exceeds a limit. */
static bool list_size(const char *const *strings, size_t n, size_t n_max, size_t len_max, size_t *size)
{
    if (n > n_max)
        return false;
    for (size_t i = 0; i < n; i++) {
        size_t len = strlen(strings[i]);
        if (len > len_max)
            return false;
        *size += 1 + len;
    }
    return true;
}

static bool text_size(const struct lapse_grant *grant, size_t *size)
{
    size_t subject = strlen(grant->subject), resource = strlen(grant->resource);
    size_t spiffe = strlen(grant->binding.spiffe_id), certificate = grant->binding.certificate_sha256.len;
    if (subject == 0 || subject > LIMIT_SUBJECT || resource == 0 || resource > LIMIT_RESOURCE ||
        spiffe > LIMIT_PRINCIPAL || strlen(grant->requester) > LIMIT_PRINCIPAL ||
        (certificate != 0 && certificate != 32) || (grant->token_sha256.len != 0 && grant->token_sha256.len != 32) ||
        (grant->token_login_key.len != 0 && grant->token_login_key.len != LOGIN_KEY_BYTES))
        return false;
    *size = subject + resource + spiffe + certificate;
    return list_size(grant->actions, grant->n_actions, LIMIT_ACTIONS, LIMIT_ACTION, size) &&
           list_size(grant->binding.networks, grant->binding.n_networks, LIMIT_NETWORKS, LIMIT_NETWORK, size);
}

static uint8_t *put_text(uint8_t *at, const void *text, size_t len)
{
    if (len > 0)
        memcpy(at, text, len);
    return at + len;
}

static uint8_t *put_list(uint8_t *at, const char *const *strings, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        size_t len = strlen(strings[i]);
        *at = (uint8_t)len;
        at = put_text(at + 1, strings[i], len);
    }
    return at;
}

/* Returns the grant's requester, which may hold the grant's token. Returns "" if the requester is the subject, or if
 * there is no token. */
static const char *requester_of(const struct lapse_grant *grant, struct lapse_bytes token)
{
    return token.len == 0 || strcmp(grant->requester, grant->subject) == 0 ? "" : grant->requester;
}

static void fill_strings(struct guard_entry *entry, const struct lapse_grant *grant, struct lapse_bytes token)
{
    const char *requester = requester_of(grant, token);
    const struct lapse_binding *binding = &grant->binding;
    uint8_t *at = entry->text;
    entry->subject_len = (uint16_t)strlen(grant->subject);
    entry->resource_len = (uint16_t)strlen(grant->resource);
    entry->spiffe_len = (uint16_t)strlen(binding->spiffe_id);
    entry->requester_len = (uint16_t)strlen(requester);
    entry->certificate_len = (uint8_t)binding->certificate_sha256.len;
    entry->token_len = (uint8_t)token.len;
    entry->token_login_len = token.len == 0 ? 0 : (uint8_t)grant->token_login_key.len;
    entry->n_actions = (uint8_t)grant->n_actions;
    entry->n_networks = (uint8_t)binding->n_networks;
    at = put_text(at, grant->subject, entry->subject_len);
    at = put_text(at, grant->resource, entry->resource_len);
    at = put_text(at, binding->spiffe_id, entry->spiffe_len);
    at = put_text(at, binding->certificate_sha256.data, entry->certificate_len);
    at = put_text(at, token.data, token.len);
    at = put_text(at, requester, entry->requester_len);
    at = put_text(at, grant->token_login_key.data, entry->token_login_len);
    at = put_list(at, grant->actions, grant->n_actions);
    (void)put_list(at, binding->networks, binding->n_networks);
}

/* Creates an entry. `strings` is the size of its strings without the token, its requester and its login. `token` is
 * empty except in a token's entry. */
static struct guard_entry *create_entry(const struct lapse_grant *grant, struct grant_id id, size_t strings,
                                        uint64_t hash, struct lapse_bytes token)
{
    size_t size = sizeof(struct guard_entry) + strings + sizeof(struct guard_back);
    if (token.len > 0)
        size += token.len + strlen(requester_of(grant, token)) + grant->token_login_key.len;
    size = (size + GUARD_LINE - 1) / GUARD_LINE * GUARD_LINE;
    CHECK(size / GUARD_LINE <= UINT8_MAX);
    struct guard_entry *entry = aligned_alloc(GUARD_LINE, size);
    CHECK(entry != NULL); /* Abort if the allocation failed, as mem_alloc does. */
    memset(entry, 0, sizeof *entry);
    entry->lines = (uint8_t)(size / GUARD_LINE);
    *guard_back(entry) = (struct guard_back){.entry = entry};
    guard_back(entry)->hash = hash;
    entry->tag = guard_hash_tag(hash);
    entry->deadline_ms = grant->deadline_ms;
    entry->not_before_ms = grant->not_before_ms;
    entry->max_uses = grant->max_uses;
    entry->uses = grant->uses;
    grant_id_format(id, entry->id);
    fill_strings(entry, grant, token);
    return entry;
}

/* A grant's entries. */
struct entries {
    struct guard_entry *entry, *by_token;
};

/* Creates a grant's entries. Returns false if the grant is malformed. */
static bool entries_new(const struct guard_cache *cache, const struct lapse_grant *grant, struct grant_id id,
                        struct entries *created)
{
    const struct lapse_bytes none = {NULL, 0}, token = grant->token_sha256;
    size_t size;
    if (!text_size(grant, &size))
        return false;
    uint64_t hash = hash_of(cache, slice_str(grant->subject), slice_str(grant->resource));
    *created = (struct entries){create_entry(grant, id, size, hash, none), NULL};
    if (token.len == 0)
        return true;
    created->by_token =
        create_entry(grant, id, size, guard_hash_token(cache->seed, slice_of(token.data, token.len)), token);
    created->by_token->deadline_ms = token_deadline_ms(grant->deadline_ms, grant->token_until_ms);
    guard_back(created->by_token)->primary = created->entry;
    return true;
}

/* --- Records ------------------------------------------------------------------------------------------------------ */

static struct guard_record **find_slot(const struct guard_cache *cache, struct grant_id id)
{
    uint64_t hash = XXH3_64bits_withSeed(id.bytes, sizeof id.bytes, cache->seed);
    struct guard_record **slot = &cache->by_id[hash & cache->id_mask];
    while (*slot != NULL && grant_id_compare((*slot)->id, id) != 0)
        slot = &(*slot)->next_by_id;
    return slot;
}

/* Returns the record with this ID, and creates a placeholder if there is none. */
static struct guard_record *record_of(struct guard_cache *cache, struct grant_id id)
{
    struct guard_record **slot = find_slot(cache, id);
    if (*slot != NULL)
        return *slot;
    if (must_grow(cache, cache->n_records, cache->id_mask + 1)) {
        struct guard_record **old = cache->by_id, *next;
        uint32_t n = cache->id_mask + 1;
        cache->id_mask = choose_table_size(cache, n) - 1;
        cache->by_id = mem_calloc((size_t)cache->id_mask + 1, sizeof *cache->by_id);
        for (uint32_t i = 0; i < n; i++)
            for (struct guard_record *record = old[i]; record != NULL; record = next) {
                next = record->next_by_id;
                record->next_by_id = NULL;
                *find_slot(cache, record->id) = record;
            }
        free(old);
        slot = find_slot(cache, id);
    }
    struct guard_record *record = mem_calloc(1, sizeof *record);
    record->id = id;
    *slot = record;
    cache->n_records++;
    return record;
}

static void record_free(struct guard_cache *cache, struct guard_record *record)
{
    struct guard_record **slot = find_slot(cache, record->id);
    CHECK(*slot == record && LIST_EMPTY(&record->children) && record->parent == NULL && !record->is_visible);
    *slot = record->next_by_id;
    cache->n_records--;
    free(record->responsible);
    free(record);
}

static void detach_child(struct guard_record *child)
{
    LIST_REMOVE(child, in_parent);
    child->parent = NULL;
}

/* Frees the record if it is a placeholder without children. Accepts NULL. */
static void free_if_placeholder(struct guard_cache *cache, struct guard_record *record)
{
    if (record != NULL && record->entry == NULL && LIST_EMPTY(&record->children))
        record_free(cache, record);
}

/* --- Visibility --------------------------------------------------------------------------------------------------- */

/* Makes a record visible, together with the descendants that were waiting for it. */
static void show_family(struct guard_cache *cache, struct guard_record *work)
{
    work->next_work = NULL;
    while (work != NULL) {
        struct guard_record *record = work, *child;
        work = record->next_work;
        if (must_grow(cache, cache->n_visible, table_of(cache)->mask + 1))
            grow_table(cache);
        chain_in_both(table_of(cache), record);
        record->is_visible = true;
        cache->n_visible++;
        LIST_FOREACH (child, &record->children, in_parent)
            if (!child->is_visible) {
                child->next_work = work;
                work = child;
            }
    }
}

/* Removes a record and its descendants, and calls `ended`, which may be NULL, for each of them. */
static void remove_family(struct guard_cache *cache, struct guard_record *root, guard_ended_cb ended, void *arg)
{
    struct guard_record *parent = root->parent, *last = root, *child, *next;
    if (parent != NULL)
        detach_child(root);
    free_if_placeholder(cache, parent);

    /* Hide all records before the first callback, so that no session can move to one of them. This also lists the
     * records, with parents before their children. */
    root->next_work = NULL;
    for (struct guard_record *record = root; record != NULL; record = record->next_work) {
        if (record->is_visible) {
            chain_out(table_of(cache), record->entry);
            if (record->by_token != NULL)
                chain_out(table_of(cache), record->by_token);
            record->is_visible = false;
            cache->n_visible--;
        }
        while ((child = LIST_FIRST(&record->children)) != NULL) {
            detach_child(child);
            child->next_work = NULL;
            last = last->next_work = child;
        }
    }

    for (struct guard_record *record = root; record != NULL; record = next) {
        next = record->next_work;
        if (ended != NULL)
            ended(arg, record->id);
        entry_drop(cache, record->by_token);
        entry_drop(cache, record->entry);
        cache->n_known--;
        record_free(cache, record);
    }
}

/* --- The writer's functions --------------------------------------------------------------------------------------- */

/* Parses the ID of a relative of the grant `id`, which is zero if `text` is empty. Returns false if it is invalid. */
static bool parse_relative(const char *text, struct grant_id id, struct grant_id *relative)
{
    *relative = (struct grant_id){{0}};
    return (slice_str(text).len == 0 || lapse_is_ok(grant_id_parse(slice_str(text), relative))) &&
           grant_id_compare(id, *relative) != 0;
}

/* Replaces an entry so that a check finds either the old or the new one. A grant's key never changes, but its token can
 * be set or replaced. An entry with a new key moves to its new bucket. Either entry may be NULL. */
static void swap_entry(struct guard_cache *cache, struct guard_entry *old, struct guard_entry *entry)
{
    struct guard_table *table = table_of(cache);
    if (old != NULL && entry != NULL && guard_back(old)->hash == guard_back(entry)->hash) {
        /* Put the new entry at the position of the old one. If it were inserted at the head, a check between the two
         * positions would find neither. */
        const uint32_t k = table->links;
        struct guard_back *back = guard_back(entry);
        struct guard_entry *next = atomic_load_explicit(&old->next[k], memory_order_relaxed);
        atomic_store_explicit(&entry->next[k], next, memory_order_relaxed);
        back->back[k] = guard_back(old)->back[k];
        if (next != NULL)
            guard_back(next)->back[k] = &entry->next[k];
        atomic_store_explicit(back->back[k], entry, memory_order_release);
        return;
    }
    if (entry != NULL)
        chain_in(table, entry);
    if (old != NULL)
        chain_out(table, old);
}

static void replace_entries(struct guard_cache *cache, struct guard_record *record, const struct entries *created)
{
    struct guard_entry *old = record->entry, *old_by_token = record->by_token;
    uint32_t share = atomic_exchange(&guard_back(old)->share, 0);
    atomic_store_explicit(&guard_back(created->entry)->share, share, memory_order_relaxed);
    record->entry = created->entry;
    record->by_token = created->by_token;
    if (record->is_visible) {
        swap_entry(cache, old, created->entry);
        swap_entry(cache, old_by_token, created->by_token);
    }
    entry_drop(cache, old_by_token);
    entry_drop(cache, old);
}

static bool parse_ids(const struct lapse_grant *grant, struct grant_id *id, struct grant_id *parent,
                      struct grant_id *extends)
{
    return lapse_is_ok(grant_id_parse(slice_str(grant->id), id)) && parse_relative(grant->parent, *id, parent) &&
           parse_relative(grant->extends, *id, extends);
}

/* Stores what the sessions of tokens need to know about a grant. */
static void set_token_terms(struct guard_record *record, const struct lapse_grant *grant)
{
    const struct lapse_binding *binding = &grant->binding;
    const bool is_bound = *binding->spiffe_id != '\0' || binding->certificate_sha256.len > 0 || binding->n_networks > 0;
    record->token_until_ms = grant->token_until_ms;
    record->allows_token =
        grant->token_rule == TOKEN_RULE_ALLOWED || (grant->token_rule == TOKEN_RULE_BOUND && is_bound);
    if (record->responsible == NULL && !grant_id_is_zero(record->extends) && slice_str(grant->responsible).len > 0 &&
        strcmp(grant->responsible, grant->subject) != 0)
        record->responsible = mem_strdup(grant->responsible);
}

bool guard_cache_accepts(const struct lapse_grant *grant)
{
    struct grant_id id, parent, extends;
    size_t size;
    return parse_ids(grant, &id, &parent, &extends) && (grant->state != LAPSE_STATE_ACTIVE || text_size(grant, &size));
}

bool guard_cache_put(struct guard_cache *cache, const struct lapse_grant *grant, guard_ended_cb ended, void *arg)
{
    struct grant_id id, parent, extends;
    if (!parse_ids(grant, &id, &parent, &extends))
        return false;
    if (grant->state != LAPSE_STATE_ACTIVE) {
        struct guard_record *record = *find_slot(cache, id);
        if (record != NULL && record->entry != NULL)
            remove_family(cache, record, ended, arg);
        return true;
    }
    struct entries created;
    if (!entries_new(cache, grant, id, &created))
        return false;
    struct guard_record *record = record_of(cache, id);
    if (record->entry != NULL) {
        replace_entries(cache, record, &created);
        set_token_terms(record, grant);
    } else if (cache->n_known < cache->grants_max) {
        record->entry = created.entry;
        record->by_token = created.by_token;
        record->extends = extends;
        set_token_terms(record, grant);
        cache->n_known++;
        if (!grant_id_is_zero(parent)) {
            record->parent = record_of(cache, parent);
            LIST_INSERT_HEAD(&record->parent->children, record, in_parent);
        }
        if (record->parent == NULL || record->parent->is_visible)
            show_family(cache, record);
    } else {
        cache->refused++;
        free(created.by_token);
        free(created.entry);
        free_if_placeholder(cache, record);
    }
    return true;
}

struct guard_entry *guard_cache_get(const struct guard_cache *cache, struct grant_id id)
{
    const struct guard_record *record = *find_slot(cache, id);
    return record != NULL && record->is_visible ? record->entry : NULL;
}

bool guard_cache_extends(const struct guard_cache *cache, struct grant_id later, struct grant_id earlier)
{
    const struct guard_record *record = *find_slot(cache, later);
    for (uint32_t n = 0; record != NULL && n < cache->n_records; n++, record = *find_slot(cache, record->extends))
        if (grant_id_compare(record->extends, earlier) == 0)
            return true;
    return false;
}

bool guard_cache_is_extension(const struct guard_cache *cache, struct grant_id id)
{
    const struct guard_record *record = *find_slot(cache, id);
    return record != NULL && !grant_id_is_zero(record->extends);
}

int64_t guard_cache_token_until_ms(const struct guard_cache *cache, struct grant_id id)
{
    const struct guard_record *record = *find_slot(cache, id);
    return record == NULL ? 0 : record->token_until_ms;
}

/* The conditions follow store/enforcement/exposure_match.c. A lock or logout matches the requester of a grant only if
 * that grant has a token. A lock also matches the responsible person, but a logout does not. */
bool guard_cache_continues_token(const struct guard_cache *cache, struct grant_id extension,
                                 const struct grant_query *query, bool has_unlisted_presenter)
{
    const struct guard_record *record = *find_slot(cache, extension);
    if (record == NULL || !record->allows_token)
        return false;
    const bool has_token = record->by_token != NULL;
    const bool names_requester =
        query->requester.len == 0 ||
        (has_token && slice_equal(query->requester, guard_entry_requester(record->by_token))) ||
        (query->token_login_key.len == 0 && slice_equal(query->requester, slice_str(record->responsible)));
    return names_requester && (!has_unlisted_presenter || has_token || record->entry->spiffe_len > 0);
}

void guard_cache_each_missing(const struct guard_cache *cache, const struct guard_cache *other, guard_ended_cb missing,
                              void *arg)
{
    for (uint32_t i = 0; i <= cache->id_mask; i++)
        for (const struct guard_record *record = cache->by_id[i]; record != NULL; record = record->next_by_id) {
            const struct guard_record *there = *find_slot(other, record->id);
            if (record->entry != NULL && (there == NULL || there->entry == NULL))
                missing(arg, record->id);
        }
}

uint32_t guard_cache_grants(const struct guard_cache *cache)
{
    return cache->n_visible;
}

uint64_t guard_cache_refused(const struct guard_cache *cache)
{
    return cache->refused;
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

struct guard_cache *guard_cache_new(struct guard_reaper *reaper, uint32_t grants_max)
{
    struct guard_cache *cache = mem_calloc(1, sizeof *cache);
    CHECK(RAND_bytes((unsigned char *)&cache->seed, sizeof cache->seed) == 1);
    cache->reaper = reaper;
    cache->grants_max = grants_max;
    cache->id_mask = BUCKETS_MIN - 1;
    cache->by_id = mem_calloc(BUCKETS_MIN, sizeof *cache->by_id);
    atomic_init(&cache->table, table_new(BUCKETS_MIN, 0));
    return cache;
}

void guard_cache_free(struct guard_cache *cache)
{
    if (cache == NULL)
        return;
    struct guard_record *next;
    for (uint32_t i = 0; i <= cache->id_mask; i++)
        for (struct guard_record *record = cache->by_id[i]; record != NULL; record = next) {
            next = record->next_by_id;
            entry_free(record->by_token);
            entry_free(record->entry);
            free(record->responsible);
            free(record);
        }
    free(cache->by_id);
    free(table_of(cache));
    free(cache);
}

void guard_cache_share(struct guard_cache *cache)
{
    cache->shared = true;
}

static void cache_release(struct guard_garbage *garbage)
{
    guard_cache_free(CONTAINER_OF(garbage, struct guard_cache, garbage));
}

void guard_cache_retire(struct guard_cache *cache)
{
    guard_reaper_defer(cache->reaper, &cache->garbage, cache_release);
}
