/* See gateway.h.
 *
 *   serving --SIGTERM--> draining --no call waits--> stopping --the core is empty--> the back end closes --> uv_stop
 *      '--SIGINT, or the guard is fenced-----------------^
 */
#include "client/integrations/mcp/gateway.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/check.h"
#include "base/descriptors.h"
#include "base/log_queue.h"
#include "base/minmax.h"
#include "client/integrations/mcp/advisory.h"
#include "client/integrations/mcp/http_listener.h"
#include "client/integrations/mcp/http_upstream.h"
#include "client/integrations/mcp/limits.h"
#include "client/integrations/mcp/relay.h"
#include "client/integrations/mcp/stdio_front.h"
#include "client/integrations/mcp/stdio_server.h"
#include "client/lib/guard/guard_thread.h"
#include "client/point/location.h"
#include "client/point/private_directory.h"

/* The guard reports a call as failed if its termination is not confirmed within this time, or within two thirds of
 * the lease if that is shorter. The cluster does not renew the lease while it waits for the report. */
#define SESSION_END_MS (LIMIT_MCP_STOP_MS + 1500)
/* Maximum wait for the guard to become ready. An MCP client sends its first message immediately, and times out after a
 * minute. */
#define READY_MS 20000
/* After this many attempts, a scan logs the server processes that it is waiting for. Their supervisors normally exit
 * earlier. */
#define SCAN_WARNING_ATTEMPT 5

struct gateway {
    struct enforcement_point point;
    const struct mcp_source *source;
    struct mcp_config *config;
    struct mcp_access *access;
    _Atomic(struct mcp_core *) core; /* Atomic because the metrics thread starts before the core is created. */
    /* One of the two back ends and one of the two front ends are set. */
    struct http_upstream *http_upstream;
    struct stdio_server *stdio_server;
    struct http_listener *http_listener;
    struct stdio_front *stdio_front;
    struct mcp_agent agent;         /* The AI agent on standard input. */
    struct advisory_probe *probe;   /* Set for a server with a URL. */
    const char *advisory;           /* The result of `probe`: how an AI agent can bypass the gateway, or NULL. */
    struct server_records records;  /* Records of the servers that the gateway starts. */
    struct call_record call_record; /* Used for a server with a URL or behind a relay. */
    char location[POINT_LOCATION_SIZE];
    struct server_user user; /* The operating system user of the servers that the gateway starts. */
    _Atomic(bool) is_scan_requested;
    uint32_t scan_attempts;
    enum { SERVING, DRAINING, STOPPING } phase;
};

static struct gateway *gateway_of(void *point)
{
    return CONTAINER_OF(point, struct gateway, point);
}

/* Returns true if calls run outside the gateway's process tree, so that only a result shows that a call has stopped. */
static bool is_server_remote(const struct gateway *gateway)
{
    return gateway->source->command == NULL || gateway->config->is_relayed;
}

/* --- On other threads --------------------------------------------------------------------------------------------- */

static void on_terminate_session(void *point, struct lapse_guard_session *session,
                                 const struct lapse_guard_termination *ending)
{
    mcp_core_on_end_session(gateway_of(point)->core, session, ending);
}

static void on_scan(void *point)
{
    gateway_of(point)->is_scan_requested = true;
}

static void write_metrics(void *point, struct exposition *page)
{
    struct mcp_core *core = gateway_of(point)->core;
    if (core != NULL)
        mcp_core_write_metrics(core, page);
}

/* --- Stopping ----------------------------------------------------------------------------------------------------- */

static void on_server_closed(void *arg)
{
    struct gateway *gateway = arg;
    uv_stop(&gateway->point.loop);
}

static void on_core_stopped(void *arg)
{
    struct gateway *gateway = arg;
    struct stdio_server *stdio_server = gateway->stdio_server;
    gateway->stdio_server = NULL;
    if (stdio_server != NULL)
        stdio_server_close(stdio_server, on_server_closed, gateway);
    else
        http_upstream_close(gateway->http_upstream, on_server_closed, gateway);
}

