#include "client/enforce/db/proxy/scan.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "client/enforce/common/local_server.h"
#include "client/enforce/db/postgres/pg_elsewhere.h"
#include "client/enforce/db/proxy/claims.h"
#include "client/enforce/db/proxy/leftovers.h"

/* Interval between the steps of a scan that has to wait. It allows each watchdog to publish twice, or to reconnect. */
#define RETRY_MS 1000
/* Size of an array of process IDs. PostgreSQL has fewer than 2^18 backends, and Linux has IDs of at most 7 digits. */
#define PIDS_SIZE (8u << 18)

/* From PostgreSQL 18, pg_stat_activity lists a starting backend, but without a role and a database. */
#define LISTS_STARTING "current_setting('server_version_num')::int >= 180000"

enum scan_phase { SCAN_LISTING, SCAN_TERMINATING, SCAN_ROLLING_BACK, SCAN_DONE };

struct scanned_server {
    char address[AGENT_PATH_SIZE];
    bool is_local;          /* The address depends on the host. */
    struct point_host host; /* The host in the locations, if `is_local`. */
    enum scan_phase phase;
    char identity[96]; /* The server on which the backends were listed. */
    char *pids;        /* The listed backends that are not accounted for yet, as an array. */
    char counters[CLAIMS_COUNTERS_SIZE];
    char cleared_at[32];    /* When `pids` became empty, in seconds by the server's clock. */
    bool accepts_passwords; /* One of the roles accepted passwords at the last check. */
};

struct scan {
    const struct proxy_database *registered;
    uint32_t index;
    const char *watchdog, *state_directory;
    int64_t started_us; /* 0: no scan is running */
    _Atomic(int64_t) verified_us;
    struct worker_job job;
    _Atomic(bool) is_working; /* the worker owns `started_us` and the members below */
    struct proxy_database database;
    char roles[SERVER_NAMES_SIZE(LIMIT_DATABASE_ROLES)];
    struct scanned_server *servers;
    uint32_t n_servers, capacity;
    int64_t retry_us;
    struct lapse_error logged;
};

/* Copies the next address of a comma-separated list. Returns false at the end of the list. */
static bool next_address(const struct proxy_database *database, const char **rest, char address[AGENT_PATH_SIZE])
{
    const size_t len = strcspn(*rest, proxy_database_is_local(database) ? "" : ",");
    (void)snprintf(address, AGENT_PATH_SIZE, "%.*s", (int)len, *rest);
    *rest += len + ((*rest)[len] == ',');
    return len > 0;
}

/* ---- On the worker. Each function returns false if the step must be retried. It sets `error`, unless the wait is a
 * normal part of the scan. */

static struct local_server describe_local_server(const struct scan *scan, const struct proxy_database *database,
                                                 const char *address)
{
    struct local_server local = {scan->state_directory, database->name, address, LOCAL_SERVER_LOOPBACK};
    if (proxy_database_is_local(database)) {
        (void)snprintf(local.route, sizeof local.route, "%s", address + strlen("unix:"));
        strrchr(local.route, '/')[1] = '\0';
    }
    return local;
}

static bool query_facts(PGconn *connection, struct local_server_facts *facts)
{
    static const char instance[] = "select concat_ws(' ', system_identifier, current_setting('port'), "
                                   "pg_is_in_recovery()) from pg_control_system()";
    struct lapse_error error;
    return lapse_is_ok(server_query_value(connection, pg_server_identity, NULL, 0, facts->identity,
                                          sizeof facts->identity, &error)) &&
           lapse_is_ok(
               server_query_value(connection, instance, NULL, 0, facts->instance, sizeof facts->instance, &error));
}

struct facts_query {
    const struct proxy_database *database;
    const char *address;
};

