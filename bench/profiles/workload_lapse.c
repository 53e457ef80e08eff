/* Revokes grants through the client library, and verifies each result at the grant's sessions.
 *
 * Items are used in the order of their creation:
 *
 *   | bystanders | revoked | with open sessions (OPEN_ITEMS) | live, without sessions |
 *                          ^ next_item                                                ^ n_items
 *
 * The writers' loop is the generator. It sends each revocation, and opens the sessions of one further item. The
 * responses arrive on the threads of the clients. The watchers' loop checks the bystanders, so that waiting for an
 * agent's response does not delay a revocation. */
#include <stdatomic.h>
#include <stdlib.h>

#include "base/check.h"
#include "bench/harness/pacer.h"
#include "bench/profiles/workload.h"

/* Number of clients that send the revocations in turn. Each knows all endpoints and selects its own node, so a node's
 * failure also affects some of the callers. */
#define CLIENTS 6u
#define CALLS_MAX 100000u
#define CALL_TIMEOUT_MS 20000u
#define OPEN_ITEMS 300u
/* Maximum number of revocations in one iteration of the loop, so that a backlog does not block the loop. */
#define BATCH_MAX 32u
#define BYSTANDER_INTERVAL_MS 10
/* A check at an agent takes two HTTP requests. At the guards' rate, they would use more CPU time than the nodes. */
#define AGENT_BYSTANDER_INTERVAL_MS 50

struct call {
    struct fleet_access *access;
    struct revocation *revocation;
    struct lapse_error *failure; /* NULL unless the call has failed. */
    bool is_false_success;
    atomic_bool is_complete; /* The other members belong to the client's thread until this is set. */
};

struct lapse_workload {
    struct workload base;
    struct workload_options options;
    struct lapse_client *clients[CLIENTS];
    struct fleet_access *accesses[OPEN_ITEMS]; /* The items with open sessions, at their number modulo OPEN_ITEMS. */
    uint32_t next_item, n_items;
    struct pacer *pacer;
    uv_timer_t bystander_timer;
    struct call *calls;
    uint32_t n_calls, n_sent; /* The size of the current round, and the number of its calls that have started. */
};

static struct lapse_workload *lapse_workload_of(struct workload *workload)
{
    return CONTAINER_OF(workload, struct lapse_workload, base);
}

/* --- One revocation ----------------------------------------------------------------------------------------------- */

static void on_revoked(void *arg, const struct lapse_mutation *result, const struct lapse_error *error)
{
    static const struct lapse_error unconfirmed = {LAPSE_ABORTED, "the outcome of a revocation was not ENFORCED"};
    struct call *call = arg;
    int64_t *stage_ns = call->revocation->stage_ns;
    if (result != NULL)
        error = result->barrier.outcome == LAPSE_OUTCOME_ENFORCED ? NULL : &unconfirmed;
    /* A call that has timed out remains a sample, because its omission would improve the percentiles. */
    if (error == NULL || error->code == LAPSE_DEADLINE_EXCEEDED)
        stage_ns[STAGE_ENFORCED] = bench_now_ns();
    if (error == NULL) {
        call->is_false_success = !fleet_verify_revoked(call->access, &stage_ns[STAGE_FIRST], &stage_ns[STAGE_LAST]);
    } else {
        call->failure = mem_alloc(sizeof *call->failure);
        *call->failure = *error;
    }
    call->is_complete = true;
}

static void send_revocation(struct lapse_workload *w)
{
    const uint32_t i = w->n_sent++, item = w->next_item++;
    const struct lapse_end_args args = {
        .grant_id = cluster_item_id(w->base.bench->system, item), .reason = "measured", .wait = LAPSE_WAIT_ENFORCED};
    struct call *call = &w->calls[i];
    struct lapse_error error;
    call->access = w->accesses[item % OPEN_ITEMS];
    call->revocation = &w->base.revocations[i];
    *call->revocation = (struct revocation){.due_ns = workload_due_ns(&w->base, i), .sent_ns = bench_now_ns()};
    fleet_expect_termination(call->access);
    struct lapse_client *client = w->clients[item / w->options.fleet.groups % CLIENTS];
    if (!lapse_is_ok(lapse_revoke_async(client, &args, CALL_TIMEOUT_MS, on_revoked, call, NULL, &error)))
        on_revoked(call, NULL, &error);
    w->accesses[item % OPEN_ITEMS] = fleet_connect(w->base.fleet, item + OPEN_ITEMS);
}

