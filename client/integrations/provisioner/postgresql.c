/* Manages roles on PostgreSQL through SQL, as role memberships. Sessions are terminated with pg_terminate_backend and
 * never with a direct signal, because killing a backend makes the server restart and drop all sessions. */
#include <libpq-fe.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/integrations/common/server_locations.h"
#include "client/integrations/common/pg_residual_access.h"
#include "client/integrations/common/pg_locks.h"
#include "client/lib/postgres/pg_message.h"
#include "client/integrations/common/pg_receive.h"
#include "client/integrations/provisioner/connect.h"
#include "client/integrations/provisioner/limits.h"
#include "client/integrations/provisioner/pg_leftovers.h"
#include "client/integrations/provisioner/server.h"

#define STATEMENT_SIZE 4096 /* Enough for quoted names of the maximum length. */
#define STATEMENTS_MAX (256u * 1024)
#define UNDEFINED_OBJECT "42704"   /* The role does not exist. */
#define LOCK_NOT_AVAILABLE "55P03" /* A lock was not acquired within LOCK_MS. */
#define OUT_OF_MEMORY "53200"      /* Also reported when the lock table is full. */
#define READ_ONLY "25006"          /* The server is a standby, or is being demoted. */
#define NO_PRIVILEGE "42501"
#define LOCK_MS 300u
/* A backend that delays a termination is woken after it has been starting for this time (see wake_backend). A login
 * normally takes milliseconds. */
#define STARTING_MS 750
/* Interval between attempts to open the reserve connection (see stand_by). Each attempt delays terminations. */
#define RESERVE_RETRY_MS 30000

struct faults {
    server_fault_cb each;
    void *arg;
};

/* A backend that can assume a role, but that pg_stat_activity may not list under its account yet. */
struct starting_backend {
    char pid[16], transaction[32]; /* Together, they identify the backend's startup. */
    int64_t began;                 /* The server's time at the first poll that found the backend. */
    int64_t wake_ms;               /* The time from which the backend may be woken. */
    bool is_superuser;
};

struct server {
    const struct provisioner_database *database;
    const char *follows;               /* The address from a server.NAME setting, or NULL for the first server. */
    PGconn *connection;                /* NULL if not connected. */
    bool has_fence_name;               /* A later fence finds this connection, so it may send a GRANT. */
    struct starting_backend *starting; /* The result of the last poll. */
    int n_starting;
    char state[6]; /* SQLSTATE of the last error. */
    /* The reserve connection, which holds the locks that a termination needs while any role is given; or NULL. See
     * stand_by(). */
    struct server *reserve;
    int64_t reserve_due_ms;
};

static struct server *open_server(const struct provisioner_database *database, const char *address)
{
    struct server *server = mem_calloc(1, sizeof *server);
    server->database = database;
    server->follows = address;
    return server;
}

static void disconnect_server(struct server *server)
{
    PQfinish(server->connection);
    server->connection = NULL;
    server->has_fence_name = false;
}

static void close_server(struct server *server)
{
    if (server == NULL)
        return;
    close_server(server->reserve);
    disconnect_server(server);
    free(server->starting);
    free(server);
}

/* --- Statements with a timeout ------------------------------------------------------------------------------------ */

static lapse_result convert_error(enum lapse_code code, const char *message, struct lapse_error *error)
{
    char line[LAPSE_ERROR_MESSAGE_SIZE];
    pg_one_line(message, line, sizeof line);
    return lapse_fail(error, code, "PostgreSQL: %s", line);
}

/* Waits for the result of a statement that was sent. The caller clears `*out`. Pass NULL to discard it. */
static lapse_result await_result(struct server *server, int sent, PGresult **out, struct lapse_error *error)
{
    /* Wait longer than statement_timeout, so that the server's timeout fires first. */
    PGresult *pg_result =
        sent ? pg_receive(server->connection, clock_boot_ms() + LIMIT_PROVISIONER_STATEMENT_MS * 5 / 4) : NULL;
    ExecStatusType status = PQresultStatus(pg_result);
    lapse_result result = lapse_ok();
    server->state[0] = '\0';
    if (pg_result == NULL || PQstatus(server->connection) != CONNECTION_OK) {
        const char *message = PQerrorMessage(server->connection);
        result =
            convert_error(LAPSE_UNAVAILABLE, *message == '\0' ? "timed out waiting for a response" : message, error);
        disconnect_server(server);
    } else if (status != PGRES_COMMAND_OK && status != PGRES_TUPLES_OK) {
        const char *state = PQresultErrorField(pg_result, PG_DIAG_SQLSTATE);
        (void)snprintf(server->state, sizeof server->state, "%s", state == NULL ? "" : state);
        const bool is_read_only = strcmp(server->state, READ_ONLY) == 0;
        result = convert_error(is_read_only ? LAPSE_UNAVAILABLE : LAPSE_FAILED_PRECONDITION,
                               PQresultErrorMessage(pg_result), error);
        /* Disconnecting rolls the transaction back, and lets an address with several hosts lead to the new primary. */
        if (is_read_only || PQtransactionStatus(server->connection) != PQTRANS_IDLE)
            disconnect_server(server);
    }
    if (lapse_is_ok(result) && out != NULL)
        *out = pg_result;
    else
        PQclear(pg_result);
    return result;
}

/* Returns false if the server has closed the connection, as it does when it restarts. The first read receives its last
 * message, and the second one the end of the stream. */
static bool is_connected(const struct server *server)
{
    return server->connection != NULL && PQconsumeInput(server->connection) && PQconsumeInput(server->connection) &&
           PQstatus(server->connection) == CONNECTION_OK;
}

/* Sets search_path to pg_catalog, so that no user's schema can shadow the names in these statements. Disables
 * asynchronous commits, so that a crash of the server cannot undo a REVOKE, and the flushed log includes it. Disables
 * JIT compilation, which would take longer than the searches of the catalogs. */
