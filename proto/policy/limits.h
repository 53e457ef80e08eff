/* Limits that only proto/policy/ uses. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_PROTO_POLICY_LIMITS_H
#define LAPSE_PROTO_POLICY_LIMITS_H

/* Maximum duration, including extensions, of a grant for the role approver, operator or auditor if its rule has no
 * max_duration. */
#define LIMIT_ROLE_GRANT_MS_DEFAULT (2LL * 3600 * 1000)
/* Maximum duration, including extensions, of a grant for the role approver, operator or auditor, regardless of its
 * rule. */
#define LIMIT_ROLE_GRANT_MS_MAX (24LL * 3600 * 1000)
/* Maximum number of patterns in one list of a rule. */
#define LIMIT_RULE_PATTERNS 32u
/* Maximum length of the pattern for a justification or ticket. Matching takes time linear in the input. */
#define LIMIT_TEXT_PATTERN 128
/* Maximum number of characters of a justification or ticket pattern with its repetitions expanded. Each input character
 * may be compared with each of them. */
#define LIMIT_TEXT_STATES 256u
/* Longest time window of a policy's limits. Ended grants stay in memory for this long. */
#define LIMIT_POLICY_WINDOW_MS (3600LL * 1000)
/* Maximum number of claim tests in one rule of an issuer. */
#define LIMIT_CLAIM_TESTS 16u
/* Maximum number of workload rules of one issuer. Each workload token is compared with all of them. */
#define LIMIT_WORKLOAD_RULES 128u
/* Maximum length of a stored claim as "NAME=VALUE". An image name with its digest fits. */
#define LIMIT_KEPT_CLAIM 256
/* Maximum number of helpers of one task. */
#define LIMIT_TASK_HELPERS 256u
/* Maximum number of purposes that are distinguished for one resource. A resource with more matches any purpose. */
#define LIMIT_PURPOSES 8u

#endif
