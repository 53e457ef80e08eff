/* Finds damage before a reader needs the records (docs/design/audit.md#damage-and-repair). A verification walks through
 * a range of revisions, one slice per step, so that new events are written in between. Each record must follow from the
 * hash of its predecessor, and the columns, the indexes and the summary must match the events. Two verifications exist:
 *
 * - writer.verify runs at full speed after the database was opened, and for a suspect segment. Until it is complete,
 *   queries wait and the node reports no inventory. It starts the repair of the damage that it finds.
 * - writer.scrub cycles through all records at a bounded rate. It only reports suspects, as readers do.
 *
 * audit_gaps.c has compared the newest record's hash with the hash from the Raft log, so that hash authenticates all
 * earlier records. The records before a gap are trusted provisionally, until the gap is filled. */
#include "base/clock.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/random.h"
#include "node/audit/audit_internal.h"
#include "node/audit/db/audit_summary.h"

/* Of the closed segments, a start reads only those among the newest START_SEGMENTS that were never verified. */
#define START_SEGMENTS 4u
/* Number of segments for which one step checks that the file exists. */
#define FILES_PER_STEP 256u
/* The scrub reads no records for this number of steps before each pass, so that a small log costs little. */
#define PAUSE_STEPS 10u
#define RETRY_US (1000ll * 1000)
/* A failure is logged only if none has occurred for this time. */
#define LOG_AGAIN_US (60ll * 1000 * 1000)

/* --- Slices ------------------------------------------------------------------------------------------------------- */

static void begin_range(struct audit_verify_progress *verify, enum audit_verify_depth depth, uint64_t first,
                        uint64_t last)
{
    *verify = (struct audit_verify_progress){.depth = depth, .next = first, .end = last};
}

bool audit_verify_is_over(const struct audit_verify_progress *verify)
{
    return verify->next > verify->end;
}

static uint64_t next_retained(const struct audit_gaps *tracker, uint64_t revision)
{
    return audit_next_stored(tracker, max_u64(revision, tracker->oldest));
}

/* Returns the last revision of the run at verify->next. A run is a range without gaps in one segment. */
static uint64_t find_run_end(const struct audit_writer *writer, const struct audit_verify_progress *verify)
{
    uint64_t last = min_u64(verify->end, audit_db_last(writer->db, verify->next));
    for (uint32_t i = 0; i < writer->tracker.n_gaps; i++)
        if (writer->tracker.gaps[i].first > verify->next)
            last = min_u64(last, writer->tracker.gaps[i].first - 1);
    return last;
}

/* Verifies the records from verify->next to `last`. `before` is the hash of their predecessor. */
static lapse_result verify_records(struct audit_db *db, struct audit_verify_progress *verify, struct sqlite_file *file,
                                   struct chain_head before, uint64_t last, struct lapse_error *error)
{
    struct sqlite3_stmt *rows =
        sqlite_prepare(file, "SELECT " AUDIT_ROW " FROM records WHERE revision >= ? ORDER BY revision", error);
    if (rows == NULL)
        return lapse_failed(error->code);
    sqlite_bind_number(rows, 1, verify->next);
    lapse_result result = lapse_ok();
    for (; verify->next <= last; verify->next++) {
        struct audit_record record;
        struct audit_fields fields;
        result = sqlite_step(rows) ? audit_row_read(rows, &record, &fields, error)
                                   : audit_fail_missing(db, verify->next, error);
        if (lapse_is_ok(result))
            result = record.revision == verify->next ? audit_check_link(db, &before, &record, error)
                                                     : audit_fail_missing(db, verify->next, error);
        if (!lapse_is_ok(result))
            break;
        before = record.head;
        audit_index_sums_add(&verify->sums, &fields);
    }
    return sqlite_end(file, rows, result, error);
}

/* Verifies one slice, and the indexes if the slice completes its run. */
static lapse_result verify_file(struct audit_writer *writer, struct audit_verify_progress *verify,
                                struct audit_segment *segment, struct chain_head before, struct lapse_error *error)
{
    const uint64_t run_end = find_run_end(writer, verify);
    const uint64_t last = min_u64(run_end, verify->next + LIMIT_AUDIT_SCRUB_RECORDS - 1);
    if (verify->next != verify->sums.last + 1 || verify->next == segment->first)
        verify->sums = (struct audit_index_sums){.first = verify->next};
    lapse_result result = verify_records(writer->db, verify, &segment->file, before, last, error);
    if (lapse_is_ok(result) && last == run_end)
        result = audit_segment_check_indexes(segment, &verify->sums, error);
    if (lapse_is_ok(result) && last == run_end && verify->depth == AUDIT_VERIFY_PAGES)
        result = sqlite_check_integrity(&segment->file, NULL, error);
    /* The comparison with the predecessor may have found that the previous segment is the damaged one. */
    return writer->db->damage.revision != 0 ? result : audit_db_record_damage(writer->db, last, result);
}