static lapse_result connect_server(struct server *server, struct lapse_error *error)
{
    char sql[320];
    if (is_connected(server))
        return lapse_ok();
    disconnect_server(server);
    lapse_result result = connect_postgresql(server->follows == NULL ? server->database->server : server->follows,
                                             "lapse provisioner", &server->connection, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(sql, sizeof sql,
                   "SET statement_timeout = %u; SET lock_timeout = %u; SET search_path = pg_catalog; SET jit = off; "
                   "SELECT "
                   "set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'local'), "
                   "false)",
                   LIMIT_PROVISIONER_STATEMENT_MS, LOCK_MS);
    result = await_result(server, PQsendQuery(server->connection, sql), NULL, error);
    if (!lapse_is_ok(result))
        disconnect_server(server);
    return result;
}

/* Runs one statement with up to two string parameters. */
static lapse_result run_query(struct server *server, const char *sql, const char *first, const char *second,
                              PGresult **rows, struct lapse_error *error)
{
    const char *const values[] = {first, second};
    int n = first == NULL ? 0 : second == NULL ? 1 : 2;
    lapse_result result = connect_server(server, error);
    if (!lapse_is_ok(result))
        return result;
    return await_result(server, PQsendQueryParams(server->connection, sql, n, NULL, values, NULL, NULL, 0), rows,
                        error);
}

/* Appends to an array literal such as {"dev1","orders_read"}. */
static void append_name(struct buf *array, const char *name)
{
    bool is_first = array->len == 0;
    CHECK(lapse_is_ok(buf_printf(array, "%s\"", is_first ? "{" : ",")));
    for (; *name != '\0'; name++)
        CHECK(lapse_is_ok(buf_printf(array, "%s%c", *name == '"' || *name == '\\' ? "\\" : "", *name)));
    CHECK(lapse_is_ok(buf_printf(array, "\"")));
}

static const char *end_array(struct buf *array)
{
    CHECK(lapse_is_ok(buf_append(array, array->len == 0 ? "{}" : "}", array->len == 0 ? 3 : 2)));
    return (const char *)array->data;
}

/* Writes the array {"dev1","orders_read","dev2","orders_read"}, in which each account is followed by its role. */
static const char *write_pairs(struct buf *array, const struct server_access *const *accesses, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        append_name(array, accesses[i]->account);
        append_name(array, accesses[i]->role);
    }
    return end_array(array);
}

/* Joins the account `a` and the role `r` of each pair in $1. */
#define PAIRS                                                                                                          \
    "generate_series(1, cardinality($1::name[]), 2) i JOIN pg_roles a ON a.rolname = ($1::name[])[i] JOIN pg_roles r " \
    "ON r.rolname = ($1::name[])[i + 1]"

/* --- Statements without parameters -------------------------------------------------------------------------------- */

struct quoted {
    char *account, *role; /* Quoted as identifiers. */
    char *name;           /* The account, quoted as a literal. */
};

static void free_quoted(struct quoted *quoted)
{
    PQfreemem(quoted->account);
    PQfreemem(quoted->role);
    PQfreemem(quoted->name);
}

/* Connects if necessary, and quotes the names. Release them with free_quoted. */
static lapse_result quote_names(struct server *server, const struct server_access *access, struct quoted *quoted,
                                struct lapse_error *error)
{
    lapse_result result = connect_server(server, error);
    if (!lapse_is_ok(result))
        return result;
    PGconn *connection = server->connection;
    struct quoted escaped = {.account = PQescapeIdentifier(connection, access->account, strlen(access->account)),
                             .role = PQescapeIdentifier(connection, access->role, strlen(access->role)),
                             .name = PQescapeLiteral(connection, access->account, strlen(access->account))};
    if (escaped.account != NULL && escaped.role != NULL && escaped.name != NULL) {
        *quoted = escaped;
        return lapse_ok();
    }
    free_quoted(&escaped);
    return convert_error(LAPSE_FAILED_PRECONDITION, "a name cannot be represented in the connection's encoding", error);
}

/* Formats one or more statements and sends them in one message. */
static lapse_result execute_format(struct server *server, PGresult **rows, struct lapse_error *error,
                                   const char *format, ...) LAPSE_PRINTF(4, 5);
static lapse_result execute_format(struct server *server, PGresult **rows, struct lapse_error *error,
                                   const char *format, ...)
{
    char sql[STATEMENT_SIZE];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(sql, sizeof sql, format, args);
    va_end(args);
    CHECK(len >= 0 && (size_t)len < sizeof sql);
    return await_result(server, PQsendQuery(server->connection, sql), rows, error);
}

/* --- A connection that works when the lock table is full (client/integrations/common/pg_locks.h) ------------------ */

/* Maintains the reserve connection, whose open transaction holds the locks that a termination needs (pg_locks.h). It
 * must be separate from the connection that runs REVOKE, which has to commit. Terminations also work without the
 * reserve connection, unless a user exhausts the lock table. */
static uint32_t stand_by(struct server *server, bool is_needed)
{
    struct lapse_error ignored;
    PGresult *rows = NULL;
    if (!is_needed) {
        close_server(server->reserve);
        server->reserve = NULL;
        return 0;
    }
    if (server->reserve == NULL)
        server->reserve = open_server(server->database, server->follows);
    else if (clock_boot_ms() < server->reserve_due_ms)
        return PG_LOCKS_YIELD_MS;
    struct server *reserve = server->reserve;
    const bool has_locks = PQtransactionStatus(reserve->connection) == PQTRANS_INTRANS &&
                           lapse_is_ok(execute_format(reserve, &rows, &ignored, "SELECT pg_stat_clear_snapshot(); %s",
                                                      pg_locks_find_waiter)) &&
                           PQntuples(rows) == 0;
    PQclear(rows);
    server->reserve_due_ms = clock_boot_ms() + PG_LOCKS_YIELD_MS / 2;
    if (!has_locks &&
        !(lapse_is_ok(connect_server(reserve, &ignored)) &&
          lapse_is_ok(execute_format(reserve, NULL, &ignored, "%s%s; COMMIT; BEGIN ISOLATION LEVEL READ COMMITTED; %s",
                                     PQtransactionStatus(reserve->connection) == PQTRANS_IDLE ? "BEGIN; " : "",
                                     pg_locks_no_timeout, pg_locks_acquire))))
        server->reserve_due_ms = clock_boot_ms() + RESERVE_RETRY_MS;
    return PG_LOCKS_YIELD_MS;
}

/* --- Earlier connections ------------------------------------------------------------------------------------------ */

