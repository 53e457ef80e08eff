/* How exposures are opened, limited and resolved. The rules E1 to E10 are in docs/design/exposures.md. */
#include <stdio.h>

#include "base/check.h"
#include "proto/command/epoch.h"
#include "proto/command/exposure_reasons.h"
#include "proto/command/levels.h"
#include "proto/grant/lock.h"
#include "proto/model.h"
#include "store/enforcement/limits.h"
#include "store/point_locks.h"
#include "store/limits.h"
#include "store/tasks/limits.h"
#include "store/tasks/tasks.h"
#include "tests/unit/store/exposures_fixture.h"
#include "tests/unit/unit.h"

/* --- Reports (E1, E2, E5) ----------------------------------------------------------------------------------------- */

Test(store_exposures, E1_a_repeated_or_delayed_report_changes_nothing)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    report_grant(store, 1, 3, 1);
    const uint64_t revision = store_revision(store);
    expect_eq(only_exposure(store).id, revision);
    store = tasks_restored(store);
    report_grant(store, 1, 3, 1);
    submit_report(store, 1, 2, NULL);
    expect_eq(store_revision(store), revision);
    submit_report(store, 1, 5, NULL);
    report_grant(store, 1, 4, 1);
    expect_eq(store_exposures_open(store), 0);
    points_finish(store);
}

Test(store_exposures, E1_a_truncated_report_matches_the_whole_scope_and_resolves_nothing)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    report_grant(store, 1, 2, 1);
    must_apply(store, fixture_report(1, (struct exposure_report){.version = 3, .truncated = true}, NULL, 0));
    expect_eq(store_exposures_open(store), 2);
    const uint64_t id = must_apply(store, revoke_command(2));
    expect_eq(confirm_barrier(store, id), OUTCOME_FAILED);
    submit_report(store, 1, 4, NULL);
    expect_eq(outcome_of(store, id), OUTCOME_ENFORCED);
    points_finish(store);
}

Test(store_exposures, E1_an_attestation_does_not_cover_a_newer_truncated_report)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    struct exposure_report set = {.version = 2, .truncated = true};
    must_apply(store, fixture_attest(must_apply(store, fixture_report(1, set, NULL, 0)), EVERYTHING));
    must_apply(store, fixture_report(1, set, NULL, 0));
    expect_eq(store_exposures_open(store), 0);
    set.version++;
    must_apply(store, fixture_report(1, set, NULL, 0));
    expect_eq(apply_and_confirm(store, revoke_command(1)), OUTCOME_FAILED);
    points_finish(store);
}

Test(store_exposures, E2_a_missed_confirmation_needs_evidence_from_its_revision_or_later)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    const uint64_t earlier = must_apply(store, revoke_command(2)), id = must_apply(store, revoke_command(1));
    must_apply(store, fixture_receipt(id, 1, RECEIPT_FAILED, T0));
    expect_eq(only_exposure(store).kind, EXPOSURE_UNCONFIRMED);
    expect_eq(confirm_barrier(store, earlier), OUTCOME_ENFORCED);
    must_apply(store, fixture_report(1, (struct exposure_report){.version = 2, .revision = id - 1}, NULL, 0));
    expect_eq(outcome_of(store, id), OUTCOME_FAILED);
    must_apply(store, fixture_report(1, (struct exposure_report){.version = 2, .revision = id}, NULL, 0));
    expect_eq(outcome_of(store, id), OUTCOME_ENFORCED);
    points_finish(store);
}

Test(store_exposures, E5_an_omission_resolves_only_the_exposure_of_the_reporter)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    report_grant(store, 1, 2, 1);
    must_apply(store, register_command("edge-2", 2, TERMINATION_WHILE_RUNNING));
    must_apply(store, register_command("edge-1", 3, TERMINATION_WHILE_RUNNING));
    submit_report(store, 2, 2, NULL);
    submit_report(store, 3, 2, NULL);
    must_apply(store, scan_command(3, store_revision(store)));
    submit_report(store, 1, 3, NULL); /* Instance 1 has been fenced by now. */
    expect_eq(only_exposure(store).kind, EXPOSURE_SESSION);
    points_finish(store);
}

Test(store_exposures, a_point_that_can_only_cancel_does_not_fail_the_command)
{
    struct store *store = new_store(TERMINATION_CANCEL_ONLY);
    report_grant(store, 1, 2, 1);
    const uint64_t id = must_apply(store, revoke_command(1));
    expect_eq(confirm_barrier(store, id), OUTCOME_NOT_ENDED);
    const struct barrier barrier = points_barrier(store, id);
    expect(barrier.failed == 0 && barrier.received == 1 && barrier.not_ended == 1 && barrier.exposures == 1);
    points_finish(store);
}

Test(store_exposures, only_an_attestation_resolves_an_abandoned_session)
{
    struct store *store = new_store(TERMINATION_CANCEL_ONLY);
    struct unverified_session session = fixture_unverified(1, 1);
    session.abandoned = true;
    submit_report(store, 1, 2, &session);
    submit_report(store, 1, 3, NULL);
    must_apply(store, points_end(1, POINT_END_LEFT));
    must_apply(store, scan_command(2, must_apply(store, register_command("edge-1", 2, TERMINATION_CANCEL_ONLY))));
    must_apply(store, fixture_attest(only_exposure(store).id, EVERYTHING));
    expect_eq(apply_and_confirm(store, revoke_command(1)), OUTCOME_ENFORCED);
    points_finish(store);
}

Test(store_exposures, an_abandoned_session_that_the_same_process_reports_again_has_one_exposure)
{
    struct store *store = new_store(TERMINATION_CANCEL_ONLY);
    struct unverified_session session = fixture_unverified(1, 1);
    session.abandoned = true;
    submit_report(store, 1, 2, &session);
    const uint64_t id = only_exposure(store).id;
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    struct command again = register_command("edge-1", 2, TERMINATION_CANCEL_ONLY);
    again.register_point.process = fixture_random_id(1);
    must_apply(store, again);
    submit_report(store, 2, 2, &session);
    expect_eq(only_exposure(store).id, id);
    points_finish(store);
}

