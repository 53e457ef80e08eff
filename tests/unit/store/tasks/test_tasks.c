/* Tests tasks: which grants belong to one, that they share its budget, that the budget cannot be reset, and how tasks
 * end. */
#include <stdio.h>

#include "proto/policy/limits.h"
#include "store/limits.h"
#include "store/tasks/limits.h"
#include "tests/unit/store/shares_fixture.h"
#include "tests/unit/store/tasks_fixture.h"
#include "tests/unit/unit.h"

static const struct task_budget wide = {.time_ms = 10 * MINUTE_MS, .helpers = LIMIT_TASK_HELPERS};

/* Returns a store in which AGENT has started task 1 with a grant on all of mcp/work. */
static struct store *store_with_task(struct task_budget budget)
{
    struct store *store = tasks_store(budget, false);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/work/*"), T0);
    return store;
}

static struct command by_login(struct command command, uint8_t number)
{
    command.login = key(number);
    return command;
}

static void log_agent_in(struct store *store, uint8_t number, int64_t time_ms)
{
    struct login login = login_of(AGENT, number, NULL);
    login.token = key(number);
    fixture_must(store, issuer_command(COMMAND_LOG_IN, login), time_ms);
}

/* --- membership --------------------------------------------------------------------------------------------------- */

Test(store_tasks, a_rule_with_a_budget_starts_a_task_and_the_task_string_has_no_effect)
{
    struct store *store = tasks_store(wide, false);
    struct command plain = task_request(1, AGENT, NULL, "db/a"), first = task_request(2, AGENT, NULL, "mcp/work/a"),
                   other = task_request(3, HELPER, NULL, "db/a");
    struct event_log emitted = {0};
    plain.request.terms.task = first.request.terms.task = other.request.terms.task = S("clean up");
    expect(grant_id_is_zero(task_create_grant(store, plain, T0).task_id));
    fixture_apply_logged(store, first, T0, &emitted);
    expect(emitted.n == 4 && emitted.types[0] == STORE_EVENT_TASK_STARTED);
    const struct grant root = fixture_get(store, 2);
    const struct task task = task_numbered(store, 2);
    expect(task_has(&root, 2) && root.task_root && slice_equal(task.agent, S(AGENT)));
    expect(slice_equal(task.description, S("clean up")) && task.deadline_ms == T0 + wide.time_ms);
    expect(grant_id_is_zero(task_create_grant(store, other, T0).task_id));
    points_finish(store);
}

Test(store_tasks, derived_grants_and_new_requests_of_agent_and_helpers_belong_to_the_task)
{
    struct store *store = store_with_task(wide);
    const struct command commands[] = {task_delegate(2, 1, AGENT, HELPER), task_request(3, AGENT, NULL, "db/a"),
                                       task_request(4, HELPER, NULL, "mcp/work/b"),
                                       task_request(5, HELPER, HELPER2, "db/b"),
                                       task_request(6, HELPER2, NULL, "mcp/db/inner")};
    for (size_t i = 0; i < 5; i++) {
        const struct grant grant = task_create_grant(store = tasks_restored(store), commands[i], T0);
        expect(task_has(&grant, 1) && !grant.task_root && grant.state == GRANT_ACTIVE);
    }
    const struct task task = task_numbered(store, 1);
    expect(task.requests == 5 && task.helpers == 2 && store_object_at(store, OBJECT_TASK, 1) == NULL);
    task_refuses(store, task_request(7, "spiffe://a/other", NULL, "mcp/db/inner"), T0, LAPSE_FAILED_PRECONDITION,
                 "only within a task");
    points_finish(store);
}

Test(store_tasks, a_principal_that_delegates_an_outside_grant_is_the_agent_of_one_task)
{
    struct store *store = tasks_store(wide, false);
    struct policy_rule rule;
    struct policy policy = fixture_open_policy(&rule);
    struct slice all = S("*");
    struct command outside = task_request(1, AGENT, NULL, "mcp/work/*");
    rule.requesters.items = &all, rule.automatic = true, rule.delegation_depth = 1;
    outside.request.terms.policy = policy.name = S("q");
    fixture_must(store, fixture_applying(&policy), T0);
    expect(grant_id_is_zero(task_create_grant(store, outside, T0).task_id));
    fixture_must(store, task_delegate(2, 1, AGENT, HELPER), T0);
    const struct grant second = task_create_grant(store, task_delegate(3, 1, AGENT, HELPER2), T0);
    expect(task_has(&second, 2) && task_numbered(store, 2).helpers == 2);
    points_finish(store);
}

Test(store_tasks, a_member_of_several_tasks_names_one_and_outsiders_cannot)
{
    struct store *store = tasks_store(wide, false);
    fixture_must(store, task_request(1, "user:req1", AGENT, "mcp/work/*"), T0);
    fixture_must(store, task_request(2, "user:req1", AGENT, "mcp/work/*"), T0);
    struct grant grant = task_create_grant(store, task_request(3, AGENT, NULL, "db/a"), T0);
    expect(task_has(&grant, 1), "the oldest task applies, so no caller can pull an AI agent out of its task");
    struct command named = task_request(4, AGENT, NULL, "db/a"), outsider = task_request(5, HELPER, NULL, "db/a"),
                   across = task_delegate(5, 1, AGENT, NULL);
    named.request.terms.task_id = outsider.request.terms.task_id = across.request.terms.task_id = fixture_id(2);
    grant = task_create_grant(store, named, T0);
    expect(task_has(&grant, 2));
    task_refuses(store, outsider, T0, LAPSE_PERMISSION_DENIED, "has no task with that ID");
    task_refuses(store, across, T0, LAPSE_PERMISSION_DENIED, "another task");
    points_finish(store);
}

Test(store_tasks, a_request_of_a_person_joins_a_task_only_under_rules_for_tasks)
{
    struct store *store = tasks_store(wide, false);
    fixture_must(store, task_request(1, "user:req1", NULL, "mcp/work/a"), T0);
    const struct grant tool = task_create_grant(store, task_request(2, "user:req1", NULL, "mcp/work/b"), T0);
    expect(task_has(&tool, 1));
    expect(grant_id_is_zero(task_create_grant(store, task_request(3, "user:req1", NULL, "db/a"), T0).task_id));
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0);
    expect(fixture_state(store, 2) == GRANT_REVOKED && fixture_state(store, 3) == GRANT_ACTIVE);
    expect_eq(task_create_grant(store, task_request(4, "user:req1", NULL, "db/b"), T0).state, GRANT_ACTIVE);
    expect(task_create_grant(store, task_request(5, "user:req1", NULL, "mcp/work/a"), T0).needs_manual_approval);
    points_finish(store);
}

