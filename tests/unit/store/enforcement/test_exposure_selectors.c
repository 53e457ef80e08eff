/* The exposures that decide the outcome of each command (E7 in docs/design/exposures.md). */
#include "proto/command/exposure_reasons.h"
#include "proto/command/levels.h"
#include "proto/grant/lock.h"
#include "store/enforcement/limits.h"
#include "store/limits.h"
#include "store/tasks/limits.h"
#include "store/tasks/tasks.h"
#include "tests/unit/store/exposures_fixture.h"
#include "tests/unit/unit.h"

/* --- Outcomes and selectors (E7) ---------------------------------------------------------------------------------- */

Test(exposure_selectors, E7_success_is_final_and_any_other_outcome_is_evaluated_again)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    const uint64_t first = must_apply(store, revoke_command(1));
    expect_eq(outcome_of(store, first), OUTCOME_PENDING);
    expect_eq(confirm_barrier(store, first), OUTCOME_ENFORCED);
    report_grant(store, 1, 2, 1);
    const uint64_t second = must_apply(store, revocation_by((struct store_filter){.subject = S("user:dev1")}));
    expect_eq(confirm_barrier(store, second), OUTCOME_FAILED);
    store = tasks_restored(store);
    expect(outcome_of(store, first) == OUTCOME_ENFORCED && outcome_of(store, second) == OUTCOME_FAILED);
    submit_report(store, 1, 3, NULL);
    expect_eq(outcome_of(store, second), OUTCOME_ENFORCED);
    expect_eq(points_barrier(store, second).first_outcome, OUTCOME_FAILED);
    points_finish(store);
}

Test(exposure_selectors, E7_a_second_revocation_fails_and_refers_to_the_exposures)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    must_apply(store, revoke_command(1));
    expect_refused(store, revoke_command(1), LAPSE_FAILED_PRECONDITION, "lapse exposures --grant");
    points_finish(store);
}

/* Returns a command that covers grant 1 of new_store() if `matches`, and otherwise grant 2. */
static struct command selecting_command(int kind, bool matches)
{
    const char *person = matches ? "user:dev1" : "user:dev2", *resource = matches ? "db/prod/*" : "db/test/*";
    switch (kind) {
    case 0:
        return revoke_command(matches ? 1 : 2);
    case 1:
        return revocation_by((struct store_filter){.subject = S(person)});
    case 2:
        return revocation_by((struct store_filter){.resource = S(resource)});
    case 3:
        return offboard_command(person);
    case 4:
        return lock_command(LOCK_SUBJECT, person);
    case 5:
        return lock_command(LOCK_RESOURCE, resource);
    default:
        return log_out("user:ops", person);
    }
}

Test(exposure_selectors, E7_each_selector_matches_only_the_access_that_it_covers)
{
    for (int kind = 0; kind <= 6; kind++)
        for (int variant = 0; variant < 4; variant++) {
            const bool matches = variant & 1, is_absent = variant & 2;
            struct store *store = store_with_logins();
            struct unverified_session session = fixture_unverified(1, 1);
            session.login_key = key(1);
            if (is_absent) {
                add_point(store, "prod", 2, "db/prod/*");
                must_apply(store, points_end(2, POINT_END_LEASE_EXPIRED));
            } else {
                submit_report(store, 1, 2, &session);
            }
            const enum outcome exposed = is_absent ? OUTCOME_NOT_ENDED : OUTCOME_FAILED;
            expect_eq(apply_and_confirm(store, selecting_command(kind, matches)), matches ? exposed : OUTCOME_ENFORCED,
                      "selector %d, variant %d", kind, variant);
            points_finish(store);
        }
}

/* Reports the sessions that user:dev1 has opened with its login and the grants of other subjects. */
static struct store *store_with_presenter(void)
{
    struct store *store = store_with_logins();
    submit_report(store, 1, 2,
                  &(struct unverified_session){.id = fixture_random_id(1),
                                               .presenter = S("user:dev1"),
                                               .login_key = key(1),
                                               .reason = S(EXPOSURE_REASON_PRESENTER)});
    return store;
}

