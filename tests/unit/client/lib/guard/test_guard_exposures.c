/* Tests what a guard reports about sessions whose termination is unverified, when it confirms a revocation, and when a
 * scan for leftover sessions counts as evidence. The rules E1 to E10 are in docs/design/exposures.md. */
#include "base/clock.h"
#include "client/lib/guard/guard_thread.h"
#include "client/lib/guard/limits.h"
#include "client/lib/guard/sessions/guard_shared.h"
#include "client/lib/guard/stream/guard_loop.h"
#include "proto/command/exposure_reasons.h"
#include "proto/command/levels.h"
#include "tests/unit/client/lib/guard_fixture.h"

static const struct lapse_guard_session_result failed = {.failure = "kill: not permitted"};
static const struct lapse_guard_session_result asked = {.tool_call_outcome = LAPSE_TOOL_CALL_CANCEL_REQUESTED};

/* Returns once the guard has handled all that the node has sent, and the node has received the guard's reaction. It
 * sends two events in sequence, and each acknowledgement needs one iteration of the guard's loop. */
static struct fake_messages wait_until_synchronized(struct fixture *f)
{
    for (int i = 0; i < 2; i++) {
        const uint64_t revision = fake_edge_notify(f->edge, LAPSE_EVENT_ROLES_CHANGED);
        WAIT_FOR(f->edge, f->edge->messages.received >= revision);
    }
    pthread_mutex_lock(&f->edge->lock);
    const struct fake_messages messages = f->edge->messages;
    pthread_mutex_unlock(&f->edge->lock);
    return messages;
}

/* Opens a guard, and waits until the exposure report that follows its snapshot is committed. On return, the guard's
 * first scan for leftover sessions is still running. */
static void begin_point(struct fixture *f, uint32_t terminate_timeout_ms)
{
    prepare(f);
    f->options.termination = LAPSE_TERMINATION_WHILE_RUNNING;
    f->options.lease_ms = f->edge->ttl_ms = 60000;
    f->options.terminate_timeout_ms = terminate_timeout_ms;
    open_guard(f);
    ready(f);
    WAIT_FOR(f->edge, f->edge->messages.n_reports == 1);
    (void)wait_until_synchronized(f);
}

static struct lapse_guard_session *enter_at(struct fixture *f, const char *resource)
{
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session = begin_session(f, resource, "read", &decision);
    expect_not_null(session, "%s", decision.verdict);
    return session;
}

static struct lapse_guard_session *start_session(struct fixture *f)
{
    return enter_at(f, "db/prod/orders");
}

/* Activates grant 2, which allows everything under db/test. */
static void add_grant(struct fixture *f)
{
    wait_revision(
        f, fake_edge_put(f->edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .resource = "db/test/*"}));
}

static struct lapse_guard_session *enter_table(struct fixture *f, uint32_t number)
{
    char resource[32];
    (void)snprintf(resource, sizeof resource, "db/test/t%u", number);
    return enter_at(f, resource);
}

/* Starts a session of grant 1 with its own presenter, so that it cannot be aggregated with another session. */
static struct lapse_guard_session *enter_as(struct fixture *f, uint32_t number)
{
    char presenter[48];
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    (void)snprintf(presenter, sizeof presenter, "spiffe://example.org/client%u", number);
    const struct lapse_guard_session_options options = {.query = {.subject = "user:dev1@example.com",
                                                                  .resource = "db/prod/orders",
                                                                  .action = "read",
                                                                  .spiffe_id = presenter},
                                                        .data = &f->seen};
    expect(lapse_is_ok(lapse_guard_session_begin(f->guard, &options, &decision, &session, NULL)));
    expect_not_null(session, "%s", decision.verdict);
    return session;
}

static const uint8_t token[32] = {1};

static void add_token_grant(struct fixture *f)
{
    wait_revision(
        f, fake_edge_put(f->edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .token_sha256 = token}));
}

static struct lapse_guard_session *enter_identified(struct fixture *f, const char *resource)
{
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    const struct lapse_guard_session_options options = {
        .query = {.resource = resource, .token_sha256 = {token, sizeof token}, .identity_only = true},
        .data = &f->seen};
    expect(lapse_is_ok(lapse_guard_session_begin(f->guard, &options, &decision, &session, NULL)));
    expect_not_null(session, "%s", decision.verdict);
    return session;
}

static uint64_t revoke_grant(struct fixture *f, uint32_t number)
{
    const uint64_t revision = fake_edge_put(f->edge, &(struct fake_grant){.number = number, .state = GRANT_REVOKED});
    WAIT_FOR(f->edge, f->edge->messages.received >= revision);
    return revision;
}

static void wait_confirmed(struct fixture *f, uint64_t revision)
{
    WAIT_FOR(f->edge, f->edge->messages.enforced >= revision);
}

/* Ends the guard's registration as an expired lease does, and waits until the guard has registered again and makes
 * access decisions. */
static void end_instance(struct fixture *f)
{
    const uint64_t registrations = status_of(f).registrations;
    fake_edge_end(f->edge, GUARD_END_LEASE_EXPIRED, LAPSE_ABORTED);
    WAIT_UNTIL(status_of(f).registrations > registrations);
    ready(f);
}

/* Closes the guard and returns how many milliseconds that took. */
static int64_t close_guard(struct fixture *f)
{
    const int64_t start_ms = clock_boot_ms();
    lapse_guard_close(f->guard);
    f->guard = NULL;
    WAIT_FOR(f->edge, true);
    return clock_boot_ms() - start_ms;
}

/* --- The set and the confirmation (E1, E2) ------------------------------------------------------------------------ */

Test(guard_exposures, a_revocation_whose_sessions_are_terminated_needs_no_report)
{
    struct fixture f;
    begin_point(&f, 60000);
    SET(&f.seen, ends_at_once, true);
    (void)start_session(&f);
    wait_confirmed(&f, revoke_grant(&f, 1));
    expect_eq(wait_until_synchronized(&f).n_reports, 1);
    end(&f);
}

