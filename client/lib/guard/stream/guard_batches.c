/* Creates batches of uses and handles their results. It runs after all urgent work.
 *
 *   IDLE --uses are due, or the idle interval has passed--> COLLECTING --> batch --sent--> result --> IDLE
 *                                                                            ^-- rejected, or a new stream --'
 *
 * One batch is in flight at a time. It is retried with the same sequence number, so it is counted once. When the
 * instance terminates, the guard can no longer find out whether the batch was counted. It drops the batch, and the
 * cluster knows that this instance's usage record has a gap. */
#include <stdio.h>

#include "base/check.h"
#include "base/minmax.h"
#include "client/lib/guard/stream/guard_loop.h"
#include "client/limits.h"
#include "proto/model.h"

/* Interval for checking whether the reaper thread (guard_rcu.h) has finished collecting the use counts. */
#define POLL_US 5000
#define RETRY_US_MIN 50000
#define RETRY_US_MAX 60000000

/* Returns the time at which the guard sends a batch even if it has no uses to report. A jitter of up to a quarter of
 * the interval spreads the reports of points that started together. */
static int64_t quiet_until_us(const struct lapse_guard *guard, int64_t now_us)
{
    return now_us + LIMIT_USE_QUIET_MS * (1000LL - guard->loop->instance[0]);
}

void guard_batches_drop(struct lapse_guard *guard)
{
    struct guard_batches *batches = &guard->loop->batches;
    buf_free(&batches->bytes);
    buf_init(&batches->bytes, LIMIT_OBJECT_BYTES);
    batches->again_us = batches->pause_us = 0;
    guard->loop->stream.sender.has_batch = false;
}

/* Returns the estimated cluster time without the allowance for pauses, or 0 if it is unknown. */
static int64_t time_ms(const struct lapse_guard *guard, int64_t now_us)
{
    int64_t bound_ms = guard_state_time_ms(&guard->writer->state, now_us);
    return bound_ms == INT64_MAX ? 0 : bound_ms - guard->settings.pause_ms;
}

/* Advances the creation of a batch. Returns 0 if a batch is ready, and otherwise when to continue. */
static int64_t build_batch(struct lapse_guard *guard, int64_t now_us)
{
    struct guard_batches *batches = &guard->loop->batches;
    const int64_t now_ms = batches->is_closing ? INT64_MAX : now_us / 1000;
    const bool must_send = batches->is_closing || (now_us >= batches->quiet_us && !guard->settings.incomplete_usage);
    if (atomic_load(&guard->tally->is_collecting))
        return now_us + POLL_US;
    if (!batches->is_collected) {
        if (now_us < batches->round_us)
            return batches->was_busy ? batches->round_us : INT64_MAX;
        batches->was_busy = guard_tally_has_work(guard->tally, now_ms);
        batches->round_us = now_us + LIMIT_USE_PAUSE_MS_MIN * 1000LL / (batches->was_busy ? 1 : 4);
        if (!batches->was_busy && !must_send)
            return INT64_MAX; /* No timer is needed, because this function runs again with the next ping. */
        guard_tally_collect(guard->tally, guard->reaper, time_ms(guard, now_us));
        batches->is_collected = true;
        return now_us + POLL_US;
    }
    struct use_batch batch = {.sequence = batches->sequence + 1};
    struct buf uses;
    bool more = true;
    buf_init(&uses, LIMIT_OBJECT_BYTES);
    bool has_batch_to_send =
        guard_tally_take(guard->tally, now_ms, &uses, &batch, &more) && (uses.len > 0 || (must_send && !more));
    batches->is_collected = more && (batches->is_closing || now_us < batches->round_us);
    if (has_batch_to_send) {
        struct wire_writer writer = wire_writer(&batches->bytes);
        batches->is_last = batches->is_closing && !more;
        batches->sequence++;
        batches->quiet_us = quiet_until_us(guard, now_us);
        batch.uses = buf_slice(&uses);
        batch.lost_ms = max_i64(batch.lost_ms, batches->lost_ms);
        batch.last = batches->is_last && !guard->settings.incomplete_usage;
        batch.through_ms = guard->settings.incomplete_usage ? 0 : batch.through_ms;
        use_batch_write(&writer, &batch);
        CHECK(!writer.failed);
    }
    buf_free(&uses);
    return has_batch_to_send ? 0 : more ? now_us + POLL_US : batches->round_us;
}

int64_t guard_batches_next(struct lapse_guard *guard, int64_t now_us)
{
    struct guard_batches *batches = &guard->loop->batches;
    if (guard->loop->stream.sender.has_batch || batches->is_over)
        return INT64_MAX;
    return batches->bytes.len > 0 ? batches->again_us : build_batch(guard, now_us);
}

static void finish_batches(struct lapse_guard *guard)
{
    guard->loop->batches.is_over = true;
    guard_mutex_lock(guard);
    guard->shared->has_sent_last_batch = true;
    CHECK(pthread_cond_broadcast(&guard->changed) == 0);
    guard_mutex_unlock(guard);
}

bool guard_batches_result(struct lapse_guard *guard, const struct guard_write_result *result)
{
    struct guard_batches *batches = &guard->loop->batches;
    char id[LIMIT_REQUEST_ID + 1];
    (void)snprintf(id, sizeof id, USE_BATCH_ID, (unsigned long long)batches->sequence);
    if (!guard->loop->stream.sender.has_batch || strcmp(id, result->request_id) != 0)
        return false;
    const enum lapse_code code = (enum lapse_code)result->code;
    const bool is_permanent = code == LAPSE_PERMISSION_DENIED || code == LAPSE_INVALID_ARGUMENT;
    guard->loop->stream.sender.has_batch = false;
    if (is_permanent)
        batches->lost_ms = guard_current_time(guard->writer->current, guard_now_us(guard)).ms;
    if (code == LAPSE_OK || is_permanent) {
        guard_batches_drop(guard);
    } else { /* The cluster rejected the batch because it has no leader, or because too many uses are being reported. */
        int64_t longest_us = batches->is_closing ? RETRY_US_MIN : RETRY_US_MAX;
        batches->pause_us = min_i64(max_i64(2 * batches->pause_us, RETRY_US_MIN), longest_us);
        batches->again_us = guard_now_us(guard) + batches->pause_us;
    }
    bool may_pass = code == LAPSE_RESOURCE_EXHAUSTED || client_is_transient(code);
    if (batches->is_closing && (code == LAPSE_OK ? batches->is_last : !may_pass))
        finish_batches(guard);
    return true;
}

static void run_last(struct client_task *task)
{
    struct lapse_guard *guard = CONTAINER_OF(task, struct lapse_guard, last_batch_task);
    struct guard_batches *batches = &guard->loop->batches;
    bool has_uses = batches->bytes.len > 0 || guard_tally_has_work(guard->tally, INT64_MAX) ||
                    atomic_load(&guard->tally->is_collecting);
    batches->is_closing = true;
    batches->is_collected = false;
    batches->round_us = batches->again_us = 0;
    /* While disconnected, wait for a new stream only if there are uses to report. */
    if (!guard_stream_is_admitted(&guard->loop->stream) &&
        (!has_uses || guard->writer->state.fenced || guard->writer->failed))
        finish_batches(guard);
    guard_wake(guard);
}

void guard_batches_init(struct lapse_guard *guard)
{
    guard->last_batch_task.run = run_last;
    buf_init(&guard->loop->batches.bytes, LIMIT_OBJECT_BYTES);
    guard->loop->batches.quiet_us = quiet_until_us(guard, guard_now_us(guard));
}
