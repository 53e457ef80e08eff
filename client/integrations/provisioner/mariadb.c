/* Manages roles on MariaDB through SQL. An account is a user name with one or more hosts, which all get the role
 * together. The server does not record who granted a role, so any account that has a managed role without the admin
 * option may have received it from the provisioner. */
#include <errmsg.h>
#include <mysql.h>
#include <mysqld_error.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/arrays.h"
#include "base/check.h"
#include "base/clock.h"
#include "client/limits.h"
#include "client/integrations/common/server_locations.h"
#include "client/integrations/provisioner/connect.h"
#include "client/integrations/provisioner/limits.h"
#include "client/integrations/provisioner/server.h"

#define HOSTS_SIZE 4096 /* Enough for about 16 hosts of an account. */
#define STATEMENT_SIZE 16384
#define STATEMENTS_MAX (1024u * 1024)
#define TIMEOUT_S (LIMIT_PROVISIONER_STATEMENT_MS / 1000)
#define FENCE_WAIT_S "0.1" /* Time for an earlier connection to close after it was killed. */

#define PREPARED_MAX 64u
/* A transaction that stays prepared for at least this time is assumed not to be about to commit. */
#define PREPARED_US 100000
/* A poll that is older than this time is ignored, because a transaction's name may have been reused since. */
#define RECENT_US 1000000

struct prepared {
    char name[LIMIT_PROVISIONER_NAME + 1];
    int64_t since_us;
};

struct server {
    const struct provisioner_database *database;
    const char *follows; /* The address from a server.NAME setting, or NULL for the first server. */
    MYSQL *connection;   /* NULL if not connected. */
    /* A connection keeps the global privileges that its account had at login, so it is replaced when it lacks one. */
    bool must_reconnect;
    bool has_fence_lock; /* A later fence finds this connection, so it may send a GRANT. */
    /* Sorted IDs of the connections whose listed account has been verified since the last termination. */
    int64_t *certain;
    size_t n_certain;
    struct prepared prepared[PREPARED_MAX]; /* Prepared transactions at the last poll. */
    uint32_t n_prepared;
    int64_t checked_us;
    MYSQL_RES *leftovers; /* The rows of the last successful read_leftovers, or NULL. */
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
    if (server->connection != NULL)
        mysql_close(server->connection);
    server->connection = NULL;
    server->has_fence_lock = false;
}

static void close_server(struct server *server)
{
    if (server == NULL)
        return;
    disconnect_server(server);
    mysql_free_result(server->leftovers);
    free(server->certain);
    free(server);
}

/* --- Statements with a timeout ------------------------------------------------------------------------------------ */

/* Converts the last error. After a client library error, the statement's outcome on the server is unknown. */
static lapse_result convert_error(struct server *server, struct lapse_error *error)
{
    unsigned number = mysql_errno(server->connection);
    bool is_ours = number >= CR_MIN_ERROR && number <= CR_MAX_ERROR;
    /* The server is read-only during a switchover, and closes the connection after it was killed. */
    bool is_temporary = is_ours || number == ER_OPTION_PREVENTS_STATEMENT || number == ER_CONNECTION_KILLED;
    lapse_result result = lapse_fail(error, is_temporary ? LAPSE_UNAVAILABLE : LAPSE_FAILED_PRECONDITION, "MariaDB: %s",
                                     mysql_error(server->connection));
    if (is_temporary)
        disconnect_server(server);
    server->must_reconnect = server->must_reconnect || number == ER_SPECIFIC_ACCESS_DENIED_ERROR;
    return result;
}

/* Reads results up to the first failure. Sets `*rows` to the last result set, or to NULL if there is none. */
static lapse_result receive_results(struct server *server, MYSQL_RES **rows, struct lapse_error *error)
{
    MYSQL_RES *last = NULL;
    for (int more = 0; more == 0; more = mysql_next_result(server->connection)) {
        MYSQL_RES *next = mysql_store_result(server->connection);
        if (next != NULL) {
            mysql_free_result(last);
            last = next;
        }
    }
    if (mysql_errno(server->connection) != 0) {
        mysql_free_result(last);
        return convert_error(server, error);
    }
    *rows = last;
    return lapse_ok();
}

/* The caller frees `*rows`. Pass NULL to discard them. */
static lapse_result execute_sql(struct server *server, const char *sql, size_t len, MYSQL_RES **rows,
                                struct lapse_error *error)
{
    MYSQL_RES *got = NULL;
    if (server->connection == NULL)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "MariaDB: the connection was lost");
    if (mysql_real_query(server->connection, sql, len) != 0)
        return convert_error(server, error);
    lapse_result result = receive_results(server, &got, error);
    if (lapse_is_ok(result) && rows != NULL)
        *rows = got;
    else
        mysql_free_result(got);
    return result;
}

/* Formats and executes a statement. `format` must be trusted, and external values must already be quoted. */
static lapse_result execute_format(struct server *server, MYSQL_RES **rows, struct lapse_error *error,
                                   const char *format, ...) LAPSE_PRINTF(4, 5);
static lapse_result execute_format(struct server *server, MYSQL_RES **rows, struct lapse_error *error,
                                   const char *format, ...)
{
    char sql[STATEMENT_SIZE];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(sql, sizeof sql, format, args);
    va_end(args);
    CHECK(len >= 0 && (size_t)len < sizeof sql);
    return execute_sql(server, sql, (size_t)len, rows, error);
}

#define VALUE_SIZE SERVER_POSITION_SIZE

/* Runs a query that returns one value, and writes that value to `out`. NULL is written as "". */
static lapse_result query_value(struct server *server, const char *sql, char out[VALUE_SIZE], struct lapse_error *error)
{
    MYSQL_RES *rows = NULL;
    lapse_result result = execute_sql(server, sql, strlen(sql), &rows, error);
    const MYSQL_ROW row = rows == NULL ? NULL : mysql_fetch_row(rows);
    if (lapse_is_ok(result))
        (void)snprintf(out, VALUE_SIZE, "%s", row == NULL || row[0] == NULL ? "" : row[0]);
    mysql_free_result(rows);
    return result;
}

/* user_privileges also lists other accounts if the caller may read the database mysql. */
#define OWN_PRIVILEGES "information_schema.user_privileges WHERE BINARY REPLACE(GRANTEE, '''', '') = CURRENT_USER()"
#define GLOBAL_PRIVILEGES "(SELECT GROUP_CONCAT(PRIVILEGE_TYPE) FROM " OWN_PRIVILEGES ")"
/* A statement that fails unless the connection has the privilege PROCESS. Without that privilege, the process list
 * silently omits the connections of other accounts. */
#define REQUIRE_PROCESS "SHOW ENGINE MyISAM STATUS; "

/* Returns false if the server has closed the connection. An idle connection receives nothing else. */
static bool is_connected(const struct server *server)
{
    return server->connection != NULL &&
           poll(&(struct pollfd){.fd = mysql_get_socket(server->connection), .events = POLLIN}, 1, 0) == 0;
}

