/* The settings that limit how much access the cluster revokes without an operator's confirmation. */
#ifndef LAPSE_STORE_LIFECYCLE_LIFECYCLE_SETTINGS_H
#define LAPSE_STORE_LIFECYCLE_LIFECYCLE_SETTINGS_H

#include "store/state/apply.h"

/* Validates the command that changes the settings. */
lapse_result lifecycle_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores the settings. */
lapse_result lifecycle_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates the settings in a snapshot. Returns NULL, or a description of the defect. */
const char *lifecycle_check(const struct store *store, struct slice value);

#endif
