/* Finds the grants of a bulk revocation, in steps ("slices") that are short enough not to block the event loop.
 *
 * Every node must revoke the same grants in the same command. A slice is therefore measured only in quantities that are
 * equal on all nodes: the examined members of a list, and the revoked grants. If no index applies (a subtree, a
 * requester), all live grants are scanned to collect the matches, and the number of slices for that follows from the
 * number of live grants. Slots differ between nodes, so collected grants are sorted by the revisions of their requests.
 *
 *   lists      in index order (index_order), which a restore rebuilds; `after` is the key of the last examined grant
 *   collected  one sorted run of matches for each slice; the runs are merged while the grants are revoked
 *
 * A snapshot does not contain the sorted runs of matches. A restored store therefore collects the remaining grants in
 * one pass, outside the event loop. A grant that has reached its own deadline meanwhile may be in the runs of only some
 * nodes, so it is skipped and not counted. */
#include "store/grants/bulk_revocation_walk.h"

#include <stdlib.h>

#include "store/changes/events.h"
#include "store/enforcement/limits.h"
#include "store/grants/transition.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/bulk_revocation_match.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/rules.h"

struct bulk_revocation_match {
    uint64_t revision; /* Revision of the request. */
    uint32_t slot;
};

struct bulk_revocation_run {
    struct bulk_revocation_match *matches;
    uint32_t n, capacity;
    uint32_t at; /* The first unprocessed match. */
};

/* Scan methods */

static struct slice member_of(const struct store_filter *filter, int kind)
{
    const struct slice members[INDEX_KINDS] = {
        [INDEX_SUBJECT] = filter->subject, [INDEX_RESOURCE] = filter->resource, [INDEX_TICKET] = filter->ticket,
        [INDEX_POLICY] = filter->policy,   [INDEX_APPROVER] = filter->approver,
    };
    struct slice member = members[kind];
    bool subtree = kind == INDEX_RESOURCE && pattern_is_prefix(member);
    return subtree ? (struct slice){0} : member;
}

/* Finds the shortest index list that contains all matches, and its length. Returns false if no index applies. */
static bool shortest_list(const struct store *store, const struct store_filter *filter, uint32_t *method,
                          uint32_t *count)
{
    *count = UINT32_MAX;
    for (int kind = 0; kind < INDEX_KINDS; kind++) {
        struct slice member = member_of(filter, kind);
        const struct index_list *list = member.len == 0 ? NULL : index_find(store, (enum index_kind)kind, member);
        uint32_t n = list == NULL ? 0 : list->count;
        if (member.len == 0 || n >= *count)
            continue;
        *method = BULK_REVOCATION_BY_INDEX + (uint32_t)kind;
        *count = n;
    }
    return *count != UINT32_MAX;
}

static uint32_t first_child(const struct store *store, struct grant_id parent)
{
    uint32_t slot = slot_find(store, parent);
    return slot == 0 ? 0 : parent_index_next_child(store, slot, 0);
}

static bool has_few_children(const struct store *store, struct grant_id parent)
{
    uint32_t n = 0;
    for (uint32_t child = first_child(store, parent); child != 0 && n <= LIMIT_BULK_REVOCATION_AT_ONCE; n++)
        child = parent_index_next_child(store, 0, child);
    return n <= LIMIT_BULK_REVOCATION_AT_ONCE;
}

/* Returns true if the subject index holds all grants of the person, and they are few. No index finds the grants that a
 * person has requested for others or is responsible for. */
static bool has_few_own_grants(const struct store *store, struct slice name)
{
    const struct person_names person = accounts_names(store, name);
    uint64_t count = 0;
    for (uint32_t i = 0; i < person.n; i++) {
        const struct requester *requester = requesters_find(store, person.names[i]);
        const struct index_list *list = index_find(store, INDEX_SUBJECT, person.names[i]);
        if (requester != NULL && requester->for_others + requester->responsible_for > 0)
            return false;
        count += list == NULL ? 0 : list->count;
    }
    return count <= LIMIT_BULK_REVOCATION_AT_ONCE;
}

bool bulk_revocation_is_short(const struct store *store, const struct store_filter *filter)
{
    uint32_t method, count;
    if (!grant_id_is_zero(filter->task_id))
        return true;
    if (!grant_id_is_zero(filter->parent))
        return has_few_children(store, filter->parent);
    return (shortest_list(store, filter, &method, &count) && count <= LIMIT_BULK_REVOCATION_AT_ONCE) ||
           (filter->person.len > 0 && has_few_own_grants(store, filter->person));
}

/* Revoking one grant */

struct budget {
    uint32_t grants; /* Number of grants that may still be revoked. */
    /* Number of descendants that may still be revoked. Further descendants are revoked later, by their parents'
     * timers. */
    uint32_t below;
    size_t event_bytes; /* Limit on the size of the command's events. */
};

