/* Fuzzes lease frames. It must be possible to iterate over an accepted frame, and its values must be within their
 * limits. */
#include <stdlib.h>

#include "base/check.h"
#include "node/leases/lease_frame.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static volatile uint8_t sum;

/* Reads every byte, so that the sanitizer checks it. */
static void read_all(struct slice bytes)
{
    for (size_t i = 0; i < bytes.len; i++)
        sum = (uint8_t)(sum + bytes.data[i]);
}

static void walk_report(const struct lease_frame *frame)
{
    struct slice items = frame->report.items, follows = frame->report.follow, unfollows = frame->report.unfollow;
    struct lease_item item;
    uint64_t barrier;
    while (lease_item_next(&items, &item)) {
        CHECK(item.state <= LEASE_GONE);
        CHECK(item.left_us <= LEASE_TIME_MAX && item.enforced <= item.received);
    }
    while (lease_barrier_next(&follows, &barrier) || lease_barrier_next(&unfollows, &barrier))
        CHECK(barrier > 0);
}

static void walk_rest(const struct lease_frame *frame)
{
    struct slice admissions = {0}, ends = {0}, list = {0};
    struct lease_admission admission;
    struct lease_ending end;
    struct lease_waiting waiting;
    if (frame->kind == LEASE_PROGRESS)
        list = frame->progress.waiting;
    else
        admissions = frame->response.admissions, ends = frame->response.ends;
    while (lease_admission_next(&admissions, &admission))
        CHECK(admission.request > 0);
    while (lease_ending_next(&ends, &end))
        CHECK(end.reason >= LEASE_END_EXPIRED && end.reason <= LEASE_END_UNKNOWN);
    while (lease_waiting_next(&list, &waiting)) {
        read_all(waiting.point);
        read_all(waiting.reason);
        CHECK(waiting.point.len <= LIMIT_POINT_ID && waiting.reason.len <= LIMIT_RECEIPT_REASON);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct lease_frame frame;
    /* With a separate copy of the input, the sanitizer detects a read past its end. */
    uint8_t *exact = mem_alloc(size > 0 ? size : 1);
    if (size > 0)
        memcpy(exact, data, size);
    struct slice bytes = slice_of(exact, size);
    bool for_leader = lease_frame_for_leader(bytes);
    if (lease_frame_decode(bytes, &frame)) {
        CHECK(for_leader == (frame.kind == LEASE_REPORT) && (!for_leader || frame.report.sent_us <= LEASE_TIME_MAX));
        if (for_leader)
            walk_report(&frame);
        else
            walk_rest(&frame);
    }
    free(exact);
    return 0;
}
