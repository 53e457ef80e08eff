/* Tests enforcement points in the store: which principals may register, which sessions they may have, and that
 * snapshots preserve all of it. */
#include <pthread.h>
#include <stdio.h>

#include "base/check.h"
#include "proto/command/command_internal.h"
#include "store/enforcement/limits.h"
#include "store/exposures.h"
#include "store/limits.h"
#include "tests/unit/store/shares_fixture.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

/* --- registration ------------------------------------------------------------------------------------------------- */

Test(store_points, a_registered_point_can_be_read)
{
    struct store *store = fixture_store(NULL);
    struct store_outcome outcome = fixture_must(store, fixture_register("edge-1", 1, "db/* web/*"), T0 + 5);
    struct point point;
    expect(store_point_get(store, fixture_random_id(1), &point));
    expect(slice_equal(point.id, slice_str("edge-1")));
    expect(slice_equal(point.principal, slice_str("user:ep")));
    expect(slice_equal(point.scope, slice_str("db/* web/*")));
    expect_eq(point.lease_ms, 3000);
    expect_eq(point.revision, outcome.revision);
    expect_eq(point.registered_ms, T0 + 5);
    expect_not(point.fenced);
    expect_not(store_point_get(store, fixture_random_id(2), &point));
    points_finish(store);
}

Test(store_points, an_address_is_stored_as_a_registration_parameter)
{
    struct store *store = fixture_store(NULL);
    struct command command = fixture_register("edge-1", 1, SCOPE);
    struct point point;
    command.register_point.address = slice_str("postgresql://db-1:5432");
    fixture_must(store, command, T0);
    expect(store_point_get(store, fixture_random_id(1), &point));
    expect(slice_equal(point.address, command.register_point.address));
    command.register_point.address = slice_str("postgresql://db-2:5432");
    expect_eq(fixture_apply(store, command, T0).error.code, LAPSE_ALREADY_EXISTS);
    command.register_point.instance = fixture_random_id(2);
    command.register_point.address = slice_str("postgresql://db-2\n:5432");
    expect_eq(fixture_apply(store, command, T0).error.code, LAPSE_INVALID_ARGUMENT);
    points_finish(store);
}

Test(store_points, points_are_listed_by_id_and_then_by_age)
{
    static const char *const ids[] = {"b", "a", "c", "a"};
    static const char *const order[] = {"a", "a", "b", "c"};
    struct store *store = fixture_store(NULL);
    struct point point;
    uint64_t last = 0;
    for (uint64_t i = 0; i < 4; i++)
        fixture_must(store, fixture_register(ids[i], 10 + i, SCOPE), T0);
    for (uint32_t i = 0; i < 4; i++) {
        expect(store_point_at(store, i, &point));
        expect(slice_equal(point.id, slice_str(order[i])));
        if (i == 1)
            expect_gt(point.revision, last);
        last = point.revision;
    }
    expect_not(store_point_at(store, 4, &point));
    expect_eq(store_points(store), 4);
    for (uint32_t i = 0; i < 4; i++) {
        expect(store_point_at(store, i, &point));
        expect_eq(store_point_upper_bound(store, point.id, point.revision), i + 1);
        expect_eq(store_point_upper_bound(store, point.id, point.revision - 1), i);
    }
    expect_eq(store_point_upper_bound(store, slice_str("0"), 99), 0, "one that is gone, or never existed");
    expect_eq(store_point_upper_bound(store, slice_str("d"), 0), 4);
    points_finish(store);
}

Test(store_points, a_new_instance_fences_the_older_one)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct point point;
    points_apply_logged(store, fixture_register("edge-1", 1, SCOPE), T0, &log);
    expect_eq(log.n, 1);
    struct store_outcome outcome = points_apply_logged(store, fixture_register("edge-1", 2, SCOPE), T0, &log);
    expect_eq(log.n, 2);
    expect_eq(log.types[0], STORE_EVENT_POINT_FENCED);
    expect_eq(log.types[1], STORE_EVENT_POINT_REGISTERED);
    expect_eq(log.point.revision, outcome.revision);
    expect(store_point_get(store, fixture_random_id(1), &point) && point.fenced);
    expect(store_point_get(store, fixture_random_id(2), &point) && !point.fenced);
    /* An instance that is already fenced is not fenced again. */
    points_apply_logged(store, fixture_register("edge-1", 3, SCOPE), T0, &log);
    expect_eq(log.n, 2);
    points_finish(store);
}

static struct command register_synchronizing(uint64_t instance)
{
    struct command command = fixture_register("edge-1", instance, SCOPE);
    command.register_point.ends = TERMINATION_WHILE_RUNNING;
    command.register_point.process = fixture_random_id(7);
    command.register_point.synchronizing = true;
    return command;
}

