#include "store/side_effects.h"

#include "base/minmax.h"
#include "proto/model.h"
#include "proto/policy/change_set.h"
#include "proto/policy/hold_name.h"
#include "store/grants/mover_queue.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/hold_lookup.h"
#include "store/lookup/policy_index.h"
#include "store/operations/limits.h"
#include "store/state/limits.h"

/* --- The change --------------------------------------------------------------------------------------------------- */

/* What the items of one command can affect. A command other than a change set is a single item. */
struct change_scope {
    const struct store *store;
    const struct side_effect_search *search;
    uint32_t budget;     /* The number of grants that may still be examined. */
    bool may_revoke;     /* An item can cause a revocation. */
    struct slice hold;   /* An open hold that lists grants which an item affects, or empty. */
    uint64_t first;      /* The lowest ID that a barrier of the command can have. */
    bool is_first_known; /* False if a policy of the change set has been replaced since. */
};

/* Returns true if the hold "eligibility" lists a person who may have a live grant under this eligibility. */
static bool is_eligibility_held(struct change_scope *scope, struct slice hold, struct slice name)
{
    const struct store *store = scope->store;
    struct grant grant;
    uint32_t first = 0;
    const uint32_t n = holds_people(store, hold, &first);
    for (uint32_t i = first; i < first + n; i++) {
        const struct slice person = holds_read_person(object_at(&store->objects, OBJECT_HELD, i)).person;
        const struct index_list *own = index_find(store, INDEX_SUBJECT, person);
        if (movers_requests_for_others(store, person)) /* No index lists those grants. */
            return true;
        for (uint32_t slot = own == NULL ? 0 : own->head; slot != 0;
             slot = index_next(store, INDEX_SUBJECT, own->string, slot)) {
            if (scope->budget == 0)
                return true;
            scope->budget--;
            slot_read(store, slot, &grant);
            if (slice_equal(grant.basis.eligibility, name) &&
                !grant_state_is_ended(state_at(store, slot, store->time_ms)))
                return true;
        }
    }
    return false;
}

static void add_eligibility(struct change_scope *scope, struct slice name)
{
    struct hold hold;
    scope->may_revoke = true;
    if (holds_find(scope->store, slice_str("eligibility"), &hold) && is_eligibility_held(scope, hold.name, name))
        scope->hold = hold.name;
}

static void add_policy(struct change_scope *scope, struct slice name)
{
    char cause[LIMIT_HOLD_NAME + 1];
    struct hold hold;
    scope->may_revoke = true;
    hold_name_format(cause, "policy:", name);
    if (holds_find(scope->store, slice_str(cause), &hold))
        scope->hold = hold.name;
}

/* Returns true if the command leaves its member without the role requester, on which grants depend. */
static bool removes_requester(const struct command *command)
{
    const struct command_set_role_expiry change = command_role_change(command);
    const bool keeps_roles = command->type == COMMAND_SET_ROLE_EXPIRY && change.roles == 0;
    return !keeps_roles && (change.roles & ROLE_REQUESTER) == 0;
}

static void add_item(struct change_scope *scope, const struct command *command)
{
    struct eligibility eligibility;
    struct policy *policy = NULL;
    switch (command->type) {
    case COMMAND_SET_ROLES:
    case COMMAND_SET_ROLE_EXPIRY:
        scope->may_revoke = scope->may_revoke || removes_requester(command);
        break;
    case COMMAND_PUT_ELIGIBILITY:
        CHECK(lapse_is_ok(eligibility_decode(command->put_eligibility.eligibility, false, &eligibility, NULL)));
        add_eligibility(scope, eligibility.name);
        break;
    case COMMAND_REMOVE_ELIGIBILITY:
        add_eligibility(scope, command_get_name(command));
        break;
    case COMMAND_APPLY_POLICY:
        CHECK(lapse_is_ok(policy_decode(command->apply_policy.policy, &policy, NULL)));
        add_policy(scope, policy->name);
        policy_free(policy);
        break;
    default:
        scope->may_revoke = true;
    }
}

/* The outcome of a change set has its last revision. Its barriers precede that, and follow its policies' versions. */
static void add_change_set(struct change_scope *scope, const struct command *command)
{
    struct change_set set = {0};
    struct change_item item;
    CHECK(change_set_read(command->apply_changes.changes, &set));
    for (struct slice items = set.items; change_item_next(&items, &item);) {
        const struct command one = change_item_command(command, &set, &item);
        add_item(scope, &one);
        if (one.type != COMMAND_APPLY_POLICY)
            continue;
        const struct policy *policy = policies_find(scope->store, item.name);
        if (policy == NULL || policy->version > scope->search->revision)
            scope->is_first_known = false;
        else if (policy->applied_ms == scope->search->time_ms)
            scope->first = min_u64(scope->first, policy->version);
    }
}

