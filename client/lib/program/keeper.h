/* A program that must not outlive its access, nor its access the program, whatever ends first and however.
 *
 *   shell --- front --- keeper --- program --- its children
 *
 * The front is the process that was started. It only waits, and passes signals on. The keeper works: it asks for access,
 * runs the program and ends both. It is a process of its own, in a process group of its own, because nobody can catch
 * SIGKILL: when the front dies the kernel tells the keeper, which cleans up. The program stays in the front's process
 * group, so that the terminal's keys reach it, and dies with the keeper; then the front cleans up. Only who kills
 * both at once leaves access open, until its deadline. */
#ifndef LAPSE_CLIENT_LIB_PROGRAM_KEEPER_H
#define LAPSE_CLIENT_LIB_PROGRAM_KEEPER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct keeper_job {
    int (*work)(void *arg);        /* in the keeper; returns the exit code */
    void (*was_killed)(void *arg); /* in the front, instead of what `work` would have done at its end */
    size_t arg_size;
};
/* Returns the exit code, in the front. `arg` is copied to memory that both share. No other thread may run yet. */
int keeper_run(const struct keeper_job *job, const void *arg);

/* ---- In the keeper */

struct keeper_news {
    int signal;  /* 0: the time is over, or keeper_wake was called. SIGTERM also when the front is gone */
    bool by_key; /* the terminal sent it, and the program has it, too */
};
struct keeper_news keeper_wait(int64_t at_most_ms);
/* From any thread: ends the wait. */
void keeper_wake(void);
/* Whether somebody has ended the command since the last wait: its exit code, or 0. */
int keeper_was_stopped(void);

#endif
