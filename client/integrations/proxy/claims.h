/* Records on a database server which proxy process owns each backend.
 *
 * A session can change its application_name and release its own locks, so the record is kept by the watchdog's
 * connection. That connection holds an advisory lock, a *claim*, for each backend of its proxy, and a further lock with
 * a counter. The server releases the claims when the watchdog exits.
 *
 *   key (random, PID)       a claim; the random half keeps a user from taking the lock first
 *   key random:counter      increases with each publication
 *
 * The claims of a frozen proxy remain, although the cluster may have ended its instance. A watchdog therefore publishes
 * only after its proxy has confirmed, since the previous publication, that it has a lease and that all claimed sessions
 * have access (WATCHDOG_CONFIRM). If a scan sees a counter increase by two, then a confirmation began after the scan's
 * first reading. Claimed backends then belong to a registered instance, and the others do not belong to that proxy. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_CLAIMS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_CLAIMS_H

#include "client/integrations/proxy/pg_servers.h"

/* Minimum interval between two publications. */
#define CLAIMS_INTERVAL_MS 300
/* Size of the counters of all watchdogs on one database, which suffices for about 700 proxies. */
#define CLAIMS_COUNTERS_SIZE (16 * 1024)

/* Replaces the claims of the watchdog's connection with `pids`, a comma-separated list. A failure only delays scans. */
void claims_publish(struct pg_server *pg_server, const char *pids);

/* The following functions are for a scan. `roles` is an array of the roles of sessions. They return false, and set
 * `error`, if the query fails. */

/* Writes the first counter that the scan has read from each connected watchdog, as a JSON object. `earlier` is the
 * previous result, or "{}". */
bool claims_read_counters(struct pg_server *pg_server, const char *roles, const char *earlier,
                          char counters[CLAIMS_COUNTERS_SIZE], struct lapse_error *error);
/* Writes the elements of the array `pids` that no watchdog claims. Writes "" instead unless every connected watchdog
 * has published twice since `counters`. */
bool claims_subtract(struct pg_server *pg_server, const char *roles, const char *counters, const char *pids,
                     char *unclaimed, size_t size, struct lapse_error *error);

#endif
