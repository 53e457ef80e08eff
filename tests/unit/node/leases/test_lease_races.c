/* Tests messages that arrive late, early, twice or out of order. Covers how the leader processes a node's reports one
 * by one, and how a node processes barriers that arrive together. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/leases/lease_leader_internal.h"
#include "store/limits.h"
#include "tests/unit/node/leases/lease_fixture.h"
#include "tests/unit/unit.h"

/* --- A leader that receives one node's frames, one at a time ------------------------------------------------------ */

#define NODE 2u
#define LIFE 9u
#define TERM 4u

struct harness {
    struct store *store;
    struct lease_leader *leader;
    int64_t now_us;
    /* The node's session ID at the lease leader, and the last sequence number that the node sent. */
    uint64_t session, sequence;
    uint64_t admitted; /* Number of the last admission request that the leader granted. */
    bool leased;       /* The latest response granted the node's lease. */
    uint32_t answers, progress;
    uint8_t first_level;
    /* Proposed receipts by outcome. Deregistering a point whose lease expired counts as LEASE_EXPIRED. */
    uint32_t receipts[RECEIPT_LEFT + 1];
    uint64_t confirmed_at_end;
};

static void on_send(void *arg, uint64_t to, struct slice bytes)
{
    struct harness *harness = arg;
    struct lease_frame frame;
    struct lease_admission admission;
    struct lease_waiting waiting;
    expect(to == NODE && lease_frame_decode(bytes, &frame));
    if (frame.kind == LEASE_PROGRESS) {
        harness->progress++;
        harness->first_level = lease_waiting_next(&frame.progress.waiting, &waiting) ? waiting.level : 0;
        return;
    }
    harness->answers++;
    harness->session = frame.response.session;
    harness->leased = frame.response.lease;
    while (lease_admission_next(&frame.response.admissions, &admission))
        harness->admitted = admission.request;
}

static void on_propose(void *arg, const struct command *command)
{
    struct harness *harness = arg;
    struct slice list = command->record_receipts.receipts;
    struct receipt receipt;
    while (command->type == COMMAND_RECORD_RECEIPTS && receipts_next(&list, &receipt))
        harness->receipts[receipt.level]++;
    if (command->type == COMMAND_DEREGISTER_POINT) {
        harness->receipts[RECEIPT_LEASE_EXPIRED] += command->deregister_point.cause == POINT_END_LEASE_EXPIRED;
        harness->confirmed_at_end = command->deregister_point.confirmed_revision;
    }
    fixture_apply(harness->store, *command, T0);
}

static int64_t evidence_us(void *arg)
{
    return ((struct harness *)arg)->now_us;
}

static int64_t time_ms(void *arg)
{
    (void)arg;
    return T0;
}

static const struct lease_leader_io leader_io = {on_send, on_propose, evidence_us, time_ms};

static void run_leader(struct harness *harness, int64_t ms)
{
    harness->now_us += ms * MS;
    lease_leader_applied(harness->leader, true, harness->now_us);
    lease_leader_flush(harness->leader, harness->now_us);
}

/* Delivers one report with these items, without running the leader's loop. */
static void deliver_report(struct harness *harness, const struct lease_item *items, uint32_t n, uint64_t follow)
{
    struct lease_frame head = {.kind = LEASE_REPORT,
                               .report = {.sent_us = (uint64_t)harness->now_us,
                                          .age_us = 60000 * MS,
                                          .applied = store_revision(harness->store),
                                          .session = harness->session,
                                          .sequence = harness->session > 0 ? ++harness->sequence : 0}};
    struct buf out;
    buf_init(&out, LEASE_FRAME_MAX);
    lease_frame_begin(&out, &head);
    for (uint32_t i = 0; i < n; i++)
        lease_frame_put_item(&out, &items[i]);
    if (follow > 0)
        lease_frame_put_follow(&out, follow);
    if (harness->session > 0 && harness->sequence == 1)
        lease_frame_put_complete(&out);
    lease_leader_receive(harness->leader, NODE, LIFE, TERM, buf_slice(&out), harness->now_us);
    buf_free(&out);
}

