/* Tests accounts. Each account belongs to one person in Lapse, whatever name the provider uses. See
 * docs/design/identity.md#accounts. */
#include <stdio.h>

#include "base/check.h"
#include "proto/limits.h"
#include "proto/policy/eligibility.h"
#include "proto/policy/issuer.h"
#include "proto/policy/policy.h"
#include "store/identity/limits.h"
#include "store/limits.h"
#include "tests/unit/store/logins_fixture.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

/* Returns a login command for the user with the ID `id` at the issuer, whose current name is `name`. */
static struct command login_command(enum command_type type, const char *id, const char *name, uint8_t number)
{
    struct login login = login_of(name, number, NULL);
    login.issuer_subject = slice_str(id);
    return issuer_command(type, login);
}

static struct command log_in_as(const char *id, const char *name, uint8_t number)
{
    return login_command(COMMAND_LOG_IN, id, name, number);
}

static struct command add_account(const char *by, const char *person, const char *id)
{
    return put_account(
        by, &(struct account){.issuer = slice_str("corp"), .id = slice_str(id), .person = slice_str(person)});
}

static struct command expect_key(const char *by, const char *person, uint8_t number)
{
    return put_account(by,
                       &(struct account){.person = slice_str(person), .key = key(number), .until_ms = -10 * 60 * 1000});
}

static struct command remove_account(const char *name)
{
    return (struct command){
        .type = COMMAND_REMOVE_ACCOUNT, .principal = slice_str("user:ops"), .remove_account.name = slice_str(name)};
}

static void expect_lives(struct store *store, const char *person, uint8_t number)
{
    expect(store_login_is_live(store, slice_str(person), key(number)), "%s has key %d", person, number);
}

Test(accounts, a_user_renamed_at_the_provider_keeps_the_same_identity)
{
    struct store *store = store_with_issuer();
    fixture_must(store, log_in_as("00u1", "user:dev1", 1), T0);
    fixture_must(store, give_roles("user:dev1", ROLE_APPROVER), T0);
    fixture_must(store, login_command(COMMAND_RENEW_LOGIN, "00u1", "user:chief", 1), T0);
    expect_lives(store, "user:dev1", 1);
    fixture_must(store, log_in_as("00u1", "user:chief", 2), T0);
    expect_lives(store, "user:dev1", 2);
    expect_eq(store_roles_of_login(store, slice_str("user:dev1"), key(2)), ROLE_APPROVER);
    expect_not(store_login_is_live(store, slice_str("user:chief"), key(2)));
    fixture_must(store, log_in_as("00u2", "user:chief", 3), T0);
    expect_refused(store, log_in_as("00u3", "user:dev1", 4), LAPSE_PERMISSION_DENIED, "lapse account add");
    points_finish(store);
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

static struct command ask_for(const char *subject)
{
    struct command request = fixture_request(1);
    request.request.terms.subject = slice_str(subject);
    return request;
}

static struct command ask_by(const char *requester)
{
    struct command request = fixture_request(1);
    request.principal = slice_str(requester);
    return request;
}

static struct command policy_of(const char *approver, bool eligibility)
{
    struct buf value;
    struct slice all = slice_str("*"), approvers = slice_str(approver);
    struct policy_rule rule = {.name = slice_str("r"),
                               .requesters = {&all, 1},
                               .subjects = {&all, 1},
                               .resources = {&all, 1},
                               .eligibility = eligibility,
                               .steps = {{.count = 1, .approvers = {&approvers, 1}}},
                               .n_steps = 1};
    const struct policy policy = {.name = slice_str("p"), .rules = &rule, .n_rules = 1};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(policy_encode(&policy, &value)));
    struct command command = {
        .type = COMMAND_APPLY_POLICY, .principal = slice_str("user:ops"), .apply_policy.policy = keep(&value)};
    buf_free(&value);
    return command;
}

static struct command policy_with_approver(const char *approver)
{
    return policy_of(approver, false);
}

static struct command request_role(const char *member)
{
    return give_roles(member, ROLE_REQUESTER);
}

static struct command approve_role(const char *member)
{
    return give_roles(member, ROLE_APPROVER);
}

