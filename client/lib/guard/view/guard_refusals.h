/* The denials and terminations that a guard has not yet reported. The nodes store them for `lapse denials` and
 * `lapse why`. The table has a fixed size, and identical denials share a row.
 *
 * The rows are grouped into sets by the keyed hash of the subject. A full set evicts a row of a subject that has many
 * rows, so that one subject cannot displace others. If it has no such subject, it evicts the row with the lowest count,
 * so that a flood of names displaces no repeated denial. The evicted counts remain as an overflow.
 *
 * A permitted check never uses this table. A denial holds the lock of its set for at most two scans of that set. */
#ifndef LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_REFUSALS_H
#define LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_REFUSALS_H

#include "base/limits.h"
#include "proto/grant/grant.h"

/* One denial or termination. Any slice may be empty. */
struct guard_denial {
    struct slice subject, resource, action, reason, grant;
    bool is_observed, is_termination; /* As in lapse.v1.Refusal. */
    int64_t duration_us;              /* For a gap, how long before now it began. */
};

struct guard_refusal_count {
    uint64_t count;
    int64_t first_us, last_us; /* Times of the first and the latest denial, from clock_boot_us. */
};

/* A row. Longer strings are truncated, and strings that are not valid text are empty. */
struct guard_refusal {
    struct guard_refusal_count total;
    bool is_observed, is_termination;
    char reason[33];
    char grant[GRANT_ID_TEXT_SIZE];
    char subject[LIMIT_PRINCIPAL + 1];
    char resource[LIMIT_RESOURCE + 1];
    char action[LIMIT_ACTION + 1];
};

struct guard_refusals;

struct guard_refusals *guard_refusals_new(void);
/* Accepts NULL. */
void guard_refusals_free(struct guard_refusals *refusals);
/* Records a denial. Any thread may call it. */
void guard_refusals_count(struct guard_refusals *refusals, const struct guard_denial *denial, int64_t now_us);

/* Only the guard's thread may call the remaining functions. */

/* Removes the first row of the next set that has one. Returns false if the table is empty. */
bool guard_refusals_take(struct guard_refusals *refusals, struct guard_refusal *refusal);
/* Removes the counts of all evicted rows, as one row with REASON_OVERFLOW. Returns false if there are none. */
bool guard_refusals_take_overflow(struct guard_refusals *refusals, struct guard_refusal *refusal);
/* Returns the time of the oldest denial that has not been removed, or INT64_MAX if there is none. */
int64_t guard_refusals_oldest_us(struct guard_refusals *refusals);

#endif
