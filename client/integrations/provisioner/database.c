/* Decides which account gets which role on a server, and runs the database's thread. database_end.c removes roles.
 *
 *   guard events (a new grant, a session to terminate) --> run_thread: run_round
 *     terminate accesses --> give the roles that grants allow --> each minute, reconcile the server with the cluster
 */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/thread.h"
#include "client/integrations/provisioner/database_internal.h"

#define RECONCILE_MS 60000
#define RETRY_MS 1000
#define USE_POLL_MS 5000 /* Interval between polls of the server's connections. */
#define PROBE_MS 10000   /* Interval between checks that the server can give roles. */
#define SLICE_MS 200     /* See database_must_yield. */
/* The number of unverified accesses that fit into one report of the guard, with typical names and reasons. */
#define REPORTED_MAX 32u

/* --- Notifications from other threads ----------------------------------------------------------------------------- */

static void wake_thread(struct database *database, struct database_notice *notice)
{
    CHECK(pthread_mutex_lock(&database->lock) == 0);
    if (notice != NULL)
        STAILQ_INSERT_TAIL(&database->notices, notice, entry);
    database->needs_round = true;
    CHECK(pthread_cond_signal(&database->changed) == 0);
    CHECK(pthread_mutex_unlock(&database->lock) == 0);
}

void database_notify(struct database *database)
{
    wake_thread(database, NULL);
}

bool database_must_yield(struct database *database, int64_t since_us, bool to_grants)
{
    CHECK(pthread_mutex_lock(&database->lock) == 0);
    const bool is_awaited = database->stops || (to_grants ? database->needs_round : !STAILQ_EMPTY(&database->notices));
    CHECK(pthread_mutex_unlock(&database->lock) == 0);
    return is_awaited && clock_boot_us() - since_us >= SLICE_MS * 1000;
}

void database_scan(struct database *database)
{
    CHECK(pthread_mutex_lock(&database->lock) == 0);
    database->wants_scan = true;
    CHECK(pthread_mutex_unlock(&database->lock) == 0);
    wake_thread(database, NULL);
}

bool database_is_cleared(const struct database *database)
{
    return database->is_cleared;
}

/* The guard may call this before lapse_guard_session_begin has returned. */
void database_on_end_session(void *point, struct lapse_guard_session *session,
                             const struct lapse_guard_termination *ending)
{
    (void)point;
    struct provisioned_access *access = lapse_guard_session_data(session);
    struct database_notice *notice = mem_calloc(1, sizeof *notice);
    *notice = (struct database_notice){
        .access = access, .reason = ending->reason, .revision = ending->revision, .time_us = clock_boot_us()};
    wake_thread(access->database, notice);
}

void database_on_move_session(void *point, struct lapse_guard_session *session, const char *grant)
{
    (void)point;
    struct provisioned_access *access = lapse_guard_session_data(session);
    struct database_notice *notice = mem_calloc(1, sizeof *notice);
    *notice = (struct database_notice){.access = access};
    (void)snprintf(notice->grant, sizeof notice->grant, "%s", grant);
    wake_thread(access->database, notice);
}

/* --- Accesses ----------------------------------------------------------------------------------------------------- */

static struct provisioned_access *add_access(struct database *database, const struct server_access *at,
                                             enum access_phase phase)
{
    struct provisioned_access *access = mem_calloc(1, sizeof *access);
    *access = (struct provisioned_access){
        .database = database, .at = *at, .phase = phase, .ending_us = clock_boot_us(), .added_us = clock_boot_us()};
    TAILQ_INSERT_TAIL(&database->accesses, access, entry);
    return access;
}

void access_forget(struct provisioned_access *access)
{
    TAILQ_REMOVE(&access->database->accesses, access, entry);
    free(access);
}

static bool is_terminating(const struct provisioned_access *access)
{
    return access->phase == ENDING || access->phase == LATE || access->phase == RETAINED;
}

/* Returns true if the primary has revoked the role, so that a new grant need not wait for the rest of the
 * termination, such as a lagging standby. */
static bool is_revoked_on_primary(const struct provisioned_access *access)
{
    return access->phase == RETAINED ||
           (access->phase == LATE && access->moments[access->database->servers.primary] != 0);
}

static struct provisioned_access *find_action(struct database *database, const char *subject, const char *action)
{
    struct provisioned_access *access;
    TAILQ_FOREACH (access, &database->accesses, entry)
        if (!is_revoked_on_primary(access) && strcmp(access->at.subject, subject) == 0 &&
            strcmp(access->at.action, action) == 0)
            return access;
    return NULL;
}

struct provisioned_access *access_find_listed(struct database *database, const struct server_access *at)
{
    struct provisioned_access *access, *found = NULL;
    TAILQ_FOREACH (access, &database->accesses, entry)
        if (access->phase != RETAINED && access->phase != UNLISTED && server_access_is_same(&access->at, at) &&
            (found == NULL || access->phase != REFUSED))
            found = access;
    return found;
}

/* --- Giving roles ------------------------------------------------------------------------------------------------- */