Test(store_exposures, an_invalid_report_is_rejected_and_a_point_cannot_obstruct_other_scopes)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    must_apply(store, points_bind("user:ep2", ROLE_ENFORCER, ""));
    must_apply(store, register_command("checker", 2, TERMINATION_NONE));
    const uint64_t future = store_revision(store) + 1;
    struct command command = scan_command(1, 1);
    command.principal = S("user:ep2");
    expect_eq(apply_for_code(store, command), LAPSE_PERMISSION_DENIED);
    expect_eq(apply_for_code(store, scan_command(1, future)), LAPSE_OUT_OF_RANGE);
    expect_eq(apply_for_code(store, scan_command(2, 1)), LAPSE_FAILED_PRECONDITION);
    expect_eq(apply_for_code(store, scan_command(9, 1)), LAPSE_ABORTED);
    expect_eq(apply_for_code(store, fixture_report(1, (struct exposure_report){0}, NULL, 0)), LAPSE_INVALID_ARGUMENT);
    const struct unverified_session unnamed = fixture_unverified(0, 1);
    expect_eq(apply_for_code(store, fixture_report(1, (struct exposure_report){2}, &unnamed, 1)),
              LAPSE_INVALID_ARGUMENT);

    points_activate_on(store, 3, "web/shop");
    report_grant(store, 1, 2, 3);
    expect(only_exposure(store).widened);
    expect_eq(apply_and_confirm(store, revoke_command(3)), OUTCOME_ENFORCED);
    points_finish(store);
}

/* --- Absence (E3) ------------------------------------------------------------------------------------------------- */

Test(store_exposures, E3_an_instance_leaves_an_exposure_if_its_work_can_continue)
{
    static const struct {
        enum termination_mode ends;
        enum point_end how;
        bool is_exposed;
    } cases[] = {
        {TERMINATION_NONE, POINT_END_LEASE_EXPIRED, true},
        {TERMINATION_NONE, POINT_END_LEFT, true},
        {TERMINATION_WHILE_RUNNING, POINT_END_LEASE_EXPIRED, true},
        {TERMINATION_WHILE_RUNNING, POINT_END_FENCED, true},
        {TERMINATION_WHILE_RUNNING, POINT_END_LEFT, false},
        {TERMINATION_WHILE_RUNNING, POINT_END_LEFT_OPEN, true},
        {TERMINATION_ALWAYS, POINT_END_LEASE_EXPIRED, false},
        {TERMINATION_ALWAYS, POINT_END_LEFT, false},
        {TERMINATION_ALWAYS, POINT_END_LEFT_OPEN, true},
        {TERMINATION_CANCEL_ONLY, POINT_END_LEASE_EXPIRED, true},
        {TERMINATION_CANCEL_ONLY, POINT_END_LEFT, false},
        {TERMINATION_CANCEL_ONLY, POINT_END_LEFT_OPEN, true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct store *store = new_store(cases[i].ends);
        const enum outcome expected = cases[i].is_exposed ? OUTCOME_NOT_ENDED : OUTCOME_ENFORCED;
        const uint64_t id = must_apply(store, revoke_command(1));
        must_apply(store, points_end(1, cases[i].how));
        expect_eq(outcome_of(store, id), expected, "case %zu", i);
        expect_eq(outcome_of(store, must_apply(store, revoke_command(2))), expected, "case %zu", i);
        expect_eq(store_exposures_open(store), cases[i].is_exposed && cases[i].ends != TERMINATION_NONE);
        points_finish(store);
    }
}

Test(store_exposures, E3_absence_lists_only_the_grants_that_the_instance_may_have_used)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    points_activate(store, 3);
    points_activate_on(store, 4, "web/shop");
    must_apply(store, fixture_request(5));
    struct command end = points_end(1, POINT_END_LEASE_EXPIRED);
    end.deregister_point.confirmed_revision = must_apply(store, revoke_command(1));
    expect_eq(confirm_barrier(store, end.deregister_point.confirmed_revision), OUTCOME_ENFORCED);
    must_apply(store, fixture_about(COMMAND_COMPLETE, 3, "user:req1"));
    must_apply(store, end);
    points_activate(store, 6);
    expect(!only_exposure(store).widened && only_exposure(store).n_grants == 2);
    for (uint64_t grant = 1; grant <= 6; grant++)
        expect_eq(list_exposures(store, (struct exposure_selector){.grant = fixture_id(grant)}).n,
                  grant == 2 || grant == 3);
    expect_eq(apply_and_confirm(store, revoke_command(6)), OUTCOME_ENFORCED);

    add_point(store, "idle", 2, "mail/*");
    must_apply(store, points_end(2, POINT_END_LEASE_EXPIRED));
    expect_eq(store_exposures_open(store), 1);
    points_finish(store);
}

Test(store_exposures, E3_a_widened_exposure_matches_its_scope_except_for_later_access)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    for (uint64_t i = 0; i < LIMIT_EXPOSURE_GRANTS; i++)
        points_activate(store, 100 + i);
    points_activate_on(store, 3, "web/shop");
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    expect(only_exposure(store).widened);
    advance_to(store, T0 + 1);
    points_activate(store, 4);
    expect_eq(apply_and_confirm(store, revoke_command(1)), OUTCOME_NOT_ENDED);
    expect_eq(apply_and_confirm(store, revoke_command(3)), OUTCOME_ENFORCED);
    expect_eq(apply_and_confirm(store, revoke_command(4)), OUTCOME_ENFORCED);
    points_finish(store);
}

Test(store_exposures, E3_a_widened_exposure_shows_when_its_grants_may_have_been_dropped)
{
    enum { RETENTION, LIMIT, CASES };
    for (int i = RETENTION; i < CASES; i++) {
        const struct store_options options = {.ended_retention_ms = 60000, .ended_grants_max = 8};
        struct store *store = populate_store(fixture_store(&options), TERMINATION_WHILE_RUNNING);
        for (uint64_t n = 0; n < LIMIT_EXPOSURE_GRANTS; n++)
            points_activate(store, 100 + n);
        must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
        expect(only_exposure(store).widened && !only_exposure(store).grants_dropped);
        for (uint64_t n = 0; n < (i == LIMIT ? 10 : 1); n++)
            must_apply(store, fixture_about(COMMAND_COMPLETE, 100 + n, "user:req1"));
        advance_to(store, i == RETENTION ? T0 + 60001 : T0 + 1);
        expect_eq(fixture_state(store, 100), 0);
        expect(only_exposure(store).grants_dropped);
        store_free(store);
    }
}

/* --- Scans (E4) --------------------------------------------------------------------------------------------------- */

