/* The addresses at which a login or renewal is tried, and their order. */
#ifndef LAPSE_CLIENT_CLI_LOGIN_LOGIN_TARGETS_H
#define LAPSE_CLIENT_CLI_LOGIN_LOGIN_TARGETS_H

#include <stdbool.h>
#include <stddef.h>

#include "client/cli/login/limits.h"

#define LOGIN_ADDRESS_SIZE 272

struct login_target {
    char address[LOGIN_ADDRESS_SIZE];  /* HOST:PORT. The server's certificate must be valid for this host. */
    char endpoint[LOGIN_ADDRESS_SIZE]; /* HOST:PORT to connect to: `address`, or one of its IP addresses. */
    bool is_learned;                   /* The address came from the cluster, not from the user. */
};

/* Fills `targets` and returns their number. `given` and `learned` are comma-separated lists of HOST[:PORT]. A name
 * yields one target for each of its IP addresses (net/resolver.h). The target that matches `preferred` comes first,
 * followed by the given and then the learned addresses. */
size_t login_targets_list(const char *given, const char *learned, const char *preferred,
                          struct login_target targets[LIMIT_LOGIN_TARGETS]);

#endif
