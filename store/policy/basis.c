/* Determines whether a grant still has a basis: a role, group or eligibility that allows it.
 *
 *   Does the requester have the role? ------------------------------------------------ no --> lost
 *   Do the recorded groups still apply, and an eligibility if one was required?
 *       no --> Does a rule allow it now, through other groups or another eligibility? - no --> lost
 *   Does a newer policy version set revoke_disallowed, and disallow the grant? ------- yes --> lost
 *
 * A policy change alone therefore revokes nothing unless it sets revoke_disallowed. Locks are ignored here, because a
 * locked user's grants must still exist when the lock is lifted. */
#include "store/policy/basis.h"

#include <stdio.h>

#include "base/arrays.h"
#include "proto/model.h"
#include "proto/policy/hold_name.h"
#include "store/lookup/accounts_index.h"
#include "store/lookup/eligibility_index.h"
#include "store/lookup/groups.h"
#include "store/lookup/policy_index.h"
#include "store/policy/eligibility.h"

#define WHOLE(text) (int)(text).len, (const char *)(text).data

/* Returns true if the person has an account that no issuer has confirmed yet, for example after `lapse account
 * move`. */
static bool awaits_login(const struct store *store, struct slice name)
{
    const struct object *object = NULL;
    struct account account;
    while ((object = accounts_index_next(store, name, object)) != NULL)
        if (lapse_is_ok(account_decode(object->value, true, &account, NULL)) && account.key.len == 0 &&
            !account_is_certificate(&account))
            return true;
    return false;
}

/* Returns the principal with the groups that can support its grants. A person is in a group while any of their accounts
 * lists it. A person whose groups are unknown is not treated as having left them (docs/design/identity.md#groups), with
 * two exceptions. A person whose last account was removed has left the groups that it reported. Groups that exceed the
 * capacity when several accounts are combined support no grant. */
static struct principal as_known(const struct store *store, struct slice name, struct login *login_buf)
{
    struct principal principal = {name, groups_not_left(store, name, login_buf)};
    principal.groups.past = 0;
    principal.groups.unknown = principal.groups.unknown && principal.groups.n == 0 && awaits_login(store, name);
    return principal;
}

static bool has_left(const struct principal *principal, struct slice group)
{
    if (group.len == 0 || principal->groups.unknown)
        return false;
    return !slices_contain(principal->groups.names, principal->groups.n, group);
}

static bool may_request(const struct store *store, struct slice member)
{
    return (store_roles_bound(store, member) & ROLE_REQUESTER) != 0;
}

/* Returns the first group that has the role requester, or an empty slice. */
static struct slice group_with_role(const struct store *store, const struct groups *groups)
{
    for (uint32_t i = 0; i < groups->n; i++)
        if (may_request(store, groups->names[i]))
            return groups->names[i];
    return (struct slice){0};
}

/* --- At the time of the request ----------------------------------------------------------------------------------- */

/* Returns the first group through which the patterns match the principal, or an empty slice if its name matches. */
static struct slice group_in(const struct policy_patterns *patterns, struct slice name, const struct groups *groups)
{
    struct slice found = {0};
    for (uint32_t p = 0; groups->n > 0 && p < patterns->n; p++) {
        if (principal_matches(patterns->items[p], name))
            return (struct slice){0};
        for (uint32_t g = 0; found.len == 0 && g < groups->n - groups->past; g++)
            if (principal_matches(patterns->items[p], groups->names[g]))
                found = groups->names[g];
    }
    return found;
}

static bool patterns_match(const struct policy_patterns *patterns, const struct principal *principal)
{
    for (uint32_t i = 0; i < patterns->n; i++)
        if (principal_is_in(patterns->items[i], principal))
            return true;
    return false;
}

/* Returns true if one of the person's accounts has exactly these current groups, as it does after each login and
 * renewal. This function runs for each request and must be fast, so it does not validate the accounts again. */
static bool are_current(const struct store *store, struct slice name, const struct groups *groups)
{
    const struct object *object = NULL;
    while ((object = accounts_index_next(store, name, object)) != NULL) {
        struct account account = {0};
        bool same = account_read(object->value, &account) && account.n_groups == groups->n - groups->past;
        for (uint32_t i = 0; same && i < account.n_groups; i++)
            same = slice_equal(account.groups[i], groups->names[i]);
        if (same)
            return true;
    }
    return false;
}

