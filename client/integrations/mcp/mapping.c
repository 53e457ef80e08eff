#include "client/integrations/mcp/mapping.h"

#include <ctype.h>
#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "base/text.h"
#include "client/integrations/mcp/limits.h"
#include "client/point/config.h"
#include "proto/grant/grant.h"

#define LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
#define NAME_LETTERS LETTERS "0123456789_.-"
/* A slash in the name of a tool or prompt separates segments of its resource. */
#define TOOL_LETTERS NAME_LETTERS ":/ "
#define TOOL_LETTERS_DISPLAYED "A-Z a-z 0-9 _ . - : / and space"
#define AS_PATH ":path"
#define AS_ARRAY "[]"
/* JavaScript rounds larger integers, so a server could read another number than the one that was checked. */
#define SAFE_INTEGER_MAX 9007199254740991LL

/* Returns true if `text` consists of 1 to MCP_NAME_MAX characters from `letters`. */
static bool is_name(struct slice text, const char *letters)
{
    return text.len > 0 && text.len <= MCP_NAME_MAX && slice_has_only(text, letters);
}

/* Returns an empty slice if `value` is not a string. */
static struct slice text_of(const json_t *value)
{
    return slice_of(json_string_value(value), json_string_length(value));
}

/* --- Templates: "${database}/${table}", "${file:path}", "${files[]:path}" ----------------------------------------- */

struct segment {
    struct slice text; /* A literal, or an argument's name. */
    bool is_argument, is_path, is_array;
};

/* Removes `suffix` from `text`. Returns false if `text` does not end with it. */
static bool strip_suffix(struct slice *text, const char *suffix)
{
    const size_t len = strlen(suffix);
    const bool has_suffix = text->len >= len && memcmp(text->data + text->len - len, suffix, len) == 0;
    text->len -= has_suffix ? len : 0;
    return has_suffix;
}

/* Consumes the first segment of a template, which a newline or NUL terminates. Returns false if none is left. */
static bool segment_next(const char **template, struct segment *segment)
{
    const char *at = *template;
    size_t len = strcspn(at, "/\n");
    if (*at == '\0' || *at == '\n')
        return false;
    *template = at + len + (at[len] == '/');
    *segment = (struct segment){.text = slice_of(at, len)};
    if (len < 3 || strncmp(at, "${", 2) != 0 || at[len - 1] != '}')
        return true;
    segment->is_argument = true;
    segment->text = slice_of(at + 2, len - 3);
    segment->is_path = strip_suffix(&segment->text, AS_PATH);
    segment->is_array = strip_suffix(&segment->text, AS_ARRAY);
    return true;
}

/* Adds a template to the mapping. */
static lapse_result add_suffix(const struct setting *setting, const char *value, void *config,
                               struct lapse_error *error)
{
    struct mcp_mapping *mapping = config;
    const size_t len = strlen(mapping->below);
    struct segment segment;
    uint32_t n_arrays = 0;
    for (const char *rest = value; segment_next(&rest, &segment);) {
        bool is_valid = segment.is_argument ? is_name(segment.text, NAME_LETTERS) && (!segment.is_path || *rest == '\0')
                                            : lapse_is_ok(resource_validate(segment.text, false, NULL));
        n_arrays += segment.is_array;
        if (!is_valid || n_arrays > 1)
            return setting_refuse(setting, value, error);
    }
    if (len + 1 + strlen(value) >= sizeof mapping->below)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the suffixes of this tool exceed %d bytes; shorten them",
                          LIMIT_PATH);
    if (*value != '\0')
        cstr_append(mapping->below, sizeof mapping->below, "%s%s", len > 0 ? "\n" : "", value);
    return lapse_ok();
}

