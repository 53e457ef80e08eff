/* Tasks: grants that have one budget and end together (docs/decisions/0067-tasks.md). Internal to store/.
 *
 *   a request under a rule with a budget --> ACTIVE --+-- its time is over --------------------> EXPIRED   --+
 *                                                     +-- REVOKE of its id, or its root revoked -> REVOKED   --+--> pause
 *                                                     '-- COMPLETE of its id -------------------> COMPLETED --'
 *
 * The agent and the helpers carry the task by their names until the pause is over: their requests go into it while it
 * is active, and begin no other one by themselves afterwards. A member for whom others have only asked doesn't carry it:
 * asking needs nobody's consent.
 *
 *   tasks.c           the object, its members, its refusals, its end
 *   task_requests.c   which task a request belongs to, and what it may have there */
#ifndef LAPSE_STORE_TASKS_TASKS_H
#define LAPSE_STORE_TASKS_TASKS_H

#include "proto/policy/task.h"
#include "store/changes/governance.h"

/* tasks.c */
extern const struct object_module task_module, task_member_module;

/* False: there is none, or it has been forgotten. The slices are valid until the task is changed. */
bool tasks_find(const struct store *store, struct grant_id id, struct task *task);
/* The state in which commands must see it at `now_ms`, although its ADVANCE may still be to come. */
enum task_state tasks_state_at(const struct store *store, const struct task *task, int64_t now_ms);
/* Finds a task that is active. FAILED_PRECONDITION otherwise. */
lapse_result tasks_find_active(struct apply *apply, struct grant_id id, struct task *task) LAPSE_MUST_USE;
/* Until when its members carry a task that is not active. */
int64_t tasks_paused_until(const struct task *task);
/* Whether the principal is its agent or a helper. */
bool tasks_have_member(const struct store *store, struct grant_id id, struct slice principal);
/* Whether the principal is that, or has begun the task. */
bool tasks_involve(const struct store *store, const struct task *task, struct slice principal);
/* The next of the tasks that a principal carries, the oldest first; false past the last one. `*at` begins as 0. */
bool tasks_next_carried(const struct store *store, struct slice principal, uint32_t *at, struct task *task);
/* RESOURCE_EXHAUSTED when this principal can't become a member of the task, or its requester can't begin it. */
lapse_result tasks_check_room(struct apply *apply, const struct task *task, struct slice member,
                              bool begins) LAPSE_MUST_USE;
/* Puts a new task with its event, and a changed one without. Afterwards the slices of a task that was found are void. */
void tasks_begin(struct apply *apply, const struct task *task);
void tasks_update(struct store *store, const struct task *task);
/* Adds a member, or changes whether it carries the task. */
void tasks_put_member(struct store *store, struct grant_id id, struct slice member, bool carries);
/* Whether the task would record this refusal: it isn't a repetition, and there is room. */
bool tasks_would_record(const struct task *task, const struct task_refusal *refusal);
void tasks_record(struct apply *apply, struct task *task, const struct task_refusal *refusal);

/* The task that a REVOKE or COMPLETE is about, since it names the task's id or a root. False: it is about none. */
bool tasks_named(const struct apply *apply, struct task *task);
/* Carries that command out: all grants end, under one barrier, whose id is the outcome's revision. */
lapse_result tasks_apply_end(struct apply *apply, struct task *task) LAPSE_MUST_USE;
/* Before a DENY or REVOKE ends the grant in `slot`: its task records that, unless it is the task's own doing. */
void tasks_note_denial(struct apply *apply, uint32_t slot);
/* The grant in `slot` has just ended. If it is a root and was revoked, its task ends with the next ADVANCE. Tells no
 * event, and leaves store->scratch alone. */
void tasks_grant_ended(struct apply *apply, uint32_t slot);
/* Likewise for all tasks: after a restore. */
void tasks_stop_all(struct apply *apply, struct slice by, struct slice reason);
/* Returns true if one of the names is responsible for an active task, or for a task whose end is still pending. */
bool tasks_have_responsible(const struct store *store, const struct person_names *person);

