/* Tests that lease frames decode to what was encoded, and that other input is rejected. */

#include "node/leases/lease_frame.h"
#include "tests/sim/prng.h"
#include "tests/unit/unit.h"

static const struct random_id instance = {{1, 2, 3, 4}};

static struct buf frame_of(const struct lease_frame *head)
{
    struct buf out;
    buf_init(&out, LEASE_FRAME_MAX);
    lease_frame_begin(&out, head);
    return out;
}

static const struct lease_frame report_head = {
    .kind = LEASE_REPORT, .report = {.sent_us = 5, .age_us = 6, .applied = 7, .session = 8, .sequence = 9}};

static struct buf full_report(void)
{
    struct buf out = frame_of(&report_head);
    struct lease_item item = {.instance = instance,
                              .state = LEASE_REQUESTED,
                              .request = 11,
                              .left_us = 12,
                              .received = 14,
                              .enforced = 13,
                              .is_leaving = true,
                              .not_ended = true};
    lease_frame_put_item(&out, &item);
    lease_frame_put_item(&out, &(struct lease_item){.instance = instance, .state = LEASE_GONE});
    lease_frame_put_follow(&out, 21);
    lease_frame_put_unfollow(&out, 22);
    lease_frame_put_complete(&out);
    return out;
}

Test(lease_frame, a_report_survives_a_round_trip)
{
    struct buf out = full_report();
    struct lease_frame frame;
    struct lease_item item;
    uint64_t barrier = 0;
    expect(lease_frame_for_leader(buf_slice(&out)));
    expect(lease_frame_decode(buf_slice(&out), &frame));
    expect(frame.report.sent_us == 5 && frame.report.age_us == 6 && frame.report.applied == 7 &&
           frame.report.session == 8);
    expect(frame.report.sequence == 9 && frame.report.complete);
    struct slice items = frame.report.items, follows = frame.report.follow, unfollows = frame.report.unfollow;
    expect(lease_item_next(&items, &item));
    expect(item.state == LEASE_REQUESTED && item.request == 11 && item.left_us == 12 && item.received == 14);
    expect(item.enforced == 13 && item.is_leaving && item.not_ended);
    expect(lease_item_next(&items, &item) && item.state == LEASE_GONE && !lease_item_next(&items, &item));
    expect(lease_barrier_next(&follows, &barrier) && barrier == 21 && !lease_barrier_next(&follows, &barrier));
    expect(lease_barrier_next(&unfollows, &barrier) && barrier == 22);
    buf_free(&out);
}

Test(lease_frame, a_response_and_progress_survive_a_round_trip)
{
    struct lease_frame head = {.kind = LEASE_RESPONSE,
                               .response = {.sent_us = 1, .applied = 2, .session = 3, .incarnation = 4, .lease = true}};
    struct buf out = frame_of(&head);
    struct lease_frame frame;
    struct lease_admission admission;
    struct lease_ending end;
    struct lease_waiting waiting;
    lease_frame_put_admission(&out, &(struct lease_admission){instance, 5});
    lease_frame_put_end(&out, &(struct lease_ending){instance, LEASE_END_FENCED});
    expect(lease_frame_decode(buf_slice(&out), &frame) && !lease_frame_for_leader(buf_slice(&out)));
    expect(frame.response.incarnation == 4 && frame.response.lease && frame.response.session == 3 &&
           frame.response.applied == 2 && frame.response.sent_us == 1);
    struct slice admissions = frame.response.admissions, ends = frame.response.ends;
    expect(lease_admission_next(&admissions, &admission) && admission.request == 5);
    expect(lease_ending_next(&ends, &end) && end.reason == LEASE_END_FENCED);
    buf_free(&out);
    head = (struct lease_frame){.kind = LEASE_PROGRESS, .progress = {.barrier = 6, .omitted = 7}};
    out = frame_of(&head);
    lease_frame_put_waiting(&out, &(struct lease_waiting){instance, slice_str("p"), 6, 8, slice_str("r")});
    expect(lease_frame_decode(buf_slice(&out), &frame) && frame.progress.barrier == 6 && frame.progress.omitted == 7);
    expect(lease_waiting_next(&frame.progress.waiting, &waiting) && waiting.level == 6 && waiting.left_ms == 8);
    expect(slice_equal(waiting.point, slice_str("p")) && slice_equal(waiting.reason, slice_str("r")));
    buf_free(&out);
}

