/* Parses the keys of a [map NAME] section. */
#include "client/agent/limits.h"
#include "client/agent/map/map.h"
#include "client/agent/map/request_attributes.h"

#include <fnmatch.h>

#include "base/check.h"
#include "proto/grant/grant.h"

/* Converts "GET" to "get". Accepts "*" only if `any` is set. */
static bool parse_method(struct slice text, bool any, char out[LIMIT_ACTION + 1])
{
    if (any && slice_equal(text, slice_str("*"))) {
        memcpy(out, "*", 2);
        return true;
    }
    return text.len > 0 && agent_method_parse(text, out, LIMIT_ACTION + 1);
}

/* Returns true for a list of paths, for the syntax of routers and regular expressions, and for dot segments. The
 * requests that the map should protect do not match them, and would reach a later map. */
static bool is_unmatchable_path(const char *path)
{
    static const char *const patterns[] = {"*[ ,]/*", "*\u00A0/*", "*[|{}\t]*", "*$", "*/./*", "*/../*", "*/.", "*/.."};
    for (size_t i = 0; i < ARRAY_LEN(patterns); i++)
        if (fnmatch(patterns[i], path, 0) == 0)
            return true;
    return false;
}

static lapse_result set_path(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    struct agent_map *map = config;
    size_t len = strlen(value);
    const char *star = strchr(value, '*');
    bool tail = star == NULL || (star == value + len - 1 && len >= 2 && star[-1] == '/');
    if (*value != '/' || !tail || is_unmatchable_path(value) || strstr(value, "//") != NULL ||
        strpbrk(value, "%;?#\\") != NULL || (len > 1 && value[len - 1] == '/') ||
        !slice_to_cstr(slice_str(value + 1), map->path, sizeof map->path))
        return setting_refuse(setting, value, error);
    map->has_path = true;
    return lapse_ok();
}

static lapse_result set_host(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    const char *name = strncmp(value, "*.", 2) == 0 ? value + 2 : value;
    const char *colon = strchr(name, ':');
    const bool has_port = colon != NULL && strchr(colon + 1, ':') == NULL; /* An IPv6 address has several colons. */
    bool ok = *name != '\0' && strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789.-:") == strlen(name) && !has_port &&
              *name != '.' && name[strlen(name) - 1] != '.';
    return ok ? setting_text(setting, value, config, error) : setting_refuse(setting, value, error);
}

static lapse_result set_methods(const struct setting *setting, const char *value, void *config,
                                struct lapse_error *error)
{
    struct agent_map *map = config;
    if (*value == '\0')
        return setting_refuse(setting, value, error);
    while (*value != '\0') {
        size_t len = strcspn(value, ", ");
        if (map->n_methods == LIMIT_AGENT_ACTIONS)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many methods; the limit is %u", LIMIT_AGENT_ACTIONS);
        if (!parse_method(slice_of(value, len), false, map->methods[map->n_methods]))
            return lapse_fail(
                error, LAPSE_INVALID_ARGUMENT,
                "\"%.*s\" is not a valid method; expected comma-separated upper-case names such as GET, HEAD", (int)len,
                value);
        map->n_methods++;
        value += len;
        value += strspn(value, ", ");
    }
    return lapse_ok();
}

static lapse_result set_template(const struct setting *setting, const char *value, void *config,
                                 struct lapse_error *error)
{
    return agent_template_parse(value, setting_member(setting, config), error);
}

/* Writes what a parsed template yields if each variable is "x". If that sample is invalid, so is every expansion. */
static struct slice format_sample(const struct agent_template *template, char sample[LIMIT_AGENT_TEMPLATE + 1])
{
    *sample = '\0';
    for (uint32_t i = 0; i < template->n_pieces; i++) {
        const struct slice text =
            template->pieces[i].variable == AGENT_TEXT ? template->pieces[i].text : slice_str("x");
        cstr_append(sample, LIMIT_AGENT_TEMPLATE + 1, "%.*s", (int)text.len, (const char *)text.data);
    }
    return slice_str(sample);
}