static bool has_due_revocation(const struct lapse_workload *w, int64_t now_ns)
{
    return w->n_sent < w->n_calls && workload_due_ns(&w->base, w->n_sent) <= now_ns;
}

static void send_if_due(void *arg)
{
    struct lapse_workload *w = arg;
    for (uint32_t i = 0; i < BATCH_MAX && has_due_revocation(w, bench_now_ns()); i++)
        send_revocation(w);
    if (w->n_sent < w->n_calls)
        pacer_set(w->pacer, workload_due_ns(&w->base, w->n_sent));
}

/* --- Rounds ------------------------------------------------------------------------------------------------------- */

/* Creates items until `n` of them can be revoked without falling below the number of live grants. */
static lapse_result replenish_items(struct lapse_workload *w, uint32_t n, struct lapse_error *error)
{
    struct bench *bench = w->base.bench;
    const uint32_t live = w->options.grants > OPEN_ITEMS ? w->options.grants : OPEN_ITEMS;
    const uint32_t first = w->n_items, needed = w->next_item + live + n;
    if (needed <= first)
        return lapse_ok();
    w->n_items = needed;
    const lapse_result result = system_reserve(bench->system, needed, error);
    return lapse_is_ok(result) ? system_make_items(bench->system, bench->writers, first, needed - first, 0, error)
                               : result;
}

static lapse_result prepare_round(struct workload *workload, uint32_t n, struct lapse_error *error)
{
    struct lapse_workload *w = lapse_workload_of(workload);
    struct lapse_cluster_status status = {0};
    lapse_result result = replenish_items(w, n, error);
    if (lapse_is_ok(result))
        result = cluster_read_status(workload->bench->system, &status, error);
    if (lapse_is_ok(result))
        result = fleet_wait_revision(workload->fleet, status.revision, error);
    lapse_cluster_status_free(&status);
    free(w->calls);
    free(workload->revocations);
    w->calls = mem_calloc(n, sizeof *w->calls);
    workload->revocations = mem_calloc(n, sizeof *workload->revocations);
    workload->n_revocations = n;
    return result;
}

static void start_sending(void *arg)
{
    struct lapse_workload *w = arg;
    w->n_sent = 0;
    w->n_calls = w->base.n_revocations;
    w->base.start_ns = bench_now_ns();
    send_if_due(w);
}

static void start_round(struct workload *workload)
{
    bench_loop_call(workload->bench->writers, start_sending, lapse_workload_of(workload));
}

static bool is_complete(struct workload *workload, uint32_t i)
{
    return lapse_workload_of(workload)->calls[i].is_complete;
}

/* Sends the backlog first, because its omission would hide the latest revocations. */
static void stop_sending(void *arg)
{
    struct lapse_workload *w = arg;
    for (const int64_t now_ns = bench_now_ns(); has_due_revocation(w, now_ns);)
        send_revocation(w);
    w->base.n_revocations = w->n_calls = w->n_sent;
}

static void count_call(struct call *call, struct workload_counts *counts)
{
    counts->false_successes += call->is_false_success;
    if (call->failure == NULL)
        return;
    if (counts->incomplete++ == 0)
        counts->failure = *call->failure;
    counts->rejected += call->failure->code == LAPSE_RESOURCE_EXHAUSTED;
    counts->has_timed_out[STAGE_ENFORCED] |= call->failure->code == LAPSE_DEADLINE_EXCEEDED;
    free(call->failure);
}

static void finish_round(struct workload *workload, struct workload_counts *counts)
{
    struct lapse_workload *w = lapse_workload_of(workload);
    bench_loop_call(workload->bench->writers, stop_sending, w);
    for (uint32_t i = 0; i < workload->n_revocations; i++) {
        while (!w->calls[i].is_complete) /* Every call completes within its timeout. */
            uv_sleep(1);
        count_call(&w->calls[i], counts);
    }
}

