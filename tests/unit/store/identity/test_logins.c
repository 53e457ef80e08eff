/* Tests logins: which user a login key belongs to, that user's groups, and what remains when a login ends. See
 * docs/design/identity.md#logins. */
#include <stdio.h>

#include "base/check.h"
#include "proto/grant/lock.h"
#include "proto/policy/eligibility.h"
#include "proto/policy/policy.h"
#include "store/identity/limits.h"
#include "store/limits.h"
#include "store/operations/limits.h"
#include "tests/unit/store/logins_fixture.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

static uint32_t roles_with(const struct store *store, const char *principal, uint8_t number)
{
    return store_roles_of_login(store, slice_str(principal), key(number));
}

static enum grant_verdict check_with(const struct store *store, uint8_t number)
{
    struct grant grant;
    bool found;
    const struct grant_query query = {.subject = slice_str("user:dev1"),
                                      .resource = slice_str("db/prod/orders"),
                                      .action = slice_str("read"),
                                      .key = key(number)};
    return store_check(store, &query, store_time_ms(store), &grant, &found);
}

Test(logins, a_caller_has_the_groups_of_their_login_and_others_those_of_their_newest)
{
    struct store *store = store_with_issuer();
    fixture_must(store, give_roles("group:dba", ROLE_APPROVER), T0);
    fixture_must(store, log_in("user:dev7", 1, "group:dba"), T0);
    expect_eq(roles_with(store, "user:dev7", 1), ROLE_APPROVER);
    expect_eq(store_roles_of(store, slice_str("user:dev7")), ROLE_APPROVER);
    fixture_must(store, log_in("user:dev7", 2, NULL), T0 + 1);
    expect_eq(roles_with(store, "user:dev7", 1), ROLE_APPROVER);
    expect_eq(roles_with(store, "user:dev7", 2), 0);
    expect_eq(store_roles_of(store, slice_str("user:dev7")), 0);
    expect_eq(roles_with(store, "user:dev8", 1), 0, "a key is one person's");
    points_finish(store);
}

Test(logins, leaving_a_group_takes_effect_at_the_next_renewal)
{
    struct store *store = store_with_issuer();
    fixture_must(store, give_roles("group:dba", ROLE_APPROVER), T0);
    fixture_must(store, log_in("user:dev7", 1, "group:dba"), T0);
    fixture_must(store, issuer_command(COMMAND_RENEW_LOGIN, login_of("user:dev7", 1, NULL)), T0 + HOUR_MS);
    expect_eq(roles_with(store, "user:dev7", 1), 0);
    struct login outsider = login_of("user:dev7", 1, "group:dba");
    outsider.issuer_subject = slice_str("somebody else");
    expect_refused(store, issuer_command(COMMAND_RENEW_LOGIN, outsider), LAPSE_UNAUTHENTICATED, "log in again");
    points_finish(store);
}

Test(logins, a_logout_locks_its_key_immediately_and_not_the_person)
{
    struct store *store = store_with_issuer();
    fixture_must(store, log_in("user:dev1", 1, NULL), T0);
    fixture_must(store, log_in("user:dev1", 2, NULL), T0);
    points_activate(store, 1);
    expect_eq(check_with(store, 1), GRANT_ALLOWS);
    struct store_outcome out = fixture_must(store, log_out("user:dev1", "user:dev1"), T0);
    expect_eq(out.n_events, 2, "a lock for each key");
    expect_eq(check_with(store, 1), GRANT_LOCKED);
    expect_eq(check_with(store, 2), GRANT_LOCKED);
    expect_eq(check_with(store, 3), GRANT_ALLOWS);
    expect_refused(store, log_out("user:dev1", "user:dev1"), LAPSE_NOT_FOUND, "not logged in");
    expect_refused(store, log_in("user:dev1", 1, NULL), LAPSE_ALREADY_EXISTS, "new key");
    fixture_must(store, log_in("user:dev1", 3, NULL), T0);
    expect(store_login_is_live(store, slice_str("user:dev1"), key(3)));
    points_finish(store);
}

Test(logins, G11_a_large_logout_does_not_copy_its_reason_into_every_lock)
{
    const uint8_t n_logins = 3 * LIMIT_LOGINS_PER_PERSON;
    const char *build = "spiffe://example.org/ci/build";
    struct store *store = store_with_issuer();
    for (uint8_t i = 1; i <= n_logins; i++)
        fixture_must(store, log_in(build, i, NULL), T0);
    struct command command = log_out("user:ops", build);
    command.log_out.reason = slice_str("the runner was compromised");
    expect_eq(fixture_must(store, command, T0).n_events, n_logins);
    uint32_t n_copies = 0;
    for (uint32_t i = 0; i < n_logins; i++) {
        struct lock lock = {0};
        expect(lapse_is_ok(lock_decode(store_object_at(store, OBJECT_LOCK, i)->value, &lock, NULL)));
        n_copies += slice_equal(lock.reason, command.log_out.reason);
    }
    expect_eq(n_copies, LIMIT_LOGINS_PER_PERSON);
    points_finish(store);
}

