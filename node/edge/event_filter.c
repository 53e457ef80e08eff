#include "node/edge/event_filter.h"

#include "base/check.h"
#include "proto/command/exposure.h"
#include "proto/command/filter.h"

enum key_kind {
    KEY_POINT_PATH,
    KEY_POINT_SUBTREE,
    KEY_POINT_ANCESTOR,
    KEY_POINT_INSTANCE,
    KEY_POINT_ID,
    KEY_POINT_LOCATION,
    KEY_WATCH_PATH,
    KEY_WATCH_SUBTREE,
    KEY_WATCH_ANCESTOR,
    KEY_WATCH_PERSON, /* A grant's subject, requester or responsible person. */
    KEY_WATCH_PARENT,
    KEY_CALLER_PRINCIPAL,
    KEY_CALLER_HAS_LOGIN,
    KEY_CALLER_HAS_ROLE_GRANT
};

/* --- Keys of scopes ----------------------------------------------------------------------------------------------- */

/* A pattern and a resource overlap if they are equal, or if one of them is a subtree whose root is an ancestor of the
 * other. Their keys cover these three cases:
 *
 *                   a subscriber's pattern              an event's resource
 *   path db/a       path(db/a)                          path(db/a)
 *                   ancestor(), ancestor(db/)           subtree(), subtree(db/)
 *   subtree of db   subtree(db/)                        ancestor(db/)
 *                   ancestor(), ancestor(db/)           subtree(), subtree(db/)
 *
 * Points and watches have separate kinds of keys, because points receive only a few of a grant's events. */
struct scope_kinds {
    enum key_kind path, subtree, ancestor;
};
static const struct scope_kinds point_kinds = {KEY_POINT_PATH, KEY_POINT_SUBTREE, KEY_POINT_ANCESTOR};
static const struct scope_kinds watch_kinds = {KEY_WATCH_PATH, KEY_WATCH_SUBTREE, KEY_WATCH_ANCESTOR};

static void add_pattern_keys(struct slice pattern, struct scope_kinds kinds, struct event_keys *keys)
{
    struct slice parent = slice_of(pattern.data, 0);
    for (size_t len = 0; len < pattern.len; len++) {
        if (len > 0 && pattern.data[len - 1] != '/')
            continue;
        parent.len = len;
        event_keys_add(keys, kinds.ancestor, parent);
    }
    if (pattern.len == parent.len + 1 && pattern.data[parent.len] == '*')
        event_keys_add(keys, kinds.subtree, parent);
    else
        event_keys_add(keys, kinds.path, pattern);
}

static void add_scope_keys(struct slice scope, struct scope_kinds kinds, struct event_keys *keys)
{
    for (struct slice pattern; scope_next(&scope, &pattern);)
        add_pattern_keys(pattern, kinds, keys);
}

static void add_resource_keys(struct slice resource, struct scope_kinds kinds, struct event_keys *keys)
{
    add_pattern_keys(resource, (struct scope_kinds){kinds.path, .subtree = kinds.ancestor, .ancestor = kinds.subtree},
                     keys);
}

/* --- Enforcement points ------------------------------------------------------------------------------------------- */

struct point_filter point_filter_build(const struct core_call *call)
{
    const struct core_subscription *state = &call->state.subscription;
    return (struct point_filter){.instance = state->registration.instance,
                                 .id = state->registration.id,
                                 .principal = slice_str(call->principal),
                                 .scope = state->scope,
                                 .locations = state->registration.locations};
}

static bool is_about_use(const struct ring_event *event)
{
    switch (event->type) {
    case STORE_EVENT_USED:
        return event->counts_uses;
    case STORE_EVENT_ACTIVATED:
    case STORE_EVENT_TOKEN_SET:
    case STORE_EVENT_EXPIRED:
    case STORE_EVENT_REVOKED:
    case STORE_EVENT_COMPLETED:
    case STORE_EVENT_EXHAUSTED:
        return true;
    default:
        return false;
    }
}

/* The feature level determines what a point may report. */
static bool is_for_all_points(const struct ring_event *event)
{
    return event->locks || event->type == STORE_EVENT_LEVEL_RAISED;
}

/* Returns whether the event requests an action from the instance that it names. */
static bool is_for_instance(const struct ring_event *event)
{
    return event->type == STORE_EVENT_SESSION_ENDING || event->type == STORE_EVENT_EXPOSURE_OPENED;
}

/* Returns whether a report from the point may resolve the exposures of another instance, whose end `ended`
 * describes. */
static bool may_resolve(const struct point_filter *filter, const struct ring_event *ended)
{
    return slice_equal(ended->principal, filter->principal) &&
           (slice_equal(ended->point, filter->id) || locations_overlap(ended->locations, filter->locations));
}

