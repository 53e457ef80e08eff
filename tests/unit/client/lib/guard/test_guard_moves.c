/* Tests sessions whose grant expires: which of them move to another grant, and what happens to a session that moved
 * before the cluster reported how its grant ended (guard_fixture.h). */
#include "tests/unit/client/lib/guard_fixture.h"

#define SOON_MS 400

static struct fake_grant write_grant_spec(uint32_t number, int64_t deadline_ms)
{
    return (struct fake_grant){.number = number, .state = GRANT_ACTIVE, .action = "write", .deadline_ms = deadline_ms};
}

static void put_grant(struct fixture *f, struct fake_grant grant)
{
    wait_revision(f, fake_edge_put(f->edge, &grant));
}

static uint64_t end_grant(struct fixture *f, uint32_t number, enum grant_state state)
{
    return fake_edge_put(f->edge, &(struct fake_grant){.number = number, .state = state, .action = "write"});
}

/* Starts a session under grant 2, which expires soon, and adds grant 3 with the deadline `other_deadline_ms`. */
static struct lapse_guard_session *begin_soon_over(struct fixture *f, int64_t other_deadline_ms)
{
    struct lapse_guard_decision decision;
    begin(f);
    put_grant(f, write_grant_spec(2, fake_edge_time_ms(f->edge) + SOON_MS));
    struct lapse_guard_session *session = begin_session(f, "db/prod/orders", "write", &decision);
    expect_str_eq(decision.grant, fake_edge_id(2));
    put_grant(f, write_grant_spec(3, other_deadline_ms));
    return session;
}

static void wait_moved(struct fixture *f, uint32_t times, uint32_t grant)
{
    WAIT_FOR(&f->seen, f->seen.n_moves == times);
    expect_str_eq(f->seen.moved_to, fake_edge_id(grant));
    expect_eq(f->seen.n_ends, 0, "%s", f->seen.reason);
}

static void close_session(struct fixture *f, struct lapse_guard_session *session)
{
    lapse_guard_session_close(session, NULL);
    end(f);
}

Test(guard_moves, an_explicit_move_requires_a_cached_grant_that_allows_the_query_for_longer)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    begin(&f);
    const int64_t deadline_ms = fake_edge_time_ms(f.edge) + 3600 * 1000;
    put_grant(&f, write_grant_spec(2, deadline_ms));
    struct lapse_guard_session *session = begin_session(&f, "db/prod/orders", "write", &decision);
    put_grant(&f, write_grant_spec(3, deadline_ms - 1));
    put_grant(
        &f, (struct fake_grant){.number = 4, .state = GRANT_ACTIVE, .action = "drop", .deadline_ms = deadline_ms + 1});
    put_grant(&f, write_grant_spec(5, deadline_ms + 1));
    expect(!lapse_guard_session_move(session, fake_edge_id(3)), "an earlier deadline");
    expect(!lapse_guard_session_move(session, fake_edge_id(4)), "another action");
    expect(!lapse_guard_session_move(session, fake_edge_id(6)), "an unknown grant");
    expect(lapse_guard_session_move(session, fake_edge_id(5)));
    (void)end_grant(&f, 2, GRANT_REVOKED);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    close_session(&f, session);
}

/* Starts a session under grant 2, and registers a new instance that gets no lease. Then adds grant 3, which extends the
 * grant `extends`, and grant 4, which extends grant 3. */
static struct lapse_guard_session *keep_session_without_lease(struct fixture *f, uint32_t extends)
{
    struct lapse_guard_decision decision;
    begin(f);
    struct fake_grant grant = write_grant_spec(2, fake_edge_time_ms(f->edge) + 3600 * 1000);
    put_grant(f, grant);
    struct lapse_guard_session *session = begin_session(f, "db/prod/orders", "write", &decision);
    SET(f->edge, ttl_ms, 0);
    fake_edge_end(f->edge, GUARD_END_LEASE_EXPIRED, LAPSE_ABORTED);
    WAIT_UNTIL(status_of(f).registrations == 2);
    for (grant.extends = extends; grant.number < 4; grant.extends = grant.number) {
        grant.number++;
        grant.deadline_ms++;
        const uint64_t revision = fake_edge_put(f->edge, &grant);
        WAIT_FOR(f->edge, f->edge->messages.received >= revision);
    }
    return session;
}

