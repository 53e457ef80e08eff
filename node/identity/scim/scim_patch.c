/* Applies POST, PUT and PATCH (RFC 7644, 3.3 and 3.5) to a user or a group. All of them reduce to operations on one
 * attribute each. A PUT replaces each attribute that it contains, like a PATCH without a path. */
#include <strings.h>

#include "node/identity/scim/limits.h"
#include "node/identity/scim/scim_message.h"

/* Maximum number of elements in a stored list, of which emails is the only one. Further elements are ignored. */
#define LIST_MAX 16u

enum verb { VERB_ADD, VERB_REPLACE, VERB_REMOVE };

void scim_draft_init(struct scim_draft *draft, enum scim_type type, const struct scim_resource *resource)
{
    json_t *stored = resource == NULL || resource->attributes.len == 0
                         ? NULL
                         : json_loadb((const char *)resource->attributes.data, resource->attributes.len, 0, NULL);
    *draft = (struct scim_draft){.type = type, .attributes = json_object(), .members = json_object()};
    if (resource != NULL)
        json_object_set_new(draft->attributes, scim_name_attribute(type),
                            json_stringn((const char *)resource->external_name.data, resource->external_name.len));
    if (resource != NULL && resource->external_id.len > 0)
        json_object_set_new(draft->attributes, "externalId",
                            json_stringn((const char *)resource->external_id.data, resource->external_id.len));
    if (type == SCIM_USERS)
        json_object_set_new(draft->attributes, "active", json_boolean(resource == NULL || !resource->inactive));
    json_object_update_missing(draft->attributes, stored);
    json_decref(stored);
}

void scim_draft_free(struct scim_draft *draft)
{
    json_decref(draft->attributes);
    json_decref(draft->members);
}

void scim_draft_resource(const struct scim_draft *draft, struct scim_resource *resource, char *buffer)
{
    const char *name = scim_name_attribute(draft->type);
    json_t *others = json_copy(draft->attributes);
    resource->external_name = slice_str(json_string_value(json_object_get(others, name)));
    resource->external_id = slice_str(json_string_value(json_object_get(others, "externalId")));
    resource->inactive = json_is_false(json_object_get(others, "active"));
    json_object_del(others, name);
    json_object_del(others, "externalId");
    json_object_del(others, "active");
    size_t len = json_dumpb(others, buffer, LIMIT_SCIM_ATTRIBUTES, JSON_COMPACT | JSON_SORT_KEYS);
    bool fits =
        json_object_size(others) > 0 && len <= LIMIT_SCIM_ATTRIBUTES && slice_is_text(slice_of(buffer, len), false);
    resource->attributes = slice_of(buffer, fits ? len : 0);
    json_decref(others);
}

/* --- Values ------------------------------------------------------------------------------------------------------- */

/* Returns the value of a simple attribute in its stored form, or NULL if it has the wrong type. Entra sends booleans as
 * "False" and, from older applications, each value as [{"value": ...}]. */
static json_t *simple_value(const struct scim_attribute *attribute, const json_t *value)
{
    if (json_array_size(value) == 1)
        value = scim_member(json_array_get(value, 0), "value");
    const char *text = json_string_value(value);
    if (attribute->type == SCIM_STRING)
        return text == NULL ? NULL : json_string(text);
    if (json_is_true(value) || (text != NULL && strcasecmp(text, "true") == 0))
        return json_true();
    return json_is_false(value) || (text != NULL && strcasecmp(text, "false") == 0) ? json_false() : NULL;
}

/* Sets an attribute, or removes it if `value` is NULL. Returns false, without a change, if the value has the wrong
 * type. */
static bool set_simple(json_t *object, const struct scim_attribute *attribute, const json_t *value)
{
    if (value != NULL && !json_is_null(value))
        return json_object_set_new(object, attribute->name, simple_value(attribute, value)) == 0;
    json_object_del(object, attribute->name);
    return true;
}

/* Sets the part that the path names, or all parts that the value has. */
static void set_parts(json_t *object, const struct scim_path *path, const json_t *value)
{
    if (path->part != NULL)
        (void)set_simple(object, path->part, value);
    for (const struct scim_attribute *part = path->attribute->parts; path->part == NULL && part->name != NULL; part++)
        if (value == NULL || scim_member(value, part->name) != NULL)
            (void)set_simple(object, part, scim_member(value, part->name));
}

