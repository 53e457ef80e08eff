/* Stores with a policy, for testing its effects. The rules restrict only what the test sets. */
#ifndef LAPSE_TESTS_UNIT_STORE_GOVERNED_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_GOVERNED_FIXTURE_H

#include "proto/policy/policy.h"
#include "tests/unit/store/store_fixture.h"

/* Returns a rule for the requesters "user:*", any subject, and the single resource pattern `resources`. */
struct policy_rule governed_rule(const char *name, const char *resources);
/* Adds an approval step. `approvers` is a space-separated list of patterns, or "" for any approver. */
void governed_step(struct policy_rule *rule, uint32_t count, const char *approvers);
/* Sets the principals that may close the rule's reviews. */
void governed_reviewers(struct policy_rule *rule, const char *reviewers);

/* Returns APPLY_POLICY by user:ops for a policy "test" with these rules. Its bytes are valid until the next call. */
struct command governed_policy(struct policy_rule *rules, uint32_t n);
/* Returns fixture_store() with the policy of governed_policy() applied. All "user:NAME" principals (a1, a2, a3, b1, b2,
 * dev1 and any other) have the approver role. */
struct store *governed_store(struct policy_rule *rules, uint32_t n);

#endif
