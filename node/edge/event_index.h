/* An index from keys to subscribers, with which an edge finds the subscribers that an event may concern. A subscriber
 * and an event each have a set of keys (event_filter.h), and they match if the sets have a key in common.
 *
 * A key is only a hash. A collision can add a match, but cannot remove one.
 *
 * A match disarms the subscriber for that key, as EPOLLONESHOT does for a file. A burst of events therefore costs one
 * lookup per key and one visit per subscriber, rather than one visit per event and subscriber.
 *
 * An index belongs to one thread. A zeroed index, member or set of keys is empty. */
#ifndef LAPSE_NODE_EDGE_EVENT_INDEX_H
#define LAPSE_NODE_EDGE_EVENT_INDEX_H

#include "base/bytes.h"

/* Maximum number of keys in a set, which bounds the memory of a subscriber. A larger set matches everything. */
#define EVENT_KEYS_MAX 128u

struct event_keys {
    bool matches_all; /* The set matches every other set, including an empty one. */
    uint32_t n;
    uint64_t hashes[EVENT_KEYS_MAX];
};

/* Adds a key. Equal strings of different kinds are different keys. */
void event_keys_add(struct event_keys *keys, uint32_t kind, struct slice string);

struct event_index {
    struct event_index_bucket *buckets; /* A hash table by key. */
};

/* A subscriber's part of the index. It must not move while it has keys. */
struct event_index_member {
    struct event_index_entry *entries; /* One entry for each key. */
    uint32_t n_entries;
};

/* Replaces the member's keys. The member is disarmed afterwards. */
void event_index_put(struct event_index *index, struct event_index_member *member, const struct event_keys *keys);
/* Removes the member's keys, if it has any. An index without members holds no memory. */
void event_index_remove(struct event_index *index, struct event_index_member *member);
/* Arms the member for all of its keys. */
void event_index_arm(struct event_index_member *member);
/* Calls `visit` for each armed member that matches an event's keys, once per common key. The members of one key are
 * visited in the order in which they were armed. `visit` must not change the index. */
void event_index_match(struct event_index *index, const struct event_keys *keys,
                       void (*visit)(struct event_index_member *member));

#endif
