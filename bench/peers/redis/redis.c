/* Runs Redis as it is commonly deployed for this purpose: a primary with replicas, and an append-only file that is
 * synced before each response. Each write is followed by WAIT until a majority has it, including the primary.
 *
 * This is not consensus. No new primary is elected, and a replica confirms data in its memory, not on its disk. This
 * kind therefore has no automatic failover (Sentinel is not used), and node 1 remains the primary.
 *
 * The keyspace events `del` and `expired` report ended items, on the primary and on every replica. */
#include "bench/peers/redis/redis.h"

#include <hiredis/adapters/libuv.h>
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>

#include "base/check.h"
#include "bench/peers/kinds.h"
#include "net/host_port.h"

#define CALL_TIMEOUT_S 5

static const char *const tunings[] = {"default", "tuned", "nowait", NULL};

static bool is_installed(void)
{
    char path[PROCESS_PATH_SIZE];
    return process_find("redis-server", path);
}

/* --- connections -------------------------------------------------------------------------------------------------- */

/* Splits "host:port". */
static bool split_address(const char *address, char host[PEER_ADDRESS_SIZE], int *port)
{
    const struct host_port_parts parts = host_port_split(slice_str(address));
    *port = parts.port;
    return parts.port > 0 && slice_to_cstr(parts.host, host, PEER_ADDRESS_SIZE);
}

redisAsyncContext *redis_connect(uv_loop_t *loop, const char *address, void *data, struct lapse_error *error)
{
    char host[PEER_ADDRESS_SIZE];
    int port;
    if (!split_address(address, host, &port)) {
        (void)lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid address %s: expected HOST:PORT", address);
        return NULL;
    }
    redisAsyncContext *context = redisAsyncConnect(host, port);
    CHECK(context != NULL); /* hiredis returns NULL only if it is out of memory. */
    if (context->err != 0) {
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "%s: %s", address, context->errstr);
        redisAsyncFree(context);
        return NULL;
    }
    context->data = data;
    CHECK(redisLibuvAttach(context, loop) == REDIS_OK);
    return context;
}

/* Sends a command to a node from the scenario's thread, and writes the response to `out`, truncated to `size`. */
static lapse_result query_node(const struct peer *peer, uint32_t node, const char *command, char *out, size_t size,
                               struct lapse_error *error)
{
    char host[PEER_ADDRESS_SIZE];
    int port = 0;
    const char *address = peer->address[node - 1];
    if (!split_address(address, host, &port))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid address %s: expected HOST:PORT", address);
    redisContext *context = redisConnectWithTimeout(host, port, (struct timeval){CALL_TIMEOUT_S, 0});
    CHECK(context != NULL);
    redisReply *reply = NULL;
    if (context->err == 0 && redisSetTimeout(context, (struct timeval){CALL_TIMEOUT_S, 0}) == REDIS_OK)
        reply = redisCommand(context, command);
    lapse_result result = lapse_ok();
    if (reply == NULL)
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "%s: %s", address, context->errstr);
    else if (reply->type == REDIS_REPLY_ERROR)
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "%s: %s", address, reply->str);
    else
        snprintf(out, size, "%s", reply->str == NULL ? "" : reply->str);
    if (reply != NULL)
        freeReplyObject(reply);
    redisFree(context);
    return result;
}

/* Reads the value of a "name:value" line in a response to INFO. */
static bool read_field(const char *info, const char *name, char *out, size_t size)
{
    size_t len = strlen(name);
    for (const char *line = info; line != NULL; line = strchr(line, '\n')) {
        line += *line == '\n';
        if (strncmp(line, name, len) == 0 && line[len] == ':') {
            line += len + 1;
            return slice_to_cstr(slice_of(line, strcspn(line, "\r\n")), out, size);
        }
    }
    return false;
}

static bool field_is(const char *info, const char *name, const char *value)
{
    char found[64];
    return read_field(info, name, found, sizeof found) && strcmp(found, value) == 0;
}

/* --- servers ------------------------------------------------------------------------------------------------------ */

static void add_tuning_flags(const struct redis_system *redis, struct peer_args *args)
{
    peer_flag(args, "--appendonly");
    peer_flag(args, "yes");
    peer_flag(args, "--appendfsync");
    peer_flag(args, "always");
    peer_flag(args, "--save"); /* The append-only file is sufficient, so avoid forks for snapshots. */
    peer_flag(args, "%s", "");
    peer_flag(args, "--notify-keyspace-events");
    peer_flag(args, "Egx");
    peer_flag(args, "--maxclients");
    peer_flag(args, "20000");
    if (strcmp(redis->peer.system.tuning, "tuned") != 0)
        return;
    peer_flag(args, "--hz");
    peer_flag(args, "100");
    peer_flag(args, "--active-expire-effort");
    peer_flag(args, "10");
}

