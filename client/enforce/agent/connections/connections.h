/* The TCP connections on which a proxy has let people in, so that they end when access does.
 *
 *   permitted --> which socket is it? --> tied to the grant (a session at the guard) --> 200
 *   the grant ends --> on_terminate_session --> the closer closes the socket --> ended, and the cluster is told so
 *
 * HTTP/1 has one request at a time: when the next one begins and the client has confirmed every byte, the last one is
 * over, and so is its tie. Elsewhere (HTTP/2) all requests may still flow, so ties add up: one for each grant.
 *
 * A request whose connection can't be known (nobody tells of it, HTTP/3, a proxy in another network namespace) is tied as
 * well. When its grant ends, the session is abandoned. A connection that cannot be closed is an exposure until a retry succeeds.
 *
 * Ties are looked for by the kernel's cookie, so a later connection from the same port is never taken for an earlier one.
 * Those whose connections are gone are found when new ones come. Any thread. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_CONNECTIONS_CONNECTIONS_H
#define LAPSE_CLIENT_ENFORCE_AGENT_CONNECTIONS_CONNECTIONS_H

#include "client/enforce/agent/connections/closer.h"
#include "client/enforce/agent/map/map.h"

struct connections;

/* Takes the closer over. First it closes the connections that there are on its ports: an agent before this one may have
 * admitted them, and their grants are unknown. Borrows `directory`, which was passed to point_location, or
 * is "". UNAVAILABLE. */
lapse_result connections_open(struct closer *closer, const struct closer_ports *ports, const char *directory,
                              struct lapse_guard *guard, struct connections **connections,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* False: the closer has died, and no connection can be ended any more. */
bool connections_can_close(const struct connections *connections);
/* Closes those that are open, since nobody would look after them. Nobody is let in any more. Accepts NULL. */
void connections_stop(struct connections *connections);
/* After the guard's end. Accepts NULL. */
void connections_free(struct connections *connections);

/* Before a permit leaves. False: it must not, and `decision` says why: the grant has ended since it was decided,
 * NO_CONNECTION (the client is gone, or the proxy tells of another one), BUSY (too many are open). `counted`: its grant
 * counts uses, and this is called before one is spent, too, so that no end comes in between. */
bool connections_let_in(struct connections *connections, const struct agent_question *question,
                        const struct lapse_guard_query *query, bool counted, struct lapse_guard_decision *decision);

/* The guard's callback, for sessions that were begun here. */
void connections_on_end_session(struct lapse_guard_session *session, const struct lapse_guard_termination *ending);

#endif