/* --- the budget --------------------------------------------------------------------------------------------------- */

Test(store_tasks, uses_count_over_all_grants_and_shares_count_when_they_are_taken)
{
    struct store *store = store_with_task((struct task_budget){.time_ms = MINUTE_MS, .uses = 10, .helpers = 2});
    expect_eq(task_create_grant(store, task_delegate(2, 1, AGENT, HELPER), T0).max_uses, 10);
    expect_eq(task_create_grant(store, task_request(3, HELPER, HELPER2, "db/a"), T0).max_uses, 10);
    fixture_must(store, task_use(1, 1), T0);
    fixture_must(store, task_use(2, 8), T0);
    task_refuses(store = tasks_restored(store), task_use(3, 8), T0, LAPSE_FAILED_PRECONDITION, "budget of 10 uses");
    const struct grant_query query = {.subject = S(HELPER2), .resource = S("db/a"), .action = S("read")};
    struct grant grant;
    bool found;
    expect_eq(store_check(store, &query, T0, &grant, &found), GRANT_ALLOWS);
    fixture_must(store, task_use(3, 1), T0);
    expect_eq(store_check(store, &query, T0, &grant, &found), GRANT_USED_UP);
    for (uint64_t i = 1; i <= 3; i++) {
        task_refuses(store, task_use(i, 1), T0, LAPSE_FAILED_PRECONDITION, "budget of 10 uses");
        expect_eq(fixture_state(store, i), GRANT_ACTIVE, "active grants stay active");
    }
    task_refuses(store, task_request(4, HELPER, NULL, "mcp/work/b"), T0, LAPSE_RESOURCE_EXHAUSTED, "budget of 10 uses");
    points_finish(store);
}

