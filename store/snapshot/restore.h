/* Restores the parts of a snapshot: grants (snapshot_grant.c), and points, barriers, receipts and sessions
 * (restore_points.c). Functions with a string result return NULL, or a description of the defect. Internal to
 * store/. */
#ifndef LAPSE_STORE_SNAPSHOT_RESTORE_H
#define LAPSE_STORE_SNAPSHOT_RESTORE_H

#include "store/state/internal.h"

/* Decodes one grant and validates it in isolation. The decoded `pending_until_ms` is the value from the request,
 * without the default applied. */
const char *snapshot_grant_decode(struct slice bytes, struct grant *grant);
/* Adds the grant to the state, without its index entries, parent links and timer. */
void snapshot_grant_insert(struct store *store, const struct grant *grant);
/* Rebuilds the indexes, the parent index and the timers of all grants, and checks the relations between grants. */
const char *snapshot_grants_link(struct store *store);

struct restored_points {
    uint64_t n_points, n_barriers, n_receipts, n_sessions; /* Number of records read. */
    uint64_t revision;                                     /* Revision of the last point, or ID of the last barrier. */
    struct random_id session;                              /* ID of the last session. */
};

const char *restore_point(struct store *store, struct restored_points *read, struct slice bytes);
const char *restore_barrier(struct store *store, struct restored_points *read, struct slice bytes);
const char *restore_receipts(struct store *store, struct restored_points *read, struct slice bytes);
const char *restore_session(struct store *store, struct restored_points *read, struct slice bytes);
/* Checks the relations between points, barriers and receipts, and adds the digests of barriers. Call it after all
 * records have been read. */
const char *restore_points_link(struct store *store);

#endif
