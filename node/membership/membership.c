#include "node/membership/membership.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "net/host_port.h"
#include "node/config/bootstrap.h"
#include "proto/command/levels.h"

/* Housekeeping rounds (ten seconds) for which a node waits for its known members before it accepts the nodes in
 * node.join. */
#define JOIN_AFTER_ROUNDS 100

struct membership {
    const struct core_context *context;
    struct directory *directory;
    uint64_t dialled[2 * LIMIT_PEERS]; /* The configured peers: members, and other nodes that the replica accepts. */
    uint32_t n_dialled;
    bool has_members;                      /* The replica has reported the membership since this process started. */
    bool met_member;                       /* A known member has connected. */
    bool has_joined;                       /* The nodes in node.join were accepted. */
    uint64_t rounds;                       /* Number of housekeeping rounds. */
    uint64_t rejecting_nodes[LIMIT_PEERS]; /* The nodes that have rejected this node as removed or too old. */
    uint32_t n_rejecting_nodes;
};

struct membership *membership_new(const struct core_context *context, struct directory *directory)
{
    struct membership *membership = mem_calloc(1, sizeof *membership);
    *membership = (struct membership){.context = context, .directory = directory};
    return membership;
}

void membership_free(struct membership *membership)
{
    free(membership);
}

/* --- Connections -------------------------------------------------------------------------------------------------- */

static bool was_dialled(const struct membership *membership, uint64_t id)
{
    for (uint32_t i = 0; i < membership->n_dialled; i++)
        if (membership->dialled[i] == id)
            return true;
    return false;
}

static void dial_members(struct membership *membership, const struct replica_member *members, uint32_t n)
{
    struct lapse_error error;
    for (uint32_t i = 0; i < n; i++) {
        if (members[i].id == membership->context->config.node_id ||
            membership->n_dialled == ARRAY_LEN(membership->dialled))
            continue;
        if (!was_dialled(membership, members[i].id))
            membership->dialled[membership->n_dialled++] = members[i].id;
        if (!lapse_is_ok(peers_set(membership->context->peers, members[i].id, members[i].address, &error)))
            log_error("cannot use the address of a member", LOG_U64("node", members[i].id),
                      LOG_STR("error", error.message));
    }
}

static void disconnect_nonmembers(struct membership *membership)
{
    uint32_t n_retained = 0;
    for (uint32_t i = 0; i < membership->n_dialled; i++)
        if (replica_accepts_peer(membership->context->replica, membership->dialled[i]))
            membership->dialled[n_retained++] = membership->dialled[i];
        else
            peers_remove(membership->context->peers, membership->dialled[i]);
    membership->n_dialled = n_retained;
}

void membership_record(struct membership *membership, const struct replica_member *members, uint32_t n)
{
    /* Discard the directory id of a newly added member, because a node that is added again may have a different data
     * directory. Skip this at startup, when all members are new to this process but none was just added. */
    for (uint32_t i = 0; i < n && membership->has_members; i++)
        if (!was_dialled(membership, members[i].id))
            directory_forget_peer(membership->directory, members[i].id);
    membership->has_members = true;
    directory_on_members(membership->directory, n);
}

void membership_connect(struct membership *membership, const struct replica_member *members, uint32_t n)
{
    disconnect_nonmembers(membership);
    dial_members(membership, members, n);
}

/* The address of a known node is accepted only from that node itself, because otherwise one faulty node could
 * disconnect all others from each other. */
void membership_on_report(struct membership *membership, uint64_t by, uint64_t index, struct slice configuration)
{
    struct members members;
    if (!lapse_is_ok(members_decode(configuration, &members, NULL)) ||
        !replica_record_reported_members(membership->context->replica, by, index, &members))
        return;
    disconnect_nonmembers(membership);
    for (uint32_t i = 0; i < members.n; i++)
        if (members.list[i].id == by || !was_dialled(membership, members.list[i].id))
            dial_members(membership, &members.list[i], 1);
}

/* --- node.join ---------------------------------------------------------------------------------------------------- */

