/* Tests disks that hang, whose jobs neither complete nor fail. */

#include "proto/command/levels.h"
#include "store/cluster/feature_level.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

#define HANGS_MS 400

static struct fixture *three_that_notice_soon(void)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture->options.disk_hangs_ms = HANGS_MS;
    fixture_start_all(fixture);
    fixture_fill(fixture_leader(fixture), 3, 1);
    return fixture;
}

Test(replica_disk, G1_a_leader_whose_disk_hangs_hands_over_and_nothing_acknowledged_is_lost)
{
    struct fixture *fixture = three_that_notice_soon();
    struct fixture_node *old = fixture_leader(fixture);
    old->hold_disk = true;
    fixture_fill(old, 5, 10); /* The writes commit, because the other nodes persist them. */
    expect_eq(fixture_leader(fixture), old);
    fixture_run(fixture, HANGS_MS + 100);
    struct fixture_node *leader = fixture_leader(fixture);
    expect_neq(leader, old);
    expect(fixture_status(old).disk_hangs && fixture_status(old).disk_stalled_ms >= HANGS_MS);
    expect_geq(fixture_status(leader).applied_index, fixture_status(old).applied_index);
    fixture_kill(old);
    fixture_fill(leader, 5, 20);
    fixture_free(fixture);
}

/* Returns a cluster whose leader's disk has just hung, while `behind` needs entries that are only on that disk. */
static struct fixture *hang_leader_during_catch_up(struct fixture_node **behind, struct fixture_write *write)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture->options.disk_hangs_ms = HANGS_MS;
    fixture->options.loaded_bytes = 1;
    fixture_start_all(fixture);
    struct fixture_node *leader = fixture_leader(fixture);
    *behind = fixture_follower(fixture);
    fixture_kill(*behind);
    fixture_fill(leader, 20, 1);
    leader->hold_disk = true;
    fixture_start(*behind);
    fixture_write(leader, write, 30, 30, 60000);
    fixture_run(fixture, HANGS_MS / 2);
    expect_eq(write->done, 0);
    return fixture;
}

Test(replica_disk, G11_a_leader_transfers_leadership_if_a_follower_must_catch_up_from_its_hung_disk)
{
    struct fixture_node *behind;
    struct fixture_write write;
    struct fixture *fixture = hang_leader_during_catch_up(&behind, &write);
    fixture_run(fixture, HANGS_MS + 500);
    expect_neq(fixture_status(behind).leader, write.node->id);
    fixture_kill(write.node);
    fixture_fill(behind, 5, 40);
    fixture_free(fixture);
}

/* Checks that the node keeps leading and confirms reads for 12 s. */
static void expect_stable_leader(struct fixture_node *leader)
{
    const uint64_t term = fixture_status(leader).term;
    for (int i = 0; i < 120; i++) {
        struct fixture_read read;
        fixture_read(leader, &read, 1000);
        fixture_run(leader->fixture, 100);
        expect(read.done == 1 && lapse_is_ok(read.result) && fixture_status(leader).term == term);
    }
}

Test(replica_disk, a_leader_requests_no_test_writes_at_level_5)
{
    struct fixture_node *behind;
    struct fixture_write write;
    struct fixture *fixture = hang_leader_during_catch_up(&behind, &write);
    level_set((struct store *)replica_store(write.node->replica), LEVEL_FIFTH);
    expect_stable_leader(write.node);
    fixture_free(fixture);
}

Test(replica_disk, a_leader_stays_if_the_idle_disk_of_a_lagging_follower_hangs_too)
{
    struct fixture_node *behind;
    struct fixture_write write;
    struct fixture *fixture = hang_leader_during_catch_up(&behind, &write);
    behind->hold_disk = true;
    expect_stable_leader(write.node);
    fixture_free(fixture);
}