/* --- Opening and closing ------------------------------------------------------------------------------------------ */

static void on_bystander_timer(uv_timer_t *timer)
{
    fleet_check_bystanders(timer->data);
}

static void open_generator(void *arg)
{
    struct lapse_workload *w = arg;
    uv_loop_t *loop = bench_loop_uv(w->base.bench->writers);
    for (uint32_t item = w->next_item; item < w->next_item + OPEN_ITEMS; item++)
        w->accesses[item % OPEN_ITEMS] = fleet_connect(w->base.fleet, item);
    w->pacer = pacer_new(loop, send_if_due, w);
}

static void start_bystanders(void *arg)
{
    struct lapse_workload *w = arg;
    const uint64_t interval_ms = w->options.fleet.agent != NULL ? AGENT_BYSTANDER_INTERVAL_MS : BYSTANDER_INTERVAL_MS;
    CHECK(uv_timer_init(bench_loop_uv(w->base.bench->watchers), &w->bystander_timer) == 0);
    w->bystander_timer.data = w->base.fleet;
    CHECK(uv_timer_start(&w->bystander_timer, on_bystander_timer, 0, interval_ms) == 0);
}

static void on_timer_closed(uv_handle_t *timer)
{
    free(CONTAINER_OF((uv_timer_t *)timer, struct lapse_workload, bystander_timer));
}

static void close_generator(void *arg)
{
    struct lapse_workload *w = arg;
    pacer_close(w->pacer);
}

/* Stops the checks, and then frees the workload. */
static void stop_bystanders(void *arg)
{
    struct lapse_workload *w = arg;
    uv_close((uv_handle_t *)&w->bystander_timer, on_timer_closed);
}

static void close_workload(struct workload *workload)
{
    struct lapse_workload *w = lapse_workload_of(workload);
    struct fleet *fleet = workload->fleet;
    for (uint32_t i = 0; i < CLIENTS; i++)
        lapse_client_free(w->clients[i]);
    free(w->calls);
    free(workload->revocations);
    if (w->pacer != NULL) {
        bench_loop_call(workload->bench->writers, close_generator, w);
        bench_loop_call(workload->bench->watchers, stop_bystanders, w);
    } else {
        free(w);
    }
    fleet_close(fleet);
}

/* Opens a client, and connects it, so that the first revocation does not include a handshake. */
static lapse_result open_client(struct system *system, uint32_t i, struct lapse_client **client,
                                struct lapse_error *error)
{
    struct lapse_cluster_status status = {0};
    struct cluster_user user;
    cluster_distant_user(system, cluster_revoker_name(system, i), 0, &user);
    user.options.calls_max = CALLS_MAX;
    lapse_result result = lapse_client_new(&user.options, client, error);
    if (lapse_is_ok(result))
        result = lapse_cluster_status(*client, NULL, CALL_TIMEOUT_MS, &status, error);
    lapse_cluster_status_free(&status);
    return result;
}

lapse_result workload_open_lapse(struct bench *bench, const struct workload_options *options, struct workload **out,
                                 struct lapse_error *error)
{
    static const struct workload_ops ops = {prepare_round, start_round, is_complete, finish_round, close_workload};
    struct lapse_workload *w = mem_calloc(1, sizeof *w);
    w->base = (struct workload){.ops = &ops, .bench = bench};
    w->options = *options;
    w->next_item = options->fleet.groups * FLEET_BYSTANDERS_PER_GROUP;
    cluster_set_groups(bench->system, options->fleet.groups);
    lapse_result result = replenish_items(w, 0, error);
    if (lapse_is_ok(result))
        result = fleet_open(bench->system, &options->fleet, &w->base.fleet, error);
    for (uint32_t i = 0; i < CLIENTS && lapse_is_ok(result); i++)
        result = open_client(bench->system, i, &w->clients[i], error);
    if (!lapse_is_ok(result)) {
        close_workload(&w->base);
        return result;
    }
    bench_loop_call(bench->writers, open_generator, w);
    bench_loop_call(bench->watchers, start_bystanders, w);
    *out = &w->base;
    return result;
}
