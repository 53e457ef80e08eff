#include "raft/replica/outbox.h"

#include <stdlib.h>

#include "base/check.h"

/* Maximum total size of the queued frames. It is far more than a node sends during the few milliseconds that persisting
 * a vote takes. */
#define OUTBOX_BYTES_MAX (64u * 1024 * 1024)

struct outbox_frame {
    STAILQ_ENTRY(outbox_frame) link;
    uint64_t to;
    uint64_t barrier; /* The frame is sent once this many writes of a term or vote have completed. */
    struct buf bytes;
};

void outbox_init(struct outbox *outbox)
{
    *outbox = (struct outbox){.frames = STAILQ_HEAD_INITIALIZER(outbox->frames)};
}

void outbox_move(struct outbox *to, struct outbox *from)
{
    *to = *from;
    STAILQ_INIT(&to->frames);
    STAILQ_CONCAT(&to->frames, &from->frames);
    outbox_init(from);
}

static void pop_frame(struct outbox *outbox)
{
    struct outbox_frame *frame = STAILQ_FIRST(&outbox->frames);
    STAILQ_REMOVE_HEAD(&outbox->frames, link);
    outbox->bytes -= frame->bytes.len;
    buf_free(&frame->bytes);
    free(frame);
}

void outbox_free(struct outbox *outbox)
{
    while (!STAILQ_EMPTY(&outbox->frames))
        pop_frame(outbox);
}

void outbox_push(struct outbox *outbox, uint64_t to, struct buf *frame)
{
    if (outbox->bytes + frame->len > OUTBOX_BYTES_MAX) {
        buf_free(frame);
        return;
    }
    struct outbox_frame *item = mem_calloc(1, sizeof *item);
    *item = (struct outbox_frame){.to = to, .barrier = outbox->raised, .bytes = *frame};
    *frame = (struct buf){.max = frame->max};
    STAILQ_INSERT_TAIL(&outbox->frames, item, link);
    outbox->bytes += item->bytes.len;
}

void outbox_raise(struct outbox *outbox)
{
    outbox->raised++;
}

void outbox_pass(struct outbox *outbox)
{
    CHECK(outbox->passed < outbox->raised);
    outbox->passed++;
}

void outbox_drain(struct outbox *outbox, void (*send)(void *arg, uint64_t to, struct slice frame), void *arg)
{
    const struct outbox_frame *frame;
    while ((frame = STAILQ_FIRST(&outbox->frames)) != NULL && frame->barrier <= outbox->passed) {
        send(arg, frame->to, buf_slice(&frame->bytes));
        pop_frame(outbox);
    }
}
