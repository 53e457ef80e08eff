/* Terminates accesses. The server removes the role and terminates the account's connections, until none is left.
 *
 *   database_terminate_pending: loops until each terminating access is gone or reported as late
 *     terminate_on_server: the primary revokes the role and terminates the connections
 *                          each follower terminates the connections, after it has replayed the REVOKE
 *     on_connection: counts the connections that began before that, unless they belong to another account
 *     finish_access: no use remains, and no server has restarted meanwhile --> the guard session is closed
 *
 * An access keeps its guard session until the termination is verified. Each failure updates the session's exposure. */
#include <stdio.h>
#include <time.h>

#include "base/clock.h"
#include "base/minmax.h"
#include "client/limits.h"
#include "client/integrations/provisioner/database_internal.h"

#define POLL_MS 5 /* Poll interval while connections are terminating. */

/* Returns what the account keeps on this server after the access is terminated. */
static enum server_keeps what_account_keeps(const struct database *database, const struct provisioned_access *ending)
{
    enum server_keeps keeps = SERVER_KEEPS_NOTHING;
    const struct provisioned_access *access;
    TAILQ_FOREACH (access, &database->accesses, entry) {
        if (access->phase != OPEN || strcmp(access->at.account, ending->at.account) != 0)
            continue;
        if (strcmp(access->at.role, ending->at.role) == 0)
            return SERVER_KEEPS_ROLE;
        keeps = SERVER_KEEPS_ACCOUNT;
    }
    return keeps;
}

/* Records an unresponsive server's error on all accesses, because none of them can be verified. */
static void record_server_error(struct database *database, const struct lapse_error *error)
{
    struct provisioned_access *access;
    TAILQ_FOREACH (access, &database->accesses, entry)
        access->error = *error;
}

bool access_discard_stale_evidence(struct provisioned_access *access)
{
    if (access->generation == access->database->servers.generation)
        return false;
    access->generation = access->database->servers.generation;
    memset(access->moments, 0, sizeof access->moments);
    memset(access->cutoffs, 0, sizeof access->cutoffs);
    access->clean_us = 0;
    return true;
}

/* Terminates a batch of accesses on one server. Returns false if the server is unresponsive, so that further batches
 * are pointless. */
static bool terminate_batch(struct database *database, uint32_t server, struct provisioned_access *const *accesses,
                            uint32_t n)
{
    struct servers *servers = &database->servers;
    char position[SERVER_POSITION_SIZE] = "";
    struct server_end ends[SERVER_ENDS_MAX] = {{NULL, SERVER_KEEPS_NOTHING}};
    struct lapse_error error = {.message = ""};
    int64_t moment = 0;
    for (uint32_t i = 0; i < n; i++)
        ends[i] = (struct server_end){&accesses[i]->at, what_account_keeps(database, accesses[i])};
    lapse_result result =
        servers->kind->end(servers->all[server].server, servers_is_writable(servers, server), ends, n, &moment, &error);
    if (lapse_is_ok(result) && server == servers->primary)
        result = servers_log_position(servers, position, &error);
    servers_note(servers, server, result, &error);
    /* A single access may have caused the server to refuse the batch, so retry the accesses individually. */
    if (result.code == LAPSE_FAILED_PRECONDITION && n > 1) {
        for (uint32_t i = 0; i < n; i++)
            if (!terminate_batch(database, server, &accesses[i], 1))
                return false;
        return true;
    }
    for (uint32_t i = 0; i < n; i++) {
        accesses[i]->moments[server] = lapse_is_ok(result) ? moment : 0;
        if (server == servers->primary)
            strcpy(accesses[i]->position, ends[i].keeps == SERVER_KEEPS_ROLE ? "" : position);
        if (!lapse_is_ok(result))
            accesses[i]->error = error;
    }
    if (result.code == LAPSE_UNAVAILABLE)
        record_server_error(database, &error);
    return result.code != LAPSE_UNAVAILABLE;
}

/* Returns true if the access is in this phase, and the server has not run its termination yet. A follower's turn comes
 * after the primary's. */
static bool is_due_on(const struct provisioned_access *access, uint32_t server, enum access_phase phase)
{
    const uint32_t primary = access->database->servers.primary;
    return access->phase == phase && access->moments[server] == 0 &&
           (server == primary || access->moments[primary] != 0);
}

