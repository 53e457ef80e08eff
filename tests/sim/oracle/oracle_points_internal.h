/* The internals of the oracle's part for enforcement points: oracle_points.c (grants, instances, promises, permits),
 * oracle_barriers.c (barriers, receipts, answers to callers) and oracle_locks.c. */
#ifndef LAPSE_TESTS_SIM_ORACLE_ORACLE_POINTS_INTERNAL_H
#define LAPSE_TESTS_SIM_ORACLE_ORACLE_POINTS_INTERNAL_H

#include "proto/grant/lock.h"
#include "tests/sim/oracle/oracle_internal.h"

/* The part of an event that concerns the barrier for what it ended. */
struct named_barrier {
    uint64_t id; /* 0: none */
    bool is_counted;
    uint32_t points;
};

struct known_grant {
    struct grant_id id, parent, task;
    char subject[32], resource[32], requester[32], responsible[32];
    enum grant_state state;
    int64_t deadline_ms, pending_until_ms;
    uint64_t revision; /* of its last event that concerns points */
    uint64_t ended;    /* the revision of its end */
    struct named_barrier barrier;
    bool told;       /* a caller was told that no point permits it any more */
    bool told_ended; /* a caller was told that no session under it goes on */
};

/* An open session. */
struct known_failure {
    struct grant_id grant;
    char key[LOCK_TARGET]; /* the key of the login that it uses; empty: none */
    bool by_lock;          /* a lock denies the grant, though it is not over */
    uint64_t first, last;  /* the lock was set between these revisions */
};

struct known_lock {
    enum lock_kind kind;
    char target[LOCK_TARGET];
    char subject[32];  /* the owner of the login that it ended */
    uint64_t revision; /* of its latest event */
    uint64_t since;    /* in force from this revision on; 0: lifted */
    int64_t until_ms;  /* 0: without an end. Nodes apply it, points wait for the event */
    bool told;         /* a caller was told that every point denies what it locks */
    bool told_ended;   /* a caller was told that no session that it denies goes on */
    struct named_barrier barrier;
};

struct known_instance {
    struct random_id id;
    const struct sim_point *point;
    uint64_t registered, ended; /* revisions */
    int64_t promised_until_us;  /* true time */
    int64_t longest_promise_us;
    uint64_t received, enforced; /* as the point itself reported */
    struct known_failure failed[POINT_SESSIONS_MAX];
    uint32_t n_failed;
    bool left;
};

struct expected {
    uint32_t instance;
    uint32_t level; /* 0: no receipt yet */
};

struct known_barrier {
    uint64_t id, first,
        revision; /* the effect of its command or bulk revocation; revision 0: a bulk revocation is at work */
    char scope[32];
    struct grant_id *grants;
    uint32_t n_grants;
    struct expected *expected;
    uint32_t n_expected;
    int64_t opened_us;
    uint32_t lock;            /* index in `locks` + 1; 0: it only concerns grants */
    uint64_t logins;          /* the first revision at which it ended logins; 0: it ended none */
    char person[LOCK_TARGET]; /* whose logins it ended; empty: anybody's */
    bool is_judged;           /* of a policy or a hold: `grants` are those that it has ended so far */
    bool done;
    bool closing;     /* the command that is being applied reported ENFORCED */
    uint32_t counted; /* how many points it has, according to that event */
    uint32_t named;   /* how many points it has, according to the event that ended its grants */
};

struct points_model {
    struct sim *sim;
    const struct clock_model *clock;
    struct known_grant *grants;
    uint32_t n_grants, grants_max;
    uint32_t *slots; /* open addressing: index in `grants` + 1 */
    uint32_t n_slots;
    struct known_instance *instances;
    uint32_t n_instances, instances_max;
    struct known_barrier *barriers;
    uint32_t n_barriers, barriers_max;
    struct known_lock *locks;
    uint32_t n_locks, locks_max;
    int64_t *elected_us; /* by term: when it first had a leader; 0: never */
    uint64_t terms_max;
    uint64_t revision; /* of the last event */
    bool has_far_nodes;
    struct oracle_point_counts counts;
};

/* Makes room for one more. */
void *model_grown(void *array, uint32_t n, uint32_t *max, size_t size);
struct known_grant *model_find_grant(const struct points_model *model, struct grant_id id);
/* Whether `id` is `above` or a descendant of it. */
bool model_is_below(const struct points_model *model, struct grant_id id, struct grant_id above);
struct known_instance *model_find_instance(const struct points_model *model, struct random_id id);
/* When the first term after `term` had a leader; INT64_MAX: none yet. */
int64_t model_superseded_us(const struct points_model *model, uint64_t term);
/* Whether it is registered and has not ended. */
bool model_is_live(const struct known_instance *instance);

/* --- oracle_locks.c --- */

/* NULL: there never was one. */
struct known_lock *model_find_lock(const struct points_model *model, enum lock_kind kind, struct slice target);
void model_lock_event(struct points_model *model, const struct store_event *event);
/* `key`: as in known_failure. */
bool model_lock_denies(const struct known_lock *lock, const struct known_grant *grant, const char *key);
/* Whether the point would permit the grant now to somebody without a login. */
void model_check_locks(struct points_model *model, const struct known_instance *instance,
                       const struct known_grant *known, const struct point_grant *grant);
/* The key of a session in hexadecimal; empty: it has no login. */
void model_session_key(const struct point_session *session, char key[LOCK_TARGET]);
/* A session under the grant is open. */
void model_check_session(struct points_model *model, const struct sim_point *point,
                         const struct point_session *session);
/* Whether a lock was set or lifted after that revision. */
bool model_locks_follow(const struct points_model *model, uint64_t revision);
/* Whether exactly these locks are in force. */
bool model_locks_equal(const struct points_model *model, const struct point_locks *locks);

/* --- oracle_barriers.c --- */

struct named_barrier model_named_barrier(const struct store_event *event);
/* The event ended a grant. A revocation must name a barrier; a bulk revocation's must be at work and select the grant. */
void model_check_grant_end(struct points_model *model, const struct store_event *event);
void model_bulk_revocation_begins(struct points_model *model, const struct bulk_revocation *bulk_revocation);
void model_bulk_revocation_ends(struct points_model *model, const struct bulk_revocation *bulk_revocation,
                                const struct store_event *event);
void model_barrier_closes(struct points_model *model, const struct store_event *event);
/* Somebody relies on this point having no promise any more. */
void model_check_waited_out(struct points_model *model, const struct known_instance *instance);
void model_note_level(struct points_model *model, struct known_barrier *barrier, struct known_instance *instance,
                      uint32_t level);

#endif
