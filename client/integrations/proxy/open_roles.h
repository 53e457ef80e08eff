/* Tracks the grants under which a user has worked as a role that accepts passwords. The user may have set a password,
 * and can then bypass the proxy after the grant is revoked or expires. Each such grant therefore has an additional
 * guard session.
 *
 *   login --> open --loses access--> failed, with the SQL that fixes the role --a later scan succeeds--> verified
 *
 * A scan (scan.h) succeeds only if no role accepts passwords, so a successful scan also resolves the failures that an
 * earlier proxy process reported. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_OPEN_ROLES_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_OPEN_ROLES_H

#include "client/lib/include/lapse_guard.h"

struct open_roles;

struct open_roles *open_roles_new(void);
void open_roles_free(struct open_roles *roles); /* Call it after the guard has been closed. Accepts NULL. */
/* Call it before a user works as `role` under `grant`, which allows `query`. Fails if the grant is no longer active or
 * the guard has too many sessions. Thread-safe. */
lapse_result open_roles_add(struct open_roles *roles, struct lapse_guard *guard, const struct lapse_guard_query *query,
                            const char *grant, const char *role, struct lapse_error *error) LAPSE_MUST_USE;

/* The guard's callbacks. Sessions of this module have no data (lapse_guard_session_data). */
void open_roles_on_move(struct open_roles *roles, const struct lapse_guard_session *session, const char *grant);
void open_roles_on_end(struct open_roles *roles, const struct lapse_guard_session *session);

/* Returns true if a session has been reported as failed. Only a successful scan (scan.h) resolves that failure. */
bool open_roles_need_scan(struct open_roles *roles);
/* Releases the sessions that had failed when a successful scan started. */
void open_roles_release(struct open_roles *roles, int64_t scan_started_us);

#endif
