#include "store/grants/transition.h"

#include "base/check.h"
#include "store/enforcement/barrier_steps.h"
#include "store/grants/bulk_revocations.h"
#include "store/lookup/extensions.h"
#include "store/changes/governance.h"
#include "store/policy/power.h"
#include "store/tasks/tasks.h"
#include "store/memory/pair.h"

static const char parent_ended[] = "parent ended";

lapse_result apply_permit(struct apply *apply)
{
    const struct transition *transition = transitions_find((int)apply->command->type, GRANT_NONE);
    return transitions_permit(apply->store, transition, apply->command, 0, apply_error(apply));
}

/* A grant whose time has run out needs no confirmation, also when that is noticed as the grant above it is revoked. */
static void name_barrier(const struct apply *apply, struct store_event *event)
{
    if (event->type == STORE_EVENT_EXPIRED || event->type == STORE_EVENT_LAPSED)
        return;
    event->barrier_id = apply->barrier.id;
    event->has_barrier_points = apply->barrier.counted;
    event->barrier_points = apply->barrier.points;
}

/* All events leave here: encodes the event, adds it to the audit chain, and hands it over. */
static void hand_over(struct apply *apply, struct store_event *event)
{
    struct store *store = apply->store;
    CHECK(!apply->asks);
    if (apply->rehearses)
        return;
    event->revision = store->revision;
    event->time_ms = apply->now_ms;
    event->actor = apply->command->principal;
    name_barrier(apply, event);
    const struct role_binding roles = {event->member, event->roles, event->scope,
                                       event->member.len > 0 ? roles_certificate_ends_ms(&store->roles, event->member)
                                                             : 0};
    const struct event_message told = {
        .revision = event->revision,
        .time_ms = event->time_ms,
        .type = (uint32_t)event->type,
        .grant = event->grant,
        .roles = roles.member.len > 0 ? &roles : NULL,
        .point = event->point,
        .barrier = event->barrier,
        .session = event->session,
        .use = event->use,
        .bulk_revocation = event->bulk_revocation,
        .actor = event->actor,
        .object = event->object,
        .receipts = event->receipts,
        .exposures = event->exposures,
        .changes = event->changes,
        .domains = event->type == STORE_EVENT_INITIALIZED || event->type == STORE_EVENT_DOMAINS_CHANGED
                       ? own_domains_list(&store->own_domains)
                       : (struct slice){0},
        .barrier_id = event->barrier_id,
        .has_barrier_points = event->has_barrier_points,
        .barrier_points = event->barrier_points,
        .level = event->type == STORE_EVENT_INITIALIZED || event->type == STORE_EVENT_LEVEL_RAISED ? store->level : 0};
    buf_clear(&store->told);
    CHECK(lapse_is_ok(event_encode(&told, &store->told)));
    event->encoded = buf_slice(&store->told);
    chain_extend(&store->chain, store->epoch, event->encoded);
    event->head = &store->chain;
    apply->outcome->n_events++;
    if (apply->on_event != NULL)
        apply->on_event(apply->arg, event);
}

static void tell(struct apply *apply, enum store_event_type type, uint32_t slot)
{
    struct store *store = apply->store;
    struct store_event event = {.type = type};
    struct grant grant;
    if (slot != 0) {
        slot_read(store, slot, &grant);
        event.grant = &grant;
    } else {
        event.member = apply->command->member;
        event.roles = roles_bound(&store->roles, event.member);
        event.scope = roles_scope(&store->roles, event.member);
    }
    hand_over(apply, &event);
}

static void next_revision(struct store *store)
{
    CHECK(store->revision < U48_MAX);
    store->revision++;
}

/* Writes the state, the revision, and the times that belong to this step. */
static void write_step(struct record *record, enum grant_state next, uint64_t revision, int64_t now_ms)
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

static void move(struct apply *apply, uint32_t slot, const struct transition *transition, bool stays)
{
    struct store *store = apply->store;
    struct record *record = record_edit(&store->records, slot);
    enum grant_state before = (enum grant_state)record->state, next = (enum grant_state)transition->next;
    CHECK(!grant_state_is_ended(before));
    next_revision(store);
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
    if (before == GRANT_NONE)
        requesters_add(store, slot);
    else if (grant_state_is_ended(next))
        requesters_end(store, slot);
    if (stays)
        digest_add(&store->sum, digest_grant_numbers(record));
    if (stays && before != next)
        timers_arm(store, slot);
    tell(apply, transition->event, slot);
}

void transition_move(struct apply *apply, uint32_t slot, const struct transition *transition)
{
    move(apply, slot, transition, true);
}

void transition_pass(struct apply *apply, uint32_t slot, const struct transition *transition)
{
    move(apply, slot, transition, false);
}

void transition_activate(struct apply *apply, uint32_t slot)
{
    struct grant terms;
    transition_move(apply, slot, transitions_find(COMMAND_ADVANCE, GRANT_APPROVED));
    slot_read_shared(apply->store, slot, &terms);
    if (terms.break_glass)
        reviews_open(apply, slot);
}

struct record *transition_edit(struct apply *apply, uint32_t slot)
{
    struct record *record = record_edit(&apply->store->records, slot);
    digest_sub(&apply->store->sum, digest_grant_numbers(record));
    return record;
}

