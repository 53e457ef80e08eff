/* Tests standing admin roles: their owner, their expiry, campaigns, and protection of the last operator. */
#include "base/check.h"
#include "proto/command/levels.h"
#include "proto/model.h"
#include "tests/unit/store/admin_roles_fixture.h"
#include "tests/unit/unit.h"

#define YEAR_MS LIMIT_ROLE_EXPIRY_MS_DEFAULT

static struct store *store;

static void setup(void)
{
    store = admin_roles_store();
}

static void teardown(void)
{
    store_free(store);
}

TestSuite(role_expiries, .init = setup, .fini = teardown);

static void must_at(struct command command, int64_t now_ms)
{
    struct store_outcome outcome = fixture_apply(store, command, now_ms);
    expect_eq(outcome.error.code, LAPSE_OK, "command %d: %s", command.type, outcome.error.message);
}

static void must_apply(struct command command)
{
    must_at(command, T0);
}

static struct store_admin_counts counts_at(int64_t now_ms)
{
    struct store_admin_counts counts;
    store_admin_counts(store, now_ms, &counts);
    return counts;
}

struct seen {
    uint32_t n, roles;
    char ended[32];
};

static void on_event(void *arg, const struct store_event *event)
{
    struct seen *seen = arg;
    struct role_expiry term = {0};
    if (event->type != STORE_EVENT_ROLES_CHANGED)
        return;
    expect(role_expiry_read(event->object->value, &term) && slice_equal(term.member, event->member));
    expect(slice_to_cstr(term.ended, seen->ended, sizeof seen->ended));
    seen->roles = event->roles;
    seen->n++;
}

static struct seen advance_time(int64_t now_ms)
{
    const struct command command = fixture_advance(LIMIT_ADVANCE_BATCH);
    struct store_outcome outcome;
    struct seen seen = {0};
    store_apply(store, &command, now_ms, on_event, &seen, &outcome);
    return seen;
}

Test(role_expiries, bindings_from_before_the_upgrade_get_a_year_and_the_upgrader_as_owner)
{
    static const char *const members[] = {"user:ops", "user:app1", "user:app2"};
    for (size_t i = 0; i < ARRAY_LEN(members); i++) {
        const struct role_expiry term = role_expiry_of(store, members[i]);
        expect(term.expires_ms == T0 + YEAR_MS && slice_equal(term.owner, slice_str("user:ops")), "%s", members[i]);
    }
    expect_null(store_object_at(store, OBJECT_ROLE_EXPIRY, ARRAY_LEN(members)), "other roles have none");
}

Test(role_expiries, the_expiry_of_the_first_operator_is_set_when_cluster_time_is_verified)
{
    struct command init = {.type = COMMAND_INIT,
                           .init = {.epoch = 1, .feature_level = LEVEL_OLDEST, .cluster = slice_str("new")}};
    init.init.first_operator = slice_str("user:ops");
    store_free(store);
    store = store_new(NULL);
    must_at(init, 1);
    catch_up_to(store, T0);
    must_apply(give_roles("user:second", ROLE_OPERATOR));
    const struct role_expiry term = role_expiry_of(store, "user:ops");
    expect(term.expires_ms == T0 + YEAR_MS && term.kept_until_ms == 0);
}

Test(role_expiries, setting_the_same_roles_again_prolongs_nothing)
{
    must_apply(give_roles("user:aud", ROLE_AUDITOR));
    must_at(give_roles("user:aud", ROLE_AUDITOR | ROLE_APPROVER), T0 + 100 * DAY_MS);
    const struct role_expiry term = role_expiry_of(store, "user:aud");
    expect(term.expires_ms == T0 + YEAR_MS && term.n_roles == 2 && slice_equal(term.owner, slice_str("user:ops")));
}

Test(role_expiries, G3_an_expired_binding_loses_its_admin_roles_with_an_event_and_keeps_the_others)
{
    struct command command = give_roles_until("group:leads", ROLE_APPROVER | ROLE_REQUESTER, -HOUR_MS);
    command.set_role_expiry.owner = slice_str("user:boss");
    must_apply(command);
    must_apply(log_in("user:lead", 1, "group:leads"));
    struct store *was = store;
    store = restored_from(was);
    store_free(was);
    expect(slice_equal(role_expiry_of(store, "group:leads").owner, slice_str("user:boss")));
    expect_eq(store_standing_roles(store, slice_str("user:lead"), key(1), T0 + HOUR_MS - 1),
              ROLE_APPROVER | ROLE_REQUESTER);
    expect_eq(store_standing_roles(store, slice_str("user:lead"), key(1), T0 + HOUR_MS), ROLE_REQUESTER);
    expect_eq(admin_roles_at(store, "user:app1", T0 + HOUR_MS), ROLE_APPROVER, "the others keep theirs");
    expect_eq(advance_time(T0 + HOUR_MS - 1).n, 0);
    const struct seen seen = advance_time(T0 + HOUR_MS);
    expect(seen.n == 1 && seen.roles == ROLE_REQUESTER);
    expect_str_eq(seen.ended, "EXPIRED");
    expect_eq(role_expiry_of(store, "group:leads").member.len, 0);
}