Test(store_points, G11_barriers_skip_an_instance_only_while_it_is_synchronizing)
{
    struct store *store = fixture_store(NULL);
    points_activate(store, 1);
    points_activate(store, 2);
    fixture_must(store, register_synchronizing(1), T0);
    expect_eq(points_barrier(store, points_revoke(store, 1)).outcome, OUTCOME_ENFORCED);
    fixture_must(store, points_end(1, POINT_END_LEASE_EXPIRED), T0);
    expect_eq(store_exposures_open(store), 0);

    fixture_must(store, register_synchronizing(2), T0);
    expect_not(fixture_must(store, fixture_activate_point(2), T0).repeated);
    expect(fixture_must(store, fixture_activate_point(2), T0).repeated);
    fixture_must(store, register_synchronizing(3), T0);
    const uint64_t barrier = points_revoke(store, 2);
    expect(store_barrier_waits_for(store, barrier, fixture_random_id(2)), "the predecessor still counts");
    expect_not(store_barrier_waits_for(store, barrier, fixture_random_id(3)));
    points_finish(store);
}

Test(store_points, G5_an_instance_resolves_no_exposure_until_it_has_received_its_activation)
{
    struct store *store = fixture_store(NULL);
    points_activate(store, 1);
    fixture_must(store, register_synchronizing(1), T0);
    fixture_must(store, fixture_activate_point(1), T0);
    fixture_must(store, points_end(1, POINT_END_LEASE_EXPIRED), T0);
    struct exposure_report report = {.version = 1,
                                     .revision = fixture_must(store, register_synchronizing(2), T0).revision};
    fixture_must(store, fixture_report(2, report, NULL, 0), T0);
    const uint64_t barrier = points_revoke(store, 1);
    const uint64_t activated = fixture_must(store, fixture_activate_point(2), T0).revision;
    fixture_must(store, fixture_report(2, report, NULL, 0), T0);
    expect_eq(points_barrier(store, barrier).outcome, OUTCOME_NOT_ENDED);
    report.revision = activated;
    fixture_must(store, fixture_report(2, report, NULL, 0), T0);
    expect_eq(points_barrier(store, barrier).outcome, OUTCOME_ENFORCED);
    points_finish(store);
}

Test(store_points, G5_the_sessions_that_a_synchronizing_instance_reports_stay_exposed_after_its_end)
{
    for (int kind = 0; kind < 3; kind++) {
        struct store *store = fixture_store(NULL);
        points_activate(store, 1);
        struct unverified_session session = fixture_unverified(1, 1);
        session.abandoned = kind == 1;
        const struct exposure_report report = {.version = 2, .truncated = kind == 2};
        fixture_must(store, register_synchronizing(1), T0);
        fixture_must(store, fixture_report(1, report, &session, !report.truncated), T0);
        fixture_must(store, points_end(1, POINT_END_LEASE_EXPIRED), T0);
        const uint64_t barrier = points_revoke(store, 1);
        expect_neq(points_barrier(store, barrier).outcome, OUTCOME_ENFORCED, "kind %d", kind);

        fixture_must(store, register_synchronizing(2), T0);
        const uint64_t activated = fixture_must(store, fixture_activate_point(2), T0).revision;
        fixture_must(store, fixture_report(2, (struct exposure_report){1, activated}, NULL, 0), T0);
        expect_eq(points_barrier(store, barrier).outcome == OUTCOME_ENFORCED, !session.abandoned, "kind %d", kind);
        points_finish(store);
    }
}

Test(store_points, G5_a_synchronizing_instance_that_leaves_sessions_open_has_an_exposure)
{
    struct store *store = fixture_store(NULL);
    points_activate(store, 1);
    fixture_must(store, register_synchronizing(1), T0);
    fixture_must(store, points_end(1, POINT_END_LEFT_OPEN), T0);
    expect_eq(points_barrier(store, points_revoke(store, 1)).outcome, OUTCOME_NOT_ENDED);
    points_finish(store);
}

static const char *const listed_resources[] = {"*",      "db",       "db/*", "db/%21", "db/a",  "db/a-b", "db/a/*",
                                               "db/a/b", "db/a/b/*", "db/b", "db0",    "web/*", "web/x"};
#define LISTED_GRANTS (3 * ARRAY_LEN(listed_resources))

static bool count_visit(void *visits, const struct grant *grant)
{
    for (size_t i = 0; i < LISTED_GRANTS; i++)
        ((uint32_t *)visits)[i] += grant_id_compare(grant->id, fixture_id(i + 1)) == 0;
    return true;
}

