/* The metrics with the label `limit`, which show how full the store's tables are. Any thread may call these
 * functions. */
#ifndef LAPSE_NODE_SHARED_LIMIT_METRICS_H
#define LAPSE_NODE_SHARED_LIMIT_METRICS_H

#include "base/exposition.h"

struct store_limit;

/* Copies the STORE_LIMITS rows of store_list_limits. */
void limit_metrics_set(const struct store_limit *limits);
/* Writes no samples before the first limit_metrics_set. */
void limit_metrics_write(struct exposition *page);

#endif
