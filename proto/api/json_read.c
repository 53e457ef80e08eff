/* Converts JSON to an encoded message. Fields are written in ascending order regardless of their order in the JSON, so
 * each message has exactly one encoding. */
#include <stdlib.h>

#include "base/base64.h"
#include "base/check.h"
#include "base/limits.h"
#include "base/wire.h"
#include "proto/api/json.h"
#include "proto/api/json_number.h"
#include "proto/api/schema_index.h"

struct parser {
    struct wire_writer writer;
    struct lapse_error *error;
    const struct schema_message *message; /* The message being read, for error messages. */
    bool has_quoted_numbers;              /* json_number_quote has changed the input. */
    bool accepts_any_base64;
};

#define SLICE(slice) (int)(slice).len, (const char *)(slice).data

static lapse_result refuse_field(const struct parser *parser, const struct schema_field *field, const char *wanted)
{
    return lapse_fail(parser->error, LAPSE_INVALID_ARGUMENT, "field \"%.*s\" of %.*s must be %s", SLICE(field->name),
                      SLICE(parser->message->name), wanted);
}

/* --- Numbers ------------------------------------------------------------------------------------------------------ */

static struct slice string_of(const json_t *value)
{
    return slice_of(json_string_value(value), json_string_length(value));
}

static bool is_quoted_number(const struct parser *parser, const json_t *value)
{
    return parser->has_quoted_numbers && slice_starts_with(string_of(value), slice_str(JSON_NUMBER_MARK));
}

/* Reads an integer from a JSON number or string. The range is from `-negative_max` to `max`, and a negative result is
 * in two's complement. */
static bool read_integer(const struct parser *parser, const json_t *value, uint64_t negative_max, uint64_t max,
                         uint64_t *number)
{
    const json_int_t plain = json_integer_value(value);
    struct json_integer integer = {plain < 0, plain < 0 ? -(uint64_t)plain : (uint64_t)plain};
    const struct slice text =
        is_quoted_number(parser, value) ? slice_skip(string_of(value), strlen(JSON_NUMBER_MARK)) : string_of(value);
    if (!json_is_integer(value) && !json_number_parse(text, &integer))
        return false;
    *number = integer.is_negative ? -integer.magnitude : integer.magnitude;
    return integer.magnitude <= (integer.is_negative ? negative_max : max);
}

static bool read_enum(const struct parser *parser, const struct schema_enum *enumeration, const json_t *value,
                      uint64_t *number)
{
    const struct schema_value *found = schema_value_by_name(enumeration, string_of(value));
    if (found == NULL)
        return read_integer(parser, value, INT32_MAX + 1ull, INT32_MAX, number);
    *number = (uint64_t)(int64_t)found->number;
    return true;
}

static lapse_result read_number(const struct parser *parser, const struct schema_field *field, const json_t *value,
                                uint64_t *number)
{
    switch (field->type) {
    case SCHEMA_BOOL:
        *number = json_is_true(value);
        return json_is_boolean(value) ? lapse_ok() : refuse_field(parser, field, "true or false");
    case SCHEMA_ENUM:
        return read_enum(parser, field->enumeration, value, number)
                   ? lapse_ok()
                   : refuse_field(parser, field, "one of the value names of its enum");
    case SCHEMA_INT64:
        return read_integer(parser, value, INT64_MAX + 1ull, INT64_MAX, number)
                   ? lapse_ok()
                   : refuse_field(parser, field, "a signed 64-bit integer");
    case SCHEMA_UINT64:
        return read_integer(parser, value, 0, UINT64_MAX, number)
                   ? lapse_ok()
                   : refuse_field(parser, field, "an unsigned 64-bit integer");
    default:
        CHECK(field->type == SCHEMA_UINT32);
        return read_integer(parser, value, 0, UINT32_MAX, number)
                   ? lapse_ok()
                   : refuse_field(parser, field, "an unsigned 32-bit integer");
    }
}

/* --- Strings, bytes and messages ---------------------------------------------------------------------------------- */

/* Writes a length-delimited field. An empty value is written only if it is an element of a list or a member of a
 * oneof. */
