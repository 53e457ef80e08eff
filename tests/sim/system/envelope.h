/* The operating envelope of G11, as docs/guarantees.md publishes it: the limits, and the lease that each combination of
 * limits needs. The state of the hosts and routes decides whether a limit is exceeded. A fault excuses nothing by
 * itself. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_ENVELOPE_H
#define LAPSE_TESTS_SIM_SYSTEM_ENVELOPE_H

#include "tests/sim/system/world.h"

#define POINT_ROUND_TRIP_US_MAX (200 * MILLISECOND)
#define NODE_ROUND_TRIP_US_MAX (100 * MILLISECOND)
#define BYTES_PER_SECOND_MIN 2000000
#define MEAN_SYNC_US_MAX (200 * MILLISECOND) /* A simulated sync takes up to 1.5 times the mean. */
#define REVOCATIONS_PER_SECOND_MAX 1000
#define LOCKS_PER_SECOND_MAX 1000
#define INTERRUPTION_US_MAX (1500 * MILLISECOND)
#define INTERRUPTION_GAP_US_MIN (30 * SECOND)

/* The round trip between nodes with the feature nearby-regions, and the election timeout with slow-elections. */
#define NEARBY_ROUND_TRIP_US (50 * MILLISECOND)
#define SLOW_ELECTION_TIMEOUT_MS 1000

/* Replaces all published leases with `lease_ms`, to test whether that lease suffices. */
void envelope_override_lease(uint32_t lease_ms);
/* Returns the lease that the persistent conditions of this run need. */
uint32_t envelope_lease_ms(void);
/* Returns whether the instance is outside the envelope now. The durations of interruptions are measured between calls,
 * so call it every few milliseconds. */
bool envelope_is_exceeded(const struct instance *instance);

#endif
