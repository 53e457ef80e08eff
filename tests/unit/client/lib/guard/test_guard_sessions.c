/* Tests a guard's sessions, counted uses and concurrent checks (guard_fixture.h). */
#include "client/lib/guard/deferred_sessions.h"
#include "tests/unit/client/lib/guard_fixture.h"

/* --- Sessions ----------------------------------------------------------------------------------------------------- */

static struct lapse_guard_session *enter_for(struct fixture *f, const char *action)
{
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session = begin_session(f, "db/prod/orders", action, &decision);
    expect_not_null(session, "%s", decision.verdict);
    return session;
}

/* Starts a read session, under grant 1 unless another grant matches. */
static struct lapse_guard_session *start_session(struct fixture *f)
{
    return enter_for(f, "read");
}

Test(guard_sessions, a_session_is_reported_and_delays_the_confirmation)
{
    struct fixture f;
    begin(&f);
    struct lapse_guard_session *session = start_session(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 1);
    expect_str_eq(f.edge->messages.began_grant, fake_edge_id(1));
    expect_str_eq(f.edge->messages.description, "sshd pts/3");
    uint64_t revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    WAIT_FOR(f.edge, f.edge->messages.received == revision);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "REVOKED");
    expect_str_eq(f.seen.ended_grant, fake_edge_id(1));
    expect_eq(f.seen.last, session);
    expect_lt(f.edge->messages.enforced, revision);
    struct lapse_guard_decision decision;
    expect_null(begin_session(&f, "db/prod/orders", "read", &decision));
    expect_str_eq(decision.verdict, "NO_GRANT");
    lapse_guard_session_close(session, NULL);
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision && f.edge->messages.n_ended == 1);
    expect_eq(status_of(&f).sessions, 0);
    end(&f);
}

Test(guard_sessions, a_revocation_that_is_enforced_at_once_needs_one_acknowledgement)
{
    struct fixture f;
    begin(&f);
    WAIT_FOR(f.edge, f.edge->messages.enforced == 11);
    const uint32_t before = f.edge->messages.n_acks;
    const uint64_t revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
    expect_eq(f.edge->messages.n_acks - before, 1);
    end(&f);
}

static void *close_guard(void *guard)
{
    lapse_guard_close(guard);
    return NULL;
}

Test(guard_sessions, a_closing_guard_announces_that_it_waits_for_its_reports)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    pthread_t closing;
    begin(&f);
    const struct fake_messages *messages = &f.edge->messages;
    SET(f.edge, holds_reports, true);
    lapse_guard_session_close(begin_session(&f, "db/prod/orders", "read", &decision), NULL);
    WAIT_FOR(f.edge, messages->n_began == 1 && messages->enforced == 11);
    expect_eq(messages->n_closing_acks, 0);
    expect_eq(pthread_create(&closing, NULL, close_guard, f.guard), 0);
    WAIT_FOR(f.edge, messages->n_closing_acks + messages->n_goodbyes > 0);
    expect_eq(pthread_join(closing, NULL), 0);
    expect_eq(messages->n_closing_acks, 1);
    expect_eq(messages->n_false, 0);
    fake_edge_free(f.edge);
}

Test(guard_sessions, sessions_of_descendants_of_an_ended_grant_end_too)
{
    struct fixture f;
    begin(&f);
    f.seen.ends_at_once = true;
    wait_revision(&f, fake_edge_put(f.edge, &(struct fake_grant){
                                                .number = 2, .parent = 1, .state = GRANT_ACTIVE, .action = "write"}));
    (void)enter_for(&f, "write");
    uint64_t revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_COMPLETED});
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
    expect_eq(f.seen.n_ends, 1);
    expect_str_eq(f.seen.reason, "REVOKED");
    end(&f);
}

Test(guard_sessions, sessions_end_at_the_deadline_without_a_network)
{
    struct fixture f;
    begin(&f);
    struct fake_grant grant = {.number = 2, .state = GRANT_ACTIVE, .action = "write"};
    grant.deadline_ms = fake_edge_time_ms(f.edge) + 1000;
    wait_revision(&f, fake_edge_put(f.edge, &grant));
    (void)enter_for(&f, "write");
    fake_node_stop(f.node);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "EXPIRED");
    lapse_guard_session_close(f.seen.last, NULL);
    lapse_guard_close(f.guard);
    fake_edge_free(f.edge);
}

