#include "client/cli/connect/relay_connection.h"

#include <openssl/crypto.h>
#include <pwd.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "base/check.h"
#include "base/shell.h"
#include "client/lib/link.h"
#include "client/lib/postgres/pg_message.h"
#include "net/tcp_socket.h"

#define SCHEME "postgresql://"
#define PASSWORD_REQUEST 3u /* AuthenticationCleartextPassword */
/* Timeout for connecting to one proxy, after which the relay tries the next one. */
#define CONNECT_TIMEOUT_MS 5000
/* How long the relay retries after a proxy has denied the connection. The cluster has confirmed the access, so the
 * proxy will receive the grant shortly. */
#define BEHIND_MS 5000
#define RETRY_INTERVAL_MS 100

static void dial_proxy(struct relay_connection *connection);

static struct relay_connection *connection_of(const struct stream *stream)
{
    return stream->owner;
}

/* --- Closing ------------------------------------------------------------------------------------------------------ */

static void free_if_closed(struct relay_connection *connection)
{
    if (connection->client != NULL || connection->proxy != NULL)
        return;
    TAILQ_REMOVE(&connection->shared->connections, connection, entry);
    buf_free(&connection->client_input);
    buf_free(&connection->beginning);
    free(connection);
}

void relay_connection_close(struct relay_connection *connection)
{
    if (connection->client != NULL)
        stream_close(connection->client, NULL);
    if (connection->proxy != NULL)
        stream_close(connection->proxy, NULL);
}

static void reject_client(struct relay_connection *connection, const char *sqlstate, const char *message)
{
    struct buf out;
    const struct pg_error_report report = {.severity = "FATAL", .sqlstate = sqlstate, .message = message};
    buf_init(&out, PG_OPENING_MAX);
    /* If the write fails, the client is gone anyway. */
    if (!connection->is_cancel && lapse_is_ok(pg_write_error_report(&out, &report)))
        (void)!lapse_is_ok(stream_write(connection->client, buf_slice(&out)));
    buf_free(&out);
    relay_connection_close(connection);
}

/* --- Forwarding --------------------------------------------------------------------------------------------------- */

/* Forwards bytes, and pauses reading while the receiver has a backlog. on_drain resumes reading. */
static void forward_bytes(struct stream *from, struct stream *to, struct slice bytes)
{
    if (to == NULL)
        return;
    if (!lapse_is_ok(stream_write(to, bytes)))
        relay_connection_close(connection_of(from));
    else if (stream_pending(to) >= LIMIT_STREAM_LOW_WATER)
        stream_pause_reading(from, true);
}

static void on_client_drain(struct stream *client)
{
    if (connection_of(client)->proxy != NULL)
        stream_pause_reading(connection_of(client)->proxy, false);
}

static void on_proxy_drain(struct stream *proxy)
{
    if (connection_of(proxy)->client != NULL)
        stream_pause_reading(connection_of(proxy)->client, false);
}

/* --- The proxy ---------------------------------------------------------------------------------------------------- */

static void on_proxy_open(struct stream *proxy, const struct stream_peer *peer)
{
    struct relay_connection *connection = connection_of(proxy);
    (void)peer;
    connection->state = RELAY_OPEN;
    tcp_socket_allow_backpressure(tls_stream_socket(proxy));
    /* `client_input` holds the bytes that followed the startup packet. */
    if (connection->client == NULL || !lapse_is_ok(stream_write(proxy, buf_slice(&connection->beginning))) ||
        !lapse_is_ok(stream_write(proxy, buf_slice(&connection->client_input)))) {
        relay_connection_close(connection);
        return;
    }
    stream_pause_reading(connection->client, false);
}

static void on_retry(uv_timer_t *timer)
{
    struct relay_shared *shared = timer->data;
    struct relay_connection *connection;
    TAILQ_FOREACH (connection, &shared->connections, entry)
        if (connection->state == RELAY_BEHIND && connection->proxy == NULL && connection->client != NULL)
            dial_proxy(connection);
}

