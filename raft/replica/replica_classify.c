/* Classifies commands: which may use the disk reserve, which are accepted while memory is low, and which overtake
 * others (docs/design/replication.md#storage). */
#include "raft/replica/replica_internal.h"

#include "base/check.h"
#include "proto/model.h"
#include "proto/policy/login.h"
#include "proto/policy/policy.h"

/* The resources that a command requires, in ascending order. */
enum command_needs {
    NEEDS_NOTHING,         /* The command ends access, or keeps the cluster able to end it. It may use the reserve. */
    NEEDS_DISK,            /* The command is refused while the disks are full. */
    NEEDS_DISK_AND_MEMORY, /* The command is also refused while a voter is low on memory. */
};

static uint32_t roles_bound_to(const struct store *store, struct slice member)
{
    struct role_binding binding;
    for (uint32_t i = 0; store_role_at(store, i, &binding); i++)
        if (slice_equal(binding.member, member))
            return binding.roles;
    return 0;
}

static bool adds_roles(const struct store *store, const struct command *command)
{
    const struct command_set_role_expiry change = command_role_change(command);
    return (change.roles & ~roles_bound_to(store, change.member)) != 0;
}

static bool disables_user(struct slice bytes)
{
    struct scim_resource resource = {0};
    return scim_resource_read(bytes, &resource) && resource.inactive;
}

static bool revokes_disallowed_grants(struct slice bytes)
{
    struct policy *policy = NULL;
    const bool revokes = lapse_is_ok(policy_decode(bytes, &policy, NULL)) && policy->revoke_disallowed;
    policy_free(policy);
    return revokes;
}

/* Returns true for the login of an operator, who needs it to revoke, or of an enforcement point. */
static bool is_essential_login(const struct store *store, struct slice bytes)
{
    struct login login;
    if (!lapse_is_ok(login_decode(bytes, false, &login, NULL)))
        return false;
    const struct slice subject = store_login_subject(store, &login);
    uint32_t roles = store_roles_bound(store, subject) | store_roles_of(store, subject);
    for (uint32_t i = 0; i < login.n_groups; i++)
        roles |= store_roles_bound(store, login.groups[i]);
    return (roles & (ROLE_OPERATOR | ROLE_ENFORCER)) != 0;
}

/* Returns true if a renewal changes the login's groups, which can end access. A login whose renewal is refused
 * continues unchanged. */
static bool changes_groups(const struct store *store, struct slice bytes)
{
    struct login login, stored;
    if (!lapse_is_ok(login_decode(bytes, false, &login, NULL)) ||
        !store_login(store, store_login_subject(store, &login), login.key, &stored))
        return false;
    if (login.n_groups != stored.n_groups)
        return true;
    for (uint32_t i = 0; i < login.n_groups; i++)
        if (!slice_equal(login.groups[i], stored.groups[i]))
            return true;
    return false;
}

static enum command_needs classify_command(const struct store *store, const struct command *command);

/* Returns the greatest needs of the items of a change set. */
static enum command_needs classify_changes(const struct store *store, const struct command *command)
{
    enum command_needs most = NEEDS_NOTHING;
    struct change_set set = {0};
    struct change_item item;
    if (!change_set_read(command->apply_changes.changes, &set))
        return NEEDS_DISK;
    while (change_item_next(&set.items, &item)) {
        const struct command one = change_item_command(command, &set, &item);
        const enum command_needs needs = classify_command(store, &one);
        most = needs > most ? needs : most;
    }
    return most;
}

