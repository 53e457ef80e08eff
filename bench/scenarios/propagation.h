/* Measures how the end of an item propagates, for the scenarios `revocation` and `points`. One writer ends items, and
 * every watcher receives the events.
 *
 *   start --item_end--> acknowledged                    (writer's loop)
 *     |<---- ack ---->|
 *     |<- first ->|<- median ->|<- last ->|             (watchers' loop)
 *
 * Without a rate, the loop is closed: the next item starts when the previous one is acknowledged and every watcher has
 * received it. With a rate, the loop is open: items start at even intervals, regardless of earlier items, and each is
 * timed from its scheduled start. A stall then affects every item that was due during it, so no latency is omitted. */
#ifndef LAPSE_BENCH_SCENARIOS_PROPAGATION_H
#define LAPSE_BENCH_SCENARIOS_PROPAGATION_H

#include "bench/scenarios/scenario.h"

struct propagation;

struct propagation_options {
    uint32_t node;     /* The writer's node. */
    uint32_t watchers; /* Number of watchers; may be 0. */
    uint32_t warmup, writes, rate;
};

/* Opens the writer and the watchers. Items [0, warmup + writes) must exist. */
lapse_result propagation_open(struct bench *bench, const struct propagation_options *options,
                              struct propagation **propagation, struct lapse_error *error) LAPSE_MUST_USE;
/* Ends the items, and fills the report's samples "ack", "first", "median" and "last". After a failure (UNAVAILABLE or
 * CANCELLED), the samples hold the results so far. */
lapse_result propagation_run(struct propagation *propagation, struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void propagation_close(struct propagation *propagation);

#endif
