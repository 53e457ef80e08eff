/* Tests that a lock or an ID finds its sessions without a scan of the others. */
#include "client/lib/guard/limits.h"
#include "client/lib/guard/sessions/guard_sessions.h"
#include "client/lib/guard/view/guard_locks.h"
#include "tests/unit/client/lib/guard_fixture.h"

#define LOGIN_KEY "33333333333333333333333333333333"
#define LOGIN_KEY_IN_HEX LOGIN_KEY LOGIN_KEY

static struct guard_sessions sessions;
static uint32_t n_candidates;

static struct lapse_guard_session *open_session(struct grant_query query)
{
    const struct session_terms terms = {.query = &query, .description = "", .unrecorded = true};
    return guard_sessions_begin(&sessions, &(struct session_grant){.deadline_ms = 1000}, &terms, 1);
}

static bool is_denied(void *lock, const struct lapse_guard_session *session)
{
    n_candidates++;
    return guard_lock_denies(lock, &session->query);
}

static struct lapse_lock build_lock(enum lapse_lock_kind kind, const char *target)
{
    static const char *const other_names[] = {"user:dev1-laptop"};
    return (struct lapse_lock){.name = "lock",
                               .kind = kind,
                               .target = target,
                               .other_names = other_names,
                               .n_other_names = kind == LAPSE_LOCK_SUBJECT};
}

/* Terminates the sessions that the lock denies, and returns the number of sessions that were examined. */
static uint32_t enforce_lock(struct lapse_lock lock)
{
    const struct session_end cause = {.reason = "LOCKED", .detail = ""};
    n_candidates = 0;
    guard_sessions_end_locked(&sessions, &lock, is_denied, &lock, &cause, &(struct session_time){0});
    return n_candidates;
}

/* Checks that the lock terminates a session exactly if it denies the session's query. Returns whether it does. */
static bool compare_with_lock(struct lapse_lock lock, struct grant_query query)
{
    guard_sessions_init(&sessions, &(struct session_options){.awaited = true});
    const struct lapse_guard_session *session = open_session(query);
    const bool denies = guard_lock_denies(&lock, &query);
    enforce_lock(lock);
    expect_eq(session->phase, denies ? SESSION_ENDING : SESSION_OPEN, "%s", lock.target);
    guard_sessions_free(&sessions);
    return denies;
}

Test(guard_session_index, G5_a_resource_lock_finds_every_overlapping_session)
{
    static const char *const resources[] = {
        "*",         "a",         "a/*",         "ab/*",        "a/b",           "a/b/*",       "a/b/c/*", "a/b/c/d",
        "a/b/c/d/*", "a/b/c/d/e", "a/b/c/d/e/*", "a/b/c/d/e/f", "a/b/c/d/e/f/*", "a/b/c/d/x/f", "b/*",     ""};
    uint32_t n_denied = 0;
    for (size_t i = 0; i < ARRAY_LEN(resources); i++)
        for (size_t k = 0; k < ARRAY_LEN(resources); k++)
            n_denied += compare_with_lock(build_lock(LAPSE_LOCK_RESOURCE, resources[i]),
                                          (struct grant_query){.resource = slice_str(resources[k])});
    expect_gt(n_denied, 4 * ARRAY_LEN(resources));
}

Test(guard_session_index, G5_a_lock_finds_a_session_by_each_of_its_names_and_logins)
{
    static const char *const values[] = {"user:dev1", "user:dev1-laptop", "user:dev2", LOGIN_KEY};
    uint32_t n_denied = 0;
    for (size_t i = 0; i < ARRAY_LEN(values); i++) {
        const struct slice value = slice_str(values[i]);
        const struct grant_query queries[] = {
            {.subject = value}, {.spiffe_id = value}, {.requester = value}, {.key = value}, {.token_login_key = value}};
        for (size_t k = 0; k < ARRAY_LEN(queries); k++) {
            n_denied += compare_with_lock(build_lock(LAPSE_LOCK_SUBJECT, "user:dev1"), queries[k]);
            n_denied += compare_with_lock(build_lock(LAPSE_LOCK_LOGIN, LOGIN_KEY_IN_HEX), queries[k]);
        }
    }
    expect_eq(n_denied, 2 * 3 + 2);
}

Test(guard_session_index, G5_a_lock_finds_an_abandoned_session_that_represents_all_resources)
{
    guard_sessions_init(&sessions, &(struct session_options){.awaited = true, .reports_exposures = true});
    char resource[32];
    for (uint32_t i = 0; i < LIMIT_GUARD_ABANDONED_PER_GRANT + 2; i++) {
        (void)snprintf(resource, sizeof resource, "db/%u", i);
        guard_sessions_remove(&sessions, open_session((struct grant_query){.resource = slice_str(resource)}),
                              &(struct lapse_guard_session_result){.failure = "unreachable"}, 2);
    }
    enforce_lock(build_lock(LAPSE_LOCK_RESOURCE, resource));
    expect_not(TAILQ_EMPTY(&sessions.ending));
    guard_sessions_free(&sessions);
}

Test(guard_session_index, G11_a_lock_examines_no_unrelated_session)
{
    static struct lapse_guard_session *opened[30000];
    guard_sessions_init(&sessions, &(struct session_options){.awaited = true});
    for (size_t i = 0; i < ARRAY_LEN(opened); i++) {
        char subject[32], resource[32];
        (void)snprintf(subject, sizeof subject, "user:dev%zu", i);
        (void)snprintf(resource, sizeof resource, "db/prod/%zu/orders", i);
        opened[i] = open_session((struct grant_query){.subject = slice_str(subject), .resource = slice_str(resource)});
    }
    expect_eq(enforce_lock(build_lock(LAPSE_LOCK_LOGIN, LOGIN_KEY_IN_HEX)), 0);
    expect_eq(enforce_lock(build_lock(LAPSE_LOCK_SUBJECT, "user:dev0")), 1);
    expect_eq(enforce_lock(build_lock(LAPSE_LOCK_RESOURCE, "db/prod/1/orders")), 1);
    expect_eq(enforce_lock(build_lock(LAPSE_LOCK_RESOURCE, "db/prod/2/*")), 1);
    uint32_t n_correct = 0;
    for (size_t i = 0; i < ARRAY_LEN(opened); i++)
        n_correct += opened[i]->phase == (i < 3 ? SESSION_ENDING : SESSION_OPEN) &&
                     session_index_find(&sessions.index, slice_of(opened[i]->id, SESSION_ID_SIZE)) == opened[i];
    expect_eq(n_correct, ARRAY_LEN(opened));
    expect_null(session_index_find(&sessions.index, slice_str("0123456789abcdef")));
    guard_sessions_free(&sessions);
}
