/* Tests the replica's parts that do no I/O: cluster time, the leader's contact with a majority, flow control, the tail
 * of the log, members and the outbox. */

#include "raft/consensus/members.h"
#include "raft/consensus/tail.h"
#include "raft/replica/outbox.h"
#include "raft/replica/sender.h"
#include "raft/time/cluster_clock.h"
#include "raft/time/quorum_evidence.h"
#include "tests/unit/unit.h"

#define SECOND INT64_C(1000000)
#define WALL (INT64_C(1800000000) * SECOND)

static const uint64_t trio[] = {1, 2, 3}, alone = 3;

/* --- Cluster time ------------------------------------------------------------------------------------------------- */

/* Establishes cluster time as node 3, whose wall clock reads `wall_us`. The other voters have one second to respond. */
static bool establish_time(struct cluster_clock *clock, const uint64_t *voters, uint32_t n, int64_t now_us,
                           int64_t wall_us)
{
    return cluster_clock_establish(clock, &(struct clock_voters){3, voters, n, wall_us}, now_us, SECOND);
}

/* Delivers a clock sample from a sender that has no uncertainty about cluster time. */
static void deliver_sample(struct cluster_clock *clock, uint64_t from, bool leader, uint64_t era, int64_t time_us,
                           int64_t wall_us, int64_t echo_us, int64_t now_us)
{
    struct clock_sample sample = {from, leader, era, time_us, wall_us, echo_us, time_us};
    (void)cluster_clock_observe(clock, &sample, now_us, WALL + now_us);
}

Test(cluster_clock, the_true_time_is_between_the_two_bounds_of_a_follower)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    expect_eq(cluster_clock_now(&clock, 5 * SECOND), 0);
    /* True cluster time is boot time + 100 s. The request takes 3 ms and the response 2 ms. */
    deliver_sample(&clock, 1, true, 1, 105 * SECOND + 3000, 0, 5 * SECOND, 5 * SECOND + 5000);
    int64_t truth = 105 * SECOND + 5000;
    expect_eq(cluster_clock_now(&clock, 5 * SECOND + 5000), truth - 2000);
    expect_geq(cluster_clock_upper(&clock, 5 * SECOND + 5000), truth);
    expect_leq(cluster_clock_upper(&clock, 5 * SECOND + 5000), truth + 30000);
}

/* Returns cluster time when the leader's clock is 1 % fast and the local clock is 1 % slow. */
static int64_t get_fast_leader_time(int64_t boot_us)
{
    return WALL + boot_us * 101 / 99;
}

/* Receives a frame from a leader whose clock is 1 % fast. The frame has no delay, so only the allowance for drift keeps
 * the upper bound on cluster time valid. */
static void receive_from_fast_leader(struct cluster_clock *clock, int64_t boot_us)
{
    deliver_sample(clock, 1, true, 1, get_fast_leader_time(boot_us), 0, boot_us, boot_us);
}

Test(cluster_clock, G3_the_upper_bound_holds_and_stays_close_while_a_faster_leader_sends_frames)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    for (int64_t now_us = SECOND; now_us < 10 * SECOND; now_us += SECOND / 10) {
        receive_from_fast_leader(&clock, now_us);
        const int64_t later_us = now_us + SECOND / 10;
        expect_geq(cluster_clock_upper(&clock, later_us), get_fast_leader_time(later_us));
        expect_leq(cluster_clock_upper(&clock, later_us), get_fast_leader_time(later_us) + 10000);
    }
}

Test(cluster_clock, G3_the_upper_bound_holds_during_and_after_a_partition)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    receive_from_fast_leader(&clock, SECOND);
    expect_geq(cluster_clock_upper(&clock, 5 * SECOND), get_fast_leader_time(5 * SECOND));
    /* The first frame after the partition echoes a timestamp that this node sent before the partition. */
    deliver_sample(&clock, 1, true, 1, get_fast_leader_time(5 * SECOND), 0, SECOND, 5 * SECOND);
    expect_geq(cluster_clock_upper(&clock, 5 * SECOND), get_fast_leader_time(5 * SECOND));
}

Test(cluster_clock, G3_the_upper_bound_holds_after_a_restart)
{
    struct cluster_clock clock;
    struct clock_memory memory;
    cluster_clock_init(&clock);
    receive_from_fast_leader(&clock, SECOND);
    expect(cluster_clock_memory(&clock, SECOND, &memory));
    cluster_clock_init(&clock);
    cluster_clock_remember(&clock, &memory, 60 * SECOND);
    expect_geq(cluster_clock_upper(&clock, 60 * SECOND), get_fast_leader_time(60 * SECOND));
}

Test(cluster_clock, G3_the_upper_bound_of_a_former_leader_holds_for_a_faster_successor)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    cluster_clock_begin_leading(&clock, 9, SECOND);
    expect(establish_time(&clock, &alone, 1, SECOND, get_fast_leader_time(SECOND)));
    cluster_clock_end_leading(&clock, SECOND);
    expect_geq(cluster_clock_upper(&clock, 60 * SECOND), get_fast_leader_time(60 * SECOND));
}

