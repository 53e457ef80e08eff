/* The replica simulator (lapse-sim) runs the replica, the log and the store of a whole cluster in one thread, on
 * virtual time. It injects faults into the clocks, the disks and the network, and an oracle checks the guarantees
 * (docs/guarantees.md) without knowledge of the implementation.
 *
 *   chaos --faults-----------> +-------------------------------------+
 *   clients --write, read----> | node: replica, log, store           | --frames--> network --> other nodes
 *   attacker --any frame-----> |       virtual disk, drifting clocks |
 *                              +-------------------------------------+
 *                                  | every command, event, acknowledgement, read and leader
 *                                  v
 *                                oracle: G1 to G4, G9, linearizable reads, one leader per term
 *
 * It does not run the node's core, edges, API or leases, the client library or the guard. The whole-system simulator
 * (lapse-system-sim, tests/sim/system/) runs those, and checks G5 to G7.
 *
 * A run is a function of its seed: every choice is drawn from one generator, in an order that only events decide. */
#ifndef LAPSE_TESTS_SIM_SIM_H
#define LAPSE_TESTS_SIM_SIM_H

#include "base/bytes.h"
#include "tests/sim/events.h"
#include "tests/sim/prng.h"
#include "tests/sim/profile.h"

#define SIM_NODES_MAX 5u
#define SIM_MILLISECOND INT64_C(1000)
#define SIM_SECOND INT64_C(1000000)
/* Wall-clock time at which a run begins. */
#define SIM_EPOCH_WALL_MS INT64_C(1800000000000)

/* Defects that --break plants, to show that the oracle detects them. */
enum sim_break {
    BREAK_NOTHING,
    BREAK_DURABLE,      /* Appends are reported as done before they are written. */
    BREAK_VOTE,         /* Votes are reported as done before they are written. */
    BREAK_ORDER,        /* A write is acknowledged when it is accepted, before it is committed. */
    BREAK_EXPIRY,       /* Boot clocks drift far more than is permitted. */
    BREAK_READ,         /* Reads are served from the local store, without a quorum. */
    BREAK_CHAIN,        /* A node omits an event from its audit chain, or hashes a different byte. */
    BREAK_REFUSAL,      /* A command is rejected by the local store, without a quorum. */
    BREAK_LEVEL,        /* Data is written although the old release cannot read it. */
    BREAK_UNSET_CLOCK,  /* After a reboot, a wall clock is trusted before it has been set. */
    BREAK_LOGOUT,       /* Nodes do not check whether a login was revoked. */
    BREAK_GROUPS,       /* A renewal does not update the groups. */
    BREAK_EPOCH,        /* A restored cluster keeps its logins. */
    BREAK_ACCOUNT,      /* A login gets whichever identity the provider claims. */
    BREAK_NON_MEMBERS,  /* Nodes accept frames from any holder of a certificate. */
    BREAK_CLAIMS,       /* Nodes accept any claim of leadership. */
    BREAK_UNREAD,       /* A leader's entries are written before they are parsed. */
    BREAK_BUDGET,       /* Uses are counted per grant instead of per task. */
    BREAK_TASK_END,     /* The end of a task's first grant revokes only the grants derived from it. */
    BREAK_HELD,         /* After a refusal, another request for the same purpose is still allowed. */
    BREAK_READ_VOTE,    /* A reading follower and its leader count as a majority, whatever the number of voters. */
    BREAK_FIRST_LEADER, /* A majority elects the first leader, although an initial member has not responded. */
    BREAK_COUNT
};
const char *sim_break_name(enum sim_break broken);

struct sim_node;
struct network;
struct regions;
struct clients;
struct chaos;
struct timekeeper;
struct attacker;
struct reinstall;
struct oracle;

struct sim_options {
    uint64_t seed;
    const struct profile *profile; /* NULL: the seed chooses. */
    int64_t virtual_us;            /* Duration of the fault phase; 0: the seed chooses. */
    enum sim_break broken;
    bool trace;
};

struct sim {
    uint64_t seed;
    const struct profile *profile; /* Points to `drawn`. */
    struct profile drawn;
    enum sim_break broken;
    struct prng prng;
    struct events events;
    int64_t now_us;

