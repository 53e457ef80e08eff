/* Monitors the expiry of this node's certificates and of those presented to it. Logs a daily warning for each
 * certificate that expires soon, and tracks the earliest expiry among client certificates. All functions are
 * thread-safe. */
#ifndef LAPSE_NODE_SHARED_EXPIRY_H
#define LAPSE_NODE_SHARED_EXPIRY_H

#include "net/stream.h"

enum expiry { EXPIRY_OWN, EXPIRY_CA, EXPIRY_NODE, EXPIRY_CLIENT };

/* Returns whether renewal is due: in the last 30 days, or in the last third of a lifetime shorter than 90 days.
 * The second rule allows for automatic renewals, which follow the leaf, so it does not apply if a CA expires first. */
bool expiry_is_near(struct validity certificate, int64_t now_s);

/* Returns the time for checking certificates, in milliseconds since 1970. `cluster_ms` is 0 if unknown.
 *
 * The result is normally the wall clock. A wall clock that differs from cluster time by more than a day is assumed to
 * be wrong, and cluster time is used instead. However, if only the wall clock is within the validity of this node's
 * certificate `own`, the cluster started with wrong clocks, and the wall clock is used. */
int64_t expiry_time_ms(struct validity own, int64_t cluster_ms, int64_t wall_ms);

/* Logs a warning if the certificate expires soon. `whose` is the file name for a local certificate, and otherwise a
 * principal. */
void expiry_warn_if_near(enum expiry kind, const char *whose, struct validity certificate);

/* Returns the seconds until the earliest expiry among the certificates of the clients that were connected in the last
 * one or two minutes. Returns 0 if there were no clients. */
int64_t expiry_clients_left_s(void);

#endif