Test(cluster_clock, G3_the_upper_bound_follows_a_new_leader_that_continues_from_a_later_time)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    deliver_sample(&clock, 1, true, 1, WALL + 5 * SECOND, 0, 5 * SECOND, 5 * SECOND);
    /* The new leader's cluster time is 80 ms ahead. Its frame takes 90 ms, so the frame does not contradict this node's
     * previous upper bound. */
    const int64_t sent_us = 5 * SECOND + 10000, received_us = sent_us + 90000, time_us = WALL + sent_us + 80000;
    struct clock_sample sample = {2, true, 1, time_us, 0, sent_us, time_us, .term = 2};
    (void)cluster_clock_observe(&clock, &sample, received_us, WALL);
    expect_geq(cluster_clock_upper(&clock, received_us), WALL + received_us + 80000);
}

Test(cluster_clock, G3_the_upper_bound_follows_a_small_step_of_the_same_leader)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    deliver_sample(&clock, 1, true, 1, WALL + 5 * SECOND, 0, 5 * SECOND, 5 * SECOND);
    deliver_sample(&clock, 1, true, 1, WALL + 6 * SECOND + 80000, 0, 6 * SECOND, 6 * SECOND);
    expect_geq(cluster_clock_upper(&clock, 6 * SECOND), WALL + 6 * SECOND + 80000);
}

Test(cluster_clock, a_late_frame_does_not_lower_the_estimate)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    deliver_sample(&clock, 1, true, 1, 105 * SECOND, 0, 0, 5 * SECOND);
    deliver_sample(&clock, 1, true, 1, 105 * SECOND + 1000, 0, 0, 6 * SECOND + 500000);
    expect_eq(cluster_clock_now(&clock, 6 * SECOND + 500000), 106 * SECOND + 500000);
}

Test(cluster_clock, a_new_leader_continues_from_the_best_estimate_among_its_voters)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    deliver_sample(&clock, 1, true, 4, 105 * SECOND, WALL, 5 * SECOND - 1000, 5 * SECOND);
    deliver_sample(&clock, 2, false, 4, 106 * SECOND + 7, WALL, 6 * SECOND - 1000, 6 * SECOND);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    expect_eq(cluster_clock_now(&clock, 6 * SECOND), 0, "not before it is established");
    expect(establish_time(&clock, trio, 3, 6 * SECOND, WALL + 3600 * SECOND));
    expect_eq(cluster_clock_now(&clock, 6 * SECOND), 106 * SECOND + 7, "wall clocks play no part");
    expect_eq(cluster_clock_era(&clock), 4);
}

Test(cluster_clock, an_estimate_of_a_later_era_replaces_a_greater_one_of_an_earlier)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    deliver_sample(&clock, 1, true, 4, 9000 * SECOND, WALL, 5 * SECOND - 1000, 5 * SECOND);
    deliver_sample(&clock, 2, false, 8, 106 * SECOND, WALL, 6 * SECOND - 1000, 6 * SECOND);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    expect(establish_time(&clock, trio, 3, 6 * SECOND, WALL));
    expect_eq(cluster_clock_now(&clock, 6 * SECOND), 106 * SECOND);
    expect_eq(cluster_clock_era(&clock), 8);
}

Test(cluster_clock, with_wide_bounds_a_leader_continues_from_an_early_time)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    /* A frame that waited for 2 s while this process was paused. */
    deliver_sample(&clock, 1, true, 1, 105 * SECOND, WALL, 5 * SECOND, 7 * SECOND);
    cluster_clock_begin_leading(&clock, 9, 7 * SECOND);
    expect(establish_time(&clock, trio, 3, 7 * SECOND, WALL));
    expect_eq(cluster_clock_now(&clock, 7 * SECOND), 107 * SECOND);
}

/* Delivers heartbeats that all echo `echo_us`, as a leader does that receives nothing. Cluster time is 100 s ahead of
 * the boot clock at `echo_us`, and `drift_percent` faster. */
static void deliver_unanswered_heartbeats(struct cluster_clock *clock, int64_t echo_us, int64_t until_us,
                                          int64_t drift_percent)
{
    for (int64_t now_us = echo_us; now_us <= until_us; now_us += SECOND / 10)
        deliver_sample(clock, 1, true, 1, 100 * SECOND + now_us + (now_us - echo_us) * drift_percent / 100, 0, echo_us,
                       now_us);
}

Test(cluster_clock, time_does_not_jump_after_a_leader_that_could_only_send)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    deliver_unanswered_heartbeats(&clock, 5 * SECOND, 9 * SECOND, 0);
    /* The link recovers, and the leader fails while it responds to the frames that were queued. */
    for (int64_t echo_us = 5 * SECOND; echo_us <= 8 * SECOND; echo_us += SECOND / 10)
        deliver_sample(&clock, 1, true, 1, 109 * SECOND, 0, echo_us, 9 * SECOND);
    cluster_clock_begin_leading(&clock, 9, 10 * SECOND);
    expect(establish_time(&clock, trio, 3, 10 * SECOND, WALL));
    expect_eq(cluster_clock_now(&clock, 10 * SECOND), 110 * SECOND);
}