/* A value that is not a list counts as a list of one element. */
static size_t count_of(const json_t *value)
{
    return json_is_array(value) ? json_array_size(value) : value != NULL && !json_is_null(value);
}

static const json_t *element_of(const json_t *value, size_t i)
{
    return json_is_array(value) ? json_array_get(value, i) : value;
}

/* --- One attribute ------------------------------------------------------------------------------------------------ */

/* Takes ownership of `element`. */
static void append_element(json_t *list, json_t *element)
{
    bool is_new = json_object_size(element) > 0 && json_array_size(list) < LIST_MAX;
    for (size_t i = 0; is_new && i < json_array_size(list); i++)
        is_new = !json_equal(json_array_get(list, i), element);
    if (is_new)
        json_array_append(list, element);
    json_decref(element);
}

/* Changes the elements that the filter selects, or all without a filter. If there is none, creates one, which Entra
 * expects for emails[type eq "work"].value. */
static void change_elements(json_t *list, const struct scim_path *path, const json_t *value)
{
    bool found = false;
    for (size_t i = json_array_size(list); i-- > 0;) {
        json_t *element = json_array_get(list, i);
        if (path->filter != NULL && !scim_filter_matches(path->filter, element))
            continue;
        found = true;
        set_parts(element, path, value);
        if (json_object_size(element) == 0)
            json_array_remove(list, i);
    }
    if (found || value == NULL)
        return;
    json_t *element = json_object();
    const char *type = path->filter == NULL ? NULL : scim_filter_requires(path->filter, "type");
    if (type != NULL)
        json_object_set_new(element, "type", json_string(type));
    set_parts(element, path, value);
    append_element(list, element);
}

static void change_complex(json_t *attributes, enum verb verb, const struct scim_path *path, const json_t *value)
{
    const struct scim_attribute *attribute = path->attribute;
    json_t *current = json_object_get(attributes, attribute->name);
    if (attribute->is_list ? !json_is_array(current) : !json_is_object(current))
        json_object_set_new(attributes, attribute->name, current = attribute->is_list ? json_array() : json_object());
    if (!attribute->is_list) {
        set_parts(current, path, value);
    } else if (path->filter != NULL || path->part != NULL) {
        change_elements(current, path, value);
    } else {
        if (verb != VERB_ADD)
            json_array_clear(current);
        for (size_t i = 0; i < count_of(value) && i < LIST_MAX; i++) {
            json_t *element = json_object();
            set_parts(element, path, element_of(value, i));
            append_element(current, element);
        }
    }
    if (json_array_size(current) + json_object_size(current) == 0)
        json_object_del(attributes, attribute->name);
}

/* A value that is not a valid id of this service cannot be a member, and is ignored. */
static bool name_members(struct scim_draft *draft, const json_t *members, bool joins, struct scim_error *error)
{
    for (size_t i = 0; i < count_of(members); i++) {
        const json_t *member = element_of(members, i);
        const char *id = json_string_value(json_is_object(member) ? scim_member(member, "value") : member);
        if (id == NULL)
            return scim_fail(error, 400, "invalidValue", "each member needs a value that contains a user ID");
        if (scim_id_is_valid(slice_str(id)))
            json_object_set_new(draft->members, id, json_boolean(joins));
    }
    return true;
}

static bool change_members(struct scim_draft *draft, enum verb verb, const struct scim_path *path, const json_t *value,
                           struct scim_error *error)
{
    if (path->filter != NULL) {
        json_t *ids = json_array();
        bool ok = scim_filter_values(path->filter, ids) && name_members(draft, ids, false, error);
        json_decref(ids);
        if (!ok)
            return scim_fail(error, 400, "invalidFilter",
                             "unsupported member filter: use the form members[value eq \"ID\"]");
        return verb == VERB_REMOVE || name_members(draft, value, true, error);
    }
    if (verb == VERB_REPLACE || (verb == VERB_REMOVE && (value == NULL || json_is_null(value)))) {
        json_object_clear(draft->members);
        draft->replaces_members = true;
    }
    return name_members(draft, value, verb != VERB_REMOVE, error);
}

