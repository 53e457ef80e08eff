/* Tests locks in a guard: which are stored, what they deny, and when they are confirmed. The first tests use the lock
 * set in isolation, and the others use a complete guard (guard_fixture.h). */
#include "client/lib/guard/view/guard_locks.h"
#include "tests/unit/client/lib/guard_fixture.h"

/* --- The lock set in isolation ------------------------------------------------------------------------------------ */

static struct lapse_lock build_lock(enum lapse_lock_kind kind, const char *target, uint64_t revision)
{
    return (struct lapse_lock){.name = target, .kind = kind, .target = target, .revision = revision};
}

static bool put_lock(struct guard_locks *locks, enum lapse_lock_kind kind, const char *target, uint64_t revision)
{
    struct lapse_lock lock = build_lock(kind, target, revision);
    return guard_locks_put(locks, &lock);
}

static bool denies(struct guard_locks *locks, const struct grant_query *query)
{
    struct guard_lock_set *set = guard_locks_set(locks);
    bool denied = set != NULL && guard_lock_set_denies(set, query);
    guard_lock_set_free(set);
    return denied;
}

static const char *const principals[] = {
    "user:dev1", "user:dev2", "user:dev1", "spiffe://example.net/user/dev1", "spiffe://example.org/ci/dev1", "user:a/b",
    "user:a/b",  "b",         ""};
static const char *const resources[] = {"*", "db/*", "db/prod/*", "db/prod/orders",    "db/prod", "db",
                                        "d", "d/*",  "db/test/*", "db/prod/orders/eu", "web/*",   "web"};

static uint32_t next_random(uint64_t *state)
{
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    return (uint32_t)(*state >> 32);
}

/* Reference implementation that calls lock_denies() for each lock. */
static bool any_denies(const struct lapse_lock *from, size_t n, const struct grant_query *query)
{
    bool denied = false;
    for (size_t i = 0; i < n; i++) {
        struct lock lock = {.kind = (enum lock_kind)from[i].kind, .target = slice_str(from[i].target)};
        for (; lock.n_other_names < from[i].n_other_names; lock.n_other_names++)
            lock.other_names[lock.n_other_names] = slice_str(from[i].other_names[lock.n_other_names]);
        denied = denied || lock_denies(&lock, query, 0);
    }
    return denied;
}

Test(guard_locks, the_lock_set_agrees_with_lock_denies_for_every_lock)
{
    uint64_t random = 88172645463325252;
    uint32_t n_denied = 0;
    for (int round = 0; round < 3000; round++) {
        struct guard_locks *locks = guard_locks_new();
        const char *const names[] = {"a", "b", "c", "d", "e", "f"};
        struct lapse_lock made[ARRAY_LEN(names)];
        size_t n = next_random(&random) % ARRAY_LEN(made);
        for (size_t i = 0; i < n; i++) {
            bool subject = next_random(&random) % 2 == 0;
            made[i] = subject
                          ? build_lock(LAPSE_LOCK_SUBJECT, principals[next_random(&random) % 8], 1)
                          : build_lock(LAPSE_LOCK_RESOURCE, resources[next_random(&random) % ARRAY_LEN(resources)], 1);
            made[i].name = names[i];
            made[i].other_names = &principals[next_random(&random) % 6];
            made[i].n_other_names = subject ? next_random(&random) % 3 : 0;
            expect(guard_locks_put(locks, &made[i]));
        }
        for (int ask = 0; ask < 10; ask++) {
            const struct grant_query query = {
                .subject = slice_str(principals[next_random(&random) % ARRAY_LEN(principals)]),
                .spiffe_id = slice_str(principals[next_random(&random) % ARRAY_LEN(principals)]),
                .resource = slice_str(resources[next_random(&random) % ARRAY_LEN(resources)])};
            bool expected = any_denies(made, n, &query);
            n_denied += expected;
            expect_eq(denies(locks, &query), expected, "subject %.*s, resource %.*s, %zu locks", (int)query.subject.len,
                      (const char *)query.subject.data, (int)query.resource.len, (const char *)query.resource.data, n);
        }
        guard_locks_free(locks);
    }
    expect_gt(n_denied, 3000);
}

