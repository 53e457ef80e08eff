/* How many logins each issuer has, and each group of workloads of an issuer. Whoever can make any number of tokens (a
 * namespace of Kubernetes, an organisation at a public CI system) only takes its own places. Derived from the objects.
 * Internal to store/.
 *
 *   spiffe://example.org/k8s/shop/web    issuer kubernetes, group spiffe://example.org/k8s/shop
 *   user:dev1                            issuer corp: people have a limit each */
#ifndef LAPSE_STORE_LOOKUP_LOGIN_SHARES_H
#define LAPSE_STORE_LOOKUP_LOGIN_SHARES_H

#include "proto/grant/lock.h"
#include "store/changes/governance.h"

/* An OBJECT_LOGIN is in the table now, or is about to leave it. */
void login_shares_add(struct store *store, const struct object *object);
void login_shares_remove(struct store *store, const struct object *object);
/* A lock on a login's key is put or removed: a login that was ended counts only among those that are remembered. */
void login_shares_lock(struct store *store, const struct lock *lock, bool locked);
/* Checks whether there is a place for one more login. RESOURCE_EXHAUSTED says whose share is used up. */
lapse_result login_shares_check(const struct store *store, const struct login *login,
                                struct lapse_error *error) LAPSE_MUST_USE;
void login_shares_free(struct store *store);
size_t login_shares_bytes(const struct store *store);

#endif
