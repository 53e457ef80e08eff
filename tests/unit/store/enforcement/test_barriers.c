/* Tests what a revocation waits for, and what is retained after it completes. */
#include <stdio.h>

#include "base/check.h"
#include "proto/command/levels.h"
#include "store/enforcement/limits.h"
#include "store/limits.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

Test(store_barriers, a_revocation_waits_for_the_points_in_its_scope_and_no_others)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_register("all", 1, "*"), T0);
    fixture_must(store, fixture_register("near", 2, "db/prod/*"), T0);
    fixture_must(store, fixture_register("exact", 3, "db/prod/orders"), T0);
    fixture_must(store, fixture_register("beside", 4, "db/prod/order db/test/*"), T0);
    fixture_must(store, fixture_register("two", 5, "db/prod/orders web"), T0);
    points_activate(store, 1);
    uint64_t id = points_revoke(store, 1);
    fixture_must(store, fixture_register("late", 6, "*"), T0 + 2);
    struct barrier barrier = points_barrier(store, id);
    expect_eq(barrier.id, id);
    expect_eq(barrier.revision, id);
    expect_eq(barrier.points, 4);
    expect_eq(barrier.grants, 1);
    expect_eq(barrier.time_ms, T0 + 1);
    expect_not(barrier.done);
    expect(slice_equal(barrier.scope, slice_str("db/prod/orders")));
    const bool expected[] = {true, true, true, false, true, false, false};
    for (uint64_t i = 1; i <= 7; i++)
        expect_eq(store_barrier_waits_for(store, id, fixture_random_id(i)), expected[i - 1], "%d", (int)i);
    points_finish(store);
}

/* When a subject completes its grant, the subjects of grants that were delegated from it also lose access. */
Test(store_barriers, points_confirm_the_end_of_what_was_derived)
{
    struct store *store = fixture_store(NULL);
    struct barrier barrier;
    fixture_must(store, fixture_register("all", 1, "*"), T0);
    points_activate(store, 1);
    struct command child = fixture_request(2);
    child.request.terms.parent = fixture_id(1);
    fixture_must(store, child, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 2, "user:app1"), T0);
    uint64_t id = fixture_must(store, fixture_about(COMMAND_COMPLETE, 1, "user:req1"), T0 + 1).revision;
    expect(store_barrier_waits_for(store, id, fixture_random_id(1)));
    expect(store_barrier_of(store, fixture_id(1), &barrier) && barrier.id == id && barrier.grants == 2);
    expect(store_barrier_of(store, fixture_id(2), &barrier) && barrier.id == id);
    points_activate(store, 3);
    fixture_must(store, fixture_about(COMMAND_COMPLETE, 3, "user:req1"), T0 + 2);
    expect_not(store_barrier_of(store, fixture_id(3), &barrier), "no other grant derived access from it");
    points_finish(store);
}

Test(store_barriers, a_subtree_that_is_revoked_reaches_points_within_it)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_register("within", 1, "db/prod/a/b"), T0);
    fixture_must(store, fixture_register("above", 2, "db/*"), T0);
    fixture_must(store, fixture_register("root", 3, "db/prod"), T0);
    points_activate_on(store, 1, "db/prod/*");
    uint64_t id = points_revoke(store, 1);
    expect_eq(points_barrier(store, id).points, 2);
    expect_not(store_barrier_waits_for(store, id, fixture_random_id(3)));
    points_finish(store);
}

Test(store_barriers, without_points_a_revocation_is_enforced_immediately)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct barrier barrier;
    fixture_must(store, fixture_register("web", 1, "web/*"), T0);
    points_activate(store, 1);
    struct store_outcome outcome =
        points_apply_logged(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0 + 1, &log);
    expect_eq(log.n, 1, "no event of its own");
    barrier = points_barrier(store, outcome.revision);
    expect(barrier.done);
    expect_eq(barrier.points, 0);
    expect_eq(barrier.done_ms, T0 + 1);
    expect(store_barrier_of(store, fixture_id(1), &barrier));
    expect_eq(store_barriers_open(store), 0);
    expect_not(store_barrier_next_open(store, 0, &barrier));
    points_finish(store);
}

