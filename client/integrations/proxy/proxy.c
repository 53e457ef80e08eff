#include "client/integrations/proxy/proxy.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log_queue.h"
#include "base/random.h"
#include "client/integrations/proxy/catalog.h"
#include "client/limits.h"
#include "client/integrations/proxy/limits.h"
#include "client/integrations/proxy/scan.h"
#include "client/integrations/proxy/session.h"
#include "client/integrations/proxy/shared_role.h"
#include "client/point/file_owner.h"
#include "client/point/limits.h"
#include "client/point/private_directory.h"
#include "net/host_port.h"
#include "net/tls/tls_proxy_protocol.h"

/* Time that the server has to terminate a session after a revocation, before the session becomes an exposure. */
#define SESSION_END_MS 2000u

/* Time that a client has to read the final message. */
#define FINAL_MESSAGE_MS 3000u

/* Time that a stopping proxy gives the watchdogs to terminate or abandon sessions that have no connection but may still
 * be running on the server. */
#define LOST_DRAIN_MS 1000

/* Number of workers for a database's scan, its saved record, its probe and its check. */
#define BACKGROUND_WORKERS 4u

struct proxy {
    struct enforcement_point point;
    struct catalog_sender catalog;
    const char *file;
    const struct proxy_config *registered; /* The configuration at startup. */
    struct session_host host;
    struct statement_logs *statement_logs;
    struct tls_listener *listener; /* NULL after the proxy has stopped listening. */
    struct proxy_protocol proxy_protocol;
    uv_prepare_t before_poll;
    uv_poll_t watchdogs[LIMIT_PROXY_DATABASES];
    uint32_t n_watchdogs;
    struct scanner *scanners[LIMIT_PROXY_DATABASES];
    _Atomic(int64_t) scan_requested_us; /* when the guard requested the pending scan; 0: none is pending */
    int64_t drain_until_ms;             /* Sessions whose termination is not verified delay the exit until this time. */
    bool has_checked, watchdog_died;
};

static const struct proxy_config *config_of(const struct proxy *proxy)
{
    return &proxy->host.settings->config;
}

/* --- Callbacks on the guard's thread ------------------------------------------------------------------------------ */

static void on_move_session(void *point, struct lapse_guard_session *session, const char *grant)
{
    const struct proxy *proxy = CONTAINER_OF(point, struct proxy, point);
    if (lapse_guard_session_data(session) != NULL)
        session_on_move(session, grant);
    else
        for (uint32_t i = 0; i < LIMIT_PROXY_DATABASES && proxy->host.upstreams[i].open_roles != NULL; i++)
            open_roles_on_move(proxy->host.upstreams[i].open_roles, session, grant);
}

static void on_terminate_session(void *point, struct lapse_guard_session *session,
                                 const struct lapse_guard_termination *ending)
{
    const struct proxy *proxy = CONTAINER_OF(point, struct proxy, point);
    if (lapse_guard_session_data(session) != NULL)
        session_on_end(session, ending);
    else
        for (uint32_t i = 0; i < LIMIT_PROXY_DATABASES && proxy->host.upstreams[i].open_roles != NULL; i++)
            open_roles_on_end(proxy->host.upstreams[i].open_roles, session);
}

static void on_scan(void *point)
{
    CONTAINER_OF(point, struct proxy, point)->scan_requested_us = clock_boot_us();
}

/* --- Databases ---------------------------------------------------------------------------------------------------- */

/* Runs the scans that the guard has requested, or that are needed because a role has accepted passwords
 * (open_roles.h). */
static void step_scans(struct proxy *proxy)
{
    const int64_t requested_us = proxy->scan_requested_us;
    bool is_complete = requested_us != 0;
    for (uint32_t i = 0; i < proxy->n_watchdogs; i++) {
        struct open_roles *open_roles = proxy->host.upstreams[i].open_roles;
        struct proxy_scan *scan = proxy->host.upstreams[i].scan;
        open_roles_release(open_roles, scan_verified_us(scan));
        if (scan_locations_verified_us(scan) < requested_us || open_roles_need_scan(open_roles))
            scan_step(scan, &proxy->host, requested_us);
        is_complete = is_complete && scan_locations_verified_us(scan) >= requested_us;
    }
    if (!is_complete)
        return;
    proxy->scan_requested_us = 0;
    log_info("finished checking for access left by earlier processes");
    lapse_guard_scan_complete(proxy->point.guard);
}

