#include "tests/unit/client/lib/fake_node.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/thread.h"
#include "proto/api/codec.h"
#include "proto/api/convert.h"
#include "proto/api/encode.h"
#include "tests/unit/watch_event.h"
#include "tests/unit/net/tls_fixture.h"
#include "tests/unit/net/reserved_port.h"

struct watch {
    TAILQ_ENTRY(watch) entry;
    struct grpc_call *call;
    uint64_t sent; /* Last revision sent. */
};

struct connection {
    TAILQ_ENTRY(connection) entry;
    struct fake_node *node;
    struct grpc_connection *grpc;
};

struct fake_node {
    struct fake_cluster *cluster;
    struct grpc_method methods[16];
    void *state; /* See struct fake_service. */
    uv_loop_t loop;
    uv_async_t wake;
    pthread_t thread;
    struct tls_identity *identity;
    struct tls_listener *listener;
    uint16_t port;
    _Atomic int mode;
    _Atomic bool stop;
    bool stopping;
    struct grpc_call *held; /* See FAKE_HOLDS. */
    lapse_v1_EndRequest held_request;
    _Atomic bool is_releasing;
    _Atomic uint32_t calls, accepted, handshakes, open_watches, open_standbys;
    TAILQ_HEAD(, connection) connections;
    TAILQ_HEAD(, watch) watches;
};

/* --- Grants and events, derived deterministically from a number --------------------------------------------------- */

static void grant_of(uint64_t number, struct grant *grant)
{
    static const uint8_t zeros[10];
    memset(grant, 0, sizeof *grant);
    grant->id = grant_id_make((int64_t)number, zeros);
    grant->state = GRANT_ACTIVE;
    grant->subject = slice_str("spiffe://test.lapse/user/dev1");
    grant->resource = slice_str("db/prod/orders");
    grant->actions[0] = slice_str("connect");
    grant->actions[1] = slice_str("read");
    grant->n_actions = 2;
    grant->justification = slice_str("a test: \xC3\xA4\xC3\xB6\xC3\xBC");
    grant->requester = grant->subject;
    grant->approvals[0] = (struct grant_approval){slice_str("spiffe://test.lapse/user/oncall"), 5, slice_str("ok")};
    grant->n_approvals = 1;
    grant->labels[0] = (struct grant_label){slice_str("team"), slice_str("core")};
    grant->n_labels = 1;
    grant->binding.networks[0] = slice_str("10.0.0.0/8");
    grant->binding.n_networks = 1;
    grant->deadline_ms = 1800000000000;
    grant->revision = number;
}

static struct response_position point_now(struct fake_cluster *cluster)
{
    return (struct response_position){cluster->epoch, cluster->revision, 1700000000000};
}

void fake_node_send(struct grpc_call *call, struct slice message)
{
    struct blob *blob = blob_new(message);
    (void)grpc_call_send(call, blob);
    blob_unref(blob);
}

static void send_buf(struct grpc_call *call, struct buf *bytes)
{
    fake_node_send(call, buf_slice(bytes));
    buf_clear(bytes);
}

/* --- Unary calls -------------------------------------------------------------------------------------------------- */

struct fake_node *fake_node_of(struct grpc_call *call)
{
    struct connection *connection = grpc_connection_owner(grpc_call_connection(call));
    return connection->node;
}

static void hang_up(struct grpc_call *call)
{
    struct lapse_error why = {LAPSE_UNAVAILABLE, "hung up"};
    struct stream *stream = grpc_connection_stream(grpc_call_connection(call));
    if (stream != NULL) /* NULL if the connection is already closing. */
        stream_close(stream, &why);
}

