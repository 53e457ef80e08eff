/* Loads the declarations in two passes. The first pass reads them into arrays. The second resolves each field's type by
 * name, once the arrays are no longer reallocated. The field numbers are those of google/protobuf/descriptor.proto. */
#include "proto/api/schema_index.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/arrays.h"
#include "base/check.h"
#include "base/wire.h"
#include "proto/api/descriptors_index.h"

enum {
    ANY_NAME = 1,
    FILE_MESSAGE = 4,
    FILE_ENUM = 5,
    FILE_SERVICE = 6,
    MESSAGE_FIELD = 2,
    MESSAGE_NESTED = 3,
    MESSAGE_ENUM = 4
};
enum { FIELD_NUMBER = 3, FIELD_LABEL = 4, FIELD_TYPE = 5, FIELD_TYPE_NAME = 6, FIELD_ONEOF = 9, FIELD_JSON_NAME = 10 };
enum { LABEL_REPEATED = 3, ENUM_VALUE = 2, VALUE_NUMBER = 2 };
enum { SERVICE_METHOD = 2, METHOD_INPUT = 2, METHOD_OUTPUT = 3, METHOD_OPTIONS = 4, METHOD_CLIENT_STREAMS = 5 };
enum { METHOD_SERVER_STREAMS = 6, OPTIONS_IDEMPOTENCY = 34, NO_SIDE_EFFECTS = 1 };

static const char package[] = "lapse.v1";
static struct schema_message *messages;
static struct schema_enum *enums;
static struct schema_method *methods;
static size_t n_messages, n_enums, n_methods;
static pthread_once_t loaded = PTHREAD_ONCE_INIT;

/* Adds a zeroed element to the end of `array`. */
static void *grow_array(void *array, size_t *n, size_t size)
{
    char *grown = mem_realloc(array, (*n + 1) * size);
    memset(grown + *n * size, 0, size);
    ++*n;
    return grown;
}

/* Joins a scope and a name, such as "lapse.v1.PointEnded" and "Cause", with a dot. The result is never freed. */
static struct slice name_within(struct slice scope, struct slice name)
{
    return slice_join(scope, '.', name, mem_alloc(scope.len + 1 + name.len));
}

/* --- Enums -------------------------------------------------------------------------------------------------------- */

static struct schema_value read_value(struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field in;
    struct schema_value value = {0};
    while (wire_next(&reader, &in)) {
        if (in.number == ANY_NAME)
            value.name = in.bytes;
        else if (in.number == VALUE_NUMBER)
            value.number = (int32_t)in.value;
    }
    return value;
}

static size_t common_prefix(const struct schema_enum *enumeration)
{
    struct slice first = enumeration->values[0].name;
    size_t prefix = 0;
    for (size_t at = 0; at < first.len; at++) {
        for (size_t i = 1; i < enumeration->n_values; i++) {
            struct slice other = enumeration->values[i].name;
            if (at >= other.len || other.data[at] != first.data[at])
                return prefix;
        }
        if (first.data[at] == '_')
            prefix = at + 1;
    }
    return prefix;
}

static void load_enum(struct slice scope, struct slice bytes)
{
    enums = grow_array(enums, &n_enums, sizeof *enums);
    struct schema_enum *enumeration = &enums[n_enums - 1];
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field in;
    while (wire_next(&reader, &in)) {
        if (in.number == ANY_NAME) {
            enumeration->name = name_within(scope, in.bytes);
        } else if (in.number == ENUM_VALUE) {
            enumeration->values = grow_array(enumeration->values, &enumeration->n_values, sizeof *enumeration->values);
            enumeration->values[enumeration->n_values - 1] = read_value(in.bytes);
        }
    }
    enumeration->prefix = common_prefix(enumeration);
}

/* --- Messages ----------------------------------------------------------------------------------------------------- */

static struct schema_field read_field(struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field in;
    struct schema_field field = {0};
    while (wire_next(&reader, &in)) {
        if (in.number == ANY_NAME)
            field.name = in.bytes;
        else if (in.number == FIELD_JSON_NAME)
            field.json_name = in.bytes;
        else if (in.number == FIELD_NUMBER)
            field.number = (uint32_t)in.value;
        else if (in.number == FIELD_LABEL)
            field.repeated = in.value == LABEL_REPEATED;
        else if (in.number == FIELD_TYPE)
            field.type = (enum schema_type)in.value;
        else if (in.number == FIELD_TYPE_NAME)
            field.type_name = in.bytes;
        else if (in.number == FIELD_ONEOF)
            field.oneof = (uint32_t)in.value + 1;
    }
    CHECK(!reader.failed && field.name.len > 0);
    return field;
}

static int compare_fields(const void *a, const void *b)
{
    const struct schema_field *x = a, *y = b;
    return (x->number > y->number) - (x->number < y->number);
}

static void load_message(struct slice scope, struct slice bytes)
{
    struct schema_message message = {0};
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field in;
    while (wire_next(&reader, &in)) { /* The name comes first, because protoc writes fields in ascending order. */
        if (in.number == ANY_NAME) {
            message.name = name_within(scope, in.bytes);
        } else if (in.number == MESSAGE_FIELD) {
            message.fields = grow_array(message.fields, &message.n_fields, sizeof *message.fields);
            message.fields[message.n_fields - 1] = read_field(in.bytes);
        } else if (in.number == MESSAGE_NESTED) {
            load_message(message.name, in.bytes);
        } else if (in.number == MESSAGE_ENUM) {
            load_enum(message.name, in.bytes);
        }
    }
    if (message.n_fields > 0)
        qsort(message.fields, message.n_fields, sizeof *message.fields, compare_fields);
    messages = grow_array(messages, &n_messages, sizeof *messages);
    messages[n_messages - 1] = message;
}

