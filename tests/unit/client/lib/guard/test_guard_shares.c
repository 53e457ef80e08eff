/* Tests that a guard charges the work for sessions to their subjects (guard_shares.c). */
#include "base/fair_queue.h"
#include "client/lib/guard/limits.h"
#include "tests/unit/client/lib/guard_fixture.h"

#define FLOOD "user:flood"
#define BYSTANDER "user:bystander"
#define HALF (LIMIT_SESSIONS_PER_POINT / 2)
#define DEADLINE_MS 3600000

/* --- Sessions without a guard, whose reports are never committed -------------------------------------------------- */

static struct guard_sessions sessions;
static uint32_t n_slow_searches;

static struct grant_id grant_number(uint32_t number)
{
    struct grant_id id = {{0}};
    memcpy(id.bytes, &number, sizeof number);
    return id;
}

static bool find_next(void *arg, const struct lapse_guard_session *session, int64_t time_ms, bool may_be_slow,
                      struct session_grant *grant)
{
    uint32_t number;
    (void)arg, (void)session, (void)time_ms, (void)may_be_slow;
    memcpy(&number, grant->id.bytes, sizeof number);
    grant->id = grant_number(number + 1);
    return true;
}

static bool find_none_slowly(void *arg, const struct lapse_guard_session *session, int64_t time_ms, bool may_be_slow,
                             struct session_grant *grant)
{
    (void)arg, (void)session, (void)time_ms, (void)grant;
    n_slow_searches += may_be_slow;
    if (may_be_slow)
        usleep(20000);
    return false;
}

static void init_sessions(session_find find)
{
    guard_sessions_init(&sessions, &(struct session_options){.awaited = true, .warned = true, .find = find});
    n_slow_searches = 0;
}

static struct lapse_guard_session *begin_under(const char *subject, uint32_t grant, struct session_terms terms)
{
    terms.query = &(struct grant_query){.subject = slice_str(subject)};
    terms.description = "";
    return guard_sessions_begin(&sessions, &(struct session_grant){grant_number(grant), DEADLINE_MS}, &terms, 1);
}

/* Starts `n` sessions of the flooding subject under grant 1, and returns the last one. */
static struct lapse_guard_session *begin_flood(uint32_t n, struct session_terms terms)
{
    struct lapse_guard_session *session = NULL;
    for (uint32_t i = 0; i < n; i++)
        CHECK((session = begin_under(FLOOD, 1, terms)) != NULL);
    return session;
}

static void complete_grant(uint32_t number, int64_t at_ms)
{
    const struct session_end end = {.reason = "COMPLETED", .detail = "", .revision = 1, .moves = true};
    guard_sessions_end_grant(&sessions, grant_number(number), &end, &(struct session_time){at_ms * 1000, at_ms});
}

/* Expects that another subject can start a session and move it repeatedly. */
static void expect_bystander_is_served(void)
{
    struct lapse_guard_session *session = begin_under(BYSTANDER, 1000000, (struct session_terms){0});
    expect_not_null(session);
    for (uint32_t i = 0; i < 3; i++)
        complete_grant(1000000 + i, 1);
    expect_eq(session->phase, SESSION_OPEN);
    expect_null(sessions.overload);
    guard_sessions_remove(&sessions, session, NULL, 2);
}

Test(guard_shares, G8_moves_beyond_the_share_of_reports_terminate_the_sessions_of_their_subject)
{
    init_sessions(find_next);
    const struct lapse_guard_session *last = begin_flood(500, (struct session_terms){0});
    for (uint32_t grant = 1; grant < 200; grant++)
        complete_grant(grant, 1);
    expect_eq(last->phase, SESSION_ENDING);
    expect_leq(sessions.n_reports, HALF + 500);
    expect_str_eq(sessions.excess_subject, FLOOD);
    expect_bystander_is_served();
    guard_sessions_free(&sessions);
}

Test(guard_shares, G8_moves_without_reports_are_limited_by_their_time)
{
    init_sessions(find_next);
    const struct lapse_guard_session *last = begin_flood(1000, (struct session_terms){.unrecorded = true});
    for (uint32_t grant = 1; last->phase == SESSION_OPEN; grant++) {
        expect_lt(grant, 20000);
        complete_grant(grant, 1);
    }
    expect_bystander_is_served();
    guard_sessions_free(&sessions);
}

