/* Tests roles that are obtained through grants: how they are obtained, when they end, and that they cannot be made
 * permanent. */
#include "base/check.h"
#include "proto/policy/eligibility.h"
#include "proto/policy/review.h"
#include "store/lookup/limits.h"
#include "tests/unit/store/admin_roles_fixture.h"
#include "tests/unit/unit.h"

#define TEMP "user:req1"

static struct store *store;

static void setup(void)
{
    store = admin_roles_store();
}

static void teardown(void)
{
    store_free(store);
}

TestSuite(role_grants, .init = setup, .fini = teardown);

static void must_apply(struct command command)
{
    struct store_outcome outcome = fixture_apply(store, command, T0);
    expect_eq(outcome.error.code, LAPSE_OK, "command %d: %s", command.type, outcome.error.message);
}

static void expect_denied(struct command command, const char *word)
{
    expect_refused(store, command, LAPSE_PERMISSION_DENIED, word);
}

static void obtain_role(struct command request)
{
    struct command approve = fixture_about(COMMAND_APPROVE, 0, "user:app1");
    approve.approve.grant = request.request.grant;
    must_apply(request);
    must_apply(approve);
}

static struct command policy_named(const char *name, struct policy_rule rule)
{
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    expect(lapse_is_ok(policy_encode(&(struct policy){.name = slice_str(name), .rules = &rule, .n_rules = 1}, &value)));
    const struct command command = {.type = COMMAND_APPLY_POLICY, .apply_policy.policy = keep(&value)};
    buf_free(&value);
    return sent_by("user:ops", command);
}

static struct command make_eligible(const char *name, const char *member, const char *resource)
{
    const struct eligibility eligibility = {.name = slice_str(name),
                                            .member = slice_str(member),
                                            .resources = {slice_str(resource)},
                                            .n_resources = 1,
                                            .reason = slice_str("on call"),
                                            .expires_ms = T0 + DAY_MS};
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    expect(lapse_is_ok(eligibility_encode(&eligibility, &value)));
    const struct command command = {.type = COMMAND_PUT_ELIGIBILITY, .put_eligibility.eligibility = keep(&value)};
    buf_free(&value);
    return sent_by("user:ops", command);
}

static struct command about_name(enum command_type type, const char *name)
{
    return fixture_named(type, TEMP, name);
}

Test(role_grants, G3_each_role_holds_from_its_approval_to_its_deadline_also_after_a_restore)
{
    for (uint32_t role = ROLE_APPROVER; role <= ROLE_AUDITOR; role <<= 1) {
        must_apply(request_role(role, TEMP, role));
        expect_eq(admin_roles_at(store, TEMP, T0) & role, 0);
        must_apply(fixture_about(COMMAND_APPROVE, role, "user:app1"));
        expect_eq(admin_roles_at(store, TEMP, T0) & role, role);
    }
    struct store *was = store;
    store = restored_from(was);
    store_free(was);
    expect_eq(admin_roles_at(store, TEMP, T0 + HOUR_MS - 1), ADMIN_ROLE_MASK);
    expect_eq(admin_roles_at(store, TEMP, T0 + HOUR_MS), 0);
    expect_eq(admin_roles_at(store, "user:req2", T0), 0);
    const struct command lock = sent_by(TEMP, lock_on(LOCK_SUBJECT, "user:dev1", 0));
    expect_eq(fixture_apply(store, lock, T0 + HOUR_MS - 1).error.code, LAPSE_OK);
    expect_eq(fixture_apply(store, lock, T0 + HOUR_MS).error.code, LAPSE_PERMISSION_DENIED, "without any ADVANCE");
    catch_up_to(store, T0 + HOUR_MS);
}

