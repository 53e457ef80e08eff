#include "node/edge/edge_internal.h"
#include "node/limits.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/liveness.h"
#include "base/log_queue.h"
#include "base/random.h"
#include "net/grpc/limits.h"
#include "node/shared/call_metrics.h"
#include "node/shared/metrics.h"
#include "proto/api/health.h"
#include "proto/api/json_transcoder.h"
#include "proto/api/reflection.h"

#define EDGE_MAILBOX_MAX 65536u
/* Time per tick for verifying certificates. Each verification takes 0.2 ms, so points would lose their leases if ten
 * thousand were verified at once. */
#define VERIFY_NS (SUBSCRIPTION_TICK_MS * 1000000ull / 4)

/* Time that open calls get to complete before their connection is closed, if a removed node signed its login
 * certificate. */
#define SIGNER_REMOVED_GRACE_MS 1000

struct edge_connection *edge_connection_of(const struct grpc_call *call)
{
    return grpc_connection_owner(grpc_call_connection(call));
}

struct core_call *edge_new_connection_call(enum core_op op, struct edge_connection *connection, int64_t timeout_ms)
{
    struct edge *edge = connection->edge;
    core_copy_local_domains(edge->core, &edge->own);
    if (connection->principal[0] == '\0' || connection->names != edge->own.revision) {
        /* on_open has checked that the name has a canonical form. */
        struct slice certified = slice_str(grpc_connection_peer(connection->grpc)->principal);
        CHECK(slice_to_cstr(certified, connection->principal, sizeof connection->principal) &&
              lapse_is_ok(principal_canonicalize(connection->principal, &connection->edge->own, "principal", NULL)));
        connection->names = connection->edge->own.revision;
    }
    const struct stream_peer *peer = grpc_connection_peer(connection->grpc);
    struct core_call *core_request = core_call_new(op, connection->principal, timeout_ms);
    core_request->reply_to = &edge->mailbox;
    core_request->by_login = peer->login;
    core_request->certificate = peer->validity;
    memcpy(core_request->login, peer->key_sha256, sizeof core_request->login);
    core_request->names = edge->own.revision;
    core_request->own = &edge->own;
    return core_request;
}

struct core_call *edge_new_call(enum core_op op, struct grpc_call *call, int64_t timeout_ms)
{
    struct edge_connection *connection = edge_connection_of(call);
    struct core_call *core_request = edge_new_connection_call(op, connection, timeout_ms);
    core_request->turn_owner = grpc_connection_stream(connection->grpc)->turn_owner;
    /* A reconnecting point needs the list of members before it can open its stream. */
    if (op == CORE_MEMBERS && admission_is_trusted(connection->entry))
        core_request->turn_owner = TURN_EXEMPT;
    core_request->reply_turns = connection->edge->turns;
    core_request->memory.account = admission_account(connection->entry);
    core_request->method = grpc_call_method(call)->path;
    core_request->open_ended = grpc_call_remaining_ms(call) == INT64_MAX;
    core_request->stale = grpc_call_is_flagged(call);
    core_request->requested_us = clock_boot_us();
    (void)snprintf(core_request->request_id, sizeof core_request->request_id, "%s", grpc_call_id(call));
    return core_request;
}

int64_t edge_timeout_of(const struct grpc_call *call)
{
    int64_t left_ms = grpc_call_remaining_ms(call);
    if (left_ms == INT64_MAX)
        return CALL_TIMEOUT_MS_DEFAULT;
    return left_ms < 1 ? 1 : left_ms > LIMIT_CALL_MS ? LIMIT_CALL_MS : left_ms;
}

struct grant_id edge_new_grant_id(const struct edge *edge)
{
    uint8_t random[10];
    int64_t now_ms = core_time_ms(edge->core);
    random_bytes(random, sizeof random);
    return grant_id_make(now_ms != 0 ? now_ms : clock_wall_ms(), random);
}

/* --- Connections -------------------------------------------------------------------------------------------------- */

/* Returns whether the certificate's name has a canonical form. A SPIFFE ID always does. The escaped name of a login may
 * be invalid if a stolen signer issued it. */
static bool has_valid_name(struct edge_connection *connection, const struct stream_peer *peer)
{
    static const struct local_domain_set none;
    struct lapse_error error;
    char name[LIMIT_PRINCIPAL + 1];
    CHECK(slice_to_cstr(slice_str(peer->principal), name, sizeof name));
    if (lapse_is_ok(principal_canonicalize(name, &none, "the certificate's name", &error)))
        return true;
    edge_log_refused_connection(connection, &error);
    return false;
}

