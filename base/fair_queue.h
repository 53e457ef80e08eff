/* A queue that serves its owners round-robin, regardless of how many entries each owner has.
 *
 *   a: 1 2 3 4 5 ...      b: 1      c: 1 2       are dequeued as a1 b1 c1 a2 c2 a3 a4 ...
 *
 * An owner is a 32-bit number. The queue allocates no memory, because an owner's first entry represents the owner in
 * the round-robin order and in a hash table. */
#ifndef LAPSE_BASE_FAIR_QUEUE_H
#define LAPSE_BASE_FAIR_QUEUE_H

#include <sys/queue.h>

#include "base/bytes.h"

#define FAIR_BUCKETS 256u

/* A zeroed entry is in no queue. */
struct fair_entry {
    bool is_queued;
    bool is_first; /* Set for an owner's first entry. Only that entry uses `in_round_robin` and `bucket`. */
    uint32_t owner;
    struct fair_entry *next, *previous; /* Circular list of the owner's entries. */
    TAILQ_ENTRY(fair_entry) in_round_robin;
    LIST_ENTRY(fair_entry) bucket;
};

struct fair_queue {
    TAILQ_HEAD(, fair_entry) round_robin;
    LIST_HEAD(, fair_entry) buckets[FAIR_BUCKETS];
};

void fair_queue_init(struct fair_queue *queue);
static inline bool fair_queue_is_empty(const struct fair_queue *queue)
{
    return TAILQ_EMPTY(&queue->round_robin);
}
/* Returns the owner number of a name: a hash whose seed is random in each process. */
uint32_t fair_queue_owner(struct slice name);
/* Appends an entry, which must not be queued, after the other entries of its owner. */
void fair_queue_put(struct fair_queue *queue, uint32_t owner, struct fair_entry *entry);
/* Like fair_queue_put, but inserts the entry before the other entries of its owner, whose turn does not change. */
void fair_queue_put_first(struct fair_queue *queue, uint32_t owner, struct fair_entry *entry);
/* Returns the next entry without removing it, or NULL. */
static inline struct fair_entry *fair_queue_peek(const struct fair_queue *queue)
{
    return TAILQ_FIRST(&queue->round_robin);
}
/* Moves the owner of the next entry to the back. The queue must not be empty. */
void fair_queue_skip(struct fair_queue *queue);
/* Removes and returns the next entry. The queue must not be empty. */
struct fair_entry *fair_queue_take(struct fair_queue *queue);
/* Removes and returns the next entry for which `may` returns true, or returns NULL. `may` is called only with the first
 * entry of each owner. */
struct fair_entry *fair_queue_take_if(struct fair_queue *queue, bool (*may)(void *arg, const struct fair_entry *first),
                                      void *arg);
/* Removes the entry from the queue. Does nothing if the entry is not queued. */
void fair_queue_remove(struct fair_queue *queue, struct fair_entry *entry);

#endif
