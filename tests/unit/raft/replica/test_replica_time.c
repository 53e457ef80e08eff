/* Deadlines and cluster time through a replica: expiry, changes of leader, cold starts on good and bad wall clocks
 * (G3). */

#include "base/check.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

static void commit_command(struct fixture *fixture, const struct command *command)
{
    struct fixture_write write;
    fixture_command(fixture_leader(fixture), &write, command, 1000);
    fixture_run(fixture, 3);
    expect_eq(write.outcome.error.code, LAPSE_OK, "%s", write.outcome.error.message);
}

static void approve_grant(struct fixture *fixture, uint8_t id, int64_t not_before_ms, int64_t duration_ms)
{
    struct command request = {.type = COMMAND_REQUEST, .principal = slice_str("user:dev1"), .request.grant = {{id}}};
    request.request.terms.subject = slice_str("user:dev1");
    request.request.terms.resource = slice_str("db/prod");
    request.request.terms.actions[0] = slice_str("read");
    request.request.terms.n_actions = 1;
    request.request.terms.not_before_ms = not_before_ms;
    request.request.terms.duration_ms = duration_ms;
    request.request.terms.justification = slice_str("a test");
    commit_command(fixture, &request);
    commit_command(
        fixture,
        &(struct command){.type = COMMAND_APPROVE, .principal = slice_str("user:oncall"), .approve.grant = {{id}}});
}

static void activate_grant(struct fixture *fixture, int64_t duration_ms)
{
    struct command command = {.type = COMMAND_SET_ROLES,
                              .principal = slice_str("user:operator"),
                              .set_roles = {.member = slice_str("user:dev1"), .roles = ROLE_REQUESTER}};
    commit_command(fixture, &command);
    command.set_roles.member = slice_str("user:oncall");
    command.set_roles.roles = ROLE_APPROVER;
    commit_command(fixture, &command);
    approve_grant(fixture, 1, 0, duration_ms);
}

static uint64_t count_active(const struct fixture_node *node)
{
    struct store_counts counts;
    store_counts(replica_store(node->replica), &counts);
    return counts.active;
}

Test(replica, G11_a_pause_of_timers_admits_a_limited_number_of_activations)
{
    const uint8_t scheduled = 100;
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    activate_grant(fixture, 1000);
    const int64_t start_ms = store_time_ms(replica_store(leader->replica)) + 2000;
    for (uint8_t i = 0; i < scheduled; i++)
        approve_grant(fixture, 2 + i, i == 0 ? start_ms : start_ms + 1000, 60000);
    replica_pause_timers(leader->replica, true);
    fixture_run(fixture, 2000);
    expect_eq(count_active(leader), 2);
    fixture_run(fixture, 2000);
    expect_lt(count_active(leader), scheduled, "a mass activation is paced");
    expect_eq(leader->expired, 0);
    replica_pause_timers(leader->replica, false);
    fixture_run(fixture, 10);
    expect_eq(count_active(leader), scheduled);
    expect_eq(leader->expired, 1);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

Test(replica, a_grant_expires_on_every_node_at_its_deadline)
{
    struct fixture *fixture = three();
    activate_grant(fixture, 1000);
    fixture_run(fixture, 980);
    for (uint32_t i = 0; i < 3; i++)
        expect_eq(fixture->nodes[i].expired, 0);
    fixture_run(fixture, 30);
    for (uint32_t i = 0; i < 3; i++)
        expect_eq(fixture->nodes[i].expired, 1);
    fixture_free(fixture);
}

/* A consumer of the log is lagging. The leader waits for it, but not indefinitely. */
Test(replica, under_pressure_a_leader_continues_slowly)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_write first, second;
    replica_set_pressure(leader->replica, 100);
    fixture_write(leader, &first, 1, 1, 1000);
    fixture_run(fixture, 5);
    expect_eq(first.done, 1);
    fixture_write(leader, &second, 2, 2, 1000);
    fixture_run(fixture, 30);
    expect_eq(second.done, 0);
    fixture_run(fixture, 40);
    expect_eq(second.done, 1);
    expect_eq(second.outcome.error.code, LAPSE_OK);
    fixture_free(fixture);
}