static lapse_result connect_server(struct server *server, struct lapse_error *error)
{
    if (is_connected(server) && !server->must_reconnect)
        return lapse_ok();
    disconnect_server(server);
    server->must_reconnect = false;
    server->n_certain = 0; /* A restarted server reuses connection IDs. */
    lapse_result result = connect_mariadb(server->follows == NULL ? server->database->server : server->follows,
                                          TIMEOUT_S, &server->connection, error);
    return lapse_is_ok(result) ? execute_format(server, NULL, error, "SET @at_login = " GLOBAL_PRIVILEGES) : result;
}

/* Connects, and replaces the connection if the account's global privileges have changed since its login. */
static lapse_result connect_with_current_privileges(struct server *server, struct lapse_error *error)
{
    MYSQL_RES *rows = NULL;
    lapse_result result = connect_server(server, error);
    if (lapse_is_ok(result))
        result = execute_format(server, &rows, error, "SELECT @at_login <=> " GLOBAL_PRIVILEGES);
    if (!lapse_is_ok(result))
        return result;
    server->must_reconnect = *mysql_fetch_row(rows)[0] == '0';
    mysql_free_result(rows);
    return connect_server(server, error);
}

static lapse_result report_rows(MYSQL_RES *rows, lapse_result result, server_fault_cb each, void *arg)
{
    MYSQL_ROW row;
    while (lapse_is_ok(result) && (row = mysql_fetch_row(rows)) != NULL)
        server_report_fault(each, arg, row[0]);
    if (lapse_is_ok(result))
        mysql_free_result(rows);
    return result;
}

/* --- Names -------------------------------------------------------------------------------------------------------- */

#define QUOTED_SIZE (2 * LIMIT_PROVISIONER_NAME + 3)

struct quoted {
    char account[QUOTED_SIZE], role[QUOTED_SIZE];
};

static void quote_text(MYSQL *connection, const char *text, char *out)
{
    *out++ = '\'';
    out += mysql_real_escape_string(connection, out, text, strlen(text));
    memcpy(out, "'", 2);
}

/* Connects if necessary, and quotes the account and the role. */
static lapse_result quote_names(struct server *server, const struct server_access *access, struct quoted *quoted,
                                struct lapse_error *error)
{
    lapse_result result = connect_server(server, error);
    if (!lapse_is_ok(result))
        return result;
    quote_text(server->connection, access->account, quoted->account);
    quote_text(server->connection, access->role, quoted->role);
    return lapse_ok();
}

/* Lists the account's hosts, quoted by the server, as 'dev1'@'%','dev1'@'10.%'. With `with_role`, lists only those that
 * have the role. Writes "" if there are none. */
static lapse_result find_hosts(struct server *server, const struct quoted *q, bool with_role, char out[HOSTS_SIZE],
                               struct lapse_error *error)
{
    MYSQL_RES *rows = NULL;
    lapse_result result = execute_format(
        server, &rows, error, "SELECT GROUP_CONCAT(QUOTE(User), '@', QUOTE(Host)) FROM %s WHERE User = %s AND %s%s",
        with_role ? "mysql.roles_mapping" : "mysql.user", q->account,
        with_role ? "Host <> '' AND Role = " : "is_role = 'N'", with_role ? q->role : "");
    if (!lapse_is_ok(result))
        return result;
    const MYSQL_ROW row = mysql_fetch_row(rows);
    const char *found = row == NULL || row[0] == NULL ? "" : row[0];
    if (!slice_to_cstr(slice_str(found), out, HOSTS_SIZE))
        result = lapse_fail(error, LAPSE_FAILED_PRECONDITION, "MariaDB: the account has too many hosts");
    mysql_free_result(rows);
    return result;
}

/* --- Activating the role at login --------------------------------------------------------------------------------- */

/* The SQL in init_connect that activates an account's role at login. The server activates only default roles, and the
 * privilege to set default roles allows everything. The statement runs at every user's login, where an error would lock
 * the user out, so for other users it evaluates to "DO 0". It is written in hexadecimal to be independent of the
 * server's character set, and one person's part is parsed only for that person. It also shows the next provisioner
 * process which roles this process has given. */
#define AT_LOGIN                                                                                                       \
    "/* lapse */ EXECUTE IMMEDIATE IF(USER() = CONCAT(X'%s', '@', SUBSTRING_INDEX(USER(), '@', -1)) AND @@sql_mode "   \
    "NOT LIKE '%%ORACLE%%', X'%s', X'444F2030');"
#define SET_ROLE "BEGIN NOT ATOMIC DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END; SET ROLE %s; END"
#define SET_ROLE_SIZE (sizeof SET_ROLE + 2 * LIMIT_PROVISIONER_NAME + 2)
#define AT_LOGIN_SIZE (sizeof AT_LOGIN + 2 * LIMIT_PROVISIONER_NAME + 2 * SET_ROLE_SIZE)
#define EXECUTES_BLOCKS 100602 /* Servers before this version accept only single statements in EXECUTE IMMEDIATE. */

static void write_at_login(struct server *server, const char *account, const char *quoted_role, char out[AT_LOGIN_SIZE])
{
    char set_role[SET_ROLE_SIZE], account_hex[2 * LIMIT_PROVISIONER_NAME + 1], what[2 * SET_ROLE_SIZE];
    bool is_old = mysql_get_server_version(server->connection) < EXECUTES_BLOCKS;
    int len = snprintf(set_role, sizeof set_role, is_old ? "SET ROLE %s" : SET_ROLE, quoted_role);
    (void)mysql_hex_string(account_hex, account, strlen(account));
    (void)mysql_hex_string(what, set_role, (unsigned long)len);
    (void)snprintf(out, AT_LOGIN_SIZE, AT_LOGIN, account_hex, what);
}

/* Adds or removes one of the provisioner's lines in init_connect. A new line goes after the provisioner's other lines,
 * and an administrator's statements are preserved after all of them. The SQL ends with a semicolon. */
#define SWITCH                                                                                                         \
    "SET @all = REPLACE(@@GLOBAL.init_connect, %s, ''); SET @theirs = SUBSTRING_INDEX(@all, 'X''444F2030'');', -1); "  \
    "SET GLOBAL init_connect = CONCAT(LEFT(@all, CHAR_LENGTH(@all) - CHAR_LENGTH(@theirs)), %s, @theirs); "
#define SWITCH_SIZE (sizeof SWITCH + 4 * AT_LOGIN_SIZE + 8)

static void write_switch(struct server *server, const struct server_access *access, const struct quoted *q, bool on,
                         char out[SWITCH_SIZE])
{
    char plain[AT_LOGIN_SIZE], text[2 * AT_LOGIN_SIZE + 3];
    write_at_login(server, access->account, q->role, plain);
    quote_text(server->connection, plain, text);
    int len = snprintf(out, SWITCH_SIZE, SWITCH, text, on ? text : "''");
    CHECK(len > 0 && (size_t)len < SWITCH_SIZE);
}

/* --- Earlier connections ------------------------------------------------------------------------------------------ */

