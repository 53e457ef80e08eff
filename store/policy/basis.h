/* The basis of a grant: the role, groups and eligibility that allowed its request. A grant that has lost its basis
 * is revoked (store/lifecycle/movers.h). See docs/design/identity.md#movers. */
#ifndef LAPSE_STORE_POLICY_BASIS_H
#define LAPSE_STORE_POLICY_BASIS_H

#include "store/state/apply.h"

/* The parts of a basis, in the order in which they are checked. */
enum basis_part { BASIS_ROLE, BASIS_RULE, BASIS_POLICY };

/* The reason why a grant has lost its basis. */
struct basis_loss {
    enum basis_part part;
    struct slice person; /* The affected person (for a policy change, the requester). Points into the grant. */
    char cause[LIMIT_HOLD_NAME + 1]; /* Equal for all people affected by one change; the name of their hold. */
    char reason[LIMIT_REASON];
};
/* The numbers of rules and eligibilities evaluated so far, which limit the work in one command. The counts are equal on
 * all nodes. */
struct basis_cost {
    uint32_t rules, eligibilities;
};

/* Sets `terms->basis` for the command's request. `rule` and `request` are NULL if the cluster has no policies. Returns
 * PERMISSION_DENIED if the request needs a group that the caller has left since logging in. */
lapse_result basis_fill(struct apply *apply, const struct policy_rule *rule, const struct policy_request *request,
                        struct grant *terms) LAPSE_MUST_USE;
/* Returns true, and fills `loss`, if nothing allows this live grant any longer. Checks only the parts from `from`
 * on, and adds the work to `cost`. */
bool basis_is_lost(const struct store *store, const struct grant *grant, int64_t now_ms, enum basis_part from,
                   struct basis_loss *loss, struct basis_cost *cost);
/* Returns FAILED_PRECONDITION if the request has lost the role, group or eligibility that allowed it. Such a request
 * cannot be approved while its cancellation awaits an operator's confirmation. */
lapse_result basis_permit(struct apply *apply, const struct grant *grant) LAPSE_MUST_USE;

#endif