Test(cluster_clock, G3_time_is_not_delayed_after_a_faster_leader_that_could_only_send)
{
    for (int64_t silence_us = SECOND; silence_us <= 30 * SECOND; silence_us += SECOND) {
        const int64_t now_us = 5 * SECOND + silence_us, time_us = 100 * SECOND + now_us + silence_us / 100;
        struct cluster_clock clock;
        cluster_clock_init(&clock);
        deliver_unanswered_heartbeats(&clock, 5 * SECOND, now_us, 1);
        expect_geq(cluster_clock_upper_estimate(&clock, now_us), time_us);
        cluster_clock_begin_leading(&clock, 9, now_us);
        expect(establish_time(&clock, trio, 3, now_us, WALL));
        expect_geq(cluster_clock_now(&clock, now_us), time_us);
    }
}

Test(cluster_clock, the_bounds_follow_a_slower_leader_that_responds)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    for (int64_t now_us = SECOND; now_us <= 100 * SECOND; now_us += SECOND / 10)
        deliver_sample(&clock, 1, true, 1, WALL + now_us * 99 / 100, 0, now_us - SECOND / 10, now_us);
    expect_leq(cluster_clock_now(&clock, 100 * SECOND), WALL + 99 * SECOND + 25000);
}

/* Between distant nodes, a follower's lower and upper bounds on cluster time are always a round trip apart. If each new
 * leader continued from its upper bound, every election would permanently advance cluster time. */
Test(cluster_clock, a_new_leader_of_distant_nodes_continues_from_the_time_of_the_last_one)
{
    for (int64_t way_us = 1000; way_us <= 240000; way_us += 1000) {
        struct cluster_clock clock;
        cluster_clock_init(&clock);
        /* True cluster time is boot time + 100 s. */
        struct clock_sample sample = {.from = 1,
                                      .from_leader = true,
                                      .era = 1,
                                      .time_us = 105 * SECOND - way_us,
                                      .echo_us = 5 * SECOND - 2 * way_us,
                                      .upper_us = 105 * SECOND - way_us,
                                      .round_trip_us = 2 * way_us};
        (void)cluster_clock_observe(&clock, &sample, 5 * SECOND, WALL);
        cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
        expect(establish_time(&clock, trio, 3, 6 * SECOND, WALL));
        expect_eq(cluster_clock_now(&clock, 6 * SECOND), 106 * SECOND);
    }
}

/* The frame is delayed half a second beyond the network latency, because the process was paused. */
Test(cluster_clock, G3_a_long_distance_does_not_explain_a_delayed_frame)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    struct clock_sample sample = {1, true, 1, 105 * SECOND, 0, 5 * SECOND, 105 * SECOND, 300000};
    (void)cluster_clock_observe(&clock, &sample, 5 * SECOND + 800000, WALL);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    expect(establish_time(&clock, trio, 3, 6 * SECOND, WALL));
    expect_geq(cluster_clock_now(&clock, 6 * SECOND), 106 * SECOND);
}

/* The response waited in a socket for 3 s, so half of the measured round trip overstates the latency. */
Test(cluster_clock, a_round_trip_measured_wrong_moves_time_no_further_than_its_bounds)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    struct clock_sample sample = {1, true, 1, 105 * SECOND - 1000, 0, 5 * SECOND - 2000, 105 * SECOND, 3 * SECOND};
    (void)cluster_clock_observe(&clock, &sample, 5 * SECOND, WALL);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    expect(establish_time(&clock, trio, 3, 6 * SECOND, WALL));
    expect_eq(cluster_clock_now(&clock, 6 * SECOND), 106 * SECOND);
}

Test(cluster_clock, a_voter_with_better_bounds_narrows_wide_ones)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    deliver_sample(&clock, 1, true, 1, 105 * SECOND, WALL, 5 * SECOND, 7 * SECOND);
    struct clock_sample voter = {2, false, 1, 106 * SECOND, WALL, 7 * SECOND - 1000, 106 * SECOND + 5000};
    (void)cluster_clock_observe(&clock, &voter, 7 * SECOND, WALL);
    cluster_clock_begin_leading(&clock, 9, 7 * SECOND);
    expect(establish_time(&clock, trio, 3, 7 * SECOND, WALL));
    expect_eq(cluster_clock_now(&clock, 7 * SECOND), 106 * SECOND);
}

/* The frame of a new connection waited in its socket while this process was paused. Meanwhile, all other nodes were
 * restarted. */
Test(cluster_clock, G3_a_frame_without_an_echo_may_be_arbitrarily_old)
{
    const int64_t now_us = 3607 * SECOND;
    for (int others = 0; others < 2; others++) {
        struct cluster_clock clock;
        cluster_clock_init(&clock);
        deliver_sample(&clock, 1, true, 1, WALL + 5 * SECOND, WALL + 5 * SECOND, 0, now_us - 2 * SECOND);
        cluster_clock_begin_leading(&clock, 9, now_us - 2 * SECOND);
        if (others > 0)
            deliver_sample(&clock, 2, false, 0, 0, WALL + now_us, now_us - 1000, now_us);
        expect(establish_time(&clock, trio, 3, now_us, WALL + now_us));
        expect_eq(clock.is_unverified, others == 0, "its wall clock makes no majority, either");
        expect(others == 0 || cluster_clock_now(&clock, now_us) == WALL + now_us);
    }
}

