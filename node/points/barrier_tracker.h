/* Tracks the barriers that calls on this node wait for. It keeps the leader's last progress report for each barrier,
 * and a list of the barriers that have changed. The leases record the reports, and node/handlers/barrier_wait.c takes
 * the changed barriers at the end of each iteration. All functions run on the core loop. */
#ifndef LAPSE_NODE_POINTS_BARRIER_TRACKER_H
#define LAPSE_NODE_POINTS_BARRIER_TRACKER_H

#include <sys/queue.h>

#include "base/hash_table.h"
#include "node/leases/lease_node.h"

/* The caller allocates it zeroed, and sets `id`. */
struct tracked_barrier {
    uint64_t id;

    /* The leader's last progress report. */
    int64_t reported_us;
    bool all_received;
    uint32_t n_points; /* Number of points retained from the report, which a message may name. */
    struct lease_progress_point *points;

    bool has_changed; /* The barrier is in the list of changed barriers. */
    SLIST_ENTRY(tracked_barrier) in_changed;
    UT_hash_handle hh;
};

/* Initialize it with zeros. The members are private. */
struct barrier_tracker {
    struct tracked_barrier *by_id;
    SLIST_HEAD(, tracked_barrier) changed;
};

void barrier_tracker_add(struct barrier_tracker *tracker, struct tracked_barrier *barrier);
/* Removes a barrier, which must not be in the list of changed barriers, and frees its report. */
void barrier_tracker_remove(struct barrier_tracker *tracker, struct tracked_barrier *barrier);
uint32_t barrier_tracker_count(const struct barrier_tracker *tracker);
/* Returns NULL if the barrier is not tracked. */
struct tracked_barrier *barrier_tracker_find(struct barrier_tracker *tracker, uint64_t id);
/* Adds a barrier to the list of changed barriers, unless it is NULL or already in the list. */
void barrier_tracker_mark_changed(struct barrier_tracker *tracker, struct tracked_barrier *barrier);
/* Removes and returns the barrier that was marked last, or returns NULL. */
struct tracked_barrier *barrier_tracker_pop_changed(struct barrier_tracker *tracker);
/* Stores a report and marks its barrier as changed, if the barrier is tracked. */
void barrier_tracker_record_progress(struct barrier_tracker *tracker, const struct lease_progress *progress);

#endif
