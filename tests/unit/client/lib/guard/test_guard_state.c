/* Tests what an enforcement point may conclude from pongs and revisions. Any error must be on the safe side (G3, G5,
 * G6). */

#include "client/lib/guard/stream/guard_timeouts.h"
#include "client/lib/guard/view/guard_state.h"
#include "tests/unit/unit.h"

#define EPOCH 7
#define SECOND 1000000ll

static struct guard_state new_state(void)
{
    struct guard_state state;
    guard_state_init(&state);
    expect(guard_state_registered(&state, 4, 3));
    guard_state_connected(&state);
    return state;
}

/* Returns a guard state that has a complete snapshot and has acknowledged `revision`, but has no lease. */
static struct guard_state complete_at(uint64_t revision)
{
    struct guard_state state = new_state();
    expect(guard_state_snapshot_end(&state, EPOCH, revision));
    guard_state_receive(&state);
    guard_state_enforce(&state, revision);
    return state;
}

static struct guard_state deciding_from(int64_t sent_us, uint32_t ttl_ms)
{
    struct guard_state state = complete_at(10);
    guard_state_pong(&state, guard_state_ping(&state, sent_us), ttl_ms, 1000 * SECOND);
    return state;
}

Test(guard_state, nothing_is_decided_before_a_snapshot_and_a_lease)
{
    struct guard_state state = new_state();
    expect_eq(guard_state_phase(&state, SECOND), GUARD_STARTING);
    guard_state_pong(&state, guard_state_ping(&state, SECOND), 3000, 1000 * SECOND);
    expect_eq(guard_state_phase(&state, SECOND), GUARD_STARTING, "a lease alone is not enough");
    expect(guard_state_snapshot_end(&state, EPOCH, 10));
    expect_eq(guard_state_phase(&state, SECOND), GUARD_DECIDING);

    state = complete_at(10);
    expect_eq(guard_state_phase(&state, SECOND), GUARD_STARTING, "a snapshot alone");
}

Test(guard_state, G6_a_lease_counts_from_the_ping_however_late_the_pong_is)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    expect_eq(guard_state_phase(&state, 13 * SECOND - 1), GUARD_DECIDING);
    expect_eq(guard_state_phase(&state, 13 * SECOND), GUARD_STALE);
    expect_eq(guard_state_valid_for_ms(&state, 12 * SECOND), 1000);
    expect_eq(guard_state_valid_for_ms(&state, 13 * SECOND), 0);
}

Test(guard_state, G6_a_renewal_reactivates_a_stale_point)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    guard_state_pong(&state, guard_state_ping(&state, 20 * SECOND), 1000, 0);
    expect_eq(guard_state_phase(&state, 21 * SECOND - 1), GUARD_DECIDING);
    expect_eq(guard_state_phase(&state, 21 * SECOND), GUARD_STALE);
}

Test(guard_state, a_pong_without_a_renewal_keeps_the_earlier_lease)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    guard_state_pong(&state, guard_state_ping(&state, 12 * SECOND), 0, 0);
    expect_eq(guard_state_phase(&state, 13 * SECOND - 1), GUARD_DECIDING);
    expect_eq(guard_state_phase(&state, 13 * SECOND), GUARD_STALE);
    expect_eq(guard_state_staleness_ms(&state, 12 * SECOND), 2000, "a pong without a renewal does not reset staleness");
}

Test(guard_state, a_shorter_renewal_does_not_shorten_the_lease)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    guard_state_pong(&state, guard_state_ping(&state, 11 * SECOND), 1000, 0);
    expect_eq(guard_state_phase(&state, 13 * SECOND - 1), GUARD_DECIDING);
}

Test(guard_state, a_pong_counts_once_and_only_for_a_ping_in_flight)
{
    struct guard_state state = complete_at(10);
    uint64_t first = guard_state_ping(&state, SECOND);
    for (unsigned i = 1; i < GUARD_PINGS + 1; i++)
        (void)guard_state_ping(&state, 2 * SECOND);
    guard_state_pong(&state, first, 60000, 0);
    guard_state_pong(&state, 0, 60000, 0);
    guard_state_pong(&state, 999, 60000, 0);
    expect_eq(state.valid_until_us, 0);
    guard_state_pong(&state, first + 1, 1000, 0);
    guard_state_pong(&state, first + 1, 60000, 0);
    expect_eq(state.valid_until_us, 3 * SECOND);
}