Test(guard_locks, an_outdated_lock_changes_nothing)
{
    struct guard_locks *locks = guard_locks_new();
    const struct grant_query query = {.subject = slice_str("user:dev1")};
    expect(put_lock(locks, LAPSE_LOCK_SUBJECT, "user:dev1", 7));
    guard_locks_lift(locks, "user:dev1", 6);
    expect(denies(locks, &query), "lifted before it was locked again");
    expect(put_lock(locks, LAPSE_LOCK_SUBJECT, "user:dev1", 5));
    guard_locks_lift(locks, "user:dev1", 6);
    expect(denies(locks, &query));
    guard_locks_lift(locks, "user:dev2", 9);
    expect(denies(locks, &query), "another lock was lifted");
    guard_locks_lift(locks, "user:dev1", 8);
    expect_not(denies(locks, &query));
    expect_null(guard_locks_set(locks));
    guard_locks_free(locks);
}

Test(guard_locks, invalid_locks_are_rejected_and_irrelevant_ones_are_skipped)
{
    struct guard_locks *locks = guard_locks_new();
    char longer[LIMIT_OBJECT_NAME + 2];
    memset(longer, 'x', sizeof longer - 1);
    longer[sizeof longer - 1] = '\0';
    expect_not(put_lock(locks, LAPSE_LOCK_SUBJECT, "", 1));
    expect_not(put_lock(locks, LAPSE_LOCK_SUBJECT, "user:dev1\n", 1));
    expect_not(put_lock(locks, LAPSE_LOCK_RESOURCE, "db//prod", 1));
    expect_not(put_lock(locks, LAPSE_LOCK_RESOURCE, longer, 1));
    expect(put_lock(locks, LAPSE_LOCK_POINT, "edge-1", 1));
    expect(put_lock(locks, (enum lapse_lock_kind)77, "?", 1));
    expect_null(guard_locks_set(locks));
    for (unsigned i = 0; i < LIMIT_LOCKS; i++) {
        snprintf(longer, sizeof longer, "db/%u", i);
        expect(put_lock(locks, LAPSE_LOCK_RESOURCE, longer, 1));
    }
    expect_not(put_lock(locks, LAPSE_LOCK_RESOURCE, "db/more", 1), "a cluster has no more");
    expect(put_lock(locks, LAPSE_LOCK_RESOURCE, "db/7", 2), "but one may be replaced");
    const struct grant_query query = {.resource = slice_str("db/7")}, other = {.resource = slice_str("db/7000")};
    expect(denies(locks, &query));
    expect_not(denies(locks, &other));
    struct lapse_lock leaver = build_lock(LAPSE_LOCK_SUBJECT, "user:dev1", 3);
    leaver.name = "leaver:user:dev1";
    expect(guard_locks_put(locks, &leaver), "the locks of leavers have a separate limit");
    expect(
        denies(locks, &(struct grant_query){.subject = slice_str("user:dev2"), .spiffe_id = slice_str("user:dev1")}));
    guard_locks_free(locks);
}

static bool put_offboarding(struct guard_locks *locks, uint32_t number)
{
    char name[32];
    (void)snprintf(name, sizeof name, "user:former%u", number);
    struct lapse_lock lock = build_lock(LAPSE_LOCK_SUBJECT, name, 1);
    lock.offboarded = true;
    return guard_locks_put(locks, &lock);
}

static bool set_denies_number(const struct guard_lock_set *set, uint32_t number)
{
    char name[32];
    (void)snprintf(name, sizeof name, "user:former%u", number);
    return guard_lock_set_denies(set, &(struct grant_query){.subject = slice_str(name)});
}

Test(guard_locks, offboardings_have_their_own_limit_and_all_of_them_are_denied)
{
    struct guard_locks *locks = guard_locks_new();
    uint32_t n_stored = 0, n_denied = 0;
    for (uint32_t i = 0; i <= LIMIT_OFFBOARDINGS; i++)
        n_stored += put_offboarding(locks, i);
    expect_eq(n_stored, LIMIT_OFFBOARDINGS);
    expect(put_lock(locks, LAPSE_LOCK_SUBJECT, "user:dev1", 2));
    struct guard_lock_set *set = guard_locks_set(locks);
    guard_locks_free(locks);
    for (uint32_t i = 0; i < LIMIT_OFFBOARDINGS; i++)
        n_denied += set_denies_number(set, i);
    expect_eq(n_denied, LIMIT_OFFBOARDINGS);
    expect_not(set_denies_number(set, LIMIT_OFFBOARDINGS));
    expect(guard_lock_set_denies(set, &(struct grant_query){.subject = slice_str("user:dev1")}));
    guard_lock_set_free(set);
}

