/* The reader of the cache. It finds the grant that allows a query, or the closest miss.
 *
 *   "db/prod/orders" --> hash(subject, "db/prod/orders"), hash(subject, "db/prod/" below), hash(subject, "db/" below),
 *                        hash(subject, "" below)
 *
 * All hashes are computed first and their buckets are prefetched, so that the CPU cache misses overlap. */
#include "base/minmax.h"
#include "client/lib/guard/limits.h"
#include "client/lib/guard/view/guard_table.h"

/* Maximum number of patterns that cover a path. No pattern is longer than LIMIT_RESOURCE. */
#define PATTERNS_MAX (LIMIT_RESOURCE + 2)

struct pattern_hashes {
    uint64_t hashes[PATTERNS_MAX];
    uint32_t n;
};

/* Hashes the patterns that cover the query's resource, from the most specific one to "*", and prefetches their
 * buckets. */
static void hash_patterns(const struct guard_cache *cache, const struct guard_table *table,
                          const struct grant_query *query, struct pattern_hashes *patterns)
{
    uint64_t subject = guard_hash_subject(cache->seed, query->subject);
    patterns->hashes[0] = guard_hash_path(subject, query->resource);
    patterns->n = 1;
    for (size_t len = min_u64(query->resource.len, LIMIT_RESOURCE); len > 0; len--)
        if (query->resource.data[len - 1] == '/')
            patterns->hashes[patterns->n++] = guard_hash_below(subject, slice_of(query->resource.data, len));
    patterns->hashes[patterns->n++] = guard_hash_below(subject, slice_of(query->resource.data, 0));
    for (uint32_t i = 0; i < patterns->n; i++)
        __builtin_prefetch(&table->buckets[patterns->hashes[i] & table->mask]);
}

static const uint8_t *read_strings(const uint8_t *at, uint8_t n, struct slice *strings)
{
    for (uint8_t i = 0; i < n; i++) {
        strings[i] = slice_of(at + 1, *at);
        at += 1 + *at;
    }
    return at;
}

/* Fills the members of `grant` that grant_allows reads. A visible grant is always active. */
static void grant_of(const struct guard_entry *entry, struct grant *grant)
{
    const uint8_t *at = entry->text;
    grant->state = GRANT_ACTIVE;
    grant->not_before_ms = entry->not_before_ms;
    grant->deadline_ms = entry->deadline_ms;
    grant->max_uses = entry->max_uses;
    grant->uses = entry->uses;
    grant->subject = slice_of(at, entry->subject_len);
    at += entry->subject_len;
    grant->resource = slice_of(at, entry->resource_len);
    at += entry->resource_len;
    grant->binding.spiffe_id = slice_of(at, entry->spiffe_len);
    at += entry->spiffe_len;
    grant->binding.certificate_sha256 = slice_of(at, entry->certificate_len);
    at += entry->certificate_len + entry->token_len + entry->requester_len + entry->token_login_len;
    grant->n_actions = entry->n_actions;
    at = read_strings(at, entry->n_actions, grant->actions);
    grant->binding.n_networks = entry->n_networks;
    (void)read_strings(at, entry->n_networks, grant->binding.networks);
}

/* Ranks a match; higher is better. Among grants that deny the query, the grant that passes more tests of grant_allows
 * ranks higher. */
static int rank_of(const struct guard_entry *entry, enum grant_verdict verdict)
{
    if (verdict != GRANT_ALLOWS)
        return (int)verdict;
    return entry->max_uses == 0 ? INT32_MAX : INT32_MAX - 1;
}

/* Compares an entry with a position in the order of struct guard_cursor. The result is negative if it comes first. */
static int compare_position(const struct guard_entry *entry, int64_t deadline_ms, const char *id)
{
    if (entry->deadline_ms != deadline_ms)
        return entry->deadline_ms > deadline_ms ? -1 : 1;
    return entry->max_uses == 0 ? 0 : strcmp(entry->id, id);
}

static void consider_entry(const struct guard_entry *entry, const struct grant_query *query, int64_t now_ms,
                           struct grant *grant, struct guard_match *best)
{
    grant_of(entry, grant);
    enum grant_verdict verdict = grant_allows(grant, query, now_ms);
    if (verdict == GRANT_OTHER_SUBJECT || verdict == GRANT_OTHER_RESOURCE)
        return; /* A hash collision. */
    int rank = rank_of(entry, verdict), best_rank = best->entry == NULL ? -1 : rank_of(best->entry, best->verdict);
    if (rank > best_rank ||
        (rank == best_rank && compare_position(entry, best->entry->deadline_ms, best->entry->id) < 0))
        *best = (struct guard_match){entry, verdict};
}

