/* Opens and closes the guard's second stream, applies its messages, and confirms on it. See guard_second_stream.h. */
#include "base/check.h"
#include "client/lib/guard/stream/guard_loop.h"

#define SECOND_STREAM_PATH "/lapse.v1.Enforcement/OpenSecondStream"
/* Bounds of the backoff. A stream that has lasted longer than the maximum resets it. */
#define BACKOFF_US_MIN (500 * 1000ll)
#define BACKOFF_US_MAX (64 * 1000000ll)
/* A pong that takes longer than the lease divided by this number indicates a congested link. */
#define CONGESTION_LEASE_DIVISOR 6

/* --- Closing ------------------------------------------------------------------------------------------------------ */

static bool is_running(const struct guard_second_stream *second)
{
    return second->state == GUARD_SECOND_OPENING || second->state == GUARD_SECOND_OPEN;
}

static void cancel_stream(struct guard_second_stream *second, bool has_failed)
{
    if (!is_running(second))
        return;
    second->state = GUARD_SECOND_CANCELLED;
    second->has_failed = has_failed;
    grpc_request_cancel(second->request);
}

void guard_second_stream_cancel(struct lapse_guard *guard)
{
    cancel_stream(&guard->loop->second, false);
}

/* A lost connection does not increase the backoff, because the link has its own backoff for the next one. */
static void on_end(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    struct lapse_guard *guard = grpc_request_owner(request);
    struct guard_second_stream *second = &guard->loop->second;
    const int64_t now_us = guard_now_us(guard);
    const bool has_failed = second->state == GUARD_SECOND_CANCELLED ? second->has_failed : code != LAPSE_UNAVAILABLE;
    (void)message, (void)sent;
    if (now_us - second->opened_us > BACKOFF_US_MAX)
        second->backoff_us = 0;
    if (has_failed)
        second->backoff_us = min_i64(2 * max_i64(second->backoff_us, BACKOFF_US_MIN), BACKOFF_US_MAX);
    const int64_t delay_us = has_failed ? second->backoff_us : BACKOFF_US_MIN;
    second->not_before_us = now_us + link_jitter_ms((uint32_t)(delay_us / 1000)) * 1000ll;
    second->state = GUARD_SECOND_CLOSED;
}

void guard_second_stream_expect(struct lapse_guard *guard, uint64_t revision)
{
    struct guard_second_stream *second = &guard->loop->second;
    if (second->expected > second->delivered)
        return;
    second->expected = revision;
    second->expected_us = guard->loop->stream.last_contact_us;
}

void guard_second_stream_on_pong(struct lapse_guard *guard, bool is_offered, int64_t trip_us)
{
    guard->loop->second.is_offered = is_offered;
    if (!is_offered || trip_us > guard_lease_us(guard) / CONGESTION_LEASE_DIVISOR)
        cancel_stream(&guard->loop->second, is_offered);
}

/* --- Messages ----------------------------------------------------------------------------------------------------- */

/* Returns false, and leaves the cache unchanged, unless the message is a valid event or progress notice. */
static bool handle_message(struct lapse_guard *guard, const struct guard_message *message)
{
    if (!message->has_event && !message->has_progress)
        return false;
    const uint64_t revision = message->has_event ? message->event.revision : message->progress.revision;
    const enum guard_order order = guard_state_order(&guard->writer->state, guard->loop->second.delivered,
                                                     message->epoch, revision, message->has_event);
    if (order == GUARD_ORDER_INVALID ||
        (order == GUARD_ORDER_NEW && message->has_event && !guard_can_apply(guard, &message->event)))
        return false;
    guard->loop->second.delivered = revision;
    if (order == GUARD_ORDER_NEW) {
        guard_advance(guard, message, revision);
        guard->writer->changed_view = true;
    }
    return true;
}

