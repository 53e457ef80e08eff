#include "node/edge/event_index.h"

#include <stdlib.h>
#include <sys/queue.h>

#include "base/check.h"
#include "base/hash_table.h"

/* Each member has one of these two keys, depending on its `matches_all`. */
#define KEY_OF_FILTERED_MEMBERS 0u
#define KEY_OF_UNFILTERED_MEMBERS 1u

struct event_index_entry {
    TAILQ_ENTRY(event_index_entry) in_bucket;
    struct event_index_bucket *bucket;
    struct event_index_member *member;
    bool is_armed;
};

struct event_index_bucket {
    UT_hash_handle hh;
    uint64_t key;
    uint32_t n_entries; /* Number of entries with this key, whether they are armed or not. */
    TAILQ_HEAD(, event_index_entry) armed;
};

void event_keys_add(struct event_keys *keys, uint32_t kind, struct slice string)
{
    if (keys->n == EVENT_KEYS_MAX)
        keys->matches_all = true;
    else
        keys->hashes[keys->n++] = hash_keyed(string) + kind;
}

static struct event_index_bucket *find_bucket(const struct event_index *index, uint64_t key)
{
    struct event_index_bucket *bucket;
    HASH_FIND(hh, index->buckets, &key, sizeof key, bucket);
    return bucket;
}

static void add_entry(struct event_index *index, struct event_index_member *member, uint64_t key)
{
    struct event_index_bucket *bucket = find_bucket(index, key);
    if (bucket == NULL) {
        bucket = mem_calloc(1, sizeof *bucket);
        bucket->key = key;
        TAILQ_INIT(&bucket->armed);
        HASH_ADD(hh, index->buckets, key, sizeof bucket->key, bucket);
    }
    bucket->n_entries++;
    member->entries[member->n_entries++] = (struct event_index_entry){.bucket = bucket, .member = member};
}

static void disarm_entry(struct event_index_entry *entry)
{
    if (entry->is_armed)
        TAILQ_REMOVE(&entry->bucket->armed, entry, in_bucket);
    entry->is_armed = false;
}

void event_index_put(struct event_index *index, struct event_index_member *member, const struct event_keys *keys)
{
    event_index_remove(index, member);
    member->entries = mem_calloc(keys->matches_all ? 1 : 1 + keys->n, sizeof *member->entries);
    add_entry(index, member, keys->matches_all ? KEY_OF_UNFILTERED_MEMBERS : KEY_OF_FILTERED_MEMBERS);
    for (uint32_t i = 0; i < keys->n && !keys->matches_all; i++)
        add_entry(index, member, keys->hashes[i]);
}

void event_index_remove(struct event_index *index, struct event_index_member *member)
{
    for (uint32_t i = 0; i < member->n_entries; i++) {
        struct event_index_bucket *bucket = member->entries[i].bucket;
        disarm_entry(&member->entries[i]);
        if (--bucket->n_entries > 0)
            continue;
        CHECK(index->buckets != NULL);
        HASH_DEL(index->buckets, bucket);
        free(bucket);
    }
    free(member->entries);
    *member = (struct event_index_member){0};
}

void event_index_arm(struct event_index_member *member)
{
    for (uint32_t i = 0; i < member->n_entries; i++) {
        struct event_index_entry *entry = &member->entries[i];
        if (!entry->is_armed)
            TAILQ_INSERT_TAIL(&entry->bucket->armed, entry, in_bucket);
        entry->is_armed = true;
    }
}

static void match_key(struct event_index *index, uint64_t key, void (*visit)(struct event_index_member *member))
{
    struct event_index_bucket *bucket = find_bucket(index, key);
    struct event_index_entry *entry;
    while (bucket != NULL && (entry = TAILQ_FIRST(&bucket->armed)) != NULL) {
        disarm_entry(entry);
        visit(entry->member);
    }
}

void event_index_match(struct event_index *index, const struct event_keys *keys,
                       void (*visit)(struct event_index_member *member))
{
    if (keys->matches_all)
        match_key(index, KEY_OF_FILTERED_MEMBERS, visit);
    for (uint32_t i = 0; i < keys->n && !keys->matches_all; i++)
        match_key(index, keys->hashes[i], visit);
    match_key(index, KEY_OF_UNFILTERED_MEMBERS, visit);
}