Test(role_expiries, an_invalid_expiry_is_rejected_with_the_reason)
{
    expect_refused(store, give_roles_until("user:app1", 0, T0), LAPSE_OUT_OF_RANGE, "within the next 366 days");
    expect_refused(store, give_roles_until("user:app1", 0, -367 * DAY_MS), LAPSE_OUT_OF_RANGE,
                   "within the next 366 days");
    expect_refused(store, give_roles_until("user:ep", 0, -DAY_MS), LAPSE_FAILED_PRECONDITION, "only the roles");
    expect_refused(store, give_roles_until("user:nobody", 0, -DAY_MS), LAPSE_NOT_FOUND, "no role binding");
    expect_refused(store, sent_by("user:app1", give_roles_until("user:app2", 0, -DAY_MS)), LAPSE_PERMISSION_DENIED,
                   "operator");
}

Test(role_expiries, a_user_cannot_extend_their_own_binding_by_name_or_prefix)
{
    must_apply(give_roles_until("user:op*", ROLE_AUDITOR, -40 * DAY_MS));
    must_apply(give_roles("user:second", ROLE_OPERATOR));
    expect_refused(store, give_roles_until("user:ops", 0, -366 * DAY_MS), LAPSE_PERMISSION_DENIED, "your own roles");
    expect_refused(store, give_roles_until("user:op*", 0, -41 * DAY_MS), LAPSE_PERMISSION_DENIED, "your own roles");
    must_apply(sent_by("user:second", give_roles_until("user:ops", 0, -366 * DAY_MS)));
    expect_eq(role_expiry_of(store, "user:ops").expires_ms, T0 + 366 * DAY_MS);
}

Test(role_expiries, the_expiry_is_announced_three_weeks_ahead)
{
    must_apply(give_roles_until("user:stand-in", ROLE_APPROVER, -DAY_MS));
    must_apply(give_roles_until("user:aud", ROLE_AUDITOR, -40 * DAY_MS));
    expect_eq(counts_at(T0 + 19 * DAY_MS - 1).ending, 0, "a binding for one day needs no warning");
    expect_eq(counts_at(T0 + 19 * DAY_MS).ending, 1);
    must_apply(start_campaign_on("q1", "lapse/roles/approver", -14 * DAY_MS));
    expect_eq(counts_at(T0).ending, 2);
}

struct wanted_problem {
    const char *member;
    int problem; /* An enum store_role_problem, or -1 if the member has none. */
};

static void match_problem(void *arg, const struct role_expiry *expiry, enum store_role_problem problem)
{
    struct wanted_problem *wanted = arg;
    if (slice_equal(expiry->member, slice_str(wanted->member)))
        wanted->problem = (int)problem;
}

static int problem_of(const char *member, int64_t now_ms)
{
    struct wanted_problem wanted = {member, -1};
    store_visit_role_problems(store, now_ms, DAY_MS, match_problem, &wanted);
    return wanted.problem;
}

Test(role_expiries, an_expired_binding_is_reported_until_an_operator_decides)
{
    const int64_t expiry_ms = T0 + 40 * DAY_MS, later_ms = expiry_ms + 30 * DAY_MS;
    must_apply(give_roles_until("workload:backup", ROLE_OPERATOR, expiry_ms));
    must_apply(give_roles_until("user:aud", ROLE_AUDITOR, expiry_ms));
    must_apply(give_roles_until("user:app1", 0, expiry_ms));
    must_apply(give_roles_until("user:stand-in", ROLE_APPROVER, -DAY_MS));
    expect_eq(problem_of("user:aud", expiry_ms - 1), STORE_ROLE_EXPIRING);
    catch_up_to(store, expiry_ms);
    struct store *was = store;
    store = restored_from(was);
    store_free(was);
    expect_eq(counts_at(expiry_ms).expired, 3, "a binding for one day is meant to expire");
    expect_eq(admin_roles_at(store, "user:aud", expiry_ms), 0);
    expect_eq(problem_of("user:app1", expiry_ms), STORE_ROLE_EXPIRED);
    expect_eq(problem_of("user:app1", later_ms), -1, "another approver remains");
    expect_eq(problem_of("user:aud", later_ms), STORE_ROLE_VACANT);
    expect_eq(problem_of("workload:backup", later_ms), STORE_ROLE_VACANT);
    must_at(give_roles("workload:backup", ROLE_OPERATOR), later_ms);
    must_at(give_roles("user:aud", 0), later_ms);
    expect_eq(counts_at(later_ms).expired, 0);
    expect_eq(fixture_apply(store, give_roles("user:aud", 0), later_ms).error.code, LAPSE_NOT_FOUND);
}

