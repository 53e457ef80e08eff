/* Forwards unary calls and server streams:
 *
 *   JSON --> message with a request_id --> liblapse: any node, retried until the deadline --> message --> JSON
 *
 * The messages of a stream become the events of a feed. */
#include "client/integrations/console/calls.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/limits.h"
#include "client/integrations/console/browser_address.h"
#include "client/integrations/console/feed.h"
#include "client/integrations/console/internal.h"
#include "client/integrations/console/methods.h"
#include "proto/api/metadata.h"

#define WATCH "/lapse.v1.Grants/Watch"
#define REQUEST "/lapse.v1.Grants/Request"
#define SET_TOKEN "/lapse.v1.Grants/SetToken"

/* One API call. Either an HTTP request (exchange) waits for its response, or an event stream (feed) receives its
 * messages. */
struct call {
    struct user_client *user; /* The user who makes the call. A streaming call holds a reference. */
    const struct console_method *method;
    struct console_exchange *exchange;
    struct feed *feed;
    struct json_stream stream;
    struct lapse_call *handle;
};

/* The request ID of the call that is completing on this client's thread. */
static _Thread_local char ending_id[LIMIT_REQUEST_ID + 1];

void calls_on_end(void *arg, const struct lapse_call_info *end)
{
    (void)arg;
    (void)snprintf(ending_id, sizeof ending_id, "%s", end->request_id);
}

static uint32_t read_timeout(const struct console_exchange *exchange, uint32_t otherwise_ms)
{
    int64_t ms;
    if (!json_call_timeout(slice_str(exchange_header(exchange, "Connect-Timeout-Ms")), &ms))
        return otherwise_ms;
    return ms == 0 ? 1 : ms > LIMIT_CALL_MS ? LIMIT_CALL_MS : (uint32_t)ms;
}

/* --- Unary calls -------------------------------------------------------------------------------------------------- */

static void on_response(void (*callback)(void), void *arg, const void *result, const struct lapse_error *failed)
{
    struct call *call = arg;
    const struct call_message *message = result;
    struct lapse_error error = *failed;
    (void)callback;
    user_client_explain_error(call->user, &error);
    if (error.code == LAPSE_OK) {
        struct buf text;
        buf_init(&text, LIMIT_JSON_OUT);
        if (lapse_is_ok(
                json_call_write(call->method->schema, slice_of(message->bytes.data, message->bytes.len), &text)))
            exchange_respond(call->exchange, MHD_HTTP_OK, EXCHANGE_JSON, buf_slice(&text));
        else
            exchange_fail(call->exchange, LAPSE_INTERNAL, "the node sent a malformed message");
        buf_free(&text);
    } else
        exchange_fail(call->exchange, error.code, error.message);
    exchange_add_header(call->exchange, "X-Request-Id", ending_id);
    exchange_resume(call->exchange);
}

/* --- Streams ------------------------------------------------------------------------------------------------------ */

static void on_message(void *arg, const void *message)
{
    struct call *call = arg;
    const struct call_message *bytes = message;
    (void)feed_add_message(call->feed, &call->stream, slice_of(bytes->bytes.data, bytes->bytes.len),
                           (struct feed_position){0, 0});
}

static void on_stream_end(void (*callback)(void), void *arg, const void *result, const struct lapse_error *failed)
{
    struct call *call = arg;
    struct lapse_error error = *failed;
    (void)callback, (void)result;
    user_client_explain_error(call->user, &error);
    feed_end(call->feed, &error);
}

static void stop_stream(void *arg)
{
    const struct call *call = arg;
    user_client_stop_call(call->user, call->handle);
}

static void free_stream(void *arg)
{
    struct call *call = arg;
    user_client_unref(call->user);
    free(call);
}

/* --- Starting a call ---------------------------------------------------------------------------------------------- */

static struct call *call_new(struct console_exchange *exchange, const struct console_method *method)
{
    struct call *call = mem_calloc(1, sizeof *call);
    *call = (struct call){.user = exchange->user, .method = method, .exchange = exchange};
    return call;
}

/* Selects the user's normal client, unless a header requests the local state of a node. */
static lapse_result pick_client(const struct console_exchange *exchange, struct lapse_client **client,
                                struct lapse_error *error)
{
    const char *node = exchange_header(exchange, "Lapse-Node");
    if (node != NULL || exchange_header(exchange, METADATA_STALE) != NULL)
        return nodes_client(exchange->user->nodes, node, client, error);
    *client = exchange->user->client;
    return lapse_ok();
}

