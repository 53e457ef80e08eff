/* Tests lapse_guard_* against nodes that revoke grants, lag, send invalid data, stop responding or crash
 * (fake_enforcement.h). In every case, the guard must never permit access that has ended, must confirm only what it
 * enforces, and must recover automatically. */
#include "proto/api/encode.h"
#include "tests/unit/client/lib/guard_fixture.h"

/* --- Startup ------------------------------------------------------------------------------------------------------ */

Test(guard, denies_everything_until_it_has_a_complete_cache_and_a_lease)
{
    struct fixture f;
    prepare(&f);
    f.edge->mute = true;
    f.edge->holds_snapshots = true;
    open_guard(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_pings > 0);
    expect_str_eq(verdict(&f), "STARTING");
    expect_eq(check_action(&f, "read").staleness_ms, -1);
    fake_edge_disconnect(f.node);
    pthread_mutex_lock(&f.edge->lock);
    f.edge->mute = f.edge->holds_snapshots = false;
    pthread_mutex_unlock(&f.edge->lock);
    ready(&f);
    expect(permits(&f));
    end(&f);
}

Test(guard, decides_like_the_nodes_and_reports_the_validity_period)
{
    struct fixture f;
    begin(&f);
    struct lapse_guard_decision decision = check_action(&f, "read");
    expect(decision.permit);
    expect_str_eq(decision.grant, fake_edge_id(1));
    expect_eq(decision.epoch, 1);
    expect_eq(decision.revision, 11);
    expect(decision.valid_for_ms > 0 && decision.valid_for_ms <= 3000);
    expect(decision.staleness_ms >= 0);
    decision = check_action(&f, "write");
    expect_str_eq(decision.verdict, "OTHER_ACTION");
    expect_str_eq(decision.grant, fake_edge_id(1));
    struct lapse_guard_query other = {
        .subject = "user:dev2@example.com", .resource = "db/prod/orders", .action = "read"};
    expect_not(lapse_guard_check(f.guard, &other, &decision));
    expect_str_eq(decision.verdict, "NO_GRANT");
    expect_str_eq(decision.grant, "");
    other.resource = "host/web1"; /* The guard's scope covers only db. */
    expect_not(lapse_guard_check(f.guard, &other, &decision));
    expect_str_eq(decision.verdict, "OUT_OF_SCOPE");
    end(&f);
}

Test(guard, registers_with_its_parameters_and_deregisters)
{
    struct fixture f;
    prepare(&f);
    f.options.lease_ms = 2500;
    open_guard(&f);
    ready(&f);
    WAIT_FOR(f.edge, f.edge->messages.received == 11 && f.edge->messages.enforced == 11);
    expect_eq(f.edge->messages.registrations[0].lease_ms, 2500);
    expect_str_eq(f.edge->messages.registrations[0].scope, "db/*");
    expect_eq(f.edge->messages.registrations[0].epoch, 0);
    lapse_guard_close(f.guard);
    expect_eq(f.edge->messages.n_goodbyes, 1);
    fake_edge_free(f.edge);
}

Test(guard, reports_initial_grants_and_grants_that_ended_unobserved)
{
    struct fixture f;
    prepare(&f);
    fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .action = "write"});
    open_guard(&f);
    ready(&f);
    expect_eq(f.seen.n_grants, 2, "before it decided");
    fake_edge_put_silently(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_REVOKED});
    fake_edge_resync(f.edge, 1, 500);
    WAIT_FOR(&f.seen, f.seen.n_gone == 1);
    expect_str_eq(f.seen.gone_grant, fake_edge_id(2));
    /* After it has registered again as a new instance, the guard has an empty cache. It still tracks which grants it
     * has reported to the application. */
    fake_edge_put_silently(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_EXPIRED});
    fake_edge_end(f.edge, GUARD_END_LEASE_EXPIRED, LAPSE_OK);
    WAIT_FOR(&f.seen, f.seen.n_gone == 2);
    expect_str_eq(f.seen.gone_grant, fake_edge_id(1));
    end(&f);
}

