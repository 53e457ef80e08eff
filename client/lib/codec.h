/* Table-driven conversion between the client's structs and protobuf.
 *
 * Each message of lapse.v1 has a table with the number, kind and offset of each field. The encoder, the decoder, the
 * deep copy and the destructor all use that table. proto/client_tables.py generates the structs and the tables.
 *
 * Unlike the nodes, the client does not use nanopb's structs. They have fixed bounds, so an older client could not read
 * everything that a newer cluster accepts, and every message would need an additional copy, field by field. */
#ifndef LAPSE_CLIENT_LIB_CODEC_H
#define LAPSE_CLIENT_LIB_CODEC_H

#include "base/bytes.h"

enum codec_kind {
    CODEC_UINT64,
    CODEC_INT64,
    CODEC_UINT32,
    CODEC_BOOL,
    CODEC_ENUM,    /* An enum with the size of an int. */
    CODEC_STRING,  /* const char *; never NULL in a decoded struct. */
    CODEC_BYTES,   /* struct lapse_bytes */
    CODEC_MESSAGE, /* An embedded struct; encoded only if it is not empty. */
    /* An array of strings (const char *const *), whose length is a size_t at count_offset. The next two kinds are
     * arrays too. */
    CODEC_STRINGS,
    CODEC_ENUMS,
    CODEC_MESSAGES,
};

struct codec_message;

struct codec_field {
    uint32_t number;
    enum codec_kind kind;
    size_t offset;
    size_t count_offset; /* For a repeated field, the offset of its element count in the struct. */
    /* For a repeated field, the maximum number of elements. A message with more elements is malformed. */
    uint32_t count_max;
    const struct codec_message *message;
    /* For a message or number in a oneof, the offset of the bool in the outer struct that records its presence. The
     * offset is 0 for all other fields, so a presence flag must never be a struct's first member. An absent message is
     * all zeros, and its strings are NULL. */
    size_t presence_offset;
    /* For an enum in a oneof, the constant for a present value 0. The member is 0 if the field is absent. */
    uint32_t zero_constant;
};

struct codec_message {
    const char *name; /* For example "lapse.v1.Grant". */
    size_t size;      /* Size of the struct. */
    const struct codec_field *fields;
    size_t n_fields;
    /* If true, the message has no field table. Its struct starts with a struct lapse_bytes that holds the encoded
     * message. */
    bool is_opaque;
    /* The offset and the number of elements of the member `reserved`. Both are 0 unless the struct is public. */
    size_t reserved_offset, n_reserved;
};

/* Appends the encoding of `object` to `out`. Returns RESOURCE_EXHAUSTED if it exceeds the buffer's limit. */
lapse_result codec_encode(const struct codec_message *message, const void *object, struct buf *out) LAPSE_MUST_USE;
/* Decodes `bytes` into the uninitialized `object`, which the caller must release with codec_release. Returns INTERNAL
 * and leaves `object` unchanged if the bytes are malformed. Unknown fields from a newer cluster are skipped. */
lapse_result codec_decode(const struct codec_message *message, struct slice bytes, void *object,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Frees the memory that a decoded object owns, and zeroes the object. Accepts a zeroed object. */
void codec_release(const struct codec_message *message, void *object);
/* Writes a deep copy of `object` to the uninitialized `copy`. */
void codec_copy(const struct codec_message *message, const void *object, void *copy);
/* Returns true if every field has its default value. */
bool codec_is_empty(const struct codec_message *message, const void *object);
/* Returns true if `object`, or a struct that it contains or points to, sets an unknown member (reserved.h). */
bool codec_has_unknown_member(const struct codec_message *message, const void *object);

#endif
