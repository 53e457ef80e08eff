/* Finds what was never used: grants that let nobody in at any door, and eligibility that nobody asked for, or whose
 * grants were never used. Reviews, reports and campaigns begin with it. Pure: no clock, no files.
 *
 *   points (use_gaps.h), then in any order: grants, eligibility, records --> findings, as JSON --> text, HTML
 *
 * A finding: {"finding", "eligibility" (its name, or ""), "grant" (the newest one's id, or ""), "who", "what", "number"
 * (of grants), "detail"}. They come in this order:
 *
 *   NEVER_USED          it is known: every door that could have let it in has reported. Grants first, active ones on top
 *   NEVER_ASKED         eligibility that no request has needed
 *   NO_USE_ON_RECORD    some door may have let it in without a record; `detail` says which
 *   USED                eligibility only, and only in a campaign's list */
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
/* Borrowed. */
struct use_gaps *unused_gaps(struct unused *unused);

/* Any event; those about one grant, point or eligibility in the order of revisions. */
void unused_add_event(struct unused *unused, const struct lapse_event *event);
/* The same from a record; a malformed one is left out. */
void unused_add_record(void *unused, const struct lapse_audit_record *record);
void unused_add_grant(void *unused, const struct lapse_grant *grant);
/* A grant that was passed on is not unused, however long ago that was. Returns when the oldest grant began that has no
 * use so far and may be a parent; INT64_MAX: there is none. Records from then on that were not added go to
 * unused_add_older_record, which takes only their grant's parent. */
int64_t unused_parents_since_ms(const struct unused *unused);
void unused_add_older_record(void *unused, const struct lapse_audit_record *record);
/* From the cluster's list, which counts requests. Events about eligibility are left out from then on. */
void unused_add_eligibility(struct unused *unused, const struct lapse_eligibility *eligibility);

/* Returns a new array of findings, about the grants that were active at some time from `from_ms` up to `to_ms`. The
 * grants of one subject for one resource share a finding. */
json_t *unused_findings(struct unused *unused, int64_t from_ms, int64_t to_ms);
/* Returns a new array with a finding for each eligibility that this campaign still waits for. */
json_t *unused_campaign_items(struct unused *unused, const struct lapse_campaign *campaign);

#define UNUSED_DETAIL_SIZE (USE_WHY_SIZE + 96)
/* For a grant without recorded use: whether it is known that it was never used. `detail` says it in words. */
bool unused_is_never(struct use_gaps *gaps, const struct use_span *span, char detail[UNUSED_DETAIL_SIZE]);

/* Adds a section with a table of findings. `total` is their number if `findings` has only the first ones. */
void unused_layout(struct layout *layout, const char *title, const json_t *findings, size_t total);

#endif
