/* Tests the effects in the store when a SCIM client disables a user, enables the user, or removes the user from a
 * group. */
#include <stdio.h>

#include "base/check.h"
#include "proto/model.h"
#include "store/changes/objects.h"
#include "store/lifecycle/limits.h"
#include "store/limit_usage.h"
#include "store/limits.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/groups.h"
#include "store/lookup/hold_lookup.h"
#include "store/lookup/leaver_lookup.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/scim_lookup.h"
#include "store/scim_outcomes.h"
#include "store/state/limits.h"
#include "tests/unit/store/logins_fixture.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

#define DAY_MS (24LL * HOUR_MS)
#define DEV1 "user:dev1"

/* Encodes a message. The bytes are valid for the next few commands. */
#define VALUE(write, ...)                                                                                              \
    __extension__({                                                                                                    \
        struct buf bytes_;                                                                                             \
        buf_init(&bytes_, LIMIT_OBJECT_BYTES);                                                                         \
        struct wire_writer writer_ = wire_writer(&bytes_);                                                             \
        write(&writer_, __VA_ARGS__);                                                                                  \
        const struct slice kept_ = keep(&bytes_);                                                                      \
        buf_free(&bytes_);                                                                                             \
        kept_;                                                                                                         \
    })

static struct command by_operator(enum command_type type, const char *name)
{
    return fixture_named(type, "user:ops", name);
}

/* Returns a command that creates a SCIM client, or rotates its token if `issuer` is NULL. */
static struct command put_sender(const char *name, const char *issuer, uint8_t token)
{
    struct command command = by_operator(COMMAND_PUT_SCIM_CLIENT, NULL);
    command.put_scim_client.client =
        VALUE(scim_client_write, &(struct scim_client){slice_str(name), slice_str(issuer), key(token)});
    command.put_scim_client.rotate = issuer == NULL;
    return command;
}

static struct store *store_with_sender(void)
{
    struct store *store = store_with_issuer();
    fixture_must(store, put_sender("hr", "corp", 1), T0);
    return store;
}

static struct slice name_of(const char *type, unsigned number)
{
    static char names[8][SCIM_NAME_SIZE];
    static unsigned next;
    char *name = names[next++ % ARRAY_LEN(names)];
    (void)snprintf(name, SCIM_NAME_SIZE, "hr %s %032x", type, number);
    return slice_str(name);
}

static struct command put_command(const struct store *store, struct scim_resource resource)
{
    struct scim_resource was = {0};
    const struct object *object = store_object(store, OBJECT_SCIM_RESOURCE, resource.name);
    CHECK(object == NULL || scim_resource_read(object->value, &was));
    return (struct command){
        .type = COMMAND_PUT_SCIM_RESOURCE,
        .put_scim_resource = {.resource = VALUE(scim_resource_write, &resource), .expected_revision = was.revision}};
}

/* Creates or replaces the SCIM user `number`. At the issuer, a person's ID is their name. */
static void put_scim_user(struct store *store, unsigned number, const char *external_id, bool active)
{
    const struct slice name = name_of("Users", number);
    fixture_must(
        store, put_command(store, (struct scim_resource){name, scim_id_of(name), slice_str(external_id), !active}), T0);
}

/* Expects that the SCIM user `number` cannot become active, because the account stays disabled. */
static void expect_activation_refused(struct store *store, unsigned number, const char *external_id)
{
    const struct slice name = name_of("Users", number);
    expect_refused(store, put_command(store, (struct scim_resource){name, scim_id_of(name), slice_str(external_id)}),
                   LAPSE_ALREADY_EXISTS, "lapse scim enable");
}

static void delete_user(struct store *store, unsigned number)
{
    fixture_must(
        store,
        (struct command){.type = COMMAND_DELETE_SCIM_RESOURCE, .delete_scim_resource.name = name_of("Users", number)},
        T0);
}

static void set_member(struct store *store, unsigned group, unsigned user, bool joins)
{
    fixture_must(store,
                 (struct command){.type = COMMAND_UPDATE_SCIM_MEMBERS,
                                  .update_scim_members = {.name = name_of("Groups", group),
                                                          .user_ids = scim_id_of(name_of("Users", user)),
                                                          .add = joins}},
                 T0);
}

static void set_lifecycle(struct store *store, struct lifecycle_settings settings)
{
    struct command command = by_operator(COMMAND_SET_LIFECYCLE, NULL);
    command.set_lifecycle.settings = VALUE(lifecycle_settings_write, &settings);
    fixture_must(store, command, T0);
}

static void add_account(struct store *store, const char *person, const char *issuer, const char *id)
{
    const struct account account = {.person = slice_str(person), .issuer = slice_str(issuer), .id = slice_str(id)};
    fixture_must(store, put_account("user:ops", &account), T0);
}

static void register_proxy(struct store *store)
{
    struct command command = fixture_register("proxy", 7, SCOPE);
    fixture_must(store, command, T0);
}

/* Advances time by `ms` and runs all timers that become due. */
static void advance_time(struct store *store, int64_t ms)
{
    int64_t until_ms = store_time_ms(store) + ms;
    while (store_next_due_ms(store) <= until_ms)
        fixture_must(store, fixture_advance(100), store_next_due_ms(store));
    fixture_must(store, fixture_advance(100), until_ms);
}

