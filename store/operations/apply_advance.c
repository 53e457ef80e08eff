#include "store/operations/apply_advance.h"

#include "store/changes/events.h"
#include "store/enforcement/apply_points.h"
#include "store/grants/bulk_revocations.h"
#include "store/grants/retention.h"
#include "store/grants/transition.h"
#include "store/lifecycle/movers.h"
#include "store/lookup/rules.h"
#include "store/operations/object_kinds.h"
#include "store/operations/waiting.h"

lapse_result advance_validate(const struct command *command, struct lapse_error *error)
{
    if (command->advance.max_timers == 0)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "max_timers must be between 1 and %u", UINT32_MAX);
    return lapse_ok();
}

/* Returns the nearest ancestor that has ended without ending this grant yet, or 0 if all ancestors are live. */
static uint32_t ended_ancestor(const struct store *store, uint32_t slot)
{
    uint32_t ancestor = parent_index_parent(store, slot);
    while (ancestor != 0 && !grant_state_is_ended((enum grant_state)store_record(store, ancestor)->state))
        ancestor = parent_index_parent(store, ancestor);
    return ancestor;
}

/* Returns the reason for a timeout. An approved request that waited for its subject's login needs an explicit reason,
 * because it did not time out for lack of a decision. */
static struct slice timeout_reason(const struct store *store, uint32_t slot)
{
    struct grant grant;
    if (store_record(store, slot)->state != GRANT_PENDING)
        return (struct slice){0};
    slot_read(store, slot, &grant);
    return waiting_is_complete(&grant) ? slice_str("its subject did not log in before the timeout") : (struct slice){0};
}

/* Handles the first timer of HEAP_SCHEDULED or HEAP_LIVE. The caller has checked that it is due. */
static void fire_timer(struct apply *apply, uint32_t slot)
{
    struct store *store = apply->store;
    int state = store_record(store, slot)->state;
    const struct transition *transition = transitions_find(COMMAND_ADVANCE, state);
    if (grant_state_is_ended((enum grant_state)state)) {
        transition_end_below(apply, slot, parent_index_live_child(store, slot));
    } else if (state != GRANT_APPROVED) {
        transition_end(apply, slot, transition, (struct slice){0}, timeout_reason(store, slot));
    } else if (ended_ancestor(store, slot) != 0) {
        transition_end_below(apply, ended_ancestor(store, slot), slot);
    } else if (!bulk_revocations_end(apply, slot)) {
        transition_edit(apply, slot);
        transition_activate(apply, slot);
    }
}

/* Handles at most `count` timers. Ended grants that are removed before their retention period is over also count
 * towards `count`. Returns the unused part of `count`. */
static uint32_t advance_timers(struct apply *apply, uint32_t count)
{
    struct store *store = apply->store;
    enum heap_kind kind;
    uint32_t done = 0, slot;
    const size_t bytes_max = LIMIT_BATCH_EVENT_BYTES / (store->bulk_revocations.n > 0 ? 2 : 1);
    for (; done < count && (slot = timers_due(store, apply->now_ms, &kind)) != 0; done++) {
        if (events_fill_batch(apply, bytes_max) || (apply->command->advance.only_urgent && kind != HEAP_SCHEDULED))
            break;
        timers_prefetch(store);
        if (kind != HEAP_ENDED)
            fire_timer(apply, slot);
        else
            done += transition_drop(store, slot);
        done += transition_trim(store);
    }
    return done < count ? count - done : 0;
}

/* While a bulk revocation is in progress, timers get at most half of the batch. The timers of objects
 * precede activations, because they can end a scheduled grant, for example with its task. */
lapse_result apply_advance(struct apply *apply)
{
    struct store *store = apply->store;
    uint32_t count = apply->command->advance.max_timers < LIMIT_ADVANCE_BATCH ? apply->command->advance.max_timers
                                                                              : LIMIT_ADVANCE_BATCH;
    if (apply->command->advance.only_urgent) {
        (void)advance_timers(apply, object_kinds_advance(apply, count));
        return lapse_ok();
    }
    uint32_t bulk_revocations = store->bulk_revocations.n > 0 ? (count + 1) / 2 : 0;
    bulk_revocations_advance(apply, bulk_revocations +
                                        advance_timers(apply, object_kinds_advance(apply, count - bulk_revocations)));
    movers_advance(apply, count / 2 + 1);
    points_advance(apply);
    return lapse_ok();
}
