/* Offers are the resources and actions that enforcement points have published in their catalogs, filtered to those that
 * one caller has or may request (docs/design/enforcement.md#catalogs).
 *
 *   catalogs --within the scope of each point's role--> served entries --preview of each action--> offers
 *
 * Every response about a resource is derived from the caller's offers, or concerns access that the caller may request.
 * Callers therefore cannot discover resources beyond their permissions. These functions change nothing, and no request
 * depends on their results. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/suggest.h"
#include "proto/model.h"
#include "proto/policy/admin_roles.h"
#include "store/lookup/point_lookup.h"
#include "store/operations/limits.h"

/* An entry of a catalog. */
struct served {
    struct catalog_entry entry;
    bool connects, away;
};

/* The working state of one call. */
struct offer_search {
    const struct store *store;
    struct store_previewer previewer;
    int64_t now_ms;
    struct served *served; /* Sorted by resource. */
    uint32_t n_served;
    /* Number of access previews computed so far, and number of grants that those previews examined. */
    uint32_t n_evaluated, n_examined;
    struct lapse_error refusal;
};

static int compare_served(const void *a, const void *b)
{
    return slice_compare(((const struct served *)a)->entry.resource, ((const struct served *)b)->entry.resource);
}

/* Collects the catalog entries, except those that a point may no longer guard because it has lost its role or a part of
 * its scope. The caller frees `served`. */
static struct offer_search search_begin(const struct store *store, const struct store_previewer *previewer,
                                        int64_t now_ms)
{
    const uint32_t n = store->objects.kinds[OBJECT_CATALOG].n;
    struct offer_search search = {
        .store = store,
        .previewer = {.caller = previewer->caller, .login = previewer->login, .any_login = true},
        .now_ms = now_ms,
        .served = mem_calloc(n * LIMIT_CATALOG_ENTRIES + 1, sizeof *search.served)};
    for (uint32_t i = 0; i < n; i++) {
        const struct object *object = object_at(&store->objects, OBJECT_CATALOG, i);
        const struct slice principal = object_find(&store->objects, OBJECT_POINT_OWNER, object->name)->value;
        const bool away = !points_has_registered(store, object->name);
        struct catalog catalog = {0};
        CHECK(catalog_read(object->value, &catalog));
        for (uint32_t e = 0; e < catalog.n_entries; e++)
            if (roles_guard_all(&store->roles, principal, catalog.entries[e].resource))
                search.served[search.n_served++] = (struct served){catalog.entries[e], catalog.connectable, away};
    }
    qsort(search.served, search.n_served, sizeof *search.served, compare_served);
    return search;
}

static bool has_budget(const struct offer_search *search)
{
    return search->n_evaluated < LIMIT_OFFERS_EVALUATED && search->n_examined < LIMIT_POLICY_GRANT_SCAN;
}

/* Returns true if the caller has this access or may request it, either now or once a quota allows it. */
static bool may_request(struct offer_search *search, struct slice resource, struct slice action,
                        struct access_preview *access_preview)
{
    search->n_evaluated++;
    CHECK(lapse_is_ok(store_preview(search->store, &search->previewer, resource, action, search->now_ms, access_preview,
                                    /* A preview can fail only if it is requested on behalf of another principal. */
                                    &search->n_examined, &search->refusal)));
    return access_preview->availability > AVAILABILITY_PARTIAL || search->refusal.code == LAPSE_RESOURCE_EXHAUSTED;
}

/* Returns the position after the last entry that has the same resource as entry `first`. */
static uint32_t end_of_resource(const struct offer_search *search, uint32_t first)
{
    uint32_t end = first + 1;
    while (end < search->n_served && compare_served(&search->served[first], &search->served[end]) == 0)
        end++;
    return end;
}

/* An action on one resource, merged from the catalogs of all enforcement points that serve the resource. */
struct served_action {
    struct slice name;
    bool connects, away;
};

static int compare_actions(const void *a, const void *b)
{
    return slice_compare(((const struct served_action *)a)->name, ((const struct served_action *)b)->name);
}

