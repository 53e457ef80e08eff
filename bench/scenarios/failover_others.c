/* Nobody tells when the fault comes, nor which: so revocations flow for a while, and each time in which they stood still is
 * found afterwards.
 *
 *   revocations  | | | | | | | | | | | | | | | | | | | | | | | |
 *   acknowledged | | | |             |||||| | | | | | |    ||| | |
 *                       |<-- gap -->|                |gap|
 *   who leads    node 2 ............. node 3 ......................
 *
 * Clients and watchers are as in failover.c. A watcher whose node dies goes on at the next one. */
#include "bench/scenarios/failover_others.h"

#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

#include "base/bytes.h"
#include "base/minmax.h"
#include "bench/harness/progress.h"
#include "bench/harness/standstill.h"
#include "bench/harness/watcher_times.h"
#include "bench/harness/writer_pool.h"

#define NS_PER_S 1000000000LL
/* A gap is this many times as long as the usual time between two acknowledgements, and longer than a busy disk's
 * pauses. */
#define GAP_TIMES 4
#define GAP_NS_MIN (20 * 1000000LL)
#define PATIENCE_MS 60000
#define EVENT_PATIENCE_MS 2000
#define LOOK_MS 200
/* At most so many changes of leader, and so many of the longest gaps, get a line of their own. */
#define LEADERS_NOTED 20
#define GAPS_NOTED 10

struct others {
    struct bench *bench;
    struct writer_pool *pool;
    struct watcher_times *times;
    struct writer_pool_write *writes;
    uint32_t n, n_leaders, n_stills;
    int64_t begin_ns;
    struct standstill_item *stills; /* each time in which something waited: from when to when */
    struct samples lengths;         /* theirs */
};

static lapse_result prepare(struct others *o, struct lapse_error *error)
{
    struct bench *bench = o->bench;
    const struct bench_settings *settings = &bench->settings;
    uint64_t n = (uint64_t)settings->rate * settings->seconds;
    if (n > UINT32_MAX / 8)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--seconds and --rate: too many revocations");
    report_setting(bench->report, "seconds", settings->seconds);
    report_setting(bench->report, "rate", settings->rate);
    o->n = (uint32_t)n;
    o->writes = mem_calloc(n, sizeof *o->writes);
    lapse_result result = system_reserve(bench->system, o->n, error);
    if (lapse_is_ok(result))
        result = system_make_items(bench->system, bench->writers, 0, o->n, 0, error);
    if (lapse_is_ok(result))
        result = writer_pool_open(bench->system, bench->writers, &o->pool, error);
    if (lapse_is_ok(result))
        result = watcher_times_open(bench->system, bench->watchers, 1, o->n, &o->times, error);
    return result;
}

static void start(struct others *o)
{
    fprintf(stderr,
            "lapse-bench: %u revocations a second for %u s from now on: kill, freeze or cut off what you like\n",
            o->bench->settings.rate, o->bench->settings.seconds);
    o->begin_ns = bench_now_ns();
    for (uint32_t i = 0; i < o->n; i++)
        o->writes[i] = (struct writer_pool_write){
            .item = i, .due_ns = o->begin_ns + (int64_t)i * NS_PER_S / o->bench->settings.rate};
    writer_pool_send_paced(o->pool, o->writes, o->n);
}

/* Notes who leads while the revocations flow. */
static void look_on(struct others *o)
{
    struct system *system = o->bench->system;
    int64_t end_ns = o->begin_ns + o->bench->settings.seconds * NS_PER_S;
    uint32_t before = 0, leader = 0;
    struct lapse_error ignored; /* nobody leads for a minute: then nothing is acknowledged either */
    while (bench_now_ns() < end_ns && !bench_interrupted()) {
        progress("failover: seconds", (uint64_t)((bench_now_ns() - o->begin_ns) / NS_PER_S),
                 o->bench->settings.seconds);
        if (lapse_is_ok(system->kind->leader(system, &leader, &ignored)) && leader != before) {
            int64_t at_ns = bench_now_ns() - o->begin_ns;
            char what[40];
            (void)snprintf(what, sizeof what, "endpoint %u leads", leader);
            report_moment(o->bench->report, "acknowledgement", at_ns, what);
            if (o->n_leaders++ < LEADERS_NOTED)
                report_note(o->bench->report, "%.1f s: the node at endpoint %u is seen to lead",
                            (double)at_ns / NS_PER_S, leader);
            before = leader;
        }
        bench_pause_ms(LOOK_MS);
    }
}

