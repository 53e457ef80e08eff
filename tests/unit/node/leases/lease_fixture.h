/* A small simulation for lease tests, which runs in true time. It contains:
 * - nodes with real stores and drifting clocks
 * - a log that commits the proposals of the current term's leader
 * - a network with configurable faults
 * - enforcement points
 * - an oracle that tracks until when each point can really make decisions */
#ifndef LAPSE_TESTS_UNIT_NODE_LEASE_FIXTURE_H
#define LAPSE_TESTS_UNIT_NODE_LEASE_FIXTURE_H

#include "node/leases/lease_frame.h"
#include "node/leases/lease_leader.h"
#include "node/leases/lease_node.h"
#include "tests/sim/break_leases.h"
#include "tests/sim/prng.h"
#include "tests/unit/store/store_fixture.h"

#define WORLD_NODES 3u
#define WORLD_POINTS 6u
#define MS 1000ll

struct world;

struct world_node {
    struct world *world;
    uint64_t id, incarnation, term;
    int64_t offset_us;
    int drift; /* Drift of the node's clock, in parts per thousand. */
    struct store *store;
    uint32_t applied; /* Number of log entries applied. */
    struct lease_node *node;
    struct lease_leader *leader;
    bool leads;
    uint32_t ready_at;   /* Number of log entries that the node must apply before it is ready to act as leader. */
    int64_t evidence_us; /* Last contact with a majority, on the node's clock. */
    bool cut_off, stuck; /* cut_off: partitioned from the network. stuck: does not apply log entries. */
    bool paused;         /* Simulates SIGSTOP: frames sent to the node are queued. */
    struct buf gone;     /* The node's latest report to the leader whose first item is a closed stream. */
    uint32_t admitted, ended, progress;
    enum lease_end reason;
    /* The latest progress frame that the node received, without its list of points. */
    struct lease_progress last_progress;
    uint8_t first_level;
    uint32_t frames;
};

struct world_point {
    uint64_t number; /* Number from which the point's instance ID is built. */
    uint32_t node;   /* Index of the node that has its stream, or UINT32_MAX. */
    struct lease_stream *stream;
    int drift;
    int64_t ping_due_us;
    int64_t renewed_until_us; /* Lease expiry, in true time. */
    uint64_t received, enforced;
    bool deaf;   /* Sends pings but no acknowledgements. */
    bool busy;   /* Receives events but does not confirm them. */
    bool silent; /* The point sends no messages at all. */
    bool over;   /* The store has deregistered the point. */
};

struct world_frame;

struct world {
    int64_t now_us;
    struct prng prng;
    struct world_node nodes[WORLD_NODES];
    struct world_point points[WORLD_POINTS];
    uint32_t n_points;
    struct {
        struct buf bytes;
        int64_t time_ms;
    } *log;
    uint32_t n_log, log_capacity;
    struct world_frame *frames;
    uint64_t term;
    uint32_t leader; /* Index in `nodes`. */
    enum lease_broken broken;
    unsigned lose, repeat;              /* Percentage of frames that are lost or duplicated. */
    int64_t delay_us_min, delay_us_max; /* Range of the random additional delay. */
    int64_t evidence_age_us;            /* Minimum age of a leader's contact with a majority (one round trip). */
    bool refuse;                        /* Proposals are lost. */
    bool hold;                          /* Proposals are held until world_release commits them. */
    struct buf held[8];
    uint32_t n_held;
    uint64_t n_grants;
    /* Number of violations that the oracle found. A violation is LEASE_EXPIRED or FENCED proposed for a point that
     * could still make decisions, or ENFORCED proposed for a point that had not enforced. */
    uint32_t violations;
    uint32_t proposals, receipts[RECEIPT_LEFT + 1];
};

struct world *world_new(uint64_t seed, enum lease_broken broken);
void world_free(struct world *world);
void world_run(struct world *world, int64_t ms);
/* Registers a point with a stream to `node`, and waits until it holds a lease. */
struct world_point *world_point(struct world *world, uint32_t node);
void world_connect(struct world *world, struct world_point *point, uint32_t node);
void world_disconnect(struct world *world, struct world_point *point);
void world_elect(struct world *world, uint32_t node);
/* Reconnects the node, which learns the current term. */
void world_heal(struct world *world, uint32_t node);
/* Kills the node, as with kill -9, and restarts it immediately without its in-memory state. */
void world_restart(struct world *world, uint32_t node);
void world_set_members(struct world *world, uint32_t without /* node index, or UINT32_MAX for none */);
void world_release(struct world *world);
/* Creates and revokes a grant. Returns the barrier's ID. */
uint64_t world_revoke(struct world *world);
void world_commit(struct world *world, const struct command *command);
/* Commits the point's report of sessions whose termination is unverified. It has one session under the grant numbered
 * `grant`, or none if `grant` is 0. */
void world_report(struct world *world, const struct world_point *point, uint64_t grant);
struct barrier world_barrier(const struct world *world, uint64_t id);
/* Returns the milliseconds until the barrier completes on the leader, or -1 if it does not within `ms_max`. */
int64_t world_wait(struct world *world, uint64_t id, int64_t ms_max);
struct world_node *world_leader(struct world *world);
int64_t world_clock(const struct world_node *node);

#endif