static uint32_t count_changed_shards(const struct guard_lock_set *a, const struct guard_lock_set *b)
{
    uint32_t n = 0;
    for (size_t i = 0; i < ARRAY_LEN(a->shards); i++)
        n += a->shards[i] != b->shards[i];
    return n;
}

Test(guard_locks, G11_a_change_copies_one_shard_and_leaves_earlier_sets_unchanged)
{
    enum { N = 10000 };
    struct guard_locks *locks = guard_locks_new();
    for (uint32_t i = 0; i < N; i++)
        expect(put_offboarding(locks, i));
    struct guard_lock_set *first = guard_locks_set(locks);
    expect(put_offboarding(locks, N));
    struct guard_lock_set *added = guard_locks_set(locks);
    guard_locks_lift(locks, "user:former7", 2);
    struct guard_lock_set *lifted = guard_locks_set(locks);
    expect_eq(count_changed_shards(first, added), 1);
    expect_eq(count_changed_shards(added, lifted), 1);
    expect(!set_denies_number(first, N) && set_denies_number(added, N) && set_denies_number(lifted, N));
    expect(set_denies_number(first, 7) && set_denies_number(added, 7) && !set_denies_number(lifted, 7));
    guard_lock_set_free(added);
    guard_lock_set_free(first);
    guard_lock_set_free(lifted);
    guard_locks_free(locks);
}

/* --- A guard ------------------------------------------------------------------------------------------------------ */

static void wait_acknowledged(struct fixture *f, uint64_t revision)
{
    WAIT_FOR(f->edge, f->edge->messages.received >= revision);
}

Test(guard_locks, a_locked_subject_is_denied_before_it_is_confirmed_and_allowed_when_it_is_lifted)
{
    struct fixture f;
    begin(&f);
    expect(permits(&f));
    wait_acknowledged(&f, fake_edge_lock(f.edge, LOCK_SUBJECT, "user:dev1@example.com"));
    expect_str_eq(verdict(&f), "LOCKED");
    expect_str_eq(check_action(&f, "read").grant, "", "the lock applies regardless of grants");
    expect_eq(status_of(&f).grants, 1, "they stay");
    wait_revision(&f, fake_edge_unlock(f.edge, "user:dev1@example.com"));
    WAIT_UNTIL(permits(&f));
    end(&f);
}

/* A user who requested a grant on another user's behalf may have its token. */
Test(guard_locks, G5_a_locked_requester_is_denied_by_the_token_and_its_sessions_end_but_not_the_subjects)
{
    static const uint8_t token[32] = {7};
    char requester[257];
    struct fixture f;
    struct lapse_guard_decision decision;
    begin(&f);
    wait_revision(&f, fake_edge_put(f.edge, &(struct fake_grant){.number = 1,
                                                                 .state = GRANT_ACTIVE,
                                                                 .token_sha256 = token,
                                                                 .requester = "user:dev2@example.com"}));
    struct lapse_guard_session_options options = {
        .query = {.resource = "db/prod/orders", .action = "read", .token_sha256 = {token, sizeof token}},
        .data = &f.seen};
    struct lapse_guard_session *session, *own = begin_session(&f, "db/prod/orders", "read", &decision);
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, NULL)));
    expect_not_null(session, "%s", decision.verdict);
    lapse_guard_requester(f.guard, &options.query, requester);
    expect_str_eq(requester, "user:dev2@example.com");
    uint64_t revision = fake_edge_lock(f.edge, LOCK_SUBJECT, "user:dev2@example.com");
    wait_acknowledged(&f, revision);
    expect_not(lapse_guard_check(f.guard, &options.query, &decision));
    expect_str_eq(decision.verdict, "LOCKED");
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_eq(f.seen.last, session);
    expect_str_eq(f.seen.reason, "LOCKED");
    options.grant = fake_edge_id(1);
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, NULL)));
    expect_str_eq(decision.verdict, "LOCKED", "also under a grant that is named");
    expect(permits(&f), "the subject, without the token");
    lapse_guard_session_close(f.seen.last, NULL);
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
    expect_eq(f.seen.n_ends, 1);
    lapse_guard_session_close(own, NULL);
    end(&f);
}