Test(logins, a_command_by_an_ended_login_is_refused)
{
    struct store *store = store_with_issuer();
    fixture_must(store, log_in("user:req1", 1, NULL), T0);
    struct command request = fixture_request(1);
    request.login = key(2);
    expect_refused(store, request, LAPSE_UNAUTHENTICATED, "log in again");
    request.login = key(1);
    fixture_must(store, request, T0);
    fixture_must(store, log_out("user:ops", "user:req1"), T0);
    request = fixture_request(2);
    request.login = key(1);
    expect_refused(store, request, LAPSE_UNAUTHENTICATED, "log in again");
    request.login = (struct slice){0};
    fixture_must(store, request, T0);
    points_finish(store);
}

Test(logins, only_operators_log_others_out_and_no_lock_on_a_key_is_lifted)
{
    struct store *store = store_with_issuer();
    fixture_must(store, log_in("user:dev1", 1, NULL), T0);
    expect_refused(store, log_out("user:req1", "user:dev1"), LAPSE_PERMISSION_DENIED, "operator");
    fixture_must(store, log_out("user:ops", "user:dev1"), T0);
    const struct object *lock = store_object_at(store, OBJECT_LOCK, 0);
    expect(slice_starts_with(lock->name, slice_str("login:0101")));
    const struct command unlock = {
        .type = COMMAND_UNLOCK, .principal = slice_str("user:ops"), .unlock.name = lock->name};
    expect_refused(store, unlock, LAPSE_FAILED_PRECONDITION, "new key");
    points_finish(store);
}

Test(logins, a_login_and_the_lock_on_its_key_expire_together)
{
    struct store *store = store_with_issuer();
    fixture_must(store, log_in("user:dev1", 1, NULL), T0);
    fixture_must(store, log_in("user:dev2", 2, NULL), T0);
    fixture_must(store, log_out("user:ops", "user:dev1"), T0);
    expect(store_login_is_live(store, slice_str("user:dev2"), key(2)));
    int64_t until_ms = T0 + 10 * HOUR_MS;
    fixture_apply(store, fixture_advance(100), until_ms);
    expect_null(store_object_at(store, OBJECT_LOGIN, 0));
    expect_null(store_object_at(store, OBJECT_LOCK, 0));
    expect_not(store_login_is_live(store, slice_str("user:dev2"), key(2)));
    points_finish(store);
}

/* Returns a command with which user:dev1 sets token `token` on grant 1. `login` is 0 for a caller without a login. */
static struct command set_token(uint8_t token, uint8_t login)
{
    struct command command = fixture_about(COMMAND_SET_TOKEN, 1, "user:dev1");
    command.set_token.token_sha256 = key(token);
    command.login = login == 0 ? (struct slice){0} : key(login);
    return command;
}

static enum grant_verdict check_token_at(const struct store *store, uint8_t token, int64_t now_ms)
{
    struct grant grant;
    bool found;
    const struct grant_query query = {
        .resource = slice_str("db/prod/orders"), .action = slice_str("read"), .token_sha256 = key(token)};
    return store_check(store, &query, now_ms, &grant, &found);
}

/* Returns a store in which user:dev1 has grant 1, login 1 that expires after one second, and login 2. */
static struct store *store_with_two_logins(void)
{
    struct store *store = store_with_issuer();
    struct login brief = login_of("user:dev1", 1, NULL);
    brief.until_ms = T0 + 1000;
    fixture_must(store, issuer_command(COMMAND_LOG_IN, brief), T0);
    fixture_must(store, log_in("user:dev1", 2, NULL), T0);
    points_activate(store, 1);
    return store;
}

static struct command log_out_login(uint8_t number)
{
    static char name[LOGIN_NAME_SIZE];
    struct command command = log_out("user:dev1", NULL);
    command.log_out.name = login_name(slice_str("user:dev1"), key(number), name);
    return command;
}

Test(logins, a_token_is_invalid_after_the_logout_of_its_login_and_can_then_be_replaced)
{
    struct store *store = store_with_two_logins();
    fixture_must(store, set_token(7, 1), T0);
    expect_refused(store, set_token(8, 2), LAPSE_FAILED_PRECONDITION, "already has a token");
    fixture_must(store, issuer_command(COMMAND_RENEW_LOGIN, login_of("user:dev1", 1, NULL)), T0);
    expect_eq(check_token_at(store, 7, T0), GRANT_ALLOWS);
    fixture_must(store, log_out_login(1), T0);
    expect_eq(check_token_at(store, 7, T0), GRANT_LOCKED);
    expect_eq(check_with(store, 2), GRANT_ALLOWS, "the grant stays active");
    fixture_apply(store, fixture_advance(100), T0 + 1000);
    expect_null(store_object_at(store, OBJECT_LOCK, 0));
    expect_eq(check_token_at(store, 7, T0 + 1000), GRANT_PAST_DEADLINE, "the token must not outlast the lock");
    fixture_must(store, set_token(8, 2), T0 + 1000);
    expect_eq(check_token_at(store, 7, T0 + 1000), GRANT_NOT_ACTIVE);
    expect_eq(check_token_at(store, 8, T0 + 1000), GRANT_ALLOWS);
    points_finish(store);
}

