#include "node/handlers/session_omissions.h"

#include <stdio.h>

#include "node/health/node_health.h"
#include "proto/command/levels.h"
#include "proto/lapse/v1/enforcement.pb.h"
#include "proto/model.h"
#include "store/exposures.h"

/* Maximum number of points that one page examines. */
#define POINTS_SCAN_MAX 1024u
/* Maximum number of registered points that one page names, and separately of exposures. */
#define NAMED_MAX 100u
/* Maximum number of a user's grants that are examined, and of the active ones that select points. */
#define GRANTS_SCAN_MAX 1024u
#define OWN_RESOURCES_MAX 64u
#define DETAIL_SIZE (LIMIT_RESOURCE + 160)

struct scan {
    struct list_page *page;
    uint32_t n_named;
    /* A caller that sees only its own sessions may learn only the points in the scope of its active grants. */
    bool is_restricted, has_more_resources;
    struct slice resources[OWN_RESOURCES_MAX];
    uint32_t n_resources;
};

static void put_omission(struct list_page *page, struct slice point, const char *cause, const char *detail)
{
    const struct session_omission omission = {.point = point, .cause = slice_str(cause), .detail = slice_str(detail)};
    if (lapse_is_ok(page->result))
        page->result = PROTO_ENCODE_ITEM(&page->call->response, session_omission,
                                         API_FIELD_LIST_SESSIONS_RESPONSE_OMISSIONS, &omission);
}

void session_omissions_add_pattern(struct list_page *page, struct slice point, struct slice pattern)
{
    char detail[DETAIL_SIZE];
    (void)snprintf(detail, sizeof detail,
                   "a session for %.*s may use the selected resource; select that pattern to list the session",
                   (int)(pattern.len < LIMIT_RESOURCE ? pattern.len : LIMIT_RESOURCE), (const char *)pattern.data);
    put_omission(page, point, "pattern", detail);
}

/* --- Selection ---------------------------------------------------------------------------------------------------- */

static bool add_own_resource(void *arg, const struct grant *grant)
{
    struct scan *scan = arg;
    scan->has_more_resources = scan->n_resources == OWN_RESOURCES_MAX;
    if (!scan->has_more_resources)
        scan->resources[scan->n_resources++] = grant->resource;
    return !scan->has_more_resources;
}

static void find_own_resources(struct scan *scan)
{
    const struct core_call *call = scan->page->call;
    const struct store_filter own = {.subject = slice_str(call->principal), .states = 1U << GRANT_ACTIVE};
    uint64_t cursor = 0;
    if (store_list(core_call_store(call), &own, &cursor, GRANTS_SCAN_MAX, add_own_resource, scan))
        scan->has_more_resources = true;
}

/* Names a point with this scope, unless it does not concern the caller. */
static void name_point(struct scan *scan, struct slice point, struct slice scope, const char *cause, const char *detail)
{
    bool may_see = !scan->is_restricted;
    for (uint32_t i = 0; i < scan->n_resources && !may_see; i++)
        may_see = scope_overlaps(scope, scan->resources[i]);
    if (!may_see && !scan->has_more_resources)
        return;
    put_omission(scan->page, may_see ? point : (struct slice){0}, cause, detail);
    scan->n_named++;
}

/* --- Registered points -------------------------------------------------------------------------------------------- */

