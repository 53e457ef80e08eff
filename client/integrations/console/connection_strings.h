/* Builds the settings with which a PostgreSQL client connects to `lapse proxy`. They never contain a password. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_CONNECTION_STRINGS_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_CONNECTION_STRINGS_H

#include <jansson.h>

#include "client/rpc.h"

/* Returns a new object with the strings "psql", "jdbc", "host", "port", "database", "user" and "ca_file", or NULL if no
 * point has a usable address. "host" and "port" belong to the first such point, and the two connection strings list all
 * of them. An address is usable if it has the form postgresql://HOST:PORT, where HOST is a DNS name or an IP address.
 * `database` has at most LIMIT_RESOURCE bytes, and `user` at most LIMIT_ACTION. */
json_t *connection_strings_build(const struct lapse_points_found *found, const char *database, const char *user);

#endif
