/* Opens the link's connections, and fails over when the current one breaks. See link.h for the states. */
#include "client/lib/link_internal.h"

#include <openssl/rand.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/rpc.h"
#include "net/endpoint_list.h"
#include "net/host_port.h"
#include "net/resolver.h"
#include "net/tls/pem_file.h"
#include "proto/api/metadata.h"

/* The handshake timeout doubles after each timeout, so that a client of overloaded nodes keeps its turn. */
#define HANDSHAKE_TIMEOUT_MS 5000u
#define HANDSHAKE_DOUBLINGS_MAX 2
/* Number of SYNs that a hedge sends within the connect timeout. */
#define HEDGE_SYNS 10
/* Time for which a closed connection waits for its node. It is short, because the node may be unresponsive, and
 * lapse_client_free waits for the close. */
#define LINGER_MS 50
#define SHARE_MS_MIN 500
#define BACKOFF_DOUBLINGS_MAX 30
/* TCP keepalive probes detect a dead node while no call is open. They are enabled only if the client's keepalive
 * interval does not exceed this value. With a longer interval they would also be sent during calls, and a lost probe
 * would fail those calls. */
#define PROBES_UP_TO_MS 3000

static void dial_next_endpoint(struct client_link *link);

/* --- Endpoints ---------------------------------------------------------------------------------------------------- */

_Static_assert(ENDPOINT_SIZE == LINK_ENDPOINT_SIZE && ENDPOINT_LIST_MAX == LINK_ENDPOINTS_MAX, "a list fits a link");

lapse_result link_endpoint_parse(struct slice text, char host[LINK_ENDPOINT_SIZE], uint16_t *port,
                                 struct lapse_error *error)
{
    const lapse_result result = endpoint_validate(text, error);
    if (!lapse_is_ok(result))
        return result;
    const struct host_port_parts parts = host_port_split(text);
    CHECK(slice_to_cstr(parts.host, host, LINK_ENDPOINT_SIZE));
    *port = (uint16_t)parts.port;
    return lapse_ok();
}

lapse_result link_endpoint_add(struct client_link *link, struct slice text, bool is_seed, struct lapse_error *error)
{
    struct link_endpoint parsed = {.references = 1, .is_seed = is_seed, .is_fallback = !is_seed};
    lapse_result result = link_endpoint_parse(text, parsed.host, &parsed.port, error);
    if (!lapse_is_ok(result))
        return result;
    CHECK(slice_to_cstr(text, parsed.text, sizeof parsed.text));
    /* Resolve the name now, so that a failover does not wait for DNS. */
    resolver_prefetch(parsed.host, RESOLVER_CLUSTER);
    /* The random order spreads clients over equally near nodes, both at startup and when their node fails. */
    const uint32_t position = link_random_below(link->n_endpoints + 1);
    CHECK(link->n_endpoints < ARRAY_LEN(link->endpoints));
    link->endpoints[link->n_endpoints++] = link->endpoints[position];
    link->endpoints[position] = mem_alloc(sizeof parsed);
    *link->endpoints[position] = parsed;
    link->n_seeds += is_seed;
    return result;
}

bool endpoint_is_better(const struct link_endpoint *endpoint, const struct link_endpoint *than)
{
    if (endpoint->failed_ms != than->failed_ms)
        return endpoint->failed_ms < than->failed_ms;
    return endpoint->trip_us != 0 && (than->trip_us == 0 || 2 * endpoint->trip_us < than->trip_us);
}

