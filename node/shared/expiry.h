/* Watches for certificates that expire soon, both this node's and those of others that it sees. Logs a warning once a
 * day for each, and tracks how long the first client certificate to expire has left. Any thread. */
#ifndef LAPSE_NODE_SHARED_EXPIRY_H
#define LAPSE_NODE_SHARED_EXPIRY_H

#include "net/stream.h"

enum expiry { EXPIRY_OWN, EXPIRY_AUTHORITY, EXPIRY_NODE, EXPIRY_CLIENT };

/* Whether it is time to renew: in the last 30 days, or the last third of a life that is shorter than 90. */
bool expiry_is_near(struct validity certificate, int64_t now_s);

/* Returns the time for checking certificates, in milliseconds since 1970. That is the wall clock, unless it is more
 * than a day from cluster time (0: not known); then the wall clock was stepped, and cluster time counts. But if only
 * the wall clock is within the validity of `own`, this node's certificate, the cluster began with wrong clocks, and the
 * wall clock counts. */
int64_t expiry_time_ms(struct validity own, int64_t cluster_ms, int64_t wall_ms);

/* Warns if the certificate expires soon. `whose`: the certificate's file when it is ours, else a principal. */
void expiry_look(enum expiry kind, const char *whose, struct validity certificate);

/* Returns the seconds left on the first certificate to expire among the clients seen in the last minutes; 0: there was
 * none. */
int64_t expiry_clients_left_s(void);

#endif