Test(guard_exposures, G5_a_revocation_is_not_confirmed_before_the_set_is_committed)
{
    struct fixture f;
    begin_point(&f, 50);
    struct lapse_guard_session *session = start_session(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 1);
    SET(f.edge, holds_reports, true);
    const uint64_t revision = revoke_grant(&f, 1);
    WAIT_FOR(f.edge, f.edge->messages.n_reports == 2);
    const struct fake_messages messages = wait_until_synchronized(&f);
    expect_lt(messages.enforced, revision);
    expect_eq(messages.n_reports, 2, "one report is in flight at a time");
    expect_str_eq(messages.report.grant, fake_edge_id(1));
    expect_str_eq(messages.report.resource, "db/prod/orders");
    expect_str_eq(messages.report.description, "sshd pts/3");
    expect_str_eq(messages.report.reason, "the session was not terminated in time");
    SET(f.edge, holds_reports, false);
    fake_edge_result(f.edge, EXPOSURE_REPORT_ID, LAPSE_OK, false);
    wait_confirmed(&f, revision);
    lapse_guard_session_close(session, NULL);
    WAIT_FOR(f.edge, f.edge->messages.report.n_sessions == 0);
    expect_gt(f.edge->messages.report.version, messages.report.version);
    end(&f);
}

Test(guard_exposures, G5_the_result_of_an_older_set_confirms_nothing_about_a_newer_one)
{
    struct fixture f;
    begin_point(&f, 60000);
    add_grant(&f);
    struct lapse_guard_session *first = start_session(&f), *second = enter_table(&f, 1);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 2);
    SET(f.edge, holds_reports, true);
    const uint64_t older = revoke_grant(&f, 1);
    lapse_guard_session_failed(first, "first");
    WAIT_FOR(f.edge, f.edge->messages.n_reports == 2);
    const uint64_t newer = revoke_grant(&f, 2);
    lapse_guard_session_failed(second, "second");
    fake_edge_result(f.edge, EXPOSURE_REPORT_ID, LAPSE_OK, false);
    WAIT_FOR(f.edge, f.edge->messages.report.n_sessions == 2);
    expect_eq(wait_until_synchronized(&f).enforced, older);
    fake_edge_result(f.edge, EXPOSURE_REPORT_ID, LAPSE_OK, false);
    wait_confirmed(&f, newer);
    end(&f);
}

Test(guard_exposures, G5_a_failed_session_does_not_confirm_for_one_that_is_still_closing)
{
    struct fixture f;
    begin_point(&f, 60000);
    struct lapse_guard_session *first = start_session(&f), *second = start_session(&f);
    const uint64_t revision = revoke_grant(&f, 1);
    lapse_guard_session_close(first, &asked);
    WAIT_FOR(f.edge, f.edge->messages.n_abandoned == 1);
    const struct fake_messages messages = wait_until_synchronized(&f);
    expect(messages.enforced < revision && messages.report.revision < revision);
    lapse_guard_session_close(second, NULL);
    wait_confirmed(&f, revision);
    end(&f);
}

Test(guard_exposures, G5_a_report_is_retried_after_an_error_and_on_the_next_stream)
{
    struct fixture f;
    begin_point(&f, 60000);
    struct lapse_guard_session *session = start_session(&f);
    const uint64_t revision = revoke_grant(&f, 1);
    SET(f.edge, refuses_reports, LAPSE_UNAVAILABLE);
    const int64_t start_ms = clock_boot_ms();
    lapse_guard_session_close(session, &failed);
    WAIT_FOR(f.edge, f.edge->messages.n_reports >= 4);
    expect_geq(clock_boot_ms() - start_ms, 190, "the guard pauses between attempts");
    SET(f.edge, holds_reports, true);
    const uint32_t n_reports = wait_until_synchronized(&f).n_reports;
    fake_edge_disconnect(f.node);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations == 2 && f.edge->messages.n_reports > n_reports);
    const struct fake_messages messages = wait_until_synchronized(&f);
    expect(messages.enforced < revision && messages.report.version == 2);
    expect_str_eq(messages.report.reason, failed.failure);
    SET(f.edge, refuses_reports, LAPSE_OK);
    SET(f.edge, holds_reports, false);
    fake_edge_disconnect(f.node);
    wait_confirmed(&f, revision);
    end(&f);
}

Test(guard_exposures, a_committed_set_is_sent_again_only_if_it_changes)
{
    struct fixture f;
    begin_point(&f, 60000);
    struct lapse_guard_session *session = start_session(&f);
    lapse_guard_session_failed(session, "the session is still allowed");
    const uint64_t locked = fake_edge_lock(f.edge, LOCK_RESOURCE, "db/prod/orders");
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    lapse_guard_session_failed(session, "timeout");
    wait_confirmed(&f, locked);
    lapse_guard_session_failed(session, "timeout");
    wait_confirmed(&f, revoke_grant(&f, 1));
    expect_eq(wait_until_synchronized(&f).n_reports, 2);
    lapse_guard_session_failed(session, "connection refused");
    WAIT_FOR(f.edge, f.edge->messages.n_reports == 3);
    expect_str_eq(f.edge->messages.report.reason, "connection refused");
    end(&f);
}

Test(guard_exposures, an_unconfirmed_revocation_gets_a_report_once_its_sessions_have_settled)
{
    struct fixture f;
    begin_point(&f, 60000);
    struct lapse_guard_session *session = start_session(&f);
    (void)revoke_grant(&f, 1);
    const uint64_t opened = fake_edge_notify(f.edge, LAPSE_EVENT_EXPOSURE_OPENED);
    expect_eq(wait_until_synchronized(&f).n_reports, 1);
    lapse_guard_session_close(session, NULL);
    WAIT_FOR(f.edge, f.edge->messages.report.revision >= opened);
    end(&f);
}

