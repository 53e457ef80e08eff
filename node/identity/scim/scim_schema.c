/* Defines the stored attributes and the service's description of itself (RFC 7643, 5 to 7). Only the attributes that
 * providers search by and read back are stored. Telephone numbers, addresses, managers and passwords are not. */
#include <stdarg.h>
#include <stdio.h>
#include <strings.h>

#include "base/text.h"
#include "node/limits.h"
#include "node/identity/scim/scim_message.h"

#define CORE "urn:ietf:params:scim:schemas:core:2.0:"
#define MESSAGES "urn:ietf:params:scim:api:messages:2.0:"

static const struct scim_attribute name_parts[] = {
    {"formatted"}, {"familyName"}, {"givenName"}, {"middleName"}, {"honorificPrefix"}, {"honorificSuffix"}, {NULL},
};
static const struct scim_attribute email_parts[] = {
    {"value"}, {"display"}, {"type"}, {"primary", SCIM_BOOLEAN}, {NULL},
};
static const struct scim_attribute member_parts[] = {{"value", .is_exact = true}, {NULL}};
static const struct scim_attribute meta_parts[] = {
    {"resourceType"}, {"created"}, {"lastModified"}, {"location"}, {NULL},
};

/* Number of attributes that all resources have (id, meta and externalId). No schema lists them. */
#define COMMON_ATTRIBUTES 3
/* clang-format off */
#define COMMON \
    {"id", .is_exact = true, .is_read_only = true}, \
    {"meta", SCIM_COMPLEX, meta_parts, .is_read_only = true}, \
    {"externalId", .is_exact = true, .is_strict = true}
/* clang-format on */

static const struct scim_attribute user_attributes[] = {
    COMMON,
    {"userName", .is_strict = true},
    {"active", SCIM_BOOLEAN, .is_strict = true},
    {"name", SCIM_COMPLEX, name_parts},
    {"displayName"},
    {"title"},
    {"preferredLanguage"},
    {"locale"},
    {"emails", SCIM_COMPLEX, email_parts, .is_list = true},
    {NULL},
};
static const struct scim_attribute group_attributes[] = {
    COMMON,
    {"displayName", .is_strict = true},
    {"members", SCIM_COMPLEX, member_parts, .is_list = true, .is_strict = true},
    {NULL},
};

const struct scim_attribute *scim_attributes(enum scim_type type)
{
    return type == SCIM_USERS ? user_attributes : group_attributes;
}

const struct scim_attribute *scim_attribute_find(const struct scim_attribute *among, struct slice name)
{
    for (; among != NULL && among->name != NULL; among++)
        if (strlen(among->name) == name.len && strncasecmp(among->name, (const char *)name.data, name.len) == 0)
            return among;
    return NULL;
}

const char *scim_name_attribute(enum scim_type type)
{
    return scim_attributes(type)[COMMON_ATTRIBUTES].name;
}

const char *scim_schema_urn(enum scim_type type)
{
    return type == SCIM_USERS ? CORE "User" : CORE "Group";
}

json_t *scim_member(const json_t *object, const char *name)
{
    const char *key;
    json_t *value;
    /* jansson's iterators do not accept a const object. */
    json_object_foreach ((json_t *)(uintptr_t)object, key, value) {
        if (strcasecmp(key, name) == 0)
            return value;
    }
    return NULL;
}

/* --- Messages ----------------------------------------------------------------------------------------------------- */

bool scim_fail(struct scim_error *error, unsigned status, const char *type, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    char detail[sizeof error->detail];
    (void)vsnprintf(detail, sizeof detail, format, args);
    va_end(args);
    /* The detail may quote a request, and be truncated within a character. */
    (void)text_escape(slice_str(detail), error->detail, sizeof error->detail);
    error->status = status;
    error->type = type;
    return false;
}

json_t *scim_error_json(const struct scim_error *error)
{
    char status[16];
    (void)snprintf(status, sizeof status, "%u", error->status);
    return json_pack("{s:[s], s:s, s:s*, s:s}", "schemas", MESSAGES "Error", "status", status, "scimType", error->type,
                     "detail", error->detail);
}

