#include "net/http2/h2_header_filter.h"

#include <nghttp2/nghttp2.h>

#include "base/minmax.h"

/* Huffman coding uses at most 30 bits for a byte, so the original of a filler also exceeds the table. */
#define FILLER_BYTES NGHTTP2_DEFAULT_HEADER_TABLE_SIZE
_Static_assert(H2_FRAME_BYTES * 8 / 30 >= FILLER_BYTES, "an omitted string must not fit into the HPACK table");
#define PRIORITY_BYTES 5
/* The parts of the bytes of an HPACK integer (RFC 7541, section 5.1). */
#define HAS_MORE 0x80u
#define SEVEN_BITS 0x7Fu

static void forward_frame(const struct h2_header_filter *filter, uint8_t type, uint8_t flags, struct slice payload)
{
    uint8_t header[H2_FRAME_HEADER_SIZE] = {0, (uint8_t)(payload.len >> 8), (uint8_t)payload.len, type, flags};
    memcpy(header + 5, filter->stream_id, sizeof filter->stream_id);
    filter->forward(filter->arg, slice_of(header, sizeof header));
    if (payload.len > 0)
        filter->forward(filter->arg, payload);
}

static void forward_piece(const struct h2_header_filter *filter, struct slice piece)
{
    if (piece.len > 0)
        forward_frame(filter, NGHTTP2_CONTINUATION, NGHTTP2_FLAG_NONE, piece);
}

/* The filler of a value starts with a slash, so that it is also a valid path. */
static void forward_filler(const struct h2_header_filter *filter)
{
    uint8_t string[3 + FILLER_BYTES] = {SEVEN_BITS, HAS_MORE | ((FILLER_BYTES - SEVEN_BITS) & SEVEN_BITS),
                                        (FILLER_BYTES - SEVEN_BITS) >> 7};
    memset(string + 3, 'x', FILLER_BYTES);
    string[3] = filter->strings_left == 1 ? '/' : 'x';
    forward_piece(filter, slice_of(string, sizeof string));
}

bool h2_header_filter_begin_frame(struct h2_header_filter *filter, const uint8_t header[H2_FRAME_HEADER_SIZE])
{
    const uint32_t len = (uint32_t)header[0] << 16 | (uint32_t)header[1] << 8 | header[2];
    const uint8_t type = header[3], flags = header[4];
    const bool is_last = (flags & NGHTTP2_FLAG_END_HEADERS) != 0, is_first = !filter->is_in_block;
    if (is_first && type == NGHTTP2_HEADERS)
        filter->omitted_bytes = 0;
    if (len > H2_FRAME_BYTES || (is_first ? type != NGHTTP2_HEADERS || is_last : type != NGHTTP2_CONTINUATION))
        return false;
    memcpy(filter->stream_id, header + 5, sizeof filter->stream_id);
    filter->is_in_block = true;
    filter->is_last = is_last;
    filter->frame_left = len;
    filter->padding = 0;
    filter->awaits_padding_length = is_first && (flags & NGHTTP2_FLAG_PADDED) != 0;
    filter->priority_left = is_first && (flags & NGHTTP2_FLAG_PRIORITY) != 0 ? PRIORITY_BYTES : 0;
    if (is_first)
        forward_frame(filter, NGHTTP2_HEADERS, flags & NGHTTP2_FLAG_END_STREAM, slice_of(NULL, 0));
    return true;
}

static void begin_next_string(struct h2_header_filter *filter)
{
    filter->state = filter->strings_left > 0 ? H2_STRING_START : H2_FIELD_START;
}

/* Reads the first byte of a field or of a change of the table's size (RFC 7541, section 6). */
static void begin_field(struct h2_header_filter *filter, uint8_t byte)
{
    const uint8_t mask = byte >= 0x80 ? 0x7F : byte >= 0x40 ? 0x3F : byte >= 0x20 ? 0x1F : 0x0F;
    const bool is_literal = mask == 0x3F || mask == 0x0F;
    filter->strings_left = !is_literal ? 0 : (byte & mask) == 0 ? 2 : 1;
    if ((byte & mask) == mask)
        filter->state = H2_FIELD_INDEX;
    else
        begin_next_string(filter);
}