Test(guard_exposures, G8_a_set_that_is_too_large_is_truncated_until_it_fits)
{
    enum { SESSIONS = 300 };
    struct fixture f;
    struct lapse_guard_session *sessions[SESSIONS];
    begin_point(&f, 50);
    for (uint32_t i = 0; i < SESSIONS; i++)
        sessions[i] = enter_as(&f, i);
    wait_confirmed(&f, revoke_grant(&f, 1));
    expect(f.edge->messages.report.truncated);
    for (size_t i = 1; i < SESSIONS; i++)
        lapse_guard_session_close(sessions[i], NULL);
    WAIT_FOR(f.edge, f.edge->messages.report.n_sessions == 1);
    expect_not(f.edge->messages.report.truncated);
    end(&f);
}

/* The guard does not validate the resource of a query that only identifies its subject. */
Test(guard_exposures, G5_a_session_with_a_malformed_resource_does_not_invalidate_the_report)
{
    struct fixture f;
    begin_point(&f, 50);
    add_token_grant(&f);
    (void)enter_identified(&f, "db/\n");
    wait_confirmed(&f, revoke_grant(&f, 2));
    expect_str_eq(f.edge->messages.report.grant, fake_edge_id(2));
    expect_str_eq(f.edge->messages.report.resource, "");
    end(&f);
}

/* --- Aggregates (E6) ---------------------------------------------------------------------------------------------- */

enum { MANY = 300 };

/* Starts MANY sessions of grant 2, each with its own resource below db/test/DIRECTORY. */
static void enter_directory(struct fixture *f, const char *directory, struct lapse_guard_session *sessions[MANY])
{
    char resource[LIMIT_PATH];
    for (uint32_t i = 0; i < MANY; i++) {
        (void)snprintf(resource, sizeof resource, "db/test/%s/t%u", directory, i);
        sessions[i] = enter_at(f, resource);
    }
}

/* Reports a failure for each session, and returns the committed report that accounts for `revision`. */
static struct fake_report fail_sessions(struct fixture *f, struct lapse_guard_session *sessions[MANY],
                                        uint64_t revision)
{
    WAIT_FOR(f->edge, f->edge->messages.received >= revision);
    for (uint32_t i = 0; i < MANY; i++)
        lapse_guard_session_failed(sessions[i], "timeout");
    wait_confirmed(f, revision);
    return wait_until_synchronized(f).report;
}

Test(guard_exposures, G5_many_sessions_of_one_grant_share_an_entry_until_the_last_is_terminated)
{
    struct fixture f;
    struct lapse_guard_session *sessions[MANY];
    begin_point(&f, 60000);
    add_grant(&f);
    enter_directory(&f, "a", sessions);
    (void)enter_at(&f, "db/test/b/still-allowed");
    const struct fake_report report = fail_sessions(&f, sessions, fake_edge_lock(f.edge, LOCK_RESOURCE, "db/test/a/*"));
    expect(!report.truncated && report.n_sessions < MANY / 4);
    expect_str_eq(report.grant, fake_edge_id(2));
    expect_str_eq(report.resource, "db/test/a/*");
    char description[64];
    (void)snprintf(description, sizeof description, "up to %u sessions, such as sshd pts/3",
                   MANY - report.n_sessions + 1);
    expect_str_eq(report.description, description);
    for (uint32_t i = 0; i < MANY - 1; i++)
        lapse_guard_session_close(sessions[i], NULL);
    WAIT_FOR(f.edge, f.edge->messages.report.n_sessions == 1);
    expect_str_eq(wait_until_synchronized(&f).report.resource, "db/test/a/*");
    lapse_guard_session_close(sessions[MANY - 1], NULL);
    WAIT_FOR(f.edge, f.edge->messages.report.n_sessions == 0);
    end(&f);
}

/* Starts a session of grant 1 with a login whose key starts with the byte `login`. */
static struct lapse_guard_session *enter_with_login(struct fixture *f, uint8_t login)
{
    const uint8_t key[LOGIN_KEY_BYTES] = {login};
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    const struct lapse_guard_session_options options = {.query = {.subject = "user:dev1@example.com",
                                                                  .resource = "db/prod/orders",
                                                                  .action = "read",
                                                                  .key_sha256 = {key, sizeof key}},
                                                        .data = &f->seen};
    expect(lapse_is_ok(lapse_guard_session_begin(f->guard, &options, &decision, &session, NULL)));
    expect_not_null(session, "%s", decision.verdict);
    return session;
}

/* Otherwise a logout of the second login would find no exposure, and would succeed while its session is open. */
Test(guard_exposures, G5_an_aggregate_contains_only_the_sessions_of_one_login)
{
    struct fixture f;
    struct lapse_guard_session *sessions[MANY];
    char description[64];
    begin_point(&f, 60000);
    for (uint32_t i = 0; i < MANY; i++)
        sessions[i] = enter_with_login(&f, i < MANY - 1 ? 1 : 2);
    const struct fake_report both = fail_sessions(&f, sessions, revoke_grant(&f, 1));
    expect(!both.truncated && both.n_sessions < MANY / 4);
    expect_eq(both.login_key, 2);
    lapse_guard_session_close(sessions[MANY - 1], NULL);
    WAIT_FOR(f.edge, f.edge->messages.report.n_sessions < both.n_sessions);
    const struct fake_report first = wait_until_synchronized(&f).report;
    expect_eq(first.login_key, 1);
    (void)snprintf(description, sizeof description, "up to %u sessions", MANY - first.n_sessions);
    expect_str_eq(first.description, description);
    end(&f);
}

