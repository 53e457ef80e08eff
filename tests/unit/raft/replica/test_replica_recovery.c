/* Scenarios for the replica's snapshots, restarts, faults and membership changes. */
#include <stdio.h>

#include "base/check.h"
#include "raft/limits.h"
#include "raft/peers/message.h"
#include "store/operations/limits.h"
#include "store/state/limits.h"
#include "tests/sim/virtual_disk.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

/* --- Snapshots and restarts --------------------------------------------------------------------------------------- */

Test(replica, a_cluster_restarts_with_everything_acknowledged)
{
    struct fixture *fixture = three();
    fixture_fill(fixture_leader(fixture), 100, 1);
    uint64_t revision = store_revision(replica_store(fixture_leader(fixture)->replica));
    for (uint32_t i = 0; i < 3; i++)
        fixture_kill(&fixture->nodes[i]);
    fixture_start_all(fixture);
    (void)fixture_leader(fixture);
    fixture_run(fixture, 100);
    expect_eq(store_revision(replica_store(fixture_leader(fixture)->replica)), revision);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

Test(replica, G5_a_new_cluster_elects_its_first_leader_only_when_all_members_have_responded)
{
    for (uint32_t n = 3; n <= 5; n += 2) {
        struct fixture *fixture = fixture_new(n, n);
        for (uint32_t i = 1; i < n; i++)
            fixture_start(&fixture->nodes[i]);
        fixture_run(fixture, 10000);
        for (uint32_t i = 1; i < n; i++) {
            expect_eq(fixture_status(&fixture->nodes[i]).leader, 0);
            expect_eq(replica_find_missing_initial_member(fixture->nodes[i].replica), 1);
        }
        fixture_start(&fixture->nodes[0]);
        fixture_fill(fixture_leader(fixture), 1, 1);
        fixture_free(fixture);
    }
}

Test(replica, G11_a_member_without_entries_votes_in_a_cluster_that_has_had_a_leader)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture_start_without(&fixture->nodes[2]);
    fixture_fill(fixture_leader(fixture), 1, 1);
    fixture_kill(fixture_leader(fixture));
    fixture_start(&fixture->nodes[2]);
    fixture_run(fixture, 1000);
    fixture_fill(&fixture->nodes[2], 1, 2);
    fixture_free(fixture);
}

