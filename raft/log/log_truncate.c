/* Removes a suffix that a new leader's entries replace, in a way that no crash can undo:
 *
 *   1. The watermark (last acknowledged index) is lowered durably, with the intent to remove entries from INDEX on.
 *   2. The segments that begin after INDEX are removed, and the directory is synced.
 *   3. The segment that contains INDEX is truncated before that record, preallocated again and synced.
 *   4. The intent is cleared durably.
 *   5. New records are written.
 *
 * After a crash before step 4, recovery finds the intent and repeats steps 2 and 3. The old records are gone before the
 * first new one is written, so no old record can follow a new one. Even if the disk lost step 3, the checksum chain
 * would reveal the old records. Dropping the suffix before its replacement is durable is safe, because entries that
 * conflict with a leader's were never committed. */
#include "raft/log/log_internal.h"

/* Returns the number of segments that begin at or before `index`. */
static size_t segments_through(const struct log *log, uint64_t index)
{
    size_t n = log->n_segments;
    while (n > 0 && log->segments[n - 1] > index)
        n--;
    return n;
}

/* Finds the position immediately before entry `index` in its segment. */
static lapse_result find_truncation_point(struct log *log, uint64_t first, uint64_t index, struct segment_scan *scan,
                                          struct lapse_error *error)
{
    char name[LOG_NAME_SIZE];
    segment_name(first, name);
    lapse_result result = segment_scan(log->disk, name, index, NULL, NULL, scan, error);
    if (lapse_is_ok(result) && !(scan->header_ok && scan->stopped))
        result = log_corrupt(error, name, scan->end, "a previously written record is damaged");
    return result;
}

static lapse_result drop_later_segments(struct log *log, size_t keep, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    if (log->n_segments == keep)
        return result;
    while (log->n_segments > keep && lapse_is_ok(result)) {
        char name[LOG_NAME_SIZE];
        segment_name(log->segments[--log->n_segments], name);
        result = file_remove(log->disk, name, error);
    }
    if (lapse_is_ok(result))
        result = log->disk->ops->sync_directory(log->disk, error);
    return result;
}

lapse_result log_truncate(struct log *log, uint64_t index, struct lapse_error *error)
{
    struct segment_scan scan;
    pthread_mutex_lock(&log->shared.lock);
    uint64_t snapshot = log->shared.current.index;
    pthread_mutex_unlock(&log->shared.lock);
    size_t keep = segments_through(log, index);
    if (index <= snapshot || keep == 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot replace entry %llu: it is part of a snapshot",
                          (unsigned long long)index);
    /* Pending records may belong to earlier jobs, so sync them first. */
    lapse_result result = log_sync(log, error);
    if (lapse_is_ok(result))
        result = find_truncation_point(log, log->segments[keep - 1], index, &scan, error);
    if (!lapse_is_ok(result))
        return result;
    struct watermark watermark = {index - 1, scan.at.term, log->segments[keep - 1], INTENT_TRUNCATE, index, 0};
    result = watermark_write(log, &watermark, error);
    if (lapse_is_ok(result))
        result = drop_later_segments(log, keep, error);
    if (lapse_is_ok(result))
        result = segment_resume(log, &scan, error);
    if (lapse_is_ok(result))
        result = log_tail_truncate(log, scan.end, error);
    watermark = watermark_now(log);
    return lapse_is_ok(result) ? watermark_write(log, &watermark, error) : result;
}
