/* The revision up to which each webhook has accepted events. The leader delivers the events (node/webhooks/webhooks.h),
 * and its successor resumes from this revision. */
#include "store/cluster/webhook_cursors.h"

#include "proto/grant/identifiers.h"

static const char *check_cursor(const struct store *store, const struct object *object)
{
    if (!lapse_is_ok(printable_validate(object->name, LIMIT_POLICY, "webhook", NULL)) || object->due_ms != 0 ||
        object->value.len != OBJECT_HOOK_BYTES)
        return "invalid webhook cursor";
    return object_hook_revision(object) > store->revision ? "a webhook cursor is newer than the snapshot" : NULL;
}

const struct object_module hook_module = {.check = check_cursor};

lapse_result hooks_validate(const struct command *command, struct lapse_error *error)
{
    if (command->set_webhook_cursor.name.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the webhook's name is missing");
    lapse_result result = printable_validate(command->set_webhook_cursor.name, LIMIT_POLICY, "webhook", error);
    return lapse_is_ok(result)
               ? printable_validate(command->set_webhook_cursor.replaces, LIMIT_POLICY, "replaces", error)
               : result;
}

lapse_result hooks_apply(struct apply *apply)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    struct lapse_error *error = &apply->outcome->error;
    const struct object *was = object_find(&store->objects, OBJECT_HOOK, command->set_webhook_cursor.name);
    uint8_t bytes[OBJECT_HOOK_BYTES];
    if (command->set_webhook_cursor.revision > store->revision)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "the cluster has not reached that revision");
    if (was == NULL && store->objects.kinds[OBJECT_HOOK].n == LIMIT_HOOKS)
        objects_discard(store, OBJECT_HOOK, command->set_webhook_cursor.replaces);
    if (was == NULL && store->objects.kinds[OBJECT_HOOK].n == LIMIT_HOOKS)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "the cluster has reached the limit of %u webhooks",
                          LIMIT_HOOKS);
    /* Ignore an older revision, because a former leader may submit one that the current leader has already passed. */
    if (was != NULL && object_hook_revision(was) >= command->set_webhook_cursor.revision)
        return lapse_ok();
    for (int i = 0; i < OBJECT_HOOK_BYTES; i++)
        bytes[i] = (uint8_t)(command->set_webhook_cursor.revision >> (56 - 8 * i));
    objects_write(store, &(struct object){.kind = OBJECT_HOOK,
                                          .name = command->set_webhook_cursor.name,
                                          .value = slice_of(bytes, sizeof bytes)});
    return lapse_ok();
}