    uint32_t n_nodes;
    uint32_t n_voters;     /* Initial number of voters; they are the first entries of `nodes`. */
    uint32_t n_voters_min; /* No configuration has fewer voters. */
    struct sim_node *nodes[SIM_NODES_MAX];
    struct regions *regions;
    int64_t distance_us; /* Longest one-way delay between two nodes; 0 for a single site. */
    struct network *network;
    struct clients *clients;
    struct backups *backups;
    struct chaos *chaos;
    struct timekeeper *timekeeper;
    struct attacker *attacker;   /* NULL if all nodes are honest. */
    struct reinstall *reinstall; /* NULL if the run reinstalls no nodes. */
    struct oracle *oracle;

    bool trace;
    uint64_t trace_hash; /* Hash of all traced events. */
    bool healed;         /* The fault phase is over. */
    bool has_diverged; /* A restore or an ATTACK_USURPER attacker has replaced the history that the oracle recorded. */
    /* Time from which any delay is a failure, because there are no faults and there has been a leader for some time. */
    int64_t quiet_at_us;
    uint64_t n_events, early_elections, wrong_hints;
    int64_t longest_pause_us; /* The longest time for which a process has been paused so far. */
    uint64_t member_changes;  /* Number of configurations that ready leaders have appended or committed. */
    bool raises_level; /* An operator has requested the new feature level, so no node still runs the old release. */

    bool failed;
    char failure[1024];
};

/* Counters for governance. */
struct governance_counts {
    uint64_t requests, approvals, several /* approvals after the first */, automatic, break_glass, extensions;
    uint64_t policies, locks, denied /* checks of locked targets */, offboarded, eligibilities, campaigns;
    uint64_t reviews, overdue, tokens, token_checks, disallowed /* bulk revocations by policy changes */;
    uint64_t logins, logouts, by_login, by_group /* commands */, waited /* grants that awaited a first login */;
};

struct sim_result {
    bool failed;
    char failure[1024];
    const char *profile;
    uint64_t trace_hash;
    uint64_t n_events, commands, revisions, acknowledged, reads, elections, snapshots, backups, barriers;
    /* Number of elections begun on a notification that the leader's process had exited, and of such notifications that
     * were false. */
    uint64_t early_elections, wrong_hints;
    struct governance_counts governance;
    int64_t virtual_us;
};

/* Runs one seed, from an empty cluster until recovery after all faults. */
void sim_run(const struct sim_options *options, struct sim_result *result);

/* The name under which a failure is reported if a node exits although its disk works. This check applies even when the
 * oracle's other checks do not. */
#define STOP_FAILURE "no node stops"

/* Records the violation of a guarantee. Only the first is kept; the run stops after the current event. */
void sim_fail(struct sim *sim, const char *guarantee, const char *format, ...) LAPSE_PRINTF(3, 4);

/* Adds an event to the run's hash, and prints it with --trace. `node` is 0 if no node is involved. */
void sim_trace(struct sim *sim, uint64_t node, const char *what, uint64_t a, uint64_t b, uint64_t c);

/* Random numbers. */
uint64_t sim_below(struct sim *sim, uint64_t bound);             /* [0, bound) */
int64_t sim_between(struct sim *sim, int64_t low, int64_t high); /* [low, high] */
bool sim_chance(struct sim *sim, uint32_t ppm);
/* Returns a roughly exponentially distributed number with this mean, between 1 and 8 * `mean`. */
int64_t sim_around(struct sim *sim, int64_t mean);
void sim_random_bytes(struct sim *sim, uint8_t *bytes, size_t len);

/* Calls `run(arg, tag)` after `delay_us`. */
void sim_after(struct sim *sim, int64_t delay_us, event_cb run, void *arg, uint64_t tag);

/* Mixes `value` into a 64-bit hash. */
static inline uint64_t sim_mix(uint64_t hash, uint64_t value)
{
    hash ^= value + 0x9e3779b97f4a7c15u + (hash << 6) + (hash >> 2);
    hash *= 0xbf58476d1ce4e5b9u;
    return hash ^ (hash >> 29);
}
uint64_t sim_hash_bytes(uint64_t hash, struct slice bytes);

#endif
