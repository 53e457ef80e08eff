#include "proto/grant/use.h"

#include "proto/grant/grant.h"
#include "proto/limits.h"
#include "proto/model.h"

lapse_result use_batch_decode(struct slice bytes, struct use_batch *out, struct lapse_error *error)
{
    struct use_batch batch = {0};
    struct grant_use use;
    struct grant_id id;
    if (!use_batch_read(bytes, &batch) || batch.sequence == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "use_batch: a field is unknown, missing, out of order or too long; see lapse.v1.UseBatch");
    for (struct slice uses = batch.uses; grant_use_next(&uses, &use);) {
        if (!lapse_is_ok(grant_id_parse(use.grant_id, &id)) ||
            (use.count == 0 && use.counting != USE_COUNTING_FINISHED) || use.count > UINT32_MAX ||
            use.first_ms > use.last_ms || use.point.len + use.subject.len + use.resource.len > 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "uses: each entry must have a valid grant_id, a count between 1 and 2^32-1, a first_ms "
                              "that is not after its last_ms, and no other fields");
    }
    *out = batch;
    return lapse_ok();
}

enum use_gap use_find_gap(const struct use_reporter *point, int64_t activated_ms, int64_t ended_ms)
{
    /* A point notices the end of a grant within its lease, and then reports the remaining uses at once. */
    const int64_t final_ms = ended_ms == 0 ? INT64_MAX : ended_ms + point->lease_ms;
    if (point->is_placeholder)
        return activated_ms < point->registered_ms && point->registered_ms <= final_ms ? USE_GAP_RESTORED
                                                                                       : USE_GAP_NONE;
    /* A fenced instance receives no later grant, although it remains registered until its lease expires. */
    if (point->is_synchronizing || (point->fenced_ms != 0 && point->fenced_ms < activated_ms) ||
        (ended_ms != 0 && point->registered_ms > ended_ms) || (point->ended_ms != 0 && point->ended_ms < activated_ms))
        return USE_GAP_NONE;
    if (point->lost_ms >= activated_ms)
        return USE_GAP_DROPPED;
    if (point->ended_ms == 0 || point->is_complete || point->through_ms >= final_ms)
        return USE_GAP_NONE;
    /* A point that users can bypass never declares its reports complete. It has had the opportunity to send them if it
     * stopped in an orderly way, or long after the grant's end. */
    if (point->through_ms == 0 && (point->has_left || point->ended_ms - LIMIT_USE_PAUSE_MS_MAX > final_ms))
        return USE_GAP_NONE;
    return USE_GAP_POINT_LOST;
}