Test(exposure_selectors, E7_the_exposure_of_a_presenter_matches_only_the_commands_that_cover_it)
{
    for (int kind = 0; kind <= 6; kind++)
        for (int is_dev1 = 0; is_dev1 < 2; is_dev1++) {
            const bool covers_presenter = is_dev1 && (kind == 3 || kind == 4 || kind == 6);
            struct store *store = store_with_presenter();
            expect_eq(apply_and_confirm(store, selecting_command(kind, is_dev1)),
                      covers_presenter ? OUTCOME_FAILED : OUTCOME_ENFORCED, "selector %d, variant %d", kind, is_dev1);
            points_finish(store);
        }
}

Test(exposure_selectors, E7_no_attestation_for_a_subject_or_a_resource_resolves_the_exposure_of_a_presenter)
{
    const struct exposure_selector parts[] = {{.subject = S("user:dev1")},
                                              {.subject = S("user:dev2")},
                                              {.grant = fixture_id(2)},
                                              {.resource = S("db/test/x")}};
    struct store *store = store_with_presenter();
    const uint64_t id = only_exposure(store).id;
    for (size_t i = 0; i < ARRAY_LEN(parts); i++)
        expect_eq(apply_for_code(store, fixture_attest(id, parts[i])), LAPSE_FAILED_PRECONDITION, "selector %zu", i);
    must_apply(store, fixture_attest(id, EVERYTHING));
    expect_eq(store_exposures_open(store), 0);
    points_finish(store);
}

Test(exposure_selectors, E7_a_logout_does_not_cover_the_sessions_of_another_login)
{
    struct store *store = store_with_logins();
    struct unverified_session session = fixture_unverified(1, 1);
    struct command command = log_out("user:ops", NULL);
    char name[LOGIN_NAME_SIZE];
    command.log_out.name = login_name(S("user:dev1"), key(1), name);
    session.login_key = key(3);
    must_apply(store, log_in("user:dev1", 3, NULL));
    submit_report(store, 1, 2, &session);
    expect_eq(apply_and_confirm(store, command), OUTCOME_ENFORCED);
    expect_eq(apply_and_confirm(store, log_out("user:ops", "user:dev2")), OUTCOME_ENFORCED);
    points_finish(store);
}

Test(exposure_selectors, E7_a_logout_covers_the_sessions_of_the_tokens_of_the_login)
{
    for (int is_named = 0; is_named < 2; is_named++) {
        struct store *store = store_with_logins();
        struct unverified_session session = fixture_unverified(1, 1);
        struct command command = log_out("user:ops", is_named ? NULL : "user:dev1");
        char name[LOGIN_NAME_SIZE];
        if (is_named)
            command.log_out.name = login_name(S("user:dev1"), key(1), name);
        session.token_login_key = key(1);
        submit_report(store, 1, 2, &session);
        expect_eq(apply_and_confirm(store, command), OUTCOME_FAILED);
        points_finish(store);
    }
}

Test(exposure_selectors, E7_a_second_logout_covers_the_sessions_that_the_first_did_not_terminate)
{
    struct store *store = store_with_logins();
    struct unverified_session session = fixture_unverified(1, 1);
    session.login_key = key(1);
    submit_report(store, 1, 2, &session);
    expect_eq(apply_and_confirm(store, log_out("user:ops", "user:dev1")), OUTCOME_FAILED);
    must_apply(store, log_in("user:dev1", 3, NULL));
    expect_eq(apply_and_confirm(store, log_out("user:ops", "user:dev1")), OUTCOME_FAILED);
    points_finish(store);
}

Test(exposure_selectors, E7_a_policy_change_covers_its_revocations_after_the_policy_allows_them_again)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    struct policy_rule rule;
    struct policy policy = fixture_open_policy(&rule);
    struct barrier barrier;
    policy.revoke_disallowed = rule.automatic = true;
    must_apply(store, fixture_applying(&policy));
    must_apply(store, task_request(3, "user:req1", "user:dev1", "db/test/y"));
    rule.max_duration_ms = 1000;
    must_apply(store, fixture_applying(&policy));
    report_grant(store, 1, 2, 3);
    expect(store_barrier_next_open(store, 0, &barrier));
    expect_eq(confirm_barrier(store, barrier.id), OUTCOME_FAILED);
    rule.max_duration_ms = 0;
    must_apply(store, fixture_applying(&policy));
    expect_eq(outcome_of(store, barrier.id), OUTCOME_FAILED);
    points_finish(store);
}