Test(guard, G5_is_check_only_only_if_its_options_declare_that)
{
    struct fixture f;
    struct lapse_error error;
    prepare(&f);
    f.options.check_only = false;
    expect_eq(lapse_guard_open(&f.options, &guard_callbacks, &f.seen, &f.guard, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(error.message, "termination is not set"));
    f.options.check_only = true;
    f.options.termination = LAPSE_TERMINATION_ALWAYS;
    expect_eq(lapse_guard_open(&f.options, &guard_callbacks, &f.seen, &f.guard, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(error.message, "cannot both be set"));
    f.options.termination = LAPSE_TERMINATION_NONE;
    open_guard(&f);
    ready(&f);
    expect_eq(f.edge->messages.registrations[0].ends, LAPSE_TERMINATION_NONE);
    end(&f);
}

Test(guard, rejects_options_that_no_cluster_accepts)
{
    struct fixture f;
    struct lapse_error error;
    prepare(&f);
    struct lapse_guard_options bad = f.options;
    bad.id = "";
    expect_eq(lapse_guard_open(&bad, NULL, NULL, &f.guard, &error).code, LAPSE_INVALID_ARGUMENT);
    bad = f.options;
    bad.lease_ms = 999;
    expect_eq(lapse_guard_open(&bad, NULL, NULL, &f.guard, &error).code, LAPSE_INVALID_ARGUMENT);
    bad = f.options;
    bad.n_scope = 9;
    expect_eq(lapse_guard_open(&bad, NULL, NULL, &f.guard, &error).code, LAPSE_INVALID_ARGUMENT);
    const char *step[1] = {"db/../hr"};
    bad = f.options;
    bad.scope = step;
    expect_eq(lapse_guard_open(&bad, NULL, NULL, &f.guard, &error).code, LAPSE_INVALID_ARGUMENT);
    bad = f.options;
    bad.client.endpoints = "nowhere";
    expect_eq(lapse_guard_open(&bad, NULL, NULL, &f.guard, &error).code, LAPSE_INVALID_ARGUMENT);
    open_guard(&f); /* Closed again immediately. */
    end(&f);
}

/* --- Revocation and expiry ---------------------------------------------------------------------------------------- */

Test(guard, a_revocation_is_denied_before_it_is_confirmed)
{
    struct fixture f;
    begin(&f);
    expect(permits(&f));
    uint64_t revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    WAIT_FOR(f.edge, f.edge->messages.received >= revision);
    expect_str_eq(verdict(&f), "NO_GRANT");
    WAIT_FOR(f.edge, f.edge->messages.enforced >= revision);
    WAIT_FOR(&f.seen, f.seen.n_grants == 2);
    end(&f);
}

Test(guard, marks_are_confirmed_too)
{
    struct fixture f;
    begin(&f);
    fake_edge_progress(f.edge, 5000);
    WAIT_FOR(f.edge, f.edge->messages.enforced == 5000);
    expect(permits(&f));
    end(&f);
}

Test(guard, a_mark_in_a_pong_is_confirmed_by_the_next_ping_and_an_event_immediately)
{
    struct fixture f;
    begin(&f);
    fake_edge_progress(f.edge, 4000);
    WAIT_FOR(f.edge, f.edge->messages.enforced == 4000);
    pthread_mutex_lock(&f.edge->lock);
    f.edge->pong_mark = 5000;
    pthread_mutex_unlock(&f.edge->lock);
    WAIT_FOR(f.edge, f.edge->messages.confirmed == 5000 && f.edge->messages.received == 4000);
    uint64_t revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
    end(&f);
}

Test(guard, descendants_of_an_ended_grant_are_denied)
{
    struct fixture f;
    begin(&f);
    fake_edge_put(f.edge, &(struct fake_grant){.number = 3, .parent = 2, .action = "write", .state = GRANT_ACTIVE});
    fake_edge_put(f.edge, &(struct fake_grant){.number = 4, .parent = 3, .action = "drop", .state = GRANT_ACTIVE});
    uint64_t revision =
        fake_edge_put(f.edge, &(struct fake_grant){.number = 5, .action = "see", .state = GRANT_ACTIVE});
    wait_revision(&f, revision);
    expect_str_eq(check_action(&f, "write").verdict, "OTHER_ACTION", "its parent is not there");
    revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .action = "stat", .state = GRANT_ACTIVE});
    wait_revision(&f, revision);
    expect(check_action(&f, "write").permit && check_action(&f, "drop").permit);
    expect_eq(status_of(&f).grants, 5);
    revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .action = "stat", .state = GRANT_REVOKED});
    WAIT_FOR(f.edge, f.edge->messages.received >= revision);
    expect_not(check_action(&f, "write").permit || check_action(&f, "drop").permit || check_action(&f, "stat").permit);
    expect(check_action(&f, "see").permit && check_action(&f, "read").permit);
    end(&f);
}

