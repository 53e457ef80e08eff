#include "bench/harness/watcher_times.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"

#define WATCHERS_MAX 64
#define POLL_MS 2
#define RECOUNT_INTERVAL_NS 1000000000LL

struct told {
    struct watcher_times *times;
    _Atomic int64_t *at_ns; /* Indexed by item; 0 if no event has arrived. */
};

struct place {
    struct system_watcher *watchers;
    struct system_subscriber *subscriber; /* Used instead of `watchers`. */
    bool is_open, awaited;
};

struct watcher_times {
    struct system *system;
    struct bench_loop *loop;
    uint32_t per_node, n_items, n_watchers;
    struct place places[SYSTEM_NODES_MAX];
    struct told told[WATCHERS_MAX]; /* The watchers of node 1 come first. */
    bool has_subscribers;
    _Atomic uint64_t events;
};

static void on_gone(void *arg, uint32_t item)
{
    struct told *told = arg;
    if (item >= told->times->n_items || told->at_ns[item] != 0)
        return;
    told->at_ns[item] = bench_now_ns();
    told->times->events++;
}

lapse_result watcher_times_take_in(struct watcher_times *times, uint32_t node, struct lapse_error *error)
{
    struct system *system = times->system;
    struct place *place = &times->places[node - 1];
    struct told *told = &times->told[(node - 1) * times->per_node];
    CHECK(!place->is_open);
    lapse_result result = times->has_subscribers
                              ? system->kind->subscriber_open(system, node, on_gone, told, &place->subscriber, error)
                              : system->kind->watchers_open(system, times->loop, times->per_node, node, on_gone, told,
                                                            sizeof *told, &place->watchers, error);
    place->is_open = place->awaited = lapse_is_ok(result);
    return result;
}

void watcher_times_leave_out(struct watcher_times *times, uint32_t node)
{
    struct place *place = &times->places[node - 1];
    if (place->watchers != NULL)
        times->system->kind->watchers_close(place->watchers);
    if (place->subscriber != NULL)
        times->system->kind->subscriber_close(place->subscriber);
    *place = (struct place){0};
}

void watcher_times_await(struct watcher_times *times, uint32_t node, bool awaited)
{
    struct place *place = &times->places[node - 1];
    place->awaited = awaited && place->is_open;
}

static lapse_result open_all(struct system *system, struct bench_loop *loop, uint32_t per_node, uint32_t n_items,
                             bool has_subscribers, struct watcher_times **out, struct lapse_error *error)
{
    struct watcher_times *times = mem_calloc(1, sizeof *times);
    lapse_result result = lapse_ok();
    CHECK(system->n_nodes * per_node <= WATCHERS_MAX);
    times->system = system;
    times->loop = loop;
    times->per_node = per_node;
    times->n_items = n_items;
    times->has_subscribers = has_subscribers;
    times->n_watchers = system->n_nodes * per_node;
    for (uint32_t i = 0; i < times->n_watchers; i++)
        times->told[i] = (struct told){times, mem_calloc(n_items, sizeof(int64_t))};
    for (uint32_t node = 1; node <= system->n_nodes && lapse_is_ok(result); node++)
        result = watcher_times_take_in(times, node, error);
    if (lapse_is_ok(result))
        *out = times;
    else
        watcher_times_close(times);
    return result;
}

lapse_result watcher_times_open(struct system *system, struct bench_loop *loop, uint32_t per_node, uint32_t n_items,
                                struct watcher_times **times, struct lapse_error *error)
{
    return open_all(system, loop, per_node, n_items, false, times, error);
}

lapse_result watcher_times_subscribe(struct system *system, struct bench_loop *loop, uint32_t n_items,
                                     struct watcher_times **times, struct lapse_error *error)
{
    return open_all(system, loop, 1, n_items, system->kind->subscriber_open != NULL, times, error);
}

void watcher_times_close(struct watcher_times *times)
{
    if (times == NULL)
        return;
    for (uint32_t node = 1; node <= times->system->n_nodes; node++)
        watcher_times_leave_out(times, node);
    for (uint32_t i = 0; i < times->n_watchers; i++)
        free(times->told[i].at_ns);
    free(times);
}

/* --- waiting ------------------------------------------------------------------------------------------------------ */

struct look {
    const struct watcher_times *times;
    uint32_t first, n;
    uint64_t events, missing;
};

static bool is_awaited(const struct watcher_times *times, uint32_t watcher)
{
    return times->places[watcher / times->per_node].awaited;
}

static void look(void *arg)
{
    struct look *look = arg;
    const struct watcher_times *times = look->times;
    look->missing = 0;
    look->events = times->events;
    for (uint32_t i = 0; i < times->n_watchers; i++)
        for (uint32_t item = look->first; is_awaited(times, i) && item < look->first + look->n; item++)
            look->missing += times->told[i].at_ns[item] == 0;
}

static void read_event_count(void *arg)
{
    struct look *look = arg;
    look->events = look->times->events;
}

/* Recounts only if enough events have arrived that none may be missing, because counting a million items is slow. */
static void recount_if_due(struct look *now, uint64_t *counted_at)
{
    bench_loop_call(now->times->loop, read_event_count, now);
    if (now->events - *counted_at < now->missing)
        return;
    *counted_at = now->events;
    bench_loop_call(now->times->loop, look, now);
}

lapse_result watcher_times_wait(struct watcher_times *times, uint32_t first, uint32_t n, uint32_t patience_ms,
                                uint64_t *missing, struct lapse_error *error)
{
    struct look now = {.times = times, .first = first, .n = n};
    int64_t since_ns = bench_now_ns(), checked_ns = since_ns;
    lapse_result result = lapse_ok();
    CHECK(first + n <= times->n_items);
    bench_loop_call(times->loop, look, &now);
    uint64_t counted_at = now.events, missing_before = now.missing;
    while (now.missing > 0 && !bench_interrupted() && bench_now_ns() - since_ns < (int64_t)patience_ms * 1000000) {
        bench_pause_ms(POLL_MS);
        recount_if_due(&now, &counted_at);
        if (bench_now_ns() - checked_ns > RECOUNT_INTERVAL_NS) {
            checked_ns = bench_now_ns();
            /* Events of other items don't count. */
            bench_loop_call(times->loop, look, &now);
            counted_at = now.events;
            if (now.missing < missing_before)
                since_ns = checked_ns;
            missing_before = now.missing;
            result = system_check(times->system, error);
            if (!lapse_is_ok(result))
                return result;
        }
    }
    bench_loop_call(times->loop, look, &now);
    *missing = now.missing;
    return bench_interrupted() ? lapse_fail(error, LAPSE_CANCELLED, "interrupted") : result;
}

int64_t watcher_times_first_ns(const struct watcher_times *times, uint32_t item)
{
    int64_t first_ns = 0;
    for (uint32_t i = 0; i < times->n_watchers; i++) {
        int64_t at_ns = times->told[i].at_ns[item];
        if (is_awaited(times, i) && at_ns != 0 && (first_ns == 0 || at_ns < first_ns))
            first_ns = at_ns;
    }
    return first_ns;
}

int64_t watcher_times_last_ns(const struct watcher_times *times, uint32_t item)
{
    int64_t last_ns = 0;
    for (uint32_t i = 0; i < times->n_watchers; i++) {
        int64_t at_ns = times->told[i].at_ns[item];
        if (is_awaited(times, i) && at_ns == 0)
            return 0;
        if (is_awaited(times, i) && at_ns > last_ns)
            last_ns = at_ns;
    }
    return last_ns;
}