/* Closes the guard session, then processes the pending notices from the guard, so that no notice refers to the access
 * later. */
void access_release(struct provisioned_access *access, const struct lapse_guard_session_result *end)
{
    if (access->session == NULL)
        return;
    lapse_guard_session_close(access->session, end);
    access->session = NULL;
    database_process_notices(access->database);
}

void log_access(enum log_level level, const char *message, const struct provisioned_access *access, const char *detail)
{
    LOG_LINE(level, message, LOG_STR("database", access->database->config->name),
             LOG_STR("account", access->at.account), LOG_STR("role", access->at.role),
             LOG_STR("subject", access->at.subject), LOG_STR("grant", access->at.grant),
             LOG_U64("revision", access->revision), LOG_STR("detail", detail), LOG_END);
}

/* Records that the server cannot give the role. It is retried at the next reconciliation, or when a newer grant
 * appears. */
static void refuse_access(struct provisioned_access *access, const char *reason)
{
    char record[LIMIT_SESSION_RECORD];
    const struct lapse_guard_session_result end = {.record = record};
    const struct database *database = access->database;
    (void)snprintf(record, sizeof record, "the role was not granted: %s", reason);
    access_release(access, &end);
    access->phase = REFUSED;
    for (size_t i = 0; i < database->n_grants; i++)
        if (strcmp(database->grants[i].id, access->newest) > 0)
            memcpy(access->newest, database->grants[i].id, sizeof access->newest);
    log_access(LOG_WARN, "cannot apply a grant to this database", access, reason);
}

/* Records whether the server is reachable, and logs only changes. A server that was unreachable may have restarted and
 * lost roles, so they are given again. */
static void note_server(struct database *database, const struct lapse_error *error)
{
    struct provisioned_access *access;
    if (error != NULL && !database->is_unavailable)
        log_error("the database server is unavailable; retrying", LOG_STR("database", database->config->name),
                  LOG_STR("error", error->message));
    else if (error == NULL && database->is_unavailable)
        log_info("the database server is available again", LOG_STR("database", database->config->name));
    TAILQ_FOREACH (access, &database->accesses, entry)
        access->is_given = access->is_given && (error != NULL || !database->is_unavailable);
    database->is_unavailable = error != NULL;
}

/* Returns an access for which database_has_role is true, or NULL. */
static const struct provisioned_access *find_given(const struct database *database, const char *account,
                                                   const char *role)
{
    const struct provisioned_access *access;
    TAILQ_FOREACH (access, &database->accesses, entry)
        if (access->at.is_ours && access->phase != RETAINED && strcmp(access->at.account, account) == 0 &&
            (role == NULL || strcmp(access->at.role, role) == 0))
            return access;
    return NULL;
}

bool database_has_role(const struct database *database, const char *account, const char *role)
{
    return find_given(database, account, role) != NULL;
}

/* Checks that the account may get the role, and starts its history. */
static lapse_result admit_access(struct provisioned_access *access, struct lapse_error *error)
{
    const struct servers *servers = &access->database->servers;
    const lapse_result result = servers->kind->admit(servers_primary(servers), &access->at, error);
    if (!lapse_is_ok(result) || servers->kind->start_history == NULL)
        return result;
    access->start_generation = servers->generation;
    return servers->kind->start_history(servers_primary(servers), access->at.account, &access->start, error);
}

/* Gives the role on the server. If the server refuses, nothing has changed. If it does not respond, the outcome is
 * unknown, so the role is treated as possibly given and the attempt is repeated. Returns false if it must be
 * retried. */
static bool give_role(struct provisioned_access *access)
{
    struct database *database = access->database;
    struct servers *servers = &database->servers;
    struct lapse_error error;
    access->at.deadline_ms = 0;
    for (size_t i = 0; i < database->n_grants; i++)
        if (strcmp(database->grants[i].id, access->at.grant) == 0)
            access->at.deadline_ms = database->grants[i].deadline_ms;
    access->at.is_known = database_has_role(database, access->at.account, NULL);
    const bool may_exist = access->at.is_ours;
    lapse_result result = may_exist ? lapse_ok() : admit_access(access, &error);
    access->at.is_ours = lapse_is_ok(result);
    if (lapse_is_ok(result))
        result = servers->kind->begin(servers_primary(servers), true, &access->at, &error);
    for (uint32_t i = 0; i < servers->n && lapse_is_ok(result); i++)
        if (i != servers->primary && servers_last_error(servers, i) == NULL)
            servers_note(servers, i, servers->kind->begin(servers->all[i].server, false, &access->at, &error), &error);
    /* If the account may already have the role, keep the session open, so that the role is removed when the grant is
     * revoked or expires. */
    access->is_given = lapse_is_ok(result) || (may_exist && result.code == LAPSE_FAILED_PRECONDITION);
    if (lapse_is_ok(result))
        log_access(LOG_INFO, "role granted", access, "");
    else if (access->is_given)
        log_access(LOG_WARN, "the database server refused to renew a role", access, error.message);
    else if (result.code == LAPSE_FAILED_PRECONDITION)
        refuse_access(access, error.message);
    else
        note_server(database, &error);
    return access->is_given || access->phase == REFUSED;
}