Test(store_tasks, helpers_and_requests_count_over_all_generations)
{
    struct store *store = store_with_task((struct task_budget){.time_ms = MINUTE_MS, .helpers = 1, .requests = 3});
    fixture_must(store, task_delegate(2, 1, AGENT, HELPER), T0);
    task_refuses(store, task_delegate(3, 2, HELPER, HELPER2), T0, LAPSE_RESOURCE_EXHAUSTED, "budget of 1 helper,");
    fixture_must(store, task_delegate(3, 1, AGENT, HELPER), T0);
    fixture_must(store, task_request(4, HELPER, NULL, "db/a"), T0);
    fixture_must(store, fixture_about(COMMAND_COMPLETE, 4, HELPER), T0);
    task_refuses(store, task_request(5, AGENT, NULL, "mcp/work/b"), T0, LAPSE_RESOURCE_EXHAUSTED,
                 "budget of 3 requests");
    points_finish(store);

    store = store_with_task((struct task_budget){.time_ms = MINUTE_MS});
    task_refuses(store, task_delegate(2, 1, AGENT, HELPER), T0, LAPSE_RESOURCE_EXHAUSTED, "budget of 0 helpers");
    points_finish(store);
}

Test(store_tasks, G3_no_grant_and_no_extension_outlasts_the_time_of_its_task)
{
    const int64_t end_ms = T0 + 90000;
    struct store *store = store_with_task((struct task_budget){.time_ms = 90000});
    struct command extension = {.type = COMMAND_REQUEST, .principal = S(AGENT), .request.grant = fixture_id(2)};
    extension.request.terms = (struct grant){.extends = fixture_id(1), .justification = S("more")};
    const struct grant longer = task_create_grant(store, extension, T0 + 1);
    expect(longer.deadline_ms == end_ms && task_has(&longer, 1) && longer.task_root);
    extension.request.grant = fixture_id(3), extension.request.terms.extends = fixture_id(2);
    task_refuses(store, extension, T0 + 2, LAPSE_FAILED_PRECONDITION, "the task expires before");

    tasks_advance(store, T0 + 70000);
    expect_eq(fixture_state(store, 1), GRANT_EXPIRED, "the task outlives its first grant");
    expect_eq(task_create_grant(store, task_request(3, AGENT, NULL, "db/a"), T0 + 70000).deadline_ms, end_ms);
    fixture_must(store, task_request(4, AGENT, NULL, "mcp/db/ask"), T0 + 70000);
    task_refuses(store, fixture_about(COMMAND_APPROVE, 4, "user:app1"), end_ms, LAPSE_FAILED_PRECONDITION,
                 "has expired");
    tasks_advance(store, end_ms);
    expect(fixture_state(store, 3) == GRANT_EXPIRED && fixture_state(store, 4) == GRANT_CANCELLED);
    expect(task_numbered(store, 1).state == TASK_EXPIRED && task_numbered(store, 1).ended_ms == end_ms);
    points_finish(store);
}

Test(store_tasks, the_duration_of_a_task_counts_from_the_first_decision)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = 30000}, false);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/db/ask"), T0);
    tasks_advance(store, T0 + HOUR_MS);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0 + HOUR_MS);
    expect_eq(fixture_get(store, 1).deadline_ms, T0 + HOUR_MS + 30000);
    expect_eq(task_numbered(store, 1).deadline_ms, T0 + HOUR_MS + 30000);
    points_finish(store);
}

