/* Measures the time from a revocation request until every watcher has received it.
 *
 * One connection to the leader ends items. The watchers, each with its own connection, are spread over the nodes. With
 * --until received or enforced, there is one real guard per node, and the acknowledgement confirms that every
 * enforcement point denies the access. */
#include <string.h>

#include "bench/lapse/cluster.h"
#include "bench/lapse/parts.h"
#include "bench/lapse/points.h"
#include "bench/scenarios/scenario.h"
#include "bench/scenarios/propagation.h"
#include "bench/scenarios/steady.h"

/* Maximum duration of the background writes, at the requested rate. */
#define BACKGROUND_S_MAX 300u
#define BACKGROUND_ITEMS_MAX 2000000u
/* With fewer watchers, other allocations of the nodes dominate the memory per watcher. */
#define MEMORY_WATCHERS_MIN 100u

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    if (settings->subscribers == 0)
        settings->subscribers = 3;
    if (settings->writes == 0)
        settings->writes = settings->brief ? 20 : 500;
    if (!settings->has_warmup)
        settings->warmup = settings->brief ? 2 : 20;
    if (settings->warmup + settings->writes > 2000000)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many writes: the limit is 2000000");
    return lapse_ok();
}

static uint32_t background_items(const struct bench_settings *settings)
{
    uint64_t n = (uint64_t)settings->background * BACKGROUND_S_MAX;
    return n < BACKGROUND_ITEMS_MAX ? (uint32_t)n : BACKGROUND_ITEMS_MAX;
}

static void note_settings(const struct bench *bench)
{
    const struct bench_settings *settings = &bench->settings;
    report_setting(bench->report, "subscribers", settings->subscribers);
    report_setting(bench->report, "writes", settings->writes);
    report_setting(bench->report, "warmup", settings->warmup);
    if (settings->rate > 0)
        report_setting(bench->report, "rate", settings->rate);
    if (settings->background > 0)
        report_setting(bench->report, "background", settings->background);
    if (settings->wait != NULL)
        report_setting_text(bench->report, "wait", settings->wait);
}

static lapse_result create_items(struct bench *bench, struct lapse_error *error)
{
    uint32_t n = bench->settings.warmup + bench->settings.writes;
    bench->system->quiet_from = n;
    lapse_result result = system_reserve(bench->system, n + background_items(&bench->settings), error);
    return lapse_is_ok(result) ? system_make_items(bench->system, bench->writers, 0, n, 0, error) : result;
}

/* Starts the guards that --until requires. That flag applies only to Lapse. */
static lapse_result points_open(struct bench *bench, struct lapse_points **points, struct lapse_error *error)
{
    const char *wait = bench->settings.wait;
    if (wait == NULL || strcmp(wait, "committed") == 0)
        return lapse_ok();
    cluster_set_wait(bench->system, strcmp(wait, "received") == 0 ? LAPSE_WAIT_RECEIVED : LAPSE_WAIT_ENFORCED);
    return lapse_points_open(bench->system, &(struct lapse_points_options){.n = bench->system->n_nodes}, points, error);
}

/* Returns the resident memory of all nodes, or 0 for a running cluster. */
static uint64_t sum_resident_bytes(const struct system *system)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < system->n_nodes; i++)
        sum += process_resident(&system->nodes[i]);
    return sum;
}

/* Reports the growth of the nodes' memory since `before`, divided by the number of watchers. */
static void note_watcher_memory(struct bench *bench, uint64_t before)
{
    uint64_t after = sum_resident_bytes(bench->system);
    if (bench->settings.subscribers >= MEMORY_WATCHERS_MIN && after > before)
        report_value(bench->report, "connection_bytes", "resident memory of the nodes per watcher", "bytes",
                     (double)(after - before) / bench->settings.subscribers);
}

static lapse_result measure_revocations(struct bench *bench, uint32_t leader, struct lapse_error *error)
{
    const struct bench_settings *settings = &bench->settings;
    const struct propagation_options options = {leader, settings->subscribers, settings->warmup, settings->writes,
                                                settings->rate};
    const struct steady_options others = {leader, settings->warmup + settings->writes, background_items(settings),
                                          settings->background};
    struct propagation *propagation = NULL;
    struct steady *steady = NULL;
    uint64_t failed = 0, resident = sum_resident_bytes(bench->system);
    lapse_result result = propagation_open(bench, &options, &propagation, error);
    if (lapse_is_ok(result))
        note_watcher_memory(bench, resident);
    if (lapse_is_ok(result) && settings->background > 0)
        result = steady_start(bench->system, bench->writers, &others, &steady, error);
    if (lapse_is_ok(result)) {
        struct parts *parts = parts_begin(bench->system);
        result = propagation_run(propagation, error);
        parts_end(parts, bench->report);
    }
    if (steady != NULL)
        steady_stop(steady, report_samples(bench->report, "background", "latency of other writes"), &failed);
    if (failed > 0)
        report_note(bench->report, "%llu other writes failed", (unsigned long long)failed);
    propagation_close(propagation);
    return result;
}

static lapse_result run_revocation(struct bench *bench, struct lapse_error *error)
{
    struct lapse_points *points = NULL;
    uint32_t leader = 1;
    note_settings(bench);
    lapse_result result = create_items(bench, error);
    if (lapse_is_ok(result))
        result = points_open(bench, &points, error);
    if (lapse_is_ok(result))
        result = bench->system->kind->leader(bench->system, &leader, error);
    if (lapse_is_ok(result))
        result = measure_revocations(bench, leader, error);
    lapse_points_close(points);
    return result;
}

const struct scenario scenario_revocation = {
    .name = "revocation",
    .summary = "time from a revocation to its acknowledgement, and to the first, median and last watcher",
    .flags = "--subscribers --writes --warmup --rate --background --until",
    .endpoint_flags = "--subscribers --writes --warmup --rate --background --until --metrics",
    .check = validate_settings,
    .run = run_revocation,
};
