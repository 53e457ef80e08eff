/* Determines whether a long-term assignment (binding) of an admin role has expired, and whether the cluster can do
 * without an operator.
 *
 * A "dependable operator" is a principal that is not locked and has the operator role assigned to its full name (not to
 * a group or prefix), and not just temporarily. The cluster always keeps one dependable operator. */
#ifndef LAPSE_STORE_LOOKUP_ROLE_EXPIRY_LOOKUP_H
#define LAPSE_STORE_LOOKUP_ROLE_EXPIRY_LOOKUP_H

#include "proto/policy/eligibility.h"
#include "proto/policy/admin_roles.h"
#include "store/state/internal.h"

/* The operators that role_expiries_has_operator() accepts: any other role assignment, an assignment to another person,
 * or an assignment that has not expired and can replace the member's. */
enum other_operator { OTHER_BINDING, OTHER_PERSON, OTHER_UNEXPIRED };

/* Decodes the stored owner and expiry of a role assignment. */
struct role_expiry role_expiries_read(const struct object *object);
/* Returns the expiry object of the member's role assignment, or NULL. */
const struct object *role_expiries_find(const struct store *store, struct slice member);
/* Returns the role assignment as a recertification campaign treats it: as an eligibility with the same member and
 * revision, for the resources of its roles. */
struct eligibility role_expiry_as_eligibility(const struct object *object);
/* Returns true if the role assignment has reached its expiry, or the deadline of a campaign, at `now_ms`. */
bool role_expiries_is_due(const struct store *store, const struct object *object, int64_t now_ms);
/* Returns true if the member has an assignment of the operator role that is not temporary. */
bool role_expiries_is_lasting_operator(const struct store *store, struct slice member);
/* Returns true if an unlocked principal has a long-term operator role by name (a dependable operator), other than
 * `member`, which may be empty. */
bool role_expiries_has_operator(const struct store *store, struct slice member, enum other_operator other,
                                int64_t now_ms);
/* Returns true if the member's role assignment must outlive its expiry because no other operator can replace it. An
 * assignment to a group or prefix is kept while no operator is assigned by name. */
bool role_expiries_is_retained(const struct store *store, struct slice member, int64_t now_ms);
/* Returns true if a person other than `person` is unlocked and has a long-term operator role by name. */
bool role_expiries_has_other_operator(const struct store *store, struct slice person, int64_t now_ms);
/* Returns true if the admin roles of the member's role assignment are in force at `now_ms`. The result does not depend
 * on whether ADVANCE has run. */
bool role_expiries_hold(const struct store *store, struct slice member, int64_t now_ms);

#endif
