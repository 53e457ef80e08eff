/* A watch, which presents a sequence of streams to the application as one stream.
 *
 *   WAITING --link ready--> OPENING --created--> ESTABLISHED
 *      ^                       |                    |
 *      +--- backoff -----------+--------------------+   the stream closed, timed out, or violated the rules below
 *
 * The *position* (epoch, revision) determines where the next stream resumes. It is unknown at the start, unless the
 * application resumes, and while a snapshot is being received. An interrupted snapshot restarts from its beginning.
 *
 *   created        the stream is established; sets an unknown position unless a snapshot was requested
 *   event          advances the position; revisions must ascend, and those at or below the position are skipped
 *   progress       advances the position
 *   resync         the position becomes unknown, and a snapshot starts
 *   snapshot_end   sets the position
 *
 * If a node violates this order, or sends another epoch without a resync, the watch closes the stream and resumes from
 * its position.
 *
 * A message may have been buffered for any length of time, so its arrival does not prove that the watch is fresh. The
 * watch therefore reads *checkpoints*. A checkpoint is the revision that a linearizable read returns, and the local
 * time at which that read was sent. Once the position reaches the revision, every event that was committed before that
 * time has been delivered. A stale watch gets some time to catch up, and then resumes at another node. */
#include "client/lib/watch.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/lib/api.h"
#include "client/lib/client.h"
#include "client/lib/reserved.h"

#define PROGRESS_DEFAULT_MS 5000
#define PROGRESS_MIN_MS 100
#define PROGRESS_MAX_MS 60000
#define SILENCES_MAX 3 /* The stream times out after this many intervals of progress_ms without a message. */
/* Time that a checkpoint may take to be read and reached, in addition to the wait for the next progress message. */
#define CHECKPOINT_MARGIN_MS 2000
/* Time for which a stale watch stays at its node. It doubles with each change of the node until the watch is fresh,
 * because the cause may be the watch's own link or its reader. */
#define CATCH_UP_MS 2000ll
#define CATCH_UP_DOUBLINGS_MAX 5

#define WATCH_PATH "/lapse.v1.Grants/Watch"
/* Every role may call Preview. Unlike List, it ignores the option `stale`. Unlike Check, it records no refusal. */
#define CHECKPOINT_PATH "/lapse.v1.Grants/Preview"

struct checkpoint {
    uint64_t epoch, revision;
    int64_t sent_ms;
};

struct lapse_watch {
    struct client_task start_task, stop_task;
    TAILQ_ENTRY(lapse_watch) entry; /* In client->watches. */
    /* Reference count: one for the client until the timer is closed, one for the caller's handle, and one for a
     * checkpoint read in flight. */
    _Atomic uint32_t refs;
    _Atomic bool ended;
    struct lapse_client *client;
    struct lapse_watch_callbacks callbacks;
    void *arg;

    /* The remaining members belong to the client's thread. */
    /* A deep copy of the watch's options. Its `epoch`, `revision` and `snapshot` are updated for the next stream's
     * request. */
    struct lapse_watch_options options;
    struct pending_operation pending;
    uv_timer_t timer;
    struct grpc_request *running;
    struct link_connection *connection;
    char endpoint[LINK_ENDPOINT_SIZE];
    bool stopping;
    bool was_established;     /* At least one stream of this watch has been established. */
    bool created;             /* The current stream is established. */
    bool in_snapshot;         /* The current stream is in a snapshot and awaits snapshot_end. */
    bool snapshot_partial;    /* Part of an incomplete snapshot was delivered. */
    uint64_t stream_revision; /* Revision of the current stream's latest event. */
    int64_t last_contact_ms;
    struct lapse_error fault; /* Why the watch is closing the stream; its code is OK otherwise. */

    struct pending_operation read_pending;
    struct grpc_request *read; /* The checkpoint read in flight, or NULL. */
    struct link_connection *read_connection;
    int64_t read_sent_ms;
    struct checkpoint checkpoint; /* The checkpoint that the position has yet to reach; its epoch is 0 if none. */
    int64_t verified_ms;          /* All events that were committed before this local time have been delivered. */
    int64_t positioned_ms;        /* When the current stream first had a position; 0 until then. */
    bool is_stale;
    int64_t stale_ms;     /* When the watch last became stale. */
    uint32_t stale_moves; /* How often the watch has changed its node since then. */
};

