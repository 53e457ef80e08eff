#include "client/integrations/mcp/http_connection.h"

#include <ctype.h>
#include <stdio.h>
#include <strings.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/integrations/mcp/limits.h"

void http_connection_close(struct http_connection *connection, bool gently)
{
    struct lapse_error cause;
    (void)lapse_fail(&cause, LAPSE_UNAVAILABLE, "the gateway has closed the connection");
    connection->state = HTTP_CLOSING;
    stream_close(connection->stream, gently ? NULL : &cause);
}

const char *http_header(const struct http_connection *connection, const char *name)
{
    return json_string_value(json_object_get(connection->headers, name));
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

static void write_bytes(struct http_connection *connection, struct slice bytes)
{
    connection->since_ms = clock_boot_ms();
    if (connection->state != HTTP_CLOSING && bytes.len > 0 && !lapse_is_ok(stream_write(connection->stream, bytes)))
        http_connection_close(connection, false);
}

static void write_head(struct http_connection *connection, unsigned status, const char *headers, const char *type,
                       const char *length)
{
    char head[1024];
    int len =
        snprintf(head, sizeof head,
                 "HTTP/1.1 %u %s\r\n%s%s%s%s%s\r\nCache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n%s\r\n",
                 status, http_status_str((enum http_status)status), headers,
                 type == NULL ? "" : "Content-Type: ", type == NULL ? "" : type, type == NULL ? "" : "\r\n", length,
                 connection->keep_alive ? "" : "Connection: close\r\n");
    CHECK(len > 0 && (size_t)len < sizeof head);
    write_bytes(connection, slice_of(head, (size_t)len));
}

static void finish_response(struct http_connection *connection)
{
    if (connection->state != HTTP_CLOSING && connection->keep_alive)
        connection->state = HTTP_READING;
    else
        http_connection_close(connection, true);
}

void http_respond(struct http_connection *connection, unsigned status, const char *headers, const char *type,
                  struct slice body)
{
    char length[40];
    (void)snprintf(length, sizeof length, "Content-Length: %zu", body.len);
    write_head(connection, status, headers, type, length);
    if (connection->method != HTTP_HEAD)
        write_bytes(connection, body);
    finish_response(connection);
}

void http_begin_events(struct http_connection *connection, const char *headers)
{
    /* X-Accel-Buffering disables nginx's buffering of events. */
    write_head(connection, 200, headers, "text/event-stream", "Transfer-Encoding: chunked\r\nX-Accel-Buffering: no");
    if (connection->state != HTTP_CLOSING)
        connection->state = HTTP_STREAMING;
}

void http_send_event(struct http_connection *connection, struct slice data)
{
    char begin[64];
    const char *field = data.len == 0 ? ":" : "event: message\ndata: ";
    (void)snprintf(begin, sizeof begin, "%zx\r\n%s", strlen(field) + data.len + 2, field);
    write_bytes(connection, slice_str(begin));
    write_bytes(connection, data);
    write_bytes(connection, slice_str("\n\n\r\n"));
}

void http_end_events(struct http_connection *connection)
{
    write_bytes(connection, slice_str("0\r\n\r\n"));
    finish_response(connection);
}

/* --- The parser's callbacks; -1 closes the connection ------------------------------------------------------------- */

static struct http_connection *connection_of(http_parser *parser)
{
    return CONTAINER_OF(parser, struct http_connection, parser);
}

static int append_bytes(struct buf *buf, const char *bytes, size_t len)
{
    return lapse_is_ok(buf_append(buf, bytes, len)) ? 0 : -1;
}

static int on_begin(http_parser *parser)
{
    struct http_connection *connection = connection_of(parser);
    buf_clear(&connection->target);
    connection->too_long = false;
    connection->since_ms = clock_boot_ms();
    /* Disconnect a client that keeps sending requests without reading, because its responses would accumulate. */
    return connection->state == HTTP_READING && stream_pending(connection->stream) <= LIMIT_STREAM_LOW_WATER ? 0 : -1;
}

static int on_target(http_parser *parser, const char *bytes, size_t len)
{
    return append_bytes(&connection_of(parser)->target, bytes, len);
}

static int end_header(struct http_connection *connection)
{
    struct buf *name = &connection->name, *value = &connection->value;
    if (!connection->in_value)
        return 0;
    while (value->len > 0 && (value->data[value->len - 1] == ' ' || value->data[value->len - 1] == '\t'))
        value->len--;
    for (size_t i = 0; i < name->len; i++)
        name->data[i] = (uint8_t)tolower(name->data[i]);
    if (memchr(name->data, ' ', name->len) != NULL || !slice_is_text(buf_slice(value), false) ||
        append_bytes(name, "", 1) != 0 || append_bytes(value, "", 1) != 0)
        return -1;
    const char *key = (const char *)name->data, *text = (const char *)value->data,
               *before = http_header(connection, key);
    int fault = json_object_set_new(connection->headers, key,
                                    before == NULL ? json_string(text) : json_sprintf("%s, %s", before, text));
    buf_clear(name);
    buf_clear(value);
    connection->in_value = false;
    return fault;
}

static int on_name(http_parser *parser, const char *bytes, size_t len)
{
    struct http_connection *connection = connection_of(parser);
    return end_header(connection) != 0 ? -1 : append_bytes(&connection->name, bytes, len);
}

static int on_value(http_parser *parser, const char *bytes, size_t len)
{
    struct http_connection *connection = connection_of(parser);
    connection->in_value = true;
    return append_bytes(&connection->value, bytes, len);
}

static int on_head(http_parser *parser)
{
    struct http_connection *connection = connection_of(parser);
    if (end_header(connection) != 0 || parser->http_major != 1 || parser->http_minor != 1 ||
        parser->method == HTTP_CONNECT)
        return -1;
    /* The parser accepts other codings before "chunked", but does not decode them. */
    const char *encoding = http_header(connection, "transfer-encoding");
    if (encoding != NULL && strcasecmp(encoding, "chunked") != 0)
        return -1;
    /* Java's client offers HTTP/2 through Upgrade. Ignore the offer. */
    parser->upgrade = 0;
    connection->method = (enum http_method)parser->method;
    connection->keep_alive = http_should_keep_alive(parser) != 0;
    connection->announced = parser->flags & F_CHUNKED         ? UINT64_MAX
                            : parser->flags & F_CONTENTLENGTH ? parser->content_length
                                                              : 0;
    connection->data_left = parser->flags & F_CHUNKED ? 0 : connection->announced;
    connection->callbacks->on_head(connection);
    const char *expect = http_header(connection, "expect");
    if (expect != NULL && strcasecmp(expect, "100-continue") == 0)
        write_bytes(connection, slice_str("HTTP/1.1 100 Continue\r\n\r\n"));
    return connection->state == HTTP_READING ? 0 : -1;
}

static int on_chunk(http_parser *parser)
{
    struct http_connection *connection = connection_of(parser);
    connection->data_left = parser->content_length;
    /* CRLF must follow the chunk's data. After the last chunk, this rejects trailers, which would change the headers
     * on which on_head based its decision. */
    connection->expected = "\r\n";
    return 0;
}

static int on_body(http_parser *parser, const char *bytes, size_t len)
{
    struct http_connection *connection = connection_of(parser);
    connection->too_long = connection->too_long || append_bytes(&connection->body, bytes, len) != 0;
    return 0;
}

void http_forget_request(struct http_connection *connection)
{
    buf_free(&connection->body);
    buf_init(&connection->body, 0);
    connection->announced = connection->n_spaces = 0;
    (void)json_object_clear(connection->headers);
}

static int on_complete(http_parser *parser)
{
    struct http_connection *connection = connection_of(parser);
    connection->state = HTTP_WAITING;
    connection->since_ms = clock_boot_ms();
    connection->callbacks->on_request(connection);
    return 0;
}

/* --- The stream's callbacks --------------------------------------------------------------------------------------- */

static void on_open(struct stream *stream, const struct stream_peer *peer)
{
    ((struct http_connection *)stream->owner)->peer = *peer;
}

/* Accepts the next byte outside a body's data, or returns false if it is invalid. http-parser alone tolerates invalid
 * framing, so it could disagree with a proxy in front of the gateway about where a request ends. */
static bool accept_framing(struct http_connection *connection, uint8_t byte)
{
    const bool is_folded = connection->last_byte == '\n' && isblank(byte);
    connection->last_byte = byte;
    if (*connection->expected != '\0')
        return byte == *connection->expected++;
    if (byte == '\r')
        connection->expected = "\n";
    else if (byte == ' ' && ++connection->n_spaces == 2)
        connection->expected = "HTTP/1.1\r\n"; /* The parser accepts any bytes in place of "TTP/". */
    if (connection->announced != UINT64_MAX)
        return byte != '\n' && !is_folded;
    /* In a chunk's size, the parser reads a byte above 127 as the digit 0, and ignores everything after a space. */
    connection->in_extension = byte == ';' || (connection->in_extension && byte != '\r');
    return byte == '\r' || (connection->in_extension ? byte >= ' ' && byte <= '~' : hex_digit_value(byte) >= 0);
}

/* Returns the length of the next part of `bytes`, or 0 if its framing is invalid. A part contains either data of a body
 * or at most one line, so the parser's callbacks have set `data_left` before the data is scanned. */
static size_t scan_part(struct http_connection *connection, struct slice bytes)
{
    size_t len = MIN(connection->data_left, bytes.len);
    connection->data_left -= len;
    if (len > 0)
        return len;
    do {
        if (!accept_framing(connection, bytes.data[len++]))
            return 0;
    } while (len < bytes.len && connection->last_byte != '\n');
    return len;
}

static void on_data(struct stream *stream, struct slice bytes)
{
    static const http_parser_settings settings = {.on_message_begin = on_begin,
                                                  .on_url = on_target,
                                                  .on_header_field = on_name,
                                                  .on_header_value = on_value,
                                                  .on_headers_complete = on_head,
                                                  .on_chunk_header = on_chunk,
                                                  .on_body = on_body,
                                                  .on_message_complete = on_complete};
    struct http_connection *connection = stream->owner;
    bool is_valid = true;
    for (size_t at = 0, len; is_valid && at < bytes.len; at += len) {
        len = scan_part(connection, slice_of(bytes.data + at, bytes.len - at));
        if (len > 0)
            (void)http_parser_execute(&connection->parser, &settings, (const char *)bytes.data + at, len);
        is_valid = len > 0 && HTTP_PARSER_ERRNO(&connection->parser) == HPE_OK;
    }
    if (is_valid)
        return;
    connection->keep_alive = false;
    if (connection->state == HTTP_READING)
        http_respond(connection, 400, "", "text/plain",
                     slice_str("invalid HTTP/1.1 request, or the request headers are too long\n"));
    else if (connection->state != HTTP_CLOSING)
        http_connection_close(connection, false);
}

static void on_close(struct stream *stream, const struct lapse_error *cause)
{
    struct http_connection *connection = stream->owner;
    (void)cause;
    connection->state = HTTP_CLOSING;
    buf_free(&connection->target);
    buf_free(&connection->name);
    buf_free(&connection->value);
    http_forget_request(connection);
    json_decref(connection->headers);
    connection->callbacks->on_close(connection);
}

void http_connection_init(struct http_connection *connection, struct stream *stream,
                          const struct http_callbacks *callbacks)
{
    *connection = (struct http_connection){.stream = stream,
                                           .callbacks = callbacks,
                                           .since_ms = clock_boot_ms(),
                                           .headers = json_object(),
                                           .expected = ""};
    buf_init(&connection->target, LIMIT_MCP_HEAD_BYTES);
    buf_init(&connection->name, LIMIT_MCP_HEAD_BYTES);
    buf_init(&connection->value, LIMIT_MCP_HEAD_BYTES);
    http_parser_set_max_header_size(LIMIT_MCP_HEAD_BYTES);
    http_parser_init(&connection->parser, HTTP_REQUEST);
    stream_set_handler(stream, (struct stream_handler){.on_open = on_open, .on_data = on_data, .on_close = on_close},
                       connection);
}
