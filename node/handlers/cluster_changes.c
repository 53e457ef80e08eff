/* Changes of leadership and membership: those that operators request, and the promotion of new nodes. */
#include <inttypes.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "node/handlers/handlers_internal.h"
#include "node/health/node_health.h"
#include "node/membership/directory.h"
#include "proto/api/codec.h"
#include "proto/lapse/v1/cluster.pb.h"

/* Only operators may change leadership and membership, and only on the leader. Other nodes return UNAVAILABLE, so that
 * the client retries at another node. */
bool cluster_may_change(struct core_call *call)
{
    const struct replica_status status = context_get_status(call->context);
    if ((call->roles & ROLE_OPERATOR) == 0)
        (void)lapse_fail(&call->error, LAPSE_PERMISSION_DENIED, "only operators may change the cluster");
    else if (status.state != REPLICA_LEADER && status.leader != 0)
        (void)lapse_fail(&call->error, LAPSE_UNAVAILABLE,
                         "this node is not the leader: send the request to node %" PRIu64, status.leader);
    else if (status.state != REPLICA_LEADER)
        (void)lapse_fail(&call->error, LAPSE_UNAVAILABLE, "the cluster has no leader at present: retry later");
    return call->error.code == LAPSE_OK;
}

/* Requires an operator role that does not expire. An added node holds all state and may become the leader, even after a
 * temporary role of the operator who added it has expired. */
bool cluster_may_change_members(struct core_call *call)
{
    const struct store *store = core_call_store(call);
    uint32_t standing =
        store_standing_roles(store, slice_str(call->principal), core_call_login(call), store_time_ms(store));
    if ((call->roles & ~standing & ROLE_OPERATOR) == 0)
        return cluster_may_change(call);
    (void)lapse_fail(
        &call->error, LAPSE_PERMISSION_DENIED,
        "%s is a temporary operator and may not add, move or remove a node: ask an operator with a standing role",
        call->principal);
    return false;
}

/* The store does not contain the membership, so the leader checks for mistyped ids here. */
void handle_prefer(struct core_call *call)
{
    struct leader_preference preference = {0};
    struct command command;
    CHECK(lapse_is_ok(command_decode(buf_slice(&call->write.command), &command)) &&
          leader_preference_read(command.prefer_leader.preference, &preference));
    for (uint32_t i = 0; i < preference.n_nodes; i++) {
        if (context_find_member(call->context, preference.nodes[i].id) == NULL) {
            (void)lapse_fail(&call->error, LAPSE_FAILED_PRECONDITION,
                             "node %" PRIu64
                             " is not a member of this cluster: `lapse cluster status` lists the members",
                             preference.nodes[i].id);
            core_call_respond(call);
            return;
        }
    }
    core_call_write_as(call, slice_str(call->principal));
}

/* --- Leadership and membership ------------------------------------------------------------------------------------ */

/* A change that has to wait is stored in `member_change`, and runs again from its start in each round of housekeeping.
 * All of its checks, including the caller's role and this node's leadership, therefore hold when it takes effect. */

#define CHANGE_WAIT_MS 5000

/* The wait is shorter than the call's timeout, so that the caller receives the reason for a failure. */
static bool may_wait(const struct core_call *call)
{
    return (clock_boot_us() - call->requested_us) / 1000 < min_i64(call->timeout_ms * 3 / 4, CHANGE_WAIT_MS);
}

/* Responds with `message` or `call->error`. If `result` is UNAVAILABLE, the call waits instead while it has time. */
static void respond_or_wait(struct core_call *call, lapse_result result, const pb_msgdesc_t *type, const void *message)
{
    if (lapse_is_ok(result))
        core_call_finish(call, proto_encode(type, message, &call->response));
    else if (result.code == LAPSE_UNAVAILABLE && call->handlers->member_change == NULL && may_wait(call))
        call->handlers->member_change = call;
    else
        core_call_respond(call);
}

void cluster_resume_change(struct handlers *handlers)
{
    struct core_call *call = handlers->member_change;
    if (call == NULL)
        return;
    handlers->member_change = NULL;
    /* After a pause of this node, the caller may have given up, and the evidence for the change is outdated. */
    if (handlers->context->is_closing ||
        (clock_boot_us() - call->requested_us) / 1000 > min_i64(call->timeout_ms, 2 * CHANGE_WAIT_MS)) {
        core_call_respond(call);
        return;
    }
    call->error = (struct lapse_error){0};
    call->time_ms = context_time_ms(handlers->context);
    core_call_run_now(call);
}

/* A membership change takes effect when it is appended, so without a majority it could be neither committed nor undone.
 * Missing evidence may still arrive, so a refusal is final only when the call cannot wait any longer. */
static lapse_result check_viability(struct core_call *call, enum viability_action action)
{
    return node_health_check_change(call->handlers->parts.health, action, call->state.node.id, &call->state.node.noop,
                                    may_wait(call) ? LAPSE_UNAVAILABLE : LAPSE_FAILED_PRECONDITION, &call->error);
}

