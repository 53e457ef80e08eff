/* With the feature member-changes, an operator adds and removes nodes through the API while the workload runs. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_MEMBERS_H
#define LAPSE_TESTS_SIM_SYSTEM_MEMBERS_H

#include "tests/sim/system/world.h"

/* A thread's function: changes the members until world.active_until_us. It returns when the last change is committed
 * or lost, and has then stopped the nodes that are not members. */
void members_run(void *unused);
/* Returns the bit set of the voters, as the latest leader has listed them. Bit i stands for cluster.nodes[i]. */
uint32_t members_get_voters(void);

#endif