static void examine_point(struct scan *scan, const struct point *point, const struct point_status *status)
{
    const struct point_contact *contact = &status->contact;
    const bool has_connections = (point->supervised_units & lapse_v1_SupervisedUnit_UNIT_CLIENT_CONNECTION) != 0;
    const char *cause = NULL, *detail = NULL;
    char counted[DETAIL_SIZE];
    if (store_point_observes(core_call_store(scan->page->call), point))
        return; /* examine_exposure names the point. */
    if (point->termination == TERMINATION_NONE) {
        cause = "check-only";
        detail = "it only checks access, and cannot terminate sessions";
    } else if (has_connections && point->level < LEVEL_SEVENTH) {
        cause = "outdated";
        detail = "its release does not list the connections of a reverse proxy; upgrade the agent";
    } else if (status->state != POINT_CONNECTED || (has_connections && contact->node_id == 0)) {
        cause = "unreachable";
        detail = "it is not connected or is still starting, so its reports may be missing; see `lapse points`";
    } else if (has_connections && !contact->has_unlisted_sessions) {
        cause = "outdated";
        detail = "its node's release does not report whether it only counts some connections; upgrade the nodes";
    } else if (contact->unlisted_sessions > 0) {
        cause = "counted";
        (void)snprintf(counted, sizeof counted,
                       "it only counts %u of its sessions, because a subject has exceeded its share, requests are "
                       "untracked, or the cluster refuses its reports",
                       contact->unlisted_sessions);
        detail = counted;
    }
    if (cause != NULL)
        name_point(scan, point->id, point->scope, cause, detail);
}

/* Returns true if points remain. The exposure of a restore represents its placeholder. */
static bool scan_points(struct scan *scan, uint64_t *cursor)
{
    const struct core_call *call = scan->page->call;
    const struct slice id = call->state.sessions.point, resource = call->state.sessions.filter.resource;
    struct point_states_input input;
    const struct point_states *states = node_health_describe_points(call->handlers->parts.health, &input);
    struct point point;
    for (uint32_t n = 0; store_point_after(core_call_store(call), *cursor, &point); n++) {
        if (n == POINTS_SCAN_MAX || scan->n_named == NAMED_MAX)
            return true;
        *cursor = point.revision;
        if (point_is_restore_placeholder(&point) || (id.len > 0 && !slice_equal(id, point.id)) ||
            (resource.len > 0 && !scope_overlaps(point.scope, resource)))
            continue;
        const struct point_status status = point_states_get(states, &input, &point);
        examine_point(scan, &point, &status);
    }
    return false;
}

/* --- Exposures ---------------------------------------------------------------------------------------------------- */

static bool examine_exposure(void *arg, const struct exposure *exposure, struct slice cursor)
{
    struct scan *scan = arg;
    struct point running;
    (void)cursor;
    if (scan->n_named == NAMED_MAX) {
        put_omission(scan->page, (struct slice){0}, "absent", "further points have an exposure; see `lapse exposures`");
        return false;
    }
    switch (exposure->kind) {
    case EXPOSURE_CHECK_ONLY:
        if (store_point_get(core_call_store(scan->page->call), exposure->instance, &running))
            return false; /* The running points come last, and scan_points has named them. */
        name_point(scan, exposure->point, exposure->scope, "check-only",
                   "it has stopped, but the sessions that it allowed while it only checked access may be open");
        break;
    case EXPOSURE_OBSERVED:
        name_point(scan, exposure->point, exposure->scope, "observing",
                   "it or its proxy only observes requests, so their connections cannot be terminated");
        break;
    case EXPOSURE_ABSENT:
    case EXPOSURE_RESTORE:
    case EXPOSURE_MERGED:
        name_point(scan, exposure->point, exposure->scope, "absent",
                   "its sessions are no longer known, and may still be open; see `lapse exposures`");
        break;
    default: /* The other kinds concern sessions whose termination has already been attempted. */
        break;
    }
    return true;
}

bool session_omissions_scan(struct list_page *page, uint64_t *cursor)
{
    const struct core_call *call = page->call;
    struct scan scan = {.page = page, .is_restricted = !core_call_sees_all(call)};
    if (scan.is_restricted)
        find_own_resources(&scan);
    if (scan.is_restricted && scan.n_resources == 0 && !scan.has_more_resources)
        return false;
    if (scan_points(&scan, cursor))
        return true;
    const struct exposure_selector selector = {.resource = call->state.sessions.filter.resource,
                                               .point = call->state.sessions.point,
                                               .include_check_only = true};
    scan.n_named = 0;
    store_exposure_list(core_call_store(call), &selector, (struct slice){0}, examine_exposure, &scan);
    return false;
}
