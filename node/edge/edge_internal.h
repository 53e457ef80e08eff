/* Private declarations shared by the edge (edge.c), its subscriptions and the services in node/api/. */
#ifndef LAPSE_NODE_EDGE_EDGE_INTERNAL_H
#define LAPSE_NODE_EDGE_EDGE_INTERNAL_H

#include "base/fair_queue.h"
#include "net/http2/h2_budget.h"
#include "node/edge/callers.h"
#include "node/edge/edge.h"
#include "node/edge/report_batch.h"
#include "node/edge/snapshot_slots.h"
#include "node/edge/standby.h"
#include "node/edge/subscription_scheduler.h"
#include "proto/api/health.h"

/* Timeout of a call without a deadline. No call gets more than LIMIT_CALL_MS. */
#define CALL_TIMEOUT_MS_DEFAULT 5000

/* The two paths on which a point's writes reach the log (node/api/point_writes.c). */
enum point_path {
    POINT_PATH_DIRECT,  /* The write is a command of its own, which is proposed at once. */
    POINT_PATH_BATCHED, /* The write is a report in a batch (report_batch.h). */
    POINT_PATHS
};

/* The slots that all point streams of an edge share on one path. */
struct point_window {
    uint32_t n_submitted; /* Number of writes that hold a slot. */
    /* Point streams that wait for a slot. A stream that gets one moves to the back. */
    struct fair_queue line;
};

/* Size of the table that limits the log lines about each principal's refused calls. Principals whose hashes are equal
 * share a row. */
#define REFUSALS_LOGGED_ROWS 256u
struct refusals_logged {
    int64_t minute; /* Minute on the boot clock. */
    uint32_t lines; /* Number of lines logged during `minute`. */
    uint32_t left_out;
};

struct edge_connection {
    struct edge *edge;
    struct grpc_connection *grpc;
    /* The principal's entry in the admission table. NULL until the handshake is complete. */
    struct admission_entry *entry;
    uint32_t verified;      /* The value of the edge's counter `identities` when the certificate was last verified. */
    uint32_t watches;       /* Open calls that count against LIMIT_WATCHES_PER_CONNECTION. */
    bool has_standby;       /* A Cluster.Standby call is open. */
    bool has_second_stream; /* The connection carries an enforcement point's second stream. */
    uint32_t point_streams; /* Number of open streams of authorized enforcement points. */
    struct memory_charge memory; /* edge_memory.c */
    /* callers.c */
    uint64_t n_pauses; /* The number of the edge's pauses whose input this connection has processed. */
    int64_t polled_us;
    /* edge_slots.c */
    enum slot_kind slot_kind;
    struct core_call *role_lookup; /* The pending lookup of the principal's roles, or NULL. */
    int64_t requested_ms;
    /* Entry in the edge's list `with_slot`, while the connection holds a slot (admission.h). */
    TAILQ_ENTRY(edge_connection) with_slot;
    /* The principal, canonicalized with the local domains of revision `names`. Empty until it is computed. */
    char principal[LIMIT_PRINCIPAL + 1];
    uint64_t names;
    LIST_ENTRY(edge_connection) link;
};

TAILQ_HEAD(edge_connections, edge_connection);

struct edge {
    uv_loop_t *loop;
    const struct config *config;
    struct core *core;
    struct admission *admission;
    struct stream_counts *streams;
    struct tls_identity *identity;
    uint32_t identities; /* Number of times that `identity` was replaced. */
    /* The value of `identities` when the latest pass over the open connections started to verify their certificates. */
    uint32_t pass;
    /* The next connection whose certificate the current pass verifies, or NULL if the pass is complete. */
    struct edge_connection *unverified;
    struct edge_connection *unmeasured; /* The next connection for edge_memory_recheck, or NULL for the first. */
    struct turns *turns;                /* The loop's scheduler. */
    struct tls_listener *listener;
    struct mailbox mailbox;
    struct async_notify ring_wake;
    uv_timer_t tick; /* Drives progress marks and the revalidation of certificates. */
    struct health *health;
    struct grpc_method *methods;
    size_t n_methods;
    LIST_HEAD(, edge_connection) connections;
    int64_t next_refusal_log_ms;             /* No refused connection is logged before this time. */
    struct edge_connections with_slot;       /* Connections with a slot, least recently checked first. */
    struct subscription_scheduler scheduler; /* Watches and enforcement points. */
    struct snapshot_slots snapshot_slots;
    struct standby_table standbys;
    struct callers callers;
    struct point_window windows[POINT_PATHS];
    struct report_batch reports;
    struct h2_budget refusals; /* Rate limit on the refusals that all points report. */
    struct refusals_logged refusals_logged[REFUSALS_LOGGED_ROWS];
    struct core_membership membership; /* This edge's copy of the cluster membership. */
    /* Version of the membership against which the signers of all connected logins were last checked. */
    uint64_t signers_version;
    struct local_domain_set own; /* A copy of the core's list of local domains. */
    bool draining;
    bool listener_closed;
    void (*drained)(void *arg);
    void *drained_arg;
};

/* Returns the connection of a call. */
struct edge_connection *edge_connection_of(const struct grpc_call *call);
/* Returns the core's timeout for this call in milliseconds: the time until its deadline, at most LIMIT_CALL_MS, or
 * CALL_TIMEOUT_MS_DEFAULT if it has no deadline. */
int64_t edge_timeout_of(const struct grpc_call *call);
/* Creates a core call on behalf of the gRPC call's caller. The core call points to the edge's list of local domains,
 * with which its names are canonicalized. Its `on_response` runs on the edge's loop. Its time and its memory are
 * charged to the caller. */
struct core_call *edge_new_call(enum core_op op, struct grpc_call *call, int64_t timeout_ms);
/* Returns a new random grant id. */
struct grant_id edge_new_grant_id(const struct edge *edge);

/* Like edge_new_call, for a connection without a gRPC call. Nothing is charged to the principal. */
struct core_call *edge_new_connection_call(enum core_op op, struct edge_connection *connection, int64_t timeout_ms);

/* Logs the outcome of a call, which must no longer be at the core. A call that succeeded without writing is logged only
 * at debug level. */
void edge_log_call(const struct core_call *call, const struct lapse_error *error);

/* edge_slots.c: logs a refused connection, at most once a second. */
void edge_log_refused_connection(struct edge_connection *connection, const struct lapse_error *cause);
/* Called when a connection opens, when it closes, and periodically. */
void edge_slot_open(struct edge_connection *connection);
void edge_slot_close(struct edge_connection *connection);
void edge_slots_recheck(struct edge *edge);

/* edge_memory.c: charges a connection's memory to its principal, and closes the connection if it grows beyond the
 * principal's share. */
void edge_memory_update(struct grpc_connection *grpc);
/* Does the same for some connections on each tick, because a socket's buffers change without a callback, and a share
 * shrinks when other principals need memory. */
void edge_memory_recheck(struct edge *edge);
void edge_memory_close(struct edge_connection *connection);

/* subscription.c: closes all subscriptions at shutdown. */
void subscription_end_all(struct edge *edge);
/* Connects the edge's snapshot slots to its subscriptions. */
extern const struct snapshot_slots_io subscription_slots_io;

#endif
