#include "client/integrations/console/browser_address.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "client/integrations/console/internal.h"

#define FORWARDED_FOR "X-Forwarded-For"

/* Parses the first entry of a comma-separated list, and advances `*list` to the next entry. */
static bool parse_next_proxy(struct slice *list, struct network *proxy)
{
    const struct slice entry = slice_cut(list, ',');
    return network_parse(entry, proxy) || address_parse(entry, proxy);
}

lapse_result browser_address_validate_proxies(const char *proxies, struct lapse_error *error)
{
    struct network proxy;
    for (struct slice rest = slice_str(proxies); rest.len > 0;)
        if (!parse_next_proxy(&rest, &proxy))
            return lapse_fail(
                error, LAPSE_INVALID_ARGUMENT,
                "invalid --proxies %.100s: expected IP addresses or networks separated by commas, such as "
                "127.0.0.1,::1",
                proxies);
    return lapse_ok();
}

static bool is_listed(const char *proxies, const char *peer)
{
    struct network proxy, address;
    if (!address_parse(slice_str(peer), &address))
        return false;
    for (struct slice rest = slice_str(proxies); rest.len > 0;)
        if (parse_next_proxy(&rest, &proxy) && network_contains(&proxy, &address))
            return true;
    return false;
}

static void format_peer(const struct console_exchange *exchange, char *peer, socklen_t size)
{
    const struct sockaddr *address =
        MHD_get_connection_info(exchange->connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
    const socklen_t len = address->sa_family == AF_INET6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in);
    if (getnameinfo(address, len, peer, size, NULL, 0, NI_NUMERICHOST) != 0)
        (void)snprintf(peer, size, "an unknown address");
}

/* Keeps the last entry of the last X-Forwarded-For header. The proxy has added that entry, whereas the browser may have
 * sent all earlier entries and headers. */
static enum MHD_Result keep_last_entry(void *arg, enum MHD_ValueKind kind, const char *name, const char *value)
{
    const char **last = arg;
    (void)kind;
    if (strcasecmp(name, FORWARDED_FOR) == 0 && value != NULL) {
        const char *comma = strrchr(value, ',');
        *last = comma == NULL ? value : comma + 1 + strspn(comma + 1, " \t");
    }
    return MHD_YES;
}

lapse_result browser_address_read(const struct console_exchange *exchange, struct browser_address *address,
                                  struct lapse_error *error)
{
    char peer[INET6_ADDRSTRLEN], text[INET6_ADDRSTRLEN];
    const char *forwarded = "";
    struct network network;
    format_peer(exchange, peer, sizeof peer);
    if (!is_listed(exchange->console->options->sso.proxies, peer))
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "the console cannot determine your IP address, because the request came from %s, which is not "
            "a listed reverse proxy; ask the console's operator to set --proxies",
            peer);
    (void)MHD_get_connection_values(exchange->connection, MHD_HEADER_KIND, keep_last_entry, &forwarded);
    if (!address_parse(slice_str(forwarded), &network))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "the console cannot determine your IP address, because the reverse proxy sent no valid "
                          "address in " FORWARDED_FOR "; ask the console's operator to configure that header");
    CHECK(inet_ntop(network.family, network.bytes, text, sizeof text) != NULL);
    address->network = network;
    (void)snprintf(address->cidr, sizeof address->cidr, "%.39s/%s", text, network.family == AF_INET ? "32" : "128");
    return lapse_ok();
}

lapse_result browser_address_check_request(const struct console_exchange *exchange, const json_t *request,
                                           struct lapse_error *error)
{
    const json_t *networks = json_object_get(json_object_get(request, "binding"), "networks");
    const char *first = json_string_value(json_array_get(networks, 0));
    struct browser_address address;
    if (json_array_size(networks) == 0)
        return lapse_ok();
    lapse_result result = browser_address_read(exchange, &address, error);
    if (lapse_is_ok(result) && (json_array_size(networks) > 1 || first == NULL || strcmp(first, address.cidr) != 0))
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          "the console can bind a grant only to your current address, %s; reload the page and retry",
                          address.cidr);
    return result;
}
