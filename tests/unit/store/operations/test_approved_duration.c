/* Tests approvals that shorten a request. */
#include "tests/unit/store/governed_fixture.h"
#include "tests/unit/store/tasks_fixture.h"
#include "tests/unit/unit.h"

static struct command approval_for(uint64_t number, const char *who, int64_t duration_ms)
{
    struct command command = fixture_about(COMMAND_APPROVE, number, who);
    command.approve.duration_ms = (uint64_t)duration_ms;
    return command;
}

static struct command extension_of(uint64_t old, uint64_t number)
{
    struct command command = {
        .type = COMMAND_REQUEST, .principal = S("user:req1"), .request.grant = fixture_id(number)};
    command.request.terms.extends = fixture_id(old);
    command.request.terms.justification = S("the index takes longer");
    return command;
}

static struct grant expect_durations(const struct store *store, uint64_t number, int64_t approved_ms,
                                     int64_t requested_ms, int64_t deadline_ms)
{
    struct grant grant;
    expect(store_get(store, fixture_id(number), &grant));
    expect_eq(grant.approved_duration_ms, approved_ms);
    expect_eq(grant.requested_duration_ms, requested_ms);
    expect_eq(grant.deadline_ms, deadline_ms);
    return grant;
}

Test(approved_duration, the_grant_expires_after_the_approved_duration)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0);
    fixture_must(store, approval_for(1, "user:app1", 10000), T0 + 500);
    store = tasks_restored(store);
    const struct grant grant = expect_durations(store, 1, 10000, MINUTE_MS, T0 + 10500);
    expect_eq(grant.duration_ms, MINUTE_MS);
    expect_eq(grant.approvals[0].duration_ms, 10000);
    expect_eq(grant.approvals[0].revision, grant.approved_revision);
    tasks_advance(store, T0 + 10499);
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    tasks_advance(store, T0 + 10500);
    expect_eq(fixture_state(store, 1), GRANT_EXPIRED);
    store_free(store);
}

Test(approved_duration, the_shortest_duration_applies_in_any_order)
{
    static const char *const approvers[] = {"user:a1", "user:a2", "user:a3"};
    static const int64_t durations_ms[] = {10000, 30000, 0};
    struct policy_rule rule = governed_rule("quorum", "db/*");
    governed_step(&rule, 3, "");
    for (uint32_t first = 0; first < 3; first++) {
        struct store *store = governed_store(&rule, 1);
        fixture_must(store, fixture_request(1), T0);
        for (uint32_t i = 0; i < 3; i++) {
            fixture_must(store, approval_for(1, approvers[i], durations_ms[(first + i) % 3]), T0 + i);
            store = tasks_restored(store);
        }
        const struct grant grant = expect_durations(store, 1, 10000, MINUTE_MS, T0 + 2 + 10000);
        for (uint32_t i = 0; i < 3; i++)
            expect_eq(grant.approvals[i].duration_ms, durations_ms[(first + i) % 3]);
        store_free(store);
    }
}

Test(approved_duration, an_approver_cannot_lengthen_a_request)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0);
    task_refuses(store, approval_for(1, "user:app1", MINUTE_MS + 1), T0, LAPSE_OUT_OF_RANGE, "can only shorten");
    expect_eq(expect_durations(store, 1, 0, 0, 0).n_approvals, 0);
    fixture_must(store, approval_for(1, "user:app1", MINUTE_MS), T0);
    expect_durations(store, 1, 0, 0, T0 + MINUTE_MS);
    store_free(store);
}

Test(approved_duration, a_requested_deadline_moves_only_to_an_earlier_time)
{
    struct store *store = fixture_store(NULL);
    for (uint64_t number = 1; number <= 2; number++) {
        struct command request = fixture_request(number);
        request.request.terms.duration_ms = 0;
        request.request.terms.deadline_ms = T0 + MINUTE_MS;
        fixture_must(store, request, T0);
    }
    fixture_must(store, approval_for(1, "user:app1", 20000), T0 + 1000);
    fixture_must(store, approval_for(2, "user:app1", 20000), T0 + 50000);
    store = tasks_restored(store);
    expect_durations(store, 1, 20000, MINUTE_MS, T0 + 21000);
    expect_durations(store, 2, 20000, MINUTE_MS, T0 + MINUTE_MS);
    store_free(store);
}

Test(approved_duration, the_duration_of_a_scheduled_grant_counts_from_its_start)
{
    struct store *store = fixture_store(NULL);
    struct command request = fixture_request(1);
    request.request.terms.not_before_ms = T0 + 30000;
    fixture_must(store, request, T0);
    fixture_must(store, approval_for(1, "user:app1", 10000), T0);
    expect_durations(store, 1, 10000, MINUTE_MS, T0 + 40000);
    store_free(store);
}

Test(approved_duration, the_duration_of_an_extension_is_the_additional_time)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0);
    fixture_must(store, approval_for(1, "user:app1", 20000), T0);
    fixture_must(store, extension_of(1, 2), T0);
    expect_eq(expect_durations(store, 2, 0, 0, T0 + 40000).duration_ms, 20000, "the default is the approved duration");
    fixture_must(store, approval_for(2, "user:app1", 5000), T0 + 1000);
    expect_durations(store, 2, 5000, 20000, T0 + 25000);
    /* This extension is approved after the extended grant has expired. */
    struct command late = extension_of(2, 3);
    late.request.terms.deadline_ms = T0 + MINUTE_MS;
    fixture_must(store, late, T0 + 1000);
    fixture_must(store, approval_for(3, "user:app1", 5000), T0 + 40000);
    expect_durations(store, 3, 5000, 35000, T0 + 45000);
    store_free(store);
}

Test(approved_duration, a_task_ends_with_its_shortened_first_grant)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = 60 * MINUTE_MS}, false);
    task_create_grant(store, task_request(1, AGENT, NULL, "mcp/db/ask"), T0);
    fixture_must(store, approval_for(1, "user:app1", 10000), T0);
    store = tasks_restored(store);
    expect_eq(task_numbered(store, 1).deadline_ms, T0 + 10000);
    store_free(store);
}

Test(approved_duration, a_duration_requires_feature_level_7)
{
    struct lapse_error error;
    for (int64_t duration_ms = 0; duration_ms <= 1; duration_ms++) {
        const struct command command = approval_for(1, "user:app1", duration_ms);
        struct buf bytes;
        buf_init(&bytes, LIMIT_COMMAND_BYTES);
        expect(lapse_is_ok(command_encode(&command, &bytes)));
        expect_eq(lapse_is_ok(level_admits(LEVEL_SIXTH, buf_slice(&bytes), &error)), duration_ms == 0);
        buf_free(&bytes);
    }
    expect_not_null(strstr(error.message, "requires feature level 7"), "%s", error.message);
}
