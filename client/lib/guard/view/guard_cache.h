/* The guard's cache of grants. It has one writer and any number of lock-free readers.
 *
 *   visible to readers                               visible only to the writer
 *   table --> bucket --> entry --> entry             records by grant ID, each with its entry, its parent and children
 *
 * The key is (subject, resource pattern). Few patterns cover a path ("db/prod/orders", "db/prod/" with an asterisk, and
 * so on), so a check reads that many buckets, regardless of how many grants the subject has. Only grant_allows
 * (proto/grant/grant.h) decides whether an entry allows the query. Entries are immutable except for their use counters,
 * so a changed grant gets a new entry. Each bucket has a 64-bit filter of its hashes, which lets a check skip most
 * buckets without a match.
 *
 * A grant with a bearer token has a second entry, which is keyed by the token's hash.
 *
 * A derived grant is visible only while its parent is, in whatever order they arrive. Removing a grant removes all its
 * descendants in the same call.
 *
 * A new cache is private, so that its writer can fill it from a snapshot. guard_cache_share prepares it for readers. */
#ifndef LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_CACHE_H
#define LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_CACHE_H

#include <stdatomic.h>

#include "client/lib/guard/view/guard_rcu.h"
#include "proto/grant/grant.h"

struct guard_cache;
struct guard_entry;
struct guard_tally;
struct lapse_grant;

/* Counter of a grant's uses that have not yet been collected for a report to the cluster (guard_tally.h). */
struct guard_use_cell {
    _Atomic(uint64_t) count;
    _Atomic(int64_t) last_ms;
};

/* One visible grant, aligned to cache lines. The members that a check reads come first, because 100,000 entries must
 * share the CPU cache. They occupy three lines of 64 bytes unless the names are long.
 *
 * `text` contains the subject, resource, SPIFFE ID and certificate hash. In a token's entry, the token's hash follows,
 * and then the requester if it differs from the subject. The actions and networks come last, each with a one-byte
 * length prefix.
 *
 * An entry has two links, so that it can be in the old and the new table while the table grows. */
struct guard_entry {
    _Atomic(struct guard_entry *) next[2];
    int64_t deadline_ms; /* In a token's entry, the token's deadline, which may precede the grant's. */
    int64_t not_before_ms;
    struct guard_use_cell use;
    uint32_t tag; /* Upper half of the hash. */
    uint32_t max_uses, uses;
    uint16_t subject_len, resource_len;
    uint16_t spiffe_len, requester_len;
    /* For a heavily used grant, its column in the per-thread counters, plus 1; 0 if all threads count in `use`. */
    _Atomic(uint16_t) busy;
    /* The entry is in a list of entries whose use counts are waiting to be collected (guard_tally.h). */
    _Atomic(bool) is_listed;
    uint8_t certificate_len, token_len, token_login_len, n_actions, n_networks;
    uint8_t lines; /* Size in units of 64 bytes, including struct guard_back. */
    char id[GRANT_ID_TEXT_SIZE];
    uint8_t text[];
};

/* The members that most checks do not need. They are stored in the entry's last bytes. */
struct guard_back {
    uint64_t hash;
    _Atomic(struct guard_entry *) *back[2]; /* The links that point to this entry; only the writer uses them. */
    struct guard_entry *entry;
    /* In a token's entry, the grant's main entry, which has the same lifetime; otherwise NULL. */
    struct guard_entry *primary;
    struct guard_garbage garbage;
    /* The next three members are written by the check that queues the entry for the collection of its use count. */
    struct guard_tally *tally; /* NULL if the entry was never used. */
    struct guard_entry *next_listed;
    int64_t first_use_ms;
    /* Uses that were consumed at the cluster in advance and are still available (guard_uses.c). */
    _Atomic(uint32_t) share;
};

#define GUARD_LINE 64u

static inline struct guard_back *guard_back(const struct guard_entry *entry)
{
    return (struct guard_back *)((uintptr_t)entry + entry->lines * GUARD_LINE) - 1;
}

/* Returns the grant's counter of uses consumed in advance. `entry` may be either of the grant's entries. */
static inline _Atomic(uint32_t) *guard_entry_share(const struct guard_entry *entry)
{
    const struct guard_entry *primary = guard_back(entry)->primary;
    return &guard_back(primary != NULL ? primary : entry)->share;
}

static inline struct slice guard_entry_subject(const struct guard_entry *entry)
{
    return slice_of(entry->text, entry->subject_len);
}

/* Returns the grant's requester if this is a token's entry and the requester is not the subject, and otherwise "". */
static inline struct slice guard_entry_requester(const struct guard_entry *entry)
{
    return slice_of(entry->text + entry->subject_len + entry->resource_len + entry->spiffe_len +
                        entry->certificate_len + entry->token_len,
                    entry->requester_len);
}

/* Sets the grant's resource, which may be a subtree, and one of its actions. Both point into the entry. */
void guard_entry_get_access(const struct guard_entry *entry, struct slice *resource, struct slice *action);
/* Returns the verdict of grant_allows() for this entry's grant. */
enum grant_verdict guard_entry_allows(const struct guard_entry *entry, const struct grant_query *query, int64_t now_ms);
/* Checks whether the grant's token identifies its subject. Like guard_entry_allows, but ignores the query's resource
 * and action, and the number of remaining uses. */
enum grant_verdict guard_entry_identifies(const struct guard_entry *entry, const struct grant_query *query,
                                          int64_t now_ms);