static lapse_result fence_primary(struct database *database, struct lapse_error *error)
{
    const struct servers *servers = &database->servers;
    return servers->kind->fence == NULL ? lapse_ok() : servers->kind->fence(servers_primary(servers), error);
}

static bool needs_role(const struct provisioned_access *access)
{
    return access->phase == OPEN && !access->is_given && lapse_guard_session_is_valid(access->session);
}

/* Returns false if some roles must be retried. */
static bool give_all_roles(struct database *database)
{
    struct provisioned_access *access;
    struct lapse_error error;
    bool is_fenced = false;
    const int64_t began_us = clock_boot_us();
    TAILQ_FOREACH (access, &database->accesses, entry) {
        if (is_fenced && needs_role(access) && database_must_yield(database, began_us, false))
            return false;
        if (!is_fenced && needs_role(access)) {
            /* An earlier connection that is still open delays only the evidence for terminations. If the address has
             * moved, that must be recorded before the new server gets a role. */
            if (fence_primary(database, &error).code == LAPSE_UNAVAILABLE ||
                servers_identify(&database->servers, database->servers.primary, &error).code == LAPSE_UNAVAILABLE) {
                note_server(database, &error);
                return false;
            }
            is_fenced = true;
        }
        /* Check the session after the fence. If this process is suspended now, its successor closes the connection. */
        if (needs_role(access) && !give_role(access))
            return false; /* The server is unresponsive, so the remaining attempts would time out too. */
    }
    return true;
}

/* Returns the reason if a grant has a condition that a server role cannot enforce, or NULL. */
static const char *describe_unenforceable(const char *verdict)
{
    if (strcmp(verdict, "USE_REQUIRED") == 0)
        return "the grant has a use limit, which a database role cannot enforce";
    if (strcmp(verdict, "BINDING_MISSING") == 0)
        return "the grant is bound to a certificate or an address, which a database role cannot enforce";
    return NULL;
}

/* Begins a guard session if the guard allows the access now. Returns false for a plain denial, which needs no report.
 * Returns true if there is a session or `error` is set. */
static bool begin_guard_session(struct provisioned_access *access, const char *resource, struct lapse_error *error)
{
    struct lapse_guard_decision decision;
    char description[LIMIT_SESSION_DESCRIPTION + 1];
    if (!origin_describe(&access->at, false, description)) {
        (void)lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                         "the combined length of the role name and the account name is too long");
        return true;
    }
    const struct lapse_guard_session_options options = {
        .query = {.subject = access->at.subject, .resource = resource, .action = access->at.action, .dry_run = true},
        .description = description,
        .data = access};
    error->message[0] = '\0';
    if (!lapse_is_ok(
            lapse_guard_session_begin(access->database->options.guard, &options, &decision, &access->session, error)))
        return true;
    access->database->sees_lock |= strcmp(decision.verdict, "LOCKED") == 0;
    if (access->session == NULL && describe_unenforceable(decision.verdict) != NULL)
        (void)lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s", describe_unenforceable(decision.verdict));
    memcpy(access->at.grant, decision.grant, sizeof access->at.grant);
    return access->session != NULL || error->message[0] != '\0';
}

void access_begin_if_allowed(struct database *database, const char *subject, const struct database_role *role)
{
    struct server_access at = {.deadline_ms = 0};
    struct lapse_error error, no_account;
    (void)snprintf(at.subject, sizeof at.subject, "%s", subject);
    memcpy(at.action, role->action, sizeof at.action);
    memcpy(at.role, role->name, sizeof at.role);
    const bool has_account = lapse_is_ok(provisioner_account_of(database->config, subject, at.account, &no_account));
    struct provisioned_access *access = add_access(database, &at, OPEN);
    if (!begin_guard_session(access, database->config->resource, &error)) {
        access_forget(access);
        return;
    }
    if (access->session == NULL || !has_account)
        refuse_access(access, access->session == NULL ? error.message : no_account.message);
    /* The account may already have the role from another grant. */
    const struct provisioned_access *given = find_given(database, access->at.account, access->at.role);
    if (given == NULL)
        return;
    access->at.is_ours = true;
    access->start = given->start;
    access->start_generation = given->start_generation;
}

static void begin_all(struct database *database)
{
    for (size_t i = 0; i < database->n_grants; i++)
        for (uint32_t j = 0; j < database->config->n_roles; j++) {
            struct provisioned_access *access =
                find_action(database, database->grants[i].subject, database->config->roles[j].action);
            if ((database->grants[i].actions & active_grants_bit(database->config->roles[j].action)) != 0) {
                if (access != NULL && access->phase == REFUSED && strcmp(access->newest, database->grants[i].id) < 0) {
                    access_forget(access);
                    access = NULL;
                }
                if (access == NULL)
                    access_begin_if_allowed(database, database->grants[i].subject, &database->config->roles[j]);
            }
        }
}

