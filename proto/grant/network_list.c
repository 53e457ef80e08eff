#include "proto/grant/network_list.h"

lapse_result network_list_parse(const char *text, struct network_list *list, struct lapse_error *error)
{
    struct network_list parsed = {.n = 0};
    const char *reason = "";
    while (*text != '\0') {
        size_t len = strcspn(text, ", ");
        if (parsed.n == LIMIT_NETWORK_LIST)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many networks; the limit is %u", LIMIT_NETWORK_LIST);
        /* A plain address is a network with a single host. */
        struct network *network = &parsed.networks[parsed.n++];
        if (!address_parse(slice_of(text, len), network) &&
            !network_parse_strict(slice_of(text, len), network, &reason))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%.*s\" is not a network: %s", (int)len, text, reason);
        text += len;
        text += strspn(text, ", ");
    }
    *list = parsed;
    return lapse_ok();
}

bool network_list_contains(const struct network_list *list, const char *host)
{
    struct network address;
    if (!address_parse(slice_str(host), &address))
        return false;
    for (uint32_t i = 0; i < list->n; i++)
        if (network_contains(&list->networks[i], &address))
            return true;
    return false;
}