static const struct schema_message *find_message(struct slice name)
{
    for (size_t i = 0; i < n_messages; i++)
        if (slice_equal(messages[i].name, name))
            return &messages[i];
    return NULL;
}

static const struct schema_enum *find_enum(struct slice name)
{
    for (size_t i = 0; i < n_enums; i++)
        if (slice_equal(enums[i].name, name))
            return &enums[i];
    return NULL;
}

static void resolve_field_type(struct schema_field *field)
{
    if (field->type_name.len == 0)
        return;
    struct slice name = slice_of(field->type_name.data + 1, field->type_name.len - 1); /* Skip the leading dot. */
    field->message = field->type == SCHEMA_MESSAGE ? find_message(name) : NULL;
    field->enumeration = field->type == SCHEMA_ENUM ? find_enum(name) : NULL;
    CHECK(field->message != NULL || field->enumeration != NULL);
}

/* --- Methods ------------------------------------------------------------------------------------------------------ */

/* Copies a type name such as ".lapse.v1.GetRequest" without its leading dot. The result is never freed. */
static const char *name_of_type(struct slice type)
{
    char *name = mem_calloc(1, type.len);
    memcpy(name, type.data + 1, type.len - 1);
    return name;
}

static const char *path_within(struct slice service, struct slice method)
{
    size_t size = sizeof package + service.len + method.len + 3;
    char *path = mem_alloc(size);
    (void)snprintf(path, size, "/%s.%.*s/%.*s", package, (int)service.len, (const char *)service.data, (int)method.len,
                   (const char *)method.data);
    return path;
}

static struct schema_method read_method(struct slice service, struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field in;
    struct schema_method method = {0};
    while (wire_next(&reader, &in)) {
        if (in.number == ANY_NAME)
            method.path = path_within(service, in.bytes);
        else if (in.number == METHOD_INPUT)
            method.request = name_of_type(in.bytes);
        else if (in.number == METHOD_OUTPUT)
            method.response = name_of_type(in.bytes);
        else if (in.number == METHOD_OPTIONS)
            method.reads_only = wire_find(in.bytes, OPTIONS_IDEMPOTENCY).value == NO_SIDE_EFFECTS;
        else if (in.number == METHOD_CLIENT_STREAMS)
            method.client_streams = in.value != 0;
        else if (in.number == METHOD_SERVER_STREAMS)
            method.server_streams = in.value != 0;
    }
    return method;
}

static void load_service(struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field in;
    struct slice name = {NULL, 0};
    while (wire_next(&reader, &in)) {
        if (in.number == ANY_NAME) {
            name = in.bytes;
        } else if (in.number == SERVICE_METHOD) {
            methods = grow_array(methods, &n_methods, sizeof *methods);
            methods[n_methods - 1] = read_method(name, in.bytes);
        }
    }
}

static void load_schema(void)
{
    struct descriptor_file file;
    for (size_t position = 0; descriptor_file_next(&position, &file);) {
        struct wire_reader reader = wire_reader(file.bytes);
        struct wire_field in;
        while (slice_equal(file.package, slice_str(package)) && wire_next(&reader, &in)) {
            if (in.number == FILE_MESSAGE)
                load_message(file.package, in.bytes);
            else if (in.number == FILE_ENUM)
                load_enum(file.package, in.bytes);
            else if (in.number == FILE_SERVICE)
                load_service(in.bytes);
        }
    }
    for (size_t i = 0; i < n_messages; i++)
        for (size_t j = 0; j < messages[i].n_fields; j++)
            resolve_field_type(&messages[i].fields[j]);
    for (size_t i = 0; i < n_methods; i++)
        methods[i].request_type = find_message(slice_str(methods[i].request));
}

/* --- Lookups ------------------------------------------------------------------------------------------------------ */

const struct schema_message *schema_find_message(struct slice name)
{
    CHECK(pthread_once(&loaded, load_schema) == 0);
    return find_message(name);
}

const struct schema_enum *schema_find_enum(struct slice name)
{
    CHECK(pthread_once(&loaded, load_schema) == 0);
    return find_enum(name);
}

const struct schema_method *schema_find_method(struct slice path)
{
    CHECK(pthread_once(&loaded, load_schema) == 0);
    for (size_t i = 0; i < n_methods; i++)
        if (slice_equal(slice_str(methods[i].path), path))
            return &methods[i];
    return NULL;
}

const struct schema_value *schema_value_by_number(const struct schema_enum *enumeration, int32_t number)
{
    for (size_t i = 0; i < enumeration->n_values; i++)
        if (enumeration->values[i].number == number)
            return &enumeration->values[i];
    return NULL;
}

const struct schema_value *schema_value_by_name(const struct schema_enum *enumeration, struct slice name)
{
    for (size_t i = 0; i < enumeration->n_values; i++)
        if (slice_equal(enumeration->values[i].name, name))
            return &enumeration->values[i];
    return NULL;
}

const struct schema_field *schema_field_by_number(const struct schema_message *message, uint32_t number)
{
    for (size_t i = 0; i < message->n_fields; i++)
        if (message->fields[i].number == number)
            return &message->fields[i];
    return NULL;
}

const char *schema_short_name(const char *value)
{
    CHECK(pthread_once(&loaded, load_schema) == 0);
    for (size_t i = 0; i < n_enums; i++)
        if (schema_value_by_name(&enums[i], slice_str(value)) != NULL)
            return value + enums[i].prefix;
    return value;
}
