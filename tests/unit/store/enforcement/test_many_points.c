/* Tests many points: the indexes that spare commands a scan of all points, and batched receipts. */
#include <stdio.h>

#include "base/check.h"
#include "base/wire.h"
#include "store/limits.h"
#include "store/memory/sorted_list.h"
#include "store/operations/command_validate.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

static bool is_less(uint64_t value, const void *key)
{
    return value < *(const uint64_t *)key;
}

Test(many_points, a_sorted_list_stays_sorted_while_it_grows_and_shrinks)
{
    static uint64_t plain[3000];
    struct fixture_random random = {1};
    struct sorted_list order = {0};
    for (uint32_t step = 0; step < 6000 || order.n > 0; step++) {
        uint32_t n = order.n;
        if (n == 0 || (n < ARRAY_LEN(plain) && fixture_pick(&random, 10) < (step < 4000 ? 8u : 2u))) {
            uint64_t value = fixture_pick(&random, 5000);
            uint32_t at = sorted_list_lower_bound(&order, is_less, &value);
            expect((at == 0 || plain[at - 1] < value) && (at == n || plain[at] >= value));
            memmove(plain + at + 1, plain + at, (n - at) * sizeof plain[0]);
            plain[at] = value;
            sorted_list_insert(&order, at, value);
        } else {
            uint32_t at = fixture_pick(&random, step % 3 == 0 ? n : (n + 9) / 10);
            expect_eq(sorted_list_at(&order, at), plain[at]);
            memmove(plain + at, plain + at + 1, (n - at - 1) * sizeof plain[0]);
            sorted_list_remove(&order, at);
        }
        expect(order.n_chunks <= order.n / 64 + 1, "memory follows the values");
    }
    sorted_list_free(&order);
}

static void add_point(struct store *store, uint32_t i, const char *scope)
{
    char id[32];
    (void)snprintf(id, sizeof id, "edge-%u", i);
    struct command command = fixture_register(id, 1000 + i, scope);
    command.register_point.ends = TERMINATION_ALWAYS;
    fixture_must(store, command, T0);
}

static struct store *restore_copy(struct store *store)
{
    struct buf bytes = fixture_snapshot(store, 4096);
    struct lapse_error error = {0};
    struct store *copy = fixture_restore(buf_slice(&bytes), 4096, NULL, &error);
    expect(copy != NULL, "%s", error.message);
    buf_free(&bytes);
    return copy;
}

/* --- points that guard a resource --------------------------------------------------------------------------------- */

struct walk {
    const struct store *store;
    struct slice resource;
    uint32_t place, n;
};

static bool next_in_scope(struct walk *walk, struct point *point)
{
    while (store_point_at(walk->store, walk->place++, point))
        if (scope_overlaps(point->scope, walk->resource))
            return true;
    return false;
}

static bool is_next(void *arg, const struct point *found)
{
    struct walk *walk = arg;
    struct point point;
    expect(next_in_scope(walk, &point));
    expect_eq(found->revision, point.revision);
    walk->n++;
    return true;
}

Test(many_points, G5_the_barrier_has_the_points_that_a_full_scan_would_find)
{
    static const char *const scopes[] = {"*", "a/*", "a/b/* a/b/c", "a/b", "a/b-c/*", "a/b/c/*", "a/b/c/d z/*", "a0/*"};
    static const char *const resources[] = {"*",     "a",       "a/*",         "a/b",        "a/b/*",
                                            "a/b/c", "a/b/c/d", "a/b/c/*",     "a/b-c/x",    "a0/b",
                                            "z/y/*", "ssh/*",   "ssh/host-77", "ssh/host-7", "nothing"};
    struct store *store = fixture_store(NULL);
    char scope[32];
    for (uint32_t i = 0; i < 320; i++) {
        (void)snprintf(scope, sizeof scope, "ssh/host-%u", i);
        add_point(store, i, i % 20 == 0 ? scopes[i / 20 % ARRAY_LEN(scopes)] : scope);
    }
    fixture_must(store, points_end(1040, POINT_END_LEFT), T0);
    for (size_t i = 0; i < ARRAY_LEN(resources); i++) {
        struct walk walk = {store, slice_str(resources[i])};
        struct point point;
        expect(store_visit_overlapping_points(store, walk.resource, is_next, &walk));
        expect_not(next_in_scope(&walk, &point), "%s: a point is overlooked", resources[i]);
        if (i == 0) /* No grant covers all resources. */
            continue;
        points_activate_on(store, i, resources[i]);
        expect_eq(points_barrier(store, points_revoke(store, i)).points, walk.n, "%s", resources[i]);
    }
    points_finish(store);
}