static void start_check(const struct proxy *proxy)
{
    struct login_probe *probes[LIMIT_PROXY_DATABASES];
    for (uint32_t i = 0; i < LIMIT_PROXY_DATABASES; i++)
        probes[i] = proxy->host.upstreams[i].login_probe;
    proxy_check_async(config_of(proxy), probes, proxy->host.upstreams[0].workers);
}

/* Checks the servers' settings once, when each watchdog has reached its server. */
static void check_when_ready(struct proxy *proxy)
{
    const char *problem;
    bool all = !proxy->has_checked;
    for (uint32_t i = 0; i < proxy->n_watchdogs && all; i++)
        all = watchdog_is_ready(proxy->host.upstreams[i].watchdog, &problem);
    if (!all)
        return;
    proxy->has_checked = true;
    start_check(proxy);
}

/* Removes what sessions have left on the roles if they ended while no proxy ran, or while the server was down. */
static void clean_up_roles(const struct proxy_database *database)
{
    for (uint32_t i = 0; i < database->n_roles; i++)
        shared_role_request_cleanup(database, database->roles[i].name);
}

static void on_watchdog(uv_poll_t *poll, int status, int events)
{
    struct proxy *proxy = poll->data;
    const char *problem;
    bool changed = false;
    uint32_t i = (uint32_t)(poll - proxy->watchdogs);
    struct watchdog *watchdog = proxy->host.upstreams[i].watchdog;
    (void)events;
    if (status < 0 || !watchdog_read_reports(watchdog, session_on_watchdog_report, &changed)) {
        proxy->watchdog_died = true;
        (void)uv_poll_stop(poll);
        return;
    }
    check_when_ready(proxy);
    if (!changed)
        return;
    if (watchdog_is_ready(watchdog, &problem)) {
        clean_up_roles(&config_of(proxy)->databases[i]);
        log_info("ready to terminate sessions on the database server",
                 LOG_STR("database", config_of(proxy)->databases[i].name), LOG_STR("unmanaged_standbys", problem));
    } else {
        log_warn("cannot terminate sessions on the database server; rejecting new connections",
                 LOG_STR("database", config_of(proxy)->databases[i].name), LOG_STR("error", problem));
    }
}

/* Sends the watchdogs all orders of this loop iteration at once. A stopping proxy does not wait for a dead watchdog,
 * which can no longer confirm terminations. */
static void before_poll(uv_prepare_t *prepare)
{
    struct proxy *proxy = prepare->data;
    session_scheduler_begin_iteration(&proxy->host.scheduler);
    for (uint32_t i = 0; i < proxy->n_watchdogs; i++)
        watchdog_flush(proxy->host.upstreams[i].watchdog);
    if (!proxy->host.draining)
        return;
    if (!session_host_is_drained(&proxy->host))
        proxy->drain_until_ms = 0;
    else if (proxy->drain_until_ms == 0)
        proxy->drain_until_ms = clock_boot_ms() + LOST_DRAIN_MS;
    if (proxy->host.n_sessions == 0 || proxy->watchdog_died ||
        (proxy->drain_until_ms != 0 && clock_boot_ms() >= proxy->drain_until_ms))
        uv_stop(prepare->loop);
}

/* --- The port ----------------------------------------------------------------------------------------------------- */

static bool is_load_balancer(void *proxy, const char *host)
{
    return network_list_contains(&config_of(proxy)->load_balancers, host);
}

static void log_proxy_protocol_violation(void *proxy, const char *host, const char *reason)
{
    (void)proxy;
    log_warn("rejected a connection that violates the PROXY protocol", LOG_STR("peer", host), LOG_STR("error", reason));
}

