/* Measures how long after a deadline its event arrives.
 *
 *   item_make(ttl) sent ------- acknowledged ---------------------- deadline ---- event at the last watcher
 *     |<------------------ ttl ----------------->|<--- "lateness" ----------------------->|
 *                        |<------------------ ttl ----------------->|<- "lateness_least" ->|
 *
 * No system reports its deadline by this machine's clock. The deadline is between (sent + ttl) and (acknowledged +
 * ttl), so the true lateness is between the two figures. The larger figure, `lateness`, is used for comparisons.
 *
 * There are two phases:
 * - Single deadlines, one at a time, at random phases of the system's expiry timer.
 * - A burst of N items whose deadlines are spread evenly over one second. For systems with whole-second TTLs, they are
 *   spread as evenly as the items were created. Other writes start at a fixed rate, and their latency before and during
 *   the burst shows its cost to other clients.
 *
 * With --preload, both phases run alongside M other items with distant deadlines. */
#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

#include "base/bytes.h"
#include "base/minmax.h"
#include "bench/harness/progress.h"
#include "bench/harness/watcher_times.h"
#include "bench/harness/writer_pool.h"
#include "bench/scenarios/scenario.h"

#define ROUNDS 30
#define ITEMS 10000
#define RATE 100
#define IN_FLIGHT 64
#define SINGLE_TTL_MS 300
#define FAR_MS 3600000
#define TIMEOUT_MS 60000
/* How long to wait for an expiry event. */
#define EVENT_TIMEOUT_MS 120000
#define WINDOW_NS 1000000000LL
/* Maximum duration of the background writes during a burst of expiries. */
#define WRITES_S 300
/* Safety factor and additional margin for the estimated time to create the burst's items. */
#define SLOWER 2
#define SPARE_MS 1500
#define PILOT_MIN 100u
#define PILOT_MAX 50000u

struct expiry {
    struct bench *bench;
    struct watcher_times *times;
    struct writer_pool *pool, *others; /* Writers for the burst of expiring items, and for the background writes. */
    uint32_t next;                     /* The next item's number. */
    int64_t window_ns;                 /* Start of the time window that contains the deadlines of the burst's items. */
    uint32_t first, n;                 /* The burst's items. */
    uint32_t created_late; /* Number of items that were created too late to expire within the burst's time window. */
    /* The write that creates an item for the single-deadline phase. The pool may access it until the pool is closed. */
    struct writer_pool_write alone;
    struct writer_pool_write *makes, *writes;
    uint32_t n_writes;
    uint64_t random;
};

/* --- deadlines ---------------------------------------------------------------------------------------------------- */

/* Returns the shortest TTL of at least `ms` that the system accepts. */
static int64_t ttl_allowed(const struct system_kind *kind, int64_t ms)
{
    int64_t step = kind->ttl_ms_step > 0 ? kind->ttl_ms_step : 1;
    ms = max_i64(ms, kind->ttl_ms_min);
    return (ms + step - 1) / step * step;
}

static void note_lateness(struct expiry *x, const char *prefix, const struct writer_pool_write *make)
{
    struct bench_report *report = x->bench->report;
    char name[64], what[80];
    int64_t last_ns = watcher_times_last_ns(x->times, make->item), ttl_ns = make->ttl_ms * 1000000;
    if (last_ns == 0 || make->acked_ns == 0)
        return;
    snprintf(name, sizeof name, "%s_lateness", prefix);
    snprintf(what, sizeof what, "%s: delay of the event at the last watcher, after send time + TTL", prefix);
    samples_add(report_samples(report, name, what), last_ns - (make->sent_ns + ttl_ns));
    snprintf(name, sizeof name, "%s_lateness_least", prefix);
    samples_add(report_samples(report, name, "... after acknowledgement time + TTL"),
                last_ns - (make->acked_ns + ttl_ns));
}

