#include "bench/scenarios/spread.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/harness/pacer.h"
#include "bench/harness/progress.h"
#include "bench/harness/writer_pool.h"

#define NS_PER_S 1000000000LL
#define TIMEOUT_MS 30000
#define POLL_MS 500
/* Timeouts in a running cluster: how long to wait for any write to be acknowledged, and for a watcher to receive an
 * event. */
#define ACK_TIMEOUT_MS 60000
#define EVENT_TIMEOUT_MS 2000

/* The timestamps of one item's end. Each loop writes its own members. The scenario reads them when the gate has opened
 * or both loops are idle. */
struct spreading {
    struct spread *spread;
    int64_t start_ns, ack_ns; /* Written by the writers' loop. */
    /* When the first, the median and the last watcher received the event; 0 until then. The watchers' loop writes
     * them. */
    int64_t first_ns, median_ns, last_ns;
    uint32_t deliveries;
};

struct spread {
    struct bench *bench;
    struct spread_options options;
    struct system_writer *writer;
    struct system_watcher *watchers;
    struct spreading *items;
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
    uint32_t late; /* Number of items that some watcher did not receive in time. */
};

/* --- loops -------------------------------------------------------------------------------------------------------- */

static void on_gone(void *arg, uint32_t item)
{
    struct spread *spread = arg;
    if (item >= spread->n) {
        atomic_fetch_add(&spread->strays, 1);
        return;
    }
    struct spreading *one = &spread->items[item];
    uint32_t watchers = spread->options.watchers, deliveries = ++one->deliveries;
    int64_t now = bench_now_ns();
    if (deliveries == 1)
        one->first_ns = now;
    if (deliveries == (watchers + 1) / 2)
        one->median_ns = now;
    if (deliveries == watchers) {
        one->last_ns = now;
        if (!spread->others)
            bench_gate_step(spread->gate);
    } else if (deliveries > watchers) {
        atomic_fetch_add(&spread->strays, 1);
    }
}

static void on_done(void *arg, const struct lapse_error *error)
{
    struct spreading *one = arg;
    struct spread *spread = one->spread;
    if (error == NULL) {
        one->ack_ns = bench_now_ns();
        bench_gate_step(spread->gate);
    } else if (error->code != LAPSE_CANCELLED && !atomic_load(&spread->refused)) {
        spread->refusal = *error;
        atomic_store(&spread->refused, true);
    }
}

static void end_item(struct spread *spread, uint32_t item, int64_t start_ns)
{
    spread->items[item].start_ns = start_ns;
    spread->bench->system->kind->item_end(spread->writer, item, on_done, &spread->items[item]);
}

static void send_next(void *arg)
{
    struct spread *spread = arg;
    uint32_t item = spread->next++;
    end_item(spread, item, bench_now_ns());
}

static int64_t due_of(const struct spread *spread, uint32_t i)
{
    return spread->begin_ns + (int64_t)((double)i * NS_PER_S / spread->options.rate);
}

static void on_due(void *arg)
{
    struct spread *spread = arg;
    int64_t now = bench_now_ns();
    while (spread->next < spread->n && due_of(spread, spread->next) <= now) {
        uint32_t item = spread->next++;
        end_item(spread, item, due_of(spread, item));
    }
    if (spread->next < spread->n)
        pacer_set(spread->pacer, due_of(spread, spread->next));
}

static void begin_paced(void *arg)
{
    struct spread *spread = arg;
    spread->begin_ns = bench_now_ns();
    spread->pacer = pacer_new(bench_loop_uv(spread->bench->writers), on_due, spread);
    pacer_set(spread->pacer, spread->begin_ns);
}

static void end_paced(void *arg)
{
    struct spread *spread = arg;
    pacer_close(spread->pacer);
    spread->pacer = NULL;
}

/* --- the scenario's thread ---------------------------------------------------------------------------------------- */

static uint32_t steps_of_one(const struct spread *spread)
{
    return spread->options.watchers > 0 ? 2 : 1;
}

/* Waits for all expected steps, and periodically checks for failures. */
static lapse_result wait_for(struct spread *spread, int64_t timeout_ms, struct lapse_error *error)
{
    int64_t until_ns = bench_now_ns() + timeout_ms * 1000000;
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && !bench_gate_wait(spread->gate, POLL_MS)) {
        if (bench_interrupted())
            result = lapse_fail(error, LAPSE_CANCELLED, "interrupted");
        else if (atomic_load(&spread->refused))
            result = lapse_fail(error, spread->refusal.code, "a write was not acknowledged: %.200s",
                                spread->refusal.message);
        else if (bench_now_ns() > until_ns)
            result =
                lapse_fail(error, LAPSE_UNAVAILABLE,
                           "some watchers did not receive every revocation within %" PRId64 " s", timeout_ms / 1000);
        else
            result = system_check(spread->bench->system, error);
    }
    return result;
}

