#include "client/integrations/provisioner/provisioner.h"

#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log_queue.h"
#include "base/minmax.h"
#include "base/thread.h"
#include "client/integrations/common/catalog.h"
#include "client/limits.h"
#include "client/point/file_owner.h"
#include "client/point/point.h"
#include "client/point/private_directory.h"
#include "client/integrations/provisioner/database.h"
#include "client/integrations/provisioner/followers.h"
#include "client/integrations/provisioner/origin.h"
#include "client/integrations/provisioner/servers.h"

#define END_MS_MAX 1500u /* Maximum time for a termination before it is reported as failed. */
/* Upper limit for the guard's termination timeout. It exceeds END_MS_MAX, because the report of a failure may have to
 * wait for a running statement. */
#define REPORT_MS_MAX 10000u

struct provisioner {
    struct enforcement_point point;
    struct catalog_sender catalog;
    const char *file;
    struct provisioner_config *config;
    struct active_grants grants;
    struct server_record_list *records; /* One for each database. */
    _Atomic(bool) has_databases;        /* `databases` is initialized, so the guard's callbacks may access it. */
    struct database *databases[LIMIT_PROVISIONER_DATABASES];
    _Atomic(bool) wants_scan;     /* on_scan was called, and the databases have not received the request yet */
    _Atomic(uint32_t) n_scanning; /* Number of databases whose scan is not complete. */
    struct scanner *scanners[LIMIT_PROVISIONER_DATABASES]; /* NULL for a database of kind exec. */
};

/* --- Callbacks on the guard's thread ------------------------------------------------------------------------------ */

static void notify_databases(struct provisioner *provisioner)
{
    for (uint32_t i = 0; provisioner->has_databases && i < provisioner->config->n_databases; i++)
        database_notify(provisioner->databases[i]);
}

/* The guard can request a scan before the databases exist. */
static void start_scan_if_wanted(struct provisioner *provisioner)
{
    if (!provisioner->has_databases || !atomic_exchange(&provisioner->wants_scan, false))
        return;
    provisioner->n_scanning = provisioner->config->n_databases;
    for (uint32_t i = 0; i < provisioner->config->n_databases; i++)
        database_scan(provisioner->databases[i]);
}

static void on_scan(void *point)
{
    struct provisioner *provisioner = CONTAINER_OF(point, struct provisioner, point);
    provisioner->wants_scan = true;
    start_scan_if_wanted(provisioner);
}

static void on_state(void *point, enum lapse_guard_state state, const char *message)
{
    (void)state, (void)message;
    notify_databases(CONTAINER_OF(point, struct provisioner, point));
}

static void on_grant(void *point, const struct lapse_grant *grant)
{
    struct provisioner *provisioner = CONTAINER_OF(point, struct provisioner, point);
    active_grants_update(&provisioner->grants, grant);
    notify_databases(provisioner);
}

static void on_grant_removed(void *point, const char *grant)
{
    active_grants_remove(&CONTAINER_OF(point, struct provisioner, point)->grants, grant);
}

/* --- Callbacks of the point --------------------------------------------------------------------------------------- */

static lapse_result reload_config(struct enforcement_point *point, struct buf *changed, struct buf *held,
                                  struct lapse_error *error)
{
    struct provisioner *provisioner = CONTAINER_OF(point, struct provisioner, point);
    struct provisioner_config *fresh = mem_calloc(1, sizeof *fresh);
    catalog_sender_reset(&provisioner->catalog);
    lapse_result result = provisioner_config_load(provisioner->file, fresh, error);
    if (lapse_is_ok(result))
        result = point_config_check(&fresh->point, error);
    if (lapse_is_ok(result)) {
        provisioner_config_apply_live(provisioner->config, fresh, changed, held);
        log_setup(fresh->point.log_level, fresh->point.log_format, STDERR_FILENO);
        for (uint32_t i = 0; i < provisioner->config->n_databases; i++)
            scanner_update(provisioner->scanners[i], provisioner_standing_target(provisioner->config, i));
    }
    free(fresh);
    return result;
}

static void on_stop(struct enforcement_point *point, int signal)
{
    (void)signal;
    log_info("stopping; granted database roles remain in place");
    uv_stop(&point->loop);
}

/* If the point is locked, no other process will take over its roles, so the provisioner exits only after it has removed
 * them. */