enum revision_source { SOURCE_EVENT, SOURCE_PROGRESS, SOURCE_SNAPSHOT, SOURCE_COUNT };

/* The pongs keep the time from before the jump, as those of a node that has not learned of the new leader do. */
Test(guard_sessions, G5_a_jump_of_cluster_time_past_a_deadline_delays_the_confirmation)
{
    for (enum revision_source source = 0; source < SOURCE_COUNT; source++) {
        struct fixture f;
        begin(&f);
        struct fake_grant grant = {.number = 2, .state = GRANT_ACTIVE, .action = "write"};
        grant.deadline_ms = fake_edge_time_ms(f.edge) + 3600 * 1000;
        uint64_t revision = fake_edge_put(f.edge, &grant);
        WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
        struct lapse_guard_session *session = enter_for(&f, "write");
        SET(f.edge, reached_ms, grant.deadline_ms - 1);
        revision = fake_edge_notify(f.edge, LAPSE_EVENT_BULK_REVOCATION_COMPLETED);
        WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
        expect(check_action(&f, "write").permit);

        SET(f.edge, reached_ms, grant.deadline_ms);
        if (source == SOURCE_EVENT)
            (void)fake_edge_notify(f.edge, LAPSE_EVENT_BULK_REVOCATION_COMPLETED);
        else if (source == SOURCE_PROGRESS)
            fake_edge_progress(f.edge, revision + 1);
        else
            fake_edge_resync(f.edge, 1, revision + 1);
        WAIT_FOR(f.edge, f.edge->messages.received == revision + 1);
        expect_eq(f.edge->messages.enforced, revision, "source %d", source);
        expect_not(check_action(&f, "write").permit, "source %d", source);
        expect_str_eq(f.seen.reason, "EXPIRED");
        lapse_guard_session_close(session, NULL);
        WAIT_FOR(f.edge, f.edge->messages.enforced == revision + 1);
        end(&f);
    }
}

Test(guard_sessions, a_session_missing_from_a_snapshot_ends_before_later_revisions_are_confirmed)
{
    struct fixture f;
    begin(&f);
    WAIT_FOR(f.edge, f.edge->messages.enforced == 11);
    struct lapse_guard_session *session = start_session(&f);
    fake_edge_put_silently(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    fake_edge_resync(f.edge, 1, 500);
    WAIT_FOR(f.edge, f.edge->messages.received == 500);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_eq(f.edge->messages.enforced, 11);
    lapse_guard_session_close(session, NULL);
    WAIT_FOR(f.edge, f.edge->messages.enforced == 500);
    end(&f);
}

Test(guard_sessions, an_offline_session_end_is_reported_later_with_its_time)
{
    struct fixture f;
    begin(&f);
    struct lapse_guard_session *session = start_session(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 1);
    uint16_t port = fake_node_port(f.node);
    fake_node_stop(f.node);
    lapse_guard_session_close(session, NULL);
    usleep(3000000);
    int64_t told_ms = fake_edge_time_ms(f.edge);
    f.node = fake_node_start(f.edge->cluster, port);
    WAIT_FOR(f.edge, f.edge->messages.n_ended == 1);
    expect(f.edge->messages.ended_ms > 0 && f.edge->messages.ended_ms < told_ms - 1000);
    end(&f);
}

Test(guard_sessions, a_session_starts_only_under_a_grant_that_allows_it_or_under_the_named_one)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    struct lapse_error error;
    begin(&f);
    struct fake_grant counted = {.number = 2, .state = GRANT_ACTIVE, .action = "write", .max_uses = 2};
    wait_revision(&f, fake_edge_put(f.edge, &counted));
    expect_null(begin_session(&f, "db/prod/orders", "write", &decision));
    expect_str_eq(decision.verdict, "USE_REQUIRED");
    struct lapse_guard_session_options options = {
        .query = {.subject = "user:dev1@example.com", .resource = "db/prod/orders", .action = "write"},
        .grant = fake_edge_id(2),
        .data = &f.seen};
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, &error)));
    expect_not_null(session, "its use was spent before: %s", decision.verdict);
    lapse_guard_session_close(session, NULL);
    options.grant = fake_edge_id(1);
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, &error)));
    expect_null(session);
    expect_str_eq(decision.verdict, "OTHER_ACTION");
    options.query = (struct lapse_guard_query){.resource = "db/prod/orders", .action = "read"};
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, &error)));
    expect_null(session, "a grant ID does not identify the user");
    end(&f);
}