Test(store_points, a_snapshot_examines_exactly_the_grants_that_overlap_its_scope)
{
    static const char *const scopes[] = {"db/*", "db/a", "db/a/*", "db/a/b/c", "db/* db/a", "db/b web/*", "a", "z/*"};
    struct store *store = fixture_store(NULL);
    for (size_t i = 0; i < LISTED_GRANTS; i++)
        points_activate_on(store, i + 1, listed_resources[i % ARRAY_LEN(listed_resources)]);
    for (size_t s = 0; s < ARRAY_LEN(scopes); s++) {
        struct store_scope_cursor cursor = {0};
        uint32_t visits[LISTED_GRANTS] = {0}, calls = 0, n = 0;
        while (
            store_list_scope(store, slice_str(scopes[s]), &(struct store_filter){0}, &cursor, 2, count_visit, visits))
            calls++;
        for (size_t i = 0; i < LISTED_GRANTS; n += visits[i++]) {
            const char *resource = listed_resources[i % ARRAY_LEN(listed_resources)];
            expect_eq(visits[i], scope_overlaps(slice_str(scopes[s]), slice_str(resource)), "%s in %s", resource,
                      scopes[s]);
        }
        expect_eq(calls, n / 2, "%s", scopes[s]);
    }
    points_finish(store);
}

static bool count_grant(void *count, const struct grant *grant)
{
    (void)grant;
    ++*(uint32_t *)count;
    return true;
}

Test(store_points, a_snapshot_has_each_grant_of_a_resource_whose_index_list_is_too_long_to_resume)
{
    enum { LONG_LIST = 65537 };
    struct store *store = fixture_store(NULL);
    struct store_scope_cursor cursor = {0};
    uint32_t count = 0;
    points_activate_on(store, 1, "db/a");
    points_activate_on(store, 2, "db/z");
    points_activate_on(store, 3, "web/a");
    for (uint32_t i = 0; i < LONG_LIST; i++)
        points_activate(store, 4 + i);
    while (store_list_scope(store, slice_str(SCOPE), &(struct store_filter){0}, &cursor, 1000, count_grant, &count))
        continue;
    expect_eq(count, LONG_LIST + 2);
    store_free(store);
}

Test(store_points, the_same_instance_again_changes_nothing)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct store_outcome first = fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    struct command newer = fixture_register("edge-1", 2, SCOPE);
    newer.key = fixture_key(3);
    fixture_must(store, newer, T0);
    struct command again = fixture_register("edge-1", 1, SCOPE);
    again.key = fixture_key(4);
    struct store_outcome outcome = points_apply_logged(store, again, T0 + 1, &log);
    expect_eq(log.n, 0);
    expect(outcome.repeated);
    expect_eq(outcome.revision, first.revision);
    again.register_point.lease_ms++;
    again.key = fixture_key(5);
    expect_eq(fixture_apply(store, again, T0).error.code, LAPSE_ALREADY_EXISTS);
    expect_eq(fixture_apply(store, fixture_register("edge-2", 1, SCOPE), T0).error.code, LAPSE_ALREADY_EXISTS);
    expect_eq(fixture_apply(store, fixture_register("edge-1", 1, "*"), T0).error.code, LAPSE_ALREADY_EXISTS);
    points_finish(store);
}

Test(store_points, a_request_key_cannot_be_reused_with_another_scope)
{
    struct store *store = fixture_store(NULL);
    struct command bind = points_bind("user:ep", ROLE_ENFORCER, "db/*");
    bind.key = fixture_key(1);
    fixture_must(store, bind, T0);
    expect(fixture_must(store, bind, T0).repeated);
    bind.set_roles.scope = slice_str("web/*");
    expect_eq(fixture_apply(store, bind, T0).error.code, LAPSE_ALREADY_EXISTS);
    points_finish(store);
}

Test(store_points, an_id_belongs_to_its_registrant_while_that_principal_is_an_enforcer)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, points_bind("user:ep2", ROLE_ENFORCER, ""), T0);
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    struct command other = fixture_register("edge-1", 2, SCOPE);
    other.principal = slice_str("user:ep2");
    expect_eq(fixture_apply(store, other, T0).error.code, LAPSE_PERMISSION_DENIED);
    fixture_must(store, points_end(1, POINT_END_LEFT), T0);
    expect_eq(fixture_apply(store, other, T0).error.code, LAPSE_PERMISSION_DENIED);
    fixture_must(store, points_bind("user:ep", 0, ""), T0);
    fixture_must(store, other, T0);
    points_finish(store);
}

Test(store_points, only_four_instances_of_an_id_may_wait_for_their_end)
{
    struct store *store = fixture_store(NULL);
    for (uint64_t i = 1; i <= LIMIT_POINT_INSTANCES; i++)
        fixture_must(store, fixture_register("edge-1", i, SCOPE), T0);
    expect_eq(fixture_apply(store, fixture_register("edge-1", 9, SCOPE), T0).error.code, LAPSE_RESOURCE_EXHAUSTED);
    fixture_must(store, points_end(1, POINT_END_FENCED), T0);
    fixture_must(store, fixture_register("edge-1", 9, SCOPE), T0);
    points_finish(store);
}

