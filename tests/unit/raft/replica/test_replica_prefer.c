/* Tests leader placement when operators prefer certain nodes (raft/replica/replica_prefer.c). */
#include <stdlib.h>

#include "proto/model.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

/* Longer than it takes to find a node eligible and transfer leadership to it. */
#define ENOUGH_MS 4500

struct three {
    struct fixture *fixture;
    struct fixture_node *first, *b, *c; /* `first` is the initial leader. */
};

static struct three start_cluster(void)
{
    struct fixture *fixture = fixture_new(3, 3);
    /* A long heartbeat interval saves CPU time, because these tests simulate minutes. */
    fixture->options.heartbeat_ms = 50;
    fixture->options.election_timeout_ms = 300;
    fixture_start_all(fixture);
    struct fixture_node *first = fixture_leader(fixture);
    fixture_fill(first, 1, 1);
    return (struct three){fixture, first, &fixture->nodes[first->id % 3], &fixture->nodes[(first->id + 1) % 3]};
}

static void submit_preference(struct fixture *fixture, struct fixture_write *write, const struct fixture_node *best,
                              const struct fixture_node *next)
{
    struct leader_preference preference = {.n_nodes = (uint32_t)(best != NULL) + (next != NULL)};
    struct role_binding operator;
    struct buf value;
    struct fixture_node *leader = fixture_leader(fixture);
    preference.nodes[0].id = best != NULL ? best->id : 0;
    preference.nodes[1].id = next != NULL ? next->id : 0;
    buf_init(&value, 64);
    struct wire_writer writer = wire_writer(&value);
    leader_preference_write(&writer, &preference);
    for (uint32_t i = 0;
         store_role_at(replica_store(leader->replica), i, &operator) && !(operator.roles & ROLE_OPERATOR);)
        i++;
    const struct command command = {.type = COMMAND_PREFER_LEADER,
                                    .principal = operator.member,
                                    .domains_revision = store_local_domains(replica_store(leader->replica))->revision,
                                    .prefer_leader.preference = buf_slice(&value)};
    fixture_command(leader, write, &command, 10000);
    buf_free(&value);
}

static void set_preference(struct fixture *fixture, const struct fixture_node *best, const struct fixture_node *next)
{
    struct fixture_write write;
    submit_preference(fixture, &write, best, next);
    fixture_run(fixture, 10);
    expect_eq(write.done, 1);
    expect_eq(write.outcome.error.code, LAPSE_OK, "%s", write.outcome.error.message);
}

static struct fixture_node *leader_after(struct fixture *fixture, int64_t ms)
{
    fixture_run(fixture, ms);
    return fixture_leader(fixture);
}

Test(replica_prefer, the_best_available_node_leads_and_leadership_is_stable)
{
    struct three t = start_cluster();
    fixture_kill(t.b);
    set_preference(t.fixture, t.b, t.c);
    expect_eq(leader_after(t.fixture, ENOUGH_MS), t.c);
    fixture_start(t.b);
    expect_eq(leader_after(t.fixture, 2000), t.c, "it has only just begun");
    expect_eq(leader_after(t.fixture, ENOUGH_MS), t.b);
    uint64_t term = fixture_status(t.b).term;
    expect_eq(fixture_status(leader_after(t.fixture, 30000)).term, term);
    fixture_free(t.fixture);
}

Test(replica_prefer, no_transfer_starts_while_a_new_preference_is_uncommitted)
{
    struct three t = start_cluster();
    const uint64_t term = fixture_status(t.first).term;
    struct fixture_write write;
    fixture_run(t.fixture, ENOUGH_MS);
    replica_suspend_preference(t.first->replica, true);
    set_preference(t.fixture, t.b, NULL);
    t.b->hold_disk = t.c->hold_disk = true;
    submit_preference(t.fixture, &write, t.first, NULL);
    fixture_run(t.fixture, 10);
    replica_suspend_preference(t.first->replica, false);
    fixture_run(t.fixture, 500); /* The leader checks the preference in this time. */
    t.b->hold_disk = t.c->hold_disk = false;
    expect_eq(leader_after(t.fixture, ENOUGH_MS), t.first);
    expect_eq(fixture_status(t.first).term, term);
    expect(write.done == 1 && write.outcome.error.code == LAPSE_OK, "%s", write.outcome.error.message);
    fixture_free(t.fixture);
}

Test(replica_prefer, a_cleared_preference_moves_nothing)
{
    struct three t = start_cluster();
    set_preference(t.fixture, t.b, NULL);
    set_preference(t.fixture, NULL, NULL);
    expect_eq(leader_after(t.fixture, 2 * ENOUGH_MS), t.first);
    fixture_free(t.fixture);
}

Test(replica_prefer, a_node_that_is_behind_or_full_or_keeps_restarting_is_not_tried)
{
    for (int trouble = 0; trouble < 3; trouble++) {
        struct three t = start_cluster();
        t.b->hold_disk = trouble == 0;
        set_preference(t.fixture, t.b, NULL);
        for (uint32_t i = 0; i < 100; i++) {
            struct fixture_write write;
            replica_set_low_on_space(t.b->replica, trouble == 1);
            if (trouble == 2 && i % 20 == 0) {
                fixture_kill(t.b);
                fixture_start(t.b);
            }
            fixture_write(t.first, &write, 2 + i, 0, 1000);
            fixture_run(t.fixture, 100);
            expect_eq(write.done, 1, "an attempt to hand over holds writes up");
            expect_eq(fixture_status(t.first).state, REPLICA_LEADER);
        }
        fixture_free(t.fixture);
    }
}

