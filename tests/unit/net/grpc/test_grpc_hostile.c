/* Tests the gRPC port against hostile or broken peers, using raw frames. Covers the table in SECURITY: floods of empty
 * frames, header bombs, resets, incomplete requests, and traffic that is not valid gRPC. The last section tests the
 * client against invalid responses. */
#include <stdatomic.h>

#include "base/limits.h"
#include "base/minmax.h"
#include "base/turns.h"
#include "net/grpc/grpc_client.h"
#include "net/grpc/grpc_server.h"
#include "net/grpc/limits.h"
#include "tests/e2e/grpc_echo/echo_service.h"
#include "tests/unit/net/grpc/grpc_raw.h"
#include "tests/unit/unit.h"

static uv_loop_t loop;
static struct raw raw;
static struct grpc_connection *connection;
static struct lapse_error why;
static const struct stream_peer nobody;

static void on_server_close(struct grpc_connection *closed, const struct lapse_error *reason)
{
    expect_eq(closed, connection);
    why = *reason;
    connection = NULL;
}

static void run_loop(void)
{
    (void)uv_run(&loop, UV_RUN_NOWAIT);
}

/* Starts a server and opens a raw client connection to it. */
static void begin_server(const struct grpc_server_limits *limits)
{
    static const struct grpc_server_handler handler = {.on_close = on_server_close};
    struct stream *a = NULL, *b = NULL;
    CHECK(uv_loop_init(&loop) == 0);
    stream_pair(&loop, &nobody, &nobody, 0, &a, &b);
    connection = grpc_serve(&loop, b, echo_methods, ECHO_METHODS, limits, &handler, NULL);
    raw_begin(&raw, a, false);
    while (!raw.open)
        run_loop();
}

static void send_preface(void)
{
    raw_send(&raw, RAW_PREFACE, strlen(RAW_PREFACE));
    raw_frame(&raw, F_SETTINGS, 0, 0, NULL, 0);
}

static void end_server(void)
{
    if (raw.stream != NULL)
        stream_close(raw.stream, NULL);
    CHECK(uv_run(&loop, UV_RUN_DEFAULT) == 0);
    expect_null(connection);
    expect_eq(atomic_load(&echo_calls_open), 0);
    expect_eq(uv_loop_close(&loop), 0);
    raw_end(&raw);
}

static void run_until_closed(void)
{
    while (!raw.closed)
        (void)uv_run(&loop, UV_RUN_ONCE);
}

static void run_until_answered(unsigned ends)
{
    while (raw.ends < ends && !raw.closed)
        (void)uv_run(&loop, UV_RUN_ONCE);
}

#define REQUEST_FIELDS(path) ":method", "POST", ":scheme", "https", ":path", (path), ":authority", "x"
static const char *const unary_fields[] = {
    REQUEST_FIELDS(ECHO_UNARY), "content-type", "application/grpc", "te", "trailers", NULL};
static const char *const count_fields[] = {
    REQUEST_FIELDS(ECHO_COUNT), "content-type", "application/grpc", "te", "trailers", NULL};
static const char *const chat_fields[] = {
    REQUEST_FIELDS(ECHO_CHAT), "content-type", "application/grpc", "te", "trailers", NULL};

static bool has_response_header(const char *header)
{
    return strstr(raw.headers, header) != NULL;
}

static void expect_calm_down(void)
{
    run_until_closed();
    expect_eq(raw.goaway, NGHTTP2_ENHANCE_YOUR_CALM);
    while (connection != NULL)
        run_loop();
    expect_eq(why.code, LAPSE_RESOURCE_EXHAUSTED, "%s", why.message);
}

/* Checks that the connection still serves calls. */
static void expect_alive(uint32_t stream_id)
{
    unsigned ends = raw.ends;
    raw_headers(&raw, END_HEADERS, stream_id, unary_fields);
    raw_message(&raw, END_STREAM, stream_id, 0, 5, "alive");
    run_until_answered(ends + 1);
    expect(raw.data.len >= 5);
    expect_eq(memcmp(raw.data.data + raw.data.len - 5, "alive", 5), 0);
    expect_eq(raw.goaway, -1);
}

Test(grpc_hostile, a_plain_handwritten_request_works)
{
    begin_server(NULL);
    send_preface();
    expect_alive(1);
    expect(has_response_header(":status: 200\n") && has_response_header("content-type: application/grpc\n") &&
               has_response_header("grpc-status: 0\n"),
           "%s", raw.headers);
    end_server();
}

/* --- not gRPC ----------------------------------------------------------------------------------------------------- */

static void expect_answer(const char *const *fields, const char *header)
{
    begin_server(NULL);
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, fields);
    raw_message(&raw, END_STREAM, 1, 0, 1, "x");
    run_until_answered(1);
    expect(has_response_header(header), "'%s' is not in:\n%s", header, raw.headers);
    expect_eq(raw.data.len, 0);
    expect_alive(3);
    end_server();
}

Test(grpc_hostile, a_method_other_than_post_returns_405)
{
    const char *const fields[] = {":method", "GET", ":scheme", "https", ":path", ECHO_UNARY, ":authority", "x", NULL};
    expect_answer(fields, ":status: 405\n");
}

Test(grpc_hostile, another_content_type_returns_415)
{
    const char *const fields[] = {
        REQUEST_FIELDS(ECHO_UNARY), "content-type", "application/json", "te", "trailers", NULL};
    expect_answer(fields, ":status: 415\n");
}

