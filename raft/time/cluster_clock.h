/* Cluster time: one clock for all deadlines, carried by the leader and handed on at each change of leader.
 *
 *   leader:    cluster time = its boot clock + an offset that never changes during its term
 *   follower:  cluster time is between two bounds, from the leader's frames
 *
 * Every frame from the leader carries its cluster time T and echoes the newest stamp e (our own boot time) that it had
 * from us when it wrote the frame. We get it at r. Since T was read after e and before r:
 *
 *   cluster time at r >= T                    -> lower offset = T - r     (too small by the frame's delay)
 *   cluster time at r <= T + (r - e)          -> upper offset = T - e
 *
 * A follower keeps the best bounds from the last one to two seconds of frames (in two alternating buckets). Old bounds
 * are dropped because clocks drift, and only when newer ones arrive: a follower that hears nothing keeps counting at
 * the pace of its own clock. These bounds are estimates for a change of leader, and they ignore drift.
 *
 * The ceiling. Deadlines are checked against an upper bound that allows for drift (base/drift.h):
 *
 *   cluster time at t <= T + drift_most_us(t - e)
 *
 * All such lines have the same slope, so a follower keeps only the lowest, as its value at boot time 0. The line stays
 * valid through a partition or a restart of any length. It is replaced when cluster time may have stepped forward,
 * which is the case with a new leader, or when a frame carries a time above the line.
 *
 * Taking over. A new leader goes on from the greatest lower bound that it or any voter it has recently heard from has.
 * It can't run ahead of the old leader's clock by more than drift; it is behind by the shortest delay from the old
 * leader to any of them. Half of the shortest round trip to the old leader is about that much, and is added: so cluster
 * time neither falls behind nor runs ahead with each change of leader, however far apart the nodes are. Every elected
 * leader has just heard from a majority (votes carry the estimate, too), so a node whose clock stood still (a paused
 * virtual machine) is corrected by the nodes that voted for it. Wall clocks play no part. All known bounds may be vague
 * (frames that waited in a paused process say too little). That is the case when the smallest upper bound is more than
 * 100 ms above the time computed this way (between distant nodes: half of a round trip plus 20 ms). The leader then
 * continues from the upper bound: deadlines come early, never late. A lower bound without an upper one isn't an
 * estimate. It comes from a frame that echoes none of our stamps, so its delay is unknown, and it only shows that
 * cluster time has reached that value.
 *
 * Eras. A cold start (below) begins a new era, named by the term of its leader; a leader that takes over keeps the era.
 * Each estimate belongs to one, and one of a later era replaces all earlier ones, greater or not: a node that was cut
 * off may hold the time of a leader that the cluster never followed. Within an era bounds of different leaders are
 * comparable. Every use of a leader's time (an entry committed, a read answered) needed a majority that had this time
 * from that leader's frames; the next leader hears from one of these. Times that were committed bound it from below in
 * any case: a leader establishes its time only when it has applied everything committed before its term.
 *
 * A restart within the same boot goes on from what the node knew before (struct clock_memory): its boot clock has kept
 * counting, whichever nodes were down. Wall clocks play no part there, either.
 *
 * A cold start. When no voter has an estimate, all machines have been rebooted, and nobody knows how long they were
 * down: the wall clocks are asked, once. A voter reports its own once it may be synchronized
 * (raft/replica/replica_clock.c). The median of a majority's (of all, if they answer within the grace period) becomes
 * cluster time, the later of the middle two when their number is even: a single wrong clock can then neither prolong a
 * grant nor, among three, end all of them. It is never before the greatest time ever applied. If that median is
 * implausible, or too few voters report, time continues from the greatest time applied and is `in doubt`;
 * replica_clock.c handles that, too. Such a time is sent and stored without an upper bound. If the doubt ends and the
 * node that knew the right time disappears at once, the others still have the old time: the next leader must then ask
 * the wall clocks again rather than continue from it.
 *
 * Slowing. Cluster time can't go back, so when it is ahead of real time it runs at half speed until an agreed moment,
 * on all nodes. Anything that assumes that it runs at full speed (enforcement points, a node that hears nothing) sees
 * deadlines early.
 *
 * Monotonic: what the leader stamps never decreases, and store_apply clamps it again.
 *
 * Pure: time goes in as an argument. Times are microseconds; offsets are cluster time minus our boot clock. */
#ifndef LAPSE_RAFT_TIME_CLUSTER_CLOCK_H
#define LAPSE_RAFT_TIME_CLUSTER_CLOCK_H

#include "base/bytes.h"
#include "base/limits.h"

#define CLOCK_NONE INT64_MIN

struct clock_bounds {
    int64_t lower, upper; /* greatest lower and smallest upper offset; CLOCK_NONE when not known */
    int64_t newest_us;    /* boot time of the newest sample */
};

struct clock_voice {
    uint64_t id;
    int64_t heard_us;
    int64_t lower;     /* offset by its own estimate; CLOCK_NONE: it has none */
    int64_t upper;     /* offset that cluster time can't pass by its own account; CLOCK_NONE: not known */
    uint64_t era;      /* of that estimate */
    int64_t wall;      /* offset of its wall clock to our boot clock, CLOCK_NONE: not known */
    int64_t warned_us; /* about its wall clock */
};

