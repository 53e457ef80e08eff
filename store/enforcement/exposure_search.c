/* A scope can have any number of grants, but a person, a ticket or a grant's family has few. The search therefore
 * starts from the selector, and its cost depends on neither the size of the scope nor the number of exposures:
 *
 *   selector --indexes--> candidates --each scope--> periods --each exposure--> one binary search
 *      '--keys--> summary of removed grants ------------^
 *
 * If no index fits the selector, or there are too many candidates, the search examines the grants in the scope instead.
 * Nodes find the candidates in different orders, so the search never stops early: the total work, and therefore whether
 * it reaches a limit, is the same on all nodes. */
#include "store/enforcement/exposure_search.h"

#include <stdlib.h>

#include "store/enforcement/exposure_summary.h"
#include "store/lookup/extensions.h"
#include "store/lookup/leaver_lookup.h"

/* The cost of examining a grant in a scope, and of a lookup in the summary, relative to comparing two resources. */
#define COST_GRANT 8u
#define COST_LOOKUP 16u
/* The budget for all scopes of one selection, as a multiple of its limit. */
#define BUDGET_FACTOR 16u

struct candidate {
    uint32_t slot;
    enum { CANDIDATE_UNVERIFIED, CANDIDATE_SELECTED, CANDIDATE_EXCLUDED } state;
    struct grant_period period; /* Set in the state CANDIDATE_SELECTED. */
};

struct exposure_search {
    const struct exposure_selection *selection; /* Valid during a call. */
    uint32_t limit;
    bool is_started;

    /* A superset of the stored grants that the selection covers, if `has_candidates` is true. It may omit a grant that
     * is covered only through a removed extension, which the summary records. */
    bool has_candidates;
    struct candidate *candidates;
    uint32_t n_candidates, candidates_capacity, n_visits;
    struct sorted_list known; /* The candidates' slots. */
    /* Each removed grant that the selection covers has one of these keys. No key means KEY_ANY. */
    uint64_t *keys;
    uint32_t n_keys, keys_capacity;

    /* The periods of the selected grants in `scope`, if `has_periods` is true. They are sorted by their start, and each
     * has the latest end of all periods up to it. */
    struct slice scope;
    bool has_periods;
    struct grant_period *periods;
    uint32_t n_periods, periods_capacity;
    uint64_t cost;
};

struct exposure_search *exposure_search_new(uint32_t limit)
{
    struct exposure_search *search = mem_alloc(sizeof *search);
    *search = (struct exposure_search){.limit = limit};
    return search;
}

void exposure_search_free(struct exposure_search *search)
{
    if (search == NULL)
        return;
    free(search->candidates);
    sorted_list_free(&search->known);
    free(search->keys);
    free(search->periods);
    free(search);
}

/* --- Candidates. Each function returns false if the search has reached its limit. --------------------------------- */

static bool count_visit(struct exposure_search *search)
{
    return ++search->n_visits <= search->limit;
}

static bool is_less(uint64_t value, const void *slot)
{
    return value < *(const uint32_t *)slot;
}

static bool add_candidate(void *arg, uint32_t slot)
{
    struct exposure_search *search = arg;
    const uint32_t position = sorted_list_lower_bound(&search->known, is_less, &slot);
    if (position == search->known.n || sorted_list_at(&search->known, position) != slot) {
        sorted_list_insert(&search->known, position, slot);
        ARRAY_GROW(search->candidates, search->n_candidates, search->candidates_capacity);
        search->candidates[search->n_candidates++] = (struct candidate){.slot = slot};
    }
    return count_visit(search);
}

static uint64_t add_key(struct exposure_search *search, uint64_t key)
{
    ARRAY_GROW(search->keys, search->n_keys, search->keys_capacity);
    return search->keys[search->n_keys++] = key;
}

static bool add_list(struct exposure_search *search, enum index_kind kind, struct slice value)
{
    const struct store *store = search->selection->store;
    const struct index_list *list = index_find(store, kind, value);
    if (list == NULL || list->count > search->limit)
        return list == NULL;
    for (uint32_t slot = list->head; slot != 0; slot = index_next(store, kind, list->string, slot))
        if (!add_candidate(search, slot))
            return false;
    return true;
}

static bool add_indexed(void *arg, uint64_t key)
{
    struct exposure_search *search = arg;
    return count_visit(search) && key_index_visit(&search->selection->store->key_index, key, add_candidate, search);
}

