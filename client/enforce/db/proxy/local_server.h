/* Chooses the host in the location of a server that the proxy reaches through a socket or a loopback address.
 *
 * Such an address leads to a different server on each host, so the location includes a host. A recreated container has
 * a new host name, but may reach the same server. A file in the state directory therefore records the host in the
 * location together with the server. The next process registers the recorded host if it reaches the recorded server:
 *
 * - The server is still running, with the same system identifier and start time.
 * - The server has restarted or is down, and the kernel is the same, as is the socket's directory or the network
 *   namespace. A restarted server must also have the same system identifier, port and role (primary or standby).
 *
 * The functions do nothing if `state_directory` is "". */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_LOCAL_SERVER_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_LOCAL_SERVER_H

#include "client/enforce/common/location.h"
#include "client/enforce/db/proxy/server.h"

struct local_server {
    const char *state_directory;
    const struct proxy_database *database;
    const char *address; /* One of the addresses in the database's `server`. */
};

/* Writes the host for the server's locations. Blocks for a few seconds if the host has changed. */
void local_server_choose_host(const struct local_server *server, struct point_host *host);
/* Records that the locations with `host` stand for the server at the other end of `connection`. Logs a failure. */
void local_server_record(const struct local_server *server, const struct point_host *host, PGconn *connection);

#endif
