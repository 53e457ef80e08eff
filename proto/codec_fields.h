/* The building blocks of the generated codecs (proto/codecs.py). Each reads or writes one field, according to the type
 * of the struct member. Only generated code includes this header. The readers reject empty strings and zeros, which no
 * writer produces. */
#ifndef LAPSE_PROTO_CODEC_FIELDS_H
#define LAPSE_PROTO_CODEC_FIELDS_H

#include "base/arena.h"
#include "base/check.h"
#include "base/wire.h"
#include "proto/command/fields.h"

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static inline bool all_zero(const uint8_t *bytes, size_t len)
{
    uint8_t any = 0;
    for (size_t i = 0; i < len; i++)
        any |= bytes[i];
    return any == 0;
}

#define FIXED_BYTES(id)                                                                                                \
    static inline void write_##id(struct wire_writer *out, uint32_t number, struct id value)                           \
    {                                                                                                                  \
        if (!all_zero(value.bytes, sizeof value.bytes))                                                                \
            wire_put_bytes(out, number, slice_of(value.bytes, sizeof value.bytes));                                    \
    }                                                                                                                  \
    static inline bool read_##id(const struct wire_field *field, size_t max, struct id *value)                         \
    {                                                                                                                  \
        (void)max;                                                                                                     \
        if (field->type != WIRE_BYTES || field->bytes.len != sizeof value->bytes)                                      \
            return false;                                                                                              \
        memcpy(value->bytes, field->bytes.data, sizeof value->bytes);                                                  \
        return !all_zero(value->bytes, sizeof value->bytes);                                                           \
    }
FIXED_BYTES(grant_id)
FIXED_BYTES(random_id)
FIXED_BYTES(request_key)
#undef FIXED_BYTES

static inline void write_id_text(struct wire_writer *out, uint32_t number, struct grant_id id)
{
    char text[GRANT_ID_TEXT_SIZE];
    if (grant_id_is_zero(id))
        return;
    grant_id_format(id, text);
    wire_put_bytes(out, number, slice_of(text, sizeof text - 1));
}

static inline void write_text(struct wire_writer *out, uint32_t number, const char *text)
{
    wire_put_bytes(out, number, slice_str(text));
}

#define WRITE_BYTES(out, number, member)                                                                               \
    _Generic((member),                                                                                                 \
        struct slice: wire_put_bytes,                                                                                  \
        struct grant_id: write_grant_id,                                                                               \
        struct random_id: write_random_id,                                                                             \
        struct request_key: write_request_key)(out, number, member)
/* Writes a string field. A grant ID is converted to its text form. */
#define WRITE_STRING(out, number, member)                                                                              \
    _Generic((member), struct slice: wire_put_bytes, struct grant_id: write_id_text, const char *: write_text)(        \
        out, number, member)

/* Appends a list whose items are already encoded. */
static inline void write_items(struct wire_writer *out, struct slice items)
{
    if (!out->failed && !lapse_is_ok(buf_append(out->out, items.data, items.len)))
        out->failed = true;
}

#define WRITE_MESSAGE(out, number, fields)                                                                             \
    do {                                                                                                               \
        size_t mark = wire_begin(out, number);                                                                         \
        fields;                                                                                                        \
        wire_end(out, mark);                                                                                           \
    } while (0)
/* Works like WRITE_MESSAGE, but omits an empty message. */
#define WRITE_MESSAGE_FILLED(writer, number, fields)                                                                   \
    do {                                                                                                               \
        size_t start = (writer)->out->len, mark = wire_begin(writer, number);                                          \
        fields;                                                                                                        \
        if ((writer)->out->len == mark)                                                                                \
            (writer)->out->len = start;                                                                                \
        else                                                                                                           \
            wire_end(writer, mark);                                                                                    \
    } while (0)

/* --- Reading ------------------------------------------------------------------------------------------------------ */

static inline bool read_slice(const struct wire_field *field, size_t max, struct slice *value)
{
    *value = field->bytes;
    return field->type == WIRE_BYTES && field->bytes.len > 0 && field->bytes.len <= max;
}

#define READ_BYTES(field, max, member)                                                                                 \
    _Generic(&(member),                                                                                                \
        struct slice *: read_slice,                                                                                    \
        struct grant_id *: read_grant_id,                                                                              \
        struct random_id *: read_random_id,                                                                            \
        struct request_key *: read_request_key)(field, max, &(member))

static inline bool read_id_text(const struct wire_field *field, size_t max, struct grant_id *id)
{
    (void)max;
    return field->type == WIRE_BYTES && lapse_is_ok(grant_id_parse(field->bytes, id));
}

/* Reads a field that WRITE_STRING has written. */
#define READ_STRING(field, max, member)                                                                                \
    _Generic(&(member), struct slice *: read_slice, struct grant_id *: read_id_text)(field, max, &(member))

/* Reads a number into a member of any integer type, and fails if it does not fit. */
#define READ_NUMBER(field, wire, max, member)                                                                          \
    ({                                                                                                                 \
        __typeof__(&(member)) destination = &(member);                                                                 \
        uint64_t number = (field)->value;                                                                              \
        *destination = (__typeof__(*destination))number;                                                               \
        (field)->type == (wire) && number > 0 && number <= (uint64_t)(max) && (uint64_t)*destination == number &&      \
            (sizeof *destination < 8 || (__typeof__(*destination))-1 > 0 || number <= INT64_MAX);                      \
    })

static inline bool read_moment(const struct wire_field *field, int64_t *value)
{
    *value = (int64_t)field->value;
    return field->type == WIRE_VARINT && *value != 0 && *value >= -LIMIT_TIME_MS_MAX && *value <= LIMIT_TIME_MS_MAX;
}

/* Adds the field between `at` and `end` to a repeated field that is kept in encoded form, by extending the slice
 * `list`. */
static inline bool read_item(struct slice *list, uint32_t *n, const uint8_t *at, const uint8_t *end)
{
    if ((*n)++ == 0)
        list->data = at;
    list->len = (size_t)(end - list->data);
    return true;
}

/* Zeroes a member and returns its address. This is needed because a union's initializer clears only its first
 * member. */
#define READ_PART(member)                                                                                              \
    ({                                                                                                                 \
        __typeof__(&(member)) part = &(member);                                                                        \
        memset(part, 0, sizeof *part);                                                                                 \
        part;                                                                                                          \
    })
/* Sets the tag of a union to the number of the field. Fails if another alternative has been read. */
#define READ_ALTERNATIVE(field, tag) ((field)->type == WIRE_BYTES && (tag) == 0 && ((tag) = (field)->number) != 0)
/* Appends a zeroed element to an array of messages, and returns its address. */
#define READ_ITEM(items, count)                                                                                        \
    ({                                                                                                                 \
        __typeof__(&(items)[0]) item = &(items)[(count)++];                                                            \
        memset(item, 0, sizeof *item);                                                                                 \
        item;                                                                                                          \
    })
/* Allocates a list when its first item is read. Fields are in ascending order, so the other items follow
 * immediately. */
#define READ_LIST(arena, reader, number, items, count)                                                                 \
    ((count) > 0 || ((items) = arena_alloc(arena, (1 + wire_count(reader, number)) * sizeof *(items)), (items) != NULL))

#endif
