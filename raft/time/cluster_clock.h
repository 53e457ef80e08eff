/* Cluster time is the single clock for all deadlines. The leader maintains it, and each new leader continues it.
 *
 *   leader:    cluster time = boot clock + an offset that is established at the start of its term
 *   follower:  cluster time is between two bounds, which are derived from the leader's frames
 *
 * Bounds. Every frame from the leader carries its cluster time T and echoes the latest stamp e (the follower's boot
 * time) that it had received. The follower receives the frame at r. T was read after e and before r, so:
 *
 *   cluster time at r >= T                    -> lower offset = T - r     (too small by the frame's delay)
 *   cluster time at r <= T + (r - e)          -> upper offset = T - e
 *
 * A follower keeps the best bounds from the last one to two seconds of frames, in two alternating buckets. Old bounds
 * are dropped because clocks drift, but only when a frame echoes a newer stamp. Otherwise a follower keeps counting at
 * the rate of its own clock. These bounds ignore drift and serve as estimates for a change of leader.
 *
 * The ceiling. Deadlines are checked against an upper bound that allows for drift (base/drift.h):
 *
 *   cluster time at t <= T + drift_most_us(t - e)
 *
 * Each frame gives such a bound, which is a line over t. All these lines have the same slope, so a follower keeps only
 * the lowest (the *ceiling*), as its value at boot time 0. The line stays valid through a partition or a restart of any
 * length. The ceiling is replaced when cluster time may have stepped forward, which is the case with a new leader, or
 * when a frame carries a time above the line.
 *
 * Change of leader. A new leader continues from the greatest lower bound of itself and the voters that it has recently
 * been in contact with. That lower bound cannot be ahead of the old leader's clock by more than drift. The bound is
 * behind by the shortest delay from the old leader to any of these nodes, so half of the shortest round trip to the old
 * leader is added. Changes of leader thus cause no systematic error, regardless of the distance between nodes. Every
 * elected leader has just received votes, which carry estimates, from a majority. A node whose clock had stopped, as in
 * a paused virtual machine, is therefore corrected by its voters. Wall clocks are not used.
 *
 * All known bounds may be imprecise, for example if frames were queued in a paused process. The bounds count as
 * imprecise when the smallest upper bound exceeds the computed time by more than 100 ms or, between distant nodes, half
 * of a round trip plus 20 ms. The leader then continues from the upper bound, so that deadlines come early and never
 * late. A lower bound without an upper bound is not an estimate. Such a bound comes from a frame that echoes no stamp
 * and has an unknown delay, so it shows only that cluster time has reached that value.
 *
 * Eras. A cold start (see below) begins a new *era* of cluster time, which is identified by the term of the leader that
 * sets the time. Later leaders keep the era. Each estimate belongs to an era and replaces all estimates of earlier
 * eras, even greater ones, because a partitioned node may hold the time of a leader that the cluster never followed.
 * Within an era, bounds from different leaders are comparable. Every use of a leader's time, such as a commit or a
 * read, required a majority that had received this time, and the next leader is in contact with one of those nodes.
 * Committed times are a lower bound in any case, because a leader establishes its time only after applying everything
 * that was committed before its term.
 *
 * Restart. A process that restarts within the same boot continues from its saved bounds (struct clock_memory), because
 * the boot clock has kept counting regardless of which nodes were down. Wall clocks are not used.
 *
 * Cold start. If no reachable voter has an estimate, a majority has rebooted and the downtime is unknown. Only then are
 * the wall clocks used. A voter reports its wall clock once that clock may be synchronized
 * (raft/replica/replica_clock.c). Cluster time becomes the median of all voters' wall clocks, or of a majority's after
 * the grace period. With an even number, the later of the middle two is used. A single wrong clock can therefore
 * neither extend a grant nor, among three voters, expire all grants. If cluster time was ahead of the wall clocks
 * before the outage, that recorded offset is added. The result is never before the greatest time that was applied.
 *
 * Unverified time. If that median is implausible or too few voters report one, time continues from the greatest applied
 * time and is *unverified* (`is_unverified`), which replica_clock.c handles. Such a time is sent and stored without an
 * upper bound. If the time is corrected and the leader fails immediately afterwards, the other nodes still have the old
 * time. The missing bound forces the next leader to use the wall clocks again instead of continuing from it.
 *
 * Slowing. Cluster time cannot move backward. If cluster time is ahead of real time, it runs at half speed on all nodes
 * until an agreed moment. Components that assume full speed, such as enforcement points and partitioned nodes, see
 * deadlines early.
 *
 * The times that the leader stamps never decrease, and store_apply clamps them again. The functions are pure and
 * receive the time as an argument. Times are in microseconds, and an offset is cluster time minus the local boot
 * clock. */
