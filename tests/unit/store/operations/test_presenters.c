/* Tests requests that an enforcement point makes for a subject that it has identified, access previews, and
 * long-running uses. */
#include "base/check.h"
#include "proto/command/levels.h"
#include "store/changes/objects.h"
#include "store/state/level_raised.h"
#include "tests/unit/store/admin_roles_fixture.h"
#include "tests/unit/store/tasks_fixture.h"
#include "tests/unit/unit.h"

#define GATEWAY "user:gw01"

/* Returns a store with a point that guards mcp/files and db. "read" and everything below "query/orders" are approved
 * automatically. "drop" needs one of two approvers. "deploy" is only for the group ci, which is denied "read". */
static struct store *store_with_gateway(void)
{
    struct slice ci = slice_str("group:ci");
    struct policy_rule rules[] = {governed_rule("not-ci", "mcp/files/read"),
                                  governed_rule("read", "db/* mcp/files/query/orders/* mcp/files/read mcp/other/*"),
                                  governed_rule("drop", "mcp/files/drop"), governed_rule("ci", "mcp/files/deploy"),
                                  governed_rule("token", "mcp/files/*")};
    rules[0].deny = rules[1].automatic = rules[3].automatic = rules[4].automatic = true;
    rules[0].requesters = rules[3].requesters = (struct policy_patterns){&ci, 1};
    rules[1].max_duration_ms = 60000;
    rules[2].max_uses = 2;
    rules[2].ticket.required = rules[2].bind_network = true;
    governed_step(&rules[2], 1, "user:app1 user:app2");
    rules[4].actions = (struct policy_patterns){(struct slice[]){slice_str("connect")}, 1};
    struct store *store = admin_roles_store();
    struct command gateway = give_roles(GATEWAY, ROLE_ENFORCER);
    gateway.set_roles.scope = slice_str("db/* mcp/files/*");
    fixture_must(store, gateway, T0);
    fixture_must(store, give_roles("spiffe://a/agent*", ROLE_REQUESTER), T0);
    fixture_must(store, give_roles("user:dev*", ROLE_REQUESTER), T0);
    fixture_must(store, governed_policy(rules, ARRAY_LEN(rules)), T0);
    return store;
}

static struct command request_through(const char *gateway, uint64_t number, const char *subject, const char *resource)
{
    struct command command = sent_by(gateway, fixture_request(number));
    command.request.terms.requested_via = command.principal;
    command.request.terms.subject = slice_str(subject);
    command.request.terms.resource = slice_str(resource);
    command.request.terms.actions[0] = slice_str("call");
    return command;
}

static struct command drop_request(uint64_t number)
{
    struct command command = request_through(GATEWAY, number, AGENT, "mcp/files/drop");
    command.request.terms.max_uses = 2;
    command.request.terms.ticket = slice_str("T-1");
    command.request.terms.binding = (struct grant_binding){.networks = {slice_str("10.0.0.1/32")}, .n_networks = 1};
    return command;
}

/* Creates grant `number` with the token key(number). */
static void give_token(struct store *store, uint8_t number, const char *requester, const char *subject)
{
    struct command command = request_through(requester, number, subject, "mcp/files/*");
    command.request.terms.requested_via = (struct slice){0};
    command.request.terms.actions[0] = slice_str("connect");
    fixture_must(store, command, T0);
    command = fixture_about(COMMAND_SET_TOKEN, number, requester);
    command.set_token.token_sha256 = key(number);
    fixture_must(store, command, T0);
}

static struct grant grant_of(const struct store *store, uint64_t number)
{
    struct grant grant;
    expect(store_get(store, fixture_id(number), &grant));
    return grant;
}

static bool is_grant(struct grant_id id, uint64_t number)
{
    return grant_id_compare(id, fixture_id(number)) == 0;
}

/* Returns an access preview. Its availability is 0 if nothing is disclosed to the caller. */
static struct access_preview preview_by(const struct store *store, struct store_previewer who, const char *resource)
{
    static struct lapse_error error;
    const struct store_digest before = store_digest(store);
    struct access_preview access_preview = {0};
    uint32_t looked = 0;
    lapse_result result =
        store_preview(store, &who, slice_str(resource), slice_str("call"), T0, &access_preview, &looked, &error);
    const struct store_digest after = store_digest(store);
    expect_arr_eq(&before, &after, sizeof before);
    expect_eq(lapse_is_ok(result), access_preview.availability != 0);
    return access_preview;
}

static struct store_previewer gateway_previewer(const char *subject)
{
    return (struct store_previewer){.caller = slice_str(GATEWAY),
                                    .presenter = {.subject = slice_str(subject), .address = slice_str("10.0.0.1")}};
}

