/* Writers and watchers for etcd, each with one connection.
 *
 * - item_make with a deadline sends LeaseGrant and then Put with that lease, as every etcd client must.
 * - Each watcher has one Watch for the deletions of all items, which resumes at the next member if the connection
 *   fails. */
#include "bench/peers/etcd/etcd.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "bench/peers/etcd/etcd_messages.h"
#include "bench/peers/peer_fleet.h"

#define CALL_MS 5000
#define OPEN_MS 10000
/* The defaults of etcdctl's --keepalive-time and --keepalive-timeout. A Status call stands in for its HTTP/2 ping. */
#define KEEPALIVE_NS 2000000000
#define KEEPALIVE_TIMEOUT_MS 6000
#define KEEPALIVE_CHECK_MS 100

/* --- writers ------------------------------------------------------------------------------------------------------ */

struct system_writer {
    struct system *system;
    struct bench_loop *loop;
    struct grpc_link *link;
    struct buf message; /* The request being encoded. */
};

struct etcd_op {
    struct system_writer *writer;
    uint32_t item;
    system_done done;
    void *arg;
};

lapse_result etcd_writer_open(struct system *system, struct bench_loop *loop, uint32_t node, struct system_writer **out,
                              struct lapse_error *error)
{
    struct grpc_link *link = NULL;
    CHECK(node >= 1 && node <= system->n_nodes);
    lapse_result result = grpc_link_open(loop, &etcd_of(system)->targets[node - 1], OPEN_MS, &link, error);
    if (!lapse_is_ok(result))
        return result;
    struct system_writer *writer = mem_calloc(1, sizeof *writer);
    writer->system = system;
    writer->loop = loop;
    writer->link = link;
    buf_init(&writer->message, 4096);
    *out = writer;
    return result;
}

void etcd_writer_close(struct system_writer *writer)
{
    if (writer == NULL)
        return;
    grpc_link_close(writer->loop, writer->link);
    buf_free(&writer->message);
    free(writer);
}

/* Returns whether a client would retry. Such errors are reported to the scenario as UNAVAILABLE. */
static bool is_retryable(enum lapse_code code)
{
    return code == LAPSE_DEADLINE_EXCEEDED || code == LAPSE_RESOURCE_EXHAUSTED || code == LAPSE_UNKNOWN;
}

static void op_end(struct etcd_op *op, const struct lapse_error *error)
{
    struct lapse_error mapped;
    if (error != NULL && is_retryable(error->code)) {
        (void)lapse_fail(&mapped, LAPSE_UNAVAILABLE, "%s", error->message);
        error = &mapped;
    }
    op->done(op->arg, error);
    free(op);
}

static void on_answer(void *arg, struct slice message, const struct lapse_error *error)
{
    (void)message;
    op_end(arg, error);
}

static struct etcd_op *op_new(struct system_writer *writer, uint32_t item, system_done done, void *arg)
{
    struct etcd_op *op = mem_alloc(sizeof *op);
    *op = (struct etcd_op){writer, item, done, arg};
    buf_clear(&writer->message);
    return op;
}

static void key_of(const struct system_writer *writer, char key[PEER_KEY_SIZE], uint32_t item)
{
    if (system_is_quiet(writer->system, item))
        snprintf(key, PEER_KEY_SIZE, "quiet/%08u", item);
    else
        peer_key(key, item);
}

static void put_item(struct etcd_op *op, uint64_t lease)
{
    struct system_writer *writer = op->writer;
    char key[PEER_KEY_SIZE], value[PEER_VALUE_LEN + 1];
    key_of(writer, key, op->item);
    peer_value(value, op->item);
    buf_clear(&writer->message);
    etcd_put_request(&writer->message, slice_str(key), slice_of(value, PEER_VALUE_LEN), lease);
    grpc_link_call(writer->link, ETCD_PUT, buf_slice(&writer->message), CALL_MS, on_answer, op);
}

static void on_lease(void *arg, struct slice message, const struct lapse_error *error)
{
    struct lapse_error malformed;
    uint64_t lease = 0;
    if (error == NULL && !etcd_parse_lease_response(message, &lease)) {
        (void)lapse_fail(&malformed, LAPSE_INTERNAL, "etcd returned no lease");
        error = &malformed;
    }
    if (error != NULL)
        op_end(arg, error);
    else
        put_item(arg, lease);
}