static const struct setting mapping_settings[] = {
    {NULL, "resource-suffix", add_suffix, SETTING_MEMBER(struct mcp_mapping, below), .fallback = "", .live = true,
     .repeats = true,
     .accepted = "slash-separated segments, each a literal word or ${ARGUMENT}; the last one may be ${ARGUMENT:path}, "
                 "and one may be an array, as in ${ARGUMENT[]}",
     .example = "${database}/${table}", .help = "Segments that are appended to the tool's name in the resource name"},
    {NULL, "action", point_set_action, SETTING_MEMBER(struct mcp_mapping, action), .fallback = "call", .live = true,
     .help = "Action that a call of this tool requires"},
    {.key = NULL},
};

/* Finds a tool's mapping, ignoring case. Returns NULL if there is none. */
static const struct mcp_mapping *mapping_find(const struct mcp_mappings *mappings, const char *tool)
{
    for (uint32_t i = 0; i < mappings->n; i++)
        if (strcasecmp(mappings->items[i].tool, tool) == 0)
            return &mappings->items[i];
    return NULL;
}

static lapse_result mapping_get(void *config, const char *name, uint32_t line, void **item, struct lapse_error *error)
{
    struct mcp_mappings *mappings = config;
    const struct mcp_mapping *found = mapping_find(mappings, name);
    (void)line;
    if (!is_name(slice_str(name), TOOL_LETTERS) || (found != NULL && strcmp(found->tool, name) != 0))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a tool name must consist of 1 to %d characters from " TOOL_LETTERS_DISPLAYED
                          ", and must differ from other tool names in more than letter case",
                          MCP_NAME_MAX);
    if (found == NULL && mappings->n == MCP_MAPPINGS_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many tool sections; the limit is %d", MCP_MAPPINGS_MAX);
    struct mcp_mapping *mapping = &mappings->items[found == NULL ? mappings->n++ : found - mappings->items];
    if (found == NULL) {
        settings_set_defaults(mapping_settings, mapping);
        memcpy(mapping->tool, name, strlen(name) + 1);
    }
    *item = mapping;
    return lapse_ok();
}

struct settings_part mcp_mappings_part(struct mcp_mappings *mappings)
{
    return (struct settings_part){mapping_settings, mappings, "tool ", mapping_get};
}

/* --- Resources ---------------------------------------------------------------------------------------------------- */

/* Appends a slash and `text`. Returns false if it does not fit, or if `text` has a slash and is not a path. */
static bool append_segment(struct mcp_target *target, struct slice text, bool is_path)
{
    size_t len = strlen(target->resource);
    if (text.len == 0 || (!is_path && memchr(text.data, '/', text.len) != NULL) ||
        !resource_spell(slice_str("/"), target->resource, sizeof target->resource, &len) ||
        !resource_spell(text, target->resource, sizeof target->resource, &len))
        return false;
    target->resource[len] = '\0';
    return lapse_is_ok(resource_validate(slice_of(target->resource, len), false, NULL));
}

/* Appends "/a/b" or "/a/b/". The path "/" adds nothing. */
static bool append_path(struct mcp_target *target, struct slice path)
{
    if (path.len == 0 || path.data[0] != '/')
        return false;
    if (path.len == 1)
        return true;
    return append_segment(target, slice_of(path.data + 1, path.len - 1 - (path.data[path.len - 1] == '/')), true);
}

/* Returns true if a server might treat `key` as this argument. Some ignore case, "_" and "-", and fold non-ASCII
 * letters. */
static bool key_resembles(struct slice key, struct slice name)
{
    if (text_plain_length(key) < key.len)
        return true;
    for (size_t k = 0, n = 0;; k++, n++) {
        while (k < key.len && (key.data[k] == '_' || key.data[k] == '-'))
            k++;
        while (n < name.len && (name.data[n] == '_' || name.data[n] == '-'))
            n++;
        if (k == key.len || n == name.len)
            return k == key.len && n == name.len;
        if (tolower(key.data[k]) != tolower(name.data[n]))
            return false;
    }
}

