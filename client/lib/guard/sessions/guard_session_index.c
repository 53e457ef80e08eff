/* A hash table with chaining. Unlike uthash, it allows many entries with the same key. See guard_session_index.h. */
#include "client/lib/guard/sessions/guard_session_index.h"

#include <stdlib.h>

#include "base/check.h"
#include "client/lib/guard/sessions/guard_sessions.h"
#include "client/rpc.h"

#define BUCKETS_MIN 16u
/* The table stops growing at this size, so that a rehash never holds the guard's mutex for long. */
#define BUCKETS_MAX 65536u
#define GROWTH_FACTOR 4u

enum key_kind { KEY_ID, KEY_NAME, KEY_PATH, KEY_SUBTREE, KEY_INSIDE_SUBTREE };

struct session_index_entry {
    TAILQ_ENTRY(session_index_entry) in_bucket;
    uint64_t hash;
    struct lapse_guard_session *session;
};

/* --- Keys --------------------------------------------------------------------------------------------------------- */

/* The key of a subtree is its pattern without the asterisk. */
static uint64_t hash_key(enum key_kind kind, struct slice key)
{
    return hash_keyed(key) + kind;
}

/* Writes the hashes of the indexed subtrees that contain the resource, outermost first. Returns their number. */
static uint32_t hash_enclosing_subtrees(struct slice resource, uint64_t *hashes)
{
    uint32_t n = 0;
    for (size_t len = 1; len <= resource.len && n < SESSION_INDEX_DEPTH; len++)
        if (resource.data[len - 1] == '/')
            hashes[n++] = hash_key(KEY_INSIDE_SUBTREE, slice_of(resource.data, len));
    return n;
}

/* A session has an ID, a resource, three principals and two login keys. */
#define SESSION_KEYS_MAX (7 + SESSION_INDEX_DEPTH)

/* Writes the hashes of the session's keys, and returns their number. */
static uint32_t hash_session(const struct lapse_guard_session *session, uint64_t hashes[SESSION_KEYS_MAX])
{
    const struct grant_query *query = &session->query;
    const struct slice principals[] = {query->subject, query->spiffe_id, query->requester};
    const struct slice logins[] = {query->key, query->token_login_key}, resource = query->resource;
    uint32_t n = hash_enclosing_subtrees(resource, hashes);
    hashes[n++] = hash_key(KEY_ID, slice_of(session->id, sizeof session->id));
    hashes[n++] = pattern_is_prefix(resource) ? hash_key(KEY_SUBTREE, slice_of(resource.data, resource.len - 1))
                                              : hash_key(KEY_PATH, resource);
    for (size_t i = 0; i < ARRAY_LEN(principals); i++)
        if (principals[i].len > 0)
            hashes[n++] = hash_key(KEY_NAME, principals[i]);
    for (size_t i = 0; i < ARRAY_LEN(logins); i++) {
        char hex[2 * LOGIN_KEY_BYTES + 1];
        if (logins[i].len != LOGIN_KEY_BYTES)
            continue;
        slice_to_hex(logins[i], hex);
        hashes[n++] = hash_key(KEY_NAME, slice_str(hex));
    }
    return n;
}

/* --- The table ---------------------------------------------------------------------------------------------------- */

static struct session_bucket *bucket_of(const struct session_index *index, uint64_t hash)
{
    return &index->buckets[hash & (index->n_buckets - 1)];
}

static void append_entry(struct session_index *index, struct session_index_entry *entry)
{
    struct session_bucket *bucket = bucket_of(index, entry->hash);
    TAILQ_INSERT_TAIL(bucket, entry, in_bucket);
}

