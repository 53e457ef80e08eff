/* Tests movers. A grant is revoked when its user loses the role, group or eligibility that allowed it. If one change
 * affects too many users, the revocations wait in a hold for an operator's confirmation. See
 * docs/design/identity.md#movers. */
#include <stdio.h>

#include "proto/command/levels.h"
#include "proto/model.h"
#include "store/lifecycle/limits.h"
#include "store/limits.h"
#include "store/lookup/hold_lookup.h"
#include "store/lookup/limits.h"
#include "tests/unit/store/movers_fixture.h"
#include "tests/unit/store/store_policy_fixture.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

#define MOST 2
#define DAY_END (T0 + 24LL * HOUR_MS)

static struct store *store;
static int64_t now_ms = T0;

static void teardown(void)
{
    points_finish(store);
}

TestSuite(movers, .fini = teardown);

/* Applies the command, then runs all timers that are due. */
static struct store_outcome apply_and_settle(struct command command)
{
    struct store_outcome outcome = fixture_must(store, command, now_ms);
    while (store_next_due_ms(store) <= now_ms)
        fixture_must(store, fixture_advance(LIMIT_ADVANCE_BATCH), now_ms);
    return outcome;
}

static void change_groups(uint32_t person, uint32_t groups)
{
    apply_and_settle(movers_groups(COMMAND_RENEW_LOGIN, person, groups));
}

/* Creates the company. Unless `resource` is NULL, user i gets grant i + 1 on it. */
static void setup(uint32_t people, uint32_t groups, const char *resource)
{
    store = movers_store(MOST, people, groups);
    for (uint32_t person = 0; resource != NULL && person < people; person++)
        apply_and_settle(movers_request(person + 1, person, resource));
}

static uint64_t count_active(void)
{
    struct store_counts counts;
    store_counts(store, &counts);
    return counts.active;
}

static uint32_t count_held(const char *name)
{
    struct hold hold;
    return holds_find(store, S(name), &hold) ? hold.people : 0;
}

static void expect_text(struct slice text, const char *expected)
{
    expect(slice_equal(text, S(expected)), "\"%.*s\" is not \"%s\"", (int)text.len, text.data, expected);
}

static void expect_revoked(uint64_t number, const char *reason)
{
    expect_eq(fixture_state(store, number), GRANT_REVOKED);
    expect_text(fixture_get(store, number).reason, reason);
}

Test(movers, a_grant_remembers_its_group_eligibility_and_role)
{
    setup(1, DBA | ENG, "db/x");
    apply_and_settle(give_roles("group:eng", ROLE_REQUESTER));
    apply_and_settle(give_roles("user:p*", 0));
    apply_and_settle(movers_eligibility("shop", "user:p0", "web/*", DAY_END));
    apply_and_settle(movers_request(2, 0, "web/shop"));
    const struct grant_basis first = fixture_get(store, 1).basis, second = fixture_get(store, 2).basis;
    expect_text(first.role, "requester");
    expect_text(first.role_group, "");
    expect_text(first.group, "group:dba");
    expect_text(second.role_group, "group:eng");
    expect_text(second.group, "");
    expect_text(second.eligibility, "shop");
    struct command forged = movers_request(3, 0, "db/x");
    forged.request.terms.basis.outlives = true;
    expect_refused(store, forged, LAPSE_INVALID_ARGUMENT, "omit them from the request");
}

Test(movers, leaving_a_group_revokes_its_grants_under_a_barrier)
{
    struct barrier barrier;
    setup(2, DBA | ENG, "db/x");
    struct command point = fixture_register("edge", 1, "db/*");
    apply_and_settle(point);
    change_groups(0, ENG);
    expect_revoked(1, "user:p0 is no longer in group:dba");
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE);
    expect(store_barrier_get(store, fixture_get(store, 1).ended_revision, &barrier));
    expect(barrier.points == 1 && !barrier.done);
}

