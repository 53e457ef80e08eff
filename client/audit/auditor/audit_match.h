/* Matches records: with a query, as a node does in its database, or with the filter of a bulk revocation. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_MATCH_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_MATCH_H

#include <jansson.h>

#include "client/rpc.h"

/* Whether an event (lapse.v1.Event) matches the filter, without its times. */
bool audit_match(const struct lapse_audit_filter *filter, const json_t *event);

/* The reason of a grant that ended because its parent did. */
#define AUDIT_PARENT_ENDED "parent ended"

/* Whether a resource is everything ("*") or a whole top level ("db/" and an asterisk): access that an auditor should look
 * at. */
bool audit_resource_is_wide(const char *resource);

#endif
