/* The internals of a link, shared by link.c (connections, failures, calls), link_members.c (the endpoints), link_near.c
 * (the choice among them), link_standby.c (the standby connection) and link_hedge.c (parallel attempts). */
#ifndef LAPSE_CLIENT_LIB_LINK_INTERNAL_H
#define LAPSE_CLIENT_LIB_LINK_INTERNAL_H

#include <sys/queue.h>

#include "client/lib/link.h"

/* The retry budget limits hedges, and handshakes after which the node has closed the connection without serving it. It
 * allows a burst of BUDGET_HANDSHAKES, and then one per BUDGET_BACKOFFS times the maximum backoff. */
#define BUDGET_HANDSHAKES 6
#define BUDGET_BACKOFFS 4

struct link_endpoint {
    char text[LINK_ENDPOINT_SIZE];
    char host[LINK_ENDPOINT_SIZE];
    uint16_t port;
    uint32_t references; /* Reference count: one for the link's list of endpoints, and one for each connection. */
    bool is_seed;        /* The endpoint was configured by the application. */
    bool is_fallback;    /* The endpoint is not the primary address of a member, so it is tried last. */
    uint64_t node;       /* ID of the node that is expected at this endpoint, or was last found there; 0 if unknown. */
    bool has_failed;     /* The endpoint has failed in the current round of connection attempts. */
    /* The endpoint has failed since the last link_near_reset_failures, so the search for a nearer node skips it at
     * first. */
    bool was_left;
    int64_t trip_us, measured_ms; /* The last round-trip time and when it was measured; 0 if it was never measured. */
    int64_t excluded_until_ms;    /* The link does not move to this endpoint before this time. */
    uint32_t bars; /* Number of consecutive moves to this endpoint that were followed by an early failure. */
    /* Time on the boot clock at which a connection to this endpoint last failed or was hedged; 0 if never. */
    int64_t failed_ms;
    bool was_reached; /* The last completed connection attempt has reached a trusted node. */
};

/* Returns whether the endpoint was tried, and is not known to lead to a trusted node. */
static inline bool endpoint_is_unreachable(const struct link_endpoint *endpoint)
{
    return endpoint->failed_ms != 0 && !endpoint->was_reached;
}

struct link_connection {
    TAILQ_ENTRY(link_connection) entry;
    struct client_link *link;
    struct link_endpoint *endpoint;
    struct grpc_channel *channel;
    uint32_t calls;
    /* The connection gets no new calls. A connection that is not retired, current, standby, overtaken, a hedge or a
     * poll is a scout, which measures the distance to a node. */
    bool retired;
    bool closing;
    /* The connection only requests the membership. It never becomes the current connection or measures a distance. */
    bool is_poll;
    /* The standby connection has replaced this one during its handshake. It stays idle until the link returns to its
     * endpoint, or until the node closes it. */
    bool is_overtaken;
    bool is_hedge;            /* The connection is an attempt in parallel to the current one (link_hedge.c). */
    bool is_connected;        /* TCP has connected, and the TLS handshake has started. */
    int64_t connected_ms;     /* Time on the boot clock at which TCP connected. */
    bool is_charged;          /* The handshake was charged to the retry budget when it started. */
    bool has_opened;          /* The TLS handshake has completed. */
    bool has_succeeded;       /* The node has responded successfully on this connection. */
    bool is_verified;         /* The connection is open, and its node is trusted to receive calls. */
    uint64_t node;            /* The ID in the node's certificate. */
    struct lapse_error fault; /* Why the client has closed the connection. */
    int64_t since_ms;         /* When the connection opened, or when the link moved to it; 0 before that. */
    bool was_moved_to;
    /* While the link tests this nearer node before moving to it, every health check has returned SERVING. */
    bool serves;
};

struct link_vote {
    uint64_t node;
    const struct link_endpoint *seed;
    struct membership membership;
};

struct link_poll {
    uint32_t n_open;               /* Number of connections of the membership poll; 0 if no poll is in progress. */
    uint32_t n_permanent_failures; /* Number of endpoints that have rejected the client's certificate. */
    /* The link has no known member, so it opens a connection for calls only after this membership poll. */
    bool is_blocking;
    bool has_succeeded;
    struct link_vote *votes;
    uint32_t n_votes, most_votes;
    struct lapse_error error; /* The last failure of an endpoint. */
    int64_t finished_ms;      /* Boot time at which the previous poll finished. */
};

