/* The faults that `lapse-bench report` injects while its workload runs. */
#ifndef LAPSE_BENCH_PROFILES_FAULTS_H
#define LAPSE_BENCH_PROFILES_FAULTS_H

#include "bench/profiles/workload.h"

/* One injection of a fault. */
struct round {
    struct workload *workload;
    uint32_t victim; /* The node that fails. */
    bool is_brief;
    /* The fault sets these members. `until_ns` is 0 for a sudden fault, whose effect ends with the recovery. */
    int64_t fault_ns, until_ns;
    uint32_t required_elections;
};

enum fault_victim { VICTIM_NONE, VICTIM_LEADER, VICTIM_FOLLOWER };
/* The latency target that applies to a fault; see verdict.h. */
enum fault_target { TARGET_NONE, TARGET_NO_FAULT, TARGET_KILL, TARGET_FREEZE };
/* The profiles are ordered by their number of faults: each one also has the faults of the earlier ones. */
enum fault_set { FAULTS_OF_PEERS, FAULTS_OF_IDLE, FAULTS_OF_PRODUCTION };

struct fault {
    const char *name, *label; /* For example "leader-killed" and "Leader killed". */
    enum fault_set set;
    enum fault_victim victim;
    enum fault_target target;
    bool is_long;           /* A round takes so long that the row has fewer rounds. */
    uint32_t sync_delay_ms; /* The delay of each sync, which is part of the floor. */
    /* Runs once before the first round; may be NULL. */
    lapse_result (*prepare)(struct system *system, struct lapse_error *error);
    /* Injects the fault, keeps it until the workload has recovered, and repairs it. NULL if there is no fault. */
    lapse_result (*run)(struct round *round, struct lapse_error *error);
};

/* The faults in the order of their measurement, terminated by an entry without a name. The first is "none". */
extern const struct fault faults[];

/* Waits until the revocations of the current round that are due before `until_ns` are complete. */
lapse_result faults_await_revocations(struct workload *workload, int64_t until_ns,
                                      struct lapse_error *error) LAPSE_MUST_USE;

#endif
