#include "node/program/signals.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

#include "base/check.h"
#include "base/thread.h"

/* Wakes the signal thread so that it checks the flag `over` and exits. */
#define SIGNAL_WAKE SIGUSR2

static struct {
    pthread_t thread;
    sigset_t set;
    /* Protects the next three members, so that the node is not freed while a signal is handled. */
    pthread_mutex_t lock;
    struct node *node;
    void (*reload)(void *arg);
    void *reload_arg;
    _Atomic(bool) stopping;
    _Atomic(bool) over;
} signals = {.lock = PTHREAD_MUTEX_INITIALIZER};

static void *run_signal_thread(void *arg)
{
    (void)arg;
    thread_set_name("signals");
    while (!atomic_load(&signals.over)) {
        int signal = 0;
        CHECK(sigwait(&signals.set, &signal) == 0);
        CHECK(pthread_mutex_lock(&signals.lock) == 0);
        if (atomic_load(&signals.over)) {
            ; /* The node has already stopped. */
        } else if (signal == SIGTERM || signal == SIGINT) {
            if (atomic_exchange(&signals.stopping, true))
                _exit(128 + signal);
            if (signals.node == NULL)
                _exit(0);
            node_stop(signals.node);
        } else if (signal == SIGHUP && signals.node != NULL) {
            signals.reload(signals.reload_arg);
        }
        CHECK(pthread_mutex_unlock(&signals.lock) == 0);
    }
    return NULL;
}

void signals_start(void)
{
    const int taken[] = {SIGTERM, SIGINT, SIGHUP, SIGNAL_WAKE};
    CHECK(sigemptyset(&signals.set) == 0);
    for (size_t i = 0; i < ARRAY_LEN(taken); i++)
        CHECK(sigaddset(&signals.set, taken[i]) == 0);
    CHECK(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    CHECK(pthread_sigmask(SIG_BLOCK, &signals.set, NULL) == 0);
    CHECK(pthread_create(&signals.thread, NULL, run_signal_thread, NULL) == 0);
}

void signals_attach(struct node *node, void (*reload)(void *arg), void *arg)
{
    CHECK(pthread_mutex_lock(&signals.lock) == 0);
    signals.node = node;
    signals.reload = reload;
    signals.reload_arg = arg;
    CHECK(pthread_mutex_unlock(&signals.lock) == 0);
}

bool signals_stopping(void)
{
    return atomic_load(&signals.stopping);
}

void signals_end(void)
{
    CHECK(pthread_mutex_lock(&signals.lock) == 0);
    signals.node = NULL;
    atomic_store(&signals.over, true);
    CHECK(pthread_mutex_unlock(&signals.lock) == 0);
    CHECK(pthread_kill(signals.thread, SIGNAL_WAKE) == 0);
    CHECK(pthread_join(signals.thread, NULL) == 0);
}
