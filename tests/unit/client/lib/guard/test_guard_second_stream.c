/* Tests the guard's second stream (rule P11 in docs/design/leases.md) against two fake nodes. */
#include "tests/unit/client/lib/guard_fixture.h"

#define START 11u /* The revision at which the second stream starts. */

static const struct fake_grant revoked = {.number = 1, .state = GRANT_REVOKED};
static const struct fake_grant for_writing = {.number = 2, .state = GRANT_ACTIVE, .action = "write"};

/* Opens a guard with both streams. The fake_edge functions that send a single message then use the second stream. */
static void begin_with_second_stream(struct fixture *f)
{
    prepare(f);
    f->options.terminate_timeout_ms = 600000;
    SET(f->edge, offers_second_stream, true);
    open_guard_with_standby(f);
    fake_edge_progress(f->edge, START); /* The guard needs the hash of its position. */
    WAIT_FOR(f->edge, f->edge->messages.second.n_open == 1);
    SET(f->edge, uses_second_stream, true);
    fake_edge_progress(f->edge, START);
    WAIT_FOR(f->edge, f->edge->messages.second.enforced == START && f->edge->messages.enforced == START);
}

Test(guard_second_stream, starts_at_the_position_of_the_cache)
{
    struct fixture f;
    begin_with_second_stream(&f);
    expect_eq(f.edge->messages.second.revision, START);
    expect_eq(f.edge->messages.second.hash, START);
    expect_eq(f.edge->messages.n_registrations, 1);
    end(&f);
}

Test(guard_second_stream, G5_the_first_copy_is_applied_once_and_each_stream_confirms_only_its_own_revisions)
{
    struct fixture f;
    begin_with_second_stream(&f);
    const struct fake_messages *messages = &f.edge->messages;
    const uint32_t n_grants = f.seen.n_grants;
    fake_edge_event(f.edge, 1, START + 1, &revoked);
    WAIT_FOR(f.edge, messages->second.enforced == START + 1);
    expect_str_eq(verdict(&f), "NO_GRANT");
    expect_eq(messages->received, START);

    expect_eq(fake_edge_put(f.edge, &revoked), START + 1);
    expect_eq(fake_edge_put(f.edge, &for_writing), START + 2);
    WAIT_FOR(f.edge, messages->enforced == START + 2);
    expect_eq(messages->second.enforced, START + 1);
    fake_edge_event(f.edge, 1, START + 2, &for_writing);
    WAIT_FOR(f.edge, messages->second.enforced == START + 2);
    expect_eq(f.seen.n_grants, n_grants + 2);
    end(&f);
}

Test(guard_second_stream, G5_a_confirmation_waits_for_the_termination_of_sessions)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    begin_with_second_stream(&f);
    struct lapse_guard_session *session = begin_session(&f, "db/prod/orders", "read", &decision);
    fake_edge_event(f.edge, 1, START + 1, &revoked);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    (void)fake_edge_put(f.edge, &revoked);
    WAIT_FOR(f.edge, f.edge->messages.received == START + 1);
    expect_eq(f.edge->messages.second.enforced, START);
    lapse_guard_session_close(session, NULL);
    WAIT_FOR(f.edge, f.edge->messages.second.enforced == START + 1);
    end(&f);
}

Test(guard_second_stream, continues_while_the_first_stream_moves_to_its_node)
{
    struct fixture f;
    begin_with_second_stream(&f);
    SET(f.edge, holds_registrations, true);
    fake_node_stop(f.node);
    WAIT_UNTIL(fake_edge_streams(f.standby) == 1);
    fake_edge_event(f.edge, 1, START + 1, &revoked);
    WAIT_FOR(f.edge, f.edge->messages.second.enforced == START + 1);
    expect_eq(f.edge->messages.second.n_opened, 1);
    end(&f);
}

Test(guard_second_stream, closes_when_the_first_stream_has_moved_to_its_node)
{
    struct fixture f;
    begin_with_second_stream(&f);
    fake_node_stop(f.node);
    WAIT_FOR(f.edge, f.edge->messages.second.n_open == 0);
    expect_eq(f.edge->messages.n_registrations, 2);
    end(&f);
}

Test(guard_second_stream, closes_when_the_instance_ends)
{
    struct fixture f;
    begin_with_second_stream(&f);
    SET(f.edge, uses_second_stream, false);
    fake_edge_end(f.edge, GUARD_END_FENCED, LAPSE_FAILED_PRECONDITION);
    WAIT_FOR(f.edge, f.edge->messages.second.n_open == 0);
    end(&f);
}

Test(guard_second_stream, closes_during_a_snapshot)
{
    struct fixture f;
    begin_with_second_stream(&f);
    SET(f.edge, holds_snapshots, true);
    fake_edge_resync(f.edge, 1, START);
    WAIT_FOR(f.edge, f.edge->messages.second.n_open == 0);
    expect(permits(&f));
    end(&f);
}

Test(guard_second_stream, a_first_stream_that_it_has_passed_resumes_instead_of_loading_a_snapshot)
{
    struct fixture f;
    begin_with_second_stream(&f);
    fake_edge_event(f.edge, 1, START + 1, &for_writing);
    wait_revision(&f, START + 1);
    fake_edge_resync(f.edge, 1, START + 1);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations == 2);
    expect_eq(f.edge->messages.registrations[1].revision, START + 1);
    expect_eq(status_of(&f).resyncs, 0);
    end(&f);
}

/* --- A last use whose result is late ------------------------------------------------------------------------------ */

struct pending_use {
    struct lapse_guard *guard;
    pthread_t thread;
    struct lapse_guard_decision decision;
};

