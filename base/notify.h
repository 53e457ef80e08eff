/* Notifications to systemd (sd_notify). Any thread may send them, and they do nothing outside a Type=notify unit.
 *
 * sd_notify blocks while systemd does not read its socket, as during a daemon-reload. The functions that report a state
 * therefore only record it. A thread of this module sends what systemd has not received yet, and retries after a
 * failure. A newer state replaces an unsent one of the same kind, so no queue can fill up. */
#ifndef LAPSE_BASE_NOTIFY_H
#define LAPSE_BASE_NOTIFY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/result.h"

/* Starts the thread if systemd expects notifications. A service calls this once, before it reports a state. Returns
 * FAILED_PRECONDITION if this build cannot send them (-Dsystemd=disabled), or RESOURCE_EXHAUSTED if the thread cannot
 * start, because systemd would otherwise kill the service after the start timeout. */
lapse_result notify_start(struct lapse_error *error) LAPSE_MUST_USE;

/* Stores descriptors at systemd for the service's next process. Returns false if they could not be sent. This function
 * and the next one wait for systemd, so call them only after the loops have stopped or before they start. */
bool notify_store_descriptors(const int *fds, size_t n);
/* Returns the number of descriptors that systemd has passed, from NOTIFY_FIRST_DESCRIPTOR on, and removes them from its
 * store. It changes the environment, so no other thread may be running. */
int notify_take_descriptors(void);
#define NOTIFY_FIRST_DESCRIPTOR 3

/* Sets the line that `systemctl status` shows. */
void notify_status(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Reports that the service has started, or has finished reloading. */
void notify_ready(void);
/* Reports that the configuration is being reloaded. Call notify_ready afterwards, even if the reload fails. */
void notify_reloading(void);
/* Reports that a clean shutdown has begun. */
void notify_stopping(void);
/* Resets the watchdog, if the unit has one and a third of its timeout has passed. Call it regularly from the loop whose
 * progress shows that the service is alive. */
void notify_watchdog(void);

#endif
