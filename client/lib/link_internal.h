/* The inside of a link, shared by link.c (connections, failures, calls), link_members.c (the endpoints), link_near.c
 * (the choice among them) and link_standby.c (the standby connection). */
#ifndef LAPSE_CLIENT_LIB_LINK_INTERNAL_H
#define LAPSE_CLIENT_LIB_LINK_INTERNAL_H

#include <sys/queue.h>

#include "client/lib/link.h"

struct endpoint {
    char text[LINK_ENDPOINT_SIZE];
    char host[LINK_ENDPOINT_SIZE];
    uint16_t port;
    uint32_t references;          /* The link's list and each connection hold one. */
    bool is_seed;                 /* It is configured. */
    bool is_fallback;             /* It is not the primary endpoint of a member, so it is tried last. */
    uint64_t node;                /* The node that is expected there, or was found there last; 0 if unknown. */
    bool has_failed;              /* in this round of attempts */
    bool was_left;                /* since the last calm, whatever has succeeded in between: no scout goes there */
    int64_t trip_us, measured_ms; /* the last round trip, and when it was measured; 0: never */
    int64_t barred_until_ms;      /* the link doesn't move to it before */
    uint32_t bars;                /* moves to it in a row that ended badly */
    int64_t failed_ms;            /* Boot time at which a connection to it last failed; 0: never. */
};

/* Returns false for the second address of a member, and for an address at which a non-member was found. */
static inline bool endpoint_is_candidate(const struct endpoint *endpoint)
{
    return !endpoint->is_fallback || endpoint->node == 0;
}

struct link_connection {
    TAILQ_ENTRY(link_connection) entry;
    struct link *link;
    struct endpoint *endpoint;
    struct grpc_channel *channel;
    uint32_t calls;
    bool retired; /* no new calls; closes with its last. Neither retired, current nor standby: a scout */
    bool closing;
    bool is_poll;             /* It only requests the membership, and is never current or a scout. */
    bool is_verified;         /* It is open, and its node may receive calls. */
    uint64_t node;            /* The ID in the node's certificate. */
    struct lapse_error fault; /* Why this side has closed it. */
    int64_t since_ms;         /* when it opened, or the link moved to it; 0: not yet */
    bool was_moved_to;
    bool serves; /* on trial: its node has said so, and nothing else */
};

struct link_vote {
    uint64_t node;
    struct membership membership;
};

struct link_poll {
    uint32_t n_open;     /* Number of its connections; 0 if no poll is in progress. */
    uint32_t n_hopeless; /* Number of endpoints that have rejected the client's certificate. */
    bool is_blocking;    /* The link knows no member, and connects only after this poll. */
    bool has_succeeded;
    struct link_vote *votes;
    uint32_t n_votes, most_votes;
    struct lapse_error error; /* The last failure of an endpoint. */
    int64_t finished_ms;      /* Boot time at which the previous poll finished. */
};

struct link_standby {
    struct link_connection *connection; /* NULL if there is none. */
    struct grpc_request *call;          /* Its Cluster.Standby call; NULL until both connections are open. */
    uv_timer_t timer;                   /* Until the next attempt to open it. */
    uint32_t failures;                  /* Consecutive attempts that have failed. */
    int64_t not_before_ms;              /* Boot time at which the backoff after a failure expires. */
    uint32_t window_ms;                 /* For a guard: see link_set_standby. */
    uint8_t instance[16];
};

struct link {
    uv_loop_t *loop;
    struct link_handler handler;
    void *arg;

    struct endpoint *endpoints[LINK_ENDPOINTS_MAX + LIMIT_PEERS]; /* in random order */
    uint32_t n_endpoints, n_seeds;
    uint32_t next; /* endpoint to try next */

    struct membership membership;
    char *membership_file; /* May be NULL. */
    bool has_fixed_endpoints, confirms_nodes;
    struct link_poll poll;
    uv_timer_t refresh;

    char *certificate, *key, *authorities, *server;
    struct tls_identity *identity;
    bool stale;
    struct endpoint *only; /* the node that has answered, for a client whose answers may be stale */
    uint32_t connect_timeout_ms, keepalive_ms, keepalive_timeout_ms, backoff_min_ms, backoff_max_ms;

