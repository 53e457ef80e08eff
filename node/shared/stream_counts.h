/* The numbers of open streams at all edges of a node. Any thread may call these functions. A check of a count and the
 * following change are not one atomic step, so each edge thread may exceed a limit by one stream. */
#ifndef LAPSE_NODE_SHARED_STREAM_COUNTS_H
#define LAPSE_NODE_SHARED_STREAM_COUNTS_H

#include "node/shared/metrics.h"

enum stream_kind { STREAM_WATCH, STREAM_POINT, STREAM_SECOND, STREAM_STANDBY, STREAM_KINDS };

/* A zeroed struct counts no streams. */
struct stream_counts {
    _Atomic(int64_t) open[STREAM_KINDS];
};

/* Adds `change`, which is negative for closed streams, to the count and to its gauge. */
static inline void stream_counts_add(struct stream_counts *counts, enum stream_kind kind, int64_t change)
{
    static const enum metric gauges[STREAM_KINDS] = {
        [STREAM_WATCH] = METRIC_WATCHERS,
        [STREAM_POINT] = METRIC_POINT_STREAMS,
        [STREAM_SECOND] = METRIC_SECOND_STREAMS,
        [STREAM_STANDBY] = METRIC_STANDBY_CONNECTIONS,
    };
    atomic_fetch_add_explicit(&counts->open[kind], change, memory_order_relaxed);
    metric_add(gauges[kind], change);
}

static inline int64_t stream_counts_get(const struct stream_counts *counts, enum stream_kind kind)
{
    return atomic_load_explicit(&counts->open[kind], memory_order_relaxed);
}

#endif