/* Fails if a server might take another argument for the segment's argument. */
static lapse_result reject_similar_keys(json_t *arguments, const struct segment *segment, struct lapse_error *error)
{
    for (void *at = json_object_iter(arguments); at != NULL; at = json_object_iter_next(arguments, at)) {
        const struct slice key = slice_of(json_object_iter_key(at), json_object_iter_key_len(at));
        if (!slice_equal(key, segment->text) && key_resembles(key, segment->text))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "another argument's name could be mistaken for \"%.*s\"; spell the names exactly as in "
                              "the tool's schema",
                              (int)segment->text.len, (const char *)segment->text.data);
    }
    return lapse_ok();
}

/* Appends the value of an argument, or one element of an array. */
static lapse_result append_value(struct mcp_target *target, const json_t *value, const struct segment *segment,
                                 struct lapse_error *error)
{
    const long long integer = json_integer_value(value);
    struct slice text = text_of(value);
    char number[24];
    if (json_is_integer(value) && integer >= -SAFE_INTEGER_MAX && integer <= SAFE_INTEGER_MAX)
        text = slice_of(number, (size_t)snprintf(number, sizeof number, "%lld", integer));
    if (segment->is_path ? text.len > 1 && append_path(target, text) : append_segment(target, text, false))
        return lapse_ok();
    return lapse_fail(
        error, LAPSE_INVALID_ARGUMENT,
        "access depends on the argument \"%.*s\"; pass it as %s%s, without backslashes or control characters",
        (int)segment->text.len, (const char *)segment->text.data,
        segment->is_array ? "a non-empty array in which each element is " : "",
        segment->is_path ? "an absolute path that has no \".\", \"..\" or \"//\""
                         : "an integer below 2^53 or a single name that has no slash");
}

/* Appends one template. If it contains an array, this uses the element `index` and sets `*n_elements`. */
static lapse_result append_suffix(struct mcp_target *target, const char *template, json_t *arguments, size_t index,
                                  size_t *n_elements, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    struct segment segment;
    while (lapse_is_ok(result) && segment_next(&template, &segment)) {
        if (!segment.is_argument) {
            if (!cstr_append(target->resource, sizeof target->resource, "/%.*s", (int)segment.text.len,
                             (const char *)segment.text.data))
                result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                                    "the arguments are too long for a resource name; use shorter values");
            continue;
        }
        /* The keys can have megabytes, so they are not compared again for each element of an array. */
        if (index == 0)
            result = reject_similar_keys(arguments, &segment, error);
        const json_t *value = json_object_getn(arguments, (const char *)segment.text.data, segment.text.len);
        if (segment.is_array) {
            *n_elements = json_array_size(value);
            value = json_array_get(value, index);
        }
        if (lapse_is_ok(result))
            result = append_value(target, value, &segment, error);
    }
    return result;
}

/* Returns true if ".." appears as a segment. */
static bool has_parent_segment(struct slice text)
{
    for (size_t i = 0; i + 3 <= text.len; i++)
        if (memchr("/\\", text.data[i], 2) != NULL && memcmp(text.data + i + 1, "..", 2) == 0 &&
            (i + 3 == text.len || memchr("/\\", text.data[i + 3], 2) != NULL))
            return true;
    return false;
}

/* Returns the port that URL parsers omit for the scheme of `uri`, or NULL. These schemes also require a host. */
static const char *default_port(const char *uri)
{
    static const char *const ports[][2] = {
        {"http:", ":80"}, {"https:", ":443"}, {"ws:", ":80"}, {"wss:", ":443"}, {"ftp:", ":21"}};
    for (size_t i = 0; i < ARRAY_LEN(ports); i++)
        if (slice_starts_with(slice_str(uri), slice_str(ports[i][0])))
            return ports[i][1];
    return NULL;
}

/* Appends SCHEME/HOST/PATH, with "-" for a missing host. The query and fragment are ignored, so they cannot bypass a
 * lock. */
