/* Tracks the grants under which a user has worked as a role that accepts passwords. The user may have set a password, and
 * can then bypass the proxy after the grant has ended. Each such grant therefore has one more guard session.
 *
 *   login --> open --access ends--> failed, with the SQL that fixes the role --a later scan succeeds--> verified
 *
 * A scan (scan.h) succeeds only if no role accepts passwords, so it also covers the sessions of an earlier process. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_OPEN_ROLES_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_OPEN_ROLES_H

#include "client/lib/include/lapse_guard.h"

struct open_roles;

struct open_roles *open_roles_new(void);
void open_roles_free(struct open_roles *roles); /* after the guard was closed; accepts NULL */
/* Before somebody works as `role`, by `query` and under `grant`. Fails when that has ended, or the guard has no room.
 * Any thread. */
lapse_result open_roles_add(struct open_roles *roles, struct lapse_guard *guard, const struct lapse_guard_query *query,
                            const char *grant, const char *role, struct lapse_error *error) LAPSE_MUST_USE;

/* The guard's callbacks. Its sessions from here have no data (lapse_guard_session_data). */
void open_roles_on_move(struct open_roles *roles, const struct lapse_guard_session *session, const char *grant);
void open_roles_on_end(struct open_roles *roles, const struct lapse_guard_session *session);

/* Returns true if a session has failed, and needs a scan. */
bool open_roles_need_scan(struct open_roles *roles);
/* Releases the sessions that had failed when a successful scan started. */
void open_roles_release(struct open_roles *roles, int64_t scan_started_us);

#endif
