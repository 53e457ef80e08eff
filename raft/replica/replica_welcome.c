/* Decides which nodes' frames are accepted. A certificate proves that a peer is node 7, not that node 7 belongs to this
 * cluster. These nodes are accepted ("welcome"):
 *
 *   - members: of the configuration in force, and of the last one that is committed;
 *   - nodes that the operator names: a newcomer has no configuration yet, and after a long absence all members that it
 *     knew may be gone;
 *   - nodes named by one of the above that knows a newer configuration than ours: they have joined while we were away.
 *
 * A node's id is never used again: once a node was removed, no earlier report makes it welcome, and its own reports
 * about others no longer count. */
#include "raft/replica/replica_internal.h"

#include "base/check.h"

static bool names(const struct naming *naming, uint64_t id)
{
    for (uint32_t i = 0; i < naming->n; i++)
        if (naming->ids[i] == id)
            return true;
    return false;
}

/* Those whose word counts: anybody else could name themselves. */
static bool is_known(const struct replica *replica, uint64_t id)
{
    return consensus_is_member(replica->core, id) || names(&replica->joined, id);
}

static bool counts(const struct replica *replica, const struct naming *naming)
{
    return naming->index > replica->configuration_index && is_known(replica, naming->by);
}

bool replica_is_welcome(const struct replica *replica, uint64_t id)
{
    if (is_known(replica, id))
        return true;
    for (uint32_t i = 0; i < ARRAY_LEN(replica->namings); i++)
        if (counts(replica, &replica->namings[i]) && names(&replica->namings[i], id))
            return true;
    return false;
}

/* The one that `by` has, or a free one; NULL: as many as can be members have told of others already. */
static struct naming *naming_of(struct replica *replica, uint64_t by)
{
    struct naming *free = NULL;
    for (uint32_t i = 0; i < ARRAY_LEN(replica->namings); i++) {
        struct naming *naming = &replica->namings[i];
        if (naming->by == by)
            return naming;
        if (!counts(replica, naming))
            free = naming;
    }
    return free;
}

static void name(struct naming *naming, uint64_t by, uint64_t index, const struct members *members)
{
    *naming = (struct naming){.by = by, .index = index, .n = members->n};
    for (uint32_t i = 0; i < members->n; i++)
        naming->ids[i] = members->list[i].id;
}

bool replica_told_members(struct replica *replica, uint64_t by, uint64_t index, const struct members *members)
{
    bool is_news = index > replica->configuration_index && is_known(replica, by);
    struct naming *naming = is_news ? naming_of(replica, by) : NULL;
    if (naming != NULL)
        name(naming, by, index, members);
    return naming != NULL;
}

/* Members need nobody's word, and would still have it once they are removed. */
void replica_join(struct replica *replica, const struct members *members)
{
    struct naming *joined = &replica->joined;
    name(joined, replica->options.node_id, 0, members);
    for (uint32_t i = 0; i < joined->n;)
        if (consensus_is_member(replica->core, joined->ids[i]))
            joined->ids[i] = joined->ids[--joined->n];
        else
            i++;
}

struct slice replica_configuration(const struct replica *replica, uint64_t *index)
{
    *index = replica->configuration_index;
    return replica->configuration == NULL ? slice_of(NULL, 0) : blob_slice(replica->configuration);
}

void replica_set_configuration(struct replica *replica, struct blob *configuration, uint64_t index)
{
    struct members members;
    struct blob *old = replica->configuration;
    lapse_result result = members_decode(blob_slice(configuration), &members, NULL);
    CHECK(lapse_is_ok(result)); /* consensus takes no other */
    replica->configuration = blob_ref(configuration);
    replica->configuration_index = index;
    /* One of those whom the operator named is a member now, and says who the others are: some may have been removed before
     * this node joined, of which a snapshot says nothing. */
    for (uint32_t i = 0; i < members.n; i++)
        if (names(&replica->joined, members.list[i].id))
            replica->joined.n = 0;
    blob_unref(old);
}