static bool append_uri(struct mcp_target *target, struct slice uri)
{
    char text[LIMIT_PATH + 1];
    uint8_t decoded[LIMIT_PATH];
    if (uri.len == 0 || memchr(uri.data, '\0', uri.len) != NULL || !slice_to_cstr(uri, text, sizeof text))
        return false;
    /* A server that only strips "file://" treats the query as part of the path. */
    if (has_parent_segment(text_unescape(uri, decoded)))
        return false;
    text[strcspn(text, "?#")] = '\0';
    const size_t scheme = strspn(text, LETTERS "0123456789+.-");
    if (text[scheme] != ':')
        return false;
    const bool has_host = strncmp(text + scheme, "://", 3) == 0;
    char *host = text + scheme + (has_host ? 3 : 1), *path = host + (has_host ? strcspn(host, "/") : 0);
    for (char *at = text; at < path; at++)
        *at = (char)tolower((unsigned char)*at);
    struct slice name = slice_of(host, (size_t)(path - host));
    /* Some servers decode a path before they split it, and some decode it twice. */
    if (strcasestr(path, "%2f") != NULL || strstr(path, "%25") != NULL)
        return false;
    /* Servers normalize spellings such as "db://@wiki:/a", "https:wiki/a" and "https://wiki:0443/a", which would bypass
     * a lock. */
    const char *usual_port = default_port(text);
    const uint8_t *colon = memrchr(host, ':', name.len);
    const struct slice port = colon == NULL ? slice_str("") : slice_of(colon, (size_t)(name.data + name.len - colon));
    if (port.len == 1 || (usual_port != NULL && slice_equal(port, slice_str(usual_port))))
        name.len -= port.len;
    if ((usual_port != NULL && name.len == 0 && *path != '\0') || strspn(host, NAME_LETTERS ":[]") < name.len ||
        slice_equal(name, slice_str("-")) || slice_starts_with(port, slice_str(":0")))
        return false;
    if (name.len == 0 || (strncmp(text, "file:", 5) == 0 && slice_equal(name, slice_str("localhost"))))
        name = slice_str("-");
    const struct slice rest = text_unescape(slice_str(path), decoded);
    if (!append_segment(target, slice_of(text, scheme), false) || !append_segment(target, name, false))
        return false;
    return rest.len == 0 || (rest.data[0] == '/' ? append_path(target, rest) : append_segment(target, rest, true));
}

/* Returns true if the resource of a tool with this name could equal the resource of a tool that has a [tool NAME]
 * section, including the segments from that tool's arguments. */
static bool is_below_mapping(const struct mcp_mappings *mappings, struct slice name)
{
    for (const struct mcp_mapping *each = mappings->items; each < mappings->items + mappings->n; each++) {
        const size_t len = strlen(each->tool);
        if (each->below[0] != '\0' && name.len > len && name.data[len] == '/' &&
            strncasecmp((const char *)name.data, each->tool, len) == 0)
            return true;
    }
    return false;
}

/* Builds the target without the mapping's suffix. Sets `*mapping`, to NULL if there is none. */
static lapse_result build_base_target(const struct mcp_mappings *mappings, const char *server, enum mcp_kind kind,
                                      struct slice name, struct mcp_target *target, const struct mcp_mapping **mapping,
                                      struct lapse_error *error)
{
    static const char *const folders[] = {[MCP_TOOL] = "", [MCP_PROMPT] = "/@prompts", [MCP_RESOURCE] = "/@resources"};
    static const char *const actions[] = {[MCP_TOOL] = "call", [MCP_PROMPT] = "get", [MCP_RESOURCE] = "read"};
    (void)snprintf(target->resource, sizeof target->resource, "%s%s", server, folders[kind]);
    if (kind == MCP_RESOURCE && !append_uri(target, name))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the uri is missing or ambiguous; its host must be a plain name without a user, and its path "
                          "must not contain \".\", \"..\", \"//\", %%2F or %%25");
    if (kind != MCP_RESOURCE && (!is_name(name, TOOL_LETTERS) || !append_segment(target, name, true)))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "a name must consist of 1 to %d characters from " TOOL_LETTERS_DISPLAYED
            ", and its parts between slashes must be valid segments of a resource; use a name that the server lists",
            MCP_NAME_MAX);
    if (kind == MCP_TOOL && is_below_mapping(mappings, name))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the name is ambiguous, because another tool with its arguments has the same resource; use "
                          "a name that the server lists");
    *mapping = kind == MCP_TOOL ? mapping_find(mappings, (const char *)name.data) : NULL;
    if (*mapping != NULL && !slice_equal(name, slice_str((*mapping)->tool)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the tool is called %s; use exactly that spelling",
                          (*mapping)->tool);
    (void)snprintf(target->action, sizeof target->action, "%s", *mapping != NULL ? (*mapping)->action : actions[kind]);
    return lapse_ok();
}

