/* What a log entry of type RAFT_COMMAND holds: a batch of commands under one cluster time.
 *
 * Schema: proto/lapse/disk/v1/entry.proto. Each command carries (node, sequence): the node that took it finds its
 * caller again when it applies the entry. Node 0 stands for the cluster itself (expiry). */
#ifndef LAPSE_RAFT_REPLICA_ENTRY_H
#define LAPSE_RAFT_REPLICA_ENTRY_H

#include "base/bytes.h"
#include "raft/peer_codecs.h"

#define ENTRY_VERSION 1u

/* Far beyond any date; microseconds still fit. */
#define ENTRY_TIME_MS_MAX ((1ll << 52) - 1)

/* To write a batch: call entry_begin, then entry_add until it refuses, then entry_take. */
struct entry_writer {
    struct buf bytes;
    uint32_t n;
};
void entry_begin(struct entry_writer *writer, int64_t time_ms);
/* False, and nothing added, when the batch is full (LIMIT_ENTRY_COMMANDS or LIMIT_ENTRY_BYTES); an empty batch takes
 * any one command of up to LIMIT_COMMAND_BYTES. */
bool entry_add(struct entry_writer *writer, struct entry_item item);
/* The finished payload, one reference; the writer is empty afterwards. */
struct blob *entry_take(struct entry_writer *writer);
void entry_abort(struct entry_writer *writer);

/* Opens a batch for reading; after that, entry_item_next(&batch->items, &item) can't fail. FAILED_PRECONDITION unless
 * `payload` is exactly one well-formed batch of a version that this program knows. */
lapse_result entry_open(struct slice payload, struct entry_batch *batch, struct lapse_error *error) LAPSE_MUST_USE;

#endif
