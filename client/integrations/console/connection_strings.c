/* Users paste these strings into shells and database tools, so no value may change the meaning of a string. Hosts are
 * validated, and the other values are percent-encoded. The psql command then has no character that a POSIX shell or
 * PowerShell interprets between double quotes. */
#include "client/integrations/console/connection_strings.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/url.h"

#define SCHEME "postgresql://"
#define DIGITS "0123456789"
#define ALPHANUMERIC DIGITS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define CA_FILE "lapse-ca.pem"
#define TLS_PARAMETERS "sslmode=verify-full&sslrootcert=" CA_FILE
/* Maximum number of proxies in a connection string. A client tries them in order. */
#define SERVERS_MAX 4

/* Returns the HOST:PORT part of a usable address, or NULL. */
static const char *parse_server(const char *address)
{
    if (strncmp(address, SCHEME, strlen(SCHEME)) != 0)
        return NULL;
    const char *server = address + strlen(SCHEME);
    const bool is_ipv6 = *server == '[';
    const size_t host_len = is_ipv6 ? strspn(server + 1, DIGITS "abcdefABCDEF:.") : strspn(server, ALPHANUMERIC ".-_");
    const char *separator = is_ipv6 ? "]:" : ":", *rest = server + is_ipv6 + host_len;
    if (host_len == 0 || strncmp(rest, separator, strlen(separator)) != 0)
        return NULL;
    const char *port = rest + strlen(separator);
    const long number = strtol(port, NULL, 10);
    return port[strspn(port, DIGITS)] == '\0' && number > 0 && number <= UINT16_MAX ? server : NULL;
}

/* Writes the distinct usable servers, separated by commas. Returns the first server, or NULL if there is none. */
static const char *join_servers(const struct lapse_points_found *found, char *out, size_t size)
{
    const char *servers[SERVERS_MAX] = {NULL};
    size_t n = 0;
    *out = '\0';
    for (size_t i = 0; i < found->n_points && n < SERVERS_MAX; i++) {
        const char *server = parse_server(found->points[i].address);
        for (size_t j = 0; server != NULL && j < n; j++)
            server = strcmp(servers[j], server) == 0 ? NULL : server;
        if (server == NULL || strlen(server) > LIMIT_POINT_ADDRESS)
            continue;
        cstr_append(out, size, "%s%s", n == 0 ? "" : ",", server);
        servers[n++] = server;
    }
    return servers[0];
}

json_t *connection_strings_build(const struct lapse_points_found *found, const char *database, const char *user)
{
    char servers[SERVERS_MAX * (LIMIT_POINT_ADDRESS + 1)], path[3 * LIMIT_RESOURCE + 1], name[3 * LIMIT_ACTION + 1];
    const char *first = join_servers(found, servers, sizeof servers);
    if (first == NULL)
        return NULL;
    (void)url_encode(database, path, sizeof path);
    (void)url_encode(user, name, sizeof name);
    const char *colon = strrchr(first, ':');
    const int brackets = *first == '[';
    return json_pack("{s:o, s:o, s:s#, s:s, s:s, s:s, s:s}", "psql",
                     json_sprintf("psql \"" SCHEME "%s@%s/%s?" TLS_PARAMETERS "\"", name, servers, path), "jdbc",
                     json_sprintf("jdbc:" SCHEME "%s/%s?user=%s&" TLS_PARAMETERS, servers, path, name), "host",
                     first + brackets, (int)(colon - first) - 2 * brackets, "port", colon + 1, "database", database,
                     "user", user, "ca_file", CA_FILE);
}