#ifndef LAPSE_RAFT_TIME_CLUSTER_CLOCK_H
#define LAPSE_RAFT_TIME_CLUSTER_CLOCK_H

#include "base/bytes.h"
#include "base/limits.h"

#define CLOCK_NONE INT64_MIN

struct clock_bounds {
    /* Greatest lower bound and smallest upper bound of cluster time minus the boot clock, or CLOCK_NONE. */
    int64_t lower, upper;
    int64_t newest_us; /* Boot time of the latest sample of `upper`, which is dated by its echo. */
};

struct clock_voice {
    uint64_t id;
    int64_t last_contact_us;
    int64_t lower; /* The node's estimate of cluster time minus the local boot clock, or CLOCK_NONE. */
    int64_t upper; /* The node's upper bound of cluster time minus the local boot clock, or CLOCK_NONE. */
    uint64_t era;  /* Era of the node's estimate: the term in which cluster time was last set from the wall clocks. */
    int64_t wall;  /* The node's wall clock minus the local boot clock, or CLOCK_NONE. */
    int64_t warned_us; /* Time of the last warning about the node's wall clock. */
};

struct cluster_clock {
    bool leading;
    int64_t offset; /* On the leader, cluster time minus the boot clock, or CLOCK_NONE until the time is established. */
    uint64_t led_term;
    int64_t led_since_us;
    /* Boot time at which the leader of a new cluster first had the wall clocks of a majority, or INT64_MAX. */
    int64_t majority_since_us;
    int64_t floor_us;   /* The greatest time that was applied or stamped. */
    bool is_unverified; /* The time is unverified: it may be behind by an unknown amount. */
    uint64_t era;       /* Era of the bounds or, on the leader, of its own time. */
    struct clock_bounds current, previous;
    /* The upper bound of cluster time that allows for drift, extrapolated to boot time 0, or CLOCK_NONE. */
    int64_t ceiling_us;
    uint64_t ceiling_term; /* The term of the leader whose frame gave `ceiling_us`. */
    int64_t bucket_us;     /* Boot time at which `current` began. */
    int64_t round_trip_us; /* Round trip to the leader that the bounds are from, or 0. */
    int64_t paced_us; /* Boot time up to which the offsets have been adjusted for cluster time running at half speed. */
    struct clock_voice voices[LIMIT_PEERS];
    uint32_t n_voices;
};

void cluster_clock_init(struct cluster_clock *clock);

/* Cluster time relative to the boot clock. It stays valid across a restart of the process, but not across a reboot. */
struct clock_memory {
    uint64_t era;
    int64_t lower, upper; /* Bounds of cluster time minus the boot clock. `upper` may be CLOCK_NONE. */
    /* The upper bound of cluster time that allows for drift, extrapolated to boot time 0, or CLOCK_NONE. */
    int64_t ceiling_us;
};
/* Exports the state for cluster_clock_remember. Returns false if cluster time is unknown. */
bool cluster_clock_memory(const struct cluster_clock *clock, int64_t boot_us, struct clock_memory *memory);
/* Continues from `memory`. Call it before cluster_clock_observe. */
void cluster_clock_remember(struct cluster_clock *clock, const struct clock_memory *memory, int64_t boot_us);

/* The clock fields of a received frame. `from_leader` means that the leader of the current term sent it. `time_us` is 0
 * if the sender has no cluster time, and `echo_us` is 0 if the frame echoes no timestamp of this node. */
struct clock_sample {
    uint64_t from;
    bool from_leader;
    uint64_t era; /* Era of `time_us`: the term in which cluster time was last set from the wall clocks. */
    int64_t time_us;
    int64_t wall_us;
    int64_t echo_us;
    int64_t upper_us; /* The sender's upper bound of cluster time. 0 means unknown or, from a leader, unverified. */
    int64_t round_trip_us; /* Shortest round trip to the sender, or 0 if it is unknown. */
    uint64_t term;         /* The sender's Raft term. */
};
/* Records a sample. Returns the amount by which the sender's wall clock certainly differs from the local one, in
 * microseconds. It is positive if the sender's clock is ahead. */
int64_t cluster_clock_observe(struct cluster_clock *clock, const struct clock_sample *sample, int64_t boot_us,
                              int64_t wall_us);

