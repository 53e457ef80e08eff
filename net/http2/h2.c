/* This file bounds the work that a hostile peer can cause at the HTTP/2 layer. Frames that carry no message (PING,
 * SETTINGS, PRIORITY, WINDOW_UPDATE, empty DATA, unknown types) are charged to one budget, and stream resets to
 * another. Header bytes are counted as they arrive and as they are decompressed. A header block that is merely large
 * fails only its own call, because a proxy sends the calls of many users over one connection. nghttp2 itself bounds
 * unread acknowledgements and streams.
 *
 * Sending DATA refills the frame budget, because a reader's WINDOW_UPDATE frames and bandwidth-probing PINGs grow with
 * the amount that it receives. So does completing a response, because ordinary clients send a few such frames with each
 * call. For example, curl resets each stream after it has received the response. A reset after the response cancels
 * no work, so it is charged to the frame budget. */
#include "net/http2/h2.h"

#include <malloc.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"

/* Output is collected on the stack and passed to the stream in pieces of this size, so an idle connection has no output
 * buffer. */
#define H2_OUTPUT_PIECE (16u * 1024)
/* Output pauses while this many bytes are queued in the stream. It is at least the stream's low-water mark, so that
 * on_drain follows. */
#define H2_OUTPUT_HIGH (256u * 1024)
_Static_assert(H2_OUTPUT_HIGH >= LIMIT_STREAM_LOW_WATER, "output must resume with the stream's on_drain");

/* Input of a connection that takes turns is processed in pieces of at most this size. */
#define H2_INPUT_PIECE 512u

/* Size of the HPACK table for sending. It is small because few header fields are used and each connection has its own
 * table. */
#define H2_DEFLATE_TABLE 1024u
/* Per-field overhead as defined by HPACK (RFC 7541, section 4.1). */
#define H2_HEADER_OVERHEAD 32
/* A header block is a compression bomb if its names and values exceed its encoding by this factor, plus the
 * allowance. */
#define H2_BOMB_FACTOR 8u
#define H2_BOMB_ALLOWANCE (64u * 1024)
/* An encoded header block above this size is a flood, unless `header_bytes_max` is even larger. */
#define H2_BLOCK_BYTES_MAX (1024u * 1024)
/* Number of frames in one header block that may be less than half full. */
#define H2_SHORT_FRAMES_MAX 9u
/* Number of frames that the peer may send in response to one DATA frame: a WINDOW_UPDATE each for the stream and the
 * connection. */
#define H2_FRAMES_EARNED 2
/* Number of frames that a client may send with each completed call: WINDOW_UPDATE, SETTINGS or PRIORITY, PING and
 * RST_STREAM. */
#define H2_FRAMES_PER_CALL 4

struct h2_output {
    size_t len;
    size_t sent; /* Number of bytes already flushed in this round of output. */
    uint8_t bytes[H2_OUTPUT_PIECE];
};

/* Size of the memory mapping for one nghttp2 session; see the section "Memory" below. */
#define MAPPING_BYTES (20u * 1024)

/* --- Closing ------------------------------------------------------------------------------------------------------ */

void h2_end(struct h2 *h2, uint32_t h2_error, enum lapse_code code, const char *format, ...)
{
    if (h2->state == H2_ENDING || h2->state == H2_DOWN)
        return;
    h2->state = H2_ENDING;
    h2->goaway_due = true;
    h2->goaway_error = h2_error;
    va_list args;
    va_start(args, format);
    char message[LAPSE_ERROR_MESSAGE_SIZE];
    (void)vsnprintf(message, sizeof message, format, args);
    va_end(args);
    if (code != LAPSE_OK)
        (void)lapse_fail(&h2->close_reason, code, "%s", message);
    h2_wake(h2);
}

static void count_refusal(const struct h2 *h2, enum h2_refusal refusal)
{
    if (h2->role->on_refusal != NULL)
        h2->role->on_refusal(refusal);
}

