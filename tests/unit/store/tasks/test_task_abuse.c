/* Tests attempts to abuse tasks by a greedy AI agent or an unrelated principal. */
#include <stdio.h>

#include "proto/policy/limits.h"
#include "store/limits.h"
#include "store/tasks/limits.h"
#include "store/tasks/tasks.h"
#include "tests/unit/store/tasks_fixture.h"
#include "tests/unit/unit.h"

#define OTHER "spiffe://a/other"

static const struct task_budget wide = {.time_ms = 10 * MINUTE_MS, .helpers = LIMIT_TASK_HELPERS};

Test(store_task_abuse, an_unapproved_task_grants_nothing)
{
    struct store *store = tasks_store(wide, false);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/db/ask"), T0);
    task_refuses(store, task_request(2, AGENT, NULL, "mcp/db/inner"), T0, LAPSE_FAILED_PRECONDITION, "is not approved");
    fixture_must(store, fixture_about(COMMAND_CANCEL, 1, AGENT), T0);
    task_refuses(store, task_request(3, AGENT, NULL, "db/a"), T0, LAPSE_FAILED_PRECONDITION, "is not approved");
    expect(task_create_grant(store, task_request(4, AGENT, NULL, "mcp/work/a"), T0).needs_manual_approval,
           "it would start the other rule's budget");
    expect(!task_create_grant(store, task_request(5, AGENT, NULL, "mcp/db/ask"), T0).needs_manual_approval);
    expect_eq(task_numbered(store, 1).approved_ms, 0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 5, "user:app1"), T0);
    expect_eq(task_create_grant(store, task_request(6, AGENT, NULL, "mcp/db/inner"), T0).state, GRANT_ACTIVE);
    points_finish(store);
}

Test(store_task_abuse, a_refusal_of_an_outsider_does_not_affect_the_task)
{
    struct store *store = tasks_store(wide, false);
    struct command below = task_delegate(2, 1, OTHER, AGENT);
    below.request.terms.policy = S("none");
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/work/*"), T0);
    expect_eq(task_refuses(store, below, T0, LAPSE_PERMISSION_DENIED, "").n_events, 0);
    expect_eq(task_create_grant(store, task_request(3, AGENT, NULL, "db/a"), T0).state, GRANT_ACTIVE);
    points_finish(store);
}

Test(store_task_abuse, an_unapproved_request_adds_no_helper)
{
    struct store *store = tasks_store(wide, false);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/work/a"), T0);
    fixture_must(store, task_request(2, AGENT, HELPER, "mcp/db/ask"), T0);
    fixture_must(store, task_request(3, AGENT, HELPER2, "mcp/db/ask"), T0);
    fixture_must(store, task_request(4, "user:req1", OTHER, "mcp/db/ask"), T0);
    fixture_must(store = tasks_restored(store), fixture_about(COMMAND_APPROVE, 3, "user:app1"), T0);
    const struct grant approved = task_create_grant(store, task_request(5, HELPER2, NULL, "db/a"), T0);
    expect(task_has(&approved, 1));
    expect(grant_id_is_zero(task_create_grant(store, task_request(6, HELPER, NULL, "db/a"), T0).task_id));

    fixture_must(store, fixture_about(COMMAND_COMPLETE, 1, AGENT), T0);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 4, "user:req1"), T0);
    expect_eq(task_create_grant(store, task_request(7, HELPER, NULL, "mcp/work/a"), T0).state, GRANT_ACTIVE,
              "no pause");
    expect_eq(task_create_grant(store, task_request(8, OTHER, NULL, "mcp/work/a"), T0).state, GRANT_ACTIVE, "no pause");
    tasks_advance(store, T0 + 3 * HOUR_MS);
    expect(store_object_at(store, OBJECT_TASK_CARRIED, 0) == NULL);
    points_finish(store);
}

Test(store_task_abuse, an_older_task_does_not_take_an_ai_agent_out_of_its_own)
{
    struct store *store = tasks_store(wide, false);
    fixture_must(store, task_request(1, OTHER, NULL, "mcp/work/a"), T0);
    fixture_must(store, task_request(2, AGENT, NULL, "mcp/work/a"), T0);
    fixture_must(store, task_request(3, OTHER, AGENT, "db/a"), T0);
    const struct grant grant = task_create_grant(store, task_request(4, AGENT, NULL, "db/b"), T0);
    expect(task_has(&grant, 2));
    points_finish(store);
}

Test(store_task_abuse, an_operator_who_was_made_a_helper_still_revokes_from_outside)
{
    struct store *store = tasks_store(wide, false);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/work/a"), T0);
    fixture_must(store, task_request(2, AGENT, "user:ops", "db/a"), T0);
    fixture_must(store, task_request(3, AGENT, NULL, "mcp/db/wipe"), T0);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 3, "user:ops"), T0);
    expect(task_create_grant(store, task_request(4, AGENT, NULL, "mcp/db/wipe"), T0).needs_manual_approval);
    points_finish(store);
}

/* Returns a store in which AGENT obtained grant 1 before its rule had a budget. */
static struct store *with_grant_from_outside(void)
{
    struct store *store = tasks_store(wide, false);
    struct policy_rule rule;
    struct policy policy = fixture_open_policy(&rule);
    struct slice all = S("*");
    struct command outside = task_request(1, AGENT, NULL, "mcp/work/*");
    rule.requesters.items = &all, rule.automatic = true, rule.delegation_depth = 1;
    outside.request.terms.policy = policy.name = S("q");
    fixture_must(store, fixture_applying(&policy), T0);
    fixture_must(store, outside, T0);
    rule.budget = wide;
    fixture_must(store, fixture_applying(&policy), T0);
    return store;
}

Test(store_task_abuse, G5_an_extension_starts_no_task_that_would_leave_the_extended_grant_active)
{
    struct store *store = with_grant_from_outside();
    struct command extension = {.type = COMMAND_REQUEST, .principal = S(AGENT), .request.grant = fixture_id(2)};
    extension.request.terms = (struct grant){.extends = fixture_id(1), .justification = S("more")};
    task_refuses(store, extension, T0 + 1, LAPSE_FAILED_PRECONDITION, "request a new one");
    points_finish(store);
}

/* Expects that two barriers have completed at one revision, and that the task's barrier was the first. That order
 * determines which barrier is evicted first. */
static void expect_task_barrier_first(const struct store *store)
{
    const struct barriers *barriers = &store->barriers;
    expect_eq(barriers->completed.n, 2);
    const uint32_t first = barriers->completed.oldest, second = barriers->completed.newest;
    expect_eq(u48_get(barrier_at(barriers, first)->id), task_numbered(store, 2).barrier_id);
    expect_eq(u48_get(receipt_list_of(barriers, first)->done_revision),
              u48_get(receipt_list_of(barriers, second)->done_revision));
}

Test(store_task_abuse, a_snapshot_is_valid_after_a_revocation_has_ended_a_task_that_no_point_enforces)
{
    struct store *store = with_grant_from_outside();
    fixture_must(store, task_delegate(2, 1, AGENT, HELPER), T0);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0);
    expect_task_barrier_first(store);
    store = tasks_restored(store);
    expect_task_barrier_first(store);
    points_finish(store);
}

