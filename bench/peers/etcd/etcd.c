/* Runs etcd, using the same HTTP/2 client as for Lapse, without TLS. An item is a key, with its own lease if it has a
 * deadline. Maintenance.Status reports a member's leader and revision. */
#include "bench/peers/etcd/etcd.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "bench/peers/etcd/etcd_messages.h"
#include "bench/peers/kinds.h"
#include "bench/peers/peer_query.h"

#define OPEN_MS 1000 /* Timeout for connecting to a node. It is short, because an unresponsive node is retried. */
#define QUERY_TIMEOUT_MS 2000
#define METRICS_SIZE (1u << 20)

enum port { CLIENT, PEER = PEER_MEMBER_PORT, N_PORTS };

/* "tuned" has Lapse's heartbeat interval, and its shortest timeout for a silent leader. "checkpoint" replicates the
 * remaining time of leases. */
static const char *const tunings[] = {"default", "tuned", "checkpoint", NULL};

static bool is_installed(void)
{
    char path[PROCESS_PATH_SIZE];
    return process_find("etcd", path);
}

/* --- Status queries ----------------------------------------------------------------------------------------------- */

/* Queries a node's status. `status` points into the response in `answer`. */
static lapse_result query_status(struct etcd_system *etcd, uint32_t node, struct buf *answer,
                                 struct etcd_status *status, struct lapse_error *error)
{
    struct grpc_link *link = NULL;
    const struct slice nothing = {0};
    lapse_result result = grpc_link_open(etcd->loop, &etcd->targets[node - 1], OPEN_MS, &link, error);
    if (lapse_is_ok(result))
        result = grpc_link_call_sync(etcd->loop, link, ETCD_STATUS, nothing, QUERY_TIMEOUT_MS, answer, error);
    grpc_link_close(etcd->loop, link);
    if (lapse_is_ok(result) && !etcd_parse_status_response(buf_slice(answer), status))
        result = lapse_fail(error, LAPSE_INTERNAL, "etcd at %s returned no status", etcd->peer.address[node - 1]);
    return result;
}

/* Returns false if the node does not respond. */
static bool status_of(struct etcd_system *etcd, uint32_t node, struct etcd_status *status)
{
    struct buf answer;
    struct lapse_error error;
    if (!peer_may_respond(&etcd->peer, node))
        return false;
    buf_init(&answer, 65536);
    bool ok = lapse_is_ok(query_status(etcd, node, &answer, status, &error));
    if (ok) {
        struct system *system = &etcd->peer.system;
        (void)slice_to_cstr(status->version, system->version, sizeof system->version);
        status->version = (struct slice){0};
        etcd->members[node - 1] = status->member;
    }
    buf_free(&answer);
    return ok;
}

/* Returns the node that `status` names as the leader, or 0 if that node is dead or unknown. */
static uint32_t leader_in(const struct etcd_system *etcd, const struct etcd_status *status)
{
    for (uint32_t i = 0; i < etcd->peer.system.n_nodes; i++) {
        if (peer_may_respond(&etcd->peer, i + 1) && status->leader != 0 && etcd->members[i] == status->leader)
            return i + 1;
    }
    return 0;
}

static lapse_result wait_for_leader(struct system *system, uint32_t *node, struct lapse_error *error)
{
    struct etcd_system *etcd = etcd_of(system);
    const struct peer_wait wait = peer_wait_for("a leader");
    struct etcd_status status;
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result)) {
        for (uint32_t i = 1; i <= system->n_nodes; i++)
            if (status_of(etcd, i, &status) && (*node = leader_in(etcd, &status)) != 0)
                return result;
        result = peer_wait_more(&etcd->peer, &wait, error);
    }
    return result;
}

/* Reads the value that follows `prefix` in the node's page /metrics. */
static lapse_result scrape_metric(struct system *system, uint32_t node, const char *prefix, double *value,
                                  struct lapse_error *error)
{
    char *page = mem_alloc(METRICS_SIZE);
    lapse_result result =
        peer_query(peer_of(system)->address[node - 1], "GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n", NULL, page,
                   METRICS_SIZE, error);
    const char *line = strstr(page, prefix);
    if (lapse_is_ok(result) && line == NULL)
        result = lapse_fail(error, LAPSE_NOT_FOUND, "this version of etcd lacks the metric %s", prefix + 1);
    else if (lapse_is_ok(result))
        *value = strtod(line + strlen(prefix), NULL);
    free(page);
    return result;
}

static lapse_result read_metric(struct system *system, uint32_t node, const char *name, double *value,
                                struct lapse_error *error)
{
    struct etcd_status status;
    if (strcmp(name, "entries") == 0)
        return scrape_metric(system, node, "\netcd_server_proposals_committed_total ", value, error);
    if (strcmp(name, "syncs") == 0)
        return scrape_metric(system, node, "\netcd_disk_wal_fsync_duration_seconds_count ", value, error);
    /* The database size is not reported, because it lags behind the writes and includes freed space. */
    if (strcmp(name, "elections") != 0)
        return lapse_fail(error, LAPSE_NOT_FOUND, "etcd has no metric %s", name);
    if (!status_of(etcd_of(system), node, &status))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "etcd %u does not respond", node);
    *value = (double)status.term;
    return lapse_ok();
}

/* --- servers ------------------------------------------------------------------------------------------------------ */