/* An operator may have attested the first aggregate, and the cluster would then ignore its further members. */
Test(guard_exposures, G5_a_session_that_loses_access_later_does_not_join_an_earlier_aggregate)
{
    struct fixture f;
    struct lapse_guard_session *sessions[MANY];
    begin_point(&f, 60000);
    add_grant(&f);
    enter_directory(&f, "a/b", sessions);
    struct lapse_guard_session *first = enter_at(&f, "db/test/a/first"), *later = enter_at(&f, "db/test/a/later");
    (void)fake_edge_lock(f.edge, LOCK_RESOURCE, "db/test/a/first");
    const uint64_t locked = fake_edge_lock(f.edge, LOCK_RESOURCE, "db/test/a/b/*");
    WAIT_FOR(f.edge, f.edge->messages.received >= locked);
    for (uint32_t i = 0; i < MANY; i++)
        lapse_guard_session_failed(sessions[i], "timeout");
    lapse_guard_session_failed(first, "timeout");
    wait_confirmed(&f, locked);
    const struct fake_report before = wait_until_synchronized(&f).report;
    expect_str_eq(before.resource, "db/test/a/*");
    const uint64_t revoked = revoke_grant(&f, 2);
    lapse_guard_session_failed(later, "timeout");
    wait_confirmed(&f, revoked);
    const struct fake_report after = wait_until_synchronized(&f).report;
    expect_eq(after.n_sessions, before.n_sessions + 1);
    expect_str_eq(after.resource, "db/test/a/later");
    end(&f);
}

Test(guard_exposures, G5_an_abandoned_member_of_an_aggregate_is_reported_as_abandoned)
{
    struct fixture f;
    struct lapse_guard_session *sessions[MANY];
    begin_point(&f, 60000);
    add_grant(&f);
    enter_directory(&f, "a", sessions);
    (void)fail_sessions(&f, sessions, revoke_grant(&f, 2));
    lapse_guard_session_close(sessions[MANY - 1], &failed);
    WAIT_FOR(f.edge, f.edge->messages.n_abandoned == 1);
    end(&f);
}

Test(guard_exposures, G8_abandoned_sessions_of_one_grant_do_not_fill_a_report)
{
    struct fixture f;
    struct lapse_guard_session *sessions[MANY];
    begin_point(&f, 60000);
    add_grant(&f);
    enter_directory(&f, "a", sessions);
    SET(f.edge, holds_reports, true);
    const uint64_t revision = revoke_grant(&f, 2);
    lapse_guard_session_close(sessions[0], &failed);
    WAIT_FOR(f.edge, f.edge->messages.n_abandoned == 1);
    for (uint32_t i = 1; i < MANY; i++)
        lapse_guard_session_close(sessions[i], &failed);
    SET(f.edge, holds_reports, false);
    fake_edge_result(f.edge, EXPOSURE_REPORT_ID, LAPSE_OK, false);
    wait_confirmed(&f, revision);
    const struct fake_messages messages = wait_until_synchronized(&f);
    expect(!messages.report.truncated && messages.n_abandoned < MANY / 4);
    expect_str_eq(messages.report.resource, "db/test/a/*");
    end(&f);
}

Test(guard_exposures, G8_a_long_path_is_reported_as_a_subtree)
{
    struct fixture f;
    char resource[LIMIT_PATH];
    begin_point(&f, 50);
    add_grant(&f);
    (void)snprintf(resource, sizeof resource, "db/test/a/%01000d/b", 0);
    (void)enter_at(&f, resource);
    wait_confirmed(&f, revoke_grant(&f, 2));
    expect_str_eq(f.edge->messages.report.resource, "db/test/a/*");
    end(&f);
}

/* --- Abandoned sessions ------------------------------------------------------------------------------------------- */

Test(guard_exposures, G5_an_abandoned_session_is_reported_when_its_access_ends)
{
    struct fixture f;
    begin_point(&f, 60000);
    lapse_guard_session_close(start_session(&f), &asked);
    wait_confirmed(&f, fake_edge_lock(f.edge, LOCK_RESOURCE, "db/prod/other"));
    expect_eq(f.edge->messages.n_abandoned, 0);
    const uint64_t locked = fake_edge_lock(f.edge, LOCK_RESOURCE, "db/prod/*");
    wait_confirmed(&f, locked);
    expect(f.edge->messages.n_abandoned == 1 && f.edge->messages.report.enforced < locked);
    wait_confirmed(&f, revoke_grant(&f, 1));
    expect_eq(wait_until_synchronized(&f).n_reports, 2, "the cluster keeps the exposure");
    expect_eq(f.seen.n_ends, 0, "the application has released the session");
    (void)close_guard(&f);
    expect_not(f.edge->messages.not_ended);
    end(&f);
}

Test(guard_exposures, G5_an_abandoned_call_is_reported_for_the_grant_of_its_twin)
{
    struct fixture f;
    begin_point(&f, 60000);
    add_grant(&f);
    struct lapse_guard_session *call = start_session(&f), *twin = enter_table(&f, 1);
    const uint64_t revision = revoke_grant(&f, 2);
    lapse_guard_session_close(call, &(struct lapse_guard_session_result){
                                        .tool_call_outcome = LAPSE_TOOL_CALL_CANCEL_REQUESTED, .companion = twin});
    wait_confirmed(&f, revision);
    expect_str_eq(f.edge->messages.report.grant, fake_edge_id(2));
    wait_confirmed(&f, revoke_grant(&f, 1));
    expect_str_eq(f.edge->messages.report.grant, fake_edge_id(1));
    end(&f);
}

Test(guard_exposures, G8_abandoned_sessions_of_an_active_grant_are_merged_and_none_is_forgotten)
{
    struct fixture f;
    begin_point(&f, 60000);
    add_grant(&f);
    for (uint32_t i = 0; i < 100; i++)
        lapse_guard_session_close(enter_table(&f, i / 2), &asked);
    expect_eq(status_of(&f).sessions, LIMIT_GUARD_ABANDONED_PER_GRANT + 1);
    wait_confirmed(&f, fake_edge_lock(f.edge, LOCK_RESOURCE, "db/test/t49"));
    expect_eq(f.edge->messages.n_abandoned, 1);
    expect_str_eq(f.edge->messages.report.resource, "*");
    wait_confirmed(&f, revoke_grant(&f, 2));
    expect_eq(f.edge->messages.n_abandoned, LIMIT_GUARD_ABANDONED_PER_GRANT + 1);
    end(&f);
}

