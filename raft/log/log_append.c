/* Appends entries. Records are written to the last segment (the tail), one sync covers many records, and a new segment
 * is started when the tail is full.
 *
 * A segment is created under a temporary name, preallocated, given its header and synced before it is renamed. A named
 * segment therefore always has a header, and no record is written to a file whose name a crash could lose. The previous
 * segment is synced first, so records of two segments are never unsynced at the same time. */
#include "base/check.h"
#include "base/clock.h"
#include "raft/log/log_internal.h"

struct histogram log_sync_times;

void segments_push(struct log *log, uint64_t first)
{
    ARRAY_GROW(log->segments, log->n_segments, log->segments_capacity);
    log->segments[log->n_segments++] = first;
}

void log_sample_space(struct log *log)
{
    log->syncs = 0;
    log_reserve_refill(log);
    log_check_free_space(log);
}

void log_check_free_space(struct log *log)
{
    uint64_t bytes;
    if (log->reserve_bytes == 0 || !lapse_is_ok(log->disk->ops->free_bytes(log->disk, &bytes, NULL)))
        return;
    atomic_store(&log->free_bytes, bytes);
    atomic_store(&log->low_on_space, bytes < log->reserve_bytes || atomic_load(&log->reserve_is_used));
}

/* Preallocates a file up to `size`. If the disk is full, it releases that much reserved space and tries again. */
static lapse_result preallocate_file(struct log *log, struct disk_file *file, uint64_t size, struct lapse_error *error)
{
    lapse_result result = log->disk->ops->reserve(log->disk, file, size, error);
    if (result.code == LAPSE_RESOURCE_EXHAUSTED && log_reserve_release(log, size))
        result = log->disk->ops->reserve(log->disk, file, size, error);
    return result;
}

/* Preallocates a segment. If the disk is full, it first releases the reserved space (log_reserve.c) and then shrinks
 * the segment, down to `least` bytes, so that revocations can use all remaining space. */
static lapse_result preallocate_segment(struct log *log, struct disk_file *file, uint64_t least, uint64_t *size,
                                        struct lapse_error *error)
{
    const struct disk_ops *ops = log->disk->ops;
    lapse_result result = preallocate_file(log, file, *size, error);
    while (result.code == LAPSE_RESOURCE_EXHAUSTED && *size > least) {
        *size = *size / 2 > least ? *size / 2 : least;
        result = ops->truncate(log->disk, file, 0, error);
        if (lapse_is_ok(result))
            result = ops->reserve(log->disk, file, *size, error);
    }
    return result;
}

/* Opens the temporary file of the next segment. Its creation needs an inode, and may need a block. */
static lapse_result open_next_segment(struct log *log, struct disk_file **file, struct lapse_error *error)
{
    const struct disk_ops *ops = log->disk->ops;
    lapse_result result = ops->open(log->disk, NAME_NEXT_TMP, true, file, error);
    if (result.code == LAPSE_RESOURCE_EXHAUSTED && log_reserve_release(log, log->segment_bytes))
        result = ops->open(log->disk, NAME_NEXT_TMP, true, file, error);
    if (result.code == LAPSE_RESOURCE_EXHAUSTED && log_reserve_rename(log, NAME_NEXT_TMP))
        result = ops->open(log->disk, NAME_NEXT_TMP, true, file, error);
    return result;
}

/* Creates a complete segment file under its temporary name. */
static lapse_result segment_prepare(struct log *log, struct slice header, uint64_t least, uint64_t *size,
                                    struct lapse_error *error)
{
    const struct disk_ops *ops = log->disk->ops;
    struct disk_file *file = NULL;
    lapse_result result = open_next_segment(log, &file, error);
    if (!lapse_is_ok(result))
        return result;
    result = ops->truncate(log->disk, file, 0, error);
    if (lapse_is_ok(result))
        result = preallocate_segment(log, file, least, size, error);
    if (lapse_is_ok(result))
        result = ops->write(log->disk, file, 0, header.data, header.len, error);
    if (lapse_is_ok(result))
        result = ops->sync(log->disk, file, error);
    ops->close(log->disk, file);
    return result;
}

static lapse_result segment_publish(struct log *log, const char *name, struct disk_file **file,
                                    struct lapse_error *error)
{
    const struct disk_ops *ops = log->disk->ops;
    lapse_result result = ops->rename(log->disk, NAME_NEXT_TMP, name, error);
    if (lapse_is_ok(result))
        result = ops->sync_directory(log->disk, error);
    if (lapse_is_ok(result))
        result = ops->open(log->disk, name, false, file, error);
    return result;
}

static void tail_attach(struct log *log, struct disk_file *file, uint64_t first, uint64_t size, uint64_t offset,
                        const struct log_scan_position *at)
{
    CHECK(log->tail.pending.len == 0);
    if (log->tail.file != NULL)
        log->disk->ops->close(log->disk, log->tail.file);
    log->tail.file = file;
    segment_name(first, log->tail.name);
    log->tail.size = size;
    log->tail.offset = log->tail.written = offset;
    log->tail.at = *at;
    log->tail.synced = at->index;
}

