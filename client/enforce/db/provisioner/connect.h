/* Connections to a database's servers, for the work with roles and for scans. `address`: a `server` of the settings. Both
 * block for a few seconds at most. UNAVAILABLE with what the library said. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_CONNECT_H
#define LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_CONNECT_H

#include "base/result.h"

/* `application`: its application_name, unless the address has one. PQfinish it. */
struct pg_conn; /* PGconn */
lapse_result connect_postgresql(const char *address, const char *application, struct pg_conn **connection,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* `timeout_s`: for each statement, too. mysql_close it. */
struct st_mysql; /* MYSQL */
lapse_result connect_mariadb(const char *address, unsigned timeout_s, struct st_mysql **connection,
                             struct lapse_error *error) LAPSE_MUST_USE;

#endif
