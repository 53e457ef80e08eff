/* SCIM 2.0 (RFC 7643, 7644) as providers send it: attributes, filters, and the effect of POST, PUT and PATCH on a user
 * or a group. The functions operate on jansson's values, do no I/O, and are thread-safe.
 *
 * A request that disables a user must not fail for an unrelated reason. Attributes that are not stored, or whose value
 * has the wrong type, are therefore ignored. Only userName, externalId, active and members are validated strictly. */
#ifndef LAPSE_NODE_IDENTITY_SCIM_SCIM_MESSAGE_H
#define LAPSE_NODE_IDENTITY_SCIM_SCIM_MESSAGE_H

#include <jansson.h>

#include "proto/policy/scim.h"

/* The reason why a request is refused (RFC 7644, 3.12). */
struct scim_error {
    unsigned status;  /* The HTTP status. */
    const char *type; /* A static string with the scimType, or NULL. */
    char detail[320];
};
/* Fills `error`, and returns false. */
bool scim_fail(struct scim_error *error, unsigned status, const char *type, const char *format, ...) LAPSE_PRINTF(4, 5);
/* Functions that return a json_t return a new reference, unless stated otherwise. */
json_t *scim_error_json(const struct scim_error *error);

/* --- scim_body.c -------------------------------------------------------------------------------------------------- */

/* Parses the JSON object in a body. It modifies the body, replacing NUL and invalid Unicode in strings with a control
 * character. Returns NULL with status 400, or 413 if there are too many values. */
json_t *scim_body_parse(uint8_t *body, size_t len, struct scim_error *error);

/* --- scim_schema.c ------------------------------------------------------------------------------------------------ */

struct scim_attribute {
    const char *name; /* NULL terminates a list. */
    enum { SCIM_STRING, SCIM_BOOLEAN, SCIM_COMPLEX } type;
    const struct scim_attribute *parts; /* Sub-attributes of a complex attribute. */
    bool is_list, is_exact /* case-sensitive */, is_strict, is_read_only;
};
/* Returns the attributes that are stored. */
const struct scim_attribute *scim_attributes(enum scim_type type);
/* Finds an attribute by name, ignoring case. Returns NULL if it is not found. `among` may be NULL. */
const struct scim_attribute *scim_attribute_find(const struct scim_attribute *among, struct slice name);
/* Returns "userName" or "displayName". */
const char *scim_name_attribute(enum scim_type type);
const char *scim_schema_urn(enum scim_type type);
/* Returns a borrowed member of an object by name, ignoring case, or NULL. */
json_t *scim_member(const json_t *object, const char *name);
/* Returns a ListResponse. Takes ownership of `resources`. */
json_t *scim_list_json(json_t *resources, size_t total, size_t start_index);
/* Returns ServiceProviderConfig, ResourceTypes or Schemas or, with an `id`, one element of the latter two. Returns NULL
 * if it does not exist. `base` is the service's URL without a trailing slash. */
json_t *scim_describe(const char *base, const char *endpoint, const char *id);

/* --- scim_filter.c ------------------------------------------------------------------------------------------------ */

struct scim_filter;
/* Parses a filter (RFC 7644, 3.4.2.2). Returns NULL with status 400 (invalidFilter) on failure. An attribute that is
 * not stored counts as having no value. */
struct scim_filter *scim_filter_parse(enum scim_type type, const char *text, struct scim_error *error);
/* Accepts NULL. */
void scim_filter_free(struct scim_filter *filter);
/* Returns whether a resource matches. The filter of a path is applied to an element of its list instead. */
bool scim_filter_matches(const struct scim_filter *filter, const json_t *value);
/* Returns the borrowed string that this attribute must equal in every match, or NULL if the filter requires none. */
const char *scim_filter_requires(const struct scim_filter *filter, const char *attribute);
bool scim_filter_mentions(const struct scim_filter *filter, const char *attribute);
/* Appends the strings of `value eq "a" or value eq "b"` to an array. Returns false if the filter has another form. */
bool scim_filter_values(const struct scim_filter *filter, json_t *values);

/* The target of a PATCH: ATTRIBUTE, ATTRIBUTE.PART, ATTRIBUTE[FILTER] or ATTRIBUTE[FILTER].PART. */
struct scim_path {
    const struct scim_attribute *attribute; /* NULL if the attribute or its part is not stored. */
    const struct scim_attribute *part;      /* NULL for the whole attribute. */
    struct scim_filter *filter;             /* May be NULL. The caller frees it. */
};
/* Parses a path. Returns false with status 400 (invalidPath) on failure. */
bool scim_path_parse(enum scim_type type, const char *text, struct scim_path *path, struct scim_error *error);

/* --- scim_patch.c ------------------------------------------------------------------------------------------------- */

/* A user or a group while a request modifies it. A group's current members are not loaded, because they may be too
 * many. */
struct scim_draft {
    enum scim_type type;
    /* A JSON object with all attributes except a group's `members`. Its keys are spelled as in the schema. */
    json_t *attributes;
    json_t *members;       /* An object that maps each id in the request to whether it is a member afterwards. */
    bool replaces_members; /* Members that the request does not name are removed. */
    bool disables;         /* The request's last value of `active` is false. Also valid after a failure. */
};
/* Initializes a draft from the stored resource, or an empty one if `resource` is NULL. */
void scim_draft_init(struct scim_draft *draft, enum scim_type type, const struct scim_resource *resource);
void scim_draft_free(struct scim_draft *draft);
/* Applies the body of a POST or a PUT. If it omits active, externalId or members, these are unchanged. Null clears any
 * attribute except active. After a failure of this or the next function, the draft contains all valid parts of the
 * request. */
bool scim_draft_replace(struct scim_draft *draft, const json_t *body, struct scim_error *error);
/* Applies the body of a PATCH. `remove` of members with a value removes only those members, as Entra and authentik
 * intend, although RFC 7644 would remove all. */
bool scim_draft_patch(struct scim_draft *draft, const json_t *body, struct scim_error *error);
/* Sets external_name, external_id, inactive and attributes. They point into the draft and into `buffer`, which has
 * LIMIT_SCIM_ATTRIBUTES bytes. Attributes that do not fit are omitted. */
void scim_draft_resource(const struct scim_draft *draft, struct scim_resource *resource, char *buffer);

#endif
