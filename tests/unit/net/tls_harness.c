#include "tests/unit/net/tls_harness.h"

#include <arpa/inet.h>
#include <signal.h>

uv_loop_t loop;
char *dir;
struct tls_listener *listener;
struct end server; /* The most recently accepted connection. */
unsigned accepted;
struct tls_options options;
bool refuse_all;
bool close_on_accept;

static uint64_t update_checksum(uint64_t sum, struct slice bytes)
{
    for (size_t i = 0; i < bytes.len; i++)
        sum = sum * 31 + bytes.data[i];
    return sum;
}

static void on_open(struct stream *stream, const struct stream_peer *peer)
{
    struct end *end = stream->owner;
    expect_not(end->opened);
    end->opened = true;
    end->peer = *peer;
}

static void on_data(struct stream *stream, struct slice bytes)
{
    struct end *end = stream->owner;
    end->received += bytes.len;
    end->data_calls++;
    end->sum = update_checksum(end->sum, bytes);
    for (uint64_t until_ns = uv_hrtime() + end->busy_ns; uv_hrtime() < until_ns;)
        ;
    if (end->echo) {
        expect(lapse_is_ok(stream_write(stream, bytes)));
        if (stream_pending(stream) >= LIMIT_STREAM_LOW_WATER)
            stream_pause_reading(stream, true);
    }
    if (end->pause_on_data)
        stream_pause_reading(stream, true);
    if (end->close_on_data)
        stream_close(stream, NULL);
}

void send_more(struct end *end)
{
    static uint8_t block[50000];
    while (end->to_send > 0 && stream_pending(end->stream) < LIMIT_STREAM_LOW_WATER) {
        size_t len = end->to_send < sizeof block ? end->to_send : sizeof block;
        for (size_t i = 0; i < len; i++)
            block[i] = (uint8_t)((end->to_send - i) % 251);
        expect(lapse_is_ok(stream_write(end->stream, slice_of(block, len))));
        end->to_send -= len;
    }
}

static void on_drain(struct stream *stream)
{
    struct end *end = stream->owner;
    end->drains++;
    if (end->echo)
        stream_pause_reading(stream, false);
    send_more(end);
}

static void on_close(struct stream *stream, const struct lapse_error *why)
{
    struct end *end = stream->owner;
    expect_not(end->closed);
    end->closed = true;
    end->why = *why;
    end->stream = NULL;
}

const struct stream_handler handler = {on_open, on_data, on_drain, on_close};

bool is_burst;
unsigned burst_opened, burst_closed, burst_timed_out;

static void on_burst_open(struct stream *stream, const struct stream_peer *peer)
{
    (void)peer;
    burst_opened++;
    tls_stream_mark_known(stream);
}

static void on_burst_close(struct stream *stream, const struct lapse_error *why)
{
    (void)stream;
    burst_closed++;
    burst_timed_out += why->code == LAPSE_DEADLINE_EXCEEDED;
}

bool on_accept(void *arg, struct stream *stream, const char *address)
{
    (void)arg;
    expect_not_null(strstr(address, "127.0.0."));
    accepted++;
    if (refuse_all)
        return false;
    if (is_burst) {
        stream_set_handler(stream, (struct stream_handler){.on_open = on_burst_open, .on_close = on_burst_close}, NULL);
        return true;
    }
    bool echo = server.echo, close_on_data = server.close_on_data, pause_on_data = server.pause_on_data;
    server =
        (struct end){.stream = stream, .echo = echo, .close_on_data = close_on_data, .pause_on_data = pause_on_data};
    stream_set_handler(stream, handler, &server);
    if (close_on_accept)
        stream_close(stream, NULL);
    return true;
}

void set_up(void)
{
    (void)signal(SIGPIPE, SIG_IGN);
    expect_eq(uv_loop_init(&loop), 0);
    dir = fixture_ca("example.org");
    fixture_issue(dir, "lapse/node/1", "node");
    fixture_issue(dir, "user/dev1", "user");
    /* Long timeouts, because the machine may be busy. */
    options = (struct tls_options){.alpn = ALPN, .connect_timeout_ms = 60000, .handshake_timeout_ms = 60000};
}