int h2_refuse(struct h2 *h2, enum h2_refusal refusal, const char *what)
{
    if (h2->state == H2_OPEN || h2->state == H2_OPENING) {
        count_refusal(h2, refusal);
        h2_end(h2, NGHTTP2_ENHANCE_YOUR_CALM, LAPSE_RESOURCE_EXHAUSTED, "closed because the peer sent %s", what);
    }
    return NGHTTP2_ERR_CALLBACK_FAILURE;
}

/* --- Budgets ------------------------------------------------------------------------------------------------------ */

bool h2_has_too_many_header_bytes(const struct h2 *h2)
{
    return h2->block.string_bytes + (uint64_t)h2->block.fields * H2_HEADER_OVERHEAD + h2->filter.omitted_bytes >
           h2->header_bytes_max;
}

int h2_count_header(struct h2 *h2, size_t name_len, size_t value_len)
{
    h2->block.string_bytes += (uint32_t)(name_len + value_len);
    h2->block.fields++;
    const bool is_bomb = h2->block.string_bytes > H2_BOMB_ALLOWANCE + H2_BOMB_FACTOR * h2->block.encoded_bytes;
    if (h2->server ? is_bomb : h2_has_too_many_header_bytes(h2))
        return h2_refuse(h2, H2_REFUSED_HEADERS, "too many header bytes");
    return 0;
}

/* Counts a HEADERS or CONTINUATION frame. Returns 0, or the error of h2_refuse. */
static int count_header_frame(struct h2 *h2, uint8_t type, size_t length)
{
    if (type == NGHTTP2_HEADERS)
        memset(&h2->block, 0, sizeof h2->block);
    h2->block.encoded_bytes += (uint32_t)length;
    h2->block.short_frames += length < H2_FRAME_BYTES / 2;
    if (h2->block.short_frames > H2_SHORT_FRAMES_MAX ||
        h2->block.encoded_bytes > max_u64(H2_BLOCK_BYTES_MAX, h2->header_bytes_max))
        return h2_refuse(h2, H2_REFUSED_HEADERS, "too many frames in one header block");
    return 0;
}

int h2_count_frame(struct h2 *h2)
{
    if (h2_budget_take(&h2->frames, h2_now(h2)))
        return 0;
    return h2_refuse(h2, H2_REFUSED_FLOOD, "too many frames that carry no message");
}

static int count_reset(struct h2 *h2)
{
    if (h2_budget_take(&h2->resets, h2_now(h2)))
        return 0;
    return h2_refuse(h2, H2_REFUSED_FLOOD, "or caused too many stream resets");
}

/* Returns true if a frame is exempt from the frame budget. Many clients half-close with an empty DATA frame, which the
 * number of streams bounds. A padded frame is never exempt, because it may contain only padding and gRPC clients do not
 * pad. */
static bool carries_payload(uint8_t type, uint8_t flags, size_t length)
{
    return type == NGHTTP2_DATA && (flags & NGHTTP2_FLAG_PADDED) == 0 &&
           (length > 0 || (flags & NGHTTP2_FLAG_END_STREAM) != 0);
}

static bool takes_turns(const struct h2 *h2)
{
    return h2->server && !h2->is_urgent && h2->stream->turns != NULL;
}

/* Charges a new frame to its budget. Returns 0, or the error of h2_refuse. */
static int charge_frame(struct h2 *h2, uint8_t type, uint8_t flags, size_t length)
{
    if (type == NGHTTP2_HEADERS || type == NGHTTP2_CONTINUATION)
        return count_header_frame(h2, type, length);
    /* on_begin_frame charges RST_STREAM, because its budget depends on the state of the stream. */
    return type == NGHTTP2_RST_STREAM || carries_payload(type, flags, length) ? 0 : h2_count_frame(h2);
}

