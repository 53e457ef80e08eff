/* The load of `lapse-bench report`: revocations in an open loop, and the clients that observe their effect.
 *
 * Each revocation starts when it is due, whatever has become of earlier ones, and its latency counts from that time. A
 * stall therefore delays every revocation that was due during it, and no latency is omitted.
 *
 *   open --> start --> (is_complete) --> finish --> close
 *              ^---------------------------'  once for each round
 *
 * workload_lapse.c revokes grants with sessions at enforcement points. workload_peer.c deletes keys that watchers
 * observe. All functions block, and run on the main thread. */
#ifndef LAPSE_BENCH_PROFILES_WORKLOAD_H
#define LAPSE_BENCH_PROFILES_WORKLOAD_H

#include "base/bytes.h"
#include "bench/harness/stall.h"
#include "bench/lapse/fleet.h"
#include "bench/scenarios/scenario.h"

enum stage {
    STAGE_FIRST,    /* Lapse: the first session is closed. Peers: the write is acknowledged, or a watcher has it. */
    STAGE_LAST,     /* Lapse: the last session is closed. Peers: all watchers have received the deletion. */
    STAGE_ENFORCED, /* Only Lapse: the call has returned with the outcome ENFORCED. */
    STAGES
};

struct revocation {
    int64_t due_ns, sent_ns;
    int64_t stage_ns[STAGES]; /* When each stage was reached; 0 if it was not. */
};

/* The sums over the rounds of one row. */
struct workload_counts {
    uint64_t incomplete;        /* Revocations that did not reach their last stage. */
    uint64_t rejected;          /* The incomplete revocations that the cluster rejected for lack of capacity. */
    uint64_t false_successes;   /* Revocations that returned ENFORCED while a session was open or access allowed. */
    bool has_timed_out[STAGES]; /* A timeout of one of the benchmark's clients determined a latency of this stage. */
    struct lapse_error failure; /* The error of the first incomplete revocation, if it has one. */
};

struct workload_options {
    uint32_t grants; /* Number of items that stay live in addition to those that a round revokes. */
    struct fleet_options fleet;
};

struct workload {
    const struct workload_ops *ops;
    struct bench *bench;
    struct fleet *fleet;            /* NULL for a peer. */
    uint32_t rate;                  /* Revocations per second in the current round. */
    int64_t start_ns;               /* When the first revocation of the current round was due. */
    struct revocation *revocations; /* The results of the last round that has finished. */
    uint32_t n_revocations;
    bool has_second_streams; /* A point has had one, so both its guard and the nodes support and enable them. */
};

struct workload_ops {
    /* Creates the items for a round of at most `n` revocations, and connects its clients. */
    lapse_result (*prepare)(struct workload *workload, uint32_t n, struct lapse_error *error);
    /* Starts the round at workload->rate, and sets workload->start_ns. */
    void (*start)(struct workload *workload);
    /* Returns whether revocation `i` of the round has reached its last stage or has failed. */
    bool (*is_complete)(struct workload *workload, uint32_t i);
    /* Starts no further revocation, waits for those in flight, sets workload->revocations, and adds to `counts`. */
    void (*finish)(struct workload *workload, struct workload_counts *counts);
    /* Frees the workload. No round may be in progress. */
    void (*close)(struct workload *workload);
};

/* Returns when revocation `i` of the current round is due. */
static inline int64_t workload_due_ns(const struct workload *workload, uint32_t i)
{
    return workload->start_ns + i * BENCH_NS_PER_S / workload->rate;
}

/* Returns the times of one stage of the last round. The caller frees them. */
static inline struct stall_item *workload_stage_items(const struct workload *workload, enum stage stage)
{
    struct stall_item *items = mem_calloc(workload->n_revocations + 1, sizeof *items);
    for (uint32_t i = 0; i < workload->n_revocations; i++)
        items[i] = (struct stall_item){workload->revocations[i].due_ns, workload->revocations[i].stage_ns[stage]};
    return items;
}

/* Creates the grants, starts the enforcement points, and starts the bystanders' checks. */
lapse_result workload_open_lapse(struct bench *bench, const struct workload_options *options,
                                 struct workload **workload, struct lapse_error *error) LAPSE_MUST_USE;
struct workload *workload_open_peer(struct bench *bench);

#endif
