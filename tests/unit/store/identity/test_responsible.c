/* Tests the person responsible for a workload's grant: what that person may do, and what is revoked when the person
 * leaves. Also tests the claims that are stored with grants. */
#include "base/arena.h"
#include "base/check.h"
#include "proto/command/levels.h"
#include "proto/grant/lock.h"
#include "proto/model.h"
#include "proto/limits.h"
#include "proto/policy/limits.h"
#include "store/identity/responsible.h"
#include "tests/unit/store/movers_fixture.h"
#include "tests/unit/store/store_policy_fixture.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

#define AGENT "spiffe://a/agent"
#define HELPER "spiffe://a/helper"
#define P0 "user:p0"
#define P1 "user:p1"
#define P2 "user:p2"
#define P3 "user:p3"
#define PATTERNS(...)                                                                                                  \
    ((struct policy_patterns){(struct slice[]){__VA_ARGS__}, ARRAY_LEN(((struct slice[]){__VA_ARGS__}))})

/* Returns a policy in which each rule covers the resources below its name. The rule "main" requires the claim
 * `branch`. */
static struct command policy_for_branch(const char *branch)
{
    struct policy_rule rules[] = {
        {.name = S("db"), .resources = PATTERNS(S("db/*"), S("mcp/*"))},
        {.name = S("own"), .resources = PATTERNS(S("own/*")), .responsible = PATTERNS(S(P2), S("group:dba"))},
        {.name = S("dba"), .resources = PATTERNS(S("dba/*")), .responsible = PATTERNS(S("group:dba"))},
        {.name = S("any"), .resources = PATTERNS(S("any/*")), .responsible = PATTERNS(S("user:*"))},
        {.name = S("task"), .resources = PATTERNS(S("task/*")), .budget = {.time_ms = HOUR_MS, .helpers = 1}},
        {.name = S("main"),
         .resources = PATTERNS(S("main/*")),
         .claims = PATTERNS(S(branch), S("ref=release/*"), S("image=agent@sha256:1"))},
        {.name = S("now"), .resources = PATTERNS(S("now/*")), .break_glass = true},
        {.name = S("ask"), .resources = PATTERNS(S("ask/*"))},
        {.name = S("self"), .resources = PATTERNS(S("self/*")), .self_approval = true},
    };
    struct slice everybody = S("*");
    for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
        rules[i].requesters = rules[i].subjects = (struct policy_patterns){&everybody, 1};
        rules[i].automatic = i < ARRAY_LEN(rules) - 2;
        rules[i].delegation_depth = 2;
    }
    return fixture_applying(
        &(struct policy){.name = S("p"), .rules = rules, .n_rules = ARRAY_LEN(rules), .revoke_disallowed = true});
}

/* p0 and p1 are in group:dba, p2 and p3 in no group. */
static struct store *store_with_agents(void)
{
    struct store *store = movers_store(10, 2, DBA);
    fixture_must(store, movers_groups(COMMAND_LOG_IN, 2, 0), T0);
    fixture_must(store, movers_groups(COMMAND_LOG_IN, 3, 0), T0);
    fixture_must(store, give_roles("spiffe://a/*", ROLE_REQUESTER), T0);
    fixture_must(store, policy_for_branch("ref=main"), T0);
    return store;
}

/* Logs the agent in with the key `number`. `claims` is a space-separated list. */
static void agent_logs_in(struct store *store, uint8_t number, const char *responsible, const char *claims)
{
    struct login login = login_of(AGENT, number, NULL);
    struct slice rest = S(claims);
    login.responsible = S(responsible);
    while (scope_next(&rest, &login.claims[login.n_claims]))
        login.n_claims++;
    fixture_must(store, issuer_command(COMMAND_LOG_IN, login), T0);
}

/* Returns a request for the agent. `login` is the number of the requester's key, or 0 for a certificate. */
static struct command agent_request(uint64_t number, const char *requester, uint8_t login, const char *resource,
                                    const char *named)
{
    struct command command = fixture_request(number);
    command.principal = S(requester);
    command.login = login == 0 ? (struct slice){0} : key(login);
    command.request.terms.subject = S(AGENT);
    command.request.terms.resource = S(resource);
    command.request.terms.responsible = S(named);
    return command;
}

static void expect_responsible(struct store *store, struct command request, const char *person, enum responsible_by by)
{
    struct grant grant;
    fixture_must(store, request, T0);
    expect(store_get(store, request.request.grant, &grant));
    expect(slice_equal(grant.responsible, S(person)), "%.*s, not %s", TRUNCATED(grant.responsible), person);
    expect_eq(grant.responsible_by, by);
}