/* Compares the catalog with a closed segment whose records are intact. */
static lapse_result end_segment(struct audit_db *db, struct audit_catalog_segment *known, struct audit_segment *segment,
                                struct lapse_error *error)
{
    struct audit_summary summary = {.first = 0};
    struct lapse_error ignored;
    lapse_result result = audit_check_closing_hash(db, audit_db_last(db, known->first), error);
    if (lapse_is_ok(result))
        result = audit_db_record_damage(db, known->first, audit_summary_read(segment, &summary, error));
    if (lapse_is_ok(result))
        result = audit_summary_check(&db->catalog, &summary, error);
    audit_summary_free(&summary);
    audit_db_release(db, known->first);
    if (lapse_is_ok(result) && !known->is_verified) {
        known->is_verified = true;
        (void)audit_catalog_put(&db->catalog, known, &ignored).code; /* Queries must work on a full disk. */
    }
    return result;
}

/* Uses a connection of its own, because the pages that the writer's connection has cached would hide damage. */
static lapse_result verify_slice(struct audit_writer *writer, struct audit_verify_progress *verify,
                                 struct audit_catalog_segment *known, struct lapse_error *error)
{
    struct audit_db *db = writer->db;
    struct audit_segment segment;
    struct chain_head before;
    char path[AUDIT_DB_PATH_SIZE];
    audit_db_path(db, known->first, path);
    const enum sqlite_use use = known->is_closed ? SQLITE_FILE_FIXED : SQLITE_FILE_READ;
    lapse_result result = audit_find_hash(db, &writer->tracker, verify->next - 1, &before, error);
    if (lapse_is_ok(result))
        result = audit_db_record_damage(db, verify->next,
                                        audit_segment_open(path, known->first, use, NULL, &segment, error));
    if (!lapse_is_ok(result))
        return result;
    result = verify_file(writer, verify, &segment, before, error);
    if (lapse_is_ok(result) && known->is_closed && verify->next > audit_db_last(db, known->first))
        result = end_segment(db, known, &segment, error);
    audit_segment_close(&segment);
    return result;
}

static bool should_read(const struct audit_db *db, const struct audit_verify_progress *verify,
                        const struct audit_catalog_segment *known)
{
    if (verify->depth != AUDIT_VERIFY_RECENT)
        return verify->depth != AUDIT_VERIFY_FILES;
    return !known->is_closed ||
           (!known->is_verified && verify->end - known->first < START_SEGMENTS * db->catalog.segment_records);
}

/* Checks that the next files exist, until it has verified one slice. */
static lapse_result verify_next(struct audit_writer *writer, struct audit_verify_progress *verify,
                                struct lapse_error *error)
{
    for (uint32_t i = 0; i < FILES_PER_STEP; i++) {
        struct audit_catalog_segment known;
        verify->next = next_retained(&writer->tracker, verify->next);
        if (audit_verify_is_over(verify))
            break;
        lapse_result result = audit_db_check_file(writer->db, verify->next, &known, error);
        if (!lapse_is_ok(result))
            return result;
        if (should_read(writer->db, verify, &known))
            return verify_slice(writer, verify, &known, error);
        verify->next = audit_db_last(writer->db, known.first) + 1;
    }
    return lapse_ok();
}

/* Leaves `verify` unchanged on failure, so that the step is repeated. */
static lapse_result advance(struct audit_writer *writer, struct audit_verify_progress *verify,
                            struct lapse_error *error)
{
    struct audit_verify_progress next = *verify;
    writer->db->damage = (struct audit_damage){0};
    lapse_result result = verify_next(writer, &next, error);
    if (lapse_is_ok(result))
        *verify = next;
    return result;
}

/* --- Scrub -------------------------------------------------------------------------------------------------------- */

static void report_suspect(struct audit *audit, lapse_result result, uint64_t revision)
{
    const uint64_t damaged = audit->writer.db->damage.revision;
    if (result.code == LAPSE_DATA_LOSS)
        atomic_store(&audit->suspect, damaged != 0 ? damaged : revision);
}