enum point_interest point_filter_classify(const struct point_filter *filter, const struct ring_event *event)
{
    const bool is_own_instance = random_id_equal(&event->instance, &filter->instance);
    if (event->type == STORE_EVENT_POINT_ENDED && is_own_instance)
        return POINT_INSTANCE_ENDED;
    if (is_for_all_points(event) || (event->type == STORE_EVENT_POINT_ENDED && may_resolve(filter, event)) ||
        (is_for_instance(event) && is_own_instance) ||
        (is_about_use(event) && scope_overlaps(filter->scope, event->resource)))
        return POINT_NEEDS_EVENT;
    return scope_overlaps(filter->scope, ring_event_mark_scope(event)) ? POINT_NEEDS_MARK : POINT_IGNORES_EVENT;
}

static void add_instance_key(const struct random_id *instance, struct event_keys *keys)
{
    event_keys_add(keys, KEY_POINT_INSTANCE, slice_of(instance->bytes, sizeof instance->bytes));
}

/* Adds the keys for may_resolve. The principal is not a key, because a whole fleet may share it. */
static void add_successor_keys(struct slice id, struct slice locations, struct event_keys *keys)
{
    event_keys_add(keys, KEY_POINT_ID, id);
    for (struct slice pattern, name; location_next(&locations, &pattern, &name);)
        event_keys_add(keys, KEY_POINT_LOCATION, name);
}

void point_filter_add_keys(const struct point_filter *filter, struct event_keys *keys)
{
    add_instance_key(&filter->instance, keys);
    add_successor_keys(filter->id, filter->locations, keys);
    add_scope_keys(filter->scope, point_kinds, keys);
}

static void add_event_keys_for_points(const struct ring_event *event, struct event_keys *keys)
{
    keys->matches_all |= is_for_all_points(event);
    if (event->type == STORE_EVENT_POINT_ENDED || is_for_instance(event))
        add_instance_key(&event->instance, keys);
    if (event->type == STORE_EVENT_POINT_ENDED)
        add_successor_keys(event->point, event->locations, keys);
    if (is_about_use(event))
        add_resource_keys(event->resource, point_kinds, keys);
    if (event->mark_scope != NULL)
        add_resource_keys(ring_event_mark_scope(event), point_kinds, keys);
}

/* --- Watches ------------------------------------------------------------------------------------------------------ */

static bool is_unfiltered(const struct core_call *call)
{
    const struct core_subscription *state = &call->state.subscription;
    return state->scope.len == 0 && filter_is_empty(&state->filter) && core_call_sees_all(call);
}

/* Returns the state by which the filter judges an event. A watch of ACTIVE grants must also receive the events that end
 * them, or its subscriber would continue to allow access. */
static enum grant_state state_for_filter(const struct store_filter *filter, const struct ring_event *event)
{
    const bool ends_access = event->type == STORE_EVENT_EXPIRED || event->type == STORE_EVENT_REVOKED ||
                             event->type == STORE_EVENT_COMPLETED || event->type == STORE_EVENT_EXHAUSTED;
    return ends_access && (filter->states & 1u << GRANT_ACTIVE) != 0 ? GRANT_ACTIVE : event->state;
}

bool watch_filter_selects(const struct core_call *call, const struct ring_event *event)
{
    if ((event->type == STORE_EVENT_STANDING_SCANNED || event->type == STORE_EVENT_EXPOSURE_OPENED ||
         event->type == STORE_EVENT_EXPOSURE_RESOLVED) &&
        (call->roles & (ROLE_OPERATOR | ROLE_AUDITOR)) == 0)
        return false; /* Only operators and auditors get these events, which reveal ways to bypass Lapse. */
    if (is_unfiltered(call))
        return true;
    if (event->locks)
        return core_call_watches_lock(call, event->locked_resource);
    if (event->state == 0)
        return false; /* The event is not about a grant. */
    const struct core_subscription *state = &call->state.subscription;
    if (state->scope.len > 0 && !scope_overlaps(state->scope, event->resource))
        return false;
    /* Build a partial grant from the event, with the members that a watch's scope can select. Then apply
     * store_filter_matches to it, as snapshots do. */
    const struct grant grant = {.id = event->grant,
                                .parent = event->parent,
                                .state = state_for_filter(&state->filter, event),
                                .subject = event->subject,
                                .resource = event->resource,
                                .requester = event->requester,
                                .responsible = event->responsible};
    return store_filter_matches(&state->filter, &grant) && core_call_may_see(call, &grant);
}

static void add_parent_key(const struct grant_id *parent, struct event_keys *keys)
{
    event_keys_add(keys, KEY_WATCH_PARENT, slice_of(parent->bytes, sizeof parent->bytes));
}

