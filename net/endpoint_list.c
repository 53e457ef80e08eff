#include "net/endpoint_list.h"

#include "base/check.h"
#include "base/settings.h"
#include "base/split.h"
#include "net/host_port.h"

#define NAME_CHARACTERS ASCII_ALPHANUMERIC "._-"

lapse_result endpoint_validate(struct slice text, struct lapse_error *error)
{
    if (text.len >= ENDPOINT_SIZE)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "an endpoint is longer than %d characters", ENDPOINT_SIZE - 1);
    const struct host_port_parts parts = host_port_split(text);
    if (parts.port <= 0 || parts.host.len == 0 ||
        !slice_has_only(parts.host, parts.has_brackets ? NAME_CHARACTERS ":%" : NAME_CHARACTERS))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "endpoint \"%.*s\" is not host:port, for example 127.0.0.1:7400 or [::1]:7400", (int)text.len,
                          text.len == 0 ? "" : (const char *)text.data);
    return lapse_ok();
}

lapse_result endpoint_list_parse(const char *text, struct endpoint_list *list, struct lapse_error *error)
{
    struct slice rest = slice_str(text), item;
    list->n = 0;
    if (rest.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "no endpoints given: name at least one node as host:port");
    for (uint32_t i = 0; split_next(&rest, ',', &item); i++) {
        const lapse_result result =
            i < ENDPOINT_LIST_MAX
                ? endpoint_validate(item, error)
                : lapse_fail(error, LAPSE_INVALID_ARGUMENT, "more than %d endpoints are configured; list fewer nodes",
                             ENDPOINT_LIST_MAX);
        if (!lapse_is_ok(result)) {
            list->n = 0;
            return result;
        }
        CHECK(slice_to_cstr(item, list->items[list->n], ENDPOINT_SIZE));
        if (!endpoint_list_contains(list, list->items[list->n]))
            list->n++;
    }
    return lapse_ok();
}

bool endpoint_list_contains(const struct endpoint_list *list, const char *endpoint)
{
    for (uint32_t i = 0; i < list->n; i++)
        if (strcmp(list->items[i], endpoint) == 0)
            return true;
    return false;
}

lapse_result setting_endpoints(const struct setting *setting, const char *value, void *config,
                               struct lapse_error *error)
{
    struct endpoint_list list;
    const lapse_result result = *value == '\0' ? lapse_ok() : endpoint_list_parse(value, &list, error);
    return lapse_is_ok(result) ? setting_text(setting, value, config, error) : result;
}