/* Terminates the accounts' connections on a follower that has not replayed the REVOKE in time, because they still have
 * the role and may be blocking the replay. This is no evidence, and is repeated until the replay. It is therefore
 * omitted if another grant allows the account to connect. Returns false if the server is unresponsive. */
static bool disconnect_before_replay(struct database *database, uint32_t server, const struct server_end *ends,
                                     uint32_t n)
{
    struct servers *servers = &database->servers;
    struct lapse_error error;
    int64_t moment;
    const lapse_result result = servers->kind->end(servers->all[server].server, false, ends, n, &moment, &error);
    servers_note(servers, server, result, &error);
    for (uint32_t i = 0; result.code == LAPSE_FAILED_PRECONDITION && n > 1 && i < n; i++)
        if (!disconnect_before_replay(database, server, &ends[i], 1))
            return false;
    return result.code != LAPSE_UNAVAILABLE;
}

/* Sends one server the terminations that are due there. Returns false if the server is unresponsive. */
static bool terminate_on_server(struct database *database, uint32_t server, enum access_phase phase)
{
    struct servers *servers = &database->servers;
    struct provisioned_access *access, *batch[SERVER_ENDS_MAX];
    struct server_end unreplayed[SERVER_ENDS_MAX];
    const char *position = NULL; /* The position for which `replayed` is the result. */
    struct lapse_error error;
    lapse_result replayed = lapse_ok();
    uint32_t n = 0, n_unreplayed = 0;
    bool is_responsive = true;
    for (access = TAILQ_FIRST(&database->accesses); access != NULL && is_responsive;
         access = TAILQ_NEXT(access, entry)) {
        if (!is_due_on(access, server, phase))
            continue;
        if (server != servers->primary && (position == NULL || strcmp(position, access->position) != 0)) {
            position = access->position;
            replayed = servers_require_replayed(servers, server, position, &error);
        }
        if (replayed.code == LAPSE_UNAVAILABLE) {
            record_server_error(database, &error);
            return false;
        }
        if (!lapse_is_ok(replayed)) {
            access->error = error;
            if (phase == LATE && what_account_keeps(database, access) == SERVER_KEEPS_NOTHING)
                unreplayed[n_unreplayed++] = (struct server_end){&access->at, SERVER_KEEPS_ROLE};
            if (n_unreplayed == servers->kind->ends_max) {
                is_responsive = disconnect_before_replay(database, server, unreplayed, n_unreplayed);
                n_unreplayed = 0;
            }
            continue;
        }
        if (!access->is_followed) {
            /* If another grant allows the same access, the role stays and only the connections are terminated. */
            const struct provisioner_database *config = access->database->config;
            for (uint32_t i = 0; i < config->n_roles && access->at.subject[0] != '\0'; i++)
                if (strcmp(config->roles[i].action, access->at.action) == 0)
                    access_begin_if_allowed(access->database, access->at.subject, &config->roles[i]);
        }
        access->is_followed = true;
        batch[n++] = access;
        if (n == database->servers.kind->ends_max) {
            is_responsive = terminate_batch(database, server, batch, n);
            n = 0;
        }
    }
    return is_responsive && (n == 0 || terminate_batch(database, server, batch, n)) &&
           (n_unreplayed == 0 || disconnect_before_replay(database, server, unreplayed, n_unreplayed));
}

/* Identifies the follower first, because it may have been promoted. Returns false if it is unresponsive. */
static bool terminate_on_follower(struct database *database, uint32_t server, enum access_phase phase)
{
    struct provisioned_access *access;
    struct lapse_error error;
    bool is_due = false;
    TAILQ_FOREACH (access, &database->accesses, entry)
        is_due = is_due || is_due_on(access, server, phase);
    if (!is_due && servers_last_error(&database->servers, server) == NULL)
        return true;
    if (lapse_is_ok(servers_identify(&database->servers, server, &error)))
        return terminate_on_server(database, server, phase);
    record_server_error(database, &error);
    return false;
}

struct counting {
    struct database *database;
    uint32_t server;
};