/* Verifies the connection's certificate against the current CAs and deny list. Closes the connection and returns false
 * if it is invalid. */
static bool verify_connection(struct edge_connection *connection)
{
    const struct edge *edge = connection->edge;
    if (connection->verified == edge->identities)
        return true;
    const struct stream *stream = grpc_connection_stream(connection->grpc);
    bool is_valid = stream != NULL && tls_stream_still_valid(stream, edge->identity);
    if (is_valid)
        connection->verified = edge->identities;
    else if (stream != NULL)
        grpc_connection_shutdown(connection->grpc, 0);
    return is_valid;
}

/* Verifies open connections for at most VERIFY_NS. Connections in their handshake are verified when they open. A pass
 * completes before the next one starts, because otherwise frequent reloads would never reach the oldest connections. */
static void verify_next_connections(struct edge *edge)
{
    if (edge->unverified == NULL && edge->pass != edge->identities) {
        edge->pass = edge->identities;
        edge->unverified = LIST_FIRST(&edge->connections);
    }
    for (uint64_t began_ns = uv_hrtime(); edge->unverified != NULL && uv_hrtime() - began_ns < VERIFY_NS;) {
        struct edge_connection *connection = edge->unverified;
        edge->unverified = LIST_NEXT(connection, link);
        if (connection->entry != NULL)
            (void)verify_connection(connection);
    }
}

static bool on_open(struct grpc_connection *grpc, const struct stream_peer *peer)
{
    struct edge_connection *connection = grpc_connection_owner(grpc);
    if (!has_valid_name(connection, peer) || !verify_connection(connection))
        return false;
    connection->entry = admission_enter(connection->edge->admission, peer->principal);
    connection->memory.account = admission_account(connection->entry);
    metric_add(METRIC_CONNECTIONS, 1);
    edge_memory_update(grpc);
    edge_slot_open(connection);
    return true;
}

/* Returns whether the node that has signed a login's certificate is not a member. */
static bool is_signer_removed(struct edge *edge, const struct stream_peer *peer)
{
    core_membership_copy(edge->core, &edge->membership);
    for (uint32_t i = 0; i < edge->membership.n_ids; i++)
        if (edge->membership.ids[i] == peer->login_signer)
            return false;
    return true;
}

/* Closes the connections whose login certificates were signed by a removed node. A watch or a point's stream makes no
 * further call at which this could be checked, so the check runs when the membership changes. */
static void close_logins_of_removed_signers(struct edge *edge)
{
    core_membership_copy(edge->core, &edge->membership);
    if (edge->signers_version == edge->membership.version)
        return;
    edge->signers_version = edge->membership.version;
    struct edge_connection *connection;
    LIST_FOREACH (connection, &edge->connections, link) {
        const struct stream_peer *peer = connection->entry != NULL ? grpc_connection_peer(connection->grpc) : NULL;
        if (peer != NULL && peer->login && is_signer_removed(edge, peer))
            grpc_connection_shutdown(connection->grpc, SIGNER_REMOVED_GRACE_MS);
    }
}

/* Rejects new calls once a login's certificate has expired. A user's groups are refreshed only when the certificate is
 * renewed, so a user who never renews it must not keep using them. Open calls continue until the login expires. The
 * client is asked to reconnect, which is transparent if it has a renewed certificate. */
static lapse_result check_certificate(struct grpc_connection *grpc, const struct grpc_method *method,
                                      struct lapse_error *error)
{
    const struct stream_peer *peer = grpc_connection_peer(grpc);
    if (!peer->login) /* Most calls return here, without reading a clock. */
        return lapse_ok();
    struct edge_connection *connection = grpc_connection_owner(grpc);
    /* ListMembers stays allowed, because the client detects from the membership that it must renew its certificate. */
    if (is_signer_removed(connection->edge, peer) && strcmp(method->path, "/lapse.v1.Cluster/ListMembers") != 0) {
        grpc_connection_shutdown(grpc, SIGNER_REMOVED_GRACE_MS);
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "the certificate was signed by node %" PRIu64
                          ", which is not a member of the cluster. Renew it with \"lapse login\"",
                          peer->login_signer);
    }
    int64_t now_s = tls_time_ms() / 1000, left_s = peer->validity.until_s - now_s;
    if (now_s < peer->login_certificate_end_s)
        return lapse_ok();
    grpc_connection_shutdown(grpc, left_s <= 0 ? 1 : left_s < UINT32_MAX / 1000 ? (uint32_t)left_s * 1000 : UINT32_MAX);
    return lapse_fail(error, LAPSE_UNAVAILABLE,
                      "the client certificate of this connection has expired: reconnect with a renewed certificate");
}

