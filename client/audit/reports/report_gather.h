/* Counts access in a period from records, into one JSON document, from which all formats are made.
 *
 *   records, live grants --report_add--> what stands, each grant as it was last --report_document--> JSON --> report_layout
 *
 * A grant's last record has its whole state: who requested, approved and ended it, when and why. So REQUESTED,
 * APPROVED and ACTIVATED are needed for active grants only, and report_add_grant replaces them. Of all other types
 * it needs the records from revision 1 to the period's end, to know the roles, locks and sessions in between. If the
 * records begin later the document says so, and doesn't count what is unknown. Pure: no clock, no files. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_REPORT_GATHER_H
#define LAPSE_CLIENT_AUDIT_REPORTS_REPORT_GATHER_H

#include <jansson.h>

#include "client/audit/reports/layout.h"
#include "client/audit/reports/record_range.h"
#include "client/audit/reports/unused.h"

/* An active grant that lasts longer counts as standing access. */
#define REPORT_LONG_MS (8LL * 3600 * 1000)
/* Grants of one subject for one resource with shorter gaps count as one renewed access, which is listed from
 * REPORT_RENEWALS grants on. */
#define REPORT_RENEWAL_GAP_MS (3600LL * 1000)
#define REPORT_RENEWALS 3
/* A probe reports each hour. One that has said nothing for so long is named, until it has been silent for a week longer than
 * the period. */
#define REPORT_DOOR_SILENT_MS (2LL * 3600 * 1000)
#define REPORT_DOOR_REMEMBERED_MS (7LL * 24 * 3600 * 1000)
/* Lists have at most so many items, and the total number. */
#define REPORT_LIST 100

struct report;

/* `from_ms` <= time < `to_ms`; INT64_MAX: up to the last record. */
struct report *report_new(int64_t from_ms, int64_t to_ms);
/* Accepts NULL. */
void report_free(struct report *report);
/* Adds the next record; those about one grant, session or name in the order of revisions. `event`: the record's event
 * as JSON, or NULL. An audit_record_cb. */
void report_add(void *report, const struct lapse_audit_record *record, const json_t *event);
/* Adds a grant in its current state. */
void report_add_grant(void *report, const struct lapse_grant *grant);
/* For what the cluster tells beside records: its points and eligibility. Borrowed. */
struct unused *report_unused(struct report *report);
/* Revision of an invalid record; 0: none. */
uint64_t report_malformed(const struct report *report);
/* Returns a new object. `records`: all records that were searched, also those that were not needed. */
json_t *report_document(struct report *report, const struct record_range *records, int64_t made_ms);

/* The percentile of `n` sorted values: the smallest one that at least `percent` of them don't exceed; 0 for none. */
int64_t report_percentile(const int64_t *sorted, size_t n, double percent);

/* Lays out a result of report_document. A layout_builder. */
void report_layout(struct layout *layout, const json_t *document);

#endif