static void add_catalog(struct enforcement_point *point, struct point_catalog *served)
{
    const struct provisioner_config *config = CONTAINER_OF(point, struct provisioner, point)->config;
    for (uint32_t i = 0; i < config->n_databases; i++)
        point_catalog_add(served, config->databases[i].resource, config->databases[i].roles,
                          config->databases[i].n_roles);
}

static void on_tick(struct enforcement_point *point)
{
    struct provisioner *provisioner = CONTAINER_OF(point, struct provisioner, point);
    struct lapse_guard_status status;
    catalog_sender_tick(&provisioner->catalog, point, add_catalog);
    if (!point->is_fenced)
        return;
    lapse_guard_get_status(point->guard, &status);
    for (uint32_t i = 0; status.is_locked && i < provisioner->config->n_databases; i++)
        if (!database_is_cleared(provisioner->databases[i]))
            return;
    uv_stop(&point->loop);
}

static void find_problems(struct enforcement_point *point, struct point_problems *problems)
{
    const struct provisioner *provisioner = CONTAINER_OF(point, struct provisioner, point);
    for (uint32_t i = 0; i < provisioner->config->n_databases; i++)
        database_add_problems(provisioner->databases[i], problems);
}

static void write_metrics(void *point, struct exposition *page)
{
    scanners_write_metrics(CONTAINER_OF(point, struct provisioner, point)->scanners, LIMIT_PROVISIONER_DATABASES, page);
}

/* --- Startup and shutdown ----------------------------------------------------------------------------------------- */

struct identification {
    pthread_t thread;
    struct provisioner *provisioner;
    uint32_t database;
};

static void *identify_servers(void *arg)
{
    const struct identification *task = arg;
    const struct provisioner_config *config = task->provisioner->config;
    servers_choose_labels(&config->databases[task->database], config->point.state_directory,
                          &task->provisioner->records[task->database]);
    return NULL;
}

/* Uses a thread for each database, so that their timeouts do not add up. */
static void identify_all_servers(struct provisioner *provisioner)
{
    struct identification tasks[LIMIT_PROVISIONER_DATABASES];
    const uint32_t n = provisioner->config->n_databases;
    provisioner->records = mem_calloc(n, sizeof *provisioner->records);
    for (uint32_t i = 0; i < n; i++) {
        tasks[i] = (struct identification){.provisioner = provisioner, .database = i};
        CHECK(thread_start(&tasks[i].thread, identify_servers, &tasks[i]) == 0);
    }
    for (uint32_t i = 0; i < n; i++)
        CHECK(pthread_join(tasks[i].thread, NULL) == 0);
}

static lapse_result start_point(struct provisioner *provisioner, bool accept_new_history, struct lapse_error *error)
{
    const struct provisioner_config *config = provisioner->config;
    const char *scope[LIMIT_PROVISIONER_DATABASES];
    struct server_locations locations = {0};
    identify_all_servers(provisioner);
    for (uint32_t i = 0; i < config->n_databases; i++) {
        scope[i] = config->databases[i].resource;
        servers_add_locations(&config->databases[i], &provisioner->records[i], &locations);
    }
    server_locations_fit(&locations);
    const struct point_options options = {
        .config = &config->point,
        .accept_new_history = accept_new_history,
        .supervised_unit = LAPSE_UNIT_DATABASE_ACCOUNT,
        .lists_each_session = true, /* A scan reads the account and the role from each exposure (origin.c). */
        .adopts_sessions = true,
        .guard = {.scope = scope,
                  .n_scope = config->n_databases,
                  .locations = locations.items,
                  .n_locations = locations.n,
                  .termination = LAPSE_TERMINATION_WHILE_RUNNING,
                  /* Users log in directly at the server, which the provisioner polls only periodically, so some uses of
                   * a grant are missed. */
                  .incomplete_usage = true,
                  /* Keep the timeout below the lease, because after one lease the cluster records a failure without the
                   * provisioner's reason. */
                  .terminate_timeout_ms = (uint32_t)min_i64(config->point.lease_ms * 5 / 6, REPORT_MS_MAX)},
        .callbacks = {.guard = {.on_state = on_state,
                                .on_terminate_session = database_on_end_session,
                                .on_move_session = database_on_move_session,
                                .on_grant = on_grant,
                                .on_grant_removed = on_grant_removed,
                                .on_scan = on_scan},
                      .reload = reload_config,
                      .stop = on_stop,
                      .tick = on_tick,
                      .tick_ms = 500,
                      .find_problems = find_problems,
                      .metrics = write_metrics}};
    lapse_result result = point_begin(&provisioner->point, &options, error);
    server_locations_free(&locations);
    return result;
}