/* A step that fails for another reason than damage, such as a lack of descriptors, is repeated at its next turn. */
static void scrub_next(struct audit *audit)
{
    struct audit_writer *writer = &audit->writer;
    struct audit_scrub *scrub = &writer->scrub;
    struct lapse_error error;
    if (audit_verify_is_over(&scrub->files))
        begin_range(&scrub->files, AUDIT_VERIFY_FILES, 1, writer->tracker.newest);
    lapse_result result = advance(writer, &scrub->files, &error);
    report_suspect(audit, result, scrub->files.next);
    if (!lapse_is_ok(result))
        return;
    if (++scrub->n_steps % PAUSE_STEPS == 0) {
        writer->should_refill = true;
        report_suspect(audit, audit_db_check_catalog(writer->db, &error), AUDIT_SUSPECT_CATALOG);
    }
    if (scrub->n_steps < PAUSE_STEPS)
        return;
    if (scrub->n_steps == PAUSE_STEPS)
        scrub->records.end = writer->tracker.newest;
    result = advance(writer, &scrub->records, &error);
    report_suspect(audit, result, scrub->records.next);
    if (audit_verify_is_over(&scrub->records)) {
        begin_range(&scrub->records, AUDIT_VERIFY_RECORDS, 1, 0);
        scrub->n_steps = 0;
    }
}

/* --- Steps -------------------------------------------------------------------------------------------------------- */

void audit_verify_begin(struct audit_writer *writer)
{
    const struct audit_gaps *tracker = &writer->tracker;
    uint64_t position = writer->scrub.records.next;
    if (position == 0) { /* With a fixed first position, a node that restarts often would never reach some segments. */
        random_bytes(&position, sizeof position);
        position =
            tracker->oldest + (tracker->newest > tracker->oldest ? position % (tracker->newest - tracker->oldest) : 0);
    }
    begin_range(&writer->verify, AUDIT_VERIFY_RECENT, tracker->oldest, tracker->newest);
    begin_range(&writer->scrub.files, AUDIT_VERIFY_FILES, 1, 0);
    begin_range(&writer->scrub.records, AUDIT_VERIFY_RECORDS, audit_db_first(writer->db, position), 0);
    writer->scrub.n_steps = 0;
    writer->should_refill = true;
}

/* Checks the catalog, which can make any segment appear damaged, and then starts to verify the suspect segment. */
static lapse_result begin_suspect(struct audit *audit, uint64_t revision, struct lapse_error *error)
{
    struct audit_writer *writer = &audit->writer;
    writer->db->damage = (struct audit_damage){0};
    lapse_result result = audit_db_check_catalog(writer->db, error);
    if (revision <= writer->tracker.newest) {
        begin_range(&writer->verify, AUDIT_VERIFY_PAGES, audit_db_first(writer->db, revision),
                    min_u64(audit_db_last(writer->db, revision), writer->tracker.newest));
        audit_publish(audit);
    }
    return result;
}

/* Unlike a failed write, a failed verification or repair does not delay new records. */
static void handle_failure(struct audit *audit, struct lapse_error *error, int64_t now_us)
{
    struct audit_writer *writer = &audit->writer;
    const struct lapse_error cause = *error;
    if (cause.code == LAPSE_DATA_LOSS && lapse_is_ok(audit_repair(audit, &cause, error)))
        return;
    if (writer->verify_retry_us == 0 || now_us > writer->verify_retry_us + LOG_AGAIN_US)
        log_error("cannot verify or repair the audit database; audit queries fail until a retry succeeds",
                  LOG_STR("error", error->message), LOG_STR("cause", cause.message));
    writer->verify_retry_us = clock_boot_us() + RETRY_US;
}

bool audit_verify_is_idle(const struct audit *audit)
{
    const struct audit_writer *writer = &audit->writer;
    const int64_t now_us = clock_boot_us();
    return now_us < writer->verify_retry_us || (audit_verify_is_over(&writer->verify) &&
                                                atomic_load(&audit->suspect) == 0 && now_us < writer->scrub.next_us);
}

void audit_verify_step(struct audit *audit, int64_t now_us)
{
    struct audit_writer *writer = &audit->writer;
    struct lapse_error error;
    lapse_result result = lapse_ok();
    if (writer->db == NULL || now_us < writer->verify_retry_us)
        return;
    if (!audit_verify_is_over(&writer->verify)) {
        result = advance(writer, &writer->verify, &error);
        if (audit_verify_is_over(&writer->verify))
            audit_publish(audit);
    } else if (atomic_load(&audit->suspect) != 0) {
        result = begin_suspect(audit, atomic_exchange(&audit->suspect, 0), &error);
    } else if (now_us >= writer->scrub.next_us) {
        writer->scrub.next_us = now_us + audit->scrub_us;
        scrub_next(audit);
    }
    if (!lapse_is_ok(result))
        handle_failure(audit, &error, now_us);
}