/* Gives users 0 to 3 the grants 1 to 4, after more grants of user 4 than a bulk revocation revokes at once. */
static void setup_long_list(void)
{
    setup(5, DBA | ENG, NULL);
    for (uint64_t i = 0; i < LIMIT_BULK_REVOCATION_AT_ONCE + 900; i++)
        apply_and_settle(movers_request(100 + i, 4, "db/x"));
    for (uint32_t person = 0; person < 4; person++)
        apply_and_settle(movers_request(person + 1, person, "db/x"));
}

static const struct command revoke_databases = {.type = COMMAND_BULK_REVOKE,
                                                .principal = {(const uint8_t *)"user:ops", 8},
                                                .bulk_revoke.filter.resource = {(const uint8_t *)"db/x", 4}};

Test(movers, G5_the_evaluation_lasts_until_a_bulk_revocation_has_reached_the_grants_that_it_has_selected)
{
    setup_long_list();
    fixture_must(store, revoke_databases, now_ms);
    fixture_must(store, movers_groups(COMMAND_RENEW_LOGIN, 0, ENG), now_ms);
    while (store_is_evaluating_movers(store))
        fixture_must(store, fixture_advance(2), now_ms);
    expect_eq(fixture_state(store, 1), GRANT_REVOKED);
    expect_text(fixture_get(store, 1).ended_by, "user:ops");
}

Test(movers, G5_a_confirmed_hold_revokes_the_grants_that_a_bulk_revocation_has_only_selected)
{
    struct barrier barrier;
    setup_long_list();
    for (uint32_t person = 0; person < 3; person++)
        fixture_must(store, movers_groups(COMMAND_RENEW_LOGIN, person, ENG), now_ms);
    apply_and_settle(fixture_advance(1));
    expect_eq(count_held("group:dba"), 3);
    fixture_must(store, revoke_databases, now_ms);
    const uint64_t id = fixture_must(store, movers_named(COMMAND_CONFIRM_HOLD, "group:dba"), now_ms).revision;
    while (store_barrier_get(store, id, &barrier) && !barrier.done)
        fixture_must(store, fixture_advance(20), now_ms);
    expect(barrier.done && barrier.grants == 3);
    expect_eq(fixture_state(store, 4), GRANT_ACTIVE, "a grant with a basis waits for the bulk revocation");
}

Test(movers, another_group_eligibility_or_role_keeps_a_grant)
{
    setup(1, DBA, "db/x");
    apply_and_settle(movers_eligibility("a", "user:p0", "web/*", DAY_END));
    apply_and_settle(movers_eligibility("b", "group:ops", "web/*", DAY_END));
    apply_and_settle(movers_request(2, 0, "web/shop"));
    apply_and_settle(give_roles("group:ops", ROLE_REQUESTER));
    change_groups(0, OPS);
    apply_and_settle(movers_named(COMMAND_REMOVE_ELIGIBILITY, "a"));
    apply_and_settle(give_roles("user:p*", 0));
    expect_eq(count_active(), 2);
    change_groups(0, ENG);
    expect_eq(count_active(), 0);
}

Test(movers, a_rule_that_needs_an_approver_keeps_only_what_was_approved)
{
    setup(1, DBA, "db/x");
    apply_and_settle(movers_policy("db/*", "group:dba", true));
    apply_and_settle(movers_request(2, 0, "hr/x"));
    apply_and_settle(fixture_about(COMMAND_APPROVE, 2, "user:app1"));
    change_groups(0, ENG);
    expect_eq(fixture_state(store, 1), GRANT_REVOKED);
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE);
}

Test(movers, a_rule_may_exempt_its_grants)
{
    setup(1, OPS, "log/x");
    change_groups(0, 0);
    apply_and_settle(give_roles("user:p*", 0));
    expect_eq(count_active(), 1);
}