/* --- Notices from the guard --------------------------------------------------------------------------------------- */

static void apply_notice(const struct database_notice *notice)
{
    struct provisioned_access *access = notice->access;
    if (is_terminating(access)) /* The access was found on the server, and its termination has already started. */
        return;
    if (notice->reason != NULL) {
        access->phase = access->phase == UNLISTED ? UNLISTED : ENDING;
        access->reason = notice->reason;
        if (strcmp(notice->reason, "EXPIRED") == 0 || strcmp(notice->reason, "COMPLETED") == 0)
            access->at.move = MOVE_ALLOWED;
        access->revision = notice->revision;
        access->ending_us = notice->time_us;
    } else {
        memcpy(access->at.grant, notice->grant, sizeof access->at.grant);
        access->is_given = false;                       /* Give the role again with the new deadline. */
        access->counted_began = access->seen_began = 0; /* Existing connections also count as uses of the new grant. */
    }
}

void database_process_notices(struct database *database)
{
    struct database_notice *notice;
    do {
        CHECK(pthread_mutex_lock(&database->lock) == 0);
        notice = STAILQ_FIRST(&database->notices);
        if (notice != NULL)
            STAILQ_REMOVE_HEAD(&database->notices, entry);
        CHECK(pthread_mutex_unlock(&database->lock) == 0);
        if (notice != NULL)
            apply_notice(notice);
        free(notice);
    } while (notice != NULL);
}

/* --- Readiness ---------------------------------------------------------------------------------------------------- */

static void set_service(struct database *database, enum point_service service, const char *problem)
{
    CHECK(pthread_mutex_lock(&database->lock) == 0);
    database->service = service;
    (void)snprintf(database->problem, sizeof database->problem, "%s", problem);
    CHECK(pthread_mutex_unlock(&database->lock) == 0);
}

void database_add_problems(struct database *database, struct point_problems *problems)
{
    CHECK(pthread_mutex_lock(&database->lock) == 0);
    point_problems_add(problems, database->config->name, database->service, database->problem);
    CHECK(pthread_mutex_unlock(&database->lock) == 0);
}

struct role_probe {
    bool has_fault;                   /* The current role has a fault. */
    char problem[POINT_PROBLEM_SIZE]; /* The first fault of any role. */
};

static void on_role_fault(void *arg, const char *fault)
{
    struct role_probe *probe = arg;
    probe->has_fault = true;
    if (probe->problem[0] == '\0')
        cstr_append(probe->problem, sizeof probe->problem, "%s", fault);
}

/* Checks whether the primary can give each role. Failures of give_role do not count, because they may concern only one
 * account. */
static void probe_if_due(struct database *database)
{
    const struct provisioner_database *config = database->config;
    const struct servers *servers = &database->servers;
    struct role_probe probe = {.has_fault = false};
    struct lapse_error error;
    lapse_result result = lapse_ok();
    uint32_t n_working = 0;
    if (clock_boot_us() < database->probe_us)
        return;
    for (uint32_t i = 0; i < config->n_roles && lapse_is_ok(result); i++) {
        probe.has_fault = false;
        result =
            servers->kind->probe_role(servers_primary(servers), config->roles[i].name, on_role_fault, &probe, &error);
        if (!lapse_is_ok(result))
            on_role_fault(&probe, error.message);
        n_working += !probe.has_fault;
    }
    if (n_working == config->n_roles)
        set_service(database, POINT_SERVES, "");
    else
        set_service(database, n_working == 0 ? POINT_SERVES_NOTHING : POINT_SERVES_PARTLY, probe.problem);
    database->probe_us = clock_boot_us() + PROBE_MS * 1000;
}

/* --- Reconciliation with the server ------------------------------------------------------------------------------- */

static void schedule_removal(struct database *database, const struct server_access *at)
{
    struct provisioned_access *access = add_access(database, at, ENDING);
    access->added_us = 0;
    access->at.is_ours = true;
    access->reason = "NO_GRANT";
    log_access(LOG_WARN, "revoking a database role that no active grant allows", access, "");
}

/* Begins the guard session under `grant`. The session is an exposure only once that grant no longer allows it. */
static void adopt_under(struct provisioned_access *access, const char *subject, const char *grant)
{
    const struct provisioner_database *config = access->database->config;
    struct lapse_guard_decision decision;
    struct lapse_error error;
    char description[LIMIT_SESSION_DESCRIPTION + 1];
    const struct database_role *role = config->roles;
    while (role < config->roles + config->n_roles - 1 && strcmp(role->name, access->at.role) != 0)
        role++;
    const struct lapse_guard_session_options options = {
        .query = {.subject = subject, .resource = config->resource, .action = role->action, .dry_run = true},
        .grant = grant,
        .description = description,
        .data = access,
        .pinned = true,
        .unrecorded = true,
        .adopts = true};
    if (!origin_describe(&access->at, access->phase == UNLISTED, description))
        return;
    if (!lapse_is_ok(
            lapse_guard_session_begin(access->database->options.guard, &options, &decision, &access->session, &error)))
        log_access(LOG_WARN, "cannot report a database role that is still usable; retrying", access, error.message);
    else if (describe_unenforceable(decision.verdict) != NULL) /* Such a grant has given no role. */
        access->at.move = MOVE_ALLOWED;
}