static struct leaver leaver_of(const struct store *store, const char *id)
{
    char name[ACCOUNT_NAME_SIZE];
    struct leaver leaver = {0};
    const struct object *object =
        store_object(store, OBJECT_LEAVER, account_name(slice_str("corp"), slice_str(id), name));
    CHECK(object == NULL || leaver_read(object->value, &leaver));
    return leaver;
}

static bool is_disabled(const struct store *store, const char *name)
{
    return leavers_of(store, accounts_person(store, slice_str(name))) != NULL;
}

/* Logs in the users p`first` to p`last`, and disables each through the SCIM client. */
static void disable_many(struct store *store, unsigned first, unsigned last)
{
    for (unsigned i = first; i <= last; i++) {
        char name[32];
        (void)snprintf(name, sizeof name, "user:p%u", i);
        fixture_must(store, log_in(name, (uint8_t)i, NULL), T0);
        put_scim_user(store, i, name, false);
    }
}

static void activate_grant(struct store *store, uint64_t number, const char *requester, const char *subject)
{
    struct command request = fixture_request(number);
    request.principal = slice_str(requester);
    request.request.terms.subject = slice_str(subject);
    fixture_must(store, request, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, number, "user:app1"), T0);
    expect_eq(fixture_state(store, number), GRANT_ACTIVE);
}

/* Returns a store in which dev1 is logged in with key 1, may request and approve, owns the certificate of user:spare,
 * and is SCIM user 1. */
static struct store *store_with_dev1(void)
{
    struct store *store = store_with_sender();
    fixture_must(store, log_in(DEV1, 1, "group:dba"), T0);
    fixture_must(store, log_in("user:dev2", 2, NULL), T0);
    add_account(store, DEV1, CERTIFICATE_ISSUER, "user:spare");
    fixture_must(store, give_roles(DEV1, ROLE_REQUESTER | ROLE_APPROVER), T0);
    fixture_must(store, give_roles("user:spare", ROLE_OPERATOR), T0);
    put_scim_user(store, 1, DEV1, true);
    return store;
}

Test(store_leavers, a_disabled_user_is_denied_under_every_name)
{
    struct store *store = store_with_dev1();
    struct command for_dev2 = fixture_request(1), by_dev1 = fixture_request(2);
    for_dev2.request.terms.subject = by_dev1.request.terms.subject = slice_str("user:dev2");
    by_dev1.principal = slice_str(DEV1);
    fixture_must(store, for_dev2, T0);
    put_scim_user(store, 1, DEV1, false);
    expect(!store_login_is_live(store, slice_str(DEV1), key(1)));
    expect_eq(store_roles_of(store, slice_str(DEV1)) | store_roles_of(store, slice_str("user:spare")), 0);
    expect_refused(store, log_in(DEV1, 3, NULL), LAPSE_PERMISSION_DENIED, "is disabled");
    expect_refused(store, issuer_command(COMMAND_RENEW_LOGIN, login_of(DEV1, 1, NULL)), LAPSE_UNAUTHENTICATED, "ended");
    expect_refused(store, by_dev1, LAPSE_PERMISSION_DENIED, "is disabled");
    expect_refused(store, fixture_request(3), LAPSE_FAILED_PRECONDITION, "is disabled");
    expect_refused(store, fixture_about(COMMAND_APPROVE, 1, DEV1), LAPSE_PERMISSION_DENIED, "is disabled");
    expect(locks_deny(store, &(struct grant_query){.subject = slice_str("user:spare")}, T0));
    expect_eq(store->locked_subjects, 0, "it is a state, not a lock");
    expect(store_login_is_live(store, slice_str("user:dev2"), key(2)));
    points_finish(store);
}

Test(store_leavers, grants_are_revoked_permanently_under_a_barrier)
{
    struct store *store = store_with_dev1();
    register_proxy(store);
    activate_grant(store, 1, "user:req1", DEV1);
    activate_grant(store, 2, "user:req1", "user:spare");
    activate_grant(store, 3, DEV1, "user:dev2");
    activate_grant(store, 4, "user:req1", "user:dev2");
    put_scim_user(store, 1, DEV1, false);
    put_scim_user(store, 1, DEV1, true);
    fixture_must(store, by_operator(COMMAND_ENABLE_ACCOUNT, "corp " DEV1), T0);
    put_scim_user(store, 1, DEV1, false);
    advance_time(store, 1);
    for (uint64_t i = 1; i <= 4; i++)
        expect_eq(fixture_state(store, i), i < 4 ? GRANT_REVOKED : GRANT_ACTIVE, "grant %d", (int)i);
    uint64_t barrier = leaver_of(store, DEV1).barrier;
    expect(points_barrier(store, barrier).points == 1 && !points_barrier(store, barrier).done);
    fixture_must(store, fixture_receipt(barrier, 7, RECEIPT_ENFORCED, T0), T0);
    expect(points_barrier(store, barrier).done);
    points_finish(store);
}

Test(store_leavers, a_deactivation_covers_a_dead_point_that_may_have_a_session_under_any_name)
{
    struct store *store = store_with_dev1();
    struct command proxy = fixture_register("proxy", 7, SCOPE);
    proxy.register_point.ends = TERMINATION_WHILE_RUNNING;
    fixture_must(store, proxy, T0);
    activate_grant(store, 1, "user:req1", "user:spare");
    fixture_must(store, points_end(7, POINT_END_LEASE_EXPIRED), T0 + 5);
    /* When the user is disabled the second time, no grant is left to revoke. */
    for (int again = 0; again < 2; again++) {
        put_scim_user(store, 1, DEV1, false);
        advance_time(store, 1);
        expect_eq(points_barrier(store, leaver_of(store, DEV1).barrier).outcome, OUTCOME_NOT_ENDED);
        put_scim_user(store, 1, DEV1, true);
    }
    points_finish(store);
}