Test(store_exposures, E4_a_scan_counts_only_from_the_same_principal_and_location_and_after_the_end)
{
    enum { VALID, OTHER_PRINCIPAL, OTHER_LOCATION, NARROWER, TOO_EARLY, NO_SCAN, FENCED, LOCKED, CASES };
    for (int i = VALID; i < CASES; i++) {
        struct store *store = new_store(TERMINATION_WHILE_RUNNING);
        must_apply(store, points_bind("user:ep2", ROLE_ENFORCER, ""));
        report_grant(store, 1, 2, 1);
        const uint64_t ended = store_revision(store) + 1;
        must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
        const uint64_t id = must_apply(store, revoke_command(1));
        struct command command = register_command("edge-2", 2, TERMINATION_WHILE_RUNNING);
        const struct slice principal = command.principal = S(i == OTHER_PRINCIPAL ? "user:ep2" : "user:ep");
        command.register_point.scope = S(i == NARROWER ? "db/test/*" : SCOPE);
        command.register_point.locations = S(i == NARROWER         ? "db/test/* db-1"
                                             : i == OTHER_LOCATION ? "db/* db-2"
                                                                   : LOCATIONS);
        must_apply(store, command);
        if (i == FENCED)
            must_apply(store, register_command("edge-2", 3, TERMINATION_WHILE_RUNNING));
        if (i == LOCKED)
            must_apply(store, lock_command(LOCK_POINT, "edge-2"));
        const struct exposure_report set = {1, store_revision(store), i == NO_SCAN ? 0 : ended - (i == TOO_EARLY)};
        command = fixture_report(2, set, NULL, 0);
        command.principal = principal;
        must_apply(store, command);
        expect_eq(store_exposures_open(store), i == VALID ? 0 : 2, "case %d", i);
        expect_eq(outcome_of(store, id), i == VALID ? OUTCOME_ENFORCED : OUTCOME_FAILED, "case %d", i);
        points_finish(store);
    }
}

Test(store_exposures, E4_a_scan_of_some_locations_leaves_the_others)
{
    static const char *const scans[] = {"db/* db-1\ndb/test/* db-3", "db/* db-2"};
    struct store *store = new_store(TERMINATION_ALWAYS);
    struct command command = register_command("wide", 2, TERMINATION_WHILE_RUNNING);
    command.register_point.scope = S("db/prod/* db/test/*");
    command.register_point.locations = S("db/prod/* db-1\ndb/prod/* db-2\ndb/test/* db-3");
    must_apply(store, command);
    must_apply(store, points_end(2, POINT_END_LEASE_EXPIRED));
    const uint64_t prod = must_apply(store, revoke_command(1)), test = must_apply(store, revoke_command(2));
    expect(confirm_barrier(store, prod) == OUTCOME_NOT_ENDED && confirm_barrier(store, test) == OUTCOME_NOT_ENDED);
    for (uint64_t i = 0; i < ARRAY_LEN(scans); i++) {
        command = register_command("scanner", 3 + i, TERMINATION_WHILE_RUNNING);
        command.register_point.scope = S("db/* db/test/*");
        command.register_point.locations = S(scans[i]);
        must_apply(store, scan_command(3 + i, must_apply(store, command)));
        store = tasks_restored(store);
        expect_eq(outcome_of(store, test), OUTCOME_ENFORCED);
        expect_eq(outcome_of(store, prod), i == 0 ? OUTCOME_NOT_ENDED : OUTCOME_ENFORCED);
    }
    points_finish(store);
}

Test(store_exposures, E4_a_scan_that_finds_a_session_does_not_turn_the_outcome_into_success)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    const uint64_t id = must_apply(store, revoke_command(1)),
                   now = must_apply(store, register_command("edge-1", 2, TERMINATION_WHILE_RUNNING));
    const struct unverified_session found = fixture_unverified(7, 1);
    must_apply(store, fixture_report(2, (struct exposure_report){2, now, now}, &found, 1));
    expect_eq(only_exposure(store).kind, EXPOSURE_SESSION);
    expect(outcome_of(store, id) == OUTCOME_FAILED && points_barrier(store, id).first_outcome == OUTCOME_NOT_ENDED);
    points_finish(store);
}

Test(store_exposures, E4_the_same_process_needs_no_scan_and_keeps_the_exposure_of_its_session)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    report_grant(store, 1, 2, 1);
    const uint64_t id = only_exposure(store).id;
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    struct command again = register_command("edge-1", 2, TERMINATION_WHILE_RUNNING);
    again.register_point.process = fixture_random_id(1);
    must_apply(store, again);
    must_apply(store, fixture_report(2, (struct exposure_report){.version = 1, .revision = id}, NULL, 0));
    expect_eq(store_exposures_open(store), 2, "the report is older than the end");
    report_grant(store, 2, 2, 1);
    expect_eq(only_exposure(store).id, id);
    submit_report(store, 2, 3, NULL);
    expect_eq(store_exposures_open(store), 0);
    points_finish(store);
}

Test(store_exposures, E4_the_report_of_a_locked_point_that_deregisters_is_not_trusted)
{
    for (int i = 0; i < 2; i++) {
        struct store *store = new_store(TERMINATION_WHILE_RUNNING);
        must_apply(store, i == 0 ? lock_command(LOCK_POINT, "edge-1") : lock_command(LOCK_SUBJECT, "user:ep"));
        must_apply(store, points_end(1, POINT_END_LEFT));
        expect_eq(only_exposure(store).kind, EXPOSURE_ABSENT);
        points_finish(store);
    }
}

/* --- Attestations ------------------------------------------------------------------------------------------------- */

Test(store_exposures, the_maximum_duration_of_work_starts_when_the_instance_ends)
{
    struct store *store = new_store(TERMINATION_ALWAYS);
    struct command command = register_command("pod", 2, TERMINATION_WHILE_RUNNING);
    command.register_point.max_work_ms = 5000;
    must_apply(store, command);
    report_grant(store, 2, 2, 1);
    advance_to(store, T0 + 10000);
    must_apply(store, points_end(2, POINT_END_LEASE_EXPIRED));
    const uint64_t id = must_apply(store, revoke_command(1));
    store = tasks_restored(store);
    advance_to(store, T0 + 14999);
    expect(confirm_barrier(store, id) == OUTCOME_FAILED && store_exposures_open(store) == 2);
    advance_to(store, T0 + 15000);
    expect(outcome_of(store, id) == OUTCOME_ENFORCED && store_exposures_open(store) == 0);
    points_finish(store);
}

