/* Finds the revocations that a committed change of roles, eligibility, policies or accounts has caused
 * (docs/design/identity.md#waiting-for-the-revocations-of-a-change).
 *
 *   EVALUATING --evaluation complete--+--a hold concerns the change--> HELD
 *                                     '--> BARRIER or MORE, repeated --+--> DONE
 *                                                                      '--> UNKNOWN
 *
 * The search reads only the store, so a retry at any node finds the same revocations. The store does not record which
 * change has caused a revocation. The search therefore covers all of the cluster's own revocations from the change to
 * the end of the evaluation, and the bulk revocations in progress during that time.
 *
 * Call these functions on the store's thread. */
#ifndef LAPSE_STORE_SIDE_EFFECTS_H
#define LAPSE_STORE_SIDE_EFFECTS_H

#include "base/bytes.h"

struct command;
struct store;

enum side_effect {
    SIDE_EFFECT_EVALUATING, /* The cluster is still evaluating grants. Search again after the next command. */
    SIDE_EFFECT_HELD,       /* Revocations await the confirmation of `hold`. */
    SIDE_EFFECT_BARRIER,    /* The barrier `barrier` has not succeeded. The next step continues after it. */
    SIDE_EFFECT_MORE,       /* The step has reached LIMIT_SIDE_EFFECT_SCAN. */
    SIDE_EFFECT_UNKNOWN,    /* The store may have removed one of the barriers. */
    SIDE_EFFECT_DONE,       /* All remaining barriers have succeeded. */
};

/* The position of a search. Set the first three members from the command's outcome, and the others to zero. */
struct side_effect_search {
    uint64_t revision;
    int64_t time_ms;
    bool is_retry;

    /* The results of the last step. `hold` is valid until the next apply. */
    uint64_t barrier;
    struct slice hold;

    bool is_old;         /* The command has changed nothing, and its outcome is that of an old policy version. */
    uint64_t first_own;  /* The lowest ID that a barrier of the command itself can have. */
    uint64_t next, last; /* The barrier IDs that remain to be examined; `last` is 0 during the evaluation. */
};

/* Performs one bounded step of the search for the side effects of `command`, which the store has applied. */
enum side_effect store_next_side_effect(const struct store *store, const struct command *command,
                                        struct side_effect_search *search);

#endif
