/* Verifies, in revision order, all records that were in the database when it was opened. Each event must match its
 * hash, each hash must follow from the previous one, and the columns must match the event. The work is done one batch
 * of records at a time, so that new events are written in between.
 *
 * audit_gaps.c has compared the newest record's hash with the hash from the Raft log, so that hash authenticates all
 * earlier records. The first record after a gap is trusted provisionally. Later records must follow from that record,
 * which is itself verified when the gap is filled. */
#include <inttypes.h>
#include <sqlite3.h>

#include "node/audit/audit_internal.h"

#define SLICE_RECORDS 2048

void audit_verify_begin(struct audit_verify_progress *verify, const struct audit_gaps *tracker,
                        const struct chain_head *before)
{
    *verify = (struct audit_verify_progress){
        .next = tracker->oldest, .end = tracker->newest, .anchored = true, .head = *before};
}

bool audit_verify_is_over(const struct audit_verify_progress *verify)
{
    return verify->next > verify->end;
}

/* The columns after AUDIT_ROW are time_ms, type, actor, grant_id, subject and resource. */
static bool columns_agree(struct sqlite3_stmt *row, const struct audit_fields *fields)
{
    struct slice grant = slice_of(fields->grant, fields->has_grant ? sizeof fields->grant : 0);
    return sqlite3_column_int64(row, 4) == fields->time_ms && (uint32_t)sqlite3_column_int64(row, 5) == fields->type &&
           slice_equal(sqlite_column_slice(row, 6), fields->actor) && slice_equal(sqlite_column_slice(row, 7), grant) &&
           slice_equal(sqlite_column_slice(row, 8), fields->subject) &&
           slice_equal(sqlite_column_slice(row, 9), fields->resource);
}

static lapse_result verify_record(struct audit_verify_progress *verify, struct sqlite3_stmt *row,
                                  struct lapse_error *error)
{
    struct audit_record record;
    struct audit_fields fields;
    lapse_result result = audit_row_read(row, 0, &record, error);
    if (!lapse_is_ok(result))
        return result;
    if (!lapse_is_ok(audit_fields_read(record.event, &fields, NULL)) || fields.revision != record.revision ||
        !columns_agree(row, &fields))
        return lapse_fail(error, LAPSE_DATA_LOSS, "audit record %" PRIu64 " was modified", record.revision);
    chain_extend(&verify->head, record.epoch, record.event);
    if (verify->anchored && !chain_head_equal(&verify->head, &record.head))
        return lapse_fail(error, LAPSE_DATA_LOSS, "audit record %" PRIu64 " does not match its hash", record.revision);
    verify->head = record.head;
    verify->anchored = true;
    verify->next = record.revision + 1;
    return lapse_ok();
}

static lapse_result report_missing(const struct audit_verify_progress *verify, struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_DATA_LOSS, "audit record %" PRIu64 " is missing", verify->next);
}

/* Advances to `revision` across gaps. Returns false if a record outside a gap is missing. */
static bool skip_gaps(struct audit_verify_progress *verify, const struct audit_gaps *tracker, uint64_t revision)
{
    for (uint32_t i = 0; i < tracker->n_gaps && verify->next < revision; i++) {
        if (tracker->gaps[i].first <= verify->next && verify->next <= tracker->gaps[i].last) {
            /* A record in a gap may exist, because a gap is shortened only after its records were written. */
            verify->next = revision <= tracker->gaps[i].last ? revision : tracker->gaps[i].last + 1;
            verify->anchored = false;
        }
    }
    return verify->next == revision;
}

/* Verifies at most SLICE_RECORDS records, up to `end`. */
static lapse_result verify_slice(struct audit_verify_progress *verify, const struct audit_gaps *tracker,
                                 struct sqlite_file *file, uint64_t end, struct lapse_error *error)
{
    uint32_t n = 0;
    struct sqlite3_stmt *rows =
        sqlite_prepare(file,
                       "SELECT " AUDIT_ROW ", time_ms, type, actor, grant_id, subject, resource FROM records"
                       " WHERE revision BETWEEN ? AND ? ORDER BY revision LIMIT ?",
                       error);
    if (rows == NULL)
        return lapse_failed(error->code);
    sqlite_bind_number(rows, 1, verify->next);
    sqlite_bind_number(rows, 2, end);
    sqlite_bind_number(rows, 3, SLICE_RECORDS);
    lapse_result result = lapse_ok();
    for (; lapse_is_ok(result) && sqlite_step(file, rows); n++)
        result = skip_gaps(verify, tracker, sqlite_column_number(rows, 1)) ? verify_record(verify, rows, error)
                                                                           : report_missing(verify, error);
    if (lapse_is_ok(result) && n < SLICE_RECORDS && sqlite_was_last(file) && !skip_gaps(verify, tracker, end + 1))
        result = report_missing(verify, error);
    return sqlite_end(file, rows, result, error);
}

