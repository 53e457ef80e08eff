/* Schedules expensive reads: lists, searches and snapshots. A page of grants costs about a millisecond of the core's
 * loop, and hundreds of pages can be requested at once. A revocation needs several iterations of the core loop on each
 * node, and would wait for the reads in every iteration.
 *
 * The reads therefore wait in a paced queue, and an iteration runs only a few of them. Each principal's reads get a
 * fixed share of the loop's time. A principal that sends one read at a time may exceed its share while there are no
 * writes. */
#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "node/calls/call_path_internal.h"
#include "node/shared/metrics.h"

/* An iteration of the loop starts no further read once its reads have run for this time. */
#define ITERATION_US 200
/* Time after a write for which expensive reads stay limited to their share of the loop. It covers the time in which
 * enforcement points confirm a revocation. */
#define AFTER_WRITE_US (10 * 1000ll)
/* Maximum number of queued reads. One principal can use half of the queue, which is enough for one snapshot for each of
 * its watches. */
#define WAITING_MAX 32768u

void run_queue_init(struct call_path *path)
{
    paced_queue_init(&path->run_queue.calls, WAITING_MAX);
}

void run_queue_add(struct core_call *call)
{
    struct paced_queue *calls = &call->path->run_queue.calls;
    if (paced_queue_push(calls, fair_queue_owner(slice_str(call->principal)), &call->queued))
        metric_set(METRIC_LARGE_RESPONSES, calls->length);
    else
        core_call_refuse(call, LAPSE_RESOURCE_EXHAUSTED,
                         "too many reads are waiting on this node: retry later, or use another node");
}

/* Returns whether a write is in progress on this node, or was within AFTER_WRITE_US. */
static bool is_writing(struct call_path *path, int64_t now_us)
{
    const struct replica_status status = context_get_status(path->context);
    if (status.writes_waiting > 0 || status.last_index != path->run_queue.applied_index)
        path->run_queue.limited_until_us = now_us + AFTER_WRITE_US;
    path->run_queue.applied_index = status.applied_index;
    return now_us < path->run_queue.limited_until_us;
}

int64_t run_queue_next_due_us(struct call_path *path)
{
    if (path->run_queue.calls.length == 0)
        return INT64_MAX;
    const int64_t now_us = clock_boot_us();
    const bool is_busy = is_writing(path, now_us);
    const int64_t ready_us = paced_queue_ready_us(&path->run_queue.calls, now_us, is_busy);
    return is_busy ? min_i64(ready_us, path->run_queue.limited_until_us) : ready_us;
}

/* Snapshots for enforcers do not count against the principal's share of the loop, because a revocation may be waiting
 * for the enforcement point that loads one. */
static int64_t run_call(struct paced_entry *entry)
{
    struct core_call *call = CONTAINER_OF(entry, struct core_call, queued);
    const int64_t start_us = clock_boot_us();
    const bool is_free = call->spec->is_snapshot && (core_call_roles(call) & ROLE_ENFORCER) != 0;
    call->time_ms = core_call_current_time(call);
    core_call_run_now(call);
    return is_free ? 0 : clock_boot_us() - start_us;
}

void run_queue_tick(struct call_path *path)
{
    struct paced_queue *calls = &path->run_queue.calls;
    if (calls->length == 0)
        return;
    int64_t now_us = clock_boot_us();
    const int64_t until_us = now_us + ITERATION_US;
    const bool is_busy = is_writing(path, now_us);
    while (now_us < until_us && paced_queue_run_next(calls, now_us, is_busy, run_call))
        now_us = clock_boot_us();
    metric_set(METRIC_LARGE_RESPONSES, calls->length);
}

static int64_t refuse_call(struct paced_entry *entry)
{
    core_call_refuse(CONTAINER_OF(entry, struct core_call, queued), LAPSE_UNAVAILABLE,
                     "this node is stopping: use another node");
    return 0;
}

void call_path_close(struct call_path *path)
{
    const int64_t after_delays_us = clock_boot_us() + PACED_QUEUE_DELAY_US_MAX;
    dispatch_replay_waiters(path); /* The node is closing, so this refuses them. */
    while (path->run_queue.calls.length > 0)
        CHECK(paced_queue_run_next(&path->run_queue.calls, after_delays_us, false, refuse_call));
}
