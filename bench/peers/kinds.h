/* The systems with which Lapse is compared. Each is always defined, and `is_installed` reports whether it can be
 * run. */
#ifndef LAPSE_BENCH_PEERS_KINDS_H
#define LAPSE_BENCH_PEERS_KINDS_H

#include "bench/harness/system.h"

extern const struct system_kind kind_etcd, kind_redis, kind_nats;

#endif
