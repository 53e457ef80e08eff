#include "client/lib/guard/view/guard_tally.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "client/lib/guard/limits.h"
#include "proto/grant/use_ledger.h"

struct guard_tally *guard_tally_new(void)
{
    struct guard_tally *tally = aligned_alloc(GUARD_LINE, sizeof *tally);
    CHECK(tally != NULL); /* Abort if the allocation failed, as mem_alloc does. */
    memset(tally, 0, sizeof *tally);
    CHECK(pthread_mutex_init(&tally->lock, NULL) == 0);
    tally->ledger = use_ledger_new();
    return tally;
}

void guard_tally_free(struct guard_tally *tally)
{
    if (tally == NULL)
        return;
    CHECK(pthread_mutex_destroy(&tally->lock) == 0);
    use_ledger_free(tally->ledger);
    free(tally->cells);
    free(tally);
}

/* --- Counting ----------------------------------------------------------------------------------------------------- */

uint32_t guard_thread_slot(void)
{
    static _Atomic(uint32_t) n_slots;
    static _Thread_local uint32_t slot; /* This thread's counter slot plus 1; 0 until a slot is assigned. */
    if (slot == 0)
        slot = atomic_fetch_add_explicit(&n_slots, 1, memory_order_relaxed) % GUARD_THREAD_SLOTS + 1;
    return slot - 1;
}

void guard_tally_list(struct guard_tally *tally, struct guard_entry *entry, int64_t time_ms)
{
    struct guard_back *back = guard_back(entry);
    if (atomic_exchange(&entry->is_listed, true))
        return; /* Another thread has already queued the entry for collection. */
    _Atomic(struct guard_entry *) *first = &tally->lists[guard_thread_slot()].first;
    struct guard_entry *next = atomic_load_explicit(first, memory_order_relaxed);
    back->tally = tally;
    back->first_use_ms = time_ms;
    do
        back->next_listed = next;
    while (!atomic_compare_exchange_weak(first, &next, entry));
}

/* Adds uses to the ledger of unreported uses. If they do not fit, it records that uses were lost. Call it under the
 * lock. */
static void add_to_ledger(struct guard_tally *tally, struct grant_id grant, uint64_t count, int64_t first_ms,
                          int64_t last_ms)
{
    if (!use_ledger_add(tally->ledger, grant, count, first_ms, last_ms))
        tally->lost_ms = max_i64(tally->lost_ms, last_ms);
}

void guard_tally_add(struct guard_tally *tally, struct grant_id grant, int64_t time_ms)
{
    pthread_mutex_lock(&tally->lock);
    add_to_ledger(tally, grant, 1, time_ms, time_ms);
    use_ledger_finish(tally->ledger, grant);
    pthread_mutex_unlock(&tally->lock);
}

/* --- Collecting --------------------------------------------------------------------------------------------------- */

static struct grant_id id_of(const struct guard_entry *entry)
{
    struct grant_id id;
    CHECK(lapse_is_ok(grant_id_parse(slice_str(entry->id), &id)));
    return id;
}

static void empty_cell(struct guard_use_cell *cell, uint64_t *count, int64_t *last_ms)
{
    if (atomic_load(&cell->count) == 0)
        return;
    *count += atomic_exchange(&cell->count, 0);
    *last_ms = max_i64(*last_ms, atomic_load_explicit(&cell->last_ms, memory_order_relaxed));
}

/* Assigns a column of per-thread cells to the entry, until the entry is freed. Does nothing if all columns are in
 * use. */
static void assign_column(struct guard_tally *tally, struct guard_entry *entry)
{
    uint32_t column = 0;
    if (tally->n_taken == LIMIT_GUARD_BUSY_GRANTS)
        return;
    if (tally->cells == NULL)
        tally->cells = mem_calloc((size_t)GUARD_THREAD_SLOTS * LIMIT_GUARD_BUSY_GRANTS, sizeof *tally->cells);
    while ((tally->taken[column / 64] >> column % 64 & 1) != 0)
        column++;
    tally->taken[column / 64] |= UINT64_C(1) << column % 64;
    tally->n_taken++;
    atomic_store_explicit(&entry->busy, (uint16_t)(column + 1), memory_order_release);
}

