/* The uses that an enforcement point or a node has counted and not reported yet, and when each grant is due. Pure; one
 * thread at a time.
 *
 *   first use --> queue 0 (due at once) --taken--> queue 1 (2 s) --> queue 2 (4 s) ... --> queue 10 (17 min) --> again,
 *                    ^                                  |                                      or forgotten if unused
 *                    '------------ its grant ends ------'
 *
 * So the fact that a grant was used is on record within a second, and a grant in constant use costs few records. All in
 * one queue wait equally long, so each queue is in the order in which its grants are due. */
#ifndef LAPSE_PROTO_GRANT_USE_LEDGER_H
#define LAPSE_PROTO_GRANT_USE_LEDGER_H

#include "proto/grant/grant.h"

struct use_ledger;

struct use_ledger *use_ledger_new(void);
/* Accepts NULL. */
void use_ledger_free(struct use_ledger *ledger);

/* Adds `count` uses (at least 1) between two moments of cluster time. False: the ledger has LIMIT_USE_LEDGER other
 * grants, and these uses are dropped. */
bool use_ledger_add(struct use_ledger *ledger, struct grant_id grant, uint64_t count, int64_t first_ms,
                    int64_t last_ms) LAPSE_MUST_USE;
/* The grant has ended: what is left of it is due at once, and then it is forgotten. */
void use_ledger_finish(struct use_ledger *ledger, struct grant_id grant);

/* Appends at most LIMIT_USE_BATCH grants that are due to `uses`, encoded as struct use_batch has them, and returns how
 * many. `now_ms` is of any clock that never runs backwards; INT64_MAX takes all that have uses, and forgets them. Looks
 * at a bounded number of grants: ask again while use_ledger_is_due. */
uint32_t use_ledger_take(struct use_ledger *ledger, int64_t now_ms, struct buf *uses);
bool use_ledger_is_due(const struct use_ledger *ledger, int64_t now_ms);
/* Whether a grant may be waiting for its first record. */
bool use_ledger_has_news(const struct use_ledger *ledger);
/* How many grants have uses that were not taken yet. */
uint32_t use_ledger_waiting(const struct use_ledger *ledger);

#endif