/* The fence name is a named lock. The server releases it only after the connection's last statement has finished. */
static lapse_result fence_connections(struct server *server, struct lapse_error *error)
{
    char name[SERVER_FENCE_NAME_SIZE], sql[256], holder[VALUE_SIZE] = "", is_acquired[VALUE_SIZE] = "";
    server_fence_name(server->database, name);
    (void)snprintf(sql, sizeof sql, "SELECT IF(IS_USED_LOCK('%s') = CONNECTION_ID(), 0, IS_USED_LOCK('%s'))", name,
                   name);
    lapse_result result = connect_server(server, error);
    if (lapse_is_ok(result))
        result = query_value(server, sql, holder, error);
    if (!lapse_is_ok(result) || strcmp(holder, "0") == 0)
        return result;
    if (holder[0] != '\0') /* This fails if the connection has just closed. */
        (void)execute_format(server, NULL, error, "KILL CONNECTION %lld", strtoll(holder, NULL, 10));
    (void)snprintf(sql, sizeof sql, "SELECT GET_LOCK('%s', " FENCE_WAIT_S ")", name);
    result = query_value(server, sql, is_acquired, error);
    server->has_fence_lock = strcmp(is_acquired, "1") == 0;
    return lapse_is_ok(result) && !server->has_fence_lock ? server_fail_unfenced(holder, error) : result;
}

/* --- Giving roles ------------------------------------------------------------------------------------------------- */

/* Finds an account's other privileges, or a statement that it has been running for a second without a role from
 * Lapse. */
#define OTHER_RIGHTS                                                                                                   \
    "SELECT 1 FROM mysql.user WHERE User = %s AND 'Y' IN (Select_priv, Insert_priv, Process_priv) UNION ALL "          \
    "SELECT 1 FROM mysql.db WHERE User = %s UNION ALL SELECT 1 FROM mysql.tables_priv WHERE User = %s UNION ALL "      \
    "SELECT 1 FROM mysql.procs_priv WHERE User = %s UNION ALL "                                                        \
    "SELECT 1 FROM information_schema.processlist WHERE user = %s AND command <> 'Sleep' AND time > 0 UNION ALL "      \
    "SELECT 1 FROM mysql.roles_mapping WHERE User = %s AND Host <> ''"

/* An account with other privileges may belong to an application, regardless of the grant's subject. */
static lapse_result check_is_personal(struct server *server, const struct server_access *access, const struct quoted *q,
                                      struct lapse_error *error)
{
    const struct provisioner_database *database = server->database;
    char people[QUOTED_SIZE];
    MYSQL_RES *rows = NULL;
    lapse_result result;
    if (access->is_known || provisioner_names_account(database, access->account))
        return lapse_ok();
    quote_text(server->connection, database->people, people);
    if (*database->people != '\0')
        result = execute_format(
            server, &rows, error,
            "SELECT 1 FROM DUAL WHERE NOT EXISTS (SELECT * FROM mysql.roles_mapping WHERE User = %s AND Host "
            "<> '' AND Role = %s)",
            q->account, people);
    else
        result = execute_format(server, &rows, error, OTHER_RIGHTS, q->account, q->account, q->account, q->account,
                                q->account, q->account);
    /* The provisioner lacks the privilege to run this query. `lapse provisioner --check` reports the missing
     * privilege. */
    if (result.code == LAPSE_FAILED_PRECONDITION)
        return lapse_ok();
    if (lapse_is_ok(result) && mysql_num_rows(rows) > 0)
        result = server_refuse_account(database, access, error);
    mysql_free_result(rows);
    return result;
}

/* Lists all hosts of the account. Fails if there is none. */
static lapse_result find_accounts(struct server *server, const struct server_access *access, const struct quoted *q,
                                  char hosts[HOSTS_SIZE], struct lapse_error *error)
{
    lapse_result result = find_hosts(server, q, false, hosts, error);
    if (lapse_is_ok(result) && *hosts == '\0')
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "MariaDB has no account %s; create it with CREATE USER",
                          access->account);
    return result;
}

#define NAMES_SIZE (LIMIT_DATABASE_ROLES * (QUOTED_SIZE + 3))

#define ALL_ROLES UINT32_MAX

/* Writes managed roles as 'orders_read','orders_write'. Bit i of `roles` selects role i of the configuration. */
static void quote_roles(struct server *server, uint32_t roles, char out[NAMES_SIZE])
{
    char quoted[QUOTED_SIZE];
    out[0] = '\0';
    for (uint32_t i = 0; i < server->database->n_roles; i++) {
        if ((roles >> i & 1) == 0)
            continue;
        quote_text(server->connection, server->database->roles[i].name, quoted);
        CHECK(cstr_append(out, NAMES_SIZE, "%s%s", out[0] == '\0' ? "" : ",", quoted));
    }
}

/* Checks whether the account inherits the role through a role that Lapse does not manage. */
static lapse_result find_other_way(struct server *server, const struct quoted *q, bool *has_it,
                                   struct lapse_error *error)
{
    char roles[NAMES_SIZE];
    MYSQL_RES *rows = NULL;
    quote_roles(server, ALL_ROLES, roles);
    lapse_result result = execute_format(
        server, &rows, error,
        "WITH RECURSIVE has AS (SELECT Role FROM mysql.roles_mapping WHERE User = %s AND Host <> '' AND Role NOT IN "
        "(%s) UNION SELECT m.Role FROM mysql.roles_mapping m JOIN has ON m.User = has.Role AND m.Host = '') "
        "SELECT 1 FROM has WHERE Role = %s",
        q->account, roles, q->role);
    if (lapse_is_ok(result))
        *has_it = mysql_num_rows(rows) > 0;
    mysql_free_result(rows);
    return result;
}

static lapse_result admit_account(struct server *server, const struct server_access *access, struct lapse_error *error)
{
    bool has_it = false;
    char hosts[HOSTS_SIZE];
    struct quoted q;
    lapse_result result = quote_names(server, access, &q, error);
    if (lapse_is_ok(result))
        result = find_accounts(server, access, &q, hosts, error);
    if (lapse_is_ok(result))
        result = find_hosts(server, &q, true, hosts, error);
    if (lapse_is_ok(result))
        result = find_other_way(server, &q, &has_it, error);
    if (!lapse_is_ok(result))
        return result;
    return *hosts != '\0' || has_it ? server_refuse_role(access, error) : check_is_personal(server, access, &q, error);
}

static lapse_result give_role(struct server *server, bool is_primary, const struct server_access *access,
                              struct lapse_error *error)
{
    char hosts[HOSTS_SIZE], at_login[SWITCH_SIZE];
    struct quoted q;
    lapse_result result = quote_names(server, access, &q, error);
    if (lapse_is_ok(result) && is_primary && !server->has_fence_lock)
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "MariaDB: the connection does not hold the provisioner's lock");
    if (lapse_is_ok(result) && is_primary)
        result = find_accounts(server, access, &q, hosts, error);
    if (!lapse_is_ok(result))
        return result;
    write_switch(server, access, &q, true, at_login);
    if (!is_primary)
        return execute_format(server, NULL, error, "%s", at_login);
    return server->database->login
               ? execute_format(server, NULL, error, "%sGRANT %s TO %s; ALTER USER %s ACCOUNT UNLOCK", at_login, q.role,
                                hosts, hosts)
               : execute_format(server, NULL, error, "%sGRANT %s TO %s", at_login, q.role, hosts);
}

