/* Validates the syntax and limits of each command. rules.c and apply.c determine which command is allowed in which
 * state. */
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

/* Rejects parameters that the store derives from the policy rule. Callers must not set them. */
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
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "the cluster sets policy_version, rule, steps and the other decision fields; omit them from the request");
    return lapse_ok();
}

static lapse_result validate_through(const struct command *command, struct lapse_error *error)
{
    const struct grant *terms = &command->request.terms;
    const size_t login = command->request.presented_login.len, token = command->request.presented_token.len;
    if (terms->requested_via.len == 0 && login == 0 && token == 0)
        return lapse_ok();
    if (!slice_equal(terms->requested_via, command->principal) || (login != 0 && login != LOGIN_KEY_BYTES) ||
        (token != 0 && token != SHA256_BYTES))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "presenter: subject is required, and each hash must be empty or have %d bytes", SHA256_BYTES);
    if (!grant_id_is_zero(terms->parent) || terms->break_glass)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "an enforcement point may request only a plain grant or an extension on behalf of its client "
                          "(presenter); omit "
                          "parent and break_glass");
    if (!grant_id_is_zero(terms->extends) && terms->duration_ms == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "an extension on behalf of a client needs a duration; specify one");
    return lapse_ok();
}

/* A request has either a duration or a deadline, never both. The store keeps the value that was requested. */
static lapse_result validate_request(const struct command *command, struct lapse_error *error)
{
    const struct grant *terms = &command->request.terms;
    bool extends = !grant_id_is_zero(terms->extends), has_duration = terms->duration_ms > 0;
    lapse_result result = extends ? terms_validate_extension(terms, error) : terms_validate(terms, error);
    if (!lapse_is_ok(result))
        return result;
    if (terms->justification.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "justification is missing; state why you need the access");
    /* An extension with neither a duration nor a deadline has the duration of the grant that it extends. */
    if (has_duration == (terms->deadline_ms != 0) && (has_duration || !extends))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "specify either a duration or a deadline");
    if (terms->deadline_ms > 0 && terms->deadline_ms <= terms->not_before_ms)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "deadline must be later than not_before");
    if (grant_id_compare(terms->parent, command->request.grant) == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a grant cannot be its own parent");
    result = validate_through(command, error);
    return lapse_is_ok(result) ? validate_undecided(terms, error) : result;
}

static lapse_result validate_count(const char *field, uint32_t count, uint32_t max, struct lapse_error *error)
{
    if (count == 0 || count > max)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "%s must be between 1 and %u", field, max);
    return lapse_ok();
}

