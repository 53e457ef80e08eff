#include "node/points/barrier_tracker.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "proto/lapse/v1/grant.pb.h"

/* Maximum number of points named in a message. */
#define NAMED_MAX 8u

void barrier_tracker_add(struct barrier_tracker *tracker, struct tracked_barrier *barrier)
{
    HASH_ADD(hh, tracker->by_id, id, sizeof barrier->id, barrier);
}

void barrier_tracker_remove(struct barrier_tracker *tracker, struct tracked_barrier *barrier)
{
    CHECK(!barrier->has_changed);
    HASH_DEL(tracker->by_id, barrier);
    free(barrier->points);
}

uint32_t barrier_tracker_count(const struct barrier_tracker *tracker)
{
    return HASH_COUNT(tracker->by_id);
}

struct tracked_barrier *barrier_tracker_find(struct barrier_tracker *tracker, uint64_t id)
{
    struct tracked_barrier *barrier;
    HASH_FIND(hh, tracker->by_id, &id, sizeof id, barrier);
    return barrier;
}

void barrier_tracker_mark_changed(struct barrier_tracker *tracker, struct tracked_barrier *barrier)
{
    if (barrier == NULL || barrier->has_changed)
        return;
    barrier->has_changed = true;
    SLIST_INSERT_HEAD(&tracker->changed, barrier, in_changed);
}

struct tracked_barrier *barrier_tracker_pop_changed(struct barrier_tracker *tracker)
{
    struct tracked_barrier *barrier = SLIST_FIRST(&tracker->changed);
    if (barrier != NULL) {
        SLIST_REMOVE_HEAD(&tracker->changed, in_changed);
        barrier->has_changed = false;
    }
    return barrier;
}

void barrier_tracker_record_progress(struct barrier_tracker *tracker, const struct lease_progress *progress)
{
    struct tracked_barrier *barrier = barrier_tracker_find(tracker, progress->barrier);
    if (barrier == NULL)
        return;
    const uint32_t n_retained = progress->n > NAMED_MAX ? NAMED_MAX : progress->n;
    barrier->reported_us = clock_boot_us();
    /* The leader's list may be truncated, but it starts with the WAITING points, so no omitted point is waiting unless
     * a listed one is. An empty list means that the receipts are about to be committed. */
    barrier->all_received = true;
    for (uint32_t i = 0; i < progress->n && barrier->all_received; i++)
        barrier->all_received = progress->points[i].level != lapse_v1_ReceiptLevel_RECEIPT_WAITING;
    barrier->points = mem_realloc(barrier->points, (n_retained + 1) * sizeof barrier->points[0]);
    if (n_retained > 0)
        memcpy(barrier->points, progress->points, n_retained * sizeof barrier->points[0]);
    barrier->n_points = n_retained;
    barrier_tracker_mark_changed(tracker, barrier);
}
