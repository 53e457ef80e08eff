/* Enforcement points, barriers and sessions: what the store knows of where grants are enforced.
 *
 *   REGISTER --> LIVE --another instance of its id registers--> FENCED
 *                  \                                              |
 *                   '--DEREGISTER_POINT----------------------------------+--> gone: POINT_ENDED,
 *                                                                      and LEASE_EXPIRED for all its open barriers
 *
 *   REVOKE, or the end of a bulk revocation --> barrier open: the points in scope are counted
 *                                     --a receipt of each--> done: ENFORCED
 *
 * A revocation opens its barrier in the same command. What is not here: whose lease runs until when. That is the
 * leader's (node/leases/lease_leader.h); what it finds out comes as receipts. The store counts them itself, so a leader
 * that forgets a point can't close a barrier. Rules, beside those in the comments below:
 *
 *   - A point's id belongs to the principal of its registered instances; another one's REGISTER is refused
 *     (PERMISSION_DENIED). REGISTER with an instance that is registered with equal terms changes nothing (the answer is
 *     its revision); with other terms ALREADY_EXISTS. A scope outside of what the principal may guard:
 *     PERMISSION_DENIED; more than LIMIT_POINTS, LIMIT_POINTS_PER_PRINCIPAL, LIMIT_POINT_INSTANCES: RESOURCE_EXHAUSTED.
 *   - In scope of a barrier are the instances that were registered before it, LIVE or FENCED, and whose scope overlaps
 *     its own. A barrier without any is done at once, with no event of its own.
 *   - A receipt for a barrier that is unknown, done, or has one of that instance already, or for an instance that is
 *     not in scope, is ignored: leaders may repeat themselves.
 *   - An instance that ended can't register again while a barrier that is kept names it (FAILED_PRECONDITION).
 *   - An instance that ends is taken out of all open barriers with a receipt LEASE_EXPIRED (LEFT after a goodbye), and its
 *     sessions are forgotten. If its work may continue, the same command opens an exposure (store/exposures.h).
 *   - Each receipt is in one event RECEIPTS, before the barrier's ENFORCED. Such an event is emitted as soon as it is
 *     full, and the last one when the barrier is done.
 *   - Done barriers are removed with their receipts after the retention of ended grants, or earlier, oldest first, when
 *     LIMIT_RECEIPTS is passed. Past LIMIT_BARRIERS_OPEN, or when the receipts of open barriers would pass their limit, a
 *     revocation still takes effect, but its barrier is `untracked` and never done.
 *   - REPORT_SESSION_START needs a registered instance of the caller's and a grant that has been active in its scope. */
#ifndef LAPSE_STORE_POINTS_H
#define LAPSE_STORE_POINTS_H

#include "proto/command/point.h"

struct store;

/* All slices are valid until the next apply. */

bool store_point_get(const struct store *store, struct random_id instance, struct point *point);
bool store_point_is_locked(const struct store *store, struct slice id);
/* Point `i` in canonical order (id, then revision); false past the end. O(log n). */
bool store_point_at(const struct store *store, uint32_t i, struct point *point);
uint32_t store_points(const struct store *store);
/* The place of the first point behind (id, revision) in that order, whether such a point is there or not. */
uint32_t store_point_behind(const struct store *store, struct slice id, uint64_t revision);
/* The oldest point whose revision is above `revision`. False: there is none. O(log n). */
bool store_point_after(const struct store *store, uint64_t revision, struct point *point);
/* A journal of the instances that were fenced or ended, for those who keep tables of points. It is not state: each
 * store counts from 0, also a restored one. `store_point_changes` is the number of the next change. `store_point_change`
 * takes a number below that; false: the journal has forgotten it, so look at all points. */
uint64_t store_point_changes(const struct store *store);
bool store_point_change(const struct store *store, uint64_t number, struct random_id *instance);
/* Visits the points whose scope overlaps `resource`, in canonical order, until the visitor returns false.
 * Returns false then. The time depends on the number of these points, not of all. */
typedef bool (*store_point_cb)(void *arg, const struct point *point);
bool store_points_over(const struct store *store, struct slice resource, store_point_cb visit, void *arg);
/* Whether `principal` is an enforcer that may guard all of `scope`. */
bool store_may_guard(const struct store *store, struct slice principal, struct slice scope);
/* Whether `principal`, an enforcer, may guard something that overlaps `resource`. */
bool store_guards(const struct store *store, struct slice principal, struct slice resource);

/* The oldest open barrier with an id above `after`, one of a bulk revocation at work included: begin with 0. False:
 * there is none. */
bool store_barrier_next_open(const struct store *store, uint64_t after, struct barrier *barrier);
uint32_t store_barriers_open(const struct store *store);
/* This function and the next evaluate an unsuccessful outcome again, against the current exposures. */
bool store_barrier_get(const struct store *store, uint64_t id, struct barrier *barrier);
/* The barrier of the command that ended the grant, or ended one above it, while both are kept. The end of a bulk
 * revocation has no barrier for each grant: there is one, whose id is the bulk revocation's. */
bool store_barrier_of(const struct store *store, struct grant_id grant, struct barrier *barrier);
/* Whether the instance is in scope of that open barrier and has no receipt yet. */
bool store_barrier_waits_for(const struct store *store, uint64_t id, struct random_id instance);
/* Finds the next instance that the barrier waits for, in the order of registration: begin with `*place` 0. It moves
 * `*place` behind that instance. False: there is none. */
bool store_barrier_next_waiting(const struct store *store, uint64_t id, uint32_t *place, struct random_id *instance);
/* Visits the receipts of a barrier; `point` is the id. Returns false when there is no such barrier. */
typedef void (*store_receipt_cb)(void *arg, const struct receipt *receipt, struct slice point);
bool store_barrier_receipts(const struct store *store, uint64_t id, store_receipt_cb visit, void *arg);

bool store_session_get(const struct store *store, struct random_id id, struct session *session);
/* A session's place among all: by the age of their points, and then by their ids. It is the same on all nodes. */
struct session_place {
    uint64_t point; /* the revision at which its point registered */
    struct random_id session;
};

/* Visits the open sessions behind `place` (zero: all), and moves it on; stops after `scan_max`, or when the visitor
 * returns false. Returns true when there may be more. */
typedef bool (*store_session_cb)(void *arg, const struct session *session);
bool store_session_list(const struct store *store, struct session_place *place, uint32_t scan_max,
                        store_session_cb visit, void *arg);

#endif