static lapse_result validate_roles(struct slice member, uint32_t roles, struct slice scope, struct lapse_error *error)
{
    if ((roles & ~ROLE_ALL) != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "roles has unknown bits: %#x; the valid bits are %#x", roles,
                          ROLE_ALL);
    if (scope.len > 0 && (roles & ROLE_ENFORCER) == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a scope applies only to the enforcer role; add that role or omit the scope");
    lapse_result result = scope_validate(scope, error);
    return lapse_is_ok(result) ? member_validate(member, error) : result;
}

static lapse_result validate_init(const struct command *command, struct lapse_error *error)
{
    if (command->init.epoch == 0 || command->init.epoch > INT64_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "epoch must be between 1 and 2^63-1");
    if (command->init.feature_level > level_newest())
        return lapse_fail(error, LAPSE_OUT_OF_RANGE,
                          "feature level %u is not supported; this node supports at most level %u",
                          command->init.feature_level, level_newest());
    if (command->init.cluster.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cluster is missing");
    if (command->init.recovery_key.len != 0 && command->init.recovery_key.len != RECOVERY_KEY_BYTES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the recovery key must have %d bytes", RECOVERY_KEY_BYTES);
    lapse_result result = printable_validate(command->init.cluster, LIMIT_CLUSTER, "cluster", error);
    if (lapse_is_ok(result) && command->init.local_domain.len > 0)
        result = domain_validate(command->init.local_domain, error);
    return lapse_is_ok(result)
               ? validate_roles(command->init.first_operator, command->init.roles, (struct slice){0}, error)
               : result;
}

static lapse_result validate_instance(const struct random_id *instance, struct lapse_error *error)
{
    if (random_id_is_zero(instance))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "instance is missing; generate 16 random bytes");
    return lapse_ok();
}

static lapse_result validate_register(const struct command_register_point *registration, struct lapse_error *error)
{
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

static lapse_result validate_session_end(const struct command_report_session_end *end, struct lapse_error *error)
{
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

static lapse_result validate_use(const struct command *command, struct lapse_error *error)
{
    const struct command_record_use *record = &command->record_use;
    struct use_batch batch;
    lapse_result result = use_batch_decode(record->batch, &batch, error);
    if (lapse_is_ok(result) && command->principal.len > 0)
        result = validate_instance(&record->instance, error);
    return lapse_is_ok(result) ? printable_validate(record->node, LIMIT_POINT_ID, "node", error) : result;
}

static lapse_result validate_role_change(struct command_set_role_expiry change, struct lapse_error *error)
{
    lapse_result result = change.owner.len > 0 ? principal_validate(change.owner, "owner", error) : lapse_ok();
    return lapse_is_ok(result) ? validate_roles(change.member, change.roles, change.scope, error) : result;
}

/* Returns true for commands that may take effect without an event. Such commands have no idempotency key, because the
 * store cannot remember an outcome that has no revision of its own. */
static bool is_keyless(const struct command *command)
{
    enum command_type type = command->type;
    return type == COMMAND_ADVANCE || type == COMMAND_RECORD_RECEIPTS || type == COMMAND_DEREGISTER_POINT ||
           type == COMMAND_REPORT_EXPOSURES || type == COMMAND_SET_WEBHOOK_CURSOR || type == COMMAND_BEGIN_EPOCH ||
           type == COMMAND_ALLOW_DISTANT_NODES || type == COMMAND_RECORD_CLOCK_OFFSET ||
           ((type == COMMAND_SET_TIME || type == COMMAND_MARK_TIME_UNVERIFIED) && command->principal.len == 0);
}

static bool is_internal(enum command_type type)
{
    return type == COMMAND_ADVANCE || type == COMMAND_INIT || type == COMMAND_RECORD_RECEIPTS ||
           type == COMMAND_DEREGISTER_POINT || type == COMMAND_SET_TIME || type == COMMAND_MARK_TIME_UNVERIFIED ||
           type == COMMAND_SET_WEBHOOK_CURSOR || type == COMMAND_BEGIN_EPOCH || type == COMMAND_LOG_IN ||
           type == COMMAND_RENEW_LOGIN || type == COMMAND_RECORD_USE || type == COMMAND_LOG_OUT ||
           type == COMMAND_PUT_SCIM_RESOURCE || type == COMMAND_DELETE_SCIM_RESOURCE ||
           type == COMMAND_UPDATE_SCIM_MEMBERS || type == COMMAND_ALLOW_DISTANT_NODES ||
           type == COMMAND_RECORD_CLOCK_OFFSET;
}

static bool requires_grant(enum command_type type)
{
    return command_has_grant(type) && type != COMMAND_REPORT_SESSION_END;
}

static struct slice comment_or_reason(const struct command *command)
{
    if (command->type == COMMAND_APPROVE)
        return command->approve.comment;
    return command->type == COMMAND_CLOSE_REVIEW ? command->close_review.comment : command_get_reason(command);
}

static lapse_result validate_common(const struct command *command, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    if (command->type < COMMAND_REQUEST || command->type > COMMAND_LAST)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unknown command %d", (int)command->type);
    if (!is_internal(command->type) || command->principal.len > 0)
        result = principal_validate(command->principal, "principal", error);
    if (lapse_is_ok(result) && is_keyless(command) && !request_key_is_zero(&command->key))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "an internal command must not have a request key");
    if (lapse_is_ok(result) && requires_grant(command->type) && grant_id_is_zero(command_get_grant(command)))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "grant ID is missing");
    if (lapse_is_ok(result) && command->login.len != 0 && command->login.len != LOGIN_KEY_BYTES)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "login must be a SHA-256 hash of %d bytes", LOGIN_KEY_BYTES);
    if (lapse_is_ok(result))
        result = text_validate(comment_or_reason(command), LIMIT_REASON, "comment or reason", error);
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
        return command->use.in_progress && command->use.count == 0
                   ? lapse_ok()
                   : validate_count("count", command->use.count, LIMIT_USES_MAX, error);
    case COMMAND_ADVANCE:
        return validate_count("max_timers", command->advance.max_timers, UINT32_MAX, error);
    case COMMAND_SET_ROLES:
    case COMMAND_SET_ROLE_EXPIRY:
        return validate_role_change(command_role_change(command), error);
    case COMMAND_INIT:
        return validate_init(command, error);
    case COMMAND_REGISTER_POINT:
        return validate_register(&command->register_point, error);
    case COMMAND_RECORD_RECEIPTS:
        return receipts_validate(command->record_receipts.receipts, error);
    case COMMAND_DEREGISTER_POINT:
        result = validate_instance(&command->deregister_point.instance, error);
        return lapse_is_ok(result)
                   ? validate_count("cause", command->deregister_point.cause, POINT_END_LEFT_OPEN, error)
                   : result;
    case COMMAND_REPORT_SESSION_START:
        return validate_session_start(&command->report_session_start, error);
    case COMMAND_REPORT_SESSION_END:
        return validate_session_end(&command->report_session_end, error);
    case COMMAND_TERMINATE_SESSION:
        return validate_session_id(&command->terminate_session.session, error);
    case COMMAND_RECORD_USE:
        return validate_use(command, error);
    case COMMAND_APPLY_CHANGES:
        return change_sets_validate(command, command_validate, error);
    case COMMAND_BULK_REVOKE:
        return filter_validate(&command->bulk_revoke.filter, error);
    default:
        return command->type >= COMMAND_APPLY_POLICY ? dispatch_validate(command, error) : lapse_ok();
    }
}
