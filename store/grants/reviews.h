/* Break-glass reviews. Each break-glass grant has an open review until another person closes it. */
#ifndef LAPSE_STORE_GRANTS_REVIEWS_H
#define LAPSE_STORE_GRANTS_REVIEWS_H

#include "store/changes/objects.h"

/* Returns true if another review can be opened. */
bool reviews_have_capacity(const struct store *store);
/* Returns the number of open reviews of the principal's requests. */
uint32_t reviews_of_requester(const struct store *store, struct slice principal);
/* Opens the review of the break-glass grant in `slot`, which has just become active. */
void reviews_open(struct apply *apply, uint32_t slot);
/* Validates reviews in a snapshot, and marks them as overdue at their deadline. */
extern const struct object_module review_module;
/* Validates the command that closes a review. */
lapse_result reviews_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Closes a review. */
lapse_result reviews_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