static void collect_entry(struct guard_tally *tally, struct guard_entry *entry)
{
    const uint32_t busy = atomic_load_explicit(&entry->busy, memory_order_relaxed);
    int64_t first_ms = guard_back(entry)->first_use_ms, last_ms = first_ms;
    uint64_t count = 0;
    atomic_store(&entry->is_listed, false);
    empty_cell(&entry->use, &count, &last_ms);
    for (uint32_t slot = 0; busy != 0 && slot < GUARD_THREAD_SLOTS; slot++)
        empty_cell(&tally->cells[slot * LIMIT_GUARD_BUSY_GRANTS + busy - 1], &count, &last_ms);
    if (count == 0) /* The count is 0 if the previous collection already included the use that queued this entry. */
        return;
    if (busy == 0 && count >= LIMIT_GUARD_BUSY_USES)
        assign_column(tally, entry);
    pthread_mutex_lock(&tally->lock);
    add_to_ledger(tally, id_of(entry), count, first_ms, last_ms);
    pthread_mutex_unlock(&tally->lock);
}

static void collect_all(struct guard_tally *tally)
{
    for (uint32_t slot = 0; slot < GUARD_THREAD_SLOTS; slot++)
        for (struct guard_entry *entry = atomic_exchange(&tally->lists[slot].first, NULL), *next; entry != NULL;
             entry = next) {
            /* Read the link first, because a check can queue the entry again as soon as it is collected. */
            next = guard_back(entry)->next_listed;
            collect_entry(tally, entry);
        }
}

void guard_tally_release(struct guard_tally *tally, struct guard_entry *entry)
{
    if (atomic_load(&entry->is_listed))
        collect_all(tally);
    const uint32_t busy = atomic_load_explicit(&entry->busy, memory_order_relaxed);
    if (busy != 0) {
        tally->taken[(busy - 1) / 64] &= ~(UINT64_C(1) << (busy - 1) % 64);
        tally->n_taken--;
    }
    pthread_mutex_lock(&tally->lock);
    use_ledger_finish(tally->ledger, id_of(entry));
    pthread_mutex_unlock(&tally->lock);
}

/* Runs after a grace period, so the checks that were in progress at `requested_ms` have been counted. */
static void run_collection(struct guard_garbage *garbage)
{
    struct guard_tally *tally = CONTAINER_OF(garbage, struct guard_tally, collection);
    collect_all(tally);
    pthread_mutex_lock(&tally->lock);
    tally->collected_ms = tally->requested_ms;
    pthread_mutex_unlock(&tally->lock);
    atomic_store(&tally->is_collecting, false);
}

void guard_tally_collect(struct guard_tally *tally, struct guard_reaper *reaper, int64_t time_ms)
{
    bool was_collecting = atomic_exchange(&tally->is_collecting, true);
    CHECK(!was_collecting);
    tally->requested_ms = time_ms;
    guard_reaper_defer(reaper, &tally->collection, run_collection);
}

/* --- Batches ------------------------------------------------------------------------------------------------------ */

bool guard_tally_has_work(struct guard_tally *tally, int64_t now_ms)
{
    for (uint32_t slot = 0; slot < GUARD_THREAD_SLOTS; slot++)
        if (atomic_load_explicit(&tally->lists[slot].first, memory_order_relaxed) != NULL)
            return true;
    if (pthread_mutex_trylock(&tally->lock) != 0)
        return true;
    bool is_due = use_ledger_is_due(tally->ledger, now_ms);
    pthread_mutex_unlock(&tally->lock);
    return is_due;
}

bool guard_tally_take(struct guard_tally *tally, int64_t now_ms, struct buf *uses, struct use_batch *batch, bool *more)
{
    if (pthread_mutex_trylock(&tally->lock) != 0)
        return false;
    (void)use_ledger_take(tally->ledger, now_ms, uses);
    *more = use_ledger_is_due(tally->ledger, now_ms);
    batch->through_ms = use_ledger_has_urgent_record(tally->ledger) ? 0 : tally->collected_ms;
    batch->lost_ms = tally->lost_ms;
    pthread_mutex_unlock(&tally->lock);
    return true;
}
