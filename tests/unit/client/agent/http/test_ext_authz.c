/* Tests Envoy's external authorisation API, with messages built by field number and calls over real gRPC. */
#include <arpa/inet.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log.h"
#include "base/wire.h"
#include "client/point/limits.h"
#include "client/point/point.h"
#include "client/agent/http/ext_authz.h"
#include "net/grpc/grpc_client.h"
#include "net/tcp_stream.h"
#include "tests/unit/client/fake_guard.h"
#include "tests/unit/unit.h"

static const struct agent_proxy proxy = {
    .kind = AGENT_PROXY_ENVOY,
    .headers = {.address = "X-Real-IP", .certificate = "X-Client-Certificate", .connection = "X-Client-Connection"}};
static struct buf message;
static const char *omitted_header = "", *peer_principal = "";

static void put_text(struct wire_writer *writer, uint32_t field, const char *text)
{
    wire_put_bytes(writer, field, slice_str(text));
}

static void put_header(struct wire_writer *writer, const char *name, const char *value)
{
    if (strcmp(name, omitted_header) == 0)
        return;
    size_t entry = wire_begin(writer, 3);
    put_text(writer, 1, name);
    put_text(writer, 2, value);
    wire_end(writer, entry);
}

/* Builds a check request as Envoy sends it. `path` is NULL for a non-HTTP connection. */
static void make_check(const char *path, const char *user)
{
    buf_free(&message);
    buf_init(&message, 2 * LIMIT_AGENT_CHECK_BYTES);
    struct wire_writer writer = wire_writer(&message);
    size_t attributes = wire_begin(&writer, 1), source = wire_begin(&writer, 1), address = wire_begin(&writer, 1),
           socket = wire_begin(&writer, 1);
    put_text(&writer, 2, "192.0.2.9");
    wire_put_uint(&writer, 3, 5555);
    wire_end(&writer, socket);
    wire_end(&writer, address);
    put_text(&writer, 2, "a service");
    put_text(&writer, 4, peer_principal);
    wire_end(&writer, source);
    size_t destination = wire_begin(&writer, 2);
    address = wire_begin(&writer, 1), socket = wire_begin(&writer, 1);
    put_text(&writer, 2, "192.0.2.1");
    wire_put_uint(&writer, 3, 443);
    wire_end(&writer, socket);
    wire_end(&writer, address);
    wire_end(&writer, destination);
    size_t request = wire_begin(&writer, 4), http = wire_begin(&writer, 2);
    put_text(&writer, 1, "an id");
    put_text(&writer, 2, "GET");
    put_header(&writer, ":path", "/elsewhere");
    put_header(&writer, "x-real-ip", "198.51.100.7");
    put_header(&writer, "x-client-connection", "10.0.0.9 4711 10.0.0.1 8443 HTTP/1.1");
    put_header(&writer, "x-client-certificate", "forged");
    if (user != NULL)
        put_header(&writer, "x-forwarded-user", user);
    if (path != NULL)
        put_text(&writer, 4, path);
    put_text(&writer, 5, "web.example.org");
    wire_put_uint(&writer, 9, 12);
    put_text(&writer, 10, "HTTP/2");
    put_text(&writer, 99, "of a newer Envoy");
    wire_end(&writer, http);
    wire_end(&writer, request);
    wire_end(&writer, attributes);
    expect_not(writer.failed);
}

static void free_message(void)
{
    buf_free(&message);
}

TestSuite(ext_authz, .fini = free_message);

Test(ext_authz, a_check_request_is_read_by_its_field_numbers)
{
    struct agent_request request;
    struct slice user;
    peer_principal = "spiffe://example.org/ns/front";
    make_check("/reports/q3", "dev1");
    expect(ext_authz_decode(buf_slice(&message), &request));
    agent_proxy_read_envoy_client(&proxy, &request);
    expect_eq(request.certificate.len, 0);
    expect(slice_equal(request.method, slice_str("GET")));
    expect(slice_equal(request.target, slice_str("/reports/q3")));
    expect(slice_equal(request.host, slice_str("web.example.org")));
    expect(slice_equal(request.address, slice_str("198.51.100.7")));
    expect(slice_equal(request.principal, slice_str("spiffe://example.org/ns/front")));
    expect(slice_equal(request.connection.server.address, slice_str("10.0.0.1")));
    expect_eq(request.connection.client.port, 4711);
    expect_eq(request.connection.server.port, 8443);
    expect(slice_equal(request.connection.protocol, slice_str("HTTP/1.1")));
    expect_eq(agent_request_header(&request, slice_str("X-Forwarded-User"), &user), 1);
    expect(slice_equal(user, slice_str("dev1")));
}

