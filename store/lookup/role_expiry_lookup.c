#include "store/lookup/role_expiry_lookup.h"

#include "proto/model.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/accounts_index.h"
#include "store/lookup/campaign_lookup.h"
#include "store/lookup/lock_lookup.h"

struct role_expiry role_expiries_read(const struct object *object)
{
    struct role_expiry expiry = {0};
    CHECK(role_expiry_read(object->value, &expiry));
    return expiry;
}

const struct object *role_expiries_find(const struct store *store, struct slice member)
{
    return object_find(&store->objects, OBJECT_ROLE_EXPIRY, member);
}

struct eligibility role_expiry_as_eligibility(const struct object *object)
{
    const struct role_expiry expiry = role_expiries_read(object);
    struct eligibility seen = {.member = expiry.member, .revision = expiry.revision};
    for (uint32_t role = ROLE_APPROVER; role <= ROLE_AUDITOR; role <<= 1)
        for (uint32_t i = 0; i < expiry.n_roles; i++)
            if (slice_equal(expiry.roles[i], slice_str(role_name(role))))
                seen.resources[seen.n_resources++] = admin_role_resource(role);
    return seen;
}

bool role_expiries_is_due(const struct store *store, const struct object *object, int64_t now_ms)
{
    const struct eligibility seen = role_expiry_as_eligibility(object);
    return now_ms >= object->due_ms || campaigns_have_ended(store, &seen, now_ms);
}

bool role_expiries_is_lasting_operator(const struct store *store, struct slice member)
{
    const struct object *object = role_expiries_find(store, member);
    return (roles_bound(&store->roles, member) & ROLE_OPERATOR) != 0 &&
           (object == NULL || !role_expiries_read(object).short_lived);
}

static bool is_dependable_operator(const struct store *store, struct slice member, int64_t now_ms)
{
    return role_expiries_is_lasting_operator(store, member) && !pattern_is_prefix(member) &&
           !principal_is_group(member) && locks_of_principal(store, member, now_ms) == NULL;
}

/* Returns true if the operator `name` can replace `member`, whose role assignment is about to expire automatically. */
static bool can_take_over(const struct store *store, struct slice name, struct slice member, int64_t now_ms)
{
    const struct object *account = NULL, *expiry = role_expiries_find(store, name);
    if (expiry != NULL &&
        (role_expiries_read(expiry).kept_until_ms != 0 || role_expiries_is_due(store, expiry, now_ms)))
        return false;
    /* An offline certificate is needed when no login is possible, so only an operator who also has one can replace its
     * holder. */
    if (roles_certificate_expires_ms(&store->roles, member) > now_ms &&
        roles_certificate_expires_ms(&store->roles, name) <= now_ms)
        return false;
    /* A workload, such as a backup job, cannot replace a human operator, because it does not renew people's roles. */
    if (principal_is_person(member) && !principal_is_person(name))
        return false;
    /* A person whom a SCIM client has reported as a leaver cannot replace an operator, even if not yet disabled. */
    while ((account = accounts_index_next(store, accounts_person(store, name), account)) != NULL)
        if (object_find(&store->objects, OBJECT_LEAVER, account->name) != NULL)
            return false;
    return true;
}

bool role_expiries_has_operator(const struct store *store, struct slice member, enum other_operator other,
                                int64_t now_ms)
{
    for (uint32_t i = 0; i < store->roles.n; i++) {
        const struct slice name = role_member(&store->roles.entries[i]);
        if ((store->roles.entries[i].roles & ROLE_OPERATOR) == 0 || slice_equal(name, member) ||
            (other == OTHER_PERSON && slice_equal(accounts_person(store, name), member)) ||
            !is_dependable_operator(store, name, now_ms))
            continue;
        if (other != OTHER_UNEXPIRED || can_take_over(store, name, member, now_ms))
            return true;
    }
    return false;
}

bool role_expiries_is_retained(const struct store *store, struct slice member, int64_t now_ms)
{
    return role_expiries_is_lasting_operator(store, member) &&
           !role_expiries_has_operator(
               store, member, is_dependable_operator(store, member, now_ms) ? OTHER_UNEXPIRED : OTHER_BINDING, now_ms);
}

bool role_expiries_has_other_operator(const struct store *store, struct slice person, int64_t now_ms)
{
    return role_expiries_has_operator(store, person, OTHER_PERSON, now_ms);
}

bool role_expiries_hold(const struct store *store, struct slice member, int64_t now_ms)
{
    const struct object *object = role_expiries_find(store, member);
    return object == NULL || !role_expiries_is_due(store, object, now_ms) ||
           role_expiries_is_retained(store, member, now_ms);
}