void etcd_item_make(struct system_writer *writer, uint32_t item, int64_t ttl_ms, system_done done, void *arg)
{
    struct etcd_op *op = op_new(writer, item, done, arg);
    CHECK(ttl_ms >= 0 && ttl_ms % 1000 == 0); /* etcd supports only TTLs of whole seconds (kind->ttl_ms_step). */
    if (ttl_ms == 0) {
        put_item(op, 0);
        return;
    }
    etcd_lease_request(&writer->message, (uint64_t)ttl_ms / 1000);
    grpc_link_call(writer->link, ETCD_LEASE_GRANT, buf_slice(&writer->message), CALL_MS, on_lease, op);
}

/* Deleting a missing key is also acknowledged. */
void etcd_item_end(struct system_writer *writer, uint32_t item, system_done done, void *arg)
{
    struct etcd_op *op = op_new(writer, item, done, arg);
    char key[PEER_KEY_SIZE];
    key_of(writer, key, item);
    etcd_delete_request(&writer->message, slice_str(key));
    grpc_link_call(writer->link, ETCD_DELETE_RANGE, buf_slice(&writer->message), CALL_MS, on_answer, op);
}

/* --- watchers ----------------------------------------------------------------------------------------------------- */

struct watcher {
    struct system_watcher *all;
    struct grpc_link *link; /* NULL until the watcher is started. */
    void *arg;
    uint32_t node;
    uint64_t next_revision; /* Where the watch resumes; 0 until it has been created for the first time. */
    int64_t received_ns;    /* Time of the last message; 0 while disconnected or waiting for a keepalive's response. */
};

struct system_watcher {
    struct peer_fleet fleet;
    const struct socket_target *targets;
    system_gone gone;
    uv_timer_t keepalive;
    struct watcher each[];
};

static struct system_watcher *of_fleet(struct peer_fleet *fleet)
{
    return CONTAINER_OF(fleet, struct system_watcher, fleet);
}

static void opening_failed(struct watcher *watcher, const char *why)
{
    struct system_watcher *all = watcher->all;
    peer_fleet_failed(&all->fleet, (uint32_t)(watcher - all->each), why);
}

static void on_created(void *arg, uint64_t revision)
{
    struct watcher *watcher = arg;
    if (watcher->next_revision != 0)
        return;
    watcher->next_revision = revision + 1;
    peer_fleet_mark_ready(&watcher->all->fleet);
}

static void on_deleted(void *arg, struct slice key, uint64_t revision)
{
    struct watcher *watcher = arg;
    uint32_t item;
    watcher->next_revision = revision + 1;
    if (peer_item(key, &item))
        watcher->all->gone(watcher->arg, item);
}

static void on_canceled(void *arg, struct slice reason)
{
    char text[160];
    opening_failed(arg, slice_to_cstr(reason, text, sizeof text) ? text : "canceled");
}

static void on_message(void *arg, struct slice message)
{
    static const struct etcd_watch_handler handler = {on_created, on_deleted, on_canceled};
    struct watcher *watcher = arg;
    watcher->received_ns = bench_now_ns();
    if (!etcd_parse_watch_response(message, &handler, arg))
        opening_failed(arg, "malformed event");
}

static void on_end(void *arg, const struct lapse_error *why)
{
    struct watcher *watcher = arg;
    opening_failed(watcher, why->message);
    grpc_link_drop(watcher->link, "the watch was closed");
}

static void on_up(void *arg)
{
    static const struct grpc_stream_handler handler = {on_message, on_end};
    struct watcher *watcher = arg;
    struct buf request;
    buf_init(&request, 256);
    /* Watch from "items/" to the first key that does not have this prefix. */
    etcd_watch_request(&request, slice_str(PEER_KEY_PREFIX), slice_str("items0"), watcher->next_revision);
    grpc_link_stream(watcher->link, ETCD_WATCH, buf_slice(&request), true, &handler, watcher);
    buf_free(&request);
    watcher->received_ns = bench_now_ns();
}

static void on_down(void *arg, const struct lapse_error *why)
{
    struct watcher *watcher = arg;
    opening_failed(watcher, why->message);
    watcher->received_ns = 0;
    watcher->node = watcher->node % watcher->all->fleet.peer->system.n_nodes + 1;
    grpc_link_aim(watcher->link, &watcher->all->targets[watcher->node - 1]);
}

