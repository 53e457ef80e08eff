/* What a guard has refused and not told yet: a fixed number of rows, one for each refusal, however often it comes. For
 * `lapse why`: the nodes keep them.
 *
 * The rows lie in sets, by the subject's name. In a full set the least recent row gives way of whoever has most there,
 * so that nobody who asks for a thousand things keeps others' refusals from being told. A permission comes nowhere near
 * this; a refusal takes its set's lock for as long as it takes to compare a few names. */
#ifndef LAPSE_CLIENT_LIB_GUARD_GUARD_REFUSALS_H
#define LAPSE_CLIENT_LIB_GUARD_GUARD_REFUSALS_H

#include "base/limits.h"
#include "client/lib/include/lapse_guard.h"
#include "proto/grant/grant.h"

struct guard_refusal {
    uint64_t count;
    int64_t first_us, last_us; /* by clock_boot_us */
    const char *reason;        /* static */
    char grant[GRANT_ID_TEXT_SIZE];
    char subject[LIMIT_PRINCIPAL + 1];
    char resource[LIMIT_RESOURCE + 1]; /* its beginning, when it is longer */
    char action[LIMIT_ACTION + 1];
};

struct guard_refusals;

struct guard_refusals *guard_refusals_new(void);
void guard_refusals_free(struct guard_refusals *refusals);
/* Any thread. */
void guard_refusals_count(struct guard_refusals *refusals, const struct grant_query *question,
                          const struct lapse_guard_decision *decision, int64_t now_us);
/* Takes one out of this set (below LIMIT_GUARD_REFUSAL_SETS); false when there is none. The guard's thread. */
bool guard_refusals_take(struct guard_refusals *refusals, uint32_t set, struct guard_refusal *refusal);

#endif
