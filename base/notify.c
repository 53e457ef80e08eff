#include "base/notify.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

#ifdef LAPSE_SYSTEMD
#include <systemd/sd-daemon.h>

lapse_result notify_check_support(struct lapse_error *error)
{
    (void)error;
    return lapse_ok();
}

uint64_t notify_watchdog_interval_us(void)
{
    uint64_t limit_us = 0;
    return sd_watchdog_enabled(0, &limit_us) > 0 ? limit_us / 2 : 0;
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

/* A failure is ignored: systemd's own timeouts then apply. */
static void send_state(const char *state)
{
    (void)sd_notify(0, state);
}
#else
lapse_result notify_check_support(struct lapse_error *error)
{
    if (getenv("NOTIFY_SOCKET") == NULL)
        return lapse_ok();
    return lapse_fail(
        error, LAPSE_FAILED_PRECONDITION,
        "cannot notify systemd: NOTIFY_SOCKET is set, but this program was built without systemd support. "
        "Rebuild it with scripts/build (-Dsystemd=enabled), or unset NOTIFY_SOCKET");
}

uint64_t notify_watchdog_interval_us(void)
{
    return 0;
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

static void send_state(const char *state)
{
    (void)state;
}
#endif

void notify_status(const char *format, ...)
{
    char state[1024] = "STATUS=";
    const size_t prefix_len = sizeof "STATUS=" - 1;
    va_list args;
    va_start(args, format);
    (void)vsnprintf(state + prefix_len, sizeof state - prefix_len, format, args);
    va_end(args);
    send_state(state);
}

void notify_ready(void)
{
    send_state("READY=1");
}

void notify_reloading(void)
{
    char state[64];
    /* Type=notify-reload requires the timestamp. */
    (void)snprintf(state, sizeof state, "RELOADING=1\nMONOTONIC_USEC=%" PRIu64, uv_hrtime() / 1000);
    send_state(state);
}

void notify_stopping(void)
{
    send_state("STOPPING=1\nSTATUS=stopping");
}

void notify_watchdog(void)
{
    send_state("WATCHDOG=1");
}
