/* Keeps an AI agent from regaining, without an approver, access that another principal has denied or revoked. See
 * docs/design/ai-agents.md#denials-and-revocations-persist. */
#ifndef LAPSE_STORE_TASKS_EARLIER_DENIALS_H
#define LAPSE_STORE_TASKS_EARLIER_DENIALS_H

#include "store/tasks/task_requests.h"

/* Returns true if the request needs manual approval because of an earlier denial or revocation. Call it after
 * task_request_decide(). It examines at most LIMIT_POLICY_GRANT_SCAN grants. If there are more, it returns true for a
 * request for MCP tools or in a workload's task. */
bool earlier_denials_apply(const struct apply *apply, const struct grant *terms, const struct task_request *request);

#endif
