#include "raft/log/log_scan.h"

#include <stdlib.h>

/* Number of bytes of the file that are buffered at a time. The buffer grows for a larger record. */
#define BUFFER_BYTES (1024u * 1024)

struct reader {
    struct disk *disk;
    struct disk_file *file;
    uint64_t size;
    uint64_t offset; /* File offset of the buffered bytes. */
    size_t len;
    uint8_t *bytes;
    size_t capacity;
    lapse_result result;
    struct lapse_error *error;
};

/* Returns the bytes from `offset` on, at least `len` unless the file is shorter. Returns an empty slice after an I/O
 * error. The bytes are valid until the next call. */
static struct slice peek_bytes(struct reader *reader, uint64_t offset, size_t len)
{
    uint64_t left = offset < reader->size ? reader->size - offset : 0;
    size_t want = left < len ? (size_t)left : len;
    if (offset < reader->offset || offset + want > reader->offset + reader->len) {
        size_t fetch = want > BUFFER_BYTES ? want : left < BUFFER_BYTES ? (size_t)left : BUFFER_BYTES;
        if (fetch > reader->capacity) {
            free(reader->bytes);
            reader->bytes = mem_alloc(fetch);
            reader->capacity = fetch;
        }
        if (lapse_is_ok(reader->result))
            reader->result =
                reader->disk->ops->read(reader->disk, reader->file, offset, reader->bytes, fetch, reader->error);
        reader->offset = offset;
        reader->len = lapse_is_ok(reader->result) ? fetch : 0;
    }
    size_t before = (size_t)(offset - reader->offset);
    return want == 0 || reader->len == 0 ? slice_of(NULL, 0) : slice_of(reader->bytes + before, reader->len - before);
}

static bool parse_at(struct reader *reader, uint64_t offset, enum frame_kind kind, struct frame *frame)
{
    size_t size = frame_peek(peek_bytes(reader, offset, FRAME_HEADER_SIZE), kind);
    return size != 0 && frame_parse(peek_bytes(reader, offset, size), kind, frame);
}

static bool is_zero_from(struct reader *reader, uint64_t offset)
{
    while (offset < reader->size) {
        struct slice bytes = peek_bytes(reader, offset, 1);
        if (bytes.len == 0 || bytes.data[0] != 0 || memcmp(bytes.data, bytes.data + 1, bytes.len - 1) != 0)
            return false;
        offset += bytes.len;
    }
    return true;
}

static bool read_header(struct reader *reader, struct segment_scan *scan)
{
    struct frame frame;
    if (!parse_at(reader, 0, FRAME_SEGMENT, &frame) || !BODY_DECODE(frame.body, disk_segment_header, &scan->header))
        return false;
    scan->previous = frame.previous;
    scan->at = (struct log_scan_position){scan->header.first - 1, scan->header.previous_term, frame.checksum};
    scan->end = frame.size;
    return true;
}

/* Reads the record at scan->end. Returns false unless it is valid and continues the log. */
static bool read_next(struct reader *reader, struct segment_scan *scan, struct frame *frame, struct entry_record *entry)
{
    if (!parse_at(reader, scan->end, FRAME_ENTRY, frame) || !BODY_DECODE(frame->body, disk_entry_record, entry))
        return false;
    if (frame->previous != scan->at.chain || entry->index != scan->at.index + 1)
        return false;
    if (entry->term < scan->at.term) {
        scan->fault = "the term is lower than that of the previous entry";
        return false;
    }
    return true;
}

/* Searches for proof that the invalid record at `scan->end` had been synced: a later record that was written after that
 * sync. Returns the later record's offset, or 0 if there is none. Records are aligned to 8 bytes. */
static uint64_t find_witness(struct reader *reader, const struct segment_scan *scan)
{
    uint64_t bad = scan->at.index + 1;
    for (uint64_t offset = scan->end; offset + FRAME_HEADER_SIZE <= reader->size; offset += 8) {
        struct frame frame;
        struct entry_record entry;
        if (!parse_at(reader, offset, FRAME_ENTRY, &frame) || !BODY_DECODE(frame.body, disk_entry_record, &entry))
            continue;
        if (entry.index >= bad && entry.durable >= bad)
            return offset;
    }
    return 0;
}

static void scan_records(struct reader *reader, uint64_t stop_at, segment_visit_cb visit, void *arg,
                         struct segment_scan *scan)
{
    *scan = (struct segment_scan){0};
    scan->header_ok = read_header(reader, scan);
    if (!scan->header_ok)
        return;
    for (;;) {
        struct frame frame;
        struct entry_record entry;
        if (scan->at.index + 1 >= stop_at) {
            scan->stopped = true;
            return;
        }
        if (!read_next(reader, scan, &frame, &entry))
            break;
        if (visit != NULL)
            visit(arg, scan->end, &entry);
        scan->at = (struct log_scan_position){entry.index, entry.term, frame.checksum};
        scan->end += frame.size;
    }
    scan->clean = scan->fault == NULL && is_zero_from(reader, scan->end);
    if (!scan->clean && scan->fault == NULL)
        scan->witness = find_witness(reader, scan);
}

lapse_result segment_scan(struct disk *disk, const char *name, uint64_t stop_at, segment_visit_cb visit, void *arg,
                          struct segment_scan *scan, struct lapse_error *error)
{
    struct reader reader = {.disk = disk, .error = error};
    lapse_result result = disk->ops->open(disk, name, false, &reader.file, error);
    if (!lapse_is_ok(result))
        return result;
    reader.result = disk->ops->size(disk, reader.file, &reader.size, error);
    scan_records(&reader, stop_at, visit, arg, scan);
    disk->ops->close(disk, reader.file);
    free(reader.bytes);
    return reader.result;
}

struct log_entry segment_entry(uint64_t offset, const struct entry_record *record)
{
    return (struct log_entry){.term = record->term,
                              .type = (uint8_t)record->type,
                              .offset = offset <= UINT32_MAX ? (uint32_t)offset : 0,
                              .data = record->data.len == 0 ? NULL : blob_new(record->data)};
}

lapse_result segment_read(struct disk *disk, const char *name, uint64_t offset, uint64_t index, uint32_t n,
                          struct log_entry *entries, uint32_t *n_read, struct lapse_error *error)
{
    struct reader reader = {.disk = disk, .error = error};
    *n_read = 0;
    lapse_result result = disk->ops->open(disk, name, false, &reader.file, error);
    if (!lapse_is_ok(result))
        return result;
    reader.result = disk->ops->size(disk, reader.file, &reader.size, error);
    for (uint32_t chain = 0; *n_read < n; ++*n_read) {
        struct frame frame;
        struct entry_record record;
        if (!parse_at(&reader, offset, FRAME_ENTRY, &frame) || !BODY_DECODE(frame.body, disk_entry_record, &record) ||
            record.index != index + *n_read || (*n_read > 0 && frame.previous != chain))
            break;
        entries[*n_read] = segment_entry(offset, &record);
        chain = frame.checksum;
        offset += frame.size;
    }
    disk->ops->close(disk, reader.file);
    free(reader.bytes);
    if (lapse_is_ok(reader.result) && *n_read < n)
        return log_corrupt(error, name, offset, "a previously written record is damaged");
    return reader.result;
}