static void watch_unref(struct lapse_watch *watch)
{
    if (atomic_fetch_sub(&watch->refs, 1) != 1)
        return;
    codec_release(&schema_watch_options, &watch->options);
    free(watch);
}

struct delivered_status {
    struct lapse_watch_status summary;
    bool is_stale;
};

bool watch_status_is_stale(const struct lapse_watch_status *status)
{
    return ((const struct delivered_status *)status)->is_stale;
}

static void report_status(struct lapse_watch *watch, bool connected, const char *message)
{
    const struct delivered_status status = {{connected, watch->endpoint, message},
                                            watch->is_stale && watch->running != NULL};
    if (watch->callbacks.on_status != NULL)
        watch->callbacks.on_status(watch->arg, &status.summary);
}

/* Returns whether the watch has a stream whose messages it still delivers. */
static bool is_streaming(const struct lapse_watch *watch)
{
    return watch->running != NULL && !watch->stopping && !watch->client->ending && watch->fault.code == LAPSE_OK;
}

/* --- Freshness ---------------------------------------------------------------------------------------------------- */

static bool is_fresh(const struct lapse_watch *watch)
{
    return watch->verified_ms != 0 &&
           clock_boot_ms() - watch->verified_ms <= (int64_t)watch->options.progress_ms + CHECKPOINT_MARGIN_MS;
}

/* Returns the age at which a watch is reported as stale. A healthy watch reaches twice progress_ms. */
static int64_t stale_age_ms(const struct lapse_watch *watch)
{
    return (int64_t)watch->options.progress_ms * SILENCES_MAX + CHECKPOINT_MARGIN_MS;
}

/* Returns the local time at which the watch becomes stale, or INT64_MAX if no such report is due. */
static int64_t stale_from_ms(const struct lapse_watch *watch)
{
    if (watch->is_stale || watch->positioned_ms == 0)
        return INT64_MAX;
    return max_i64(watch->verified_ms, watch->positioned_ms) + stale_age_ms(watch);
}

/* Returns the local time at which a stale watch leaves its node, or INT64_MAX if it stays. A snapshot would restart at
 * another node. */
static int64_t leave_from_ms(const struct lapse_watch *watch)
{
    if (!watch->is_stale || watch->positioned_ms == 0 || watch->in_snapshot || !link_has_others(watch->client->link))
        return INT64_MAX;
    return max_i64(watch->stale_ms, watch->positioned_ms) +
           (CATCH_UP_MS << min_i64(watch->stale_moves, CATCH_UP_DOUBLINGS_MAX));
}

static void report_stale(struct lapse_watch *watch)
{
    char message[LINK_ENDPOINT_SIZE + 160];
    (void)snprintf(message, sizeof message,
                   "the watch is stale: events from %s may be delayed by more than %" PRId64
                   " ms. Check the network and the program that reads the events",
                   watch->endpoint, stale_age_ms(watch));
    report_status(watch, false, message);
}

/* Consumes the checkpoint if the position has reached it, and reports when the watch becomes stale or fresh again. */
static void update_freshness(struct lapse_watch *watch)
{
    if (watch->checkpoint.epoch != watch->options.epoch) {
        watch->checkpoint.epoch = 0;
    } else if (watch->checkpoint.epoch != 0 && watch->options.revision >= watch->checkpoint.revision) {
        watch->verified_ms = watch->checkpoint.sent_ms;
        watch->checkpoint.epoch = 0;
    }
    if (watch->is_stale && is_fresh(watch)) {
        watch->is_stale = false;
        report_status(watch, true, "");
    } else if (clock_boot_ms() >= stale_from_ms(watch)) {
        watch->is_stale = true;
        watch->stale_ms = clock_boot_ms();
        watch->stale_moves = 0;
        report_stale(watch);
    }
}

