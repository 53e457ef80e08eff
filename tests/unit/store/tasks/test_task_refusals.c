/* Tests a task after a refusal. The task records the refusal, and requests that could bypass it need manual
 * approval. */
#include <stdio.h>

#include "proto/grant/lock.h"
#include "store/tasks/limits.h"
#include "tests/unit/store/tasks_fixture.h"
#include "tests/unit/unit.h"

static struct store *store_with_task(bool purposes)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS, .helpers = 2}, purposes);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/work/*"), T0);
    fixture_must(store, task_delegate(2, 1, AGENT, HELPER), T0);
    return store;
}

static void expect_held(struct store *store, struct command command, const char *why)
{
    char reason[LIMIT_TASK_MANUAL_APPROVAL_REASON + 1];
    const struct grant grant = task_create_grant(store, command, T0);
    expect(grant.state == GRANT_PENDING && grant.needs_manual_approval && !grant.automatic && !grant.self_approval);
    expect(slice_to_cstr(grant.manual_approval_reason, reason, sizeof reason));
    expect_not_null(strstr(reason, why), "\"%s\" lacks \"%s\"", reason, why);
}

static uint32_t events_of_refused(struct store *store, struct command command)
{
    struct store_outcome foreseen;
    const struct store_digest before = store_digest(store);
    bool would = store_would_change(store, &command, T0, &foreseen);
    const struct store_digest after = store_digest(store);
    const uint32_t n = task_refuses(store, command, T0, LAPSE_PERMISSION_DENIED, "").n_events;
    expect(would == (n > 0) && memcmp(&before, &after, sizeof before) == 0);
    return n;
}

Test(store_task_refusals, a_refusal_enters_the_log_once_and_only_within_a_task)
{
    struct store *store = store_with_task(false);
    expect_eq(events_of_refused(store, task_request(3, "spiffe://a/other", NULL, "mcp/db/drop")), 0);
    expect_eq(events_of_refused(store, task_request(3, AGENT, NULL, "mcp/db/drop")), 1);
    expect_eq(events_of_refused(store, task_request(3, AGENT, NULL, "mcp/db/drop")), 0);
    expect_eq(events_of_refused(store, task_request(3, HELPER, NULL, "mcp/db/drop")), 1);
    const struct task task = task_numbered(store, 1);
    expect(task.refused == 2 && task.requests == 1 && slice_equal(task.refusals[1].subject, S(HELPER)));
    expect(slice_equal(task.refusals[0].reason, S("policy p, rule drop denies this request")));
    points_finish(store);
}

Test(store_task_refusals, without_purposes_every_later_request_needs_manual_approval)
{
    struct store *store = store_with_task(false);
    expect_eq(task_create_grant(store, task_request(3, AGENT, NULL, "mcp/db/read"), T0).state, GRANT_ACTIVE);
    events_of_refused(store, task_request(4, AGENT, NULL, "mcp/db/drop"));
    store = tasks_restored(store);
    expect_held(store, task_request(4, HELPER, NULL, "mcp/db/wipe"), "mcp/db/drop was refused");
    expect_held(store, task_request(5, AGENT, NULL, "db/a"), "may serve the same purpose");
    expect_eq(task_create_grant(store, task_request(6, "spiffe://a/other", NULL, "mcp/db/wipe"), T0).state,
              GRANT_ACTIVE);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 5, "user:app1"), T0);
    expect_eq(fixture_state(store, 5), GRANT_ACTIVE);
    expect_held(store, task_request(7, AGENT, NULL, "mcp/db/wipe"), "mcp/db/drop was refused");
    points_finish(store);
}

Test(store_task_refusals, with_purposes_only_requests_for_another_purpose_pass)
{
    struct store *store = store_with_task(true);
    events_of_refused(store, task_request(3, AGENT, NULL, "mcp/db/drop"));
    expect_eq(task_create_grant(store, task_request(3, AGENT, NULL, "mcp/db/read"), T0).state, GRANT_ACTIVE);
    expect_held(store, task_request(4, HELPER, NULL, "mcp/db/wipe"), "same purpose");
    expect_held(store, task_request(5, AGENT, NULL, "db/a"), "same purpose");
    events_of_refused(store, task_request(6, AGENT, NULL, "unknown/tool"));
    expect_held(store, task_request(6, AGENT, NULL, "mcp/db/read"), "unknown/tool was refused");
    points_finish(store);
}

Test(store_task_refusals, after_a_denial_another_reason_or_helper_needs_approval_and_names_the_denier)
{
    struct store *store = store_with_task(true);
    struct command again = task_request(4, AGENT, NULL, "mcp/db/ask");
    again.request.terms.justification = S("it is urgent");
    expect(!task_create_grant(store, task_request(3, AGENT, NULL, "mcp/db/ask"), T0).needs_manual_approval);
    fixture_must(store, fixture_about(COMMAND_DENY, 3, "user:app1"), T0);
    expect_held(store, again, "by user:app1, and this request asks for it again");
    expect_held(store, task_request(5, AGENT, HELPER2, "mcp/db/ask"),
                "by user:app1, and this request asks for it again");

    fixture_must(store, give_roles("spiffe://a/*", ROLE_REQUESTER | ROLE_APPROVER), T0);
    task_refuses(store, fixture_about(COMMAND_APPROVE, 4, AGENT), T0, LAPSE_PERMISSION_DENIED, "another approver");
    task_refuses(store, fixture_about(COMMAND_APPROVE, 4, HELPER), T0, LAPSE_PERMISSION_DENIED, "the same task");
    points_finish(store);
}

Test(store_task_refusals, access_revoked_by_an_outsider_is_not_granted_again_automatically)
{
    struct store *store = store_with_task(true);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 2, AGENT), T0);
    expect_eq(task_create_grant(store, task_request(3, AGENT, NULL, "mcp/db/read"), T0).state, GRANT_ACTIVE);
    const uint64_t barrier = fixture_must(store, fixture_about(COMMAND_REVOKE, 3, "user:ops"), T0).revision;
    expect_eq(points_barrier(store, barrier).grants, 1);
    expect_held(store, task_request(4, AGENT, NULL, "mcp/db/read"), "by user:ops");
    points_finish(store);
}

Test(store_task_refusals, a_lock_on_the_resource_counts_and_a_wrong_time_does_not)
{
    struct store *store = store_with_task(false);
    struct command late = task_request(3, AGENT, NULL, "db/a");
    struct buf bytes;
    late.request.terms.pending_until_ms = T0 - 1;
    expect_eq(task_refuses(store, late, T0, LAPSE_OUT_OF_RANGE, "in the past").n_events, 0);
    buf_init(&bytes, 1024);
    expect(lapse_is_ok(
        lock_encode(&(struct lock){.kind = LOCK_RESOURCE, .target = S("db/a"), .reason = S("no")}, &bytes)));
    fixture_must(
        store, (struct command){.type = COMMAND_LOCK, .principal = S("user:ops"), .lock.lock = buf_slice(&bytes)}, T0);
    task_refuses(store, task_request(3, AGENT, NULL, "db/a"), T0, LAPSE_FAILED_PRECONDITION, "locked");
    expect_held(store, task_request(3, AGENT, NULL, "db/b"), "db/a was refused");
    buf_free(&bytes);
    points_finish(store);
}

Test(store_task_refusals, G8_a_flood_of_refusals_is_limited_and_evicts_none)
{
    struct store *store = store_with_task(true);
    char name[32];
    uint32_t events = events_of_refused(store, task_request(3, AGENT, NULL, "mcp/db/drop"));
    for (uint32_t i = 0; i < 3 * LIMIT_TASK_REFUSALS_RECORDED; i++) {
        (void)snprintf(name, sizeof name, "unknown/%u", i);
        events += events_of_refused(store, task_request(3, AGENT, NULL, name));
        if (i == LIMIT_TASK_REFUSALS)
            expect_held(store, task_request(4, AGENT, NULL, "mcp/db/wipe"), "many requests were refused");
    }
    expect_eq(events, LIMIT_TASK_REFUSALS_RECORDED);
    points_finish(store);
}
