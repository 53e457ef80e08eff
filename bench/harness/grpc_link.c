/* A link's connection and its calls; see grpc_link.h. Frames: grpc_frames.c. */
#include <stdlib.h>

#include "base/check.h"
#include "bench/harness/grpc_call.h"
#include "net/grpc/limits.h"

#define REDIAL_MS 20
#define TICK_MS 20
/* A completed call's buffer is reused for the next call if it is at most this size. */
#define MESSAGE_KEPT (64u * 1024)

static void dial_target(struct grpc_link *link);

/* --- calls -------------------------------------------------------------------------------------------------------- */

struct bench_grpc_call *grpc_call_find(struct grpc_link *link, uint32_t id)
{
    struct bench_grpc_call *call;
    HASH_FIND(hh, link->sent, &id, sizeof id, call);
    return call;
}

static struct bench_grpc_call *call_new(struct grpc_link *link)
{
    struct bench_grpc_call *call = STAILQ_FIRST(&link->spare);
    if (call == NULL) {
        call = mem_calloc(1, sizeof *call);
        buf_init(&call->message, GRPC_MESSAGE_MAX);
        return call;
    }
    STAILQ_REMOVE_HEAD(&link->spare, entry);
    struct buf kept = call->message;
    buf_clear(&kept);
    *call = (struct bench_grpc_call){.message = kept};
    return call;
}

static void report_completion(struct grpc_link *link, struct bench_grpc_call *call, const struct lapse_error *why)
{
    if (call->answer == NULL)
        call->handler.on_end(call->arg, why);
    else if (why->code == LAPSE_OK)
        call->answer(call->arg, buf_slice(&call->message), NULL);
    else
        call->answer(call->arg, slice_of(NULL, 0), why);
    if (call->message.capacity > MESSAGE_KEPT)
        buf_free(&call->message);
    STAILQ_INSERT_HEAD(&link->spare, call, entry);
}

/* Reports the failure of the calls in `list`. Calls that the callbacks add to the list remain in it. */
static void fail_calls(struct grpc_link *link, struct grpc_call_list *list, const struct lapse_error *why)
{
    struct bench_grpc_call *call = STAILQ_FIRST(list), *next;
    STAILQ_INIT(list);
    for (; call != NULL; call = next) {
        next = STAILQ_NEXT(call, entry);
        report_completion(link, call, why);
    }
}

void grpc_call_end(struct grpc_link *link, struct bench_grpc_call *call, const struct lapse_error *why)
{
    HASH_DEL(link->sent, call);
    report_completion(link, call, why);
}

static bool may_send(const struct grpc_link *link, size_t bytes)
{
    return link->up && !link->dropping && HASH_COUNT(link->sent) < link->open_max &&
           link->window >= (int64_t)(bytes + GRPC_PREFIX);
}

static void send_call(struct grpc_link *link, struct bench_grpc_call *call, struct slice message)
{
    call->id = link->next_id;
    link->next_id += 2;
    link->window -= (int64_t)(message.len + GRPC_PREFIX);
    HASH_ADD(hh, link->sent, id, sizeof call->id, call);
    grpc_frames_request(link, call, message);
}

void grpc_calls_resume(struct grpc_link *link)
{
    struct bench_grpc_call *call;
    while ((call = STAILQ_FIRST(&link->waiting)) != NULL && may_send(link, call->message.len)) {
        STAILQ_REMOVE_HEAD(&link->waiting, entry);
        struct buf request = call->message;
        buf_init(&call->message, GRPC_MESSAGE_MAX);
        send_call(link, call, buf_slice(&request));
        buf_free(&request);
    }
}

static void on_later(uv_timer_t *timer)
{
    static const struct lapse_error down = {LAPSE_UNAVAILABLE, "not connected"};
    struct grpc_link *link = timer->data;
    fail_calls(link, &link->failed, &down);
}

static void on_tick(uv_timer_t *timer)
{
    static const struct lapse_error late = {LAPSE_DEADLINE_EXCEEDED, "timed out waiting for the response"};
    struct grpc_link *link = timer->data;
    int64_t now = bench_now_ns();
    bool more = !STAILQ_EMPTY(&link->waiting);
    struct bench_grpc_call *call, *next;
    HASH_ITER (hh, link->sent, call, next) {
        more |= call->deadline_ns != INT64_MAX;
        if (call->deadline_ns > now)
            continue;
        grpc_frames_reset(link, call->id);
        grpc_call_end(link, call, &late);
    }
    if (!more)
        CHECK(uv_timer_stop(timer) == 0);
}

