/* The form and the limits of each command. What a command may do in which state is decided in rules.c and apply.c. */
#include "store/operations/command_validate.h"

#include "base/sha256.h"
#include "proto/command/command_internal.h"
#include "proto/command/filter.h"
#include "proto/command/levels.h"
#include "proto/command/receipts.h"
#include "proto/grant/identifiers.h"
#include "proto/grant/terms.h"
#include "store/operations/change_sets.h"
#include "store/operations/dispatch.h"

/* What a policy's rule makes of a request is the store's: no caller sends it. */
static lapse_result validate_undecided(const struct grant *terms, struct lapse_error *error)
{
    const struct grant_basis *basis = &terms->basis;
    bool decided = terms->policy_version != 0 || terms->rule.len > 0 || terms->n_steps > 0 || terms->automatic ||
                   terms->self_approval || terms->needs_manual_approval || terms->delegation_depth != 0 ||
                   terms->review_within_ms != 0 || terms->reviewers.len > 0 || terms->login_within_ms != 0 ||
                   terms->login_by.len > 0 || terms->token_rule != 0 || terms->token_sha256.len > 0 ||
                   terms->access_started_ms != 0 || basis->role.len > 0 || basis->role_group.len > 0 ||
                   basis->group.len > 0 || basis->subject_group.len > 0 || basis->eligibility.len > 0 ||
                   basis->outlives || terms->task_root || terms->manual_approval_reason.len > 0 ||
                   terms->responsible_by != 0 || terms->n_claims > 0;
    if (decided)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "policy_version, rule, steps, ... are what the cluster makes of a request; leave them out");
    return lapse_ok();
}

static lapse_result validate_through(const struct command *command, struct lapse_error *error)
{
    const struct grant *terms = &command->terms;
    const size_t login = command->shown_login.len, token = command->shown_token.len;
    if (terms->requested_via.len == 0 && login == 0 && token == 0)
        return lapse_ok();
    if (!slice_equal(terms->requested_via, command->principal) || (login != 0 && login != LOGIN_KEY_BYTES) ||
        (token != 0 && token != SHA256_BYTES))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "presenter: give a subject, and hashes of %d bytes or none",
                          SHA256_BYTES);
    if (!grant_id_is_zero(terms->parent) || !grant_id_is_zero(terms->extends) || terms->break_glass)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a door asks for a plain grant: leave out parent, extends and break_glass");
    return lapse_ok();
}

/* A deadline is asked for as a duration or as a moment, never as both: the store keeps what was asked for. */
static lapse_result validate_request(const struct command *command, struct lapse_error *error)
{
    const struct grant *terms = &command->terms;
    bool extends = !grant_id_is_zero(terms->extends), has_duration = terms->duration_ms > 0;
    lapse_result result = extends ? terms_validate_extension(terms, error) : terms_validate(terms, error);
    if (!lapse_is_ok(result))
        return result;
    if (terms->justification.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "justification is missing; say why");
    /* An extension without a time is as long as the grant that it extends. */
    if (has_duration == (terms->deadline_ms != 0) && (has_duration || !extends))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "give either a duration or a deadline");
    if (terms->deadline_ms > 0 && terms->deadline_ms <= terms->not_before_ms)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "deadline must be later than not_before");
    if (grant_id_compare(terms->parent, command->grant) == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a grant can't be its own parent");
    result = validate_through(command, error);
    return lapse_is_ok(result) ? validate_undecided(terms, error) : result;
}

static lapse_result validate_count(const struct command *command, uint32_t max, struct lapse_error *error)
{
    if (command->count == 0 || command->count > max)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "count must be between 1 and %u", max);
    return lapse_ok();
}