struct adoption {
    struct provisioned_access *access;
    char subject[LIMIT_SUBJECT + 1], grant[GRANT_ID_TEXT_SIZE];
};

/* A guard session has one grant, so each further grant gets its own access. The scan waits for that access, too. */
static void on_exposed_grant(void *arg, const char *grant)
{
    struct adoption *adoption = arg;
    struct database *database = adoption->access->database;
    struct server_access at = adoption->access->at;
    struct provisioned_access *other;
    if (adoption->grant[0] == '\0')
        (void)snprintf(adoption->grant, sizeof adoption->grant, "%s", grant);
    if (strcmp(adoption->grant, grant) == 0)
        return;
    TAILQ_FOREACH (other, &database->accesses, entry)
        if (is_terminating(other) && other->at.is_ours && server_access_is_same(&other->at, &at) &&
            strcmp(other->at.grant, grant) == 0)
            return;
    memcpy(at.subject, adoption->subject, sizeof at.subject);
    (void)snprintf(at.grant, sizeof at.grant, "%s", grant);
    other = add_access(database, &at, LATE);
    other->added_us = adoption->access->added_us;
    other->reason = adoption->access->reason;
}

void access_adopt(struct provisioned_access *access)
{
    struct database *database = access->database;
    struct lapse_guard_status status;
    struct adoption adoption = {.access = access};
    lapse_guard_get_status(database->options.guard, &status);
    if (status.state != LAPSE_GUARD_DECIDING)
        return;
    memcpy(adoption.subject, access->at.subject, sizeof adoption.subject);
    memcpy(adoption.grant, access->at.grant, sizeof adoption.grant);
    /* An access without a subject is known only from the server's listing. */
    if (adoption.subject[0] == '\0' &&
        !(provisioner_subject_of(database->config, access->at.account, adoption.subject) &&
          origin_list_exposed_grants(&database->origin, database->config, adoption.subject, &access->at,
                                     on_exposed_grant, &adoption)))
        return;
    adopt_under(access, adoption.subject, adoption.grant[0] != '\0' ? adoption.grant : ORIGIN_UNKNOWN_GRANT);
}

static bool is_scan_pending(struct database *database)
{
    CHECK(pthread_mutex_lock(&database->lock) == 0);
    const bool is_pending = database->wants_scan || database->scan != SCAN_IDLE;
    CHECK(pthread_mutex_unlock(&database->lock) == 0);
    return is_pending;
}

static bool has_too_many_to_report(const struct database *database)
{
    const struct provisioned_access *access;
    uint32_t n = 0;
    TAILQ_FOREACH (access, &database->accesses, entry)
        if (is_terminating(access) && ++n > REPORTED_MAX)
            return true;
    return false;
}

bool access_is_left_to_scan(struct provisioned_access *access)
{
    struct database *database = access->database;
    struct lapse_guard_status status;
    char subject[LIMIT_SUBJECT + 1];
    lapse_guard_get_status(database->options.guard, &status);
    return status.state == LAPSE_GUARD_DECIDING && is_scan_pending(database) && has_too_many_to_report(database) &&
           provisioner_subject_of(database->config, access->at.account, subject) &&
           origin_has_absence(&database->origin, database->config, subject);
}

/* Keeps a role that was given outside Lapse, because an application may need it. */
static void keep_foreign_role(struct database *database, const struct server_access *at)
{
    struct provisioned_access *access = add_access(database, at, FOREIGN);
    access->is_seen = true;
    log_access(LOG_WARN, "found a database role that was granted outside Lapse; it is left in place", access, "");
}

/* Returns true if an earlier process may have given the role. */
static bool is_ours(struct database *database, const struct server_access *at)
{
    struct lapse_error error;
    bool is_a_grant = false;
    if (at->is_ours || database->is_unsure)
        return at->is_ours;
    lapse_result result = origin_is_a_grant(&database->origin, database->config, at, &is_a_grant, &error);
    database->is_unsure = !lapse_is_ok(result);
    return is_a_grant;
}

static void on_listed(void *arg, const struct server_access *at)
{
    struct database *database = arg;
    struct provisioned_access *access = access_find_listed(database, at);
    if (access != NULL && access->phase != REFUSED) {
        access->is_seen = true;
        /* Give the role again if the server lacks the marker that attributes it to the provisioner. Databases of kind
         * exec have no markers. */
        access->is_given = access->is_given && (at->is_ours || at->began_before_ms == INT64_MAX);
        if (access->phase != FOREIGN && !access->is_given && !access->at.is_ours)
            access->at.is_ours = is_ours(database, at);
    } else if (access != NULL && !at->is_ours) {
        /* The access was refused because the account already has this role from outside Lapse. */
        keep_foreign_role(database, at);
    } else if (is_ours(database, at)) {
        schedule_removal(database, at);
    } else if (!database->is_unsure) {
        keep_foreign_role(database, at);
    }
}