static void start_call(struct grpc_link *link, struct bench_grpc_call *call, const char *path, struct slice message,
                       uint32_t timeout_ms)
{
    CHECK(message.len <= GRPC_REQUEST_MAX);
    call->path = path;
    call->timeout_ms = timeout_ms;
    call->deadline_ns = timeout_ms == 0 ? INT64_MAX : bench_now_ns() + (int64_t)timeout_ms * 1000000;
    if (link->up && link->next_id / 2 >= LIMIT_CALLS_PER_CONNECTION)
        grpc_link_drop(link, "the connection has used up its stream IDs");
    if (!link->up || link->dropping || link->closing) {
        STAILQ_INSERT_HEAD(&link->failed, call, entry);
        CHECK(uv_timer_start(&link->later, on_later, 0, 0) == 0);
        return;
    }
    if (timeout_ms != 0 && !uv_is_active((uv_handle_t *)&link->tick))
        CHECK(uv_timer_start(&link->tick, on_tick, TICK_MS, TICK_MS) == 0);
    if (STAILQ_EMPTY(&link->waiting) && may_send(link, message.len)) {
        send_call(link, call, message);
        return;
    }
    CHECK(lapse_is_ok(buf_append(&call->message, message.data, message.len)));
    STAILQ_INSERT_TAIL(&link->waiting, call, entry);
}

void grpc_link_call(struct grpc_link *link, const char *path, struct slice message, uint32_t timeout_ms,
                    grpc_response_callback answer, void *arg)
{
    struct bench_grpc_call *call = call_new(link);
    call->answer = answer;
    call->arg = arg;
    start_call(link, call, path, message, timeout_ms);
}

void grpc_link_stream(struct grpc_link *link, const char *path, struct slice message, bool open,
                      const struct grpc_stream_handler *handler, void *arg)
{
    struct bench_grpc_call *call = call_new(link);
    call->handler = *handler;
    call->arg = arg;
    call->open = open;
    start_call(link, call, path, message, 0);
}

/* --- Connecting and closing --------------------------------------------------------------------------------------- */

static void on_handle_closed(uv_handle_t *handle)
{
    struct grpc_link *link = handle->data;
    if (--link->handles > 0)
        return;
    for (struct bench_grpc_call *call; (call = STAILQ_FIRST(&link->spare)) != NULL; free(call)) {
        STAILQ_REMOVE_HEAD(&link->spare, entry);
        buf_free(&call->message);
    }
    if (link->closed != NULL)
        link->closed(link->closed_arg);
    free(link);
}

static void close_handles(struct grpc_link *link)
{
    on_later(&link->later);
    uv_close((uv_handle_t *)&link->redial, on_handle_closed);
    uv_close((uv_handle_t *)&link->tick, on_handle_closed);
    uv_close((uv_handle_t *)&link->later, on_handle_closed);
}

static void on_redial(uv_timer_t *timer)
{
    dial_target(timer->data);
}

static void on_socket_open(void *arg)
{
    struct grpc_link *link = arg;
    link->up = true;
    grpc_frames_begin(link);
    if (link->handler.on_up != NULL)
        link->handler.on_up(link->arg);
}

static void on_socket_data(void *arg, struct slice bytes)
{
    grpc_frames_take(arg, bytes);
}

static void on_socket_close(void *arg, const struct lapse_error *why)
{
    struct grpc_link *link = arg;
    struct lapse_error failure;
    if (link->why.code != LAPSE_OK)
        why = &link->why;
    enum lapse_code code = link->closing || why->code == LAPSE_UNAUTHENTICATED ? why->code : LAPSE_UNAVAILABLE;
    (void)lapse_fail(&failure, code, "%s: %.200s", link->target.text, why->message);
    link->up = link->dropping = false;
    link->socket = NULL;
    link->why.code = LAPSE_OK;
    grpc_frames_end(link);
    fail_calls(link, &link->waiting, &failure);
    while (link->sent != NULL)
        grpc_call_end(link, link->sent, &failure);
    if (link->closing) {
        close_handles(link);
        return;
    }
    CHECK(uv_timer_start(&link->redial, on_redial, REDIAL_MS, 0) == 0);
    if (link->handler.on_down != NULL)
        link->handler.on_down(link->arg, &failure);
}

static const struct socket_handler on_socket = {on_socket_open, on_socket_data, on_socket_close};

static void dial_target(struct grpc_link *link)
{
    link->socket = socket_dial(link->loop, &link->target, &on_socket, link);
}

struct grpc_link *grpc_link_new(struct bench_loop *loop, const struct socket_target *target,
                                const struct grpc_link_handler *handler, void *arg)
{
    struct grpc_link *link = mem_calloc(1, sizeof *link);
    link->loop = bench_loop_uv(loop);
    link->target = *target;
    link->handler = *handler;
    link->arg = arg;
    STAILQ_INIT(&link->waiting);
    STAILQ_INIT(&link->failed);
    STAILQ_INIT(&link->spare);
    link->handles = 3;
    CHECK(uv_timer_init(link->loop, &link->redial) == 0 && uv_timer_init(link->loop, &link->tick) == 0 &&
          uv_timer_init(link->loop, &link->later) == 0);
    link->redial.data = link->tick.data = link->later.data = link;
    dial_target(link);
    return link;
}

void grpc_link_drop(struct grpc_link *link, const char *why)
{
    if (link->socket == NULL || link->dropping)
        return;
    link->dropping = true;
    (void)lapse_fail(&link->why, LAPSE_UNAVAILABLE, "%s", why);
    socket_close(link->socket);
}