Test(guard_sessions, unrecorded_sessions_are_not_reported_but_delay_the_confirmation)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    struct lapse_error error;
    begin(&f);
    const struct lapse_guard_session_options options = {
        .query = {.subject = "user:dev1@example.com", .resource = "db/prod/orders", .action = "read"},
        .data = &f.seen,
        .unrecorded = true};
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, &error)));
    struct lapse_guard_session *recorded = start_session(&f);
    uint64_t revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    lapse_guard_session_close(recorded, NULL);
    WAIT_FOR(f.edge, f.edge->messages.n_ended == 1 && f.edge->messages.received == revision);
    expect_lt(f.edge->messages.enforced, revision);
    lapse_guard_session_close(session, NULL);
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
    expect_eq(f.edge->messages.n_began, 1);
    expect_eq(f.edge->messages.n_ended, 1);
    end(&f);
}

static struct lapse_guard_session *start_deferred(struct fixture *f, uint32_t delay_ms)
{
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    const struct lapse_guard_session_options options = {
        .query = {.subject = "user:dev1@example.com", .resource = "db/prod/orders", .action = "read"},
        .data = &f->seen};
    expect(lapse_is_ok(guard_session_begin_deferred(f->guard, &options, delay_ms, &decision, &session, NULL)));
    expect_not_null(session, "%s", decision.verdict);
    return session;
}

Test(guard_sessions, G11_a_session_starts_under_another_grant_if_that_of_its_check_has_ended)
{
    struct fixture f;
    struct lapse_guard_decision checked, decision;
    struct lapse_guard_session *session;
    begin(&f);
    struct lapse_guard_session_options options = {
        .query = {.subject = "user:dev1@example.com", .resource = "db/prod/orders", .action = "read"},
        .grant = checked.grant,
        .data = &f.seen};
    expect(lapse_guard_check(f.guard, &options.query, &checked));
    fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .max_uses = 1});
    wait_revision(&f, fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_EXPIRED}));
    expect(lapse_is_ok(guard_session_begin_deferred(f.guard, &options, 0, &decision, &session, NULL)));
    expect_null(session, "the other grant requires a use");

    wait_revision(&f, fake_edge_put(f.edge, &(struct fake_grant){.number = 3, .state = GRANT_ACTIVE}));
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, NULL)));
    expect_null(session, "the public function requires the named grant");
    expect(lapse_is_ok(guard_session_begin_deferred(f.guard, &options, 0, &decision, &session, NULL)));
    expect(session != NULL && strcmp(decision.grant, checked.grant) != 0);
    fake_edge_put(f.edge, &(struct fake_grant){.number = 3, .state = GRANT_REVOKED});
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    lapse_guard_session_close(session, NULL);
    end(&f);
}

Test(guard_sessions, G9_a_deferred_session_is_recorded_only_on_request_or_if_it_is_terminated)
{
    enum { HOUR_MS = 3600000 };
    struct fixture f;
    begin(&f);
    for (int i = 0; i < 100; i++)
        lapse_guard_session_close(start_deferred(&f, HOUR_MS), NULL);
    struct lapse_guard_session *terminated = start_deferred(&f, HOUR_MS), *upgraded = start_deferred(&f, HOUR_MS);
    guard_session_record(upgraded);
    lapse_guard_session_close(upgraded, NULL);
    WAIT_FOR(f.edge, f.edge->messages.n_ended > 0);
    expect_eq(f.edge->messages.n_began, 1);
    const uint64_t revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    WAIT_FOR(f.edge, f.edge->messages.n_began == 2 && f.edge->messages.received == revision);
    expect_lt(f.edge->messages.enforced, revision);
    lapse_guard_session_close(terminated, NULL);
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision && f.edge->messages.n_ended == 2);
    end(&f);
}