Test(grpc_hostile, a_client_that_accepts_no_trailers_gets_400)
{
    const char *const fields[] = {REQUEST_FIELDS(ECHO_UNARY), "content-type", "application/grpc", NULL};
    expect_answer(fields, ":status: 400\n");
}

Test(grpc_hostile, a_compressed_encoding_is_unimplemented)
{
    const char *const fields[] = {REQUEST_FIELDS(ECHO_UNARY),
                                  "content-type",
                                  "application/grpc",
                                  "te",
                                  "trailers",
                                  "grpc-encoding",
                                  "gzip",
                                  NULL};
    expect_answer(fields, "grpc-status: 12\n");
}

Test(grpc_hostile, a_malformed_timeout_is_an_invalid_argument)
{
    const char *const fields[] = {
        REQUEST_FIELDS(ECHO_UNARY), "content-type", "application/grpc", "te", "trailers", "grpc-timeout", "1 S", NULL};
    expect_answer(fields, "grpc-status: 3\n");
}

Test(grpc_hostile, two_timeouts_are_an_invalid_argument)
{
    const char *const fields[] = {REQUEST_FIELDS(ECHO_UNARY),
                                  "content-type",
                                  "application/grpc",
                                  "te",
                                  "trailers",
                                  "grpc-timeout",
                                  "1S",
                                  "grpc-timeout",
                                  "2S",
                                  NULL};
    expect_answer(fields, "grpc-status: 3\n");
}

Test(grpc_hostile, a_status_only_response_is_trailers_only)
{
    begin_server(NULL);
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, unary_fields);
    raw_message(&raw, END_STREAM, 1, 0, 5, "!5 no");
    run_until_answered(1);
    char id[33] = "";
    expect_eq(sscanf(raw.headers, ":status: 200\ncontent-type: application/grpc\nx-request-id: %32[0-9a-f]\n", id), 1,
              "%s", raw.headers);
    expect_str_eq(strstr(raw.headers, id) + sizeof id - 1, "\ngrpc-status: 5\ngrpc-message: no\n");
    end_server();
}

/* --- not a message ------------------------------------------------------------------------------------------------ */

static void expect_message_refused(const char *header, uint32_t next_id)
{
    run_until_answered(1);
    expect(has_response_header(header), "'%s' is not in:\n%s", header, raw.headers);
    expect_eq(raw.data.len, 0);
    expect_alive(next_id);
    end_server();
}

Test(grpc_hostile, a_compressed_message_is_unimplemented)
{
    begin_server(NULL);
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, unary_fields);
    raw_message(&raw, END_STREAM, 1, 1, 1, "x");
    expect_message_refused("grpc-status: 12\n", 3);
}

Test(grpc_hostile, a_message_that_claims_four_gigabytes_is_refused_by_its_prefix)
{
    begin_server(NULL);
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, unary_fields);
    raw_message(&raw, 0, 1, 0, UINT32_MAX, "");
    expect_message_refused("grpc-status: 8\n", 3);
}

Test(grpc_hostile, a_unary_call_without_a_message_is_an_invalid_argument)
{
    begin_server(NULL);
    send_preface();
    raw_headers(&raw, END_HEADERS | END_STREAM, 1, unary_fields);
    expect_message_refused("grpc-status: 3\n", 3);
}

Test(grpc_hostile, a_unary_call_with_two_messages_is_an_invalid_argument)
{
    begin_server(NULL);
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, unary_fields);
    raw_message(&raw, 0, 1, 0, 1, "x");
    raw_message(&raw, END_STREAM, 1, 0, 1, "y");
    expect_message_refused("grpc-status: 3\n", 3);
}

Test(grpc_hostile, a_truncated_message_is_an_invalid_argument)
{
    begin_server(NULL);
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, unary_fields);
    raw_message(&raw, END_STREAM, 1, 0, 10, "short");
    expect_message_refused("grpc-status: 3\n", 3);
}

Test(grpc_hostile, a_truncated_streamed_message_is_an_invalid_argument)
{
    begin_server(NULL);
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, chat_fields);
    raw_message(&raw, END_STREAM, 1, 0, 10, "short");
    expect_message_refused("grpc-status: 3\n", 3);
}

/* --- floods ------------------------------------------------------------------------------------------------------- */

#define FLOOD 100000

/* Waits until the peer has read everything that was sent, or has closed the connection. There is no timeout. */
static void wait_until_read(void)
{
    while (raw.stream != NULL && stream_pending(raw.stream) > 0)
        run_loop();
    for (int i = 0; i < 10; i++)
        run_loop();
}

/* Sends `frames` frames in batches, and reads the responses meanwhile, so that only the server's limit on frame floods
 * can stop the sender. */
static void flood(unsigned frames, void (*send)(unsigned i))
{
    uint64_t before = atomic_load(&grpc_server_counters.refused_floods);
    for (unsigned i = 0; i < frames && !raw.closed; i++) {
        send(i);
        if (i % 50 == 0)
            run_loop();
    }
    wait_until_read();
    expect(raw.closed, "nothing stopped the flood");
    expect_calm_down();
    expect_eq(atomic_load(&grpc_server_counters.refused_floods), before + 1);
    end_server();
}

static void send_ping(unsigned i)
{
    (void)i;
    raw_frame(&raw, F_PING, 0, 0, "12345678", 8);
}

