/* Logs in as the role that an action maps to. All users with that action share the role, and each may change the role's
 * settings. Later sessions would inherit those settings, and some values would make the role unusable.
 *
 *   log in --> does a setting come from the role? --no--> the connection is handed to the user
 *     ^          | yes, or the login failed because of one
 *     '-- reset the settings (logged in as the role) and log a warning
 *
 * Only the settings of the server, the database (ALTER DATABASE ... SET) and the proxy's file therefore apply. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_SHARED_ROLE_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_SHARED_ROLE_H

#include "client/enforce/db/proxy/server.h"

/* Like server_connect, for a user's session. Sets `*accepts_passwords` if the role accepts passwords, so that a previous
 * user may have set one and could bypass the proxy. */
lapse_result shared_role_log_in(const struct proxy_database *database, const struct server_login *login,
                                PGconn **connection, bool *accepts_passwords, struct lapse_error *error) LAPSE_MUST_USE;

#endif
