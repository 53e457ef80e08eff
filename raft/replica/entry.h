/* The payload of a RAFT_COMMAND log entry: a batch of commands with one cluster time. Its schema is
 * proto/lapse/disk/v1/entry.proto.
 *
 * Each command carries a node ID and a sequence number, by which the node that accepted it finds the waiting caller
 * when it applies the entry. Node 0 denotes the cluster's own commands, such as expiry. */
#ifndef LAPSE_RAFT_REPLICA_ENTRY_H
#define LAPSE_RAFT_REPLICA_ENTRY_H

#include "base/bytes.h"
#include "raft/peer_codecs.h"

#define ENTRY_VERSION 1u

/* Maximum valid time of an entry. It is far beyond any real date, and small enough to convert to microseconds. */
#define ENTRY_TIME_MS_MAX ((1ll << 52) - 1)

/* Builds a batch. Call entry_begin, then entry_add for each command, and then entry_take or entry_abort. */
struct entry_writer {
    struct buf bytes;
    uint32_t n;
};
void entry_begin(struct entry_writer *writer, int64_t time_ms);
/* Adds a command. Returns false, and adds nothing, if the batch would exceed LIMIT_ENTRY_COMMANDS or LIMIT_ENTRY_BYTES.
 * An empty batch accepts any command of up to LIMIT_COMMAND_BYTES. */
bool entry_add(struct entry_writer *writer, struct entry_item item);
/* Returns the finished payload with one reference, and resets the writer. */
struct blob *entry_take(struct entry_writer *writer);
void entry_abort(struct entry_writer *writer);

/* Validates a batch, so that entry_item_next(&batch->items, &item) cannot fail afterwards. Returns FAILED_PRECONDITION
 * unless `payload` is exactly one well-formed batch of a supported version. */
lapse_result entry_open(struct slice payload, struct entry_batch *batch, struct lapse_error *error) LAPSE_MUST_USE;

#endif
