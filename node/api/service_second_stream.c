/* Enforcement.OpenSecondStream: a second copy of an enforcement point's events, on the point's standby connection (rule
 * P11 in docs/design/leases.md).
 *
 *   first message --CORE_SECOND_STREAM_OPEN: the instance is activated--> same history, spare capacity --> progress
 *     |
 *     | events and progress marks --> the point
 *     | confirmations --> the core --> the leader
 *     '-- any error or limit --> the stream closes, and the point continues with its first stream
 *
 * The stream never sends a snapshot or a pong, and never writes to the log. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "net/http2/h2_budget.h"
#include "node/api/limits.h"
#include "node/api/services.h"
#include "node/edge/event_filter.h"
#include "node/edge/subscription.h"
#include "node/points/point_mail.h"
#include "proto/api/codec.h"
#include "proto/lapse/v1/enforcement.pb.h"

/* No periodic progress mark is needed, because the stream proves nothing about time. */
#define PROGRESS_MS (3600 * 1000)
#define KIB 1024u
#define MARK_BYTES 64u /* The approximate size of a progress mark. */
#define INSTANCE_ENDED "this enforcement point instance is fenced or no longer registered"

struct second_stream {
    struct subscription subscription;
    struct point_filter filter; /* From the committed registration. */
    /* The audit hash and the cluster that the point has named for the subscription's first cursor. */
    struct chain_head head;
    struct slice cluster;
    struct core_point *core; /* Set while the stream is served. */
    uint64_t enforced;       /* The confirmation that was last forwarded to the core. */
    bool owes_mark;          /* A barrier may wait for a revision whose event was filtered out. */
    struct h2_budget messages;
    struct h2_budget kibibytes; /* Limits the output. */
    size_t unbudgeted_bytes;    /* Output that is less than one token of `kibibytes`. */
};

static struct second_stream *stream_of(struct subscription *subscription)
{
    return CONTAINER_OF(subscription, struct second_stream, subscription);
}

/* --- Events ------------------------------------------------------------------------------------------------------- */

/* Returns whether a message of this size may be sent, and closes the stream otherwise. The point's link may also carry
 * its first stream, whose renewals must not wait behind the copies of a large batch. */
static bool charge_output(struct second_stream *stream, size_t bytes)
{
    struct subscription *subscription = &stream->subscription;
    for (stream->unbudgeted_bytes += bytes; stream->unbudgeted_bytes >= KIB; stream->unbudgeted_bytes -= KIB)
        if (!h2_budget_take(&stream->kibibytes, clock_boot_ms()))
            subscription_end(subscription, LAPSE_RESOURCE_EXHAUSTED,
                             "the events exceed the bandwidth of a second stream: continue with the first stream");
    return subscription->stage == SUBSCRIPTION_STREAMING;
}

static bool wants_event(struct subscription *subscription, const struct ring_event *event)
{
    struct second_stream *stream = stream_of(subscription);
    const enum point_interest interest = point_filter_classify(&stream->filter, event);
    /* The core's notification may arrive only after later events, which this instance must not receive. */
    if (interest == POINT_INSTANCE_ENDED)
        subscription_end(subscription, LAPSE_ABORTED, INSTANCE_ENDED);
    if (interest == POINT_NEEDS_EVENT || interest == POINT_NEEDS_MARK)
        stream->owes_mark = interest == POINT_NEEDS_MARK;
    return interest == POINT_NEEDS_EVENT && charge_output(stream, event->payload->len);
}

static void add_keys(struct subscription *subscription, struct event_keys *keys)
{
    point_filter_add_keys(&stream_of(subscription)->filter, keys);
}

static void on_pumped(struct subscription *subscription)
{
    struct second_stream *stream = stream_of(subscription);
    if (!stream->owes_mark || !subscription->writable || !charge_output(stream, MARK_BYTES))
        return;
    stream->owes_mark = false;
    subscription_mark(subscription, subscription->revision, proto_encode_watch_progress);
}

/* --- Opening ------------------------------------------------------------------------------------------------------ */

/* Checks that the point's cache belongs to its registration and to this node's history. A mismatch may be this node's
 * fault, so only the first stream can report lost history. */
