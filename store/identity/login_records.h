/* Stores and terminates logins. */
#ifndef LAPSE_STORE_IDENTITY_LOGIN_RECORDS_H
#define LAPSE_STORE_IDENTITY_LOGIN_RECORDS_H

#include "store/state/apply.h"

/* Selects logins of a subject: all of them, or those with the given name, token or account. */
struct login_filter {
    struct slice subject, name, token;
    const struct account *account;
};

/* Stores the login and emits an event of the given type. `due_ms` is the time of its next expiry check. */
void logins_put(struct apply *apply, enum store_event_type type, struct login *login, int64_t due_ms);
/* Returns the number of live logins that match, and terminates them if `may` is true. Opens no barrier. */
uint32_t logins_end_matching(struct apply *apply, const struct login_filter *which, bool may);
/* Terminates the live logins that match, and opens a barrier if there are any. */
void logins_end_with_barrier(struct apply *apply, const struct login_filter *which);
/* Removes a group from the account's live logins. Returns true if any login had the group. */
bool logins_leave_group(struct apply *apply, const struct account *account, struct slice group);
/* Terminates all logins of the subject. Opens no barrier. */
void logins_end_all(struct apply *apply, struct slice subject);
/* Terminates the account's logins, with a barrier. */
void logins_end_account(struct apply *apply, const struct account *account);

#endif
