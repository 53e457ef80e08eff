#include "store/grants/task_end.h"

#include "store/grants/bulk_revocations.h"
#include "store/grants/transition.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/object_orders.h"
#include "store/lookup/permissions.h"
#include "store/lookup/rules.h"
#include "store/tasks/tasks.h"

/* Emits the final event of a task that is already in its final state. With `revokes`, also revokes its grants. */
static void finish_task(struct apply *apply, struct task *task, bool revokes)
{
    task->ended_ms = min_i64(apply->now_ms, task->deadline_ms);
    task->barrier_id = revokes ? apply->store->revision + 2 : 0;
    tasks_put(apply->store, apply, STORE_EVENT_TASK_ENDED, task);
    struct task ended;
    if (revokes && tasks_find(apply->store, task->id, &ended))
        bulk_revocations_begin(apply,
                               &(struct bulk_revocation){.filter = {.task_id = ended.id, .resource = ended.scope},
                                                         .by = ended.ended_by,
                                                         .reason = ended.reason},
                               false);
}

/* The task's AI agent and its requester may complete or revoke it. Its responsible person, and any caller that may
 * revoke the grant that started it, may revoke the task. */
static lapse_result permit_end(struct apply *apply, const struct task *task, uint32_t root)
{
    const struct store *store = apply->store;
    const struct command *command = apply->command;
    if (accounts_same(store, task->agent, command->principal) ||
        accounts_same(store, task->requester, command->principal) ||
        (command->type == COMMAND_REVOKE && task->responsible.len > 0 &&
         accounts_same(store, task->responsible, command->principal)))
        return lapse_ok();
    return transitions_permit(store, transitions_find((int)command->type, GRANT_ACTIVE), command, root,
                              apply_error(apply));
}

lapse_result tasks_apply_end(struct apply *apply, struct task *task)
{
    const struct command *command = apply->command;
    const uint32_t root = slot_find(apply->store, command_get_grant(command));
    const enum task_state state = tasks_state_at(apply->store, task, apply->now_ms);
    char id[GRANT_ID_TEXT_SIZE];
    grant_id_format(task->id, id);
    lapse_result result = permit_end(apply, task, root);
    if (lapse_is_ok(result) && (task->ended_ms > 0 || state == TASK_EXPIRED))
        result = lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                            "cannot %s: task %s %s already; `lapse task show` shows how it ended",
                            command_type_name(command->type), id, tasks_state_name(state));
    if (!apply_acts(apply, result))
        return result;
    if (task->state == TASK_ACTIVE) {
        task->state = command->type == COMMAND_COMPLETE && state == TASK_ACTIVE ? TASK_COMPLETED : TASK_REVOKED;
        task->ended_by = command->principal;
        task->reason = command_get_reason(command);
    }
    if (task->state == TASK_COMPLETED && root != 0 && state_at(apply->store, root, apply->now_ms) == GRANT_ACTIVE)
        transition_end(apply, root, transitions_find(COMMAND_COMPLETE, GRANT_ACTIVE), command->principal,
                       command_get_reason(command));
    finish_task(apply, task, true);
    return lapse_ok();
}

bool tasks_end_stopped(struct apply *apply, uint32_t count)
{
    const uint32_t events_before = apply->outcome->n_events;
    const uint64_t revision = apply->outcome->revision;
    const struct object *object;
    char name[GRANT_ID_TEXT_SIZE] = "";
    while ((object = tasks_next_stopped(apply->store, slice_str(name))) != NULL) {
        struct task task = tasks_read(object);
        grant_id_format(task.id, name);
        if (apply->outcome->n_events - events_before >= count)
            return false;
        finish_task(apply, &task, true);
        apply->outcome->revision = revision;
    }
    return true;
}

/* Ends a task that has expired or was marked as revoked. The approved grants of an expired task expire at their own
 * deadlines, which are not later than the task's. Its open requests are cancelled. */
static void end_by_clock(struct apply *apply, struct task *task)
{
    struct store *store = apply->store;
    uint32_t slots[LIMIT_TASK_GRANTS], n = task_grants_live(store, task->id, slots);
    bool expires = task->state == TASK_ACTIVE;
    if (expires)
        task->state = TASK_EXPIRED;
    /* A revoked task needs a barrier even without live grants, because a tool call can outlive the grant that allowed
     * it. */
    finish_task(apply, task, !expires);
    for (uint32_t i = 0; i < n && expires; i++)
        if (state_at(store, slots[i], apply->now_ms) == GRANT_PENDING)
            transition_end(apply, slots[i], transitions_find(TRANSITION_PARENT_ENDED, GRANT_PENDING), (struct slice){0},
                           slice_str("its task has expired"));
}

static void handle_due_task(struct apply *apply, const struct object *object)
{
    struct task task = tasks_read(object);
    if (task.ended_ms == 0)
        end_by_clock(apply, &task);
    else
        tasks_clean_up(apply, object);
}

const struct object_module task_module = {.check = tasks_check_object, .due = handle_due_task};
