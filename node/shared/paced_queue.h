/* A fair queue of expensive calls that also limits each principal's share of a thread's time.
 *
 * Principals are served in turn, so a call never waits behind the backlog of another principal. After a call has run,
 * its principal is delayed in proportion to the time that the call took. While the thread has no more
 * urgent work, the delay does not apply to a principal that has only one call waiting.
 *
 * The queue reads no clock, and it is not thread-safe. */
#ifndef LAPSE_NODE_SHARED_PACED_QUEUE_H
#define LAPSE_NODE_SHARED_PACED_QUEUE_H

#include "base/fair_queue.h"

/* A principal that is being delayed gets 1/PACED_QUEUE_SHARE of the thread's time. */
#define PACED_QUEUE_SHARE 8
/* Maximum delay of a principal after one call. The cap is needed because a call's measured duration includes any time
 * for which the thread was descheduled. */
#define PACED_QUEUE_DELAY_US_MAX (100 * 1000ll)
/* A delay up to this length is deferred and added to the next one, because timers have a resolution of a
 * millisecond. */
#define PACED_QUEUE_SLACK_US 1000
/* Owners (see fair_queue_owner) that are equal modulo this number share their delay and their quota. */
#define PACED_QUEUE_SLOTS 1024u

struct paced_queue {
    struct fair_queue calls;
    uint32_t length, length_max;
    struct paced_slot {
        int64_t ready_us;
        uint32_t length;
    } slots[PACED_QUEUE_SLOTS];
};

/* A zeroed entry is in no queue. */
struct paced_entry {
    struct fair_entry fair;
    struct paced_slot *slot;
};

/* Runs a call that was removed from the queue, and returns the time to charge for it in microseconds. */
typedef int64_t (*paced_queue_run_cb)(struct paced_entry *call);

void paced_queue_init(struct paced_queue *queue, uint32_t length_max);

/* Adds a call. Returns false if the owner already has as many calls as the queue has free entries, so that one owner
 * cannot fill the queue. */
bool paced_queue_push(struct paced_queue *queue, uint32_t owner, struct paced_entry *call);

/* Returns the first time, not before `now_us`, at which a call may run. Returns INT64_MAX for an empty queue. `is_busy`
 * states that the thread has more urgent work. */
int64_t paced_queue_ready_us(const struct paced_queue *queue, int64_t now_us, bool is_busy);

/* Runs the next call that may run at `now_us`, and returns whether there was one. `run` may push further calls. */
bool paced_queue_run_next(struct paced_queue *queue, int64_t now_us, bool is_busy, paced_queue_run_cb run);

#endif
