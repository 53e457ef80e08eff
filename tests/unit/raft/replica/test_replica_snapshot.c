/* Tests that nodes write their snapshots one at a time, and that no node waits indefinitely. */
#include "store/state/internal.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

#define DUE_ENTRIES 40u

static void commit_entries(struct fixture *fixture, uint32_t n)
{
    struct fixture_node *leader = fixture_leader(fixture);
    for (uint32_t i = 0; i < n; i++) {
        struct fixture_write write;
        fixture_write(leader, &write, 100 + (uint32_t)fixture_status(leader).last_index, 0, 1000);
        while (write.done == 0)
            fixture_run(fixture, 1);
    }
}

/* Returns three nodes whose snapshots are due at the next entry and are held until the test releases them. Node 3 is
 * the leader, so it applies that entry first, but its ID gives it the last turn. */
static struct fixture *nearly_due(int64_t way_ms)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture->options.snapshot_entries = DUE_ENTRIES;
    fixture->options.election_timeout_ms = 1000;
    fixture_start_all(fixture);
    struct fixture_node *leader = &fixture->nodes[2];
    if (fixture_leader(fixture) != leader)
        expect(lapse_is_ok(replica_transfer(fixture_leader(fixture)->replica, leader->id, NULL)));
    fixture_run(fixture, 100);
    fixture->way_us = way_ms * 1000;
    /* Run until all nodes have measured the new, longer latency. */
    for (uint32_t i = 0; way_ms > 0 && i < 3 * 25; i++) {
        replica_tick(fixture->nodes[i % 3].replica);
        fixture_run(fixture, 334);
    }
    commit_entries(fixture, DUE_ENTRIES - 1 - (uint32_t)fixture_status(leader).applied_index);
    for (uint32_t i = 0; i < 3; i++)
        fixture->nodes[i].hold_save = true;
    return fixture;
}

/* Runs for `ms` and returns a bit mask of the nodes that are writing a snapshot. Bit 0 is node 1. */
static uint32_t writers_after(struct fixture *fixture, int64_t ms)
{
    uint32_t writers = 0;
    fixture_run(fixture, ms);
    for (uint32_t i = 0; i < 3; i++)
        writers |= (uint32_t)(fixture->nodes[i].save != NULL) << i;
    return writers;
}

Test(replica_snapshot, nodes_write_one_after_another_at_any_duration_and_distance)
{
    for (int64_t way_ms = 0; way_ms <= 100; way_ms += 100) {
        struct fixture *fixture = nearly_due(way_ms);
        commit_entries(fixture, 1);
        for (uint32_t turn = 0, done = 0; turn < 3; turn++) {
            uint32_t writers = writers_after(fixture, 2000);
            expect(__builtin_popcount(writers) == 1 && (writers & done) == 0, "turn %u: %x", turn, writers);
            done |= writers;
            fixture->nodes[__builtin_ctz(writers)].hold_save = false;
        }
        fixture_run(fixture, 10);
        for (uint32_t i = 0; i < 3; i++)
            expect_eq(fixture_status(&fixture->nodes[i]).snapshots_taken, 1);
        fixture_free(fixture);
    }
}

Test(replica_snapshot, the_next_node_begins_as_soon_as_one_has_written)
{
    struct fixture *fixture = nearly_due(0);
    commit_entries(fixture, 1);
    expect_eq(writers_after(fixture, 100), 1);
    fixture->nodes[0].hold_save = false;
    fixture->nodes[0].hold_log = true;
    expect_eq(writers_after(fixture, 2), 2, "also while the first one keeps its log for the audit");
    fixture_free(fixture);
}

Test(replica_snapshot, a_node_that_dies_while_it_writes_is_forgotten)
{
    struct fixture *fixture = nearly_due(0);
    commit_entries(fixture, 1);
    expect_eq(writers_after(fixture, 100), 1);
    fixture_kill(&fixture->nodes[0]);
    expect_eq(writers_after(fixture, 1100), 2);
    fixture_free(fixture);
}

Test(replica_snapshot, a_node_with_a_full_disk_or_a_log_grown_by_half_does_not_wait)
{
    struct fixture *fixture = nearly_due(0);
    commit_entries(fixture, DUE_ENTRIES / 2 - 1);
    expect_eq(writers_after(fixture, 100), 1);
    replica_set_low_on_space(fixture->nodes[2].replica, true);
    expect_eq(writers_after(fixture, 1), 1 | 4);
    replica_set_low_on_space(fixture->nodes[2].replica, false);
    commit_entries(fixture, 2);
    expect_eq(writers_after(fixture, 1), 1 | 2 | 4);
    fixture_free(fixture);
}
