/* The denials that a guard has not yet reported. The nodes store them for `lapse why`. The table has a fixed size, and
 * identical denials share a row.
 *
 * The rows are grouped into sets by the keyed hash of the subject. A full set evicts the least recent row of the
 * subject with the most rows, so that one subject with many denials cannot displace those of others. A permitted check
 * never uses this table. A denial holds the lock of its set for a few comparisons. */
#ifndef LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_REFUSALS_H
#define LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_REFUSALS_H

#include "base/limits.h"
#include "client/lib/include/lapse_guard.h"
#include "proto/grant/grant.h"

struct guard_refusal {
    uint64_t count;
    int64_t first_us, last_us; /* Times of the first and the latest denial in this row, from clock_boot_us. */
    const char *reason;        /* A static string. */
    char grant[GRANT_ID_TEXT_SIZE];
    char subject[LIMIT_PRINCIPAL + 1];
    char resource[LIMIT_RESOURCE + 1]; /* The denied resource, truncated if it exceeds LIMIT_RESOURCE. */
    char action[LIMIT_ACTION + 1];
};

struct guard_refusals;

struct guard_refusals *guard_refusals_new(void);
void guard_refusals_free(struct guard_refusals *refusals);
/* Records a denial. Any thread may call it. */
void guard_refusals_count(struct guard_refusals *refusals, const struct grant_query *query,
                          const struct lapse_guard_decision *decision, int64_t now_us);
/* Removes one row from `set`, which is below LIMIT_GUARD_REFUSAL_SETS. Returns false if the set is empty. Only the
 * guard's thread may call it. */
bool guard_refusals_take(struct guard_refusals *refusals, uint32_t set, struct guard_refusal *refusal);

#endif
