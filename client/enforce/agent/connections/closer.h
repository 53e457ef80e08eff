/* The closer is a small privileged helper process that closes TCP connections for the unprivileged agent.
 *
 *   agent (no capability) --socketpair: request to close--> closer (CAP_NET_ADMIN; read, write and exit) --> kernel
 *          '<------------------ success or an errno -----------'
 *
 * It is forked before the agent reads any external input, and exits with the agent. It verifies each request itself: it
 * closes only connections on the ports that it was started with, and never a listener. An attacker who controls the
 * agent can therefore use it only to close connections of the proxy that the agent guards. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_CONNECTIONS_CLOSER_H
#define LAPSE_CLIENT_ENFORCE_AGENT_CONNECTIONS_CLOSER_H

#include "base/result.h"
#include "client/enforce/agent/limits.h"
#include "client/enforce/agent/map/connection.h"

struct closer;

struct closer_ports {
    uint16_t ports[LIMIT_AGENT_PORTS];
    uint32_t n;
};
bool closer_has_port(const struct closer_ports *ports, uint16_t port);

/* Forks the helper, which tests that it can close a socket. The caller must be single-threaded. Returns
 * FAILED_PRECONDITION with the missing prerequisite. */
lapse_result closer_start(const struct closer_ports *ports, struct closer **closer,
                          struct lapse_error *error) LAPSE_MUST_USE;
void closer_stop(struct closer *closer); /* accepts NULL */
bool closer_is_running(const struct closer *closer);
/* Drops CAP_NET_ADMIN in the calling process, which must still be single-threaded. Fails with FAILED_PRECONDITION. */
lapse_result closer_drop_capability(struct lapse_error *error) LAPSE_MUST_USE;

/* Closes a connection, and blocks for some tens of microseconds. Returns OK if the connection is gone, and UNAVAILABLE
 * with the cause if it may still be open. Use it from one thread. */
lapse_result closer_close_connection(struct closer *closer, const struct agent_connection *connection, uint64_t cookie,
                                     struct lapse_error *error) LAPSE_MUST_USE;

#endif
