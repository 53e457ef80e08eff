/* Fuzzes the HTTP/1.1 connections of the MCP gateway's listener, which use http-parser. It checks these properties:
 * - The delivered requests and the responses do not depend on how the input is split into reads.
 * - Each delivered request is the next one according to a second, strict parser. Nothing is therefore delivered after
 *   a framing error, or if the client disconnects during a request.
 * - The limits on heads and bodies hold, and only one request is pending at a time.
 * - Valid pipelined requests are delivered, whatever their bodies contain.
 *
 * The first byte of the input seeds the sizes of reads and chunks. Each of the first FILLERS_MAX bytes 0xFF after it
 * expands to FILLER_BYTES letters, so that short inputs reach the limits. A request's path selects its response. */
#include <ctype.h>
#include <stdlib.h>
#include <strings.h>

#include "base/check.h"
#include "client/integrations/mcp/http_connection.h"
#include "client/integrations/mcp/limits.h"
#include "tests/sim/prng.h"

#define BODY_MAX 2048u
#define FILLER_BYTES 4000u
#define FILLERS_MAX 5

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* One connection, with the stream on which it runs. */
struct run {
    struct stream stream;
    struct http_connection http;
    struct slice unparsed; /* The input that the strict parser has not consumed. */
    struct buf log;        /* The callbacks and the output, in their order. */
    size_t unread;         /* Bytes of output that the client has not read. */
    uint32_t n_requests;
    bool has_head, is_pending, is_closing, is_closed;
};

static void append(struct buf *buf, struct slice bytes)
{
    CHECK(lapse_is_ok(buf_append(buf, bytes.data, bytes.len)));
}

/* --- The strict parser, which aborts unless a valid request is next ----------------------------------------------- */

static struct slice take_bytes(struct slice *input, uint64_t len)
{
    CHECK(len <= input->len);
    const struct slice taken = slice_of(input->data, len);
    *input = slice_of(input->data + len, input->len - len);
    return taken;
}

/* Returns the bytes before the next `delimiter`, and consumes both. */
static struct slice take_until(struct slice *input, char delimiter)
{
    const uint8_t *end = memchr(input->data, delimiter, input->len);
    CHECK(end != NULL);
    const struct slice taken = take_bytes(input, (size_t)(end - input->data));
    (void)take_bytes(input, 1);
    return taken;
}

static struct slice take_line(struct slice *input)
{
    const struct slice line = take_until(input, '\r');
    CHECK(memchr(line.data, '\n', line.len) == NULL);
    CHECK(take_bytes(input, 1).data[0] == '\n');
    return line;
}

static struct slice trim_spaces(struct slice text)
{
    while (text.len > 0 && isblank(text.data[0]))
        (void)take_bytes(&text, 1);
    while (text.len > 0 && isblank(text.data[text.len - 1]))
        text.len--;
    return text;
}

static uint64_t take_number(struct slice *text, unsigned base)
{
    uint64_t number = 0;
    CHECK(text->len > 0 && isxdigit(text->data[0]));
    while (text->len > 0 && isxdigit(text->data[0])) {
        const unsigned digit = (unsigned)hex_digit_value((uint8_t)tolower(take_bytes(text, 1).data[0]));
        CHECK(digit < base && number <= (UINT64_MAX - digit) / base);
        number = number * base + digit;
    }
    return number;
}

static void add_header(json_t *headers, struct slice line)
{
    char name[LIMIT_MCP_HEAD_BYTES];
    CHECK(slice_to_cstr(take_until(&line, ':'), name, sizeof name) && name[0] != '\0');
    for (char *at = name; *at != '\0'; at++) {
        CHECK(isalnum((uint8_t)*at) || strchr("!#$%&'*+-.^_`|~", *at) != NULL);
        *at = (char)tolower(*at);
    }
    const struct slice value = trim_spaces(line);
    const char *before = json_string_value(json_object_get(headers, name));
    CHECK(slice_is_text(value, false));
    CHECK(json_object_set_new(headers, name,
                              json_sprintf("%s%s%.*s", before == NULL ? "" : before, before == NULL ? "" : ", ",
                                           (int)value.len, (const char *)value.data)) == 0);
}