Test(movers, a_role_that_is_narrowed_or_lost_with_a_group_ends_grants)
{
    setup(2, DBA | ENG, "db/x");
    apply_and_settle(give_roles("user:p1", ROLE_REQUESTER));
    apply_and_settle(give_roles("user:p*", ROLE_APPROVER));
    expect_revoked(1, "user:p0 no longer has the requester role");
    apply_and_settle(give_roles("group:eng", ROLE_REQUESTER));
    apply_and_settle(movers_request(3, 0, "db/x"));
    change_groups(0, DBA);
    expect_revoked(3, "user:p0 is no longer in group:eng");
    expect_eq(count_active(), 1);
}

Test(movers, an_eligibility_that_is_removed_narrowed_expired_or_not_certified_ends_grants)
{
    static const char *const names[] = {"removed", "narrowed", "expired", "uncertified"};
    struct buf value;
    setup(4, ENG, NULL);
    apply_and_settle(movers_limit(4));
    for (uint32_t person = 0; person < 4; person++) {
        apply_and_settle(
            movers_eligibility(names[person], movers_person(person), "web/*", person == 2 ? T0 + 1000 : DAY_END));
        apply_and_settle(movers_request(person + 1, person, "web/shop"));
    }
    apply_and_settle(movers_named(COMMAND_REMOVE_ELIGIBILITY, "removed"));
    expect_revoked(1, "eligibility removed of user:p0 has ended");
    apply_and_settle(movers_eligibility("narrowed", "user:p1", "web/blog", DAY_END));
    expect_revoked(2, "eligibility narrowed of user:p1 no longer covers this grant");
    const struct campaign campaign = {
        .name = S("q1"), .members = {S("user:p3")}, .n_members = 1, .due_ms = T0 + 2000, .reason = S("quarter")};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    expect(lapse_is_ok(campaign_encode(&campaign, &value)));
    apply_and_settle((struct command){
        .type = COMMAND_START_CAMPAIGN, .principal = S("user:ops"), .start_campaign.campaign = keep(&value)});
    buf_free(&value);
    for (uint64_t left = 2; left > 0; left--) {
        expect_eq(count_active(), left);
        now_ms += 1000;
        apply_and_settle(fixture_advance(1));
    }
    expect_revoked(3, "eligibility expired of user:p2 has ended");
    expect_revoked(4, "eligibility uncertified of user:p3 has ended");
}

Test(movers, groups_are_removed_with_their_account_but_unknown_groups_do_not_count_as_left)
{
    setup(2, DBA, "db/x");
    apply_and_settle(movers_named(COMMAND_REMOVE_ACCOUNT, "corp user:p0"));
    expect_revoked(1, "user:p0 is no longer in group:dba");
    /* The same steps as `lapse account move`. */
    apply_and_settle(
        put_account("user:ops", &(struct account){.issuer = S("corp"), .id = S("new"), .person = S("user:p1")}));
    apply_and_settle(movers_named(COMMAND_REMOVE_ACCOUNT, "corp user:p1"));
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE);
    struct login login = login_of("user:p1", 200, "group:eng");
    login.issuer_subject = S("new");
    apply_and_settle(issuer_command(COMMAND_LOG_IN, login));
    expect_revoked(2, "user:p1 is no longer in group:dba");
}

/* The same steps as `lapse issuer remove --accounts`. */
Test(movers, removing_an_issuer_removes_its_groups_and_is_held_like_a_mistyped_claim)
{
    setup(4, DBA, "db/x");
    for (uint32_t person = 0; person < 4; person++) {
        char account[32];
        (void)snprintf(account, sizeof account, "corp %s", movers_person(person));
        apply_and_settle(movers_named(COMMAND_REMOVE_ACCOUNT, account));
    }
    apply_and_settle(movers_named(COMMAND_REMOVE_ISSUER, "corp"));
    apply_and_settle(give_roles("user:x*", ROLE_REQUESTER)); /* Triggers a check of all grants. */
    expect(count_active() == 4 - MOST && count_held("no-groups") == 4 - MOST);
    apply_and_settle(movers_named(COMMAND_CONFIRM_HOLD, "no-groups"));
    expect_eq(count_active(), 0);
}