Test(store_barriers, other_ends_open_no_barrier)
{
    struct store *store = fixture_store(NULL);
    struct barrier barrier;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    points_activate(store, 1);
    points_activate(store, 2);
    fixture_must(store, fixture_about(COMMAND_COMPLETE, 1, "user:req1"), T0);
    fixture_must(store, fixture_advance(10), T0 + 60000);
    expect_eq(fixture_state(store, 2), GRANT_EXPIRED);
    expect_not(store_barrier_of(store, fixture_id(1), &barrier));
    expect_not(store_barrier_of(store, fixture_id(2), &barrier));
    expect_eq(store_barriers_open(store), 0);
    points_finish(store);
}

Test(store_barriers, the_last_receipt_closes_the_barrier)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    fixture_must(store, fixture_register("edge-2", 2, SCOPE), T0);
    points_activate(store, 1);
    uint64_t id = points_revoke(store, 1);
    points_apply_logged(store, fixture_receipt(id, 2, RECEIPT_ENFORCED, T0 + 3), T0 + 4, &log);
    expect_eq(log.n, 0);
    expect_not(points_barrier(store, id).done);
    points_apply_logged(store, fixture_receipt(id, 1, RECEIPT_FAILED, T0 + 5), T0 + 6, &log);
    expect_eq(log.n, 2);
    expect_eq(log.types[0], STORE_EVENT_EXPOSURE_OPENED);
    expect_eq(log.types[1], STORE_EVENT_BARRIER_COMPLETED);
    expect_eq(log.barriers[1], id);
    expect_eq(log.barrier.outcome, OUTCOME_FAILED);
    expect_eq(grant_id_compare(log.grant, fixture_id(1)), 0);
    expect(log.barrier.done && log.barrier.enforced == 1 && log.barrier.failed == 1);
    expect_eq(log.barrier.done_ms, T0 + 6);
    expect_eq(store_barriers_open(store), 0);
    points_finish(store);
}

struct receipts {
    char points[8][16], reasons[8][LIMIT_RECEIPT_REASON + 1];
    enum receipt_level levels[8];
    int64_t times[8];
    uint32_t n;
};

static void on_receipt(void *arg, const struct receipt *receipt, struct slice point)
{
    struct receipts *receipts = arg;
    uint32_t i = receipts->n++;
    expect_lt(i, 8);
    expect(slice_to_cstr(point, receipts->points[i], sizeof receipts->points[i]));
    expect(slice_to_cstr(receipt->reason, receipts->reasons[i], sizeof receipts->reasons[i]));
    receipts->levels[i] = receipt->level;
    receipts->times[i] = receipt->time_ms;
}

Test(store_barriers, receipts_of_removed_points_can_be_read)
{
    struct store *store = fixture_store(NULL);
    struct receipts receipts = {.n = 0};
    for (uint64_t i = 1; i <= 3; i++)
        fixture_must(store, fixture_register(i == 1 ? "c" : i == 2 ? "a" : "b", i, SCOPE), T0);
    points_activate(store, 1);
    uint64_t id = points_revoke(store, 1);
    fixture_must(store, points_end(1, POINT_END_LEASE_EXPIRED), T0 + 2);
    fixture_must(store, fixture_receipt(id, 3, RECEIPT_FAILED, T0 + 4), T0 + 9);
    expect(store_barrier_receipts(store, id, on_receipt, &receipts));
    expect_eq(receipts.n, 2, "the one that waits has none");
    expect_str_eq(receipts.points[0], "c");
    expect_eq(receipts.levels[0], RECEIPT_LEASE_EXPIRED);
    expect_eq(receipts.times[0], T0 + 2);
    expect_str_eq(receipts.points[1], "b");
    expect_not_null(strstr(receipts.reasons[1], "did not confirm"));
    expect_eq(receipts.times[1], T0 + 4);
    expect_not(store_barrier_receipts(store, id + 1, on_receipt, &receipts));
    points_finish(store);
}