Test(guard_state, pongs_of_a_lost_stream_renew_nothing_but_the_lease_remains)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    uint64_t sequence = guard_state_ping(&state, 11 * SECOND);
    guard_state_disconnected(&state);
    guard_state_pong(&state, sequence, 3000, 0);
    expect_eq(state.valid_until_us, 13 * SECOND);
    expect_eq(guard_state_phase(&state, 12 * SECOND), GUARD_DECIDING);
    guard_state_connected(&state);
    expect_neq(guard_state_ping(&state, 12 * SECOND), sequence, "sequences are never used again");
}

Test(guard_state, staleness_is_measured_from_the_last_renewal)
{
    struct guard_state state = complete_at(10);
    expect_eq(guard_state_staleness_ms(&state, SECOND), -1);
    state = deciding_from(10 * SECOND, 3000);
    expect_eq(guard_state_staleness_ms(&state, 10 * SECOND + 1500), 1);
    expect_eq(guard_state_staleness_ms(&state, 10 * SECOND - 1), 0);
}

/* --- cluster time ------------------------------------------------------------------------------------------------- */

Test(guard_state, G3_without_cluster_time_every_deadline_has_passed)
{
    struct guard_state state = complete_at(10);
    expect_eq(guard_state_time_ms(&state, SECOND), INT64_MAX);
    guard_state_pong(&state, guard_state_ping(&state, SECOND), 3000, 0);
    expect_eq(guard_state_time_ms(&state, SECOND), INT64_MAX);
}

/* If the leader's clock is 1 % fast and the point's is 1 % slow, cluster time advances by 101/99 of the local time. */
Test(guard_state, G3_cluster_time_is_never_underestimated)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    for (int64_t ours = 0; ours < 100 * SECOND; ours += 333333) {
        int64_t at_most_us = 1000 * SECOND + ours * 101 / 99;
        int64_t known_ms = guard_state_time_ms(&state, 10 * SECOND + ours);
        expect_geq(known_ms * 1000, at_most_us);
        expect_leq(known_ms * 1000, at_most_us + ours / 1000 + 2000, "needlessly early");
    }
}

Test(guard_state, G3_cluster_time_follows_the_newest_ping_even_where_it_jumps_ahead)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    guard_state_pong(&state, guard_state_ping(&state, 11 * SECOND), 3000, 5000 * SECOND);
    expect_geq(guard_state_time_ms(&state, 11 * SECOND), 5000 * 1000);
    guard_state_pong(&state, guard_state_ping(&state, 12 * SECOND), 3000, 5001 * SECOND);
    expect_leq(guard_state_time_ms(&state, 12 * SECOND), 5001 * 1000 + 1);
}

Test(guard_state, G5_no_pong_sets_cluster_time_before_a_reached_time)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    guard_state_reach(&state, 2000 * 1000);
    guard_state_reach(&state, 1500 * 1000);
    guard_state_pong(&state, guard_state_ping(&state, 11 * SECOND), 3000, 1001 * SECOND);
    expect_eq(guard_state_time_ms(&state, 11 * SECOND), 2000 * 1000);
    guard_state_ended(&state, false); /* A restored cluster can have an earlier time. */
    guard_state_pong(&state, guard_state_ping(&state, 12 * SECOND), 3000, 1002 * SECOND);
    expect_eq(guard_state_time_ms(&state, 12 * SECOND), 1002 * 1000 + 1); /* The bound is rounded up. */
}

Test(guard_state, an_overtaken_pong_does_not_restore_an_older_time)
{
    struct guard_state state = complete_at(10);
    uint64_t first = guard_state_ping(&state, 10 * SECOND), second = guard_state_ping(&state, 11 * SECOND);
    guard_state_pong(&state, second, 3000, 1001 * SECOND);
    guard_state_pong(&state, first, 3000, 999 * SECOND);
    expect_geq(guard_state_time_ms(&state, 11 * SECOND), 1001 * 1000);
    expect_eq(state.valid_until_us, 14 * SECOND);
}

/* --- revisions ---------------------------------------------------------------------------------------------------- */