static void check_head(struct slice *input, const struct http_connection *http)
{
    const size_t len = input->len;
    json_t *headers = json_object();
    struct slice line;
    do
        line = take_line(input);
    while (line.len == 0);
    CHECK(slice_equal(take_until(&line, ' '), slice_str(http_method_str(http->method))));
    CHECK(slice_equal(take_until(&line, ' '), buf_slice(&http->target)));
    CHECK(slice_equal(line, slice_str("HTTP/1.1")));
    while ((line = take_line(input)).len > 0)
        add_header(headers, line);
    CHECK(len - input->len <= LIMIT_MCP_HEAD_BYTES);
    CHECK(json_equal(headers, http->headers));
    json_decref(headers);
}

static void take_chunks(struct slice *input, struct buf *body)
{
    for (uint64_t size = 1; size > 0;) {
        struct slice line = take_line(input);
        CHECK(line.len < LIMIT_MCP_HEAD_BYTES);
        size = take_number(&line, 16);
        CHECK(line.len == 0 || line.data[0] == ';');
        append(body, take_bytes(input, size));
        CHECK(take_line(input).len == 0); /* After the last chunk, this excludes trailers. */
    }
}

static void check_body(struct slice *input, const struct http_connection *http)
{
    const char *encoding = http_header(http, "transfer-encoding"), *length = http_header(http, "content-length");
    struct buf body;
    buf_init(&body, input->len);
    if (encoding != NULL) {
        CHECK(length == NULL && strcasecmp(encoding, "chunked") == 0);
        take_chunks(input, &body);
    } else if (length != NULL) {
        struct slice digits = slice_str(length);
        append(&body, take_bytes(input, take_number(&digits, 10)));
        CHECK(digits.len == 0);
    }
    CHECK(http->announced == (encoding != NULL ? UINT64_MAX : body.len));
    CHECK(http->body.len <= http->body.max && http->too_long == (body.len > http->body.max));
    CHECK(http->too_long || slice_equal(buf_slice(&body), buf_slice(&http->body)));
    buf_free(&body);
}

/* --- The connection's owner --------------------------------------------------------------------------------------- */

static bool has_target(const struct http_connection *http, const char *target)
{
    return slice_equal(buf_slice(&http->target), slice_str(target));
}

static void on_head(struct http_connection *http)
{
    struct run *run = CONTAINER_OF(http, struct run, http);
    CHECK(!run->has_head && !run->is_pending && !run->is_closing && run->unread <= LIMIT_STREAM_LOW_WATER);
    check_head(&run->unparsed, http);
    append(&run->log, slice_str("[head]"));
    run->has_head = true;
    if (has_target(http, "/rejected"))
        http->keep_alive = false;
    else
        buf_init(&http->body, http->announced < BODY_MAX ? http->announced : BODY_MAX);
}

static void on_request(struct http_connection *http)
{
    struct run *run = CONTAINER_OF(http, struct run, http);
    CHECK(run->has_head && !run->is_closing);
    check_body(&run->unparsed, http);
    append(&run->log, slice_str("[request]"));
    run->has_head = false;
    run->n_requests++;
    run->is_pending = has_target(http, "/waiting") || has_target(http, "/streaming");
    if (has_target(http, "/unread"))
        run->unread = LIMIT_STREAM_LOW_WATER + 1;
    if (has_target(http, "/streaming") || has_target(http, "/events")) {
        http_begin_events(http, "");
        http_send_event(http, slice_str("{}"));
        if (!run->is_pending)
            http_end_events(http);
    } else if (!run->is_pending) {
        http_respond(http, http->too_long ? 413 : 200, "", "application/json", slice_str("{}"));
    }
    http_forget_request(http);
}

static void on_close(struct http_connection *http)
{
    CONTAINER_OF(http, struct run, http)->is_closed = true;
}

/* --- The stream --------------------------------------------------------------------------------------------------- */

static lapse_result write_output(struct stream *stream, struct slice bytes)
{
    struct run *run = CONTAINER_OF(stream, struct run, stream);
    CHECK(!run->is_closing);
    append(&run->log, bytes);
    return lapse_ok();
}

static size_t count_unread(const struct stream *stream)
{
    return CONTAINER_OF(stream, struct run, stream)->unread;
}