/* The fence name is the application_name. It counts only for the provisioner's own account, so no user can forge it. */
static lapse_result fence_connections(struct server *server, struct lapse_error *error)
{
    static const char sql[] = "SELECT pid, pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = "
                              "session_user AND application_name = $1 AND pid <> pg_backend_pid()";
    char name[SERVER_FENCE_NAME_SIZE];
    PGresult *rows = NULL;
    server_fence_name(server->database, name);
    lapse_result result = connect_server(server, error);
    if (lapse_is_ok(result) && !server->has_fence_name)
        result = execute_format(server, NULL, error, "SET application_name = '%s'", name);
    server->has_fence_name = lapse_is_ok(result);
    if (lapse_is_ok(result))
        result = run_query(server, sql, name, NULL, &rows, error);
    if (lapse_is_ok(result) && PQntuples(rows) > 0)
        result = server_fail_unfenced(PQgetvalue(rows, 0, 0), error);
    PQclear(rows);
    return result;
}

/* --- Giving roles ------------------------------------------------------------------------------------------------- */

/* Checks whether an account has its role for another reason, in which case it would outlast the grant. Inheritance
 * through the provisioner's own roles is fine, because a writer role often includes the reader role. The message of
 * NOT_FOUND names the first access. */
static lapse_result find_other_way(struct server *server, const struct server_access *const *accesses, uint32_t n,
                                   bool *has_it, struct lapse_error *error)
{
    static const char sql[] =
        "SELECT a.rolsuper OR EXISTS (SELECT FROM pg_auth_members m JOIN pg_roles g ON g.oid = m.grantor "
        "WHERE m.member = a.oid AND g.rolname <> current_user AND pg_has_role(m.roleid, r.oid, 'MEMBER')) "
        "FROM " PAIRS " ORDER BY 1 DESC";
    PGresult *rows = NULL;
    struct buf pairs;
    buf_init(&pairs, STATEMENTS_MAX);
    lapse_result result = run_query(server, sql, write_pairs(&pairs, accesses, n), NULL, &rows, error);
    if (lapse_is_ok(result) && PQntuples(rows) < (int)n)
        result = lapse_fail(error, LAPSE_NOT_FOUND,
                            "the account %s or the role %s does not exist in PostgreSQL; create it with CREATE ROLE",
                            accesses[0]->account, accesses[0]->role);
    else if (lapse_is_ok(result))
        *has_it = *PQgetvalue(rows, 0, 0) == 't';
    PQclear(rows);
    buf_free(&pairs);
    return result;
}

static lapse_result check_is_free(struct server *server, const struct server_access *access, struct lapse_error *error)
{
    bool has_it = false;
    lapse_result result = find_other_way(server, &access, 1, &has_it, error);
    if (result.code == LAPSE_NOT_FOUND)
        result.code = LAPSE_FAILED_PRECONDITION;
    return has_it ? server_refuse_role(access, error) : result;
}

/* Tests whether an account may belong to an application, regardless of the grant's subject. That is the case if the
 * account has privileges from outside Lapse, or is running a statement although it has no privileges. People still own
 * the tables that they created earlier, so owned tables count only while the account is connected. */
#define HAS_OTHER_RIGHTS                                                                                               \
    "(a.rolcreaterole OR a.rolcreatedb OR a.rolreplication OR a.rolbypassrls OR EXISTS (SELECT FROM pg_auth_members "  \
    "m JOIN pg_roles g ON g.oid = m.grantor WHERE m.member = a.oid AND g.rolname <> current_user) OR EXISTS (SELECT "  \
    "FROM pg_shdepend d WHERE d.refclassid = 'pg_authid'::regclass AND d.refobjid = a.oid AND (d.deptype = 'a' OR "    \
    "d.deptype = 'o' AND (d.classid IN ('pg_database'::regclass, 'pg_namespace'::regclass) OR EXISTS (SELECT FROM "    \
    "pg_stat_activity s WHERE s.usesysid = a.oid)))) OR EXISTS (SELECT FROM pg_stat_activity s WHERE s.usesysid = "    \
    "a.oid AND s.state = 'active' AND s.query_start < now() - interval '1 s'))"

static const char is_not_personal[] =
    "SELECT FROM pg_roles a WHERE a.rolname = $1 AND CASE WHEN $2 <> '' THEN NOT EXISTS (SELECT FROM pg_roles p WHERE "
    "p.rolname = $2 AND pg_has_role(a.oid, p.oid, 'MEMBER')) ELSE " HAS_OTHER_RIGHTS " END";

static lapse_result check_is_personal(struct server *server, const struct server_access *access,
                                      struct lapse_error *error)
{
    PGresult *rows = NULL;
    if (access->is_known || provisioner_names_account(server->database, access->account))
        return lapse_ok();
    lapse_result result = run_query(server, is_not_personal, access->account, server->database->people, &rows, error);
    if (lapse_is_ok(result) && PQntuples(rows) > 0)
        result = server_refuse_account(server->database, access, error);
    PQclear(rows);
    return result;
}

static lapse_result admit_account(struct server *server, const struct server_access *access, struct lapse_error *error)
{
    lapse_result result = check_is_free(server, access, error);
    return lapse_is_ok(result) ? check_is_personal(server, access, error) : result;
}

static lapse_result start_history(struct server *server, const char *account, struct server_history *history,
                                  struct lapse_error *error)
{
    static const char sql[] =
        "SELECT oid, txid_snapshot_xmin(txid_current_snapshot()) FROM pg_roles WHERE rolname = $1";
    PGresult *rows = NULL;
    const lapse_result result = run_query(server, sql, account, NULL, &rows, error);
    if (PQntuples(rows) == 1) {
        history->account_id = (uint32_t)strtoul(PQgetvalue(rows, 0, 0), NULL, 10);
        history->transaction = strtoll(PQgetvalue(rows, 0, 1), NULL, 10);
    }
    PQclear(rows);
    return result;
}

static lapse_result give_role(struct server *server, bool is_primary, const struct server_access *access,
                              struct lapse_error *error)
{
    struct quoted q;
    char until[32];
    (void)stand_by(server, true); /* Reserve the locks before the user can exhaust them. */
    if (!is_primary)
        return lapse_ok();
    lapse_result result = quote_names(server, access, &q, error);
    if (!lapse_is_ok(result))
        return result;
    /* VALID UNTIL affects only passwords and new logins. It is a fallback for times when no provisioner runs. */
    time_t deadline_s = (time_t)(access->deadline_ms / 1000) + 1;
    struct tm tm;
    if (access->deadline_ms == 0 || gmtime_r(&deadline_s, &tm) == NULL ||
        strftime(until, sizeof until, "%Y-%m-%d %H:%M:%S+00", &tm) == 0)
        (void)snprintf(until, sizeof until, "infinity");
    if (!server->has_fence_name)
        result = convert_error(LAPSE_UNAVAILABLE, "the connection was lost", error);
    else if (server->database->login)
        result = execute_format(server, NULL, error, "GRANT %s TO %s; ALTER ROLE %s LOGIN VALID UNTIL '%s'", q.role,
                                q.account, q.account, until);
    else
        result = execute_format(server, NULL, error, "GRANT %s TO %s", q.role, q.account);
    free_quoted(&q);
    return result;
}

