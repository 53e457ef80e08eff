/* The closer: a small process that may close TCP connections, which the agent may not.
 *
 *   agent (no capability) --socketpair: "close this one"--> closer (CAP_NET_ADMIN, read, write and exit) --> kernel
 *          '<----------------- it is gone, or why not -------------'
 *
 * It is forked before the agent reads anything from outside, closes connections on the ports that it was started for and
 * no listener, checks that itself, and ends with the agent. So who takes the agent over can do no more with it than cut
 * connections of the proxy that the agent lets people through. */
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

/* In a process that has one thread. It tries whether it can close a socket. FAILED_PRECONDITION with what is missing. */
lapse_result closer_start(const struct closer_ports *ports, struct closer **closer,
                          struct lapse_error *error) LAPSE_MUST_USE;
void closer_stop(struct closer *closer); /* accepts NULL */
bool closer_is_there(const struct closer *closer);
/* The calling process, still with one thread, gives up the capability, if it has it. FAILED_PRECONDITION. */
lapse_result closer_renounce(struct lapse_error *error) LAPSE_MUST_USE;

/* Blocks, for some ten microseconds. OK: it is gone. UNAVAILABLE: it may still be there, and why. One thread. */
lapse_result closer_end(struct closer *closer, const struct agent_connection *connection, uint64_t cookie,
                        struct lapse_error *error) LAPSE_MUST_USE;

#endif
