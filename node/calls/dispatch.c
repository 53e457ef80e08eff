/* Decides whether a call writes, waits for a quorum, or runs at once (call_path.h).
 *
 * A call waits for its caller's turn (base/turns.h) after core_call_run, and again after on_read. After each wait, it
 * is discarded if its caller no longer waits (docs/design/replication.md#late-writes). */
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "node/calls/call_path_internal.h"
#include "node/health/node_health.h"
#include "node/shared/metrics.h"
#include "store/command_table.h"

/* Returns `command`, or NULL if the call has no well-formed command. */
static const struct command *decode_command(const struct core_call *call, struct command *command)
{
    const struct slice bytes = buf_slice(&call->write.command);
    return bytes.len > 0 && lapse_is_ok(command_decode(bytes, command)) ? command : NULL;
}

/* Runs or queues an operation. A queued read sees the store as it is when it runs. That is later than the quorum's
 * confirmation, so the read is still linearizable. */
static void run_op(struct core_call *call, int64_t time_ms)
{
    call->time_ms = time_ms;
    call->time_set_us = clock_boot_us();
    if (call->spec->is_long && !call->context->is_closing)
        run_queue_add(call);
    else
        core_call_run_now(call);
}

static void refuse_without_quorum(struct core_call *call)
{
    core_call_refuse(call, LAPSE_UNAVAILABLE, node_health_explain_no_quorum(call->path->health));
}

static void continue_after_read(struct core_call *call)
{
    struct command decoded;
    const struct command *command = decode_command(call, &decoded);
    if (core_call_discard_if_not_awaited(call))
        return;
    if (call->context->is_closing)
        core_call_refuse(call, LAPSE_UNAVAILABLE, "this node is stopping: use another node");
    else if (call->spec->begin != NULL)
        run_op(call, core_call_current_time(call));
    else if (core_call_has_old_names(call))
        core_call_refuse(call, LAPSE_UNAVAILABLE, LOCAL_DOMAINS_CHANGED);
    else if (core_call_may_write(call, command))
        writes_submit(call, command);
    else
        core_call_refuse_caller(call);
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
    if (context_time_ms(call->context) == 0)
        node_clock_publish(call->context->clock, time_ms);
    call->time_ms = time_ms;
    call->time_set_us = clock_boot_us();
    core_call_take_turn(call, call->context->turns, continue_after_read);
}

static void begin_read(struct core_call *call)
{
    const int64_t timeout_ms = core_call_remaining_ms(call);
    metric_add(METRIC_READS, 1);
    call->read = (struct replica_read){.done = on_read, .owner = call};
    if (call->awaits_reports) {
        call->read.whole_log = true;
        call->read.whole_log_until_us = clock_boot_us() + min_i64(timeout_ms / 2, LIMIT_REPORTS_READ_MS) * 1000;
    }
    replica_read(call->context->replica, &call->read, timeout_ms);
}

/* Keeps a call that needs no quorum while this node is about to apply a restore without a leader, because the caller's
 * roles are unknown until then. Returns false if the call does not wait. */
static bool await_replay(struct core_call *call)
{
    const struct core_op_spec *op = call->spec;
    struct call_path *path = call->path;
    if (op->is_internal || op->begin == NULL || (op->quorum && !(call->stale && op->stale)) ||
        path->n_replay_waiters == REPLAY_WAITERS_MAX || !replica_precedes_restore(call->context->replica))
        return false;
    const struct replica_status status = context_get_status(call->context);
    if (status.leader != 0 || status.applied_index >= status.commit_index)
        return false;
    path->replay_waiters[path->n_replay_waiters++] = call;
    return true;
}

static void dispatch_call(struct core_call *call)
{
    const struct core_op_spec *op = call->spec;
    struct command decoded;
    const struct command *command = decode_command(call, &decoded);
    call->write.only_ends_access = command != NULL && command_only_ends_access(command);
    if (core_call_discard_if_not_awaited(call))
        return;
    if (call->context->is_closing) {
        core_call_refuse(call, LAPSE_UNAVAILABLE, "this node is stopping: use another node");
        return;
    }
    if (await_replay(call))
        return;
    /* A caller without a role may have a role assignment that this node has not applied yet, as is the case for all
     * assignments just after a restart. Check again after a quorum read, so that unauthorized callers cannot write to
     * the log and authorized ones are not refused. The store checks the roles of every command again.
     * Roles from before a restore do not count. */
    bool has_no_role =
        !op->is_internal && (core_call_roles(call) == 0 || replica_precedes_restore(call->context->replica));
    if (call->stale && op->stale && !has_no_role) {
        /* A node that started without its peers has no current cluster time, so use the time of the last applied
         * command. */
        int64_t now_ms = context_time_ms(call->context), applied_ms = store_time_ms(core_call_store(call));
        run_op(call, now_ms > applied_ms ? now_ms : applied_ms);
        return;
    }
    const bool writes = op->begin == NULL;
    const bool needs_quorum = writes || op->quorum;
    if ((needs_quorum || has_no_role) && !call->context->has_quorum)
        refuse_without_quorum(call);
    else if (writes && core_call_may_write(call, command))
        writes_submit(call, command);
    else if (needs_quorum || (has_no_role && context_get_status(call->context).leader != 0))
        begin_read(call);
    else if (has_no_role)
        refuse_without_quorum(call);
    else
        run_op(call, context_time_ms(call->context));
}

void dispatch_replay_waiters(struct call_path *path)
{
    const uint32_t n = path->n_replay_waiters;
    path->n_replay_waiters = 0;
    for (uint32_t i = 0; i < n; i++) /* A call that waits again gets its own slot, or an earlier one. */
        dispatch_call(path->replay_waiters[i]);
}

void core_call_run(struct mail *mail)
{
    struct core_call *call = CONTAINER_OF(mail, struct core_call, mail);
    core_call_take_turn(call, call->context->turns, dispatch_call);
}

/* --- The loop's interface ----------------------------------------------------------------------------------------- */

struct call_path *call_path_new(const struct core_context *context, const struct node_health *health,
                                struct denials *denials)
{
    struct call_path *path = mem_calloc(1, sizeof *path);
    *path = (struct call_path){.context = context, .health = health, .denials = denials};
    run_queue_init(path);
    return path;
}

void call_path_free(struct call_path *path)
{
    write_shares_free(&path->writes.shares);
    free(path);
}

bool call_path_submit(struct call_path *path, struct core_call *call)
{
    call->context = path->context;
    call->path = path;
    call->mail.run = core_call_run;
    core_call_count_memory(call);
    return mailbox_post(path->context->mailbox, &call->mail);
}

void call_path_tick(struct call_path *path)
{
    writes_tick(path);
    run_queue_tick(path);
}

int64_t call_path_next_due_us(struct call_path *path)
{
    const int64_t reads_due_us = run_queue_next_due_us(path);
    return min_i64(reads_due_us, writes_next_due_us(path));
}
