/* Tests leases. No lease may still be valid when a LEASE_EXPIRED receipt is proposed, regardless of network, clock and
 * process faults. No point may be waited for longer than necessary. Each row of the table in docs/design/leases.md has
 * a scenario that shows a violation if that row's wait is omitted. */

#include "base/check.h"
#include "node/leases/lease_leader_internal.h"
#include "node/limits.h"
#include "proto/command/levels.h"
#include "store/exposures.h"
#include "store/limits.h"
#include "store/state/settled_revision.h"
#include "tests/unit/node/leases/lease_fixture.h"
#include "tests/unit/unit.h"

/* The point's lease, followed by upper bounds for three waits: L, Ln + L and X + Ln + L. L is the point's lease, Ln is
 * the node's lease, and X is the maximum age of the leader's last contact with a majority. Each bound includes a margin
 * for clock drift and the fixture's step size. */
#define LEASE_MS 3000
#define LEASE_MS_MAX 3200
#define NODE_MS_MAX 3800
#define TERM_MS_MAX 3900
#define FAR_MS_MAX 4500 /* Like TERM_MS_MAX, for distant nodes, where X + Ln is 600 ms longer. */

static struct world *new_quiet_world(enum lease_broken broken)
{
    return world_new(7, broken);
}

/* Finishes a scenario. A correct variant must have no violations, and a deliberately broken one must have some. */
static void finish_scenario(struct world *world)
{
    if (world->broken == LEASE_BROKEN_NOTHING)
        expect_eq(world->violations, 0);
    else
        expect_gt(world->violations, 0, "the oracle must notice");
    world_free(world);
}

/* --- The good case ------------------------------------------------------------------------------------------------ */

Test(lease, a_revocation_is_enforced_within_a_millisecond_when_all_points_confirm)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    for (uint32_t i = 0; i < WORLD_POINTS; i++)
        expect_gt(world_point(world, i % WORLD_NODES)->renewed_until_us, world->now_us);
    uint32_t proposals = world->proposals;
    uint64_t barrier = world_revoke(world);
    expect_leq(world_wait(world, barrier, 1000), 1);
    struct barrier done = world_barrier(world, barrier);
    expect(done.points == WORLD_POINTS && done.enforced == WORLD_POINTS);
    expect_eq(world->proposals, proposals + 1, "one command for all");
    finish_scenario(world);
}

Test(lease, several_barriers_are_closed_by_one_command)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    (void)world_point(world, 0);
    (void)world_point(world, 1);
    uint64_t barriers[3];
    uint32_t proposals = world->proposals;
    for (uint32_t i = 0; i < 3; i++)
        barriers[i] = world_revoke(world);
    for (uint32_t i = 0; i < 3; i++)
        expect_leq(world_wait(world, barriers[i], 1000), 1);
    expect_leq(world->proposals, proposals + 2);
    expect_eq(world->receipts[RECEIPT_ENFORCED], 6);
    finish_scenario(world);
}

/* --- Receipts that complete no barrier ---------------------------------------------------------------------------- */

/* Lets a point that had stopped acknowledging confirm everything that its node has applied. */
static void confirm_now(struct world *world, struct world_point *point)
{
    const struct world_node *node = &world->nodes[point->node];
    point->received = point->enforced = store_revision(node->store);
    lease_node_ack(node->node, point->stream, point->received, point->enforced);
}

Test(lease, the_receipts_of_near_and_distant_points_share_one_command)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    (void)world_point(world, 0);
    struct world_point *distant = world_point(world, 1);
    distant->deaf = true;
    const uint32_t proposals = world->proposals;
    const uint64_t barrier = world_revoke(world);
    world_run(world, 200);
    expect_eq(world->proposals, proposals);
    confirm_now(world, distant);
    expect_eq(world_wait(world, barrier, 1000), 1, "the last receipt does not wait");
    expect_eq(world->proposals, proposals + 1);
    expect_eq(world_barrier(world, barrier).enforced, 2);
    finish_scenario(world);
}

Test(lease, a_receipt_is_committed_although_its_barrier_stays_open)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    (void)world_point(world, 0);
    world_point(world, 1)->deaf = true;
    const uint64_t barrier = world_revoke(world);
    world_run(world, 260);
    expect_eq(world_barrier(world, barrier).enforced, 1);
    finish_scenario(world);
}

Test(lease, receipts_wait_only_briefly_while_a_node_follows_the_barrier)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    (void)world_point(world, 0);
    world_point(world, 1)->deaf = true;
    const uint64_t barrier = world_revoke(world);
    lease_node_follow(world->nodes[2].node, barrier);
    world_run(world, 25);
    expect_eq(world_barrier(world, barrier).enforced, 1);
    lease_node_unfollow(world->nodes[2].node, barrier);
    finish_scenario(world);
}

Test(lease, the_last_receipt_does_not_wait_after_another_point_has_left)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *leaving = world_point(world, 0), *last = world_point(world, 1);
    leaving->deaf = last->deaf = true;
    const uint64_t barrier = world_revoke(world);
    world_run(world, 2);
    lease_node_deregister(world->nodes[0].node, leaving->stream, false);
    world_run(world, 2);
    expect_eq(world_barrier(world, barrier).left, 1);
    confirm_now(world, last);
    expect_eq(world_wait(world, barrier, 1000), 1);
    finish_scenario(world);
}

Test(lease, a_receipt_stops_waiting_when_the_deregistration_of_the_last_point_is_applied)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *leaving = world_point(world, 0), *other = world_point(world, 1);
    leaving->deaf = other->deaf = true;
    const uint64_t barrier = world_revoke(world);
    world->hold = true;
    lease_node_deregister(world->nodes[0].node, leaving->stream, false);
    world_run(world, 2);
    confirm_now(world, other);
    world_run(world, 2);
    world_release(world);
    world_run(world, 3);
    expect(world_barrier(world, barrier).done);
    finish_scenario(world);
}

Test(lease, a_point_that_leaves_after_confirming_keeps_its_receipt)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *leaving = world_point(world, 0);
    world_point(world, 1)->deaf = true;
    const uint64_t barrier = world_revoke(world);
    world_run(world, 2);
    lease_node_deregister(world->nodes[0].node, leaving->stream, false);
    world_run(world, 2);
    expect(leaving->over);
    expect_eq(world_barrier(world, barrier).enforced, 1);
    expect_eq(world_barrier(world, barrier).left, 0);
    finish_scenario(world);
}

