/* Converts between structs and protobuf with field tables. See codec.h.
 *
 * Encoding, decoding, releasing and copying all traverse the same table. A decoded object owns only its non-empty
 * strings and bytes, its arrays, and their contents. All empty strings share one constant, so most fields of a grant
 * need no allocation. */
#include "client/lib/codec.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/wire.h"
#include "client/rpc.h"
#include "client/lib/reserved.h"

static const char empty_string[] = "";

static const void *get_member(const void *object, size_t offset)
{
    return (const char *)object + offset;
}

static void *member_mutable(void *object, size_t offset)
{
    return (char *)object + offset;
}

static bool is_repeated(const struct codec_field *field)
{
    return field->kind >= CODEC_STRINGS;
}

static size_t element_size(const struct codec_field *field)
{
    switch (field->kind) {
    case CODEC_STRINGS:
        return sizeof(const char *);
    case CODEC_ENUMS:
        return sizeof(int);
    default:
        return field->message->size;
    }
}

static size_t count_of(const struct codec_field *field, const void *object)
{
    return *(const size_t *)get_member(object, field->count_offset);
}

static const void *array_of(const struct codec_field *field, const void *object)
{
    return *(const void *const *)get_member(object, field->offset);
}

static uint64_t scalar_of(const struct codec_field *field, const void *object)
{
    const void *value = get_member(object, field->offset);
    switch (field->kind) {
    case CODEC_UINT64:
        return *(const uint64_t *)value;
    case CODEC_INT64:
        return (uint64_t)*(const int64_t *)value;
    case CODEC_UINT32:
        return *(const uint32_t *)value;
    case CODEC_BOOL:
        return *(const bool *)value;
    default:
        return (uint64_t)(int64_t)*(const int *)value;
    }
}

/* Returns whether an optional field is present. A present number is encoded even if it is 0. */
static bool is_given(const struct codec_field *field, const void *object)
{
    return field->presence_offset != 0 && *(const bool *)get_member(object, field->presence_offset);
}

static void scalar_set(const struct codec_field *field, void *object, uint64_t number)
{
    void *value = member_mutable(object, field->offset);
    switch (field->kind) {
    case CODEC_UINT64:
        *(uint64_t *)value = number;
        break;
    case CODEC_INT64:
        *(int64_t *)value = (int64_t)number;
        break;
    case CODEC_UINT32:
        *(uint32_t *)value = (uint32_t)number;
        break;
    case CODEC_BOOL:
        *(bool *)value = number != 0;
        break;
    default:
        *(int *)value = (int)number;
    }
}

/* --- Encoding ----------------------------------------------------------------------------------------------------- */

static void put_message(struct wire_writer *writer, const struct codec_message *message, const void *object);

static void put_nested(struct wire_writer *writer, const struct codec_field *field, const void *object)
{
    size_t mark = wire_begin(writer, field->number);
    put_message(writer, field->message, object);
    wire_end(writer, mark);
}

static void put_repeated(struct wire_writer *writer, const struct codec_field *field, const void *object)
{
    const char *array = array_of(field, object);
    size_t n = count_of(field, object);
    if (field->kind == CODEC_ENUMS) {
        /* proto3 packs repeated numbers into one field. */
        const int *values = (const int *)(const void *)array;
        struct buf packed;
        buf_init(&packed, 1024);
        for (size_t i = 0; i < n && !writer->failed; i++) {
            uint8_t byte = (uint8_t)values[i];
            /* All enum values of lapse.v1 are below 128, so each needs one byte. */
            if (values[i] < 0 || values[i] > 127 || !lapse_is_ok(buf_append(&packed, &byte, 1)))
                writer->failed = true;
        }
        wire_put_bytes(writer, field->number, buf_slice(&packed));
        buf_free(&packed);
        return;
    }
    for (size_t i = 0; i < n; i++) {
        const void *element = array + i * element_size(field);
        if (field->kind == CODEC_MESSAGES) {
            put_nested(writer, field, element);
        } else {
            struct slice text = slice_str(*(const char *const *)element);
            if (text.len > 0)
                wire_put_bytes(writer, field->number, text);
            else
                wire_end(writer, wire_begin(writer, field->number)); /* An empty element must be encoded too. */
        }
    }
}

