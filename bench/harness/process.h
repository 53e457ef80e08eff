/* Manages the server processes of a benchmark. They listen on loopback, write their output to a log file, and are
 * killed when this program exits (PR_SET_PDEATHSIG). Only the scenario's thread uses these functions. */
#ifndef LAPSE_BENCH_HARNESS_PROCESS_H
#define LAPSE_BENCH_HARNESS_PROCESS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/bytes.h"

#define PROCESS_PATH_SIZE 256

struct process {
    pid_t pid; /* 0 if not running. */
    bool frozen;
    char name[64]; /* For messages, such as "etcd 1". */
    char log[PROCESS_PATH_SIZE];
};

/* Searches PATH and the usual sbin directories for the program. Returns true and writes its path if it is found. */
bool process_find(const char *program, char path[PROCESS_PATH_SIZE]);
/* Starts a process. The caller sets `process->name` and `log`. `args` is NULL-terminated, and args[0] is the program's
 * path. `prepare` may be NULL; it runs in the child between fork and exec, where few functions are safe. */
lapse_result process_start(struct process *process, char *const *args, void (*prepare)(void *arg), void *arg,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Finds a program of Lapse: in `directory` of this build, next to this program, or as process_find does. */
bool process_find_own(const char *directory, const char *program, char path[PROCESS_PATH_SIZE]);
/* Starts the process and waits until it exits. Returns UNAVAILABLE, with the end of the log, unless its exit code
 * is 0. */
lapse_result process_run(struct process *process, char *const *args, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns UNAVAILABLE, with the end of the log, if the process has exited unexpectedly. */
lapse_result process_check(struct process *process, struct lapse_error *error) LAPSE_MUST_USE;
/* Sends SIGKILL and waits for the process. Does nothing if it is not running. */
void process_kill(struct process *process);
/* Sends SIGTERM, and SIGKILL after `grace_ms`. */
void process_end(struct process *process, uint32_t grace_ms);
/* These send SIGSTOP and SIGCONT. */
void process_freeze(struct process *process);
void process_thaw(struct process *process);
/* Returns the resident memory of the process in bytes (VmRSS), or 0 if it is not running. */
uint64_t process_resident(const struct process *process);
/* Returns the CPU time used so far, user and system, in microseconds. */
uint64_t process_cpu_us(const struct process *process);

/* Creates a new directory in $TMPDIR or /tmp. */
lapse_result directory_make(char path[PROCESS_PATH_SIZE], struct lapse_error *error) LAPSE_MUST_USE;
/* Removes a directory recursively. */
void directory_remove(const char *path);
/* Writes a world-readable file in `directory`. */
lapse_result file_write(const char *directory, const char *name, struct slice text,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* Returns whether a connection to this TCP port on loopback succeeds. */
bool port_is_listening(uint16_t port);
/* Finds `n` free TCP ports on loopback, below the ephemeral port range. */
lapse_result ports_find(uint16_t *ports, uint32_t n, struct lapse_error *error) LAPSE_MUST_USE;

#endif
