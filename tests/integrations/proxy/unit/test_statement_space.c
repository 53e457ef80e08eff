#include "client/integrations/proxy/limits.h"
#include "client/integrations/proxy/statement_space.h"
#include "tests/unit/unit.h"

#define MB INT64_C(1000000)
#define GIB (INT64_C(1) << 30)

/* Writes lines until the user is refused, and returns the number of bytes. */
static int64_t flood(struct statement_space *space, const char *name, struct space_level *level)
{
    const int64_t before = level->free_bytes, line = level->floor_bytes / 1000;
    struct statement_user *user = statement_user_acquire(space, name);
    for (; statement_space_decide(space, user, *level) == SPACE_ADMITTED; level->free_bytes -= line)
        statement_user_add_written(user, line);
    statement_user_release(user);
    return before - level->free_bytes;
}

Test(statement_space, a_users_debt_outlasts_the_sessions_and_is_repaid_at_the_rate)
{
    const struct space_level level = {.free_bytes = 100 * GIB, .floor_bytes = GIB};
    struct statement_space *space = statement_space_new(1000);
    struct statement_user *user = statement_user_acquire(space, "dev1"), *other = statement_user_acquire(space, "dev2");
    statement_user_charge(user, LIMIT_STATEMENTS_BURST_BYTES + 3 * LIMIT_STATEMENTS_BYTES_PER_S);
    expect_eq(statement_user_credit(other), LIMIT_STATEMENTS_BURST_BYTES);
    statement_user_release(user);
    statement_space_age(space, level, 3000);
    user = statement_user_acquire(space, "dev1");
    expect_eq(statement_user_credit(user), -LIMIT_STATEMENTS_BYTES_PER_S);
    statement_space_age(space, level, 1000000);
    expect_eq(statement_user_credit(user), LIMIT_STATEMENTS_BURST_BYTES);
    statement_space_free(space);
}

Test(statement_space, defaults_suit_small_and_large_file_systems)
{
    expect_eq(statement_space_default_floor(200 * MB), 20 * MB);
    expect_eq(statement_space_default_file_size(200 * MB), 4 * MB);
    expect_eq(statement_space_default_floor(2000000 * MB), 4 * GIB);
    expect_eq(statement_space_default_file_size(2000000 * MB), GIB);
}

Test(statement_space, each_flood_leaves_space_for_the_next_user)
{
    struct statement_space *space = statement_space_new(0);
    struct space_level level = {.free_bytes = 2000000 * MB, .floor_bytes = 4 * GIB};
    expect_gt(flood(space, "user:dev1", &level), 1990000 * MB);
    expect_gt(level.free_bytes, 7 * GIB);
    expect_gt(flood(space, "user:dev2", &level), GIB);
    expect_gt(level.free_bytes, 5 * GIB);
    expect_eq(statement_space_decide(space, NULL, level), SPACE_ADMITTED);
    level.free_bytes = level.floor_bytes - 1;
    expect_eq(statement_space_decide(space, NULL, level), SPACE_BELOW_FLOOR);
    statement_space_free(space);
}

Test(statement_space, usage_is_forgotten_only_while_space_is_sufficient)
{
    struct statement_space *space = statement_space_new(0);
    struct space_level low = {.free_bytes = 45 * MB, .floor_bytes = 20 * MB};
    const struct space_level sufficient = {.free_bytes = 40 * MB, .floor_bytes = 20 * MB};
    int64_t now_ms = 0;
    expect_gt(flood(space, "user:dev1", &low), 12 * MB);
    for (int i = 0; i < 40; i++)
        statement_space_age(space, low, now_ms += LIMIT_STATEMENTS_DECAY_MS);
    expect_eq(flood(space, "user:dev1", &low), 0);
    for (int i = 0; i < 40; i++)
        statement_space_age(space, sufficient, now_ms += LIMIT_STATEMENTS_DECAY_MS);
    expect_gt(flood(space, "user:dev1", &low), 6 * MB);
    statement_space_free(space);
}
