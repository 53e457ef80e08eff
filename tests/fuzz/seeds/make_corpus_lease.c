/* Seeds of lease frames: one frame of each kind with all its fields, and the smallest possible frame. */
#include "node/leases/lease_frame.h"
#include "tests/fuzz/seeds/make_corpus.h"

static const struct random_id instance = {{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}};

static void write_frame_seed(const char *name, struct buf *out)
{
    seed_write("lease", name, SEED_NO_PREFIX, buf_slice(out));
    buf_free(out);
}

static struct buf begin_frame(const struct lease_frame *head)
{
    struct buf out;
    buf_init(&out, LEASE_FRAME_MAX);
    lease_frame_begin(&out, head);
    return out;
}

static void seed_reports(void)
{
    struct lease_item wanted = {.instance = instance, .state = LEASE_REQUESTED, .request = 7, .left_us = 2900000};
    struct lease_item acked = {.instance = instance, .received = 310, .enforced = 309, .is_leaving = true};
    struct lease_item cut = {.instance = instance, .state = LEASE_SUSPENDED, .left_us = 1, .received = 5};
    struct lease_item gone = {.instance = instance, .state = LEASE_GONE};
    struct lease_frame head = {.kind = LEASE_REPORT, .report.sent_us = 123456789};
    struct buf ping = begin_frame(&head);
    write_frame_seed("report-ping", &ping);
    head.report.age_us = 3600000000, head.report.applied = 310, head.report.session = 2, head.report.sequence = 1;
    struct buf report = begin_frame(&head);
    lease_frame_put_item(&report, &wanted);
    lease_frame_put_item(&report, &acked);
    lease_frame_put_item(&report, &cut);
    lease_frame_put_item(&report, &gone);
    lease_frame_put_follow(&report, 310);
    lease_frame_put_follow(&report, 312);
    lease_frame_put_unfollow(&report, 300);
    lease_frame_put_complete(&report);
    write_frame_seed("report-full", &report);
}

static void seed_answers(void)
{
    struct lease_frame answer = {
        .kind = LEASE_RESPONSE,
        .response = {.sent_us = 123456789, .applied = 310, .session = 2, .incarnation = 42, .lease = true}};
    struct lease_frame progress = {.kind = LEASE_PROGRESS, .progress = {.barrier = 310, .omitted = 3}};
    struct buf out = begin_frame(&answer);
    lease_frame_put_admission(&out, &(struct lease_admission){instance, 7});
    lease_frame_put_end(&out, &(struct lease_ending){instance, LEASE_END_EXPIRED});
    write_frame_seed("answer-full", &out);
    out = begin_frame(&progress);
    lease_frame_put_waiting(&out, &(struct lease_waiting){instance, slice_str("edge-eu-1"), LEASE_WAITING, 2900, {0}});
    lease_frame_put_waiting(
        &out, &(struct lease_waiting){instance, slice_str("edge-eu-2"), RECEIPT_FAILED, 0, slice_str("stuck")});
    write_frame_seed("progress-full", &out);
}

void seed_lease(void)
{
    seed_reports();
    seed_answers();
}
