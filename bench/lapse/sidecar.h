/* A `lapse agent` process with one subscriber, as an enforcement point of a cluster that the benchmark has started. Its
 * files are in the cluster's directory. Only the scenario's thread may call these functions. */
#ifndef LAPSE_BENCH_LAPSE_SIDECAR_H
#define LAPSE_BENCH_LAPSE_SIDECAR_H

#include "bench/lapse/cluster.h"
#include "bench/lapse/subscriber.h"

/* A `lapse` command that can run the agent. */
struct sidecar_program {
    char path[PROCESS_PATH_SIZE], version[CLUSTER_TEXT_SIZE];
};

struct sidecar {
    struct process process; /* Its name is the ID of the enforcement point. */
    struct subscriber *subscriber;
};

/* Tests the command at `path`, or this installation's own if `path` is NULL. Returns NOT_FOUND if it cannot run the
 * agent. */
lapse_result sidecar_find_program(const char *path, struct sidecar_program *program,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* Starts the agent with the ID, the first scope, the lease and the credentials of `options`, and subscribes once it is
 * ready. `sidecar` must be zeroed. subscriber.h describes `on_terminate`. Returns UNAVAILABLE if the agent exits, and
 * DEADLINE_EXCEEDED after a minute. */
lapse_result sidecar_start(struct sidecar *sidecar, const struct system *system, const struct sidecar_program *program,
                           const struct lapse_guard_options *options, void (*on_terminate)(void *connection),
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Stops the agent, which terminates the remaining connections. */
void sidecar_stop(struct sidecar *sidecar);

/* Waits until the agent has received `revision`. The errors are those of sidecar_start. */
lapse_result sidecar_wait_revision(struct sidecar *sidecar, uint64_t revision,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the number of agents that the cluster lists as connected to `node`, or 0 if it does not respond. */
uint32_t sidecar_count_at_node(struct system *system, uint32_t node);

#endif
