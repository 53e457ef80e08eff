/* Runs `failover` on a running cluster. Its operators kill, freeze or partition nodes, and this reports the effect on
 * clients. */
#ifndef LAPSE_BENCH_SCENARIOS_FAILOVER_OTHERS_H
#define LAPSE_BENCH_SCENARIOS_FAILOVER_OTHERS_H

#include "bench/scenarios/scenario.h"

/* Revokes at settings.rate for settings.seconds. Returns UNAVAILABLE if nothing was acknowledged for a minute, or
 * CANCELLED. */
lapse_result failover_others_run(struct bench *bench, struct lapse_error *error) LAPSE_MUST_USE;

#endif