Test(replica, under_pressure_a_grant_still_expires)
{
    struct fixture *fixture = three();
    activate_grant(fixture, 1000);
    replica_set_pressure(fixture_leader(fixture)->replica, 100);
    fixture_run(fixture, 1300);
    for (uint32_t i = 0; i < 3; i++)
        expect_eq(fixture->nodes[i].expired, 1);
    fixture_free(fixture);
}

Test(replica, a_change_of_leader_and_stepped_wall_clocks_do_not_move_a_deadline)
{
    struct fixture *fixture = three();
    activate_grant(fixture, 3000);
    fixture_run(fixture, 1000);
    struct fixture_node *old = fixture_leader(fixture);
    for (uint32_t i = 0; i < 3; i++)
        fixture->nodes[i].wall_offset_ms = i == 1 ? 3600000 : -3600000;
    old->cut_off = true;
    fixture_run(fixture, 1900);
    for (uint32_t i = 0; i < 3; i++)
        expect_eq(fixture->nodes[i].expired, 0);
    fixture_run(fixture, 120);
    for (uint32_t i = 0; i < 3; i++)
        expect_eq(fixture->nodes[i].expired, &fixture->nodes[i] == old ? 0 : 1);
    fixture_free(fixture);
}

/* Followers treat the leader's time as an upper bound on cluster time. A value that the leader sent before it had
 * established the time could be too low, and would let a point permit access for too long. */
Test(replica, a_new_leader_reports_no_time_before_it_has_established_it)
{
    struct fixture *fixture = three();
    fixture_run(fixture, 500);
    for (int round = 0; round < 3; round++) {
        struct fixture_node *old = fixture_leader(fixture);
        old->cut_off = true;
        fixture_run(fixture, 1000);
        old->cut_off = false;
        fixture_run(fixture, 1000);
    }
    uint32_t early = 0;
    uint64_t led = 0;
    for (uint32_t i = 0; i < 3; i++) {
        early += fixture->nodes[i].early_times;
        led = fixture->nodes[i].led_term > led ? fixture->nodes[i].led_term : led;
    }
    expect_geq(led, 4);
    expect_eq(early, 0, "%u frames", early);
    fixture_free(fixture);
}

Test(replica, a_node_whose_wall_clock_was_set_back_while_down_continues_from_its_last_time)
{
    struct fixture *fixture = fixture_new(1, 1);
    struct fixture_read first, second;
    fixture_start(&fixture->nodes[0]);
    fixture_run(fixture, 5000);
    fixture_fill(&fixture->nodes[0], 1, 1);
    int64_t before = store_time_ms(replica_store(fixture->nodes[0].replica));
    fixture_kill(&fixture->nodes[0]);
    fixture->nodes[0].wall_offset_ms = -3600000;
    fixture_start(&fixture->nodes[0]);
    fixture_read(&fixture->nodes[0], &first, 1000);
    fixture_run(fixture, 500);
    fixture_read(&fixture->nodes[0], &second, 1000);
    fixture_run(fixture, 10);
    expect(first.done == 1 && second.done == 1);
    expect_geq(first.time_ms, before);
    expect_geq(second.time_ms, first.time_ms + 490, "cluster time has stopped");
    fixture_free(fixture);
}

