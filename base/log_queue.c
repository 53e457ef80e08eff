#include "base/log_queue.h"

#include <pthread.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/thread.h"

/* Interval between writes on a busy node. Waking the thread for each line, or every 5 ms, cost 5 % of the total CPU
 * time at 2,000 writes per second. */
#define WRITE_INTERVAL_NS (50 * 1000 * 1000)

static struct {
    pthread_t thread;
    pthread_mutex_t lock; /* Protects all following members. */
    pthread_cond_t changed;
    char *lines; /* NULL until the queue is started. */
    size_t len;
    uint64_t dropped;
    bool is_waiting; /* The thread is waiting for a line. */
    bool is_stopping;
} queue = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};

static void log_dropped_lines(uint64_t dropped)
{
    if (dropped > 0)
        log_warn("the log queue is full: access log lines were dropped", LOG_U64("lines", dropped));
}

/* Waits for lines and exchanges the empty buffer `*lines` for the filled one. Returns false once the queue is stopped
 * and empty. */
static bool swap_buffers(char **lines, size_t *len, uint64_t *dropped)
{
    char *empty = *lines;
    pthread_mutex_lock(&queue.lock);
    while (queue.len == 0 && !queue.is_stopping) {
        queue.is_waiting = true;
        pthread_cond_wait(&queue.changed, &queue.lock);
    }
    queue.is_waiting = false;
    *lines = queue.lines;
    *len = queue.len;
    *dropped = queue.dropped;
    queue.lines = empty;
    queue.len = 0;
    queue.dropped = 0;
    pthread_mutex_unlock(&queue.lock);
    return *len > 0;
}

static void *run_writer(void *arg)
{
    char *lines = arg;
    size_t len = 0;
    uint64_t dropped = 0;
    thread_set_name("log");
    while (swap_buffers(&lines, &len, &dropped)) {
        log_write_lines(lines, len);
        log_dropped_lines(dropped);
        (void)nanosleep(&(struct timespec){.tv_nsec = WRITE_INTERVAL_NS}, NULL);
    }
    free(lines);
    return NULL;
}

void log_queue_start(void)
{
    CHECK(queue.lines == NULL && atexit(log_queue_end) == 0);
    queue.lines = mem_alloc(LIMIT_LOG_QUEUE_BYTES);
    CHECK(pthread_create(&queue.thread, NULL, run_writer, mem_alloc(LIMIT_LOG_QUEUE_BYTES)) == 0);
}

void log_queue_end(void)
{
    pthread_mutex_lock(&queue.lock);
    bool is_running = queue.lines != NULL && !queue.is_stopping;
    queue.is_stopping = true;
    pthread_cond_signal(&queue.changed);
    pthread_mutex_unlock(&queue.lock);
    if (is_running)
        CHECK(pthread_join(queue.thread, NULL) == 0);
}

/* Queues a line, or counts it as dropped if the queue is full. Returns false if the queue is not running. The caller
 * holds the lock. */
static bool enqueue_line(const char *line, size_t len)
{
    if (queue.lines == NULL || queue.is_stopping)
        return false;
    if (len <= LIMIT_LOG_QUEUE_BYTES - queue.len) {
        memcpy(queue.lines + queue.len, line, len);
        queue.len += len;
    } else {
        queue.dropped++;
    }
    if (queue.is_waiting)
        pthread_cond_signal(&queue.changed);
    queue.is_waiting = false;
    return true;
}

void log_queue_write(enum log_level level, const char *message, const struct log_field *fields)
{
    char line[LOG_LINE_MAX];
    size_t len = log_format_line(level, message, fields, line);
    pthread_mutex_lock(&queue.lock);
    bool queued = enqueue_line(line, len);
    pthread_mutex_unlock(&queue.lock);
    if (!queued)
        log_write_lines(line, len);
}