Test(grpc_hostile, a_flood_of_pings_is_stopped)
{
    begin_server(&(struct grpc_server_limits){.frames_per_second = 200});
    send_preface();
    flood(FLOOD, send_ping);
}

static void send_settings(unsigned i)
{
    (void)i;
    raw_frame(&raw, F_SETTINGS, 0, 0, NULL, 0);
}

Test(grpc_hostile, a_flood_of_settings_is_stopped)
{
    begin_server(&(struct grpc_server_limits){.frames_per_second = 200});
    send_preface();
    flood(FLOOD, send_settings);
}

static void send_priority(unsigned i)
{
    const uint8_t payload[5] = {0, 0, 0, 0, 16};
    raw_frame(&raw, F_PRIORITY, 0, 1 + 2 * (i % 1000), payload, sizeof payload);
}

Test(grpc_hostile, a_flood_of_priorities_is_stopped)
{
    begin_server(&(struct grpc_server_limits){.frames_per_second = 200});
    send_preface();
    flood(FLOOD, send_priority);
}

static void send_window_update(unsigned i)
{
    const uint8_t payload[4] = {0, 0, 0, 1};
    (void)i;
    raw_frame(&raw, F_WINDOW_UPDATE, 0, 0, payload, sizeof payload);
}

Test(grpc_hostile, a_flood_of_window_updates_is_stopped)
{
    begin_server(&(struct grpc_server_limits){.frames_per_second = 200});
    send_preface();
    flood(FLOOD, send_window_update);
}

static void send_unknown(unsigned i)
{
    (void)i;
    raw_frame(&raw, 0xBB, 0, 0, NULL, 0);
}

Test(grpc_hostile, a_flood_of_unknown_frames_is_stopped)
{
    begin_server(&(struct grpc_server_limits){.frames_per_second = 200});
    send_preface();
    flood(FLOOD, send_unknown);
}

static void send_empty_data(unsigned i)
{
    (void)i;
    raw_frame(&raw, F_DATA, 0, 1, NULL, 0);
}

Test(grpc_hostile, a_flood_of_empty_data_is_stopped)
{
    begin_server(&(struct grpc_server_limits){.frames_per_second = 200});
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, chat_fields);
    flood(FLOOD, send_empty_data);
}

Test(grpc_hostile, a_flood_of_empty_data_on_a_closed_stream_is_stopped)
{
    begin_server(&(struct grpc_server_limits){.frames_per_second = 200});
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, chat_fields);
    raw_frame(&raw, F_RST_STREAM, 0, 1, "\0\0\0\10", 4);
    flood(FLOOD, send_empty_data);
}

static void send_rapid_reset(unsigned i)
{
    raw_headers(&raw, END_HEADERS, 1 + 2 * i, unary_fields);
    raw_frame(&raw, F_RST_STREAM, 0, 1 + 2 * i, "\0\0\0\10", 4);
}

Test(grpc_hostile, rapid_resets_are_stopped)
{
    begin_server(&(struct grpc_server_limits){.resets_per_second = 50});
    send_preface();
    flood(FLOOD, send_rapid_reset);
}

/* Sends a value that HTTP/2 forbids, so that the server, not the client, resets the stream. */
static void send_what_must_be_reset(unsigned i)
{
    const char *const fields[] = {REQUEST_FIELDS(ECHO_CHAT), "x-value", "a\rb", NULL};
    raw_headers(&raw, END_HEADERS, 1 + 2 * i, fields);
}

Test(grpc_hostile, a_call_with_an_invalid_header_fails_alone)
{
    const char *const fields[] = {REQUEST_FIELDS(ECHO_UNARY), "x-value", "a\rb",     "content-type",
                                  "application/grpc",         "te",      "trailers", NULL};
    begin_server(NULL);
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, fields);
    raw_message(&raw, END_STREAM, 1, 0, 1, "x");
    expect_alive(3);
    expect_eq(raw.reset, NGHTTP2_PROTOCOL_ERROR);
    expect_eq(raw.ends, 1);
    end_server();
}

Test(grpc_hostile, making_the_server_reset_streams_is_stopped)
{
    begin_server(&(struct grpc_server_limits){.resets_per_second = 50});
    send_preface();
    flood(FLOOD, send_what_must_be_reset);
}

static void send_stream_too_many(unsigned i)
{
    raw_headers(&raw, END_HEADERS, 1 + 2 * i, chat_fields);
}

Test(grpc_hostile, opening_more_streams_than_allowed_is_stopped)
{
    begin_server(&(struct grpc_server_limits){.resets_per_second = 50, .streams_max = 10});
    send_preface();
    flood(FLOOD, send_stream_too_many);
}

Test(grpc_hostile, each_response_allows_the_client_more_window_updates)
{
    begin_server(&(struct grpc_server_limits){.frames_per_second = 20});
    send_preface();
    /* Send more WINDOW_UPDATE frames than the flood limit allows on an idle connection, each after a response. */
    for (unsigned i = 0; i < 200; i++) {
        expect_alive(1 + 2 * i);
        send_window_update(0);
        send_window_update(0);
    }
    end_server();
}

static void send_reset_of_first_stream(unsigned i)
{
    (void)i;
    raw_frame(&raw, F_RST_STREAM, 0, 1, "\0\0\0\x08", 4);
}

