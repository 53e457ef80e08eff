/* Fuzzes the audit frames between nodes, and the signed heads in them. If a frame is accepted, iterating over its
 * records must stay within its bytes, and its encoding must be stable. */
#include "base/check.h"
#include "node/audit/audit_frame.h"
#include "node/audit/audit_sign.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static uint64_t count_records(const struct audit_frame *frame)
{
    struct slice all = frame->records.records, list = all;
    struct audit_frame_record record;
    uint64_t n = 0;
    for (; audit_frame_record_next(&list, &record); n++)
        CHECK(record.event.data >= all.data && record.event.data + record.event.len <= all.data + all.len);
    return n;
}

static void check_round_trip(const struct audit_frame *frame)
{
    struct audit_frame again;
    struct buf once, twice;
    buf_init(&once, AUDIT_FRAME_MAX);
    buf_init(&twice, AUDIT_FRAME_MAX);
    CHECK(lapse_is_ok(audit_frame_encode(frame, &once)));
    CHECK(lapse_is_ok(audit_frame_decode(buf_slice(&once), &again, NULL)));
    CHECK(lapse_is_ok(audit_frame_encode(&again, &twice)) && slice_equal(buf_slice(&once), buf_slice(&twice)));
    buf_free(&once);
    buf_free(&twice);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct audit_frame frame;
    struct audit_claim claim;
    if (lapse_is_ok(audit_head_read(slice_of(data, size), slice_str("test"), &claim, NULL)))
        (void)audit_claim_is_signed(&claim, slice_str("test"));
    if (!lapse_is_ok(audit_frame_decode(slice_of(data, size), &frame, NULL)))
        return 0;
    if (frame.kind == AUDIT_RECORDS)
        CHECK(count_records(&frame) == (frame.records.first == 0 ? 0 : frame.records.last - frame.records.first + 1));
    check_round_trip(&frame);
    if (frame.kind == AUDIT_HEAD_ANNOUNCEMENT &&
        lapse_is_ok(audit_head_read(frame.head_announcement.signed_head, slice_str("test"), &claim, NULL)))
        (void)audit_claim_is_signed(&claim, slice_str("test"));
    return 0;
}