Test(role_grants, a_revocation_a_lock_and_a_bulk_revocation_end_a_role_grant_immediately)
{
    obtain_role(request_role(1, TEMP, ROLE_OPERATOR));
    must_apply(lock_on(LOCK_RESOURCE, "lapse/*", 0));
    expect_eq(admin_roles_at(store, TEMP, T0), 0);
    must_apply(lift_lock("resource:lapse/*"));
    must_apply(lock_on(LOCK_SUBJECT, TEMP, 0));
    expect_eq(admin_roles_at(store, TEMP, T0), 0);
    must_apply(lift_lock("subject:" TEMP));
    expect_eq(admin_roles_at(store, TEMP, T0), ROLE_OPERATOR);
    must_apply(fixture_about(COMMAND_REVOKE, 1, "user:app1"));
    expect_eq(admin_roles_at(store, TEMP, T0), 0);

    struct policy_rule rule = governed_rule("many", "db/*");
    rule.automatic = true;
    must_apply(policy_named("many", rule));
    must_apply(give_roles("user:dev1", ROLE_REQUESTER));
    for (uint64_t i = 0; i < 3 * LIMIT_ADVANCE_BATCH; i++)
        must_apply(sent_by("user:dev1", fixture_request(100 + i)));
    obtain_role(request_role(2, TEMP, ROLE_OPERATOR));
    must_apply(sent_by("user:ops", (struct command){.type = COMMAND_BULK_REVOKE,
                                                    .bulk_revoke = {.filter.resource = slice_str("*"),
                                                                    .reason = slice_str("incident")}}));
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE, "its own event is still to come");
    expect_eq(admin_roles_at(store, TEMP, T0), 0);
}

Test(role_grants, neither_the_built_in_rule_nor_a_pattern_grants_a_role)
{
    struct command wide = request_role(1, TEMP, ROLE_OPERATOR);
    static const char *const patterns[] = {"*", "lapse/*", "lapse/roles/*"};
    for (size_t i = 0; i < ARRAY_LEN(patterns); i++) {
        must_apply(policy_named("test", governed_rule("wide", patterns[i])));
        expect_denied(request_role(9, TEMP, ROLE_OPERATOR), "a wildcard pattern never grants a role");
        wide.request.grant = fixture_id(1 + i);
        wide.request.terms.resource = slice_str(patterns[i]);
        obtain_role(wide);
        expect_eq(admin_roles_at(store, TEMP, T0), 0, "a grant for %s", patterns[i]);
    }
    must_apply(sent_by("user:ops", about_name(COMMAND_REMOVE_POLICY, "test")));
    expect_denied(request_role(9, TEMP, ROLE_OPERATOR), "a role needs a policy");
}

Test(role_grants, an_eligibility_must_name_the_role)
{
    struct policy_rule rule = governed_rule("roles", ALL_ROLES);
    rule.eligibility = true;
    must_apply(policy_named("test", rule));
    must_apply(make_eligible("all", TEMP, "*"));
    expect_refused(store, request_role(1, TEMP, ROLE_OPERATOR), LAPSE_FAILED_PRECONDITION, "eligibility");
    must_apply(make_eligible("on-call", TEMP, "lapse/roles/operator"));
    must_apply(request_role(1, TEMP, ROLE_OPERATOR));
}

Test(role_grants, a_role_grant_cannot_be_derived_delegated_bound_counted_or_given_a_token)
{
    struct policy_rule rules[] = {governed_rule("roles", ALL_ROLES), governed_rule("all", "*")};
    rules[0].delegation_depth = rules[1].delegation_depth = 2;
    must_apply(governed_policy(rules, 2));
    struct command request = request_role(1, TEMP, ROLE_OPERATOR);
    request.request.terms.resource = slice_str("*");
    obtain_role(request);
#define WITH(change, word)                                                                                             \
    request = request_role(2, TEMP, ROLE_OPERATOR);                                                                    \
    request.request.terms.change;                                                                                      \
    expect_denied(request, word)
    WITH(parent = fixture_id(1), "cannot be derived");
    WITH(subject = slice_str("user:ops"), "for another subject");
    WITH(max_uses = 1, "use limit");
    WITH(binding.spiffe_id = slice_str("spiffe://x/a"), "bound only to its subject");
    WITH(actions[0] = slice_str("read"), "one action");
    obtain_role(request_role(2, TEMP, ROLE_OPERATOR));
    struct command token = fixture_about(COMMAND_SET_TOKEN, 2, TEMP);
    token.set_token.token_sha256 = key(1);
    expect_not(fixture_apply(store, token, T0).error.code == LAPSE_OK);
}