/* Applies the node's fault mode. Returns true if that has handled the call. */
static bool apply_fault(struct grpc_call *call)
{
    struct fake_node *node = fake_node_of(call);
    const int mode = atomic_load(&node->mode);
    atomic_fetch_add(&node->calls, call != node->held);
    switch (mode) {
    case FAKE_UNAVAILABLE:
        grpc_call_finish(call, LAPSE_UNAVAILABLE, "no leader");
        return true;
    case FAKE_REFUSES:
        grpc_call_finish(call, LAPSE_PERMISSION_DENIED, "you lack the role operator");
        return true;
    case FAKE_FAILS:
        grpc_call_finish_with_detail(call, node->cluster->failure.code, node->cluster->failure.message,
                                     node->cluster->failure.detail);
        return true;
    case FAKE_SILENT:
        return true;
    case FAKE_ANSWERS_JUNK:
        grpc_call_reply(call, slice_str("\xFF\xFF\xFF"));
        return true;
    default:
        return false;
    }
}

/* Records a write. Returns false if its request_id has been seen before. */
static bool write_once(struct fake_cluster *cluster, const char *request_id)
{
    cluster->attempts++;
    for (uint32_t i = 0; i < cluster->n_requests; i++)
        if (strcmp(cluster->request_ids[i], request_id) == 0)
            return false;
    CHECK(cluster->n_requests < FAKE_REQUESTS_MAX && strlen(request_id) < 65);
    strcpy(cluster->request_ids[cluster->n_requests++], request_id);
    return true;
}

static void respond_to_revocation(struct grpc_call *call, const lapse_v1_EndRequest *request)
{
    struct fake_node *node = fake_node_of(call);
    struct buf answer;
    struct grant grant;
    pthread_mutex_lock(&node->cluster->lock);
    bool fresh = write_once(node->cluster, request->request_id);
    node->cluster->last_wait = request->which_optional_wait != 0 ? (int)request->wait : -1;
    struct response_position position = point_now(node->cluster);
    pthread_mutex_unlock(&node->cluster->lock);
    if (atomic_load(&node->mode) == FAKE_HANGS_UP) {
        hang_up(call);
        return;
    }
    grant_of(7, &grant);
    grant.state = GRANT_REVOKED;
    grant.reason = slice_str(request->reason);
    buf_init(&answer, LIMIT_MESSAGE_OUT);
    CHECK(lapse_is_ok(PROTO_ENCODE(&answer, mutation_response, PROTO_POINT(position), .grant = &grant,
                                   .replayed = !fresh, .barrier = NULL)));
    grpc_call_reply(call, buf_slice(&answer));
    buf_free(&answer);
}

static void on_revoke(struct grpc_call *call, struct slice message)
{
    struct fake_node *node = fake_node_of(call);
    static __thread lapse_v1_EndRequest request;
    const bool holds = atomic_load(&node->mode) == FAKE_HOLDS;
    if (apply_fault(call))
        return;
    CHECK(lapse_is_ok(proto_decode(lapse_v1_EndRequest_fields, message, &request, NULL)));
    if (holds) {
        node->held = call;
        node->held_request = request;
    } else {
        respond_to_revocation(call, &request);
    }
}

static void on_get(struct grpc_call *call, struct slice message)
{
    struct fake_node *node = fake_node_of(call);
    struct buf answer;
    struct grant grant;
    (void)message;
    if (apply_fault(call))
        return;
    grant_of(7, &grant);
    struct response_position position = point_now(node->cluster);
    buf_init(&answer, LIMIT_MESSAGE_OUT);
    CHECK(lapse_is_ok(PROTO_ENCODE(&answer, get_response, PROTO_POINT(position), .grant = &grant)));
    grpc_call_reply(call, buf_slice(&answer));
    buf_free(&answer);
}

