/* Disk space that only the log can use: the file reserve.tmp, which is as large as the reserve.
 *
 *   there is room --> held, whole --a segment doesn't fit any more--> smaller by what that takes --> ... --> empty
 *                        ^                                               |
 *                        '------------- there is room again -------------'
 *
 * The audit database and snapshots are on the same disk, and would use up any space that is merely free. New access is
 * refused while less space is free than the reserve's size, and while the reserve is incomplete. */
#include "raft/log/log_internal.h"

static lapse_result resize(struct log *log, uint64_t bytes)
{
    const struct disk_ops *ops = log->disk->ops;
    struct disk_file *file = NULL;
    lapse_result result = ops->open(log->disk, NAME_RESERVE_TMP, true, &file, NULL);
    if (!lapse_is_ok(result))
        return result;
    result = ops->truncate(log->disk, file, bytes < log->reserve_held ? bytes : log->reserve_held, NULL);
    if (lapse_is_ok(result) && bytes > log->reserve_held)
        result = ops->reserve(log->disk, file, bytes, NULL);
    ops->close(log->disk, file);
    return result;
}

void log_reserve_hold(struct log *log)
{
    uint64_t free_bytes, missing = log->reserve_bytes - log->reserve_held;
    if (missing == 0 || !lapse_is_ok(log->disk->ops->free_bytes(log->disk, &free_bytes, NULL)) ||
        free_bytes < log->reserve_bytes + missing || !lapse_is_ok(resize(log, log->reserve_bytes)))
        return;
    log->reserve_held = log->reserve_bytes;
    atomic_store(&log->reserve_is_used, false);
}

bool log_reserve_give(struct log *log, uint64_t bytes)
{
    uint64_t left = log->reserve_held > bytes ? log->reserve_held - bytes : 0;
    if (log->reserve_held == 0 || !lapse_is_ok(resize(log, left)))
        return false;
    log->reserve_held = left;
    atomic_store(&log->reserve_is_used, true);
    return true;
}
