/* Changes role bindings. Each standing binding of an admin role has an owner and an expiry.
 * store/lookup/role_expiry_lookup.h defines a dependable operator. */
#ifndef LAPSE_STORE_POLICY_ROLE_EXPIRY_H
#define LAPSE_STORE_POLICY_ROLE_EXPIRY_H

#include "store/changes/objects.h"

/* Returns FAILED_PRECONDITION if the person is the last dependable operator. */
lapse_result role_expiries_permit_lock(struct apply *apply, struct slice person) LAPSE_MUST_USE;
/* Checks a command that leaves its member with `roles`. Rejects an invalid owner or expiry, and the removal of the
 * last dependable operator. */
lapse_result role_expiries_check(struct apply *apply, uint32_t roles) LAPSE_MUST_USE;
/* Binds exactly these roles to the member, updates the expiry, and emits one event of the given type. An empty set
 * of roles removes the binding. */
void role_expiries_bind(struct apply *apply, enum store_event_type type, struct slice member, uint32_t roles,
                        struct slice scope);
/* Gives a binding of an admin role the default lifetime, starting now. */
void role_expiries_renew(struct apply *apply, struct slice member);
/* Gives an expiry to each binding of an admin role that has none, other than that of `except`. Only the first
 * operator's binding lacks one, because there is no cluster time at initialization. */
void role_expiries_begin(struct apply *apply, struct slice except);
/* Removes the admin roles from a binding, for the reason `ended`. Returns false and extends the binding instead if
 * the cluster needs it as its last operator. In both cases, running campaigns no longer cover the binding. */
bool role_expiry_end(struct apply *apply, const struct object *object, const char *ended);
/* Validates the expiry objects in a snapshot, and expires their bindings. */
extern const struct object_module role_expiry_module;

#endif