static void *run_use(void *arg)
{
    struct pending_use *use = arg;
    const struct lapse_guard_query query = {
        .subject = "user:dev1@example.com", .resource = "db/prod/orders", .action = "write"};
    CHECK(lapse_is_ok(lapse_guard_use(use->guard, &query, 600000, &use->decision, NULL)));
    return NULL;
}

/* Starts a use that gets no result, and delivers the exhaustion of its grant on both streams, as revision START + 2. */
static void overtake_use(struct fixture *f, struct pending_use *use)
{
    struct fake_grant once = {.number = 2, .state = GRANT_ACTIVE, .action = "write", .max_uses = 1};
    begin_with_second_stream(f);
    fake_edge_event(f->edge, 1, fake_edge_put(f->edge, &once), &once);
    WAIT_FOR(f->edge, f->edge->messages.second.enforced == START + 1);
    SET(f->edge, holds_uses, true);
    use->guard = f->guard;
    CHECK(pthread_create(&use->thread, NULL, run_use, use) == 0);
    WAIT_FOR(f->edge, f->edge->messages.use_id[0] != '\0');
    once.state = GRANT_EXHAUSTED;
    fake_edge_event(f->edge, 1, START + 2, &once);
    wait_revision(f, START + 2);
    (void)fake_edge_put(f->edge, &once);
    WAIT_FOR(f->edge, f->edge->messages.received == START + 2);
    expect_eq(f->edge->messages.enforced, START + 1);
    expect_eq(f->edge->messages.second.enforced, START + 1);
    SET(f->edge, uses_second_stream, false);
}

static const char *finish_use(struct fixture *f, struct pending_use *use)
{
    fake_edge_result(f->edge, f->edge->messages.use_id, LAPSE_OK, false);
    CHECK(pthread_join(use->thread, NULL) == 0);
    return use->decision.verdict;
}

Test(guard_second_stream, G5_a_confirmation_waits_for_a_pending_last_use)
{
    struct fixture f;
    struct pending_use use;
    overtake_use(&f, &use);
    expect_str_eq(finish_use(&f, &use), "ALLOWS");
    WAIT_FOR(f.edge, f.edge->messages.second.enforced == START + 2);
    SET(f.edge, holds_uses, false);
    end(&f);
}

Test(guard_second_stream, G5_a_last_use_is_denied_if_the_confirmation_cannot_wait_any_longer)
{
    struct fixture f;
    struct pending_use use;
    overtake_use(&f, &use);
    atomic_store(&f.guard->clock_shift_us, f.options.lease_ms * 1000ll / 2);
    guard_wake(f.guard);
    WAIT_FOR(f.edge, f.edge->messages.enforced == START + 2);
    SET(f.edge, holds_uses, false);
    expect_str_eq(finish_use(&f, &use), "NO_GRANT");
    expect(permits(&f));
    end(&f);
}

/* --- Errors ------------------------------------------------------------------------------------------------------- */

/* Checks that the guard has closed only its second stream, and will not reopen it at once. */
static void expect_harmless_failure(struct fixture *f)
{
    WAIT_FOR(f->edge, f->edge->messages.second.n_open == 0);
    WAIT_UNTIL(__atomic_load_n(&f->guard->loop->second.backoff_us, __ATOMIC_RELAXED) > 0);
    expect(permits(f));
    expect_eq(check_action(f, "read").revision, START);
    expect_eq(status_of(f).reconnects, 0);
    end(f);
}

Test(guard_second_stream, a_report_of_lost_history_only_closes_it)
{
    struct fixture f;
    begin_with_second_stream(&f);
    fake_edge_end(f.edge, 0, LAPSE_DATA_LOSS);
    expect_harmless_failure(&f);
}

Test(guard_second_stream, the_end_of_the_instance_only_closes_it)
{
    struct fixture f;
    begin_with_second_stream(&f);
    fake_edge_end(f.edge, GUARD_END_FENCED, LAPSE_FAILED_PRECONDITION);
    expect_harmless_failure(&f);
}

Test(guard_second_stream, an_invalid_grant_only_closes_it)
{
    struct fixture f;
    char subject[600] = {0};
    begin_with_second_stream(&f);
    memset(subject, 'x', sizeof subject - 1);
    fake_edge_event(f.edge, 1, START + 1, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .subject = subject});
    expect_harmless_failure(&f);
}

Test(guard_second_stream, an_event_of_another_epoch_only_closes_it)
{
    struct fixture f;
    begin_with_second_stream(&f);
    fake_edge_event(f.edge, 2, START + 1, &revoked);
    expect_harmless_failure(&f);
}

Test(guard_second_stream, an_outdated_event_only_closes_it)
{
    struct fixture f;
    begin_with_second_stream(&f);
    fake_edge_event(f.edge, 1, START, &revoked);
    expect_harmless_failure(&f);
}

Test(guard_second_stream, a_malformed_message_only_closes_it)
{
    struct fixture f;
    begin_with_second_stream(&f);
    fake_edge_raw(f.edge, "\xFF\xFF\xFF\xFF", 4);
    expect_harmless_failure(&f);
}

Test(guard_second_stream, closes_when_it_lags_by_a_lease)
{
    struct fixture f;
    begin_with_second_stream(&f);
    wait_revision(&f, fake_edge_put(f.edge, &for_writing));
    atomic_fetch_add(&f.guard->clock_shift_us, 61 * 1000000ll);
    guard_wake(f.guard);
    WAIT_FOR(f.edge, f.edge->messages.second.n_open == 0);
    end(&f);
}