Test(guard, G3_a_deadline_is_enforced_without_a_network)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    struct lapse_guard_query query = {
        .subject = "user:dev1@example.com", .resource = "db/prod/short", .action = "read"};
    begin(&f);
    struct fake_grant grant = {.number = 2, .state = GRANT_ACTIVE, .resource = "db/prod/short"};
    grant.deadline_ms = fake_edge_time_ms(f.edge) + 700;
    wait_revision(&f, fake_edge_put(f.edge, &grant));
    fake_node_stop(f.node);
    do {
        int64_t time_ms = fake_edge_time_ms(f.edge);
        bool permit = lapse_guard_check(f.guard, &query, &decision);
        expect(!permit || time_ms < grant.deadline_ms);
        usleep(CHECK_INTERVAL_US);
    } while (decision.permit);
    expect(strcmp(decision.verdict, "PAST_DEADLINE") == 0 || strcmp(decision.verdict, "STALE") == 0);
    lapse_guard_close(f.guard);
    fake_edge_free(f.edge);
}

Test(guard, G3_deadlines_are_enforced_early_where_clocks_may_pause)
{
    struct fixture f;
    prepare(&f);
    f.options.pause_ms = 10000;
    open_guard(&f);
    ready(&f);
    expect(permits(&f));
    struct fake_grant grant = {.number = 1, .state = GRANT_ACTIVE};
    grant.deadline_ms = fake_edge_time_ms(f.edge) + 9000;
    wait_revision(&f, fake_edge_put(f.edge, &grant));
    expect_str_eq(verdict(&f), "PAST_DEADLINE");
    end(&f);
}

Test(guard, without_cluster_time_nothing_with_a_deadline_is_permitted)
{
    struct fixture f;
    prepare(&f);
    f.edge->no_time = true;
    open_guard(&f);
    ready(&f);
    expect_str_eq(verdict(&f), "PAST_DEADLINE");
    end(&f);
}

/* --- Connections -------------------------------------------------------------------------------------------------- */

Test(guard, decides_while_its_lease_lasts_and_resumes_at_its_position)
{
    struct fixture f;
    begin(&f);
    uint16_t port = fake_node_port(f.node);
    wait_revision(&f,
                  fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .action = "write"}));
    fake_node_stop(f.node);
    expect(permits(&f) || strcmp(verdict(&f), "STALE") == 0);
    WAIT_UNTIL(strcmp(verdict(&f), "STALE") == 0);
    WAIT_FOR(&f.seen, f.seen.state == LAPSE_GUARD_STALE);
    f.node = fake_node_start(f.edge->cluster, port);
    ready(&f);
    expect(permits(&f));
    struct fake_messages *messages = &f.edge->messages;
    expect_eq(messages->registrations[messages->n_registrations - 1].epoch, 1);
    expect_eq(messages->registrations[messages->n_registrations - 1].revision, 12);
    expect_arr_eq(messages->registrations[0].instance, messages->registrations[messages->n_registrations - 1].instance,
                  16);
    expect_eq(status_of(&f).resyncs, 0);
    expect_eq(status_of(&f).reconnects, 1);
    end(&f);
}

Test(guard, receives_missed_revocations_on_the_next_stream)
{
    struct fixture f;
    begin(&f);
    SET(f.edge, holds_registrations, true);
    fake_edge_disconnect(f.node);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations == 2);
    uint64_t revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    SET(f.edge, holds_registrations, false);
    WAIT_FOR(f.edge, f.edge->messages.enforced >= revision);
    ready(&f);
    expect_str_eq(verdict(&f), "NO_GRANT");
    end(&f);
}

