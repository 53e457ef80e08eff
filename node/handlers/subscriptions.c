/* Calls of a subscription (node/edge/subscription.h): opening it, and reading its snapshot one slice at a time. */
#include "base/check.h"
#include "base/minmax.h"
#include "base/wire.h"
#include "node/handlers/handlers_internal.h"
#include "node/leases/lease_node.h"
#include "proto/grant/lock.h"
#include "proto/lapse/v1/enforcement.pb.h"
#include "store/point_locks.h"

/* Maximum size of a slice of a snapshot. Between two slices, the edge waits until the connection is writable. The
 * response buffer always has space for one item beyond this size. */
#define SLICE_BYTES_MAX (64u * 1024)
/* Maximum number of grants in one slice. */
#define SLICE_GRANTS_MAX 256u
/* Maximum number of locks that one slice visits, whether or not the caller receives them. */
#define SLICE_LOCKS_MAX 2048u

/* Refuses an enforcer's watch while every check is denied, which a watch's snapshot cannot express (G7). */
bool subscription_may_continue(struct core_call *call)
{
    const struct store *store = core_call_store(call);
    const bool decides_access = call->state.subscription.is_watch && (call->roles & ROLE_ENFORCER) != 0;
    if (decides_access && store_cluster_time(store)->unverified)
        (void)lapse_fail(&call->error, LAPSE_UNAVAILABLE, TIME_UNVERIFIED_MESSAGE);
    else if (decides_access && store_is_closed(store))
        (void)lapse_fail(&call->error, LAPSE_UNAVAILABLE,
                         "an enforcer cannot watch this cluster, because it was restored and denies all access until "
                         "an operator opens it; see `lapse cluster open`");
    return call->error.code == LAPSE_OK;
}

/* The memory is checked before a slice is read, because a rejected slice would have advanced the cursor. */
bool subscription_may_scan(struct core_call *call)
{
    struct lapse_error ignored;
    if (!subscription_may_continue(call))
        return false;
    call->state.subscription.lacks_memory =
        call->memory.account != NULL && !lapse_is_ok(memory_account_check(call->memory.account, &ignored));
    return !call->state.subscription.lacks_memory;
}

static struct slice get_cluster_object(const struct store *store, const char *name)
{
    const struct object *object = store_object(store, OBJECT_CLUSTER, slice_str(name));
    return object == NULL ? slice_of(NULL, 0) : object->value;
}

/* Writes the part of lapse.v1.Registered with which the point verifies the cluster's history. */
static lapse_result write_history(struct core_call *call)
{
    const struct store *store = core_call_store(call);
    struct wire_writer writer = wire_writer(&call->response);
    point_registered_write(&writer,
                           &(struct point_registered){.epoch_start = get_cluster_object(store, CLUSTER_EPOCH),
                                                      .recovery_key = get_cluster_object(store, CLUSTER_RECOVERY_KEY)});
    return proto_written(&writer);
}

void handle_watch_open(struct core_call *call)
{
    /* Record that the event ring is current. After an outage, this read can complete before the next readiness check
     * does. */
    ring_confirm(call->context->ring, call->requested_us / 1000);
    core_call_respond(call);
}

void handle_guard_open(struct core_call *call)
{
    const struct store *store = core_call_store(call);
    struct core_registration *registration = &call->state.subscription.registration;
    struct point point;
    registration->cluster = call->context->cluster;
    registration->registered = store_point_get(store, registration->instance, &point);
    registration->synchronizing = !registration->registered || point.synchronizing;
    registration->feature_level = store_level(store);
    registration->activation_revision = registration->registered ? point.activation_revision : 0;
    /* Detect an instance that a newer one has replaced. Otherwise a machine that resumes from suspension would register
     * again and fence its working replacement. */
    registration->superseded = registration->previous_id.len > 0 && !registration->registered &&
                               lease_has_successor(store, registration->previous_id, 0);
    if (store_may_guard(store, slice_str(call->principal), call->state.subscription.scope))
        core_call_finish(call, write_history(call));
    else
        core_call_refuse(call, LAPSE_PERMISSION_DENIED,
                         "the caller is not an enforcer for the entire scope: an operator can assign the role with "
                         "`lapse cluster roles set`");
}

/* The filter comes from the committed registration, so it equals that of the instance's first stream (P11). */
void handle_second_stream_open(struct core_call *call)
{
    const struct store *store = core_call_store(call);
    struct core_subscription *state = &call->state.subscription;
    struct core_registration *registration = &state->registration;
    struct point point;
    if (!store_point_get(store, registration->instance, &point) || point.fenced || point.synchronizing ||
        !slice_equal(point.principal, slice_str(call->principal)) ||
        !store_may_guard(store, point.principal, point.scope)) {
        core_call_refuse(call, LAPSE_FAILED_PRECONDITION,
                         "cannot open a second stream: the caller guards no activated instance with this ID. Register "
                         "the instance with Subscribe, and wait for its first lease");
        return;
    }
    if (state->scope.len == 0) { /* The call is repeated whenever roles may have changed. */
        state->scope = core_call_keep(call, point.scope);
        registration->id = core_call_keep(call, point.id);
        registration->locations = core_call_keep(call, point.locations);
        registration->activation_revision = max_u64(point.revision, point.activation_revision);
        registration->cluster = call->context->cluster;
    }
    core_call_respond(call);
}

/* --- Snapshot of the grants --------------------------------------------------------------------------------------- */

struct snapshot_slice {
    struct list_page page;
    struct buf message;
};

static bool is_slice_full(const struct core_call *call)
{
    return call->response.len >= SLICE_BYTES_MAX || call->response.len >= call->state.subscription.slice_bytes;
}