static int on_begin_frame(nghttp2_session *session, const nghttp2_frame_hd *hd, void *user_data)
{
    struct h2 *h2 = user_data;
    if (hd->type != NGHTTP2_RST_STREAM)
        return 0;
    /* The result is 1 if the response is complete, and -1 if the stream is closed. */
    bool is_call_complete = h2->server && nghttp2_session_get_stream_local_close(session, hd->stream_id) != 0;
    return is_call_complete ? h2_count_frame(h2) : count_reset(h2);
}

/* Resets the stream of an invalid field. Some releases of nghttp2, such as 1.68, would close the connection. */
static int on_invalid_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t name_len,
                             const uint8_t *value, size_t value_len, uint8_t flags, void *user_data)
{
    (void)name, (void)value, (void)flags;
    const int result = h2_count_header(user_data, name_len, value_len);
    return result != 0
               ? result
               : nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id, NGHTTP2_PROTOCOL_ERROR);
}

static int on_frame_send(nghttp2_session *session, const nghttp2_frame *frame, void *user_data)
{
    struct h2 *h2 = user_data;
    h2->role->on_frame_sent(h2, frame);
    if (frame->hd.type == NGHTTP2_DATA)
        h2_budget_earn(&h2->frames, H2_FRAMES_EARNED);
    bool is_message = frame->hd.type == NGHTTP2_DATA || frame->hd.type == NGHTTP2_HEADERS;
    if (h2->server && is_message && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0)
        h2_budget_earn(&h2->frames, H2_FRAMES_PER_CALL);
    /* After an early error response, curl truncates the request body, and nghttp2 therefore resets the stream. */
    if (frame->hd.type == NGHTTP2_RST_STREAM && h2->server)
        (void)(nghttp2_session_get_stream_local_close(session, frame->hd.stream_id) == 1 ? h2_count_frame(h2)
                                                                                         : count_reset(h2));
    /* nghttp2 has detected a protocol violation. */
    if (frame->hd.type == NGHTTP2_GOAWAY && frame->goaway.error_code != NGHTTP2_NO_ERROR && h2->state == H2_OPEN) {
        count_refusal(h2, H2_REFUSED_PROTOCOL);
        (void)lapse_fail(&h2->close_reason, LAPSE_UNAVAILABLE,
                         "closed because the peer violated the HTTP/2 protocol (%s)",
                         nghttp2_http2_strerror(frame->goaway.error_code));
    }
    return 0;
}

/* --- Output ------------------------------------------------------------------------------------------------------- */

static void output_flush(struct h2 *h2)
{
    struct h2_output *output = h2->output;
    if (output->len == 0)
        return;
    lapse_result result = stream_send(h2->stream, slice_of(output->bytes, output->len));
    output->sent += output->len;
    output->len = 0;
    /* Any other error means that the stream is closing, and on_close reports the reason. */
    if (result.code == LAPSE_RESOURCE_EXHAUSTED) {
        (void)lapse_fail(&h2->close_reason, LAPSE_RESOURCE_EXHAUSTED,
                         "closed because the peer does not read its data and the send queue is full");
        stream_close(h2->stream, &h2->close_reason);
    }
}

void h2_put(struct h2 *h2, struct slice bytes)
{
    struct h2_output *output = h2->output;
    CHECK(output != NULL);
    while (bytes.len > 0) {
        if (output->len == sizeof output->bytes)
            output_flush(h2);
        size_t available = sizeof output->bytes - output->len;
        size_t n = bytes.len < available ? bytes.len : available;
        memcpy(output->bytes + output->len, bytes.data, n);
        output->len += n;
        bytes.data += n;
        bytes.len -= n;
    }
}

/* Returns true if the connection has produced its share of output for this loop iteration, so that other connections on
 * the loop can run. */
static bool is_budget_spent(const struct h2 *h2)
{
    return h2->output->sent + h2->output->len >= H2_OUTPUT_HIGH;
}