static void put_field(struct wire_writer *writer, const struct codec_field *field, const void *object)
{
    const void *value = get_member(object, field->offset);
    switch (field->kind) {
    case CODEC_STRING:
        wire_put_bytes(writer, field->number, slice_str(*(const char *const *)value));
        break;
    case CODEC_BYTES: {
        const struct lapse_bytes *bytes = value;
        wire_put_bytes(writer, field->number, slice_of(bytes->data, bytes->len));
        break;
    }
    case CODEC_MESSAGE:
        if (!codec_is_empty(field->message, value))
            put_nested(writer, field, value);
        break;
    case CODEC_STRINGS:
    case CODEC_ENUMS:
    case CODEC_MESSAGES:
        put_repeated(writer, field, object);
        break;
    default:
        if (field->zero_constant != 0 && scalar_of(field, object) == field->zero_constant)
            wire_put_present_uint(writer, field->number, 0);
        else if (is_given(field, object))
            wire_put_present_uint(writer, field->number, scalar_of(field, object));
        else
            wire_put_uint(writer, field->number, scalar_of(field, object));
    }
}

static void put_message(struct wire_writer *writer, const struct codec_message *message, const void *object)
{
    for (size_t i = 0; i < message->n_fields; i++)
        put_field(writer, &message->fields[i], object);
}

