/* Tests use records in the store: the effect of a batch, which principals may send which batches, and rate limits. */
#include <stdio.h>

#include "proto/model.h"
#include "store/enforcement/limits.h"
#include "store/state/apply.h"
#include "store/state/internal.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

/* Grant 1 is active from T0 for a minute. Instance 1 guards its resource, instance 2 doesn't. */
static struct store *store_with_points(void)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
    fixture_must(store, fixture_register("edge-1", 1, "db/*"), T0);
    fixture_must(store, fixture_register("edge-2", 2, "web/*"), T0);
    return store;
}

static struct command use_command(uint64_t instance, uint64_t sequence, uint64_t count, int64_t first_ms,
                                  int64_t last_ms)
{
    return fixture_record_use(instance, (struct use_batch){.sequence = sequence, .through_ms = last_ms}, 1,
                              (struct grant_use){.count = count, .first_ms = first_ms, .last_ms = last_ms});
}

static void expect_use(const struct store *store, uint32_t count, int64_t first_ms, int64_t last_ms)
{
    struct grant grant;
    expect(store_get(store, fixture_id(1), &grant));
    expect_eq(grant.times_used, count);
    expect_eq(grant.first_use_ms, first_ms);
    expect_eq(grant.last_use_ms, last_ms);
}

static struct point point_of(const struct store *store, uint64_t instance)
{
    struct point point;
    expect(store_point_get(store, fixture_random_id(instance), &point));
    return point;
}

static void on_use(void *arg, const struct store_event *event)
{
    const struct grant_use *use = event->use;
    expect_eq(event->type, STORE_EVENT_USE_RECORDED);
    snprintf(arg, 200, "%.*s %.*s %.*s %d", TRUNCATED(use->point), TRUNCATED(use->subject), TRUNCATED(use->resource),
             (int)use->count);
}

Test(use_records, a_batch_is_a_record_for_each_grant_and_adds_to_its_totals)
{
    struct store *store = store_with_points();
    struct store_outcome outcome;
    char told[200] = "";
    const struct command command = use_command(1, 1, 7, T0 + 200, T0 + 300);
    store_apply(store, &command, T0 + 1000, on_use, told, &outcome);
    expect_str_eq(told, "edge-1 user:dev1 db/prod/orders 7");
    fixture_must(store, use_command(1, 2, 2, T0 + 100, T0 + 250), T0 + 2000);
    expect_use(store, 9, T0 + 100, T0 + 300);
    expect_eq(point_of(store, 1).use_through_ms, T0 + 300);
    store_free(store);
}

Test(use_records, a_repeated_batch_is_counted_once_also_after_a_restore)
{
    struct store *store = store_with_points();
    struct lapse_error error;
    fixture_must(store, use_command(1, 1, 7, T0, T0 + 1), T0 + 1000);
    fixture_must(store, use_command(1, 2, 1, T0, T0 + 1), T0 + 1000);
    struct buf bytes = fixture_snapshot(store, 100);
    struct store *restored = fixture_restore(buf_slice(&bytes), 100, NULL, &error);
    expect_not_null(restored, "%s", error.message);
    expect(fixture_same_digest(store, restored));
    for (uint64_t sequence = 1; sequence <= 2; sequence++) {
        struct store_outcome outcome = fixture_apply(restored, use_command(1, sequence, 7, T0, T0 + 1), T0 + 2000);
        expect(outcome.error.code == LAPSE_OK && outcome.repeated && outcome.n_events == 0);
    }
    expect_use(restored, 8, T0, T0 + 1);
    store_free(restored);
    buf_free(&bytes);
    store_free(store);
}

Test(use_records, an_ended_grant_accepts_its_last_uses)
{
    struct store *store = store_with_points();
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0 + 500);
    fixture_must(store, use_command(1, 1, 3, T0 + 400, T0 + 499), T0 + 1500);
    expect_use(store, 3, T0 + 400, T0 + 499);
    store_free(store);
}

Test(use_records, uses_outside_the_grant_period_or_in_the_future_are_not_recorded)
{
    struct store *store = store_with_points();
    fixture_must(store, use_command(1, 1, 1, 5, T0 + 900000), T0 + 1000);
    expect_use(store, 1, T0, T0 + 1000);
    expect_eq(point_of(store, 1).use_through_ms, T0 + 1000);
    fixture_must(store, use_command(1, 2, UINT32_MAX, 5, T0 + 900000), T0 + 70000);
    expect_use(store, UINT32_MAX, T0, T0 + 60000);
    store_free(store);
}

Test(use_records, a_point_reports_only_about_its_scope_and_only_for_itself)
{
    struct store *store = store_with_points();
    expect_eq(fixture_apply(store, use_command(2, 1, 1, T0, T0), T0).error.code, LAPSE_PERMISSION_DENIED);
    expect_eq(fixture_apply(store, use_command(3, 1, 1, T0, T0), T0).error.code, LAPSE_ABORTED);
    struct command foreign = use_command(1, 1, 1, T0, T0);
    foreign.principal = slice_str("user:ops");
    expect_eq(fixture_apply(store, foreign, T0).error.code, LAPSE_PERMISSION_DENIED);
    expect_eq(fixture_apply(store, use_command(1, 1, 0, T0, T0), T0).error.code, LAPSE_INVALID_ARGUMENT);
    expect_use(store, 0, 0, 0);
    store_free(store);
}