Test(store_barriers, receipts_are_emitted_as_evidence_before_the_barrier_completes)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct points_evidence full = {0};
    char name[16];
    for (uint64_t i = 1; i <= LIMIT_RECEIPTS_PER_COMMAND + 1; i++) {
        (void)snprintf(name, sizeof name, "edge-%u", (unsigned)i);
        fixture_must(store, fixture_register(name, i, SCOPE), T0);
    }
    points_activate(store, 1);
    uint64_t id = points_revoke(store, 1);
    for (uint64_t i = 1; i <= LIMIT_RECEIPTS_PER_COMMAND + 1; i++) {
        expect_not(points_barrier(store, id).done);
        points_apply_logged(store, fixture_receipt(id, i, RECEIPT_ENFORCED, T0 + 3), T0 + 4, &log);
        expect_eq(log.n_evidence, i >= LIMIT_RECEIPTS_PER_COMMAND, "a full event, and then the rest");
        if (i == LIMIT_RECEIPTS_PER_COMMAND)
            full = log.evidence[0];
    }
    expect(full.barrier == id && log.evidence[0].barrier == id);
    expect_gt(full.bytes, 100 * log.evidence[0].bytes);
    expect_gt(log.evidence[0].bytes, 0);
    expect_eq(log.revisions[0], store_revision(store), "ENFORCED comes last");
    expect_eq(log.types[0], STORE_EVENT_BARRIER_COMPLETED);
    points_finish(store);
}

Test(store_barriers, a_point_whose_lease_expired_is_ended_for_all_its_barriers)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct point point;
    uint64_t ids[3];
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    fixture_must(store, fixture_register("edge-2", 2, SCOPE), T0);
    for (uint64_t i = 0; i < 3; i++) {
        points_activate(store, i + 1);
        ids[i] = points_revoke(store, i + 1);
    }
    fixture_must(store, fixture_receipt(ids[0], 2, RECEIPT_ENFORCED, T0 + 2), T0 + 2);
    fixture_must(store, fixture_receipt(ids[2], 2, RECEIPT_ENFORCED, T0 + 2), T0 + 2);
    points_apply_logged(store, points_end(1, POINT_END_LEASE_EXPIRED), T0 + 4, &log);
    expect_eq(log.n, 3);
    expect_eq(log.types[0], STORE_EVENT_POINT_ENDED);
    expect_eq(log.point.ended, POINT_END_LEASE_EXPIRED);
    expect(log.types[1] == STORE_EVENT_BARRIER_COMPLETED && log.barriers[1] == ids[0]);
    expect(log.types[2] == STORE_EVENT_BARRIER_COMPLETED && log.barriers[2] == ids[2]);
    expect_not(store_point_get(store, fixture_random_id(1), &point));
    expect_eq(store_points(store), 1);
    expect_eq(points_barrier(store, ids[1]).lease_expired, 1);
    expect_not(points_barrier(store, ids[1]).done);
    points_finish(store);
}

Test(store_barriers, each_way_to_end_leaves_its_receipt)
{
    static const struct {
        enum point_end how;
        uint32_t lapsed, left;
    } cases[] = {{POINT_END_LEASE_EXPIRED, 1, 0}, {POINT_END_LEFT, 0, 1}, {POINT_END_FENCED, 1, 0}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct store *store = fixture_store(NULL);
        struct points_log log;
        fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
        points_activate(store, 1);
        uint64_t id = points_revoke(store, 1);
        points_apply_logged(store, points_end(1, cases[i].how), T0 + 5, &log);
        expect_eq(log.n, 2);
        expect_eq(log.point.ended, cases[i].how);
        expect_eq(points_barrier(store, id).lease_expired, cases[i].lapsed);
        expect_eq(points_barrier(store, id).left, cases[i].left);
        expect_eq(fixture_apply(store, points_end(1, cases[i].how), T0).error.code, LAPSE_NOT_FOUND);
        points_finish(store);
    }
}

