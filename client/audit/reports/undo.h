/* Finds the changes that given principals have made, and the commands that undo them, for example after an account was
 * compromised.
 *
 *   records --undo_add--> each object before and after their changes --undo_steps--> JSON
 *
 * It covers the objects that a record contains completely: roles, locks, policies, eligibilities, issuers, accounts and
 * local domains. It ignores objects that other principals have changed since. It performs no I/O. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_UNDO_H
#define LAPSE_CLIENT_AUDIT_REPORTS_UNDO_H

#include <jansson.h>
#include <stdint.h>

struct undo;

/* Creates an analysis of the changes at `from_ms` <= time < `to_ms`. The keys of `actors` (borrowed) are the
 * principals. */
struct undo *undo_new(const json_t *actors, int64_t from_ms, int64_t to_ms);
/* Accepts NULL. */
void undo_free(struct undo *undo);
/* Adds the next event in revision order. Start at the first record, because the earlier state is otherwise unknown. */
void undo_add(struct undo *undo, const json_t *event);

/* Adds an active grant (lapse.v1.Grant). It gets a revocation step if one of the principals in `actors` requested or
 * approved it. */
void undo_add_live(struct undo *undo, const json_t *grant);

/* Returns a new array of {"revision", "time_ms", "actor", "what", "command"}, newest change first. "command" is one
 * shell line in which the strings from records are quoted. */
json_t *undo_steps(const struct undo *undo);

#endif
