#include "bench/harness/watcher_times.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"

#define POLL_MS 2
#define RECOUNT_INTERVAL_NS 1000000000LL

struct receipt_log {
    struct watcher_times *times;
    _Atomic int64_t *at_ns; /* Arrival time of each item's event, indexed by item; 0 if no event has arrived. */
};

struct watcher_times {
    struct system *system;
    struct bench_loop *loop;
    uint32_t n_items;
    /* Both arrays have one element for each node. */
    struct system_watcher *watchers[SYSTEM_NODES_MAX];
    struct receipt_log receipt_log[SYSTEM_NODES_MAX];
    _Atomic uint64_t events;
};

static void on_gone(void *arg, uint32_t item)
{
    struct receipt_log *receipt_log = arg;
    if (item >= receipt_log->times->n_items || receipt_log->at_ns[item] != 0)
        return;
    receipt_log->at_ns[item] = bench_now_ns();
    receipt_log->times->events++;
}

lapse_result watcher_times_open(struct system *system, struct bench_loop *loop, uint32_t n_items,
                                struct watcher_times **out, struct lapse_error *error)
{
    struct watcher_times *times = mem_calloc(1, sizeof *times);
    lapse_result result = lapse_ok();
    times->system = system;
    times->loop = loop;
    times->n_items = n_items;
    for (uint32_t i = 0; i < system->n_nodes && lapse_is_ok(result); i++) {
        struct receipt_log *receipt_log = &times->receipt_log[i];
        *receipt_log = (struct receipt_log){times, mem_calloc(n_items, sizeof(int64_t))};
        result = system->kind->watchers_open(system, loop, 1, i + 1, on_gone, receipt_log, sizeof *receipt_log,
                                             &times->watchers[i], error);
    }
    if (lapse_is_ok(result))
        *out = times;
    else
        watcher_times_close(times);
    return result;
}

void watcher_times_close(struct watcher_times *times)
{
    if (times == NULL)
        return;
    for (uint32_t i = 0; i < times->system->n_nodes; i++) {
        if (times->watchers[i] != NULL)
            times->system->kind->watchers_close(times->watchers[i]);
        free(times->receipt_log[i].at_ns);
    }
    free(times);
}

/* --- waiting ------------------------------------------------------------------------------------------------------ */

struct missing_count {
    const struct watcher_times *times;
    uint32_t first, n;
    uint64_t events, missing;
};

static void count_missing(void *arg)
{
    struct missing_count *count = arg;
    const struct watcher_times *times = count->times;
    count->missing = 0;
    count->events = times->events;
    for (uint32_t i = 0; i < times->system->n_nodes; i++)
        for (uint32_t item = count->first; item < count->first + count->n; item++)
            count->missing += times->receipt_log[i].at_ns[item] == 0;
}

static void read_event_count(void *arg)
{
    struct missing_count *count = arg;
    count->events = count->times->events;
}

/* Recounts the missing events only if enough events have arrived that the count could be 0, because counting a million
 * items is slow. */
static void recount_if_due(struct missing_count *now, uint64_t *counted_at)
{
    bench_loop_call(now->times->loop, read_event_count, now);
    if (now->events - *counted_at < now->missing)
        return;
    *counted_at = now->events;
    bench_loop_call(now->times->loop, count_missing, now);
}

lapse_result watcher_times_wait(struct watcher_times *times, uint32_t first, uint32_t n, uint32_t timeout_ms,
                                uint64_t *missing, struct lapse_error *error)
{
    struct missing_count now = {.times = times, .first = first, .n = n};
    int64_t since_ns = bench_now_ns(), checked_ns = since_ns;
    lapse_result result = lapse_ok();
    CHECK(first + n <= times->n_items);
    bench_loop_call(times->loop, count_missing, &now);
    uint64_t counted_at = now.events, missing_before = now.missing;
    while (now.missing > 0 && !bench_interrupted() && bench_now_ns() - since_ns < (int64_t)timeout_ms * 1000000) {
        bench_pause_ms(POLL_MS);
        recount_if_due(&now, &counted_at);
        if (bench_now_ns() - checked_ns > RECOUNT_INTERVAL_NS) {
            checked_ns = bench_now_ns();
            /* Count per item, because events of items outside the awaited range must be ignored. */
            bench_loop_call(times->loop, count_missing, &now);
            counted_at = now.events;
            if (now.missing < missing_before)
                since_ns = checked_ns;
            missing_before = now.missing;
            result = system_check(times->system, error);
            if (!lapse_is_ok(result))
                return result;
        }
    }
    bench_loop_call(times->loop, count_missing, &now);
    *missing = now.missing;
    return bench_interrupted() ? lapse_fail(error, LAPSE_CANCELLED, "interrupted") : result;
}

int64_t watcher_times_first_ns(const struct watcher_times *times, uint32_t item)
{
    int64_t first_ns = 0;
    for (uint32_t i = 0; i < times->system->n_nodes; i++) {
        int64_t at_ns = times->receipt_log[i].at_ns[item];
        if (at_ns != 0 && (first_ns == 0 || at_ns < first_ns))
            first_ns = at_ns;
    }
    return first_ns;
}

int64_t watcher_times_last_ns(const struct watcher_times *times, uint32_t item)
{
    int64_t last_ns = 0;
    for (uint32_t i = 0; i < times->system->n_nodes; i++) {
        int64_t at_ns = times->receipt_log[i].at_ns[item];
        if (at_ns == 0)
            return 0;
        if (at_ns > last_ns)
            last_ns = at_ns;
    }
    return last_ns;
}
