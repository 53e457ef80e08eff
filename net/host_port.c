#include "net/host_port.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <string.h>

struct host_port_parts host_port_split(struct slice text)
{
    struct host_port_parts parts = {.written_host = text, .written_port = slice_str("")};
    const bool opens_bracket = slice_starts_with(text, slice_str("["));
    size_t port_at = text.len;
    while (port_at > 0 && text.data[port_at - 1] != ':' && !(opens_bracket && text.data[port_at - 1] == ']'))
        port_at--;
    parts.has_colon = port_at > 0 && text.data[port_at - 1] == ':';
    if (parts.has_colon) {
        parts.written_host.len = port_at - 1;
        parts.written_port = slice_of(text.data + port_at, text.len - port_at);
    }
    parts.has_brackets = opens_bracket && text.data[parts.written_host.len - 1] == ']';
    parts.host = parts.has_brackets ? slice_of(text.data + 1, parts.written_host.len - 2) : parts.written_host;
    uint64_t port;
    parts.port = slice_to_number(parts.written_port, UINT16_MAX, &port) ? (int32_t)port : -1;
    return parts;
}

static lapse_result parse_ipv6(const char *text, size_t len, char host[HOST_SIZE], struct lapse_error *error)
{
    char copy[INET6_ADDRSTRLEN] = "";
    struct in6_addr parsed;
    if (len < sizeof copy)
        memcpy(copy, text, len);
    if (len >= sizeof copy || inet_pton(AF_INET6, copy, &parsed) != 1)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"[%.*s]\" is not an IPv6 address", (int)len, text);
    (void)inet_ntop(AF_INET6, &parsed, host, HOST_SIZE);
    return lapse_ok();
}

static lapse_result parse_name(const char *text, size_t len, char host[HOST_SIZE], struct lapse_error *error)
{
    if (len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the host is missing (use 0.0.0.0 or [::] for all addresses of this machine)");
    if (memchr(text, ':', len) != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "an IPv6 address must be enclosed in brackets, as in [::1]:7400");
    if (len > 253)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a host name must not exceed 253 characters");
    for (size_t i = 0; i < len; i++)
        if (!isalnum((unsigned char)text[i]) && text[i] != '.' && text[i] != '-')
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "a host name may contain only letters, digits, '.' and '-', not \"%c\"", text[i]);
    for (size_t i = 0; i < len; i++)
        host[i] = (char)tolower((unsigned char)text[i]);
    host[len] = '\0';
    return lapse_ok();
}

lapse_result host_port_parse(const char *text, struct host_port *address, struct lapse_error *error)
{
    const struct host_port_parts parts = host_port_split(slice_str(text));
    if (!parts.has_colon)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%s\" has no port; accepted: host:port", text);

    struct host_port parsed = {.port = (uint16_t)parts.port};
    const char *host = (const char *)parts.host.data;
    const lapse_result result = parts.has_brackets ? parse_ipv6(host, parts.host.len, parsed.host, error)
                                                   : parse_name(host, parts.host.len, parsed.host, error);
    if (!lapse_is_ok(result))
        return result;
    if (parts.port < 0 || parts.written_port.len > strlen("65535"))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the port \"%s\" is not a number from 0 to 65535",
                          (const char *)parts.written_port.data);
    *address = parsed;
    return result;
}

void host_port_format(const struct host_port *address, char text[HOST_PORT_SIZE])
{
    const char *form = strchr(address->host, ':') != NULL ? "[%s]:%u" : "%s:%u";
    (void)snprintf(text, HOST_PORT_SIZE, form, address->host, (unsigned)address->port);
}

bool host_is_wildcard(const char *host)
{
    return strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
}

bool host_is_loopback(const char *host)
{
    return strncmp(host, "127.", 4) == 0 || strcmp(host, "::1") == 0 || strcmp(host, "localhost") == 0;
}
