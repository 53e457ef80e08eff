/* Changes role assignments (bindings). Each long-term assignment of an admin role has an owner and an expiry.
 * store/lookup/role_expiry_lookup.h defines a dependable operator. */
#ifndef LAPSE_STORE_POLICY_ROLE_EXPIRY_H
#define LAPSE_STORE_POLICY_ROLE_EXPIRY_H

#include "store/changes/objects.h"

/* Returns FAILED_PRECONDITION if the person is the last unlocked operator who has the role by name and long-term. */
lapse_result role_expiries_permit_lock(struct apply *apply, struct slice person) LAPSE_MUST_USE;
/* Checks a command that leaves its member with `roles`. Rejects an invalid owner or expiry, and the removal of the last
 * unlocked operator who has the role by name and long-term. */
lapse_result role_expiries_check(struct apply *apply, uint32_t roles) LAPSE_MUST_USE;
/* Assigns exactly these roles to the member, updates the expiry, and emits one event of the given type. An empty set of
 * roles removes the assignment. */
void role_expiries_bind(struct apply *apply, enum store_event_type type, struct slice member, uint32_t roles,
                        struct slice scope);
/* Gives an assignment of an admin role the default lifetime, starting now. */
void role_expiries_renew(struct apply *apply, struct slice member);
/* Gives an expiry to each assignment of an admin role that has none, except that of the member `except`. Only the first
 * operator's assignment lacks an expiry, because there is no cluster time at initialization. */
void role_expiries_begin(struct apply *apply, struct slice except);
/* Removes the admin roles from a role assignment, for the reason `ended`. If its member is the cluster's last operator,
 * extends the assignment instead and returns false. In both cases, running campaigns no longer cover the assignment. */
bool role_expiry_end(struct apply *apply, const struct object *object, const char *ended);
/* Validates the expiry objects in a snapshot, and expires their role assignments. */
extern const struct object_module role_expiry_module;
/* Validates the records of expired assignments in a snapshot, and removes them after a year. */
extern const struct object_module expired_role_module;

#endif
