/* The clients that may read an enforcement point's metrics: this machine and the configured networks. */
#ifndef LAPSE_CLIENT_ENFORCE_COMMON_READERS_H
#define LAPSE_CLIENT_ENFORCE_COMMON_READERS_H

#include <sys/socket.h>

#include "client/enforce/common/limits.h"
#include "proto/grant/network.h"

struct agent_readers {
    struct network networks[LIMIT_METRICS_READERS];
    uint32_t n;
};

/* Parses a list of addresses and networks, such as "192.0.2.10, 10.0.0.0/8". Fails with INVALID_ARGUMENT. */
lapse_result agent_readers_parse(const char *text, struct agent_readers *readers,
                                 struct lapse_error *error) LAPSE_MUST_USE;
bool agent_readers_allow(const struct agent_readers *readers, const struct sockaddr *address, socklen_t len);

#endif