Test(store_leavers, a_user_enabled_in_time_keeps_their_roles_if_the_issuer_agrees)
{
    struct store *store = store_with_dev1();
    put_scim_user(store, 1, DEV1, false);
    advance_time(store, 29 * DAY_MS);
    put_scim_user(store, 1, DEV1, true);
    advance_time(store, 2 * DAY_MS);
    expect_eq(store_roles_of(store, slice_str("user:spare")), 0, "a stolen token would bring a certificate back");
    fixture_must(store, log_in(DEV1, 3, NULL), T0);
    expect_eq(store_roles_of(store, slice_str(DEV1)), ROLE_REQUESTER | ROLE_APPROVER);
    expect_eq(store_roles_of(store, slice_str("user:spare")), ROLE_OPERATOR);
    expect_eq(leaver_of(store, DEV1).state, 0);
    points_finish(store);
}

Test(store_leavers, roles_and_eligibility_are_removed_after_the_configured_delay)
{
    struct store *store = store_with_dev1();
    struct eligibility eligibility = {.name = slice_str("orders"),
                                      .member = slice_str(DEV1),
                                      .resources = {slice_str("db/*")},
                                      .n_resources = 1,
                                      .reason = slice_str("a test"),
                                      .expires_ms = T0 + 100 * DAY_MS};
    struct command eligible = by_operator(COMMAND_PUT_ELIGIBILITY, NULL);
    eligible.put_eligibility.eligibility = VALUE(eligibility_write, &eligibility);
    fixture_must(store, eligible, T0);
    set_lifecycle(store, (struct lifecycle_settings){.leavers_kept_ms = 2 * DAY_MS});
    put_scim_user(store, 1, DEV1, false);
    advance_time(store, 2 * DAY_MS - 1);
    expect(store_roles_bound(store, slice_str(DEV1)) != 0 && store_object_at(store, OBJECT_ELIGIBILITY, 0) != NULL);
    advance_time(store, 1);
    expect_eq(store_roles_bound(store, slice_str(DEV1)) | store_roles_bound(store, slice_str("user:spare")), 0);
    expect(store_object_at(store, OBJECT_ELIGIBILITY, 0) == NULL && is_disabled(store, DEV1));
    /* The name can be given to another person, who is not affected by the old account. */
    fixture_must(store, by_operator(COMMAND_RELEASE_NAME, DEV1), T0);
    expect_refused(store, log_in(DEV1, 3, NULL), LAPSE_PERMISSION_DENIED, "is disabled");
    put_scim_user(store, 1, DEV1, true);
    expect(!is_disabled(store, DEV1));
    points_finish(store);
}

Test(store_leavers, removing_an_account_of_a_retired_user_enables_none_of_their_others)
{
    struct store *store = store_with_dev1();
    fixture_must(store, give_roles("user:*", ROLE_REQUESTER), T0);
    put_scim_user(store, 1, DEV1, false);
    advance_time(store, 31 * DAY_MS);
    fixture_must(store, by_operator(COMMAND_REMOVE_ACCOUNT, "corp " DEV1), T0);
    expect_eq(store_roles_of(store, slice_str("user:spare")), 0);
    put_scim_user(store, 1, DEV1, true);
    expect_eq(store_roles_of(store, slice_str("user:spare")), 0, "a stolen token would bring a certificate back");
    points_finish(store);
}

Test(store_leavers, a_certificate_name_with_roles_cannot_be_unlinked_from_a_disabled_user)
{
    struct store *store = store_with_dev1();
    const struct command remove = by_operator(COMMAND_REMOVE_ACCOUNT, CERTIFICATE_ISSUER " user:spare");
    put_scim_user(store, 1, DEV1, false);
    expect_refused(store, remove, LAPSE_FAILED_PRECONDITION, "would restore access");
    expect_refused(store, by_operator(COMMAND_RELEASE_NAME, DEV1), LAPSE_FAILED_PRECONDITION, "would restore access");
    fixture_must(store, by_operator(COMMAND_REMOVE_ACCOUNT, "corp " DEV1), T0);
    struct command offboard = by_operator(COMMAND_OFFBOARD, NULL);
    offboard.offboard.subject = offboard.offboard.reason = slice_str(DEV1);
    fixture_must(store, offboard, T0);
    fixture_must(store, remove, T0);
    expect_eq(store_roles_of(store, slice_str("user:spare")), 0);
    points_finish(store);
}

Test(store_leavers, accounts_match_by_external_id_and_never_by_name)
{
    struct store *store = store_with_dev1();
    const struct scim_resource namesake = {name_of("Users", 2), slice_str(DEV1), slice_str("dev1"), true};
    fixture_must(store, put_command(store, namesake), T0);
    expect(!is_disabled(store, DEV1));
    fixture_must(store, put_issuer("partner"), T0);
    fixture_must(store, put_sender("other", "partner", 2), T0);
    const struct scim_resource foreign = {slice_str("other Users 00000000000000000000000000000001"), slice_str("x"),
                                          slice_str(DEV1), true};
    fixture_must(store, put_command(store, foreign), T0);
    expect(!is_disabled(store, DEV1), "a sender speaks for its own issuer only");
    put_scim_user(store, 2, DEV1, false); /* The SCIM user now maps to dev1's account. */
    expect(is_disabled(store, DEV1));
    points_finish(store);
}

