/* Implements the command NOTE, which emits an event and changes nothing else. */
#include "proto/command/levels.h"
#include "store/changes/events.h"
#include "store/operations/command_validate.h"
#include "store/operations/dispatch.h"
#include "tests/next/next.h"

lapse_result __real_command_decode(struct slice bytes, struct command *command);
lapse_result __wrap_command_decode(struct slice bytes, struct command *command);
lapse_result __real_command_validate(const struct command *command, struct lapse_error *error);
lapse_result __wrap_command_validate(const struct command *command, struct lapse_error *error);
lapse_result __real_dispatch_apply(struct apply *apply);
lapse_result __wrap_dispatch_apply(struct apply *apply);

lapse_result __wrap_command_decode(struct slice bytes, struct command *command)
{
    lapse_result result = __real_command_decode(bytes, command);
    bool knows_it = level_of_field(&layout_disk_command, command->type) <= next_level_known;
    return knows_it ? result : lapse_failed(LAPSE_DATA_LOSS);
}

lapse_result __wrap_command_validate(const struct command *command, struct lapse_error *error)
{
    return command->type == NEXT_NUMBER ? lapse_ok() : __real_command_validate(command, error);
}

static lapse_result apply_note(struct apply *apply)
{
    if (apply_acts(apply, lapse_ok()))
        events_emit(apply, &(struct store_event){.type = (enum store_event_type)NEXT_NUMBER});
    return lapse_ok();
}

lapse_result __wrap_dispatch_apply(struct apply *apply)
{
    return apply->command->type == NEXT_NUMBER ? apply_note(apply) : __real_dispatch_apply(apply);
}
