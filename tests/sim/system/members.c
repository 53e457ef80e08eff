#include "tests/sim/system/members.h"

#include <stdio.h>

#include "node/membership/membership.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/faults.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/points.h"
#include "tests/sim/system/runtime/wrap.h"

#define CALL_TIMEOUT_MS 3000
/* A call that has timed out can still take effect, so the members are final only after this time without a change. */
#define STABLE_US (8 * SECOND)
#define SETTLE_US_MAX (120 * SECOND)

/* Returns the bit set of the members or of the voters in a running node's configuration. */
static uint32_t get_members(const struct cluster_node *node, bool needs_voters)
{
    const struct replica_member *members;
    uint32_t set = 0;
    for (uint32_t i = 0, n = replica_members(node->context->replica, &members); i < n; i++)
        set |= (uint32_t)(!needs_voters || members[i].role == REPLICA_VOTER) << (members[i].id - 1);
    return set;
}

uint32_t members_get_voters(void)
{
    static uint32_t voters;
    static uint64_t term;
    if (!feature_is_enabled(WITH_MEMBER_CHANGES))
        return (1u << cluster.n_nodes) - 1;
    const struct cluster_node *leader = cluster_find_leader();
    /* A deposed leader with a hung disk keeps its state and its outdated configuration. */
    if (leader != NULL && cluster_get_status(leader).term >= term) {
        term = cluster_get_status(leader).term;
        voters = get_members(leader, true);
    }
    return voters;
}

/* A node exits when a majority has reported its removal. */
WRAP(bool, membership_record_rejection,
     (struct membership * membership, uint64_t by, bool removed, struct lapse_error *error))
{
    const bool must_exit = __real_membership_record_rejection(membership, by, removed, error);
    for (struct cluster_node *node = cluster.nodes; node < cluster.nodes + cluster.n_nodes && must_exit; node++) {
        if (node->host == process_current()->host && node->may_be_removed) {
            node->is_retired = true;
            node->node = NULL;
        }
    }
    return must_exit;
}

/* Keeps the seeds of new clients current, and restarts a point that cannot start with outdated seeds, as an operator
 * must (docs/concepts/failover.md#update-the-seeds). */
static void update_seeds(void *unused)
{
    int64_t updated_us = 0;
    for (uint32_t seeds = members_get_voters();; thread_sleep(50 * MILLISECOND)) {
        if (seeds != members_get_voters()) {
            seeds = members_get_voters();
            updated_us = sim_now_us();
            cluster_set_endpoints(seeds);
        }
        for (struct enforcement_point *point = world.points; point < world.points + world.n_points; point++) {
            const struct instance *instance = point->instance;
            if (!instance_has_guard(instance) || instance->lease_seen_us != 0 || instance->is_stopping ||
                instance->started_us > updated_us || sim_now_us() < updated_us + 5 * SECOND || updated_us == 0)
                continue;
            faults_record(WITH_POINT_KILL, point)->ended_us = sim_now_us();
            point_kill(point);
            point_start(point, false);
        }
    }
}

static void remove_node(struct lapse_client *operator, struct cluster_node * node, uint32_t n_initial)
{
    struct lapse_node_change change;
    struct lapse_error error;
    uint32_t n_kept = 0;
    for (uint32_t i = 0; i < n_initial; i++)
        n_kept += !cluster.nodes[i].may_be_removed && &cluster.nodes[i] != node;
    if (n_kept == 0) /* A new node finds the cluster through the initial nodes. */
        return;
    node->may_be_removed = true;
    cluster.quorum = (uint32_t)min_i64(cluster.quorum, n_kept / 2 + 1);
    if (!lapse_is_ok(
            lapse_remove_node(operator, &(struct lapse_remove_node_args){node->id}, CALL_TIMEOUT_MS, &change, &error)))
        sim_trace("the removal failed: %s", error.message);
}

static void add_node(struct lapse_client *operator, const struct cluster_node * node)
{
    char address[NAME_SIZE];
    struct lapse_node_change change;
    struct lapse_error error;
    (void)snprintf(address, sizeof address, "%s:%d", node->host->name, PEER_PORT);
    if (!lapse_is_ok(lapse_add_node(operator, &(struct lapse_add_node_args){node->id, address}, CALL_TIMEOUT_MS,
                                    &change, &error)))
        sim_trace("the addition failed: %s", error.message);
}

static void retire_nonmembers(void)
{
    const int64_t deadline_us = sim_now_us() + SETTLE_US_MAX;
    uint32_t members = 0;
    for (int64_t changed_us = sim_now_us(); sim_now_us() - changed_us < STABLE_US; thread_sleep(100 * MILLISECOND)) {
        const struct cluster_node *leader = cluster_find_leader();
        const uint32_t current = leader != NULL ? get_members(leader, false) : 0;
        if (current == 0 || current != members || faults_occurred(ALL_FAULTS, NULL, sim_now_us(), FOREVER))
            changed_us = sim_now_us();
        members = current;
        if (sim_now_us() > deadline_us)
            oracle_report(RECOVERY, "the cluster has no stable leader after the changes of its members");
    }
    for (uint32_t i = 0; i < cluster.n_nodes; i++) {
        cluster.nodes[i].is_retired = (members & 1u << i) == 0;
        if (cluster.nodes[i].is_retired)
            cluster_kill_node(&cluster.nodes[i]);
    }
}

void members_run(void *unused)
{
    struct lapse_client *operator= cluster_connect(OPERATOR, NULL);
    const uint32_t n_initial = cluster.n_nodes;
    cluster_start_newcomers(operator);
    (void)thread_spawn(update_seeds, NULL);
    for (thread_sleep(sim_spread(100 * MILLISECOND, 4 * SECOND)); sim_now_us() < world.active_until_us;
         thread_sleep(sim_spread(20 * MILLISECOND, 3 * SECOND))) {
        struct cluster_node *leader = cluster_find_leader();
        if (leader == NULL)
            continue;
        struct cluster_node *node = sim_chance(25) ? leader : &cluster.nodes[sim_below(cluster.n_nodes)];
        const bool is_member = (get_members(leader, false) & 1u << (node->id - 1)) != 0;
        if (!is_member && node->may_be_removed) /* The ID of a removed node must not be used again. */
            continue;
        struct fault *fault = faults_record(WITH_MEMBER_CHANGES, NULL);
        sim_trace("fault %s %s", is_member ? "removes" : "adds", node->host->name);
        faults_notify_command();
        if (is_member)
            remove_node(operator, node, n_initial);
        else
            add_node(operator, node);
        fault->ended_us = sim_now_us();
    }
    lapse_client_free(operator);
    retire_nonmembers();
}
