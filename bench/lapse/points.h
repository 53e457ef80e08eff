/* Enforcement points: real guards (client/lib/include/lapse_guard.h) with all items in their scope. Up to POINTS_HOST_MAX
 * run within this program, more in processes of their own (points_host.h). */
#ifndef LAPSE_BENCH_LAPSE_POINTS_H
#define LAPSE_BENCH_LAPSE_POINTS_H

#include <stdatomic.h>

#include "bench/lapse/cluster.h"

struct lapse_points;

/* The guards count by themselves: to ask thousands of them would take a good part of a processor, and miss moments. */
struct lapse_points_counts {
    atomic_uint deciding;
    atomic_uint denials; /* how often one that was deciding began to deny everything */
};

struct lapse_points_options {
    uint32_t n;
    uint32_t lease_ms;         /* 0: the guards' default */
    uint32_t each_process_max; /* 0: POINTS_HOST_MAX */
};

/* Starts guards that may use any node; all of them decide when this returns. */
lapse_result lapse_points_open(struct system *system, const struct lapse_points_options *options,
                               struct lapse_points **points, struct lapse_error *error) LAPSE_MUST_USE;
/* Starts guards within this program, all as one user; `first` makes their names differ from others'. They are counted in
 * `counts`, unless that is NULL. Call lapse_points_close() after a failure, too. */
lapse_result lapse_points_open_here(const struct cluster_user *user, uint32_t first, uint32_t n, uint32_t lease_ms,
                                    struct lapse_points_counts *counts, struct lapse_points **points,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void lapse_points_close(struct lapse_points *points);

/* The sums over all processes, as in struct lapse_points_counts. */
struct lapse_points_state {
    uint32_t deciding, denials;
};
struct lapse_points_state lapse_points_look(const struct lapse_points *points);

/* Whether guard `i`, which runs in this program, permits what the item's grant allows. Any thread; a microsecond at
 * most. */
bool lapse_points_check(struct lapse_points *points, uint32_t i, uint32_t item);

#endif