Test(guard_sessions, G9_a_deferred_session_that_outlives_its_delay_is_recorded_with_its_start_time)
{
    struct fixture f;
    begin(&f);
    struct lapse_guard_session *session = start_deferred(&f, 200);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 1);
    lapse_guard_session_close(session, NULL);
    WAIT_FOR(f.edge, f.edge->messages.n_ended == 1);
    expect_eq(f.edge->messages.n_began, 1);
    expect(f.edge->messages.started_ms > 0 && f.edge->messages.started_ms < f.edge->messages.ended_ms);
    end(&f);
}

/* Starts a recorded session without a guard. Returns NULL if the subject has used up its share. */
static struct lapse_guard_session *begin_for(struct guard_sessions *sessions, const char *subject)
{
    const struct grant_query query = {.subject = slice_str(subject)};
    const struct session_terms terms = {.query = &query, .description = subject};
    return guard_sessions_begin(sessions, &(struct session_grant){.deadline_ms = 1000}, &terms, 1);
}

Test(guard_sessions, G8_a_subject_that_floods_the_report_queue_neither_excludes_nor_delays_another)
{
    static struct guard_sessions sessions;
    struct lapse_guard_session *session;
    guard_sessions_init(&sessions, &(struct session_options){0});
    while ((session = begin_for(&sessions, "user:flood")) != NULL)
        guard_sessions_remove(&sessions, session, NULL, 2);
    expect_eq(sessions.n_reports, LIMIT_SESSIONS_PER_POINT / 2);
    expect_not_null(begin_for(&sessions, "user:bystander"));
    const uint64_t first = session_reports_take(&sessions)->sequence;
    expect_str_eq(session_reports_take(&sessions)->description, "user:bystander");
    session_reports_conclude(&sessions, first, false);
    expect_not_null(begin_for(&sessions, "user:flood"), "a committed report frees a part of the share");
    guard_sessions_free(&sessions);
}

Test(guard_sessions, G8_a_subject_can_open_half_of_the_sessions_that_others_leave)
{
    static struct guard_sessions sessions;
    guard_sessions_init(&sessions, &(struct session_options){0});
    while (begin_for(&sessions, "user:flood") != NULL)
        session_reports_conclude(&sessions, session_reports_take(&sessions)->sequence, false);
    expect_eq(sessions.n, LIMIT_SESSIONS_PER_POINT / 2);
    expect_not_null(begin_for(&sessions, "user:bystander"));
    guard_sessions_free(&sessions);
}

Test(guard_sessions, the_end_reason_of_the_application_is_recorded)
{
    struct fixture f;
    char longer[600];
    begin(&f);
    lapse_guard_session_close(start_session(&f),
                              &(struct lapse_guard_session_result){.record = "3 statements\nsha256:4711"});
    WAIT_FOR(f.edge, f.edge->messages.n_ended == 1);
    expect_str_eq(f.edge->messages.record, "3 statements\nsha256:4711");
    memset(longer, 'x', sizeof longer);
    memcpy(longer + 511, "\xc3\xa4", 3); /* This character crosses the length limit. */
    lapse_guard_session_close(start_session(&f), &(struct lapse_guard_session_result){.record = longer});
    WAIT_FOR(f.edge, f.edge->messages.n_ended == 2);
    expect_eq(strlen(f.edge->messages.record), 511);
    end(&f);
}

Test(guard_sessions, an_offline_call_is_reported_with_its_start_and_end)
{
    struct fixture f;
    begin(&f);
    uint16_t port = fake_node_port(f.node);
    fake_node_stop(f.node);
    lapse_guard_session_close(start_session(&f),
                              &(struct lapse_guard_session_result){.tool_call_outcome = LAPSE_TOOL_CALL_COMPLETED});
    f.node = fake_node_start(f.edge->cluster, port);
    WAIT_FOR(f.edge, f.edge->messages.n_ended == 1);
    expect_eq(f.edge->messages.n_began, 1);
    expect(f.edge->messages.started_ms > 0 && f.edge->messages.started_ms <= f.edge->messages.ended_ms);
    end(&f);
}

