/* Restores the cluster from its first node at the end of a run. That node begins a new epoch, which must be closed
 * until an operator opens it, and in which no earlier login is valid.
 *
 * The new history differs from the one that the oracle has recorded, so the oracle's other checks end here. */
#ifndef LAPSE_TESTS_SIM_RESTORE_H
#define LAPSE_TESTS_SIM_RESTORE_H

#include "tests/sim/sim.h"

#define RESTORE_FAILURE "G10 after a restore"

/* Stops all nodes and starts the first one in a new epoch. Returns false if that node's disk is corrupt. */
bool restore_begin(struct sim *sim);
/* Submits the command that opens the restored cluster. */
void restore_open(struct sim *sim);
/* Checks that the cluster is open and that no login has survived. */
void restore_check(struct sim *sim);

#endif
