/* The registered instances of enforcement points, and those that have ended but are still named by receipts. Internal
 * to store/.
 *
 *   LIVE --fence--> FENCED --end--> OVER --its last receipt leaves--> (forgotten)
 *     |---------------end-----------'|
 *     '--end, what it had let in may |
 *        go on--> GONE --a new instance of its id, or time--'
 *
 * Registered ones (LIVE, FENCED) and GONE ones are in two lists: by age, that is by the revision of their registration,
 * for barriers; and by id, for people. */
#ifndef LAPSE_STORE_STATE_POINT_TABLE_H
#define LAPSE_STORE_STATE_POINT_TABLE_H

#include "store/memory/slabs.h"
#include "store/memory/table.h"
#include "store/points.h"
#include "store/state/digest.h"

enum point_state { POINT_LIVE = 1, POINT_FENCED = 2, POINT_OVER = 3, POINT_GONE = 4 };

/* A point's batches of use (store/enforcement/use_records.c). All zero before its first one. */
struct point_use {
    uint64_t sequence;
    uint64_t through_ms, lost_ms;
    uint64_t paid_ms;  /* it has spent the records that it earns up to this moment */
    uint64_t complete; /* 0 or 1 */
};

struct point_item {
    uint32_t next; /* in the hash chain of instances */
    /* Derived, written in place. */
    uint32_t waits;                   /* open barriers that have no receipt of it yet */
    uint32_t named;                   /* places in all barriers */
    uint32_t sessions;                /* how many */
    uint32_t first_session;           /* of its chain */
    struct store_digest sessions_sum; /* of their digests: it goes with the point in one step */
    /* State. */
    uint8_t state; /* enum point_state; 0: the item is free */
    uint8_t ends;  /* enum point_ends */
    struct u48 revision, registered_ms;
    struct u48 gone_ms; /* GONE only */
    struct random_id instance;
    uint32_t lease_ms, grace_ms;
    uint32_t level; /* feature level; 0 when OVER */
    string_id id;
    string_id principal, scope, address; /* none when OVER */
    struct point_use use;
};

/* A listed instance, for walks over all of them. */
struct point_ref {
    uint64_t revision;
    uint32_t item;
    string_id scope;
};

struct points {
    struct slabs items;
    struct table table;       /* by instance */
    struct point_ref *by_age; /* registered and GONE ones */
    uint32_t *by_id;          /* the same, by (id, revision) */
    uint32_t n, capacity;
    uint32_t n_over;
    uint32_t n_gone; /* among the `n` that are listed */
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

/* The instance, also one that is OVER or GONE; 0: there is none. */
uint32_t points_find(const struct points *points, const struct random_id *instance);
/* The place in by_id of the first instance whose id is not less than `id`. */
uint32_t points_first_of_id(const struct points *points, uint8_t *const *chunks, struct slice id);
/* The place in by_id of the first instance after (id, revision). */
uint32_t points_behind(const struct points *points, uint8_t *const *chunks, struct slice id, uint64_t revision);

/* The place in by_age of the first instance that registered at this revision or later. */
uint32_t points_since(const struct points *points, uint64_t revision);

/* Adds a new item with the state in `point`, and takes over its strings. */
uint32_t points_insert(struct points *points, uint8_t *const *chunks, const struct point_item *point);
/* Removes an item from both lists. */
void points_unlist(struct points *points, uint8_t *const *chunks, uint32_t item);
/* Frees an item that is in no list. */
void points_erase(struct points *points, uint32_t item);

struct store_digest point_digest(const struct point_item *item, uint8_t *const *chunks);
void point_read(const struct point_item *item, uint8_t *const *chunks, struct point *point);

#endif
