/* Tests the benchmark's writers and watchers when nodes are down, hang or reject calls. A stall must appear in the
 * results. */
#include <stdlib.h>
#include <time.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/harness/pacer.h"
#include "bench/harness/watcher_times.h"
#include "bench/harness/writer_pool.h"
#include "tests/unit/bench/harness/fake_system.h"
#include "tests/unit/unit.h"

#define NODES 3
#define ITEMS 60
/* Only a failing test reaches this timeout. */
#define WAIT_TIMEOUT_MS 60000
#define MS 1000000LL

static struct bench_loop *loop;
static struct fake_system *fake;
static struct writer_pool *pool;
static struct writer_pool_write writes[ITEMS];
static struct lapse_error error;

static void set_up(void)
{
    loop = bench_loop_start("test");
    fake = fake_system_new(loop, NODES, ITEMS);
    expect(lapse_is_ok(writer_pool_open(fake_system_of(fake), loop, &pool, &error)), "%s", error.message);
    for (uint32_t i = 0; i < ITEMS; i++)
        writes[i] = (struct writer_pool_write){.item = i};
}

static void tear_down(void)
{
    writer_pool_close(pool);
    bench_loop_stop(loop);
    fake_system_free(fake);
}

TestSuite(writer_pool, .init = set_up, .fini = tear_down);

static void pause_ms(uint32_t ms)
{
    nanosleep(&(struct timespec){ms / 1000, (long)(ms % 1000) * MS}, NULL);
}

static void assert_each_ended(void)
{
    for (uint32_t i = 0; i < ITEMS; i++) {
        expect_geq(fake_system_ends(fake, i), 1, "item %u was never ended", i);
        expect_neq(writes[i].acked_ns, 0, "item %u was not acknowledged", i);
        expect_geq(writes[i].acked_ns, writes[i].sent_ns);
    }
}

static void send_all(void)
{
    writer_pool_send_closed(pool, writes, ITEMS, 8, NULL, NULL);
    expect(lapse_is_ok(writer_pool_wait(pool, WAIT_TIMEOUT_MS, &error)), "%s", error.message);
}

Test(writer_pool, spreads_writes_over_all_nodes)
{
    send_all();
    assert_each_ended();
    for (uint32_t node = 1; node <= NODES; node++)
        expect_eq(fake_system_calls(fake, node), ITEMS / NODES);
}

Test(writer_pool, tries_the_next_node_when_one_is_dead)
{
    fake_system_set(fake, 2, FAKE_DEAD);
    send_all();
    assert_each_ended();
    expect_eq(fake_system_calls(fake, 3), 2 * ITEMS / NODES, "writes that node 2 rejected go to node 3");
}

Test(writer_pool, tries_another_node_when_one_hangs)
{
    fake_system_set(fake, 1, FAKE_HANGS);
    send_all();
    assert_each_ended();
}

Test(writer_pool, resumes_after_all_nodes_were_down)
{
    for (uint32_t node = 1; node <= NODES; node++)
        fake_system_set(fake, node, FAKE_DEAD);
    writer_pool_send_closed(pool, writes, ITEMS, ITEMS, NULL, NULL);
    pause_ms(100);
    fake_system_set(fake, 3, FAKE_UP);
    expect(lapse_is_ok(writer_pool_wait(pool, WAIT_TIMEOUT_MS, &error)), "%s", error.message);
    assert_each_ended();
}

Test(writer_pool, fails_when_nothing_is_acknowledged)
{
    for (uint32_t node = 1; node <= NODES; node++)
        fake_system_set(fake, node, FAKE_HANGS);
    writer_pool_send_closed(pool, writes, ITEMS, 8, NULL, NULL);
    expect_eq(writer_pool_wait(pool, 300, &error).code, LAPSE_UNAVAILABLE);
    expect_eq(writer_pool_stop(pool), 8, "no more than are allowed in flight");
}

Test(writer_pool, reports_why_nothing_was_acknowledged)
{
    for (uint32_t node = 1; node <= NODES; node++)
        fake_system_set(fake, node, FAKE_DEAD);
    writer_pool_send_closed(pool, writes, ITEMS, 8, NULL, NULL);
    expect_eq(writer_pool_wait(pool, 300, &error).code, LAPSE_UNAVAILABLE);
    expect_neq(strstr(error.message, "dead"), NULL, "%s", error.message);
}