Test(ext_authz, truncated_or_corrupted_messages_are_harmless)
{
    struct agent_request request;
    make_check("/reports/q3", "dev1");
    size_t refused = 0;
    for (size_t len = 0; len < message.len; len++)
        refused += !ext_authz_decode(slice_of(message.data, len), &request);
    expect_geq(refused, message.len - 2);
    for (size_t i = 0; i < message.len; i++)
        for (unsigned bit = 0; bit < 8; bit++) {
            message.data[i] ^= (uint8_t)(1u << bit);
            (void)ext_authz_decode(buf_slice(&message), &request);
            message.data[i] ^= (uint8_t)(1u << bit);
        }
}

/* --- Over gRPC ---------------------------------------------------------------------------------------------------- */

static struct {
    struct lapse_guard guard;
    struct agent_maps maps;
    struct counters counters;
    struct agent_decider *decider;
    struct worker_pool *pool;
    struct ext_authz *ext_authz;
    struct grpc_channel *channel;
    struct enforcement_point point;
    bool open, closed;
    int ended;
    enum lapse_code code;
    uint8_t answer[4096];
    size_t answer_len;
} t;

static void on_channel_open(struct grpc_channel *channel, const struct stream_peer *peer)
{
    (void)channel, (void)peer;
    t.open = true;
}

static void on_channel_close(struct grpc_channel *channel, const struct lapse_error *why)
{
    (void)channel, (void)why;
    t.closed = true;
}

static void on_answer(struct grpc_request *request, struct slice bytes)
{
    (void)request;
    expect_leq(bytes.len, sizeof t.answer);
    memcpy(t.answer, bytes.data, bytes.len);
    t.answer_len = bytes.len;
}

static void on_end(struct grpc_request *request, enum lapse_code code, const char *text, bool sent)
{
    (void)request, (void)text, (void)sent;
    t.code = code;
    t.ended++;
}

static void set_setting(const char *key, const char *value)
{
    struct lapse_error error;
    expect(lapse_is_ok(settings_set(agent_map_settings, NULL, key, value, agent_maps_get(&t.maps, "all"), &error)),
           "%s", error.message);
}

static void setup(void)
{
    static const struct agent_callers callers = {.n = 0};
    static const struct grpc_channel_handler handler = {.on_open = on_channel_open, .on_close = on_channel_close};
    struct lapse_error error;
    struct stream *stream;
    char address[32];
    log_setup(LOG_ERROR, LOG_TEXT, STDERR_FILENO);
    fake_guard_init(&t.guard);
    t.point.guard = &t.guard;
    set_setting("subject", "user:${header:x-forwarded-user}");
    set_setting("resource", "web/${path}");
    set_setting("action", "read");
    t.decider = agent_decider_new(&t.guard, &t.counters, &t.maps);
    t.pool = worker_pool_new(1, LIMIT_AGENT_WAITING);
    expect_eq(uv_loop_init(&t.point.loop), 0);
    expect(lapse_is_ok(
        ext_authz_start(&t.point, "127.0.0.1:0", &callers, &proxy, t.decider, t.pool, NULL, &t.ext_authz, &error)));
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", ext_authz_port(t.ext_authz));
    expect(lapse_is_ok(tcp_connect(&t.point.loop, address, NULL, (struct stream_handler){0}, NULL, &stream, &error)));
    static char large_metadata[40000]; /* Envoy's tracers copy the client's headers into the metadata of a check. */
    memset(large_metadata, 'x', sizeof large_metadata - 1);
    t.channel =
        grpc_channel_new(&t.point.loop, stream,
                         &(struct grpc_channel_options){.authority = "agent", .flag = large_metadata}, &handler, NULL);
    while (!t.open)
        (void)uv_run(&t.point.loop, UV_RUN_ONCE);
}

static void teardown(void)
{
    if (!t.closed)
        grpc_channel_close(t.channel);
    ext_authz_shutdown(t.ext_authz);
    while (!t.closed || !ext_authz_is_idle(t.ext_authz))
        (void)uv_run(&t.point.loop, UV_RUN_ONCE);
    worker_pool_end(t.pool);
    ext_authz_free(t.ext_authz);
    expect_eq(uv_run(&t.point.loop, UV_RUN_DEFAULT), 0);
    expect_eq(uv_loop_close(&t.point.loop), 0);
    worker_pool_free(t.pool);
    agent_decider_free(t.decider);
    buf_free(&message);
}

TestSuite(ext_authz_call, .init = setup, .fini = teardown);

static const char *method = "/envoy.service.auth.v3.Authorization/Check";