/* --- Termination -------------------------------------------------------------------------------------------------- */

/* Appends the statements that must precede the termination of connections. */
static lapse_result write_revoke(struct server *server, bool is_primary, const struct quoted *q,
                                 enum server_keeps keeps, struct buf *sql, struct lapse_error *error)
{
    char hosts[HOSTS_SIZE] = "";
    lapse_result result = lapse_ok();
    if (keeps != SERVER_KEEPS_ROLE)
        result = find_hosts(server, q, true, hosts, error);
    if (lapse_is_ok(result) && *hosts != '\0' && !is_primary)
        result =
            lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s still has the role %s on a replica", q->account, q->role);
    else if (lapse_is_ok(result) && *hosts != '\0')
        result = buf_printf(sql, "REVOKE %s FROM %s; ", q->role, hosts);
    if (!lapse_is_ok(result) || keeps != SERVER_KEEPS_NOTHING || !server->database->login || !is_primary)
        return result;
    result = find_hosts(server, q, false, hosts, error);
    return lapse_is_ok(result) && *hosts != '\0' ? buf_printf(sql, "ALTER USER %s ACCOUNT LOCK; ", hosts) : result;
}

static lapse_result write_end(struct server *server, bool is_primary, const struct server_end *end, struct buf *sql,
                              struct lapse_error *error)
{
    char at_login[SWITCH_SIZE];
    struct quoted q;
    lapse_result result = quote_names(server, end->access, &q, error);
    if (lapse_is_ok(result))
        result = write_revoke(server, is_primary, &q, end->keeps, sql, error);
    if (!lapse_is_ok(result))
        return result;
    write_switch(server, end->access, &q, false, at_login);
    return buf_printf(sql, "KILL CONNECTION USER %s; %s", q.account, end->keeps == SERVER_KEEPS_ROLE ? "" : at_login);
}

/* Sets `*id` to the highest ID of an existing connection, or to INT64_MAX if the server does not reveal it. */
static lapse_result find_last_connection(struct server *server, int64_t *id, struct lapse_error *error)
{
    MYSQL_RES *rows = NULL;
    lapse_result result =
        execute_format(server, &rows, error, REQUIRE_PROCESS "SELECT MAX(id) FROM information_schema.processlist");
    const MYSQL_ROW row = rows == NULL ? NULL : mysql_fetch_row(rows);
    *id = row == NULL || row[0] == NULL ? INT64_MAX : strtoll(row[0], NULL, 10);
    mysql_free_result(rows);
    return result.code == LAPSE_FAILED_PRECONDITION ? lapse_ok() : result;
}

static lapse_result terminate_accesses(struct server *server, bool is_primary, const struct server_end *ends,
                                       uint32_t n, int64_t *moment, struct lapse_error *error)
{
    struct lapse_error unfenced;
    struct buf sql;
    /* If an earlier connection is still open, revoke the roles now, and again after it has closed. */
    const lapse_result fenced = is_primary ? fence_connections(server, &unfenced) : lapse_ok();
    if (fenced.code == LAPSE_UNAVAILABLE)
        return lapse_fail(error, fenced.code, "%s", unfenced.message);
    buf_init(&sql, STATEMENTS_MAX);
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < n && lapse_is_ok(result); i++)
        result = write_end(server, is_primary, &ends[i], &sql, error);
    if (lapse_is_ok(result))
        result = execute_sql(server, (const char *)sql.data, sql.len, NULL, error);
    buf_free(&sql);
    if (!lapse_is_ok(result))
        return result;
    server->n_certain = 0;
    return lapse_is_ok(fenced) ? find_last_connection(server, moment, error)
                               : lapse_fail(error, fenced.code, "%s", unfenced.message);
}

/* --- Attributing connections to accounts -------------------------------------------------------------------------- */

/* Inside a routine or trigger that runs with its definer's privileges, a connection is listed and killed under the
 * definer's name. performance_schema shows the login user, if it is enabled. Otherwise the listed account is reliable
 * only while the connection sleeps, or if no account that could be a definer has exactly that host. During a change of
 * user, a connection is listed under the name that it claims, and regains its role if the authentication fails. A
 * connection that is logging in has no role unless it is listed under its own name, and unlike an event it has no
 * database. */
#define CONNECTIONS                                                                                                    \
    REQUIRE_PROCESS                                                                                                    \
    "SELECT COALESCE(%s, p.user), p.id, %s IS NULL AND p.command <> 'Sleep' AND p.id <> CONNECTION_ID() AND NOT "      \
    "(p.command = 'Connect' AND p.db IS NULL) AND (p.command = 'Change user' OR EXISTS (SELECT * FROM mysql.user u "   \
    "WHERE u.User = p.user AND COALESCE(p.host, '') IN (u.Host, CONCAT(u.Host, ':', SUBSTRING_INDEX(p.host, ':', "     \
    "-1))))), p.user, p.command = 'Killed' FROM information_schema.processlist p%s ORDER BY p.id"
#define LOGGED_IN " LEFT JOIN performance_schema.threads t ON t.PROCESSLIST_ID = p.id"

static lapse_result query_connections(struct server *server, MYSQL_RES **rows, struct lapse_error *error)
{
    lapse_result result = connect_server(server, error);
    if (lapse_is_ok(result))
        result =
            execute_format(server, rows, error, CONNECTIONS, "t.PROCESSLIST_USER", "t.PROCESSLIST_USER", LOGGED_IN);
    if (result.code == LAPSE_FAILED_PRECONDITION) /* Retry without performance_schema, which may not be readable. */
        result = execute_format(server, rows, error, CONNECTIONS, "NULL", "NULL", "");
    return result;
}

static lapse_result list_connections(struct server *server, server_connection_cb each, void *arg,
                                     struct lapse_error *error)
{
    MYSQL_RES *rows = NULL;
    MYSQL_ROW row;
    char what[128 + LIMIT_PROVISIONER_NAME];
    lapse_result result = query_connections(server, &rows, error);
    if (!lapse_is_ok(result))
        return result;
    size_t n = 0;
    int64_t *certain = mem_calloc(mysql_num_rows(rows) + 1, sizeof *certain);
    while ((row = mysql_fetch_row(rows)) != NULL) {
        int64_t id = strtoll(row[1], NULL, 10);
        bool is_certain = *row[2] == '0' || (server->n_certain > 0 && bsearch(&id, server->certain, server->n_certain,
                                                                              sizeof id, compare_i64) != NULL);
        (void)snprintf(what, sizeof what,
                       "connection %s, which may be in a routine or a change of user and is listed as %s,", row[1],
                       row[3]);
        bool has_to_end = each(arg, is_certain ? row[0] : NULL, what, id);
        if (has_to_end && is_certain && *row[4] == '0') {
            /* This connection escaped KILL CONNECTION USER inside a routine with its definer's privileges, so kill it
             * by its ID. */
            struct lapse_error ignored;
            (void)execute_format(server, NULL, &ignored, "KILL CONNECTION %lld", (long long)id);
        } else if (is_certain && !has_to_end) {
            certain[n++] = id;
        }
    }
    mysql_free_result(rows);
    free(server->certain);
    server->certain = certain;
    server->n_certain = n;
    return lapse_ok();
}