static bool add_name(void *arg, struct slice name)
{
    struct exposure_search *search = arg;
    const uint64_t key = grant_key(KEY_NAME, name);
    return add_list(search, INDEX_SUBJECT, name) && add_indexed(search, key) &&
           key_index_visit_tasks(&search->selection->store->key_index, key, add_indexed, search);
}

/* Adds the keys of all names first, so that the keys are complete even if the candidates are not. */
static bool add_names(struct exposure_search *search, const struct slice *names, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++)
        (void)add_key(search, grant_key(KEY_NAME, names[i]));
    for (uint32_t i = 0; i < n; i++)
        if (!add_name(search, names[i]))
            return false;
    return true;
}

static bool add_leaver(void *arg, struct slice name)
{
    return name.len == 0 ? count_visit(arg) : add_names(arg, &name, 1);
}

static bool add_attribute(struct exposure_search *search, enum key_kind key, enum index_kind kind, struct slice value)
{
    (void)add_key(search, grant_key(key, value));
    return add_list(search, kind, value);
}

static bool add_parent(struct exposure_search *search, struct grant_id id)
{
    const uint32_t slot = slot_find(search->selection->store, id);
    (void)add_key(search, grant_key(KEY_PARENT, slice_of(id.bytes, sizeof id.bytes)));
    return slot == 0 || add_candidate(search, slot);
}

/* A grant must match all fields of a filter, so one field suffices. The most selective field comes first. */
static bool add_filter(struct exposure_search *search, const struct selector *selector)
{
    const struct store_filter *filter = &selector->filter;
    if (!grant_id_is_zero(filter->task_id))
        return add_indexed(search, add_key(search, task_key(filter->task_id)));
    if (!grant_id_is_zero(filter->parent))
        return add_parent(search, filter->parent);
    if (filter->subject.len > 0)
        return add_names(search, &filter->subject, 1);
    if (filter->person.len > 0)
        return add_names(search, selector->person_names.names, selector->person_names.n);
    if (filter->responsible.len > 0)
        return add_names(search, selector->responsible_names.names, selector->responsible_names.n);
    if (filter->binding.len > 0)
        return add_names(search, &filter->binding, 1);
    if (filter->ticket.len > 0)
        return add_attribute(search, KEY_TICKET, INDEX_TICKET, filter->ticket);
    if (filter->requester.len > 0)
        return add_names(search, &filter->requester, 1);
    if (filter->label.len > 0)
        return add_indexed(search, add_key(search, grant_key(KEY_LABEL, filter->label)));
    if (filter->approver.len > 0)
        return add_attribute(search, KEY_APPROVER, INDEX_APPROVER, filter->approver);
    return filter->policy.len > 0 && add_attribute(search, KEY_POLICY, INDEX_POLICY, filter->policy);
}

/* A series of extensions can have gaps, because its grants are removed separately. All of them have the same subject
 * and resource. */
static bool add_series(struct exposure_search *search, uint32_t slot)
{
    const struct store *store = search->selection->store;
    const struct grant_record *record = store_record(store, slot);
    (void)add_key(search, series_key(store, slot));
    if (!extension_may_have_series(store, slot))
        return add_candidate(search, slot);
    const struct index_list *list = index_find(store, INDEX_SUBJECT, store_string(store, record->subject));
    for (uint32_t other = list->head; other != 0; other = index_next(store, INDEX_SUBJECT, list->string, other))
        if (store_record(store, other)->resource == record->resource ? !add_candidate(search, other)
                                                                     : !count_visit(search))
            return false;
    return true;
}

/* Adds the grants that the selector names itself. Also returns false if no index finds them. */
static bool add_named_grants(struct exposure_search *search)
{
    const struct exposure_selection *selection = search->selection;
    switch (selection->selector.kind) {
    case SELECT_GRANT:
        return add_series(search, selection->slot);
    case SELECT_FILTER:
    case SELECT_REVOKED:
    case SELECT_SUBJECT_LOCK:
    case SELECT_LOGOUT:
        return add_filter(search, &selection->selector);
    case SELECT_LEAVERS:
        return leavers_hold_visit(selection->store, selection->id, add_leaver, search);
    case SELECT_RESOURCE_LOCK:
    case SELECT_POINT_LOCK:
    case SELECT_HOLD:
        break;
    }
    return false;
}

/* Adds the grants that selection_covers() covers because of this grant: its children, the grant that it extends, and
 * the grants of the task that it has started. */
