/* Measures the termination of downloads: the time from the call that revokes a grant to the last byte received under
 * it. */
#ifndef LAPSE_BENCH_SCENARIOS_DOWNLOADS_H
#define LAPSE_BENCH_SCENARIOS_DOWNLOADS_H

#include "bench/lapse/cluster.h"
#include "bench/scenarios/scenario.h"

/* The agent's map from an item's path, "/download/SUBJECT/RESOURCE", to the access of its grant. */
#define DOWNLOADS_MAP                                                                                                  \
    "[map downloads]\nmatch.path = /download/*\nsubject = user:${path:2}\nresource = " CLUSTER_RESOURCES               \
    "${path:3}\naction = "                                                                                             \
    "connect\n"

/* Downloads items [first, first + n) sequentially through the proxy at `port`. Returns UNAVAILABLE if a download was
 * rejected or continued after its revocation. */
lapse_result downloads_run(struct bench *bench, uint16_t port, uint32_t first, uint32_t n,
                           struct lapse_error *error) LAPSE_MUST_USE;

#endif
