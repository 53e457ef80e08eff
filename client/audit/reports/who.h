/* Finds the subjects that had access to a resource in a period. The result is a JSON document, from which all output
 * formats are generated.
 *
 *   records --who_add--> grants, their sessions and receipts --who_document--> JSON --> who_layout
 *
 * A grant gives access to its resource from its activation until it ends or reaches its deadline. Each record contains
 * the grant's complete state, so grants may arrive in any order, and records may be repeated. This module reads no
 * clock and no files. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_WHO_H
#define LAPSE_CLIENT_AUDIT_REPORTS_WHO_H

#include <jansson.h>

#include "client/audit/reports/layout.h"
#include "client/audit/reports/record_range.h"

struct who;

/* Creates a query for `from_ms` <= time < `to_ms`. A `to_ms` of INT64_MAX extends the period to the last record.
 * `resource` is a path, or a subtree that matches grants for any part of it. */
struct who *who_new(const char *resource, int64_t from_ms, int64_t to_ms);
/* Accepts NULL. */
void who_free(struct who *who);
/* Adds a record. The records of one grant must arrive in revision order. It is an audit_record_cb. */
void who_add(void *who, const struct lapse_audit_record *record, const json_t *event);
/* Declares that no active grant is missing. Call it after adding all active grants as events that contain only the
 * grant. */
void who_mark_live_complete(struct who *who);
/* Returns a new array with the IDs of the grants found so far. */
json_t *who_grants(const struct who *who);
/* Returns the revision at which the earliest grant found so far was activated, or 0 if there is none. */
uint64_t who_first(const struct who *who);

/* Returns the document as a new object. Its member "missing" describes access that the records cannot show. */
json_t *who_document(const struct who *who, const struct record_range *records, int64_t generated_ms);

/* Lays out a result of who_document. It is a layout_builder. */
void who_layout(struct layout *layout, const json_t *document);

#endif
