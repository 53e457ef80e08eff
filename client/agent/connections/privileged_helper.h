/* A small privileged process that closes TCP connections for the unprivileged agent.
 *
 *   agent (no CAP_NET_ADMIN) --socketpair: request to close--> helper (CAP_NET_ADMIN; read, write and exit) --> kernel
 *          '<------------------ success or an errno --------------'
 *
 * It is forked before the agent reads any external input, and exits with the agent. It verifies each request itself: it
 * closes only connections on the ports that it was started with, and never a listener. An attacker who controls the
 * agent can therefore use it only to close connections of the proxy that the agent guards. */
#ifndef LAPSE_CLIENT_AGENT_CONNECTIONS_PRIVILEGED_HELPER_H
#define LAPSE_CLIENT_AGENT_CONNECTIONS_PRIVILEGED_HELPER_H

#include "base/result.h"
#include "client/agent/limits.h"
#include "client/agent/map/connection.h"

struct privileged_helper;

struct helper_ports {
    uint16_t ports[LIMIT_AGENT_PORTS];
    uint32_t n;
};
bool helper_has_port(const struct helper_ports *ports, uint16_t port);

/* Forks the helper, which tests that it can close a socket. The caller must be single-threaded. Returns
 * FAILED_PRECONDITION with the missing prerequisite. */
lapse_result helper_start(const struct helper_ports *ports, struct privileged_helper **helper,
                          struct lapse_error *error) LAPSE_MUST_USE;
void helper_stop(struct privileged_helper *helper); /* accepts NULL */
bool helper_is_running(const struct privileged_helper *helper);
/* Returns true if the calling thread has this effective capability, such as CAP_KILL. */
bool helper_has_capability(uint32_t capability);
/* Drops CAP_NET_ADMIN. Also drops CAP_NET_BIND_SERVICE, unless a listener needs it or the agent runs as root. The
 * calling process must still be single-threaded. Fails with FAILED_PRECONDITION. */
lapse_result helper_drop_capabilities(bool has_privileged_port, struct lapse_error *error) LAPSE_MUST_USE;

/* Closes a connection, and blocks for some tens of microseconds. Returns OK if the connection is gone, and UNAVAILABLE
 * with the cause if it may still be open. Use it from one thread. */
lapse_result helper_close_connection(struct privileged_helper *helper, const struct agent_connection *connection,
                                     uint64_t cookie, struct lapse_error *error) LAPSE_MUST_USE;

#endif