Test(movers, a_logout_removes_no_basis)
{
    setup(1, DBA, "db/x");
    apply_and_settle(log_out("user:ops", "user:p0"));
    apply_and_settle(give_roles("user:x*", ROLE_REQUESTER)); /* Triggers a check of all grants. */
    expect_eq(count_active(), 1);
}

Test(movers, an_older_login_cannot_restore_groups_that_a_newer_one_removed)
{
    setup(1, DBA, "db/x");
    apply_and_settle(log_in("user:p0", 200, "group:eng"));
    expect_eq(count_active(), 0);
    expect_refused(store, movers_request(2, 0, "db/x"), LAPSE_PERMISSION_DENIED, "no longer in group:dba");
}

Test(movers, requests_extensions_and_derived_grants_end_too)
{
    setup(2, DBA, "db/x");
    apply_and_settle(movers_request(3, 0, "hr/x"));
    struct command more = movers_request(4, 0, "db/x"), child = movers_request(5, 1, "db/x");
    more.request.terms = (struct grant){.extends = fixture_id(1), .justification = S("not done"), .duration_ms = 1000};
    apply_and_settle(more);
    child.request.terms.subject = S("user:p0");
    child.request.terms.parent = fixture_id(1);
    apply_and_settle(child);
    change_groups(0, ENG);
    expect_eq(fixture_state(store, 3), GRANT_CANCELLED);
    expect_revoked(4, "user:p0 is no longer in group:dba");
    expect_revoked(5, "parent ended");
    expect_eq(count_active(), 1);
}

Test(movers, a_grant_for_another_user_needs_the_basis_of_both_users)
{
    setup(4, DBA, NULL);
    struct command by_dba = movers_request(1, 0, "db/x"), for_dba = movers_request(2, 2, "team/x");
    by_dba.request.terms.subject = S("user:p1");
    for_dba.request.terms.subject = S("user:p3");
    apply_and_settle(by_dba);
    apply_and_settle(for_dba);
    change_groups(1, ENG);
    change_groups(2, ENG);
    expect_eq(count_active(), 2);
    change_groups(0, ENG);
    change_groups(3, ENG);
    expect_revoked(1, "user:p0 is no longer in group:dba");
    expect_revoked(2, "user:p3 is no longer in group:dba");
}

/* --- holds -------------------------------------------------------------------------------------------------------- */

Test(movers, a_mistyped_claim_revokes_only_the_first_few_and_a_correction_keeps_the_rest)
{
    setup(6, DBA, "db/x");
    apply_and_settle(movers_request(7, 5, "hr/x"));
    for (uint32_t person = 0; person < 6; person++, now_ms += 60000)
        change_groups(person, 0);
    expect_eq(count_active(), 6 - MOST);
    expect_eq(count_held("no-groups"), 6 - MOST);
    expect_eq(holds_read_person(holds_find_person(store, S("no-groups"), S("user:p5"))).grants, 2);
    expect_refused(store, fixture_about(COMMAND_APPROVE, 7, "user:app1"), LAPSE_FAILED_PRECONDITION, "group:dba");
    for (uint32_t person = 0; person < 6; person++)
        change_groups(person, DBA);
    expect_refused(store, movers_named(COMMAND_CONFIRM_HOLD, "no-groups"), LAPSE_NOT_FOUND, "resolved");
    expect_eq(count_active(), 6 - MOST);
    apply_and_settle(fixture_about(COMMAND_APPROVE, 7, "user:app1"));
}

Test(movers, the_count_covers_one_hour)
{
    setup(4, DBA, "db/x");
    change_groups(0, ENG);
    change_groups(1, ENG);
    now_ms += LIMIT_MOVERS_WINDOW_MS;
    change_groups(2, ENG);
    change_groups(3, ENG);
    expect_eq(count_active(), 0);
}

