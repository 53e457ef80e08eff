/* One HTTP/2 connection over a struct stream: what both ends of gRPC share.
 *
 *   stream bytes --> nghttp2 --> the role's callbacks            (server: grpc_server.c, client: grpc_client.c)
 *   submissions  --> nghttp2 --> one turn of the loop --> stream_write
 *
 * A *turn* runs from the loop after input or submissions, before the loop waits again: deferred callbacks first, then
 * all output is collected, so a fan-out costs one write per connection. One timer serves all deadlines of a connection.
 *
 *   opening --> open --> ending --> down --> freed
 *       \_________________/ \________/
 * `ending`: the last frame (GOAWAY) is on its way, input is ignored. `down`: the stream is gone, handles are
 * closing. */
#ifndef LAPSE_NET_HTTP2_H2_H
#define LAPSE_NET_HTTP2_H2_H

#include <nghttp2/nghttp2.h>
#include <uv.h>

#include "net/http2/h2_budget.h"
#include "net/stream.h"

#define H2_FRAME_HEADER_SIZE 9

struct h2;
struct h2_output;

enum h2_state { H2_OPENING, H2_OPEN, H2_ENDING, H2_DOWN };

/* Why a peer was refused, for counters. */
enum h2_refusal { H2_REFUSED_FLOOD, H2_REFUSED_HEADERS, H2_REFUSED_PROTOCOL };

/* What a server or client adds; all called from the loop. */
struct h2_role {
    void (*set_callbacks)(nghttp2_session_callbacks *callbacks);
    void (*on_open)(struct h2 *h2);
    void (*on_turn)(struct h2 *h2);
    /* Acts on what is due and returns when to be called next, INT64_MAX for never. */
    int64_t (*on_timer)(struct h2 *h2, int64_t now_ms);
    /* The stream is gone; nothing can be submitted any more. End every call. */
    void (*on_down)(struct h2 *h2);
    /* Last; free it. */
    void (*on_freed)(struct h2 *h2);
    void (*on_refusal)(enum h2_refusal refusal); /* may be NULL */
    /* A frame was sent. The callback must not send anything on this stack. */
    void (*on_frame_sent)(struct h2 *h2, const nghttp2_frame *frame);
};

struct h2_config {
    bool server;
    uint32_t streams_max;
    uint32_t stream_window, connection_window; /* what the peer may send before it must wait, in bytes */
    uint32_t header_bytes_max;
    uint32_t frames_per_second, resets_per_second;
};

/* Embedded in its owner as first member. */
struct h2 {
    uv_loop_t *loop;
    struct stream *stream;
    nghttp2_session *session;
    uint8_t *mapping; /* of the session's memory; may be NULL */
    uint32_t mapping_used;
    const struct h2_role *role;
    enum h2_state state;
    bool server;
    bool goaway_due; /* ending, and the GOAWAY isn't submitted yet */
    uint8_t handles; /* open uv handles */
    uint32_t goaway_error;
    uint32_t header_bytes, header_bytes_max; /* of the block being received */
    /* The next frame header: how many bytes away it is, and the part of it that has arrived. */
    size_t skip;
    uint8_t frame_header[H2_FRAME_HEADER_SIZE];
    uint8_t frame_header_len;
    struct h2_budget frames, resets;
    struct h2_output *output; /* while output is collected */
    int64_t last_input_ms;    /* bytes arrived */
    int64_t last_frame_ms;    /* a frame began */
    int64_t timer_at_ms;
    uv_idle_t turn;
    uv_timer_t timer;
    struct lapse_error why; /* the first reason to end */
    struct stream_peer peer;
};

/* Takes over `stream`. */
void h2_init(struct h2 *h2, uv_loop_t *loop, struct stream *stream, const struct h2_role *role,
             const struct h2_config *config);
static inline int64_t h2_now(const struct h2 *h2)
{
    return (int64_t)uv_now(h2->loop);
}
/* Makes sure that a turn follows. Call after submitting anything to the session. */
void h2_wake(struct h2 *h2);
/* Runs the pending turn, if there is one, at once. Call it from the loop, outside of all callbacks of this connection.
 * A caller with output for thousands of connections can thus send to them one by one, while each one's data is still in
 * the cache. */
void h2_turn_now(struct h2 *h2);
/* Makes sure that the timer fires at `due_ms` (of h2_now) at the latest. */
void h2_timer_at(struct h2 *h2, int64_t due_ms);
/* The same, also if that is later than it was set to. */
void h2_timer_set(struct h2 *h2, int64_t due_ms);
/* Ends the connection with a GOAWAY from the next turn on; the first call counts. `code` OK: an orderly end. Safe
 * inside nghttp2's callbacks. */
void h2_end(struct h2 *h2, uint32_t h2_error, enum lapse_code code, const char *format, ...) LAPSE_PRINTF(4, 5);
/* The peer broke a limit: ENHANCE_YOUR_CALM, counted. Returns what an nghttp2 callback must return then. */
int h2_refuse(struct h2 *h2, enum h2_refusal refusal, const char *what);
/* Counts a header field; on_header callbacks must call this first. Returns 0, or the error that the callback must
 * return. */
int h2_count_header(struct h2 *h2, size_t name_len, size_t value_len);
/* Counts one frame that only costs work. */
int h2_count_frame(struct h2 *h2);

/* Within nghttp2's send_data callback: h2_put appends the frame's bytes, in order; h2_put_done then gives the value
 * that the callback must return. */
void h2_put(struct h2 *h2, struct slice bytes);
int h2_put_done(const struct h2 *h2);

#endif
