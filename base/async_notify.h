/* Wakes an event loop from other threads. Unlike with uv_async, the receiver never spins. The receiver of uv_async
 * spins for about 25 us whenever it runs before the sender has returned from the wake-up, which is usual when both
 * share a CPU. */
#ifndef LAPSE_BASE_ASYNC_NOTIFY_H
#define LAPSE_BASE_ASYNC_NOTIFY_H

#include <stdatomic.h>
#include <stdbool.h>
#include <uv.h>

struct async_notify {
    uv_poll_t poll;
    int fd; /* The eventfd that the loop polls. */
    void (*woken)(struct async_notify *wake);
    void (*closed)(struct async_notify *wake);
    /* Nonzero from a call of async_notify_send until the loop begins to handle that wake-up. */
    _Atomic(unsigned) pending;
    _Atomic(unsigned) senders; /* Number of threads that are inside async_notify_send. */
};

/* Initializes the handle, which keeps the loop alive until it is closed. Call it on the loop's thread or before the
 * loop runs. Returns false if no file descriptor is available. */
bool async_notify_init(struct async_notify *notify, uv_loop_t *loop, void (*woken)(struct async_notify *notify));
/* Schedules a call of `woken` on the loop. Several sends may be coalesced into one call, which begins after all of
 * them. Any thread may call this function. */
void async_notify_send(struct async_notify *notify);
/* Closes the handle after waiting for sends in progress. Call it on the loop's thread, once no thread can start another
 * send. The loop then calls `closed`, which may be NULL. */
void async_notify_close(struct async_notify *notify, void (*closed)(struct async_notify *notify));
bool async_notify_is_closing(const struct async_notify *notify);

#endif
