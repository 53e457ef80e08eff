/* The watermark records the last acknowledged index, so that a shortened log is detected. It also records the intent to
 * make a multi-step change, so that the change is completed after a crash instead of being mistaken for corruption.
 *
 * The watermark is a durable duplicated record (log_duplicated_record.h). It is written at startup, when a segment is
 * started, and when a suffix or the whole log is removed.
 *
 * In between, each sync of entries is followed by an *unsynced watermark*, which alternates between two sectors of the
 * file `mark`. A second sync for that write would double the commit latency. An unsynced watermark is never ahead of
 * the durable entries. If a machine crash loses it, only the durable watermark applies. An unsynced watermark carries
 * the sequence number of its durable watermark, so lowering the durable watermark before a truncation invalidates all
 * older unsynced watermarks. */
#include "base/check.h"
#include "raft/log/log_internal.h"

struct watermark watermark_now(const struct log *log)
{
    CHECK(log->n_segments == 0 || log->tail.synced == log->tail.at.index);
    return (struct watermark){
        .index = log->tail.at.index,
        .term = log->tail.at.term,
        .segment = log->n_segments == 0 ? 0 : log->segments[log->n_segments - 1],
    };
}

lapse_result watermark_write(struct log *log, const struct watermark *watermark, struct lapse_error *error)
{
    struct buf out;
    buf_init(&out, DUPLICATED_RECORD_VALUE_MAX);
    BODY_ENCODE(&out, disk_mark, watermark);
    lapse_result result = duplicated_record_write(&log->watermark_record, buf_slice(&out), error);
    buf_free(&out);
    return result;
}

lapse_result unsynced_watermark_write(struct log *log, struct lapse_error *error)
{
    struct unsynced_watermark unsynced = {log->watermark_record.sequence, log->tail.synced, log->tail.at.term};
    uint8_t sector[DUPLICATED_RECORD_SIZE] = {0};
    struct buf out;
    buf_init(&out, DUPLICATED_RECORD_SIZE);
    size_t mark = frame_begin(&out);
    BODY_ENCODE(&out, disk_hint, &unsynced);
    (void)frame_end(&out, mark, FRAME_UNSYNCED_WATERMARK, 0);
    memcpy(sector, out.data, out.len);
    buf_free(&out);
    uint64_t offset = (uint64_t)log->unsynced_watermark_slot * DUPLICATED_RECORD_SIZE;
    log->unsynced_watermark_slot ^= 1;
    return log->disk->ops->write(log->disk, log->unsynced, offset, sector, sizeof sector, error);
}

bool unsynced_watermark_read(struct disk *disk, struct disk_file *file, uint64_t sequence,
                             struct unsynced_watermark *unsynced)
{
    bool found = false;
    for (uint64_t slot = 0; slot < 2; slot++) {
        uint8_t sector[DUPLICATED_RECORD_SIZE];
        struct frame frame;
        struct unsynced_watermark read;
        /* Treat an unreadable slot like one that was lost in a crash. */
        if (!lapse_is_ok(disk->ops->read(disk, file, slot * DUPLICATED_RECORD_SIZE, sector, sizeof sector, NULL)))
            continue;
        if (!frame_parse(slice_of(sector, sizeof sector), FRAME_UNSYNCED_WATERMARK, &frame) ||
            !BODY_DECODE(frame.body, disk_hint, &read))
            continue;
        if (read.sequence == sequence && (!found || read.index > unsynced->index)) {
            *unsynced = read;
            found = true;
        }
    }
    return found;
}