/* Records that an entry with this time was applied, or that a store with this time was restored. A leader whose cluster
 * time is earlier advances to `time_ms`, which happens when an operator or the wall clocks set the time after a cold
 * start. */
void cluster_clock_applied(struct cluster_clock *clock, int64_t time_ms, int64_t boot_us);
/* Cluster time runs at half speed while it is before `until_ms`. Call this before each reading of the clock that must
 * be exact. */
void cluster_clock_slow(struct cluster_clock *clock, int64_t until_ms, int64_t boot_us);

void cluster_clock_begin_leading(struct cluster_clock *clock, uint64_t term, int64_t boot_us);
void cluster_clock_end_leading(struct cluster_clock *clock, int64_t boot_us);
/* The voters whose clocks are consulted. */
struct clock_voters {
    uint64_t self;
    const uint64_t *ids; /* Includes this node if it is a voter. */
    uint32_t n;
    int64_t wall_us; /* The local wall clock, or 0 if it may not be set yet. */
    /* From the store: the amount by which cluster time was ahead of the wall clocks, and the cluster time until which
     * it runs at half speed. Each is 0 if there is none. */
    int64_t ahead_us, slow_until_us;
};
/* cluster_clock_compare_walls writes the cluster time that follows from a majority's wall clocks to `time_us`, unless
 * it returns UNKNOWN. That time is implausible if it is more than 10 s before the latest known cluster time, or more
 * than CLOCK_GAP_US_MAX after it. */
#define CLOCK_GAP_US_MAX (24ll * 3600 * 1000000)
enum clock_walls {
    CLOCK_WALLS_UNKNOWN, /* Too few voters report a wall clock. */
    CLOCK_WALLS_BEHIND,
    CLOCK_WALLS_AHEAD,
    CLOCK_WALLS_RIGHT
};
/* Gets the median of the known wall clocks. Returns false if none is known. */
bool cluster_clock_median_wall(const struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us,
                               int64_t *wall_us);
enum clock_walls cluster_clock_compare_walls(const struct cluster_clock *clock, const struct clock_voters *voters,
                                             int64_t boot_us, int64_t *time_us);
/* Gets the amount by which the leader's established time is ahead of the median of a majority's wall clocks, which is 0
 * if it is behind. Returns false if too few voters report a wall clock, or if the amount exceeds CLOCK_GAP_US_MAX,
 * which means that the wall clocks are wrong. */
bool cluster_clock_measure_ahead(const struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us,
                                 int64_t *ahead_us);
/* Tries to establish the leader's time, and returns true once it is established. Call it only after everything that was
 * committed before the term has been applied. Before resorting to the wall clocks of only a majority, it waits
 * `grace_us` for the other voters. */
bool cluster_clock_establish(struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us,
                             int64_t grace_us);
/* Establishes the leader's time while the store records that time is unverified. It continues from the latest known
 * time and does not use the wall clocks. */
void cluster_clock_continue_unverified(struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us);
/* Marks the leader's time as verified after a command that sets the time was applied. `offset` is the offset of that
 * time, or CLOCK_NONE. */
void cluster_clock_mark_verified(struct cluster_clock *clock, int64_t offset);

/* Returns the leader's cluster time or a follower's lower bound of it, or 0 if it is unknown. */
int64_t cluster_clock_now(const struct cluster_clock *clock, int64_t boot_us);
/* Returns the era of cluster_clock_now: the term in which cluster time was last set from the wall clocks. */
uint64_t cluster_clock_era(const struct cluster_clock *clock);
/* Returns an upper bound of cluster time, which on the leader is its own time, or 0 if it is unknown. */
int64_t cluster_clock_upper(const struct cluster_clock *clock, int64_t boot_us);
/* Returns the latest time that a new leader should continue from, or 0 if it is not known. Unlike cluster_clock_upper,
 * the result has no allowance for drift. That allowance grows by 2 % of a restart's downtime, and would put cluster
 * time ahead permanently. */
int64_t cluster_clock_upper_estimate(const struct cluster_clock *clock, int64_t boot_us);
/* Returns the time for the next entry in milliseconds, which never decreases. Only a leader with an established time
 * may call it. */
int64_t cluster_clock_stamp_ms(struct cluster_clock *clock, int64_t boot_us);
/* Returns the boot time at which cluster_clock_stamp_ms will reach `time_ms`, or INT64_MAX if the time is not
 * established. */
int64_t cluster_clock_when(const struct cluster_clock *clock, int64_t time_ms);

#endif