Test(guard, a_snapshot_replaces_the_cache_atomically)
{
    struct fixture f;
    begin(&f);
    fake_edge_put_silently(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    fake_edge_put_silently(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .action = "write"});
    fake_edge_resync(f.edge, 1, 500);
    wait_revision(&f, 500);
    expect_str_eq(verdict(&f), "OTHER_ACTION");
    expect(check_action(&f, "write").permit);
    WAIT_FOR(f.edge, f.edge->messages.enforced == 500);
    expect_eq(status_of(&f).resyncs, 1);
    end(&f);
}

Test(guard, decides_from_the_old_cache_until_a_snapshot_is_complete)
{
    struct fixture f;
    begin(&f);
    SET(f.edge, holds_snapshots, true);
    fake_edge_put_silently(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    fake_edge_put_silently(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .action = "write"});
    fake_edge_resync(f.edge, 1, 500);
    WAIT_UNTIL(status_of(&f).resyncs == 1);
    expect(permits(&f));
    expect_not(check_action(&f, "write").permit);
    expect_eq(check_action(&f, "read").revision, 11);
    end(&f);
}

Test(guard, G5_applies_the_events_within_a_snapshot_to_that_snapshot)
{
    struct fixture f;
    prepare(&f);
    fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .action = "write"});
    f.edge->holds_snapshots = true;
    f.options.lease_ms = f.edge->ttl_ms = 60000;
    open_guard(&f);
    WAIT_FOR(&f.seen, f.seen.n_grants == 2);
    fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_REVOKED, .action = "write"});
    fake_edge_put(f.edge, &(struct fake_grant){.number = 3, .state = GRANT_ACTIVE, .action = "drop"});
    fake_edge_lock(f.edge, LOCK_RESOURCE, "db/test/*");
    const uint64_t revision =
        fake_edge_put(f.edge, &(struct fake_grant){.number = 4, .state = GRANT_ACTIVE, .resource = "db/test/a"});
    WAIT_FOR(&f.seen, f.seen.n_grants == 5);
    expect_str_eq(verdict(&f), "STARTING");
    WAIT_FOR(f.edge, true);
    expect_eq(f.edge->messages.n_acks, 0);

    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    expect(lapse_is_ok(proto_encode_watch_snapshot_end(&(struct response_position){1, revision, 1}, &bytes)));
    fake_edge_raw(f.edge, bytes.data, bytes.len);
    buf_free(&bytes);
    ready(&f);
    expect(permits(&f) && check_action(&f, "drop").permit);
    expect_not(check_action(&f, "write").permit);
    struct lapse_guard_decision decision;
    expect_null(begin_session(&f, "db/test/a", "read", &decision));
    expect_str_eq(decision.verdict, "LOCKED");
    expect_eq(f.edge->messages.n_registrations, 1);
    end(&f);
}

Test(guard, G5_a_lock_within_a_snapshot_terminates_sessions_even_if_it_is_lifted)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    prepare(&f);
    fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .resource = "db/test/a"});
    f.options.lease_ms = f.edge->ttl_ms = 60000;
    open_guard(&f);
    ready(&f);
    struct lapse_guard_session *bystander = begin_session(&f, "db/prod/orders", "read", &decision);
    struct lapse_guard_session *session = begin_session(&f, "db/test/a", "read", &decision);
    SET(f.edge, holds_snapshots, true);
    fake_edge_end(f.edge, GUARD_END_LEASE_EXPIRED, LAPSE_ABORTED);
    WAIT_UNTIL(status_of(&f).registrations == 2);
    fake_edge_lock(f.edge, LOCK_RESOURCE, "db/test/*");
    fake_edge_unlock(f.edge, "db/test/*");
    fake_edge_put(f.edge, &(struct fake_grant){.number = 3, .state = GRANT_ACTIVE});
    WAIT_FOR(&f.seen, f.seen.n_grants == 5);
    expect_not(lapse_guard_session_is_valid(session));
    expect(lapse_guard_session_is_valid(bystander));
    lapse_guard_session_close(session, NULL);
    lapse_guard_session_close(bystander, NULL);
    end(&f);
}