Test(lease, a_failed_receipt_does_not_wait_for_the_other_points)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    world_point(world, 0)->busy = true;
    struct world_point *late = world_point(world, 1);
    late->deaf = true;
    const uint64_t barrier = world_revoke(world);
    world_run(world, 500);
    late->received = world_barrier(world, barrier).revision;
    lease_node_ack(world->nodes[1].node, late->stream, late->received, late->enforced);
    struct lease_leader_status status = {0};
    for (int ms = 0; ms < LEASE_MS && status.receipts_failed == 0; ms++) {
        world_run(world, 1);
        lease_leader_get_status(world_leader(world)->leader, &status);
    }
    expect_eq(world->receipts[RECEIPT_FAILED], 1, "the receipt is proposed when it is decided");
    finish_scenario(world);
}

Test(lease, a_refused_last_receipt_does_not_wait_for_further_receipts)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    (void)world_point(world, 0);
    world->refuse = true;
    const uint64_t barrier = world_revoke(world);
    world_run(world, 1);
    world->refuse = false;
    lease_leader_refused(world_leader(world)->leader, world_clock(world_leader(world)));
    world_run(world, REFUSED_US / MS + 3);
    expect(world_barrier(world, barrier).done);
    finish_scenario(world);
}

/* --- Renewals during revocations ---------------------------------------------------------------------------------- */

Test(lease, a_point_keeps_getting_renewals_during_many_revocations)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    for (uint32_t i = 0; i < 100; i++) {
        (void)world_revoke(world);
        world_run(world, 50);
    }
    expect_gt(point->renewed_until_us, world->now_us + 2000 * MS);
    expect(!point->over);
    finish_scenario(world);
}

/* --- The table of bounds ------------------------------------------------------------------------------------------ */

static void a_deaf_point(enum lease_broken broken)
{
    struct world *world = new_quiet_world(broken);
    struct world_point *deaf = world_point(world, 1);
    (void)world_point(world, 2);
    deaf->deaf = true;
    int64_t waited = world_wait(world, world_revoke(world), 10000);
    expect_geq(waited, 0);
    if (broken == LEASE_BROKEN_NOTHING) {
        expect(waited >= LEASE_MS - 510 && waited <= LEASE_MS_MAX, "%lld", (long long)waited);
        world_run(world, 200);
        expect(deaf->over && world->nodes[1].reason == LEASE_END_EXPIRED);
    }
    finish_scenario(world);
}

Test(lease, a_barrier_waits_for_the_lease_of_a_point_that_does_not_acknowledge)
{
    a_deaf_point(LEASE_BROKEN_NOTHING);
}

Test(lease, the_oracle_detects_a_skipped_wait_for_the_point_lease)
{
    a_deaf_point(LEASE_BROKEN_POINT);
}

static void a_point_that_went_away(enum lease_broken broken)
{
    struct world *world = new_quiet_world(broken);
    world_disconnect(world, world_point(world, 1));
    int64_t waited = world_wait(world, world_revoke(world), 10000);
    expect(waited >= 0 && waited <= LEASE_MS_MAX);
    finish_scenario(world);
}

Test(lease, a_barrier_waits_for_the_lease_of_a_closed_stream)
{
    a_point_that_went_away(LEASE_BROKEN_NOTHING);
}

Test(lease, the_oracle_detects_a_skipped_wait_for_the_lease_of_a_closed_stream)
{
    a_point_that_went_away(LEASE_BROKEN_POINT);
}

static void a_silent_node(enum lease_broken broken)
{
    struct world *world = new_quiet_world(broken);
    struct world_point *point = world_point(world, 1);
    world_run(world, 1500);
    world->nodes[1].cut_off = true;
    int64_t waited = world_wait(world, world_revoke(world), 10000);
    expect(waited >= 0 && waited <= NODE_MS_MAX, "%lld", (long long)waited);
    uint32_t ttl_ms = lease_node_renew(world->nodes[1].node, point->stream, world_clock(&world->nodes[1]));
    expect(ttl_ms == 0 || broken != LEASE_BROKEN_NOTHING);
    finish_scenario(world);
}

Test(lease, a_barrier_waits_for_the_leases_of_a_silent_node_and_its_points)
{
    a_silent_node(LEASE_BROKEN_NOTHING);
}

Test(lease, the_oracle_detects_a_skipped_wait_for_the_node_lease)
{
    a_silent_node(LEASE_BROKEN_NODE);
}

Test(lease, the_oracle_detects_forgotten_admissions)
{
    a_silent_node(LEASE_BROKEN_ADMISSION);
}

static void a_new_leader(enum lease_broken broken, int64_t evidence_age_us)
{
    struct world *world = new_quiet_world(broken);
    world->evidence_age_us = evidence_age_us;
    expect_gt(world_point(world, 1)->renewed_until_us, world->now_us);
    world_run(world, 1500);
    world->nodes[1].cut_off = true;
    world->evidence_age_us = 0; /* otherwise the new leader commits ALLOW_DISTANT_NODES while it waits */
    world_elect(world, 2);
    world_run(world, 20);
    int64_t waited = world_wait(world, world_revoke(world), 10000);
    expect(waited >= 0 && waited <= TERM_MS_MAX, "%lld", (long long)waited);
    finish_scenario(world);
}

Test(lease, a_new_leader_waits_for_leases_of_its_predecessor)
{
    a_new_leader(LEASE_BROKEN_NOTHING, 0);
}

/* If a round trip takes longer than X (the age limit in docs/design/leases.md), the leader's last contact with a
 * majority is always older than X. */
Test(lease, distant_nodes_may_renew_and_a_new_leader_waits_no_longer_for_them)
{
    a_new_leader(LEASE_BROKEN_NOTHING, 450 * MS);
}

Test(lease, a_lease_and_its_evidence_last_as_long_together_at_any_distance)
{
    for (int has_far_nodes = 0; has_far_nodes < 2; has_far_nodes++) {
        int64_t all_us = has_far_nodes ? LEASE_EVIDENCE_FAR_US : LEASE_EVIDENCE_US;
        int64_t longest_us = has_far_nodes ? LEASE_NODE_FAR_US : LEASE_NODE_US;
        expect_eq(lease_node_us(0, has_far_nodes), longest_us);
        expect_eq(lease_node_us(all_us, has_far_nodes), longest_us);
        expect_eq(lease_node_us(all_us + 1, has_far_nodes), longest_us - 1);
        expect_eq(lease_node_us(all_us + longest_us, has_far_nodes), 0);
        expect_eq(lease_node_us(INT64_MAX, has_far_nodes), 0);
    }
}

