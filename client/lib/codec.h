/* Table-driven conversion between the client's structs and protobuf.
 *
 * Each message of lapse.v1 has a table with the number, kind and offset of each field. The encoder, the decoder, the deep
 * copy and the destructor all use that table. proto/client_tables.py generates the structs and the tables.
 *
 * Why not nanopb's structs, as in the nodes: those have fixed bounds, so an older client could not read what a newer
 * cluster admits, and every message would be copied once more, field by field. */
#ifndef LAPSE_CLIENT_LIB_CODEC_H
#define LAPSE_CLIENT_LIB_CODEC_H

#include "base/bytes.h"

enum codec_kind {
    CODEC_UINT64,
    CODEC_INT64,
    CODEC_UINT32,
    CODEC_BOOL,
    CODEC_ENUM,    /* an int-sized enum */
    CODEC_STRING,  /* const char *; never NULL in a decoded struct */
    CODEC_BYTES,   /* struct lapse_bytes */
    CODEC_MESSAGE, /* a struct inside; written when it has content */
    CODEC_STRINGS, /* const char *const * and a size_t at count_offset; so are the two below */
    CODEC_ENUMS,
    CODEC_MESSAGES,
};

struct codec_message;

struct codec_field {
    uint32_t number;
    enum codec_kind kind;
    size_t offset;
    size_t count_offset; /* repeated fields */
    uint32_t count_max;  /* repeated fields: more of them make a message malformed */
    const struct codec_message *message;
    /* A message or a number in a oneof: offset in the outer struct of a bool that tells whether it was there; 0: none
     * (never the first member). A message that was not there is all zeros, its strings too. */
    size_t presence_offset;
};

struct codec_message {
    const char *name; /* "lapse.v1.Grant" */
    size_t size;      /* of the struct */
    const struct codec_field *fields;
    size_t n_fields;
    bool is_opaque; /* instead of fields: the struct begins with a struct lapse_bytes that is the whole message */
};

/* Appends the bytes of `object`. RESOURCE_EXHAUSTED at the buffer's bound. */
lapse_result codec_encode(const struct codec_message *message, const void *object, struct buf *out) LAPSE_MUST_USE;
/* Fills `object` (uninitialised before), which then owns memory. INTERNAL on malformed bytes, and nothing is filled.
 * Unknown fields are skipped: a newer cluster. */
lapse_result codec_decode(const struct codec_message *message, struct slice bytes, void *object,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Releases what a decoded object owns and zeroes it. Accepts a zeroed one. */
void codec_release(const struct codec_message *message, void *object);
/* A deep copy into `copy` (uninitialised before). */
void codec_copy(const struct codec_message *message, const void *object, void *copy);
/* True when every field has its default. */
bool codec_is_empty(const struct codec_message *message, const void *object);

#endif
