/* The operating system user of the servers that the gateway starts (server.user). A server with its own user can
 * neither read the gateway's key nor signal the gateway and the supervisors. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_SERVER_USER_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_SERVER_USER_H

#include "client/lib/program/program.h"

struct server_user {
    bool is_separate; /* If false, the servers run as the gateway's user, and only `ids.uid` is set. */
    struct program_user ids;
    const char *variables[4]; /* HOME, USER and LOGNAME if `is_separate`, terminated by NULL. */
};

/* Looks up `name`, which is "" for the gateway's user. Fails with FAILED_PRECONDITION if the user does not exist, or if
 * this process cannot start and kill its processes. For the gateway's own user, it drops the capabilities that only
 * another user requires, so call it before any thread starts. */
lapse_result server_user_find(const char *name, struct server_user *user, struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts a zeroed struct. */
void server_user_free(struct server_user *user);

#endif