static lapse_result check_position(const struct second_stream *stream, struct lapse_error *error)
{
    const struct subscription *subscription = &stream->subscription;
    const struct core_registration *registration = &subscription_state(subscription)->registration;
    struct chain_head head;
    if (slice_equal(stream->cluster, slice_str(registration->cluster)) &&
        subscription->revision >= registration->activation_revision &&
        ring_head(core_ring(subscription->edge->core), subscription->epoch, subscription->revision, &head) &&
        chain_head_equal(&head, &stream->head))
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "cannot start a second stream after revision %" PRIu64 ": this node's event buffer has no such "
                      "position of this instance. Retry from a later position",
                      subscription->revision);
}

static lapse_result check_capacity(struct edge_connection *connection, struct lapse_error *error)
{
    const struct config *config = connection->edge->config;
    if (!config->has_second_streams)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "cannot open a second stream: they are disabled at this node (limits.second-streams)");
    if (!connection->has_standby || connection->has_second_stream)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "cannot open a second stream: each one needs its own connection with a Cluster.Standby call");
    if (stream_counts_get(connection->edge->streams, STREAM_SECOND) >= config->standby_connections)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "cannot open a second stream: this node has reached limits.standby-connections (%u)",
                          config->standby_connections);
    return standby_check_availability(connection, error);
}

static void on_instance_ended(void *owner, enum lease_end reason)
{
    struct second_stream *stream = owner;
    subscription_end(&stream->subscription, LAPSE_ABORTED,
                     reason == LEASE_END_REPLACED ? "a newer second stream of the same instance has replaced this one"
                                                  : INSTANCE_ENDED);
}

static void on_opened(struct subscription *subscription)
{
    static const struct core_point_handler handler = {.on_ended = on_instance_ended};
    struct second_stream *stream = stream_of(subscription);
    struct edge_connection *connection = edge_connection_of(subscription->grpc);
    struct edge *edge = subscription->edge;
    struct lapse_error error;
    if (!lapse_is_ok(check_capacity(connection, &error)) || !lapse_is_ok(check_position(stream, &error))) {
        subscription_end(subscription, error.code, error.message);
        return;
    }
    stream->filter = point_filter_build(subscription->core_request);
    stream->core =
        core_point_open_second(core_leases(edge->core), &edge->mailbox, stream->filter.instance, &handler, stream);
    if (stream->core == NULL) {
        subscription_end(subscription, LAPSE_RESOURCE_EXHAUSTED, "this node is overloaded: retry later");
        return;
    }
    /* The standby connections limit the second streams, which must not use up the calls that first streams need. */
    admission_end(edge->admission, subscription->entry);
    subscription->entry = NULL;
    connection->has_second_stream = true;
    stream_counts_add(edge->streams, STREAM_SECOND, 1);
    subscription_mark(subscription, subscription->revision, proto_encode_watch_progress);
    subscription_stream(subscription);
}

static void on_tick(struct subscription *subscription, int64_t now_ms)
{
    struct lapse_error error;
    (void)now_ms;
    if (subscription->stage == SUBSCRIPTION_STREAMING &&
        !lapse_is_ok(standby_check_availability(edge_connection_of(subscription->grpc), &error)))
        subscription_end(subscription, error.code, error.message);
}

static void on_ended(struct subscription *subscription)
{
    struct second_stream *stream = stream_of(subscription);
    if (stream->core == NULL)
        return;
    core_point_close(stream->core);
    stream->core = NULL;
    edge_connection_of(subscription->grpc)->has_second_stream = false;
    stream_counts_add(subscription->edge->streams, STREAM_SECOND, -1);
}

static void free_stream(struct subscription *subscription)
{
    free(stream_of(subscription));
}

static const struct subscription_handler subscription_handler = {
    .opened = on_opened,
    .wants = wants_event,
    .add_keys = add_keys,
    .pumped = on_pumped,
    .tick = on_tick,
    .ended = on_ended,
    .free = free_stream,
    .shutdown_message = "this node is stopping: open the second stream at another node",
    .is_point = true,
    .refuses_snapshots = true,
};