lapse_result segment_start(struct log *log, const struct log_scan_position *after, uint64_t space,
                           struct lapse_error *error)
{
    char name[LOG_NAME_SIZE];
    struct disk_file *file = NULL;
    struct segment_header header = {after->index + 1, after->term};
    struct log_scan_position at = *after;
    struct buf out;
    buf_init(&out, DUPLICATED_RECORD_SIZE);
    size_t mark = frame_begin(&out);
    BODY_ENCODE(&out, disk_segment_header, &header);
    at.chain = frame_end(&out, mark, FRAME_SEGMENT, after->chain);
    uint64_t least = out.len + space, size = least > log->segment_bytes ? least : log->segment_bytes;
    uint64_t offset = out.len;

    segment_name(header.first, name);
    lapse_result result = segment_prepare(log, buf_slice(&out), least, &size, error);
    if (lapse_is_ok(result))
        result = segment_publish(log, name, &file, error);
    if (lapse_is_ok(result)) {
        tail_attach(log, file, header.first, size, offset, &at);
        segments_push(log, header.first);
    }
    buf_free(&out);
    return result;
}

lapse_result segment_resume(struct log *log, const struct segment_scan *scan, struct lapse_error *error)
{
    char name[LOG_NAME_SIZE];
    struct disk_file *file = NULL;
    uint64_t size = 0;
    segment_name(scan->header.first, name);
    lapse_result result = log->disk->ops->open(log->disk, name, false, &file, error);
    if (!lapse_is_ok(result))
        return result;
    result = log->disk->ops->size(log->disk, file, &size, error);
    if (!lapse_is_ok(result)) {
        log->disk->ops->close(log->disk, file);
        return result;
    }
    tail_attach(log, file, scan->header.first, size, scan->end, &scan->at);
    return lapse_ok();
}

lapse_result log_tail_truncate(struct log *log, uint64_t keep, struct lapse_error *error)
{
    const struct disk_ops *ops = log->disk->ops;
    lapse_result result = ops->truncate(log->disk, log->tail.file, keep, error);
    log->tail.written = keep;
    if (lapse_is_ok(result))
        result = preallocate_file(log, log->tail.file, log->tail.size, error);
    if (lapse_is_ok(result))
        result = ops->sync(log->disk, log->tail.file, error);
    return result;
}

/* Writes zeros ahead of the records (see LOG_ZEROS_BYTES). The content does not change, because preallocated space also
 * reads as zeros. */
static lapse_result write_zeros_ahead(struct log *log, struct lapse_error *error)
{
    static const uint8_t zeros[LOG_ZEROS_BYTES];
    struct log_tail *tail = &log->tail;
    uint64_t space = tail->size - tail->offset;
    size_t len = space < sizeof zeros ? (size_t)space : sizeof zeros;
    if (tail->written >= tail->offset)
        return lapse_ok();
    tail->written = tail->offset + len;
    return len == 0 ? lapse_ok() : log->disk->ops->write(log->disk, tail->file, tail->offset, zeros, len, error);
}

static lapse_result tail_flush(struct log *log, struct lapse_error *error)
{
    struct log_tail *tail = &log->tail;
    if (tail->pending.len == 0)
        return lapse_ok();
    lapse_result result = log->disk->ops->write(log->disk, tail->file, tail->offset - tail->pending.len,
                                                tail->pending.data, tail->pending.len, error);
    buf_clear(&tail->pending);
    return lapse_is_ok(result) ? write_zeros_ahead(log, error) : result;
}

lapse_result log_sync(struct log *log, struct lapse_error *error)
{
    if (log->tail.synced == log->tail.at.index)
        return lapse_ok();
    lapse_result result = tail_flush(log, error);
    int64_t began_us = clock_boot_us();
    if (lapse_is_ok(result))
        result = log->disk->ops->sync(log->disk, log->tail.file, error);
    if (!lapse_is_ok(result))
        return result;
    const int64_t took_us = clock_boot_us() - began_us;
    histogram_add(&log_sync_times, took_us);
    atomic_fetch_add(&log->total_sync_us, (uint64_t)took_us);
    atomic_fetch_add(&log->total_syncs, 1);
    log->tail.synced = log->tail.at.index;
    if (++log->syncs >= LOG_SPACE_SAMPLE_SYNCS)
        log_sample_space(log);
    return unsynced_watermark_write(log, error);
}

static lapse_result rotate_segment(struct log *log, uint64_t space, struct lapse_error *error)
{
    lapse_result result = log_sync(log, error);
    if (!lapse_is_ok(result))
        return result;
    struct log_scan_position after = log->tail.at;
    result = segment_start(log, &after, space, error);
    if (!lapse_is_ok(result))
        return result;
    log_sample_space(log);
    struct watermark watermark = watermark_now(log);
    return watermark_write(log, &watermark, error);
}

