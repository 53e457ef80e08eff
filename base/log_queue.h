/* The queue between the threads that log and the log's reader, so that a stalled pipe, journal or disk blocks only the
 * writer thread.
 *
 *   log_write, stderr --> [ LIMIT_LOG_QUEUE_BYTES ] --writer thread--> write(2)
 *                             '--full--> dropped and counted; a warning reports the count
 *
 * Lines are written in the order in which they were queued. The last part of the queue is reserved for warnings and
 * errors. The queue is for diagnostics only, because it can lose lines. Any thread may call these functions. */
#ifndef LAPSE_BASE_LOG_QUEUE_H
#define LAPSE_BASE_LOG_QUEUE_H

#include "base/log.h"

/* Starts the writer thread, unless it is running. Until then, lines are written directly. Every long-running program
 * must call this function before it logs, and after it has forked any child that uses the log or `stderr`.
 *
 * It also replaces `stderr` with a stream into the queue, because libraries print to that stream. The first call must
 * therefore precede the start of any thread that uses `stderr`. */
void log_queue_start(void);
/* Waits until the queued lines are written, or for about two seconds if the reader has stalled. exit(3) calls this
 * function, but _exit(2) does not. */
void log_queue_flush(void);
/* Like log_queue_flush, but with the given timeout, and safe in a signal handler. */
void log_queue_wait(uint32_t timeout_ms);
/* Returns the number of lines that were dropped since the process started. */
uint64_t log_queue_dropped(void);

/* Queues formatted text of at most LOG_LINE_MAX bytes, and wakes the writer thread. It is the output of log_write. */
void log_queue_put(enum log_level level, const char *text, size_t len);

/* Like log_write, but the line may be delayed by 50 ms to save CPU time. Use it for lines that occur with each call. */
void log_write_batched(enum log_level level, const char *message, const struct log_field *fields);

#define log_info_batched(message, ...)                                                                                 \
    (log_enabled(LOG_INFO)                                                                                             \
         ? log_write_batched(LOG_INFO, (message), (const struct log_field[]){__VA_ARGS__ __VA_OPT__(, ) LOG_END})      \
         : (void)0)

#endif
