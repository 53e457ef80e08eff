#include "tests/sim/system/runtime/scheduler.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <ucontext.h>
#include <xxhash.h>

#include <sanitizer/common_interface_defs.h>

#include "base/minmax.h"
#include "base/check.h"

/* Stack size of a simulated thread. It is large because the product keeps large messages on the stack. Pages that are
 * never touched use no memory. */
#define STACK_BYTES (2u << 20)
#define GUARD_PAGE_BYTES 65536u
#define GLOBALS_MAX 8u

/* AddressSanitizer must be notified of each change of stack. These functions are NULL in a build without
 * AddressSanitizer. */
#pragma weak __sanitizer_start_switch_fiber
#pragma weak __sanitizer_finish_switch_fiber

struct thread {
    ucontext_t context;
    char *stack;
    struct process *process;
    void (*run)(void *arg);
    void *arg;
    struct thread_queue *queue; /* The queue in which it waits, or NULL. */
    TAILQ_ENTRY(thread) entry;
    uint64_t ticket; /* Only the wake-up event with this tag is valid. */
    bool was_signalled, has_returned;
    int critical_sections;
    struct thread_queue joiners;
    SLIST_ENTRY(thread) all;
};

struct process_cleanup {
    SLIST_ENTRY(process_cleanup) entry;
    void (*run)(void *arg);
    void *arg;
};

static struct {
    struct prng prng;
    struct events events;
    int64_t now_us;
    uint64_t fingerprint;
    int trace_fd;
    uint32_t preemption_ppm;
    bool is_stopped;

    ucontext_t context; /* The scheduler's own context and stack. */
    const void *stack;
    size_t stack_bytes;
    struct thread *thread;
    struct process *process;
    SLIST_HEAD(, thread) threads; /* Threads are never freed. This list keeps them out of the leak check's report. */

    struct host hosts[HOSTS_MAX];
    uint32_t n_hosts;
    int64_t skipped_us;
    int32_t drift_ppm;

    struct {
        void *address;
        size_t size;
    } globals[GLOBALS_MAX];
    uint32_t n_globals;
    struct buf initial_globals;
    struct process *globals_owner; /* The process whose values are currently in the registered global variables. */
} sim;

/* --- The run ------------------------------------------------------------------------------------------------------ */

void sim_init(uint64_t seed, int trace_fd)
{
    sim.prng.state = seed;
    /* Scramble the seed, because consecutive seeds would otherwise share part of their sequence. */
    sim.prng.state = prng_next(&sim.prng);
    sim.trace_fd = trace_fd;
    buf_init(&sim.initial_globals, SIZE_MAX);
}

void sim_run(void)
{
    struct event event;
    while (!sim.is_stopped) {
        CHECK(events_take(&sim.events, &event));
        sim.now_us = event.at_us;
        event.run(event.arg, event.tag);
    }
    sim.is_stopped = false;
}

void sim_stop(void)
{
    sim.is_stopped = true;
}

int64_t sim_now_us(void)
{
    return sim.now_us;
}

void sim_after(int64_t delay_us, event_cb run, void *arg, uint64_t tag)
{
    CHECK(delay_us >= 0);
    events_add(&sim.events, (struct event){.at_us = sim.now_us + delay_us, .run = run, .arg = arg, .tag = tag});
}

void sim_set_preemption(uint32_t ppm)
{
    sim.preemption_ppm = ppm;
}

void sim_trace(const char *format, ...)
{
    if (!sim_is_tracing())
        return;
    char line[2048];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    dprintf(sim.trace_fd, "%4" PRId64 ".%06" PRId64 " %-14s %s\n", sim.now_us / SECOND, sim.now_us % SECOND,
            sim.process != NULL ? sim.process->name : "", line);
}

bool sim_is_tracing(void)
{
    return sim.trace_fd >= 0;
}

void sim_record(struct slice bytes)
{
    sim.fingerprint = XXH3_64bits_withSeed(bytes.data, bytes.len, sim.fingerprint ^ (uint64_t)sim.now_us);
}

uint64_t sim_fingerprint(void)
{
    return sim.fingerprint;
}

struct prng *sim_prng(void)
{
    return &sim.prng;
}

uint32_t sim_below(uint32_t bound)
{
    return (uint32_t)prng_below(&sim.prng, bound);
}

int64_t sim_between(int64_t low, int64_t high)
{
    CHECK(low <= high);
    return low + (int64_t)prng_below(&sim.prng, (uint64_t)(high - low) + 1);
}

int64_t sim_spread(int64_t low, int64_t high)
{
    CHECK(low > 0 && low <= high);
    uint32_t octaves = 1;
    while (low << octaves < high)
        octaves++;
    const int64_t from = low << sim_below(octaves);
    return sim_between(from, 2 * from < high ? 2 * from : high);
}

bool sim_chance(uint32_t percent)
{
    return prng_chance(&sim.prng, percent);
}

/* --- Hosts -------------------------------------------------------------------------------------------------------- */

void host_set_drift(int32_t ppm)
{
    sim.drift_ppm = ppm;
}