Test(guard, another_epoch_begins_with_a_snapshot)
{
    struct fixture f;
    begin(&f);
    fake_edge_restore(f.edge, 2, 3, "recovery.key");
    fake_edge_disconnect(f.node);
    WAIT_UNTIL(status_of(&f).epoch == 2);
    expect_eq(check_action(&f, "read").revision, 3);
    WAIT_FOR(f.edge, f.edge->messages.enforced == 3);
    end(&f);
}

Test(guard, leaves_a_node_that_does_not_renew_the_lease)
{
    struct fixture f;
    prepare(&f);
    struct fake_node *other = fake_node_start(f.edge->cluster, 0);
    f.options.client.endpoints = fake_endpoints(f.edge->cluster);
    f.options.lease_ms = 1500;
    open_guard(&f);
    ready(&f);
    struct fake_node *used = fake_edge_streams(f.node) > 0 ? f.node : other;
    struct fake_node *unused = used == other ? f.node : other;
    fake_edge_mute(used, true);
    WAIT_UNTIL(fake_edge_streams(unused) > 0);
    expect(permits(&f) || strcmp(verdict(&f), "STALE") == 0);
    ready(&f);
    end(&f);
}

static int64_t registered_ms(struct fixture *f, uint32_t n)
{
    WAIT_FOR(f->edge, f->edge->messages.n_registrations == n);
    return clock_boot_ms();
}

/* Opens a guard with a fresh one-minute lease. With that much time left, the guard delays a reconnect until the last
 * quarter of `reconnect_window_ms`. */
static void start_on_overloaded_node(struct fixture *f, uint32_t reconnect_window_ms)
{
    prepare(f);
    f->options.lease_ms = 60000;
    SET(f->edge, ttl_ms, 60000);
    SET(f->edge, reconnect_window_ms, reconnect_window_ms);
    open_guard(f);
    ready(f);
}

Test(guard, delays_its_reconnect_after_a_node_failure_and_keeps_deciding)
{
    struct fixture f;
    start_on_overloaded_node(&f, 400);
    int64_t cut_ms = clock_boot_ms();
    fake_edge_disconnect(f.node);
    WAIT_UNTIL(status_of(&f).reconnects == 1);
    expect(permits(&f));
    expect_geq(registered_ms(&f, 2) - cut_ms, 150);
    end(&f);
}

Test(guard, reconnects_without_a_delay_on_its_standby_connection)
{
    struct fixture f;
    prepare(&f);
    SET(f.edge, reconnect_window_ms, 400);
    open_guard_with_standby(&f);
    const int64_t not_before_ms = f.guard->loop->failover.pending.not_before_ms;
    fake_node_stop(f.node);
    WAIT_UNTIL(fake_edge_streams(f.standby) == 1);
    expect_eq(f.guard->loop->failover.pending.not_before_ms, not_before_ms, "the guard has scheduled no delay");
    end(&f);
}

Test(guard, repeats_its_confirmation_with_its_registration_and_again_for_older_nodes)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    prepare(&f);
    f.options.terminate_timeout_ms = 600000; /* The session must not time out. */
    open_guard(&f);
    ready(&f);
    const struct fake_messages *messages = &f.edge->messages;
    expect_eq(messages->registrations[0].received, 0);
    struct lapse_guard_session *session = begin_session(&f, "db/prod/orders", "read", &decision);
    const uint64_t revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    WAIT_FOR(f.edge, messages->received == revision && messages->enforced == revision - 1);
    const uint32_t n_registrations = messages->n_registrations;
    SET(f.edge, messages.received, 0);
    fake_edge_disconnect(f.node);
    WAIT_FOR(f.edge, messages->n_registrations > n_registrations && messages->received == revision);
    expect_eq(messages->registrations[n_registrations].received, revision);
    expect_eq(messages->registrations[n_registrations].enforced, revision - 1, "the session is still open");
    lapse_guard_session_close(session, NULL);
    end(&f);
}

Test(guard, delays_its_handshake_unless_a_reload_is_requested)
{
    struct fixture f;
    start_on_overloaded_node(&f, 40000);
    uint16_t port = fake_node_port(f.node);
    fake_node_stop(f.node);
    WAIT_UNTIL(status_of(&f).reconnects == 1);
    usleep(100000);
    expect_null(strstr(status_of(&f).message, "cannot connect"));
    f.node = fake_node_start(f.edge->cluster, port);
    int64_t told_ms = clock_boot_ms();
    expect(lapse_is_ok(lapse_guard_reload(f.guard, NULL)));
    expect_lt(registered_ms(&f, 2) - told_ms, 20000);
    end(&f);
}