Test(cluster_clock, a_frame_without_an_echo_gives_a_lower_bound)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    deliver_sample(&clock, 1, true, 1, WALL + 9 * SECOND, 0, 0, 5 * SECOND);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    expect(establish_time(&clock, &alone, 1, 6 * SECOND, WALL + 6 * SECOND));
    expect_eq(cluster_clock_now(&clock, 6 * SECOND), WALL + 10 * SECOND);
}

Test(cluster_clock, G3_no_node_adopts_an_unverified_time)
{
    struct clock_memory memory;
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    struct clock_sample unverified = {1, true, 4, WALL, 0, 5 * SECOND - 1000, 0};
    (void)cluster_clock_observe(&clock, &unverified, 5 * SECOND, WALL);
    expect(cluster_clock_memory(&clock, 5 * SECOND, &memory));
    expect_eq(memory.upper, CLOCK_NONE);
    expect_eq(memory.ceiling_us, CLOCK_NONE);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    expect(establish_time(&clock, &alone, 1, 6 * SECOND, WALL + 3600 * SECOND));
    expect_eq(cluster_clock_now(&clock, 6 * SECOND), WALL + 3600 * SECOND, "the wall clocks are used");
}

Test(cluster_clock, while_time_is_unverified_a_new_leader_continues_from_the_last_one)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    struct clock_sample unverified = {1, true, 4, WALL, 0, 5 * SECOND - 1000, 0};
    (void)cluster_clock_observe(&clock, &unverified, 5 * SECOND, WALL);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    struct clock_voters voters = {3, trio, 3, WALL + 3600 * SECOND};
    cluster_clock_continue_unverified(&clock, &voters, 6 * SECOND);
    expect_eq(cluster_clock_now(&clock, 7 * SECOND), WALL + 2 * SECOND);
    expect(clock.is_unverified);
    cluster_clock_mark_verified(&clock, WALL);
    expect_eq(cluster_clock_now(&clock, 7 * SECOND), WALL + 7 * SECOND);
    expect(!clock.is_unverified);
}

Test(cluster_clock, a_cold_start_takes_the_median_and_begins_an_era)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    expect(!establish_time(&clock, trio, 3, 6 * SECOND, WALL), "one of three is not a majority");
    expect(!establish_time(&clock, trio, 3, 60 * SECOND, WALL));
    deliver_sample(&clock, 1, false, 0, 0, WALL + 86400 * SECOND, 6 * SECOND - 1000, 6 * SECOND);
    expect(!establish_time(&clock, trio, 3, 6 * SECOND, WALL), "the third may answer");
    deliver_sample(&clock, 2, false, 0, 0, WALL + SECOND, 6 * SECOND - 1000, 6 * SECOND);
    expect(establish_time(&clock, trio, 3, 6 * SECOND, WALL));
    expect_eq(cluster_clock_now(&clock, 6 * SECOND), WALL + SECOND);
    expect_eq(cluster_clock_era(&clock), 9);
}

Test(cluster_clock, the_later_of_two_wall_clocks_counts_so_that_no_grant_is_prolonged)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    deliver_sample(&clock, 1, false, 0, 0, WALL - 3600 * SECOND, 6 * SECOND - 1000, 6 * SECOND);
    expect(!establish_time(&clock, trio, 3, 6 * SECOND, WALL), "the third may answer");
    expect(establish_time(&clock, trio, 3, 8 * SECOND, WALL));
    expect_eq(cluster_clock_now(&clock, 8 * SECOND), WALL);
}

Test(cluster_clock, G3_one_of_two_wall_clocks_cannot_change_the_recorded_offset)
{
    struct cluster_clock clock;
    struct clock_voters voters = {.self = 3, .ids = trio, .n = 3, .wall_us = WALL, .ahead_us = 60 * SECOND};
    int64_t ahead_us = -1;
    cluster_clock_init(&clock);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    deliver_sample(&clock, 1, false, 0, 0, WALL, 6 * SECOND - 1000, 6 * SECOND);
    expect(cluster_clock_establish(&clock, &voters, 6 * SECOND, 0));
    expect_eq(cluster_clock_now(&clock, 6 * SECOND), WALL + 60 * SECOND);
    for (int64_t step_us = -60 * SECOND; step_us <= 60 * SECOND; step_us += 120 * SECOND) {
        voters.wall_us = WALL + step_us;
        expect(cluster_clock_measure_ahead(&clock, &voters, 6 * SECOND, &ahead_us));
        expect_eq(ahead_us, 60 * SECOND);
    }
    deliver_sample(&clock, 1, false, 0, 0, WALL + 50 * SECOND, 6 * SECOND - 1000, 6 * SECOND);
    expect(cluster_clock_measure_ahead(&clock, &voters, 6 * SECOND, &ahead_us));
    expect_eq(ahead_us, 10 * SECOND);
}

