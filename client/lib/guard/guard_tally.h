/* Counts the use of each grant at a guard (docs/design/audit.md#use-records).
 *
 *   any thread            a permission adds 1 to a cell; the first since the last collection lists the entry
 *   the reaper's thread   collects the listed entries into the ledger, each second and before it frees one of them
 *   the guard's thread    takes batches from the ledger, and never waits for it
 *
 * A grant's cell lies in its entry, in a line that the check has read anyway. When a collection finds a grant busy, each
 * thread gets a cell of its own for it, and the entry is only read again. So no line is written by all threads at a
 * high rate. Only the reaper's thread frees entries, so what is listed is there. */
#ifndef LAPSE_CLIENT_LIB_GUARD_GUARD_TALLY_H
#define LAPSE_CLIENT_LIB_GUARD_GUARD_TALLY_H

#include <pthread.h>

#include "client/lib/guard/guard_cache.h"
#include "client/lib/guard/limits.h"
#include "proto/grant/use.h"

/* Threads count apart from one another, each in its place. Those beyond this number share one. */
#define GUARD_PLACES 64u

struct guard_tally {
    /* GUARD_PLACES rows of LIMIT_GUARD_BUSY_GRANTS; NULL until a grant is busy. Pages that nobody writes cost nothing. */
    struct guard_use_cell *cells;
    struct {
        _Alignas(GUARD_LINE) _Atomic(struct guard_entry *) first;
    } lists[GUARD_PLACES];

    /* The reaper's thread. */
    uint64_t taken[LIMIT_GUARD_BUSY_GRANTS / 64]; /* a bit for each column of `cells` */
    uint32_t n_taken;
    struct guard_garbage collection;
    int64_t asked_ms; /* for it */
    _Atomic(bool) is_collecting;

    pthread_mutex_t lock; /* the rest */
    struct use_ledger *ledger;
    int64_t collected_ms; /* all use up to this cluster time has come into the ledger */
    int64_t lost_ms;      /* the latest use that it had no room for */
};

struct guard_tally *guard_tally_new(void);
/* After all entries that were counted in it. Accepts NULL. */
void guard_tally_free(struct guard_tally *tally);

/* ---- Any thread */

/* This thread's place, below GUARD_PLACES. */
uint32_t guard_place(void);
void guard_tally_list(struct guard_tally *tally, struct guard_entry *entry, int64_t time_ms);

/* One use at this cluster time. No lock, no allocation; between guard_read_begin and guard_read_end. */
static inline void guard_tally_count(struct guard_tally *tally, const struct guard_entry *found, int64_t time_ms)
{
    struct guard_entry *entry = (struct guard_entry *)(uintptr_t)found;
    uint32_t busy = atomic_load_explicit(&entry->busy, memory_order_acquire);
    struct guard_use_cell *cell =
        busy == 0 ? &entry->use : &tally->cells[guard_place() * LIMIT_GUARD_BUSY_GRANTS + busy - 1];
    atomic_store_explicit(&cell->last_ms, time_ms, memory_order_relaxed);
    /* A collection clears the mark before it takes the count: either it takes this use, or the entry is listed anew. */
    atomic_fetch_add(&cell->count, 1);
    if (!atomic_load(&entry->is_listed))
        guard_tally_list(tally, entry, time_ms);
}

/* One use of a grant whose entry may be gone. Takes a lock; it is reported with the next batch. */
void guard_tally_add(struct guard_tally *tally, struct grant_id grant, int64_t time_ms);

/* ---- The reaper's thread, or any when that has ended */

/* Nobody reads this entry any more, and it is about to be freed. */
void guard_tally_release(struct guard_tally *tally, struct guard_entry *entry);

/* ---- The guard's thread. `now_ms` as for use_ledger_take. */

/* Whether a batch made now may have anything in it. */
bool guard_tally_has_work(struct guard_tally *tally, int64_t now_ms);
/* Has the reaper collect all use up to cluster time `time_ms`, which has come. Not while `is_collecting`. */
void guard_tally_collect(struct guard_tally *tally, struct guard_reaper *reaper, int64_t time_ms);
/* Appends what is due to `uses`, and fills the two times of `batch`; `*more`: that was not all. False: the ledger is in
 * use, ask again. */
bool guard_tally_take(struct guard_tally *tally, int64_t now_ms, struct buf *uses, struct use_batch *batch,
                      bool *more) LAPSE_MUST_USE;

#endif