Test(guard, pings_slowly_after_a_pong_without_a_renewal_while_its_lease_lasts)
{
    struct fixture f;
    prepare(&f);
    SET(f.edge, ttl_ms, 60000);
    const int64_t opened_ms = clock_boot_ms();
    open_guard(&f);
    ready(&f);
    SET(f.edge, ttl_ms, 0);
    WAIT_FOR(f.edge, f.edge->messages.n_pings >= 10);
    pthread_mutex_lock(&f.edge->lock);
    expect_leq(f.edge->messages.n_pings, 2 * f.edge->messages.n_registrations + (clock_boot_ms() - opened_ms) / 225,
               "two at the start of each stream, and then at the usual interval");
    pthread_mutex_unlock(&f.edge->lock);
    end(&f);
}

Test(guard, does_not_leave_its_node_because_of_its_own_delay)
{
    struct fixture f;
    begin(&f);
    pthread_mutex_lock(&f.guard->lock); /* Blocks the guard's thread. */
    usleep(3100000);
    pthread_mutex_unlock(&f.guard->lock);
    ready(&f);
    expect_eq(status_of(&f).reconnects, 0);
    end(&f);
}

Test(guard, gives_an_overloaded_node_more_time_after_an_event_and_then_leaves)
{
    struct fixture f;
    prepare(&f);
    SET(f.edge, reconnect_window_ms, 5000);
    int64_t opened_ms = clock_boot_ms();
    open_guard(&f);
    ready(&f);
    SET(f.edge, mute, true);
    fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    expect_geq(registered_ms(&f, 2) - opened_ms, 1950, "two thirds of its lease, not one third");
    end(&f);
}

Test(guard, waits_longer_for_the_next_node_when_one_did_not_admit_it_within_its_lease)
{
    struct fixture f;
    prepare(&f);
    f.options.lease_ms = 1000;
    SET(f.edge, holds_registrations, true);
    open_guard(&f);
    const int64_t third_ms = registered_ms(&f, 3); /* The first is the stream, and the others are hedges. */
    expect_geq(registered_ms(&f, 4) - third_ms, 1900);
    SET(f.edge, holds_registrations, false);
    end(&f);
}

Test(guard, keeps_its_stream_while_no_node_admits_it_and_resumes_there)
{
    struct fixture f;
    begin(&f);
    const uint64_t reconnects = status_of(&f).reconnects;
    SET(f.edge, holds_registrations, true);
    SET(f.edge, ttl_ms, 0);
    WAIT_FOR(&f.seen, f.seen.state == LAPSE_GUARD_STALE);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations >= 2);
    expect_eq(status_of(&f).reconnects, reconnects);
    WAIT_UNTIL(strstr(status_of(&f).message, "timeout waiting for a lease renewal") != NULL);
    SET(f.edge, ttl_ms, 3000);
    ready(&f);
    expect(permits(&f));
    end(&f);
}

Test(guard, the_time_before_its_start_does_not_count_as_a_delay_of_its_thread)
{
    struct fixture f;
    prepare(&f);
    fake_node_stop(f.node); /* A stream would restart the wait. */
    const int64_t opened_ms = clock_boot_ms();
    open_guard(&f);
    WAIT_UNTIL(strstr(status_of(&f).message, "127.0.0.1") != NULL);
    const int64_t late_ms = f.guard->loop->failover.wait.late_us / 1000;
    expect_leq(late_ms, 2 * (clock_boot_ms() - opened_ms + 1), "a real delay counts at most twice");
    end(&f);
}

Test(guard, a_starting_guard_that_gets_events_but_no_lease_tries_another_node)
{
    struct fixture f;
    prepare(&f);
    f.options.lease_ms = 1000;
    fake_edge_mute(f.node, true);
    struct fake_node *other = fake_node_start(f.edge->cluster, 0);
    const uint16_t port = fake_node_port(other);
    f.options.client.endpoints = fake_endpoints(f.edge->cluster);
    fake_node_stop(other);
    open_guard(&f);
    WAIT_UNTIL(fake_edge_streams(f.node) > 0);
    (void)fake_node_start(f.edge->cluster, port);
    for (int i = 0; !permits(&f); i++, usleep(20000)) {
        expect_lt(i, 3000, "the guard has stayed at its node");
        fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .action = "write"});
    }
    end(&f);
}

