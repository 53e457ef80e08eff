/* The timeline of a task: its AI agent and responsible user, its tools and tool calls, the requests that were refused
 * or sent to manual approval, and its outcome.
 *
 * A task has the ID of its first grant, so its timeline is part of that grant's evidence (audit_evidence.h). Every
 * other grant of the task has its own evidence, which is checked like that of any grant. The document gains the member
 * "task", and its "timeline" and "sessions" cover all grants. Evidence that is missing for any grant is missing for the
 * task. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_TASK_TIMELINE_H
#define LAPSE_CLIENT_AUDIT_REPORTS_TASK_TIMELINE_H

#include "client/audit/reports/audit_evidence.h"

struct task_timeline;

/* Adds the next record to the task that the grant `first` has started. The task's first record creates
 * `first->task`. */
void task_timeline_add(struct grant_evidence *first, const struct lapse_audit_record *record, const json_t *event);
/* Accepts NULL. */
void task_timeline_free(struct task_timeline *timeline);
/* Returns the revision at which the task started. */
uint64_t task_timeline_first(const struct task_timeline *timeline);
/* Applies evidence_lacks_session_end to the task's grants other than its first. */
bool task_timeline_lacks_session_end(const struct task_timeline *timeline);
/* These functions call evidence_awaits_node and evidence_find_gaps for each grant other than the first. */
bool task_timeline_awaits_node(const struct task_timeline *timeline, int64_t since_ms);
void task_timeline_find_gaps(struct task_timeline *timeline, struct use_gaps *gaps);
/* Extends the document of the task's first grant into the document of the task. */
void task_timeline_extend(const struct task_timeline *timeline, const struct evidence_proof *proof, json_t *document);

#endif
