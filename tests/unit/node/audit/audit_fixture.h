/* Runs the audit logs of several nodes in one process, with real files in a temporary directory. All nodes receive the
 * same chain of synthetic events. */
#ifndef LAPSE_TESTS_UNIT_NODE_AUDIT_FIXTURE_H
#define LAPSE_TESTS_UNIT_NODE_AUDIT_FIXTURE_H

#include <stdatomic.h>

#include "node/audit/audit.h"
#include "node/audit/audit_frame.h"
#include "proto/command/event.h"
#include "tests/unit/wait.h"

#define AUDIT_NODES 3u
#define AUDIT_NO_SCRUB INT64_C(3600000000)
#define AUDIT_EPOCH 7
#define AUDIT_TIME_MS INT64_C(1700000000000)

/* Events 1 to n. Event r has the time AUDIT_TIME_MS + 1000 * r. */
struct event_chain {
    uint32_t n, capacity;
    struct blob **events;          /* Index 0 holds revision 1. */
    struct audit_position *places; /* Index 0 is the start of the chain. */
};
/* Appends events that cycle through ten grants: grant i % 10 of "user:dev(i % 10)" on "db/prod/(i % 10)", by
 * "user:oncall". */
void chain_grow(struct event_chain *chain, uint32_t n);
void chain_add(struct event_chain *chain, struct event_message *words); /* Fills in the revision and the time. */
void chain_free(struct event_chain *chain);
struct grant_id chain_grant_id(uint32_t i);

struct audit_world;
struct audit_node {
    struct audit_world *world;
    uint64_t id;
    char dir[64];
    struct audit *audit; /* NULL while the node is down. */
    uint64_t told;
};
struct audit_world {
    char dir[48];
    struct event_chain chain;
    struct audit_node nodes[AUDIT_NODES];
    pthread_mutex_t lock;   /* Protects the nodes' `audit` pointers during frame delivery. */
    _Atomic(uint64_t) liar; /* ID of the node whose records are altered in transit. */
    _Atomic(uint64_t) frames;
    /* Lets the test respond to a request for records in place of a node that is down. Runs on the requester's
     * thread. */
    void (*puppet)(struct audit_node *asker, uint64_t asked_id, const struct audit_frame_range *asked);
    uint64_t reserve_bytes;
    int64_t gather_us, tail_gather_us;
    int64_t scrub_us;         /* AUDIT_NO_SCRUB by default, so that a test shows which check has found its damage. */
    uint64_t segment_records; /* Records per segment. The value is small, so that most tests span several segments. */
    int64_t keep_ms;
    uint64_t keep_bytes, keep_from;
};

struct audit_world *audit_world_new(void);
void audit_world_free(struct audit_world *world);
/* Starts node `i` with a store at `revision` of the chain. */
void audit_node_start(struct audit_world *world, uint32_t i, uint64_t revision);
void audit_node_stop(struct audit_node *node);
/* Delivers the events that the node has not received yet, up to `revision`. */
void audit_node_deliver(struct audit_node *node, uint64_t revision);
/* Allows all running nodes to send requests to each other. */
void audit_connect(struct audit_world *world);

struct audit_status audit_now(const struct audit_node *node);
/* Submits the job and waits for its result. */
void audit_node_run_job(struct audit_node *node, struct audit_job *job);
/* Pass this value as `revision` to the functions below to open the catalog of segments. For any other value, they open
 * the segment that contains that revision. The node may be up or down. */
#define AUDIT_CATALOG 0u
/* Returns the first column of the first row, or -1 if there is no row or the file does not exist yet. */
int64_t audit_number(const struct audit_node *node, uint64_t revision, const char *sql);
void audit_execute(const struct audit_node *node, uint64_t revision, const char *sql);
/* Returns the number of records in all segments. */
int64_t audit_count(const struct audit_node *node);
/* Writes the SHA-256 of all records and their chain hashes to `out` as a string. */
void audit_digest(const struct audit_node *node, char out[65]);

static inline bool has_all(const struct audit_node *node, uint64_t revision)
{
    struct audit_status status = audit_now(node);
    return status.revision == revision && status.newest == revision;
}

static inline struct audit_world *world_with(uint32_t events)
{
    struct audit_world *world = audit_world_new();
    chain_grow(&world->chain, events);
    return world;
}

#endif
