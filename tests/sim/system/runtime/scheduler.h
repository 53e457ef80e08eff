/* Hosts, processes and threads on virtual time, all within one thread of the real process.
 *
 *   event queue --> scheduler --> one simulated thread runs until it blocks --> scheduler --> ...
 *
 * A simulated thread is a coroutine. It blocks in the replacements of pthreads (threads.c), of libuv (loop.c) and of
 * disk I/O (platform.c), and may be preempted before it acquires a mutex. Code between two such places takes no virtual
 * time. All choices come from one generator, so a run is a function of its seed.
 *
 * A run owns its real process (one for each seed or unit test). Therefore this state is global, and the memory of a
 * killed process is never freed. Times are microseconds of true time unless a name or a comment says otherwise. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_RUNTIME_SCHEDULER_H
#define LAPSE_TESTS_SIM_SYSTEM_RUNTIME_SCHEDULER_H

#include <sys/queue.h>

#include "base/bytes.h"
#include "tests/sim/events.h"
#include "tests/sim/prng.h"

#define MILLISECOND INT64_C(1000)
#define SECOND INT64_C(1000000)
#define FOREVER INT64_MAX
#define HOSTS_MAX 24u

struct host {
    char name[16]; /* The host name, which is also its network address. */
    uint32_t index;
    uint32_t region;
    uint32_t boots;            /* Number of reboots so far. */
    int64_t booted_us;         /* Origin of its boot clock; negative before the first reboot. */
    int64_t skipped_us;        /* Time by which sim_skip has advanced its boot clock since it booted. */
    int32_t drift_ppm;         /* Error of its boot clock's rate. */
    int64_t sync_us;           /* Mean duration of a sync on its disk. */
    uint32_t disk_hangs;       /* Number of faults that keep its disk from completing reads and syncs. */
    uint32_t memory_shortages; /* Number of faults that leave it only `free_memory` bytes. */
    uint64_t free_memory;
    bool is_powered_off;
};

enum process_state { PROCESS_RUNNING, PROCESS_PAUSED, PROCESS_DEAD };

struct thread;
TAILQ_HEAD(thread_queue, thread);

struct process {
    char name[32];
    struct host *host;
    enum process_state state;
    struct thread_queue deferred; /* Threads that became runnable during a pause. */
    uint8_t *globals;             /* Saved values of the variables registered with process_register_global. */
    SLIST_HEAD(, process_cleanup) cleanups;
};

/* --- The run ------------------------------------------------------------------------------------------------------ */

/* Initializes the scheduler. With `trace_fd` >= 0, sim_trace writes to that descriptor. */
void sim_init(uint64_t seed, int trace_fd);
/* Processes events until a thread calls sim_stop. Another call continues the run. */
void sim_run(void);
void sim_stop(void);
int64_t sim_now_us(void);
/* Advances the boot clocks of all hosts and the wall clock at once. True time, and thus every pending event, stays. */
void sim_skip(int64_t duration_us);
/* Returns the sum of all skips. */
int64_t sim_skipped_us(void);
/* Calls `run(arg, tag)` after `delay_us`, outside of any process. The callback must not block. */
void sim_after(int64_t delay_us, event_cb run, void *arg, uint64_t tag);
/* Sets the probability, in parts per million, that a thread is preempted before it acquires a mutex. */
void sim_set_preemption(uint32_t ppm);

/* Adds a line to the timeline, prefixed with the time and the current process. */
void sim_trace(const char *format, ...) LAPSE_PRINTF(1, 2);
bool sim_is_tracing(void);
/* Adds the current time and `bytes` to the fingerprint, which two runs of one seed must have in common. */
void sim_record(struct slice bytes);
uint64_t sim_fingerprint(void);

struct prng *sim_prng(void);
uint32_t sim_below(uint32_t bound);             /* Returns a number in [0, bound). */
int64_t sim_between(int64_t low, int64_t high); /* Returns a number in [low, high]. */
/* Returns a number in [low, high] whose logarithm is roughly uniform; `low` must be positive. */
int64_t sim_spread(int64_t low, int64_t high);
bool sim_chance(uint32_t percent);

/* --- Hosts and processes ------------------------------------------------------------------------------------------ */

/* Sets the largest error, in parts per million, of the boot clocks of hosts that are created afterwards. */
void host_set_drift(int32_t ppm);
struct host *host_new(const char *name, uint32_t region);
/* Returns NULL if no host has this name. */
struct host *host_find(const char *name);
/* Returns the current value of the host's boot clock. */
int64_t host_clock_us(const struct host *host);
/* Returns the earliest true time at which the host's boot clock shows at least `clock_us`. */
int64_t host_true_time_us(const struct host *host, int64_t clock_us);

/* Starts a process whose first thread calls `run(arg)`. The process lives until process_kill. */
struct process *process_start(struct host *host, const char *name, void (*run)(void *arg), void *arg);
/* Returns the process of the running thread, or NULL within a callback of sim_after. */
struct process *process_current(void);
/* Acts like SIGKILL: no thread of the process runs again. Does not return if the caller is one of them. */
void process_kill(struct process *process);
/* Acts like SIGSTOP or SIGCONT. Has no effect on a dead process. */
void process_set_paused(struct process *process, bool is_paused);
/* Registers a cleanup that runs when the current process dies. It simulates work of the kernel, such as closing a
 * socket. */
void process_on_exit(void (*cleanup)(void *arg), void *arg);
/* Gives each process its own copy of a global variable. Must be called before the first process_start. */
void process_register_global(void *address, size_t size);
/* Lets the caller inspect `process` with that process's clock and globals, even during a pause. The caller must not
 * block before it passes the result to process_leave. */
struct process *process_enter(struct process *process);
void process_leave(struct process *previous);

/* --- Threads ------------------------------------------------------------------------------------------------------ */

/* Starts a thread in the current process. */
struct thread *thread_spawn(void (*run)(void *arg), void *arg);
struct thread *thread_current(void);
/* Blocks until thread_wake_one or thread_wake_all on `queue` (which may be NULL), or until `deadline_us`. Returns false
 * on timeout. A zeroed queue is valid and empty. */
bool thread_wait(struct thread_queue *queue, int64_t deadline_us);
void thread_sleep(int64_t duration_us);
void thread_wake_one(struct thread_queue *queue);
void thread_wake_all(struct thread_queue *queue);
/* Blocks until the thread's function has returned. */
void thread_join(struct thread *thread);
/* Suspends the caller for a random time with the probability of sim_set_preemption, unless it is in a critical
 * section. */
void thread_maybe_preempt(void);
/* Adds `change` (1 or -1) to the number of critical sections that the caller is in. */
void thread_count_critical(int change);

#endif