struct host *host_new(const char *name, uint32_t region)
{
    CHECK(sim.n_hosts < HOSTS_MAX);
    struct host *host = &sim.hosts[sim.n_hosts];
    host->index = sim.n_hosts++;
    host->region = region;
    host->booted_us = -sim_between(100 * SECOND, 1000 * SECOND);
    /* Two thirds of the clocks run at one of the extremes. */
    const int64_t drift_ppm = sim_between(-3 * sim.drift_ppm, 3 * sim.drift_ppm);
    host->drift_ppm = (int32_t)max_i64(-sim.drift_ppm, min_i64(drift_ppm, sim.drift_ppm));
    host->sync_us = sim_spread(100, 2 * MILLISECOND);
    CHECK(slice_to_cstr(slice_str(name), host->name, sizeof host->name));
    return host;
}

struct host *host_find(const char *name)
{
    for (uint32_t i = 0; i < sim.n_hosts; i++)
        if (strcmp(sim.hosts[i].name, name) == 0)
            return &sim.hosts[i];
    return NULL;
}

int64_t host_clock_us(const struct host *host)
{
    return (sim.now_us - host->booted_us) * (1000000 + host->drift_ppm) / 1000000 + host->skipped_us;
}

int64_t host_true_time_us(const struct host *host, int64_t clock_us)
{
    const int64_t rate = 1000000 + host->drift_ppm;
    return host->booted_us + ((clock_us - host->skipped_us) * 1000000 + rate - 1) / rate;
}

void sim_skip(int64_t duration_us)
{
    sim.skipped_us += duration_us;
    for (uint32_t i = 0; i < sim.n_hosts; i++)
        sim.hosts[i].skipped_us += duration_us;
}

int64_t sim_skipped_us(void)
{
    return sim.skipped_us;
}

/* --- Processes ---------------------------------------------------------------------------------------------------- */

void process_register_global(void *address, size_t size)
{
    CHECK(sim.n_globals < GLOBALS_MAX && sim.globals_owner == NULL);
    sim.globals[sim.n_globals].address = address;
    sim.globals[sim.n_globals++].size = size;
    CHECK(lapse_is_ok(buf_append(&sim.initial_globals, address, size)));
}

static void switch_process(struct process *process)
{
    sim.process = process;
    if (process == NULL || process == sim.globals_owner)
        return;
    for (size_t i = 0, offset = 0; i < sim.n_globals; offset += sim.globals[i++].size) {
        if (sim.globals_owner != NULL)
            memcpy(sim.globals_owner->globals + offset, sim.globals[i].address, sim.globals[i].size);
        memcpy(sim.globals[i].address, process->globals + offset, sim.globals[i].size);
    }
    sim.globals_owner = process;
}

struct process *process_enter(struct process *process)
{
    struct process *previous = sim.process;
    thread_count_critical(1);
    switch_process(process);
    return previous;
}

void process_leave(struct process *previous)
{
    switch_process(previous);
    thread_count_critical(-1);
}

struct process *process_start(struct host *host, const char *name, void (*run)(void *arg), void *arg)
{
    struct process *process = mem_calloc(1, sizeof *process);
    process->host = host;
    process->globals = memcpy(mem_alloc(sim.initial_globals.len), sim.initial_globals.data, sim.initial_globals.len);
    CHECK(slice_to_cstr(slice_str(name), process->name, sizeof process->name));
    struct process *previous = process_enter(process);
    (void)thread_spawn(run, arg);
    process_leave(previous);
    return process;
}

struct process *process_current(void)
{
    return sim.process;
}

void process_on_exit(void (*run)(void *arg), void *arg)
{
    struct process_cleanup *cleanup = mem_alloc(sizeof *cleanup);
    *cleanup = (struct process_cleanup){.run = run, .arg = arg};
    SLIST_INSERT_HEAD(&sim.process->cleanups, cleanup, entry);
}

void process_kill(struct process *process)
{
    if (process->state == PROCESS_DEAD)
        return;
    process->state = PROCESS_DEAD;
    const struct process_cleanup *cleanup;
    SLIST_FOREACH (cleanup, &process->cleanups, entry)
        cleanup->run(cleanup->arg);
    if (sim.thread != NULL && sim.thread->process == process)
        (void)thread_wait(NULL, FOREVER);
}

void process_set_paused(struct process *process, bool is_paused)
{
    if (process->state == PROCESS_DEAD)
        return;
    process->state = is_paused ? PROCESS_PAUSED : PROCESS_RUNNING;
    if (!is_paused)
        thread_wake_all(&process->deferred);
}

/* --- Threads ------------------------------------------------------------------------------------------------------ */

static void enqueue_thread(struct thread *thread, struct thread_queue *queue)
{
    if (TAILQ_EMPTY(queue))
        TAILQ_INIT(queue);
    TAILQ_INSERT_TAIL(queue, thread, entry);
    thread->queue = queue;
}

static void dequeue_thread(struct thread *thread)
{
    if (thread->queue != NULL)
        TAILQ_REMOVE(thread->queue, thread, entry);
    thread->queue = NULL;
}