/* Returns the request's parameters as a grant, using the same conversions as a real node. */
static void on_request(struct grpc_call *call, struct slice message)
{
    struct fake_node *node = fake_node_of(call);
    static __thread lapse_v1_RequestRequest request;
    struct command command;
    struct lapse_error error;
    struct buf answer;
    if (apply_fault(call))
        return;
    if (!lapse_is_ok(proto_decode(lapse_v1_RequestRequest_fields, message, &request, &error)) ||
        !lapse_is_ok(proto_request_borrow(&request, &command, &error))) {
        grpc_call_finish(call, error.code, error.message);
        return;
    }
    struct response_position position = point_now(node->cluster);
    command.request.terms.state = GRANT_PENDING;
    buf_init(&answer, LIMIT_MESSAGE_OUT);
    CHECK(lapse_is_ok(PROTO_ENCODE(&answer, mutation_response, PROTO_POINT(position), .grant = &command.request.terms,
                                   .replayed = false, .barrier = NULL)));
    grpc_call_reply(call, buf_slice(&answer));
    buf_free(&answer);
}

static void on_transfer(struct grpc_call *call, struct slice message)
{
    struct fake_node *node = fake_node_of(call);
    static const uint8_t leader_two[] = {0x08, 0x02};
    (void)message;
    if (apply_fault(call))
        return;
    pthread_mutex_lock(&node->cluster->lock);
    node->cluster->attempts++;
    pthread_mutex_unlock(&node->cluster->lock);
    if (atomic_load(&node->mode) == FAKE_HANGS_UP)
        hang_up(call);
    else
        grpc_call_reply(call, slice_of(leader_two, sizeof leader_two));
}

/* Serves an empty first response, then three chunks of FAKE_PIECE bytes. */
static void on_backup(struct grpc_call *call, struct slice message)
{
    struct fake_node *node = fake_node_of(call);
    lapse_v1_BackupRequest request;
    struct buf bytes;
    CHECK(lapse_is_ok(proto_decode(lapse_v1_BackupRequest_fields, message, &request, NULL)));
    if (apply_fault(call))
        return;
    if (request.offset == 2 * FAKE_PIECE && atomic_load(&node->mode) == FAKE_CUTS_SNAPSHOT) {
        atomic_store(&node->mode, FAKE_SERVES);
        grpc_call_finish(call, LAPSE_NOT_FOUND, "start over");
        return;
    }
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    struct wire_writer writer = wire_writer(&bytes);
    wire_put_uint(&writer, lapse_v1_BackupChunk_offset_tag, request.offset);
    if (request.backup_id != 0)
        wire_put_bytes(&writer, lapse_v1_BackupChunk_data_tag, slice_of("piece", FAKE_PIECE));
    wire_put_uint(&writer, lapse_v1_BackupChunk_size_tag, request.backup_id != 0 ? 3 * FAKE_PIECE : 0);
    wire_put_uint(&writer, lapse_v1_BackupChunk_backup_id_tag, 7);
    grpc_call_reply(call, buf_slice(&bytes));
    buf_free(&bytes);
}

/* --- Watches ------------------------------------------------------------------------------------------------------ */

static void send_event(struct grpc_call *call, uint64_t epoch, uint64_t revision)
{
    struct buf bytes;
    struct grant grant;
    grant_of(revision, &grant);
    struct event_message event = {.revision = revision, .time_ms = 1, .type = 3, .grant = &grant};
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    CHECK(lapse_is_ok(encode_watch_event(epoch, &event, &bytes)));
    send_buf(call, &bytes);
    buf_free(&bytes);
}

static void send_snapshot(struct grpc_call *call, struct fake_node *node)
{
    struct fake_cluster *cluster = node->cluster;
    struct response_position position = point_now(cluster);
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    for (uint32_t i = 1; i <= cluster->snapshot_grants; i++) {
        struct grant grant;
        grant_of(i, &grant);
        CHECK(lapse_is_ok(proto_encode_watch_grant(position.epoch, &grant, &bytes)));
        send_buf(call, &bytes);
        if (atomic_load(&node->mode) == FAKE_CUTS_SNAPSHOT && i == cluster->snapshot_grants / 2) {
            atomic_store(&node->mode, FAKE_SERVES);
            grpc_call_finish(call, LAPSE_UNAVAILABLE, "going down");
            buf_free(&bytes);
            return;
        }
    }
    CHECK(lapse_is_ok(proto_encode_watch_snapshot_end(&position, &bytes)));
    send_buf(call, &bytes);
    buf_free(&bytes);
}

