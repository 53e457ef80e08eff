/* Hints are sent in rounds, which limit the rate at which clients move. A round first serves the enforcement points
 * that a revocation waits for, and then the clients that are not enforcement points. Points with a second stream come
 * last: they delay no revocation, but their uses and exposure reports need a first stream. They do not move during a
 * short pause of their node. Other points receive no hint: their leases outlast a short outage of their node, and they
 * reconnect elsewhere by themselves after a long outage. */
#include "node/edge/standby.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/edge/edge_internal.h"
#include "node/shared/metrics.h"
#include "proto/api/codec.h"
#include "proto/api/convert.h"

#define ROUND_MS 5
#define HINTS_PER_ROUND 20u
/* A client may ignore a hint, for example during a snapshot. It receives another one after this time. */
#define HINT_REPEAT_MS 250
/* Time for which a point with a second stream stays at a silent node. After a move, it has no second stream until its
 * next handshake, so a failure of its new node would delay revocations. */
#define STAY_MS 100
#define QUERY_TIMEOUT_MS 1000
#define CAPACITY_CHECKS_PER_TICK 64u

struct standby {
    TAILQ_ENTRY(standby) entry;
    struct grpc_call *call;
    uint64_t primary_node;
    bool is_point;
    struct random_id instance; /* Valid if `is_point`. */
    int64_t next_hint_ms;      /* Boot time before which no hint is sent. */
    int64_t silent_since_ms;   /* Boot time of the first round that found the primary node silent, or 0. */
};

static void remove_standby(struct edge *edge, struct standby *standby)
{
    TAILQ_REMOVE(&edge->standbys.streams, standby, entry);
    edge->standbys.n_streams--;
    edge_connection_of(standby->call)->has_standby = false;
    stream_counts_add(edge->streams, STREAM_STANDBY, -1);
    grpc_call_set_data(standby->call, NULL);
    free(standby);
}

static void end_standby(struct edge *edge, struct standby *standby, enum lapse_code code, const char *message)
{
    struct grpc_call *call = standby->call;
    remove_standby(edge, standby);
    grpc_call_finish(call, code, message);
}

/* --- Hints -------------------------------------------------------------------------------------------------------- */

static void start_round(uv_timer_t *timer);

static void schedule_round(struct edge *edge, uint64_t delay_ms)
{
    struct standby_table *table = &edge->standbys;
    if (table->n_streams > 0 && !table->is_querying && !uv_is_active((uv_handle_t *)&table->round))
        CHECK(uv_timer_start(&table->round, start_round, delay_ms, 0) == 0);
}

static bool is_awaited(const struct standby *standby, struct slice awaited)
{
    return awaited.len > 0 && bsearch(&standby->instance, awaited.data, awaited.len / sizeof standby->instance,
                                      sizeof standby->instance, random_id_compare) != NULL;
}

enum hint_priority { HINT_AWAITED_POINT, HINT_OTHER_CLIENT, HINT_SECOND_STREAM, HINT_NEVER };

/* `awaited` lists the points that a revocation waits for. */
static enum hint_priority find_priority(const struct standby *standby, struct slice awaited, int64_t now_ms)
{
    const bool has_second_stream = edge_connection_of(standby->call)->has_second_stream;
    if (!standby->is_point)
        return HINT_OTHER_CLIENT;
    if (has_second_stream && (standby->silent_since_ms == 0 || now_ms - standby->silent_since_ms < STAY_MS))
        return HINT_NEVER;
    if (is_awaited(standby, awaited))
        return HINT_AWAITED_POINT;
    return has_second_stream ? HINT_SECOND_STREAM : HINT_NEVER;
}

