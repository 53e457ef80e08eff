/* Encodes a WatchResponse that contains an event, in the same two steps as a node. */
#ifndef LAPSE_TESTS_UNIT_WATCH_EVENT_H
#define LAPSE_TESTS_UNIT_WATCH_EVENT_H

#include "proto/api/encode.h"
#include "proto/command/event.h"

static inline lapse_result encode_watch_event(uint64_t epoch, const struct event_message *event, struct buf *out)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    lapse_result result = event_encode(event, &bytes);
    if (lapse_is_ok(result))
        result = proto_encode_watch_event(epoch, buf_slice(&bytes), slice_of(NULL, 0), out);
    buf_free(&bytes);
    return result;
}

#endif
