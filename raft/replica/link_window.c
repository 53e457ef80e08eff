#include "raft/replica/link_window.h"

#include <string.h>

#include "base/minmax.h"

/* A frame has at most this fraction of the window, so that heartbeats are interleaved with the data. */
#define FRAMES_PER_WINDOW 4
/* A full window is emptied at this interval. The measured round trip would otherwise include the window's own queue,
 * and the two would grow together. The interval is shorter than the time for which a round trip is remembered. */
#define DRAIN_INTERVAL_US (5ll * 1000 * 1000)

static int64_t get_size(const struct link_window *window)
{
    const int64_t min_bytes = window->min_bytes > 0 ? window->min_bytes : LINK_WINDOW_BYTES_MIN;
    return min_i64(max_i64(window->size_bytes, min_bytes), LINK_WINDOW_BYTES_MAX);
}

uint32_t link_window_frame_bytes(const struct link_window *window)
{
    const bool is_open = !window->is_draining && window->used_bytes < get_size(window);
    return is_open ? (uint32_t)(get_size(window) / FRAMES_PER_WINDOW) : 0;
}

void link_window_record_sent(struct link_window *window, int64_t stamp_us, int64_t bytes)
{
    if (window->n_batches == 0)
        window->empty_us = stamp_us;
    /* Small frames share a batch, so that half of the batches suffice for a full window. */
    const int64_t batch_bytes = 2 * get_size(window) / LINK_WINDOW_BATCHES;
    if (window->n_batches == 0 ||
        (window->n_batches < LINK_WINDOW_BATCHES && window->batches[window->n_batches - 1].bytes >= batch_bytes))
        window->batches[window->n_batches++] = (struct link_batch){0};
    struct link_batch *batch = &window->batches[window->n_batches - 1];
    window->used_bytes += bytes;
    *batch = (struct link_batch){stamp_us, batch->bytes + bytes, window->used_bytes};
    if (window->used_bytes >= get_size(window) && stamp_us - window->empty_us >= DRAIN_INTERVAL_US)
        window->is_draining = true;
}

/* Adapts the size to a link that has delivered `bytes` in `took_us`, and should do so in `allowed_us`. A fast delivery
 * of few bytes does not show the link's limit, so it never shrinks the window, and at most doubles it. */
static void adapt_size(struct link_window *window, int64_t bytes, int64_t took_us, int64_t allowed_us)
{
    const int64_t size_bytes = min_i64(2 * bytes, bytes * allowed_us / max_i64(took_us, 1));
    if (took_us > allowed_us)
        window->size_bytes = min_i64(window->size_bytes, size_bytes);
    else
        window->size_bytes = max_i64(window->size_bytes, size_bytes);
}

int64_t link_window_record_echo(struct link_window *window, int64_t echo_us, int64_t round_trip_us, int64_t now_us)
{
    uint32_t n = 0;
    while (n < window->n_batches && window->batches[n].stamp_us <= echo_us)
        window->used_bytes -= window->batches[n++].bytes;
    if (n == 0)
        return -1;
    const struct link_batch *last = &window->batches[n - 1];
    adapt_size(window, last->queued_bytes, now_us - last->stamp_us, round_trip_us + LINK_WINDOW_QUEUE_US);
    const int64_t bytes_per_second = last->queued_bytes * 1000000 / max_i64(now_us - last->stamp_us, 1);
    window->n_batches -= n;
    memmove(window->batches, window->batches + n, window->n_batches * sizeof *window->batches);
    window->is_draining &= window->n_batches > 0;
    return bytes_per_second;
}
