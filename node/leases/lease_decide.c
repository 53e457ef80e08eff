/* Decides which points are waited out, and when.
 *
 *   a barrier waits for it, and it has not received     LEASE_EXPIRED   once its bound has passed
 *   ... has received, and does not confirm              FAILED   a lease later (the store opens an exposure)
 *   a newer instance of its id is registered            FENCED   once its bound has passed
 *   it has no stream anywhere for a minute              LEASE_EXPIRED   once its bound has passed
 *   it said goodbye                                     LEFT     at once
 *
 * LEASE_EXPIRED, FENCED and LEFT end the instance. From that decision on it is never admitted again in this term, also when
 * the proposal got lost: whether it did is not known for sure. */
#include "node/leases/lease_leader_internal.h"
#include "node/limits.h"

#include "base/check.h"

/* Ends that are decided and not applied yet; a node may apply them all in one step, and further ones wait. An end takes
 * some microseconds, and 130 ns for each open barrier: 13 ms of the core loop at most. */
#define ENDS_MAX 1024u
#define ENDS_TIMES_BARRIERS_MAX 100000u

/* --- The checks that are due --- */

static void put_check(struct lease_leader *leader, uint32_t place, struct lease_check check)
{
    leader->watch[place] = check;
    check.point->watched = place;
}

/* Fills the empty `place` of the heap, or the one above or below it where the check belongs. */
static void sift(struct lease_leader *leader, uint32_t place, struct lease_check check)
{
    const struct lease_check *heap = leader->watch;
    for (; place > 1 && check.due_us < heap[place / 2].due_us; place /= 2)
        put_check(leader, place, heap[place / 2]);
    for (uint32_t child; (child = 2 * place) <= leader->n_watched; place = child) {
        child += child < leader->n_watched && heap[child + 1].due_us < heap[child].due_us;
        if (heap[child].due_us >= check.due_us)
            break;
        put_check(leader, place, heap[child]);
    }
    put_check(leader, place, check);
}

void lease_watch(struct lease_leader *leader, struct lease_point *point, int64_t due_us)
{
    if (point->watched == 0) {
        point->watched = ++leader->n_watched;
        leader->watch = lease_grow(leader->watch, leader->n_watched, &leader->watch_capacity, sizeof *leader->watch);
    }
    sift(leader, point->watched, (struct lease_check){due_us, point});
}

void lease_unwatch(struct lease_leader *leader, struct lease_point *point)
{
    if (point->watched == 0)
        return;
    const struct lease_check last = leader->watch[leader->n_watched--];
    if (last.point != point)
        sift(leader, point->watched, last);
    point->watched = 0;
}

/* --- Ends --- */

/* The end of an instance is its receipt for every barrier that still waits for it. */
static void propose_end(struct lease_leader *leader, struct lease_point *point, int64_t now_us)
{
    struct command command = {.type = COMMAND_DEREGISTER_POINT,
                              .deregister_point = {.instance = point->link.id,
                                                   .cause = point->decided,
                                                   .confirmed_revision = point->enforced}};
    point->proposed_us = now_us;
    leader->io.propose(leader->arg, &command);
}

static void decide(struct lease_leader *leader, struct lease_point *point, enum point_end end, int64_t now_us)
{
    point->decided = end;
    leader->n_ending++;
    /* No admission of the point that a node may still hold counts after this. */
    for (uint32_t i = 0; i < LIMIT_PEERS && leader->broken != LEASE_BROKEN_ADMISSION; i++)
        if (point->admitted & 1u << i)
            lease_slot_new_session(leader, &leader->slots[i]);
    for (uint32_t i = 0; i < LIMIT_PEERS; i++) {
        struct lease_slot *slot = &leader->slots[i];
        if (!(point->present & 1u << i))
            continue;
        slot->ends = lease_grow(slot->ends, slot->n_ends, &slot->ends_capacity, sizeof *slot->ends);
        slot->ends[slot->n_ends++] =
            (struct lease_ending){point->link.id, end == POINT_END_FENCED ? LEASE_END_FENCED : LEASE_END_EXPIRED};
        slot->answer_due = true;
    }
    lease_watch(leader, point, now_us + WATCH_US);
}

static void decide_end(struct lease_leader *leader, struct lease_point *point, enum point_end end, int64_t now_us)
{
    decide(leader, point, end, now_us);
    leader->decided_levels[point->goodbye ? RECEIPT_LEFT : RECEIPT_LEASE_EXPIRED]++;
    propose_end(leader, point, now_us);
}

