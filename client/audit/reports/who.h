/* Finds who had access to a resource in a period from records, into one JSON document, from which all formats are
 * made.
 *
 *   records --who_add--> grants, their sessions and receipts --who_document--> JSON --> who_layout
 *
 * A grant gives access to its resource from its activation to its end or deadline. Each record has the grant's whole
 * state, so grants may come in any order, and records twice. Pure: no clock, no files. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_WHO_H
#define LAPSE_CLIENT_AUDIT_REPORTS_WHO_H

#include <jansson.h>

#include "client/audit/reports/layout.h"
#include "client/audit/reports/record_range.h"

struct who;

/* `resource`: a path, or a subtree, which includes grants for any part of it. `from_ms` <= time < `to_ms`; INT64_MAX:
 * up to the last record. */
struct who *who_new(const char *resource, int64_t from_ms, int64_t to_ms);
/* Accepts NULL. */
void who_free(struct who *who);
/* Adds the next record; those of one grant in the order of revisions. An audit_record_cb. */
void who_add(void *who, const struct lapse_audit_record *record, const json_t *event);
/* Call when all active grants were added, as events with the grant only: then no active grant is missing. */
void who_knows_live(struct who *who);
/* Returns a new array with the ids of the grants found so far. */
json_t *who_grants(const struct who *who);
/* The revision at which the first of them became active; 0: none. */
uint64_t who_first(const struct who *who);

/* Returns a new object. "missing" describes access that the records can't show. */
json_t *who_document(const struct who *who, const struct record_range *records, int64_t made_ms);

/* Lays out a result of who_document. A layout_builder. */
void who_layout(struct layout *layout, const json_t *document);

#endif
