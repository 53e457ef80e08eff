/* Checks that go beyond one setting's value: the files that settings name, and settings that must agree. */
#include "node/config/config.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/private_file.h"
#include "base/shell.h"
#include "net/host_port.h"
#include "node/config/bootstrap.h"

static lapse_result check_file(const char *setting, const char *path, struct lapse_error *error)
{
    struct stat status;
    if (path[0] == '\0')
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s is not set", setting);
    if (stat(path, &status) != 0 || access(path, R_OK) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s: cannot read %s: %s", setting, path, strerror(errno));
    if (!S_ISREG(status.st_mode))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s: %s is not a file", setting, path);
    return lapse_ok();
}

static lapse_result check_key(const char *path, struct lapse_error *error)
{
    struct stat status;
    if (stat(path, &status) == 0 && !file_is_private(path, &status))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "tls.key: %s is accessible to other users; run: chmod 600 %s%s", path,
                          SHELL_WORD(path, "FILE"), file_group_hint(&status));
    return lapse_ok();
}

static lapse_result check_files(const struct config *config, struct lapse_error *error)
{
    lapse_result result = check_file("tls.certificate", config->certificate, error);
    if (lapse_is_ok(result))
        result = check_file("tls.key", config->key, error);
    if (lapse_is_ok(result))
        result = check_key(config->key, error);
    if (lapse_is_ok(result))
        result = check_file("tls.ca-file", config->ca_file, error);
    if (lapse_is_ok(result) && config->deny_list[0] != '\0')
        result = check_file("tls.deny-list", config->deny_list, error);
    return result;
}

struct listener {
    const char *setting, *host;
    uint16_t port;
};

static bool listeners_collide(const struct listener *a, const struct listener *b)
{
    return a->port != 0 && a->port == b->port &&
           (host_is_wildcard(a->host) || host_is_wildcard(b->host) || strcmp(a->host, b->host) == 0);
}

static lapse_result check_ports(const struct config *config, struct lapse_error *error)
{
    const struct listener listeners[] = {
        {"listen.client", config->client.host, config->client.port},
        {"listen.peer", config->peer.host, config->peer.port},
        {"listen.http", config->http.host, config->http.port},
        {"listen.login", config->login.host, config->login.port},
        {"listen.scim", config->scim.host, config->scim.port},
    };
    for (size_t i = 0; i < ARRAY_LEN(listeners); i++)
        for (size_t j = 0; j < i; j++)
            if (listeners_collide(&listeners[j], &listeners[i]))
                return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                                  "%s and %s both use port %u; assign different ports", listeners[j].setting,
                                  listeners[i].setting, (unsigned)listeners[i].port);
    return lapse_ok();
}

static lapse_result check_numbers(const struct config *config, struct lapse_error *error)
{
    if (config->node_id == 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "node.id is not set; set it to the node ID with which the data directory was created");
    if (config->heartbeat_ms > config->election_timeout_ms / 3)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "raft.heartbeat-ms is %u, but must be at most a third of raft.election-timeout-ms (%u) so "
                          "that one lost packet does not start an election",
                          config->heartbeat_ms, config->election_timeout_ms);
    if (config->connections_per_principal > config->connections_max)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "limits.connections-per-principal is %u, but must not exceed limits.connections-max (%u)",
                          config->connections_per_principal, config->connections_max);
    return lapse_ok();
}

static lapse_result check_join(const struct config *config, struct lapse_error *error)
{
    struct cluster_plan plan;
    struct lapse_error inner;
    if (config->join[0] == '\0' || lapse_is_ok(cluster_members_parse(config->join, &plan, &inner)))
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "invalid node.join, which has the same format as %s",
                      inner.message);
}

lapse_result config_check(const struct config *config, struct lapse_error *error)
{
    lapse_result result = check_numbers(config, error);
    if (lapse_is_ok(result))
        result = check_join(config, error);
    if (lapse_is_ok(result))
        result = check_ports(config, error);
    if (lapse_is_ok(result))
        result = check_files(config, error);
    return result;
}
