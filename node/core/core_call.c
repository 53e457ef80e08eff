/* Handles a call on the core loop: authorizes the caller, waits for a quorum if one is needed, and encodes the response
 * as a lapse.v1 message.
 *
 *   run --> [allowed?] --> write: replica_write --> on_written --+
 *                      \-> read:  replica_read  --> on_read    --+--> core_call_respond
 *                      \-> at once (STATUS, SCAN, TRANSFER)    --+
 *
 * Responses are encoded directly from the store with base/wire.h, so that the core loop fills no generated struct of
 * many kilobytes. Field numbers are those of proto/lapse/v1. The end-to-end tests decode every response with generated
 * code. */
#include "base/check.h"
#include "base/clock.h"
#include "node/core/core_audit.h"
#include "node/core/core_barrier.h"
#include "node/core/core_internal.h"
#include "node/core/core_refusals.h"
#include "node/shared/metrics.h"
#include "proto/api/codec.h"
#include "proto/lapse/v1/cluster.pb.h"

const struct store *core_call_store(const struct core_call *call)
{
    return replica_store(call->core->replica);
}

void core_call_respond(struct core_call *call)
{
    if (call->error.code != LAPSE_OK)
        core_refusals_call(call);
    core_call_return(call);
}

void core_call_refuse(struct core_call *call, enum lapse_code code, const char *message)
{
    (void)lapse_fail(&call->error, code, "%s", message);
    core_call_respond(call);
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

struct response_position core_call_position(const struct core_call *call)
{
    return (struct response_position){.epoch = call->epoch, .revision = call->revision, .time_ms = call->time_ms};
}

void core_call_set_now(struct core_call *call, int64_t time_ms)
{
    call->epoch = store_epoch(core_call_store(call));
    call->revision = store_revision(core_call_store(call));
    call->cluster = call->core->cluster;
    call->time_ms = time_ms;
}

void core_call_finish(struct core_call *call, lapse_result encoded)
{
    if (!lapse_is_ok(encoded))
        (void)lapse_fail(&call->error, LAPSE_RESOURCE_EXHAUSTED,
                         "the response is too large: request a smaller page size");
    core_call_respond(call);
}

static void run_store_callback(struct core_call *call)
{
    call->read_store(call, core_call_store(call));
    core_call_respond(call);
}

/* --- Writes ------------------------------------------------------------------------------------------------------- */

static void on_written(struct replica_write *write, const struct store_outcome *outcome);

/* Returns whether the call may append to the log. A locked caller may still cancel, complete and revoke its own grants,
 * but nothing else. A caller without a role may write nothing. */
static bool may_write(const struct core_call *call)
{
    const struct store *store = core_call_store(call);
    struct command command;
    if (core_call_roles(call) != 0)
        return true;
    if (store_roles_bound(store, slice_str(call->principal)) == 0)
        return false;
    CHECK(lapse_is_ok(command_decode(buf_slice(&call->command), &command)));
    return command.type == COMMAND_CANCEL || command.type == COMMAND_COMPLETE || command.type == COMMAND_REVOKE;
}

static void begin_write(struct core_call *call)
{
    metric_add(METRIC_WRITES, 1);
    call->write_begun_us = clock_boot_us();
    call->write = (struct replica_write){
        .done = on_written, .owner = call, .repeat_only = call->repeat_only, .received_us = call->requested_us};
    replica_write_encoded(call->core->replica, &call->write, buf_slice(&call->command), call->timeout_ms);
}

void core_call_write_as(struct core_call *call, struct slice principal)
{
    struct command command;
    CHECK(lapse_is_ok(command_decode(buf_slice(&call->command), &command)));
    command.principal = principal;
    call->write = (struct replica_write){.done = on_written, .owner = call, .received_us = call->requested_us};
    replica_write(call->core->replica, &call->write, &command, call->timeout_ms);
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
    if (!core_has_quorum(call->core)) {
        core_call_refuse(call, LAPSE_UNAVAILABLE, "this node has no quorum: use another node");
        return;
    }
    call->write_begun_us = clock_boot_us();
    core_call_write_as(call, (struct slice){0});
}

static void on_written(struct replica_write *write, const struct store_outcome *outcome)
{
    struct core_call *call = write->owner;
    call->error = outcome->error;
    if (outcome->error.code != LAPSE_OK) {
        metric_add(METRIC_WRITES_FAILED,
                   outcome->error.code == LAPSE_UNKNOWN || outcome->error.code == LAPSE_UNAVAILABLE);
        if (call->op == CORE_LOG_IN)
            core_login_refused(call);
        else
            core_call_respond(call);
        return;
    }
    metric_took(HISTOGRAM_COMMIT, clock_boot_us() - call->write_begun_us);
    call->epoch = store_epoch(core_call_store(call));
    call->revision = call->written = outcome->revision;
    call->repeated = outcome->repeated;
    call->time_ms = outcome->time_ms;
    const lapse_v1_CommitResponse message = {call->epoch, call->revision, call->time_ms};
    if (call->op == CORE_END_SESSION)
        core_session_wait(call, outcome->grant);
    else if (call->op == CORE_LOG_IN)
        core_login_respond(call);
    else if (call->op == CORE_SYSTEM_WRITE)
        core_call_respond(call);
    else if (call->op == CORE_SET_ROLES || call->op == CORE_SEED_ROLES || call->op == CORE_PREFER)
        core_call_finish(call, proto_encode(lapse_v1_CommitResponse_fields, &message, &call->response));
    else
        core_barrier_committed(call, outcome); /* Other writes than revocations have no barrier and do not wait. */
}

/* --- Dispatch ----------------------------------------------------------------------------------------------------- */

static const struct {
    void (*run)(struct core_call *call);
    bool writes;
    bool quorum; /* Linearizable: a quorum must respond first. */
    bool stale; /* The caller may request a read without a quorum. Set only for reads that never decide about access. */
    bool is_internal; /* Issued by the node itself, so no role is checked. */
    bool is_long;     /* The operation is an expensive read, which run_queue.c schedules. */
} ops[CORE_OPS] = {
    [CORE_WRITE] = {.writes = true},
    [CORE_SET_ROLES] = {.writes = true},
    [CORE_SEED_ROLES] = {begin_seed, .is_internal = true},
    [CORE_GET] = {core_grants_get, .quorum = true, .stale = true},
    [CORE_LIST] = {core_grants_list, .quorum = true, .stale = true, .is_long = true},
    [CORE_CHECK] = {core_grants_check, .quorum = true},
    [CORE_PREVIEW] = {core_grants_preview, .quorum = true, .is_long = true},
    [CORE_OFFERS] = {core_offers_list, .quorum = true, .stale = true, .is_long = true},
    [CORE_FIND_OFFER] = {core_offers_find, .quorum = true, .is_long = true},
    [CORE_EXPLAIN] = {core_explain, .quorum = true, .is_long = true},
    [CORE_CALLER] = {core_call_respond},
    [CORE_MEMBERS] = {core_membership_list, .is_internal = true},
    [CORE_MEMBERS_LINEARIZABLE] = {core_membership_list, .quorum = true, .is_internal = true},
    [CORE_AWAITED_POINTS] = {core_failover_list_awaited, .is_internal = true},
    [CORE_STATUS] = {core_cluster_status},
    [CORE_ROLES] = {core_cluster_roles, .quorum = true, .stale = true},
    [CORE_FIND] = {core_find, .quorum = true, .stale = true, .is_long = true},
    [CORE_FIND_LEAVERS] = {core_find_leavers, .quorum = true},
    [CORE_TRANSFER] = {core_cluster_transfer},
    [CORE_PREFER] = {core_cluster_prefer},
    [CORE_ADD_NODE] = {core_cluster_add_node},
    [CORE_REMOVE_NODE] = {core_cluster_remove_node},
    [CORE_UPGRADE] = {core_upgrade},
    [CORE_WATCH_OPEN] = {core_subscriptions_open_watch, .quorum = true},
    [CORE_GUARD_OPEN] = {core_subscriptions_open_guard, .quorum = true},
    [CORE_BULK_REVOKE] = {.writes = true},
    [CORE_REVOKE_FOLLOW] = {.writes = true},
    [CORE_FOLLOW] = {core_barrier_follow, .is_internal = true}, /* The revocation was already authorized. */
    [CORE_POINTS] = {core_points_list, .quorum = true, .stale = true, .is_long = true},
    [CORE_EXPOSURES] = {core_exposures_list, .quorum = true, .is_long = true},
    [CORE_FIND_POINTS] = {core_points_find, .quorum = true, .is_long = true},
    [CORE_SESSIONS] = {core_sessions_list, .quorum = true, .stale = true, .is_long = true},
    [CORE_END_SESSION] = {.writes = true},
    [CORE_BARRIER] = {core_points_barrier, .quorum = true, .stale = true, .is_long = true},
    [CORE_CHANGE] = {.writes = true},
    [CORE_OBJECTS] = {core_objects_list, .quorum = true, .stale = true, .is_long = true},
    [CORE_ISSUERS] = {core_issuers_list, .quorum = true, .is_internal = true},
    [CORE_LOGIN] = {core_login_find, .quorum = true, .is_internal = true},
    [CORE_LOG_IN] = {core_login_begin, .is_internal = true},
    [CORE_TRY_ISSUER] = {core_issuer_try},
    [CORE_READ_STORE] = {run_store_callback, .quorum = true, .is_internal = true, .is_long = true},
    [CORE_SYSTEM_WRITE] = {begin_system_write, .is_internal = true},
    [CORE_AUDIT_OPEN] = {core_audit_opened, .quorum = true, .stale = true},
    [CORE_BACKUP] = {core_backup_begin, .quorum = true},
    [CORE_BACKUP_READ] = {core_backup_read},
    [CORE_BACKUP_CONFIRM] = {core_backup_confirm, .quorum = true},
    [CORE_SCAN] = {core_subscriptions_scan, .is_long = true},
    [CORE_SCAN_LOCKS] = {core_subscriptions_scan_locks, .is_long = true},
};

static void refuse_caller(struct core_call *call)
{
    if (!lapse_is_ok(store_is_enabled(core_call_store(call), slice_str(call->principal), &call->error))) {
        core_call_respond(call);
        return;
    }
    if (!store_login_is_live(core_call_store(call), slice_str(call->principal), core_call_login(call))) {
        core_call_refuse(call, LAPSE_UNAUTHENTICATED, LOGIN_HAS_ENDED);
        return;
    }
    bool locked = store_roles_bound(core_call_store(call), slice_str(call->principal)) != 0;
    (void)lapse_fail(&call->error, LAPSE_PERMISSION_DENIED,
                     locked ? "%s is locked: see `lapse locks` for the reason, and ask an operator to remove the lock"
                            : "%s has no role: an operator can assign one with `lapse cluster roles set`",
                     call->principal);
    core_call_respond(call);
}

/* Returns whether the local domains have changed since the call's names were canonicalized. The caller's own name may
 * then be outdated too, so its roles cannot be determined. */
static bool has_old_names(const struct core_call *call)
{
    return call->names != store_local_domains(core_call_store(call))->revision && !ops[call->op].is_internal;
}

/* Returns whether the call belongs to an enforcer's watch while cluster time is unverified. While the time is
 * unverified every check is denied, but a watch's snapshot cannot express that. Operators keep their watches, because
 * they have to set the time. */
static bool is_watch_suspended(const struct core_call *call)
{
    return call->is_watch && (call->roles & (ROLE_ENFORCER | ROLE_OPERATOR)) == ROLE_ENFORCER &&
           store_cluster_time(core_call_store(call))->unverified;
}

void core_call_run_now(struct core_call *call)
{
    core_call_set_now(call, call->time_ms);
    core_call_look_up_caller(call);
    if (has_old_names(call)) {
        core_call_refuse(call, LAPSE_UNAVAILABLE, LOCAL_DOMAINS_CHANGED);
        return;
    }
    if (call->roles == 0 && !ops[call->op].is_internal) {
        refuse_caller(call);
        return;
    }
    if (!store_serves(core_call_store(call), slice_str(call->principal)) && !ops[call->op].is_internal) {
        core_call_refuse(call, LAPSE_FAILED_PRECONDITION, CLUSTER_IS_CLOSED);
        return;
    }
    if (is_watch_suspended(call)) {
        core_call_refuse(call, LAPSE_UNAVAILABLE, TIME_UNVERIFIED_MESSAGE);
        return;
    }
    ops[call->op].run(call);
}

/* Runs or queues an operation. A queued read sees the store as it is when it runs. That is later than the quorum's
 * confirmation, so the read is still linearizable. */
static void run_op(struct core_call *call, int64_t time_ms)
{
    call->time_ms = time_ms;
    if (ops[call->op].is_long && !call->core->closing)
        core_run_queue_add(call);
    else
        core_call_run_now(call);
}

static bool has_leader(const struct core_call *call)
{
    struct replica_status status;
    replica_get_status(call->core->replica, &status);
    return status.leader != 0;
}

static bool reaches_majority(const struct core *core)
{
    struct diagnosis diagnosis;
    core_health_diagnose(core, &diagnosis);
    return diagnosis_reaches_majority(&diagnosis);
}

static void refuse_without_quorum(struct core_call *call)
{
    const char *reason = "no leader yet: an election requires more than half of the nodes to be running and connected. "
                         "Start the missing nodes, or retry";
    if (call->core->n_rejecting_nodes > 0)
        reason =
            "at least one other node rejects this node because this node was removed or its version is too old: use "
            "another node";
    else if (core_is_disk_stalled(call->core))
        reason = "this node's disk is stalled: use another node";
    else if (has_leader(call))
        reason = "timeout: no quorum responded. Retry, or check `lapse cluster status`";
    else if (call->core->closing) /* The connections to the other nodes are already freed. */
        reason = "this node is stopping: use another node";
    else if (reaches_majority(call->core))
        reason =
            "no leader yet, although this node reaches more than half of the nodes. Retry, or check `lapse cluster "
            "status` for slow disks, pauses and network problems";
    core_call_refuse(call, LAPSE_UNAVAILABLE, reason);
}

static void on_read(struct replica_read *read, lapse_result result, int64_t time_ms)
{
    struct core_call *call = read->owner;
    if (!lapse_is_ok(result)) {
        if (result.code == LAPSE_UNAVAILABLE)
            refuse_without_quorum(call);
        else
            core_call_refuse(call, result.code, lapse_code_name(result.code));
        return;
    }
    if (core_time_ms(call->core) == 0)
        core_time_note(call->core, time_ms);
    if (!ops[call->op].writes)
        run_op(call, time_ms);
    else if (has_old_names(call))
        core_call_refuse(call, LAPSE_UNAVAILABLE, LOCAL_DOMAINS_CHANGED);
    else if (may_write(call))
        begin_write(call);
    else
        refuse_caller(call);
}

static void begin_read(struct core_call *call)
{
    metric_add(METRIC_READS, 1);
    call->read = (struct replica_read){.done = on_read, .owner = call};
    replica_read(call->core->replica, &call->read, call->timeout_ms);
}

void core_call_run(struct mail *mail)
{
    struct core_call *call = CONTAINER_OF(mail, struct core_call, mail);
    if (call->core->closing) {
        core_call_refuse(call, LAPSE_UNAVAILABLE, "this node is stopping: use another node");
        return;
    }
    /* A caller without a role may have a role assignment that this node has not applied yet, as is the case for all
     * assignments just after a restart. Check again after a quorum read, so that unauthorized callers cannot write to
     * the log and authorized ones are not refused. The store checks the roles of every command again. */
    bool has_no_role = !ops[call->op].is_internal && core_call_roles(call) == 0;
    if (call->stale && ops[call->op].stale && !has_no_role) {
        /* A node that started without its peers has no current cluster time, so use the time of the last applied
         * command. */
        int64_t now_ms = core_time_ms(call->core), applied_ms = store_time_ms(core_call_store(call));
        run_op(call, now_ms > applied_ms ? now_ms : applied_ms);
        return;
    }
    bool needs_quorum = ops[call->op].writes || ops[call->op].quorum || has_no_role;
    if (needs_quorum && !core_has_quorum(call->core))
        refuse_without_quorum(call);
    else if (ops[call->op].writes && may_write(call))
        begin_write(call);
    else if (ops[call->op].writes || ops[call->op].quorum)
        begin_read(call);
    else if (!has_no_role)
        run_op(call, core_time_ms(call->core));
    else if (has_leader(call))
        begin_read(call);
    else
        refuse_without_quorum(call);
}