static lapse_result events_wait(struct expiry *x, uint32_t first, uint32_t n, struct lapse_error *error)
{
    uint64_t missing;
    lapse_result result = watcher_times_wait(x->times, first, n, EVENT_TIMEOUT_MS, &missing, error);
    if (lapse_is_ok(result) && missing > 0)
        report_note(x->bench->report,
                    "%" PRIu64 " of %" PRIu64 " events were not delivered, and none arrived for %d s. A watcher that "
                    "lags too far receives the current state instead, or nothing",
                    missing, (uint64_t)n * x->bench->system->n_nodes, EVENT_TIMEOUT_MS / 1000);
    return result;
}

/* --- Single deadlines --------------------------------------------------------------------------------------------- */

static lapse_result measure_single(struct expiry *x, struct lapse_error *error)
{
    struct writer_pool_write *make = &x->alone;
    *make = (struct writer_pool_write){
        .item = x->next++, .verb = WRITER_POOL_MAKE, .ttl_ms = ttl_allowed(x->bench->system->kind, SINGLE_TTL_MS)};
    x->random ^= x->random << 13;
    x->random ^= x->random >> 7;
    x->random ^= x->random << 17;
    bench_pause_ms((uint32_t)(x->random >> 32) % 500);
    writer_pool_send_closed(x->pool, make, 1, 1, NULL, NULL);
    lapse_result result = writer_pool_wait(x->pool, TIMEOUT_MS, error);
    if (lapse_is_ok(result))
        result = events_wait(x, make->item, 1, error);
    if (lapse_is_ok(result))
        note_lateness(x, "single", make);
    return result;
}

static lapse_result measure_singles(struct expiry *x, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < x->bench->settings.rounds && lapse_is_ok(result); i++) {
        progress("expiry: single deadlines", i, x->bench->settings.rounds);
        result = bench_interrupted() ? lapse_fail(error, LAPSE_CANCELLED, "interrupted") : measure_single(x, error);
    }
    return result;
}

/* --- The burst ---------------------------------------------------------------------------------------------------- */

/* Sets the TTL that puts an item's deadline into the window. It runs on the writers' loop, just before the item is
 * created. */
static void set_ttl_for_window(void *arg, struct writer_pool_write *make)
{
    struct expiry *x = arg;
    const struct system_kind *kind = x->bench->system->kind;
    int64_t now_ns = bench_now_ns();
    int64_t target_ns = x->window_ns + (int64_t)((double)(make->item - x->first) / x->n * WINDOW_NS);
    if (kind->ttl_ms_step > 1)
        target_ns = x->window_ns;
    make->ttl_ms = ttl_allowed(kind, (target_ns - now_ns + 999999) / 1000000);
    x->created_late += now_ns + make->ttl_ms * 1000000 >= x->window_ns + 2 * WINDOW_NS;
}

static uint32_t pilot_items(const struct expiry *x)
{
    uint32_t n = x->n / 10;
    return n < PILOT_MIN ? PILOT_MIN : n > PILOT_MAX ? PILOT_MAX : n;
}

/* Creates items with distant deadlines, to measure the system's creation rate. */
static lapse_result measure_creation_rate(struct expiry *x, double *per_s, struct lapse_error *error)
{
    uint32_t n = pilot_items(x);
    struct writer_pool_write *writes = mem_calloc(n, sizeof *writes);
    for (uint32_t i = 0; i < n; i++)
        writes[i] = (struct writer_pool_write){.item = x->next++, .verb = WRITER_POOL_MAKE, .ttl_ms = FAR_MS};
    int64_t begin_ns = bench_now_ns();
    writer_pool_send_closed(x->pool, writes, n, IN_FLIGHT, NULL, NULL);
    lapse_result result = writer_pool_wait(x->pool, TIMEOUT_MS, error);
    *per_s = n * 1e9 / (double)(bench_now_ns() - begin_ns);
    free(writes);
    return result;
}