static struct access_preview preview_access(const struct store *store, const char *resource)
{
    return preview_by(store, gateway_previewer(AGENT), resource);
}

Test(presenters, the_ai_agent_is_the_requester_and_the_record_names_the_gateway)
{
    struct store *store = store_with_gateway();
    fixture_must(store, request_through(GATEWAY, 1, AGENT, "mcp/files/read"), T0);
    struct store *copy = restored_from(store);
    const struct grant grant = grant_of(copy, 1);
    expect_eq(grant.state, GRANT_ACTIVE);
    expect(slice_equal(grant.requester, slice_str(AGENT)) && slice_equal(grant.requested_via, slice_str(GATEWAY)));
    expect_refused(store, fixture_about(COMMAND_REVOKE, 1, GATEWAY), LAPSE_PERMISSION_DENIED, "REVOKE");
    store_free(copy);
    store_free(store);
}

Test(presenters, only_a_gateway_requests_and_only_for_tools_that_it_guards)
{
    struct store *store = store_with_gateway();
    expect_refused(store, request_through(GATEWAY, 1, AGENT, "mcp/other/read"), LAPSE_PERMISSION_DENIED,
                   "only an enforcer");
    expect_refused(store, request_through(GATEWAY, 1, AGENT, "mcp/*"), LAPSE_PERMISSION_DENIED, "only an enforcer");
    expect_refused(store, request_through(GATEWAY, 1, AGENT, "db/orders"), LAPSE_PERMISSION_DENIED, "only an enforcer");
    expect_refused(store, request_through("user:req1", 1, AGENT, "mcp/files/read"), LAPSE_PERMISSION_DENIED,
                   "only an enforcer");
    expect_refused(store, request_through("user:ops", 1, AGENT, "mcp/files/read"), LAPSE_PERMISSION_DENIED,
                   "only an enforcer");
    expect_refused(store, request_through(GATEWAY, 1, "spiffe://a/other", "mcp/files/read"), LAPSE_PERMISSION_DENIED,
                   "requester");
    expect_refused(store, sent_by("user:ep", request_through(GATEWAY, 1, AGENT, "mcp/files/read")),
                   LAPSE_INVALID_ARGUMENT, "presenter");
    struct command command = request_through(GATEWAY, 1, AGENT, "mcp/files/read");
    command.request.terms.break_glass = true;
    expect_refused(store, command, LAPSE_INVALID_ARGUMENT, "plain grant");
    expect_eq(preview_access(store, "mcp/other/read").availability, 0);
    expect_eq(preview_access(store, "db/orders").availability, 0);
    struct store_previewer nosy = gateway_previewer(AGENT);
    nosy.caller = slice_str("user:req1");
    expect_eq(preview_by(store, nosy, "mcp/files/read").availability, 0);
    fixture_must(store, lock_on(LOCK_SUBJECT, GATEWAY, 0), T0);
    expect_refused(store, request_through(GATEWAY, 1, AGENT, "mcp/files/read"), LAPSE_PERMISSION_DENIED,
                   "only an enforcer");
    store_free(store);
}

Test(presenters, the_groups_of_the_presented_login_count_while_it_is_active)
{
    struct store *store = store_with_gateway();
    fixture_must(store, log_in("user:dev1", 1, "group:ci"), T0);
    fixture_must(store, log_in("user:dev2", 2, NULL), T0);
    struct command command = request_through(GATEWAY, 1, "user:dev1", "mcp/files/deploy");
    expect_refused(store, command, LAPSE_PERMISSION_DENIED, "no rule");
    command.request.presented_login = key(2);
    expect_refused(store, command, LAPSE_PERMISSION_DENIED, "login has ended");
    command.request.presented_login = key(1);
    fixture_must(store, command, T0);
    expect(slice_equal(grant_of(store, 1).basis.group, slice_str("group:ci")));
    fixture_must(store, log_out("user:ops", "user:dev1"), T0);
    command.request.presented_login = key(1);
    expect_refused(store, command, LAPSE_PERMISSION_DENIED, "login has ended");
    store_free(store);
}

Test(presenters, a_token_does_not_bypass_a_deny_rule_for_a_group)
{
    struct store *store = store_with_gateway();
    give_token(store, 9, AGENT, AGENT);
    fixture_must(store, log_in(AGENT, 1, "group:ci"), T0);
    struct command command = request_through(GATEWAY, 1, AGENT, "mcp/files/read");
    command.request.presented_token = key(9);
    expect_refused(store, command, LAPSE_PERMISSION_DENIED, "denies");
    command.request.terms.resource = slice_str("mcp/files/deploy");
    expect_refused(store, command, LAPSE_PERMISSION_DENIED, "no rule");
    store_free(store);
}