Test(logins, a_token_expires_with_its_login_and_survives_the_logout_of_another_login)
{
    struct store *store = store_with_two_logins();
    fixture_must(store, set_token(7, 1), T0);
    fixture_must(store, log_out_login(2), T0);
    expect_eq(check_token_at(store, 7, T0 + 999), GRANT_ALLOWS);
    expect_eq(check_token_at(store, 7, T0 + 1000), GRANT_PAST_DEADLINE);
    points_finish(store);
}

Test(logins, a_logout_does_not_affect_a_token_that_a_certificate_obtained)
{
    struct store *store = store_with_two_logins();
    fixture_must(store, set_token(7, 0), T0);
    fixture_must(store, log_out("user:dev1", "user:dev1"), T0);
    expect_eq(check_token_at(store, 7, T0 + 1000), GRANT_ALLOWS);
    points_finish(store);
}

Test(logins, a_restore_that_keeps_grants_invalidates_the_tokens_of_logins)
{
    struct store *store = store_with_two_logins();
    const uint64_t epoch = (uint64_t)2 << 32;
    fixture_must(store, set_token(7, 2), T0);
    fixture_must(store,
                 (struct command){.type = COMMAND_BEGIN_EPOCH, .begin_epoch = {.epoch = epoch, .keep_grants = true}},
                 T0 + 1);
    fixture_must(
        store,
        (struct command){.type = COMMAND_OPEN_CLUSTER, .principal = slice_str("user:ops"), .open_cluster.epoch = epoch},
        T0 + 1);
    expect_eq(check_with(store, 3), GRANT_ALLOWS);
    expect_eq(check_token_at(store, 7, T0 + 1), GRANT_PAST_DEADLINE);
    points_finish(store);
}

Test(logins, a_name_belongs_to_its_first_account_until_it_is_freed)
{
    struct store *store = store_with_issuer();
    struct login next = login_of("user:dev1", 2, NULL);
    next.issuer_subject = slice_str("whoever got the mail address");
    fixture_must(store, log_in("user:dev1", 1, NULL), T0);
    expect_refused(store, issuer_command(COMMAND_LOG_IN, next), LAPSE_PERMISSION_DENIED, "is already in use");
    const struct command release = {
        .type = COMMAND_RELEASE_NAME, .principal = slice_str("user:ops"), .release_name.name = slice_str("user:dev1")};
    expect_refused(store, release, LAPSE_FAILED_PRECONDITION, "log them out");
    fixture_must(store, log_out("user:ops", "user:dev1"), T0);
    fixture_must(store, release, T0);
    fixture_must(store, issuer_command(COMMAND_LOG_IN, next), T0);
    expect_refused(store, log_in("user:dev1", 3, NULL), LAPSE_PERMISSION_DENIED, "is already in use");
    points_finish(store);
}

Test(logins, the_last_known_groups_outlive_the_login)
{
    struct store *store = store_with_issuer();
    struct account account;
    expect_not(store_account_of(store, slice_str("user:dev1"), &account), "not known isn't none");
    fixture_must(store, log_in("user:dev1", 1, "group:dba"), T0);
    fixture_must(store, log_out("user:ops", "user:dev1"), T0);
    expect(store_account_of(store, slice_str("user:dev1"), &account));
    expect_eq(account.n_groups, 1);
    expect_eq(account.confirmed_ms, T0);
    fixture_must(store, log_in("user:dev1", 2, "group:dba"), T0);
    fixture_must(store, issuer_command(COMMAND_RENEW_LOGIN, login_of("user:dev1", 2, NULL)), T0 + HOUR_MS);
    expect(store_account_of(store, slice_str("user:dev1"), &account));
    expect_eq(account.n_groups, 0);
    expect_eq(account.confirmed_ms, T0 + HOUR_MS);
    points_finish(store);
}

Test(logins, a_workload_token_belongs_to_the_first_key_that_presents_it)
{
    struct store *store = store_with_issuer();
    const char *build = "spiffe://example.org/ci/build";
    struct login login = login_of(build, 1, NULL), thief = login_of(build, 2, NULL);
    login.token = thief.token = key(99);
    fixture_must(store, issuer_command(COMMAND_LOG_IN, login), T0);
    expect_refused(store, issuer_command(COMMAND_LOG_IN, thief), LAPSE_PERMISSION_DENIED, "another key");
    fixture_must(store, log_out("user:ops", build), T0);
    expect_refused(store, issuer_command(COMMAND_LOG_IN, thief), LAPSE_PERMISSION_DENIED, "another key");
    points_finish(store);
}

/* Returns a workload's login, which lasts one hour. Its token lasts ten hours. */
static struct command show_token(uint8_t number, bool new_key)
{
    struct login login = login_of("spiffe://example.org/ci/build", number, NULL);
    login.token = key(99);
    login.until_ms = -HOUR_MS;
    login.token_until_ms = -10 * HOUR_MS;
    login.new_key = new_key;
    return issuer_command(COMMAND_LOG_IN, login);
}

static bool is_login_live(const struct store *store, uint8_t number)
{
    return store_login_is_live(store, slice_str("spiffe://example.org/ci/build"), key(number));
}

