/* Tracks, on the leader, the open barriers and the receipts that are not applied yet.
 *
 *   ack --> settle: a receipt for each barrier that waits for the point
 *           --> [ready] --proposed--> [in the log] --applied--> dropped here
 *
 * Ready receipts wait for a receipt that completes a barrier, so that they share its log entry. A FAILED receipt opens
 * an exposure, and never waits.
 *
 * Normally every point acknowledges within milliseconds, and an acknowledgement costs only a check of the barriers that
 * it covers. The store is searched for the points that have not acknowledged only if a barrier is still open after
 * BARRIER_SCAN_AGE_US. lease_decide.c then waits for those points. The store interprets each receipt and ignores
 * redundant ones. */
#include "node/leases/lease_leader_internal.h"

#include <stdlib.h>

#include "base/check.h"

/* Maximum size of the receipts in one command. The rest of the command is small. */
#define RECEIPTS_BYTES_MAX (LIMIT_COMMAND_BYTES - 2048u)
/* Maximum size of one receipt, without its list of other instances. */
#define RECEIPT_BYTES_MAX 128u
#define INSTANCES_MAX (RECEIPTS_BYTES_MAX / sizeof(struct random_id))

void lease_barriers_clear(struct lease_leader *leader)
{
    free(leader->receipts);
    leader->receipts = NULL;
    leader->first_receipt = leader->n_proposed = leader->n_receipts = leader->receipts_capacity = 0;
    leader->are_receipts_urgent = false;
    leader->not_before_us = leader->time_read_us = NEVER;
    free(leader->barriers);
    leader->barriers = NULL;
    leader->n_barriers = leader->barriers_capacity = 0;
    leader->seen_barrier = leader->seen_revision = 0;
    leader->n_bulk_revocations = 0;
    leader->scan_due_us = INT64_MAX;
}

/* --- Barriers ----------------------------------------------------------------------------------------------------- */

static uint32_t count_departed(const struct barrier *barrier)
{
    return barrier->lease_expired + barrier->left;
}

/* Returns whether the barrier completes once the receipts that this leader has created are applied. */
static bool has_all_receipts(const struct lease_barrier *barrier)
{
    return barrier->decided + barrier->departed >= barrier->points;
}

static void open_barrier(struct lease_leader *leader, const struct barrier *from, int64_t now_us)
{
    ARRAY_GROW(leader->barriers, leader->n_barriers, leader->barriers_capacity);
    leader->barriers[leader->n_barriers++] =
        (struct lease_barrier){.id = from->id,
                               .revision = from->revision,
                               .opened_us = now_us,
                               .points = from->points,
                               .decided = barrier_receipts(from) - count_departed(from),
                               .departed = count_departed(from)};
    int64_t due_us = HASH_COUNT(leader->points) <= FEW_POINTS ? now_us : now_us + BARRIER_SCAN_AGE_US;
    if (due_us < leader->scan_due_us)
        leader->scan_due_us = due_us;
}

static int by_revision(const void *a, const void *b)
{
    const struct lease_barrier *x = a, *y = b;
    return x->revision < y->revision ? -1 : x->revision > y->revision;
}

/* Starts tracking the barriers of completed bulk revocations. Such a barrier gets the revision that points must confirm
 * only when its bulk revocation completes. */
static void open_bulk_revocations(struct lease_leader *leader, int64_t now_us)
{
    struct barrier barrier;
    uint32_t n_retained = 0;
    for (uint32_t i = 0; i < leader->n_bulk_revocations; i++) {
        if (!store_barrier_get(leader->store, leader->bulk_revocations[i], &barrier) || barrier.done ||
            barrier.untracked)
            continue;
        if (barrier.revision == 0)
            leader->bulk_revocations[n_retained++] = leader->bulk_revocations[i];
        else
            open_barrier(leader, &barrier, now_us);
    }
    leader->n_bulk_revocations = n_retained;
}

static void open_new_barriers(struct lease_leader *leader, int64_t now_us)
{
    struct barrier barrier;
    uint32_t before = leader->n_barriers;
    open_bulk_revocations(leader, now_us);
    while (store_barrier_next_open(leader->store, leader->seen_barrier, &barrier)) {
        leader->seen_barrier = barrier.id;
        if (barrier.revision > 0)
            open_barrier(leader, &barrier, now_us);
        else if (leader->n_bulk_revocations < LIMIT_BULK_REVOCATIONS)
            leader->bulk_revocations[leader->n_bulk_revocations++] = barrier.id;
    }
    /* Sort the new barriers by revision, because the store lists them by id. */
    if (leader->n_barriers - before > 1)
        qsort(leader->barriers + before, leader->n_barriers - before, sizeof *leader->barriers, by_revision);
}