Test(presenters, an_active_token_represents_the_user_who_requested_it_for_themselves)
{
    struct store *store = store_with_gateway();
    give_token(store, 8, "user:req1", AGENT);
    give_token(store, 9, AGENT, AGENT);
    struct command command = request_through(GATEWAY, 1, "spiffe://a/agent/2", "mcp/files/read");
    command.request.presented_token = key(9);
    expect_refused(store, command, LAPSE_PERMISSION_DENIED, "does not belong to an active grant");
    command.request.terms.subject = slice_str(AGENT);
    fixture_must(store, command, T0);

    /* Token 8 belongs to a grant that req1 requested. Presenting it must not let req1 act as the agent. */
    struct store_previewer who = gateway_previewer(AGENT);
    who.presenter.token_sha256 = command.request.presented_token = key(8);
    expect_eq(preview_by(store, who, "mcp/files/read").availability, AVAILABILITY_REFUSED);
    expect_refused(store, command, LAPSE_PERMISSION_DENIED, "another principal requested");
    who.presenter.token_sha256 = command.request.presented_token = key(9);
    expect_eq(preview_by(store, who, "mcp/files/read").availability, AVAILABILITY_GRANTED);

    fixture_must(store, fixture_about(COMMAND_REVOKE, 9, "user:ops"), T0);
    expect_eq(preview_by(store, who, "mcp/files/read").availability, 0);
    expect_refused(store, command, LAPSE_PERMISSION_DENIED, "does not belong to an active grant");
    store_free(store);
}

Test(presenters, the_token_of_a_grant_for_one_tool_reaches_no_other_grant)
{
    struct store *store = store_with_gateway();
    struct command command = request_through(AGENT, 1, AGENT, "mcp/files/query/orders/1");
    command.request.terms.requested_via = (struct slice){0};
    fixture_must(store, command, T0);
    command = fixture_about(COMMAND_SET_TOKEN, 1, AGENT);
    command.set_token.token_sha256 = key(1);
    fixture_must(store, command, T0);
    fixture_must(store, request_through(GATEWAY, 2, AGENT, "mcp/files/read"), T0);

    struct store_previewer who = gateway_previewer(AGENT);
    command = request_through(GATEWAY, 3, AGENT, "mcp/files/query/orders/2");
    who.presenter.token_sha256 = command.request.presented_token = key(1);
    expect_eq(preview_by(store, who, "mcp/files/query/orders/1").availability, AVAILABILITY_GRANTED);
    expect_eq(preview_by(store, who, "mcp/files/read").availability, AVAILABILITY_REFUSED);
    expect_refused(store, command, LAPSE_PERMISSION_DENIED, "lacks the action connect");
    store_free(store);
}

Test(presenters, repeated_gateway_requests_create_one_request)
{
    struct store *store = store_with_gateway();
    fixture_must(store, drop_request(1), T0);
    for (int approved = 0; approved < 2; approved++) {
        struct command again = drop_request(2);
        again.principal = again.request.terms.requested_via = slice_str("user:ep");
        again.request.terms.justification = slice_str("in other words");
        const struct store_outcome outcome = fixture_apply(store, again, T0);
        expect(outcome.repeated && outcome.n_events == 0 && is_grant(outcome.grant, 1));
        if (!approved)
            fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
    }
    struct command elsewhere = drop_request(3);
    elsewhere.request.terms.binding.networks[0] = slice_str("10.0.0.2/32");
    expect(is_grant(fixture_must(store, elsewhere, T0).grant, 3), "the first one is of no use at another address");
    store_free(store);
}

Test(presenters, revoked_access_needs_an_approver_to_be_granted_again)
{
    struct store *store = store_with_gateway();
    fixture_must(store, request_through(GATEWAY, 1, AGENT, "mcp/files/read"), T0);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, AGENT), T0);
    fixture_must(store, request_through(GATEWAY, 2, AGENT, "mcp/files/read"), T0);
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE, "the agent has given it back itself");
    fixture_must(store, fixture_about(COMMAND_REVOKE, 2, "user:ops"), T0);
    const struct access_preview access_preview = preview_access(store, "mcp/files/read");
    expect(access_preview.availability == AVAILABILITY_NEEDS_APPROVAL && access_preview.needs_manual_approval &&
           is_grant(access_preview.grant_id, 2));
    for (uint64_t n = 3; n < 5; n++) {
        fixture_must(store, request_through(GATEWAY, n, AGENT, "mcp/files/read"), T0);
        expect(fixture_state(store, n) == GRANT_PENDING && grant_of(store, n).needs_manual_approval);
        fixture_must(store, fixture_about(n == 3 ? COMMAND_CANCEL : COMMAND_APPROVE, n, n == 3 ? AGENT : "user:app1"),
                     T0);
    }
    store_free(restored_from(store));
    fixture_must(store, fixture_about(COMMAND_COMPLETE, 4, AGENT), T0);
    fixture_must(store, request_through(GATEWAY, 5, AGENT, "mcp/files/read"), T0);
    expect_eq(fixture_state(store, 5), GRANT_ACTIVE);
    store_free(store);
}

