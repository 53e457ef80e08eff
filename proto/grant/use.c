#include "proto/grant/use.h"

#include "proto/grant/grant.h"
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
        if (!lapse_is_ok(grant_id_parse(use.grant_id, &id)) || use.count == 0 || use.count > UINT32_MAX ||
            use.first_ms > use.last_ms || use.point.len + use.subject.len + use.resource.len > 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "uses: each entry must have a valid grant_id, a count between 1 and 2^32-1, a first_ms "
                              "that is not after its last_ms, and no other fields");
    }
    *out = batch;
    return lapse_ok();
}
