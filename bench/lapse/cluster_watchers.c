/* Each watcher has a connection with one Watch stream of all grants. A disconnected watcher resumes after the last
 * revision that it received, so it misses no event. In a running cluster, whose nodes may be killed permanently, it
 * resumes at the next node.
 *
 * A watcher reads only as far as the grant's ticket in an event, because full decoding is not being measured. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/wire.h"
#include "bench/harness/progress.h"
#include "bench/lapse/cluster_internal.h"
#include "bench/report/report.h"
#include "client/rpc.h"

/* Number of concurrent handshakes, and the timeout of such a batch. */
#define BATCH 256u
#define TIMEOUT_MS 120000
/* How many connections of one principal a node accepts by default. */
#define WATCHERS_PER_NODE 4096u
/* Interval of progress messages. It is long, because frequent messages for thousands of idle watchers would affect the
 * results. */
#define PROGRESS_MS 60000

/* Field numbers of lapse.v1.WatchResponse, Event, Grant, Progress and WatchCreated. */
enum {
    WATCH_EPOCH = 1,
    WATCH_EVENT = 2,
    WATCH_PROGRESS = 3,
    WATCH_SNAPSHOT_GRANT = 5,
    WATCH_SNAPSHOT_END = 6,
    WATCH_CREATED = 7
};
enum { EVENT_REVISION = 1, EVENT_TYPE = 3, EVENT_GRANT = 4 };
enum { GRANT_STATE = 2, GRANT_TICKET = 7 };
enum { MARK_REVISION = 1 };

struct watcher {
    struct system_watcher *all;
    struct grpc_link *link;
    void *arg;
    uint32_t node; /* The node to which this watcher connects. */
    bool n_ready;
    uint64_t epoch, revision; /* The position after which to resume; 0: the current position. */
};

struct system_watcher {
    struct cluster *cluster;
    struct bench_loop *loop;
    struct bench_gate *gate;
    system_gone gone;
    struct socket_target targets[SYSTEM_NODES_MAX];
    uint32_t node, n, n_open; /* `n_open` counts the watchers that have a link. */
    /* The latest failure of any watcher. The loop's thread owns this member while it runs. */
    struct lapse_error trouble;
    struct watcher each[];
};

/* --- Stream messages ---------------------------------------------------------------------------------------------- */

static void handle_grant(struct watcher *watcher, struct slice bytes)
{
    struct wire_reader grant = wire_reader(bytes);
    struct wire_field field;
    uint64_t state = 0;
    uint32_t item;
    while (wire_next(&grant, &field))
        if (field.number == GRANT_STATE) {
            state = field.value;
        } else if (field.number == GRANT_TICKET) {
            if (state >= LAPSE_STATE_EXPIRED && cluster_ticket_parse(watcher->all->cluster, field.bytes, &item))
                watcher->all->gone(watcher->arg, item);
            return;
        }
}

static void handle_event(struct watcher *watcher, struct slice bytes)
{
    struct wire_reader event = wire_reader(bytes);
    struct wire_field field;
    uint64_t type = 0;
    while (wire_next(&event, &field))
        if (field.number == EVENT_REVISION) {
            watcher->revision = field.value;
        } else if (field.number == EVENT_TYPE) {
            type = field.value;
        } else if (field.number == EVENT_GRANT) {
            if (type >= LAPSE_EVENT_EXPIRED && type <= LAPSE_EVENT_TIMED_OUT)
                handle_grant(watcher, field.bytes);
            return;
        }
}

static void handle_progress(struct watcher *watcher, struct slice bytes)
{
    struct wire_reader mark = wire_reader(bytes);
    struct wire_field field;
    while (wire_next(&mark, &field))
        if (field.number == MARK_REVISION)
            watcher->revision = field.value;
}

static void mark_established(struct watcher *watcher)
{
    if (watcher->n_ready)
        return;
    watcher->n_ready = true;
    bench_gate_step(watcher->all->gate);
}

static void on_message(void *arg, struct slice message)
{
    struct watcher *watcher = arg;
    struct wire_reader reader = wire_reader(message);
    struct wire_field field;
    while (wire_next(&reader, &field))
        switch (field.number) {
        case WATCH_EPOCH:
            watcher->epoch = field.value;
            break;
        case WATCH_EVENT:
            handle_event(watcher, field.bytes);
            break;
        case WATCH_SNAPSHOT_GRANT:
            handle_grant(watcher, field.bytes);
            break;
        case WATCH_CREATED:
            if (watcher->revision == 0)
                handle_progress(watcher, field.bytes);
            mark_established(watcher);
            break;
        case WATCH_PROGRESS:
        case WATCH_SNAPSHOT_END:
            handle_progress(watcher, field.bytes);
            break;
        default:
            break;
        }
}

static void on_end(void *arg, const struct lapse_error *why)
{
    struct watcher *watcher = arg;
    if (why->code == LAPSE_CANCELLED)
        return;
    watcher->all->trouble = *why;
    grpc_link_drop(watcher->link, "the watch stream was closed"); /* The link then reconnects. */
}

/* --- connections -------------------------------------------------------------------------------------------------- */