Test(role_expiries, in_a_campaign_bindings_expire_unless_another_user_certifies_them)
{
    struct campaign campaign;
    must_apply(give_roles("user:second", ROLE_OPERATOR));
    must_apply(start_campaign_on("databases", "db/*", -1));
    must_apply(start_campaign_on("q1", NULL, -DAY_MS));
    expect(lapse_is_ok(
        campaign_decode(store_object(store, OBJECT_CAMPAIGN, slice_str("q1"))->value, true, &campaign, NULL)));
    expect_eq(campaign.items, 4);
    must_apply(give_roles_until("user:app1", 0, -90 * DAY_MS));
    must_apply(give_roles_until("user:second", 0, -90 * DAY_MS));
    must_apply(
        give_roles_until("user:ops", 0, -90 * DAY_MS)); /* Moving a role's expiry earlier does not certify the role. */
    must_apply(give_roles("user:app2", ROLE_APPROVER)); /* Assigning the role again does not certify it. */
    expect_eq(advance_time(T0 + 1).n, 0, "a campaign on other resources leaves them alone");
    expect_eq(admin_roles_at(store, "user:app2", T0 + DAY_MS), 0, "without any ADVANCE");
    const struct seen seen = advance_time(T0 + DAY_MS);
    expect_eq(seen.n, 2);
    expect_str_eq(seen.ended, "NOT_CERTIFIED");
    expect_eq(admin_roles_at(store, "user:ops", T0 + DAY_MS) | admin_roles_at(store, "user:app2", T0 + DAY_MS), 0);
    expect_eq(admin_roles_at(store, "user:app1", T0 + DAY_MS) | admin_roles_at(store, "user:second", T0 + DAY_MS),
              ROLE_APPROVER | ROLE_OPERATOR);
}

Test(role_expiries, operators_who_expire_together_are_all_kept_until_one_is_certified)
{
    int64_t now_ms = T0 + YEAR_MS;
    must_apply(give_roles("user:second", ROLE_OPERATOR));
    must_apply(give_roles("group:ops", ROLE_OPERATOR));
    catch_up_to(store, now_ms);
    catch_up_to(store, now_ms += DAY_MS);
    expect_eq(counts_at(now_ms).retained, 2);
    expect_eq(role_expiry_of(store, "group:ops").member.len, 0);
    expect_eq(admin_roles_at(store, "user:ops", now_ms) & admin_roles_at(store, "user:second", now_ms), ROLE_OPERATOR);
    must_at(give_roles_until("user:second", 0, -90 * DAY_MS), now_ms);
    expect_eq(admin_roles_at(store, "user:ops", now_ms + DAY_MS - 1), ROLE_OPERATOR, "time to be certified in turn");
    catch_up_to(store, now_ms += DAY_MS);
    expect_eq(admin_roles_at(store, "user:ops", now_ms), 0);
    expect_eq(counts_at(now_ms).retained, 0);
}

Test(role_expiries, the_last_operator_with_an_offline_certificate_is_kept_in_addition_to_login_users)
{
    const struct command certificate = {.type = COMMAND_REGISTER_CERTIFICATE,
                                        .register_certificate.expires_ms = T0 + 50 * DAY_MS};
    must_apply(give_roles_until("user:safe", ROLE_OPERATOR, -40 * DAY_MS));
    must_apply(sent_by("user:safe", certificate));
    catch_up_to(store, T0 + 40 * DAY_MS);
    expect_eq(admin_roles_at(store, "user:safe", T0 + 40 * DAY_MS), ROLE_OPERATOR);
    catch_up_to(store, T0 + 50 * DAY_MS);
    expect_eq(admin_roles_at(store, "user:safe", T0 + 50 * DAY_MS), 0, "its certificate has ended");
}

Test(role_expiries, a_campaign_without_responses_keeps_the_last_operator)
{
    must_apply(start_campaign_on("q1", NULL, -DAY_MS));
    catch_up_to(store, T0 + DAY_MS);
    expect_null(store_object_at(store, OBJECT_CAMPAIGN, 0));
    expect_eq(admin_roles_at(store, "user:ops", T0 + DAY_MS), ROLE_OPERATOR);
    expect_eq(counts_at(T0 + DAY_MS).retained, 1);
}

