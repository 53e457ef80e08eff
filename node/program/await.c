/* `lapsed --await-data`, for nodes that share one configuration and whose data directory determines their ID.
 *
 * The node never creates its own data directory, because it cannot distinguish a new cluster from a lost disk. */
#include "node/program/lapsed.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log_queue.h"
#include "raft/log/log.h"

#define POLL_INTERVAL_NS 200000000
#define NODE_ID_PLACEHOLDER "${node-id}"

bool lapsed_has_no_data(const char *data_dir)
{
    char path[CONFIG_PATH_SIZE + sizeof "/identity"];
    (void)snprintf(path, sizeof path, "%s/identity", data_dir);
    return access(path, F_OK) != 0 && errno == ENOENT;
}

/* Returns whether the command that creates the directory still holds its lock. */
static bool is_locked(const char *data_dir)
{
    struct disk *disk = NULL;
    lapse_result result = disk_posix_open(data_dir, &disk, NULL);
    if (disk != NULL)
        disk->ops->destroy(disk);
    return result.code == LAPSE_UNAVAILABLE;
}

bool lapsed_await_data(const struct config *config)
{
    const struct timespec interval = {.tv_nsec = POLL_INTERVAL_NS};
    sigset_t signals, previous;
    bool is_stopped = false;
    if (!lapsed_has_no_data(config->data_dir))
        return true;
    /* Receive the signals explicitly, because they have no default action in the first process of a container. */
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGHUP);
    CHECK(sigprocmask(SIG_BLOCK, &signals, &previous) == 0);
    log_setup(config->log_level, config->log_format, STDERR_FILENO);
    log_queue_start();
    log_warn("the data directory is empty; waiting for lapsed init (new cluster) or lapsed join (replacement node)",
             LOG_STR("data_dir", config->data_dir));
    while (!is_stopped && (lapsed_has_no_data(config->data_dir) || is_locked(config->data_dir))) {
        const int received = sigtimedwait(&signals, NULL, &interval);
        is_stopped = received == SIGTERM || received == SIGINT;
    }
    CHECK(sigprocmask(SIG_SETMASK, &previous, NULL) == 0);
    return !is_stopped;
}

static lapse_result read_node_id(const char *data_dir, uint64_t *id, struct lapse_error *error)
{
    struct disk *disk = NULL;
    struct log_identity identity;
    if (lapsed_has_no_data(data_dir))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "cannot read the node ID: %s is still empty; run lapsed init or lapsed join", data_dir);
    lapse_result result = disk_posix_open_readonly(data_dir, &disk, error);
    if (!lapse_is_ok(result))
        return result;
    result = log_read_identity(disk, &identity, error);
    if (lapse_is_ok(result))
        *id = identity.node_id;
    disk->ops->destroy(disk);
    return result;
}

static lapse_result expand_path(char path[CONFIG_PATH_SIZE], uint64_t id, struct lapse_error *error)
{
    for (const char *at; (at = strstr(path, NODE_ID_PLACEHOLDER)) != NULL;) {
        char expanded[CONFIG_PATH_SIZE];
        int n = snprintf(expanded, sizeof expanded, "%.*s%" PRIu64 "%s", (int)(at - path), path, id,
                         at + strlen(NODE_ID_PLACEHOLDER));
        if (n < 0 || n >= CONFIG_PATH_SIZE)
            return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "a path is longer than %d bytes with the node ID: %s",
                              CONFIG_PATH_SIZE - 1, path);
        memcpy(path, expanded, (size_t)n + 1);
    }
    return lapse_ok();
}

lapse_result lapsed_adopt_node_id(struct config *config, struct lapse_error *error)
{
    struct config adopted = *config;
    char *const paths[] = {adopted.certificate, adopted.key, adopted.ca_file, adopted.login_signer,
                           adopted.login_signer_key};
    lapse_result result = read_node_id(config->data_dir, &adopted.node_id, error);
    if (lapse_is_ok(result) && config->node_id != 0 && config->node_id != adopted.node_id)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "node.id is %" PRIu64 ", but %s belongs to node %" PRIu64 "; omit node.id with --await-data",
                          config->node_id, config->data_dir, adopted.node_id);
    for (size_t i = 0; i < ARRAY_LEN(paths) && lapse_is_ok(result); i++)
        result = expand_path(paths[i], adopted.node_id, error);
    if (lapse_is_ok(result))
        *config = adopted;
    return result;
}