Test(guard_shares, G11_each_session_moves_once_a_minute_although_the_share_is_used_up)
{
    init_sessions(find_next);
    const struct lapse_guard_session *last = begin_flood(HALF, (struct session_terms){0});
    for (uint32_t minute = 1; minute <= 7; minute++) {
        complete_grant(minute, minute * LIMIT_GUARD_MOVE_INTERVAL_MS);
        expect(TAILQ_EMPTY(&sessions.ending));
        expect_eq(last->share->n_reports, (minute + 1) * HALF, "no report is lost");
        expect_bystander_is_served();
    }
    complete_grant(8, 8 * LIMIT_GUARD_MOVE_INTERVAL_MS);
    expect_eq(last->phase, SESSION_ENDING);
    expect_eq(last->share->n_reports, LIMIT_GUARD_SUBJECT_REPORTS);
    guard_sessions_free(&sessions);
    expect(sessions.n_slots == 0 && sessions.shares == NULL && sessions.by_subject.total == 0);
}

Test(guard_shares, G8_the_reports_that_terminated_sessions_owe_exclude_no_other_subject)
{
    const struct session_end end = {.reason = "REVOKED", .detail = ""};
    init_sessions(find_next);
    (void)begin_flood(HALF, (struct session_terms){.record_us = INT32_MAX});
    guard_sessions_end_grant(&sessions, grant_number(1), &end, &(struct session_time){1, 1});
    while (!TAILQ_EMPTY(&sessions.ending))
        guard_sessions_remove(&sessions, TAILQ_FIRST(&sessions.ending), NULL, 2);
    expect_eq(sessions.n_reports, LIMIT_SESSIONS_PER_POINT);
    expect_null(begin_under(FLOOD, 2, (struct session_terms){0}));
    expect_bystander_is_served();
    guard_sessions_free(&sessions);
}

Test(guard_shares, G8_unrecorded_sessions_have_a_share)
{
    init_sessions(find_next);
    /* Real sessions would need hundreds of megabytes. */
    holdings_add(&sessions.by_subject, fair_queue_owner(slice_str(FLOOD)), sessions.n = LIMIT_GUARD_SESSIONS / 2 - 1);
    (void)begin_flood(1, (struct session_terms){.unrecorded = true});
    expect_null(begin_under(FLOOD, 1, (struct session_terms){.unrecorded = true}));
    expect_bystander_is_served();
    guard_sessions_free(&sessions);
    holdings_remove(&sessions.by_subject, fair_queue_owner(slice_str(FLOOD)), LIMIT_GUARD_SESSIONS / 2 - 1);
}

Test(guard_shares, G8_the_slow_searches_for_warnings_and_moves_are_limited_separately)
{
    enum session_call call;
    init_sessions(find_none_slowly);
    (void)begin_flood(100, (struct session_terms){0});
    guard_sessions_end_due(&sessions, &(struct session_time){1, DEADLINE_MS - 1});
    expect(n_slow_searches > 0 && n_slow_searches <= 20, "%u", n_slow_searches);
    for (uint32_t i = 0; i < 100; i++)
        expect(guard_sessions_take_call(&sessions, &call) != NULL && call == SESSION_CALL_WARN);
    n_slow_searches = 0;
    complete_grant(1, 1);
    expect(n_slow_searches > 0 && n_slow_searches <= 20, "%u", n_slow_searches);
    n_slow_searches = 0;
    expect_not_null(begin_under(BYSTANDER, 2, (struct session_terms){0}));
    complete_grant(2, 1);
    expect_eq(n_slow_searches, 1);
    guard_sessions_free(&sessions);
}

/* --- A guard ------------------------------------------------------------------------------------------------------ */

static void put_grant(struct fixture *f, struct fake_grant grant)
{
    wait_revision(f, fake_edge_put(f->edge, &grant));
}

/* Adds grants that a search examines before the earlier grants of the fixture's resource. */
static void add_duplicates(struct fixture *f)
{
    for (uint32_t number = 100; number < 100 + LIMIT_GUARD_FAST_SEARCH_STEPS; number++)
        put_grant(f, (struct fake_grant){.number = number, .state = GRANT_ACTIVE, .action = "other"});
}

/* Gives the fixture's subject a debt that outlasts the test. */
static void use_up_time(struct fixture *f, enum session_work work)
{
    pthread_mutex_lock(&f->guard->lock);
    time_debts_charge(&f->guard->shared->sessions.debts, fair_queue_owner(slice_str("user:dev1@example.com")) ^ work,
                      clock_boot_us(), INT32_MAX);
    pthread_mutex_unlock(&f->guard->lock);
}

/* Returns whether a session under grant 1 moves to grant 2, which only a slow search can find. */
static bool moves_behind_duplicates(bool has_time, bool is_extension)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    begin(&f);
    struct lapse_guard_session *session = begin_session(&f, "db/prod/orders", "read", &decision);
    put_grant(&f, (struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .extends = is_extension});
    add_duplicates(&f);
    if (!has_time)
        use_up_time(&f, SESSION_WORK_MOVE);
    put_grant(&f, (struct fake_grant){.number = 1, .state = GRANT_COMPLETED});
    const bool has_moved = lapse_guard_session_is_valid(session);
    char subject[LIMIT_SUBJECT + 1];
    expect_eq(guard_take_excess_subject(f.guard, subject), !has_moved, "G8: the log names the subject");
    lapse_guard_session_close(session, NULL);
    end(&f);
    return has_moved;
}