/* Returns true if `access` already tracks the role in `at`, and the same commands would match its exposure. */
static bool covers_unverified(const struct provisioned_access *access, const struct server_access *at)
{
    if (!server_access_is_same(&access->at, at))
        return false;
    if (at->is_ours)
        return is_terminating(access) && access->at.is_ours;
    /* access_adopt will consider every grant of the account that an exposure names. */
    if (access->at.subject[0] == '\0')
        return is_terminating(access) && access->session == NULL;
    return (access->phase == UNLISTED || (is_terminating(access) && access->at.is_ours)) &&
           strcmp(access->at.grant, at->grant) == 0 && strcmp(access->at.subject, at->subject) == 0;
}

static void on_unverified(void *arg, const struct server_access *at)
{
    struct database *database = arg;
    const struct provisioned_access *access;
    TAILQ_FOREACH (access, &database->accesses, entry)
        if (covers_unverified(access, at))
            return;
    if (at->is_ours)
        schedule_removal(database, at);
    else
        add_access(database, at, UNLISTED)->added_us = 0;
}

static void log_scan_retry(const struct database *database, const struct lapse_error *error)
{
    log_warn("cannot list the access that earlier provisioner processes may have left open; retrying",
             LOG_STR("database", database->config->name), LOG_STR("error", error->message));
}

/* Adds the roles that the exposures of earlier provisioner processes concern. Only the cluster's grants record which
 * roles a process may have given, so the scan proves nothing if the cluster has dropped some of those grants. */
static void advance_scan(struct database *database)
{
    struct lapse_error error;
    uint64_t incomplete = 0;
    lapse_result result = lapse_ok();
    if (database->scan == SCAN_LISTING)
        result = origin_list_unverified(&database->origin, database->config, on_unverified, database, &error);
    if (lapse_is_ok(result))
        result = origin_find_incomplete_exposure(&database->origin, database->config, &incomplete, &error);
    if (!lapse_is_ok(result)) {
        log_scan_retry(database, &error);
        return;
    }
    if (incomplete != 0)
        log_error("cannot complete the scan, because the cluster may no longer store all grants that an earlier "
                  "provisioner applied. Verify the accounts on the database server, then attest the exposure",
                  LOG_STR("database", database->config->name), LOG_U64("exposure", incomplete));
    database->scan = incomplete != 0 ? SCAN_BLOCKED : SCAN_REMOVING;
}

static void log_owner(void *arg, const char *warning)
{
    const struct database *database = arg;
    log_warn("a managed role owns database objects", LOG_STR("database", database->config->name),
             LOG_STR("detail", warning));
}

static bool reconcile_server(struct database *database)
{
    struct provisioned_access *access;
    struct lapse_error error;
    TAILQ_FOREACH (access, &database->accesses, entry)
        access->is_seen = false;
    database->is_unsure = false;
    /* The listing is evidence for a scan only if no GRANT of an earlier process can follow it. */
    const bool is_scanning = database->scan == SCAN_LISTING || database->scan == SCAN_BLOCKED;
    const lapse_result fenced = is_scanning ? fence_primary(database, &error) : lapse_ok();
    if (fenced.code == LAPSE_FAILED_PRECONDITION)
        log_scan_retry(database, &error);
    lapse_result result =
        fenced.code == LAPSE_UNAVAILABLE
            ? fenced
            : database->servers.kind->list(servers_primary(&database->servers), on_listed, database, &error);
    if (database->servers.kind->probe_role == NULL)
        set_service(database, lapse_is_ok(result) ? POINT_SERVES : POINT_SERVES_NOTHING,
                    lapse_is_ok(result) ? "" : error.message);
    if (lapse_is_ok(result) && !database->is_unsure && is_scanning && lapse_is_ok(fenced))
        advance_scan(database);
    origin_close(&database->origin);
    if (lapse_is_ok(result) && database->is_unsure)
        return false;
    if (!lapse_is_ok(result)) {
        note_server(database, &error);
        return false;
    }
    /* Ignore an error here, because each termination repeats this check and handles its errors. */
    (void)servers_find_remaining_access(&database->servers, &error);
    if (!database->has_warned && database->servers.kind->owners != NULL)
        database->has_warned = lapse_is_ok(
            database->servers.kind->owners(servers_primary(&database->servers), log_owner, database, &error));
    note_server(database, NULL);
    TAILQ_FOREACH (access, &database->accesses, entry)
        if (access->phase == OPEN && access->is_given && !access->is_seen) {
            log_access(LOG_WARN, "a database role of an active grant is missing on the server; granting it again",
                       access, "");
            access->is_given = false;
        }
    return true;
}

