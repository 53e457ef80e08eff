/* Events are numbered. `first` is the number of the oldest event that is kept, and each reader has the number of its
 * next event. */
#include "client/integrations/console/feed.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/limits.h"
#include "client/integrations/console/limits.h"
#include "proto/api/json.h"

#define CHUNK (32u * 1024)

static const struct feed_position nowhere = {0, 0};

struct event {
    struct blob *text;
    struct feed_position position;
};

struct reader {
    TAILQ_ENTRY(reader) entry;
    struct feed *feed;
    struct MHD_Connection *connection;
    struct blob *preamble; /* The data that this reader receives before any event; NULL once it has been sent. */
    uint64_t next;         /* Number of the next event to send. */
    size_t offset;         /* Byte offset in the next event, or in the preamble. */
    struct feed_position seen;
    bool waits; /* The connection is suspended. */
};

struct feed {
    TAILQ_ENTRY(feed) entry; /* In `feeds`. */
    struct feeds *feeds;
    struct feed_source source;
    void *arg;

    pthread_mutex_t lock; /* Protects the remaining members. */
    /* The HTTP request that created the feed, while it waits for the first event; NULL afterwards. */
    struct console_exchange *first_exchange;
    TAILQ_HEAD(, reader) readers;
    /* Number of readers. It includes the request that created the feed, while that request waits or receives an
     * error. */
    uint32_t n_readers;
    struct event *events;
    size_t n, capacity, bytes;
    struct console_charge charge; /* Charges `bytes` to the user of all readers. */
    uint64_t first;
    struct feed_position newest;
    /* The feed has all events after this position; the epoch is 0 if the position is unknown. */
    struct feed_position from;
    uint64_t from_number; /* Number of the event after `from`. */
    bool broken;          /* True between feed_break and feed_begin. */
    bool silent;          /* Nothing was added since the last feeds_keep_alive. */
    bool ended, left;     /* The source has finished (`ended`), and all readers have disconnected (`left`). */
};

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

void feeds_init(struct feeds *feeds)
{
    CHECK(pthread_mutex_init(&feeds->lock, NULL) == 0);
    TAILQ_INIT(&feeds->all);
}

void feeds_destroy(struct feeds *feeds)
{
    CHECK(TAILQ_EMPTY(&feeds->all));
    CHECK(pthread_mutex_destroy(&feeds->lock) == 0);
}

void feeds_keep_alive(struct feeds *feeds)
{
    struct feed *feed;
    CHECK(pthread_mutex_lock(&feeds->lock) == 0);
    TAILQ_FOREACH (feed, &feeds->all, entry) {
        CHECK(pthread_mutex_lock(&feed->lock) == 0);
        bool silent = feed->silent && !feed->ended;
        feed->silent = true;
        CHECK(pthread_mutex_unlock(&feed->lock) == 0);
        if (silent)
            feed_add(feed, slice_str(JSON_STREAM_ALIVE), nowhere);
    }
    CHECK(pthread_mutex_unlock(&feeds->lock) == 0);
}

struct feed *feed_new(struct feeds *feeds, const struct feed_source *source, void *arg,
                      struct console_exchange *exchange)
{
    struct feed *feed = mem_calloc(1, sizeof *feed);
    feed->feeds = feeds;
    feed->source = *source;
    feed->arg = arg;
    feed->first_exchange = exchange;
    feed->n_readers = 1;
    charge_init(&feed->charge, exchange->charge.shares, exchange->charge.subject);
    TAILQ_INIT(&feed->readers);
    CHECK(pthread_mutex_init(&feed->lock, NULL) == 0);
    CHECK(pthread_mutex_lock(&feeds->lock) == 0);
    TAILQ_INSERT_TAIL(&feeds->all, feed, entry);
    CHECK(pthread_mutex_unlock(&feeds->lock) == 0);
    exchange_wait(exchange);
    return feed;
}

