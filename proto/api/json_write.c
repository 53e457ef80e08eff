/* Converts an encoded message to a JSON tree in one pass, adding one member for each field. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/base64.h"
#include "base/check.h"
#include "base/wire.h"
#include "proto/api/json.h"
#include "proto/api/json_text.h"
#include "proto/api/schema_index.h"

/* The findings of one conversion. */
struct writing {
    bool unknown; /* Set if a field or enum value is unknown to this build. */
};

/* --- Strings and bytes -------------------------------------------------------------------------------------------- */

static json_t *repaired_text(struct slice text)
{
    struct buf repaired;
    buf_init(&repaired, 3 * text.len);
    while (text.len > 0) {
        uint32_t code;
        size_t len = utf8_decode(text.data, text.data + text.len, &code);
        CHECK(lapse_is_ok(len == 0 ? buf_append(&repaired, "\xEF\xBF\xBD", 3) : buf_append(&repaired, text.data, len)));
        len = len == 0 ? 1 : len;
        text = slice_of(text.data + len, text.len - len);
    }
    json_t *json = json_stringn((const char *)repaired.data, repaired.len);
    buf_free(&repaired);
    return json;
}

static json_t *text_json(struct slice text)
{
    json_t *json = json_stringn(text.len == 0 ? "" : (const char *)text.data, text.len);
    return json != NULL ? json : repaired_text(text);
}

static json_t *base64_json(struct slice bytes)
{
    char *text = base64_encode_new(bytes);
    json_t *json = json_string_nocheck(text);
    free(text);
    return json;
}

/* --- Numbers ------------------------------------------------------------------------------------------------------ */

/* Converts an enum value to its name. An unknown value, such as one from a newer cluster, stays a number. */
static json_t *enum_json(struct writing *writing, const struct schema_enum *enumeration, int32_t number)
{
    const struct schema_value *value = schema_value_by_number(enumeration, number);
    writing->unknown = writing->unknown || value == NULL;
    return value == NULL ? json_integer(number) : json_stringn_nocheck((const char *)value->name.data, value->name.len);
}

static json_t *long_json(bool has_sign, uint64_t value)
{
    char text[24];
    int len = has_sign ? snprintf(text, sizeof text, "%" PRId64, (int64_t)value)
                       : snprintf(text, sizeof text, "%" PRIu64, value);
    return json_stringn_nocheck(text, (size_t)len);
}

static json_t *number_json(struct writing *writing, const struct schema_field *field, uint64_t value)
{
    switch (field->type) {
    case SCHEMA_BOOL:
        return json_boolean(value != 0);
    case SCHEMA_ENUM:
        return enum_json(writing, field->enumeration, (int32_t)value);
    case SCHEMA_UINT32:
        return json_integer((uint32_t)value);
    default:
        return long_json(field->type == SCHEMA_INT64, value);
    }
}

/* --- Fields ------------------------------------------------------------------------------------------------------- */

static json_t *object_json(struct writing *writing, const struct schema_message *message, struct slice bytes,
                           unsigned depth);

/* Converts one value. Returns NULL if the bytes do not match the field's type. */
static json_t *value_json(struct writing *writing, const struct schema_field *field, const struct wire_field *in,
                          unsigned depth)
{
    if (in->type != (schema_is_number(field) ? WIRE_VARINT : WIRE_BYTES))
        return NULL;
    switch (field->type) {
    case SCHEMA_STRING:
        return text_json(in->bytes);
    case SCHEMA_BYTES:
        return base64_json(in->bytes);
    case SCHEMA_MESSAGE:
        return depth == JSON_DEPTH_MAX ? NULL : object_json(writing, field->message, in->bytes, depth + 1);
    default:
        return number_json(writing, field, in->value);
    }
}

/* Appends the numbers of a packed repeated field to `array`. */
static bool add_packed(struct writing *writing, const struct schema_field *field, struct slice packed, json_t *array)
{
    struct wire_reader reader = wire_reader(packed);
    uint64_t value;
    while (wire_next_element(&reader, &value))
        json_array_append_new(array, number_json(writing, field, value));
    return !reader.failed;
}

static bool add_element(struct writing *writing, const struct schema_field *field, const struct wire_field *in,
                        unsigned depth, json_t *object)
{
    const char *name = (const char *)field->name.data;
    json_t *array = json_object_getn(object, name, field->name.len);
    if (array == NULL) {
        array = json_array();
        json_object_setn_new_nocheck(object, name, field->name.len, array);
    }
    if (schema_is_number(field) && in->type == WIRE_BYTES)
        return add_packed(writing, field, in->bytes, array);
    return json_array_append_new(array, value_json(writing, field, in, depth)) == 0;
}

/* Returns true if the field has its default value, and therefore counts as absent. */
static bool is_default(const struct schema_field *field, const struct wire_field *in)
{
    return field->oneof == 0 && field->type != SCHEMA_MESSAGE && in->value == 0 && in->bytes.len == 0;
}

/* Adds a field to `object`. Returns false if the bytes do not match its type, or a singular field occurs twice. */
static bool add_field(struct writing *writing, const struct schema_field *field, const struct wire_field *in,
                      unsigned depth, json_t *object)
{
    if (field->repeated)
        return add_element(writing, field, in, depth, object);
    json_t *value = value_json(writing, field, in, depth);
    if (value != NULL && is_default(field, in)) {
        json_decref(value);
        return true;
    }
    size_t before = json_object_size(object);
    return json_object_setn_new_nocheck(object, (const char *)field->name.data, field->name.len, value) == 0 &&
           json_object_size(object) > before;
}

static json_t *object_json(struct writing *writing, const struct schema_message *message, struct slice bytes,
                           unsigned depth)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field in;
    json_t *object = json_object();
    bool ok = true;
    while (ok && wire_next(&reader, &in)) {
        const struct schema_field *field = schema_field_by_number(message, in.number);
        writing->unknown = writing->unknown || field == NULL;
        ok = field == NULL || add_field(writing, field, &in, depth, object);
    }
    if (ok && !reader.failed)
        return object;
    json_decref(object);
    return NULL;
}

json_t *json_value_of_message(const char *name, struct slice bytes, bool *newer)
{
    struct writing writing = {.unknown = false};
    const struct schema_message *message = schema_find_message(slice_str(name));
    json_t *value = message == NULL ? NULL : object_json(&writing, message, bytes, 0);
    if (newer != NULL)
        *newer = writing.unknown;
    return value;
}

/* --- Text output -------------------------------------------------------------------------------------------------- */

static int on_text(const char *text, size_t len, void *out)
{
    return lapse_is_ok(buf_append(out, text, len)) ? 0 : -1;
}

lapse_result json_of_value(json_t *value, struct buf *out)
{
    if (value == NULL)
        return lapse_failed(LAPSE_INVALID_ARGUMENT);
    int failed = json_dump_callback(value, on_text, out, JSON_COMPACT | JSON_ENCODE_ANY);
    json_decref(value);
    return failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

lapse_result json_of_message(const char *name, struct slice bytes, struct buf *out)
{
    const struct schema_message *message = schema_find_message(slice_str(name));
    if (message != NULL && json_text_put(message, bytes, out))
        return lapse_ok();
    return json_of_value(json_value_of_message(name, bytes, NULL), out);
}

lapse_result json_of_text(struct slice text, struct buf *out)
{
    return json_of_value(text_json(text), out);
}
