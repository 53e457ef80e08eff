/* Matches records against a filter, in the same way as a node's database query. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_MATCH_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_MATCH_H

#include <jansson.h>

#include "client/rpc.h"

/* Returns whether an event (lapse.v1.Event) matches the filter. The filter's times are ignored. */
bool audit_match(const struct lapse_audit_filter *filter, const json_t *event);

/* The reason that is recorded for a grant that ended together with its parent. */
#define AUDIT_PARENT_ENDED "parent ended"

/* Returns whether a resource is "*" or a whole top-level subtree ("db/" and an asterisk). An auditor should review such
 * access. */
bool audit_resource_is_wide(const char *resource);

#endif
