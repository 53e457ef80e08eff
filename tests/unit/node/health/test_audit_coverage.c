/* Tests which audit records count as lost, as missing, and as stored by only one member. */
#include "node/health/audit_coverage.h"
#include "tests/unit/unit.h"

#define REVISION 1000u
#define SETTLED 990u

static const struct audit_loss no_loss;

/* Returns a member that has reached REVISION, with one gap unless `gap_first` is 0. */
static struct audit_member create_member(uint64_t oldest, uint64_t gap_first, uint64_t gap_last)
{
    return (struct audit_member){
        .is_current = true,
        .inventory = {.oldest = oldest, .newest = REVISION, .n_gaps = gap_first != 0, .gaps = {{gap_first, gap_last}}}};
}

static struct audit_coverage create_cluster(struct audit_member a, struct audit_member b, struct audit_member c)
{
    return (struct audit_coverage){.members = {a, b, c}, .n_members = 3};
}

/* Expects that the removal of the first member loses the records from `first` to `last`, or none if both are 0. */
static void expect_last_copy_after(const struct audit_loss *loss, struct audit_coverage coverage, uint64_t first,
                                   uint64_t last)
{
    struct revision_range range;
    if (!audit_coverage_find_last_copy(&coverage, loss, 0, SETTLED, REVISION, &range))
        range = (struct revision_range){0};
    expect_eq(range.first, first);
    expect_eq(range.last, last);
}

static void expect_last_copy(struct audit_coverage coverage, uint64_t first, uint64_t last)
{
    expect_last_copy_after(&no_loss, coverage, first, last);
}

static void expect_loss_after(const struct audit_loss *previous, struct audit_coverage coverage, uint64_t first,
                              uint64_t last)
{
    struct audit_loss loss;
    audit_coverage_find_loss(&coverage, previous, &loss);
    expect_eq(loss.n_ranges, first != 0);
    expect(loss.n_ranges == 0 || (loss.ranges[0].first == first && loss.ranges[0].last == last));
}

static void expect_loss(struct audit_coverage coverage, uint64_t first, uint64_t last)
{
    expect_loss_after(&no_loss, coverage, first, last);
}

static const struct audit_member unknown;

Test(audit_coverage, a_member_has_the_last_copy_of_the_records_that_all_others_lack)
{
    const struct audit_member complete = create_member(1, 0, 0);
    expect_last_copy(create_cluster(complete, create_member(1, 1, 500), complete), 0, 0);
    expect_last_copy(create_cluster(complete, create_member(1, 1, 500), create_member(1, 501, 900)), 0, 0);
    expect_last_copy(create_cluster(complete, create_member(1, 1, 500), create_member(1, 500, 900)), 500, 500);
    expect_loss(create_cluster(complete, create_member(1, 1, 500), create_member(1, 1, 500)), 0, 0);
}

Test(audit_coverage, a_member_without_a_current_report_is_no_evidence_of_a_copy)
{
    struct audit_member down = create_member(1, 0, 0);
    down.is_current = false;
    expect_last_copy(create_cluster(create_member(1, 0, 0), down, create_member(1, 1, 500)), 1, 500);
    expect_last_copy(create_cluster(create_member(1, 0, 0), unknown, unknown), 1, REVISION);
    expect_loss(create_cluster(down, create_member(1, 1, 500), create_member(1, 1, 500)), 0, 0);
    expect_loss(create_cluster(unknown, create_member(1, 1, 500), create_member(1, 1, 500)), 0, 0);
}

Test(audit_coverage, no_loss_is_declared_while_a_member_replays_and_a_replay_withdraws_a_loss)
{
    const struct audit_member lacking = create_member(1, 400, 500);
    const struct audit_loss declared = {.n_ranges = 1, .ranges = {{400, 500}}};
    struct audit_member replaying = lacking;
    replaying.is_replaying = true;
    expect_loss(create_cluster(lacking, lacking, lacking), 400, 500);
    expect_loss(create_cluster(lacking, replaying, lacking), 0, 0);
    expect_loss_after(&declared, create_cluster(lacking, replaying, lacking), 400, 500);
    replaying.inventory.n_gaps = 0;
    expect_loss_after(&declared, create_cluster(lacking, replaying, lacking), 0, 0);
}

