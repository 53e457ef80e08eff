/* Serves plain HTTP calls on the gRPC port. A transcoder converts an HTTP request to a message, and the response
 * messages to HTTP. Methods, admission, limits, deadlines, IDs and counters are shared with gRPC, so method handlers
 * need not distinguish the two.
 *
 *   headers --begin--> accepted or rejected   body --read--> request message
 *   message --write--> bytes                  status --end--> final bytes, and --head--> HTTP status
 *
 * A transcoder has no access to connections. Each function receives one call and the transcoder's state for that
 * call. */
#ifndef LAPSE_NET_GRPC_GRPC_TRANSCODER_H
#define LAPSE_NET_GRPC_GRPC_TRANSCODER_H

#include "net/grpc/grpc_detail.h"
#include "net/grpc/grpc_server.h"

#define GRPC_HTTP_HEADERS 8

struct grpc_http_request {
    const struct grpc_method *method; /* NULL if the path is unknown. */
    bool is_get, is_post;
    const char *query;                      /* The query string after "?", or NULL. */
    const char *headers[GRPC_HTTP_HEADERS]; /* Values of the transcoder's `headers`, or NULL if absent. */
    void *state;                            /* The transcoder's state of `state_size` bytes, initially zeroed. */
};

struct grpc_http_head {
    unsigned status;
    const char *content_type;
    const char *allow; /* The Allow header for status 405, or NULL. */
};

struct grpc_transcoder {
    const char *headers[GRPC_HTTP_HEADERS]; /* NULL-terminated, lower-case names of the headers that `begin` needs. */
    size_t state_size;
    size_t body_max, response_max; /* Maximum size of a request body, and of the output for one message. */
    unsigned growth;               /* Typical upper bound of the output size, as a multiple of the message size. */
    const char *alive;             /* The keepalive string that an idle stream sends. */

    /* Validates the request's method and headers. May set `*timeout_ms`. */
    lapse_result (*begin)(const struct grpc_http_request *request, int64_t *timeout_ms, struct lapse_error *error);
    /* Converts the request body and appends the result to `message`. */
    lapse_result (*read)(const struct grpc_http_request *request, struct slice body, struct buf *message,
                         struct lapse_error *error);
    /* Converts one response message and appends the result to `out`. */
    lapse_result (*write)(const struct grpc_http_request *request, struct slice message, struct buf *out);
    /* Appends the final bytes to `out`: the end of a stream that has begun, or the error body if `code` is not OK. */
    lapse_result (*end)(const struct grpc_http_request *request, bool has_begun, enum lapse_code code,
                        const char *message, const struct grpc_detail *detail, struct buf *out);
    /* Returns the HTTP status and headers for a response that begins now. If `code` is OK, a message follows. */
    struct grpc_http_head (*head)(const struct grpc_http_request *request, enum lapse_code code);
};

#endif
