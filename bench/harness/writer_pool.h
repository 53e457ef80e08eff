/* Writers at every node, used like a client with a list of endpoints: a write that one node doesn't acknowledge is
 * tried at the next one, again and again.
 *
 *   write --> a node (each in turn) --acknowledged--> done
 *               |--not done, or unknown----------> the next node at once; after a round of all of them, in 10 ms
 *               '--no answer for 100 ms----------> the next node as well; whoever answers first counts
 *
 * Writes are either *paced*: each starts at its moment, whatever became of the earlier ones (an open loop: a stall
 * delays every write that should have started in it, so nothing is omitted); or *closed*: a number of them at a time,
 * and the next one starts when one is done. */
#ifndef LAPSE_BENCH_HARNESS_WRITER_POOL_H
#define LAPSE_BENCH_HARNESS_WRITER_POOL_H

#include "bench/harness/system.h"

enum writer_pool_verb { WRITER_POOL_END = 0, WRITER_POOL_MAKE };

struct writer_pool_write {
    uint32_t item;
    enum writer_pool_verb verb;
    int64_t ttl_ms; /* WRITER_POOL_MAKE */
    /* Paced: when it is to start, and where its latency counts from. */
    int64_t due_ns;
    /* Of the first attempt; 0: not sent. */
    int64_t sent_ns;
    /* 0: not acknowledged. */
    int64_t acked_ns;
};

struct writer_pool;

/* One connection a node, each open when this returns. */
lapse_result writer_pool_open(struct system *system, struct bench_loop *loop, struct writer_pool **pool,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Unfinished writes stay unacknowledged. Accepts NULL. */
void writer_pool_close(struct writer_pool *pool);

/* From now on a write begins at `node`, and later at the node that acknowledged the last one, like a client that stays
 * with its node. Otherwise writes begin at each node in turn. Call it only between sets of writes. */
void writer_pool_stay_at(struct writer_pool *pool, uint32_t node);
/* From now on a write is repeated only at the node where it began. Call it only between sets of writes. */
void writer_pool_pin(struct writer_pool *pool);
/* From now on a write is sent again while earlier attempts are unanswered: after 100 ms, and later after a tenth of its
 * age. A request that a failed leader has lost then does not cost a client's timeout. Call it only between sets of
 * writes. */
void writer_pool_resend(struct writer_pool *pool);
/* The node where the next write begins. Call it after writer_pool_wait(). */
uint32_t writer_pool_stays_at(const struct writer_pool *pool);

/* Sends in order and returns at once; `writes` are the caller's, and may be read after writer_pool_wait or
 * writer_pool_stop. One set at a time. */
void writer_pool_send_paced(struct writer_pool *pool, struct writer_pool_write *writes, uint32_t n);
/* `prepare` (may be NULL) is called on the loop just before a write is sent: it may set the ttl. */
void writer_pool_send_closed(struct writer_pool *pool, struct writer_pool_write *writes, uint32_t n, uint32_t in_flight,
                             void (*prepare)(void *arg, struct writer_pool_write *write), void *arg);
/* Starts nothing more. Returns how many writes were sent: these are acknowledged, or still tried. */
uint32_t writer_pool_stop(struct writer_pool *pool);

/* Waits until everything that was or will be sent is acknowledged. UNAVAILABLE: there was no acknowledgement for
 * `patience_ms`, or a node has ended that nobody killed; INTERNAL: a write was refused; CANCELLED: by a signal. */
lapse_result writer_pool_wait(struct writer_pool *pool, uint32_t patience_ms, struct lapse_error *error) LAPSE_MUST_USE;

#endif
