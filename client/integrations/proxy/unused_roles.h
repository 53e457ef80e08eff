/* Drops the session roles of an action whose connections have closed.
 *
 * Any user can make objects and privileges depend on a session role, which prevents its removal. The proxy gives those
 * objects to the action's role and revokes those privileges. It never deletes an object. A role that owns more than
 * LIMIT_SESSION_ROLE_OBJECTS objects, or one that the action's role may not own, only loses its membership. It then
 * counts against LIMIT_SESSION_ROLES_LEFT. A session that locks more than LIMIT_SESSION_ROLES_LOCKED roles is
 * terminated. Every role that remains for another reason counts against LIMIT_SESSION_ROLES_UNUSED. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_UNUSED_ROLES_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_UNUSED_ROLES_H

#include "client/integrations/proxy/server.h"

/* Drops the unused session roles of `role`. A role that is locked remains until the next call, which is no failure.
 * Blocks, and fails like server_query. `abort_ms` is as in struct server_login. Thread-safe. */
lapse_result unused_roles_drop(const struct proxy_database *database, const char *role,
                               const _Atomic(int64_t) *abort_ms, struct lapse_error *error) LAPSE_MUST_USE;

#endif
