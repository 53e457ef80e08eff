#include "store/lifecycle/hold_commands.h"

#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "store/lifecycle/holds.h"
#include "store/lifecycle/leavers.h"
#include "store/lifecycle/movers.h"
#include "store/lookup/hold_lookup.h"

static const struct hold_module *const modules[] = {
    [HOLD_MOVERS] = &movers_hold_module,
    [HOLD_LEAVERS] = &leavers_hold_module,
};

lapse_result holds_validate(const struct command *command, struct lapse_error *error)
{
    if (command_get_name(command).len == 0)
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "name is missing; `lapse lifecycle show` lists the holds (revocations that await confirmation)");
    return printable_validate(command_get_name(command), LIMIT_HOLD_NAME, "name", error);
}

lapse_result holds_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    struct store *store = apply->store;
    struct hold hold;
    bool confirms = command->type == COMMAND_CONFIRM_HOLD;
    if (!holds_find(store, command_get_name(command), &hold))
        return lapse_fail(
            apply_error(apply), LAPSE_NOT_FOUND,
            "hold %.*s not found; the held revocation may already be resolved. See `lapse lifecycle show`",
            TRUNCATED(command_get_name(command)));
    if (confirms && command->confirm_hold.max_people > 0 && hold.people > command->confirm_hold.max_people)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "this held revocation now lists %u users, not %u; review them again (lapse lifecycle show)",
                          hold.people, command->confirm_hold.max_people);
    const struct hold_module *module = modules[hold.kind];
    lapse_result result = module->check == NULL ? lapse_ok() : module->check(apply, &hold);
    if (!apply_acts(apply, result))
        return result;
    if (command_get_reason(command).len > 0)
        hold.reason = command_get_reason(command);
    holds_close(apply, command_get_name(command), &hold, confirms ? "CONFIRMED" : "DISMISSED");
    void (*const act)(struct apply *, struct slice) = confirms ? module->confirm : module->dismiss;
    if (act != NULL)
        act(apply, command_get_name(command));
    /* Remove the hold's people from the last entry backwards, so that only the entries of other holds have to move in
     * the table. */
    uint32_t first, n = holds_people(store, command_get_name(command), &first);
    while (n > 0)
        object_remove(&store->objects, &store->digest, OBJECT_HELD,
                      object_at(&store->objects, OBJECT_HELD, first + --n)->name);
    return result;
}

static const char *check_hold(const struct store *store, const struct object *object)
{
    struct hold hold = {0};
    bool is_valid = hold_read(object->value, &hold) && hold.name.len > 0 && slice_equal(hold.name, object->name) &&
                    slice_equal(holds_first_word(hold.name), hold.name) && object->due_ms == 0 && hold.kind > 0 &&
                    (size_t)hold.kind < ARRAY_LEN(modules) && hold.people > 0 && hold.revision <= store->revision;
    return is_valid ? NULL : "invalid hold";
}

const struct object_module hold_module = {.check = check_hold};