Test(replica, after_a_cold_start_the_median_of_the_wall_clocks_decides_and_never_the_past)
{
    struct fixture *fixture = three();
    activate_grant(fixture, 3600000);
    int64_t before = store_time_ms(replica_store(fixture_leader(fixture)->replica));
    for (uint32_t i = 0; i < 3; i++)
        fixture_kill(&fixture->nodes[i]);
    /* Half an hour later, two wall clocks are correct and one is a day ahead. */
    fixture->now_us += 1800ll * 1000000;
    fixture->nodes[0].wall_offset_ms = 86400000;
    fixture_start_all(fixture);
    struct fixture_read read;
    fixture_read(fixture_leader(fixture), &read, 1000);
    fixture_run(fixture, 300);
    expect(read.done == 1 && lapse_is_ok(read.result));
    expect_geq(read.time_ms, before + 1800 * 1000);
    expect_lt(read.time_ms, before + 1802 * 1000);
    for (uint32_t i = 0; i < 3; i++)
        fixture_kill(&fixture->nodes[i]);
    /* All wall clocks are a week behind. Cluster time continues from its last value. */
    for (uint32_t i = 0; i < 3; i++)
        fixture->nodes[i].wall_offset_ms = -7 * 86400000ll;
    fixture_start_all(fixture);
    fixture_read(fixture_leader(fixture), &read, 1000);
    fixture_run(fixture, 300);
    expect(read.done == 1 && lapse_is_ok(read.result));
    expect_geq(read.time_ms, before);
    fixture_free(fixture);
}

static bool is_unverified(struct fixture *fixture)
{
    return store_cluster_time(replica_store(fixture_leader(fixture)->replica))->unverified;
}

/* After a cold start, the nodes wait one minute for their wall clocks to become synchronized. */
Test(replica, after_a_cold_start_time_is_unverified_until_the_wall_clocks_are_set)
{
    struct fixture *fixture = three();
    activate_grant(fixture, 3600000);
    int64_t before_ms = store_time_ms(replica_store(fixture_leader(fixture)->replica));
    for (uint32_t i = 0; i < 3; i++) {
        fixture_kill(&fixture->nodes[i]);
        fixture->nodes[i].wall_is_unset = true;
        fixture->nodes[i].wall_offset_ms = 7200000;
    }
    fixture_start_all(fixture);
    fixture_run(fixture, 1000);
    expect(is_unverified(fixture));
    fixture_fill(fixture_leader(fixture), 3, 1); /* Writes still succeed. */
    expect_lt(store_time_ms(replica_store(fixture_leader(fixture)->replica)), before_ms + 60000);
    for (uint32_t i = 0; i < 3; i++) {
        fixture->nodes[i].wall_is_unset = false;
        fixture->nodes[i].wall_offset_ms = 0;
    }
    fixture_run(fixture, 1000);
    expect(!is_unverified(fixture));
    expect_lt(store_time_ms(replica_store(fixture_leader(fixture)->replica)), before_ms + 60000);
    fixture_free(fixture);
}

static void set_walls(struct fixture *fixture, bool are_set)
{
    for (uint32_t i = 0; i < fixture->n; i++)
        fixture->nodes[i].wall_is_unset = !are_set;
}

static int64_t time_by_leader(struct fixture *fixture)
{
    struct fixture_read read;
    fixture_read(fixture_leader(fixture), &read, 1000);
    fixture_run(fixture, 300);
    expect(read.done == 1 && lapse_is_ok(read.result));
    return read.time_ms;
}

Test(replica, a_new_cluster_takes_the_median_of_unsynchronized_wall_clocks)
{
    struct fixture *fixture = fixture_new(3, 3);
    set_walls(fixture, false);
    fixture->nodes[0].wall_offset_ms = 7200000;
    fixture->nodes[2].wall_offset_ms = -7200000;
    fixture_start_all(fixture);
    expect_lt(llabs(time_by_leader(fixture) - FIXTURE_WALL_MS), 60000);
    expect(!is_unverified(fixture));
    fixture_free(fixture);
}

Test(replica, a_new_cluster_waits_for_the_third_wall_clock_after_a_slow_first_commit)
{
    struct fixture *fixture = fixture_new(3, 3);
    set_walls(fixture, false);
    for (int i = 0; i < 3; i++)
        fixture->nodes[i].sync_us = 200000;
    fixture_start_all(fixture);
    uint64_t leader;
    while ((leader = fixture_status(&fixture->nodes[0]).leader) == 0)
        fixture_run(fixture, 1);
    struct fixture_node *late = &fixture->nodes[leader % 3];
    fixture->nodes[leader - 1].wall_offset_ms = 7200000;
    late->is_mute = true;
    fixture_run(fixture, 250);
    late->is_mute = false;
    expect_lt(time_by_leader(fixture), FIXTURE_WALL_MS + 60000);
    fixture_free(fixture);
}