static lapse_result start_node(struct redis_system *redis, uint32_t node, struct lapse_error *error)
{
    struct peer *peer = &redis->peer;
    struct peer_args args = {0};
    peer_add_location_arg(&args, "--port");
    peer_add_location_arg(&args, "%u", peer->ports[node - 1][0]);
    peer_add_location_arg(&args, "--bind");
    peer_add_location_arg(&args, "127.0.0.1");
    peer_add_location_arg(&args, "--dir");
    peer_add_location_arg(&args, "%s/node%u", peer->system.dir, node);
    /* Disable the delay of a replica's first sync, which would make each start take five seconds. */
    peer_add_location_arg(&args, "--repl-diskless-sync-delay");
    peer_add_location_arg(&args, "0");
    if (node > 1) {
        peer_add_location_arg(&args, "--replicaof");
        peer_add_location_arg(&args, "127.0.0.1 %u", peer->ports[0][0]);
    }
    add_tuning_flags(redis, &args);
    return peer_start_node(peer, node, &args, error);
}

/* Returns whether the node accepts calls. */
static bool is_up(struct redis_system *redis, uint32_t node, char *info, size_t size)
{
    return lapse_is_ok(query_node(&redis->peer, node, "INFO", info, size, NULL)) && field_is(info, "loading", "0");
}

static bool is_caught_up(uint32_t node, const char *info)
{
    return node == 1 || field_is(info, "master_link_status", "up");
}

static lapse_result wait_for(struct redis_system *redis, uint32_t node, const char *what, struct lapse_error *error)
{
    char info[16384];
    const struct peer_wait wait = peer_wait_for(what);
    struct system *system = &redis->peer.system;
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result)) {
        bool up = is_up(redis, node, info, sizeof info);
        if (up && system->ready_ns == 0)
            system->ready_ns = bench_now_ns();
        if (up && is_caught_up(node, info)) {
            (void)read_field(info, "redis_version", system->version, sizeof system->version);
            return result;
        }
        result = peer_wait_more(&redis->peer, &wait, error);
    }
    return result;
}

static lapse_result start_cluster(const struct system_options *options, struct system **system,
                                  struct lapse_error *error)
{
    struct redis_system *redis = mem_calloc(1, sizeof *redis);
    struct peer *peer = &redis->peer;
    lapse_result result = peer_begin(peer, &kind_redis, options, "redis-server", 1, error);
    for (uint32_t i = 0; i < peer->system.n_nodes && lapse_is_ok(result); i++)
        result = socket_target_parse(peer->address[i], NULL, &redis->targets[i], error);
    for (uint32_t node = 1; node <= peer->system.n_nodes && peer->is_ours && lapse_is_ok(result); node++)
        result = start_node(redis, node, error);
    for (uint32_t node = 1; node <= peer->system.n_nodes && lapse_is_ok(result); node++)
        result = wait_for(redis, node, "the nodes to start", error);
    if (!lapse_is_ok(result)) {
        peer_stop(&peer->system);
        return result;
    }
    if (strcmp(peer->system.tuning, "nowait") != 0)
        redis->replicas_needed = peer->system.n_nodes / 2;
    *system = &peer->system;
    return result;
}

static lapse_result find_primary(struct system *system, uint32_t *node, struct lapse_error *error)
{
    if (redis_of(system)->peer.is_ours && system->nodes[0].pid == 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "redis: the primary has failed, and this setup has no automatic failover");
    *node = 1;
    return lapse_ok();
}

static lapse_result restart_node(struct system *system, uint32_t node, struct lapse_error *error)
{
    struct redis_system *redis = redis_of(system);
    CHECK(redis->peer.is_ours && node >= 1 && node <= system->n_nodes && system->nodes[node - 1].pid == 0);
    system->ready_ns = 0;
    lapse_result result = start_node(redis, node, error);
    return lapse_is_ok(result) ? wait_for(redis, node, "a restarted node", error) : result;
}

static lapse_result read_metric(struct system *system, uint32_t node, const char *name, double *value,
                                struct lapse_error *error)
{
    char info[4096], text[32];
    if (strcmp(name, "accounted_bytes") != 0)
        return lapse_fail(error, LAPSE_NOT_FOUND, "redis has no metric %s", name);
    lapse_result result = query_node(&redis_of(system)->peer, node, "INFO memory", info, sizeof info, error);
    if (!lapse_is_ok(result))
        return result;
    if (!read_field(info, "used_memory", text, sizeof text))
        return lapse_fail(error, LAPSE_NOT_FOUND, "redis did not report its memory usage");
    *value = strtod(text, NULL);
    return result;
}

const struct system_kind kind_redis = {
    .name = "redis",
    .package = "redis-server",
    .tunings = tunings,
    .can = SYSTEM_CAN_EXPIRE,
    .ttl_ms_min = 1,
    .is_installed = is_installed,
    .start = start_cluster,
    .stop = peer_stop,
    .leader = find_primary,
    .restart = restart_node,
    .metric = read_metric,
    .writer_open = redis_writer_open,
    .writer_close = redis_writer_close,
    .item_make = redis_item_make,
    .item_end = redis_item_end,
    .watchers_open = redis_watchers_open,
    .watchers_close = redis_watchers_close,
};
