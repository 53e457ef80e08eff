/* Provides the facts from which the edges derive failover hints (node/edge/standby.c): which nodes are silent (do not
 * respond to the leader), and which enforcement points a revocation waits for. */
#include <stdlib.h>

#include "node/core/core_lease.h"
#include "node/shared/metrics.h"

/* Limits on the points and barriers that one request examines on the core loop. Points beyond the limits are returned
 * by later requests, as earlier barriers complete. */
#define AWAITED_POINTS_MAX 4096u
#define AWAITED_BARRIERS_MAX 256u

bool core_failover_publish(struct core *core)
{
    uint64_t ids[LIMIT_PEERS] = {0};
    bool has_changed = false;
    const uint32_t n_silent = replica_silent_members(core->replica, ids);
    metric_set(METRIC_UNRESPONSIVE_NODES, n_silent);
    /* Report silent nodes only while this node holds a node lease. Without one, it could not serve the clients that
     * would move here. */
    const bool is_serving = n_silent > 0 && core_lease_is_held(core);
    for (uint32_t i = 0; i < LIMIT_PEERS; i++) {
        const uint64_t id = is_serving ? ids[i] : 0;
        if (atomic_load(&core->silent.ids[i]) != id) {
            atomic_store(&core->silent.ids[i], id);
            has_changed = true;
        }
    }
    if (has_changed)
        atomic_fetch_add(&core->silent.version, 1);
    return has_changed;
}

bool core_is_node_silent(const struct core *core, uint64_t id)
{
    for (uint32_t i = 0; i < LIMIT_PEERS; i++)
        if (atomic_load(&core->silent.ids[i]) == id)
            return id != 0;
    return false;
}

uint64_t core_silence_version(const struct core *core)
{
    return atomic_load(&core->silent.version);
}

void core_failover_list_awaited(struct core_call *call)
{
    const struct store *store = replica_store(call->core->replica);
    struct random_id instances[AWAITED_POINTS_MAX];
    struct barrier barrier = {0};
    uint32_t n = 0;
    for (uint32_t i = 0; i < AWAITED_BARRIERS_MAX && store_barrier_next_open(store, barrier.id, &barrier); i++) {
        uint32_t position = 0;
        while (n < AWAITED_POINTS_MAX && store_barrier_next_waiting(store, barrier.id, &position, &instances[n]))
            n++;
    }
    qsort(instances, n, sizeof *instances, random_id_compare);
    core_call_finish(call, buf_append(&call->response, instances, n * sizeof *instances));
}