/* The latest comes first. */
static void on_found(void *arg, int64_t from_ns, int64_t to_ns)
{
    struct others *o = arg;
    o->stills[o->n_stills++] = (struct standstill_item){from_ns, to_ns};
    samples_add(&o->lengths, to_ns - from_ns);
}

/* Without any fault the stream stands still for as long as one write takes: what counts as a gap depends on that. */
static void note_gaps(struct others *o)
{
    struct report *report = o->bench->report;
    struct standstill_item *items = mem_calloc(o->n, sizeof *items);
    uint32_t gaps = 0;
    for (uint32_t i = 0; i < o->n; i++)
        items[i] = (struct standstill_item){o->writes[i].due_ns, o->writes[i].acked_ns};
    o->stills = mem_calloc(o->n, sizeof *o->stills);
    standstill_each(items, o->n, on_found, o);
    int64_t usual_ns = samples_percentile(&o->lengths, 50);
    int64_t least_ns = max_i64(GAP_TIMES * usual_ns, GAP_NS_MIN);
    int64_t noted_ns = o->lengths.n > GAPS_NOTED ? o->lengths.ns[o->lengths.n - GAPS_NOTED] : 0; /* it is sorted now */
    for (uint32_t i = o->n_stills; i > 0; i--) {
        const struct standstill_item *still = &o->stills[i - 1];
        int64_t lasted_ns = still->done_ns - still->due_ns;
        if (lasted_ns < least_ns)
            continue;
        samples_add(report_samples(report, "gap", "a time with revocations due and none acknowledged"), lasted_ns);
        gaps++;
        if (lasted_ns >= noted_ns)
            report_note(report, "%.1f s: nothing was acknowledged for %.0f ms",
                        (double)(still->due_ns - o->begin_ns) / NS_PER_S, (double)lasted_ns / 1e6);
    }
    if (gaps > GAPS_NOTED)
        report_note(report, "... and for less, %u times", gaps - GAPS_NOTED);
    report_value(report, "longest", "longest time with revocations due and none acknowledged", "ms",
                 (double)samples_percentile(&o->lengths, 100) / 1e6);
    samples_free(&o->lengths);
    free(o->stills);
    free(items);
}

static void note_writes(struct others *o)
{
    struct report *report = o->bench->report;
    struct samples *acks = report_samples(report, "ack", "acknowledged to its caller, from when it was due"),
                   *events = report_samples(report, "event", "told to most watchers, from when it was due");
    for (uint32_t i = 0; i < o->n; i++) {
        const struct writer_pool_write *write = &o->writes[i];
        int64_t told_ns = watcher_times_most_ns(o->times, i);
        if (write->acked_ns == 0)
            continue;
        samples_add(acks, write->acked_ns - write->due_ns);
        report_point(report, "acknowledgement", write->due_ns - o->begin_ns, write->acked_ns - write->due_ns);
        if (told_ns != 0) {
            samples_add(events, told_ns - write->due_ns);
            report_point(report, "event", write->due_ns - o->begin_ns, told_ns - write->due_ns);
        }
    }
}

lapse_result failover_others_run(struct bench *bench, struct lapse_error *error)
{
    struct others o = {.bench = bench};
    uint64_t missing = 0;
    lapse_result result = prepare(&o, error);
    if (lapse_is_ok(result)) {
        start(&o);
        look_on(&o);
        result = writer_pool_wait(o.pool, PATIENCE_MS, error);
        if (lapse_is_ok(result))
            result = watcher_times_wait(o.times, 0, o.n, EVENT_PATIENCE_MS, &missing, error);
    }
    writer_pool_close(o.pool); /* until then it may still write to them */
    if (missing > 0)
        report_note(bench->report,
                    "%" PRIu64 " events had not come to a watcher at the end: its node was cut off or hung", missing);
    if (o.begin_ns != 0) {
        note_gaps(&o);
        note_writes(&o);
    }
    watcher_times_close(o.times);
    free(o.writes);
    return result;
}
