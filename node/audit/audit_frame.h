/* The audit's frames between nodes, which are carried in MESSAGE_AUDIT (raft/peers/message.h). The schema is
 * proto/lapse/peer/v1/audit.proto.
 *
 *   RANGE     node with a gap --> any node     requests `first` to `last`
 *   RECORDS   the response                     as many consecutive records as fit, ending at `last`, and in `hash`
 *                                              the hash before the first; empty if the node lacks them
 *   HEAD      any node --> all others          its newest signed head
 *
 * Frames come from authenticated nodes, but their format is not trusted. audit_frame_decode accepts only what this
 * module writes, so audit_frame_record_next cannot fail on a decoded frame. */
#ifndef LAPSE_NODE_AUDIT_AUDIT_FRAME_H
#define LAPSE_NODE_AUDIT_AUDIT_FRAME_H

#include "base/limits.h"
#include "node/audit/audit.h"
#include "node/audit_codecs.h"

#define AUDIT_FRAME_MAX LIMIT_SNAPSHOT_CHUNK
/* The size of a frame without its records. */
#define AUDIT_FRAME_REST 256u

enum audit_frame_kind { AUDIT_RANGE = 1, AUDIT_RECORDS = 2, AUDIT_HEAD_ANNOUNCEMENT = 3 };

/* audit.proto explains the fields of each kind. */
struct audit_frame {
    enum audit_frame_kind kind;
    union {
        struct audit_frame_range range;
        struct audit_frame_records records;
        struct audit_frame_head_announcement head_announcement;
    };
};

/* Appends the frame to `out`. Add its records with audit_frame_add, in revision order. */
lapse_result audit_frame_encode(const struct audit_frame *frame, struct buf *out) LAPSE_MUST_USE;
lapse_result audit_frame_add(uint64_t epoch, struct slice event, struct buf *out) LAPSE_MUST_USE;
/* Decodes a frame. Read its records with audit_frame_record_next. */
lapse_result audit_frame_decode(struct slice bytes, struct audit_frame *frame,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the head of the hash chain before the frame's first record. */
struct chain_head audit_frame_head(const struct audit_frame_records *records);

#endif