Test(store_points, only_an_enforcer_registers_and_only_what_it_may_guard)
{
    struct store *store = fixture_store(NULL);
    struct command command = fixture_register("edge-1", 1, "db/prod/*");
    command.principal = slice_str("user:app1");
    expect_eq(fixture_apply(store, command, T0).error.code, LAPSE_PERMISSION_DENIED);
    fixture_must(store, points_bind("user:ep", ROLE_ENFORCER, "db/prod/*"), T0);
    expect_eq(fixture_apply(store, fixture_register("edge-1", 1, "db/*"), T0).error.code, LAPSE_PERMISSION_DENIED);
    expect_eq(fixture_apply(store, fixture_register("edge-1", 1, "db/prod/* web"), T0).error.code,
              LAPSE_PERMISSION_DENIED);
    fixture_must(store, fixture_register("edge-1", 1, "db/prod/a db/prod/b/*"), T0);
    points_finish(store);
}

Test(store_points, what_an_enforcer_may_guard_is_the_union_of_its_bindings)
{
    struct store *store = fixture_store(NULL);
    struct slice ep1 = slice_str("user:e1"), ep2 = slice_str("user:e2"), app = slice_str("user:app1");
    fixture_must(store, points_bind("user:e*", ROLE_ENFORCER, "db/*"), T0);
    fixture_must(store, points_bind("user:e1", ROLE_ENFORCER | ROLE_AUDITOR, "web"), T0);
    fixture_must(store, points_bind("user:*", ROLE_ENFORCER, "mail"), T0);
    fixture_must(store, points_bind("user:ep", ROLE_ENFORCER, ""), T0);
    expect(store_may_guard(store, ep1, slice_str("db/x web")));
    expect(store_may_guard(store, ep2, slice_str("db/x")));
    expect(store_may_guard(store, ep1, slice_str("db/x mail web")), "each prefix counts, not the longest only");
    expect_not(store_may_guard(store, ep2, slice_str("db/x web")));
    expect_not(store_may_guard(store, ep2, slice_str("*")));
    expect_not(store_may_guard(store, ep2, slice_str("")));
    expect(store_may_guard(store, slice_str("user:ep"), slice_str("*")), "a binding without a scope lets all");
    expect(store_guards(store, ep2, slice_str("*")));
    expect(store_guards(store, ep2, slice_str("db/x/*")));
    expect_not(store_guards(store, ep2, slice_str("web")));
    expect_not(store_guards(store, app, slice_str("db/x")));
    expect(store_guards(store, app, slice_str("mail")));
    struct role_binding binding;
    bool seen = false;
    for (uint32_t i = 0; store_role_at(store, i, &binding); i++)
        seen = seen ||
               (slice_equal(binding.member, slice_str("user:e*")) && slice_equal(binding.scope, slice_str("db/*")));
    expect(seen);
    points_finish(store);
}

Test(store_points, a_scoped_enforcer_uses_only_grants_that_it_guards)
{
    struct store *store = fixture_store(NULL);
    points_activate(store, 1);
    fixture_must(store, points_bind("user:ep", ROLE_ENFORCER, "web/*"), T0);
    expect_eq(fixture_apply(store, fixture_about(COMMAND_USE, 1, "user:ep"), T0).error.code, LAPSE_PERMISSION_DENIED);
    fixture_must(store, points_bind("user:ep", ROLE_ENFORCER, "db/prod/*"), T0);
    fixture_must(store, fixture_about(COMMAND_USE, 1, "user:ep"), T0);
    points_finish(store);
}

/* --- sessions ----------------------------------------------------------------------------------------------------- */

Test(store_points, G9_a_session_is_recorded_after_the_store_has_removed_its_grant)
{
    struct store *store = fixture_store(&(struct store_options){.ended_retention_ms = 1000});
    struct command point = fixture_register("edge-1", 1, SCOPE);
    struct command start = points_session(COMMAND_REPORT_SESSION_START, 5, 1, 1);
    points_activate(store, 1);
    (void)points_revoke(store, 1);
    fixture_must(store, fixture_advance(100), T0 + 2000);
    expect_eq(fixture_state(store, 1), 0);
    fixture_must(store, point, T0 + 2000);
    expect_eq(fixture_apply(store, start, T0 + 2000).n_events, 1);
    expect_eq(fixture_apply(store, points_session(COMMAND_REPORT_SESSION_END, 6, 1, 1), T0 + 2000).n_events, 1);
    start.report_session_start.session = fixture_random_id(7);
    start.report_session_start.grant = grant_id_make(T0 + 2000, (const uint8_t[10]){1});
    expect_eq(fixture_apply(store, start, T0 + 2000).n_events, 1, "the time in a grant's ID may be ahead");
    points_finish(store);
}

