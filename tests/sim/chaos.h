/* Injects faults, drawn according to the profile's weights, and undoes each one after a random time. */
#ifndef LAPSE_TESTS_SIM_CHAOS_H
#define LAPSE_TESTS_SIM_CHAOS_H

#include "tests/sim/sim.h"

struct chaos *chaos_new(struct sim *sim);
void chaos_free(struct chaos *chaos);
/* Undoes all faults at once: links and disks recover, processes run, and wall clocks are set again. */
void chaos_heal(struct chaos *chaos);
/* Undoes all faults, and then makes a minority of the nodes faulty until the next chaos_heal. Returns the bit set of
 * their indexes, which is empty if the cluster tolerates no failure. */
uint32_t chaos_fail_minority(struct chaos *chaos);
/* Reports that a node has changed its role, its members or its store. A fault may follow within milliseconds. */
void chaos_trigger(struct sim_node *node);

#endif
