/* Prepares the process, runs a node with a validated configuration, and returns the exit code.
 *
 *   harden -> signals -> node_start -> READY=1 -> node_wait -> node_free
 */
#include "net/host_port.h"
#include "node/limits.h"
#include "node/program/lapsed.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/descriptors.h"
#include "base/limits.h"
#include "base/log_queue.h"
#include "base/minmax.h"
#include "base/notify.h"
#include "net/connection_limiter.h"
#include "net/limits.h"
#include "net/resolver.h"
#include "node/program/signals.h"

/* File descriptors that clients can never use: for the Raft log, the audit database, the members and outgoing
 * requests. At most a third of a low limit is reserved. */
#define RESERVED_DESCRIPTORS 1024u
/* File descriptors of an edge thread's event loop and listener. */
#define EDGE_DESCRIPTORS 8u
/* Each port keeps a few slots, so that simultaneous handshakes do not evict each other. */
#define PORT_REDUCTION_PERCENT_MAX 97u

/* Returns the number of file descriptors that the ports can use in addition to limits.connections-max. */
static uint64_t count_port_descriptors(const struct config *config)
{
    const uint64_t tls_listeners = 1 + max_u64(config->edge_threads, 1);
    uint64_t n =
        tls_listeners * config_port_limit(config, LIMIT_PENDING_CONNECTIONS) + config->edge_threads * EDGE_DESCRIPTORS;
    if (config->http.host[0] != '\0')
        n += config_port_limit(config, LIMIT_HTTP_CONNECTIONS) + CONNECTION_LIMITER_SLACK;
    if (config->login.host[0] != '\0')
        n += config_port_limit(config, LIMIT_LOGIN_CONNECTIONS) + config_port_limit(config, LIMIT_LOGIN_VISITS) +
             CONNECTION_LIMITER_SLACK;
    if (config->login_load_balancers[0] != '\0')
        n += LIMIT_PROXY_PROTOCOL_PENDING;
    if (config->scim.host[0] != '\0')
        n += config_port_limit(config, LIMIT_SCIM_CONNECTIONS) + config_port_limit(config, LIMIT_SCIM_WORKING) +
             CONNECTION_LIMITER_SLACK;
    return n;
}

/* Raises the file descriptor limit to what the connections need. If that fails, lowers the connection limits, because
 * clients must not be able to exhaust the descriptors for the log and the peers. Only limits.connections-max can change
 * while the node runs. */
static void fit_descriptors(struct config *config, bool is_running)
{
    const uint64_t wanted = config->connections_max + count_port_descriptors(config) + RESERVED_DESCRIPTORS;
    const uint64_t limit = descriptors_raise_limit(wanted);
    if (limit >= wanted)
        return;
    const uint64_t usable = limit - min_u64(RESERVED_DESCRIPTORS, limit / 3);
    const uint64_t for_ports = usable - min_u64(config->connections_max, usable / 2);
    while (!is_running && config->port_reduction_percent < PORT_REDUCTION_PERCENT_MAX &&
           count_port_descriptors(config) > for_ports)
        config->port_reduction_percent++;
    const uint64_t left = usable - min_u64(count_port_descriptors(config), usable);
    config->connections_max = (uint32_t)min_u64(config->connections_max, max_u64(left, 1));
    log_warn("fewer file descriptors are available than limits.connections-max requires, so the connection limit was "
             "reduced: raise LimitNOFILE",
             LOG_U64("descriptors", limit), LOG_U64("needed", wanted), LOG_U64("connections", config->connections_max),
             LOG_U64("port_reduction_percent", config->port_reduction_percent));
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
    const struct config *started_with;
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
    struct config effective = *running->started_with;
    config_apply_live(&effective, &fresh, NULL, NULL);
    fit_descriptors(&effective, true);
    fresh.connections_max = effective.connections_max;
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

    if (!lapse_is_ok(notify_start(&error)))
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
    fit_descriptors(&config, false);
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
    struct running running = {service, &config, node};
    signals_attach(node, reload_node, &running);
    result = serve_until_stopped(service, node, &error);
    signals_end();
    node_free(node);
    return report_end(result, &error);
}