static bool on_connected(void *arg, const char *account, const char *listed_as, int64_t began)
{
    struct database *database = arg;
    struct provisioned_access *access;
    (void)listed_as;
    TAILQ_FOREACH (access, &database->accesses, entry)
        if (access->phase == OPEN && account != NULL && began > access->counted_began &&
            strcmp(access->at.account, account) == 0) {
            access->seen_began = max_i64(access->seen_began, began);
            lapse_guard_record_use(database->options.guard, access->at.grant);
        }
    return false;
}

/* Counts each connection on the primary as one use of its account's grants. A connection that opens and closes
 * between two polls is missed, so this never proves that a grant was unused. */
static void poll_usage(struct database *database)
{
    struct provisioned_access *access;
    struct lapse_error error;
    bool is_open = false;
    TAILQ_FOREACH (access, &database->accesses, entry) {
        access->counted_began = access->seen_began;
        is_open = is_open || (access->phase == OPEN && access->is_given);
    }
    if (!is_open || database->is_unavailable)
        database->use_us = 0;
    else if (database->use_us != 0 && clock_boot_us() < database->use_us)
        return;
    else if (database->use_us == 0 || lapse_is_ok(database->servers.kind->connections(
                                          servers_primary(&database->servers), on_connected, database, &error)))
        database->use_us = clock_boot_us() + USE_POLL_MS * 1000;
    else
        database->use_us = clock_boot_us() + RECONCILE_MS * 1000;
}

/* --- The thread --------------------------------------------------------------------------------------------------- */

/* Starts the scan if the guard has requested it. Only data that is read from the server after this point counts as
 * evidence for the scan. */
static void start_scan_if_wanted(struct database *database)
{
    CHECK(pthread_mutex_lock(&database->lock) == 0);
    if (database->wants_scan)
        database->scan = SCAN_LISTING;
    if (database->wants_scan && !servers_have_moved(&database->servers))
        database->has_scanned = false;
    database->wants_scan = false;
    CHECK(pthread_mutex_unlock(&database->lock) == 0);
}

/* Lets the locations stand for the server to which an address has moved, once each access that may have been used on
 * the old server has a committed exposure that no scan resolves (access_report_usable). Returns false while it waits
 * for the commit. */
static bool accept_move_if_reported(struct database *database)
{
    const struct provisioned_access *access;
    struct lapse_guard_status status;
    if (!database->has_scanned || !servers_have_moved(&database->servers))
        return true;
    TAILQ_FOREACH (access, &database->accesses, entry)
        if (access->phase != REFUSED && access->phase != FOREIGN && access->added_us < database->servers.unmanaged_us)
            return true;
    lapse_guard_get_status(database->options.guard, &status);
    if (status.state != LAPSE_GUARD_DECIDING || status.has_unreported_exposures)
        return false;
    servers_accept_move(&database->servers);
    return true;
}

/* Completes the scan unless an unverified access lacks a guard session. The guard itself reports each access that has a
 * session. */
static void complete_scan_if_verified(struct database *database)
{
    const struct provisioned_access *access;
    if (database->scan != SCAN_REMOVING || servers_have_moved(&database->servers))
        return;
    TAILQ_FOREACH (access, &database->accesses, entry)
        if (access->session == NULL && (is_terminating(access) || access->phase == UNLISTED))
            return;
    database->scan = SCAN_IDLE;
    database->has_scanned = true;
    database->options.on_scanned(database->options.arg);
}

static bool is_reconcile_due(const struct database *database)
{
    return database->scan == SCAN_LISTING || clock_boot_us() >= database->reconcile_us;
}

/* Reconciles the server with the cluster, for a scan and every minute. Returns false if it must be retried soon. */
static bool reconcile_if_due(struct database *database, enum lapse_guard_state state)
{
    if (!is_reconcile_due(database))
        return true;
    /* A guard that has not reached the cluster yet has no grants, so leave the server unchanged. If the cluster is
     * still unreachable one lease after the start, the guard's denial applies and all roles are removed. */
    bool may_compare = state == LAPSE_GUARD_DECIDING ||
                       clock_boot_us() - database->started_us > (int64_t)database->options.lease_ms * 1000;
    if (!may_compare || !reconcile_server(database))
        return false;
    database->reconcile_us = clock_boot_us() + RECONCILE_MS * 1000;
    database_terminate_pending(database);
    return give_all_roles(database) && database->scan != SCAN_LISTING;
}

static bool has_given(const struct database *database)
{
    const struct provisioned_access *access;
    TAILQ_FOREACH (access, &database->accesses, entry)
        if (access->phase == OPEN || access->phase == ENDING || access->phase == LATE)
            return true;
    return false;
}

/* Performs one round of work, with terminations first. Returns false if work remains, so that the next round follows
 * soon. */
