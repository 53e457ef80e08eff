/* Measures whether a deadline is kept when the leader dies before it.
 *
 *   items created, ttl 10 s ---- 7 s: kill -9 of the leader ---- 10 s: their deadlines -- events at the other nodes
 *
 * A system whose new leader restarts the TTL extends the items' lifetime. The overrun is measured from (sent + ttl),
 * the earliest possible deadline (see expiry.c).
 *
 * With Lapse, real guards continuously check the items' grants. The last permit is compared with the latest possible
 * deadline (acknowledged + ttl), and must never be later. */
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/minmax.h"
#include "bench/harness/progress.h"
#include "bench/harness/watcher_times.h"
#include "bench/harness/writer_pool.h"
#include "bench/lapse/points.h"
#include "bench/scenarios/scenario.h"

#define ROUNDS 3
#define ITEMS 100
#define TTL_MS 10000
#define TTL_BRIEF_MS 2000
#define TIMEOUT_MS 60000
#define IN_FLIGHT 16
#define POINTS 3
#define CHECK_INTERVAL_NS 200000

struct overrun {
    struct bench *bench;
    struct watcher_times *times;
    struct writer_pool_write *makes;
    int64_t ttl_ms;
    uint32_t first; /* The first item of this round. */

    struct lapse_points *points; /* The enforcement points; NULL for systems other than Lapse. */
    pthread_t checker;
    atomic_bool stop;
    int64_t *permitted_ns; /* Time of the last permit at any point, for each item of this round. */
    uint64_t checks;
};

/* --- the points --------------------------------------------------------------------------------------------------- */

static void *check_continuously(void *arg)
{
    struct overrun *o = arg;
    while (!atomic_load(&o->stop)) {
        for (uint32_t i = 0; i < o->bench->settings.items; i++)
            for (uint32_t point = 0; point < POINTS; point++) {
                /* Read the time before the check, so that the permit is no earlier than this time. */
                int64_t now_ns = bench_now_ns();
                if (lapse_points_check(o->points, point, o->first + i))
                    o->permitted_ns[i] = now_ns;
                o->checks++;
            }
        (void)nanosleep(&(struct timespec){0, CHECK_INTERVAL_NS}, NULL);
    }
    return NULL;
}

static void checker_start(struct overrun *o)
{
    if (o->points == NULL)
        return;
    memset(o->permitted_ns, 0, o->bench->settings.items * sizeof *o->permitted_ns);
    atomic_store(&o->stop, false);
    CHECK(pthread_create(&o->checker, NULL, check_continuously, o) == 0);
}

static void checker_stop(struct overrun *o)
{
    if (o->points == NULL)
        return;
    atomic_store(&o->stop, true);
    CHECK(pthread_join(o->checker, NULL) == 0);
}

/* --- one round ---------------------------------------------------------------------------------------------------- */

static void pause_until(int64_t at_ns)
{
    int64_t left_ns;
    while ((left_ns = at_ns - bench_now_ns()) > 0 && !bench_interrupted()) {
        int64_t step_ns = min_i64(left_ns, 100000000);
        (void)nanosleep(&(struct timespec){0, step_ns}, NULL);
    }
}

static lapse_result create_items(struct overrun *o, struct lapse_error *error)
{
    struct writer_pool *pool = NULL;
    uint32_t n = o->bench->settings.items;
    lapse_result result = writer_pool_open(o->bench->system, o->bench->writers, &pool, error);
    if (!lapse_is_ok(result))
        return result;
    for (uint32_t i = 0; i < n; i++)
        o->makes[i] = (struct writer_pool_write){.item = o->first + i, .verb = WRITER_POOL_MAKE, .ttl_ms = o->ttl_ms};
    writer_pool_send_closed(pool, o->makes, n, IN_FLIGHT, NULL, NULL);
    result = writer_pool_wait(pool, TIMEOUT_MS, error);
    (void)writer_pool_stop(pool);
    writer_pool_close(pool);
    return result;
}

static void note_item(struct overrun *o, uint32_t i)
{
    struct bench_report *report = o->bench->report;
    const struct writer_pool_write *write = &o->makes[i];
    int64_t event_ns = watcher_times_last_ns(o->times, write->item), ttl_ns = o->ttl_ms * 1000000;
    if (event_ns != 0)
        samples_add(report_samples(report, "outlived", "from the deadline to the event at the last surviving watcher"),
                    event_ns - (write->sent_ns + ttl_ns));
    if (o->points != NULL && o->permitted_ns[i] != 0)
        samples_add(report_samples(report, "last_permit", "last permit at any point, after the latest deadline"),
                    o->permitted_ns[i] - (write->acked_ns + ttl_ns));
}

