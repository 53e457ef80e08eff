/* Calls about enforcement points: which are registered, their addresses, and the outcome of a revocation. */
#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "node/core/core_internal.h"
#include "node/core/core_lease.h"
#include "node/leases/lease.h"
#include "node/leases/lease_node.h"
#include "node/limits.h"
#include "proto/lapse/v1/grant.pb.h"
#include "proto/model.h"
#include "store/exposures.h"

/* --- Registered points -------------------------------------------------------------------------------------------- */

/* A page token identifies the last point of the previous page: its registration revision in hexadecimal, then its
 * id. */
#define TOKEN_SIZE (16 + LIMIT_POINT_ID + 1)

static void add_certificate(struct core *core, struct point *point)
{
    const struct lease_node *node = core_lease_node(core);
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

/* Adds a page. Sets `token` to the token of the next page, or to "" if there is none. */
static lapse_result add_points(struct core_call *call, char token[TOKEN_SIZE])
{
    const struct store *store = core_call_store(call);
    const struct core_points *query = &call->state.points;
    uint32_t i = query->after.len == 0 ? 0 : store_point_upper_bound(store, query->after, query->after_revision);
    uint32_t end = store_points(store) - i > query->page_size ? i + query->page_size : store_points(store);
    lapse_result result = lapse_ok();
    struct point point;
    struct point_states_input input;
    core_health_describe_points(call->core, &input);
    for (; i < end && lapse_is_ok(result) && call->response.len < LIMIT_PAGE_BYTES; i++) {
        CHECK(store_point_at(store, i, &point));
        const struct point_status status = point_states_get(&call->core->health.points, &input, &point);
        add_status(&input, &status, &point);
        add_certificate(call->core, &point);
        result = PROTO_ENCODE_ITEM(&call->response, point, API_FIELD_LIST_POINTS_RESPONSE_POINTS, &point);
    }
    token[0] = '\0';
    if (i > 0 && i < store_points(store))
        (void)snprintf(token, TOKEN_SIZE, "%016" PRIx64 "%.*s", point.revision, (int)point.id.len,
                       (const char *)point.id.data);
    return result;
}

static bool add_absent_point(void *arg, const struct exposure *exposure, struct slice cursor)
{
    (void)cursor;
    struct core_page *page = arg;
    const struct store *store = core_call_store(page->call);
    struct point point;
    if (exposure->kind != EXPOSURE_ABSENT ||
        (store_point_at(store, store_point_upper_bound(store, exposure->point, 0), &point) &&
         slice_equal(point.id, exposure->point)))
        return true;
    point = (struct point){.instance = exposure->instance,
                           .id = exposure->point,
                           .principal = exposure->principal,
                           .scope = exposure->scope,
                           .termination = TERMINATION_WHILE_RUNNING,
                           .absent_since_ms = exposure->since_ms};
    page->result = PROTO_ENCODE_ITEM(&page->call->response, point, API_FIELD_LIST_POINTS_RESPONSE_POINTS, &point);
    return core_page_count_item(page);
}

void core_points_list(struct core_call *call)
{
    char token[TOKEN_SIZE] = "";
    lapse_result result = PROTO_ENCODE(&call->response, list_points_response, PROTO_POINT(*call));
    if (lapse_is_ok(result))
        result = add_points(call, token);
    if (lapse_is_ok(result) && token[0] == '\0') {
        struct core_page page = {.call = call, .size = call->state.points.page_size};
        store_exposure_list(core_call_store(call), &(struct exposure_selector){0}, (struct slice){0}, add_absent_point,
                            &page);
        result = page.result;
    }
    if (lapse_is_ok(result))
        result = PROTO_ENCODE(&call->response, list_points_response, .next_page_token = slice_str(token));
    core_call_finish(call, result);
}

/* --- Exposures ---------------------------------------------------------------------------------------------------- */

/* Returns true if the response can hold another summary. */
static bool add_summary_to(struct core_page *page, uint32_t field, const struct exposure *exposure)
{
    struct wire_writer writer = wire_writer(&page->call->response);
    exposure_put_summary(&writer, field, exposure);
    page->result = proto_written(&writer);
    return ++page->n < LIMIT_BARRIER_EXPOSURES && lapse_is_ok(page->result) &&
           page->call->response.len < LIMIT_PAGE_BYTES;
}

struct exposure_page {
    struct core_page page;
    char cursor[LIMIT_OBJECT_NAME + 1]; /* Cursor of the last exposure, if the page is full. */
    struct slice principal;             /* If not empty, only the exposures of this principal's points are listed. */
    bool is_restricted;                 /* The caller may see only the grant in the selector. */
};

static bool add_exposure(void *arg, const struct exposure *exposure, struct slice cursor)
{
    struct exposure_page *list = arg;
    if (list->is_restricted)
        return add_summary_to(&list->page, API_FIELD_LIST_EXPOSURES_RESPONSE_EXPOSURES, exposure);
    if (list->principal.len > 0 && !slice_equal(list->principal, exposure->principal))
        return true;
    list->page.result =
        PROTO_ENCODE_ITEM(&list->page.call->response, exposure, API_FIELD_LIST_EXPOSURES_RESPONSE_EXPOSURES, exposure);
    if (core_page_count_item(&list->page))
        return true;
    CHECK(slice_to_cstr(cursor, list->cursor, sizeof list->cursor));
    return false;
}

void core_exposures_list(struct core_call *call)
{
    const struct core_exposures *query = &call->state.exposures;
    const bool sees_all = (call->roles & (ROLE_OPERATOR | ROLE_AUDITOR)) != 0;
    /* An enforcer may select exposures only by resource. A selector for a grant or a person would reveal which grants
     * and people are related. */
    const bool sees_own = (call->roles & ROLE_ENFORCER) != 0 && query->selector.resource.len > 0;
    /* The evidence of a grant includes its exposures, so a caller that may see the grant gets their summaries, as it
     * does from GetBarrier. */
    struct grant grant;
    const bool sees_grant = !sees_all && (call->roles & ROLE_ENFORCER) == 0 &&
                            store_get(core_call_store(call), query->selector.grant, &grant) &&
                            core_call_may_see(call, &grant);
    if (!sees_all && !sees_own && !sees_grant) {
        core_call_refuse(call, LAPSE_PERMISSION_DENIED, "only operators and auditors may list exposures");
        return;
    }
    struct exposure_page list = {.page = {.call = call, .size = query->page_size},
                                 .principal = slice_str(sees_all ? "" : call->principal),
                                 .is_restricted = sees_grant};
    list.page.result = PROTO_ENCODE(&call->response, list_exposures_response, PROTO_POINT(*call));
    if (lapse_is_ok(list.page.result))
        store_exposure_list(core_call_store(call), &query->selector, query->after, add_exposure, &list);
    if (lapse_is_ok(list.page.result))
        list.page.result =
            PROTO_ENCODE(&call->response, list_exposures_response, .next_page_token = slice_str(list.cursor));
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
    struct core_page page;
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

void core_points_find(struct core_call *call)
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

/* --- Barriers ----------------------------------------------------------------------------------------------------- */

/* Collects at most one page of receipts for the response. Further receipts are only counted. */
struct receipts {
    struct core_page page;
    bool enforced; /* Selects the ENFORCED receipts if true, and all others if false. */
};

static void add_message(struct core_page *page, const struct receipt *message)
{
    if (page->n++ < LIMIT_PAGE && lapse_is_ok(page->result))
        page->result =
            PROTO_ENCODE_ITEM(&page->call->response, receipt, API_FIELD_GET_BARRIER_RESPONSE_RECEIPTS, message);
}

static void add_receipt(void *arg, const struct receipt *receipt, struct slice point)
{
    struct receipts *receipts = arg;
    const struct receipt message = {.point = point,
                                    .instance = receipt->instance,
                                    .level = receipt->level,
                                    .time_ms = receipt->time_ms,
                                    .reason = receipt->reason,
                                    .not_ended = receipt->not_ended};
    if ((receipt->level == RECEIPT_ENFORCED) == receipts->enforced)
        add_message(&receipts->page, &message);
}

/* Returns an upper bound of the time until the point's last lease renewal expires. Returns 0 if the lease should have
 * expired, although a new leader may have to wait longer. Only the leader has the exact value (lease_table.c), which
 * does not exceed this bound unless the leader changes. */
static uint32_t left_ms_of(const struct core_call *call, const struct barrier *barrier, const struct point *point)
{
    int64_t wait_us =
        drift_most_us(lease_total_us(store_has_distant_nodes(core_call_store(call))) + lease_hold_us(point));
    int64_t left_ms = barrier->time_ms + wait_us / 1000 - call->time_ms;
    return left_ms > 0 ? (uint32_t)left_ms : 0;
}

/* Adds the points for which the store has no receipt yet. */
static void add_waiting(struct receipts *receipts, const struct barrier *barrier)
{
    const struct store *store = core_call_store(receipts->page.call);
    struct point point;
    struct random_id instance;
    for (uint32_t cursor = 0;
         receipts->page.n < LIMIT_PAGE && store_barrier_next_waiting(store, barrier->id, &cursor, &instance);) {
        CHECK(store_point_get(store, instance, &point));
        const struct receipt message = {.point = point.id,
                                        .instance = point.instance,
                                        .level = RECEIPT_WAITING,
                                        .left_ms = left_ms_of(receipts->page.call, barrier, &point)};
        add_message(&receipts->page, &message);
    }
}

static bool add_summary(void *arg, const struct exposure *exposure, struct slice cursor)
{
    (void)cursor;
    return add_summary_to(arg, API_FIELD_GET_BARRIER_RESPONSE_EXPOSURES, exposure);
}

static lapse_result encode_barrier(struct core_call *call, const struct barrier *barrier)
{
    struct receipts receipts = {.page.call = call};
    lapse_result result =
        PROTO_ENCODE(&call->response, get_barrier_response, PROTO_POSITION(*call), .barrier = barrier);
    if (!lapse_is_ok(result))
        return result;
    if (!barrier->done && !barrier->untracked && barrier->revision != 0)
        add_waiting(&receipts, barrier);
    (void)store_barrier_receipts(core_call_store(call), barrier->id, add_receipt, &receipts);
    receipts.enforced = true;
    (void)store_barrier_receipts(core_call_store(call), barrier->id, add_receipt, &receipts);
    if (!lapse_is_ok(receipts.page.result))
        return receipts.page.result;
    struct core_page page = {.call = call};
    page.result = PROTO_ENCODE(&call->response, get_barrier_response,
                               .omitted = barrier->points > LIMIT_PAGE ? barrier->points - LIMIT_PAGE : 0);
    if (lapse_is_ok(page.result))
        store_barrier_exposures(core_call_store(call), barrier->id, add_summary, &page);
    if (lapse_is_ok(page.result) && call->state.barrier.with_remaining)
        page.result = core_remaining_add(call, barrier);
    if (!lapse_is_ok(page.result))
        return page.result;
    return PROTO_ENCODE(&call->response, get_barrier_response,
                        .supervised_units = store_barrier_supervised_units(core_call_store(call), barrier->id));
}

static bool find_barrier(const struct core_call *call, struct barrier *barrier)
{
    const struct core_barrier_query *query = &call->state.barrier;
    const struct store *store = core_call_store(call);
    return grant_id_is_zero(query->grant) ? store_barrier_get(store, query->id, barrier)
                                          : store_barrier_of(store, query->grant, barrier);
}

/* A caller that may see a grant may see the outcome of its revocation. A bulk revocation is visible only to callers
 * that see everything. */
static bool may_see_barrier(const struct core_call *call, const struct barrier *barrier)
{
    struct grant grant;
    if (core_call_sees_all(call))
        return true;
    struct grant_id requested =
        grant_id_is_zero(call->state.barrier.grant) ? barrier->grant : call->state.barrier.grant;
    return !grant_id_is_zero(requested) && store_get(core_call_store(call), requested, &grant) &&
           core_call_may_see(call, &grant);
}

/* Finds the barrier of a task's termination by the task's id. It is visible to every caller that the task concerns. */
static bool find_task_barrier(const struct core_call *call, struct barrier *barrier)
{
    const struct store *store = core_call_store(call);
    char id[GRANT_ID_TEXT_SIZE];
    struct task task = {.barrier_id = 0};
    grant_id_format(call->state.barrier.grant, id);
    const struct object *object = store_object(store, OBJECT_TASK, slice_str(id));
    return object != NULL && task_read(object->value, &task) && store_barrier_get(store, task.barrier_id, barrier) &&
           (core_call_sees_all(call) || store_task_concerns(store, object, slice_str(call->principal)));
}

void core_points_barrier(struct core_call *call)
{
    struct barrier barrier;
    if (find_task_barrier(call, &barrier) || (find_barrier(call, &barrier) && may_see_barrier(call, &barrier))) {
        core_call_finish(call, encode_barrier(call, &barrier));
        return;
    }
    core_call_refuse(call, LAPSE_NOT_FOUND,
                     "no such revocation: it does not exist, all enforcement points confirmed it long ago, or you do "
                     "not have permission to view it. Check the ID");
}