Test(store_barriers, a_receipt_that_nothing_waits_for_is_ignored)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct point point;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    fixture_must(store, fixture_register("edge-2", 2, SCOPE), T0);
    fixture_must(store, fixture_register("web", 3, "web/*"), T0);
    points_activate(store, 1);
    uint64_t id = points_revoke(store, 1);
    fixture_must(store, fixture_register("late", 4, SCOPE), T0);
    fixture_must(store, fixture_receipt(id, 1, RECEIPT_ENFORCED, T0), T0);
    struct store_digest before = store_digest(store);
    const struct {
        uint64_t barrier, instance;
    } cases[] = {{id, 1}, {id, 3}, {id, 4}, {id, 9}, {id + 1, 1}, {id - 1, 2}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        for (int level = RECEIPT_ENFORCED; level <= RECEIPT_FAILED; level++) {
            points_apply_logged(
                store, fixture_receipt(cases[i].barrier, cases[i].instance, (enum receipt_level)level, T0), T0, &log);
            expect_eq(log.n, 0, "case %zu", i);
        }
    struct store_digest after = store_digest(store);
    expect_eq(memcmp(&before, &after, sizeof before), 0);
    expect(store_point_get(store, fixture_random_id(1), &point));
    points_finish(store);
}

Test(store_barriers, many_receipts_come_in_one_command)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct buf bytes;
    uint64_t ids[3];
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    for (uint64_t i = 0; i < 3; i++) {
        points_activate(store, i + 1);
        ids[i] = points_revoke(store, i + 1);
    }
    for (int i = 2; i >= 0; i--) {
        struct receipt receipt = {ids[i], fixture_random_id(1), RECEIPT_ENFORCED, T0, {0}};
        lapse_result result = receipts_add(&bytes, &receipt);
        expect(lapse_is_ok(result));
    }
    points_apply_logged(
        store, (struct command){.type = COMMAND_RECORD_RECEIPTS, .record_receipts.receipts = buf_slice(&bytes)}, T0,
        &log);
    expect_eq(log.n, 3);
    for (int i = 0; i < 3; i++)
        expect_eq(log.barriers[i], ids[2 - i], "in the order given");
    buf_free(&bytes);
    points_finish(store);
}

Test(store_barriers, open_barriers_are_walked_from_the_oldest)
{
    struct store *store = fixture_store(NULL);
    struct barrier barrier;
    uint64_t ids[4], after = 0;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    for (uint64_t i = 0; i < 4; i++) {
        points_activate(store, i + 1);
        ids[i] = points_revoke(store, i + 1);
    }
    fixture_must(store, fixture_receipt(ids[1], 1, RECEIPT_ENFORCED, T0), T0);
    const uint64_t expected[] = {ids[0], ids[2], ids[3]};
    for (int i = 0; i < 3; i++) {
        expect(store_barrier_next_open(store, after, &barrier));
        expect_eq(barrier.id, expected[i]);
        after = barrier.id;
    }
    expect_not(store_barrier_next_open(store, after, &barrier));
    /* The iteration can also continue from a barrier that has completed in the meantime. */
    expect(store_barrier_next_open(store, ids[1], &barrier) && barrier.id == ids[2]);
    expect_eq(store_barriers_open(store), 3);
    points_finish(store);
}

Test(store_barriers, a_family_that_ends_together_has_one_barrier)
{
    struct store *store = fixture_store(NULL);
    struct barrier barrier;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    points_activate(store, 1);
    for (uint64_t i = 2; i < 12; i++) {
        struct command child = fixture_request(i);
        child.request.terms.parent = fixture_id(1);
        fixture_must(store, child, T0);
    }
    uint64_t id = points_revoke(store, 1);
    expect(store_barrier_of(store, fixture_id(1), &barrier));
    expect_eq(barrier.id, id);
    expect_eq(barrier.grants, 11);
    expect(store_barrier_of(store, fixture_id(5), &barrier) && barrier.id == id);
    points_finish(store);
}

