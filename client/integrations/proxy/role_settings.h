/* Passes the settings of an action's role (ALTER ROLE ... SET) on to its session roles.
 *
 * Each user of the action can change most of these settings too, and PostgreSQL does not record the author. A change is
 * therefore *accepted* only if no user can have made it:
 *
 * - The setting requires a superuser, or
 * - the action has had no session role of a user since the last review.
 *
 * The second condition is sound because a review precedes the removal of each such role (unused_roles.h). The result of
 * the last review is the comment of the empty role lapse_settings_OID, so it applies to all proxies and survives their
 * restarts. That role exists only for an action whose role has had settings. An administrator accepts all current
 * settings by removing its comment.
 *
 * The functions take an idle connection of the control role, fail like server_query, and are thread-safe. Close the
 * connection after a failure. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_ROLE_SETTINGS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_ROLE_SETTINGS_H

#include "client/integrations/proxy/server.h"

#define ROLE_SETTINGS_PREFIX "lapse_settings_"
/* The server's settings that a user can change, but that pg_settings does not list, as alternatives of a pattern. */
#define ROLE_SETTINGS_HIDDEN "seed|role|session_authorization|default_with_oids|ssl_renegotiation_limit"

/* Records the changes of the settings of `role`, and logs those that it does not accept. Sets `*has_settings` to false
 * if the role has never had settings. */
lapse_result role_settings_review(PGconn *control, const char *role, bool *has_settings,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Appends the accepted settings of `role` to `startup_settings`, in the format of struct server_login but without the
 * final NUL. Omits those that set.NAME overrides. Stores the settings that require a superuser on `session_role`
 * instead. Returns FAILED_PRECONDITION with the repair if the control role may not do that. */
lapse_result role_settings_apply(const struct proxy_database *database, PGconn *control, const char *role,
                                 const char *session_role, struct buf *startup_settings,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* A query for `--check`, which describes the settings of the role $1 that were not accepted. $2 is unused. */
extern const char role_settings_find_ignored[];

#endif