Test(guard_exposures, G8_abandoned_sessions_without_a_resource_are_merged)
{
    struct fixture f;
    begin_point(&f, 60000);
    add_token_grant(&f);
    for (uint32_t i = 0; i < 100; i++)
        lapse_guard_session_close(enter_identified(&f, NULL), &asked);
    expect_eq(status_of(&f).sessions, 1);
    wait_confirmed(&f, revoke_grant(&f, 2));
    expect_eq(f.edge->messages.n_abandoned, 1);
    end(&f);
}

Test(guard_exposures, G5_abandoned_sessions_beyond_one_report_follow_in_later_reports)
{
    enum { SESSIONS = 400 };
    struct fixture f;
    begin_point(&f, 60000);
    SET(&f.seen, failure, failed.failure);
    SET(&f.seen, ends_at_once, true);
    for (uint32_t i = 0; i < SESSIONS; i++)
        (void)enter_as(&f, i);
    wait_confirmed(&f, revoke_grant(&f, 1));
    WAIT_FOR(f.edge, !f.edge->messages.report.truncated);
    expect_gt(f.edge->messages.n_reports, 2);
    expect_eq(f.edge->messages.n_abandoned, SESSIONS);
    end(&f);
}

/* --- New instances and scans (E4) --------------------------------------------------------------------------------- */

Test(guard_exposures, G5_a_new_instance_reports_the_sessions_of_its_process_before_it_confirms)
{
    struct fixture f;
    begin_point(&f, 50);
    (void)start_session(&f);
    wait_confirmed(&f, revoke_grant(&f, 1));
    SET(f.edge, holds_reports, true);
    end_instance(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_reports == 3);
    const struct fake_messages messages = wait_until_synchronized(&f);
    expect(messages.enforced == 0 && messages.report.n_sessions == 1);
    expect_arr_neq(messages.registrations[0].instance, messages.registrations[1].instance, 16);
    expect_arr_eq(messages.registrations[0].process, messages.registrations[1].process, 16);
    SET(f.edge, holds_reports, false);
    fake_edge_disconnect(f.node);
    wait_confirmed(&f, messages.received);
    end(&f);
}

Test(guard_exposures, G5_a_new_instance_reports_abandoned_work_before_its_snapshot_is_complete)
{
    struct fixture f;
    begin_point(&f, 60000);
    struct lapse_guard_session *session = start_session(&f);
    (void)revoke_grant(&f, 1);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    SET(f.edge, holds_snapshots, true);
    fake_edge_end(f.edge, GUARD_END_LEASE_EXPIRED, LAPSE_ABORTED);
    WAIT_UNTIL(status_of(&f).registrations == 2);
    lapse_guard_session_close(session, &failed);
    WAIT_FOR(f.edge, f.edge->messages.n_abandoned == 1);
    expect_eq(f.edge->messages.report.revision, 0, "the report is no evidence about any revision");
    end(&f);
}

Test(guard_exposures, a_report_follows_the_first_lease_because_earlier_reports_resolve_nothing)
{
    struct fixture f;
    prepare(&f);
    f.options.termination = LAPSE_TERMINATION_WHILE_RUNNING;
    SET(f.edge, mute, true);
    open_guard(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_reports > 0);
    const uint64_t activation = wait_until_synchronized(&f).received;
    SET(f.edge, mute, false);
    WAIT_FOR(f.edge, f.edge->messages.report.revision >= activation);
    end(&f);
}

Test(guard_exposures, G5_a_closing_session_delays_the_confirmation_after_a_restore_to_a_lower_revision)
{
    struct fixture f;
    begin_point(&f, 60000);
    struct lapse_guard_session *session = start_session(&f);
    fake_edge_resync(f.edge, 1, 5000);
    wait_confirmed(&f, 5000);
    (void)fake_edge_lock(f.edge, LOCK_RESOURCE, "db/prod/orders");
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    fake_edge_restore(f.edge, 2, 11, "recovery.key");
    fake_edge_disconnect(f.node);
    WAIT_FOR(f.edge, f.edge->messages.received == 11);
    expect_eq(wait_until_synchronized(&f).enforced, 0);
    lapse_guard_session_failed(session, "timeout");
    wait_confirmed(&f, 11);
    expect_eq(f.edge->messages.report.n_sessions, 1);
    end(&f);
}

Test(guard_exposures, a_scan_starts_only_while_the_guard_decides)
{
    struct fixture f;
    prepare(&f);
    f.options.termination = LAPSE_TERMINATION_WHILE_RUNNING;
    SET(f.edge, mute, true);
    open_guard(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_reports > 0);
    lapse_guard_scan_complete(f.guard);
    expect_eq(wait_until_synchronized(&f).report.scan_revision, 0);
    WAIT_FOR(&f.seen, true);
    expect_eq(f.seen.n_scans, 0);
    SET(f.edge, mute, false);
    WAIT_FOR(&f.seen, f.seen.n_scans == 1);
    end(&f);
}

Test(guard_exposures, G5_a_scan_is_evidence_only_about_instances_that_ended_before_its_start)
{
    struct fixture f;
    begin_point(&f, 60000);
    const uint64_t ended = fake_edge_notify(f.edge, LAPSE_EVENT_POINT_ENDED);
    expect_eq(wait_until_synchronized(&f).report.scan_revision, 0);
    expect_eq(f.seen.n_scans, 1, "one scan runs at a time");
    lapse_guard_scan_complete(f.guard);
    WAIT_FOR(f.edge, f.edge->messages.report.scan_revision != 0);
    expect_lt(f.edge->messages.report.scan_revision, ended);
    WAIT_FOR(&f.seen, f.seen.n_scans == 2);
    lapse_guard_scan_complete(f.guard);
    WAIT_FOR(f.edge, f.edge->messages.report.scan_revision >= ended);
    (void)wait_until_synchronized(&f);
    expect_eq(f.seen.n_scans, 2);
    end(&f);
}