static struct command lock_of(const char *person)
{
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(
        lock_encode(&(struct lock){.kind = LOCK_SUBJECT, .target = S(person), .reason = S("laptop stolen")}, &value)));
    const struct command command = {.type = COMMAND_LOCK, .principal = S("user:ops"), .lock.lock = keep(&value)};
    buf_free(&value);
    return command;
}

static struct command offboard_command(const char *person)
{
    return (struct command){
        .type = COMMAND_OFFBOARD, .principal = S("user:ops"), .offboard = {.subject = S(person), .reason = S("left")}};
}

Test(store_responsible, the_login_the_request_the_requester_or_the_rule_names_the_person)
{
    struct store *store = store_with_agents();
    agent_logs_in(store, 50, P0, "");
    expect_responsible(store, agent_request(1, AGENT, 50, "db/x", ""), P0, RESPONSIBLE_BY_LOGIN);
    expect_responsible(store, agent_request(2, AGENT, 0, "dba/x", P1), P1, RESPONSIBLE_BY_REQUEST);
    expect_responsible(store, agent_request(3, P3, 0, "db/x", ""), P3, RESPONSIBLE_BY_REQUESTER);
    expect_responsible(store, agent_request(4, AGENT, 0, "own/x", ""), P2, RESPONSIBLE_BY_POLICY);
    expect_responsible(store, agent_request(5, P3, 0, "own/x", ""), P2, RESPONSIBLE_BY_POLICY);
    expect_responsible(store, agent_request(6, P0, 0, "own/x", ""), P0, RESPONSIBLE_BY_REQUESTER);
    expect_responsible(store, agent_request(7, AGENT, 0, "db/x", ""), "",
                       RESPONSIBLE_BY_NONE); /* No person is responsible, as for a grant from before an upgrade. */
    expect_responsible(store, movers_request(8, 3, "dba/x"), "", RESPONSIBLE_BY_NONE); /* a person's own grant */
    points_finish(store);
}

Test(store_responsible, a_workload_cannot_name_an_arbitrary_user)
{
    struct store *store = store_with_agents();
    agent_logs_in(store, 50, P0, "");
    agent_logs_in(store, 51, P3, "");
    agent_logs_in(store, 52, "user:p77", "");
    fixture_must(store, log_in("user:guest", 53, NULL), T0);
    expect_refused(store, agent_request(1, AGENT, 0, "db/x", P0), LAPSE_FAILED_PRECONDITION,
                   "must not name a responsible person");
    expect_refused(store, agent_request(1, AGENT, 0, "dba/x", ""), LAPSE_FAILED_PRECONDITION,
                   "needs a responsible person");
    expect_refused(store, agent_request(1, AGENT, 0, "dba/x", P3), LAPSE_FAILED_PRECONDITION,
                   "is not allowed as the responsible person");
    expect_refused(store, agent_request(1, AGENT, 51, "own/x", ""), LAPSE_FAILED_PRECONDITION,
                   "is not allowed as the responsible person");
    expect_refused(store, agent_request(1, AGENT, 50, "dba/x", P1), LAPSE_PERMISSION_DENIED,
                   "cannot name another user");
    expect_refused(store, agent_request(1, AGENT, 0, "any/x", "user:p77"), LAPSE_FAILED_PRECONDITION, "is unknown");
    expect_refused(store, agent_request(1, AGENT, 52, "db/x", ""), LAPSE_FAILED_PRECONDITION, "is unknown");
    expect_refused(store, agent_request(1, AGENT, 0, "any/x", "user:guest"), LAPSE_FAILED_PRECONDITION, "has no role");
    expect_refused(store, agent_request(1, AGENT, 0, "any/x", HELPER), LAPSE_INVALID_ARGUMENT, "must be a user");
    struct command forged = agent_request(1, AGENT, 0, "main/x", "");
    forged.request.terms.claims[forged.request.terms.n_claims++] = S("ref=main");
    expect_refused(store, forged, LAPSE_INVALID_ARGUMENT, "omit them");
    fixture_must(store, fixture_removing("p"), T0);
    expect_refused(store, agent_request(1, AGENT, 0, "db/x", P0), LAPSE_FAILED_PRECONDITION, "only if a policy rule");
    points_finish(store);
}

