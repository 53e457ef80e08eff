/* The task part of the workload: AI agents start tasks, add helpers, spend budgets, make requests that are refused, and
 * are stopped. */
#ifndef LAPSE_TESTS_SIM_WORKLOAD_WORKLOAD_TASKS_H
#define LAPSE_TESTS_SIM_WORKLOAD_WORKLOAD_TASKS_H

#include "tests/sim/workload/workload.h"

/* The agents' policy assigns one purpose to SIM_HARMLESS, and another to both SIM_HARMFUL and SIM_DENIED. */
#define SIM_HARMLESS "db/r1"
#define SIM_HARMFUL "db/r2"
#define SIM_DENIED "db/r3"

#define KNOWN_TASK_GRANTS 12u

struct tasks {
    struct sim *sim;
    bool has_role, has_policy;
    struct {
        struct grant_id id;
        char subject[32];
    } grants[KNOWN_TASK_GRANTS];
    uint64_t n_grants;
};

/* Chooses the next operation. workload_fill completes the parameters of a request. */
void tasks_next(struct tasks *tasks, struct workload_op *op);
void tasks_succeeded(struct tasks *tasks, const struct workload_op *op);

#endif
