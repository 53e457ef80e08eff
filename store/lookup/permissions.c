#include "store/lookup/permissions.h"

#include "store/lookup/account_lookup.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/role_grants.h"

static bool approved_by(const struct store *store, uint32_t slot, struct slice principal)
{
    for (uint32_t i = 0; i < store_record(store, slot)->n_approvals; i++)
        if (accounts_same(store, store_string(store, approval_at(store, slot, i).approver), principal))
            return true;
    return false;
}

/* Returns the principal's relations to this grant, as bits of enum authority. */
static uint32_t relations_of(const struct store *store, uint32_t slot, struct slice principal)
{
    const struct grant_record *record = store_record(store, slot);
    uint32_t held = 0;
    if (accounts_same(store, store_string(store, record->requester), principal))
        held |= BY_THE_REQUESTER;
    if (accounts_same(store, store_string(store, record->subject), principal))
        held |= BY_THE_SUBJECT;
    if (approved_by(store, slot, principal))
        held |= BY_ITS_APPROVER;
    if (links_at(store, slot)->has_responsible && accounts_same(store, slot_responsible(store, slot), principal))
        held |= BY_THE_RESPONSIBLE;
    return held;
}

/* Returns true if a principal with these relations would decide their own request, although the grant's rule forbids
 * that. An AI agent's request counts as a request of its responsible person. */
static bool is_for_themselves(const struct store *store, uint32_t slot, uint32_t held)
{
    struct grant terms;
    if ((held & (BY_THE_REQUESTER | BY_THE_SUBJECT | BY_THE_RESPONSIBLE)) == 0)
        return false;
    slot_read_shared(store, slot, &terms);
    return !terms.self_approval || (held & (BY_THE_REQUESTER | BY_THE_SUBJECT)) == BY_THE_SUBJECT;
}

/* Returns true if the enforcer may guard the grant's resource, or if the command has no grant. */
static bool guards_grant(const struct store *store, struct slice principal, uint32_t slot)
{
    return slot == 0 ||
           roles_guard_some(&store->roles, principal, store_string(store, store_record(store, slot)->resource));
}

/* Returns which of the bits of enum authority in `requested` the caller has. `temporary` contains the roles from
 * grants, which count in addition to the caller's assigned roles. */
static uint32_t compute_permissions(const struct store *store, uint32_t requested, const struct command *command,
                                    uint32_t slot, uint32_t temporary)
{
    struct slice principal = command->principal;
    static const uint32_t by_relation =
        BY_OTHER_APPROVER | BY_THE_REQUESTER | BY_THE_SUBJECT | BY_ITS_APPROVER | BY_THE_RESPONSIBLE;
    static const uint32_t by_role =
        BY_OTHER_APPROVER | BY_ROLE_APPROVER | BY_ROLE_REQUESTER | BY_ENFORCER | BY_OPERATOR | BY_PROBER;
    if (principal.len == 0)
        return BY_CLUSTER;
    uint32_t held = 0;
    if (slot != 0 && (requested & by_relation) != 0)
        held |= relations_of(store, slot, principal);
    uint32_t roles = temporary;
    if ((requested & by_role) != 0)
        roles |= store_standing_roles(store, principal, command->login, store->time_ms);
    held |= (roles & ROLE_REQUESTER) != 0 ? BY_ROLE_REQUESTER : 0;
    held |= (roles & ROLE_OPERATOR) != 0 ? BY_OPERATOR : 0;
    held |= (roles & ROLE_PROBER) != 0 ? BY_PROBER : 0;
    if ((roles & ROLE_ENFORCER) != 0 && guards_grant(store, principal, slot))
        held |= BY_ENFORCER;
    held |= (roles & ROLE_APPROVER) != 0 ? BY_ROLE_APPROVER : 0;
    if ((roles & ROLE_APPROVER) != 0 && !is_for_themselves(store, slot, held))
        held |= BY_OTHER_APPROVER;
    return held;
}

static lapse_result check_permission(const struct store *store, uint32_t permitted, const char *refusal,
                                     const struct command *command, uint32_t slot, struct lapse_error *error)
{
    struct slice principal = command->principal;
    if ((compute_permissions(store, permitted, command, slot, 0) & permitted) != 0)
        return lapse_ok();
    uint32_t temporary = role_grants_roles(store, principal, store->time_ms, NULL);
    if (temporary != 0 && (compute_permissions(store, permitted, command, slot, temporary) & permitted) != 0)
        return role_grants_permit(store, command, slot, error);
    const struct object *lock = locks_of_principal(store, principal, store->time_ms);
    if (lock != NULL)
        return locks_refuse(lock, LAPSE_PERMISSION_DENIED, error);
    /* Truncate the name so that the advice after it always fits. */
    int len = principal.len > 100 ? 100 : (int)principal.len;
    return lapse_fail(error, LAPSE_PERMISSION_DENIED, "%.*s may not %s: %s", len,
                      len == 0 ? "" : (const char *)principal.data, command_type_name(command->type), refusal);
}

lapse_result transitions_permit(const struct store *store, const struct transition *transition,
                                const struct command *command, uint32_t slot, struct lapse_error *error)
{
    return check_permission(store, transition->permitted, transition->refusal, command, slot, error);
}

/* Returns PERMISSION_DENIED if the caller may not receive an error that reveals the grant's state. Unlike in
 * transitions_permit(), the approver role is sufficient even for the grant's requester, subject or earlier approver. */
static lapse_result transitions_permit_to_know(const struct store *store, const struct transition *transition,
                                               const struct command *command, uint32_t slot, struct lapse_error *error)
{
    uint32_t permitted =
        transition->permitted | ((transition->permitted & BY_OTHER_APPROVER) != 0 ? BY_ROLE_APPROVER : 0);
    return check_permission(store, permitted, transition->refusal, command, slot, error);
}

/* The permission is checked before the state, so that an error reveals nothing to an unauthorized caller. */
static lapse_result refuse_state(struct apply *apply, uint32_t slot)
{
    const struct command *command = apply->command;
    const struct transition *authority = NULL;
    for (int any = GRANT_PENDING; authority == NULL; any++)
        authority = transitions_find(command->type, any);
    lapse_result result = transitions_permit_to_know(apply->store, authority, command, slot, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    return transitions_wrong_state(apply->store, command->type, slot, apply->now_ms, apply_error(apply));
}

lapse_result apply_find(struct apply *apply, uint32_t *slot, const struct transition **transition)
{
    const struct command *command = apply->command;
    *slot = slot_find(apply->store, command_get_grant(command));
    if (*slot == 0) {
        char id[GRANT_ID_TEXT_SIZE];
        grant_id_format(command_get_grant(apply->command), id);
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "grant %s not found; check the ID, or search the audit log if the grant ended some time ago",
                          id);
    }
    slot_prefetch(apply->store, *slot);
    enum grant_state state = state_at(apply->store, *slot, apply->now_ms);
    *transition = transitions_find(command->type, (int)state);
    if (*transition == NULL)
        return refuse_state(apply, *slot);
    return transitions_permit(apply->store, *transition, command, *slot, apply_error(apply));
}

lapse_result apply_permit(struct apply *apply, uint32_t slot)
{
    const struct command_callers *callers = &apply->spec->callers;
    return check_permission(apply->store, callers->permitted, callers->refusal, apply->command, slot,
                            apply_error(apply));
}
