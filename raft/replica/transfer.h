/* Snapshot transfer between nodes. libraft only reports that a follower needs a snapshot, and Lapse implements the
 * transfer.
 *
 * A node sends one snapshot at a time (transfer_send.c):
 *
 *   IDLE --requested--> RUNNING: READ jobs -> CHUNK frames, at most TRANSFER_WINDOW_BYTES unacknowledged
 *     ^                    |     after a loss, it resends from the last acknowledged byte
 *     '--------------------'     all acknowledged, follower busy, newer snapshot, leadership lost, or no response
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

/* Maximum number of bytes that the follower has not written. It ignores chunks beyond this window, which bounds its
 * memory. The bytes on the link are limited separately (link_window.h). */
#define TRANSFER_WINDOW_BYTES (8ull * LIMIT_SNAPSHOT_CHUNK)
/* Time without progress after which either side abandons a transfer although the other side responds. A transfer waits
 * while the leader writes a snapshot, and while the follower verifies and syncs the whole file. */
#define TRANSFER_STALL_US (60ll * 1000 * 1000)
/* Time without any frame from the other side after which a transfer is abandoned. */
#define TRANSFER_SILENCE_US (5ll * 1000 * 1000)

struct transfer_send {
    uint64_t to; /* The recipient, or 0 if the sender is idle. */
    uint64_t id;
    uint64_t incarnation;      /* Identifies the recipient's process (replica_incarnation). */
    struct snapshot_meta meta; /* The snapshot's metadata, known after the first read. */
    uint64_t size;
    uint64_t read, acked; /* Byte offsets up to which the file was read, and acknowledged by the follower. */
    bool reading;
    int64_t progress_us, checked_us;
    /* Timestamp of the latest frame when the transfer was last probed or rewound. A repeated acknowledgement shows a
     * loss only if it echoes a later timestamp. */
    uint64_t retry_stamp;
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
