#include "bench/harness/writer_pool.h"

#include <stdlib.h>
#include <sys/queue.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/minmax.h"
#include "bench/harness/pacer.h"

/* Time that a node has to respond before the write is also sent to the next node. */
#define HEDGE_NS (100 * 1000000LL)
/* The same time if the pool resends. It is half of the shortest election timeout that is measured. */
#define RESEND_NS (25 * 1000000LL)
#define TICK_MS 10
#define POLL_MS 5
/* Interval at which a waiting scenario checks that the nodes are still running. */
#define CHECK_EVERY_MS 200

struct operation;

struct attempt {
    struct operation *operation;
    uint32_t n_open; /* Calls to this node whose outcome has not arrived. */
};

/* An incomplete write. It stays in the list until it is acknowledged, and is freed after its last attempt. */
struct operation {
    LIST_ENTRY(operation) entry;
    bool is_linked;
    struct writer_pool *pool;
    struct writer_pool_write *write;
    struct attempt attempts[SYSTEM_NODES_MAX];
    /* `node` is tried next. `failures` counts the failed attempts in the current pass over all nodes. */
    uint32_t n_open, node, failures;
    int64_t asked_ns;
};

/* The progress that the scenario's thread waits for. */
struct write_counts {
    uint32_t sent, acked;
    bool refused;
};

struct writer_pool {
    struct system *system;
    struct bench_loop *loop;
    struct system_writer *writers[SYSTEM_NODES_MAX];
    struct pacer *pacer;
    uv_timer_t tick;
    bool closing, stays; /* If `stays` is set, `turn` is the index of the node where writes start. */
    bool pinned;         /* A write is retried only at its first node. */
    bool resends;        /* See writer_pool_resend(). */

    struct writer_pool_write *writes;
    uint32_t n, next, turn;
    uint32_t in_flight; /* Maximum concurrent writes in a closed loop; 0 if paced. */
    void (*prepare)(void *arg, struct writer_pool_write *write);
    void *arg;

    LIST_HEAD(, operation) operations;
    struct write_counts counts;
    struct lapse_error refusal; /* The first permanent error; until there is one, the latest error. */
};

/* --- one write ---------------------------------------------------------------------------------------------------- */

static void on_done(void *arg, const struct lapse_error *error);

static void operation_unlink(struct operation *operation)
{
    if (operation->is_linked)
        LIST_REMOVE(operation, entry);
    operation->is_linked = false;
}

/* Sends the write to the next node that has no attempt in flight, or to the next node if the pool resends. */
static void send_attempt(struct operation *operation, int64_t now_ns)
{
    struct writer_pool *pool = operation->pool;
    const struct system_kind *kind = pool->system->kind;
    struct writer_pool_write *write = operation->write;
    for (uint32_t i = 0; i < (pool->pinned ? 1 : pool->system->n_nodes); i++) {
        uint32_t node = (operation->node + i) % pool->system->n_nodes;
        struct attempt *attempt = &operation->attempts[node];
        if (attempt->n_open > 0 && !pool->resends)
            continue;
        attempt->n_open++;
        operation->n_open++;
        operation->node = pool->pinned ? node : node + 1;
        operation->asked_ns = now_ns;
        if (write->verb == WRITER_POOL_MAKE)
            kind->item_make(pool->writers[node], write->item, write->ttl_ms, on_done, attempt);
        else
            kind->item_end(pool->writers[node], write->item, on_done, attempt);
        return;
    }
}

static void start_next(struct writer_pool *pool)
{
    struct writer_pool_write *write = &pool->writes[pool->next++];
    struct operation *operation = mem_calloc(1, sizeof *operation);
    operation->pool = pool;
    operation->write = write;
    operation->node = pool->stays ? pool->turn : pool->turn++ % pool->system->n_nodes;
    for (uint32_t i = 0; i < SYSTEM_NODES_MAX; i++)
        operation->attempts[i].operation = operation;
    LIST_INSERT_HEAD(&pool->operations, operation, entry);
    operation->is_linked = true;
    if (pool->prepare != NULL)
        pool->prepare(pool->arg, write);
    write->sent_ns = bench_now_ns();
    pool->counts.sent++;
    send_attempt(operation, write->sent_ns);
}

/* Starts the writes that may start now. */
static void start_due_writes(struct writer_pool *pool)
{
    if (pool->in_flight > 0) {
        while (pool->next < pool->n && pool->counts.sent - pool->counts.acked < pool->in_flight)
            start_next(pool);
        return;
    }
    while (pool->next < pool->n && pool->writes[pool->next].due_ns <= bench_now_ns())
        start_next(pool);
    if (pool->next < pool->n)
        pacer_set(pool->pacer, pool->writes[pool->next].due_ns);
}