/* An older login keeps its groups until it is renewed. A request with that login must not regain access that was
 * revoked because a newer login reported fewer groups. */
static lapse_result check_login(struct apply *apply, const struct grant *terms, const struct groups *groups)
{
    struct basis_loss loss;
    if (are_current(apply->store, apply->command->principal, groups))
        return lapse_ok();
    struct grant grant = *terms;
    grant.requester = apply->command->principal;
    grant.requested_ms = apply->now_ms;
    grant.basis.outlives = false;
    if (!basis_is_lost(apply->store, &grant, apply->now_ms, BASIS_ROLE, &loss, &(struct basis_cost){0}))
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                      "this login's groups are out of date: %.150s; log in again (lapse login)", loss.reason);
}

lapse_result basis_fill(struct apply *apply, const struct policy_rule *rule, const struct policy_request *request,
                        struct grant *terms)
{
    const struct store *store = apply->store;
    const struct command *command = apply->command;
    struct grant_basis *basis = &terms->basis;
    struct login login;
    basis->role = slice_of("requester", sizeof "requester" - 1);
    struct groups groups = request != NULL ? request->groups : (struct groups){0};
    if (command->login.len > 0 && !may_request(store, command->principal) &&
        store_login(store, command->principal, command->login, &login)) {
        const struct groups own = login_groups(&login);
        basis->role_group = group_with_role(store, &own);
        groups = own;
    }
    if (rule != NULL) {
        const struct principal subject = {terms->subject, request->subject_groups};
        bool delegated = request->passes_on && patterns_match(&rule->delegates, &subject);
        basis->group = group_in(&rule->requesters, request->requester, &request->groups);
        basis->subject_group = group_in(delegated ? &rule->delegates : &rule->subjects, subject.name, &subject.groups);
        basis->eligibility = apply->eligibility;
        basis->outlives = rule->outlives_basis;
    }
    bool may_need_group =
        basis->role_group.len + basis->group.len + basis->subject_group.len + basis->eligibility.len > 0;
    return may_need_group && groups.n > groups.past ? check_login(apply, terms, &groups) : lapse_ok();
}

/* --- Re-evaluation ------------------------------------------------------------------------------------------------ */

/* A mistyped claim removes all groups from all people. That counts as one cause, regardless of the groups. */
static void lose_group(struct basis_loss *loss, const struct principal *principal, struct slice group)
{
    const size_t prefix = strlen(GROUP_PREFIX) < group.len ? strlen(GROUP_PREFIX) : 0;
    loss->person = principal->name;
    if (principal->groups.n == 0)
        strcpy(loss->cause, "no-groups");
    else
        hold_name_format(loss->cause, GROUP_PREFIX, slice_of(group.data + prefix, group.len - prefix));
    (void)snprintf(loss->reason, sizeof loss->reason, "%.*s is no longer in %.*s", WHOLE(principal->name),
                   WHOLE(group));
}

static bool lacks_role(const struct store *store, const struct grant *grant, const struct principal *requester,
                       struct basis_loss *loss)
{
    const struct slice group = grant->basis.role_group;
    if (may_request(store, requester->name) || group_with_role(store, &requester->groups).len > 0 ||
        (requester->groups.unknown && may_request(store, group)))
        return false;
    if (has_left(requester, group)) {
        lose_group(loss, requester, group);
        return true;
    }
    loss->person = requester->name;
    strcpy(loss->cause, "roles");
    (void)snprintf(loss->reason, sizeof loss->reason, "%.*s no longer has the requester role", WHOLE(requester->name));
    return true;
}