static lapse_result parse_start(struct second_stream *stream, const lapse_v1_SecondStreamRequest *request,
                                struct lapse_error *error)
{
    struct subscription *subscription = &stream->subscription;
    struct random_id *instance = &subscription_state(subscription)->registration.instance;
    const lapse_v1_History *position = &request->position;
    if (request->instance.size != sizeof instance->bytes || position->hash.size != sizeof stream->head.hash)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the first message must have an instance of 16 bytes, and a position with a 32-byte hash");
    if (!slice_equal(slice_str(request->domains), local_domains_list(&subscription->edge->own)))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, LOCAL_DOMAINS_CHANGED);
    memcpy(instance->bytes, request->instance.bytes, sizeof instance->bytes);
    memcpy(stream->head.hash, position->hash.bytes, sizeof stream->head.hash);
    stream->cluster = core_call_keep(subscription->core_request, slice_str(position->cluster));
    subscription->epoch = position->epoch;
    subscription->revision = position->revision;
    subscription->progress_ms = PROGRESS_MS;
    subscription_open(subscription);
    return lapse_ok();
}

static lapse_result init_stream(struct second_stream *stream, struct grpc_call *grpc, struct lapse_error *error)
{
    const int64_t now_ms = clock_boot_ms();
    h2_budget_init(&stream->messages, LIMIT_POINT_MESSAGES_PER_SECOND, LIMIT_POINT_MESSAGES_PER_SECOND, now_ms);
    h2_budget_init(&stream->kibibytes, LIMIT_SECOND_STREAM_KIB, LIMIT_SECOND_STREAM_KIB, now_ms);
    return subscription_init(&stream->subscription, grpc, CORE_SECOND_STREAM_OPEN, &subscription_handler, error);
}

/* --- Confirmations ------------------------------------------------------------------------------------------------ */

static lapse_result forward_confirmation(struct second_stream *stream, uint64_t enforced, struct lapse_error *error)
{
    struct subscription *subscription = &stream->subscription;
    if (!h2_budget_take(&stream->messages, clock_boot_ms()))
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "rate limit exceeded: more than %u messages per second",
                          LIMIT_POINT_MESSAGES_PER_SECOND);
    if (enforced > subscription->sent_revision) {
        metric_add(METRIC_POINT_INVALID_ACKS, 1);
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "cannot confirm revision %" PRIu64
                          ": it was not sent on this stream, whose latest revision is %" PRIu64,
                          enforced, subscription->sent_revision);
    }
    if (enforced <= stream->enforced)
        return lapse_ok();
    stream->enforced = enforced;
    if (!core_point_notify(stream->core, &(struct core_point_notice){.type = POINT_CONFIRM, .enforced = enforced}))
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "this node is overloaded: retry later");
    subscription_scheduler_message_queued(&subscription->edge->scheduler);
    return lapse_ok();
}

/* --- The gRPC method ---------------------------------------------------------------------------------------------- */

static void on_message(struct grpc_call *grpc, struct slice bytes)
{
    const bool is_first = grpc_call_data(grpc) == NULL;
    struct second_stream *stream = is_first ? mem_calloc(1, sizeof *stream) : stream_of(grpc_call_data(grpc));
    lapse_v1_SecondStreamRequest request;
    struct lapse_error error;
    lapse_result result = lapse_ok();
    if (is_first)
        result = init_stream(stream, grpc, &error);
    else if (stream->subscription.stage == SUBSCRIPTION_ENDED)
        return;
    if (lapse_is_ok(result))
        result = proto_decode(lapse_v1_SecondStreamRequest_fields, bytes, &request, &error);
    if (lapse_is_ok(result))
        result =
            is_first ? parse_start(stream, &request, &error) : forward_confirmation(stream, request.enforced, &error);
    if (!lapse_is_ok(result))
        subscription_end(&stream->subscription, error.code, error.message);
}

static void on_half_close(struct grpc_call *grpc)
{
    struct subscription *subscription = grpc_call_data(grpc);
    if (subscription == NULL)
        grpc_call_finish(grpc, LAPSE_INVALID_ARGUMENT, "the first message must name the instance and its position");
    else
        subscription_end(subscription, LAPSE_OK, NULL);
}

static const struct grpc_method methods[] = {{.path = "/lapse.v1.Enforcement/OpenSecondStream",
                                              .client_streams = true,
                                              .on_message = on_message,
                                              .on_half_close = on_half_close,
                                              .on_writable = subscription_on_writable,
                                              .on_close = subscription_on_close}};

const struct edge_service service_second_stream = {methods, ARRAY_LEN(methods)};
