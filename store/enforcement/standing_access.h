/* Standing access: database privileges that exist without a grant, as reported by enforcement points. */
#ifndef LAPSE_STORE_ENFORCEMENT_STANDING_ACCESS_H
#define LAPSE_STORE_ENFORCEMENT_STANDING_ACCESS_H

#include "store/changes/objects.h"

/* Validates a report of standing access. */
lapse_result standing_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores a scan and its findings. */
lapse_result standing_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates scans in a snapshot, and removes them when they expire. */
extern const struct object_module standing_scan_module;
/* Validates findings in a snapshot. */
extern const struct object_module standing_finding_module;

#endif