Test(replica_prefer, a_transfer_holds_until_the_old_leader_has_restarted)
{
    struct three t = start_cluster();
    set_preference(t.fixture, t.first, t.b);
    expect(lapse_is_ok(replica_transfer(t.first->replica, t.c->id, NULL)));
    expect_eq(leader_after(t.fixture, 30000), t.c);
    fixture_kill(t.b);
    fixture_kill(t.first);
    fixture_start(t.first);
    expect_eq(leader_after(t.fixture, ENOUGH_MS), t.first);
    fixture_free(t.fixture);
}

Test(replica_prefer, a_transfer_holds_for_ten_minutes_or_until_the_preference_is_set_again)
{
    struct three t = start_cluster();
    set_preference(t.fixture, t.first, NULL);
    expect(lapse_is_ok(replica_transfer(t.first->replica, t.b->id, NULL)));
    expect_eq(leader_after(t.fixture, 2 * ENOUGH_MS), t.b);
    set_preference(t.fixture, t.first, NULL);
    expect_eq(leader_after(t.fixture, 1000), t.first);
    expect(lapse_is_ok(replica_transfer(t.first->replica, t.c->id, NULL)));
    if (getenv("LAPSE_LONG") != NULL) {
        expect_eq(leader_after(t.fixture, 590000), t.c);
        expect_eq(leader_after(t.fixture, 12000), t.first);
    }
    fixture_free(t.fixture);
}

Test(replica_prefer, a_leader_that_stops_hands_over_to_the_next_in_the_list)
{
    for (int which = 0; which < 2; which++) {
        struct three t = start_cluster();
        struct fixture_node *next = which == 0 ? t.b : t.c;
        set_preference(t.fixture, t.first, next);
        fixture_run(t.fixture, ENOUGH_MS);
        expect(lapse_is_ok(replica_transfer(t.first->replica, 0, NULL)));
        expect_eq(leader_after(t.fixture, 100), next);
        fixture_free(t.fixture);
    }
}

enum transfer_cause { CAUSE_SHUTDOWN, CAUSE_PREFERENCE, CAUSE_FULL_DISK, CAUSE_HUNG_DISK };

static void expect_replaying_node_is_avoided(enum transfer_cause cause)
{
    for (int which = 0; which < 2; which++) {
        struct three t = start_cluster();
        struct fixture_node *replaying = which == 0 ? t.b : t.c, *serving = which == 0 ? t.c : t.b;
        struct fixture_write write;
        fixture_kill(replaying);
        replaying->hold_replay = true;
        fixture_start(replaying);
        fixture_run(t.fixture, ENOUGH_MS);
        if (cause == CAUSE_SHUTDOWN)
            expect(lapse_is_ok(replica_transfer(t.first->replica, 0, NULL)));
        if (cause == CAUSE_PREFERENCE)
            set_preference(t.fixture, replaying, serving);
        replica_set_low_on_space(t.first->replica, cause == CAUSE_FULL_DISK);
        t.first->hold_disk = cause == CAUSE_HUNG_DISK;
        if (cause == CAUSE_HUNG_DISK)
            fixture_write(t.first, &write, 2, 0, 1000);
        fixture_run(t.fixture, 2 * ENOUGH_MS);
        expect_eq(replaying->led_term, 0);
        expect_eq(fixture_status(serving).state, REPLICA_LEADER);
        fixture_free(t.fixture);
    }
}

Test(replica_prefer, a_shutdown_does_not_make_a_replaying_node_the_leader)
{
    expect_replaying_node_is_avoided(CAUSE_SHUTDOWN);
}

Test(replica_prefer, a_preference_does_not_make_a_replaying_node_the_leader)
{
    expect_replaying_node_is_avoided(CAUSE_PREFERENCE);
}

Test(replica_prefer, a_full_disk_does_not_make_a_replaying_node_the_leader)
{
    expect_replaying_node_is_avoided(CAUSE_FULL_DISK);
}

Test(replica_prefer, a_hung_disk_does_not_make_a_replaying_node_the_leader)
{
    expect_replaying_node_is_avoided(CAUSE_HUNG_DISK);
}

Test(replica_prefer, the_leader_stays_during_an_upgrade)
{
    struct three t = start_cluster();
    replica_suspend_preference(t.first->replica, true);
    set_preference(t.fixture, t.b, NULL);
    expect_eq(leader_after(t.fixture, 2 * ENOUGH_MS), t.first);
    replica_suspend_preference(t.first->replica, false);
    expect_eq(leader_after(t.fixture, 1000), t.b);
    fixture_free(t.fixture);
}

Test(replica_prefer, a_node_that_fails_whenever_it_leads_is_tried_with_increasing_backoff)
{
    struct three t = start_cluster();
    uint32_t tries[2] = {0};
    set_preference(t.fixture, t.b, NULL);
    for (uint32_t second = 0; second < 160; second++) {
        if (leader_after(t.fixture, 1000) != t.b)
            continue;
        tries[second / 80]++;
        fixture_kill(t.b);
        (void)fixture_leader(t.fixture);
        fixture_start(t.b);
    }
    expect_geq(tries[0], 4);
    expect_leq(tries[0], 8);
    expect_leq(tries[1], 2);
    fixture_free(t.fixture);
}