/* --- Distant nodes: an older contact with a majority suffices once the setting is committed ----------------------- */

/* Returns a world in which a leader's contact with other nodes is always at least `round_trip_us` old. */
static struct world *new_distant_world(enum lease_broken broken, int64_t round_trip_us)
{
    struct world *world = new_quiet_world(broken);
    world->evidence_age_us = round_trip_us;
    world_run(world, 1000);
    return world;
}

Test(lease, distant_nodes_renew_once_all_know_the_distance)
{
    struct world *world = new_distant_world(LEASE_BROKEN_NOTHING, 650 * MS);
    world->refuse = true;
    expect_eq(world_point(world, 1)->renewed_until_us, 0, "the leader alone must not decide that");
    expect(!store_has_distant_nodes(world_leader(world)->store));
    world->refuse = false;
    world_run(world, LEASE_FAR_AFTER_US / MS + 100);
    expect(store_has_distant_nodes(world_leader(world)->store));
    expect_gt(world->points[0].renewed_until_us, world->now_us);
    uint32_t proposals = world->proposals;
    world_run(world, 2 * LEASE_FAR_AFTER_US / MS);
    expect_eq(world->proposals, proposals, "it is proposed once");
    finish_scenario(world);
}

Test(lease, paused_nodes_are_not_classified_as_distant)
{
    struct world *world = new_distant_world(LEASE_BROKEN_NOTHING, 1 * MS);
    for (int i = 0; i < 10; i++) {
        world->nodes[1].paused = world->nodes[2].paused = true;
        world_run(world, LEASE_FAR_AFTER_US / MS + 500);
        world->nodes[1].paused = world->nodes[2].paused = false;
        world_run(world, 300);
    }
    expect(!store_has_distant_nodes(world_leader(world)->store));
    finish_scenario(world);
}

static enum lease_loss lease_loss_reason(struct world *world, int64_t ms)
{
    struct lease_node_status status;
    world_run(world, ms);
    lease_node_get_status(world->nodes[1].node, world_clock(&world->nodes[1]), &status);
    expect(!status.holds_lease);
    return status.lack;
}

Test(lease, a_node_that_may_not_renew_reports_the_reason)
{
    struct world *world = new_distant_world(LEASE_BROKEN_NOTHING, 650 * MS);
    world->refuse = true;
    expect_eq(lease_loss_reason(world, 1000), LEASE_LOSS_EVIDENCE);
    world_commit(world, &(struct command){.type = COMMAND_MARK_TIME_UNVERIFIED});
    expect_eq(lease_loss_reason(world, 1000), LEASE_LOSS_TIME);
    world->nodes[1].cut_off = true;
    expect_eq(lease_loss_reason(world, 3000), LEASE_LOSS_NO_RESPONSE);
    finish_scenario(world);
}

Test(lease, a_node_reports_that_it_lags_or_is_too_far_from_the_leader)
{
    struct world *world = new_distant_world(LEASE_BROKEN_NOTHING, 1 * MS);
    world_point(world, 1)->deaf = true;
    world->nodes[1].stuck = true;
    (void)world_revoke(world);
    expect_eq(lease_loss_reason(world, 1500), LEASE_LOSS_LAGGING);
    world->nodes[1].stuck = false;
    world->delay_us_min = 600 * MS;
    expect_eq(lease_loss_reason(world, 3000), LEASE_LOSS_DISTANCE);
    finish_scenario(world);
}

/* The old leader renews the lease of a point that only it can reach, until its last contact with a majority is too
 * old. */
static void a_new_leader_far_away(enum lease_broken broken)
{
    struct world *world = new_distant_world(broken, 250 * MS);
    world_run(world, LEASE_FAR_AFTER_US / MS);
    expect(store_has_distant_nodes(world_leader(world)->store));
    expect_gt(world_point(world, 0)->renewed_until_us, world->now_us);
    world_run(world, 1700); /* Makes the point ping shortly before the old leader must stop renewing. */
    world->nodes[0].cut_off = true;
    world_elect(world, 2);
    world_run(world, 20);
    int64_t waited = world_wait(world, world_revoke(world), 10000);
    expect(waited >= 0 && waited <= FAR_MS_MAX, "%lld", (long long)waited);
    finish_scenario(world);
}

Test(lease, a_new_leader_waits_longer_where_nodes_are_far)
{
    a_new_leader_far_away(LEASE_BROKEN_NOTHING);
}

Test(lease, the_oracle_detects_a_wait_that_is_too_short_for_distant_nodes)
{
    a_new_leader_far_away(LEASE_BROKEN_FAR);
}

Test(lease, the_oracle_detects_a_skipped_wait_for_earlier_terms)
{
    a_new_leader(LEASE_BROKEN_TERM, 0);
}

static void a_restarted_node(enum lease_broken broken)
{
    struct world *world = new_quiet_world(broken);
    (void)world_point(world, 1);
    world_restart(world, 1);
    world_run(world, 50);
    int64_t waited = world_wait(world, world_revoke(world), 10000);
    expect(waited >= 0 && waited <= LEASE_MS_MAX, "%lld", (long long)waited);
    finish_scenario(world);
}

Test(lease, a_barrier_waits_for_leases_from_an_earlier_run_of_a_node)
{
    a_restarted_node(LEASE_BROKEN_NOTHING);
}

Test(lease, the_oracle_detects_a_skipped_wait_for_earlier_runs)
{
    a_restarted_node(LEASE_BROKEN_INCARNATION);
}

static void a_removed_node(enum lease_broken broken, bool then_a_new_leader)
{
    struct world *world = new_quiet_world(broken);
    (void)world_point(world, 1);
    world_run(world, 1500);
    world->nodes[1].cut_off = true;
    world_set_members(world, 1);
    if (then_a_new_leader) {
        world_elect(world, 2);
        world_run(world, 20);
    }
    int64_t waited = world_wait(world, world_revoke(world), 10000);
    expect(waited >= 0 && waited <= TERM_MS_MAX, "%lld", (long long)waited);
    finish_scenario(world);
}

Test(lease, the_leader_that_removed_a_node_waits_for_its_lease)
{
    a_removed_node(LEASE_BROKEN_NOTHING, false);
}

Test(lease, the_next_leader_also_waits_for_the_lease_of_a_removed_node)
{
    a_removed_node(LEASE_BROKEN_NOTHING, true);
}

