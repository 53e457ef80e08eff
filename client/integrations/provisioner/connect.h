/* Connects to a database's servers, for role changes and for scans. `address` is the value of a `server` setting. Both
 * functions block for at most a few seconds, and return UNAVAILABLE with the library's error message. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_CONNECT_H
#define LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_CONNECT_H

#include "base/result.h"

/* `application` is the application_name, unless the address sets one. Close the connection with PQfinish. */
struct pg_conn; /* PGconn */
lapse_result connect_postgresql(const char *address, const char *application, struct pg_conn **connection,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* `timeout_s` also applies to each statement. Close the connection with mysql_close. */
struct st_mysql; /* MYSQL */
lapse_result connect_mariadb(const char *address, unsigned timeout_s, struct st_mysql **connection,
                             struct lapse_error *error) LAPSE_MUST_USE;

#endif
