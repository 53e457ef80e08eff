/* Limits that only store/governance/ uses. docs/limits.md lists all limits. */
#ifndef LAPSE_STORE_LOOKUP_LIMITS_H
#define LAPSE_STORE_LOOKUP_LIMITS_H

#include "store/limits.h"

/* Maximum number of live grants and open requests for the roles approver, operator and auditor. */
#define LIMIT_ROLE_GRANTS 4096u
/* One subject's share of LIMIT_ROLE_GRANTS, so that it cannot exhaust the capacity. */
#define LIMIT_ROLE_GRANTS_PER_SUBJECT 8u
/* Maximum lifetime of a standing binding of the role approver, operator or auditor. It equals that of an
 * eligibility. */
#define LIMIT_ROLE_TERM_MS_MAX (366LL * 24 * 3600 * 1000)
/* A role binding with a shorter lifetime is temporary: the cluster does not rely on it to keep an operator. */
#define LIMIT_ROLE_TERM_BRIEF_MS (30LL * 24 * 3600 * 1000)
/* How long before a role binding expires the warning is emitted. It is longer than most holidays. */
#define LIMIT_ROLE_TERM_WARN_MS (21LL * 24 * 3600 * 1000)
/* The last operator's binding is extended past its expiry by this much at a time, each time with an event. */
#define LIMIT_ROLE_TERM_KEPT_MS (24LL * 3600 * 1000)
/* Rules of all policies. A request looks at each: 0.1 ms; 7 ms when each looks at the longest justification and refuses
 * it, and 74 ms with the worst possible pattern. */
#define LIMIT_POLICY_RULES 4096u
/* The part of LIMIT_LOCKS that is reserved for offboarding, so that other locks cannot block it. */
#define LIMIT_LOCKS_KEPT 512u
/* Maximum duration of a lock that has an expiry. */
#define LIMIT_LOCK_MS_MAX (366LL * 24 * 3600 * 1000)
/* Maximum number of active logins. */
#define LIMIT_LOGINS_LIVING 32768u
/* Maximum number of active logins of one person. */
#define LIMIT_LOGINS_PER_PERSON 32u
/* Maximum number of active logins of one workload. Each of its jobs may have a login. */
#define LIMIT_LOGINS_PER_WORKLOAD 4096u
/* Factor by which the login limit of a person or workload is multiplied when terminated logins are included. */
#define LIMIT_LOGINS_ENDED 4u
/* Within this time the holder of a certificate has to log in to add the account. */
#define LIMIT_ACCOUNT_EXPECTED_MS (15LL * 60 * 1000)
/* Maximum number of groups of one SCIM client. Deleting a user searches each group. */
#define LIMIT_SCIM_GROUPS 4096u
/* Maximum number of users or groups of one SCIM client that have the same externalId. */
#define LIMIT_SCIM_NAMESAKES 16u
/* Maximum lifetime of an eligibility. */
#define LIMIT_ELIGIBILITY_MS_MAX (366LL * 24 * 3600 * 1000)
/* Eligibilities of one principal. A request looks at all of them, and an offboarding ends them in one command. */
#define LIMIT_ELIGIBILITIES_PER_MEMBER 256u
/* Default time after which a break-glass review is overdue. */
#define LIMIT_REVIEW_MS_DEFAULT (24LL * 3600 * 1000)
/* One prober's share of LIMIT_DOORS, so that it cannot exhaust the capacity. */
#define LIMIT_DOORS_PER_PROBER 128u
/* How long a probe target is kept after its last report. */
#define LIMIT_DOOR_KEPT_MS (24LL * 3600 * 1000)
/* One principal's share of LIMIT_STANDING_FINDINGS, so that it cannot exhaust the capacity. */
#define LIMIT_STANDING_FINDINGS_PER_PRINCIPAL 32768u
/* Cost of one standing access report. Log writes about a database are rate-limited by a budget of time. */
#define LIMIT_STANDING_REPORT_COST_MS 60000
/* Additional cost of each finding in a standing access report. */
#define LIMIT_STANDING_FINDING_COST_MS 10000
/* Maximum accumulated cost of one database's reports. It is enough to replace a full list of findings at once. */
#define LIMIT_STANDING_DEBT_MS (14LL * 3600 * 1000)
/* Additional budget for reports without findings, so that an enforcement point can always report why it is behind. */
#define LIMIT_STANDING_DEBT_RESERVE_MS (3600LL * 1000)
/* Default of the lifecycle setting that limits how many movers lose access without confirmation. */
#define LIMIT_MOVERS_DEFAULT 5u
/* Default of the lifecycle setting for how many people one SCIM client may disable within an hour without
 * confirmation. */
#define LIMIT_LEAVERS_DEFAULT 10u
/* Maximum of the lifecycle setting for how many people one SCIM client may disable within an hour without
 * confirmation. */
#define LIMIT_LEAVERS_MAX LIMIT_ACCOUNTS
/* Default of the lifecycle setting for how long a disabled person keeps roles and eligibility. */
#define LIMIT_LEAVERS_KEPT_MS_DEFAULT (30LL * 24 * 3600 * 1000)
/* Maximum of the lifecycle setting for how long a disabled person keeps roles and eligibility. */
#define LIMIT_LEAVERS_KEPT_MS_MAX (366LL * 24 * 3600 * 1000)
/* How long a mover counts against the limit of movers. */
#define LIMIT_MOVERS_WINDOW_MS (3600LL * 1000)
/* People whom one hold of movers lists. More are held, too, and a confirmation ends their access. */
#define LIMIT_MOVERS_LISTED 8192u
/* Maximum number of movers' grants that one slice revokes, each with a barrier. Opening a barrier examines all
 * enforcement points. */
#define LIMIT_MOVERS_BARRIERS 100u
/* Once half of LIMIT_TASKS is used, only a requester with fewer tasks than this may start another, so that one
 * requester cannot exhaust the capacity. */
#define LIMIT_TASKS_FEW 8u
/* Maximum number of tasks that one name carries. Each of its requests examines all of them. */
#define LIMIT_TASKS_CARRIED 256u
/* Maximum number of one task's refusals that are written to the log. */
#define LIMIT_TASK_REFUSALS_RECORDED 100u
/* Default pause that follows the end of a task. */
#define LIMIT_TASK_PAUSE_MS_DEFAULT (3600 * 1000LL)
/* How long an ended task stays readable, unless its pause is longer. */
#define LIMIT_TASK_KEPT_MS (3600 * 1000LL)

#endif
