/* Stores leavers, and checks logins against them. store/lifecycle/leavers.h decides when a person is disabled. */
#ifndef LAPSE_STORE_IDENTITY_LEAVER_RECORDS_H
#define LAPSE_STORE_IDENTITY_LEAVER_RECORDS_H

#include "proto/policy/scim.h"
#include "store/state/apply.h"

/* Returns the leaver for the account with this issuer and ID, or NULL. */
const struct object *leavers_find(const struct store *store, struct slice issuer, struct slice id);
/* Returns true if the leaver's state denies access. A leaver keeps access while an operator's confirmation is
 * outstanding, or if they are the last operator. */
bool leavers_is_blocked(const struct leaver *leaver);
/* Returns PERMISSION_DENIED if the account is disabled, even if it has never logged in. */
lapse_result leavers_permit_account(struct apply *apply, struct slice issuer, struct slice id) LAPSE_MUST_USE;
/* Works like locks_permit() for the login's subject, but admits an account that its SCIM client has enabled again. */
lapse_result leavers_permit_login(struct apply *apply, const struct login *login) LAPSE_MUST_USE;
/* Stores the leaver, and updates its index entry and the person's lock. Emits an event unless `type` is 0. `leaver`
 * then borrows from the stored object. */
void leavers_put(struct apply *apply, enum store_event_type type, struct leaver *leaver);
/* Removes a leaver and its index entry, emits the event with the reason `reason`, and updates the person's lock. The
 * caller must first remove the leaver from any pending mass revocation (hold). */
void leavers_remove(struct apply *apply, const struct object *object, struct slice reason);
/* Removes the leavers of a person who is logging in after being enabled again. */
void leavers_return(struct apply *apply, struct slice person);

#endif
