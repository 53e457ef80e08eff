/* Tests elections on demand: a follower on which a revocation waits suspects a silent leader after a short timeout. The
 * condition "pausing-leader" of the system simulator checks the bound on such elections over several hours. */

#include <stdio.h>

#include "base/check.h"
#include "proto/command/levels.h"
#include "proto/grant/lock.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

#define TIMEOUT_MS 10000
#define SHORT_TIMEOUT_MS 15
/* The time in which a lock commits although the leader is silent: the short timeout, and the candidate's delay. */
#define ON_DEMAND_MS (SHORT_TIMEOUT_MS + 3)
/* A new follower's normal timeout is the election timeout. */
#define NORMAL_TIMEOUT_MS 150
#define HALVING_MS 1200000

static struct fixture *start_cluster(uint32_t n, int64_t sync_us, int64_t way_us)
{
    struct fixture *fixture = fixture_new(n, n);
    fixture->way_us = way_us;
    for (uint32_t i = 0; i < n; i++)
        fixture->nodes[i].sync_us = sync_us;
    fixture_start_all(fixture);
    fixture_fill(fixture_leader(fixture), 1, 1);
    fixture_run(fixture, 1000);
    return fixture;
}

/* Returns the follower that campaigns last after the leader's exit. */
static struct fixture_node *last_follower(struct fixture *fixture)
{
    struct fixture_node *last = &fixture->nodes[fixture->n - 1];
    return last == fixture_leader(fixture) ? last - 1 : last;
}

static void submit_lock(struct fixture_node *node, struct fixture_write *write)
{
    static uint32_t n_locks;
    char target[32];
    struct buf value;
    (void)snprintf(target, sizeof target, "db/%u", ++n_locks);
    const struct lock lock = {.kind = LOCK_RESOURCE, .target = slice_str(target), .reason = slice_str("incident")};
    buf_init(&value, 2048);
    CHECK(lapse_is_ok(lock_encode(&lock, &value)));
    struct command command = {
        .type = COMMAND_LOCK, .principal = slice_str("user:operator"), .lock.lock = buf_slice(&value)};
    memcpy(command.key.bytes, &n_locks, sizeof n_locks);
    fixture_command(node, write, &command, TIMEOUT_MS);
    buf_free(&value);
}

/* Returns the milliseconds until the write has succeeded. */
static int64_t wait_for_write(struct fixture *fixture, const struct fixture_write *write)
{
    const int64_t from_us = fixture->now_us;
    while (write->done == 0)
        fixture_run(fixture, 1);
    expect_eq(write->outcome.error.code, LAPSE_OK, "%s", write->outcome.error.message);
    return (fixture->now_us - from_us) / 1000;
}

/* Partitions the leader for a second, and returns the milliseconds that a lock at a follower takes meanwhile. */
static int64_t time_lock_without_leader(struct fixture *fixture)
{
    struct fixture_node *leader = fixture_leader(fixture), *follower = last_follower(fixture);
    struct fixture_write write;
    fixture_fill(leader, 1, (uint32_t)(fixture->now_us / 1000)); /* The silence begins after this entry. */
    leader->cut_off = true;
    submit_lock(follower, &write);
    const int64_t took_ms = wait_for_write(fixture, &write);
    fixture_run(fixture, 1000);
    leader->cut_off = false;
    fixture_run(fixture, 1000);
    return took_ms;
}

/* Pauses the leader while a lock waits on a follower. Returns the number of elections that this has caused. */
static uint64_t pause_leader_during_lock(struct fixture *fixture, int64_t pause_ms)
{
    struct fixture_node *leader = fixture_leader(fixture);
    const uint64_t term = fixture_status(leader).term;
    struct fixture_write write;
    submit_lock(last_follower(fixture), &write);
    fixture_pause(leader, pause_ms);
    (void)wait_for_write(fixture, &write);
    fixture_run(fixture, 500);
    return fixture_status(fixture_leader(fixture)).term - term;
}

/* --- The short timeout -------------------------------------------------------------------------------------------- */

Test(failure_detector, a_waiting_lock_replaces_a_silent_leader_after_the_short_timeout)
{
    for (uint32_t n = 3; n <= 5; n += 2) {
        struct fixture *fixture = start_cluster(n, 0, 0);
        const struct fixture_node *follower = last_follower(fixture);
        const uint64_t term = fixture_status(follower).term;
        expect_leq(time_lock_without_leader(fixture), ON_DEMAND_MS);
        const struct replica_status status = fixture_status(follower);
        expect_eq(status.state, REPLICA_LEADER, "the follower with the lock campaigns first");
        expect_eq(status.term, term + 1);
        expect(status.started_term_on_demand && status.hints.on_demand == 1 && status.hints.needless == 0);
        fixture_free(fixture);
    }
}

