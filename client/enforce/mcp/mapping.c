#include "client/enforce/mcp/mapping.h"

#include <ctype.h>
#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "base/text.h"
#include "proto/grant/grant.h"

#define LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
#define NAME_LETTERS LETTERS "0123456789_.-"
#define AS_PATH ":path"

static bool is_name(struct slice text)
{
    size_t i = 0;
    while (i < text.len && text.data[i] != '\0' && strchr(NAME_LETTERS, text.data[i]) != NULL)
        i++;
    return i > 0 && i == text.len && i <= MCP_NAME_MAX;
}

/* Returns an empty slice if `value` is not a string. */
static struct slice text_of(const json_t *value)
{
    return slice_of(json_string_value(value), json_string_length(value));
}

/* ---- Templates: "${database}/${table}", "${file:path}" */

struct segment {
    struct slice text; /* A literal, or an argument's name. */
    bool is_argument, is_path;
};

/* Consumes the first segment of a template. Returns false if none is left. */
static bool segment_next(const char **template, struct segment *segment)
{
    const char *at = *template;
    size_t len = strcspn(at, "/");
    if (*at == '\0')
        return false;
    *template = at + len + (at[len] == '/');
    *segment = (struct segment){.text = slice_of(at, len)};
    if (len < 3 || strncmp(at, "${", 2) != 0 || at[len - 1] != '}')
        return true;
    segment->is_argument = true;
    segment->is_path =
        len >= 3 + strlen(AS_PATH) && strncmp(at + len - 1 - strlen(AS_PATH), AS_PATH, strlen(AS_PATH)) == 0;
    segment->text = slice_of(at + 2, len - 3 - (segment->is_path ? strlen(AS_PATH) : 0));
    return true;
}

static lapse_result set_below(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    struct segment segment;
    for (const char *rest = value; segment_next(&rest, &segment);) {
        bool is_good = segment.is_argument ? is_name(segment.text) && (!segment.is_path || *rest == '\0')
                                           : lapse_is_ok(resource_validate(segment.text, false, NULL));
        if (!is_good)
            return setting_refuse(setting, value, error);
    }
    return setting_text(setting, value, config, error);
}

static lapse_result set_action(const struct setting *setting, const char *value, void *config,
                               struct lapse_error *error)
{
    lapse_result result = action_validate(slice_str(value), error);
    return lapse_is_ok(result) ? setting_text(setting, value, config, error) : result;
}

