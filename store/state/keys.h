/* Idempotency: the outcomes of the latest commands that had a request key (idempotency key). The oldest outcomes are
 * evicted first. Internal to store/.
 *
 * Entries are appended to segments and never overwritten, so a frozen view (a snapshot in progress) reads them in
 * place. A segment that becomes empty while a view exists is kept until the view is released. A key that is older than
 * the period in which retries are recognized counts as absent, although its entry may remain a little longer. Only a
 * few entries are removed at a time, so that the first command after a long pause is not delayed. */
#ifndef LAPSE_STORE_STATE_KEYS_H
#define LAPSE_STORE_STATE_KEYS_H

#include "store/memory/table.h"
#include "store/state/digest.h"

/* Entries per segment. A segment then takes just under 14 KiB, the largest size class of malloc without a page of
 * padding. */
#define KEY_SEGMENT 275u

/* Only `next` changes after the entry is written. */
struct key_entry {
    struct request_key key;
    struct grant_id grant;
    uint32_t content; /* Hash of the command's content. */
    uint32_t next;    /* Link in the hash chain. */
    struct u48 time_ms, revision;
};
_Static_assert(sizeof(struct key_entry) == 52, "the store keeps up to a million request keys");

struct key_segment {
    struct key_entry entries[KEY_SEGMENT];
};

struct keys {
    /* Indexed by segment number. An entry's item is number * KEY_SEGMENT + position + 1. */
    struct key_segment **segments;
    uint32_t segments_capacity;
    uint32_t *order; /* A ring of segment numbers, oldest first. */
    uint32_t order_capacity, order_first, n_segments;
    uint32_t first; /* Position of the oldest entry in the oldest segment. */
    uint32_t n;     /* Number of entries. */
    uint32_t max;
    uint64_t seed;
    struct table table;
    bool frozen;
    struct key_segment **retired;
    uint32_t n_retired, retired_capacity;
};

void keys_init(struct keys *keys, uint32_t max, uint64_t seed);
void keys_free(struct keys *keys);

/* Returns the entry of `key`, or NULL if there is none or it is too old for a retry at `now_ms`. */
const struct key_entry *keys_find(const struct keys *keys, const struct request_key *key, int64_t now_ms);
/* Starts prefetching for a later keys_find(). */
struct table_path keys_path(const struct keys *keys, const struct request_key *key);
/* Returns the newest entry, or NULL. */
const struct key_entry *keys_newest(const struct keys *keys);
/* Appends an entry and adds its digest to `sum`. The caller must have freed capacity with keys_evict(). */
void keys_append(struct keys *keys, const struct key_entry *entry, struct store_digest *sum);
/* Evicts the oldest entries until at most `max - n_free` remain, and then up to `extra` entries that are too old for a
 * retry. */
void keys_evict(struct keys *keys, uint32_t n_free, uint32_t extra, int64_t now_ms, struct store_digest *sum);

/* Returns the segments that hold entries, oldest first. A snapshot view needs the segments in addition to `first` and
 * `n`. The caller of keys_thaw() frees the returned array. */
struct key_segment **keys_freeze(struct keys *keys);
void keys_thaw(struct keys *keys);

size_t keys_bytes(const struct keys *keys);

#endif
