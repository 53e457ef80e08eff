/* Requests that a door makes for whom it has seen, and previews of requests (docs/decisions/0066-asking-for-agents.md).
 * Internal to store/. */
#ifndef LAPSE_STORE_OPERATIONS_PRESENTERS_H
#define LAPSE_STORE_OPERATIONS_PRESENTERS_H

#include "store/grants/transition.h"

/* REQUEST. One that comes through a door is applied as if its subject had made it. */
lapse_result presenters_request(struct apply *apply) LAPSE_MUST_USE;
/* After a rule has allowed it: a door doesn't get back by itself what somebody has just denied or revoked. */
void presenters_hold(const struct apply *apply, struct grant *terms);

#endif
