/* See ext_authz.h.
 *
 *   call --> decoded --> decided ------------------------------------> response
 *                           \-- worker --> done list --> loop (async) ---'
 *
 * If a waiting call is closed before its worker finishes, the worker's result is discarded. The check
 * keeps its slot in the pool until then, which bounds the memory of cancelled checks. */
#include "client/agent/http/ext_authz.h"

#include <stdlib.h>
#include <sys/queue.h>
#include <unistd.h>

#include "base/check.h"
#include "client/agent/handover/handover.h"
#include "client/agent/observe/observation.h"
#include "client/limits.h"
#include "client/point/point.h"
#include "net/listen.h"
#include "net/grpc/grpc_server.h"
#include "net/peer_user.h"
#include "net/tcp_stream.h"

#define GRACE_MS 2000
#define RESPONSE_MAX 4096
/* A rate per second that no connection can reach. */
#define UNLIMITED_RATE 100000000u

struct connection {
    struct grpc_connection *grpc;
    struct ext_authz *owner;
    LIST_ENTRY(connection) entry;
};

struct waiting {
    struct worker_job job;
    struct ext_authz *owner;
    struct grpc_call *call; /* NULL if the call has been closed. */
    struct agent_check_request check;
    struct agent_response response;
    struct waiting *next; /* The next entry in the list of completed decisions. */
};

struct ext_authz {
    struct enforcement_point *point;
    const struct agent_callers *callers;
    const struct agent_proxy *proxy;
    struct agent_decider *decider;
    struct worker_pool *pool;
    struct grpc_method methods[2];
    struct tcp_listener *listener;
    LIST_HEAD(, connection) connections;
    uint32_t n_connections;
    const char *address;
    int socket; /* The listening socket, or -1 after the shutdown. `listener` is NULL while it is not served. */
    /* The checks that have failed, minus those that had been read. on_done evaluates it, because the two callbacks of a
     * call run in either order. */
    int64_t n_unread;
    uv_async_t done;
    uv_mutex_t lock; /* Protects done_first. */
    struct waiting *done_first;
};

/* --- Calls -------------------------------------------------------------------------------------------------------- */

static void send_response(struct grpc_call *call, const struct agent_response *response)
{
    struct buf out;
    buf_init(&out, RESPONSE_MAX);
    if (lapse_is_ok(ext_authz_encode(response, &out)))
        grpc_call_reply(call, buf_slice(&out));
    else
        grpc_call_finish(call, LAPSE_INTERNAL, "the response is too long");
    buf_free(&out);
}

/* Runs on a worker. */
static void run_waiting(struct worker_job *job)
{
    struct waiting *waiting = CONTAINER_OF(job, struct waiting, job);
    struct ext_authz *owner = waiting->owner;
    agent_decide_waiting(owner->decider, &waiting->check, &waiting->response);
    uv_mutex_lock(&owner->lock);
    waiting->next = owner->done_first;
    owner->done_first = waiting;
    uv_mutex_unlock(&owner->lock);
    CHECK(uv_async_send(&owner->done) == 0);
}

static void on_done(uv_async_t *async)
{
    struct ext_authz *owner = async->data;
    if (owner->n_unread > 0) {
        owner->n_unread = 0;
        observation_note_loss(agent_decider_observation(owner->decider),
                              "a call was cancelled before the agent had received its request");
    }
    uv_mutex_lock(&owner->lock);
    struct waiting *waiting = owner->done_first;
    owner->done_first = NULL;
    uv_mutex_unlock(&owner->lock);
    while (waiting != NULL) {
        struct waiting *next = waiting->next;
        if (waiting->call != NULL) {
            grpc_call_set_data(waiting->call, NULL);
            send_response(waiting->call, &waiting->response);
        }
        free(waiting);
        waiting = next;
    }
}

static void on_message(struct grpc_call *call, struct slice message)
{
    struct ext_authz *owner = grpc_call_method(call)->data;
    struct agent_request request;
    struct agent_check_request check;
    struct agent_response response;
    if (!ext_authz_decode(message, &request)) {
        grpc_call_finish(call, LAPSE_INVALID_ARGUMENT, "the message is not a valid CheckRequest");
        return;
    }
    agent_proxy_read_envoy_client(owner->proxy, &request);
    agent_decide(owner->decider, &request, &check, &response);
    if (response.waits) {
        struct waiting *waiting = mem_calloc(1, sizeof *waiting);
        *waiting = (struct waiting){
            .job = {.run = run_waiting}, .owner = owner, .call = call, .check = check, .response = response};
        /* The worker accesses neither the call nor its data. */
        grpc_call_set_data(call, waiting);
        if (!agent_decide_submit(owner->decider, owner->pool, &waiting->job, NULL, &waiting->check,
                                 &waiting->response)) {
            grpc_call_set_data(call, NULL);
            send_response(call, &waiting->response);
            free(waiting);
        }
    } else {
        send_response(call, &response);
    }
}

