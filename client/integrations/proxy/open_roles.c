#include "client/integrations/proxy/open_roles.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/limits.h"
#include "client/limits.h"
#include "proto/grant/grant.h"
#include "proto/grant/reasons.h"

struct open_role {
    TAILQ_ENTRY(open_role) entry;
    struct lapse_guard_session *session;
    char grant[GRANT_ID_TEXT_SIZE];
    char role[LIMIT_DATABASE_NAME + 1];
    char reason[LIMIT_SESSION_DESCRIPTION + 1];
    int64_t failed_us; /* The time at which the session lost access, or 0. */
};

struct open_roles {
    pthread_mutex_t lock; /* Acquire it before the guard's lock, never after. */
    TAILQ_HEAD(, open_role) all;
};

struct open_roles *open_roles_new(void)
{
    struct open_roles *roles = mem_calloc(1, sizeof *roles);
    CHECK(pthread_mutex_init(&roles->lock, NULL) == 0);
    TAILQ_INIT(&roles->all);
    return roles;
}

static void drop_role(struct open_roles *roles, struct open_role *role)
{
    TAILQ_REMOVE(&roles->all, role, entry);
    free(role);
}

void open_roles_free(struct open_roles *roles)
{
    if (roles == NULL)
        return;
    while (!TAILQ_EMPTY(&roles->all))
        drop_role(roles, TAILQ_FIRST(&roles->all));
    CHECK(pthread_mutex_destroy(&roles->lock) == 0);
    free(roles);
}

lapse_result open_roles_add(struct open_roles *roles, struct lapse_guard *guard, const struct lapse_guard_query *query,
                            const char *grant, const char *name, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    struct lapse_guard_decision decision;
    struct open_role *role;
    CHECK(pthread_mutex_lock(&roles->lock) == 0);
    TAILQ_FOREACH (role, &roles->all, entry)
        if (role->failed_us == 0 && strcmp(role->grant, grant) == 0 && strcmp(role->role, name) == 0)
            break;
    if (role == NULL) { /* This grant and role are not tracked yet. */
        role = mem_calloc(1, sizeof *role);
        (void)snprintf(role->grant, sizeof role->grant, "%s", grant);
        (void)snprintf(role->role, sizeof role->role, "%s", name);
        (void)snprintf(role->reason, sizeof role->reason,
                       "a user connected as %s may have set a password for it to bypass the proxy: ALTER ROLE %s VALID "
                       "UNTIL '1970-01-01'",
                       role->role, role->role);
        TAILQ_INSERT_TAIL(&roles->all, role, entry);
        struct lapse_guard_session_options options = {
            .query = *query, .grant = role->grant, .description = role->reason, .unrecorded = true};
        options.query.dry_run = true; /* The use belongs to the connection's own session. */
        result = lapse_guard_session_begin(guard, &options, &decision, &role->session, error);
        if (lapse_is_ok(result) && role->session == NULL)
            result =
                lapse_fail(error, LAPSE_PERMISSION_DENIED, "no access to the role: %s", reason_text(decision.verdict));
        if (!lapse_is_ok(result))
            drop_role(roles, role);
    }
    CHECK(pthread_mutex_unlock(&roles->lock) == 0);
    return result;
}

void open_roles_on_move(struct open_roles *roles, const struct lapse_guard_session *session, const char *grant)
{
    struct open_role *role;
    CHECK(pthread_mutex_lock(&roles->lock) == 0);
    TAILQ_FOREACH (role, &roles->all, entry)
        if (role->session == session)
            (void)snprintf(role->grant, sizeof role->grant, "%s", grant);
    CHECK(pthread_mutex_unlock(&roles->lock) == 0);
}

void open_roles_on_end(struct open_roles *roles, const struct lapse_guard_session *session)
{
    struct open_role *role;
    CHECK(pthread_mutex_lock(&roles->lock) == 0);
    TAILQ_FOREACH (role, &roles->all, entry)
        if (role->session == session) {
            role->failed_us = clock_boot_us();
            lapse_guard_session_failed(role->session, role->reason);
        }
    CHECK(pthread_mutex_unlock(&roles->lock) == 0);
}

static struct open_role *find_failed(struct open_roles *roles, int64_t before_us)
{
    struct open_role *role;
    CHECK(pthread_mutex_lock(&roles->lock) == 0);
    TAILQ_FOREACH (role, &roles->all, entry)
        if (role->failed_us != 0 && role->failed_us < before_us)
            break;
    CHECK(pthread_mutex_unlock(&roles->lock) == 0);
    return role;
}

bool open_roles_need_scan(struct open_roles *roles)
{
    return find_failed(roles, INT64_MAX) != NULL;
}

void open_roles_release(struct open_roles *roles, int64_t scan_started_us)
{
    struct open_role *role;
    while ((role = find_failed(roles, scan_started_us)) != NULL) {
        struct lapse_guard_session *session = role->session;
        CHECK(pthread_mutex_lock(&roles->lock) == 0);
        drop_role(roles, role);
        CHECK(pthread_mutex_unlock(&roles->lock) == 0);
        lapse_guard_session_close(session, NULL); /* This waits for the guard's callbacks, which acquire the lock. */
    }
}
