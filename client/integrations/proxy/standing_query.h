/* Reads standing access from a server's catalogs. Each scan is a single read-only statement, so it sees one point in
 * time.
 *
 * Both scans block for at most slightly more than LIMIT_STANDING_STATEMENT_MS. The connection must be dedicated to the
 * scan, and the caller keeps ownership of it. After a failure, `findings` is unspecified. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_STANDING_QUERY_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_STANDING_QUERY_H

#include "client/integrations/common/databases.h"
#include "client/integrations/proxy/standing_findings.h"

/* Describes what belongs to Lapse on the server, in addition to the connection's own account. */
struct standing_own {
    const struct database_role *roles;
    uint32_t n_roles;
    bool gives_roles;     /* True for a provisioner. A proxy logs in as the roles instead. */
    bool switches_logins; /* True for a provisioner with login = yes. */
    const char *people;   /* The role that only marks an account as a person's, or "". */
};

struct pg_conn; /* PGconn */
lapse_result standing_scan_postgresql(struct pg_conn *connection, const struct standing_own *own,
                                      struct scanner_findings *findings, struct lapse_error *error) LAPSE_MUST_USE;

#endif
