/* Enforcement points: processes on machines of their own, with the real guard_state, a simple cache, and sessions.
 *
 *   down --start--> waiting --dial--> joining --Registered--> streaming --lost, silent, moved--> waiting
 *    ^                 ^                  |                       |
 *    |                 '---- LAPSED, UNKNOWN: a new instance -----+
 *    '--crash, goodbye---------------------------FENCED: denies until it is started again
 *
 * A point would permit a grant when its process lives, guard_state says DECIDING, the grant and all above it are in its
 * cache, no lock that it knows denies the grant, and none of them has reached its deadline by guard_state's time. It is
 * asked so after everything that happens to it and at random moments, also while it is paused: it could wake up at any
 * instruction. What it would permit is shown to the oracle (point_decide). */
#ifndef LAPSE_TESTS_SIM_POINTS_POINT_H
#define LAPSE_TESTS_SIM_POINTS_POINT_H

#include "client/guard/guard_patience.h"
#include "client/guard/guard_state.h"
#include "tests/sim/points/point_link.h"

#define POINTS_MAX 8u

struct point_cache {
    struct point_grant *grants;
    uint32_t n, max;
};

/* By kind and target. */
struct point_locks {
    struct point_lock *locks;
    uint32_t n, max;
};

/* A session of somebody who was let in. It belongs to the machine: when the point ends nothing, or only while its
 * process runs, the session outlives the process, and the next process finds it. */
struct point_session {
    struct grant_id grant;
    uint8_t key_bytes[LOGIN_KEY_BYTES];
    bool has_key;      /* it has a login */
    bool ending;       /* its grant has ended at `revision` */
    bool by_lock;      /* the grant is not over, but a lock denies it, from a revision between `revision` and `last` */
    bool stuck;        /* it can't be ended, which the point reports */
    uint64_t revision; /* the earliest revision that may have ended it; 0: none, its point has lapsed */
    uint64_t last;
    int64_t ends_at_us;   /* true time */
    int64_t lapses_in_us; /* ALWAYS: how long after the lease it ends, at most the grace */
};
#define POINT_SESSIONS_MAX 16u

/* A session that could not be ended. The point reports it on each new stream again, since the previous node may be
 * gone. */
struct point_failure {
    struct grant_id grant;
    uint64_t revision, last;
};
#define POINT_FAILURES_MAX 8u

enum point_stage { POINT_WAITING, POINT_JOINING, POINT_STREAMING };

struct sim_point {
    struct sim *sim;
    uint32_t number;
    char id[16], principal[24];
    const char *scope;
    uint32_t lease_ms, grace_ms;
    enum point_ends ends;

    /* The machine. */
    int64_t boot_origin_us, boot_base_us;
    int32_t drift_ppm;

    /* The process. */
    uint64_t incarnation;
    bool up, paused;
    bool isolated; /* it can reach no node */
    struct random_id instance;
    struct guard_state state;
    struct guard_patience patience;
    struct point_cache cache;
    struct point_cache next; /* the snapshot that is arriving */
    struct point_cache old;  /* --break cache-back: what it held earlier */
    struct point_cache held; /* --break ack: ends that are acknowledged, but not in the cache yet */
    struct point_locks locks;
    struct point_locks next_locks; /* of the snapshot that is arriving */
    struct point_session sessions[POINT_SESSIONS_MAX];
    uint32_t n_sessions;
    struct point_failure failures[POINT_FAILURES_MAX]; /* the latest */
    uint32_t n_failures;
    bool slow_sessions;

    /* The stream. */
    enum point_stage stage;
    struct point_link *link;
    uint64_t attempt; /* the tag of timers; older ones are outdated */
    uint64_t told_received, told_enforced;
    int64_t heard_us; /* true time of the last promise, admission or dialling */
    struct inbox_item *inbox, **inbox_tail;
};

struct sim_points;

