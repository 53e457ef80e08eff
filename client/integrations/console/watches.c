/* Shares watches between tabs:
 *
 *   first tab --> watch --feed--> all tabs that have joined
 *
 * liblapse runs the callbacks on its own thread. They convert its events back to the messages that a node would
 * send. */
#include "client/integrations/console/watches.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/limits.h"
#include "client/integrations/console/internal.h"
#include "client/lib/api.h"

struct watch {
    TAILQ_ENTRY(watch) entry;
    struct user_client *user; /* Holds a reference. */
    struct buf options;       /* The WatchRequest without its position. Tabs with equal requests can share a watch. */
    struct lapse_watch *watch;
    struct feed *feed;
    struct feed_position position; /* The start position. Epoch 0 means the current revision or a snapshot. */
    /* The remaining members belong to liblapse's thread. */
    struct json_stream stream;
    bool created; /* The stream's first message has been sent. */
    bool lost;    /* The connection to the cluster is lost. */
};

/* --- Callbacks of liblapse ---------------------------------------------------------------------------------------- */

/* Encodes `message`. Its content was received in a message, so it fits within the limit. */
static struct buf encode_message(const struct watch_message *message)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    CHECK(lapse_is_ok(codec_encode(&schema_watch_message, message, &bytes)));
    return bytes;
}

static void add_message(struct watch *watch, const struct watch_message *message, uint64_t revision)
{
    struct buf bytes = encode_message(message);
    CHECK(feed_add_message(watch->feed, &watch->stream, buf_slice(&bytes),
                           (struct feed_position){revision == 0 ? 0 : message->epoch, revision}));
    buf_free(&bytes);
}

/* Sends a stream's first message, with its start position. For a watch from the current revision, liblapse reports that
 * position as progress. */
static void send_created(struct watch *watch, struct feed_position position, int64_t time_ms)
{
    watch->created = true;
    feed_begin(watch->feed, position);
    add_message(
        watch,
        &(struct watch_message){.epoch = position.epoch, .has_created = true, .created = {position.revision, time_ms}},
        position.revision);
}

static void on_event(void *arg, uint64_t epoch, const struct lapse_watch_event *summary)
{
    const struct lapse_event *event = watch_event_details(summary);
    add_message(arg, &(struct watch_message){.epoch = epoch, .has_event = true, .event = *event}, event->revision);
}

static void on_progress(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms)
{
    struct watch *watch = arg;
    if (!watch->created) {
        send_created(watch, (struct feed_position){epoch, revision}, time_ms);
        return;
    }
    add_message(watch, &(struct watch_message){.epoch = epoch, .has_progress = true, .progress = {revision, time_ms}},
                revision);
}

static void on_resync(void *arg, const char *reason)
{
    struct watch *watch = arg;
    feed_break(watch->feed);
    add_message(watch, &(struct watch_message){.has_resync = true, .resync = {reason}}, 0);
}

static void on_snapshot_grant(void *arg, const struct lapse_grant *grant)
{
    add_message(arg, &(struct watch_message){.has_snapshot_grant = true, .snapshot_grant = *grant}, 0);
}

static void on_snapshot_lock(void *arg, const struct lapse_lock *lock)
{
    add_message(arg, &(struct watch_message){.has_snapshot_lock = true, .snapshot_lock = *lock}, 0);
}

static void on_snapshot_end(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms)
{
    struct watch *watch = arg;
    add_message(watch,
                &(struct watch_message){.epoch = epoch, .has_snapshot_end = true, .snapshot_end = {revision, time_ms}},
                revision);
    watch->created = true;
    feed_begin(watch->feed, (struct feed_position){epoch, revision});
}

/* Reports each loss and each recovery of the connection once. */
static void on_status(void *arg, const struct lapse_watch_status *status)
{
    struct watch *watch = arg;
    if (watch->lost == status->connected)
        feed_add_status(watch->feed, status->connected, status->message);
    watch->lost = !status->connected;
    if (status->connected && !watch->created && watch->position.epoch != 0)
        send_created(watch, watch->position, 0);
}

static void on_end(void *arg, const struct lapse_error *cause)
{
    struct watch *watch = arg;
    feed_end(watch->feed, cause);
}