Test(store_barriers, a_completed_barrier_is_dropped_after_its_retention)
{
    const struct store_options options = {.ended_retention_ms = 1000};
    struct store *store = fixture_store(&options);
    struct store_counts counts;
    struct barrier barrier;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    points_activate(store, 1);
    points_activate_on(store, 2, "web");
    uint64_t id = points_revoke(store, 1), plain = points_revoke(store, 2);
    fixture_must(store, points_end(1, POINT_END_LEASE_EXPIRED), T0 + 500);
    /* A deregistered point instance cannot register again while the store still has a record of it. */
    expect_eq(fixture_apply(store, fixture_register("edge-1", 1, SCOPE), T0 + 500).error.code,
              LAPSE_FAILED_PRECONDITION);
    fixture_must(store, fixture_advance(10), T0 + 1001);
    expect(store_barrier_get(store, id, &barrier), "counted from when it was done");
    expect_not(store_barrier_get(store, plain, &barrier));
    fixture_must(store, fixture_advance(10), T0 + 1500);
    expect_not(store_barrier_get(store, id, &barrier));
    store_counts(store, &counts);
    expect_eq(counts.points + counts.barriers + counts.sessions, 0);
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0 + 1500);
    struct buf bytes = fixture_snapshot(store, 1000);
    struct store *restored = fixture_restore(buf_slice(&bytes), 1000, &options, NULL);
    expect_not_null(restored);
    expect(fixture_same_digest(store, restored));
    buf_free(&bytes);
    store_free(restored);
    store_free(store);
}

Test(store_barriers, an_open_barrier_outlives_its_grant)
{
    const struct store_options options = {.ended_retention_ms = 1000};
    struct store *store = fixture_store(&options);
    struct points_log log;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    points_activate(store, 1);
    uint64_t id = points_revoke(store, 1);
    points_settle(store, id); /* The leader has received the confirmation, but has not committed the receipt. */
    while (store_next_due_ms(store) <= T0 + 5000)
        fixture_must(store, fixture_advance(10), store_next_due_ms(store));
    expect_eq((int)fixture_state(store, 1), 0);
    points_apply_logged(store, fixture_receipt(id, 1, RECEIPT_ENFORCED, T0 + 5000), T0 + 5000, &log);
    expect_eq(log.types[0], STORE_EVENT_BARRIER_COMPLETED);
    expect(grant_id_is_zero(log.grant));
    store_free(store);
}

/* --- bulk revocations' barriers ----------------------------------------------------------------------------------- */

Test(store_barriers, a_bulk_revocation_counts_its_points_when_it_has_ended)
{
    struct store *store = fixture_store(NULL);
    struct barrier barrier;
    points_activate(store, 1);
    struct command bulk_revocation = {.type = COMMAND_BULK_REVOKE, .principal = slice_str("user:ops")};
    bulk_revocation.bulk_revoke.filter.subject = slice_str("user:dev1");
    fixture_must(store, fixture_register("edge-1", 1, "web"), T0);
    uint64_t id = fixture_must(store, bulk_revocation, T0 + 1).revision;
    for (int i = 0; i < 10; i++)
        fixture_must(store, fixture_advance(1000), T0 + 1);
    barrier = points_barrier(store, id);
    expect_eq(fixture_state(store, 1), GRANT_REVOKED);
    expect_gt(barrier.revision, id);
    expect_eq(barrier.points, 1, "any grant may have been taken: its scope is all");
    expect_eq(barrier.grants, 1);
    expect(grant_id_is_zero(barrier.grant));
    fixture_must(store, fixture_receipt(id, 1, RECEIPT_ENFORCED, T0 + 1), T0 + 1);
    expect(points_barrier(store, id).done);
    bulk_revocation.bulk_revoke.filter.subject = slice_str("user:nobody");
    bulk_revocation.bulk_revoke.filter.resource = slice_str("db/*");
    id = fixture_must(store, bulk_revocation, T0 + 1).revision;
    for (int i = 0; i < 10; i++)
        fixture_must(store, fixture_advance(1000), T0 + 1);
    expect(points_barrier(store, id).done, "no point in db");
    points_finish(store);
}