/* Sends at most `budget` hints to the clients of one priority. Returns the unused budget. */
static uint32_t send_hints(struct edge *edge, enum hint_priority priority, struct slice awaited, uint32_t budget)
{
    const int64_t now_ms = clock_boot_ms();
    struct standby *next;
    for (struct standby *standby = TAILQ_FIRST(&edge->standbys.streams); standby != NULL && budget > 0;
         standby = next) {
        next = TAILQ_NEXT(standby, entry);
        if (now_ms < standby->next_hint_ms || !core_is_node_silent(edge->core, standby->primary_node) ||
            find_priority(standby, awaited, now_ms) != priority)
            continue;
        budget--;
        standby->next_hint_ms = now_ms + HINT_REPEAT_MS;
        metric_add(METRIC_FAILOVER_HINTS, 1);
        struct blob *hint = blob_new(slice_of(NULL, 0));
        if (!grpc_call_send(standby->call, hint))
            end_standby(edge, standby, LAPSE_RESOURCE_EXHAUSTED, "the client is not reading its failover hints");
        blob_unref(hint);
    }
    return budget;
}

static void finish_round(struct edge *edge, struct slice awaited)
{
    uint32_t budget = HINTS_PER_ROUND;
    for (enum hint_priority priority = HINT_AWAITED_POINT; priority < HINT_NEVER; priority++)
        budget = send_hints(edge, priority, awaited, budget);
    schedule_round(edge, ROUND_MS);
}

static void on_awaited_response(struct core_call *query)
{
    struct edge *edge = query->owner;
    edge->standbys.is_querying = false;
    finish_round(edge, query->error.code == LAPSE_OK ? buf_slice(&query->response) : slice_of(NULL, 0));
    core_call_free(query);
}

/* Requests from the core the list of points that open barriers wait for. Returns false if the core's mailbox is
 * full. */
static bool query_awaited(struct edge *edge, const struct standby *point)
{
    struct core_call *query =
        edge_new_connection_call(CORE_AWAITED_POINTS, edge_connection_of(point->call), QUERY_TIMEOUT_MS);
    query->owner = edge;
    query->on_response = on_awaited_response;
    edge->standbys.is_querying = core_submit(edge->core, query);
    if (!edge->standbys.is_querying)
        core_call_free(query);
    return edge->standbys.is_querying;
}

static void start_round(uv_timer_t *timer)
{
    struct edge *edge = timer->data;
    const int64_t now_ms = clock_boot_ms();
    struct standby *standby, *affected = NULL;
    TAILQ_FOREACH (standby, &edge->standbys.streams, entry) {
        if (!core_is_node_silent(edge->core, standby->primary_node)) {
            standby->silent_since_ms = 0;
            continue;
        }
        if (standby->silent_since_ms == 0)
            standby->silent_since_ms = now_ms;
        if (affected == NULL || !affected->is_point)
            affected = standby;
    }
    if (affected != NULL && !(affected->is_point && query_awaited(edge, affected)))
        finish_round(edge, slice_of(NULL, 0));
}

void standby_wake(struct edge *edge)
{
    const uint64_t version = core_silence_version(edge->core);
    if (version != edge->standbys.silence_version)
        schedule_round(edge, 0);
    edge->standbys.silence_version = version;
}

/* --- Streams ------------------------------------------------------------------------------------------------------ */

/* Returns whether the connection may use the half of the standby connections that is reserved for operators and
 * enforcers. If its roles are not known yet, standby_tick checks it later. */
static bool may_use_reserve(const struct edge_connection *connection)
{
    return connection->slot_kind == SLOT_NONE ? connection->role_lookup != NULL : connection->slot_kind != SLOT_OTHER;
}

lapse_result standby_check_availability(struct edge_connection *connection, struct lapse_error *error)
{
    const struct edge *edge = connection->edge;
    if (edge->draining || !health_is_serving())
        return lapse_fail(error, LAPSE_UNAVAILABLE, "this node cannot serve at present; use another node as standby");
    if (!admission_has_spare_connections(edge->admission, connection->entry))
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "cannot keep a standby connection: more than half of limits.connections-max or "
                          "limits.connections-per-principal is in use");
    const int64_t total = stream_counts_get(edge->streams, STREAM_STANDBY) + !connection->has_standby;
    if (2 * total > edge->config->standby_connections && !may_use_reserve(connection))
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "cannot keep a standby connection: half of limits.standby-connections (%u) is in use, and "
                          "the rest is reserved for enforcers and operators",
                          edge->config->standby_connections);
    return lapse_ok();
}

