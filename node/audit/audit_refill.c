/* Fills gaps from the files that were moved aside. A file that was unreadable only for a while, for example because of
 * a wrong owner, therefore causes no permanent loss, even if no other node has its records. These files are trusted no
 * more than a peer: a gap is filled from its end, and each record must lead to the known hash. */
#include <glob.h>
#include <string.h>

#include "base/minmax.h"
#include "node/audit/audit_internal.h"

/* Iterates over the readable files that were moved aside for one segment. */
struct quarantined {
    glob_t paths;
    size_t next;
    uint64_t first;
    bool is_open;
    struct audit_segment segment;
};

static void quarantined_begin(struct quarantined *files, const struct audit_db *db, uint64_t revision)
{
    char path[AUDIT_DB_PATH_SIZE], pattern[2 * AUDIT_DB_PATH_SIZE + 16] = "";
    *files = (struct quarantined){.first = audit_db_first(db, revision)};
    audit_db_path(db, files->first, path);
    for (const char *c = path; *c != '\0'; c++)
        cstr_append(pattern, sizeof pattern, "%s%c", strchr("*?[\\", *c) != NULL ? "\\" : "", *c);
    cstr_append(pattern, sizeof pattern, ".bad-*[0-9]");
    (void)glob(pattern, 0, NULL, &files->paths);
}

static bool quarantined_next(struct quarantined *files)
{
    struct lapse_error ignored;
    if (files->is_open)
        audit_segment_close(&files->segment);
    files->is_open = false;
    while (!files->is_open && files->next < files->paths.gl_pathc)
        files->is_open = lapse_is_ok(audit_segment_open(files->paths.gl_pathv[files->next++], files->first,
                                                        SQLITE_FILE_DAMAGED, NULL, &files->segment, &ignored));
    return files->is_open;
}

static void quarantined_end(struct quarantined *files)
{
    if (files->is_open)
        audit_segment_close(&files->segment);
    globfree(&files->paths);
}

static bool has_predecessor(struct audit_segment *segment, const struct audit_record *record, struct chain_head *before)
{
    return lapse_is_ok(audit_segment_hash(segment, record->revision - 1, before, NULL)) &&
           audit_record_follows(record, before);
}

/* Finds the hash from which the record follows. The first record of a gap must follow from the database's hash. */
static bool find_predecessor(struct audit_writer *writer, struct audit_segment *source, const struct audit_gap *gap,
                             const struct audit_record *record, struct chain_head *before)
{
    struct lapse_error ignored;
    struct quarantined files;
    if (record->revision == gap->first)
        return lapse_is_ok(audit_find_hash(writer->db, &writer->tracker, gap->first - 1, before, &ignored)) &&
               audit_record_follows(record, before);
    if (has_predecessor(source, record, before))
        return true;
    bool is_found = false;
    for (quarantined_begin(&files, writer->db, record->revision - 1); !is_found && quarantined_next(&files);)
        is_found = has_predecessor(&files.segment, record, before);
    quarantined_end(&files);
    return is_found;
}

/* Adds the last records of the gap, but none before `first`, and shortens `gap` accordingly. */
static lapse_result add_records(struct audit_writer *writer, struct audit_segment *source, uint64_t first,
                                struct audit_gap *gap, struct lapse_error *error)
{
    struct audit_record record;
    struct audit_fields fields;
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && gap->last >= first &&
           lapse_is_ok(audit_segment_read(source, gap->last, &record, error))) {
        struct chain_head before;
        record.head = gap->head;
        if (!find_predecessor(writer, source, gap, &record, &before) ||
            !lapse_is_ok(audit_fields_read(record.event, &fields, NULL)) || fields.revision != gap->last)
            break;
        result = audit_db_add(writer->db, &record, &fields, error);
        gap->last--;
        gap->head = before;
    }
    return result;
}

static lapse_result refill_batch(struct audit *audit, uint32_t i, struct lapse_error *error)
{
    struct audit_writer *writer = &audit->writer;
    struct audit_gaps tracker = writer->tracker;
    struct audit_gap gap = tracker.gaps[i];
    struct quarantined files;
    const uint64_t first =
        max_u64(audit_db_first(writer->db, gap.last), gap.last - min_u64(gap.last - gap.first, LIMIT_AUDIT_BATCH - 1));
    lapse_result result = lapse_ok();
    for (quarantined_begin(&files, writer->db, gap.last); lapse_is_ok(result) && quarantined_next(&files);)
        result = add_records(writer, &files.segment, first, &gap, error);
    quarantined_end(&files);
    if (!lapse_is_ok(result) || gap.last == tracker.gaps[i].last)
        return result;
    audit_gaps_shrink(&tracker, i, gap.last, &gap.head);
    result = audit_commit(audit, &tracker, false, error);
    writer->should_refill = lapse_is_ok(result);
    if (lapse_is_ok(result))
        audit_adopt_filled(audit, &tracker);
    return result;
}

void audit_refill_step(struct audit *audit, int64_t now_us)
{
    struct audit_writer *writer = &audit->writer;
    struct lapse_error error;
    lapse_result result = lapse_ok();
    if (!writer->should_refill || writer->db == NULL || now_us < writer->retry_us ||
        !audit_verify_is_over(&writer->verify))
        return;
    writer->should_refill = false;
    for (uint32_t i = 0; i < writer->tracker.n_gaps && lapse_is_ok(result) && !writer->should_refill; i++)
        result = refill_batch(audit, i, &error);
    if (!lapse_is_ok(result))
        audit_write_failed(audit, &error);
}