static void deliver_ping(struct harness *harness)
{
    deliver_report(harness, NULL, 0, 0);
}

static struct lease_item item_of(uint64_t point, enum lease_state state, uint64_t request, uint64_t received)
{
    return (struct lease_item){.instance = fixture_random_id(point),
                               .state = state,
                               .request = request,
                               .received = received,
                               .enforced = received};
}

static void report_one(struct harness *harness, struct lease_item item)
{
    deliver_report(harness, &item, 1, 0);
}

/* Returns a long-established leader, and a node that has received its first session ID from that leader. */
static struct harness *harness_new(uint32_t points)
{
    static const uint64_t ids[] = {NODE};
    struct harness *harness = mem_calloc(1, sizeof *harness);
    char id[16];
    harness->now_us = 100000 * MS;
    harness->store = fixture_store(NULL);
    for (uint32_t i = 1; i <= points; i++) {
        (void)snprintf(id, sizeof id, "p%u", i);
        fixture_must(harness->store, fixture_register(id, i, "db/*"), T0);
    }
    harness->leader = lease_leader_new(harness->store, 0, &leader_io, harness);
    lease_leader_set_members(harness->leader, ids, ARRAY_LEN(ids), 0);
    lease_leader_begin(harness->leader, TERM, harness->now_us);
    run_leader(harness, 10000);
    deliver_ping(harness);
    run_leader(harness, 1);
    expect(harness->session == 1 && !harness->leased, "a node gets a session first");
    return harness;
}

static void harness_free(struct harness *harness)
{
    lease_leader_free(harness->leader);
    store_free(harness->store);
    free(harness);
}

static uint64_t revoke_grant(struct harness *harness, uint64_t number)
{
    struct barrier barrier;
    fixture_must(harness->store, fixture_request(number), T0);
    fixture_must(harness->store, fixture_about(COMMAND_APPROVE, number, "user:app1"), T0);
    fixture_must(harness->store, fixture_about(COMMAND_REVOKE, number, "user:ops"), T0);
    expect(store_barrier_of(harness->store, fixture_id(number), &barrier));
    return barrier.id;
}

Test(lease_races, an_admission_request_retried_while_being_granted_revokes_nothing)
{
    struct harness *harness = harness_new(1);
    report_one(harness, item_of(1, LEASE_REQUESTED, 5, 0));
    run_leader(harness, 1);
    expect_eq(harness->admitted, 5);
    /* The point sent the first acknowledgement before the node learned that the leader had admitted its stream, and the
     * second one afterwards. */
    report_one(harness, item_of(1, LEASE_REQUESTED, 5, 1));
    report_one(harness, item_of(1, LEASE_ADMITTED, 0, 2));
    run_leader(harness, 1);
    (void)revoke_grant(harness, 1);
    for (uint32_t i = 0; i < 50; i++) {
        deliver_ping(harness);
        run_leader(harness, 100);
    }
    expect(harness->leased, "the node may now renew the point's lease");
    expect_eq(harness->receipts[RECEIPT_LEASE_EXPIRED], 0);
    for (uint32_t i = 0; i < 34; i++)
        run_leader(harness, 100);
    expect_eq(harness->receipts[RECEIPT_LEASE_EXPIRED], 0);
    for (uint32_t i = 0; i < 4; i++)
        run_leader(harness, 100);
    expect_eq(harness->receipts[RECEIPT_LEASE_EXPIRED], 1);
    harness_free(harness);
}

/* A node that never marks its report as complete gets no response. If the leader queued each retried request, that node
 * could fill the leader's memory. */
Test(lease_races, a_retried_admission_request_waits_once)
{
    struct harness *harness = harness_new(2);
    for (uint64_t request = 5; request < 100; request++) {
        report_one(harness, item_of(1, LEASE_REQUESTED, request, 0));
        report_one(harness, item_of(2, LEASE_REQUESTED, 7, 0));
    }
    expect_eq(harness->leader->n_requests, 2);
    run_leader(harness, 1);
    expect_eq(harness->leader->n_requests, 0);
    report_one(harness, item_of(1, LEASE_REQUESTED, 100, 0));
    run_leader(harness, 1);
    expect_eq(harness->admitted, 100);
    harness_free(harness);
}

