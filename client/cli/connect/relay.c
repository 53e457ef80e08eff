#include "client/cli/connect/relay.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/async_notify.h"
#include "base/check.h"
#include "base/thread.h"
#include "client/cli/connect/relay_connection.h"
#include "net/tcp_stream.h"

#define ADDRESS_SIZE 160
#define LISTENERS_MAX 2
#define CONNECTIONS_MAX 200
/* Every TIMEOUT_SCAN_MS, connections that have not sent the password within OPENING_MS are closed to free their
 * slots. */
#define TIMEOUT_SCAN_MS 5000
#define OPENING_MS 60000

struct relay {
    uv_loop_t loop;
    uv_timer_t timer;
    struct async_notify stop;
    struct tcp_listener *listeners[LISTENERS_MAX];
    size_t n_listeners;
    struct relay_shared shared;
    pthread_t thread;
};

/* --- Connections -------------------------------------------------------------------------------------------------- */

static bool on_accept(void *arg, struct stream *client)
{
    struct relay *relay = arg;
    struct relay_connection *connection;
    size_t n = 0;
    TAILQ_FOREACH (connection, &relay->shared.connections, entry)
        n++;
    if (n >= CONNECTIONS_MAX)
        return false;
    relay_connection_new(&relay->shared, client);
    return true;
}

static void on_timeout_scan(uv_timer_t *timer)
{
    struct relay *relay = timer->data;
    struct relay_connection *connection;
    TAILQ_FOREACH (connection, &relay->shared.connections, entry)
        if (connection->state < RELAY_DIALLING && uv_now(&relay->loop) - connection->started_ms > OPENING_MS)
            relay_connection_close(connection);
}

/* --- Listening ---------------------------------------------------------------------------------------------------- */

static lapse_result listen_on(struct relay *relay, const char *address, struct lapse_error *error)
{
    const struct tcp_options options = {.stall_timeout_ms = RELAY_STALL_MS};
    struct tcp_listener *listener;
    lapse_result result = tcp_listen(&relay->loop, address, &options, on_accept, relay, &listener, error);
    if (lapse_is_ok(result))
        relay->listeners[relay->n_listeners++] = listener;
    return result;
}

static lapse_result start_listening(struct relay *relay, struct lapse_error *error)
{
    char address[ADDRESS_SIZE];
    if (relay->shared.options->directory == NULL) {
        /* Listen on IPv6 too. Clients that connect to "localhost" may try it first, and another program on that port
         * would receive the password. */
        struct tcp_listener *any;
        (void)snprintf(address, sizeof address, "127.0.0.1:%u", relay->shared.options->port);
        lapse_result result = listen_on(relay, address, error);
        if (!lapse_is_ok(result))
            return result;
        if (!lapse_is_ok(tcp_listen(&relay->loop, "[::1]:0", NULL, on_accept, relay, &any, NULL)))
            return result; /* This machine has no IPv6. */
        tcp_listener_close(any);
        (void)snprintf(address, sizeof address, "[::1]:%u", tcp_listener_port(relay->listeners[0]));
        return listen_on(relay, address, error);
    }
    (void)snprintf(address, sizeof address, "unix:%s/.s.PGSQL.5432", relay->shared.options->directory);
    return listen_on(relay, address, error);
}

uint16_t relay_port(const struct relay *relay)
{
    return tcp_listener_port(relay->listeners[0]);
}

/* --- Starting and stopping ---------------------------------------------------------------------------------------- */

static void on_stop(struct async_notify *stop)
{
    struct relay *relay = CONTAINER_OF(stop, struct relay, stop);
    struct relay_connection *connection;
    for (size_t i = 0; i < relay->n_listeners; i++)
        tcp_listener_close(relay->listeners[i]);
    relay->n_listeners = 0;
    TAILQ_FOREACH (connection, &relay->shared.connections, entry)
        relay_connection_close(connection);
    if (async_notify_is_closing(stop))
        return;
    uv_close((uv_handle_t *)&relay->timer, NULL);
    uv_close((uv_handle_t *)&relay->shared.again, NULL);
    async_notify_close(stop, NULL);
}

static void free_relay(struct relay *relay)
{
    CHECK(uv_run(&relay->loop, UV_RUN_DEFAULT) == 0);
    CHECK(uv_loop_close(&relay->loop) == 0);
    tls_identity_unref(relay->shared.identity);
    free(relay);
}

static void *run_relay(void *arg)
{
    struct relay *relay = arg;
    thread_set_name("relay");
    CHECK(uv_run(&relay->loop, UV_RUN_DEFAULT) == 0);
    return NULL;
}

lapse_result relay_start(const struct relay_options *options, struct relay **relay, struct lapse_error *error)
{
    struct relay *started = mem_calloc(1, sizeof *started);
    CHECK(options->n_proxies > 0);
    CHECK(uv_loop_init(&started->loop) == 0);
    relay_shared_init(&started->shared, &started->loop, options);
    CHECK(async_notify_init(&started->stop, &started->loop, on_stop));
    CHECK(uv_timer_init(&started->loop, &started->timer) == 0);
    started->timer.data = started;
    CHECK(uv_timer_start(&started->timer, on_timeout_scan, TIMEOUT_SCAN_MS, TIMEOUT_SCAN_MS) == 0);
    lapse_result result = start_listening(started, error);
    if (!lapse_is_ok(result)) {
        on_stop(&started->stop);
        free_relay(started);
        return result;
    }
    CHECK(pthread_create(&started->thread, NULL, run_relay, started) == 0);
    *relay = started;
    return result;
}

void relay_stop(struct relay *relay)
{
    if (relay == NULL)
        return;
    async_notify_send(&relay->stop);
    CHECK(pthread_join(relay->thread, NULL) == 0);
    free_relay(relay);
}