Test(guard_state, G5_event_revisions_only_increase)
{
    struct guard_state state = complete_at(10);
    expect(guard_state_event(&state, EPOCH, 12), "revisions may be skipped for events of other scopes");
    expect_not(guard_state_event(&state, EPOCH, 12));
    expect_not(guard_state_event(&state, EPOCH, 11));
    expect_not(guard_state_event(&state, EPOCH + 1, 13));
    expect_not(guard_state_progress(&state, EPOCH, 11));
    expect_not(guard_state_progress(&state, EPOCH + 1, 13));
    expect_eq(state.revision, 12, "a rejected event changes nothing");
    expect(guard_state_progress(&state, EPOCH, 12));
    expect(guard_state_progress(&state, EPOCH, 20));
    expect_eq(state.revision, 20);
}

Test(guard_state, events_before_a_snapshot_or_within_one_are_refused)
{
    struct guard_state state = new_state();
    expect_not(guard_state_event(&state, EPOCH, 5));
    expect_not(guard_state_progress(&state, EPOCH, 5));
    state = complete_at(10);
    guard_state_resync(&state);
    expect_not(guard_state_event(&state, EPOCH, 11));
    expect_not(guard_state_progress(&state, EPOCH, 11));
}

Test(guard_state, G5_a_snapshot_older_than_the_cache_is_refused)
{
    struct guard_state state = complete_at(10);
    expect_not(guard_state_snapshot_end(&state, EPOCH, 30), "the snapshot was not announced");
    guard_state_resync(&state);
    expect_not(guard_state_snapshot_end(&state, EPOCH, 9));
    expect(state.resyncing);
    expect(guard_state_snapshot_end(&state, EPOCH, 10));
    expect_not(state.resyncing);
}

Test(guard_state, a_point_keeps_deciding_while_it_resyncs)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    guard_state_resync(&state);
    expect_eq(guard_state_phase(&state, 11 * SECOND), GUARD_DECIDING);
    guard_state_receive(&state);
    expect_eq(state.received, 10, "the old cache denies no more than it did");
}

Test(guard_state, an_interrupted_snapshot_is_discarded)
{
    struct guard_state state = complete_at(10);
    guard_state_resync(&state);
    guard_state_disconnected(&state);
    guard_state_connected(&state);
    expect_eq(state.revision, 10, "the guard resumes after its cached revision");
    expect(guard_state_event(&state, EPOCH, 11));
}

/* --- registrations ------------------------------------------------------------------------------------------------ */

Test(guard_state, G5_a_second_registration_is_refused_and_a_resumption_is_not)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    expect(guard_state_registered(&state, 500, 3), "another node admits the same registration at a later revision");
    expect_not(guard_state_registered(&state, 500, 499));
    state = new_state();
    expect_not(guard_state_registered(&state, 500, 499), "the instance has no cache, but it has ended");
    guard_state_ended(&state, false);
    expect(guard_state_registered(&state, 600, 599), "a new instance");
}

/* --- histories ---------------------------------------------------------------------------------------------------- */

Test(guard_state, G5_a_new_instance_rejects_a_snapshot_older_than_the_state_of_its_predecessor)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    guard_state_ended(&state, false);
    guard_state_connected(&state);
    expect_not(guard_state_snapshot_end(&state, EPOCH, 9), "the cluster was put back, or this node lags");
    expect_eq(guard_state_phase(&state, 11 * SECOND), GUARD_STARTING);
    expect(guard_state_snapshot_end(&state, EPOCH, 10));
}

Test(guard_state, G5_a_later_epoch_is_accepted_only_when_signed_and_empties_the_cache)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    expect_eq(guard_state_epoch(&state, EPOCH, false), GUARD_HISTORY_CONTINUES);
    expect_eq(guard_state_epoch(&state, EPOCH + 1, false), GUARD_HISTORY_UNSIGNED);
    expect_eq(guard_state_epoch(&state, EPOCH - 1, true), GUARD_HISTORY_EARLIER, "signed once, and over since");
    expect_eq(state.known.epoch, EPOCH);
    expect_eq(guard_state_epoch(&state, EPOCH + 1, true), GUARD_HISTORY_RESTORED);
    guard_state_ended(&state, false);
    guard_state_connected(&state);
    expect_eq(guard_state_epoch(&state, EPOCH + 1, false), GUARD_HISTORY_CONTINUES, "it was signed once");
    expect_not(guard_state_snapshot_end(&state, EPOCH, 30), "the old one is over");
    expect(guard_state_snapshot_end(&state, EPOCH + 1, 4), "a restore begins with an older revision");
    guard_state_receive(&state);
    expect_eq(state.received, 4);
    expect_eq(guard_state_epoch(&state, EPOCH, true), GUARD_HISTORY_EARLIER);
}

