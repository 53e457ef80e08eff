/* An iteration has libuv's phases: timers, idle, prepare, poll, check, close callbacks
 * (https://docs.libuv.org/en/v1.x/design.html). Only the poll phase blocks. */
#include "tests/sim/system/runtime/loop.h"

#include <stdlib.h>

#include "base/async_notify.h"
#include "base/check.h"
#include "base/clock.h"
#include "tests/sim/system/runtime/scheduler.h"

/* The state of a uv_handle_t, whose own private fields differ between releases of libuv. */
struct handle {
    uv_handle_t *uv;
    void (*callback)(uv_handle_t *uv);
    bool is_active;
    TAILQ_ENTRY(handle) entry; /* In `timers`, `watchers` or `closing`. */
    /* The loop phase in which the handle was started. The handle does not run until a later phase. */
    uint64_t started_in;
    uint64_t due_ms, repeat_ms;
    struct loop_io wake_up;
};
TAILQ_HEAD(handle_queue, handle);

struct loop {
    struct handle_queue timers;   /* Active timers, ordered by `due_ms`. */
    struct handle_queue watchers; /* Active idle, prepare and check handles. */
    struct handle_queue closing;
    TAILQ_HEAD(, loop_io) ready;
    struct thread_queue poller;
    uint64_t phase; /* Counts the phases so far. */
    uint64_t now_ms, idle_ns;
    int n_ready, n_idle;
    int n_open;   /* Handles that are not closed yet. */
    int n_active; /* Active handles and open sockets. */
};

static struct loop *get_loop(const uv_loop_t *uv)
{
    return uv->internal_fields;
}

/* Returns NULL once uv_close has been called. */
static struct handle *get_handle(const void *uv)
{
    return ((const uv_handle_t *)uv)->u.reserved[0];
}

/* --- Handles ------------------------------------------------------------------------------------------------------ */

static int init_handle(uv_loop_t *loop, void *any, uv_handle_type type)
{
    struct handle *handle = mem_calloc(1, sizeof *handle);
    handle->uv = any;
    handle->uv->loop = loop;
    handle->uv->type = type;
    handle->uv->u.reserved[0] = handle;
    get_loop(loop)->n_open++;
    return 0;
}

static int stop_handle(void *uv)
{
    struct handle *handle = get_handle(uv);
    if (handle == NULL || !handle->is_active)
        return 0;
    struct loop *loop = get_loop(handle->uv->loop);
    if (handle->uv->type == UV_TIMER)
        TAILQ_REMOVE(&loop->timers, handle, entry);
    else if (handle->uv->type != UV_ASYNC)
        TAILQ_REMOVE(&loop->watchers, handle, entry);
    handle->is_active = false;
    loop->n_idle -= handle->uv->type == UV_IDLE;
    loop->n_active--;
    return 0;
}

static int start_handle(void *uv, void (*callback)(uv_handle_t *uv))
{
    struct handle *handle = get_handle(uv), *later;
    if (handle == NULL)
        return UV_EINVAL;
    if (handle->is_active)
        return 0;
    struct loop *loop = get_loop(handle->uv->loop);
    handle->callback = callback;
    handle->is_active = true;
    handle->started_in = loop->phase;
    loop->n_idle += handle->uv->type == UV_IDLE;
    loop->n_active++;
    if (handle->uv->type == UV_TIMER) {
        for (later = TAILQ_FIRST(&loop->timers); later != NULL && later->due_ms <= handle->due_ms;)
            later = TAILQ_NEXT(later, entry);
        if (later != NULL)
            TAILQ_INSERT_BEFORE(later, handle, entry);
        else
            TAILQ_INSERT_TAIL(&loop->timers, handle, entry);
    } else if (handle->uv->type != UV_ASYNC) {
        TAILQ_INSERT_HEAD(&loop->watchers, handle, entry);
    }
    return 0;
}

int uv_is_active(const uv_handle_t *uv)
{
    return get_handle(uv) != NULL && get_handle(uv)->is_active;
}

int uv_is_closing(const uv_handle_t *uv)
{
    return get_handle(uv) == NULL;
}

void uv_close(uv_handle_t *uv, uv_close_cb closed)
{
    struct handle *handle = get_handle(uv);
    struct loop *loop = get_loop(uv->loop);
    CHECK(handle != NULL);
    (void)stop_handle(uv);
    if (handle->wake_up.is_queued) {
        TAILQ_REMOVE(&loop->ready, &handle->wake_up, entry);
        loop->n_ready--;
    }
    uv->u.reserved[0] = NULL;
    handle->callback = closed;
    TAILQ_INSERT_TAIL(&loop->closing, handle, entry);
}

