/* A frame is the typed, checksummed container of the records in log and snapshot files.
 *
 *   0      4        8          12         16            16 + length   (padded with zeros to a multiple of 8)
 *   +------+--------+----------+----------+-------------+---------+
 *   | kind | length | previous | checksum | body        | padding |    all little-endian
 *   +------+--------+----------+----------+-------------+---------+
 *
 * `checksum` is the CRC-32 of all other bytes. `previous` is the checksum of the preceding frame, so frames form a
 * chain. `checksum` thus verifies a frame's content, and `previous` verifies its position in the file. Bodies are
 * protobuf messages (proto/lapse/disk/v1/log.proto), except for snapshot blocks, which contain the store's bytes.
 *
 * The values of `kind` consist of bytes that are invalid in UTF-8, so that a string inside an entry cannot be mistaken
 * for a frame. */
#ifndef LAPSE_RAFT_LOG_LOG_FRAME_H
#define LAPSE_RAFT_LOG_LOG_FRAME_H

#include "base/wire.h"

#define FRAME_HEADER_SIZE 16u
/* Maximum size of a body for both writers and readers. It is far above LIMIT_ENTRY_BYTES. */
#define FRAME_BODY_MAX (16u * 1024 * 1024)

enum frame_kind {
    FRAME_IDENTITY = 0xFEFDFCF5u,
    FRAME_DUPLICATED_RECORD = 0xFEFDFCF6u,
    FRAME_UNSYNCED_WATERMARK = 0xFEFDFCF7u,
    FRAME_SEGMENT = 0xFEFDFCF8u,
    FRAME_ENTRY = 0xFEFDFCF9u,
    FRAME_SNAPSHOT = 0xFEFDFCFAu,
    FRAME_BLOCK = 0xFEFDFCFBu,
    FRAME_END = 0xFEFDFCFCu
};

struct frame {
    uint32_t previous;
    uint32_t checksum;
    struct slice body;
    size_t size; /* Total size of the header, the body and the padding. */
};

static inline size_t frame_size(size_t body)
{
    return (FRAME_HEADER_SIZE + body + 7) & ~(size_t)7;
}

/* Begins a frame at the end of `out`. The caller appends the body and passes the returned offset to frame_end. */
size_t frame_begin(struct buf *out);
/* Pads the frame, fills in its header and returns its checksum. */
uint32_t frame_end(struct buf *out, size_t mark, enum frame_kind kind, uint32_t previous);

/* Reads only the header at the front of `bytes`. Returns the size of the whole frame, or 0 if it cannot be a frame of
 * this kind. */
size_t frame_peek(struct slice bytes, enum frame_kind kind);
/* Verifies the frame at the front of `bytes`. Returns false, and leaves `frame` unchanged, unless it is a valid frame
 * of this kind. */
bool frame_parse(struct slice bytes, enum frame_kind kind, struct frame *frame);

#endif