/* Access that is prepared for a user who has never logged in, or for all users. */
static const struct {
    struct command (*prepare)(const char *whom);
    const char *whom;
    bool theirs;
} prepared[] = {{request_role, "user:new1", true},
                {approve_role, "user:new*", true},
                {put_eligibility, "user:new1", true},
                {put_eligibility, "user:n*", true},
                {ask_for, "user:new1", true},
                {ask_by, "user:new1", true},
                {policy_with_approver, "user:new1", true},
                {policy_with_approver, "user:new*", true},
                {request_role, "user:new*", false},
                {put_eligibility, "user:*", false},
                {policy_with_approver, "*", false},
                {policy_with_approver, "user:boss", false}};

Test(accounts, a_referenced_name_is_not_claimed_automatically)
{
    for (size_t i = 0; i < ARRAY_LEN(prepared); i++) {
        struct store *store = store_with_issuer();
        fixture_must(store, give_roles("user:*", ROLE_REQUESTER), T0);
        fixture_must(store, prepared[i].prepare(prepared[i].whom), T0);
        if (prepared[i].theirs)
            expect_refused(store, log_in_as("00u1", "user:new1", 1), LAPSE_PERMISSION_DENIED, "already in use");
        else
            fixture_must(store, log_in_as("00u1", "user:new1", 1), T0);
        points_finish(store);
    }
}

/* Approvers identify a requester by name, but users can choose their own names at the identity provider. */
Test(accounts, a_confusable_name_is_not_claimed_automatically)
{
    static const char *const alike[] = {"user:d\u0435v1", "user:dev1\uFE0F", "user:\uFF44ev1", "user:web-\u03BFps"};
    static const char *const plain[] = {"user:dev1", "user:ren\u00E9", "user:\u0438\u0432\u0430\u043D",
                                        "user:\u0438\u0432\u0430\u043D@corp.example"};
    struct store *store = store_with_issuer();
    for (uint8_t i = 0; i < ARRAY_LEN(alike); i++)
        expect_refused(store, log_in_as("00u1", alike[i], i), LAPSE_PERMISSION_DENIED, "taken for another name");
    fixture_must(store, add_account("user:ops", alike[0], "00u1"), T0);
    fixture_must(store, log_in_as("00u1", alike[0], 99), T0);
    for (uint8_t i = 0; i < ARRAY_LEN(plain); i++)
        fixture_must(store, log_in(plain[i], i, NULL), T0);
    points_finish(store);
}

Test(accounts, an_operator_assigns_an_account_before_or_after_its_first_login_attempt)
{
    struct store *store = store_with_issuer();
    fixture_must(store, give_roles("user:new1", ROLE_OPERATOR), T0);
    expect_refused(store, log_in_as("00u1", "user:new1", 1), LAPSE_PERMISSION_DENIED, "account at corp is 00u1");
    expect_refused(store, add_account("user:req1", "user:new1", "00u1"), LAPSE_PERMISSION_DENIED, "operator");
    fixture_must(store, add_account("user:ops", "user:new1", "00u1"), T0);
    fixture_must(store, log_in_as("00u1", "user:new1", 1), T0);
    fixture_must(store, add_account("user:ops", "user:new1", "00u1-at-home"), T0);
    fixture_must(store, log_in_as("00u1-at-home", "user:whatever", 2), T0);
    expect_lives(store, "user:new1", 2);
    expect_refused(store, add_account("user:ops", "user:new1", "00u1"), LAPSE_ALREADY_EXISTS, "already");
    expect_refused(store, add_account("user:ops", "user:dev1", "00u1"), LAPSE_FAILED_PRECONDITION, "remove it first");
    points_finish(store);
}

