#include "tests/sim/system/pausing_leader.h"

#include <inttypes.h>

#include "base/minmax.h"
#include "tests/sim/system/availability.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/oracle.h"

#define HOUR_US (3600 * SECOND)
#define FIRST_HOUR_ELECTIONS_MAX 8u
#define LATER_HOUR_ELECTIONS_MAX 4u
#define REQUESTERS 2u
/* Mean time between two revocations of one requester. */
#define THINK_US (200 * MILLISECOND)

static void revoke_continuously(void *unused)
{
    for (; sim_now_us() < world.active_until_us; thread_sleep(sim_between(0, 2 * THINK_US)))
        availability_revoke_once();
}

static void renew_bystander(void *unused)
{
    for (; sim_now_us() < world.active_until_us; thread_sleep(HOUR_US / 2))
        availability_grant_bystander();
}

/* Moves the partition to the link between the leader and a random follower, if the leader has changed. */
static void cut_follower(const struct cluster_node *leader)
{
    static const struct host *ends[2];
    if (leader->host == ends[0])
        return;
    if (ends[0] != NULL)
        network_route(ends[0], ends[1])->partitions = network_route(ends[1], ends[0])->partitions = 0;
    ends[0] = leader->host;
    ends[1] = cluster.nodes[(leader->id + sim_below(cluster.n_nodes - 1)) % cluster.n_nodes].host;
    network_route(ends[0], ends[1])->partitions = network_route(ends[1], ends[0])->partitions = 1;
}

static void pause_leader(void)
{
    const struct cluster_node *leader = cluster_find_leader();
    const int64_t pause_us = sim_between(15 * MILLISECOND, 100 * MILLISECOND);
    if (leader == NULL) {
        thread_sleep(pause_us);
        return;
    }
    if (feature_is_enabled(WITH_CUT_FOLLOWER))
        cut_follower(leader);
    process_set_paused(leader->process, true);
    thread_sleep(pause_us);
    process_set_paused(leader->process, false);
    thread_sleep(SECOND - pause_us);
}

struct election_counts {
    uint64_t terms, on_demand, needless;
};

/* Aggregates the nodes' counters as the alert LapseFrequentElections does. */
static struct election_counts count_elections(void)
{
    struct election_counts counts = {0};
    for (const struct cluster_node *node = cluster.nodes; node < cluster.nodes + cluster.n_nodes; node++) {
        const struct replica_status status = cluster_get_status(node);
        counts.terms = max_u64(counts.terms, status.term);
        counts.on_demand += status.hints.on_demand;
        counts.needless = max_u64(counts.needless, status.hints.needless);
    }
    return counts;
}

static void run_hour(uint32_t hour)
{
    const uint64_t allowed = hour == 1 ? FIRST_HOUR_ELECTIONS_MAX : LATER_HOUR_ELECTIONS_MAX;
    const struct election_counts before = count_elections();
    for (const int64_t until_us = sim_now_us() + HOUR_US; sim_now_us() < until_us;)
        pause_leader();
    const struct election_counts after = count_elections();
    const uint64_t elections = after.terms - before.terms, on_demand = after.on_demand - before.on_demand;
    sim_trace("hour %u had %" PRIu64 " elections, %" PRIu64 " on demand and %" PRIu64 " needless", hour, elections,
              on_demand, after.needless - before.needless);
    const uint64_t counted = feature_is_enabled(WITH_CUT_FOLLOWER) ? on_demand : elections;
    if (counted > allowed)
        oracle_report(AVAILABLE, "hour %u had %" PRIu64 " elections, but at most %" PRIu64 " are allowed", hour,
                      counted, allowed);
}

void pausing_leader_run(void)
{
    world.active_until_us = sim_now_us() + PAUSING_LEADER_US;
    for (uint32_t i = 0; i < REQUESTERS; i++)
        (void)thread_spawn(revoke_continuously, NULL);
    (void)thread_spawn(renew_bystander, NULL);
    for (uint32_t hour = 1; hour <= PAUSING_LEADER_US / HOUR_US; hour++)
        run_hour(hour);
}