static bool connect_and_query_facts(const void *arg, struct local_server_facts *facts)
{
    const struct facts_query *query = arg;
    const struct server_login login = {
        .role = query->database->control, .application = "lapse proxy: scan", .at = query->address};
    struct lapse_error error;
    PGconn *connection = NULL;
    const bool is_reachable =
        lapse_is_ok(server_connect(query->database, &login, &connection, &error)) && query_facts(connection, facts);
    PQfinish(connection);
    return is_reachable;
}

static void record_local_server(const struct scan *scan, const struct scanned_server *server, PGconn *connection)
{
    const struct local_server local = describe_local_server(scan, &scan->database, server->address);
    struct local_server_facts facts;
    if (query_facts(connection, &facts))
        local_server_record(&local, &server->host, &facts);
}

static bool is_empty(const char *pids)
{
    return strcmp(pids, "{}") == 0;
}

/* Replaces `pids` with its elements that are backends of the roles, or still starting. If `pids` is NULL, lists all of
 * these. A starting backend has no role in pg_stat_activity, and may stay in that state for minutes during its
 * authentication or its post_auth_delay. It is in a transaction, so pg_locks shows it. The locks are read first,
 * because a backend gets its role before it leaves that transaction. */
static bool find_backends(const struct scan *scan, struct scanned_server *server, struct pg_server *pg_server,
                          struct lapse_error *error)
{
    /* A standby's startup process has a transaction too, in a slot after those of clients. */
    static const char find_transactions[] =
        "select array(select pid from pg_locks where locktype = 'virtualxid' and granted and not (" LISTS_STARTING
        " and split_part(virtualxid, '/', 1)::int >= current_setting('max_connections')::int))";
    static const char find[] =
        "select array(select pid from unnest($2::int[]) t(pid) full join pg_stat_activity a using (pid)"
        " where ($3::int[] is null or pid = any($3::int[])) and (a.usename = any($1::text[])"
        " and a.datname = current_database() or t.pid is not null and (a.pid is null or " LISTS_STARTING
        " and a.usesysid is null and a.datid is null)))";
    char *found = mem_alloc(PIDS_SIZE);
    const char *const parameters[] = {scan->roles, found, server->pids};
    if (!pg_server_query(pg_server, find_transactions, NULL, 0, found, PIDS_SIZE, error) ||
        !pg_server_query(pg_server, find, parameters, 3, found, PIDS_SIZE, error)) {
        free(found);
        return false;
    }
    free(server->pids);
    server->pids = mem_realloc(found, strlen(found) + 1);
    return true;
}

static bool list_backends(const struct scan *scan, struct scanned_server *server, struct pg_server *pg_server,
                          struct lapse_error *error)
{
    free(server->pids);
    server->pids = NULL;
    if (!find_backends(scan, server, pg_server, error) ||
        !claims_read_counters(pg_server, scan->roles, "{}", server->counters, error))
        return false;
    if (server->is_local)
        record_local_server(scan, server, pg_server->connection);
    memcpy(server->identity, pg_server->identity, sizeof server->identity);
    server->phase = SCAN_TERMINATING;
    return is_empty(server->pids);
}

/* Removes the claimed backends from `pids`. Succeeds only if no watchdog has connected or disconnected since the
 * previous step, because the sessions of a watchdog that is reconnecting have no claims. */
static bool drop_claimed(const struct scan *scan, struct scanned_server *server, struct pg_server *pg_server,
                         struct lapse_error *error)
{
    char counters[CLAIMS_COUNTERS_SIZE];
    if (!claims_read_counters(pg_server, scan->roles, server->counters, counters, error))
        return false;
    if (strcmp(counters, server->counters) != 0) {
        memcpy(server->counters, counters, sizeof counters);
        return false;
    }
    const size_t size = strlen(server->pids) + 1;
    char *unclaimed = mem_calloc(1, size);
    bool is_known = claims_subtract(pg_server, scan->roles, counters, server->pids, unclaimed, size, error);
    if (is_known && unclaimed[0] == '\0')
        is_known = lapse_is_ok(lapse_fail(error, LAPSE_UNAVAILABLE,
                                          "a connected proxy is frozen, has no lease or is of release 0.5.0, and may "
                                          "own these backends: %.200s",
                                          server->pids));
    if (is_known)
        memcpy(server->pids, unclaimed, size);
    free(unclaimed);
    return is_known;
}