Test(lease_races, the_end_of_an_instance_carries_the_revision_that_it_has_confirmed)
{
    struct harness *harness = harness_new(1);
    report_one(harness, item_of(1, LEASE_REQUESTED, 5, 0));
    run_leader(harness, 1);
    uint64_t first = revoke_grant(harness, 1), second = revoke_grant(harness, 2);
    run_leader(harness, 1);
    struct lease_item item = item_of(1, LEASE_ADMITTED, 0, second);
    item.enforced = first;
    item.is_leaving = item.not_ended = true;
    report_one(harness, item);
    run_leader(harness, 50);
    expect_eq(store_points(harness->store), 0);
    expect_eq(harness->confirmed_at_end, first);
    harness_free(harness);
}

Test(lease_races, a_new_leader_takes_the_confirmed_revision_of_an_absent_instance_from_its_receipts)
{
    static const uint64_t ids[] = {NODE};
    for (int uses_snapshot = 0; uses_snapshot < 2; uses_snapshot++) {
        struct harness *harness = harness_new(1);
        report_one(harness, item_of(1, LEASE_REQUESTED, 5, 0));
        run_leader(harness, 1);
        const uint64_t confirmed = revoke_grant(harness, 1), received = revoke_grant(harness, 2);
        run_leader(harness, 1);
        struct lease_item item = item_of(1, LEASE_ADMITTED, 0, received);
        item.enforced = confirmed;
        report_one(harness, item);
        run_leader(harness, 50);
        expect_eq(harness->receipts[RECEIPT_ENFORCED], 1);

        lease_leader_free(harness->leader);
        if (uses_snapshot) {
            struct lapse_error error;
            struct buf bytes = fixture_snapshot(harness->store, 1000);
            store_free(harness->store);
            harness->store = fixture_restore(buf_slice(&bytes), 1000, NULL, &error);
            buf_free(&bytes);
        }
        harness->leader = lease_leader_new(harness->store, 0, &leader_io, harness);
        lease_leader_set_members(harness->leader, ids, ARRAY_LEN(ids), 0);
        lease_leader_begin(harness->leader, TERM + 1, harness->now_us);
        for (uint32_t i = 0; i < 100; i++)
            run_leader(harness, 100);
        expect_eq(store_points(harness->store), 0);
        expect_eq(harness->confirmed_at_end, confirmed);
        harness_free(harness);
    }
}

Test(lease_races, progress_is_not_reported_before_all_points_were_scanned)
{
    enum { POINTS = 40 };
    struct harness *harness = harness_new(POINTS);
    struct lease_item items[POINTS];
    for (uint32_t i = 0; i < POINTS; i++)
        items[i] = item_of(i + 1, LEASE_REQUESTED, i + 1, 1);
    deliver_report(harness, items, POINTS, 0);
    run_leader(harness, 1);
    uint64_t first = revoke_grant(harness, 1);
    run_leader(harness, 30);
    /* The first point terminates its sessions slowly, so the leader checks it again. The other points have confirmed,
     * and the leader no longer waits for them. */
    for (uint32_t i = 0; i < POINTS; i++)
        items[i] = item_of(i + 1, LEASE_ADMITTED, 0, first);
    items[0].enforced = first - 1;
    deliver_report(harness, items, POINTS, 0);
    run_leader(harness, 30);
    uint64_t second = revoke_grant(harness, 2);
    items[0].received = second;
    deliver_report(harness, items, 1, second);
    run_leader(harness, 1);
    expect_eq(harness->progress, 0, "it is not known yet that others have not received");
    for (uint32_t i = 0; i < 10; i++)
        run_leader(harness, 30);
    expect_geq(harness->progress, 1);
    expect_eq(harness->first_level, LEASE_WAITING);
    harness_free(harness);
}