static bool output_is_full(const struct h2 *h2)
{
    return is_budget_spent(h2) || stream_pending(h2->stream) + h2->output->len >= H2_OUTPUT_HIGH;
}

/* nghttp2 keeps sending DATA frames within one call until the callback returns NGHTTP2_ERR_PAUSE. */
int h2_put_done(const struct h2 *h2)
{
    return output_is_full(h2) ? NGHTTP2_ERR_PAUSE : 0;
}

static void collect_output(struct h2 *h2)
{
    struct h2_output output;
    output.len = output.sent = 0;
    h2->output = &output;
    ssize_t n = 1; /* Becomes 0 when the output is complete or paused. */
    /* No frame may follow a GOAWAY that terminates the session. */
    while (n > 0 && (h2->state != H2_ENDING || nghttp2_session_want_write(h2->session)) && !output_is_full(h2)) {
        const uint8_t *bytes = NULL;
        n = nghttp2_session_mem_send(h2->session, &bytes);
        if (n > 0)
            h2_put(h2, slice_of(bytes, (size_t)n));
    }
    if (n < 0)
        h2_end(h2, NGHTTP2_INTERNAL_ERROR, LAPSE_INTERNAL, "HTTP/2 output failed: %s", nghttp2_strerror((int)n));
    output_flush(h2);
    if (is_budget_spent(h2))
        h2_wake(h2);
    h2->output = NULL;
}

static void report_progress(struct h2 *h2)
{
    if (h2->role->on_progress != NULL)
        h2->role->on_progress(h2);
}

static void run_output_turn(struct turn *turn)
{
    struct h2 *h2 = CONTAINER_OF(turn, struct h2, output_turn);
    CHECK(uv_idle_stop(&h2->deferred) == 0);
    if (h2->state == H2_OPENING)
        return;
    h2->role->on_deferred(h2);
    if (h2->goaway_due) {
        h2->goaway_due = false;
        if (nghttp2_session_terminate_session(h2->session, h2->goaway_error) != 0)
            (void)lapse_fail(&h2->close_reason, LAPSE_INTERNAL, "cannot send GOAWAY");
    }
    collect_output(h2);
    report_progress(h2);
    /* Close the stream once the last stream after a GOAWAY has finished, or once either h2_end or nghttp2 has
     * terminated the session. */
    if ((!nghttp2_session_want_read(h2->session) && !nghttp2_session_want_write(h2->session)) ||
        (h2->state == H2_ENDING && !h2->goaway_due)) {
        h2->state = H2_ENDING;
        h2->goaway_due = false;
        stream_close(h2->stream, NULL);
    }
}

void h2_run_deferred(struct h2 *h2)
{
    if (h2->state == H2_DOWN || (!uv_is_active((uv_handle_t *)&h2->deferred) && !turn_is_waiting(&h2->output_turn)))
        return;
    turns_cancel(h2->stream->turns, &h2->output_turn);
    run_output_turn(&h2->output_turn);
}

static void on_deferred(uv_idle_t *idle)
{
    struct h2 *h2 = CONTAINER_OF(idle, struct h2, deferred);
    if (!takes_turns(h2)) {
        h2_run_deferred(h2);
        return;
    }
    CHECK(uv_idle_stop(&h2->deferred) == 0);
    turns_run(h2->stream->turns, h2->stream->turn_owner, &h2->output_turn);
}

void h2_wake(struct h2 *h2)
{
    if (h2->state == H2_DOWN)
        return;
    /* A connection that closes before it has opened cannot send GOAWAY. */
    if (h2->state == H2_ENDING && h2->last_input_ms < 0)
        stream_close(h2->stream, NULL);
    else
        CHECK(uv_idle_start(&h2->deferred, on_deferred) == 0);
}

/* --- Timer -------------------------------------------------------------------------------------------------------- */