Test(lease_frame, a_truncated_frame_is_invalid_unless_it_ends_at_a_list_item)
{
    struct buf out = full_report();
    struct lease_frame frame;
    uint32_t taken = 0;
    for (size_t len = 0; len < out.len; len++)
        taken += lease_frame_decode(slice_of(out.data, len), &frame);
    /* A truncated frame is still valid if it ends after one of the ping's three fields, after the report's sequence
     * number, or after one of the four items. */
    expect_eq(taken, 3 + 1 + 4);
    buf_free(&out);
}

static bool is_accepted(const struct lease_frame *head, const struct lease_item *item)
{
    struct buf out = frame_of(head);
    struct lease_frame frame;
    if (item != NULL)
        lease_frame_put_item(&out, item);
    bool good = lease_frame_decode(buf_slice(&out), &frame);
    buf_free(&out);
    return good;
}

Test(lease_frame, contradictions_are_refused)
{
    const struct lease_item good = {.instance = instance, .state = LEASE_SUSPENDED, .left_us = 1};
    struct lease_item item = good;
    expect(is_accepted(&report_head, &good));
    item.request = 1;
    expect(!is_accepted(&report_head, &item), "an admission request of a point that is cut");
    item = good, item.state = LEASE_REQUESTED;
    expect(!is_accepted(&report_head, &item), "an admission request without a number");
    item = good, item.state = LEASE_ADMITTED;
    expect(!is_accepted(&report_head, &item), "a lease end for a point that is still being renewed");
    item = good, item.enforced = 2, item.received = 1;
    expect(!is_accepted(&report_head, &item), "enforced before it was received");
    item = good, item.left_us = LEASE_TIME_MAX + 1;
    expect(!is_accepted(&report_head, &item));
    struct lease_frame head = report_head;
    head.report.sequence = 0;
    expect(!is_accepted(&head, NULL), "a session without a sequence");
    head.report.session = 0;
    expect(is_accepted(&head, NULL) && !is_accepted(&head, &good), "a report without a session");
    head = (struct lease_frame){.kind = LEASE_RESPONSE, .response = {.sent_us = 1, .incarnation = 1}};
    expect(!is_accepted(&head, NULL), "an answer without a session");
    head = (struct lease_frame){.kind = LEASE_PROGRESS, .progress.barrier = 1};
    expect(is_accepted(&head, NULL) && !is_accepted(&head, &good), "a report's item in progress");
}

Test(lease_frame, the_largest_items_fill_a_frame_to_its_limit_and_not_beyond)
{
    struct lease_frame frame;
    struct buf out = frame_of(&report_head);
    struct lease_item item = {.instance = instance, .received = UINT64_MAX, .enforced = UINT64_MAX, .is_leaving = true};
    while (!lease_frame_is_full(&out))
        lease_frame_put_item(&out, &item);
    lease_frame_put_complete(&out);
    expect(out.len <= LEASE_FRAME_MAX && lease_frame_decode(buf_slice(&out), &frame) && frame.report.complete);
    buf_free(&out);
}

Test(lease_frame, corrupted_bytes_never_cause_an_overread)
{
    struct prng prng = {11};
    struct buf out = full_report();
    for (uint32_t round = 0; round < 100000; round++) {
        size_t at = prng_below(&prng, out.len);
        uint8_t before = out.data[at];
        struct lease_frame frame;
        struct lease_item item;
        out.data[at] = (uint8_t)prng_next(&prng);
        if (lease_frame_decode(buf_slice(&out), &frame)) {
            while (lease_item_next(&frame.report.items, &item))
                expect_leq(item.enforced, item.received);
        }
        out.data[at] = before;
    }
    buf_free(&out);
}
