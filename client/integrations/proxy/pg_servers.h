/* The watchdog's view of the servers on which a database's sessions run, with one connection to each.
 *
 * Usually there is one server. After a failover the address leads to another one, while sessions may continue on the
 * old one. The old server is tracked until none of its sessions is left. A server is identified by what it reports
 * about itself, not by its address. All functions may block for a few seconds. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_SERVERS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_SERVERS_H

#include "client/integrations/common/server_fingerprint.h"
#include "client/integrations/proxy/server.h"

#define PG_SERVERS_MAX 8
/* Interval between the checks of a standby's replay. */
#define PG_SERVERS_REPLAY_CHECK_MS 200
#define PG_LSN_SIZE sizeof "FFFFFFFF/FFFFFFFF"

struct pg_server {
    PGconn *connection;                    /* NULL if the connection is lost or was never opened. */
    char identity[96];                     /* Result of pg_server_identity, or "" if this slot is unused. */
    char at[SERVER_ADDRESS_SIZE];          /* HOST:PORT, if several servers are configured. */
    struct server_fingerprint fingerprint; /* As of when the connection was opened. */
    int64_t started_ms;                    /* The server started no later than this time. */
    int64_t running_ms;                    /* The server was still running at or after this time. */
    bool is_replaced;                      /* `at` now leads to a different server. */
    uint32_t n_publications; /* Number of times that this connection has published its claims (claims.h). */
    bool prepares;           /* Prepared transactions, which outlive their session, are enabled. */
    bool keeps_locks; /* The connection holds the locks that a termination needs (pg_locks.h) in an open transaction. */
    /* Another session waits for the open transaction. The connection is closed when a new one has the same locks. */
    bool needs_new_connection;
    /* A standby's replay position at the last check, or "" if it had nothing to replay, and the time of that check. */
    char replay_lsn[PG_LSN_SIZE];
    int64_t replay_checked_ms;
    char yielded_lsn[PG_LSN_SIZE]; /* The position of the last stall for which the connection was replaced. */
    bool has_snapshot;             /* The last statement's snapshot may remain. */
    bool restarted;                /* Set when a restart is detected. The caller clears it. */
    uint32_t n;                    /* Number of sessions on this server, which the caller maintains. */
    PGconn *reconnecting;          /* Reconnection attempt in progress, or NULL. */
    PostgresPollingStatusType step;
    int64_t lost_ms, again_ms;        /* When the connection was lost, and when `reconnecting` times out. */
    int64_t blocked_ms;               /* Since when the connection has been blocked, or 0. */
    struct lapse_error blocked_error; /* The reason for `blocked_ms`. */
    bool is_termination_blocked;      /* The caller sets it, with `blocked_error`, for each round of terminations. */
};

struct pg_servers {
    const struct proxy_database *database;
    const char *application; /* The application_name of the connections to the servers. */
    struct pg_server items[PG_SERVERS_MAX];
    int current; /* Index of the server on which new sessions are expected. */
    int64_t yield_ms;
};

/* Connects to the current server if necessary. Returns UNAVAILABLE with the cause, also if a pooler is in between. */
lapse_result pg_servers_connect(struct pg_servers *pg_servers, struct lapse_error *error) LAPSE_MUST_USE;
/* Opens a new connection, and makes the server that it reaches the current one. */
void pg_servers_refresh_current(struct pg_servers *pg_servers);
/* Advances the reconnection to lost servers, and the replacement of connections. It does not wait, because a dead
 * machine would delay terminations on other servers. Servers without sessions are dropped. Returns true if it must be
 * called again soon. */
bool pg_servers_reconnect(struct pg_servers *pg_servers);

/* Sets `needs_new_connection` for each standby whose replay has stalled, because the replay may be waiting for the open
 * transaction. Call it every PG_SERVERS_REPLAY_CHECK_MS while it returns true, which means that there is a standby. */
bool pg_servers_check_replay(struct pg_servers *pg_servers);
/* Releases the snapshots that would conflict with the replay of a standby. Call it before a pause. */
void pg_servers_release_snapshots(struct pg_servers *pg_servers);

/* Receives the space-separated PIDs of the backends that hold or await an exclusive lock on a system catalog. Returns
 * true if it will terminate one of them. */
typedef bool (*pg_lockers_cb)(void *arg, const struct pg_server *pg_server, const char *pids);
/* Releases and reacquires the reserved locks (pg_locks.h) if an administrator is waiting for them, and cancels the
 * waiting statements of other roles. Does neither if `terminate` returns true. Sets `needs_new_connection`. Call it
 * periodically. */
void pg_servers_manage_locks(struct pg_servers *pg_servers, pg_lockers_cb terminate, void *arg);
/* Returns true, and sets `error`, if the connection has been unable to reserve its locks or to verify terminations
 * for some seconds. */
bool pg_server_is_blocked(const struct pg_server *pg_server, struct lapse_error *error);

/* Renames the connections after the proxy has exited, so that the next proxy does not mistake this watchdog for one
 * that supervises sessions. */
void pg_servers_rename(struct pg_servers *pg_servers);

/* Runs one statement and copies the first value of its result. On failure, returns false and sets `error`. The
 * connection is then dropped, unless the server has only run out of a resource or a lock has timed out. */
bool pg_server_query(struct pg_server *pg_server, const char *sql, const char *const *parameters, int n, char *value,
                     size_t size, struct lapse_error *error);

/* Runs statements without parameters in the open transaction. A failure does not abort that transaction, so it keeps
 * its locks. Returns false on failure. */
bool pg_server_try(struct pg_server *pg_server, const char *sql);
/* Returns true if both servers have the same system identifier, as a primary and its standbys do. */
bool pg_server_has_same_origin(const struct pg_server *a, const struct pg_server *b);
/* Returns true if the server was a standby when the connection was opened. */
bool pg_server_was_standby(const struct pg_server *pg_server);

#endif
