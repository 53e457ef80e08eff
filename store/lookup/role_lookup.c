/* The functions of store.h and points.h that compute the effective roles of a principal from its role assignments,
 * groups, role grants and locks. */
#include "base/check.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/role_expiry_lookup.h"
#include "store/lookup/role_grants.h"

/* The roles enforcer and prober are assigned by name only, and are never obtained through a group. */
static uint32_t roles_of_groups(const struct store *store, const struct login *login)
{
    uint32_t roles = 0;
    for (uint32_t i = 0; i < login->n_groups; i++)
        roles |= roles_of(&store->roles, login->groups[i]);
    return roles & ~(uint32_t)(ROLE_ENFORCER | ROLE_PROBER);
}

/* Evaluates each role assignment separately, so that one that has expired does not count before the command ADVANCE
 * removes it. */
static uint32_t admin_roles_in_force(const struct store *store, const struct principal *principal, int64_t now_ms)
{
    uint32_t roles = 0;
    for (const struct role_entry *entry = store->roles.entries; entry < ARRAY_END(store->roles.entries, store->roles.n);
         entry++)
        if ((entry->roles & ADMIN_ROLE_MASK) != 0 && principal_is_in(role_member(entry), principal) &&
            role_expiries_hold(store, role_member(entry), now_ms))
            roles |= entry->roles;
    return roles;
}

uint32_t store_standing_roles(const struct store *store, struct slice principal, struct slice key, int64_t now_ms)
{
    if (!store_login_is_live(store, principal, key) || locks_of_principal(store, principal, store->time_ms) != NULL)
        return 0;
    struct login login;
    bool found = store_login_of_caller(store, principal, key, &login);
    uint32_t roles = store_roles_bound(store, principal) | (found ? roles_of_groups(store, &login) : 0);
    const struct object *due = (roles & ADMIN_ROLE_MASK) == 0 ? NULL : object_next_due(&store->objects);
    if (due == NULL || due->due_ms > now_ms)
        return roles;
    const struct principal caller = {principal, found ? login_groups(&login) : (struct groups){0}};
    return roles & (~ADMIN_ROLE_MASK | admin_roles_in_force(store, &caller, now_ms));
}

uint32_t store_roles_at(const struct store *store, struct slice principal, struct slice key, int64_t now_ms,
                        int64_t *until_ms)
{
    uint32_t roles = store_standing_roles(store, principal, key, now_ms);
    *until_ms = 0;
    if (store->role_grants.n == 0 || !store_login_is_live(store, principal, key))
        return roles;
    return roles | role_grants_roles(store, principal, now_ms, until_ms);
}

uint32_t store_roles_of_login(const struct store *store, struct slice principal, struct slice key)
{
    int64_t until_ms;
    return store_roles_at(store, principal, key, store->time_ms, &until_ms);
}

uint32_t store_roles_of(const struct store *store, struct slice principal)
{
    struct login login;
    struct slice key = store_login(store, principal, (struct slice){0}, &login) ? login.key : (struct slice){0};
    return store_roles_of_login(store, principal, key);
}

bool store_may_guard(const struct store *store, struct slice principal, struct slice scope)
{
    struct slice pattern;
    bool any = false;
    while (scope_next(&scope, &pattern)) {
        if (!roles_guard_all(&store->roles, principal, pattern))
            return false;
        any = true;
    }
    return any;
}

bool store_guards(const struct store *store, struct slice principal, struct slice resource)
{
    return roles_guard_some(&store->roles, principal, resource);
}

bool store_serves(const struct store *store, struct slice principal)
{
    struct epoch_start start = {0};
    if (!store_epoch_start(store, &start) || start.opened_ms != 0)
        return true;
    return (store_roles_of(store, principal) & ROLE_OPERATOR) != 0 &&
           (start.opened_by.len == 0 || slice_equal(start.opened_by, principal));
}
