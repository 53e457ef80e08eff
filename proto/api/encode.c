#include "proto/api/encode.h"

#include "base/check.h"

/* --- Watches ------------------------------------------------------------------------------------------------------ */

/* Events, progress reports, snapshots and resyncs are encoded once for both watches and enforcement points, so the two
 * messages must have the same field numbers. */
#define SAME_KIND(kind)                                                                                                \
    _Static_assert((int)API_FIELD_SUBSCRIBE_RESPONSE_##kind == (int)API_FIELD_WATCH_RESPONSE_##kind,                   \
                   "watches and subscriptions must use the same field numbers")
SAME_KIND(EPOCH);
SAME_KIND(EVENT);
SAME_KIND(PROGRESS);
SAME_KIND(RESYNC);
SAME_KIND(SNAPSHOT_GRANT);
SAME_KIND(SNAPSHOT_END);
SAME_KIND(HASH);

lapse_result proto_encode_watch_event(uint64_t epoch, struct slice event, struct slice hash, struct buf *out)
{
    return PROTO_ENCODE(out, watch_response, .epoch = epoch, .event = event, .hash = hash);
}

struct slice proto_event_in_watch(struct slice message)
{
    struct wire_reader reader = wire_reader(message);
    struct wire_field field;
    do {
        CHECK(wire_next(&reader, &field));
    } while (field.type != WIRE_BYTES); /* The event is the first length-delimited field; the hash follows it. */
    return field.bytes;
}

lapse_result proto_encode_watch_grant(uint64_t epoch, const struct grant *grant, struct buf *out)
{
    return PROTO_ENCODE(out, watch_response, .epoch = epoch, .snapshot_grant = grant);
}

lapse_result proto_encode_watch_created(const struct response_position *position, struct buf *out)
{
    const struct watch_mark mark = {position->revision, position->time_ms};
    return PROTO_ENCODE(out, watch_response, .epoch = position->epoch, .created = &mark);
}

lapse_result proto_encode_watch_progress(const struct response_position *position, struct buf *out)
{
    const struct watch_mark mark = {position->revision, position->time_ms};
    return PROTO_ENCODE(out, watch_response, .epoch = position->epoch, .progress = &mark, .hash = position->hash);
}

lapse_result proto_encode_watch_snapshot_end(const struct response_position *position, struct buf *out)
{
    const struct watch_mark mark = {position->revision, position->time_ms};
    return PROTO_ENCODE(out, watch_response, .epoch = position->epoch, .snapshot_end = &mark, .hash = position->hash);
}

lapse_result proto_encode_watch_resync(uint64_t epoch, const char *reason, struct buf *out)
{
    const struct watch_resync resync = {slice_str(reason)};
    return PROTO_ENCODE(out, watch_response, .epoch = epoch, .resync = &resync);
}

/* --- Lists of objects --------------------------------------------------------------------------------------------- */

#define IS_A_LIST(message, items)                                                                                      \
    _Static_assert((int)API_FIELD_##message##_EPOCH == (int)API_FIELD_LIST_POLICIES_RESPONSE_EPOCH &&                  \
                       (int)API_FIELD_##message##_REVISION == (int)API_FIELD_LIST_POLICIES_RESPONSE_REVISION &&        \
                       (int)API_FIELD_##message##_TIME_MS == (int)API_FIELD_LIST_POLICIES_RESPONSE_TIME_MS &&          \
                       (int)API_FIELD_##message##_##items == (int)API_FIELD_LIST_POLICIES_RESPONSE_POLICIES &&         \
                       (int)API_FIELD_##message##_NEXT_PAGE_TOKEN ==                                                   \
                           (int)API_FIELD_LIST_POLICIES_RESPONSE_NEXT_PAGE_TOKEN,                                      \
                   "all list responses must use the same field numbers")
IS_A_LIST(LIST_LOCKS_RESPONSE, LOCKS);
IS_A_LIST(LIST_ELIGIBILITIES_RESPONSE, ELIGIBILITIES);
IS_A_LIST(LIST_CAMPAIGNS_RESPONSE, CAMPAIGNS);
IS_A_LIST(LIST_ROLE_EXPIRIES_RESPONSE, ROLE_EXPIRIES);
IS_A_LIST(LIST_REVIEWS_RESPONSE, REVIEWS);
IS_A_LIST(LIST_HOLDS_RESPONSE, HOLDS);
IS_A_LIST(LIST_HELD_RESPONSE, PEOPLE);
IS_A_LIST(LIST_STANDING_SCANS_RESPONSE, SCANS);
IS_A_LIST(LIST_STANDING_FINDINGS_RESPONSE, FINDINGS);

lapse_result proto_encode_object(struct slice value, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    wire_put_bytes(&writer, API_FIELD_LIST_POLICIES_RESPONSE_POLICIES, value);
    return proto_written(&writer);
}