lapse_result codec_encode(const struct codec_message *message, const void *object, struct buf *out)
{
    if (message->is_opaque) {
        const struct lapse_bytes *whole = object;
        return buf_append(out, whole->data, whole->len);
    }
    struct wire_writer writer = wire_writer(out);
    put_message(&writer, message, object);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

static bool field_is_empty(const struct codec_field *field, const void *object)
{
    const void *value = get_member(object, field->offset);
    switch (field->kind) {
    case CODEC_STRING: {
        const char *text = *(const char *const *)value;
        return text == NULL || *text == '\0';
    }
    case CODEC_BYTES:
        return ((const struct lapse_bytes *)value)->len == 0;
    case CODEC_MESSAGE:
        return codec_is_empty(field->message, value);
    case CODEC_STRINGS:
    case CODEC_ENUMS:
    case CODEC_MESSAGES:
        return count_of(field, object) == 0;
    default:
        return scalar_of(field, object) == 0 && !is_given(field, object);
    }
}

bool codec_is_empty(const struct codec_message *message, const void *object)
{
    for (size_t i = 0; i < message->n_fields; i++)
        if (!field_is_empty(&message->fields[i], object))
            return false;
    return true;
}

bool codec_has_unknown_member(const struct codec_message *message, const void *object)
{
    for (size_t i = 0; i < message->n_fields; i++) {
        const struct codec_field *field = &message->fields[i];
        if (field->kind == CODEC_MESSAGE && codec_has_unknown_member(field->message, get_member(object, field->offset)))
            return true;
        for (size_t k = 0; field->kind == CODEC_MESSAGES && k < count_of(field, object); k++)
            if (codec_has_unknown_member(field->message, get_member(array_of(field, object), k * element_size(field))))
                return true;
    }
    return message->n_reserved > 0 &&
           reserved_is_used(get_member(object, message->reserved_offset), message->n_reserved);
}

/* --- Decoding ----------------------------------------------------------------------------------------------------- */

/* Sets all strings to the shared empty string. It skips the messages of a oneof, which are large and mostly absent. */
static void strings_init(const struct codec_message *message, void *object)
{
    for (size_t i = 0; i < message->n_fields; i++) {
        const struct codec_field *field = &message->fields[i];
        if (field->kind == CODEC_STRING)
            *(const char **)member_mutable(object, field->offset) = empty_string;
        else if (field->kind == CODEC_MESSAGE && field->presence_offset == 0)
            strings_init(field->message, member_mutable(object, field->offset));
    }
}

static void object_init(const struct codec_message *message, void *object)
{
    memset(object, 0, message->size);
    strings_init(message, object);
}

static bool is_left_out(const struct codec_field *field, const void *object)
{
    return field->presence_offset != 0 && !is_given(field, object);
}

static void string_release(const char *text)
{
    if (text != empty_string)
        free((void *)(uintptr_t)text);
}

static const char *string_new(struct slice bytes)
{
    if (bytes.len == 0)
        return empty_string;
    char *text = mem_alloc(bytes.len + 1);
    memcpy(text, bytes.data, bytes.len);
    text[bytes.len] = '\0';
    return text;
}

static struct lapse_bytes bytes_new(struct slice bytes)
{
    if (bytes.len == 0)
        return (struct lapse_bytes){NULL, 0};
    void *copy = mem_alloc(bytes.len);
    memcpy(copy, bytes.data, bytes.len);
    return (struct lapse_bytes){copy, bytes.len};
}

/* Appends an uninitialized element and returns it, or returns NULL at the field's limit. The capacity grows by
 * doubling. */
static void *array_add(const struct codec_field *field, void *object)
{
    void **array = member_mutable(object, field->offset);
    size_t *count = member_mutable(object, field->count_offset);
    size_t size = element_size(field);
    if (*count >= field->count_max)
        return NULL;
    if ((*count & (*count - 1)) == 0) /* The array is full at 0, 1, 2, 4, 8, ... elements. */
        *array = mem_realloc(*array, size * (*count == 0 ? 1 : *count * 2));
    return (char *)*array + size * (*count)++;
}

static bool decode_message(const struct codec_message *message, struct slice bytes, void *object);

static bool decode_element(const struct codec_field *field, struct slice bytes, void *object)
{
    if (field->kind == CODEC_STRINGS && bytes.len > 0 && memchr(bytes.data, '\0', bytes.len) != NULL)
        return false;
    void *element = array_add(field, object);
    if (element == NULL)
        return false;
    if (field->kind == CODEC_STRINGS) {
        *(const char **)element = string_new(bytes);
        return true;
    }
    object_init(field->message, element);
    return decode_message(field->message, bytes, element);
}

static void note_presence(const struct codec_field *field, void *object)
{
    if (field->presence_offset != 0)
        *(bool *)member_mutable(object, field->presence_offset) = true;
}

/* Decodes a length-delimited field. As in proto3, a later occurrence replaces a string and is merged into a message. */
static bool decode_bytes(const struct codec_field *field, struct slice bytes, void *object)
{
    void *value = member_mutable(object, field->offset);
    switch (field->kind) {
    case CODEC_STRING:
        if (bytes.len > 0 && memchr(bytes.data, '\0', bytes.len) != NULL)
            return false;
        string_release(*(const char **)value);
        *(const char **)value = string_new(bytes);
        return true;
    case CODEC_BYTES: {
        struct lapse_bytes *out = value;
        free((void *)(uintptr_t)out->data);
        *out = bytes_new(bytes);
        return true;
    }
    case CODEC_MESSAGE:
        if (is_left_out(field, object))
            strings_init(field->message, value);
        note_presence(field, object);
        return decode_message(field->message, bytes, value);
    case CODEC_STRINGS:
    case CODEC_MESSAGES:
        return decode_element(field, bytes, object);
    default:
        return false;
    }
}

static const struct codec_field *field_find(const struct codec_message *message, uint32_t number)
{
    for (size_t i = 0; i < message->n_fields; i++)
        if (message->fields[i].number == number)
            return &message->fields[i];
    return NULL;
}

static bool decode_field(const struct codec_field *field, const struct wire_field *in, void *object)
{
    if (field->kind == CODEC_ENUMS) {
        if (in->type == WIRE_VARINT) {
            int *element = array_add(field, object);
            if (element != NULL)
                *element = (int)in->value;
            return element != NULL;
        }
        for (size_t i = 0; in->type == WIRE_BYTES && i < in->bytes.len; i++) {
            int *element = in->bytes.data[i] < 128 ? array_add(field, object) : NULL;
            if (element == NULL)
                return false;
            *element = in->bytes.data[i];
        }
        return in->type == WIRE_BYTES;
    }
    if (field->kind >= CODEC_STRING)
        return in->type == WIRE_BYTES && decode_bytes(field, in->bytes, object);
    if (in->type != WIRE_VARINT)
        return false;
    note_presence(field, object);
    scalar_set(field, object, in->value == 0 ? field->zero_constant : in->value);
    return true;
}

static bool decode_message(const struct codec_message *message, struct slice bytes, void *object)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field in;
    while (wire_next(&reader, &in)) {
        const struct codec_field *field = field_find(message, in.number);
        if (field != NULL && !decode_field(field, &in, object))
            return false;
    }
    return !reader.failed;
}

