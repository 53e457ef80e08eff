/* Fake nodes for the tests of liblapse and the guard. Each is a gRPC server on 127.0.0.1 with its own thread. They
 * share one history instead of a Raft log and inject faults on demand. Grants are canned, because only the client is
 * under test. Only one thread at a time may start and stop nodes. */
#ifndef LAPSE_TESTS_UNIT_CLIENT_LIB_FAKE_NODE_H
#define LAPSE_TESTS_UNIT_CLIENT_LIB_FAKE_NODE_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "net/grpc/grpc_detail.h"
#include "net/grpc/grpc_server.h"

#define FAKE_REQUESTS_MAX 4096
#define FAKE_PIECE 5u /* Size of a backup chunk, in bytes. */

enum fake_mode {
    FAKE_SERVES,
    FAKE_UNAVAILABLE,         /* Every call fails with "no leader". */
    FAKE_FULL,                /* Reports that it is serving, but sends GOAWAY. */
    FAKE_REFUSES,             /* Every call fails with PERMISSION_DENIED. */
    FAKE_FAILS,               /* Every call fails with the cluster's `failure`. */
    FAKE_SILENT,              /* Accepts calls and never responds. */
    FAKE_HOLDS,               /* Keeps the last revocation open until fake_node_release. */
    FAKE_FROZEN,              /* Stops its event loop at the next published event, until the mode changes. */
    FAKE_ACCEPTS_SLOWLY,      /* Starts each handshake after 200 ms. */
    FAKE_HANGS_UP,            /* Executes the request, then closes the connection without a response. */
    FAKE_ANSWERS_JUNK,        /* Responds with bytes that are not a valid message. */
    FAKE_LAGS,                /* Resends the two events before a watch's resume position. */
    FAKE_DISORDERS,           /* Sends a watch its next two events in the wrong order. */
    FAKE_CUTS_SNAPSHOT,       /* Interrupts one snapshot or backup midway. */
    FAKE_BRINGS_ANOTHER_EPOCH /* Sends events of a later epoch without a resync. */
};

struct fake_failure {
    enum lapse_code code;
    const char *message;
    const struct grpc_detail *detail; /* May be NULL. */
};

struct fake_node;

/* The methods that a cluster's nodes serve, in addition to the health service and Cluster.Standby. */
struct fake_service {
    const struct grpc_method *methods;
    size_t n_methods;
    struct grpc_server_limits limits;
    /* Returns the service's state for a node that is starting, or is NULL. The node releases the state with free(). */
    void *(*create_state)(void *arg, struct fake_node *node);
    /* Runs in the node's thread after fake_node_wake, and before the node stops. */
    void (*on_wake)(struct fake_node *node);
    void *arg;
};

/* State shared by all nodes. */
struct fake_cluster {
    struct fake_service service; /* By default, the API for clients. Replace it before the first node starts. */
    pthread_mutex_t lock;
    char *pki; /* Directory with ca.pem, node.pem, dev1.pem and their keys. */
    uint64_t epoch;
    uint64_t revision;                       /* Events 1 to `revision` exist. */
    uint64_t ring;                           /* Oldest revision after which a watch can resume. */
    char request_ids[FAKE_REQUESTS_MAX][65]; /* IDs of the completed writes, without duplicates. */
    uint32_t n_requests;
    uint32_t attempts; /* Number of writes received, including retries. */
    int last_wait;     /* The `wait` of the last answered revocation, or -1 if it had none. */
    uint32_t snapshot_grants;
    char advertised[2][32]; /* The endpoints of members 1 and 2. Set them before the first call; "": no membership. */
    struct fake_failure failure; /* Set it before the mode FAKE_FAILS. */
    struct fake_node *nodes[8];
    uint32_t n_nodes;
};

struct fake_cluster *fake_cluster_new(void);
void fake_cluster_free(struct fake_cluster *cluster); /* Also stops the cluster's nodes. */

/* Appends `n` events and pushes them to all watches. */
void fake_cluster_publish(struct fake_cluster *cluster, uint32_t n);
/* Simulates a restore from backup by replacing the epoch, the revision, the oldest resumable revision and the number of
 * grants. */
void fake_cluster_set(struct fake_cluster *cluster, uint64_t epoch, uint64_t revision, uint64_t ring, uint32_t grants);

/* Starts a node. Port 0 selects any free port. */
struct fake_node *fake_node_start(struct fake_cluster *cluster, uint16_t port);
/* Starts a node with the ID 2. All other nodes have the ID 1. */
struct fake_node *fake_node_start_second(struct fake_cluster *cluster);
uint16_t fake_node_port(const struct fake_node *node);
void fake_node_set_mode(struct fake_node *node, enum fake_mode mode);
/* Sets the mode, and waits until the node has handled its held revocation in that mode. */
void fake_node_release(struct fake_node *node, enum fake_mode mode);
/* Stops the node abruptly, like kill -9. All connections break and the listener closes. */
void fake_node_stop(struct fake_node *node);
uint32_t fake_node_calls(struct fake_node *node);       /* Calls received so far. */
uint32_t fake_node_connections(struct fake_node *node); /* Connections accepted so far. */
uint32_t fake_node_handshakes(struct fake_node *node);  /* TLS handshakes completed so far. */
uint32_t fake_node_watches(struct fake_node *node);     /* Watches that are open now. */
uint32_t fake_node_standbys(struct fake_node *node);    /* Open calls of Cluster.Standby. */

/* Functions for a service. */
struct fake_node *fake_node_of(struct grpc_call *call);
void *fake_node_state(const struct fake_node *node);
void fake_node_wake(struct fake_node *node);             /* Any thread may call it. */
void fake_node_drop_connections(struct fake_node *node); /* Only the node's thread may call it. */
void fake_node_send(struct grpc_call *call, struct slice message);

/* Returns the endpoints as "127.0.0.1:A,127.0.0.1:B". */
const char *fake_endpoints(struct fake_cluster *cluster);

#endif