/* --- Starting backends -------------------------------------------------------------------------------------------- */

#define MICROSECONDS(time) "(extract(epoch FROM " time ") * 1000000)::bigint"
#define NOW_US MICROSECONDS("clock_timestamp()")

/* A backend can assume a role during its startup, before pg_stat_activity lists it. It holds this lock on its database
 * from its authentication until it is listed. Acquiring the lock refreshes its catalog caches, so a backend that does
 * not hold the lock yet will see every committed REVOKE, except as described below. */
#define STARTUP_LOCKS                                                                                                  \
    "pg_locks WHERE locktype = 'object' AND classid = 'pg_database'::regclass AND mode = 'RowExclusiveLock' AND "      \
    "granted"
/* A group in pg_hba.conf makes a backend cache its account's memberships before it requests the password, and that
 * cache is not refreshed during the startup. Before PostgreSQL 16, SET ROLE uses the cache. Such a backend is not
 * listed yet, but has started a transaction. Only a superuser may read pg_hba.conf or signal the backend. */
#define AUTHENTICATION_LOCKS                                                                                           \
    "pg_locks l WHERE current_setting('server_version_num')::int < 160000 AND virtualxid = virtualtransaction AND "    \
    "NOT EXISTS (SELECT FROM pg_stat_activity a WHERE a.pid = l.pid)"

static struct starting_backend find_starting(const struct server *server, const char *pid, const char *transaction,
                                             int64_t now)
{
    struct starting_backend added = {.began = now, .wake_ms = clock_boot_ms() + STARTING_MS};
    for (int i = 0; i < server->n_starting; i++)
        if (strcmp(server->starting[i].pid, pid) == 0 && strcmp(server->starting[i].transaction, transaction) == 0)
            return server->starting[i];
    (void)snprintf(added.pid, sizeof added.pid, "%s", pid);
    (void)snprintf(added.transaction, sizeof added.transaction, "%s", transaction);
    return added;
}

/* Updates the list of starting backends. Sets `*now` to a time after the start of each of them. */
static lapse_result poll_starting(struct server *server, int64_t *now, struct lapse_error *error)
{
    static const char sql[] = "SELECT pid, virtualtransaction, NULL::bigint FROM " AUTHENTICATION_LOCKS
                              " UNION SELECT pid, virtualtransaction, NULL FROM " STARTUP_LOCKS
                              " UNION ALL SELECT NULL, NULL, " NOW_US " ORDER BY 1";
    PGresult *rows = NULL;
    lapse_result result = run_query(server, sql, NULL, NULL, &rows, error);
    if (!lapse_is_ok(result))
        return result;
    const int n = PQntuples(rows) - 1;
    struct starting_backend *starting = mem_calloc((size_t)n + 1, sizeof *starting);
    *now = strtoll(PQgetvalue(rows, n, 2), NULL, 10);
    for (int i = 0; i < n; i++)
        starting[i] = find_starting(server, PQgetvalue(rows, i, 0), PQgetvalue(rows, i, 1), *now);
    free(server->starting);
    server->starting = starting;
    server->n_starting = n;
    PQclear(rows);
    return result;
}

/* Any user can make a backend sleep in its startup for half an hour, with post_auth_delay. It must not be terminated,
 * because its account is unknown. A cancel request interrupts the sleep, and the backend discards the request when it
 * waits for its first statement. A backend that waits for a lock would fail instead, so it gets no request. */
static void wake_backend(struct server *server, struct starting_backend *backend)
{
    static const char may_signal[] = "SELECT WHERE pg_has_role('pg_signal_backend', 'USAGE') AND "
                                     "has_function_privilege('pg_cancel_backend(int)', 'EXECUTE')";
    static const char cancel[] = "SELECT pg_cancel_backend(pid) FROM " STARTUP_LOCKS " AND pid = $1 AND "
                                 "virtualtransaction = $2 AND pg_blocking_pids($1) = '{}'";
    struct lapse_error ignored;
    PGresult *rows = NULL;
    backend->wake_ms = clock_boot_ms() + STARTING_MS;
    if (lapse_is_ok(run_query(server, may_signal, NULL, NULL, &rows, &ignored)) && PQntuples(rows) == 1 &&
        !lapse_is_ok(run_query(server, cancel, backend->pid, backend->transaction, NULL, &ignored)))
        /* A superuser has every role, so find_remnants reports the account if it is one. */
        backend->is_superuser = strcmp(server->state, NO_PRIVILEGE) == 0;
    PQclear(rows);
}

static void list_starting(struct server *server, server_connection_cb each, void *arg)
{
    char what[64];
    for (int i = 0; i < server->n_starting; i++) {
        struct starting_backend *backend = &server->starting[i];
        (void)snprintf(what, sizeof what, "process %s, which is still starting,", backend->pid);
        if (!backend->is_superuser && each(arg, NULL, what, backend->began) && clock_boot_ms() >= backend->wake_ms)
            wake_backend(server, backend);
    }
}

/* --- Termination -------------------------------------------------------------------------------------------------- */

#define END_SESSIONS "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE usename "

static lapse_result write_revoke(const struct server *server, const struct quoted *q, enum server_keeps keeps,
                                 struct buf *sql)
{
    lapse_result result = lapse_ok();
    if (keeps != SERVER_KEEPS_ROLE)
        result = buf_printf(sql, "REVOKE %s FROM %s; ", q->role, q->account);
    if (lapse_is_ok(result) && keeps == SERVER_KEEPS_NOTHING && server->database->login)
        result = buf_printf(sql, "ALTER ROLE %s NOLOGIN; ", q->account);
    return result;
}

/* Checks that the accounts lack the roles on a standby. Its log position does not show that if it follows another
 * primary. */