/* --- no fresh budget ---------------------------------------------------------------------------------------------- */

Test(store_tasks, a_new_login_is_in_the_same_task)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = MINUTE_MS, .requests = 1}, false);
    log_agent_in(store, 1, T0);
    fixture_must(store, by_login(task_request(1, AGENT, NULL, "mcp/work/a"), 1), T0);
    fixture_must(store, by_login(task_request(2, AGENT, NULL, "mcp/work/b"), 1), T0);
    log_agent_in(store, 2, T0 + 1);
    task_refuses(store, by_login(task_request(3, AGENT, NULL, "mcp/work/c"), 2), T0 + 1, LAPSE_RESOURCE_EXHAUSTED,
                 "budget of 1 request,");
    points_finish(store);
}

Test(store_tasks, after_completing_a_task_the_next_one_needs_an_approver)
{
    struct store *store = tasks_store(wide, false);
    log_agent_in(store, 1, T0);
    fixture_must(store, by_login(task_request(1, AGENT, NULL, "mcp/work/*"), 1), T0);
    fixture_must(store, task_delegate(2, 1, AGENT, HELPER), T0);
    fixture_must(store, fixture_about(COMMAND_COMPLETE, 1, AGENT), T0 + 1);
    expect(fixture_state(store, 1) == GRANT_COMPLETED && fixture_state(store, 2) == GRANT_REVOKED);
    log_agent_in(store = tasks_restored(store), 2, T0 + 2);
    const struct command refused[] = {by_login(task_request(3, AGENT, NULL, "mcp/work/a"), 1),
                                      by_login(task_request(3, AGENT, NULL, "db/a"), 2),
                                      task_request(3, HELPER, NULL, "mcp/work/a")};
    for (size_t i = 0; i < 3; i++)
        task_refuses(store, refused[i], T0 + 2, LAPSE_FAILED_PRECONDITION, "was completed");

    const struct grant next = task_create_grant(store, by_login(task_request(3, AGENT, NULL, "mcp/work/a"), 2), T0 + 2);
    expect(next.state == GRANT_PENDING && next.needs_manual_approval && next.manual_approval_reason.len > 0 &&
           task_has(&next, 3));
    fixture_must(store, fixture_about(COMMAND_CANCEL, 3, AGENT), T0 + 2);
    expect(task_create_grant(store, task_request(4, AGENT, NULL, "mcp/work/b"), T0 + 2).needs_manual_approval,
           "the new task is no way around");
    fixture_must(store, fixture_about(COMMAND_APPROVE, 4, "user:app1"), T0 + 3);
    expect_eq(task_create_grant(store, task_request(5, AGENT, NULL, "db/b"), T0 + 3).state, GRANT_ACTIVE);
    points_finish(store);
}

Test(store_tasks, after_the_pause_the_next_task_starts_automatically_and_state_is_pruned_later)
{
    struct store *store = store_with_task((struct task_budget){.time_ms = MINUTE_MS, .helpers = 1, .pause_ms = 5000});
    fixture_must(store, task_delegate(2, 1, AGENT, HELPER), T0);
    tasks_advance(store, T0 + MINUTE_MS + 4999);
    task_refuses(store, task_request(3, HELPER, NULL, "db/a"), T0 + MINUTE_MS + 4999, LAPSE_FAILED_PRECONDITION,
                 "has expired");
    const struct grant next =
        task_create_grant(store, task_request(3, AGENT, NULL, "mcp/work/a"), T0 + MINUTE_MS + 5000);
    expect(next.state == GRANT_ACTIVE && task_has(&next, 3));
    tasks_advance(store, T0 + HOUR_MS);
    expect_eq(task_numbered(store = tasks_restored(store), 1).state, TASK_EXPIRED);
    tasks_advance(store, T0 + 2 * HOUR_MS);
    for (int kind = OBJECT_TASK; kind <= OBJECT_TASK_CARRIED; kind++)
        expect(store_object_at(store, (enum object_kind)kind, 0) == NULL);
    points_finish(store);
}

