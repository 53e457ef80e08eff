/* The decoded policies in evaluation order, derived from the policy objects. */
#ifndef LAPSE_STORE_LOOKUP_POLICY_INDEX_H
#define LAPSE_STORE_LOOKUP_POLICY_INDEX_H

#include "proto/policy/policy.h"
#include "store/state/internal.h"

/* The index, which is allocated when the first policy is added. */
struct policy_index {
    struct policy **policies; /* Sorted by priority, then by name. */
    uint32_t n, capacity;
    uint32_t n_rules;
    /* Storage for the space-separated lists of approvers, reviewers and login methods of the last policy decision. */
    struct buf joined;
};

/* Capacity of policy_index.joined. */
#define POLICY_JOINED_BYTES ((LIMIT_STEPS + 2) * LIMIT_STEP_PATTERNS)

/* Decodes and adds a policy that was put into the object table. */
void policy_index_add(struct store *store, const struct object *object);
/* Removes a policy before it is removed from the object table. */
void policy_index_remove(struct store *store, const struct object *object);
/* Returns the policy with this name, or NULL. */
const struct policy *policies_find(const struct store *store, struct slice name);
/* Returns the version of the policy, or 0 if it does not exist. */
uint64_t policies_version(const struct store *store, struct slice name);
/* Returns true if the policy was replaced after `revision`, or does not exist. */
bool policies_changed_since(const struct store *store, struct slice name, uint64_t revision);
/* Visits each resource that a rule names. */
void policies_each_resource(const struct store *store, store_name_cb visit, void *arg);
/* Returns true if a rule allows requests for this admin role. */
bool policies_offer_role(const struct store *store, uint32_t role);
/* Returns the result of policy_purposes_differ() for all policies. */
bool policies_purposes_differ(const struct store *store, struct slice a, struct slice b);
/* Visits each pattern of people or workloads that a rule names. */
void policies_each_person(const struct store *store, store_name_cb visit, void *arg);
/* Frees the index. */
void policies_free(struct store *store);
/* Returns true if an earlier version of its policy allowed the grant in `slot` and the current version would not. */
bool policies_disallow(const struct store *store, uint32_t slot);
/* Returns the grant's policy if it has a newer version that sets `revoke_disallowed`, or NULL. */
const struct policy *policies_replaced(const struct store *store, const struct grant *grant);

#endif
