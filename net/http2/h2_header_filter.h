/* Shortens the header blocks that a server receives, before nghttp2 decodes them.
 *
 * nghttp2 closes the connection, with all of its calls, if one name or value exceeds 64 KiB. The filter replaces each
 * string that is longer than a frame with a filler. Like the original, the filler is too large for the HPACK table, so
 * the tables of both peers stay equal (RFC 7541, section 4.4). A block in a single frame needs no filter.
 *
 * The filter buffers nothing. It forwards each piece of the block as a CONTINUATION frame of its own:
 *
 *   HEADERS a | CONTINUATION b long-string c  -->  HEADERS | CONTINUATION a | ... b | ... filler | ... c | END_HEADERS
 *
 * It only finds the boundaries of the strings, and leaves all validation to nghttp2. Not thread-safe. */
#ifndef LAPSE_NET_HTTP2_H2_HEADER_FILTER_H
#define LAPSE_NET_HTTP2_H2_HEADER_FILTER_H

#include "base/bytes.h"

#define H2_FRAME_HEADER_SIZE 9
/* HTTP/2's smallest maximum frame size, which Lapse does not raise. */
#define H2_FRAME_BYTES 16384u

/* Receives bytes for nghttp2, which are valid only during the call. */
typedef void h2_forward_fn(void *arg, struct slice bytes);

/* The caller sets `forward` and `arg`, and zeroes the other members. */
struct h2_header_filter {
    h2_forward_fn *forward;
    void *arg;
    uint64_t omitted_bytes; /* The number of bytes by which the filter has shortened the current block. */
    bool is_in_block;
    /* The current frame. */
    uint8_t stream_id[4];
    bool is_last, awaits_padding_length;
    uint32_t frame_left, priority_left, padding;
    /* The current field. */
    enum { H2_FIELD_START, H2_FIELD_INDEX, H2_STRING_START, H2_STRING_LENGTH, H2_STRING_BYTES } state;
    uint8_t strings_left; /* 2 before a literal name, and 1 before a literal value. */
    uint8_t length[6], length_len;
    uint64_t string_left;
    bool is_omitted;
};

/* Starts a frame. Returns true if its payload must go through h2_header_filter_feed. Otherwise the caller passes the
 * whole frame to nghttp2. */
bool h2_header_filter_begin_frame(struct h2_header_filter *filter, const uint8_t header[H2_FRAME_HEADER_SIZE]);
/* Processes the next part of the frame's payload. Call it at least once for each frame, even if the frame is empty.
 * Returns false if the frame's padding or a string's length is invalid, after which the connection must be closed. */
bool h2_header_filter_feed(struct h2_header_filter *filter, struct slice payload);

#endif
