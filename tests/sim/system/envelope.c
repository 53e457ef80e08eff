#include "tests/sim/system/envelope.h"

#include "base/limits.h"
#include "base/minmax.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/faults.h"
#include "tests/sim/system/history.h"
#include "tests/sim/system/members.h"

#define INTERRUPTION FEATURE_BIT(WITH_INTERRUPTION)
#define SLOW_SYNCS FEATURE_BIT(WITH_SLOW_SYNCS)
#define LOST_NODE FEATURE_BIT(WITH_LOST_NODE)
#define LOST_MINORITY (FEATURE_BIT(WITH_LOST_MINORITY) | LOST_NODE)
#define NEARBY_REGIONS FEATURE_BIT(WITH_NEARBY_REGIONS)
#define DISTANT_NODES (FEATURE_BIT(WITH_DISTANT_NODES) | NEARBY_REGIONS)
#define DISTANT_POINTS FEATURE_BIT(WITH_DISTANT_POINTS)
#define SLOW_ELECTIONS FEATURE_BIT(WITH_SLOW_ELECTIONS)
#define LOAD FEATURE_BIT(WITH_SUSTAINED_LOAD)
#define LARGE_BATCH FEATURE_BIT(WITH_LARGE_BATCH)

#define NODE_FAULTS                                                                                                    \
    (FEATURE_BIT(WITH_NODE_KILL) | FEATURE_BIT(WITH_NODE_STOP) | FEATURE_BIT(WITH_NODE_POWER_LOSS) |                   \
     FEATURE_BIT(WITH_NODE_PAUSE) | FEATURE_BIT(WITH_NODE_PARTITION) | FEATURE_BIT(WITH_QUORUM_LOSS) |                 \
     FEATURE_BIT(WITH_HUNG_DISK) | FEATURE_BIT(WITH_MEMBER_CHANGES))

/* docs/operations/topology.md#choose-a-lease summarizes this table. Each row also covers the subsets of its conditions,
 * and has tests in meson.build. */
static const struct {
    uint32_t lease_ms;
    feature_set conditions;
} leases[] = {
    {3000, LOST_MINORITY | DISTANT_POINTS | LOAD},
    {3000, LOST_NODE | DISTANT_NODES | DISTANT_POINTS | SLOW_ELECTIONS | LOAD},
    {3000, LOST_NODE | DISTANT_POINTS | LOAD | LARGE_BATCH},
    {3000, SLOW_SYNCS | LOST_NODE | DISTANT_POINTS | LOAD},
    {3000, SLOW_SYNCS | LOST_NODE | DISTANT_NODES},
    {3000, INTERRUPTION | LOST_MINORITY | LOAD},
    {3000, INTERRUPTION | NEARBY_REGIONS},
    {4000, INTERRUPTION | NEARBY_REGIONS | DISTANT_POINTS},
    {6000, SLOW_SYNCS | LOST_MINORITY | DISTANT_NODES | DISTANT_POINTS | SLOW_ELECTIONS | LOAD},
    {6000, INTERRUPTION | DISTANT_NODES | DISTANT_POINTS | SLOW_ELECTIONS},
    {7000, INTERRUPTION | SLOW_SYNCS | DISTANT_POINTS}, /* Slow syncs can make an election take three terms. */
    {15000, ALL_CONDITIONS},
};
_Static_assert(LIMIT_LEASE_MS_DEFAULT == 3000, "the table starts with the default lease");

static uint32_t overriding_lease_ms;

/* The latest network interruption of each enforcement point. */
static struct interruption {
    int64_t began_us, seen_us; /* `seen_us` is 0 before the first interruption. */
    bool is_in_progress;
    bool is_too_early; /* It began less than INTERRUPTION_GAP_US_MIN after the previous interruption. */
} interruptions[POINTS_MAX];

/* --- Leases ------------------------------------------------------------------------------------------------------- */

void envelope_override_lease(uint32_t lease_ms)
{
    overriding_lease_ms = lease_ms;
}

/* Returns the lease for the run's persistent conditions together with the `temporary` ones. */
static uint32_t find_lease_ms(feature_set temporary)
{
    feature_set conditions = temporary | (feature_is_enabled(WITH_REGIONS) ? DISTANT_NODES | SLOW_ELECTIONS : 0);
    for (enum feature feature = 0; feature < FEATURE_COUNT; feature++)
        conditions |= feature_is_enabled(feature) ? FEATURE_BIT(feature) & ALL_CONDITIONS : 0;
    if (feature_is_enabled(WITH_SLOW_CATCH_UP)) /* A follower is of no use to the majority while it catches up. */
        conditions = (conditions & ~FEATURE_BIT(WITH_SLOW_CATCH_UP)) | LOST_NODE;
    conditions &= ~(FEATURE_BIT(WITH_PAUSING_LEADER) | FEATURE_BIT(WITH_CUT_FOLLOWER)); /* They need no longer lease. */
    size_t row = 0;
    while ((conditions & ~leases[row].conditions) != 0)
        row++;
    return overriding_lease_ms != 0 ? overriding_lease_ms : leases[row].lease_ms;
}

uint32_t envelope_lease_ms(void)
{
    return find_lease_ms(0);
}

/* Returns whether the point's lease is too short for the faults that have occurred during the last lease. Without a
 * fault, any lease must suffice. */
