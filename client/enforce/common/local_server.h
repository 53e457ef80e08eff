/* Chooses the host in the location of a database server that is reached through a socket or a loopback address.
 *
 * Such an address leads to a different server on each host, so the location includes a host. A recreated container has
 * a new host name, but may reach the same server. A file in the state directory therefore records the host in the
 * location together with the server. The next process registers the recorded host if it reaches the recorded server:
 *
 * - The server has the same `identity`.
 * - The server has restarted or is down, and the kernel is the same, as is the socket's directory or the network
 *   namespace. A restarted server must also have the same `instance`.
 *
 * The functions do nothing if `state_directory` is "". */
#ifndef LAPSE_CLIENT_ENFORCE_COMMON_LOCAL_SERVER_H
#define LAPSE_CLIENT_ENFORCE_COMMON_LOCAL_SERVER_H

#include "client/enforce/common/location.h"

#define LOCAL_SERVER_FACT_SIZE 160
#define LOCAL_SERVER_LOOPBACK "/proc/self/ns/net"

struct local_server {
    const char *state_directory;
    const char *database, *address; /* Together, they name the record. */
    char route[PATH_MAX];           /* The socket's directory, LOCAL_SERVER_LOOPBACK, or "" if unknown. */
};

struct local_server_facts {
    char identity
        [LOCAL_SERVER_FACT_SIZE]; /* Identifies a running server, such as by system identifier and start time. */
    char
        instance[LOCAL_SERVER_FACT_SIZE]; /* What a restart does not change, including the role (primary or standby). */
};

/* Connects to the server and writes its facts. Returns false if the server is unreachable. */
typedef bool (*local_server_query_cb)(const void *arg, struct local_server_facts *facts);

/* Writes the host for the server's locations. Calls `query` only if the host has changed. */
void local_server_choose_host(const struct local_server *server, local_server_query_cb query, const void *arg,
                              struct point_host *host);
/* Records that the locations with `host` stand for the server with these facts. Logs a failure. */
void local_server_record(const struct local_server *server, const struct point_host *host,
                         const struct local_server_facts *facts);

#endif
