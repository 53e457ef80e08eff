/* A whole cluster in one thread, on virtual time: the same replica, log, store and ring as in `lapsed`, with a clock, a
 * disk and a network that do their worst, and an oracle that knows the guarantees (SECURITY.md) and nothing of
 * the implementation.
 *
 *            chaos --faults--> +-------------------------------------+
 *   clients --write, read----> | node: replica, log, store, ring     | --frames--> network --> other nodes
 *   subscribers <--events----- |       virtual disk, drifting clocks |
 *   points <--leases, events-> |       lease_node, lease_leader      |
 *   attacker --any frame-----> |                                     |
 *                              +-------------------------------------+
 *                                  | every command, event, ack, read, leader
 *                                  v
 *                                oracle: G1 to G7, G9, linearizable reads, one leader a term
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

/* Ways to break the code on purpose, which show that the oracle would notice. All but those of leases are in the
 * simulator's own driver. */
enum sim_break {
    BREAK_NOTHING,
    BREAK_DURABLE, /* appends are reported done, and written some time later */
    BREAK_VOTE,    /* votes are reported done, and written some time later */
    BREAK_ORDER,   /* a write is acknowledged when it is taken, not when it is committed */
    BREAK_RING,    /* a subscriber's edge loses an event now and then */
    BREAK_EXPIRY,  /* boot clocks run wrong by far more than they may */
    BREAK_READ,    /* reads are answered from the local store, without a quorum */
    /* A wait of the enforcement leases is left out (enum lease_broken). */
    BREAK_LEASE_POINT,
    BREAK_LEASE_NODE,
    BREAK_LEASE_TERM,
    BREAK_LEASE_LIFE,
    BREAK_ADMISSION,
    BREAK_GATE,        /* an edge promises by what it read when the ping came, without the gate's lock */
    BREAK_ACK,         /* a point confirms the end of a grant before its cache denies it */
    BREAK_CACHE_BACK,  /* a point goes back to what its cache held earlier */
    BREAK_CHAIN,       /* a node leaves an event out of its audit chain, or hashes another byte */
    BREAK_ENDS,        /* a point says that it always ends what it has let in, and doesn't */
    BREAK_GRACE,       /* nobody waits for what has to end after a lease */
    BREAK_GOODBYE,     /* a point says at its goodbye that nothing goes on */
    BREAK_LOCK,        /* a point acknowledges a lock, and permits what it denies */
    BREAK_REFUSAL,     /* a command is refused by the local store, without a quorum */
    BREAK_LEVEL,       /* what the old release can't read is written all the same */
    BREAK_UNSET_CLOCK, /* after a reboot a wall clock counts that nobody has set yet */
    BREAK_PUT_BACK,    /* a point's next instance has forgotten how far the history went */
    BREAK_RESTORE,     /* a restored cluster keeps its grants */
    BREAK_KEY,         /* a point acknowledges the end of a login, and permits what comes with its key */
    BREAK_KEY_SESSION, /* and the same for sessions only */
    BREAK_LOGOUT,      /* nodes don't ask whether a login was ended */
    BREAK_GROUPS,      /* a renewal leaves the groups as they were */
    BREAK_EPOCH,       /* a restored cluster keeps its logins */
    BREAK_ACCOUNT,     /* who logs in is whoever the provider says */
    BREAK_STRANGERS,   /* nodes hear whoever has a certificate */
    BREAK_CLAIMS,      /* nodes believe whoever says that they lead */
    BREAK_UNREAD,      /* a leader's entries are written before they are read */
    BREAK_FAR,         /* leaders don't say that nodes are far from each other */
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
struct logins;
struct subscribers;
struct chaos;
struct timekeeper;
struct attacker;
struct oracle;
struct sim_points;
struct points_model;

struct sim_options {
    uint64_t seed;
    const struct profile *profile; /* NULL: the seed chooses */
    int64_t virtual_us;            /* length of the eventful part; 0: the seed chooses */
    int64_t distance_us;           /* between regions, one way; 0: the seed chooses. Of profiles with regions only */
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
    struct logins *logins; /* part of the clients' workload */
    struct backups *backups;
    struct subscribers *subscribers;
    struct chaos *chaos;
    struct timekeeper *timekeeper;
    struct attacker *attacker; /* NULL: everybody is honest */
    struct oracle *oracle;
    struct sim_points *points;
    struct points_model *points_oracle; /* part of the oracle */

    bool trace;
    uint64_t trace_hash; /* of everything that was traced */
    bool healed;         /* the eventful part is over: no more faults */
    bool restored;       /* and then opened in a new epoch */
    bool
        put_back; /* the cluster's history differs from the oracle's: tests/sim/put_back.h, or a usurper's (tests/sim/attacker.c) */
    struct chain_head *audit; /* the new history by revision, as the nodes' audit logs know it: put_back_head() */
    uint64_t audit_max;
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
    uint64_t n_events, commands, revisions, acknowledged, reads, elections, snapshots, backups, resyncs;
    uint64_t early_elections, wrong_hints; /* that a leader's process is gone */
    uint64_t promises, permits, barriers, told, lapsed, failed_receipts;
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