static lapse_result run_closed(struct spread *spread, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < spread->n && lapse_is_ok(result); i++) {
        progress("revoking items", i, spread->n);
        bench_gate_expect(spread->gate, steps_of_one(spread));
        bench_loop_call(spread->bench->writers, send_next, spread);
        result = wait_for(spread, TIMEOUT_MS, error);
    }
    return result;
}

static lapse_result run_open(struct spread *spread, struct lapse_error *error)
{
    int64_t length_ms = (int64_t)spread->n * 1000 / spread->options.rate;
    progress("revoking items at a fixed rate", 0, 0);
    bench_gate_expect(spread->gate, spread->n * steps_of_one(spread));
    bench_loop_call(spread->bench->writers, begin_paced, spread);
    lapse_result result = wait_for(spread, length_ms + TIMEOUT_MS, error);
    bench_loop_call(spread->bench->writers, end_paced, spread);
    return result;
}

/* --- a running cluster -------------------------------------------------------------------------------------------- */

/* Operators may kill any node of a running cluster during the run, and the effect is part of the result. An
 * unacknowledged write is therefore retried at the next node, as by a client with a list of endpoints. A watcher whose
 * node hangs or is partitioned does not block the run, and its time is recorded when the event finally arrives. */

struct delivery {
    const struct spread *spread;
    uint32_t first, n, missing;
};

static void count_undelivered(void *arg)
{
    struct delivery *delivery = arg;
    delivery->missing = 0;
    for (uint32_t i = delivery->first; i < delivery->first + delivery->n; i++)
        delivery->missing += delivery->spread->items[i].last_ns == 0;
}

static lapse_result await_delivery(struct spread *spread, uint32_t first, uint32_t n, struct lapse_error *error)
{
    struct delivery delivery = {spread, first, n, n};
    int64_t until_ns = bench_now_ns() + EVENT_TIMEOUT_MS * 1000000LL;
    while (spread->options.watchers > 0 && !bench_interrupted()) {
        bench_loop_call(spread->bench->watchers, count_undelivered, &delivery);
        if (delivery.missing == 0 || bench_now_ns() > until_ns)
            break;
        bench_pause_ms(n == 1 ? 1 : 50);
    }
    spread->late += spread->options.watchers > 0 ? delivery.missing : 0;
    return bench_interrupted() ? lapse_fail(error, LAPSE_CANCELLED, "interrupted") : lapse_ok();
}

/* Switches to the current leader, which responds fastest, after a write had to use another node. */
static lapse_result follow_leader(struct spread *spread, uint32_t *place, struct lapse_error *error)
{
    struct system *system = spread->bench->system;
    if (writer_pool_stays_at(spread->pool) == *place)
        return lapse_ok();
    lapse_result result = system->kind->leader(system, place, error);
    if (lapse_is_ok(result))
        writer_pool_stay_at(spread->pool, *place);
    return result;
}

static lapse_result run_others_closed(struct spread *spread, struct lapse_error *error)
{
    uint32_t place = spread->options.node;
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < spread->n && lapse_is_ok(result); i++) {
        progress("revoking items", i, spread->n);
        writer_pool_send_closed(spread->pool, &spread->writes[i], 1, 1, NULL, NULL);
        result = writer_pool_wait(spread->pool, ACK_TIMEOUT_MS, error);
        if (lapse_is_ok(result))
            result = await_delivery(spread, i, 1, error);
        if (lapse_is_ok(result))
            result = follow_leader(spread, &place, error);
    }
    return result;
}

static lapse_result run_others_open(struct spread *spread, struct lapse_error *error)
{
    progress("revoking items at a fixed rate", 0, 0);
    spread->begin_ns = bench_now_ns();
    for (uint32_t i = 0; i < spread->n; i++)
        spread->writes[i].due_ns = due_of(spread, i);
    writer_pool_send_paced(spread->pool, spread->writes, spread->n);
    lapse_result result = writer_pool_wait(spread->pool, ACK_TIMEOUT_MS, error);
    return lapse_is_ok(result) ? await_delivery(spread, 0, spread->n, error) : result;
}