struct cluster_clock {
    bool leading;
    int64_t offset; /* while leading; CLOCK_NONE: not established yet */
    uint64_t led_term;
    int64_t led_since_us;
    int64_t floor_us; /* the greatest time applied or stamped */
    bool in_doubt;    /* nobody knows how far behind that time, or the time from the leader, is */
    uint64_t era;     /* of the bounds, or of our own time while leading */
    struct clock_bounds current, previous;
    int64_t ceiling_us;    /* The ceiling's value at boot time 0, or CLOCK_NONE. */
    uint64_t ceiling_term; /* The term of the leader that the ceiling is from. */
    int64_t bucket_us;     /* when `current` began */
    int64_t round_trip_us; /* to the leader that the bounds are from; 0: not known */
    int64_t paced_us;      /* boot time up to which the offsets have been slowed */
    struct clock_voice voices[LIMIT_PEERS];
    uint32_t n_voices;
};

void cluster_clock_init(struct cluster_clock *clock);

/* Cluster time relative to the boot clock. It stays valid across a restart of the process, but not across a reboot. */
struct clock_memory {
    uint64_t era;
    int64_t lower, upper; /* offsets; `upper` may be CLOCK_NONE */
    int64_t ceiling_us;   /* The ceiling's value at boot time 0, or CLOCK_NONE. */
};
/* Returns false if cluster time is not known. */
bool cluster_clock_memory(const struct cluster_clock *clock, int64_t boot_us, struct clock_memory *memory);
/* Continues from `memory`. Call it before anything is observed. */
void cluster_clock_remember(struct cluster_clock *clock, const struct clock_memory *memory, int64_t boot_us);

/* What a frame said. `from_leader`: by the leader of our term. `time_us` 0: it knows no time. `echo_us` 0: no echo. */
struct clock_sample {
    uint64_t from;
    bool from_leader;
    uint64_t era; /* that the time belongs to */
    int64_t time_us;
    int64_t wall_us;
    int64_t echo_us;
    int64_t upper_us;      /* the sender's upper bound of cluster time; 0: not known, or, from a leader, in doubt */
    int64_t round_trip_us; /* to the sender and back, at best; 0: not known */
    uint64_t term;         /* The sender's Raft term. */
};
/* Returns by how much the sender's wall clock surely differs from ours, in microseconds (positive: it is ahead). */
int64_t cluster_clock_observe(struct cluster_clock *clock, const struct clock_sample *sample, int64_t boot_us,
                              int64_t wall_us);

/* An entry with this time was applied, or a store with it restored. A leader that was behind continues from that time:
 * an operator, or the wall clocks, set it after a cold start. */
void cluster_clock_applied(struct cluster_clock *clock, int64_t time_ms, int64_t boot_us);
/* Cluster time runs at half speed while it is before `until_ms`. Call this before each reading of the clock that must
 * be exact. */
void cluster_clock_slow(struct cluster_clock *clock, int64_t until_ms, int64_t boot_us);

void cluster_clock_begin_leading(struct cluster_clock *clock, uint64_t term, int64_t boot_us);
void cluster_clock_end_leading(struct cluster_clock *clock, int64_t boot_us);
/* The voters that are asked for the time. */
struct clock_voters {
    uint64_t self;
    const uint64_t *ids; /* ourselves included if we vote */
    uint32_t n;
    int64_t wall_us; /* our own wall clock; 0: it may not be set yet */
};
/* cluster_clock_ask_walls() writes the time by a majority's wall clocks to `time_us`, unless it returns UNKNOWN. That
 * time can't be right if it is before the last time applied, or more than CLOCK_GAP_US_MAX after it. */
#define CLOCK_GAP_US_MAX (24ll * 3600 * 1000000)
enum clock_walls {
    CLOCK_WALLS_UNKNOWN, /* too few voters report one */
    CLOCK_WALLS_BEHIND,
    CLOCK_WALLS_AHEAD,
    CLOCK_WALLS_RIGHT
};
/* Gets the median of the known wall clocks. Returns false if none is known. */
bool cluster_clock_median_wall(const struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us,
                               int64_t *wall_us);
enum clock_walls cluster_clock_ask_walls(const struct cluster_clock *clock, const struct clock_voters *voters,
                                         int64_t boot_us, int64_t *time_us);
/* While leading, once all that was committed before the term is applied: tries to establish the time. True once it is.
 * Waits `grace_us` for voters beyond a majority before it resorts to wall clocks. */
bool cluster_clock_establish(struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us,
                             int64_t grace_us);
/* The same while the store says that time is in doubt: goes on from the latest time that is known, and asks no wall
 * clocks. */
void cluster_clock_go_on_in_doubt(struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us);
/* While leading: a command that sets the time was applied. `offset`: that time relative to our boot clock, or
 * CLOCK_NONE. */
void cluster_clock_end_doubt(struct cluster_clock *clock, int64_t offset);

/* The leader's cluster time, or a follower's lower bound of it; 0 when not known. */
int64_t cluster_clock_now(const struct cluster_clock *clock, int64_t boot_us);
/* The era that cluster_clock_now belongs to. */
uint64_t cluster_clock_era(const struct cluster_clock *clock);
/* Returns an upper bound of cluster time; the leader's own time when leading; 0 when not known. */
int64_t cluster_clock_upper(const struct cluster_clock *clock, int64_t boot_us);
/* Returns the latest time that a new leader should continue from, or 0 if it is not known. Unlike cluster_clock_upper,
 * it does not grow by 2 % of a restart's downtime, which would put cluster time ahead permanently. */
int64_t cluster_clock_upper_estimate(const struct cluster_clock *clock, int64_t boot_us);
/* The time for the next entry, in milliseconds: never decreases. Only while leading and established. */
int64_t cluster_clock_stamp_ms(struct cluster_clock *clock, int64_t boot_us);
/* The boot time at which cluster_clock_stamp_ms will reach `time_ms`; INT64_MAX when not established. */
int64_t cluster_clock_when(const struct cluster_clock *clock, int64_t time_ms);

#endif
