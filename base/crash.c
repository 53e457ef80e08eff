/* The crashing thread starts a timer, prints the report, and raises the signal again with its default action.
 *
 * The timer sends the same signal to the same thread. A blocked report and a crash during the report therefore both
 * enter the handler a second time, which terminates the process. The handler neither allocates memory nor takes locks.
 *
 * The seccomp filter in client/agent/connections/privileged_helper.c must allow the handler's system calls. */
#include "base/crash.h"

#include <dlfcn.h>
#include <errno.h>
#include <link.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <unwind.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/descriptors.h"
#include "base/fatal.h"
#include "base/log_queue.h"
#include "base/minmax.h"

/* Time limit for the report. It is short, because the other threads continue to serve requests. */
#define REPORT_TIMEOUT_S 1
/* The part of that time in which the log's writer thread can write the lines that preceded the crash. */
#define LOG_TIMEOUT_MS 200
/* Delay of SIGKILL, for a write that other signals cannot interrupt, such as one to a hung file system. */
#define KILL_TIMEOUT_S 5
/* Size of the stack on which the handler runs, so that it can report a stack overflow. */
#define SIGNAL_STACK_SIZE (64u * 1024)
#define FRAMES_MAX 64
#define LINE_SIZE 1200

static const int fatal_signals[] = {SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP};

static struct {
    const char *name, *version, *log_priority;
    char build_id[65];
} program = {.build_id = "unknown"};

static atomic_int first_signal;
static timer_t kill_timer;
static atomic_bool has_kill_timer;
static _Thread_local volatile sig_atomic_t is_in_handler;
static _Thread_local const char *volatile fatal_message;

/* --- The report --------------------------------------------------------------------------------------------------- */

/* Prints a line with a single write. For plain strings and integers, glibc's snprintf is safe in a signal handler. */
__attribute__((format(printf, 1, 2))) static void print_line(const char *format, ...)
{
    char line[LINE_SIZE];
    va_list arguments;
    size_t len = (size_t)snprintf(line, sizeof line, "%s%s[%d]: ", program.log_priority, program.name, getpid());
    va_start(arguments, format);
    (void)vsnprintf(line + len, sizeof line - len, format, arguments);
    va_end(arguments);
    len = strlen(line);
    line[len++] = '\n';
    (void)!write(STDERR_FILENO, line, len);
}

/* Prints a frame as a file and an address in that file, which is the input of addr2line. */
static _Unwind_Reason_Code print_frame(struct _Unwind_Context *context, void *arg)
{
    int *n_printed = arg, is_interrupted = 0;
    struct dl_find_object object;
    uintptr_t address = _Unwind_GetIPInfo(context, &is_interrupted);
    if (*n_printed == 0 && !is_interrupted) /* Skip the frames of the handler. */
        return _URC_NO_REASON;
    if (!is_interrupted) /* A return address may belong to the line or function after the call. */
        address--;
    /* Never print a value outside the loaded files, because it may be data that has overwritten the stack. */
    if (_dl_find_object((void *)address, &object) != 0)
        return _URC_END_OF_STACK;
    const struct link_map *file = object.dlfo_link_map;
    print_line("#%d %s 0x%zx", (*n_printed)++, file->l_name[0] == '\0' ? program.name : file->l_name,
               (size_t)(address - file->l_addr));
    return *n_printed < FRAMES_MAX ? _URC_NO_REASON : _URC_END_OF_STACK;
}

/* Moves the context to the caller after a call through an invalid pointer, where the unwinder cannot start. */
static void undo_invalid_call(ucontext_t *context)
{
#if defined __x86_64__
    greg_t *registers = context->uc_mcontext.gregs;
    struct dl_find_object object;
    if (_dl_find_object((void *)registers[REG_RIP], &object) != 0) {
        registers[REG_RIP] = *(greg_t *)registers[REG_RSP] - 1;
        registers[REG_RSP] += sizeof(greg_t);
    }
#elif defined __aarch64__
    mcontext_t *registers = &context->uc_mcontext;
    struct dl_find_object object;
    if (_dl_find_object((void *)registers->pc, &object) != 0)
        registers->pc = registers->regs[30] - 4; /* The link register points to the instruction after the call. */
#else
    (void)context;
#endif
}

static void print_report(const siginfo_t *info, ucontext_t *context)
{
    const bool is_external = info->si_code <= 0 && info->si_pid != getpid();
    if (fatal_message != NULL)
        print_line("%s", fatal_message);
    print_line("crashed with SIG%s%s, version %s, build ID %s", sigabbrev_np(info->si_signo),
               is_external ? " (sent by another process)" : "", program.version, program.build_id);
    undo_invalid_call(context);
    (void)_Unwind_Backtrace(print_frame, &(int){0});
}

/* --- The handler -------------------------------------------------------------------------------------------------- */

/* Schedules a signal for the calling thread. Returns false on failure. */
static bool start_timer(timer_t *timer, int number, time_t delay_s)
{
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = number, ._sigev_un._tid = gettid()};
    return timer_create(CLOCK_MONOTONIC, &event, timer) == 0 &&
           timer_settime(*timer, 0, &(struct itimerspec){.it_value.tv_sec = delay_s}, NULL) == 0;
}

static _Noreturn void terminate_process(void)
{
    if (has_kill_timer) /* SIGKILL would truncate a core dump. */
        (void)timer_settime(kill_timer, 0, &(struct itimerspec){0}, NULL);
    (void)signal(first_signal, SIG_DFL);
    (void)raise(first_signal);
    _exit(128 + first_signal); /* The kernel discards the signal if this is process 1 of a container. */
}

