#include "client/cli/connect/relay_connection.h"

#include <openssl/crypto.h>
#include <pwd.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "base/check.h"
#include "client/lib/link.h"
#include "client/enforce/db/postgres/pg_message.h"

#define SCHEME "postgresql://"
#define ASKS_FOR_PASSWORD 3u /* AuthenticationCleartextPassword */
/* A server may leave what it was sent lying for as long as a statement waits for a lock; a connection whose other end
 * is gone is found out by the kernel in that time, too. */
#define PATIENCE_MS (15u * 60 * 1000)
/* We have access, says the cluster: a proxy that denies it will hear of that in a moment. */
#define BEHIND_MS 5000
#define AGAIN_MS 100

static void dial(struct relay_connection *connection);

static struct relay_connection *owner(const struct stream *stream)
{
    return stream->owner;
}

/* ---- End */

static void free_if_closed(struct relay_connection *connection)
{
    if (connection->client != NULL || connection->proxy != NULL)
        return;
    TAILQ_REMOVE(&connection->shared->connections, connection, entry);
    buf_free(&connection->said);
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

static void refuse(struct relay_connection *connection, const char *sqlstate, const char *message)
{
    struct buf out;
    const struct pg_complaint complaint = {.severity = "FATAL", .sqlstate = sqlstate, .message = message};
    buf_init(&out, PG_OPENING_MAX);
    /* If the write fails, the client is gone anyway. */
    if (!connection->is_cancel && lapse_is_ok(pg_write_complaint(&out, &complaint)))
        (void)!lapse_is_ok(stream_write(connection->client, buf_slice(&out)));
    buf_free(&out);
    relay_connection_close(connection);
}

/* ---- Bytes */

/* Reading goes on when the other side has taken most of it: on_drain. */
static void pass(struct stream *from, struct stream *to, struct slice bytes)
{
    if (to == NULL)
        return;
    if (!lapse_is_ok(stream_write(to, bytes)))
        relay_connection_close(owner(from));
    else if (stream_pending(to) >= LIMIT_STREAM_LOW_WATER)
        stream_pause_reading(from, true);
}

static void on_client_drain(struct stream *client)
{
    if (owner(client)->proxy != NULL)
        stream_pause_reading(owner(client)->proxy, false);
}

static void on_proxy_drain(struct stream *proxy)
{
    if (owner(proxy)->client != NULL)
        stream_pause_reading(owner(proxy)->client, false);
}

/* ---- The proxy */

static void on_proxy_open(struct stream *proxy, const struct stream_peer *peer)
{
    struct relay_connection *connection = owner(proxy);
    (void)peer;
    connection->state = RELAY_OPEN;
    /* `said` has what came right behind the startup packet. */
    if (connection->client == NULL || !lapse_is_ok(stream_write(proxy, buf_slice(&connection->beginning))) ||
        !lapse_is_ok(stream_write(proxy, buf_slice(&connection->said)))) {
        relay_connection_close(connection);
        return;
    }
    stream_pause_reading(connection->client, false);
}

static void on_again(uv_timer_t *timer)
{
    struct relay_shared *shared = timer->data;
    struct relay_connection *connection;
    TAILQ_FOREACH (connection, &shared->connections, entry)
        if (connection->state == RELAY_BEHIND && connection->proxy == NULL && connection->client != NULL)
            dial(connection);
}

static void on_proxy_data(struct stream *proxy, struct slice bytes)
{
    struct relay_connection *connection = owner(proxy);
    /* The proxy has not heard of the new grant yet, and so refuses: its first word is an error of the class "invalid
     * authorization". */
    static const char code[] = "C28000";
    if (!connection->heard && bytes.len > 0 && bytes.data[0] == 'E' &&
        memmem(bytes.data, bytes.len, code, sizeof code) != NULL &&
        uv_now(connection->shared->loop) - connection->started_ms < BEHIND_MS) {
        connection->state = RELAY_BEHIND;
        stream_close(proxy, NULL);
        return;
    }
    connection->heard = true;
    connection->shared->first = connection->at;
    pass(proxy, connection->client, bytes);
}

/* One that has not said a word may have refused us, or be gone: the next one may be better. */
static void on_proxy_close(struct stream *proxy, const struct lapse_error *why)
{
    struct relay_connection *connection = owner(proxy);
    connection->proxy = NULL;
    if (connection->client == NULL) {
        free_if_closed(connection);
    } else if (connection->state == RELAY_BEHIND) {
        (void)uv_timer_start(&connection->shared->again, on_again, AGAIN_MS, 0); /* fails when the relay ends */
    } else if (connection->heard || why->code == LAPSE_OK) {
        stream_close(connection->client, NULL);
    } else if (!connection->is_cancel && ++connection->tried < connection->shared->options->n_proxies) {
        connection->at = (connection->at + 1) % connection->shared->options->n_proxies;
        dial(connection);
    } else {
        char message[LAPSE_ERROR_MESSAGE_SIZE + 64];
        (void)snprintf(message, sizeof message, "the proxy can't be reached: %s", why->message);
        refuse(connection, "08001", message);
    }
}

static const struct stream_handler proxy_handler = {
    .on_open = on_proxy_open, .on_data = on_proxy_data, .on_drain = on_proxy_drain, .on_close = on_proxy_close};

static lapse_result dial_one(struct relay_connection *connection, const struct lapse_point_address *proxy,
                             struct lapse_error *error)
{
    char host[LINK_ENDPOINT_SIZE];
    uint16_t port = 0;
    struct tls_identity *identity;
    const struct tls_options options = {
        .alpn = "postgresql", .connect_timeout_ms = PATIENCE_MS, .stall_timeout_ms = PATIENCE_MS};
    lapse_result result = link_endpoint_parse(slice_str(proxy->address + strlen(SCHEME)), host, &port, error);
    if (lapse_is_ok(result))
        result = tls_identity_load(&connection->shared->options->files, &identity, error);
    if (!lapse_is_ok(result))
        return result;
    result = tls_connect(connection->shared->loop, host, port, proxy->principal, identity, &options, proxy_handler,
                         connection, &connection->proxy, error);
    tls_identity_unref(identity);
    return result;
}

static void dial(struct relay_connection *connection)
{
    struct lapse_error error;
    connection->state = RELAY_DIALLING;
    stream_pause_reading(connection->client, true);
    if (!lapse_is_ok(dial_one(connection, &connection->shared->options->proxies[connection->at], &error)))
        refuse(connection, "08001", error.message);
}

static void dial_first(struct relay_connection *connection)
{
    connection->started_ms = uv_now(connection->shared->loop);
    if (connection->refusal[0] == '\0')
        dial(connection);
    else
        refuse(connection, "28000", connection->refusal);
}

/* ---- How a client begins */

/* Its own wishes, as the action. A database that it names is for the proxy to judge, which knows what the resource's
 * are called. Who names none says the user again. */
static lapse_result begin_session(struct relay_connection *connection, struct slice wishes)
{
    const struct relay_options *options = connection->shared->options;
    struct pg_parameter *parameters = mem_calloc(wishes.len / 2 + 4, sizeof *parameters);
    const char *user = "", *database = "";
    size_t n = 0;
    while (pg_parameter_next(&wishes, &parameters[n]))
        if (strcmp(parameters[n].name, "user") == 0)
            user = parameters[n].value;
        else if (strcmp(parameters[n].name, "database") == 0)
            database = parameters[n].value;
        else
            n++;
    /* A client that names no user says the account's name (libpq does). A wrong name is refused only after the
     * password, because other people are on this machine, too. */
    if (*user != '\0' && strcasecmp(user, options->action) != 0 && strcmp(user, connection->shared->account) != 0)
        (void)snprintf(
            connection->refusal, sizeof connection->refusal,
            "the user is \"%s\" here, not \"%.60s\"; for another action type: lapse connect %s --action %.60s",
            options->action, user, options->resource, user);
    const bool named = *database != '\0' && strcmp(database, user) != 0 && strcmp(database, options->resource) != 0;
    parameters[n++] = (struct pg_parameter){"user", options->action};
    parameters[n++] = (struct pg_parameter){"database", named ? database : options->resource};
    if (named)
        parameters[n++] = (struct pg_parameter){PG_ONLY_RESOURCE, options->resource};
    lapse_result result = pg_write_startup(&connection->beginning, parameters, n);
    free(parameters);
    return result;
}

static lapse_result ask_for_password(struct relay_connection *connection)
{
    struct buf out;
    buf_init(&out, PG_HEADER_BYTES + 4);
    lapse_result result = pg_write_number(&out, 'R', ASKS_FOR_PASSWORD);
    if (lapse_is_ok(result))
        result = stream_write(connection->client, buf_slice(&out));
    buf_free(&out);
    connection->state = RELAY_PASSWORD;
    return result;
}

static lapse_result take_opening(struct relay_connection *connection, const struct pg_opening *opening)
{
    lapse_result result;
    switch (opening->kind) {
    case PG_ASKS_TLS:
    case PG_ASKS_GSS:
        return stream_write(connection->client, slice_str("N")); /* not on this machine */
    case PG_ASKS_CANCEL:
        connection->is_cancel = true;
        result = pg_write_cancel(&connection->beginning, opening->pid, opening->secret);
        break;
    default:
        result = begin_session(connection, opening->parameters);
        if (lapse_is_ok(result) && connection->shared->options->password != NULL)
            return ask_for_password(connection);
    }
    if (lapse_is_ok(result))
        dial_first(connection);
    return result;
}

static void read_openings(struct relay_connection *connection)
{
    struct pg_opening opening;
    struct lapse_error error = {.message = "the connection's beginning is too long"};
    lapse_result result = lapse_ok();
    size_t used = 1;
    while (lapse_is_ok(result) && connection->state == RELAY_OPENING && connection->said.len > 0 && used > 0) {
        result = pg_opening_read(buf_slice(&connection->said), &opening, &used, &error);
        if (lapse_is_ok(result) && used > 0)
            result = take_opening(connection, &opening);
        if (lapse_is_ok(result) && used > 0)
            buf_consume(&connection->said, used);
    }
    if (!lapse_is_ok(result))
        refuse(connection, "08P01", error.message);
}

/* Others are on the machine, too, and could try bytes by their time. */
static bool is_password(const struct relay_connection *connection, struct slice body)
{
    struct slice right =
        slice_of(connection->shared->options->password, strlen(connection->shared->options->password) + 1);
    return body.len == right.len && CRYPTO_memcmp(body.data, right.data, right.len) == 0;
}

static void on_client_data(struct stream *client, struct slice bytes)
{
    struct relay_connection *connection = owner(client);
    if (connection->state == RELAY_OPEN) {
        pass(client, connection->proxy, bytes);
        return;
    }
    if (!lapse_is_ok(buf_append(&connection->said, bytes.data, bytes.len))) {
        refuse(connection, "08P01", "the connection's beginning is too long");
    } else if (connection->state == RELAY_OPENING) {
        read_openings(connection);
    } else if (connection->state == RELAY_PASSWORD) {
        struct slice said = buf_slice(&connection->said);
        uint32_t len = said.len < PG_HEADER_BYTES ? 0 : pg_number(said.data + 1);
        if (said.len >= PG_HEADER_BYTES && !(len >= 4 && len < PG_OPENING_MAX && said.len < 1 + len)) {
            bool right = said.data[0] == 'p' && said.len == 1 + len &&
                         is_password(connection, slice_of(said.data + PG_HEADER_BYTES, said.len - PG_HEADER_BYTES));
            OPENSSL_cleanse(connection->said.data, connection->said.len);
            buf_clear(&connection->said);
            if (right)
                dial_first(connection);
            else
                refuse(connection, "28P01", "this is not the password that lapse connect has printed");
        }
    }
}

static void on_client_close(struct stream *client, const struct lapse_error *why)
{
    struct relay_connection *connection = owner(client);
    (void)why;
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
    buf_init(&connection->said, 2 * PG_OPENING_MAX);
    buf_init(&connection->beginning, PG_OPENING_MAX);
    stream_set_handler(client, handler, connection);
    TAILQ_INSERT_TAIL(&shared->connections, connection, entry);
}