static lapse_result validate_roles(const struct command *command, struct lapse_error *error)
{
    if ((command->roles & ~ROLE_ALL) != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "roles has unknown bits: %#x; known are %#x", command->roles,
                          ROLE_ALL);
    if (command->scope.len > 0 && (command->roles & ROLE_ENFORCER) == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a scope is for the role enforcer; add it or leave it out");
    lapse_result result = scope_validate(command->scope, error);
    return lapse_is_ok(result) ? member_validate(command->member, error) : result;
}

static lapse_result validate_init(const struct command *command, struct lapse_error *error)
{
    if (command->epoch == 0 || command->epoch > INT64_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "epoch must be between 1 and 2^63-1");
    if (command->count > level_newest())
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "feature level %u: %u is the highest here", command->count,
                          level_newest());
    if (command->cluster.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cluster is missing");
    if (command->recovery_key.len != 0 && command->recovery_key.len != RECOVERY_KEY_BYTES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a recovery key has %d bytes", RECOVERY_KEY_BYTES);
    lapse_result result = printable_validate(command->cluster, LIMIT_CLUSTER, "cluster", error);
    if (lapse_is_ok(result) && command->text.len > 0)
        result = domain_validate(command->text, error);
    return lapse_is_ok(result) ? validate_roles(command, error) : result;
}

static lapse_result validate_instance(const struct command *command, struct lapse_error *error)
{
    if (random_id_is_zero(&command->instance))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "instance is missing; draw 16 random bytes");
    return printable_validate(command->advisory, LIMIT_ADVISORY, "advisory", error);
}

static lapse_result validate_register(const struct command *command, struct lapse_error *error)
{
    lapse_result result = point_id_validate(command->text, error);
    if (lapse_is_ok(result))
        result = validate_instance(command, error);
    if (lapse_is_ok(result) && command->scope.len == 0)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "scope is missing; name what the point guards");
    if (lapse_is_ok(result))
        result = scope_validate(command->scope, error);
    if (lapse_is_ok(result) && (command->lease_ms < LIMIT_LEASE_MS_MIN || command->lease_ms > LIMIT_LEASE_MS_MAX))
        result = lapse_fail(error, LAPSE_OUT_OF_RANGE, "lease must be between %u and %u ms", LIMIT_LEASE_MS_MIN,
                            LIMIT_LEASE_MS_MAX);
    if (lapse_is_ok(result) && command->grace_ms > LIMIT_GRACE_MS_MAX)
        result = lapse_fail(error, LAPSE_OUT_OF_RANGE, "grace must be at most %u ms", LIMIT_GRACE_MS_MAX);
    if (lapse_is_ok(result) && command->ends > TERMINATION_CANCEL_ONLY)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "ends: not a value of TerminationMode that this node knows");
    if (lapse_is_ok(result))
        result = point_address_validate(command->address, error);
    if (lapse_is_ok(result))
        result = locations_validate(command->locations, command->scope, error);
    if (lapse_is_ok(result) && command->max_work_ms != 0 &&
        (command->max_work_ms < LIMIT_MAX_WORK_MS_MIN || command->max_work_ms > LIMIT_MAX_WORK_MS_MAX))
        result = lapse_fail(error, LAPSE_OUT_OF_RANGE, "max_work_ms must be 0, or between %u and %u",
                            LIMIT_MAX_WORK_MS_MIN, LIMIT_MAX_WORK_MS_MAX);
    if (lapse_is_ok(result) && command->max_stale_ms > (command->ends == TERMINATION_ALWAYS ? 0 : LIMIT_MAX_STALE_MS))
        result = lapse_fail(error, LAPSE_OUT_OF_RANGE, "max_stale_ms must be at most %u, and 0 with TERMINATION_ALWAYS",
                            LIMIT_MAX_STALE_MS);
    return result;
}

static lapse_result validate_session_id(const struct command *command, struct lapse_error *error)
{
    if (random_id_is_zero(&command->session))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "session is missing: its id has 16 random bytes");
    return lapse_ok();
}

static lapse_result validate_session(const struct command *command, struct lapse_error *error)
{
    lapse_result result = validate_instance(command, error);
    if (lapse_is_ok(result))
        result = validate_session_id(command, error);
    if (lapse_is_ok(result))
        result = printable_validate(command->description, LIMIT_SESSION_DESCRIPTION, "description", error);
    if (lapse_is_ok(result))
        result = printable_validate(command->failure, LIMIT_RECEIPT_REASON, "failure", error);
    if (!lapse_is_ok(result))
        return result;
    if (command->count > TOOL_CALL_CANCEL_REQUESTED || command->barrier > INT64_MAX || command->started_ms < 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "tool_call_outcome, barrier or started_ms: not a value that this node knows");
    return command->type == COMMAND_SESSION_BEGIN
               ? printable_validate(command->text, LIMIT_SESSION_DESCRIPTION, "description", error)
               : text_validate(command->text, LIMIT_SESSION_RECORD, "record", error);
}

static lapse_result validate_use(const struct command *command, struct lapse_error *error)
{
    struct use_batch batch;
    lapse_result result = use_batch_decode(command->value, &batch, error);
    if (!lapse_is_ok(result))
        return result;
    return command->principal.len > 0 ? validate_instance(command, error)
                                      : printable_validate(command->text, LIMIT_POINT_ID, "node", error);
}