lapse_result codec_decode(const struct codec_message *message, struct slice bytes, void *object,
                          struct lapse_error *error)
{
    void *decoded = mem_alloc(message->size);
    object_init(message, decoded);
    if (message->is_opaque)
        *(struct lapse_bytes *)decoded = bytes_new(bytes);
    bool ok = message->is_opaque || decode_message(message, bytes, decoded);
    if (ok)
        memcpy(object, decoded, message->size);
    else
        codec_release(message, decoded);
    free(decoded);
    return ok ? lapse_ok() : lapse_fail(error, LAPSE_INTERNAL, "the node sent a malformed %s", message->name);
}

/* --- Releasing and copying ---------------------------------------------------------------------------------------- */

static void release_array(const struct codec_field *field, void *object)
{
    char *array = *(char **)member_mutable(object, field->offset);
    size_t n = count_of(field, object);
    for (size_t i = 0; i < n; i++) {
        void *element = array + i * element_size(field);
        if (field->kind == CODEC_STRINGS)
            string_release(*(const char **)element);
        else if (field->kind == CODEC_MESSAGES)
            codec_release(field->message, element);
    }
    free(array);
}

void codec_release(const struct codec_message *message, void *object)
{
    if (message->is_opaque)
        free((void *)(uintptr_t)((struct lapse_bytes *)object)->data);
    for (size_t i = 0; i < message->n_fields; i++) {
        const struct codec_field *field = &message->fields[i];
        void *value = member_mutable(object, field->offset);
        if (field->kind == CODEC_STRING)
            string_release(*(const char **)value);
        else if (field->kind == CODEC_BYTES)
            free((void *)(uintptr_t)((struct lapse_bytes *)value)->data);
        else if (field->kind == CODEC_MESSAGE && !is_left_out(field, object))
            codec_release(field->message, value);
        else if (is_repeated(field))
            release_array(field, object);
    }
    memset(object, 0, message->size);
}

static void copy_array(const struct codec_field *field, const void *object, void *copy)
{
    size_t n = count_of(field, object), size = element_size(field);
    const char *from = array_of(field, object);
    for (size_t i = 0; i < n; i++) {
        const void *element = from + i * size;
        void *to = array_add(field, copy);
        CHECK(to != NULL);
        if (field->kind == CODEC_STRINGS)
            *(const char **)to = string_new(slice_str(*(const char *const *)element));
        else if (field->kind == CODEC_MESSAGES)
            codec_copy(field->message, element, to);
        else
            memcpy(to, element, size);
    }
}

static void copy_field(const struct codec_field *field, const void *object, void *copy)
{
    const void *from = get_member(object, field->offset);
    void *to = member_mutable(copy, field->offset);
    if (is_given(field, object))
        note_presence(field, copy);
    if (field->kind == CODEC_STRING) {
        *(const char **)to = string_new(slice_str(*(const char *const *)from));
    } else if (field->kind == CODEC_BYTES) {
        const struct lapse_bytes *bytes = from;
        *(struct lapse_bytes *)to = bytes_new(slice_of(bytes->data, bytes->len));
    } else if (field->kind == CODEC_MESSAGE) {
        if (!is_left_out(field, object))
            codec_copy(field->message, from, to);
    } else if (is_repeated(field)) {
        copy_array(field, object, copy);
    } else {
        scalar_set(field, copy, scalar_of(field, object));
    }
}

void codec_copy(const struct codec_message *message, const void *object, void *copy)
{
    object_init(message, copy);
    for (size_t i = 0; i < message->n_fields; i++)
        copy_field(&message->fields[i], object, copy);
}
