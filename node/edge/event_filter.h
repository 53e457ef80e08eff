/* Decides which events concern a subscriber, and derives the keys under which the index finds it (event_index.h).
 *
 * Each of the three filters below has a function that adds its keys. If a filter selects an event, the keys of the
 * filter must match the keys of that event, or an idle subscriber would skip it (guarantees G5 and G7). A match without
 * a selection only costs time. Change a filter and its keys together.
 *
 * The filters have no state, so the events that a subscriber skips do not affect the later ones. */
#ifndef LAPSE_NODE_EDGE_EVENT_FILTER_H
#define LAPSE_NODE_EDGE_EVENT_FILTER_H

#include "node/calls/call.h"
#include "node/edge/event_index.h"
#include "node/shared/ring.h"

/* Adds the event's keys for all three filters. */
void event_add_keys(const struct ring_event *event, struct event_keys *keys);

/* The fields of an enforcement point's registration that select its events. The strings are borrowed. */
struct point_filter {
    struct random_id instance;
    struct slice id, principal, scope, locations;
};
/* Returns the filter for either stream of a point. It borrows the strings of `call`, the call of the subscription. */
struct point_filter point_filter_build(const struct core_call *call);

enum point_interest {
    POINT_IGNORES_EVENT,
    /* The leader may wait until the point acknowledges the event's revision, so the point needs a progress mark or a
     * later event. */
    POINT_NEEDS_MARK,
    POINT_NEEDS_EVENT,
    POINT_INSTANCE_ENDED /* The event reports the end of the point's own instance. It is not sent. */
};
enum point_interest point_filter_classify(const struct point_filter *filter, const struct ring_event *event);
void point_filter_add_keys(const struct point_filter *filter, struct event_keys *keys);

/* Returns whether a watch receives the event. `call` holds the watch's filter and its caller's roles. */
bool watch_filter_selects(const struct core_call *call, const struct ring_event *event);
void watch_filter_add_keys(const struct core_call *call, struct event_keys *keys);

/* Returns whether the event may change the roles of a subscription's caller. */
bool role_filter_selects(const struct core_call *call, const struct ring_event *event);
void role_filter_add_keys(const struct core_call *call, struct event_keys *keys);

#endif
