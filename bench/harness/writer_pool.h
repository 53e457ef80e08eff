/* Writers at every node, used like a client with a list of endpoints. A write that one node does not acknowledge is
 * retried at the next node, indefinitely.
 *
 *   write --> a node (each in turn) --acknowledged--> done
 *               |--not done, or unknown----------> the next node immediately; after a full round, in 10 ms
 *               '--no response for 100 ms--------> the next node as well; the first response counts
 *
 * Writes are sent in one of two modes:
 * - Paced: each write starts at its scheduled time, regardless of earlier writes. In this open loop, a stall delays
 *   every write that was due during it, so no latency is omitted.
 * - Closed: a fixed number of writes is in flight, and the next starts when one completes. */
#ifndef LAPSE_BENCH_HARNESS_WRITER_POOL_H
#define LAPSE_BENCH_HARNESS_WRITER_POOL_H

#include "bench/harness/system.h"

enum writer_pool_verb { WRITER_POOL_END = 0, WRITER_POOL_MAKE };

struct writer_pool_write {
    uint32_t item;
    enum writer_pool_verb verb;
    int64_t ttl_ms; /* The TTL of the item that a WRITER_POOL_MAKE write creates. */
    /* Scheduled start of a paced write, from which its latency is measured. */
    int64_t due_ns;
    /* Time of the first attempt; 0 if not sent. */
    int64_t sent_ns;
    /* Time of the acknowledgement; 0 if not acknowledged. Any thread may read it at any time. */
    _Atomic int64_t acked_ns;
};

struct writer_pool;

/* Opens one connection per node, and returns when all are open. */
lapse_result writer_pool_open(struct system *system, struct bench_loop *loop, struct writer_pool **pool,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Closes the pool. Incomplete writes stay unacknowledged. Accepts NULL. */
void writer_pool_close(struct writer_pool *pool);

/* From now on a write begins at `node`, and later at the node that acknowledged the last one, like a client that stays
 * with its node. Otherwise writes begin at each node in turn. Call it only between sets of writes. */
void writer_pool_stay_at(struct writer_pool *pool, uint32_t node);
/* From now on a write is retried only at the node where it started. Call it only between sets of writes. */
void writer_pool_pin(struct writer_pool *pool);
/* From now on a write is sent again while earlier attempts are unanswered: after 25 ms, and later after a tenth of its
 * age. If a failed leader has lost a request, the measurement then does not include a client's timeout. Call it only
 * between sets of writes. */
void writer_pool_resend(struct writer_pool *pool);
/* Returns the node where the next write starts. Call it after writer_pool_wait(). */
uint32_t writer_pool_stays_at(const struct writer_pool *pool);

/* Starts to send paced writes in order, and returns immediately. The caller owns `writes`, and may read them after
 * writer_pool_wait or writer_pool_stop. Only one set may be in progress. */
void writer_pool_send_paced(struct writer_pool *pool, struct writer_pool_write *writes, uint32_t n);
/* Starts to send writes in a closed loop. `prepare` may be NULL. It runs on the loop just before each write is sent,
 * and may set the TTL. */
void writer_pool_send_closed(struct writer_pool *pool, struct writer_pool_write *writes, uint32_t n, uint32_t in_flight,
                             void (*prepare)(void *arg, struct writer_pool_write *write), void *arg);
/* Starts no more writes. Returns the number of writes sent, which are acknowledged or still being retried. */
uint32_t writer_pool_stop(struct writer_pool *pool);

/* Waits until all writes of the set are acknowledged. Errors:
 * - UNAVAILABLE: no acknowledgement arrived for `timeout_ms`, or a node exited unexpectedly.
 * - INTERNAL: a write was rejected.
 * - CANCELLED: a signal arrived. */
lapse_result writer_pool_wait(struct writer_pool *pool, uint32_t timeout_ms, struct lapse_error *error) LAPSE_MUST_USE;

#endif
