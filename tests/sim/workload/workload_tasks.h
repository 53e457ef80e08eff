/* Agents that begin tasks, take on helpers, spend, ask for what is refused, and are stopped. */
#ifndef LAPSE_TESTS_SIM_WORKLOAD_WORKLOAD_TASKS_H
#define LAPSE_TESTS_SIM_WORKLOAD_WORKLOAD_TASKS_H

#include "tests/sim/workload/workload.h"

/* Their policy gives a purpose to three resources: one to this, and another one to the two below. */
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

/* A request's terms are completed by workload_fill. */
void tasks_next(struct tasks *tasks, struct workload_op *op);
void tasks_succeeded(struct tasks *tasks, const struct workload_op *op);

#endif