Test(exposure_selectors, E7_a_policy_change_covers_an_expired_grant_after_the_policy_allows_it_again)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    struct policy_rule rule;
    struct policy policy = fixture_open_policy(&rule);
    struct barrier barrier;
    policy.revoke_disallowed = rule.automatic = true;
    must_apply(store, fixture_applying(&policy));
    must_apply(store, task_request(3, "user:req1", "user:dev1", "db/test/y"));
    advance_to(store, T0 + MINUTE_MS);
    must_apply(store, task_request(4, "user:req1", "user:dev1", "db/test/y"));
    report_grant(store, 1, 2, 3);
    rule.max_duration_ms = 1000;
    must_apply(store, fixture_applying(&policy));
    expect(store_barrier_next_open(store, 0, &barrier));
    expect_eq(confirm_barrier(store, barrier.id), OUTCOME_FAILED);
    rule.max_duration_ms = 0;
    must_apply(store, fixture_applying(&policy));
    expect_eq(outcome_of(store, barrier.id), OUTCOME_FAILED);
    points_finish(store);
}

Test(exposure_selectors, E7_a_deactivation_covers_the_expired_grants_of_the_person)
{
    for (uint64_t grant = 1; grant <= 2; grant++) {
        struct store *store = store_with_logins();
        struct barrier barrier;
        advance_to(store, T0 + MINUTE_MS);
        report_grant(store, 1, 2, grant);
        must_apply(store, scim_disable(store, "user:dev1"));
        expect(store_barrier_next_open(store, 0, &barrier));
        expect_eq(confirm_barrier(store, barrier.id), grant == 1 ? OUTCOME_FAILED : OUTCOME_ENFORCED);
        points_finish(store);
    }
}

Test(exposure_selectors, E7_a_lock_and_an_offboarding_cover_the_grants_for_which_the_person_is_responsible)
{
    for (int i = 0; i < 4; i++) {
        struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS}, false);
        const char *person = i & 1 ? "user:req1" : "user:req2";
        add_point(store, "edge-1", 1, "*");
        struct command request = task_request(1, "user:req1", AGENT, "db/x");
        request.request.terms.responsible = S("user:req1");
        must_apply(store, request);
        report_grant(store, 1, 2, 1);
        expect_eq(apply_and_confirm(store, i & 2 ? offboard_command(person) : lock_command(LOCK_SUBJECT, person)),
                  i & 1 ? OUTCOME_FAILED : OUTCOME_ENFORCED, "case %d", i);
        points_finish(store);
    }
}

/* Returns a store with a point that guards everything. Grant 2 extends grant 1 of AGENT, 3 is derived from 1, and 4
 * from 2. Grant 5 has the same parameters as grant 1, and is unrelated. */
static struct store *store_with_extension(void)
{
    struct store *store = tasks_store((struct task_budget){.time_ms = HOUR_MS}, false);
    add_point(store, "edge-1", 1, "*");
    must_apply(store, task_request(1, AGENT, NULL, "db/x"));
    extend_grant(store, 2, 1, AGENT, "");
    for (uint64_t i = 1; i <= 2; i++) {
        struct command child = task_request(2 + i, AGENT, HELPER, "db/x");
        child.request.terms.parent = fixture_id(i);
        must_apply(store, child);
    }
    advance_to(store, T0 + 1);
    must_apply(store, task_request(5, AGENT, NULL, "db/x"));
    return store;
}

Test(exposure_selectors, E7_a_revocation_covers_extensions_in_both_directions_and_their_descendants)
{
    for (uint64_t exposed = 1; exposed <= 5; exposed++)
        for (int variant = 0; variant < 3; variant++) {
            struct store *store = store_with_extension();
            if (variant == 2)
                advance_to(store, T0 + 2 * MINUTE_MS); /* Only grant 2 is left. */
            report_grant(store, 1, 2, exposed);
            store = tasks_restored(store);
            expect_eq(apply_and_confirm(store, revoke_command(variant == 0 ? 1 : 2)),
                      exposed == 5 ? OUTCOME_ENFORCED : OUTCOME_FAILED, "grant %d, variant %d", (int)exposed, variant);
            for (uint64_t grant = 1; grant <= 4; grant++)
                expect(grant_state_is_ended(fixture_state(store, grant)));
            points_finish(store);
        }
}

