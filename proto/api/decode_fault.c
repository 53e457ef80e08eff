/* Walks the encoded message along the schema, which has the field names, and nanopb's descriptor, which has the limits.
 * This code runs only after a message was rejected. The depth of the schema bounds the recursion. */
#include "proto/api/decode_fault.h"

#include <pb_common.h>
#include <stdio.h>

#include "base/wire.h"
#include "proto/api/schema_index.h"

/* The path to the current message, such as "policy.rules.". */
struct path {
    char text[128];
    size_t len;
};

static lapse_result find_invalid_field(const pb_msgdesc_t *type, const struct schema_message *message,
                                       struct slice bytes, const struct path *path, struct lapse_error *error);

static struct path extend_path(const struct path *path, struct slice name)
{
    struct path longer = *path;
    int len = snprintf(longer.text, sizeof longer.text, "%.*s%.*s.", (int)path->len, path->text, (int)name.len,
                       (const char *)name.data);
    longer.len = (size_t)len < sizeof longer.text ? (size_t)len : sizeof longer.text - 1;
    return longer;
}

static lapse_result check_bytes(const char *field, struct slice value, size_t max, bool text, struct lapse_error *error)
{
    if (value.len > max)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s has %zu bytes; shorten it to at most %zu", field,
                          value.len, max);
    if (text && !slice_is_text(value, true))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is not UTF-8 text without control characters", field);
    return lapse_ok();
}

static lapse_result check_field(const pb_field_iter_t *limits, const struct schema_field *field, struct slice value,
                                const struct path *path, struct lapse_error *error)
{
    struct path field_path = extend_path(path, field->name);
    if (PB_LTYPE_IS_SUBMSG(limits->type))
        return find_invalid_field(limits->submsg_desc, field->message, value, &field_path, error);
    field_path.text[field_path.len - 1] = '\0';
    switch (PB_LTYPE(limits->type)) {
    case PB_LTYPE_STRING:
        /* One byte is reserved for the NUL. */
        return check_bytes(field_path.text, value, limits->data_size - 1u, true, error);
    case PB_LTYPE_BYTES:
        return check_bytes(field_path.text, value, limits->data_size - offsetof(pb_bytes_array_t, bytes), false, error);
    default:
        return lapse_ok();
    }
}

static lapse_result check_members(const pb_field_iter_t *limits, const struct schema_field *field, struct slice bytes,
                                  const struct path *path, struct lapse_error *error)
{
    uint32_t n = PB_HTYPE(limits->type) == PB_HTYPE_REPEATED ? (uint32_t)wire_count_all(bytes, field->number) : 0;
    if (n <= limits->array_size)
        return lapse_ok();
    const struct path field_path = extend_path(path, field->name);
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%.*s has %u elements; the limit is %u", (int)field_path.len - 1,
                      field_path.text, n, (unsigned)limits->array_size);
}

static lapse_result find_invalid_field(const pb_msgdesc_t *type, const struct schema_message *message,
                                       struct slice bytes, const struct path *path, struct lapse_error *error)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field in;
    pb_field_iter_t limits;
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && wire_next(&reader, &in)) {
        const struct schema_field *field = schema_field_by_number(message, in.number);
        if (field == NULL || in.type != WIRE_BYTES || !pb_field_iter_begin_const(&limits, type, NULL) ||
            !pb_field_iter_find(&limits, in.number) || PB_ATYPE(limits.type) != PB_ATYPE_STATIC)
            continue;
        result = check_members(&limits, field, bytes, path, error);
        if (lapse_is_ok(result))
            result = check_field(&limits, field, in.bytes, path, error);
    }
    return result;
}

/* Looks up a message by its C name, for example lapse.v1.RequestRequest for "lapse_v1_RequestRequest_fields". */
static const struct schema_message *message_of(const char *name)
{
    static const char start[] = "lapse_v1_", end[] = "_fields";
    char full[80];
    size_t len = strlen(name), ends = sizeof start - 1 + sizeof end - 1;
    if (len <= ends || strncmp(name, start, sizeof start - 1) != 0)
        return NULL;
    (void)snprintf(full, sizeof full, "lapse.v1.%.*s", (int)(len - ends), name + sizeof start - 1);
    return schema_find_message(slice_str(full));
}

lapse_result decode_fault(const pb_msgdesc_t *type, const char *name, struct slice bytes, const char *otherwise,
                          struct lapse_error *error)
{
    const struct schema_message *message = message_of(name);
    const struct path top = {.len = 0};
    lapse_result result = message == NULL ? lapse_ok() : find_invalid_field(type, message, bytes, &top, error);
    if (!lapse_is_ok(result))
        return result;
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "the message does not match its schema (%s); compare it with lapse/v1/*.proto", otherwise);
}