static void push_events(struct fake_node *node, struct watch *watch)
{
    struct fake_cluster *cluster = node->cluster;
    uint64_t epoch = cluster->epoch + (atomic_load(&node->mode) == FAKE_BRINGS_ANOTHER_EPOCH);
    if (atomic_load(&node->mode) == FAKE_DISORDERS && cluster->revision >= watch->sent + 2) {
        send_event(watch->call, epoch, watch->sent + 2);
        send_event(watch->call, epoch, watch->sent + 1);
        watch->sent = cluster->revision;
    }
    while (watch->sent < cluster->revision)
        send_event(watch->call, epoch, ++watch->sent);
}

static void begin_watch(struct fake_node *node, struct grpc_call *call, const lapse_v1_WatchRequest *request)
{
    struct fake_cluster *cluster = node->cluster;
    struct watch *watch = mem_calloc(1, sizeof *watch);
    struct response_position position = point_now(cluster);
    bool resume = request->epoch == cluster->epoch && request->revision >= cluster->ring;
    bool resync = request->epoch != 0 && !resume;
    struct buf bytes;

    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    watch->call = call;
    watch->sent = resume ? request->revision : cluster->revision;
    if (resume && atomic_load(&node->mode) == FAKE_LAGS)
        watch->sent -= watch->sent < 2 ? watch->sent : 2;
    if (resume)
        position.revision = request->revision;
    CHECK(lapse_is_ok(proto_encode_watch_created(&position, &bytes)));
    send_buf(call, &bytes);
    if (resync) {
        CHECK(lapse_is_ok(proto_encode_watch_resync(cluster->epoch, "too far behind", &bytes)));
        send_buf(call, &bytes);
    }
    grpc_call_set_data(call, watch);
    TAILQ_INSERT_TAIL(&node->watches, watch, entry);
    atomic_fetch_add(&node->open_watches, 1);
    if (resync || request->snapshot)
        send_snapshot(call, node);
    buf_free(&bytes);
    push_events(node, watch);
}

static void on_watch(struct grpc_call *call, struct slice message)
{
    struct fake_node *node = fake_node_of(call);
    static __thread lapse_v1_WatchRequest request;
    if (apply_fault(call))
        return;
    CHECK(lapse_is_ok(proto_decode(lapse_v1_WatchRequest_fields, message, &request, NULL)));
    pthread_mutex_lock(&node->cluster->lock);
    begin_watch(node, call, &request);
    pthread_mutex_unlock(&node->cluster->lock);
}

static void on_watch_close(struct grpc_call *call)
{
    struct fake_node *node = fake_node_of(call);
    struct watch *watch = grpc_call_data(call);
    if (watch == NULL)
        return;
    TAILQ_REMOVE(&node->watches, watch, entry);
    atomic_fetch_sub(&node->open_watches, 1);
    free(watch);
}

static void on_health(struct grpc_call *call, struct slice message)
{
    int mode = atomic_load(&fake_node_of(call)->mode);
    (void)message;
    fake_node_send(call, slice_str(mode == FAKE_UNAVAILABLE ? "\x08\x02" : "\x08\x01"));
    if (mode == FAKE_FULL)
        grpc_connection_shutdown(grpc_call_connection(call), 0);
}

static void on_list_members(struct grpc_call *call, struct slice message)
{
    const struct fake_cluster *cluster = fake_node_of(call)->cluster;
    lapse_v1_Membership membership = {.cluster = "test", .epoch = 1, .index = 1};
    struct buf bytes;
    (void)message;
    for (pb_size_t i = 0; i < ARRAY_LEN(cluster->advertised) && cluster->advertised[i][0] != '\0'; i++) {
        membership.members[i].id = ++membership.members_count;
        strcpy(membership.members[i].endpoint, cluster->advertised[i]);
    }
    buf_init(&bytes, lapse_v1_Membership_size);
    CHECK(lapse_is_ok(proto_encode(lapse_v1_Membership_fields, &membership, &bytes)));
    grpc_call_reply(call, buf_slice(&bytes));
    buf_free(&bytes);
}

