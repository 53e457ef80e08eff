/* Users paste these strings into shells and database tools, so no value may change the meaning of a string. Hosts are
 * validated, and the other values are percent-encoded. The psql command then has no character that a POSIX shell or
 * PowerShell interprets between double quotes. */
#include "client/integrations/console/connection_strings.h"

#include <string.h>

#include "base/limits.h"
#include "base/url.h"
#include "net/host_port.h"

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
    const struct host_port_parts parts = host_port_split(slice_str(server));
    const char *allowed = parts.has_brackets ? DIGITS "abcdefABCDEF:." : ALPHANUMERIC ".-_";
    const bool is_plain = parts.host.len > 0 && strspn((const char *)parts.host.data, allowed) == parts.host.len;
    return is_plain && parts.port > 0 ? server : NULL;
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
    const struct host_port_parts parts = host_port_split(slice_str(first));
    return json_pack("{s:o, s:o, s:s#, s:s, s:s, s:s, s:s}", "psql",
                     json_sprintf("psql \"" SCHEME "%s@%s/%s?" TLS_PARAMETERS "\"", name, servers, path), "jdbc",
                     json_sprintf("jdbc:" SCHEME "%s/%s?user=%s&" TLS_PARAMETERS, servers, path, name), "host",
                     parts.host.data, (int)parts.host.len, "port", parts.written_port.data, "database", database,
                     "user", user, "ca_file", CA_FILE);
}