/* The switch has no default, so that the compiler reports a command that is not classified. */
static enum command_needs classify_command(const struct store *store, const struct command *command)
{
    switch (command->type) {
    /* These commands end access, or confirm that it has ended. */
    case COMMAND_DENY:
    case COMMAND_CANCEL:
    case COMMAND_COMPLETE:
    case COMMAND_REVOKE:
    case COMMAND_BULK_REVOKE:
    case COMMAND_ADVANCE:
    case COMMAND_LOCK:
    case COMMAND_OFFBOARD:
    case COMMAND_LOG_OUT:
    case COMMAND_REMOVE_POLICY:
    case COMMAND_REMOVE_ELIGIBILITY:
    case COMMAND_CLOSE_CAMPAIGN:
    case COMMAND_REMOVE_ISSUER:
    case COMMAND_RELEASE_NAME:
    case COMMAND_REMOVE_ACCOUNT:
    case COMMAND_REMOVE_SCIM_CLIENT:
    case COMMAND_DELETE_SCIM_RESOURCE:
    case COMMAND_CONFIRM_HOLD:
    case COMMAND_RECORD_RECEIPTS:
    case COMMAND_DEREGISTER_POINT:
    case COMMAND_REPORT_EXPOSURES:
    case COMMAND_RESOLVE_EXPOSURE:
    /* These commands keep the cluster, its leases and its notifications working. */
    case COMMAND_INIT:
    case COMMAND_BEGIN_EPOCH:
    case COMMAND_OPEN_CLUSTER:
    case COMMAND_SET_FEATURE_LEVEL:
    case COMMAND_SET_TIME:
    case COMMAND_MARK_TIME_UNVERIFIED:
    case COMMAND_RECORD_CLOCK_OFFSET:
    case COMMAND_ALLOW_DISTANT_NODES:
    case COMMAND_REGISTER_POINT:
    case COMMAND_ACTIVATE_POINT:
    case COMMAND_SET_WEBHOOK_CURSOR:
        return NEEDS_NOTHING;

    case COMMAND_REPORT_SESSION_START: /* The guard keeps a refused session report and retries. */
    case COMMAND_REPORT_SESSION_END:
    case COMMAND_REPORT_PROBE_RESULT:
    case COMMAND_REPORT_STANDING_ACCESS:
    case COMMAND_UNLOCK:
    case COMMAND_CLOSE_REVIEW:
    case COMMAND_START_CAMPAIGN:
    case COMMAND_REGISTER_CERTIFICATE:
    case COMMAND_PUT_ISSUER:
    case COMMAND_ADD_ACCOUNT:
    case COMMAND_SET_LIFECYCLE:
    case COMMAND_DISMISS_HOLD:
    case COMMAND_SET_LOCAL_DOMAIN:
    case COMMAND_PREFER_LEADER:
        return NEEDS_DISK;

    case COMMAND_REQUEST:
    case COMMAND_APPROVE:
    case COMMAND_SET_TOKEN:
    case COMMAND_PUT_ELIGIBILITY:
    case COMMAND_CERTIFY_ELIGIBILITY:
    case COMMAND_ENABLE_ACCOUNT:
    case COMMAND_TERMINATE_SESSION: /* It removes no access, and can be requested any number of times. */
    case COMMAND_RECORD_USE:        /* The reporting point or node keeps the refused records and retries. */
    case COMMAND_SET_CATALOG:       /* The enforcement point sends a refused catalog again. */
        return NEEDS_DISK_AND_MEMORY;

    /* The needs of the remaining commands depend on their content. */
    case COMMAND_USE: /* A count of 0 only exhausts the grant. */
        return command->use.count == 0 ? NEEDS_NOTHING : NEEDS_DISK;
    case COMMAND_APPLY_POLICY:
        return revokes_disallowed_grants(command->apply_policy.policy) ? NEEDS_NOTHING : NEEDS_DISK;
    case COMMAND_LOG_IN:
        return is_essential_login(store, command->log_in.login) ? NEEDS_NOTHING : NEEDS_DISK;
    case COMMAND_RENEW_LOGIN:
        return changes_groups(store, command->renew_login.login) ? NEEDS_NOTHING : NEEDS_DISK;
    case COMMAND_PUT_SCIM_CLIENT: /* A rotation invalidates the previous token. */
        return command->put_scim_client.rotate ? NEEDS_NOTHING : NEEDS_DISK;
    case COMMAND_PUT_SCIM_RESOURCE:
        return disables_user(command->put_scim_resource.resource) ? NEEDS_NOTHING : NEEDS_DISK_AND_MEMORY;
    case COMMAND_UPDATE_SCIM_MEMBERS:
        return command->update_scim_members.add ? NEEDS_DISK_AND_MEMORY : NEEDS_NOTHING;
    case COMMAND_SET_ROLES:
    case COMMAND_SET_ROLE_EXPIRY:
        /* Existing roles can be recertified, so that a full disk does not make them expire. */
        return adds_roles(store, command) ? NEEDS_DISK_AND_MEMORY : NEEDS_NOTHING;
    case COMMAND_APPLY_CHANGES:
        return classify_changes(store, command);
    }
    return NEEDS_DISK_AND_MEMORY;
}

enum write_lane replica_lane_of(const struct replica *replica, const struct command *command)
{
    switch (command->type) {
    case COMMAND_DENY:
    case COMMAND_CANCEL:
    case COMMAND_COMPLETE:
    case COMMAND_REVOKE:
    case COMMAND_BULK_REVOKE:
    case COMMAND_LOCK:
    case COMMAND_OFFBOARD:
    case COMMAND_CONFIRM_HOLD:
    case COMMAND_REMOVE_SCIM_CLIENT:
    case COMMAND_DELETE_SCIM_RESOURCE:
    case COMMAND_REMOVE_ELIGIBILITY:
    case COMMAND_RECORD_RECEIPTS:
    case COMMAND_DEREGISTER_POINT:
    case COMMAND_REPORT_EXPOSURES:
        return LANE_ENDS;
    case COMMAND_SET_ROLES:
    case COMMAND_PUT_SCIM_RESOURCE:
    case COMMAND_UPDATE_SCIM_MEMBERS:
        return classify_command(replica->store, command) == NEEDS_NOTHING ? LANE_ENDS : LANE_OTHERS;
    default:
        return LANE_OTHERS;
    }
}

lapse_result replica_admits(const struct replica *replica, struct slice bytes, struct lapse_error *error)
{
    struct command command;
    const bool has_space = lapse_is_ok(replica_space_admits(replica, NULL));
    if ((has_space && replica_short_of_memory(replica) == 0) || !lapse_is_ok(command_decode(bytes, &command)))
        return lapse_ok();
    const enum command_needs needs = classify_command(replica->store, &command);
    if (needs != NEEDS_NOTHING && !has_space)
        return replica_space_admits(replica, error);
    return needs == NEEDS_DISK_AND_MEMORY ? replica_memory_admits(replica, &command, error) : lapse_ok();
}