static bool has_budget(const struct apply *apply, const struct budget *budget)
{
    return budget->grants > 0 && !events_fill_batch(apply, budget->event_bytes);
}

/* Returns true if this bulk revocation must still revoke the grant. Returns false if the grant has meanwhile reached
 * its own deadline. */
static bool must_revoke(const struct store *store, const struct bulk_revocation_entry *entry, uint32_t slot,
                        int64_t now_ms)
{
    return store_record(store, slot)->state != GRANT_NONE && !grant_state_is_ended(own_state_at(store, slot, now_ms)) &&
           bulk_revocation_covers(store, entry, slot);
}

static void revoke_grant(struct apply *apply, struct bulk_revocation_entry *entry, uint32_t slot, struct budget *budget)
{
    uint32_t before = apply->outcome->n_events, below, family[LIMIT_CASCADE];
    const struct transition *transition =
        transitions_find(COMMAND_BULK_REVOKE, store_record(apply->store, slot)->state);
    transition_end(apply, slot, transition, store_string(apply->store, entry->by),
                   store_string(apply->store, entry->reason));
    if (budget->below > 0)
        transition_cascade(apply, family, parent_index_live_below(apply->store, slot, family));
    entry->grants += apply->outcome->n_events - before;
    below = apply->outcome->n_events - before - 1;
    budget->below -= below < budget->below ? below : budget->below;
    budget->grants--;
}

void bulk_revocation_walk_revoke(struct apply *apply, struct bulk_revocation_entry *entry, uint32_t slot)
{
    apply->barrier.id = entry->id;
    revoke_grant(apply, entry, slot, &(struct budget){.grants = 1, .below = LIMIT_CASCADE});
    apply->barrier.id = 0;
}

/* Scanning a list */

/* Returns the string whose index list the bulk revocation follows. */
static string_id string_of(const struct bulk_revocation_entry *entry)
{
    const string_id strings[INDEX_KINDS] = {
        [INDEX_SUBJECT] = entry->subject, [INDEX_RESOURCE] = entry->resource, [INDEX_TICKET] = entry->ticket,
        [INDEX_POLICY] = entry->policy,   [INDEX_APPROVER] = entry->approver,
    };
    return strings[entry->method - BULK_REVOCATION_BY_INDEX];
}

static uint64_t order_of(const struct store *store, const struct bulk_revocation_entry *entry, uint32_t slot)
{
    if (entry->method == BULK_REVOCATION_BY_PARENT)
        return store_requested_revision(store, slot);
    return index_order(store, (enum index_kind)(entry->method - BULK_REVOCATION_BY_INDEX), string_of(entry), slot);
}

static uint32_t next_along(const struct store *store, const struct bulk_revocation_entry *entry, uint32_t slot)
{
    if (entry->method == BULK_REVOCATION_BY_PARENT)
        return parent_index_next_child(store, 0, slot);
    return index_next(store, (enum index_kind)(entry->method - BULK_REVOCATION_BY_INDEX), string_of(entry), slot);
}

static uint32_t first_along(const struct store *store, const struct bulk_revocation_entry *entry)
{
    if (entry->method == BULK_REVOCATION_BY_PARENT)
        return first_child(store, entry->parent);
    struct slice text = store_string(store, string_of(entry));
    const struct index_list *list =
        index_find(store, (enum index_kind)(entry->method - BULK_REVOCATION_BY_INDEX), text);
    return list == NULL ? 0 : list->head;
}

void bulk_revocation_walk_begin(const struct store *store, struct bulk_revocation_entry *entry,
                                struct bulk_revocation_walk *walk)
{
    struct bulk_revocation bulk_revocation;
    uint32_t count, live = store_live(store);
    bulk_revocation_show(store, entry, &bulk_revocation);
    /* A list may contain so many ended grants that scanning all live grants is cheaper. That scan is not used with
     * `disallowed`, because each of its steps examines too many grants to evaluate a policy for each. */
    if (!grant_id_is_zero(entry->parent)) {
        entry->method = BULK_REVOCATION_BY_PARENT;
    } else if (!shortest_list(store, &bulk_revocation.filter, &entry->method, &count) ||
               (count > live && !entry->disallowed)) {
        entry->method = BULK_REVOCATION_COLLECTING;
        entry->left = live / LIMIT_BULK_REVOCATION_SCAN + 1;
    }
    walk->next = entry->method == BULK_REVOCATION_COLLECTING ? 1 : first_along(store, entry);
}

/* Returns true at the end of the scan. List entries after the bulk revocation's own revision were requested or approved
 * later, and are not covered. */
