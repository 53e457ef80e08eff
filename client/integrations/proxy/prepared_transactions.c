#include "client/integrations/proxy/prepared_transactions.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/thread.h"
#include "client/limits.h"
#include "client/integrations/common/pg_residual_access.h"
#include "client/integrations/proxy/session_role.h"
#include "client/integrations/proxy/shared_role.h"

/* Time for which a failed rollback is reported before the next one starts. */
#define RETRY_MS 500

/* Connects as the role, because only its owner may roll a prepared transaction back. */
bool prepared_transactions_roll_back_role(const struct proxy_database *database, const struct pg_server *pg_server,
                                          const char *role, const char *since, const char *until,
                                          struct lapse_error *error)
{
    static const char next[] =
        "select format('rollback prepared %L', gid) from pg_prepared_xacts where owner = current_user"
        " and prepared between to_timestamp($1::float8) and to_timestamp($2::float8)"
        " and database = current_database() limit 1";
    const char *const times[] = {since, until};
    char sql[512], identity[sizeof pg_server->identity];
    struct pg_server own = {.n = 0};
    const struct server_login login = {
        .role = role, .application = "lapse proxy: rollback", .at = pg_server->at, .may_be_slow = true};
    if (!lapse_is_ok(shared_role_connect(database, &login, &own.connection, error)))
        return false;
    bool done = pg_server_query(&own, pg_server_identity, NULL, 0, identity, sizeof identity, error);
    if (done && strcmp(identity, pg_server->identity) != 0) {
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "the address now points to a different server");
        done = false;
    }
    while (done && (done = pg_server_query(&own, next, times, 2, sql, sizeof sql, error)) && sql[0] != '\0')
        done = pg_server_query(&own, sql, NULL, 0, identity, sizeof identity, error);
    PQfinish(own.connection);
    return done;
}

static void *run_rollback(void *arg)
{
    struct rollback *rollback = arg;
    const bool has_succeeded = prepared_transactions_roll_back_role(
        rollback->database, &rollback->server, rollback->role, rollback->since, rollback->until, &rollback->error);
    rollback->finished_ms = clock_boot_ms();
    rollback->state = has_succeeded ? ROLLBACK_SUCCEEDED : ROLLBACK_FAILED;
    return NULL;
}

static void collect_rollbacks(struct rollbacks *rollbacks)
{
    for (size_t i = 0; i < ARRAY_LEN(rollbacks->items); i++) {
        struct rollback *rollback = &rollbacks->items[i];
        const enum rollback_state state = rollback->state;
        if (state == ROLLBACK_SUCCEEDED ||
            (state == ROLLBACK_FAILED && clock_boot_ms() >= rollback->finished_ms + RETRY_MS)) {
            CHECK(pthread_join(rollback->thread, NULL) == 0);
            rollback->state = ROLLBACK_UNUSED;
        }
    }
}

/* Returns the rollback of `role` on the server. Otherwise returns an unused slot, or NULL. */
static struct rollback *find_rollback(struct rollbacks *rollbacks, const struct pg_server *pg_server, const char *role)
{
    struct rollback *unused = NULL;
    for (size_t i = 0; i < ARRAY_LEN(rollbacks->items); i++) {
        struct rollback *rollback = &rollbacks->items[i];
        if (rollback->state == ROLLBACK_UNUSED)
            unused = rollback;
        else if (strcmp(rollback->role, role) == 0 && strcmp(rollback->server.identity, pg_server->identity) == 0)
            return rollback;
    }
    return unused;
}

static void start_rollback(struct rollback *rollback, const struct proxy_database *database,
                           const struct pg_server *pg_server, const char *role, const char *since, const char *until)
{
    rollback->database = database;
    memcpy(rollback->server.identity, pg_server->identity, sizeof pg_server->identity);
    memcpy(rollback->server.at, pg_server->at, sizeof pg_server->at);
    (void)snprintf(rollback->role, sizeof rollback->role, "%s", role);
    (void)snprintf(rollback->since, sizeof rollback->since, "%s", since);
    (void)snprintf(rollback->until, sizeof rollback->until, "%s", until);
    rollback->state = ROLLBACK_RUNNING;
    if (thread_start(&rollback->thread, run_rollback, rollback) != 0)
        rollback->state = ROLLBACK_UNUSED;
}