Test(lease_races, a_received_barrier_is_not_forgotten_when_a_newer_one_completes)
{
    struct harness *harness = harness_new(1);
    report_one(harness, item_of(1, LEASE_REQUESTED, 5, 0));
    run_leader(harness, 1);
    uint64_t first = revoke_grant(harness, 1), second = revoke_grant(harness, 2);
    for (uint32_t i = 0; i < 10; i++)
        run_leader(harness, 30);
    struct lease_item item = item_of(1, LEASE_SUSPENDED, 0, first);
    item.enforced = first - 1;
    report_one(harness, item);
    /* Another leader's receipt entered the log first. */
    fixture_must(harness->store, fixture_receipt(second, 1, RECEIPT_ENFORCED, T0), T0);
    for (uint32_t i = 0; i < 40; i++)
        run_leader(harness, 100);
    struct barrier barrier;
    expect(store_barrier_get(harness->store, first, &barrier));
    expect(barrier.done && barrier.failed == 1);
    harness_free(harness);
}

Test(lease_races, a_receipt_is_proposed_once_while_another_point_is_waited_for)
{
    struct harness *harness = harness_new(2);
    const struct lease_item requests[] = {item_of(1, LEASE_REQUESTED, 5, 0), item_of(2, LEASE_REQUESTED, 6, 0)};
    deliver_report(harness, requests, 2, 0);
    run_leader(harness, 1);
    uint64_t barrier = revoke_grant(harness, 1);
    run_leader(harness, 1);
    report_one(harness, item_of(1, LEASE_ADMITTED, 0, barrier));
    /* The leader waits for the other point. Nothing else happens, so the store's revision does not change. */
    for (uint32_t i = 0; i < 30; i++)
        run_leader(harness, 100);
    expect_eq(harness->receipts[RECEIPT_ENFORCED], 1);
    expect_eq(harness->receipts[RECEIPT_LEASE_EXPIRED], 0);
    harness_free(harness);
}

/* Each deregistration of a point makes the store scan the open barriers. Many deregistrations in one log entry would
 * stall the main loop of every node. */
Test(lease_races, many_expired_points_with_many_barriers_are_ended_in_small_batches)
{
    enum { POINTS = 40, BARRIERS = 4000 };
    struct harness *harness = harness_new(POINTS);
    uint32_t most = 0;
    for (uint64_t i = 1; i <= BARRIERS; i++)
        revoke_grant(harness, i);
    for (uint32_t i = 0; i < 2000 && harness->receipts[RECEIPT_LEASE_EXPIRED] < POINTS; i++) {
        uint32_t before = harness->receipts[RECEIPT_LEASE_EXPIRED];
        run_leader(harness, 5);
        deliver_ping(harness);
        uint32_t ended = harness->receipts[RECEIPT_LEASE_EXPIRED] - before;
        most = ended > most ? ended : most;
    }
    expect_eq(harness->receipts[RECEIPT_LEASE_EXPIRED], POINTS);
    expect(most >= 1 && most <= 100000 / BARRIERS, "%u in one turn", most);
    harness_free(harness);
}

/* --- A leader that is not ready ----------------------------------------------------------------------------------- */

Test(lease_races, a_leader_learns_of_leases_of_points_whose_registration_it_has_not_applied)
{
    struct world *world = world_new(3, LEASE_BROKEN_NOTHING);
    struct world_node *heir = &world->nodes[2];
    heir->stuck = true;
    struct world_point *point = world_point(world, 1);
    expect_gt(point->renewed_until_us, world->now_us);
    world_elect(world, 2);
    /* The entries are in the new leader's log, but it learns that they are committed only through an entry of its own
     * term. */
    heir->stuck = true;
    world_run(world, 150);
    heir->stuck = false;
    point->silent = true;
    int64_t waited = world_wait(world, world_revoke(world), 10000);
    expect(waited >= 0 && waited <= 4000, "%lld", (long long)waited);
    expect_eq(world->violations, 0);
    world_free(world);
}

