/* Tests that a node returns to its event loop between expensive entries and between expensive reads. */
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

#define COST_US 2000
#define COUNT 20u

Test(replica_yield, a_follower_with_a_backlog_applies_one_expensive_entry_per_flush)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    follower->cut_off = true;
    for (uint32_t i = 0; i < COUNT; i++)
        fixture_fill(leader, 1, 100 + i);
    follower->apply_us = COST_US;
    follower->cut_off = false;
    fixture_run(fixture, 1000);
    expect_eq(follower->flush_us_max, COST_US);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

static void finish_expensive_read(struct replica_read *read, lapse_result result, int64_t time_ms)
{
    struct fixture *fixture = read->owner;
    (void)time_ms;
    expect(lapse_is_ok(result));
    fixture->now_us += COST_US;
    read->owner = NULL;
}

Test(replica_yield, a_node_finishes_one_expensive_read_per_flush)
{
    struct fixture *fixture = three();
    struct fixture_node *follower = fixture_follower(fixture);
    struct replica_read reads[COUNT];
    for (uint32_t i = 0; i < COUNT; i++) {
        reads[i] = (struct replica_read){.done = finish_expensive_read, .owner = fixture};
        replica_read(follower->replica, &reads[i], 1000);
    }
    fixture_run(fixture, 500);
    expect_eq(follower->flush_us_max, COST_US);
    for (uint32_t i = 0; i < COUNT; i++)
        expect_null(reads[i].owner);
    fixture_free(fixture);
}