/* A point that was disconnected reports the end of a session later. */
Test(store_points, the_reported_session_end_time_is_accepted_within_bounds)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    points_activate(store, 1);
    points_apply_logged(store, points_session(COMMAND_REPORT_SESSION_START, 5, 1, 1), T0 + 10, &log);
    points_apply_logged(store, points_session(COMMAND_REPORT_SESSION_START, 6, 1, 1), T0 + 10, &log);
    points_apply_logged(store, points_session(COMMAND_REPORT_SESSION_START, 7, 1, 1), T0 + 10, &log);
    struct command end = points_session(COMMAND_REPORT_SESSION_END, 5, 1, 0);
    end.report_session_end.ended_ms = T0 + 50;
    points_apply_logged(store, end, T0 + 100, &log);
    expect_eq(log.session_ended_ms, T0 + 50);
    end.report_session_end.session = fixture_random_id(6);
    end.report_session_end.ended_ms = T0 + 5;
    points_apply_logged(store, end, T0 + 100, &log);
    expect_eq(log.session_ended_ms, T0 + 10, "not before it began");
    end.report_session_end.session = fixture_random_id(7);
    end.report_session_end.ended_ms = T0 + 900;
    points_apply_logged(store, end, T0 + 100, &log);
    expect_eq(log.session_ended_ms, T0 + 100, "not in the future");
    points_finish(store);
}

Test(store_points, a_session_begins_and_ends)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct session seen;
    struct point point;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    points_activate(store, 1);
    points_apply_logged(store, points_session(COMMAND_REPORT_SESSION_START, 5, 1, 1), T0 + 1, &log);
    expect_eq(log.types[0], STORE_EVENT_SESSION_STARTED);
    expect(store_session_get(store, fixture_random_id(5), &seen));
    expect(slice_equal(seen.point, slice_str("edge-1")));
    expect(slice_equal(seen.description, slice_str("sshd pts/3")));
    expect_eq(seen.started_ms, T0 + 1);
    points_apply_logged(store, points_session(COMMAND_REPORT_SESSION_START, 5, 1, 1), T0 + 2, &log);
    expect_eq(log.n, 0, "told again");
    expect(store_point_get(store, fixture_random_id(1), &point) && point.sessions == 1);
    points_apply_logged(store, points_session(COMMAND_REPORT_SESSION_END, 5, 1, 0), T0 + 3, &log);
    expect_eq(log.types[0], STORE_EVENT_SESSION_ENDED);
    expect_eq(log.session_ended_ms, T0 + 3);
    expect_not(store_session_get(store, fixture_random_id(5), &seen));
    expect_eq(fixture_apply(store, points_session(COMMAND_REPORT_SESSION_END, 5, 1, 0), T0 + 3).error.code,
              LAPSE_NOT_FOUND);
    points_finish(store);
}

static bool count_session(void *arg, const struct session *session)
{
    uint32_t *n = arg;
    *n += !random_id_is_zero(&session->id);
    return true;
}

Test(store_points, sessions_are_listed_in_the_same_order_from_any_cursor)
{
    struct store *store = fixture_store(NULL);
    struct session_cursor place = {0};
    uint32_t n = 0;
    points_activate(store, 1);
    for (uint64_t point = 1; point <= 3; point++)
        fixture_must(store, fixture_register(point == 1 ? "b" : point == 2 ? "a" : "c", point, SCOPE), T0);
    for (uint64_t i = 0; i < 2000; i++) /* In shuffled order, and none at the second point. */
        fixture_must(store, points_session(COMMAND_REPORT_SESSION_START, 1 + i * 7919 % 2000, i % 4 == 0 ? 1 : 3, 1),
                     T0);
    struct buf bytes = fixture_snapshot(store, 1000);
    struct store *restored = fixture_restore(buf_slice(&bytes), 1000, NULL, NULL);
    for (uint32_t page = 0; store_session_list(page % 2 == 0 ? store : restored, &place, 300, count_session, &n);
         page++)
        expect(page < 10);
    expect_eq(n, 2000);
    buf_free(&bytes);
    store_free(restored);
    points_finish(store);
}

static struct command end_one(const char *who, uint64_t session)
{
    return (struct command){
        .type = COMMAND_TERMINATE_SESSION,
        .principal = slice_str(who),
        .terminate_session = {.session = fixture_random_id(session), .reason = slice_str("a restart at noon")}};
}

Test(store_points, terminating_a_session_notifies_its_point_and_keeps_the_grant)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct session seen;
    struct grant grant;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    points_activate(store, 1);
    fixture_must(store, points_session(COMMAND_REPORT_SESSION_START, 5, 1, 1), T0 + 1);
    expect_eq(fixture_apply(store, end_one("user:app1", 5), T0 + 2).error.code, LAPSE_PERMISSION_DENIED);
    expect_eq(fixture_apply(store, end_one("user:ops", 6), T0 + 2).error.code, LAPSE_NOT_FOUND);
    expect(store_get(store, fixture_id(1), &grant));
    char subject[LIMIT_PRINCIPAL + 1];
    expect(slice_to_cstr(grant.subject, subject, sizeof subject));
    const char *const may[] = {"user:ops", subject};
    for (size_t i = 0; i < ARRAY_LEN(may); i++) {
        points_apply_logged(store, end_one(may[i], 5), T0 + 3, &log);
        expect(log.n == 1 && log.types[0] == STORE_EVENT_SESSION_ENDING);
        expect(store_session_get(store, fixture_random_id(5), &seen),
               "the session is open until its point reports its end");
    }
    expect(store_get(store, fixture_id(1), &grant) && grant.state == GRANT_ACTIVE);
    points_finish(store);
}