/* --- ending a task ------------------------------------------------------------------------------------------------ */

Test(store_tasks, G5_one_command_revokes_the_maximum_number_of_grants_under_one_barrier)
{
    struct store *store = store_with_task(wide);
    struct barrier barrier;
    char helper[32];
    struct command points[] = {fixture_register("gateway", 1, "mcp/work/*"), fixture_register("other", 2, "mcp/db/*"),
                               fixture_register("database", 3, "db/*")};
    for (size_t i = 0; i < 3; i++) {
        fixture_must(store, points[i], T0);
    }
    fixture_must(store, task_request(2, AGENT, NULL, "mcp/db/ask"), T0);
    for (uint32_t i = 3; i <= LIMIT_TASK_GRANTS; i++) {
        (void)snprintf(helper, sizeof helper, "spiffe://a/h%u", i % 50);
        fixture_must(store, i % 2 ? task_delegate(i, 1, AGENT, helper) : task_request(i, AGENT, helper, "mcp/db/read"),
                     T0);
    }
    task_refuses(store, task_request(5000, AGENT, NULL, "mcp/db/read"), T0, LAPSE_RESOURCE_EXHAUSTED, "live grants");
    fixture_must(store, task_request(5000, "spiffe://a/other", NULL, "mcp/work/a"), T0);

    store = tasks_restored(store);
    const uint64_t id = fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0 + 1).revision;
    for (uint32_t i = 1; i <= LIMIT_TASK_GRANTS; i++)
        expect_eq(fixture_state(store, i), i == 2 ? GRANT_CANCELLED : GRANT_REVOKED);
    expect_eq(fixture_state(store, 5000), GRANT_ACTIVE);
    expect(store_barriers_open(store) == 1 && task_numbered(store, 1).barrier_id == id);
    expect(store_barrier_of(store, fixture_id(1), &barrier) && barrier.id == id);
    expect(barrier.grants == LIMIT_TASK_GRANTS && barrier.points == 2 && barrier.revision == store_revision(store));
    points_finish(store);
}

Test(store_tasks, an_ended_task_accepts_no_requests)
{
    struct store *store = store_with_task(wide);
    struct command named = task_request(3, AGENT, NULL, "mcp/work/a");
    named.request.terms.task_id = fixture_id(1);
    fixture_must(store, task_delegate(2, 1, AGENT, HELPER), T0);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0);
    const struct command commands[] = {named, task_delegate(3, 2, HELPER, NULL), task_request(3, HELPER, NULL, "db/a"),
                                       fixture_about(COMMAND_REVOKE, 1, "user:ops")};
    for (size_t i = 0; i < 4; i++)
        expect_eq(task_refuses(store, commands[i], T0, LAPSE_FAILED_PRECONDITION, "was revoked").n_events, 0);
    points_finish(store);
}

Test(store_tasks, authorized_callers_can_end_a_task_by_id_after_its_first_grant_is_dropped)
{
    const int64_t later_ms = T0 + 3 * HOUR_MS;
    struct store *store = tasks_store((struct task_budget){.time_ms = 4 * HOUR_MS, .helpers = 1}, false);
    fixture_must(store, task_request(1, "user:req1", AGENT, "mcp/work/a"), T0);
    tasks_advance(store, T0 + MINUTE_MS);
    tasks_advance(store, later_ms);
    expect_eq(fixture_state(store, 1), 0);
    fixture_must(store, task_request(2, AGENT, HELPER, "db/a"), later_ms);
    task_refuses(store, fixture_about(COMMAND_REVOKE, 1, HELPER), later_ms, LAPSE_PERMISSION_DENIED, "may not");
    task_refuses(store, fixture_about(COMMAND_REVOKE, 1, "user:req2"), later_ms, LAPSE_PERMISSION_DENIED, "may not");
    task_refuses(store, fixture_about(COMMAND_COMPLETE, 1, "user:ops"), later_ms, LAPSE_PERMISSION_DENIED, "may not");
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:req1"), later_ms);
    expect_eq(fixture_state(store, 2), GRANT_REVOKED);
    points_finish(store);
}

