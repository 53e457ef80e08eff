/* One HTTP/2 connection over a struct stream. The gRPC client and server share this code.
 *
 *   stream bytes --> nghttp2 --> the role's callbacks            (server: grpc_server.c, client: grpc_client.c)
 *   submissions  --> nghttp2 --> deferred step --> stream_send
 *
 * The loop runs the deferred step after input or submissions, before it blocks again. The step runs the deferred
 * callbacks and then collects all output, so a fan-out costs one write per connection. One timer serves all deadlines
 * of a connection. On a server whose stream has a scheduler, each frame and the deferred step may wait for a turn.
 *
 *   opening --> open --> ending --> down --> freed
 *       \_________________/ \________/
 *
 * In the state `ending`, the final GOAWAY is being sent and input is ignored. In the state `down`, the stream has
 * closed and the libuv handles are closing. */
#ifndef LAPSE_NET_HTTP2_H2_H
#define LAPSE_NET_HTTP2_H2_H

#include <nghttp2/nghttp2.h>
#include <uv.h>

#include "base/turns.h"
#include "net/http2/h2_budget.h"
#include "net/http2/h2_header_filter.h"
#include "net/stream.h"

struct h2;
struct h2_output;

enum h2_state { H2_OPENING, H2_OPEN, H2_ENDING, H2_DOWN };

/* The reason for disconnecting a peer, for counters. */
enum h2_refusal { H2_REFUSED_FLOOD, H2_REFUSED_HEADERS, H2_REFUSED_PROTOCOL };

/* Callbacks that the server or the client implements. All are called from the loop. */
struct h2_role {
    void (*set_callbacks)(nghttp2_session_callbacks *callbacks);
    void (*on_open)(struct h2 *h2);
    void (*on_deferred)(struct h2 *h2);
    /* Handles expired timeouts and returns the time of the next one, or INT64_MAX. */
    int64_t (*on_timer)(struct h2 *h2, int64_t now_ms);
    /* The stream has closed, and nothing more can be submitted. The callback must end every call. */
    void (*on_down)(struct h2 *h2);
    /* The last callback, which frees the owner. */
    void (*on_freed)(struct h2 *h2);
    void (*on_refusal)(enum h2_refusal refusal); /* May be NULL. */
    /* Reports that a frame was sent. The callback must not send output synchronously. */
    void (*on_frame_sent)(struct h2 *h2, const nghttp2_frame *frame);
    /* Reports that input or output was processed, which may have changed the use of memory. May be NULL. */
    void (*on_progress)(struct h2 *h2);
};

struct h2_config {
    bool server;
    uint32_t streams_max;
    uint32_t stream_window, connection_window; /* Flow control windows for receiving, in bytes. */
    uint32_t header_bytes_max;
    uint32_t frames_per_second, resets_per_second;
    /* If not 0, the connection is closed unread once the event loop has not run for this long. A pause of two thirds of
     * this time may also close it. */
    uint32_t pause_timeout_ms;
};

/* A connection. Its owner embeds it as the first member. */
struct h2 {
    uv_loop_t *loop;
    struct stream *stream;
    nghttp2_session *session;
    uint8_t *mapping; /* Memory mapping for the session, or NULL. */
    uint32_t mapping_used;
    size_t session_bytes; /* Heap memory that nghttp2 has allocated. */
    const struct h2_role *role;
    enum h2_state state;
    bool server;
    bool goaway_due; /* The connection is ending, but GOAWAY has not been submitted yet. */
    uint8_t handles; /* Number of open libuv handles. */
    uint32_t goaway_error;
    uint32_t header_bytes_max;
    struct {
        uint32_t encoded_bytes, string_bytes, fields, short_frames;
    } block; /* The header block that is being received. */
    struct h2_header_filter filter;
    bool is_filtered; /* The current frame goes through `filter`. */
    /* Number of bytes before the next frame header, and the part of that header that has arrived. */
    size_t skip;
    uint8_t frame_header[H2_FRAME_HEADER_SIZE];
    uint8_t frame_header_len;
    struct h2_budget frames, resets;
    struct h2_output *output; /* Non-NULL while output is being collected. */
    int64_t last_input_ms;    /* Time at which bytes last arrived. */
    int64_t last_frame_ms;    /* Time at which a frame last began. */
    int64_t timer_at_ms;
    uint32_t pause_timeout_ms;
    int64_t running_ms; /* Boot time at which the event loop last served this connection. */
    struct buf input;   /* Frames that wait for `input_turn`. The stream is paused meanwhile. */
    struct turn input_turn, output_turn;
    bool is_urgent; /* Frames and the deferred step never wait for a turn. */
    uv_idle_t deferred;
    uv_timer_t timer;
    struct lapse_error close_reason; /* The first reason for closing. */
    struct stream_peer peer;
};

/* Initializes the connection and takes over `stream`. */
void h2_init(struct h2 *h2, uv_loop_t *loop, struct stream *stream, const struct h2_role *role,
             const struct h2_config *config);
static inline int64_t h2_now(const struct h2 *h2)
{
    return (int64_t)uv_now(h2->loop);
}
/* Schedules the deferred step, which runs the deferred callbacks and sends the output before the loop blocks again.
 * Call it after submitting anything to the nghttp2 session. */
void h2_wake(struct h2 *h2);
/* Runs the deferred callbacks and sends the output immediately, if h2_wake has scheduled that work. Call it from the
 * loop, outside all callbacks of this connection. A caller with output for thousands of connections can thus flush each
 * connection while its data is still in the CPU cache. */
void h2_run_deferred(struct h2 *h2);
/* Ensures that the timer fires no later than `due_ms`, on the clock of h2_now. */
void h2_timer_at(struct h2 *h2, int64_t due_ms);
/* Sets the timer to `due_ms`, even if that postpones it. */
void h2_timer_set(struct h2 *h2, int64_t due_ms);
/* Closes the connection with a GOAWAY in the next loop iteration. Only the first call has an effect. `code` is OK for
 * an orderly shutdown. It is safe to call this function inside nghttp2 callbacks. */
void h2_end(struct h2 *h2, uint32_t h2_error, enum lapse_code code, const char *format, ...) LAPSE_PRINTF(4, 5);
/* Closes the connection with ENHANCE_YOUR_CALM because the peer exceeded a limit, and counts the refusal. `what`
 * completes the message "closed because the peer sent ...". Returns the error that an nghttp2 callback must return. */
int h2_refuse(struct h2 *h2, enum h2_refusal refusal, const char *what);
/* Counts a header field; on_header callbacks must call this first. Returns 0, or the error that the callback must
 * return. A server's connection is closed only for a compression bomb, and a client's above `header_bytes_max`. */
int h2_count_header(struct h2 *h2, size_t name_len, size_t value_len);
/* Returns true if the fields that the current header block has had so far exceed `header_bytes_max`. */
bool h2_has_too_many_header_bytes(const struct h2 *h2);
/* Charges a frame that carries no message to the connection's frame rate limit. Returns 0, or the error that the
 * nghttp2 callback must return. */
int h2_count_frame(struct h2 *h2);

/* Helpers for nghttp2's send_data callback. h2_put appends bytes of the frame, and h2_put_done returns the value that
 * the callback must return. */
void h2_put(struct h2 *h2, struct slice bytes);
int h2_put_done(const struct h2 *h2);

#endif