json_t *scim_list_json(json_t *resources, size_t total, size_t start_index)
{
    return json_pack("{s:[s], s:I, s:I, s:I, s:o}", "schemas", MESSAGES "ListResponse", "totalResults",
                     (json_int_t)total, "startIndex", (json_int_t)start_index, "itemsPerPage",
                     (json_int_t)json_array_size(resources), "Resources", resources);
}

/* --- Service description ------------------------------------------------------------------------------------------ */

static json_t *describe_attributes(const struct scim_attribute *attribute, const char *required)
{
    static const char *const types[] = {"string", "boolean", "complex"};
    json_t *list = json_array();
    for (; attribute->name != NULL; attribute++) {
        bool is_name = strcmp(attribute->name, required) == 0;
        json_array_append_new(
            list, json_pack("{s:s, s:s, s:b, s:b, s:b, s:s, s:s, s:s, s:o*}", "name", attribute->name, "type",
                            types[attribute->type], "multiValued", attribute->is_list, "required", is_name, "caseExact",
                            attribute->is_exact, "mutability", "readWrite", "returned", "default", "uniqueness",
                            is_name ? "server" : "none", "subAttributes",
                            attribute->parts == NULL ? NULL : describe_attributes(attribute->parts, "")));
    }
    return list;
}

static json_t *describe_type(const char *base, enum scim_type type, bool schema)
{
    const char *urn = scim_schema_urn(type), *name = urn + strlen(CORE);
    if (schema)
        return json_pack("{s:[s], s:s, s:s, s:o, s:{s:s, s:s++}}", "schemas", CORE "Schema", "id", urn, "name", name,
                         "attributes",
                         describe_attributes(scim_attributes(type) + COMMON_ATTRIBUTES, scim_name_attribute(type)),
                         "meta", "resourceType", "Schema", "location", base, "/Schemas/", urn);
    return json_pack("{s:[s], s:s, s:s, s:s+, s:s, s:{s:s, s:s++}}", "schemas", CORE "ResourceType", "id", name, "name",
                     name, "endpoint", "/", scim_type_name(type), "schema", urn, "meta", "resourceType", "ResourceType",
                     "location", base, "/ResourceTypes/", name);
}

static json_t *describe_service(const char *base)
{
    json_t *schemes =
        json_pack("[{s:s, s:s, s:s, s:b}, {s:s, s:s, s:s}]", "type", "oauthbearertoken", "name", "Bearer token",
                  "description", "The token that `lapse scim add` printed", "primary", true, "type", "httpbasic",
                  "name", "Basic", "description", "Any user name, with the bearer token as the password");
    return json_pack("{s:[s], s:{s:b}, s:{s:b, s:i, s:i}, s:{s:b, s:i}, s:{s:b}, s:{s:b}, s:{s:b}, s:o, s:{s:s, s:s+}}",
                     "schemas", CORE "ServiceProviderConfig", "patch", "supported", true, "bulk", "supported", false,
                     "maxOperations", 0, "maxPayloadSize", 0, "filter", "supported", true, "maxResults",
                     (int)LIMIT_SCIM_PAGE, "changePassword", "supported", false, "sort", "supported", false, "etag",
                     "supported", false, "authenticationSchemes", schemes, "meta", "resourceType",
                     "ServiceProviderConfig", "location", base, "/ServiceProviderConfig");
}

json_t *scim_describe(const char *base, const char *endpoint, const char *id)
{
    bool schema = strcmp(endpoint, "Schemas") == 0;
    if (strcmp(endpoint, "ServiceProviderConfig") == 0 && id == NULL)
        return describe_service(base);
    if (!schema && strcmp(endpoint, "ResourceTypes") != 0)
        return NULL;
    if (id == NULL)
        return scim_list_json(
            json_pack("[o, o]", describe_type(base, SCIM_USERS, schema), describe_type(base, SCIM_GROUPS, schema)), 2,
            1);
    for (enum scim_type type = SCIM_USERS; type <= SCIM_GROUPS; type++)
        if (strcmp(id, scim_schema_urn(type) + (schema ? 0 : strlen(CORE))) == 0)
            return describe_type(base, type, schema);
    return NULL;
}