static lapse_result read_join(const struct membership *membership, struct members *joined, struct lapse_error *error)
{
    const struct core_context *context = membership->context;
    struct cluster_plan plan = {.n_members = 0};
    char address[HOST_PORT_SIZE];
    joined->n = 0;
    lapse_result result =
        context->config.join[0] == '\0' ? lapse_ok() : cluster_members_parse(context->config.join, &plan, error);
    for (uint32_t i = 0; lapse_is_ok(result) && i < plan.n_members; i++) {
        host_port_format(&plan.members[i].address, address);
        if (!directory_was_removed(membership->directory, plan.members[i].id, 0))
            result = members_add(joined, &(struct replica_member){plan.members[i].id, address, REPLICA_SPARE}, error);
    }
    return result;
}

lapse_result membership_validate_join(const struct membership *membership, struct lapse_error *error)
{
    struct members joined;
    return read_join(membership, &joined, error);
}

/* Accepts the nodes in node.join as peers. A new node needs them because it has no members yet, and so does a node that
 * was down until all its known members were replaced. However, the nodes in node.join may have been removed since the
 * operator listed them, and only the other members have that information. A node with known members therefore first
 * gives those members time to connect.
 *
 * A node that is the only member, as after a restore, ignores node.join. The membership cannot have changed without it,
 * and it would record the directory ids of nodes that wait to be added, and then treat those nodes as removed. */
void membership_housekeep(struct membership *membership)
{
    struct members joined;
    const struct replica_member *members = NULL;
    const uint32_t n = replica_members(membership->context->replica, &members);
    if (n == 1 && members[0].id == membership->context->config.node_id)
        membership->met_member = true; /* This also applies after it has added a node. */
    bool is_time = ++membership->rounds >= JOIN_AFTER_ROUNDS || n == 0;
    if (membership->met_member || membership->has_joined || !is_time ||
        !lapse_is_ok(read_join(membership, &joined, NULL)))
        return;
    membership->has_joined = true;
    replica_join(membership->context->replica, &joined);
    dial_members(membership, joined.list, joined.n);
}

/* --- Rejections --------------------------------------------------------------------------------------------------- */

static void record_acceptance(struct membership *membership, uint64_t by)
{
    uint32_t n_retained = 0;
    for (uint32_t i = 0; i < membership->n_rejecting_nodes; i++)
        if (membership->rejecting_nodes[i] != by)
            membership->rejecting_nodes[n_retained++] = membership->rejecting_nodes[i];
    membership->n_rejecting_nodes = n_retained;
}

void membership_on_link_up(struct membership *membership, uint64_t id, bool outgoing)
{
    if (outgoing)
        record_acceptance(membership, id);
    membership->met_member |= context_find_member(membership->context, id) != NULL;
}

/* A node cannot learn of its removal from its own log, because the others disconnect at once. When the removed node
 * reconnects, the other nodes report the removal, because they keep the ids of the data directories of former members.
 * The node acts only on reports from a majority of the other voters that it knows, as many as are needed to commit its
 * removal. A single voter may lag, lie or be down. */
static bool is_rejected_by_majority(const struct membership *membership)
{
    const struct replica_member *members = NULL;
    uint32_t n = replica_members(membership->context->replica, &members), others = 0, rejections = 0;
    for (uint32_t i = 0; i < n; i++) {
        bool votes = members[i].role == REPLICA_VOTER, is_other = members[i].id != membership->context->config.node_id;
        others += votes && is_other;
        for (uint32_t k = 0; k < membership->n_rejecting_nodes && votes; k++)
            rejections += membership->rejecting_nodes[k] == members[i].id;
    }
    return rejections > others / 2;
}

bool membership_record_rejection(struct membership *membership, uint64_t by, bool removed, struct lapse_error *error)
{
    record_acceptance(membership, by); /* Count each node only once. */
    if (membership->n_rejecting_nodes < LIMIT_PEERS)
        membership->rejecting_nodes[membership->n_rejecting_nodes++] = by;
    if (!is_rejected_by_majority(membership))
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

bool membership_is_rejected(const struct membership *membership)
{
    return membership->n_rejecting_nodes > 0;
}
