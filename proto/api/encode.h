/* Encodes the server's responses directly from plain data in one pass, without a nanopb struct.
 *
 * The output is identical to that of the nanopb codec; tests/unit/proto/api/test_convert.c compares them. All functions
 * append to `out`. Their only error is RESOURCE_EXHAUSTED if the buffer is full; `out` then holds a fragment that the
 * caller must discard. */
#ifndef LAPSE_PROTO_API_ENCODE_H
#define LAPSE_PROTO_API_ENCODE_H

#include "proto/responses.h"
#include "proto/command/event.h"

/* The position in the cluster's history that a response reflects. */
struct response_position {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    struct slice hash; /* The audit chain's hash at that position, for watchers; omitted if empty. */
};
/* Initializers for the first fields of a response. Lists of roles, points and receipts have no time, and use
 * PROTO_POSITION. */
#define PROTO_POSITION(point) .epoch = (point).epoch, .revision = (point).revision
#define PROTO_POINT(point) PROTO_POSITION(point), .time_ms = (point).time_ms

static inline lapse_result proto_written(const struct wire_writer *writer)
{
    return writer->failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

/* Encodes a response of proto/api/responses.ini, as in PROTO_ENCODE(out, get_response, PROTO_POINT(point), .grant =
 * &grant). Write a response with a list in field order: the fields before the list, then each item, then the remaining
 * fields. */
#define PROTO_ENCODE(out, message, ...)                                                                                \
    ({                                                                                                                 \
        struct wire_writer writer = wire_writer(out);                                                                  \
        message##_write(&writer, &(const struct message){__VA_ARGS__});                                                \
        proto_written(&writer);                                                                                        \
    })
/* Encodes one item of a list, as in PROTO_ENCODE_ITEM(out, grant, API_FIELD_LIST_RESPONSE_GRANTS, &grant). */
#define PROTO_ENCODE_ITEM(out, item, ...)                                                                              \
    ({                                                                                                                 \
        struct wire_writer writer = wire_writer(out);                                                                  \
        item##_put(&writer, __VA_ARGS__);                                                                              \
        proto_written(&writer);                                                                                        \
    })

/* The following functions encode the kinds of lapse.v1.WatchResponse. The functions with a `position` argument encode
 * its revision and time. */
/* `event` is a lapse.v1.Event as the store encoded it (proto/command/event.h), and `hash` is the audit chain's hash
 * after that event. */
lapse_result proto_encode_watch_event(uint64_t epoch, struct slice event, struct slice hash,
                                      struct buf *out) LAPSE_MUST_USE;
/* Returns the encoded event within a message from proto_encode_watch_event(). */
struct slice proto_event_in_watch(struct slice message);
lapse_result proto_encode_watch_grant(uint64_t epoch, const struct grant *grant, struct buf *out) LAPSE_MUST_USE;
lapse_result proto_encode_watch_created(const struct response_position *position, struct buf *out) LAPSE_MUST_USE;
lapse_result proto_encode_watch_progress(const struct response_position *position, struct buf *out) LAPSE_MUST_USE;
lapse_result proto_encode_watch_snapshot_end(const struct response_position *position, struct buf *out) LAPSE_MUST_USE;
lapse_result proto_encode_watch_resync(uint64_t epoch, const char *reason, struct buf *out) LAPSE_MUST_USE;

/* Appends an encoded object as an item of a list such as ListPoliciesResponse or ListLocksResponse. These lists differ
 * only in the type of their items, so list_policies_response encodes the remaining fields of every such response. */
lapse_result proto_encode_object(struct slice value, struct buf *out) LAPSE_MUST_USE;

#endif
