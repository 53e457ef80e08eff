/* The table of operations, and the handlers that belong to no other file. */
#include "node/handlers/barrier_wait.h"
#include "node/handlers/bulk_spellings.h"
#include "node/handlers/change_wait.h"
#include "node/handlers/handlers_internal.h"
#include "proto/api/codec.h"
#include "proto/lapse/v1/cluster.pb.h"

static void respond_with_commit(struct core_call *call, const struct store_outcome *outcome)
{
    const lapse_v1_CommitResponse message = {call->epoch, outcome->revision, outcome->time_ms};
    core_call_finish(call, proto_encode(lapse_v1_CommitResponse_fields, &message, &call->response));
}

static void respond_with_rejected_reports(struct core_call *call, const struct store_outcome *outcome)
{
    call->state.rejected_reports = outcome->rejected_reports;
    core_call_respond(call);
}

/* Writes as the first operator whose name has no asterisk. There is no such operator before INIT is applied. */
static void begin_seed(struct core_call *call)
{
    struct role_binding binding;
    for (uint32_t i = 0; store_role_at(core_call_store(call), i, &binding); i++) {
        if ((binding.roles & ROLE_OPERATOR) != 0 && memchr(binding.member.data, '*', binding.member.len) == NULL) {
            core_call_write_as(call, binding.member);
            return;
        }
    }
    core_call_refuse(call, LAPSE_UNAVAILABLE, "the cluster is not initialized yet");
}

static void begin_system_write(struct core_call *call)
{
    if (!call->context->has_quorum) {
        core_call_refuse(call, LAPSE_UNAVAILABLE, "this node has no quorum: use another node");
        return;
    }
    core_call_write_as(call, (struct slice){0});
}

static void run_store_callback(struct core_call *call)
{
    call->state.read_store(call, core_call_store(call));
    core_call_respond(call);
}

#define BACKUP_DENIAL "only operators may create backups, because a backup contains all data of the cluster"