static void begin_call(struct console_exchange *exchange, const struct console_method *method,
                       const struct call_message *message)
{
    const struct call_callback callback = {.deliver = on_response, .arg = exchange->work = call_new(exchange, method)};
    uint32_t timeout_ms = read_timeout(exchange, exchange->console->options->timeout_ms);
    struct lapse_client *client;
    struct lapse_error error;
    exchange->free_work = free;
    exchange_wait(exchange);
    if (lapse_is_ok(pick_client(exchange, &client, &error)) &&
        lapse_is_ok(call_start(client, &method->call, message, timeout_ms, callback, NULL, &error)))
        return;
    exchange_fail(exchange, error.code, error.message);
    exchange_resume(exchange);
}

static void begin_stream(struct console_exchange *exchange, const struct console_method *method,
                         const struct json_stream *stream, const struct call_message *message)
{
    static const struct feed_source source = {stop_stream, free_stream};
    struct call *call = call_new(exchange, method);
    const struct call_callback callback = {.deliver = on_stream_end, .arg = call, .deliver_message = on_message};
    struct lapse_error error;
    uint32_t timeout_ms = read_timeout(exchange, LIMIT_CALL_MS); /* A stream has the maximum timeout by default. */
    (void)user_client_ref(call->user);
    call->stream = *stream;
    call->feed = feed_new(&exchange->console->feeds, &source, call, exchange);
    if (!lapse_is_ok(
            call_start(exchange->user->client, &method->call, message, timeout_ms, callback, &call->handle, &error)))
        feed_end(call->feed, &error);
}

/* Starts a watch, a stream or a unary call. `bytes` is the encoded request. */
static void dispatch_call(struct console_exchange *exchange, const struct console_method *method,
                          const char *request_id, struct buf *bytes)
{
    const char *last = exchange_header(exchange, "Last-Event-ID");
    struct json_stream stream;
    struct lapse_error error;
    bool streams = method->schema->server_streams;
    if (streams && !lapse_is_ok(json_stream_begin(&stream, method->schema, slice_str(last), bytes, &error))) {
        exchange_fail(exchange, error.code, error.message);
        return;
    }
    const struct call_message message = {{bytes->data, bytes->len}, request_id};
    if (strcmp(method->call.path, WATCH) == 0)
        watches_respond(&stream, buf_slice(bytes), exchange);
    else if (streams)
        begin_stream(exchange, method, &stream, &message);
    else
        begin_call(exchange, method, &message);
}

/* Rejects the calls with which a browser could bypass the checks of a shared console (connect.h). */
static lapse_result check_shared_call(const struct console_exchange *exchange, const struct console_method *method,
                                      const json_t *json, struct lapse_error *error)
{
    if (exchange->console->sso == NULL)
        return lapse_ok();
    if (strcmp(method->call.path, SET_TOKEN) == 0)
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          "a shared console does not forward SetToken; use Connect, or run `lapse token`");
    return strcmp(method->call.path, REQUEST) == 0 ? browser_address_check_request(exchange, json, error) : lapse_ok();
}

/* Parses the request from the body of a POST or the URL of a GET, and starts the call. */
static void serve_method(struct console_exchange *exchange, const struct console_method *method)
{
    struct slice text =
        exchange->is_posted ? buf_slice(&exchange->body) : slice_str(exchange_argument(exchange, "message"));
    const char *request_id = NULL;
    json_t *json = NULL;
    struct buf bytes;
    struct lapse_error error;
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    if (lapse_is_ok(method_read(method, text, &bytes, &json, &request_id, &error)) &&
        lapse_is_ok(check_shared_call(exchange, method, json, &error)))
        dispatch_call(exchange, method, request_id, &bytes);
    else
        exchange_fail(exchange, error.code, error.message);
    buf_free(&bytes);
    json_decref(json);
}

void calls_serve(struct console_exchange *exchange)
{
    const struct console_method *method = methods_find(&exchange->console->methods, exchange->path);
    if (method == NULL)
        exchange_refuse(exchange, MHD_HTTP_NOT_FOUND, LAPSE_UNIMPLEMENTED, "there is no such method");
    else if (method->schema->client_streams)
        exchange_fail(exchange, LAPSE_UNIMPLEMENTED,
                      "the console does not support client-streaming methods; call this method on a node with gRPC");
    else if (!exchange->is_posted && !method->schema->reads_only)
        exchange_refuse(exchange, MHD_HTTP_METHOD_NOT_ALLOWED, LAPSE_UNIMPLEMENTED,
                        "this method requires a POST request");
    else
        serve_method(exchange, method);
}
