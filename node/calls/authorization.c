/* Decides whether a caller may write, or may begin an operation. The store checks each command's caller again. */
#include "base/clock.h"
#include "node/calls/call_path_internal.h"
#include "store/command_table.h"

/* A locked caller may still cancel, complete and revoke its own grants, but nothing else. A caller without a role may
 * write nothing. */
bool core_call_may_write(const struct core_call *call, const struct command *command)
{
    if (call->spec->is_internal || core_call_roles(call) != 0)
        return true;
    return store_roles_bound(core_call_store(call), slice_str(call->principal)) != 0 && command != NULL &&
           (command_spec_of(command->type)->flags & CMD_WHILE_LOCKED) != 0;
}

void core_call_refuse_caller(struct core_call *call)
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
                     locked ? "%s is locked: an operator can see the reason with `lapse locks`, and lift the lock"
                            : "%s has no role: an operator can assign one with `lapse cluster roles set`",
                     call->principal);
    core_call_respond(call);
}

bool core_call_has_old_names(const struct core_call *call)
{
    return call->names != store_local_domains(core_call_store(call))->revision && !call->spec->is_internal;
}

void core_call_run_now(struct core_call *call)
{
    const struct core_op_spec *op = call->spec;
    if (op->is_long && core_call_discard_if_not_awaited(call))
        return;
    call->epoch = store_epoch(core_call_store(call));
    call->revision = store_revision(core_call_store(call));
    core_call_look_up_caller(call);
    if (core_call_has_old_names(call))
        core_call_refuse(call, LAPSE_UNAVAILABLE, LOCAL_DOMAINS_CHANGED);
    else if (!op->is_internal && call->roles == 0)
        core_call_refuse_caller(call);
    else if (!op->is_internal && !store_serves(core_call_store(call), slice_str(call->principal)))
        core_call_refuse(call, LAPSE_FAILED_PRECONDITION, CLUSTER_IS_CLOSED);
    else if (op->roles != 0 && (call->roles & op->roles) == 0)
        core_call_refuse(call, LAPSE_PERMISSION_DENIED, op->denial);
    else if (op->may_begin != NULL && !op->may_begin(call))
        core_call_respond(call);
    else
        op->begin(call);
}

void core_call_run_again(struct core_call *call)
{
    call->time_ms = core_call_current_time(call);
    call->time_set_us = clock_boot_us();
    core_call_run_now(call);
}
