/* Barriers: what each revocation waits for. Internal to store/.
 *
 *   barrier_open ----------------- no point in scope, or untracked --> plain: 48 bytes
 *        |                                                                |
 *        '--> open --the last receipt; ENFORCED--> kept                   |
 *   barrier_begin ^                                  |                    |
 *        (a bulk revocation at work)                           '--retention, limit--'--> gone
 *
 * A barrier with points has a track beside it, with one place for each point that was in scope, in the order in which
 * they registered. Each list is in the order in which its barriers came to it: open ones by id, the others by the
 * revision at which they were done. */
#ifndef LAPSE_STORE_STATE_BARRIERS_H
#define LAPSE_STORE_STATE_BARRIERS_H

#include "store/memory/slabs.h"
#include "store/memory/table.h"
#include "store/points.h"
#include "store/state/digest.h"

/* A point in scope. */
struct receipt_entry {
    struct u48 revision; /* of the point's registration */
    struct u48 time_ms;
    uint32_t point; /* item in points */
    string_id reason;
    uint8_t level;  /* enum receipt_level; 0: waits */
    bool not_ended; /* what it had let in may go on */
    bool told;      /* an event has it; counts only while the barrier is open */
};
_Static_assert(sizeof(struct receipt_entry) == 24, "a million of them are kept");

/* Copied before it changes while a view reads it. */
struct receipt_block {
    uint32_t generation;
    uint32_t n;
    struct receipt_entry entries[];
};

struct track_item {
    uint32_t next;  /* in the chain of free ones */
    uint32_t older; /* in the list of open ones; derived */
    /* State. */
    struct u48 revision; /* 0: a bulk revocation is at work */
    struct u48 done_ms, done_revision;
    string_id selector;                    /* a lapse.disk.v1.Selector; 0: the barrier selects its grant */
    uint32_t counts[RECEIPT_RECEIVED + 1]; /* by level; 0: those that wait */
    uint32_t not_ended;                    /* how many of them */
    uint32_t told;                         /* how many of them an event has; 0 once it is done */
    uint64_t members;                      /* stands for who is in scope, in the digest */
    struct receipt_block *block;           /* NULL: nobody is, or it isn't known yet */
    /* Derived. */
    uint32_t *untold;                 /* while it is open: the places of the receipts that no event has yet */
    struct store_digest receipts_sum; /* of their digests: it goes with the barrier in one step */
};

#define BARRIER_GRANTS_MAX ((1u << 28) - 1)

struct barrier_item {
    uint32_t next;  /* in the hash chain of ids */
    uint32_t newer; /* in its list; derived */
    /* State. */
    uint32_t track; /* 0: plain */
    string_id scope;
    struct grant_id grant;
    struct u48 id, time_ms;
    uint32_t grants : 28;
    uint32_t outcome : 2;    /* enum outcome, when it completed */
    uint32_t check_only : 1; /* a check-only point may have admitted the access */
    uint32_t untracked : 1;
};
_Static_assert(sizeof(struct barrier_item) == 48, "each revocation leaves one");

struct barrier_list {
    uint32_t oldest, newest, n;
};

struct barriers {
    struct slabs items, tracks;
    struct table table; /* by id */
    struct barrier_list open, kept, plain;
    uint32_t places;      /* of all tracks; one without any counts as one */
    uint32_t places_open; /* of open ones */
    uint32_t *matched;    /* scratch: items of points */
    uint32_t matched_capacity;
    uint32_t generation;
    bool frozen;
    struct receipt_block **aside; /* what the view still reads, or read */
    uint32_t n_aside, aside_capacity;
};

void barriers_init(struct barriers *barriers);
void barriers_free(struct barriers *barriers);
size_t barriers_bytes(const struct barriers *barriers);
void barriers_freeze(struct barriers *barriers);
void barriers_thaw(struct barriers *barriers);
/* Frees at most `max` of the blocks that the last view left behind. */
void barriers_drain(struct barriers *barriers, uint32_t max);

static inline struct barrier_item *barrier_at(const struct barriers *barriers, uint32_t item)
{
    return slabs_at(&barriers->items, item);
}
static inline struct track_item *track_at(const struct barriers *barriers, uint32_t track)
{
    return slabs_at(&barriers->tracks, track);
}
/* 0 when there is none. */
uint32_t barriers_find(const struct barriers *barriers, uint64_t id);
void barriers_index(struct barriers *barriers, uint32_t item);
void barriers_append(struct barriers *barriers, struct barrier_list *list, uint32_t item);
struct receipt_block *receipt_block_new(const struct barriers *barriers, uint32_t n);
/* The place of the point that registered at `revision`; NULL when it isn't in scope. */
struct receipt_entry *receipt_find(const struct receipt_block *block, uint64_t revision);
/* How many receipts of an open barrier no event has yet. */
uint32_t track_untold(const struct track_item *track);
/* Counts a place that is filled now, and adds its receipt to `sum`. The track's `counts[0]` is the caller's. */
void track_count(struct track_item *track, uint64_t barrier, uint32_t place, uint8_t *const *chunks,
                 struct store_digest *sum);
/* What one point adds to `members`. */
uint64_t receipt_member(uint64_t revision);

void barrier_read(const struct barriers *barriers, uint32_t item, uint8_t *const *chunks, struct barrier *barrier);
struct store_digest barrier_digest(const struct barrier_item *item, const struct track_item *track,
                                   uint8_t *const *chunks);
struct store_digest receipt_digest(uint64_t barrier, const struct receipt_entry *entry, uint8_t *const *chunks);

#endif