Test(guard_locks, a_locked_resource_is_denied_to_all_subjects_and_other_resources_are_not)
{
    struct fixture f;
    begin(&f);
    wait_revision(&f, fake_edge_put(f.edge, &(struct fake_grant){.number = 2,
                                                                 .state = GRANT_ACTIVE,
                                                                 .subject = "user:dev2@example.com",
                                                                 .resource = "db/test/a"}));
    wait_acknowledged(&f, fake_edge_lock(f.edge, LOCK_RESOURCE, "db/prod/*"));
    expect_str_eq(verdict(&f), "LOCKED");
    struct lapse_guard_query query = {.subject = "user:dev2@example.com", .resource = "db/test/a", .action = "read"};
    struct lapse_guard_decision decision;
    expect(lapse_guard_check(f.guard, &query, &decision));
    query.spiffe_id = "spiffe://example.org/ci/stolen";
    wait_acknowledged(&f, fake_edge_lock(f.edge, LOCK_SUBJECT, "spiffe://example.org/ci/stolen"));
    expect_not(lapse_guard_check(f.guard, &query, &decision), "the presenter is locked");
    expect_str_eq(decision.verdict, "LOCKED");
    end(&f);
}

Test(guard_locks, each_snapshot_replaces_the_locks)
{
    struct fixture f;
    prepare(&f);
    fake_edge_lock(f.edge, LOCK_RESOURCE, "db/prod/orders");
    open_guard(&f);
    ready(&f);
    expect_str_eq(verdict(&f), "LOCKED", "with the first view that decides");
    SET(f.edge, n_locks, 0);
    SET(f.edge, ring, 1000000);
    fake_edge_disconnect(f.node);
    WAIT_UNTIL(permits(&f));
    end(&f);
}

Test(guard_locks, G5_a_lock_is_confirmed_only_after_its_sessions_have_ended)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    begin(&f);
    struct lapse_guard_session *session = begin_session(&f, "db/prod/orders", "read", &decision);
    uint64_t revision = fake_edge_lock(f.edge, LOCK_SUBJECT, "user:dev1@example.com");
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_str_eq(f.seen.reason, "LOCKED");
    wait_acknowledged(&f, revision);
    expect_lt(f.edge->messages.enforced, revision);
    expect_null(begin_session(&f, "db/prod/orders", "read", &decision));
    expect_str_eq(decision.verdict, "LOCKED");
    lapse_guard_session_close(session, NULL);
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
    end(&f);
}

Test(guard_locks, sessions_that_are_denied_now_end_and_others_under_the_same_grant_stay)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    begin(&f);
    wait_revision(
        &f, fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .resource = "db/test/*"}));
    struct lapse_guard_session *locked = begin_session(&f, "db/test/a", "read", &decision),
                               *other = begin_session(&f, "db/test/b", "read", &decision);
    wait_acknowledged(&f, fake_edge_lock(f.edge, LOCK_RESOURCE, "db/test/a"));
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_eq(f.seen.last, locked);
    lapse_guard_session_close(locked, NULL);
    uint64_t revision = fake_edge_lock(f.edge, LOCK_RESOURCE, "db/none");
    WAIT_FOR(f.edge, f.edge->messages.enforced == revision);
    expect_eq(f.seen.n_ends, 1);
    lapse_guard_session_close(other, NULL);
    end(&f);
}

Test(guard_locks, a_session_that_outlives_its_lock_stays_reported_when_its_grant_is_revoked)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    prepare(&f);
    f.options.termination = LAPSE_TERMINATION_WHILE_RUNNING;
    f.options.terminate_timeout_ms = 50;
    open_guard(&f);
    ready(&f);
    struct lapse_guard_session *session = begin_session(&f, "db/prod/orders", "read", &decision);
    uint64_t locked = fake_edge_lock(f.edge, LOCK_SUBJECT, "user:dev1@example.com");
    WAIT_FOR(f.edge, f.edge->messages.enforced == locked);
    expect_eq(f.edge->messages.report.n_sessions, 1);
    uint64_t revoked = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    WAIT_FOR(f.edge, f.edge->messages.enforced == revoked);
    expect_eq(f.edge->messages.report.n_sessions, 1);
    expect_str_eq(f.edge->messages.report.grant, fake_edge_id(1));
    lapse_guard_session_close(session, NULL);
    end(&f);
}

Test(guard_locks, an_invalid_lock_makes_the_guard_deny_until_the_next_snapshot)
{
    struct fixture f;
    begin(&f);
    SET(f.edge, mute, true);
    uint64_t before = status_of(&f).registrations;
    fake_edge_lock(f.edge, LOCK_RESOURCE, "db//prod");
    WAIT_UNTIL(!permits(&f));
    expect_str_eq(verdict(&f), "STARTING");
    expect_lt(f.edge->messages.received, f.edge->revision, "a lock that cannot be stored is not confirmed");
    SET(f.edge, n_locks, 0);
    SET(f.edge, mute, false);
    WAIT_UNTIL(permits(&f));
    expect_gt(status_of(&f).registrations, before);
    end(&f);
}

