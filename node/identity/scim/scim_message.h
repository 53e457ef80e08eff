/* SCIM 2.0 (RFC 7643, 7644) as providers send it: attributes, filters, and what POST, PUT and PATCH make of a user or a
 * group. Pure, on jansson's values; any thread.
 *
 * The one idea: the message that disables somebody must not fail for another reason. So attributes that aren't kept, or
 * that have a value of the wrong type, are passed over. Only userName, externalId, active and members are strict. */
#ifndef LAPSE_NODE_IDENTITY_SCIM_SCIM_MESSAGE_H
#define LAPSE_NODE_IDENTITY_SCIM_SCIM_MESSAGE_H

#include <jansson.h>

#include "proto/policy/scim.h"

/* Why a request is refused: RFC 7644, 3.12. */
struct scim_error {
    unsigned status;  /* of HTTP */
    const char *type; /* scimType, static; NULL: none */
    char detail[320];
};
/* Fills `error`, and returns false. */
bool scim_fail(struct scim_error *error, unsigned status, const char *type, const char *format, ...) LAPSE_PRINTF(4, 5);
/* The functions that return a json_t return a new reference, unless they say otherwise. */
json_t *scim_error_json(const struct scim_error *error);

/* --- scim_body.c -------------------------------------------------------------------------------------------------- */

/* The JSON object in a body, which is changed: within strings, NUL and what isn't Unicode become a control character.
 * NULL: 400, or 413 if it has too many values. */
json_t *scim_body_parse(uint8_t *body, size_t len, struct scim_error *error);

/* --- scim_schema.c ------------------------------------------------------------------------------------------------ */

struct scim_attribute {
    const char *name; /* NULL ends a list */
    enum { SCIM_STRING, SCIM_BOOLEAN, SCIM_COMPLEX } type;
    const struct scim_attribute *parts; /* of a complex one */
    bool is_list, is_exact /* compared with case */, is_strict, is_read_only;
};
/* Those that are kept. */
const struct scim_attribute *scim_attributes(enum scim_type type);
/* By its name in any case; NULL: it isn't among them. `among` may be NULL. */
const struct scim_attribute *scim_attribute_find(const struct scim_attribute *among, struct slice name);
/* "userName" or "displayName". */
const char *scim_name_attribute(enum scim_type type);
const char *scim_schema_urn(enum scim_type type);
/* A member of an object by its name in any case, borrowed; NULL: there is none. */
json_t *scim_member(const json_t *object, const char *name);
/* A ListResponse; takes `resources` over. */
json_t *scim_list_json(json_t *resources, size_t total, size_t start_index);
/* ServiceProviderConfig, ResourceTypes or Schemas, or with an `id` one of the latter two. NULL: there is no such thing.
 * `base` is the address of the service, without a slash at its end. */
json_t *scim_describe(const char *base, const char *endpoint, const char *id);

/* --- scim_filter.c ------------------------------------------------------------------------------------------------ */

struct scim_filter;
/* Parses a filter (RFC 7644, 3.4.2.2). NULL: 400, invalidFilter. An attribute that isn't kept has no value. */
struct scim_filter *scim_filter_parse(enum scim_type type, const char *text, struct scim_error *error);
/* Accepts NULL. */
void scim_filter_free(struct scim_filter *filter);
/* Whether a resource matches; for the filter of a path, an element of its list. */
bool scim_filter_matches(const struct scim_filter *filter, const json_t *value);
/* The text to which this attribute must be equal in all that matches, borrowed; NULL: there is none. */
const char *scim_filter_requires(const struct scim_filter *filter, const char *attribute);
bool scim_filter_mentions(const struct scim_filter *filter, const char *attribute);
/* Appends the texts of `value eq "a" or value eq "b"` to an array. False: the filter says something else. */
bool scim_filter_values(const struct scim_filter *filter, json_t *texts);

/* The target of a PATCH: ATTRIBUTE, ATTRIBUTE.PART, ATTRIBUTE[FILTER] or ATTRIBUTE[FILTER].PART. */
struct scim_path {
    const struct scim_attribute *attribute; /* NULL: it, or its part, isn't kept */
    const struct scim_attribute *part;      /* NULL: all of it */
    struct scim_filter *filter;             /* NULL: none. The caller frees it */
};
/* False: 400, invalidPath. */
bool scim_path_parse(enum scim_type type, const char *text, struct scim_path *path, struct scim_error *error);

/* --- scim_patch.c ------------------------------------------------------------------------------------------------- */

/* A user or a group while a request changes it. A group's members are too many to be read for that. */
struct scim_draft {
    enum scim_type type;
    json_t *attributes;    /* an object, with the names as the schema spells them; without members */
    json_t *members;       /* an object: for each id that was named, whether it is a member afterwards */
    bool replaces_members; /* who wasn't named isn't a member afterwards */
    bool disables;         /* the request's last word on `active` is false; also known after a failure */
};
/* Begins with what is kept; `resource` NULL: with nothing. */
void scim_draft_init(struct scim_draft *draft, enum scim_type type, const struct scim_resource *resource);
void scim_draft_free(struct scim_draft *draft);
/* Takes the body of a POST or a PUT. If it leaves out active, externalId or members, these stay as they are. After a
 * failure the draft has all of the request that was understood, as with the next function. */
bool scim_draft_replace(struct scim_draft *draft, const json_t *body, struct scim_error *error);
/* Takes the body of a PATCH. `remove` of members with a value removes those members, though by RFC 7644 it would remove
 * all: that is what Entra and authentik mean. */
bool scim_draft_patch(struct scim_draft *draft, const json_t *body, struct scim_error *error);
/* Fills called, external_id, inactive and attributes, which borrow from the draft and from `room`, a buffer of
 * LIMIT_SCIM_ATTRIBUTES bytes. Attributes that don't fit are left out. */
void scim_draft_resource(const struct scim_draft *draft, struct scim_resource *resource, char *room);

#endif
