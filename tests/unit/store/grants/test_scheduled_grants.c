/* Tests that a scheduled grant starts on time while the store has a backlog of other timers (G11). */
#include "proto/grant/lock.h"
#include "store/limits.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

#define BACKLOG 300u
#define BATCH 10u
#define SHIFT_MS (T0 + 60000) /* The deadline of the grants of the backlog. */
#define START_MS (SHIFT_MS + 100)
#define SCHEDULED 1000u

static void approve_request(struct store *store, uint64_t number, struct command request)
{
    fixture_must(store, request, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, number, "user:app1"), T0);
}

static void schedule_grant(struct store *store, uint64_t number, const char *subject, int64_t start_ms)
{
    struct command request = fixture_request(number);
    request.request.terms.subject = slice_str(subject);
    request.request.terms.not_before_ms = start_ms;
    approve_request(store, number, request);
}

/* Returns a store in which BACKLOG grants of user:dev1 expire just before a grant of user:dev2 starts. */
static struct store *new_store_with_backlog(void)
{
    struct store *store = fixture_store(NULL);
    for (uint64_t number = 1; number <= BACKLOG; number++)
        approve_request(store, number, fixture_request(number));
    schedule_grant(store, SCHEDULED, "user:dev2", START_MS);
    return store;
}

static struct command advance_urgent(uint32_t count)
{
    struct command command = fixture_advance(count);
    command.advance.only_urgent = true;
    return command;
}

static uint64_t count_active(const struct store *store)
{
    struct store_counts counts;
    store_counts(store, &counts);
    return counts.active;
}

Test(scheduled_grants, G11_an_activation_overtakes_a_mass_expiry_also_after_a_restore)
{
    struct store *store = new_store_with_backlog();
    fixture_must(store, fixture_advance(BATCH), START_MS - 1);
    expect_eq(fixture_state(store, SCHEDULED), GRANT_APPROVED, "it never starts early");
    struct buf snapshot = fixture_snapshot(store, 4096);
    struct store *restored = fixture_restore(buf_slice(&snapshot), 4096, NULL, NULL);
    fixture_must(store, fixture_advance(BATCH), START_MS);
    fixture_must(restored, fixture_advance(BATCH), START_MS);
    expect_eq(fixture_state(store, SCHEDULED), GRANT_ACTIVE);
    expect_eq(count_active(store), BACKLOG - (2 * BATCH - 1) + 1, "the expiries get the rest of the batch");
    expect(fixture_same_digest(store, restored));
    buf_free(&snapshot);
    store_free(restored);
    store_free(store);
}

Test(scheduled_grants, an_urgent_advance_only_starts_grants_and_lifts_expired_locks)
{
    struct store *store = new_store_with_backlog();
    const struct lock lock = {.kind = LOCK_SUBJECT,
                              .target = slice_str("user:dev3"),
                              .reason = slice_str("off duty"),
                              .until_ms = START_MS - 1};
    struct buf value;
    buf_init(&value, SIZE_MAX);
    expect(lapse_is_ok(lock_encode(&lock, &value)));
    fixture_must(
        store,
        (struct command){.type = COMMAND_LOCK, .principal = slice_str("user:ops"), .lock.lock = buf_slice(&value)}, T0);
    buf_free(&value);
    expect_eq(store_next_due_ms(store), SHIFT_MS);
    expect_eq(store_next_urgent_ms(store), START_MS - 1);
    expect_eq(fixture_must(store, advance_urgent(BATCH), START_MS).n_events, 2);
    expect_eq(count_active(store), BACKLOG + 1);
    expect_gt(store_next_urgent_ms(store), START_MS);
    store_free(store);
}

Test(scheduled_grants, G5_a_grant_that_a_bulk_revocation_has_selected_never_starts)
{
    struct store *store = fixture_store(NULL);
    const uint64_t selected = 3 * LIMIT_ADVANCE_BATCH, unrelated = selected + 1;
    for (uint64_t number = 1; number < selected; number++)
        approve_request(store, number, fixture_request(number));
    schedule_grant(store, selected, "user:dev1", T0 + 1);
    schedule_grant(store, unrelated, "user:dev2", T0 + 1);
    fixture_must(
        store,
        (struct command){.type = COMMAND_BULK_REVOKE,
                         .principal = slice_str("user:ops"),
                         .bulk_revoke = {.reason = slice_str("leaked"), .filter.subject = slice_str("user:dev1")}},
        T0);
    expect_eq(fixture_state(store, selected), GRANT_APPROVED, "the bulk revocation has not reached it yet");
    expect_eq(fixture_must(store, advance_urgent(BATCH), T0 + 1).n_events, 2, "the bulk revocation stays paused");
    expect(grant_state_is_ended(fixture_state(store, selected)));
    expect_eq(fixture_state(store, unrelated), GRANT_ACTIVE);
    store_free(store);
}
