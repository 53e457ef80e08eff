#include "base/notify.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

#include "base/check.h"
#include "base/text.h"
#include "base/thread.h"

#define STATE_SIZE 1024

/* The kinds of notifications, in the order in which the pending ones are sent. */
enum kind { KIND_STATUS, KIND_READY, KIND_RELOADING, KIND_RELOADED, KIND_STOPPING, KIND_WATCHDOG, KINDS };

static struct {
    _Atomic(bool) is_started, is_busy;
    uint64_t watchdog_interval_ns; /* 0 if the unit has no watchdog. It is constant once the thread has started. */
    pthread_mutex_t lock;          /* Protects all following members. It is never held while sending. */
    pthread_cond_t changed;
    bool is_pending[KINDS];
    char states[KINDS][STATE_SIZE]; /* The latest notification of each kind. */
    uint64_t watchdog_due_ns;
} sender = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};

#ifdef LAPSE_SYSTEMD
#include <systemd/sd-daemon.h>

#define RETRY_MS 200
/* Time for which an exiting program waits for its last notifications. */
#define FLUSH_TIMEOUT_MS 500

/* Waits for a pending notification, and removes it. */
static void take_pending(char state[STATE_SIZE])
{
    pthread_mutex_lock(&sender.lock);
    for (int kind = 0;; kind = (kind + 1) % KINDS) {
        if (sender.is_pending[kind]) {
            sender.is_pending[kind] = false;
            memcpy(state, sender.states[kind], STATE_SIZE);
            break;
        }
        if (kind == KINDS - 1) {
            sender.is_busy = false;
            pthread_cond_wait(&sender.changed, &sender.lock);
        }
    }
    pthread_mutex_unlock(&sender.lock);
}

static void *run_sender(void *arg)
{
    thread_set_name("notify");
    for (;;) {
        char state[STATE_SIZE];
        take_pending(state);
        /* A failure is usually temporary, such as a lack of file descriptors. */
        while (sd_notify(0, state) < 0)
            uv_sleep(RETRY_MS);
    }
    return arg;
}

static void flush_pending(void)
{
    for (int ms = 0; ms < FLUSH_TIMEOUT_MS && sender.is_busy; ms++)
        uv_sleep(1);
}

lapse_result notify_start(struct lapse_error *error)
{
    pthread_t thread;
    uint64_t timeout_us = 0;
    if (getenv("NOTIFY_SOCKET") == NULL || sender.is_started)
        return lapse_ok();
    sender.watchdog_interval_ns = sd_watchdog_enabled(0, &timeout_us) > 0 ? timeout_us / 3 * 1000 : 0;
    const int failed = thread_start(&thread, run_sender, NULL);
    if (failed != 0)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "cannot start the thread that notifies systemd: %s; raise the unit's TasksMax",
                          strerror(failed));
    CHECK(pthread_detach(thread) == 0 && atexit(flush_pending) == 0);
    sender.is_started = true;
    return lapse_ok();
}

#define DESCRIPTORS_PER_MESSAGE 250 /* The kernel's limit is 253. */
#define BARRIER_TIMEOUT_US 5000000

bool notify_store_descriptors(const int *fds, size_t n)
{
    for (size_t i = 0; i < n; i += DESCRIPTORS_PER_MESSAGE) {
        const size_t count = n - i < DESCRIPTORS_PER_MESSAGE ? n - i : DESCRIPTORS_PER_MESSAGE;
        if (sd_pid_notify_with_fds(0, 0, "FDSTORE=1\nFDNAME=handover\nFDPOLL=0", fds + i, (unsigned)count) <= 0)
            return false;
    }
    return sd_notify_barrier(0, BARRIER_TIMEOUT_US) > 0;
}

int notify_take_descriptors(void)
{
    const int n = sd_listen_fds(1);
    if (n > 0 && sd_notify(0, "FDSTOREREMOVE=1\nFDNAME=handover") > 0)
        (void)sd_notify_barrier(0, BARRIER_TIMEOUT_US);
    return n > 0 ? n : 0;
}
#else
lapse_result notify_start(struct lapse_error *error)
{
    if (getenv("NOTIFY_SOCKET") == NULL)
        return lapse_ok();
    return lapse_fail(
        error, LAPSE_FAILED_PRECONDITION,
        "cannot notify systemd: NOTIFY_SOCKET is set, but this program was built without systemd support. "
        "Rebuild it with scripts/build (-Dsystemd=enabled), or unset NOTIFY_SOCKET");
}

bool notify_store_descriptors(const int *fds, size_t n)
{
    (void)fds, (void)n;
    return false;
}

int notify_take_descriptors(void)
{
    return 0;
}
#endif

/* Records a notification for the thread. Does nothing if systemd needs no such notification now. */
static void submit_state(enum kind kind, const char *state)
{
    if (!sender.is_started)
        return;
    pthread_mutex_lock(&sender.lock);
    bool is_needed = true;
    if (kind == KIND_STATUS) {
        is_needed = strcmp(sender.states[kind], state) != 0;
    } else if (kind == KIND_READY && sender.is_pending[KIND_RELOADING]) {
        kind = KIND_RELOADED;
    } else if (kind == KIND_RELOADING) {
        sender.is_pending[KIND_RELOADED] = false; /* The end of this reload also reports that of an earlier one. */
    } else if (kind == KIND_WATCHDOG) {
        const uint64_t now_ns = uv_hrtime();
        is_needed = sender.watchdog_interval_ns != 0 && now_ns >= sender.watchdog_due_ns;
        sender.watchdog_due_ns = is_needed ? now_ns + sender.watchdog_interval_ns : sender.watchdog_due_ns;
    }
    if (is_needed) {
        CHECK(slice_to_cstr(slice_str(state), sender.states[kind], STATE_SIZE));
        sender.is_pending[kind] = true;
        sender.is_busy = true;
        pthread_cond_signal(&sender.changed);
    }
    pthread_mutex_unlock(&sender.lock);
}

void notify_status(const char *format, ...)
{
    char text[STATE_SIZE], state[STATE_SIZE] = "STATUS=";
    const size_t prefix_len = strlen(state);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    /* A newline would start another assignment. */
    (void)text_escape(slice_str(text), state + prefix_len, sizeof state - prefix_len);
    submit_state(KIND_STATUS, state);
}

void notify_ready(void)
{
    submit_state(KIND_READY, "READY=1");
}

void notify_reloading(void)
{
    char state[64];
    /* Type=notify-reload requires the timestamp. */
    (void)snprintf(state, sizeof state, "RELOADING=1\nMONOTONIC_USEC=%" PRIu64, uv_hrtime() / 1000);
    submit_state(KIND_RELOADING, state);
}

void notify_stopping(void)
{
    submit_state(KIND_STOPPING, "STOPPING=1\nSTATUS=stopping");
}

void notify_watchdog(void)
{
    submit_state(KIND_WATCHDOG, "WATCHDOG=1");
}
