/* Rolls back prepared transactions, which outlive their sessions. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_PREPARED_TRANSACTIONS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_PREPARED_TRANSACTIONS_H

#include <pthread.h>

#include "client/limits.h"
#include "client/integrations/proxy/pg_servers.h"

#define PREPARED_TIME_SIZE 32

/* Rolls back the transactions that `role` prepared between two times, in seconds by the server's clock. Returns
 * false, and sets `error`, if some are left. It logs in as the role, which can take minutes (shared_role.h). */
bool prepared_transactions_roll_back_role(const struct proxy_database *database, const struct pg_server *pg_server,
                                          const char *role, const char *since, const char *until,
                                          struct lapse_error *error);

enum rollback_state { ROLLBACK_UNUSED, ROLLBACK_RUNNING, ROLLBACK_SUCCEEDED, ROLLBACK_FAILED };

/* A call of prepared_transactions_roll_back_role on its own thread, so that it delays no other termination. */
struct rollback {
    _Atomic(enum rollback_state) state; /* The thread owns `error` and `finished_ms` while it is running. */
    pthread_t thread;
    const struct proxy_database *database;
    struct pg_server server; /* Only its identity and its address are used. */
    char role[LIMIT_DATABASE_NAME + 1], since[PREPARED_TIME_SIZE], until[PREPARED_TIME_SIZE];
    struct lapse_error error;
    int64_t finished_ms;
};
/* A role has at most one rollback on each server. Zero-initialize the struct, and keep it until the process exits. */
struct rollbacks {
    struct rollback items[2 * LIMIT_DATABASE_ROLES];
};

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

enum prepared_outcome { PREPARED_GONE, PREPARED_PENDING, PREPARED_FAILED };
/* Starts or continues the rollback of the transactions. Names them in `error` unless they are gone.
 *
 * A session may prepare a transaction after the caller has listed it as harmless. A call therefore rolls back only the
 * transactions that the previous call has found. If it returns PREPARED_PENDING, the caller must update
 * `harmless_pids` and call it again. */
enum prepared_outcome prepared_transactions_roll_back(struct rollbacks *rollbacks,
                                                      const struct proxy_database *database,
                                                      struct pg_server *pg_server,
                                                      const struct prepared_transactions *transactions,
                                                      struct lapse_error *error);

#endif
