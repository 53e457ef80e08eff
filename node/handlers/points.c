/* Calls about enforcement points: which are registered, their addresses, and which ones a revocation waits for. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/handlers/handlers_internal.h"
#include "node/health/node_health.h"
#include "node/leases/lease_node.h"
#include "node/points/leases.h"
#include "proto/lapse/v1/enforcement.pb.h"
#include "proto/model.h"
#include "store/exposures.h"

/* --- Registered points -------------------------------------------------------------------------------------------- */

/* A page token identifies the last point of the previous page by a hexadecimal number and a string. For a registered
 * point, these are the revision of its registration and its id. For an absent point, they are ABSENT_POINT and the
 * cursor of its exposure. */
#define ABSENT_POINT UINT64_MAX
#define TOKEN_SIZE sizeof((lapse_v1_ListPointsRequest *)0)->page_token

struct point_page {
    struct list_page page;
    char token[TOKEN_SIZE]; /* The token of the last point that was added. */
    bool is_full, has_more;
};

static void add_certificate(struct leases *leases, struct point *point)
{
    const struct lease_node *node = leases_node(leases);
    const struct core_point *connected = node == NULL ? NULL : lease_node_find_owner(node, point->instance);
    const struct validity validity = connected == NULL ? (struct validity){0} : core_point_certificate(connected);
    point->certificate_issued_ms = validity.from_s * 1000;
    point->certificate_expires_ms = validity.until_s * 1000;
}

/* `point` borrows from `status`. */
static void add_status(const struct point_states_input *input, const struct point_status *status, struct point *point)
{
    const struct point_contact *contact = &status->contact;
    point->state = slice_str(point_state_name(status->state));
    point->problem = slice_str(contact->problem);
    point->node_id = contact->node_id;
    if (contact->node_id == 0)
        return;
    if (input->cluster_time_ms != 0)
        point->last_contact_ms = input->cluster_time_ms - (input->now_ms - contact->time_ms);
    point->can_serve = status->state == POINT_CONNECTED && !point->fenced && point->problem.len == 0;
}

/* `exposure` is the point's EXPOSURE_OBSERVED, or NULL. */
static void add_observation(const struct exposure *exposure, struct point *point)
{
    point->observes = exposure != NULL && exposure->cause == EXPOSURE_CAUSE_OBSERVING_POINT;
    point->observed = exposure != NULL ? exposure->scope : (struct slice){0};
}

/* Returns false, and adds nothing, if the page is full. `position` and `name` form the point's token. */
static bool add_point(struct point_page *list, const struct point *point, uint64_t position, struct slice name)
{
    list->has_more = list->is_full;
    if (list->is_full)
        return false;
    list->page.result =
        PROTO_ENCODE_ITEM(&list->page.call->response, point, API_FIELD_LIST_POINTS_RESPONSE_POINTS, point);
    list->is_full = !list_page_count_item(&list->page);
    const int len = snprintf(list->token, TOKEN_SIZE, "%016" PRIx64 "%.*s", position, (int)name.len, name.data);
    CHECK(len > 0 && (size_t)len < TOKEN_SIZE);
    return true;
}

static void add_registered_points(struct point_page *list)
{
    const struct core_call *call = list->page.call;
    const struct store *store = core_call_store(call);
    const struct core_points *query = &call->state.points;
    struct point point;
    struct point_states_input input;
    const struct point_states *states = node_health_describe_points(call->handlers->parts.health, &input);
    for (uint32_t i = query->after.len == 0 ? 0 : store_point_upper_bound(store, query->after, query->after_revision);
         store_point_at(store, i, &point); i++) {
        const struct point_status status = point_states_get(states, &input, &point);
        add_status(&input, &status, &point);
        add_certificate(call->handlers->parts.leases, &point);
        add_observation(store_point_observation(store, &point), &point);
        point.observes |= store_point_observes(store, &point);
        if (!add_point(list, &point, point.revision, point.id))
            return;
    }
}

static bool add_absent_point(void *arg, const struct exposure *exposure, struct slice cursor)
{
    struct point_page *list = arg;
    const struct store *store = core_call_store(list->page.call);
    struct point point;
    const bool is_observed = exposure->kind == EXPOSURE_OBSERVED && exposure->point.len > 0;
    if ((exposure->kind != EXPOSURE_ABSENT && !is_observed) ||
        (store_point_at(store, store_point_upper_bound(store, exposure->point, 0), &point) &&
         slice_equal(point.id, exposure->point)))
        return true;
    point = (struct point){.instance = exposure->instance,
                           .id = exposure->point,
                           .principal = exposure->principal,
                           .scope = exposure->scope,
                           .termination = is_observed ? TERMINATION_NONE : TERMINATION_WHILE_RUNNING,
                           .absent_since_ms = exposure->since_ms};
    add_observation(is_observed ? exposure : NULL, &point);
    return add_point(list, &point, ABSENT_POINT, cursor);
}