Test(accounts, the_holder_of_a_user_certificate_binds_the_account_that_logs_in_with_its_key)
{
    struct store *store = store_with_issuer();
    fixture_must(store, log_in_as("00u9", "user:thief", 9), T0);
    struct command by_login = expect_key("user:thief", "user:thief", 1);
    by_login.login = key(9);
    expect_refused(store, by_login, LAPSE_FAILED_PRECONDITION, "--cert");
    expect_refused(store, expect_key("user:thief", "user:ops", 1), LAPSE_PERMISSION_DENIED, "certificate of user:ops");
    fixture_must(store, expect_key("user:ops", "user:ops", 1), T0);
    expect_refused(store, log_in_as("00u2", "user:ops", 2), LAPSE_PERMISSION_DENIED, "already in use");
    expect_refused(store, log_in_as("00u9", "user:thief", 1), LAPSE_PERMISSION_DENIED, "user:thief");
    fixture_must(store, log_in_as("00u1", "user:whatever", 1), T0);
    expect_lives(store, "user:ops", 1);
    fixture_must(store, log_in_as("00u1", "user:whatever", 3), T0);
    expect_lives(store, "user:ops", 3);
    fixture_must(store, expect_key("user:ops", "user:ops", 4), T0);
    fixture_apply(store, fixture_advance(100), T0 + LIMIT_ACCOUNT_EXPECTED_MS);
    struct store_outcome late = fixture_apply(store, log_in_as("00u4", "user:ops", 4), T0 + LIMIT_ACCOUNT_EXPECTED_MS);
    expect_eq(late.error.code, LAPSE_PERMISSION_DENIED);
    points_finish(store);
}

/* Returns a login command for an issuer that identifies users by a claim other than `sub`. */
static struct command known_by(enum command_type type, const char *id, const char *sub, uint8_t number)
{
    struct login login = login_of("user:dev1", number, NULL);
    login.issuer_subject = slice_str(id);
    login.sub = slice_str(sub);
    return issuer_command(type, login);
}

Test(accounts, accounts_keep_their_owner_when_the_issuer_changes_its_name_claim)
{
    struct store *store = store_with_issuer();
    fixture_must(store, log_in_as("00u1", "user:dev1", 1), T0);
    expect_refused(store, known_by(COMMAND_LOG_IN, "00u1", "another", 2), LAPSE_PERMISSION_DENIED, "person.id");
    fixture_must(store, expect_key("user:ops", "user:ops", 5), T0);
    expect_refused(store, known_by(COMMAND_LOG_IN, "00u1", "another", 5), LAPSE_PERMISSION_DENIED, "person.id");
    fixture_must(store, known_by(COMMAND_RENEW_LOGIN, "oid-1", "00u1", 1), T0);
    expect_lives(store, "user:dev1", 1);
    fixture_must(store, known_by(COMMAND_LOG_IN, "oid-1", "another client's", 2), T0);
    expect_lives(store, "user:dev1", 2);
    expect_null(store_object(store, OBJECT_ACCOUNT, slice_str("corp 00u1")));
    points_finish(store);
}

static struct command put_issuer_at(const char *url, const char *id)
{
    struct buf value;
    const struct issuer issuer = {.name = slice_str("corp"),
                                  .url = slice_str(url),
                                  .client_id = slice_str("lapse"),
                                  .person.name = slice_str("preferred_username"),
                                  .person.id = slice_str(id)};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(issuer_encode(&issuer, &value)));
    struct command command = {
        .type = COMMAND_PUT_ISSUER, .principal = slice_str("user:ops"), .put_issuer.issuer = keep(&value)};
    buf_free(&value);
    return command;
}

Test(accounts, accounts_prevent_their_issuer_from_changing_its_provider)
{
    const char *here = "https://login.corp.example", *elsewhere = "https://login.other.example";
    const struct command remove = {
        .type = COMMAND_REMOVE_ISSUER, .principal = slice_str("user:ops"), .remove_issuer.name = slice_str("corp")};
    struct store *store = store_with_issuer();
    fixture_must(store, put_issuer_at(elsewhere, "oid"), T0);
    fixture_must(store, put_issuer_at(here, ""), T0);
    fixture_must(store, log_in_as("00u1", "user:dev1", 1), T0);
    expect_refused(store, put_issuer_at(elsewhere, ""), LAPSE_FAILED_PRECONDITION, "lapse account move");
    fixture_must(store, put_issuer_at(here, "oid"), T0);
    expect_refused(store, put_issuer_at(here, ""), LAPSE_FAILED_PRECONDITION, "the claim oid identifies");
    expect_refused(store, remove, LAPSE_FAILED_PRECONDITION, "lapse account move");
    fixture_must(store, remove_account("corp 00u1"), T0);
    fixture_must(store, remove, T0);
    points_finish(store);
}

