/* Calls that are not gRPC, on the same port: a transcoder turns a plain HTTP request into a message, and the answering
 * messages into HTTP. Methods, admission, limits, deadlines, ids and counters are the same, and the code that answers a
 * call sees no difference.
 *
 *   headers --begin--> taken, or refused      body --read--> the request's message
 *   message --write--> bytes                  status --end--> the last bytes, and --head--> HTTP's status
 *
 * A transcoder knows nothing of connections: each function sees one call and the state that it keeps for that call. */
#ifndef LAPSE_NET_GRPC_GRPC_TRANSCODER_H
#define LAPSE_NET_GRPC_GRPC_TRANSCODER_H

#include "net/grpc/grpc_server.h"

#define GRPC_HTTP_HEADERS 8

struct grpc_http_request {
    const struct grpc_method *method; /* NULL: this server doesn't know the path */
    bool is_get, is_post;
    const char *query;                      /* what follows the path's "?"; NULL: nothing */
    const char *headers[GRPC_HTTP_HEADERS]; /* values, in the order of the transcoder's; NULL: not sent */
    void *state;                            /* the transcoder's, with `state_size` bytes; zeroed at first */
};

struct grpc_http_head {
    unsigned status;
    const char *content_type;
    const char *allow; /* for 405: the allowed methods. NULL: not sent */
};

struct grpc_transcoder {
    const char *headers[GRPC_HTTP_HEADERS]; /* those that `begin` needs, in lower case; NULL after the last */
    size_t state_size;
    size_t body_max, answer_max; /* bytes of a request's body; of what is written for one message */
    unsigned growth;             /* the usual upper bound of an answer's size, as a multiple of its message's */
    const char *alive;           /* what a stream sends when it has been idle for a while */

    /* Decides whether the call is accepted. May set `timeout_ms`. */
    lapse_result (*begin)(const struct grpc_http_request *request, int64_t *timeout_ms, struct lapse_error *error);
    /* Appends the request's message. */
    lapse_result (*read)(const struct grpc_http_request *request, struct slice body, struct buf *message,
                         struct lapse_error *error);
    /* Appends what is sent for one message. */
    lapse_result (*write)(const struct grpc_http_request *request, struct slice message, struct buf *out);
    /* Appends the last bytes to send: the end of a stream that has begun, or, when `code` is not OK, what replaces the
     * answer. */
    lapse_result (*end)(const struct grpc_http_request *request, bool has_begun, enum lapse_code code,
                        const char *message, struct buf *out);
    /* Returns the HTTP head of an answer that begins now. With OK a message follows: for a stream, its first one. */
    struct grpc_http_head (*head)(const struct grpc_http_request *request, enum lapse_code code);
};

#endif