static lapse_result set_subject(const struct setting *setting, const char *value, void *config,
                                struct lapse_error *error)
{
    char sample[LIMIT_AGENT_TEMPLATE + 1];
    const struct agent_map *map = config;
    const lapse_result result = set_template(setting, value, config, error);
    if (!lapse_is_ok(result))
        return result;
    const struct slice name = format_sample(&map->subject, sample);
    if (fnmatch("*$[A-Za-z(]*", sample, 0) == 0 || strchr(sample, '{') != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "this is not the syntax of a variable, so all requests would have the same subject; write a "
                          "variable as in user:${header:X-Forwarded-User}");
    return principal_validate(name, "the name", error);
}

static lapse_result set_resource(const struct setting *setting, const char *value, void *config,
                                 struct lapse_error *error)
{
    char sample[LIMIT_AGENT_TEMPLATE + 1];
    struct agent_map *map = config;
    const lapse_result result = set_template(setting, value, config, error);
    map->resource.spells = true;
    return lapse_is_ok(result) ? resource_validate(format_sample(&map->resource, sample), false, error) : result;
}

static lapse_result set_action(const struct setting *setting, const char *value, void *config,
                               struct lapse_error *error)
{
    char sample[LIMIT_AGENT_TEMPLATE + 1];
    const struct agent_map *map = config;
    const lapse_result result = set_template(setting, value, config, error);
    return lapse_is_ok(result) ? action_validate(format_sample(&map->action, sample), error) : result;
}

static lapse_result add_action(void *config, const char *method, const char *value, struct lapse_error *error)
{
    struct agent_map *map = config;
    struct agent_action action;
    struct lapse_error inner;
    if (map->n_actions == LIMIT_AGENT_ACTIONS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many methods; the limit is %u", LIMIT_AGENT_ACTIONS);
    if (!parse_method(slice_str(method), true, action.method))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "\"%s\" is not a valid method; expected an upper-case name as in action.GET, or action.* for "
                          "all other methods",
                          method);
    if (!lapse_is_ok(action_validate(slice_str(value), &inner)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%s\": %s", value, inner.message);
    CHECK(slice_to_cstr(slice_str(value), action.action, sizeof action.action));
    map->actions[map->n_actions++] = action;
    return lapse_ok();
}

#define MEMBER(name) SETTING_MEMBER(struct agent_map, name)
const struct setting agent_map_settings[] = {
    {NULL, "match.path", set_path, MEMBER(path),
     .accepted = "a decoded absolute path without a trailing slash, such as /reports, or a subtree such as /reports/*; "
                 "write one map for each path"},
    {NULL, "match.host", set_host, MEMBER(host),
     .accepted = "a lower-case host name without a port, optionally starting with \"*.\""},
    {NULL, "match.method", set_methods, MEMBER(methods), .repeats = true,
     .accepted = "comma-separated upper-case names such as GET, HEAD"},
    {NULL, "subject", set_subject, MEMBER(subject)},
    {NULL, "token", set_template, MEMBER(token)},
    {NULL, "resource", set_resource, MEMBER(resource)},
    {NULL, "action", set_action, MEMBER(action)},
    {NULL, "action.", NULL, MEMBER(actions), .add = add_action},
    {NULL, "public", setting_switch, MEMBER(is_public)},
    {.key = NULL},
};
#undef MEMBER

lapse_result agent_map_check(const struct agent_map *map, struct lapse_error *error)
{
    bool has_check_settings =
        map->subject.n_pieces + map->token.n_pieces + map->resource.n_pieces + map->action.n_pieces + map->n_actions >
        0;
    if (map->is_public && has_check_settings)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a public map allows every request without a grant; remove either public, or subject, token, "
                          "resource and action");
    if (map->is_public)
        return lapse_ok();
    if (map->subject.n_pieces == 0 && map->token.n_pieces == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "subject is missing; set subject or token");
    if (map->resource.n_pieces == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "resource is missing");
    if (map->action.n_pieces == 0 && map->n_actions == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "action is missing; set action, or action.METHOD for each HTTP method");
    if (map->action.n_pieces > 0 && map->n_actions > 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "action and action.METHOD cannot both be set; remove one of them");
    return lapse_ok();
}
