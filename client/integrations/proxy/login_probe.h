/* Tests whether the server of one database accepts the roles of the proxy's sessions.
 *
 * A session's login may fail for a reason of its own, such as an invalid setting. A failure therefore only starts a
 * probe, which logs in as each role without any input from a user. The probe is repeated until all logins succeed, so
 * the proxy recovers without traffic. Call the functions on the proxy's loop. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_LOGIN_PROBE_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_LOGIN_PROBE_H

#include "base/worker_pool.h"
#include "client/integrations/proxy/config.h"
#include "client/point/problems.h"

struct login_probe;

struct login_probe *login_probe_new(void);
/* Call it after the pool has ended. Accepts NULL. */
void login_probe_free(struct login_probe *probe);
/* Requests a probe, after a session's login has failed or while it is slow. Any thread may call it. */
void login_probe_request(struct login_probe *probe);
/* Collects the result of a finished probe, and starts the next one on `pool` if it is due. Copies `database`. */
void login_probe_tick(struct login_probe *probe, const struct proxy_database *database, struct worker_pool *pool);
/* Returns the last result. `*problem` is valid until the next tick. */
enum point_service login_probe_get_result(const struct login_probe *probe, const char **problem);

#endif