struct link_standby {
    struct link_connection *connection; /* The standby connection; NULL if there is none. */
    /* The Cluster.Standby call on the standby connection; NULL until the current and the standby connection are both
     * open. */
    struct grpc_request *call;
    uv_timer_t timer;      /* Timer for the next attempt to open or replace the standby connection. */
    uint32_t failures;     /* Number of consecutive failed attempts to open the standby connection. */
    int64_t not_before_ms; /* Time on the boot clock at which the backoff after a failure expires. */
    /* For a guard, the period within which it opens the standby connection; see link_set_standby. */
    uint32_t window_ms;
    uint8_t instance[16];
    bool is_permanent; /* See link_keep_standby. */
};

struct link_hedging {
    uv_timer_t timer;
    uint32_t interval_ms; /* The interval between attempts; 0 while no attempts are started. */
    bool has_started;     /* An attempt was started since the last link_hedge_stop. */
};

struct client_link {
    uv_loop_t *loop;
    struct link_handler handler;
    void *arg;

    struct link_endpoint *endpoints[LINK_ENDPOINTS_MAX + LIMIT_PEERS]; /* The known endpoints, in random order. */
    uint32_t n_endpoints, n_seeds;
    uint32_t next; /* Index of the next endpoint to try. */

    struct membership membership;
    char *membership_file; /* Path of the file that stores the membership; may be NULL. */
    bool has_fixed_endpoints, confirms_nodes;
    bool is_bound; /* See link_bind_cluster. */
    struct link_poll poll;
    uv_timer_t refresh;

    char *certificate, *key, *ca_file, *server;
    struct tls_identity *identity;
    struct tls_identity *checked; /* The identity of link_check_files, which runs on other threads. */
    pthread_mutex_t checked_lock;
    bool stale;
    /* With the option `stale`, the first endpoint that responded. The link then uses no other endpoint. */
    struct link_endpoint *only;
    uint32_t connect_timeout_ms, keepalive_ms, keepalive_timeout_ms, backoff_min_ms, backoff_max_ms;

    TAILQ_HEAD(, link_connection) connections;
    /* The connection for new calls, which may still be connecting; NULL while the link is idle or in backoff. */
    struct link_connection *current;
    uint32_t failures;             /* Number of consecutive failed attempts. */
    uint32_t rounds;               /* Consecutive rounds in which all endpoints have failed. */
    uint32_t n_permanent_failures; /* Number of consecutive attempts in which the certificate was rejected. */
    int64_t failed_ms;             /* Time of the last failed attempt. */
    uint32_t handshake_timeouts;   /* Number of handshakes that have timed out since the last success. */
    int64_t budget_full_ms;        /* Time on the boot clock at which the retry budget is full again. */
    int64_t lease_until_ms;        /* Time on the boot clock at which a guard's lease expires; see link_set_lease. */
    uv_timer_t pause;
    bool pausing;
    bool closing;
    uint32_t timers_open;

    /* While the current connection opens, this timer delays attempts at other endpoints. Afterwards it starts the next
     * search for a nearer node. */
    uv_timer_t near;
    /* At the last check, the current connection had no socket because its DNS lookup was still in progress. */
    bool resolves;
    /* Connections that measure the distance to other nodes (scouts) were started for the current connection. */
    bool has_scouted;
    /* The base interval between searches for a nearer node, and how often it has been doubled. */
    uint32_t search_interval_ms, n_searches;

    struct link_standby standby;
    struct link_hedging hedging;
};

/* --- link.c ------------------------------------------------------------------------------------------------------- */
uint32_t link_random_below(uint32_t bound);
/* Starts a connection, without making it the current one. */
lapse_result link_connect(struct client_link *link, struct link_endpoint *endpoint, bool is_hedge,
                          struct link_connection **connection, struct lapse_error *error) LAPSE_MUST_USE;
/* Charges `handshakes` to the retry budget. A negative number is a refund. */
void link_budget_charge(struct client_link *link, int handshakes);
/* Returns the time from `now_ms` until the retry budget allows another handshake; 0 if it already does. */
int64_t link_budget_wait_ms(const struct client_link *link, int64_t now_ms);
/* Returns whether the link belongs to a guard whose lease has not expired. */
bool link_has_lease(const struct client_link *link);
/* Returns whether the connection is open and may receive calls. Accepts NULL. */
bool link_is_usable(struct client_link *link, const struct link_connection *connection);
/* Returns whether `endpoint` should be tried before `than`: its last failure is older, or it is much nearer. */
bool endpoint_is_better(const struct link_endpoint *endpoint, const struct link_endpoint *than);
/* Gives the connection no new calls, and closes it after its last call. This does not count as a failure. */
void link_retire(struct link_connection *connection);
/* Reads the certificate files again. If they are unreadable, the previous identity is kept. */
void link_refresh(struct client_link *link);