static bool on_connection(void *arg, const char *account, const char *what, int64_t began)
{
    const struct counting *counting = arg;
    bool has_to_end = false;
    struct provisioned_access *access;
    TAILQ_FOREACH (access, &counting->database->accesses, entry) {
        const int64_t moment = access->moments[counting->server];
        if (moment == 0 || began > moment || (account != NULL && strcmp(access->at.account, account) != 0))
            continue;
        has_to_end = true;
        access->n_connections++;
        access->n_unknown += account == NULL;
        if (account == NULL)
            (void)lapse_fail(&access->error, LAPSE_UNAVAILABLE, "%s may belong to %s", what, access->at.account);
    }
    return has_to_end;
}

/* Counts the remaining connections of all terminating accesses, with one query per server. */
static bool count_connections(struct database *database)
{
    struct provisioned_access *access;
    struct lapse_error error;
    TAILQ_FOREACH (access, &database->accesses, entry)
        access->n_connections = access->n_unknown = 0;
    for (uint32_t i = 0; i < database->servers.n; i++) {
        struct counting counting = {database, i};
        lapse_result result =
            database->servers.kind->connections(database->servers.all[i].server, on_connection, &counting, &error);
        servers_note(&database->servers, i, result, &error);
        if (lapse_is_ok(result))
            continue;
        record_server_error(database, &error);
        return false;
    }
    return true;
}

/* Sets the history of the access from all accesses of its account, because the user may have left an object with any of
 * them. A restart or a failover can lose transactions and reuse their IDs. */
static void update_history(struct provisioned_access *access)
{
    const struct database *database = access->database;
    const struct provisioned_access *other;
    struct server_history *history = &access->at.history;
    *history = access->start;
    TAILQ_FOREACH (other, &database->accesses, entry) {
        const bool was_given = other->phase != REFUSED && (other->phase != OPEN || other->at.is_ours);
        if (!was_given || strcmp(other->at.account, access->at.account) != 0)
            continue;
        for (uint32_t i = 0; i < database->config->n_roles; i++)
            if (strcmp(database->config->roles[i].name, other->at.role) == 0)
                history->roles |= 1u << i;
        if (other->start.account_id != history->account_id)
            history->account_id = 0;
        const bool is_current = other->start_generation == database->servers.generation;
        history->transaction = is_current ? min_i64(history->transaction, other->start.transaction) : 0;
    }
}

struct holders {
    const struct provisioned_access *gone;
    char *found; /* The buffer that servers_append writes to. */
};

static void on_holder(void *arg, const struct server_access *at)
{
    const struct holders *holders = arg;
    char sentence[3 * LIMIT_PROVISIONER_NAME + 112];
    if (strcmp(at->role, holders->gone->at.role) != 0 || access_find_listed(holders->gone->database, at) != NULL)
        return;
    (void)snprintf(sentence, sizeof sentence,
                   "%s may have been renamed to %s, or %s was granted the role outside Lapse; revoke the role manually",
                   holders->gone->at.account, at->account, at->account);
    servers_append(holders->found, sentence);
}

/* Searches the writable servers for remnants of this access. A renamed account has kept its role. */
static lapse_result find_remnants(struct provisioned_access *access, char found[REMAINING_ACCESS_SIZE])
{
    const struct servers *servers = &access->database->servers;
    struct holders holders = {access, found};
    lapse_result result = lapse_ok();
    update_history(access);
    for (uint32_t i = 0; i < servers->n && lapse_is_ok(result); i++) {
        if (!servers_is_writable(servers, i))
            continue;
        result = servers->kind->elsewhere(servers->all[i].server, &access->at, servers_append, found, &access->error);
        if (result.code == LAPSE_NOT_FOUND)
            result = servers->kind->list(servers->all[i].server, on_holder, &holders, &access->error);
    }
    return result;
}

/* Returns true if the access had no connection left before the servers were last identified, and no batch has included
 * it since. */
static bool needs_batch(const struct provisioned_access *access)
{
    return (access->phase == ENDING || access->phase == LATE) && access->clean_us != 0 &&
           access->clean_us < access->database->servers.checked_us && access->batch_us <= access->clean_us;
}

/* Searches for the remnants of this access and of the following ones at once. If there are any, each access of the
 * batch needs its own search. */