static void stop_gateway(void *arg)
{
    struct gateway *gateway = arg;
    if (gateway->phase == STOPPING)
        return;
    gateway->phase = STOPPING;
    mcp_core_stop(gateway->core, on_core_stopped, gateway);
    http_listener_close(gateway->http_listener);
    stdio_front_close(gateway->stdio_front);
    gateway->http_listener = NULL;
    gateway->stdio_front = NULL;
}

/* --- Callbacks of the point --------------------------------------------------------------------------------------- */

static void on_stop(struct enforcement_point *point, int signal)
{
    struct gateway *gateway = gateway_of(point);
    uint32_t waiting = gateway->phase == SERVING && signal == SIGTERM ? http_listener_drain(gateway->http_listener) : 0;
    log_info(waiting > 0 ? "rejecting new calls; exiting after the last call finishes" : "stopping",
             LOG_U64("calls", waiting));
    if (waiting > 0)
        gateway->phase = DRAINING;
    else
        stop_gateway(gateway);
}

static void continue_scan(struct gateway *gateway)
{
    const char *directory = gateway->config->point.state_directory;
    if (!gateway->is_scan_requested)
        return;
    const bool is_verbose = ++gateway->scan_attempts == SCAN_WARNING_ATTEMPT;
    const bool is_verified = (gateway->source->command == NULL || server_records_scan(&gateway->records, is_verbose)) &&
                             (!is_server_remote(gateway) || call_records_scan(&gateway->call_record, is_verbose));
    /* Another gateway may have discarded the location, and then removed records that it could not verify. */
    if (!is_verified || !point_directory_has_location(directory, gateway->location))
        return;
    gateway->is_scan_requested = false;
    gateway->scan_attempts = 0;
    lapse_guard_scan_complete(gateway->point.guard);
}

static void on_tick(struct enforcement_point *point)
{
    struct gateway *gateway = gateway_of(point);
    if (point->is_fenced || (gateway->phase == DRAINING && http_listener_drain(gateway->http_listener) == 0))
        stop_gateway(gateway);
    continue_scan(gateway);
    mcp_core_tick(gateway->core);
    http_listener_tick(gateway->http_listener);
    if (gateway->stdio_server != NULL)
        stdio_server_tick(gateway->stdio_server);
    if (gateway->http_upstream != NULL && gateway->phase == SERVING) {
        advisory_probe_tick(gateway->probe);
        http_upstream_tick(gateway->http_upstream);
    }
}

static void find_problems(struct enforcement_point *point, struct point_problems *problems)
{
    const struct gateway *gateway = gateway_of(point);
    if (gateway->http_upstream != NULL)
        http_upstream_add_problems(gateway->http_upstream, problems);
    else if (gateway->stdio_server != NULL)
        stdio_server_add_problems(gateway->stdio_server, problems);
}

static lapse_result reload_config(struct enforcement_point *point, struct buf *changed, struct buf *held,
                                  struct lapse_error *error)
{
    struct gateway *gateway = gateway_of(point);
    struct mcp_config *fresh = mem_calloc(1, sizeof *fresh), *config = gateway->config;
    lapse_result result = mcp_config_load(gateway->source, fresh, error);
    if (lapse_is_ok(result))
        result = point_config_check(&fresh->point, error);
    if (lapse_is_ok(result) && gateway->http_upstream != NULL)
        result = http_upstream_read_secret(gateway->http_upstream, fresh, error);
    if (lapse_is_ok(result)) {
        mcp_config_apply_live(config, fresh, changed, held);
        mcp_access_configure(gateway->access, &config->access);
        log_setup(config->point.log_level, config->point.log_format, STDERR_FILENO);
    }
    free(fresh);
    return result;
}

static void on_renewed(struct enforcement_point *point)
{
    mcp_access_renewed(gateway_of(point)->access);
    http_listener_renewed(gateway_of(point)->http_listener, point->identity);
}

/* --- Startup ------------------------------------------------------------------------------------------------------ */

/* Appends the first free instance number to the point's ID, because each MCP client starts its own gateway from the
 * same settings. The number is reserved with an abstract socket, which the kernel releases when the process exits. */
