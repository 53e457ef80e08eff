/* Limits of store/policy/. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_STORE_POLICY_LIMITS_H
#define LAPSE_STORE_POLICY_LIMITS_H

#include "store/limits.h"

/* Maximum lifetime of a direct assignment of the role approver, operator or auditor. It equals the maximum lifetime of
 * an eligibility. */
#define LIMIT_ROLE_EXPIRY_MS_MAX (366LL * 24 * 3600 * 1000)
/* Minimum lifetime with which an assignment of the role operator counts for the rule that the cluster must always have
 * an operator. */
#define LIMIT_ROLE_EXPIRY_BRIEF_MS (30LL * 24 * 3600 * 1000)
/* How long before a role assignment expires the cluster emits a warning. This period is longer than most holidays. */
#define LIMIT_ROLE_EXPIRY_WARN_MS (21LL * 24 * 3600 * 1000)
/* Time by which the cluster extends the last operator's role whenever it expires, to prevent a lockout. Each extension
 * emits an event. */
#define LIMIT_ROLE_EXPIRY_RETENTION_MS (24LL * 3600 * 1000)
/* Maximum number of rules in all policies. Every request is compared with all rules, which normally takes 0.1 ms at
 * this limit. It takes 7 ms if each rule checks and rejects the longest justification, and 74 ms with the worst
 * possible pattern. */
#define LIMIT_POLICY_RULES 4096u
/* Maximum lifetime of an eligibility. */
#define LIMIT_ELIGIBILITY_MS_MAX (366LL * 24 * 3600 * 1000)
/* Maximum number of eligibilities of one principal. A request examines all of them, and an offboarding removes them in
 * one command. */
#define LIMIT_ELIGIBILITIES_PER_MEMBER 256u

#endif