Test(replica_disk, a_leader_stays_if_the_other_disks_hang_after_they_have_committed_without_it)
{
    struct fixture *fixture = three_that_notice_soon();
    struct fixture_node *leader = fixture_leader(fixture);
    leader->hold_disk = true;
    fixture_fill(leader, 5, 10);
    for (uint32_t i = 0; i < fixture->n; i++)
        fixture->nodes[i].hold_disk = true;
    expect_stable_leader(leader);
    fixture_free(fixture);
}

Test(replica_disk, a_node_whose_disk_recovers_participates_again)
{
    struct fixture *fixture = three_that_notice_soon();
    struct fixture_node *old = fixture_leader(fixture);
    old->hold_disk = true;
    fixture_fill(old, 5, 10);
    fixture_run(fixture, HANGS_MS + 100);
    fixture_fill(fixture_leader(fixture), 5, 20);
    old->hold_disk = false;
    fixture_run(fixture, 200);
    expect(!fixture_status(old).disk_hangs && fixture_status(old).disk_stalled_ms == 0);
    expect_eq(fixture_status(old).applied_index, fixture_status(fixture_leader(fixture)).applied_index);
    fixture_fill(old, 5, 30);
    fixture_free(fixture);
}

Test(replica_disk, an_irreplaceable_leader_stays_and_confirms_reads)
{
    struct fixture *fixture = three_that_notice_soon();
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_write write;
    struct fixture_read read;
    fixture_kill(fixture_follower(fixture));
    leader->hold_disk = true;
    fixture_write(leader, &write, 10, 10, 60000);
    fixture_run(fixture, 5 * HANGS_MS);
    expect(fixture_status(leader).disk_hangs && write.done == 0);
    expect_eq(fixture_leader(fixture), leader);
    fixture_read(leader, &read, 1000);
    fixture_run(fixture, 50);
    expect(read.done == 1 && lapse_is_ok(read.result));
    leader->hold_disk = false;
    fixture_run(fixture, 50);
    expect(write.done == 1 && write.outcome.error.code == LAPSE_OK, "%s", write.outcome.error.message);
    fixture_free(fixture);
}

Test(replica_disk, a_slow_disk_that_makes_progress_is_not_hung)
{
    struct fixture *fixture = three_that_notice_soon();
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_write writes[20];
    leader->hold_disk = true;
    for (uint32_t i = 0; i < 20; i++) {
        fixture_write(leader, &writes[i], 10 + i, 10 + i, 60000);
        fixture_run(fixture, HANGS_MS / 4);
        if (i % 2 == 1)
            expect(fixture_do_job(leader));
        expect(!fixture_status(leader).disk_hangs);
    }
    expect_eq(fixture_leader(fixture), leader);
    fixture_free(fixture);
}

Test(replica_disk, a_slow_disk_is_not_mistaken_for_a_slow_network)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_write writes[20];
    fixture->way_us = 2000;
    for (uint32_t i = 0; i < fixture->n; i++)
        fixture->nodes[i].hold_disk = &fixture->nodes[i] != leader;
    for (uint32_t i = 0; i < 20; i++) {
        fixture_write(leader, &writes[i], 10 + i, 10 + i, 60000);
        /* Shorter than the heartbeat interval, or a heartbeat's response would arrive before the write's. */
        fixture_run(fixture, 5);
        for (uint32_t k = 0; k < fixture->n; k++)
            (void)fixture_do_job(&fixture->nodes[k]);
        fixture_run(fixture, 10);
    }
    expect_eq(writes[18].done, 1);
    expect_geq(leader->round_trips, 20);
    expect_eq(leader->round_trip_us_max, 2 * fixture->way_us);
    fixture_free(fixture);
}

Test(replica_disk, a_process_pause_is_not_mistaken_for_a_hung_disk)
{
    struct fixture *fixture = three_that_notice_soon();
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_write write;
    leader->hold_disk = true;
    fixture_write(leader, &write, 10, 10, 600000);
    fixture_run(fixture, 5);
    fixture->now_us += 60 * 1000 * 1000;
    fixture_run(fixture, 5);
    expect(!fixture_status(leader).disk_hangs);
    fixture_free(fixture);
}
