/* Reads and writes the protobuf wire format (https://protobuf.dev/programming-guides/encoding/) without generated
 * structs. It is used for data that is decoded a million times per second: commands, snapshots, log entries and peer
 * messages. Decoded strings are slices of the input, so nothing is copied or allocated. The schemas are in
 * proto/lapse/disk/v1 and proto/lapse/peer/v1, and a test checks round trips through a generated codec.
 *
 * A writer appends to a `struct buf` and fails only when the buffer reaches its limit. The failure is recorded in the
 * writer, so the caller checks once at the end of a message. */
#ifndef LAPSE_BASE_WIRE_H
#define LAPSE_BASE_WIRE_H

#include "base/bytes.h"

enum wire_type { WIRE_VARINT = 0, WIRE_FIXED64 = 1, WIRE_BYTES = 2, WIRE_FIXED32 = 5 };

struct wire_writer {
    struct buf *out;
    bool failed; /* Set permanently when the buffer reaches its limit. */
};

static inline struct wire_writer wire_writer(struct buf *out)
{
    return (struct wire_writer){out, false};
}

/* Writes a varint field. As in proto3, a field that is 0 or empty is omitted, so that each value has one encoding. */
void wire_put_uint(struct wire_writer *writer, uint32_t field, uint64_t value);
/* Writes a varint field even if it is 0. Use it for a member of a oneof, where 0 differs from an absent member. */
void wire_put_present_uint(struct wire_writer *writer, uint32_t field, uint64_t value);
void wire_put_fixed64(struct wire_writer *writer, uint32_t field, uint64_t value);
void wire_put_bytes(struct wire_writer *writer, uint32_t field, struct slice value);
/* Begins a nested message, which is written even if it is empty. To finish the message, pass the returned offset to
 * wire_end. */
size_t wire_begin(struct wire_writer *writer, uint32_t field);
void wire_end(struct wire_writer *writer, size_t mark);
/* Writes one element of a packed repeated field, between wire_begin and wire_end. */
void wire_put_element(struct wire_writer *writer, uint64_t value);

struct wire_reader {
    const uint8_t *at;
    const uint8_t *end;
    bool failed; /* Set permanently on truncated input, an overlong varint or an unknown wire type. */
};

struct wire_field {
    uint32_t number;
    enum wire_type type;
    uint64_t value;     /* The value of a VARINT, FIXED64 or FIXED32 field. */
    struct slice bytes; /* The value of a BYTES field, borrowed from the input. */
};

static inline struct wire_reader wire_reader(struct slice bytes)
{
    /* NULL + 0 is undefined in C. */
    return (struct wire_reader){bytes.data, bytes.len == 0 ? bytes.data : bytes.data + bytes.len, false};
}

/* Reads the next field. Returns false at the end of the input, or on malformed input, which also sets reader->failed.
 * The caller handles unknown fields. The disk and peer formats reject them, because they indicate a newer writer. */
bool wire_next(struct wire_reader *reader, struct wire_field *field);
/* Consumes the first field of a list that has already been validated. Returns false at the end of the list. */
bool wire_take(struct slice *list, struct wire_field *field);
/* Reads the next element of a packed field from a reader over the field's bytes. Returns false like wire_next. */
bool wire_next_element(struct wire_reader *reader, uint64_t *value);
/* Returns the number of consecutive fields with this number at the reader's position, without consuming them. */
size_t wire_count(const struct wire_reader *reader, uint32_t number);
/* Returns the number of fields with this number anywhere in `message`. It stops at malformed input. */
size_t wire_count_all(struct slice message, uint32_t number);
/* Returns the last field with this number, or a zeroed field if there is none. It stops at malformed input. */
struct wire_field wire_find(struct slice message, uint32_t number);

#endif