/* Applies a request, and returns true if it needs an approver because of an earlier denial or revocation. */
static bool is_stopped(struct store *store, struct command command, int64_t time_ms)
{
    const struct grant grant = task_create_grant(store, command, time_ms);
    const bool is_pending = grant.state == GRANT_PENDING && !grant.self_approval;
    expect(is_pending || grant.state == GRANT_ACTIVE);
    return is_pending && slice_equal(grant.manual_approval_reason, S("the same access was denied or revoked before"));
}

static struct command in_task(uint64_t task, struct command command)
{
    command.request.terms.task_id = fixture_id(task);
    return command;
}

static struct command revoke_resource(const char *resource)
{
    return (struct command){.type = COMMAND_BULK_REVOKE,
                            .principal = S("user:ops"),
                            .bulk_revoke = {.filter.resource = S(resource), .reason = S("incident")}};
}

Test(presenters, a_direct_request_does_not_undo_a_revocation)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS}, false);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/db/read"), T0);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0);
    store = tasks_restored(store);
    expect(is_stopped(store, task_request(2, AGENT, NULL, "mcp/db/read"), T0));
    store_free(store);
}

/* A snapshot can contain such a grant, which was approved after a revocation without a check. */
Test(presenters, an_automatic_grant_from_feature_level_1_reverses_no_revocation)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS}, false);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/db/read"), T0);
    fixture_must(store, task_request(2, AGENT, NULL, "mcp/db/read"), T0);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0);
    const struct u48 after_revocation = u48_of(store_revision(store) + 1);
    record_edit(&store->records, slot_find(store, fixture_id(2)))->requested_revision = after_revocation;
    objects_write(store, &(struct object){.kind = OBJECT_CLUSTER,
                                          .name = S(CLUSTER_LEVEL_RAISED),
                                          .value = slice_of(&after_revocation, sizeof after_revocation)});
    /* The search examines live grants only during a bulk revocation. */
    for (uint64_t number = 10; number < 10 + 2 * LIMIT_ADVANCE_BATCH; number++)
        fixture_must(store, task_request(number, HELPER, NULL, "db/a"), T0);
    fixture_must(store, revoke_resource("db/a"), T0);
    expect(is_stopped(store, task_request(4, AGENT, NULL, "mcp/db/read"), T0));
    expect_not(is_stopped(store, task_request(5, HELPER, NULL, "mcp/db/read"), T0));
    store_free(store);
}

Test(presenters, an_ai_agent_regains_revoked_access_by_no_route_until_an_approver_agrees)
{
    /* A person's AI agent acts under that person's name. */
    for (int is_person = 0; is_person < 2; is_person++) {
        const char *agent = is_person ? "user:req1" : AGENT;
        struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS}, false);
        struct command extension = {
            .type = COMMAND_REQUEST,
            .principal = S(agent),
            .request = {.grant = fixture_id(5), .terms = {.extends = fixture_id(2), .justification = S("longer")}}};
        struct command derived = task_request(6, agent, HELPER, "mcp/db/read");
        derived.request.terms.parent = fixture_id(2);
        fixture_must(store, task_request(1, agent, NULL, "mcp/db/read"), T0);
        fixture_must(store, task_request(2, agent, NULL, "mcp/db/read"), T0);
        fixture_must(store, task_request(20, agent, NULL, "db/a"), T0);
        fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0);
        fixture_must(store, fixture_about(COMMAND_REVOKE, 20, "user:ops"), T0);
        expect(is_stopped(store, task_request(3, agent, NULL, "mcp/db/read"), T0));
        expect(is_stopped(store, task_request(4, agent, HELPER, "mcp/db/read"), T0));
        expect(is_stopped(store, extension, T0));
        expect(is_stopped(store, derived, T0));
        expect(is_stopped(store, task_request(7, HELPER, agent, "mcp/db/read"), T0));

        expect(!is_stopped(store, task_request(8, agent, NULL, "mcp/db/wipe"), T0));
        expect(!is_stopped(store, task_request(9, HELPER2, NULL, "mcp/db/read"), T0));
        expect(!is_stopped(store, task_request(21, agent, NULL, "db/a"), T0), "the rule is only for MCP and tasks");
        fixture_must(store, fixture_about(COMMAND_APPROVE, 3, "user:app1"), T0);
        expect(!is_stopped(store, task_request(10, agent, NULL, "mcp/db/read"), T0));
        store_free(store);
    }
}

