/* Searches verified records, with the result that a node gives from its database. */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_RECORD_SEARCH_H
#define LAPSE_CLIENT_AUDIT_RECORDS_RECORD_SEARCH_H

#include "client/audit/records/audit_source.h"

/* Passes at most `limit` matching records to `on_record`, in the order of revisions. The filter's times are absolute;
 * 0: none. `in_force`: first the ACTIVATED of each grant that is active when the period begins. */
lapse_result record_search(const struct audit_source *source, const struct lapse_audit_filter *filter, bool in_force,
                           size_t limit, void (*on_record)(void *arg, const struct lapse_audit_record *record),
                           void *arg, struct lapse_error *error) LAPSE_MUST_USE;

#endif
