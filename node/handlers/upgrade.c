/* Raises the feature level (proto/command/levels.h): checks that all nodes and points support it, and issues the
 * command.
 *
 * - Nodes report their level when they connect to the leader (raft/peers/peer_frame.h).
 * - Points report their level when they register. The store checks them again when it applies the command.
 *
 * A node that has not connected since this node started also blocks the upgrade, because it may be an old node that is
 * down. */
#include "node/handlers/handlers_internal.h"
#include "proto/command/levels.h"

void upgrade_update_replica(struct handlers *handlers)
{
    const struct replica_member *members = NULL;
    uint32_t n = replica_members(handlers->context->replica, &members);
    bool upgrading = handlers->raising > 0;
    for (uint32_t i = 0; i < n; i++) {
        struct peer_program program = context_get_program(handlers->context, members[i].id);
        upgrading |=
            program.level != 0 && (program.level != level_newest() || strcmp(program.release, LAPSE_VERSION) != 0);
    }
    replica_suspend_preference(handlers->context->replica, upgrading);
}

/* Adds the nodes that do not support the requested level to the response, and counts them. */
static lapse_result add_old_nodes(struct core_call *call, uint32_t *n_old)
{
    const struct replica_member *members = NULL;
    uint32_t n = replica_members(call->context->replica, &members);
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < n && lapse_is_ok(result); i++) {
        struct peer_program program = context_get_program(call->context, members[i].id);
        if (program.level >= call->state.upgrade.level)
            continue;
        ++*n_old;
        const struct node_status node = {.id = members[i].id,
                                         .address = slice_str(members[i].address),
                                         .version = slice_str(program.release),
                                         .level = program.level};
        result = PROTO_ENCODE_ITEM(&call->response, node_status, API_FIELD_UPGRADE_RESPONSE_NODES, &node);
    }
    return result;
}

static lapse_result add_old_points(struct core_call *call, uint32_t *n_old)
{
    struct point point;
    lapse_result result = lapse_ok();
    uint32_t n = 0;
    for (uint32_t i = 0; lapse_is_ok(result) && store_point_at(core_call_store(call), i, &point); i++) {
        if (point.level >= call->state.upgrade.level || point.fenced ||
            scope_contains(call->state.upgrade.skip_points, point.id))
            continue;
        if (n++ < LIMIT_PAGE)
            result = PROTO_ENCODE_ITEM(&call->response, point, API_FIELD_UPGRADE_RESPONSE_POINTS, &point);
    }
    *n_old += n;
    return result;
}

/* Starts the response. The nodes and points that block the upgrade are appended to it. Once the level has been raised,
 * nothing is appended. */
static lapse_result begin_response(struct core_call *call)
{
    return PROTO_ENCODE(&call->response, upgrade_response, .level = store_level(core_call_store(call)),
                        .requested_level = call->state.upgrade.level);
}

static void on_raised(struct replica_write *write, const struct store_outcome *outcome)
{
    struct core_call *call = write->owner;
    call->handlers->raising--;
    core_call_set_outcome(call, outcome);
    if (outcome->error.code != LAPSE_OK) {
        core_call_respond(call);
        return;
    }
    buf_clear(&call->response);
    core_call_finish(call, begin_response(call));
}

void handle_upgrade(struct core_call *call)
{
    uint32_t n_old = 0;
    bool is_reached = store_level(core_call_store(call)) >= call->state.upgrade.level;
    lapse_result result = begin_response(call);
    if (lapse_is_ok(result) && !is_reached)
        result = add_old_nodes(call, &n_old);
    if (lapse_is_ok(result) && !is_reached)
        result = add_old_points(call, &n_old);
    if (!lapse_is_ok(result) || is_reached || n_old > 0 || call->state.upgrade.dry_run) {
        core_call_finish(call, result);
    } else {
        call->handlers->raising++;
        upgrade_update_replica(call->handlers);
        /* Only this node has verified that the others support the level, so the write must not be forwarded to a new
         * leader. */
        call->write.proposal = (struct replica_write){.done = on_raised,
                                                      .owner = call,
                                                      .leader_only = true,
                                                      .received_us = call->requested_us,
                                                      .check_caller = core_call_check_caller};
        replica_write_encoded(call->context->replica, &call->write.proposal, buf_slice(&call->write.command),
                              core_call_remaining_ms(call));
    }
}