Test(movers, a_mistyped_policy_ends_nothing_and_a_change_for_few_ends_immediately)
{
    setup(4, DBA, "db/x");
    apply_and_settle(movers_policy("dv/*", "group:dba", false));
    expect(count_active() == 4 && count_held("policy:p") == 4);
    apply_and_settle(movers_policy("db/*", "group:dba", false));
    expect(count_active() == 4 && count_held("policy:p") == 0);
    apply_and_settle(movers_policy("db/*", "group:dbs", false));
    expect(count_active() == 4 && count_held("policy:p") == 4);
    apply_and_settle(movers_policy("db/*", "group:dba", false));
    apply_and_settle(movers_request(5, 0, "db/y"));
    fixture_must(store, movers_policy("db/x", "group:dba", false), now_ms);
    expect(count_active() == 4 && fixture_state(store, 5) == GRANT_REVOKED);
}

Test(movers, a_confirmation_revokes_the_still_ineligible_grants_under_one_barrier)
{
    struct barrier barrier;
    setup(4, DBA, "db/x");
    apply_and_settle(give_roles("user:p*", 0));
    expect(count_active() == 4 && count_held("roles") == 4);
    struct command confirm = movers_named(COMMAND_CONFIRM_HOLD, "roles");
    confirm.confirm_hold.max_people = 3;
    expect_refused(store, confirm, LAPSE_FAILED_PRECONDITION, "4 users");
    confirm.confirm_hold.max_people = 4;
    confirm.principal = S("user:app1");
    expect_refused(store, confirm, LAPSE_PERMISSION_DENIED, "operator");
    confirm.principal = S("user:ops");
    /* The store has not checked the grants since this role change. */
    fixture_must(store, give_roles("user:p3", ROLE_REQUESTER), now_ms);
    expect(store_barrier_get(store, apply_and_settle(confirm).revision, &barrier));
    expect(barrier.done && barrier.grants == 3 && count_held("roles") == 0);
    expect_revoked(1, "user:p0 no longer has the requester role");
    expect_text(fixture_get(store, 1).ended_by, "user:ops");
    expect_eq(fixture_state(store, 4), GRANT_ACTIVE);
}

static void confirm_with_unverified_session(uint64_t grant, enum outcome expected)
{
    struct barrier barrier;
    setup(4, DBA, "db/x");
    apply_and_settle(fixture_register("edge-1", 1, "db/*"));
    apply_and_settle(give_roles("user:p*", 0));
    apply_and_settle(give_roles("user:p3", ROLE_REQUESTER));
    const struct unverified_session session = fixture_unverified(1, grant);
    apply_and_settle(fixture_report(1, (struct exposure_report){.version = 2}, &session, 1));
    const uint64_t id = apply_and_settle(movers_named(COMMAND_CONFIRM_HOLD, "roles")).revision;
    apply_and_settle(fixture_receipt(id, 1, RECEIPT_ENFORCED, now_ms));
    expect(store_barrier_get(store, id, &barrier) && barrier.outcome == expected);
}

Test(movers, a_confirmation_fails_for_an_unverified_session_of_a_grant_that_it_revokes)
{
    confirm_with_unverified_session(1, OUTCOME_FAILED);
}

Test(movers, a_confirmation_ignores_an_unverified_session_of_another_grant)
{
    confirm_with_unverified_session(4, OUTCOME_ENFORCED);
}

Test(movers, a_dismissal_applies_to_the_current_loss_and_not_to_the_next)
{
    setup(4, DBA, "db/x");
    apply_and_settle(give_roles("user:p*", 0));
    apply_and_settle(movers_named(COMMAND_DISMISS_HOLD, "roles"));
    apply_and_settle(give_roles("user:x*", ROLE_REQUESTER)); /* Triggers a check of all grants. */
    expect(count_active() == 4 && count_held("roles") == 0);
    apply_and_settle(give_roles("user:p0", ROLE_REQUESTER));
    apply_and_settle(give_roles("user:p0", 0));
    expect_eq(count_active(), 3);
}

Test(movers, a_loss_that_is_held_or_dismissed_hides_no_other)
{
    setup(4, DBA, "db/x");
    apply_and_settle(give_roles("user:p*", 0));
    change_groups(0, ENG);
    expect_revoked(1, "user:p0 is no longer in group:dba");
    expect_eq(count_held("roles"), 3);
    apply_and_settle(movers_named(COMMAND_DISMISS_HOLD, "roles"));
    change_groups(1, ENG);
    expect_eq(count_active(), 2);
}