static void feed_free(struct feed *feed)
{
    CHECK(pthread_mutex_lock(&feed->feeds->lock) == 0);
    TAILQ_REMOVE(&feed->feeds->all, feed, entry);
    CHECK(pthread_mutex_unlock(&feed->feeds->lock) == 0);
    feed->source.free(feed->arg);
    for (size_t i = 0; i < feed->n; i++)
        blob_unref(feed->events[i].text);
    free(feed->events);
    (void)charge_set(&feed->charge, CONSOLE_OUTPUT, 0);
    CHECK(pthread_mutex_destroy(&feed->lock) == 0);
    free(feed);
}

/* --- Stored events ------------------------------------------------------------------------------------------------ */

static void wake_readers(struct feed *feed)
{
    struct reader *reader;
    TAILQ_FOREACH (reader, &feed->readers, entry)
        if (reader->waits) {
            reader->waits = false;
            MHD_resume_connection(reader->connection);
        }
}

/* Returns the number of the next event of the slowest reader. */
static uint64_t slowest_position(const struct feed *feed)
{
    const struct reader *reader;
    uint64_t next = feed->first + feed->n;
    TAILQ_FOREACH (reader, &feed->readers, entry)
        next = reader->next < next ? reader->next : next;
    return next;
}

/* Drops the oldest events before the number `end`, until at most `bytes_max` remain. */
static void drop_events(struct feed *feed, uint64_t end, size_t bytes_max)
{
    size_t drop = 0;
    for (; drop < feed->n && feed->first + drop < end && feed->bytes > bytes_max; drop++) {
        struct event *event = &feed->events[drop];
        if (event->position.epoch == feed->from.epoch && event->position.revision > feed->from.revision)
            feed->from.revision = event->position.revision;
        feed->bytes -= event->text->len;
        blob_unref(event->text);
    }
    feed->n -= drop;
    feed->first += drop;
    memmove(feed->events, feed->events + drop, feed->n * sizeof *feed->events);
}

/* Enforces the size limits. It drops events down to half the limit, so that the remaining ones are rarely moved. */
static void drop_old(struct feed *feed)
{
    if (feed->bytes > LIMIT_CONSOLE_RETAINED_BYTES)
        drop_events(feed, feed->bytes > LIMIT_CONSOLE_UNREAD_BYTES ? UINT64_MAX : slowest_position(feed),
                    LIMIT_CONSOLE_RETAINED_BYTES / 2);
    if (charge_set(&feed->charge, CONSOLE_OUTPUT, feed->bytes))
        return;
    (void)charge_report_excess(&feed->charge, CONSOLE_OUTPUT);
    drop_events(feed, UINT64_MAX, LIMIT_CONSOLE_SLOT_BYTES);
    (void)charge_set(&feed->charge, CONSOLE_OUTPUT, feed->bytes);
}

void feed_begin(struct feed *feed, struct feed_position position)
{
    CHECK(pthread_mutex_lock(&feed->lock) == 0);
    feed->from = position;
    feed->from_number = feed->first + feed->n;
    feed->broken = false;
    CHECK(pthread_mutex_unlock(&feed->lock) == 0);
}

void feed_break(struct feed *feed)
{
    CHECK(pthread_mutex_lock(&feed->lock) == 0);
    feed->broken = true;
    CHECK(pthread_mutex_unlock(&feed->lock) == 0);
}

/* --- Readers ------------------------------------------------------------------------------------------------------ */

bool feed_reaches(struct feed *feed, struct feed_position position)
{
    CHECK(pthread_mutex_lock(&feed->lock) == 0);
    bool reaches =
        !feed->ended && !feed->left && !feed->broken &&
        (position.epoch == 0 || (position.epoch == feed->from.epoch && position.revision >= feed->from.revision));
    CHECK(pthread_mutex_unlock(&feed->lock) == 0);
    return reaches;
}

/* Returns the next data to send, or NULL if there is none yet. */
static const struct blob *text_of(const struct reader *reader)
{
    const struct feed *feed = reader->feed;
    if (reader->preamble != NULL)
        return reader->preamble;
    return reader->next < feed->first + feed->n ? feed->events[reader->next - feed->first].text : NULL;
}

