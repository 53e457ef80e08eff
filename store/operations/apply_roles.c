#include "store/operations/apply_roles.h"

#include "proto/command/levels.h"
#include "proto/grant/identifiers.h"
#include "store/changes/objects.h"
#include "store/cluster/feature_level.h"
#include "store/identity/local_domains.h"
#include "store/policy/role_expiry.h"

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

lapse_result set_roles_validate(const struct command *command, struct lapse_error *error)
{
    const struct command_set_role_expiry change = command_role_change(command);
    lapse_result result = change.owner.len > 0 ? principal_validate(change.owner, "owner", error) : lapse_ok();
    return lapse_is_ok(result) ? validate_roles(change.member, change.roles, change.scope, error) : result;
}

static lapse_result check_binding(struct apply *apply, const struct command_set_role_expiry *change)
{
    const struct roles *roles = &apply->store->roles;
    uint32_t bound = roles_bound(roles, change->member);
    if (principal_is_group(change->member) && (change->roles & ROLE_ENFORCER) != 0)
        return lapse_fail(
            apply_error(apply), LAPSE_INVALID_ARGUMENT,
            "the enforcer role cannot be assigned to a group; assign it to each enforcement point by name");
    /* Removing the roles of a member whose assignment has expired confirms the expiry. */
    if (bound == 0 && change->roles == 0 && store_object(apply->store, OBJECT_EXPIRED_ROLE, change->member) == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "that member has no role binding; check the list of roles");
    if (bound == 0 && change->roles != 0 && roles->n >= LIMIT_ROLE_BINDINGS)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "the cluster has reached the limit of %u role bindings; bind roles to name prefixes that end "
                          "in an asterisk instead",
                          LIMIT_ROLE_BINDINGS);
    /* The reports of probers are trusted, so the role must not be obtainable through a self-chosen name or a group. */
    if ((change->roles & ROLE_PROBER) != 0 && (principal_is_group(change->member) || pattern_is_prefix(change->member)))
        return lapse_fail(
            apply_error(apply), LAPSE_INVALID_ARGUMENT,
            "the prober role cannot be assigned to a group or a name prefix; assign it to each probe by name");
    return lapse_ok();
}

lapse_result apply_set_roles(struct apply *apply)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    const struct command_set_role_expiry change = command_role_change(command);
    lapse_result result = check_binding(apply, &change);
    const bool keeps = command->type == COMMAND_SET_ROLE_EXPIRY && change.roles == 0;
    const uint32_t roles = keeps ? roles_bound(&store->roles, change.member) : change.roles;
    if (lapse_is_ok(result))
        result = role_expiries_check(apply, roles);
    if (!apply_acts(apply, result))
        return result;
    if (!apply->is_item) /* A change set sets the missing role expiries once for all of its items. */
        role_expiries_begin(apply, change.member);
    role_expiries_bind(apply, STORE_EVENT_ROLES_CHANGED, change.member, roles,
                       keeps ? roles_scope(&store->roles, change.member) : change.scope);
    return lapse_ok();
}

lapse_result init_validate(const struct command *command, struct lapse_error *error)
{
    if (command->init.epoch == 0 || command->init.epoch > INT64_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "epoch must be between 1 and 2^63-1");
    if (command->init.feature_level < LEVEL_OLDEST || command->init.feature_level > level_newest())
        return lapse_fail(error, LAPSE_OUT_OF_RANGE,
                          "feature level %u is not supported; this node supports levels %u to %u",
                          command->init.feature_level, LEVEL_OLDEST, level_newest());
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

lapse_result apply_init(struct apply *apply)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    if (store->epoch != 0)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "this cluster is already initialised; use empty nodes to create a new cluster");
    store->epoch = command->init.epoch;
    memcpy(store->cluster, command->init.cluster.data, command->init.cluster.len);
    store->cluster_len = (uint32_t)command->init.cluster.len;
    domains_begin(store, command->init.local_domain);
    level_set(store, command->init.feature_level);
    if (command->init.recovery_key.len > 0)
        objects_write(store,
                      &(struct object){OBJECT_CLUSTER, slice_str(CLUSTER_RECOVERY_KEY), command->init.recovery_key, 0});
    role_expiries_bind(apply, STORE_EVENT_INITIALIZED, command->init.first_operator,
                       command->init.roles | ROLE_OPERATOR, (struct slice){0});
    return lapse_ok();
}