Test(replica, a_cold_start_ignores_the_unsynchronized_wall_clock_of_a_voter_that_has_never_had_a_leader)
{
    struct fixture *fixture = fixture_new(3, 3);
    struct fixture_node *first = &fixture->nodes[0], *second = &fixture->nodes[1], *late = &fixture->nodes[2];
    fixture_start_without(late);
    fixture_fill(fixture_leader(fixture), 3, 1);
    fixture_kill(first);
    fixture_kill(second);
    late->wall_is_unset = true;
    late->wall_offset_ms = 7200000;
    fixture_start(first);
    fixture_start(late);
    fixture_run(fixture, 2000);
    expect(is_unverified(fixture));

    fixture_start(second);
    fixture_run(fixture, 1000);
    expect(!is_unverified(fixture));
    expect_lt(time_by_leader(fixture), FIXTURE_WALL_MS + 60000);
    fixture_free(fixture);
}

/* Reboots all machines 20 s later with unsynchronized clocks. Such clocks are ignored for the first minute, so cluster
 * time is unverified. */
static void reboot_with_unverified_time(struct fixture *fixture)
{
    for (uint32_t i = 0; i < fixture->n; i++)
        fixture_kill(&fixture->nodes[i]);
    set_walls(fixture, false);
    fixture->now_us += 20ll * 1000000;
    fixture_start_all(fixture);
    fixture_run(fixture, 1000);
    expect(is_unverified(fixture));
}

/* The file `clock` is not written continuously, so its contents may be outdated. */
Test(replica, G3_estimates_of_an_unverified_time_are_discarded_after_verification)
{
    struct fixture *fixture = three();
    struct clock_memory clocks[3];
    activate_grant(fixture, 3600000);
    int64_t before_ms = time_by_leader(fixture);
    reboot_with_unverified_time(fixture);
    for (uint32_t i = 0; i < 3; i++)
        expect(replica_get_clock(fixture->nodes[i].replica, &clocks[i]));
    set_walls(fixture, true);
    fixture_run(fixture, 200);
    expect(!is_unverified(fixture));
    for (uint32_t i = 0; i < 3; i++) {
        fixture_kill(&fixture->nodes[i]);
        fixture->nodes[i].clock = &clocks[i];
    }
    fixture->now_us += 20ll * 1000000;
    fixture_start_all(fixture);
    expect_geq(time_by_leader(fixture), before_ms + 40 * 1000);
    fixture_free(fixture);
}

Test(replica, G3_time_keeps_running_while_a_majority_acknowledges_it)
{
    struct fixture *fixture = three();
    activate_grant(fixture, 3600000);
    int64_t behind_ms = time_by_leader(fixture) - fixture->now_us / 1000;
    reboot_with_unverified_time(fixture);
    set_walls(fixture, true);
    for (uint32_t i = 0; i < 3; i++)
        fixture->nodes[i].hold_disk = true;
    fixture_run(fixture, 400);
    expect(is_unverified(fixture));
    for (uint32_t i = 0; i < 3; i++)
        fixture->nodes[i].hold_disk = false;
    fixture_run(fixture, 10);
    expect(!is_unverified(fixture));
    expect_geq(time_by_leader(fixture) - fixture->now_us / 1000, behind_ms - 10);
    fixture_free(fixture);
}

static struct fixture_write say_time(struct fixture_node *node, int64_t time_ms)
{
    struct fixture_write write;
    const struct command command = {.type = COMMAND_SET_TIME,
                                    .principal = slice_str("user:operator"),
                                    .set_time = {.time_ms = time_ms, .grants = TIME_GRANTS_KEEP}};
    fixture_command(node, &write, &command, 1000);
    fixture_run(node->fixture, 50);
    expect_eq(write.done, 1);
    return write;
}