/* Provides space for a record that does not fit into the last segment, normally by starting a new segment. If the last
 * segment is empty, a new one would get the same file name, so the last segment is enlarged instead. */
static lapse_result extend_log(struct log *log, uint64_t space, struct lapse_error *error)
{
    struct log_tail *tail = &log->tail;
    if (log->segments[log->n_segments - 1] != tail->at.index + 1)
        return rotate_segment(log, space, error);
    lapse_result result = preallocate_file(log, tail->file, tail->offset + space, error);
    if (lapse_is_ok(result))
        tail->size = tail->offset + space; /* The new size becomes durable with the record. */
    return result;
}

/* Appends the record to `pending`, sets `*checksum` and returns the record's size. */
static size_t record_encode(struct log *log, const struct log_entry *entry, uint32_t *checksum)
{
    struct log_tail *tail = &log->tail;
    struct entry_record record = {
        .index = tail->at.index + 1,
        .term = entry->term,
        .type = entry->type,
        .durable = tail->synced,
        .data = entry->data == NULL ? slice_of(NULL, 0) : blob_slice(entry->data),
    };
    size_t mark = frame_begin(&tail->pending);
    BODY_ENCODE(&tail->pending, disk_entry_record, &record);
    *checksum = frame_end(&tail->pending, mark, FRAME_ENTRY, tail->at.chain);
    return tail->pending.len - mark;
}

static lapse_result entry_write(struct log *log, struct log_entry *entry, struct lapse_error *error)
{
    struct log_tail *tail = &log->tail;
    uint32_t checksum;
    if (entry->data != NULL && entry->data->len > FRAME_BODY_MAX - LOG_NAME_SIZE)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "entry of %u bytes is too large for the log",
                          entry->data->len);
    if (entry->term < tail->at.term)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "entry %llu has a lower term than the previous entry",
                          (unsigned long long)(tail->at.index + 1));
    size_t size = record_encode(log, entry, &checksum);
    if (tail->offset + size > tail->size) {
        /* Encode the record again for the new segment, because the preceding frame's checksum and the last synced index
         * (`durable`), which the record stores, have changed. */
        tail->pending.len -= size;
        lapse_result result = extend_log(log, size + FRAME_HEADER_SIZE, error);
        if (!lapse_is_ok(result))
            return result;
        size = record_encode(log, entry, &checksum);
        CHECK(tail->offset + size <= tail->size);
    }
    CHECK(tail->offset <= UINT32_MAX);
    entry->offset = (uint32_t)tail->offset;
    tail->offset += size;
    tail->at = (struct log_scan_position){tail->at.index + 1, entry->term, checksum};
    return tail->pending.len >= LOG_WRITE_BYTES ? tail_flush(log, error) : lapse_ok();
}

lapse_result log_append(struct log *log, uint64_t index, struct log_entry *entries, uint32_t n,
                        struct lapse_error *error)
{
    uint64_t last = log->tail.at.index;
    lapse_result result = lapse_ok();
    if (n == 0)
        return result;
    if (index == 0 || index > last + 1)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "entry %llu would leave a gap after entry %llu",
                          (unsigned long long)index, (unsigned long long)last);
    if (index <= last)
        result = log_truncate(log, index, error);
    for (uint32_t i = 0; i < n && lapse_is_ok(result); i++)
        result = entry_write(log, &entries[i], error);
    return result;
}

lapse_result log_drop_prefix(struct log *log, uint64_t keep_from, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    while (log->n_segments > 1 && log->segments[1] <= keep_from && lapse_is_ok(result)) {
        char name[LOG_NAME_SIZE];
        segment_name(log->segments[0], name);
        result = file_remove(log->disk, name, error);
        /* Remove segments durably one at a time, oldest first, so that a crash cannot leave a gap that would appear to
         * be a lost segment. */
        if (lapse_is_ok(result))
            result = log->disk->ops->sync_directory(log->disk, error);
        log->n_segments--;
        memmove(log->segments, log->segments + 1, log->n_segments * sizeof *log->segments);
    }
    return result;
}

lapse_result log_restart_after(struct log *log, struct snapshot_id snapshot, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (size_t i = 0; i < log->n_segments && lapse_is_ok(result); i++) {
        char name[LOG_NAME_SIZE];
        segment_name(log->segments[i], name);
        result = file_remove(log->disk, name, error);
    }
    log->n_segments = 0;
    if (lapse_is_ok(result))
        result = log->disk->ops->sync_directory(log->disk, error);
    struct log_scan_position after = {snapshot.index, snapshot.term, 0};
    if (lapse_is_ok(result))
        result = segment_start(log, &after, 0, error);
    struct watermark watermark = watermark_now(log);
    if (lapse_is_ok(result))
        result = watermark_write(log, &watermark, error);
    return result;
}
