/* Detection of members that do not respond to the leader: raft/replica/replica_silence.c. */
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

/* Returns the only member that `node` reports as silent, or 0 if there is none. */
static uint64_t find_silent(const struct fixture_node *node)
{
    uint64_t ids[LIMIT_PEERS] = {0};
    expect_leq(replica_silent_members(node->replica, ids), 1);
    return ids[0];
}

static void expect_none_silent_for(struct fixture *fixture, int64_t ms)
{
    for (; ms > 0; ms--) {
        fixture_run(fixture, 1);
        for (uint32_t i = 0; i < fixture->n; i++)
            expect_eq(find_silent(&fixture->nodes[i]), 0);
    }
}

Test(replica_silence, the_others_report_a_partitioned_follower_until_it_returns)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *silent = &fixture->nodes[leader->id % 3];
    const struct fixture_node *other = &fixture->nodes[(leader->id + 1) % 3];
    expect_none_silent_for(fixture, 100);
    silent->cut_off = true;
    expect_none_silent_for(fixture, 30);
    fixture_run(fixture, 25);
    expect_eq(find_silent(leader), silent->id);
    expect_eq(find_silent(other), silent->id);
    expect_eq(find_silent(silent), 0);
    silent->cut_off = false;
    fixture_run(fixture, 30);
    expect_none_silent_for(fixture, 100);
    fixture_free(fixture);
}

Test(replica_silence, a_partitioned_leader_reports_no_member_and_its_successor_reports_it)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture), *a = &fixture->nodes[old->id % 3];
    const struct fixture_node *b = &fixture->nodes[(old->id + 1) % 3];
    fixture_run(fixture, 100);
    old->cut_off = true;
    while (fixture_status(a).state != REPLICA_LEADER && fixture_status(b).state != REPLICA_LEADER) {
        fixture_run(fixture, 1);
        expect_eq(find_silent(old), 0);
    }
    fixture_run(fixture, 5);
    expect_eq(find_silent(a), old->id);
    expect_eq(find_silent(b), old->id);
    fixture_free(fixture);
}

Test(replica_silence, the_announcement_of_a_commit_gets_no_response_and_needs_none)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture->options.heartbeat_ms = 50; /* The next heartbeat is later than the timeout for a silent member. */
    fixture_start_all(fixture);
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    struct fixture_write write;
    fixture_run(fixture, 100);
    for (const uint32_t before = follower->acknowledgements; follower->acknowledgements == before;)
        fixture_run(fixture, 1);
    fixture_run(fixture, 10);
    const uint32_t acknowledgements = follower->acknowledgements;
    fixture_write(leader, &write, 10, 10, 1000);
    fixture_run(fixture, 4);
    expect_eq(fixture_status(follower).applied_index, write.applied);
    expect_eq(follower->acknowledgements, acknowledgements + 1);
    expect_eq(replica_get_peer_status(leader->replica, follower->id).awaited_us, 0);
    fixture_free(fixture);
}

Test(replica_silence, distant_members_are_not_silent)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture->way_us = 55000;
    fixture_start_all(fixture);
    (void)fixture_leader(fixture);
    expect_none_silent_for(fixture, 2000);
    fixture_free(fixture);
}