Test(store_exposures, the_attestation_of_an_absence_waits_for_the_sessions_that_the_point_keeps)
{
    struct store *store = new_store(TERMINATION_ALWAYS);
    struct command command = register_command("pod", 2, TERMINATION_ALWAYS);
    command.register_point.max_work_ms = 5000;
    command.register_point.max_stale_ms = 20000;
    expect_eq(apply_for_code(store, command), LAPSE_OUT_OF_RANGE, "the absence of such a point would open no exposure");
    command.register_point.ends = TERMINATION_WHILE_RUNNING;
    must_apply(store, command);
    store = tasks_restored(store);
    advance_to(store, T0 + 10000);
    must_apply(store, points_end(2, POINT_END_LEASE_EXPIRED));
    const uint64_t id = must_apply(store, revoke_command(1));
    advance_to(store, T0 + 34999);
    expect_eq(confirm_barrier(store, id), OUTCOME_NOT_ENDED);
    advance_to(store, T0 + 35000);
    expect_eq(outcome_of(store, id), OUTCOME_ENFORCED);
    points_finish(store);
}

Test(store_exposures, E9_a_removed_container_counts_only_for_the_confined_work_of_an_ended_instance)
{
    enum { CONFINED, DATABASE, REMOTE_CALL, CASES };
    for (int i = 0; i < CASES; i++) {
        struct store *store = fixture_store(NULL);
        struct command command =
            register_command("edge-1", 1, i == REMOTE_CALL ? TERMINATION_CANCEL_ONLY : TERMINATION_WHILE_RUNNING);
        command.register_point.confined = i != DATABASE;
        must_apply(store, command);
        points_activate(store, 1);
        report_grant(store, 1, 2, 1);
        store = tasks_restored(store);
        command = fixture_attest(only_exposure(store).id, EVERYTHING);
        command.resolve_exposure.container_gone = true;
        expect_eq(apply_for_code(store, command), LAPSE_FAILED_PRECONDITION);

        must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
        store = tasks_restored(store);
        expect_eq(store_exposures_open(store), 2);
        for (int j = 0; j < 2; j++) {
            command = fixture_attest(list_exposures(store, EVERYTHING).last.id, EVERYTHING);
            command.resolve_exposure.container_gone = true;
            expect_eq(apply_for_code(store, command), i == CONFINED ? LAPSE_OK : LAPSE_FAILED_PRECONDITION);
        }
        expect_eq(store_exposures_open(store), i == CONFINED ? 0 : 2);
        points_finish(store);
    }
}

Test(store_exposures, an_attestation_needs_an_operator_and_a_reason_and_outlasts_later_reports)
{
    static char long_reason[LIMIT_REASON + 1];
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    report_grant(store, 1, 2, 1);
    const uint64_t exposure = only_exposure(store).id, id = must_apply(store, revoke_command(1));
    expect_eq(confirm_barrier(store, id), OUTCOME_FAILED);
    struct command command = fixture_attest(exposure, EVERYTHING);
    command.principal = S("user:ep");
    expect_eq(apply_for_code(store, command), LAPSE_PERMISSION_DENIED);
    command.principal = S("user:ops");
    command.resolve_exposure.reason = S("");
    expect_eq(apply_for_code(store, command), LAPSE_INVALID_ARGUMENT);
    command.resolve_exposure.reason = slice_of(memset(long_reason, 'a', sizeof long_reason), sizeof long_reason);
    expect_eq(apply_for_code(store, command), LAPSE_INVALID_ARGUMENT);
    expect_eq(apply_for_code(store, fixture_attest(exposure, (struct exposure_selector){.subject = S("user:dev2")})),
              LAPSE_FAILED_PRECONDITION);
    must_apply(store, fixture_attest(exposure, EVERYTHING));
    expect_eq(apply_for_code(store, fixture_attest(exposure, EVERYTHING)), LAPSE_NOT_FOUND);
    store = tasks_restored(store);
    report_grant(store, 1, 3, 1);
    expect(outcome_of(store, id) == OUTCOME_ENFORCED && store_exposures_open(store) == 0);
    submit_report(store, 1, 4, NULL);
    expect_null(store_object_at(store, OBJECT_EXPOSURE, 0));
    points_finish(store);
}

Test(store_exposures, an_attestation_with_a_selector_leaves_the_other_grants)
{
    const struct exposure_selector selectors[] = {
        {.grant = fixture_id(1)}, {.subject = S("user:dev1")}, {.resource = S("db/prod/*")}};
    for (size_t i = 0; i < ARRAY_LEN(selectors); i++) {
        struct store *store = new_store(TERMINATION_WHILE_RUNNING);
        must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
        must_apply(store, fixture_attest(only_exposure(store).id, selectors[i]));
        expect_eq(only_exposure(store).n_grants, 1);
        expect_eq(apply_and_confirm(store, revoke_command(1)), OUTCOME_ENFORCED);
        expect_eq(apply_and_confirm(store, revoke_command(2)), OUTCOME_NOT_ENDED);
        points_finish(store);
    }
}

Test(store_exposures, only_an_attestation_of_everything_resolves_a_restore)
{
    struct store *store = new_store(TERMINATION_ALWAYS);
    struct command open = {.type = COMMAND_OPEN_CLUSTER, .principal = S("user:ops")};
    for (int i = 0; i < 2; i++) {
        open.open_cluster.epoch = epoch_after(store_epoch(store), 0, 1);
        must_apply(
            store,
            (struct command){.type = COMMAND_BEGIN_EPOCH,
                             .begin_epoch = {.epoch = open.open_cluster.epoch, .keep_grants = 1, .reason = S("lost")}});
        must_apply(store, open);
    }
    must_apply(store, scan_command(2, must_apply(store, register_command("edge-2", 2, TERMINATION_WHILE_RUNNING))));
    const struct exposure exposure = only_exposure(store);
    expect_eq(exposure.kind, EXPOSURE_RESTORE);
    const uint64_t id = must_apply(store, lock_command(LOCK_SUBJECT, "user:dev9"));
    expect_eq(confirm_barrier(store, id), OUTCOME_NOT_ENDED);
    expect_eq(apply_for_code(store, fixture_attest(exposure.id, (struct exposure_selector){.subject = S("user:dev9")})),
              LAPSE_FAILED_PRECONDITION);
    must_apply(store, fixture_attest(exposure.id, EVERYTHING));
    expect_eq(outcome_of(store, id), OUTCOME_ENFORCED);
    points_finish(store);
}

/* --- Limits (E6) -------------------------------------------------------------------------------------------------- */