    TAILQ_HEAD(, link_connection) connections;
    struct link_connection *current; /* connecting or ready; NULL: idle or pausing */
    uint32_t failures;               /* attempts in a row that came to nothing */
    uint32_t rounds;                 /* Consecutive rounds in which all endpoints have failed. */
    uint32_t hopeless;               /* of these, those refused for the certificate */
    int64_t failed_ms;               /* the last of them */
    uv_timer_t pause;
    bool pausing;
    bool closing;
    uint32_t timers_open;

    uv_timer_t near;             /* until the current connection opens: its head start; then: the next survey */
    bool resolves;               /* the current connection had no socket at the last look */
    bool has_scouted;            /* for the current connection */
    uint32_t survey_ms, surveys; /* the first pause before a survey; how often it was doubled */

    struct link_standby standby;
};

/* --- link.c --- */
uint32_t link_random_below(uint32_t bound);
/* Begins a connection, which is not the current one yet. */
lapse_result link_connect(struct link *link, struct endpoint *endpoint, struct link_connection **connection,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* It gets no new calls, and closes with its last. That counts as no failure. */
void link_retire(struct link_connection *connection);
/* Reads the certificate files again, if they can be read. */
void link_refresh(struct link *link);

/* Adds an endpoint at a random position. INVALID_ARGUMENT if it is not "host:port". */
lapse_result link_endpoint_add(struct link *link, struct slice text, bool is_seed,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Makes an open connection available for calls. */
void link_verified(struct link_connection *connection);
/* Closes a connection that is not verified. The attempt fails with this message. */
__attribute__((format(printf, 2, 3))) void link_reject(struct link_connection *connection, const char *format, ...);
/* Retires a connection. If it is the current one, the link continues at the next endpoint. */
void link_leave(struct link_connection *connection);
/* Reports that all endpoints have failed, and retries after the backoff. */
void link_round_failed(struct link *link, const struct lapse_error *why, bool is_hopeless);
/* Returns whether a connection that has failed with this code would fail again. */
bool link_is_hopeless(enum lapse_code code);

/* --- link_members.c --- */
void link_endpoint_unref(struct endpoint *endpoint); /* Accepts NULL. */
/* Reads the stored membership, and adds its endpoints. */
void link_members_load(struct link *link);
/* Checks the node of a connection that has just opened. link_verified or link_reject follows, unless it is a poll's. */
void link_members_opened(struct link_connection *connection, const struct stream_peer *peer);
/* Returns whether the link has to confirm the membership before it uses any node. */
bool link_needs_poll(const struct link *link);
/* Starts a poll, unless one is in progress. */
void link_poll(struct link *link);
void link_poll_closed(struct link_connection *connection, const struct lapse_error *why);

/* --- link_standby.c --- */
/* Schedules the standby connection. Call it when the endpoints change, and when the current connection is dialled or
 * receives its first open call. */
void link_standby_schedule(struct link *link);
/* The standby connection has opened, or another connection has become the current one or has opened. */
void link_standby_update(struct link *link);
/* Makes an open standby connection the current one, if its node has not failed in this round. Returns whether it did. */
bool link_standby_promote(struct link *link);
/* The link has no connection and needs none. Closes the standby connection, so that the next call goes to the nearest
 * node. A guard keeps its standby connection, because it only waits for its turn to reconnect. */
void link_standby_release(struct link *link);
/* The link has left an open connection without a hint. Closes the standby connection, and makes its endpoint the next
 * one to dial. One partition may have cut off both nodes, and only a new connection detects that quickly. */
void link_standby_redial(struct link *link);
/* Forgets the standby connection, which has failed or was retired, and schedules the next with a backoff of at least
 * `least_backoff_ms`. */
void link_standby_fail(struct link *link, int64_t least_backoff_ms);

/* --- link_near.c --- */
/* Returns the connection's round trip in microseconds; 0 if TCP is not connected. */
int64_t link_round_trip_us(const struct link_connection *connection);
/* The current connection was just begun. */
void link_near_dialled(struct link *link);
/* tls_options.on_connected of every connection. */
bool link_near_connected(void *connection);
/* Any connection has opened. */
void link_near_opened(struct link_connection *connection);
/* The current connection has failed. */
void link_near_failed(struct link_connection *connection);
/* Nothing has failed for a while: scouts may go to all nodes again. */
void link_near_calm(struct link *link);

#endif