static const struct lapse_watch_callbacks callbacks = {
    on_event, on_resync, on_snapshot_grant, on_snapshot_lock, on_snapshot_end, on_progress, on_status, on_end};

/* --- Sharing ------------------------------------------------------------------------------------------------------ */

static void watch_stop(void *arg)
{
    struct watch *watch = arg;
    TAILQ_REMOVE(&watch->user->watches, watch, entry);
    user_client_stop_watch(watch->user, watch->watch);
}

static void watch_free(void *arg)
{
    struct watch *watch = arg;
    struct user_client *user = watch->user;
    buf_free(&watch->options);
    free(watch);
    user_client_unref(user);
}

/* Encodes the request without its position. */
static struct buf encode_scope(const struct lapse_watch_options *options)
{
    struct lapse_watch_options from_now = *options;
    struct buf text;
    from_now.epoch = from_now.revision = 0;
    from_now.snapshot = false;
    buf_init(&text, LIMIT_MESSAGE_IN);
    /* Encoding cannot fail, because the options were received in a message and fit within its limit. */
    CHECK(lapse_is_ok(codec_encode(&schema_watch_options, &from_now, &text)));
    return text;
}

static struct watch *find_watch(struct user_client *user, struct slice options, struct feed_position position)
{
    struct watch *watch;
    TAILQ_FOREACH (watch, &user->watches, entry)
        if (slice_equal(buf_slice(&watch->options), options) && feed_reaches(watch->feed, position))
            return watch;
    return NULL;
}

static void start_watch(const struct json_stream *stream, const struct lapse_watch_options *options,
                        struct console_exchange *exchange)
{
    static const struct feed_source source = {watch_stop, watch_free};
    struct watch *watch = mem_calloc(1, sizeof *watch);
    struct lapse_error error;
    watch->user = user_client_ref(exchange->user);
    watch->position = (struct feed_position){options->epoch, options->revision};
    watch->stream = *stream;
    watch->options = encode_scope(options);
    watch->feed = feed_new(&exchange->console->feeds, &source, watch, exchange);
    TAILQ_INSERT_TAIL(&watch->user->watches, watch, entry);
    if (options->snapshot)
        feed_break(watch->feed);
    if (!lapse_is_ok(lapse_watch_start(watch->user->client, options, &callbacks, watch, &watch->watch, &error)))
        feed_end(watch->feed, &error);
}

/* Adds a tab to a shared watch. A tab without a position starts after the latest event. As in every stream, its first
 * message has the start position. */
static void join_watch(struct watch *watch, struct json_stream *stream, struct feed_position position,
                       struct console_exchange *exchange)
{
    struct buf preamble;
    buf_init(&preamble, LIMIT_JSON_OUT);
    position = position.epoch == 0 ? feed_newest(watch->feed) : position;
    /* If the position is still unknown, the tab needs no preamble, because the watch has yet to send its own first
     * message. */
    if (position.epoch != 0) {
        struct buf message = encode_message(
            &(struct watch_message){.epoch = position.epoch, .has_created = true, .created = {position.revision, 0}});
        CHECK(lapse_is_ok(json_stream_event(stream, buf_slice(&message), &preamble)));
        buf_free(&message);
    }
    feed_respond(watch->feed, position, buf_slice(&preamble), exchange);
    buf_free(&preamble);
}

void watches_respond(struct json_stream *stream, struct slice message, struct console_exchange *exchange)
{
    struct lapse_watch_options options;
    struct lapse_error error;
    if (!lapse_is_ok(codec_decode(&schema_watch_options, message, &options, &error))) {
        exchange_fail(exchange, LAPSE_INVALID_ARGUMENT, "the message is not a valid WatchRequest");
        return;
    }
    const struct feed_position position = {options.epoch, options.revision};
    struct buf described = encode_scope(&options);
    struct watch *shared = options.snapshot ? NULL : find_watch(exchange->user, buf_slice(&described), position);
    if (shared != NULL)
        join_watch(shared, stream, position, exchange);
    else
        start_watch(stream, &options, exchange);
    buf_free(&described);
    codec_release(&schema_watch_options, &options);
}
