/* The latest result of each prober (a principal that tests from outside that access ends) for each target. */
#ifndef LAPSE_STORE_ENFORCEMENT_PROBE_RESULTS_H
#define LAPSE_STORE_ENFORCEMENT_PROBE_RESULTS_H

#include "store/changes/objects.h"

/* Validates a probe result. */
lapse_result probe_results_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores a probe result. */
lapse_result probe_results_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates probe results in a snapshot, and removes them when they expire. */
extern const struct object_module probe_results_module;

#endif
