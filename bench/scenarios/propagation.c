#include "bench/scenarios/propagation.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "bench/harness/pacer.h"
#include "bench/harness/progress.h"
#include "bench/harness/writer_pool.h"

#define TIMEOUT_MS 30000
#define POLL_MS 500
/* Timeouts in a running cluster: how long to wait for any write to be acknowledged, and for a watcher to receive an
 * event. */
#define ACK_TIMEOUT_MS 60000
#define EVENT_TIMEOUT_MS 2000

/* The timestamps of one item's end. Each loop writes its own members. The scenario reads them when the gate has opened
 * or both loops are idle. */
struct propagationing {
    struct propagation *propagation;
    int64_t start_ns, ack_ns; /* Written by the writers' loop. */
    /* When the first, the median and the last watcher received the event; 0 until then. The watchers' loop writes
     * them. */
    int64_t first_ns, median_ns, last_ns;
    uint32_t deliveries;
};

struct propagation {
    struct bench *bench;
    struct propagation_options options;
    struct system_writer *writer;
    struct system_watcher *watchers;
    struct propagationing *items;
    uint32_t n;
    /* Counts two steps per item: the acknowledgement, and the last watcher's event. Without watchers, it counts only
     * the acknowledgement. */
    struct bench_gate *gate;
    struct pacer *pacer;
    uint32_t next; /* The next item to start. */
    int64_t begin_ns;
    _Atomic uint64_t strays;
    struct lapse_error refusal; /* Written by the writers' loop; LAPSE_OK if there is no error. */
    _Atomic bool refused;

    /* With a running cluster, the next members are used instead of the writer and the gate. */
    bool others;
    struct writer_pool *pool;
    struct writer_pool_write *writes;
};

/* --- loops -------------------------------------------------------------------------------------------------------- */

static void on_gone(void *arg, uint32_t item)
{
    struct propagation *propagation = arg;
    if (item >= propagation->n) {
        atomic_fetch_add(&propagation->strays, 1);
        return;
    }
    struct propagationing *one = &propagation->items[item];
    uint32_t watchers = propagation->options.watchers, deliveries = ++one->deliveries;
    int64_t now = bench_now_ns();
    if (deliveries == 1)
        one->first_ns = now;
    if (deliveries == (watchers + 1) / 2)
        one->median_ns = now;
    if (deliveries == watchers) {
        one->last_ns = now;
        if (!propagation->others)
            bench_gate_step(propagation->gate);
    } else if (deliveries > watchers) {
        atomic_fetch_add(&propagation->strays, 1);
    }
}

static void on_done(void *arg, const struct lapse_error *error)
{
    struct propagationing *one = arg;
    struct propagation *propagation = one->propagation;
    if (error == NULL) {
        one->ack_ns = bench_now_ns();
        bench_gate_step(propagation->gate);
    } else if (error->code != LAPSE_CANCELLED && !atomic_load(&propagation->refused)) {
        propagation->refusal = *error;
        atomic_store(&propagation->refused, true);
    }
}

static void end_item(struct propagation *propagation, uint32_t item, int64_t start_ns)
{
    propagation->items[item].start_ns = start_ns;
    propagation->bench->system->kind->item_end(propagation->writer, item, on_done, &propagation->items[item]);
}

static void send_next(void *arg)
{
    struct propagation *propagation = arg;
    uint32_t item = propagation->next++;
    end_item(propagation, item, bench_now_ns());
}

static int64_t due_of(const struct propagation *propagation, uint32_t i)
{
    return propagation->begin_ns + (int64_t)((double)i * BENCH_NS_PER_S / propagation->options.rate);
}

static void on_due(void *arg)
{
    struct propagation *propagation = arg;
    int64_t now = bench_now_ns();
    while (propagation->next < propagation->n && due_of(propagation, propagation->next) <= now) {
        uint32_t item = propagation->next++;
        end_item(propagation, item, due_of(propagation, item));
    }
    if (propagation->next < propagation->n)
        pacer_set(propagation->pacer, due_of(propagation, propagation->next));
}

static void begin_paced(void *arg)
{
    struct propagation *propagation = arg;
    propagation->begin_ns = bench_now_ns();
    propagation->pacer = pacer_new(bench_loop_uv(propagation->bench->writers), on_due, propagation);
    pacer_set(propagation->pacer, propagation->begin_ns);
}

static void end_paced(void *arg)
{
    struct propagation *propagation = arg;
    pacer_close(propagation->pacer);
    propagation->pacer = NULL;
}

/* --- the scenario's thread ---------------------------------------------------------------------------------------- */

static uint32_t steps_of_one(const struct propagation *propagation)
{
    return propagation->options.watchers > 0 ? 2 : 1;
}

