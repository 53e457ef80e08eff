/* Tests a wrong cluster clock. While the time is unverified, no access is allowed. A clock that is ahead runs slower,
 * and durations are preserved. */

#include "base/check.h"
#include "proto/command/levels.h"
#include "store/cluster/cluster_time.h"
#include "store/lookup/cluster_lookup.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

static struct command set_time_command(int64_t time_ms, const char *who)
{
    return (struct command){.type = COMMAND_SET_TIME, .principal = slice_str(who), .set_time.time_ms = time_ms};
}

static void expect_refusal(struct store *store, struct command command, const char *says)
{
    struct store_outcome outcome = fixture_apply(store, command, T0);
    expect_eq(outcome.error.code, LAPSE_FAILED_PRECONDITION);
    expect_not_null(strstr(outcome.error.message, says), "\"%s\" lacks \"%s\"", outcome.error.message, says);
}

static struct store *is_unverified(void)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, (struct command){.type = COMMAND_MARK_TIME_UNVERIFIED}, T0);
    return store;
}

Test(store_cluster_time, no_access_is_granted_while_time_is_unverified)
{
    struct store *store = is_unverified();
    expect_refusal(store, fixture_request(1), "cluster time is unverified");
    expect_refusal(store, (struct command){.type = COMMAND_MARK_TIME_UNVERIFIED}, "already");
    fixture_must(store, set_time_command(T0 + 3600000, ""), T0);
    expect_eq(store_time_ms(store), T0 + 3600000, "it was set forward");
    expect(!store_cluster_time(store)->unverified);
    fixture_must(store, fixture_request(1), T0);
    store_free(store);
}

Test(store_cluster_time, G3_a_time_that_an_operator_verifies_keeps_the_offset_from_before_the_outage)
{
    const struct command record = {.type = COMMAND_RECORD_CLOCK_OFFSET, .record_clock_offset.ahead_ms = 7000};
    for (int by_operator = 0; by_operator < 2; by_operator++) {
        struct store *store = is_unverified();
        fixture_must(store, record, T0);
        fixture_must(store, set_time_command(T0 + 3600000, by_operator ? "user:ops" : ""), T0);
        expect_eq(store_time_ms(store), T0 + 3600000 + (by_operator ? 7000 : 0));
        expect_eq(store_cluster_time(store)->slow_until_ms, 0);
        store_free(store);
    }
}

Test(store_cluster_time, a_clock_that_is_ahead_runs_slower_and_durations_stay_correct)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, set_time_command(T0 - 3600000, "user:ops"), T0);
    expect_eq(store_cluster_time(store)->slow_until_ms, T0 + 3600000);
    expect_eq(store_time_ms(store), T0, "it never goes back");
    /* Cluster time runs at half speed until it is correct, and at full speed afterwards. */
    expect_eq(cluster_time_after(store, T0, 1800000), T0 + 900000);
    expect_eq(cluster_time_after(store, T0, 3 * 3600000), T0 + 2 * 3600000);
    expect_eq(cluster_time_after(store, T0 + 3600000, 1800000), T0 + 3600000 + 1800000);
    store_free(store);
}

Test(store_cluster_time, a_correction_continues_after_the_leader_has_verified_the_time)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, set_time_command(T0 - 3600000, "user:ops"), T0);
    fixture_must(store, (struct command){.type = COMMAND_MARK_TIME_UNVERIFIED}, T0);
    fixture_must(store, set_time_command(T0 + 60000, ""), T0);
    expect_eq(store_cluster_time(store)->slow_until_ms, T0 + 3600000);
    store_free(store);
}

Test(store_cluster_time, a_clock_slowed_by_mistake_returns_to_normal_speed)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, set_time_command(T0 - 3600000, "user:ops"), T0);
    expect_refusal(store, set_time_command(T0 - 3600000, "user:ops"), "already running slower");
    fixture_must(store, set_time_command(T0 - 7200000, "user:ops"), T0);
    expect_eq(store_cluster_time(store)->slow_until_ms, T0 + 7200000, "another difference counts");
    fixture_must(store, set_time_command(T0, "user:ops"), T0);
    expect_eq(store_cluster_time(store)->slow_until_ms, 0);
    expect_eq(cluster_time_after(store, T0, 1800000), T0 + 1800000);
    expect_refusal(store, set_time_command(T0, "user:ops"), "already correct");
    store_free(store);
}

/* If cluster time could be set close to the maximum, deadlines would overflow, and no node could read the data written
 * afterwards. */
Test(store_cluster_time, the_time_is_never_set_so_late_that_deadlines_overflow)
{
    struct store *store = is_unverified();
    expect_eq(fixture_apply(store, set_time_command(CLUSTER_TIME_MS_MAX + 1, "user:ops"), T0).error.code,
              LAPSE_OUT_OF_RANGE);
    expect(store_cluster_time(store)->unverified);
    expect_eq(store_time_ms(store), T0);
    fixture_must(store, set_time_command(CLUSTER_TIME_MS_MAX, "user:ops"), T0);
    expect_eq(store_time_ms(store), CLUSTER_TIME_MS_MAX);
    fixture_must(store, set_time_command(1, "user:ops"), T0);
    expect_eq(store_cluster_time(store)->slow_until_ms, CLUSTER_TIME_MS_MAX, "it can be read back");
    store_free(store);
}

Test(store_cluster_time, a_verified_time_is_never_set_forward)
{
    struct store *store = fixture_store(NULL);
    expect_refusal(store, set_time_command(T0 + 3600000, "user:ops"), "3600 s behind");
    expect_refusal(store, set_time_command(T0 + 1000, "user:ops"), "already correct");
    expect_refusal(store, set_time_command(T0 - 3600000, ""), "already verified");
    expect_eq(fixture_apply(store, set_time_command(T0 - 3600000, "user:req"), T0).error.code, LAPSE_PERMISSION_DENIED);
    expect_eq(store_time_ms(store), T0);
    store_free(store);
}
