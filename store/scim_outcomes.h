/* Determines whether a SCIM client's report about a user has removed that user's access
 * (docs/design/identity.md#leavers-and-scim). Call the functions on the store's thread. Returned slices are valid until
 * the next apply. */
#ifndef LAPSE_STORE_SCIM_OUTCOMES_H
#define LAPSE_STORE_SCIM_OUTCOMES_H

#include "proto/policy/scim.h"
#include "store/store.h"

enum scim_outcome {
    /* The account is disabled, the user has never logged in, or an operator has decided that the user keeps access. */
    SCIM_COMPLETE,
    SCIM_HELD,          /* The user keeps access until an operator confirms or dismisses the hold. */
    SCIM_LAST_OPERATOR, /* The user keeps access until there is another operator. */
    SCIM_UNMATCHED      /* The externalId identifies no account, but an enabled account has the user's name. */
};

/* Returns the outcome for a user that the client has deactivated or deleted. */
enum scim_outcome store_scim_leaver_outcome(const struct store *store, const struct scim_client *client,
                                            const struct scim_resource *user);
/* Returns the person of an enabled account at the client's issuer that has the user's name, if the user's externalId
 * identifies no account. Otherwise returns an empty slice. An account whose ID is the externalId of another user
 * belongs to that user, and does not count. The result is evidence of a wrong mapping. Users choose their names, so it
 * must never select whom to disable. */
struct slice store_scim_find_namesake(const struct store *store, const struct scim_client *client,
                                      const struct scim_resource *user);

#endif
