/* Finds unused access: grants that were not used at any enforcement point, and eligibilities that no request needed or
 * whose grants were never used. Reviews, reports and campaigns start with these findings. This module reads no clock
 * and no files.
 *
 *   points (use_gaps.h), then in any order: grants, eligibilities, records --> findings as JSON --> text, HTML
 *
 * A finding has the members "finding", "eligibility" (its name, or ""), "grant" (the ID of the newest grant, or ""),
 * "who", "what", "number" (of grants) and "detail". A finding that still awaits a report also has "final_ms", the time
 * by which that report arrives. The findings are in this order:
 *
 *   NEVER_USED          proven, because every point in scope has reported; grants come first, active ones on top
 *   NEVER_REQUESTED         an eligibility that no request has needed
 *   NO_USE_ON_RECORD    a point may have admitted a use without recording it; "detail" names the point
 *   USED                only for eligibilities, and only in a campaign's list
 */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_UNUSED_H
#define LAPSE_CLIENT_AUDIT_REPORTS_UNUSED_H

#include <jansson.h>
#include <stdio.h>

#include "client/audit/reports/layout.h"
#include "client/audit/reports/use_gaps.h"
#include "client/rpc.h"

struct unused;

struct unused *unused_new(void);
/* Accepts NULL. */
void unused_free(struct unused *unused);
/* Returns the periods in which uses may have gone unrecorded (use_gaps.h). The result is borrowed. */
struct use_gaps *unused_gaps(struct unused *unused);

/* Appends the gaps of enforcement points and nodes in the records of a grant to the array `list`. */
void unused_list_gaps(struct unused *unused, const char *grant_id, const struct use_span *span, json_t *list);

/* Adds an event of any type. The events of one grant, point or eligibility must arrive in revision order. */
void unused_add_event(struct unused *unused, const struct lapse_event *event);
/* Like unused_add_event, for a record. A malformed record is ignored. */
void unused_add_record(void *unused, const struct lapse_audit_record *record);
void unused_add_grant(void *unused, const struct lapse_grant *grant);
/* Returns the activation time of the oldest grant that has no use so far and may have been delegated, or INT64_MAX if
 * there is none. A delegated grant counts as used, however long ago it was delegated. Pass the records since the
 * returned time that were not added yet to unused_add_older_record, which only marks their grant's parent as used. */
int64_t unused_parents_since_ms(const struct unused *unused);
void unused_add_older_record(void *unused, const struct lapse_audit_record *record);
/* Adds an eligibility from the cluster's list, which includes its request count. Eligibility events are ignored
 * afterwards. */
void unused_add_eligibility(struct unused *unused, const struct lapse_eligibility *eligibility);

/* Returns a new array of findings for the grants that were active at any time from `from_ms` to `to_ms`. The grants of
 * one subject for one resource share a finding. */
json_t *unused_findings(struct unused *unused, int64_t from_ms, int64_t to_ms);
/* Returns a new array with a finding for each eligibility that still awaits certification in this campaign. */
json_t *unused_campaign_items(struct unused *unused, const struct lapse_campaign *campaign);

#define UNUSED_DETAIL_SIZE (USE_REASON_SIZE + 96)
/* Explains a result of use_gaps_evaluate for a grant without recorded use. Returns `detail`. */
const char *unused_explain(const struct use_knowledge *known, char detail[UNUSED_DETAIL_SIZE]);

/* Adds a section with a table of findings. `total` is the number of all findings, because `findings` may be
 * truncated. */
void unused_layout(struct layout *layout, const char *title, const json_t *findings, size_t total);

#endif
