/* What was decided and how long it took: counters by reason, a histogram, and the denials that the log gets. Any
 * thread. */
#ifndef LAPSE_CLIENT_ENFORCE_COMMON_COUNTERS_H
#define LAPSE_CLIENT_ENFORCE_COMMON_COUNTERS_H

#include <stdatomic.h>

#include "base/exposition.h"

#define COUNTERS_REASONS 37

struct counters {
    struct {
        _Atomic(uint64_t) decisions;
        _Atomic(int64_t) window; /* of LOG_WINDOW_US, by number */
        _Atomic(uint32_t) logged;
    } reasons[COUNTERS_REASONS];
    struct histogram took;
};

/* Whether a denial with this reason is to be logged: LIMIT_AGENT_DENIALS_LOGGED in ten seconds for each. */
bool counters_count(struct counters *counters, const char *reason, int64_t took_us, int64_t now_us);
void counters_write(struct counters *counters, struct exposition *page);

#endif