/* Returns the `*n` distinct actions of the entries from `first` to `end`, sorted by name. Points can report thousands
 * of actions. The caller frees the array. */
static struct served_action *merge_actions(const struct offer_search *search, uint32_t first, uint32_t end, uint32_t *n)
{
    struct served_action *actions = mem_calloc((end - first) * LIMIT_CATALOG_ACTIONS, sizeof *actions);
    uint32_t n_all = 0;
    for (const struct served *served = &search->served[first]; served < &search->served[end]; served++)
        for (uint32_t a = 0; a < served->entry.n_actions; a++)
            actions[n_all++] = (struct served_action){served->entry.actions[a], served->connects, served->away};
    qsort(actions, n_all, sizeof *actions, compare_actions);
    *n = 0;
    for (uint32_t i = 0; i < n_all; i++)
        if (*n > 0 && slice_equal(actions[*n - 1].name, actions[i].name)) {
            actions[*n - 1].connects |= actions[i].connects;
            actions[*n - 1].away &= actions[i].away;
        } else {
            actions[(*n)++] = actions[i];
        }
    return actions;
}

/* --- Listing ------------------------------------------------------------------------------------------------------ */

/* The cursor is a position rather than a name, because the caller may not be allowed to see the last examined name. The
 * cursor's upper 32 bits are the position of the resource's first catalog entry, and its lower 32 bits are the number
 * of that resource's actions already processed. */
bool store_list_offers(const struct store *store, const struct store_previewer *previewer, int64_t now_ms,
                       uint64_t *cursor, void (*visit)(void *arg, const struct offer *offer), void *arg)
{
    struct offer_search search = search_begin(store, previewer, now_ms);
    uint32_t first = (uint32_t)(*cursor >> 32), done = (uint32_t)*cursor;
    while (first < search.n_served && has_budget(&search)) {
        const uint32_t end = end_of_resource(&search, first);
        uint32_t n;
        struct served_action *actions = merge_actions(&search, first, end, &n);
        for (; done < n && has_budget(&search); done++) {
            struct offer offer = {.resource = search.served[first].entry.resource,
                                  .action = actions[done].name,
                                  .connectable = actions[done].connects,
                                  .offline = actions[done].away};
            struct grant grant;
            if (!may_request(&search, offer.resource, offer.action, &offer.access_preview))
                continue;
            if (offer.access_preview.availability == AVAILABILITY_GRANTED &&
                store_get(store, offer.access_preview.grant_id, &grant))
                offer.deadline_ms = grant.deadline_ms;
            visit(arg, &offer);
        }
        free(actions);
        if (done >= n) {
            first = end;
            done = 0;
        }
    }
    free(search.served);
    *cursor = (uint64_t)first << 32 | done;
    return first < search.n_served;
}

/* --- Completeness of the catalogs --------------------------------------------------------------------------------- */

static bool is_all_resources(struct slice scope)
{
    return scope.len == 0 || slice_starts_with(scope, slice_str("*"));
}

static bool has_catalog(const struct store *store, struct slice id)
{
    return object_find(&store->objects, OBJECT_CATALOG, id) != NULL;
}

struct served_search {
    const struct store *store;
    bool connects;
};

static bool has_reported_catalog(void *arg, const struct point *point)
{
    const struct served_search *search = arg;
    return (search->connects && point->address.len == 0) || has_catalog(search->store, point->id);
}

/* Returns true if a point without a catalog guards the resource. With `connects`, only points with an address count. */
static bool has_point_without_catalog(const struct store *store, struct slice resource, bool connects)
{
    return !store_visit_overlapping_points(store, resource, has_reported_catalog,
                                           &(struct served_search){store, connects});
}

/* Returns true if all enforcers that may guard the resource have reported their catalogs. If no catalog lists the
 * resource (`is_served` is false), the function concludes that the resource does not exist in only two cases:
 * - The resource is inside a scope that an operator has assigned to an enforcer. The scope of all resources does not
 *   count.
 * - No enforcer may guard the resource, and a similar name exists (`has_near`). `lapse run` needs no enforcement point,
 *   so a name that resembles no other may be intended. */