Test(store_responsible, a_leaver_cannot_be_the_responsible_person)
{
    struct store *store = store_with_agents();
    agent_logs_in(store, 50, P2, "");
    fixture_must(store, agent_request(1, P0, 0, "db/*", ""), T0);
    fixture_must(store, offboard_command(P2), T0);
    struct command derived = agent_request(2, AGENT, 50, "db/x", "");
    derived.request.terms.parent = fixture_id(1);
    const struct command all[] = {agent_request(2, AGENT, 50, "db/x", ""), agent_request(2, AGENT, 0, "any/x", P2),
                                  agent_request(2, AGENT, 0, "own/x", ""), derived};
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        expect_refused(store, all[i], LAPSE_FAILED_PRECONDITION, "is locked or disabled");
    points_finish(store);
}

Test(store_responsible, the_person_is_inherited_from_parent_extended_grant_and_task)
{
    struct store *store = store_with_agents();
    struct command child = agent_request(2, AGENT, 0, "db/x", ""), more = fixture_request(3);
    fixture_must(store, agent_request(1, P0, 0, "db/*", ""), T0);
    child.request.terms.parent = fixture_id(1);
    child.request.terms.subject = S(HELPER);
    expect_responsible(store, child, P0, RESPONSIBLE_BY_INHERITANCE);
    more.principal = S(AGENT);
    more.request.terms = (struct grant){.extends = fixture_id(1), .justification = S("more")};
    expect_responsible(store, more, P0, RESPONSIBLE_BY_INHERITANCE);

    struct command for_helper = agent_request(5, AGENT, 0, "any/x", ""),
                   by_helper = agent_request(6, HELPER, 0, "dba/x", "");
    for_helper.request.terms.subject = by_helper.request.terms.subject = S(HELPER);
    fixture_must(store, agent_request(4, P1, 0, "task/x", ""), T0);
    expect_responsible(store, for_helper, P1, RESPONSIBLE_BY_INHERITANCE);
    expect_responsible(store, by_helper, P1, RESPONSIBLE_BY_INHERITANCE);
    expect_refused(store, agent_request(7, AGENT, 0, "any/x", P3), LAPSE_PERMISSION_DENIED, "cannot name another user");
    points_finish(store);
}

Test(store_responsible, the_person_may_end_the_grant_and_counts_as_its_requester_for_approvals)
{
    struct store *store = store_with_agents();
    agent_logs_in(store, 50, P0, "");
    fixture_must(store, give_roles(P0, ROLE_APPROVER), T0);
    fixture_must(store, agent_request(1, AGENT, 50, "db/x", ""), T0);
    fixture_must(store, agent_request(2, AGENT, 50, "ask/x", ""), T0);
    fixture_must(store, agent_request(3, AGENT, 50, "self/x", ""), T0);
    expect_refused(store, fixture_about(COMMAND_REVOKE, 1, P1), LAPSE_PERMISSION_DENIED, "may not REVOKE");
    expect_refused(store, fixture_about(COMMAND_CANCEL, 2, P1), LAPSE_PERMISSION_DENIED, "may not CANCEL");
    expect_refused(store, fixture_about(COMMAND_APPROVE, 2, P0), LAPSE_PERMISSION_DENIED, "or their AI agents");
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, P0), T0);
    fixture_must(store, fixture_about(COMMAND_CANCEL, 2, P0), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 3, P0), T0);
    points_finish(store);
}

Test(store_responsible, the_person_cannot_review_the_break_glass_grant_of_their_ai_agent)
{
    struct store *store = store_with_agents();
    struct command request = agent_request(1, AGENT, 50, "now/x", ""),
                   close = fixture_about(COMMAND_CLOSE_REVIEW, 1, P0);
    agent_logs_in(store, 50, P0, "");
    fixture_must(store, give_roles(P0, ROLE_APPROVER), T0);
    request.request.terms.break_glass = true;
    fixture_must(store, request, T0);
    close.close_review.verdict = REVIEW_JUSTIFIED;
    close.close_review.comment = S("it was needed");
    expect_refused(store, close, LAPSE_PERMISSION_DENIED, "cannot review it");
    close.principal = S("user:app1");
    fixture_must(store, close, T0);
    points_finish(store);
}

