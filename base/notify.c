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