static void on_proxy_data(struct stream *proxy, struct slice bytes)
{
    struct relay_connection *connection = connection_of(proxy);
    /* A proxy that has not received the new grant yet rejects the connection. Its first message is then an error of the
     * class "invalid authorization". */
    static const char code[] = "C28000";
    if (!connection->proxy_responded && bytes.len > 0 && bytes.data[0] == 'E' &&
        memmem(bytes.data, bytes.len, code, sizeof code) != NULL &&
        uv_now(connection->shared->loop) - connection->started_ms < BEHIND_MS) {
        connection->state = RELAY_BEHIND;
        stream_close(proxy, NULL);
        return;
    }
    connection->proxy_responded = true;
    connection->shared->first = connection->at;
    forward_bytes(proxy, connection->client, bytes);
}

/* A proxy that closes without sending data may have rejected the connection or may be down, so try the next proxy. */
static void on_proxy_close(struct stream *proxy, const struct lapse_error *cause)
{
    struct relay_connection *connection = connection_of(proxy);
    connection->proxy = NULL;
    if (connection->client == NULL) {
        free_if_closed(connection);
    } else if (connection->state == RELAY_BEHIND) {
        (void)uv_timer_start(&connection->shared->again, on_retry, RETRY_INTERVAL_MS,
                             0); /* Fails if the relay is stopping. */
    } else if (connection->proxy_responded || cause->code == LAPSE_OK) {
        stream_close(connection->client, NULL);
    } else if (!connection->is_cancel && ++connection->tried < connection->shared->options->n_proxies) {
        connection->at = (connection->at + 1) % connection->shared->options->n_proxies;
        dial_proxy(connection);
    } else {
        char message[LAPSE_ERROR_MESSAGE_SIZE + 64];
        (void)snprintf(message, sizeof message, "cannot reach the proxy: %s", cause->message);
        reject_client(connection, "08001", message);
    }
}

static const struct stream_handler proxy_handler = {
    .on_open = on_proxy_open, .on_data = on_proxy_data, .on_drain = on_proxy_drain, .on_close = on_proxy_close};

/* Renews the relay's identity. Rejected files are an error only if no earlier certificate is still valid. */
static lapse_result renew_identity(struct relay_shared *shared, struct lapse_error *error)
{
    lapse_result result = tls_identity_renew(&shared->options->files, TLS_USE_CLIENT, &shared->identity, error);
    return shared->identity != NULL && tls_identity_validity(shared->identity).until_s * 1000 >= tls_time_ms()
               ? lapse_ok()
               : result;
}

static lapse_result dial_one(struct relay_connection *connection, const struct lapse_point_address *proxy,
                             struct lapse_error *error)
{
    char host[LINK_ENDPOINT_SIZE];
    uint16_t port = 0;
    struct relay_shared *shared = connection->shared;
    const struct tls_options options = {
        .alpn = "postgresql", .connect_timeout_ms = CONNECT_TIMEOUT_MS, .stall_timeout_ms = RELAY_STALL_MS};
    lapse_result result = link_endpoint_parse(slice_str(proxy->address + strlen(SCHEME)), host, &port, error);
    if (lapse_is_ok(result))
        result = renew_identity(shared, error);
    if (!lapse_is_ok(result))
        return result;
    return tls_connect(shared->loop, host, port, proxy->principal, shared->identity, &options, proxy_handler,
                       connection, &connection->proxy, error);
}

static void dial_proxy(struct relay_connection *connection)
{
    struct lapse_error error;
    connection->state = RELAY_DIALLING;
    stream_pause_reading(connection->client, true);
    if (!lapse_is_ok(dial_one(connection, &connection->shared->options->proxies[connection->at], &error)))
        reject_client(connection, "08001", error.message);
}

