/* Decides when a revocation without a response is also sent to the standby node (docs/concepts/failover.md).
 *
 * A revocation is idempotent, so it need not wait until a failed node is detected. Its copy is due after twice the
 * median latency of the client's recent revocations, so a cluster that is merely slow receives few copies. A client's
 * first revocation has no such latency, and is not copied. Only the client's thread uses the queue. */
#ifndef LAPSE_CLIENT_LIB_COPY_QUEUE_H
#define LAPSE_CLIENT_LIB_COPY_QUEUE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>
#include <uv.h>

/* Number of recent latencies from which the median is computed. */
#define COPY_QUEUE_LATENCIES 15

/* A running attempt of a revocation. Initialize it with zeros. */
struct copy_entry {
    TAILQ_ENTRY(copy_entry) entry;
    bool is_queued;
    int64_t started_us; /* On the boot clock. */
};

/* Sends the entry's copy. Returns false if the client has no standby connection; the entry then stays in the queue. */
typedef bool (*copy_sender)(struct copy_entry *entry);

struct copy_queue {
    uv_timer_t timer;
    copy_sender send;
    TAILQ_HEAD(, copy_entry) entries; /* The oldest entry is first. */
    int64_t latencies_us[COPY_QUEUE_LATENCIES];
    uint64_t n_latencies; /* Number of latencies ever recorded. */
    int64_t delay_us;     /* Age at which an entry is due; 0 until a latency is recorded. */
};

/* Initializes a zeroed queue. `send` always runs from the loop. */
void copy_queue_start(struct copy_queue *queue, uv_loop_t *loop, copy_sender send);
/* Stops sending copies. The queue's memory must stay valid until the loop's next iteration. */
void copy_queue_close(struct copy_queue *queue);

/* Appends an entry that is not queued. Its `started_us` must not precede that of the others. */
void copy_queue_add(struct copy_queue *queue, struct copy_entry *entry);
/* Removes the entry, if it is queued. */
void copy_queue_remove(struct copy_queue *queue, struct copy_entry *entry);
/* Records the time in which a node has responded to a revocation. */
void copy_queue_record(struct copy_queue *queue, int64_t latency_us);
/* Schedules the next copy. Call it when a standby connection has become available. */
void copy_queue_schedule(struct copy_queue *queue);

#endif
