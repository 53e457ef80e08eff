/* Finds when a cluster that release 0.5.0 has created left feature level 1. This release never writes that record, but
 * snapshots contain it permanently. */
#ifndef LAPSE_STORE_STATE_LEVEL_RAISED_H
#define LAPSE_STORE_STATE_LEVEL_RAISED_H

#include "store/state/internal.h"

/* The object of kind OBJECT_CLUSTER whose value is that revision, as a struct u48. */
#define CLUSTER_LEVEL_RAISED "level-raised"

/* Returns the revision at which the cluster left feature level 1, or 0 if it has not or was never at that level. */
static inline uint64_t store_level_raised_revision(const struct store *store)
{
    const struct object *object = object_find(&store->objects, OBJECT_CLUSTER, slice_str(CLUSTER_LEVEL_RAISED));
    struct u48 revision = u48_of(0);
    if (object != NULL)
        memcpy(&revision, object->value.data, sizeof revision);
    return u48_get(revision);
}

#endif