Test(audit_coverage, a_dead_member_is_removable_unless_it_may_have_records_that_the_others_lack)
{
    struct audit_member dead = create_member(1, 1, 500);
    dead.is_current = false;
    expect_last_copy(create_cluster(unknown, create_member(1, 0, 0), create_member(1, 1, 500)), 0, 0);
    expect_last_copy(create_cluster(unknown, create_member(1, 1, 500), create_member(1, 1, 500)), 1, 500);
    expect_last_copy(create_cluster(dead, create_member(1, 1, 500), create_member(1, 1, 500)), 0, 0);
}

Test(audit_coverage, only_the_latest_records_may_still_be_unwritten)
{
    struct audit_member writing = create_member(1, 0, 0);
    writing.inventory.newest = SETTLED;
    expect_last_copy(create_cluster(create_member(1, 0, 0), writing, writing), 0, 0);
    writing.inventory.newest = SETTLED - 1;
    expect_last_copy(create_cluster(create_member(1, 0, 0), writing, writing), SETTLED, REVISION);
    expect_loss(create_cluster(writing, writing, writing), 0, 0);
}

Test(audit_coverage, records_that_were_deleted_on_purpose_are_neither_lost_nor_a_last_copy)
{
    const struct audit_member retaining = create_member(201, 0, 0), joining = create_member(1, 1, 200);
    struct audit_loss loss;
    expect_last_copy(create_cluster(create_member(1, 0, 0), retaining, retaining), 0, 0);
    expect_last_copy(create_cluster(unknown, retaining, joining), 0, 0);
    expect_last_copy(create_cluster(create_member(1, 0, 0), retaining, joining), 1, 200);
    const struct audit_coverage restored = create_cluster(retaining, joining, joining);
    audit_coverage_find_loss(&restored, &no_loss, &loss);
    expect(loss.n_ranges == 0 && loss.deleted_before == 201);
}

Test(audit_coverage, a_gap_is_missing_only_while_a_member_has_its_last_record)
{
    const struct audit_coverage coverage =
        create_cluster(create_member(1, 101, 200), create_member(1, 1, 200), create_member(1, 1, 300));
    struct audit_loss loss;
    expect_loss(coverage, 101, 200);
    audit_coverage_find_loss(&coverage, &no_loss, &loss);
    expect_eq(audit_coverage_count_missing(&coverage.members[1].inventory, &loss), 0);
    expect_eq(audit_coverage_count_missing(&coverage.members[2].inventory, &loss), 300);
    expect_last_copy(coverage, 1, 100);
}

Test(audit_coverage, a_loss_remains_until_a_member_reports_the_records_or_retention_passes_them)
{
    const struct audit_loss loss = {.n_ranges = 1, .ranges = {{101, 200}}};
    const struct audit_member lacking = create_member(1, 101, 300), retaining = create_member(301, 0, 0);
    struct audit_member replaying = lacking;
    replaying.inventory.newest = replaying.inventory.gaps[0].last = 150;
    expect_loss_after(&loss, create_cluster(unknown, unknown, unknown), 101, 200);
    expect_loss_after(&loss, create_cluster(unknown, lacking, lacking), 101, 200);
    expect_loss_after(&loss, create_cluster(replaying, lacking, lacking), 101, 200);
    expect_loss_after(&loss, create_cluster(lacking, lacking, lacking), 101, 300);
    expect_loss_after(&loss, create_cluster(unknown, lacking, create_member(1, 101, 150)), 101, 150);
    expect_loss_after(&loss, create_cluster(unknown, lacking, create_member(1, 0, 0)), 0, 0);
    expect_loss_after(&loss, create_cluster(unknown, retaining, retaining), 0, 0);
}

Test(audit_coverage, no_member_has_the_last_copy_of_a_lost_record)
{
    const struct audit_loss loss = {.n_ranges = 1, .ranges = {{101, 200}}};
    const struct audit_member lacking = create_member(1, 101, 200), lacking_more = create_member(1, 101, 300);
    expect_last_copy_after(&loss, create_cluster(unknown, lacking, lacking), 0, 0);
    expect_last_copy_after(&loss, create_cluster(unknown, lacking_more, lacking_more), 201, 300);
}