static bool add_relatives(struct exposure_search *search, uint32_t slot)
{
    const struct store *store = search->selection->store;
    struct grant terms;
    for (uint32_t child = 0; (child = parent_index_next_child(store, slot, child)) != 0;)
        if (!add_candidate(search, child))
            return false;
    slot_read_shared(store, slot, &terms);
    const uint32_t previous = grant_id_is_zero(terms.extends) ? 0 : slot_find(store, terms.extends);
    if (previous != 0 && !add_candidate(search, previous))
        return false;
    if (!grant_id_is_zero(terms.extends) && selection_covers(search->selection, slot))
        (void)add_key(search, series_key(store, slot));
    if (terms.task_root && selection_covers(search->selection, slot))
        (void)add_key(search, task_key(terms.task_id));
    return !terms.task_root || add_indexed(search, task_key(terms.task_id));
}

/* Returns true if the store may have removed a grant that the selection's command has revoked. The indexes then no
 * longer lead to everything that the command covers. */
static bool may_have_lost_grants(const struct exposure_selection *selection)
{
    const struct store *store = selection->store;
    if (selection->id == UINT64_MAX)
        return false;
    const struct barrier_item *barrier = barrier_at(&store->barriers, barriers_find(&store->barriers, selection->id));
    return barrier->grants > 0 && ((int64_t)u48_get(barrier->time_ms) + store->retention_ms <= store->time_ms ||
                                   store_may_have_trimmed_after(store, selection->id - 1));
}

static void find_candidates(struct exposure_search *search)
{
    const struct exposure_selection *selection = search->selection;
    if (may_have_lost_grants(selection))
        return;
    search->has_candidates = add_named_grants(search);
    const uint32_t n_own_keys = search->n_keys;
    for (uint32_t i = 0; i < search->n_candidates && search->has_candidates; i++)
        search->has_candidates = add_relatives(search, search->candidates[i].slot);
    if (search->has_candidates)
        return;
    /* An incomplete search has all keys only if they are those of a filter, and no task can add to them. */
    const enum selector_kind kind = selection->selector.kind;
    const bool has_keys =
        kind != SELECT_GRANT && kind != SELECT_LEAVERS && selection->store->objects.kinds[OBJECT_TASK].n == 0;
    search->n_keys = has_keys ? n_own_keys : 0;
}

/* --- Periods. Each function that returns a boolean returns false if the budget is spent. -------------------------- */

static bool spend_budget(struct exposure_search *search, uint64_t cost)
{
    search->cost += cost;
    return search->cost <= (uint64_t)search->limit * BUDGET_FACTOR;
}

static void add_period(void *arg, struct grant_period period)
{
    struct exposure_search *search = arg;
    ARRAY_GROW(search->periods, search->n_periods, search->periods_capacity);
    search->periods[search->n_periods++] = period;
}

static void add_if_selected(struct exposure_search *search, struct candidate *candidate)
{
    const struct store *store = search->selection->store;
    if (candidate->state == CANDIDATE_EXCLUDED ||
        !scope_overlaps(search->scope, store_string(store, store_record(store, candidate->slot)->resource)))
        return;
    if (candidate->state == CANDIDATE_UNVERIFIED) {
        candidate->period = period_of_grant(store, candidate->slot);
        const bool is_selected =
            candidate->period.started_ms != 0 && selection_covers_use(search->selection, candidate->slot);
        candidate->state = is_selected ? CANDIDATE_SELECTED : CANDIDATE_EXCLUDED;
    }
    if (candidate->state == CANDIDATE_SELECTED)
        add_period(search, candidate->period);
}

static bool examine_grant(void *arg, uint32_t slot)
{
    if (!spend_budget(arg, COST_GRANT))
        return false;
    add_if_selected(arg, &(struct candidate){.slot = slot});
    return true;
}

static bool add_stored_periods(struct exposure_search *search)
{
    const struct exposure_selection *selection = search->selection;
    if (!search->has_candidates) {
        /* Every selected grant overlaps both scopes, so search the narrower one. */
        const struct slice narrower = scope_covers(selection->scope, search->scope) ? search->scope : selection->scope;
        return index_visit_scope(selection->store, narrower, search->limit, examine_grant, search);
    }
    if (!spend_budget(search, search->n_candidates))
        return false;
    for (uint32_t i = 0; i < search->n_candidates; i++)
        add_if_selected(search, &search->candidates[i]);
    return true;
}