Test(guard_exposures, G5_a_scan_is_evidence_only_after_the_closing_sessions_have_settled)
{
    struct fixture f;
    begin_point(&f, 60000);
    struct lapse_guard_session *session = start_session(&f);
    (void)revoke_grant(&f, 1);
    lapse_guard_scan_complete(f.guard);
    expect_eq(wait_until_synchronized(&f).report.scan_revision, 0);
    lapse_guard_session_failed(session, "timeout");
    WAIT_FOR(f.edge, f.edge->messages.report.scan_revision != 0);
    expect_eq(f.edge->messages.report.n_sessions, 1);
    end(&f);
}

Test(guard_exposures, G5_work_that_a_scan_adopts_is_reported_with_the_scan)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    begin_point(&f, 50);
    const struct lapse_guard_session_options options = {
        .query = {.subject = "user:dev1@example.com", .resource = "db/prod/orders", .action = "read"},
        .grant = fake_edge_id(9),
        .data = &f.seen,
        .adopts = true};
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, NULL)));
    expect(session != NULL && !decision.permit);
    lapse_guard_scan_complete(f.guard);
    WAIT_FOR(f.edge, f.edge->messages.report.scan_revision != 0);
    expect_str_eq(f.edge->messages.report.grant, fake_edge_id(9));
    end(&f);
}

static const char *adopt_session(struct fixture *f, const char *resource)
{
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    const struct lapse_guard_session_options options = {
        .query = {.subject = "user:dev1@example.com", .resource = resource, .action = "read"},
        .grant = fake_edge_id(2),
        .data = &f->seen,
        .adopts = true};
    expect(lapse_is_ok(lapse_guard_session_begin(f->guard, &options, &decision, &session, NULL)));
    lapse_guard_session_close(session, NULL);
    return decision.verdict;
}

Test(guard_exposures, G5_a_lifted_lock_applies_to_adopted_sessions_until_a_scan_of_any_process_is_verified)
{
    for (int is_verified = 0; is_verified <= 1; is_verified++) {
        struct fixture f;
        begin_point(&f, 60000);
        add_grant(&f);
        const uint64_t locked = fake_edge_lock(f.edge, LOCK_RESOURCE, "db/test/t1");
        wait_revision(&f, fake_edge_unlock(f.edge, "db/test/t1"));
        expect_str_eq(adopt_session(&f, "db/test/t1"), "LOCKED");
        expect_str_eq(adopt_session(&f, "db/test/t2"), "ALLOWS");
        lapse_guard_session_close(enter_table(&f, 1), NULL);
        if (is_verified) {
            lapse_guard_scan_complete(f.guard);
            WAIT_FOR(f.edge, f.edge->messages.report.scan_revision != 0);
            expect_str_eq(adopt_session(&f, "db/test/t1"), "ALLOWS");
        }
        end(&f);
        expect_eq(f.seen.history.revision >= locked, is_verified, "the position for the next process");
    }
}

/* Waits for a report with `n` sessions, and returns its `after_revision`. The node must be holding its results. */
static uint64_t wait_for_window(struct fixture *f, uint32_t n)
{
    WAIT_FOR(f->edge, f->edge->messages.report.n_sessions == n);
    return wait_until_synchronized(f).report.after_revision;
}

Test(guard_exposures, G5_a_report_bounds_the_grants_of_all_sessions_that_no_committed_report_has_included)
{
    struct fixture f;
    begin_point(&f, 60000);
    add_grant(&f);
    struct lapse_guard_session *first = start_session(&f), *second = enter_table(&f, 1), *third = enter_table(&f, 2);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 3);
    SET(f.edge, holds_reports, true);
    const uint64_t older = revoke_grant(&f, 1);
    lapse_guard_session_failed(first, "first");
    const uint64_t bound = wait_for_window(&f, 1);
    expect(bound > 1 && bound < older);
    const uint64_t newer = revoke_grant(&f, 2);
    lapse_guard_session_failed(second, "second");
    fake_edge_result(f.edge, EXPOSURE_REPORT_ID, LAPSE_UNAVAILABLE, false);
    expect_eq(wait_for_window(&f, 2), bound, "the first report has failed");
    lapse_guard_session_failed(third, "third");
    fake_edge_result(f.edge, EXPOSURE_REPORT_ID, LAPSE_OK, false);
    const uint64_t later = wait_for_window(&f, 3);
    expect(later >= older && later < newer);
    end(&f);
}

Test(guard_exposures, G5_a_new_instance_reports_no_revision_of_an_earlier_one)
{
    struct fixture f;
    begin_point(&f, 60000);
    struct lapse_guard_session *session = start_session(&f);
    const uint64_t revision = revoke_grant(&f, 1);
    lapse_guard_session_failed(session, "timeout");
    wait_confirmed(&f, revision);
    SET(f.edge, holds_reports, true);
    uint32_t n_reports = wait_until_synchronized(&f).n_reports;
    end_instance(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_reports > n_reports);
    expect_eq(wait_for_window(&f, 1), 1);
    end(&f);
}

Test(guard_exposures, G5_a_report_does_not_bound_the_grants_of_a_leftover_or_of_another_presenter)
{
    for (int is_leftover = 0; is_leftover < 2; is_leftover++) {
        struct fixture f;
        struct lapse_guard_decision decision;
        struct lapse_guard_session *session;
        begin_point(&f, 60000);
        const struct lapse_guard_session_options options = {
            .query = {.subject = "user:dev1@example.com",
                      .resource = "db/prod/orders",
                      .action = "read",
                      .spiffe_id = is_leftover ? NULL : "spiffe://example.org/client"},
            .grant = fake_edge_id(is_leftover ? 9 : 1),
            .data = &f.seen,
            .adopts = true};
        SET(f.edge, holds_reports, true);
        expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, NULL)));
        expect_eq(decision.permit, !is_leftover);
        (void)revoke_grant(&f, 1);
        lapse_guard_session_failed(session, "timeout");
        expect_eq(wait_for_window(&f, 1), 0);
        end(&f);
    }
}