static bool is_complete(const struct store *store, struct slice resource, bool is_served, bool has_near)
{
    struct role_binding binding;
    uint32_t n = 0;
    bool is_inside = is_served;
    for (uint32_t i = 0; store_role_at(store, i, &binding); i++) {
        const bool guards_all = is_all_resources(binding.scope);
        if ((binding.roles & ROLE_ENFORCER) == 0 || (!guards_all && !scope_overlaps(binding.scope, resource)))
            continue;
        if ((guards_all && !is_served) || ++n > LIMIT_CATALOG_BINDINGS ||
            !point_owners_have_catalogs(store, binding.member))
            return false;
        for (struct slice pattern; scope_next(&binding.scope, &pattern);)
            is_inside = is_inside || resource_covers(pattern, resource);
    }
    return is_inside || (n == 0 && has_near);
}

/* --- Finding one offer -------------------------------------------------------------------------------------------- */

static bool is_in_catalogs(const struct offer_search *search, struct slice resource, struct slice action, bool connects)
{
    for (const struct served *served = search->served; served < ARRAY_END(search->served, search->n_served); served++) {
        if ((connects && !served->connects) || !resource_covers(resource, served->entry.resource))
            continue;
        for (uint32_t a = 0; a < served->entry.n_actions; a++)
            if (action.len == 0 || slice_equal(action, served->entry.actions[a]))
                return true;
    }
    return false;
}

/* Collects at most `most` actions that the caller has or may request on the resource of catalog entry `first`. */
static uint32_t find_actions(struct offer_search *search, uint32_t first, bool connects, struct slice *actions,
                             uint32_t most)
{
    struct access_preview access_preview;
    uint32_t n = 0, n_served;
    struct served_action *served = merge_actions(search, first, end_of_resource(search, first), &n_served);
    for (uint32_t i = 0; i < n_served && n < most && has_budget(search); i++)
        if ((served[i].connects || !connects) &&
            may_request(search, search->served[first].entry.resource, served[i].name, &access_preview))
            actions[n++] = served[i].name;
    free(served);
    return n;
}

/* Suggests a similar resource. The last path segment also counts, so "orders" is similar to "db/prod/orders". The first
 * of several equally similar names is chosen. */
static void suggest_resource(struct offer_search *search, const struct offer_query *query,
                             char text[LIMIT_RESOURCE + 32])
{
    char typed[LIMIT_RESOURCE + 1], name[LIMIT_RESOURCE + 1];
    size_t nearest = SIZE_MAX;
    struct slice action;
    text[0] = '\0';
    CHECK(slice_to_cstr(query->resource, typed, sizeof typed));
    for (uint32_t i = 0; i < search->n_served; i = end_of_resource(search, i)) {
        struct suggestion suggestion = {.typed = typed};
        CHECK(slice_to_cstr(search->served[i].entry.resource, name, sizeof name));
        const char *last = strrchr(name, '/');
        suggest_offer(&suggestion, name);
        if (last != NULL)
            suggest_offer(&suggestion, last + 1);
        if (suggest_name(&suggestion) == NULL || suggestion.distance >= nearest || strcmp(name, typed) == 0 ||
            find_actions(search, i, query->connectable, &action, 1) == 0)
            continue;
        nearest = suggestion.distance;
        (void)snprintf(text, LIMIT_RESOURCE + 32, "; did you mean %s?", name);
    }
}

#define SET_MESSAGE(response, ...) (void)snprintf((response)->message, sizeof(response)->message, __VA_ARGS__)

static void describe_actions(const struct offer_query *query, struct slice action, bool is_absent,
                             struct offer_result *response)
{
    char list[LIMIT_CATALOG_ACTIONS * (LIMIT_ACTION + 2) + 1] = "";
    for (uint32_t i = 0; i < response->n_actions; i++)
        cstr_append(list, sizeof list, "%s%.*s", i == 0 ? "" : ", ", TRUNCATED(response->actions[i]));
    if (is_absent)
        SET_MESSAGE(response, "%.*s has no action %.*s%s%s", TRUNCATED(query->resource), TRUNCATED(action),
                    *list != '\0' ? "; you may request: " : "", list);
    else
        SET_MESSAGE(response, "on %.*s you may request: %s", TRUNCATED(query->resource), list);
}