Test(movers, a_hold_ends_with_the_last_of_its_grants)
{
    setup(4, DBA, "db/x");
    apply_and_settle(give_roles("user:p*", 0));
    now_ms += 2 * HOUR_MS;
    apply_and_settle(fixture_advance(1));
    expect_eq(count_held("roles"), 0);
}

Test(movers, neither_fake_accounts_nor_an_unrelated_hold_preserve_access)
{
    setup(6, DBA | ENG, NULL);
    apply_and_settle(movers_eligibility("eng", "group:eng", "web/*", DAY_END));
    for (uint32_t person = 1; person < 6; person++) {
        struct command for_puppet = movers_request(10 + person, 0, "db/x");
        for_puppet.request.terms.subject = S(movers_person(person));
        apply_and_settle(for_puppet);
        apply_and_settle(movers_request(person, person, "web/shop"));
        change_groups(person, DBA);
    }
    apply_and_settle(movers_request(20, 0, "db/x"));
    expect_eq(count_held("group:eng"), 5 - MOST);
    change_groups(0, ENG);
    expect_revoked(20, "user:p0 is no longer in group:dba");
    expect(count_held("group:dba") == 0 && count_held("by:user:p0") == 5);
}

/* user:p0 has a grant of its own, number 1, and has requested one for each of four others. */
static void begin_with_broker(void)
{
    setup(5, DBA, NULL);
    for (uint32_t person = 0; person < 5; person++) {
        struct command command = movers_request(person + 1, 0, "db/x");
        command.request.terms.subject = S(movers_person(person));
        apply_and_settle(command);
    }
    apply_and_settle(give_roles("user:p0", ROLE_REQUESTER));
    apply_and_settle(give_roles("user:p*", 0));
    apply_and_settle(give_roles("user:p0", 0));
    expect_revoked(1, "user:p0 no longer has the requester role");
    expect(count_active() == 4 && count_held("by:user:p0") == 4);
}

Test(movers, grants_that_a_broker_requested_for_many_users_are_held)
{
    struct hold before, after;
    begin_with_broker();
    expect(holds_find(store, S("by:user:p0"), &before));
    now_ms += LIMIT_MOVERS_WINDOW_MS;
    change_groups(1, ENG);
    apply_and_settle(give_roles("user:x*", ROLE_REQUESTER)); /* Triggers a check of all grants. */
    expect(holds_find(store, S("by:user:p0"), &after) && after.revision == before.revision && after.people == 4);
    now_ms += 1;
    apply_and_settle(movers_named(COMMAND_CONFIRM_HOLD, "by:user:p0"));
    expect_revoked(5, "user:p0 no longer has the requester role");
    expect(count_active() == 0 && store_object_at(store, OBJECT_HOLD, 0) == NULL);
}

Test(movers, a_brokers_hold_is_resolved_or_dismissed_like_any_other)
{
    begin_with_broker();
    apply_and_settle(give_roles("user:p0", ROLE_REQUESTER));
    expect_eq(count_held("by:user:p0"), 0);
    apply_and_settle(give_roles("user:p0", 0));
    apply_and_settle(movers_named(COMMAND_DISMISS_HOLD, "by:user:p0"));
    now_ms += LIMIT_MOVERS_WINDOW_MS;
    apply_and_settle(give_roles("user:x*", ROLE_REQUESTER));
    expect(count_active() == 4 && store_object_at(store, OBJECT_HOLD, 0) == NULL);
}