Test(guard_exposures, a_report_has_causes_and_presenters_only_from_level_7)
{
    for (uint32_t level = LEVEL_SIXTH; level <= LEVEL_SEVENTH; level++) {
        struct fixture f;
        struct lapse_guard_decision decision;
        struct lapse_guard_session *session;
        begin_point(&f, 60000);
        f.guard->settings.lists_presenters = f.guard->shared->sessions.options.lists_presenters = true;
        SET(f.edge, level, level);
        end_instance(&f);
        const struct lapse_guard_session_options options = {.query = {.subject = "user:dev1@example.com",
                                                                      .resource = "db/prod/orders",
                                                                      .action = "read",
                                                                      .spiffe_id = "spiffe://example.org/client"},
                                                            .data = &f.seen};
        const bool is_new = level == LEVEL_SEVENTH;
        if (is_new) {
            expect_eq(lapse_guard_session_begin(f.guard, &options, &decision, &session, NULL).code,
                      LAPSE_RESOURCE_EXHAUSTED);
            expect(guard_list_presenter(f.guard, &options.query, 60000));
            end_instance(&f);
            WAIT_UNTIL(guard_list_presenter(f.guard, &options.query, 0));
        }
        expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, NULL)));
        (void)revoke_grant(&f, 1);
        lapse_guard_session_failed(session, EXPOSURE_REASON_PRESENTER);
        WAIT_FOR(f.edge, f.edge->messages.report.n_sessions == 1);
        const struct fake_report report = wait_until_synchronized(&f).report;
        expect_eq(report.cause, is_new ? EXPOSURE_CAUSE_NOT_TERMINATED : EXPOSURE_CAUSE_UNSPECIFIED);
        expect_str_eq(report.presenters, is_new ? "spiffe://example.org/client" : "");
        end(&f);
    }
}

Test(guard_exposures, G5_a_scan_that_started_under_an_earlier_instance_is_no_evidence)
{
    struct fixture f;
    begin_point(&f, 60000);
    end_instance(&f);
    lapse_guard_scan_complete(f.guard);
    WAIT_FOR(&f.seen, f.seen.n_scans == 2);
    expect_eq(wait_until_synchronized(&f).report.scan_revision, 0);
    lapse_guard_scan_complete(f.guard);
    WAIT_FOR(f.edge, f.edge->messages.report.scan_revision != 0);
    end(&f);
}

Test(guard_exposures, a_check_only_point_neither_scans_nor_reports)
{
    struct fixture f;
    begin(&f);
    struct lapse_guard_session *session = start_session(&f);
    const uint64_t revision = revoke_grant(&f, 1);
    lapse_guard_session_close(session, &failed);
    wait_confirmed(&f, revision);
    expect(wait_until_synchronized(&f).n_reports == 0 && f.seen.n_scans == 0);
    end(&f);
}

/* --- Session reports (E8) and closing ----------------------------------------------------------------------------- */

Test(guard_exposures, a_session_report_is_kept_until_its_result_and_the_end_follows_the_start)
{
    struct fixture f;
    begin_point(&f, 60000);
    SET(f.edge, holds_reports, true);
    lapse_guard_session_close(start_session(&f), NULL);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 1);
    fake_edge_result(f.edge, SESSION_REPORT_ID "1", LAPSE_UNAVAILABLE, false);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 2);
    fake_edge_disconnect(f.node);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 3);
    end_instance(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 4);
    const struct fake_messages messages = wait_until_synchronized(&f);
    expect(messages.n_ended == 0 && messages.sequence == 1);
    fake_edge_result(f.edge, SESSION_REPORT_ID "1", LAPSE_OK, false);
    WAIT_FOR(f.edge, f.edge->messages.n_ended == 1);
    SET(f.edge, holds_reports, false);
    fake_edge_disconnect(f.node);
    WAIT_FOR(f.edge, f.edge->messages.n_ended == 2);
    expect_eq(wait_until_synchronized(&f).n_began, 4);
    end(&f);
}

Test(guard_exposures, an_open_session_is_reported_again_for_a_new_instance_but_not_for_a_new_stream)
{
    struct fixture f;
    begin_point(&f, 60000);
    (void)start_session(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 1);
    (void)wait_until_synchronized(&f);
    fake_edge_disconnect(f.node);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations == 2);
    expect_eq(wait_until_synchronized(&f).n_began, 1);
    end_instance(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 2);
    end(&f);
}

Test(guard_exposures, G8_refused_session_reports_are_kept_and_delay_no_confirmation)
{
    enum { SESSIONS = 200 };
    struct fixture f;
    begin_point(&f, 60000);
    add_grant(&f);
    struct lapse_guard_session *bystander = enter_table(&f, 0);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 1);
    SET(f.edge, refuses_reports, LAPSE_RESOURCE_EXHAUSTED);
    const int64_t start_ms = clock_boot_ms();
    lapse_guard_session_close(start_session(&f), NULL);
    WAIT_FOR(f.edge, f.edge->messages.n_began >= 3); /* The guard has retried the refused report. */
    for (int i = 1; i < SESSIONS; i++)
        lapse_guard_session_close(start_session(&f), NULL);
    WAIT_FOR(f.edge, f.edge->messages.n_began >= 3 + 8);
    wait_confirmed(&f, revoke_grant(&f, 1));
    /* The guard sends at most 8 reports every 100 ms. */
    const struct fake_messages messages = wait_until_synchronized(&f);
    expect_leq(messages.n_began, 1 + 8 * (2 + (clock_boot_ms() - start_ms) / 100));
    expect_eq(messages.n_ended, 0);
    SET(f.edge, refuses_reports, LAPSE_OK);
    WAIT_FOR(f.edge, f.edge->messages.n_ended == SESSIONS);
    WAIT_FOR(&f.seen, f.seen.n_ends == 0);
    lapse_guard_session_close(bystander, NULL);
    end(&f);
}

