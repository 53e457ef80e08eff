/* The condition "pausing-leader", which checks the bound on elections on demand
 * (docs/design/replication.md#elections-on-demand). For three hours, requesters keep revoking their grants, while the
 * leader pauses for 15 to 100 ms in every second. The oracle of G11 checks the bystander as usual.
 *
 * With "cut-follower", one follower is also partitioned from whichever node leads. Its pre-vote requests halve the
 * normal timeout of the other followers, so the bound then covers only the elections that start on demand. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_PAUSING_LEADER_H
#define LAPSE_TESTS_SIM_SYSTEM_PAUSING_LEADER_H

#include "tests/sim/system/world.h"

#define PAUSING_LEADER_US (3 * 3600 * SECOND)

/* Runs the scenario in the calling thread. Call it once all enforcement points decide. */
void pausing_leader_run(void);

#endif