Test(exposure_selectors, E7_a_session_with_an_unknown_grant_matches_if_a_descendant_could_be_its_grant)
{
    struct store *store = store_with_extension();
    struct unverified_session session = fixture_unverified(1, 99);
    session.subject = S(HELPER);
    session.resource = S("db/x");
    submit_report(store, 1, 2, &session);
    expect_eq(apply_and_confirm(store, revoke_command(5)), OUTCOME_ENFORCED);
    extend_grant(store, 6, 2, AGENT, "");
    expect_eq(apply_and_confirm(store, revoke_command(6)), OUTCOME_FAILED);
    points_finish(store);
}

/* --- Tasks -------------------------------------------------------------------------------------------------------- */

Test(exposure_selectors, E7_the_end_of_a_task_covers_its_helpers_also_after_its_root_has_expired)
{
    for (int i = 0; i < 4; i++) {
        struct store *store = store_with_task(false);
        advance_to(store, T0 + MINUTE_MS);
        report_grant(store, 2, 2, i & 1 ? 3 : 4);
        expect_eq(apply_and_confirm(store, i & 2 ? offboard_command(AGENT) : revoke_command(2)),
                  i & 1 ? OUTCOME_FAILED : OUTCOME_ENFORCED, "case %d", i);
        expect_eq(fixture_state(store, 3), GRANT_REVOKED);
        points_finish(store);
    }
}

Test(exposure_selectors, revoking_the_ancestor_of_a_task_root_waits_for_the_task_helpers)
{
    for (int i = 0; i < 4; i++) {
        struct store *store = store_with_task(true);
        struct barrier barrier;
        if (i & 2) /* The agent requests this extension within the task. */
            extend_grant(store, 6, 5, AGENT, "");
        const uint64_t named = i & 2 ? 6 : 5, id = must_apply(store, revoke_command(named));
        const struct grant helper = fixture_get(store, 3);
        expect_eq(helper.state, GRANT_REVOKED);
        expect_geq(points_barrier(store, id).revision, helper.ended_revision);
        expect(store_barrier_waits_for(store, id, fixture_random_id(2)));
        expect(store_barrier_of(store, fixture_id(named), &barrier) && barrier.id == id);
        store = tasks_restored(store);
        report_grant(store, 2, 2, i & 1 ? 3 : 4);
        expect_eq(confirm_barrier(store, id), i & 1 ? OUTCOME_FAILED : OUTCOME_ENFORCED, "case %d", i);
        expect_eq(list_exposures(store, (struct exposure_selector){.grant = barrier.grant}).n, (uint32_t)(i & 1));
        points_finish(store);
    }
}

/* Starts a task with the request for grant 2. The session of its helper's grant 3 cannot be terminated. */
static void start_stuck_task(struct store *store, struct command root)
{
    must_apply(store, root);
    const struct grant helper = task_create_grant(store, task_request(3, AGENT, HELPER, "db/x"), T0);
    expect(task_has(&helper, 2) && helper.state == GRANT_ACTIVE);
    report_grant(store, 2, 2, 3);
}

/* The oldest open barrier must wait for the revocation of grant 3, and fail because of its session. Frees the store. */
static void expect_helper_covered(struct store *store)
{
    struct barrier barrier;
    tasks_advance(store, T0);
    store = tasks_restored(store);
    expect(store_barrier_next_open(store, 0, &barrier));
    expect_eq(fixture_state(store, 3), GRANT_REVOKED);
    expect_geq(barrier.revision, fixture_get(store, 3).ended_revision);
    expect(store_barrier_waits_for(store, barrier.id, fixture_random_id(2)));
    expect_eq(confirm_barrier(store, barrier.id), OUTCOME_FAILED);
    points_finish(store);
}

Test(exposure_selectors, G5_the_last_use_of_the_ancestor_of_a_task_root_waits_for_the_task_helpers)
{
    struct store *store = store_for_tasks();
    struct command ancestor = task_request(5, AGENT, NULL, "mcp/*");
    ancestor.request.terms.max_uses = 2;
    must_apply(store, ancestor);
    struct command root = task_delegate(2, 5, AGENT, AGENT);
    root.request.terms.max_uses = 1;
    start_stuck_task(store, root);
    must_apply(store, task_use(5, 2 - fixture_get(store, 5).uses));
    expect_helper_covered(store);
}

/* Returns a store in which user:p1 has started a task for the agent. Both user:p1 and user:p2 then lose the requester
 * role. */