/* Returns one of the names by which the filter selects grants, or an empty string. */
static struct slice find_name(const struct store_filter *filter)
{
    const struct slice names[] = {filter->subject, filter->requester, filter->responsible};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (names[i].len > 0)
            return names[i];
    return filter->person;
}

/* A grant must meet all conditions of a watch, so the keys of one condition are sufficient. The conditions that usually
 * select the fewest grants are preferred. */
void watch_filter_add_keys(const struct core_call *call, struct event_keys *keys)
{
    const struct core_subscription *state = &call->state.subscription;
    const bool sees_all = core_call_sees_all(call);
    if (!grant_id_is_zero(state->filter.parent)) {
        add_parent_key(&state->filter.parent, keys);
    } else if (find_name(&state->filter).len > 0) {
        event_keys_add(keys, KEY_WATCH_PERSON, find_name(&state->filter));
    } else if (state->scope.len > 0 && (sees_all || call->guards.len > 0)) {
        add_scope_keys(state->scope, watch_kinds, keys);
    } else if (!sees_all) {
        event_keys_add(keys, KEY_WATCH_PERSON, slice_str(call->principal));
        add_scope_keys(buf_slice(&call->guards), watch_kinds, keys);
    } else {
        keys->matches_all = true;
    }
}

static void add_event_keys_for_watches(const struct ring_event *event, struct event_keys *keys)
{
    keys->matches_all |= event->locks;
    if (event->state == 0)
        return;
    add_parent_key(&event->parent, keys);
    event_keys_add(keys, KEY_WATCH_PERSON, event->subject);
    event_keys_add(keys, KEY_WATCH_PERSON, event->requester);
    event_keys_add(keys, KEY_WATCH_PERSON, event->responsible);
    add_resource_keys(event->resource, watch_kinds, keys);
}

/* --- Roles -------------------------------------------------------------------------------------------------------- */

/* Returns whether the event may change the roles of any caller. A lock suspends all roles of its subject. After a
 * change of the local domains, every subscriber must reconnect. */
static bool may_change_any_role(const struct ring_event *event)
{
    return event->type == STORE_EVENT_ROLES_CHANGED || event->type == STORE_EVENT_DOMAINS_CHANGED ||
           event->type == STORE_EVENT_LOCKED || event->type == STORE_EVENT_UNLOCKED ||
           event->type == STORE_EVENT_DISABLED;
}

static bool may_change_login_groups(const struct ring_event *event)
{
    return event->type == STORE_EVENT_LOGIN_RENEWED || event->type == STORE_EVENT_LOGIN_ENDED;
}

/* A role grant counts as revoked from the start of a bulk revocation, and while cluster time is unverified. */
static bool may_suspend_role_grants(const struct ring_event *event)
{
    return event->type == STORE_EVENT_BULK_REVOCATION_STARTED || event->type == STORE_EVENT_TIME_UNVERIFIED;
}

bool role_filter_selects(const struct core_call *call, const struct ring_event *event)
{
    if (event->gives_role)
        return slice_equal(event->subject, slice_str(call->principal));
    if (event->type == STORE_EVENT_TIME_UNVERIFIED && call->state.subscription.is_watch)
        return true; /* The recheck closes the watch of an enforcer. */
    return may_change_any_role(event) || (may_change_login_groups(event) && call->by_login) ||
           (may_suspend_role_grants(event) && call->roles_until_us != 0);
}

void role_filter_add_keys(const struct core_call *call, struct event_keys *keys)
{
    event_keys_add(keys, KEY_CALLER_PRINCIPAL, slice_str(call->principal));
    if (call->by_login)
        event_keys_add(keys, KEY_CALLER_HAS_LOGIN, slice_str(""));
    if (call->roles_until_us != 0)
        event_keys_add(keys, KEY_CALLER_HAS_ROLE_GRANT, slice_str(""));
}

static void add_event_keys_for_roles(const struct ring_event *event, struct event_keys *keys)
{
    keys->matches_all |= may_change_any_role(event) || event->type == STORE_EVENT_TIME_UNVERIFIED;
    if (event->gives_role)
        event_keys_add(keys, KEY_CALLER_PRINCIPAL, event->subject);
    if (may_change_login_groups(event))
        event_keys_add(keys, KEY_CALLER_HAS_LOGIN, slice_str(""));
    if (may_suspend_role_grants(event))
        event_keys_add(keys, KEY_CALLER_HAS_ROLE_GRANT, slice_str(""));
}

void event_add_keys(const struct ring_event *event, struct event_keys *keys)
{
    add_event_keys_for_points(event, keys);
    add_event_keys_for_watches(event, keys);
    add_event_keys_for_roles(event, keys);
}