Test(store_tasks, a_task_ends_when_another_command_revokes_its_root)
{
    struct store *store = store_with_task((struct task_budget){.time_ms = MINUTE_MS, .uses = 5, .helpers = 1});
    struct command matching = {
        .type = COMMAND_BULK_REVOKE, .principal = S("user:ops"), .bulk_revoke.reason = S("incident")};
    matching.bulk_revoke.filter.resource = S("mcp/work/*");
    fixture_must(store, task_request(2, AGENT, HELPER, "db/a"), T0);
    fixture_must(store, matching, T0 + 1);
    store = tasks_restored(store);
    task_refuses(store, task_use(2, 1), T0 + 1, LAPSE_FAILED_PRECONDITION, "is REVOKED");
    task_refuses(store, task_request(3, HELPER, NULL, "db/b"), T0 + 1, LAPSE_FAILED_PRECONDITION, "was revoked");
    const struct grant grant = fixture_get(store, 2);
    expect(grant.state == GRANT_REVOKED && slice_equal(grant.reason, S("incident")));
    expect(task_numbered(store, 1).barrier_id != 0);
    points_finish(store);
}

Test(store_tasks, G10_no_task_continues_after_a_restore)
{
    struct store *store = store_with_task(wide);
    tasks_advance(store, T0 + 2 * MINUTE_MS);
    const struct command epoch = {.type = COMMAND_BEGIN_EPOCH,
                                  .begin_epoch = {.epoch = 7ULL << 32, .reason = S("from a backup")}};
    fixture_must(store, epoch, T0 + 2 * MINUTE_MS);
    tasks_advance(store, T0 + 2 * MINUTE_MS);
    expect_eq(task_numbered(store, 1).state, TASK_REVOKED);
    points_finish(store);
}

Test(store_tasks, tasks_per_name_are_limited)
{
    struct store *store = tasks_store(wide, false);
    for (uint32_t i = 1; i <= LIMIT_TASKS_CARRIED; i++) {
        fixture_must(store, task_request(i, "user:req1", AGENT, "mcp/work/a"), T0);
        const uint64_t percent = 100 * i / LIMIT_TASKS_CARRIED;
        expect_eq(fixture_share_percent(store, STORE_SHARE_TASKS, AGENT), percent >= 80 ? percent : 0);
    }
    task_refuses(store, task_request(999, "user:req1", AGENT, "mcp/work/a"), T0, LAPSE_RESOURCE_EXHAUSTED, "the limit");
    fixture_must(store, task_request(999, "user:req1", HELPER, "mcp/work/a"), T0);
    points_finish(store);
}

Test(store_tasks, one_requester_cannot_use_the_task_quota_of_others)
{
    struct store *store = tasks_store(wide, false);
    char agent[32];
    for (uint32_t i = 1; i <= LIMIT_TASKS / 2; i++) {
        (void)snprintf(agent, sizeof agent, "spiffe://a/%06u", i);
        fixture_must(store, task_request(i, "user:req1", agent, "mcp/work/a"), T0);
    }
    task_refuses(store, task_request(99999, "user:req1", AGENT, "mcp/work/a"), T0, LAPSE_RESOURCE_EXHAUSTED,
                 "no capacity");
    fixture_must(store, task_request(99999, "user:req2", AGENT, "mcp/work/a"), T0);
    store_free(store);
}