/* Closes the connection if the event loop has not run for longer than `pause_timeout_ms`, because the waiting input may
 * be that old. The timer runs often enough to distinguish a pause from an idle connection. Only the boot clock includes
 * a pause of the machine. */
static void close_after_pause(struct h2 *h2)
{
    if (h2->pause_timeout_ms == 0 || h2->state != H2_OPEN)
        return;
    const int64_t now_ms = clock_boot_ms();
    if (now_ms - h2->running_ms > h2->pause_timeout_ms)
        h2_end(h2, NGHTTP2_NO_ERROR, LAPSE_OK, "closed after a long pause of the server");
    h2->running_ms = now_ms;
    h2_timer_at(h2, h2_now(h2) + h2->pause_timeout_ms / 3);
}

static void on_timer(uv_timer_t *timer)
{
    struct h2 *h2 = CONTAINER_OF(timer, struct h2, timer);
    h2->timer_at_ms = INT64_MAX;
    close_after_pause(h2);
    int64_t due_ms = h2->role->on_timer(h2, h2_now(h2));
    h2_timer_at(h2, due_ms);
}

void h2_timer_at(struct h2 *h2, int64_t due_ms)
{
    if (due_ms >= h2->timer_at_ms || h2->state == H2_DOWN)
        return;
    int64_t wait_ms = due_ms - h2_now(h2);
    h2->timer_at_ms = due_ms;
    CHECK(uv_timer_start(&h2->timer, on_timer, wait_ms > 0 ? (uint64_t)wait_ms : 0, 0) == 0);
}

void h2_timer_set(struct h2 *h2, int64_t due_ms)
{
    if (due_ms == h2->timer_at_ms)
        return;
    h2->timer_at_ms = INT64_MAX;
    h2_timer_at(h2, due_ms);
}

/* --- Stream callbacks --------------------------------------------------------------------------------------------- */

static void on_stream_open(struct stream *stream, const struct stream_peer *peer)
{
    struct h2 *h2 = stream->owner;
    if (h2->state != H2_OPENING)
        return;
    h2->state = H2_OPEN;
    h2->peer = *peer;
    h2->last_input_ms = h2->last_frame_ms = h2_now(h2);
    close_after_pause(h2);
    h2_wake(h2);
    h2->role->on_open(h2);
}

static void refuse_invalid_input(struct h2 *h2, int error)
{
    if (h2->state != H2_OPEN)
        return;
    count_refusal(h2, H2_REFUSED_PROTOCOL);
    h2_end(h2, NGHTTP2_PROTOCOL_ERROR, LAPSE_UNAVAILABLE, "closed because the peer sent invalid HTTP/2: %s",
           nghttp2_strerror(error));
}

static void pass_to_session(void *arg, struct slice bytes)
{
    struct h2 *h2 = arg;
    if (h2->state != H2_OPEN || bytes.len == 0)
        return;
    const ssize_t taken = nghttp2_session_mem_recv(h2->session, bytes.data, bytes.len);
    h2_wake(h2);
    if (taken == NGHTTP2_ERR_FLOODED)
        (void)h2_refuse(h2, H2_REFUSED_FLOOD, "frames without reading the responses");
    else if (taken < 0)
        refuse_invalid_input(h2, (int)taken);
}

/* Removes the next part of a frame header from `bytes`. Returns true if the header is complete and its frame is within
 * the budget. The headers are parsed here because nghttp2 silently skips some frames (unknown types, DATA on closed
 * streams) that still cost work. */
