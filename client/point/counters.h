/* Decision statistics: counters by reason, a latency histogram, and the rate limit for logging denials. Thread-safe. */
#ifndef LAPSE_CLIENT_POINT_COUNTERS_H
#define LAPSE_CLIENT_POINT_COUNTERS_H

#include <stdatomic.h>

#include "base/exposition.h"

#define COUNTERS_REASONS 38

struct counters {
    struct {
        _Atomic(uint64_t) decisions;
        _Atomic(int64_t) window; /* Number of the current logging window of LOG_WINDOW_US. */
        _Atomic(uint32_t) logged;
    } reasons[COUNTERS_REASONS];
    struct histogram took;
};

/* Counts a decision. Returns true for a denial that should be logged, at most LIMIT_AGENT_DENIALS_LOGGED times per
 * reason in ten seconds. */
bool counters_count(struct counters *counters, const char *reason, int64_t took_us, int64_t now_us);
void counters_write(struct counters *counters, struct exposition *page);

#endif
