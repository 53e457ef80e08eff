/* Writes JSON in one pass over the fields. This writer fails on any non-canonical encoding, which json_write.c then
 * handles.
 *
 * This second writer exists for speed. For 10,000 records, `time lapse audit export` shows 0.14 s of CPU time with it
 * and 0.42 s with jansson's tree alone. For `time lapse audit verify`, the figures are 0.12 s and 0.38 s. */
#include "proto/api/json_text.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/base64.h"
#include "base/wire.h"
#include "proto/api/json.h"

struct writing {
    struct buf *out;
    bool failed; /* Set at the first error, and never cleared. */
};

static void put_raw(struct writing *writing, const void *text, size_t len)
{
    writing->failed = writing->failed || !lapse_is_ok(buf_append(writing->out, text, len));
}

/* Writes a comma, unless the output ends with an opening brace or bracket. */
static void put_comma(struct writing *writing)
{
    uint8_t last = writing->out->data[writing->out->len - 1];
    if (last != '{' && last != '[')
        put_raw(writing, ",", 1);
}

/* --- Values ------------------------------------------------------------------------------------------------------- */

static bool is_simple(struct slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] < 0x20 || text.data[i] >= 0x80 || text.data[i] == '"' || text.data[i] == '\\')
            return false;
    return true;
}

static void put_text(struct writing *writing, struct slice text)
{
    if (!is_simple(text)) {
        writing->failed = writing->failed || !lapse_is_ok(json_of_text(text, writing->out));
        return;
    }
    put_raw(writing, "\"", 1);
    if (text.len > 0)
        put_raw(writing, text.data, text.len);
    put_raw(writing, "\"", 1);
}

static void put_base64(struct writing *writing, struct slice bytes)
{
    put_raw(writing, "\"", 1);
    writing->failed = writing->failed || !lapse_is_ok(base64_append(writing->out, bytes));
    put_raw(writing, "\"", 1);
}

static void put_long(struct writing *writing, bool has_sign, uint64_t value)
{
    char text[24];
    int len = has_sign ? snprintf(text, sizeof text, "\"%" PRId64 "\"", (int64_t)value)
                       : snprintf(text, sizeof text, "\"%" PRIu64 "\"", value);
    put_raw(writing, text, (size_t)len);
}

static void put_enum(struct writing *writing, const struct schema_enum *enumeration, int32_t number)
{
    const struct schema_value *value = schema_value_by_number(enumeration, number);
    writing->failed = writing->failed || value == NULL;
    if (value != NULL)
        put_text(writing, value->name);
}

static void put_number(struct writing *writing, const struct schema_field *field, uint64_t value)
{
    char text[16];
    if (field->type == SCHEMA_BOOL)
        put_raw(writing, value != 0 ? "true" : "false", value != 0 ? 4 : 5);
    else if (field->type == SCHEMA_ENUM)
        put_enum(writing, field->enumeration, (int32_t)value);
    else if (field->type == SCHEMA_UINT32)
        put_raw(writing, text, (size_t)snprintf(text, sizeof text, "%" PRIu32, (uint32_t)value));
    else
        put_long(writing, field->type == SCHEMA_INT64, value);
}

/* --- Fields ------------------------------------------------------------------------------------------------------- */

static void put_object(struct writing *writing, const struct schema_message *message, struct slice bytes,
                       unsigned depth);

static void put_value(struct writing *writing, const struct schema_field *field, const struct wire_field *in,
                      unsigned depth)
{
    if (in->type != (schema_is_number(field) ? WIRE_VARINT : WIRE_BYTES))
        writing->failed = true;
    else if (field->type == SCHEMA_STRING)
        put_text(writing, in->bytes);
    else if (field->type == SCHEMA_BYTES)
        put_base64(writing, in->bytes);
    else if (field->type == SCHEMA_MESSAGE)
        put_object(writing, field->message, in->bytes, depth + 1);
    else
        put_number(writing, field, in->value);
}

/* Writes one occurrence of a repeated field. Occurrences are consecutive, and numbers are packed into one
 * occurrence. */
static void put_element(struct writing *writing, const struct schema_field *field, const struct wire_field *in,
                        unsigned depth)
{
    if (schema_is_number(field) && in->type == WIRE_BYTES) {
        struct wire_reader reader = wire_reader(in->bytes);
        uint64_t value;
        while (!writing->failed && wire_next_element(&reader, &value)) {
            put_comma(writing);
            put_number(writing, field, value);
        }
        writing->failed = writing->failed || reader.failed;
    } else {
        put_comma(writing);
        put_value(writing, field, in, depth);
    }
}

static void put_name(struct writing *writing, const struct schema_field *field)
{
    put_comma(writing);
    put_raw(writing, "\"", 1);
    put_raw(writing, field->name.data, field->name.len);
    put_raw(writing, field->repeated ? "\":[" : "\":", field->repeated ? 3 : 2);
}

/* Returns true for a field that Lapse's encoders never write, because it is unknown, out of order, duplicated or
 * empty. */
static bool is_unusual(const struct schema_field *field, const struct schema_field *last, const struct wire_field *in)
{
    if (field == NULL || (last != NULL && field->number < last->number) || (field == last && !field->repeated))
        return true;
    return !field->repeated && field->oneof == 0 && field->type != SCHEMA_MESSAGE && in->value == 0 &&
           in->bytes.len == 0;
}

static void put_object(struct writing *writing, const struct schema_message *message, struct slice bytes,
                       unsigned depth)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field in;
    const struct schema_field *last = NULL;
    put_raw(writing, "{", 1);
    while (!writing->failed && wire_next(&reader, &in)) {
        const struct schema_field *field = schema_field_by_number(message, in.number);
        writing->failed = depth > JSON_DEPTH_MAX || is_unusual(field, last, &in);
        if (writing->failed)
            return;
        if (field != last && last != NULL && last->repeated)
            put_raw(writing, "]", 1);
        if (field != last)
            put_name(writing, field);
        if (field->repeated)
            put_element(writing, field, &in, depth);
        else
            put_value(writing, field, &in, depth);
        last = field;
    }
    if (last != NULL && last->repeated)
        put_raw(writing, "]", 1);
    put_raw(writing, "}", 1);
    writing->failed = writing->failed || reader.failed;
}

bool json_text_put(const struct schema_message *message, struct slice bytes, struct buf *out)
{
    struct writing writing = {.out = out};
    size_t before = out->len;
    put_object(&writing, message, bytes, 0);
    if (writing.failed)
        out->len = before;
    return !writing.failed;
}