/* A transfer takes a round trip and an election. libraft aborts it after an election timeout. */
void handle_transfer(struct core_call *call)
{
    struct handlers *handlers = call->handlers;
    const lapse_v1_TransferLeadershipResponse message = {call->state.node.id};
    if (handlers->transfer != NULL) {
        core_call_refuse(call, LAPSE_UNAVAILABLE,
                         "a leadership transfer is already in progress: check `lapse cluster status`");
        return;
    }
    const bool is_target = call->state.node.id == handlers->context->config.node_id;
    const lapse_result result = is_target ? lapse_ok() : check_viability(call, VIABILITY_TRANSFER);
    if (is_target || !lapse_is_ok(result)) {
        respond_or_wait(call, result, lapse_v1_TransferLeadershipResponse_fields, &message);
    } else if (!lapse_is_ok(replica_transfer(handlers->context->replica, call->state.node.id, &call->error))) {
        core_call_respond(call);
    } else {
        handlers->transfer = call;
        handlers->transfer_until_ms = context_handover_until_ms(handlers->context);
    }
}

void cluster_check_transfer(struct handlers *handlers, uint64_t leader, int64_t now_ms)
{
    const struct core_context *context = handlers->context;
    const lapse_v1_TransferLeadershipResponse message = {leader};
    struct core_call *call = handlers->transfer;
    bool moved = leader != 0 && leader != context->config.node_id;
    if (call == NULL)
        return;
    const bool is_electing = !context->is_closing && !context_is_leader(context) && context->has_quorum;
    if (!moved && (now_ms < handlers->transfer_until_ms || is_electing))
        return;
    handlers->transfer = NULL;
    if (moved && (call->state.node.id == 0 || call->state.node.id == leader))
        core_call_finish(call, proto_encode(lapse_v1_TransferLeadershipResponse_fields, &message, &call->response));
    else if (context->is_closing || !context_is_leader(context))
        core_call_refuse(call, LAPSE_UNAVAILABLE, "an election has interrupted the leadership transfer: retry");
    else
        core_call_refuse(
            call, LAPSE_ABORTED,
            "the leadership transfer timed out: check that the target node is running and has caught up, then retry");
}

static lapse_result move_node(struct core_call *call, const char *address)
{
    const lapse_result result = check_viability(call, VIABILITY_MOVE);
    return lapse_is_ok(result)
               ? replica_move(call->context->replica, call->state.node.id, address, call->principal, &call->error)
               : result;
}

void handle_add_node(struct core_call *call)
{
    const lapse_v1_AddNodeResponse message = {.started = true};
    char address[HOST_PORT_SIZE];
    CHECK(slice_to_cstr(call->state.node.address, address, sizeof address));
    lapse_result begun;
    const struct replica_member *member = context_find_member(call->context, call->state.node.id);
    if (member != NULL && strcmp(member->address, address) == 0)
        begun = lapse_ok(); /* The change has already started. */
    else if (call->state.node.update_address)
        begun = move_node(call, address);
    else if (directory_was_removed(call->handlers->parts.directory, call->state.node.id, 0))
        begun = lapse_fail(&call->error, LAPSE_FAILED_PRECONDITION,
                           "cannot add node %" PRIu64
                           ": a removed node had this id, and its certificates would become valid again. "
                           "Create the node with a new id",
                           call->state.node.id);
    else
        begun = replica_add(call->context->replica, call->state.node.id, address, call->principal, &call->error);
    if (lapse_is_ok(begun) && !context_has_committed_member(call->context, call->state.node.id, address))
        begun = lapse_fail(&call->error, LAPSE_UNAVAILABLE, "the change is not committed yet; try again later");
    respond_or_wait(call, begun, lapse_v1_AddNodeResponse_fields, &message);
}

void handle_remove_node(struct core_call *call)
{
    const lapse_v1_RemoveNodeResponse message = {.started = true};
    lapse_result result = check_viability(call, VIABILITY_REMOVE);
    if (lapse_is_ok(result) && !call->state.node.discard_audit_records)
        result = node_health_check_last_copy(call->handlers->parts.health, call->state.node.id, &call->error);
    if (lapse_is_ok(result))
        result = replica_remove(call->context->replica, call->state.node.id, call->principal, &call->error);
    respond_or_wait(call, result, lapse_v1_RemoveNodeResponse_fields, &message);
}

void cluster_promote_newcomers(struct handlers *handlers)
{
    const struct core_context *context = handlers->context;
    const struct replica_member *members = NULL;
    struct lapse_error error;
    if (!context_is_leader(context) || handlers->member_change != NULL)
        return;
    const uint32_t n = replica_members(context->replica, &members);
    for (uint32_t i = 0; i < n; i++) {
        /* No other node can be added or removed while a new node catches up, so do not start promoting a new node that
         * is not connected in both directions. A node that rejects this leader does not connect to it. */
        if (members[i].role != REPLICA_SPARE || !peers_is_up(context->peers, members[i].id, true) ||
            !peers_is_up(context->peers, members[i].id, false))
            continue;
        /* A new node responds to the other voters only after it has received entries, so its first catch-up is
         * unconditional. The replica checks each promotion when the catch-up is complete. */
        struct log_position stored;
        if (replica_acknowledged(context->replica, members[i].id, &stored) &&
            !node_health_may_vote(handlers->parts.health, members[i].id))
            continue;
        /* The replica refuses the promotion while another one is in progress. */
        if (lapse_is_ok(replica_promote(context->replica, members[i].id, &error)))
            log_info("a new node is catching up", LOG_U64("node", members[i].id));
        return;
    }
}