/* Reports `n` abandoned sessions of grant 1. */
static void abandon_sessions(struct store *store, const char *principal, uint64_t instance, uint32_t n)
{
    struct unverified_session sessions[128];
    const struct unverified_session model = fixture_unverified(0, 1);
    for (uint32_t done = 0, batch; done < n; done += batch) {
        for (batch = 0; batch < ARRAY_LEN(sessions) && done + batch < n; batch++)
            sessions[batch] = (struct unverified_session){
                .id = fixture_random_id(1 + done + batch), .grants = model.grants, .abandoned = true};
        struct command command = fixture_report(instance, (struct exposure_report){2 + done}, sessions, batch);
        command.principal = S(principal);
        must_apply(store, command);
    }
}

/* Like new_store, but with instance 2 of "edge-2". */
static struct store *store_with_two_points(void)
{
    struct store *store = fixture_store(NULL);
    for (uint64_t instance = 1; instance <= 2; instance++) {
        struct command command =
            register_command(instance == 1 ? "edge-1" : "edge-2", instance, TERMINATION_WHILE_RUNNING);
        must_apply(store, command);
    }
    points_activate(store, 1);
    activate_for(store, 2, "user:dev2", "db/test/x");
    return store;
}

/* Reports the unverified sessions `first` to `first` + 99 of grant 1. */
static void report_hundred(struct store *store, uint64_t instance, uint64_t version, uint64_t first, bool truncated)
{
    struct unverified_session sessions[100];
    const struct unverified_session model = fixture_unverified(0, 1);
    for (uint32_t i = 0; i < ARRAY_LEN(sessions); i++)
        sessions[i] = (struct unverified_session){.id = fixture_random_id(first + i), .grants = model.grants};
    const struct exposure_report report = {version, store_revision(store), .truncated = truncated};
    must_apply(store, fixture_report(instance, report, sessions, ARRAY_LEN(sessions)));
}

Test(store_exposures, E6_a_complete_report_resolves_any_number_of_own_sessions_and_none_of_another_instance)
{
    struct store *store = store_with_two_points();
    uint64_t version = 2;
    for (uint64_t first = 1; first < LIMIT_EXPOSURES_PER_PRINCIPAL + 100; first += 100, version++) {
        report_hundred(store, 1, version, first, true);
        report_hundred(store, 2, version, 100000 + first, true);
    }
    expect_eq(store_exposures_open(store), 2 * LIMIT_EXPOSURES_PER_INSTANCE);
    store = tasks_restored(store);
    const uint64_t id = must_apply(store, revoke_command(2));
    expect_eq(confirm_barrier(store, id), OUTCOME_FAILED);
    submit_report(store, 1, version, NULL);
    expect_eq(list_exposures(store, (struct exposure_selector){.point = S("edge-2")}).n, LIMIT_EXPOSURES_PER_INSTANCE);
    expect_eq(outcome_of(store, id), OUTCOME_FAILED);
    submit_report(store, 2, version, NULL);
    expect_eq(store_exposures_open(store), 0);
    expect_eq(outcome_of(store, id), OUTCOME_ENFORCED);
    points_finish(store);
}

Test(store_exposures, E6_a_complete_report_lists_its_sessions_once_it_has_freed_the_capacity)
{
    struct store *store = store_with_two_points();
    uint64_t version = 2;
    for (uint64_t first = 1; first < LIMIT_EXPOSURES_PER_INSTANCE; first += 100)
        report_hundred(store, 1, version++, first, true);
    report_hundred(store, 1, version, 100000, false);
    expect_eq(store_exposures_open(store), 100);
    expect_eq(list_exposures(store, EVERYTHING).last.kind, EXPOSURE_SESSION);
    points_finish(store);
}

Test(store_exposures, E6_sessions_beyond_the_principal_limit_stay_exposed_until_their_instance_verifies_them)
{
    const struct exposure_selector second = {.point = S("edge-2")};
    struct store *store = store_with_two_points();
    abandon_sessions(store, "user:ep", 1, LIMIT_EXPOSURES_PER_PRINCIPAL);
    for (uint64_t version = 2; version < 4; version++) {
        report_hundred(store, 2, version, 100000, false);
        expect(list_exposures(store, second).n == 1 && list_exposures(store, second).last.kind == EXPOSURE_TRUNCATED);
    }
    submit_report(store, 2, 4, NULL);
    expect_eq(store_exposures_open(store), LIMIT_EXPOSURES_PER_PRINCIPAL);
    points_finish(store);
}

Test(store_exposures, E6_a_report_replaces_the_merged_exposure_only_once)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    abandon_sessions(store, "user:ep", 1, LIMIT_EXPOSURES_PER_PRINCIPAL + 1);
    add_point(store, "edge-2", 2, SCOPE);
    const uint64_t before = store_revision(store);
    abandon_sessions(store, "user:ep", 2, 100);
    expect_eq(store_revision(store), before + 2, "one exposure is opened, and one is resolved");
    expect(list_exposures(store, EVERYTHING).last.id > before);
    points_finish(store);
}

Test(store_exposures, E6_a_merged_exposure_blocks_commands_only_within_the_scope_of_its_principal)
{
    char scope[32];
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    must_apply(store, points_bind("user:ep", 0, ""));
    must_apply(store, points_bind("user:e*", ROLE_ENFORCER, "db/*"));
    points_activate_on(store, 3, "web/shop");
    abandon_sessions(store, "user:ep", 1, LIMIT_EXPOSURES_PER_PRINCIPAL);
    for (uint64_t i = LIMIT_SCOPE_PATTERNS + 1; i > 0; i--) {
        (void)snprintf(scope, sizeof scope, "db/%c/*", (int)('a' + i));
        add_point(store, "edge-2", 10 + i, scope);
        abandon_sessions(store, "user:ep", 10 + i, 1);
        must_apply(store, points_end(10 + i, POINT_END_LEFT));
        if (i == LIMIT_SCOPE_PATTERNS)
            expect(slice_equal(list_exposures(store, EVERYTHING).last.scope, S("db/i/* db/j/*")));
    }
    const struct exposure merged = list_exposures(store, EVERYTHING).last;
    expect(merged.kind == EXPOSURE_MERGED && slice_equal(merged.scope, S("db/*")));
    expect_eq(store_exposures_open(store), LIMIT_EXPOSURES_PER_PRINCIPAL + 1);
    store = tasks_restored(store);
    must_apply(store, scan_command(2, must_apply(store, register_command("edge-2", 2, TERMINATION_WHILE_RUNNING))));
    expect_eq(apply_and_confirm(store, revoke_command(3)), OUTCOME_ENFORCED);
    const uint64_t id = must_apply(store, revoke_command(2));
    expect_eq(confirm_barrier(store, id), OUTCOME_NOT_ENDED);
    must_apply(store, fixture_attest(merged.id, EVERYTHING));
    expect_eq(outcome_of(store, id), OUTCOME_ENFORCED);
    points_finish(store);
}