/* Explains why the caller cannot request `action` on the resource. `action` is empty if the caller named no action and
 * can request none on the resource. */
static void explain_missing_offer(struct offer_search *search, const struct offer_query *query, struct slice action,
                                  struct offer_result *response)
{
    const struct store *store = search->store;
    const struct slice resource = query->resource, any = {0};
    char near[LIMIT_RESOURCE + 32];
    struct access_preview access_preview;
    const bool is_silent = has_point_without_catalog(store, resource, query->connectable);
    const bool is_served = is_in_catalogs(search, resource, any, query->connectable);
    const bool may_know = action.len > 0 && may_request(search, resource, action, &access_preview);
    if (may_know && is_in_catalogs(search, resource, action, query->connectable))
        return;
    suggest_resource(search, query, near);
    if (may_know && !is_silent)
        response->missing = query->connectable || is_complete(store, resource, is_served, near[0] != '\0');
    if (response->missing && is_served)
        describe_actions(query, action, true, response);
    else if (response->missing && query->connectable && is_in_catalogs(search, resource, any, false))
        SET_MESSAGE(response,
                    "%.*s is not served by a `lapse proxy` that has an address; request access with `lapse request`, "
                    "then use your own client",
                    TRUNCATED(resource));
    else if (response->missing)
        SET_MESSAGE(response, "%s serves %.*s%s", query->connectable ? "no `lapse proxy`" : "no enforcement point",
                    TRUNCATED(resource), near);
    else if (response->n_actions > 0 && !may_know && query->connectable)
        describe_actions(query, action, false, response);
    else if (response->n_actions == 0 && !(may_know && is_silent) && near[0] != '\0')
        SET_MESSAGE(response, "%.*s is not in the list of resources that you may connect to%s", TRUNCATED(resource),
                    near);
}

static bool stop_at_first_point(void *arg, const struct point *point)
{
    (void)arg, (void)point;
    return false;
}

bool store_is_uncovered(const struct store *store, struct slice resource)
{
    return admin_role_of_resource(resource) == 0 &&
           store_visit_overlapping_points(store, resource, stop_at_first_point, NULL);
}

/* Returns true if the caller may request the query's first action, but nothing would enforce the grant. */
static bool is_uncovered(struct offer_search *search, const struct offer_query *query)
{
    struct slice actions = query->actions, action;
    struct access_preview access_preview;
    return scope_next(&actions, &action) && store_is_uncovered(search->store, query->resource) &&
           may_request(search, query->resource, action, &access_preview);
}

void store_find_offer(const struct store *store, const struct store_previewer *previewer, int64_t now_ms,
                      const struct offer_query *query, struct offer_result *response)
{
    *response = (struct offer_result){0};
    struct offer_search search = search_begin(store, previewer, now_ms);
    uint32_t first = 0;
    while (first < search.n_served && !slice_equal(search.served[first].entry.resource, query->resource))
        first++;
    if (first < search.n_served)
        response->n_actions =
            find_actions(&search, first, query->connectable, response->actions, LIMIT_CATALOG_ACTIONS);
    struct slice rest = query->actions, action = {0};
    if (rest.len == 0 && response->n_actions == 0)
        explain_missing_offer(&search, query, action, response);
    while (response->message[0] == '\0' && scope_next(&rest, &action)) {
        uint32_t i = 0;
        while (i < response->n_actions && !slice_equal(response->actions[i], action))
            i++;
        if (i < response->n_actions)
            continue;
        /* Explain only one action, because each explanation scans all points. */
        explain_missing_offer(&search, query, action, response);
        break;
    }
    response->uncovered = is_uncovered(&search, query);
    free(search.served);
}