static void dial_first(struct relay_connection *connection)
{
    connection->started_ms = uv_now(connection->shared->loop);
    if (connection->refusal[0] == '\0')
        dial_proxy(connection);
    else
        reject_client(connection, "28000", connection->refusal);
}

/* --- Client startup ----------------------------------------------------------------------------------------------- */

/* Builds the startup packet from the client's parameters, with the action as the user. The proxy validates a database
 * that the client names, because it has the names of the resource's databases. A client that names no database sends
 * the user name as the database. */
static lapse_result begin_session(struct relay_connection *connection, struct slice client_parameters)
{
    const struct relay_options *options = connection->shared->options;
    struct pg_parameter *parameters = mem_calloc(client_parameters.len / 2 + 4, sizeof *parameters);
    const char *user = "", *database = "";
    size_t n = 0;
    while (pg_parameter_next(&client_parameters, &parameters[n]))
        if (strcmp(parameters[n].name, "user") == 0)
            user = parameters[n].value;
        else if (strcmp(parameters[n].name, "database") == 0)
            database = parameters[n].value;
        else if (!pg_parameter_is_extension(&parameters[n]))
            n++;
    /* A client that names no user sends the local account's name, as libpq does. A wrong name is rejected only after
     * the password has been checked, because other users share this machine. */
    if (*user != '\0' && strcasecmp(user, options->action) != 0 && strcmp(user, connection->shared->account) != 0)
        (void)snprintf(connection->refusal, sizeof connection->refusal,
                       "the user of this connection must be \"%s\", not \"%.60s\"; for another action, run: lapse "
                       "connect %s --action %s",
                       options->action, user, SHELL_WORD(options->resource, "RESOURCE"), SHELL_WORD(user, "ACTION"));
    const bool named = *database != '\0' && strcmp(database, user) != 0 && strcmp(database, options->resource) != 0;
    parameters[n++] = (struct pg_parameter){"user", options->action};
    parameters[n++] = (struct pg_parameter){"database", named ? database : options->resource};
    if (named)
        parameters[n++] = (struct pg_parameter){PG_ONLY_RESOURCE, options->resource};
    lapse_result result = pg_write_startup(&connection->beginning, parameters, n);
    free(parameters);
    return result;
}

/* The relay negotiates the protocol version itself, because it may request a password before it contacts a proxy. */
static lapse_result negotiate_protocol(struct relay_connection *connection, const struct pg_opening *startup)
{
    struct buf out;
    buf_init(&out, PG_HEADER_BYTES + PG_OPENING_MAX);
    lapse_result result = pg_write_negotiation(&out, startup);
    if (lapse_is_ok(result) && out.len > 0)
        result = stream_write(connection->client, buf_slice(&out));
    buf_free(&out);
    return result;
}

static lapse_result request_password(struct relay_connection *connection)
{
    struct buf out;
    buf_init(&out, PG_HEADER_BYTES + 4);
    lapse_result result = pg_write_number(&out, 'R', PASSWORD_REQUEST);
    if (lapse_is_ok(result))
        result = stream_write(connection->client, buf_slice(&out));
    buf_free(&out);
    connection->state = RELAY_PASSWORD;
    return result;
}

static lapse_result handle_opening(struct relay_connection *connection, const struct pg_opening *opening)
{
    lapse_result result;
    switch (opening->kind) {
    case PG_REQUEST_TLS:
    case PG_REQUEST_GSS:
        return stream_write(connection->client, slice_str("N")); /* The local connection is not encrypted. */
    case PG_REQUEST_CANCEL:
        connection->is_cancel = true;
        result = pg_write_cancel(&connection->beginning, opening->pid, opening->secret);
        break;
    default:
        result = begin_session(connection, opening->parameters);
        if (lapse_is_ok(result))
            result = negotiate_protocol(connection, opening);
        if (lapse_is_ok(result) && connection->shared->options->password != NULL)
            return request_password(connection);
    }
    if (lapse_is_ok(result))
        dial_first(connection);
    return result;
}