/* --- One point --- */

static bool is_absent(const struct lease_point *point, int64_t now_us)
{
    return point->present == 0 && now_us - point->absent_us >= LIMIT_POINT_ABSENT_MS * 1000ll;
}

static bool is_behind(const struct lease_point *point)
{
    return point->behind > point->settled;
}

/* It is ended as soon as what was proposed is applied. */
static void see_it_ended(struct lease_leader *leader, struct lease_point *point, int64_t now_us)
{
    bool was_refused = leader->refused_us >= point->proposed_us && now_us - leader->refused_us >= REFUSED_US;
    if (was_refused || now_us - point->proposed_us >= PROPOSE_AGAIN_US)
        propose_end(leader, point, now_us);
    lease_watch(leader, point, now_us + WATCH_US);
}

/* False: too many ends are under way, and the point is checked again soon. */
static bool may_end(struct lease_leader *leader, struct lease_point *point, int64_t now_us)
{
    if (leader->n_ending < ENDS_MAX && leader->n_ending * leader->n_barriers < ENDS_TIMES_BARRIERS_MAX)
        return true;
    lease_watch(leader, point, now_us + WATCH_US);
    return false;
}

/* Its bound has passed: whether that ends it. */
static bool decide_waited_out(struct lease_leader *leader, struct lease_point *point, int64_t now_us)
{
    if (point->fenced) {
        decide_end(leader, point, POINT_END_FENCED, now_us);
    } else if (lease_point_blocks_barrier(leader, point) || is_absent(point, now_us)) {
        decide_end(leader, point, POINT_END_LEASE_EXPIRED, now_us);
    } else if (point->blocks > point->received) {
        point->blocks = point->received; /* none of them waits for it; those that it has received may */
    }
    return point->decided != 0;
}

static void evaluate(struct lease_leader *leader, struct lease_point *point, int64_t now_us)
{
    int64_t due_us = INT64_MAX;
    if (lease_table_point(leader, &point->link.id, now_us) == NULL) {
        lease_table_remove(leader, point);
        return;
    }
    if (point->decided != 0) {
        see_it_ended(leader, point, now_us);
        return;
    }
    if (point->goodbye) {
        if (may_end(leader, point, now_us))
            decide_end(leader, point, point->not_ended ? POINT_END_LEFT_OPEN : POINT_END_LEFT, now_us);
        return;
    }
    if (!lease_settle_confirmed(leader, point, now_us)) {
        lease_watch(leader, point, now_us + WATCH_US);
        return;
    }
    if (point->enforced > point->settled)
        due_us = now_us + WATCH_US; /* of a revision that we have not applied yet */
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
        if (now_us >= bound_us && (!may_end(leader, point, now_us) || decide_waited_out(leader, point, now_us)))
            return;
        due_us = bound_us > now_us && bound_us < due_us ? bound_us : due_us;
    }
    /* Before a restored cluster is open there is nothing to wait until; but news of the point counts. */
    bool is_idle = (due_us == INT64_MAX && point->blocks <= point->received) ||
                   (point->blocks <= point->settled && !point->fenced && !is_absent(point, now_us) &&
                    point->enforced <= point->settled);
    if (point->present == 0 && !is_absent(point, now_us)) {
        int64_t absent_us = point->absent_us + LIMIT_POINT_ABSENT_MS * 1000ll;
        lease_watch(leader, point, is_idle || absent_us < due_us ? absent_us : due_us);
    } else if (is_idle) {
        lease_unwatch(leader, point);
    } else {
        lease_watch(leader, point, due_us);
    }
}

int64_t lease_decide_due_us(const struct lease_leader *leader)
{
    if (leader->n_watched == 0)
        return INT64_MAX;
    return leader->watch[1].due_us > leader->watch_pause_until_us ? leader->watch[1].due_us
                                                                  : leader->watch_pause_until_us;
}

void lease_decide_tick(struct lease_leader *leader, int64_t now_us)
{
    for (uint32_t n = 1; lease_decide_due_us(leader) <= now_us; n++) {
        evaluate(leader, leader->watch[1].point, now_us);
        if (n == POINTS_AT_ONCE)
            leader->watch_pause_until_us = now_us + WATCH_US;
    }
}
