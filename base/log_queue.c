#include "base/log_queue.h"

#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/thread.h"

/* Interval between writes of batched lines. Waking the thread for each line, or every 5 ms, cost 5 % of the total CPU
 * time at 2,000 writes per second. */
#define BATCH_INTERVAL_NS (50 * 1000 * 1000)
#define NS_PER_S (1000 * 1000 * 1000)
/* The part of the queue that only warnings and errors may use, so that lines for calls cannot displace them. */
#define RESERVED_BYTES (LIMIT_LOG_QUEUE_BYTES / 8)
#define FLUSH_TIMEOUT_MS 2000

static struct {
    /* Totals since the start of the process. They are atomic, because a signal handler cannot take the lock. */
    _Atomic(uint64_t) queued_bytes, written_bytes, dropped_lines;
    pthread_mutex_t lock; /* Protects all following members. It is never held during a write. */
    pthread_cond_t changed;
    char *lines; /* NULL until the queue is started. */
    size_t len;
    bool is_idle;   /* The thread is waiting for any line, rather than for the next batch. */
    bool is_urgent; /* A line that is not batched is waiting. */
} queue = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};

/* --- The writer thread -------------------------------------------------------------------------------------------- */

/* Waits until lines are due, and exchanges the empty buffer `*lines` for the filled one. Returns the filled length. */
static size_t swap_buffers(char **lines)
{
    char *empty = *lines;
    struct timespec due;
    CHECK(clock_gettime(CLOCK_MONOTONIC, &due) == 0);
    due.tv_sec += (due.tv_nsec + BATCH_INTERVAL_NS) / NS_PER_S;
    due.tv_nsec = (due.tv_nsec + BATCH_INTERVAL_NS) % NS_PER_S;
    pthread_mutex_lock(&queue.lock);
    if (!queue.is_urgent)
        (void)pthread_cond_clockwait(&queue.changed, &queue.lock, CLOCK_MONOTONIC, &due);
    while (queue.len == 0) {
        queue.is_idle = true;
        pthread_cond_wait(&queue.changed, &queue.lock);
    }
    size_t len = queue.len;
    *lines = queue.lines;
    queue.lines = empty;
    queue.len = 0;
    queue.is_idle = queue.is_urgent = false;
    pthread_mutex_unlock(&queue.lock);
    return len;
}

/* Writes whole lines in pieces that a pipe accepts atomically, because other processes may write to the same pipe. */
static void write_batch(const char *lines, size_t len)
{
    while (len > 0) {
        const char *newline = len > PIPE_BUF ? memrchr(lines, '\n', PIPE_BUF) : NULL;
        if (newline == NULL && len > PIPE_BUF)
            newline = memchr(lines, '\n', len);
        size_t n = newline == NULL ? len : (size_t)(newline + 1 - lines);
        log_write_lines(lines, n);
        lines += n;
        len -= n;
    }
}

/* Writes the warning directly, because the queue may be full again. */
static void report_dropped_lines(uint64_t n)
{
    char line[LOG_LINE_MAX];
    const struct log_field fields[] = {LOG_U64("lines", n), LOG_END};
    if (n > 0 && log_enabled(LOG_WARN))
        log_write_lines(line, log_format_line(LOG_WARN, "the log queue is full: lines were dropped", fields, line));
}

static void *run_writer(void *arg)
{
    char *lines = arg;
    thread_set_name("log");
    for (uint64_t reported = 0;;) {
        size_t len = swap_buffers(&lines);
        uint64_t dropped = queue.dropped_lines;
        write_batch(lines, len);
        report_dropped_lines(dropped - reported);
        reported = dropped;
        queue.written_bytes += len;
    }
    return NULL;
}

/* --- Queueing ----------------------------------------------------------------------------------------------------- */

/* Appends text to the running queue, or counts it as dropped. The caller holds the lock. */
static void append_text(enum log_level level, const char *text, size_t len)
{
    if (queue.len + len > LIMIT_LOG_QUEUE_BYTES - (level >= LOG_WARN ? 0 : RESERVED_BYTES)) {
        queue.dropped_lines++;
        return;
    }
    memcpy(queue.lines + queue.len, text, len);
    queue.len += len;
    queue.queued_bytes += len;
}

static void output_text(enum log_level level, const char *text, size_t len, bool is_urgent)
{
    pthread_mutex_lock(&queue.lock);
    bool is_running = queue.lines != NULL, must_wake = queue.is_idle || (is_urgent && !queue.is_urgent);
    if (is_running) {
        append_text(level, text, len);
        queue.is_idle = false;
        queue.is_urgent = queue.is_urgent || is_urgent;
    }
    pthread_mutex_unlock(&queue.lock);
    if (!is_running)
        log_write_lines(text, len);
    else if (must_wake)
        pthread_cond_signal(&queue.changed);
}

void log_queue_put(enum log_level level, const char *text, size_t len)
{
    output_text(level, text, len, true);
}

void log_write_batched(enum log_level level, const char *message, const struct log_field *fields)
{
    char line[LOG_LINE_MAX];
    output_text(level, line, log_format_line(level, message, fields, line), false);
}

static ssize_t write_stderr(void *cookie, const char *text, size_t len)
{
    (void)cookie;
    log_queue_put(LOG_ERROR, text, len);
    return (ssize_t)len;
}

/* --- Startup and exit --------------------------------------------------------------------------------------------- */

static void start_writer(void)
{
    pthread_t thread;
    FILE *stream = fopencookie(NULL, "w", (cookie_io_functions_t){.write = write_stderr});
    CHECK(stream != NULL && setvbuf(stream, NULL, _IOLBF, 0) == 0);
    pthread_mutex_lock(&queue.lock);
    queue.lines = mem_alloc(LIMIT_LOG_QUEUE_BYTES);
    pthread_mutex_unlock(&queue.lock);
    CHECK(thread_start(&thread, run_writer, mem_alloc(LIMIT_LOG_QUEUE_BYTES)) == 0 && pthread_detach(thread) == 0);
    CHECK(atexit(log_queue_flush) == 0);
    stderr = stream;
}

void log_queue_start(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&once, start_writer) == 0);
}

/* Counts sleeps instead of reading a clock, so that a pause of the whole process does not use up the timeout. */
void log_queue_wait(uint32_t timeout_ms)
{
    const uint64_t queued_bytes = queue.queued_bytes;
    for (uint32_t ms = 0; ms < timeout_ms && queue.written_bytes < queued_bytes; ms++)
        (void)nanosleep(&(struct timespec){.tv_nsec = 1000 * 1000}, NULL);
}

void log_queue_flush(void)
{
    (void)fflush(stderr);
    log_queue_wait(FLUSH_TIMEOUT_MS);
}

uint64_t log_queue_dropped(void)
{
    return queue.dropped_lines;
}
