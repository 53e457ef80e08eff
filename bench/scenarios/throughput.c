/* Measures the acknowledged writes per second, and their latency, with a given number of writes in flight.
 *
 * This is a closed loop: each connection to the leader keeps its share of writes in flight, and starts the next when
 * one completes. Half of the writes create items and half end them, as in a store in a steady state. A closed loop
 * shows the system's capacity, whereas --rate in other scenarios shows the latency at a given load. With --preload, M
 * other items exist throughout. */
#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "bench/harness/progress.h"
#include "bench/scenarios/scenario.h"

#define CONNECTIONS 4u
#define ITEMS 1000000u
/* Warm-up time at the start of a run. Writes are measured only afterwards, when connections and caches are warm. */
#define WARM_UP_NS (BENCH_NS_PER_S / 2)
#define DRAIN_MS 30000

struct load;

/* One write in flight. A worker alternately creates an item and ends it. */
struct worker {
    struct load *load;
    struct system_writer *writer;
    uint32_t item;
    bool has_item;
    int64_t start_ns;
};

struct load {
    struct bench *bench;
    struct system_writer *writers[CONNECTIONS];
    struct worker *workers;
    struct bench_gate *gate; /* Opens when the last worker has stopped. */
    uint32_t n_workers;
    uint32_t next_item; /* The next item to create. It wraps around to the first item, which has long since ended. */
    uint64_t acknowledged, cpu_us;
    int64_t begin_ns, warm_ns, end_ns;
    struct samples make, end;
    uint64_t failed;
    struct lapse_error failure;
};

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    (void)error;
    if (settings->in_flight == 0)
        settings->in_flight = 64;
    if (settings->seconds == 0)
        settings->seconds = settings->brief ? 1 : 10;
    return lapse_ok();
}

static void send_next_write(struct worker *worker);

static void on_done(void *arg, const struct lapse_error *error)
{
    struct worker *worker = arg;
    struct load *load = worker->load;
    int64_t now = bench_now_ns();
    /* The worker's writer is being closed, so send no more writes. */
    if (error != NULL && error->code == LAPSE_CANCELLED) {
        bench_gate_step(load->gate);
        return;
    }
    if (error != NULL) {
        if (load->failed++ == 0)
            load->failure = *error;
        worker->has_item = false; /* The next attempt uses another item. */
    } else {
        if (worker->start_ns >= load->warm_ns && now <= load->end_ns)
            samples_add(worker->has_item ? &load->end : &load->make, now - worker->start_ns);
        worker->has_item = !worker->has_item;
        load->acknowledged++;
    }
    send_next_write(worker);
}

static void send_next_write(struct worker *worker)
{
    struct load *load = worker->load;
    const struct system_kind *kind = load->bench->system->kind;
    worker->start_ns = bench_now_ns();
    if (worker->start_ns >= load->end_ns || load->failed > load->n_workers || bench_interrupted()) {
        bench_gate_step(load->gate);
        return;
    }
    if (worker->has_item) {
        kind->item_end(worker->writer, worker->item, on_done, worker);
    } else {
        worker->item = load->next_item;
        load->next_item = (load->next_item + 1) % ITEMS;
        kind->item_make(worker->writer, worker->item, 0, on_done, worker);
    }
}

static void start_workers(void *arg)
{
    struct load *load = arg;
    load->begin_ns = bench_now_ns();
    load->warm_ns = load->begin_ns + (load->bench->settings.brief ? 0 : WARM_UP_NS);
    load->end_ns = load->warm_ns + load->bench->settings.seconds * BENCH_NS_PER_S;
    for (uint32_t i = 0; i < load->n_workers; i++)
        send_next_write(&load->workers[i]);
}

