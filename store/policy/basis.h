/* A grant's basis: the role, groups and eligibility that let its request through, and whether it still has one
 * (docs/decisions/0059-movers.md). Internal to store/. */
#ifndef LAPSE_STORE_POLICY_BASIS_H
#define LAPSE_STORE_POLICY_BASIS_H

#include "proto/policy/policy.h"
#include "store/changes/governance.h"

/* Fills `terms->basis` for the command's request. `rule` and `request` are NULL under the built-in
 * rule. PERMISSION_DENIED when it needs a group that the caller's login has, but that they have left since. */
lapse_result basis_fill(struct apply *apply, const struct policy_rule *rule, const struct policy_request *request,
                        struct grant *terms) LAPSE_MUST_USE;

/* In the order in which they are asked about. */
enum basis_part { BASIS_ROLE, BASIS_RULE, BASIS_POLICY };

struct basis_loss {
    enum basis_part part;
    struct slice person; /* who has lost something; of a policy's change, the subject. It lies in the grant */
    char cause[LIMIT_HOLD_NAME + 1]; /* equal for all who are hit by one change; the name of their hold */
    char reason[LIMIT_REASON];
};
/* What was looked at, so that a slice can end in time. Equal on all nodes. */
struct basis_cost {
    uint32_t rules, eligibilities;
};
/* Whether nothing allows this live grant any more. If so, `loss` says why. There may be several reasons: only the
 * parts from `from` on are asked about. Adds to `cost`. */
bool basis_is_lost(const struct store *store, const struct grant *grant, int64_t now_ms, enum basis_part from,
                   struct basis_loss *loss, struct basis_cost *cost);
/* Sets the cause to `kind` and `name`, or to a hash of a name that is too long for a hold. */
void basis_name_cause(struct basis_loss *loss, const char *kind, struct slice name);
/* FAILED_PRECONDITION for a request that has lost its basis, and waits in a hold: nobody can approve it meanwhile. */
lapse_result basis_permit(struct apply *apply, const struct grant *grant) LAPSE_MUST_USE;

/* policies.c */
/* The policy that has decided the grant, if a newer version of it says `end_disallowed`; else NULL. */
const struct policy *policies_replaced(const struct store *store, const struct grant *grant);
/* policy_keeps() over all policies, with eligibility and approvals. */
bool policies_keep(const struct store *store, const struct policy_request *request, struct basis_cost *cost);

#endif
