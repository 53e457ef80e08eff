/* The systems with which Lapse is compared. */
#ifndef LAPSE_BENCH_PEERS_KINDS_H
#define LAPSE_BENCH_PEERS_KINDS_H

#include "bench/harness/system.h"

extern const struct system_kind kind_etcd, kind_nats;

#endif
