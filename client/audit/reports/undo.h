/* Finds what somebody has changed, and the commands that undo it: for an account that was taken over.
 *
 *   records --undo_add--> each object as others had left it, and as they left it --undo_steps--> JSON
 *
 * Covers objects that a record has completely: roles, locks, policies, eligibility, issuers, freed names, own
 * domains. Ignores objects that others have changed since. Pure. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_UNDO_H
#define LAPSE_CLIENT_AUDIT_REPORTS_UNDO_H

#include <jansson.h>
#include <stdint.h>

struct undo;

/* `actors`: an object with a member for each principal; borrowed. Undoes their changes at `from_ms` <= time <
 * `to_ms`. */
struct undo *undo_new(const json_t *actors, int64_t from_ms, int64_t to_ms);
/* Accepts NULL. */
void undo_free(struct undo *undo);
/* Adds the next event, in the order of revisions, from the first record on: otherwise the earlier state is unknown. */
void undo_add(struct undo *undo, const json_t *event);

/* Adds an active grant (lapse.v1.Grant), which is to be revoked if the actors requested or approved it. */
void undo_add_live(struct undo *undo, const json_t *grant);

/* Returns a new array, the newest change first: {"revision", "time_ms", "actor", "what", "command"}. `command`: one
 * line for a shell, with quoted text from records. */
json_t *undo_steps(const struct undo *undo);

#endif
