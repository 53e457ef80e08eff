/* Sends a barrier's progress to the nodes that have subscribed to it: the points that still lack a receipt, and the
 * maximum remaining wait for each.
 *
 * The list of points may be truncated, but it starts with the WAITING points, which have not received the barrier. If
 * the list has no WAITING point, all points have therefore received the barrier. A node also sees the barrier's
 * completion in its own store, but one round trip later, which is a noticeable delay between regions. */
#include "node/leases/lease_leader_internal.h"

#include <stdlib.h>

#include "base/check.h"

/* Initial value of the digest of the last progress sent. It equals the digest of a real list only by chance, so the
 * first list is always sent. The digest of an empty list is 0. */
#define NO_DIGEST UINT64_MAX
/* Each examined point lengthens the pause between two progress reports, so that progress reports take only a small
 * share of the leader's time. Scanning POSITIONS_PER_POINT slots of a barrier's list of points counts as examining one
 * point. */
#define PAUSE_PER_POINT_US 2
#define POSITIONS_PER_POINT 8u

void lease_progress_follow(struct lease_leader *leader, uint64_t node, uint64_t barrier)
{
    if (leader->n_followers >= FOLLOWS_MAX * LIMIT_PEERS)
        return;
    struct lease_follower *follower = mem_calloc(1, sizeof *follower);
    *follower = (struct lease_follower){.node = node, .barrier = barrier, .sent_digest = NO_DIGEST};
    TAILQ_INSERT_TAIL(&leader->followers, follower, all);
    leader->n_followers++;
    leader->progress_due_us = NEVER;
}

static void drop_follower(struct lease_leader *leader, struct lease_follower *follower)
{
    TAILQ_REMOVE(&leader->followers, follower, all);
    leader->n_followers--;
    free(follower);
}

void lease_progress_unfollow(struct lease_leader *leader, uint64_t node, uint64_t barrier)
{
    struct lease_follower *next;
    for (struct lease_follower *follower = TAILQ_FIRST(&leader->followers); follower != NULL; follower = next) {
        next = TAILQ_NEXT(follower, all);
        if (follower->node == node && (barrier == 0 || follower->barrier == barrier))
            drop_follower(leader, follower);
    }
}

void lease_progress_clear(struct lease_leader *leader)
{
    while (!TAILQ_EMPTY(&leader->followers))
        drop_follower(leader, TAILQ_FIRST(&leader->followers));
}

/* --- One frame ---------------------------------------------------------------------------------------------------- */

struct listing {
    struct lease_leader *leader;
    struct barrier barrier;
    struct buf *out;
    uint32_t n;
    uint32_t n_examined; /* Number of points examined. */
    uint64_t digest;
    int64_t now_us;
};

static void put_waiting(struct listing *listing, const struct lease_waiting *waiting)
{
    uint64_t word;
    memcpy(&word, waiting->instance.bytes, sizeof word);
    listing->digest = (listing->digest ^ word ^ waiting->level) * 0x9E3779B97F4A7C15ull;
    listing->n++;
    lease_frame_put_waiting(listing->out, waiting);
}

/* Returns LEASE_RECEIVED or LEASE_WAITING for a point without a receipt. Returns 0 if the point has enforced the
 * barrier and its receipt is not applied yet. */
static uint8_t level_of(const struct listing *listing, const struct lease_point *point)
{
    if (point->enforced >= listing->barrier.revision)
        return 0;
    return point->received >= listing->barrier.revision ? LEASE_RECEIVED : LEASE_WAITING;
}

/* Returns the time until the point's lease expires, or 0 if it has expired or the time is unknown. */
static uint32_t left_ms_of(const struct listing *listing, const struct lease_point *point)
{
    int64_t bound_us = lease_table_bound(listing->leader, point);
    return bound_us <= listing->now_us || bound_us == INT64_MAX ? 0
                                                                : (uint32_t)((bound_us - listing->now_us + 999) / 1000);
}

static void put_point(struct listing *listing, const struct lease_point *point)
{
    put_waiting(listing, &(struct lease_waiting){.instance = point->instance,
                                                 .point = slice_str(point->id),
                                                 .level = level_of(listing, point),
                                                 .left_ms = left_ms_of(listing, point)});
}

