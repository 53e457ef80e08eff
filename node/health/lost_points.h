/* Tracks the enforcement points that the cluster has deregistered because their leases expired.
 *
 * A point is lost until its ID registers again. Otherwise it is forgotten after LOST_POINT_MS, but only when a complete
 * scan of its scope has found no live grant that lacks a point. The list is not replicated, and is only displayed.
 *
 * The functions perform no I/O, and must run on the store's thread. Times are cluster times in milliseconds. */
#ifndef LAPSE_NODE_HEALTH_LOST_POINTS_H
#define LAPSE_NODE_HEALTH_LOST_POINTS_H

#include "store/store.h"

#define LOST_POINT_MS (3600 * 1000)
/* Beyond this number, the oldest point without unserved grants is forgotten, or else the oldest point. */
#define LOST_POINTS_MAX 64u
/* Number of grants that one call of lost_points_scan examines. */
#define LOST_POINTS_SCAN_MAX 512u
/* Maximum size of the encoded list. */
#define LOST_POINTS_BYTES (LOST_POINTS_MAX * (LIMIT_POINT_ID + LIMIT_SCOPE + 32u))

struct lost_point {
    int64_t time_ms; /* Time of the deregistration. */
    char id[LIMIT_POINT_ID + 1], scope[LIMIT_SCOPE + 1];
    char unserved[LIMIT_RESOURCE + 1]; /* The resource of a live grant that lacked a point in the last scan, or "". */
    struct store_scope_cursor cursor;
};

/* Initialize it with zeros. */
struct lost_points {
    struct lost_point list[LOST_POINTS_MAX]; /* Oldest first. */
    uint32_t n, n_scans;
    bool has_changed; /* Set when a point is added or removed. The caller clears it. */
};

/* Adds or removes a point if `event` is a deregistration or a registration. Events may be replayed. */
void lost_points_apply(struct lost_points *points, const struct store_event *event);
/* Continues the scan of one point's scope. `store` must be up to date. */
void lost_points_scan(struct lost_points *points, const struct store *store, int64_t now_ms);
/* Restarts all scans. Call it when the store is replaced. */
void lost_points_reset_scans(struct lost_points *points);
/* Returns a pattern or a resource in the point's scope that no point serves, or an empty slice. It borrows `point`. */
struct slice lost_point_find_unserved(const struct lost_point *point, const struct store *store);

/* Appends the list to `out`, which must have space for LOST_POINTS_BYTES. */
void lost_points_encode(const struct lost_points *points, struct buf *out);
/* Adds the points of an encoded list, and skips malformed entries. */
void lost_points_decode(struct lost_points *points, struct slice bytes);

#endif