/* Passes the checkpoint to all watches of the client. A watch keeps an earlier checkpoint until it has reached it,
 * because a watch that lags slightly might never reach the newest. */
static void on_checkpoint(struct grpc_request *request, struct slice bytes)
{
    struct lapse_watch *reader = grpc_request_owner(request), *watch;
    struct lapse_preview response;
    struct lapse_error error;
    if (!lapse_is_ok(codec_decode(&schema_preview, bytes, &response, &error)))
        return;
    TAILQ_FOREACH (watch, &reader->client->watches, entry)
        if (is_streaming(watch) && watch->created && watch->checkpoint.epoch == 0) {
            watch->checkpoint = (struct checkpoint){response.epoch, response.revision, reader->read_sent_ms};
            update_freshness(watch);
        }
    codec_release(&schema_preview, &response);
}

/* Releases a checkpoint read. If it has failed, a later message of the stream starts the next read. */
static void on_checkpoint_end(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    struct lapse_watch *watch = grpc_request_owner(request);
    (void)message;
    (void)sent;
    watch->read = NULL;
    link_call_ended(watch->read_connection, code != LAPSE_UNAVAILABLE);
    client_process_queue(watch->client);
    watch_unref(watch);
}

static void send_read(struct pending_operation *pending)
{
    static const struct grpc_request_handler handler = {on_checkpoint, on_checkpoint_end, NULL};
    static const struct lapse_preview_item item = {.resource = "checkpoint", .action = "read"};
    const struct lapse_preview_args args = {.items = &item, .n_items = 1};
    struct lapse_watch *watch = CONTAINER_OF(pending, struct lapse_watch, read_pending);
    struct buf request;
    buf_init(&request, LIMIT_MESSAGE_IN);
    lapse_result result = codec_encode(&schema_preview_args, &args, &request);
    CHECK(lapse_is_ok(result));
    watch->read_sent_ms = clock_boot_ms();
    result = link_call(watch->client->link, CHECKPOINT_PATH, NULL, buf_slice(&request), stale_age_ms(watch), &handler,
                       watch, &watch->read, &watch->read_connection);
    buf_free(&request);
    if (lapse_is_ok(result))
        atomic_fetch_add(&watch->refs, 1);
}

static void ignore_read_failure(struct pending_operation *pending, const struct lapse_error *cause)
{
    (void)pending;
    (void)cause;
}

/* Queues a checkpoint read, unless the client already has one. Many watches thus occupy only one more stream. */
static void read_checkpoint(struct lapse_watch *watch)
{
    static const struct pending_ops ops = {send_read, ignore_read_failure, ignore_read_failure};
    const struct lapse_watch *other;
    TAILQ_FOREACH (other, &watch->client->watches, entry)
        if (other->read != NULL || other->read_pending.waiting)
            return;
    watch->read_pending = (struct pending_operation){.ops = &ops, .deadline_ms = INT64_MAX};
    client_wait(watch->client, &watch->read_pending);
}

/* Updates the freshness after a message, and reads the checkpoint that the next progress message will reach. Events
 * also start reads, because a node sends no progress message while it has a backlog. */
static void verify_freshness(struct lapse_watch *watch, const struct watch_message *message)
{
    update_freshness(watch);
    if (watch->in_snapshot || (watch->callbacks.on_progress == NULL && watch->callbacks.on_status == NULL))
        return;
    if (watch->positioned_ms == 0)
        watch->positioned_ms = watch->last_contact_ms;
    if (watch->checkpoint.epoch == 0 &&
        (!message->has_event || watch->last_contact_ms - watch->read_sent_ms >= watch->options.progress_ms))
        read_checkpoint(watch);
}

/* --- Finishing ---------------------------------------------------------------------------------------------------- */

static void on_timer_closed(uv_handle_t *handle)
{
    watch_unref(handle->data);
}

