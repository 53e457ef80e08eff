/* Injects faults, drawn according to the profile's weights, and undoes each one after a random time. */
#ifndef LAPSE_TESTS_SIM_CHAOS_H
#define LAPSE_TESTS_SIM_CHAOS_H

#include "tests/sim/sim.h"

struct chaos *chaos_new(struct sim *sim);
void chaos_free(struct chaos *chaos);
/* Undoes all faults at once: links and disks recover, processes run, and wall clocks are set again. */
void chaos_heal(struct chaos *chaos);

#endif