Test(lease, a_barrier_waits_for_the_lease_of_a_node_removed_before_it_reported)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    (void)world_point(world, 1);
    world_run(world, 1500);
    world->nodes[1].cut_off = true;
    world_elect(world, 2);
    world_run(world, 20);
    world_set_members(world, 1);
    int64_t waited = world_wait(world, world_revoke(world), 10000);
    expect(waited >= 0 && waited <= TERM_MS_MAX, "%lld", (long long)waited);
    finish_scenario(world);
}

Test(lease, the_oracle_detects_a_skipped_wait_for_removed_nodes)
{
    a_removed_node(LEASE_BROKEN_TERM, true);
}

/* --- Admissions --------------------------------------------------------------------------------------------------- */

Test(lease, a_returning_node_does_not_renew_a_point_that_was_already_decided)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    /* Pause the node, because a lost report would make it restart its exchange with the leader. Frames sent to the node
     * are lost. */
    point->deaf = true;
    world_run(world, 300);
    world->nodes[1].paused = world->nodes[1].cut_off = true;
    world->hold = true;
    uint64_t barrier = world_revoke(world);
    world_run(world, 5000);
    expect_gt(world->n_held, 0);
    /* The leader admitted the point's stream before it decided on LEASE_EXPIRED, and that decision is not in any log
     * yet. The point may have confirmed meanwhile, but LEASE_EXPIRED will also remove the point from barriers that the
     * point has not received. */
    point->deaf = false;
    world_heal(world, 1);
    world_run(world, 1000);
    world_release(world);
    expect_geq(world_wait(world, barrier, 1000), 0);
    finish_scenario(world);
}

Test(lease, a_suspended_point_that_responds_late_needs_another_admission_for_a_renewal)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    point->deaf = true;
    uint64_t first = world_revoke(world);
    world_run(world, 1100); /* More than a third of the lease. */
    /* The point's ack reaches the node, but the node's report is lost. */
    world->nodes[1].cut_off = true;
    point->received = point->enforced = store_revision(world->nodes[1].store);
    lease_node_ack(world->nodes[1].node, point->stream, point->received, point->enforced);
    expect_eq(lease_node_renew(world->nodes[1].node, point->stream, world_clock(&world->nodes[1])), 0);
    world_run(world, 10);
    expect_geq(world_wait(world, first, 10000), 0);
    finish_scenario(world);
}

/* Counts `bytes` of paced events at a new revision, and returns whether the next batch may start after `ms`. */
static bool allows_batch_after(struct world *world, size_t bytes, int64_t ms)
{
    struct world_node *node = &world->nodes[world->leader];
    const struct command request = fixture_request(++world->n_grants);
    world_commit(world, &request);
    world_run(world, 1);
    lease_leader_count_paced_event(node->leader, store_revision(node->store), bytes, world_clock(node));
    (void)lease_leader_allows_batch(node->leader, world_clock(node));
    world_run(world, ms);
    return lease_leader_allows_batch(node->leader, world_clock(node));
}

Test(lease, G11_a_batch_waits_for_a_lagging_point_but_not_for_a_stalled_one)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    expect(allows_batch_after(world, 1000000, 0), "there is no point");
    struct world_point *point = world_point(world, 1);
    expect(allows_batch_after(world, 1000000, 200), "the point has acknowledged the events");
    point->deaf = true;
    expect_not(allows_batch_after(world, 1000000, 600));
    expect(allows_batch_after(world, 1, 300), "the slowest supported link has delivered the events");
    world_run(world, 3000);
    expect(allows_batch_after(world, 1000000, 0), "the point has been stalled for a lease");
    finish_scenario(world);
}

/* --- Second streams (P11) ----------------------------------------------------------------------------------------- */

static struct lease_stream *open_second_stream(struct world_node *node, struct world_point *point)
{
    return lease_node_open_second(node->node, fixture_random_id(point->number), point, world_clock(node));
}

/* Confirms everything that the node has applied. */
static void confirm_on_second_stream(struct world_node *node, struct world_point *point, struct lease_stream *second)
{
    point->enforced = store_revision(node->store);
    lease_node_confirm(node->node, second, point->enforced);
}

Test(lease, a_confirmation_on_a_second_stream_reaches_the_next_leader)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    struct world_node *standby = &world->nodes[2];
    struct lease_stream *second = open_second_stream(standby, point);
    point->silent = true;
    const uint64_t barrier = world_revoke(world);
    world_run(world, 1);
    world->refuse = true;
    confirm_on_second_stream(standby, point, second);
    world_run(world, 500);
    expect_not(world_barrier(world, barrier).done);
    world->refuse = false;
    world_elect(world, 1);
    expect_geq(world_wait(world, barrier, 100), 0);
    expect_eq(world_barrier(world, barrier).enforced, 1);
    expect_eq(standby->admitted, 0);
    finish_scenario(world);
}

Test(lease, a_second_stream_neither_shortens_nor_extends_the_wait_for_a_lease)
{
    for (int closes = 0; closes < 2; closes++) {
        struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
        struct world_point *point = world_point(world, 1);
        struct world_node *standby = &world->nodes[2];
        struct lease_stream *second = open_second_stream(standby, point);
        confirm_on_second_stream(standby, point, second);
        world_run(world, 200);
        world->nodes[1].cut_off = point->deaf = true;
        const uint64_t barrier = world_revoke(world);
        if (closes)
            lease_node_close(standby->node, second, world_clock(standby));
        expect_geq(world_wait(world, barrier, NODE_MS_MAX), LEASE_MS);
        expect_eq(world_barrier(world, barrier).lease_expired, 1);
        world_run(world, 10);
        expect_eq(standby->ended, !closes, "the end of the instance closes its second stream");
        finish_scenario(world);
    }
}

Test(lease, G11_a_batch_waits_for_the_first_stream_although_the_second_has_confirmed)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    struct world_node *standby = &world->nodes[2], *leader = world_leader(world);
    struct lease_stream *second = open_second_stream(standby, point);
    point->deaf = true;
    expect_not(allows_batch_after(world, 1000000, 0));
    confirm_on_second_stream(standby, point, second);
    world_run(world, 300);
    expect_not(lease_leader_allows_batch(leader->leader, world_clock(leader)));
    finish_scenario(world);
}

/* --- Reports ------------------------------------------------------------------------------------------------------ */

