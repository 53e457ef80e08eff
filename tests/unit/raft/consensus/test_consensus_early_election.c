/* Tests elections that start before the election timeout: when a follower learns that the leader's process has exited,
 * or when a majority receives nothing from the leader. A real failure must lead to a quick election, and a false alarm
 * must cost at most one election. */

#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

/* Notifies all running nodes that the process of `gone` has exited. */
static void tell_all(struct fixture *fixture, const struct fixture_node *gone)
{
    for (uint32_t i = 0; i < fixture->n; i++)
        if (fixture->nodes[i].replica != NULL && &fixture->nodes[i] != gone)
            replica_peer_gone(fixture->nodes[i].replica, gone->id);
}

static uint64_t taken(const struct fixture_node *node)
{
    return fixture_status(node).hints.taken;
}

static uint64_t begun(const struct fixture *fixture)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < fixture->n; i++)
        sum += fixture->nodes[i].replica == NULL ? 0 : fixture_status(&fixture->nodes[i]).hints.begun;
    return sum;
}

/* Returns a follower other than `other`. */
static struct fixture_node *another_follower(struct fixture *fixture, const struct fixture_node *other)
{
    const struct fixture_node *leader = fixture_leader(fixture);
    for (uint32_t i = 0; i < fixture->n; i++)
        if (&fixture->nodes[i] != leader && &fixture->nodes[i] != other)
            return &fixture->nodes[i];
    expect(false, "no other follower");
    return NULL;
}

Test(early_election, the_others_elect_within_milliseconds_when_the_leader_process_exits)
{
    for (uint32_t n = 3; n <= 5; n += 2) {
        struct fixture *fixture = fixture_new(n, n);
        fixture_start_all(fixture);
        struct fixture_node *old = fixture_leader(fixture);
        uint64_t term = fixture_status(old).term;
        fixture_kill(old);
        tell_all(fixture, old);
        int64_t from_us = fixture->now_us;
        struct fixture_node *leader = fixture_leader(fixture);
        expect_leq(fixture->now_us - from_us, 10000);
        expect_eq(fixture_status(leader).term, term + 1);
        /* The node with the lowest ID starts an election first, and the other nodes wait for it. */
        expect_eq(leader->id, old->id == 1 ? 2 : 1);
        expect_eq(begun(fixture), 1);
        fixture_fill(leader, 10, 1);
        fixture_free(fixture);
    }
}

Test(early_election, consecutive_leader_failures_add_no_delay)
{
    struct fixture *fixture = three();
    for (int i = 0; i < 3; i++) {
        struct fixture_node *old = fixture_leader(fixture);
        fixture_kill(old);
        tell_all(fixture, old);
        fixture_run(fixture, 20);
        expect_neq(fixture_leader(fixture), old);
        fixture_start(old);
        fixture_run(fixture, 50);
    }
    fixture_free(fixture);
}

Test(early_election, the_node_with_the_longer_log_wins_although_it_campaigns_second)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture);
    struct fixture_node *a = fixture_follower(fixture), *b = another_follower(fixture, a);
    struct fixture_node *first = a->id < b->id ? a : b, *second = a->id < b->id ? b : a;
    first->cut_off = true;
    fixture_fill(old, 5, 1);
    fixture_kill(old);
    first->cut_off = false;
    tell_all(fixture, old);
    fixture_run(fixture, 100);
    expect_eq(fixture_leader(fixture), second);
    expect_eq(fixture_status(first).hints.begun, 1);
    fixture_free(fixture);
}

Test(early_election, a_follower_that_detects_the_failure_late_does_not_delay_the_election)
{
    for (int first_is_behind = 0; first_is_behind <= 1; first_is_behind++) {
        struct fixture *fixture = three();
        struct fixture_node *old = fixture_leader(fixture);
        struct fixture_node *a = fixture_follower(fixture), *b = another_follower(fixture, a);
        struct fixture_node *first = a->id < b->id ? a : b, *second = a->id < b->id ? b : a;
        first->cut_off = first_is_behind;
        fixture_fill(old, 1, 1);
        fixture_kill(old);
        first->cut_off = false;
        replica_peer_gone(first->replica, old->id);
        fixture_run(fixture, 8);
        expect_eq(fixture_status(first).state, REPLICA_CANDIDATE);
        replica_peer_gone(second->replica, old->id);
        fixture_run(fixture, 10);
        expect_eq(fixture_status(first_is_behind ? second : first).state, REPLICA_LEADER);
        fixture_free(fixture);
    }
}