void transition_drop(struct store *store, uint32_t slot)
{
    const struct record *record = store_record(store, slot);
    digest_sub(&store->sum, digest_grant(record, store->strings.chunks));
    store->states[record->state]--;
    timers_disarm(store, slot);
    bulk_revocations_forget(store, slot);
    movers_forget(store, slot);
    index_remove_all(store, slot);
    requesters_drop(store, slot);
    uint32_t parent = parent_index_leave(store, slot);
    slot_give(store, slot);
    if (parent != 0)
        timers_arm(store, parent);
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
        transition_drop(store, oldest);
    }
    return n;
}

void transition_end(struct apply *apply, uint32_t slot, const struct transition *transition, struct slice by,
                    struct slice reason)
{
    struct store *store = apply->store;
    uint32_t parent = parent_index_parent(store, slot);
    tokens_forget(store, slot);
    transition_edit(apply, slot);
    slot_set_ending(store, slot, by, reason);
    digest_add(&store->sum, digest_grant_ending(store_record(store, slot), store->strings.chunks));
    parent_index_child_ended(store, slot);
    transition_move(apply, slot, transition);
    tasks_grant_ended(apply, slot);
    if (transition->next != GRANT_EXPIRED && transition->next != GRANT_LAPSED)
        movers_ended(apply, slot);
    /* An ended parent may have waited for this child. */
    if (parent != 0 && grant_state_is_ended((enum grant_state)store_record(store, parent)->state))
        timers_arm(store, parent);
}

void transition_end_below(struct apply *apply, uint32_t ancestor, uint32_t slot)
{
    struct store *store = apply->store;
    int state = store_record(store, slot)->state;
    struct slice by, reason;
    /* An APPROVED grant past its deadline can't expire, since only an ACTIVE one can: it is revoked. */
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

/* A grant that a command ends together with its descendants. */
struct family {
    uint32_t slot;
    const struct transition *transition; /* NULL: the grant is an undecided extension, and is withdrawn */
    uint64_t barrier;                    /* set if the barrier is still to be finished */
    uint32_t grants;                     /* how many grants have ended */
};

/* Ends the family and opens its barrier. With a `task_scope`, the caller must finish the barrier. */
static void end_family(struct apply *apply, struct family *family, struct slice reason, struct slice task_scope)
{
    struct store *store = apply->store;
    const uint32_t slot = family->slot;
    if (family->transition == NULL) {
        transition_end(apply, slot, transitions_find(TRANSITION_PARENT_ENDED, store_record(store, slot)->state),
                       apply->command->principal, reason);
        return;
    }
    uint32_t below[LIMIT_CASCADE], n = parent_index_live_below(store, slot, below);
    const bool is_confirmed = n > 0 || family->transition->next == GRANT_REVOKED || task_scope.len > 0;
    if (is_confirmed)
        barrier_announce(apply, store->revision + 1 + n,
                         task_scope.len > 0 ? task_scope : store_string(store, store_record(store, slot)->resource));
    transition_end(apply, slot, family->transition, apply->command->principal, reason);
    transition_cascade(apply, below, n);
    apply->outcome->revision = store->revision;
    family->grants = 1 + n;
    if (task_scope.len > 0) {
        family->barrier = store->revision;
        barrier_begin_grant(apply, slot, task_scope);
    } else if (is_confirmed) {
        barrier_open(apply, slot, family->grants);
    }
}

/* Ends the families, which have the same resource, and the tasks that this stops. Each barrier waits for all of these
 * tasks. */
static void end_families(struct apply *apply, struct family *families, uint32_t n, struct slice reason)
{
    struct slice task_scope = {0};
    for (uint32_t i = 0; i < n; i++)
        if (families[i].transition != NULL)
            tasks_widen_scope(apply, families[i].slot, families[i].transition->next == GRANT_REVOKED, &task_scope);
    for (uint32_t i = 0; i < n; i++)
        end_family(apply, &families[i], reason, task_scope);
    if (task_scope.len > 0)
        (void)tasks_end_stopped(apply, UINT32_MAX);
    for (uint32_t i = 0; i < n; i++) {
        if (families[i].barrier == 0)
            continue;
        barrier_announce(apply, families[i].barrier, task_scope);
        barrier_finish(apply, families[i].barrier, families[i].grants);
    }
}

void transition_end_family(struct apply *apply, uint32_t slot, const struct transition *transition, struct slice reason)
{
    end_families(apply, &(struct family){.slot = slot, .transition = transition}, 1, reason);
}

void transition_end_series(struct apply *apply, uint32_t slot, const struct transition *transition, struct slice reason)
{
    struct family families[LIMIT_EXTENSIONS + 1];
    uint32_t others[LIMIT_EXTENSIONS], n = extension_others(apply, slot, others);
    for (uint32_t i = 0; i < n; i++)
        families[i] = (struct family){
            .slot = others[i],
            .transition = transitions_find((int)apply->command->type, store_record(apply->store, others[i])->state)};
    families[n] = (struct family){.slot = slot, .transition = transition};
    end_families(apply, families, n + 1, reason);
}

void transition_about_none(struct apply *apply, enum store_event_type type)
{
    next_revision(apply->store);
    tell(apply, type, 0);
}

void transition_tell(struct apply *apply, const struct store_event *event)
{
    struct store_event told = *event;
    next_revision(apply->store);
    hand_over(apply, &told);
}
