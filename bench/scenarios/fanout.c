/* Measures many watchers, each with its own connection: the time until the last watcher receives an event, the
 * resulting delay of other writes, and a node's memory per connection.
 *
 * Items are ended one after another, and all watchers receive each event. Meanwhile a second connection writes at a
 * fixed rate, so some of its writes coincide with the fan-out. The resident memory of the nodes' processes is read
 * before the first watcher opens and after the last. */
#include <inttypes.h>
#include <time.h>

#include "bench/scenarios/scenario.h"
#include "bench/scenarios/propagation.h"
#include "bench/scenarios/steady.h"

#define BACKGROUND_RATE 50u
#define BACKGROUND_ITEMS 100000u

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    (void)error;
    if (settings->subscribers == 0)
        settings->subscribers = settings->brief ? 30 : 3000;
    if (settings->writes == 0)
        settings->writes = settings->brief ? 10 : 100;
    if (!settings->has_warmup)
        settings->warmup = settings->brief ? 2 : 10;
    if (settings->background == 0)
        settings->background = BACKGROUND_RATE;
    return lapse_ok();
}

static uint64_t sum_resident_bytes(const struct bench *bench)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < bench->system->n_nodes; i++)
        sum += process_resident(&bench->system->nodes[i]);
    return sum;
}

static void note_memory(struct bench *bench, uint64_t before)
{
    uint64_t after = sum_resident_bytes(bench);
    double n = bench->settings.subscribers;
    if (before > 0 && after > before)
        report_value(bench->report, "connection_bytes", "resident memory of the nodes per connection", "bytes",
                     (double)(after - before) / n);
}

static void note_thread_cpu(void *arg)
{
    struct timespec used;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    *(uint64_t *)arg = (uint64_t)used.tv_sec * 1000000 + (uint64_t)used.tv_nsec / 1000;
}

/* Reads the CPU time used so far by the nodes, and by the thread that reads for all watchers. */
static void cpu_used(const struct bench *bench, uint64_t us[2])
{
    us[0] = 0;
    for (uint32_t i = 0; i < bench->system->n_nodes; i++)
        us[0] += process_cpu_us(&bench->system->nodes[i]);
    bench_loop_call(bench->watchers, note_thread_cpu, &us[1]);
}

/* Reports the CPU time per delivery, for capacity planning (docs/operations/topology.md). */
static void note_cpu(struct bench *bench, const uint64_t before[2])
{
    uint64_t after[2];
    double deliveries = (double)bench->settings.subscribers * (bench->settings.warmup + bench->settings.writes);
    cpu_used(bench, after);
    report_value(bench->report, "node_cpu_us", "CPU time of the nodes per delivery", "us",
                 (double)(after[0] - before[0]) / deliveries);
    report_value(bench->report, "watcher_cpu_us", "CPU time of the reader per delivery", "us",
                 (double)(after[1] - before[1]) / deliveries);
}

static lapse_result measure_fanout(struct bench *bench, uint32_t leader, struct lapse_error *error)
{
    const struct bench_settings *settings = &bench->settings;
    uint32_t n = settings->warmup + settings->writes;
    const struct propagation_options options = {leader, settings->subscribers, settings->warmup, settings->writes,
                                                settings->rate};
    const struct steady_options others = {leader, n, BACKGROUND_ITEMS, settings->background};
    struct propagation *propagation = NULL;
    struct steady *steady = NULL;
    uint64_t failed = 0, before = sum_resident_bytes(bench), cpu[2];
    lapse_result result = propagation_open(bench, &options, &propagation, error);
    if (lapse_is_ok(result)) {
        note_memory(bench, before);
        result = steady_start(bench->system, bench->writers, &others, &steady, error);
    }
    if (lapse_is_ok(result)) {
        cpu_used(bench, cpu);
        result = propagation_run(propagation, error);
        note_cpu(bench, cpu);
    }
    if (steady != NULL)
        steady_stop(steady, report_samples(bench->report, "other_ack", "latency of concurrent writes"), &failed);
    if (failed > 0)
        report_note(bench->report, "%" PRIu64 " of the concurrent writes failed", failed);
    propagation_close(propagation);
    return result;
}

static lapse_result run_fanout(struct bench *bench, struct lapse_error *error)
{
    const struct bench_settings *settings = &bench->settings;
    uint32_t n = settings->warmup + settings->writes, leader = 1;
    report_setting(bench->report, "subscribers", settings->subscribers);
    report_setting(bench->report, "writes", settings->writes);
    report_setting(bench->report, "background", settings->background);
    bench->system->quiet_from = n;
    lapse_result result = system_reserve(bench->system, n + BACKGROUND_ITEMS, error);
    if (lapse_is_ok(result))
        result = system_make_items(bench->system, bench->writers, 0, n, 0, error);
    if (lapse_is_ok(result))
        result = bench->system->kind->leader(bench->system, &leader, error);
    return lapse_is_ok(result) ? measure_fanout(bench, leader, error) : result;
}

const struct scenario scenario_fanout = {
    .name = "fanout",
    .summary = "delivery time to thousands of watchers, latency of concurrent writes, and memory per connection",
    .flags = "--subscribers --writes --warmup --rate --background",
    .endpoint_flags = "--subscribers --writes --warmup --rate --background",
    .check = validate_settings,
    .run = run_fanout,
};