static void expect_election_after_sync(int64_t sync_ms)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture);
    struct fixture_node *a = fixture_follower(fixture), *b = another_follower(fixture, a);
    struct fixture_write write;
    a->hold_disk = b->hold_disk = true;
    fixture_write(old, &write, 1, 1, 10000);
    fixture_run(fixture, 5);
    fixture_kill(old);
    tell_all(fixture, old);
    fixture_run(fixture, sync_ms);
    expect_eq(fixture_status(a).state, REPLICA_FOLLOWER);
    expect_eq(fixture_status(b).state, REPLICA_FOLLOWER);
    a->hold_disk = b->hold_disk = false;
    fixture_run(fixture, 20);
    expect(fixture_status(a).state == REPLICA_LEADER || fixture_status(b).state == REPLICA_LEADER);
    fixture_free(fixture);
}

Test(early_election, a_log_write_delays_an_election_only_for_its_duration)
{
    for (int64_t sync_ms = 60; sync_ms <= 660; sync_ms += 150)
        expect_election_after_sync(sync_ms);
}

Test(early_election, a_wrong_hint_during_a_slow_log_write_causes_no_election)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_node *a = fixture_follower(fixture), *b = another_follower(fixture, a);
    struct fixture_write write;
    const uint64_t term = fixture_status(leader).term;
    a->hold_disk = b->hold_disk = true;
    fixture_write(leader, &write, 1, 1, 10000);
    fixture_run(fixture, 5);
    tell_all(fixture, leader);
    fixture_run(fixture, 600);
    a->hold_disk = b->hold_disk = false;
    fixture_run(fixture, 1000);
    expect_eq(taken(a) + taken(b), 2);
    expect_eq(begun(fixture), 0);
    expect_eq(fixture_status(fixture_leader(fixture)).term, term);
    fixture_free(fixture);
}

Test(early_election, a_node_that_has_voted_waits_before_it_campaigns)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture);
    struct fixture_node *a = fixture_follower(fixture), *b = another_follower(fixture, a);
    fixture_run(fixture, 50);
    fixture_kill(old);
    a->hold_disk = b->hold_disk = true;
    tell_all(fixture, old);
    /* The first candidate is still writing its vote. The second node would have started an election at 15 ms. */
    fixture_run(fixture, 17);
    expect_eq(begun(fixture), 1);
    a->hold_disk = b->hold_disk = false;
    fixture_run(fixture, 5);
    expect_eq(fixture_leader(fixture)->id, a->id < b->id ? a->id : b->id);
    fixture_free(fixture);
}

Test(early_election, a_candidate_without_responses_retries_soon)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture);
    struct fixture_node *a = fixture_follower(fixture), *b = another_follower(fixture, a);
    b->cut_off = true;
    fixture_fill(old, 5, 1); /* Only `a` can become leader. */
    fixture_kill(old);
    b->cut_off = false;
    a->cut_off = true;
    tell_all(fixture, old);
    fixture_run(fixture, 20);
    expect_eq(fixture_status(a).hints.begun, 1);
    a->cut_off = false;
    fixture_run(fixture, 60);
    expect_eq(fixture_status(a).state, REPLICA_LEADER);
    fixture_free(fixture);
}

Test(early_election, a_wrong_hint_to_one_follower_changes_nothing)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *misled = fixture_follower(fixture);
    uint64_t term = fixture_status(leader).term;
    fixture_run(fixture, 100);
    replica_peer_gone(misled->replica, leader->id);
    expect_eq(fixture_status(misled).leader, 0);
    fixture_run(fixture, 50);
    expect_eq(fixture_leader(fixture), leader);
    expect_eq(fixture_status(leader).term, term);
    expect_eq(fixture_status(misled).hints.wrong, 1);
    fixture_free(fixture);
}