const struct core_op_spec core_ops[CORE_OPS] = {
    [CORE_WRITE] = {.on_written = barrier_wait_on_mutation, .abandon = barrier_wait_abandon},
    [CORE_BULK_REVOKE] = {.on_written = bulk_spellings_on_revocation, .abandon = barrier_wait_abandon},
    [CORE_CHANGE] = {.on_written = barrier_wait_on_change, .abandon = barrier_wait_abandon},
    [CORE_CHANGE_BASIS] = {.on_written = change_wait_on_change, .abandon = barrier_wait_abandon},
    [CORE_SET_ROLES] = {.on_written = change_wait_on_commit, .abandon = barrier_wait_abandon},
    [CORE_END_SESSION] = {.on_written = session_wait_begin},
    [CORE_COMMIT] = {.on_written = respond_with_commit},
    [CORE_SEED_ROLES] = {begin_seed, .on_written = respond_with_commit, .is_internal = true},
    [CORE_SYSTEM_WRITE] = {begin_system_write, .on_written = respond_with_commit, .is_internal = true},
    /* The store checks the principal of each report. */
    [CORE_REPORTS] = {.on_written = respond_with_rejected_reports, .is_internal = true},
    [CORE_FLUSH_REPORTS] = {core_call_respond, .quorum = true, .is_internal = true},

    [CORE_GET] = {handle_get, .quorum = true, .stale = true},
    [CORE_LIST] = {handle_list, .quorum = true, .stale = true, .is_long = true},
    [CORE_CHECK] = {handle_check, .quorum = true},
    [CORE_PREVIEW] = {handle_preview, .quorum = true, .is_long = true},
    [CORE_OFFERS] = {handle_offers, .quorum = true, .stale = true, .is_long = true},
    [CORE_FIND_OFFER] = {handle_find_offer, .quorum = true, .is_long = true},
    [CORE_EXPLAIN] = {handle_explain, .quorum = true, .is_long = true},
    [CORE_OBJECTS] = {handle_objects, .quorum = true, .stale = true, .is_long = true},
    [CORE_FIND] = {handle_find, .quorum = true, .stale = true, .is_long = true},
    /* Enforcers may call this, because enforcement points receive all locks anyway. */
    [CORE_FIND_LEAVERS] =
        {handle_find_leavers, .quorum = true, .roles = ROLE_ENFORCER | ROLE_OPERATOR | ROLE_AUDITOR,
         .denial = "only enforcement points, operators and auditors may query which users have left: ask an "
                   "operator to assign the role"},
    [CORE_READ_STORE] = {run_store_callback, .quorum = true, .is_internal = true, .is_long = true},

    [CORE_POINTS] = {handle_points, .quorum = true, .stale = true, .is_long = true,
                     .roles = ROLE_OPERATOR | ROLE_AUDITOR,
                     .denial = "only operators and auditors may list enforcement points"},
    [CORE_FIND_POINTS] = {handle_find_points, .quorum = true, .is_long = true},
    [CORE_EXPOSURES] = {handle_exposures, .quorum = true, .is_long = true},
    [CORE_DENIALS] = {handle_denials, .quorum = true, .is_long = true, .roles = ROLE_OPERATOR | ROLE_AUDITOR,
                      .denial = "only operators and auditors may list denials: ask one of them, or see your own with "
                                "`lapse why`"},
    [CORE_SESSIONS] = {handle_sessions, .quorum = true, .stale = true, .is_long = true},
    [CORE_BARRIER] = {handle_barrier, .quorum = true, .stale = true, .is_long = true},
    [CORE_AWAITED_POINTS] = {handle_awaited_points, .is_internal = true},

    /* This lookup runs for each connection. If it is refused, the refusal of the client's next call is recorded. */
    [CORE_CALLER] = {core_call_respond, .ignores_refusal = true},
    [CORE_AUDIT_OPEN] = {handle_audit_open, .quorum = true, .stale = true},
    [CORE_WATCH_OPEN] = {handle_watch_open, .quorum = true, .may_begin = subscription_may_continue},
    [CORE_GUARD_OPEN] = {handle_guard_open, .quorum = true},
    [CORE_SECOND_STREAM_OPEN] = {handle_second_stream_open, .quorum = true},
    [CORE_SCAN] = {handle_scan, .is_long = true, .is_snapshot = true, .may_begin = subscription_may_scan},
    [CORE_SCAN_LOCKS] = {handle_scan_locks, .is_long = true, .is_snapshot = true, .may_begin = subscription_may_scan},

    [CORE_STATUS] = {handle_status},
    [CORE_ROLES] = {handle_roles, .quorum = true, .stale = true, .roles = ROLE_OPERATOR | ROLE_AUDITOR,
                    .denial = "only operators and auditors may list roles"},
    [CORE_MEMBERS] = {handle_members, .is_internal = true},
    [CORE_MEMBERS_LINEARIZABLE] = {handle_members, .quorum = true, .is_internal = true},
    [CORE_TRANSFER] = {handle_transfer, .may_begin = cluster_may_change},
    [CORE_PREFER] = {handle_prefer, .on_written = respond_with_commit, .may_begin = cluster_may_change},
    [CORE_ADD_NODE] = {handle_add_node, .may_begin = cluster_may_change_members},
    [CORE_REMOVE_NODE] = {handle_remove_node, .may_begin = cluster_may_change_members},
    [CORE_UPGRADE] = {handle_upgrade, .may_begin = cluster_may_change},
    [CORE_BACKUP] = {handle_backup, .quorum = true, .roles = ROLE_OPERATOR, .denial = BACKUP_DENIAL},
    [CORE_BACKUP_READ] = {handle_backup_read, .roles = ROLE_OPERATOR, .denial = BACKUP_DENIAL},
    [CORE_BACKUP_CONFIRM] = {handle_backup_confirm, .quorum = true, .roles = ROLE_OPERATOR, .denial = BACKUP_DENIAL},

    [CORE_ISSUERS] = {handle_issuers, .quorum = true, .is_internal = true},
    [CORE_LOGIN] = {handle_login, .quorum = true, .is_internal = true},
    [CORE_LOG_IN] = {handle_log_in, .on_written = handle_log_in_written, .on_write_failed = handle_log_in_refused,
                     .is_internal = true},
    /* Requires an operator, because other callers must not make nodes connect to addresses of their choice. */
    [CORE_TRY_ISSUER] = {handle_try_issuer, .roles = ROLE_OPERATOR,
                         .denial = "only operators may test an issuer: ask an operator to assign the role"},
};
