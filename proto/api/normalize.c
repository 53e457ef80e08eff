/* The first pass validates the whole message, so the second pass, which writes it, cannot fail. The recursion is
 * bounded, because the schema has no recursive types. */
#include "proto/api/normalize.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/wire.h"

#define SLICE(slice) (int)(slice).len, (const char *)(slice).data
#define UNSUPPORTED "this node does not support it, and changed nothing. Omit it, or upgrade the node"

/* --- Validating --------------------------------------------------------------------------------------------------- */

static lapse_result refuse_malformed(const struct schema_message *message, struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "the message does not match its schema (%.*s); compare it with lapse/v1/*.proto",
                      SLICE(message->name));
}

static lapse_result validate_number(const struct schema_field *field, uint64_t value, enum normalize_mode mode,
                                    struct lapse_error *error)
{
    if (mode == NORMALIZE_LENIENT || field->type != SCHEMA_ENUM ||
        (value <= INT32_MAX && schema_value_by_number(field->enumeration, (int32_t)value) != NULL))
        return lapse_ok();
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%.*s has the unknown value %" PRId64 " of %.*s: " UNSUPPORTED,
                      SLICE(field->name), (int64_t)value, SLICE(field->enumeration->name));
}

static lapse_result validate_message(const struct schema_message *message, struct slice bytes, enum normalize_mode mode,
                                     struct lapse_error *error);

static lapse_result validate_field(const struct schema_message *message, const struct schema_field *field,
                                   const struct wire_field *in, enum normalize_mode mode, struct lapse_error *error)
{
    if (schema_is_number(field) && in->type == WIRE_VARINT)
        return validate_number(field, in->value, mode, error);
    if (in->type != WIRE_BYTES || (schema_is_number(field) && !field->repeated))
        return refuse_malformed(message, error);
    if (field->type == SCHEMA_MESSAGE)
        return validate_message(field->message, in->bytes, mode, error);
    /* nanopb decodes into C strings, so a NUL would shorten or clear a value, such as a condition of a filter. */
    if (field->type == SCHEMA_STRING && mode == NORMALIZE_STRICT && memchr(in->bytes.data, 0, in->bytes.len) != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%.*s is not UTF-8 text without control characters",
                          SLICE(field->name));
    if (!schema_is_number(field))
        return lapse_ok();
    struct wire_reader packed = wire_reader(in->bytes);
    lapse_result result = lapse_ok();
    for (uint64_t value; lapse_is_ok(result) && wire_next_element(&packed, &value);)
        result = validate_number(field, value, mode, error);
    return packed.failed ? refuse_malformed(message, error) : result;
}

static lapse_result validate_message(const struct schema_message *message, struct slice bytes, enum normalize_mode mode,
                                     struct lapse_error *error)
{
    struct wire_reader reader = wire_reader(bytes);
    lapse_result result = lapse_ok();
    for (struct wire_field in; lapse_is_ok(result) && wire_next(&reader, &in);) {
        const struct schema_field *field = schema_field_by_number(message, in.number);
        if (field != NULL)
            result = validate_field(message, field, &in, mode, error);
        else if (mode == NORMALIZE_STRICT)
            result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%.*s has the unknown field %" PRIu32 ": " UNSUPPORTED,
                                SLICE(message->name), in.number);
    }
    return reader.failed ? refuse_malformed(message, error) : result;
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static void write_message(struct wire_writer *writer, const struct schema_message *message, struct slice bytes,
                          bool is_outermost);

static uint64_t normalize_number(const struct schema_field *field, uint64_t value)
{
    return field->type == SCHEMA_BOOL ? value != 0 : value;
}

/* Writes the numbers of all packed and unpacked occurrences of `field` in `bytes`. */
static void write_elements(struct wire_writer *writer, const struct schema_field *field, struct slice bytes)
{
    struct wire_field in;
    uint64_t value;
    for (struct wire_reader reader = wire_reader(bytes); wire_next(&reader, &in);) {
        if (in.number != field->number)
            continue;
        if (in.type == WIRE_VARINT)
            wire_put_element(writer, normalize_number(field, in.value));
        for (struct wire_reader packed = wire_reader(in.bytes); wire_next_element(&packed, &value);)
            wire_put_element(writer, normalize_number(field, value));
    }
}

