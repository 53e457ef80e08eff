/* Finds the requests that one set of policies allows and another does not. It performs no I/O. */
#ifndef LAPSE_CLIENT_CLI_POLICY_POLICY_LOSSES_H
#define LAPSE_CLIENT_CLI_POLICY_POLICY_LOSSES_H

#include <jansson.h>

#include "proto/policy/policy.h"

/* Policies in evaluation order. */
struct policy_set {
    const struct policy **policies;
    uint32_t n;
};

/* Returns an array with one description for each kind of request that `before` allows and `after` does not. A policy
 * that has not changed must have the same address in both sets. Requirements such as a duration or a ticket are assumed
 * to be met. The search stops after `max` descriptions. The caller owns the result. */
json_t *policy_losses_find(struct policy_set before, struct policy_set after, size_t max);

#endif