void grpc_link_count_waits(struct grpc_link *link, struct system_limited *limited)
{
    link->limited = limited;
}

void grpc_link_aim(struct grpc_link *link, const struct socket_target *target)
{
    link->target = *target;
}

void grpc_link_free(struct grpc_link *link, void (*closed)(void *arg), void *arg)
{
    CHECK(!link->closing);
    link->closing = true;
    link->closed = closed;
    link->closed_arg = arg;
    if (link->socket == NULL) {
        close_handles(link);
        return;
    }
    (void)lapse_fail(&link->why, LAPSE_CANCELLED, "closed");
    link->dropping = true;
    socket_close(link->socket);
}

/* --- from the scenario's thread ----------------------------------------------------------------------------------- */

struct opening {
    struct bench_loop *loop;
    const struct socket_target *target;
    struct grpc_link *link;
    struct bench_gate *gate;
    bool up;
    struct lapse_error why; /* The last failure. The loop's thread owns it until open_part runs. */
};

static void open_up(void *arg)
{
    struct opening *opening = arg;
    if (!opening->up)
        bench_gate_step(opening->gate);
    opening->up = true;
}

static void open_failed(void *arg, const struct lapse_error *why)
{
    struct opening *opening = arg;
    opening->why = *why;
}

static void open_begin(void *arg)
{
    static const struct grpc_link_handler handler = {open_up, open_failed};
    struct opening *opening = arg;
    opening->link = grpc_link_new(opening->loop, opening->target, &handler, opening);
}

/* Removes the handler, because the link outlives `opening`. */
static void open_part(void *arg)
{
    struct opening *opening = arg;
    opening->link->handler = (struct grpc_link_handler){0};
}

lapse_result grpc_link_open(struct bench_loop *loop, const struct socket_target *target, uint32_t timeout_ms,
                            struct grpc_link **link, struct lapse_error *error)
{
    struct opening opening = {
        .loop = loop, .target = target, .gate = bench_gate_new(), .why = {LAPSE_UNAVAILABLE, "connection timed out"}};
    bench_gate_expect(opening.gate, 1);
    bench_loop_call(loop, open_begin, &opening);
    bool up = bench_gate_wait(opening.gate, timeout_ms);
    bench_loop_call(loop, open_part, &opening);
    bench_gate_free(opening.gate);
    if (up) {
        *link = opening.link;
        return lapse_ok();
    }
    grpc_link_close(loop, opening.link);
    return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot connect to %s: %.200s", target->text, opening.why.message);
}

struct query {
    struct grpc_link *link;
    const char *path;
    struct slice message;
    uint32_t timeout_ms;
    struct buf *answer;
    struct bench_gate *gate;
    struct lapse_error error;
};

static void on_query_done(void *arg, struct slice message, const struct lapse_error *error)
{
    struct query *query = arg;
    if (error != NULL)
        query->error = *error;
    else if (query->answer != NULL && !lapse_is_ok(buf_append(query->answer, message.data, message.len)))
        (void)lapse_fail(&query->error, LAPSE_RESOURCE_EXHAUSTED, "%s: the response is too large", query->path);
    bench_gate_step(query->gate);
}

static void start_query(void *arg)
{
    struct query *query = arg;
    grpc_link_call(query->link, query->path, query->message, query->timeout_ms, on_query_done, query);
}

lapse_result grpc_link_call_sync(struct bench_loop *loop, struct grpc_link *link, const char *path,
                                 struct slice message, uint32_t timeout_ms, struct buf *answer,
                                 struct lapse_error *error)
{
    CHECK(timeout_ms > 0);
    struct query query = {link, path, message, timeout_ms, answer, bench_gate_new(), {0}};
    bench_gate_expect(query.gate, 1);
    bench_loop_call(loop, start_query, &query);
    /* Keep waiting, because the call uses `query` until it completes or reaches its own timeout. */
    while (!bench_gate_wait(query.gate, timeout_ms))
        uv_sleep(1);
    bench_gate_free(query.gate);
    return query.error.code == LAPSE_OK ? lapse_ok() : lapse_fail(error, query.error.code, "%s", query.error.message);
}

struct shutting {
    struct grpc_link *link;
    struct bench_gate *gate;
};

static void shut_done(void *arg)
{
    struct shutting *shutting = arg;
    bench_gate_step(shutting->gate);
}

static void shut_begin(void *arg)
{
    struct shutting *shutting = arg;
    grpc_link_free(shutting->link, shut_done, shutting);
}

void grpc_link_close(struct bench_loop *loop, struct grpc_link *link)
{
    struct shutting shutting = {link, NULL};
    if (link == NULL)
        return;
    shutting.gate = bench_gate_new();
    bench_gate_expect(shutting.gate, 1);
    bench_loop_call(loop, shut_begin, &shutting);
    while (!bench_gate_wait(shutting.gate, 1000))
        uv_sleep(1);
    bench_gate_free(shutting.gate);
}
