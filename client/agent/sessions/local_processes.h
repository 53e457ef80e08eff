/* Reads processes from /proc, and provides handles that are safe against PID reuse.
 *
 * A PID is reused some time after its process exits. A handle is a pidfd that was compared with the table's PID and
 * start time after it was opened. A signal sent through it reaches that process or none. */
#ifndef LAPSE_CLIENT_AGENT_SESSIONS_LOCAL_PROCESSES_H
#define LAPSE_CLIENT_AGENT_SESSIONS_LOCAL_PROCESSES_H

#include <stdint.h>
#include <sys/types.h>

#include "base/result.h"

struct local_process {
    pid_t pid, parent, group;
    uint64_t start;    /* The process's start time, in clock ticks since boot. */
    uint32_t terminal; /* Device number of the controlling terminal, or 0. */
    char name[16];
    bool zombie;  /* Dead, but not reaped yet. */
    bool stopped; /* Stopped by SIGSTOP or a debugger, so it runs no code. */
    bool counted; /* The process is marked. See process_table_mark. */
    /* The process has no terminal, but relays the terminal of a child. process_table_mark sets this member. */
    bool carries;
};

/* An approximate snapshot of all processes. A process that started or exited during the read may be missing or
 * stale. */
struct process_table {
    struct local_process *rows; /* Sorted by PID. */
    size_t n, capacity;
};

/* Replaces the table's rows. Returns false if /proc cannot be read. */
bool process_table_read(struct process_table *table) LAPSE_MUST_USE;
void process_table_free(struct process_table *table);
/* Returns true if /proc hides other users' processes from this one (mount option hidepid). */
bool process_table_is_partial(void);
struct local_process *process_table_find(const struct process_table *table, pid_t pid);
/* Like process_table_find, but adds a process that has started since the table was read, which moves other rows. */
struct local_process *process_table_include(struct process_table *table, pid_t pid);
/* Clears all marks. */
void process_table_unmark(struct process_table *table);
/* Marks all descendants of marked processes, and sets `carries`. A process that is older than its parent is not its
 * child, because the parent's PID was reused during the read. */
void process_table_mark(struct process_table *table);
/* Reads one process. Returns false if it does not exist. */
bool process_read(pid_t pid, struct local_process *out);

struct process_handle {
    pid_t pid;
    uint64_t start;
    int fd;
    char name[16];
};

/* Opens a handle. Returns false if the process has exited or its PID has been reused. */
bool process_open(const struct local_process *process, struct process_handle *handle);
void process_close(struct process_handle *handle); /* Accepts a closed handle (fd -1). */
/* Returns false once the process has exited, even if it has not been reaped. */
bool process_is_alive(const struct process_handle *handle);
/* Returns false, with errno set, if the signal cannot be sent. A process that has exited is not a failure. */
bool process_signal(const struct process_handle *handle, int signal);

#endif
