/* Calls of lapse.v1 as JSON over HTTP. Nodes and `lapse console` share this code.
 *
 *    POST /lapse.v1.Grants/Get {"grant_id": ...} --> 200 {"grant": ...}  |  404 {"code": "not_found", "message": ...}
 *
 * Unary calls follow the Connect protocol (https://connectrpc.com/docs/protocol), so Connect clients work. Server
 * streams are server-sent events (https://html.spec.whatwg.org/multipage/server-sent-events.html), which browsers and
 * curl read without a library. Each message is one event. The last event is named "end" and has the status:
 *
 *    id: 1-4711                                          event: end
 *    data: {"epoch":"1","event":{...}}                   data: {"code":"unavailable","message":"this node is stopping"}
 *
 * A client that reconnects with its last ID in Last-Event-ID receives the following events without duplicates or gaps.
 * Calls with a client stream have no JSON form.
 *
 * These functions perform no I/O and use no HTTP library. Messages are encoded as in gRPC. Functions that append return
 * RESOURCE_EXHAUSTED if `out` is full, which then holds a fragment. */
#ifndef LAPSE_PROTO_API_JSON_CALL_H
#define LAPSE_PROTO_API_JSON_CALL_H

#include "net/grpc/grpc_detail.h"
#include "proto/api/schema_index.h"

/* Requests. To find the method, call schema_find_method() with the path without its query. */

/* Appends the request message that a JSON body describes. An empty body means {}. Returns INVALID_ARGUMENT for invalid
 * input. */
lapse_result json_call_read(const struct schema_method *method, struct slice body, struct buf *message,
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Decodes the parameter `message=` of a GET request and appends it to `body`. `query` is the part after "?". An empty
 * query appends nothing. Returns INVALID_ARGUMENT for any other parameter. */
lapse_result json_call_query(struct slice query, struct buf *body, struct lapse_error *error) LAPSE_MUST_USE;
/* Parses the header Connect-Timeout-Ms, which must have 1 to 10 digits. */
bool json_call_timeout(struct slice text, int64_t *ms);

/* --- Responses ---------------------------------------------------------------------------------------------------- */

/* Appends a response message as JSON, which is the body of a unary response. */
lapse_result json_call_write(const struct schema_method *method, struct slice message, struct buf *out) LAPSE_MUST_USE;
/* Appends {"code": "not_found", "message": "..."}, which is the body of an error and the data of the event "end".
 * Unless `detail` is NULL, the object also has the member "details" of the Connect protocol. */
lapse_result json_call_status(enum lapse_code code, const char *message, const struct grpc_detail *detail,
                              struct buf *out) LAPSE_MUST_USE;
/* Like json_call_status without details. Unless `value` is empty, the object also has the string member `name`, which
 * must need no escaping. */
lapse_result json_call_status_with_member(enum lapse_code code, const char *message, const char *name,
                                          struct slice value, struct buf *out) LAPSE_MUST_USE;
/* Returns the HTTP status for a code, such as 404 for NOT_FOUND. It applies to unary calls, and to streams that fail
 * before their first event. */
unsigned json_call_http_status(enum lapse_code code);

/* --- Server streams ----------------------------------------------------------------------------------------------- */

/* The state of one stream, from its request to its end. */
struct json_stream {
    const struct schema_method *method;
    bool from_now; /* The watch starts from now, so its first message is a position from which it can resume. */
    uint64_t sent_revision; /* The revision of the last ID that was sent. */
};

/* Initializes a stream for the request in `message`. If `last_event_id` is not empty, it appends the resume position to
 * `message`. Returns INVALID_ARGUMENT if that is not a valid ID for this method. */
lapse_result json_stream_begin(struct json_stream *stream, const struct schema_method *method,
                               struct slice last_event_id, struct buf *message,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Appends the event for the stream's next message. */
lapse_result json_stream_event(struct json_stream *stream, struct slice message, struct buf *out) LAPSE_MUST_USE;
/* Appends the last event. */
lapse_result json_stream_end(enum lapse_code code, const char *message, const struct grpc_detail *detail,
                             struct buf *out) LAPSE_MUST_USE;

/* A keepalive that an idle stream sends periodically, so that proxies do not close it. Clients ignore it. */
#define JSON_STREAM_ALIVE ":\n\n"

#endif
