/* Two streams that are connected in memory, for tests and fuzzers. The loop delivers the writes of each to the
 * other. */
#ifndef LAPSE_TESTS_SUPPORT_STREAM_PAIR_H
#define LAPSE_TESTS_SUPPORT_STREAM_PAIR_H

#include <uv.h>

#include "net/stream.h"

/* Creates both streams, which the loop then opens. `a` receives `peer_b` in on_open, and `b` receives `peer_a`. If
 * `chunk` is not 0, at most that many bytes are delivered at a time. An idle pair does not keep the loop alive. The
 * function cannot fail. */
void stream_pair(uv_loop_t *loop, const struct stream_peer *peer_a, const struct stream_peer *peer_b, size_t chunk,
                 struct stream **a, struct stream **b);

#endif
