/* NATS JetStream as a system under test: Debian's server, with a key-value bucket on all nodes.
 *
 * An item is a key in the bucket, and ends with a deletion that the stream acknowledges. A watcher works like a client
 * library's KV watch: it is an ordered push consumer of the stream, on its own connection. A plain subscription to the
 * bucket's subjects would be faster, but it reports a deletion when it is requested, not when it is committed.
 *
 * Before version 2.11, only the whole bucket can have a TTL, so this kind cannot expire items. By default, a stream's
 * file is synced every two minutes, so an acknowledged write is only in the memory of a majority. The tuning "sync",
 * which needs version 2.10, syncs each write. The election timeout cannot be configured. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "bench/peers/kinds.h"
#include "bench/peers/nats_link.h"
#include "bench/peers/peer.h"
#include "bench/peers/peer_query.h"
#include "bench/peers/peer_link_clients.h"

#define STREAM "KV_" NATS_BUCKET
#define HELLO "CONNECT {\"verbose\":false,\"pedantic\":false}\r\nSUB answer 1\r\n"
#define INFO_SIZE 16384

enum { PORT_CLIENT, PORT_PEER = PEER_MEMBER_PORT, PORT_MONITOR, N_PORTS };

struct system_writer {
    struct peer_link_writer base;
    const struct system *system;
};

static bool is_installed(void)
{
    char path[PROCESS_PATH_SIZE];
    return process_find("nats-server", path);
}

/* --- servers ------------------------------------------------------------------------------------------------------ */

static bool is_synced(const struct system *system)
{
    return strcmp(system->tuning, "sync") == 0;
}

static void write_config(const struct peer *nats, uint32_t node, FILE *file)
{
    const struct system *system = &nats->system;
    fprintf(file, "server_name: n%u\nlisten: \"127.0.0.1:%u\"\nhttp: \"127.0.0.1:%u\"\n", node,
            nats->ports[node - 1][PORT_CLIENT], nats->ports[node - 1][PORT_MONITOR]);
    fprintf(file, "jetstream {\n  store_dir: \"%s/node%u\"\n%s}\n", system->dir, node,
            is_synced(system) ? "  sync_interval: always\n" : "");
    if (system->n_nodes == 1)
        return;
    fprintf(file, "cluster {\n  name: bench\n  listen: \"127.0.0.1:%u\"\n  advertise: \"127.0.0.1:%u\"\n  routes: [\n",
            nats->ports[node - 1][PORT_PEER], nats->member_ports[node - 1]);
    for (uint32_t i = 0; i < system->n_nodes; i++)
        if (i + 1 != node)
            fprintf(file, "    \"nats-route://127.0.0.1:%u\"\n", nats->member_ports[i]);
    fprintf(file, "  ]\n}\n");
}

static lapse_result configure_node(const struct peer *nats, uint32_t node, struct lapse_error *error)
{
    char path[PROCESS_PATH_SIZE + 32];
    snprintf(path, sizeof path, "%s/node%u.conf", nats->system.dir, node);
    FILE *file = fopen(path, "w");
    if (file != NULL)
        write_config(nats, node, file);
    if (file == NULL || fclose(file) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s", path);
    return lapse_ok();
}

static lapse_result start_node(struct peer *nats, uint32_t node, struct lapse_error *error)
{
    struct peer_args args = {0};
    peer_add_location_arg(&args, "-c");
    peer_add_location_arg(&args, "%s/node%u.conf", nats->system.dir, node);
    lapse_result result = peer_start_node(nats, node, &args, error);
    /* Report the settings of the configuration file. The only flags are those that the caller adds. */
    snprintf(nats->system.flags, sizeof nats->system.flags, "jetstream: replicas %u, file storage, %s",
             nats->system.n_nodes, is_synced(&nats->system) ? "sync_interval: always" : "synced every 2 min");
    return result;
}

/* Returns whether the node's JetStream is running and has caught up. */
static bool is_healthy(struct peer *nats, uint32_t node)
{
    char address[PEER_ADDRESS_SIZE], response[2048];
    struct lapse_error unused;
    snprintf(address, sizeof address, "127.0.0.1:%u", nats->ports[node - 1][PORT_MONITOR]);
    lapse_result result = peer_query(address, "GET /healthz HTTP/1.0\r\nHost: localhost\r\n\r\n", NULL, response,
                                     sizeof response, &unused);
    return lapse_is_ok(result) && strstr(response, "\"ok\"") != NULL;
}

static lapse_result wait_for_node(struct peer *nats, uint32_t node, struct lapse_error *error)
{
    struct peer_wait wait = peer_wait_for("a node to catch up");
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && !is_healthy(nats, node))
        result = peer_wait_more(nats, &wait, error);
    return result;
}

