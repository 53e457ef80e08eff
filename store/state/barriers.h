/* Storage for barriers, which track the enforcement points that each revocation waits for. Internal to store/.
 *
 *   barrier_open --+-- no point in scope, or untracked ------> without_points --+
 *                  |                                                            +--retention or limit--> removed
 *                  '--> open --last receipt: BARRIER_COMPLETED--> completed ----+
 *                        ^
 *   barrier_begin -------'  (a bulk revocation in progress)
 *
 * A barrier with enforcement points also has a receipt list, with one entry for each point that was in scope, in order
 * of registration. The three lists of barriers are in insertion order: open barriers by ID, and the others by the
 * revision at which they completed. */
#ifndef LAPSE_STORE_STATE_BARRIERS_H
#define LAPSE_STORE_STATE_BARRIERS_H

#include "store/memory/slabs.h"
#include "store/memory/table.h"
#include "store/points.h"
#include "store/state/digest.h"

/* The level of an entry while the barrier waits for its point. */
#define NO_RECEIPT 0

/* The receipt of one enforcement point in a barrier's scope. */
struct receipt_entry {
    struct u48 revision; /* Revision of the point's registration. */
    struct u48 time_ms;
    uint32_t point; /* Item in struct points. */
    string_id reason;
    uint8_t level;  /* enum receipt_level, or NO_RECEIPT. */
    bool not_ended; /* Sessions that the point had admitted may still be open. */
    bool emitted;   /* An event contains this receipt. Meaningful only while the barrier is open. */
};
_Static_assert(sizeof(struct receipt_entry) == 24, "the store keeps up to a million receipts");

/* The receipt entries of one barrier. A block is copied before it is changed while a snapshot in progress reads it. */
struct receipt_block {
    uint32_t generation;
    uint32_t n;
    struct receipt_entry entries[];
};

struct receipt_list {
    uint32_t next;  /* Link in the free list. */
    uint32_t older; /* Link in the list of open barriers; derived. */
    /* Replicated state. */
    struct u48 revision; /* The revision that points must confirm; 0 while a bulk revocation is in progress. */
    struct u48 done_ms, done_revision;
    string_id selector; /* An encoded lapse.disk.v1.Selector, or 0 if the barrier selects its grant. */
    uint32_t counts[RECEIPT_RECEIVED + 1]; /* Number of entries of each level, including NO_RECEIPT. */
    uint32_t not_ended;                    /* Number of entries with `not_ended` set. */
    uint32_t emitted;                      /* Number of receipts already emitted; 0 once the barrier is complete. */
    uint64_t members; /* A hash of the set of points in scope, which stands for that set in the store's digest. */
    /* The receipt entries; NULL if no point is in scope, or if the points are not known yet. */
    struct receipt_block *block;
    /* Derived data. */
    uint32_t *unemitted; /* While the barrier is open: the positions of the receipts that have not been emitted. */
    struct store_digest receipts_sum; /* Sum of the receipts' digests, so that they are removed in one step. */
};

#define BARRIER_GRANTS_MAX ((1u << 28) - 1)

struct barrier_item {
    uint32_t next;  /* Link in the hash chain of IDs. */
    uint32_t newer; /* Link in the barrier's list; derived. */
    /* Replicated state. */
    uint32_t receipt_list; /* Item in `receipt_lists`, or 0. */
    string_id scope;
    struct grant_id grant;
    struct u48 id, time_ms;
    uint32_t grants : 28;
    uint32_t outcome : 2;    /* enum outcome, at the time of completion. */
    uint32_t check_only : 1; /* A point that only checks access may have admitted the revoked access. */
    uint32_t untracked : 1;
};
_Static_assert(sizeof(struct barrier_item) == 48, "the store keeps one barrier for each revocation");

struct barrier_list {
    uint32_t oldest, newest, n;
};

struct barriers {
    struct slabs items, receipt_lists;
    struct table table; /* By ID. */
    struct barrier_list open, completed, without_points;
    uint32_t n_entries; /* Number of receipt entries of all barriers. A receipt list without entries counts as one. */
    uint32_t n_open_entries; /* Number of receipt entries of open barriers, counted like `n_entries`. */
    uint32_t *matched;       /* Scratch array of point items. */
    uint32_t matched_capacity;
    uint32_t *point_locks; /* The items of the barriers of locks on enforcement points, in no order; derived. */
    uint32_t n_point_locks, point_locks_capacity;
    uint32_t generation;
    bool frozen;
    struct receipt_block **retired; /* Replaced blocks of receipts that the current or last snapshot view refers to. */
    uint32_t n_retired, retired_capacity;
};

void barriers_init(struct barriers *barriers);
void barriers_free(struct barriers *barriers);
size_t barriers_bytes(const struct barriers *barriers);
void barriers_freeze(struct barriers *barriers);
void barriers_thaw(struct barriers *barriers);
/* Frees at most `max` of the blocks that were kept for the last snapshot. */
void barriers_drain(struct barriers *barriers, uint32_t max);

static inline struct barrier_item *barrier_at(const struct barriers *barriers, uint32_t item)
{
    return slabs_at(&barriers->items, item);
}
static inline struct receipt_list *receipt_list_at(const struct barriers *barriers, uint32_t receipt_list)
{
    return slabs_at(&barriers->receipt_lists, receipt_list);
}
/* Returns the barrier's receipt list, or NULL if it has none. */
static inline struct receipt_list *receipt_list_of(const struct barriers *barriers, uint32_t item)
{
    const uint32_t receipt_list = barrier_at(barriers, item)->receipt_list;
    return receipt_list == 0 ? NULL : receipt_list_at(barriers, receipt_list);
}
static inline bool barrier_is_open(const struct barriers *barriers, uint32_t item)
{
    const struct receipt_list *receipts = receipt_list_of(barriers, item);
    return receipts != NULL && u48_get(receipts->done_revision) == 0;
}
/* Returns the item of the barrier with this ID, or 0. */
uint32_t barriers_find(const struct barriers *barriers, uint64_t id);
void barriers_index(struct barriers *barriers, uint32_t item);
void barriers_append(struct barriers *barriers, struct barrier_list *list, uint32_t item);
struct receipt_block *receipt_block_new(const struct barriers *barriers, uint32_t n);
/* Returns the entry of the point that registered at `revision`, or NULL if the barrier does not wait for that point. */
const struct receipt_entry *barrier_find_waiting(const struct barriers *barriers, uint32_t item, uint64_t revision);
/* Returns the number of an open barrier's receipts that have not been emitted. */
uint32_t receipt_list_count_unemitted(const struct receipt_list *receipt_list);

void barrier_read(const struct barriers *barriers, uint32_t item, uint8_t *const *chunks, struct barrier *barrier);
struct store_digest barrier_digest(const struct barrier_item *item, const struct receipt_list *receipt_list,
                                   uint8_t *const *chunks);
struct store_digest receipt_digest(uint64_t barrier, const struct receipt_entry *entry, uint8_t *const *chunks);

#endif