Test(early_election, a_wrong_hint_leaves_the_election_timeout_unchanged)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *misled = fixture_follower(fixture);
    replica_peer_gone(misled->replica, leader->id);
    fixture_run(fixture, 50);
    for (int i = 0; i < 5; i++) {
        leader->cut_off = true; /* The partition is shorter than any node's election timeout. */
        fixture_run(fixture, 40);
        expect_eq(fixture_status(misled).state, REPLICA_FOLLOWER);
        expect_eq(fixture_status(misled).leader, leader->id);
        leader->cut_off = false;
        fixture_run(fixture, 50);
    }
    fixture_free(fixture);
}

Test(early_election, an_early_election_leaves_the_election_timeout_unchanged)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture);
    fixture_kill(old);
    tell_all(fixture, old);
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    fixture_run(fixture, 50);
    leader->cut_off = true;
    fixture_run(fixture, 40);
    expect_eq(fixture_status(follower).leader, leader->id);
    fixture_free(fixture);
}

Test(early_election, wrong_hints_to_all_cost_no_more_than_an_election_and_become_rare)
{
    struct fixture *fixture = three();
    uint64_t term = fixture_status(fixture_leader(fixture)).term, hints = 0;
    for (int ms = 0; ms < 10000; ms += 10) {
        for (uint32_t i = 0; i < 3; i++)
            for (uint64_t id = 1; id <= 3; id++)
                if (id != i + 1)
                    replica_peer_gone(fixture->nodes[i].replica, id);
        fixture_run(fixture, 10);
        if (ms % 1000 == 0)
            fixture_fill(fixture_leader(fixture), 3, (uint32_t)ms + 1);
    }
    for (uint32_t i = 0; i < 3; i++)
        hints += taken(&fixture->nodes[i]);
    /* Each node acts on at most one report that the leader has exited per election timeout of 150 ms, plus a few
     * reports at the start. */
    expect_leq(hints, 3 * (10000 / 150 + 5));
    expect_leq(fixture_status(fixture_leader(fixture)).term - term, 2 * (10000 / 150 + 5));
    fixture_free(fixture);
}

Test(early_election, a_repeatedly_misled_follower_ignores_hints)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *misled = fixture_follower(fixture);
    uint64_t term = fixture_status(leader).term;
    for (int i = 0; i < 1000; i++) {
        replica_peer_gone(misled->replica, leader->id);
        fixture_run(fixture, 30);
    }
    /* Within 30 s, the node acts on the false reports of the leader's exit only at 0, 1, 3, 7 and 15 s. */
    expect_leq(taken(misled), 5);
    expect_eq(fixture_status(misled).hints.wrong, taken(misled));
    expect_eq(fixture_status(leader).term, term);
    fixture_free(fixture);
}

Test(early_election, only_the_exit_of_the_leader_triggers_an_election)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    replica_peer_gone(follower->replica, another_follower(fixture, follower)->id);
    replica_peer_gone(follower->replica, 99);
    replica_peer_gone(follower->replica, 0);
    replica_peer_gone(leader->replica, follower->id);
    replica_peer_gone(leader->replica, leader->id);
    expect_eq(taken(follower) + taken(leader), 0);
    expect_eq(fixture_status(follower).leader, leader->id);
    fixture_free(fixture);
}

Test(early_election, a_non_voter_starts_no_election)
{
    struct fixture *fixture = fixture_new(4, 3);
    struct lapse_error error;
    fixture_start_all(fixture);
    struct fixture_node *leader = fixture_leader(fixture), *newcomer = &fixture->nodes[3];
    expect(lapse_is_ok(replica_add(leader->replica, 4, "n4:1", NULL, &error)), "%s", error.message);
    fixture_run(fixture, 100);
    uint64_t term = fixture_status(leader).term;
    replica_peer_gone(newcomer->replica, leader->id);
    fixture_run(fixture, 1000);
    expect_eq(fixture_status(newcomer).hints.begun, 0);
    expect_eq(fixture_status(leader).term, term);
    expect_eq(fixture_status(leader).state, REPLICA_LEADER);
    fixture_free(fixture);
}

Test(early_election, a_write_on_a_follower_survives_the_death_of_the_leader)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture), *follower = fixture_follower(fixture);
    struct fixture_write write;
    fixture_kill(old);
    fixture_write(follower, &write, 1, 1, 10000);
    tell_all(fixture, old);
    fixture_run(fixture, 15);
    expect_eq(write.done, 1);
    expect_eq(write.outcome.error.code, LAPSE_OK);
    fixture_free(fixture);
}