static bool receive_frame_header(struct h2 *h2, struct slice *bytes)
{
    const uint8_t *header = h2->frame_header;
    const size_t n = min_u64(bytes->len, H2_FRAME_HEADER_SIZE - h2->frame_header_len);
    memcpy(h2->frame_header + h2->frame_header_len, bytes->data, n);
    *bytes = slice_skip(*bytes, n);
    h2->frame_header_len += (uint8_t)n;
    if (h2->frame_header_len < H2_FRAME_HEADER_SIZE)
        return false;
    h2->frame_header_len = 0;
    h2->skip = (size_t)header[0] << 16 | (size_t)header[1] << 8 | header[2];
    h2->last_frame_ms = h2_now(h2);
    if (charge_frame(h2, header[3], header[4], h2->skip) != 0)
        return false;
    h2->is_filtered = h2->server && h2_header_filter_begin_frame(&h2->filter, header);
    if (!h2->is_filtered)
        pass_to_session(h2, slice_of(header, H2_FRAME_HEADER_SIZE));
    return true;
}

/* Passes the next piece of the current frame to nghttp2, and removes it from `bytes`. */
static void receive_frame(struct h2 *h2, struct slice *bytes)
{
    if (h2->skip == 0 && !receive_frame_header(h2, bytes))
        return;
    const size_t n = min_u64(min_u64(bytes->len, h2->skip), takes_turns(h2) ? H2_INPUT_PIECE : SIZE_MAX);
    const struct slice piece = slice_of(bytes->data, n);
    *bytes = slice_skip(*bytes, n);
    h2->skip -= n;
    if (!h2->is_filtered)
        pass_to_session(h2, piece);
    else if (!h2_header_filter_feed(&h2->filter, piece))
        refuse_invalid_input(h2, NGHTTP2_ERR_HEADER_COMP);
}

/* Queues the rest of the input for a later turn if the current turn has no time left. Returns whether it did. */
static bool defer_input(struct h2 *h2, struct slice rest)
{
    struct stream *stream = h2->stream;
    turns_measure(stream->turns);
    if (turns_have_time(stream->turns))
        return false;
    const lapse_result appended = buf_append(&h2->input, rest.data, rest.len);
    CHECK(lapse_is_ok(appended));
    stream_pause_reading(stream, true);
    turns_queue(stream->turns, stream->turn_owner, &h2->input_turn);
    return true;
}

static void on_stream_data(struct stream *stream, struct slice bytes)
{
    struct h2 *h2 = stream->owner;
    CHECK(h2->input.len == 0);
    close_after_pause(h2);
    if (h2->state != H2_OPEN)
        return;
    h2->last_input_ms = h2_now(h2);
    while (bytes.len > 0 && h2->state == H2_OPEN) {
        receive_frame(h2, &bytes);
        /* One TLS record can complete a hundred large requests, and one frame can hold a thousand messages of a
         * stream, so a turn may end after any piece. */
        if (bytes.len > 0 && takes_turns(h2) && defer_input(h2, bytes))
            break;
    }
    report_progress(h2);
}

static void run_input_turn(struct turn *turn)
{
    struct h2 *h2 = CONTAINER_OF(turn, struct h2, input_turn);
    struct buf input = h2->input;
    buf_init(&h2->input, SIZE_MAX);
    stream_pause_reading(h2->stream, false);
    on_stream_data(h2->stream, buf_slice(&input));
    buf_free(&input);
}

static void on_stream_drain(struct stream *stream)
{
    h2_wake(stream->owner);
}

static void on_handle_closed(uv_handle_t *handle)
{
    struct h2 *h2 = handle->data;
    CHECK(h2->handles > 0);
    if (--h2->handles == 0)
        h2->role->on_freed(h2);
}

static void on_stream_close(struct stream *stream, const struct lapse_error *cause)
{
    struct h2 *h2 = stream->owner;
    h2->state = H2_DOWN;
    turns_cancel(stream->turns, &h2->input_turn);
    turns_cancel(stream->turns, &h2->output_turn);
    buf_free(&h2->input);
    if (h2->close_reason.code == LAPSE_OK)
        h2->close_reason = *cause;
    h2->role->on_down(h2);
    nghttp2_session_del(h2->session);
    h2->session = NULL;
    if (h2->mapping != NULL)
        (void)munmap(h2->mapping, MAPPING_BYTES);
    h2->stream = NULL;
    uv_close((uv_handle_t *)&h2->deferred, on_handle_closed);
    uv_close((uv_handle_t *)&h2->timer, on_handle_closed);
}

