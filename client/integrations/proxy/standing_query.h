/* Reads standing access from a server's catalogs with a single read-only statement, which sees one point in time. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_STANDING_QUERY_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_STANDING_QUERY_H

#include "client/integrations/proxy/config.h"

/* Connects as the control role, adds the server's rows to `findings`, and disconnects. The statement blocks for at most
 * slightly more than LIMIT_STANDING_STATEMENT_MS. After a failure, `findings` is unspecified. */
lapse_result standing_query_database(const struct proxy_database *database, struct scanner_findings *findings,
                                     struct lapse_error *error) LAPSE_MUST_USE;

#endif