Test(store_leavers, a_user_disabled_before_their_first_login_cannot_log_in)
{
    struct store *store = store_with_sender();
    const struct account account = {
        .person = slice_str("user:ops"), .issuer = slice_str("corp"), .id = slice_str(DEV1)};
    put_scim_user(store, 1, DEV1, false);
    expect_refused(store, log_in(DEV1, 1, NULL), LAPSE_PERMISSION_DENIED, "is disabled");
    expect_refused(store, put_account("user:ops", &account), LAPSE_PERMISSION_DENIED, "is disabled");
    struct login by_another_claim = login_of(DEV1, 1, NULL);
    by_another_claim.sub = by_another_claim.issuer_subject;
    by_another_claim.issuer_subject = slice_str("an oid");
    expect_refused(store, issuer_command(COMMAND_LOG_IN, by_another_claim), LAPSE_PERMISSION_DENIED, "is disabled");
    put_scim_user(store, 1, DEV1, true);
    fixture_must(store, log_in(DEV1, 1, NULL), T0);
    points_finish(store);
}

Test(store_leavers, a_leaver_is_not_enabled_by_accident)
{
    struct store *store = store_with_dev1();
    put_scim_user(store, 1, "another id", false);
    expect_eq(leaver_of(store, DEV1).state, LEAVER_DISABLED, "the id changed in the message that disabled them");
    expect_activation_refused(store, 1, DEV1);
    expect_eq(leaver_of(store, DEV1).state, LEAVER_DISABLED, "the state changed in the command that enabled a user");
    delete_user(store, 1);
    expect_activation_refused(store, 2, DEV1);
    expect_eq(leaver_of(store, DEV1).state, LEAVER_DISABLED, "created again");
    put_scim_user(store, 2, DEV1, false);
    put_scim_user(store, 3, DEV1, false);
    expect_activation_refused(store, 3, DEV1);
    expect_eq(leaver_of(store, DEV1).state, LEAVER_DISABLED, "another user with this id is inactive");
    fixture_must(store, by_operator(COMMAND_REMOVE_SCIM_CLIENT, "hr"), T0);
    fixture_must(store, by_operator(COMMAND_REMOVE_ACCOUNT, "corp " DEV1), T0);
    advance_time(store, 10);
    expect(is_disabled(store, DEV1) && is_disabled(store, "user:spare"));
    expect(store_object_at(store, OBJECT_SCIM_RESOURCE, 0) == NULL && !scim_clients_of(store, slice_str("corp")));
    struct command by_approver = by_operator(COMMAND_ENABLE_ACCOUNT, "corp " DEV1);
    by_approver.principal = slice_str("user:app1");
    expect_refused(store, by_approver, LAPSE_PERMISSION_DENIED, "operator");
    fixture_must(store, by_operator(COMMAND_ENABLE_ACCOUNT, "corp " DEV1), T0);
    expect(!is_disabled(store, DEV1));
    points_finish(store);
}

Test(store_leavers, more_users_can_be_disabled_than_the_lock_limit_allows)
{
    struct store *store = store_with_sender();
    set_lifecycle(store, (struct lifecycle_settings){.leavers_max = LIMIT_LOCKS + 1});
    for (unsigned i = 0; i <= LIMIT_LOCKS; i++) {
        char name[32];
        (void)snprintf(name, sizeof name, "user:p%u", i);
        add_account(store, name, "corp", name);
        put_scim_user(store, i, name, false);
        expect(is_disabled(store, name));
    }
    struct command lock = by_operator(COMMAND_LOCK, NULL);
    lock.lock.lock = VALUE(
        lock_write, &(struct lock){.kind = LOCK_SUBJECT, .target = slice_str(DEV1), .reason = slice_str("stolen")});
    fixture_must(store, lock, T0);
    store_free(store);
}

Test(store_leavers, a_confirmed_hold_covers_only_the_people_whom_it_disables)
{
    static const char *const subjects[] = {"user:p1", "user:p3"};
    for (size_t i = 0; i < ARRAY_LEN(subjects); i++) {
        struct store *store = store_with_sender();
        set_lifecycle(store, (struct lifecycle_settings){.leavers_max = 2});
        register_proxy(store);
        disable_many(store, 1, 3);
        activate_grant(store, 1, "user:req1", "user:req1");
        struct unverified_session session = fixture_unverified(1, 1);
        session.presenter = slice_str(subjects[i]);
        fixture_must(store, fixture_report(7, (struct exposure_report){.version = 2}, &session, 1), T0);
        const uint64_t id = fixture_must(store, by_operator(COMMAND_CONFIRM_HOLD, "leavers:hr"), T0).revision;
        advance_time(store, 1);
        fixture_must(store, fixture_receipt(id, 7, RECEIPT_ENFORCED, T0), T0);
        expect_eq(points_barrier(store, id).outcome, i == 0 ? OUTCOME_ENFORCED : OUTCOME_FAILED, "%s", subjects[i]);
        points_finish(store);
    }
}

