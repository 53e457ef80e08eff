/* Limits how many large snapshots an edge sends to slow receivers at a time (docs/design/network.md#snapshot-slots).
 *
 * A *transfer* sends one large snapshot. It follows its slices with probes, which the receiver echoes when it has read
 * everything before them. The echoes limit the data in transit (link_window.h), and show the delivery rate. A transfer
 * sends slices only while it has one of the edge's time slots, or while it is fast.
 *
 *   DRAINING --all is echoed--> WAITING --a slot is free--> SENDING --the slot expires--> YIELDING
 *      ^                           ^                         |    |                          |
 *      |                           '--slow echo-- FAST <-----'    | timeout                  | all is echoed,
 *      |                                               fast echo  |                          | or timeout
 *      '----------------------------------------------------------+--------------------------'
 *
 * SENDING and YIELDING occupy a slot. A slot expires or times out only while another transfer is WAITING. A fast echo
 * leads to FAST from every state.
 *
 * Safety does not depend on this module, which only delays slices. It performs no I/O, and runs on the edge's loop.
 * Times are boot times in microseconds. */
#ifndef LAPSE_NODE_EDGE_SNAPSHOT_SLOTS_H
#define LAPSE_NODE_EDGE_SNAPSHOT_SLOTS_H

#include "base/fair_queue.h"

#define SNAPSHOT_SLOTS 4u

struct snapshot_transfer;

/* The effects on a transfer's owner. They must not call this module. */
struct snapshot_slots_io {
    /* Sends a probe after all data so far. Pass its echo to snapshot_transfer_record_echo. */
    void (*send_probe)(void *owner, uint32_t token);
    /* Reports that snapshot_transfer_may_send may have become true. */
    void (*resume)(void *owner);
};

struct snapshot_slots {
    const struct snapshot_slots_io *io;
    struct snapshot_transfer *holders[SNAPSHOT_SLOTS]; /* NULL for a free slot. */
    /* The WAITING transfers, by principal. A transfer is in `slow` if it has used a slot without becoming fast. */
    struct fair_queue untested, slow;
};

void snapshot_slots_init(struct snapshot_slots *slots, const struct snapshot_slots_io *io);
/* Reassigns the slots that have expired or timed out. Call it periodically. */
void snapshot_slots_update(struct snapshot_slots *slots, int64_t now_us);

/* Returns whether a snapshot of this size needs a transfer. */
bool snapshot_is_large(size_t bytes);
/* Creates a transfer, which can send at once if a slot is free. `principal` is a result of fair_queue_owner. */
struct snapshot_transfer *snapshot_transfer_open(struct snapshot_slots *slots, uint32_t principal, void *owner,
                                                 int64_t now_us);
/* Frees a transfer in any state, and reassigns its slot. */
void snapshot_transfer_close(struct snapshot_transfer *transfer, int64_t now_us);

/* Returns whether the owner may request another slice. It may send that slice even if the result changes meanwhile. */
bool snapshot_transfer_may_send(const struct snapshot_transfer *transfer);
/* Returns the size at which the next slice should end, which is UINT32_MAX unless the receiver is slow. */
uint32_t snapshot_transfer_slice_bytes(const struct snapshot_transfer *transfer);
/* Records a slice that was sent. It may be empty. */
void snapshot_transfer_record_slice(struct snapshot_transfer *transfer, size_t bytes, int64_t now_us);
/* Sends a probe, unless the latest slice already has one. Call it before waiting, and after the last slice. */
void snapshot_transfer_flush(struct snapshot_transfer *transfer);
/* Records the echo of a probe. Ignores a token outside the range of the outstanding probes. */
void snapshot_transfer_record_echo(struct snapshot_transfer *transfer, uint32_t token, int64_t now_us);
/* Returns whether the receiver has read all slices so far. */
bool snapshot_transfer_is_drained(const struct snapshot_transfer *transfer);

#endif