/* Creates a cache for `grants_max` grants. guard_cache_refused counts the grants that did not fit.
 * `reaper` may be NULL if the cache will have no readers. */
struct guard_cache *guard_cache_new(struct guard_reaper *reaper, uint32_t grants_max);
/* Frees the cache immediately, so it must have no readers. Accepts NULL. */
void guard_cache_free(struct guard_cache *cache);

/* --- Any thread, between guard_read_begin and guard_read_end ------------------------------------------------------ */

struct guard_match {
    /* The entry that allows the query, or else the entry that came closest to allowing it; NULL if no grant covers the
     * query. */
    const struct guard_entry *entry;
    enum grant_verdict verdict;
};
/* Finds the best grant for the query at cluster time `now_ms`, without allocating or locking. If several grants allow
 * the query, it prefers a grant without `max_uses`. */
struct guard_match guard_cache_find(const struct guard_cache *cache, const struct grant_query *query, int64_t now_ms);

/* A position in the order in which grants with `max_uses` are chosen: the latest deadline first, and then by ID. */
struct guard_cursor {
    int64_t deadline_ms;
    char id[GRANT_ID_TEXT_SIZE];
};
/* Returns the first grant after `cursor` that has `max_uses` and allows the query, or NULL. */
const struct guard_entry *guard_cache_find_next_counted(const struct guard_cache *cache,
                                                        const struct grant_query *query, int64_t now_ms,
                                                        const struct guard_cursor *cursor);

/* Finds the grant of the query's token, and considers no other grant. Sets the query's requester, and its subject if
 * that is empty. The result's `entry` is NULL if no grant has this token. */
struct guard_match guard_cache_find_token(const struct guard_cache *cache, struct grant_query *query, int64_t now_ms);

/* --- The writer --------------------------------------------------------------------------------------------------- */

/* Marks the cache as shared. Call it before the first reader can reach the cache. */
void guard_cache_share(struct guard_cache *cache);
/* Frees the cache after a grace period. New readers must no longer be able to reach it. */
void guard_cache_retire(struct guard_cache *cache);

/* Runs for each removed grant, after the whole subtree of grants has become invisible. */
typedef void (*guard_ended_cb)(void *arg, struct grant_id id);
/* Adds or replaces an active grant, or removes an inactive grant with all its descendants. Returns false and changes
 * nothing if the grant is malformed (an invalid ID, or a string that is too long). `ended` may be NULL. */
bool guard_cache_put(struct guard_cache *cache, const struct lapse_grant *grant, guard_ended_cb ended, void *arg);
/* Returns whether guard_cache_put would succeed. */
bool guard_cache_accepts(const struct lapse_grant *grant);
/* Returns the entry of a visible grant, or NULL. */
struct guard_entry *guard_cache_get(const struct guard_cache *cache, struct grant_id id);
/* Returns true if the cached grant `later` extends the grant `earlier`, directly or through other cached grants. */
bool guard_cache_extends(const struct guard_cache *cache, struct grant_id later, struct grant_id earlier);
/* Returns true if the cached grant `id` extends another grant. */
bool guard_cache_is_extension(const struct guard_cache *cache, struct grant_id id);
/* Returns the expiry of the login that obtained the token of the cached grant `id`, or 0 if no login did. */
int64_t guard_cache_token_until_ms(const struct guard_cache *cache, struct grant_id id);
/* Returns true if the session of an earlier grant's token may continue under the cached grant `extension`. The rule of
 * the extension must allow a token. If the point fails, the cluster knows only the session's grant, so the extension
 * must also match each lock and logout that terminates the session. `has_unlisted_presenter` means that the session has
 * a presenter other than its subject, which the cluster has not recorded (docs/design/exposures.md, rule E10). */
bool guard_cache_continues_token(const struct guard_cache *cache, struct grant_id extension,
                                 const struct grant_query *query, bool has_unlisted_presenter);
/* Returns whether guard_cache_find needs more than LIMIT_GUARD_FAST_SEARCH_STEPS for the query. */
bool guard_cache_is_slow(const struct guard_cache *cache, const struct grant_query *query, int64_t now_ms);

/* A search for the grant under which a session can continue. */
struct guard_search {
    const struct grant_query *query;
    int64_t time_ms;
    struct grant_id earlier;     /* The grant that the session leaves. */
    struct grant_id likely;      /* A grant to try before a slow search, or zero. */
    bool needs_extension;        /* Only the extensions of `earlier` are considered, as for every query with a token. */
    bool has_unlisted_presenter; /* See guard_cache_continues_token. */
    bool is_wide;                /* The query's resource may be a subtree. */
    bool may_be_slow; /* Otherwise the search ends after LIMIT_GUARD_FAST_SEARCH_STEPS, and can miss a grant. */
};
/* Returns a grant without `max_uses` that allows the query, or NULL. A complete search chooses like
 * guard_cache_find. */
const struct guard_entry *guard_cache_find_successor(const struct guard_cache *cache,
                                                     const struct guard_search *search);
/* Calls `missing` for each grant that is in `cache` but not in `other`. */
void guard_cache_each_missing(const struct guard_cache *cache, const struct guard_cache *other, guard_ended_cb missing,
                              void *arg);
uint32_t guard_cache_grants(const struct guard_cache *cache); /* Number of visible grants. */
uint64_t guard_cache_refused(const struct guard_cache *cache);

#endif
