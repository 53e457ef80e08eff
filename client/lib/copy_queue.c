#include "client/lib/copy_queue.h"

#include <stdlib.h>
#include <string.h>

#include "base/arrays.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"

/* Scheduling delays and disk syncs often double a latency of a few milliseconds, so the delay has a minimum. */
#define DELAY_US_MIN 10000
#define MEDIAN_FACTOR 2

static int64_t remaining_us(const struct copy_queue *queue, const struct copy_entry *entry)
{
    return max_i64(entry->started_us + queue->delay_us - clock_boot_us(), 0);
}

static void send_due_copies(uv_timer_t *timer)
{
    struct copy_queue *queue = timer->data;
    struct copy_entry *oldest;
    while ((oldest = TAILQ_FIRST(&queue->entries)) != NULL && remaining_us(queue, oldest) == 0) {
        if (!queue->send(oldest))
            return;
        copy_queue_remove(queue, oldest);
    }
    copy_queue_schedule(queue);
}

void copy_queue_schedule(struct copy_queue *queue)
{
    const struct copy_entry *oldest = TAILQ_FIRST(&queue->entries);
    if (oldest == NULL || queue->delay_us == 0 || uv_is_closing((uv_handle_t *)&queue->timer))
        return;
    CHECK(uv_timer_start(&queue->timer, send_due_copies, (uint64_t)(remaining_us(queue, oldest) + 999) / 1000, 0) == 0);
}

void copy_queue_start(struct copy_queue *queue, uv_loop_t *loop, copy_sender send)
{
    CHECK(uv_timer_init(loop, &queue->timer) == 0);
    queue->timer.data = queue;
    queue->send = send;
    TAILQ_INIT(&queue->entries);
}

void copy_queue_close(struct copy_queue *queue)
{
    uv_close((uv_handle_t *)&queue->timer, NULL);
}

void copy_queue_add(struct copy_queue *queue, struct copy_entry *entry)
{
    CHECK(!entry->is_queued);
    entry->is_queued = true;
    TAILQ_INSERT_TAIL(&queue->entries, entry, entry);
    copy_queue_schedule(queue);
}

void copy_queue_remove(struct copy_queue *queue, struct copy_entry *entry)
{
    if (entry->is_queued)
        TAILQ_REMOVE(&queue->entries, entry, entry);
    entry->is_queued = false;
}

void copy_queue_record(struct copy_queue *queue, int64_t latency_us)
{
    int64_t sorted_us[COPY_QUEUE_LATENCIES];
    queue->latencies_us[queue->n_latencies++ % COPY_QUEUE_LATENCIES] = latency_us;
    const size_t n = (size_t)min_u64(queue->n_latencies, COPY_QUEUE_LATENCIES);
    memcpy(sorted_us, queue->latencies_us, sizeof sorted_us);
    qsort(sorted_us, n, sizeof *sorted_us, compare_i64);
    queue->delay_us = max_i64(MEDIAN_FACTOR * sorted_us[(n - 1) / 2], DELAY_US_MIN);
    copy_queue_schedule(queue);
}
