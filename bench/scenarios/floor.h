/* The parts of the scenario `floor`, which measures this machine's best case in the same run as the systems compared
 * with it. */
#ifndef LAPSE_BENCH_SCENARIOS_FLOOR_H
#define LAPSE_BENCH_SCENARIOS_FLOOR_H

#include "bench/harness/process.h"
#include "bench/scenarios/scenario.h"

struct floor_run {
    struct bench *bench;
    char dir[PROCESS_PATH_SIZE];
    uint32_t rounds;
};

/* A child process, connected by a socket pair. One byte to the child starts a unit of work, and one byte back reports
 * its completion. Children are killed when this program exits. */
struct floor_child {
    pid_t pid;
    int fd;
};
/* Forks a child that runs work(arg, fd) and exits. There must be no other threads. */
lapse_result floor_child_start(struct floor_child *child, void (*work)(void *arg, int fd), void *arg,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Kills the child. Accepts a child that was never started. */
void floor_child_end(struct floor_child *child);
/* These send and receive one byte. They return false if the other end is closed. */
bool floor_send(int fd);
bool floor_receive(int fd);
/* Sleeps, so that rounds have the pace of single requests. */
void floor_pause(void);

/* Measures the machine's time for one commit, in ms: the median sync by a quorum plus the median round trip.
 * There must be no other threads. */
lapse_result floor_measure_commit(struct bench *bench, double *ms, struct lapse_error *error) LAPSE_MUST_USE;

/* Measures the fan-out to `n` connections, from three processes to one thread of this process. */
lapse_result floor_fanout(struct floor_run *run, uint32_t n, bool tls, struct lapse_error *error) LAPSE_MUST_USE;

#endif