static lapse_result reserve_instance_number(struct point_config *config, struct lapse_error *error)
{
    const size_t id_len = strnlen(config->id, sizeof config->id - sizeof "-256"),
                 path_len = strlen(config->state_directory);
    const int holder = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    for (unsigned number = 1; number <= LIMIT_MCP_SERVERS; number++) {
        struct sockaddr_un name = {.sun_family = AF_UNIX};
        (void)snprintf(config->id + id_len, sizeof config->id - id_len, "-%u", number);
        (void)snprintf(name.sun_path + 1, sizeof name.sun_path - 1, "lapse-mcp/%s", config->id);
        if (bind(holder, (const struct sockaddr *)&name, sizeof name) != 0)
            continue;
        if (path_len > 0) {
            (void)private_directory_create(config->state_directory);
            (void)snprintf(config->state_directory + path_len, sizeof config->state_directory - path_len, "/%u",
                           number);
        }
        return lapse_ok();
    }
    return lapse_fail(
        error, LAPSE_RESOURCE_EXHAUSTED,
        "%u gateways are already running with this point.id, which is the limit; stop some, or choose another point.id",
        LIMIT_MCP_SERVERS);
}

static bool detect_relay(const struct mcp_config *config, char *const *command)
{
    const char *relay = config->relay == MCP_RELAY_AUTO ? relay_find(command) : NULL;
    if (relay != NULL)
        log_warn("the MCP server's command is a relay, so the gateway cannot verify that a running call has stopped",
                 LOG_STR("relay", relay));
    return relay != NULL || config->relay == MCP_RELAY_YES;
}

static lapse_result start_point(struct gateway *gateway, bool accept_new_history, struct lapse_error *error)
{
    const bool has_url = gateway->source->command == NULL;
    gateway->config->is_relayed = !has_url && detect_relay(gateway->config, gateway->source->command);
    const bool is_remote = is_server_remote(gateway);
    lapse_result result = lapse_ok();
    gateway->config->uid = gateway->user.ids.uid;
    if (gateway->config->listen[0] == '\0')
        result = stdio_front_agent(gateway->config, &gateway->agent, error);
    if (gateway->config->listen[0] == '\0' && lapse_is_ok(result))
        result = reserve_instance_number(&gateway->config->point, error);
    /* A later gateway can scan only the records in the state directory. */
    const char *directory = gateway->config->point.state_directory;
    const bool can_scan = directory[0] != '\0';
    if (can_scan && is_remote && lapse_is_ok(result))
        result = call_record_open(&gateway->call_record, directory, error);
    if (can_scan && lapse_is_ok(result))
        result = point_directory_location(directory,
                                          has_url     ? "mcp-url"
                                          : is_remote ? "mcp-relay"
                                                      : "mcp",
                                          gateway->location, error);
    if (!lapse_is_ok(result))
        return result;
    server_records_init(&gateway->records, has_url ? "" : directory);
    const char *advisory = has_url ? advisory_of_settings(gateway->config) : gateway->agent.advisory;
    if (advisory != NULL)
        log_warn("AI agents can bypass this gateway", LOG_STR("reason", advisory));
    if (!has_url && !gateway->user.is_separate)
        log_warn("the MCP server runs as the gateway's user, and can read the gateway's key; set server.user",
                 LOG_U64("uid", gateway->user.ids.uid));
    char below[LIMIT_RESOURCE + 1];
    (void)snprintf(below, sizeof below, "mcp/%s/*", gateway->config->name);
    const struct point_options options = {
        .config = &gateway->config->point,
        .accept_new_history = accept_new_history,
        .serves_tls = strncmp(gateway->config->listen, "https:", 6) == 0,
        .is_confined = !is_remote,
        .supervised_unit = is_remote ? LAPSE_UNIT_TOOL_CALL : LAPSE_UNIT_PROCESS_TREE,
        .guard = {.scope = (const char *const[]){below},
                  .n_scope = 1,
                  .termination = is_remote ? LAPSE_TERMINATION_CANCEL_ONLY : LAPSE_TERMINATION_WHILE_RUNNING,
                  .locations = &(struct lapse_guard_location){below, gateway->location},
                  .n_locations = can_scan,
                  .advisory = advisory,
                  .terminate_timeout_ms = min_u32(SESSION_END_MS, gateway->config->point.lease_ms / 3 * 2)},
        .callbacks = {.guard = {.on_terminate_session = on_terminate_session, .on_scan = can_scan ? on_scan : NULL},
                      .reload = reload_config,
                      .renewed = on_renewed,
                      .stop = on_stop,
                      .tick = on_tick,
                      .tick_ms = 500,
                      .find_problems = find_problems,
                      .metrics = write_metrics}};
    return point_begin(&gateway->point, &options, error);
}

