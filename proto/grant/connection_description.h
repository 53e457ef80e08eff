/* The description of a session that represents a client's connections to a reverse proxy. An agent writes it, and a
 * node reads the resource from it, because a stored session names only its grant, which may be for a pattern.
 *
 *   connections from 10.2.0.7 to web/reports
 *   connections from 10.2.0.7                    for any resource of the grant
 *
 * These functions are pure. */
#ifndef LAPSE_PROTO_GRANT_CONNECTION_DESCRIPTION_H
#define LAPSE_PROTO_GRANT_CONNECTION_DESCRIPTION_H

#include "base/bytes.h"
#include "base/limits.h"

#define CONNECTION_DESCRIPTION_SIZE (LIMIT_SESSION_DESCRIPTION + 1)

/* Writes a description that is always valid for a session. `address` is an IP address. `resource` is omitted if it is
 * empty or not printable, and is replaced with the pattern of an enclosing subtree if it is too long. */
void connection_description_format(struct slice address, struct slice resource,
                                   char description[CONNECTION_DESCRIPTION_SIZE]);
/* Returns the resource or pattern in a description, as a part of `description`. Returns an empty slice if it has none,
 * or if it describes another kind of session. */
struct slice connection_description_find_resource(struct slice description);

#endif