Test(failure_detector, a_write_that_grants_access_waits_for_the_normal_timeout)
{
    struct fixture *fixture = start_cluster(3, 0, 0);
    struct fixture_node *follower = fixture_follower(fixture);
    struct fixture_write write;
    fixture_leader(fixture)->cut_off = true;
    fixture_write(follower, &write, 2, 2, TIMEOUT_MS);
    expect_geq(wait_for_write(fixture, &write), NORMAL_TIMEOUT_MS - 10);
    expect_eq(fixture_status(fixture_leader(fixture)).hints.on_demand, 0);
    fixture_free(fixture);
}

/* The fixture creates no receipts, so the lock's barrier stays open. */
static void open_barrier(struct fixture *fixture)
{
    const struct command commands[] = {{.type = COMMAND_SET_ROLES,
                                        .principal = slice_str("user:operator"),
                                        .set_roles = {.member = slice_str("user:proxy1"), .roles = ROLE_ENFORCER}},
                                       {.type = COMMAND_REGISTER_POINT,
                                        .principal = slice_str("user:proxy1"),
                                        .register_point = {.point = slice_str("edge-1"),
                                                           .scope = slice_str("db/*"),
                                                           .instance = {.bytes = {1}},
                                                           .lease_ms = 3000,
                                                           .ends = TERMINATION_ALWAYS,
                                                           .feature_level = level_newest()}}};
    struct fixture_write write;
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        fixture_command(fixture_leader(fixture), &write, &commands[i], TIMEOUT_MS);
        (void)wait_for_write(fixture, &write);
    }
    submit_lock(fixture_leader(fixture), &write);
    (void)wait_for_write(fixture, &write);
}

Test(failure_detector, an_open_barrier_counts_as_a_waiting_revocation_for_a_second)
{
    for (int64_t age_ms = 900; age_ms <= 1100; age_ms += 200) {
        struct fixture *fixture = start_cluster(3, 0, 0);
        struct fixture_node *old = fixture_leader(fixture);
        const uint64_t term = fixture_status(old).term;
        open_barrier(fixture);
        fixture_run(fixture, age_ms);
        old->cut_off = true;
        fixture_run(fixture, ON_DEMAND_MS);
        const struct fixture_node *other = &fixture->nodes[old->id % fixture->n];
        expect_eq(fixture_status(other).term, term + (age_ms < 1000), "at an age of %d ms", (int)age_ms);
        fixture_free(fixture);
    }
}

Test(failure_detector, slow_disks_and_distant_nodes_keep_the_normal_timeout)
{
    const int64_t setups[][2] = {{50000, 0}, {0, 35000}}; /* The time of a sync, and the one-way latency. */
    for (size_t i = 0; i < ARRAY_LEN(setups); i++) {
        struct fixture *fixture = start_cluster(3, setups[i][0], setups[i][1]);
        expect_eq(pause_leader_during_lock(fixture, 120), 0);
        for (uint32_t j = 0; j < fixture->n; j++)
            expect_eq(fixture_status(&fixture->nodes[j]).hints.taken, 0);
        fixture_free(fixture);
    }
}

Test(failure_detector, one_slow_sync_does_not_lengthen_the_short_timeout)
{
    struct fixture *fixture = start_cluster(3, 0, 0);
    struct fixture_node *follower = last_follower(fixture);
    follower->hold_disk = true;
    fixture_fill(fixture_leader(fixture), 1, 2);
    fixture_run(fixture, 300);
    follower->hold_disk = false;
    fixture_run(fixture, 100);
    expect_leq(time_lock_without_leader(fixture), ON_DEMAND_MS);
    fixture_free(fixture);
}

/* After the promotion has failed, libraft's next timeout is always in the past. */
Test(failure_detector, a_member_that_never_responds_does_not_delay_the_heartbeats)
{
    struct fixture *fixture = fixture_new(4, 3);
    for (uint32_t i = 0; i < 3; i++)
        fixture_start(&fixture->nodes[i]);
    struct fixture_node *leader = fixture_leader(fixture);
    expect(lapse_is_ok(replica_add(leader->replica, 4, "n4:1", NULL, NULL)));
    fixture_run(fixture, 500);
    expect(lapse_is_ok(replica_promote(leader->replica, 4, NULL)));
    fixture_run(fixture, 60000);
    open_barrier(fixture);
    for (int i = 0; i < 20; i++) {
        struct fixture_write write;
        submit_lock(leader, &write);
        (void)wait_for_write(fixture, &write);
        fixture_run(fixture, 100 + i);
    }
    for (uint32_t i = 0; i < 3; i++)
        expect_eq(fixture_status(&fixture->nodes[i]).hints.taken, 0);
    fixture_free(fixture);
}