Test(store_exposures, E6_the_table_is_bounded_for_any_number_of_principals)
{
    const uint32_t n_full = LIMIT_EXPOSURES / LIMIT_EXPOSURES_PER_PRINCIPAL;
    char name[32];
    struct store *store = new_store(TERMINATION_ALWAYS);
    must_apply(store, points_bind("user:e*", ROLE_ENFORCER, ""));
    for (uint32_t i = 0; i < n_full + LIMIT_EXPOSURES_MERGED + 8; i++) {
        (void)snprintf(name, sizeof name, "user:e%u", i);
        const bool only_checks = i >= n_full && i % 2 == 0;
        struct command command =
            register_command(name + 5, 10 + i, only_checks ? TERMINATION_NONE : TERMINATION_CANCEL_ONLY);
        command.principal = S(name);
        must_apply(store, command);
        if (i < n_full)
            abandon_sessions(store, name, 10 + i, LIMIT_EXPOSURES_PER_PRINCIPAL);
        must_apply(store, points_end(10 + i, i < n_full ? POINT_END_LEFT : POINT_END_LEASE_EXPIRED));
    }
    expect_eq(store_exposures_open(store), LIMIT_EXPOSURES + LIMIT_EXPOSURES_MERGED / 2 + 1);
    expect_null(store_object_at(store, OBJECT_EXPOSURE, LIMIT_EXPOSURES + LIMIT_EXPOSURES_MERGED + 2));
    expect_eq(apply_and_confirm(store, revoke_command(2)), OUTCOME_NOT_ENDED);
    points_finish(store);
}

/* Lets `n_agents` agents deregister with `n_sessions` reported sessions each, and then lets their successors report.
 * Returns the number of exposures that remain. */
static uint32_t restart_fleet(uint32_t n_agents, uint32_t n_sessions)
{
    struct unverified_session sessions[128];
    char id[32];
    struct store *store = new_store(TERMINATION_ALWAYS);
    const struct unverified_session model = fixture_unverified(0, 1);
    for (uint32_t i = 0; i < n_sessions; i++)
        sessions[i] = (struct unverified_session){.id = fixture_random_id(1 + i), .grants = model.grants};
    struct buf grants;
    buf_init(&grants, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&grants);
    exposed_grant_put(&writer, FIELD_EXPOSURE_REPORT_OPEN_GRANTS, &(struct exposed_grant){fixture_id(1)});
    for (uint64_t agent = 2; agent < 2 + n_agents; agent++) {
        (void)snprintf(id, sizeof id, "agent-%u", (unsigned)agent);
        must_apply(store, register_command(id, agent, TERMINATION_WHILE_RUNNING));
        const struct exposure_report report = {2, store_revision(store), .open_grants = buf_slice(&grants)};
        must_apply(store, fixture_report(agent, report, sessions, n_sessions));
    }
    for (uint64_t agent = 2; agent < 2 + n_agents; agent++)
        must_apply(store, points_end(agent, POINT_END_LEFT_OPEN));
    expect_eq(apply_and_confirm(store, revoke_command(1)) == OUTCOME_ENFORCED, false);
    for (uint64_t agent = 2; agent < 2 + n_agents; agent++) {
        (void)snprintf(id, sizeof id, "agent-%u", (unsigned)agent);
        struct command command = register_command(id, n_agents + agent, TERMINATION_WHILE_RUNNING);
        command.register_point.process = fixture_random_id(agent);
        must_apply(store, command);
        submit_report(store, n_agents + agent, 1, NULL);
    }
    const uint32_t n = store_exposures_open(store);
    buf_free(&grants);
    points_finish(store);
    return n;
}

Test(store_exposures, E6_the_documented_number_of_agents_restarts_together_without_an_attestation)
{
    expect_eq(restart_fleet(1000, 10), 0);
    expect_eq(restart_fleet(60, 128), 0);
}

/* --- Retention ---------------------------------------------------------------------------------------------------- */

Test(store_exposures, a_grant_its_ancestor_and_its_task_are_kept_while_an_exposure_names_them)
{
    struct store *store = store_with_task(true);
    struct task task;
    report_grant(store, 2, 2, 3);
    for (int64_t now_ms = T0; now_ms <= T0 + 4 * HOUR_MS; now_ms += HOUR_MS / 10) {
        points_settle(store, store_revision(store));
        advance_to(store, now_ms);
        store = tasks_restored(store);
    }
    expect(fixture_state(store, 3) == GRANT_EXPIRED && fixture_state(store, 5) == GRANT_EXPIRED);
    expect(fixture_state(store, 4) == 0 && tasks_find(store, fixture_id(2), &task));
    expect_eq(apply_and_confirm(store, offboard_command(AGENT)), OUTCOME_FAILED);
    submit_report(store, 2, 3, NULL);
    advance_to(store, store_time_ms(store) + LIMIT_PINNED_TASK_MS);
    expect(fixture_state(store, 3) == 0 && fixture_state(store, 5) == 0 && !tasks_find(store, fixture_id(2), &task));
    points_finish(store);
}

Test(store_exposures, a_full_store_keeps_named_grants_and_widens_for_dropped_ones)
{
    const struct store_options options = {.ended_grants_max = 2};
    struct store *store = fixture_store(&options);
    must_apply(store, register_command("edge-1", 1, TERMINATION_WHILE_RUNNING));
    for (uint64_t grant = 1; grant <= 6; grant++) {
        points_activate(store, grant);
        must_apply(store, fixture_about(COMMAND_COMPLETE, grant, "user:req1"));
        if (grant == 1)
            report_grant(store, 1, 2, 1);
    }
    struct buf bytes = fixture_snapshot(store, 1000);
    store_free(store);
    store = fixture_restore(buf_slice(&bytes), 1000, &options, NULL);
    buf_free(&bytes);
    expect_not_null(store);
    points_activate(store, 7);
    must_apply(store, fixture_about(COMMAND_COMPLETE, 7, "user:req1"));
    expect(fixture_state(store, 1) == GRANT_COMPLETED && fixture_state(store, 6) == 0);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    expect(list_exposures(store, EVERYTHING).last.kind == EXPOSURE_ABSENT &&
           list_exposures(store, EVERYTHING).last.widened);
    store_free(store);
}