/* Adds an endpoint at a random position. Returns INVALID_ARGUMENT if it is not "host:port". */
lapse_result link_endpoint_add(struct client_link *link, struct slice text, bool is_seed,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Makes an open connection available for calls. */
void link_verified(struct link_connection *connection);
/* Closes a connection that is not verified. The attempt fails with this message. */
__attribute__((format(printf, 2, 3))) void link_reject(struct link_connection *connection, const char *format, ...);
/* Retires a connection. If it is the current one, the link continues at the next endpoint. */
void link_leave(struct link_connection *connection);
/* Reports that all endpoints have failed, and retries after the backoff. */
void link_round_failed(struct client_link *link, const struct lapse_error *cause, bool is_permanent);
/* Returns whether a connection that has failed with this code would fail again. */
bool link_is_permanent_failure(enum lapse_code code);

/* --- link_members.c ----------------------------------------------------------------------------------------------- */
void link_endpoint_unref(struct link_endpoint *endpoint); /* Accepts NULL. */
/* Returns whether standby connections, hedges and scouts may use the endpoint. That excludes the second address of a
 * member, and an address at which a non-member was found. However, every seed qualifies while a member is known only by
 * an unreachable advertised address, because any seed may lead to that member by now. A candidate is not trusted until
 * link_members_opened has checked its node. */
bool link_is_candidate(const struct client_link *link, const struct link_endpoint *endpoint);
/* Reads the stored membership, and adds its endpoints. */
void link_members_load(struct client_link *link);
/* Checks the node of a connection that has just opened. link_verified or link_reject follows, unless the connection
 * belongs to a membership poll. */
void link_members_opened(struct link_connection *connection, const struct stream_peer *peer);
/* Returns whether the link has to confirm the membership before it uses any node. */
bool link_needs_poll(const struct client_link *link);
/* Requests the membership from all endpoints, unless such a poll is already in progress. */
void link_poll(struct client_link *link);
void link_poll_closed(struct link_connection *connection, const struct lapse_error *cause);

/* --- link_standby.c ----------------------------------------------------------------------------------------------- */
/* Schedules the standby connection. Call it when the endpoints change, and when the current connection is dialled or
 * receives its first open call. */
void link_standby_schedule(struct client_link *link);
/* Updates the standby state. Call it when the standby connection has opened, or another connection has opened or become
 * the current one. */
void link_standby_update(struct client_link *link);
/* Makes an open standby connection the current one, if its node has not failed in this round. Returns whether it
 * did. */
bool link_standby_promote(struct client_link *link);
/* Closes the standby connection when the link is idle, so that the next call goes to the nearest node. A guard keeps
 * its standby connection, because it is only waiting for its reconnect delay. */
void link_standby_release(struct client_link *link);
/* Closes the standby connection, and makes its endpoint the next one to dial. Call it after leaving an open connection
 * without a hint from the standby node. One partition may have cut off both nodes, and only a new connection detects
 * that quickly. */
void link_standby_redial(struct client_link *link);
/* Forgets the standby connection, which has failed or was retired, and schedules the next with a backoff of at least
 * `least_backoff_ms`. */
void link_standby_fail(struct client_link *link, int64_t least_backoff_ms);

/* Starts the wait for the response to a keepalive ping. Call it when the current connection has sent that ping. */
void link_standby_await_ping(struct client_link *link);
/* Gives up the standby role of the standby connection, which stays open. */
void link_standby_detach(struct client_link *link);
/* Returns whether a plain client needs a standby connection and has none that is open. */
bool link_standby_is_missing(const struct client_link *link);
/* Makes an open connection the standby connection, and closes the previous one. */
void link_standby_replace(struct link_connection *connection);

/* --- link_hedge.c ------------------------------------------------------------------------------------------------- */
/* Uses a hedge connection. Call it when that connection has been verified. */
void link_hedge_opened(struct link_connection *connection);

/* --- link_near.c -------------------------------------------------------------------------------------------------- */
/* Returns the connection's round trip in microseconds; 0 if TCP is not connected. */
int64_t link_round_trip_us(const struct link_connection *connection);
/* Starts the choice of the nearest node. Call it when the current connection has just been started. */
void link_near_dialled(struct client_link *link);
/* Records the distance when TCP has connected. Returns false if the connection is not needed. */
bool link_near_connected(struct link_connection *connection);
/* Lets the choice of the nearest node consider this connection. Call it when any connection has opened. */
void link_near_opened(struct link_connection *connection);
/* Records a failure for the choice of the nearest node. Call it when the current connection has failed. */
void link_near_failed(struct link_connection *connection);
/* Allows the search for a nearer node to try all endpoints again. Call it after a period without failures. */
void link_near_reset_failures(struct client_link *link);

#endif