Test(grpc_hostile, a_flood_of_resets_of_a_closed_stream_is_stopped)
{
    begin_server(NULL);
    send_preface();
    expect_alive(1);
    flood(FLOOD, send_reset_of_first_stream);
}

/* curl resets each completed stream, and curl and gRPC's C core enlarge the window of each new stream. */
Test(grpc_hostile, control_frames_with_each_completed_call_are_no_flood)
{
    begin_server(&(struct grpc_server_limits){.frames_per_second = 10, .resets_per_second = 1, .streams_max = 4});
    send_preface();
    for (uint32_t id = 1; id < 400; id += 2) {
        const unsigned ends = raw.ends;
        raw_headers(&raw, END_HEADERS, id, unary_fields);
        raw_frame(&raw, F_WINDOW_UPDATE, 0, id, "\0\1\0\0", 4);
        raw_message(&raw, END_STREAM, id, 0, 5, "!5 no"); /* The response has no DATA frame. */
        run_until_answered(ends + 1);
        raw_frame(&raw, F_RST_STREAM, 0, id, "\0\0\0\x05", 4);
        send_ping(0);
    }
    expect_not(raw.closed, "%s", why.message);
    expect_alive(401);
    end_server();
}

Test(grpc_hostile, completed_calls_do_not_offset_rapid_resets)
{
    begin_server(&(struct grpc_server_limits){.resets_per_second = 1, .streams_max = 4});
    send_preface();
    for (uint32_t i = 0; i < 1000 && !raw.closed; i += 2) {
        const unsigned ends = raw.ends;
        send_rapid_reset(i);
        raw_headers(&raw, END_HEADERS, 3 + 2 * i, unary_fields);
        raw_message(&raw, END_STREAM, 3 + 2 * i, 0, 1, "x");
        run_until_answered(ends + 1);
    }
    expect(raw.closed, "nothing stopped the resets");
    expect_calm_down();
    end_server();
}

/* --- headers ------------------------------------------------------------------------------------------------------ */

Test(grpc_hostile, a_header_bomb_is_stopped_while_it_is_decompressed)
{
    uint64_t before = atomic_load(&grpc_server_counters.refused_headers);
    begin_server(NULL);
    send_preface();
    /* One field of 3 KB enters the dynamic table, then one byte each repeats it: 48 MB in all. */
    uint8_t block[16384];
    size_t len = 0;
    block[len++] = 0x40; /* literal with indexing, new name */
    block[len++] = 1;
    block[len++] = 'x';
    block[len++] = 0x7F; /* The value's length is 127 plus the next two bytes. */
    block[len++] = 0xB9;
    block[len++] = 0x16; /* 127 + (0x39 + 128 * 0x16) = 3000 */
    memset(block + len, 'a', 3000);
    len += 3000;
    memset(block + len, 0xBE, sizeof block - len); /* index 62: the newest entry */
    raw_frame(&raw, F_HEADERS, END_HEADERS | END_STREAM, 1, block, sizeof block);
    expect_calm_down();
    expect_eq(atomic_load(&grpc_server_counters.refused_headers), before + 1);
    end_server();
}

Test(grpc_hostile, endless_headers_are_stopped)
{
    begin_server(NULL);
    send_preface();
    raw_headers(&raw, 0, 1, unary_fields);
    uint8_t block[256];
    size_t len = raw_field(block, "x-more", "and more");
    for (unsigned i = 0; i < 100000 && !raw.closed; i++) {
        raw_frame(&raw, F_CONTINUATION, 0, 1, block, len);
        if (i % 50 == 0)
            run_loop();
    }
    wait_until_read();
    expect(raw.closed, "nothing stopped them");
    expect_neq(raw.goaway, -1);
    end_server();
}

Test(grpc_hostile, trailers_of_a_request_are_bounded_too)
{
    begin_server(NULL);
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, unary_fields);
    uint8_t block[16384];
    size_t len = 0;
    while (len + 64 < sizeof block)
        len += raw_field(block + len, "x", "y");
    raw_frame(&raw, F_HEADERS, END_HEADERS | END_STREAM, 1, block, len);
    expect_message_refused("exceed the limit of 16384 bytes", 3);
}

#define FRAME_BYTES 16384
enum { PADDED = 8, PRIORITY = 32 };

static unsigned draw_number(unsigned bound)
{
    static unsigned state = 1;
    return (unsigned)rand_r(&state) % bound;
}

/* Sends a header block in frames of random sizes, and each frame in two parts. */
static void send_block(uint32_t stream_id, struct slice block)
{
    for (bool is_first = true; block.len > 0 && !raw.closed; is_first = false) {
        uint8_t frame[9 + FRAME_BYTES] = {
            [3] = is_first ? F_HEADERS : F_CONTINUATION, [7] = (uint8_t)(stream_id >> 8), (uint8_t)stream_id};
        frame[4] = is_first ? (uint8_t)(draw_number(2) * PADDED | draw_number(2) * PRIORITY) : 0;
        const size_t padding = frame[9] = frame[4] & PADDED ? (uint8_t)draw_number(256) : 0;
        const size_t prefix = (frame[4] & PADDED ? 1 : 0) + (frame[4] & PRIORITY ? 5 : 0);
        const size_t n = min_u64(block.len, is_first ? draw_number(100) : FRAME_BYTES - draw_number(1000));
        const size_t len = prefix + n + padding, split = draw_number((unsigned)(9 + len));
        memcpy(frame + 9 + prefix, block.data, n);
        block = slice_skip(block, n);
        frame[1] = (uint8_t)(len >> 8), frame[2] = (uint8_t)len, frame[4] |= block.len == 0 ? END_HEADERS : 0;
        raw_send(&raw, frame, split);
        wait_until_read();
        raw_send(&raw, frame + split, 9 + len - split);
    }
}