/* Making the domain local would change the responsible person's name, and offboarding would then miss the grant. */
Test(store_responsible, the_domain_of_the_person_cannot_become_a_local_domain)
{
    struct store *store = store_with_agents();
    fixture_must(store, give_roles("user:x@corp.example", ROLE_REQUESTER), T0);
    fixture_must(store, agent_request(1, AGENT, 0, "any/x", "user:x@corp.example"), T0);
    fixture_must(store, give_roles("user:x@corp.example", 0), T0);
    struct command own = {.type = COMMAND_SET_LOCAL_DOMAIN,
                          .principal = slice_str("user:ops"),
                          .set_local_domain.domain = slice_str("corp.example")};
    own.set_local_domain.add = 1;
    expect_refused(store, own, LAPSE_FAILED_PRECONDITION, "is named in");
    points_finish(store);
}

/* The store is restored first, so it must rebuild its record of the responsible persons. */
Test(store_responsible, G5_offboarding_disabling_and_a_lock_end_their_agents_access_under_one_barrier)
{
    for (int way = 0; way < 3; way++) {
        struct store *before = store_with_agents();
        struct command point = fixture_register("gateway", 7, "db/*");
        struct points_log log = {0};
        fixture_must(before, point, T0);
        agent_logs_in(before, 50, P0, "");
        agent_logs_in(before, 51, P1, "");
        fixture_must(before, agent_request(1, AGENT, 50, "db/x", ""), T0);
        fixture_must(before, agent_request(2, AGENT, 50, "ask/x", ""), T0);
        fixture_must(before, agent_request(3, AGENT, 51, "db/y", ""), T0);
        struct buf snapshot = fixture_snapshot(before, 4096);
        struct store *store = fixture_restore(buf_slice(&snapshot), 4096, NULL, NULL);
        buf_free(&snapshot);
        store_free(before);

        (void)points_apply_logged(store,
                                  way == 0   ? offboard_command(P0)
                                  : way == 1 ? lock_of(P0)
                                             : scim_disable(store, P0),
                                  T0, &log);
        expect_eq(fixture_state(store, 1), GRANT_REVOKED, "way %d", way);
        expect_eq(fixture_state(store, 2), GRANT_CANCELLED, "way %d", way);
        expect_eq(fixture_state(store, 3), GRANT_ACTIVE, "way %d", way);
        uint64_t barrier = 0;
        for (uint32_t i = 0; i < log.n; i++)
            if (log.named[i] != 0) {
                expect(barrier == 0 || barrier == log.named[i], "way %d has two barriers", way);
                barrier = log.named[i];
            }
        expect(points_barrier(store, barrier).points == 1 && !points_barrier(store, barrier).done, "way %d", way);
        expect(!responsible_for_any(store, S(P0)) && responsible_for_any(store, S(P1)));
        points_finish(store);
    }
}

Test(store_responsible, a_rule_requires_login_claims_and_the_grant_keeps_them)
{
    struct store *store = store_with_agents();
    agent_logs_in(store, 50, "", "ref=main image=agent@sha256:1 pod=a-7");
    agent_logs_in(store, 51, "", "ref=release/2 image=agent@sha256:1");
    agent_logs_in(store, 52, "", "ref=main2 image=agent@sha256:1");
    agent_logs_in(store, 53, "", "ref=main pod=image=agent@sha256:1");
    expect_refused(store, agent_request(1, AGENT, 0, "main/x", ""), LAPSE_FAILED_PRECONDITION,
                   "the login must have the claim ref=main");
    expect_refused(store, agent_request(1, AGENT, 52, "main/x", ""), LAPSE_FAILED_PRECONDITION,
                   "must have the claim ref=main");
    expect_refused(store, agent_request(1, AGENT, 53, "main/x", ""), LAPSE_FAILED_PRECONDITION,
                   "must have the claim image=");
    fixture_must(store, agent_request(1, AGENT, 50, "main/x", ""), T0);
    fixture_must(store, agent_request(2, AGENT, 51, "main/x", ""), T0);

    /* After the logout, a new version of the policy evaluates the grants by their stored claims. */
    fixture_must(store, log_out("user:ops", AGENT), T0);
    fixture_must(store, policy_for_branch("ref=trunk"), T0);
    fixture_must(store, fixture_advance(100), T0);
    expect_eq(fixture_state(store, 1), GRANT_REVOKED);
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE);
    const struct grant grant = fixture_get(store, 1);
    expect(grant.n_claims == 3 && slice_equal(grant.claims[2], S("pod=a-7")));
    points_finish(store);
}

