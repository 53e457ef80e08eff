/* Writes and reads lease frames, and adds a check that the codecs lack: fields must not contradict each other. */
#include "node/leases/lease_frame.h"

#include "base/check.h"
#include "base/wire.h"

/* Maximum encoded size of one entry of any list in a frame. */
#define ITEM_BYTES_MAX (LIMIT_RECEIPT_REASON + LIMIT_POINT_ID + 128u)

/* --- Writing ------------------------------------------------------------------------------------------------------ */

#define PUT(out, write, ...)                                                                                           \
    do {                                                                                                               \
        struct wire_writer wire = wire_writer(out);                                                                    \
        write(&wire, __VA_ARGS__);                                                                                     \
        CHECK(!wire.failed);                                                                                           \
    } while (0)

void lease_frame_begin(struct buf *out, const struct lease_frame *frame)
{
    PUT(out, lease_frame_write, frame);
}

bool lease_frame_is_full(const struct buf *out)
{
    return out->len + ITEM_BYTES_MAX > LEASE_FRAME_MAX;
}

void lease_frame_put_item(struct buf *out, const struct lease_item *item)
{
    PUT(out, lease_item_put, FIELD_LEASE_FRAME_ITEMS, item);
}

void lease_frame_put_follow(struct buf *out, uint64_t barrier)
{
    PUT(out, wire_put_uint, FIELD_LEASE_FRAME_FOLLOW, barrier);
}

void lease_frame_put_unfollow(struct buf *out, uint64_t barrier)
{
    PUT(out, wire_put_uint, FIELD_LEASE_FRAME_UNFOLLOW, barrier);
}

void lease_frame_put_complete(struct buf *out)
{
    PUT(out, wire_put_uint, FIELD_LEASE_FRAME_COMPLETE, 1);
}

void lease_frame_put_admission(struct buf *out, const struct lease_admission *admission)
{
    PUT(out, lease_admission_put, FIELD_LEASE_FRAME_ADMISSIONS, admission);
}

void lease_frame_put_end(struct buf *out, const struct lease_ending *end)
{
    PUT(out, lease_ending_put, FIELD_LEASE_FRAME_ENDS, end);
}

void lease_frame_put_waiting(struct buf *out, const struct lease_waiting *waiting)
{
    PUT(out, lease_waiting_put, FIELD_LEASE_FRAME_WAITING, waiting);
}

/* --- Reading ------------------------------------------------------------------------------------------------------ */

bool lease_item_check(const struct lease_item *item)
{
    return (item->request > 0) == (item->state == LEASE_REQUESTED) &&
           (item->left_us == 0 || item->state != LEASE_ADMITTED) && item->enforced <= item->received;
}

bool lease_frame_check(const struct lease_frame *frame)
{
    if (frame->kind == LEASE_REPORT) {
        bool is_ping =
            frame->report.n_items + frame->report.n_follow + frame->report.n_unfollow == 0 && !frame->report.complete;
        return (frame->report.session == 0) == (frame->report.sequence == 0) && (frame->report.session > 0 || is_ping);
    }
    return frame->kind == LEASE_PROGRESS || (frame->response.session > 0 && frame->response.incarnation > 0);
}

bool lease_frame_for_leader(struct slice frame)
{
    struct wire_reader wire = wire_reader(frame);
    struct wire_field field;
    return wire_next(&wire, &field) && field.number == FIELD_LEASE_FRAME_KIND && field.type == WIRE_VARINT &&
           field.value == LEASE_REPORT;
}

bool lease_frame_decode(struct slice bytes, struct lease_frame *frame)
{
    struct lease_frame read = {0};
    if (bytes.len > LEASE_FRAME_MAX || !lease_frame_read(bytes, &read))
        return false;
    *frame = read;
    return true;
}

bool lease_barrier_next(struct slice *list, uint64_t *barrier)
{
    struct wire_field field;
    if (!wire_take(list, &field))
        return false;
    *barrier = field.value;
    return true;
}