/* Checks that each index covers all records. This takes a second for a full segment, so it runs only where a reader
 * found damage. */
static lapse_result check_indexes(struct audit_db *db, uint64_t first, struct lapse_error *error)
{
    struct audit_segment *segment = NULL;
    lapse_result result = audit_db_segment(db, first, &segment, error);
    return lapse_is_ok(result) && segment != NULL ? audit_segment_check(segment, error) : result;
}

/* A closed segment is verified only once. Later verifications skip its records and trust the hash of its last
 * record. */
static lapse_result end_segment(struct audit_verify_progress *verify, struct audit_db *db,
                                struct audit_catalog_segment *segment, struct lapse_error *error)
{
    if (!segment->is_closed)
        return lapse_ok();
    lapse_result result = segment->first == verify->suspect ? check_indexes(db, segment->first, error) : lapse_ok();
    if (!lapse_is_ok(result))
        return result;
    if (!chain_head_equal(&verify->head, &segment->head))
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "audit record %" PRIu64 " does not match the hash in the segment catalog", verify->next - 1);
    segment->is_verified = true;
    return audit_catalog_put(&db->catalog, segment, error);
}

static lapse_result verify_segment(struct audit_verify_progress *verify, const struct audit_gaps *tracker,
                                   struct audit_db *db, struct audit_catalog_segment *known, struct lapse_error *error)
{
    struct audit_segment *segment = NULL;
    uint64_t last = audit_db_last(db, known->first);
    lapse_result result = audit_db_segment(db, known->first, &segment, error);
    if (lapse_is_ok(result) && segment != NULL)
        result = verify_slice(verify, tracker, &segment->file, last < verify->end ? last : verify->end, error);
    return lapse_is_ok(result) && verify->next == last + 1 ? end_segment(verify, db, known, error) : result;
}

static lapse_result verify_next(struct audit_verify_progress *verify, const struct audit_gaps *tracker,
                                struct audit_db *db, struct lapse_error *error)
{
    struct audit_catalog_segment known = {.first = 0};
    uint64_t first = audit_db_first(db, verify->next);
    lapse_result result = audit_catalog_next(&db->catalog, first, &known, error);
    if (!lapse_is_ok(result) && result.code != LAPSE_NOT_FOUND)
        return result;
    uint64_t end = audit_db_last(db, first) < verify->end ? audit_db_last(db, first) : verify->end;
    if (!lapse_is_ok(result) || known.first != first) /* The segment does not exist, so gaps must cover all of it. */
        return skip_gaps(verify, tracker, end + 1) ? lapse_ok() : report_missing(verify, error);
    if (!known.is_verified)
        return verify_segment(verify, tracker, db, &known, error);
    verify->head = known.head;
    verify->anchored = true;
    verify->next = audit_db_last(db, first) + 1;
    return lapse_ok();
}

lapse_result audit_verify_again(struct audit *audit, uint64_t revision, struct lapse_error *error)
{
    struct audit_writer *writer = &audit->writer;
    struct audit_catalog_segment segment;
    uint64_t first = audit_db_first(writer->db, revision);
    lapse_result result = audit_catalog_next(&writer->db->catalog, first, &segment, error);
    if (lapse_is_ok(result) && segment.first == first && segment.is_verified) {
        segment.is_verified = false;
        result = audit_catalog_put(&writer->db->catalog, &segment, error);
    }
    if (lapse_is_ok(result)) {
        audit_verify_begin(&writer->verify, &writer->tracker, &writer->db->catalog.before);
        writer->verify.suspect = first;
    }
    return result.code == LAPSE_NOT_FOUND ? lapse_ok() : result;
}

lapse_result audit_verify_step(struct audit *audit, struct lapse_error *error)
{
    struct audit_writer *writer = &audit->writer;
    uint64_t at = writer->verify.next; /* A step covers only one segment. */
    return audit_db_record_damage(writer->db, at, false,
                                  verify_next(&writer->verify, &writer->tracker, writer->db, error));
}