/* Receipts enter the store in the order in which they were proposed. */
static void drop_applied_receipts(struct lease_leader *leader)
{
    while (leader->first_receipt < leader->n_proposed) {
        struct lease_receipt *receipt = &leader->receipts[leader->first_receipt];
        if (store_barrier_waits_for(leader->store, receipt->barrier, receipt->instance))
            break;
        leader->first_receipt++;
    }
    uint32_t n = leader->n_receipts - leader->first_receipt;
    if (leader->first_receipt <= n)
        return;
    memmove(leader->receipts, leader->receipts + leader->first_receipt, n * sizeof *leader->receipts);
    leader->n_proposed -= leader->first_receipt;
    leader->n_receipts = n;
    leader->first_receipt = 0;
}

void lease_barriers_scan(struct lease_leader *leader, int64_t now_us)
{
    if (leader->seen_revision != store_revision(leader->store)) {
        leader->seen_revision = store_revision(leader->store);
        open_new_barriers(leader, now_us);
    }
    /* Check for applied receipts even if the store's revision is unchanged. A receipt that leaves its barrier open
     * emits no event, and so does not change the revision. */
    drop_applied_receipts(leader);
}

/* Returns the index of the first barrier with a higher revision. */
static uint32_t first_above(const struct lease_leader *leader, uint64_t revision)
{
    uint32_t low = 0, high = leader->n_barriers;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (leader->barriers[middle].revision <= revision)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool is_waiting_for(const struct lease_leader *leader, const struct lease_barrier *barrier,
                           const struct lease_point *point)
{
    return store_barrier_waits_for(leader->store, barrier->id, point->instance);
}

/* Returns the number of barriers at the start of the list that are old enough to be scanned for the points that have
 * not acknowledged. */
static uint32_t count_old_barriers(const struct lease_leader *leader, int64_t now_us)
{
    int64_t age_us = HASH_COUNT(leader->points) <= FEW_POINTS ? 0 : BARRIER_SCAN_AGE_US;
    uint32_t end = leader->n_barriers;
    while (end > 0 && leader->barriers[end - 1].opened_us + age_us > now_us)
        end--;
    return end;
}

/* Schedules a check of each point that a barrier waits for. The newest barrier is scanned first, because once a point's
 * lease has expired for that barrier, it has also expired for all older barriers. Returns false if work remains for the
 * next step. */
static bool find_missing(struct lease_leader *leader, int64_t now_us)
{
    struct random_id instance;
    uint32_t n = 0;
    for (uint32_t i = count_old_barriers(leader, now_us); i-- > 0;) {
        struct lease_barrier *barrier = &leader->barriers[i];
        while (!barrier->scanned &&
               store_barrier_next_waiting(leader->store, barrier->id, &barrier->scan_position, &instance)) {
            struct lease_point *point = lease_table_find(leader, &instance, now_us);
            CHECK(point != NULL);
            if (barrier->revision > point->settled && barrier->revision > point->blocks) {
                point->blocks = barrier->revision;
                lease_schedule_check(leader, point, now_us);
            }
            if (++n == POINTS_AT_ONCE)
                return false;
        }
        barrier->scanned = true;
    }
    return true;
}

/* Counts the barrier's points that were deregistered since the last call. The queued receipts may then complete the
 * barrier. */
static void update_departed(struct lease_leader *leader, struct lease_barrier *barrier, const struct barrier *stored)
{
    if (barrier->departed == count_departed(stored))
        return;
    barrier->departed = count_departed(stored);
    leader->are_receipts_urgent |= has_all_receipts(barrier) && leader->n_proposed < leader->n_receipts;
}

void lease_barriers_tick(struct lease_leader *leader, int64_t now_us)
{
    if (now_us < leader->scan_due_us)
        return;
    struct barrier barrier;
    uint32_t n_retained = 0;
    for (uint32_t i = 0; i < leader->n_barriers; i++) {
        struct lease_barrier *at = &leader->barriers[i];
        if (!store_barrier_get(leader->store, at->id, &barrier) || barrier.done)
            continue;
        update_departed(leader, at, &barrier);
        leader->barriers[n_retained++] = *at;
    }
    leader->n_barriers = n_retained;
    int64_t pause_us = find_missing(leader, now_us) ? BARRIER_SCAN_AGE_US : RECHECK_US;
    /* Lengthen the interval in proportion to the cost of the scan. */
    leader->scan_due_us = leader->n_barriers > 0 ? now_us + pause_us + leader->n_barriers : INT64_MAX;
}

bool lease_point_blocks_barrier(const struct lease_leader *leader, const struct lease_point *point)
{
    for (uint32_t i = first_above(leader, point->received); i < leader->n_barriers; i++) {
        if (is_waiting_for(leader, &leader->barriers[i], point))
            return true;
    }
    return false;
}

uint64_t lease_barriers_overdue(const struct lease_leader *leader, int64_t now_us)
{
    uint64_t revision = 0;
    for (uint32_t i = 0; i < leader->n_barriers; i++) {
        if (leader->barriers[i].opened_us + lease_node_max_us(leader->has_far_nodes) > now_us)
            break;
        revision = leader->barriers[i].revision;
    }
    return revision;
}

/* --- Receipts ----------------------------------------------------------------------------------------------------- */

static void add_receipt(struct lease_leader *leader, struct lease_barrier *barrier, struct lease_point *point,
                        enum receipt_level level, int64_t now_us)
{
    CHECK((level == RECEIPT_ENFORCED ? point->enforced : point->received) >= barrier->revision);
    ARRAY_GROW(leader->receipts, leader->n_receipts, leader->receipts_capacity);
    if (leader->time_read_us != now_us) /* The receipts of one report get the same time, so that they can be merged. */
        leader->time_ms = leader->io.time_ms(leader->arg);
    leader->time_read_us = now_us;
    leader->receipts[leader->n_receipts++] =
        (struct lease_receipt){.barrier = barrier->id,
                               .instance = point->instance,
                               .level = level,
                               .time_ms = leader->time_ms,
                               .confirmed_revision = level == RECEIPT_FAILED ? point->enforced : 0,
                               .ready_us = now_us};
    leader->decided_levels[level]++;
    barrier->decided++;
    leader->are_receipts_urgent |= has_all_receipts(barrier) || level == RECEIPT_FAILED;
}

void lease_settle(struct lease_leader *leader, struct lease_point *point, uint64_t up_to, enum receipt_level level,
                  int64_t now_us)
{
    /* Limit `upto` to the applied revision, because the barriers of later revisions are not known yet. */
    if (up_to > leader->seen_revision)
        up_to = leader->seen_revision;
    if (up_to <= point->settled)
        return;
    for (uint32_t i = first_above(leader, point->settled); i < leader->n_barriers; i++) {
        struct lease_barrier *barrier = &leader->barriers[i];
        if (barrier->revision > up_to)
            break;
        if (is_waiting_for(leader, barrier, point))
            add_receipt(leader, barrier, point, level, now_us);
    }
    point->settled = up_to;
}

bool lease_settle_confirmed(struct lease_leader *leader, struct lease_point *point, int64_t now_us)
{
    if (point->enforced > point->settled && leader->n_receipts - leader->first_receipt >= RECEIPTS_QUEUED)
        return false;
    lease_settle(leader, point, point->enforced, RECEIPT_ENFORCED, now_us);
    return true;
}

static bool are_alike(const struct lease_receipt *a, const struct lease_receipt *b)
{
    return a->level == RECEIPT_ENFORCED && b->level == RECEIPT_ENFORCED && a->barrier == b->barrier &&
           a->time_ms == b->time_ms;
}

static int by_barrier(const void *a, const void *b)
{
    const struct lease_receipt *x = a, *y = b;
    if (x->barrier != y->barrier)
        return x->barrier < y->barrier ? -1 : 1;
    if (x->time_ms != y->time_ms)
        return x->time_ms < y->time_ms ? -1 : 1;
    return random_id_compare(&x->instance, &y->instance);
}

/* Sorts the ENFORCED receipts so that those that can be merged are adjacent. They arrive interleaved, because a point
 * confirms several barriers at once. No receipt moves past a receipt of another level, because only a point's first
 * receipt for a barrier takes effect. */
static void sort_enforced(struct lease_receipt *receipts, uint32_t n)
{
    for (uint32_t first = 0, end; first < n; first = end + 1) {
        for (end = first; end < n && receipts[end].level == RECEIPT_ENFORCED;)
            end++;
        qsort(receipts + first, end - first, sizeof *receipts, by_barrier);
    }
}

/* Proposes one command with as many of the receipts in [i, end) as fit. Returns the index of the first remaining
 * one. */
static uint32_t propose_some(struct lease_leader *leader, uint32_t i, uint32_t end)
{
    struct random_id others[INSTANCES_MAX];
    struct buf bytes;
    buf_init(&bytes, RECEIPTS_BYTES_MAX);
    for (uint32_t n = 0;
         i < end && n < LIMIT_RECEIPTS_PER_COMMAND && bytes.len + RECEIPT_BYTES_MAX <= RECEIPTS_BYTES_MAX; n++) {
        const struct lease_receipt *from = &leader->receipts[i++];
        struct receipt receipt = {from->barrier, from->instance, from->level, from->time_ms,
                                  .confirmed_revision = from->confirmed_revision};
        size_t n_others = 0, capacity = RECEIPTS_BYTES_MAX - RECEIPT_BYTES_MAX - bytes.len;
        while (i < end && n_others < capacity / sizeof others[0] && are_alike(from, &leader->receipts[i]))
            others[n_others++] = leader->receipts[i++].instance;
        if (n_others > 0)
            receipt.others = slice_of(others, n_others * sizeof others[0]);
        lapse_result result = receipts_add(&bytes, &receipt);
        CHECK(lapse_is_ok(result));
    }
    struct command command = {.type = COMMAND_RECORD_RECEIPTS, .record_receipts.receipts = buf_slice(&bytes)};
    leader->io.propose(leader->arg, &command);
    buf_free(&bytes);
    return i;
}

/* Returns when the queued receipts are proposed. Returns INT64_MAX if there are none, or if the store must first apply
 * earlier ones. */
static int64_t proposal_due_us(const struct lease_leader *leader)
{
    uint32_t n = leader->n_receipts - leader->n_proposed;
    if (n == 0 || leader->n_proposed - leader->first_receipt > RECEIPTS_IN_FLIGHT_MAX / 2)
        return INT64_MAX;
    int64_t at_us = leader->receipts[leader->n_proposed].ready_us;
    if (!leader->are_receipts_urgent && n < INSTANCES_MAX)
        at_us += leader->n_followers > 0 ? RECEIPTS_WAIT_FOLLOWED_US : RECEIPTS_WAIT_US;
    return at_us > leader->not_before_us ? at_us : leader->not_before_us;
}

void lease_receipts_propose(struct lease_leader *leader, int64_t now_us)
{
    if (leader->first_receipt < leader->n_proposed && now_us - leader->proposed_us >= PROPOSE_AGAIN_US)
        lease_receipts_refused(leader, now_us);
    if (now_us < proposal_due_us(leader))
        return;
    uint32_t end = leader->first_receipt + RECEIPTS_IN_FLIGHT_MAX;
    end = end < leader->n_receipts ? end : leader->n_receipts;
    if (leader->n_barriers > 1)
        sort_enforced(leader->receipts + leader->n_proposed, end - leader->n_proposed);
    while (leader->n_proposed < end)
        leader->n_proposed = propose_some(leader, leader->n_proposed, end);
    leader->proposed_us = now_us;
    if (leader->n_proposed < leader->n_receipts)
        return;
    if (leader->are_receipts_urgent && leader->n_followers <= PROGRESS_AT_ONCE &&
        leader->progress_due_us > now_us + COMMIT_SOON_US)
        leader->progress_due_us = now_us + COMMIT_SOON_US;
    leader->are_receipts_urgent = false;
}

void lease_receipts_flush(struct lease_leader *leader, int64_t now_us)
{
    leader->are_receipts_urgent |= leader->n_proposed < leader->n_receipts;
    lease_receipts_propose(leader, now_us);
}

void lease_receipts_refused(struct lease_leader *leader, int64_t now_us)
{
    leader->are_receipts_urgent |= leader->first_receipt < leader->n_proposed;
    leader->n_proposed = leader->first_receipt;
    leader->not_before_us = now_us + REFUSED_US;
}

int64_t lease_barriers_due_us(const struct lease_leader *leader)
{
    int64_t due = proposal_due_us(leader);
    due = leader->scan_due_us < due ? leader->scan_due_us : due;
    if (leader->first_receipt < leader->n_proposed && leader->proposed_us + PROPOSE_AGAIN_US < due)
        due = leader->proposed_us + PROPOSE_AGAIN_US;
    return due;
}