Test(lease, a_duplicate_report_counts_once)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    struct world_node *from = &world->nodes[1], *to = &world->nodes[0];
    point->silent = true;
    world_run(world, 4000);
    world_disconnect(world, point);
    world_run(world, 10);
    point->silent = false;
    world_connect(world, point, 1);
    world_run(world, 1000);
    expect_gt(point->renewed_until_us, world->now_us);
    /* Replay the node's earlier report that the point's stream is closed, which is no longer true. */
    expect_gt(from->gone.len, 0);
    lease_leader_receive(to->leader, from->id, from->incarnation, from->term, buf_slice(&from->gone), world_clock(to));
    point->silent = true;
    from->paused = true;
    expect_geq(world_wait(world, world_revoke(world), 10000), 0);
    finish_scenario(world);
}

Test(lease, a_late_response_before_the_lease_expires_counts)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    point->deaf = true;
    uint64_t barrier = world_revoke(world);
    world_run(world, 1000);
    expect_eq(world_barrier(world, barrier).enforced, 0);
    point->deaf = false;
    point->received = point->enforced = store_revision(world->nodes[1].store);
    lease_node_ack(world->nodes[1].node, point->stream, point->received, point->enforced);
    int64_t waited = world_wait(world, barrier, 100);
    expect(waited >= 0 && waited <= 25, "%lld", (long long)waited);
    expect_eq(world_barrier(world, barrier).enforced, 1);
    world_run(world, 1000);
    expect_gt(point->renewed_until_us, world->now_us + 2000 * MS, "its lease is renewed again");
    finish_scenario(world);
}

Test(lease, a_stale_leader_that_wakes_up_grants_nothing)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    (void)world_point(world, 0);
    world->nodes[0].cut_off = true;
    world_elect(world, 1);
    world_run(world, 650);
    struct lease_node_status status;
    lease_node_get_status(world->nodes[0].node, world_clock(&world->nodes[0]), &status);
    expect(!status.holds_lease);
    finish_scenario(world);
}

Test(lease, a_node_that_lags_behind_an_old_barrier_gets_no_lease)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    world->nodes[1].stuck = true;
    int64_t waited = world_wait(world, world_revoke(world), 10000);
    expect(waited >= 0 && waited <= 2 * 500 + LEASE_MS_MAX + 100, "%lld", (long long)waited);
    expect_leq(point->renewed_until_us, world->now_us);
    finish_scenario(world);
}

Test(lease, a_point_gets_no_renewal_a_third_of_a_lease_after_a_barrier_that_it_has_not_received)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 0);
    struct world_node *node = &world->nodes[0];
    expect_gt(lease_node_renew(node->node, point->stream, world_clock(node)), 0);
    point->deaf = true;
    (void)world_revoke(world);
    /* Record in the oracle the lease that the test has renewed directly above. */
    point->renewed_until_us = world->now_us + 3000 * MS;
    world_run(world, 1020);
    expect_eq(lease_node_renew(node->node, point->stream, world_clock(node)), 0);
    finish_scenario(world);
}

Test(lease, a_point_gets_no_renewal_once_its_node_has_applied_its_end)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    struct world_node *node = &world->nodes[1];
    struct command end = {.type = COMMAND_DEREGISTER_POINT,
                          .deregister_point = {.instance = fixture_random_id(point->number), .cause = POINT_END_LEFT}};
    struct store_outcome outcome;
    store_apply(node->store, &end, T0, NULL, NULL, &outcome);
    expect_eq(outcome.error.code, LAPSE_OK);
    expect_eq(lease_node_renew(node->node, point->stream, world_clock(node)), 0);
    finish_scenario(world);
}

/* --- Other ways in which an instance ends ------------------------------------------------------------------------- */

Test(lease, a_deregistration_ends_the_wait_immediately)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    point->silent = true;
    uint64_t barrier = world_revoke(world);
    world_run(world, 50);
    lease_node_deregister(world->nodes[1].node, point->stream, false);
    int64_t waited = world_wait(world, barrier, 1000);
    expect(waited >= 0 && waited <= 10, "%lld", (long long)waited);
    expect_eq(world_barrier(world, barrier).left, 1);
    finish_scenario(world);
}

Test(lease, unterminated_sessions_fail_after_one_lease_and_the_point_stays)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    point->busy = true;
    uint64_t barrier = world_revoke(world);
    int64_t waited = world_wait(world, barrier, 10000);
    expect(waited >= LEASE_MS - 50 && waited <= LEASE_MS_MAX, "%lld", (long long)waited);
    expect_eq(world_barrier(world, barrier).failed, 1);
    expect(!point->over && point->renewed_until_us > world->now_us);
    finish_scenario(world);
}

static bool note_window(void *after_revision, const struct exposure *exposure, struct slice cursor)
{
    (void)cursor;
    *(uint64_t *)after_revision = exposure->after_revision;
    return true;
}

Test(lease, a_failed_receipt_has_the_last_confirmed_revision)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    expect_geq(world_wait(world, world_revoke(world), 1000), 0);
    point->busy = true;
    const uint64_t barrier = world_revoke(world);
    uint64_t after_revision = 0;
    expect_geq(world_wait(world, barrier, 10000), 0);
    world_run(world, 2);
    expect_eq(world_barrier(world, barrier).outcome, OUTCOME_FAILED);
    store_barrier_exposures(world_leader(world)->store, barrier, note_window, &after_revision);
    expect_eq(after_revision, point->enforced);
    finish_scenario(world);
}

static void confirm_barrier(struct world *world, struct world_point *point)
{
    point->busy = false;
    point->enforced = point->received;
    lease_node_ack(world->nodes[point->node].node, point->stream, point->received, point->enforced);
}

Test(lease, a_reported_session_fails_its_revocation_as_soon_as_the_point_confirms)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    point->busy = true;
    uint64_t barrier = world_revoke(world);
    world_run(world, 2);
    world_report(world, point, world->n_grants);
    confirm_barrier(world, point);
    int64_t waited = world_wait(world, barrier, 1000);
    expect(waited >= 0 && waited <= 5, "%lld", (long long)waited);
    expect_eq(world_barrier(world, barrier).outcome, OUTCOME_FAILED);
    world_report(world, point, 0);
    world_run(world, 2);
    expect_eq(world_barrier(world, barrier).outcome, OUTCOME_ENFORCED, "the point has verified the termination");
    finish_scenario(world);
}

Test(lease, a_deregistration_does_not_hide_a_reported_session)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    point->busy = true;
    uint64_t barrier = world_revoke(world);
    world_run(world, 2);
    world_report(world, point, world->n_grants);
    lease_node_deregister(world->nodes[1].node, point->stream, true);
    world_run(world, 100);
    expect_eq(world_barrier(world, barrier).outcome, OUTCOME_FAILED);
    expect(point->over);
    finish_scenario(world);
}

