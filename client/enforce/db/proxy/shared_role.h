/* The role that an action stands for. Everybody with the action works as it, and may change its own settings: whoever
 * comes next would have them, too, and with some nobody could work any more.
 *
 *   log in --> does a setting come from the role? --no--> the connection is the person's
 *     ^          | yes, or it broke off by one
 *     '-- reset them (as the role, which may), and say so in the log
 *
 * So the settings of the server, of the database (ALTER DATABASE ... SET) and of the proxy's file hold, and nobody
 * else's. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_SHARED_ROLE_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_SHARED_ROLE_H

#include "client/enforce/db/proxy/server.h"

/* As server_connect, for people. `*takes_passwords`: whoever has worked as the role may have given it one, and get in
 * beside the proxy. */
lapse_result shared_role_log_in(const struct proxy_database *database, const struct server_login *login,
                                PGconn **connection, bool *takes_passwords, struct lapse_error *error) LAPSE_MUST_USE;

#endif