Test(guard_sessions, a_point_declares_what_it_terminates_and_how_long_that_takes)
{
    struct fixture f;
    struct lapse_error error;
    prepare(&f);
    f.options.termination = LAPSE_TERMINATION_ALWAYS;
    f.options.terminate_timeout_ms = 700;
    f.options.pause_ms = 250;
    f.options.check_only = false;
    expect_eq(lapse_guard_open(&f.options, NULL, NULL, &f.guard, &error).code, LAPSE_INVALID_ARGUMENT,
              "no callback would terminate its sessions");
    open_guard(&f);
    ready(&f);
    expect_eq(f.edge->messages.registrations[0].ends, LAPSE_TERMINATION_ALWAYS);
    expect_eq(f.edge->messages.registrations[0].grace_ms, 950);
    end(&f);
}

Test(guard_sessions, a_point_declares_the_address_of_its_resources)
{
    struct fixture f;
    struct lapse_error error;
    prepare(&f);
    f.options.address = "postgresql://db 1:5432";
    expect_eq(lapse_guard_open(&f.options, NULL, NULL, &f.guard, &error).code, LAPSE_INVALID_ARGUMENT);
    f.options.address = "postgresql://db-1:5432";
    open_guard(&f);
    ready(&f);
    expect_str_eq(f.edge->messages.registrations[0].address, "postgresql://db-1:5432");
    end(&f);
}

Test(guard_sessions, G5_nothing_is_permitted_after_a_pause_that_was_longer_than_the_lease)
{
    struct fixture f;
    prepare(&f);
    f.options.termination = LAPSE_TERMINATION_ALWAYS;
    open_guard(&f);
    ready(&f);
    struct lapse_guard_session *session = start_session(&f);
    expect(lapse_guard_session_is_valid(session));
    atomic_fetch_add(&f.guard->clock_shift_us, 3000000); /* Advance the clock without waking the guard's thread. */
    expect_not(lapse_guard_session_is_valid(session));
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "STALE");
    WAIT_UNTIL(permits(&f));
    expect_not(lapse_guard_session_is_valid(session), "it stays false");
    lapse_guard_session_close(session, NULL);
    end(&f);
}

Test(guard_sessions, G3_nothing_is_permitted_at_the_deadline_or_after_a_revocation)
{
    struct fixture f;
    begin(&f);
    struct fake_grant grant = {.number = 2, .state = GRANT_ACTIVE, .action = "write"};
    grant.deadline_ms = fake_edge_time_ms(f.edge) + 600;
    wait_revision(&f, fake_edge_put(f.edge, &grant));
    struct lapse_guard_session *session = enter_for(&f, "write"), *other = start_session(&f);
    expect(lapse_guard_session_is_valid(session));
    bool passes = true;
    while (passes) {
        int64_t asked_ms = fake_edge_time_ms(f.edge);
        passes = lapse_guard_session_is_valid(session);
        expect(!passes || asked_ms < grant.deadline_ms);
        usleep(CHECK_INTERVAL_US);
    }
    expect(lapse_guard_session_is_valid(other));
    uint64_t revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    WAIT_FOR(f.edge, f.edge->messages.received == revision);
    expect_not(lapse_guard_session_is_valid(other));
    lapse_guard_session_close(session, NULL);
    lapse_guard_session_close(other, NULL);
    end(&f);
}

Test(guard_sessions, stale_sessions_are_terminated_if_configured)
{
    struct fixture f;
    prepare(&f);
    f.options.terminate_when_stale = true;
    f.options.lease_ms = 1000;
    f.edge->ttl_ms = 1000;
    open_guard(&f);
    ready(&f);
    (void)start_session(&f);
    fake_node_stop(f.node);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "STALE");
    lapse_guard_close(f.guard); /* Also frees the session that is still open. */
    fake_edge_free(f.edge);
}

/* Returns a session of a guard that keeps its sessions for `max_stale_ms`, and whose lease has just expired. */
static struct lapse_guard_session *enter_and_lose_lease(struct fixture *f, uint32_t max_stale_ms)
{
    prepare(f);
    f->options.max_stale_ms = max_stale_ms;
    open_guard(f);
    ready(f);
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    WAIT_UNTIL((session = begin_session(f, "db/prod/orders", "read", &decision)) != NULL);
    SET(f->edge, mute, true);
    while (status_of(f).state == LAPSE_GUARD_DECIDING) {
        atomic_fetch_add(&f->guard->clock_shift_us, 1000000);
        guard_wake(f->guard);
    }
    return session;
}