/* The leader has decided the receipt for the first revocation, but the instance ends before that receipt is
 * committed. */
Test(lease, a_deregistration_with_open_sessions_affects_only_the_unconfirmed_revocation)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    world->refuse = true;
    uint64_t first = world_revoke(world);
    world_run(world, 5);
    point->busy = true;
    uint64_t second = world_revoke(world);
    world_run(world, 2);
    world->refuse = false;
    lease_node_deregister(world->nodes[1].node, point->stream, true);
    world_run(world, 100);
    expect_eq(world_barrier(world, first).left, 1);
    expect_eq(world_barrier(world, first).outcome, OUTCOME_ENFORCED);
    expect_eq(world_barrier(world, second).outcome, OUTCOME_NOT_ENDED);
    finish_scenario(world);
}

Test(lease, applied_receipts_leave_the_queue_while_others_are_always_in_flight)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    (void)world_point(world, 1);
    for (uint32_t i = 0; i < 20; i++) {
        world->hold = true;
        (void)world_revoke(world);
        world_run(world, 3);
        /* All but the newest proposal are committed. */
        expect_gt(world->n_held, 0);
        const struct buf newest = world->held[--world->n_held];
        world_release(world);
        world->held[world->n_held++] = newest;
    }
    expect_lt(world_leader(world)->leader->n_receipts, 5);
    world_release(world);
    finish_scenario(world);
}

Test(lease, a_reported_session_fails_only_the_revocation_of_its_grant)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    uint64_t barriers[3];
    point->busy = true;
    for (size_t i = 0; i < ARRAY_LEN(barriers); i++)
        barriers[i] = world_revoke(world);
    world_run(world, 2);
    world_report(world, point, world->n_grants - 1);
    /* The confirmation arrives through another node than the one that received the point's exposure report. */
    world_connect(world, point, 0);
    world_run(world, 20);
    confirm_barrier(world, point);
    expect_geq(world_wait(world, barriers[2], 10000), 0);
    expect_eq(world_barrier(world, barriers[0]).outcome, OUTCOME_ENFORCED);
    expect_eq(world_barrier(world, barriers[1]).outcome, OUTCOME_FAILED);
    expect_eq(world_barrier(world, barriers[2]).outcome, OUTCOME_ENFORCED);
    finish_scenario(world);
}

Test(lease, G5_a_reported_session_outlives_a_change_of_leader_and_a_restart_of_its_node)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    point->busy = true;
    uint64_t barrier = world_revoke(world);
    world_run(world, 2);
    world_report(world, point, world->n_grants);
    world_restart(world, 1);
    world_elect(world, 2);
    world_connect(world, point, 2);
    world_run(world, 100);
    confirm_barrier(world, point);
    expect_geq(world_wait(world, barrier, 10000), 0);
    expect_eq(world_barrier(world, barrier).outcome, OUTCOME_FAILED);
    finish_scenario(world);
}

Test(lease, a_fenced_instance_ends_when_its_lease_has_expired)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *old = world_point(world, 1);
    struct command command = fixture_register("p1", 999, "db/prod/*");
    struct point registered;
    world_commit(world, &command);
    world_run(world, 300);
    expect(old->over && world->nodes[1].reason == LEASE_END_FENCED);
    expect(store_point_get(world->nodes[0].store, fixture_random_id(old->number), &registered));
    world_run(world, 5000);
    expect(!store_point_get(world->nodes[0].store, fixture_random_id(old->number), &registered));
    expect(store_point_get(world->nodes[0].store, fixture_random_id(999), &registered));
    finish_scenario(world);
}

/* Fences a point instance for which no node reports a stream. `others` further points register and leave before the
 * leader checks that instance. */
static void fence_absent_instance(uint32_t others)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *old = world_point(world, 1);
    struct command command = fixture_register("p1", 999, "db/prod/*");
    struct point registered;
    world_disconnect(world, old);
    world_run(world, LEASE_MS_MAX);
    world_commit(world, &command);
    for (uint32_t i = 0; i < others; i++) {
        command = fixture_register("brief", 998, "web/*");
        world_commit(world, &command);
        world_commit(world, &(struct command){.type = COMMAND_DEREGISTER_POINT,
                                              .deregister_point = {.instance = command.register_point.instance,
                                                                   .cause = POINT_END_LEFT}});
    }
    world_run(world, 10);
    expect(!store_point_get(world->nodes[0].store, fixture_random_id(old->number), &registered));
    finish_scenario(world);
}

Test(lease, a_fenced_instance_without_a_stream_ends_immediately)
{
    fence_absent_instance(0);
    fence_absent_instance(LIMIT_POINT_CHANGES);
}

/* Activates an instance that has no stream, and so neither an admission nor a lease. Returns the milliseconds for
 * which a revocation then waits. */
static int64_t wait_for_first_lease(bool changes_leader)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct command command = fixture_register("p1", 999, "db/prod/*");
    command.register_point.feature_level = store_level(world_leader(world)->store);
    command.register_point.synchronizing = true;
    world_commit(world, &command);
    world_run(world, 2 * FAR_MS_MAX);
    command = fixture_activate_point(999);
    world_commit(world, &command);
    if (changes_leader)
        world_elect(world, 1);
    const int64_t waited_ms = world_wait(world, world_revoke(world), 2 * FAR_MS_MAX);
    finish_scenario(world);
    return waited_ms;
}

Test(lease, G11_an_activated_instance_has_one_lease_duration_to_obtain_its_first_lease)
{
    for (int changes_leader = 0; changes_leader < 2; changes_leader++) {
        const int64_t waited_ms = wait_for_first_lease(changes_leader);
        expect(waited_ms >= LEASE_MS - 100 && waited_ms <= LEASE_MS_MAX, "waited for %lld ms", (long long)waited_ms);
    }
}

Test(lease, points_of_one_node_share_their_receipts)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct command last;
    struct receipt receipt;
    for (uint32_t i = 0; i < WORLD_POINTS; i++)
        (void)world_point(world, 1);
    uint64_t first = world_revoke(world), second = world_revoke(world);
    expect(world_wait(world, first, 1000) >= 0 && world_wait(world, second, 1000) >= 0);
    expect_eq(world->receipts[RECEIPT_ENFORCED], 2 * WORLD_POINTS);
    expect(lapse_is_ok(command_decode(buf_slice(&world->log[world->n_log - 1].bytes), &last)));
    expect(receipts_next(&last.record_receipts.receipts, &receipt));
    expect_eq(receipt.others.len, (WORLD_POINTS - 1) * sizeof(struct random_id));
    finish_scenario(world);
}

