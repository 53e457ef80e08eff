/* Draws the clients' commands and questions at random, often about what others did lately, so that they conflict. */
#ifndef LAPSE_TESTS_SIM_WORKLOAD_H
#define LAPSE_TESTS_SIM_WORKLOAD_H

#include "proto/command/command.h"
#include "proto/grant/lock.h"
#include "tests/sim/sim.h"

struct workload;

/* One operation, with the memory that its slices point to. */
struct workload_op {
    bool is_read;
    struct command command;
    char principal[32], subject[32], resource[32], member[32], name[96];
    bool governs;   /* it comes from workload_governance.c */
    bool logs_in;   /* it comes from workload_logins.c */
    bool of_agents; /* it comes from workload_tasks.c */
    uint8_t login[LOGIN_KEY_BYTES];
    enum lock_kind lock_kind;
    uint8_t value[1536]; /* of a policy, lock, ..., or a token's hash */
    bool by_token;       /* a read: `value` is the token that is presented */
    uint32_t target;     /* number of the grant that it is about */
};

struct workload *workload_new(struct sim *sim);
void workload_free(struct workload *workload);

/* Decides what comes next; workload_fill completes it when it is sent for the first time, at about this cluster time.
 */
void workload_next(struct workload *workload, struct workload_op *op);
void workload_fill(struct workload *workload, struct workload_op *op, int64_t now_ms);
void workload_succeeded(struct workload *workload, const struct workload_op *op);
/* Makes a write that always succeeds, or a read. */
void workload_probe(struct workload *workload, struct workload_op *op, bool is_read);
void workload_query(const struct workload_op *op, struct grant_query *query);

#endif
