#include "client/agent/map/request_attributes.h"

#include <strings.h>

#include "proto/grant/network.h"

/* Copies `text` in lower case. Returns false if it does not fit, or has a character that is not in `allowed`. */
static bool copy_lower(struct slice text, const char *allowed, char *out, size_t size)
{
    if (text.len >= size || !slice_has_only(text, allowed))
        return false;
    for (size_t i = 0; i < text.len; i++)
        out[i] = (char)(text.data[i] >= 'A' && text.data[i] <= 'Z' ? text.data[i] | 0x20 : text.data[i]);
    out[text.len] = '\0';
    return true;
}

bool agent_method_parse(struct slice method, char *out, size_t size)
{
    return copy_lower(method, "ABCDEFGHIJKLMNOPQRSTUVWXYZ-", out, size);
}

/* Returns the host without port and brackets, and sets `rest` to what follows. `host` must not be empty. */
static struct slice split_host(struct slice host, struct slice *rest)
{
    const uint8_t *bracket = host.data[0] != '[' ? NULL : memchr(host.data, ']', host.len);
    const uint8_t *colon = memchr(host.data, ':', host.len);
    const uint8_t *end = bracket != NULL ? bracket + 1 : colon != NULL ? colon : host.data + host.len;
    *rest = slice_of(end, host.len - (size_t)(end - host.data));
    return bracket != NULL ? slice_of(host.data + 1, (size_t)(bracket - host.data) - 1)
                           : slice_of(host.data, host.len - rest->len);
}

static bool is_port(struct slice text)
{
    return text.len == 0 || (text.data[0] == ':' && slice_has_only(slice_skip(text, 1), "0123456789"));
}

/* Accepts exactly one host in canonical form. Other software may read "a.example:80,b.example" or "a.example." as a
 * different host. */
static bool parse_host(struct slice host, char *out, size_t size)
{
    struct slice rest;
    *out = '\0';
    if (host.len == 0)
        return true;
    struct slice name = split_host(host, &rest);
    if (!is_port(rest) || (name.len > 0 && name.data[name.len - 1] == '.'))
        return false;
    return copy_lower(name, ASCII_ALPHANUMERIC ".-:", out, size);
}

/* nginx sends "unix:" for a client on a Unix socket, which has no address. */
static bool parse_address(struct slice address, char *out, size_t size)
{
    struct network parsed;
    if (slice_equal(address, slice_str("unix:")))
        address.len = 0;
    if (!slice_to_cstr(address, out, size))
        return false;
    return *out == '\0' || address_parse(address, &parsed);
}

/* Returns true for a tunnel other than a websocket. The proxy forwards a tunnel's data without further checks. A
 * websocket is a single exchange, but an HTTP/2 tunnel can carry any number of requests. lapse-agent(5) explains how to
 * configure proxies that do not forward the header. */
static bool opens_tunnel(const struct agent_request *request)
{
    static const char websocket[] = "websocket";
    struct slice upgrade = {NULL, 0};
    size_t n = agent_request_header(request, slice_str("Upgrade"), &upgrade);
    return slice_equal(request->method, slice_str("CONNECT")) || n > 1 ||
           (n == 1 && (upgrade.len != sizeof websocket - 1 ||
                       strncasecmp((const char *)upgrade.data, websocket, upgrade.len) != 0));
}

const char *request_attributes_parse(const struct agent_request *request, struct request_attributes *attributes)
{
    attributes->request = request;
    attributes->certificate_sha256[0] = attributes->spiffe_id[0] = '\0';
    if (request->fault != NULL)
        return request->fault;
    const char *fault = agent_target_parse(request->target, &attributes->target);
    if (fault != NULL)
        return fault;
    if (!agent_method_parse(request->method, attributes->method, sizeof attributes->method))
        return "invalid HTTP method: use at most 32 upper-case letters and dashes";
    if (!parse_host(request->host, attributes->host, sizeof attributes->host))
        return "invalid host: expected exactly one host name or address";
    if (opens_tunnel(request))
        return "the request opens a tunnel; only WebSocket upgrades are supported";
    if (!parse_address(request->address, attributes->address, sizeof attributes->address))
        return "the client's address is not an IP address";
    if (!agent_connection_parse(&request->connection, &attributes->connection))
        return "invalid client connection: expected ADDRESS PORT ADDRESS PORT PROTOCOL";
    if (request->certificate.len > 0 && !agent_certificate_read(request->certificate, attributes))
        return "the client's certificate is not a percent-encoded PEM certificate";
    return NULL;
}
