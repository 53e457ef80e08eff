#include "client/audit/auditor/audit_readable.h"

#include "base/check.h"
#include "proto/api/schema_index.h"

/* The fields and enum values that were added to the types of an event after release 0.5.0.
 * tests/releases/test_interfaces.py compares this table with the recorded schema of that release. */
static const struct addition {
    const char *type, *name;
} additions[] = {
    {"lapse.v1.Approval", "duration_ms"},
    {"lapse.v1.Barrier", "assumed"},
    {"lapse.v1.Event", "membership"},
    {"lapse.v1.Event", "verification"},
    {"lapse.v1.EventType", "EVENT_MEMBERSHIP_CHANGED"},
    {"lapse.v1.EventType", "EVENT_NAME_RELEASED"},
    {"lapse.v1.EventType", "EVENT_POINT_ACTIVATED"},
    {"lapse.v1.EventType", "EVENT_VERIFICATION_STARTED"},
    {"lapse.v1.Exposure", "after_revision"},
    {"lapse.v1.Exposure", "boot_id"},
    {"lapse.v1.Exposure", "cause"},
    {"lapse.v1.Exposure", "confined"},
    {"lapse.v1.Exposure", "lists_presenters"},
    {"lapse.v1.Exposure", "presenters"},
    {"lapse.v1.ExposureKind", "EXPOSURE_OBSERVED"},
    {"lapse.v1.Grant", "approved_duration_ms"},
    {"lapse.v1.Grant", "bundle_id"},
    {"lapse.v1.Grant", "bundle_size"},
    {"lapse.v1.Grant", "requested_duration_ms"},
    {"lapse.v1.GrantUse", "counting"},
    {"lapse.v1.Issuer", "authorization_parameters"},
    {"lapse.v1.Login", "origin"},
    {"lapse.v1.Point", "activation_revision"},
    {"lapse.v1.Point", "can_serve"},
    {"lapse.v1.Point", "certificate_expires_ms"},
    {"lapse.v1.Point", "certificate_issued_ms"},
    {"lapse.v1.Point", "last_contact_ms"},
    {"lapse.v1.Point", "node_id"},
    {"lapse.v1.Point", "observed"},
    {"lapse.v1.Point", "observes"},
    {"lapse.v1.Point", "problem"},
    {"lapse.v1.Point", "state"},
    {"lapse.v1.Point", "synchronizing"},
    {"lapse.v1.Resolution", "RESOLUTION_INFERRED"},
    {"lapse.v1.UnverifiedSession", "cause"},
};

static bool is_addition(struct slice type, struct slice name)
{
    for (size_t i = 0; i < ARRAY_LEN(additions); i++)
        if (slice_equal(type, slice_str(additions[i].type)) && slice_equal(name, slice_str(additions[i].name)))
            return true;
    return false;
}

static const struct schema_value *find_value(const struct schema_enum *type, const json_t *name)
{
    return schema_value_by_name(type, slice_of(json_string_value(name), json_string_length(name)));
}

/* Compares an enum value that only one of the two programs knows by its name. */
static bool enum_matches(const struct schema_enum *type, const json_t *hashed, const json_t *readable)
{
    if (json_is_integer(hashed))
        return json_is_string(readable) && find_value(type, readable) == NULL;
    const struct schema_value *value = find_value(type, hashed);
    return is_addition(type->name, value->name) && json_is_integer(readable) &&
           json_integer_value(readable) == value->number;
}

static bool message_matches(const struct schema_message *type, const json_t *hashed, bool is_newer,
                            const json_t *readable);

static bool value_matches(const struct schema_field *field, const json_t *hashed, bool is_newer, const json_t *readable)
{
    if (json_equal(hashed, readable))
        return true;
    if (json_is_array(hashed)) {
        bool matches = json_is_array(readable) && json_array_size(hashed) == json_array_size(readable);
        for (size_t i = 0; matches && i < json_array_size(hashed); i++)
            matches = value_matches(field, json_array_get(hashed, i), is_newer, json_array_get(readable, i));
        return matches;
    }
    if (field->type == SCHEMA_MESSAGE)
        return message_matches(field->message, hashed, is_newer, readable);
    return field->type == SCHEMA_ENUM && enum_matches(field->enumeration, hashed, readable);
}

static bool message_matches(const struct schema_message *type, const json_t *hashed, bool is_newer,
                            const json_t *readable)
{
    size_t n_compared = 0;
    if (!json_is_object(readable))
        return false;
    for (const struct schema_field *field = type->fields; field < type->fields + type->n_fields; field++) {
        const json_t *expected = json_object_getn(hashed, (const char *)field->name.data, field->name.len),
                     *found = json_object_getn(readable, (const char *)field->name.data, field->name.len);
        if (found == NULL && (expected == NULL || is_addition(type->name, field->name)))
            continue;
        if (found == NULL || expected == NULL || !value_matches(field, expected, is_newer, found))
            return false;
        n_compared++;
    }
    return is_newer || n_compared == json_object_size(readable);
}

bool audit_readable_matches(const json_t *event, bool is_newer, const json_t *readable)
{
    return message_matches(schema_find_message(slice_str("lapse.v1.Event")), event, is_newer, readable);
}