/* Sends calls with random metadata through one HPACK table, while another call stays open. */
static void send_random_metadata(uint32_t header_bytes_max)
{
    static const size_t lengths[] = {0, 126, 127, 128, 255, 3000, 17000, 70000, 200000};
    static uint8_t letters[200000], block[1 << 20];
    nghttp2_hd_deflater *deflater;
    CHECK(nghttp2_hd_deflate_new(&deflater, NGHTTP2_DEFAULT_HEADER_TABLE_SIZE) == 0);
    begin_server(&(struct grpc_server_limits){.header_bytes_max = header_bytes_max});
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, chat_fields);
    raw_message(&raw, 0, 1, 0, 1, "x");
    memset(letters, 'a', sizeof letters / 2);                      /* Huffman coding shortens this letter. */
    memset(letters + sizeof letters / 2, '^', sizeof letters / 2); /* This one is sent as it is. */
    for (uint32_t id = 3; id < 200; id += 2) {
        nghttp2_nv fields[8];
        size_t n = 0, bytes = 0;
        for (const char *const *at = unary_fields; *at != NULL; at += 2) {
            if (n == 4 || n == 6) {
                const size_t name_len = draw_number(8) == 0 ? 70000 : 1 + draw_number(3),
                             len = lengths[draw_number(ARRAY_LEN(lengths))];
                fields[n++] = (nghttp2_nv){letters, letters + draw_number(2) * (sizeof letters - len), name_len, len};
                bytes += name_len + len;
            }
            fields[n++] = (nghttp2_nv){(uint8_t *)at[0], (uint8_t *)at[1], strlen(at[0]), strlen(at[1])};
        }
        const ssize_t len = nghttp2_hd_deflate_hd(deflater, block, sizeof block, fields, n);
        const unsigned ends = raw.ends;
        CHECK(len > 0);
        raw.headers[0] = '\0';
        send_block(id, slice_of(block, (size_t)len));
        raw_message(&raw, END_STREAM, id, 0, 1, "x");
        run_until_answered(ends + 1);
        expect(has_response_header(bytes > header_bytes_max ? "grpc-status: 8\n" : "grpc-status: 0\n"),
               "%zu bytes: %s %s", bytes, raw.headers, why.message);
    }
    expect_eq(atomic_load(&echo_calls_open), 1);
    nghttp2_hd_deflate_del(deflater);
    end_server();
}

Test(grpc_hostile, G11_a_call_with_too_much_metadata_fails_alone)
{
    send_random_metadata(LIMIT_HEADER_BYTES);
}

Test(grpc_hostile, G11_a_server_can_accept_metadata_that_nghttp2_cannot_decode)
{
    send_random_metadata(1 << 20);
}

Test(grpc_hostile, a_header_block_of_many_megabytes_is_stopped)
{
    static uint8_t block[2 << 20] = {0, 1, 'x', 0x7F, 0xFF, 0xFF, 0xFF, 0x7F}; /* The value has 256 MiB. */
    begin_server(NULL);
    send_preface();
    send_block(1, slice_of(block, sizeof block));
    expect_calm_down();
    end_server();
}

/* --- slow peers --------------------------------------------------------------------------------------------------- */

Test(grpc_hostile, a_partial_request_times_out)
{
    begin_server(&(struct grpc_server_limits){.request_timeout_ms = 30});
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, unary_fields);
    raw_message(&raw, 0, 1, 0, 10, "half");
    expect_calm_down();
    end_server();
}

Test(grpc_hostile, a_silent_stream_times_out)
{
    begin_server(&(struct grpc_server_limits){.request_timeout_ms = 30});
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, chat_fields);
    expect_calm_down();
    end_server();
}

Test(grpc_hostile, a_partial_message_on_a_stream_times_out)
{
    begin_server(&(struct grpc_server_limits){.request_timeout_ms = 30});
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, chat_fields);
    raw_message(&raw, 0, 1, 0, 5, "whole");
    raw_message(&raw, 0, 1, 0, 10, "half");
    expect_calm_down();
    end_server();
}

Test(grpc_hostile, a_stream_may_be_silent_between_its_messages)
{
    begin_server(&(struct grpc_server_limits){.request_timeout_ms = 30});
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, chat_fields);
    raw_message(&raw, 0, 1, 0, 5, "whole");
    while (atomic_load(&echo_calls_open) == 0)
        run_loop();
    uv_sleep(100);
    for (int i = 0; i < 3; i++)
        run_loop();
    expect_alive(3);
    end_server();
}

Test(grpc_hostile, a_partial_header_block_times_out)
{
    begin_server(&(struct grpc_server_limits){.request_timeout_ms = 30});
    send_preface();
    raw_headers(&raw, 0, 1, unary_fields);
    expect_calm_down();
    end_server();
}

Test(grpc_hostile, a_rejected_request_must_still_complete)
{
    const char *const fields[] = {
        REQUEST_FIELDS("/nothing"), "content-type", "application/grpc", "te", "trailers", NULL};
    begin_server(&(struct grpc_server_limits){.request_timeout_ms = 30});
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, fields);
    expect_calm_down();
    end_server();
}

