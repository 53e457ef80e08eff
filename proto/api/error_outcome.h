/* Stores the fields of a lapse.v1.OutcomeDetail in a struct lapse_error, so that they are copied with the error. */
#ifndef LAPSE_PROTO_API_ERROR_OUTCOME_H
#define LAPSE_PROTO_API_ERROR_OUTCOME_H

#include "base/bytes.h"

#define OUTCOME_DETAIL_TYPE "lapse.v1.OutcomeDetail"

/* Adds a lapse.v1.Outcome and the ID of its barrier, or 0, to an error that lapse_fail has set. */
static inline void error_set_outcome(struct lapse_error *error, uint32_t outcome, uint64_t barrier_id)
{
    error->has_outcome = true;
    error->outcome = outcome;
    error->barrier_id = barrier_id;
}

static inline bool error_has_outcome(const struct lapse_error *error)
{
    return error->code != LAPSE_OK && error->has_outcome;
}

#endif