static lapse_result listen_for_clients(struct proxy *proxy, struct lapse_error *error)
{
    const struct proxy_config *config = config_of(proxy);
    char host[AGENT_PATH_SIZE];
    const struct host_port_parts parts = host_port_split(slice_str(config->listen));
    /* This setting has always ignored text after the port's digits. */
    const uint16_t port = (uint16_t)atoi((const char *)parts.written_port.data);
    /* A client may stop reading for a day, for example in a pager. A termination does not wait for the client to
     * read. */
    const struct tls_options options = {.alpn = "postgresql",
                                        .stall_timeout_ms = 24 * 3600 * 1000,
                                        .drain_timeout_ms = FINAL_MESSAGE_MS,
                                        .pending_max = LIMIT_PENDING_CONNECTIONS,
                                        .opening = session_open_in_clear,
                                        .foreign_clients = true,
                                        .accepts_tls12 = true};
    (void)snprintf(host, sizeof host, "%.*s", (int)parts.host.len, (const char *)parts.host.data);
    const struct tls_files files = point_config_files(&config->point);
    struct tls_identity *identity = NULL;
    lapse_result result = tls_identity_load(&files, &identity, error);
    if (lapse_is_ok(result))
        result = tls_listen(&proxy->point.loop, host, port, TLS_PORT_ALONE, identity, &options, session_accept,
                            &proxy->host, &proxy->listener, error);
    tls_identity_unref(identity);
    if (!lapse_is_ok(result))
        return result;
    proxy->proxy_protocol = (struct proxy_protocol){
        .is_load_balancer = is_load_balancer, .on_rejected = log_proxy_protocol_violation, .arg = proxy};
    tls_listener_set_proxy_protocol(proxy->listener, &proxy->proxy_protocol);
    log_info("listening for clients", LOG_STR("host", host), LOG_U64("port", tls_listener_port(proxy->listener)));
    return result;
}

static void on_renewed(struct enforcement_point *point)
{
    struct proxy *proxy = CONTAINER_OF(point, struct proxy, point);
    if (proxy->listener != NULL)
        tls_listener_set_identity(proxy->listener, point->identity);
    proxy->host.identity_number++;
}

static void stop_listening(struct proxy *proxy)
{
    proxy->host.draining = true;
    if (proxy->listener != NULL)
        tls_listener_close(proxy->listener, NULL, NULL);
    proxy->listener = NULL;
}

/* --- Callbacks of the point --------------------------------------------------------------------------------------- */

/* Also reopens the statement logs, for log rotation. Open sessions keep the settings that they started with. */
static lapse_result reload_config(struct enforcement_point *point, struct buf *changed, struct buf *held,
                                  struct lapse_error *error)
{
    struct proxy *proxy = CONTAINER_OF(point, struct proxy, point);
    struct proxy_settings *old = proxy->host.settings, *fresh;
    struct proxy_config *loaded = mem_calloc(1, sizeof *loaded);
    catalog_sender_reset(&proxy->catalog);
    lapse_result result = proxy_config_load(proxy->file, loaded, error);
    if (lapse_is_ok(result))
        result = point_config_check(&loaded->point, error);
    if (lapse_is_ok(result)) {
        proxy->host.settings = fresh = mem_calloc(1, sizeof *fresh);
        *fresh = (struct proxy_settings){.config = old->config, .refs = 1};
        proxy_config_apply_live(&fresh->config, proxy->registered, loaded, changed, held);
        proxy_settings_unref(old);
        log_setup(fresh->config.point.log_level, fresh->config.point.log_format, STDERR_FILENO);
        start_check(proxy);
        for (uint32_t i = 0; i < fresh->config.n_databases; i++)
            scanner_update(proxy->scanners[i],
                           (struct standing_target){&fresh->config.databases[i], &fresh->config.point});
    }
    statement_logs_reload(proxy->statement_logs, config_of(proxy));
    free(loaded);
    return result;
}

static void on_stop(struct enforcement_point *point, int signal)
{
    struct proxy *proxy = CONTAINER_OF(point, struct proxy, point);
    log_info(signal == SIGTERM ? "rejecting new sessions; exiting after the last session closes" : "stopping",
             LOG_U64("sessions", proxy->host.n_sessions));
    stop_listening(proxy);
    if (signal == SIGINT)
        session_end_all(&proxy->host, "the proxy is restarting; please reconnect");
}

static void on_tick(struct enforcement_point *point)
{
    struct proxy *proxy = CONTAINER_OF(point, struct proxy, point);
    struct lapse_guard_status status;
    catalog_sender_tick(&proxy->catalog, point, config_of(proxy));
    lapse_guard_get_status(point->guard, &status);
    for (uint32_t i = 0; i < proxy->n_watchdogs; i++) {
        session_host_renew_watchdog(&proxy->host, proxy->host.upstreams[i].watchdog);
        session_host_confirm(&proxy->host, &proxy->host.upstreams[i]);
        login_probe_tick(proxy->host.upstreams[i].login_probe, &config_of(proxy)->databases[i],
                         proxy->host.upstreams[i].workers);
    }
    session_host_tick(&proxy->host);
    statement_logs_tick(proxy->statement_logs);
    if (status.state == LAPSE_GUARD_DECIDING && !proxy->host.draining)
        step_scans(proxy);
    if (point->is_fenced)
        stop_listening(proxy);
    if (proxy->watchdog_died && !proxy->host.draining) {
        stop_listening(proxy);
        session_end_all(&proxy->host, "the proxy is restarting; please reconnect");
    }
}

