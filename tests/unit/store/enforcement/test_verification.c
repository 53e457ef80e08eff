/* The barrier that verifies earlier revocations (E7 in docs/design/exposures.md). */
#include "store/enforcement/limits.h"
#include "tests/unit/store/exposures_fixture.h"
#include "tests/unit/unit.h"

static struct command verify_command(const char *requester)
{
    return (struct command){
        .type = COMMAND_VERIFY_REVOCATIONS, .principal = S("user:ops"), .verify_revocations = {S(requester)}};
}

Test(verification, E7_a_verification_covers_only_the_earlier_revocations_in_its_scope)
{
    /* The exposure lists the grant, or has only a window. */
    for (uint64_t n_others = 0; n_others <= LIMIT_EXPOSURE_GRANTS; n_others += LIMIT_EXPOSURE_GRANTS) {
        struct store *store = new_store(TERMINATION_WHILE_RUNNING);
        for (uint64_t i = 0; i < n_others; i++)
            activate_for(store, 10 + i, "user:dev3", "db/test/y");
        must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
        expect_eq(only_exposure(store).widened, n_others > 0);
        expect_eq(apply_and_confirm(store, verify_command("")), OUTCOME_ENFORCED);
        expect_eq(apply_and_confirm(store, revoke_command(2)), OUTCOME_NOT_ENDED);
        const uint64_t id = must_apply(store, verify_command(""));
        store = tasks_restored(store);
        expect_eq(outcome_of(store, id), OUTCOME_NOT_ENDED);
        expect_eq(apply_and_confirm(store, verify_command("user:req1")), OUTCOME_NOT_ENDED);
        expect_eq(apply_and_confirm(store, verify_command("user:req2")), OUTCOME_ENFORCED);
        expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
        points_finish(store);
    }
}

Test(verification, E7_a_verification_covers_an_expired_grant_only_if_its_policy_ends_it)
{
    for (int ends = 0; ends <= 1; ends++) {
        struct store *store = new_store(TERMINATION_WHILE_RUNNING);
        struct policy_rule rule;
        struct policy policy = fixture_open_policy(&rule);
        rule.automatic = true;
        policy.revoke_disallowed = ends;
        must_apply(store, fixture_applying(&policy));
        must_apply(store, task_request(3, "user:req1", "user:dev1", "db/test/y"));
        advance_to(store, T0 + MINUTE_MS);
        report_grant(store, 1, 2, 3);
        expect_eq(apply_and_confirm(store, verify_command("")), OUTCOME_ENFORCED);
        rule.max_duration_ms = 1000;
        must_apply(store, fixture_applying(&policy));
        expect_eq(apply_and_confirm(store, verify_command("")), ends ? OUTCOME_FAILED : OUTCOME_ENFORCED);
        points_finish(store);
    }
}

Test(verification, a_verification_is_refused_until_a_bulk_revocation_has_emitted_its_events)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    for (uint64_t i = 0; i < 3000; i++)
        activate_for(store, 10 + i, "user:dev3", "db/test/y");
    must_apply(store, revocation_by((struct store_filter){.resource = S("db/*")}));
    expect_eq(apply_for_code(store, verify_command("")), LAPSE_UNAVAILABLE);
    advance_to(store, T0);
    expect_eq(apply_and_confirm(store, verify_command("")), OUTCOME_ENFORCED);
    points_finish(store);
}

Test(verification, a_verification_requires_an_operator_and_valid_names)
{
    struct store *store = new_store(TERMINATION_NONE);
    struct command by_requester = verify_command("");
    by_requester.principal = S("user:req1");
    expect_eq(apply_for_code(store, by_requester), LAPSE_PERMISSION_DENIED);
    expect_eq(apply_for_code(store, verify_command("dev 1")), LAPSE_INVALID_ARGUMENT);
    expect_eq(apply_for_code(store, verify_command("group:dba")), LAPSE_INVALID_ARGUMENT);
    points_finish(store);
}
