#include "proto/api/json_transcoder.h"

#include <strings.h>

#include "base/limits.h"
#include "proto/api/authzen.h"
#include "proto/api/json_call.h"

enum header { CONTENT_TYPE, CONTENT_ENCODING, ORIGIN, FETCH_SITE, LAST_EVENT_ID, TIMEOUT };

struct exchange {
    const struct schema_method *method; /* NULL for a request for the OpenAPI document. */
    struct json_stream stream;
    struct grpc_http_head refusal; /* The response for an error at the HTTP level; its status is 0 if there is none. */
};

/* --- Validating requests ------------------------------------------------------------------------------------------ */

static bool is_from_a_page(const struct grpc_http_request *request)
{
    const char *site = request->headers[FETCH_SITE]; /* The value is "none" if the user typed the address. */
    return request->headers[ORIGIN] != NULL || (site != NULL && strcasecmp(site, "none") != 0);
}

static lapse_result check_verb(const struct grpc_http_request *request, struct lapse_error *error)
{
    struct exchange *exchange = request->state;
    const struct schema_method *method = exchange->method;
    bool may_get = method == NULL || (method->server_streams && method->reads_only);
    if ((request->is_post && method != NULL) || (request->is_get && may_get))
        return lapse_ok();
    exchange->refusal = (struct grpc_http_head){.status = 405,
                                                .allow = method == NULL ? "GET"
                                                         : may_get      ? "GET, POST"
                                                                        : "POST"};
    return lapse_fail(error, LAPSE_UNIMPLEMENTED, "HTTP method not allowed: %s accepts only %s", request->method->path,
                      exchange->refusal.allow);
}

static lapse_result check_body(const struct grpc_http_request *request, struct lapse_error *error)
{
    struct exchange *exchange = request->state;
    const char *encoding = request->headers[CONTENT_ENCODING];
    if (request->is_get || (authzen_is_json(request->headers[CONTENT_TYPE]) &&
                            (encoding == NULL || strcasecmp(encoding, "identity") == 0)))
        return lapse_ok();
    exchange->refusal.status = 415;
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "send the message as JSON with the Content-Type application/json, not compressed");
}

static lapse_result check_method(const struct grpc_http_request *request, struct lapse_error *error)
{
    struct exchange *exchange = request->state;
    const char *path = request->method == NULL ? "" : request->method->path;
    exchange->method = schema_find_method(slice_str(path));
    if (exchange->method == NULL && strcmp(path, OPENAPI_PATH) != 0) {
        exchange->refusal.status = 404;
        return lapse_fail(error, LAPSE_UNIMPLEMENTED,
                          "API method not found; GET " OPENAPI_PATH " lists the methods of the JSON API");
    }
    if (exchange->method != NULL && exchange->method->client_streams)
        return lapse_fail(error, LAPSE_UNIMPLEMENTED,
                          "%s uses client streaming, which the JSON API does not support; use gRPC", path);
    return lapse_ok();
}

static lapse_result begin_request(const struct grpc_http_request *request, int64_t *timeout_ms,
                                  struct lapse_error *error)
{
    const char *timeout = request->headers[TIMEOUT];
    if (is_from_a_page(request))
        return lapse_fail(
            error, LAPSE_PERMISSION_DENIED,
            "requests from a web page are not allowed; a client must not send the Origin or Sec-Fetch-Site header");
    lapse_result result = check_method(request, error);
    if (lapse_is_ok(result))
        result = check_verb(request, error);
    if (lapse_is_ok(result))
        result = check_body(request, error);
    if (lapse_is_ok(result) && timeout != NULL && !json_call_timeout(slice_str(timeout), timeout_ms))
        result =
            lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid Connect-Timeout-Ms header: expected up to 10 digits");
    return result;
}

/* --- Messages ----------------------------------------------------------------------------------------------------- */

static lapse_result read_query(const struct grpc_http_request *request, struct buf *message, struct lapse_error *error)
{
    const struct exchange *exchange = request->state;
    struct buf body;
    buf_init(&body, LIMIT_JSON_IN);
    lapse_result result = json_call_query(slice_str(request->query), &body, error);
    if (lapse_is_ok(result))
        result = json_call_read(exchange->method, buf_slice(&body), message, error);
    buf_free(&body);
    return result;
}

static lapse_result read_request(const struct grpc_http_request *request, struct slice body, struct buf *message,
                                 struct lapse_error *error)
{
    struct exchange *exchange = request->state;
    const char *last_event_id = request->headers[LAST_EVENT_ID];
    if (request->is_get ? body.len > 0 : request->query != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a GET request must have the message in its query string, and a POST request in its body");
    if (exchange->method == NULL)
        return lapse_ok();
    lapse_result result =
        request->is_get ? read_query(request, message, error) : json_call_read(exchange->method, body, message, error);
    if (lapse_is_ok(result) && exchange->method->server_streams)
        result = json_stream_begin(&exchange->stream, exchange->method, slice_str(last_event_id), message, error);
    return result;
}

static lapse_result write_message(const struct grpc_http_request *request, struct slice message, struct buf *out)
{
    struct exchange *exchange = request->state;
    if (exchange->method == NULL)
        return buf_append(out, message.data, message.len);
    return exchange->method->server_streams ? json_stream_event(&exchange->stream, message, out)
                                            : json_call_write(exchange->method, message, out);
}

/* --- Completing the response -------------------------------------------------------------------------------------- */

static lapse_result write_end(const struct grpc_http_request *request, bool has_begun, enum lapse_code code,
                              const char *message, const struct grpc_detail *detail, struct buf *out)
{
    (void)request;
    return has_begun ? json_stream_end(code, message, detail, out) : json_call_status(code, message, detail, out);
}

static struct grpc_http_head response_head(const struct grpc_http_request *request, enum lapse_code code)
{
    const struct exchange *exchange = request->state;
    bool streams = code == LAPSE_OK && exchange->method != NULL && exchange->method->server_streams;
    struct grpc_http_head head = exchange->refusal;
    head.status = head.status != 0 ? head.status : json_call_http_status(code);
    head.content_type = streams ? "text/event-stream" : "application/json";
    return head;
}

const struct grpc_transcoder json_transcoder = {
    .headers = {[CONTENT_TYPE] = "content-type",
                [CONTENT_ENCODING] = "content-encoding",
                [ORIGIN] = "origin",
                [FETCH_SITE] = "sec-fetch-site",
                [LAST_EVENT_ID] = "last-event-id",
                [TIMEOUT] = "connect-timeout-ms"},
    .state_size = sizeof(struct exchange),
    .body_max = LIMIT_JSON_IN,
    .response_max = LIMIT_JSON_OUT,
    .growth = 3, /* JSON adds the field names, so a page of grants is 2.3 times as long in JSON as in protobuf. */
    .alive = JSON_STREAM_ALIVE,
    .begin = begin_request,
    .read = read_request,
    .write = write_message,
    .end = write_end,
    .head = response_head,
};

/* --- The OpenAPI document ----------------------------------------------------------------------------------------- */

extern const unsigned char proto_openapi[];
extern const size_t proto_openapi_len;

static void on_openapi(struct grpc_call *call, struct slice message)
{
    (void)message;
    grpc_call_reply(call, slice_of(proto_openapi, proto_openapi_len));
}

const struct grpc_method openapi_method = {.path = OPENAPI_PATH, .on_message = on_openapi};
