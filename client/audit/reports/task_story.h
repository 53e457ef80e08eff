/* A task as one story: which agent, for whom, which tools and calls, what was refused or held, and how it ended.
 *
 * A task has the id of its first grant, so its story is a part of that grant's evidence (audit_evidence.h). Each other
 * grant of the task has evidence of its own, which is judged as any grant's. The document gets "task"; its "timeline"
 * and "sessions" become those of all grants, and what is missing for any of them is missing for the task. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_TASK_STORY_H
#define LAPSE_CLIENT_AUDIT_REPORTS_TASK_STORY_H

#include "client/audit/reports/audit_evidence.h"

struct task_story;

/* Adds the next record to the story of the task that this grant has begun. The task's first record makes the story. */
void task_story_add(struct evidence *first, const struct lapse_audit_record *record, const json_t *event);
/* Accepts NULL. */
void task_story_free(struct task_story *story);
/* Revision of the task's beginning. */
uint64_t task_story_first(const struct task_story *story);
/* Turns the document of the task's first grant into that of the task. */
void task_story_extend(const struct task_story *story, const struct evidence_proof *proof, json_t *document);

#endif
