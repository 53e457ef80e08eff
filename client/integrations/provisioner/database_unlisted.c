/* Handles roles that an earlier provisioner process (an absent instance) may have given, but that the server does not
 * list as the provisioner's. The instance may have crashed after its REVOKE, or an operator may have revoked the role
 * by hand. The account's connections, or a second GRANT, can keep such a role usable.
 *
 * The instance may also have refused the account, and the cluster does not record that. So the provisioner terminates
 * the access only if it would give the role to the account now. For any other account, it only observes the server and
 * changes nothing:
 *
 *   UNLISTED --an active grant has given the role again--> gone: that access covers the connections
 *            --the same, but after a lock, or a revocation of its own grant--> ENDING, which keeps the role
 *            --the same, but its own grant is another active one--> UNLISTED, with a guard session under that grant
 *            --the account may get the role--> ENDING
 *            --the account has neither the role nor a connection from the time when it had it--> gone
 *            --otherwise--> UNLISTED, with a guard session that is an exposure once its grant has ended */
#include <stdio.h>

#include "base/clock.h"
#include "base/minmax.h"
#include "client/integrations/provisioner/database_internal.h"
#include "client/lib/guard/guard_thread.h"

struct use_search {
    const struct provisioned_access *access;
    bool has_role;
    int64_t cutoff; /* A connection that began after this time cannot use the role. */
    int64_t newest; /* Start time of the newest connection that can use the role; 0 if there is none. */
};

static void on_member(void *arg, const struct server_access *at)
{
    struct use_search *search = arg;
    search->has_role |= server_access_is_same(at, &search->access->at);
}

static bool on_connection(void *arg, const char *account, const char *listed_as, int64_t began)
{
    struct use_search *search = arg;
    (void)listed_as;
    if (began <= search->cutoff && (account == NULL || strcmp(account, search->access->at.account) == 0))
        search->newest = max_i64(search->newest, max_i64(began, 1));
    return false;
}

/* Appends the ways in which the account may use the role on one server. A connection counts unless it began after the
 * account was first seen without the role. A follower must have replayed the primary's log up to that observation. */
static lapse_result find_use_on(struct provisioned_access *access, uint32_t i, char found[REMAINING_ACCESS_SIZE])
{
    struct servers *servers = &access->database->servers;
    struct use_search search = {.access = access, .cutoff = access->cutoffs[i] == 0 ? INT64_MAX : access->cutoffs[i]};
    char sentence[3 * LIMIT_PROVISIONER_NAME + 160];
    lapse_result result = servers_require_replayed(servers, i, access->position, &access->error);
    if (result.code == LAPSE_FAILED_PRECONDITION) {
        access->cutoffs[i] = 0;
        servers_append(found, access->error.message);
        return lapse_ok();
    }
    if (lapse_is_ok(result))
        result = servers->kind->list(servers->all[i].server, on_member, &search, &access->error);
    if (lapse_is_ok(result) && i == servers->primary && access->cutoffs[i] == 0)
        result = servers_log_position(servers, access->position, &access->error);
    if (lapse_is_ok(result))
        result = servers->kind->connections(servers->all[i].server, on_connection, &search, &access->error);
    servers_note(servers, i, result, &access->error);
    if (!lapse_is_ok(result))
        return result;
    access->cutoffs[i] = search.has_role ? 0 : max_i64(search.newest, 1);
    if (search.has_role)
        (void)snprintf(sentence, sizeof sentence,
                       "%s has the role %s, which an earlier provisioner process may have granted", access->at.account,
                       access->at.role);
    else
        (void)snprintf(sentence, sizeof sentence,
                       "connections of %s may still use the role %s. The account may be an application's, so the "
                       "provisioner does not terminate them",
                       access->at.account, access->at.role);
    if (search.has_role || search.newest != 0)
        servers_append(found, sentence);
    return result;
}

/* Lists the ways in which the account may use the role. Returns false if a server failed. */
static bool find_use(struct provisioned_access *access, int64_t since_us, char found[REMAINING_ACCESS_SIZE])
{
    const struct servers *servers = &access->database->servers;
    if (!access_find_remaining(access, since_us, found))
        return false;
    (void)access_discard_stale_evidence(access);
    if (found[0] != '\0') {
        memset(access->cutoffs, 0, sizeof access->cutoffs);
        return true;
    }
    for (uint32_t i = 0; i < servers->n; i++) /* The primary comes first. */
        if (!lapse_is_ok(find_use_on(access, (servers->primary + i) % servers->n, found)))
            return false;
    return true;
}