/* Runs on a database's thread. */
static void on_scanned(void *arg)
{
    struct provisioner *provisioner = arg;
    if (atomic_fetch_sub(&provisioner->n_scanning, 1) != 1)
        return;
    log_info("finished checking for access left by earlier processes");
    lapse_guard_scan_complete(provisioner->point.guard);
}

lapse_result provisioner_run(const char *file, struct provisioner_config *config, bool accept_new_history,
                             struct lapse_error *error)
{
    struct provisioner provisioner = {.file = file, .config = config};
    int state_lock; /* The process holds it until it exits. A provisioner may have no listener that excludes others. */
    lapse_result result = file_owner_adopt(config->point.state_directory, error);
    if (lapse_is_ok(result) && config->point.state_directory[0] != '\0')
        result = private_directory_lock(config->point.state_directory, "provisioner", &state_lock, error);
    if (!lapse_is_ok(result))
        return result;
    log_setup(config->point.log_level, config->point.log_format, STDERR_FILENO);
    log_queue_start();
    CHECK(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    (void)umask(0077);
    active_grants_init(&provisioner.grants);
    for (uint32_t i = 0; i < config->n_databases; i++)
        if (config->databases[i].kind != PROVISIONER_EXEC)
            provisioner.scanners[i] = scanner_start(provisioner_standing_target(config, i));
    result = start_point(&provisioner, accept_new_history, error);
    if (lapse_is_ok(result)) {
        for (uint32_t i = 0; i < config->n_databases; i++) {
            const struct database_options options = {.config = &config->databases[i],
                                                     .point = &config->point,
                                                     .records = &provisioner.records[i],
                                                     .guard = provisioner.point.guard,
                                                     .grants = &provisioner.grants,
                                                     .end_ms =
                                                         (uint32_t)min_i64(config->point.lease_ms / 2, END_MS_MAX),
                                                     .lease_ms = config->point.lease_ms,
                                                     .on_scanned = on_scanned,
                                                     .arg = &provisioner};
            provisioner.databases[i] = database_start(&options);
        }
        provisioner.has_databases = true;
        start_scan_if_wanted(&provisioner);
        notify_databases(&provisioner);
        result = point_serve(&provisioner.point, error);
        for (uint32_t i = 0; i < config->n_databases; i++)
            database_stop(provisioner.databases[i]);
        catalog_sender_close(&provisioner.catalog);
        point_end(&provisioner.point);
        for (uint32_t i = 0; i < config->n_databases; i++)
            database_free(provisioner.databases[i]);
    }
    scanners_stop(provisioner.scanners, config->n_databases);
    active_grants_free(&provisioner.grants);
    free(provisioner.records);
    return result;
}

/* --- lapse provisioner --check ------------------------------------------------------------------------------------ */

struct checking {
    struct origin origin;
    bool is_cluster_unavailable; /* The cluster did not respond. */
    const struct provisioner_database *database;
    const char *follower; /* The name of the replica that is being checked, or NULL for the first server. */
    provisioner_fault_cb each;
    void *arg;
    uint32_t n;
};

static void on_fault(void *arg, const char *fault)
{
    struct checking *checking = arg;
    char named[LAPSE_ERROR_MESSAGE_SIZE + LIMIT_PROVISIONER_NAME + 16];
    (void)snprintf(named, sizeof named, "server.%s: %s", checking->follower == NULL ? "" : checking->follower, fault);
    checking->each(checking->arg, checking->database->name, checking->follower == NULL ? fault : named);
    checking->n++;
}

/* Reports roles that were given outside Lapse. They remain, and no revocation removes them. */
static void on_access(void *arg, const struct server_access *found)
{
    struct checking *checking = arg;
    char fault[2 * LIMIT_PROVISIONER_NAME + 160];
    struct lapse_error error;
    bool is_a_grant = false;
    lapse_result result = lapse_ok();
    if (!found->is_ours && !checking->is_cluster_unavailable)
        result = origin_is_a_grant(&checking->origin, checking->database, found, &is_a_grant, &error);
    checking->is_cluster_unavailable = checking->is_cluster_unavailable || !lapse_is_ok(result);
    if (found->is_ours || is_a_grant)
        return;
    (void)snprintf(fault, sizeof fault, "%s has the role %s, which %s; it remains until you revoke it manually",
                   found->account, found->role,
                   checking->is_cluster_unavailable
                       ? "may come from a grant (the cluster is unavailable, so this cannot be verified)"
                       : "does not come from a Lapse grant");
    on_fault(arg, fault);
}

/* A list such as ", app, dev1", truncated if it is too long. */
struct names {
    const struct provisioner_database *database;
    char text[512];
};

static void append_name(void *arg, const char *name)
{
    struct names *names = arg;
    if (!provisioner_names_account(names->database, name) &&
        !cstr_append(names->text, sizeof names->text, ", %s", name))
        memcpy(names->text + sizeof names->text - 4, "...", 4);
}

/* Lists the accounts to which the provisioner would refuse a role. Every server with an application has some of these
 * accounts, so they are not a fault. */
static lapse_result report_excluded_accounts(struct checking *checking, struct server *server,
                                             struct lapse_error *error)
{
    const struct server_kind *kind = server_kind_of(checking->database);
    struct names names = {.database = checking->database};
    char message[sizeof names.text + LIMIT_PROVISIONER_NAME + 256];
    if (kind->others == NULL || *checking->database->people != '\0')
        return lapse_ok();
    lapse_result result = kind->others(server, append_name, &names, error);
    if (!lapse_is_ok(result) || names.text[0] == '\0')
        return result;
    (void)snprintf(
        message, sizeof message,
        "grants are ignored for these accounts, which have other privileges and may belong to applications: %s. For a "
        "personal account, add account.NAME = user:NAME to [database %s], or see people-role in lapse-provisioner(5)",
        names.text + 2, checking->database->name);
    checking->each(checking->arg, checking->database->name, message);
    return result;
}

/* Reports a limit of the setup. It is not a fault, so it does not change the exit code. */
static void on_warning(void *arg, const char *warning)
{
    const struct checking *checking = arg;
    char message[LAPSE_ERROR_MESSAGE_SIZE + 32];
    (void)snprintf(message, sizeof message, "warning: %s", warning);
    checking->each(checking->arg, checking->database->name, message);
}

/* Checks server `i` of the database, and identifies it. Returns false if that failed. */
static bool check_server(struct checking *checking, struct servers *servers, uint32_t i)
{
    struct lapse_error error;
    const struct server_kind *kind = servers->kind;
    struct server *server = servers->all[i].server;
    checking->follower = i == 0 ? NULL : servers->all[i].name;
    lapse_result result = kind->check(server, on_fault, checking, &error);
    if (lapse_is_ok(result) && i == 0)
        result = kind->list(server, on_access, checking, &error);
    if (lapse_is_ok(result) && i == 0)
        result = report_excluded_accounts(checking, server, &error);
    if (lapse_is_ok(result) && i == 0 && kind->owners != NULL)
        result = kind->owners(server, on_warning, checking, &error);
    if (lapse_is_ok(result) && kind->identify != NULL)
        result = kind->identify(server, &servers->all[i].identity, &error);
    if (!lapse_is_ok(result))
        on_fault(checking, error.message);
    checking->follower = NULL;
    return lapse_is_ok(result);
}

static void check_servers(struct checking *checking)
{
    struct servers servers;
    struct lapse_error error;
    bool is_reachable[SERVERS_MAX] = {false}, is_certain;
    servers_open(&servers, checking->database, NULL);
    for (uint32_t i = 0; i < servers.n; i++)
        is_reachable[i] = check_server(checking, &servers, i);
    if (!lapse_is_ok(followers_find_unmanaged(&servers, is_reachable, on_fault, checking, &is_certain, &error)))
        on_fault(checking, error.message);
    servers_close(&servers);
}

uint32_t provisioner_check(const struct provisioner_config *config, provisioner_fault_cb each, void *arg)
{
    struct checking checking = {.each = each, .arg = arg, .origin = {.point = &config->point}};
    for (uint32_t i = 0; i < config->n_databases; i++) {
        const struct provisioner_database *database = checking.database = &config->databases[i];
        check_servers(&checking);
        if (database->kind != PROVISIONER_EXEC)
            standing_check(provisioner_standing_target(config, i), each, arg);
    }
    origin_close(&checking.origin);
    return checking.n;
}
