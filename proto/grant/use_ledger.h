/* The uses that an enforcement point or node has counted but not yet reported, and when each grant's next report is
 * due. Performs no I/O, and is not thread-safe.
 *
 *    first use --> queue 0 (due now) --reported--> queue 1 (2 s) --> queue 2 (4 s) ... --> queue 10 (17 min) --> again,
 *                                                        |                                   or remove if unused
 *                                                        '-- its grant ends --> due now, after queue 0
 *
 * The first use of a grant is thus recorded within a second, and a grant in constant use produces few records. All
 * entries of a queue have the same delay, so each queue is sorted by due time. */
#ifndef LAPSE_PROTO_GRANT_USE_LEDGER_H
#define LAPSE_PROTO_GRANT_USE_LEDGER_H

#include "proto/grant/grant.h"

struct use_ledger;

struct use_ledger *use_ledger_new(void);
/* Frees the ledger, which may be NULL. */
void use_ledger_free(struct use_ledger *ledger);

/* Adds `count` uses (at least 1) that occurred between two cluster times. Returns false and drops the uses if the
 * ledger already has LIMIT_USE_LEDGER other grants. */
bool use_ledger_add(struct use_ledger *ledger, struct grant_id grant, uint64_t count, int64_t first_ms,
                    int64_t last_ms) LAPSE_MUST_USE;
/* Makes later reports mark when the ledger starts and finishes counting a grant (enum use_counting). */
void use_ledger_enable_marks(struct use_ledger *ledger);
/* Marks a grant as ended. Its unreported uses are due immediately, and its entry is removed afterwards. */
void use_ledger_finish(struct use_ledger *ledger, struct grant_id grant);

/* Appends the records of at most LIMIT_USE_BATCH due grants to `uses`, encoded as in struct use_batch, and returns
 * their number. `now_ms` may come from any monotonic clock. Passing INT64_MAX as `now_ms` makes all grants due and
 * removes their entries. One call visits a bounded number of grants, so repeat it while use_ledger_is_due() returns
 * true. */
uint32_t use_ledger_take(struct use_ledger *ledger, int64_t now_ms, struct buf *uses);
bool use_ledger_is_due(const struct use_ledger *ledger, int64_t now_ms);
/* Returns true if the first use of some grant, or the last uses of an ended grant, have not been reported yet. */
bool use_ledger_has_urgent_record(const struct use_ledger *ledger);
/* Returns the number of calls of use_ledger_take() so far. */
uint64_t use_ledger_takes(const struct use_ledger *ledger);
/* Returns the number of the call of use_ledger_take(), from 1, that returned the grant's first use. Returns UINT64_MAX
 * if that use is still in the ledger, and 0 if the ledger has no entry for the grant. */
uint64_t use_ledger_first_take(const struct use_ledger *ledger, struct grant_id grant);

#endif
