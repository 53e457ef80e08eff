/* Bytes, the wire format, log lines, results, SPIFFE IDs, and stream pairs. */
#include <ctype.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/async_notify.h"
#include "base/bytes.h"
#include "base/check.h"
#include "base/fair_queue.h"
#include "base/limits.h"
#include "base/liveness.h"
#include "base/log_queue.h"
#include "base/text.h"
#include "base/random.h"
#include "base/sha256.h"
#include "base/thread.h"
#include "base/wire.h"
#include "net/tls/tls.h"
#include "tests/support/stream_pair.h"
#include "tests/unit/unit.h"

/* --- result ------------------------------------------------------------------------------------------------------- */

Test(result, a_long_message_is_truncated_at_a_character_boundary)
{
    struct lapse_error error;
    char text[LAPSE_ERROR_MESSAGE_SIZE + 10];
    memset(text, 'a', sizeof text);
    /* A three-byte character crosses the limit: 318 bytes precede it, and only one more byte fits. */
    memcpy(text + LAPSE_ERROR_MESSAGE_SIZE - 2, "\xE2\x82\xAC", 4);
    expect_eq(lapse_fail(&error, LAPSE_NOT_FOUND, "%s", text).code, LAPSE_NOT_FOUND);
    expect_eq(error.code, LAPSE_NOT_FOUND);
    expect_eq(strlen(error.message), LAPSE_ERROR_MESSAGE_SIZE - 2);
    expect(slice_is_text(slice_str(error.message), false));
}

Test(result, codes_have_the_grpc_names)
{
    expect_str_eq(lapse_code_name(LAPSE_OK), "OK");
    expect_str_eq(lapse_code_name(LAPSE_UNAUTHENTICATED), "UNAUTHENTICATED");
    expect_str_eq(lapse_code_name((enum lapse_code)99), "UNKNOWN");
    expect_eq(lapse_fail(NULL, LAPSE_ABORTED, "no place for it").code, LAPSE_ABORTED);
}

/* --- bytes -------------------------------------------------------------------------------------------------------- */

Test(bytes, slices_compare_like_strings)
{
    expect_lt(slice_compare(slice_str("a"), slice_str("ab")), 0);
    expect_gt(slice_compare(slice_str("b"), slice_str("ab")), 0);
    expect_eq(slice_compare(slice_of(NULL, 0), slice_str("")), 0);
    expect(slice_equal(slice_of(NULL, 0), slice_str("")));
}

Test(bytes, a_string_that_does_not_fit_is_not_copied)
{
    char out[4] = "xyz";
    expect_not(slice_to_cstr(slice_str("abcd"), out, sizeof out));
    expect_str_eq(out, "xyz");
    expect(slice_to_cstr(slice_str("abc"), out, sizeof out));
    expect_str_eq(out, "abc");
}

static bool is_text(const char *bytes)
{
    return slice_is_text(slice_str(bytes), false);
}

Test(bytes, an_append_that_does_not_fit_is_truncated_and_reported)
{
    char text[] = "ab\0xxxxxx"; /* Only the first 6 bytes are the buffer. */
    expect(cstr_append(text, 6, "%d", 1));
    expect_str_eq(text, "ab1");
    expect(cstr_append(text, 6, "%s", "cd"), "the text fits exactly");
    expect(cstr_append(text, 6, "%s", ""));
    expect_not(cstr_append(text, 6, "e"));
    expect_str_eq(text, "ab1cd");
    text[2] = '\0';
    expect_not(cstr_append(text, 6, "%s", "wxyz"));
    expect_arr_eq(text, "abwxy\0xxx", sizeof text);
}

Test(bytes, only_hexadecimal_digits_have_a_value)
{
    for (int c = 0; c <= UINT8_MAX; c++) {
        const int expected = isxdigit(c) ? (int)strtol((char[]){(char)c, '\0'}, NULL, 16) : -1;
        expect_eq(hex_digit_value((uint8_t)c), expected, "for byte %d", c);
    }
}

