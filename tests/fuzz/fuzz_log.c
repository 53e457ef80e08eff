/* Fuzzes segment and snapshot files, as a damaged disk or a malicious leader would supply them. No input may cause a
 * crash or an out-of-bounds read, and accepted data must be within its file.
 *
 * The first byte selects the kind of file, and whether the frames' checksums are recomputed first, as an attacker would
 * do. */
#include <stdlib.h>

#include "base/check.h"
#include "raft/log/log_internal.h"
#include "tests/sim/virtual_disk.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct seen {
    uint64_t offset;
    uint64_t index;
};

static void on_entry(void *arg, uint64_t offset, const struct entry_record *entry)
{
    struct seen *seen = arg;
    CHECK(offset > seen->offset);
    CHECK(seen->index == 0 || entry->index == seen->index + 1);
    *seen = (struct seen){offset, entry->index};
}

static void scan_bytes(struct slice bytes, struct seen *seen, struct segment_scan *scan)
{
    struct disk *disk = virtual_disk_new();
    virtual_disk_put(disk, "segment", bytes);
    lapse_result result = segment_scan(disk, "segment", UINT64_MAX, on_entry, seen, scan, NULL);
    CHECK(lapse_is_ok(result));
    virtual_disk_free(disk);
}

static void fuzz_segment(struct slice bytes)
{
    struct segment_scan scan;
    struct seen seen = {0}, seen_again = {0};
    scan_bytes(bytes, &seen, &scan);
    CHECK(scan.end <= bytes.len && scan.witness < (bytes.len == 0 ? 1 : bytes.len));
    CHECK(!scan.header_ok || scan.at.index + 1 >= scan.header.first);
    /* Truncating the file where the scan stopped must give the same log. */
    struct segment_scan again;
    scan_bytes(slice_of(bytes.data, (size_t)scan.end), &seen_again, &again);
    CHECK(again.at.index == scan.at.index && again.at.chain == scan.at.chain && again.witness == 0);
}

static void fuzz_snapshot(struct slice bytes)
{
    struct disk *disk = virtual_disk_new();
    struct disk_file *file = NULL;
    struct snapshot_meta meta = {0};
    struct store *store = NULL;
    virtual_disk_put(disk, "snapshot", bytes);
    lapse_result result = disk->ops->open(disk, "snapshot", false, &file, NULL);
    CHECK(lapse_is_ok(result));
    result = snapshot_file_restore(disk, file, "snapshot", NULL, &meta, &store, NULL);
    CHECK(lapse_is_ok(result) == (store != NULL));
    store_free(store);
    blob_unref(meta.configuration);
    disk->ops->close(disk, file);
    virtual_disk_free(disk);
}

static uint32_t get_u32(const uint8_t *at)
{
    return (uint32_t)at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16 | (uint32_t)at[3] << 24;
}

static void append_bytes(struct buf *out, const void *data, size_t len)
{
    lapse_result result = buf_append(out, data, len);
    CHECK(lapse_is_ok(result));
}

/* Copies the frames with correct, chained checksums. The bytes from the first invalid frame on are copied unchanged. */
static void recompute_checksums(struct slice bytes, struct buf *out)
{
    uint32_t previous = bytes.len >= FRAME_HEADER_SIZE ? get_u32(bytes.data + 8) : 0;
    while (bytes.len >= FRAME_HEADER_SIZE) {
        enum frame_kind kind = (enum frame_kind)get_u32(bytes.data);
        size_t size = kind >= FRAME_IDENTITY ? frame_peek(bytes, kind) : 0;
        if (size == 0 || size > bytes.len)
            break;
        size_t mark = frame_begin(out);
        append_bytes(out, bytes.data + FRAME_HEADER_SIZE, get_u32(bytes.data + 4));
        previous = frame_end(out, mark, kind, previous);
        bytes = slice_of(bytes.data + size, bytes.len - size);
    }
    append_bytes(out, bytes.data, bytes.len);
}

static void fuzz_file(struct slice bytes, bool segment)
{
    if (segment)
        fuzz_segment(bytes);
    else
        fuzz_snapshot(bytes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf sealed;
    if (size == 0)
        return 0;
    struct slice bytes = slice_of(data + 1, size - 1);
    buf_init(&sealed, 2 * size + FRAME_HEADER_SIZE);
    if (data[0] & 2)
        recompute_checksums(bytes, &sealed);
    fuzz_file(data[0] & 2 ? buf_slice(&sealed) : bytes, data[0] & 1);
    buf_free(&sealed);
    return 0;
}
