/* The reserve is disk space that only the log can use. The file reserve.tmp holds it.
 *
 *   enough free space --> full reserve --a segment does not fit--> reduced by that segment --> ... --> empty
 *                              ^                                              |
 *                              '------------ enough free space ---------------'
 *
 * The audit database and snapshots share the disk and would consume any space that is merely left free. New access is
 * refused while the free space is below the reserve's size, and while the reserve is in use. The file survives a
 * restart, because another program could otherwise take its space. If no inode is free, the file itself becomes the
 * next segment. */
#include "base/minmax.h"
#include "raft/log/log_internal.h"

static lapse_result resize_reserve(struct log *log, uint64_t bytes)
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

void log_reserve_adopt(struct log *log)
{
    const struct disk_ops *ops = log->disk->ops;
    struct disk_file *file = NULL;
    uint64_t size = 0;
    if (log->reserve_bytes > 0 && lapse_is_ok(ops->open(log->disk, NAME_RESERVE_TMP, false, &file, NULL))) {
        if (lapse_is_ok(ops->size(log->disk, file, &size, NULL)) &&
            (size <= log->reserve_bytes || lapse_is_ok(ops->truncate(log->disk, file, log->reserve_bytes, NULL))))
            log->reserve_held = min_u64(size, log->reserve_bytes);
        /* A copied file may be sparse. If this fails, the space that the file does hold is still useful. */
        if (log->reserve_held > 0)
            (void)ops->reserve(log->disk, file, log->reserve_held, NULL).code;
        ops->close(log->disk, file);
    }
    if (log->reserve_held == 0)
        (void)file_remove(log->disk, NAME_RESERVE_TMP, NULL).code;
}

void log_reserve_refill(struct log *log)
{
    uint64_t free_bytes, missing = log->reserve_bytes - log->reserve_held;
    if (missing == 0 || !lapse_is_ok(log->disk->ops->free_bytes(log->disk, &free_bytes, NULL)) ||
        free_bytes < log->reserve_bytes + missing || !lapse_is_ok(resize_reserve(log, log->reserve_bytes)))
        return;
    log->reserve_held = log->reserve_bytes;
    atomic_store(&log->reserve_is_used, false);
}

bool log_reserve_release(struct log *log, uint64_t bytes)
{
    uint64_t left = log->reserve_held > bytes ? log->reserve_held - bytes : 0;
    if (log->reserve_held == 0 || !lapse_is_ok(resize_reserve(log, left)))
        return false;
    log->reserve_held = left;
    atomic_store(&log->reserve_is_used, true);
    return true;
}

bool log_reserve_rename(struct log *log, const char *name)
{
    if (!lapse_is_ok(log->disk->ops->rename(log->disk, NAME_RESERVE_TMP, name, NULL)))
        return false;
    log->reserve_held = 0;
    atomic_store(&log->reserve_is_used, true);
    return true;
}
