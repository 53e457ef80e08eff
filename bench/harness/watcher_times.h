/* Records when each watcher received the end of each item. Each node has one watcher, on the watchers' loop. */
#ifndef LAPSE_BENCH_HARNESS_WATCHER_TIMES_H
#define LAPSE_BENCH_HARNESS_WATCHER_TIMES_H

#include "bench/harness/system.h"

struct watcher_times;

/* Opens a watcher at every node, for items 0 to n_items - 1. */
lapse_result watcher_times_open(struct system *system, struct bench_loop *loop, uint32_t n_items,
                                struct watcher_times **times, struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void watcher_times_close(struct watcher_times *times);

/* Waits until every watcher has received all items [first, first + n). Stops early if no event arrives for
 * `timeout_ms`, or on a signal. Sets `*missing` to the number of missing (watcher, item) pairs. */
lapse_result watcher_times_wait(struct watcher_times *times, uint32_t first, uint32_t n, uint32_t timeout_ms,
                                uint64_t *missing, struct lapse_error *error) LAPSE_MUST_USE;
/* These functions return when the first and the last watcher received the item's event. The first time is 0 if
 * no watcher has received it, and the last time is 0 unless all have. Call them only for items that have been waited
 * for. */
int64_t watcher_times_first_ns(const struct watcher_times *times, uint32_t item);
int64_t watcher_times_last_ns(const struct watcher_times *times, uint32_t item);

#endif