/* --- Memory ------------------------------------------------------------------------------------------------------- */

/* An nghttp2 session keeps a 16 KiB buffer for the largest frame throughout its lifetime. Only its first bytes are ever
 * written, because headers are short and messages bypass it (on_send_data). On the heap the whole buffer would be
 * resident, as part of a huge page or of reused memory. It therefore gets a separate mapping, whose only resident page
 * it shares with the session's first small allocations:
 *
 *   | session, tables | frame buffer                                    |
 *   '---- resident ------'
 */
#define SMALL_BYTES 3904u

static bool is_mapped(const struct h2 *h2, const void *block)
{
    return h2->mapping != NULL && (uintptr_t)block - (uintptr_t)h2->mapping < MAPPING_BYTES;
}

/* Allocates zeroed memory from the mapping. Returns NULL if it does not fit or the session has already been created. */
static void *allocate_mapped(struct h2 *h2, size_t size)
{
    /* Of the session's initial allocations, only the frame buffer is larger than a frame. */
    size_t end = size > H2_FRAME_BYTES ? MAPPING_BYTES : SMALL_BYTES, begin = h2->mapping_used;
    if (h2->session != NULL || h2->mapping == NULL || begin >= end || size > end - begin)
        return NULL;
    h2->mapping_used += (uint32_t)(size + 15) & ~15u;
    return h2->mapping + begin;
}

/* Counts a new block of the heap, which may be NULL, and returns it. */
static void *count_block(struct h2 *h2, void *block)
{
    h2->session_bytes += malloc_usable_size(block);
    return block;
}

static void *memory_alloc(size_t size, void *h2)
{
    void *block = allocate_mapped(h2, size);
    return block != NULL ? block : count_block(h2, malloc(size));
}

static void memory_free(void *block, void *user_data)
{
    struct h2 *h2 = user_data;
    if (is_mapped(h2, block))
        return;
    h2->session_bytes -= malloc_usable_size(block);
    free(block);
}

static void *memory_calloc(size_t count, size_t size, void *h2)
{
    void *block = count == 1 ? allocate_mapped(h2, size) : NULL;
    return block != NULL ? block : count_block(h2, calloc(count, size));
}

static void *memory_realloc(void *block, size_t size, void *user_data)
{
    struct h2 *h2 = user_data;
    if (block == NULL)
        return memory_alloc(size, h2);
    if (!is_mapped(h2, block)) {
        const size_t old_size = malloc_usable_size(block);
        void *resized = realloc(block, size);
        h2->session_bytes -= resized != NULL ? old_size : 0;
        return count_block(h2, resized);
    }
    size_t remaining = (size_t)(h2->mapping + MAPPING_BYTES - (uint8_t *)block);
    void *moved = count_block(h2, malloc(size));
    return moved == NULL ? NULL : memcpy(moved, block, size < remaining ? size : remaining);
}

/* --- Initialization ----------------------------------------------------------------------------------------------- */