Test(presenters, an_ai_agent_cannot_approve_revoked_access_itself)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS, .pause_ms = 1000}, false);
    fixture_must(store, give_roles(AGENT, ROLE_REQUESTER | ROLE_APPROVER), T0);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/db/ask"), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, AGENT), T0);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0);
    tasks_advance(store, T0 + 2000);
    fixture_must(store, task_request(2, AGENT, NULL, "mcp/db/ask"), T0 + 2000);
    expect_eq(fixture_apply(store, fixture_about(COMMAND_APPROVE, 2, AGENT), T0 + 2000).error.code,
              LAPSE_PERMISSION_DENIED);
    store_free(store);
}

Test(presenters, a_bulk_revocation_persists_in_a_task_and_in_the_next_one)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS, .helpers = 1, .pause_ms = 1000}, false);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/work/a"), T0);
    fixture_must(store, task_request(2, AGENT, NULL, "db/a"), T0);
    fixture_must(store, task_request(3, AGENT, HELPER, "db/b"), T0);
    fixture_must(store, revoke_resource("db/a"), T0);
    expect(is_stopped(store, task_request(4, AGENT, NULL, "db/a"), T0));
    expect(is_stopped(store, task_request(5, HELPER, NULL, "db/a"), T0));
    fixture_must(store, fixture_about(COMMAND_COMPLETE, 1, AGENT), T0);
    tasks_advance(store, T0 + 2000);
    expect(!is_stopped(store, task_request(6, AGENT, NULL, "mcp/work/a"), T0 + 2000));
    expect(is_stopped(store, task_request(7, AGENT, NULL, "db/a"), T0 + 2000));
    expect(!is_stopped(store, task_request(8, AGENT, HELPER, "db/b"), T0 + 2000), "its task was completed");
    store_free(store);
}

Test(presenters, an_ai_agent_does_not_undo_a_revocation_by_leaving_its_task)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS, .pause_ms = 1000}, false);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/work/a"), T0);
    fixture_must(store, task_request(2, AGENT, NULL, "db/a"), T0);
    fixture_must(store, task_request(3, AGENT, NULL, "db/b"), T0);
    fixture_must(store, task_request(4, HELPER, NULL, "db/a"), T0);
    fixture_must(store, revoke_resource("db/a"), T0);
    fixture_must(store, fixture_about(COMMAND_COMPLETE, 1, AGENT), T0);
    tasks_advance(store, T0 + 2000);
    expect(is_stopped(store, task_request(5, AGENT, NULL, "db/a"), T0 + 2000));
    expect(!is_stopped(store, task_request(6, AGENT, NULL, "db/b"), T0 + 2000));
    expect(!is_stopped(store, task_request(7, HELPER, NULL, "db/a"), T0 + 2000), "its grant belonged to no task");
    store_free(store);
}

Test(presenters, only_a_person_or_an_approver_restarts_a_revoked_task_and_other_tasks_continue)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS, .pause_ms = 1000}, false);
    fixture_must(store, task_request(1, "user:req1", AGENT, "mcp/work/a"), T0);
    fixture_must(store, task_request(2, "user:req2", AGENT, "mcp/work/b"), T0);
    fixture_must(store, in_task(1, task_request(3, AGENT, NULL, "mcp/db/read")), T0);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0);
    expect(!is_stopped(store, in_task(2, task_request(4, AGENT, NULL, "mcp/db/read")), T0));
    fixture_must(store, fixture_about(COMMAND_COMPLETE, 2, "user:req2"), T0);
    tasks_advance(store, T0 + 2000);

    expect(!is_stopped(store, task_request(5, "user:req1", AGENT, "mcp/work/a"), T0 + 2000));
    expect(!is_stopped(store, task_request(6, AGENT, NULL, "mcp/db/read"), T0 + 2000));
    fixture_must(store, fixture_about(COMMAND_COMPLETE, 5, "user:req1"), T0 + 2000);
    tasks_advance(store, T0 + 4000);

    expect(is_stopped(store, task_request(7, AGENT, NULL, "mcp/work/a"), T0 + 4000), "although the pause is over");
    fixture_must(store, fixture_about(COMMAND_APPROVE, 7, "user:app1"), T0 + 4000);
    expect(!is_stopped(store, task_request(8, AGENT, NULL, "mcp/db/read"), T0 + 4000));
    store_free(store);
}

Test(presenters, a_revocation_persists_before_its_bulk_revocation_has_reached_the_grant)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS}, false);
    for (uint64_t number = 10; number < 10 + 2 * LIMIT_ADVANCE_BATCH; number++)
        fixture_must(store, task_request(number, HELPER, NULL, "mcp/db/read"), T0);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/db/read"), T0);
    fixture_must(store, revoke_resource("mcp/db/read"), T0);
    expect_eq(store_record(store, slot_find(store, fixture_id(1)))->state, GRANT_ACTIVE);
    expect(is_stopped(store, task_request(2, AGENT, NULL, "mcp/db/read"), T0));
    store_free(store);
}