Test(store_points, a_moved_session_is_recorded_under_both_grants)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct session seen;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    points_activate(store, 1);
    points_activate(store, 2);
    points_apply_logged(store, points_session(COMMAND_REPORT_SESSION_START, 5, 1, 1), T0 + 1, &log);
    struct command moves = points_session(COMMAND_REPORT_SESSION_START, 5, 1, 2);
    moves.report_session_start.started_ms = T0 + 20; /* Reported late, after a disconnect. */
    points_apply_logged(store, moves, T0 + 50, &log);
    expect_eq(log.n, 2);
    expect_eq(log.types[0], STORE_EVENT_SESSION_ENDED);
    expect_eq(log.types[1], STORE_EVENT_SESSION_STARTED);
    expect_eq(grant_id_compare(log.other_grants[0], fixture_id(2)), 0,
              "the event names the grant to which the session moved");
    expect_eq(grant_id_compare(log.other_grants[1], fixture_id(1)), 0, "where it came from");
    expect(store_session_get(store, fixture_random_id(5), &seen));
    expect_eq(grant_id_compare(seen.grant, fixture_id(2)), 0);
    expect_eq(seen.started_ms, T0 + 20);
    points_apply_logged(store, moves, T0 + 60, &log);
    expect_eq(log.n, 0, "told again");
    (void)points_revoke(store, 1);
    points_apply_logged(store, points_session(COMMAND_REPORT_SESSION_START, 5, 1, 1), T0 + 70, &log);
    expect_eq(log.n, 2, "the report may arrive after the grant has ended");
    points_finish(store);
}

Test(store_points, a_session_needs_its_point_and_a_grant_in_scope_that_was_active)
{
    struct store *store = fixture_store(NULL);
    struct command command = points_session(COMMAND_REPORT_SESSION_START, 5, 1, 1);
    expect_eq(fixture_apply(store, command, T0).error.code, LAPSE_ABORTED, "no such instance");
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    fixture_must(store, fixture_register("edge-2", 2, SCOPE), T0);
    expect_eq(fixture_apply(store, points_session(COMMAND_REPORT_SESSION_START, 4, 1, 9), T0).error.code, LAPSE_OK,
              "the grant may have been removed");
    fixture_must(store, fixture_request(1), T0);
    expect_eq(fixture_apply(store, command, T0).error.code, LAPSE_FAILED_PRECONDITION, "pending");
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
    fixture_must(store, points_session(COMMAND_REPORT_SESSION_START, 6, 1, 1), T0 + 60000); /* The grant has expired. */
    points_activate_on(store, 2, "web");
    points_activate(store, 3);
    expect_eq(fixture_apply(store, points_session(COMMAND_REPORT_SESSION_START, 5, 1, 2), T0).error.code,
              LAPSE_PERMISSION_DENIED);
    fixture_must(store, points_bind("user:ep2", ROLE_ENFORCER, ""), T0);
    command = points_session(COMMAND_REPORT_SESSION_START, 5, 1, 3);
    command.principal = slice_str("user:ep2");
    expect_eq(fixture_apply(store, command, T0).error.code, LAPSE_PERMISSION_DENIED, "another's instance");
    command.principal = slice_str("user:ep");
    fixture_must(store, command, T0);
    command.report_session_start.description = slice_str("another");
    expect_eq(fixture_apply(store, command, T0).error.code, LAPSE_ALREADY_EXISTS);
    expect_eq(fixture_apply(store, points_session(COMMAND_REPORT_SESSION_END, 5, 2, 0), T0).error.code, LAPSE_NOT_FOUND,
              "only the point that began it ends it");
    points_finish(store);
}

Test(store_points, sessions_are_dropped_with_their_point_without_an_event)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct session seen;
    struct store_counts counts;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    fixture_must(store, fixture_register("edge-2", 2, SCOPE), T0);
    points_activate(store, 1);
    for (uint64_t i = 1; i <= 300; i++)
        fixture_must(store, points_session(COMMAND_REPORT_SESSION_START, i, 1 + i % 2, 1), T0);
    fixture_must(store, points_session(COMMAND_REPORT_SESSION_END, 150, 1, 0), T0);
    /* Revoke a grant, so that a barrier retains a record of the point. */
    points_activate(store, 2);
    uint64_t id = points_revoke(store, 2);
    points_apply_logged(store, points_end(1, POINT_END_LEASE_EXPIRED), T0, &log);
    expect_eq(log.n, 1);
    expect_eq(points_barrier(store, id).lease_expired, 1);
    expect_eq(log.point.sessions, 149);
    expect_not(store_session_get(store, fixture_random_id(2), &seen));
    expect(store_session_get(store, fixture_random_id(3), &seen));
    store_counts(store, &counts);
    expect_eq(counts.sessions, 150);
    points_finish(store);
}

