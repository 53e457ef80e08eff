/* The outcome of a barrier. The source file also implements the queries of store/points.h about barriers, and
 * store/point_locks.h. */
#ifndef LAPSE_STORE_ENFORCEMENT_BARRIER_QUERIES_H
#define LAPSE_STORE_ENFORCEMENT_BARRIER_QUERIES_H

#include "base/wire.h"
#include "store/state/internal.h"

struct verdict {
    enum outcome outcome;
    uint32_t exposures;            /* Number of open exposures that match the barrier. */
    struct wire_writer *summaries; /* Receives the summaries of the first exposures; NULL if they are not needed. */
};
/* Decides whether the revocation or lock of a completed barrier has succeeded, based on the open exposures (E7). */
struct verdict barrier_decide_outcome(const struct store *store, uint32_t item, struct wire_writer *summaries);

#endif