Test(guard_sessions, G6_a_session_continues_without_a_lease_until_the_maximum)
{
    struct fixture f;
    struct lapse_guard_session_status status;
    struct lapse_guard_session *session = enter_and_lose_lease(&f, 300000);
    WAIT_FOR(f.edge, f.edge->messages.registrations[0].max_stale_ms == 300000);
    atomic_fetch_add(&f.guard->clock_shift_us, 100000000);
    expect(lapse_guard_session_is_valid(session));
    expect_not(permits(&f));
    const int64_t valid_for_ms = status_of(&f).sessions_valid_for_ms;
    expect(valid_for_ms > 0 && valid_for_ms <= 204000);
    lapse_guard_session_get_status(session, &status);
    expect(status.end_reason == NULL && status.left_ms > 0);

    atomic_fetch_add(&f.guard->clock_shift_us, 204000000);
    guard_wake(f.guard);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    lapse_guard_session_get_status(session, &status);
    expect_str_eq(status.end_reason, "STALE");
    expect(status.left_ms == 0 && status_of(&f).sessions_valid_for_ms == 0);
    lapse_guard_close(f.guard);
    fake_edge_free(f.edge);
}

Test(guard_sessions, a_guard_that_keeps_sessions_terminates_them_when_its_registration_is_denied)
{
    struct fixture f;
    (void)enter_and_lose_lease(&f, 0);
    SET(f.edge, refuses, LAPSE_PERMISSION_DENIED);
    fake_edge_disconnect(f.node);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "FAILED");
    lapse_guard_close(f.guard);
    fake_edge_free(f.edge);
}

Test(guard_sessions, G5_a_guard_that_keeps_sessions_terminates_them_when_the_cluster_has_lost_its_history)
{
    struct fixture f;
    (void)enter_and_lose_lease(&f, 0);
    SET(f.edge, refuses, LAPSE_DATA_LOSS);
    fake_edge_disconnect(f.node);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "FAILED");
    lapse_guard_close(f.guard);
    fake_edge_free(f.edge);
}

Test(guard_sessions, a_guard_that_keeps_sessions_terminates_them_when_it_is_fenced)
{
    struct fixture f;
    begin(&f);
    (void)start_session(&f);
    fake_edge_end(f.edge, GUARD_END_FENCED, LAPSE_FAILED_PRECONDITION);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "FENCED");
    lapse_guard_close(f.guard);
    fake_edge_free(f.edge);
}

Test(guard_sessions, the_maximum_duration_of_work_limits_sessions_without_a_lease)
{
    struct fixture f;
    prepare(&f);
    f.options.max_work_ms = 120000;
    open_guard(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations > 0);
    expect_eq(f.edge->messages.registrations[0].max_stale_ms, 120000);
    end(&f);
}

/* --- Uses --------------------------------------------------------------------------------------------------------- */

static lapse_result use_grant(struct fixture *f, uint32_t timeout_ms, struct lapse_guard_decision *decision)
{
    struct lapse_guard_query query = {.subject = "user:dev1@example.com", .resource = "db/prod/once", .action = "read"};
    struct lapse_error error;
    return lapse_guard_use(f->guard, &query, timeout_ms, decision, &error);
}

static void grant_uses(struct fixture *f, uint32_t max_uses)
{
    struct fake_grant grant = {.number = 7, .state = GRANT_ACTIVE, .resource = "db/prod/once", .max_uses = max_uses};
    wait_revision(f, fake_edge_put(f->edge, &grant));
}

Test(guard_sessions, each_use_of_a_counted_grant_is_spent_at_the_cluster)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    begin(&f);
    grant_uses(&f, 2);
    struct lapse_guard_query query = {.subject = "user:dev1@example.com", .resource = "db/prod/once", .action = "read"};
    expect_not(lapse_guard_check(f.guard, &query, &decision));
    expect_str_eq(decision.verdict, "USE_REQUIRED");
    expect(lapse_is_ok(use_grant(&f, 0, &decision)) && decision.permit);
    expect(lapse_is_ok(use_grant(&f, 0, &decision)) && decision.permit, "the last one, too: %s", decision.verdict);
    expect(lapse_is_ok(use_grant(&f, 0, &decision)) && !decision.permit);
    expect_eq(f.edge->messages.n_uses, 2);
    end(&f);
}

