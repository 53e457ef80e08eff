/* Sums the USE_RECORDED events of a grant, in total and for each enforcement point. It performs no I/O.
 *
 * {"count": 12, "first_ms": ..., "last_ms": ..., "points": {"edge-1": {"count": 12, "first_ms": ..., "last_ms": ...}}}
 */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_USE_SUM_H
#define LAPSE_CLIENT_AUDIT_REPORTS_USE_SUM_H

#include <jansson.h>
#include <stdbool.h>

#include "client/audit/reports/layout.h"

/* Returns a new, empty sum. */
json_t *use_sum_new(void);
/* Adds a USE_RECORDED event. Returns whether it is the first event of its point. */
bool use_sum_add(json_t *sum, const json_t *event);
/* Adds a fact for each point: "12 times at edge-1, from ... to ...". Adds `none` if there is no use. */
void use_sum_layout(struct layout *layout, const json_t *sum, const char *none);

/* The name of the check of the evidence that reports the uses without a session. */
#define USE_SUM_CHECK "Unrecorded uses"
#define USE_SUM_TEXT_SIZE 256
/* Writes the detail of that check for `n` uses, and returns `out`. */
const char *use_sum_describe_counted(int64_t n, char out[USE_SUM_TEXT_SIZE]);

#endif
