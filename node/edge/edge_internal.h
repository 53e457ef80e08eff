/* What the edge (edge.c), its subscriptions and the services (node/api/) share. Nobody else includes this. */
#ifndef LAPSE_NODE_EDGE_EDGE_INTERNAL_H
#define LAPSE_NODE_EDGE_EDGE_INTERNAL_H

#include "base/fair_queue.h"
#include "net/http2/h2_budget.h"
#include "node/edge/edge.h"
#include "node/edge/standby.h"
#include "node/edge/subscription_scheduler.h"
#include "proto/api/health.h"

/* A call without a deadline of its own gets this one, and none gets more than LIMIT_CALL_MS. */
#define CALL_TIMEOUT_MS_DEFAULT 5000

struct subscription;
struct point_stream;

/* What points report, over all streams of an edge (node/api/point_writes.c). */
struct point_reports {
    uint32_t asked;         /* at the core: LIMIT_EDGE_POINT_WRITES at most */
    struct fair_queue line; /* streams that wait for a slot there; one that gets a slot goes to the end */
};

/* Principals whose hashes are equal share a row. */
#define REFUSALS_LOGGED_ROWS 256u
struct refusals_logged {
    int64_t minute; /* of the boot clock */
    uint32_t lines; /* in it */
    uint32_t left_out;
};

struct edge_connection {
    struct edge *edge;
    struct grpc_connection *grpc;
    struct admission_entry *entry; /* NULL until the handshake is done */
    uint32_t verified;             /* by which of the edge's `identities` its certificate was judged last */
    uint32_t watches;              /* Open calls that count against LIMIT_WATCHES_PER_CONNECTION. */
    bool has_standby;              /* A Cluster.Standby call is open. */
    /* edge_places.c */
    enum place place;
    struct core_call *asked; /* the pending question about its principal's roles; NULL: none */
    int64_t asked_ms;
    TAILQ_ENTRY(edge_connection) placed; /* while it has a place */
    /* The principal, in canonical form by the own domains of revision `names`; empty: not computed yet. */
    char principal[LIMIT_PRINCIPAL + 1];
    uint64_t names;
    struct edge_connection *next, *prev;
};

TAILQ_HEAD(edge_connections, edge_connection);

struct edge {
    uv_loop_t *loop;
    const struct config *config;
    struct core *core;
    struct admission *admission;
    struct tls_identity *identity;
    uint32_t identities;                /* how often that was replaced */
    uint32_t pass;                      /* `identities` when the newest pass over the connections began */
    struct edge_connection *unverified; /* the next one in that pass; NULL: it is over */
    struct tls_listener *listener;
    struct mailbox mailbox;
    struct async_notify ring_wake;
    uv_timer_t tick; /* progress marks, revalidation of certificates */
    struct health *health;
    struct grpc_method *methods;
    size_t n_methods;
    struct edge_connection *connections;
    int64_t complains_ms;                    /* no refused connection is logged before then */
    struct edge_connections placed;          /* the one whose roles were checked longest ago comes first */
    struct subscription_scheduler scheduler; /* watches and enforcement points */
    struct standby_table standbys;
    struct point_reports reports;
    struct h2_budget refusals; /* budget for the refusals that all points report */
    struct refusals_logged refusals_logged[REFUSALS_LOGGED_ROWS];
    struct core_membership membership; /* A copy of the core's. */
    uint64_t signers_version;          /* The membership against which all open logins were last checked. */
    struct own_domains own;            /* a copy of the core's */
    bool draining;
    bool listener_closed;
    void (*drained)(void *arg);
    void *drained_arg;
};

/* Connection of a call. */
struct edge_connection *edge_connection_of(const struct grpc_call *call);
/* Milliseconds that the core may take for this call: what is left of its deadline, within the bounds above. */
int64_t edge_timeout_of(const struct grpc_call *call);
/* Makes a question for that call's caller, with the list of own domains by which the names in it are made canonical. */
struct core_call *edge_ask_as(enum core_op op, struct grpc_call *call, int64_t timeout_ms);
/* A fresh random grant id. */
struct grant_id edge_new_grant_id(const struct edge *edge);

/* As edge_ask_as, for a connection that has no call. */
struct core_call *edge_ask(enum core_op op, struct edge_connection *connection, int64_t timeout_ms);

/* Logs how a call has ended; it must not be at the core any more. A call that succeeded without writing is logged at
 * debug level only. */
void edge_log_call(const struct core_call *call, const struct lapse_error *error);

/* edge_places.c: says in the log that a connection is refused, at most once a second. */
void edge_complain(struct edge_connection *connection, const struct lapse_error *why);
/* Called when a connection opens, when it closes, and periodically. */
void edge_place_open(struct edge_connection *connection);
void edge_place_close(struct edge_connection *connection);
void edge_places_look(struct edge *edge);

/* subscription.c: the node stops. */
void subscription_end_all(struct edge *edge);

#endif