static lapse_result check_has_arrived(struct server *server, const struct server_end *ends, uint32_t n,
                                      struct lapse_error *error)
{
    static const char sql[] =
        "SELECT a.rolname, r.rolname FROM pg_auth_members m JOIN pg_roles a ON a.oid = m.member JOIN pg_roles r ON "
        "r.oid = m.roleid WHERE (a.rolname, r.rolname) IN (SELECT * FROM unnest($1::name[], $2::name[]))";
    struct buf accounts, roles;
    PGresult *rows = NULL;
    lapse_result result = lapse_ok();
    buf_init(&accounts, STATEMENTS_MAX);
    buf_init(&roles, STATEMENTS_MAX);
    for (uint32_t i = 0; i < n; i++) {
        if (ends[i].keeps == SERVER_KEEPS_ROLE)
            continue;
        append_name(&accounts, ends[i].access->account);
        append_name(&roles, ends[i].access->role);
    }
    if (accounts.len > 0)
        result = run_query(server, sql, end_array(&accounts), end_array(&roles), &rows, error);
    if (PQntuples(rows) > 0)
        result = lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s still has the role %s on a standby",
                            PQgetvalue(rows, 0, 0), PQgetvalue(rows, 0, 1));
    PQclear(rows);
    buf_free(&accounts);
    buf_free(&roles);
    return result;
}

/* Writes "BEGIN; REVOKE ...; COMMIT; SELECT ... WHERE usename IN (...)". `is_held` means that an open transaction
 * blocks the REVOKE. That transaction may be the user's own, for example with ALTER ROLE dev1 PASSWORD, so the
 * connections are then also terminated before the REVOKE. */
static lapse_result write_ends(struct server *server, bool is_primary, const struct server_end *ends, uint32_t n,
                               bool is_held, struct buf *sql, struct lapse_error *error)
{
    struct buf names, revokes;
    struct quoted q;
    buf_init(&names, STATEMENTS_MAX);
    buf_init(&revokes, STATEMENTS_MAX);
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < n && lapse_is_ok(result); i++) {
        result = quote_names(server, ends[i].access, &q, error);
        if (!lapse_is_ok(result))
            break;
        if (is_primary)
            result = write_revoke(server, &q, ends[i].keeps, &revokes);
        if (lapse_is_ok(result))
            result = buf_printf(&names, "%s%s", i == 0 ? "" : ", ", q.name);
        free_quoted(&q);
    }
    if (lapse_is_ok(result) && is_held)
        result = buf_printf(sql, END_SESSIONS "IN (%.*s); ", (int)names.len, (const char *)names.data);
    if (lapse_is_ok(result))
        result = buf_printf(sql, "BEGIN; %.*sCOMMIT; " END_SESSIONS "IN (%.*s)", (int)revokes.len,
                            (const char *)revokes.data, (int)names.len, (const char *)names.data);
    buf_free(&names);
    buf_free(&revokes);
    return result;
}

static lapse_result send_terminations(struct server *server, bool is_primary, const struct server_end *ends, uint32_t n,
                                      bool is_held, struct lapse_error *error)
{
    struct buf sql;
    buf_init(&sql, 2 * STATEMENTS_MAX);
    lapse_result result = write_ends(server, is_primary, ends, n, is_held, &sql, error);
    if (lapse_is_ok(result))
        result = await_result(server, PQsendQuery(server->connection, (const char *)sql.data), NULL, error);
    buf_free(&sql);
    return result;
}

/* Terminates the sessions through the reserve connection. That releases their locks, so the next attempt can
 * succeed. */
static void terminate_by_reserve(struct server *reserve, const struct server_end *ends, uint32_t n)
{
    struct lapse_error ignored;
    for (uint32_t i = 0; i < n && PQtransactionStatus(reserve->connection) == PQTRANS_INTRANS; i++) {
        struct quoted q;
        if (!lapse_is_ok(quote_names(reserve, ends[i].access, &q, &ignored)))
            continue;
        (void)execute_format(reserve, NULL, &ignored, "SELECT pg_stat_clear_snapshot(); " END_SESSIONS "= %s", q.name);
        free_quoted(&q);
    }
}

static lapse_result terminate_accesses(struct server *server, bool is_primary, const struct server_end *ends,
                                       uint32_t n, int64_t *moment, struct lapse_error *error)
{
    struct lapse_error unfenced;
    /* If an earlier connection is still open, revoke the roles now, and again after it has closed. */
    const lapse_result fenced = is_primary ? fence_connections(server, &unfenced) : lapse_ok();
    lapse_result result = is_primary ? lapse_ok() : check_has_arrived(server, ends, n, error);
    if (fenced.code == LAPSE_UNAVAILABLE)
        result = lapse_fail(error, fenced.code, "%s", unfenced.message);
    if (lapse_is_ok(result))
        result = send_terminations(server, is_primary, ends, n, false, error);
    if (result.code == LAPSE_FAILED_PRECONDITION && strcmp(server->state, LOCK_NOT_AVAILABLE) == 0)
        result = send_terminations(server, is_primary, ends, n, true, error);
    /* A full lock table makes both statements and new connections fail. */
    if (server->reserve != NULL && (result.code == LAPSE_UNAVAILABLE || strcmp(server->state, OUT_OF_MEMORY) == 0))
        terminate_by_reserve(server->reserve, ends, n);
    /* If the role was dropped, there is nothing to revoke, but connections may remain. */
    if (result.code == LAPSE_FAILED_PRECONDITION && n == 1 && strcmp(server->state, UNDEFINED_OBJECT) == 0)
        result = run_query(server, END_SESSIONS "= $1", ends->access->account, NULL, NULL, error);
    if (lapse_is_ok(result) && !lapse_is_ok(fenced))
        result = lapse_fail(error, fenced.code, "%s", unfenced.message);
    return lapse_is_ok(result) ? poll_starting(server, moment, error) : result;
}

#define BACKEND_ID "concat(pid, ' ', backend_start)" /* Unlike a PID, it is never reused. */

/* Reads the starting backends before pg_stat_activity. A backend is listed there before it releases its startup lock,
 * so it cannot be missing from both. */
