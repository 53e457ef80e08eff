/* Rules in which feature levels 5 and 6 differ. Every release replays logs of level 5, and must compute the outcomes
 * that those logs had, even where level 6 has corrected them. docs/internals/formats.md lists all such rules. */
#include "proto/command/levels.h"
#include "tests/unit/store/exposures_fixture.h"
#include "tests/unit/unit.h"

/* The instance of store_for_tasks that guards the databases. */
#define DATABASE_INSTANCE 2

static void activate_for_ms(struct store *store, uint64_t number, const char *resource, int64_t duration_ms)
{
    struct command command = task_request(number, AGENT, NULL, resource);
    command.request.terms.duration_ms = duration_ms;
    must_apply(store, command);
}

static void advance_by(struct store *store, int64_t duration_ms)
{
    advance_to(store, store_time_ms(store) + duration_ms);
}

Test(store_level_five, a_barrier_whose_extension_is_removed_matches_an_earlier_extension_only_from_level_6)
{
    for (uint32_t level = LEVEL_FIFTH; level <= LEVEL_SIXTH; level++) {
        fixture_use_level(level);
        struct store *store = store_for_tasks();
        activate_for_ms(store, 1, "db/x", MINUTE_MS);
        extend_grant(store, 2, 1, AGENT, "T-2");
        advance_by(store, MINUTE_MS);
        must_apply(store, points_end(DATABASE_INSTANCE, POINT_END_LEASE_EXPIRED)); /* Its exposure lists grant 2. */
        extend_grant(store, 3, 2, AGENT, "T-3");
        add_point(store, "other", 3, "db/*");
        advance_by(store, 10LL * MINUTE_MS);
        const uint64_t barrier = must_apply(store, revoke_command(3));
        store->ended_max = 1;
        activate_for_ms(store, 4, "web/shop", MINUTE_MS);
        advance_by(store, MINUTE_MS);
        expect_eq(fixture_state(store, 3), 0);
        expect_eq(confirm_barrier(store, barrier), level == LEVEL_FIFTH ? OUTCOME_ENFORCED : OUTCOME_NOT_ENDED,
                  "level %u", level);
        store_free(store);
    }
}

Test(store_level_five, a_repeated_filter_matches_a_task_without_its_first_grant_only_from_level_6)
{
    const struct command revocation = revocation_by((struct store_filter){.ticket = S("T-2")});
    for (uint32_t level = LEVEL_FIFTH; level <= LEVEL_SIXTH; level++) {
        fixture_use_level(level);
        struct store *store = store_for_tasks();
        store->retention_ms = MINUTE_MS; /* The first grant is removed while its extension is active. */
        activate_for_ms(store, 1, "mcp/work/a", MINUTE_MS);
        extend_grant(store, 2, 1, AGENT, "T-2");
        activate_for_ms(store, 3, "db/x", 10LL * MINUTE_MS);
        advance_by(store, MINUTE_MS);
        points_settle(store, store_revision(store));
        advance_by(store, MINUTE_MS);
        expect_eq(fixture_state(store, 1), 0);
        must_apply(store, points_end(DATABASE_INSTANCE, POINT_END_LEASE_EXPIRED)); /* Its exposure lists grant 3. */
        expect_eq(apply_and_confirm(store, revocation), OUTCOME_NOT_ENDED, "level %u", level);
        expect_eq(apply_and_confirm(store, revocation), level == LEVEL_FIFTH ? OUTCOME_ENFORCED : OUTCOME_NOT_ENDED,
                  "level %u", level);
        store_free(store);
    }
}