Test(cluster_clock, a_cold_start_during_a_correction_counts_the_outage_at_half_speed)
{
    struct cluster_clock clock;
    const int64_t last_us = WALL + 3600 * SECOND;
    const struct clock_voters voters = {3, &alone, 1, WALL + 600 * SECOND, 3600 * SECOND, last_us + 3600 * SECOND};
    cluster_clock_init(&clock);
    cluster_clock_applied(&clock, last_us / 1000, 5 * SECOND);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    expect(cluster_clock_establish(&clock, &voters, 6 * SECOND, 0));
    expect_eq(cluster_clock_now(&clock, 6 * SECOND), last_us + 300 * SECOND);
}

Test(cluster_clock, a_cold_start_never_begins_before_what_was_applied)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    cluster_clock_applied(&clock, WALL / 1000 + 5000, 5 * SECOND);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    expect(establish_time(&clock, &alone, 1, 6 * SECOND, WALL));
    expect_eq(cluster_clock_stamp_ms(&clock, 6 * SECOND), WALL / 1000 + 5000);
    expect_eq(cluster_clock_stamp_ms(&clock, 7 * SECOND), WALL / 1000 + 6000, "and it runs from there");
    expect_eq(cluster_clock_when(&clock, WALL / 1000 + 6000), 7 * SECOND);
}

Test(cluster_clock, a_deposed_leader_keeps_its_time_as_an_estimate)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    expect(establish_time(&clock, &alone, 1, 6 * SECOND, WALL));
    cluster_clock_end_leading(&clock, 7 * SECOND);
    expect_eq(cluster_clock_now(&clock, 8 * SECOND), WALL + 2 * SECOND);
}

Test(cluster_clock, only_what_delay_cannot_explain_is_a_difference_of_wall_clocks)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    /* The peer's clock was read 2 s ago and the frame was in transit, so no offset is detected. */
    struct clock_sample slow = {1, false, 0, 0, WALL + 8 * SECOND, 7 * SECOND, 0};
    expect_eq(cluster_clock_observe(&clock, &slow, 10 * SECOND, WALL + 10 * SECOND), 0);
    struct clock_sample ahead = {1, false, 0, 0, WALL + 11 * SECOND, 7 * SECOND, 0};
    expect_eq(cluster_clock_observe(&clock, &ahead, 10 * SECOND, WALL + 10 * SECOND), SECOND);
    struct clock_sample behind = {1, false, 0, 0, WALL + 6 * SECOND, 7 * SECOND, 0};
    expect_eq(cluster_clock_observe(&clock, &behind, 10 * SECOND, WALL + 10 * SECOND), -SECOND);
}

Test(cluster_clock, a_delayed_wall_clock_report_counts_as_early_and_never_late)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    deliver_sample(&clock, 1, false, 0, 0, WALL, 5 * SECOND, 7 * SECOND);
    deliver_sample(&clock, 2, false, 0, 0, WALL - 3600 * SECOND, 7 * SECOND - 1000, 7 * SECOND);
    expect(establish_time(&clock, trio, 3, 7 * SECOND, WALL + 3600 * SECOND));
    expect_eq(cluster_clock_now(&clock, 7 * SECOND), WALL + 2 * SECOND);
}

Test(cluster_clock, implausible_wall_clocks_leave_time_unverified)
{
    const int64_t walls[] = {WALL - 3600 * SECOND, WALL + 30 * 86400 * SECOND, 0};
    for (size_t i = 0; i < sizeof walls / sizeof walls[0]; i++) {
        struct cluster_clock clock;
        cluster_clock_init(&clock);
        cluster_clock_applied(&clock, WALL / 1000, 5 * SECOND);
        cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
        expect(establish_time(&clock, &alone, 1, 7 * SECOND, walls[i]));
        expect(clock.is_unverified);
        expect_eq(cluster_clock_stamp_ms(&clock, 7 * SECOND), WALL / 1000, "time continues from the applied time");
    }
}

Test(cluster_clock, a_leader_continues_from_a_later_time_that_it_applies)
{
    struct cluster_clock clock;
    cluster_clock_init(&clock);
    cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
    expect(establish_time(&clock, &alone, 1, 6 * SECOND, WALL));
    cluster_clock_applied(&clock, WALL / 1000 + 5000, 7 * SECOND);
    expect_eq(cluster_clock_now(&clock, 8 * SECOND), WALL + 6 * SECOND);
}

Test(cluster_clock, a_slowed_clock_runs_at_half_speed_however_often_it_is_read)
{
    for (int64_t step_us = 7; step_us <= 7000000; step_us *= 1000) {
        struct cluster_clock clock;
        cluster_clock_init(&clock);
        cluster_clock_begin_leading(&clock, 9, 6 * SECOND);
        expect(establish_time(&clock, &alone, 1, 6 * SECOND, WALL));
        int64_t until_ms = WALL / 1000 + 1000, now_us = 6 * SECOND;
        cluster_clock_slow(&clock, until_ms, now_us);
        for (; now_us < 7 * SECOND; now_us += step_us)
            cluster_clock_slow(&clock, until_ms, now_us);
        if (step_us < SECOND)
            expect_leq(llabs(cluster_clock_now(&clock, now_us) - (WALL + SECOND / 2)), step_us + 1);
        for (; now_us < 10 * SECOND; now_us += step_us)
            cluster_clock_slow(&clock, until_ms, now_us);
        cluster_clock_slow(&clock, until_ms, now_us);
        expect_leq(llabs(cluster_clock_now(&clock, now_us) - (WALL + now_us - 7 * SECOND)), 1);
    }
}