/* Serves a standby connection. Keeps the call open, and never sends a hint to switch nodes. */
static void on_standby(struct grpc_call *call, struct slice message)
{
    (void)message;
    grpc_call_set_data(call, fake_node_of(call));
    atomic_fetch_add(&fake_node_of(call)->open_standbys, 1);
}

static void on_standby_close(struct grpc_call *call)
{
    if (grpc_call_data(call) != NULL)
        atomic_fetch_sub(&fake_node_of(call)->open_standbys, 1);
}

static void on_call_close(struct grpc_call *call)
{
    if (fake_node_of(call)->held == call)
        fake_node_of(call)->held = NULL;
}

static const struct grpc_method api_methods[] = {
    {.path = "/lapse.v1.Grants/Revoke", .on_message = on_revoke, .on_close = on_call_close},
    {.path = "/lapse.v1.Grants/Cancel", .on_message = on_revoke, .on_close = on_call_close},
    {.path = "/lapse.v1.Grants/Get", .on_message = on_get, .on_close = on_call_close},
    {.path = "/lapse.v1.Grants/Request", .on_message = on_request, .on_close = on_call_close},
    {.path = "/lapse.v1.Cluster/TransferLeadership", .on_message = on_transfer, .on_close = on_call_close},
    {.path = "/lapse.v1.Locks/Unlock", .on_message = on_transfer, .on_close = on_call_close},
    {.path = "/lapse.v1.Cluster/ListMembers", .on_message = on_list_members, .on_close = on_call_close},
    {.path = "/lapse.v1.Cluster/Backup", .on_message = on_backup, .on_close = on_call_close},
    {.path = "/lapse.v1.Grants/Watch", .on_message = on_watch, .on_close = on_watch_close},
};

static void on_api_wake(struct fake_node *node)
{
    struct watch *watch;
    if (node->stopping)
        return;
    if (atomic_load(&node->is_releasing)) {
        if (node->held != NULL && !apply_fault(node->held))
            respond_to_revocation(node->held, &node->held_request);
        node->held = NULL;
        atomic_store(&node->is_releasing, false);
    }
    pthread_mutex_lock(&node->cluster->lock);
    for (watch = TAILQ_FIRST(&node->watches); watch != NULL; watch = TAILQ_NEXT(watch, entry))
        push_events(node, watch);
    pthread_mutex_unlock(&node->cluster->lock);
}

static const struct grpc_method common_methods[] = {
    {.path = "/lapse.v1.Cluster/Standby", .on_message = on_standby, .on_close = on_standby_close},
    {.path = "/grpc.health.v1.Health/Watch", .on_message = on_health, .on_close = on_call_close},
};

/* --- Connections and threads -------------------------------------------------------------------------------------- */

static bool on_open(struct grpc_connection *connection, const struct stream_peer *peer)
{
    struct connection *ours = grpc_connection_owner(connection);
    (void)peer;
    atomic_fetch_add(&ours->node->handshakes, 1);
    return true;
}

static lapse_result admit_call(struct grpc_connection *connection, const struct grpc_method *method,
                               struct lapse_error *error)
{
    (void)connection, (void)method, (void)error;
    return lapse_ok();
}

static void on_close(struct grpc_connection *grpc, const struct lapse_error *why)
{
    struct connection *connection = grpc_connection_owner(grpc);
    (void)why;
    TAILQ_REMOVE(&connection->node->connections, connection, entry);
    free(connection);
}

static const struct grpc_server_handler server_handler = {on_open, admit_call, on_close};

