/* The commands that mark cluster time as unverified and that correct it. */
#ifndef LAPSE_STORE_CLUSTER_CLUSTER_TIME_H
#define LAPSE_STORE_CLUSTER_CLUSTER_TIME_H

#include "store/state/apply.h"

/* The latest time at which all new grants still expire within LIMIT_TIME_MS_MAX. Later deadlines could not be
 * decoded. */
#define CLUSTER_TIME_MS_MAX (LIMIT_TIME_MS_MAX - LIMIT_NOT_BEFORE_AHEAD_MS_MAX - LIMIT_DURATION_MS_MAX)

/* Validates the clock object in a snapshot. Returns NULL, or a description of the defect. */
const char *cluster_time_check(const struct store *store, struct slice value);
/* Validates a command that corrects cluster time. */
lapse_result cluster_time_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Corrects cluster time. */
lapse_result cluster_time_apply_set(struct apply *apply) LAPSE_MUST_USE;
/* Marks cluster time as unverified. */
lapse_result cluster_time_apply_unverified(struct apply *apply) LAPSE_MUST_USE;
/* Applies RECORD_CLOCK_OFFSET, which emits no event. */
lapse_result cluster_time_apply_offset(struct apply *apply) LAPSE_MUST_USE;

#endif