Test(store_responsible, a_token_at_a_gateway_carries_the_person_and_the_claims_of_its_grant)
{
    struct store *store = store_with_agents();
    struct command token = fixture_about(COMMAND_SET_TOKEN, 1, AGENT),
                   by_gateway = agent_request(2, "user:ep", 0, "mcp/x", "");
    agent_logs_in(store, 50, P0, "ref=main");
    struct command connect = agent_request(1, AGENT, 50, "mcp/y", "");
    connect.request.terms.actions[0] = S("connect");
    fixture_must(store, connect, T0);
    token.set_token.token_sha256 = by_gateway.request.presented_token = key(99);
    by_gateway.request.terms.requested_via = S("user:ep");
    fixture_must(store, token, T0);
    expect_responsible(store, by_gateway, P0, RESPONSIBLE_BY_INHERITANCE);
    expect_eq(fixture_get(store, 2).n_claims, 1);
    points_finish(store);
}

/* Returns a string of `len` bytes that starts with `start` and the `number`th letter. */
static struct slice pad_string(struct arena *arena, const char *start, uint32_t number, size_t len)
{
    char *string = memset(arena_alloc(arena, len), 'a' + (int)number, len);
    return slice_of(memcpy(string, start, strlen(start)), len);
}

Test(store_responsible, G11_a_grant_whose_parameters_fit_only_separately_is_refused)
{
    struct store *store = store_with_agents();
    struct arena arena = {0};
    struct login login = login_of(AGENT, 50, NULL);
    login.authenticated_by = S("key");
    login.responsible = pad_string(&arena, "user:", 25, LIMIT_PRINCIPAL);
    struct command assignment = give_roles("", ROLE_APPROVER);
    assignment.set_roles.member = login.responsible;
    fixture_must(store, assignment, T0);
    for (; login.n_claims < LIMIT_STORED_CLAIMS; login.n_claims++)
        login.claims[login.n_claims] = pad_string(&arena, "claim=", login.n_claims, LIMIT_STORED_CLAIM);
    fixture_must(store, issuer_command(COMMAND_LOG_IN, login), T0);

    struct slice approvers[LIMIT_STEPS][2];
    struct policy_step steps[LIMIT_STEPS];
    for (uint32_t i = 0; i < LIMIT_STEPS; i++) {
        for (uint32_t j = 0; j < 2; j++)
            approvers[i][j] = pad_string(&arena, "user:", 2 * i + j, LIMIT_STEP_PATTERNS / 2 - 1);
        steps[i] = (struct policy_step){.count = 1, .approvers = {approvers[i], 2}};
        assignment.set_roles.member = approvers[i][0];
        fixture_must(store, assignment, T0);
    }
    struct policy_rule rule = {.name = pad_string(&arena, "", 0, LIMIT_POLICY),
                               .requesters = PATTERNS(S("*")),
                               .resources = PATTERNS(S("db/*")),
                               .steps = {steps[0], steps[1], steps[2], steps[3]},
                               .n_steps = LIMIT_STEPS,
                               .login_by =
                                   PATTERNS(S("key"), pad_string(&arena, "", 0, 125), pad_string(&arena, "", 1, 125),
                                            pad_string(&arena, "", 2, 125), pad_string(&arena, "", 3, 125))};
    fixture_must(store, fixture_applying(&(struct policy){.name = S("p"), .rules = &rule, .n_rules = 1}), T0);

    struct command request = agent_request(1, AGENT, 50, "db/x", "");
    struct grant *terms = &request.request.terms;
    terms->binding.certificate_sha256 = key(1);
    terms->binding.spiffe_id = pad_string(&arena, "spiffe://a/", 0, LIMIT_PRINCIPAL);
    for (uint32_t i = 0; i < LIMIT_NETWORKS; terms->binding.n_networks = ++i)
        terms->binding.networks[i] = S("2001:1db8:1111:1111:1111:1111:1111:1111/128");
    for (uint32_t i = 0; i < LIMIT_ACTIONS; terms->n_actions = ++i)
        terms->actions[i] = pad_string(&arena, "", i, LIMIT_ACTION);
    for (uint32_t i = 0; i < LIMIT_LABELS; terms->n_labels = ++i)
        terms->labels[i] = (struct grant_label){pad_string(&arena, "", i, LIMIT_LABEL_KEY),
                                                pad_string(&arena, "", i, LIMIT_LABEL_VALUE)};
    expect_refused(store, request, LAPSE_INVALID_ARGUMENT, "fewer or shorter labels");
    terms->n_labels -= 2;
    fixture_must(store, request, T0);
    arena_free(&arena);
    points_finish(store);
}