static void finish_watch(struct lapse_watch *watch, const struct lapse_error *cause)
{
    CHECK(watch->running == NULL && !watch->pending.waiting && !atomic_load(&watch->ended));
    atomic_store(&watch->ended, true);
    TAILQ_REMOVE(&watch->client->watches, watch, entry);
    uv_close((uv_handle_t *)&watch->timer, on_timer_closed);
    if (watch->callbacks.on_end != NULL)
        watch->callbacks.on_end(watch->arg, cause);
}

static void finish_stopped(struct lapse_watch *watch)
{
    struct lapse_error cause;
    (void)lapse_fail(&cause, LAPSE_CANCELLED, watch->client->ending ? "the client was freed" : "the watch was stopped");
    finish_watch(watch, &cause);
}

/* --- Messages ----------------------------------------------------------------------------------------------------- */

/* Cancels the current stream. on_end then schedules the next one. */
static void cancel_stream(struct lapse_watch *watch, const char *reason)
{
    if (watch->fault.code != LAPSE_OK)
        return;
    (void)lapse_fail(&watch->fault, LAPSE_INTERNAL, "disconnected from %s: %s", watch->endpoint, reason);
    grpc_request_cancel(watch->running);
}

static void move_to(struct lapse_watch *watch, uint64_t epoch, uint64_t revision)
{
    watch->options.epoch = epoch;
    watch->options.revision = revision;
    watch->options.snapshot = false;
}

static void report_progress(struct lapse_watch *watch, uint64_t epoch, const struct watch_position *mark)
{
    if (watch->callbacks.on_progress != NULL)
        watch->callbacks.on_progress(watch->arg, epoch, mark->revision, mark->time_ms);
}

static void begin_snapshot(struct lapse_watch *watch, const char *reason)
{
    move_to(watch, 0, 0);
    watch->options.snapshot = true;
    watch->in_snapshot = true;
    watch->snapshot_partial = false;
    if (watch->callbacks.on_resync != NULL)
        watch->callbacks.on_resync(watch->arg, reason);
}

struct delivered_event {
    struct lapse_watch_event summary;
    const struct lapse_event *details;
};

const struct lapse_event *watch_event_details(const struct lapse_watch_event *summary)
{
    return ((const struct delivered_event *)summary)->details;
}

static void deliver_event(struct lapse_watch *watch, uint64_t epoch, const struct lapse_event *event)
{
    const struct delivered_event delivered = {.summary = {.revision = event->revision,
                                                          .time_ms = event->time_ms,
                                                          .type = event->type,
                                                          .actor = event->actor,
                                                          .grant = *event->grant.id != '\0' ? &event->grant : NULL,
                                                          .lock = *event->lock.name != '\0' ? &event->lock : NULL},
                                              .details = event};
    if (watch->callbacks.on_event != NULL)
        watch->callbacks.on_event(watch->arg, epoch, &delivered.summary);
}

static void handle_event(struct lapse_watch *watch, const struct watch_message *message)
{
    uint64_t revision = message->event.revision;
    if (watch->in_snapshot || message->epoch != watch->options.epoch) {
        cancel_stream(watch, "the node sent an event that does not follow the previous one");
    } else if (revision <= watch->stream_revision) {
        cancel_stream(watch, "the node sent events out of order");
    } else {
        watch->stream_revision = revision;
        if (revision <= watch->options.revision)
            return; /* Skip the event: the previous node has already delivered it, and this node lags behind. */
        move_to(watch, message->epoch, revision);
        deliver_event(watch, message->epoch, &message->event);
    }
}

static void handle_progress(struct lapse_watch *watch, const struct watch_message *message)
{
    if (watch->in_snapshot || message->progress.revision < watch->options.revision)
        return; /* This progress message only shows that the node is alive. */
    if (message->epoch != watch->options.epoch) {
        cancel_stream(watch, "the node changed to another epoch without a resync");
        return;
    }
    move_to(watch, message->epoch, message->progress.revision);
    update_freshness(watch);
    if (is_fresh(watch))
        report_progress(watch, message->epoch, &message->progress);
}

