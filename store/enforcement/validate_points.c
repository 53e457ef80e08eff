#include "store/enforcement/validate_points.h"

#include "proto/command/receipts.h"
#include "proto/grant/identifiers.h"
#include "proto/grant/use.h"
#include "store/points.h"

static lapse_result validate_instance(const struct random_id *instance, struct lapse_error *error)
{
    if (random_id_is_zero(instance))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "instance is missing; generate 16 random bytes");
    return lapse_ok();
}

lapse_result points_validate_register(const struct command *command, struct lapse_error *error)
{
    const struct command_register_point *registration = &command->register_point;
    lapse_result result = point_id_validate(registration->point, error);
    if (lapse_is_ok(result))
        result = validate_instance(&registration->instance, error);
    if (lapse_is_ok(result))
        result = printable_validate(registration->advisory, LIMIT_ADVISORY, "advisory", error);
    if (lapse_is_ok(result) && registration->scope.len == 0)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "scope is missing; specify the resources that the enforcement point protects");
    if (lapse_is_ok(result))
        result = scope_validate(registration->scope, error);
    if (lapse_is_ok(result) &&
        (registration->lease_ms < LIMIT_LEASE_MS_MIN || registration->lease_ms > LIMIT_LEASE_MS_MAX))
        result = lapse_fail(error, LAPSE_OUT_OF_RANGE, "lease must be between %u and %u ms", LIMIT_LEASE_MS_MIN,
                            LIMIT_LEASE_MS_MAX);
    if (lapse_is_ok(result) && registration->grace_ms > LIMIT_GRACE_MS_MAX)
        result = lapse_fail(error, LAPSE_OUT_OF_RANGE, "grace must be at most %u ms", LIMIT_GRACE_MS_MAX);
    if (lapse_is_ok(result) && registration->ends > TERMINATION_CANCEL_ONLY)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "the ends field has a TerminationMode value that this node does not support");
    if (lapse_is_ok(result))
        result = point_address_validate(registration->address, error);
    if (lapse_is_ok(result))
        result = locations_validate(registration->locations, registration->scope, error);
    if (lapse_is_ok(result) && registration->max_work_ms != 0 &&
        (registration->max_work_ms < LIMIT_MAX_WORK_MS_MIN || registration->max_work_ms > LIMIT_MAX_WORK_MS_MAX))
        result = lapse_fail(error, LAPSE_OUT_OF_RANGE, "max_work_ms must be 0, or between %u and %u",
                            LIMIT_MAX_WORK_MS_MIN, LIMIT_MAX_WORK_MS_MAX);
    if (lapse_is_ok(result) &&
        registration->max_stale_ms > (registration->ends == TERMINATION_ALWAYS ? 0 : LIMIT_MAX_STALE_MS))
        result = lapse_fail(error, LAPSE_OUT_OF_RANGE, "max_stale_ms must be at most %u, and 0 with TERMINATION_ALWAYS",
                            LIMIT_MAX_STALE_MS);
    return result;
}

lapse_result points_validate_receipts(const struct command *command, struct lapse_error *error)
{
    return receipts_validate(command->record_receipts.receipts, error);
}

lapse_result points_validate_deregister(const struct command *command, struct lapse_error *error)
{
    const enum point_end cause = command->deregister_point.cause;
    lapse_result result = validate_instance(&command->deregister_point.instance, error);
    if (lapse_is_ok(result) && (cause == 0 || cause > POINT_END_LEFT_OPEN))
        result = lapse_fail(error, LAPSE_OUT_OF_RANGE, "cause must be between 1 and %d", POINT_END_LEFT_OPEN);
    return result;
}

static lapse_result validate_session_id(const struct random_id *session, struct lapse_error *error)
{
    if (random_id_is_zero(session))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "session is missing; its ID must be 16 random bytes");
    return lapse_ok();
}

static lapse_result validate_session_time(const char *field, int64_t time_ms, struct lapse_error *error)
{
    if (time_ms < 0 || time_ms > LIMIT_TIME_MS_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s must be between 0 and %lld", field,
                          (long long)LIMIT_TIME_MS_MAX);
    return lapse_ok();
}

static lapse_result validate_session_start(const struct command_report_session_start *start, struct lapse_error *error)
{
    lapse_result result = validate_instance(&start->instance, error);
    if (lapse_is_ok(result))
        result = validate_session_id(&start->session, error);
    if (lapse_is_ok(result))
        result = printable_validate(start->description, LIMIT_SESSION_DESCRIPTION, "description", error);
    return lapse_is_ok(result) ? validate_session_time("started_ms", start->started_ms, error) : result;
}

lapse_result sessions_validate_start(const struct command *command, struct lapse_error *error)
{
    return validate_session_start(&command->report_session_start, error);
}

lapse_result sessions_validate_end(const struct command *command, struct lapse_error *error)
{
    const struct command_report_session_end *end = &command->report_session_end;
    const struct command_report_session_start start = {.instance = end->instance,
                                                       .session = end->session,
                                                       .description = end->description,
                                                       .started_ms = end->started_ms};
    lapse_result result = validate_session_start(&start, error);
    if (lapse_is_ok(result))
        result = validate_session_time("ended_ms", end->ended_ms, error);
    if (lapse_is_ok(result))
        result = printable_validate(end->advisory, LIMIT_ADVISORY, "advisory", error);
    if (lapse_is_ok(result))
        result = printable_validate(end->failure, LIMIT_RECEIPT_REASON, "failure", error);
    if (lapse_is_ok(result) && (end->tool_call_outcome > TOOL_CALL_CANCEL_REQUESTED || end->barrier > INT64_MAX))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "tool_call_outcome or barrier has a value that this node does not support");
    return lapse_is_ok(result) ? text_validate(end->record, LIMIT_SESSION_RECORD, "record", error) : result;
}

lapse_result sessions_validate_terminate(const struct command *command, struct lapse_error *error)
{
    return validate_session_id(&command->terminate_session.session, error);
}

lapse_result use_records_validate(const struct command *command, struct lapse_error *error)
{
    const struct command_record_use *record = &command->record_use;
    struct use_batch batch;
    lapse_result result = use_batch_decode(record->batch, &batch, error);
    if (lapse_is_ok(result) && command->principal.len > 0)
        result = validate_instance(&record->instance, error);
    return lapse_is_ok(result) ? printable_validate(record->node, LIMIT_POINT_ID, "node", error) : result;
}
