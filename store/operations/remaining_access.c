#include "store/remaining_access.h"

#include "base/minmax.h"
#include "proto/grant/patterns.h"
#include "store/enforcement/exposure_match.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/lock_lookup.h"
#include "store/operations/limits.h"
#include "store/state/limits.h"
#include "store/state/subject_index.h"

struct remaining_search {
    const struct store *store;
    const struct exposure_selection *selection;
    int64_t now_ms;
    store_remaining_cb visit;
    void *arg;
    struct slice pattern; /* The resources that are being searched. */
    uint32_t budget;      /* The number of grants that may still be examined; 0 if the search has stopped. */
    bool has_selected;    /* A bulk revocation has selected an active grant, but has not reached it. */
};

/* Returns true if one lock denies all of `resource`, which may be a pattern. */
static bool is_covered_by_lock(const struct remaining_search *search, struct slice resource)
{
    struct patterns patterns;
    patterns_begin(&patterns, resource);
    for (struct slice pattern; patterns_next(&patterns, &pattern);)
        if (locks_find(search->store, LOCK_RESOURCE, pattern, search->now_ms) != NULL)
            return true;
    return false;
}

/* Returns true if the command was a lock, and a lock of that kind denies the grant within the searched resources. After
 * a revocation, a locked grant counts as remaining, because it allows access again when the lock is lifted. */
static bool is_suspended(const struct remaining_search *search, const struct grant *grant)
{
    const enum selector_kind kind = search->selection->selector.kind;
    if (kind == SELECT_SUBJECT_LOCK)
        return locks_of_principal(search->store, grant->subject, search->now_ms) != NULL;
    return kind == SELECT_RESOURCE_LOCK &&
           is_covered_by_lock(search,
                              resource_covers(search->pattern, grant->resource) ? grant->resource : search->pattern);
}

static bool examine_grant(void *arg, uint32_t slot)
{
    struct remaining_search *search = arg;
    struct grant grant;
    if (search->budget == 0 || --search->budget == 0)
        return false;
    const enum grant_state state = state_at(search->store, slot, search->now_ms);
    if (state != GRANT_ACTIVE && state != GRANT_APPROVED) {
        search->has_selected |= store_record(search->store, slot)->state == GRANT_ACTIVE &&
                                pending_bulk_revocation(search->store, slot, search->now_ms) != NULL;
        return true;
    }
    slot_read(search->store, slot, &grant);
    const bool is_resource_lock = search->selection->selector.kind == SELECT_RESOURCE_LOCK;
    if (!is_suspended(search, &grant) &&
        !search->visit(search->arg, &grant, is_resource_lock ? search->pattern : (struct slice){0}))
        search->budget = 0;
    return search->budget > 0;
}

static bool examine_grant_of_subject(struct subject_search *subject_search, uint32_t slot)
{
    return examine_grant(subject_search->arg, slot);
}

/* Searches the grants that overlap `pattern`, of one person or, if `name` is empty, of all subjects. */
static void search_pattern(struct remaining_search *search, struct slice name, struct slice pattern)
{
    search->pattern = pattern;
    if (name.len == 0) {
        (void)index_visit_scope(search->store, pattern, UINT32_MAX, examine_grant, search);
        return;
    }
    const struct person_names person = accounts_names(search->store, name);
    for (uint32_t i = 0; i < person.n && search->budget > 0; i++) {
        /* The search of a subject with few grants also passes over those that it does not visit. */
        const struct index_list *list = index_find(search->store, INDEX_SUBJECT, person.names[i]);
        const uint32_t cost = list == NULL ? 0 : (uint32_t)min_i64(list->count, LIMIT_SUBJECT_SCAN);
        search->budget -= (uint32_t)min_i64(search->budget, cost);
        subject_index_search(search->store, &(struct subject_search){.subject = person.names[i],
                                                                     .resource = pattern,
                                                                     .criterion = SUBJECT_LIVE,
                                                                     .visit = examine_grant_of_subject,
                                                                     .arg = search});
    }
}