Test(movers, one_user_who_leaves_many_groups_causes_no_hold)
{
    setup(2, DBA | ENG, "db/x");
    for (uint32_t i = 0; i < MOST * LIMIT_MOVERS_CAUSES; i++) {
        char group[24];
        (void)snprintf(group, sizeof group, "group:own%u", i);
        apply_and_settle(movers_eligibility(group + strlen("group:"), group, "web/*", DAY_END));
        struct login login = login_of("user:p0", 1, "group:dba");
        login.groups[login.n_groups++] = S(group);
        apply_and_settle(issuer_command(COMMAND_RENEW_LOGIN, login));
        apply_and_settle(movers_request(10 + i, 0, "web/shop"));
        change_groups(0, DBA);
    }
    change_groups(0, ENG);
    change_groups(1, ENG);
    expect_eq(count_active(), 0);
}

Test(movers, all_causes_together_have_a_limit)
{
    setup(LIMIT_MOVERS_CAUSES * MOST + 1, ENG, NULL);
    for (uint32_t person = 0; person <= LIMIT_MOVERS_CAUSES * MOST; person++) {
        char group[24];
        (void)snprintf(group, sizeof group, "group:own%u", person);
        apply_and_settle(movers_eligibility(group + strlen("group:"), group, "web/*", DAY_END));
        apply_and_settle(
            issuer_command(COMMAND_RENEW_LOGIN, login_of(movers_person(person), (uint8_t)(person + 1), group)));
        apply_and_settle(movers_request(person + 1, person, "web/shop"));
        change_groups(person, ENG);
    }
    expect(count_active() == 1 && count_held("group:own20") == 1);
}

Test(movers, groups_beyond_the_login_limit_keep_no_grant)
{
    char names[LIMIT_LOGIN_GROUPS][16];
    setup(1, DBA, NULL);
    apply_and_settle(
        put_account("user:ops", &(struct account){.issuer = S("corp"), .id = S("second"), .person = S("user:p0")}));
    struct login login = login_of("user:p0", 200, NULL);
    login.issuer_subject = S("second");
    for (uint32_t i = 0; i < LIMIT_LOGIN_GROUPS; i++) {
        (void)snprintf(names[i], sizeof names[i], "group:own%02u", i);
        login.groups[login.n_groups++] = S(names[i]);
    }
    apply_and_settle(issuer_command(COMMAND_LOG_IN, login));
    now_ms++;
    change_groups(0, DBA);
    apply_and_settle(movers_request(1, 0, "db/x"));
    change_groups(0, DBA | ENG);
    expect_eq(count_active(), 1);
    change_groups(0, ENG);
    expect_revoked(1, "user:p0 is no longer in group:dba");
}

/* If the hold (the revocations that await confirmation) stayed open, its alert would keep firing, and the next mover
 * with the same cause would have to wait too. */
Test(movers, a_hold_ends_when_its_grants_are_ended_in_another_way)
{
    setup(4, DBA, "db/x");
    apply_and_settle(give_roles("user:p*", 0));
    apply_and_settle(fixture_about(COMMAND_COMPLETE, 1, "user:p0"));
    expect_eq(count_held("roles"), 3);
    apply_and_settle((struct command){.type = COMMAND_BULK_REVOKE,
                                      .principal = S("user:ops"),
                                      .bulk_revoke = {.reason = S("by hand"), .filter = {.resource = S("db/*")}}});
    expect(count_active() == 0 && count_held("roles") == 0);
}

static uint32_t slices_of_a_round(uint32_t count)
{
    uint32_t slices = 0;
    for (; store_next_due_ms(store) <= now_ms; slices++)
        fixture_must(store, fixture_advance(count), now_ms);
    return slices;
}