static void close_stream(struct stream *stream, const struct lapse_error *cause)
{
    struct run *run = CONTAINER_OF(stream, struct run, stream);
    if (!run->is_closing)
        append(&run->log, slice_str(cause == NULL ? "[close]" : "[abort]"));
    run->is_closing = true;
}

/* Sends `input` in reads of at most `read_max` bytes, and then disconnects. If `prng` is not NULL, the reads have
 * random sizes. The caller frees `run->log`. */
static void run_connection(struct run *run, struct slice input, size_t read_max, struct prng *prng)
{
    static const struct stream_ops ops = {.write = write_output, .pending = count_unread, .close = close_stream};
    static const struct http_callbacks callbacks = {.on_head = on_head, .on_request = on_request, .on_close = on_close};
    *run = (struct run){.stream.ops = &ops, .unparsed = input};
    buf_init(&run->log, SIZE_MAX);
    http_connection_init(&run->http, &run->stream, &callbacks);
    while (input.len > 0 && !run->is_closing) {
        const size_t len = prng == NULL ? read_max : 1 + prng_below(prng, read_max);
        const struct slice bytes = take_bytes(&input, len < input.len ? len : input.len);
        /* Use a separate allocation, so that AddressSanitizer detects an access outside the current read. */
        uint8_t *copy = memcpy(mem_alloc(bytes.len), bytes.data, bytes.len);
        run->stream.handler.on_data(&run->stream, slice_of(copy, bytes.len));
        free(copy);
    }
    run->stream.handler.on_close(&run->stream, &(struct lapse_error){.code = LAPSE_UNAVAILABLE});
    CHECK(run->is_closed);
}

/* --- The properties ----------------------------------------------------------------------------------------------- */

static void check_splits(struct slice input, struct prng *prng)
{
    struct run whole, small, random;
    run_connection(&whole, input, input.len, NULL);
    run_connection(&small, input, 1 + input.len / 512, NULL); /* Single bytes, unless the input is long. */
    run_connection(&random, input, 2 + input.len / 4, prng);
    CHECK(slice_equal(buf_slice(&whole.log), buf_slice(&small.log)));
    CHECK(slice_equal(buf_slice(&whole.log), buf_slice(&random.log)));
    buf_free(&whole.log);
    buf_free(&small.log);
    buf_free(&random.log);
}

/* Sends `body` with a length, then in chunks, and then sends a request without a body. */
static void check_valid_requests(struct slice body, struct prng *prng)
{
    struct buf input;
    struct run run;
    buf_init(&input, SIZE_MAX);
    CHECK(lapse_is_ok(buf_printf(&input, "POST /mcp HTTP/1.1\r\nContent-Length: %zu\r\n\r\n", body.len)));
    append(&input, body);
    append(&input, slice_str("POST /events HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c\r\nEmpty:\r\n"
                             "Transfer-Encoding: Chunked\r\n\r\n"));
    while (body.len > 0) {
        const struct slice chunk = take_bytes(&body, 1 + prng_below(prng, body.len));
        CHECK(lapse_is_ok(buf_printf(&input, "%zx%s\r\n", chunk.len, prng_chance(prng, 20) ? ";a=b" : "")));
        append(&input, chunk);
        append(&input, slice_str("\r\n"));
    }
    append(&input, slice_str("0\r\n\r\n\r\nGET /mcp HTTP/1.1\r\nName: \xC3\xA9\r\n\r\n"));
    run_connection(&run, buf_slice(&input), 1 + prng_below(prng, input.len), prng);
    CHECK(run.n_requests == 3 && !run.is_closing);
    buf_free(&run.log);
    buf_free(&input);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t filler[FILLER_BYTES];
    struct buf input;
    if (size == 0)
        return 0;
    struct prng prng = {data[0]};
    memset(filler, 'a', sizeof filler);
    buf_init(&input, SIZE_MAX);
    for (size_t i = 1, n_fillers = 0; i < size; i++)
        append(&input,
               data[i] == 0xFF && n_fillers++ < FILLERS_MAX ? slice_of(filler, sizeof filler) : slice_of(data + i, 1));
    check_splits(buf_slice(&input), &prng);
    check_valid_requests(buf_slice(&input), &prng);
    buf_free(&input);
    return 0;
}
