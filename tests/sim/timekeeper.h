/* A simulated operator who selects the preferred leader, and who sets cluster time if it is unknown although all wall
 * clocks have been set. */
#ifndef LAPSE_TESTS_SIM_TIMEKEEPER_H
#define LAPSE_TESTS_SIM_TIMEKEEPER_H

#include "tests/sim/sim.h"

struct timekeeper;

struct timekeeper *timekeeper_new(struct sim *sim);
void timekeeper_free(struct timekeeper *keeper); /* Must be called after the nodes are freed. */
/* Returns whether cluster time is known. If it is not, the operator sets it. */
bool timekeeper_is_content(struct timekeeper *keeper);
/* Returns whether the cluster has committed node `id` as the preferred leader after `since_ms`. If it has not, the
 * operator submits that preference. */
bool timekeeper_prefers(struct timekeeper *keeper, uint64_t id, int64_t since_ms);

#endif