static nghttp2_session *create_session(struct h2 *h2, const struct h2_config *config)
{
    nghttp2_mem memory = {h2, memory_alloc, memory_free, memory_calloc, memory_realloc};
    void *mapping = mmap(NULL, MAPPING_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    /* Fall back to the heap if mmap fails. Forbid huge pages, which the kernel could form by merging adjacent
     * mappings. */
    h2->mapping = mapping == MAP_FAILED ? NULL : mapping;
    if (h2->mapping != NULL)
        (void)madvise(mapping, MAPPING_BYTES, MADV_NOHUGEPAGE);
    nghttp2_session_callbacks *callbacks = NULL;
    nghttp2_option *option = NULL;
    CHECK(nghttp2_option_new(&option) == 0);
    nghttp2_option_set_no_auto_window_update(option, !config->server);
    nghttp2_option_set_max_deflate_dynamic_table_size(option, H2_DEFLATE_TABLE);
    nghttp2_option_set_no_closed_streams(option, 1);
    /* on_begin_frame replaces nghttp2's limit on stream resets, which also counts the resets of closed streams. */
    nghttp2_option_set_stream_reset_rate_limit(option, UINT32_MAX, UINT32_MAX);
    /* count_header_frame replaces the limit on CONTINUATION frames, of which the filter creates more. */
    nghttp2_option_set_max_continuations(option, SIZE_MAX);
#if NGHTTP2_VERSION_NUM >= 0x014300
    /* The budgets replace this limit, which a proxy reaches if its clients cancel many requests. */
    nghttp2_option_set_glitch_rate_limit(option, UINT32_MAX, UINT32_MAX);
#endif
    nghttp2_session *session = NULL;
    CHECK(nghttp2_session_callbacks_new(&callbacks) == 0);
    nghttp2_session_callbacks_set_on_begin_frame_callback(callbacks, on_begin_frame);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_frame_send);
    nghttp2_session_callbacks_set_on_invalid_header_callback(callbacks, on_invalid_header);
    h2->role->set_callbacks(callbacks);
    CHECK((config->server ? nghttp2_session_server_new3 : nghttp2_session_client_new3)(&session, callbacks, h2, option,
                                                                                       &memory) == 0);
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_option_del(option);
    return session;
}

static void submit_settings(nghttp2_session *session, const struct h2_config *config)
{
    nghttp2_settings_entry entries[4] = {
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, config->stream_window},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, config->header_bytes_max},
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, config->streams_max},
        {NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
    };
    /* Only clients send SETTINGS_ENABLE_PUSH. */
    size_t n = config->server ? ARRAY_LEN(entries) - 1 : ARRAY_LEN(entries);
    CHECK(nghttp2_submit_settings(session, NGHTTP2_FLAG_NONE, entries, n) == 0);
    CHECK(nghttp2_session_set_local_window_size(session, NGHTTP2_FLAG_NONE, 0, (int32_t)config->connection_window) ==
          0);
}

void h2_init(struct h2 *h2, uv_loop_t *loop, struct stream *stream, const struct h2_role *role,
             const struct h2_config *config)
{
    *h2 = (struct h2){
        .loop = loop,
        .stream = stream,
        .role = role,
        .server = config->server,
        .skip = config->server ? NGHTTP2_CLIENT_MAGIC_LEN : 0,
        .header_bytes_max = config->header_bytes_max,
        .filter = {.forward = pass_to_session, .arg = h2},
        .pause_timeout_ms = config->pause_timeout_ms,
        .running_ms = clock_boot_ms(),
        .last_input_ms = -1,
        .timer_at_ms = INT64_MAX,
        .input_turn.run = run_input_turn,
        .output_turn.run = run_output_turn,
    };
    buf_init(&h2->input, SIZE_MAX);
    int64_t now_ms = h2_now(h2);
    /* The burst allows all streams to be reset at once, as happens when their calls share a deadline. */
    h2_budget_init(&h2->frames, config->frames_per_second, config->frames_per_second, now_ms);
    h2_budget_init(&h2->resets, config->resets_per_second, config->resets_per_second + config->streams_max, now_ms);
    CHECK(uv_idle_init(loop, &h2->deferred) == 0);
    CHECK(uv_timer_init(loop, &h2->timer) == 0);
    h2->deferred.data = h2->timer.data = h2;
    h2->handles = 2;
    h2->session = create_session(h2, config);
    submit_settings(h2->session, config);
    stream_set_handler(stream,
                       (struct stream_handler){on_stream_open, on_stream_data, on_stream_drain, on_stream_close}, h2);
}
