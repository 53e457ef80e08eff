/* Fuzzes a server's connection with arbitrary bytes. The connection must close, and must close every call that it has
 * passed to the application. Nothing may leak.
 *
 * The first byte selects the chunk size and the initial state: raw, after a preface and SETTINGS, or inside an open
 * gRPC or JSON call. The rest is what the client sends. */
#include <stdatomic.h>

#include "fuzz_h2.h"
#include "net/grpc/grpc_server.h"
#include "proto/api/json_transcoder.h"
#include "proto/api/reflection.h"
#include "tests/e2e/grpc_echo/echo_service.h"

#define PREFACE "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
#define FIELD(name, value) "\0" name value
#define REQUEST FIELD("\7:method", "\4POST") FIELD("\12:authority", "\1x") FIELD("\7:scheme", "\5https")
/* HEADERS of stream 1 for ECHO_CHAT, as literals that are each preceded by their length in octal. */
#define OPEN_CALL                                                                                                      \
    "\0\0\156\1\4\0\0\0\1" REQUEST FIELD("\5:path", "\17/test.Echo/Chat")                                              \
        FIELD("\14content-type", "\20application/grpc") FIELD("\2te", "\10trailers")
/* HEADERS of stream 1 for a Watch call in JSON, encoded like OPEN_CALL. */
#define OPEN_JSON                                                                                                      \
    "\0\0\150\1\4\0\0\0\1" REQUEST FIELD("\5:path", "\26/lapse.v1.Grants/Watch")                                       \
        FIELD("\14content-type", "\20application/json")

static bool closed;

static void on_close(struct grpc_connection *connection, const struct lapse_error *why)
{
    (void)why;
    CHECK(grpc_connection_calls(connection) == 0);
    closed = true;
}

static void on_json_close(struct grpc_call *call)
{
    (void)call;
    atomic_fetch_sub(&echo_calls_open, 1);
}

/* Responds with the request itself, which is usually not a valid message of the response type. */
static void on_json(struct grpc_call *call, struct slice message)
{
    struct blob *blob = blob_new(message);
    atomic_fetch_add(&echo_calls_open, 1);
    if (grpc_call_method(call)->server_streams)
        (void)grpc_call_send(call, blob);
    grpc_call_reply(call, message);
    blob_unref(blob);
}

static const struct grpc_method json_methods[] = {
    {.path = "/lapse.v1.Grants/Get", .on_message = on_json, .on_close = on_json_close},
    {.path = "/lapse.v1.Grants/Watch", .server_streams = true, .on_message = on_json, .on_close = on_json_close},
    {.path = "/lapse.v1.Audit/Tail", .server_streams = true, .on_message = on_json, .on_close = on_json_close},
};

static void prepend_bytes(struct buf *input, unsigned mode, bool is_json)
{
    lapse_result result = lapse_ok();
    if (mode > 0)
        result = buf_append(input, PREFACE, sizeof PREFACE - 1);
    CHECK(lapse_is_ok(result));
    if (mode > 1 && is_json)
        result = buf_append(input, OPEN_JSON, sizeof OPEN_JSON - 1);
    else if (mode > 1)
        result = buf_append(input, OPEN_CALL, sizeof OPEN_CALL - 1);
    CHECK(lapse_is_ok(result));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct grpc_server_handler handler = {.on_close = on_close, .transcoder = &json_transcoder};
    static const size_t chunks[] = {0, 1, 7, 100};
    static const struct stream_peer no_peer;
    struct grpc_method methods[ECHO_METHODS + REFLECTION_METHODS + ARRAY_LEN(json_methods)];
    struct stream *a = NULL, *b = NULL;
    struct feeder feeder;
    struct buf input;
    uv_loop_t loop;
    if (size == 0)
        return 0;
    memcpy(methods, echo_methods, sizeof echo_methods);
    memcpy(methods + ECHO_METHODS, reflection_methods, sizeof reflection_methods);
    memcpy(methods + ECHO_METHODS + REFLECTION_METHODS, json_methods, sizeof json_methods);
    buf_init(&input, LIMIT_STREAM_SEND);
    prepend_bytes(&input, data[0] % 3, data[0] / 12 % 2 != 0);
    if (lapse_is_ok(buf_append(&input, data + 1, size - 1))) {
        closed = false;
        CHECK(uv_loop_init(&loop) == 0);
        stream_pair(&loop, &no_peer, &no_peer, chunks[data[0] / 3 % 4], &a, &b);
        feeder_begin(&feeder, a, buf_slice(&input));
        (void)grpc_serve(&loop, b, methods, ARRAY_LEN(methods), NULL, &handler, NULL);
        feeder_finish(&feeder, &loop);
        CHECK(closed && atomic_load(&echo_calls_open) == 0);
        CHECK(uv_loop_close(&loop) == 0);
    }
    buf_free(&input);
    return 0;
}