static lapse_result restart_node(struct system *system, uint32_t node, struct lapse_error *error)
{
    lapse_result result = start_node(peer_of(system), node, error);
    return lapse_is_ok(result) ? wait_for_node(peer_of(system), node, error) : result;
}

/* --- the bucket --------------------------------------------------------------------------------------------------- */

/* Queries `node` for the name of the server that leads the bucket. */
static bool leader_name(struct peer *nats, uint32_t node, char name[64])
{
    char response[INFO_SIZE];
    struct lapse_error unused;
    const char *request = HELLO "PUB $JS.API.STREAM.INFO." STREAM " answer 0\r\n\r\n";
    return lapse_is_ok(
               peer_query(nats->address[node - 1], request, "\"replicas\":", response, sizeof response, &unused)) &&
           peer_json_text(response, "leader", name, 64);
}

static bool server_name(struct peer *nats, uint32_t node, char name[64])
{
    char response[INFO_SIZE], *version = nats->system.version;
    struct lapse_error unused;
    return lapse_is_ok(peer_query(nats->address[node - 1], HELLO, "\r\n", response, sizeof response, &unused)) &&
           peer_json_text(response, "version", version, sizeof nats->system.version) &&
           peer_json_text(response, "server_name", name, 64);
}

static bool find_leader(struct peer *nats, uint32_t *node)
{
    char leader[64], name[64];
    for (uint32_t i = 1; i <= nats->system.n_nodes; i++) {
        if (!peer_may_respond(nats, i) || !leader_name(nats, i, leader))
            continue;
        for (uint32_t k = 1; k <= nats->system.n_nodes; k++)
            if (peer_may_respond(nats, k) && server_name(nats, k, name) && strcmp(name, leader) == 0) {
                *node = k;
                return true;
            }
    }
    return false;
}

static lapse_result report_leader(struct system *system, uint32_t *node, struct lapse_error *error)
{
    struct peer *nats = peer_of(system);
    struct peer_wait wait = peer_wait_for("the bucket to have a leader");
    lapse_result result = lapse_ok();
    *node = 1;
    while (system->n_nodes > 1 && lapse_is_ok(result) && !find_leader(nats, node))
        result = peer_wait_more(nats, &wait, error);
    return result;
}

/* Reads the term of the bucket's Raft group from the monitoring page /raftz, which exists since version 2.10.17. */
static lapse_result read_metric(struct system *system, uint32_t node, const char *name, double *value,
                                struct lapse_error *error)
{
    char address[PEER_ADDRESS_SIZE], response[INFO_SIZE];
    if (strcmp(name, "elections") != 0)
        return lapse_fail(error, LAPSE_NOT_FOUND, "NATS has no metric %s", name);
    snprintf(address, sizeof address, "127.0.0.1:%u", peer_of(system)->ports[node - 1][PORT_MONITOR]);
    lapse_result result = peer_query(address, "GET /raftz?acc=$G HTTP/1.0\r\nHost: localhost\r\n\r\n", NULL, response,
                                     sizeof response, error);
    const char *term = lapse_is_ok(result) ? strstr(response, "\"term\":") : NULL;
    if (lapse_is_ok(result) && (term == NULL || sscanf(term, "\"term\":%lf", value) != 1))
        return lapse_fail(error, LAPSE_NOT_FOUND, "this version of NATS does not report its Raft term");
    return result;
}

/* Creates the bucket as a client library does for a history of one, and returns whether it exists. The response to a
 * retry has the creation time, but lacks "did_create". */