static void read_openings(struct relay_connection *connection)
{
    struct pg_opening opening;
    struct lapse_error error = {.message = "the startup message is too long"};
    lapse_result result = lapse_ok();
    size_t used = 1;
    while (lapse_is_ok(result) && connection->state == RELAY_OPENING && connection->client_input.len > 0 && used > 0) {
        result = pg_opening_read(buf_slice(&connection->client_input), &opening, &used, &error);
        if (lapse_is_ok(result) && used > 0)
            result = handle_opening(connection, &opening);
        if (lapse_is_ok(result) && used > 0)
            buf_consume(&connection->client_input, used);
    }
    if (!lapse_is_ok(result))
        reject_client(connection, "08P01", error.message);
}

/* Compares the password in constant time, because other local users could mount a timing attack. */
static bool is_password(const struct relay_connection *connection, struct slice body)
{
    struct slice right =
        slice_of(connection->shared->options->password, strlen(connection->shared->options->password) + 1);
    return body.len == right.len && CRYPTO_memcmp(body.data, right.data, right.len) == 0;
}

static void on_client_data(struct stream *client, struct slice bytes)
{
    struct relay_connection *connection = connection_of(client);
    if (connection->state == RELAY_OPEN) {
        forward_bytes(client, connection->proxy, bytes);
        return;
    }
    if (!lapse_is_ok(buf_append(&connection->client_input, bytes.data, bytes.len))) {
        reject_client(connection, "08P01", "the startup message is too long");
    } else if (connection->state == RELAY_OPENING) {
        read_openings(connection);
    } else if (connection->state == RELAY_PASSWORD) {
        struct slice client_input = buf_slice(&connection->client_input);
        uint32_t len = client_input.len < PG_HEADER_BYTES ? 0 : pg_number(client_input.data + 1);
        if (client_input.len >= PG_HEADER_BYTES && !(len >= 4 && len < PG_OPENING_MAX && client_input.len < 1 + len)) {
            bool right = client_input.data[0] == 'p' && client_input.len == 1 + len &&
                         is_password(connection,
                                     slice_of(client_input.data + PG_HEADER_BYTES, client_input.len - PG_HEADER_BYTES));
            OPENSSL_cleanse(connection->client_input.data, connection->client_input.len);
            buf_clear(&connection->client_input);
            if (right)
                dial_first(connection);
            else
                reject_client(connection, "28P01", "this is not the password that `lapse connect` printed");
        }
    }
}

static void on_client_close(struct stream *client, const struct lapse_error *cause)
{
    struct relay_connection *connection = connection_of(client);
    (void)cause;
    connection->client = NULL;
    if (connection->proxy != NULL)
        stream_close(connection->proxy, NULL);
    free_if_closed(connection);
}

void relay_shared_init(struct relay_shared *shared, uv_loop_t *loop, const struct relay_options *options)
{
    const struct passwd *account = getpwuid(geteuid());
    *shared = (struct relay_shared){.loop = loop, .options = options};
    if (account != NULL)
        (void)snprintf(shared->account, sizeof shared->account, "%s", account->pw_name);
    TAILQ_INIT(&shared->connections);
    CHECK(uv_timer_init(loop, &shared->again) == 0);
    shared->again.data = shared;
}

void relay_connection_new(struct relay_shared *shared, struct stream *client)
{
    static const struct stream_handler handler = {
        .on_data = on_client_data, .on_drain = on_client_drain, .on_close = on_client_close};
    struct relay_connection *connection = mem_calloc(1, sizeof *connection);
    connection->shared = shared;
    connection->at = shared->first;
    connection->client = client;
    connection->started_ms = uv_now(shared->loop);
    buf_init(&connection->client_input, 2 * PG_OPENING_MAX);
    buf_init(&connection->beginning, PG_OPENING_MAX);
    stream_set_handler(client, handler, connection);
    TAILQ_INSERT_TAIL(&shared->connections, connection, entry);
}