static struct grpc_request *begin_call(struct slice bytes)
{
    static const struct grpc_request_handler handler = {.on_message = on_answer, .on_end = on_end};
    struct grpc_request *request = NULL;
    expect(lapse_is_ok(grpc_channel_call(t.channel, method, NULL, bytes, false, 60000, &handler, NULL, &request)));
    return request;
}

static void run_call(struct slice bytes)
{
    int ended = t.ended;
    (void)begin_call(bytes);
    while (t.ended == ended)
        (void)uv_run(&t.point.loop, UV_RUN_ONCE);
}

/* Returns the bytes of a nested response field. `path` lists field numbers and ends with 0. */
static struct slice field_of(struct slice bytes, const uint32_t *path, uint64_t *value)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field field;
    while (wire_next(&reader, &field))
        if (field.number == path[0]) {
            *value = field.value;
            return path[1] == 0 ? field.bytes : field_of(field.bytes, path + 1, value);
        }
    return slice_of(NULL, 0);
}

#define FIELD(...) field_of(slice_of(t.answer, t.answer_len), (const uint32_t[]){__VA_ARGS__, 0}, &number)

static bool answer_has(const char *text)
{
    return memmem(t.answer, t.answer_len, text, strlen(text)) != NULL;
}

Test(ext_authz_call, a_grant_permits_with_headers_for_the_application)
{
    uint64_t number = 99;
    (void)fake_guard_grant(&t.guard, "user:dev1", "web/reports/q3", "read");
    make_check("/reports/q3", "dev1");
    run_call(buf_slice(&message));
    expect_eq(t.code, LAPSE_OK);
    (void)FIELD(1, 1);
    expect_eq(number, 0, "google.rpc.Status.code is OK");
    expect_gt(FIELD(3).len, 0, "there is an ok_response");
    expect(slice_equal(FIELD(3, 2, 1, 1), slice_str("x-lapse-decision")));
    expect(slice_equal(FIELD(3, 2, 1, 2), slice_str("permit")));
    expect(answer_has("01M0000000000000000000TEST"));
    expect(slice_equal(FIELD(3, 5), slice_str("x-original-url")), "the application would answer another path");
}

Test(ext_authz_call, local_users_are_rejected)
{
    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_port = htons(ext_authz_port(t.ext_authz)),
                                        .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int status = 0;
    char byte;
    if (getuid() != 0)
        unit_skip("only root can be somebody else");
    pid_t child = fork();
    if (child == 0) {
        int fd = setuid(1001) == 0 ? socket(AF_INET, SOCK_STREAM, 0) : -1;
        _exit(connect(fd, (const struct sockaddr *)&address, sizeof address) != 0 ? 2 : recv(fd, &byte, 1, 0) > 0);
    }
    while (waitpid(child, &status, WNOHANG) == 0)
        (void)uv_run(&t.point.loop, UV_RUN_NOWAIT);
    expect_eq(status, 0, "HTTP/2 was spoken with them");
}

Test(ext_authz_call, a_denial_returns_403_with_the_reason)
{
    uint64_t number = 0;
    make_check("/reports/q3", "dev1");
    run_call(buf_slice(&message));
    expect_eq(t.code, LAPSE_OK);
    (void)FIELD(1, 1);
    expect_eq(number, 7);
    (void)FIELD(2, 1, 1);
    expect_eq(number, 403);
    struct slice body = FIELD(2, 3);
    static const char why[] = "no active grant allows this access";
    expect_not_null(memmem(body.data, body.len, why, strlen(why)), "%.*s", (int)body.len, (const char *)body.data);
}

Test(ext_authz_call, a_missing_subject_returns_401)
{
    uint64_t number = 0;
    make_check("/reports/q3", NULL);
    run_call(buf_slice(&message));
    (void)FIELD(1, 1);
    expect_eq(number, 16);
    (void)FIELD(2, 1, 1);
    expect_eq(number, 401);
    expect(answer_has("www-authenticate"));
}

Test(ext_authz_call, a_non_http_connection_is_denied)
{
    make_check(NULL, "dev1");
    run_call(buf_slice(&message));
    expect_eq(t.code, LAPSE_OK);
    expect(answer_has("BAD_REQUEST"));
}

Test(ext_authz_call, a_denial_names_the_missing_setting)
{
    static const char *const cases[][2] = {{"x-real-ip", "http.address-header"},
                                           {"x-client-connection", "http.connection-header"},
                                           {"", "include_peer_certificate"}};
    (void)fake_guard_grant(&t.guard, "user:dev1", "web/reports/q3", "read");
    peer_principal = "spiffe://example.org/ns/front";
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        omitted_header = cases[i][0];
        make_check("/reports/q3", "dev1");
        run_call(buf_slice(&message));
        expect(answer_has("deny") && answer_has(cases[i][1]), "%s", cases[i][1]);
    }
}

