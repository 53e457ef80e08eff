/* The server's end of one connection of HTTP/1.1 on a stream, with one request at a time. Unlike libmicrohttpd it runs on
 * the loop, takes the certificates of net/tls, and notices at once when a client that waits hangs up.
 *
 *   READING --the head--> on_head --the body--> on_request --> WAITING --http_respond--------------------> READING
 *                                                                 '--http_begin_events--> STREAMING --end--^
 *
 * A client that sends while it waits or has much to read, or sends what isn't HTTP/1.1, loses its connection. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_HTTP_CONNECTION_H
#define LAPSE_CLIENT_ENFORCE_MCP_HTTP_CONNECTION_H

#include <http_parser.h>
#include <jansson.h>

#include "net/stream.h"

struct http_connection;
struct http_callbacks {
    /* The head is complete. Sets `body.max`, which is 0 before: a longer body is read, and thrown away. */
    void (*on_head)(struct http_connection *connection);
    /* The request is complete. Its parts are valid during the call; the answer may come later. */
    void (*on_request)(struct http_connection *connection);
    /* The last one, from the loop. */
    void (*on_close)(struct http_connection *connection);
};

/* A member of the owner's struct. */
struct http_connection {
    struct stream *stream;
    const struct http_callbacks *callbacks;
    struct stream_peer peer;
    enum { HTTP_READING, HTTP_WAITING, HTTP_STREAMING, HTTP_CLOSING } state;
    int64_t since_ms; /* of the last answer or event, or the request's beginning; on the boot clock */
    /* The request. */
    enum http_method method;
    struct buf target;
    json_t *headers; /* by their names in lower case; those that came twice are joined by a comma */
    struct buf body;
    uint64_t announced; /* bytes of the body; UINT64_MAX: not known */
    bool too_long;
    /* The parser's. */
    http_parser parser;
    struct buf name, value;
    bool in_value, keep_alive;
};

/* For the callback that accepts `stream`. */
void http_connection_init(struct http_connection *connection, struct stream *stream,
                          const struct http_callbacks *callbacks);
/* NULL: the request has none of this name, which is in lower case. */
const char *http_header(const struct http_connection *connection, const char *name);

/* These do nothing once the connection is closing. `headers`: more of them, each with its CRLF; or "". `type` NULL: there
 * is no body. */
void http_respond(struct http_connection *connection, unsigned status, const char *headers, const char *type,
                  struct slice body);
void http_begin_events(struct http_connection *connection, const char *headers);
/* `data`: one line. Empty: a comment, which keeps the stream from being taken for dead. */
void http_send_event(struct http_connection *connection, struct slice data);
void http_end_events(struct http_connection *connection);
/* `gently`: what is queued is sent first. */
void http_connection_close(struct http_connection *connection, bool gently);

#endif
