#include "client/integrations/console/applications.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/settings.h"
#include "base/url.h"
#include "client/integrations/console/limits.h"
#include "client/point/config.h"
#include "proto/grant/grant.h"

#define NAME_SIZE 33
#define URL_SIZE 512

struct application {
    char name[NAME_SIZE], url[URL_SIZE], resource[LIMIT_RESOURCE + 1], action[LIMIT_ACTION + 1];
    uint32_t line; /* The first line of the section, for error messages. */
};

struct applications {
    uint32_t n;
    struct application items[LIMIT_CONSOLE_APPLICATIONS];
};

static lapse_result set_url(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    return url_skip_origin(value) != NULL ? setting_text(setting, value, config, error)
                                          : setting_refuse(setting, value, error);
}

static lapse_result set_resource(const struct setting *setting, const char *value, void *config,
                                 struct lapse_error *error)
{
    lapse_result result = resource_validate(slice_str(value), true, error);
    return lapse_is_ok(result) ? setting_text(setting, value, config, error) : result;
}

static const struct setting settings[] = {
    {NULL, "url", set_url, SETTING_MEMBER(struct application, url),
     .accepted = "an HTTP or HTTPS URL without credentials, such as https://prometheus.example.org/"},
    {NULL, "resource", set_resource, SETTING_MEMBER(struct application, resource)},
    {NULL, "action", point_set_action, SETTING_MEMBER(struct application, action)},
    {.key = NULL},
};

static lapse_result get_application(void *config, const char *name, uint32_t line, void **item,
                                    struct lapse_error *error)
{
    struct applications *applications = config;
    uint32_t i = 0;
    if (*name == '\0' || strlen(name) >= NAME_SIZE || !slice_is_text(slice_str(name), false))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "an application's name must be 1 to %d bytes of text",
                          NAME_SIZE - 1);
    while (i < applications->n && strcmp(applications->items[i].name, name) != 0)
        i++;
    if (i == LIMIT_CONSOLE_APPLICATIONS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many applications; the limit is %u",
                          LIMIT_CONSOLE_APPLICATIONS);
    if (i == applications->n) {
        applications->items[applications->n++].line = line;
        CHECK(slice_to_cstr(slice_str(name), applications->items[i].name, NAME_SIZE));
    }
    *item = &applications->items[i];
    return lapse_ok();
}

static lapse_result append_application(const char *file, const struct application *application, json_t *list,
                                       struct lapse_error *error)
{
    if (application->url[0] == '\0' || application->resource[0] == '\0' || application->action[0] == '\0')
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s:%u: application %s is incomplete; set url, resource and action", file, application->line,
                          application->name);
    CHECK(json_array_append_new(list,
                                json_pack("{s:s, s:s, s:s, s:s}", "name", application->name, "url", application->url,
                                          "resource", application->resource, "action", application->action)) == 0);
    return lapse_ok();
}

lapse_result applications_load(const char *file, json_t **list, struct lapse_error *error)
{
    struct applications *applications = mem_calloc(1, sizeof *applications);
    const struct settings_part part = {settings, applications, .prefix = "application ", .get = get_application};
    json_t *loaded = json_array();
    lapse_result result = file == NULL ? lapse_ok() : settings_read(file, &part, 1, error);
    for (uint32_t i = 0; i < applications->n && lapse_is_ok(result); i++)
        result = append_application(file, &applications->items[i], loaded, error);
    if (lapse_is_ok(result))
        *list = json_incref(loaded);
    json_decref(loaded);
    free(applications);
    return result;
}
