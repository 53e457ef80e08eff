/* Decides which nodes' frames are accepted. A certificate proves that a peer is node 7, but not that node 7 belongs to
 * this cluster. The following nodes are accepted:
 * - Members of the current or the last committed configuration.
 * - Nodes that the operator lists. A joining node has no configuration yet, and after a long absence all members that a
 *   node knew may be gone.
 * - Nodes in a newer configuration that a member or a listed node reports. These nodes have joined while this node was
 *   away.
 *
 * Node IDs are never reused. After a node has been removed, it is no longer accepted on the basis of an earlier report,
 * and its own reports are ignored. */
#include "raft/replica/replica_internal.h"

#include "base/check.h"

static bool contains_node(const struct replica_node_list *naming, uint64_t id)
{
    for (uint32_t i = 0; i < naming->n; i++)
        if (naming->ids[i] == id)
            return true;
    return false;
}

static void delete_node(struct replica_node_list *naming, uint64_t id)
{
    for (uint32_t i = 0; i < naming->n; i++)
        if (naming->ids[i] == id)
            naming->ids[i] = naming->ids[--naming->n];
}

/* Returns true if the configurations that node `id` reports are trusted, because it is a member or the operator has
 * listed it. Any other node could falsely report itself as a member. */
static bool is_known(const struct replica *replica, uint64_t id)
{
    return consensus_is_member(replica->core, id) || contains_node(&replica->joined, id);
}

static bool is_valid_report(const struct replica *replica, const struct replica_node_list *naming)
{
    return naming->index > replica->configuration_index && is_known(replica, naming->by);
}

bool replica_accepts_peer(const struct replica *replica, uint64_t id)
{
    if (is_known(replica, id))
        return true;
    for (uint32_t i = 0; i < ARRAY_LEN(replica->namings); i++)
        if (is_valid_report(replica, &replica->namings[i]) && contains_node(&replica->namings[i], id))
            return true;
    return false;
}

/* Returns the slot for the report of node `by`, a free slot, or NULL if all slots hold valid reports. */
static struct replica_node_list *naming_of(struct replica *replica, uint64_t by)
{
    struct replica_node_list *free = NULL;
    for (uint32_t i = 0; i < ARRAY_LEN(replica->namings); i++) {
        struct replica_node_list *naming = &replica->namings[i];
        if (naming->by == by)
            return naming;
        if (!is_valid_report(replica, naming))
            free = naming;
    }
    return free;
}

static void set_naming(struct replica_node_list *naming, uint64_t by, uint64_t index, const struct members *members)
{
    *naming = (struct replica_node_list){.by = by, .index = index, .n = members->n};
    for (uint32_t i = 0; i < members->n; i++)
        naming->ids[i] = members->list[i].id;
}

bool replica_record_reported_members(struct replica *replica, uint64_t by, uint64_t index,
                                     const struct members *members)
{
    bool is_newer = index > replica->configuration_index && is_known(replica, by);
    struct replica_node_list *naming = is_newer ? naming_of(replica, by) : NULL;
    if (naming != NULL)
        set_naming(naming, by, index, members);
    return naming != NULL;
}

/* Current members are omitted from the operator's list. They are accepted anyway, and the list would keep them accepted
 * after their removal. */
void replica_join(struct replica *replica, const struct members *members)
{
    set_naming(&replica->joined, replica->options.node_id, 0, members);
    for (uint32_t i = 0; i < members->n; i++)
        if (consensus_is_member(replica->core, members->list[i].id))
            delete_node(&replica->joined, members->list[i].id);
}

struct slice replica_configuration(const struct replica *replica, uint64_t *index)
{
    *index = replica->configuration_index;
    return replica->configuration == NULL ? slice_of(NULL, 0) : blob_slice(replica->configuration);
}

bool replica_precedes_restore(const struct replica *replica)
{
    return store_epoch(replica->store) < replica->epoch;
}

static struct members decode_configuration(const struct blob *configuration)
{
    struct members members;
    lapse_result result = members_decode(blob_slice(configuration), &members, NULL);
    CHECK(lapse_is_ok(result)); /* Consensus accepts only valid configurations. */
    return members;
}

/* Deletes from the operator's list each node that is in the previous configuration but not in `members`. IDs may be
 * reused after a restore, so a configuration of an earlier epoch is not compared. */
static void unlist_removed_nodes(struct replica *replica, const struct members *members)
{
    if (replica->configuration == NULL || replica->configuration_epoch < replica->epoch)
        return;
    const struct members previous = decode_configuration(replica->configuration);
    for (uint32_t i = 0; i < previous.n; i++)
        if (members_find(members, previous.list[i].id) == NULL)
            delete_node(&replica->joined, previous.list[i].id);
}

void replica_set_configuration(struct replica *replica, struct blob *configuration, uint64_t index)
{
    const struct members members = decode_configuration(configuration);
    struct blob *old = replica->configuration;
    unlist_removed_nodes(replica, &members);
    replica->configuration = blob_ref(configuration);
    replica->configuration_index = index;
    replica->configuration_epoch = store_epoch(replica->store);
    blob_unref(old);
    if (replica_precedes_restore(replica))
        return;
    consensus_adopt_configuration(replica->core);
    /* A configuration with this node and a listed node replaces the operator's list. Other listed nodes may have been
     * removed before this node joined, which a snapshot would not reveal. An earlier configuration may lack the
     * leader. */
    const bool is_member = members_find(&members, replica->options.node_id) != NULL;
    for (uint32_t i = 0; i < members.n && is_member; i++)
        if (contains_node(&replica->joined, members.list[i].id))
            replica->joined.n = 0;
}
