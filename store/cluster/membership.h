/* Records the changes of the cluster's membership in the audit log.
 *
 * The membership is a Raft configuration, which the store never receives. The leader therefore appends the list of
 * members as a command around each change (raft/replica/replica_members.c). The store keeps the last list, and emits
 * the differences. A repeated list emits nothing, so each change has exactly one event. */
#ifndef LAPSE_STORE_CLUSTER_MEMBERSHIP_H
#define LAPSE_STORE_CLUSTER_MEMBERSHIP_H

#include "store/changes/objects.h"

/* Validates RECORD_MEMBERS. Returns INVALID_ARGUMENT for an invalid list or actor. */
lapse_result recorded_members_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores the list, and emits MEMBERSHIP_CHANGED for each difference from the previous list of this epoch. */
lapse_result recorded_members_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates the object CLUSTER_MEMBERS of a snapshot. Returns NULL, or a description of the fault. */
const char *recorded_members_check(const struct store *store, struct slice value);

#endif
