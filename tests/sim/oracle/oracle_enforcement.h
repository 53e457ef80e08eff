/* The oracle's model of what the store records about enforcement. It is built from the history alone:
 * oracle_enforcement.c tracks grants, locks and the instances of enforcement points, and oracle_barriers.c checks the
 * barriers against them. */
#ifndef LAPSE_TESTS_SIM_ORACLE_ORACLE_ENFORCEMENT_H
#define LAPSE_TESTS_SIM_ORACLE_ORACLE_ENFORCEMENT_H

#include "proto/grant/lock.h"
#include "tests/sim/oracle/oracle_internal.h"

/* The fields of an event that describe the barrier for the access that it revoked. */
struct named_barrier {
    uint64_t id; /* 0 if there is no barrier. */
    bool is_counted;
    uint32_t points;
};

struct known_grant {
    struct grant_id id, parent, task;
    char subject[32], resource[32], requester[32], responsible[32];
    enum grant_state state;
    bool is_task_root;
    int64_t deadline_ms, pending_until_ms;
    uint64_t ended; /* Revision at which the grant ended. */
    struct named_barrier barrier;
};

struct known_lock {
    enum lock_kind kind;
    char target[2 * LOGIN_KEY_BYTES + 1]; /* The longest target is a login key in hexadecimal. */
    uint64_t since;                       /* First revision at which the lock is in force; 0 if it was lifted. */
    uint64_t set, lifted;                 /* The revisions of its latest LOCKED and UNLOCKED events. */
    /* Expiry time, or 0 for none. Nodes ignore the lock from this time on; enforcement points wait for the UNLOCKED
     * event. */
    int64_t until_ms;
    struct named_barrier barrier;
};

struct known_instance {
    char point[LIMIT_POINT_ID + 1];
    struct random_id id;
    char scope[32];
    bool has_ended;
};

/* A grant that an open exposure names. */
struct known_exposed_grant {
    uint64_t exposure;
    struct grant_id grant;
};

/* An instance that must confirm a barrier. */
struct expected {
    uint32_t instance; /* Index in `instances`. */
    bool has_receipt;
};

struct known_barrier {
    uint64_t id;
    uint64_t revision; /* The revision that must be confirmed; 0 while its bulk revocation is in progress. */
    char scope[32];
    struct grant_id *grants; /* The grants that its bulk revocation must revoke. */
    uint32_t n_grants;
    struct expected *expected;
    uint32_t n_expected;
    /* The store selects the grants, by a policy or by a pending revocation that an operator has confirmed, so `grants`
     * is empty. */
    bool is_judged;
    bool done;
    bool closing;     /* The command that is being applied has emitted this barrier's BARRIER_COMPLETED event. */
    uint32_t counted; /* Number of enforcement points according to the BARRIER_COMPLETED event. */
    uint32_t named;   /* Number of enforcement points according to the event that ended its grants. */
    bool requires_departures; /* The barrier of a lock on a point accepts no confirmation. */
};

struct enforcement_model {
    struct sim *sim;
    struct known_grant *grants;
    uint32_t n_grants, grants_max;
    uint32_t *slots; /* Open-addressing hash table of indexes in `grants`, plus 1. */
    uint32_t n_slots;
    struct known_instance *instances;
    uint32_t n_instances, instances_max;
    struct known_barrier *barriers;
    uint32_t n_barriers, barriers_max;
    struct known_lock *locks;
    uint32_t n_locks, locks_max;
    struct known_exposed_grant *exposed;
    uint32_t n_exposed, exposed_max;
    uint64_t revision; /* Revision of the last event. */
    uint64_t n_completed;
};

/* --- oracle_enforcement.c ----------------------------------------------------------------------------------------- */

struct known_grant *model_find_grant(const struct enforcement_model *model, struct grant_id id);
/* Returns whether `id` is `above` or one of its descendants. */
bool model_is_below(const struct enforcement_model *model, struct grant_id id, struct grant_id above);
struct known_instance *model_find_instance(const struct enforcement_model *model, struct random_id id);
/* Returns NULL if this target was never locked. */
struct known_lock *model_find_lock(const struct enforcement_model *model, enum lock_kind kind, struct slice target);

/* --- oracle_barriers.c -------------------------------------------------------------------------------------------- */

struct named_barrier model_named_barrier(const struct store_event *event);
/* Checks an event that ended a grant. A revocation must name a barrier; a bulk revocation must be in progress and
 * select the grant. */
void model_check_grant_end(struct enforcement_model *model, const struct store_event *event);
void model_bulk_revocation_begins(struct enforcement_model *model, const struct bulk_revocation *bulk_revocation,
                                  int64_t time_ms);
void model_bulk_revocation_ends(struct enforcement_model *model, const struct bulk_revocation *bulk_revocation,
                                const struct store_event *event);
void model_verification_begins(struct enforcement_model *model, const struct store_event *event);
void model_barrier_closes(struct enforcement_model *model, const struct store_event *event);
/* Records a receipt of the instance, if the barrier expects one. */
void model_note_receipt(const struct enforcement_model *model, struct known_barrier *barrier,
                        const struct known_instance *instance);

#endif
