/* The proxy and its watchdogs are the same program, so they exchange raw structs: commands (watchdog.h) and reports
 * (struct watchdog_report). */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_WATCHDOG_WIRE_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_WATCHDOG_WIRE_H

#include "client/integrations/proxy/watchdog.h"

/* Interval of the watchdog's status reports. After five intervals without a report, the proxy treats the watchdog as
 * stuck. */
#define WATCHDOG_REPORT_MS 1000

struct watchdog_report {
    enum watchdog_report_kind kind;
    uint32_t len; /* Length of the string that follows. */
    void *session;
};

/* Runs the watchdog process. */
_Noreturn void watchdog_run(int fd, const struct proxy_database *database, const char *application);

#endif