Test(guard_exposures, a_rejected_session_report_is_not_repeated)
{
    struct fixture f;
    begin_point(&f, 60000);
    SET(f.edge, refuses_reports, LAPSE_NOT_FOUND);
    lapse_guard_session_close(start_session(&f), NULL);
    expect_lt(close_guard(&f), LIMIT_USE_CLOSE_MS);
    expect(f.edge->messages.n_began == 1 && f.edge->messages.n_ended == 1);
    end(&f);
}

Test(guard_exposures, G5_closing_commits_abandoned_sessions_and_session_reports)
{
    struct fixture f;
    begin_point(&f, 60000);
    lapse_guard_session_close(start_session(&f), &asked);
    expect_lt(close_guard(&f), LIMIT_USE_CLOSE_MS);
    expect(f.edge->messages.n_abandoned == 1 && f.edge->messages.n_ended == 1);
    expect(f.edge->messages.n_goodbyes == 1 && !f.edge->messages.not_ended);
    end(&f);
}

Test(guard_exposures, G5_the_deregistration_declares_an_abandoned_session_that_is_not_committed)
{
    struct fixture f;
    begin_point(&f, 60000);
    SET(f.edge, holds_reports, true);
    lapse_guard_session_close(start_session(&f), &failed);
    (void)close_guard(&f);
    expect(f.edge->messages.n_goodbyes == 1 && f.edge->messages.not_ended);
    end(&f);
}

Test(guard_exposures, E3_closing_names_the_grants_of_all_open_sessions_before_it_deregisters)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    struct lapse_guard_session *unrecorded;
    begin_point(&f, 60000);
    add_grant(&f);
    (void)enter_table(&f, 1);
    (void)enter_table(&f, 2);
    const struct lapse_guard_session_options options = {
        .query = {.subject = "user:dev1@example.com", .resource = "db/prod/orders", .action = "read"},
        .unrecorded = true};
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &unrecorded, NULL)) && decision.permit);
    (void)close_guard(&f);
    expect(f.edge->messages.report.n_open_grants == 2 && f.edge->messages.report.n_sessions == 0);
    expect(f.edge->messages.n_goodbyes == 1 && f.edge->messages.not_ended);
    end(&f);
}

Test(guard_exposures, G5_closing_names_no_grants_while_the_revocation_of_an_earlier_grant_closes_a_session)
{
    struct fixture f;
    begin_point(&f, 60000);
    struct lapse_guard_session *session = start_session(&f);
    struct session_grant next = {.deadline_ms = session->until_ms};
    wait_revision(&f, fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE}));
    expect(lapse_is_ok(grant_id_parse(slice_str(fake_edge_id(2)), &next.id)));
    pthread_mutex_lock(&f.guard->lock);
    guard_sessions_move(&f.guard->shared->sessions, session, &next, true,
                        session->started_ms); /* As at the deadline. */
    pthread_mutex_unlock(&f.guard->lock);
    (void)fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    (void)close_guard(&f);
    expect_eq(f.edge->messages.report.n_open_grants, 0);
    expect(f.edge->messages.n_goodbyes == 1 && f.edge->messages.not_ended);
    end(&f);
}

static void *close_in_background(void *fixture)
{
    (void)close_guard(fixture);
    return NULL;
}

Test(guard_exposures, G5_a_guard_does_not_deregister_if_a_session_has_moved_to_a_grant_that_it_did_not_name)
{
    struct fixture f;
    pthread_t closer;
    begin_point(&f, 60000);
    (void)start_session(&f);
    wait_revision(&f, fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE}));
    SET(f.edge, holds_reports, true);
    expect_eq(pthread_create(&closer, NULL, close_in_background, &f), 0);
    WAIT_FOR(f.edge, f.edge->messages.report.n_open_grants == 1);
    (void)fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_COMPLETED});
    expect_eq(pthread_join(closer, NULL), 0);
    /* The guard may close before it has received the event. */
    expect(f.edge->messages.n_goodbyes == 0 || f.seen.n_moves == 0);
    end(&f);
}

Test(guard_exposures, closing_does_not_wait_if_there_is_nothing_to_report)
{
    struct fixture f;
    begin_point(&f, 60000);
    fake_node_stop(f.node);
    WAIT_UNTIL(status_of(&f).reconnects == 1); /* A guard that is still connected sends a last batch of uses. */
    expect_lt(close_guard(&f), LIMIT_USE_CLOSE_MS);
    open_guard(&f); /* This guard never reaches a node. */
    expect_lt(close_guard(&f), LIMIT_USE_CLOSE_MS);
    end(&f);
}

Test(guard_exposures, E11_no_receipt_overtakes_the_report_of_an_observation)
{
    for (uint32_t level = LEVEL_SIXTH; level <= LEVEL_SEVENTH; level++) {
        struct fixture f;
        begin_point(&f, 60000);
        SET(f.edge, level, level);
        end_instance(&f);
        const uint32_t n_reports = wait_until_synchronized(&f).n_reports;
        SET(f.edge, holds_reports, true);
        guard_set_observation(f.guard, &(struct exposure_report){.observation = {{1}}, .observed = slice_str("db/x")});
        const uint64_t revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
        wait_revision(&f, revision);
        WAIT_FOR(f.edge, f.edge->messages.n_reports > n_reports);
        /* An acknowledgement of the revision would precede the report of this session. */
        wait_revision(&f, fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE}));
        (void)start_session(&f);
        WAIT_FOR(f.edge, f.edge->messages.n_began == 1);
        pthread_mutex_lock(&f.edge->lock);
        const struct fake_messages messages = f.edge->messages;
        pthread_mutex_unlock(&f.edge->lock);
        expect_lt(messages.received, revision);
        expect_eq(messages.report.n_sessions, level == LEVEL_SIXTH, "only level 6 needs an unverified session");
        SET(f.edge, holds_reports, false);
        fake_edge_result(f.edge, EXPOSURE_REPORT_ID, LAPSE_OK, false);
        wait_confirmed(&f, revision);
        end(&f);
    }
}