static void handle_snapshot_item(struct lapse_watch *watch, const struct watch_message *message)
{
    if (!watch->in_snapshot) {
        cancel_stream(watch, "the node sent an unexpected snapshot");
        return;
    }
    watch->snapshot_partial = true;
    if (message->has_snapshot_grant && watch->callbacks.on_snapshot_grant != NULL)
        watch->callbacks.on_snapshot_grant(watch->arg, &message->snapshot_grant);
    if (message->has_snapshot_lock && watch->callbacks.on_snapshot_lock != NULL)
        watch->callbacks.on_snapshot_lock(watch->arg, &message->snapshot_lock);
}

static void handle_snapshot_end(struct lapse_watch *watch, const struct watch_message *message)
{
    const struct watch_position *end = &message->snapshot_end;
    if (!watch->in_snapshot) {
        cancel_stream(watch, "the node sent the end of a snapshot that it had not started");
        return;
    }
    watch->in_snapshot = watch->snapshot_partial = false;
    watch->stream_revision = end->revision;
    move_to(watch, message->epoch, end->revision);
    if (watch->callbacks.on_snapshot_end != NULL)
        watch->callbacks.on_snapshot_end(watch->arg, message->epoch, end->revision, end->time_ms);
}

static void handle_message(struct lapse_watch *watch, const struct watch_message *message)
{
    if (message->has_created) {
        watch->created = true;
        watch->was_established = true;
        watch->pending.attempts = 0;
        link_succeeded(watch->client->link);
        if (watch->is_stale)
            report_stale(watch);
        else
            report_status(watch, true, "");
        if (watch->options.snapshot) {
            if (watch->snapshot_partial)
                begin_snapshot(watch, "the connection was lost during the snapshot");
            watch->in_snapshot = true;
        } else if (watch->options.epoch == 0) {
            move_to(watch, message->epoch, message->created.revision);
            report_progress(watch, message->epoch, &message->created);
        }
    } else if (!watch->created) {
        cancel_stream(watch, "the node did not send the stream's start position first");
    } else if (message->has_event) {
        handle_event(watch, message);
    } else if (message->has_progress) {
        handle_progress(watch, message);
    } else if (message->has_resync) {
        begin_snapshot(watch, message->resync.reason);
    } else if (message->has_snapshot_grant || message->has_snapshot_lock) {
        handle_snapshot_item(watch, message);
    } else if (message->has_snapshot_end) {
        handle_snapshot_end(watch, message);
    }
}

static void on_message(struct grpc_request *request, struct slice bytes)
{
    struct lapse_watch *watch = grpc_request_owner(request);
    struct watch_message message;
    struct lapse_error error;
    watch->last_contact_ms = clock_boot_ms();
    if (!is_streaming(watch))
        return;
    if (!lapse_is_ok(codec_decode(&schema_watch_message, bytes, &message, &error))) {
        cancel_stream(watch, error.message);
        return;
    }
    handle_message(watch, &message);
    if (is_streaming(watch))
        verify_freshness(watch, &message);
    codec_release(&schema_watch_message, &message);
}

/* --- Streams ------------------------------------------------------------------------------------------------------ */

static bool is_final(enum lapse_code code)
{
    switch (code) {
    case LAPSE_PERMISSION_DENIED:
    case LAPSE_INVALID_ARGUMENT:
    case LAPSE_UNAUTHENTICATED:
    case LAPSE_UNIMPLEMENTED:
        return true;
    default:
        return false;
    }
}

static void on_end(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    struct lapse_watch *watch = grpc_request_owner(request);
    struct lapse_client *client = watch->client;
    struct lapse_error cause;

    (void)sent;
    if (watch->fault.code != LAPSE_OK)
        cause = watch->fault;
    else
        (void)lapse_fail(&cause, code, "%s: %s", watch->endpoint,
                         code == LAPSE_OK ? "the node closed the stream" : message);
    watch->running = NULL;
    uv_timer_stop(&watch->timer);
    if (watch->read_pending.waiting)
        client_wait_end(client, &watch->read_pending);
    if (watch->read != NULL)
        grpc_request_cancel(watch->read);
    link_call_ended(watch->connection, code != LAPSE_UNAVAILABLE && watch->fault.code == LAPSE_OK);
    if (watch->stopping || client->ending) {
        finish_stopped(watch);
    } else if (is_final(cause.code)) {
        finish_watch(watch, &cause);
    } else {
        client_retry(client, &watch->pending, watch->connection);
        report_status(watch, false, cause.message);
    }
    client_process_queue(client);
}