static void put_bytes(struct parser *parser, const struct schema_field *field, struct slice bytes)
{
    if (bytes.len == 0 && (field->repeated || field->oneof != 0))
        wire_end(&parser->writer, wire_begin(&parser->writer, field->number));
    else
        wire_put_bytes(&parser->writer, field->number, bytes);
}

/* Converts the URL-safe alphabet to the standard one, and pads text that has no padding. Returns the new length. */
static size_t standardize_base64(char *text, size_t len)
{
    const bool is_padded = memchr(text, '=', len) != NULL;
    for (size_t i = 0; i < len; i++)
        text[i] = (char)(text[i] == '-' ? '+' : text[i] == '_' ? '/' : text[i]);
    while (!is_padded && len % 4 != 0)
        text[len++] = '=';
    return len;
}

static lapse_result convert_bytes(struct parser *parser, const struct schema_field *field, const json_t *value)
{
    size_t size = json_string_length(value), len = 0;
    if (!json_is_string(value))
        return refuse_field(parser, field, "a base64 string");
    char *text = memcpy(mem_alloc(size + sizeof "==="), json_string_value(value), size);
    size = parser->accepts_any_base64 ? standardize_base64(text, size) : size;
    uint8_t *bytes = mem_alloc(size / 4 * 3 + 1);
    bool ok = base64_decode(slice_of(text, size), bytes, &len);
    free(text);
    if (ok)
        put_bytes(parser, field, slice_of(bytes, len));
    free(bytes);
    return ok ? lapse_ok() : refuse_field(parser, field, "a base64 string");
}

static lapse_result convert_message(struct parser *parser, const struct schema_message *message, const json_t *object,
                                    unsigned depth);

static lapse_result convert_nested(struct parser *parser, const struct schema_field *field, const json_t *value,
                                   unsigned depth)
{
    const struct schema_message *outer = parser->message;
    if (!json_is_object(value))
        return refuse_field(parser, field, "an object");
    if (depth == JSON_DEPTH_MAX)
        return refuse_field(parser, field, "nested less deeply");
    size_t mark = wire_begin(&parser->writer, field->number);
    lapse_result result = convert_message(parser, field->message, value, depth + 1);
    wire_end(&parser->writer, mark);
    parser->message = outer;
    return result;
}

static lapse_result convert_value(struct parser *parser, const struct schema_field *field, const json_t *value,
                                  unsigned depth)
{
    uint64_t number;
    if (field->type == SCHEMA_BYTES)
        return convert_bytes(parser, field, value);
    if (field->type == SCHEMA_MESSAGE)
        return convert_nested(parser, field, value, depth);
    if (field->type == SCHEMA_STRING) {
        if (!json_is_string(value) || is_quoted_number(parser, value))
            return refuse_field(parser, field, "a string");
        put_bytes(parser, field, string_of(value));
        return lapse_ok();
    }
    lapse_result result = read_number(parser, field, value, &number);
    if (lapse_is_ok(result) && field->oneof != 0)
        wire_put_present_uint(&parser->writer, field->number, number);
    else if (lapse_is_ok(result))
        wire_put_uint(&parser->writer, field->number, number);
    return result;
}

/* --- Fields ------------------------------------------------------------------------------------------------------- */

static lapse_result convert_array(struct parser *parser, const struct schema_field *field, const json_t *array,
                                  unsigned depth)
{
    lapse_result result = lapse_ok();
    if (!json_is_array(array))
        return refuse_field(parser, field, "an array");
    if (json_array_size(array) == 0)
        return result;
    size_t mark = schema_is_number(field) ? wire_begin(&parser->writer, field->number) : 0;
    for (size_t i = 0; i < json_array_size(array) && lapse_is_ok(result); i++) {
        uint64_t number;
        if (!schema_is_number(field)) {
            result = convert_value(parser, field, json_array_get(array, i), depth);
            continue;
        }
        result = read_number(parser, field, json_array_get(array, i), &number);
        if (lapse_is_ok(result))
            wire_put_element(&parser->writer, number);
    }
    if (schema_is_number(field))
        wire_end(&parser->writer, mark);
    return result;
}