Test(guard_moves, G5_no_session_moves_to_an_unrelated_grant_before_the_first_lease_of_a_new_instance)
{
    struct fixture f;
    struct lapse_guard_session *session = keep_session_without_lease(&f, 0);
    expect_not(lapse_guard_session_move(session, fake_edge_id(3)));
    expect_eq(f.seen.n_ends, 0);
    (void)end_grant(&f, 2, GRANT_COMPLETED);
    WAIT_FOR(&f.seen, f.seen.n_ends + f.seen.n_moves == 1);
    expect_eq(f.seen.n_moves, 0);
    close_session(&f, session);
}

Test(guard_moves, G11_a_session_moves_to_an_extension_before_the_first_lease_of_a_new_instance)
{
    struct fixture f;
    struct lapse_guard_session *session = keep_session_without_lease(&f, 2);
    const struct fake_grant unrelated = write_grant_spec(5, fake_edge_time_ms(f.edge) + 2 * 3600 * 1000);
    (void)fake_edge_put(f.edge, &unrelated);
    (void)end_grant(&f, 2, GRANT_EXPIRED);
    WAIT_FOR(&f.seen, f.seen.n_ends + f.seen.n_moves == 1);
    expect_eq(f.seen.n_ends, 0);
    expect_str_eq(f.seen.moved_to, fake_edge_id(4));
    close_session(&f, session);
}

Test(guard_moves, sessions_of_a_completed_grant_move_to_another_grant)
{
    struct fixture f;
    struct lapse_guard_session *session = begin_soon_over(&f, 0);
    uint64_t revision = end_grant(&f, 2, GRANT_COMPLETED);
    wait_moved(&f, 1, 3);
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
    fake_edge_resync(f.edge, 1, 500); /* The guard has already received the event that ended the grant. */
    WAIT_FOR(f.edge, f.edge->messages.enforced == 500);
    expect_eq(f.seen.n_ends, 0);
    close_session(&f, session);
}

Test(guard_moves, a_session_leaves_a_grant_that_is_completed_during_a_snapshot)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    begin(&f);
    put_grant(&f, write_grant_spec(2, 0));
    put_grant(&f, write_grant_spec(3, fake_edge_time_ms(f.edge) + 3600 * 1000));
    struct lapse_guard_session *session = begin_session(&f, "db/prod/orders", "write", &decision);
    expect_str_eq(decision.grant, fake_edge_id(2));
    SET(f.edge, holds_snapshots, true);
    fake_edge_resync(f.edge, 1, 500);
    WAIT_UNTIL(status_of(&f).resyncs == 1);
    (void)end_grant(&f, 2, GRANT_COMPLETED);
    wait_moved(&f, 1, 3);
    close_session(&f, session);
}

Test(guard_moves, G5_a_revocation_terminates_sessions_despite_other_grants)
{
    struct fixture f;
    struct lapse_guard_session *session = begin_soon_over(&f, 0);
    (void)end_grant(&f, 2, GRANT_REVOKED);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "REVOKED");
    expect_eq(f.seen.n_moves, 0);
    close_session(&f, session);
}

Test(guard_moves, a_session_does_not_move_to_a_counted_or_different_grant)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    begin(&f);
    put_grant(&f, write_grant_spec(2, fake_edge_time_ms(f.edge) + SOON_MS));
    struct lapse_guard_session *session = begin_session(&f, "db/prod/orders", "write", &decision);
    struct fake_grant counted = write_grant_spec(3, 0), bound = write_grant_spec(4, 0), other = write_grant_spec(5, 0);
    counted.max_uses = 5;
    bound.network = "10.2.0.0/16";
    other.resource = "db/prod/customers";
    put_grant(&f, counted);
    put_grant(&f, bound);
    put_grant(&f, other);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "EXPIRED");
    expect_eq(f.seen.n_moves, 0);
    close_session(&f, session);
}

Test(guard_moves, a_pinned_session_ends_with_its_grant)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    struct lapse_error error;
    begin(&f);
    put_grant(&f, write_grant_spec(2, fake_edge_time_ms(f.edge) + SOON_MS));
    const struct lapse_guard_session_options options = {
        .query = {.subject = "user:dev1@example.com", .resource = "db/prod/orders", .action = "write"},
        .data = &f.seen,
        .pinned = true};
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, &error)));
    put_grant(&f, write_grant_spec(3, 0));
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_eq(f.seen.n_moves, 0);
    close_session(&f, session);
}

