/* Measures how long a revocation takes to close a user's database connections through `lapse proxy`. */
#ifndef LAPSE_BENCH_SCENARIOS_DATABASE_END_H
#define LAPSE_BENCH_SCENARIOS_DATABASE_END_H

#include "bench/databases/databases.h"
#include "bench/scenarios/scenario.h"

/* The steps use 1, 100 and settings.connections connections, settings.rounds times each. Each round needs its own
 * item. */
#define DATABASE_END_STEPS 3u
lapse_result database_end_run(struct bench *bench, const struct bench_databases *databases,
                              struct lapse_error *error) LAPSE_MUST_USE;

#endif
