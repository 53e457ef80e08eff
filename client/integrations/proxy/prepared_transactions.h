/* Rolls back prepared transactions, which outlive their sessions. Each function may block for some seconds. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_PREPARED_TRANSACTIONS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_PREPARED_TRANSACTIONS_H

#include "client/limits.h"
#include "client/integrations/proxy/pg_servers.h"

/* Rolls back the transactions that `role` prepared between two times, in seconds by the server's clock. Returns
 * false, and sets `error`, if some are left. */
bool prepared_transactions_roll_back_role(const struct proxy_database *database, const struct pg_server *pg_server,
                                          const char *role, const char *since, const char *until,
                                          struct lapse_error *error);

/* Selects the transactions that a session may have prepared. */
struct prepared_transactions {
    /* The OIDs of the role with which the session has logged in, and of its action's role. Either can own a
     * transaction. A session role may have been dropped already. */
    unsigned role, action_role;
    const char *since; /* The start of the session, in seconds by the server's clock. */
    /* The PIDs of this proxy's sessions that cannot own a transaction that is still in use, as an array. */
    const char *harmless_pids;
    /* PREPARED_TIME_SIZE bytes that the caller retains between calls, initially an empty string. They hold the time of
     * the newest transaction that the previous call has found. */
    char *found_until;
};
#define PREPARED_TIME_SIZE 32
/* Rolls the transactions back. Returns false, and names them in `error`, if some are left.
 *
 * A session may prepare a transaction after the caller has listed it as harmless. A call therefore rolls back only the
 * transactions that the previous call has found. If it returns false with a time in `found_until`, the caller must
 * update `harmless_pids` and call it again. */
bool prepared_transactions_roll_back(const struct proxy_database *database, struct pg_server *pg_server,
                                     const struct prepared_transactions *transactions, struct lapse_error *error);

#endif