/* The revocation is committed just before the deadline, but its event arrives after the deadline. */
Test(guard_moves, G5_a_late_revocation_reaches_a_session_that_has_moved)
{
    struct fixture f;
    struct lapse_guard_session *session = begin_soon_over(&f, 0);
    wait_moved(&f, 1, 3);
    uint64_t revision = end_grant(&f, 2, GRANT_REVOKED);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "REVOKED");
    expect_str_eq(f.seen.ended_grant, fake_edge_id(2));
    expect_not(lapse_guard_session_is_valid(session));
    WAIT_FOR(f.edge, f.edge->messages.received == revision);
    expect_lt(f.edge->messages.enforced, revision, "it is still inside");
    lapse_guard_session_close(session, NULL);
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
    end(&f);
}

Test(guard_moves, G5_a_late_revocation_reaches_a_session_that_has_moved_twice)
{
    struct fixture f;
    struct lapse_guard_session *session = begin_soon_over(&f, 1);
    put_grant(&f, write_grant_spec(3, fake_edge_time_ms(f.edge) + 2 * SOON_MS));
    wait_moved(&f, 1, 3);
    put_grant(&f, write_grant_spec(4, 0));
    wait_moved(&f, 2, 4);
    uint64_t revision = end_grant(&f, 3, GRANT_EXPIRED);
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
    (void)end_grant(&f, 2, GRANT_REVOKED);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.ended_grant, fake_edge_id(2));
    close_session(&f, session);
}

Test(guard_moves, G5_a_session_ends_when_the_outcome_of_its_first_grant_is_unknown)
{
    struct fixture f;
    struct lapse_guard_session *session = begin_soon_over(&f, 0);
    wait_moved(&f, 1, 3);
    fake_edge_put_silently(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_REVOKED});
    fake_edge_resync(f.edge, 1, 500);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "ENDED");
    close_session(&f, session);
}

Test(guard_moves, a_lock_ends_a_session_that_has_moved)
{
    struct fixture f;
    struct lapse_guard_session *session = begin_soon_over(&f, 0);
    wait_moved(&f, 1, 3);
    (void)fake_edge_lock(f.edge, LOCK_SUBJECT, "user:dev1@example.com");
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "LOCKED");
    close_session(&f, session);
}

/* --- Warnings ----------------------------------------------------------------------------------------------------- */

static struct lapse_guard_session *begin_with_minutes_left(struct fixture *f, int64_t left_ms)
{
    struct lapse_guard_decision decision;
    begin(f);
    put_grant(f, write_grant_spec(2, fake_edge_time_ms(f->edge) + left_ms));
    return begin_session(f, "db/prod/orders", "write", &decision);
}

Test(guard_moves, the_user_is_warned_five_minutes_before_expiry)
{
    struct fixture f;
    struct lapse_guard_session *session = begin_with_minutes_left(&f, 5 * 60000 + SOON_MS);
    WAIT_FOR(&f.seen, f.seen.n_warnings == 1);
    expect(f.seen.left_ms > 4 * 60000 && f.seen.left_ms <= 5 * 60000);
    close_session(&f, session);
}

Test(guard_moves, no_warning_is_sent_if_another_grant_continues_the_session)
{
    struct fixture f;
    struct lapse_guard_session *session = begin_with_minutes_left(&f, 60000 + SOON_MS), *warned;
    put_grant(&f, write_grant_spec(3, fake_edge_time_ms(f.edge) + 60 * 60000));
    put_grant(&f, (struct fake_grant){.number = 4,
                                      .state = GRANT_ACTIVE,
                                      .resource = "db/prod/customers",
                                      .deadline_ms = fake_edge_time_ms(f.edge) + 60000 + SOON_MS});
    struct lapse_guard_decision decision;
    warned = begin_session(&f, "db/prod/customers", "read", &decision);
    WAIT_FOR(&f.seen, f.seen.n_warnings == 1);
    expect_eq(f.seen.last, warned);
    lapse_guard_session_close(warned, NULL);
    close_session(&f, session);
}