/* Waits for all expected steps, and periodically checks for failures. */
static lapse_result wait_for(struct propagation *propagation, int64_t timeout_ms, struct lapse_error *error)
{
    int64_t until_ns = bench_now_ns() + timeout_ms * 1000000;
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && !bench_gate_wait(propagation->gate, POLL_MS)) {
        if (bench_interrupted())
            result = lapse_fail(error, LAPSE_CANCELLED, "interrupted");
        else if (atomic_load(&propagation->refused))
            result = lapse_fail(error, propagation->refusal.code, "a write was not acknowledged: %.200s",
                                propagation->refusal.message);
        else if (bench_now_ns() > until_ns)
            result =
                lapse_fail(error, LAPSE_UNAVAILABLE,
                           "some watchers did not receive every revocation within %" PRId64 " s", timeout_ms / 1000);
        else
            result = system_check(propagation->bench->system, error);
    }
    return result;
}

static lapse_result run_closed(struct propagation *propagation, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < propagation->n && lapse_is_ok(result); i++) {
        progress("revoking items", i, propagation->n);
        bench_gate_expect(propagation->gate, steps_of_one(propagation));
        bench_loop_call(propagation->bench->writers, send_next, propagation);
        result = wait_for(propagation, TIMEOUT_MS, error);
    }
    return result;
}

static lapse_result run_open(struct propagation *propagation, struct lapse_error *error)
{
    int64_t length_ms = (int64_t)propagation->n * 1000 / propagation->options.rate;
    progress("revoking items at a fixed rate", 0, 0);
    bench_gate_expect(propagation->gate, propagation->n * steps_of_one(propagation));
    bench_loop_call(propagation->bench->writers, begin_paced, propagation);
    lapse_result result = wait_for(propagation, length_ms + TIMEOUT_MS, error);
    bench_loop_call(propagation->bench->writers, end_paced, propagation);
    return result;
}

/* --- a running cluster -------------------------------------------------------------------------------------------- */

/* Operators may kill any node of a running cluster during the run, and the effect is part of the result. An
 * unacknowledged write is therefore retried at the next node, as by a client with a list of endpoints. A watcher whose
 * node hangs or is partitioned does not block the run, and its time is recorded when the event finally arrives. */

struct delivery {
    const struct propagation *propagation;
    uint32_t first, n, missing;
};

static void count_undelivered(void *arg)
{
    struct delivery *delivery = arg;
    delivery->missing = 0;
    for (uint32_t i = delivery->first; i < delivery->first + delivery->n; i++)
        delivery->missing += delivery->propagation->items[i].last_ns == 0;
}

static lapse_result await_delivery(struct propagation *propagation, uint32_t first, uint32_t n,
                                   struct lapse_error *error)
{
    struct delivery delivery = {propagation, first, n, n};
    int64_t until_ns = bench_now_ns() + EVENT_TIMEOUT_MS * 1000000LL;
    while (propagation->options.watchers > 0 && !bench_interrupted()) {
        bench_loop_call(propagation->bench->watchers, count_undelivered, &delivery);
        if (delivery.missing == 0 || bench_now_ns() > until_ns)
            break;
        bench_pause_ms(n == 1 ? 1 : 50);
    }
    return bench_check_interrupted(error);
}

/* Switches to the current leader, which responds fastest, after a write had to use another node. */
static lapse_result follow_leader(struct propagation *propagation, uint32_t *node, struct lapse_error *error)
{
    struct system *system = propagation->bench->system;
    if (writer_pool_stays_at(propagation->pool) == *node)
        return lapse_ok();
    lapse_result result = system->kind->leader(system, node, error);
    if (lapse_is_ok(result))
        writer_pool_stay_at(propagation->pool, *node);
    return result;
}

static lapse_result run_failover_closed(struct propagation *propagation, struct lapse_error *error)
{
    uint32_t node = propagation->options.node;
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < propagation->n && lapse_is_ok(result); i++) {
        progress("revoking items", i, propagation->n);
        writer_pool_send_closed(propagation->pool, &propagation->writes[i], 1, 1, NULL, NULL);
        result = writer_pool_wait(propagation->pool, ACK_TIMEOUT_MS, error);
        if (lapse_is_ok(result))
            result = await_delivery(propagation, i, 1, error);
        if (lapse_is_ok(result))
            result = follow_leader(propagation, &node, error);
    }
    return result;
}

static lapse_result run_failover_open(struct propagation *propagation, struct lapse_error *error)
{
    progress("revoking items at a fixed rate", 0, 0);
    propagation->begin_ns = bench_now_ns();
    for (uint32_t i = 0; i < propagation->n; i++)
        propagation->writes[i].due_ns = due_of(propagation, i);
    writer_pool_send_paced(propagation->pool, propagation->writes, propagation->n);
    lapse_result result = writer_pool_wait(propagation->pool, ACK_TIMEOUT_MS, error);
    return lapse_is_ok(result) ? await_delivery(propagation, 0, propagation->n, error) : result;
}

