/* Derives exposures from the reports, confirmations and departures of enforcement points. */
#ifndef LAPSE_STORE_ENFORCEMENT_EXPOSURE_EVIDENCE_H
#define LAPSE_STORE_ENFORCEMENT_EXPOSURE_EVIDENCE_H

#include "store/state/apply.h"

/* Validates an enforcement point's report of exposures. */
lapse_result exposures_validate_report(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Opens and resolves exposures according to an enforcement point's report. */
lapse_result exposures_apply_report(struct apply *apply) LAPSE_MUST_USE;
/* Records that the registered instance `point` has confirmed `revision` (RECEIPT_ENFORCED), or has failed to confirm it
 * within its lease (RECEIPT_FAILED). */
void exposures_note_receipt(struct apply *apply, uint32_t point, uint64_t revision, const struct receipt *receipt);
/* Returns true if the exposure is an EXPOSURE_ABSENT that lists no grants (`widened`), and the store may no longer have
 * every grant that its instance used. Only the grants that an exposure lists are protected from removal. */
bool exposure_may_have_lost_grants(const struct store *store, const struct exposure *exposure);
/* Opens an exposure if the work of a removed instance may continue (E3). Call this function right after the event
 * POINT_ENDED. `confirmed` is the last revision that the instance confirmed, or 0 if that is unknown. */
void exposures_note_end(struct apply *apply, uint32_t point, enum point_end end, uint64_t confirmed);

#endif
