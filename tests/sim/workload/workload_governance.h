/* The governance part of the workload: policies, locks, offboarding, eligibility, campaigns, reviews, tokens, roles.
 *
 * Operators use few names, so that their objects replace each other, overlap, and are removed again. */
#ifndef LAPSE_TESTS_SIM_WORKLOAD_GOVERNANCE_H
#define LAPSE_TESTS_SIM_WORKLOAD_GOVERNANCE_H

#include "tests/sim/workload/workload.h"

#define KNOWN_TOKENS 8u
#define KNOWN_LOCKS 8u

struct known_token {
    uint8_t sha256[32];
};

/* Returns whether the profile focuses on governance. If not, governance operations must rarely disturb the rest of the
 * workload. */
bool governance_is_heavy(const struct sim *sim);

struct governance {
    struct sim *sim;
    bool based; /* The base policy, under which any user may request a grant, has been applied. */
    struct known_token tokens[KNOWN_TOKENS];
    uint64_t n_tokens;
    char locks[KNOWN_LOCKS][48]; /* Lock names. */
    uint64_t n_locks;
};

/* The grant that an operation may refer to. */
struct governed_grant {
    struct grant_id id;
    uint32_t requester;
    bool break_glass;
};

/* Chooses the next operation. `grant` is NULL if no grant is known. */
void governance_next(struct governance *governance, struct workload_op *op, const struct governed_grant *grant);
/* Completes the operation, at about cluster time `now_ms`. */
void governance_fill(struct governance *governance, struct workload_op *op, int64_t now_ms);
void governance_succeeded(struct governance *governance, const struct workload_op *op);
/* Picks a token that was set. Returns false if there is none. */
bool governance_draw_token(struct governance *governance, uint8_t sha256[32]);

#endif
