/* Decides the outcome for points that do not confirm a barrier, and when that outcome takes effect. A point's "bound"
 * is the time at which its lease has certainly expired (lease_table.c).
 *
 *   a barrier waits for it, and it has not received it  LEASE_EXPIRED   once its bound has passed
 *   it has received the barrier, but does not confirm   FAILED          a lease later (the store opens an exposure)
 *   a newer instance of its id is registered            FENCED          once its bound has passed
 *   it has had no stream at any node for a minute       LEASE_EXPIRED   once its bound has passed
 *   it has deregistered                                 LEFT            at once
 *
 * LEASE_EXPIRED, FENCED and LEFT deregister the instance. After that decision, the leader never admits the instance
 * again in this term. This holds even if the proposed deregistration appears to be lost, because it may still
 * commit. */
#include "node/leases/lease_leader_internal.h"
#include "node/limits.h"

#include "base/check.h"
#include "base/minmax.h"

/* Limits on the deregistrations of points that are decided but not applied. A node may apply them all in one step, so
 * further deregistrations wait. Applying one takes a few microseconds plus 130 ns per open barrier, which is at most 13
 * ms of the core loop in total. */
#define ENDS_MAX 1024u
#define ENDS_TIMES_BARRIERS_MAX 100000u

/* --- Scheduled checks --------------------------------------------------------------------------------------------- */

static bool is_due_before(void *arg, const void *a, const void *b)
{
    (void)arg;
    return ((const struct lease_check *)a)->due_us < ((const struct lease_check *)b)->due_us;
}

static void set_check_index(void *arg, const void *item, uint32_t position)
{
    (void)arg;
    ((const struct lease_check *)item)->point->check_index = position;
}

static const struct priority_queue_type checks_type = {.item_size = sizeof(struct lease_check),
                                                       .n_children = 2,
                                                       .is_before = is_due_before,
                                                       .set_position = set_check_index};

void lease_schedule_check(struct lease_leader *leader, struct lease_point *point, int64_t due_us)
{
    priority_queue_put(&leader->checks, &checks_type, NULL, point->check_index, &(struct lease_check){due_us, point});
}

void lease_cancel_check(struct lease_leader *leader, struct lease_point *point)
{
    priority_queue_remove(&leader->checks, &checks_type, NULL, point->check_index);
}

/* --- Deregistration ----------------------------------------------------------------------------------------------- */

/* Proposes the deregistration, which serves as the instance's receipt for every barrier that still waits for it. */
static void propose_end(struct lease_leader *leader, struct lease_point *point, int64_t now_us)
{
    /* If the point has never reported to this leader, only its receipts show what it has confirmed. */
    const uint64_t confirmed = max_u64(point->enforced, store_point_confirmed(leader->store, point->instance));
    struct command command = {
        .type = COMMAND_DEREGISTER_POINT,
        .deregister_point = {.instance = point->instance, .cause = point->decided, .confirmed_revision = confirmed}};
    point->proposed_us = now_us;
    /* The store ignores the receipts of a deregistered instance, so its queued confirmations must enter the log
     * first. */
    lease_receipts_flush(leader, now_us);
    leader->io.propose(leader->arg, &command);
}

static void decide_end(struct lease_leader *leader, struct lease_point *point, enum point_end end, int64_t now_us)
{
    CHECK(point->decided == 0);
    /* Barriers stop waiting for the instance, so it must be unable to allow access (P7). */
    CHECK(point->is_leaving || now_us >= lease_table_bound(leader, point));
    point->decided = end;
    leader->n_ending++;
    leader->decided_levels[point->is_leaving ? RECEIPT_LEFT : RECEIPT_LEASE_EXPIRED]++;
    const enum lease_end reason = end == POINT_END_FENCED ? LEASE_END_FENCED : LEASE_END_EXPIRED;
    for (uint32_t i = 0; i < LIMIT_PEERS; i++) {
        /* A new report session invalidates the admission, so the node stops renewing the point's lease (P8). */
        if (point->admitted & 1u << i)
            lease_slot_new_session(leader, &leader->slots[i]);
        if (point->present & 1u << i)
            lease_slot_add_end(&leader->slots[i], &point->instance, reason);
    }
    lease_schedule_check(leader, point, now_us + RECHECK_US);
    propose_end(leader, point, now_us);
}

/* --- One point ---------------------------------------------------------------------------------------------------- */

static bool is_absent(const struct lease_point *point, int64_t now_us)
{
    return point->present == 0 && now_us - point->absent_us >= LIMIT_POINT_ABSENT_MS * 1000ll;
}

static bool is_behind(const struct lease_point *point)
{
    return point->behind > point->settled;
}