/* --- Access that continues without a connection to this server ---------------------------------------------------- */

/* Reports unconfigured nodes of a Galera cluster. */
static lapse_result find_galera_nodes(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error)
{
    MYSQL_RES *rows = NULL;
    lapse_result result = connect_with_current_privileges(server, error);
    if (lapse_is_ok(result))
        result =
            execute_format(server, &rows, error,
                           "SELECT CONCAT('the provisioner does not manage all Galera nodes; add server.NAME = ADDRESS "
                           "for each to its "
                           "configuration (', a.VARIABLE_VALUE, ')') FROM information_schema.GLOBAL_STATUS n JOIN "
                           "information_schema.GLOBAL_STATUS a ON a.VARIABLE_NAME = 'WSREP_INCOMING_ADDRESSES' WHERE "
                           "n.VARIABLE_NAME = 'WSREP_CLUSTER_SIZE' AND n.VARIABLE_VALUE > %u",
                           1 + server->database->n_servers);
    return report_rows(rows, result, each, arg);
}

/* Lists the readers of the binary log. The server shows only their hosts. */
static lapse_result list_replicas(struct server *server, server_follower_cb each, void *arg, struct lapse_error *error)
{
    char description[LAPSE_ERROR_MESSAGE_SIZE];
    MYSQL_RES *rows = NULL;
    MYSQL_ROW row;
    lapse_result result = connect_server(server, error);
    if (lapse_is_ok(result))
        result =
            execute_format(server, &rows, error,
                           "SELECT COALESCE(SUBSTRING_INDEX(host, ':', 1), '') FROM information_schema.processlist "
                           "WHERE command LIKE 'Binlog Dump%%'");
    while (lapse_is_ok(result) && (row = mysql_fetch_row(rows)) != NULL) {
        (void)snprintf(description, sizeof description, "the replica %s", row[0]);
        each(arg, description, "", row[0]);
    }
    mysql_free_result(rows);
    return result;
}

/* Returns when the prepared transaction was first seen, counting only consecutive polls that all listed it. */
static int64_t prepared_since(const struct server *server, const char *name, int64_t now_us)
{
    for (uint32_t i = 0; i < server->n_prepared && now_us - server->checked_us < RECENT_US; i++)
        if (strncmp(server->prepared[i].name, name, sizeof server->prepared[i].name - 1) == 0)
            return server->prepared[i].since_us;
    return now_us;
}

/* Reports prepared (XA) transactions. They outlive their connection, and the server does not record their owner.
 * Applications commit their transactions within milliseconds, so only a transaction that stays prepared for PREPARED_US
 * is reported. Returns UNAVAILABLE while a transaction is too new to decide. */
static lapse_result find_prepared(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error)
{
    struct prepared now[PREPARED_MAX];
    int64_t now_us = clock_boot_us();
    char sentence[LIMIT_RECEIPT_REASON];
    uint32_t n = 0, n_young = 0;
    MYSQL_RES *rows = NULL;
    MYSQL_ROW row;
    lapse_result result = connect_server(server, error);
    if (lapse_is_ok(result))
        result = execute_format(server, &rows, error, "XA RECOVER FORMAT='SQL'");
    while (lapse_is_ok(result) && n < PREPARED_MAX && (row = mysql_fetch_row(rows)) != NULL) {
        (void)snprintf(now[n].name, sizeof now[n].name, "%s", row[3]);
        now[n].since_us = prepared_since(server, row[3], now_us);
        n_young += now_us - now[n].since_us < PREPARED_US;
        (void)snprintf(sentence, sizeof sentence,
                       "the prepared transaction %.*s may belong to this account; roll it back with XA ROLLBACK",
                       LIMIT_PROVISIONER_NAME, now[n].name);
        if (now_us - now[n].since_us >= PREPARED_US)
            each(arg, sentence);
        n++;
    }
    mysql_free_result(rows);
    memcpy(server->prepared, now, n * sizeof *now);
    server->n_prepared = n;
    server->checked_us = now_us;
    if (lapse_is_ok(result) && n_young > 0)
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "waiting for prepared XA transactions to be committed");
    return result;
}

/* The provisioner's account in SQL syntax: 'lapse-provisioner'@'localhost'. */
#define SELF "QUOTE(SUBSTRING_INDEX(CURRENT_USER(), '@', 1)), '@', QUOTE(SUBSTRING_INDEX(CURRENT_USER(), '@', -1))"
#define MISSING_PRIVILEGE(privilege, reason)                                                                           \
    "SELECT CONCAT('the provisioner " reason ": GRANT " privilege " ON *.* TO ', " SELF                                \
    ") FROM DUAL WHERE NOT EXISTS (SELECT * FROM " OWN_PRIVILEGES " AND PRIVILEGE_TYPE = '" privilege "')"

/* The columns of `server.leftovers`. */
enum { LEFTOVER_MESSAGE, LEFTOVER_ROLE, LEFTOVER_IS_ROUTINE };

/* Reads the objects that keep running with a role's privileges. A user can leave them wherever their own account may
 * create objects. A role cannot log in, so a connection under its name is a running event. Reports only a lack of
 * privileges, which concerns all accounts. */
static lapse_result read_leftovers(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error)
{
    char roles[NAMES_SIZE];
    MYSQL_RES *rows = NULL;
    quote_roles(server, ALL_ROLES, roles);
    lapse_result result = execute_format(
        server, &rows, error,
        REQUIRE_PROCESS
        "SELECT CONCAT('the ', what, ' still runs with the privileges of the role ', TRIM(TRAILING '@' FROM definer), "
        "': ', cure), TRIM(TRAILING '@' FROM definer), is_routine FROM (SELECT CONCAT('view ', TABLE_SCHEMA, '.', "
        "TABLE_NAME) what, definer, 'DROP it' cure, 0 is_routine FROM information_schema.VIEWS WHERE SECURITY_TYPE = "
        "'DEFINER' UNION ALL SELECT CONCAT('event ', db, '.', name), definer, 'DROP it', 0 FROM mysql.event UNION ALL "
        "SELECT CONCAT(LOWER(type), ' ', db, '.', name), definer, 'DROP it', 1 FROM mysql.proc WHERE security_type = "
        "'DEFINER' UNION ALL SELECT CONCAT('connection ', id), user, 'KILL it', 0 FROM information_schema.processlist) "
        "found WHERE TRIM(TRAILING '@' FROM definer) IN (%s)",
        roles);
    if (result.code == LAPSE_FAILED_PRECONDITION) {
        each(arg, "cannot list the objects that run with the privileges of the managed roles; run `lapse provisioner "
                  "--check` for details");
        return lapse_ok();
    }
    if (!lapse_is_ok(result))
        return result;
    mysql_free_result(server->leftovers);
    server->leftovers = rows;
    rows = NULL;
    /* The list of views is complete only if the connection had the privilege at its login. */
    result = execute_format(server, &rows, error, "%s",
                            MISSING_PRIVILEGE("SHOW VIEW", "cannot see which views run with a role''s privileges"));
    return report_rows(rows, result, each, arg);
}