/* --- limits ------------------------------------------------------------------------------------------------------- */

Test(store_barriers, G8_bounded_a_revocation_beyond_the_open_barriers_takes_effect_untracked)
{
    struct store *store = points_store(1);
    uint64_t id = 0;
    for (uint64_t i = 0; i <= LIMIT_BARRIERS_OPEN; i++) {
        points_activate(store, i + 1);
        id = points_revoke(store, i + 1);
        expect_eq(points_barrier(store, id).untracked, i == LIMIT_BARRIERS_OPEN);
    }
    expect_not(points_barrier(store, id).done);
    expect_eq(fixture_state(store, LIMIT_BARRIERS_OPEN + 1), GRANT_REVOKED);
    expect_eq(store_barriers_open(store), LIMIT_BARRIERS_OPEN);
    fixture_must(store, points_end(1000, POINT_END_LEASE_EXPIRED), T0 + 2);
    while (store_next_due_ms(store) <= T0 + 2) /* One command records only some of the receipts. */
        fixture_must(store, fixture_advance(LIMIT_ADVANCE_BATCH), T0 + 2);
    expect_eq(store_barriers_open(store), 0);
    points_activate(store, LIMIT_BARRIERS_OPEN + 2);
    expect(points_barrier(store, points_revoke(store, LIMIT_BARRIERS_OPEN + 2)).done, "there is capacity again");
    points_finish(store);
}

static void register_with_mode(struct store *store, const char *id, uint64_t instance, enum termination_mode mode)
{
    struct command command = fixture_register(id, instance, SCOPE);
    command.register_point.ends = mode;
    fixture_must(store, command, T0);
}

/* Applies ADVANCE to the store and to a copy that is restored from its snapshot, which must reach the same state. */
static void advance_with_restored_copy(struct store *store)
{
    struct lapse_error error = {0};
    struct buf bytes = fixture_snapshot(store, 1000);
    struct store *restored = fixture_restore(buf_slice(&bytes), 1000, NULL, &error);
    expect_not_null(restored, "%s", error.message);
    expect_leq(store_next_due_ms(restored), T0 + 2);
    fixture_must(store, fixture_advance(1), T0 + 2);
    fixture_must(restored, fixture_advance(1), T0 + 2);
    expect(fixture_same_digest(store, restored));
    store_free(restored);
    buf_free(&bytes);
}