#define DEFINE_WATCHER(name, type)                                                                                     \
    int uv_##name##_init(uv_loop_t *loop, uv_##name##_t *uv)                                                           \
    {                                                                                                                  \
        return init_handle(loop, uv, type);                                                                            \
    }                                                                                                                  \
    int uv_##name##_start(uv_##name##_t *uv, uv_##name##_cb callback)                                                  \
    {                                                                                                                  \
        return start_handle(uv, (uv_close_cb)callback);                                                                \
    }                                                                                                                  \
    int uv_##name##_stop(uv_##name##_t *uv)                                                                            \
    {                                                                                                                  \
        return stop_handle(uv);                                                                                        \
    }

DEFINE_WATCHER(idle, UV_IDLE)
DEFINE_WATCHER(prepare, UV_PREPARE)
DEFINE_WATCHER(check, UV_CHECK)

int uv_timer_init(uv_loop_t *loop, uv_timer_t *uv)
{
    return init_handle(loop, uv, UV_TIMER);
}

int uv_timer_start(uv_timer_t *uv, uv_timer_cb callback, uint64_t timeout_ms, uint64_t repeat_ms)
{
    struct handle *handle = get_handle(uv);
    if (handle == NULL)
        return UV_EINVAL;
    (void)stop_handle(uv);
    handle->due_ms = uv_now(uv->loop) + (timeout_ms < UINT32_MAX ? timeout_ms : UINT32_MAX);
    handle->repeat_ms = repeat_ms;
    return start_handle(uv, (uv_close_cb)callback);
}

int uv_timer_stop(uv_timer_t *uv)
{
    return stop_handle(uv);
}

uint64_t uv_timer_get_due_in(const uv_timer_t *uv)
{
    const uint64_t due_ms = get_handle(uv)->due_ms, now_ms = uv_now(uv->loop);
    return due_ms > now_ms ? due_ms - now_ms : 0;
}

/* --- Wake-ups from other threads and from the network ------------------------------------------------------------- */

void loop_post(uv_loop_t *uv, struct loop_io *io)
{
    struct loop *loop = get_loop(uv);
    if (io->is_queued)
        return;
    io->is_queued = true;
    TAILQ_INSERT_TAIL(&loop->ready, io, entry);
    loop->n_ready++;
    thread_wake_one(&loop->poller);
}

void loop_count_socket(uv_loop_t *uv, int change)
{
    get_loop(uv)->n_active += change;
}

static void run_async(struct loop_io *io)
{
    struct handle *handle = CONTAINER_OF(io, struct handle, wake_up);
    handle->callback(handle->uv);
}

int uv_async_init(uv_loop_t *loop, uv_async_t *uv, uv_async_cb callback)
{
    (void)init_handle(loop, uv, UV_ASYNC);
    get_handle(uv)->wake_up.run = run_async;
    return start_handle(uv, (uv_close_cb)callback);
}

int uv_async_send(uv_async_t *uv)
{
    if (get_handle(uv) != NULL)
        loop_post(uv->loop, &get_handle(uv)->wake_up);
    return 0;
}

/* This replaces base/async_notify.c. Its poll handle serves as an async handle. */
static void on_notified(uv_async_t *uv)
{
    struct async_notify *notify = CONTAINER_OF(uv, struct async_notify, poll);
    notify->woken(notify);
}

static void on_notify_closed(uv_handle_t *uv)
{
    struct async_notify *notify = CONTAINER_OF(uv, struct async_notify, poll);
    if (notify->closed != NULL)
        notify->closed(notify);
}

bool async_notify_init(struct async_notify *notify, uv_loop_t *loop, void (*woken)(struct async_notify *notify))
{
    notify->woken = woken;
    return uv_async_init(loop, (uv_async_t *)&notify->poll, on_notified) == 0;
}

void async_notify_send(struct async_notify *notify)
{
    (void)uv_async_send((uv_async_t *)&notify->poll);
}

void async_notify_close(struct async_notify *notify, void (*closed)(struct async_notify *notify))
{
    notify->closed = closed;
    uv_close((uv_handle_t *)&notify->poll, on_notify_closed);
}

bool async_notify_is_closing(const struct async_notify *notify)
{
    return uv_is_closing((const uv_handle_t *)&notify->poll) != 0;
}

/* --- The loop ----------------------------------------------------------------------------------------------------- */

int uv_loop_init(uv_loop_t *uv)
{
    struct loop *loop = mem_calloc(1, sizeof *loop);
    TAILQ_INIT(&loop->timers);
    TAILQ_INIT(&loop->watchers);
    TAILQ_INIT(&loop->closing);
    TAILQ_INIT(&loop->ready);
    uv->internal_fields = loop;
    uv_update_time(uv);
    return 0;
}

int uv_loop_close(uv_loop_t *uv)
{
    if (get_loop(uv)->n_open > 0 || get_loop(uv)->n_active > 0)
        return UV_EBUSY;
    free(get_loop(uv));
    return 0;
}

