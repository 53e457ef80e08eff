/* The clients that may read an enforcement point's metrics: this machine and the configured networks. */
#ifndef LAPSE_CLIENT_POINT_METRICS_ALLOWLIST_H
#define LAPSE_CLIENT_POINT_METRICS_ALLOWLIST_H

#include <sys/socket.h>

#include "client/point/limits.h"
#include "proto/grant/network_list.h"

bool metrics_allowlist_permits(const struct network_list *readers, const struct sockaddr *address, socklen_t len);

#endif