/* Lists the points without a receipt. They are taken from the store, so that none is missed. */
static void list_missing(struct listing *listing)
{
    struct lease_leader *leader = listing->leader;
    const struct lease_point *received[LEASE_PROGRESS_MAX];
    struct random_id instance;
    uint32_t scan_position = 0, n_received = 0;
    while (listing->n < LEASE_PROGRESS_MAX &&
           store_barrier_next_waiting(leader->store, listing->barrier.id, &scan_position, &instance)) {
        const struct lease_point *point = lease_table_get(leader, &instance);
        CHECK(point != NULL); /* The scan of the barrier has added the point to the table. */
        listing->n_examined++;
        if (level_of(listing, point) == LEASE_WAITING)
            put_point(listing, point);
        else if (level_of(listing, point) == LEASE_RECEIVED && n_received < LEASE_PROGRESS_MAX)
            received[n_received++] = point;
    }
    for (uint32_t i = 0; i < n_received && listing->n < LEASE_PROGRESS_MAX; i++)
        put_point(listing, received[i]);
}

static void list_receipt(void *arg, const struct receipt *receipt, struct slice point)
{
    struct listing *listing = arg;
    if (receipt->level != RECEIPT_ENFORCED && listing->n < LEASE_PROGRESS_MAX)
        put_waiting(listing, &(struct lease_waiting){.instance = receipt->instance,
                                                     .point = point,
                                                     .level = (uint8_t)receipt->level,
                                                     .reason = receipt->reason});
}

static void list_all(struct listing *listing)
{
    const struct barrier *barrier = &listing->barrier;
    if (barrier->revision == 0)
        return;
    list_missing(listing);
    listing->n_examined += barrier->points / POSITIONS_PER_POINT;
    if (listing->n < LEASE_PROGRESS_MAX && barrier_receipts(barrier) > barrier->enforced)
        (void)store_barrier_receipts(listing->leader->store, barrier->id, list_receipt, listing);
}

/* Returns whether the leader has scanned the barrier for the points that it waits for. Until then, such a point may be
 * missing from the leader's table. */
static bool is_scanned(const struct lease_leader *leader, uint64_t id)
{
    for (uint32_t i = 0; i < leader->n_barriers; i++)
        if (leader->barriers[i].id == id)
            return leader->barriers[i].scanned;
    return false;
}

/* Sends the progress if it has changed, ignoring changes of the remaining time. Returns false if the node's
 * subscription to the barrier can be dropped. */
static bool send_progress(struct lease_leader *leader, struct lease_follower *follower, uint32_t *n_examined,
                          int64_t now_us)
{
    struct buf list, out;
    struct listing listing = {.leader = leader, .out = &list, .now_us = now_us};
    if (!store_barrier_get(leader->store, follower->barrier, &listing.barrier))
        /* Keep the subscription if the leader has not applied the barrier yet. */
        return follower->barrier > store_revision(leader->store);
    if (listing.barrier.done)
        return false;
    if (!is_scanned(leader, follower->barrier))
        return true;
    buf_init(&list, LEASE_FRAME_MAX);
    buf_init(&out, LEASE_FRAME_MAX);
    list_all(&listing);
    *n_examined += listing.n_examined;
    if (listing.digest != follower->sent_digest) {
        struct lease_frame head = {.kind = LEASE_PROGRESS,
                                   .progress = {.barrier = follower->barrier, .waiting = buf_slice(&list)}};
        uint32_t missing = listing.barrier.points - listing.barrier.enforced;
        head.progress.omitted = listing.n == LEASE_PROGRESS_MAX && missing > listing.n ? missing - listing.n : 0;
        lease_frame_begin(&out, &head);
        follower->sent_digest = listing.digest;
        leader->io.send(leader->arg, follower->node, buf_slice(&out));
    }
    buf_free(&list);
    buf_free(&out);
    return true;
}

void lease_progress_tick(struct lease_leader *leader, int64_t now_us)
{
    uint32_t n = leader->n_followers < PROGRESS_AT_ONCE ? leader->n_followers : PROGRESS_AT_ONCE;
    if (now_us < leader->progress_due_us || !leader->ready)
        return;
    uint32_t n_examined = 0;
    for (; n > 0 && n_examined < POINTS_AT_ONCE; n--) {
        struct lease_follower *follower = TAILQ_FIRST(&leader->followers);
        if (!send_progress(leader, follower, &n_examined, now_us)) {
            drop_follower(leader, follower);
            continue;
        }
        TAILQ_REMOVE(&leader->followers, follower, all);
        TAILQ_INSERT_TAIL(&leader->followers, follower, all);
    }
    leader->progress_due_us = now_us + PROGRESS_US + (int64_t)n_examined * PAUSE_PER_POINT_US;
}
