/* The frames between a node's lease_node and the leader's lease_leader. Schema: proto/lapse/peer/v1/lease.proto.
 *
 *   REPORT     node --> leader   ping, and what its points said and how their streams stand
 *   ANSWER     leader --> node   the node lease (or none), admissions, ends
 *   PROGRESS   leader --> node   how a barrier stands
 *
 * Frames come from authenticated nodes but are untrusted in form: lease_frame_decode takes what is written here and
 * nothing else, and the iterators over what it took can't fail. A frame has LEASE_FRAME_MAX bytes at most; a writer
 * checks lease_frame_is_full and continues in a new frame. */
#ifndef LAPSE_NODE_LEASES_LEASE_FRAME_H
#define LAPSE_NODE_LEASES_LEASE_FRAME_H

#include "base/bytes.h"
#include "node/lease_codecs.h"
#include "node/leases/lease_node.h"

#define LEASE_FRAME_MAX (256u * 1024)
/* Durations and times beyond it (35 years) are nonsense: sums of a few can't overflow. */
#define LEASE_TIME_MAX ((uint64_t)1 << 50)

enum lease_kind { LEASE_REPORT = 1, LEASE_ANSWER = 2, LEASE_PROGRESS = 3 };

enum lease_state { LEASE_ADMITTED = 0, LEASE_REQUESTED = 1, LEASE_CUT = 2, LEASE_GONE = 3 };

/* lease.proto explains the fields of each kind, and of the items in its lists. Slices borrow from the frame. */
struct lease_frame {
    enum lease_kind kind;
    union {
        struct lease_frame_report report;
        struct lease_frame_answer answer;
        struct lease_frame_progress progress;
    };
};

/* Writing: begin, then the lists in the order of these functions. The buffer was made with buf_init(..,
 * LEASE_FRAME_MAX) and nothing fails while lease_frame_is_full was false before each item. */
void lease_frame_begin(struct buf *out, const struct lease_frame *frame);
bool lease_frame_is_full(const struct buf *out);
void lease_frame_put_item(struct buf *out, const struct lease_item *item);
void lease_frame_put_follow(struct buf *out, uint64_t barrier);
void lease_frame_put_unfollow(struct buf *out, uint64_t barrier);
void lease_frame_put_complete(struct buf *out);
void lease_frame_put_admission(struct buf *out, const struct lease_admission *admission);
void lease_frame_put_end(struct buf *out, const struct lease_ending *end);
void lease_frame_put_waiting(struct buf *out, const struct lease_waiting *waiting);

/* Whether the frame is for lease_leader_receive rather than lease_node_receive. Looks at the beginning only. */
bool lease_frame_for_leader(struct slice frame);
/* False, and nothing changed, unless `bytes` are well-formed. */
bool lease_frame_decode(struct slice bytes, struct lease_frame *frame) LAPSE_MUST_USE;

/* Reading a frame's lists: lease_item_next, _admission_next, _ending_next, _waiting_next, and for barriers: */
bool lease_barrier_next(struct slice *list, uint64_t *barrier);

#endif
