/* Logs in as the role that an action maps to. All users with that action share the role, and each may change the role's
 * settings. Later sessions would inherit those settings, and some values would make the role unusable.
 *
 *   log in --> does a setting come from the role? --no--> the connection is handed to the user
 *     ^          | yes, or the login failed because of one
 *     '-- reset the settings (logged in as the role) and log a warning
 *
 * Only the settings of the server, the database (ALTER DATABASE ... SET) and the proxy's file therefore apply. A
 * session role (session_role.h) is new and inherits no settings, so it needs no reset. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_SHARED_ROLE_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_SHARED_ROLE_H

#include "client/integrations/proxy/server.h"

/* Facts about a session that the server reports before the user can run a statement. */
struct shared_role_session {
    bool accepts_passwords; /* A previous user may have set a password for the role, and could bypass the proxy. */
    char log_id[32]; /* The session's ID in the server's log (%c in log_line_prefix), which a user cannot change. */
};

/* Like server_connect, for a user's session. */
lapse_result shared_role_log_in(const struct proxy_database *database, const struct server_login *login,
                                PGconn **connection, struct shared_role_session *session,
                                struct lapse_error *error) LAPSE_MUST_USE;

#endif
