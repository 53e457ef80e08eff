/* Notifications to systemd (sd_notify). They do nothing outside a Type=notify unit. Any thread may send them. */
#ifndef LAPSE_BASE_NOTIFY_H
#define LAPSE_BASE_NOTIFY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/result.h"

/* Returns FAILED_PRECONDITION if systemd expects notifications and this build cannot send them (-Dsystemd=disabled).
 * A service calls this first, because systemd would otherwise kill it after the start timeout. */
lapse_result notify_check_support(struct lapse_error *error) LAPSE_MUST_USE;

/* Stores descriptors at systemd for the service's next process. Returns false if they could not be sent. */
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
/* Returns half of the watchdog timeout in microseconds, or 0 if the unit has no watchdog. */
uint64_t notify_watchdog_interval_us(void);
/* Resets the watchdog. Call it from the loop whose progress shows that the service is alive. */
void notify_watchdog(void);

#endif