static bool lacks_eligibility(const struct store *store, const struct grant *grant, const struct principal *requester,
                              int64_t now_ms, struct basis_loss *loss, struct basis_cost *cost)
{
    const struct slice name = grant->basis.eligibility;
    if (name.len == 0 || eligibility_find(store, requester, grant, now_ms, &cost->eligibilities).len > 0)
        return false;
    const struct object *object = object_find(&store->objects, OBJECT_ELIGIBILITY, name);
    const struct slice member = object == NULL ? (struct slice){0} : eligibility_of(object).member;
    if (principal_is_group(member) && requester->groups.unknown)
        return false;
    if (principal_is_group(member) && !principal_is_in(member, requester) && member.len <= LIMIT_GROUP) {
        lose_group(loss, requester, member);
        return true;
    }
    loss->person = requester->name;
    strcpy(loss->cause, "eligibility");
    (void)snprintf(loss->reason, sizeof loss->reason, "eligibility %.*s of %.*s %s", WHOLE(name),
                   WHOLE(requester->name), object == NULL ? "has ended" : "no longer covers this grant");
    return true;
}

struct keeping {
    const struct store *store;
    struct basis_cost *cost;
};

static bool is_eligible_today(void *arg, const struct policy_request *request)
{
    const struct keeping *keeping = arg;
    const struct store *store = keeping->store;
    const struct principal requester = {request->requester, request->groups};
    return eligibility_find(store, &requester, request->terms, store->time_ms, &keeping->cost->eligibilities).len > 0;
}

static bool policies_keep(const struct store *store, const struct policy_request *request, struct basis_cost *cost)
{
    const struct policy_index *index = store->policies;
    const struct policy_lookups lookups = {.arg = &(struct keeping){store, cost}, .eligible = is_eligible_today};
    cost->rules += index == NULL ? 0 : index->n_rules;
    return index != NULL &&
           policy_keeps((const struct policy *const *)index->policies, index->n, request, &lookups, true);
}

bool basis_is_lost(const struct store *store, const struct grant *grant, int64_t now_ms, enum basis_part from,
                   struct basis_loss *loss, struct basis_cost *cost)
{
    const struct grant_basis *basis = &grant->basis;
    const struct policy *replaced = policies_replaced(store, grant);
    bool exempt = basis->outlives;
    bool by_name = basis->group.len + basis->subject_group.len + basis->eligibility.len == 0;
    if (replaced == NULL && (exempt || (by_name && may_request(store, grant->requester))))
        return false;

    struct login login_bufs[2];
    const struct principal requester = as_known(store, grant->requester, &login_bufs[0]);
    const struct principal subject =
        slice_equal(grant->subject, grant->requester) ? requester : as_known(store, grant->subject, &login_bufs[1]);
    const struct policy_request request = {.requester = grant->requester,
                                           .terms = grant,
                                           .now_ms = grant->requested_ms,
                                           .passes_on = !grant_id_is_zero(grant->parent),
                                           .groups = requester.groups,
                                           .subject_groups = subject.groups,
                                           .granted = true};
    loss->part = BASIS_ROLE;
    if (from <= BASIS_ROLE && !exempt && lacks_role(store, grant, &requester, loss))
        return true;
    bool intact = false;
    if (has_left(&subject, basis->subject_group))
        lose_group(loss, &subject, basis->subject_group);
    else if (has_left(&requester, basis->group))
        lose_group(loss, &requester, basis->group);
    else
        intact = !lacks_eligibility(store, grant, &requester, now_ms, loss, cost);
    loss->part = BASIS_RULE;
    if (from <= BASIS_RULE && !exempt && !intact && !policies_keep(store, &request, cost))
        return true;

    /* Check the new policy version against the user's groups only if the user still has the permissions that allowed
     * the grant. A version that misspells a group's name then revokes the grant. */
    if (replaced == NULL ||
        (exempt || !intact ? policy_still_allows(replaced, grant) : policy_keeps(&replaced, 1, &request, NULL, false)))
        return false;
    loss->part = BASIS_POLICY;
    loss->person = grant->requester;
    hold_name_format(loss->cause, "policy:", grant->policy);
    (void)snprintf(loss->reason, sizeof loss->reason, "a newer version of its policy %.*s does not allow it",
                   WHOLE(grant->policy));
    return true;
}

lapse_result basis_permit(struct apply *apply, const struct grant *grant)
{
    struct basis_loss loss;
    if (!basis_is_lost(apply->store, grant, apply->now_ms, BASIS_ROLE, &loss, &(struct basis_cost){0}))
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                      "this request is no longer allowed: %.150s; deny it, or fix the cause first", loss.reason);
}