/* Returns an open access with the same role, which the provisioner has (`is_ours`) or has not yet given, or NULL. */
static const struct provisioned_access *find_open_access(const struct provisioned_access *unlisted, bool is_ours)
{
    const struct provisioned_access *access;
    TAILQ_FOREACH (access, &unlisted->database->accesses, entry)
        if (access->phase == OPEN && access->at.is_ours == is_ours && server_access_is_same(&access->at, &unlisted->at))
            return access;
    return NULL;
}

/* Clears the start of the account's history, because an earlier process may have given it a role before that. */
static void clear_history(const struct provisioned_access *unlisted)
{
    struct provisioned_access *access;
    TAILQ_FOREACH (access, &unlisted->database->accesses, entry)
        if (server_access_is_same(&access->at, &unlisted->at))
            access->start = (struct server_history){0};
}

static void start_termination(struct provisioned_access *access, const char *reason)
{
    if (access->session != NULL && access->reason == NULL) /* The access's grant is still active. */
        return;
    access->phase = ENDING;
    access->at.is_ours = true;
    access->reason = reason;
    access->ending_us = clock_boot_us();
    access->error.message[0] = '\0';
}

static bool has_missed_lock(const struct provisioned_access *access)
{
    const struct database *database = access->database;
    const struct lapse_guard_query query = {.subject = access->at.subject, .resource = database->config->resource};
    if (access->session != NULL) /* The guard applies all locks to an adopted access. */
        return access->reason != NULL && strcmp(access->reason, "LOCKED") == 0;
    return guard_has_missed_lock(database->options.guard, &query);
}

/* Advances an access whose role `open` has given again, and may free it. The earlier process may have admitted the
 * connections under this access's grant, so they must not outlive its revocation (G5). */
static void step_given_again(struct provisioned_access *access, const struct provisioned_access *open)
{
    clear_history(access);
    if (has_missed_lock(access)) {
        start_termination(access, "LOCKED");
    } else if (access->at.move == MOVE_ALLOWED ||
               (access->session == NULL && strcmp(access->at.grant, open->at.grant) == 0)) {
        access_release(access, NULL);
        access_forget(access);
    } else if (access->at.move == MOVE_UNLESS_REVOKED && access->session == NULL) {
        access_adopt(access);
    } else {
        start_termination(access, "NO_GRANT");
    }
}

/* Advances the access by one step in the diagram at the top of this file, and may free it. Returns false if a server
 * failed. */
static bool step_access(struct provisioned_access *access, int64_t since_us)
{
    const struct servers *servers = &access->database->servers;
    const struct provisioned_access *open = find_open_access(access, true);
    char found[REMAINING_ACCESS_SIZE] = "";
    if (open != NULL) {
        step_given_again(access, open);
        return true;
    }
    if (find_open_access(access, false) != NULL) /* A later round gives the role or refuses it. */
        return true;
    access->at.is_known = database_has_role(access->database, access->at.account, NULL);
    const lapse_result admitted = servers->kind->admit(servers_primary(servers), &access->at, &access->error);
    if (lapse_is_ok(admitted)) {
        start_termination(access, "NO_GRANT");
        return true;
    }
    if (admitted.code != LAPSE_FAILED_PRECONDITION || !find_use(access, since_us, found)) {
        if (access->session != NULL)
            lapse_guard_session_failed(access->session, access->error.message);
        return false;
    }
    if (found[0] == '\0') {
        access_release(access, NULL);
        access_forget(access);
        return true;
    }
    if (access->session == NULL)
        log_access(LOG_WARN, "a role granted by an earlier provisioner process may still be usable", access, found);
    access_report_usable(access, found);
    return true;
}

bool database_poll_unlisted(struct database *database)
{
    const int64_t now_us = clock_boot_us();
    struct provisioned_access *access, *next;
    bool is_empty = true;
    for (access = TAILQ_FIRST(&database->accesses); access != NULL; access = next) {
        next = TAILQ_NEXT(access, entry);
        if (access->phase != UNLISTED)
            continue;
        is_empty = false;
        if (!step_access(access, now_us))
            break; /* The server is unresponsive, so the remaining checks would time out too. */
    }
    if (!is_empty)
        database_terminate_pending(database);
    return is_empty;
}