Test(many_points, the_journal_names_fenced_and_ended_instances)
{
    struct store *store = points_store(2);
    struct random_id changed, first = fixture_random_id(1000), second = fixture_random_id(1001);
    struct command again = fixture_register("edge-0", 7, SCOPE);
    again.principal = slice_str("user:e0");
    expect_eq(store_point_changes(store), 0);
    fixture_must(store, again, T0);
    fixture_must(store, points_end(1001, POINT_END_LEFT), T0);
    expect(store_point_change(store, 0, &changed) && memcmp(&changed, &first, sizeof changed) == 0);
    expect(store_point_change(store, 1, &changed) && memcmp(&changed, &second, sizeof changed) == 0);
    expect_not(store_point_change(store, 2, &changed));
    while (store_point_changes(store) <= LIMIT_POINT_CHANGES) {
        fixture_must(store, fixture_register("brief", 8, SCOPE), T0);
        fixture_must(store, points_end(8, POINT_END_LEFT), T0);
    }
    expect_not(store_point_change(store, 0, &changed), "it is forgotten, not replaced by another");
    expect(store_point_change(store, 1, &changed) && memcmp(&changed, &second, sizeof changed) == 0);
    points_finish(store);
}

/* --- receipts ----------------------------------------------------------------------------------------------------- */

#define POINTS 700u

struct evidence {
    uint32_t receipts, largest_step;
    bool enforced;
};

static void count_receipts(void *arg, const struct store_event *event)
{
    struct evidence *evidence = arg;
    struct wire_field receipt;
    expect_not(evidence->enforced);
    for (struct slice rest = event->receipts; wire_take(&rest, &receipt);)
        evidence->receipts++;
    evidence->enforced = event->type == STORE_EVENT_BARRIER_COMPLETED;
}

/* Records one receipt for `n` points, in shuffled order. */
static void confirm_barrier(struct store *store, uint64_t barrier, uint32_t first, uint32_t n,
                            struct evidence *evidence)
{
    struct random_id instances[POINTS];
    struct store_outcome outcome;
    struct buf bytes;
    for (uint32_t i = 0; i < n; i++)
        instances[i] = fixture_random_id(1000 + (first + i) * 333 % POINTS);
    const struct receipt receipt = {barrier, instances[0], RECEIPT_ENFORCED, T0 + 1,
                                    .others = slice_of(instances + 1, (n - 1) * sizeof instances[0])};
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    expect(lapse_is_ok(receipts_add(&bytes, &receipt)));
    uint32_t before = evidence->receipts;
    store_apply(store,
                &(struct command){.type = COMMAND_RECORD_RECEIPTS, .record_receipts.receipts = buf_slice(&bytes)},
                T0 + 1, count_receipts, evidence, &outcome);
    expect_eq(outcome.error.code, LAPSE_OK, "%s", outcome.error.message);
    if (evidence->receipts - before > evidence->largest_step)
        evidence->largest_step = evidence->receipts - before;
    buf_free(&bytes);
}

static struct store *store_with_barrier(uint64_t *barrier)
{
    struct store *store = fixture_store(NULL);
    for (uint32_t i = 0; i < POINTS; i++)
        add_point(store, i, SCOPE);
    points_activate(store, 1);
    *barrier = points_revoke(store, 1);
    return store;
}

Test(many_points, G9_evidence_has_each_receipt_once_in_small_steps_also_after_a_restore)
{
    uint64_t id;
    struct store *store = store_with_barrier(&id);
    struct evidence told = {0};
    confirm_barrier(store, id, 0, 300, &told);
    expect_eq(told.receipts, LIMIT_RECEIPTS_PER_COMMAND);
    struct evidence told_by_copy = told;
    struct store *copy = restore_copy(store);
    /* The first batch repeats 100 receipts that are already recorded. */
    for (uint32_t first = 200; first < POINTS; first += 100) {
        expect_not(points_barrier(store, id).done);
        confirm_barrier(store, id, first, 100, &told);
        confirm_barrier(copy, id, first, 100, &told_by_copy);
        expect(fixture_same_digest(store, copy), "the same events, too");
    }
    expect(told.enforced && told.receipts == POINTS && told.largest_step == LIMIT_RECEIPTS_PER_COMMAND);
    expect_eq(points_barrier(store, id).enforced, POINTS);
    points_finish(copy);
    points_finish(store);
}

Test(many_points, only_confirmations_come_in_batches)
{
    const struct random_id other = fixture_random_id(2);
    const struct {
        enum receipt_level level;
        size_t bytes;
        bool is_valid;
    } cases[] = {{RECEIPT_ENFORCED, 16, true}, {RECEIPT_ENFORCED, 15, false}, {RECEIPT_FAILED, 16, false}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf receipts;
        buf_init(&receipts, LIMIT_COMMAND_BYTES);
        const struct receipt receipt = {1, fixture_random_id(1), cases[i].level, T0,
                                        .others = slice_of(&other, cases[i].bytes)};
        expect(lapse_is_ok(receipts_add(&receipts, &receipt)));
        const struct command command = {.type = COMMAND_RECORD_RECEIPTS,
                                        .record_receipts.receipts = buf_slice(&receipts)};
        expect_eq(lapse_is_ok(command_validate(&command, NULL)), cases[i].is_valid);
        buf_free(&receipts);
    }
}