static const json_t *find_member(const json_t *object, struct slice name)
{
    const json_t *value = json_object_getn(object, (const char *)name.data, name.len);
    return json_is_null(value) ? NULL : value;
}

static bool has_field(const struct schema_message *message, const char *name)
{
    for (size_t i = 0; i < message->n_fields; i++)
        if (slice_equal(message->fields[i].name, slice_str(name)) ||
            slice_equal(message->fields[i].json_name, slice_str(name)))
            return true;
    return false;
}

static lapse_result check_names(const struct parser *parser, const json_t *object)
{
    const char *name;
    json_t *value;
    json_object_foreach ((json_t *)(uintptr_t)object, name, value) {
        if (!has_field(parser->message, name))
            return lapse_fail(parser->error, LAPSE_INVALID_ARGUMENT, "%.*s has no field \"%.64s\"",
                              SLICE(parser->message->name), name);
    }
    return lapse_ok();
}

static lapse_result convert_field(struct parser *parser, const struct schema_field *field, const json_t *object,
                                  unsigned depth, uint32_t *oneof)
{
    const json_t *value = find_member(object, field->name), *camel = find_member(object, field->json_name);
    if (value != NULL && camel != NULL && !slice_equal(field->name, field->json_name))
        return refuse_field(parser, field, "given only once, in snake_case or in camelCase");
    value = value != NULL ? value : camel;
    if (value == NULL)
        return lapse_ok();
    if (field->oneof != 0 && *oneof == field->oneof)
        return refuse_field(parser, field, "the only field of its oneof that is set");
    *oneof = field->oneof != 0 ? field->oneof : *oneof;
    return field->repeated ? convert_array(parser, field, value, depth) : convert_value(parser, field, value, depth);
}

static lapse_result convert_message(struct parser *parser, const struct schema_message *message, const json_t *object,
                                    unsigned depth)
{
    uint32_t oneof = 0; /* One variable suffices, because no message has two oneofs with interleaved field numbers. */
    parser->message = message;
    lapse_result result = check_names(parser, object);
    for (size_t i = 0; i < message->n_fields && lapse_is_ok(result); i++)
        result = convert_field(parser, &message->fields[i], object, depth, &oneof);
    if (lapse_is_ok(result) && parser->writer.failed)
        result = lapse_fail(parser->error, LAPSE_RESOURCE_EXHAUSTED, "the message is too large");
    return result;
}

static lapse_result convert_root(struct parser *parser, const char *name, const json_t *value)
{
    const struct schema_message *message = schema_find_message(slice_str(name));
    if (message == NULL)
        return lapse_fail(parser->error, LAPSE_INVALID_ARGUMENT, "unknown message type %s", name);
    if (!json_is_object(value))
        return lapse_fail(parser->error, LAPSE_INVALID_ARGUMENT, "%s must be a JSON object", name);
    return convert_message(parser, message, value, 0);
}

lapse_result json_value_to_message(const char *name, const json_t *value, struct buf *out, struct lapse_error *error)
{
    return convert_root(&(struct parser){.writer = wire_writer(out), .error = error}, name, value);
}

lapse_result json_to_message(const char *name, struct slice text, struct buf *out, struct lapse_error *error)
{
    json_error_t cause;
    if (text.len > LIMIT_JSON_IN)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "the JSON input exceeds the limit of %u bytes",
                          LIMIT_JSON_IN);
    struct buf quoted;
    struct parser parser = {.writer = wire_writer(out),
                            .error = error,
                            .has_quoted_numbers = json_number_quote(text, &quoted),
                            .accepts_any_base64 = true};
    text = parser.has_quoted_numbers ? buf_slice(&quoted) : text;
    json_t *value = json_loadb((const char *)text.data, text.len, JSON_REJECT_DUPLICATES, &cause);
    buf_free(&quoted);
    if (value == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid JSON: %s (line %d)", cause.text, cause.line);
    lapse_result result = convert_root(&parser, name, value);
    json_decref(value);
    return result;
}