/* --- far nodes ---------------------------------------------------------------------------------------------------- */

/* Returns a cluster with a one-way latency of 100 ms and an election timeout of ten round trips. */
static struct fixture *far_apart(uint32_t n)
{
    struct fixture *fixture = fixture_new(n, n);
    fixture->way_us = 100000;
    fixture->options.election_timeout_ms = 2000;
    fixture_start_all(fixture);
    fixture_run(fixture, 5000);
    return fixture;
}

/* Kills a distant node. The other nodes detect this when their connections close and new ones are refused, which
 * happens after all its frames have arrived. */
static void kill_far(struct fixture_node *node)
{
    fixture_kill(node);
    fixture_run(node->fixture, 3 * node->fixture->way_us / 1000);
    tell_all(node->fixture, node);
}

Test(early_election, between_far_nodes_one_election_is_enough_too)
{
    for (uint32_t n = 3; n <= 5; n += 2) {
        struct fixture *fixture = far_apart(n);
        struct fixture_node *old = fixture_leader(fixture);
        uint64_t term = fixture_status(old).term;
        kill_far(old);
        int64_t from_us = fixture->now_us;
        struct fixture_node *leader = fixture_leader(fixture);
        /* The election takes three round trips: the pre-vote, the vote and the first entry. */
        expect_leq(fixture->now_us - from_us, 620000, "%ld us, %u terms", (long)(fixture->now_us - from_us),
                   (unsigned)(fixture_status(leader).term - term));
        expect_eq(fixture_status(leader).term, term + 1);
        fixture_free(fixture);
    }
}

/* Near nodes can determine immediately whether the leader's process has exited. */
Test(early_election, a_distant_leader_that_lost_its_links_is_replaced)
{
    struct fixture *near = three(), *far = far_apart(3);
    struct fixture_node *leader = fixture_leader(near), *follower = fixture_follower(near);
    fixture_run(near, 2000);
    replica_peer_lost(follower->replica, leader->id);
    expect_eq(fixture_status(follower).leader, leader->id);
    leader = fixture_leader(far), follower = fixture_follower(far);
    replica_peer_lost(follower->replica, leader->id);
    expect_eq(fixture_status(follower).leader, 0);
    fixture_run(far, 1000);
    expect_eq(fixture_leader(far), leader, "the others had not lost it");
    fixture_free(near);
    fixture_free(far);
}

Test(early_election, a_write_of_a_distant_node_is_logged_once)
{
    struct fixture *fixture = far_apart(3);
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_write write;
    uint64_t last = fixture_status(leader).last_index;
    fixture_write(fixture_follower(fixture), &write, 1, 1, 10000);
    fixture_run(fixture, 1000);
    expect_eq(write.done, 1);
    expect_eq(fixture_status(leader).last_index, last + 1);
    fixture_free(fixture);
}

/* The default timeout of 150 ms is shorter than a round trip. */
Test(early_election, an_election_timeout_that_is_too_short_for_the_distance_is_lengthened)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture->way_us = 100000;
    fixture_start_all(fixture);
    fixture_run(fixture, 5000);
    for (int i = 0; i < 5; i++) {
        struct fixture_node *old = fixture_leader(fixture);
        uint64_t term = fixture_status(old).term;
        kill_far(old);
        expect_leq(fixture_status(fixture_leader(fixture)).term, term + 2);
        fixture_start(old);
        fixture_run(fixture, 3000);
    }
    fixture_free(fixture);
}

/* The maximum age of a forwarded command must also grow with the distance, because the command is always at least one
 * round trip old. */
Test(early_election, a_write_on_a_far_follower_takes_effect_whatever_the_election_timeout)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture->way_us = 150000;
    fixture_start_all(fixture);
    fixture_run(fixture, 5000);
    for (uint64_t key = 0; key < 2; key++) {
        struct fixture_write write;
        fixture_write(fixture_follower(fixture), &write, 1 + (uint32_t)key, key, 3000);
        fixture_run(fixture, 3100);
        expect_eq(write.done, 1);
        expect_eq(write.outcome.error.code, LAPSE_OK, "%s", write.outcome.error.message);
    }
    fixture_free(fixture);
}

/* --- a silent leader ---------------------------------------------------------------------------------------------- */

