/* Tests extensions that an enforcement point requests on behalf of a client that it has identified, and the tasks that
 * a point may affect. */
#include "base/check.h"
#include "tests/unit/store/admin_roles_fixture.h"
#include "tests/unit/store/tasks_fixture.h"
#include "tests/unit/unit.h"

#define GATEWAY "user:gateway"
#define OTHER_GATEWAY "user:other-gateway"
#define READ "mcp/files/read"

/* Returns a store in which AGENT has task 1. READ is automatic for 150 seconds, and needs an approver beyond that. */
static struct store *store_with_task(struct task_budget budget)
{
    struct policy_rule rules[] = {governed_rule("short", READ), governed_rule("long", READ),
                                  governed_rule("any", "mcp/files/any mcp/other/any"),
                                  governed_rule("begin", "mcp/files/connect")};
    rules[0].automatic = rules[2].automatic = rules[3].automatic = true;
    rules[0].max_duration_ms = 150000;
    rules[3].budget = budget;
    struct store *store = admin_roles_store();
    struct command gateway = give_roles(GATEWAY, ROLE_ENFORCER), other = give_roles(OTHER_GATEWAY, ROLE_ENFORCER);
    gateway.set_roles.scope = slice_str("mcp/files/*");
    other.set_roles.scope = slice_str("mcp/other/*");
    fixture_must(store, gateway, T0);
    fixture_must(store, other, T0);
    fixture_must(store, give_roles("spiffe://a/agent*", ROLE_REQUESTER), T0);
    fixture_must(store, governed_policy(rules, ARRAY_LEN(rules)), T0);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/files/connect"), T0);
    return store;
}

static struct command request_through(const char *point, uint64_t number, const char *resource)
{
    struct command command = task_request(number, point, AGENT, resource);
    command.request.terms.requested_via = command.principal;
    return command;
}

static struct command extend_through(const char *point, uint64_t number, uint64_t old)
{
    struct command command = sent_by(point, fixture_request(number));
    command.request.terms = (struct grant){.subject = slice_str(AGENT),
                                           .requested_via = command.principal,
                                           .extends = fixture_id(old),
                                           .duration_ms = MINUTE_MS,
                                           .justification = slice_str("the call is still running")};
    return command;
}

/* Expects that the command fails and changes nothing, not even the task's list of refused requests. */
static void expect_no_effect(struct store *store, struct command command, enum lapse_code code, const char *text)
{
    const struct task before = task_numbered(store, 1);
    struct grant grant;
    task_refuses(store, command, T0, code, text);
    expect_not(store_get(store, command.request.grant, &grant));
    expect_eq(task_numbered(store, 1).refused, before.refused);
    expect_eq(task_numbered(store, 1).requests, before.requests);
}

Test(point_extensions, an_extension_stops_at_the_maximum_duration_of_the_automatic_rule)
{
    struct store *store = store_with_task((struct task_budget){.time_ms = HOUR_MS});
    const int64_t start_ms = task_create_grant(store, request_through(GATEWAY, 2, READ), T0).activated_ms;
    const struct grant extension = task_create_grant(store, extend_through(GATEWAY, 3, 2), T0);
    expect(extension.state == GRANT_ACTIVE && task_has(&extension, 1));
    expect(slice_equal(extension.requester, slice_str(AGENT)) &&
           slice_equal(extension.requested_via, slice_str(GATEWAY)));
    expect_eq(task_create_grant(store, extend_through(GATEWAY, 4, 3), T0).deadline_ms, start_ms + 150000);
    store = tasks_restored(store);
    expect_no_effect(store, extend_through(GATEWAY, 5, 4), LAPSE_FAILED_PRECONDITION, "needs an approver");
    store_free(store);
}

