/* The commands that register and remove enforcement points, and that record their receipts and sessions.
 * store/points.h has the rules. */
#ifndef LAPSE_STORE_ENFORCEMENT_APPLY_POINTS_H
#define LAPSE_STORE_ENFORCEMENT_APPLY_POINTS_H

#include "store/state/apply.h"

/* Fences the live instances with this ID, with one event each. Their leases are no longer renewed. */
void points_fence(struct apply *apply, struct slice id);
/* Registers an instance of an enforcement point, and fences earlier instances with the same ID. */
lapse_result points_apply_register(struct apply *apply) LAPSE_MUST_USE;
/* Activates a synchronizing instance. The outcome's revision is that of the activation, or a later one. */
lapse_result points_apply_activate(struct apply *apply) LAPSE_MUST_USE;
/* After a restore: registers one instance of `principal` that represents all points that registered after the backup,
 * and opens an exposure for the sessions that those points may still have. */
void points_register_unknown(struct apply *apply, struct slice principal);
/* Records receipts of enforcement points in their barriers. */
lapse_result points_apply_receipts(struct apply *apply) LAPSE_MUST_USE;
/* Removes an instance of an enforcement point. Open barriers then no longer wait for its confirmation. */
lapse_result points_apply_deregister(struct apply *apply) LAPSE_MUST_USE;
/* Records a session that an enforcement point has opened. */
lapse_result sessions_apply_start(struct apply *apply) LAPSE_MUST_USE;
/* Records that an enforcement point has closed a session. */
lapse_result sessions_apply_end(struct apply *apply) LAPSE_MUST_USE;
/* Emits the event that instructs an enforcement point to terminate a session. */
lapse_result sessions_apply_terminate(struct apply *apply) LAPSE_MUST_USE;
/* Continues to record the receipts of the oldest deregistered instance for which barriers still wait. */
void points_advance(struct apply *apply);

#endif