static void on_up(void *arg)
{
    static const struct grpc_stream_handler handler = {on_message, on_end};
    struct watcher *watcher = arg;
    struct lapse_watch_options options = {
        .scope = {.resource = watcher->all->cluster->system.quiet_from == 0 ? NULL : CLUSTER_RESOURCES "*"},
        .epoch = watcher->epoch,
        .revision = watcher->revision,
        .progress_ms = PROGRESS_MS};
    struct buf request;
    buf_init(&request, 256);
    CHECK(lapse_is_ok(codec_encode(&schema_watch_options, &options, &request)));
    grpc_link_stream(watcher->link, "/lapse.v1.Grants/Watch", buf_slice(&request), false, &handler, watcher);
    buf_free(&request);
}

static void on_down(void *arg, const struct lapse_error *why)
{
    struct watcher *watcher = arg;
    struct system_watcher *all = watcher->all;
    all->trouble = *why;
    if (all->cluster->is_ours)
        return;
    watcher->node = watcher->node % all->cluster->system.n_nodes + 1;
    grpc_link_aim(watcher->link, &all->targets[watcher->node - 1]);
}

static void open_batch(void *arg)
{
    static const struct grpc_link_handler handler = {on_up, on_down};
    struct system_watcher *all = arg;
    for (uint32_t i = 0; i < BATCH && all->n_open < all->n; i++) {
        struct watcher *watcher = &all->each[all->n_open];
        watcher->node = all->node != 0 ? all->node : all->n_open % all->cluster->system.n_nodes + 1;
        watcher->link = grpc_link_new(all->loop, &all->targets[watcher->node - 1], &handler, watcher);
        all->n_open++;
    }
}

static void copy_trouble(void *arg)
{
    struct lapse_error **both = arg;
    *both[0] = *both[1];
}

static lapse_result open_all(struct system_watcher *all, struct lapse_error *error)
{
    while (all->n_open < all->n) {
        uint32_t left = all->n - all->n_open;
        progress("opening watchers", all->n_open, all->n);
        bench_gate_expect(all->gate, left < BATCH ? left : BATCH);
        bench_loop_call(all->loop, open_batch, all);
        if (!bench_gate_wait(all->gate, TIMEOUT_MS)) {
            struct lapse_error last, *both[] = {&last, &all->trouble};
            bench_loop_call(all->loop, copy_trouble, both);
            return bench_interrupted()
                       ? lapse_fail(error, LAPSE_CANCELLED, "interrupted")
                       : lapse_fail(error, LAPSE_UNAVAILABLE, "cannot start the watchers: %.200s", last.message);
        }
    }
    progress_end();
    return lapse_ok();
}

/* Checks the connection limit. Excess watchers would be rejected repeatedly, without any message. */
static lapse_result check_capacity(const struct system *system, uint32_t n, uint32_t node, struct lapse_error *error)
{
    uint32_t nodes = node != 0 ? 1 : system->n_nodes;
    bool ours = system->nodes[0].pid != 0 && strstr(system->flags, "connections-per-principal") == NULL;
    if (!ours || n <= nodes * WATCHERS_PER_NODE)
        return lapse_ok();
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "%u watchers exceed the limit of %u on each of %u nodes: use fewer watchers, more --nodes, or "
                      "--node-flag=--limits-connections-per-principal=N",
                      n, WATCHERS_PER_NODE, nodes);
}

lapse_result cluster_watchers_open(struct system *system, struct bench_loop *loop, uint32_t n, uint32_t node,
                                   system_gone gone, void *args, size_t size, struct system_watcher **watchers,
                                   struct lapse_error *error)
{
    lapse_result result = check_capacity(system, n, node, error);
    if (!lapse_is_ok(result))
        return result;
    struct system_watcher *all = mem_calloc(1, sizeof *all + n * sizeof all->each[0]);
    all->cluster = cluster_of(system);
    all->loop = loop;
    all->gate = bench_gate_new();
    all->gone = gone;
    all->node = node;
    all->n = n;
    (void)lapse_fail(&all->trouble, LAPSE_UNAVAILABLE, "no response");
    for (uint32_t i = 0; i < n; i++) {
        all->each[i].all = all;
        all->each[i].arg = (char *)args + i * size;
    }
    for (uint32_t i = 1; i <= system->n_nodes && lapse_is_ok(result); i++)
        result = cluster_target(all->cluster, i, CLUSTER_ENFORCER, &all->targets[i - 1], error);
    if (lapse_is_ok(result))
        result = open_all(all, error);
    if (lapse_is_ok(result))
        *watchers = all;
    else
        cluster_watchers_close(all);
    return result;
}

static void on_closed(void *arg)
{
    struct system_watcher *all = arg;
    bench_gate_step(all->gate);
}

static void close_all(void *arg)
{
    struct system_watcher *all = arg;
    /* Count down the gate for each watcher that was never established, because the gate still waits for it. */
    for (uint32_t i = 0; i < all->n_open; i++)
        mark_established(&all->each[i]);
    bench_gate_expect(all->gate, all->n_open);
    for (uint32_t i = 0; i < all->n_open; i++)
        grpc_link_free(all->each[i].link, on_closed, all);
}

void cluster_watchers_close(struct system_watcher *all)
{
    if (all == NULL)
        return;
    bench_loop_call(all->loop, close_all, all);
    while (!bench_gate_wait(all->gate, 1000))
        uv_sleep(1);
    bench_gate_free(all->gate);
    free(all);
}
