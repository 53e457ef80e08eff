/* An index of the messages, enums and methods of lapse.v1, loaded once per process from the embedded descriptors. The
 * JSON mapping (json.h) and the JSON calls (json_call.h) use it, so they need no code for individual messages or
 * methods. */
#ifndef LAPSE_PROTO_API_SCHEMA_INDEX_H
#define LAPSE_PROTO_API_SCHEMA_INDEX_H

#include "base/bytes.h"

/* The types of google.protobuf.FieldDescriptorProto.Type that lapse.v1 uses. */
enum schema_type {
    SCHEMA_INT64 = 3,
    SCHEMA_UINT64 = 4,
    SCHEMA_BOOL = 8,
    SCHEMA_STRING = 9,
    SCHEMA_MESSAGE = 11,
    SCHEMA_BYTES = 12,
    SCHEMA_UINT32 = 13,
    SCHEMA_ENUM = 14,
};

struct schema_value {
    struct slice name;
    int32_t number;
};

struct schema_enum {
    struct slice name; /* A full name such as "lapse.v1.GrantState". */
    struct schema_value *values;
    size_t n_values;
    size_t prefix; /* Length of the values' common name prefix, including its last "_". */
};

struct schema_message;

struct schema_field {
    struct slice name, json_name; /* For example "time_ms" and "timeMs". */
    uint32_t number;
    enum schema_type type;
    bool repeated;
    uint32_t oneof;         /* 1-based index of its oneof; 0 if it is in none. */
    struct slice type_name; /* For a message or enum, a name such as ".lapse.v1.Grant". */
    const struct schema_message *message;
    const struct schema_enum *enumeration;
};

struct schema_message {
    struct slice name;           /* A full name such as "lapse.v1.Grant". */
    struct schema_field *fields; /* Sorted by number. */
    size_t n_fields;
};

struct schema_method {
    const char *path;               /* For example "/lapse.v1.Grants/Get". */
    const char *request, *response; /* Full message names such as "lapse.v1.GetRequest". */
    const struct schema_message *request_type;
    bool client_streams, server_streams;
    bool reads_only; /* The method has idempotency_level = NO_SIDE_EFFECTS. */
};

/* These lookups return NULL if there is no match. They are thread-safe, and their results stay valid until the process
 * exits. */
const struct schema_message *schema_find_message(struct slice name);
const struct schema_enum *schema_find_enum(struct slice name);
const struct schema_method *schema_find_method(struct slice path);
const struct schema_value *schema_value_by_number(const struct schema_enum *enumeration, int32_t number);
const struct schema_value *schema_value_by_name(const struct schema_enum *enumeration, struct slice name);

const struct schema_field *schema_field_by_number(const struct schema_message *message, uint32_t number);

/* Returns true if the field is encoded as a varint, which includes enums and booleans. */
static inline bool schema_is_number(const struct schema_field *field)
{
    return field->type != SCHEMA_STRING && field->type != SCHEMA_BYTES && field->type != SCHEMA_MESSAGE;
}

/* Returns the display name of an enum value, such as "REVOKED" for "EVENT_REVOKED". Other strings are returned
 * unchanged. */
const char *schema_short_name(const char *value);

#endif
