/* What the TLS streams of one loop share: buffers, and the turns.
 *
 * A turn is one iteration of the loop. Streams with something to do are marked; marked streams are served twice a turn:
 *
 *   timers  pending  idle  PREPARE  poll  CHECK  closing
 *     \________writes______^          \___^
 *
 * so that all writes of the callbacks before leave together and none waits for the poll to time out. While anything is
 * marked an idle handle is active: it makes the poll return at once, which covers writes from the remaining places
 * (closing callbacks, later prepare and check handles, and outside of the loop).
 *
 * Input causes work for the streams' owners, and a few KiB may hold a thousand messages. So bytes say little about how
 * long they occupy the loop, which may be the one that sends a leader's heartbeats. Reading is therefore bounded in
 * time, for all streams together. When a turn's time is used up, streams with input left are queued. At each CHECK the
 * time starts again, and the queue is served first. There each principal gets one turn, however many connections it
 * has. A connection that ends uses up the rest of the turn: it may end a hundred calls, and all connections of a
 * process end at once. The cluster's own streams are urgent and exempt from this.
 *
 * Handshakes cost more than messages, and a crowd of them must not cost those who are in their leases. So a turn takes a
 * few handshake steps, and fewer while streams wait in that queue. */
#include "net/tls/limits.h"
#include "net/tls/tls_internal.h"

#include <pthread.h>
#include <stdlib.h>

/* How often somebody who waits to be accepted gets another look. */
#define LOOK_AGAIN_MS 5
/* While streams wait to be read, a long turn earns one more handshake step in this time. */
#define BUSY_STEP_MS 4

static pthread_mutex_t registry_lock = PTHREAD_MUTEX_INITIALIZER;
/* A program may have a loop for each of thousands of clients. */
static struct tls_loop *registry[251];

static struct tls_loop **registry_row(const uv_loop_t *uv)
{
    return &registry[(uintptr_t)uv % ARRAY_LEN(registry)];
}

static void on_idle(uv_idle_t *idle)
{
    (void)idle; /* being active is its work */
}

static void serve_marked(struct tls_loop *loop)
{
    struct tls_stream_list marked = TAILQ_HEAD_INITIALIZER(marked);
    /* Those marked meanwhile have their turn next time: nobody can keep us here. */
    TAILQ_CONCAT(&marked, &loop->dirty, dirty_entry);
    while (!TAILQ_EMPTY(&marked)) {
        struct tls_stream *stream = TAILQ_FIRST(&marked);
        TAILQ_REMOVE(&marked, stream, dirty_entry);
        stream->dirty = false;
        tls_stream_service(stream);
    }
    if (TAILQ_EMPTY(&loop->dirty) && fair_queue_is_empty(&loop->queue))
        CHECK(uv_idle_stop(&loop->idle) == 0);
}

static void on_look_again(uv_timer_t *timer)
{
    (void)timer; /* it has woken the loop */
}

static void on_prepare(uv_prepare_t *prepare)
{
    serve_marked(prepare->data);
}

static void on_check(uv_check_t *check)
{
    struct tls_loop *loop = check->data;
    loop->turn++;
    struct tls_listener *listener = TAILQ_FIRST(&loop->listeners), *next = NULL;
    for (loop->accepts = LIMIT_ACCEPTS; listener != NULL && loop->accepts > 0; listener = next) {
        next = TAILQ_NEXT(listener, waiting);
        if (tls_listener_go_on(listener))
            tls_loop_wait_no_more(listener);
    }
    if (TAILQ_EMPTY(&loop->listeners))
        CHECK(uv_timer_stop(&loop->look_again) == 0);
    loop->read_ns = 0;
    while (!fair_queue_is_empty(&loop->queue) && loop->read_ns < LIMIT_TURN_NS)
        tls_stream_take_turn(CONTAINER_OF(fair_queue_take(&loop->queue), struct tls_stream, queue_entry));
    uint64_t earned = 1 + (uv_now(loop->loop) - loop->turn_at) / BUSY_STEP_MS;
    bool is_busy = !fair_queue_is_empty(&loop->queue) && earned < LIMIT_HANDSHAKE_STEPS;
    loop->handshake_steps = is_busy ? (unsigned)earned : LIMIT_HANDSHAKE_STEPS;
    loop->turn_at = uv_now(loop->loop);
    serve_marked(loop);
}