Test(guard_state, G5_a_snapshot_of_another_epoch_is_refused_whatever_was_announced)
{
    struct guard_state state = complete_at(10);
    guard_state_resync(&state);
    expect_not(guard_state_snapshot_end(&state, EPOCH + 1, 40));
    expect_eq(state.epoch, EPOCH);
}

Test(guard_state, a_guard_without_a_history_accepts_any_history)
{
    struct guard_state state = new_state();
    expect_eq(guard_state_epoch(&state, EPOCH, false), GUARD_HISTORY_CONTINUES);
    expect(guard_state_snapshot_end(&state, EPOCH, 3));
    expect_eq(state.known.epoch, EPOCH);
    expect_eq(state.known.revision, 3);
}

Test(guard_state, a_hash_is_stored_only_for_the_current_epoch_and_revision)
{
    static const uint8_t hash[32] = {1, 2, 3};
    struct guard_state state = complete_at(10);
    guard_state_hash(&state, EPOCH, 9, hash);
    guard_state_hash(&state, EPOCH + 1, 10, hash);
    expect_not(state.known.has_hash);
    guard_state_hash(&state, EPOCH, 10, hash);
    expect(state.known.has_hash);
    expect(guard_state_progress(&state, EPOCH, 10));
    expect(state.known.has_hash, "the guard resumes from the same position");
    expect(guard_state_event(&state, EPOCH, 11));
    expect_not(state.known.has_hash, "no hash was sent for this revision");
}

Test(guard_state, G5_enforced_never_exceeds_received_and_neither_decreases)
{
    struct guard_state state = complete_at(10);
    expect(guard_state_event(&state, EPOCH, 15));
    guard_state_enforce(&state, 15);
    expect_eq(state.enforced, 10, "nothing beyond 10 was received");
    guard_state_receive(&state);
    expect_eq(state.received, 15);
    guard_state_enforce(&state, 12);
    guard_state_enforce(&state, 11);
    expect_eq(state.enforced, 12);
}

/* --- the end of an instance --------------------------------------------------------------------------------------- */

Test(guard_state, a_new_instance_starts_with_an_empty_state)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    guard_state_ended(&state, false);
    expect_eq(guard_state_phase(&state, 11 * SECOND), GUARD_STARTING);
    expect_eq(state.received, 0);
    expect_eq(state.revision, 0);
    guard_state_connected(&state);
    expect(guard_state_snapshot_end(&state, EPOCH, 20));
    expect_eq(guard_state_phase(&state, 11 * SECOND), GUARD_STARTING, "the lease ended with the old instance");
}

Test(guard_state, a_fenced_point_denies_permanently)
{
    struct guard_state state = deciding_from(10 * SECOND, 3000);
    guard_state_ended(&state, true);
    expect_eq(guard_state_phase(&state, 11 * SECOND), GUARD_FENCED);
    guard_state_ended(&state, false);
    expect_eq(guard_state_phase(&state, 11 * SECOND), GUARD_FENCED);
    expect_eq(guard_state_valid_for_ms(&state, 11 * SECOND), 0);
}

/* --- timeouts and backoff ----------------------------------------------------------------------------------------- */

Test(guard_timeouts, a_point_with_a_short_lease_is_admitted_even_if_admission_takes_longer)
{
    struct guard_timeouts timeouts = {0};
    expect_eq(guard_admission_timeout_us(&timeouts, SECOND), SECOND);
    timeouts.given_up++;
    expect_eq(guard_admission_timeout_us(&timeouts, SECOND), 2 * SECOND);
    timeouts = (struct guard_timeouts){.took_us = 3 * SECOND / 2};
    expect_eq(guard_admission_timeout_us(&timeouts, SECOND), 3 * SECOND, "the next time it knows");
}

