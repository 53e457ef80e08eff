/* Eligibility: a long-term permission to request access, with its own expiry. */
#ifndef LAPSE_STORE_POLICY_ELIGIBILITY_H
#define LAPSE_STORE_POLICY_ELIGIBILITY_H

#include "store/changes/objects.h"

/* Returns true if `member` matches the caller, by any of the caller's names or by a group that the caller may be in. */
bool eligibility_is_own(const struct apply *apply, struct slice member);
/* Removes an eligibility and emits its event. `ended` gives the cause. A non-empty `reason` replaces the stored
 * reason. */
void eligibility_end(struct apply *apply, const struct object *object, const char *ended, struct slice reason);
/* Validates an eligibility. */
lapse_result eligibility_validate_put(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores an eligibility. */
lapse_result eligibility_apply_put(struct apply *apply) LAPSE_MUST_USE;
/* Validates a certification. */
lapse_result eligibility_validate_certify(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Certifies an eligibility, and sets its expiry. */
lapse_result eligibility_apply_certify(struct apply *apply) LAPSE_MUST_USE;
/* Validates the name of an eligibility or a campaign. */
lapse_result eligibility_validate_name(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes an eligibility. */
lapse_result eligibility_apply_remove(struct apply *apply) LAPSE_MUST_USE;
/* Returns the name of an eligibility that allows the request, or an empty slice. Adds the number of examined
 * eligibilities to `*n_examined`, unless that is NULL. */
struct slice eligibility_find(const struct store *store, const struct principal *requester, const struct grant *terms,
                              int64_t now_ms, uint32_t *n_examined);
/* Records that a successful request has used the eligibility. */
void eligibility_used(struct apply *apply, struct slice name);
/* Removes all eligibilities of the principal, and returns their number. */
uint32_t eligibility_remove_all(struct apply *apply, struct slice principal);
/* Validates eligibilities in a snapshot, and removes them when they expire. */
extern const struct object_module eligibility_module;

#endif
