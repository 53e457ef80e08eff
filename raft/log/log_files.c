/* Detects files that were deleted while the log is open. Writes and syncs of a deleted file still succeed, so the loss
 * would otherwise be noticed only at the next start, which fails. The log keeps working, because the node's memory may
 * hold the last copy of the cluster's state. */
#include "raft/log/log_internal.h"

/* Returns NOT_FOUND if `name` does not exist, or is another file than `held`, which may be NULL. */
static lapse_result find_file(struct disk *disk, const char *name, struct disk_file *held)
{
    struct disk_file *file = NULL;
    uint64_t birth_time = 0, held_birth_time = 0;
    lapse_result result = disk->ops->open(disk, name, false, &file, NULL);
    if (!lapse_is_ok(result))
        return result;
    if (held != NULL)
        result = disk->ops->birth_time(disk, held, &held_birth_time, NULL);
    if (held != NULL && lapse_is_ok(result))
        result = disk->ops->birth_time(disk, file, &birth_time, NULL);
    disk->ops->close(disk, file);
    return lapse_is_ok(result) && birth_time != held_birth_time ? lapse_failed(LAPSE_NOT_FOUND) : result;
}

/* Returns NOT_FOUND if a file that log_open requires is missing. */
static lapse_result find_required_files(struct log *log)
{
    const struct {
        const char *name;
        struct disk_file *held;
    } files[] = {
        {NAME_IDENTITY, NULL},
        {"vote-0", log->vote.copies[0]},
        {"vote-1", log->vote.copies[1]},
        {"mark-0", log->watermark_record.copies[0]},
        {"mark-1", log->watermark_record.copies[1]},
        {NAME_UNSYNCED_WATERMARK, log->unsynced},
        {log->tail.name, log->tail.file},
    };
    const struct snapshot_id snapshot = log->shared.current; /* Only this thread changes it. */
    char name[LOG_NAME_SIZE];
    lapse_result result = lapse_ok();
    for (size_t i = 0; i < ARRAY_LEN(files) && lapse_is_ok(result); i++)
        result = find_file(log->disk, files[i].name, files[i].held);
    for (size_t i = 0; i + 1 < log->n_segments && lapse_is_ok(result); i++) {
        segment_name(log->segments[i], name);
        result = find_file(log->disk, name, NULL);
    }
    snapshot_name(snapshot.index, snapshot.term, name);
    return lapse_is_ok(result) && snapshot.index != 0 ? find_file(log->disk, name, NULL) : result;
}

void log_check_files(struct log *log)
{
    if (log->poison.code != LAPSE_OK)
        return;
    const lapse_result result = find_required_files(log);
    /* Any other error, such as a lack of descriptors, is inconclusive. */
    if (lapse_is_ok(result) || result.code == LAPSE_NOT_FOUND)
        atomic_store(&log->has_missing_files, !lapse_is_ok(result));
    if (find_file(log->disk, NAME_RESERVE_TMP, NULL).code == LAPSE_NOT_FOUND)
        log->reserve_held = 0;
    /* A used reserve blocks new grants, so its refill cannot wait for further writes. */
    log_sample_space(log);
}

bool log_has_missing_files(const struct log *log)
{
    return atomic_load(&log->has_missing_files);
}

lapse_result file_remove(struct disk *disk, const char *name, struct lapse_error *error)
{
    struct lapse_error cause;
    const lapse_result result = disk->ops->unlink(disk, name, &cause);
    if (lapse_is_ok(result) || result.code == LAPSE_NOT_FOUND)
        return lapse_ok();
    return lapse_fail(error, result.code, "%s", cause.message);
}