Test(logins, a_token_belongs_to_its_key_for_as_long_as_it_is_valid)
{
    struct store *store = store_with_issuer();
    fixture_must(store, show_token(1, false), T0);
    struct store_outcome out = fixture_apply(store, fixture_advance(100), T0 + HOUR_MS);
    expect_eq(out.n_events, 1, "the end of the login emits its event when it occurs");
    expect_not(is_login_live(store, 1));
    expect_eq(fixture_apply(store, show_token(2, false), T0 + HOUR_MS).error.code, LAPSE_PERMISSION_DENIED);
    fixture_must(store, show_token(1, false), T0 + HOUR_MS);
    expect(is_login_live(store, 1), "it may come back with the same key");
    fixture_apply(store, fixture_advance(100), T0 + 2 * HOUR_MS);
    out = fixture_apply(store, fixture_advance(100), T0 + 11 * HOUR_MS);
    expect_eq(out.n_events, 0);
    expect_null(store_object_at(store, OBJECT_LOGIN, 0));
    points_finish(store);
}

Test(logins, a_logged_out_key_stays_rejected_while_its_token_is_valid)
{
    struct store *store = store_with_issuer();
    fixture_must(store, show_token(1, false), T0);
    fixture_must(store, log_out("user:ops", "spiffe://example.org/ci/build"), T0);
    fixture_apply(store, fixture_advance(100), T0 + 9 * HOUR_MS);
    struct store_outcome out = fixture_apply(store, show_token(1, false), T0 + 9 * HOUR_MS);
    expect_eq(out.error.code, LAPSE_PERMISSION_DENIED, "%s", out.error.message);
    points_finish(store);
}

Test(logins, if_a_rule_allows_a_new_key_for_a_token_the_previous_login_ends)
{
    struct store *store = store_with_issuer();
    fixture_must(store, show_token(1, true), T0);
    struct store_outcome out = fixture_must(store, show_token(2, true), T0);
    expect_geq(out.n_events, 2, "a lock on the first key, and a login");
    expect_not(is_login_live(store, 1));
    expect(is_login_live(store, 2));
    expect_refused(store, show_token(1, true), LAPSE_ALREADY_EXISTS, "new key");
    expect_refused(store, show_token(3, false), LAPSE_PERMISSION_DENIED, "another key");
    points_finish(store);
}

Test(logins, an_offboarding_ends_logins_and_a_locked_user_cannot_log_in)
{
    struct store *store = store_with_issuer();
    fixture_must(store, log_in("user:dev1", 1, NULL), T0);
    const struct command offboard = {.type = COMMAND_OFFBOARD,
                                     .principal = slice_str("user:ops"),
                                     .offboard = {.subject = slice_str("user:dev1"), .reason = slice_str("left")}};
    fixture_must(store, offboard, T0);
    expect_not(store_login_is_live(store, slice_str("user:dev1"), key(1)));
    expect_refused(store, log_in("user:dev1", 2, NULL), LAPSE_FAILED_PRECONDITION, "offboarded");
    points_finish(store);
}

Test(logins, an_issuer_with_active_logins_cannot_be_removed)
{
    struct store *store = store_with_issuer();
    const struct command removal = {
        .type = COMMAND_REMOVE_ISSUER, .principal = slice_str("user:ops"), .remove_issuer.name = slice_str("corp")};
    fixture_must(store, show_token(1, false), T0);
    expect_refused(store, removal, LAPSE_FAILED_PRECONDITION, "logged in");
    fixture_must(store, log_out("user:ops", "spiffe://example.org/ci/build"), T0);
    fixture_must(store, removal, T0);
    expect_refused(store, log_in("user:dev1", 2, NULL), LAPSE_FAILED_PRECONDITION, "removed");
    points_finish(store);
}

Test(logins, a_group_is_no_enforcement_point_and_not_the_last_operator)
{
    struct store *store = store_with_issuer();
    expect_refused(store, give_roles("group:dba", ROLE_ENFORCER), LAPSE_INVALID_ARGUMENT, "group");
    fixture_must(store, give_roles("group:ops", ROLE_OPERATOR), T0);
    expect_refused(store, give_roles("user:ops", 0), LAPSE_FAILED_PRECONDITION, "last operator");
    points_finish(store);
}

static struct command lock_subject(const char *target)
{
    struct buf value;
    const struct lock lock = {.kind = LOCK_SUBJECT, .target = slice_str(target), .reason = slice_str("laptop stolen")};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(lock_encode(&lock, &value)));
    struct command command = {.type = COMMAND_LOCK, .principal = slice_str("user:ops"), .lock.lock = keep(&value)};
    buf_free(&value);
    return command;
}

