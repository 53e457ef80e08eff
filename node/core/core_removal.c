/* Tracks which nodes were removed from the cluster, and whether this node was removed or runs a release that is too old
 * for the cluster.
 *
 * A node cannot learn of its removal from its own log, because the others disconnect at once. When the removed node
 * reconnects, the other nodes report the removal, because they keep the ids of the data directories of former members.
 * The node acts only on reports from a majority of the other voters that it knows, as many as are needed to commit its
 * removal. A single voter may lag, lie or be down. */
#include <inttypes.h>

#include "node/core/core_internal.h"
#include "proto/command/levels.h"

bool core_is_among(const struct replica_member *members, uint32_t n, uint64_t id)
{
    for (uint32_t i = 0; i < n; i++)
        if (members[i].id == id)
            return true;
    return false;
}

bool core_was_dialled(const struct core *core, uint64_t id)
{
    for (uint32_t i = 0; i < core->n_dialled; i++)
        if (core->dialled[i] == id)
            return true;
    return false;
}

void core_remember_members(struct core *core, const struct replica_member *members, uint32_t n)
{
    struct directory_ids *ids = &core->directory_ids;
    /* Discard the directory id of a newly added member, because a node that is added again may have a different data
     * directory. Skip this at startup, when all members are new to this process but none was just added. */
    for (uint32_t i = 0; i < n && core->has_members; i++)
        if (!core_was_dialled(core, members[i].id))
            directory_ids_forget(&core->directory_ids, members[i].id);
    core->has_members = true;
    /* Discard the directory ids of former members until the table has space for all current members. */
    for (uint32_t i = 0; i < ids->n && ids->n + n > LIMIT_PEERS;) {
        if (core_is_among(members, n, ids->known[i].node))
            i++;
        else
            directory_ids_forget(ids, ids->known[i].node);
    }
}

bool core_was_removed(const struct core *core, uint64_t id, uint64_t directory_id)
{
    const struct replica_member *members = NULL;
    uint32_t n = replica_members(core->replica, &members);
    const struct directory_ids *ids = &core->directory_ids;
    for (uint32_t i = 0; i < ids->n; i++)
        if (ids->known[i].node == id && (directory_id == 0 || ids->known[i].id == directory_id))
            return n > 0 && !ids->known[i].is_provisional && !core_is_among(members, n, id);
    return false;
}

void core_record_acceptance(struct core *core, uint64_t by)
{
    uint32_t n_retained = 0;
    for (uint32_t i = 0; i < core->n_rejecting_nodes; i++)
        if (core->rejecting_nodes[i] != by)
            core->rejecting_nodes[n_retained++] = core->rejecting_nodes[i];
    core->n_rejecting_nodes = n_retained;
}

static bool is_rejected_by_majority(const struct core *core)
{
    const struct replica_member *members = NULL;
    uint32_t n = replica_members(core->replica, &members), others = 0, rejections = 0;
    for (uint32_t i = 0; i < n; i++) {
        bool votes = members[i].role == REPLICA_VOTER, is_other = members[i].id != core->config.node_id;
        others += votes && is_other;
        for (uint32_t k = 0; k < core->n_rejecting_nodes && votes; k++)
            rejections += core->rejecting_nodes[k] == members[i].id;
    }
    return rejections > others / 2;
}

bool core_record_rejection(struct core *core, uint64_t by, bool removed, struct lapse_error *error)
{
    core_record_acceptance(core, by); /* Count each node only once. */
    if (core->n_rejecting_nodes < LIMIT_PEERS)
        core->rejecting_nodes[core->n_rejecting_nodes++] = by;
    if (!is_rejected_by_majority(core))
        return false;
    if (removed)
        (void)lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                         "this node was removed from the cluster. Its data directory was not deleted. To use this "
                         "machine again, join it as a new node with a new ID");
    else
        (void)lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                         "the cluster's feature level is above %" PRIu32
                         ", the highest that this version supports: upgrade this node first",
                         level_newest());
    return true;
}