/* Commands that may take effect without an event: an outcome without a revision of its own can't be remembered. */
static bool is_keyless(const struct command *command)
{
    enum command_type type = command->type;
    return type == COMMAND_ADVANCE || type == COMMAND_RECEIPTS || type == COMMAND_END_POINT ||
           type == COMMAND_REPORT_EXPOSURES || type == COMMAND_HOOK_DONE || type == COMMAND_BEGIN_EPOCH ||
           type == COMMAND_ALLOW_FAR_NODES ||
           ((type == COMMAND_SET_TIME || type == COMMAND_DOUBT_TIME) && command->principal.len == 0);
}

static bool is_internal(enum command_type type)
{
    return type == COMMAND_ADVANCE || type == COMMAND_INIT || type == COMMAND_RECEIPTS || type == COMMAND_END_POINT ||
           type == COMMAND_SET_TIME || type == COMMAND_DOUBT_TIME || type == COMMAND_HOOK_DONE ||
           type == COMMAND_BEGIN_EPOCH || type == COMMAND_LOG_IN || type == COMMAND_RENEW_LOGIN ||
           type == COMMAND_RECORD_USE || type == COMMAND_LOG_OUT || type == COMMAND_SCIM_PUT ||
           type == COMMAND_SCIM_DELETE || type == COMMAND_SCIM_MEMBERS || type == COMMAND_ALLOW_FAR_NODES;
}

static bool names_grant(enum command_type type)
{
    return (type >= COMMAND_REQUEST && type <= COMMAND_REVOKE) || type == COMMAND_SESSION_BEGIN ||
           type == COMMAND_CLOSE_REVIEW || type == COMMAND_SET_TOKEN;
}

static lapse_result validate_common(const struct command *command, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    if (command->type < COMMAND_REQUEST || command->type > COMMAND_LAST)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unknown command %d", (int)command->type);
    if (!is_internal(command->type) || command->principal.len > 0)
        result = principal_validate(command->principal, "principal", error);
    if (lapse_is_ok(result) && is_keyless(command) && !request_key_is_zero(&command->key))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the cluster's own commands take no request key");
    if (lapse_is_ok(result) && names_grant(command->type) && grant_id_is_zero(command->grant))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "grant id is missing");
    if (lapse_is_ok(result) && command->login.len != 0 && command->login.len != LOGIN_KEY_BYTES)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "login: a SHA-256 has %d bytes", LOGIN_KEY_BYTES);
    if (lapse_is_ok(result))
        result = text_validate(command->text, LIMIT_REASON, "comment or reason", error);
    return result;
}

lapse_result command_validate(const struct command *command, struct lapse_error *error)
{
    lapse_result result = validate_common(command, error);
    if (!lapse_is_ok(result))
        return result;
    switch (command->type) {
    case COMMAND_REQUEST:
        return validate_request(command, error);
    case COMMAND_USE:
        return command->lasts && command->count == 0 ? lapse_ok() : validate_count(command, LIMIT_USES_MAX, error);
    case COMMAND_ADVANCE:
        return validate_count(command, UINT32_MAX, error);
    case COMMAND_SET_ROLES:
        return validate_roles(command, error);
    case COMMAND_SET_ROLE_TERM:
        result = command->name.len > 0 ? principal_validate(command->name, "owner", error) : lapse_ok();
        return lapse_is_ok(result) ? validate_roles(command, error) : result;
    case COMMAND_INIT:
        return validate_init(command, error);
    case COMMAND_REGISTER:
        return validate_register(command, error);
    case COMMAND_RECEIPTS:
        return receipts_validate(command->receipts, error);
    case COMMAND_END_POINT:
        result = validate_instance(command, error);
        return lapse_is_ok(result) ? validate_count(command, POINT_END_LEFT_OPEN, error) : result;
    case COMMAND_SESSION_BEGIN:
    case COMMAND_SESSION_END:
        return validate_session(command, error);
    case COMMAND_END_SESSION:
        return validate_session_id(command, error);
    case COMMAND_RECORD_USE:
        return validate_use(command, error);
    case COMMAND_APPLY_CHANGES:
        return change_sets_validate(command, command_validate, error);
    case COMMAND_REVOKE_MATCHING:
        return filter_validate(&command->filter, error);
    default:
        return command->type >= COMMAND_APPLY_POLICY ? dispatch_validate(command, error) : lapse_ok();
    }
}
