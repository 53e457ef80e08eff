/* Finds the grants whose uses a node has counted in memory, and has not recorded completely (lapse.v1.UseCounting).
 *
 *   STARTED ... FINISHED    complete
 *   STARTED ... STARTED     the node has lost its count, usually in a crash
 *   STARTED ...             the node still counts the uses; a gap if the grant has ended
 *
 * This module performs no I/O. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_NODE_GAPS_H
#define LAPSE_CLIENT_AUDIT_REPORTS_NODE_GAPS_H

#include <jansson.h>

#include "client/rpc.h"

/* Returns a new, empty tracker, which json_decref releases. */
json_t *node_gaps_new(void);
/* Adds the use of a USE_RECORDED event. Events must arrive once, in revision order. */
void node_gaps_add(json_t *tracker, const struct lapse_grant_use *use);
/* Returns whether a node has yet to send its last record of the grant. */
bool node_gaps_is_counting(const json_t *tracker, const char *grant_id);
/* Appends each gap of the grant to the array `list`, as a result of use_gap_new. */
void node_gaps_list(const json_t *tracker, const char *grant_id, bool has_ended, json_t *list);

#endif