static lapse_result search_batch(struct provisioned_access *first)
{
    const struct servers *servers = &first->database->servers;
    const int64_t now_us = clock_boot_us();
    struct provisioned_access *batch[SERVER_ENDS_MAX];
    const struct server_access *roles[SERVER_ENDS_MAX];
    uint32_t n = 0;
    for (struct provisioned_access *access = first; access != NULL && n < SERVER_ENDS_MAX;
         access = TAILQ_NEXT(access, entry))
        if (needs_batch(access)) {
            update_history(access);
            roles[n] = &access->at;
            batch[n++] = access;
        }
    bool are_gone = n > 1;
    for (uint32_t i = 0; i < servers->n && are_gone; i++) {
        if (!servers_is_writable(servers, i))
            continue;
        const lapse_result result = servers->kind->are_gone(servers->all[i].server, roles, n, &are_gone, &first->error);
        if (!lapse_is_ok(result))
            return result;
    }
    for (uint32_t i = 0; i < n; i++) {
        batch[i]->batch_us = now_us;
        batch[i]->is_batch_gone = are_gone;
    }
    return lapse_ok();
}

bool access_find_remaining(struct provisioned_access *access, int64_t since_us, char found[REMAINING_ACCESS_SIZE])
{
    struct servers *servers = &access->database->servers;
    if (servers->checked_us <= since_us && !lapse_is_ok(servers_find_remaining_access(servers, &access->error)))
        return false;
    found[0] = '\0';
    if (servers->unmanaged_us > access->added_us)
        servers_append(found, servers->unmanaged);
    if (servers->remaining[0] != '\0')
        servers_append(found, servers->remaining);
    if (servers->kind->are_gone != NULL && needs_batch(access) && !lapse_is_ok(search_batch(access)))
        return false;
    return (access->is_batch_gone && access->batch_us > since_us) || lapse_is_ok(find_remnants(access, found));
}

static void report_failure(struct provisioned_access *access, const char *reason)
{
    if (access->session == NULL)
        access_adopt(access);
    if (access->session != NULL)
        lapse_guard_session_failed(access->session, reason);
}

static void report_late(struct provisioned_access *access)
{
    if (access->session != NULL || !access_is_left_to_scan(access))
        report_failure(access, access->error.message);
}

void access_report_usable(struct provisioned_access *access, const char *found)
{
    report_failure(access, found);
    if (access->session == NULL || access->database->servers.unmanaged_us <= access->added_us)
        return;
    access_release(access, &(struct lapse_guard_session_result){.failure = found});
    access_forget(access);
}

static void retain_access(struct provisioned_access *access, const char *found)
{
    access->phase = RETAINED;
    memset(access->moments, 0, sizeof access->moments);
    access_report_usable(access, found);
}

bool database_poll_retained(struct database *database)
{
    const int64_t now_us = clock_boot_us();
    struct provisioned_access *access, *next;
    bool is_empty = true;
    for (access = TAILQ_FIRST(&database->accesses); access != NULL; access = next) {
        char found[REMAINING_ACCESS_SIZE];
        next = TAILQ_NEXT(access, entry);
        if (access->phase != RETAINED)
            continue;
        is_empty = false;
        if (!access_find_remaining(access, now_us, found))
            break; /* The server is unresponsive, so the remaining checks would time out too. */
        if (found[0] != '\0') {
            retain_access(access, found);
            continue;
        }
        /* The user may have connected in the meantime, so the connections are terminated again. */
        access->phase = LATE;
        access->clean_us = 0;
        access->error.message[0] = '\0';
    }
    return is_empty;
}

/* The state of one pass over the terminating accesses. */
struct pass {
    int64_t began_us;
    bool is_clean;    /* All servers have responded, and the connections have been counted. */
    bool is_yielding; /* The pass has used its time slice, and other work is waiting. */
};

/* Concludes an access that has no connection left. Returns false if a server failed or has restarted. */
static bool finish_access(struct provisioned_access *access, struct pass *pass)
{
    char found[REMAINING_ACCESS_SIZE];
    if (access_discard_stale_evidence(access))
        return false;
    if (!access_find_remaining(access, access->clean_us, found)) {
        const struct lapse_error error = access->error;
        pass->is_clean = error.code != LAPSE_UNAVAILABLE; /* The remaining checks would time out too. */
        if (!pass->is_clean)
            record_server_error(access->database, &error);
        return false;
    }
    if (access_discard_stale_evidence(access))
        return false;
    pass->is_yielding = database_must_yield(access->database, pass->began_us, true);
    if (found[0] != '\0') {
        log_access(LOG_ERROR, "the role was removed, but the access is still usable", access, found);
        retain_access(access, found);
        return true;
    }
    bool keeps_role = what_account_keeps(access->database, access) == SERVER_KEEPS_ROLE;
    const struct lapse_guard_session_result end = {
        .record = keeps_role ? "all connections were terminated; the account keeps the role"
                             : "the role was revoked and all connections were terminated"};
    log_access(LOG_INFO, "access ended", access, access->reason == NULL ? "" : access->reason);
    access_release(access, &end);
    access_forget(access);
    return true;
}

