/* Counts the uses of each grant in a guard (docs/design/audit.md#use-records).
 *
 *   any thread            a permitted check increments a cell; the first since the last collection lists the entry
 *   the reaper's thread   collects the listed entries into the ledger, every second and before it frees one of them
 *   the guard's thread    takes batches from the ledger, and never blocks on it
 *
 * A grant's cell is stored in its entry, in a cache line that the check reads anyway. When a collection finds that a
 * grant is heavily used, each thread gets its own cell for that grant, and checks no longer write to the entry. This
 * prevents many threads from writing to one cache line at a high rate. Only the reaper's thread frees entries, so all
 * listed entries are valid. */
#ifndef LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_TALLY_H
#define LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_TALLY_H

#include <pthread.h>

#include "client/lib/guard/limits.h"
#include "client/lib/guard/view/guard_cache.h"
#include "proto/grant/use.h"

/* Number of thread slots. Each thread counts in its own slot, and further threads share slots. */
#define GUARD_THREAD_SLOTS 64u

struct guard_tally {
    /* Per-thread use counters: GUARD_THREAD_SLOTS rows of LIMIT_GUARD_BUSY_GRANTS cells. NULL until a grant is heavily
     * used. Unwritten pages use no memory. */
    struct guard_use_cell *cells;
    struct {
        _Alignas(GUARD_LINE) _Atomic(struct guard_entry *) first;
    } lists[GUARD_THREAD_SLOTS];

    /* The next members belong to the reaper's thread. */
    uint64_t taken[LIMIT_GUARD_BUSY_GRANTS / 64]; /* One bit for each column of `cells`. */
    uint32_t n_taken;
    struct guard_garbage collection;
    int64_t requested_ms; /* Cluster time at which `collection` was requested. */
    _Atomic(bool) is_collecting;

    pthread_mutex_t lock; /* Protects the remaining members. */
    struct use_ledger *ledger;
    int64_t collected_ms; /* All uses up to this cluster time have been collected into the ledger of unreported uses. */
    int64_t lost_ms;      /* Time of the latest use that was dropped because the ledger of unreported uses was full. */
};

struct guard_tally *guard_tally_new(void);
/* Frees the tally. All entries that were counted in it must have been freed. Accepts NULL. */
void guard_tally_free(struct guard_tally *tally);

/* --- Any thread --------------------------------------------------------------------------------------------------- */

/* Returns this thread's slot, which is below GUARD_THREAD_SLOTS. */
uint32_t guard_thread_slot(void);
void guard_tally_list(struct guard_tally *tally, struct guard_entry *entry, int64_t time_ms);

/* Counts one use at cluster time `time_ms`, without locking or allocating. Call it between guard_read_begin and
 * guard_read_end. */
static inline void guard_tally_count(struct guard_tally *tally, const struct guard_entry *found, int64_t time_ms)
{
    struct guard_entry *entry = (struct guard_entry *)(uintptr_t)found;
    uint32_t busy = atomic_load_explicit(&entry->busy, memory_order_acquire);
    struct guard_use_cell *cell =
        busy == 0 ? &entry->use : &tally->cells[guard_thread_slot() * LIMIT_GUARD_BUSY_GRANTS + busy - 1];
    atomic_store_explicit(&cell->last_ms, time_ms, memory_order_relaxed);
    /* A collection clears `is_listed` before it reads the count. Either that collection includes this use, or the entry
     * is queued again for the next collection. */
    atomic_fetch_add(&cell->count, 1);
    if (!atomic_load(&entry->is_listed))
        guard_tally_list(tally, entry, time_ms);
}

/* Counts one use of a grant whose entry may have been freed. Takes a lock. The use is reported in the next batch. */
void guard_tally_add(struct guard_tally *tally, struct grant_id grant, int64_t time_ms);

/* --- The reaper's thread, or any thread after it has stopped ------------------------------------------------------ */

/* Collects the remaining uses of an entry that has no readers and is about to be freed. */
void guard_tally_release(struct guard_tally *tally, struct guard_entry *entry);

/* --- The guard's thread; `now_ms` is as for use_ledger_take ------------------------------------------------------- */

/* Returns true if a batch that is created now may contain uses. */
bool guard_tally_has_work(struct guard_tally *tally, int64_t now_ms);
/* Schedules the collection of all uses up to cluster time `time_ms`, which must have been reached. Do not call it while
 * `is_collecting` is set. */
void guard_tally_collect(struct guard_tally *tally, struct guard_reaper *reaper, int64_t time_ms);
/* Appends the uses that are due to `uses`, and sets the two times in `batch`. Sets `*more` if further uses are due.
 * Returns false if the ledger is locked; the caller must retry. */
bool guard_tally_take(struct guard_tally *tally, int64_t now_ms, struct buf *uses, struct use_batch *batch,
                      bool *more) LAPSE_MUST_USE;

#endif