/* Returns whether a call of this method can occupy its HTTP/2 stream indefinitely while it only receives. */
static bool is_watch(const struct grpc_method *method)
{
    return method->server_streams && !method->client_streams;
}

_Static_assert(LIMIT_WATCHES_PER_CONNECTION < LIMIT_STREAMS_PER_CONNECTION, "other calls need streams, too");

static lapse_result admit_call(struct grpc_connection *grpc, const struct grpc_method *method,
                               struct lapse_error *error)
{
    struct edge_connection *connection = grpc_connection_owner(grpc);
    lapse_result result;
    /* A watch is counted until on_end, which is also called for a rejected call. */
    if (is_watch(method) && ++connection->watches > LIMIT_WATCHES_PER_CONNECTION)
        result = lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                            "cannot open the stream: this connection has reached its limit of %u watches. Use one "
                            "watch with a wider scope, or open another connection",
                            LIMIT_WATCHES_PER_CONNECTION);
    else if (!verify_connection(connection))
        result = lapse_fail(error, LAPSE_UNAVAILABLE,
                            "the client certificate of this connection is no longer accepted: reconnect with a new "
                            "certificate");
    else
        result = check_certificate(grpc, method, error);
    if (lapse_is_ok(result))
        result = admission_request(connection->edge->admission, connection->entry, clock_boot_ms(), error);
    if (lapse_is_ok(result))
        result = admission_check_memory(connection->entry, error);
    call_metrics_begun((size_t)(method - connection->edge->methods));
    metric_add(METRIC_CALLS_REFUSED, !lapse_is_ok(result));
    return result;
}

static void on_end(struct grpc_connection *grpc, const struct grpc_method *method, enum lapse_code code,
                   int64_t took_us)
{
    struct edge_connection *connection = grpc_connection_owner(grpc);
    connection->watches -= is_watch(method);
    call_metrics_ended((size_t)(method - connection->edge->methods), code, took_us);
}

static void check_drained(struct edge *edge)
{
    if (edge->draining && LIST_EMPTY(&edge->connections) && edge->listener_closed && edge->drained != NULL) {
        void (*drained)(void *arg) = edge->drained;
        edge->drained = NULL;
        drained(edge->drained_arg);
    }
}

static void on_close(struct grpc_connection *grpc, const struct lapse_error *cause)
{
    struct edge_connection *connection = grpc_connection_owner(grpc);
    struct edge *edge = connection->edge;
    edge_memory_close(connection);
    if (connection->entry != NULL) {
        edge_slot_close(connection);
        admission_leave(edge->admission, connection->entry);
        metric_add(METRIC_CONNECTIONS, -1);
    } else if (cause == NULL || cause->code != LAPSE_CANCELLED) { /* Monitors and latency probes do not count. */
        metric_add(METRIC_CONNECTIONS_REFUSED, 1);
        log_debug("connection failed", LOG_STR("error", cause != NULL ? cause->message : ""));
        /* The client receives only a TLS alert, and refers its user to this log. */
        if (cause != NULL && cause->code == LAPSE_UNAUTHENTICATED)
            edge_log_refused_connection(connection, cause);
    }
    if (edge->unverified == connection)
        edge->unverified = LIST_NEXT(connection, link);
    LIST_REMOVE(connection, link);
    free(connection);
    check_drained(edge);
}

static const struct grpc_server_handler server_handler = {.on_open = on_open,
                                                          .admit = admit_call,
                                                          .on_end = on_end,
                                                          .on_close = on_close,
                                                          .transcoder = &json_transcoder,
                                                          .on_memory = edge_memory_update};

static bool on_accept(void *arg, struct stream *stream, const char *address)
{
    struct edge *edge = arg;
    (void)address;
    if (edge->draining) {
        metric_add(METRIC_CONNECTIONS_REFUSED, 1);
        return false;
    }
    struct edge_connection *connection = mem_calloc(1, sizeof *connection);
    connection->edge = edge;
    connection->verified = edge->identities;
    connection->n_pauses = edge->callers.n_pauses;
    LIST_INSERT_HEAD(&edge->connections, connection, link);
    connection->grpc =
        grpc_serve(edge->loop, stream, edge->methods, edge->n_methods, NULL, &server_handler, connection);
    return true;
}