void tear_down(void)
{
    if (listener != NULL)
        tls_listener_close(listener, NULL, NULL);
    listener = NULL;
    expect_eq(uv_run(&loop, UV_RUN_DEFAULT), 0);
    expect_eq(uv_loop_close(&loop), 0);
    fixture_remove(dir);
}

void listen_as(const char *name, const char *deny_list)
{
    struct lapse_error error = {0};
    struct tls_identity *identity = NULL;
    struct tls_files files = fixture_files(dir, name);
    files.deny_list = deny_list;
    expect(lapse_is_ok(tls_identity_load(&files, &identity, &error)), "%s", error.message);
    expect(lapse_is_ok(tls_listen(&loop, "127.0.0.1", 0, TLS_PORT_ALONE, identity, &options, on_accept, NULL, &listener,
                                  &error)),
           "%s", error.message);
    tls_identity_unref(identity);
}

void connect_to(uint16_t port, const char *name, const char *expect, struct end *end)
{
    struct lapse_error error = {0};
    struct tls_identity *identity = fixture_identity(dir, name);
    expect(lapse_is_ok(
               tls_connect(&loop, "127.0.0.1", port, expect, identity, &options, handler, end, &end->stream, &error)),
           "%s", error.message);
    expect_not(end->opened || end->closed);
    tls_identity_unref(identity);
}

void connect_as(const char *name, const char *expect, struct end *end)
{
    connect_to(tls_listener_port(listener), name, expect, end);
}

void close_both(struct end *client)
{
    if (client->stream != NULL)
        stream_close(client->stream, NULL);
    RUN_UNTIL(client->closed && server.closed);
}

static int raw_select_alpn(SSL *ssl, const unsigned char **out, unsigned char *out_len, const unsigned char *in,
                           unsigned in_len, void *arg)
{
    (void)ssl, (void)in_len, (void)arg;
    *out = in + 1;
    *out_len = in[0];
    return SSL_TLSEXT_ERR_OK;
}

static SSL_CTX *raw_context(const struct raw *raw)
{
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    if (raw->version != 0)
        CHECK(SSL_CTX_set_max_proto_version(context, raw->version) == 1);
    if (raw->certificate != NULL) {
        char path[300];
        (void)snprintf(path, sizeof path, "%s/%s.pem", dir, raw->certificate);
        CHECK(SSL_CTX_use_certificate_chain_file(context, path) == 1);
        (void)snprintf(path, sizeof path, "%s/%s.key", dir, raw->certificate);
        CHECK(SSL_CTX_use_PrivateKey_file(context, path, SSL_FILETYPE_PEM) == 1);
    }
    SSL_CTX_set_alpn_select_cb(context, raw_select_alpn, NULL);
    return context;
}

static int raw_socket(const struct raw *raw)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(raw->port)};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    if (raw->socket >= 0)
        return accept(raw->socket, NULL, NULL);
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(connect(fd, (struct sockaddr *)&address, sizeof address) == 0);
    return fd;
}

static void raw_talk(struct raw *raw, SSL *ssl)
{
    char byte = 'x';
    raw->shook_hands = (raw->socket >= 0 ? SSL_accept(ssl) : SSL_connect(ssl)) == 1;
    if (!raw->shook_hands)
        return;
    (void)SSL_write(ssl, &byte, 1);
    for (unsigned i = 0; i < raw->key_updates; i++)
        if (SSL_key_update(ssl, SSL_KEY_UPDATE_NOT_REQUESTED) != 1 || SSL_do_handshake(ssl) != 1)
            break;
    (void)pthread_mutex_lock(&raw->lock); /* The test holds the lock while `hold` is set. */
    while (SSL_read(ssl, &byte, 1) > 0)
        ;
    (void)pthread_mutex_unlock(&raw->lock);
}

