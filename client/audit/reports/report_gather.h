/* Aggregates the access in a period from audit records into a JSON document, from which all output formats are
 * generated.
 *
 *   records, live grants --report_add--> last state of objects and grants --report_document--> JSON --> report_layout
 *
 * A grant's last record contains its complete state, including its requester, its approvers, and how and when it ended.
 * The REQUESTED, APPROVED and ACTIVATED records are therefore needed only for active grants, and report_add_grant can
 * replace them. Records of all other types are needed from revision 1 to the end of the period, to reconstruct roles,
 * locks and sessions. If the records start later, the document states that and does not count what is unknown. This
 * module reads no clock and no files. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_REPORT_GATHER_H
#define LAPSE_CLIENT_AUDIT_REPORTS_REPORT_GATHER_H

#include <jansson.h>

#include "client/audit/reports/layout.h"
#include "client/audit/reports/record_range.h"
#include "client/audit/reports/unused.h"

/* An active grant whose duration exceeds this counts as standing access. */
#define REPORT_LONG_MS (8LL * 3600 * 1000)
/* Grants of one subject for one resource with gaps of at most this length count as renewals. A sequence of at least
 * REPORT_RENEWALS grants is listed. */
#define REPORT_RENEWAL_GAP_MS (3600LL * 1000)
#define REPORT_RENEWALS 3
/* A probe target is listed as untested if its last report is older than this; a prober reports every hour. The target
 * is dropped from the list once that report is more than a week older than the period. */
#define REPORT_PROBE_STALE_MS (2LL * 3600 * 1000)
#define REPORT_PROBE_RETENTION_MS (7LL * 24 * 3600 * 1000)
/* Maximum number of items in a list. The document also has the total. */
#define REPORT_LIST 100

struct report;

/* Creates a report for `from_ms` <= time < `to_ms`. A `to_ms` of INT64_MAX extends the period to the last record. */
struct report *report_new(int64_t from_ms, int64_t to_ms);
/* Accepts NULL. */
void report_free(struct report *report);
/* Adds a record. The records of one grant, session or named object must arrive in revision order. `event` is the
 * record's event as JSON, or NULL. It is an audit_record_cb. */
void report_add(void *report, const struct lapse_audit_record *record, const json_t *event);
/* Adds a grant in its current state. */
void report_add_grant(void *report, const struct lapse_grant *grant);
/* Returns the report's analysis of unused access (borrowed), to which the caller adds the cluster's current points and
 * eligibilities. */
struct unused *report_unused(struct report *report);
/* Returns the revision of a malformed record, or 0 if there was none. */
uint64_t report_malformed(const struct report *report);
/* Returns the document as a new object. `records` is the whole range that was searched, including skipped records. */
json_t *report_document(struct report *report, const struct record_range *records, int64_t generated_ms);

/* Returns the smallest of the `n` sorted values that at least `percent` percent of them do not exceed, or 0 if `n` is
 * 0. */
int64_t report_percentile(const int64_t *sorted, size_t n, double percent);

/* Lays out a result of report_document. It is a layout_builder. */
void report_layout(struct layout *layout, const json_t *document);

#endif
