/* Limits that only proto/policy/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_PROTO_POLICY_LIMITS_H
#define LAPSE_PROTO_POLICY_LIMITS_H

/* Maximum duration, including extensions, of a grant for the role approver, operator or auditor if its rule has no
 * max_duration. */
#define LIMIT_ROLE_GRANT_MS_DEFAULT (2LL * 3600 * 1000)
/* Maximum duration, including extensions, of a grant for the role approver, operator or auditor, regardless of its
 * rule. */
#define LIMIT_ROLE_GRANT_MS_MAX (24LL * 3600 * 1000)
/* Maximum number of patterns in one list of a policy rule, such as its resources. */
#define LIMIT_RULE_PATTERNS 32u
/* Maximum length of the pattern that a policy rule requires a justification or ticket to match. Matching takes time
 * linear in the input. */
#define LIMIT_TEXT_PATTERN 128
/* Maximum number of characters in a justification or ticket pattern after its repetitions are expanded. Matching may
 * compare each input character with each pattern character. */
#define LIMIT_TEXT_STATES 256u
/* Longest time window over which a policy's limits count a subject's grants. It equals the time for which ended grants
 * stay in memory. */
#define LIMIT_POLICY_WINDOW_MS (3600LL * 1000)
/* Maximum number of conditions on token claims in one rule of an OpenID issuer. */
#define LIMIT_CLAIM_TESTS 16u
/* Maximum number of workload rules of one OpenID issuer. Each workload token is compared with all of these rules. */
#define LIMIT_WORKLOAD_RULES 128u
/* Maximum number of an issuer's authorization parameters. Fully escaped, they use less than half of a URL of 8 KiB. */
#define LIMIT_AUTHORIZATION_PARAMETERS 8u
/* Maximum length of one authorization parameter as NAME=VALUE. */
#define LIMIT_AUTHORIZATION_PARAMETER 128u
/* Maximum length of a stored claim as "NAME=VALUE". An image name with its digest fits. */
#define LIMIT_STORED_CLAIM 256
/* Maximum number of helpers of one task. A helper is a subject, other than the task's AI agent, that has a grant in the
 * task. */
#define LIMIT_TASK_HELPERS 256u
/* Maximum number of distinct `purpose` values of the policy rules for one resource. If a resource has more, it is
 * treated as having the same purpose as any resource that was denied in a task. */
#define LIMIT_PURPOSES 8u

#endif