static void handle_ack(struct writer_pool *pool, struct operation *operation)
{
    struct writer_pool_write *write = operation->write;
    operation_unlink(operation);
    write->acked_ns = bench_now_ns();
    pool->counts.acked++;
    if (pool->in_flight > 0)
        start_due_writes(pool);
}

/* Returns whether a retry is useful, because the outcome is unknown or the failure is temporary. */
static bool is_retryable(enum lapse_code code)
{
    return code == LAPSE_UNAVAILABLE || code == LAPSE_UNKNOWN || code == LAPSE_DEADLINE_EXCEEDED ||
           code == LAPSE_RESOURCE_EXHAUSTED || code == LAPSE_ABORTED || code == LAPSE_CANCELLED;
}

static void handle_failure(struct writer_pool *pool, struct operation *operation, const struct lapse_error *error)
{
    if (!pool->counts.refused)
        pool->refusal = *error;
    if (!is_retryable(error->code)) {
        pool->counts.refused = true;
        operation_unlink(operation);
    } else if (++operation->failures < pool->system->n_nodes) {
        send_attempt(operation, bench_now_ns());
    }
}

static void on_done(void *arg, const struct lapse_error *error)
{
    struct attempt *attempt = arg;
    struct operation *operation = attempt->operation;
    struct writer_pool *pool = operation->pool;
    CHECK(attempt->n_open > 0 && operation->n_open > 0);
    attempt->n_open--;
    operation->n_open--;
    if (operation->is_linked && !pool->closing) {
        if (error == NULL && pool->stays)
            pool->turn = (uint32_t)(attempt - operation->attempts);
        if (error == NULL)
            handle_ack(pool, operation);
        else
            handle_failure(pool, operation, error);
    }
    if (!operation->is_linked && operation->n_open == 0)
        free(operation);
}

static int64_t retry_interval_ns(const struct operation *operation, int64_t now_ns)
{
    int64_t least_ns = operation->n_open == 0 ? 0 : operation->pool->resends ? RESEND_NS : HEDGE_NS;
    return operation->pool->resends ? max_i64(least_ns, (now_ns - operation->write->sent_ns) / 10) : least_ns;
}

/* Retries each write that has waited too long or has failed at all nodes. */
static void on_tick(uv_timer_t *tick)
{
    struct writer_pool *pool = tick->data;
    int64_t now_ns = bench_now_ns();
    struct operation *operation;
    LIST_FOREACH (operation, &pool->operations, entry)
        if (now_ns - operation->asked_ns >= retry_interval_ns(operation, now_ns)) {
            operation->failures = 0;
            send_attempt(operation, now_ns);
        }
}

static void on_due(void *arg)
{
    start_due_writes(arg);
}

/* --- opening and closing ------------------------------------------------------------------------------------------ */

static void open_handles(void *arg)
{
    struct writer_pool *pool = arg;
    uv_loop_t *loop = bench_loop_uv(pool->loop);
    pool->pacer = pacer_new(loop, on_due, pool);
    CHECK(uv_timer_init(loop, &pool->tick) == 0);
    pool->tick.data = pool;
    CHECK(uv_timer_start(&pool->tick, on_tick, TICK_MS, TICK_MS) == 0);
}

static void on_tick_closed(uv_handle_t *handle)
{
    struct writer_pool *pool = handle->data;
    while (!LIST_EMPTY(&pool->operations)) {
        struct operation *operation = LIST_FIRST(&pool->operations);
        CHECK(operation->n_open == 0);
        operation_unlink(operation);
        free(operation);
    }
    free(pool);
}

/* Stops all retries, which must not reach a writer while the writers are closed one by one. */
static void stop_retries(void *arg)
{
    struct writer_pool *pool = arg;
    pool->closing = true;
    CHECK(uv_timer_stop(&pool->tick) == 0);
    pool->n = pool->next;
}

static void close_handles(void *arg)
{
    struct writer_pool *pool = arg;
    pacer_close(pool->pacer);
    uv_close((uv_handle_t *)&pool->tick, on_tick_closed);
}

lapse_result writer_pool_open(struct system *system, struct bench_loop *loop, struct writer_pool **out,
                              struct lapse_error *error)
{
    struct writer_pool *pool = mem_calloc(1, sizeof *pool);
    lapse_result result = lapse_ok();
    pool->system = system;
    pool->loop = loop;
    bench_loop_call(loop, open_handles, pool);
    for (uint32_t i = 0; i < system->n_nodes && lapse_is_ok(result); i++)
        result = system->kind->writer_open(system, loop, i + 1, &pool->writers[i], error);
    if (lapse_is_ok(result))
        *out = pool;
    else
        writer_pool_close(pool);
    return result;
}