Test(grpc_hostile, G11_a_stalled_call_fails_alone_beside_a_sound_one)
{
    begin_server(&(struct grpc_server_limits){.request_timeout_ms = 30});
    raw_send(&raw, RAW_PREFACE, strlen(RAW_PREFACE));
    raw_frame(&raw, F_SETTINGS, 0, 0, "\0\4\0\0\0\12", 6); /* The window of each stream is 10 bytes. */
    raw_headers(&raw, END_HEADERS, 1, chat_fields);
    raw_message(&raw, 0, 1, 0, 1, "x");
    raw_headers(&raw, END_HEADERS, 3, unary_fields);
    raw_message(&raw, 0, 3, 0, 10, "half");
    raw_headers(&raw, END_HEADERS, 5, unary_fields);
    raw_message(&raw, END_STREAM, 5, 0, 12, "never read .");
    run_until_answered(2);
    expect(has_response_header("grpc-status: 14\ngrpc-message: the request did not arrive") &&
               has_response_header("grpc-status: 14\ngrpc-message: the client did not read"),
           "%s", raw.headers);
    /* A rejected request that stays incomplete can only be reset. */
    const char *const unknown[] = {
        REQUEST_FIELDS("/nothing"), "content-type", "application/grpc", "te", "trailers", NULL};
    raw_headers(&raw, END_HEADERS, 7, unknown);
    while (raw.reset != NGHTTP2_CANCEL && !raw.closed)
        (void)uv_run(&loop, UV_RUN_ONCE);
    expect_alive(9);
    expect_eq(grpc_connection_calls(connection), 1);
    end_server();
}

Test(grpc_hostile, a_call_above_the_last_stream_of_a_goaway_is_not_executed)
{
    begin_server(NULL);
    send_preface();
    expect_alive(1);
    const uint64_t before = grpc_server_counters.messages_in;
    struct stream *stream = grpc_connection_stream(connection);
    static const uint8_t data[] = {0, 0, 5, F_DATA, END_STREAM, 0, 0, 0, 3, 0, 0, 0, 0, 0};
    uint8_t headers[256] = {[3] = F_HEADERS, END_HEADERS, [8] = 3};
    for (const char *const *at = unary_fields; *at != NULL; at += 2)
        headers[2] += (uint8_t)raw_field(headers + 9 + headers[2], at[0], at[1]);
    grpc_connection_shutdown(connection, 1000);
    /* The call arrives before the loop has sent the GOAWAY frame. */
    stream->handler.on_data(stream, slice_of(headers, 9u + headers[2]));
    stream->handler.on_data(stream, slice_of(data, sizeof data));
    run_until_closed();
    expect_eq(raw.goaway, NGHTTP2_NO_ERROR);
    expect_eq(grpc_server_counters.messages_in, before);
    end_server();
}

Test(grpc_hostile, a_silent_peer_times_out)
{
    begin_server(&(struct grpc_server_limits){.request_timeout_ms = 30});
    expect_calm_down();
    end_server();
}

Test(grpc_hostile, a_peer_without_http2_is_rejected)
{
    begin_server(NULL);
    raw_send(&raw, "GET / HTTP/1.1\r\nHost: x\r\n\r\n", 27);
    run_until_closed();
    while (connection != NULL)
        run_loop();
    expect_eq(why.code, LAPSE_UNAVAILABLE);
    end_server();
}

Test(grpc_hostile, a_deadline_expires_even_if_the_response_is_not_read)
{
    const char *const fields[] = {
        REQUEST_FIELDS(ECHO_COUNT), "content-type", "application/grpc", "te", "trailers", "grpc-timeout", "30m", NULL};
    begin_server(NULL);
    raw_send(&raw, RAW_PREFACE, strlen(RAW_PREFACE));
    raw_frame(&raw, F_SETTINGS, 0, 0, "\0\4\0\0\0\0", 6); /* INITIAL_WINDOW_SIZE 0 */
    raw_headers(&raw, END_HEADERS, 1, fields);
    raw_message(&raw, END_STREAM, 1, 0, 7, "1000000");
    run_until_answered(1);
    expect(has_response_header("grpc-status: 4\n"), "%s", raw.headers);
    expect_eq(raw.data.len, 0);
    end_server();
}

Test(grpc_hostile, pending_responses_on_a_connection_are_bounded)
{
    begin_server(&(struct grpc_server_limits){.call_queue_max = LIMIT_CONNECTION_QUEUE + LIMIT_CALL_QUEUE});
    raw_send(&raw, RAW_PREFACE, strlen(RAW_PREFACE));
    raw_frame(&raw, F_SETTINGS, 0, 0, "\0\4\0\0\0\0", 6);
    raw_headers(&raw, END_HEADERS, 1, count_fields);
    raw_message(&raw, END_STREAM, 1, 0, 7, "9999999");
    raw_headers(&raw, END_HEADERS, 3, unary_fields);
    raw_message(&raw, END_STREAM, 3, 0, 1, "x");
    run_until_answered(1);
    expect(has_response_header("grpc-status: 8\n"), "%s", raw.headers);
    end_server();
}

static void run_loop_repeatedly(void)
{
    for (int i = 0; i < 20; i++)
        run_loop();
}