Test(logins, commands_that_require_a_user_reject_a_group)
{
    struct store *store = store_with_issuer();
    struct command request = fixture_request(1);
    struct command matching = {.type = COMMAND_BULK_REVOKE,
                               .principal = slice_str("user:ops"),
                               .bulk_revoke = {.reason = slice_str("left"), .filter.subject = slice_str("group:dba")}};
    const struct command offboard = {.type = COMMAND_OFFBOARD,
                                     .principal = slice_str("user:ops"),
                                     .offboard = {.subject = slice_str("group:dba"), .reason = slice_str("left")}};
    const struct command release = {
        .type = COMMAND_RELEASE_NAME, .principal = slice_str("user:ops"), .release_name.name = slice_str("group:dba")};
    request.request.terms.subject = slice_str("group:dba");
    const struct command all[] = {
        request, matching, offboard, release, lock_subject("group:dba"), log_out("user:ops", "group:dba")};
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        expect_refused(store, all[i], LAPSE_INVALID_ARGUMENT, "each of its members");
    fixture_must(store, lock_subject("user:dba1"), T0);
    points_finish(store);
}

/* Returns a list with the single pattern `text`, which is stored in `name`. */
static struct policy_patterns single_pattern(struct slice *name, const char *text)
{
    *name = slice_str(text);
    return (struct policy_patterns){name, 1};
}

/* Returns a policy under which eligible members of the group dba request access for members of the group web, and one
 * member of oncall approves. */
static struct command put_policy_of_groups(void)
{
    struct slice names[4];
    struct buf value;
    struct policy_rule rule = {.name = slice_str("r"),
                               .eligibility = true,
                               .requesters = single_pattern(&names[0], "group:dba"),
                               .subjects = single_pattern(&names[1], "group:web"),
                               .resources = single_pattern(&names[2], "*"),
                               .steps = {{.count = 1, .approvers = single_pattern(&names[3], "group:oncall")}},
                               .n_steps = 1};
    const struct policy policy = {.name = slice_str("p"), .rules = &rule, .n_rules = 1};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(policy_encode(&policy, &value)));
    struct command command = {
        .type = COMMAND_APPLY_POLICY, .principal = slice_str("user:ops"), .apply_policy.policy = keep(&value)};
    buf_free(&value);
    return command;
}

static struct command put_eligibility(const char *member)
{
    struct buf value;
    const struct eligibility eligibility = {.name = slice_str("e"),
                                            .member = slice_str(member),
                                            .resources = {slice_str("db/*")},
                                            .n_resources = 1,
                                            .reason = slice_str("on call"),
                                            .expires_ms = T0 + 24LL * HOUR_MS};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(eligibility_encode(&eligibility, &value)));
    struct command command = {.type = COMMAND_PUT_ELIGIBILITY,
                              .principal = slice_str("user:ops"),
                              .put_eligibility.eligibility = keep(&value)};
    buf_free(&value);
    return command;
}

static struct command ask_for(uint64_t number, const char *requester, uint8_t login, const char *subject)
{
    struct command request = fixture_request(number);
    request.principal = slice_str(requester);
    request.login = key(login);
    request.request.terms.subject = slice_str(subject);
    return request;
}

static struct command approve_by(const char *approver, uint8_t login)
{
    struct command approve = fixture_about(COMMAND_APPROVE, 1, approver);
    approve.login = key(login);
    return approve;
}

Test(logins, requesters_subjects_eligibilities_and_steps_of_an_approval_name_groups)
{
    struct store *store = store_with_issuer();
    fixture_must(store, give_roles("user:*", ROLE_APPROVER | ROLE_REQUESTER), T0);
    fixture_must(store, log_in("user:dba1", 1, "group:dba"), T0);
    fixture_must(store, log_in("user:web1", 2, "group:web"), T0);
    fixture_must(store, log_in("user:oncall1", 3, "group:oncall"), T0);
    fixture_must(store, put_policy_of_groups(), T0);
    expect_refused(store, ask_for(1, "user:dba1", 1, "user:web1"), LAPSE_FAILED_PRECONDITION, "eligib");
    fixture_must(store, put_eligibility("group:dba"), T0);
    expect_refused(store, ask_for(1, "user:web1", 2, "user:web1"), LAPSE_PERMISSION_DENIED, "");
    expect_refused(store, ask_for(1, "user:dba1", 1, "user:oncall1"), LAPSE_PERMISSION_DENIED, "");
    fixture_must(store, ask_for(1, "user:dba1", 1, "user:web1"), T0);
    expect_refused(store, approve_by("user:web1", 2), LAPSE_PERMISSION_DENIED, "");
    fixture_must(store, approve_by("user:oncall1", 3), T0);
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    points_finish(store);
}

Test(logins, logins_survive_a_snapshot)
{
    struct store *store = store_with_issuer();
    struct lapse_error error;
    fixture_must(store, log_in("user:dev1", 1, "group:dba"), T0);
    fixture_must(store, log_in("user:dev2", 2, NULL), T0);
    fixture_must(store, log_out("user:ops", "user:dev2"), T0);
    struct buf bytes = fixture_snapshot(store, 100);
    struct store *copy = fixture_restore(buf_slice(&bytes), 77, NULL, &error);
    expect_not_null(copy, "%s", error.message);
    expect(fixture_same_digest(store, copy));
    expect(store_login_is_live(copy, slice_str("user:dev1"), key(1)));
    expect_not(store_login_is_live(copy, slice_str("user:dev2"), key(2)));
    buf_free(&bytes);
    store_free(copy);
    points_finish(store);
}