/* Selects the roles in the list %s, and all roles that they include. */
#define HELD_ROLES                                                                                                     \
    "WITH RECURSIVE held AS (SELECT User FROM mysql.user WHERE is_role = 'Y' AND User IN (%s) UNION SELECT m.Role "    \
    "FROM mysql.roles_mapping m JOIN held ON m.User = held.User AND m.Host = '') SELECT User FROM held"

/* Returns a row if the account %s has a privilege with which it might reach a leftover. The server does not show which
 * views, routines and triggers use each other, so a privilege counts unless it is for an empty database. The
 * privileges of the account's roles, of anonymous users and of PUBLIC count too. */
#define HAS_PRIVILEGE                                                                                                  \
    "WITH RECURSIVE names AS (SELECT User FROM mysql.user WHERE User IN (%s, '', 'PUBLIC') UNION SELECT m.Role FROM "  \
    "mysql.roles_mapping m JOIN names USING (User)), grantees AS (SELECT User FROM names UNION SELECT '') "            \
    "SELECT 1 FROM grantees JOIN mysql.user USING (User) WHERE 'Y' IN (Select_priv, Insert_priv%s) UNION ALL "         \
    "SELECT 1 FROM grantees JOIN mysql.tables_priv USING (User) UNION ALL "                                            \
    "SELECT 1 FROM grantees JOIN mysql.procs_priv USING (User) UNION ALL "                                             \
    "SELECT 1 FROM grantees JOIN mysql.db d USING (User) WHERE EXISTS (SELECT 1 FROM mysql.proc p WHERE p.db LIKE "    \
    "d.Db) OR EXISTS (SELECT 1 FROM mysql.event e WHERE e.db LIKE d.Db) OR EXISTS (SELECT 1 FROM "                     \
    "information_schema.TABLES WHERE TABLE_SCHEMA LIKE d.Db)"

/* The leftovers that concern one account. */
struct concern {
    bool has_privilege; /* The account might reach any leftover. */
    bool may_execute;   /* The account might have the global privilege EXECUTE. */
    MYSQL_RES *held;    /* The roles with which the account can have created objects. */
};

/* Fills a zeroed `concern`. The caller frees `held`. A privilege that the provisioner may not read counts as given. */
static lapse_result read_concern(struct server *server, const struct server_access *access, const struct quoted *q,
                                 struct concern *concern, struct lapse_error *error)
{
    char roles[NAMES_SIZE];
    MYSQL_RES *rows = NULL;
    quote_roles(server, access->history.roles == 0 ? ALL_ROLES : access->history.roles, roles);
    lapse_result result = execute_format(server, &rows, error, HAS_PRIVILEGE, q->account, ", Execute_priv");
    concern->may_execute = result.code == LAPSE_FAILED_PRECONDITION;
    if (concern->may_execute)
        result = execute_format(server, &rows, error, HAS_PRIVILEGE, q->account, "");
    concern->has_privilege = !lapse_is_ok(result) || mysql_num_rows(rows) > 0;
    mysql_free_result(rows);
    if (result.code == LAPSE_UNAVAILABLE)
        return result;
    return execute_format(server, &concern->held, error, HELD_ROLES, roles);
}

static bool is_concerned(const struct concern *concern, MYSQL_ROW leftover)
{
    MYSQL_ROW held;
    if (concern->has_privilege || (concern->may_execute && *leftover[LEFTOVER_IS_ROUTINE] == '1'))
        return true;
    mysql_data_seek(concern->held, 0);
    while ((held = mysql_fetch_row(concern->held)) != NULL)
        if (strcmp(held[0], leftover[LEFTOVER_ROLE]) == 0)
            return true;
    return false;
}

/* Reports the leftovers of the last read_leftovers that concern an account, or all of them if `concern` is NULL. */
static void report_leftovers(struct server *server, const struct concern *concern, server_fault_cb each, void *arg)
{
    MYSQL_ROW row;
    if (server->leftovers == NULL)
        return;
    mysql_data_seek(server->leftovers, 0);
    while ((row = mysql_fetch_row(server->leftovers)) != NULL)
        if (concern == NULL || is_concerned(concern, row))
            server_report_fault(each, arg, row[LEFTOVER_MESSAGE]);
}

/* Reports the leftovers that the account may have left, or that may give it access. The server does not record when an
 * object was changed, so an object of one of the account's roles always counts. */
static lapse_result find_leftovers(struct server *server, const struct server_access *access, const struct quoted *q,
                                   server_fault_cb each, void *arg, struct lapse_error *error)
{
    struct concern concern = {.held = NULL};
    if (server->leftovers == NULL || mysql_num_rows(server->leftovers) == 0)
        return lapse_ok();
    const lapse_result result = read_concern(server, access, q, &concern, error);
    if (lapse_is_ok(result))
        report_leftovers(server, &concern, each, arg);
    mysql_free_result(concern.held);
    return result;
}

/* Finds remnants of one access. The role may have been granted in another way during the grant, and the account may
 * have been renamed. */
static lapse_result find_remnants(struct server *server, const struct server_access *access, server_fault_cb each,
                                  void *arg, struct lapse_error *error)
{
    bool has_it = false;
    char hosts[HOSTS_SIZE];
    struct quoted q;
    struct lapse_error cause;
    lapse_result result = find_prepared(server, each, arg, error);
    if (lapse_is_ok(result))
        result = quote_names(server, access, &q, error);
    if (lapse_is_ok(result))
        result = find_leftovers(server, access, &q, each, arg, error);
    if (lapse_is_ok(result))
        result = find_other_way(server, &q, &has_it, error);
    if (has_it && !lapse_is_ok(server_refuse_role(access, &cause)))
        each(arg, cause.message);
    if (lapse_is_ok(result))
        result = find_hosts(server, &q, false, hosts, error);
    return lapse_is_ok(result) && *hosts == '\0' ? lapse_fail(error, LAPSE_NOT_FOUND, "the account no longer exists")
                                                 : result;
}

static lapse_result find_remaining_access(struct server *server, const struct server_access *access,
                                          server_fault_cb each, void *arg, struct lapse_error *error)
{
    if (access != NULL)
        return find_remnants(server, access, each, arg, error);
    lapse_result result =
        connect_with_current_privileges(server, error); /* SHOW VIEW decides which views are listed. */
    return lapse_is_ok(result) ? read_leftovers(server, each, arg, error) : result;
}