Test(grpc_hostile, G8_a_response_counts_as_memory_until_its_last_byte_is_sent)
{
    static const char message[16000];
    begin_server(NULL);
    raw_send(&raw, RAW_PREFACE, strlen(RAW_PREFACE));
    raw_frame(&raw, F_SETTINGS, 0, 0, "\0\4\0\0\x3e\x80", 6); /* The window is 16,000 bytes. */
    run_loop_repeatedly();
    const size_t idle_bytes = grpc_connection_memory(connection);
    raw_headers(&raw, END_HEADERS, 1, unary_fields);
    raw_frame(&raw, F_DATA, 0, 1, "\0\0\0\x3e\x80", 5);
    raw_frame(&raw, F_DATA, END_STREAM, 1, message, sizeof message);
    while (raw.data.len < sizeof message)
        run_loop();
    expect_gt(grpc_connection_memory(connection), idle_bytes + sizeof message);
    raw_frame(&raw, F_WINDOW_UPDATE, 0, 1, "\0\0\0\5", 4);
    run_until_answered(1);
    expect_lt(grpc_connection_memory(connection), idle_bytes + sizeof message / 4);
    end_server();
}

Test(grpc_hostile, G8_the_frames_of_one_read_and_their_responses_wait_for_turns)
{
    enum { CALLS = 50 };
    static struct turns turns;
    begin_server(NULL);
    send_preface();
    run_loop_repeatedly();
    turns_init(&turns);
    grpc_connection_stream(connection)->turns = &turns;
    grpc_connection_stream(connection)->turn_owner = 1;
    turns_exhaust(&turns);
    for (uint32_t id = 1; id < 2 * CALLS; id += 2) {
        raw_headers(&raw, END_HEADERS, id, unary_fields);
        raw_message(&raw, END_STREAM, id, 0, 1, "x");
    }
    run_loop_repeatedly();
    expect_eq(grpc_connection_calls(connection), 1);
    expect_eq(raw.ends, 0);
    while (raw.ends < CALLS) {
        turns_serve(&turns);
        run_loop();
    }
    turns_exhaust(&turns);
    raw_headers(&raw, END_HEADERS | END_STREAM, 2 * CALLS + 1, unary_fields);
    run_loop_repeatedly();
    expect_eq(raw.ends, CALLS, "output waits too");
    end_server();
    expect_not(turns_are_waiting(&turns), "a closed connection leaves no turn behind");
}

Test(grpc_hostile, G8_the_messages_of_one_frame_wait_for_turns)
{
    enum { MESSAGES = 3000 };
    static const uint8_t empty_messages[MESSAGES * 5];
    static struct turns turns;
    begin_server(NULL);
    send_preface();
    raw_headers(&raw, END_HEADERS, 1, chat_fields);
    run_loop_repeatedly();
    turns_init(&turns);
    grpc_connection_stream(connection)->turns = &turns;
    grpc_connection_stream(connection)->turn_owner = 1;
    turns_exhaust(&turns);
    const uint64_t before = grpc_server_counters.messages_in;
    raw_frame(&raw, F_DATA, END_STREAM, 1, empty_messages, sizeof empty_messages);
    run_loop_repeatedly();
    expect_lt(grpc_server_counters.messages_in - before, MESSAGES / 10);
    while (raw.ends == 0) {
        turns_serve(&turns);
        run_loop();
    }
    expect_eq(grpc_server_counters.messages_in - before, MESSAGES);
    end_server();
}

/* --- invalid responses from a server ------------------------------------------------------------------------------ */

static struct grpc_channel *channel;
static bool channel_closed;
static unsigned ends, messages;
static enum lapse_code end_code;
static char end_text[LAPSE_ERROR_MESSAGE_SIZE];
static bool end_sent;

static void on_channel_close(struct grpc_channel *closed, const struct lapse_error *reason)
{
    (void)closed;
    why = *reason;
    channel_closed = true;
}

static void on_message(struct grpc_request *request, struct slice message)
{
    (void)request, (void)message;
    messages++;
}

static void on_end(struct grpc_request *request, enum lapse_code code, const char *text, bool sent)
{
    (void)request;
    ends++;
    end_code = code;
    end_sent = sent;
    (void)snprintf(end_text, sizeof end_text, "%s", text);
}