static lapse_result list_connections(struct server *server, server_connection_cb each, void *arg,
                                     struct lapse_error *error)
{
    static const char list[] =
        "SELECT usename, " MICROSECONDS("backend_start") ", " BACKEND_ID
                                                         " FROM pg_stat_activity WHERE usename IS NOT NULL";
    /* A superuser's backend would make the statement fail for all accounts. */
    static const char terminate[] = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity a JOIN pg_roles r ON r.oid "
                                    "= a.usesysid WHERE NOT r.rolsuper AND " BACKEND_ID " = ANY ($1::text[])";
    struct lapse_error ignored;
    struct buf escaped;
    PGresult *rows = NULL;
    int64_t now;
    lapse_result result = poll_starting(server, &now, error);
    if (lapse_is_ok(result))
        result = run_query(server, list, NULL, NULL, &rows, error);
    if (!lapse_is_ok(result))
        return result;
    buf_init(&escaped, STATEMENTS_MAX);
    for (int i = 0; i < PQntuples(rows); i++)
        if (each(arg, PQgetvalue(rows, i, 0), "", strtoll(PQgetvalue(rows, i, 1), NULL, 10)) &&
            escaped.len < STATEMENTS_MAX / 2)
            append_name(&escaped, PQgetvalue(rows, i, 2));
    PQclear(rows);
    if (escaped.len > 0)
        (void)run_query(server, terminate, end_array(&escaped), NULL, NULL, &ignored);
    buf_free(&escaped);
    list_starting(server, each, arg);
    return result;
}

/* --- Replication -------------------------------------------------------------------------------------------------- */

static lapse_result identify_server(struct server *server, struct server_identity *identity, struct lapse_error *error)
{
    static const char standby_name[] =
        "SELECT coalesce(substring(conninfo FROM '\\mapplication_name *= *''?([^ ''&]+)'), "
        "nullif(current_setting('cluster_name'), ''), 'walreceiver') FROM pg_stat_wal_receiver";
    PGresult *rows = NULL;
    lapse_result result = connect_server(server, error);
    if (lapse_is_ok(result))
        result = execute_format(server, &rows, error, "SELECT (%s), (%s)", pg_fingerprint, standby_name);
    if (lapse_is_ok(result) && !server_fingerprint_parse(PQgetvalue(rows, 0, 0), &identity->fingerprint))
        result = convert_error(LAPSE_UNAVAILABLE, "cannot identify the server", error);
    if (lapse_is_ok(result)) {
        (void)snprintf(identity->standby_name, sizeof identity->standby_name, "%s", PQgetvalue(rows, 0, 1));
        identity->is_primary = server_fingerprint_has_timeline(&identity->fingerprint);
        identity->is_detached = !identity->is_primary && identity->standby_name[0] == '\0';
    }
    PQclear(rows);
    return result;
}

/* The insert position would be later, but a standby of an idle primary may never reach it. */
static lapse_result read_log_position(struct server *server, char position[SERVER_POSITION_SIZE],
                                      struct lapse_error *error)
{
    PGresult *rows = NULL;
    lapse_result result = run_query(server, "SELECT pg_current_wal_flush_lsn()", NULL, NULL, &rows, error);
    if (lapse_is_ok(result))
        (void)snprintf(position, SERVER_POSITION_SIZE, "%s", PQgetvalue(rows, 0, 0));
    PQclear(rows);
    return result;
}

/* A promoted standby replays nothing more. The roles are revoked on it directly. */
static lapse_result has_replayed(struct server *server, const char *position, bool *is_replayed,
                                 struct lapse_error *error)
{
    PGresult *rows = NULL;
    lapse_result result = run_query(server, "SELECT WHERE NOT pg_is_in_recovery() OR pg_last_wal_replay_lsn() >= $1",
                                    position, NULL, &rows, error);
    if (lapse_is_ok(result))
        *is_replayed = PQntuples(rows) == 1;
    PQclear(rows);
    return result;
}

/* --- Access that continues without a connection to this server ---------------------------------------------------- */

/* Reports a message for each row of a one-column query. `array` is the value of $1. */
static lapse_result report_each(struct server *server, const char *sql, const char *array, const char *before,
                                const char *after, struct faults *faults, struct lapse_error *error)
{
    PGresult *rows = NULL;
    char sentence[LAPSE_ERROR_MESSAGE_SIZE];
    lapse_result result = run_query(server, sql, array, NULL, &rows, error);
    for (int i = 0; lapse_is_ok(result) && i < PQntuples(rows); i++) {
        (void)snprintf(sentence, sizeof sentence, "%s%s%s", before, PQgetvalue(rows, i, 0), after);
        server_report_fault(faults->each, faults->arg, sentence);
    }
    PQclear(rows);
    return result;
}

static lapse_result find_pooler(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error)
{
    char process[16];
    const lapse_result result = connect_server(server, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(process, sizeof process, "%d", PQbackendPID(server->connection));
    return report_each(server, pg_pooler, process, "", "", &(struct faults){each, arg}, error);
}

static lapse_result list_standbys(struct server *server, server_follower_cb each, void *arg, struct lapse_error *error)
{
    char description[LAPSE_ERROR_MESSAGE_SIZE];
    PGresult *rows = NULL;
    const lapse_result result = run_query(server, pg_standbys, NULL, NULL, &rows, error);
    for (int i = 0; i < PQntuples(rows); i++) {
        (void)snprintf(description, sizeof description, "the standby %s", PQgetvalue(rows, i, 0));
        each(arg, description, PQgetvalue(rows, i, 1), PQgetvalue(rows, i, 2));
    }
    PQclear(rows);
    return result;
}

/* A user who works as a role can give it a password, and then log in as the role itself. */
static const char open_roles[] =
    "SELECT format('any former member of the role %I may be able to log in as that role: ALTER ROLE %I NOLOGIN', "
    "rolname, rolname) FROM pg_roles "
    "WHERE rolname = ANY ($1::text[]) AND rolcanlogin AND (rolvaliduntil IS NULL OR rolvaliduntil > now()) UNION ALL "
    "SELECT format('process %s has logged in as the role %I: SELECT pg_terminate_backend(%s)', pid, usename, pid) FROM "
    "pg_stat_activity a JOIN pg_roles r ON r.oid = a.usesysid WHERE usename = ANY ($1::text[]) AND NOT r.rolcanlogin";

/* Reports the rows of `sql`. $1 is an array of all managed roles, and $2 is `histories`, unless that is NULL. */
static lapse_result find_in_roles(struct server *server, const char *sql, const char *histories, struct faults *faults,
                                  struct lapse_error *error)
{
    struct buf roles;
    PGresult *rows = NULL;
    buf_init(&roles, STATEMENTS_MAX);
    for (uint32_t i = 0; i < server->database->n_roles; i++)
        append_name(&roles, server->database->roles[i].name);
    const lapse_result result = run_query(server, sql, end_array(&roles), histories, &rows, error);
    for (int i = 0; i < PQntuples(rows); i++)
        server_report_fault(faults->each, faults->arg, PQgetvalue(rows, i, 0));
    PQclear(rows);
    buf_free(&roles);
    return result;
}

/* Finds privileges that a user has granted on a table while working as its owner, because these privileges outlast the
 * user's access. A GRANT to PUBLIC counts while the account can connect. */
static const char given_away[] =
    "SELECT DISTINCT format('%I has granted privileges on %s: REVOKE ALL ON %s FROM %s', r.rolname, t.id::regclass, "
    "t.id::regclass, CASE x.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(a.rolname) END) FROM " PAIRS ", "
    "(SELECT oid, relacl FROM pg_class WHERE relacl IS NOT NULL UNION ALL SELECT attrelid, attacl FROM pg_attribute "
    "WHERE attacl IS NOT NULL) t(id, acl), LATERAL aclexplode(t.acl) x WHERE x.grantor = r.oid AND x.grantee IN (0, "
    "a.oid) AND has_database_privilege(a.oid, current_database(), 'CONNECT')";

/* Writes the parameter $2 of pg_leftovers_of_accounts. */
static const char *write_histories(struct buf *array, const struct server_access *const *accesses, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        const struct server_history *history = &accesses[i]->history;
        append_name(array, accesses[i]->account);
        CHECK(lapse_is_ok(
            buf_printf(array, ",%u,%u,%lld", history->roles, history->account_id, (long long)history->transaction)));
    }
    return end_array(array);
}

