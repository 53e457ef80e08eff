/* Background writes during a measurement. One connection creates items at even intervals, regardless of earlier writes
 * (an open loop). The acknowledgements form a separate set of samples, each timed from the write's scheduled start. */
#ifndef LAPSE_BENCH_SCENARIOS_STEADY_H
#define LAPSE_BENCH_SCENARIOS_STEADY_H

#include "bench/harness/system.h"
#include "bench/report/report.h"

struct steady;

struct steady_options {
    uint32_t node;
    uint32_t first, n; /* The writer creates items [first, first + n), and then stops. */
    uint32_t rate;     /* Writes per second. */
};

/* Starts the writes immediately. The items must have been reserved. */
lapse_result steady_start(struct system *system, struct bench_loop *loop, const struct steady_options *options,
                          struct steady **steady, struct lapse_error *error) LAPSE_MUST_USE;
/* Stops the writes. Adds the samples to `acks`, which may be NULL, and the number of failed writes to `*failed`.
 * Accepts NULL. */
void steady_stop(struct steady *steady, struct samples *acks, uint64_t *failed);

#endif
