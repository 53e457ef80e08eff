/* Finds the parts of a period for which denials may be missing. The counts of an enforcement point are complete only
 * where the nodes have its unbroken sequence of reports (lapse.v1.DenialProgress):
 *
 *   one ID:   ==not started== reports ==lost== reports ==crashed== ==absent== reports ==silent== now
 *
 * All times are cluster times. This module performs no I/O. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_DENIAL_GAPS_H
#define LAPSE_CLIENT_AUDIT_REPORTS_DENIAL_GAPS_H

#include <jansson.h>

#include "client/rpc.h"

struct denial_gaps;

/* Examines the points whose scope overlaps `resource`, which is borrowed, or all points if it is "". */
struct denial_gaps *denial_gaps_new(const char *resource, int64_t since_ms, int64_t until_ms);
/* Accepts NULL. */
void denial_gaps_free(struct denial_gaps *gaps);

/* Adds a point from the cluster's list, with an `ended_ms` of 0, or from an event POINT_ENDED. Add all points before
 * any progress. */
void denial_gaps_add_point(struct denial_gaps *gaps, const struct lapse_point *point, int64_t ended_ms);
/* Adds an item of any node. It may overlap earlier ones. */
void denial_gaps_add_progress(struct denial_gaps *gaps, const struct lapse_denial_progress *progress);
/* Returns whether a point with this ID has guarded the resource in the period. */
bool denial_gaps_has_point(const struct denial_gaps *gaps, const char *id);

/* Appends the gaps of all points to the array `list`, as results of denial_gap_new, and the time after the last point
 * was removed. Returns the longest lease of the connected points whose next report is needed, in milliseconds, or 0 if
 * there is none. */
uint32_t denial_gaps_list(struct denial_gaps *gaps, json_t *list);
/* Returns a new gap like use_gap_new, with the additional member "until_ms". */
json_t *denial_gap_new(const char *point, const char *cause, int64_t from_ms, int64_t until_ms, const char *words);

#endif