struct sim_points *sim_points_new(struct sim *sim);
void sim_points_free(struct sim_points *points);
uint32_t sim_points_count(const struct sim_points *points);
struct sim_point *point_at(const struct sim_points *points, uint32_t i);

void point_start(struct sim_point *point);
/* `told`: the nodes learn at once that its connections are gone. */
void point_crash(struct sim_point *point, bool told);
void point_pause(struct sim_point *point);
void point_resume(struct sim_point *point);
/* It stops permitting anything, reports that, and ends. */
void point_goodbye(struct sim_point *point);
/* Leaves its stream for another node. The old stream lingers there when its node isn't told. */
void point_move(struct sim_point *point, bool told);

/* A message has arrived. */
void point_receive(struct sim_point *point, struct point_link *link, const struct point_message *message);

int64_t point_boot_us(const struct sim_point *point);
/* The earliest true time at which its clock reads `boot_us`. */
int64_t point_true_us(const struct sim_point *point, int64_t boot_us);

/* Whether it would permit the grant now, to somebody with this key; empty: without a login. */
bool point_permits(const struct sim_point *point, const struct point_grant *grant, struct slice key);
/* Shows the oracle everything that it would permit now. */
void point_decide(struct sim_point *point);

/* All faults are over: every point runs, is the only one with its id, and reconnects. */
void sim_points_heal(struct sim_points *points);
/* True when every point decides again and its cache equals the cluster's state. */
bool sim_points_settled(struct sim_points *points);

/* --- point_chaos.c --- */

/* Something happens to one of the points. */
void sim_points_strike(struct sim_points *points, enum fault fault);

/* --- point_session.c --- */

struct slice session_key(const struct point_session *session); /* empty: it came by no login */

void point_tell(struct sim_point *point, struct point_message message); /* on its stream */
/* The revision that the point may confirm as enforced. */
uint64_t sessions_enforced_to(const struct sim_point *point);
/* Perhaps somebody uses the grant. */
void sessions_begin(struct sim_point *point, struct grant_id grant);
/* The grant has ended, at `revision` at the earliest. */
void sessions_end(struct sim_point *point, struct grant_id grant, uint64_t revision);
/* A lock was set between these revisions: the sessions that it denies end. */
void sessions_end_locked(struct sim_point *point, uint64_t revision, uint64_t last);
/* The same for all sessions whose grants the cache doesn't hold. */
void sessions_end_missing(struct sim_point *point, uint64_t revision);
void sessions_tend(struct sim_point *point);
/* Whether it may still have an open session under the grant. */
bool session_is_open(const struct sim_point *point, const struct point_session *session);
/* The process is gone, or starts again: what it held is lost. */
void sessions_outlive(struct sim_point *point);
/* Reports the sessions that could not be ended on this stream. */
void sessions_say_failures(struct sim_point *point, uint32_t from);

/* --- point_cache.c --- */

const struct point_grant *cache_find(const struct point_cache *cache, struct grant_id id);
/* Takes a grant from an event or a snapshot; an ended grant is removed. */
void cache_set(struct point_cache *cache, const struct point_grant *grant);
void cache_copy(struct point_cache *into, const struct point_cache *from);
void cache_clear(struct point_cache *cache);
void cache_free(struct point_cache *cache);

/* --- point_locks.c --- */

/* Handles a lock's event: the point denies, and ends the sessions, before it acknowledges more. */
void point_take_lock(struct sim_point *point, const struct point_message *message);

/* Takes a lock from an event or a snapshot, unless a newer state is known. */
void locks_take(struct point_locks *locks, const struct point_lock *lock);
/* `key`: the key of the subject's login; empty: none. */
bool point_locks_deny(const struct point_locks *locks, const struct point_grant *grant, struct slice key);
bool locks_hold(const struct point_locks *locks, enum lock_kind kind, const char *target);
void locks_clear(struct point_locks *locks);
void point_locks_free(struct point_locks *locks);

#endif
