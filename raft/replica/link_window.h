/* Limits the entries and snapshot chunks that are in transit to one follower. node/edge/snapshot_slots.c also uses it
 * for the snapshot of an enforcement point.
 *
 * All frames to a node share one connection, so heartbeats and lease frames wait behind any data that is queued on it.
 * The window keeps that queue at about LINK_WINDOW_QUEUE_US, whatever the link's bandwidth is.
 *
 * Every frame of the follower echoes the timestamp of the latest frame that it has received. All data up to that
 * timestamp has left the link, whether it has arrived or was lost, and regardless of the follower's disk. The echo's
 * delay gives the link's rate, and the window is what the link delivers in one round trip plus LINK_WINDOW_QUEUE_US.
 *
 * The functions are pure. A zeroed struct is an empty window. Timestamps are boot times in microseconds. */
#ifndef LAPSE_RAFT_REPLICA_LINK_WINDOW_H
#define LAPSE_RAFT_REPLICA_LINK_WINDOW_H

#include <stdbool.h>
#include <stdint.h>

#define LINK_WINDOW_QUEUE_US 50000
/* The default initial and smallest size. The slowest link of the operating envelope delivers it in 33 ms. */
#define LINK_WINDOW_BYTES_MIN (64 * 1024)
#define LINK_WINDOW_BYTES_MAX (8 * 1024 * 1024)
#define LINK_WINDOW_BATCHES 32u

struct link_window {
    /* Consecutive frames that are in transit, oldest first. */
    struct link_batch {
        int64_t stamp_us; /* Timestamp of the last frame. */
        int64_t bytes;
        int64_t queued_bytes; /* All bytes that were in transit after the last frame was sent. */
    } batches[LINK_WINDOW_BATCHES];
    uint32_t n_batches;
    int64_t used_bytes;
    int64_t size_bytes; /* The size is the minimum if this value is lower. */
    int64_t empty_us;   /* Time at which nothing was last in transit. */
    bool is_draining;   /* The window stays closed until nothing is in transit. */
    uint32_t min_bytes; /* The smallest size, or 0 for LINK_WINDOW_BYTES_MIN. */
};

/* Returns the number of bytes that the next frame should have at most, or 0 if the window is closed. */
uint32_t link_window_frame_bytes(const struct link_window *window);
/* Records a sent frame, which may be larger than link_window_frame_bytes. Timestamps must increase. */
void link_window_record_sent(struct link_window *window, int64_t stamp_us, int64_t bytes);
/* Records that the follower has echoed the timestamp `echo_us`. `round_trip_us` is that of the idle link, or 0.
 * Returns the rate at which the link has delivered the data in bytes per second, or -1 if the echo covers no batch. */
int64_t link_window_record_echo(struct link_window *window, int64_t echo_us, int64_t round_trip_us, int64_t now_us);

#endif
