/* See gateway.h.
 *
 *   serving --SIGTERM--> draining --no call waits--> stopping --the core is empty--> the server's side ends --> uv_stop
 *      '--SIGINT, or another process has the point's id--^ */
#include "client/mcp/gateway.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "client/mcp/http_front.h"
#include "client/mcp/http_server.h"

/* The guard reports a call as failed when its verdict takes longer than this. */
#define SESSION_END_MS (LIMIT_MCP_STOP_MS + 1500)

struct gateway {
    struct point point;
    const struct mcp_source *source;
    struct mcp_config *config;
    struct mcp_access *access;
    _Atomic(struct mcp_core *) core; /* the thread for metrics runs before it is made */
    struct http_server *http_server;
    struct http_front *http_front;
    enum { SERVING, DRAINING, STOPPING } phase;
};

static struct gateway *gateway_of(void *point)
{
    return CONTAINER_OF(point, struct gateway, point);
}

/* ---- On other threads */

static void on_end_session(void *point, struct lapse_guard_session *session, const struct lapse_guard_ending *ending)
{
    mcp_core_on_end_session(gateway_of(point)->core, session, ending);
}

static void write_metrics(void *point, struct exposition *page)
{
    struct mcp_core *core = gateway_of(point)->core;
    if (core != NULL)
        mcp_core_write_metrics(core, page);
}

/* ---- Stopping */

static void on_server_closed(void *arg)
{
    struct gateway *gateway = arg;
    uv_stop(&gateway->point.loop);
}

static void on_core_stopped(void *arg)
{
    struct gateway *gateway = arg;
    http_server_close(gateway->http_server, on_server_closed, gateway);
}

static void stop(struct gateway *gateway)
{
    if (gateway->phase == STOPPING)
        return;
    gateway->phase = STOPPING;
    mcp_core_stop(gateway->core, on_core_stopped, gateway);
    http_front_close(gateway->http_front);
    gateway->http_front = NULL;
}

/* ---- What the point calls back */

static void on_stop(struct point *point, int signal)
{
    struct gateway *gateway = gateway_of(point);
    uint32_t waiting = gateway->phase == SERVING && signal == SIGTERM ? http_front_drain(gateway->http_front) : 0;
    log_info(waiting > 0 ? "no new calls; ends when the last one has finished" : "stopping", LOG_U64("calls", waiting));
    if (waiting > 0)
        gateway->phase = DRAINING;
    else
        stop(gateway);
}

static void on_tick(struct point *point)
{
    struct gateway *gateway = gateway_of(point);
    if (point->put_out || (gateway->phase == DRAINING && http_front_drain(gateway->http_front) == 0))
        stop(gateway);
    mcp_core_tick(gateway->core);
    http_front_tick(gateway->http_front);
}

static lapse_result reload(struct point *point, struct buf *changed, struct buf *held, struct lapse_error *error)
{
    struct gateway *gateway = gateway_of(point);
    struct mcp_config *fresh = mem_calloc(1, sizeof *fresh), *config = gateway->config;
    lapse_result result = mcp_config_load(gateway->source, fresh, error);
    if (lapse_is_ok(result))
        result = point_config_check(&fresh->point, error);
    if (lapse_is_ok(result) && gateway->http_server != NULL)
        result = http_server_read_secret(gateway->http_server, fresh, error);
    if (lapse_is_ok(result)) {
        mcp_config_take_live(config, fresh, changed, held);
        mcp_access_configure(gateway->access, &config->access);
        log_setup(config->point.log_level, config->point.log_format, STDERR_FILENO);
    }
    free(fresh);
    return result;
}

static void on_renewed(struct point *point)
{
    mcp_access_renewed(gateway_of(point)->access);
    http_front_renewed(gateway_of(point)->http_front);
}

/* ---- From beginning to end */

static lapse_result begin(struct gateway *gateway, bool accept_new_history, struct lapse_error *error)
{
    char below[LIMIT_RESOURCE + 1];
    (void)snprintf(below, sizeof below, "mcp/%s/*", gateway->config->name);
    const struct point_options options = {.config = &gateway->config->point,
                                          .accept_new_history = accept_new_history,
                                          .guard = {.scope = (const char *const[]){below},
                                                    .n_scope = 1,
                                                    .ends = LAPSE_POINT_ENDS_ASKS,
                                                    .calls = true,
                                                    .session_end_ms = SESSION_END_MS},
                                          .callbacks = {.guard = {.on_end_session = on_end_session},
                                                        .reload = reload,
                                                        .renewed = on_renewed,
                                                        .stop = on_stop,
                                                        .tick = on_tick,
                                                        .tick_ms = 500,
                                                        .metrics = write_metrics}};
    return point_begin(&gateway->point, &options, error);
}

static lapse_result serve(struct gateway *gateway, struct lapse_error *error)
{
    const struct mcp_config *config = gateway->config;
    lapse_result result = mcp_access_new(&gateway->point, config->name, &config->access, &gateway->access, error);
    if (lapse_is_ok(result))
        result = http_server_new(&gateway->point.loop, config, &gateway->http_server, error);
    if (!lapse_is_ok(result))
        return result;
    gateway->core = mcp_core_new(&(struct mcp_core_options){.point = &gateway->point,
                                                            .access = gateway->access,
                                                            .server_ops = &http_server_ops,
                                                            .server = gateway->http_server,
                                                            .calls_per_agent = config->calls_max,
                                                            .sessions_per_agent = config->sessions_max});
    result = http_front_open(&gateway->point.loop, config, gateway->core, gateway->access, &gateway->http_front, error);
    if (lapse_is_ok(result))
        return point_serve(&gateway->point, error);
    stop(gateway);
    (void)uv_run(&gateway->point.loop, UV_RUN_DEFAULT);
    return result;
}

lapse_result mcp_gateway_run(const struct mcp_source *source, struct mcp_config *config, bool accept_new_history,
                             struct lapse_error *error)
{
    struct gateway gateway = {.source = source, .config = config};
    struct rlimit files;
    log_setup(config->point.log_level, config->point.log_format, STDERR_FILENO);
    CHECK(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    (void)umask(0007);
    /* A call takes two connections, and the usual soft limit is 1024. */
    CHECK(getrlimit(RLIMIT_NOFILE, &files) == 0);
    (void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
    lapse_result result = begin(&gateway, accept_new_history, error);
    if (!lapse_is_ok(result))
        return result;
    result = serve(&gateway, error);
    mcp_access_close(gateway.access);
    point_end(&gateway.point);
    http_server_free(gateway.http_server);
    mcp_core_free(gateway.core);
    mcp_access_free(gateway.access);
    return result;
}
