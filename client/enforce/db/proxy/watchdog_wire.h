/* The proxy and its watchdogs are copies of one program, so they send each other structs: orders (watchdog.h), and
 * words. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_WATCHDOG_WIRE_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_WATCHDOG_WIRE_H

#include "client/enforce/db/proxy/watchdog.h"

/* The watchdog says every second how it is. When it has said nothing for some seconds, it counts as stuck. */
#define WATCHDOG_REPORT_MS 1000

struct word {
    enum watchdog_word kind;
    uint32_t len; /* of the text behind it */
    void *session;
};

/* The watchdog's own process. */
_Noreturn void watchdog_run(int fd, const struct proxy_database *database, const char *application);

#endif