/* Reports a stale watch, and cancels the stream if the watch stays stale or no message has arrived within the timeout.
 * A frozen node cannot close the stream itself, and a proxy in front of it may keep the connection alive. */
static void check_timeouts(uv_timer_t *timer)
{
    struct lapse_watch *watch = timer->data;
    const int64_t timeout_ms = (int64_t)watch->options.progress_ms * SILENCES_MAX;
    const int64_t remaining_ms = watch->last_contact_ms + timeout_ms - clock_boot_ms();
    if (remaining_ms > 0) {
        if (is_streaming(watch) && watch->created)
            update_freshness(watch);
        if (is_streaming(watch) && clock_boot_ms() >= leave_from_ms(watch)) {
            watch->stale_moves++;
            cancel_stream(watch, "the watch is stale and has not caught up");
            return;
        }
        const int64_t due_ms = min_i64(stale_from_ms(watch), leave_from_ms(watch));
        const int64_t delay_ms = min_i64(remaining_ms, max_i64(due_ms - clock_boot_ms(), 1));
        CHECK(uv_timer_start(timer, check_timeouts, (uint64_t)delay_ms, 0) == 0);
        return;
    }
    char reason[64];
    (void)snprintf(reason, sizeof reason, "no message was received for %" PRId64 " ms", timeout_ms);
    cancel_stream(watch, reason);
}

static const struct grpc_request_handler request_handler = {on_message, on_end, NULL};

static void open_stream(struct pending_operation *pending)
{
    struct lapse_watch *watch = CONTAINER_OF(pending, struct lapse_watch, pending);
    watch->created = watch->in_snapshot = false;
    watch->stream_revision = 0;
    watch->checkpoint.epoch = 0;
    watch->positioned_ms = 0;
    watch->fault.code = LAPSE_OK;
    watch->last_contact_ms = clock_boot_ms();
    struct buf request;
    buf_init(&request, LIMIT_MESSAGE_IN);
    lapse_result result = codec_encode(&schema_watch_options, &watch->options, &request);
    CHECK(lapse_is_ok(result)); /* lapse_watch_start has already encoded the options successfully. */
    result = link_call(watch->client->link, WATCH_PATH, NULL, buf_slice(&request), -1, &request_handler, watch,
                       &watch->running, &watch->connection);
    buf_free(&request);
    if (!lapse_is_ok(result)) {
        client_wait_again(watch->client, pending);
        return;
    }
    CHECK(
        slice_to_cstr(slice_str(link_connection_endpoint(watch->connection)), watch->endpoint, sizeof watch->endpoint));
    CHECK(uv_timer_start(&watch->timer, check_timeouts, watch->options.progress_ms, 0) == 0);
}

static void on_failure(struct pending_operation *pending, const struct lapse_error *cause)
{
    report_status(CONTAINER_OF(pending, struct lapse_watch, pending), false, cause->message);
}

/* A watch that was established once keeps retrying, because its certificate may be renewed. */
static void give_up(struct pending_operation *pending, const struct lapse_error *cause)
{
    struct lapse_watch *watch = CONTAINER_OF(pending, struct lapse_watch, pending);
    if (watch->client->ending || !watch->was_established) {
        finish_watch(watch, cause);
        return;
    }
    client_wait_again(watch->client, pending);
    report_status(watch, false, cause->message);
}

static const struct pending_ops pending_ops = {open_stream, give_up, on_failure};

/* --- Starting and stopping ---------------------------------------------------------------------------------------- */