/* --- Locks that are set and lifted during an outage --------------------------------------------------------------- */

/* The sessions of one subject under one grant. */
struct kept_sessions {
    struct lapse_guard_session *locked;    /* Its resource is locked during the outage. */
    struct lapse_guard_session *unrelated; /* Its resource is never locked. */
    struct lapse_guard_session *later;     /* It has started after an earlier lock on its resource was lifted. */
};

/* Opens a guard that keeps its sessions without a lease, starts the sessions, and disconnects the guard until its lease
 * has expired. The node then rejects registrations, and can no longer resume the guard's stream. */
static struct kept_sessions begin_outage(struct fixture *f)
{
    struct lapse_guard_decision decision;
    prepare(f);
    f->options.termination = LAPSE_TERMINATION_WHILE_RUNNING;
    f->options.terminate_timeout_ms = 60000;
    SET(f->edge, keeps_lifted_locks, true);
    fake_edge_put(f->edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .resource = "db/test/*"});
    open_guard(f);
    ready(f);
    fake_edge_lock(f->edge, LOCK_RESOURCE, "db/test/later");
    wait_acknowledged(f, fake_edge_unlock(f->edge, "db/test/later"));
    const struct kept_sessions sessions = {begin_session(f, "db/test/locked", "read", &decision),
                                           begin_session(f, "db/test/unrelated", "read", &decision),
                                           begin_session(f, "db/test/later", "read", &decision)};
    expect(sessions.locked != NULL && sessions.unrelated != NULL && sessions.later != NULL);
    SET(f->edge, refuses, LAPSE_UNAVAILABLE);
    SET(f->edge, ring, UINT64_MAX);
    fake_edge_disconnect(f->node);
    WAIT_UNTIL(status_of(f).state == LAPSE_GUARD_STALE);
    expect(lapse_guard_session_is_valid(sessions.locked));
    return sessions;
}

static void expect_only_locked_session_terminated(struct fixture *f, const struct kept_sessions *sessions)
{
    expect_not(lapse_guard_session_is_valid(sessions->locked), "the session has survived the lock");
    WAIT_FOR(&f->seen, f->seen.n_ends == 1);
    expect_eq(f->seen.last, sessions->locked);
    expect_str_eq(f->seen.reason, "LOCKED");
    expect(lapse_guard_session_is_valid(sessions->unrelated));
    expect(lapse_guard_session_is_valid(sessions->later), "the guard has already applied the earlier lock");
}

Test(guard_locks, G5_a_lock_that_was_lifted_during_an_outage_terminates_its_sessions_before_it_is_confirmed)
{
    for (int is_deregistered = 0; is_deregistered <= 1; is_deregistered++) {
        struct fixture f;
        struct lapse_guard_decision decision;
        const struct kept_sessions sessions = begin_outage(&f);
        const uint64_t locked = fake_edge_lock(f.edge, LOCK_RESOURCE, "db/test/locked");
        const uint64_t lifted = fake_edge_unlock(f.edge, "db/test/locked");
        if (is_deregistered) {
            SET(f.edge, refuses, LAPSE_FAILED_PRECONDITION);
            WAIT_UNTIL(status_of(&f).state != LAPSE_GUARD_STALE);
        }
        SET(f.edge, refuses, LAPSE_OK);
        ready(&f);
        wait_acknowledged(&f, lifted);
        expect_eq(status_of(&f).registrations, 1 + (uint64_t)is_deregistered);
        expect_only_locked_session_terminated(&f, &sessions);
        expect_lt(f.edge->messages.enforced, locked, "the session is still closing");
        lapse_guard_session_close(sessions.locked, NULL);
        WAIT_FOR(f.edge, f.edge->messages.enforced == lifted);
        expect_not_null(begin_session(&f, "db/test/locked", "read", &decision), "the user can connect again");
        end(&f);
    }
}