/* Saves the running context in `from` and continues in `to`, whose stack is given. */
static void switch_context(ucontext_t *from, const ucontext_t *to, const void *stack, size_t stack_bytes)
{
    void *fake_stack = NULL;
    if (__sanitizer_start_switch_fiber != NULL)
        __sanitizer_start_switch_fiber(&fake_stack, stack, stack_bytes);
    CHECK(swapcontext(from, to) == 0);
    if (__sanitizer_finish_switch_fiber != NULL)
        __sanitizer_finish_switch_fiber(fake_stack, NULL, NULL);
}

/* Returns an empty stack without a guard page. It replaces the stack `old`, unless that is NULL. */
static char *map_stack(char *old)
{
    const int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_STACK | (old != NULL ? MAP_FIXED : 0);
    char *stack = mmap(old, STACK_BYTES, PROT_READ | PROT_WRITE, flags, -1, 0);
    CHECK(stack != MAP_FAILED);
    return stack;
}

static void resume_thread(void *arg, uint64_t ticket)
{
    struct thread *thread = arg;
    if (ticket != thread->ticket || thread->process->state == PROCESS_DEAD)
        return;
    thread->ticket++;
    dequeue_thread(thread);
    if (thread->process->state == PROCESS_PAUSED) {
        enqueue_thread(thread, &thread->process->deferred);
        return;
    }
    sim.thread = thread;
    switch_process(thread->process);
    switch_context(&sim.context, &thread->context, thread->stack, STACK_BYTES);
    sim.thread = NULL;
    switch_process(NULL);
    /* Free the stack's pages, but keep its addresses, for which AddressSanitizer still has shadow memory. Without the
     * guard page, the kernel merges adjacent stacks, so a long run stays below vm.max_map_count. */
    if (thread->has_returned)
        (void)map_stack(thread->stack);
}

/* The random latency of a wake-up varies the order in which threads run. */
static void schedule_thread(struct thread *thread)
{
    sim_after(sim_between(1, 40), resume_thread, thread, ++thread->ticket);
}

static void run_thread(void)
{
    struct thread *thread = sim.thread;
    if (__sanitizer_finish_switch_fiber != NULL)
        __sanitizer_finish_switch_fiber(NULL, &sim.stack, &sim.stack_bytes);
    thread->run(thread->arg);
    thread->has_returned = true;
    thread_wake_all(&thread->joiners);
    (void)thread_wait(NULL, FOREVER);
}

struct thread *thread_spawn(void (*run)(void *arg), void *arg)
{
    struct thread *thread = mem_calloc(1, sizeof *thread);
    thread->process = sim.process;
    thread->run = run;
    thread->arg = arg;
    SLIST_INSERT_HEAD(&sim.threads, thread, all);
    thread->stack = map_stack(NULL);
    CHECK(mprotect(thread->stack, GUARD_PAGE_BYTES, PROT_NONE) == 0);
    CHECK(getcontext(&thread->context) == 0);
    thread->context.uc_stack = (stack_t){.ss_sp = thread->stack, .ss_size = STACK_BYTES};
    makecontext(&thread->context, run_thread, 0);
    /* Clear uc_stack, which only makecontext needs. Otherwise AddressSanitizer would clear the stack's shadow memory at
     * each swapcontext. */
    thread->context.uc_stack = (stack_t){0};
    schedule_thread(thread);
    return thread;
}

struct thread *thread_current(void)
{
    return sim.thread;
}

bool thread_wait(struct thread_queue *queue, int64_t deadline_us)
{
    struct thread *thread = sim.thread;
    CHECK(thread != NULL && thread->process == sim.process);
    thread->was_signalled = false;
    if (queue != NULL)
        enqueue_thread(thread, queue);
    if (deadline_us != FOREVER)
        sim_after(deadline_us > sim.now_us ? deadline_us - sim.now_us : 0, resume_thread, thread, thread->ticket);
    switch_context(&thread->context, &sim.context, sim.stack, sim.stack_bytes);
    return thread->was_signalled;
}

void thread_sleep(int64_t duration_us)
{
    (void)thread_wait(NULL, sim.now_us + duration_us);
}

void thread_wake_one(struct thread_queue *queue)
{
    struct thread *thread = TAILQ_FIRST(queue);
    if (thread == NULL)
        return;
    thread->was_signalled |= queue != &thread->process->deferred;
    dequeue_thread(thread);
    schedule_thread(thread);
}

void thread_wake_all(struct thread_queue *queue)
{
    while (!TAILQ_EMPTY(queue))
        thread_wake_one(queue);
}

void thread_join(struct thread *thread)
{
    while (!thread->has_returned)
        (void)thread_wait(&thread->joiners, FOREVER);
}

void thread_maybe_preempt(void)
{
    if (sim.preemption_ppm > 0 && sim.thread != NULL && sim.thread->critical_sections == 0 &&
        sim_below(1000000) < sim.preemption_ppm)
        thread_sleep(sim_spread(10, 20 * MILLISECOND));
}

void thread_count_critical(int change)
{
    if (sim.thread != NULL)
        sim.thread->critical_sections += change;
}