static lapse_result run_failover(struct propagation *propagation, struct lapse_error *error)
{
    lapse_result result = propagation->options.rate == 0 ? run_failover_closed(propagation, error)
                                                         : run_failover_open(propagation, error);
    writer_pool_close(propagation->pool); /* The pool may update `writes` until it is closed. */
    propagation->pool = NULL;
    uint32_t late = 0;
    for (uint32_t i = 0; i < propagation->n; i++) {
        const struct writer_pool_write *write = &propagation->writes[i];
        propagation->items[i].start_ns = propagation->options.rate == 0 ? write->sent_ns : write->due_ns;
        propagation->items[i].ack_ns = write->acked_ns;
        const int64_t last_ns = propagation->items[i].last_ns;
        late += propagation->options.watchers > 0 && write->acked_ns != 0 &&
                (last_ns == 0 || last_ns - write->acked_ns > EVENT_TIMEOUT_MS * BENCH_NS_PER_MS);
    }
    if (late > 0)
        report_note(propagation->bench->report,
                    "in %" PRIu32 " cases, a watcher had no event %d s after the revocation was acknowledged: its node "
                    "was partitioned or hung, and the watchers of this scenario do not leave such a node",
                    late, EVENT_TIMEOUT_MS / 1000);
    return result;
}

static void do_nothing(void *arg)
{
    (void)arg;
}

static void add_latency(struct samples *samples, int64_t at_ns, int64_t start_ns)
{
    if (at_ns != 0 && start_ns != 0)
        samples_add(samples, at_ns - start_ns);
}

static void collect_samples(struct propagation *propagation)
{
    struct bench_report *report = propagation->bench->report;
    struct samples *ack = report_samples(report, "ack", "acknowledged to the caller"), *first, *median, *last;
    /* Run an empty call on each loop, which makes that loop's memory writes visible to this thread. */
    bench_loop_call(propagation->bench->writers, do_nothing, NULL);
    bench_loop_call(propagation->bench->watchers, do_nothing, NULL);
    for (uint32_t i = propagation->options.warmup; i < propagation->n; i++)
        add_latency(ack, propagation->items[i].ack_ns, propagation->items[i].start_ns);
    if (atomic_load(&propagation->strays) > 0)
        report_note(report, "watchers received %" PRIu64 " duplicate or unexpected events",
                    atomic_load(&propagation->strays));
    if (propagation->options.watchers == 0)
        return;
    first = report_samples(report, "first", "received by the first watcher");
    median = report_samples(report, "median", "received by half of the watchers");
    last = report_samples(report, "last", "received by the last watcher");
    for (uint32_t i = propagation->options.warmup; i < propagation->n; i++) {
        const struct propagationing *one = &propagation->items[i];
        if (one->last_ns == 0)
            continue; /* The run failed before this item reached all watchers. */
        add_latency(first, one->first_ns, one->start_ns);
        add_latency(median, one->median_ns, one->start_ns);
        add_latency(last, one->last_ns, one->start_ns);
    }
}

lapse_result propagation_run(struct propagation *propagation, struct lapse_error *error)
{
    lapse_result result = propagation->others              ? run_failover(propagation, error)
                          : propagation->options.rate == 0 ? run_closed(propagation, error)
                                                           : run_open(propagation, error);
    progress_end();
    collect_samples(propagation);
    return result;
}

static lapse_result others_open(struct propagation *propagation, struct lapse_error *error)
{
    struct bench *bench = propagation->bench;
    propagation->writes = mem_calloc(propagation->n, sizeof *propagation->writes);
    for (uint32_t i = 0; i < propagation->n; i++)
        propagation->writes[i].item = i;
    lapse_result result = writer_pool_open(bench->system, bench->writers, &propagation->pool, error);
    if (lapse_is_ok(result))
        writer_pool_stay_at(propagation->pool, propagation->options.node);
    return result;
}

lapse_result propagation_open(struct bench *bench, const struct propagation_options *options, struct propagation **out,
                              struct lapse_error *error)
{
    const struct system_kind *kind = bench->system->kind;
    struct propagation *propagation = mem_calloc(1, sizeof *propagation);
    propagation->bench = bench;
    propagation->options = *options;
    propagation->n = options->warmup + options->writes;
    propagation->items = mem_calloc(propagation->n, sizeof *propagation->items);
    for (uint32_t i = 0; i < propagation->n; i++)
        propagation->items[i].propagation = propagation;
    propagation->gate = bench_gate_new();
    propagation->others = bench->system->nodes[0].pid == 0;
    lapse_result result = propagation->others ? others_open(propagation, error)
                                              : kind->writer_open(bench->system, bench->writers, options->node,
                                                                  &propagation->writer, error);
    if (lapse_is_ok(result) && options->watchers > 0)
        /* All watchers share one argument, because only the number of events matters. */
        result = kind->watchers_open(bench->system, bench->watchers, options->watchers, 0, on_gone, propagation, 0,
                                     &propagation->watchers, error);
    progress_end();
    if (lapse_is_ok(result))
        *out = propagation;
    else
        propagation_close(propagation);
    return result;
}

void propagation_close(struct propagation *propagation)
{
    if (propagation == NULL)
        return;
    if (propagation->watchers != NULL)
        propagation->bench->system->kind->watchers_close(propagation->watchers);
    writer_pool_close(propagation->pool);
    propagation->bench->system->kind->writer_close(propagation->writer);
    bench_gate_free(propagation->gate);
    free(propagation->writes);
    free(propagation->items);
    free(propagation);
}