static bool on_accept(void *arg, struct stream *stream, const char *address)
{
    struct fake_node *node = arg;
    (void)address;
    if (node->stopping)
        return false;
    if (atomic_load(&node->mode) == FAKE_ACCEPTS_SLOWLY)
        uv_sleep(200);
    struct connection *connection = mem_calloc(1, sizeof *connection);
    connection->node = node;
    atomic_fetch_add(&node->accepted, 1);
    TAILQ_INSERT_TAIL(&node->connections, connection, entry);
    const struct fake_service *service = &node->cluster->service;
    connection->grpc = grpc_serve(&node->loop, stream, node->methods, ARRAY_LEN(common_methods) + service->n_methods,
                                  &service->limits, &server_handler, connection);
    return true;
}

static void on_listener_closed(void *arg)
{
    struct fake_node *node = arg;
    uv_close((uv_handle_t *)&node->wake, NULL);
}

void fake_node_drop_connections(struct fake_node *node)
{
    struct lapse_error why = {LAPSE_UNAVAILABLE, "killed"};
    struct connection *connection;
    for (connection = TAILQ_FIRST(&node->connections); connection != NULL; connection = TAILQ_NEXT(connection, entry)) {
        struct stream *stream = grpc_connection_stream(connection->grpc);
        if (stream != NULL)
            stream_close(stream, &why);
    }
}

static void on_wake(uv_async_t *async)
{
    struct fake_node *node = async->data;
    while (atomic_load(&node->mode) == FAKE_FROZEN && !atomic_load(&node->stop))
        uv_sleep(1);
    if (node->stopping)
        return;
    node->stopping = atomic_load(&node->stop);
    node->cluster->service.on_wake(node);
    if (node->stopping) {
        fake_node_drop_connections(node);
        tls_listener_close(node->listener, on_listener_closed, node);
    }
}

static void *node_main(void *arg)
{
    struct fake_node *node = arg;
    CHECK(uv_run(&node->loop, UV_RUN_DEFAULT) == 0);
    return NULL;
}

static struct fake_node *start_node(struct fake_cluster *cluster, uint16_t port, const char *certificate)
{
    struct fake_node *node = mem_calloc(1, sizeof *node);
    const struct fake_service *service = &cluster->service;
    struct lapse_error error = {0};
    struct tls_options options = {.alpn = "h2"};
    node->cluster = cluster;
    CHECK(ARRAY_LEN(common_methods) + service->n_methods <= ARRAY_LEN(node->methods));
    memcpy(node->methods, common_methods, sizeof common_methods);
    memcpy(node->methods + ARRAY_LEN(common_methods), service->methods, service->n_methods * sizeof *node->methods);
    node->state = service->create_state != NULL ? service->create_state(service->arg, node) : NULL;
    TAILQ_INIT(&node->connections);
    TAILQ_INIT(&node->watches);
    CHECK(uv_loop_init(&node->loop) == 0);
    CHECK(uv_async_init(&node->loop, &node->wake, on_wake) == 0);
    node->wake.data = node;
    node->identity = fixture_identity(cluster->pki, certificate);
    node->port = port != 0 ? port : reserve_port();
    expect(lapse_is_ok(tls_listen(&node->loop, "127.0.0.1", node->port, TLS_PORT_ALONE, node->identity, &options,
                                  on_accept, node, &node->listener, &error)),
           "%s", error.message);
    pthread_mutex_lock(&cluster->lock);
    CHECK(cluster->n_nodes < ARRAY_LEN(cluster->nodes));
    cluster->nodes[cluster->n_nodes++] = node;
    pthread_mutex_unlock(&cluster->lock);
    CHECK(thread_start(&node->thread, node_main, node) == 0); /* This blocks SIGPIPE. */
    return node;
}

struct fake_node *fake_node_start(struct fake_cluster *cluster, uint16_t port)
{
    return start_node(cluster, port, "node");
}

struct fake_node *fake_node_start_second(struct fake_cluster *cluster)
{
    fixture_issue(cluster->pki, "lapse/node/2", "node2");
    return start_node(cluster, 0, "node2");
}

