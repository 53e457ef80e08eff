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
/* The date when a run begins. */
#define SIM_EPOCH_WALL_MS INT64_C(1800000000000)

/* Defects that --break plants, to show that the oracle detects them. */
enum sim_break {
    BREAK_NOTHING,
    BREAK_DURABLE,     /* appends are reported done, and written some time later */
    BREAK_VOTE,        /* votes are reported done, and written some time later */
    BREAK_ORDER,       /* a write is acknowledged when it is taken, not when it is committed */
    BREAK_EXPIRY,      /* boot clocks run wrong by far more than they may */
    BREAK_READ,        /* reads are answered from the local store, without a quorum */
    BREAK_CHAIN,       /* a node leaves an event out of its audit chain, or hashes another byte */
    BREAK_REFUSAL,     /* a command is refused by the local store, without a quorum */
    BREAK_LEVEL,       /* what the old release can't read is written all the same */
    BREAK_UNSET_CLOCK, /* after a reboot a wall clock counts that nobody has set yet */
    BREAK_LOGOUT,      /* nodes don't ask whether a login was ended */
    BREAK_GROUPS,      /* a renewal leaves the groups as they were */
    BREAK_EPOCH,       /* a restored cluster keeps its logins */
    BREAK_ACCOUNT,     /* who logs in is whoever the provider says */
    BREAK_STRANGERS,   /* nodes hear whoever has a certificate */
    BREAK_CLAIMS,      /* nodes believe whoever says that they lead */
    BREAK_UNREAD,      /* a leader's entries are written before they are read */
    BREAK_BUDGET,      /* uses count for each grant, not for its task */
    BREAK_TASK_END,    /* the end of a task's first grant takes only what derives from it */
    BREAK_HELD,        /* after a refusal another way to the same end is open */
    BREAK_READ_VOTE,   /* a follower that asks and its leader count as a majority, however many vote */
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
struct oracle;

struct sim_options {
    uint64_t seed;
    const struct profile *profile; /* NULL: the seed chooses */
    int64_t virtual_us;            /* length of the eventful part; 0: the seed chooses */
    enum sim_break broken;
    bool trace;
};

struct sim {
    uint64_t seed;
    const struct profile *profile;
    enum sim_break broken;
    struct prng prng;
    struct events events;
    int64_t now_us;

    uint32_t n_nodes;
    uint32_t n_voters; /* at the start: the first ones of `nodes`; there are never fewer */
    struct sim_node *nodes[SIM_NODES_MAX];
    struct regions *regions;
    int64_t distance_us; /* the longest way between two nodes; 0: there is a single site */
    struct network *network;
    struct clients *clients;
    struct backups *backups;
    struct chaos *chaos;
    struct timekeeper *timekeeper;
    struct attacker *attacker; /* NULL: everybody is honest */
    struct oracle *oracle;

    bool trace;
    uint64_t trace_hash; /* of everything that was traced */
    bool healed;         /* the eventful part is over: no more faults */
    bool has_diverged;   /* A restore or a usurper has replaced the history that the oracle recorded. */
    int64_t
        quiet_at_us; /* from then on nothing excuses a delay: there are no faults, and there has been a leader for a while */
    uint64_t n_events, early_elections, wrong_hints;
    bool raises_level; /* an operator has asked for it, so no node runs the old release any more */

    bool failed;
    char failure[1024];
};

/* Counters for governance. */
struct governance_counts {
    uint64_t requests, approvals, several /* with another one before */, automatic, break_glass, extensions;
    uint64_t policies, locks, denied /* questions about what is locked */, offboarded, eligibilities, campaigns;
    uint64_t reviews, overdue, tokens, token_checks, disallowed /* bulk revocations for what a policy ends */;
    uint64_t logins, logouts, by_login, by_group /* commands */, waited /* grants, for a first login */;
};

struct sim_result {
    bool failed;
    char failure[1024];
    const char *profile;
    uint64_t trace_hash;
    uint64_t n_events, commands, revisions, acknowledged, reads, elections, snapshots, backups, barriers;
    uint64_t early_elections, wrong_hints; /* that a leader's process is gone */
    struct governance_counts governance;
    int64_t virtual_us;
};

/* Runs one seed from an empty cluster to a healed one. */
void sim_run(const struct sim_options *options, struct sim_result *result);

/* The "guarantee" that is violated when a node ends by itself although its disk works. It counts whatever else the
 * oracle can judge. */
#define STOP_FAILURE "no node stops"

/* Records the violation of a guarantee. The first one counts; the run ends after the present event. */
void sim_fail(struct sim *sim, const char *guarantee, const char *format, ...) LAPSE_PRINTF(3, 4);

/* Traces an event: it becomes part of the run's hash, and --trace prints it. `node` 0: none. */
void sim_trace(struct sim *sim, uint64_t node, const char *what, uint64_t a, uint64_t b, uint64_t c);

/* Random numbers. */
uint64_t sim_below(struct sim *sim, uint64_t bound);             /* [0, bound) */
int64_t sim_between(struct sim *sim, int64_t low, int64_t high); /* [low, high] */
bool sim_chance(struct sim *sim, uint32_t ppm);
/* Roughly exponential around `mean`, at least 1, at most 8 times the mean. */
int64_t sim_around(struct sim *sim, int64_t mean);
void sim_random_bytes(struct sim *sim, uint8_t *bytes, size_t len);

/* Runs `run(arg, tag)` in `delay_us`. */
void sim_after(struct sim *sim, int64_t delay_us, event_cb run, void *arg, uint64_t tag);

/* One step of a 64-bit hash. */
static inline uint64_t sim_mix(uint64_t hash, uint64_t value)
{
    hash ^= value + 0x9e3779b97f4a7c15u + (hash << 6) + (hash >> 2);
    hash *= 0xbf58476d1ce4e5b9u;
    return hash ^ (hash >> 29);
}
uint64_t sim_hash_bytes(uint64_t hash, struct slice bytes);

#endif