Test(replica, G3_no_node_reports_a_time_that_the_wall_clocks_contradict)
{
    const int64_t day_ms = 86400000,
                  wrong[] = {1, FIXTURE_WALL_MS - 2 * day_ms, FIXTURE_WALL_MS + 2 * day_ms, LIMIT_TIME_MS_MAX};
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    leader->wall_offset_ms = -7 * day_ms; /* One wrong clock has no effect, even on the leader. */
    fixture_run(fixture, 1000);
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++) {
        struct fixture_write write = say_time(leader, wrong[i]);
        expect_eq(write.outcome.error.code, LAPSE_FAILED_PRECONDITION);
        expect_not_null(strstr(write.outcome.error.message, "the nodes' clocks"), "%s", write.outcome.error.message);
    }
    expect_eq(store_cluster_time(replica_store(leader->replica))->slow_until_ms, 0);
    expect_eq(say_time(leader, FIXTURE_WALL_MS - 3600000).outcome.error.code, LAPSE_OK);
    expect_gt(store_cluster_time(replica_store(leader->replica))->slow_until_ms, 0);
    fixture_free(fixture);
}

Test(replica, only_the_leader_receives_time_estimates)
{
    struct fixture *fixture = three();
    struct fixture_write write = say_time(fixture_follower(fixture), FIXTURE_WALL_MS - 3600000);
    expect_eq(write.outcome.error.code, LAPSE_UNAVAILABLE);
    expect_not_null(strstr(write.outcome.error.message, "send the request to node"), "%s", write.outcome.error.message);
    fixture_free(fixture);
}

/* All processes were down, but their machines were not. Boot clocks kept counting, so wall clocks are not consulted. */
Test(replica, wall_clocks_are_ignored_after_a_restart_within_the_same_boot)
{
    struct fixture *fixture = three();
    struct clock_memory clocks[3];
    struct fixture_read read;
    activate_grant(fixture, 3600000);
    fixture_run(fixture, 100);
    fixture_read(fixture_leader(fixture), &read, 1000);
    fixture_run(fixture, 10);
    expect_eq(read.done, 1);
    int64_t before_ms = read.time_ms;
    for (uint32_t i = 0; i < 3; i++) {
        expect(replica_get_clock(fixture->nodes[i].replica, &clocks[i]));
        fixture_kill(&fixture->nodes[i]);
        fixture->nodes[i].clock = &clocks[i];
        fixture->nodes[i].wall_offset_ms = i == 0 ? -86400000 : 7200000;
    }
    fixture->now_us += 1800ll * 1000000;
    fixture_start_all(fixture);
    fixture_read(fixture_leader(fixture), &read, 1000);
    fixture_run(fixture, 300);
    expect(read.done == 1 && lapse_is_ok(read.result));
    expect_geq(read.time_ms, before_ms + 1800 * 1000);
    expect_lt(read.time_ms, before_ms + 1802 * 1000);
    fixture_free(fixture);
}

/* --- Warnings about wall clocks ----------------------------------------------------------------------------------- */

Test(replica, a_cold_start_on_impossible_wall_clocks_is_a_warning)
{
    const int64_t offsets_ms[] = {0, -3600 * INT64_C(1000), 365 * 24 * 3600 * INT64_C(1000)};
    for (int i = 0; i < 3; i++) {
        struct fixture *fixture = fixture_new(1, 1);
        struct fixture_node *node = &fixture->nodes[0];
        fixture_start(node);
        fixture_fill(fixture_leader(fixture), 3, 1);
        expect_eq(node->warnings, 0, "a cluster's first start is not a reason to warn");
        fixture_kill(node);
        node->wall_offset_ms = offsets_ms[i];
        fixture_start(node);
        fixture_fill(fixture_leader(fixture), 3, 10);
        expect_eq(node->warnings, i == 0 ? 0 : 1);
        fixture_free(fixture);
    }
}
