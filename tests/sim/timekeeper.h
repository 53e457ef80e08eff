/* An operator who sets cluster time when the cluster doesn't know it although all clocks have been set, and who says
 * which node should lead. */
#ifndef LAPSE_TESTS_SIM_TIMEKEEPER_H
#define LAPSE_TESTS_SIM_TIMEKEEPER_H

#include "tests/sim/sim.h"

struct timekeeper;

struct timekeeper *timekeeper_new(struct sim *sim);
void timekeeper_free(struct timekeeper *keeper); /* call it after the nodes are freed */
/* Whether the cluster knows what time it is. If not, the operator sets it. */
bool timekeeper_is_content(struct timekeeper *keeper);
/* Whether the cluster has committed, after `since_ms`, that node `id` should lead. If not, the operator says so. */
bool timekeeper_prefers(struct timekeeper *keeper, uint64_t id, int64_t since_ms);

#endif