/* Grant 1 is kept by an exposure while the limit removes grant 2, and is the oldest ended grant afterwards. */
Test(store_exposures, G5_a_full_store_widens_an_exposure_only_for_a_removed_grant_whose_end_is_unconfirmed)
{
    enum { UNCONFIRMED, CONFIRMED, SETTLED, CASES };
    for (int i = UNCONFIRMED; i < CASES; i++) {
        struct store *store = fixture_store(&(struct store_options){.ended_grants_max = 2});
        uint64_t ended[4];
        must_apply(store, register_command("edge-1", 1, TERMINATION_WHILE_RUNNING));
        for (uint64_t grant = 1; grant <= 3; grant++) {
            points_activate(store, grant);
            ended[grant] = must_apply(store, fixture_about(COMMAND_COMPLETE, grant, "user:req1"));
            advance_to(store, store_time_ms(store) + 1);
            if (grant == 1)
                report_grant(store, 1, 2, 1);
        }
        submit_report(store, 1, 3, NULL);
        expect(fixture_state(store, 1) == GRANT_COMPLETED && fixture_state(store, 2) == 0);
        if (i == SETTLED)
            points_settle(store, ended[2]);
        struct command end = points_end(1, POINT_END_LEASE_EXPIRED);
        end.deregister_point.confirmed_revision = i == CONFIRMED ? ended[2] : ended[2] - 1;
        must_apply(store, end);
        expect_eq(only_exposure(store).widened, i == UNCONFIRMED, "case %d", i);
        points_finish(store);
    }
}

/* --- Check-only points -------------------------------------------------------------------------------------------- */

Test(store_exposures, a_check_only_point_counts_for_an_hour_and_only_for_access_in_its_scope)
{
    for (int has_left = 0; has_left <= 1; has_left++) {
        struct store *store = new_store(TERMINATION_NONE);
        activate_for(store, 3, "user:dev3", "web/shop");
        const uint64_t id = must_apply(store, revoke_command(1));
        expect_eq(confirm_barrier(store, id), OUTCOME_NOT_ENDED);
        expect(points_barrier(store, id).received == 1 && points_barrier(store, id).not_ended == 1);
        if (has_left)
            must_apply(store, points_end(1, POINT_END_LEFT));
        expect_eq(apply_and_confirm(store, lock_command(LOCK_SUBJECT, "user:dev3")), OUTCOME_ENFORCED);
        const struct command again = revocation_by((struct store_filter){.subject = S("user:dev1")});
        advance_to(store, T0 + LIMIT_CHECK_ONLY_MS - 1);
        expect_eq(apply_and_confirm(store, again), OUTCOME_NOT_ENDED);
        expect_eq(list_exposures(store, EVERYTHING).n, 0);
        advance_to(store, T0 + LIMIT_CHECK_ONLY_MS);
        expect_eq(apply_and_confirm(store, again), OUTCOME_ENFORCED);
        points_finish(store);
    }
}

static bool is_assumed(struct store *store, struct command command)
{
    const uint64_t id = must_apply(store, command);
    expect_eq(confirm_barrier(store, id), OUTCOME_ENFORCED);
    return points_barrier(store, id).assumed;
}

Test(store_exposures, G5_a_success_is_assumed_if_a_check_only_point_may_have_admitted_the_access)
{
    for (int has_left = 0; has_left <= 1; has_left++) {
        struct store *store = new_store(TERMINATION_NONE);
        expect_eq(apply_and_confirm(store, revoke_command(1)), OUTCOME_NOT_ENDED);
        advance_to(store, T0 + LIMIT_CHECK_ONLY_MS - 1);
        if (has_left)
            must_apply(store, points_end(1, POINT_END_LEFT));
        advance_to(store, T0 + LIMIT_CHECK_ONLY_MS);
        expect(is_assumed(store, lock_command(LOCK_SUBJECT, "user:dev1")));
        expect_not(is_assumed(store, lock_command(LOCK_RESOURCE, "web/shop")), "the scope is different");
        if (has_left) {
            activate_for(store, 3, "user:dev3", "db/prod/orders");
            expect_not(is_assumed(store, revoke_command(3)), "the grant began after the point had stopped");
        }
        points_finish(store);
    }
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    expect_not(is_assumed(store, lock_command(LOCK_SUBJECT, "user:dev1")));
    points_finish(store);
}

/* --- Session reports (E8) ----------------------------------------------------------------------------------------- */

Test(store_exposures, E8_a_session_is_recorded_with_its_own_time_after_its_grant_has_ended)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    struct command begin = points_session(COMMAND_REPORT_SESSION_START, 5, 1, 1);
    struct session session;
    must_apply(store, fixture_request(3));
    fixture_must(store, revoke_command(1), T0 + 6);
    begin.report_session_start.started_ms = T0 + 4;
    must_apply(store, begin);
    expect(store_session_get(store, fixture_random_id(5), &session) && session.started_ms == T0 + 4);
    expect_eq(apply_for_code(store, points_session(COMMAND_REPORT_SESSION_START, 6, 1, 3)), LAPSE_FAILED_PRECONDITION);
    struct command end = points_session(COMMAND_REPORT_SESSION_END, 5, 1, 0);
    end.report_session_end.tool_call_outcome = TOOL_CALL_CANCEL_REQUESTED + 1;
    expect_eq(apply_for_code(store, end), LAPSE_INVALID_ARGUMENT);
    points_finish(store);
}

Test(store_exposures, E8_a_later_instance_reports_the_end_of_a_forgotten_session)
{
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    struct session session;
    struct points_log log;
    must_apply(store, points_session(COMMAND_REPORT_SESSION_START, 5, 1, 1));
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    expect_not(store_session_get(store, fixture_random_id(5), &session));
    expect_eq(apply_for_code(store, points_session(COMMAND_REPORT_SESSION_END, 5, 1, 1)), LAPSE_ABORTED);
    must_apply(store, register_command("edge-1", 2, TERMINATION_WHILE_RUNNING));
    points_apply_logged(store, points_session(COMMAND_REPORT_SESSION_END, 5, 2, 1), T0, &log);
    expect(log.n == 1 && log.types[0] == STORE_EVENT_SESSION_ENDED);
    points_finish(store);
}

/* --- Locks on points, and lifted locks ---------------------------------------------------------------------------- */

static struct command unlock_command(const char *name)
{
    return fixture_named(COMMAND_UNLOCK, "user:ops", name);
}