static bool change_attribute(struct scim_draft *draft, enum verb verb, const struct scim_path *path,
                             const json_t *value, struct scim_error *error)
{
    const struct scim_attribute *attribute = path->attribute;
    if (attribute == NULL || attribute->is_read_only)
        return true;
    if (strcmp(attribute->name, "members") == 0)
        return change_members(draft, verb, path, value, error);
    /* Null and an empty array both mean that the attribute has no value (RFC 7643, 2.5). */
    if (verb == VERB_REMOVE || count_of(value) == 0)
        value = NULL;
    if (attribute->type == SCIM_COMPLEX) {
        change_complex(draft->attributes, verb, path, value);
        return true;
    }
    bool is_active = strcmp(attribute->name, "active") == 0;
    if (value == NULL && is_active) /* Enabling a user requires an explicit value. */
        return true;
    if (!set_simple(draft->attributes, attribute, value))
        return !attribute->is_strict || scim_fail(error, 400, "invalidValue", "%s must be %s", attribute->name,
                                                  attribute->type == SCIM_BOOLEAN ? "true or false" : "a string");
    if (is_active)
        draft->disables = json_is_false(json_object_get(draft->attributes, "active"));
    return true;
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

/* Applies each member of `values`, whose key is an attribute's path. Entra uses keys such as "name.givenName". */
static bool change_each(struct scim_draft *draft, enum verb verb, const json_t *values, struct scim_error *error)
{
    const char *key;
    json_t *value;
    struct scim_error ignored;
    bool ok = true;
    if (!json_is_object(values))
        return scim_fail(error, 400, "invalidValue", "the attributes must be a JSON object");
    json_object_foreach ((json_t *)(uintptr_t)values, key, value) {
        struct scim_path path;
        if (!scim_path_parse(draft->type, key, &path, &ignored))
            continue;
        ok &= change_attribute(draft, verb, &path, value, ok ? error : &ignored);
        scim_filter_free(path.filter);
    }
    return ok;
}

static bool has_name(const struct scim_draft *draft, struct scim_error *error)
{
    const char *name = scim_name_attribute(draft->type);
    return json_string_length(json_object_get(draft->attributes, name)) > 0 ||
           scim_fail(error, 400, "invalidValue", "%s is required", name);
}

bool scim_draft_replace(struct scim_draft *draft, const json_t *body, struct scim_error *error)
{
    for (const struct scim_attribute *attribute = scim_attributes(draft->type); attribute->name != NULL; attribute++)
        if (strcmp(attribute->name, "active") != 0 && strcmp(attribute->name, "externalId") != 0)
            json_object_del(draft->attributes, attribute->name);
    return change_each(draft, VERB_REPLACE, body, error) && has_name(draft, error);
}

static bool apply_operation(struct scim_draft *draft, const json_t *operation, struct scim_error *error)
{
    static const char *const verbs[] = {"add", "replace", "remove"};
    const char *op = json_string_value(scim_member(operation, "op"));
    const json_t *target = scim_member(operation, "path"), *value = scim_member(operation, "value");
    struct scim_path path;
    enum verb verb = VERB_ADD;
    while (op != NULL && verb <= VERB_REMOVE && strcasecmp(op, verbs[verb]) != 0)
        verb++;
    if (op == NULL || verb > VERB_REMOVE)
        return scim_fail(error, 400, "invalidSyntax", "op must be add, replace or remove");
    if (target != NULL && !json_is_null(target) && !json_is_string(target))
        return scim_fail(error, 400, "invalidPath", "path must be a string");
    if (json_string_length(target) == 0)
        return verb == VERB_REMOVE ? scim_fail(error, 400, "noTarget", "the remove operation requires a path")
                                   : change_each(draft, verb, value, error);
    if (!scim_path_parse(draft->type, json_string_value(target), &path, error))
        return false;
    bool ok = value == NULL && verb != VERB_REMOVE && path.attribute != NULL && path.attribute->is_strict
                  ? scim_fail(error, 400, "invalidValue", "%s needs a value", verbs[verb])
                  : change_attribute(draft, verb, &path, value, error);
    scim_filter_free(path.filter);
    return ok;
}

bool scim_draft_patch(struct scim_draft *draft, const json_t *body, struct scim_error *error)
{
    const json_t *operations = scim_member(body, "Operations");
    struct scim_error ignored;
    bool ok = true;
    if (!json_is_array(operations))
        return scim_fail(error, 400, "invalidSyntax", "a PATCH request must contain the array Operations");
    if (json_array_size(operations) > LIMIT_SCIM_OPERATIONS)
        return scim_fail(error, 413, NULL, "a PATCH request may contain at most %u operations", LIMIT_SCIM_OPERATIONS);
    for (size_t i = 0; i < json_array_size(operations); i++)
        ok &= apply_operation(draft, json_array_get(operations, i), ok ? error : &ignored);
    return ok && has_name(draft, error);
}