static void count_string_bytes(struct h2_header_filter *filter, size_t n)
{
    filter->string_left -= n;
    filter->state = H2_STRING_BYTES;
    if (filter->string_left > 0)
        return;
    filter->strings_left--;
    filter->is_omitted = false;
    begin_next_string(filter);
}

/* Reads a further byte of a long string's length. The length is forwarded only when it is complete. */
static bool continue_length(struct h2_header_filter *filter, uint8_t byte)
{
    if (filter->length_len == sizeof filter->length)
        return false;
    filter->string_left += (uint64_t)(byte & SEVEN_BITS) << (7 * (filter->length_len - 1));
    filter->length[filter->length_len++] = byte;
    if ((byte & HAS_MORE) != 0)
        return true;
    filter->is_omitted = filter->string_left > H2_FRAME_BYTES;
    if (filter->is_omitted) {
        filter->omitted_bytes += filter->string_left - FILLER_BYTES;
        forward_filler(filter);
    } else {
        forward_piece(filter, slice_of(filter->length, filter->length_len));
    }
    count_string_bytes(filter, 0);
    return true;
}

/* Removes the bytes from `block` that can be forwarded unchanged. */
static void skip_unchanged(struct h2_header_filter *filter, struct slice *block)
{
    while (block->len > 0 && filter->state != H2_STRING_LENGTH && !filter->is_omitted) {
        const uint8_t byte = block->data[0];
        size_t n = 1;
        if (filter->state == H2_FIELD_START) {
            begin_field(filter, byte);
        } else if (filter->state == H2_FIELD_INDEX) {
            if ((byte & HAS_MORE) == 0)
                begin_next_string(filter);
        } else if (filter->state == H2_STRING_BYTES) {
            n = min_u64(block->len, filter->string_left);
            count_string_bytes(filter, n);
        } else if ((byte & SEVEN_BITS) < SEVEN_BITS) {
            filter->string_left = byte & SEVEN_BITS;
            count_string_bytes(filter, 0);
        } else {
            return;
        }
        *block = slice_skip(*block, n);
    }
}

static bool filter_block(struct h2_header_filter *filter, struct slice block)
{
    for (;;) {
        const struct slice start = block;
        skip_unchanged(filter, &block);
        forward_piece(filter, slice_of(start.data, start.len - block.len));
        if (block.len == 0)
            return true;
        size_t n = 1;
        if (filter->is_omitted) {
            n = min_u64(block.len, filter->string_left);
            count_string_bytes(filter, n);
        } else if (filter->state == H2_STRING_START) {
            filter->state = H2_STRING_LENGTH;
            filter->string_left = SEVEN_BITS;
            filter->length[0] = block.data[0];
            filter->length_len = 1;
        } else if (!continue_length(filter, block.data[0])) {
            return false;
        }
        block = slice_skip(block, n);
    }
}

bool h2_header_filter_feed(struct h2_header_filter *filter, struct slice payload)
{
    for (; payload.len > 0 && (filter->awaits_padding_length || filter->priority_left > 0); filter->frame_left--) {
        if (filter->awaits_padding_length)
            filter->padding = payload.data[0];
        else
            filter->priority_left--;
        filter->awaits_padding_length = false;
        payload = slice_skip(payload, 1);
        if (filter->padding + filter->priority_left >= filter->frame_left)
            return false;
    }
    const size_t block_left = filter->frame_left > filter->padding ? filter->frame_left - filter->padding : 0;
    filter->frame_left -= (uint32_t)payload.len;
    if (!filter_block(filter, slice_of(payload.data, min_u64(payload.len, block_left))))
        return false;
    if (filter->frame_left > 0)
        return true;
    if (filter->awaits_padding_length || filter->priority_left > 0 ||
        (filter->is_last && filter->state != H2_FIELD_START))
        return false;
    filter->is_in_block = !filter->is_last;
    if (filter->is_last)
        forward_frame(filter, NGHTTP2_CONTINUATION, NGHTTP2_FLAG_END_HEADERS, slice_of(NULL, 0));
    return true;
}
