/* The registered instances of enforcement points, and those that have ended but are still named by receipts. Internal
 * to store/.
 *
 *   LIVE --fence--> FENCED --end--> OVER --its last receipt leaves--> (forgotten)
 *     '---------------end------------'
 *
 * Registered instances (LIVE, FENCED) are in sorted lists, so that no command has to scan all of them. */
#ifndef LAPSE_STORE_STATE_POINT_TABLE_H
#define LAPSE_STORE_STATE_POINT_TABLE_H

#include "store/memory/order.h"
#include "store/memory/slabs.h"
#include "store/memory/table.h"
#include "store/points.h"
#include "store/state/digest.h"

enum point_state { POINT_LIVE = 1, POINT_FENCED = 2, POINT_OVER = 3 };

/* A point's batches of use (store/enforcement/use_records.c). All zero before its first one. */
struct point_use {
    uint64_t sequence;
    uint64_t through_ms, lost_ms;
    uint64_t paid_ms;  /* it has spent the records that it earns up to this moment */
    uint64_t complete; /* 0 or 1 */
};

struct point_item {
    uint32_t next; /* in the hash chain of instances */
    /* What a look-up reads is beside the link: with many points each line of memory is waited for. */
    struct random_id instance;
    uint8_t state;       /* enum point_state; 0: the item is free */
    uint8_t termination; /* enum termination_mode */
    struct u48 revision;
    /* Derived, written in place. */
    uint32_t waits;                   /* open barriers that have no receipt of it yet */
    uint32_t named;                   /* places in all barriers */
    uint32_t sessions;                /* how many */
    uint32_t first_session;           /* of its chain */
    struct store_digest sessions_sum; /* of their digests: it goes with the point in one step */
    /* The rest of its state. */
    struct u48 registered_ms;
    uint32_t lease_ms, grace_ms, max_work_ms, max_stale_ms;
    struct random_id process;
    uint64_t report_version; /* of its last committed ExposureReport; 0: none */
    uint32_t level;          /* feature level; 0 when OVER */
    string_id id;
    string_id principal, scope, address, locations; /* none when OVER */
    struct point_use use;
};

/* The lists. Equals are in the order of age, that is of the revision of their registration. */
enum point_order {
    POINTS_BY_AGE,
    POINTS_BY_ID,
    POINTS_BY_PATTERN, /* once for each pattern of its scope */
    POINTS_BY_PRINCIPAL,
    POINT_ORDERS
};

struct points {
    struct slabs items;
    struct table table; /* by instance */
    struct order orders[POINT_ORDERS];
    struct order owners, idle_owners; /* of store/enforcement/point_owners.c */
    uint32_t n;                       /* listed ones */
    uint32_t n_over;
    struct random_id *changes; /* a ring of LIMIT_POINT_CHANGES; NULL before the first */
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

static inline bool point_is_registered(const struct point_item *point)
{
    return point->state == POINT_LIVE || point->state == POINT_FENCED;
}

/* The instance, also one that is OVER; 0: there is none. */
uint32_t points_find(const struct points *points, const struct random_id *instance);
/* The item at a place of a list; 0 past its end. */
uint32_t points_listed(const struct points *points, enum point_order order, uint32_t place);
/* The place in POINTS_BY_ID of the first instance after (id, revision); revision 0 finds the first of that id. */
uint32_t points_behind(const struct points *points, uint8_t *const *chunks, struct slice id, uint64_t revision);
/* The item at a place of POINTS_BY_ID if it has that id, or 0. */
uint32_t points_with_id(const struct points *points, uint8_t *const *chunks, struct slice id, uint32_t place);
/* The place in POINTS_BY_AGE of the first instance that registered at this revision or later. */
uint32_t points_since(const struct points *points, uint64_t revision);
/* Returns how many instances a principal has, and sets `first` to their position in POINTS_BY_PRINCIPAL. */
uint32_t points_of_principal(const struct points *points, string_id principal, uint32_t *first);
/* Visits the listed items whose scope overlaps `resource`, by age or by id, until the visitor returns false. Returns
 * false then. The visitor doesn't change the lists. */
bool points_over(const struct points *points, uint8_t *const *chunks, struct slice resource, enum point_order order,
                 bool (*visit)(void *arg, uint32_t item), void *arg);

/* Adds a new item with the state in `point`, and takes over its strings. */
uint32_t points_insert(struct points *points, uint8_t *const *chunks, const struct point_item *point);
/* Removes an item from all lists. */
void points_unlist(struct points *points, uint8_t *const *chunks, uint32_t item);
/* Writes the item's instance into the journal (store_point_change). */
void points_note_change(struct points *points, uint32_t item);
/* Frees an item that is in no list. */
void points_erase(struct points *points, uint32_t item);

struct store_digest point_digest(const struct point_item *item, uint8_t *const *chunks);
void point_read(const struct point_item *item, uint8_t *const *chunks, struct point *point);

#endif
