/* Ties the locations of one server address to the server that the address leads to when the proxy starts.
 *
 * A scan resolves the exposures of all processes with the same locations, and an address can move to another server. A
 * location therefore contains a *fingerprint*, which survives a restart of the server. It consists of the system
 * identifier, the port, and a value that distinguishes a primary and its standbys, as in pg_servers.c:
 *
 * - The IP address, for one of several configured servers, because these can exchange their roles.
 * - Otherwise the timeline of a primary, or the creation time of a standby's statistics.
 *
 * A socket or a loopback address can lead to a copy of the server on another host, so its locations also name the host.
 *
 * A file in the state directory records both. It serves a process that starts while the server is down, or in a
 * recreated container, which has a new host name on the same kernel. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_LOCATION_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_LOCATION_H

#include "client/enforce/common/server_locations.h"
#include "client/enforce/db/proxy/server.h"

#define FINGERPRINT_SIZE 96

struct proxy_location {
    const char *state_directory; /* "" if there is none. */
    const struct proxy_database *database;
    char address[AGENT_PATH_SIZE]; /* One of the addresses in the database's `server`. */
    /* proxy_location_identify sets the following members. */
    struct point_host host;
    char fingerprint[FINGERPRINT_SIZE]; /* "" until the server has been reached. */
    char label[FINGERPRINT_SIZE];       /* The fingerprint, or a random name if that was unknown at the first start. */
};

/* Determines the server and the host. Blocks for a few seconds if the server is unreachable. */
void proxy_location_identify(struct proxy_location *location);
/* Adds a location for each role of the database. */
void proxy_location_add(const struct proxy_location *location, struct server_locations *locations);
/* Sets `has_moved` if `connection` leads to another server than that of the location. Fails if the query fails. */
lapse_result proxy_location_verify(struct proxy_location *location, PGconn *connection, bool *has_moved,
                                   struct lapse_error *error) LAPSE_MUST_USE;

#endif
