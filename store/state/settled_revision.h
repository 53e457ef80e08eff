/* The settled revision, which decides whether an ended grant may be removed while an enforcement
 * point is registered.
 *
 * The exposure of a lost instance needs the grants whose end the instance has not confirmed (E3 in
 * docs/design/exposures.md). Their retention can pass during an outage, in which no lease expires. An ended grant is
 * therefore removed only if it ended up to the settled revision, which every instance has confirmed. */
#ifndef LAPSE_STORE_STATE_SETTLED_REVISION_H
#define LAPSE_STORE_STATE_SETTLED_REVISION_H

#include "store/state/internal.h"

/* The objects of kind OBJECT_CLUSTER whose value is a revision, as a struct u48. CLUSTER_SETTLED is the settled
 * revision. CLUSTER_TRIMMED is an upper bound for the ends of the grants that were removed before they were settled. */
#define CLUSTER_SETTLED "settled"
#define CLUSTER_TRIMMED "trimmed"
/* The revision at which the cluster left feature level 5. Earlier removals have left no marks in the records of their
 * relatives (store/lookup/removed_relatives.h). */
#define CLUSTER_MARKS_SINCE "marks-since"

/* Returns the revision in the object `name`, or 0 if the store has no such object. */
static inline uint64_t cluster_revision_read(const struct store *store, const char *name)
{
    const struct object *object = object_find(&store->objects, OBJECT_CLUSTER, slice_str(name));
    struct u48 revision = u48_of(0);
    if (object != NULL)
        memcpy(&revision, object->value.data, sizeof revision);
    return u48_get(revision);
}

/* Returns true if a registered instance may not have confirmed the end of a grant at `revision`. */
static inline bool is_revision_unsettled(const struct store *store, uint64_t revision)
{
    return store->points.n > 0 && revision > cluster_revision_read(store, CLUSTER_SETTLED);
}

#endif
