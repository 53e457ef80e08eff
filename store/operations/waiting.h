/* Access that is requested for a person who has never logged in (docs/decisions/0053-unknown-groups.md). Nobody knows
 * their groups yet. So it begins when they log in, if the rules still allow it with the groups that they have then.
 *
 *   PENDING --the last approval--> PENDING, complete --they log in--> APPROVED --> ACTIVE
 *                                                     ' the rules say otherwise --> DENIED
 *
 * Such a request ends like any other: by its time, a cancellation, a denial, its parent's end, a bulk revocation.
 * Internal to store/. */
#ifndef LAPSE_STORE_OPERATIONS_WAITING_H
#define LAPSE_STORE_OPERATIONS_WAITING_H

#include "store/grants/transition.h"

/* Whether a request by this requester waits for its subject. */
bool waiting_is_for(const struct store *store, struct slice requester, const struct grant *terms);
/* RESOURCE_EXHAUSTED when too many requests wait for this person: their login decides on all of them at once. */
lapse_result waiting_check_room(struct apply *apply, struct slice subject) LAPSE_MUST_USE;
/* Whether it has all approvals, and waits only for its subject. */
bool waiting_is_complete(const struct grant *grant);
/* FAILED_PRECONDITION for another approval of a complete request. */
lapse_result waiting_refuse_more(struct apply *apply, const struct grant *grant) LAPSE_MUST_USE;
/* The groups of `apply->arrived` are known now: decides on the requests that waited for them. */
void waiting_go_on(struct apply *apply);

#endif