Test(guard_sessions, G11_a_rejected_use_tries_each_other_grant_once_although_the_cache_is_behind)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    begin(&f);
    for (uint32_t i = 5; i <= 7; i++) {
        const struct fake_grant grant = {
            .number = i, .state = GRANT_ACTIVE, .resource = i == 6 ? "db/prod/*" : "db/prod/once", .max_uses = 1};
        wait_revision(&f, fake_edge_put(f.edge, &grant));
    }
    SET(f.edge, grants[5].state, GRANT_EXHAUSTED);
    SET(f.edge, grants[6].state, GRANT_EXHAUSTED);
    expect(lapse_is_ok(use_grant(&f, 0, &decision)) && decision.permit, "%s", decision.verdict);
    expect_eq(f.edge->grants[7].uses, 1);
    expect(lapse_is_ok(use_grant(&f, 0, &decision)) && !decision.permit);
    expect_str_eq(decision.verdict, "NO_GRANT");
    expect_eq(f.edge->messages.n_uses, 5);
    end(&f);
}

Test(guard_sessions, a_rejected_use_of_a_token_tries_no_other_grant)
{
    static const uint8_t token[32] = {1};
    struct fixture f;
    struct lapse_guard_decision decision;
    const struct lapse_guard_query query = {
        .token_sha256 = {token, sizeof token}, .resource = "db/prod/once", .action = "read"};
    const struct fake_grant grant = {
        .number = 6, .state = GRANT_ACTIVE, .resource = "db/prod/once", .max_uses = 1, .token_sha256 = token};
    begin(&f);
    wait_revision(&f, fake_edge_put(f.edge, &grant));
    grant_uses(&f, 1);
    SET(f.edge, refuses_uses, LAPSE_FAILED_PRECONDITION);
    expect(lapse_is_ok(lapse_guard_use(f.guard, &query, 0, &decision, NULL)));
    expect_str_eq(decision.verdict, "USED_UP");
    end(&f);
}

Test(guard_sessions, a_share_of_uses_costs_one_round_trip)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    prepare(&f);
    f.options.use_share = 4;
    open_guard(&f);
    ready(&f);
    grant_uses(&f, 10);
    for (int i = 0; i < 8; i++)
        expect(lapse_is_ok(use_grant(&f, 0, &decision)) && decision.permit);
    expect_eq(f.edge->messages.n_uses, 2);
    expect(lapse_is_ok(use_grant(&f, 0, &decision)) && decision.permit, "with fewer left than a share");
    expect_eq(f.edge->grants[7].uses, 9);
    expect(lapse_is_ok(use_grant(&f, 0, &decision)) && decision.permit);
    expect(lapse_is_ok(use_grant(&f, 0, &decision)) && !decision.permit);
    end(&f);
}

Test(guard_sessions, a_share_does_not_include_the_last_use)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    prepare(&f);
    f.options.use_share = 4;
    open_guard(&f);
    ready(&f);
    grant_uses(&f, 4);
    for (int i = 0; i < 5; i++)
        expect(lapse_is_ok(use_grant(&f, 0, &decision)) && decision.permit == (i < 4), "%s", decision.verdict);
    end(&f);
}

/* Opens a guard that tracks sessions, and activates a grant with one use. */
static void begin_with_one_use(struct fixture *f)
{
    prepare(f);
    f->options.termination = LAPSE_TERMINATION_WHILE_RUNNING;
    f->options.lease_ms = f->edge->ttl_ms = 60000;
    open_guard(f);
    ready(f);
    grant_uses(f, 1);
}