static void on_call_closed(struct grpc_call *call)
{
    struct waiting *waiting = grpc_call_data(call);
    if (waiting == NULL)
        return;
    waiting->call = NULL;
    waiting->owner->n_unread--;
}

/* Admits every call, so that on_call_end reports its result. */
static lapse_result admit_call(struct grpc_connection *grpc, const struct grpc_method *method,
                               struct lapse_error *error)
{
    (void)grpc, (void)method, (void)error;
    return lapse_ok();
}

/* A check that arrives together with its cancellation is still decided. While the agent is paused, Envoy exhausts the
 * connection's flow control window, and then sends only the headers and the cancellation. */
static void on_call_end(struct grpc_connection *grpc, const struct grpc_method *method, enum lapse_code code,
                        int64_t took_us)
{
    struct ext_authz *owner = method->data;
    (void)grpc, (void)took_us;
    if (code == LAPSE_OK || method->on_message != on_message)
        return;
    owner->n_unread++;
    CHECK(uv_async_send(&owner->done) == 0);
}

/* Sends a denial, because Envoy shows the client no reason for a failed call. */
static void on_oversized(struct grpc_call *call)
{
    _Static_assert(LIMIT_AGENT_CHECK_BYTES == 256 * 1024, "the message states the limit");
    const struct agent_request request = {
        .fault =
            "the check is larger than 256 KiB; remove with_request_body in Envoy, or lower max_request_headers_kb"};
    struct ext_authz *owner = grpc_call_method(call)->data;
    struct agent_check_request check;
    struct agent_response response;
    observation_note_loss(agent_decider_observation(owner->decider), request.fault);
    agent_decide(owner->decider, &request, &check, &response);
    send_response(call, &response);
}

/* Reports the same state as /readyz. The listener has only one service, so the requested name is irrelevant. */
static void on_health_check(struct grpc_call *call, struct slice message)
{
    /* HealthCheckResponse: status = 1. */
    static const char serving[] = "\x08\x01", not_serving[] = "\x08\x02";
    struct ext_authz *owner = grpc_call_method(call)->data;
    char line[METRICS_READINESS_SIZE];
    (void)message;
    grpc_call_reply(call, slice_str(point_is_ready(owner->point, line) ? serving : not_serving));
}

/* --- Connections -------------------------------------------------------------------------------------------------- */

static void on_connection_closed(struct grpc_connection *grpc, const struct lapse_error *cause)
{
    struct connection *connection = grpc_connection_owner(grpc);
    (void)cause;
    LIST_REMOVE(connection, entry);
    connection->owner->n_connections--;
    free(connection);
}

static const struct grpc_server_handler handler = {
    .admit = admit_call, .on_close = on_connection_closed, .on_end = on_call_end};
/* One connection carries the checks of all users, and Envoy resets a check whenever its client cancels the request. A
 * rate limit would therefore let any client close the connection, and deny the other users. */
static const struct grpc_server_limits limits = {.streams_max = 1024,
                                                 .message_in_max = LIMIT_AGENT_CHECK_BYTES,
                                                 .header_bytes_max = LIMIT_AGENT_METADATA_BYTES,
                                                 .frames_per_second = UNLIMITED_RATE,
                                                 .resets_per_second = UNLIMITED_RATE};

/* Returns true if the caller is allowed. A rejected caller gets no response, but the rejection is logged. */
static bool is_caller_allowed(struct ext_authz *owner, const struct stream *stream)
{
    struct lapse_error error;
    struct agent_response refused;
    uid_t uid;
    if (ext_authz_port(owner) == 0 ||
        lapse_is_ok(
            agent_callers_check(owner->callers, peer_user_find(tcp_stream_socket(stream), &uid) ? &uid : NULL, &error)))
        return true;
    agent_decide_foreign(owner->decider, &error, false, &refused);
    observation_note_loss(agent_decider_observation(owner->decider), "the agent has rejected the caller of a check");
    return false;
}