static void record_results(struct load *load)
{
    struct bench_report *report = load->bench->report;
    double seconds = load->bench->settings.seconds;
    size_t n = load->make.n + load->end.n;
    report_value(report, "acknowledged_per_s", "acknowledged writes", "1/s", (double)n / seconds);
    *report_samples(report, "make", "create: until acknowledged") = load->make;
    *report_samples(report, "end", "revoke: until acknowledged") = load->end;
    if (load->failed > 0)
        report_note(report, "%" PRIu64 " writes failed; the first error was: %s", load->failed, load->failure.message);
    if (load->cpu_us > 0 && load->acknowledged > 0)
        report_value(report, "cpu_per_write", "CPU time of all nodes per write", "us",
                     (double)load->cpu_us / (double)load->acknowledged);
}

static lapse_result open_writers(struct load *load, struct lapse_error *error)
{
    const struct system_kind *kind = load->bench->system->kind;
    uint32_t leader = 1;
    lapse_result result = kind->leader(load->bench->system, &leader, error);
    for (uint32_t i = 0; i < CONNECTIONS && lapse_is_ok(result); i++)
        result = kind->writer_open(load->bench->system, load->bench->writers, leader, &load->writers[i], error);
    load->workers = mem_calloc(load->n_workers, sizeof *load->workers);
    for (uint32_t i = 0; i < load->n_workers; i++)
        load->workers[i] = (struct worker){.load = load, .writer = load->writers[i % CONNECTIONS]};
    return result;
}

static lapse_result load_run(struct load *load, struct lapse_error *error)
{
    uint32_t seconds = load->bench->settings.seconds + 1;
    lapse_result result = lapse_ok();
    uint64_t cpu_us = system_cpu_us(load->bench->system);
    bench_gate_expect(load->gate, load->n_workers);
    bench_loop_call(load->bench->writers, start_workers, load);
    for (uint32_t s = 0; !bench_gate_wait(load->gate, 1000) && lapse_is_ok(result); s++) {
        progress("seconds", s, seconds);
        result = system_check(load->bench->system, error);
        if (lapse_is_ok(result) && bench_interrupted())
            result = lapse_fail(error, LAPSE_CANCELLED, "interrupted");
        else if (lapse_is_ok(result) && s > seconds + DRAIN_MS / 1000)
            result = lapse_fail(error, LAPSE_UNAVAILABLE, "writes are no longer acknowledged");
    }
    load->cpu_us = system_cpu_us(load->bench->system) - cpu_us;
    if (lapse_is_ok(result) && load->failed > load->n_workers)
        result = lapse_fail(error, load->failure.code, "writes are failing: %.200s", load->failure.message);
    return result;
}

static lapse_result run_throughput(struct bench *bench, struct lapse_error *error)
{
    const struct bench_settings *settings = &bench->settings;
    struct load load = {.bench = bench, .n_workers = settings->in_flight};
    report_setting(bench->report, "in_flight", settings->in_flight);
    report_setting(bench->report, "connections", CONNECTIONS);
    report_setting(bench->report, "seconds", settings->seconds);
    load.gate = bench_gate_new();
    report_setting(bench->report, "beside", settings->preload);
    lapse_result result = system_reserve(bench->system, ITEMS + settings->preload, error);
    if (lapse_is_ok(result))
        result = system_make_items(bench->system, bench->writers, ITEMS, settings->preload, 0, error);
    if (lapse_is_ok(result))
        result = open_writers(&load, error);
    if (lapse_is_ok(result))
        result = load_run(&load, error);
    /* Closing the writers cancels the writes in flight, so that nothing refers to this stack frame afterwards. */
    for (uint32_t i = 0; i < CONNECTIONS; i++)
        bench->system->kind->writer_close(load.writers[i]);
    record_results(&load);
    bench_gate_free(load.gate);
    free(load.workers);
    return result;
}

const struct scenario scenario_throughput = {
    .name = "throughput",
    .summary = "acknowledged writes per second at a fixed concurrency; half create a grant or key, and half revoke one",
    .flags = "--in-flight --duration --preload",
    .endpoint_flags = "--in-flight --duration --preload",
    .needs = 0,
    .check = validate_settings,
    .run = run_throughput,
};