static lapse_result run_others(struct spread *spread, struct lapse_error *error)
{
    lapse_result result = spread->options.rate == 0 ? run_others_closed(spread, error) : run_others_open(spread, error);
    writer_pool_close(spread->pool); /* The pool may update `writes` until it is closed. */
    spread->pool = NULL;
    for (uint32_t i = 0; i < spread->n; i++) {
        const struct writer_pool_write *write = &spread->writes[i];
        spread->items[i].start_ns = spread->options.rate == 0 ? write->sent_ns : write->due_ns;
        spread->items[i].ack_ns = write->acked_ns;
    }
    if (spread->late > 0)
        report_note(spread->bench->report,
                    "in %" PRIu32 " cases, a watcher had no event %d s after the revocation was acknowledged: its node "
                    "was partitioned or hung",
                    spread->late, EVENT_TIMEOUT_MS / 1000);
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

static void collect_samples(struct spread *spread)
{
    struct report *report = spread->bench->report;
    struct samples *ack = report_samples(report, "ack", "acknowledged to the caller"), *first, *median, *last;
    /* Run an empty call on each loop, which makes that loop's memory writes visible to this thread. */
    bench_loop_call(spread->bench->writers, do_nothing, NULL);
    bench_loop_call(spread->bench->watchers, do_nothing, NULL);
    for (uint32_t i = spread->options.warmup; i < spread->n; i++)
        add_latency(ack, spread->items[i].ack_ns, spread->items[i].start_ns);
    if (atomic_load(&spread->strays) > 0)
        report_note(report, "watchers received %" PRIu64 " duplicate or unexpected events",
                    atomic_load(&spread->strays));
    if (spread->options.watchers == 0)
        return;
    first = report_samples(report, "first", "received by the first watcher");
    median = report_samples(report, "median", "received by half of the watchers");
    last = report_samples(report, "last", "received by the last watcher");
    for (uint32_t i = spread->options.warmup; i < spread->n; i++) {
        const struct spreading *one = &spread->items[i];
        if (one->last_ns == 0)
            continue; /* The run failed before this item reached all watchers. */
        add_latency(first, one->first_ns, one->start_ns);
        add_latency(median, one->median_ns, one->start_ns);
        add_latency(last, one->last_ns, one->start_ns);
    }
}

lapse_result spread_run(struct spread *spread, struct lapse_error *error)
{
    lapse_result result = spread->others              ? run_others(spread, error)
                          : spread->options.rate == 0 ? run_closed(spread, error)
                                                      : run_open(spread, error);
    progress_end();
    collect_samples(spread);
    return result;
}

static lapse_result others_open(struct spread *spread, struct lapse_error *error)
{
    struct bench *bench = spread->bench;
    spread->writes = mem_calloc(spread->n, sizeof *spread->writes);
    for (uint32_t i = 0; i < spread->n; i++)
        spread->writes[i].item = i;
    lapse_result result = writer_pool_open(bench->system, bench->writers, &spread->pool, error);
    if (lapse_is_ok(result))
        writer_pool_stay_at(spread->pool, spread->options.node);
    return result;
}

lapse_result spread_open(struct bench *bench, const struct spread_options *options, struct spread **out,
                         struct lapse_error *error)
{
    const struct system_kind *kind = bench->system->kind;
    struct spread *spread = mem_calloc(1, sizeof *spread);
    spread->bench = bench;
    spread->options = *options;
    spread->n = options->warmup + options->writes;
    spread->items = mem_calloc(spread->n, sizeof *spread->items);
    for (uint32_t i = 0; i < spread->n; i++)
        spread->items[i].spread = spread;
    spread->gate = bench_gate_new();
    spread->others = bench->system->nodes[0].pid == 0 && (kind->can & SYSTEM_CAN_FAIL_OVER) != 0;
    lapse_result result = spread->others
                              ? others_open(spread, error)
                              : kind->writer_open(bench->system, bench->writers, options->node, &spread->writer, error);
    if (lapse_is_ok(result) && options->watchers > 0)
        /* All watchers share one argument, because only the number of events matters. */
        result = kind->watchers_open(bench->system, bench->watchers, options->watchers, 0, on_gone, spread, 0,
                                     &spread->watchers, error);
    progress_end();
    if (lapse_is_ok(result))
        *out = spread;
    else
        spread_close(spread);
    return result;
}

void spread_close(struct spread *spread)
{
    if (spread == NULL)
        return;
    if (spread->watchers != NULL)
        spread->bench->system->kind->watchers_close(spread->watchers);
    writer_pool_close(spread->pool);
    spread->bench->system->kind->writer_close(spread->writer);
    bench_gate_free(spread->gate);
    free(spread->writes);
    free(spread->items);
    free(spread);
}