static bool run_round(struct database *database)
{
    struct lapse_guard_status status;
    lapse_guard_get_status(database->options.guard, &status);
    /* Leave the roles to the process that has taken over this point's ID. */
    if (status.state == LAPSE_GUARD_FENCED && !status.is_locked)
        return true;
    start_scan_if_wanted(database);
    servers_follow_switchover(&database->servers);
    database_terminate_pending(database);
    if (database->generation != database->servers.generation) /* A restart or a failover may have lost changes. */
        database->reconcile_us = min_i64(database->reconcile_us, clock_boot_us());
    database->generation = database->servers.generation;
    if (is_reconcile_due(database)) {
        /* Retry refused accesses, because the account may exist now. Stop tracking roles from outside Lapse that no
         * longer exist. */
        struct provisioned_access *access, *next;
        for (access = TAILQ_FIRST(&database->accesses); access != NULL; access = next) {
            next = TAILQ_NEXT(access, entry);
            if (access->phase != REFUSED && (access->phase != FOREIGN || access->is_seen))
                continue;
            access_forget(access);
        }
    }
    database->grants = active_grants_copy(database->options.grants, &database->n_grants);
    database->sees_lock = false;
    begin_all(database);
    /* Until the first reconciliation, it is unknown which roles come from an earlier process. */
    bool done = (database->reconcile_us == 0 || give_all_roles(database)) && !database->sees_lock;
    done = reconcile_if_due(database, status.state) && done;
    free(database->grants);
    database->grants = NULL;
    database->n_grants = 0;
    done = database_poll_unlisted(database) && done;
    done = database_poll_retained(database) && done;
    done = database_drive_terminations(database, LATE) && done;
    poll_usage(database);
    database->stand_by_ms = 0;
    for (uint32_t i = 0; i < database->servers.n && database->servers.kind->stand_by != NULL; i++)
        if (servers_last_error(&database->servers, i) == NULL)
            database->stand_by_ms =
                database->servers.kind->stand_by(database->servers.all[i].server, has_given(database));
    done = accept_move_if_reported(database) && done;
    servers_save_records(&database->servers);
    complete_scan_if_verified(database);
    database->is_cleared = status.is_locked && !has_given(database);
    probe_if_due(database);
    return done;
}

/* Waits up to `ms` for a notification. Returns 0 if there was one, 1 on timeout, and -1 if the thread must stop. */
static int wait_for_notification(struct database *database, uint32_t ms)
{
    const struct timespec until = clock_moment_after(ms);
    int waited = 0;
    CHECK(pthread_mutex_lock(&database->lock) == 0);
    while (!database->needs_round && !database->stops && waited == 0)
        waited = pthread_cond_timedwait(&database->changed, &database->lock, &until);
    int wait_result = database->stops ? -1 : database->needs_round ? 0 : 1;
    database->needs_round = false;
    CHECK(pthread_mutex_unlock(&database->lock) == 0);
    return wait_result;
}

/* Returns the delay until the next round. A notification causes a second round, because the grants of a snapshot take
 * effect only when it is complete. */
static uint32_t pause_after(const struct database *database, bool had_changes, bool done)
{
    int64_t due_us = database->use_us == 0 ? database->reconcile_us : min_i64(database->use_us, database->reconcile_us);
    int64_t left_ms = (min_i64(due_us, database->probe_us) - clock_boot_us()) / 1000;
    left_ms = database->stand_by_ms == 0 ? left_ms : min_i64(left_ms, database->stand_by_ms);
    return had_changes || !done || left_ms < RETRY_MS ? RETRY_MS : (uint32_t)left_ms;
}

static void *run_thread(void *arg)
{
    struct database *database = arg;
    uint32_t pause_ms = RETRY_MS;
    int wait_result;
    thread_set_name(database->config->name);
    while ((wait_result = wait_for_notification(database, pause_ms)) >= 0)
        pause_ms = pause_after(database, wait_result == 0, run_round(database));
    return NULL;
}

struct database *database_start(const struct database_options *options)
{
    struct database *database = mem_calloc(1, sizeof *database);
    database->options = *options;
    database->config = options->config;
    database->origin.point = options->point;
    servers_open(&database->servers, options->config, options->records);
    database->started_us = clock_boot_us();
    STAILQ_INIT(&database->notices);
    TAILQ_INIT(&database->accesses);
    CHECK(pthread_mutex_init(&database->lock, NULL) == 0);
    clock_condition_init(&database->changed);
    database->probe_us = database->servers.kind->probe_role == NULL ? INT64_MAX : 0;
    set_service(database, POINT_SERVES_NOTHING, "the provisioner has not reached the database server yet");
    CHECK(pthread_create(&database->thread, NULL, run_thread, database) == 0);
    return database;
}

void database_stop(struct database *database)
{
    CHECK(pthread_mutex_lock(&database->lock) == 0);
    database->stops = true;
    CHECK(pthread_cond_signal(&database->changed) == 0);
    CHECK(pthread_mutex_unlock(&database->lock) == 0);
    CHECK(pthread_join(database->thread, NULL) == 0);
}

void database_free(struct database *database)
{
    struct provisioned_access *access;
    if (database == NULL)
        return;
    database_process_notices(database);
    while ((access = TAILQ_FIRST(&database->accesses)) != NULL) {
        access_forget(access);
    }
    servers_close(&database->servers);
    CHECK(pthread_cond_destroy(&database->changed) == 0);
    CHECK(pthread_mutex_destroy(&database->lock) == 0);
    free(database);
}