static lapse_result create_burst(struct expiry *x, struct lapse_error *error)
{
    const struct bench *bench = x->bench;
    double per_s = 0;
    lapse_result result = measure_creation_rate(x, &per_s, error);
    if (!lapse_is_ok(result))
        return result;
    x->first = x->next;
    x->next += x->n;
    for (uint32_t i = 0; i < x->n; i++)
        x->makes[i] = (struct writer_pool_write){.item = x->first + i, .verb = WRITER_POOL_MAKE};
    int64_t making_ns = (int64_t)(SLOWER * 1e9 * x->n / per_s);
    x->window_ns = bench_now_ns() + making_ns + (ttl_allowed(bench->system->kind, 1) + SPARE_MS) * 1000000;
    writer_pool_send_closed(x->pool, x->makes, x->n, IN_FLIGHT, set_ttl_for_window, x);
    return writer_pool_wait(x->pool, TIMEOUT_MS, error);
}

static void others_start(struct expiry *x)
{
    int64_t begin_ns = bench_now_ns() + 10000000;
    for (uint32_t i = 0; i < x->n_writes; i++)
        x->writes[i] =
            (struct writer_pool_write){.item = x->next + i,
                                       .verb = WRITER_POOL_MAKE,
                                       .ttl_ms = FAR_MS,
                                       .due_ns = begin_ns + (int64_t)i * 1000000000 / x->bench->settings.rate};
    x->next += x->n_writes;
    writer_pool_send_paced(x->others, x->writes, x->n_writes);
}

static void note_other(struct expiry *x, const struct writer_pool_write *write, int64_t end_ns)
{
    struct bench_report *report = x->bench->report;
    int64_t latency_ns = write->acked_ns - write->due_ns;
    if (write->acked_ns == 0)
        return;
    report_point(report, "other_writes", write->due_ns - x->window_ns, latency_ns);
    if (write->acked_ns < x->window_ns)
        samples_add(report_samples(report, "writes_before", "latency of other writes before the deadlines"),
                    latency_ns);
    else if (write->due_ns < end_ns)
        samples_add(report_samples(report, "writes_during", "... while the items expire"), latency_ns);
}

static void note_burst(struct expiry *x, uint32_t n_others)
{
    struct bench_report *report = x->bench->report;
    int64_t end_ns = x->window_ns + WINDOW_NS;
    for (uint32_t i = 0; i < x->n; i++) {
        int64_t last_ns = watcher_times_last_ns(x->times, x->makes[i].item);
        end_ns = max_i64(last_ns, end_ns);
        note_lateness(x, "burst", &x->makes[i]);
    }
    for (uint32_t i = 0; i < n_others; i++)
        note_other(x, &x->writes[i], end_ns);
    report_moment(report, "other_writes", 0, "first deadline");
    report_moment(report, "other_writes", end_ns - x->window_ns, "last event");
    report_value(report, "burst_took", "from the first deadline to the last event", "s",
                 (double)(end_ns - x->window_ns) / 1e9);
    if (x->created_late > 0)
        report_note(report,
                    "%u grants or keys were created too late, so their deadlines fell after the measured window",
                    x->created_late);
}

/* Returns a metric, or 0 if the system does not report it. */
static double read_metric(struct expiry *x, uint32_t node, const char *name)
{
    struct system *system = x->bench->system;
    struct lapse_error ignored;
    double value = 0;
    if (system->kind->metric != NULL && !lapse_is_ok(system->kind->metric(system, node, name, &value, &ignored)))
        value = 0;
    return value;
}

static void note_metrics(struct expiry *x, double term_before)
{
    struct system *system = x->bench->system;
    double longest = 0, term = read_metric(x, 1, "elections");
    for (uint32_t node = 1; node <= system->n_nodes; node++) {
        double us = read_metric(x, node, "loop_us_max");
        longest = us > longest ? us : longest;
    }
    if (term > 0)
        report_value(x->bench->report, "elections", "elections during the burst", "", term - term_before);
    if (longest > 0)
        report_value(x->bench->report, "loop_max", "upper bound for one iteration of a node's core loop", "ms",
                     longest / 1000);
}

