/* Calls about the outcome of revocations: their barriers, and the exposures that they have left. */
#include "base/check.h"
#include "node/handlers/handlers_internal.h"
#include "node/leases/lease.h"
#include "proto/model.h"
#include "store/exposures.h"

/* --- Exposures ---------------------------------------------------------------------------------------------------- */

/* Returns true if the response can hold another summary. */
static bool add_summary_to(struct list_page *page, uint32_t field, const struct exposure *exposure)
{
    struct wire_writer writer = wire_writer(&page->call->response);
    exposure_put_summary(&writer, field, exposure);
    page->result = proto_written(&writer);
    return ++page->n < LIMIT_BARRIER_EXPOSURES && lapse_is_ok(page->result) &&
           page->call->response.len < LIMIT_PAGE_BYTES;
}

struct exposure_page {
    struct list_page page;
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
    if (list_page_count_item(&list->page))
        return true;
    CHECK(slice_to_cstr(cursor, list->cursor, sizeof list->cursor));
    return false;
}

void handle_exposures(struct core_call *call)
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

/* --- Barriers ----------------------------------------------------------------------------------------------------- */

/* Collects at most one page of receipts for the response. Further receipts are only counted. */
struct receipts {
    struct list_page page;
    bool enforced; /* Selects the ENFORCED receipts if true, and all others if false. */
};

static void add_message(struct list_page *page, const struct receipt *message)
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

static bool add_observation(void *arg, const struct exposure *exposure, struct slice cursor)
{
    (void)cursor;
    return add_summary_to(arg, API_FIELD_GET_BARRIER_RESPONSE_OBSERVED, exposure);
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
    struct list_page page = {.call = call};
    page.result = PROTO_ENCODE(&call->response, get_barrier_response,
                               .omitted = barrier->points > LIMIT_PAGE ? barrier->points - LIMIT_PAGE : 0);
    if (lapse_is_ok(page.result))
        store_barrier_exposures(core_call_store(call), barrier->id, add_summary, &page);
    if (lapse_is_ok(page.result) && call->state.barrier.with_remaining)
        page.result = remaining_access_append(call, barrier);
    if (lapse_is_ok(page.result))
        page.result =
            PROTO_ENCODE(&call->response, get_barrier_response,
                         .supervised_units = store_barrier_supervised_units(core_call_store(call), barrier->id));
    page.n = 0;
    if (lapse_is_ok(page.result))
        store_observation_list(core_call_store(call), barrier->scope, add_observation, &page);
    return page.result;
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

void handle_barrier(struct core_call *call)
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
