/* Adds up the denials of all nodes and enforcement points, for `lapse denials`. This module performs no I/O. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_DENIAL_ROWS_H
#define LAPSE_CLIENT_AUDIT_REPORTS_DENIAL_ROWS_H

#include <jansson.h>

#include "client/rpc.h"

/* Returns a new, empty table, which json_decref releases. */
json_t *denial_rows_new(void);
/* Adds an item of ListDenialsResponse.denials. */
void denial_rows_add(json_t *table, const struct lapse_refusal *refusal);
/* Returns a new array with one row for each subject, resource, action, reason and mode, the most frequent first.
 * lapse(1) lists the members. Appends one gap for each point with an overflow to the array `gaps`. `since_ms` and
 * `until_ms` are those of the request. */
json_t *denial_rows_list(json_t *table, int64_t since_ms, int64_t until_ms, json_t *gaps);

#endif