static int64_t certificate_of(const struct store *store, const char *name)
{
    struct role_binding binding;
    for (uint32_t i = 0; store_role_at(store, i, &binding); i++)
        if (slice_equal(binding.member, slice_str(name)))
            return binding.certificate_expires_ms;
    return -1;
}

Test(logins, an_operators_offline_certificate_is_known_while_they_have_the_role_by_name)
{
    struct store *store = store_with_issuer();
    struct command command = {.type = COMMAND_REGISTER_CERTIFICATE,
                              .principal = slice_str("user:ops"),
                              .register_certificate.expires_ms = T0 + 365LL * 24 * HOUR_MS};
    fixture_must(store, command, T0);
    expect_eq(certificate_of(store, "user:ops"), command.register_certificate.expires_ms);
    fixture_must(store, give_roles("user:ops", ROLE_OPERATOR | ROLE_AUDITOR), T0);
    expect_eq(certificate_of(store, "user:ops"), command.register_certificate.expires_ms,
              "other roles, the same certificate");
    command.principal = slice_str("user:dev1");
    expect_refused(store, command, LAPSE_PERMISSION_DENIED, "operator");
    fixture_must(store, give_roles("user:dev*", ROLE_OPERATOR), T0);
    expect_refused(store, command, LAPSE_FAILED_PRECONDITION, "to this name first");
    fixture_must(store, give_roles("user:dev1", ROLE_OPERATOR), T0);
    fixture_must(store, command, T0);
    fixture_must(store, give_roles("user:dev1", 0), T0);
    fixture_must(store, give_roles("user:dev1", ROLE_OPERATOR), T0);
    expect_eq(certificate_of(store, "user:dev1"), 0, "it went with the role");
    points_finish(store);
}

/* --- unknown users and groups ------------------------------------------------------------------------------------- */

static struct command put_rules(struct policy_rule *rules, uint32_t n)
{
    struct buf value;
    const struct policy policy = {.name = slice_str("p"), .rules = rules, .n_rules = n};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(policy_encode(&policy, &value)));
    struct command command = {
        .type = COMMAND_APPLY_POLICY, .principal = slice_str("user:ops"), .apply_policy.policy = keep(&value)};
    buf_free(&value);
    return command;
}

/* Returns a policy that denies contractors, and requires two approvers for members of vip and one for all others. */
static struct command put_policy_with_exceptions(void)
{
    struct slice names[3];
    const struct policy_patterns all = single_pattern(&names[0], "*");
    struct policy_rule rules[] = {{.name = slice_str("no"),
                                   .deny = true,
                                   .requesters = all,
                                   .subjects = single_pattern(&names[1], "group:contractors"),
                                   .resources = all},
                                  {.name = slice_str("careful"),
                                   .requesters = all,
                                   .subjects = single_pattern(&names[2], "group:vip"),
                                   .resources = all,
                                   .steps = {{.count = 2, .approvers = all}},
                                   .n_steps = 1},
                                  {.name = slice_str("yes"), .requesters = all, .subjects = all, .resources = all}};
    return put_rules(rules, ARRAY_LEN(rules));
}

static struct grant grant_of(const struct store *store, uint64_t number)
{
    struct grant grant;
    expect(store_get(store, fixture_id(number), &grant));
    return grant;
}

/* Logs a user in for the first time. An operator first assigns the account to the name, because the store already has
 * access prepared for that name. */
static void first_login(struct store *store, const char *person, uint8_t number, const char *group, int64_t time_ms)
{
    const struct account account = {.issuer = slice_str("corp"), .id = slice_str(person), .person = slice_str(person)};
    fixture_must(store, put_account("user:ops", &account), time_ms);
    fixture_must(store, log_in(person, number, group), time_ms);
}

static void ask_and_approve(struct store *store, uint64_t number, const char *subject)
{
    struct command request = fixture_request(number);
    request.request.terms.subject = slice_str(subject);
    fixture_must(store, request, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, number, "user:app1"), T0);
}

Test(unknown_groups, a_request_for_a_new_user_starts_at_their_first_login)
{
    struct store *store = store_with_issuer();
    fixture_must(store, put_policy_with_exceptions(), T0);
    ask_and_approve(store, 1, "user:new1");
    expect_eq(fixture_state(store, 1), GRANT_PENDING);
    expect_refused(store, fixture_about(COMMAND_APPROVE, 1, "user:app2"), LAPSE_FAILED_PRECONDITION,
                   "starts when user:new1 has logged in");
    struct command undecided = fixture_request(2);
    undecided.request.terms.subject = slice_str("user:new1");
    fixture_must(store, undecided, T0);
    first_login(store, "user:new1", 1, "group:dba", T0 + HOUR_MS);
    struct grant grant = grant_of(store, 1);
    expect_eq(grant.state, GRANT_ACTIVE);
    expect_eq(grant.deadline_ms, T0 + HOUR_MS + 60000, "its time begins with it");
    expect_eq(grant.approvals[0].time_ms, T0);
    expect_eq(fixture_state(store, 2), GRANT_PENDING);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 2, "user:app1"), T0 + HOUR_MS);
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE);
    points_finish(store);
}