/* Finds remnants of the accesses. A role may have been granted in another way during the grant. */
static lapse_result find_remnants(struct server *server, const struct server_access *const *accesses, uint32_t n,
                                  struct faults *faults, struct lapse_error *error)
{
    bool has_it = false;
    struct lapse_error cause;
    struct buf array, histories;
    buf_init(&array, STATEMENTS_MAX);
    buf_init(&histories, STATEMENTS_MAX);
    const char *pairs = write_pairs(&array, accesses, n), *accounts = write_histories(&histories, accesses, n);
    lapse_result result = lapse_ok();
    for (size_t i = 0; i < ARRAY_LEN(pg_leftovers_of_accounts) && lapse_is_ok(result); i++)
        result = find_in_roles(server, pg_leftovers_of_accounts[i], accounts, faults, error);
    if (lapse_is_ok(result))
        result = report_each(server, pg_prepared_transactions, pairs, "the prepared transaction ", " is still open",
                             faults, error);
    if (lapse_is_ok(result))
        result = report_each(server, given_away, pairs, "", "", faults, error);
    if (lapse_is_ok(result))
        result = find_other_way(server, accesses, n, &has_it, error);
    if (has_it && !lapse_is_ok(server_refuse_role(accesses[0], &cause)))
        faults->each(faults->arg, cause.message);
    buf_free(&array);
    buf_free(&histories);
    return result;
}

static void note_remnant(void *are_gone, const char *fault)
{
    (void)fault;
    *(bool *)are_gone = false;
}

static lapse_result check_are_gone(struct server *server, const struct server_access *const *accesses, uint32_t n,
                                   bool *are_gone, struct lapse_error *error)
{
    bool has_none = true;
    const lapse_result result = find_remnants(server, accesses, n, &(struct faults){note_remnant, &has_none}, error);
    *are_gone = has_none && lapse_is_ok(result);
    return result.code == LAPSE_UNAVAILABLE ? result : lapse_ok();
}

static lapse_result find_remaining_access(struct server *server, const struct server_access *access,
                                          server_fault_cb each, void *arg, struct lapse_error *error)
{
    struct faults faults = {each, arg};
    return access != NULL ? find_remnants(server, &access, 1, &faults, error)
                          : find_in_roles(server, open_roles, NULL, &faults, error);
}

static lapse_result list_owners(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error)
{
    return find_in_roles(server, pg_owner_roles, NULL, &(struct faults){each, arg}, error);
}

/* --- Its location ------------------------------------------------------------------------------------------------- */

/* Returns the value of a connection parameter, or its default from the environment. */
static const char *find_parameter(const PQconninfoOption *options, const char *keyword)
{
    for (; options->keyword != NULL; options++)
        if (strcmp(options->keyword, keyword) == 0) {
            const char *value =
                options->val != NULL || options->envvar == NULL ? options->val : getenv(options->envvar);
            return value == NULL ? "" : value;
        }
    return "";
}

static bool has_local_host(const char *hosts)
{
    for (const char *at = hosts; *hosts != '\0' && at != NULL; at = strchr(at, ',')) {
        at += *at == ',';
        if (*at == ',' || server_host_is_local(at))
            return true;
    }
    return false;
}

static void describe_server(const char *address, struct server_description *description)
{
    PQconninfoOption *options = PQconninfoParse(address, NULL);
    /* `address` is either a database name, or an invalid conninfo that may contain a password. */
    if (options == NULL) {
        (void)snprintf(description->text, sizeof description->text, "postgresql:%s",
                       strpbrk(address, "=:") ? "" : address);
        description->is_local = true;
        return;
    }
    const char *host = find_parameter(options, "host"), *ip = find_parameter(options, "hostaddr");
    const char *port = find_parameter(options, "port"), *service = find_parameter(options, "service");
    const char *user = find_parameter(options, "user");
    (void)snprintf(description->text, sizeof description->text, "postgresql:%s@%s:%s/%s%s%s", user,
                   *ip != '\0' ? ip : host, *port != '\0' ? port : "5432", find_parameter(options, "dbname"),
                   *service != '\0' ? ",service=" : "", service);
    /* A service file and the default user name can differ between hosts, so they make the description specific to this
     * host. */
    description->is_local =
        *service != '\0' || *user == '\0' || (*ip == '\0' && *host == '\0') || has_local_host(*ip != '\0' ? ip : host);
    PQconninfoFree(options);
}

/* --- Listing roles ------------------------------------------------------------------------------------------------ */

/* Lists only the memberships that the provisioner itself has granted. It never changes memberships from other
 * grantors. */
static lapse_result list_accesses(struct server *server, server_access_cb each, void *arg, struct lapse_error *error)
{
    static const char sql[] = "SELECT a.rolname FROM pg_auth_members m JOIN pg_roles r ON r.oid = m.roleid JOIN "
                              "pg_roles a ON a.oid = m.member "
                              "JOIN pg_roles g ON g.oid = m.grantor WHERE r.rolname = $1 AND g.rolname = current_user";
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < server->database->n_roles && lapse_is_ok(result); i++) {
        struct server_access access = {.is_ours = true};
        PGresult *rows = NULL;
        memcpy(access.role, server->database->roles[i].name, sizeof access.role);
        result = run_query(server, sql, access.role, NULL, &rows, error);
        for (int row = 0; lapse_is_ok(result) && row < PQntuples(rows); row++) {
            (void)snprintf(access.account, sizeof access.account, "%s", PQgetvalue(rows, row, 0));
            each(arg, &access);
        }
        PQclear(rows);
    }
    return result;
}