static void run_start(struct client_task *task)
{
    struct lapse_watch *watch = CONTAINER_OF(task, struct lapse_watch, start_task);
    struct lapse_client *client = watch->client;
    CHECK(uv_timer_init(client_thread_loop(client->thread), &watch->timer) == 0);
    watch->timer.data = watch;
    TAILQ_INSERT_TAIL(&client->watches, watch, entry);
    if (client->ending)
        finish_stopped(watch);
    else
        client_wait(client, &watch->pending);
}

static void run_stop(struct client_task *task)
{
    struct lapse_watch *watch = CONTAINER_OF(task, struct lapse_watch, stop_task);
    if (!atomic_load(&watch->ended)) {
        watch->stopping = true;
        if (watch->running != NULL) {
            grpc_request_cancel(watch->running);
        } else if (watch->pending.waiting) {
            client_wait_end(watch->client, &watch->pending);
            finish_stopped(watch);
        }
    }
    watch_unref(watch);
}

void watch_end_all(struct lapse_client *client)
{
    struct lapse_watch *watch;
    for (watch = TAILQ_FIRST(&client->watches); watch != NULL; watch = TAILQ_NEXT(watch, entry))
        if (watch->running != NULL)
            grpc_request_cancel(watch->running);
}

bool watch_has_snapshot(const struct lapse_client *client)
{
    const struct lapse_watch *watch;
    TAILQ_FOREACH (watch, &client->watches, entry)
        if (watch->running != NULL && watch->in_snapshot)
            return true;
    return false;
}

void watch_leave_all(struct lapse_client *client, const char *reason)
{
    struct lapse_watch *watch;
    TAILQ_FOREACH (watch, &client->watches, entry)
        if (watch->running != NULL)
            cancel_stream(watch, reason);
}

static lapse_result options_check(const struct lapse_watch_options *options, struct lapse_error *error)
{
    struct buf encoded;
    if (codec_has_unknown_member(&schema_watch_options, options))
        return reject_unknown_member("options", error);
    if (options->progress_ms != 0 && (options->progress_ms < PROGRESS_MIN_MS || options->progress_ms > PROGRESS_MAX_MS))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "progress_ms must be between %d and %d", PROGRESS_MIN_MS,
                          PROGRESS_MAX_MS);
    if (options->epoch == 0 && options->revision != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "resuming from a revision requires its epoch");
    if (options->epoch != 0 && options->snapshot)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a watch can resume from a revision or start with a snapshot, but not both");
    buf_init(&encoded, LIMIT_MESSAGE_IN);
    lapse_result result = codec_encode(&schema_watch_options, options, &encoded);
    buf_free(&encoded);
    if (!lapse_is_ok(result))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the scope is longer than %u bytes, or names an unknown state",
                          LIMIT_MESSAGE_IN);
    return result;
}

lapse_result lapse_watch_start(struct lapse_client *client, const struct lapse_watch_options *options,
                               const struct lapse_watch_callbacks *callbacks, void *arg, struct lapse_watch **out,
                               struct lapse_error *error)
{
    if (atomic_load(&client->ending))
        return lapse_fail(error, LAPSE_CANCELLED, "the client is being freed");
    if (HAS_UNKNOWN_MEMBER(callbacks))
        return reject_unknown_member("callbacks", error);
    lapse_result result = options_check(options, error);
    if (!lapse_is_ok(result))
        return result;
    struct lapse_watch *watch = mem_calloc(1, sizeof *watch);
    codec_copy(&schema_watch_options, options, &watch->options);
    if (watch->options.progress_ms == 0)
        watch->options.progress_ms = PROGRESS_DEFAULT_MS;
    watch->client = client;
    watch->callbacks = *callbacks;
    watch->arg = arg;
    watch->start_task.run = run_start;
    watch->stop_task.run = run_stop;
    watch->pending.ops = &pending_ops;
    watch->pending.deadline_ms = INT64_MAX;
    atomic_init(&watch->refs, 2);
    *out = watch;
    (void)client_post(client, &watch->start_task);
    return result;
}

void lapse_watch_stop(struct lapse_watch *watch)
{
    if (watch == NULL)
        return;
    if (atomic_load(&watch->ended) || !client_post(watch->client, &watch->stop_task))
        watch_unref(watch);
}