/* Works like search_pattern(), and also searches below a resource that is not a pattern. */
static void search_nearby(struct remaining_search *search, struct slice name, struct slice resource)
{
    char below[LIMIT_RESOURCE];
    search_pattern(search, name, resource);
    if (pattern_is_prefix(resource) || resource.len + 2 > sizeof below)
        return;
    memcpy(below, resource.data, resource.len);
    below[resource.len] = '/';
    below[resource.len + 1] = '*';
    search_pattern(search, name, slice_of(below, resource.len + 2));
}

static bool search_near_revoked(void *arg, const struct grant *grant)
{
    struct remaining_search *search = arg;
    const struct exposure_selection *selection = search->selection;
    if (grant->ended_revision > selection->id && grant->ended_revision <= selection->revision)
        search_nearby(search, grant->subject, grant->resource);
    return search->budget > 0;
}

/* Searches close to each grant that a bulk revocation has revoked. */
static enum remaining_result search_near_each(struct remaining_search *search, const struct barrier *barrier)
{
    const struct store *store = search->store;
    struct store_filter filter = search->selection->selector.filter;
    filter.states = 1u << GRANT_REVOKED;
    filter.responsible = (struct slice){0}; /* The revocation also matched the person's other names. */
    /* The store removes the oldest ended grants first. */
    const uint32_t oldest = timers_oldest_ended(store);
    const bool may_have_removed =
        barrier->grants > 0 && (oldest == 0 || u48_get(store_record(store, oldest)->revision) > barrier->revision);
    if (store_list_scope(store, barrier->scope, &filter, &(struct store_scope_cursor){0}, LIMIT_REMAINING_SCAN,
                         search_near_revoked, search))
        return REMAINING_TRUNCATED;
    return barrier->revision == 0 || may_have_removed ? REMAINING_UNKNOWN : REMAINING_COMPLETE;
}

static enum remaining_result search_selection(struct remaining_search *search, const struct barrier *barrier)
{
    const struct store *store = search->store;
    const struct exposure_selection *selection = search->selection;
    const struct store_filter *filter = &selection->selector.filter;
    const struct slice name = filter->subject.len > 0 ? filter->subject : filter->person;
    switch (selection->selector.kind) {
    case SELECT_GRANT:
        if (selection->slot == 0)
            return REMAINING_UNKNOWN;
        search_nearby(search, store_string(store, store_record(store, selection->slot)->subject),
                      store_string(store, store_record(store, selection->slot)->resource));
        break;
    case SELECT_FILTER:
    case SELECT_HOLD:
        if (name.len == 0 && filter->resource.len == 0)
            return search_near_each(search, barrier);
        search_nearby(search, name, filter->resource.len > 0 ? filter->resource : slice_str("*"));
        break;
    case SELECT_SUBJECT_LOCK:
    case SELECT_LOGOUT:
    case SELECT_RESOURCE_LOCK:
        search_nearby(search, name, selection->scope);
        break;
    case SELECT_LEAVERS: /* All access of these people is locked and revoked. */
    case SELECT_REVOKED: /* A verification ends no access. */
        break;
    case SELECT_POINT_LOCK:
        return REMAINING_OTHER_POINTS;
    }
    return REMAINING_COMPLETE;
}

enum remaining_result store_barrier_remaining(const struct store *store, uint64_t id, int64_t now_ms,
                                              store_remaining_cb visit, void *arg)
{
    const uint32_t item = barriers_find(&store->barriers, id);
    struct exposure_selection selection;
    struct barrier barrier;
    if (item == 0)
        return REMAINING_UNKNOWN;
    selection_of_barrier(store, item, LIMIT_REMAINING_SCAN, &selection);
    barrier_read(&store->barriers, item, store->strings.chunks, &barrier);
    struct remaining_search search = {store, &selection, now_ms, visit, arg, .budget = LIMIT_REMAINING_SCAN};
    const enum remaining_result result = search_selection(&search, &barrier);
    selection_release(&selection);
    if (search.budget == 0)
        return REMAINING_TRUNCATED;
    return result == REMAINING_COMPLETE && search.has_selected ? REMAINING_SELECTED : result;
}
