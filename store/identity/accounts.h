/* Links the accounts at identity providers to people. Workloads have no accounts. */
#ifndef LAPSE_STORE_IDENTITY_ACCOUNTS_H
#define LAPSE_STORE_IDENTITY_ACCOUNTS_H

#include "store/changes/objects.h"

/* Finds the account of the person who is logging in. A new account receives the name in `login` if that name is
 * unused. Otherwise returns an error with the next step. */
lapse_result accounts_identify(struct apply *apply, const struct login *login, struct account *account) LAPSE_MUST_USE;
/* Stores the issuer's latest claims in an account that accounts_identify() or store_account_by() has found. */
void accounts_confirm(struct apply *apply, const struct login *login, struct account *account);
/* Removes a group from the account with this name and from its live logins. The group still counts for deny rules.
 * Returns the affected person, or an empty slice. */
struct slice accounts_leave_group(struct apply *apply, struct slice name, struct slice group);
/* Returns PERMISSION_DENIED if the command would unlink the caller's own names, so that they would count as different
 * people. */
lapse_result accounts_permit_apart(struct apply *apply, struct slice person) LAPSE_MUST_USE;
/* Validates a new account. */
lapse_result accounts_validate_add(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Adds an account. Operators may add any account, and the holder of a person's certificate may add that person's. */
lapse_result accounts_apply_add(struct apply *apply) LAPSE_MUST_USE;
/* Validates the name of the account to remove. */
lapse_result accounts_validate_remove(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes an account. */
lapse_result accounts_apply_remove(struct apply *apply) LAPSE_MUST_USE;
/* Returns the number of the person's accounts, and removes them if `may` is true. */
uint32_t accounts_remove_all(struct apply *apply, struct slice person, bool may);
/* Validates accounts in a snapshot, and removes the placeholders for announced logins that did not occur in time. */
extern const struct object_module account_module;

#endif