Test(role_grants, a_role_grant_lasts_two_hours_with_extensions_and_at_most_a_day_under_any_rule)
{
    struct command more = {.type = COMMAND_REQUEST, .principal = slice_str(TEMP), .request.grant = fixture_id(2)};
    more.request.terms = (struct grant){.extends = fixture_id(1), .justification = slice_str("not done yet")};
    obtain_role(request_role(1, TEMP, ROLE_OPERATOR));
    more.request.terms.duration_ms = HOUR_MS + 1;
    expect_refused(store, more, LAPSE_FAILED_PRECONDITION, "the limit is 2h");
    more.request.terms.duration_ms = HOUR_MS;
    obtain_role(more);
    expect_eq(admin_roles_at(store, TEMP, T0 + 2 * HOUR_MS - 1), ROLE_OPERATOR);
    expect_eq(admin_roles_at(store, TEMP, T0 + 2 * HOUR_MS), 0);

    struct policy_rule rule = governed_rule("roles", ALL_ROLES);
    rule.max_duration_ms = 30 * DAY_MS;
    must_apply(policy_named("test", rule));
    struct command request = request_role(3, TEMP, ROLE_AUDITOR);
    request.request.terms.duration_ms = DAY_MS + 1;
    expect_refused(store, request, LAPSE_FAILED_PRECONDITION, "at most 1d");
}

Test(role_grants, break_glass_grants_a_role_immediately_with_a_review)
{
    struct policy_rule rule = governed_rule("emergency", "lapse/roles/operator");
    struct command request = request_role(1, TEMP, ROLE_OPERATOR);
    rule.break_glass = rule.automatic = request.request.terms.break_glass = true;
    must_apply(policy_named("emergency", rule));
    must_apply(request);
    expect_eq(admin_roles_at(store, TEMP, T0), ROLE_OPERATOR);
    expect_not_null(store_object_at(store, OBJECT_REVIEW, 0));
}

Test(role_grants, one_subject_cannot_use_the_whole_quota)
{
    for (uint32_t i = 1; i <= LIMIT_ROLE_GRANTS_PER_SUBJECT; i++)
        must_apply(request_role(i, TEMP, ROLE_OPERATOR));
    expect_refused(store, request_role(100, TEMP, ROLE_AUDITOR), LAPSE_RESOURCE_EXHAUSTED, "for roles");
    must_apply(request_role(101, "user:req2", ROLE_OPERATOR));
    must_apply(fixture_about(COMMAND_CANCEL, 3, TEMP));
    must_apply(request_role(100, TEMP, ROLE_AUDITOR));
}

Test(role_grants, a_temporary_approver_approves_access_but_no_role)
{
    struct policy_rule rules[] = {governed_rule("roles", ALL_ROLES), governed_rule("all", "*")};
    rules[0].self_approval = true;
    must_apply(governed_policy(rules, 2));
    obtain_role(request_role(1, TEMP, ROLE_APPROVER));
    must_apply(request_role(2, TEMP, ROLE_APPROVER));
    must_apply(request_role(3, "user:req2", ROLE_APPROVER));
    expect_denied(fixture_about(COMMAND_APPROVE, 2, TEMP), "temporary approver");
    expect_denied(fixture_about(COMMAND_APPROVE, 3, TEMP), "temporary approver");

    must_apply(give_roles("user:app1", 0));
    must_apply(give_roles("user:app2", 0));
    struct command request = sent_by("user:req2", fixture_request(4));
    request.request.terms.subject = request.principal;
    must_apply(request);
    must_apply(fixture_about(COMMAND_APPROVE, 4, TEMP));
    expect_eq(fixture_state(store, 4), GRANT_ACTIVE);
}

Test(role_grants, a_temporary_operator_can_do_routine_work)
{
    obtain_role(request_role(1, TEMP, ROLE_OPERATOR));
    must_apply(sent_by(TEMP, give_roles("user:new", ROLE_REQUESTER)));
    must_apply(sent_by(TEMP, policy_named("orders", governed_rule("read", "db/*"))));
    must_apply(about_name(COMMAND_REMOVE_POLICY, "orders"));
    must_apply(sent_by(TEMP, make_eligible("orders", "user:new", "db/*")));
    must_apply(sent_by(TEMP, lock_on(LOCK_SUBJECT, "user:new", 0)));
    must_apply(sent_by(TEMP, lift_lock("subject:user:new")));
    must_apply(sent_by(TEMP, lock_on(LOCK_SUBJECT, "user:app2", 0)));
    must_apply(sent_by(TEMP, offboard_one("user:new")));
}