Test(bytes, only_well_formed_utf8_without_controls_is_text)
{
    expect(is_text("gr\xC3\xBC\xC3\x9F \xE2\x82\xAC \xF0\x9F\x94\x91"));
    expect_not(is_text("line\nbreak"));
    expect(slice_is_text(slice_str("line\n\tbreak"), true));
    expect_not(slice_is_text(slice_str("carriage\rreturn"), true));
    expect_not(slice_is_text(slice_of("a\0b", 3), true));
    expect_not(is_text("\xC0\xAF"), "overlong");
    expect_not(is_text("\xE0\x80\xAF"), "overlong");
    expect_not(is_text("\xED\xA0\x80"), "surrogate");
    expect_not(is_text("\xF4\x90\x80\x80"), "past U+10FFFF");
    expect_not(is_text("\x80"), "continuation alone");
    expect_not(is_text("\xE2\x82"), "cut off");
    expect_not(is_text("\xC2\x9B"), "a C1 control");
    expect_not(is_text("\x7F"));
}

Test(bytes, a_buffer_never_exceeds_its_limit)
{
    struct buf buf;
    buf_init(&buf, 100);
    expect(lapse_is_ok(buf_append(&buf, "0123456789", 10)));
    expect_eq(buf_reserve(&buf, SIZE_MAX).code, LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(buf_reserve(&buf, 91).code, LAPSE_RESOURCE_EXHAUSTED);
    expect(lapse_is_ok(buf_reserve(&buf, 90)));
    expect_eq(buf.capacity, 100);
    buf_consume(&buf, 4);
    expect(slice_equal(buf_slice(&buf), slice_str("456789")));
    expect(lapse_is_ok(buf_printf(&buf, "-%d-", 42)));
    expect(slice_equal(buf_slice(&buf), slice_str("456789-42-")));
    buf_free(&buf);
    expect(lapse_is_ok(buf_append(&buf, "again", 5)));
    buf_free(&buf);
}

/* --- wire --------------------------------------------------------------------------------------------------------- */

Test(wire, written_fields_are_read_back)
{
    struct buf out;
    struct wire_field field;
    buf_init(&out, 1000);
    struct wire_writer writer = wire_writer(&out);
    wire_put_uint(&writer, 1, UINT64_MAX);
    wire_put_uint(&writer, 2, 0);
    size_t mark = wire_begin(&writer, 3);
    wire_put_fixed64(&writer, 1, 0x0102030405060708u);
    wire_put_bytes(&writer, 536870911, slice_str("x"));
    wire_end(&writer, mark);
    expect_not(writer.failed);

    struct wire_reader reader = wire_reader(buf_slice(&out));
    expect(wire_next(&reader, &field));
    expect(field.number == 1 && field.type == WIRE_VARINT && field.value == UINT64_MAX);
    expect(wire_next(&reader, &field));
    expect(field.number == 3 && field.type == WIRE_BYTES, "zero is left out");
    struct wire_reader nested = wire_reader(field.bytes);
    expect(wire_next(&nested, &field));
    expect_eq(field.value, 0x0102030405060708u);
    expect(wire_next(&nested, &field));
    expect(field.number == 536870911 && slice_equal(field.bytes, slice_str("x")));
    expect(!wire_next(&nested, &field) && !nested.failed);
    expect(!wire_next(&reader, &field) && !reader.failed);
    buf_free(&out);
}

static bool is_malformed(const void *bytes, size_t len)
{
    struct wire_field field;
    struct wire_reader reader = wire_reader(slice_of(bytes, len));
    while (wire_next(&reader, &field))
        ;
    return reader.failed;
}

Test(wire, malformed_input_is_refused)
{
    expect(is_malformed("\x08", 1), "a tag without its value");
    expect(is_malformed("\x0A\x05"
                        "abc",
                        5),
           "fewer bytes than announced");
    expect(is_malformed("\x0A\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\x01", 11), "a length of 2^64 - 1");
    expect(is_malformed("\x08\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\x02", 11), "a varint of 65 bits");
    expect(is_malformed("\x00\x01", 2), "field 0");
    expect(is_malformed("\x0B", 1), "a group");
    expect(is_malformed("\x09\1\2\3\4\5\6\7", 8), "a short fixed64");
    expect_not(is_malformed("\x08\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\x01", 11));
}

Test(wire, a_full_buffer_fails_the_whole_message)
{
    struct buf out;
    buf_init(&out, 10);
    struct wire_writer writer = wire_writer(&out);
    wire_put_bytes(&writer, 1, slice_str("0123456789"));
    wire_put_uint(&writer, 2, 1);
    expect(writer.failed);
    buf_free(&out);
}

/* --- text --------------------------------------------------------------------------------------------------------- */

static const char *escape_text(const char *raw)
{
    static char all[256];
    struct slice rest = slice_str(raw);
    all[0] = '\0';
    while (rest.len > 0) {
        char one[TEXT_ESCAPED_SIZE];
        (void)text_escape_next(&rest, one);
        strcat(all, one);
    }
    return all;
}

Test(text, invisible_and_bidi_characters_are_shown_as_code_points)
{
    expect_str_eq(escape_text("gr\u00fcn \U0001F512"), "gr\u00fcn \U0001F512");
    expect_str_eq(escape_text("a\u202eb\u2066c\u200bd\ufeffe"), "a<U+202E>b<U+2066>c<U+200B>d<U+FEFF>e");
    expect_str_eq(escape_text("\x1b[2J\xC2\x9B\x7f"), "<U+001B>[2J<U+009B><U+007F>");
    expect_str_eq(escape_text("\U000E0041\xff"), "<U+E0041><0xFF>");
}

Test(text, whitespace_only_strings_are_blank)
{
    static const char *const blank[] = {"",       "   ",          "\t\n",          "\u00a0\u2003\u3000",
                                        "\u200b", "\u2800\u3164", "\u200d \ufe0f", "\U000E0041"};
    for (size_t i = 0; i < ARRAY_LEN(blank); i++) {
        expect(text_is_blank(slice_str(blank[i])), "%zu", i);
        expect_eq(text_length(slice_str(blank[i])), 0, "%zu", i);
    }
    expect_not(text_is_blank(slice_str("  .")));
    expect_eq(text_length(slice_str("  a \u200b  b\u200b ")), 3);
    expect_eq(text_length(slice_str("\u00e9\u00e9")), 2);
}

/* --- log ---------------------------------------------------------------------------------------------------------- */

/* Closes the pipe and returns everything that was written to it. */
static const char *read_log(int ends[2])
{
    static char lines[16384];
    (void)close(ends[1]);
    ssize_t n = read(ends[0], lines, sizeof lines - 1);
    (void)close(ends[0]);
    expect_gt(n, 0);
    lines[n] = '\0';
    return lines;
}

/* Logs `value` in the given format and returns the line. */
static const char *log_value(enum log_format format, const char *message, struct slice value)
{
    int ends[2];
    expect_eq(pipe(ends), 0);
    log_setup(LOG_INFO, format, ends[1]);
    log_info(message, LOG_SLICE("value", value), LOG_I64("n", -7));
    log_debug("not written", LOG_U64("n", 1));
    return read_log(ends);
}

Test(log, a_value_cannot_forge_a_line)
{
    struct slice evil = slice_str("x\n2026-01-01T00:00:00.000Z ERROR forged\" a=\\b");
    const char *line = log_value(LOG_TEXT, "event", evil);
    expect_eq(strchr(line, '\n'), line + strlen(line) - 1, "%s", line);
    expect_not_null(
        strstr(line, " INFO  event value=\"x<U+000A>2026-01-01T00:00:00.000Z ERROR forged\\\" a=\\\\b\" n=-7"), "%s",
        line);
    line = log_value(LOG_JSON, "event", evil);
    expect_eq(strchr(line, '\n'), line + strlen(line) - 1, "%s", line);
    expect_not_null(
        strstr(line, "\"value\":\"x<U+000A>2026-01-01T00:00:00.000Z ERROR forged\\\" a=\\\\b\",\"n\":-7}\n"), "%s",
        line);
}

Test(log, a_huge_value_is_truncated_and_the_json_stays_valid)
{
    static char huge[20000];
    memset(huge, '"', sizeof huge);
    const char *line = log_value(LOG_JSON, "event", slice_of(huge, sizeof huge));
    size_t len = strlen(line);
    expect_lt(len, 8200);
    expect_str_eq(line + len - 2, "}\n");
}

Test(log, plain_values_are_bare_in_text)
{
    expect_not_null(strstr(log_value(LOG_TEXT, "event", slice_str("plain")), "event value=plain n=-7\n"));
    expect_not_null(strstr(log_value(LOG_TEXT, "event", slice_str("")), "event value=\"\" n=-7\n"));
}

/* Sets JOURNAL_STREAM as systemd does for a service whose output goes to the journal. */
static void name_journal(int fd)
{
    char stream[64];
    struct stat status;
    expect_eq(fstat(fd, &status), 0);
    (void)snprintf(stream, sizeof stream, "%ju:%ju", (uintmax_t)status.st_dev, (uintmax_t)status.st_ino);
    expect_eq(setenv("JOURNAL_STREAM", stream, 1), 0);
}

Test(log, the_journal_gets_priorities_and_no_time)
{
    int ends[2];
    expect_eq(pipe(ends), 0);
    name_journal(ends[1]);
    log_setup(LOG_DEBUG, LOG_TEXT, ends[1]);
    log_debug("one");
    log_info("two");
    log_warn("three", LOG_U64("n", 3));
    log_error("four");
    expect_str_eq(read_log(ends), "<7>DEBUG one\n<6>INFO  two\n<4>WARN  three n=3\n<3>ERROR four\n");
}

Test(log, redirected_service_output_has_timestamps)
{
    int journal[2], ends[2];
    expect(pipe(journal) == 0 && pipe(ends) == 0);
    name_journal(journal[1]);
    log_setup(LOG_INFO, LOG_TEXT, ends[1]);
    log_info("one");
    const char *line = read_log(ends);
    expect(line[0] == '2' && strstr(line, "Z INFO  one\n") != NULL, "%s", line);
}

static void *log_a_hundred(void *arg)
{
    for (uint64_t i = 0; i < 100; i++)
        log_write_batched(LOG_INFO, arg, (const struct log_field[]){LOG_U64("i", i), LOG_END});
    return NULL;
}

Test(log, queued_lines_are_all_written_intact)
{
    pthread_t threads[2];
    int ends[2], n = 0;
    expect_eq(pipe(ends), 0);
    log_setup(LOG_INFO, LOG_TEXT, ends[1]);
    log_queue_start();
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        expect_eq(pthread_create(&threads[i], NULL, log_a_hundred, i == 0 ? "call" : "other call"), 0);
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        expect_eq(pthread_join(threads[i], NULL), 0);
    log_queue_wait(UINT32_MAX);
    for (const char *line = read_log(ends); *line != '\0'; line = strchr(line, '\n') + 1)
        n += strstr(line, "call i=") != NULL && strchr(line, '\n') != NULL;
    expect_eq(n, 200);
}

/* Reads `fd` until `last` has arrived, and returns all text. The caller frees it. */
static char *read_until(int fd, const char *last)
{
    const size_t size = 4 * LIMIT_LOG_QUEUE_BYTES;
    char *text = mem_calloc(1, size);
    for (size_t len = 0; strstr(text, last) == NULL;) {
        ssize_t n = read(fd, text + len, size - 1 - len);
        expect_gt(n, 0);
        len += (size_t)n;
    }
    return text;
}

Test(log, G8_a_stalled_reader_blocks_no_caller_and_loses_only_counted_lines)
{
    static char padding[1000];
    const uint64_t n_logged = 3 * LIMIT_LOG_QUEUE_BYTES / sizeof padding;
    uint64_t n_read = 0, n_reported = 0;
    int ends[2];
    memset(padding, 'x', sizeof padding - 1);
    expect_eq(pipe(ends), 0);
    expect_eq(fcntl(ends[1], F_SETFL, O_NONBLOCK), 0); /* A full non-blocking pipe must not lose lines either. */
    log_setup(LOG_INFO, LOG_TEXT, ends[1]);
    log_queue_start();
    for (uint64_t i = 0; i < n_logged; i++)
        log_info("call", LOG_STR("padding", padding));
    const uint64_t n_dropped = log_queue_dropped();
    expect_gt(n_dropped, 0);
    log_error("reserved", LOG_STR("padding", padding));
    fprintf(stderr, "from a library\n");
    log_queue_wait(1);

    char *text = read_until(ends[0], "from a library\n");
    expect_not_null(strstr(text, "ERROR reserved"));
    log_warn("last");
    char *rest = read_until(ends[0], "last\n");
    for (size_t i = 0; i < 2; i++)
        for (char *next = NULL, *line = strtok_r(i == 0 ? text : rest, "\n", &next); line != NULL;
             line = strtok_r(NULL, "\n", &next)) {
            n_read += strstr(line, "INFO  call") != NULL && strstr(line, padding) != NULL;
            if (strstr(line, "lines were dropped") != NULL)
                n_reported += strtoull(strchr(line, '=') + 1, NULL, 10);
        }
    expect_eq(n_read + n_dropped, n_logged);
    expect_eq(n_reported, n_dropped);
    free(text);
    free(rest);
}

static void *record_one_iteration(void *arg)
{
    liveness_record("edge", *(const int64_t *)arg);
    return NULL;
}

Test(liveness, one_stalled_loop_fails_the_check_until_it_runs_again)
{
    char line[LIVENESS_LINE_SIZE];
    pthread_t thread;
    int64_t edge_ms = 5000;
    expect(liveness_check(1000, line));
    liveness_record("core", 1000);
    expect_eq(pthread_create(&thread, NULL, record_one_iteration, &edge_ms), 0);
    expect_eq(pthread_join(thread, NULL), 0);
    expect(liveness_check(1000 + LIVENESS_TIMEOUT_MS - 1, line));
    expect_not(liveness_check(1000 + LIVENESS_TIMEOUT_MS, line));
    expect_not_null(strstr(line, "the core event loop"), "%s", line);
    liveness_record("core", 1000 + LIVENESS_TIMEOUT_MS);
    expect(liveness_check(1000 + LIVENESS_TIMEOUT_MS, line));
    expect_not(liveness_check(5000 + LIVENESS_TIMEOUT_MS, line));
    expect_not_null(strstr(line, "the edge event loop"), "%s", line);
}

/* --- SPIFFE IDs --------------------------------------------------------------------------------------------------- */

static bool is_spiffe_id(const char *text)
{
    struct slice domain, path;
    return lapse_is_ok(spiffe_id_parse(slice_str(text), &domain, &path, NULL));
}

Test(spiffe, a_valid_id_is_parsed)
{
    struct slice domain, path;
    expect(lapse_is_ok(spiffe_id_parse(slice_str("spiffe://example.org/lapse/node/1"), &domain, &path, NULL)));
    expect(slice_equal(domain, slice_str("example.org")));
    expect(slice_equal(path, slice_str("lapse/node/1")));
    expect(is_spiffe_id("spiffe://a/B..c/_-.x"));
}

Test(spiffe, invalid_ids_are_rejected)
{
    static const char *const bad[] = {"",
                                      "spiffe:",
                                      "spiffe://",
                                      "spiffe:///x",
                                      "spiffe://example.org",
                                      "spiffe://example.org/",
                                      "SPIFFE://example.org/x",
                                      "spiffe://Example.org/x",
                                      "spiffe://example.org:443/x",
                                      "spiffe://user@example.org/x",
                                      "spiffe://example.org//x",
                                      "spiffe://example.org/x/",
                                      "spiffe://example.org/./x",
                                      "spiffe://example.org/x/..",
                                      "spiffe://example.org/x?y",
                                      "spiffe://example.org/x#y",
                                      "spiffe://example.org/%61",
                                      "spiffe://example.org/gr\xC3\xBC",
                                      "https://example.org/x",
                                      "spiffe://example.org/a b",
                                      "spiffe://example.org/a*"};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        expect_not(is_spiffe_id(bad[i]), "%s", bad[i]);
    expect_not(
        lapse_is_ok(spiffe_id_parse(slice_of("spiffe://a/b\0c", 14), &(struct slice){0}, &(struct slice){0}, NULL)));
}

Test(spiffe, the_length_of_an_id_is_limited)
{
    char text[LIMIT_PRINCIPAL + 2];
    memset(text, 'a', sizeof text);
    memcpy(text, "spiffe://a/", 11);
    text[LIMIT_PRINCIPAL] = '\0';
    expect(is_spiffe_id(text));
    text[LIMIT_PRINCIPAL] = 'a';
    text[LIMIT_PRINCIPAL + 1] = '\0';
    expect_not(is_spiffe_id(text));
}

/* --- stream pairs ------------------------------------------------------------------------------------------------- */

struct end {
    struct stream *stream;
    unsigned opened, closed, calls, drains;
    size_t received, longest;
    enum lapse_code why;
    char principal[32];
};

static void pair_open(struct stream *stream, const struct stream_peer *peer)
{
    struct end *end = stream->owner;
    end->opened++;
    expect(slice_to_cstr(slice_str(peer->principal), end->principal, sizeof end->principal));
}

static void pair_data(struct stream *stream, struct slice bytes)
{
    struct end *end = stream->owner;
    end->calls++;
    end->received += bytes.len;
    end->longest = bytes.len > end->longest ? bytes.len : end->longest;
}

static void pair_drain(struct stream *stream)
{
    ((struct end *)stream->owner)->drains++;
}

static void pair_close(struct stream *stream, const struct lapse_error *why)
{
    struct end *end = stream->owner;
    end->closed++;
    end->why = why->code;
}

static uv_loop_t loop;
static struct end a, b;

static void make_pair(size_t chunk)
{
    struct stream_handler handler = {pair_open, pair_data, pair_drain, pair_close};
    struct stream_peer peer_a = {.principal = "a"}, peer_b = {.principal = "b"};
    expect_eq(uv_loop_init(&loop), 0);
    stream_pair(&loop, &peer_a, &peer_b, chunk, &a.stream, &b.stream);
    stream_set_handler(a.stream, handler, &a);
    stream_set_handler(b.stream, handler, &b);
    expect_eq(stream_write(a.stream, slice_str("early")).code, LAPSE_FAILED_PRECONDITION);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    expect(a.opened == 1 && b.opened == 1);
}

static void finish_pair(void)
{
    expect_eq(uv_run(&loop, UV_RUN_DEFAULT), 0);
    expect(a.closed == 1 && b.closed == 1);
    expect_eq(uv_loop_close(&loop), 0);
}

Test(stream_pair, bytes_arrive_in_chunks_and_an_orderly_close_comes_after_them)
{
    make_pair(7);
    expect_str_eq(a.principal, "b");
    expect_str_eq(b.principal, "a");
    expect(lapse_is_ok(stream_write(a.stream, slice_str("0123456789"))));
    expect_eq(b.calls, 0, "never on the writer's stack");
    stream_close(a.stream, NULL);
    stream_close(a.stream, NULL);
    finish_pair();
    expect(b.received == 10 && b.calls == 2 && b.longest == 7);
    expect(a.why == LAPSE_OK && b.why == LAPSE_UNAVAILABLE);
}

Test(stream_pair, an_error_close_drops_what_was_not_delivered)
{
    struct lapse_error why = {LAPSE_ABORTED, ""};
    make_pair(0);
    expect(lapse_is_ok(stream_write(a.stream, slice_str("0123456789"))));
    stream_close(a.stream, &why);
    finish_pair();
    expect_eq(b.received, 0);
    expect_eq(a.why, LAPSE_ABORTED);
}

Test(stream_pair, a_paused_side_applies_backpressure_until_it_resumes)
{
    static uint8_t block[LIMIT_STREAM_SEND / 2 + 1];
    make_pair(0);
    stream_pause_reading(b.stream, true);
    expect(lapse_is_ok(stream_write(a.stream, slice_of(block, sizeof block))));
    expect_eq(stream_write(a.stream, slice_of(block, sizeof block)).code, LAPSE_RESOURCE_EXHAUSTED);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    expect(b.received == 0 && a.drains == 0 && stream_pending(a.stream) == sizeof block);
    stream_pause_reading(b.stream, false);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    expect(b.received == sizeof block && a.drains == 1 && stream_pending(a.stream) == 0);
    stream_close(b.stream, NULL);
    finish_pair();
}

/* --- random ------------------------------------------------------------------------------------------------------- */

#define IDS 1000

static int compare_ids(const void *left, const void *right)
{
    return memcmp(left, right, 16);
}

Test(random, no_random_bytes_are_returned_twice)
{
    static uint8_t ids[IDS][16];
    for (int i = 0; i < IDS; i++)
        random_bytes(ids[i], sizeof ids[i]);
    /* The random pool zeroes the bytes that it has returned, so too many zeros would show that two IDs overlap. */
    int zeros = 0;
    for (int i = 0; i < IDS; i++)
        zeros += (ids[i][0] == 0) + (ids[i][15] == 0);
    expect_lt(zeros, IDS / 20);
    qsort(ids, IDS, sizeof ids[0], compare_ids);
    for (int i = 1; i < IDS; i++)
        expect(memcmp(ids[i - 1], ids[i], sizeof ids[i]) != 0);
}

static void *draw_one(void *out)
{
    random_bytes(out, 16);
    return NULL;
}

Test(random, each_thread_has_its_own_pool)
{
    uint8_t ids[2][16];
    for (int i = 0; i < 2; i++) {
        pthread_t thread;
        expect_eq(pthread_create(&thread, NULL, draw_one, ids[i]), 0);
        expect_eq(pthread_join(thread, NULL), 0);
    }
    expect(memcmp(ids[0], ids[1], sizeof ids[0]) != 0);
}

Test(random, a_child_process_does_not_repeat_the_bytes_of_its_parent)
{
    uint8_t ours[64], theirs[64];
    int ends[2];
    /* Fills the random pool before the fork, so that parent and child inherit the same unused bytes. */
    random_bytes(ours, 16);
    expect_eq(pipe(ends), 0);
    pid_t child = fork();
    expect_geq(child, 0);
    if (child == 0) {
        random_bytes(theirs, sizeof theirs);
        _exit(write(ends[1], theirs, sizeof theirs) == (ssize_t)sizeof theirs ? 0 : 1);
    }
    random_bytes(ours, sizeof ours);
    expect_eq(read(ends[0], theirs, sizeof theirs), (ssize_t)sizeof theirs);
    expect_eq(waitpid(child, NULL, 0), child);
    close(ends[0]);
    close(ends[1]);
    expect(memcmp(ours, theirs, sizeof ours) != 0);
}

/* --- sha256 ------------------------------------------------------------------------------------------------------- */

/* FIPS 180-2, B.1 and B.2. */
Test(sha256, hashes_pieces_as_their_concatenation)
{
    static const uint8_t abc[4] = {0xBA, 0x78, 0x16, 0xBF}, alphabet[4] = {0x24, 0x8D, 0x6A, 0x61};
    const struct slice pieces[] = {slice_str("abcdbcdecdefdefgefghfghighijhijk"), slice_of(NULL, 0),
                                   slice_str("ijkljklmklmnlmnomnopnopq")};
    uint8_t digest[SHA256_BYTES];
    for (int round = 0; round < 2; round++) {
        sha256_of(&(struct slice){(const uint8_t *)"abc", 3}, 1, digest);
        expect_arr_eq(digest, abc, sizeof abc);
        sha256_of(pieces, 3, digest);
        expect_arr_eq(digest, alphabet, sizeof alphabet);
    }
}

/* --- wake --------------------------------------------------------------------------------------------------------- */

#define SENDERS 4
#define SENDINGS 20000

struct woken_loop {
    uv_loop_t loop;
    struct async_notify wake;
    _Atomic(uint32_t) sent;
    bool closed;
};

static void on_woken(struct async_notify *notify)
{
    struct woken_loop *woken = CONTAINER_OF(notify, struct woken_loop, wake);
    /* All earlier sends are visible now. If a wake-up were lost, the loop would never stop. */
    if (atomic_load(&woken->sent) == SENDERS * SENDINGS)
        uv_stop(&woken->loop);
}

static void *send_often(void *arg)
{
    struct woken_loop *woken = arg;
    for (int i = 0; i < SENDINGS; i++) {
        atomic_fetch_add(&woken->sent, 1);
        async_notify_send(&woken->wake);
    }
    return NULL;
}

static void on_wake_closed(struct async_notify *notify)
{
    CONTAINER_OF(notify, struct woken_loop, wake)->closed = true;
}

Test(async_notify, no_notification_is_lost_and_none_arrives_after_the_close)
{
    static struct woken_loop woken;
    pthread_t senders[SENDERS];
    expect_eq(uv_loop_init(&woken.loop), 0);
    expect(async_notify_init(&woken.wake, &woken.loop, on_woken));
    for (int i = 0; i < SENDERS; i++)
        expect_eq(pthread_create(&senders[i], NULL, send_often, &woken), 0);
    expect_neq(uv_run(&woken.loop, UV_RUN_DEFAULT), 0); /* The loop stopped with the handle still open. */
    async_notify_close(&woken.wake, on_wake_closed);
    for (int i = 0; i < SENDERS; i++)
        expect_eq(pthread_join(senders[i], NULL), 0);
    async_notify_send(&woken.wake);
    expect_eq(uv_run(&woken.loop, UV_RUN_DEFAULT), 0);
    expect(woken.closed);
    expect_eq(uv_loop_close(&woken.loop), 0);
}

/* --- threads ------------------------------------------------------------------------------------------------------ */

static void *name_itself(void *arg)
{
    char path[64];
    thread_set_name("a-name-that-is-too-long");
    (void)snprintf(path, sizeof path, "/proc/self/task/%d/comm", (int)gettid());
    FILE *file = fopen(path, "re");
    CHECK(file != NULL && fgets(arg, 32, file) != NULL && fclose(file) == 0);
    return NULL;
}

Test(thread, the_kernel_shows_the_truncated_thread_name)
{
    pthread_t thread;
    char name[32] = "";
    expect_eq(pthread_create(&thread, NULL, name_itself, name), 0);
    expect_eq(pthread_join(thread, NULL), 0);
    expect_str_eq(name, "a-name-that-is-\n");
}

/* --- fair queue --------------------------------------------------------------------------------------------------- */

Test(fair_queue, owners_are_served_in_round_robin_order_regardless_of_their_entry_count)
{
    struct fair_queue queue;
    struct fair_entry greedy[5] = {0}, modest = {0}, late = {0};
    fair_queue_init(&queue);
    for (size_t i = 0; i < ARRAY_LEN(greedy); i++)
        fair_queue_put(&queue, 1, &greedy[i]);
    fair_queue_put(&queue, 2, &modest);
    expect_eq(fair_queue_take(&queue), &greedy[0]);
    expect_eq(fair_queue_take(&queue), &modest);
    expect_eq(fair_queue_take(&queue), &greedy[1]);
    fair_queue_put(&queue, 3, &late);
    fair_queue_remove(&queue, &greedy[3]);
    fair_queue_remove(&queue, &greedy[3]);
    expect_eq(fair_queue_take(&queue), &greedy[2]);
    expect_eq(fair_queue_take(&queue), &late);
    expect_eq(fair_queue_take(&queue), &greedy[4]);
    expect(fair_queue_is_empty(&queue));
}

Test(fair_queue, owners_in_one_hash_bucket_are_scheduled_separately)
{
    struct fair_queue queue;
    struct fair_entry greedy[3] = {0}, modest = {0};
    fair_queue_init(&queue);
    for (size_t i = 0; i < ARRAY_LEN(greedy); i++)
        fair_queue_put(&queue, 1, &greedy[i]);
    fair_queue_put(&queue, 1 + FAIR_BUCKETS, &modest);
    fair_queue_remove(&queue, &greedy[0]); /* Removing an entry does not change its owner's position in the queue. */
    expect_eq(fair_queue_take(&queue), &greedy[1]);
    expect_eq(fair_queue_take(&queue), &modest);
    expect_eq(fair_queue_take(&queue), &greedy[2]);
    expect(fair_queue_is_empty(&queue));
}

Test(fair_queue, an_owner_has_a_stable_identity)
{
    expect_eq(fair_queue_owner(slice_str("user:dev1")), fair_queue_owner(slice_str("user:dev1")));
    expect_neq(fair_queue_owner(slice_str("user:dev1")), fair_queue_owner(slice_str("user:dev2")));
}

struct tagged_union {
    int tag;
    union {
        char small;
        char large[256];
    };
};

__attribute__((noinline)) static void initialize_small_member(struct tagged_union *value)
{
    *value = (struct tagged_union){.tag = 1, .small = 0};
}

/* C does not guarantee this behaviour, and GCC 15 and later need an option for it, which meson.build sets. */
Test(compiler, an_initializer_zeroes_the_rest_of_a_union)
{
    struct tagged_union value;
    memset(&value, 0xff, sizeof value);
    initialize_small_member(&value);
    for (size_t i = 0; i < sizeof value.large; i++)
        expect_eq(value.large[i], 0, "byte %zu", i);
}
