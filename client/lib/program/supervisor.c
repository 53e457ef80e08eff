#include "client/lib/program/supervisor.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log_queue.h"
#include "client/lib/program/program.h"

#define WAKE SIGUSR1
#define FRONT_GONE SIGUSR2

static pthread_t main_thread; /* The supervisor's main thread. */

/* --- The front process -------------------------------------------------------------------------------------------- */

/* Forwards signals to the supervisor until it exits, and returns its wait status. A signal's value is nonzero if the
 * terminal sent it, in which case the program has already received it. */
static int wait_for_supervisor(pid_t supervisor, const sigset_t *signals)
{
    siginfo_t info;
    int status;
    for (;;) {
        int signal = sigwaitinfo(signals, &info);
        if (signal == SIGCHLD && waitpid(supervisor, &status, WNOHANG) == supervisor)
            return status;
        if (signal > 0 && signal != SIGCHLD)
            (void)sigqueue(supervisor, signal, (union sigval){.sival_int = info.si_code == SI_KERNEL});
    }
}

/* Runs the front process, which is the supervisor's parent. If the supervisor is killed, this process adopts its
 * children and cleans up. */
static int front_run(pid_t supervisor, const sigset_t *signals, const struct supervisor_job *job, void *arg)
{
    int status = wait_for_supervisor(supervisor, signals);
    if (WIFEXITED(status))
        return WEXITSTATUS(status);
    (void)program_terminate_all(0);
    job->was_killed(arg);
    return 128 + WTERMSIG(status);
}

/* --- The supervisor ----------------------------------------------------------------------------------------------- */

static void init_supervisor(pid_t front)
{
    sigset_t own;
    main_thread = pthread_self();
    sigemptyset(&own);
    sigaddset(&own, WAKE);
    sigaddset(&own, FRONT_GONE);
    (void)sigprocmask(SIG_BLOCK, &own, NULL);
    (void)setpgid(0, 0);
    signal(SIGTTOU, SIG_IGN); /* Allow writing to the terminal from a background process group. */
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    (void)prctl(PR_SET_PDEATHSIG, FRONT_GONE);
    if (getppid() != front) /* The supervisor's parent died before PR_SET_PDEATHSIG took effect. */
        (void)raise(FRONT_GONE);
}

int supervisor_run(const struct supervisor_job *job, const void *arg)
{
    sigset_t signals;
    pid_t front = getpid();
    void *shared = mmap(NULL, job->arg_size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(shared != MAP_FAILED);
    memcpy(shared, arg, job->arg_size);
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    /* Handle all termination signals, except those that the parent has set to be ignored, as nohup does. */
    static const int termination_signals[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};
    struct sigaction action;
    for (size_t i = 0; i < sizeof termination_signals / sizeof termination_signals[0]; i++)
        if (sigaction(termination_signals[i], NULL, &action) == 0 && action.sa_handler != SIG_IGN)
            sigaddset(&signals, termination_signals[i]);
    program_remember_signals(&signals);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1); /* Both the front process and the supervisor adopt orphans. */
    fflush(NULL);
    pid_t supervisor = fork();
    if (supervisor > 0)
        return front_run(supervisor, &signals, job, shared);
    if (supervisor < 0) {
        perror("lapse: cannot start a process");
        return EXIT_FAILURE;
    }
    init_supervisor(front);
    int code = job->work(shared);
    fflush(NULL);
    log_queue_flush();
    _exit(code);
}

struct supervisor_event supervisor_wait(int64_t at_most_ms)
{
    siginfo_t info = {0};
    sigset_t signals;
    const struct timespec time = {at_most_ms / 1000, at_most_ms % 1000 * 1000000};
    (void)sigprocmask(SIG_BLOCK, NULL, &signals);
    int signal = sigtimedwait(&signals, &info, &time);
    if (signal == FRONT_GONE)
        return (struct supervisor_event){.signal = SIGTERM};
    if (signal < 0 || signal == WAKE)
        return (struct supervisor_event){0};
    return (struct supervisor_event){.signal = signal,
                                     .by_key = info.si_code == SI_QUEUE && info.si_value.sival_int != 0};
}

int supervisor_was_stopped(void)
{
    /* Poll twice, because a wakeup may be queued before the signal. */
    for (int i = 0; i < 2; i++) {
        struct supervisor_event event = supervisor_wait(0);
        if (event.signal != 0)
            return 128 + event.signal;
    }
    return 0;
}

void supervisor_wake(void)
{
    (void)pthread_kill(main_thread, WAKE);
}
