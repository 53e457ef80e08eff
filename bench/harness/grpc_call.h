/* The calls of a link, and the HTTP/2 constants. Only grpc_link.c and grpc_frames.c include this header. */
#ifndef LAPSE_BENCH_HARNESS_GRPC_CALL_H
#define LAPSE_BENCH_HARNESS_GRPC_CALL_H

#include <nghttp2/nghttp2.h>
#include <sys/queue.h>

#include "base/hash_table.h"
#include "bench/harness/grpc_link.h"

#define GRPC_PREFIX 5
#define H2_HEAD 9
#define H2_WINDOW 0x7fffffff
/* A call's headers and message must each fit in one frame. */
#define GRPC_REQUEST_MAX (16384 - GRPC_PREFIX)
#define GRPC_MESSAGE_MAX (64u * 1024 * 1024)

enum h2_type {
    H2_DATA = 0,
    H2_HEADERS = 1,
    H2_RST_STREAM = 3,
    H2_SETTINGS = 4,
    H2_PING = 6,
    H2_GOAWAY = 7,
    H2_WINDOW_UPDATE = 8,
    H2_CONTINUATION = 9
};
enum h2_flag { H2_ACK = 1, H2_END_STREAM = 1, H2_END_HEADERS = 4, H2_PADDED = 8, H2_PRIORITY = 0x20 };

struct bench_grpc_call {
    UT_hash_handle hh;
    STAILQ_ENTRY(bench_grpc_call) entry; /* Entry in the waiting, failed or spare list. */
    uint32_t id;                         /* The HTTP/2 stream ID; 0 until the call is sent. */
    bool open;                           /* The client's side of the stream stays open. */
    const char *path;
    grpc_response_callback answer; /* The response callback of a unary call; NULL for a stream. */
    struct grpc_stream_handler handler;
    void *arg;
    uint32_t timeout_ms;
    int64_t deadline_ns; /* INT64_MAX: no deadline. */
    struct buf message;  /* Holds the request while the call is queued, and later the partial response. */
    uint64_t received;   /* Bytes received since the last window update. */
    bool has_status;
    struct lapse_error status;
};

struct grpc_link {
    uv_loop_t *loop;
    struct socket_target target;
    struct grpc_link_handler handler;
    void *arg;
    struct socket *socket; /* NULL while disconnected. */
    bool up, dropping, closing;
    unsigned handles;
    void (*closed)(void *arg);
    void *closed_arg;
    uv_timer_t redial, tick, later;
    struct lapse_error why;         /* LAPSE_OK unless this side dropped the connection. */
    struct system_limited *limited; /* Collects the delays that the server's rate limits have caused; may be NULL. */

    /* State of the current connection. */
    nghttp2_hd_deflater *deflater;
    nghttp2_hd_inflater *inflater; /* Created on first use. */
    struct buf rest;               /* An incomplete frame. */
    struct buf block;              /* A header block that CONTINUATION frames extend. */
    uint8_t block_flags;
    bool corked;
    uint32_t next_id, open_max;
    int64_t window; /* The server's remaining flow-control window. */
    uint64_t received;

    struct bench_grpc_call *sent; /* Hash table by stream ID. */
    STAILQ_HEAD(grpc_call_list, bench_grpc_call) waiting, failed, spare;
};

/* grpc_link.c */
struct bench_grpc_call *grpc_call_find(struct grpc_link *link, uint32_t id);
/* Reports the call's completion and removes the call. */
void grpc_call_end(struct grpc_link *link, struct bench_grpc_call *call, const struct lapse_error *why);
/* Sends queued calls, within the server's limits. */
void grpc_calls_resume(struct grpc_link *link);

/* grpc_frames.c */
void grpc_frames_begin(struct grpc_link *link);
void grpc_frames_end(struct grpc_link *link);
void grpc_frames_take(struct grpc_link *link, struct slice bytes);
void grpc_frames_request(struct grpc_link *link, const struct bench_grpc_call *call, struct slice message);
void grpc_frames_reset(struct grpc_link *link, uint32_t id);

#endif