Test(guard, tries_another_node_if_its_stream_is_overdue_after_a_goaway)
{
    struct fixture f;
    prepare(&f);
    struct fake_node *other = fake_node_start(f.edge->cluster, 0);
    const uint16_t port = fake_node_port(other);
    f.options.client.endpoints = fake_endpoints(f.edge->cluster);
    fake_node_stop(other);
    open_guard(&f);
    ready(&f);
    fake_edge_goaway(f.node);
    fake_edge_mute(f.node, true);
    other = fake_node_start(f.edge->cluster, port);
    WAIT_UNTIL(fake_edge_streams(other) > 0 && fake_edge_streams(f.node) == 0 && permits(&f));
    end(&f);
}

Test(guard, denies_after_the_machine_resumes_from_suspension)
{
    struct fixture f;
    begin(&f);
    expect(permits(&f));
    atomic_fetch_add(&f.guard->clock_shift_us, 3600LL * 1000000);
    expect_str_eq(verdict(&f), "STALE"); /* The first check after the clock jump must already deny access. */
    guard_wake(f.guard);
    ready(&f);
    expect(permits(&f));
    end(&f);
}

/* --- The cluster's decisions about the instance ------------------------------------------------------------------- */

Test(guard, an_instance_whose_lease_expired_restarts_with_an_empty_cache)
{
    struct fixture f;
    begin(&f);
    SET(f.edge, holds_registrations, true);
    fake_edge_end(f.edge, 1, LAPSE_ABORTED);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations == 2);
    expect_str_eq(verdict(&f), "STARTING");
    expect_eq(status_of(&f).grants, 0);
    expect_eq(f.edge->messages.registrations[1].epoch, 0);
    expect_arr_neq(f.edge->messages.registrations[0].instance, f.edge->messages.registrations[1].instance, 16);
    SET(f.edge, holds_registrations, false);
    fake_edge_disconnect(f.node);
    ready(&f);
    ready(&f);
    expect(permits(&f));
    end(&f);
}

Test(guard, a_fenced_guard_denies_permanently)
{
    struct fixture f;
    begin(&f);
    fake_edge_end(f.edge, 2, LAPSE_FAILED_PRECONDITION);
    WAIT_FOR(&f.seen, f.seen.state == LAPSE_GUARD_FENCED);
    expect_str_eq(verdict(&f), "FENCED");
    struct lapse_error error = {0};
    expect_eq(lapse_guard_wait_ready(f.guard, 60000, &error).code, LAPSE_UNAVAILABLE);
    expect_not_null(strstr(error.message, "another process"));
    usleep(300000); /* a reconnect would come within 50 ms */
    expect_eq(f.edge->messages.n_registrations, 1);
    end(&f);
}

Test(guard, permanent_errors_are_reported)
{
    struct fixture f;
    prepare(&f);
    f.edge->refuses = LAPSE_PERMISSION_DENIED;
    open_guard(&f);
    WAIT_FOR(&f.seen, f.seen.state == LAPSE_GUARD_FAILED);
    expect_str_eq(verdict(&f), "FAILED");
    expect_not_null(strstr(status_of(&f).message, "not this one"));
    usleep(300000);
    expect_eq(f.edge->messages.n_registrations, 1, "it tries slowly");
    end(&f);
}

Test(guard, restarts_when_the_cluster_has_lost_its_history)
{
    struct fixture f;
    begin(&f);
    SET(f.edge, refuses, LAPSE_FAILED_PRECONDITION);
    fake_edge_disconnect(f.node);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations >= 3);
    pthread_mutex_lock(&f.edge->lock);
    f.edge->refuses = LAPSE_OK;
    expect_eq(f.edge->messages.registrations[1].revision, 11);
    expect_eq(f.edge->messages.registrations[2].revision, 0);
    expect_arr_neq(f.edge->messages.registrations[1].instance, f.edge->messages.registrations[2].instance, 16);
    pthread_mutex_unlock(&f.edge->lock);
    ready(&f);
    end(&f);
}

