/* Builds the locations of an enforcement point whose work runs on database servers (docs/concepts/revocations.md). */
#ifndef LAPSE_CLIENT_INTEGRATIONS_COMMON_SERVER_LOCATIONS_H
#define LAPSE_CLIENT_INTEGRATIONS_COMMON_SERVER_LOCATIONS_H

#include "client/point/location.h"
#include "client/lib/include/lapse_guard.h"

/* Zero-initialize it. */
struct server_locations {
    struct lapse_guard_location *items;
    uint32_t n, capacity;
};

/* Returns true if `host` names a different server on each machine: a socket path, a loopback address, or nothing. */
bool server_host_is_local(const char *host);
/* Adds the location "SERVER,KIND=NAME", and borrows `pattern`. The location also names `host`, unless that is NULL. */
void server_locations_add(struct server_locations *locations, const char *pattern, const char *server,
                          const struct point_host *host, const char *kind, const char *name);
/* Reduces the list if it exceeds LIMIT_LOCATIONS, by replacing consecutive locations of a pattern with one hash. Only a
 * later process with exactly the same locations matches that hash. Call it after the last addition. */
void server_locations_fit(struct server_locations *locations);
void server_locations_free(struct server_locations *locations);

#endif
