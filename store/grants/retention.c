#include "store/grants/retention.h"

#include "store/enforcement/exposure_summary.h"
#include "store/grants/bulk_revocations.h"
#include "store/grants/mover_queue.h"
#include "store/lookup/extensions.h"
#include "store/state/subject_index.h"

uint32_t transition_drop(struct store *store, uint32_t slot)
{
    const uint32_t cost = summary_add_grant(store, slot);
    const struct record *record = store_record(store, slot);
    digest_sub(&store->sum, digest_grant(record, store->strings.chunks));
    store->states[record->state]--;
    timers_disarm(store, slot);
    bulk_revocations_forget(store, slot);
    movers_forget(store, slot);
    extension_forget(store, slot);
    subject_index_remove(store, slot);
    index_remove_all(store, slot);
    requesters_drop(store, slot);
    key_index_remove(store, slot);
    uint32_t parent = parent_index_leave(store, slot);
    slot_release(store, slot);
    if (parent != 0)
        timers_arm(store, parent);
    return cost;
}

uint32_t transition_trim(struct store *store)
{
    uint32_t n = 0;
    for (; n < LIMIT_ADVANCE_BATCH &&
           (store_ended(store) > store->ended_max || store->requesters.ended_bytes > store->ended_bytes_max);
         n++) {
        uint32_t oldest = timers_oldest_ended(store);
        if (oldest == 0)
            break;
        (void)transition_drop(store, oldest);
    }
    return n;
}
