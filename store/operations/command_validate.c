#include "store/operations/command_validate.h"

#include "proto/command/command_internal.h"
#include "proto/grant/identifiers.h"
#include "store/command_table.h"

static struct slice comment_or_reason(const struct command *command)
{
    if (command->type == COMMAND_APPROVE)
        return command->approve.comment;
    return command->type == COMMAND_CLOSE_REVIEW ? command->close_review.comment : command_get_reason(command);
}

/* Validates the fields that several commands have. */
static lapse_result validate_common(const struct command_spec *spec, const struct command *command,
                                    struct lapse_error *error)
{
    const bool is_internal = command->principal.len == 0 && (spec->callers.permitted & BY_CLUSTER) != 0;
    const bool is_keyless =
        (spec->flags & CMD_NO_KEY) != 0 || (is_internal && (spec->flags & CMD_NO_KEY_IF_INTERNAL) != 0);
    lapse_result result = is_internal ? lapse_ok() : principal_validate(command->principal, "principal", error);
    if (!lapse_is_ok(result))
        return result;
    if (is_keyless && !request_key_is_zero(&command->key))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "an internal command must not have a request key");
    if (command_has_grant(command->type) && (spec->flags & CMD_OPTIONAL_GRANT) == 0 &&
        grant_id_is_zero(command_get_grant(command)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "grant ID is missing");
    if (command->login.len != 0 && command->login.len != LOGIN_KEY_BYTES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "login must be a SHA-256 hash of %d bytes", LOGIN_KEY_BYTES);
    result = text_validate(comment_or_reason(command), LIMIT_REASON, "comment or reason", error);
    if (!lapse_is_ok(result))
        return result;
    if (command_get_object(command).len > LIMIT_OBJECT_BYTES && (spec->flags & CMD_LARGE_OBJECT) == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the object has %zu bytes; a policy, lock or eligibility may have at most %u",
                          command_get_object(command).len, LIMIT_OBJECT_BYTES);
    if (command_get_name(command).len > LIMIT_OBJECT_NAME)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "name must have at most %d bytes", LIMIT_OBJECT_NAME);
    return lapse_ok();
}

lapse_result command_validate(const struct command *command, struct lapse_error *error)
{
    const struct command_spec *spec = command_spec_of(command->type);
    if (spec->apply == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unknown command %d", (int)command->type);
    lapse_result result = validate_common(spec, command, error);
    return lapse_is_ok(result) && spec->validate != NULL ? spec->validate(command, error) : result;
}

lapse_result command_accept(const struct command *command, struct buf *out, struct lapse_error *error)
{
    struct command decoded;
    lapse_result result = command_validate(command, error);
    if (!lapse_is_ok(result))
        return result;
    if (lapse_is_ok(command_encode(command, out)) && lapse_is_ok(command_decode(buf_slice(out), &decoded)))
        return result;
    buf_clear(out);
    return lapse_fail(
        error, LAPSE_INVALID_ARGUMENT,
        "cannot store the request: it has more than %u bytes, or a number is out of range. A time must be "
        "within %lld ms of zero; check the request's times and sizes",
        LIMIT_COMMAND_BYTES, LIMIT_TIME_MS_MAX);
}