/* --- Hostile nodes ------------------------------------------------------------------------------------------------ */

/* Waits until the guard has abandoned the stream and registered again, and checks that it still denies the action
 * "write". */
static void expect_left(struct fixture *f)
{
    WAIT_FOR(f->edge, f->edge->messages.n_registrations >= 2);
    expect_not(check_action(f, "write").permit);
}

Test(guard, an_outdated_event_ends_the_stream)
{
    struct fixture f;
    begin(&f);
    uint64_t revision =
        fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_REVOKED, .action = "write"});
    wait_revision(&f, revision);
    fake_edge_event(f.edge, 1, revision, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .action = "write"});
    expect_left(&f);
    expect(permits(&f));
    end(&f);
}

Test(guard, an_outdated_mark_ends_the_stream)
{
    struct fixture f;
    begin(&f);
    fake_edge_progress(f.edge, 4);
    expect_left(&f);
    expect_eq(check_action(&f, "read").revision, 11);
    end(&f);
}

Test(guard, an_event_of_another_epoch_ends_the_stream)
{
    struct fixture f;
    begin(&f);
    fake_edge_event(f.edge, 9, 5000, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .action = "write"});
    expect_left(&f);
    expect_eq(check_action(&f, "read").epoch, 1);
    end(&f);
}

Test(guard, an_outdated_snapshot_is_rejected)
{
    struct fixture f;
    begin(&f);
    fake_edge_put_silently(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .action = "write"});
    fake_edge_resync(f.edge, 1, 5);
    expect_left(&f);
    end(&f);
}

Test(guard, a_malformed_message_ends_the_stream)
{
    struct fixture f;
    begin(&f);
    fake_edge_raw(f.edge, "\xFF\xFF\xFF\xFF", 4);
    expect_left(&f);
    end(&f);
}

Test(guard, a_malformed_member_list_is_reported_as_such)
{
    struct fixture f;
    begin(&f);
    SET(f.edge, holds_registrations, true);       /* A new registration would clear the message. */
    fake_edge_raw(f.edge, "\x72\x02\x10\x01", 4); /* A membership with an epoch, but without members. */
    expect_left(&f);
    expect_not_null(strstr(status_of(&f).message, "malformed member list"));
    end(&f);
}

Test(guard, an_invalid_grant_empties_the_cache)
{
    struct fixture f;
    char subject[600];
    begin(&f);
    memset(subject, 'x', sizeof subject - 1);
    subject[sizeof subject - 1] = '\0';
    SET(f.edge, revision, 12);
    fake_edge_event(f.edge, 1, 12, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .subject = subject});
    WAIT_FOR(f.edge, f.edge->messages.n_registrations >= 2);
    expect_eq(f.edge->messages.registrations[1].revision, 0);
    ready(&f);
    end(&f);
}

/* --- Problems ----------------------------------------------------------------------------------------------------- */

Test(guard, pings_report_the_problem_of_the_application_or_an_expired_lease)
{
    struct fixture f;
    char too_long[LIMIT_POINT_PROBLEM + 2] = "";
    begin(&f);
    const char *reported = f.edge->messages.problem;
    lapse_guard_set_problem(f.guard, "the database is down\nsecond line");
    WAIT_FOR(f.edge, strcmp(reported, "the database is down") == 0);
    WAIT_UNTIL(permits(&f));
    memset(too_long, 'x', LIMIT_POINT_PROBLEM - 1);
    memcpy(too_long + LIMIT_POINT_PROBLEM - 1, "\xc3\xa9", 2);
    lapse_guard_set_problem(f.guard, too_long);
    WAIT_FOR(f.edge, strlen(reported) == LIMIT_POINT_PROBLEM - 1);
    lapse_guard_set_problem(f.guard, NULL);
    WAIT_FOR(f.edge, reported[0] == '\0');
    SET(f.edge, ttl_ms, 0);
    atomic_fetch_add(&f.guard->clock_shift_us, 3600 * 1000000ll);
    WAIT_FOR(f.edge, strstr(reported, "lease has expired") != NULL);
    end(&f);
}