static lapse_result validate_request(const struct edge *edge, const lapse_v1_StandbyRequest *request,
                                     struct lapse_error *error)
{
    if (request->primary_node == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "primary_node is missing: set it to the ID of the node that the client currently uses");
    if (request->instance.size != 0 && request->instance.size != sizeof(struct random_id))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the instance ID has %u bytes, but must have 16 bytes or be empty",
                          (unsigned)request->instance.size);
    if (edge->config->standby_connections == 0)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "cannot keep a standby connection: they are disabled (limits.standby-connections is 0)");
    if (stream_counts_get(edge->streams, STREAM_STANDBY) >= edge->config->standby_connections)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "cannot keep a standby connection: this node has reached limits.standby-connections (%u)",
                          edge->config->standby_connections);
    return lapse_ok();
}

static void on_request(struct grpc_call *call, struct slice bytes)
{
    struct edge_connection *connection = edge_connection_of(call);
    struct edge *edge = connection->edge;
    lapse_v1_StandbyRequest request;
    struct lapse_error error;
    if (!lapse_is_ok(proto_decode(lapse_v1_StandbyRequest_fields, bytes, &request, &error)) ||
        !lapse_is_ok(validate_request(edge, &request, &error)) ||
        !lapse_is_ok(standby_check_availability(connection, &error))) {
        grpc_call_finish(call, error.code, error.message);
        return;
    }
    /* Allow one Standby call per connection. Otherwise one connection could use up the node's limit on standby
     * calls. */
    if (connection->has_standby) {
        grpc_call_finish(call, LAPSE_ALREADY_EXISTS,
                         "this connection is already on standby; cancel its Standby call first");
        return;
    }
    struct standby *standby = mem_calloc(1, sizeof *standby);
    standby->call = call;
    standby->primary_node = request.primary_node;
    standby->is_point = request.instance.size != 0;
    memcpy(&standby->instance, request.instance.bytes, request.instance.size);
    grpc_call_set_data(call, standby);
    connection->has_standby = true;
    TAILQ_INSERT_TAIL(&edge->standbys.streams, standby, entry);
    edge->standbys.n_streams++;
    stream_counts_add(edge->streams, STREAM_STANDBY, 1);
    if (core_is_node_silent(edge->core, standby->primary_node))
        schedule_round(edge, 0);
}

static void on_call_close(struct grpc_call *call)
{
    if (grpc_call_data(call) != NULL)
        remove_standby(edge_connection_of(call)->edge, grpc_call_data(call));
}

const struct grpc_method standby_method = {
    .path = "/lapse.v1.Cluster/Standby", .server_streams = true, .on_message = on_request, .on_close = on_call_close};

void standby_tick(struct edge *edge)
{
    struct standby_table *table = &edge->standbys;
    struct lapse_error error;
    const uint32_t n = table->n_streams < CAPACITY_CHECKS_PER_TICK ? table->n_streams : CAPACITY_CHECKS_PER_TICK;
    for (uint32_t i = 0; i < n; i++) {
        struct standby *standby = TAILQ_FIRST(&table->streams);
        TAILQ_REMOVE(&table->streams, standby, entry);
        TAILQ_INSERT_TAIL(&table->streams, standby, entry);
        if (!lapse_is_ok(standby_check_availability(edge_connection_of(standby->call), &error)))
            end_standby(edge, standby, error.code, error.message);
    }
}

void standby_open(struct edge *edge)
{
    TAILQ_INIT(&edge->standbys.streams);
    CHECK(uv_timer_init(edge->loop, &edge->standbys.round) == 0);
    edge->standbys.round.data = edge;
}

void standby_end_all(struct edge *edge)
{
    while (!TAILQ_EMPTY(&edge->standbys.streams))
        end_standby(edge, TAILQ_FIRST(&edge->standbys.streams), LAPSE_UNAVAILABLE, "this node is shutting down");
}

void standby_close(struct edge *edge)
{
    uv_close((uv_handle_t *)&edge->standbys.round, NULL);
}