Test(lease, a_point_without_a_stream_for_long_is_ended)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    struct point registered;
    world_disconnect(world, point);
    world_run(world, LIMIT_POINT_ABSENT_MS - 2000);
    expect(store_point_get(world->nodes[0].store, fixture_random_id(point->number), &registered));
    world_run(world, 6000);
    expect(!store_point_get(world->nodes[0].store, fixture_random_id(point->number), &registered));
    finish_scenario(world);
}

Test(lease, a_newer_stream_of_an_instance_replaces_the_older_one)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    struct world_node *node = &world->nodes[1];
    point->stream = lease_node_open(node->node, fixture_random_id(point->number), point, world_clock(node));
    expect_eq(node->ended, 0, "not on the caller's stack");
    world_run(world, 1000);
    expect(node->ended == 1 && node->reason == LEASE_END_REPLACED);
    expect_gt(point->renewed_until_us, world->now_us);
    finish_scenario(world);
}

Test(lease, a_stream_of_an_unregistered_instance_is_ended)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    world->n_points = 1;
    world->points[0] = (struct world_point){.number = 4711, .node = UINT32_MAX};
    world_connect(world, &world->points[0], 1);
    world_run(world, 300);
    expect(world->points[0].over && world->nodes[1].reason == LEASE_END_UNKNOWN);
    finish_scenario(world);
}

Test(lease, lost_proposals_are_retried)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    (void)world_point(world, 1);
    world_point(world, 2)->deaf = true;
    world->refuse = true;
    uint64_t barrier = world_revoke(world);
    world_run(world, 6000);
    expect(!world_barrier(world, barrier).done);
    world->refuse = false;
    lease_leader_refused(world->nodes[0].leader, world_clock(&world->nodes[0]));
    int64_t waited = world_wait(world, barrier, 2000);
    expect(waited >= 0 && waited <= 1200, "%lld", (long long)waited);
    finish_scenario(world);
}

/* --- after a restore ---------------------------------------------------------------------------------------------- */

static uint64_t open_barrier(const struct store *store)
{
    struct barrier barrier;
    for (uint64_t id = store_revision(store); id > 0; id--)
        if (store_barrier_get(store, id, &barrier) && !barrier.done)
            return id;
    return 0;
}

/* Points that are unknown to the restored state may hold leases from old nodes that are still running. */
Test(lease, G10_restorable_nothing_is_confirmed_before_the_leases_of_the_old_nodes_expire)
{
    struct world *world = world_new(31, LEASE_BROKEN_NOTHING);
    struct command begin = {.type = COMMAND_BEGIN_EPOCH,
                            .begin_epoch = {.epoch = epoch_after(1, 0, 7), .reason = slice_str("restored")}};
    struct command open = {.type = COMMAND_OPEN_CLUSTER,
                           .principal = slice_str("user:ops"),
                           .open_cluster.epoch = begin.begin_epoch.epoch};
    world_run(world, 1000);
    world_commit(world, &begin);
    world_run(world, 100);
    uint64_t id = open_barrier(world_leader(world)->store);
    expect(id > 0);
    expect_eq(world_wait(world, id, 200000), -1, "no operator has confirmed that the old nodes are off");
    world_commit(world, &open);
    int64_t ms = world_wait(world, id, 200000);
    expect(ms >= LIMIT_LEASE_MS_MAX + LIMIT_GRACE_MS_MAX && ms < 90000, "%lld ms", (long long)ms);
    world_free(world);
}

/* The leader cannot determine yet when the leases from before the restore expire, so it proposes no receipts for their
 * points. Those points still count as pending. */
Test(lease, G10_restorable_received_is_not_reported_before_the_cluster_is_open)
{
    struct world *world = world_new(32, LEASE_BROKEN_NOTHING);
    struct command begin = {.type = COMMAND_BEGIN_EPOCH,
                            .begin_epoch = {.epoch = epoch_after(1, 0, 7), .reason = slice_str("restored")}};
    struct world_node *node = &world->nodes[2];
    world_run(world, 1000);
    world_commit(world, &begin);
    world_run(world, 100);
    uint64_t id = open_barrier(world_leader(world)->store);
    world_run(world, 1000);
    lease_node_follow(node->node, id);
    world_run(world, 1000);
    expect(node->progress >= 1 && node->last_progress.n == 1 && node->first_level == LEASE_WAITING, "%u, %u",
           node->progress, node->last_progress.n);
    lease_node_unfollow(node->node, id);
    world_free(world);
}

/* --- Progress ----------------------------------------------------------------------------------------------------- */

Test(lease, a_barrier_follower_is_notified_of_missing_points_until_the_barrier_completes)
{
    struct world *world = new_quiet_world(LEASE_BROKEN_NOTHING);
    world_point(world, 1)->deaf = true;
    world_point(world, 2)->busy = true;
    uint64_t barrier = world_revoke(world);
    struct world_node *node = &world->nodes[2];
    lease_node_follow(node->node, barrier);
    world_run(world, 100);
    expect(node->progress >= 1 && node->last_progress.n == 2 && node->first_level == LEASE_WAITING);
    expect_geq(world_wait(world, barrier, 10000), 0);
    world_run(world, 100);
    uint32_t told = node->progress;
    world_run(world, 500);
    expect_eq(node->progress, told);
    lease_node_unfollow(node->node, barrier);
    finish_scenario(world);
}

/* --- Any schedule ------------------------------------------------------------------------------------------------- */