/* --- Evidence ----------------------------------------------------------------------------------------------------- */

Test(quorum_evidence, the_oldest_response_of_a_majority_dates_the_evidence)
{
    struct quorum_evidence evidence = {0};
    static const uint64_t five[] = {1, 2, 3, 4, 5};
    quorum_evidence_set_voters(&evidence, five, 5);
    expect_eq(quorum_evidence_since(&evidence, 1), 0);
    quorum_evidence_add(&evidence, 2, 100);
    expect_eq(quorum_evidence_since(&evidence, 1), 0, "two of five");
    quorum_evidence_add(&evidence, 3, 50);
    expect_eq(quorum_evidence_since(&evidence, 1), 50);
    quorum_evidence_add(&evidence, 4, 70);
    expect_eq(quorum_evidence_since(&evidence, 1), 70);
    quorum_evidence_add(&evidence, 4, 10);
    expect_eq(quorum_evidence_since(&evidence, 1), 70, "late frames take nothing back");
    quorum_evidence_add(&evidence, 9, 1000);
    expect_eq(quorum_evidence_since(&evidence, 1), 70, "a non-voter does not count");
}

Test(quorum_evidence, a_leader_that_does_not_vote_does_not_count_itself)
{
    struct quorum_evidence evidence = {0};
    quorum_evidence_set_voters(&evidence, trio, 3);
    quorum_evidence_add(&evidence, 1, 10);
    expect_eq(quorum_evidence_since(&evidence, 9), 0);
    quorum_evidence_add(&evidence, 2, 20);
    expect_eq(quorum_evidence_since(&evidence, 9), 10);
}

Test(quorum_evidence, a_sole_voter_is_a_majority_and_an_empty_set_is_not)
{
    struct quorum_evidence evidence = {0};
    expect_eq(quorum_evidence_since(&evidence, 1), 0);
    quorum_evidence_set_voters(&evidence, trio, 1);
    expect_eq(quorum_evidence_since(&evidence, 1), UINT64_MAX);
}

Test(quorum_evidence, remaining_voters_keep_their_responses)
{
    struct quorum_evidence evidence = {0};
    static const uint64_t others[] = {2, 3, 4};
    quorum_evidence_set_voters(&evidence, trio, 3);
    quorum_evidence_add(&evidence, 2, 30);
    quorum_evidence_set_voters(&evidence, others, 3);
    quorum_evidence_add(&evidence, 4, 40);
    expect_eq(quorum_evidence_since(&evidence, 9), 30);
    quorum_evidence_reset(&evidence);
    expect_eq(quorum_evidence_since(&evidence, 9), 0);
}

/* --- The tail ----------------------------------------------------------------------------------------------------- */

static void append_entry(struct consensus_tail *tail, uint64_t term, size_t bytes)
{
    static const uint8_t zeros[1 << 20];
    struct blob *data = bytes == 0 ? NULL : blob_new(slice_of(zeros, bytes));
    tail_append(tail, (struct log_entry){.term = term, .type = 1, .data = data});
}

Test(tail, tracks_terms_and_sums_through_appends_truncations_and_snapshots)
{
    struct consensus_tail tail;
    tail_init(&tail, 1);
    for (uint64_t i = 1; i <= 1000; i++)
        append_entry(&tail, i / 100 + 1, 10);
    expect_eq(tail_last(&tail), 1000);
    expect_eq(tail_term(&tail, 250), 3);
    expect_eq(tail_bytes(&tail, 1, 1000), 10000);
    expect_eq(tail_bytes(&tail, 11, 20), 100);
    tail_truncate(&tail, 901);
    expect_eq(tail_last(&tail), 900);
    tail_snapshot(&tail, 800, 9, 701);
    expect_null(tail_at(&tail, 700));
    expect_not_null(tail_at(&tail, 701));
    expect_eq(tail_bytes(&tail, 701, 900), 2000);
    expect_eq(tail_bytes(&tail, 1, 701), 10, "clipped to the stored range");
    for (uint64_t i = 0; i < 5000; i++)
        append_entry(&tail, 20, 1);
    expect_eq(tail_last(&tail), 5900);
    expect_eq(tail_bytes(&tail, 901, UINT64_MAX), 5000);
    tail_reset(&tail, 9000, 30);
    expect_eq(tail_last(&tail), 9000);
    expect_eq(tail_term(&tail, 9000), 30);
    append_entry(&tail, 30, 5);
    expect_eq(tail_last(&tail), 9001);
    tail_free(&tail);
}

/* --- Flow control ------------------------------------------------------------------------------------------------- */

