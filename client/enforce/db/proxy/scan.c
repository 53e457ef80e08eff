#include "client/enforce/db/proxy/scan.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "client/enforce/db/postgres/pg_elsewhere.h"
#include "client/enforce/db/proxy/leftovers.h"

#define RETRY_MS 1000
/* Size of an array of process IDs. PostgreSQL has fewer than 2^18 backends, and Linux has IDs of at most 7 digits. */
#define PIDS_SIZE (8u << 18)

/* A condition that is true unless another proxy's watchdog is connected. The parameter is this proxy's watchdog
 * name. */
#define IS_ALONE(parameter)                                                                                            \
    "not exists (select from pg_stat_activity w where w.usename = current_user and w.datname = current_database()"     \
    " and starts_with(w.application_name, '" WATCHDOG_APPLICATION "') and w.application_name <> " parameter ")"

enum scan_phase { SCAN_LISTING, SCAN_TERMINATING, SCAN_DONE };

struct scanned_server {
    char address[AGENT_PATH_SIZE];
    enum scan_phase phase;
    char *pids;             /* the roles' backends at the time of the listing, as an array */
    char listed_at[32];     /* The time of the listing, in seconds by the server's clock. */
    bool accepts_passwords; /* One of the roles accepted passwords at the last check. */
};

struct scan {
    const struct proxy_database *registered;
    uint32_t index;
    const char *watchdog;
    int64_t started_us; /* 0: no scan is running */
    _Atomic(int64_t) verified_us;
    struct worker_job job;
    _Atomic(bool) is_working; /* the worker owns `started_us` and the members below */
    struct proxy_database database;
    char roles[SERVER_NAMES_SIZE(LIMIT_DATABASE_ROLES)];
    struct buf own_pids;
    struct scanned_server *servers;
    uint32_t n_servers, capacity;
    int64_t worked_us, retry_us;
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

void scan_add_locations(const struct proxy_database *database, struct server_locations *locations)
{
    char address[AGENT_PATH_SIZE], server[2 * AGENT_PATH_SIZE];
    for (const char *rest = database->server; next_address(database, &rest, address);) {
        const bool is_local = proxy_database_is_local(database) || server_host_is_local(address);
        (void)snprintf(server, sizeof server, "postgresql:%s/%s", address, database->database);
        for (uint32_t i = 0; i < database->n_roles; i++)
            server_locations_add(locations, database->resource, server, is_local, "login", database->roles[i].name);
    }
}

/* ---- On the worker. Each function returns false, and sets `error`, if the step must be retried. */

static bool list_backends(const struct scan *scan, struct scanned_server *server, struct pg_server *pg_server,
                          struct lapse_error *error)
{
    static const char sql[] = "select '{' || coalesce(string_agg(pid::text, ','), '') || '}' from pg_stat_activity"
                              " where usename = any($1::text[]) and datname = current_database()";
    const char *const parameters[] = {scan->roles};
    server->pids = mem_realloc(server->pids, PIDS_SIZE);
    if (!pg_server_query(pg_server, sql, parameters, 1, server->pids, PIDS_SIZE, error) ||
        !pg_server_query(pg_server, "select extract(epoch from clock_timestamp())", NULL, 0, server->listed_at,
                         sizeof server->listed_at, error))
        return false;
    server->pids = mem_realloc(server->pids, strlen(server->pids) + 1);
    server->phase = SCAN_TERMINATING;
    return true;
}

static bool terminate_backends(const struct scan *scan, struct scanned_server *server, struct pg_server *pg_server,
                               struct lapse_error *error)
{
    static const char sql[] = "select string_agg(pid::text, ', '), count(case when " IS_ALONE(
        "$4") " then pg_terminate_backend(pid) end)"
              " from pg_stat_activity where usename = any($1::text[]) and pid = any($2::int[]) and pid <> "
              "all($3::int[])";
    const char *const parameters[] = {scan->roles, server->pids, (const char *)scan->own_pids.data, scan->watchdog};
    char running[100];
    if (!pg_server_query(pg_server, sql, parameters, 4, running, sizeof running, error))
        return false;
    if (running[0] == '\0')
        return true;
    /* The backends that are still running can prepare further transactions. */
    (void)snprintf(server->listed_at, sizeof server->listed_at, "infinity");
    (void)lapse_fail(error, LAPSE_UNAVAILABLE, "backends of another proxy are still running: %s", running);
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
        "select extract(epoch from statement_timestamp()) where $2::text = any($1::text[]) and " IS_ALONE(
            "$3") " and not exists (select from pg_stat_activity where usename = $2::text and datname = "
                  "current_database())";
    char owner[LIMIT_DATABASE_NAME + 1], idle_at[32];
    const char *const listed[] = {scan->roles, server->listed_at};
    const char *const owned[] = {scan->roles, owner, scan->watchdog};
    if (!pg_server_query(pg_server, find, listed, 2, owner, sizeof owner, error))
        return false;
    if (owner[0] == '\0')
        return true;
    if (pg_server_query(pg_server, find_idle_time, owned, 3, idle_at, sizeof idle_at, error) &&
        (idle_at[0] == '\0' || (pg_server_query(pg_server, pg_server_identity, NULL, 0, pg_server->identity,
                                                sizeof pg_server->identity, error) &&
                                leftovers_roll_back_role(&scan->database, pg_server, owner, "0", idle_at, error))))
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

static bool step_server(const struct scan *scan, struct scanned_server *server, struct pg_server *pg_server,
                        struct lapse_error *error)
{
    /* Check for passwords before listing the backends, because a user can log in for as long as a role accepts
     * passwords. */
    if (server->phase == SCAN_LISTING)
        return check_passwords(scan, server, pg_server, error) && list_backends(scan, server, pg_server, error);
    const bool is_clean =
        terminate_backends(scan, server, pg_server, error) && roll_back_prepared(scan, server, pg_server, error);
    if (!server->accepts_passwords) {
        server->phase = is_clean ? SCAN_DONE : SCAN_TERMINATING;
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
    if (has_failed && strcmp(error.message, scan->logged.message) != 0)
        log_warn("the scan for sessions and transactions left by other proxies is incomplete; retrying",
                 LOG_STR("database", scan->database.name), LOG_STR("error", error.message));
    if (has_failed || is_done)
        scan->logged = error;
    if (is_done) {
        scan->verified_us = scan->started_us;
        scan->started_us = 0;
    }
    scan->worked_us = clock_boot_us();
    scan->retry_us = has_failed ? scan->worked_us + RETRY_MS * 1000 : 0;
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
    scan->job.run = run_step;
    buf_init(&scan->own_pids, PIDS_SIZE);
    for (const char *rest = scan->registered->server; next_address(scan->registered, &rest, address);) {
        ARRAY_GROW(scan->servers, scan->n_servers, scan->capacity);
        scan->servers[scan->n_servers] = (struct scanned_server){.phase = SCAN_LISTING};
        memcpy(scan->servers[scan->n_servers++].address, address, sizeof address);
    }
    return scan;
}

void scan_free(struct scan *scan)
{
    if (scan == NULL)
        return;
    for (uint32_t i = 0; i < scan->n_servers; i++)
        free(scan->servers[i].pids);
    free(scan->servers);
    buf_free(&scan->own_pids);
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
    /* The listing may contain the backend of a login that was in progress. */
    buf_clear(&scan->own_pids);
    if (!session_host_list_backends(host, upstream, scan->worked_us, &scan->own_pids))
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