/* Returns true if the access is concluded or has just become LATE. It is concluded in the pass after the one that found
 * no connection, so that a whole batch shares one search for remaining access. The time slice does not apply to an
 * access for which a confirmation is waiting. */
static bool is_concluded(struct provisioned_access *access, struct pass *pass)
{
    int64_t now_us = clock_boot_us(), end_us = (int64_t)access->database->options.end_ms * 1000;
    if (pass->is_clean && access->n_connections > access->n_unknown)
        (void)lapse_fail(&access->error, LAPSE_UNAVAILABLE, "%u connection%s of %s could not be terminated",
                         access->n_connections - access->n_unknown,
                         access->n_connections - access->n_unknown == 1 ? "" : "s", access->at.account);
    bool is_sent = true; /* Every server has received the termination. */
    for (uint32_t i = 0; i < access->database->servers.n; i++)
        is_sent = is_sent && access->moments[i] != 0;
    if (!pass->is_clean || !is_sent || access->n_connections > 0) {
        access->clean_us = 0;
    } else if (access->clean_us == 0) {
        access->clean_us = now_us;
        return false;
    } else if (pass->is_yielding && (access->phase == LATE || access->session == NULL)) {
        const bool was_ending = access->phase == ENDING;
        access->phase = LATE;
        return was_ending;
    } else if (finish_access(access, pass)) {
        return true;
    }
    if (access->phase == LATE && access->error.message[0] != '\0')
        report_late(access);
    if (access->phase != ENDING || now_us - access->ending_us < end_us)
        return false;
    log_access(LOG_ERROR, "timed out revoking a role and terminating its connections; retrying", access,
               access->error.message);
    report_late(access);
    access->phase = LATE;
    return true;
}

/* A role that was never given needs no termination, and its account may not even belong to a person. If an earlier
 * process gave the role, the exposure of that process stays open until a scan finds the role. */
static void drop_those_not_given(struct database *database)
{
    const struct lapse_guard_session_result end = {.record = "the role was not granted"};
    struct provisioned_access *access, *next;
    for (access = TAILQ_FIRST(&database->accesses); access != NULL; access = next) {
        next = TAILQ_NEXT(access, entry);
        if (access->phase != ENDING || access->at.is_ours)
            continue;
        access_release(access, &end);
        access_forget(access);
    }
}

bool database_drive_terminations(struct database *database, enum access_phase phase)
{
    struct provisioned_access *access, *next;
    uint32_t n = 0;
    drop_those_not_given(database);
    TAILQ_FOREACH (access, &database->accesses, entry)
        (void)access_discard_stale_evidence(access);
    bool is_responsive = terminate_on_server(database, database->servers.primary, phase);
    for (uint32_t i = 0; i < database->servers.n; i++)
        if (i != database->servers.primary)
            is_responsive = terminate_on_follower(database, i, phase) && is_responsive;
    TAILQ_FOREACH (access, &database->accesses, entry)
        n += access->phase == phase;
    struct pass pass = {.is_clean = is_responsive && n > 0 && count_connections(database)};
    pass.began_us = clock_boot_us();
    for (access = TAILQ_FIRST(&database->accesses); access != NULL; access = next) {
        next = TAILQ_NEXT(access, entry);
        n -= access->phase == phase && is_concluded(access, &pass);
    }
    origin_close(&database->origin);
    return n == 0;
}

void database_terminate_pending(struct database *database)
{
    const struct timespec pause = {.tv_nsec = POLL_MS * 1000000};
    database_process_notices(database);
    while (!database_drive_terminations(database, ENDING)) {
        (void)nanosleep(&pause, NULL);
        database_process_notices(database);
    }
}
