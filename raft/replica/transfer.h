/* Snapshot transfer between nodes. libraft only reports that a follower needs a snapshot, and Lapse implements the
 * transfer.
 *
 * A node sends one snapshot at a time (transfer_send.c):
 *
 *   IDLE --requested--> RUNNING: READ jobs -> CHUNK frames, at most TRANSFER_WINDOW_BYTES unacknowledged
 *     ^                    |     on a timeout, it resends from the last acknowledged byte
 *     '--------------------'     all acknowledged, follower busy, newer snapshot, leadership lost, or no progress
 *
 * A node receives one snapshot at a time, and never while it writes its own (transfer_receive.c):
 *
 *   IDLE --chunk 0--> RECEIVING: RECEIVE jobs --last--> RESTORING: RESTORE job
 *     ^                   | timeout                         | valid store
 *     |<------------------'                                 v
 *     |<------ no longer needed ----------------- offered to libraft
 *     '<------ store replaced --------- INSTALLING: INSTALL job
 *
 * The new store is built before anything is replaced, so a corrupt snapshot does no harm. After a crash at any point,
 * the node has either the old snapshot and log or the new snapshot. */
#ifndef LAPSE_RAFT_REPLICA_TRANSFER_H
#define LAPSE_RAFT_REPLICA_TRANSFER_H

#include "base/limits.h"
#include "raft/log/storage.h"

/* Maximum number of bytes in flight. The receiver ignores chunks beyond this window, which bounds its memory. */
#define TRANSFER_WINDOW_BYTES (8ull * LIMIT_SNAPSHOT_CHUNK)

struct transfer_send {
    uint64_t to; /* The recipient, or 0 if the sender is idle. */
    uint64_t id;
    struct snapshot_meta meta; /* The snapshot's metadata, known after the first read. */
    uint64_t size;
    uint64_t read, acked; /* Byte offsets up to which the file was read, and acknowledged by the follower. */
    bool reading, at_end;
    int64_t progress_us, resent_us;
    int64_t quiet_until_us; /* Earliest start of the next transfer. */
};

enum receive_state { RECEIVE_IDLE, RECEIVE_RECEIVING, RECEIVE_RESTORING, RECEIVE_INSTALLING };

struct transfer_receive {
    enum receive_state state;
    uint64_t from, id, term;
    struct snapshot_meta meta;
    uint64_t size;
    uint64_t offset;    /* Offset of the next chunk. */
    uint64_t unwritten; /* Bytes that wait for the disk, including those of earlier transfers. */
    int64_t last_contact_us;
    struct store *store; /* The restored store. */
};

#endif
