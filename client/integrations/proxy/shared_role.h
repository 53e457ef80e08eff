/* Logs in as the role that an action maps to. All users with that action share the role, and each may change the role's
 * settings. Later sessions would inherit those settings, and some values would make the role unusable.
 *
 *   log in --> does a setting come from the role? --no--> the connection is handed to the user
 *     ^          | yes, or the login failed because of one
 *     '-- wait until a thread has reset the settings (logged in as the role) and logged a warning
 *
 * Only the settings of the server, the database (ALTER DATABASE ... SET) and the proxy's file therefore apply. A reset
 * also follows each session, because the proxy of a standby cannot change the role. With session roles
 * (session_role.h), no login needs a reset, and the thread drops the unused roles instead.
 *
 * A setting can make each login take minutes, and closing the connection does not stop that work. A role therefore has
 * at most one reset at a time, which outlasts the login that has started it. Further logins wait without connecting.
 * All functions are thread-safe. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_SHARED_ROLE_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_SHARED_ROLE_H

#include "client/integrations/proxy/server.h"

/* The progress of a login, and the facts that the server reports before the user can run a statement. */
struct shared_role_session {
    /* When the current attempt to log in began, or 0 while there is none. Other threads may read it. */
    _Atomic(int64_t) connecting_ms;
    bool accepts_passwords; /* A previous user may have set a password for the role, and could bypass the proxy. */
    char log_id[32]; /* The session's ID in the server's log (%c in log_line_prefix), which a user cannot change. */
};

/* Like server_connect, for a user's session. Waits at most `reset_timeout_ms` for each reset. Returns
 * FAILED_PRECONDITION with the repair if the role has an unsafe privilege (role_privileges.h). After a failure, sets
 * `*connection` to NULL, or to a connection whose backend may still be running (server_is_busy). */
lapse_result shared_role_log_in(const struct proxy_database *database, const struct server_login *login,
                                int64_t reset_timeout_ms, PGconn **connection, struct shared_role_session *session,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Like session_role_connect, for the proxy's own statements as a role. It overrides the role's settings, and does not
 * reset them. `login->may_be_slow` applies only if the role has settings. */
lapse_result shared_role_connect(const struct proxy_database *database, const struct server_login *login,
                                 PGconn **connection, struct lapse_error *error) LAPSE_MUST_USE;
/* Starts to remove what closed connections of `role` have left: its settings, or its unused session roles. Does not
 * block. Copies `database`. */
void shared_role_request_cleanup(const struct proxy_database *database, const char *role);
/* Gives the connections of shared_role_connect and the requested resets a moment to finish, aborts them and all later
 * ones, and waits until no reset is running. Call it before the process exits. */
void shared_role_stop(void);

#endif