/* Starts a client with one call in progress (stream 1). */
static void begin_client(void)
{
    static const struct grpc_channel_handler handler = {.on_close = on_channel_close};
    static const struct grpc_request_handler recorder = {on_message, on_end, NULL};
    struct stream *a = NULL, *b = NULL;
    CHECK(uv_loop_init(&loop) == 0);
    stream_pair(&loop, &nobody, &nobody, 0, &a, &b);
    channel = grpc_channel_new(&loop, a, &(struct grpc_channel_options){.authority = "x"}, &handler, NULL);
    raw_begin(&raw, b, true);
    while (!raw.open || !grpc_channel_is_ready(channel))
        run_loop();
    raw_frame(&raw, F_SETTINGS, 0, 0, NULL, 0);
    expect(lapse_is_ok(grpc_channel_call(channel, ECHO_UNARY, NULL, slice_str("x"), false, -1, &recorder, NULL, NULL)));
    while (raw.ends == 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
}

static void expect_end(enum lapse_code code)
{
    while (ends == 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
    expect_eq(end_code, code, "%s: %s", lapse_code_name(end_code), end_text);
    if (!channel_closed)
        grpc_channel_close(channel);
    CHECK(uv_run(&loop, UV_RUN_DEFAULT) == 0);
    expect_eq(ends, 1);
    expect_eq(uv_loop_close(&loop), 0);
    raw_end(&raw);
}

#define ANSWER_FIELDS ":status", "200", "content-type", "application/grpc"
static const char *const answer_fields[] = {ANSWER_FIELDS, NULL};
static const char *const ok_fields[] = {"grpc-status", "0", NULL};

static void send_response(const char *const *headers, const char *message, const char *const *trailers)
{
    raw_headers(&raw, END_HEADERS, 1, headers);
    if (message != NULL)
        raw_message(&raw, 0, 1, 0, (uint32_t)strlen(message), message);
    raw_headers(&raw, END_HEADERS | END_STREAM, 1, trailers);
}

Test(grpc_hostile_server, a_plain_handwritten_response_works)
{
    begin_client();
    expect(has_response_header(":method: POST\n") && has_response_header("te: trailers\n") &&
               has_response_header(":path: " ECHO_UNARY "\n"),
           "%s", raw.headers);
    send_response(answer_fields, "x", ok_fields);
    expect_end(LAPSE_OK);
    expect_eq(messages, 1);
}

Test(grpc_hostile_server, http_errors_are_mapped)
{
    const char *const fields[] = {":status", "503", "content-type", "text/html", NULL};
    begin_client();
    raw_headers(&raw, END_HEADERS | END_STREAM, 1, fields);
    expect_end(LAPSE_UNAVAILABLE);
}

Test(grpc_hostile_server, a_web_page_is_not_a_response)
{
    const char *const fields[] = {":status", "200", "content-type", "text/html", NULL};
    begin_client();
    raw_headers(&raw, END_HEADERS | END_STREAM, 1, fields);
    expect_end(LAPSE_UNKNOWN);
}

Test(grpc_hostile_server, a_response_without_a_status_is_unknown)
{
    begin_client();
    raw_headers(&raw, END_HEADERS, 1, answer_fields);
    raw_message(&raw, END_STREAM, 1, 0, 1, "x");
    expect_end(LAPSE_UNKNOWN);
}

Test(grpc_hostile_server, a_malformed_status_is_unknown)
{
    const char *const trailers[] = {"grpc-status", "17", NULL};
    begin_client();
    send_response(answer_fields, "x", trailers);
    expect_end(LAPSE_UNKNOWN);
}

Test(grpc_hostile_server, an_ok_inside_of_a_message_is_an_error)
{
    begin_client();
    raw_headers(&raw, END_HEADERS, 1, answer_fields);
    raw_message(&raw, 0, 1, 0, 10, "half");
    raw_headers(&raw, END_HEADERS | END_STREAM, 1, ok_fields);
    expect_end(LAPSE_INTERNAL);
}

Test(grpc_hostile_server, an_oversized_message_is_rejected_by_its_prefix)
{
    begin_client();
    raw_headers(&raw, END_HEADERS, 1, answer_fields);
    raw_message(&raw, 0, 1, 0, UINT32_MAX, "");
    expect_end(LAPSE_RESOURCE_EXHAUSTED);
}

Test(grpc_hostile_server, a_compressed_message_is_refused)
{
    begin_client();
    raw_headers(&raw, END_HEADERS, 1, answer_fields);
    raw_message(&raw, 0, 1, 1, 1, "x");
    expect_end(LAPSE_INTERNAL);
}

Test(grpc_hostile_server, a_refused_stream_was_not_sent)
{
    begin_client();
    raw_frame(&raw, F_RST_STREAM, 0, 1, "\0\0\0\7", 4);
    expect_end(LAPSE_UNAVAILABLE);
    expect_not(end_sent);
}

Test(grpc_hostile_server, a_reset_stream_has_an_unknown_outcome)
{
    begin_client();
    raw_frame(&raw, F_RST_STREAM, 0, 1, "\0\0\0\10", 4);
    expect_end(LAPSE_CANCELLED);
    expect(end_sent);
}

Test(grpc_hostile_server, a_goaway_below_the_call_refuses_it)
{
    begin_client();
    raw_frame(&raw, F_GOAWAY, 0, 0, "\0\0\0\0\0\0\0\0", 8);
    expect_end(LAPSE_UNAVAILABLE);
    expect_not(end_sent);
}

Test(grpc_hostile_server, a_flood_of_informational_responses_is_stopped)
{
    const char *const fields[] = {":status", "103", NULL};
    begin_client();
    for (unsigned i = 0; i < 100000 && !channel_closed; i++) {
        raw_headers(&raw, END_HEADERS, 1, fields);
        if (i % 50 == 0)
            run_loop();
    }
    wait_until_read();
    expect(ends > 0, "nothing stopped the flood");
    expect_end(LAPSE_UNAVAILABLE);
    expect_eq(why.code, LAPSE_RESOURCE_EXHAUSTED);
}

Test(grpc_hostile_server, a_server_that_floods_a_client_is_disconnected)
{
    begin_client();
    for (unsigned i = 0; i < 100000 && !channel_closed; i++) {
        send_ping(i);
        if (i % 50 == 0)
            run_loop();
    }
    wait_until_read();
    expect(ends > 0, "nothing stopped the flood");
    expect_end(LAPSE_UNAVAILABLE);
    expect_eq(why.code, LAPSE_RESOURCE_EXHAUSTED);
}