static lapse_result measure_burst(struct expiry *x, struct lapse_error *error)
{
    double term_before = read_metric(x, 1, "elections");
    progress("expiry: creating items", 0, x->n);
    lapse_result result = create_burst(x, error);
    if (!lapse_is_ok(result))
        return result;
    int64_t calm_ns = x->window_ns - bench_now_ns() - 2 * WINDOW_NS;
    if (calm_ns > 0)
        bench_pause_ms((uint32_t)(calm_ns / 1000000));
    progress("expiry: deadlines", 0, x->n);
    others_start(x);
    result = events_wait(x, x->first, x->n, error);
    if (lapse_is_ok(result))
        bench_pause_ms(200);
    uint32_t n_others = writer_pool_stop(x->others);
    if (lapse_is_ok(result))
        result = writer_pool_wait(x->others, TIMEOUT_MS, error);
    note_burst(x, n_others);
    note_metrics(x, term_before);
    return result;
}

/* --- The scenario ------------------------------------------------------------------------------------------------- */

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    bool both = settings->rounds == 0 && settings->items == 0;
    if (both) {
        settings->rounds = settings->brief ? 2 : ROUNDS;
        settings->items = settings->brief ? 100 : ITEMS;
    }
    if (settings->items == 0 && settings->rate > 0)
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "--rate applies only to a burst of expiring grants or keys: set the size of the burst with --items");
    settings->rate = settings->rate > 0 ? settings->rate : RATE;
    if (settings->rate > 10000)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--rate must be at most 10000 for expiry");
    if ((uint64_t)settings->items + settings->preload > 10000000)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the sum of --items and --preload must be at most 10000000");
    return lapse_ok();
}

static lapse_result prepare_expiry(struct expiry *x, struct lapse_error *error)
{
    struct bench *bench = x->bench;
    const struct bench_settings *settings = &bench->settings;
    report_setting(bench->report, "rounds", settings->rounds);
    report_setting(bench->report, "items", settings->items);
    report_setting(bench->report, "beside", settings->preload);
    report_setting(bench->report, "rate", settings->rate);
    x->n = settings->items;
    x->n_writes = settings->items > 0 ? settings->rate * WRITES_S : 0;
    uint32_t total = settings->preload + settings->rounds + PILOT_MAX + x->n + x->n_writes;
    x->makes = mem_calloc(x->n + 1, sizeof *x->makes);
    x->writes = mem_calloc(x->n_writes + 1, sizeof *x->writes);
    lapse_result result = system_reserve(bench->system, total, error);
    if (lapse_is_ok(result))
        result = system_make_items(bench->system, bench->writers, 0, settings->preload, FAR_MS, error);
    x->next = settings->preload;
    if (lapse_is_ok(result))
        result = watcher_times_open(bench->system, bench->watchers, total, &x->times, error);
    if (lapse_is_ok(result))
        result = writer_pool_open(bench->system, bench->writers, &x->pool, error);
    return lapse_is_ok(result) ? writer_pool_open(bench->system, bench->writers, &x->others, error) : result;
}

static lapse_result run_expiry(struct bench *bench, struct lapse_error *error)
{
    struct expiry x = {.bench = bench, .random = 88172645463325252ULL};
    lapse_result result = prepare_expiry(&x, error);
    if (lapse_is_ok(result))
        result = measure_singles(&x, error);
    if (lapse_is_ok(result) && x.n > 0)
        result = measure_burst(&x, error);
    writer_pool_close(x.others);
    writer_pool_close(x.pool);
    watcher_times_close(x.times);
    free(x.makes);
    free(x.writes);
    return result;
}

const struct scenario scenario_expiry = {
    .name = "expiry",
    .summary = "delay from a deadline to its expiry event, for single deadlines and for many in one second",
    .flags = "--rounds --items --preload --rate",
    .endpoint_flags = "--rounds --items --preload --rate",
    .needs = NEEDS_EXPIRY,
    .check = validate_settings,
    .run = run_expiry,
};