static struct tls_loop *loop_new(uv_loop_t *uv)
{
    struct tls_loop *loop = mem_calloc(1, sizeof *loop);
    loop->loop = uv;
    loop->handles = 4;
    loop->handshake_steps = LIMIT_HANDSHAKE_STEPS;
    loop->accepts = LIMIT_ACCEPTS;
    TAILQ_INIT(&loop->listeners);
    TAILQ_INIT(&loop->dirty);
    fair_queue_init(&loop->queue);
    /* A record carries at most 22 bytes more than its text; a handshake flight is bounded by our own chain. */
    buf_init(&loop->output, 2 * TLS_WRITE_BYTES + LIMIT_TLS_FILE);
    CHECK(uv_prepare_init(uv, &loop->prepare) == 0 && uv_check_init(uv, &loop->check) == 0);
    CHECK(uv_idle_init(uv, &loop->idle) == 0);
    CHECK(uv_timer_init(uv, &loop->look_again) == 0);
    loop->prepare.data = loop->check.data = loop->idle.data = loop->look_again.data = loop;
    CHECK(uv_prepare_start(&loop->prepare, on_prepare) == 0 && uv_check_start(&loop->check, on_check) == 0);
    uv_unref((uv_handle_t *)&loop->prepare);
    uv_unref((uv_handle_t *)&loop->check);
    return loop;
}

struct tls_loop *tls_loop_get(uv_loop_t *uv)
{
    CHECK(pthread_mutex_lock(&registry_lock) == 0);
    struct tls_loop *loop = *registry_row(uv);
    while (loop != NULL && loop->loop != uv)
        loop = loop->next;
    if (loop == NULL) {
        loop = loop_new(uv);
        loop->next = *registry_row(uv);
        *registry_row(uv) = loop;
    }
    loop->users++;
    CHECK(pthread_mutex_unlock(&registry_lock) == 0);
    return loop;
}

static void on_closed(uv_handle_t *handle)
{
    struct tls_loop *loop = handle->data;
    if (--loop->handles > 0)
        return;
    buf_free(&loop->output);
    free(loop);
}

void tls_loop_put(struct tls_loop *loop)
{
    CHECK(pthread_mutex_lock(&registry_lock) == 0);
    bool last = --loop->users == 0;
    if (last) {
        struct tls_loop **at = registry_row(loop->loop);
        while (*at != loop)
            at = &(*at)->next;
        *at = loop->next;
    }
    CHECK(pthread_mutex_unlock(&registry_lock) == 0);
    if (!last)
        return;
    CHECK(TAILQ_EMPTY(&loop->dirty) && fair_queue_is_empty(&loop->queue));
    uv_close((uv_handle_t *)&loop->prepare, on_closed);
    uv_close((uv_handle_t *)&loop->check, on_closed);
    uv_close((uv_handle_t *)&loop->idle, on_closed);
    uv_close((uv_handle_t *)&loop->look_again, on_closed);
}

void tls_loop_mark(struct tls_stream *stream)
{
    struct tls_loop *loop = stream->loop;
    if (stream->dirty)
        return;
    stream->dirty = true;
    TAILQ_INSERT_TAIL(&loop->dirty, stream, dirty_entry);
    CHECK(uv_idle_start(&loop->idle, on_idle) == 0);
}

void tls_loop_queue(struct tls_stream *stream)
{
    struct tls_loop *loop = stream->loop;
    if (stream->queue_entry.is_queued)
        return;
    fair_queue_put(&loop->queue, stream->turns_as, &stream->queue_entry);
    CHECK(uv_idle_start(&loop->idle, on_idle) == 0);
}

void tls_loop_wait(struct tls_listener *listener)
{
    struct tls_loop *loop = listener->loop;
    CHECK(!listener->waits);
    listener->waits = true;
    TAILQ_INSERT_TAIL(&loop->listeners, listener, waiting);
    /* It repeats: one that is due before the loop polls ends no wait. */
    CHECK(uv_timer_start(&loop->look_again, on_look_again, LOOK_AGAIN_MS, LOOK_AGAIN_MS) == 0);
}

void tls_loop_wait_no_more(struct tls_listener *listener)
{
    if (listener->waits)
        TAILQ_REMOVE(&listener->loop->listeners, listener, waiting);
    listener->waits = false;
}

bool tls_loop_has_time(const struct tls_stream *stream)
{
    return stream->settings.urgent || stream->loop->read_ns < LIMIT_TURN_NS;
}

void tls_loop_take_rest(struct tls_stream *stream)
{
    if (tls_loop_has_time(stream) && !stream->settings.urgent)
        stream->loop->read_ns = LIMIT_TURN_NS;
}
