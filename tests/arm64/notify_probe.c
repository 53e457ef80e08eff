/* Writes a value before a wake-up that is coalesced with an earlier one, and reads the value in the callback.
 * ThreadSanitizer reports a race unless async_notify orders the two accesses. x86-64 would order them anyway. */
#include <pthread.h>
#include <sched.h>

#include "base/async_notify.h"
#include "base/check.h"

static struct async_notify notify;
static int value;
static atomic_bool has_sent; /* Its accesses are relaxed, so that they order no other access. */

static void *send_twice(void *arg)
{
    async_notify_send(&notify);
    value = 1;
    async_notify_send(&notify);
    atomic_store_explicit(&has_sent, true, memory_order_relaxed);
    return arg;
}

static void on_woken(struct async_notify *woken)
{
    CHECK(value == 1);
    async_notify_close(woken, NULL);
}

int main(void)
{
    pthread_t sender;
    CHECK(async_notify_init(&notify, uv_default_loop(), on_woken));
    CHECK(pthread_create(&sender, NULL, send_twice, NULL) == 0);
    while (!atomic_load_explicit(&has_sent, memory_order_relaxed))
        (void)sched_yield();
    CHECK(uv_run(uv_default_loop(), UV_RUN_DEFAULT) == 0 && pthread_join(sender, NULL) == 0);
    return 0;
}
