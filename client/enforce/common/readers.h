/* The clients that may read an enforcement point's metrics: this machine and the configured networks. */
#ifndef LAPSE_CLIENT_ENFORCE_COMMON_READERS_H
#define LAPSE_CLIENT_ENFORCE_COMMON_READERS_H

#include <sys/socket.h>

#include "client/enforce/common/limits.h"
#include "proto/grant/network_list.h"

bool agent_readers_allow(const struct network_list *readers, const struct sockaddr *address, socklen_t len);

#endif