Test(replica, snapshots_bound_the_log_and_a_restart_resumes_from_one)
{
    struct fixture *fixture = with_snapshots(3, 3);
    for (uint32_t i = 0; i < 20; i++)
        fixture_fill(fixture_leader(fixture), 1, i + 1);
    fixture_run(fixture, 100);
    struct replica_status status = fixture_status(fixture_leader(fixture));
    expect_geq(status.snapshots_taken, 3);
    expect_gt(status.snapshot_index, status.last_index - 10);
    for (uint32_t i = 0; i < 3; i++)
        fixture_kill(&fixture->nodes[i]);
    fixture_start_all(fixture);
    (void)fixture_leader(fixture);
    fixture_run(fixture, 100);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

Test(replica, a_follower_that_fell_behind_gets_a_snapshot)
{
    struct fixture *fixture = with_snapshots(3, 3);
    struct fixture_node *behind = fixture_follower(fixture);
    fixture_run(fixture, 50);
    fixture_kill(behind);
    for (uint32_t i = 0; i < 30; i++)
        fixture_fill(fixture_leader(fixture), 1, i + 1);
    fixture_start(behind);
    fixture_run(fixture, 3000);
    expect_eq(behind->stores, 1);
    expect_eq(fixture_status(behind).snapshots_installed, 1);
    assert_equal_stores(fixture);
    /* The state also survives a restart of the node that was behind. */
    fixture_kill(behind);
    fixture_start(behind);
    fixture_run(fixture, 300);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

/* The leader continues after the last entry that was acknowledged, which the follower has compacted meanwhile. */
Test(replica, a_follower_catches_up_after_it_compacted_entries_whose_acknowledgements_were_lost)
{
    struct fixture *fixture = with_snapshots(3, 3);
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    leader->hold_log = true;
    fixture_fill(leader, 1, 1);
    fixture_run(fixture, 20);
    follower->is_mute = true;
    for (uint32_t i = 0; i < 8; i++)
        fixture_fill(leader, 1, 10 + i);
    fixture_run(fixture, 1000);
    expect_gt(fixture_status(follower).snapshots_taken, 0);
    expect_eq(fixture_status(leader).snapshots_taken, 0);
    fixture_fill(leader, 1, 100);

    follower->is_mute = false;
    fixture_run(fixture, 2000);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

/* One node that takes a snapshot every 4 KB of log, as long as its state is small. */
static struct fixture *with_snapshots_by_length(void)
{
    struct fixture *fixture = fixture_new(1, 1);
    fixture->options.snapshot_bytes = 4096;
    fixture->options.trailing_entries = 2;
    fixture_start_all(fixture);
    (void)fixture_leader(fixture);
    return fixture;
}

/* The snapshot threshold is small here, and so is the amount of log whose compaction may be delayed. */
Test(replica, the_driver_can_delay_log_compaction_up_to_a_limit)
{
    struct fixture *fixture = with_snapshots_by_length();
    struct fixture_node *node = &fixture->nodes[0];
    node->hold_log = true;
    for (uint32_t i = 0; i < 100; i++)
        fixture_fill(node, 1, i + 1);
    expect_eq(fixture_status(node).snapshots_taken, 0);
    node->hold_log = false;
    fixture_run(fixture, 100);
    expect_eq(fixture_status(node).snapshots_taken, 1);
    node->hold_log = true;
    for (uint32_t i = 0; i < 1000; i++)
        fixture_fill(node, 1, i + 1);
    expect_gt(fixture_status(node).snapshots_taken, 1);
    fixture_free(fixture);
}

/* 2,000 grants produce about 300 KB of log. By log size alone, there would be a snapshot every 4 KB. */
Test(replica, a_large_state_is_written_less_often)
{
    struct fixture *fixture = with_snapshots_by_length();
    struct fixture_node *node = &fixture->nodes[0];
    for (uint32_t i = 0; i < 2000; i++)
        fixture_fill(node, 1, i + 1);
    expect_gt(fixture_status(node).snapshots_taken, 2);
    expect_lt(fixture_status(node).snapshots_taken, 20);
    fixture_free(fixture);
}

Test(replica, a_delayed_local_snapshot_is_superseded_by_that_of_the_leader)
{
    struct fixture *fixture = with_snapshots(3, 3);
    struct fixture_node *behind = fixture_follower(fixture);
    behind->hold_log = true;
    for (uint32_t i = 0; i < 10; i++)
        fixture_fill(fixture_leader(fixture), 1, i + 1);
    fixture_run(fixture, 50);
    expect_eq(fixture_status(behind).snapshots_taken, 0);
    behind->cut_off = true;
    for (uint32_t i = 10; i < 40; i++)
        fixture_fill(fixture_leader(fixture), 1, i + 1);
    behind->cut_off = false;
    fixture_run(fixture, 3000);
    expect_eq(fixture_status(behind).snapshots_installed, 1);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

/* --- Faults ------------------------------------------------------------------------------------------------------- */

Test(replica, a_failed_write_of_the_log_stops_the_node)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_write write;
    fixture_run(fixture, 50);
    virtual_disk_fail_sync(leader->disk, 1);
    fixture_write(leader, &write, 1, 1, 5000);
    fixture_run(fixture, 10);
    expect_eq(leader->fatals, 1);
    expect_eq(fixture_status(leader).state, REPLICA_STOPPED);
    expect_eq(write.done, 1);
    /* The other nodes may or may not have received the entry. */
    expect(write.outcome.error.code == LAPSE_UNKNOWN || write.outcome.error.code == LAPSE_OK);
    fixture_kill(leader);
    virtual_disk_heal(leader->disk);
    fixture_fill(fixture_leader(fixture), 3, 10);
    fixture_free(fixture);
}

Test(replica, freeing_completes_pending_requests)
{
    struct fixture *fixture = fixture_new(3, 3);
    struct fixture_write write;
    struct fixture_read read;
    fixture_start(&fixture->nodes[0]);
    fixture_write(&fixture->nodes[0], &write, 1, 1, 1000);
    fixture_read(&fixture->nodes[0], &read, 1000);
    fixture_kill(&fixture->nodes[0]);
    expect_eq(write.done, 1);
    expect_eq(write.outcome.error.code, LAPSE_UNAVAILABLE);
    expect_eq(read.done, 1);
    expect_eq(read.result.code, LAPSE_UNAVAILABLE);
    fixture_free(fixture);
}

/* --- Members ------------------------------------------------------------------------------------------------------ */

Test(replica, a_new_node_is_added_catches_up_and_votes)
{
    struct fixture *fixture = with_snapshots(4, 3);
    struct fixture_node *newcomer = &fixture->nodes[3];
    struct lapse_error error;
    for (uint32_t i = 0; i < 20; i++)
        fixture_fill(fixture_leader(fixture), 1, i + 1);
    expect(lapse_is_ok(replica_add(fixture_leader(fixture)->replica, 4, "n4:1", NULL, &error)), "%s", error.message);
    expect_eq(replica_add(fixture_leader(fixture)->replica, 5, "n5:1", NULL, &error).code, LAPSE_UNAVAILABLE);
    fixture_run(fixture, 50);
    expect_eq(fixture->nodes[0].n_members, 4);
    expect_eq(fixture->nodes[0].n_voters, 3);
    expect(lapse_is_ok(replica_promote(fixture_leader(fixture)->replica, 4, &error)), "%s", error.message);
    fixture_run(fixture, 3000);
    expect_eq(newcomer->n_voters, 4);
    expect_eq(newcomer->stores, 1);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

Test(replica, G9_each_change_of_the_membership_has_one_event)
{
    struct fixture *fixture = fixture_new(4, 3);
    fixture_start_all(fixture);
    struct fixture_node *leader = fixture_leader(fixture);
    fixture_run(fixture, 100);
    expect(lapse_is_ok(replica_add(leader->replica, 4, "n4:2", "user:ops", NULL)));
    fixture_run(fixture, 50);
    expect(lapse_is_ok(replica_move(leader->replica, 4, "n4:1", "user:oncall", NULL)));
    fixture_run(fixture, 50);
    expect(lapse_is_ok(replica_promote(leader->replica, 4, NULL)));
    fixture_run(fixture, 3000);
    expect(lapse_is_ok(replica_remove(leader->replica, 4, "user:ops", NULL)));
    fixture_run(fixture, 50);
    fixture_kill(&fixture->nodes[3]);
    fixture_kill(leader);
    leader = fixture_leader(fixture);
    fixture_run(fixture, 500);
    expect_str_eq(leader->membership_events, "1:4:user:ops 3:4:user:oncall 2:4: 4:4:user:ops ");
    fixture_free(fixture);
}

Test(replica, G9_a_new_leader_records_a_change_whose_record_was_lost)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture_start_all(fixture);
    struct fixture_node *leader = fixture_leader(fixture);
    fixture_run(fixture, 100);
    expect(lapse_is_ok(replica_add(leader->replica, 4, "n4:1", "user:ops", NULL)));
    fixture_run(fixture, 50);
    /* This configuration has no record after it, as if the leader had failed before it replicated that entry. */
    fixture_remove_leader(leader);
    fixture_run(fixture, 50);
    fixture_kill(leader);
    const struct fixture_node *successor = fixture_leader(fixture);
    fixture_run(fixture, 500);
    char expected[64];
    (void)snprintf(expected, sizeof expected, "1:4:user:ops 4:%d: ", (int)leader->id);
    expect_str_eq(successor->membership_events, expected);
    fixture_free(fixture);
}

/* Returns a cluster whose only voter has just appended the promotion of the second node. */
static struct fixture *begin_promotion_of_second_node(void)
{
    struct fixture *fixture = fixture_new(2, 1);
    struct fixture_node *first = &fixture->nodes[0];
    struct lapse_error error;
    fixture->way_us = 2000;
    fixture_start_all(fixture);
    fixture_run(fixture, 1000);
    expect(lapse_is_ok(replica_add(first->replica, 2, "n2:1", NULL, &error)), "%s", error.message);
    fixture_run(fixture, 50);
    expect(lapse_is_ok(replica_promote(first->replica, 2, &error)), "%s", error.message);
    while (first->n_voters == 1)
        fixture_run(fixture, 1);
    return fixture;
}

Test(replica, a_second_node_that_has_missed_its_promotion_still_elects_the_first)
{
    struct fixture *fixture = begin_promotion_of_second_node();
    struct fixture_node *first = &fixture->nodes[0], *second = &fixture->nodes[1];
    second->cut_off = true;
    fixture_run(fixture, 3000);
    expect_neq(fixture_status(first).state, REPLICA_LEADER);
    expect_eq(second->n_voters, 1);

    second->cut_off = false;
    fixture_run(fixture, 3000);
    expect_eq(fixture_status(first).state, REPLICA_LEADER);
    expect_eq(second->n_voters, 2);
    fixture_free(fixture);
}

/* Delivers a frame without content from node 1. An APPEND is a heartbeat that node 1 sent as the leader of `term`. */
static void deliver_empty_frame(struct fixture_node *to, enum message_type type, uint64_t term)
{
    const struct message message = {
        .type = type, .envelope = {.term = term, .leading = type == MESSAGE_APPEND, .incarnation = 1, .stamp = 1}};
    struct lapse_error error;
    struct buf frame;
    buf_init(&frame, LIMIT_PEER_FRAME);
    expect(lapse_is_ok(frame_encode(&message, &frame)));
    expect(lapse_is_ok(replica_receive(to->replica, 1, buf_slice(&frame), &error)), "%s", error.message);
    buf_free(&frame);
}

Test(replica, a_second_node_that_has_missed_its_promotion_votes_for_a_former_leader_that_is_never_silent)
{
    struct fixture *fixture = begin_promotion_of_second_node();
    struct fixture_node *first = &fixture->nodes[0], *second = &fixture->nodes[1];
    const uint64_t term = fixture_status(first).term;
    second->cut_off = true;
    while (fixture_status(first).state == REPLICA_LEADER)
        fixture_run(fixture, 1);
    second->cut_off = false;
    deliver_empty_frame(second, MESSAGE_APPEND, term);
    expect_eq(second->n_voters, 1);
    expect_eq(fixture_status(second).leader, first->id);

    for (int ms = 0; ms < 3000 && fixture_status(first).state != REPLICA_LEADER; ms += 10) {
        deliver_empty_frame(second, MESSAGE_PROBE, term);
        fixture_run(fixture, 10);
    }
    expect_eq(fixture_status(first).state, REPLICA_LEADER);
    fixture_run(fixture, 100);
    expect_eq(second->n_voters, 2);
    fixture_free(fixture);
}

Test(replica, G11_a_leader_rejects_its_own_removal_so_that_three_of_four_voters_elect_after_a_crash)
{
    struct fixture *fixture = fixture_new(4, 4);
    struct lapse_error error;
    fixture_start_all(fixture);
    struct fixture_node *leader = fixture_leader(fixture), *lost = fixture_follower(fixture);
    fixture_run(fixture, 50);
    leader->is_mute = true;
    const lapse_result result = replica_remove(leader->replica, leader->id, NULL, &error);
    fixture_run(fixture, 20);
    fixture_kill(leader);
    fixture_kill(lost);
    leader->is_mute = false;
    fixture_start(leader);
    fixture_fill(fixture_leader(fixture), 3, 1);
    expect_eq(result.code, LAPSE_FAILED_PRECONDITION);
    expect_eq(leader->n_voters, 4);
    fixture_free(fixture);
}

Test(replica, the_others_continue_after_a_leader_of_the_previous_release_has_removed_itself)
{
    struct fixture *fixture = three();
    struct fixture_node *removed = fixture_leader(fixture);
    fixture_run(fixture, 50);
    fixture_remove_leader(removed);
    fixture_run(fixture, 50);
    expect_neq(fixture_status(removed).state, REPLICA_LEADER);
    fixture_kill(removed);
    struct fixture_node *leader = fixture_leader(fixture);
    expect_eq(leader->n_voters, 2);
    fixture_fill(leader, 3, 1);
    fixture_free(fixture);
}

Test(replica, the_last_voter_of_a_shrinking_cluster_leads_in_a_term_of_its_own)
{
    struct fixture *fixture = fixture_new(2, 2);
    fixture_start_all(fixture);
    struct fixture_node *leader = fixture_leader(fixture), *other = fixture_follower(fixture);
    fixture_run(fixture, 50);
    uint64_t term = fixture_status(leader).term;
    fixture_remove_leader(leader);
    fixture_run(fixture, 50);
    fixture_kill(leader);
    fixture_run(fixture, 1000);
    expect_eq(fixture_status(other).state, REPLICA_LEADER);
    expect_gt(fixture_status(other).term, term);
    fixture_fill(other, 3, 1);
    fixture_free(fixture);
}
