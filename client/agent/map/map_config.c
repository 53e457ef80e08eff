/* Parses the keys of a [map NAME] section. */
#include "client/agent/limits.h"
#include "client/agent/map/map.h"
#include "client/agent/map/request_attributes.h"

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

static lapse_result set_path(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    struct agent_map *map = config;
    size_t len = strlen(value);
    const char *star = strchr(value, '*');
    bool tail = star == NULL || (star == value + len - 1 && len >= 2 && star[-1] == '/');
    if (*value != '/' || !tail || strstr(value, "//") != NULL || strpbrk(value, "%;?#\\") != NULL ||
        (len > 1 && value[len - 1] == '/') || !slice_to_cstr(slice_str(value + 1), map->path, sizeof map->path))
        return setting_refuse(setting, value, error);
    map->has_path = true;
    return lapse_ok();
}

static lapse_result set_host(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    const char *name = strncmp(value, "*.", 2) == 0 ? value + 2 : value;
    bool ok = *name != '\0' && strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789.-:") == strlen(name);
    return ok ? setting_text(setting, value, config, error) : setting_refuse(setting, value, error);
}

static lapse_result set_methods(const struct setting *setting, const char *value, void *config,
                                struct lapse_error *error)
{
    struct agent_map *map = config;
    (void)setting;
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

static lapse_result set_resource(const struct setting *setting, const char *value, void *config,
                                 struct lapse_error *error)
{
    lapse_result result = set_template(setting, value, config, error);
    ((struct agent_map *)config)->resource.spells = true;
    return result;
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
     .accepted = "a decoded absolute path without a trailing slash, such as /reports, or a subtree such as /reports/*"},
    {NULL, "match.host", set_host, MEMBER(host),
     .accepted = "a lower-case host name without a port, optionally starting with \"*.\""},
    {NULL, "match.method", set_methods, MEMBER(methods)},
    {NULL, "subject", set_template, MEMBER(subject)},
    {NULL, "token", set_template, MEMBER(token)},
    {NULL, "resource", set_resource, MEMBER(resource)},
    {NULL, "action", set_template, MEMBER(action)},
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