Test(store_leavers, G5_a_confirmed_hold_still_covers_a_leaver_who_is_enabled_again)
{
    struct store *store = store_with_sender();
    struct barrier barrier;
    set_lifecycle(store, (struct lifecycle_settings){.leavers_max = 2});
    register_proxy(store);
    disable_many(store, 1, 3);
    add_account(store, "user:p3", CERTIFICATE_ISSUER, "user:spare");
    activate_grant(store, 1, "user:req1", "user:req1");
    struct unverified_session session = fixture_unverified(1, 1);
    session.presenter = slice_str("user:spare");
    fixture_must(store, fixture_report(7, (struct exposure_report){.version = 2}, &session, 1), T0);
    const uint64_t id = fixture_must(store, by_operator(COMMAND_CONFIRM_HOLD, "leavers:hr"), T0).revision;
    advance_time(store, 1);
    fixture_must(store, fixture_receipt(id, 7, RECEIPT_ENFORCED, T0), T0);
    fixture_must(store, by_operator(COMMAND_ENABLE_ACCOUNT, "corp user:p3"), T0);
    do {
        expect_eq(points_barrier(store, id).outcome, OUTCOME_FAILED);
        advance_time(store, HOUR_MS / 2);
    } while (store_barrier_get(store, id, &barrier));
    advance_time(store, HOUR_MS);
    expect_eq(store_objects_count(store, OBJECT_SCIM_KEY, slice_str("@ ")), 0, "the names go with the barrier");
    points_finish(store);
}

Test(store_leavers, leavers_past_the_configured_limit_wait_for_confirmation)
{
    struct store *store = store_with_sender();
    struct lapse_error error;
    struct hold hold;
    set_lifecycle(store, (struct lifecycle_settings){.leavers_max = 2});
    register_proxy(store);
    put_scim_user(store, 99, "never logged in", false);
    disable_many(store, 1, 30);
    expect(is_disabled(store, "user:p2") && !is_disabled(store, "user:p3"));
    activate_grant(store, 1, "user:req1", "user:p29");
    put_scim_user(store, 30, "user:p30", true);
    expect(holds_find(store, slice_str("leavers:hr"), &hold) && hold.people == 27, "%u", hold.people);
    expect_refused(store, by_operator(COMMAND_REMOVE_SCIM_CLIENT, "hr"), LAPSE_FAILED_PRECONDITION, "held");

    uint64_t barrier = fixture_must(store, by_operator(COMMAND_CONFIRM_HOLD, "leavers:hr"), T0).revision;
    fixture_must(store, fixture_advance(100), T0);
    disable_many(store, 31, 31); /* This user is disabled after the operator has confirmed the pending deactivations. */
    struct buf halfway = fixture_snapshot(store, 1000);
    store_free(store);
    store = fixture_restore(buf_slice(&halfway), 1000, NULL, &error);
    expect_not_null(store, "%s", error.message);
    expect(!is_disabled(store, "user:p29") && points_barrier(store, barrier).revision == 0);
    advance_time(store, 100);
    expect(is_disabled(store, "user:p29") && !is_disabled(store, "user:p30") && !is_disabled(store, "user:p31"));
    expect_eq(fixture_state(store, 1), GRANT_REVOKED);
    expect(points_barrier(store, barrier).revision > leaver_of(store, "user:p29").barrier);
    fixture_must(store, fixture_receipt(barrier, 7, RECEIPT_ENFORCED, T0), T0);
    expect(points_barrier(store, barrier).done);
    buf_free(&halfway);
    points_finish(store);
}

Test(store_leavers, a_dismissed_hold_stays_dismissed_and_the_limit_uses_a_sliding_hour)
{
    struct store *store = store_with_sender();
    set_lifecycle(store, (struct lifecycle_settings){.leavers_max = 2});
    disable_many(store, 1, 1);
    advance_time(store, HOUR_MS - 1000);
    disable_many(store, 2, 3);
    fixture_must(store, by_operator(COMMAND_DISMISS_HOLD, "leavers:hr"), T0);
    advance_time(store, 1000);
    put_scim_user(store, 3, "user:p3", false); /* The identity provider authentik resends all users every hour. */
    expect_eq(leaver_of(store, "user:p3").state, 0);
    disable_many(store, 4, 5);
    expect_eq(leaver_of(store, "user:p4").state, LEAVER_DISABLED);
    expect_eq(leaver_of(store, "user:p5").state, LEAVER_HELD);
    points_finish(store);
}

static bool has_scim_user(const struct store *store, unsigned number)
{
    return store_object(store, OBJECT_SCIM_RESOURCE, name_of("Users", number)) != NULL;
}

Test(store_leavers, a_held_deletion_can_be_repeated_from_level_7_and_opens_no_second_hold)
{
    for (unsigned run = 0; run < 3; run++) {
        const bool confirms = run == 0, is_frozen = run == 2;
        struct hold hold;
        fixture_use_level(is_frozen ? LEVEL_SIXTH : LEVEL_SEVENTH);
        struct store *store = store_with_sender();
        set_lifecycle(store, (struct lifecycle_settings){.leavers_max = 1});
        disable_many(store, 1, 1);
        add_account(store, DEV1, "corp", DEV1);
        put_scim_user(store, 2, DEV1, true);
        delete_user(store, 2);
        expect(leaver_of(store, DEV1).state == LEAVER_HELD && has_scim_user(store, 2) == !is_frozen);
        if (!is_frozen) {
            delete_user(store, 2);
            expect(has_scim_user(store, 2));
            fixture_must(store, by_operator(confirms ? COMMAND_CONFIRM_HOLD : COMMAND_DISMISS_HOLD, "leavers:hr"), T0);
            advance_time(store, 100);
            delete_user(store, 2);
        }
        expect(!has_scim_user(store, 2) && is_disabled(store, DEV1) == confirms);
        expect_eq(holds_find(store, slice_str("leavers:hr"), &hold), is_frozen);
        points_finish(store);
    }
}

