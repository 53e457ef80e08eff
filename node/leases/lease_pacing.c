/* Paces the batches of a bulk revocation or a mass expiry (docs/design/leases.md#pacing-large-batches).
 *
 * A stream is never reordered, so renewals and urgent revocations wait behind all events that already have a revision.
 * The leader therefore limits the events that may be in flight. It divides them into segments, and starts no batch
 * while the window of segments is full. A segment leaves the window when all points have received it, or when the
 * slowest supported link must have delivered it. The store limits the size of each batch. */
#include "node/leases/lease_leader_internal.h"

/* The time for which a segment occupies half of a 16 Mbit/s link, which is one microsecond per byte. */
#define SEGMENT_US ((int64_t)PACING_SEGMENT_BYTES)
#define WINDOW_SEGMENTS (LEASE_PACING_WINDOW_BYTES / PACING_SEGMENT_BYTES)
/* Minimum interval between scans of the points' acknowledgements. Each point adds a microsecond. */
#define SCAN_INTERVAL_US 1000

static bool is_window_full(const struct lease_pacing *pacing)
{
    return pacing->end - pacing->first >= WINDOW_SEGMENTS;
}

static void drop_delivered_segments(struct lease_pacing *pacing, int64_t now_us)
{
    for (; pacing->first < pacing->end && pacing->delivered_us <= now_us; pacing->first++)
        pacing->delivered_us += SEGMENT_US;
}

void lease_leader_count_paced_event(struct lease_leader *leader, uint64_t revision, size_t bytes, int64_t now_us)
{
    struct lease_pacing *pacing = &leader->pacing;
    if (!leader->leading)
        return;
    drop_delivered_segments(pacing, now_us);
    if (pacing->first == pacing->end)
        pacing->delivered_us = now_us + SEGMENT_US;
    for (pacing->bytes += bytes; pacing->bytes >= PACING_SEGMENT_BYTES; pacing->bytes -= PACING_SEGMENT_BYTES) {
        pacing->first += pacing->end - pacing->first == PACING_SEGMENTS_MAX;
        pacing->revisions[pacing->end++ % PACING_SEGMENTS_MAX] = revision;
    }
}

/* Returns the revision that all points have received. It ignores the points that have no lease to lose: those that are
 * synchronizing or fenced, and those that have acknowledged nothing for a whole lease although `oldest` was due. */
static uint64_t find_received_revision(struct lease_leader *leader, uint64_t oldest, int64_t now_us)
{
    uint64_t received = UINT64_MAX;
    for (struct lease_point *point = leader->points; point != NULL; point = point->hh.next) {
        if (point->received < oldest && point->stalled_us == NEVER)
            point->stalled_us = now_us;
        const bool is_stalled = point->stalled_us != NEVER && now_us - point->stalled_us >= point->lease_us;
        if (!is_stalled && !point->synchronizing && !point->fenced && point->received < received)
            received = point->received;
    }
    return received;
}

bool lease_leader_allows_batch(struct lease_leader *leader, int64_t now_us)
{
    struct lease_pacing *pacing = &leader->pacing;
    drop_delivered_segments(pacing, now_us);
    if (is_window_full(pacing) && (now_us >= pacing->scan_due_us || HASH_COUNT(leader->points) == 0)) {
        const uint64_t received =
            find_received_revision(leader, pacing->revisions[pacing->first % PACING_SEGMENTS_MAX], now_us);
        for (; pacing->first < pacing->end && pacing->revisions[pacing->first % PACING_SEGMENTS_MAX] <= received;
             pacing->first++)
            pacing->delivered_us = now_us + SEGMENT_US;
        pacing->scan_due_us = now_us + SCAN_INTERVAL_US + HASH_COUNT(leader->points);
    }
    return !is_window_full(pacing);
}

int64_t lease_pacing_due_us(const struct lease_pacing *pacing)
{
    return is_window_full(pacing) ? pacing->scan_due_us : INT64_MAX;
}