/* --- Replication -------------------------------------------------------------------------------------------------- */

#define STATUS(name) "(SELECT VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = '" name "')"

/* A replica whose replication was stopped may accept writes too. A server from a server.NAME setting therefore counts
 * as a primary only if a replica is connected to it. */
static lapse_result identify_server(struct server *server, struct server_identity *identity, struct lapse_error *error)
{
    MYSQL_RES *rows = NULL;
    lapse_result result = connect_server(server, error);
    if (lapse_is_ok(result))
        result = execute_format(server, &rows, error,
                                "SELECT CONCAT_WS(':', @@server_id, @@port, @@hostname), @@read_only IN ('0', 'OFF') "
                                "AND " STATUS("SLAVES_RUNNING") " = 0 AND (%d OR " STATUS("SLAVES_CONNECTED") " > 0)",
                                server->follows == NULL);
    if (!lapse_is_ok(result))
        return result;
    const MYSQL_ROW row = mysql_fetch_row(rows);
    identity->fingerprint = (struct server_fingerprint){.ip = "-", .timeline = "-", .statistics = "-"};
    (void)snprintf(identity->fingerprint.system, sizeof identity->fingerprint.system, "%s", row[0]);
    identity->is_primary = row[1] != NULL && *row[1] == '1';
    mysql_free_result(rows);
    return result;
}

/* Writes the last GTID of the provisioner's replication domain, or "none" if the server has logged nothing. */
static lapse_result read_log_position(struct server *server, char position[SERVER_POSITION_SIZE],
                                      struct lapse_error *error)
{
    lapse_result result = connect_server(server, error);
    if (!lapse_is_ok(result))
        return result;
    return query_value(server,
                       "SELECT COALESCE(NULLIF(REGEXP_SUBSTR(@@gtid_binlog_pos, CONCAT('(?<![0-9-])', "
                       "@@gtid_domain_id, '-[0-9]+-[0-9]+')), ''), 'none')",
                       position, error);
}

/* On a Galera node, wsrep_sync_wait makes a query wait for all transactions that the cluster has committed. A former
 * primary has its own transactions only in its binary log. */
static lapse_result has_replayed(struct server *server, const char *position, bool *is_replayed,
                                 struct lapse_error *error)
{
    char value[VALUE_SIZE] = "", quoted[2 * SERVER_POSITION_SIZE + 3], sql[128 + 2 * sizeof quoted];
    lapse_result result = connect_server(server, error);
    if (lapse_is_ok(result))
        result = query_value(server, "SELECT " STATUS("WSREP_CLUSTER_SIZE") " > 0", value, error);
    if (!lapse_is_ok(result))
        return result;
    quote_text(server->connection, position, quoted);
    if (strcmp(value, "1") == 0)
        strcpy(sql, "SET wsrep_sync_wait = 1; SELECT COUNT(*) > 0 FROM mysql.roles_mapping");
    else if (strcmp(position, "none") == 0)
        strcpy(sql, "SELECT 1");
    else
        (void)snprintf(sql, sizeof sql, "SELECT MASTER_GTID_WAIT(%s, 0) = 0 OR FIND_IN_SET(%s, @@gtid_binlog_pos) > 0",
                       quoted, quoted);
    result = query_value(server, sql, value, error);
    if (lapse_is_ok(result))
        *is_replayed = strcmp(value, "1") == 0;
    return result;
}

/* --- Its location ------------------------------------------------------------------------------------------------- */

/* The option file selects the server, so the description has the file's lines that name a host, a port or a socket. */
static void describe_server(const char *address, struct server_description *description)
{
    char path[AGENT_PATH_SIZE], line[AGENT_PATH_SIZE], key[8], value[256];
    (void)snprintf(description->text, sizeof description->text, "mariadb:%s", address);
    description->is_local = true;
    (void)snprintf(path, sizeof path, "%.*s", (int)strcspn(address, " "), address);
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return;
    while (fgets(line, sizeof line, file) != NULL) {
        if (sscanf(line, " %7[a-z] = %255s", key, value) != 2 ||
            (strcmp(key, "host") != 0 && strcmp(key, "port") != 0 && strcmp(key, "socket") != 0))
            continue;
        cstr_append(description->text, sizeof description->text, ",%s=%s", key, value);
    }
    (void)fclose(file);
}

/* --- Listing roles ------------------------------------------------------------------------------------------------ */

/* Lists the accounts that have the role without the admin option. init_connect shows whether the provisioner gave the
 * role, but a server restart resets init_connect. */
static lapse_result list_role(struct server *server, const char *role, server_access_cb each, void *arg,
                              struct lapse_error *error)
{
    struct server_access access = {.deadline_ms = 0};
    struct quoted q;
    char at_login[AT_LOGIN_SIZE];
    MYSQL_RES *rows = NULL;
    MYSQL_ROW row;
    (void)snprintf(access.role, sizeof access.role, "%s", role);
    lapse_result result = quote_names(server, &access, &q, error);
    if (lapse_is_ok(result))
        result = execute_format(
            server, &rows, error,
            "SELECT DISTINCT User, @@GLOBAL.init_connect, UNIX_TIMESTAMP() - (SELECT VARIABLE_VALUE FROM "
            "information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'UPTIME') FROM mysql.roles_mapping WHERE "
            "Role = %s AND Host <> '' AND Admin_option = 'N'",
            q.role);
    if (!lapse_is_ok(result))
        return result;
    while ((row = mysql_fetch_row(rows)) != NULL) {
        (void)snprintf(access.account, sizeof access.account, "%s", row[0] == NULL ? "" : row[0]);
        write_at_login(server, access.account, q.role, at_login);
        access.is_ours = row[1] != NULL && strstr(row[1], at_login) != NULL;
        access.began_before_ms = strtoll(row[2], NULL, 10) * 1000;
        each(arg, &access);
    }
    mysql_free_result(rows);
    return lapse_ok();
}

static lapse_result list_accesses(struct server *server, server_access_cb each, void *arg, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < server->database->n_roles && lapse_is_ok(result); i++)
        result = list_role(server, server->database->roles[i].name, each, arg, error);
    return result;
}

/* --- Setup checks. The SQL builds the messages, because the server knows what is missing -------------------------- */

static lapse_result check_self(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error)
{
    MYSQL_RES *rows = NULL;
    lapse_result result = execute_format(
        server, &rows, error, "%s%s%s",
        MISSING_PRIVILEGE("CONNECTION ADMIN", "cannot terminate connections") " UNION ALL " MISSING_PRIVILEGE(
            "PROCESS", "cannot see the connections of other accounts"),
        server->database->login ? " UNION ALL " : "",
        server->database->login ? MISSING_PRIVILEGE("CREATE USER", "cannot lock and unlock accounts") : "");
    return report_rows(rows, result, each, arg);
}

/* Events and triggers keep running on their own, and a user who may grant privileges can grant them to their own
 * account. */
