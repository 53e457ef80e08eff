/* Limits of store/policy/. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_STORE_POLICY_LIMITS_H
#define LAPSE_STORE_POLICY_LIMITS_H

#include "store/limits.h"

/* Maximum lifetime of a standing binding of the role approver, operator or auditor. It equals that of an
 * eligibility. */
#define LIMIT_ROLE_EXPIRY_MS_MAX (366LL * 24 * 3600 * 1000)
/* A role binding with a shorter lifetime is temporary: the cluster does not rely on it to keep an operator. */
#define LIMIT_ROLE_EXPIRY_BRIEF_MS (30LL * 24 * 3600 * 1000)
/* How long before a role binding expires the warning is emitted. It is longer than most holidays. */
#define LIMIT_ROLE_EXPIRY_WARN_MS (21LL * 24 * 3600 * 1000)
/* The last operator's binding is extended past its expiry by this much at a time, each time with an event. */
#define LIMIT_ROLE_EXPIRY_KEPT_MS (24LL * 3600 * 1000)
/* Maximum number of rules in all policies. A request examines each rule. That takes 0.1 ms, 7 ms if each rule checks
 * and rejects the longest justification, and 74 ms with the worst possible pattern. */
#define LIMIT_POLICY_RULES 4096u
/* Maximum lifetime of an eligibility. */
#define LIMIT_ELIGIBILITY_MS_MAX (366LL * 24 * 3600 * 1000)
/* Maximum number of eligibilities of one principal. A request examines all of them, and an offboarding removes them in
 * one command. */
#define LIMIT_ELIGIBILITIES_PER_MEMBER 256u

#endif