static bool is_past_end(const struct store *store, const struct bulk_revocation_entry *entry, uint32_t slot)
{
    return slot == 0 || order_of(store, entry, slot) > entry->id;
}

static bool slice_along(struct apply *apply, struct bulk_revocation_entry *entry, struct bulk_revocation_walk *walk,
                        struct budget *budget)
{
    struct store *store = apply->store;
    for (uint32_t n_examined = 0; n_examined < LIMIT_BULK_REVOCATION_INDEX_SCAN && has_budget(apply, budget);
         n_examined++) {
        uint32_t slot = walk->next;
        if (is_past_end(store, entry, slot))
            break;
        entry->after = order_of(store, entry, slot);
        walk->next = next_along(store, entry, slot);
        if (walk->next != 0)
            slot_prefetch(store, walk->next);
        if (must_revoke(store, entry, slot, apply->now_ms))
            revoke_grant(apply, entry, slot, budget);
    }
    return is_past_end(store, entry, walk->next);
}

/* Revokes all live grants of a task in one step, which is possible because a task has few of them. */
static void slice_task(struct apply *apply, struct bulk_revocation_entry *entry, struct budget *budget)
{
    uint32_t slots[LIMIT_TASK_GRANTS], n = task_grants_live(apply->store, entry->task_id, slots);
    for (uint32_t i = 0; i < n; i++)
        if (must_revoke(apply->store, entry, slots[i], apply->now_ms))
            revoke_grant(apply, entry, slots[i], budget);
}

/* Revokes the grants of a person for whom has_few_own_grants() is true. Returns false if their events are too large. */
static bool slice_person(struct apply *apply, struct bulk_revocation_entry *entry, struct budget *budget)
{
    const struct store *store = apply->store;
    for (uint32_t i = 0; i < entry->person_names.n; i++) {
        const string_id name = entry->person_names.names[i];
        const struct index_list *list = index_find(store, INDEX_SUBJECT, store_string(store, name));
        for (uint32_t slot = list == NULL ? 0 : list->head; slot != 0;
             slot = index_next(store, INDEX_SUBJECT, name, slot)) {
            if (!must_revoke(store, entry, slot, apply->now_ms))
                continue;
            if (events_fill_batch(apply, budget->event_bytes))
                return false;
            revoke_grant(apply, entry, slot, budget);
        }
    }
    return true;
}

/* Collecting */

static int compare_matches(const void *a, const void *b)
{
    uint64_t x = ((const struct bulk_revocation_match *)a)->revision,
             y = ((const struct bulk_revocation_match *)b)->revision;
    return x < y ? -1 : x > y;
}

/* Examines the next `count` live grants, and stores the matches as one sorted run. */
static void collect_matches(const struct store *store, const struct bulk_revocation_entry *entry,
                            struct bulk_revocation_walk *walk, uint32_t count)
{
    struct bulk_revocation_run run = {0};
    bool ascends = true;
    for (; count > 0 && (walk->next = slot_next_live(store, walk->next)) != 0; count--, walk->next++) {
        uint64_t revision = store_requested_revision(store, walk->next);
        if (!bulk_revocation_covers(store, entry, walk->next))
            continue;
        ascends = ascends && (run.n == 0 || run.matches[run.n - 1].revision < revision);
        ARRAY_GROW(run.matches, run.n, run.capacity);
        run.matches[run.n++] = (struct bulk_revocation_match){revision, walk->next};
    }
    if (run.n == 0)
        return;
    if (!ascends)
        qsort(run.matches, run.n, sizeof run.matches[0], compare_matches);
    walk->runs = mem_realloc(walk->runs, (walk->n_runs + 1) * sizeof walk->runs[0]);
    walk->runs[walk->n_runs++] = run;
}

/* Removes the match with the oldest request from the sorted lists of collected matches. Returns false if none is
 * left. */
static bool pop_oldest_match(struct bulk_revocation_walk *walk, struct bulk_revocation_match *match)
{
    struct bulk_revocation_run *oldest = NULL;
    for (uint32_t i = 0; i < walk->n_runs; i++) {
        struct bulk_revocation_run *run = &walk->runs[i];
        if (run->at < run->n &&
            (oldest == NULL || run->matches[run->at].revision < oldest->matches[oldest->at].revision))
            oldest = run;
    }
    if (oldest == NULL)
        return false;
    *match = oldest->matches[oldest->at++];
    return true;
}

static bool slice_end(struct apply *apply, struct bulk_revocation_entry *entry, struct bulk_revocation_walk *walk,
                      struct budget *budget)
{
    struct store *store = apply->store;
    struct bulk_revocation_match match;
    while (has_budget(apply, budget)) {
        if (!pop_oldest_match(walk, &match))
            return true;
        /* If another grant has reused the slot, it was requested after the bulk revocation started and is not
         * covered. */
        if (!must_revoke(store, entry, match.slot, apply->now_ms))
            continue;
        revoke_grant(apply, entry, match.slot, budget);
    }
    return false;
}