Test(writer_pool, reports_rejected_writes)
{
    fake_system_set(fake, 1, FAKE_REFUSES);
    writer_pool_send_closed(pool, writes, ITEMS, 8, NULL, NULL);
    expect_eq(writer_pool_wait(pool, WAIT_TIMEOUT_MS, &error).code, LAPSE_INTERNAL);
    expect_neq(strstr(error.message, "no such thing"), NULL, "%s", error.message);
}

static void prepare_write(void *arg, struct writer_pool_write *write)
{
    write->ttl_ms = 5000 + (int64_t)write->item;
    ++*(uint32_t *)arg;
}

Test(writer_pool, prepares_each_write_once_before_it_is_sent)
{
    uint32_t prepared = 0;
    fake_system_set(fake, 2, FAKE_DEAD);
    for (uint32_t i = 0; i < ITEMS; i++)
        writes[i].verb = WRITER_POOL_MAKE;
    writer_pool_send_closed(pool, writes, ITEMS, 8, prepare_write, &prepared);
    expect(lapse_is_ok(writer_pool_wait(pool, WAIT_TIMEOUT_MS, &error)), "%s", error.message);
    expect_eq(prepared, ITEMS, "%u, although attempts were repeated", prepared);
    expect_eq(writes[7].ttl_ms, 5007);
}

static int64_t send_paced(int64_t apart_ns)
{
    int64_t begin_ns = bench_now_ns() + 20 * MS;
    for (uint32_t i = 0; i < ITEMS; i++)
        writes[i].due_ns = begin_ns + i * apart_ns;
    writer_pool_send_paced(pool, writes, ITEMS);
    return begin_ns;
}

Test(writer_pool, starts_each_paced_write_when_it_is_due_regardless_of_earlier_writes)
{
    for (uint32_t node = 1; node <= NODES; node++)
        fake_system_set(fake, node, FAKE_HANGS);
    int64_t begin_ns = send_paced(MS);
    while (bench_now_ns() < begin_ns + (ITEMS + 100) * MS)
        pause_ms(10);
    int64_t healed_ns = bench_now_ns();
    for (uint32_t node = 1; node <= NODES; node++)
        fake_system_set(fake, node, FAKE_UP);
    expect(lapse_is_ok(writer_pool_wait(pool, WAIT_TIMEOUT_MS, &error)), "%s", error.message);
    for (uint32_t i = 0; i < ITEMS; i++) {
        expect_geq(writes[i].sent_ns, writes[i].due_ns, "write %u began early", i);
        expect_lt(writes[i].sent_ns, healed_ns, "write %u waited for the others", i);
        expect_geq(writes[i].acked_ns - writes[i].due_ns, healed_ns - writes[i].due_ns,
                   "the stall is missing in the latency of write %u", i);
    }
}

Test(writer_pool, resends_a_write_that_its_node_has_lost)
{
    fake_system_set(fake, 2, FAKE_HANGS);
    writer_pool_stay_at(pool, 2);
    writer_pool_pin(pool);
    writer_pool_resend(pool);
    writer_pool_send_closed(pool, writes, ITEMS, 8, NULL, NULL);
    fake_system_set(fake, 2, FAKE_UP);
    expect(lapse_is_ok(writer_pool_wait(pool, WAIT_TIMEOUT_MS, &error)), "%s", error.message);
    assert_each_ended();
    expect_eq(fake_system_calls(fake, 1) + fake_system_calls(fake, 3), 0);
}

Test(writer_pool, stops_before_writes_that_are_not_due)
{
    send_paced(3600 * 1000 * MS / ITEMS);
    uint32_t sent = writer_pool_stop(pool);
    expect_lt(sent, ITEMS);
    expect(lapse_is_ok(writer_pool_wait(pool, WAIT_TIMEOUT_MS, &error)), "%s", error.message);
    for (uint32_t i = 0; i < ITEMS; i++)
        expect_eq(writes[i].acked_ns != 0, i < sent);
}

Test(writer_pool, closes_while_writes_are_in_flight)
{
    for (uint32_t node = 1; node <= NODES; node++)
        fake_system_set(fake, node, FAKE_HANGS);
    writer_pool_send_closed(pool, writes, ITEMS, ITEMS, NULL, NULL);
    writer_pool_close(pool);
    pool = NULL;
    expect_eq(writes[0].acked_ns, 0);
}

