/* Reads cluster time. The source file also implements the functions of store.h that read the epoch and the cluster's
 * settings. */
#ifndef LAPSE_STORE_LOOKUP_CLUSTER_LOOKUP_H
#define LAPSE_STORE_LOOKUP_CLUSTER_LOOKUP_H

#include "store/state/apply.h"

/* Returns the cluster time that is `duration_ms` of real time after `from_ms`. */
int64_t cluster_time_after(const struct store *store, int64_t from_ms, int64_t duration_ms);
/* Converts a time in a command to cluster time, like time_of_caller(). A duration is measured in real time. */
int64_t cluster_time_of_caller(const struct apply *apply, int64_t caller_ms);
/* Updates the store's decoded copy of the state of cluster time, after the object CLUSTER_TIME was written. */
void cluster_time_on_put(struct store *store, struct slice value);

#endif
