#include "node/audit/audit_frame.h"

#include "base/wire.h"

lapse_result audit_frame_encode(const struct audit_frame *frame, struct buf *out)
{
    struct wire_writer wire = wire_writer(out);
    audit_frame_write(&wire, frame);
    return wire.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

lapse_result audit_frame_add(uint64_t epoch, struct slice event, struct buf *out)
{
    struct wire_writer wire = wire_writer(out);
    audit_frame_record_put(&wire, FIELD_AUDIT_FRAME_RECORDS, &(struct audit_frame_record){epoch, event});
    return wire.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

static bool records_are_sound(const struct audit_frame_records *records)
{
    if (records->hash.len != sizeof(struct chain_head))
        return false;
    if (records->n_records == 0)
        return records->first == 0 && records->last == 0;
    return records->first > 0 && records->last >= records->first &&
           records->last - records->first + 1 == records->n_records;
}

bool audit_frame_check(const struct audit_frame *frame)
{
    if (frame->kind == AUDIT_RANGE)
        return frame->range.first > 0 && frame->range.first <= frame->range.last;
    return frame->kind == AUDIT_HEAD_ANNOUNCEMENT || records_are_sound(&frame->records);
}

lapse_result audit_frame_decode(struct slice bytes, struct audit_frame *frame, struct lapse_error *error)
{
    struct audit_frame read = {0};
    if (bytes.len > AUDIT_FRAME_MAX || !audit_frame_read(bytes, &read))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "an audit frame of %zu bytes is malformed", bytes.len);
    *frame = read;
    return lapse_ok();
}

struct chain_head audit_frame_head(const struct audit_frame_records *records)
{
    struct chain_head head;
    memcpy(head.hash, records->hash.data, sizeof head.hash);
    return head;
}
