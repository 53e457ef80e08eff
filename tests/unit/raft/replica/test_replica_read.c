/* Tests how many round trips a read takes, and when a follower's request alone is not sufficient. */
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

#define WAY_MS 10

static struct fixture *start_split_cluster(uint32_t n, uint32_t voters)
{
    struct fixture *fixture = fixture_new(n, voters);
    fixture_start_all(fixture);
    fixture_fill(fixture_leader(fixture), 3, 1);
    fixture->way_us = WAY_MS * 1000;
    fixture_run(fixture, 100);
    return fixture;
}

/* Returns the number of round trips that a read takes, or 0 if it fails. */
static int64_t round_trips_of_a_read(struct fixture_node *node)
{
    struct fixture_read read;
    int64_t ms = 0;
    fixture_read(node, &read, 1000);
    for (; read.done == 0; ms++)
        fixture_run(node->fixture, 1);
    return lapse_is_ok(read.result) ? ms / (2 * WAY_MS) : 0;
}

static void cut_off_all_but(struct fixture *fixture, const struct fixture_node *one, const struct fixture_node *other)
{
    for (uint32_t i = 0; i < fixture->n; i++)
        fixture->nodes[i].cut_off = &fixture->nodes[i] != one && &fixture->nodes[i] != other;
}

Test(replica_read, each_of_three_voters_reads_in_one_round_trip)
{
    struct fixture *fixture = start_split_cluster(3, 3);
    for (uint32_t i = 0; i < 3; i++)
        expect_eq(round_trips_of_a_read(&fixture->nodes[i]), 1, "node %u", i + 1);
    fixture_free(fixture);
}

Test(replica_read, a_follower_does_not_wait_for_a_round_of_the_leader)
{
    struct fixture *fixture = start_split_cluster(3, 3);
    struct fixture_read own, asked;
    fixture_read(fixture_follower(fixture), &asked, 1000);
    fixture_run(fixture, WAY_MS - 2);
    fixture_read(fixture_leader(fixture), &own, 1000);
    fixture_run(fixture, WAY_MS + 4);
    expect(asked.done == 1 && lapse_is_ok(asked.result));
    expect_eq(own.done, 0, "a question made before a read began proves nothing about it");
    fixture_free(fixture);
}

Test(replica_read, a_follower_and_the_leader_are_no_quorum_of_five_voters)
{
    struct fixture *fixture = start_split_cluster(5, 5);
    struct fixture_node *follower = fixture_follower(fixture);
    expect_eq(round_trips_of_a_read(follower), 2);
    cut_off_all_but(fixture, fixture_leader(fixture), follower);
    expect_eq(round_trips_of_a_read(follower), 0);
    fixture_free(fixture);
}

Test(replica_read, with_five_voters_the_requesting_follower_need_not_respond_to_the_round)
{
    struct fixture *fixture = start_split_cluster(5, 5);
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    struct fixture_node *third = fixture->nodes;
    while (third == leader || third == follower)
        third++;
    struct fixture_read read;
    fixture_read(follower, &read, 1000);
    fixture_run(fixture, WAY_MS + 1);
    cut_off_all_but(fixture, leader, third);
    fixture_run(fixture, 2 * WAY_MS + 2);
    follower->cut_off = false;
    fixture_run(fixture, WAY_MS);
    expect(read.done == 1 && lapse_is_ok(read.result));
    fixture_free(fixture);
}

Test(replica_read, the_read_request_of_a_removed_node_is_not_a_vote)
{
    struct fixture *fixture = start_split_cluster(4, 4);
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    cut_off_all_but(fixture, leader, follower);
    expect(lapse_is_ok(replica_remove(leader->replica, follower->id, NULL, NULL)));
    expect_eq(round_trips_of_a_read(follower), 0, "two nodes, of three voters, but only one of them votes");
    fixture_free(fixture);
}

Test(replica_read, a_leader_that_removes_itself_is_not_half_of_a_majority)
{
    struct fixture *fixture = start_split_cluster(3, 3);
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    cut_off_all_but(fixture, leader, follower);
    fixture_remove_leader(leader);
    expect_eq(round_trips_of_a_read(follower), 0);
    fixture_free(fixture);
}

Test(replica_read, a_new_leader_defers_a_read_until_it_knows_the_commit_index)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture), *next = fixture_follower(fixture);
    struct fixture_read read;
    fixture_fill(old, 3, 1);
    fixture->way_us = WAY_MS * 1000;
    expect(lapse_is_ok(replica_transfer(old->replica, next->id, NULL)));
    for (int ms = 0; ms < 1000 && next->led_term <= old->led_term; ms++)
        fixture_run(fixture, 1);
    for (uint32_t i = 0; i < 3; i++)
        fixture->nodes[i].hold_disk = true;
    fixture_read(old, &read, 1000);
    fixture_run(fixture, 4 * WAY_MS);
    expect(fixture_status(old).leader == next->id && read.done == 0);
    for (uint32_t i = 0; i < 3; i++)
        fixture->nodes[i].hold_disk = false;
    fixture_run(fixture, 4 * WAY_MS); /* This time is too short for a second request to the leader. */
    expect(read.done == 1 && lapse_is_ok(read.result));
    fixture_free(fixture);
}

/* If the read ignored an attempt that arrives with it, the caller could get a rejection for the first attempt of a
 * write, and the second attempt could take effect afterwards. */
Test(replica_read, a_read_of_the_whole_log_includes_a_write_attempt_that_arrives_with_it)
{
    struct fixture *fixture = three();
    struct fixture_node *follower = fixture_follower(fixture);
    struct fixture_write attempt;
    struct fixture_read read;
    fixture_run(fixture, 50);
    fixture->way_us = 2000;
    fixture_write(follower, &attempt, 1, 1, 1000);
    replica_flush(follower->replica);
    fixture_read(follower, &read, 1000);
    read.read.whole_log = true;
    while (read.done == 0)
        fixture_run(fixture, 1);
    expect(lapse_is_ok(read.result));
    expect_eq(attempt.done, 1);
    fixture_free(fixture);
}
