/* The registered instances of enforcement points, and removed instances that receipts still refer to. Internal to
 * store/.
 *
 *   LIVE --fence--> FENCED --deregister--> DEREGISTERED --its last receipt is removed--> (freed)
 *     '--------------deregister------------'
 *
 * If too many barriers wait for an instance, it is DEPARTING between its deregistration and its last receipt.
 *
 * Registered instances (LIVE, FENCED) are kept in sorted lists, so that no command has to scan all of them. */
#ifndef LAPSE_STORE_STATE_POINT_TABLE_H
#define LAPSE_STORE_STATE_POINT_TABLE_H

#include "store/memory/sorted_list.h"
#include "store/memory/slabs.h"
#include "store/memory/table.h"
#include "store/points.h"
#include "store/state/digest.h"

enum point_state {
    POINT_LIVE = 1,
    POINT_FENCED = 2,
    POINT_DEREGISTERED = 3,
    POINT_DEPARTING_LEFT = 4,    /* The remaining barriers get the receipt LEFT. */
    POINT_DEPARTING_EXPIRED = 5, /* The remaining barriers get the receipt LEASE_EXPIRED. */
};

/* The state of a point's use reports (store/enforcement/use_records.c). All members are zero before its first batch. */
struct point_use {
    uint64_t sequence;
    uint64_t through_ms, lost_ms;
    uint64_t paid_ms;  /* For the rate limit on usage records: the point has consumed its allowance up to this time. */
    uint64_t complete; /* 0 or 1 */
};

struct point_item {
    uint32_t next; /* Link in the hash chain of instances. */
    /* The members that a lookup reads are next to `next`, because with many points each additional cache line causes a
     * cache miss. */
    struct random_id instance;
    uint8_t state;       /* enum point_state, or 0 if the item is free. */
    uint8_t termination; /* enum termination_mode */
    struct u48 revision;
    /* Derived data, written in place. */
    uint32_t waits;                   /* Number of open barriers that wait for this instance's receipt. */
    uint32_t refs;                    /* Number of receipt entries, in all barriers, that refer to this instance. */
    uint32_t sessions;                /* Number of open sessions. */
    uint32_t first_session;           /* Head of its list of sessions. */
    struct u48 confirmed;             /* See store_point_confirmed(). It is in no digest, and no rule may read it. */
    struct store_digest sessions_sum; /* Sum of the sessions' digests, so that they are removed in one step. */
    /* The remaining replicated state. */
    struct u48 registered_ms;
    struct u48 activation_revision; /* This member and the next are as in struct point. */
    bool synchronizing;
    bool confined;
    bool lists_presenters; /* This member, `boot_id` and `presenters` are as in lapse.v1.Exposure. */
    bool observes;         /* See point_only_observes(). */
    uint32_t lease_ms, grace_ms, max_work_ms, max_stale_ms;
    uint32_t supervised_units; /* As in lapse.v1.Registration. */
    struct random_id process, boot_id;
    uint64_t report_version; /* Version of its last committed ExposureReport, or 0. */
    uint32_t level;          /* The highest supported feature level; 0 in POINT_DEREGISTERED. */
    string_id id;
    string_id principal, scope, address, locations, presenters; /* These five strings are 0 in POINT_DEREGISTERED. */
    struct point_use use;
};

/* The sorted lists. Ties are ordered by age, which is the revision of the registration. */
enum point_order {
    POINTS_BY_AGE,
    POINTS_BY_ID,
    POINTS_BY_PATTERN, /* One element for each pattern of a point's scope. */
    POINTS_BY_PRINCIPAL,
    POINTS_DEPARTING, /* The only list of instances that are no longer registered. */
    POINT_ORDERS
};

struct points {
    struct slabs items;
    struct table table; /* By instance. */
    struct sorted_list orders[POINT_ORDERS];
    struct sorted_list owners, idle_owners; /* See store/enforcement/point_owners.c. */
    uint32_t n;                             /* Number of registered instances. */
    uint32_t n_deregistered;
    struct random_id *changes; /* A ring of LIMIT_POINT_CHANGES instances; NULL before the first change. */
    uint64_t n_changes;
    uint64_t seed;
};

void points_init(struct points *points, uint64_t seed);
void points_free(struct points *points);
size_t points_bytes(const struct points *points);

static inline struct point_item *points_at(const struct points *points, uint32_t item)
{
    return slabs_at(&points->items, item);
}

/* Records that the point has confirmed `revision`, unless it has confirmed a later one. */
static inline void point_note_confirmed(struct point_item *point, uint64_t revision)
{
    if (revision > u48_get(point->confirmed))
        point->confirmed = u48_of(revision);
}

static inline bool point_is_registered(const struct point_item *point)
{
    return point->state == POINT_LIVE || point->state == POINT_FENCED;
}

static inline bool point_is_departing(const struct point_item *point)
{
    return point->state == POINT_DEPARTING_LEFT || point->state == POINT_DEPARTING_EXPIRED;
}

/* Returns the instance's item, even if the instance is deregistered, or 0. */
uint32_t points_find(const struct points *points, const struct random_id *instance);
/* Returns the item at this position of a list, or 0 past the end. */
uint32_t points_listed(const struct points *points, enum point_order order, uint32_t position);
/* Returns the position in POINTS_BY_ID of the first instance after (id, revision). Revision 0 finds the first instance
 * with that ID. */
uint32_t points_upper_bound(const struct points *points, uint8_t *const *chunks, struct slice id, uint64_t revision);
/* Returns the item at this position of POINTS_BY_ID if it has that ID, or 0. */
uint32_t points_with_id(const struct points *points, uint8_t *const *chunks, struct slice id, uint32_t position);
/* Returns the position in POINTS_BY_AGE of the first instance that registered at this revision or later. */
uint32_t points_since(const struct points *points, uint64_t revision);
/* Returns how many instances a principal has, and sets `first` to their position in POINTS_BY_PRINCIPAL. */
uint32_t points_of_principal(const struct points *points, string_id principal, uint32_t *first);
/* Visits the registered items whose scope overlaps `resource`, by age or by ID. Stops and returns false if the visitor
 * returns false. The visitor must not change the lists. */
bool points_visit_overlapping(const struct points *points, uint8_t *const *chunks, struct slice resource,
                              enum point_order order, bool (*visit)(void *arg, uint32_t item), void *arg);

/* Adds a new item with the state in `point`, and takes ownership of its strings. */
uint32_t points_insert(struct points *points, uint8_t *const *chunks, const struct point_item *point);
/* Removes an item from the lists of registered instances. */
void points_unlist(struct points *points, uint8_t *const *chunks, uint32_t item);
/* Adds an item to POINTS_DEPARTING, or removes it. */
void points_list_departing(struct points *points, uint32_t item, bool is_in);
/* Records in the journal that store_point_change() reads that this instance was fenced or removed. */
void points_note_change(struct points *points, uint32_t item);
/* Frees an item that is in no list. */
void points_erase(struct points *points, uint32_t item);

struct store_digest point_digest(const struct point_item *item, uint8_t *const *chunks);
void point_read(const struct point_item *item, uint8_t *const *chunks, struct point *point);

#endif