static void chaos_step(struct world *world, uint32_t *cut)
{
    struct prng *prng = &world->prng;
    struct world_point *point = &world->points[prng_below(prng, world->n_points)];
    uint32_t node = (uint32_t)prng_below(prng, WORLD_NODES);
    switch (prng_below(prng, 11)) {
    case 0:
        if (*cut == UINT32_MAX) {
            *cut = node;
            world->nodes[node].cut_off = true;
            if (node == world->leader && prng_chance(prng, 80))
                world_elect(world, (node + 1) % WORLD_NODES);
        }
        break;
    case 1:
        if (*cut != UINT32_MAX) {
            world_heal(world, *cut);
            *cut = UINT32_MAX;
        }
        break;
    case 2:
        if (node != *cut && prng_chance(prng, 50)) {
            /* The old leader may be paused during the election. */
            world->nodes[world->leader].paused = prng_chance(prng, 30);
            world_elect(world, node);
        }
        break;
    case 3:
        if (node != world->leader && node != *cut && prng_chance(prng, 50))
            world_restart(world, node);
        break;
    case 4:
        point->deaf = !point->deaf;
        break;
    case 5:
        point->silent = !point->silent;
        break;
    case 6:
        if (!point->over)
            world_connect(world, point, node);
        break;
    case 7:
        world_disconnect(world, point);
        break;
    case 9:
        /* A resumed process acts on its old state before it receives any new frame. */
        if (node != world->leader && node != *cut && !world->nodes[node].paused)
            world->nodes[node].paused = true;
        else if (node != *cut) {
            world->nodes[node].paused = false;
            world_run(world, 3);
            world_heal(world, node);
        }
        break;
    case 8:
        world->nodes[node].stuck = !world->nodes[node].stuck && node != world->leader;
        break;
    default:
        if (*cut != world->leader && !world->nodes[world->leader].paused)
            (void)world_revoke(world);
        break;
    }
}

static void run_chaos(uint64_t seed)
{
    struct world *world = world_new(seed, LEASE_BROKEN_NOTHING);
    uint32_t cut = UINT32_MAX;
    for (uint32_t i = 0; i < WORLD_POINTS; i++)
        (void)world_point(world, i % WORLD_NODES);
    world->lose = (unsigned)prng_below(&world->prng, 15);
    world->repeat = (unsigned)prng_below(&world->prng, 15);
    world->delay_us_max = (int64_t)prng_below(&world->prng, 30) * MS;
    if (seed % 2 == 0) /* far regions */
        world->evidence_age_us = (int64_t)prng_below(&world->prng, 650) * MS;
    for (uint32_t i = 0; i < 60; i++) {
        chaos_step(world, &cut);
        world_run(world, (int64_t)prng_below(&world->prng, 600));
    }
    expect_eq(world->violations, 0, "seed %llu", (unsigned long long)seed);
    /* Remove all faults. No barrier may remain open. */
    world->lose = world->repeat = 0;
    if (cut != UINT32_MAX)
        world_heal(world, cut);
    for (uint32_t i = 0; i < WORLD_NODES; i++) {
        world->nodes[i].stuck = false;
        world_heal(world, i);
    }
    world_run(world, 10000);
    expect_eq(store_barriers_open(world_leader(world)->store), 0, "seed %llu", (unsigned long long)seed);
    expect_eq(world->violations, 0, "seed %llu", (unsigned long long)seed);
    world_free(world);
}

Test(lease, no_lease_is_ever_valid_when_its_expiry_is_declared)
{
    uint64_t seeds = getenv("LAPSE_FEW") == NULL ? 150 : 50;
    for (uint64_t seed = 1; seed <= seeds; seed++)
        run_chaos(seed);
}

/* --- The settled revision ----------------------------------------------------------------------------------------- */

/* Ends a grant without a barrier, so that no point has to confirm it. Returns the revision of its end. */
static uint64_t complete_grant(struct world *world)
{
    const uint64_t number = ++world->n_grants;
    const struct command commands[] = {fixture_request(number), fixture_about(COMMAND_APPROVE, number, "user:app1"),
                                       fixture_about(COMMAND_COMPLETE, number, "user:req1")};
    for (size_t i = 0; i < ARRAY_LEN(commands); i++)
        world_commit(world, &commands[i]);
    world_run(world, 1);
    return store_revision(world_leader(world)->store);
}

static uint64_t read_settled(struct world *world)
{
    return cluster_revision_read(world_leader(world)->store, CLUSTER_SETTLED);
}

Test(lease, E3_the_leader_settles_the_lowest_enforced_revision_and_only_for_a_blocked_grant)
{
    struct world *world = world_new(1, LEASE_BROKEN_NOTHING);
    (void)world_point(world, 1);
    struct world_point *slow = world_point(world, 2);
    slow->busy = true;
    const uint64_t ended = complete_grant(world);
    world_run(world, SETTLE_CHECK_US / MS + 3000);
    expect_eq(world->proposals, 0, "a revision that is only received does not count");
    (void)complete_grant(world);
    world->refuse = true;
    slow->enforced = ended;
    lease_node_ack(world->nodes[2].node, slow->stream, slow->received, ended);
    world_run(world, 2000);
    expect(world->proposals > 0 && read_settled(world) == 0);
    world->refuse = false;
    world_run(world, 2000);
    expect_eq(read_settled(world), ended, "a lost proposal is repeated");
    slow->busy = false;
    world->proposals = 0;
    (void)complete_grant(world);
    world_run(world, SETTLE_CHECK_US / MS + 3000);
    expect_eq(world->proposals, 0, "the oldest grant is settled");
    world_free(world);
}

Test(lease, E3_a_new_leader_settles_nothing_for_a_lost_point_until_its_deregistration)
{
    struct world *world = world_new(1, LEASE_BROKEN_NOTHING);
    (void)world_point(world, 1);
    world_disconnect(world, world_point(world, 2));
    const uint64_t ended = complete_grant(world);
    world_restart(world, 2);
    world_elect(world, 1);
    world_run(world, LIMIT_POINT_ABSENT_MS - 2000);
    expect(store_points(world_leader(world)->store) == 2 && read_settled(world) == 0);
    world_run(world, 5000);
    expect(store_points(world_leader(world)->store) == 1 && read_settled(world) >= ended);
    world_free(world);
}

Test(lease, E3_an_instance_that_has_not_reported_holds_only_the_grants_that_end_after_its_registration)
{
    struct world *world = world_new(1, LEASE_BROKEN_NOTHING);
    const struct command starting = fixture_register("starting", 7, "db/prod/*");
    (void)world_point(world, 1);
    const uint64_t ended = complete_grant(world);
    world_commit(world, &starting);
    (void)complete_grant(world);
    world_elect(world, 1);
    world_run(world, 3000);
    expect_eq(read_settled(world), ended + 1);
    world_free(world);
}

Test(lease, E3_a_synchronizing_instance_holds_no_grants)
{
    struct world *world = world_new(1, LEASE_BROKEN_NOTHING);
    struct command starting = fixture_register("starting", 7, "db/prod/*");
    starting.register_point.synchronizing = true;
    (void)world_point(world, 1);
    world_commit(world, &starting);
    const uint64_t ended = complete_grant(world);
    world_elect(world, 1);
    world_run(world, 3000);
    expect_eq(read_settled(world), ended);
    world_free(world);
}