/* The rest of the snapshot contains neither the lock nor its lifted copy, so only the event reveals it. */
Test(guard_locks, G5_a_lock_that_is_lifted_during_the_snapshot_after_an_outage_terminates_its_sessions)
{
    struct fixture f;
    const struct kept_sessions sessions = begin_outage(&f);
    fake_edge_lock(f.edge, LOCK_RESOURCE, "db/test/locked");
    SET(f.edge, holds_snapshots, true);
    SET(f.edge, refuses, LAPSE_OK);
    WAIT_UNTIL(status_of(&f).resyncs == 1);
    expect(lapse_guard_session_is_valid(sessions.locked), "the snapshot has not reached the locks");
    fake_edge_unlock(f.edge, "db/test/locked");
    fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    WAIT_FOR(&f.seen, f.seen.n_grants == 5); /* Each snapshot has two grants, and the revocation follows the unlock. */
    expect_only_locked_session_terminated(&f, &sessions);
    end(&f);
}

/* --- Heads of the audit log --------------------------------------------------------------------------------------- */

Test(guard_heads, the_newest_head_is_saved_and_sent_at_registration)
{
    struct fixture f;
    begin(&f);
    expect_eq(f.edge->messages.registrations[0].head_revision, 0);
    fake_edge_head(f.edge, f.edge->epoch, 5);
    WAIT_FOR(&f.seen, f.seen.n_heads == 1);
    fake_edge_head(f.edge, f.edge->epoch, 4);
    fake_edge_head(f.edge, f.edge->epoch, 6);
    WAIT_FOR(&f.seen, f.seen.n_heads == 2);
    uint32_t before = f.edge->messages.n_registrations;
    fake_edge_disconnect(f.node);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations > before);
    expect_eq(f.edge->messages.registrations[before].head_revision, 6);
    expect_eq(f.edge->messages.registrations[before].head_epoch, f.edge->epoch);
    end(&f);
}

Test(guard_heads, a_head_saved_by_an_earlier_process_is_sent_at_registration)
{
    struct fixture f;
    struct buf head;
    prepare(&f);
    fake_head(f.edge->epoch, 9, &head);
    f.options.head = (struct lapse_bytes){head.data, head.len};
    open_guard(&f);
    ready(&f);
    expect_eq(f.edge->messages.registrations[0].head_revision, 9);
    fake_edge_head(f.edge, f.edge->epoch, 8);
    fake_edge_head(f.edge, f.edge->epoch + 1, 1);
    WAIT_FOR(&f.seen, f.seen.n_heads == 1);
    struct guard_head kept;
    expect(guard_head_read(slice_of(f.seen.head, f.seen.head_len), &kept));
    expect_eq(kept.epoch, f.edge->epoch + 1, "another epoch is newer by its number");
    buf_free(&head);
    end(&f);
}

Test(guard_heads, a_cluster_that_lost_a_signed_head_is_not_trusted_until_it_has_it_again)
{
    struct fixture f;
    begin(&f);
    fake_edge_head(f.edge, f.edge->epoch, 5);
    WAIT_FOR(&f.seen, f.seen.n_heads == 1);
    SET(f.edge, refuses, LAPSE_DATA_LOSS);
    fake_edge_disconnect(f.node);
    WAIT_UNTIL(status_of(&f).state == LAPSE_GUARD_FAILED);
    expect_not(permits(&f), "the lease no longer permits anything");
    expect_str_eq(verdict(&f), "FAILED");
    expect(status_of(&f).history_rejected);
    expect_not_null(strstr(status_of(&f).message, "not this one"), "%s", status_of(&f).message);
    SET(f.edge, refuses, LAPSE_OK);
    ready(&f);
    expect(permits(&f), "a node has it after all");
    expect_not(status_of(&f).history_rejected);
    end(&f);
}

Test(guard_heads, an_invalid_head_is_rejected)
{
    static const uint8_t garbage[] = {0xff, 0xff, 0xff};
    struct fixture f;
    struct lapse_error error;
    prepare(&f);
    f.options.head = (struct lapse_bytes){garbage, sizeof garbage};
    expect_eq(lapse_guard_open(&f.options, &guard_callbacks, &f.seen, &f.guard, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(error.message, "head"));
    f.options.head = (struct lapse_bytes){NULL, 0};
    open_guard(&f);
    ready(&f);
    static const uint8_t message[] = {0x6a, 0x03, 0xff, 0xff, 0xff}; /* field 13 */
    uint64_t before = status_of(&f).reconnects;
    fake_edge_raw(f.edge, message, sizeof message);
    WAIT_UNTIL(status_of(&f).reconnects > before);
    end(&f);
}