/* Removes parallel workers from `pids`. They have no claims, and exit before their leader. Without pg_read_all_stats,
 * only their own role can recognize them. If that login fails, they are terminated like other backends. */
static void drop_parallel_workers(const struct scan *scan, struct scanned_server *server, struct pg_server *pg_server,
                                  const char *role)
{
    static const char find[] = "select 1 from pg_stat_activity where pid = any($1::int[]) and usename = $2 limit 1";
    static const char subtract[] =
        "select array(select unnest($1::int[]) except select pid from pg_stat_activity where leader_pid <> pid)";
    const struct server_login login = {.role = role, .application = "lapse proxy: scan", .at = pg_server->at};
    const char *const parameters[] = {server->pids, role};
    char found[2];
    struct lapse_error ignored;
    struct pg_server as_role = {.n = 0};
    if (pg_server_query(pg_server, find, parameters, 2, found, sizeof found, &ignored) && found[0] != '\0' &&
        lapse_is_ok(server_connect(&scan->database, &login, &as_role.connection, &ignored)))
        (void)pg_server_query(&as_role, subtract, parameters, 1, server->pids, strlen(server->pids) + 1, &ignored);
    PQfinish(as_role.connection);
}

static bool terminate_backends(const struct scan *scan, struct scanned_server *server, struct pg_server *pg_server,
                               struct lapse_error *error)
{
    static const char sql[] =
        "select count(pg_terminate_backend(pid)) from pg_stat_activity"
        " where usename = any($1::text[]) and datname = current_database() and pid = any($2::int[])";
    if (!is_empty(server->pids) && !find_backends(scan, server, pg_server, error))
        return false;
    if (!is_empty(server->pids) && !drop_claimed(scan, server, pg_server, error))
        return false;
    for (uint32_t i = 0; i < scan->registered->n_roles && !is_empty(server->pids); i++)
        drop_parallel_workers(scan, server, pg_server, scan->registered->roles[i].name);
    if (is_empty(server->pids))
        return true;
    const char *const parameters[] = {scan->roles, server->pids};
    if (pg_server_query(pg_server, sql, parameters, 2, NULL, 0, error))
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "backends that no proxy owns are still running or starting: %.200s",
                         server->pids);
    return false;
}

/* The server does not record which session prepared a transaction. The scan rolls one back only if its owner is one of
 * the roles and has no session, and otherwise waits. */
static bool roll_back_prepared(const struct scan *scan, const struct scanned_server *server,
                               struct pg_server *pg_server, struct lapse_error *error)
{
    static const char find[] =
        "select p.owner from pg_prepared_xacts p join pg_roles r on r.rolname ="
        " any($1::text[]) and pg_has_role(r.oid, p.owner, 'member') where p.database = current_database()"
        " and p.prepared <= to_timestamp($2::float8) limit 1";
    static const char find_idle_time[] =
        "select extract(epoch from statement_timestamp()) where $2::text = any($1::text[])"
        " and not exists (" CLAIMS_WATCHDOGS " and application_name <> $3)"
        " and not exists (select from pg_stat_activity where usename = $2::text and datname = current_database())";
    char owner[LIMIT_DATABASE_NAME + 1], idle_at[32];
    const char *const listed[] = {scan->roles, server->cleared_at};
    const char *const owned[] = {scan->roles, owner, scan->watchdog};
    if (!pg_server_query(pg_server, find, listed, 2, owner, sizeof owner, error))
        return false;
    if (owner[0] == '\0')
        return true;
    if (pg_server_query(pg_server, find_idle_time, owned, 3, idle_at, sizeof idle_at, error) &&
        (idle_at[0] == '\0' || leftovers_roll_back_role(&scan->database, pg_server, owner, "0", idle_at, error)))
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "another proxy may have left a prepared transaction of %s", owner);
    return false;
}

