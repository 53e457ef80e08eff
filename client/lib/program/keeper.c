#include "client/lib/program/keeper.h"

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
#include "client/lib/program/program.h"

#define WAKE SIGUSR1
#define FRONT_GONE SIGUSR2

static pthread_t main_thread; /* of the keeper */

/* ---- The front */

/* The value says whether a key of the terminal sent it: then the program has got it already. */
static int wait_for_keeper(pid_t keeper, const sigset_t *signals)
{
    siginfo_t info;
    int status;
    for (;;) {
        int signal = sigwaitinfo(signals, &info);
        if (signal == SIGCHLD && waitpid(keeper, &status, WNOHANG) == keeper)
            return status;
        if (signal > 0 && signal != SIGCHLD)
            (void)sigqueue(keeper, signal, (union sigval){.sival_int = info.si_code == SI_KERNEL});
    }
}

/* What the keeper leaves when it is killed comes to the front. */
static int front_run(pid_t keeper, const sigset_t *signals, const struct keeper_job *job, void *arg)
{
    int status = wait_for_keeper(keeper, signals);
    if (WIFEXITED(status))
        return WEXITSTATUS(status);
    (void)program_end_all(0);
    job->was_killed(arg);
    return 128 + WTERMSIG(status);
}

/* ---- The keeper */

static void keeper_begin(pid_t front)
{
    sigset_t own;
    main_thread = pthread_self();
    sigemptyset(&own);
    sigaddset(&own, WAKE);
    sigaddset(&own, FRONT_GONE);
    (void)sigprocmask(SIG_BLOCK, &own, NULL);
    (void)setpgid(0, 0);
    signal(SIGTTOU, SIG_IGN); /* it may say something though the terminal is the program's */
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    (void)prctl(PR_SET_PDEATHSIG, FRONT_GONE);
    if (getppid() != front) /* it died before that */
        (void)raise(FRONT_GONE);
}

int keeper_run(const struct keeper_job *job, const void *arg)
{
    sigset_t signals;
    pid_t front = getpid();
    void *shared = mmap(NULL, job->arg_size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(shared != MAP_FAILED);
    memcpy(shared, arg, job->arg_size);
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    /* All signals that end a command, except those that whoever started it has switched off, as nohup does. */
    static const int ends[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};
    struct sigaction action;
    for (size_t i = 0; i < sizeof ends / sizeof ends[0]; i++)
        if (sigaction(ends[i], NULL, &action) == 0 && action.sa_handler != SIG_IGN)
            sigaddset(&signals, ends[i]);
    program_remember_signals(&signals);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1); /* each of the two adopts orphans */
    fflush(NULL);
    pid_t keeper = fork();
    if (keeper > 0)
        return front_run(keeper, &signals, job, shared);
    if (keeper < 0) {
        perror("lapse: can't start a process");
        return EXIT_FAILURE;
    }
    keeper_begin(front);
    int code = job->work(shared);
    fflush(NULL);
    _exit(code);
}

struct keeper_news keeper_wait(int64_t at_most_ms)
{
    siginfo_t info = {0};
    sigset_t signals;
    const struct timespec time = {at_most_ms / 1000, at_most_ms % 1000 * 1000000};
    (void)sigprocmask(SIG_BLOCK, NULL, &signals);
    int signal = sigtimedwait(&signals, &info, &time);
    if (signal == FRONT_GONE)
        return (struct keeper_news){.signal = SIGTERM};
    if (signal < 0 || signal == WAKE)
        return (struct keeper_news){0};
    return (struct keeper_news){.signal = signal, .by_key = info.si_code == SI_QUEUE && info.si_value.sival_int != 0};
}

int keeper_was_stopped(void)
{
    /* A wake-up may stand before it. */
    for (int i = 0; i < 2; i++) {
        struct keeper_news news = keeper_wait(0);
        if (news.signal != 0)
            return 128 + news.signal;
    }
    return 0;
}

void keeper_wake(void)
{
    (void)pthread_kill(main_thread, WAKE);
}