static void on_message(struct grpc_request *request, struct slice bytes)
{
    struct lapse_guard *guard = grpc_request_owner(request);
    struct guard_second_stream *second = &guard->loop->second;
    struct guard_message message;
    if (guard->loop->closing || !is_running(second))
        return;
    if (!link_connection_is_usable(second->connection)) { /* For example, its node was removed from the cluster. */
        cancel_stream(second, false);
    } else if (!lapse_is_ok(codec_decode(&schema_guard_message, bytes, &message, NULL))) {
        cancel_stream(second, true);
    } else {
        second->state = GUARD_SECOND_OPEN;
        if (!handle_message(guard, &message))
            cancel_stream(second, true);
        codec_release(&schema_guard_message, &message);
        guard_wake(guard);
    }
}

static void encode_request(const struct guard_second_request *request, struct buf *bytes)
{
    buf_init(bytes, LIMIT_MESSAGE_IN);
    CHECK(lapse_is_ok(codec_encode(&schema_guard_second_request, request, bytes)));
}

static void send_confirmation(struct lapse_guard *guard)
{
    struct guard_second_stream *second = &guard->loop->second;
    const struct guard_second_request request = {.enforced = min_u64(guard->writer->state.enforced, second->delivered)};
    struct buf bytes;
    if (request.enforced <= second->confirmed)
        return;
    second->confirmed = request.enforced;
    encode_request(&request, &bytes);
    if (!grpc_request_send(second->request, buf_slice(&bytes)))
        cancel_stream(second, true);
    buf_free(&bytes);
}

/* --- Opening ------------------------------------------------------------------------------------------------------ */

/* The hash lets the node verify that it has the cache's history. */
static bool may_open(const struct lapse_guard *guard, int64_t now_us)
{
    const struct guard_state *state = &guard->writer->state;
    return guard->loop->second.is_offered && now_us >= guard->loop->second.not_before_us &&
           guard->loop->stream.state == GUARD_STREAM_ESTABLISHED && guard_stream_is_usable(&guard->loop->stream) &&
           guard_state_phase(state, now_us) == GUARD_DECIDING && !state->resyncing && state->known.has_hash &&
           state->known.revision == state->revision && link_has_standby(guard->client->link);
}

static void open_stream(struct lapse_guard *guard, int64_t now_us)
{
    static const struct grpc_request_handler handler = {on_message, on_end, NULL};
    struct guard_second_stream *second = &guard->loop->second;
    const struct guard_known *known = &guard->writer->state.known;
    const struct guard_second_request request = {.instance = {guard->loop->instance, sizeof guard->loop->instance},
                                                 .position = {.epoch = known->epoch,
                                                              .revision = known->revision,
                                                              .hash = {known->hash, sizeof known->hash},
                                                              .cluster = link_bound_cluster(guard->client->link)},
                                                 .domains = guard->writer->domains->text};
    struct buf bytes;
    encode_request(&request, &bytes);
    if (lapse_is_ok(link_standby_stream(guard->client->link, SECOND_STREAM_PATH, buf_slice(&bytes), &handler, guard,
                                        &second->request, &second->connection))) {
        second->state = GUARD_SECOND_OPENING;
        second->opened_us = now_us;
        second->delivered = known->revision;
        second->confirmed = second->expected = 0;
    }
    buf_free(&bytes);
}

/* Returns whether the first stream has moved to the second stream's connection, and has caught up there. */
static bool is_redundant(const struct lapse_guard *guard)
{
    const struct guard_stream *first = &guard->loop->stream;
    return first->state == GUARD_STREAM_ESTABLISHED && first->attempt.connection == guard->loop->second.connection &&
           first->delivered >= guard->loop->second.delivered;
}

static bool is_lagging(const struct lapse_guard *guard, int64_t now_us)
{
    const struct guard_second_stream *second = &guard->loop->second;
    return second->expected > second->delivered && now_us - second->expected_us > guard_lease_us(guard);
}

void guard_second_stream_update(struct lapse_guard *guard, int64_t now_us)
{
    struct guard_second_stream *second = &guard->loop->second;
    if (second->state == GUARD_SECOND_CLOSED && may_open(guard, now_us))
        open_stream(guard, now_us);
    else if (is_running(second) && (is_redundant(guard) || is_lagging(guard, now_us)))
        cancel_stream(second, !is_redundant(guard));
    else if (second->state == GUARD_SECOND_OPEN)
        send_confirmation(guard);
}