static bool check_passwords(const struct scan *scan, struct scanned_server *server, struct pg_server *pg_server,
                            struct lapse_error *error)
{
    static const char sql[] = "select rolname from pg_roles where rolname = any($1::text[]) and rolcanlogin"
                              " and (rolvaliduntil < now()) is not true limit 1";
    const char *const parameters[] = {scan->roles};
    char role[LIMIT_DATABASE_NAME + 1];
    if (!pg_server_query(pg_server, sql, parameters, 1, role, sizeof role, error))
        return false;
    server->accepts_passwords = role[0] != '\0';
    if (server->accepts_passwords)
        (void)lapse_fail(error, LAPSE_UNAVAILABLE,
                         "the role %s accepts passwords: ALTER ROLE %s VALID UNTIL '1970-01-01'", role, role);
    return true;
}

static bool clear_server(const struct scan *scan, struct scanned_server *server, struct pg_server *pg_server,
                         struct lapse_error *error)
{
    /* A backend can prepare transactions until it has exited. */
    if (server->phase == SCAN_TERMINATING &&
        (!terminate_backends(scan, server, pg_server, error) ||
         !pg_server_query(pg_server, "select extract(epoch from clock_timestamp())", NULL, 0, server->cleared_at,
                          sizeof server->cleared_at, error)))
        return false;
    server->phase = SCAN_ROLLING_BACK;
    return roll_back_prepared(scan, server, pg_server, error);
}

static bool step_server(const struct scan *scan, struct scanned_server *server, struct pg_server *pg_server,
                        struct lapse_error *error)
{
    if (!pg_server_query(pg_server, pg_server_identity, NULL, 0, pg_server->identity, sizeof pg_server->identity,
                         error))
        return false;
    /* Check for passwords before listing the backends, because a user can log in for as long as a role accepts
     * passwords. Process IDs and counters are valid only on the server that reported them. */
    if (server->phase == SCAN_LISTING || strcmp(server->identity, pg_server->identity) != 0) {
        server->phase = SCAN_LISTING;
        return check_passwords(scan, server, pg_server, error) && list_backends(scan, server, pg_server, error);
    }
    const bool is_clean = clear_server(scan, server, pg_server, error);
    if (!server->accepts_passwords) {
        server->phase = is_clean ? SCAN_DONE : server->phase;
        return is_clean;
    }
    if (!check_passwords(scan, server, pg_server, error) || server->accepts_passwords)
        return false;
    server->phase = SCAN_LISTING;
    return true;
}

static bool visit_server(const struct scan *scan, struct scanned_server *server, struct lapse_error *error)
{
    struct pg_server pg_server = {.n = 0};
    if (scan->n_servers > 1)
        (void)snprintf(pg_server.at, sizeof pg_server.at, "%.*s", (int)sizeof pg_server.at - 1, server->address);
    const struct server_login login = {
        .role = scan->database.control, .application = "lapse proxy: scan", .at = pg_server.at};
    const bool has_advanced = lapse_is_ok(server_connect(&scan->database, &login, &pg_server.connection, error)) &&
                              step_server(scan, server, &pg_server, error);
    PQfinish(pg_server.connection);
    return has_advanced;
}