static void add_target(struct mcp_targets *targets, const struct mcp_target *target)
{
    for (uint32_t i = 0; i < targets->n; i++)
        if (strcmp(targets->items[i].resource, target->resource) == 0)
            return;
    ARRAY_GROW(targets->items, targets->n, targets->capacity);
    targets->items[targets->n++] = *target;
}

lapse_result mcp_targets_of_call(const struct mcp_mappings *mappings, const char *server, enum mcp_kind kind,
                                 const json_t *params, struct mcp_targets *targets, struct lapse_error *error)
{
    const struct mcp_mapping *mapping = NULL;
    const struct slice name = text_of(json_object_get(params, kind == MCP_RESOURCE ? "uri" : "name"));
    struct mcp_target base;
    uint32_t n_values = 0;
    *targets = (struct mcp_targets){0};
    lapse_result result = build_base_target(mappings, server, kind, name, &base, &mapping, error);
    for (const char *template = mapping == NULL ? "" : mapping->below; lapse_is_ok(result) && template != NULL;) {
        for (size_t i = 0, n_elements = 1; lapse_is_ok(result) && i < n_elements; i++) {
            struct mcp_target target = base;
            if (++n_values > LIMIT_MCP_TARGETS)
                return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                                  "its arguments name more than %u resources; split it into several calls",
                                  LIMIT_MCP_TARGETS);
            result = append_suffix(&target, template, json_object_get(params, "arguments"), i, &n_elements, error);
            if (lapse_is_ok(result))
                add_target(targets, &target);
        }
        template = strchr(template, '\n');
        template = template == NULL ? NULL : template + 1;
    }
    return result;
}

bool mcp_target_of_entry(const struct mcp_mappings *mappings, const char *server, enum mcp_kind kind,
                         const json_t *entry, struct mcp_target *target)
{
    const struct mcp_mapping *mapping = NULL;
    const json_t *template = kind == MCP_RESOURCE ? json_object_get(entry, "uriTemplate") : NULL;
    struct slice name =
        text_of(template != NULL ? template : json_object_get(entry, kind == MCP_RESOURCE ? "uri" : "name"));
    const uint8_t *variable = template == NULL || name.len == 0 ? NULL : memchr(name.data, '{', name.len);
    /* Use the part before the first variable, up to its last slash. */
    const uint8_t *slash = variable == NULL ? NULL : memrchr(name.data, '/', (size_t)(variable - name.data));
    const uint8_t *last =
        slash != NULL || variable == NULL ? slash : memchr(name.data, ':', (size_t)(variable - name.data));
    if (variable != NULL)
        name.len = last == NULL ? 0 : (size_t)(last + 1 - name.data);
    if (!lapse_is_ok(build_base_target(mappings, server, kind, name, target, &mapping, NULL)))
        return false;
    size_t len = strlen(target->resource);
    if (variable == NULL && (mapping == NULL || mapping->below[0] == '\0'))
        return true;
    if (slash != NULL && slash - name.data >= 2 && slash[-1] == '/' && slash[-2] == ':') /* the host is a variable */
        len -= strlen("/-");
    return len + strlen("/*") <= LIMIT_RESOURCE && snprintf(target->resource + len, sizeof "/*", "/*") > 0;
}
