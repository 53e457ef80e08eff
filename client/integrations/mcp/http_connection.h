/* The server side of one HTTP/1.1 connection on a stream, with one request at a time. Unlike libmicrohttpd, it runs on
 * the loop, uses the certificates of net/tls, and immediately detects that a waiting client has disconnected.
 *
 *   READING --the head--> on_head --the body--> on_request --> WAITING --http_respond--------------------> READING
 *                                                                 '--http_begin_events--> STREAMING --end--^
 *
 * A client is disconnected if it sends a request while another is pending or much output is unread, or if it does not
 * use HTTP/1.1. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_HTTP_CONNECTION_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_HTTP_CONNECTION_H

#include <http_parser.h>
#include <jansson.h>

#include "net/stream.h"

struct http_connection;
struct http_callbacks {
    /* Called when the head is complete. It sets `body.max`, which starts at 0. A longer body is read and discarded. */
    void (*on_head)(struct http_connection *connection);
    /* Called when the request is complete. Its parts stay valid until http_forget_request, which the owner must call
     * at the latest in the step that sends the response. */
    void (*on_request)(struct http_connection *connection);
    /* The last callback, which the loop invokes. */
    void (*on_close)(struct http_connection *connection);
};

/* Embed this in the owner's struct. */
struct http_connection {
    struct stream *stream;
    const struct http_callbacks *callbacks;
    struct stream_peer peer;
    enum { HTTP_READING, HTTP_WAITING, HTTP_STREAMING, HTTP_CLOSING } state;
    int64_t since_ms; /* Boot time of the last response or event, or of the request's start. */
    /* The request. */
    enum http_method method;
    struct buf target;
    json_t *headers; /* By lower-case name. Repeated headers are joined with a comma. */
    struct buf body;
    uint64_t announced; /* Announced length of the body, or UINT64_MAX if unknown. */
    bool too_long;
    /* The parser's state. */
    http_parser parser;
    struct buf name, value;
    bool in_value, keep_alive;
    /* The state of the framing checks, which apply to all bytes except the data of a body. */
    uint64_t data_left;   /* Bytes of data that remain in the body, or in its current chunk. */
    uint64_t n_spaces;    /* Number of spaces in the request so far. The second precedes the HTTP version. */
    const char *expected; /* The bytes that must follow, or "". */
    uint8_t last_byte;
    bool in_extension; /* The line of a chunk's size has reached its first semicolon. */
};

/* Call it from the callback that accepts `stream`. */
void http_connection_init(struct http_connection *connection, struct stream *stream,
                          const struct http_callbacks *callbacks);
/* Returns the request's header with this lower-case name, or NULL. */
const char *http_header(const struct http_connection *connection, const char *name);
/* Frees the headers and the body of the complete request. */
void http_forget_request(struct http_connection *connection);

/* These functions do nothing once the connection is closing. `headers` holds additional headers, each terminated by
 * CRLF, or is "". `type` is NULL if there is no body. */
void http_respond(struct http_connection *connection, unsigned status, const char *headers, const char *type,
                  struct slice body);
void http_begin_events(struct http_connection *connection, const char *headers);
/* Sends `data`, which must be one line. Empty data sends a comment as a keepalive. */
void http_send_event(struct http_connection *connection, struct slice data);
void http_end_events(struct http_connection *connection);
/* Closes the connection. With `gently`, queued data is sent first. */
void http_connection_close(struct http_connection *connection, bool gently);

#endif