static void grow_table(struct session_index *index)
{
    const struct session_index old = *index;
    index->n_buckets = old.n_buckets == 0 ? BUCKETS_MIN : old.n_buckets * GROWTH_FACTOR;
    index->buckets = mem_calloc(index->n_buckets, sizeof *index->buckets);
    for (uint32_t i = 0; i < index->n_buckets; i++)
        TAILQ_INIT(&index->buckets[i]);
    for (uint32_t i = 0; i < old.n_buckets; i++)
        for (struct session_index_entry *entry = TAILQ_FIRST(&old.buckets[i]), *next; entry != NULL; entry = next) {
            next = TAILQ_NEXT(entry, in_bucket);
            append_entry(index, entry);
        }
    free(old.buckets);
}

void session_index_free(struct session_index *index)
{
    CHECK(index->n_entries == 0);
    free(index->buckets);
}

void session_index_add(struct session_index *index, struct lapse_guard_session *session)
{
    uint64_t hashes[SESSION_KEYS_MAX];
    const uint32_t n = hash_session(session, hashes);
    if (index->n_entries >= index->n_buckets && index->n_buckets < BUCKETS_MAX)
        grow_table(index);
    session->index_entries = mem_alloc(n * sizeof *session->index_entries);
    session->n_index_entries = n;
    index->n_entries += n;
    for (uint32_t i = 0; i < n; i++) {
        session->index_entries[i] = (struct session_index_entry){.hash = hashes[i], .session = session};
        append_entry(index, &session->index_entries[i]);
    }
}

void session_index_remove(struct session_index *index, struct lapse_guard_session *session)
{
    for (uint32_t i = 0; i < session->n_index_entries; i++) {
        struct session_index_entry *entry = &session->index_entries[i];
        TAILQ_REMOVE(bucket_of(index, entry->hash), entry, in_bucket);
    }
    index->n_entries -= session->n_index_entries;
    free(session->index_entries);
}

/* --- Lookup ------------------------------------------------------------------------------------------------------- */

/* Returns the first entry of the hash's bucket, or NULL. */
static const struct session_index_entry *get_first_entry(const struct session_index *index, uint64_t hash)
{
    return index->n_buckets == 0 ? NULL : TAILQ_FIRST(bucket_of(index, hash));
}

struct lapse_guard_session *session_index_find(const struct session_index *index, struct slice id)
{
    const uint64_t hash = hash_key(KEY_ID, id);
    const struct session_index_entry *entry;
    for (entry = get_first_entry(index, hash); entry != NULL; entry = TAILQ_NEXT(entry, in_bucket))
        if (entry->hash == hash && slice_equal(id, slice_of(entry->session->id, SESSION_ID_SIZE)))
            return entry->session;
    return NULL;
}

static void visit_hash(const struct session_index *index, uint64_t hash, session_visit visit, void *arg)
{
    const struct session_index_entry *entry;
    for (entry = get_first_entry(index, hash); entry != NULL; entry = TAILQ_NEXT(entry, in_bucket))
        if (entry->hash == hash)
            visit(arg, entry->session);
}

bool session_index_visit_locked(const struct session_index *index, const struct lapse_lock *lock, session_visit visit,
                                void *arg)
{
    const struct slice target = slice_str(lock->target);
    if (lock->kind != LAPSE_LOCK_RESOURCE) {
        visit_hash(index, hash_key(KEY_NAME, target), visit, arg);
        for (size_t i = 0; i < lock->n_other_names; i++)
            visit_hash(index, hash_key(KEY_NAME, slice_str(lock->other_names[i])), visit, arg);
        return true;
    }
    uint64_t subtrees[SESSION_INDEX_DEPTH];
    const uint32_t depth = hash_enclosing_subtrees(target, subtrees);
    if (!pattern_is_prefix(target))
        visit_hash(index, hash_key(KEY_PATH, target), visit, arg);
    else if (depth > 0)
        visit_hash(index, subtrees[depth - 1], visit, arg);
    else
        return false;
    /* The lock also denies the sessions for a subtree that contains its target. */
    for (size_t len = 0; len < target.len; len++)
        if (len == 0 || target.data[len - 1] == '/')
            visit_hash(index, hash_key(KEY_SUBTREE, slice_of(target.data, len)), visit, arg);
    return true;
}
