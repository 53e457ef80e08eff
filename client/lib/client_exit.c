/* The exit handler, and the list of the threads that it stops. See client_exit.h. */
#include "client/lib/client_exit.h"

#include <openssl/crypto.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"

/* Maximum time for which the exit handler waits. A signal handler or a callback may have called exit while it holds a
 * mutex that a thread needs. That thread stays blocked, so it does not use OpenSSL either. */
#define STOP_TIMEOUT_MS 3000
#define POLL_INTERVAL_US 200

static struct {
    pthread_mutex_t lock;
    LIST_HEAD(, client_exit_thread) threads;
    bool has_handler; /* The exit handler is registered, and has not run yet. */
} process = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* Sleeps briefly and returns true, or returns false if the boot clock has reached `until_ms`. */
static bool sleep_before(int64_t until_ms)
{
    if (clock_boot_ms() >= until_ms)
        return false;
    (void)usleep(POLL_INTERVAL_US);
    return true;
}

static void stop_threads(void)
{
    const int64_t until_ms = clock_boot_ms() + STOP_TIMEOUT_MS;
    struct client_exit_thread *thread;
    while (pthread_mutex_trylock(&process.lock) != 0)
        if (!sleep_before(until_ms))
            return;
    LIST_FOREACH (thread, &process.threads, entry) {
        if (pthread_equal(thread->id, pthread_self())) /* A callback has called exit, and will not return. */
            atomic_store(&thread->is_stopped, true);
        atomic_store(&thread->must_stop, true);
        async_notify_send(thread->wake);
    }
    LIST_FOREACH (thread, &process.threads, entry)
        while (!atomic_load(&thread->is_stopped) && sleep_before(until_ms))
            continue;
    process.has_handler = false; /* Another exit handler may still create a client. */
    pthread_mutex_unlock(&process.lock);
}

/* A child inherits the exit handler, but none of the threads. */
static void forget_threads(void)
{
    CHECK(pthread_mutex_init(&process.lock, NULL) == 0);
    LIST_INIT(&process.threads);
}

static void watch_forks(void)
{
    CHECK(pthread_atfork(NULL, NULL, forget_threads) == 0);
}

void client_exit_add(struct client_exit_thread *thread)
{
    static pthread_once_t watched = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&watched, watch_forks) == 0);
    /* OpenSSL registers its handler when it is initialized. The first use of TLS would load the configuration too. */
    (void)OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CONFIG, NULL);
    pthread_mutex_lock(&process.lock);
    process.has_handler = process.has_handler || atexit(stop_threads) == 0;
    LIST_INSERT_HEAD(&process.threads, thread, entry);
    pthread_mutex_unlock(&process.lock);
}

void client_exit_remove(struct client_exit_thread *thread)
{
    atomic_store(&thread->is_stopped, true); /* The exit handler may be waiting for it, with the lock held. */
    pthread_mutex_lock(&process.lock);
    LIST_REMOVE(thread, entry);
    pthread_mutex_unlock(&process.lock);
}
