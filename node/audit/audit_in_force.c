#include "node/audit/audit_in_force.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "store/store.h"

bool audit_in_force_add(struct audit_in_force *in_force, const struct audit_record *record, struct slice grant)
{
    struct audit_end end;
    audit_end_read(record->event, &end);
    if (end.deadline_ms <= in_force->at_ms || grant.len != sizeof in_force->candidates->grant)
        return true;
    ARRAY_GROW(in_force->candidates, in_force->n, in_force->capacity);
    struct audit_candidate *candidate = &in_force->candidates[in_force->n++];
    *candidate = (struct audit_candidate){.record = *record, .event = blob_new(record->event)};
    candidate->record.event = blob_slice(candidate->event);
    memcpy(candidate->grant, grant.data, grant.len);
    return in_force->n < AUDIT_IN_FORCE_MAX;
}

static lapse_result sift_segment(struct audit_in_force *in_force, struct audit_segment *segment, uint64_t begin,
                                 struct lapse_error *error)
{
    const char *grants = NULL;
    char sql[160];
    lapse_result result = audit_segment_grants(segment, &grants, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(sql, sizeof sql,
                   "SELECT 1 FROM %s WHERE grant_id = ?1 AND type BETWEEN %d AND %d AND revision < ?2 LIMIT 1", grants,
                   STORE_EVENT_EXPIRED, STORE_EVENT_TIMED_OUT);
    struct sqlite3_stmt *end = sqlite_prepare(&segment->file, sql, error);
    if (end == NULL)
        return lapse_failed(error->code);
    sqlite_bind_number(end, 2, begin);
    for (uint32_t i = 0; i < in_force->n; i++) {
        struct audit_candidate *candidate = &in_force->candidates[i];
        if (candidate->has_ended)
            continue;
        sqlite_bind_blob(end, 1, slice_of(candidate->grant, sizeof candidate->grant));
        candidate->has_ended = sqlite_step(end);
        result = sqlite_rewind(&segment->file, end, error);
        if (!lapse_is_ok(result))
            break;
    }
    return sqlite_end(&segment->file, end, result, error);
}

lapse_result audit_in_force_sift(struct audit_in_force *in_force, struct audit_db *db, uint64_t begin,
                                 struct lapse_error *error)
{
    uint64_t first = UINT64_MAX;
    for (uint32_t i = 0; i < in_force->n; i++)
        if (in_force->candidates[i].record.revision < first)
            first = in_force->candidates[i].record.revision;
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && first < begin) {
        struct audit_segment *segment = NULL;
        result = audit_db_require_segment(db, first, &segment, error);
        if (lapse_is_ok(result))
            result = sift_segment(in_force, segment, begin, error);
        first = audit_db_last(db, first) + 1;
    }
    return result;
}

void audit_in_force_clear(struct audit_in_force *in_force)
{
    while (in_force->n > 0)
        blob_unref(in_force->candidates[--in_force->n].event);
}

void audit_in_force_free(struct audit_in_force *in_force)
{
    audit_in_force_clear(in_force);
    free(in_force->candidates);
    in_force->candidates = NULL;
}