/* Waits until the proposed deregistration is applied, and proposes it again if necessary. */
static void retry_deregistration(struct lease_leader *leader, struct lease_point *point, int64_t now_us)
{
    bool was_refused = leader->refused_us >= point->proposed_us && now_us - leader->refused_us >= REFUSED_US;
    if (was_refused || now_us - point->proposed_us >= PROPOSE_AGAIN_US)
        propose_end(leader, point, now_us);
    lease_schedule_check(leader, point, now_us + RECHECK_US);
}

/* Returns false, and schedules a recheck of the point, if too many deregistrations are in progress. */
static bool may_end(struct lease_leader *leader, struct lease_point *point, int64_t now_us)
{
    if (leader->n_ending < ENDS_MAX && leader->n_ending * leader->n_barriers < ENDS_TIMES_BARRIERS_MAX)
        return true;
    lease_schedule_check(leader, point, now_us + RECHECK_US);
    return false;
}

/* Handles a point whose lease has certainly expired. Returns whether the point is deregistered as a result. */
static bool decide_lease_expired(struct lease_leader *leader, struct lease_point *point, int64_t now_us)
{
    if (point->fenced) {
        decide_end(leader, point, POINT_END_FENCED, now_us);
    } else if (lease_point_blocks_barrier(leader, point) || is_absent(point, now_us)) {
        decide_end(leader, point, POINT_END_LEASE_EXPIRED, now_us);
    } else if (point->blocks > point->received) {
        point->blocks = point->received; /* Only barriers that the point has received may still wait for it. */
    }
    return point->decided != 0;
}

static void evaluate_point(struct lease_leader *leader, struct lease_point *point, int64_t now_us)
{
    int64_t due_us = INT64_MAX;
    if (!lease_table_refresh(leader, point, now_us)) {
        lease_table_remove(leader, point);
        return;
    }
    if (point->decided != 0) {
        retry_deregistration(leader, point, now_us);
        return;
    }
    if (point->is_leaving) {
        if (may_end(leader, point, now_us))
            decide_end(leader, point, point->not_ended ? POINT_END_LEFT_OPEN : POINT_END_LEFT, now_us);
        return;
    }
    if (!lease_settle_confirmed(leader, point, now_us)) {
        lease_schedule_check(leader, point, now_us + RECHECK_US);
        return;
    }
    if (point->enforced > point->settled)
        due_us = now_us + RECHECK_US; /* The leader has not yet applied the revision that the point has confirmed. */
    if (is_behind(point) && now_us >= point->behind_us + point->lease_us) {
        lease_settle(leader, point, point->behind, RECEIPT_FAILED, now_us);
        point->behind_us = now_us;
        if (!is_behind(point))
            point->behind = point->received > point->behind ? point->received : 0;
    }
    if (is_behind(point) && point->behind_us + point->lease_us < due_us)
        due_us = point->behind_us + point->lease_us;
    if (point->fenced || is_absent(point, now_us) || point->blocks > point->received) {
        int64_t bound_us = lease_table_bound(leader, point);
        if (now_us >= bound_us && (!may_end(leader, point, now_us) || decide_lease_expired(leader, point, now_us)))
            return;
        due_us = bound_us > now_us && bound_us < due_us ? bound_us : due_us;
    }
    /* Until a restored cluster is opened, the expiry of the point's lease is unknown (INT64_MAX). The point keeps its
     * scheduled check, so that its reports are handled. */
    bool is_idle = (due_us == INT64_MAX && point->blocks <= point->received) ||
                   (point->blocks <= point->settled && !point->fenced && !is_absent(point, now_us) &&
                    point->enforced <= point->settled);
    if (point->present == 0 && !is_absent(point, now_us)) {
        int64_t absent_us = point->absent_us + LIMIT_POINT_ABSENT_MS * 1000ll;
        lease_schedule_check(leader, point, is_idle || absent_us < due_us ? absent_us : due_us);
    } else if (is_idle) {
        lease_cancel_check(leader, point);
    } else {
        lease_schedule_check(leader, point, due_us);
    }
}

int64_t lease_decide_due_us(const struct lease_leader *leader)
{
    const struct lease_check *first = leader->checks.items;
    return leader->checks.n == 0 ? INT64_MAX : max_i64(first->due_us, leader->checks_pause_until_us);
}

void lease_decide_tick(struct lease_leader *leader, int64_t now_us)
{
    for (uint32_t n = 1; lease_decide_due_us(leader) <= now_us; n++) {
        const struct lease_check *first = leader->checks.items;
        evaluate_point(leader, first->point, now_us);
        if (n == POINTS_AT_ONCE)
            leader->checks_pause_until_us = now_us + RECHECK_US;
    }
}