Test(role_expiries, temporary_group_prefix_and_soon_expiring_operators_do_not_count_as_the_last_one)
{
    must_apply(request_role(1, "user:req1", ROLE_OPERATOR));
    must_apply(fixture_about(COMMAND_APPROVE, 1, "user:app1"));
    must_apply(give_roles("group:ops", ROLE_OPERATOR));
    must_apply(give_roles("user:admin-*", ROLE_OPERATOR));
    must_apply(give_roles_until("user:stand-in", ROLE_OPERATOR, -DAY_MS));
    const struct command commands[] = {give_roles("user:ops", 0), give_roles_until("user:ops", 0, -DAY_MS),
                                       lock_on(LOCK_SUBJECT, "user:ops", -HOUR_MS), offboard_one("user:ops")};
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        expect_refused(store, sent_by("user:admin-1", commands[i]), LAPSE_FAILED_PRECONDITION, "last operator");
        expect_refused(store, sent_by("user:stand-in", commands[i]), LAPSE_FAILED_PRECONDITION, "last operator");
    }
    must_apply(give_roles("user:second", ROLE_OPERATOR));
    must_apply(sent_by("user:admin-1", offboard_one("user:ops")));
    expect_eq(role_expiry_of(store, "user:ops").member.len, 0);
}

Test(role_expiries, a_cluster_that_has_only_a_prefix_of_operators_keeps_it)
{
    store_free(store);
    store = store_new(NULL);
    must_apply((struct command){.type = COMMAND_INIT,
                                .init = {.epoch = 1,
                                         .feature_level = LEVEL_OLDEST,
                                         .cluster = slice_str("new"),
                                         .first_operator = slice_str("user:op*")}});
    must_apply(give_roles("user:dev1", ROLE_REQUESTER));
    catch_up_to(store, T0 + 2 * YEAR_MS);
    expect_eq(admin_roles_at(store, "user:ops", T0 + 2 * YEAR_MS), ROLE_OPERATOR);
}

Test(role_expiries, the_operator_named_by_a_restore_gets_a_new_expiry)
{
    must_apply(give_roles_until("user:safe", ROLE_AUDITOR, -1));
    must_apply((struct command){
        .type = COMMAND_BEGIN_EPOCH,
        .begin_epoch = {.epoch = epoch_after(1, 0, 1), .recovery_operator = slice_str("user:safe"), .keep_grants = 1}});
    catch_up_to(store, T0 + DAY_MS);
    expect_eq(admin_roles_at(store, "user:safe", T0 + DAY_MS), ROLE_OPERATOR | ROLE_AUDITOR);
}

Test(role_expiries, the_last_user_is_kept_in_addition_to_the_backup_workload)
{
    must_at(give_roles("spiffe://x/workload/backup", ROLE_OPERATOR), T0 + DAY_MS);
    for (int64_t days = 0; days < 3; days++)
        catch_up_to(store, T0 + YEAR_MS + days * DAY_MS);
    expect_eq(admin_roles_at(store, "user:ops", T0 + YEAR_MS + 2 * DAY_MS), ROLE_OPERATOR);
}

Test(role_expiries, an_outage_past_their_expiry_keeps_all_named_operators)
{
    must_apply(give_roles_until("user:early", ROLE_OPERATOR, -40 * DAY_MS));
    must_apply(give_roles_until("user:late", ROLE_OPERATOR, -90 * DAY_MS));
    expect_eq(admin_roles_at(store, "user:early", T0 + 2 * YEAR_MS), ROLE_OPERATOR, "before any ADVANCE");
    catch_up_to(store, T0 + 2 * YEAR_MS);
    expect_eq(counts_at(T0 + 2 * YEAR_MS).retained, 3);
}

Test(role_expiries, a_campaign_counts_a_binding_that_enters_its_scope_later)
{
    fixture_must(store, give_roles("user:late", ROLE_APPROVER), T0);
    fixture_must(store, give_roles("user:later", ROLE_APPROVER), T0);
    fixture_must(store, start_campaign_on("a", "lapse/roles/auditor", T0 + 1000), T0);
    fixture_must(store, give_roles("user:late", ROLE_AUDITOR), T0);
    fixture_must(store, give_roles("user:later", ROLE_AUDITOR), T0);
    catch_up_to(store, T0 + 1000);
    expect_eq(admin_roles_at(store, "user:late", T0 + 1000) | admin_roles_at(store, "user:later", T0 + 1000), 0);
}