static void *raw_main(void *arg)
{
    struct raw *raw = arg;
    SSL_CTX *context = raw_context(raw);
    SSL *ssl = SSL_new(context);
    int fd = raw_socket(raw);
    if (raw->alpn != NULL) {
        unsigned char wire[64];
        wire[0] = (unsigned char)strlen(raw->alpn);
        memcpy(wire + 1, raw->alpn, wire[0]);
        CHECK(SSL_set_alpn_protos(ssl, wire, wire[0] + 1u) == 0);
    }
    CHECK(SSL_set_fd(ssl, fd) == 1);
    raw_talk(raw, ssl);
    SSL_free(ssl);
    SSL_CTX_free(context);
    (void)close(fd);
    return NULL;
}

void raw_start(struct raw *raw)
{
    CHECK(pthread_mutex_init(&raw->lock, NULL) == 0);
    if (raw->hold)
        (void)pthread_mutex_lock(&raw->lock);
    CHECK(pthread_create(&raw->thread, NULL, raw_main, raw) == 0);
}

void raw_release(struct raw *raw)
{
    if (raw->hold)
        (void)pthread_mutex_unlock(&raw->lock);
    raw->hold = false;
}

void raw_join(struct raw *raw)
{
    raw_release(raw);
    CHECK(pthread_join(raw->thread, NULL) == 0);
    CHECK(pthread_mutex_destroy(&raw->lock) == 0);
}

void refuse_client(struct raw raw, enum lapse_code code, const char *message)
{
    raw.socket = -1;
    raw.port = tls_listener_port(listener);
    raw_start(&raw);
    RUN_UNTIL(server.closed);
    raw_join(&raw);
    expect_eq(server.why.code, code, "%s: %s", lapse_code_name(server.why.code), server.why.message);
    expect_not_null(strstr(server.why.message, message), "%s", server.why.message);
    expect_not_null(strstr(server.why.message, "127.0.0.1:"), "names no address: %s", server.why.message);
    expect_eq(server.received, 0);
}

void refuse_crafted(struct fixture_leaf leaf, const char *message)
{
    listen_as("node", NULL);
    fixture_craft(dir, "crafted", &leaf);
    refuse_client((struct raw){.certificate = "crafted", .alpn = ALPN}, LAPSE_UNAUTHENTICATED, message);
    expect_not(server.opened);
}

void thumbprint_of(const char *name, char out[65])
{
    uint8_t digest[32];
    unsigned len = 0;
    X509 *leaf = fixture_read_certificate(fixture_path(dir, name));
    expect_eq(X509_digest(leaf, EVP_sha256(), digest, &len), 1);
    X509_free(leaf);
    for (size_t i = 0; i < 32; i++)
        (void)snprintf(out + 2 * i, 3, "%02x", digest[i]);
}

const char *write_deny_list(const char *word)
{
    const char *path = fixture_path(dir, "deny");
    FILE *file = fopen(path, "w");
    expect_not_null(file);
    (void)fprintf(file, "# left the team\nspiffe://example.org/user/zoe\n\n  %s  # why\n", word);
    (void)fclose(file);
    return path;
}

uint16_t raw_serve(struct raw *raw)
{
    struct sockaddr_in address = {.sin_family = AF_INET};
    socklen_t len = sizeof address;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    raw->socket = socket(AF_INET, SOCK_STREAM, 0);
    expect_eq(bind(raw->socket, (struct sockaddr *)&address, sizeof address), 0);
    expect_eq(listen(raw->socket, 4), 0);
    expect_eq(getsockname(raw->socket, (struct sockaddr *)&address, &len), 0);
    raw_start(raw);
    return ntohs(address.sin_port);
}

void refuse_server(struct fixture_leaf leaf, const char *expect, const char *message)
{
    struct end client = {0};
    struct raw raw = {.certificate = "crafted"};
    fixture_craft(dir, "crafted", &leaf);
    connect_to(raw_serve(&raw), "user", expect, &client);
    RUN_UNTIL(client.closed);
    raw_join(&raw);
    (void)close(raw.socket);
    expect_not(client.opened);
    expect_eq(client.why.code, LAPSE_UNAUTHENTICATED);
    expect_not_null(strstr(client.why.message, message), "%s", client.why.message);
}