static lapse_result serve_agents(struct gateway *gateway, struct lapse_error *error)
{
    const struct mcp_config *config = gateway->config;
    lapse_result result = mcp_access_new(&gateway->point, config->name, &config->access, &gateway->access, error);
    const bool has_url = gateway->source->command == NULL;
    if (lapse_is_ok(result) && has_url)
        result = http_upstream_new(&gateway->point.loop, config, &gateway->http_upstream, error);
    if (!lapse_is_ok(result))
        return result;
    if (has_url)
        gateway->probe = advisory_probe_new(&gateway->point.loop, config, &gateway->advisory);
    else
        gateway->stdio_server =
            stdio_server_new(&gateway->point, config, gateway->source->command, &gateway->user, &gateway->records);
    gateway->core = mcp_core_new(
        &(struct mcp_core_options){.point = &gateway->point,
                                   .access = gateway->access,
                                   .server_ops = has_url ? &http_upstream_ops : &stdio_server_ops,
                                   .server = has_url ? (void *)gateway->http_upstream : gateway->stdio_server,
                                   .advisory = &gateway->advisory,
                                   .call_record = &gateway->call_record,
                                   .is_relayed = config->is_relayed,
                                   .report_ms = min_u32(LIMIT_MCP_REPORT_MS, config->point.lease_ms / 3),
                                   .calls_per_agent = config->calls_max,
                                   .sessions_per_agent = config->sessions_max});
    if (config->listen[0] != '\0') {
        result = http_listener_open(&gateway->point.loop, config, gateway->core, gateway->access,
                                    &gateway->http_listener, error);
    } else {
        result = stdio_front_open(&gateway->point.loop, gateway->core, &gateway->agent, stop_gateway, gateway,
                                  &gateway->stdio_front, error);
        if (lapse_is_ok(result)) {
            guard_register(gateway->point.guard);
            result = lapse_guard_wait_ready(gateway->point.guard, READY_MS, error);
        }
    }
    if (lapse_is_ok(result))
        return point_serve(&gateway->point, error);
    stop_gateway(gateway);
    (void)uv_run(&gateway->point.loop, UV_RUN_DEFAULT);
    return result;
}

lapse_result mcp_gateway_run(const struct mcp_source *source, struct mcp_config *config, bool accept_new_history,
                             struct lapse_error *error)
{
    struct gateway gateway = {.source = source, .config = config};
    log_setup(config->point.log_level, config->point.log_format, STDERR_FILENO);
    lapse_result result = server_user_find(config->user, &gateway.user, error);
    log_queue_start();
    CHECK(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    (void)umask(0007);
    if (source->command != NULL) /* The server may run as the same user, and must not modify the gateway's memory. */
        (void)prctl(PR_SET_DUMPABLE, 0);
    /* A call uses two connections, and the usual soft limit is 1024. */
    (void)descriptors_raise_limit(UINT64_MAX);
    if (lapse_is_ok(result))
        result = start_point(&gateway, accept_new_history, error);
    if (!lapse_is_ok(result)) {
        call_record_close(&gateway.call_record);
        server_user_free(&gateway.user);
        return result;
    }
    result = serve_agents(&gateway, error);
    mcp_access_close(gateway.access);
    point_end(&gateway.point);
    call_record_close(&gateway.call_record);
    http_upstream_free(gateway.http_upstream);
    advisory_probe_free(gateway.probe);
    mcp_core_free(gateway.core);
    mcp_access_free(gateway.access);
    server_user_free(&gateway.user);
    return result;
}