Test(store_exposures, G5_a_point_lock_succeeds_only_when_the_work_of_the_point_has_verifiably_ended)
{
    struct store *store = store_with_two_points();
    struct command bystander = register_command("bystander", 9, TERMINATION_WHILE_RUNNING);
    bystander.register_point.locations = S("db/* db-2");
    must_apply(store, bystander);
    must_apply(store, points_end(9, POINT_END_LEASE_EXPIRED));
    const uint64_t id = must_apply(store, lock_command(LOCK_POINT, "edge-1"));
    expect_eq(points_barrier(store, id).points, 1);
    expect_not(store_barrier_waits_for(store, id, fixture_random_id(1)));
    must_apply(store, fixture_receipt(id, 1, RECEIPT_ENFORCED, T0));
    expect_eq(outcome_of(store, id), OUTCOME_PENDING, "the confirmation of a locked point is no evidence");
    must_apply(store, points_end(1, POINT_END_LEFT));
    expect_eq(outcome_of(store, id), OUTCOME_NOT_ENDED);
    const uint64_t again = must_apply(store, lock_command(LOCK_POINT, "edge-1"));
    expect_eq(outcome_of(store, again), OUTCOME_NOT_ENDED);

    const struct unverified_session leftover = fixture_unverified(1, 1);
    const uint64_t revision = store_revision(store);
    must_apply(store, fixture_report(2, (struct exposure_report){2, revision, revision}, &leftover, 1));
    expect_eq(outcome_of(store, id), OUTCOME_FAILED, "the scan has found a session that it could not terminate");
    submit_report(store, 2, 3, NULL);
    expect_eq(outcome_of(store, id), OUTCOME_ENFORCED);
    expect_eq(outcome_of(store, again), OUTCOME_ENFORCED);
    expect(slice_equal(only_exposure(store).point, S("bystander")));
    points_finish(store);
}

Test(store_exposures, G5_a_lifted_point_lock_applies_to_successors_for_as_long_as_its_barrier_exists)
{
    struct store *store = store_with_two_points();
    const struct slice locations = register_command("edge-1", 1, TERMINATION_WHILE_RUNNING).register_point.locations;
    const uint64_t id = must_apply(store, lock_command(LOCK_POINT, "edge-1"));
    must_apply(store, unlock_command("point:edge-1"));
    for (int has_ended = 0; has_ended < 2; has_ended++) {
        if (has_ended)
            must_apply(store, points_end(1, POINT_END_FENCED));
        store = tasks_restored(store);
        expect(store_point_locked_until(store, S("user:ep"), S("edge-1"), S("")) > id);
        expect(store_point_locked_until(store, S("user:ep"), S("replacement"), locations) > id);
        expect_eq(store_point_locked_until(store, S("user:ep"), S("bystander"), S("db/* db-2")), 0);
    }
    struct barrier barrier;
    advance_to(store, T0 + 2 * 3600 * 1000);
    expect_not(store_barrier_get(store, id, &barrier));
    expect_eq(store_point_locked_until(store, S("user:ep"), S("edge-1"), locations), 0);
    points_finish(store);
}

Test(store_exposures, a_lifted_lock_is_kept_only_if_a_point_may_have_missed_it)
{
    struct store *store = store_with_two_points();
    expect_eq(apply_and_confirm(store, lock_command(LOCK_SUBJECT, "user:dev1")), OUTCOME_ENFORCED);
    must_apply(store, unlock_command("subject:user:dev1"));
    expect_null(store_object_at(store, OBJECT_LIFTED_LOCK, 0));
    must_apply(store, lock_command(LOCK_SUBJECT, "user:dev1"));
    must_apply(store, unlock_command("subject:user:dev1"));
    expect_not_null(store_object(store, OBJECT_LIFTED_LOCK, S("subject:user:dev1")), "its barrier is open");
    points_finish(store);
}

/* Returns the latest revision of a lifted lock on `target`, or 0 if there is none. */
static uint64_t find_lifted_revision(const struct store *store, const char *target)
{
    const struct object *object;
    uint64_t revision = 0;
    for (uint32_t i = 0; (object = store_object_at(store, OBJECT_LIFTED_LOCK, i)) != NULL; i++) {
        struct lock lock = {0};
        expect(lapse_is_ok(lock_decode(object->value, &lock, NULL)));
        if (slice_equal(lock.target, S(target)) && lock.revision > revision)
            revision = lock.revision;
    }
    return revision;
}

Test(store_exposures, G11_a_full_table_of_lifted_locks_affects_only_points_that_have_missed_the_oldest)
{
    struct store *store = store_with_two_points();
    uint64_t revisions[LIMIT_LIFTED_LOCKS + 3];
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    for (uint32_t i = 0; i < ARRAY_LEN(revisions); i++) {
        char name[32];
        (void)snprintf(name, sizeof name, "resource:db/%zu", ARRAY_LEN(revisions) - i);
        revisions[i] = must_apply(store, lock_command(LOCK_RESOURCE, strchr(name, ':') + 1));
        fixture_must(store, unlock_command(name), T0 + i);
    }
    expect_eq(find_lifted_revision(store, "*"), revisions[2]);
    expect_eq(find_lifted_revision(store, "db/1"), revisions[ARRAY_LEN(revisions) - 1]);
    expect_null(store_object_at(store, OBJECT_LIFTED_LOCK, LIMIT_LIFTED_LOCKS + 1));
    advance_to(store, T0 + LIMIT_MAX_STALE_MS);
    expect_not_null(store_object_at(store, OBJECT_LIFTED_LOCK, LIMIT_LIFTED_LOCKS));
    points_finish(store);
}

Test(store_exposures, G11_the_logouts_of_one_user_do_not_fill_the_table_of_lifted_locks)
{
    struct store *store = store_with_two_points();
    uint64_t last_logout = 0;
    must_apply(store, put_issuer("corp"));
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    for (uint32_t i = 0; i < LIMIT_LIFTED_LOCKS + 3; i++) {
        uint8_t login_key[LOGIN_KEY_BYTES] = {1, (uint8_t)i, (uint8_t)(i >> 8)};
        struct login login = login_of("user:dev9", 0, NULL);
        login.key = slice_of(login_key, sizeof login_key);
        login.until_ms = -1000;
        must_apply(store, issuer_command(COMMAND_LOG_IN, login));
        last_logout = must_apply(store, log_out("user:dev9", "user:dev9"));
        fixture_must(store, fixture_advance(100), store_time_ms(store) + 1000);
    }
    expect_eq(find_lifted_revision(store, "*"), 0);
    expect_eq(find_lifted_revision(store, "user:dev9"), last_logout);
    points_finish(store);
}