Test(role_grants, a_temporary_operator_binds_no_admin_role_by_name_prefix_group_or_account)
{
    static const char *const members[] = {TEMP, "user:req*", "group:theirs", "spiffe://x/theirs"};
    const struct account account = {
        .issuer = slice_str("corp"), .id = slice_str("theirs"), .person = slice_str("user:ops")};
    obtain_role(request_role(1, TEMP, ROLE_OPERATOR));
    for (size_t i = 0; i < ARRAY_LEN(members); i++)
        for (uint32_t role = ROLE_APPROVER; role <= ROLE_PROBER; role <<= 1) {
            expect_denied(sent_by(TEMP, give_roles(members[i], ROLE_REQUESTER | role)), "temporary operator");
            expect_denied(sent_by(TEMP, give_roles_until(members[i], role, -HOUR_MS)), "temporary operator");
        }
    expect_denied(put_account(TEMP, &account), "temporary operator");
    expect_denied(sent_by(TEMP, put_issuer("theirs")), "temporary operator");
    expect_denied(about_name(COMMAND_RELEASE_NAME, "user:ops"), "temporary operator");
    expect_denied((struct command){.type = COMMAND_SET_LOCAL_DOMAIN,
                                   .principal = slice_str(TEMP),
                                   .set_local_domain.domain = slice_str("theirs.example")},
                  "temporary operator");
    expect_denied(
        sent_by(TEMP, (struct command){.type = COMMAND_SET_TIME, .set_time = {.time_ms = T0 - DAY_MS, .grants = 1}}),
        "temporary operator");
}

Test(role_grants, a_temporary_operator_changes_nothing_that_decides_who_gets_a_role)
{
    struct policy_rule automatic = governed_rule("mine", "lapse/roles/operator"), deny = governed_rule("never", "*");
    automatic.automatic = deny.deny = true;
    obtain_role(request_role(1, TEMP, ROLE_OPERATOR));
    must_apply(policy_named("never", deny));
    must_apply(make_eligible("on-call", "user:req2", "lapse/roles/operator"));
    must_apply(lock_on(LOCK_RESOURCE, "lapse/roles/approver", 0));
    must_apply(lock_on(LOCK_SUBJECT, "user:app2", 0));
    expect_denied(sent_by(TEMP, policy_named("mine", automatic)), "allows or denies a role");
    expect_denied(sent_by(TEMP, policy_named("never", governed_rule("other", "db/*"))), "allows or denies a role");
    expect_denied(about_name(COMMAND_REMOVE_POLICY, "test"), "allows or denies a role");
    expect_denied(sent_by(TEMP, make_eligible("mine", "user:req*", "lapse/roles/operator")), "eligible for a role");
    struct command certify = about_name(COMMAND_CERTIFY_ELIGIBILITY, "on-call");
    certify.certify_eligibility.expires_ms = T0 + 100 * DAY_MS;
    expect_denied(certify, "eligible for a role");
    expect_denied(sent_by(TEMP, lift_lock("resource:lapse/roles/approver")), "blocks a user's role");
    expect_denied(sent_by(TEMP, lift_lock("subject:user:app2")), "blocks a user's role");
    expect_denied(sent_by(TEMP, lock_on(LOCK_SUBJECT, "user:app2", -1)), "blocks a user's role");
}