/* --- limits ------------------------------------------------------------------------------------------------------- */

Test(store_points, a_principal_has_a_share_of_the_points)
{
    struct store *store = points_store(LIMIT_POINTS_PER_PRINCIPAL);
    expect_eq(fixture_share_percent(store, STORE_SHARE_POINTS, "user:e0"), 100);
    struct command command = fixture_register("one-more", 1, SCOPE);
    command.principal = slice_str("user:e0");
    expect_eq(fixture_apply(store, command, T0).error.code, LAPSE_RESOURCE_EXHAUSTED);
    command.principal = slice_str("user:e1");
    fixture_must(store, command, T0);
    store_free(store);
}

/* Begins a session at instance `point`, whose principal is "user:ePOINT". */
static struct store_outcome begin_at(struct store *store, uint64_t point, uint64_t session)
{
    char principal[32];
    struct command command = points_session(COMMAND_REPORT_SESSION_START, point << 32 | session, point, 1);
    (void)snprintf(principal, sizeof principal, "user:e%u", (unsigned)point);
    command.principal = slice_str(principal);
    return fixture_apply(store, command, T0 + 1);
}

/* Each point is limited to its share of the sessions, and all points to the global limit. Each principal gets half of
 * the remaining slots, so 20 principals are needed to fill the store. */
Test(store_points, G8_bounded_sessions_are_refused_beyond_their_limits)
{
    struct store *store = fixture_store(NULL);
    const uint64_t points = 21;
    struct store_counts counts;
    struct store_outcome outcome;
    fixture_must(store, points_bind("user:e*", ROLE_ENFORCER, ""), T0);
    points_activate(store, 1);
    for (uint64_t p = 1; p <= points; p++) {
        char id[32], principal[32];
        uint64_t n = 0;
        (void)snprintf(id, sizeof id, "edge-%u", (unsigned)p);
        (void)snprintf(principal, sizeof principal, "user:e%u", (unsigned)p);
        struct command command = fixture_register(id, p, SCOPE);
        command.principal = slice_str(principal);
        fixture_must(store, command, T0 + 1);
        while ((outcome = begin_at(store, p, n)).error.code == LAPSE_OK)
            n++;
        expect_eq(outcome.error.code, LAPSE_RESOURCE_EXHAUSTED, "%s", outcome.error.message);
        if (p == 1)
            expect(n == LIMIT_SESSIONS_PER_POINT &&
                   strstr(outcome.error.message, "this enforcement point has reached"));
        if (p == 1)
            expect_eq(fixture_share_percent(store, STORE_SHARE_POINT_SESSIONS, id), 100);
        if (strstr(outcome.error.message, "reached their quota") != NULL && n > 1)
            expect_eq(fixture_share_percent(store, STORE_SHARE_SESSIONS, principal), 100);
        if (p == points)
            expect(n == 0 && strstr(outcome.error.message, "the cluster has reached the limit"),
                   "another point has none either");
    }
    struct command end = points_session(COMMAND_REPORT_SESSION_END, 1ull << 32, 1, 0);
    end.principal = slice_str("user:e1");
    fixture_must(store, end, T0 + 1);
    expect_eq(begin_at(store, points, 0).error.code, LAPSE_OK);
    store_counts(store, &counts);
    expect_eq(counts.sessions, LIMIT_SESSIONS);
    points_finish(store);
}

/* --- snapshots ---------------------------------------------------------------------------------------------------- */

/* Returns a store with points, barriers and sessions in each of their states. */
static struct store *store_of_everything(void)
{
    struct store *store = fixture_store(NULL);
    uint64_t ids[5];
    fixture_must(store, points_bind("user:ep", ROLE_ENFORCER, "db/* web/*"), T0);
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    fixture_must(store, fixture_register("edge-1", 2, SCOPE), T0);
    fixture_must(store, fixture_register("edge-2", 3, "db/prod/orders web/*"), T0);
    fixture_must(store, fixture_register("edge-3", 4, SCOPE), T0);
    /* Register two points whose revisions differ in one bit, and one of which is in no barrier. A bit flip can then
     * attribute one point's receipt to the other point. */
    while (store_revision(store) % 2 == 0)
        fixture_must(store, points_bind("user:x", ROLE_AUDITOR, ""), T0);
    fixture_must(store, fixture_register("edge-4", 5, SCOPE), T0);
    fixture_must(store, fixture_register("edge-5", 8, "web/*"), T0);
    for (uint64_t i = 0; i < 4; i++)
        points_activate(store, i + 1);
    points_activate_on(store, 5, "other");
    fixture_must(store, points_session(COMMAND_REPORT_SESSION_START, 7, 2, 4), T0);
    fixture_must(store, points_session(COMMAND_REPORT_SESSION_START, 6, 3, 4), T0);
    for (uint64_t i = 0; i < 3; i++)
        ids[i] = points_revoke(store, i + 1);
    ids[3] = points_revoke(store, 5);
    for (uint64_t i = 1; i <= 4; i++)
        fixture_must(store, fixture_receipt(ids[1], i, i == 2 ? RECEIPT_FAILED : RECEIPT_ENFORCED, T0 + 2), T0 + 2);
    fixture_must(store, points_end(4, POINT_END_LEASE_EXPIRED), T0 + 3);
    fixture_must(store, fixture_receipt(ids[2], 3, RECEIPT_ENFORCED, T0 + 3), T0 + 3);
    return store;
}

