/* Tasks: sets of grants that share one budget and are terminated together. See docs/design/ai-agents.md#tasks.
 *
 *   a request under a rule with a budget --> ACTIVE --+-- its deadline passes -----> EXPIRED   --+
 *                                                     +-- it or its root is revoked -> REVOKED --+--> pause
 *                                                     '-- it is completed ---------> COMPLETED --'
 *
 * The task's members are its AI agent and the "helpers", which are the other subjects of its grants. Members "carry"
 * the task: their requests join it while it is active, and cannot start another task during the pause that follows its
 * end. A member does not carry the task if only other principals have requested grants for it, because such requests do
 * not need the member's consent.
 *
 * This module stores tasks and marks revoked tasks as stopped. store/grants/task_end.h then revokes their grants. */
#ifndef LAPSE_STORE_TASKS_TASKS_H
#define LAPSE_STORE_TASKS_TASKS_H

#include "store/changes/objects.h"

/* A summary of stopped tasks. A task is stopped if it is revoked, but its final event has not been emitted and its
 * grants may still be live. */
struct stopped_tasks {
    uint32_t n;
    uint32_t grants;    /* Number of their live grants. */
    bool exceed_filter; /* The scope of at least one stopped task is not covered by filter.resource. */
};

/* Truncates `text` to at most LIMIT_TASK_TEXT bytes, at a character boundary. */
static inline struct slice task_text(struct slice text)
{
    text.len = text.len < LIMIT_TASK_TEXT ? text.len : LIMIT_TASK_TEXT;
    while (text.len > 0 && !slice_is_text(text, true))
        text.len--;
    return text;
}

/* Returns the state's name for error messages. */
const char *tasks_state_name(enum task_state state);
/* Decodes a stored task. */
struct task tasks_read(const struct object *object);
/* Finds a task by ID. Returns false if the store does not have it. The slices are valid until the task changes. */
bool tasks_find(const struct store *store, struct grant_id id, struct task *task);
/* Returns the state that commands must assume at `now_ms`, even if ADVANCE has not recorded it yet. */
enum task_state tasks_state_at(const struct store *store, const struct task *task, int64_t now_ms);
/* Finds an active task by ID. Returns FAILED_PRECONDITION if there is none. */
lapse_result tasks_find_active(struct apply *apply, struct grant_id id, struct task *task) LAPSE_MUST_USE;
/* Returns the end of the pause after a task, during which the task's members cannot freely start another task. */
int64_t tasks_paused_until(const struct task *task);
/* Stores the task, and emits an event of the given type unless `apply` is NULL. Does not use store->scratch. */
void tasks_put(struct store *store, struct apply *apply, enum store_event_type type, const struct task *task);
/* Stores a changed task without an event. This invalidates the slices of earlier copies of the task. */
void tasks_update(struct store *store, const struct task *task);
/* Returns true if the principal is the task's AI agent or the subject of another of its grants. */
bool tasks_have_member(const struct store *store, struct grant_id id, struct slice principal);
/* Returns true if the principal is a member of the task or has started it. */
bool tasks_involve(const struct store *store, const struct task *task, struct slice principal);
/* Iterates over the tasks that apply to the principal's own requests, including ended tasks whose pause is not over,
 * oldest first. Start with `*at` set to 0. Returns false after the last task. */
bool tasks_next_carried(const struct store *store, struct slice principal, uint32_t *at, struct task *task);
/* Returns RESOURCE_EXHAUSTED if `member` cannot join the task or, with `begins`, if the requester cannot start it. */
lapse_result tasks_check_capacity(struct apply *apply, const struct task *task, struct slice member,
                                  bool begins) LAPSE_MUST_USE;
/* Adds a member, or changes whether the member's own requests join the task (`carries`). */
void tasks_put_member(struct store *store, struct grant_id id, struct slice member, bool carries);
/* Stores a new task and emits its first event. */
void tasks_begin(struct apply *apply, const struct task *task);
/* Returns true if the refusal is not a duplicate and the task has capacity to record it. */
bool tasks_would_record(const struct task *task, const struct task_refusal *refusal);
/* Records the refusal in the task and emits an event. */
void tasks_record(struct apply *apply, struct task *task, const struct task_refusal *refusal);
/* Records in the grant's task that the grant in `slot` is about to be denied or revoked. A revocation by the task's AI
 * agent, or by the member that requested the grant, is not recorded. */
void tasks_note_denial(struct apply *apply, uint32_t slot);
/* Finds the task that a revocation or completion refers to, by the task's ID or by the grant that started it, or an
 * extension of that grant. Returns false if there is none. */
bool tasks_named(const struct apply *apply, struct task *task);
/* Called after the grant in `slot` has reached a final state. Marks the grant's task as revoked if the grant started
 * the task and was revoked. Emits no event and does not use store->scratch. */
void tasks_grant_ended(struct apply *apply, uint32_t slot);
/* Marks all active tasks as revoked, after a restore. Emits no event. */
void tasks_stop_all(struct apply *apply, struct slice by, struct slice reason);
/* Marks a task as revoked if the grant that started it counts as revoked because of an ancestor, but has no final event
 * yet. Emits no event. */
void tasks_stop_orphans(struct apply *apply, struct slice by, struct slice reason);
/* Returns true if one of the names is responsible for an active task, or for a task whose end is still pending. */
bool tasks_have_responsible(const struct store *store, const struct person_names *person);
/* Widens `*scope` to cover the grant in `slot` and the tasks that its end would stop. These are the tasks that
 * descendants of the grant started and, if `is_revoked`, the task that the grant itself started. Without such tasks,
 * `*scope` is unchanged. On entry, `*scope` must be empty, "*" or the grant's resource. */
void tasks_widen_scope(const struct apply *apply, uint32_t slot, bool is_revoked, struct slice *scope);
/* Marks the tasks that a new bulk revocation covers as revoked. A bulk revocation covers a task if it revokes the grant
 * that started the task, or if its filter names only a person to whom the task belongs. Emits no event. */
struct stopped_tasks tasks_stop_covered(struct apply *apply, const struct bulk_revocation_entry *entry);
/* Performs one cleanup step for a task whose pause is over: removes one member or, after the retention period, the
 * task. */
void tasks_clean_up(struct apply *apply, const struct object *object);
/* Validates a task from a snapshot. Returns NULL, or a description of the defect. */
const char *tasks_check_object(const struct store *store, const struct object *object);
/* Validates the members of tasks in a snapshot. */
extern const struct object_module task_member_module;

#endif
