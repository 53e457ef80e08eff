/* The course of one run:
 *
 *   start --> activity with faults --+--> recovery --> final checks --> shutdown
 *                                    |--> restore from a backup --> more activity --> recovery ...
 *                                    '--> rollback of all data directories --> observation */
#ifndef LAPSE_TESTS_SIM_SYSTEM_SCENARIO_H
#define LAPSE_TESTS_SIM_SYSTEM_SCENARIO_H

struct burst_series;

/* Runs until the scenario is complete or the oracle stops it. The working directory must be empty, and the scheduler,
 * the platform, the features and the oracle must be initialized. Unless `series` is NULL, its bursts replace everything
 * after the start. */
void scenario_run(const struct burst_series *series);

#endif