/* Adds the names of the remaining transactions to `error`, which holds the reason why they remain. */
static void name_transactions(struct pg_server *pg_server, const char *role, struct lapse_error *error)
{
    char roles[SERVER_NAMES_SIZE(1)] = "", what[200] = "", reason[80];
    const char *const parameters[] = {roles};
    struct lapse_error ignored;
    (void)snprintf(reason, sizeof reason, "%.79s", error->message);
    (void)server_add_name(roles, sizeof roles, slice_str(role));
    (void)pg_server_query(pg_server, pg_prepared_transactions, parameters, 1, what, sizeof what, &ignored);
    (void)lapse_fail(error, LAPSE_UNAVAILABLE, "a prepared transaction may still be open: %s (%s)", what, reason);
}

/* A session that can switch to another role may have prepared transactions as that role, and these cannot be attributed
 * to a session. */
static bool is_left_as_another(struct pg_server *pg_server, const char *const whose[2], struct lapse_error *error)
{
    static const char others[] =
        "select p.owner from pg_prepared_xacts p join pg_roles r on r.oid = $1::oid where p.owner <> r.rolname"
        " and pg_has_role(r.oid, p.owner, 'member') and p.prepared >= to_timestamp($2::float8)"
        " and p.database = current_database() limit 1";
    char owner[LIMIT_DATABASE_NAME + 1];
    if (!pg_server_query(pg_server, others, whose, 2, owner, sizeof owner, error))
        return true;
    if (owner[0] == '\0')
        return false;
    (void)lapse_fail(error, LAPSE_UNAVAILABLE, "the session's role can switch to the role that owns the transaction");
    name_transactions(pg_server, owner, error);
    return true;
}

enum prepared_outcome prepared_transactions_roll_back(struct rollbacks *rollbacks,
                                                      const struct proxy_database *database,
                                                      struct pg_server *pg_server,
                                                      const struct prepared_transactions *transactions,
                                                      struct lapse_error *error)
{
    static const char left[] = "select r.rolname from pg_prepared_xacts p join pg_roles r on r.rolname = p.owner"
                               " where r.oid in ($1::oid, $3::oid) and p.prepared >= to_timestamp($2::float8)"
                               " and p.database = current_database() limit 1";
    /* The server does not record which session prepared a transaction. Any backend of the role may still commit it,
     * including those of other proxies. */
    static const char find_newest_if_idle[] =
        "select extract(epoch from coalesce((select max(prepared) from pg_prepared_xacts), now()))"
        " where not exists (select from pg_stat_activity"
        " where $1::name in (usename, " SESSION_ROLE_BACKEND_ACTION ")"
        " and datname = current_database() and pid <> all($2::int[]))";
    char role[LIMIT_DATABASE_NAME + 1], newest[PREPARED_TIME_SIZE], until[PREPARED_TIME_SIZE];
    char login_oid[16], action_oid[16];
    const char *const others[] = {role, transactions->harmless_pids};
    const char *const whose[] = {action_oid, transactions->since, login_oid};
    (void)snprintf(login_oid, sizeof login_oid, "%u", transactions->role);
    (void)snprintf(action_oid, sizeof action_oid, "%u", transactions->action_role);
    collect_rollbacks(rollbacks); /* This comes first, so that the next query sees the effects of these rollbacks. */
    if (!pg_server_query(pg_server, left, whose, 3, role, sizeof role, error))
        return PREPARED_FAILED;
    if (role[0] == '\0')
        return is_left_as_another(pg_server, whose, error) ? PREPARED_FAILED : PREPARED_GONE;
    memcpy(until, transactions->found_until, sizeof until);
    transactions->found_until[0] = '\0';
    struct rollback *rollback = find_rollback(rollbacks, pg_server, role);
    const enum rollback_state state = rollback == NULL ? ROLLBACK_RUNNING : rollback->state;
    enum prepared_outcome outcome = PREPARED_PENDING;
    (void)lapse_fail(error, LAPSE_UNAVAILABLE, "its rollback is in progress");
    if (state == ROLLBACK_FAILED) {
        *error = rollback->error;
        outcome = PREPARED_FAILED;
    } else if (state == ROLLBACK_UNUSED) {
        if (!pg_server_query(pg_server, find_newest_if_idle, others, 2, newest, sizeof newest, error))
            return PREPARED_FAILED;
        if (newest[0] == '\0') {
            (void)lapse_fail(error, LAPSE_UNAVAILABLE, "another session that may have prepared it is open");
            outcome = PREPARED_FAILED;
        } else if (until[0] == '\0') {
            memcpy(transactions->found_until, newest, sizeof newest);
        } else {
            start_rollback(rollback, database, pg_server, role, transactions->since, until);
        }
    }
    name_transactions(pg_server, role, error);
    return outcome;
}
