/* Finds the privileges with which a user of an action could keep or widen access. The proxy admits no session for such
 * an action, and `lapse proxy --check` fails.
 *
 * - TEMPORARY or CREATE through PUBLIC. A function outlives its creator's grant, and runs with the privileges of the
 *   action for any caller. A privilege that was granted to the role itself is intended.
 * - From PostgreSQL 18, DROP OWNED removes the role from a restrictive row policy, unless an event trigger rejects it.
 *
 * An upgrade checks the same conditions beforehand (debian/lapse-client.preinst). */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_ROLE_PRIVILEGES_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_ROLE_PRIVILEGES_H

#include "client/integrations/proxy/server.h"

/* An SQL condition that is true if DROP OWNED removes an action's role from row policies. The plan's roles.sql creates
 * the event trigger. */
#define ROLE_CAN_LEAVE_POLICIES                                                                                        \
    "current_setting('server_version_num')::int >= 180000 and not exists"                                              \
    " (select from pg_event_trigger where evtname = 'lapse_reject_drop_owned' and evtenabled in ('O', 'A'))"

/* Sets `*faults` to one row for each such privilege of `role`, with a message that includes the repair. The caller
 * frees the rows with PQclear. `connection` must be idle, and may have any role and any settings, which it keeps. Fails
 * like server_query. Thread-safe. */
lapse_result role_privileges_find_faults(PGconn *connection, const char *role, PGresult **faults,
                                         struct lapse_error *error) LAPSE_MUST_USE;

#endif
