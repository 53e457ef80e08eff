/* Prepares the process, runs a node with a validated configuration, and returns the exit code.
 *
 *   harden -> signals -> node_start -> READY=1 -> node_wait -> node_free
 */
#include "net/host_port.h"
#include "node/lapsed.h"
#include "node/limits.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/descriptors.h"
#include "base/limits.h"
#include "base/log_queue.h"
#include "base/notify.h"
#include "net/resolver.h"
#include "node/lapsed_signals.h"

/* Raises the file descriptor limit to what the connections need. If that fails, lowers the connection limit, because
 * clients must not be able to exhaust the descriptors for the log and the peers. */
static void raise_descriptors(struct config *config)
{
    /* Descriptors in addition to the client connections: unauthenticated connections on the peer and client ports,
     * HTTP, peers, log segments, and the loops themselves. */
    rlim_t spare = (rlim_t)(2 + config->edge_threads) * LIMIT_PENDING_CONNECTIONS + LIMIT_HTTP_CONNECTIONS +
                   LIMIT_LOGIN_CONNECTIONS + LIMIT_LOGIN_VISITS + 192;
    if (config->scim.host[0] != '\0')
        spare += LIMIT_SCIM_CONNECTIONS + LIMIT_SCIM_CLIENTS * LIMIT_SCIM_REQUESTS;
    rlim_t wanted = config->connections_max + spare;
    const rlim_t limit = descriptors_raise_limit(wanted);
    if (limit >= wanted)
        return;
    rlim_t left = limit > 2 * spare ? limit - spare : limit / 2;
    if (left < config->connections_max)
        config->connections_max = left > 0 ? (uint32_t)left : 1;
    log_warn("fewer file descriptors are available than limits.connections-max requires, so the connection limit was "
             "reduced: raise LimitNOFILE",
             LOG_U64("descriptors", limit), LOG_U64("needed", wanted), LOG_U64("connections", config->connections_max));
}

/* Waits until the node stops. An error of `serving` takes precedence over any resulting error of the node. */
static lapse_result serve_until_stopped(const struct lapsed_service *service, struct node *node,
                                        struct lapse_error *error)
{
    struct lapse_error end;
    lapse_result result = lapse_ok();
    struct node_ports ports;
    char status[128];
    node_ports(node, &ports);
    log_info("serving", LOG_U64("node", service->config->node_id), LOG_STR("client_host", service->config->client.host),
             LOG_U64("client_port", ports.client), LOG_STR("peer_host", service->config->peer.host),
             LOG_U64("peer_port", ports.peer), LOG_U64("http_port", ports.http), LOG_U64("login_port", ports.login),
             LOG_U64("scim_port", ports.scim));
    if (service->config->http.host[0] != '\0' && !host_is_loopback(service->config->http.host))
        log_warn("metrics and health checks are served without encryption on a non-loopback address",
                 LOG_STR("host", service->config->http.host));
    (void)snprintf(status, sizeof status, "serving clients on port %u", (unsigned)ports.client);
    notify_status("%s", status);
    notify_ready();
    if (service->serving != NULL)
        result = service->serving(service->arg, node, error);
    if (!lapse_is_ok(result))
        node_stop(node);
    lapse_result ended = node_wait(node, &end);
    if (!lapse_is_ok(result) || lapse_is_ok(ended))
        return result;
    return lapse_fail(error, end.code, "%s", end.message);
}

struct running {
    const struct lapsed_service *service;
    struct node *node;
};

static void reload_node(void *arg)
{
    const struct running *running = arg;
    const struct lapsed_service *service = running->service;
    struct config fresh = *service->config;
    struct lapse_error error;
    notify_reloading();
    if (service->reload != NULL && !lapse_is_ok(service->reload(service->arg, &fresh, &error))) {
        log_error("configuration not reloaded; nothing has changed", LOG_STR("error", error.message));
        notify_ready();
        return;
    }
    raise_descriptors(&fresh);
    node_reload(running->node, &fresh);
}

static int report_end(lapse_result result, const struct lapse_error *error)
{
    if (lapse_is_ok(result))
        log_info("stopped");
    else
        log_error("exiting with an error", LOG_STR("code", lapse_code_name(error->code)),
                  LOG_STR("cause", error->message));
    return lapsed_exit_code(result.code);
}

static void log_dns_cache_error(const char *message)
{
    log_warn("cannot save the DNS cache", LOG_STR("error", message));
}

static bool are_core_dumps_requested(void)
{
    const char *value = getenv("LAPSE_CORE_DUMPS");
    return value != NULL && strcmp(value, "yes") == 0;
}

int lapsed_serve(const struct lapsed_service *service)
{
    struct node *node = NULL;
    struct config config = *service->config;
    struct lapse_error error;

    if (!lapse_is_ok(notify_check_support(&error)))
        return lapsed_fail(&error);
    log_setup(service->config->log_level, service->config->log_format, 2);
    log_queue_start();
    /* Disable core dumps, because memory holds private keys and grants. Make new files private to this user. */
    const struct rlimit none = {0, 0};
    (void)umask(077);
    if (are_core_dumps_requested())
        log_warn("core dumps are allowed");
    else if (!service->core_dumps && setrlimit(RLIMIT_CORE, &none) != 0)
        log_warn("cannot disable core dumps");
    raise_descriptors(&config);
    log_info("starting", LOG_STR("version", LAPSE_VERSION), LOG_STR("data_dir", service->config->data_dir));
    if (!lapse_is_ok(resolver_use_directory(config.data_dir, log_dns_cache_error, &error)))
        log_warn("ignoring the DNS cache", LOG_STR("error", error.message));
    signals_start();
    lapse_result result = node_start(&config, &node, &error);
    /* A failed start is not cleaned up and its threads may still run, so skip the exit handlers. */
    if (!lapse_is_ok(result)) {
        int code = report_end(result, &error);
        log_queue_flush();
        _exit(code);
    }
    struct running running = {service, node};
    signals_attach(node, reload_node, &running);
    result = serve_until_stopped(service, node, &error);
    signals_end();
    node_free(node);
    return report_end(result, &error);
}
