/* The frames between a node's lease_node and the leader's lease_leader. The schema is proto/lapse/peer/v1/lease.proto.
 *
 *   REPORT     node --> leader   ping, the points' acknowledgements, and the states of their streams
 *   RESPONSE   leader --> node   the node lease (or none), admissions, streams to close
 *   PROGRESS   leader --> node   the progress of a barrier
 *
 * Frames come from authenticated nodes, but their format is not trusted. lease_frame_decode accepts only what this
 * module writes, so the iterators over a decoded frame cannot fail. A frame has at most LEASE_FRAME_MAX bytes. A writer
 * checks lease_frame_is_full and continues in a new frame. */
#ifndef LAPSE_NODE_LEASES_LEASE_FRAME_H
#define LAPSE_NODE_LEASES_LEASE_FRAME_H

#include "base/bytes.h"
#include "node/lease_codecs.h"
#include "node/leases/lease_node.h"

#define LEASE_FRAME_MAX (256u * 1024)
/* Maximum valid duration or time (35 years). The sum of a few such values cannot overflow. */
#define LEASE_TIME_MAX ((uint64_t)1 << 50)

/* In lease.proto, LEASE_RESPONSE is ANSWER and LEASE_SUSPENDED is CUT. */
enum lease_kind { LEASE_REPORT = 1, LEASE_RESPONSE = 2, LEASE_PROGRESS = 3 };

enum lease_state { LEASE_ADMITTED = 0, LEASE_REQUESTED = 1, LEASE_SUSPENDED = 2, LEASE_GONE = 3 };

/* lease.proto explains the fields of each kind, and of the items in its lists. Slices borrow from the frame. */
struct lease_frame {
    enum lease_kind kind;
    union {
        struct lease_frame_report report;
        struct lease_frame_response response;
        struct lease_frame_progress progress;
    };
};

/* To write a frame, call lease_frame_begin and then add the lists in the order of these functions. The buffer must come
 * from buf_init(.., LEASE_FRAME_MAX). No call fails if lease_frame_is_full was false before each item. */
void lease_frame_begin(struct buf *out, const struct lease_frame *frame);
bool lease_frame_is_full(const struct buf *out);
void lease_frame_put_item(struct buf *out, const struct lease_item *item);
void lease_frame_put_follow(struct buf *out, uint64_t barrier);
void lease_frame_put_unfollow(struct buf *out, uint64_t barrier);
void lease_frame_put_complete(struct buf *out);
void lease_frame_put_admission(struct buf *out, const struct lease_admission *admission);
void lease_frame_put_end(struct buf *out, const struct lease_ending *end);
void lease_frame_put_waiting(struct buf *out, const struct lease_waiting *waiting);

/* Returns whether the frame is for lease_leader_receive rather than lease_node_receive. Reads only its first field. */
bool lease_frame_for_leader(struct slice frame);
/* Decodes a frame. Returns false and leaves `frame` unchanged if `bytes` is malformed. */
bool lease_frame_decode(struct slice bytes, struct lease_frame *frame) LAPSE_MUST_USE;

/* Reads the next barrier of a list. The other lists are read with lease_item_next, lease_admission_next,
 * lease_ending_next and lease_waiting_next. */
bool lease_barrier_next(struct slice *list, uint64_t *barrier);

#endif
