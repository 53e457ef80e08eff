#include "store/grants/transition.h"

#include "store/changes/events.h"
#include "store/grants/mover_queue.h"
#include "store/grants/reviews.h"
#include "store/grants/token_index.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/role_grants.h"
#include "store/memory/pair.h"
#include "store/state/subject_index.h"
#include "store/tasks/tasks.h"

static const char parent_ended[] = "parent ended";

/* Writes the state, the revision, and the times that belong to this step. */
static void write_step(struct grant_record *record, enum grant_state next, uint64_t revision, int64_t now_ms)
{
    struct u48 now = u48_of((uint64_t)now_ms), at = u48_of(revision);
    if (next == GRANT_PENDING && record->state == GRANT_NONE) {
        record->requested_ms = now;
        record->requested_revision = at;
    } else if (next == GRANT_APPROVED && record->state == GRANT_PENDING) {
        record->approved_revision = at;
    } else if (next == GRANT_ACTIVE && record->state == GRANT_APPROVED) {
        record->activated_ms = now;
        record->activated_revision = at;
    } else if (grant_state_is_ended(next)) {
        record->end_recorded_ms = now;
    }
    record->revision = at;
    record->state = (uint8_t)next;
}

static void move_grant(struct apply *apply, uint32_t slot, const struct transition *transition, bool stays)
{
    struct store *store = apply->store;
    struct grant_record *record = record_edit(&store->records, slot);
    enum grant_state before = (enum grant_state)record->state, next = (enum grant_state)transition->next;
    CHECK(!grant_state_is_ended(before));
    events_next_revision(store);
    write_step(record, next, store->revision, apply->now_ms);
    if (before != GRANT_NONE)
        store->states[before]--;
    store->states[next]++;
    if (before == GRANT_NONE || grant_state_is_ended(next)) {
        slot_mark_live(store, slot, !grant_state_is_ended(next));
        role_grants_mark(store, slot, !grant_state_is_ended(next));
    }
    if (before == GRANT_PENDING && next != GRANT_PENDING)
        requesters_decide(store, slot);
    if (before == GRANT_NONE) {
        requesters_add(store, slot);
        key_index_add(store, slot);
    } else if (grant_state_is_ended(next)) {
        requesters_end(store, slot);
    }
    if (stays)
        digest_add(&store->digest, digest_grant_numbers(record));
    if (stays && before != next)
        timers_arm(store, slot);
    if (before == GRANT_NONE)
        subject_index_add(store, slot);
    else if (stays && (before != next || record->uses > 0))
        subject_index_update(store, slot);
    struct grant grant;
    slot_read(store, slot, &grant);
    events_emit_at_revision(apply, &(struct store_event){.type = transition->event, .grant = &grant});
}

void transition_move(struct apply *apply, uint32_t slot, const struct transition *transition)
{
    move_grant(apply, slot, transition, true);
}

void transition_pass(struct apply *apply, uint32_t slot, const struct transition *transition)
{
    move_grant(apply, slot, transition, false);
}

void transition_activate(struct apply *apply, uint32_t slot)
{
    struct grant terms;
    transition_move(apply, slot, transitions_find(COMMAND_ADVANCE, GRANT_APPROVED));
    slot_read_shared(apply->store, slot, &terms);
    if (terms.break_glass)
        reviews_open(apply, slot);
}

struct grant_record *transition_edit(struct apply *apply, uint32_t slot)
{
    struct grant_record *record = record_edit(&apply->store->records, slot);
    digest_sub(&apply->store->digest, digest_grant_numbers(record));
    return record;
}

void transition_end(struct apply *apply, uint32_t slot, const struct transition *transition, struct slice by,
                    struct slice reason)
{
    struct store *store = apply->store;
    uint32_t parent = parent_index_parent(store, slot);
    tokens_forget(store, slot);
    transition_edit(apply, slot);
    slot_set_ending(store, slot, by, reason);
    digest_add(&store->digest, digest_grant_ending(store_record(store, slot), store->strings.chunks));
    parent_index_child_ended(store, slot);
    transition_move(apply, slot, transition);
    tasks_grant_ended(apply, slot);
    if (transition->next != GRANT_EXPIRED && transition->next != GRANT_TIMED_OUT)
        movers_ended(apply, slot);
    /* A parent in a final state may have been waiting for this child to end, so update its timer. */
    if (parent != 0 && grant_state_is_ended((enum grant_state)store_record(store, parent)->state))
        timers_arm(store, parent);
}

void transition_end_below(struct apply *apply, uint32_t ancestor, uint32_t slot)
{
    struct store *store = apply->store;
    int state = store_record(store, slot)->state;
    struct slice by, reason;
    /* Only an ACTIVE grant can expire, so an APPROVED grant past its deadline is revoked. */
    if (state != GRANT_APPROVED && grant_state_is_ended(own_state_at(store, slot, apply->now_ms))) {
        transition_end(apply, slot, transitions_find(COMMAND_ADVANCE, state), (struct slice){0}, (struct slice){0});
        return;
    }
    pair_split(store_string(store, store_record(store, ancestor)->ending), &by, &reason);
    transition_orphan(apply, slot, by);
}

void transition_orphan(struct apply *apply, uint32_t slot, struct slice by)
{
    int state = store_record(apply->store, slot)->state;
    transition_end(apply, slot, transitions_find(TRANSITION_PARENT_ENDED, state), by, slice_str(parent_ended));
}

void transition_cascade(struct apply *apply, const uint32_t *below, uint32_t n)
{
    struct store *store = apply->store;
    for (uint32_t i = 0; i < n; i++)
        transition_end_below(apply, parent_index_parent(store, below[i]), below[i]);
    if (n == LIMIT_CASCADE) {
        struct slice by, reason;
        pair_split(store_string(store, store_record(store, parent_index_parent(store, below[0]))->ending), &by,
                   &reason);
        tasks_stop_orphans(apply, by, slice_str(parent_ended));
    }
}