Test(accounts, a_removed_account_is_logged_out_and_unassigned)
{
    struct store *store = store_with_issuer();
    fixture_must(store, log_in_as("00u1", "user:dev1", 1), T0);
    fixture_must(store, add_account("user:ops", "user:dev1", "00u2"), T0);
    fixture_must(store, log_in_as("00u2", "user:dev1", 2), T0);
    fixture_must(store, remove_account("corp 00u1"), T0);
    expect_not(store_login_is_live(store, slice_str("user:dev1"), key(1)));
    expect_lives(store, "user:dev1", 2);
    expect_refused(store, remove_account("corp 00u1"), LAPSE_NOT_FOUND, "lapse account list");
    expect_refused(store, log_in_as("00u1", "user:dev1", 3), LAPSE_PERMISSION_DENIED, "already in use");
    fixture_must(store, log_out("user:ops", "user:dev1"), T0);
    fixture_must(store,
                 (struct command){.type = COMMAND_RELEASE_NAME,
                                  .principal = slice_str("user:ops"),
                                  .release_name.name = slice_str("user:dev1")},
                 T0);
    fixture_must(store, log_in_as("00u3", "user:dev1", 4), T0);
    points_finish(store);
}

Test(accounts, an_offboarded_user_cannot_log_in_with_any_account)
{
    struct store *store = store_with_issuer();
    fixture_must(store, log_in_as("00u1", "user:dev1", 1), T0);
    fixture_must(store, add_account("user:ops", "user:dev1", "00u2"), T0);
    fixture_must(store, log_in_as("00u2", "user:dev1", 2), T0);
    fixture_must(store,
                 (struct command){.type = COMMAND_OFFBOARD,
                                  .principal = slice_str("user:ops"),
                                  .offboard = {.subject = slice_str("user:dev1"), .reason = slice_str("has left")}},
                 T0);
    expect_not(store_login_is_live(store, slice_str("user:dev1"), key(1)));
    expect_not(store_login_is_live(store, slice_str("user:dev1"), key(2)));
    expect_refused(store, log_in_as("00u1", "user:newname", 3), LAPSE_FAILED_PRECONDITION, "has left");
    expect_refused(store, log_in_as("00u2", "user:dev1", 4), LAPSE_FAILED_PRECONDITION, "has left");
    points_finish(store);
}

static struct command add_certificate(const char *person, const char *name)
{
    return put_account(
        "user:ops",
        &(struct account){.issuer = slice_str(CERTIFICATE_ISSUER), .id = slice_str(name), .person = slice_str(person)});
}