static void search_bucket(const struct guard_table *table, uint64_t hash, const struct grant_query *query,
                          int64_t now_ms, struct grant *grant, struct guard_match *best)
{
    const struct guard_bucket *bucket = &table->buckets[hash & table->mask];
    if ((atomic_load_explicit(&bucket->filter, memory_order_relaxed) & guard_filter_bit(hash)) == 0)
        return;
    const struct guard_entry *entry = atomic_load_explicit(&bucket->head, memory_order_acquire);
    while (entry != NULL) {
        __builtin_prefetch((const char *)entry + GUARD_LINE);
        __builtin_prefetch((const char *)entry + 2 * GUARD_LINE);
        if (entry->tag == guard_hash_tag(hash))
            consider_entry(entry, query, now_ms, grant, best);
        entry = atomic_load_explicit(&entry->next[table->links], memory_order_acquire);
    }
}

/* Clears a grant, but skips its arrays, which are most of its 1.5 KiB. Their lengths are set to 0. */
static void clear_grant(struct grant *grant)
{
    memset(grant, 0, offsetof(struct grant, actions));
    memset(&grant->n_actions, 0, offsetof(struct grant, approvals) - offsetof(struct grant, n_actions));
    grant->n_approvals = 0;
    grant->binding.n_networks = 0;
    memset(&grant->n_labels, 0, sizeof *grant - offsetof(struct grant, n_labels));
}

static bool is_settled(const struct guard_match *match)
{
    return match->entry != NULL && match->verdict == GRANT_ALLOWS && match->entry->max_uses == 0;
}

/* The query's path is validated before it is matched against subtrees, because "db/prod/../hr" must not count as below
 * "db/prod". An exact match needs no validation, because the grant's path was validated when it was requested. */
struct guard_match guard_cache_find(const struct guard_cache *cache, const struct grant_query *query, int64_t now_ms)
{
    const struct guard_table *table = atomic_load_explicit(&cache->table, memory_order_acquire);
    struct guard_match best = {NULL, GRANT_NOT_ACTIVE};
    struct grant grant;
    struct pattern_hashes patterns;

    if (query->resource.len == 0 || query->resource.len > LIMIT_PATH)
        return best;
    hash_patterns(cache, table, query, &patterns);
    clear_grant(&grant);
    search_bucket(table, patterns.hashes[0], query, now_ms, &grant, &best);
    if (is_settled(&best) || !lapse_is_ok(resource_validate(query->resource, false, NULL)))
        return best;
    for (uint32_t i = 1; i < patterns.n && !is_settled(&best); i++)
        search_bucket(table, patterns.hashes[i], query, now_ms, &grant, &best);
    return best;
}

/* Finds the best grant among those for which `is_candidate` returns true. The query's resource must be valid. Subtracts
 * its steps from `*steps_left`, and stops early once that is negative. */
static struct guard_match find_among(const struct guard_cache *cache, const struct grant_query *query, int64_t now_ms,
                                     bool (*is_candidate)(const struct guard_cache *, const struct guard_entry *,
                                                          const void *),
                                     const void *arg, int64_t *steps_left)
{
    const struct guard_table *table = atomic_load(&cache->table);
    struct guard_match best = {NULL, GRANT_NOT_ACTIVE};
    struct grant grant;
    struct pattern_hashes patterns;

    hash_patterns(cache, table, query, &patterns);
    clear_grant(&grant);
    for (uint32_t i = 0; i < patterns.n && !is_settled(&best); i++) {
        const struct guard_bucket *bucket = &table->buckets[patterns.hashes[i] & table->mask];
        if ((atomic_load(&bucket->filter) & guard_filter_bit(patterns.hashes[i])) == 0)
            continue;
        const struct guard_entry *entry = atomic_load(&bucket->head);
        for (; entry != NULL && --*steps_left >= 0; entry = atomic_load(&entry->next[table->links]))
            if (entry->tag == guard_hash_tag(patterns.hashes[i]) && is_candidate(cache, entry, arg)) {
                consider_entry(entry, query, now_ms, &grant, &best);
                *steps_left -= entry->n_networks;
            }
    }
    return best;
}

static bool is_any(const struct guard_cache *cache, const struct guard_entry *entry, const void *arg)
{
    (void)cache, (void)entry, (void)arg;
    return true;
}

bool guard_cache_is_slow(const struct guard_cache *cache, const struct grant_query *query, int64_t now_ms)
{
    int64_t steps_left = LIMIT_GUARD_FAST_SEARCH_STEPS;
    (void)find_among(cache, query, now_ms, is_any, NULL, &steps_left);
    return steps_left < 0;
}

/* The session's own grant can still be cached, because an event within a snapshot changes only the next cache. */
static bool is_successor(const struct guard_cache *cache, const struct guard_entry *entry, const void *arg)
{
    const struct guard_search *search = arg;
    struct grant_id id;
    if (!lapse_is_ok(grant_id_parse(slice_str(entry->id), &id)) || grant_id_compare(id, search->earlier) == 0)
        return false;
    if (search->query->token_sha256.len == 0)
        return !search->needs_extension || guard_cache_extends(cache, id, search->earlier);
    return guard_cache_extends(cache, id, search->earlier) &&
           guard_cache_continues_token(cache, id, search->query, search->has_unlisted_presenter);
}

