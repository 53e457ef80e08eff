/* Grants.Watch streams the events in a scope (guarantee G7). It is a subscription with a filter.
 *
 *   message --> scope, cursor --> CORE_WATCH_OPEN --> created --> events | snapshot, events | resync, snapshot, events
 */
#include <stdlib.h>

#include "base/check.h"
#include "node/api/service_parse.h"
#include "node/api/services.h"
#include "node/edge/event_filter.h"
#include "node/edge/subscription.h"
#include "proto/command/filter.h"

#define PROGRESS_MS_DEFAULT 5000
#define PROGRESS_MS_MIN 100
#define PROGRESS_MS_MAX 60000

struct watch {
    struct subscription subscription;
    bool wants_snapshot;
};

static struct watch *watch_of(struct subscription *subscription)
{
    return CONTAINER_OF(subscription, struct watch, subscription);
}

/* --- Event filter ------------------------------------------------------------------------------------------------- */

static bool wants_event(struct subscription *subscription, const struct ring_event *event)
{
    return watch_filter_selects(subscription->core_request, event);
}

static void add_keys(struct subscription *subscription, struct event_keys *keys)
{
    watch_filter_add_keys(subscription->core_request, keys);
}

/* --- Opening ------------------------------------------------------------------------------------------------------ */

static void on_opened(struct subscription *subscription)
{
    const struct watch *watch = watch_of(subscription);
    uint64_t newest = subscription->core_request->revision;
    bool resumes = subscription->epoch != 0 || subscription->revision != 0;
    const char *resync = subscription_resume(subscription);
    if (!resumes) {
        subscription->revision = newest;
        resync = NULL;
    }
    subscription_mark(subscription, resync == NULL ? subscription->revision : newest, proto_encode_watch_created);
    if (resync != NULL || (!resumes && watch->wants_snapshot))
        subscription_snapshot(subscription, resync);
    else
        subscription_stream(subscription);
}

static void on_ended(struct subscription *subscription)
{
    stream_counts_add(subscription->edge->streams, STREAM_WATCH, -1);
}

static void free_watch(struct subscription *subscription)
{
    free(watch_of(subscription));
}

static const struct subscription_handler watch_handler = {
    .opened = on_opened,
    .wants = wants_event,
    .add_keys = add_keys,
    .ended = on_ended,
    .free = free_watch,
    .locks = true,
    .shutdown_message =
        "this node is stopping: resume the watch at another node, after the last revision that you received",
    .resyncs = METRIC_RESYNCS,
};

/* Returns true if the filter has only members that watch_filter_selects() can compare with an event. */
static bool is_watchable(struct store_filter filter)
{
    filter.subject = filter.resource = filter.requester = filter.person = filter.responsible = (struct slice){0};
    filter.parent = (struct grant_id){{0}};
    filter.states = 0;
    return filter_is_empty(&filter);
}

/* Parses a watch's scope. Unlike a list's filter, the scope selects every grant whose resource overlaps it, because a
 * grant on a subtree also allows access to a narrower scope. */
static lapse_result parse_watch_scope(struct core_call *call, const lapse_v1_Filter *scope, struct lapse_error *error)
{
    struct core_subscription *state = &call->state.subscription;
    lapse_result result = parse_filter(call, scope, &state->filter, error);
    if (lapse_is_ok(result) && !is_watchable(state->filter))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid scope: a watch can filter by subject, resource, requester, person, responsible, "
                          "parent and states, but not by approver, ticket, policy, binding, label or task");
    state->scope = state->filter.resource;
    state->filter.resource = slice_of(NULL, 0);
    return result;
}

static lapse_result parse_terms(struct watch *watch, const lapse_v1_WatchRequest *message, struct lapse_error *error)
{
    const lapse_v1_Filter *scope = &message->scope;
    uint32_t progress = message->progress_ms == 0 ? PROGRESS_MS_DEFAULT : message->progress_ms;
    if (progress < PROGRESS_MS_MIN || progress > PROGRESS_MS_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "progress_ms %u is out of range: it must be between %d and %d",
                          progress, PROGRESS_MS_MIN, PROGRESS_MS_MAX);
    subscription_state(&watch->subscription)->is_watch = true;
    watch->subscription.progress_ms = progress;
    watch->subscription.epoch = message->epoch;
    watch->subscription.revision = message->revision;
    watch->wants_snapshot = message->snapshot;
    return message->has_scope ? parse_watch_scope(watch->subscription.core_request, scope, error) : lapse_ok();
}

static lapse_result parse_watch(struct watch *watch, struct slice bytes, struct lapse_error *error)
{
    lapse_v1_WatchRequest *message = mem_calloc(1, sizeof *message);
    lapse_result result = proto_decode_zeroed(lapse_v1_WatchRequest_fields, bytes, message, error);
    if (lapse_is_ok(result))
        result = parse_terms(watch, message, error);
    free(message);
    return result;
}

static void on_message(struct grpc_call *grpc, struct slice bytes)
{
    struct lapse_error error;
    struct watch *watch = mem_calloc(1, sizeof *watch);
    stream_counts_add(edge_connection_of(grpc)->edge->streams, STREAM_WATCH, 1);
    lapse_result result = subscription_init(&watch->subscription, grpc, CORE_WATCH_OPEN, &watch_handler, &error);
    if (lapse_is_ok(result))
        result = parse_watch(watch, bytes, &error);
    if (lapse_is_ok(result))
        subscription_open(&watch->subscription);
    else
        subscription_end(&watch->subscription, error.code, error.message);
}

static const struct grpc_method methods[] = {{.path = "/lapse.v1.Grants/Watch",
                                              .server_streams = true,
                                              .on_message = on_message,
                                              .on_writable = subscription_on_writable,
                                              .on_close = subscription_on_close}};

const struct edge_service service_watch = {methods, ARRAY_LEN(methods)};