static lapse_result check_leftovers(struct server *server, const char *role, server_fault_cb each, void *arg,
                                    struct lapse_error *error)
{
    char quoted[QUOTED_SIZE];
    MYSQL_RES *rows = NULL;
    quote_text(server->connection, role, quoted);
    lapse_result result = execute_format(
        server, &rows, error,
        "SELECT CONCAT('a user with the role ', User, ' can create events, triggers or privileges that outlast the "
        "grant: REVOKE ', CONCAT_WS(', ', "
        "IF(Event_priv = 'Y', 'EVENT', NULL), IF(Trigger_priv = 'Y', 'TRIGGER', NULL), IF(Grant_priv = 'Y', 'GRANT "
        "OPTION', NULL)), ' ON ', Db, '.* FROM ', User) FROM mysql.db WHERE User = %s AND Host = '' AND 'Y' IN "
        "(Event_priv, Trigger_priv, Grant_priv) UNION ALL SELECT CONCAT('a user with the role ', User, ' can grant ', "
        "Role, "
        "' to "
        "others: REVOKE ADMIN OPTION FOR ', Role, ' FROM ', User) FROM mysql.roles_mapping WHERE User = %s AND Host = "
        "'' AND "
        "Admin_option = 'Y'",
        quoted, quoted);
    return report_rows(rows, result, each, arg);
}

/* The tables that the provisioner reads, and the information that each reveals. */
static const struct {
    const char *table, *columns, *reveals;
} readable_tables[] = {
    {"mysql.user", " (User, Host, is_role, Select_priv, Insert_priv, Process_priv)", "which accounts exist"},
    {"mysql.roles_mapping", "", "which accounts have a role"},
    {"mysql.db", "", "which accounts may belong to an application"},
    {"mysql.tables_priv", "", "which accounts may belong to an application"},
    {"mysql.procs_priv", "", "which accounts may belong to an application"},
    {"mysql.event", " (db, name, definer)", "which events run with a role's privileges"},
    {"mysql.proc", " (db, name, type, definer, security_type)", "which routines run with a role's privileges"},
    {"performance_schema.threads", "", "which account is running a routine with its definer's privileges"},
};
/* The first two entries of `readable_tables` are required. Without the other tables, the checks are less complete. */
#define REQUIRED_TABLES 2u

static lapse_result check_read_access(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error)
{
    bool lacks_required = false;
    for (uint32_t i = 0; i < ARRAY_LEN(readable_tables); i++) {
        const char *columns = *readable_tables[i].columns == '\0' ? " (1)" : readable_tables[i].columns;
        MYSQL_RES *rows = NULL;
        lapse_result result = execute_format(server, NULL, error, "SELECT %.*s FROM %s LIMIT 0",
                                             (int)strlen(columns) - 3, columns + 2, readable_tables[i].table);
        if (result.code == LAPSE_FAILED_PRECONDITION) {
            result =
                execute_format(server, &rows, error,
                               "SELECT CONCAT(\"the provisioner cannot see %s: GRANT SELECT%s ON %s TO \", " SELF ")",
                               readable_tables[i].reveals, readable_tables[i].columns, readable_tables[i].table);
            result = report_rows(rows, result, each, arg);
            lacks_required = lacks_required || i < REQUIRED_TABLES;
        }
        if (!lapse_is_ok(result))
            return result;
    }
    return lacks_required
               ? lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                            "the remaining checks require these privileges; grant them, and run --check again")
               : lapse_ok();
}

static lapse_result probe_role(struct server *server, const char *role, server_fault_cb each, void *arg,
                               struct lapse_error *error)
{
    struct server_access access = {.deadline_ms = 0};
    struct quoted q;
    MYSQL_RES *rows = NULL;
    (void)snprintf(access.role, sizeof access.role, "%s", role);
    lapse_result result = quote_names(server, &access, &q, error);
    if (lapse_is_ok(result))
        result = execute_format(
            server, &rows, error,
            "SELECT CONCAT('the role ', %s, ' does not exist: CREATE ROLE ', %s) FROM DUAL WHERE NOT EXISTS (SELECT "
            "User "
            "FROM mysql.user WHERE User = %s AND is_role = 'Y') UNION ALL "
            "SELECT CONCAT('the provisioner cannot grant the role to other accounts: GRANT ', %s, ' TO ', " SELF
            ", ' WITH ADMIN OPTION') FROM DUAL WHERE NOT EXISTS (SELECT User FROM mysql.roles_mapping WHERE "
            "CONCAT(User, '@', Host) = CURRENT_USER() AND Role = %s AND Admin_option = 'Y')",
            q.role, q.role, q.role, q.role, q.role);
    return report_rows(rows, result, each, arg);
}

static lapse_result check_setup(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error)
{
    lapse_result result = connect_server(server, error);
    if (lapse_is_ok(result))
        result = check_self(server, each, arg, error);
    if (lapse_is_ok(result))
        result = find_galera_nodes(server, each, arg, error);
    if (server->follows != NULL)
        return result;
    if (lapse_is_ok(result))
        result = find_remaining_access(server, NULL, each, arg, error);
    report_leftovers(server, NULL, each, arg);
    if (lapse_is_ok(result))
        result = check_read_access(server, each, arg, error);
    for (uint32_t i = 0; i < server->database->n_roles && lapse_is_ok(result); i++)
        result = probe_role(server, server->database->roles[i].name, each, arg, error);
    for (uint32_t i = 0; i < server->database->n_roles && lapse_is_ok(result); i++)
        result = check_leftovers(server, server->database->roles[i].name, each, arg, error);
    return result;
}

static lapse_result list_privileged_accounts(struct server *server, server_fault_cb each, void *arg,
                                             struct lapse_error *error)
{
    MYSQL_RES *rows = NULL;
    char roles[NAMES_SIZE];
    quote_roles(server, ALL_ROLES, roles);
    lapse_result result = execute_format(
        server, &rows, error,
        "SELECT DISTINCT u.User FROM mysql.user u WHERE u.is_role = 'N' AND u.User NOT IN ('', 'root', 'mysql', "
        "'mariadb.sys', SUBSTRING_INDEX(CURRENT_USER(), '@', 1)) AND EXISTS (" OTHER_RIGHTS
        " AND Role NOT IN (%s)) ORDER BY 1",
        "u.User", "u.User", "u.User", "u.User", "u.User", "u.User", roles);
    if (result.code == LAPSE_FAILED_PRECONDITION) /* check_setup has reported the missing privilege. */
        return lapse_ok();
    return report_rows(rows, result, each, arg);
}

const struct server_kind server_mariadb = {
    .open = open_server,
    .admit = admit_account,
    .fence = fence_connections,
    .begin = give_role,
    .end = terminate_accesses,
    .ends_max = SERVER_ENDS_MAX,
    .connections = list_connections,
    .elsewhere = find_remaining_access,
    .list = list_accesses,
    .check = check_setup,
    .probe_role = probe_role,
    .others = list_privileged_accounts,
    .close = close_server,
    .other_servers = find_galera_nodes,
    .followers = list_replicas,
    .identify = identify_server,
    .log_position = read_log_position,
    .has_replayed = has_replayed,
    .describe = describe_server,
};
