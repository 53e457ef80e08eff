/* Distributes events from one source to any number of readers, which are browser tabs.
 *
 *   source --feed_add--> [ read by all | unread ] ---> reader --> connection
 *                                        \-----------> reader --> connection
 *
 * Each event is serialized once. It is kept for some time after the slowest reader has received it, so that a tab that
 * joins later can resume after its own last event. The source never blocks: a reader that lags too far is disconnected,
 * and then resumes after its last event.
 *
 * A source may add events on any thread. Feeds are created, joined and left on the HTTP server's thread. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_FEED_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_FEED_H

#include <pthread.h>
#include <sys/queue.h>

#include "client/integrations/console/exchange.h"
#include "proto/api/json_call.h"

struct feed;

/* All feeds of a console. */
struct feeds {
    pthread_mutex_t lock;
    TAILQ_HEAD(, feed) all;
};

/* A position in the cluster's history. Both members are 0 if there is none or it is unknown. */
struct feed_position {
    uint64_t epoch, revision;
};

struct feed_source {
    /* Stops the source if it is still running, because the last reader has left. It runs once, on the HTTP server's
     * thread. */
    void (*stop)(void *arg);
    /* Frees the source, after both `stop` and feed_end have run. */
    void (*free)(void *arg);
};

void feeds_init(struct feeds *feeds);
/* Destroys `feeds`, after all feeds have been freed. */
void feeds_destroy(struct feeds *feeds);
/* Sends a comment on idle feeds, which keeps their connections open and detects closed ones. Call it periodically. */
void feeds_keep_alive(struct feeds *feeds);

/* Creates a feed (an event stream that browser tabs share) for a new source. `exchange` is its first reader and
 * receives all events. The response starts with the first event, or is the source's error. */
struct feed *feed_new(struct feeds *feeds, const struct feed_source *source, void *arg,
                      struct console_exchange *exchange);
/* Declares that all events after `position` will be added from now on. */
void feed_begin(struct feed *feed, struct feed_position position);
/* Declares a gap in the events, which lasts until feed_begin. */
void feed_break(struct feed *feed);
/* Adds a serialized event at `position`, which is zero for an event without a position. */
void feed_add(struct feed *feed, struct slice text, struct feed_position position);
/* Like feed_add, for a message of `stream`, which proto/api/json_call.h serializes. Returns false if the message is
 * invalid. */
bool feed_add_message(struct feed *feed, struct json_stream *stream, struct slice message,
                      struct feed_position position);
/* Adds the console's own event, which reports that the connection to the cluster was lost or restored. A lost
 * connection does not cause any other event to be missed.
 *
 *   event: status
 *   data: {"connected": false, "message": "..."}
 */
void feed_add_status(struct feed *feed, bool connected, const char *message);
/* Finishes the feed. It is the source's last call, even if the source failed to start. `cause->code` is LAPSE_OK if the
 * stream is complete. */
void feed_end(struct feed *feed, const struct lapse_error *cause);

/* Returns whether the feed has all events after `position`. With a zero `position`, returns whether it still receives
 * events. */
bool feed_reaches(struct feed *feed, struct feed_position position);
/* Returns the latest position that was added. */
struct feed_position feed_newest(struct feed *feed);
/* Adds a reader, which receives `preamble` and then the events after `position`. */
void feed_respond(struct feed *feed, struct feed_position position, struct slice preamble,
                  struct console_exchange *exchange);

#endif
