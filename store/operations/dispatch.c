#include "store/operations/dispatch.h"

#include "store/cluster/cluster.h"
#include "store/cluster/cluster_time.h"
#include "store/cluster/epochs.h"
#include "store/cluster/feature_level.h"
#include "store/cluster/webhook_cursors.h"
#include "store/enforcement/apply_points.h"
#include "store/enforcement/catalogs.h"
#include "store/enforcement/exposure_evidence.h"
#include "store/enforcement/exposure_operations.h"
#include "store/enforcement/probe_results.h"
#include "store/enforcement/standing_access.h"
#include "store/grants/reviews.h"
#include "store/grants/tokens.h"
#include "store/identity/accounts.h"
#include "store/identity/issuers.h"
#include "store/identity/local_domains.h"
#include "store/identity/locks.h"
#include "store/identity/logins.h"
#include "store/identity/offline_certificates.h"
#include "store/lifecycle/hold_commands.h"
#include "store/lifecycle/leavers.h"
#include "store/lifecycle/lifecycle_settings.h"
#include "store/lifecycle/scim_clients.h"
#include "store/lifecycle/scim_resources.h"
#include "store/lookup/permissions.h"
#include "store/policy/campaigns.h"
#include "store/policy/eligibility.h"
#include "store/policy/policies.h"

/* The functions that validate and apply each command. dispatch_apply() checks the caller's permission, unless `permits`
 * is set. */
static const struct {
    lapse_result (*validate)(const struct command *command,
                             struct lapse_error *error); /* NULL if there is nothing more to validate. */
    lapse_result (*apply)(struct apply *apply);
    bool permits; /* The module checks the permission, because it depends on more than the caller's roles. */
} commands[COMMAND_LAST + 1] = {
    [COMMAND_APPLY_POLICY] = {policies_validate, policies_apply},
    [COMMAND_REMOVE_POLICY] = {policies_validate, policies_apply},
    [COMMAND_LOCK] = {locks_validate, locks_apply},
    [COMMAND_UNLOCK] = {locks_validate, locks_apply},
    [COMMAND_OFFBOARD] = {locks_validate, locks_apply},
    [COMMAND_PUT_ELIGIBILITY] = {eligibility_validate, eligibility_apply},
    [COMMAND_REMOVE_ELIGIBILITY] = {eligibility_validate, eligibility_apply},
    [COMMAND_CERTIFY_ELIGIBILITY] = {eligibility_validate, eligibility_apply},
    [COMMAND_START_CAMPAIGN] = {eligibility_validate, campaign_start},
    [COMMAND_CLOSE_CAMPAIGN] = {eligibility_validate, campaign_close},
    [COMMAND_CLOSE_REVIEW] = {reviews_validate, reviews_apply},
    [COMMAND_SET_TOKEN] = {tokens_validate, tokens_apply, true},
    [COMMAND_SET_WEBHOOK_CURSOR] = {hooks_validate, hooks_apply},
    [COMMAND_SET_LOCAL_DOMAIN] = {domains_validate, domains_apply},
    [COMMAND_BEGIN_EPOCH] = {epochs_validate, epochs_apply},
    [COMMAND_OPEN_CLUSTER] = {epochs_validate, epochs_apply},
    [COMMAND_SET_FEATURE_LEVEL] = {level_validate, level_apply},
    [COMMAND_SET_TIME] = {cluster_time_validate, cluster_time_apply},
    [COMMAND_MARK_TIME_UNVERIFIED] = {NULL, cluster_time_apply},
    [COMMAND_LOG_IN] = {logins_validate, logins_apply},
    [COMMAND_RENEW_LOGIN] = {logins_validate, logins_apply},
    [COMMAND_LOG_OUT] = {logins_validate, logins_apply, true},
    [COMMAND_PUT_ISSUER] = {issuers_validate, issuers_apply},
    [COMMAND_REMOVE_ISSUER] = {issuers_validate, issuers_apply},
    [COMMAND_RELEASE_NAME] = {logins_validate, logins_apply},
    [COMMAND_REGISTER_CERTIFICATE] = {certificates_validate, certificates_apply},
    [COMMAND_ADD_ACCOUNT] = {accounts_validate, accounts_apply, true},
    [COMMAND_REMOVE_ACCOUNT] = {accounts_validate, accounts_apply},
    [COMMAND_PUT_SCIM_CLIENT] = {scim_clients_validate, scim_clients_apply},
    [COMMAND_REMOVE_SCIM_CLIENT] = {scim_clients_validate, scim_clients_apply},
    [COMMAND_PUT_SCIM_RESOURCE] = {scim_resources_validate, scim_resources_apply},
    [COMMAND_DELETE_SCIM_RESOURCE] = {scim_resources_validate, scim_resources_apply},
    [COMMAND_UPDATE_SCIM_MEMBERS] = {scim_resources_validate, scim_resources_apply},
    [COMMAND_ENABLE_ACCOUNT] = {leavers_validate, leavers_apply},
    [COMMAND_RECORD_CLOCK_OFFSET] = {NULL, cluster_time_record_offset},
    [COMMAND_ALLOW_DISTANT_NODES] = {NULL, distant_nodes_apply},
    [COMMAND_REPORT_PROBE_RESULT] = {probe_results_validate, probe_results_apply},
    [COMMAND_SET_CATALOG] = {catalogs_validate, catalogs_apply},
    [COMMAND_SET_LIFECYCLE] = {lifecycle_validate, lifecycle_apply},
    [COMMAND_CONFIRM_HOLD] = {holds_validate, holds_apply},
    [COMMAND_DISMISS_HOLD] = {holds_validate, holds_apply},
    [COMMAND_REPORT_STANDING_ACCESS] = {standing_validate, standing_apply},
    [COMMAND_PREFER_LEADER] = {preference_validate, preference_apply},
    [COMMAND_ACTIVATE_POINT] = {NULL, apply_activate, true},
    [COMMAND_REPORT_EXPOSURES] = {exposures_validate_report, exposures_apply_report, true},
    [COMMAND_RESOLVE_EXPOSURE] = {exposures_validate_attestation, exposures_apply_attestation},
};

lapse_result dispatch_validate(const struct command *command, struct lapse_error *error)
{
    if (command_get_object(command).len > LIMIT_OBJECT_BYTES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the object has %zu bytes; a policy, lock or eligibility may have at most %u",
                          command_get_object(command).len, LIMIT_OBJECT_BYTES);
    if (command_get_name(command).len > LIMIT_OBJECT_NAME)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "name must have at most %d bytes", LIMIT_OBJECT_NAME);
    if (commands[command->type].apply == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unknown command %d", (int)command->type);
    return commands[command->type].validate == NULL ? lapse_ok() : commands[command->type].validate(command, error);
}

lapse_result dispatch_apply(struct apply *apply)
{
    enum command_type type = apply->command->type;
    lapse_result result = commands[type].permits ? lapse_ok() : apply_permit(apply);
    return lapse_is_ok(result) ? commands[type].apply(apply) : result;
}