static bool has_namesake(const struct store *store, const char *user_name, const char *external_id)
{
    struct scim_client client;
    const struct scim_resource user = {.external_name = slice_str(user_name), .external_id = slice_str(external_id)};
    CHECK(scim_clients_find(store, slice_str("hr"), &client));
    return store_scim_find_namesake(store, &client, &user).len > 0;
}

Test(store_leavers, a_user_is_unmatched_if_only_their_name_matches_an_enabled_account)
{
    struct store *store = store_with_sender();
    struct login renamed = login_of("user:renamed", 1, NULL);
    renamed.issuer_subject = slice_str("00u1");
    fixture_must(store, put_issuer("partner"), T0);
    add_account(store, DEV1, "corp", "00u1");
    add_account(store, "user:dev2@b.example", "corp", "00u2");
    add_account(store, "user:dev3", "partner", "00u3");
    fixture_must(store, issuer_command(COMMAND_LOG_IN, renamed), T0);
    static const char *const namesakes[] = {"dev1", "DEV1", "Dev1@a.example", "renamed", "dev2", "dev2@B.example"};
    static const char *const others[] = {"dev", "dev2@a.example", "dev3", "@", "a b*"};
    for (size_t i = 0; i < ARRAY_LEN(namesakes); i++)
        expect(has_namesake(store, namesakes[i], "nickname") && has_namesake(store, namesakes[i], ""), "%zu", i);
    for (size_t i = 0; i < ARRAY_LEN(others); i++)
        expect_not(has_namesake(store, others[i], "nickname"), "%s", others[i]);
    expect_not(has_namesake(store, "dev1", "00u2"), "the externalId identifies an account");
    put_scim_user(store, 1, "00u2", true);
    expect_not(has_namesake(store, "dev2@b.example", "nickname"), "the account belongs to another SCIM user");
    struct command offboard = {.type = COMMAND_OFFBOARD,
                               .principal = slice_str("user:ops"),
                               .offboard = {.subject = slice_str(DEV1), .reason = slice_str("has left")}};
    fixture_must(store, offboard, T0);
    expect_not(has_namesake(store, "dev1", "nickname"), "the account has no access");
    points_finish(store);
}

Test(store_leavers, the_last_operator_is_disabled_only_when_there_is_another_one)
{
    struct store *store = store_with_dev1();
    fixture_must(store, give_roles(DEV1, ROLE_OPERATOR), T0);
    fixture_must(store, give_roles("user:ops", 0), T0);
    put_scim_user(store, 1, DEV1, false); /* Both operator names belong to this person. */
    advance_time(store, 60000);
    expect(leaver_of(store, DEV1).state == LEAVER_LAST_OPERATOR && store_operators_spared(store) == 1);
    struct command another = give_roles("user:dev2", ROLE_OPERATOR);
    another.principal = slice_str(DEV1);
    fixture_must(store, another, T0);
    advance_time(store, 10000);
    expect(is_disabled(store, DEV1) && store_operators_spared(store) == 0);
    put_scim_user(store, 2, "user:dev2", false);
    expect_eq(leaver_of(store, "user:dev2").state, LEAVER_LAST_OPERATOR, "a disabled operator does not count");
    points_finish(store);
}

Test(store_leavers, an_operator_outlasts_their_expiry_when_the_other_one_is_disabled_or_about_to_be)
{
    for (unsigned held = 0; held <= 1; held++) {
        struct store *store = store_with_sender();
        fixture_must(store, log_in(DEV1, 9, NULL), T0);
        advance_time(store, DAY_MS);
        fixture_must(store, give_roles(DEV1, ROLE_OPERATOR), store_time_ms(store));
        set_lifecycle(store, (struct lifecycle_settings){.leavers_max = 1});
        disable_many(store, 1, held);
        put_scim_user(store, 9, DEV1, false);
        expect_eq(leaver_of(store, DEV1).state, held ? LEAVER_HELD : LEAVER_DISABLED);
        advance_time(store, LIMIT_ROLE_EXPIRY_MS_DEFAULT);
        expect_eq(store_roles_of(store, slice_str("user:ops")) & ROLE_OPERATOR, ROLE_OPERATOR, "held: %u", held);
        store_free(store);
    }
}

Test(store_leavers, a_revocation_waits_for_capacity)
{
    struct store *store = store_with_dev1();
    activate_grant(store, 1, DEV1, "user:dev2");
    for (uint64_t i = 0; i < LIMIT_BULK_REVOCATION_AT_ONCE + 2; i++)
        activate_grant(store, 10 + i, "user:req1", "user:dev2");
    struct command bulk = by_operator(COMMAND_BULK_REVOKE, NULL);
    bulk.bulk_revoke.filter.requester = slice_str("user:req1");
    bulk.bulk_revoke.reason = slice_str("many");
    while (fixture_apply(store, bulk, T0).error.code == LAPSE_OK)
        ;
    put_scim_user(store, 1, DEV1, false);
    expect(is_disabled(store, DEV1) && leaver_of(store, DEV1).ending);
    put_scim_user(store, 1, DEV1, true);
    expect_refused(store, log_in(DEV1, 3, NULL), LAPSE_FAILED_PRECONDITION, "disabled");
    expect_refused(store, by_operator(COMMAND_ENABLE_ACCOUNT, "corp " DEV1), LAPSE_FAILED_PRECONDITION,
                   "being revoked");
    advance_time(store, 100);
    expect_eq(fixture_state(store, 1), GRANT_REVOKED);
    fixture_must(store, log_in(DEV1, 3, NULL), T0);
    points_finish(store);
}