void handle_points(struct core_call *call)
{
    const struct core_points *query = &call->state.points;
    const bool is_after_absent = query->after_revision == ABSENT_POINT;
    struct point_page list = {.page = {.call = call, .size = query->page_size}};
    list.page.result = PROTO_ENCODE(&call->response, list_points_response, PROTO_POINT(*call));
    if (lapse_is_ok(list.page.result) && !is_after_absent)
        add_registered_points(&list);
    if (lapse_is_ok(list.page.result) && !list.has_more)
        store_exposure_list(core_call_store(call), &(struct exposure_selector){0},
                            is_after_absent ? query->after : (struct slice){0}, add_absent_point, &list);
    if (lapse_is_ok(list.page.result))
        list.page.result = PROTO_ENCODE(&call->response, list_points_response,
                                        .next_page_token = slice_str(list.has_more ? list.token : ""));
    core_call_finish(call, list.page.result);
}

/* --- Addresses ---------------------------------------------------------------------------------------------------- */

/* Returns the requested part of the grant's resource. On a refusal, sets call->error and returns an empty slice. */
static struct slice find_resource(struct core_call *call)
{
    struct slice requested = call->state.addresses.resource;
    struct grant grant;
    struct lapse_error *error = &call->error;
    if (!store_get(core_call_store(call), call->state.addresses.grant, &grant) || !core_call_may_see(call, &grant))
        (void)lapse_fail(error, LAPSE_NOT_FOUND,
                         "no such grant, or you do not have permission to view it: check the ID");
    else if (grant.state != GRANT_ACTIVE)
        (void)lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                         "the grant is %s: connection details are available only while a grant is ACTIVE",
                         grant_state_name(grant.state));
    else if (requested.len > 0 && !resource_covers(grant.resource, requested))
        (void)lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                         "the grant is for %.*s: specify a resource that it covers, or omit the resource",
                         (int)grant.resource.len, (const char *)grant.resource.data);
    else
        return requested.len > 0 ? requested : grant.resource;
    return (struct slice){0};
}

struct found {
    struct list_page page;
    bool synchronizing; /* Selects the synchronizing points if true, and all others if false. */
};

static bool add_address(void *arg, const struct point *point)
{
    struct found *found = arg;
    if (point->address.len == 0 || point->fenced || point->synchronizing != found->synchronizing)
        return true;
    found->page.result =
        PROTO_ENCODE_ITEM(&found->page.call->response, point_address, API_FIELD_FIND_POINTS_RESPONSE_POINTS, point);
    return lapse_is_ok(found->page.result) && ++found->page.n < LIMIT_POINTS_FOUND;
}

void handle_find_points(struct core_call *call)
{
    struct slice resource = find_resource(call);
    if (resource.len == 0) {
        core_call_respond(call);
        return;
    }
    struct found found = {.page.call = call};
    found.page.result = PROTO_ENCODE(&call->response, find_points_response, PROTO_POSITION(*call));
    if (lapse_is_ok(found.page.result))
        (void)store_visit_overlapping_points(core_call_store(call), resource, add_address, &found);
    /* Synchronizing points still deny all access, so their addresses come last. */
    found.synchronizing = true;
    if (lapse_is_ok(found.page.result) && found.page.n < LIMIT_POINTS_FOUND)
        (void)store_visit_overlapping_points(core_call_store(call), resource, add_address, &found);
    core_call_finish(call, found.page.result);
}

/* --- Awaited points, for failover hints (node/edge/standby.c) ----------------------------------------------------- */

/* Limits on the points and barriers that one request examines on the core loop. Points beyond the limits are returned
 * by later requests, as earlier barriers complete. */
#define AWAITED_POINTS_MAX 4096u
#define AWAITED_BARRIERS_MAX 256u

void handle_awaited_points(struct core_call *call)
{
    const struct store *store = context_store(call->context);
    struct random_id instances[AWAITED_POINTS_MAX];
    struct barrier barrier = {0};
    uint32_t n = 0;
    for (uint32_t i = 0; i < AWAITED_BARRIERS_MAX && store_barrier_next_open(store, barrier.id, &barrier); i++) {
        uint32_t position = 0;
        while (n < AWAITED_POINTS_MAX && store_barrier_next_waiting(store, barrier.id, &position, &instances[n]))
            n++;
    }
    qsort(instances, n, sizeof *instances, random_id_compare);
    core_call_finish(call, buf_append(&call->response, instances, n * sizeof *instances));
}