Test(lease_races, a_restarted_node_gets_its_points_admitted_immediately)
{
    struct world *world = world_new(3, LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    struct lease_node_status status;
    /* After its restart, the node sends an admission request with the same number as its last request before the
     * restart. */
    world_connect(world, point, 1);
    world_run(world, 300);
    world_restart(world, 1);
    world_connect(world, point, 1);
    world_run(world, 300);
    lease_node_get_status(world->nodes[1].node, world_clock(&world->nodes[1]), &status);
    expect_eq(status.admitted, 1);
    world_free(world);
}

/* --- Barriers that reach a node together -------------------------------------------------------------------------- */

static void begin_bulk_revocation(struct world *world)
{
    struct command bulk_revocation = {
        .type = COMMAND_BULK_REVOKE,
        .principal = slice_str("user:ops"),
        .bulk_revoke = {.reason = slice_str("laptop stolen"), .filter = {.subject = slice_str("user:dev1")}}};
    for (uint32_t i = 0; i < 2 * LIMIT_BULK_REVOCATION_AT_ONCE + 1; i++) {
        struct command request = fixture_request(++world->n_grants);
        world_commit(world, &request);
    }
    world_commit(world, &bulk_revocation);
}

Test(lease_races, a_bulk_revocation_and_a_revocation_within_it_complete_with_the_later_confirmation)
{
    struct world *world = world_new(3, LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    struct world_node *node = &world->nodes[1];
    struct barrier swept = {.id = 0}, within;
    point->deaf = node->stuck = true;
    begin_bulk_revocation(world);
    uint64_t revoked = world_revoke(world);
    const struct command advance = fixture_advance(1000);
    for (uint32_t i = 0; i < 8; i++)
        world_commit(world, &advance);
    world_run(world, 5);
    expect(store_barrier_next_open(world->nodes[0].store, 0, &swept) && swept.id < revoked);
    expect(store_barrier_get(world->nodes[0].store, revoked, &within) && swept.revision > within.revision);
    node->stuck = false;
    world_run(world, 5);
    /* The point has received the revocation, but not the completion of the bulk revocation. */
    lease_node_ack(node->node, point->stream, within.revision, within.revision);
    expect_lt(lease_node_renew(node->node, point->stream, world_clock(node)), 3000);
    world_run(world, 1020);
    expect_eq(lease_node_renew(node->node, point->stream, world_clock(node)), 0);
    world_free(world);
}

Test(lease_races, G5_a_session_that_is_reported_during_a_bulk_revocation_fails_it)
{
    struct world *world = world_new(3, LEASE_BROKEN_NOTHING);
    struct world_point *point = world_point(world, 1);
    struct barrier swept;
    (void)world_revoke(world);
    world_run(world, 50);
    begin_bulk_revocation(world);
    world_run(world, 5);
    expect(store_barrier_next_open(world->nodes[0].store, 0, &swept) && swept.revision == 0);
    world_report(world, point, 1);
    world_run(world, 5);
    const struct command advance = fixture_advance(1000);
    for (uint32_t i = 0; i < 8; i++)
        world_commit(world, &advance);
    expect_geq(world_wait(world, swept.id, 10000), 0);
    expect_eq(world_barrier(world, swept.id).outcome, OUTCOME_FAILED);
    world_free(world);
}

/* Beyond its limit on receipts, the store does not track a revocation's confirmations. The barrier then waits for no
 * point, which does not mean that all points have received the revocation. */
Test(lease_races, received_is_not_reported_for_an_untracked_bulk_revocation)
{
    struct world *world = world_new(4, LEASE_BROKEN_NOTHING);
    struct world_node *node = &world->nodes[2];
    struct barrier barrier;
    const struct command advance = fixture_advance(1000);
    world_point(world, 1)->deaf = true;
    for (uint32_t i = 0; i < LIMIT_BARRIERS_OPEN; i++)
        (void)world_revoke(world);
    begin_bulk_revocation(world);
    world_run(world, 1);
    uint64_t id = store_revision(node->store);
    while (!store_barrier_get(node->store, id, &barrier))
        id--;
    expect_eq(barrier.revision, 0, "the bulk revocation is in progress");
    lease_node_follow(node->node, id);
    world_run(world, 50);
    /* The leader's frame arrives before the node has applied the entry that completes the barrier. */
    node->stuck = true;
    for (uint32_t i = 0; i < 8; i++)
        world_commit(world, &advance);
    world_run(world, 100);
    expect(store_barrier_get(world_leader(world)->store, id, &barrier) && barrier.untracked);
    expect_eq(node->progress, 0);
    lease_node_unfollow(node->node, id);
    world_free(world);
}