Test(ext_authz_call, a_large_check_is_decided_or_denied_with_a_reason)
{
    static const char padding[LIMIT_AGENT_CHECK_BYTES];
    (void)fake_guard_grant(&t.guard, "user:dev1", "web/reports/q3", "read");
    for (int is_oversized = 1; is_oversized >= 0; is_oversized--) {
        make_check("/reports/q3", "dev1");
        struct wire_writer writer = wire_writer(&message);
        wire_put_bytes(&writer, 99, slice_of(padding, sizeof padding - (is_oversized ? 0 : 1024)));
        run_call(buf_slice(&message));
        expect_eq(t.code, LAPSE_OK);
        expect(answer_has(is_oversized ? "larger than 256 KiB" : "permit"));
    }
}

Test(ext_authz_call, the_health_check_reports_readiness)
{
    uint64_t number = 0;
    method = "/grpc.health.v1.Health/Check";
    run_call(slice_str(""));
    (void)FIELD(1);
    expect_eq(number, 1, "SERVING");
    t.guard.state = LAPSE_GUARD_STALE;
    run_call(slice_str(""));
    (void)FIELD(1);
    expect_eq(number, 2, "NOT_SERVING");
}

Test(ext_authz_call, cancelled_checks_count_towards_the_limit_of_waiting_checks)
{
    struct grpc_request *requests[64];
    fake_guard_grant(&t.guard, "user:dev1", "web/counted", "read")->counts = true;
    (void)fake_guard_grant(&t.guard, "user:dev2", "web/reports/q3", "read");
    t.guard.hold = true;
    /* Each round cancels checks that the agent has queued, until it rejects them instead. */
    for (uint32_t n_cancelled = 0;; n_cancelled += ARRAY_LEN(requests)) {
        const int ended = t.ended;
        expect_leq(n_cancelled, LIMIT_AGENT_WAITING);
        make_check("/counted", "dev1");
        for (size_t i = 0; i < ARRAY_LEN(requests); i++)
            requests[i] = begin_call(buf_slice(&message));
        make_check("/reports/q3", "dev2");
        run_call(buf_slice(&message));
        if (t.ended > ended + 1 || answer_has("BUSY"))
            break;
        for (size_t i = 0; i < ARRAY_LEN(requests); i++)
            grpc_request_cancel(requests[i]);
        while (t.ended <= ended + (int)ARRAY_LEN(requests))
            (void)uv_run(&t.point.loop, UV_RUN_ONCE);
    }
    t.guard.hold = false;
    expect_not(t.closed);
}

Test(ext_authz_call, an_invalid_check_request_gets_an_error)
{
    run_call(slice_str("\x0a\xff"));
    expect_eq(t.code, LAPSE_INVALID_ARGUMENT);
}

Test(ext_authz_call, a_pending_use_blocks_no_other_call)
{
    struct fake_grant *grant = fake_guard_grant(&t.guard, "user:dev1", "web/counted", "read");
    grant->counts = true;
    grant->uses = 1;
    t.guard.hold = true;
    make_check("/counted", "dev1");
    (void)begin_call(buf_slice(&message));
    while (atomic_load(&t.guard.holding) == 0)
        (void)uv_run(&t.point.loop, UV_RUN_NOWAIT);
    make_check("/reports/q3", "dev1");
    run_call(buf_slice(&message));
    expect(answer_has("NO_GRANT"));
    expect_eq(t.ended, 1);
    t.guard.hold = false;
    while (t.ended < 2)
        (void)uv_run(&t.point.loop, UV_RUN_ONCE);
    expect(answer_has("permit"));
}

Test(ext_authz_call, a_caller_may_cancel_while_waiting)
{
    struct fake_grant *grant = fake_guard_grant(&t.guard, "user:dev1", "web/counted", "read");
    grant->counts = true;
    grant->uses = 1;
    t.guard.hold = true;
    make_check("/counted", "dev1");
    struct grpc_request *request = begin_call(buf_slice(&message));
    while (atomic_load(&t.guard.holding) == 0)
        (void)uv_run(&t.point.loop, UV_RUN_NOWAIT);
    grpc_request_cancel(request);
    while (t.ended == 0)
        (void)uv_run(&t.point.loop, UV_RUN_ONCE);
    expect_eq(t.code, LAPSE_CANCELLED);
    /* Once this response arrives, the server has seen the cancellation of the other call. */
    make_check("/reports/q3", "dev1");
    run_call(buf_slice(&message));
    t.guard.hold = false;
    /* Stop here, because a crash in the suite's teardown would not count. */
    teardown();
    memset(&t, 0, sizeof t);
    setup();
}
