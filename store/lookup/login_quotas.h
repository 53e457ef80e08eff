/* Login quotas for each issuer, and for each group of an issuer's workloads whose names differ only in the last
 * segment. A tenant that can issue any number of tokens, such as a Kubernetes namespace, can therefore exhaust only its
 * own quota. The counts are derived from the login objects.
 *
 *   spiffe://example.org/k8s/shop/web    issuer kubernetes, group spiffe://example.org/k8s/shop
 *   user:dev1                            issuer corp; each person has a separate limit
 */
#ifndef LAPSE_STORE_LOOKUP_LOGIN_QUOTAS_H
#define LAPSE_STORE_LOOKUP_LOGIN_QUOTAS_H

#include "store/state/internal.h"

/* Counts a login that was put into the object table. */
void login_quotas_add(struct store *store, const struct object *object);
/* Stops counting a login before it is removed from the object table. */
void login_quotas_remove(struct store *store, const struct object *object);
/* Updates the counts when a lock on a login's key is added or removed. A locked login counts as stored, but not as
 * live. */
void login_quotas_lock(struct store *store, const struct lock *lock, bool locked);
/* Returns RESOURCE_EXHAUSTED, with the name of the exhausted quota, if there is no capacity for this login. */
lapse_result login_quotas_check(const struct store *store, const struct login *login,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if the counts prove that the subject has fewer than `live_max` live logins and fewer than `stored_max`
 * stored logins. `stored_max` must not be less than `live_max`. Otherwise the caller must examine the logins. */
bool login_quotas_is_below(const struct store *store, struct slice subject, uint32_t live_max, uint32_t stored_max);

struct login_usage {
    struct slice owner; /* An issuer, an issuer and a group, or a subject. */
    bool is_subject;
    /* `limit` is the count at which login_quotas_check would reject the owner. It is 0 for a subject. */
    struct store_usage live, stored;
};

/* Visits the usage of every quota. */
void login_quotas_visit(const struct store *store, void (*visit)(void *arg, const struct login_usage *usage),
                        void *arg);
/* Frees the counts. */
void login_quotas_free(struct store *store);
/* Returns the memory usage of the counts in bytes. */
size_t login_quotas_bytes(const struct store *store);

#endif