/* Slices */

static bool walk_slice(struct apply *apply, struct bulk_revocation_entry *entry, struct bulk_revocation_walk *walk,
                       struct budget *budget)
{
    bool done = false;
    CHECK(entry->method != BULK_REVOCATION_QUEUED);
    if (entry->method == BULK_REVOCATION_COLLECTING) {
        /* The number of scan steps was fixed when the scan started, so the last step also examines all grants that were
         * added since then. */
        bool last = --entry->left == 0;
        if (walk->next != 0)
            collect_matches(apply->store, entry, walk, last ? UINT32_MAX : LIMIT_BULK_REVOCATION_SCAN);
        if (last)
            entry->method = BULK_REVOCATION_REVOKING;
    }
    apply->barrier.id = entry->id;
    if (entry->method >= BULK_REVOCATION_BY_PARENT)
        done = slice_along(apply, entry, walk, budget);
    else if (entry->method == BULK_REVOCATION_REVOKING)
        done = slice_end(apply, entry, walk, budget);
    apply->barrier.id = 0;
    return done;
}

bool bulk_revocation_walk_slice(struct apply *apply, struct bulk_revocation_entry *entry,
                                struct bulk_revocation_walk *walk, uint32_t count)
{
    return walk_slice(apply, entry, walk, &(struct budget){count, count, LIMIT_BATCH_EVENT_BYTES});
}

bool bulk_revocation_walk_short(struct apply *apply, struct bulk_revocation_entry *entry, size_t event_bytes_max)
{
    struct budget budget = {LIMIT_BULK_REVOCATION_AT_ONCE, LIMIT_BULK_REVOCATION_AT_ONCE, event_bytes_max};
    struct bulk_revocation_walk walk = {0};
    bool done = true;
    apply->barrier.id = entry->id;
    if (!grant_id_is_zero(entry->task_id)) {
        slice_task(apply, entry, &budget);
    } else if (entry->person != 0 && has_few_own_grants(apply->store, store_string(apply->store, entry->person))) {
        done = slice_person(apply, entry, &budget);
    } else {
        bulk_revocation_walk_begin(apply->store, entry, &walk);
        done = walk_slice(apply, entry, &walk, &budget);
        bulk_revocation_walk_free(&walk);
    }
    apply->barrier.id = 0;
    CHECK(done || events_fill_batch(apply, event_bytes_max));
    if (!done) {
        entry->method = BULK_REVOCATION_QUEUED;
        entry->after = 0;
    }
    return done;
}

bool bulk_revocation_method_is_valid(const struct store_filter *filter, uint32_t method)
{
    if (method < BULK_REVOCATION_BY_PARENT)
        return method == BULK_REVOCATION_COLLECTING || method == BULK_REVOCATION_REVOKING;
    if (method == BULK_REVOCATION_BY_PARENT)
        return !grant_id_is_zero(filter->parent);
    return method < BULK_REVOCATION_BY_INDEX + INDEX_KINDS &&
           member_of(filter, (int)(method - BULK_REVOCATION_BY_INDEX)).len > 0;
}

void bulk_revocation_walk_resume(const struct store *store, struct bulk_revocation_entry *entry,
                                 struct bulk_revocation_walk *walk)
{
    if (entry->method < BULK_REVOCATION_BY_PARENT) {
        walk->next = 1;
        collect_matches(store, entry, walk, UINT32_MAX);
        return;
    }
    walk->next = first_along(store, entry);
    while (walk->next != 0 && order_of(store, entry, walk->next) <= entry->after)
        walk->next = next_along(store, entry, walk->next);
}

void bulk_revocation_walk_forget(const struct store *store, const struct bulk_revocation_entry *entry,
                                 struct bulk_revocation_walk *walk, uint32_t slot)
{
    if (entry->method >= BULK_REVOCATION_BY_PARENT && walk->next == slot)
        walk->next = next_along(store, entry, slot);
}

void bulk_revocation_walk_free(struct bulk_revocation_walk *walk)
{
    for (uint32_t i = 0; i < walk->n_runs; i++)
        free(walk->runs[i].matches);
    free(walk->runs);
    *walk = (struct bulk_revocation_walk){0};
}

size_t bulk_revocation_walk_bytes(const struct bulk_revocation_walk *walk)
{
    size_t bytes = walk->n_runs * sizeof walk->runs[0];
    for (uint32_t i = 0; i < walk->n_runs; i++)
        bytes += walk->runs[i].capacity * sizeof walk->runs[i].matches[0];
    return bytes;
}
