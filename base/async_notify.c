#include "base/async_notify.h"

#include <errno.h>
#include <sched.h>
#include <stdint.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/check.h"

static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct async_notify *notify = CONTAINER_OF(poll, struct async_notify, poll);
    uint64_t count;
    (void)events;
    CHECK(status == 0);
    ssize_t n = read(notify->fd, &count, sizeof count);
    CHECK(n == (ssize_t)sizeof count || errno == EAGAIN);
    /* Clear the flag before calling `woken`, so that any later send causes another wake-up. The exchange also makes
     * the data of every earlier send visible, which a store would not do on arm64. */
    (void)atomic_exchange(&notify->pending, 0);
    notify->woken(notify);
}

bool async_notify_init(struct async_notify *notify, uv_loop_t *loop, void (*woken)(struct async_notify *notify))
{
    notify->fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (notify->fd < 0)
        return false;
    notify->woken = woken;
    notify->closed = NULL;
    atomic_init(&notify->pending, 0);
    atomic_init(&notify->senders, 0);
    CHECK(uv_poll_init(loop, &notify->poll, notify->fd) == 0);
    CHECK(uv_poll_start(&notify->poll, UV_READABLE, on_readable) == 0);
    return true;
}

/* This function must not access `notify` after it decrements `senders`, because the loop may then close the handle. */
void async_notify_send(struct async_notify *notify)
{
    static const uint64_t one = 1;
    atomic_fetch_add(&notify->senders, 1);
    if (atomic_exchange(&notify->pending, 1) == 0)
        CHECK(write(notify->fd, &one, sizeof one) == (ssize_t)sizeof one);
    atomic_fetch_sub(&notify->senders, 1);
}

static void on_closed(uv_handle_t *handle)
{
    struct async_notify *notify = CONTAINER_OF((uv_poll_t *)handle, struct async_notify, poll);
    if (notify->closed != NULL)
        notify->closed(notify);
}

void async_notify_close(struct async_notify *notify, void (*closed)(struct async_notify *notify))
{
    atomic_store(&notify->pending, 1); /* Later senders see a pending wake-up and do not write to the eventfd. */
    while (atomic_load(&notify->senders) > 0)
        (void)sched_yield();
    notify->closed = closed;
    uv_close((uv_handle_t *)&notify->poll, on_closed);
    CHECK(close(notify->fd) == 0);
}

bool async_notify_is_closing(const struct async_notify *notify)
{
    return uv_is_closing((const uv_handle_t *)&notify->poll) != 0;
}