Test(guard_shares, G11_a_session_finds_its_extension_without_a_slow_search)
{
    expect(moves_behind_duplicates(true, false));
    expect(moves_behind_duplicates(false, true));
    expect_not(moves_behind_duplicates(false, false));
}

Test(guard_shares, G8_only_a_slow_search_for_a_new_session_is_charged_or_rejected)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    const struct lapse_guard_session_options options = {
        .query = {.subject = "user:dev1@example.com", .resource = "db/prod/orders", .action = "read"}};
    begin(&f);
    put_grant(&f, (struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .resource = "db/prod/customers"});
    lapse_guard_session_close(begin_session(&f, "db/prod/orders", "read", &decision), NULL);
    expect_eq(f.guard->shared->sessions.debts.all_repaid_us, 0);
    add_duplicates(&f);
    lapse_guard_session_close(begin_session(&f, "db/prod/orders", "read", &decision), NULL);
    expect_gt(f.guard->shared->sessions.debts.all_repaid_us, 0);
    use_up_time(&f, SESSION_WORK_START);
    expect_eq(lapse_guard_session_begin(f.guard, &options, &decision, &session, NULL).code, LAPSE_RESOURCE_EXHAUSTED);
    lapse_guard_session_close(begin_session(&f, "db/prod/customers", "read", &decision), NULL);
    expect(permits(&f));
    end(&f);
}

Test(guard_shares, G8_a_backlog_of_reports_does_not_delay_a_counted_use)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    const struct lapse_guard_query query = {.subject = BYSTANDER, .resource = "db/prod/orders", .action = "read"};
    begin(&f);
    put_grant(&f, (struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .subject = BYSTANDER, .max_uses = 100});
    SET(f.edge, refuses_reports, LAPSE_UNAVAILABLE);
    for (uint32_t i = 0; i < 4000; i++)
        lapse_guard_session_close(begin_session(&f, "db/prod/orders", "read", &decision), NULL);
    SET(f.edge, refuses_reports, LAPSE_OK);
    WAIT_FOR(f.edge, f.edge->messages.n_began >= 2000);
    for (uint32_t i = 0; i < 10; i++)
        expect(lapse_is_ok(lapse_guard_use(f.guard, &query, 60000, &decision, NULL)) && decision.permit);
    pthread_mutex_lock(&f.guard->lock);
    expect_gt(f.guard->shared->sessions.n_reports, 0);
    pthread_mutex_unlock(&f.guard->lock);
    end(&f);
}

/* Starts deferred sessions of `subject` until one is rejected. Returns whether the guard has ever had an overload. */
static bool fill_share(struct fixture *f, const char *subject)
{
    const struct session_terms terms = {
        .query = &(struct grant_query){.subject = slice_str(subject)}, .description = "", .record_us = INT64_MAX};
    const struct session_grant grant = {.deadline_ms = INT64_MAX / 2};
    pthread_mutex_lock(&f->guard->lock);
    while (guard_sessions_begin(&f->guard->shared->sessions, &grant, &terms, guard_session_time(f->guard).ms) != NULL)
        continue;
    const bool is_overloaded = f->guard->shared->sessions.overload != NULL;
    pthread_mutex_unlock(&f->guard->lock);
    return is_overloaded;
}

Test(guard_shares, G8_a_guard_that_rejects_a_subject_within_its_share_reports_a_problem)
{
    struct fixture f;
    char subject[] = "user:a";
    begin(&f);
    while (!fill_share(&f, subject))
        subject[5]++;
    expect_str_eq(subject, "user:g", "six subjects have left a 64th of the capacity");
    WAIT_FOR(f.edge, strstr(f.edge->messages.problem, "too many recorded sessions") != NULL);
    pthread_mutex_lock(&f.guard->lock);
    f.guard->shared->sessions.overload_until_ms -= LIMIT_GUARD_OVERLOAD_MS;
    pthread_mutex_unlock(&f.guard->lock);
    WAIT_FOR(f.edge, f.edge->messages.problem[0] == '\0');
    end(&f);
}

Test(guard_shares, G8_a_guard_whose_cache_was_full_reports_a_problem)
{
    struct fixture f;
    prepare(&f);
    f.options.grants_max = 4;
    open_guard(&f);
    ready(&f);
    add_duplicates(&f);
    WAIT_FOR(f.edge, strstr(f.edge->messages.problem, "its cache was full") != NULL);
    end(&f);
}