static bool is_lease_too_short(const struct enforcement_point *point, const struct interruption *interruption)
{
    const int64_t from_us = sim_now_us() - max_i64(point->lease_ms, LIMIT_LEASE_MS_DEFAULT) * MILLISECOND;
    const feature_set lost = cluster.n_nodes > 3 ? LOST_MINORITY : LOST_NODE;
    const feature_set temporary =
        (interruption->seen_us > max_i64(from_us, 0) ? INTERRUPTION : 0) |
        (faults_occurred(FEATURE_BIT(WITH_SLOW_DISK), point, from_us, FOREVER) ? SLOW_SYNCS : 0) |
        (faults_occurred(NODE_FAULTS, point, from_us, FOREVER) ? lost : 0);
    return faults_occurred(ALL_FAULTS | NODE_FAULTS, point, from_us, FOREVER) &&
           point->lease_ms < find_lease_ms(temporary);
}

/* --- Limits ------------------------------------------------------------------------------------------------------- */

/* Returns whether the routes between two hosts are within the limits. A congested route is slower than the minimum. */
static bool is_link_usable(const struct host *a, const struct host *b, int64_t round_trip_us_max, bool must_be_open)
{
    return network_route(a, b)->congestions == 0 && network_route(b, a)->congestions == 0 &&
           network_round_trip_us(a, b) <= round_trip_us_max &&
           (!must_be_open || (network_is_open(a, b) && network_is_open(b, a)));
}

/* Returns whether a running node has not become a voter of a restored cluster yet. It does not count for a majority. */
static bool is_joining(const struct cluster_node *node)
{
    const struct replica_member *members;
    if (!feature_is_enabled(WITH_RESTORE))
        return false;
    for (uint32_t i = 0, n = replica_members(node->context->replica, &members); i < n; i++)
        if (members[i].id == node->id)
            return members[i].role != REPLICA_VOTER;
    return true;
}

/* Returns whether all nodes of the bit set `members` run, and have usable links to each other and to `host`. */
static bool can_serve(uint32_t members, const struct host *host, bool must_be_open)
{
    for (uint32_t i = 0; i < cluster.n_nodes; i++) {
        const struct cluster_node *node = &cluster.nodes[i];
        if ((members & 1u << i) == 0)
            continue;
        if (node->node == NULL || node->process->state != PROCESS_RUNNING || node->host->sync_us > MEAN_SYNC_US_MAX ||
            node->host->disk_hangs > 0 || is_joining(node) || node->is_reinstalled ||
            !is_link_usable(node->host, host, POINT_ROUND_TRIP_US_MAX, must_be_open))
            return false;
        for (uint32_t k = 0; k < i; k++)
            if ((members & 1u << k) != 0 &&
                !is_link_usable(node->host, cluster.nodes[k].host, NODE_ROUND_TRIP_US_MAX, must_be_open))
                return false;
    }
    return true;
}

static bool has_majority(const struct host *host, bool must_be_open)
{
    const uint32_t voters = members_get_voters();
    for (uint32_t members = 1; members <= voters; members++)
        if ((members & ~voters) == 0 && __builtin_popcount(members) == __builtin_popcount(voters) / 2 + 1 &&
            can_serve(members, host, must_be_open))
            return true;
    return false;
}

/* Updates the record of the latest interruption, and returns whether one is in progress that exceeds a limit. */
static bool track_interruption(struct interruption *interruption, bool is_interrupted)
{
    const int64_t now_us = sim_now_us();
    if (is_interrupted && !interruption->is_in_progress) {
        interruption->began_us = now_us;
        interruption->is_too_early =
            interruption->seen_us != 0 && now_us - interruption->seen_us < INTERRUPTION_GAP_US_MIN;
    }
    interruption->is_in_progress = is_interrupted;
    if (is_interrupted)
        interruption->seen_us = now_us;
    return is_interrupted && (interruption->is_too_early || now_us - interruption->began_us > INTERRUPTION_US_MAX);
}

bool envelope_is_exceeded(const struct instance *instance)
{
    const struct enforcement_point *point = instance->point;
    const struct host *host = instance->process->host;
    struct interruption *interruption = &interruptions[point - world.points];
    /* The condition `interruption` is within the limit, although it closes some routes early (availability.c). */
    const bool is_too_long = track_interruption(interruption, !has_majority(host, true)) && world.n_faults > 0;
    /* The feature slow-activation withholds the activation of new instances. */
    const bool is_withheld = feature_is_enabled(WITH_SLOW_ACTIVATION) && world.n_faults > 0 && world.n_operators > 0;
    /* The envelope applies to default settings, and assumes spare memory. */
    const bool is_unsupported = (feature_is_enabled(WITH_RANDOM_SETTINGS) && world.n_faults > 0) ||
                                faults_occurred(FEATURE_BIT(WITH_MEMORY_SHORTAGE), point, sim_now_us(), FOREVER);
    return is_too_long || is_withheld || is_unsupported || !has_majority(host, false) ||
           is_lease_too_short(point, interruption) || instance->process->state != PROCESS_RUNNING || point->is_locked ||
           history_is_frozen() ||
           faults_occurred(FEATURE_BIT(WITH_RESTORE) | FEATURE_BIT(WITH_AGEING), point, sim_now_us(), FOREVER);
}