Test(presenters, a_preview_returns_the_outcome_of_a_request)
{
    struct store *store = store_with_gateway();
    struct access_preview access_preview = preview_access(store, "mcp/files/read");
    expect(access_preview.availability == AVAILABILITY_AUTOMATIC && access_preview.max_duration_ms == 60000 &&
           !access_preview.needs_ticket);
    access_preview = preview_access(store, "mcp/files/deploy");
    expect(access_preview.availability == AVAILABILITY_REFUSED &&
           slice_starts_with(access_preview.refusal, slice_str("no rule")));
    expect_eq(preview_access(store, "mcp/files/query/*").availability, AVAILABILITY_PARTIAL);
    expect_eq(preview_access(store, "mcp/files/deploy/*").availability, AVAILABILITY_REFUSED);
    access_preview = preview_access(store, "mcp/files/drop");
    expect(access_preview.availability == AVAILABILITY_NEEDS_APPROVAL && access_preview.max_uses == 2 &&
           access_preview.needs_ticket);
    expect(access_preview.binds_network &&
           slice_equal(access_preview.steps[0].approvers, slice_str("user:app1 user:app2")));

    fixture_must(store, drop_request(1), T0);
    expect_eq(preview_access(store, "mcp/files/drop").availability, AVAILABILITY_PENDING);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
    access_preview = preview_access(store, "mcp/files/drop");
    expect(access_preview.availability == AVAILABILITY_GRANTED && is_grant(access_preview.grant_id, 1));
    struct store_previewer who = gateway_previewer(AGENT);
    who.presenter.address = slice_str("10.0.0.2");
    expect_eq(preview_by(store, who, "mcp/files/drop").availability, AVAILABILITY_NEEDS_APPROVAL);

    const struct store_previewer itself = {.caller = slice_str(AGENT)};
    expect_eq(preview_by(store, itself, "mcp/files/drop").availability, AVAILABILITY_GRANTED);
    expect_eq(preview_by(store, itself, "db/orders").availability, AVAILABILITY_AUTOMATIC);
    fixture_must(store, lock_on(LOCK_RESOURCE, "mcp/files/drop", 0), T0);
    expect_eq(preview_access(store, "mcp/files/drop").availability, AVAILABILITY_REFUSED);
    fixture_must(store, lock_on(LOCK_RESOURCE, "mcp/files/query/secrets", 0), T0);
    expect_eq(preview_access(store, "mcp/files/query/*").availability, AVAILABILITY_PARTIAL);
    fixture_must(store, lock_on(LOCK_RESOURCE, "mcp/files/query/*", 0), T0);
    expect_eq(preview_access(store, "mcp/files/query/*").availability, AVAILABILITY_REFUSED);
    store_free(store);
}

Test(presenters, a_grant_stays_revocable_while_its_last_use_runs)
{
    for (int revoked = 0; revoked < 2; revoked++) {
        struct store *store = store_with_gateway();
        struct command use = fixture_about(COMMAND_USE, 1, GATEWAY);
        use.use.in_progress = true;
        struct command over = use;
        over.use.count = 0;
        fixture_must(store, drop_request(1), T0);
        fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
        fixture_must(store, use, T0);
        expect_refused(store, over, LAPSE_FAILED_PRECONDITION, "not used up");
        fixture_must(store, use, T0);
        expect_refused(store, use, LAPSE_RESOURCE_EXHAUSTED, "0 of 2 left");
        expect_eq(preview_access(store, "mcp/files/drop").availability, AVAILABILITY_NEEDS_APPROVAL);
        struct store *copy = restored_from(store);
        expect_eq(fixture_state(copy, 1), GRANT_ACTIVE);
        fixture_must(copy, revoked ? fixture_about(COMMAND_REVOKE, 1, "user:ops") : over, T0);
        expect_eq(fixture_state(copy, 1), revoked ? GRANT_REVOKED : GRANT_EXHAUSTED);
        store_free(copy);
        store_free(store);
    }
}

/* Returns a store that approves "read" automatically within these limits, and in which "connect" starts a task. */
static struct store *store_with_limits(struct policy_limits limits, uint32_t budget_requests)
{
    struct policy_rule rules[] = {governed_rule("read", "mcp/files/read"), governed_rule("token", "mcp/files/*")};
    rules[0].automatic = rules[1].automatic = true;
    rules[0].limits = limits;
    rules[1].actions = (struct policy_patterns){(struct slice[]){slice_str("connect")}, 1};
    rules[1].budget = (struct task_budget){.time_ms = HOUR_MS, .requests = budget_requests};
    struct store *store = store_with_gateway();
    struct command policy = governed_policy(rules, ARRAY_LEN(rules));
    fixture_must(store, policy, T0);
    return store;
}

