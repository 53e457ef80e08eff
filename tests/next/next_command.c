/* Implements the command NOTE, which emits an event and changes nothing else. */
#include "proto/command/levels.h"
#include "store/changes/events.h"
#include "store/command_table.h"
#include "tests/next/next.h"

lapse_result __real_command_decode(struct slice bytes, struct command *command);
lapse_result __wrap_command_decode(struct slice bytes, struct command *command);
const struct command_spec *__real_command_spec_of(enum command_type type);
const struct command_spec *__wrap_command_spec_of(enum command_type type);

lapse_result __wrap_command_decode(struct slice bytes, struct command *command)
{
    lapse_result result = __real_command_decode(bytes, command);
    bool knows_it = level_of_field(&layout_disk_command, command->type) <= next_level_known;
    return knows_it ? result : lapse_failed(LAPSE_DATA_LOSS);
}

static lapse_result apply_note(struct apply *apply)
{
    if (apply_acts(apply, lapse_ok()))
        events_emit(apply, &(struct store_event){.type = (enum store_event_type)NEXT_NUMBER});
    return lapse_ok();
}

const struct command_spec *__wrap_command_spec_of(enum command_type type)
{
    static const struct command_spec note = {NULL, apply_note, {.is_checked_by_handler = true}, NEEDS_DISK_AND_MEMORY};
    return type == NEXT_NUMBER ? &note : __real_command_spec_of(type);
}