/* Copies at most `max` pending bytes to `out`, and returns their number. */
static size_t copy_pending(struct reader *reader, char *out, size_t max)
{
    const struct feed *feed = reader->feed;
    const struct blob *text;
    size_t taken = 0;
    while (taken < max && (text = text_of(reader)) != NULL) {
        struct feed_position position =
            reader->preamble != NULL ? nowhere : feed->events[reader->next - feed->first].position;
        /* Skip the events that the reader's tab had already received before it joined this feed. */
        bool seen =
            position.epoch != 0 && position.epoch == reader->seen.epoch && position.revision <= reader->seen.revision;
        size_t left = seen ? 0 : text->len - reader->offset;
        size_t fits = left < max - taken ? left : max - taken;
        memcpy(out + taken, text->data + reader->offset, fits);
        taken += fits;
        reader->offset += fits;
        if (fits == left) {
            reader->offset = 0;
            reader->next += reader->preamble == NULL;
            blob_unref(reader->preamble);
            reader->preamble = NULL;
        }
    }
    return taken;
}

/* Supplies the next bytes to libmicrohttpd, or suspends the connection if there are none. */
static ssize_t on_read(void *arg, uint64_t position, char *out, size_t max)
{
    struct reader *reader = arg;
    struct feed *feed = reader->feed;
    ssize_t result = MHD_CONTENT_READER_END_WITH_ERROR;
    (void)position;
    CHECK(pthread_mutex_lock(&feed->lock) == 0);
    if (reader->next >= feed->first) {
        result = (ssize_t)copy_pending(reader, out, max);
        if (result == 0 && feed->ended)
            result = MHD_CONTENT_READER_END_OF_STREAM;
        reader->waits = result == 0;
    }
    if (reader->waits)
        MHD_suspend_connection(reader->connection);
    CHECK(pthread_mutex_unlock(&feed->lock) == 0);
    return result;
}

static void drop_reader(void *arg)
{
    struct feed *feed = arg;
    CHECK(pthread_mutex_lock(&feed->lock) == 0);
    bool last = --feed->n_readers == 0;
    CHECK(pthread_mutex_unlock(&feed->lock) == 0);
    if (last) {
        /* The source may finish concurrently. The side that finishes second frees the feed. */
        feed->source.stop(feed->arg);
        CHECK(pthread_mutex_lock(&feed->lock) == 0);
        feed->left = true;
        bool has_ended = feed->ended;
        CHECK(pthread_mutex_unlock(&feed->lock) == 0);
        if (has_ended)
            feed_free(feed);
    }
}

static void on_response_freed(void *arg)
{
    struct reader *reader = arg;
    struct feed *feed = reader->feed;
    CHECK(pthread_mutex_lock(&feed->lock) == 0);
    TAILQ_REMOVE(&feed->readers, reader, entry);
    CHECK(pthread_mutex_unlock(&feed->lock) == 0);
    blob_unref(reader->preamble);
    free(reader);
    drop_reader(feed);
}

/* Adds a reader, and responds with its event stream. Call it with the feed's lock held. */
static void attach_reader(struct feed *feed, const struct reader *reader, struct console_exchange *exchange)
{
    struct reader *added = mem_alloc(sizeof *added);
    *added = *reader;
    added->feed = feed;
    added->connection = exchange->connection;
    TAILQ_INSERT_TAIL(&feed->readers, added, entry);
    exchange_respond_with(
        exchange, MHD_HTTP_OK,
        MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, CHUNK, on_read, added, on_response_freed));
    exchange_add_header(exchange, MHD_HTTP_HEADER_CONTENT_TYPE, "text/event-stream");
    exchange_add_header(exchange, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
}

