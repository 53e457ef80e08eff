/* Determines which principals, resources, enforcement points and logins are locked. Returned objects are valid until
 * the next apply. */
#ifndef LAPSE_STORE_LOOKUP_LOCK_LOOKUP_H
#define LAPSE_STORE_LOOKUP_LOCK_LOOKUP_H

#include "store/state/apply.h"

/* Writes the name "leaver:PERSON" of a disabled person's lock to `name`, and returns it. */
struct slice locks_format_leaver_name(struct slice person, char name[LOCK_NAME_SIZE]);
/* Returns the lock of the offboarding of exactly this name, or NULL. */
const struct object *locks_find_offboarding(const struct store *store, struct slice name);
/* Returns true if the person with this primary name is offboarded or disabled, by a lock other than `ignored`, which
 * may be NULL. */
bool locks_is_former(const struct store *store, struct slice person, const struct object *ignored);
/* Decodes a stored lock. */
struct lock locks_read(const struct object *object);
/* Returns the lock on exactly this target if it is in force at `now_ms`, or NULL. */
const struct object *locks_find(const struct store *store, enum lock_kind kind, struct slice target, int64_t now_ms);
/* Returns the lock that applies to the principal at `now_ms`, or NULL. A disabled person counts as locked, and the
 * result is then the leaver object. */
const struct object *locks_of_principal(const struct store *store, struct slice principal, int64_t now_ms);
/* Returns a lock that overlaps the resource (a path or a subtree) at `now_ms`, or NULL. */
const struct object *locks_of_resource(const struct store *store, struct slice resource, int64_t now_ms);
/* Returns the lock on the enforcement point at `now_ms`, or NULL. */
const struct object *locks_of_point(const struct store *store, struct slice id, int64_t now_ms);
/* Returns the lock on the login with this key at `now_ms`, or NULL. */
const struct object *locks_of_login(const struct store *store, struct slice key, int64_t now_ms);
/* Returns true if a lock denies the query at `now_ms`, or if the cluster has not been opened after a restore. */
bool locks_deny(const struct store *store, const struct grant_query *query, int64_t now_ms);
/* Returns an error with this code that gives the lock's target and reason. */
lapse_result locks_refuse(const struct object *lock, enum lapse_code code, struct lapse_error *error);
/* Returns FAILED_PRECONDITION if the principal or the resource is locked. An empty name is not checked. */
lapse_result locks_permit(struct apply *apply, struct slice principal, struct slice resource) LAPSE_MUST_USE;
/* Calls locks_permit() for the subject and the resource of the grant in `slot`. */
lapse_result locks_permit_grant(struct apply *apply, uint32_t slot) LAPSE_MUST_USE;
/* Like locks_permit_grant(), but from level 6 it ignores a lock on only a part of the grant's subtree. A use does not
 * name its resource, so the enforcement point applies such a lock. */
lapse_result locks_permit_use(struct apply *apply, uint32_t slot) LAPSE_MUST_USE;

#endif
