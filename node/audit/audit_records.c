/* Reads records and checks each one against the hash of its predecessor. SQLite has no checksums, so no record may
 * leave the database without this check. Both threads use these functions, each with its own handle and tracker. */
#include <inttypes.h>

#include "node/audit/audit_internal.h"

lapse_result audit_fail_missing(struct audit_db *db, uint64_t revision, struct lapse_error *error)
{
    return audit_db_record_damage(db, revision,
                                  lapse_fail(error, LAPSE_DATA_LOSS, "audit record %" PRIu64 " is missing", revision));
}

uint64_t audit_next_stored(const struct audit_gaps *tracker, uint64_t revision)
{
    for (const struct audit_gap *gap = tracker->gaps; gap < tracker->gaps + tracker->n_gaps; gap++)
        if (gap->first <= revision && revision <= gap->last)
            revision = gap->last + 1;
    return revision;
}

bool audit_is_stored(const struct audit_gaps *tracker, uint64_t revision)
{
    return revision > 0 && revision >= tracker->oldest && revision <= tracker->newest &&
           !audit_gaps_overlap(tracker, revision, revision);
}

lapse_result audit_find_hash(struct audit_db *db, const struct audit_gaps *tracker, uint64_t revision,
                             struct chain_head *head, struct lapse_error *error)
{
    const struct audit_gap *gap = audit_gaps_find_end(tracker, revision);
    if (gap != NULL) {
        *head = gap->head;
        return lapse_ok();
    }
    lapse_result result = audit_db_closing_hash(db, revision, head, error);
    if (result.code == LAPSE_NOT_FOUND)
        result = audit_db_hash(db, revision, head, error);
    return result.code == LAPSE_NOT_FOUND ? audit_fail_missing(db, revision, error) : result;
}

lapse_result audit_check_closing_hash(struct audit_db *db, uint64_t revision, struct lapse_error *error)
{
    struct chain_head listed, stored;
    lapse_result result = audit_db_closing_hash(db, revision, &listed, error);
    if (!lapse_is_ok(result))
        return result.code == LAPSE_NOT_FOUND ? lapse_ok() : result;
    result = audit_db_hash(db, revision, &stored, error);
    if (result.code == LAPSE_NOT_FOUND || (lapse_is_ok(result) && !chain_head_equal(&listed, &stored)))
        result = lapse_fail(error, LAPSE_DATA_LOSS,
                            "audit record %" PRIu64 " does not match the hash in the segment catalog", revision);
    return audit_db_record_damage(db, revision, result);
}

lapse_result audit_check_link(struct audit_db *db, const struct chain_head *before, const struct audit_record *record,
                              struct lapse_error *error)
{
    if (audit_record_follows(record, before))
        return lapse_ok();
    /* `before` may be the catalog's copy of the hash, and that copy may be the damaged value. */
    lapse_result result = audit_check_closing_hash(db, record->revision - 1, error);
    if (!lapse_is_ok(result))
        return result;
    return audit_db_record_damage(
        db, record->revision,
        lapse_fail(error, LAPSE_DATA_LOSS, "audit record %" PRIu64 " does not match its hash", record->revision));
}

lapse_result audit_check_record(struct audit_db *db, const struct audit_gaps *tracker,
                                const struct audit_record *record, struct lapse_error *error)
{
    struct chain_head before;
    lapse_result result = audit_find_hash(db, tracker, record->revision - 1, &before, error);
    return lapse_is_ok(result) ? audit_check_link(db, &before, record, error) : result;
}

lapse_result audit_read_record(struct audit_db *db, const struct audit_gaps *tracker, uint64_t revision,
                               struct audit_record *record, struct lapse_error *error)
{
    struct audit_segment *segment = NULL;
    lapse_result result = audit_db_require_segment(db, revision, &segment, error);
    if (lapse_is_ok(result))
        result = audit_db_record_damage(db, revision, audit_segment_read(segment, revision, record, error));
    return lapse_is_ok(result) ? audit_check_record(db, tracker, record, error) : result;
}

lapse_result audit_read_time(struct audit_db *db, const struct audit_gaps *tracker, uint64_t revision, int64_t *time_ms,
                             struct lapse_error *error)
{
    struct audit_record record;
    struct audit_fields fields;
    lapse_result result = audit_read_record(db, tracker, revision, &record, error);
    if (!lapse_is_ok(result))
        return result;
    if (!lapse_is_ok(audit_fields_read(record.event, &fields, NULL)))
        return audit_fail_missing(db, revision, error);
    *time_ms = fields.time_ms;
    return result;
}