Test(point_extensions, an_extension_stays_within_the_deadline_and_the_budget_of_its_task)
{
    struct store *store = store_with_task((struct task_budget){.time_ms = 90000, .requests = 4});
    fixture_must(store, request_through(GATEWAY, 2, READ), T0);
    expect_eq(task_create_grant(store, extend_through(GATEWAY, 3, 2), T0).deadline_ms,
              task_numbered(store, 1).deadline_ms);
    expect_no_effect(store, extend_through(GATEWAY, 4, 3), LAPSE_FAILED_PRECONDITION, "the task expires");
    fixture_must(store, request_through(GATEWAY, 5, "mcp/files/any"), T0);
    fixture_must(store, task_request(6, AGENT, NULL, READ), T0);
    /* The extensions of a gateway do not count as requests. */
    fixture_must(store, task_request(7, AGENT, NULL, READ), T0);
    expect_eq(fixture_apply(store, task_request(8, AGENT, NULL, READ), T0).error.code, LAPSE_RESOURCE_EXHAUSTED);
    fixture_must(store, extend_through(GATEWAY, 9, 5), T0);
    store_free(store);
}

Test(point_extensions, nothing_is_extended_after_a_revocation_a_lock_or_a_refusal)
{
    for (int event = 0; event < 4; event++) {
        struct store *store = store_with_task((struct task_budget){.time_ms = HOUR_MS});
        const struct command extension = extend_through(GATEWAY, 4, 2);
        fixture_must(store, request_through(GATEWAY, 2, READ), T0);
        if (event == 0) {
            fixture_must(store, fixture_about(COMMAND_REVOKE, 2, "user:ops"), T0);
            expect_no_effect(store, extension, LAPSE_FAILED_PRECONDITION, "REVOKED");
        } else if (event == 1) {
            task_refuses(store, request_through(GATEWAY, 3, "mcp/files/drop"), T0, LAPSE_PERMISSION_DENIED, "no rule");
            expect_no_effect(store, extension, LAPSE_FAILED_PRECONDITION, "needs an approver");
        } else {
            fixture_must(store, event == 2 ? lock_on(LOCK_SUBJECT, AGENT, 0) : lock_on(LOCK_RESOURCE, READ, 0), T0);
            expect_no_effect(store, extension, LAPSE_FAILED_PRECONDITION, "locked");
        }
        store_free(store);
    }
}

Test(point_extensions, a_point_extends_only_grants_of_points_for_the_same_presenter_in_its_scope)
{
    struct store *store = store_with_task((struct task_budget){.time_ms = HOUR_MS});
    struct command for_another = extend_through(GATEWAY, 4, 2);
    for_another.request.terms.subject = slice_str(AGENT "2");
    fixture_must(store, request_through(GATEWAY, 2, READ), T0);
    fixture_must(store, task_request(3, AGENT, NULL, "mcp/files/any"), T0);
    expect_no_effect(store, for_another, LAPSE_PERMISSION_DENIED, "may extend only");
    expect_no_effect(store, extend_through(GATEWAY, 4, 3), LAPSE_PERMISSION_DENIED, "may extend only");
    expect_no_effect(store, extend_through(OTHER_GATEWAY, 4, 2), LAPSE_PERMISSION_DENIED, "only an enforcer");
    expect_no_effect(store, extend_through(GATEWAY, 4, 99), LAPSE_PERMISSION_DENIED, "only an enforcer");
    store_free(store);
}

Test(point_extensions, a_point_cannot_hold_or_charge_a_task_outside_its_scope)
{
    struct store *store = store_with_task((struct task_budget){.time_ms = HOUR_MS});
    expect_no_effect(store, request_through(OTHER_GATEWAY, 2, "mcp/other/drop"), LAPSE_PERMISSION_DENIED, "scope");
    expect_no_effect(store, request_through(OTHER_GATEWAY, 2, "mcp/other/any"), LAPSE_PERMISSION_DENIED, "scope");
    fixture_must(store, task_request(3, AGENT, NULL, "mcp/other/any"), T0);
    task_refuses(store, request_through(OTHER_GATEWAY, 4, "mcp/other/drop"), T0, LAPSE_PERMISSION_DENIED, "no rule");
    expect_eq(task_numbered(store, 1).refused, 1);
    store_free(store);
}
