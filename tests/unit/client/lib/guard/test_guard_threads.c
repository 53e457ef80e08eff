/* Tests the guard with threads that check access without blocking, and thus race with the guard's thread
 * (guard_fixture.h). These tests run on real time. */
#include "tests/unit/client/lib/guard_fixture.h"

struct workers {
    struct fixture *f;
    _Atomic uint64_t revoked; /* Revision of grant 2's confirmed revocation. */
    _Atomic bool stop;
};

/* A check that starts after the confirmation must be denied (G5). */
static void *check_until_stopped(void *arg)
{
    struct workers *workers = arg;
    while (!atomic_load(&workers->stop)) {
        bool revoked = atomic_load(&workers->revoked) != 0;
        struct lapse_guard_decision decision = check_action(workers->f, "write");
        if (revoked && atomic_load(&workers->revoked) != 0)
            expect_not(decision.permit);
    }
    return NULL;
}

Test(guard_sessions, G5_no_check_that_begins_after_the_confirmation_permits)
{
    struct fixture f;
    pthread_t threads[3];
    struct workers workers = {.f = &f};
    begin(&f);
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        pthread_create(&threads[i], NULL, check_until_stopped, &workers);
    for (int round = 0; round < 300; round++) {
        struct fake_grant grant = {.number = 2, .state = GRANT_ACTIVE, .action = "write"};
        atomic_store(&workers.revoked, 0);
        (void)fake_edge_put(f.edge, &grant);
        for (uint32_t i = 10; i < 20; i++)
            (void)fake_edge_put(f.edge, &(struct fake_grant){.number = i + (uint32_t)round % 7,
                                                             .state = i % 2 ? GRANT_ACTIVE : GRANT_EXPIRED});
        grant.state = GRANT_REVOKED;
        uint64_t revision = fake_edge_put(f.edge, &grant);
        WAIT_FOR(f.edge, f.edge->messages.received >= revision);
        atomic_store(&workers.revoked, revision);
        usleep(200);
    }
    atomic_store(&workers.stop, true);
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        pthread_join(threads[i], NULL);
    expect_gt(status_of(&f).checks_denied, 0);
    end(&f);
}

Test(guard_sessions, concurrent_checks_and_sessions_continue_during_snapshots)
{
    struct fixture f;
    pthread_t threads[3];
    struct workers workers = {.f = &f};
    begin(&f);
    f.seen.ends_at_once = true;
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        pthread_create(&threads[i], NULL, check_until_stopped, &workers);
    for (uint64_t round = 1; round <= 50; round++) {
        for (uint32_t i = 10; i < 100; i++)
            fake_edge_put_silently(f.edge, &(struct fake_grant){.number = i, .state = GRANT_ACTIVE, .action = "count"});
        expect_not_null(begin_session(&f, "db/prod/orders", "read", &(struct lapse_guard_decision){0}));
        fake_edge_resync(f.edge, 1, 1000 + round);
        wait_revision(&f, 1000 + round);
    }
    atomic_store(&workers.stop, true);
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        pthread_join(threads[i], NULL);
    expect_eq(status_of(&f).sessions, 50);
    fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_COMPLETED});
    WAIT_UNTIL(status_of(&f).sessions == 0);
    expect_str_eq(f.seen.reason, "COMPLETED");
    end(&f);
}

static void *check_until_fenced(void *arg)
{
    struct fixture *f = arg;
    const char *said = "";
    while (strcmp(said, "FENCED") != 0) {
        said = verdict(f);
        expect(strcmp(said, "ALLOWS") == 0 || strcmp(said, "LOCKED") == 0 || strcmp(said, "FENCED") == 0, "%s", said);
    }
    return NULL;
}

Test(guard_locks, locks_can_be_added_and_removed_under_concurrent_readers)
{
    struct fixture f;
    pthread_t threads[4];
    char target[64][32];
    begin(&f);
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        expect_eq(pthread_create(&threads[i], NULL, check_until_fenced, &f), 0);
    for (unsigned round = 0; round < 200; round++) {
        snprintf(target[round % 64], sizeof target[0], "db/other-%u", round);
        fake_edge_lock(f.edge, LOCK_RESOURCE, target[round % 64]);
        uint64_t locked = fake_edge_lock(f.edge, LOCK_SUBJECT, "user:dev1@example.com");
        WAIT_FOR(f.edge, f.edge->messages.received >= locked);
        expect_str_eq(verdict(&f), "LOCKED");
        fake_edge_unlock(f.edge, target[round % 64]);
        wait_revision(&f, fake_edge_unlock(f.edge, "user:dev1@example.com"));
    }
    fake_edge_end(f.edge, GUARD_END_FENCED, LAPSE_FAILED_PRECONDITION);
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        expect_eq(pthread_join(threads[i], NULL), 0);
    end(&f);
}

static uint64_t put_write_grant(struct fixture *f, uint32_t number, enum grant_state state, int64_t deadline_ms)
{
    return fake_edge_put(
        f->edge, &(struct fake_grant){.number = number, .state = state, .action = "write", .deadline_ms = deadline_ms});
}

Test(guard_moves, at_its_deadline_a_session_moves_to_another_grant_and_the_move_is_recorded)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    begin(&f);
    wait_revision(&f, put_write_grant(&f, 2, GRANT_ACTIVE, fake_edge_time_ms(f.edge) + 400));
    struct lapse_guard_session *session = begin_session(&f, "db/prod/orders", "write", &decision);
    expect_str_eq(decision.grant, fake_edge_id(2));
    wait_revision(&f, put_write_grant(&f, 3, GRANT_ACTIVE, 0));
    while (f.seen.n_moves == 0)
        expect(lapse_guard_session_is_valid(session), "without a gap");
    WAIT_FOR(&f.seen, f.seen.n_moves == 1);
    expect_str_eq(f.seen.moved_to, fake_edge_id(3));
    expect_eq(f.seen.n_ends, 0, "%s", f.seen.reason);
    WAIT_FOR(f.edge, f.edge->messages.n_began == 2);
    expect_str_eq(f.edge->messages.began_grant, fake_edge_id(3));
    expect_gt(f.edge->messages.started_ms, 0);
    uint64_t revision = put_write_grant(&f, 2, GRANT_EXPIRED, 0);
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
    expect_eq(f.seen.n_ends, 0);
    revision = put_write_grant(&f, 3, GRANT_REVOKED, 0);
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.ended_grant, fake_edge_id(3));
    lapse_guard_session_close(session, NULL);
    end(&f);
}