struct flow {
    struct sender sender;
    struct consensus_tail tail;
    uint64_t stamp; /* Timestamp of the latest frame. */
    uint32_t bytes_max;
};

static struct flow flow_of(uint32_t entries, size_t bytes)
{
    struct flow flow = {.stamp = 1, .bytes_max = UINT32_MAX};
    tail_init(&flow.tail, 1);
    for (uint32_t i = 0; i < entries; i++)
        append_entry(&flow.tail, 1, bytes);
    return flow;
}

/* Sends everything that flow control allows, and returns the number of entries sent. */
static uint32_t send_entries(struct flow *flow, uint64_t match, uint32_t *pieces)
{
    struct sender_piece piece;
    uint32_t n = 0;
    *pieces = 0;
    while (sender_next(&flow->sender, &flow->tail, 2, match, 0, flow->bytes_max, &piece)) {
        flow->stamp++;
        n += piece.n;
        ++*pieces;
    }
    return n;
}

Test(sender, entries_in_flight_are_not_sent_twice)
{
    struct flow flow = flow_of(10, 100);
    uint32_t pieces;
    sender_hint(&flow.sender, 2, 0, 0, 5, flow.stamp);
    expect_eq(send_entries(&flow, 0, &pieces), 5);
    sender_hint(&flow.sender, 2, 0, 0, 10, flow.stamp);
    expect_eq(send_entries(&flow, 0, &pieces), 5, "only new entries are sent");
    sender_hint(&flow.sender, 2, 0, 0, 10, flow.stamp);
    expect_eq(send_entries(&flow, 0, &pieces), 0);
    expect_eq(pieces, 1, "a heartbeat instead");
    tail_free(&flow.tail);
}

Test(sender, entries_are_resent_once_after_a_rejection_and_never_after_a_delay)
{
    struct flow flow = flow_of(10, 100);
    struct sender_piece piece;
    uint32_t pieces;
    sender_hint(&flow.sender, 2, 0, 0, 10, flow.stamp);
    expect_eq(send_entries(&flow, 0, &pieces), 10);
    flow.stamp += 60 * SECOND;
    sender_hint(&flow.sender, 2, 0, 0, 10, flow.stamp);
    expect(sender_next(&flow.sender, &flow.tail, 2, 0, 0, flow.bytes_max, &piece));
    expect(piece.index == 10 && piece.n == 0, "the heartbeat would reveal a loss");
    const uint64_t heartbeat = flow.stamp;
    sender_result(&flow.sender, 2, 10, heartbeat - 1);
    sender_hint(&flow.sender, 2, 0, 0, 10, flow.stamp);
    expect_eq(send_entries(&flow, 0, &pieces), 10);
    sender_result(&flow.sender, 2, 10, heartbeat);
    sender_hint(&flow.sender, 2, 0, 0, 10, flow.stamp);
    expect_eq(send_entries(&flow, 0, &pieces), 0, "the second rejection reports the same loss");
    tail_free(&flow.tail);
}

Test(sender, the_search_in_a_diverged_log_sends_one_entry_per_attempt)
{
    struct flow flow = flow_of(100, 100);
    uint32_t pieces;
    for (uint64_t index = 50; index > 40; index--) {
        sender_result(&flow.sender, 2, index + 1, flow.stamp);
        sender_hint(&flow.sender, 2, index, 1, 100, flow.stamp);
        expect_eq(send_entries(&flow, 0, &pieces), index >= 49 ? 100 - index : 1);
    }
    sender_result(&flow.sender, 2, 0, flow.stamp);
    expect_eq(send_entries(&flow, 0, &pieces), 58);
    tail_free(&flow.tail);
}

Test(sender, a_closed_link_window_lets_only_heartbeats_pass)
{
    struct flow flow = flow_of(10, 100);
    uint32_t pieces;
    flow.bytes_max = 0;
    sender_hint(&flow.sender, 2, 0, 0, 10, flow.stamp);
    expect_eq(send_entries(&flow, 0, &pieces), 0);
    expect_eq(pieces, 1);
    flow.bytes_max = 250;
    expect_eq(send_entries(&flow, 0, &pieces), 10);
    expect_eq(pieces, 5);
    tail_free(&flow.tail);
}

Test(sender, bytes_in_flight_are_bounded_and_acknowledgements_open_the_window)
{
    struct flow flow = flow_of(100, 512 * 1024);
    uint32_t pieces;
    sender_hint(&flow.sender, 2, 0, 0, 100, flow.stamp);
    uint32_t first = send_entries(&flow, 0, &pieces);
    expect(first >= 16 && first <= 18, "8 MiB and a piece at most, not %u entries", first);
    expect_geq(pieces, 8, "in pieces of a megabyte");
    expect_eq(send_entries(&flow, 0, &pieces), 0);
    expect_eq(send_entries(&flow, 10, &pieces), 10);
    expect_gt(send_entries(&flow, first + 10, &pieces), 10);
    tail_free(&flow.tail);
}

