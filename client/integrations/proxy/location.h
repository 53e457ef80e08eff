/* The locations of one of a database's addresses, and the server that they stand for
 * (client/integrations/common/server_record.h). After proxy_location_identify, all functions are thread-safe. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_LOCATION_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_LOCATION_H

#include <pthread.h>

#include "client/integrations/common/server_locations.h"
#include "client/integrations/common/server_record.h"
#include "client/integrations/proxy/server.h"

struct proxy_location {
    const char *state_directory; /* "" if there is none. */
    const struct proxy_database *database;
    char address[AGENT_PATH_SIZE]; /* One of the addresses in the database's `server`. */
    /* proxy_location_identify sets the following members. */
    pthread_mutex_t file_lock; /* Orders the writes of the record's file. It is acquired before `lock`. */
    pthread_mutex_t lock;      /* Protects `record`, and is not held during I/O. */
    struct server_record record;
};

/* Determines the server and the host. Blocks for a few seconds if the server is unreachable. */
void proxy_location_identify(struct proxy_location *location);
/* Call it after proxy_location_identify. */
void proxy_location_close(struct proxy_location *location);
/* Adds a location for each role of the database. */
void proxy_location_add(const struct proxy_location *location, struct server_locations *locations);
/* Notes that the address has led to `server`. Blocks only to save that the address has moved, which happens at most
 * once. Returns true if the caller should call proxy_location_save soon. */
bool proxy_location_note(struct proxy_location *location, const struct server_fingerprint *server);
/* Writes the record if it has changed. Blocks. */
void proxy_location_save(struct proxy_location *location);
/* Notes the server of `connection`. Sets `has_moved` if the address has ever led this process to another server than
 * that of the locations. Fails if the query fails. */
lapse_result proxy_location_verify(struct proxy_location *location, PGconn *connection, bool *has_moved,
                                   struct lapse_error *error) LAPSE_MUST_USE;

#endif
