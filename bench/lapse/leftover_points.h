/* Deregisters the enforcement points of a killed run, which the cluster reports as silent or lost. Each point is
 * restarted under its ID, and then stopped normally. */
#ifndef LAPSE_BENCH_LAPSE_LEFTOVER_POINTS_H
#define LAPSE_BENCH_LAPSE_LEFTOVER_POINTS_H

#include "bench/lapse/cluster.h"

/* `admin` is an operator's client, and `enforcer` must still have its role. A point whose sessions can outlive it is
 * left alone, because its successor would resolve its exposure without evidence. Returns the first error of a call. */
lapse_result leftover_points_deregister(struct lapse_client *admin, const struct cluster_user *enforcer,
                                        struct lapse_error *error) LAPSE_MUST_USE;

#endif
