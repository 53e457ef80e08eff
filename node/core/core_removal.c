/* Which nodes were removed from the cluster, and whether this node was removed or is too old for it.
 *
 * Nothing in its own log tells a node that it was removed: the others hang up at once. But it dials them again, and is
 * told so, since they remember the data directories of former members. It believes a majority of the other voters
 * that it knows, as many as commit its removal: one of them may lag behind, lie, or be down. */
#include <inttypes.h>

#include "base/check.h"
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
    /* A node that is added again may come with another directory. At the start all members are new to this process, but
     * none of them was just added. */
    for (uint32_t i = 0; i < n && core->knows_members; i++)
        if (!core_was_dialled(core, members[i].id))
            directory_ids_forget(&core->directory_ids, members[i].id);
    core->knows_members = true;
    /* Former members are remembered as long as there is room for all that belong. */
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
            return n > 0 && !core_is_among(members, n, id);
    return false;
}

void core_welcomed(struct core *core, uint64_t by)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < core->n_turned_away_by; i++)
        if (core->turned_away_by[i] != by)
            core->turned_away_by[kept++] = core->turned_away_by[i];
    core->n_turned_away_by = kept;
}

static bool majority_says_so(const struct core *core)
{
    const struct replica_member *members = NULL;
    uint32_t n = replica_members(core->replica, &members), others = 0, say_so = 0;
    for (uint32_t i = 0; i < n; i++) {
        bool votes = members[i].role == REPLICA_VOTER, is_other = members[i].id != core->config.node_id;
        others += votes && is_other;
        for (uint32_t k = 0; k < core->n_turned_away_by && votes; k++)
            say_so += core->turned_away_by[k] == members[i].id;
    }
    return say_so > others / 2;
}

bool core_turned_away(struct core *core, uint64_t by, bool removed, struct lapse_error *error)
{
    core_welcomed(core, by); /* each counts once */
    if (core->n_turned_away_by < LIMIT_PEERS)
        core->turned_away_by[core->n_turned_away_by++] = by;
    if (!majority_says_so(core))
        return false;
    if (removed)
        (void)lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                         "this node was removed from the cluster. Its data directory is kept; to have this machine in "
                         "the cluster again, let a new node join under a new id");
    else
        (void)lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                         "the cluster was raised above feature level %" PRIu32
                         ", the highest that this program knows: upgrade this node first",
                         level_newest());
    return true;
}