Test(store_leavers, leaving_a_group_applies_immediately_and_joining_grants_nothing)
{
    struct store *store = store_with_dev1();
    struct login room;
    fixture_must(store, give_roles("group:dba", ROLE_AUDITOR), T0);
    fixture_must(
        store, put_command(store, (struct scim_resource){name_of("Groups", 1), slice_str("admins"), slice_str("dba")}),
        T0);
    fixture_must(
        store, put_command(store, (struct scim_resource){name_of("Groups", 2), slice_str("dba"), slice_str("x")}), T0);
    put_scim_user(store, 2, "user:dev2", true);
    set_member(store, 1, 2, true);
    expect_eq(store_roles_of_login(store, slice_str("user:dev2"), key(2)), 0);
    set_member(store, 2, 1, false);
    expect(store_roles_of_login(store, slice_str(DEV1), key(1)) & ROLE_AUDITOR, "a name that imitates an externalId");
    set_member(store, 1, 1, false);
    set_member(store, 1, 1, true);
    expect_eq(store_roles_of_login(store, slice_str(DEV1), key(1)) & ROLE_AUDITOR, 0);
    /* A deny rule for the group still applies until the issuer reports the user's groups again. */
    struct groups groups = groups_of_caller(store, slice_str(DEV1), key(1), &room).groups;
    expect(groups.n == 1 && groups.past == 1);
    groups = groups_of(store, slice_str(DEV1), &room);
    expect(groups.n == 1 && groups.past == 1);
    fixture_must(store, issuer_command(COMMAND_RENEW_LOGIN, login_of(DEV1, 1, NULL)), T0);
    expect_eq(groups_of(store, slice_str(DEV1), &room).n, 0);
    delete_user(store, 1);
    expect(store_object_at(store, OBJECT_SCIM_MEMBER, 0) != NULL &&
           store_object_at(store, OBJECT_SCIM_MEMBER, 1) == NULL);
    points_finish(store);
}