/* The leader reduces the batch size of ADVANCE until the command takes about a millisecond. */
Test(movers, the_leader_limits_the_size_of_a_slice_and_many_rules_reduce_it)
{
    enum { GRANTS = 600, RULES = 100 };
    struct slice resources[RULES], all = S("*");
    struct policy_rule rules[RULES];
    char names[RULES][8];
    setup(1, DBA, NULL);
    for (uint64_t number = 1; number <= GRANTS; number++)
        apply_and_settle(movers_request(number, 0, "db/x"));
    fixture_must(store, give_roles("user:x*", ROLE_REQUESTER), now_ms);
    expect(slices_of_a_round(100) >= 5);

    for (uint32_t i = 0; i < RULES; i++) {
        (void)snprintf(names[i], sizeof names[i], "r%u", i);
        resources[i] = S(names[i]);
        rules[i] = (struct policy_rule){.name = resources[i], .requesters = {&all, 1}, .resources = {resources + i, 1}};
    }
    for (uint32_t i = 0; i < 8; i++)
        apply_and_settle(fixture_applying(&(struct policy){.name = S(names[i]), .rules = rules, .n_rules = RULES}));
    /* Another group keeps the grants allowed, so all rules are evaluated for each grant. */
    fixture_must(store, movers_groups(COMMAND_RENEW_LOGIN, 0, OPS), now_ms);
    expect(slices_of_a_round(LIMIT_ADVANCE_BATCH) >= 4);
    expect_eq(count_active(), GRANTS);
}

Test(movers, many_eligibilities_make_a_slice_smaller)
{
    setup(1, DBA | ENG, NULL);
    for (uint32_t i = 0; i < 100; i++) {
        char name[8];
        (void)snprintf(name, sizeof name, "e%u", i);
        apply_and_settle(movers_eligibility(name, "group:eng", "web/*", DAY_END));
    }
    for (uint64_t number = 1; number <= 200; number++)
        apply_and_settle(movers_request(number, 0, "web/shop"));
    fixture_must(store, movers_groups(COMMAND_RENEW_LOGIN, 0, ENG), now_ms);
    expect(slices_of_a_round(LIMIT_ADVANCE_BATCH) >= 5);
    change_groups(0, DBA);
    expect_eq(count_active(), 0);
}

/* One batch checks LIMIT_BULK_REVOCATION_EVALUATED grants, and a restored store resumes between two batches. */
Test(movers, one_mover_with_many_grants_is_not_held_and_they_end_in_slices)
{
    enum { GRANTS = 2500 };
    struct lapse_error error;
    setup(2, DBA, NULL);
    for (uint64_t number = 1; number <= GRANTS; number++)
        fixture_must(store, movers_request(number, number % 5 == 0, "db/x"), now_ms);
    apply_and_settle(fixture_advance(1));
    fixture_must(store, movers_groups(COMMAND_RENEW_LOGIN, 0, ENG), now_ms);
    struct store *twin = NULL;
    for (uint32_t slices = 0; store_next_due_ms(store) <= now_ms; slices++) {
        if (slices == 1 || slices == 7) {
            struct buf bytes = fixture_snapshot(store, 1 << 20);
            store_free(twin);
            twin = fixture_restore(buf_slice(&bytes), 1 << 20, NULL, &error);
            expect_not_null(twin, "%s", error.message);
            buf_free(&bytes);
        }
        uint32_t events = fixture_must(store, fixture_advance(LIMIT_ADVANCE_BATCH), now_ms).n_events;
        expect(events <= (slices < 2 ? 0 : LIMIT_MOVERS_BARRIERS));
        if (twin != NULL) {
            fixture_must(twin, fixture_advance(LIMIT_ADVANCE_BATCH), now_ms);
            expect(fixture_same_digest(store, twin));
        }
    }
    expect(count_active() == GRANTS / 5 && store_object_at(store, OBJECT_HOLD, 0) == NULL);
    store_free(twin);
}

Test(movers, settings_have_defaults_and_bounds)
{
    store = store_with_issuer();
    expect_eq(store_lifecycle(store).movers_max, LIMIT_MOVERS_DEFAULT);
    apply_and_settle(movers_limit(7));
    expect(store_lifecycle(store).movers_max == 7 && store_lifecycle(store).leavers_max == LIMIT_LEAVERS_DEFAULT);
    expect_refused(store, movers_limit(LIMIT_MOVERS_MAX + 1), LAPSE_OUT_OF_RANGE, "the limits are");
    expect_refused(store, movers_limit(0), LAPSE_INVALID_ARGUMENT, "at least one");
}