static void run_step(struct worker_job *job)
{
    struct scan *scan = CONTAINER_OF(job, struct scan, job);
    struct lapse_error error = {.message = ""};
    bool is_done = true, has_failed = false;
    for (struct scanned_server *server = scan->servers; server < scan->servers + scan->n_servers; server++) {
        has_failed |= server->phase != SCAN_DONE && !visit_server(scan, server, &error);
        is_done = is_done && server->phase == SCAN_DONE;
    }
    const bool has_error = has_failed && error.message[0] != '\0';
    if (has_error && strcmp(error.message, scan->logged.message) != 0)
        log_warn("the scan for sessions and transactions left by other proxies is incomplete; retrying",
                 LOG_STR("database", scan->database.name), LOG_STR("error", error.message));
    if (has_error || is_done)
        scan->logged = error;
    if (is_done) {
        scan->verified_us = scan->started_us;
        scan->started_us = 0;
    }
    scan->retry_us = has_failed ? clock_boot_us() + RETRY_MS * 1000 : 0;
    scan->is_working = false;
}

/* ---- On the loop */

struct scan *scan_new(const struct proxy_config *config, uint32_t database, const char *watchdog)
{
    struct scan *scan = mem_calloc(1, sizeof *scan);
    char address[AGENT_PATH_SIZE];
    scan->registered = &config->databases[database];
    scan->index = database;
    scan->watchdog = watchdog;
    scan->state_directory = config->point.state_directory;
    scan->job.run = run_step;
    for (const char *rest = scan->registered->server; next_address(scan->registered, &rest, address);) {
        ARRAY_GROW(scan->servers, scan->n_servers, scan->capacity);
        scan->servers[scan->n_servers] = (struct scanned_server){.phase = SCAN_LISTING};
        memcpy(scan->servers[scan->n_servers++].address, address, sizeof address);
    }
    return scan;
}

void scan_add_locations(struct scan *scan, struct server_locations *locations)
{
    const struct proxy_database *database = scan->registered;
    char name[2 * AGENT_PATH_SIZE];
    for (struct scanned_server *server = scan->servers; server < scan->servers + scan->n_servers; server++) {
        server->is_local = proxy_database_is_local(database) || server_host_is_local(server->address);
        const struct local_server local = describe_local_server(scan, database, server->address);
        if (server->is_local)
            local_server_choose_host(&local, connect_and_query_facts, &(struct facts_query){database, server->address},
                                     &server->host);
        (void)snprintf(name, sizeof name, "postgresql:%s/%s", server->address, database->database);
        for (uint32_t i = 0; i < database->n_roles; i++)
            server_locations_add(locations, database->resource, name, server->is_local ? &server->host : NULL, "login",
                                 database->roles[i].name);
    }
}

void scan_free(struct scan *scan)
{
    if (scan == NULL)
        return;
    for (uint32_t i = 0; i < scan->n_servers; i++)
        free(scan->servers[i].pids);
    free(scan->servers);
    free(scan);
}

/* The scan covers the registered roles, including any that a reload has removed. */
static void start_scan(struct scan *scan)
{
    scan->roles[0] = '\0';
    for (uint32_t i = 0; i < scan->registered->n_roles; i++)
        CHECK(server_add_name(scan->roles, sizeof scan->roles, slice_str(scan->registered->roles[i].name)));
    for (uint32_t i = 0; i < scan->n_servers; i++)
        scan->servers[i].phase = SCAN_LISTING;
    scan->started_us = clock_boot_us();
}

void scan_step(struct scan *scan, const struct session_host *host, int64_t since_us)
{
    const struct upstream *upstream = &host->upstreams[scan->index];
    const char *trouble;
    /* A ready watchdog has verified that the address leads to a server, and not to a pooler. */
    if (scan->is_working || clock_boot_us() < scan->retry_us || !watchdog_is_ready(upstream->watchdog, &trouble))
        return;
    scan->database = host->settings->config.databases[scan->index];
    if (scan->started_us == 0 || scan->started_us < since_us)
        start_scan(scan);
    scan->is_working = true;
    if (!worker_pool_submit(upstream->logins, &scan->job))
        scan->is_working = false;
}

int64_t scan_verified_us(const struct scan *scan)
{
    return scan->verified_us;
}
