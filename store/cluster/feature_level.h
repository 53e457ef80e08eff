/* The feature level, which determines the commands that the log may contain (proto/command/levels.h). */
#ifndef LAPSE_STORE_CLUSTER_FEATURE_LEVEL_H
#define LAPSE_STORE_CLUSTER_FEATURE_LEVEL_H

#include "store/state/apply.h"

/* Sets the level and updates the digest, without an event. */
void level_set(struct store *store, uint32_t level);
/* Validates the command that raises the level. */
lapse_result level_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Raises the level. */
lapse_result level_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
