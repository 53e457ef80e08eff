/* What systemd is told (sd_notify), when it asked. Outside of systemd all of this does nothing. Any thread. */
#ifndef LAPSE_NODE_SHARED_NOTIFY_H
#define LAPSE_NODE_SHARED_NOTIFY_H

#include <stdint.h>

/* The ports are bound and served. `status` is a line for `systemctl status`. */
void notify_ready(const char *status);
/* The configuration is being read again; notify_reloaded follows, whatever came of it. */
void notify_reloading(void);
void notify_reloaded(void);
/* A clean stop has begun. */
void notify_stopping(void);
/* How often the watchdog expects notify_watchdog, in microseconds, already halved for safety; 0: never. */
uint64_t notify_watchdog_interval_us(void);
/* Called by the core loop: as long as that runs, the node is alive. */
void notify_watchdog(void);

#endif