Test(guard_timeouts, the_wait_for_a_node_is_bounded)
{
    struct guard_timeouts timeouts = {.given_up = UINT32_MAX, .took_us = 100 * SECOND};
    expect_eq(guard_admission_timeout_us(&timeouts, SECOND), GUARD_TIMEOUT_US_MAX);
    expect_eq(guard_admission_timeout_us(&timeouts, 60 * SECOND), 60 * SECOND);
    expect_eq(guard_hedge_delay_us(&timeouts, 3 * SECOND, 0, 0, 0), 3 * SECOND, "at most one lease without renewals");
}

Test(guard_timeouts, only_leases_near_the_default_need_more_than_three_pings)
{
    expect_eq(guard_ping_interval_us(SECOND), SECOND / 4);
    expect_eq(guard_ping_interval_us(3 * SECOND), SECOND / 4);
    expect_eq(guard_ping_interval_us(4 * SECOND), SECOND / 2);
    expect_eq(guard_ping_interval_us(6 * SECOND), 2 * SECOND);
}

Test(guard_timeouts, other_nodes_are_tried_after_a_missed_renewal_and_well_before_the_lease_expires)
{
    const struct guard_timeouts timeouts = {.took_us = SECOND / 100};
    for (int64_t lease_us = SECOND; lease_us <= 60 * SECOND; lease_us += SECOND) {
        const int64_t first_us = guard_hedge_delay_us(&timeouts, lease_us, lease_us, 0, 255);
        expect(first_us > guard_ping_interval_us(lease_us) * 11 / 10 && first_us <= lease_us / 2);
        expect_leq(guard_hedge_delay_us(&timeouts, lease_us, lease_us, 100 * SECOND, 255), lease_us * 5 / 6 + 1);
        expect_leq(guard_hedge_delay_us(&timeouts, lease_us, SECOND, 0, 0), SECOND / 2);
    }
}

/* 6,700 points with leases of 15 s, whose pings are spread evenly. */
Test(guard_timeouts, the_points_of_a_failed_node_return_at_a_limited_rate_and_the_most_urgent_first)
{
    enum { N = 6700, LEASE_S = 15 };
    const struct guard_timeouts timeouts = {.took_us = SECOND / 100};
    unsigned in_second[LEASE_S] = {0};
    int64_t urgent_until_us = 0, relaxed_from_us = INT64_MAX;
    for (int64_t i = 0; i < N; i++) {
        int64_t left_us = 10 * SECOND + 5 * SECOND * i / N;
        int64_t wait_us = guard_reconnect_delay_us(&timeouts, LEASE_S * SECOND, left_us, N * 1000, (uint8_t)(i * 151));
        in_second[wait_us / SECOND]++;
        urgent_until_us = i < N / 4 ? max_i64(urgent_until_us, wait_us) : urgent_until_us;
        relaxed_from_us = i >= 3 * N / 4 ? min_i64(relaxed_from_us, wait_us) : relaxed_from_us;
    }
    for (int i = 0; i < LEASE_S; i++)
        expect_leq(in_second[i], i < 7 ? 1400 : 0, "second %d", i);
    expect_lt(urgent_until_us, relaxed_from_us);
}

Test(guard_timeouts, a_reconnect_delay_leaves_a_third_of_the_lease_and_the_admission_time)
{
    expect_eq(guard_reconnect_delay_us(&(struct guard_timeouts){0}, 60 * SECOND, 60 * SECOND, 99 * SECOND, 255),
              48 * SECOND, "of a long lease a fifth is enough");
    for (int64_t took_us = 0; took_us <= 4 * SECOND; took_us += SECOND / 4)
        for (int64_t left_us = -SECOND; left_us <= 3 * SECOND; left_us += SECOND / 10) {
            const struct guard_timeouts timeouts = {.took_us = took_us};
            int64_t wait_us = guard_reconnect_delay_us(&timeouts, 3 * SECOND, left_us, UINT32_MAX * 1000ll, 255);
            expect(wait_us == 0 ||
                   (wait_us > 0 && left_us >= 2 * SECOND && left_us - wait_us >= max_i64(SECOND, 2 * took_us)));
        }
}
