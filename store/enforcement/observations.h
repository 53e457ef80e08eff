/* Maintains the exposures of the kind EXPOSURE_OBSERVED (rule E11 in docs/design/exposures.md). Only a store at feature
 * level 7 has them. */
#ifndef LAPSE_STORE_ENFORCEMENT_OBSERVATIONS_H
#define LAPSE_STORE_ENFORCEMENT_OBSERVATIONS_H

#include "store/state/apply.h"

/* Opens, updates or resolves the exposure of the report's observation. `point` is the reporting instance. */
void observation_apply_report(struct apply *apply, const struct point *point, const struct exposure_report *report);
/* Records that the registered instance `item` has failed to confirm a barrier, so that its list of subjects may be
 * outdated. */
void observation_note_unconfirmed(struct store *store, uint32_t item);
/* Records that the instance `item` has ended. Call it right after the event POINT_ENDED. */
void observation_note_end(struct store *store, uint32_t item);
/* Returns true if the instance `item` has reported that it permits every request. Such an instance has registered as
 * check-only, but its exposure replaces the rules for check-only points. */
bool point_only_observes(const struct store *store, uint32_t item);

#endif