static void add_tuning_flags(const struct system *system, struct peer_args *args)
{
    if (strcmp(system->tuning, "tuned") == 0) {
        peer_flag(args, "--heartbeat-interval=10");
        peer_flag(args, "--election-timeout=50");
    }
    if (strcmp(system->tuning, "checkpoint") == 0) {
        peer_flag(args, "--experimental-enable-lease-checkpoint");
        peer_flag(args, "--experimental-enable-lease-checkpoint-persist");
    }
}

static lapse_result start_node(struct etcd_system *etcd, uint32_t node, struct lapse_error *error)
{
    const struct peer *peer = &etcd->peer;
    const uint16_t *ports = peer->ports[node - 1];
    struct peer_args args = {0};
    char members[SYSTEM_NODES_MAX * 40] = "";
    for (uint32_t i = 0; i < peer->system.n_nodes; i++)
        cstr_append(members, sizeof members, "%snode%u=http://127.0.0.1:%u", i == 0 ? "" : ",", i + 1,
                    peer->member_ports[i]);
    peer_add_location_arg(&args, "--name=node%u", node);
    peer_add_location_arg(&args, "--data-dir=%s/node%u", peer->system.dir, node);
    peer_add_location_arg(&args, "--listen-client-urls=http://127.0.0.1:%u", ports[CLIENT]);
    peer_add_location_arg(&args, "--advertise-client-urls=http://127.0.0.1:%u", ports[CLIENT]);
    peer_add_location_arg(&args, "--listen-peer-urls=http://127.0.0.1:%u", ports[PEER]);
    peer_add_location_arg(&args, "--initial-advertise-peer-urls=http://127.0.0.1:%u", peer->member_ports[node - 1]);
    peer_add_location_arg(&args, "--initial-cluster=%s", members);
    add_tuning_flags(&peer->system, &args);
    return peer_start_node(&etcd->peer, node, &args, error);
}

/* Waits until the node has reached the revision that the leader had at the start of the wait. */
static lapse_result wait_for(struct etcd_system *etcd, uint32_t node, const char *what, struct lapse_error *error)
{
    const struct peer_wait wait = peer_wait_for(what);
    struct etcd_status status, leading;
    lapse_result result = lapse_ok();
    uint64_t goal = UINT64_MAX;
    while (lapse_is_ok(result)) {
        uint32_t at = status_of(etcd, node, &status) ? leader_in(etcd, &status) : 0;
        if (goal == UINT64_MAX && at != 0 && status_of(etcd, at, &leading))
            goal = leading.revision;
        if (at != 0 && status.revision >= goal)
            return result;
        result = peer_wait_more(&etcd->peer, &wait, error);
    }
    return result;
}

/* Waits until every node responds and names a known member as its leader. */
static lapse_result wait_for_all(struct etcd_system *etcd, struct lapse_error *error)
{
    const struct peer_wait wait = peer_wait_for("the nodes to start");
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result)) {
        uint32_t ready = 0;
        struct etcd_status status;
        for (uint32_t node = 1; node <= etcd->peer.system.n_nodes; node++)
            ready += status_of(etcd, node, &status) && leader_in(etcd, &status) != 0;
        if (ready == etcd->peer.system.n_nodes)
            return result;
        result = peer_wait_more(&etcd->peer, &wait, error);
    }
    return result;
}

static void stop_cluster(struct system *system)
{
    if (system == NULL)
        return;
    bench_loop_stop(etcd_of(system)->loop);
    peer_stop(system);
}

static lapse_result start_cluster(const struct system_options *options, struct system **system,
                                  struct lapse_error *error)
{
    struct etcd_system *etcd = mem_calloc(1, sizeof *etcd);
    struct peer *peer = &etcd->peer;
    lapse_result result = peer_begin(peer, &kind_etcd, options, "etcd", N_PORTS, error);
    etcd->loop = bench_loop_start("questions");
    for (uint32_t i = 0; i < peer->system.n_nodes && lapse_is_ok(result); i++)
        result = socket_target_parse(peer->address[i], NULL, &etcd->targets[i], error);
    for (uint32_t node = 1; node <= peer->system.n_nodes && peer->is_ours && lapse_is_ok(result); node++)
        result = start_node(etcd, node, error);
    if (lapse_is_ok(result))
        result = wait_for_all(etcd, error);
    if (lapse_is_ok(result))
        *system = &peer->system;
    else
        stop_cluster(&peer->system);
    return result;
}

static lapse_result restart_node(struct system *system, uint32_t node, struct lapse_error *error)
{
    struct etcd_system *etcd = etcd_of(system);
    CHECK(etcd->peer.is_ours && node >= 1 && node <= system->n_nodes && system->nodes[node - 1].pid == 0);
    lapse_result result = start_node(etcd, node, error);
    return lapse_is_ok(result) ? wait_for(etcd, node, "a restarted node", error) : result;
}

const struct system_kind kind_etcd = {
    .name = "etcd",
    .package = "etcd-server",
    .tunings = tunings,
    .can_expire = true,
    .ttl_ms_min = 2000, /* etcd's minimum TTL is one and a half election timeouts, rounded up to whole seconds. */
    .ttl_ms_step = 1000,
    .is_installed = is_installed,
    .start = start_cluster,
    .stop = stop_cluster,
    .leader = wait_for_leader,
    .restart = restart_node,
    .metric = read_metric,
    .writer_open = etcd_writer_open,
    .writer_close = etcd_writer_close,
    .item_make = etcd_item_make,
    .item_end = etcd_item_end,
    .watchers_open = etcd_watchers_open,
    .watchers_close = etcd_watchers_close,
};
