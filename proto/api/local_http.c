#include "proto/api/local_http.h"

#include <arpa/inet.h>
#include <string.h>
#include <strings.h>

#include "base/bytes.h"

/* Removes the port and any brackets. For example, "[::1]:7480" becomes "::1", and "localhost:7480" becomes
 * "localhost". */
static struct slice without_port(const char *host)
{
    const char *end = *host == '[' ? strchr(host, ']') : NULL;
    return end != NULL ? slice_of(host + 1, (size_t)(end - host) - 1) : slice_of(host, strcspn(host, ":/"));
}

static bool is_loopback(struct slice host)
{
    char text[INET6_ADDRSTRLEN];
    struct in_addr v4;
    struct in6_addr v6;
    if (!slice_to_cstr(host, text, sizeof text))
        return false;
    return strcasecmp(text, "localhost") == 0 ||
           (inet_pton(AF_INET, text, &v4) == 1 && ntohl(v4.s_addr) >> 24 == IN_LOOPBACKNET) ||
           (inet_pton(AF_INET6, text, &v6) == 1 && IN6_IS_ADDR_LOOPBACK(&v6));
}

static bool is_listed(struct slice host, const char *hosts)
{
    bool found = false;
    for (; *hosts != '\0' && !found; hosts += strspn(hosts, ", ")) {
        size_t len = strcspn(hosts, ", ");
        found = len == host.len && strncasecmp(hosts, (const char *)host.data, len) == 0;
        hosts += len;
    }
    return found;
}

static bool is_accepted(const char *host, const char *hosts)
{
    struct slice name = without_port(host);
    return is_loopback(name) || is_listed(name, hosts);
}

lapse_result local_http_check(const struct local_http_caller *caller, const char *hosts, struct lapse_error *error)
{
    const char *origin = caller->origin == NULL ? NULL : strstr(caller->origin, "://");
    /* Accept a missing Host header. Browsers always send the header, but health checks with HTTP/1.0 do not. */
    if (caller->host != NULL && !is_accepted(caller->host, hosts))
        return lapse_fail(
            error, LAPSE_PERMISSION_DENIED,
            "the Host header \"%.60s\" does not name this machine; use localhost, or add the name to http.hosts",
            caller->host);
    if ((caller->origin != NULL && (origin == NULL || !is_accepted(origin + 3, hosts))) ||
        (caller->fetch_site != NULL && strcasecmp(caller->fetch_site, "cross-site") == 0))
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          "requests from a web page of another site (%.60s) are not allowed; a client must not send "
                          "Origin or Sec-Fetch-Site",
                          caller->origin == NULL ? "Sec-Fetch-Site: cross-site" : caller->origin);
    return lapse_ok();
}

lapse_result local_http_hosts_validate(const char *hosts, struct lapse_error *error)
{
    if (!slice_has_only(slice_str(hosts), ASCII_ALPHANUMERIC ".-_, "))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "\"%s\" is invalid: expected comma-separated host names without scheme and port", hosts);
    return lapse_ok();
}