static struct change_scope find_scope(const struct store *store, const struct command *command,
                                      const struct side_effect_search *search)
{
    struct change_scope scope = {.store = store,
                                 .search = search,
                                 .budget = LIMIT_SIDE_EFFECT_SCAN,
                                 .first = search->revision,
                                 .is_first_known = true};
    if (command->type == COMMAND_APPLY_CHANGES)
        add_change_set(&scope, command);
    else
        add_item(&scope, command);
    return scope;
}

/* Returns the only requester whose grants the command can revoke, or an empty slice. */
static struct slice find_only_requester(const struct command *command)
{
    if (command->type != COMMAND_SET_ROLES && command->type != COMMAND_SET_ROLE_EXPIRY)
        return (struct slice){0};
    const struct slice member = command_role_change(command).member;
    return principal_is_group(member) || pattern_is_prefix(member) ? (struct slice){0} : member;
}

/* --- Holds -------------------------------------------------------------------------------------------------------- */

/* Returns the name of a hold of movers to which a person was added at or after `time_ms`, or an empty slice. If
 * `requester` is not empty, other people count only in the holds of subjects (pass_to_subject in movers.c). */
static struct slice find_grown_hold(const struct store *store, int64_t time_ms, struct slice requester)
{
    for (uint32_t i = 0; i < store->objects.kinds[OBJECT_HELD].n; i++) {
        const struct object *entry = object_at(&store->objects, OBJECT_HELD, i);
        const struct slice hold = holds_first_word(entry->name);
        if (!movers_is_own_hold(hold)) {
            i += holds_people(store, hold, NULL) - 1;
            continue;
        }
        const struct held_person held = holds_read_person(entry);
        const bool is_of_subjects = slice_starts_with(hold, slice_str("by:"));
        if (held.since_ms >= time_ms &&
            (requester.len == 0 || is_of_subjects || accounts_same(store, held.person, requester)))
            return hold;
    }
    return (struct slice){0};
}

/* --- Barriers ----------------------------------------------------------------------------------------------------- */

/* Returns true if the barrier is that of a bulk revocation that was in progress after the change. The evaluation leaves
 * a grant to the bulk revocation that has selected it. A task's revocation selects nothing in advance. */
static bool is_concurrent_bulk_revocation(const struct store *store, uint32_t item, uint64_t revision)
{
    const struct receipt_list *receipts = receipt_list_of(&store->barriers, item);
    struct selector selector = {0};
    if (receipts == NULL || receipts->selector == 0 ||
        (u48_get(receipts->revision) != 0 && u48_get(receipts->revision) <= revision))
        return false;
    CHECK(selector_read(store_string(store, receipts->selector), &selector));
    return selector.kind == SELECT_HOLD ||
           (selector.kind == SELECT_FILTER && grant_id_is_zero(selector.filter.task_id));
}

/* Returns the lowest ID of the list's unsuccessful barriers of concurrent bulk revocations, or `lowest`. */
static uint64_t find_first_concurrent(const struct store *store, const struct barrier_list *list, uint64_t revision,
                                      uint64_t lowest)
{
    for (uint32_t i = 0, item = list->oldest; i < list->n; i++, item = barrier_at(&store->barriers, item)->newer) {
        const struct barrier_item *barrier = barrier_at(&store->barriers, item);
        if (barrier->outcome != OUTCOME_ENFORCED && u48_get(barrier->id) < lowest &&
            is_concurrent_bulk_revocation(store, item, revision))
            lowest = u48_get(barrier->id);
    }
    return lowest;
}

/* Returns true if the barrier is that of a policy's new version or another bulk revocation that has revoked nothing. */
static bool is_empty_bulk_revocation(const struct store *store, uint32_t item)
{
    const struct receipt_list *receipts = receipt_list_of(&store->barriers, item);
    struct selector selector = {0};
    if (receipts == NULL || receipts->selector == 0 || u48_get(receipts->revision) == 0 ||
        barrier_at(&store->barriers, item)->grants > 0)
        return false;
    CHECK(selector_read(store_string(store, receipts->selector), &selector));
    return selector.kind == SELECT_FILTER;
}

/* Returns true if the barrier is the command's own, that of a concurrent bulk revocation, or that of a grant that the
 * cluster has revoked since. If `requester` is not empty, only that principal's requests count as such grants. */
