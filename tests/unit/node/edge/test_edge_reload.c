/* Tests the effect of a new deny list on open connections. Uses the node's real network thread (the edge) and real TLS.
 * There is no store thread, so no connection is assigned a quota slot. */
#include <signal.h>

#include "net/grpc/grpc_client.h"
#include "node/core/loop.h"
#include "node/edge/edge_internal.h"
#include "tests/unit/net/tls_fixture.h"
#include "tests/unit/wait.h"

struct client {
    struct grpc_channel *channel; /* NULL once closed. */
    bool ended;                   /* The client's call has completed with `code`. */
    enum lapse_code code;
};

static uv_loop_t loop;
static char *dir;
static struct edge *edge;
static struct admission *admission;
static struct tls_identity *denying;
static struct client denied, others[2]; /* Oldest first. */
static unsigned opened;
static bool is_slow, is_drained;

/* Replaces libuv's function. While `is_slow` is set, the clock advances so fast that each batch of work has time to
 * check only one connection. */
uint64_t uv_hrtime(void)
{
    static uint64_t now_ns;
    return now_ns += is_slow ? SUBSCRIPTION_TICK_MS * 1000000ull / 5 : 1;
}

/* These functions replace edge_slots.c. */
void edge_slot_open(struct edge_connection *connection)
{
    tls_stream_mark_known(grpc_connection_stream(connection->grpc));
    opened++;
}

void edge_slot_close(struct edge_connection *connection)
{
    (void)connection;
}

void edge_slots_recheck(struct edge *looked_at)
{
    (void)looked_at;
}

void edge_log_refused_connection(struct edge_connection *connection, const struct lapse_error *why)
{
    (void)connection, (void)why;
}

static void on_open(struct grpc_channel *channel, const struct stream_peer *peer)
{
    (void)channel, (void)peer;
}

static void on_goaway(struct grpc_channel *channel)
{
    (void)channel;
}

static void on_close(struct grpc_channel *channel, const struct lapse_error *why)
{
    (void)why;
    ((struct client *)grpc_channel_owner(channel))->channel = NULL;
}

static void on_message(struct grpc_request *request, struct slice message)
{
    (void)request, (void)message;
}

static void on_end(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    struct client *client = grpc_request_owner(request);
    (void)message, (void)sent;
    client->ended = true;
    client->code = code;
}

static void on_drained(void *arg)
{
    (void)arg;
    is_drained = true;
}

static void connect_client(struct client *client, const char *name)
{
    static const struct grpc_channel_handler handler = {on_open, on_goaway, on_close, NULL};
    const struct tls_options tls = {.alpn = "h2", .connect_timeout_ms = 60000, .handshake_timeout_ms = 60000};
    const struct grpc_channel_options options = {.authority = "node", .keepalive_timeout_ms = 60000};
    struct tls_identity *identity = fixture_identity(dir, name);
    struct stream *stream;
    expect(lapse_is_ok(tls_connect(&loop, "127.0.0.1", edge_port(edge), NULL, identity, &tls,
                                   (struct stream_handler){0}, NULL, &stream, NULL)));
    tls_identity_unref(identity);
    client->channel = grpc_channel_new(&loop, stream, &options, &handler, client);
}

static void wait_until_ready(struct client *client, const char *name)
{
    unsigned before = opened;
    connect_client(client, name);
    RUN_UNTIL(opened > before && grpc_channel_is_ready(client->channel));
}

static enum lapse_code run_call(struct client *client)
{
    static const struct grpc_request_handler handler = {on_message, on_end, NULL};
    struct grpc_request *request;
    client->ended = false;
    expect(lapse_is_ok(grpc_channel_call(client->channel, "/grpc.health.v1.Health/Check", NULL, slice_str(""), false,
                                         -1, &handler, client, &request)));
    RUN_UNTIL(client->ended);
    return client->code;
}

static struct core core; /* The core does not run, so the cluster membership never changes. */