/* Checks the conditions under which session_login.c rejects the sessions of all users. A proxy that has reached its
 * limit of connections stays ready, because a load balancer would otherwise overload the other proxies. */
static void find_problems(struct enforcement_point *point, struct point_problems *problems)
{
    const struct proxy *proxy = CONTAINER_OF(point, struct proxy, point);
    for (uint32_t i = 0; i < proxy->n_watchdogs; i++) {
        const struct proxy_upstream *upstream = &proxy->host.upstreams[i];
        enum point_service service = POINT_SERVES_NOTHING;
        struct statement_refusal refusal;
        const char *problem;
        if (upstream->log != NULL && !statement_log_is_available(upstream->log, &refusal))
            problem = refusal.reason;
        else if (watchdog_is_ready(upstream->watchdog, &problem))
            service = login_probe_get_result(upstream->login_probe, &problem);
        point_problems_add(problems, config_of(proxy)->databases[i].name, service, problem);
    }
}

static void write_metrics(void *point, struct exposition *page)
{
    const struct proxy *proxy = CONTAINER_OF(point, struct proxy, point);
    scanners_write_metrics(proxy->scanners, proxy->registered->n_databases, page);
    statement_logs_write_metrics(proxy->statement_logs, page);
}

/* --- Startup and shutdown ----------------------------------------------------------------------------------------- */

static lapse_result start_point(struct proxy *proxy, const struct proxy_config *config, bool accept_new_history,
                                struct lapse_error *error)
{
    uint32_t most_ms = config->point.lease_ms * 5 / 6;
    const char *scope[LIMIT_PROXY_DATABASES];
    struct server_locations locations = {0};
    /* point_begin reports a failure to create the directory. */
    if (config->point.state_directory[0] != '\0' && private_directory_create(config->point.state_directory))
        proxy->host.backend_file = backend_file_open(config->point.state_directory);
    for (uint32_t i = 0; i < config->n_databases; i++)
        proxy->host.upstreams[i].scan = scan_new(config, i, proxy->host.backend_file);
    for (uint32_t i = 0; i < config->n_databases; i++) {
        scope[i] = config->databases[i].resource;
        scan_add_locations(proxy->host.upstreams[i].scan, &locations);
    }
    server_locations_fit(&locations);
    const struct point_options options = {
        .config = &config->point,
        .accept_new_history = accept_new_history,
        .serves_tls = true,
        .supervised_unit = LAPSE_UNIT_DATABASE_BACKEND,
        .guard = {.scope = scope,
                  .n_scope = config->n_databases,
                  .address = config->address[0] == '\0' ? NULL : config->address,
                  .locations = locations.items,
                  .n_locations = locations.n,
                  /* The mode is not ALWAYS, because a statement continues on the server while the proxy and its
                   * watchdogs are paused. */
                  .termination = LAPSE_TERMINATION_WHILE_RUNNING,
                  .terminate_timeout_ms = SESSION_END_MS < most_ms ? SESSION_END_MS : most_ms},
        .callbacks = {.guard = {.on_terminate_session = on_terminate_session,
                                .on_move_session = on_move_session,
                                .on_warn_session = session_on_warn,
                                .on_scan = on_scan},
                      .reload = reload_config,
                      .renewed = on_renewed,
                      .stop = on_stop,
                      .tick = on_tick,
                      .tick_ms = 100,
                      .find_problems = find_problems,
                      .metrics = write_metrics}};
    lapse_result result = point_begin(&proxy->point, &options, error);
    server_locations_free(&locations);
    return result;
}

