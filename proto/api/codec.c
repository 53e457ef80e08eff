/* nanopb bounds every field by its static array, so decoding never allocates. Debian's build of nanopb does not
 * validate UTF-8, so this function does, by walking the decoded struct along its descriptor. It works for all message
 * types. The recursion is bounded, because the schema has no recursive types. */
#include "proto/api/codec.h"

#include <pb_common.h>
#include <pb_decode.h>
#include <pb_encode.h>

#include "proto/api/decode_fault.h"

static bool message_is_text(const pb_msgdesc_t *type, const void *message);

/* Returns the current number of elements in a statically allocated field. */
static size_t element_count(const pb_field_iter_t *field)
{
    switch (PB_HTYPE(field->type)) {
    case PB_HTYPE_REPEATED:
        return *(const pb_size_t *)field->pSize;
    case PB_HTYPE_ONEOF:
        return *(const pb_size_t *)field->pSize == field->tag;
    case PB_HTYPE_OPTIONAL:
        return field->pSize == NULL || *(const bool *)field->pSize;
    default:
        return 1;
    }
}

static bool element_is_text(const pb_field_iter_t *field, const void *element)
{
    if (PB_LTYPE(field->type) == PB_LTYPE_STRING)
        return slice_is_text(slice_str(element), true);
    if (PB_LTYPE_IS_SUBMSG(field->type))
        return message_is_text(field->submsg_desc, element);
    return true;
}

static bool field_is_text(const pb_field_iter_t *field)
{
    if (PB_ATYPE(field->type) != PB_ATYPE_STATIC)
        return true; /* A callback validates its own field by calling proto_decode(). */
    size_t n = element_count(field);
    for (size_t i = 0; i < n; i++)
        if (!element_is_text(field, (const char *)field->pData + i * field->data_size))
            return false;
    return true;
}

static bool message_is_text(const pb_msgdesc_t *type, const void *message)
{
    pb_field_iter_t field;
    if (!pb_field_iter_begin_const(&field, type, message))
        return true; /* The message has no fields. */
    do {
        if (!field_is_text(&field))
            return false;
    } while (pb_field_iter_next(&field));
    return true;
}

lapse_result proto_decode_as(const pb_msgdesc_t *type, const char *name, struct slice bytes, void *message,
                             unsigned flags, struct lapse_error *error)
{
    static const uint8_t nothing;
    pb_istream_t stream = pb_istream_from_buffer(bytes.len == 0 ? &nothing : bytes.data, bytes.len);
    if (!pb_decode_ex(&stream, type, message, flags))
        return decode_fault(type, name, bytes, PB_GET_ERROR(&stream), error);
    return message_is_text(type, message) ? lapse_ok() : decode_fault(type, name, bytes, "not text", error);
}

static bool append_to_buf(pb_ostream_t *stream, const pb_byte_t *bytes, size_t len)
{
    return lapse_is_ok(buf_append(stream->state, bytes, len));
}

lapse_result proto_encode(const pb_msgdesc_t *type, const void *message, struct buf *out)
{
    size_t before = out->len;
    pb_ostream_t stream = {.callback = append_to_buf, .state = out, .max_size = SIZE_MAX};
    if (pb_encode(&stream, type, message))
        return lapse_ok();
    out->len = before;
    return lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
}