Test(accounts, a_user_with_two_names_cannot_self_approve_and_counts_once)
{
    struct store *store = store_with_issuer();
    fixture_must(store, give_roles("user:spare", ROLE_APPROVER), T0);
    fixture_must(store, add_certificate("user:req1", "user:spare"), T0);
    expect_refused(store, add_certificate("user:spare", "user:other"), LAPSE_FAILED_PRECONDITION,
                   "specify the primary name");
    expect_refused(store, add_certificate("user:dev1", "user:req1"), LAPSE_FAILED_PRECONDITION,
                   "accounts of their own");
    fixture_must(store, fixture_request(1), T0);
    expect_refused(store, fixture_about(COMMAND_APPROVE, 1, "user:spare"), LAPSE_PERMISSION_DENIED, "for themselves");
    fixture_must(store, remove_account("certificate: user:spare"), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:spare"), T0);
    points_finish(store);
}

Test(accounts, a_lock_on_a_person_holds_for_the_certificate_of_another_name)
{
    struct store *store = store_with_issuer();
    fixture_must(store, give_roles("user:spare", ROLE_OPERATOR), T0);
    fixture_must(store, add_certificate("user:dev1", "user:spare"), T0);
    expect_eq(store_roles_of(store, slice_str("user:spare")), ROLE_OPERATOR);
    fixture_must(store,
                 (struct command){.type = COMMAND_OFFBOARD,
                                  .principal = slice_str("user:ops"),
                                  .offboard = {.subject = slice_str("user:dev1"), .reason = slice_str("has left")}},
                 T0);
    expect_eq(store_roles_of(store, slice_str("user:spare")), 0);
    points_finish(store);
}

/* --- several names of one person ---------------------------------------------------------------------------------- */

static struct command offboard_command(const char *by, const char *whom)
{
    return (struct command){.type = COMMAND_OFFBOARD,
                            .principal = slice_str(by),
                            .offboard = {.subject = slice_str(whom), .reason = slice_str("has left")}};
}

static struct command free_name(const char *by, const char *name)
{
    return (struct command){
        .type = COMMAND_RELEASE_NAME, .principal = slice_str(by), .release_name.name = slice_str(name)};
}

static struct command with_principal(const char *principal, struct command command)
{
    command.principal = slice_str(principal);
    return command;
}

static struct command unlock_command(const char *name)
{
    return (struct command){.type = COMMAND_UNLOCK, .principal = slice_str("user:ops"), .unlock.name = slice_str(name)};
}

Test(accounts, offboarding_permanently_covers_all_names_of_a_user)
{
    struct store *store = store_with_issuer();
    fixture_must(store, give_roles("user:spare", ROLE_OPERATOR), T0);
    fixture_must(store, log_in_as("00u1", "user:dev1", 1), T0);
    fixture_must(store, add_certificate("user:dev1", "user:spare"), T0);
    fixture_must(store, offboard_command("user:ops", "user:dev1"), T0);
    fixture_must(store, unlock_command("subject:user:dev1"), T0);
    fixture_must(store, free_name("user:ops", "user:dev1"), T0);
    expect_eq(store_roles_of(store, slice_str("user:spare")), 0, "the name dev1 now belongs to another user");
    points_finish(store);
}

Test(accounts, a_user_cannot_lock_themselves_out_under_another_name)
{
    struct store *store = store_with_issuer();
    const struct account ops = {
        .issuer = slice_str(CERTIFICATE_ISSUER), .id = slice_str("user:ops"), .person = slice_str("user:dev1")};
    fixture_must(store, offboard_command("user:ops", "user:dev1"), T0);
    expect_refused(store, put_account("user:ops", &ops), LAPSE_FAILED_PRECONDITION, "offboarded");
    fixture_must(store, unlock_command("subject:user:dev1"), T0);
    fixture_must(store, put_account("user:ops", &ops), T0);
    expect_refused(store, offboard_command("user:ops", "user:dev1"), LAPSE_FAILED_PRECONDITION, "cannot lock yourself");
    points_finish(store);
}

Test(accounts, a_user_cannot_unlink_their_own_names)
{
    struct store *store = store_with_issuer();
    fixture_must(store, give_roles("user:spare", ROLE_OPERATOR | ROLE_APPROVER), T0);
    fixture_must(store, log_in_as("00u1", "user:dev1", 1), T0);
    fixture_must(store, log_out("user:ops", "user:dev1"), T0);
    fixture_must(store, add_certificate("user:dev1", "user:spare"), T0);
    expect_refused(store, with_principal("user:spare", remove_account("certificate: user:spare")),
                   LAPSE_PERMISSION_DENIED, "another operator");
    expect_refused(store, free_name("user:spare", "user:dev1"), LAPSE_PERMISSION_DENIED, "another operator");
    points_finish(store);
}

Test(accounts, a_user_cannot_give_themselves_eligibility_under_another_name)
{
    struct command certify = {.type = COMMAND_CERTIFY_ELIGIBILITY,
                              .principal = slice_str("user:spare"),
                              .certify_eligibility = {.name = slice_str("e"), .expires_ms = T0 + 48LL * HOUR_MS}};
    struct store *store = store_with_issuer();
    fixture_must(store, give_roles("user:spare", ROLE_OPERATOR), T0);
    fixture_must(store, add_certificate("user:req1", "user:spare"), T0);
    fixture_must(store, policy_of("*", true), T0);
    fixture_must(store, with_principal("user:spare", put_eligibility("user:re*")), T0);
    expect_refused(store, fixture_request(1), LAPSE_FAILED_PRECONDITION, "eligib");
    expect_refused(store, certify, LAPSE_PERMISSION_DENIED, "own eligibility");
    fixture_must(store, with_principal("user:ops", certify), T0);
    fixture_must(store, fixture_request(1), T0);
    points_finish(store);
}

Test(accounts, a_user_cannot_remove_the_account_of_their_current_login)
{
    struct store *store = store_with_issuer();
    fixture_must(store, log_in_as("00u1", "user:dev1", 1), T0);
    fixture_must(store, add_account("user:ops", "user:dev1", "00u2"), T0);
    fixture_must(store, log_in_as("00u2", "user:dev1", 2), T0);
    fixture_must(store, give_roles("user:dev1", ROLE_OPERATOR), T0);
    struct command remove = with_principal("user:dev1", remove_account("corp 00u1"));
    remove.login = key(1);
    expect_refused(store, remove, LAPSE_FAILED_PRECONDITION, "logged in with this account");
    remove.login = key(2);
    fixture_must(store, remove, T0);
    points_finish(store);
}

/* --- limits ------------------------------------------------------------------------------------------------------- */

/* Each request of a person scans all of that person's accounts, on every node. */
Test(accounts, accounts_per_user_are_limited)
{
    struct store *store = store_with_issuer();
    for (uint8_t i = 0; i < LIMIT_ACCOUNTS_PER_PERSON; i++) {
        char id[16];
        (void)snprintf(id, sizeof id, "spare-%u", i);
        fixture_must(store, expect_key("user:ops", "user:ops", i), T0);
        fixture_must(store, log_in_as(id, "user:whatever", i), T0);
        fixture_must(store, log_out("user:ops", "user:ops"), T0);
    }
    expect_refused(store, expect_key("user:ops", "user:ops", 99), LAPSE_RESOURCE_EXHAUSTED, "limit of 32 accounts");
    expect_refused(store, add_account("user:ops", "user:ops", "one-more"), LAPSE_RESOURCE_EXHAUSTED,
                   "limit of 32 accounts");
    points_finish(store);
}

Test(accounts, one_issuer_cannot_use_the_quota_of_others)
{
    struct store *store = store_with_issuer();
    char name[32];
    fixture_must(store, put_issuer("partner"), T0);
    for (uint32_t i = 0; i < LIMIT_ACCOUNTS / 2; i++) {
        (void)snprintf(name, sizeof name, "user:made-up-%u", i);
        fixture_must(store, add_account("user:ops", name, name), T0);
    }
    expect_refused(store, log_in_as("00u1", "user:dev1", 1), LAPSE_RESOURCE_EXHAUSTED, "accounts for issuer corp");
    struct login login = login_of("user:dev1", 1, NULL);
    login.issuer = slice_str("partner");
    fixture_must(store, issuer_command(COMMAND_LOG_IN, login), T0);
    points_finish(store);
}

/* --- every login of an account ------------------------------------------------------------------------------------ */

Test(accounts, logins_stay_with_their_account_when_the_issuer_changes_its_name_claim)
{
    struct store *store = store_with_issuer();
    fixture_must(store, log_in_as("00u1", "user:dev1", 1), T0);
    fixture_must(store, log_in_as("00u1", "user:dev1", 2), T0);
    fixture_must(store, log_in_as("00u1", "user:dev1", 3), T0);
    fixture_must(store, known_by(COMMAND_RENEW_LOGIN, "oid-1", "00u1", 1), T0);
    fixture_must(store, known_by(COMMAND_RENEW_LOGIN, "oid-1", "00u1", 2), T0);
    fixture_must(store, remove_account("corp oid-1"), T0);
    for (uint8_t number = 1; number <= 3; number++)
        expect_not(store_login_is_live(store, slice_str("user:dev1"), key(number)), "%d", number);
    points_finish(store);
}