Test(store_points, any_damaged_byte_of_a_snapshot_is_detected)
{
    struct store *store = store_of_everything();
    struct buf bytes = fixture_snapshot(store, 100000);
    for (size_t i = 0; i < bytes.len; i++)
        for (int bit = 0; bit < 8; bit++) {
            struct lapse_error error = {0};
            bytes.data[i] ^= (uint8_t)(1 << bit);
            struct store *restored = fixture_restore(buf_slice(&bytes), 1 << 20, NULL, &error);
            expect_null(restored, "byte %zu bit %d", i, bit);
            bytes.data[i] ^= (uint8_t)(1 << bit);
        }
    buf_free(&bytes);
    points_finish(store);
}

static struct buf read_view(struct store_view *view)
{
    struct buf bytes;
    bool done = false;
    buf_init(&bytes, 1u << 24);
    while (!done) {
        lapse_result result = store_view_read(view, 300, &bytes, &done);
        expect(lapse_is_ok(result));
    }
    return bytes;
}

Test(store_points, a_view_keeps_points_and_receipts_unchanged)
{
    struct store *store = store_of_everything();
    struct buf before = fixture_snapshot(store, 100000);
    for (int round = 0; round < 3; round++) {
        struct barrier open;
        struct store_view *view = store_freeze(store);
        uint64_t base = 100 + (uint64_t)round * 10;
        fixture_must(store, fixture_register("edge-9", base, SCOPE), T0 + 4);
        points_activate(store, base);
        uint64_t id = points_revoke(store, base);
        fixture_must(store, points_session(COMMAND_REPORT_SESSION_START, base, base, 4), T0 + 4);
        for (uint64_t after = 0; store_barrier_next_open(store, after, &open); after = open.id)
            fixture_must(store, fixture_receipt(open.id, 2, RECEIPT_FAILED, T0 + 5), T0 + 5);
        fixture_must(store, points_end(base, POINT_END_LEFT), T0 + 6);
        expect_eq(points_barrier(store, id).left, 1);
        struct buf seen = read_view(view);
        store_view_free(view);
        expect(slice_equal(buf_slice(&before), buf_slice(&seen)), "round %d", round);
        buf_free(&seen);
        buf_free(&before);
        before = fixture_snapshot(store, 100000);
    }
    buf_free(&before);
    points_finish(store);
}

static void *read_on_thread(void *arg)
{
    static struct buf bytes;
    bytes = read_view(arg);
    return &bytes;
}

/* With a thread sanitizer, this also shows that the owner and the reader have no data race. */
Test(store_points, a_view_of_points_is_read_on_another_thread_while_the_owner_applies)
{
    struct store *store = store_of_everything();
    for (uint64_t i = 100; i < 400; i++) {
        points_activate(store, i);
        fixture_must(store, points_session(COMMAND_REPORT_SESSION_START, i, 2, i), T0 + 4);
        if (i % 2 == 0)
            points_revoke(store, i);
    }
    struct buf before = fixture_snapshot(store, 100000);
    struct store_view *view = store_freeze(store);
    pthread_t reader;
    void *seen = NULL;
    expect_eq(pthread_create(&reader, NULL, read_on_thread, view), 0);
    for (uint64_t i = 100; i < 400; i++) {
        struct barrier open;
        fixture_must(store, fixture_register("edge-9", i, SCOPE), T0 + 4);
        if (store_barrier_next_open(store, 0, &open))
            for (uint64_t instance = 1; instance < 6; instance++)
                fixture_must(store, fixture_receipt(open.id, instance, RECEIPT_ENFORCED, T0 + 5), T0 + 5);
        if (i % 2 == 1)
            points_revoke(store, i);
        fixture_must(store, points_session(COMMAND_REPORT_SESSION_END, i, 2, 0), T0 + 5);
        fixture_must(store, points_end(i, POINT_END_LEFT), T0 + 5);
    }
    expect_eq(pthread_join(reader, &seen), 0);
    struct buf *bytes = seen;
    expect(slice_equal(buf_slice(&before), buf_slice(bytes)));
    store_view_free(view);
    buf_free(bytes);
    buf_free(&before);
    points_finish(store);
}