/* --- Setup checks. The SQL builds the messages, because the server knows what is missing -------------------------- */

static const char check_self[] =
    "SELECT format('%I is a superuser: create a dedicated role for the provisioner', rolname) FROM pg_roles "
    "WHERE rolname = current_user AND rolsuper UNION ALL "
    "SELECT format('%I cannot terminate sessions: GRANT pg_signal_backend TO %I', rolname, rolname) FROM pg_roles "
    "WHERE rolname = current_user AND NOT pg_has_role(oid, 'pg_signal_backend', 'MEMBER') UNION ALL "
    "SELECT format('%I cannot see session activity or standby addresses: GRANT pg_read_all_stats TO %I', rolname, "
    "rolname) FROM pg_roles WHERE rolname = current_user AND NOT pg_has_role(oid, 'pg_read_all_stats', 'MEMBER')";

static const char check_login[] =
    "SELECT format('%I cannot enable and disable logins: ALTER ROLE %I CREATEROLE, or remove login = yes from the "
    "configuration', rolname, "
    "rolname) FROM pg_roles WHERE rolname = current_user AND NOT rolcreaterole AND NOT rolsuper";

static const char check_grantable[] =
    "SELECT format('the role %I does not exist: CREATE ROLE %I; GRANT %I TO %I WITH ADMIN OPTION', $1::text, $1::text, "
    "$1::text, current_user) "
    "WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = $1) UNION ALL "
    "SELECT format('%I cannot grant the role %I to other accounts: GRANT %I TO %I WITH ADMIN OPTION', u.rolname, "
    "r.rolname, "
    "r.rolname, u.rolname) FROM pg_roles r, pg_roles u WHERE r.rolname = $1 AND u.rolname = current_user "
    "AND NOT pg_has_role(u.oid, r.oid, 'MEMBER WITH ADMIN OPTION')";

/* From PostgreSQL 16, the creator of a role is a member that can administer the role but cannot use it. Only a
 * superuser could revoke that membership, so it is reported as standing access and not as a fault. Also from that
 * version, REVOKE removes only the membership from one grantor, which for a superuser is the bootstrap superuser (OID
 * 10). */
static const char check_members[] =
    "SELECT format('%I has the role %I permanently, granted by %I: REVOKE %I FROM %I%s', a.rolname, r.rolname, "
    "g.rolname, r.rolname, a.rolname, CASE WHEN j ? 'set_option' AND g.oid <> 10 THEN format(' GRANTED BY %I', "
    "g.rolname) END) "
    "FROM pg_auth_members m JOIN pg_roles r ON r.oid = m.roleid JOIN pg_roles a ON a.oid = m.member "
    "JOIN pg_roles g ON g.oid = m.grantor, to_jsonb(m) j "
    "WHERE r.rolname = $1 AND a.rolcanlogin AND a.rolname <> current_user AND g.rolname <> current_user "
    "AND coalesce((j->>'set_option')::bool OR (j->>'inherit_option')::bool, true)";

static lapse_result report_rows(struct server *server, const char *sql, const char *role, server_fault_cb each,
                                void *arg, struct lapse_error *error)
{
    PGresult *rows = NULL;
    lapse_result result = run_query(server, sql, role, NULL, &rows, error);
    for (int i = 0; lapse_is_ok(result) && i < PQntuples(rows); i++)
        server_report_fault(each, arg, PQgetvalue(rows, i, 0));
    PQclear(rows);
    return result;
}

static lapse_result probe_role(struct server *server, const char *role, server_fault_cb each, void *arg,
                               struct lapse_error *error)
{
    static const char read_only[] = "SELECT 'the server is read-only, so it cannot grant roles' "
                                    "WHERE current_setting('transaction_read_only')::bool";
    const lapse_result result = report_rows(server, read_only, NULL, each, arg, error);
    return lapse_is_ok(result) ? report_rows(server, check_grantable, role, each, arg, error) : result;
}

static lapse_result check_setup(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error)
{
    lapse_result result = report_rows(server, check_self, NULL, each, arg, error);
    if (lapse_is_ok(result))
        result = find_pooler(server, each, arg, error);
    if (!lapse_is_ok(result) || server->follows != NULL)
        return result;
    result = find_remaining_access(server, NULL, each, arg, error);
    if (lapse_is_ok(result))
        result = find_in_roles(server, pg_leftovers, NULL, &(struct faults){each, arg}, error);
    if (lapse_is_ok(result) && server->database->login)
        result = report_rows(server, check_login, NULL, each, arg, error);
    for (uint32_t i = 0; i < server->database->n_roles && lapse_is_ok(result); i++) {
        result = report_rows(server, check_grantable, server->database->roles[i].name, each, arg, error);
        if (lapse_is_ok(result))
            result = report_rows(server, check_members, server->database->roles[i].name, each, arg, error);
    }
    return result;
}

static lapse_result list_privileged_accounts(struct server *server, server_fault_cb each, void *arg,
                                             struct lapse_error *error)
{
    static const char sql[] = "SELECT a.rolname FROM pg_roles a WHERE a.rolcanlogin AND NOT a.rolsuper AND a.rolname "
                              "<> current_user AND " HAS_OTHER_RIGHTS " ORDER BY 1";
    return report_rows(server, sql, NULL, each, arg, error);
}

const struct server_kind server_postgresql = {
    .open = open_server,
    .admit = admit_account,
    .start_history = start_history,
    .fence = fence_connections,
    .begin = give_role,
    .end = terminate_accesses,
    .ends_max = SERVER_ENDS_MAX,
    .connections = list_connections,
    .elsewhere = find_remaining_access,
    .are_gone = check_are_gone,
    .list = list_accesses,
    .check = check_setup,
    .probe_role = probe_role,
    .others = list_privileged_accounts,
    .owners = list_owners,
    .close = close_server,
    .stand_by = stand_by,
    .other_servers = find_pooler,
    .followers = list_standbys,
    .identify = identify_server,
    .log_position = read_log_position,
    .has_replayed = has_replayed,
    .describe = describe_server,
};
