/* Supervises a program, so that neither the program nor its access outlives the other.
 *
 *   shell --- front process --- supervisor ("keeper") --- program --- its children
 *
 * The front process is the one that the user started. It only waits and forwards signals. The supervisor requests
 * access, runs the program, and finally terminates both. It is a separate process in its own process group, because
 * SIGKILL cannot be caught: if the front process dies, the kernel signals the supervisor, which cleans up.
 *
 * The program stays in the front's process group, so that it receives the terminal's signals. It is killed if the
 * supervisor dies, and the front process then cleans up. Access stays open until its deadline only if both processes
 * are killed at once. */
#ifndef LAPSE_CLIENT_LIB_PROGRAM_SUPERVISOR_H
#define LAPSE_CLIENT_LIB_PROGRAM_SUPERVISOR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct supervisor_job {
    int (*work)(void *arg);        /* Runs in the supervisor, and returns the exit code. */
    void (*was_killed)(void *arg); /* Runs in the front process to clean up if the supervisor was killed. */
    size_t arg_size;
};
/* Runs the job, and returns its exit code in the front process. `arg` is copied to memory that both processes share.
 * Call it before starting any thread. */
int supervisor_run(const struct supervisor_job *job, const void *arg);

/* --- In the supervisor -------------------------------------------------------------------------------------------- */

struct supervisor_event {
    /* The signal that arrived, or 0 after a timeout or supervisor_wake. The death of the supervisor's parent is
     * reported as SIGTERM. */
    int signal;
    bool by_key; /* The terminal sent the signal, so the program has received it too. */
};
/* Waits at most `at_most_ms` for a signal or for supervisor_wake. */
struct supervisor_event supervisor_wait(int64_t at_most_ms);
/* Interrupts supervisor_wait. Any thread may call it. */
void supervisor_wake(void);
/* Returns 128 plus the number of a signal that has arrived since the last wait, or 0 if there is none. */
int supervisor_was_stopped(void);

#endif
