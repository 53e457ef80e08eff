/* Submits random REGISTER, RECEIPTS and DEREGISTER_POINT commands, so that the replicated history, the snapshots and
 * the backups contain enforcement points and barriers. No enforcement point or lease is simulated: the oracle checks
 * only how the store accounts for these commands. */
#ifndef LAPSE_TESTS_SIM_WORKLOAD_ENFORCEMENT_H
#define LAPSE_TESTS_SIM_WORKLOAD_ENFORCEMENT_H

#include "tests/sim/sim.h"

/* Number of enforcement point IDs. The ID "ep1" belongs to the principal "user:ep1". */
#define POINT_IDS 5u

/* Starts the workload. After the faults have ended, it submits only the receipts that open barriers require. */
void enforcement_workload_start(struct sim *sim);

#endif