/* The tasks that are stopped: revoked, but their end has not been emitted and their grants may be live. */
struct stopped_tasks {
    uint32_t n;
    uint32_t grants;    /* Number of their live grants. */
    bool exceed_filter; /* The scope of one of them is not covered by filter.resource. */
};

/* Stops the tasks that a new bulk revocation covers. It covers a task if it revokes
 * the root grant, or if the filter consists of the task's person. Emits no event. */
struct stopped_tasks tasks_stop_covered(struct apply *apply, const struct bulk_revocation_entry *entry);
/* Emits the end of stopped tasks and revokes their grants, until about `count` events have been emitted. Returns true if
 * no stopped task is left. No barrier may be announced. */
bool tasks_end_stopped(struct apply *apply, uint32_t count);
/* Stops the tasks whose roots count as revoked, but have not been reached by a cascade yet. Emits no event. */
void tasks_stop_orphans(struct apply *apply, struct slice by, struct slice reason);
/* Widens `*scope` to cover the grant in `slot` and the tasks that its end would stop. These are the tasks whose roots are
 * derived from the grant and, if `is_revoked`, the task whose root it is. Without such tasks, `*scope` is unchanged. It
 * must be empty, "*" or the grant's resource. */
void tasks_widen_scope(const struct apply *apply, uint32_t slot, bool is_revoked, struct slice *scope);

/* task_requests.c */

/* What a request has to do with tasks. */
struct task_request {
    enum {
        TASK_NONE,
        TASK_WITHIN,  /* `task` is its task */
        TASK_PERHAPS, /* a person carries `task`: it is the request's if the rule is for tasks */
        TASK_PAUSED,  /* the requester still carries `task`, which has ended */
        TASK_BEGINS   /* `task` is the new one */
    } relation;
    struct task task;
    bool new_helper;
    char held_reason[LIMIT_TASK_HELD_REASON + 1];
};

/* Before the policies are asked: finds the task, and sets terms->task_id if it is sure. Refuses a request in a task that
 * has ended, or isn't the caller's. */
lapse_result task_request_find(struct apply *apply, struct grant *terms, struct task_request *request) LAPSE_MUST_USE;
/* The request has just been refused for what it asks for, as apply_error() says: its task records that. */
void task_request_refused(struct apply *apply, const struct grant *terms, struct task_request *request);
/* After the policies have allowed it: begins a task or checks the budget, and holds the request where a human has to
 * look. `terms` then borrows from `request`. */
lapse_result task_request_decide(struct apply *apply, struct grant *terms, struct task_request *request) LAPSE_MUST_USE;
/* The grant is made, and about to be told: writes what it spends. The slices of the request's task are void afterwards. */
void task_request_carry_out(struct apply *apply, const struct grant *terms, struct task_request *request);

/* Cuts the deadline of a grant that is decided now to that of its task. FAILED_PRECONDITION: the task has ended, or
 * no time would be left. */
lapse_result tasks_cut_deadline(struct apply *apply, const struct grant *terms, int64_t start_ms,
                                int64_t *deadline_ms) LAPSE_MUST_USE;
/* The grant in `slot` is decided now: its subject carries the task, whose time runs from the first one on. */
void tasks_start(struct apply *apply, uint32_t slot);
/* PERMISSION_DENIED for somebody whom the grant's task involves. */
lapse_result tasks_permit_approval(struct apply *apply, const struct grant *grant) LAPSE_MUST_USE;
/* Whether the grant's task has a budget of uses, and none left. */
bool tasks_used_up(const struct store *store, const struct grant *terms);
/* FAILED_PRECONDITION when the grant's task has fewer uses left. Otherwise spends them, if the command acts: so it is
 * the last check of a USE. */
lapse_result tasks_spend(struct apply *apply, const struct grant *terms, uint32_t count) LAPSE_MUST_USE;

/* The first LIMIT_TASK_TEXT bytes, cut between two characters. */
static inline struct slice task_text(struct slice text)
{
    text.len = text.len < LIMIT_TASK_TEXT ? text.len : LIMIT_TASK_TEXT;
    while (text.len > 0 && !slice_is_text(text, true))
        text.len--;
    return text;
}

#endif