Test(store_task_abuse, G5_the_id_of_a_task_names_no_barrier_while_its_grants_are_active)
{
    struct store *store = tasks_store(wide, false);
    struct barrier barrier;
    struct command root = task_request(2, AGENT, NULL, "mcp/work/a");
    root.request.terms.max_uses = 1;
    fixture_must(store, root, T0);
    fixture_must(store, task_request(3, AGENT, HELPER, "db/a"), T0);
    fixture_must(store, task_delegate(4, 2, AGENT, HELPER), T0);
    fixture_must(store, task_use(2, 1), T0); /* The task's root grant ends with a barrier, but the task continues. */
    expect(fixture_state(store, 4) == GRANT_REVOKED && fixture_state(store, 3) == GRANT_ACTIVE);
    expect_not(store_barrier_of(store, fixture_id(2), &barrier));
    fixture_must(store, fixture_about(COMMAND_REVOKE, 2, "user:ops"), T0);
    expect(store_barrier_of(store, fixture_id(2), &barrier) && barrier.id == task_numbered(store, 2).barrier_id);
    points_finish(store);
}

Test(store_task_abuse, one_requester_cannot_use_the_helper_quota_of_others)
{
    struct store *store = tasks_store(wide, false);
    char name[32];
    for (uint32_t i = 1; i <= LIMIT_TASKS_FEW; i++)
        fixture_must(store, task_request(i, "user:req1", OTHER, "mcp/work/a"), T0);
    fixture_must(store, task_request(100, "user:req2", AGENT, "mcp/work/a"), T0);
    for (uint32_t i = 0; i < LIMIT_TASK_MEMBERS / 2; i++) { /* A shortcut for 256 tasks with 256 helpers each. */
        (void)snprintf(name, sizeof name, "spiffe://a/x%06u", i);
        tasks_put_member(store, fixture_id(LIMIT_TASKS_FEW), slice_str(name), true);
    }
    task_refuses(store, task_request(101, OTHER, HELPER, "db/a"), T0, LAPSE_RESOURCE_EXHAUSTED,
                 "cannot have another helper");
    fixture_must(store, task_request(102, AGENT, HELPER2, "db/a"), T0);
    store_free(store);
}