static bool create_bucket(struct peer *nats)
{
    char body[512], request[1024], response[INFO_SIZE];
    struct lapse_error unused;
    uint32_t n = nats->system.n_nodes;
    int len = snprintf(body, sizeof body,
                       "{\"name\":\"" STREAM "\",\"subjects\":[\"$KV." NATS_BUCKET ".>\"],\"retention\":\"limits\","
                       "\"max_msgs_per_subject\":1,\"discard\":\"new\",\"storage\":\"file\",\"num_replicas\":%u,"
                       "\"allow_rollup_hdrs\":true,\"deny_delete\":true,\"allow_direct\":true}",
                       n);
    CHECK(len > 0 && (size_t)len < sizeof body);
    snprintf(request, sizeof request, HELLO "PUB $JS.API.STREAM.CREATE." STREAM " answer %d\r\n%s\r\n", len, body);
    return lapse_is_ok(peer_query(nats->address[0], request, "\"created\":", response, sizeof response, &unused));
}

static lapse_result start_nodes(struct peer *nats, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    struct peer_wait wait = peer_wait_for("the bucket to be created");
    uint32_t n = nats->is_ours ? nats->system.n_nodes : 0, leader_node;
    char name[64];
    for (uint32_t i = 1; i <= n && lapse_is_ok(result); i++) {
        result = configure_node(nats, i, error);
        if (lapse_is_ok(result))
            result = start_node(nats, i, error);
    }
    for (uint32_t i = 1; i <= n && lapse_is_ok(result); i++)
        result = wait_for_node(nats, i, error);
    while (lapse_is_ok(result) && !(server_name(nats, 1, name) && create_bucket(nats)))
        result = peer_wait_more(nats, &wait, error);
    return lapse_is_ok(result) ? report_leader(&nats->system, &leader_node, error) : result;
}

static lapse_result start_cluster(const struct system_options *options, struct system **system,
                                  struct lapse_error *error)
{
    struct peer *nats = mem_calloc(1, sizeof *nats);
    lapse_result result = peer_begin(nats, &kind_nats, options, "nats-server", N_PORTS, error);
    if (lapse_is_ok(result))
        result = start_nodes(nats, error);
    if (lapse_is_ok(result))
        *system = &nats->system;
    else
        peer_stop(&nats->system);
    return result;
}

/* --- writers and watchers ----------------------------------------------------------------------------------------- */

static lapse_result writer_open(struct system *system, struct bench_loop *loop, uint32_t node,
                                struct system_writer **writer, struct lapse_error *error)
{
    struct system_writer *one = mem_calloc(1, sizeof *one);
    one->system = system;
    lapse_result result = peer_writer_open(&one->base, loop, peer_of(system)->address[node - 1], &nats_protocol, error);
    if (lapse_is_ok(result))
        *writer = one;
    else
        free(one);
    return result;
}

static void writer_close(struct system_writer *writer)
{
    if (writer == NULL)
        return;
    peer_writer_close(&writer->base);
    free(writer);
}

static void item_make(struct system_writer *writer, uint32_t item, int64_t ttl_ms, system_done done, void *arg)
{
    CHECK(ttl_ms == 0);
    nats_put(&writer->base.link, peer_writer_number(&writer->base, done, arg), item,
             system_is_quiet(writer->system, item));
}

static void item_end(struct system_writer *writer, uint32_t item, system_done done, void *arg)
{
    nats_delete(&writer->base.link, peer_writer_number(&writer->base, done, arg), item,
                system_is_quiet(writer->system, item));
}

static void subscribe_link(struct bench_peer_link *link)
{
    nats_watch(link, 0);
}

/* An ordered consumer is replaced after two missed heartbeats. */
static const struct peer_link_watchers_options watching = {&nats_protocol, 2 * NATS_HEARTBEAT_NS, subscribe_link};

static lapse_result watchers_open(struct system *system, struct bench_loop *loop, uint32_t n, uint32_t node,
                                  system_gone gone, void *args, size_t size, struct system_watcher **watchers,
                                  struct lapse_error *error)
{
    return peer_watchers_open(&watching, system, loop, n, node, gone, args, size, watchers, error);
}

static const char *const tunings[] = {"default", "sync", NULL};

const struct system_kind kind_nats = {
    .name = "nats",
    .package = "nats-server",
    .tunings = tunings,
    .is_installed = is_installed,
    .start = start_cluster,
    .stop = peer_stop,
    .leader = report_leader,
    .restart = restart_node,
    .metric = read_metric,
    .writer_open = writer_open,
    .writer_close = writer_close,
    .item_make = item_make,
    .item_end = item_end,
    .watchers_open = watchers_open,
    .watchers_close = peer_watchers_close,
};