/* Requests a grant for one use, and starts that use. Returns false if the request is refused. */
static bool start_single_use(struct store *store, uint64_t number, int64_t time_ms)
{
    struct command request = request_through(GATEWAY, number, AGENT, "mcp/files/read");
    struct command use = fixture_about(COMMAND_USE, number, GATEWAY);
    request.request.terms.max_uses = 1;
    use.use.in_progress = true;
    if (fixture_apply(store, request, time_ms).error.code != LAPSE_OK)
        return false;
    fixture_must(store, use, time_ms);
    return true;
}

Test(presenters, a_used_up_grant_is_not_concurrent_and_starts_the_cool_down)
{
    struct store *store = store_with_limits((struct policy_limits){.concurrent = 1}, 0);
    expect(start_single_use(store, 1, T0));
    expect(start_single_use(store, 2, T0));
    store_free(store);
    store = store_with_limits((struct policy_limits){.cool_down_ms = 1000}, 0);
    expect(start_single_use(store, 1, T0));
    struct store *copy = restored_from(store);
    expect_not(start_single_use(copy, 2, T0 + 999));
    store_free(copy);
    expect_not(start_single_use(store, 2, T0 + 999));
    expect(start_single_use(store, 3, T0 + 1000));
    store_free(store);
}

Test(presenters, any_used_up_grant_is_not_concurrent_and_its_last_use_starts_the_cool_down)
{
    struct policy_rule rule = governed_rule("all", "db/*");
    rule.automatic = true;
    rule.limits = (struct policy_limits){.concurrent = 1, .cool_down_ms = 1000};
    struct store *store = store_with_gateway();
    fixture_must(store, governed_policy(&rule, 1), T0);
    struct command request = request_through(AGENT, 1, AGENT, "db/orders");
    struct command use = fixture_about(COMMAND_USE, 1, GATEWAY);
    request.request.terms.requested_via = (struct slice){0};
    request.request.terms.max_uses = 1;
    use.use.in_progress = true;
    fixture_must(store, request, T0);
    fixture_must(store, use, T0 + 5000);
    store = tasks_restored(store);
    request.request.grant = fixture_id(2);
    expect_neq(fixture_apply(store, request, T0 + 5999).error.code, LAPSE_OK);
    fixture_must(store, request, T0 + 6000);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0 + 6000);
    store_free(store);
}

Test(presenters, the_extensions_of_a_gateway_do_not_count_as_requests)
{
    for (int has_budget = 0; has_budget < 2; has_budget++) {
        const struct policy_limits rate = {.requests = has_budget ? 100 : 3, .window_ms = HOUR_MS};
        struct store *store = store_with_limits(rate, has_budget ? 2 : 0);
        const struct command extension = {.type = COMMAND_REQUEST,
                                          .principal = S(GATEWAY),
                                          .request = {.grant = fixture_id(3),
                                                      .terms = {.extends = fixture_id(2),
                                                                .subject = S(AGENT),
                                                                .requested_via = S(GATEWAY),
                                                                .duration_ms = 60000,
                                                                .justification = S("longer")}}};
        give_token(store, 1, AGENT, AGENT);
        fixture_must(store, request_through(GATEWAY, 2, AGENT, "mcp/files/read"), T0);
        fixture_must(store, extension, T0);
        fixture_must(store, task_request(4, AGENT, NULL, "mcp/files/read"), T0);
        expect(fixture_apply(store, task_request(5, AGENT, NULL, "mcp/files/read"), T0).error.code != LAPSE_OK);
        store_free(store);
    }
}

Test(presenters, a_gateway_cannot_extend_a_grant_that_an_approver_has_shortened)
{
    struct store *store = store_with_gateway();
    struct command approval = fixture_about(COMMAND_APPROVE, 2, "user:app1");
    const struct command extension = {.type = COMMAND_REQUEST,
                                      .principal = S(GATEWAY),
                                      .request = {.grant = fixture_id(3),
                                                  .terms = {.extends = fixture_id(2),
                                                            .subject = S(AGENT),
                                                            .requested_via = S(GATEWAY),
                                                            .duration_ms = 10000,
                                                            .justification = S("longer")}}};
    approval.approve.duration_ms = 10000;
    give_token(store, 1, AGENT, AGENT);
    fixture_must(store, drop_request(2), T0);
    fixture_must(store, approval, T0);
    task_refuses(store, extension, T0, LAPSE_FAILED_PRECONDITION, "has limited the grant's duration");
    store_free(store);
}