Test(writer_pool, does_not_retry_while_closing)
{
    for (uint32_t node = 1; node <= NODES; node++)
        fake_system_set(fake, node, FAKE_HANGS);
    writer_pool_send_closed(pool, writes, ITEMS, ITEMS, NULL, NULL);
    fake_system_close_slowly(fake, 50); /* The pool retries every 10 ms each write that has no attempt in progress. */
    writer_pool_close(pool);
    pool = NULL;
    for (uint32_t node = 1; node <= NODES; node++)
        expect_eq(fake_system_calls(fake, node), ITEMS / NODES);
}

/* --- watcher notifications ---------------------------------------------------------------------------------------- */

static struct watcher_times *open_watcher_times(void)
{
    struct watcher_times *times = NULL;
    expect(lapse_is_ok(watcher_times_open(fake_system_of(fake), loop, ITEMS, &times, &error)), "%s", error.message);
    return times;
}

static uint64_t missing_of(struct watcher_times *times, uint32_t timeout_ms)
{
    uint64_t missing = UINT64_MAX;
    expect(lapse_is_ok(watcher_times_wait(times, 0, ITEMS, timeout_ms, &missing, &error)), "%s", error.message);
    return missing;
}

Test(writer_pool, the_record_waits_for_every_watcher)
{
    struct watcher_times *times = open_watcher_times();
    send_all();
    expect_eq(missing_of(times, WAIT_TIMEOUT_MS), 0);
    for (uint32_t i = 0; i < ITEMS; i++) {
        expect_geq(watcher_times_first_ns(times, i), writes[i].sent_ns);
        expect_geq(watcher_times_last_ns(times, i), watcher_times_first_ns(times, i));
    }
    watcher_times_close(times);
}

Test(writer_pool, the_record_counts_events_that_a_watcher_missed)
{
    struct watcher_times *times = open_watcher_times();
    fake_system_pause_events(fake, 3, true);
    send_all();
    expect_eq(missing_of(times, 200), ITEMS);
    expect_eq(watcher_times_last_ns(times, 0), 0, "not every watcher was notified");
    expect_neq(watcher_times_first_ns(times, 0), 0);
    watcher_times_close(times);
}

Test(writer_pool, the_record_keeps_the_first_delivery_time_of_each_watcher)
{
    struct watcher_times *times = open_watcher_times();
    fake_system_pause_events(fake, 2, true);
    send_all();
    int64_t between_ns = bench_now_ns();
    fake_system_pause_events(fake, 2, false);
    send_all();
    expect_eq(missing_of(times, WAIT_TIMEOUT_MS), 0);
    for (uint32_t i = 0; i < ITEMS; i++) {
        expect_lt(watcher_times_first_ns(times, i), between_ns);
        expect_gt(watcher_times_last_ns(times, i), between_ns);
    }
    watcher_times_close(times);
}

Test(writer_pool, the_record_waits_for_outstanding_events)
{
    struct watcher_times *times = open_watcher_times();
    send_paced(MS);
    expect_eq(missing_of(times, 20000), 0);
    watcher_times_close(times);
}

/* --- timers ------------------------------------------------------------------------------------------------------- */

struct alarm {
    struct pacer *pacer;
    struct bench_gate *gate;
    int64_t at_ns, called_ns;
};

static void on_alarm(void *arg)
{
    struct alarm *alarm = arg;
    alarm->called_ns = bench_now_ns();
    bench_gate_step(alarm->gate);
}

static void alarm_set(void *arg)
{
    struct alarm *alarm = arg;
    alarm->pacer = pacer_new(bench_loop_uv(loop), on_alarm, alarm);
    pacer_set(alarm->pacer, bench_now_ns() + 3600 * 1000 * MS);
    pacer_set(alarm->pacer, alarm->at_ns);
}

static void alarm_close(void *arg)
{
    pacer_close(((struct alarm *)arg)->pacer);
}

Test(writer_pool, pacer_fires_once_and_not_before_its_latest_deadline)
{
    const int64_t from_now_ns[] = {30 * MS, -30 * MS, INT64_MIN};
    for (size_t i = 0; i < ARRAY_LEN(from_now_ns); i++) {
        struct alarm alarm = {.gate = bench_gate_new()};
        alarm.at_ns = from_now_ns[i] == INT64_MIN ? 0 : bench_now_ns() + from_now_ns[i];
        bench_gate_expect(alarm.gate, 1);
        bench_loop_call(loop, alarm_set, &alarm);
        expect(bench_gate_wait(alarm.gate, WAIT_TIMEOUT_MS));
        expect_geq(alarm.called_ns, alarm.at_ns);
        bench_loop_call(loop, alarm_close, &alarm);
        bench_gate_free(alarm.gate);
    }
}
