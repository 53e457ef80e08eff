/* The faults that `lapse-bench report` injects while its workload runs. */
#ifndef LAPSE_BENCH_PROFILES_FAULTS_H
#define LAPSE_BENCH_PROFILES_FAULTS_H

#include "bench/profiles/workload.h"

/* One injection of a fault. */
struct round {
    struct workload *workload;
    uint32_t victim; /* The node that fails. */
    bool is_brief;
    /* The fault sets these members. */
    int64_t fault_ns, repair_ns; /* When the fault started, and when its repair started. */
    uint32_t required_elections;
    double exited_syncs; /* The sum of the metric "syncs" of the processes that the fault has terminated. */
};

/* VICTIM_PATH is a follower that stays healthy, and that the distant points cannot reach. */
enum fault_victim { VICTIM_NONE, VICTIM_LEADER, VICTIM_FOLLOWER, VICTIM_PATH };
/* The flags that set the latency target of a fault; see verdict.h. */
enum fault_target { TARGET_NONE, TARGET_NO_FAULT, TARGET_KILL, TARGET_FREEZE };
/* The profiles are ordered by their number of faults: each one also has the faults of the earlier ones. */
enum fault_set { FAULTS_OF_PEERS, FAULTS_OF_IDLE, FAULTS_OF_PRODUCTION };

struct fault {
    const char *name, *label; /* For example "leader-killed" and "Leader killed". */
    enum fault_set set;
    enum fault_victim victim;
    enum fault_target target;
    uint32_t margin_ms;     /* The target above the floor, unless a flag sets it. */
    bool is_long;           /* A round takes so long that the row has fewer rounds. */
    uint32_t sync_delay_ms; /* The delay of each sync, which is part of the floor. */
    /* Runs once before the first round; may be NULL. */
    lapse_result (*prepare)(struct workload *workload, struct lapse_error *error);
    /* Injects the fault, keeps it until the workload has recovered, and repairs it. NULL if there is no fault. */
    lapse_result (*run)(struct round *round, struct lapse_error *error);
};

/* The faults in the order of their measurement, terminated by an entry without a name. The first is "none". */
extern const struct fault faults[];

/* Waits until the revocations of the current round that are due before `until_ns` are complete. */
lapse_result faults_await_revocations(struct workload *workload, int64_t until_ns,
                                      struct lapse_error *error) LAPSE_MUST_USE;

#endif
