/* Real guards with open sessions, spread evenly over the nodes. They record when they stop permitting each item.
 *
 * Every guard has every item in its cache. An item has one session at each of n_nodes guards, which start at different
 * nodes. A session has no work behind it, so it is terminated as soon as its guard requests that. */
#ifndef LAPSE_BENCH_LAPSE_GUARDED_H
#define LAPSE_BENCH_LAPSE_GUARDED_H

#include "bench/lapse/cluster.h"

struct guarded;

struct guarded_options {
    uint32_t points;
    uint32_t lease_ms; /* Lease of each guard; 0 selects the default. */
    uint32_t first, n; /* The items, whose grants must be active. */
};

/* Starts the guards and opens the sessions. Call guarded_close() after a failure, too. */
lapse_result guarded_open(struct system *system, const struct guarded_options *options, struct guarded **guarded,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Releases the remaining sessions and deregisters the guards. Accepts NULL. */
void guarded_close(struct guarded *guarded);

/* Returns the number of guards that started at `node`. A running cluster may have none at a distant or absent node. */
uint32_t guarded_points_at(const struct guarded *guarded, uint32_t node);
/* Returns the time from which every guard denied the item and all its sessions were terminated, or 0 until then. */
int64_t guarded_last_permit_ns(const struct guarded *guarded, uint32_t item);
/* Returns how often a guard's lease has expired, so that it denied everything. */
uint32_t guarded_expired_leases(const struct guarded *guarded);

#endif
