#include "store/operations/apply_end.h"

#include "proto/grant/use.h"
#include "store/grants/families.h"
#include "store/grants/task_end.h"
#include "store/grants/transition.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/permissions.h"
#include "store/tasks/task_requests.h"
#include "store/tasks/tasks.h"

lapse_result apply_end(struct apply *apply)
{
    uint32_t slot;
    const struct transition *transition = NULL;
    struct task task;
    if (tasks_named(apply, &task))
        return tasks_apply_end(apply, &task);
    lapse_result result = apply_find(apply, &slot, &transition);
    if (!apply_acts(apply, result))
        return result;
    tasks_note_denial(apply, slot);
    if (apply->command->type == COMMAND_COMPLETE || apply->command->type == COMMAND_REVOKE)
        transition_end_series(apply, slot, transition, command_get_reason(apply->command));
    else
        transition_end_family(apply, slot, transition, command_get_reason(apply->command));
    return lapse_ok();
}

lapse_result use_validate(const struct command *command, struct lapse_error *error)
{
    if ((command->use.count == 0 && !command->use.in_progress) || command->use.count > LIMIT_USES_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "count must be between 1 and %u", LIMIT_USES_MAX);
    return lapse_ok();
}

/* Records the time of a grant's last use, at which its cool-down starts. The usage record of the enforcement point
 * arrives only later. */
static void record_last_use(struct apply *apply, uint32_t slot)
{
    struct store *store = apply->store;
    struct grant_record *record = record_edit(&store->records, slot);
    digest_sub(&store->digest, digest_grant_use(record));
    record->last_use_ms = u48_of((uint64_t)apply->now_ms);
    digest_add(&store->digest, digest_grant_use(record));
}

lapse_result apply_use(struct apply *apply)
{
    uint32_t slot, count = apply->command->use.count;
    const struct transition *transition = NULL;
    struct grant terms;
    lapse_result result = apply_find(apply, &slot, &transition);
    if (lapse_is_ok(result))
        result = locks_permit_use(apply, slot);
    if (!lapse_is_ok(result))
        return result;
    slot_read_shared(apply->store, slot, &terms);
    uint32_t uses = store_record(apply->store, slot)->uses, max = terms.max_uses;
    if (max > 0 && count > max - uses)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "cannot record %u more use%s: " TOO_FEW_USES " (%u of %u left)", count, count == 1 ? "" : "s",
                          max - uses, max);
    if (count == 0 && (max == 0 || uses < max))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "the grant is not used up; a use count of 0 is valid only for a grant that has no uses left");
    if (count > 0)
        result = tasks_spend(apply, &terms, count);
    if (!apply_acts(apply, result))
        return result;
    if (count > 0) {
        /* Without `max_uses`, the counter saturates and the grant stays active. */
        uses = uses + count > LIMIT_USES_MAX ? LIMIT_USES_MAX : uses + count;
        if (uses == max && apply->command->use.in_progress)
            record_last_use(apply, slot);
        transition_edit(apply, slot)->uses = uses;
        transition_move(apply, slot, transition);
    }
    /* While a long-running use is in progress, the grant must stay active even without remaining uses, so that it can
     * be revoked. */
    if (uses == max && (count == 0 || !apply->command->use.in_progress))
        transition_end_family(apply, slot, transitions_find(TRANSITION_LAST_USE, GRANT_ACTIVE), (struct slice){0});
    return lapse_ok();
}