static lapse_result round_wait(struct overrun *o, struct lapse_error *error)
{
    uint64_t missing = 0;
    uint32_t n = o->bench->settings.items;
    pause_until(o->makes[0].sent_ns + o->ttl_ms * 1000000);
    lapse_result result = watcher_times_wait(o->times, o->first, n, TIMEOUT_MS, &missing, error);
    if (missing > 0)
        report_note(o->bench->report, "%" PRIu64 " events were not delivered within %d s of the deadline", missing,
                    TIMEOUT_MS / 1000);
    return result;
}

static lapse_result one_round(struct overrun *o, struct lapse_error *error)
{
    struct system *system = o->bench->system;
    uint32_t leader = 0;
    lapse_result result = create_items(o, error);
    if (!lapse_is_ok(result))
        return result;
    checker_start(o);
    pause_until(o->makes[0].sent_ns + o->ttl_ms * 700000);
    result = system->kind->leader(system, &leader, error);
    if (lapse_is_ok(result)) {
        process_kill(&system->nodes[leader - 1]);
        watcher_times_leave_out(o->times, leader);
        result = round_wait(o, error);
    }
    checker_stop(o);
    for (uint32_t i = 0; i < o->bench->settings.items; i++)
        note_item(o, i);
    o->first += o->bench->settings.items;
    if (lapse_is_ok(result))
        result = system->kind->restart(system, leader, error);
    return lapse_is_ok(result) ? watcher_times_take_in(o->times, leader, error) : result;
}

/* --- The scenario ------------------------------------------------------------------------------------------------- */

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    settings->rounds = settings->rounds > 0 ? settings->rounds : settings->brief ? 1 : ROUNDS;
    settings->items = settings->items > 0 ? settings->items : settings->brief ? 10 : ITEMS;
    if (settings->items > 1000 || (uint64_t)settings->items * settings->rounds > 10000000)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--items must be at most 1000 for overrun");
    return lapse_ok();
}

static lapse_result prepare_overrun(struct overrun *o, struct lapse_error *error)
{
    struct bench *bench = o->bench;
    const struct system_kind *kind = bench->system->kind;
    int64_t step = kind->ttl_ms_step > 0 ? kind->ttl_ms_step : 1;
    uint32_t total = bench->settings.items * bench->settings.rounds;
    o->ttl_ms = max_i64(bench->settings.brief ? TTL_BRIEF_MS : TTL_MS, kind->ttl_ms_min);
    o->ttl_ms = (o->ttl_ms + step - 1) / step * step;
    report_setting(bench->report, "items", bench->settings.items);
    report_setting(bench->report, "rounds", bench->settings.rounds);
    report_setting(bench->report, "ttl_ms", o->ttl_ms);
    o->makes = mem_calloc(bench->settings.items, sizeof *o->makes);
    o->permitted_ns = mem_calloc(bench->settings.items, sizeof *o->permitted_ns);
    lapse_result result = system_reserve(bench->system, total, error);
    if (lapse_is_ok(result))
        result = watcher_times_open(bench->system, bench->watchers, 1, total, &o->times, error);
    if (lapse_is_ok(result) && strcmp(kind->name, "lapse") == 0)
        result = lapse_points_open(bench->system, &(struct lapse_points_options){.n = POINTS}, &o->points, error);
    return result;
}

static void note_permits(struct overrun *o)
{
    struct bench_report *report = o->bench->report;
    struct samples *last = report_samples(report, "last_permit", "last permit at any point, after the latest deadline");
    uint64_t late = 0;
    for (size_t i = 0; i < last->n; i++)
        late += last->ns[i] > 0;
    report_value(report, "permits_after_deadline", "items that a point permitted after the deadline", "", (double)late);
    report_value(report, "permit_checks", "access checks at the enforcement points", "", (double)o->checks);
}

static lapse_result run_overrun(struct bench *bench, struct lapse_error *error)
{
    struct overrun o = {.bench = bench};
    lapse_result result = prepare_overrun(&o, error);
    for (uint32_t i = 0; i < bench->settings.rounds && lapse_is_ok(result); i++) {
        progress("overrun: rounds", i, bench->settings.rounds);
        result = bench_interrupted() ? lapse_fail(error, LAPSE_CANCELLED, "interrupted") : one_round(&o, error);
    }
    if (o.points != NULL)
        note_permits(&o);
    lapse_points_close(o.points);
    watcher_times_close(o.times);
    free(o.makes);
    free(o.permitted_ns);
    return result;
}

const struct scenario scenario_overrun = {
    .name = "overrun",
    .summary = "how long a grant or key outlives its deadline if the leader is killed just before the deadline",
    .flags = "--items --rounds",
    .needs = NEEDS_EXPIRY | NEEDS_THREE_NODES,
    .check = validate_settings,
    .run = run_overrun,
};
