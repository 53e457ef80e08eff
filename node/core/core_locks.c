/* Returns the snapshot of the locks that enforcement points and watchers cache, one slice at a time. */
#include "base/check.h"
#include "base/wire.h"
#include "node/core/core_internal.h"
#include "proto/grant/lock.h"
#include "proto/lapse/v1/enforcement.pb.h"
#include "proto/lapse/v1/grants.pb.h"

/* Maximum size of a slice of locks, which equals the limit for a slice of grants. The response buffer always has space
 * for one lock beyond this size. */
#define SLICE_BYTES_MAX (64u * 1024)
/* Maximum number of locks that one slice visits, whether or not the caller receives them. */
#define SLICE_LOCKS_MAX 2048u

_Static_assert(lapse_v1_SubscribeResponse_snapshot_lock_tag == lapse_v1_WatchResponse_snapshot_lock_tag,
               "one encoding serves enforcement points and watches");

/* Returns whether the caller's snapshot includes the lock. A lock on an enforcement point is omitted, because no access
 * check uses it. */
static bool is_in_snapshot(const struct core_call *call, const struct object *object)
{
    struct lock lock = {0};
    if (lapse_is_ok(lock_decode(object->value, &lock, NULL)) && lock.kind == LOCK_POINT)
        return false;
    return !call->is_watch ||
           core_call_watches_lock(call, lock.kind == LOCK_RESOURCE ? lock.target : slice_of(NULL, 0));
}

/* Adds a SubscribeResponse, as field 1 of a list that the edge splits again. */
static lapse_result add_lock(struct core_call *call, const struct object *object)
{
    struct wire_writer writer = wire_writer(&call->response);
    size_t mark = wire_begin(&writer, 1);
    wire_put_uint(&writer, lapse_v1_SubscribeResponse_epoch_tag, call->epoch);
    wire_put_bytes(&writer, lapse_v1_SubscribeResponse_snapshot_lock_tag, object->value);
    wire_end(&writer, mark);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

/* Returns the lock that follows the cursor, or NULL. Locks may be added and removed between two slices, so the cursor
 * is a name rather than an index. An enforcement point also receives the lifted locks. They come last, so that a lock
 * that is lifted during the scan appears in at least one of the two lists. */
static const struct object *find_next_lock(const struct core_call *call)
{
    const struct store *store = core_call_store(call);
    const struct slice after = call->scan.after;
    const enum object_kind kind = after.len == 0 ? OBJECT_LOCK : call->scan.kind;
    const uint32_t i = after.len == 0 ? 0 : store_object_from(store, kind, after);
    const struct object *object = store_object_at(store, kind, i);
    if (object != NULL && slice_equal(object->name, after))
        object = store_object_at(store, kind, i + 1);
    return object == NULL && kind == OBJECT_LOCK && !call->is_watch ? store_object_at(store, OBJECT_LIFTED_LOCK, 0)
                                                                    : object;
}

void core_locks_scan(struct core_call *call)
{
    const struct object *object;
    lapse_result result = lapse_ok();
    uint32_t n_visited = 0;
    while ((object = find_next_lock(call)) != NULL && call->response.len < SLICE_BYTES_MAX &&
           n_visited++ < SLICE_LOCKS_MAX && lapse_is_ok(result)) {
        if (is_in_snapshot(call, object))
            result = add_lock(call, object);
        /* Store the cursor in the call's own buffer, overwriting the previous one. */
        uint8_t *at =
            call->scan.cursor_buffer != NULL ? call->scan.cursor_buffer : core_call_alloc(call, LIMIT_OBJECT_NAME);
        CHECK(object->name.len <= LIMIT_OBJECT_NAME);
        memcpy(at, object->name.data, object->name.len);
        call->scan.cursor_buffer = at;
        call->scan.after = slice_of(at, object->name.len);
        call->scan.kind = object->kind;
    }
    call->more = object != NULL;
    core_call_finish(call, result);
}