int uv_loop_configure(uv_loop_t *uv, uv_loop_option option, ...)
{
    return option == UV_METRICS_IDLE_TIME ? 0 : UV_ENOSYS;
}

uint64_t uv_metrics_idle_time(uv_loop_t *uv)
{
    return get_loop(uv)->idle_ns;
}

uint64_t uv_hrtime(void)
{
    return (uint64_t)clock_boot_us() * 1000;
}

uint64_t uv_now(const uv_loop_t *uv)
{
    return get_loop(uv)->now_ms;
}

void uv_update_time(uv_loop_t *uv)
{
    get_loop(uv)->now_ms = (uint64_t)clock_boot_ms();
}

static void run_timers(struct loop *loop)
{
    struct handle *timer;
    loop->phase++;
    while ((timer = TAILQ_FIRST(&loop->timers)) != NULL && timer->due_ms <= loop->now_ms &&
           timer->started_in != loop->phase) {
        (void)stop_handle(timer->uv);
        if (timer->repeat_ms > 0) {
            timer->due_ms = loop->now_ms + timer->repeat_ms;
            (void)start_handle(timer->uv, timer->callback);
        }
        timer->callback(timer->uv);
    }
}

/* Runs the active watchers of one type. A callback may stop any watcher, so the search restarts after each callback. */
static void run_watchers(struct loop *loop, uv_handle_type type)
{
    loop->phase++;
    for (struct handle *handle = TAILQ_FIRST(&loop->watchers); handle != NULL;) {
        if (handle->uv->type != type || handle->started_in == loop->phase) {
            handle = TAILQ_NEXT(handle, entry);
            continue;
        }
        handle->started_in = loop->phase;
        handle->callback(handle->uv);
        handle = TAILQ_FIRST(&loop->watchers);
    }
}

/* Waits for I/O or the next timer, and runs the I/O callbacks. Even a poll that does not wait takes some virtual time,
 * because a busy loop would otherwise stop the clock. */
static void poll_for_io(uv_loop_t *uv, bool may_wait)
{
    struct loop *loop = get_loop(uv);
    const struct handle *timer = TAILQ_FIRST(&loop->timers);
    const uint64_t began_ns = uv_hrtime();
    int64_t deadline_us = FOREVER;
    if (!may_wait || loop->n_ready > 0 || loop->n_idle > 0 || loop->n_active == 0 || !TAILQ_EMPTY(&loop->closing))
        deadline_us = 0;
    else if (timer != NULL)
        deadline_us = host_true_time_us(process_current()->host, (int64_t)timer->due_ms * MILLISECOND);
    (void)thread_wait(&loop->poller, deadline_us > sim_now_us() ? deadline_us : sim_now_us() + sim_between(1, 20));
    loop->idle_ns += uv_hrtime() - began_ns;
    uv_update_time(uv);
    struct loop_io *io;
    for (int left = loop->n_ready; left > 0 && (io = TAILQ_FIRST(&loop->ready)) != NULL; left--) {
        TAILQ_REMOVE(&loop->ready, io, entry);
        loop->n_ready--;
        io->is_queued = false;
        io->run(io);
    }
}

static void run_close_callbacks(struct loop *loop)
{
    struct handle_queue closing = TAILQ_HEAD_INITIALIZER(closing);
    TAILQ_CONCAT(&closing, &loop->closing, entry);
    for (struct handle *handle = TAILQ_FIRST(&closing), *next; handle != NULL; handle = next) {
        next = TAILQ_NEXT(handle, entry);
        loop->n_open--;
        if (handle->callback != NULL)
            handle->callback(handle->uv);
        free(handle);
    }
}

static bool is_alive(const struct loop *loop)
{
    return loop->n_active > 0 || !TAILQ_EMPTY(&loop->closing);
}

int uv_run(uv_loop_t *uv, uv_run_mode mode)
{
    struct loop *loop = get_loop(uv);
    while (is_alive(loop)) {
        uv_update_time(uv);
        run_timers(loop);
        const bool may_wait = mode == UV_RUN_DEFAULT || (mode == UV_RUN_ONCE && loop->n_idle == 0);
        run_watchers(loop, UV_IDLE);
        run_watchers(loop, UV_PREPARE);
        poll_for_io(uv, may_wait);
        run_watchers(loop, UV_CHECK);
        run_close_callbacks(loop);
        if (mode == UV_RUN_ONCE)
            run_timers(loop);
        if (mode != UV_RUN_DEFAULT)
            break;
    }
    return is_alive(loop);
}

int uv_thread_create(uv_thread_t *id, uv_thread_cb run, void *arg)
{
    *id = (uv_thread_t)thread_spawn(run, arg);
    return 0;
}

int uv_thread_join(uv_thread_t *id)
{
    thread_join((struct thread *)*id);
    return 0;
}
