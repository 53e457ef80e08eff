/* Asynchronous logging for per-call lines, from event loops that must never block on a disk or the journal.
 *
 *   log_queue_write --> [ LIMIT_LOG_QUEUE_BYTES ] --writer thread, in batches--> write(2)
 *                            '--full--> dropped; a warning reports the count
 *
 * Lines from log_write may appear before queued lines that were logged slightly earlier. */
#ifndef LAPSE_BASE_LOG_QUEUE_H
#define LAPSE_BASE_LOG_QUEUE_H

#include "base/log.h"

/* Starts the writer thread. Call it once, after log_setup, and not before a fork whose child logs. */
void log_queue_start(void);
/* Writes all queued lines and stops the writer thread. It also runs automatically on exit(3). */
void log_queue_end(void);

/* Queues a line. If the queue is not running, writes the line directly like log_write. Any thread may call this
 * function. */
void log_queue_write(enum log_level level, const char *message, const struct log_field *fields);

#define log_queue_info(message, ...)                                                                                   \
    (log_enabled(LOG_INFO)                                                                                             \
         ? log_queue_write(LOG_INFO, (message), (const struct log_field[]){__VA_ARGS__ __VA_OPT__(, ) LOG_END})        \
         : (void)0)

#endif