/* --- Loop --------------------------------------------------------------------------------------------------------- */

static void on_ring_wake(struct async_notify *notify)
{
    struct edge *edge = CONTAINER_OF(notify, struct edge, ring_wake);
    subscription_scheduler_ring_grew(edge);
    standby_wake(edge);
}

static void on_tick(uv_timer_t *timer)
{
    struct edge *edge = timer->data;
    int64_t now_ms = clock_boot_ms();
    liveness_record("edge", now_ms);
    callers_confirm(edge);
    subscription_scheduler_tick(&edge->scheduler, now_ms);
    snapshot_slots_update(&edge->snapshot_slots, clock_boot_us());
    edge_slots_recheck(edge);
    admission_tick(edge->admission, core_memory_limit(edge->core), core_memory_headroom(edge->core), now_ms);
    edge_memory_recheck(edge);
    standby_tick(edge);
    close_logins_of_removed_signers(edge);
    verify_next_connections(edge);
}

static void add_methods(struct edge *edge, const struct grpc_method *methods, size_t n)
{
    edge->methods = mem_realloc(edge->methods, (edge->n_methods + n) * sizeof *methods);
    memcpy(edge->methods + edge->n_methods, methods, n * sizeof *methods);
    edge->n_methods += n;
}

static void collect_methods(struct edge *edge, const struct edge_service *const *services, size_t n_services)
{
    struct grpc_method health[HEALTH_METHODS];
    for (size_t i = 0; i < n_services; i++)
        add_methods(edge, services[i]->methods, services[i]->n_methods);
    edge->health = health_new(edge->loop);
    health_methods(edge->health, health);
    add_methods(edge, health, HEALTH_METHODS);
    add_methods(edge, &standby_method, 1);
    add_methods(edge, reflection_methods, REFLECTION_METHODS);
    add_methods(edge, &openapi_method, 1);
    call_metrics_name(edge->methods, edge->n_methods);
}

lapse_result edge_open(uv_loop_t *loop, const struct edge_options *options, struct edge **out,
                       struct lapse_error *error)
{
    const struct tls_options tls = {.alpn = "h2",
                                    .pending_max = config_port_limit(options->config, LIMIT_PENDING_CONNECTIONS)};
    struct edge *edge = mem_calloc(1, sizeof *edge);
    edge->loop = loop;
    edge->config = options->config;
    edge->core = options->core;
    edge->admission = options->admission;
    edge->streams = core_streams(options->core);
    edge->identity = tls_identity_ref(options->identity);
    TAILQ_INIT(&edge->with_slot);
    for (int path = 0; path < POINT_PATHS; path++)
        fair_queue_init(&edge->windows[path].line);
    h2_budget_init(&edge->refusals, LIMIT_REFUSALS_PER_SECOND, LIMIT_REFUSALS_PER_SECOND, clock_boot_ms());
    lapse_result result = tls_listen(loop, options->config->client.host, options->port, options->use, edge->identity,
                                     &tls, on_accept, edge, &edge->listener, error);
    if (!lapse_is_ok(result)) {
        edge_free(edge);
        return result;
    }
    collect_methods(edge, options->services, options->n_services);
    edge->turns = tls_turns_acquire(loop);
    mailbox_init(&edge->mailbox, edge->loop, EDGE_MAILBOX_MAX, METRIC_EDGE_MAIL);
    subscription_scheduler_open(edge);
    snapshot_slots_init(&edge->snapshot_slots, &subscription_slots_io);
    standby_open(edge);
    callers_open(edge);
    report_batch_open(edge);
    CHECK(async_notify_init(&edge->ring_wake, edge->loop, on_ring_wake));
    CHECK(uv_timer_init(edge->loop, &edge->tick) == 0);
    edge->tick.data = edge;
    CHECK(uv_timer_start(&edge->tick, on_tick, SUBSCRIPTION_TICK_MS, SUBSCRIPTION_TICK_MS) == 0);
    *out = edge;
    return lapse_ok();
}

uint16_t edge_port(const struct edge *edge)
{
    return tls_listener_port(edge->listener);
}

void edge_wake(struct edge *edge)
{
    async_notify_send(&edge->ring_wake);
}

struct mailbox *edge_mailbox(struct edge *edge)
{
    return &edge->mailbox;
}

void edge_set_identity(struct edge *edge, struct tls_identity *identity)
{
    tls_identity_unref(edge->identity);
    edge->identity = tls_identity_ref(identity);
    tls_listener_set_identity(edge->listener, identity);
    edge->identities++;
    verify_next_connections(edge);
}