Test(unknown_groups, a_request_that_the_rules_deny_with_the_actual_groups_ends_with_the_reason)
{
    struct store *store = store_with_issuer();
    fixture_must(store, put_policy_with_exceptions(), T0);
    ask_and_approve(store, 1, "user:new1");
    ask_and_approve(store, 2, "user:new2");
    first_login(store, "user:new1", 1, "group:contractors", T0);
    first_login(store, "user:new2", 2, "group:vip", T0);
    struct grant denied = grant_of(store, 1), other = grant_of(store, 2);
    expect_eq(denied.state, GRANT_DENIED);
    expect_not_null(memmem(denied.reason.data, denied.reason.len, "rule no denies", 14), "%.*s", (int)denied.reason.len,
                    (const char *)denied.reason.data);
    expect_eq(other.state, GRANT_DENIED);
    expect_not_null(memmem(other.reason.data, other.reason.len, "rule careful", 12), "%.*s", (int)other.reason.len,
                    (const char *)other.reason.data);
    points_finish(store);
}

Test(unknown_groups, a_rule_that_was_added_later_also_denies_the_request)
{
    struct store *store = store_with_issuer();
    struct slice names[3];
    const struct policy_patterns all = single_pattern(&names[0], "*");
    struct policy_rule rules[] = {{.name = slice_str("no"),
                                   .deny = true,
                                   .requesters = all,
                                   .subjects = single_pattern(&names[1], "group:contractors"),
                                   .resources = all},
                                  {.name = slice_str("yes"), .requesters = all, .subjects = all, .resources = all},
                                  {.name = slice_str("no-newcomers"),
                                   .deny = true,
                                   .requesters = all,
                                   .subjects = single_pattern(&names[2], "user:new*"),
                                   .resources = all}};
    ask_and_approve(store, 1, "user:new1");
    ask_and_approve(store, 2, "user:new2");
    fixture_must(store, put_rules(rules, ARRAY_LEN(rules)), T0);
    first_login(store, "user:new1", 1, "group:contractors", T0);
    first_login(store, "user:new2", 2, NULL, T0);
    expect_eq(fixture_state(store, 1), GRANT_DENIED);
    expect_eq(fixture_state(store, 2), GRANT_DENIED);
    points_finish(store);
}

Test(unknown_groups, a_request_times_out_with_a_reason_if_the_subject_never_logs_in)
{
    struct store *store = store_with_issuer();
    ask_and_approve(store, 1, "user:new1");
    fixture_must(store, fixture_advance(10), T0 + LIMIT_PENDING_MS_DEFAULT);
    struct grant grant = grant_of(store, 1);
    expect_eq(grant.state, GRANT_TIMED_OUT);
    expect(slice_equal(grant.reason, slice_str("its subject did not log in before the timeout")));
    first_login(store, "user:new1", 1, NULL, T0 + 25LL * HOUR_MS);
    expect_eq(fixture_state(store, 1), GRANT_TIMED_OUT);
    points_finish(store);
}

Test(unknown_groups, one_requester_cannot_use_all_waiting_slots)
{
    struct store *store = store_with_issuer();
    struct command request = fixture_request(1);
    request.request.terms.subject = slice_str("user:new1");
    for (uint32_t i = 1; i <= LIMIT_WAITING_PER_REQUESTER; i++) {
        request.request.grant = fixture_id(i);
        fixture_must(store, request, T0);
    }
    request.request.grant = fixture_id(99);
    expect_refused(store, request, LAPSE_RESOURCE_EXHAUSTED, "logs in for the first time");
    request.principal = slice_str("user:req2");
    fixture_must(store, request, T0);
    points_finish(store);
}

Test(unknown_groups, a_request_does_not_wait_for_a_known_user_or_without_issuers)
{
    struct store *store = store_with_issuer(), *closed = fixture_store(NULL);
    ask_and_approve(closed, 1, "user:new1");
    expect_eq(fixture_state(closed, 1), GRANT_ACTIVE);
    ask_and_approve(store, 1, "spiffe://example.org/ci/build");
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    ask_and_approve(store, 2, "user:ops");
    expect_eq(fixture_state(store, 2), GRANT_PENDING);
    const struct command has_certificate = {.type = COMMAND_REGISTER_CERTIFICATE,
                                            .principal = slice_str("user:ops"),
                                            .register_certificate.expires_ms = T0 + 365LL * 24 * HOUR_MS};
    fixture_must(store, has_certificate, T0);
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE, "a certificate is in no group");
    ask_and_approve(store, 3, "user:ops");
    expect_eq(fixture_state(store, 3), GRANT_ACTIVE);
    points_finish(store);
    points_finish(closed);
}

Test(unknown_groups, the_last_known_groups_deny_after_the_logout_too)
{
    struct store *store = store_with_issuer();
    fixture_must(store, put_policy_with_exceptions(), T0);
    fixture_must(store, log_in("user:dev1", 1, "group:contractors"), T0);
    fixture_must(store, log_out("user:ops", "user:dev1"), T0);
    expect_refused(store, fixture_request(1), LAPSE_PERMISSION_DENIED, "rule no denies");
    /* The deny rule also applies when the user presents their own certificate instead of a login. An operator who has
     * never logged in has no groups. */
    fixture_must(store, give_roles("user:dev1", ROLE_REQUESTER), T0);
    struct command own = fixture_request(2);
    own.principal = own.request.terms.subject = slice_str("user:dev1");
    expect_refused(store, own, LAPSE_PERMISSION_DENIED, "denies this");
    fixture_must(store, give_roles("user:ops", ROLE_OPERATOR | ROLE_REQUESTER), T0);
    own.principal = own.request.terms.subject = slice_str("user:ops");
    fixture_must(store, own, T0);
    points_finish(store);
}