static struct store *store_with_movers(uint32_t movers_max, bool has_ancestor)
{
    struct store *store = store_for_tasks();
    must_apply(store, movers_limit(movers_max));
    must_apply(store, give_roles("user:p*", ROLE_REQUESTER));
    if (has_ancestor)
        must_apply(store, task_request(5, "user:p1", NULL, "mcp/*"));
    start_stuck_task(store, has_ancestor ? task_delegate(2, 5, "user:p1", AGENT)
                                         : task_request(2, "user:p1", AGENT, "mcp/work/a"));
    must_apply(store, task_request(6, "user:p2", NULL, "web/x"));
    must_apply(store, give_roles("user:p*", 0));
    advance_to(store, T0);
    return store;
}

Test(exposure_selectors, G5_a_mover_revocation_of_the_ancestor_of_a_task_root_waits_for_the_task_helpers)
{
    expect_helper_covered(store_with_movers(2, true));
}

Test(exposure_selectors, G5_a_mover_revocation_of_a_task_root_waits_for_the_task_helpers)
{
    expect_helper_covered(store_with_movers(2, false));
}

Test(exposure_selectors, G5_a_confirmed_hold_of_movers_waits_for_the_helpers_of_their_tasks)
{
    struct store *store = store_with_movers(1, true);
    expect_eq(fixture_state(store, 5), GRANT_ACTIVE);
    must_apply(store, movers_named(COMMAND_CONFIRM_HOLD, "roles"));
    expect_helper_covered(store);
}

Test(exposure_selectors, G5_the_barrier_of_an_extended_grant_waits_for_the_helpers_of_the_tasks_below_it)
{
    struct store *store = store_with_task(true);
    extend_grant(store, 6, 5, AGENT, "");
    report_grant(store, 2, 2, 3);
    must_apply(store, revoke_command(6));
    expect_helper_covered(store);
}

Test(exposure_selectors, G5_a_revocation_waits_for_the_helpers_of_a_task_whose_root_is_beyond_the_first_cascade)
{
    struct store *store = store_for_tasks();
    must_apply(store, task_request(5, HELPER2, NULL, "mcp/*"));
    for (uint32_t i = 0; i < 2 * LIMIT_CASCADE; i++) {
        struct command child = task_delegate(10 + i, 5, HELPER2, HELPER2);
        child.request.terms.resource = S("mcp/other");
        must_apply(store, child);
        /* The task's root grant is created halfway through the child grants, so the order in which they are revoked
         * does not matter. */
        if (i == LIMIT_CASCADE - 1)
            start_stuck_task(store, task_delegate(2, 5, HELPER2, AGENT));
    }
    must_apply(store, revoke_command(5));
    expect_helper_covered(store);
}

Test(exposure_selectors, completing_the_ancestor_of_a_task_root_waits_for_the_task_helpers)
{
    struct store *store = store_with_task(true);
    struct command command = fixture_about(COMMAND_COMPLETE, 5, AGENT);
    report_grant(store, 2, 2, 3);
    const uint64_t id = must_apply(store, command);
    expect_eq(fixture_state(store, 3), GRANT_REVOKED);
    store = tasks_restored(store);
    expect_eq(confirm_barrier(store, id), OUTCOME_FAILED);
    points_finish(store);
}

Test(exposure_selectors, revoking_the_ancestor_of_a_task_root_covers_an_absent_point_of_a_helper)
{
    for (int is_bulk = 0; is_bulk <= 1; is_bulk++) {
        struct store *store = store_with_task(true);
        must_apply(store, points_end(1, POINT_END_LEFT));
        must_apply(store, points_end(2, POINT_END_LEASE_EXPIRED));
        struct command command = revoke_command(5);
        if (is_bulk) /* The filter selects the ancestor of the task's root grant, but not the root grant. */
            command = revocation_by((struct store_filter){.ticket = S("T-5")});
        expect_eq(apply_and_confirm(store, command), OUTCOME_NOT_ENDED, "case %d", is_bulk);
        points_finish(store);
    }
}

Test(exposure_selectors, a_filter_that_selects_only_an_extension_of_a_task_root_waits_for_the_task_helpers)
{
    struct store *store = store_with_task(false);
    extend_grant(store, 6, 2, AGENT, "T-1");
    advance_to(store, T0 + MINUTE_MS);
    report_grant(store, 2, 2, 3);
    const struct store_filter filter = {.ticket = S("T-1"), .resource = S("mcp/*")};
    expect_eq(apply_and_confirm(store, revocation_by(filter)), OUTCOME_FAILED);
    points_finish(store);
}
