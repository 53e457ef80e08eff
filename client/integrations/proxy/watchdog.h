/* The watchdog is a small process next to the proxy. It terminates sessions on one database's server and verifies that
 * they are gone.
 *
 *   proxy --socketpair: track a backend, terminate it, renew the lease--> watchdog --SQL--> server
 *     '<----------- SEEN, GONE, READY, NOT_READY -----------------------------'
 *
 * It has its own connection to each server that has sessions (pg_servers.h). Through it, the watchdog finds each
 * session's server process (its backend) before the client receives any data. A backend that it cannot find could not
 * be terminated, because a pooler, a load balancer or a failover has intervened. A session is terminated when its
 * backend is gone, not when its connection is closed.
 *
 * The watchdog terminates all sessions when the proxy dies, because a running statement would continue without a
 * client, and commit. While the proxy is frozen, it enforces the last limits that it has received (WATCHDOG_ALLOW and
 * WATCHDOG_SET_DEADLINE). The watchdog is forked before the proxy starts threads or reads any external input. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_WATCHDOG_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_WATCHDOG_H

#include "client/integrations/proxy/config.h"

struct watchdog;

/* A watchdog's application_name is this prefix and an ID of its proxy. */
#define WATCHDOG_APPLICATION "lapse proxy: watchdog "

/* Forks a watchdog. The caller must be single-threaded. The arguments are copied. Fails with UNAVAILABLE. */
lapse_result watchdog_start(const struct proxy_database *database, const char *application, struct watchdog **watchdog,
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Stops the watchdog when the proxy exits. The watchdog terminates the remaining backends first. Accepts NULL. */
void watchdog_stop(struct watchdog *watchdog);

/* The watchdog's reports about itself or a session. */
enum watchdog_report_kind {
    WATCHDOG_READY,
    WATCHDOG_NOT_READY,
    /* The backend was found. `reason` has the fingerprint of its server, "@", and the server's address if several
     * servers are configured. */
    WATCHDOG_SEEN,
    /* The backend was not found, and `reason` has the reason. The watchdog no longer tracks the session. */
    WATCHDOG_UNSEEN,
    /* The backend cannot be terminated now or has left remnants, as `reason` explains. The watchdog retries. */
    WATCHDOG_LOST,
    /* The session's server was replaced and is unreachable, as `reason` explains. The watchdog no longer tracks the
     * session. */
    WATCHDOG_ABANDONED,
    /* The watchdog terminates the backend, because it blocks other sessions. `reason` is for the user. */
    WATCHDOG_BLOCKING,
    WATCHDOG_CANCELLED, /* The backend has been signalled, or the server is unreachable. */
    WATCHDOG_GONE       /* Nothing of the session remains on the server. The watchdog no longer tracks it. */
};
typedef void (*watchdog_report_cb)(void *session, enum watchdog_report_kind report, const char *reason);

/* Returns the descriptor to poll. Call watchdog_read_reports when it is readable. */
int watchdog_fd(const struct watchdog *watchdog);
/* Reads pending reports, and calls `each` for those about a session. Sets `*changed` if the readiness or its reason has
 * changed. Returns false if the watchdog has died. */
bool watchdog_read_reports(struct watchdog *watchdog, watchdog_report_cb each, bool *changed);
/* Returns true if the watchdog can terminate sessions on the server now. Otherwise `*problem` has the reason, which may
 * be that it has not reported for too long. If it is ready, `*problem` names any unmanaged standbys. */
bool watchdog_is_ready(const struct watchdog *watchdog, const char **problem);

enum watchdog_command_kind {
    /* Track a new session. The watchdog responds with SEEN or UNSEEN. It can terminate the session between SEEN and
     * GONE. */
    WATCHDOG_TRACK,
    /* Terminate the session's backend. The connection then closes, which does not yet prove that the backend has
     * exited. */
    WATCHDOG_TERMINATE,
    /* The session's connection has closed, so terminate any remnants. GONE follows, possibly after LOST. */
    WATCHDOG_CHECK_REMNANTS,
    /* The session has sent a statement that may prepare a transaction. The server can list that transaction long before
     * it responds, for example while it waits for a synchronous standby. */
    WATCHDOG_MAY_PREPARE,
    WATCHDOG_NOT_PREPARED,  /* The server has responded to these statements, and none has prepared a transaction. */
    WATCHDOG_CANCEL,        /* Cancel only the running statement. CANCELLED follows. */
    WATCHDOG_MARK_PREPARED, /* The session has prepared a transaction, which would outlive the session. */
    WATCHDOG_SET_DEADLINE,  /* Terminate this session at `until_ms`. */
    WATCHDOG_ALLOW,         /* All sessions may continue until `until_ms`. */
    /* All logins that began before `since_ms` are tracked. After that time, the proxy had a lease and its sessions had
     * access. The watchdog may then publish its claims (claims.h). */
    WATCHDOG_CONFIRM
};
#define WATCHDOG_ID_SIZE 17
struct watchdog_command {
    enum watchdog_command_kind kind;
    bool is_stopping; /* ALLOW: the proxy exits soon */
    int pid;          /* TRACK: the backend's PID */
    void *session;    /* The caller's handle for the session, in all commands except ALLOW and CONFIRM. */
    union {
        char id[WATCHDOG_ID_SIZE]; /* TRACK: the session's random ID, which is the suffix of its application_name */
        int64_t until_ms;          /* ALLOW and DEADLINE: on the clock of clock_boot_ms */
        int64_t since_ms;          /* CONFIRM: on the same clock */
    };
};
/* watchdog_send buffers a command, and watchdog_flush sends the buffer once per loop iteration. Neither blocks.
 * watchdog_send returns false if the command was dropped because the watchdog is stuck. */
bool watchdog_send(struct watchdog *watchdog, const struct watchdog_command *command);
void watchdog_flush(struct watchdog *watchdog);

#endif