Test(unknown_groups, past_groups_give_no_eligibility_to_a_certificate_caller)
{
    struct store *store = store_with_issuer();
    struct slice name;
    const struct policy_patterns all = single_pattern(&name, "*");
    struct policy_rule rule = {
        .name = slice_str("r"), .eligibility = true, .requesters = all, .subjects = all, .resources = all};
    fixture_must(store, give_roles("user:*", ROLE_REQUESTER), T0);
    fixture_must(store, log_in("user:dba1", 1, "group:dba"), T0);
    fixture_must(store, put_rules(&rule, 1), T0);
    fixture_must(store, put_eligibility("group:dba"), T0);
    fixture_must(store, ask_for(1, "user:dba1", 1, "user:dba1"), T0);
    struct command again = ask_for(2, "user:dba1", 1, "user:dba1");
    again.login = (struct slice){0};
    expect_refused(store, again, LAPSE_FAILED_PRECONDITION, "eligibility");
    fixture_must(store, log_out("user:ops", "user:dba1"), T0);
    expect_refused(store, again, LAPSE_FAILED_PRECONDITION, "eligibility");
    points_finish(store);
}

Test(unknown_groups, another_account_does_not_hide_the_groups_of_the_first)
{
    struct store *store = store_with_issuer();
    struct login other = login_of("user:dev1", 2, "group:web");
    other.issuer = slice_str("partner");
    fixture_must(store, give_roles("user:*", ROLE_REQUESTER), T0);
    fixture_must(store, put_policy_with_exceptions(), T0);
    fixture_must(store, put_issuer("partner"), T0);
    fixture_must(store, log_in("user:dev1", 1, "group:contractors"), T0);
    expect_refused(store, ask_for(1, "user:dev1", 1, "user:dev1"), LAPSE_PERMISSION_DENIED, "denies this");
    const struct account account = {
        .issuer = slice_str("partner"), .id = slice_str("user:dev1"), .person = slice_str("user:dev1")};
    fixture_must(store, put_account("user:ops", &account), T0);
    fixture_must(store, issuer_command(COMMAND_LOG_IN, other), T0 + 1);
    expect_refused(store, ask_for(1, "user:dev1", 2, "user:dev1"), LAPSE_PERMISSION_DENIED, "denies this");
    expect_refused(store, fixture_request(1), LAPSE_PERMISSION_DENIED, "denies this");
    points_finish(store);
}

/* A stolen certificate must not benefit from its owner's recent authentication. */
Test(unknown_groups, a_certificate_inherits_nothing_from_the_login_of_its_owner)
{
    struct store *store = store_with_issuer();
    struct slice name, none = {0};
    const struct policy_patterns all = single_pattern(&name, "*");
    struct policy_rule rule = {.name = slice_str("r"),
                               .requesters = all,
                               .subjects = all,
                               .resources = all,
                               .steps = {{.count = 1}},
                               .n_steps = 1,
                               .login_within_ms = HOUR_MS};
    struct login fresh = login_of("user:dba1", 1, "group:dba");
    fresh.authenticated_ms = T0;
    fixture_must(store, give_roles("group:dba", ROLE_OPERATOR), T0);
    fixture_must(store, issuer_command(COMMAND_LOG_IN, fresh), T0);
    fixture_must(store, put_rules(&rule, 1), T0);
    expect_eq(store_roles_of_login(store, slice_str("user:dba1"), key(1)), ROLE_OPERATOR);
    expect_eq(store_roles_of_login(store, slice_str("user:dba1"), none), 0);
    fixture_must(store, give_roles("user:dba1", ROLE_REQUESTER), T0);
    struct command request = ask_for(1, "user:dba1", 1, "user:dba1");
    request.login = none;
    expect_refused(store, request, LAPSE_FAILED_PRECONDITION, "lapse login");
    points_finish(store);
}

Test(unknown_groups, waiting_requests_survive_a_snapshot_and_continue)
{
    struct store *store = store_with_issuer();
    struct lapse_error error;
    ask_and_approve(store, 1, "user:new1");
    for (int i = 0; i < 2; i++) {
        struct buf bytes = fixture_snapshot(store, 100);
        struct store *copy = fixture_restore(buf_slice(&bytes), 77, NULL, &error);
        expect_not_null(copy, "%s", error.message);
        expect(fixture_same_digest(store, copy));
        for (int k = 0; k < 2 && i == 0; k++)
            first_login(k == 0 ? store : copy, "user:new1", 1, NULL, T0 + 1);
        expect_eq(fixture_state(copy, 1), GRANT_ACTIVE);
        expect(fixture_same_digest(store, copy));
        buf_free(&bytes);
        store_free(copy);
    }
    points_finish(store);
}