static enum availability availability_in_task(const struct store *store, const char *subject, uint8_t token,
                                              const char *resource)
{
    const struct store_previewer who = {
        .caller = slice_str("user:ep"),
        .presenter = {.subject = slice_str(subject), .token_sha256 = token == 0 ? (struct slice){0} : key(token)}};
    return preview_by(store, who, resource).availability;
}

static void pass_on_with_token(struct store *store, uint8_t number, uint64_t parent, const char *who,
                               const char *subject)
{
    struct command token = fixture_about(COMMAND_SET_TOKEN, number, who);
    fixture_must(store, task_delegate(number, parent, who, subject), T0);
    token.set_token.token_sha256 = key(number);
    fixture_must(store, token, T0);
}

Test(presenters, the_token_of_a_helper_requests_only_within_its_task)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS, .helpers = 2, .uses = 1}, false);
    fixture_must(store, give_roles("user:dev*", ROLE_REQUESTER), T0);
    fixture_must(store, log_in("user:dev1", 9, NULL), T0);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/work/*"), T0);
    fixture_must(store, task_request(2, AGENT "2", NULL, "mcp/work/*"), T0);
    pass_on_with_token(store, 3, 1, AGENT, HELPER);
    pass_on_with_token(store, 4, 2, AGENT "2", HELPER);
    pass_on_with_token(store, 5, 1, AGENT, "user:dev1");
    struct command command = request_through("user:ep", 6, HELPER, "mcp/db/read");
    command.request.presented_token = key(4);
    const struct grant grant = task_create_grant(store, command, T0);
    expect(task_has(&grant, 2));
    expect_eq(availability_in_task(store, HELPER, 4, "mcp/db/read"), AVAILABILITY_GRANTED);
    expect_eq(availability_in_task(store, HELPER, 3, "mcp/db/read"), AVAILABILITY_AUTOMATIC);
    expect_eq(availability_in_task(store, "user:dev1", 5, "mcp/db/read"), AVAILABILITY_REFUSED,
              "no agent becomes a person");
    command = request_through("user:ep", 7, HELPER, "mcp/db/read");
    command.request.presented_token = key(3);
    fixture_must(store, command, T0);
    fixture_must(store, task_request(8, AGENT, NULL, "mcp/work/b"), T0);
    fixture_must(store, task_use(8, 1), T0);
    expect_eq(availability_in_task(store, HELPER, 3, "mcp/db/read"), AVAILABILITY_REFUSED, "the task has no uses left");
    store_free(store);
}

Test(presenters, the_holder_of_an_ai_agent_token_cannot_approve_its_requests)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS}, false);
    struct slice all = S("*"), lead = S("user:req2");
    struct policy_rule rules[] = {governed_rule("begin", "mcp/work/*"), governed_rule("ask", "mcp/db/ask")};
    rules[0].automatic = true, rules[0].budget.time_ms = HOUR_MS, rules[0].delegation_depth = 1;
    rules[0].subjects = (struct policy_patterns){&all, 1};
    rules[0].responsible = (struct policy_patterns){&lead, 1};
    fixture_must(store, fixture_applying(&(struct policy){.name = S("p"), .rules = rules, .n_rules = 2}), T0);
    fixture_must(store, give_roles("user:app1", ROLE_REQUESTER | ROLE_APPROVER), T0);
    fixture_must(store, give_roles("user:app2", ROLE_REQUESTER | ROLE_APPROVER), T0);
    fixture_must(store, task_request(1, "user:app1", AGENT, "mcp/work/*"), T0);
    fixture_must(store, task_request(2, AGENT, NULL, "mcp/db/ask"), T0);
    task_refuses(store, fixture_about(COMMAND_APPROVE, 2, "user:app1"), T0, LAPSE_PERMISSION_DENIED, "the same task");
    pass_on_with_token(store, 3, 1, "user:app2", AGENT);
    expect_eq(availability_in_task(store, AGENT, 3, "mcp/db/ask"), AVAILABILITY_REFUSED, "app2 is not in the task");
    store_free(store);
}

Test(presenters, a_preview_is_no_refusal_in_a_task_and_a_request_is)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS}, false);
    fixture_must(store, task_request(1, AGENT, NULL, "mcp/work/*"), T0);
    expect_eq(availability_in_task(store, AGENT, 0, "mcp/db/drop"), AVAILABILITY_REFUSED);
    expect_eq(availability_in_task(store, AGENT, 0, "mcp/db/wipe"), AVAILABILITY_AUTOMATIC);
    task_refuses(store, request_through("user:ep", 2, AGENT, "mcp/db/drop"), T0, LAPSE_PERMISSION_DENIED, "denies");
    expect_eq(availability_in_task(store, AGENT, 0, "mcp/db/wipe"), AVAILABILITY_NEEDS_APPROVAL);
    store_free(store);
}
