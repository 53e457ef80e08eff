/* A set of items that are revoked at a fixed rate, with the clients that time each revocation through its stages:
 *
 *   due --> committed --> last subscriber --> last permit --> enforced
 *
 * A subscriber starts at each node, if the system has them. With --until enforced, guards with open sessions start at
 * each node, too (bench/lapse/guarded.h), and each Revoke call returns only when its revocation is enforced. The commit
 * is then observed through the first subscriber that receives the event. */
#ifndef LAPSE_BENCH_SCENARIOS_REVOCATIONS_H
#define LAPSE_BENCH_SCENARIOS_REVOCATIONS_H

#include "bench/report/stages.h"
#include "bench/scenarios/scenario.h"

struct revocations;

struct revocation_times {
    int64_t due_ns;
    /* When each stage was reached, or 0 if it was not reached. No time is earlier than due_ns. */
    int64_t stage_ns[STAGES];
};

/* Returns the number of stages that the run measures. */
enum stage revocations_stages(const struct bench *bench);

/* Creates `n` items and connects all clients. Call revocations_close() after a failure, too. */
lapse_result revocations_open(struct bench *bench, uint32_t n, struct revocations **revocations,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void revocations_close(struct revocations *revocations);

/* Returns the number of enforcement points that started at `node`. */
uint32_t revocations_points_at(const struct revocations *revocations, uint32_t node);
/* Sends all calls to `node`, which will not fail. Otherwise a call also goes to the next node after 100 ms. */
void revocations_pin(struct revocations *revocations, uint32_t node);
/* Starts the next `n` revocations, the first one immediately, and returns the time at which that one was due. */
int64_t revocations_start(struct revocations *revocations, uint32_t n);
/* Waits until the started revocations have passed all stages, or have made no progress for a long time. */
lapse_result revocations_wait(struct revocations *revocations, struct lapse_error *error) LAPSE_MUST_USE;

/* Stops the calls and returns the times of all items; due_ns is 0 for those that were not started. The result is valid
 * until revocations_close(). Adds to the report's counts of incomplete and late revocations and of expired leases. */
const struct revocation_times *revocations_finish(struct revocations *revocations);

/* Adds a latency to the report's samples STAGE`suffix`, which are described as "STAGE, `what`". */
void revocations_sample(struct report *report, enum stage stage, const char *suffix, const char *what, int64_t ns);
/* Adds each reached stage to the samples that revocations_sample fills, and to the stage's time series, which starts at
 * `origin_ns`. */
void revocations_record(struct report *report, const struct revocation_times *times, const char *suffix,
                        const char *what, int64_t origin_ns);
/* Marks an event in the series of all stages. */
void revocations_mark(struct bench *bench, enum report_mark mark, int64_t at_ns, const char *what);

#endif