const struct guard_entry *guard_cache_find_successor(const struct guard_cache *cache, const struct guard_search *search)
{
    const struct grant_query *query = search->query;
    int64_t steps_left = LIMIT_GUARD_FAST_SEARCH_STEPS;
    if (!lapse_is_ok(resource_validate(query->resource, search->is_wide, NULL)))
        return NULL;
    struct guard_match best = find_among(cache, query, search->time_ms, is_successor, search, &steps_left);
    if (steps_left < 0) {
        const struct guard_entry *likely = guard_cache_get(cache, search->likely);
        struct guard_match match = {NULL, GRANT_NOT_ACTIVE};
        struct grant grant;
        clear_grant(&grant);
        if (likely != NULL && is_successor(cache, likely, search))
            consider_entry(likely, query, search->time_ms, &grant, &match);
        if (is_settled(&match))
            return likely;
        steps_left = LIMIT_GUARD_SLOW_SEARCH_STEPS;
        if (search->may_be_slow)
            best = find_among(cache, query, search->time_ms, is_successor, search, &steps_left);
    }
    return is_settled(&best) ? best.entry : NULL;
}

static bool is_counted_after(const struct guard_cache *cache, const struct guard_entry *entry, const void *arg)
{
    const struct guard_cursor *cursor = arg;
    (void)cache;
    return entry->max_uses > 0 && compare_position(entry, cursor->deadline_ms, cursor->id) > 0;
}

const struct guard_entry *guard_cache_find_next_counted(const struct guard_cache *cache,
                                                        const struct grant_query *query, int64_t now_ms,
                                                        const struct guard_cursor *cursor)
{
    if (!lapse_is_ok(resource_validate(query->resource, false, NULL)))
        return NULL;
    const struct guard_match best = find_among(cache, query, now_ms, is_counted_after, cursor, &(int64_t){INT64_MAX});
    return best.verdict == GRANT_ALLOWS ? best.entry : NULL;
}

/* --- Lookup by token ---------------------------------------------------------------------------------------------- */

static struct slice token_of(const struct guard_entry *entry)
{
    return slice_of(entry->text + entry->subject_len + entry->resource_len + entry->spiffe_len + entry->certificate_len,
                    entry->token_len);
}

/* As in guard_cache_find, no subtree covers an invalid path. */
enum grant_verdict guard_entry_allows(const struct guard_entry *entry, const struct grant_query *query, int64_t now_ms)
{
    struct grant grant;
    clear_grant(&grant);
    grant_of(entry, &grant);
    enum grant_verdict verdict = grant_allows(&grant, query, now_ms);
    return verdict == GRANT_ALLOWS && !lapse_is_ok(resource_validate(query->resource, false, NULL))
               ? GRANT_OTHER_RESOURCE
               : verdict;
}

void guard_entry_get_access(const struct guard_entry *entry, struct slice *resource, struct slice *action)
{
    struct grant grant;
    clear_grant(&grant);
    grant_of(entry, &grant);
    *resource = grant.resource;
    *action = grant.actions[0];
}

enum grant_verdict guard_entry_identifies(const struct guard_entry *entry, const struct grant_query *query,
                                          int64_t now_ms)
{
    struct grant grant;
    struct grant_query own = *query;
    clear_grant(&grant);
    grant_of(entry, &grant);
    grant.max_uses = 0;
    own.resource = grant.resource;
    own.action = grant.actions[0];
    return grant_allows(&grant, &own, now_ms);
}

struct guard_match guard_cache_find_token(const struct guard_cache *cache, struct grant_query *query, int64_t now_ms)
{
    const struct guard_table *table = atomic_load_explicit(&cache->table, memory_order_acquire);
    uint64_t hash = guard_hash_token(cache->seed, query->token_sha256);
    const struct guard_entry *entry =
        atomic_load_explicit(&table->buckets[hash & table->mask].head, memory_order_acquire);
    while (entry != NULL && (entry->tag != guard_hash_tag(hash) || !slice_equal(token_of(entry), query->token_sha256)))
        entry = atomic_load_explicit(&entry->next[table->links], memory_order_acquire);
    struct guard_match match = {entry, GRANT_NOT_ACTIVE};
    if (match.entry == NULL)
        return match;
    if (query->subject.len == 0)
        query->subject = guard_entry_subject(match.entry);
    query->requester = guard_entry_requester(match.entry);
    query->token_login_key = slice_of(query->requester.data + query->requester.len, match.entry->token_login_len);
    match.verdict = guard_entry_allows(match.entry, query, now_ms);
    return match;
}