static bool add_removed_periods(struct exposure_search *search)
{
    const struct store *store = search->selection->store;
    const struct slice selected = search->selection->scope;
    if (store->objects.kinds[OBJECT_EXPOSURE_SUMMARY].n == 0)
        return true;
    for (struct slice rest = search->scope, pattern; scope_next(&rest, &pattern);) {
        if (!resource_overlaps(pattern, selected))
            continue;
        if (search->n_keys == 0 &&
            !spend_budget(search, COST_LOOKUP * summary_visit(store, grant_key(KEY_ANY, slice_str("")),
                                                              resource_covers(pattern, selected) ? selected : pattern,
                                                              add_period, search)))
            return false;
        for (uint32_t i = 0; i < search->n_keys; i++)
            if (!spend_budget(search, COST_LOOKUP * summary_visit(store, search->keys[i], pattern, add_period, search)))
                return false;
    }
    return true;
}

static int compare_starts(const void *a, const void *b)
{
    const uint64_t x = ((const struct grant_period *)a)->started_ms, y = ((const struct grant_period *)b)->started_ms;
    return x < y ? -1 : x > y;
}

static void find_periods(struct exposure_search *search, struct slice scope)
{
    search->scope = scope;
    search->n_periods = 0;
    search->has_periods = add_stored_periods(search) && add_removed_periods(search);
    if (!search->has_periods || search->n_periods < 2)
        return;
    qsort(search->periods, search->n_periods, sizeof search->periods[0], compare_starts);
    for (struct grant_period *period = search->periods + 1; period < search->periods + search->n_periods; period++) {
        if (period->ended_revision < period[-1].ended_revision)
            period->ended_revision = period[-1].ended_revision;
        if (period->ended_ms < period[-1].ended_ms)
            period->ended_ms = period[-1].ended_ms;
    }
}

bool selection_overlaps_window(const struct exposure_selection *selection, struct slice scope,
                               struct exposure_window window)
{
    struct exposure_search *search = selection->search;
    if (selection->selector.kind == SELECT_GRANT && selection->slot == 0)
        return true; /* The summary does not record the IDs of removed grants. */
    search->selection = selection;
    if (!search->is_started)
        find_candidates(search);
    search->is_started = true;
    if (!slice_equal(scope, search->scope))
        find_periods(search, scope);
    if (!search->has_periods)
        return true;
    uint32_t low = 0, high = search->n_periods;
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        if (search->periods[middle].started_ms <= window.until_ms)
            low = middle + 1;
        else
            high = middle;
    }
    return low > 0 && period_overlaps(search->periods[low - 1], window);
}

/* --- Unbound grants ----------------------------------------------------------------------------------------------- */

struct unbound_search {
    struct exposure_search *search;
    struct exposure_window window;
    bool needs_token; /* Ignore the grants without a token. */
    bool has_removed; /* A removed grant overlaps the window. */
};

/* Returns false if a client with any SPIFFE ID can use the grant within the window, or if the budget is spent. */
static bool skip_unless_unbound(void *arg, uint32_t slot)
{
    const struct unbound_search *unbound = arg;
    const struct store *store = unbound->search->selection->store;
    struct grant grant;
    slot_read(store, slot, &grant);
    return spend_budget(unbound->search, COST_GRANT) &&
           ((unbound->needs_token && grant.token_sha256.len == 0) || grant.binding.spiffe_id.len > 0 ||
            !period_overlaps(period_of_grant(store, slot), unbound->window));
}

static void note_removed_period(void *arg, struct grant_period period)
{
    struct unbound_search *unbound = arg;
    unbound->has_removed |= period_overlaps(period, unbound->window);
}

bool selection_finds_bearer_token(const struct exposure_selection *selection, struct slice scope,
                                  struct exposure_window window)
{
    struct unbound_search unbound = {selection->search, window, .needs_token = true};
    unbound.search->selection = selection;
    return !index_visit_scope(selection->store, scope, unbound.search->limit, skip_unless_unbound, &unbound);
}

bool selection_finds_unbound_grant(const struct exposure_selection *selection, struct slice scope,
                                   struct exposure_window window)
{
    const struct store *store = selection->store;
    struct unbound_search unbound = {selection->search, window};
    unbound.search->selection = selection;
    if (!index_visit_scope(store, scope, unbound.search->limit, skip_unless_unbound, &unbound))
        return true;
    for (struct slice pattern; !unbound.has_removed && scope_next(&scope, &pattern);)
        (void)summary_visit(store, grant_key(KEY_ANY, slice_str("")), pattern, note_removed_period, &unbound);
    return unbound.has_removed;
}
