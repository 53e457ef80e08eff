/* When each watcher was told of each item's end: one connection to a node, or several, on the watchers' loop.
 *
 * Nodes can be left out and taken in again as they die and come back; their records stay. */
#ifndef LAPSE_BENCH_HARNESS_WATCHER_TIMES_H
#define LAPSE_BENCH_HARNESS_WATCHER_TIMES_H

#include "bench/harness/system.h"

struct watcher_times;

/* Opens `per_node` watchers at every node, for items 0 to n_items - 1; n_nodes * per_node up to 64 of them. */
lapse_result watcher_times_open(struct system *system, struct bench_loop *loop, uint32_t per_node, uint32_t n_items,
                                struct watcher_times **times, struct lapse_error *error) LAPSE_MUST_USE;
/* The same with one subscriber at every node, which moves to another node when its node fails. */
lapse_result watcher_times_subscribe(struct system *system, struct bench_loop *loop, uint32_t n_items,
                                     struct watcher_times **times, struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void watcher_times_close(struct watcher_times *times);

/* Closes the watchers of a node that may have died: nobody waits for them any more. watcher_times_take_in() opens them
 * again. */
void watcher_times_leave_out(struct watcher_times *times, uint32_t node);
lapse_result watcher_times_take_in(struct watcher_times *times, uint32_t node,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Nobody waits for the watchers of `node` until it is awaited again; they stay open. */
void watcher_times_await(struct watcher_times *times, uint32_t node, bool awaited);

/* Waits until every awaited watcher was told of all items [first, first + n): 0. Otherwise returns how many (watcher,
 * item) pairs are missing, when nothing has come for `patience_ms` or a signal came. */
lapse_result watcher_times_wait(struct watcher_times *times, uint32_t first, uint32_t n, uint32_t patience_ms,
                                uint64_t *missing, struct lapse_error *error) LAPSE_MUST_USE;
/* When the first and the last awaited watcher was told; 0: not all of them were. For items that were waited for. */
int64_t watcher_times_first_ns(const struct watcher_times *times, uint32_t item);
int64_t watcher_times_last_ns(const struct watcher_times *times, uint32_t item);

#endif