Test(role_grants, a_temporary_operator_cannot_remove_a_standing_operator)
{
    const struct account other = {
        .issuer = slice_str(CERTIFICATE_ISSUER), .id = slice_str("user:ops-safe"), .person = slice_str("user:boss")};
    must_apply(give_roles("group:ops", ROLE_OPERATOR));
    must_apply(give_roles("user:ops-safe", ROLE_OPERATOR));
    must_apply(put_account("user:ops", &other));
    must_apply(log_in("user:by-group", 1, "group:ops"));
    obtain_role(request_role(1, TEMP, ROLE_OPERATOR));
    static const char *const operators[] = {"user:ops", "user:by-group", "user:boss"};
    for (size_t i = 0; i < ARRAY_LEN(operators); i++) {
        expect_denied(sent_by(TEMP, lock_on(LOCK_SUBJECT, operators[i], 0)), "log out a standing operator");
        expect_denied(sent_by(TEMP, offboard_one(operators[i])), "log out a standing operator");
        expect_denied(log_out(TEMP, operators[i]), "log out a standing operator");
    }
    expect_denied(sent_by(TEMP, give_roles("user:ops", 0)), "temporary operator");
    expect_denied(sent_by(TEMP, give_roles("group:ops", ROLE_REQUESTER)), "temporary operator");
    expect_denied(sent_by(TEMP, start_campaign_on("all", NULL, -1)), "temporary operator");
}

Test(role_grants, a_temporary_operator_removes_no_role_by_offboarding)
{
    const struct account other = {
        .issuer = slice_str(CERTIFICATE_ISSUER), .id = slice_str("user:app2"), .person = slice_str("user:boss")};
    must_apply(put_account("user:ops", &other));
    obtain_role(request_role(1, TEMP, ROLE_OPERATOR));
    expect_denied(sent_by(TEMP, offboard_one("user:app1")), "lock them");
    expect_denied(sent_by(TEMP, offboard_one("user:boss")), "lock them");
    expect_denied(sent_by(TEMP, offboard_one("user:ep")), "lock them");
    must_apply(sent_by(TEMP, lock_on(LOCK_SUBJECT, "user:app1", 0)));
}

Test(role_grants, a_temporary_operator_cannot_restore_the_role_of_a_locked_principal)
{
    obtain_role(request_role(1, TEMP, ROLE_OPERATOR));
    obtain_role(request_role(2, "user:req2", ROLE_OPERATOR));
    must_apply(lock_on(LOCK_SUBJECT, "user:req2", 0));
    expect_denied(sent_by(TEMP, lift_lock("subject:user:req2")), "blocks a user's role");
    expect_denied(sent_by(TEMP, lock_on(LOCK_SUBJECT, "user:req2", -1)), "blocks a user's role");
}

Test(role_grants, a_temporary_operator_cannot_create_a_self_service_role_rule)
{
    struct policy_rule automatic = governed_rule("mine", "db/*"), own = automatic;
    automatic.automatic = own.self_approval = true;
    obtain_role(request_role(1, TEMP, ROLE_OPERATOR));
    expect_denied(sent_by(TEMP, policy_named("orders", automatic)), "without another person");
    expect_denied(sent_by(TEMP, policy_named("orders", own)), "without another person");

    struct policy_rule rules[] = {automatic, governed_rule("web", "web/*")};
    must_apply(policy_named("orders", governed_rule("roles", ALL_ROLES)));
    must_apply(governed_policy(rules, 1));
    /* The temporary operator may keep the automatic rule that a permanent operator added. */
    must_apply(sent_by(TEMP, governed_policy(rules, 2)));
    rules[0].resources = governed_rule("mine", "hosts/*").resources;
    expect_denied(sent_by(TEMP, governed_policy(rules, 2)), "without another person");
}

Test(role_grants, temporary_approvers_cannot_review_the_role_grants_of_each_other)
{
    struct policy_rule rule = governed_rule("emergency", ALL_ROLES);
    struct command first = request_role(1, TEMP, ROLE_APPROVER), second = request_role(2, "user:req2", ROLE_APPROVER);
    struct command close = fixture_about(COMMAND_CLOSE_REVIEW, 2, TEMP);
    close.close_review.verdict = REVIEW_JUSTIFIED;
    close.close_review.comment = slice_str("as agreed");
    rule.break_glass = rule.automatic = first.request.terms.break_glass = second.request.terms.break_glass = true;
    must_apply(policy_named("emergency", rule));
    must_apply(first);
    must_apply(second);
    expect_denied(close, "temporary approver");
    must_apply(sent_by("user:app1", close));
}