Test(guard_sessions, the_last_use_allows_one_session_whose_end_exhausts_the_grant)
{
    struct fixture f;
    struct lapse_guard_decision used, decision;
    struct lapse_guard_session *session, *other;
    begin_with_one_use(&f);
    expect(lapse_is_ok(use_grant(&f, 0, &used)) && used.permit);
    struct lapse_guard_session_options options = {
        .query = {.subject = "user:dev1@example.com", .resource = "db/prod/once", .action = "read"},
        .grant = used.grant,
        .data = &f.seen};
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, NULL)) && session != NULL);
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &other, NULL)) && other == NULL);
    expect_str_eq(decision.verdict, "USED_UP");
    options.query.dry_run = options.unrecorded = true;
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &other, NULL)) && other != NULL);
    lapse_guard_session_close(session, NULL);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "EXHAUSTED");
    lapse_guard_session_close(other, NULL);
    end(&f);
}

Test(guard_sessions, a_last_use_whose_result_arrives_after_the_timeout_exhausts_the_grant)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    const struct fake_grant used = {
        .number = 7, .state = GRANT_ACTIVE, .resource = "db/prod/once", .max_uses = 1, .uses = 1};
    begin_with_one_use(&f);
    SET(f.edge, holds_uses, true);
    WAIT_UNTIL(use_grant(&f, 50, &decision).code == LAPSE_DEADLINE_EXCEEDED);
    WAIT_FOR(f.edge, f.edge->messages.use_id[0] != '\0');
    SET(f.edge, holds_uses, false);
    wait_revision(&f, fake_edge_put(f.edge, &used));
    fake_edge_result(f.edge, f.edge->messages.use_id, LAPSE_OK, true);
    WAIT_FOR(f.edge, f.edge->grants[7].state == GRANT_EXHAUSTED);
    end(&f);
}

Test(guard_sessions, a_use_is_retried_until_its_outcome_is_known)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    begin(&f);
    grant_uses(&f, 5);
    SET(f.edge, refuses_uses, LAPSE_UNAVAILABLE);
    expect(lapse_is_ok(use_grant(&f, 0, &decision)) && decision.permit);
    WAIT_FOR(f.edge, f.edge->messages.n_uses == 2 && f.edge->grants[7].uses == 1);
    SET(f.edge, holds_uses, true);
    expect_eq(use_grant(&f, 50, &decision).code, LAPSE_DEADLINE_EXCEEDED);
    SET(f.edge, holds_uses, false);
    expect(lapse_is_ok(use_grant(&f, 0, &decision)) && decision.permit);
    end(&f);
}

Test(guard_sessions, a_grant_without_a_count_needs_no_round_trip)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    struct lapse_guard_query query = {
        .subject = "user:dev1@example.com", .resource = "db/prod/orders", .action = "read"};
    begin(&f);
    expect(lapse_is_ok(lapse_guard_use(f.guard, &query, 0, &decision, NULL)));
    expect(decision.permit && f.edge->messages.n_uses == 0);
    end(&f);
}

Test(guard_sessions, confirms_nothing_to_a_node_with_another_history)
{
    struct fixture f;
    begin(&f);
    fake_edge_progress(f.edge, 5000);
    WAIT_FOR(f.edge, f.edge->messages.enforced == 5000);
    fake_edge_restore(f.edge, 2, 11, "recovery.key");
    SET(f.edge, holds_snapshots, true);
    uint32_t n_pings = f.edge->messages.n_pings;
    fake_edge_disconnect(f.node);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations == 3 && f.edge->messages.n_pings > n_pings + 1);
    fake_edge_disconnect(f.node);
    SET(f.edge, holds_snapshots, false);
    WAIT_UNTIL(status_of(&f).epoch == 2);
    WAIT_FOR(f.edge, f.edge->messages.enforced == 11);
    end(&f);
}

/* --- Limits and concurrency --------------------------------------------------------------------------------------- */

Test(guard_sessions, grants_beyond_its_limit_are_denied_and_reported)
{
    struct fixture f;
    prepare(&f);
    f.options.grants_max = 3;
    for (uint32_t i = 2; i < 6; i++)
        fake_edge_put_silently(f.edge, &(struct fake_grant){.number = i, .state = GRANT_ACTIVE, .action = "write"});
    open_guard(&f);
    ready(&f);
    expect_eq(status_of(&f).grants, 3);
    expect_not_null(strstr(status_of(&f).message, "grants_max"));
    end(&f);
}
