/* Requests for a person who has never logged in, and whose groups are therefore unknown. Access starts at the first
 * login, if the rules still allow it with the person's groups. See docs/design/identity.md#groups.
 *
 *   PENDING --last approval--> PENDING, complete --login--+--> APPROVED --> ACTIVE
 *                                                         '--> DENIED, if no rule allows it
 *
 * Until the first login, such a request can time out, or be cancelled, denied or revoked, like any other. */
#ifndef LAPSE_STORE_OPERATIONS_WAITING_H
#define LAPSE_STORE_OPERATIONS_WAITING_H

#include "store/state/apply.h"

/* Returns true if this request must wait for its subject's first login. */
bool waiting_is_for(const struct store *store, struct slice requester, const struct grant *terms);
/* Returns RESOURCE_EXHAUSTED if too many requests are waiting for this person. The login processes all waiting requests
 * in one command. */
lapse_result waiting_check_capacity(struct apply *apply, struct slice subject) LAPSE_MUST_USE;
/* Returns true if the request has all approvals and waits only for its subject. */
bool waiting_is_complete(const struct grant *grant);
/* Returns FAILED_PRECONDITION if the request already has all approvals. */
lapse_result waiting_refuse_more(struct apply *apply, const struct grant *grant) LAPSE_MUST_USE;
/* Resumes the requests that waited for the groups of `apply->arrived`. */
void waiting_resume(struct apply *apply);

#endif
