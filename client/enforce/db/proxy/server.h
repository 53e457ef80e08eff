/* The database's server, by libpq: it knows all ways to log in, so the proxy has none of its own. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_SERVER_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_SERVER_H

#include <libpq-fe.h>

#include "client/limits.h"
#include "client/enforce/db/proxy/config.h"

struct server_login {
    const char *role;
    const char *application; /* its application_name */
    /* Settings to begin with: NAME=VALUE, a NUL behind each and one more; NULL: none. They outrank the file's. */
    const char *wishes;
    const char *at;  /* only this one of several, HOST:PORT; NULL or "": the one that takes writes */
    bool for_people; /* with the settings of the database and the file; otherwise none disturbs the proxy's own work */
};

/* Blocks for some seconds at most. UNAVAILABLE with what the server said. The connection is the caller's: PQfinish. */
lapse_result server_connect(const struct proxy_database *database, const struct server_login *login,
                            PGconn **connection, struct lapse_error *error) LAPSE_MUST_USE;
/* Doesn't wait: PQconnectPoll follows, and knows no limit of time. */
PGconn *server_begin(const struct proxy_database *database, const struct server_login *login);
/* One statement; the first value of its result, "" for none. UNAVAILABLE with what the server said; RESOURCE_EXHAUSTED
 * when it has no memory, no disk or no connections left. */
lapse_result server_ask(PGconn *connection, const char *sql, const char *const *parameters, int n, char *value,
                        size_t size, struct lapse_error *error) LAPSE_MUST_USE;
/* {"orders_read","orders_write"}: one more in an array for a statement's parameter, which is "" to begin with. False:
 * it has no room for it. */
bool server_add_name(char *array, size_t size, struct slice name);
/* "10.0.0.7, replica2": each of them, as far as there is room. Afterwards it is an array also when there are none. */
void server_add_list(char *array, size_t size, const char *list);
#define SERVER_NAMES_SIZE(n) ((n) * (2 * LIMIT_DATABASE_NAME + 3) + 2)
#endif