static void on_keepalive_response(void *arg, struct slice message, const struct lapse_error *error)
{
    struct watcher *watcher = arg;
    (void)message;
    if (error == NULL || error->code != LAPSE_DEADLINE_EXCEEDED) {
        watcher->received_ns = bench_now_ns();
        return;
    }
    watcher->all->fleet.peer->system.watcher_timeouts++;
    grpc_link_drop(watcher->link, "keepalive timeout");
}

static void on_keepalive_check(uv_timer_t *timer)
{
    struct system_watcher *all = timer->data;
    int64_t now_ns = bench_now_ns();
    for (struct watcher *watcher = all->each; watcher < all->each + all->fleet.n; watcher++) {
        if (watcher->received_ns == 0 || now_ns - watcher->received_ns < KEEPALIVE_NS)
            continue;
        watcher->received_ns = 0;
        grpc_link_call(watcher->link, ETCD_STATUS, slice_str(""), KEEPALIVE_TIMEOUT_MS, on_keepalive_response, watcher);
    }
}

/* Thousands of watchers get no keepalives, whose load would be measured as etcd's. */
static void keepalive_start(void *arg)
{
    struct system_watcher *all = arg;
    CHECK(uv_timer_init(bench_loop_uv(all->fleet.loop), &all->keepalive) == 0);
    all->keepalive.data = all;
    if (all->fleet.n <= SYSTEM_NODES_MAX)
        CHECK(uv_timer_start(&all->keepalive, on_keepalive_check, KEEPALIVE_CHECK_MS, KEEPALIVE_CHECK_MS) == 0);
}

static void start_watcher(struct peer_fleet *fleet, uint32_t i)
{
    static const struct grpc_link_handler handler = {on_up, on_down};
    struct system_watcher *all = of_fleet(fleet);
    struct watcher *watcher = &all->each[i];
    watcher->node = peer_fleet_node(fleet, i);
    watcher->link = grpc_link_new(fleet->loop, &all->targets[watcher->node - 1], &handler, watcher);
}

static void on_closed(void *arg)
{
    peer_fleet_closed(arg);
}

static bool stop_watcher(struct peer_fleet *fleet, uint32_t i)
{
    struct grpc_link *link = of_fleet(fleet)->each[i].link;
    if (link != NULL)
        grpc_link_free(link, on_closed, fleet);
    return link != NULL;
}

lapse_result etcd_watchers_open(struct system *system, struct bench_loop *loop, uint32_t n, uint32_t node,
                                system_gone gone, void *args, size_t size, struct system_watcher **out,
                                struct lapse_error *error)
{
    static const struct peer_fleet_ops ops = {start_watcher, stop_watcher};
    struct etcd_system *etcd = etcd_of(system);
    struct system_watcher *all = mem_calloc(1, sizeof *all + n * sizeof all->each[0]);
    all->fleet = (struct peer_fleet){.ops = &ops, .peer = &etcd->peer, .loop = loop, .n = n, .node = node};
    all->targets = etcd->targets;
    all->gone = gone;
    for (uint32_t i = 0; i < n; i++)
        all->each[i] = (struct watcher){.all = all, .arg = (char *)args + i * size};
    bench_loop_call(loop, keepalive_start, all);
    lapse_result result = peer_fleet_open(&all->fleet, error);
    if (lapse_is_ok(result))
        *out = all;
    else
        etcd_watchers_close(all);
    return result;
}

static void keepalive_stop(void *arg)
{
    struct system_watcher *all = arg;
    CHECK(uv_timer_stop(&all->keepalive) == 0);
}

static void on_timer_closed(uv_handle_t *timer)
{
    free(timer->data);
}

static void close_timer(void *arg)
{
    struct system_watcher *all = arg;
    uv_close((uv_handle_t *)&all->keepalive, on_timer_closed);
}

void etcd_watchers_close(struct system_watcher *all)
{
    if (all == NULL)
        return;
    bench_loop_call(all->fleet.loop, keepalive_stop, all);
    peer_fleet_close(&all->fleet);
    bench_loop_call(all->fleet.loop, close_timer, all);
}