static const struct setting mapping_settings[] = {
    {NULL, "resource-suffix", set_below, SETTING_MEMBER(struct mcp_mapping, below), .fallback = "", .live = true,
     .accepted = "slash-separated segments, each a literal word or ${ARGUMENT}; the last one may be ${ARGUMENT:path}",
     .example = "${database}/${table}", .help = "Segments that are appended to the tool's name in the resource name"},
    {NULL, "action", set_action, SETTING_MEMBER(struct mcp_mapping, action), .fallback = "call", .live = true,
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
    if (!is_name(slice_str(name)) || (found != NULL && strcmp(found->tool, name) != 0))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a tool name must consist of 1 to %d characters from A-Z a-z 0-9 _ . -, and must differ from "
                          "other tool names in more than letter case",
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

/* ---- Resources */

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

static lapse_result append_argument(struct mcp_target *target, json_t *arguments, const struct segment *segment,
                                    struct lapse_error *error)
{
    const int len = (int)segment->text.len;
    const char *name = (const char *)segment->text.data;
    const json_t *value = NULL;
    char number[24];
    for (void *at = json_object_iter(arguments); at != NULL; at = json_object_iter_next(arguments, at)) {
        const struct slice key = slice_of(json_object_iter_key(at), json_object_iter_key_len(at));
        if (slice_equal(key, segment->text))
            value = json_object_iter_value(at);
        else if (key_resembles(key, segment->text))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "another argument's name could be mistaken for \"%.*s\"; spell the names exactly as in "
                              "the tool's schema",
                              len, name);
    }
    struct slice text = text_of(value);
    if (json_is_integer(value))
        text = slice_of(number, (size_t)snprintf(number, sizeof number, "%lld", (long long)json_integer_value(value)));
    if (segment->is_path ? text.len > 1 && append_path(target, text) : append_segment(target, text, false))
        return lapse_ok();
    return lapse_fail(
        error, LAPSE_INVALID_ARGUMENT,
        "access depends on the argument \"%.*s\"; pass it as %s, without backslashes or control characters", len, name,
        segment->is_path ? "an absolute path that has no \".\", \"..\" or \"//\""
                         : "an integer or a single name that has no slash");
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
    /* Some servers decode hosts, and some decode twice. */
    if (slice_equal(name, slice_str("-")) || memchr(host, '%', name.len) != NULL || strcasestr(path, "%2f") != NULL ||
        strstr(path, "%25") != NULL)
        return false;
    /* Servers normalize "https:wiki/a", "https://wiki:0443/a" and other spellings to "https://wiki/a", which would
     * bypass a lock. */
    if (strncmp(text, "http:", 5) == 0 || strncmp(text, "https:", 6) == 0) {
        const uint8_t *colon = memrchr(host, ':', name.len);
        const struct slice port =
            colon == NULL ? slice_str("") : slice_of(colon, (size_t)(name.data + name.len - colon));
        if (port.len == 1 || slice_equal(port, slice_str(text[4] == 's' ? ":443" : ":80")))
            name.len -= port.len;
        if ((name.len == 0 && *path != '\0') || strspn(host, NAME_LETTERS ":[]") < name.len ||
            slice_starts_with(port, slice_str(":0")))
            return false;
    }
    if (name.len == 0 || (strncmp(text, "file:", 5) == 0 && slice_equal(name, slice_str("localhost"))))
        name = slice_str("-");
    const struct slice rest = text_unescape(slice_str(path), decoded);
    if (!append_segment(target, slice_of(text, scheme), false) || !append_segment(target, name, false))
        return false;
    return rest.len == 0 || (rest.data[0] == '/' ? append_path(target, rest) : append_segment(target, rest, true));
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
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "the uri is missing or ambiguous; its path must not contain \".\", \"..\", \"//\", %%2F or %%25");
    if (kind != MCP_RESOURCE && (!is_name(name) || !append_segment(target, name, false)))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "a name must consist of 1 to %d characters from A-Z a-z 0-9 _ . -; use a name that the server lists",
            MCP_NAME_MAX);
    *mapping = kind == MCP_TOOL ? mapping_find(mappings, (const char *)name.data) : NULL;
    if (*mapping != NULL && !slice_equal(name, slice_str((*mapping)->tool)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the tool is called %s; use exactly that spelling",
                          (*mapping)->tool);
    (void)snprintf(target->action, sizeof target->action, "%s", *mapping != NULL ? (*mapping)->action : actions[kind]);
    return lapse_ok();
}

lapse_result mcp_target_of_call(const struct mcp_mappings *mappings, const char *server, enum mcp_kind kind,
                                const json_t *params, struct mcp_target *target, struct lapse_error *error)
{
    const struct mcp_mapping *mapping = NULL;
    const struct slice name = text_of(json_object_get(params, kind == MCP_RESOURCE ? "uri" : "name"));
    lapse_result result = build_base_target(mappings, server, kind, name, target, &mapping, error);
    struct segment segment;
    for (const char *rest = mapping == NULL ? "" : mapping->below;
         lapse_is_ok(result) && segment_next(&rest, &segment);) {
        const size_t len = strlen(target->resource);
        if (segment.is_argument)
            result = append_argument(target, json_object_get(params, "arguments"), &segment, error);
        else if ((size_t)snprintf(target->resource + len, sizeof target->resource - len, "/%.*s", (int)segment.text.len,
                                  (const char *)segment.text.data) >= sizeof target->resource - len)
            result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                                "the arguments are too long for a resource name; use shorter values");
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