Test(failure_detector, a_lock_on_a_follower_without_contact_does_not_depose_the_leader)
{
    struct fixture *fixture = start_cluster(3, 0, 0);
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    const uint64_t term = fixture_status(leader).term;
    struct fixture_write write;
    leader->unreachable_id = follower->id;
    submit_lock(follower, &write);
    fixture_run(fixture, 2000);
    expect_eq(fixture_status(follower).hints.begun, 1);
    leader->unreachable_id = 0;
    (void)wait_for_write(fixture, &write);
    expect_eq(fixture_status(fixture_leader(fixture)).term, term);
    fixture_free(fixture);
}

Test(failure_detector, a_stalled_follower_first_reads_the_frames_that_have_arrived)
{
    struct fixture *fixture = start_cluster(3, 0, 0);
    struct fixture_node *follower = fixture_follower(fixture);
    struct fixture_write write;
    submit_lock(follower, &write);
    replica_flush(follower->replica);
    fixture_pause(follower, 60);
    (void)wait_for_write(fixture, &write);
    expect_eq(fixture_status(follower).hints.taken, 0);
    fixture_free(fixture);
}

/* --- The bound on needless elections ------------------------------------------------------------------------------ */

Test(failure_detector, every_node_doubles_its_timeout_after_a_needless_election_and_halves_it_later)
{
    struct fixture *fixture = start_cluster(3, 0, 0);
    expect_eq(pause_leader_during_lock(fixture, 100), 1);
    for (uint32_t i = 0; i < fixture->n; i++)
        expect_eq(fixture_status(&fixture->nodes[i]).hints.needless, 1, "node %u", i + 1);
    const int64_t doubled_ms = time_lock_without_leader(fixture);
    expect(doubled_ms > ON_DEMAND_MS && doubled_ms <= ON_DEMAND_MS + SHORT_TIMEOUT_MS, "%d ms", (int)doubled_ms);
    fixture->now_us += (HALVING_MS - 10000) * INT64_C(1000);
    fixture_run(fixture, 1000);
    expect_gt(time_lock_without_leader(fixture), ON_DEMAND_MS);
    fixture_run(fixture, 10000);
    expect_leq(time_lock_without_leader(fixture), ON_DEMAND_MS);
    fixture_free(fixture);
}

Test(failure_detector, G11_a_leader_that_keeps_pausing_costs_at_most_three_elections)
{
    for (uint32_t n = 3; n <= 5; n += 2) {
        struct fixture *fixture = start_cluster(n, 0, 0);
        uint64_t elections = 0;
        for (int i = 0; i < 20; i++)
            elections += pause_leader_during_lock(fixture, 100);
        expect_eq(elections, 3);
        fixture_free(fixture);
    }
}

Test(failure_detector, outages_and_transfers_do_not_double_the_timeout)
{
    struct fixture *fixture = start_cluster(3, 0, 0);
    for (int i = 0; i < 3; i++) {
        expect_eq(pause_leader_during_lock(fixture, 1000), 1);
        struct fixture_node *leader = fixture_leader(fixture), *successor = fixture_follower(fixture);
        fixture_pause(leader, 20);
        expect(lapse_is_ok(replica_transfer(leader->replica, successor->id, NULL)));
        fixture_run(fixture, 500);
        expect_eq(fixture_leader(fixture), successor);
    }
    for (uint32_t i = 0; i < fixture->n; i++)
        expect_eq(fixture_status(&fixture->nodes[i]).hints.needless, 0);
    expect_leq(time_lock_without_leader(fixture), ON_DEMAND_MS);
    fixture_free(fixture);
}

Test(failure_detector, a_wrong_suspicion_does_not_delay_the_reaction_to_an_exit)
{
    for (int is_on_demand = 0; is_on_demand <= 1; is_on_demand++) {
        struct fixture *fixture = start_cluster(3, 0, 0);
        struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
        struct fixture_write write;
        leader->unreachable_id = follower->id;
        if (is_on_demand)
            submit_lock(follower, &write);
        fixture_run(fixture, is_on_demand ? 2 * SHORT_TIMEOUT_MS : NORMAL_TIMEOUT_MS + 10);
        leader->unreachable_id = 0;
        fixture_run(fixture, 500);
        const struct replica_status status = fixture_status(follower);
        expect(status.leader == leader->id && status.hints.taken == 1 && status.hints.wrong == 0);
        replica_peer_gone(follower->replica, leader->id);
        expect_eq(fixture_status(follower).leader, 0);
        fixture_free(fixture);
    }
}
