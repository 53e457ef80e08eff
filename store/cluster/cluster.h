/* The objects that describe the cluster itself, and the commands that relax the lease timing for distant nodes and set
 * the preferred leader. */
#ifndef LAPSE_STORE_CLUSTER_CLUSTER_H
#define LAPSE_STORE_CLUSTER_CLUSTER_H

#include "store/changes/objects.h"

/* Validates the cluster's own objects in a snapshot. */
extern const struct object_module cluster_module;
/* Permanently enables the relaxed lease timing for nodes with long round-trip times. The command is idempotent. */
lapse_result distant_nodes_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates a leader preference. */
lapse_result preference_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores the leader preference. */
lapse_result preference_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