void feed_respond(struct feed *feed, struct feed_position position, struct slice preamble,
                  struct console_exchange *exchange)
{
    CHECK(pthread_mutex_lock(&feed->lock) == 0);
    const struct reader reader = {.preamble = preamble.len == 0 ? NULL : blob_new(preamble),
                                  .next = feed->from_number > feed->first ? feed->from_number : feed->first,
                                  .seen = position};
    feed->n_readers++;
    attach_reader(feed, &reader, exchange);
    CHECK(pthread_mutex_unlock(&feed->lock) == 0);
}

struct feed_position feed_newest(struct feed *feed)
{
    CHECK(pthread_mutex_lock(&feed->lock) == 0);
    struct feed_position newest = feed->newest;
    CHECK(pthread_mutex_unlock(&feed->lock) == 0);
    return newest;
}

/* --- Adding events ------------------------------------------------------------------------------------------------ */

/* Removes and returns the exchange that waits for the first event. Call it with the feed's lock held. */
static struct console_exchange *take_first(struct feed *feed)
{
    struct console_exchange *first = feed->first_exchange;
    feed->first_exchange = NULL;
    return first;
}

void feed_add(struct feed *feed, struct slice text, struct feed_position position)
{
    CHECK(pthread_mutex_lock(&feed->lock) == 0);
    struct console_exchange *first = take_first(feed);
    ARRAY_GROW(feed->events, feed->n, feed->capacity);
    feed->events[feed->n++] = (struct event){blob_new(text), position};
    feed->bytes += text.len;
    feed->newest = position.epoch == 0 ? feed->newest : position;
    feed->silent = false;
    if (first != NULL)
        attach_reader(feed, &(struct reader){.next = feed->first}, first);
    drop_old(feed);
    wake_readers(feed);
    CHECK(pthread_mutex_unlock(&feed->lock) == 0);
    if (first != NULL)
        exchange_resume(first);
}

bool feed_add_message(struct feed *feed, struct json_stream *stream, struct slice message,
                      struct feed_position position)
{
    struct buf text;
    buf_init(&text, LIMIT_JSON_OUT);
    bool is_valid = lapse_is_ok(json_stream_event(stream, message, &text));
    if (is_valid)
        feed_add(feed, buf_slice(&text), position);
    buf_free(&text);
    return is_valid;
}

void feed_add_status(struct feed *feed, bool connected, const char *message)
{
    struct buf text;
    buf_init(&text, LIMIT_JSON_OUT);
    CHECK(lapse_is_ok(
              buf_printf(&text, "event: status\ndata: {\"connected\":%s,\"message\":", connected ? "true" : "false")) &&
          lapse_is_ok(json_of_text(slice_str(message), &text)) && lapse_is_ok(buf_append(&text, "}\n\n", 3)));
    feed_add(feed, buf_slice(&text), nowhere);
    buf_free(&text);
}

/* A request that is waiting for the first event gets the error as its response, and keeps the feed alive until that
 * response is sent. */
void feed_end(struct feed *feed, const struct lapse_error *cause)
{
    struct buf last;
    buf_init(&last, LIMIT_JSON_OUT);
    CHECK(lapse_is_ok(json_stream_end(cause->code, cause->code == LAPSE_OK ? "" : cause->message, NULL, &last)));
    CHECK(pthread_mutex_lock(&feed->lock) == 0);
    struct console_exchange *refused = cause->code == LAPSE_OK ? NULL : take_first(feed);
    CHECK(pthread_mutex_unlock(&feed->lock) == 0);
    feed_add(feed, buf_slice(&last), nowhere);
    buf_free(&last);
    if (refused != NULL) {
        exchange_fail(refused, cause->code, cause->message);
        refused->work = feed;
        refused->free_work = drop_reader;
    }
    CHECK(pthread_mutex_lock(&feed->lock) == 0);
    feed->ended = true;
    bool left = feed->left;
    wake_readers(feed);
    CHECK(pthread_mutex_unlock(&feed->lock) == 0);
    if (refused != NULL)
        exchange_resume(refused);
    if (left)
        feed_free(feed);
}