void fake_node_stop(struct fake_node *node)
{
    struct fake_cluster *cluster = node->cluster;
    pthread_mutex_lock(&cluster->lock);
    for (uint32_t i = 0; i < cluster->n_nodes; i++)
        if (cluster->nodes[i] == node)
            cluster->nodes[i] = cluster->nodes[--cluster->n_nodes];
    pthread_mutex_unlock(&cluster->lock);
    atomic_store(&node->stop, true);
    fake_node_wake(node);
    CHECK(pthread_join(node->thread, NULL) == 0);
    CHECK(uv_loop_close(&node->loop) == 0);
    tls_identity_unref(node->identity);
    free(node->state);
    free(node);
}

void fake_node_wake(struct fake_node *node)
{
    CHECK(uv_async_send(&node->wake) == 0);
}

void *fake_node_state(const struct fake_node *node)
{
    return node->state;
}

uint16_t fake_node_port(const struct fake_node *node)
{
    return node->port;
}

void fake_node_set_mode(struct fake_node *node, enum fake_mode mode)
{
    atomic_store(&node->mode, (int)mode);
}

void fake_node_release(struct fake_node *node, enum fake_mode mode)
{
    fake_node_set_mode(node, mode);
    atomic_store(&node->is_releasing, true);
    fake_node_wake(node);
    while (atomic_load(&node->is_releasing))
        uv_sleep(1);
}

uint32_t fake_node_calls(struct fake_node *node)
{
    return atomic_load(&node->calls);
}

uint32_t fake_node_connections(struct fake_node *node)
{
    return atomic_load(&node->accepted);
}

uint32_t fake_node_handshakes(struct fake_node *node)
{
    return atomic_load(&node->handshakes);
}

uint32_t fake_node_watches(struct fake_node *node)
{
    return atomic_load(&node->open_watches);
}

uint32_t fake_node_standbys(struct fake_node *node)
{
    return atomic_load(&node->open_standbys);
}

/* --- The cluster -------------------------------------------------------------------------------------------------- */

struct fake_cluster *fake_cluster_new(void)
{
    struct fake_cluster *cluster = mem_calloc(1, sizeof *cluster);
    CHECK(pthread_mutex_init(&cluster->lock, NULL) == 0);
    cluster->service = (struct fake_service){api_methods, ARRAY_LEN(api_methods), .on_wake = on_api_wake};
    cluster->epoch = 1;
    cluster->snapshot_grants = 10;
    cluster->pki = fixture_ca("test.lapse");
    fixture_issue(cluster->pki, "lapse/node/1", "node");
    fixture_issue(cluster->pki, "user/dev1", "dev1");
    return cluster;
}

void fake_cluster_free(struct fake_cluster *cluster)
{
    while (cluster->n_nodes > 0)
        fake_node_stop(cluster->nodes[0]);
    fixture_remove(cluster->pki);
    pthread_mutex_destroy(&cluster->lock);
    free(cluster);
}

void fake_cluster_publish(struct fake_cluster *cluster, uint32_t n)
{
    pthread_mutex_lock(&cluster->lock);
    cluster->revision += n;
    for (uint32_t i = 0; i < cluster->n_nodes; i++)
        fake_node_wake(cluster->nodes[i]);
    pthread_mutex_unlock(&cluster->lock);
}

void fake_cluster_set(struct fake_cluster *cluster, uint64_t epoch, uint64_t revision, uint64_t ring, uint32_t grants)
{
    pthread_mutex_lock(&cluster->lock);
    cluster->epoch = epoch;
    cluster->revision = revision;
    cluster->ring = ring;
    cluster->snapshot_grants = grants;
    pthread_mutex_unlock(&cluster->lock);
}

const char *fake_endpoints(struct fake_cluster *cluster)
{
    static char text[512];
    size_t at = 0;
    for (uint32_t i = 0; i < cluster->n_nodes; i++)
        at +=
            (size_t)snprintf(text + at, sizeof text - at, "%s127.0.0.1:%u", i == 0 ? "" : ",", cluster->nodes[i]->port);
    return text;
}