/* Longer than the learning period, during which a node that has just become a follower waits for the full election
 * timeout before it suspects the leader. */
#define LEARNING_MS 61000

Test(early_election, a_leader_that_stops_sending_is_replaced_within_100_ms)
{
    for (uint32_t n = 3; n <= 5; n += 2) {
        struct fixture *fixture = fixture_new(n, n);
        fixture_start_all(fixture);
        struct fixture_node *old = fixture_leader(fixture);
        uint64_t term = fixture_status(old).term;
        fixture_run(fixture, LEARNING_MS);
        old->cut_off = true;
        int64_t from_us = fixture->now_us;
        struct fixture_node *leader = fixture_leader(fixture);
        expect_leq(fixture->now_us - from_us, 100000);
        expect_eq(fixture_status(leader).term, term + 1);
        fixture_free(fixture);
    }
}

Test(early_election, a_new_follower_waits_for_as_long_as_the_election_timeout)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    uint64_t term = fixture_status(leader).term;
    for (int i = 0; i < 5; i++) {
        leader->cut_off = true;
        fixture_run(fixture, 120);
        leader->cut_off = false;
        fixture_run(fixture, 2000);
        expect_eq(fixture_status(leader).term, term);
    }
    fixture_free(fixture);
}

Test(early_election, a_wrongly_suspected_leader_gets_a_longer_timeout)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    fixture_run(fixture, LEARNING_MS);
    uint64_t term = fixture_status(leader).term;
    for (int i = 0; i < 5; i++) {
        leader->cut_off = true;
        fixture_run(fixture, 90);
        leader->cut_off = false;
        fixture_run(fixture, LEARNING_MS);
        leader = fixture_leader(fixture);
    }
    /* Each of the other nodes may suspect the leader wrongly once. */
    expect_leq(fixture_status(leader).term, term + 3);
    fixture_free(fixture);
}

Test(early_election, silence_towards_one_follower_costs_no_election)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    uint64_t term = fixture_status(leader).term;
    fixture_run(fixture, LEARNING_MS);
    for (int i = 0; i < 20; i++) {
        follower->cut_off = true;
        fixture_run(fixture, 100);
        follower->cut_off = false;
        fixture_run(fixture, 50);
        expect_eq(fixture_leader(fixture), leader);
    }
    expect_eq(fixture_status(leader).term, term);
    fixture_free(fixture);
}

Test(early_election, a_local_pause_does_not_count_as_leader_silence)
{
    struct fixture *fixture = three();
    const struct fixture_node *leader = fixture_leader(fixture);
    uint64_t term = fixture_status(leader).term;
    for (int i = 0; i < 20; i++) {
        fixture->now_us += 120000; /* All processes were paused. */
        fixture_run(fixture, 30);
    }
    expect_eq(fixture_status(leader).term, term);
    for (uint32_t i = 0; i < fixture->n; i++)
        expect_eq(fixture_status(&fixture->nodes[i]).hints.taken, 0);
    fixture_free(fixture);
}

Test(early_election, a_leader_that_is_often_briefly_silent_gets_a_longer_timeout)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    uint64_t term = fixture_status(leader).term;
    fixture_run(fixture, LEARNING_MS);
    for (int silence_ms = 40; silence_ms <= 100; silence_ms += 20) {
        leader->cut_off = true;
        fixture_run(fixture, silence_ms);
        leader->cut_off = false;
        fixture_run(fixture, 5000); /* Wait, so that the rate limit does not suppress the next early election. */
        expect_eq(fixture_status(leader).term, term, "after %d ms", silence_ms);
    }
    fixture_free(fixture);
}

Test(early_election, a_leader_sends_30_heartbeats_per_second_to_each_distant_node)
{
    struct fixture *fixture = far_apart(3);
    fixture_leader(fixture);
    fixture->frames_sent = fixture->probes_sent = 0;
    fixture_run(fixture, 1000);
    /* Heartbeats to two nodes, and their responses. */
    expect_geq(fixture->frames_sent - fixture->probes_sent, 4 * 25);
    expect_leq(fixture->frames_sent - fixture->probes_sent, 4 * 31);
    /* Each node probes the other two four times, and they respond. */
    expect_leq(fixture->probes_sent, 3 * 2 * 4 * 2);
    fixture_free(fixture);
}