/* Adds a WatchResponse with a snapshot_grant, as field 1 of a list that the edge splits again. */
static bool add_to_snapshot(void *arg, const struct grant *grant)
{
    struct snapshot_slice *slice = arg;
    struct list_page *page = &slice->page;
    if (!core_call_may_see(page->call, grant))
        return true;
    struct wire_writer writer = wire_writer(&page->call->response);
    buf_clear(&slice->message);
    page->result = proto_encode_watch_grant(page->call->epoch, grant, &slice->message);
    wire_put_bytes(&writer, 1, buf_slice(&slice->message));
    if (writer.failed)
        page->result = lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
    return ++page->n < SLICE_GRANTS_MAX && !is_slice_full(page->call) && lapse_is_ok(page->result);
}

void handle_scan(struct core_call *call)
{
    struct core_subscription *state = &call->state.subscription;
    struct snapshot_slice slice = {.page.call = call};
    buf_init(&slice.message, LIMIT_MESSAGE_OUT);
    state->has_more = store_list_scope(core_call_store(call), state->scope, &state->filter, state->grant_cursor,
                                       GRANT_SCAN_MAX, add_to_snapshot, &slice);
    buf_free(&slice.message);
    core_call_finish(call, slice.page.result);
}

/* --- Snapshot of the locks ---------------------------------------------------------------------------------------- */

_Static_assert(lapse_v1_SubscribeResponse_snapshot_lock_tag == lapse_v1_WatchResponse_snapshot_lock_tag,
               "one encoding serves enforcement points and watches");

/* Returns whether the caller's snapshot includes the lock. A lock on an enforcement point is omitted, because no access
 * check uses it. */
static bool is_in_snapshot(const struct core_call *call, const struct object *object)
{
    struct lock lock = {0};
    if (lapse_is_ok(lock_decode(object->value, &lock, NULL)) && lock.kind == LOCK_POINT)
        return false;
    return !call->state.subscription.is_watch ||
           core_call_watches_lock(call, lock.kind == LOCK_RESOURCE ? lock.target : slice_of(NULL, 0));
}

/* Adds a SubscribeResponse, as field 1 of a list that the edge splits again. */
static lapse_result add_lock(struct core_call *call, struct slice lock)
{
    struct wire_writer writer = wire_writer(&call->response);
    size_t mark = wire_begin(&writer, 1);
    wire_put_uint(&writer, lapse_v1_SubscribeResponse_epoch_tag, call->epoch);
    wire_put_bytes(&writer, lapse_v1_SubscribeResponse_snapshot_lock_tag, lock);
    wire_end(&writer, mark);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

/* A lock on a point terminates all of its sessions, so a point that may have missed one receives a lifted lock on all
 * resources. A later lock fences the instance that receives this snapshot. */
static lapse_result add_missed_point_lock(struct core_call *call)
{
    const struct core_registration *point = &call->state.subscription.registration;
    const struct lock lock = {.name = slice_str("point:*"),
                              .kind = LOCK_RESOURCE,
                              .target = slice_str("*"),
                              .reason = slice_str("the enforcement point was locked"),
                              .lifted = slice_str("lifted"),
                              .revision = store_point_locked_until(core_call_store(call), slice_str(call->principal),
                                                                   point->id, point->locations)};
    if (lock.revision == 0)
        return lapse_ok();
    struct buf encoded;
    buf_init(&encoded, LIMIT_MESSAGE_OUT);
    CHECK(lapse_is_ok(lock_encode(&lock, &encoded)));
    const lapse_result result = add_lock(call, buf_slice(&encoded));
    buf_free(&encoded);
    return result;
}

/* Returns the lock that follows the cursor, or NULL. Locks may be added and removed between two slices, so the cursor
 * is a name rather than an index. An enforcement point also receives the lifted locks. They come last, so that a lock
 * that is lifted during the scan appears in at least one of the two lists. */
static const struct object *find_next_lock(const struct core_call *call)
{
    const struct core_subscription *state = &call->state.subscription;
    const struct store *store = core_call_store(call);
    const struct slice after = slice_of(state->last_lock.name, state->last_lock.len);
    const enum object_kind kind = after.len == 0 ? OBJECT_LOCK : state->last_lock.kind;
    const uint32_t i = after.len == 0 ? 0 : store_object_from(store, kind, after);
    const struct object *object = store_object_at(store, kind, i);
    if (object != NULL && slice_equal(object->name, after))
        object = store_object_at(store, kind, i + 1);
    return object == NULL && kind == OBJECT_LOCK && !state->is_watch ? store_object_at(store, OBJECT_LIFTED_LOCK, 0)
                                                                     : object;
}

void handle_scan_locks(struct core_call *call)
{
    struct core_subscription *state = &call->state.subscription;
    const struct object *object;
    lapse_result result = lapse_ok();
    uint32_t n_visited = 0;
    while ((object = find_next_lock(call)) != NULL && !is_slice_full(call) && n_visited++ < SLICE_LOCKS_MAX &&
           lapse_is_ok(result)) {
        if (is_in_snapshot(call, object))
            result = add_lock(call, object->value);
        if (state->last_lock.name == NULL)
            state->last_lock.name = core_call_alloc(call, LIMIT_OBJECT_NAME);
        CHECK(object->name.len <= LIMIT_OBJECT_NAME);
        memcpy(state->last_lock.name, object->name.data, object->name.len);
        state->last_lock.len = object->name.len;
        state->last_lock.kind = object->kind;
    }
    state->has_more = object != NULL;
    if (lapse_is_ok(result) && !state->has_more && !state->is_watch)
        result = add_missed_point_lock(call);
    core_call_finish(call, result);
}