Test(store_leavers, group_based_access_ends_when_the_scim_client_reports_the_removal)
{
    struct store *store = store_with_sender();
    struct command request = fixture_request(1);
    fixture_must(store, give_roles("group:dba", ROLE_REQUESTER), T0);
    fixture_must(store, log_in(DEV1, 1, "group:dba"), T0);
    request.principal = slice_str(DEV1);
    request.login = key(1);
    fixture_must(store, request, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
    put_scim_user(store, 1, DEV1, true);
    fixture_must(store, put_command(store, (struct scim_resource){name_of("Groups", 1), slice_str("dba")}), T0);
    set_member(store, 1, 1, false);
    advance_time(store, 1);
    expect_eq(fixture_state(store, 1), GRANT_REVOKED);
    points_finish(store);
}

static void call_group(struct store *store, unsigned number, const char *name)
{
    fixture_must(store, put_command(store, (struct scim_resource){name_of("Groups", number), slice_str(name)}), T0);
}

Test(store_leavers, leaving_a_renamed_group_removes_it_under_the_name_in_the_login)
{
    struct store *store = store_with_dev1();
    fixture_must(store, give_roles("group:dba", ROLE_AUDITOR), T0);
    fixture_must(store, log_in("user:dev3", 3, "group:dba"), T0);
    put_scim_user(store, 3, "user:dev3", true);
    call_group(store, 1, "dba");
    for (unsigned i = 0; i < 40; i++)
        call_group(store, 1, i % 2 == 0 ? "databases" : "data");
    call_group(store, 2, "dba");
    set_member(store, 2, 3, true);
    expect(store_roles_of_login(store, slice_str(DEV1), key(1)) & ROLE_AUDITOR, "a new name takes nothing");
    set_member(store, 1, 1, false);
    set_member(store, 1, 3, false);
    expect_eq(store_roles_of_login(store, slice_str(DEV1), key(1)) & ROLE_AUDITOR, 0);
    expect(store_roles_of_login(store, slice_str("user:dev3"), key(3)) & ROLE_AUDITOR, "the name is another group's");

    uint32_t keys = store->objects.kinds[OBJECT_SCIM_KEY].n;
    for (unsigned i = 0; i < 100; i++) {
        char name[LIMIT_SCIM_NAME + 1];
        (void)snprintf(name, sizeof name, "%0*u", LIMIT_SCIM_NAME, i);
        call_group(store, 1, name);
    }
    fixture_must(
        store,
        (struct command){.type = COMMAND_DELETE_SCIM_RESOURCE, .delete_scim_resource.name = name_of("Groups", 1)}, T0);
    expect_eq(store->objects.kinds[OBJECT_SCIM_KEY].n, keys - 2, "its name, and its former ones");
    call_group(store, 2, "admins");
    points_finish(store);
}

/* Fills the table directly with another SCIM client's objects, because commands would take minutes. */
static void fill_table(struct store *store, enum object_kind kind, uint32_t n)
{
    char name[SCIM_NAME_SIZE];
    for (uint32_t i = store->objects.kinds[kind].n; i < n; i++) {
        (void)snprintf(name, sizeof name, "other %08x", i);
        objects_write(store, &(struct object){kind, slice_str(name)});
    }
}

Test(store_leavers, a_scim_client_at_its_quota_can_still_remove_access)
{
    struct store *store = store_with_dev1();
    char name[16];
    for (unsigned i = 1; i <= LIMIT_SCIM_GROUPS; i++) {
        (void)snprintf(name, sizeof name, "g%u", i);
        call_group(store, i, name);
    }
    expect_refused(store, put_command(store, (struct scim_resource){name_of("Groups", 0), slice_str("dba")}),
                   LAPSE_RESOURCE_EXHAUSTED, "groups, which is the limit");
    fill_table(store, OBJECT_SCIM_RESOURCE, LIMIT_SCIM_RESOURCES - (LIMIT_SCIM_GROUPS + 1) - 2);
    put_scim_user(store, 2, "user:dev2", true);
    expect_refused(store, put_command(store, (struct scim_resource){name_of("Users", 3), slice_str("dev3")}),
                   LAPSE_RESOURCE_EXHAUSTED, "users and groups");
    fill_table(store, OBJECT_SCIM_MEMBER, LIMIT_SCIM_MEMBERS - 2);
    set_member(store, 1, 1, true);
    const struct command join = {
        .type = COMMAND_UPDATE_SCIM_MEMBERS,
        .update_scim_members = {.name = name_of("Groups", 1), .user_ids = scim_id_of(name_of("Users", 2)), .add = 1}};
    expect_refused(store, join, LAPSE_RESOURCE_EXHAUSTED, "memberships");
    set_member(store, 1, 1, false);
    put_scim_user(store, 1, DEV1, false);
    delete_user(store, 2);
    expect(is_disabled(store, DEV1) && is_disabled(store, "user:dev2"));
    store_free(store);
}

Test(store_leavers, operators_manage_scim_clients_and_only_the_cluster_submits_their_changes)
{
    struct store *store = store_with_sender();
    struct scim_client sender;
    struct command rotate = put_sender("hr", NULL, 2);
    rotate.put_scim_client.overlap_ms = 1000;
    fixture_must(store, rotate, T0);
    expect(scim_clients_find(store, slice_str("hr"), &sender) && scim_client_has_token(&sender, key(2), T0 + 1000));
    expect(scim_client_has_token(&sender, key(1), T0 + 999) && !scim_client_has_token(&sender, key(1), T0 + 1000));
    expect_refused(store, put_sender("hr", "corp", 3), LAPSE_ALREADY_EXISTS, "rotate");
    expect_refused(store, put_sender("other", "corp", 1), LAPSE_ALREADY_EXISTS, "token");
    expect_refused(store, put_sender("other", "nobody", 3), LAPSE_NOT_FOUND, "issuer");
    expect_refused(store, by_operator(COMMAND_REMOVE_ISSUER, "corp"), LAPSE_FAILED_PRECONDITION, "lapse scim remove");
    struct command word = put_command(store, (struct scim_resource){name_of("Users", 1), slice_str("Dev1")});
    word.principal = slice_str("user:ops");
    expect_refused(store, word, LAPSE_PERMISSION_DENIED, "only the cluster");
    word.principal = (struct slice){0};
    fixture_must(store, word, T0);
    expect_refused(store, word, LAPSE_ABORTED, "modified concurrently");
    expect_refused(store, put_command(store, (struct scim_resource){name_of("Users", 2), slice_str("dEV1")}),
                   LAPSE_ALREADY_EXISTS, "userName");
    points_finish(store);
}

static struct store_usage usage_of(const struct store *store, const char *name)
{
    struct store_limit limits[STORE_LIMITS];
    uint32_t i = 0;
    store_list_limits(store, limits);
    while (strcmp(limits[i].name, name) != 0)
        CHECK(++i < STORE_LIMITS);
    return limits[i].usage;
}

Test(store_leavers, the_usage_of_a_shared_table_is_that_of_the_fullest_share)
{
    struct store *store = store_with_sender();
    expect_eq(usage_of(store, "scim_resources").limit, LIMIT_SCIM_RESOURCES / 2);
    fixture_must(store, put_sender("contractors", "corp", 2), T0);
    for (unsigned i = 1; i <= 2; i++) {
        char name[SCIM_NAME_SIZE];
        (void)snprintf(name, sizeof name, "contractors Users %032x", i);
        const struct scim_resource user = {slice_str(name), scim_id_of(slice_str(name))};
        fixture_must(store, put_command(store, user), T0);
    }
    put_scim_user(store, 1, "gone1", false);
    put_scim_user(store, 2, "gone2", false);
    fixture_must(store, put_command(store, (struct scim_resource){name_of("Groups", 1), slice_str("oncall")}), T0);
    expect_eq(usage_of(store, "scim_resources").used, 3);
    expect_eq(usage_of(store, "scim_resources").limit, (LIMIT_SCIM_RESOURCES - 2) / 2);
    expect_eq(usage_of(store, "scim_groups").used, 1);
    expect_eq(usage_of(store, "scim_clients").used, 2);
    expect_eq(usage_of(store, "leavers").used, 2);
    expect_eq(usage_of(store, "leavers_without_login").limit, LIMIT_LEAVERS / 4);
    store_free(store);
}