/* --- Shutdown ----------------------------------------------------------------------------------------------------- */

static void on_listener_closed(void *arg)
{
    struct edge *edge = arg;
    edge->listener_closed = true;
    check_drained(edge);
}

void edge_drain(struct edge *edge, uint32_t grace_ms, void (*drained)(void *arg), void *arg)
{
    edge->draining = true;
    edge->drained = drained;
    edge->drained_arg = arg;
    subscription_end_all(edge);
    if (edge->windows[POINT_PATH_BATCHED].n_submitted > 0)
        report_batch_flush(edge);
    standby_end_all(edge);
    struct edge_connection *connection;
    LIST_FOREACH (connection, &edge->connections, link)
        grpc_connection_shutdown(connection->grpc, grace_ms);
    tls_listener_close(edge->listener, on_listener_closed, edge);
}

void edge_close(struct edge *edge)
{
    turns_close(edge->turns);
    mailbox_close(&edge->mailbox);
    tls_turns_release(edge->turns);
    subscription_scheduler_close(edge);
    standby_close(edge);
    callers_close(edge);
    report_batch_close(edge);
    health_free(edge->health);
    async_notify_close(&edge->ring_wake, NULL);
    uv_close((uv_handle_t *)&edge->tick, NULL);
}

void edge_free(struct edge *edge)
{
    if (edge == NULL)
        return;
    tls_identity_unref(edge->identity);
    free(edge->methods);
    free(edge);
}

/* --- Call log ----------------------------------------------------------------------------------------------------- */

/* Each call is logged in one line, with the change that it wrote or the reason for its refusal. Other successful calls
 * are logged at debug level. The request_id correlates a line with the client's log, and the revision correlates it
 * with the logs of the enforcement points. */

#define MINUTE_MS 60000

/* Returns whether another refusal of this principal may be logged in this minute. If so, sets `left_out` to the number
 * of lines suppressed since the previous one. */
static bool may_log_refusal(struct edge *edge, const char *principal, uint32_t *left_out)
{
    uint32_t row = fair_queue_owner(slice_str(principal)) % ARRAY_LEN(edge->refusals_logged);
    struct refusals_logged *logged = &edge->refusals_logged[row];
    int64_t minute = clock_boot_ms() / MINUTE_MS;
    if (logged->minute != minute) {
        logged->minute = minute;
        logged->lines = 0;
    }
    if (logged->lines == LIMIT_REFUSALS_LOGGED) {
        logged->left_out++;
        return false;
    }
    *left_out = logged->left_out;
    logged->left_out = 0;
    logged->lines++;
    return true;
}

void edge_log_call(const struct core_call *call, const struct lapse_error *error)
{
    struct edge *edge = CONTAINER_OF(call->reply_to, struct edge, mailbox);
    const bool is_notable = error->code != LAPSE_OK || call->write.revision != 0;
    const bool has_changed =
        call->write.revision != 0 && !call->write.repeated; /* A retry only replays an earlier outcome. */
    const enum log_level level = is_notable ? LOG_INFO : LOG_DEBUG;
    uint32_t left_out = 0;
    if (!log_enabled(level) || (is_notable && !has_changed && !may_log_refusal(edge, call->principal, &left_out)))
        return;

    /* Log the method's short name, such as "Grants/Revoke" for "/lapse.v1.Grants/Revoke". */
    const char *dot = strrchr(call->method, '.'), *method = dot == NULL ? call->method : dot + 1;
    char grant[GRANT_ID_TEXT_SIZE];
    struct log_field fields[10] = {LOG_STR("request_id", call->request_id), LOG_STR("principal", call->principal),
                                   LOG_STR("method", method), LOG_STR("code", lapse_code_name(error->code)),
                                   LOG_I64("ms", (clock_boot_us() - call->requested_us) / 1000)};
    size_t n = 5;
    if (call->write.revision != 0)
        fields[n++] = LOG_U64("revision", call->write.revision);
    if (call->write.revision != 0 && !grant_id_is_zero(call->write.grant)) {
        grant_id_format(call->write.grant, grant);
        fields[n++] = LOG_STR("grant", grant);
    }
    if (error->code != LAPSE_OK)
        fields[n++] = LOG_STR("error", error->message);
    if (left_out > 0)
        fields[n++] = LOG_U64("left_out", left_out);
    fields[n] = LOG_END;
    log_write_batched(level, has_changed ? "changed" : error->code != LAPSE_OK ? "refused" : "answered", fields);
}