static void on_fatal_signal(int number, siginfo_t *info, void *context)
{
    timer_t timer;
    const bool is_first = atomic_compare_exchange_strong(&first_signal, &(int){0}, number);
    if (is_in_handler)
        terminate_process();
    is_in_handler = true;
    if (!start_timer(&timer, number, REPORT_TIMEOUT_S))
        terminate_process();
    while (!is_first) /* Another thread is printing its report. */
        (void)pause();
    has_kill_timer = start_timer(&kill_timer, SIGKILL, KILL_TIMEOUT_S);
    log_queue_wait(LOG_TIMEOUT_MS);
    print_report(info, context);
    terminate_process();
}

/* --- Threads ------------------------------------------------------------------------------------------------------ */

/* Gives the calling thread a signal stack unless it has one, and unblocks the fatal signals. If the signal of a fault
 * is blocked, the kernel terminates the process without calling the handler. */
static void prepare_thread(char stack[SIGNAL_STACK_SIZE])
{
    stack_t current;
    sigset_t signals;
    if (sigaltstack(NULL, &current) == 0 && (current.ss_flags & SS_DISABLE) != 0)
        (void)sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = SIGNAL_STACK_SIZE}, NULL);
    sigemptyset(&signals);
    for (size_t i = 0; i < ARRAY_LEN(fatal_signals); i++)
        sigaddset(&signals, fatal_signals[i]);
    (void)pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
}

#ifndef __has_feature
#define __has_feature(feature) 0
#endif
/* These sanitizers override pthread_create themselves. */
#if !defined __SANITIZE_ADDRESS__ && !defined __SANITIZE_THREAD__ && !__has_feature(address_sanitizer) &&              \
    !__has_feature(thread_sanitizer)
struct thread_entry {
    void *(*run)(void *arg);
    void *arg;
};

static void *run_prepared_thread(void *arg)
{
    char stack[SIGNAL_STACK_SIZE]; /* An overflow occurs at the opposite end of the thread's stack. */
    const struct thread_entry entry = *(struct thread_entry *)arg;
    free(arg);
    prepare_thread(stack);
    void *result = entry.run(entry.arg);
    (void)sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
    return result;
}

/* Overrides libc's function, because threads do not inherit a signal stack. This also covers the threads of libraries
 * such as libmicrohttpd, which run Lapse's callbacks. A thread with a very small stack is started unchanged. */
int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *arg)
{
    __typeof__(pthread_create) *create = dlsym(RTLD_NEXT, "pthread_create");
    size_t stack_size = SIZE_MAX;
    if (attributes != NULL)
        (void)pthread_attr_getstacksize(attributes, &stack_size);
    if (program.name == NULL || stack_size < 8 * SIGNAL_STACK_SIZE)
        return create(thread, attributes, run, arg);
    struct thread_entry *entry = malloc(sizeof *entry);
    if (entry == NULL)
        return EAGAIN;
    *entry = (struct thread_entry){run, arg};
    const int failure = create(thread, attributes, run_prepared_thread, entry);
    if (failure != 0)
        free(entry);
    return failure;
}
#endif

/* --- Installation ------------------------------------------------------------------------------------------------- */

/* Stores the build ID of a loaded file. Returns 1 to stop dl_iterate_phdr at its first file, the executable. */
static int read_build_id(struct dl_phdr_info *file, size_t size, void *arg)
{
    (void)size;
    (void)arg;
    for (const ElfW(Phdr) *segment = file->dlpi_phdr; segment < file->dlpi_phdr + file->dlpi_phnum; segment++) {
        if (segment->p_type != PT_NOTE || segment->p_align != 4)
            continue;
        const uint8_t *next = (const uint8_t *)(file->dlpi_addr + segment->p_vaddr), *end = next + segment->p_memsz;
        while (next < end) {
            const ElfW(Nhdr) *note = (const void *)next;
            const uint8_t *name = next + sizeof *note, *id = name + (note->n_namesz + 3) / 4 * 4;
            if (note->n_type == NT_GNU_BUILD_ID && note->n_namesz == 4 && memcmp(name, "GNU", 4) == 0)
                slice_to_hex(slice_of(id, min_u64(note->n_descsz, (sizeof program.build_id - 1) / 2)),
                             program.build_id);
            next = id + (note->n_descsz + 3) / 4 * 4;
        }
    }
    return 1;
}

static void save_fatal_message(const char *message)
{
    fatal_message = message;
}

void crash_install_handler(const char *name, const char *version)
{
    static char stack[SIGNAL_STACK_SIZE];
    struct sigaction action = {.sa_sigaction = on_fatal_signal, .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_NODEFER};
    descriptors_occupy_standard();
    program.name = name;
    program.version = version;
    program.log_priority = log_priority(LOG_ERROR);
    (void)dl_iterate_phdr(read_build_id, NULL);
    /* The unwinder takes a lock on its first use. Outside a signal handler, this call prints nothing. */
    (void)_Unwind_Backtrace(print_frame, &(int){0});
    prepare_thread(stack);

    sigfillset(&action.sa_mask); /* A write to standard error may raise SIGPIPE or SIGTTOU. */
    for (size_t i = 0; i < ARRAY_LEN(fatal_signals); i++)
        sigdelset(&action.sa_mask, fatal_signals[i]);
    for (size_t i = 0; i < ARRAY_LEN(fatal_signals); i++) {
        struct sigaction current;
        CHECK(sigaction(fatal_signals[i], NULL, &current) == 0);
        if (current.sa_handler != SIG_DFL && current.sa_handler != SIG_IGN)
            continue;
        CHECK(sigaction(fatal_signals[i], &action, NULL) == 0);
        if (fatal_signals[i] == SIGABRT)
            fatal_message_hook = save_fatal_message;
    }
}
