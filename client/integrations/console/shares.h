/* Shares a console's request slots and output memory among its users (guarantee G8).
 *
 * All requests arrive through one reverse proxy, so the charge goes to the subject of the cookie, for all of its logins
 * together. A subject may hold no more of a resource than remains free. Any thread may call these functions. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_SHARES_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_SHARES_H

#include <pthread.h>

#include "base/holdings.h"
#include "base/limits.h"
#include "base/result.h"

enum console_resource {
    CONSOLE_SLOTS,  /* Requests in progress and event streams. A request with a large body takes several slots. */
    CONSOLE_OUTPUT, /* Bytes of responses and events. */
    CONSOLE_RESOURCES
};

/* Initialize `lock`, and zero the other members. */
struct console_shares {
    pthread_mutex_t lock; /* Protects the other members. No other lock of the console is acquired under it. */
    struct holdings held[CONSOLE_RESOURCES];
    int64_t next_log_ms[64]; /* The earliest boot time of the next log line, by the hash of the subject. */
};

/* The resources of one request or feed, whose owner serializes the calls. A zeroed charge has no subject and is always
 * within its share. */
struct console_charge {
    struct console_shares *shares;
    char subject[LIMIT_PRINCIPAL + 1];
    uint32_t owner; /* The result of fair_queue_owner for the subject. */
    uint64_t amounts[CONSOLE_RESOURCES];
};

/* Starts an empty charge, and copies `subject`. With NULL `shares`, the charge is always within its share. */
void charge_init(struct console_charge *charge, struct console_shares *shares, const char *subject);
/* Replaces the charged amount. Returns false if the subject then exceeds its share, in which case the caller must
 * reduce the amount. Set all amounts to 0 before discarding the charge. */
bool charge_set(struct console_charge *charge, enum console_resource resource, uint64_t amount);
/* Logs that the subject has exceeded its share, at most once in 10 s. Returns a static message for the user. */
const char *charge_report_excess(const struct console_charge *charge, enum console_resource resource);

#endif