void writer_pool_close(struct writer_pool *pool)
{
    if (pool == NULL)
        return;
    bench_loop_call(pool->loop, stop_retries, pool);
    for (uint32_t i = 0; i < pool->system->n_nodes; i++)
        pool->system->kind->writer_close(pool->writers[i]);
    bench_loop_call(pool->loop, close_handles, pool);
}

/* --- sending ------------------------------------------------------------------------------------------------------ */

void writer_pool_stay_at(struct writer_pool *pool, uint32_t node)
{
    CHECK(node >= 1 && node <= pool->system->n_nodes);
    pool->stays = true;
    pool->turn = node - 1;
}

void writer_pool_pin(struct writer_pool *pool)
{
    pool->pinned = true;
}

void writer_pool_resend(struct writer_pool *pool)
{
    pool->resends = true;
}

uint32_t writer_pool_stays_at(const struct writer_pool *pool)
{
    return pool->turn + 1;
}

struct order {
    struct writer_pool *pool;
    struct writer_pool_write *writes;
    uint32_t n, in_flight;
    void (*prepare)(void *arg, struct writer_pool_write *write);
    void *arg;
};

static void start_order(void *arg)
{
    struct order *order = arg;
    struct writer_pool *pool = order->pool;
    CHECK(LIST_EMPTY(&pool->operations) && pool->next == pool->n);
    pool->writes = order->writes;
    pool->n = order->n;
    pool->next = 0;
    pool->in_flight = order->in_flight;
    pool->prepare = order->prepare;
    pool->arg = order->arg;
    pool->counts = (struct write_counts){0};
    start_due_writes(pool);
}

void writer_pool_send_paced(struct writer_pool *pool, struct writer_pool_write *writes, uint32_t n)
{
    struct order order = {.pool = pool, .writes = writes, .n = n};
    bench_loop_call(pool->loop, start_order, &order);
}

void writer_pool_send_closed(struct writer_pool *pool, struct writer_pool_write *writes, uint32_t n, uint32_t in_flight,
                             void (*prepare)(void *arg, struct writer_pool_write *write), void *arg)
{
    struct order order = {pool, writes, n, in_flight, prepare, arg};
    CHECK(in_flight > 0);
    bench_loop_call(pool->loop, start_order, &order);
}

static void stop_sending(void *arg)
{
    struct writer_pool *pool = arg;
    pool->n = pool->next;
}

uint32_t writer_pool_stop(struct writer_pool *pool)
{
    bench_loop_call(pool->loop, stop_sending, pool);
    return pool->next;
}

/* --- waiting ------------------------------------------------------------------------------------------------------ */

struct view {
    struct writer_pool *pool;
    struct write_counts counts;
    bool all;
};

static void read_progress(void *arg)
{
    struct view *view = arg;
    struct writer_pool *pool = view->pool;
    view->counts = pool->counts;
    view->all = pool->next == pool->n && pool->counts.acked == pool->counts.sent;
}

lapse_result writer_pool_wait(struct writer_pool *pool, uint32_t timeout_ms, struct lapse_error *error)
{
    struct view view = {.pool = pool};
    uint32_t acked = 0;
    int64_t since_ns = bench_now_ns(), checked_ns = since_ns;
    for (;;) {
        bench_loop_call(pool->loop, read_progress, &view);
        int64_t now_ns = bench_now_ns();
        if (view.counts.refused)
            return lapse_fail(error, LAPSE_INTERNAL, "a write was rejected: %s", pool->refusal.message);
        if (view.all)
            return lapse_ok();
        if (bench_interrupted())
            return lapse_fail(error, LAPSE_CANCELLED, "interrupted");
        if (view.counts.acked != acked)
            since_ns = now_ns;
        acked = view.counts.acked;
        if (now_ns - since_ns > (int64_t)timeout_ms * 1000000)
            return lapse_fail(error, LAPSE_UNAVAILABLE, "no write was acknowledged for %u s%s%s", timeout_ms / 1000,
                              pool->refusal.message[0] != '\0' ? "; the last error was: " : "", pool->refusal.message);
        if (now_ns - checked_ns > CHECK_EVERY_MS * 1000000LL) {
            lapse_result result = system_check(pool->system, error);
            if (!lapse_is_ok(result))
                return result;
            checked_ns = now_ns;
        }
        bench_pause_ms(POLL_MS);
    }
}
