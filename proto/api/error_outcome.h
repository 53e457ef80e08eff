/* Stores the fields of a lapse.v1.OutcomeDetail in a struct lapse_error, so that they are copied with the error. They
 * occupy the first two reserved words, which lapse_fail clears. */
#ifndef LAPSE_PROTO_API_ERROR_OUTCOME_H
#define LAPSE_PROTO_API_ERROR_OUTCOME_H

#include "base/bytes.h"

#define OUTCOME_DETAIL_TYPE "lapse.v1.OutcomeDetail"

/* Indexes in `reserved`. The outcome is stored plus one, so that 0 means that the error has none. */
enum { ERROR_WORD_OUTCOME, ERROR_WORD_BARRIER };
_Static_assert(sizeof((struct lapse_error){0}.reserved) > ERROR_WORD_BARRIER * sizeof(uint64_t),
               "a new member must not take the first two words");

/* Adds a lapse.v1.Outcome and the ID of its barrier, or 0, to an error that lapse_fail has set. */
static inline void error_set_outcome(struct lapse_error *error, uint32_t outcome, uint64_t barrier_id)
{
    error->reserved[ERROR_WORD_OUTCOME] = (uint64_t)outcome + 1;
    error->reserved[ERROR_WORD_BARRIER] = barrier_id;
}

static inline bool error_has_outcome(const struct lapse_error *error)
{
    return error->code != LAPSE_OK && error->reserved[ERROR_WORD_OUTCOME] != 0;
}

/* Both getters require error_has_outcome. */
static inline uint32_t error_get_outcome(const struct lapse_error *error)
{
    return (uint32_t)(error->reserved[ERROR_WORD_OUTCOME] - 1);
}

static inline uint64_t error_get_barrier(const struct lapse_error *error)
{
    return error->reserved[ERROR_WORD_BARRIER];
}

#endif