static bool is_side_effect(const struct store *store, uint32_t item, struct slice requester,
                           const struct side_effect_search *search)
{
    const struct barrier_item *barrier = barrier_at(&store->barriers, item);
    struct grant grant;
    if (is_empty_bulk_revocation(store, item))
        return false;
    if (u48_get(barrier->id) <= search->revision && u48_get(barrier->id) >= search->first_own)
        return true;
    if (grant_id_is_zero(barrier->grant) || u48_get(barrier->id) < search->revision)
        return is_concurrent_bulk_revocation(store, item, search->revision);
    if (!store_get(store, barrier->grant, &grant))
        return true;
    return grant.ended_by.len == 0 && (requester.len == 0 || accounts_same(store, grant.requester, requester));
}

/* Returns true if the store may have removed a barrier that the search has not examined. Each list of completed
 * barriers loses its oldest ones when it is full, and after the retention period. */
static bool may_have_lost_barriers(const struct store *store, const struct side_effect_search *search)
{
    const struct barriers *barriers = &store->barriers;
    const bool lost_completed =
        barriers->n_entries - barriers->n_open_entries > LIMIT_RECEIPTS / 2 &&
        u48_get(receipt_list_of(barriers, barriers->completed.oldest)->done_revision) > search->next;
    const bool lost_untracked = barriers->without_points.n >= store->ended_max &&
                                u48_get(barrier_at(barriers, barriers->without_points.oldest)->id) > search->next;
    return lost_completed || lost_untracked || store->time_ms - search->time_ms >= store->retention_ms;
}

static enum side_effect find_barrier(const struct store *store, struct slice requester,
                                     struct side_effect_search *search)
{
    struct barrier barrier;
    if (search->next <= search->last && may_have_lost_barriers(store, search))
        return SIDE_EFFECT_UNKNOWN;
    for (uint32_t n = 0; search->next <= search->last; n++) {
        if (n == LIMIT_SIDE_EFFECT_SCAN)
            return SIDE_EFFECT_MORE;
        const uint64_t id = search->next++;
        const uint32_t item = barriers_find(&store->barriers, id);
        if (item == 0 || barrier_at(&store->barriers, item)->outcome == OUTCOME_ENFORCED ||
            !is_side_effect(store, item, requester, search))
            continue;
        CHECK(store_barrier_get(store, id, &barrier));
        search->barrier = id;
        /* Deciding the current outcome of a failed barrier can take as long as a whole step. */
        return barrier.outcome == OUTCOME_ENFORCED ? SIDE_EFFECT_MORE : SIDE_EFFECT_BARRIER;
    }
    return SIDE_EFFECT_DONE;
}

/* Records what a later step could no longer find. A bulk revocation may complete during the evaluation. */
static void begin_search(const struct store *store, const struct command *command, struct side_effect_search *search)
{
    /* The outcome of an unchanged policy is that of its version, which may be months old. No retry is that late. */
    search->is_old =
        command->type == COMMAND_APPLY_POLICY && store->time_ms - search->time_ms > LIMIT_REQUEST_ID_WINDOW_MS;
    search->next = find_first_concurrent(store, &store->barriers.open, search->revision, search->revision);
    if (search->is_retry && !search->is_old)
        search->next = find_first_concurrent(store, &store->barriers.completed, search->revision, search->next);
}

enum side_effect store_next_side_effect(const struct store *store, const struct command *command,
                                        struct side_effect_search *search)
{
    if (search->last != 0)
        return find_barrier(store, find_only_requester(command), search);
    const bool sets_roles = command->type == COMMAND_SET_ROLES || command->type == COMMAND_SET_ROLE_EXPIRY;
    if (sets_roles && !removes_requester(command))
        return SIDE_EFFECT_DONE;
    if (search->next == 0)
        begin_search(store, command, search);
    if (store->movers.has_work)
        return SIDE_EFFECT_EVALUATING;

    const struct change_scope scope = find_scope(store, command, search);
    if (!scope.may_revoke)
        return SIDE_EFFECT_DONE;
    search->hold = scope.hold.len > 0 || search->is_old
                       ? scope.hold
                       : find_grown_hold(store, search->time_ms, find_only_requester(command));
    if (search->hold.len > 0)
        return SIDE_EFFECT_HELD;
    if (search->is_old)
        return SIDE_EFFECT_DONE;
    if (!scope.is_first_known)
        return SIDE_EFFECT_UNKNOWN;
    search->first_own = scope.first;
    search->next = min_u64(search->next, scope.first);
    search->last = store->revision;
    return find_barrier(store, find_only_requester(command), search);
}
