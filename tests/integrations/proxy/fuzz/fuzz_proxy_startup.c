/* Fuzzes a session of the proxy from its first byte until the access check: the cleartext packets, the startup
 * parameters with `options`, and the password. A session that reaches the check must have an identity, a database and
 * only permitted settings. The outcome must be the same, however the bytes inside TLS are split into chunks.
 *
 * The input is a byte of FLAG_ bits, followed by the client's bytes without the TLS layer. */
#include <stdlib.h>
#include <strings.h>

#include "base/check.h"
#include "base/minmax.h"
#include "client/integrations/proxy/session_internal.h"
#include "tests/integrations/proxy/fuzz/fuzz_proxy_startup.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define OUTCOME_MAX (1024u * 1024)
#define SMALL_CHUNK 7u

struct client {
    struct stream stream;
    struct buf outcome; /* The proxy's responses, and the values that have reached the access check. */
    bool is_closed, is_paused;
};

static struct proxy_settings settings = {.config = {.databases = {{.name = "orders", .resource = "db/prod/orders"},
                                                                  {.name = "stock", .resource = "db/prod/stock"}},
                                                    .n_databases = 2},
                                         .refs = 1};
static struct session_host host = {
    .settings = &settings, .sessions = TAILQ_HEAD_INITIALIZER(host.sessions), .lock = PTHREAD_MUTEX_INITIALIZER};

static void record_bytes(struct client *client, const void *data, size_t len)
{
    CHECK(lapse_is_ok(buf_append(&client->outcome, data, len)));
}

/* The next three functions replace session_login.c, which needs a cluster and a server. */
void session_decide(struct proxy_session *session)
{
    struct client *client = CONTAINER_OF(session->client, struct client, stream);
    const char *setting = session->startup_settings;
    CHECK(!client->is_closed && session->database != NULL);
    CHECK(session->has_token != (session->peer.principal[0] != '\0'));
    for (; *setting != '\0'; setting += strlen(setting) + 1) {
        static const char *const refused[] = {"role=", "session_authorization=", "post_auth_delay="};
        const size_t len = strcspn(setting, "= \t\n\\-");
        CHECK(len > 0 && setting[len] == '=');
        for (size_t i = 0; i < ARRAY_LEN(refused); i++)
            CHECK(strncasecmp(setting, refused[i], strlen(refused[i])) != 0);
    }
    CHECK(setting == session->startup_settings + session->n_startup_settings);
    record_bytes(client, session->startup_settings, session->n_startup_settings);
    record_bytes(client, session->database->name, strlen(session->database->name) + 1);
    record_bytes(client, session->user, strlen(session->user) + 1);
    record_bytes(client, session->token_sha256, sizeof session->token_sha256);
    session->state = SESSION_LOGIN;
}

void session_cancel_login(struct proxy_session *session)
{
    (void)session;
    abort();
}

void session_on_logged_in(struct proxy_session *session)
{
    (void)session;
    abort();
}

/* Each write of the proxy must be one complete message. */
static lapse_result write_to_client(struct stream *stream, struct slice bytes)
{
    struct client *client = CONTAINER_OF(stream, struct client, stream);
    CHECK(!client->is_closed && bytes.len >= PG_HEADER_BYTES && pg_number(bytes.data + 1) == bytes.len - 1);
    record_bytes(client, bytes.data, bytes.len);
    return lapse_ok();
}

static void pause_client(struct stream *stream, bool is_paused)
{
    CONTAINER_OF(stream, struct client, stream)->is_paused = is_paused;
}

static void close_client(struct stream *stream, const struct lapse_error *cause)
{
    (void)cause;
    CONTAINER_OF(stream, struct client, stream)->is_closed = true;
}

/* Runs one connection, and returns its outcome, which the caller frees. */
static struct buf run_connection(uint8_t flags, struct slice input, size_t chunk)
{
    static const struct stream_ops ops = {
        .write = write_to_client, .pause_reading = pause_client, .close = close_client};
    static const struct stream_peer anonymous = {.address = "127.0.0.1:4711"},
                                    certified = {"spiffe://example.org/user/dev1", "127.0.0.1:4711"};
    struct client client = {.stream.ops = &ops};
    struct stream *stream = &client.stream;
    enum tls_opening opening = TLS_OPENING_IS_OVER;
    buf_init(&client.outcome, OUTCOME_MAX);
    CHECK(session_accept(&host, stream, anonymous.address));
    if ((flags & FLAG_STARTS_IN_CLEAR) != 0 && input.len > 0)
        opening = session_open_in_clear(stream, &input, &client.outcome);
    CHECK(opening != TLS_OPENING_CONTINUES || input.len == 0);
    if (opening == TLS_OPENING_IS_OVER) {
        /* Nothing that was sent in cleartext may count as a part of the encrypted stream. */
        CHECK(((struct proxy_session *)stream->owner)->input.len == 0);
        stream->handler.on_open(stream, (flags & FLAG_HAS_CERTIFICATE) != 0 ? &certified : &anonymous);
        for (size_t at = 0; at < input.len && !client.is_closed && !client.is_paused; at += chunk)
            stream->handler.on_data(stream, slice_of(input.data + at, min_u64(chunk, input.len - at)));
    }
    stream->handler.on_close(stream, &(struct lapse_error){.code = LAPSE_OK});
    CHECK(host.n_sessions == 0 && settings.refs == 1);
    return client.outcome;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    const struct slice input = slice_of(data + 1, size - 1);
    struct buf whole = run_connection(data[0], input, size), split = run_connection(data[0], input, SMALL_CHUNK);
    /* A longer input can exceed the session's buffer in one piece, but not in chunks. */
    CHECK(input.len > PG_OPENING_MAX || slice_equal(buf_slice(&whole), buf_slice(&split)));
    buf_free(&whole);
    buf_free(&split);
    return 0;
}
