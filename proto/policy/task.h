/* A task is a set of grants that share a budget and terminate together (docs/design/ai-agents.md#tasks). The codec for
 * these structs is generated (proto/model.ini). */
#ifndef LAPSE_PROTO_POLICY_TASK_H
#define LAPSE_PROTO_POLICY_TASK_H

#include "proto/grant/grant.h"

/* lapse.v1.TaskBudget, TaskState, TaskRefusal and Task document the members. Slices are borrowed. */
struct task_budget {
    int64_t time_ms; /* The task's maximum duration; 0 if there is no budget. */
    uint32_t uses, helpers, requests;
    int64_t pause_ms;
};

enum task_state { TASK_ACTIVE = 1, TASK_EXPIRED = 2, TASK_REVOKED = 3, TASK_COMPLETED = 4 };

struct task_refusal {
    struct slice subject, resource, by, reason;
    int64_t time_ms;
    struct grant_id grant;
};

struct task {
    struct grant_id id;
    enum task_state state;
    struct slice agent, requester, responsible, description, policy, rule;
    struct task_budget budget;
    uint32_t uses, helpers, requests;
    int64_t started_ms, approved_ms, deadline_ms;
    struct slice scope, manual_approval_reason;
    struct task_refusal refusals[LIMIT_TASK_REFUSALS];
    uint32_t n_refusals, refused;
    int64_t ended_ms;
    struct slice ended_by, reason;
    uint64_t barrier_id;
};

#endif