/* The edge's timer does not run, so connections are checked only during a reload. */
static void set_up(void)
{
    static struct config config = {.client.host = "127.0.0.1"};
    (void)signal(SIGPIPE, SIG_IGN);
    expect_eq(uv_loop_init(&loop), 0);
    dir = fixture_ca("example.org");
    fixture_issue(dir, "lapse/node/1", "node");
    fixture_issue(dir, "user/dev1", "denied");
    fixture_issue(dir, "user/dev2", "other");
    struct tls_files files = fixture_files(dir, "node");
    files.deny_list = fixture_path(dir, "deny");
    FILE *file = fopen(files.deny_list, "w");
    expect(file != NULL && fputs("spiffe://example.org/user/dev1\n", file) >= 0 && fclose(file) == 0);
    expect(lapse_is_ok(tls_identity_load(&files, &denying, NULL)));
    admission = admission_new(&(struct admission_limits){.calls_per_principal = 9, .requests_per_second = 99});
    core.context.ring = ring_new(1, 1024);
    core.context.clock = node_clock_new();
    core.endpoints = endpoints_new(&core.context);
    core.memory = memory_monitor_new(&core.context);
    struct edge_options options = {
        .config = &config, .core = &core, .identity = fixture_identity(dir, "node"), .admission = admission};
    expect(lapse_is_ok(edge_open(&loop, &options, &edge, NULL)));
    tls_identity_unref(options.identity);
    expect_eq(uv_timer_stop(&edge->tick), 0);
}

static void tear_down(void)
{
    edge_drain(edge, 0, on_drained, NULL);
    RUN_UNTIL(is_drained);
    edge_close(edge);
    expect_eq(uv_run(&loop, UV_RUN_DEFAULT), 0);
    expect_eq(uv_loop_close(&loop), 0);
    edge_free(edge);
    memory_monitor_free(core.memory);
    endpoints_free(core.endpoints);
    node_clock_free(core.context.clock);
    ring_free(core.context.ring);
    admission_free(admission);
    tls_identity_unref(denying);
    fixture_remove(dir);
}

static void reload_identity(void)
{
    is_slow = true;
    edge_set_identity(edge, denying);
    is_slow = false;
}

TestSuite(edge_reload, .init = set_up, .fini = tear_down, .timeout = 300);

Test(edge_reload, a_denied_connection_that_no_slice_has_reached_gets_no_call)
{
    wait_until_ready(&denied, "denied");
    wait_until_ready(&others[0], "other");
    wait_until_ready(&others[1], "other");
    expect_eq(run_call(&denied), LAPSE_OK);
    reload_identity();
    expect_eq(run_call(&others[0]), LAPSE_OK);
    expect_eq(run_call(&denied), LAPSE_UNAVAILABLE);
    RUN_UNTIL(denied.channel == NULL);
}

Test(edge_reload, a_handshake_that_began_before_the_reload_is_checked_against_the_new_list)
{
    connect_client(&denied, "denied");
    RUN_UNTIL(!LIST_EMPTY(&edge->connections));
    reload_identity();
    RUN_UNTIL(denied.channel == NULL || opened > 0);
    expect_eq(opened, 0);
}

Test(edge_reload, reloads_in_quick_succession_reach_the_oldest_connection_too)
{
    wait_until_ready(&denied, "denied");
    wait_until_ready(&others[0], "other");
    wait_until_ready(&others[1], "other");
    for (int i = 0; i < 3; i++)
        reload_identity();
    for (int i = 0; i < 3; i++)
        expect_eq(run_call(&others[1]), LAPSE_OK);
    expect(denied.channel == NULL || !grpc_channel_is_ready(denied.channel));
}

Test(edge_reload, a_connection_that_a_slice_has_passed_is_verified_again_after_the_next_reload)
{
    wait_until_ready(&others[0], "other");
    wait_until_ready(&others[1], "other");
    wait_until_ready(&denied, "denied");
    struct tls_identity *same = fixture_identity(dir, "node");
    is_slow = true;
    edge_set_identity(edge, same);
    tls_identity_unref(same);
    reload_identity();
    expect_eq(uv_timer_again(&edge->tick), 0);
    RUN_UNTIL(denied.channel == NULL);
}
