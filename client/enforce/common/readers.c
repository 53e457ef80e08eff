#include "client/enforce/common/readers.h"

#include <netdb.h>

#include "client/enforce/common/limits.h"

static const char loopback[] = "127.0.0.0/8, ::1";

lapse_result agent_readers_parse(const char *text, struct agent_readers *readers, struct lapse_error *error)
{
    struct agent_readers parsed = {.n = 0};
    const char *why = "";
    do {
        size_t len = strcspn(text, ", ");
        if (parsed.n == LIMIT_METRICS_READERS)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many networks; the limit is %u",
                              LIMIT_METRICS_READERS);
        /* A plain address is a network with a single host. */
        struct network *network = &parsed.networks[parsed.n++];
        if (!address_parse(slice_of(text, len), network) && !network_parse_strict(slice_of(text, len), network, &why))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%.*s\" is not a network: %s", (int)len, text, why);
        text += len;
        text += strspn(text, ", ");
    } while (*text != '\0');
    *readers = parsed;
    return lapse_ok();
}

static bool contains(const struct agent_readers *readers, const struct network *address)
{
    for (uint32_t i = 0; i < readers->n; i++)
        if (network_contains(&readers->networks[i], address))
            return true;
    return false;
}

bool agent_readers_allow(const struct agent_readers *readers, const struct sockaddr *address, socklen_t len)
{
    char host[NI_MAXHOST];
    struct network from;
    struct agent_readers local;
    if (getnameinfo(address, len, host, sizeof host, NULL, 0, NI_NUMERICHOST) != 0 ||
        !address_parse(slice_str(host), &from))
        return false;
    return contains(readers, &from) ||
           (lapse_is_ok(agent_readers_parse(loopback, &local, NULL)) && contains(&local, &from));
}
