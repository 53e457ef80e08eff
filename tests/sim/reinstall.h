/* A fault in which a majority of the initial members starts from empty data directories, as after a repeated
 * `lapsed init`, while all other nodes are down. The other faults continue. The oracle reports a second history if the
 * empty nodes elect a leader. Afterwards, the original directories are mounted again.
 *
 * This simulator has neither the handshake in which an intact node rejects an empty one, nor enforcement points. Only
 * the whole-system simulator therefore starts an intact node beside the empty ones, or reinstalls all nodes. */
#ifndef LAPSE_TESTS_SIM_REINSTALL_H
#define LAPSE_TESTS_SIM_REINSTALL_H

#include "tests/sim/sim.h"

/* Schedules the fault for some seeds. Call it before any node has started. */
struct reinstall *reinstall_new(struct sim *sim);
/* Mounts the original directories and starts all nodes, if the fault is in progress. `reinstall` may be NULL. */
void reinstall_undo(struct reinstall *reinstall);
void reinstall_free(struct reinstall *reinstall);

#endif