static struct command node_command(uint64_t count, enum use_counting counting)
{
    const struct grant_use use = {.count = count, .first_ms = T0 + 5, .last_ms = T0 + 5, .counting = counting};
    const struct command command = fixture_record_use(1, (struct use_batch){.sequence = 1}, 1, use);
    return (struct command){.type = COMMAND_RECORD_USE,
                            .record_use = {.node = slice_str("node 1"), .batch = command.record_use.batch}};
}

Test(use_records, only_a_node_marks_its_counting_and_only_from_level_7)
{
    struct store *store = store_with_points();
    const struct grant_use marked = {.count = 1, .counting = USE_COUNTING_STARTED};
    expect_eq(fixture_apply(store, fixture_record_use(1, (struct use_batch){.sequence = 1}, 1, marked), T0).error.code,
              LAPSE_INVALID_ARGUMENT);
    expect_eq(fixture_apply(store, node_command(0, USE_COUNTING_STARTED), T0 + 10).error.code, LAPSE_INVALID_ARGUMENT);
    expect_eq(fixture_must(store, node_command(2, USE_COUNTING_STARTED), T0 + 10).n_events, 1);
    expect_eq(fixture_must(store, node_command(0, USE_COUNTING_FINISHED), T0 + 20).n_events, 1);
    expect_use(store, 2, T0 + 5, T0 + 5);
    store_free(store);

    struct buf bytes;
    const struct command command = node_command(1, USE_COUNTING_STARTED);
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    expect(lapse_is_ok(command_encode(&command, &bytes)));
    expect_eq(level_of_command(buf_slice(&bytes)), LEVEL_SEVENTH);
    buf_free(&bytes);
}

Test(use_records, a_mark_without_a_count_is_no_use_and_leaves_a_valid_snapshot)
{
    struct store *store = store_with_points();
    expect_eq(fixture_must(store, node_command(0, USE_COUNTING_FINISHED), T0 + 20).n_events, 1);
    expect_use(store, 0, 0, 0);
    struct buf snapshot = fixture_snapshot(store, 4096);
    struct store *restored = fixture_restore(buf_slice(&snapshot), 4096, NULL, NULL);
    expect_not_null(restored);
    store_free(restored);
    buf_free(&snapshot);
    store_free(store);
}

Test(use_records, the_use_of_a_dropped_grant_counts_as_lost)
{
    struct store *store = store_with_points();
    const struct grant_use use = {.count = 1, .first_ms = T0 + 5, .last_ms = T0 + 9};
    struct command command = fixture_record_use(1, (struct use_batch){.sequence = 1}, 77, use);
    command.key = fixture_key(1);
    expect_eq(fixture_must(store, command, T0 + 1000).n_events, 0);
    expect_eq(point_of(store, 1).use_lost_ms, T0 + 9);
    store_free(store);
}

/* Returns how many batches for one grant the store accepts from a greedy point in ten seconds. */
static uint32_t count_accepted_batches(struct store *store)
{
    uint32_t n = 0;
    for (int64_t now_ms = T0; now_ms < T0 + 10000; now_ms += 5) {
        struct store_outcome outcome = fixture_apply(store, use_command(1, n + 1, 1, T0, T0), now_ms);
        expect(outcome.error.code == LAPSE_OK || outcome.error.code == LAPSE_RESOURCE_EXHAUSTED);
        n += outcome.error.code == LAPSE_OK;
    }
    return n;
}

Test(use_records, a_point_has_a_record_budget_that_shrinks_with_more_points)
{
    struct store *few = store_with_points(), *many = store_with_points();
    char id[16];
    for (uint32_t i = 3; i <= 200; i++) {
        snprintf(id, sizeof id, "edge-%u", i);
        struct command command = fixture_register(id, i, "web/*");
        fixture_must(many, command, T0);
    }
    expect_eq(count_accepted_batches(few), (10000 + LIMIT_USE_ADVANCE_MS) / (2 * LIMIT_USE_RECORD_MS));
    expect_eq(count_accepted_batches(many), (10000 + LIMIT_USE_ADVANCE_MS) / (2 * 200));
    /* A point's final batch is not rate-limited, but only one is accepted. */
    struct use_batch last = {.sequence = 1000, .last = true};
    fixture_must(many, fixture_record_use(1, last, 0, (struct grant_use){0}), T0);
    expect(point_of(many, 1).use_complete);
    last.sequence++;
    expect_eq(fixture_apply(many, fixture_record_use(1, last, 0, (struct grant_use){0}), T0).error.code, LAPSE_ABORTED);
    store_free(few);
    store_free(many);
}