Test(sender, a_heartbeat_follows_the_sent_entries_and_not_the_withheld_ones)
{
    struct flow flow = flow_of(100, 512 * 1024);
    struct sender_piece piece;
    uint32_t pieces;
    sender_hint(&flow.sender, 2, 0, 0, 100, flow.stamp);
    uint32_t sent = send_entries(&flow, 0, &pieces);
    sender_hint(&flow.sender, 2, 100, 1, 100, flow.stamp);
    expect(sender_next(&flow.sender, &flow.tail, 2, 0, 0, flow.bytes_max, &piece));
    expect_eq(piece.n, 0);
    expect_eq(piece.index, sent);
    tail_free(&flow.tail);
}

Test(sender, a_commit_is_announced_once_and_as_far_as_entries_were_sent)
{
    struct flow flow = flow_of(10, 100);
    struct sender_piece piece;
    uint32_t pieces;
    sender_hint(&flow.sender, 2, 0, 0, 8, flow.stamp);
    (void)send_entries(&flow, 0, &pieces);
    expect(!sender_announce(&flow.sender, &flow.tail, 2, 0, 10, &piece), "the follower has accepted nothing yet");
    expect(sender_announce(&flow.sender, &flow.tail, 2, 6, 10, &piece));
    expect(piece.index == 8 && piece.n == 0);
    expect(!sender_announce(&flow.sender, &flow.tail, 2, 8, 10, &piece));
    tail_free(&flow.tail);
}

Test(sender, after_a_rejection_a_commit_is_announced_only_as_far_as_it_was_acknowledged)
{
    struct flow flow = flow_of(10, 100);
    struct sender_piece piece;
    sender_hint(&flow.sender, 2, 0, 0, 10, flow.stamp);
    sender_result(&flow.sender, 2, 1, flow.stamp + 1);
    sender_hint(&flow.sender, 2, 0, 0, 10, flow.stamp);
    struct sender_piece entries;
    expect(sender_next(&flow.sender, &flow.tail, 2, 0, 1, UINT32_MAX, &entries) && entries.n == 10);
    expect(!sender_announce(&flow.sender, &flow.tail, 2, 0, 10, &piece));
    expect(sender_announce(&flow.sender, &flow.tail, 2, 6, 10, &piece));
    expect(piece.index == 6 && piece.n == 0);
    expect(!sender_announce(&flow.sender, &flow.tail, 2, 6, 10, &piece));
    expect(sender_announce(&flow.sender, &flow.tail, 2, 10, 10, &piece));
    tail_free(&flow.tail);
}

/* --- Members ------------------------------------------------------------------------------------------------------ */

Test(members, libraft_and_lapse_decode_the_same_bytes)
{
    struct members members = {.n = 0}, read;
    struct replica_member one = {1, "n1:7402", REPLICA_VOTER}, two = {2, "n2:7402", REPLICA_SPARE};
    expect(lapse_is_ok(members_add(&members, &one, NULL)));
    expect(lapse_is_ok(members_add(&members, &two, NULL)));
    struct blob *bytes = members_encode(&members);
    expect(lapse_is_ok(members_decode(blob_slice(bytes), &read, NULL)));
    expect_eq(read.n, 2);
    expect_str_eq(read.list[1].address, "n2:7402");
    expect_eq(read.list[1].role, REPLICA_SPARE);
    for (size_t len = 0; len + 8 <= bytes->len; len++)
        expect_eq(members_decode(slice_of(bytes->data, len), &read, NULL).code, LAPSE_INVALID_ARGUMENT);
    blob_unref(bytes);
}

Test(members, an_id_or_address_is_used_once)
{
    struct members members = {.n = 0};
    struct replica_member one = {1, "n1:7402", REPLICA_VOTER}, same = {2, "n1:7402", REPLICA_VOTER};
    expect(lapse_is_ok(members_add(&members, &one, NULL)));
    expect_eq(members_add(&members, &one, NULL).code, LAPSE_ALREADY_EXISTS);
    expect_eq(members_add(&members, &same, NULL).code, LAPSE_ALREADY_EXISTS);
}

/* --- The outbox --------------------------------------------------------------------------------------------------- */

static void record_frame(void *arg, uint64_t to, struct slice frame)
{
    char *seen = arg;
    (void)frame;
    seen[strlen(seen)] = (char)('0' + to);
}

static void push_frame(struct outbox *outbox, uint64_t to)
{
    struct buf frame;
    buf_init(&frame, 100);
    expect(lapse_is_ok(buf_append(&frame, "x", 1)));
    outbox_push(outbox, to, &frame);
}

Test(outbox, messages_after_a_barrier_wait_until_it_has_passed)
{
    struct outbox outbox;
    outbox_init(&outbox);
    char seen[16] = "";
    push_frame(&outbox, 1);
    outbox_raise(&outbox);
    push_frame(&outbox, 2);
    outbox_raise(&outbox);
    push_frame(&outbox, 3);
    outbox_drain(&outbox, record_frame, seen);
    expect_str_eq(seen, "1");
    outbox_pass(&outbox);
    outbox_drain(&outbox, record_frame, seen);
    expect_str_eq(seen, "12");
    outbox_pass(&outbox);
    outbox_drain(&outbox, record_frame, seen);
    expect_str_eq(seen, "123");
    outbox_free(&outbox);
}