static bool on_accept(void *arg, struct stream *stream)
{
    struct ext_authz *owner = arg;
    if (owner->n_connections == LIMIT_AGENT_CONNECTIONS || !is_caller_allowed(owner, stream))
        return false;
    struct connection *connection = mem_calloc(1, sizeof *connection);
    connection->owner = owner;
    LIST_INSERT_HEAD(&owner->connections, connection, entry);
    owner->n_connections++;
    connection->grpc =
        grpc_serve(owner->done.loop, stream, owner->methods, ARRAY_LEN(owner->methods), &limits, &handler, connection);
    return true;
}

/* --- Starting and stopping ---------------------------------------------------------------------------------------- */

static void on_async_closed(uv_handle_t *handle)
{
    struct ext_authz *owner = handle->data;
    uv_mutex_destroy(&owner->lock);
    free(owner);
}

lapse_result ext_authz_start(struct enforcement_point *point, const char *address, const struct agent_callers *callers,
                             const struct agent_proxy *proxy, struct agent_decider *decider, struct worker_pool *pool,
                             struct handover *inherited, struct ext_authz **made, struct lapse_error *error)
{
    int fd = inherited == NULL ? -1 : handover_take_descriptor(inherited, inherited->table.ext_authz_listener);
    lapse_result result = fd >= 0 ? lapse_ok() : listen_open(address, &fd, error);
    if (!lapse_is_ok(result))
        return result;
    struct ext_authz *owner = mem_calloc(1, sizeof *owner);
    uv_loop_t *loop = &point->loop;
    owner->point = point;
    owner->callers = callers;
    owner->proxy = proxy;
    owner->decider = decider;
    owner->pool = pool;
    owner->methods[0] = (struct grpc_method){.path = "/envoy.service.auth.v3.Authorization/Check",
                                             .on_message = on_message,
                                             .on_close = on_call_closed,
                                             .on_oversized = on_oversized,
                                             .data = owner};
    owner->methods[1] =
        (struct grpc_method){.path = "/grpc.health.v1.Health/Check", .on_message = on_health_check, .data = owner};
    CHECK(uv_mutex_init(&owner->lock) == 0);
    CHECK(uv_async_init(loop, &owner->done, on_done) == 0);
    owner->done.data = owner;
    owner->address = address;
    owner->socket = fd;
    if (inherited == NULL)
        result = ext_authz_resume(owner, error);
    if (lapse_is_ok(result)) {
        *made = owner;
    } else {
        ext_authz_shutdown(owner);
        ext_authz_free(owner);
    }
    return result;
}

uint16_t ext_authz_port(const struct ext_authz *ext_authz)
{
    return listen_port(ext_authz->socket);
}

int ext_authz_socket(const struct ext_authz *ext_authz)
{
    return ext_authz == NULL ? -1 : ext_authz->socket;
}

lapse_result ext_authz_resume(struct ext_authz *ext_authz, struct lapse_error *error)
{
    if (ext_authz == NULL)
        return lapse_ok();
    return tcp_listen_on(ext_authz->done.loop, ext_authz->socket, on_accept, ext_authz, &ext_authz->listener, error);
}

bool ext_authz_pause(struct ext_authz *ext_authz, bool is_final)
{
    struct connection *connection;
    if (ext_authz == NULL)
        return true;
    tcp_listener_close(ext_authz->listener);
    ext_authz->listener = NULL;
    LIST_FOREACH (connection, &ext_authz->connections, entry)
        if (is_final)
            grpc_connection_shutdown(connection->grpc, GRACE_MS);
        else
            grpc_connection_announce_shutdown(connection->grpc);
    return ext_authz_is_idle(ext_authz);
}

void ext_authz_shutdown(struct ext_authz *ext_authz)
{
    if (ext_authz == NULL || ext_authz->socket < 0)
        return;
    (void)ext_authz_pause(ext_authz, true);
    listen_remove(ext_authz->address);
    (void)close(ext_authz->socket);
    ext_authz->socket = -1;
}

bool ext_authz_is_idle(const struct ext_authz *ext_authz)
{
    return ext_authz->n_connections == 0;
}

void ext_authz_free(struct ext_authz *ext_authz)
{
    if (ext_authz == NULL)
        return;
    CHECK(ext_authz->n_connections == 0);
    /* Collect the decisions that the workers have completed but the loop has not processed. */
    on_done(&ext_authz->done);
    uv_close((uv_handle_t *)&ext_authz->done, on_async_closed);
}
