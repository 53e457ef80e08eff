/* What a server's catalogs say about standing access. Each scan is one statement, so it sees one moment, and it only reads.
 *
 * Both block for LIMIT_STANDING_STATEMENT_MS and a little more at most. The connection is for this scan alone, and stays the
 * caller's. After a failure `findings` means nothing. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_SCANNER_SERVERS_H
#define LAPSE_CLIENT_ENFORCE_DB_SCANNER_SERVERS_H

#include "client/enforce/common/databases.h"
#include "client/enforce/db/scanner/findings.h"

/* What is Lapse's own at the server, beside the account that the connection has. */
struct standing_own {
    const struct database_role *roles;
    uint32_t n_roles;
    bool gives_roles;     /* a provisioner; a proxy logs in as them */
    bool switches_logins; /* a provisioner with login = yes */
    const char *people;   /* the role that only says that an account is a person's; "": none */
};

struct pg_conn; /* PGconn */
lapse_result standing_scan_postgresql(struct pg_conn *connection, const struct standing_own *own,
                                      struct findings *findings, struct lapse_error *error) LAPSE_MUST_USE;

/* MariaDB doesn't keep who gave a role. So the caller says who has one of Lapse's roles from somebody else, by
 * standing_add_by_hand(); `by_hand` begins empty. */
struct st_mysql; /* MYSQL */
lapse_result standing_add_by_hand(struct buf *by_hand, const char *account, const char *role) LAPSE_MUST_USE;
lapse_result standing_scan_mariadb(struct st_mysql *connection, const struct standing_own *own, struct slice by_hand,
                                   struct findings *findings, struct lapse_error *error) LAPSE_MUST_USE;

#endif