static lapse_result serve_clients(struct proxy *proxy, struct lapse_error *error)
{
    session_host_init(&proxy->host, &proxy->point);
    CHECK(uv_prepare_init(&proxy->point.loop, &proxy->before_poll) == 0);
    CHECK(uv_prepare_start(&proxy->before_poll, before_poll) == 0);
    proxy->before_poll.data = proxy;
    for (; proxy->n_watchdogs < config_of(proxy)->n_databases; proxy->n_watchdogs++) {
        uv_poll_t *poll = &proxy->watchdogs[proxy->n_watchdogs];
        CHECK(uv_poll_init(&proxy->point.loop, poll, watchdog_fd(proxy->host.upstreams[proxy->n_watchdogs].watchdog)) ==
              0);
        CHECK(uv_poll_start(poll, UV_READABLE, on_watchdog) == 0);
        poll->data = proxy;
    }
    lapse_result result = listen_for_clients(proxy, error);
    if (lapse_is_ok(result))
        result = point_serve(&proxy->point, error);
    if (!session_host_is_drained(&proxy->host)) {
        /* Exit as in a crash. All connections close at once, and the next start terminates what is left on the
         * server. */
        log_error("the watchdog process that terminates database sessions has exited; restart the proxy");
        log_queue_flush();
        _exit(EXIT_FAILURE);
    }
    stop_listening(proxy);
    for (uint32_t i = 0; i < proxy->n_watchdogs; i++)
        uv_close((uv_handle_t *)&proxy->watchdogs[i], NULL);
    uv_close((uv_handle_t *)&proxy->before_poll, NULL);
    session_host_close(&proxy->host);
    catalog_sender_close(&proxy->catalog);
    point_end(&proxy->point);
    session_host_free(&proxy->host);
    if (proxy->watchdog_died)
        return lapse_fail(error, LAPSE_INTERNAL,
                          "the watchdog process that terminates database sessions has exited; restart the proxy");
    return result;
}

lapse_result proxy_run(const char *file, const struct proxy_config *config, bool accept_new_history,
                       struct lapse_error *error)
{
    struct proxy *proxy = mem_calloc(1, sizeof *proxy);
    struct proxy_upstream *upstreams = proxy->host.upstreams;
    log_setup(config->point.log_level, config->point.log_format, STDERR_FILENO);
    CHECK(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    (void)umask(0027);
    proxy->file = file;
    proxy->registered = config;
    proxy->host.settings = mem_calloc(1, sizeof *proxy->host.settings);
    *proxy->host.settings = (struct proxy_settings){.config = *config, .refs = 1};
    uint8_t id[8];
    char application[sizeof WATCHDOG_APPLICATION + 2 * sizeof id] = WATCHDOG_APPLICATION;
    random_bytes(id, sizeof id);
    slice_to_hex(slice_of(id, sizeof id), application + strlen(WATCHDOG_APPLICATION));
    lapse_result result = file_owner_adopt(config->point.state_directory, error);
    /* Fork the watchdogs before any thread starts. */
    for (uint32_t i = 0; i < config->n_databases && lapse_is_ok(result); i++)
        result = watchdog_start(&config->databases[i], application, &upstreams[i].watchdog, error);
    log_queue_start();
    if (lapse_is_ok(result))
        result = statement_logs_open(config, &proxy->statement_logs, error);
    for (uint32_t i = 0; i < config->n_databases && lapse_is_ok(result); i++) {
        upstreams[i].registered = &config->databases[i];
        upstreams[i].workers = worker_pool_new(BACKGROUND_WORKERS, LIMIT_AGENT_WAITING);
        upstreams[i].login_probe = login_probe_new();
        upstreams[i].open_roles = open_roles_new();
        upstreams[i].log = statement_logs_get(proxy->statement_logs, i);
    }
    for (uint32_t i = 0; i < config->n_databases && lapse_is_ok(result); i++)
        proxy->scanners[i] = scanner_start((struct standing_target){&config->databases[i], &config->point});
    if (lapse_is_ok(result))
        result = start_point(proxy, config, accept_new_history, error);
    if (lapse_is_ok(result))
        result = serve_clients(proxy, error);
    shared_role_stop();
    for (uint32_t i = 0; i < config->n_databases; i++) {
        watchdog_stop(upstreams[i].watchdog);
        for (uint32_t j = 0; j < LIMIT_DATABASE_ROLES; j++) {
            worker_pool_end(upstreams[i].logins[j]);
            worker_pool_free(upstreams[i].logins[j]);
        }
        worker_pool_end(upstreams[i].workers);
        worker_pool_free(upstreams[i].workers);
        login_probe_free(upstreams[i].login_probe);
        scan_free(upstreams[i].scan);
        open_roles_free(upstreams[i].open_roles);
    }
    statement_logs_close(proxy->statement_logs);
    backend_file_close(proxy->host.backend_file);
    scanners_stop(proxy->scanners, config->n_databases);
    proxy_settings_unref(proxy->host.settings);
    free(proxy);
    return result;
}
