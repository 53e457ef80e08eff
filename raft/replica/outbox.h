/* An ordered queue of outgoing frames, some of which wait for a disk write.
 *
 *   push --> [ f1 f2 | f3 f4 ] --> drain      |: a term or vote that must be durable before f3 is sent
 *
 * A node that revealed a term or vote and then lost it in a crash could vote twice. Every new term or vote therefore
 * blocks the queue with a write barrier, which is unrelated to the barrier of a revocation. All frames that are pushed
 * afterwards, related or not, wait until that write is durable. A candidate pushes its vote requests before it raises
 * the barrier (raft/consensus/consensus_vote.c). */
#ifndef LAPSE_RAFT_REPLICA_OUTBOX_H
#define LAPSE_RAFT_REPLICA_OUTBOX_H

#include <sys/queue.h>

#include "base/bytes.h"

struct outbox {
    STAILQ_HEAD(, outbox_frame) frames;
    uint64_t raised, passed; /* Numbers of term or vote writes that were started, and that have completed. */
    size_t bytes;
};

void outbox_init(struct outbox *outbox);
/* Initializes `to` with the contents of `from`, which becomes empty. An outbox must not be copied by assignment. */
void outbox_move(struct outbox *to, struct outbox *from);
void outbox_free(struct outbox *outbox);
/* Queues a frame and takes over the buffer's memory. The frame is dropped if the outbox is full, which the peer
 * protocol tolerates. */
void outbox_push(struct outbox *outbox, uint64_t to, struct buf *frame);
void outbox_raise(struct outbox *outbox);
/* Records that the oldest pending write of a term or vote has completed, which unblocks the frames that waited for
 * it. */
void outbox_pass(struct outbox *outbox);
/* Returns true if a frame that is pushed now would have to wait. */
static inline bool outbox_is_held(const struct outbox *outbox)
{
    return outbox->raised != outbox->passed;
}
/* Passes all frames that do not wait for a write of a term or vote to `send`, in order. */
void outbox_drain(struct outbox *outbox, void (*send)(void *arg, uint64_t to, struct slice frame), void *arg);

#endif
