/* Searches verified records, with the same result as a query of a node's database. */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_RECORD_SEARCH_H
#define LAPSE_CLIENT_AUDIT_RECORDS_RECORD_SEARCH_H

#include "client/audit/records/audit_source.h"

/* Passes at most `limit` matching records to `on_record`, in revision order. The filter's times are absolute, and 0
 * means no bound. With `in_force`, the output starts with the ACTIVATED record of each grant that is active at the
 * start of the period. */
lapse_result record_search(const struct audit_source *source, const struct lapse_audit_filter *filter, bool in_force,
                           size_t limit, void (*on_record)(void *arg, const struct lapse_audit_record *record),
                           void *arg, struct lapse_error *error) LAPSE_MUST_USE;

#endif
