/* Starts a new epoch after a restore. The cluster then serves only operators until an operator opens it. */
#ifndef LAPSE_STORE_CLUSTER_EPOCHS_H
#define LAPSE_STORE_CLUSTER_EPOCHS_H

#include "store/state/apply.h"

/* Validates the epoch object in a snapshot. Returns NULL, or a description of the defect. */
const char *epoch_check(const struct store *store, struct slice value);
/* Returns FAILED_PRECONDITION if the cluster has not been opened after a restore, and does not accept this command from
 * the caller. */
lapse_result epochs_permit(struct apply *apply) LAPSE_MUST_USE;
/* Validates a command that starts an epoch or opens the cluster. */
lapse_result epochs_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Starts an epoch, in which the cluster is closed. */
lapse_result epochs_apply_begin(struct apply *apply) LAPSE_MUST_USE;
/* Opens a restored cluster. */
lapse_result epochs_apply_open(struct apply *apply) LAPSE_MUST_USE;

#endif