Test(store_barriers, G5_G8_a_deregistration_completes_barriers_in_steps_and_with_the_same_outcome)
{
    static const struct {
        enum termination_mode mode;
        enum point_end end;
        bool is_enforced;
    } cases[] = {{TERMINATION_ALWAYS, POINT_END_LEASE_EXPIRED, true},
                 {TERMINATION_WHILE_RUNNING, POINT_END_LEASE_EXPIRED, false},
                 {TERMINATION_NONE, POINT_END_LEFT, false}};
    for (size_t c = 0; c < ARRAY_LEN(cases); c++) {
        struct store *store = fixture_store(NULL);
        uint64_t ids[2 * LIMIT_DEPARTURE_RECEIPTS + 1];
        const uint32_t n = ARRAY_LEN(ids);
        struct random_id instance;
        register_with_mode(store, "bystander", 1, TERMINATION_ALWAYS);
        register_with_mode(store, "other", 2, TERMINATION_ALWAYS);
        register_with_mode(store, "edge", 3, cases[c].mode);
        for (uint32_t i = 0; i < n; i++) {
            points_activate(store, i + 1);
            ids[i] = points_revoke(store, i + 1);
            if (i > 0)
                fixture_must(store, fixture_receipt(ids[i], 1, RECEIPT_ENFORCED, T0 + 1), T0 + 1);
        }
        fixture_must(store, points_end(3, cases[c].end), T0 + 2);
        fixture_must(store, points_end(2, POINT_END_LEFT), T0 + 2);
        expect_eq(store_barriers_open(store), n - LIMIT_DEPARTURE_RECEIPTS + 1);
        expect_not(store_barrier_waits_for(store, ids[n - 1], fixture_random_id(3)));
        expect_not(store_barrier_next_waiting(store, ids[n - 1], &(uint32_t){0}, &instance));
        fixture_must(store, fixture_receipt(ids[n - 1], 3, RECEIPT_ENFORCED, T0 + 2), T0 + 2); /* It is too late. */
        for (int step = 0; step < 3; step++)
            advance_with_restored_copy(store);
        expect_eq(store_barriers_open(store), 2);
        advance_with_restored_copy(store);
        expect_gt(store_next_due_ms(store), T0 + 2);
        expect(store_barrier_waits_for(store, ids[0], fixture_random_id(1)));
        for (uint32_t i = 1; i < n; i++) {
            const struct barrier barrier = points_barrier(store, ids[i]);
            expect(barrier.done && barrier.enforced == 1);
            expect_eq(barrier.left, cases[c].end == POINT_END_LEFT ? 2 : 1);
            expect_eq(barrier.not_ended, !cases[c].is_enforced);
            expect_eq(barrier.outcome == OUTCOME_ENFORCED, cases[c].is_enforced, "case %zu, barrier %u", c, i);
        }
        points_finish(store);
    }
}

/* One slot is reserved for the point that a restore registers. */
#define POINTS_MAX (LIMIT_POINTS - 1)

/* With the maximum number of points, 32 open barriers reach the limit on pending receipts. */
Test(store_barriers, a_revocation_beyond_the_receipts_takes_effect_untracked)
{
    struct store *store = points_store(POINTS_MAX);
    const uint64_t n = LIMIT_RECEIPTS_OPEN / POINTS_MAX;
    struct barrier barrier;
    uint64_t ids[LIMIT_RECEIPTS_OPEN / POINTS_MAX + 1];
    expect_eq(fixture_apply(store, fixture_register("one-more", 1, SCOPE), T0).error.code, LAPSE_RESOURCE_EXHAUSTED);
    for (uint64_t i = 0; i <= n; i++) {
        points_activate(store, i + 1);
        ids[i] = points_revoke(store, i + 1);
    }
    expect_eq(points_barrier(store, ids[n - 1]).points, POINTS_MAX);
    barrier = points_barrier(store, ids[n]);
    expect(barrier.untracked && !barrier.done && barrier.points == 0);
    expect_eq(fixture_state(store, n + 1), GRANT_REVOKED);
    expect_eq(store_barriers_open(store), n);
    /* Finished barriers are removed, the oldest first. */
    for (uint64_t i = 0; i < POINTS_MAX - 1000; i++)
        fixture_must(store, points_end(1000 + i, POINT_END_LEFT), T0 + 1);
    expect_eq(store_barriers_open(store), n);
    for (uint64_t done = 0; done <= LIMIT_RECEIPTS / POINTS_MAX; done++)
        for (uint64_t i = 0; i < 1000; i++)
            fixture_must(store, fixture_receipt(ids[done], 1000 + POINTS_MAX - 1 - i, RECEIPT_ENFORCED, T0 + 1),
                         T0 + 1);
    expect(points_barrier(store, ids[0]).done);
    points_activate(store, n + 2);
    uint64_t next = points_revoke(store, n + 2);
    expect_not(store_barrier_get(store, ids[0], &barrier));
    expect(points_barrier(store, ids[1]).done);
    expect_eq(points_barrier(store, next).points, 1000);
    points_finish(store);
}