static lapse_result endpoints_parse(struct client_link *link, const char *text, struct lapse_error *error)
{
    struct endpoint_list list;
    lapse_result result = endpoint_list_parse(text, &list, error);
    for (uint32_t i = 0; i < list.n && lapse_is_ok(result); i++)
        result = link_endpoint_add(link, slice_str(list.items[i]), true, error);
    return result;
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

uint32_t link_random_below(uint32_t bound)
{
    uint32_t value = 0;
    CHECK(RAND_bytes((unsigned char *)&value, sizeof value) == 1);
    return value % bound;
}

uint32_t link_jitter_ms(uint32_t backoff_ms)
{
    return backoff_ms / 2 + link_random_below(backoff_ms / 2 + 1);
}

void link_free(struct client_link *link)
{
    if (link == NULL)
        return;
    free(link->certificate);
    free(link->key);
    free(link->ca_file);
    free(link->server);
    free(link->membership_file);
    for (uint32_t i = 0; i < link->n_endpoints; i++)
        link_endpoint_unref(link->endpoints[i]);
    link_endpoint_unref(link->only);
    tls_identity_unref(link->identity);
    tls_identity_unref(link->checked);
    CHECK(pthread_mutex_destroy(&link->checked_lock) == 0);
    free(link);
}

static lapse_result renew_identity(const struct client_link *link, struct tls_identity **identity,
                                   struct lapse_error *error)
{
    const struct tls_files files = {link->certificate, link->key, link->ca_file, NULL};
    /* A guard's registration belongs to its principal. */
    const enum tls_use use = link->confirms_nodes ? TLS_USE_FIXED_CLIENT : TLS_USE_CLIENT;
    return pem_file_as_argument_error(tls_identity_renew(&files, use, identity, error), error);
}

lapse_result link_check_files(struct client_link *link, bool *has_changed, struct lapse_error *error)
{
    CHECK(pthread_mutex_lock(&link->checked_lock) == 0);
    struct tls_identity *before = tls_identity_ref(link->checked);
    lapse_result result = renew_identity(link, &link->checked, error);
    *has_changed = link->checked != before;
    CHECK(pthread_mutex_unlock(&link->checked_lock) == 0);
    tls_identity_unref(before);
    return result;
}

static lapse_result copy_settings(struct client_link *link, const struct lapse_client_options *options,
                                  struct lapse_error *error)
{
    if (options->certificate == NULL || options->key == NULL || options->ca_file == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a certificate, its key and a CA certificate are required, as PEM files");
    link->certificate = mem_strdup(options->certificate);
    link->key = mem_strdup(options->key);
    link->ca_file = mem_strdup(options->ca_file);
    link->server = options->server == NULL ? NULL : mem_strdup(options->server);
    link->stale = options->stale;
    link->has_fixed_endpoints = options->fixed_endpoints;
    link->membership_file = options->membership_file == NULL ? NULL : mem_strdup(options->membership_file);
    link->connect_timeout_ms = or_default(options->connect_timeout_ms, 1000);
    /* An early ping lets the link try another node (link_standby.c) well before the keepalive timeout. */
    link->keepalive_ms = or_default(options->keepalive_ms, 1000);
    link->keepalive_timeout_ms = or_default(options->keepalive_timeout_ms, 3000);
    link->backoff_min_ms = or_default(options->backoff_min_ms, 20);
    link->backoff_max_ms = or_default(options->backoff_max_ms, 1000);
    if (link->backoff_max_ms < link->backoff_min_ms)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "backoff_max_ms must be at least backoff_min_ms");
    return endpoints_parse(link, options->endpoints, error);
}

lapse_result link_new(const struct lapse_client_options *options, const struct link_handler *handler, void *arg,
                      struct client_link **out, struct lapse_error *error)
{
    struct client_link *link = mem_calloc(1, sizeof *link);
    CHECK(pthread_mutex_init(&link->checked_lock, NULL) == 0);
    lapse_result result = copy_settings(link, options, error);
    if (lapse_is_ok(result))
        result = renew_identity(link, &link->identity, error);
    if (!lapse_is_ok(result)) {
        link_free(link);
        return result;
    }
    link->checked = tls_identity_ref(link->identity);
    link->handler = *handler;
    link->arg = arg;
    link_members_load(link);
    link->search_interval_ms = 10 * (link->backoff_max_ms < 60000 ? link->backoff_max_ms : 60000);
    TAILQ_INIT(&link->connections);
    *out = link;
    return result;
}

void link_start(struct client_link *link, uv_loop_t *loop)
{
    link->loop = loop;
    CHECK(uv_timer_init(loop, &link->pause) == 0);
    CHECK(uv_timer_init(loop, &link->near) == 0);
    CHECK(uv_timer_init(loop, &link->refresh) == 0);
    CHECK(uv_timer_init(loop, &link->standby.timer) == 0);
    CHECK(uv_timer_init(loop, &link->hedging.timer) == 0);
    link->pause.data = link->near.data = link->refresh.data = link;
    link->standby.timer.data = link->hedging.timer.data = link;
    link->timers_open = 5;
}

void link_confirm_nodes(struct client_link *link)
{
    link->confirms_nodes = true;
}

static void connection_close(struct link_connection *connection)
{
    if (connection->closing)
        return;
    connection->closing = true;
    grpc_channel_close(connection->channel);
}

static void maybe_closed(struct client_link *link)
{
    if (!link->closing || link->timers_open > 0 || !TAILQ_EMPTY(&link->connections))
        return;
    link->handler.on_closed(link->arg);
    link_free(link);
}

static void on_timer_closed(uv_handle_t *handle)
{
    struct client_link *link = handle->data;
    link->timers_open--;
    maybe_closed(link);
}

void link_close(struct client_link *link)
{
    CHECK(!link->closing);
    link->closing = true;
    link->current = link->standby.connection = NULL;
    struct link_connection *connection;
    for (connection = TAILQ_FIRST(&link->connections); connection != NULL; connection = TAILQ_NEXT(connection, entry))
        connection_close(connection);
    uv_close((uv_handle_t *)&link->pause, on_timer_closed);
    uv_close((uv_handle_t *)&link->near, on_timer_closed);
    uv_close((uv_handle_t *)&link->refresh, on_timer_closed);
    uv_close((uv_handle_t *)&link->standby.timer, on_timer_closed);
    uv_close((uv_handle_t *)&link->hedging.timer, on_timer_closed);
}

/* --- Failures and retries ----------------------------------------------------------------------------------------- */

static void on_pause_over(uv_timer_t *timer)
{
    struct client_link *link = timer->data;
    link->pausing = false;
    if (link->current != NULL)
        return;
    if (link->handler.wanted_ms(link->arg) > 0)
        dial_next_endpoint(link);
    else
        link_standby_release(link);
}

static void begin_round(struct client_link *link)
{
    for (uint32_t i = 0; i < link->n_endpoints; i++)
        link->endpoints[i]->has_failed = false;
}

/* Returns the next endpoint that has not failed in this round of attempts, or NULL. Fallback endpoints, which are not a
 * member's primary address, come last. */
static struct link_endpoint *next_endpoint(const struct client_link *link)
{
    struct link_endpoint *fallback = NULL;
    for (uint32_t i = 0; i < link->n_endpoints; i++) {
        struct link_endpoint *endpoint = link->endpoints[(link->next + i) % link->n_endpoints];
        if (!endpoint->has_failed && !endpoint->is_fallback)
            return endpoint;
        if (!endpoint->has_failed && fallback == NULL)
            fallback = endpoint;
    }
    return fallback;
}

/* Schedules the next connection attempt. It always starts from the timer, so that a failure never causes recursion.
 * Half of the backoff is random, so that clients that have lost the same node do not reconnect together. */
static void schedule_attempt(struct client_link *link, bool is_round_over)
{
    uint64_t delay_ms = 0;
    link->failed_ms = clock_boot_ms();
    link->failures += link->failures < UINT32_MAX;
    if (is_round_over) {
        delay_ms =
            link_jitter_ms((uint32_t)min_i64((int64_t)link->backoff_min_ms << link->rounds, link->backoff_max_ms));
        link->rounds += link->rounds < BACKOFF_DOUBLINGS_MAX;
        begin_round(link);
    }
    link->pausing = true;
    CHECK(uv_timer_start(&link->pause, on_pause_over, delay_ms, 0) == 0);
}

static int64_t handshake_cost_ms(const struct client_link *link)
{
    return (int64_t)BUDGET_BACKOFFS * link->backoff_max_ms;
}

void link_budget_charge(struct client_link *link, int handshakes)
{
    link->budget_full_ms = max_i64(link->budget_full_ms, clock_boot_ms()) + handshakes * handshake_cost_ms(link);
}

int64_t link_budget_wait_ms(const struct client_link *link, int64_t now_ms)
{
    const int64_t wait_ms = link->budget_full_ms - now_ms - (BUDGET_HANDSHAKES - 1) * handshake_cost_ms(link);
    return max_i64(min_i64(wait_ms, handshake_cost_ms(link)), 0);
}

void link_set_lease(struct client_link *link, int64_t ttl_ms)
{
    link->lease_until_ms = clock_boot_ms() + ttl_ms;
}

bool link_has_lease(const struct client_link *link)
{
    return clock_boot_ms() < link->lease_until_ms;
}

/* Returns whether a closed connection is exempt from the retry budget, like a refused one. A TCP proxy that cannot
 * reach its node accepts a connection, and closes it promptly without a TLS response. An overloaded node closes a
 * connection after its response, or after a long wait. The exemption only serves to keep a lease, and expires with
 * it. */
static bool is_exempt_from_budget(const struct link_connection *connection, enum lapse_code code)
{
    const struct client_link *link = connection->link;
    return link_has_lease(link) && code == LAPSE_UNAVAILABLE && !connection->has_opened && !connection->closing &&
           clock_boot_ms() - connection->connected_ms < link->connect_timeout_ms;
}

/* Handles a node's closing of the current connection, after the next attempt was scheduled. Nodes that keep closing new
 * connections are overloaded, so the attempt waits for the retry budget. A call that has a deadline does not wait. */
static void throttle_next_attempt(const struct link_connection *connection)
{
    struct client_link *link = connection->link;
    if (!connection->is_connected || connection->has_succeeded)
        return;
    const int64_t wanted_ms = link->handler.wanted_ms(link->arg);
    if (wanted_ms > 0 && wanted_ms <= LIMIT_CALL_MS)
        return;
    link_budget_charge(link, 1);
    const uint64_t wait_ms = (uint64_t)link_budget_wait_ms(link, clock_boot_ms());
    if (wait_ms > uv_timer_get_due_in(&link->pause))
        CHECK(uv_timer_start(&link->pause, on_pause_over, wait_ms / 2 + link_random_below((uint32_t)wait_ms), 0) == 0);
}

bool link_is_permanent_failure(enum lapse_code code)
{
    return code == LAPSE_UNAUTHENTICATED || code == LAPSE_INVALID_ARGUMENT;
}

static void note_failure(struct client_link *link, struct link_endpoint *endpoint, enum lapse_code code)
{
    endpoint->has_failed = true;
    for (uint32_t i = 0; i < link->n_endpoints; i++)
        if (link->endpoints[i] == endpoint)
            link->next = (i + 1) % link->n_endpoints;
    /* Ignore transient failures of fallback endpoints here, so that they do not hide that all members reject the
     * certificate. */
    if (link_is_permanent_failure(code) || !endpoint->is_fallback)
        link->n_permanent_failures = link_is_permanent_failure(code) ? link->n_permanent_failures + 1 : 0;
    schedule_attempt(link, link->only != NULL || next_endpoint(link) == NULL);
}

void link_round_failed(struct client_link *link, const struct lapse_error *cause, bool is_permanent)
{
    schedule_attempt(link, true);
    link->handler.on_failure(link->arg, cause, is_permanent);
}

/* With `stale`, the link stays with the first node that responds, because partitioned nodes may return different
 * data. */
void link_succeeded(struct client_link *link)
{
    if (link->stale && link->only == NULL && link->current != NULL) {
        link->only = link->current->endpoint;
        link->only->references++;
    }
    if (link->failures > 0)
        begin_round(link);
    if (link->current != NULL)
        link->current->has_succeeded = true;
    link->failures = link->rounds = link->n_permanent_failures = link->handshake_timeouts = 0;
}

/* --- Connections -------------------------------------------------------------------------------------------------- */

void link_retire(struct link_connection *connection)
{
    struct client_link *link = connection->link;
    if (link->current == connection)
        link->current = NULL;
    if (link->standby.connection == connection)
        link_standby_fail(link, 0);
    connection->retired = true;
    if (connection->calls == 0)
        connection_close(connection);
}

void link_renew(struct client_link *link)
{
    struct link_connection *connection;
    TAILQ_FOREACH (connection, &link->connections, entry)
        if (connection->is_overtaken)
            link_retire(connection);
    if (link->current != NULL)
        link_retire(link->current);
    if (link->standby.connection != NULL)
        link_retire(link->standby.connection);
    link_hedge_stop(link);
}

static void leave_current(struct client_link *link)
{
    struct link_connection *connection = link->current;
    link_near_failed(connection);
    link_retire(connection);
    note_failure(link, connection->endpoint, LAPSE_UNAVAILABLE);
}

void link_leave(struct link_connection *connection)
{
    if (connection == connection->link->current)
        leave_current(connection->link);
    else
        link_retire(connection);
}

void link_reject(struct link_connection *connection, const char *format, ...)
{
    va_list arguments;
    if (connection->closing)
        return;
    va_start(arguments, format);
    (void)vsnprintf(connection->fault.message, sizeof connection->fault.message, format, arguments);
    va_end(arguments);
    connection->fault.code = LAPSE_UNAVAILABLE;
    connection_close(connection);
}

void link_verified(struct link_connection *connection)
{
    struct client_link *link = connection->link;
    connection->is_verified = connection->endpoint->was_reached = true;
    link_near_opened(connection);
    if (connection->is_hedge)
        link_hedge_opened(connection);
    else if (connection == link->current || connection == link->standby.connection)
        link_standby_update(link);
    if (connection == link->current)
        link->handler.on_ready(link->arg);
}

static void on_channel_open(struct grpc_channel *channel, const struct stream_peer *peer)
{
    struct link_connection *connection = grpc_channel_owner(channel);
    connection->has_opened = true;
    link_members_opened(connection, peer);
}

static void on_channel_goaway(struct grpc_channel *channel)
{
    struct link_connection *connection = grpc_channel_owner(channel);
    struct client_link *link = connection->link;
    const bool was_current = connection == link->current;
    /* The node of an exhausted connection has not failed, so the next connection needs no backoff. */
    if (was_current && grpc_channel_is_exhausted(channel)) {
        link_renew(link);
        link_want(link);
        return;
    }
    link_leave(connection);
    if (was_current)
        throttle_next_attempt(connection);
}

static bool has_primary(const struct client_link *link)
{
    for (uint32_t i = 0; i < link->n_endpoints; i++)
        if (!link->endpoints[i]->is_fallback)
            return true;
    return false;
}

static void on_channel_close(struct grpc_channel *channel, const struct lapse_error *cause)
{
    struct link_connection *connection = grpc_channel_owner(channel);
    struct client_link *link = connection->link;
    bool was_current = connection == link->current;

    CHECK(connection->calls == 0);
    TAILQ_REMOVE(&link->connections, connection, entry);
    if (connection->fault.code != LAPSE_OK)
        cause = &connection->fault;
    if (connection->is_connected && !connection->is_verified && cause->code == LAPSE_DEADLINE_EXCEEDED)
        link->handshake_timeouts += link->handshake_timeouts < HANDSHAKE_DOUBLINGS_MAX;
    if (!connection->is_verified && cause->code != LAPSE_OK && !connection->retired)
        connection->endpoint->was_reached = false;
    const bool is_exempt = is_exempt_from_budget(connection, cause->code);
    if (is_exempt && connection->is_charged)
        link_budget_charge(link, -1);
    if (connection->is_poll)
        link_poll_closed(connection, cause);
    if (connection == link->standby.connection)
        link_standby_fail(link, 0);
    if (was_current) {
        struct lapse_error error;
        link_near_failed(connection);
        link->current = NULL;
        note_failure(link, connection->endpoint, cause->code);
        if (connection->fault.code == LAPSE_OK && !link_is_permanent_failure(cause->code) && !is_exempt)
            throttle_next_attempt(connection);
        (void)lapse_fail(&error, cause->code == LAPSE_OK ? LAPSE_UNAVAILABLE : cause->code, "%s: %s",
                         connection->endpoint->text, cause->message);
        /* A fallback endpoint is tried last, so its error would replace the error that explains why the members have
         * failed. */
        if (!connection->endpoint->is_fallback || connection->fault.code != LAPSE_OK || !has_primary(link))
            link->handler.on_failure(link->arg, &error, link->n_permanent_failures >= link->n_endpoints);
    }
    link_endpoint_unref(connection->endpoint);
    free(connection);
    maybe_closed(link);
}

static void on_channel_ping(struct grpc_channel *channel)
{
    struct link_connection *connection = grpc_channel_owner(channel);
    if (connection == connection->link->current)
        link_standby_await_ping(connection->link);
}

static const struct grpc_channel_handler channel_handler = {on_channel_open, on_channel_goaway, on_channel_close,
                                                            on_channel_ping};

bool link_has_others(const struct client_link *link)
{
    return link->n_endpoints > 1 && link->only == NULL;
}

/* Returns `usual_ms`, limited to 1/`part` of the time that the waiting callers have left if there are other endpoints.
 * The limit is at least SHARE_MS_MIN, so that a busy machine does not cause a timeout. */
static uint32_t limit_timeout_ms(const struct client_link *link, uint32_t part, uint32_t usual_ms)
{
    int64_t ms = link->handler.wanted_ms(link->arg) / part;
    if (!link_has_others(link) || ms == 0 || ms >= usual_ms)
        return usual_ms;
    uint32_t least_ms = usual_ms < SHARE_MS_MIN ? usual_ms : SHARE_MS_MIN;
    return ms > least_ms ? (uint32_t)ms : least_ms;
}

void link_refresh(struct client_link *link)
{
    /* The files may be unreadable while they are replaced. Ignore that, because the previous identity may still be
     * valid. */
    lapse_result reload = renew_identity(link, &link->identity, NULL);
    (void)reload;
}

static bool on_connected(void *arg)
{
    struct link_connection *connection = arg;
    connection->is_connected = link_near_connected(connection);
    connection->connected_ms = clock_boot_ms();
    connection->is_charged = connection->is_hedge;
    if (connection->is_charged)
        link_budget_charge(connection->link, 1);
    return connection->is_connected;
}

lapse_result link_connect(struct client_link *link, struct link_endpoint *endpoint, bool is_hedge,
                          struct link_connection **out, struct lapse_error *error)
{
    struct link_connection *connection = mem_calloc(1, sizeof *connection);
    struct tls_options tls = {
        .alpn = "h2",
        .owner_pings = link->keepalive_ms > PROBES_UP_TO_MS,
        .connect_timeout_ms = limit_timeout_ms(link, 2, link->connect_timeout_ms),
        .syn_interval_ms = is_hedge ? link->connect_timeout_ms / HEDGE_SYNS : 0,
        /* The link tries other nodes before it gives up a connection that may recover. */
        .user_timeout_ms = (uint32_t)max_i64(link->keepalive_timeout_ms, link->connect_timeout_ms),
        .handshake_timeout_ms = limit_timeout_ms(link, 2, HANDSHAKE_TIMEOUT_MS << link->handshake_timeouts),
        .linger_ms = LINGER_MS,
        .on_connected = on_connected,
        .arg = connection};
    struct grpc_channel_options options = {.authority = endpoint->text,
                                           .flag = link->stale ? METADATA_STALE : NULL,
                                           .keepalive_ms = limit_timeout_ms(link, 4, link->keepalive_ms),
                                           .keepalive_timeout_ms =
                                               limit_timeout_ms(link, 4, link->keepalive_timeout_ms)};
    struct stream *stream;

    lapse_result result = tls_connect(link->loop, endpoint->host, endpoint->port, link->server, link->identity, &tls,
                                      (struct stream_handler){0}, NULL, &stream, error);
    if (!lapse_is_ok(result)) {
        free(connection);
        return result;
    }
    connection->link = link;
    connection->endpoint = endpoint;
    connection->is_hedge = is_hedge;
    endpoint->references++;
    connection->channel = grpc_channel_new(link->loop, stream, &options, &channel_handler, connection);
    TAILQ_INSERT_TAIL(&link->connections, connection, entry);
    *out = connection;
    return result;
}

/* Returns an overtaken connection to the endpoint that is usable or still opening, or NULL. */
static struct link_connection *find_overtaken(struct client_link *link, const struct link_endpoint *endpoint)
{
    struct link_connection *connection;
    TAILQ_FOREACH (connection, &link->connections, entry)
        if (connection->is_overtaken && connection->endpoint == endpoint && !connection->retired &&
            !connection->closing && grpc_channel_stream(connection->channel) != NULL &&
            (!connection->is_verified || link_is_usable(link, connection)))
            break;
    return connection;
}

static void resume_overtaken(struct link_connection *connection)
{
    struct client_link *link = connection->link;
    connection->is_overtaken = false;
    link->current = connection;
    if (connection->is_verified) {
        link_verified(connection);
    } else {
        link_near_dialled(link);
        link_standby_schedule(link);
    }
}

static void dial_next_endpoint(struct client_link *link)
{
    struct lapse_error error, named;
    if (link_needs_poll(link)) {
        link_poll(link);
        return;
    }
    /* The link has been idle since the last failure. That failure may have been the nearest node closing an idle
     * connection, so try that node again. */
    if (clock_boot_ms() - link->failed_ms > 2 * (int64_t)link->backoff_max_ms + SHARE_MS_MIN) {
        begin_round(link);
        link_near_reset_failures(link);
    }
    /* No endpoint remains if the membership has changed during this round of attempts. */
    if (next_endpoint(link) == NULL)
        begin_round(link);
    if (link_standby_promote(link)) {
        link->handler.on_ready(link->arg);
        return;
    }
    struct link_endpoint *endpoint = link->only != NULL ? link->only : next_endpoint(link);
    struct link_connection *overtaken = find_overtaken(link, endpoint);
    if (overtaken != NULL) {
        resume_overtaken(overtaken);
        return;
    }

    link_refresh(link);
    if (lapse_is_ok(link_connect(link, endpoint, false, &link->current, &error))) {
        link_near_dialled(link);
        link_standby_schedule(link);
        return;
    }
    note_failure(link, endpoint, error.code);
    (void)lapse_fail(&named, error.code, "%s: %s", endpoint->text, error.message);
    link->handler.on_failure(link->arg, &named, link->n_permanent_failures >= link->n_endpoints);
}

bool link_is_usable(struct client_link *link, const struct link_connection *connection)
{
    return connection != NULL && connection->is_verified && grpc_channel_is_ready(connection->channel) &&
           !membership_is_removed(&link->membership, connection->node) &&
           (!link->confirms_nodes || link->membership.n_nodes == 0 ||
            membership_find(&link->membership, connection->node) != NULL);
}

bool link_is_ready(const struct client_link *link)
{
    return link->current != NULL && link->current->is_verified && grpc_channel_is_ready(link->current->channel);
}

bool link_has_replacement(const struct link_connection *connection)
{
    struct client_link *link = connection->link;
    const struct link_connection *standby = link->standby.connection;
    if (link_is_ready(link))
        return link->current != connection;
    /* link_standby_promote replaces a current connection that has failed. */
    return (link->current == NULL || link->current == connection) && link_is_usable(link, standby) &&
           !standby->endpoint->has_failed;
}

void link_want(struct client_link *link)
{
    if (link->current != NULL || link->pausing || link->closing)
        return;
    link->pausing = true;
    CHECK(uv_timer_start(&link->pause, on_pause_over, 0, 0) == 0);
}

/* --- Calls -------------------------------------------------------------------------------------------------------- */

static lapse_result call_on(struct client_link *link, const char *path, const char *trace, struct slice message,
                            bool more, int64_t timeout_ms, const struct grpc_request_handler *handler, void *owner,
                            struct grpc_request **request, struct link_connection **connection)
{
    struct link_connection *chosen = *connection != NULL ? *connection : link->current;
    if (chosen == NULL || !chosen->is_verified)
        return lapse_failed(LAPSE_UNAVAILABLE);
    lapse_result result =
        grpc_channel_call(chosen->channel, path, trace, message, more, timeout_ms, handler, owner, request);
    if (lapse_is_ok(result)) {
        /* A permanent standby connection is already scheduled, and each short call would postpone it. */
        if (chosen->calls++ == 0 && chosen == link->current && !link->standby.is_permanent)
            link_standby_schedule(link);
        *connection = chosen;
    }
    return result;
}

lapse_result link_call(struct client_link *link, const char *path, const char *trace, struct slice message,
                       int64_t timeout_ms, const struct grpc_request_handler *handler, void *owner,
                       struct grpc_request **request, struct link_connection **connection)
{
    *connection = NULL;
    return call_on(link, path, trace, message, false, timeout_ms, handler, owner, request, connection);
}

lapse_result link_stream(struct client_link *link, const char *path, struct slice message,
                         const struct grpc_request_handler *handler, void *owner, struct grpc_request **request,
                         struct link_connection **connection)
{
    return call_on(link, path, NULL, message, true, -1, handler, owner, request, connection);
}

void link_call_ended(struct link_connection *connection, bool can_serve)
{
    struct client_link *link = connection->link;
    CHECK(connection->calls > 0);
    connection->calls--;
    if (link->closing)
        return;
    if (!can_serve && connection == link->current && link_has_others(link) &&
        grpc_channel_is_ready(connection->channel)) {
        leave_current(link);
        link_standby_redial(link);
    } else if (connection->retired || (!can_serve && connection->is_hedge)) {
        link_retire(connection);
    }
}

bool link_connection_is_usable(const struct link_connection *connection)
{
    return link_is_usable(connection->link, connection);
}

const char *link_connection_endpoint(const struct link_connection *connection)
{
    return connection->endpoint->text;
}