/* Writes a length-delimited field. For a list of numbers, `bytes` is the message that contains the list. */
static void write_delimited(struct wire_writer *writer, const struct schema_field *field, struct slice bytes,
                            bool keeps_empty)
{
    const size_t start = writer->out->len, mark = wire_begin(writer, field->number);
    if (field->type == SCHEMA_MESSAGE)
        write_message(writer, field->message, bytes, false);
    else if (schema_is_number(field))
        write_elements(writer, field, bytes);
    else
        CHECK(lapse_is_ok(buf_append(writer->out, bytes.data, bytes.len)));
    if (writer->out->len > mark || keeps_empty)
        wire_end(writer, mark);
    else
        writer->out->len = start;
}

static void write_list(struct wire_writer *writer, const struct schema_field *field, struct slice bytes)
{
    struct wire_field in;
    if (schema_is_number(field)) {
        write_delimited(writer, field, bytes, false);
        return;
    }
    for (struct wire_reader reader = wire_reader(bytes); wire_next(&reader, &in);)
        if (in.number == field->number)
            write_delimited(writer, field, in.bytes, true);
}

static bool is_in_oneof(const struct schema_message *message, uint32_t number, uint32_t oneof)
{
    const struct schema_field *field = oneof == 0 ? NULL : schema_field_by_number(message, number);
    return field != NULL && field->oneof == oneof;
}

static void write_singular(struct wire_writer *writer, const struct schema_message *message,
                           const struct schema_field *field, struct slice bytes, bool is_outermost)
{
    struct wire_field in, last = {0};
    struct buf merged; /* The concatenation of two messages is equivalent to their merge. */
    buf_init(&merged, SIZE_MAX);
    for (struct wire_reader reader = wire_reader(bytes); wire_next(&reader, &in);) {
        if (in.number == field->number) {
            last = in;
            if (field->type == SCHEMA_MESSAGE)
                CHECK(lapse_is_ok(buf_append(&merged, in.bytes.data, in.bytes.len)));
        } else if (is_in_oneof(message, in.number, field->oneof)) { /* A later alternative replaces this one. */
            last.number = 0;
            buf_clear(&merged);
        }
    }
    if (last.number != 0) {
        if (field->type == SCHEMA_MESSAGE)
            write_delimited(writer, field, buf_slice(&merged), is_outermost || field->oneof != 0);
        else if (!schema_is_number(field))
            write_delimited(writer, field, last.bytes, field->oneof != 0);
        else if (last.value != 0 || field->oneof != 0)
            wire_put_present_uint(writer, field->number, normalize_number(field, last.value));
    }
    buf_free(&merged);
}

static void write_message(struct wire_writer *writer, const struct schema_message *message, struct slice bytes,
                          bool is_outermost)
{
    uint64_t present = 0; /* A bit for each field number modulo 64, which saves the scans for absent fields. */
    struct wire_field in;
    for (struct wire_reader reader = wire_reader(bytes); wire_next(&reader, &in);)
        present |= UINT64_C(1) << in.number % 64;
    for (size_t i = 0; i < message->n_fields; i++) {
        const struct schema_field *field = &message->fields[i];
        if ((present & UINT64_C(1) << field->number % 64) == 0)
            continue;
        if (field->repeated)
            write_list(writer, field, bytes);
        else
            write_singular(writer, message, field, bytes, is_outermost);
    }
}

lapse_result proto_normalize(const struct schema_message *message, struct slice bytes, enum normalize_mode mode,
                             struct buf *out, struct lapse_error *error)
{
    buf_init(out, SIZE_MAX); /* Only the length of a packed list can make the output longer than the input. */
    struct wire_writer writer = wire_writer(out);
    const lapse_result result = validate_message(message, bytes, mode, error);
    if (lapse_is_ok(result))
        write_message(&writer, message, bytes, true);
    CHECK(!writer.failed);
    return result;
}
