/* A grant's use as its story tells it: the records USE_RECORDED, added up for each point. Pure.
 *
 *   {"count": 12, "first_ms": ..., "last_ms": ..., "points": {"edge-1": {"count": 12, "first_ms": ..., "last_ms": ...}}} */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_USE_SUM_H
#define LAPSE_CLIENT_AUDIT_REPORTS_USE_SUM_H

#include <jansson.h>
#include <stdbool.h>

#include "client/audit/reports/layout.h"

/* Returns a new sum of nothing. */
json_t *use_sum_new(void);
/* Adds an event USE_RECORDED. Returns whether it is the first one of its point. */
bool use_sum_add(json_t *sum, const json_t *event);
/* Adds a fact for each point: "12 times at edge-1, from ... to ...". Adds `none` if there is no use. */
void use_sum_layout(struct layout *layout, const json_t *sum, const char *none);

#endif
