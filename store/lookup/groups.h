/* Determines the groups of a principal from its logins and accounts. The returned group names are stored in `buf`,
 * which must outlive them. */
#ifndef LAPSE_STORE_LOOKUP_GROUPS_H
#define LAPSE_STORE_LOOKUP_GROUPS_H

#include "store/state/apply.h"

/* Removes `group` from the list of `*n` groups. Returns false if the list does not contain it. */
bool groups_remove(struct slice *groups, uint32_t *n, struct slice group);
/* Returns the caller with the groups of the login that has this key, and copies that login to `buf`. If the
 * caller's certificate does not belong to a login, the key in `buf` is empty. */
struct principal groups_of_caller(const struct store *store, struct slice name, struct slice key, struct login *buf);
/* Returns true if the principal's groups are known. They are unknown for a person who has never logged in, if the
 * cluster has an issuer for people. */
bool groups_are_known(const struct store *store, struct slice name);
/* Call this function before a person's groups become known. The command then resumes the requests that wait for
 * those groups (store/operations/waiting.h). */
void groups_arrive(struct apply *apply, struct slice name);
/* Returns the last known groups of a principal that is not the caller. */
struct groups groups_of(const struct store *store, struct slice name, struct login *buf);
/* Returns the same groups as groups_of(), except for those that the person has left according to a SCIM client. Such
 * groups only count for deny rules. */
struct groups groups_not_left(const struct store *store, struct slice name, struct login *buf);
/* Returns the groups of a principal that presents a bearer token without a login. These groups count only for deny
 * rules. */
struct groups groups_of_token_holder(const struct store *store, struct slice name, struct login *buf);

#endif
