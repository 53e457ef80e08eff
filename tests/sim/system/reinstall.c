#include "tests/sim/system/reinstall.h"

#include <stdio.h>

#include "client/lib/guard/stream/guard_loop.h"
#include "raft/replica/replica.h"
#include "tests/sim/system/breaks.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/faults.h"
#include "tests/sim/system/history.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/points.h"
#include "tests/sim/system/runtime/wrap.h"
#include "tests/sim/system/workload.h"

#define EMPTY_SUFFIX "-empty"
/* Time within which a node or a guard reaches a running node, including its backoff after a long outage. */
#define RECONNECT_US (15 * SECOND)

WRAP(uint64_t, replica_find_missing_initial_member, (const struct replica *replica))
{
    return is_broken(BREAK_FIRST_LEADER) ? 0 : __real_replica_find_missing_initial_member(replica);
}

/* The linker redirects only the call for a stream that has ended with DATA_LOSS. */
WRAP(void, guard_history_lost, (struct lapse_guard * guard))
{
    if (!history_is_frozen())
        oracle_report(AVAILABLE, "%s has received DATA_LOSS from an intact cluster", process_current()->name);
    oracle_count(COUNT_LOST_HISTORIES);
    if (is_broken(BREAK_LOST_HISTORY))
        guard->writer->is_denied = false;
    __real_guard_history_lost(guard);
}

/* --- Nodes -------------------------------------------------------------------------------------------------------- */

/* Kills all nodes, and starts `n_empty` random ones from empty directories. */
static void start_empty_nodes(uint32_t n_empty)
{
    oracle_check_leases();
    oracle_count(COUNT_REINSTALLATIONS);
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        cluster_kill_node(&cluster.nodes[i]);
    while (n_empty > 0) {
        struct cluster_node *node = &cluster.nodes[sim_below(cluster.n_nodes)];
        if (node->is_reinstalled)
            continue;
        sim_trace("reinstalls %s", node->host->name);
        node->is_reinstalled = true;
        (void)snprintf(node->data_dir, sizeof node->data_dir, "%s" EMPTY_SUFFIX, node->host->name);
        cluster_init_node(node);
        cluster_start_node(node);
        thread_sleep(sim_spread(MILLISECOND, SECOND));
        n_empty--;
    }
}

/* Starts the intact nodes, which must keep running, and waits until the empty ones have exited. */
static void return_intact_nodes(void)
{
    const int64_t deadline_us = sim_now_us() + RECONNECT_US;
    for (struct cluster_node *node = cluster.nodes; node < cluster.nodes + cluster.n_nodes; node++) {
        node->is_retired = node->is_reinstalled;
        node->node = NULL;
        cluster_start_node(node);
    }
    for (const struct cluster_node *node = cluster.nodes; node < cluster.nodes + cluster.n_nodes; node++)
        for (; node->is_reinstalled && node->process->state != PROCESS_DEAD; thread_sleep(20 * MILLISECOND))
            if (sim_now_us() > deadline_us)
                oracle_report(RECOVERY, "the reinstalled %s keeps running beside an intact node", node->host->name);
}

void reinstall_majority(void)
{
    struct fault *fault = faults_record(WITH_QUORUM_LOSS, NULL);
    start_empty_nodes((uint32_t)sim_between(cluster.n_nodes / 2 + 1, cluster.n_nodes - 1));
    /* The request makes the empty nodes hold elections on demand. history.c reports any event that they commit. */
    struct lapse_client *client = cluster_connect(OPERATOR, NULL);
    const struct lapse_lock_args args = {
        .lock = {.kind = LAPSE_LOCK_SUBJECT, .target = "user:leaver", .reason = "left"}};
    struct lapse_change change;
    if (lapse_is_ok(lapse_lock(client, &args, (uint32_t)sim_between(2000, 10000), &change, NULL)))
        oracle_report(NO_ACCESS_AFTER_SUCCESS, "a lock succeeded at reinstalled nodes");
    lapse_client_free(client);
    if (sim_chance(50))
        return_intact_nodes();
    for (struct cluster_node *node = cluster.nodes; node < cluster.nodes + cluster.n_nodes; node++) {
        if (!node->is_reinstalled)
            continue;
        cluster_kill_node(node);
        (void)snprintf(node->data_dir, sizeof node->data_dir, "%s", node->host->name);
        node->is_reinstalled = node->is_retired = false;
    }
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        cluster_start_node(&cluster.nodes[i]);
    fault->ended_us = sim_now_us();
}

/* --- Enforcement points ------------------------------------------------------------------------------------------- */

/* Adds `change` to the partitions between all nodes and the points of a bit set. */
static void partition_points(uint32_t points, int change)
{
    for (uint32_t p = 0; p < world.n_points; p++) {
        for (uint32_t i = 0; i < cluster.n_nodes && (points & 1u << p) != 0; i++) {
            network_route(world.points[p].host, cluster.nodes[i].host)->partitions += change;
            network_route(cluster.nodes[i].host, world.points[p].host)->partitions += change;
        }
    }
}

/* Configures the empty cluster as the original one. Repetitions can take it past the revisions that the points know, so
 * that only the hashes differ. */
static void configure_empty_cluster(void)
{
    struct lapse_client *client = cluster_connect(OPERATOR, NULL);
    workload_configure(client);
    const int64_t until_us = sim_now_us() + (sim_chance(30) ? 3 * SECOND : 0);
    for (uint64_t i = 0; i < history_revision() && sim_now_us() < until_us; i++)
        (void)lapse_is_ok(workload_replace_policy(client, i % 2 != 0, NULL));
    lapse_client_free(client);
}

/* Returns an open session whose guard has not requested its termination, or NULL. */
static const struct known_session *find_kept_session(void)
{
    for (uint32_t i = 0; i < world.n_sessions; i++) {
        const struct known_session *session = world.sessions[i];
        if (session->handle != NULL && !session->must_end && instance_has_guard(session->instance))
            return session;
    }
    return NULL;
}

void reinstall_all(void)
{
    /* A point that connects before it has its role again is denied. Only the others compare their histories. */
    uint32_t late_points = 0;
    for (uint32_t p = 0; p < world.n_points; p++) {
        world.points[p].revision_before_rollback = world.points[p].history.revision;
        late_points |= (uint32_t)sim_chance(80) << p;
    }
    (void)faults_record(WITH_QUORUM_LOSS, NULL);
    history_freeze();
    partition_points(late_points, 1);
    start_empty_nodes(cluster.n_nodes);
    configure_empty_cluster();
    partition_points(late_points, -1);
    const int64_t deadline_us = sim_now_us() + RECONNECT_US;
    for (const struct known_session *session; (session = find_kept_session()) != NULL; thread_sleep(20 * MILLISECOND))
        if (sim_now_us() > deadline_us)
            oracle_report(NO_UNCOVERED_SESSION, "%s keeps %s", session->instance->point->id, session->description);
}
