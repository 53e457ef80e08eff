/* The guard's side of Enforcement.OpenSecondStream, which delivers the same events as the first stream through the
 * standby node (rule P11 in docs/design/leases.md).
 *
 *   CLOSED --the guard has a lease and a standby connection--> OPENING --first message--> OPEN
 *     ^                                                           |                        |
 *     '------------ the request ends ------------ CANCELLED <-----+------------------------'
 *
 * The stream only advances the cache and carries confirmations. Whatever goes wrong with it only closes it, so it never
 * causes a denial. If its connection becomes the current one, it stays open until the first stream has caught up
 * there. */
#ifndef LAPSE_CLIENT_LIB_GUARD_STREAM_GUARD_SECOND_STREAM_H
#define LAPSE_CLIENT_LIB_GUARD_STREAM_GUARD_SECOND_STREAM_H

#include <stdbool.h>
#include <stdint.h>

struct lapse_guard;

enum guard_second_stream_state {
    GUARD_SECOND_CLOSED,
    GUARD_SECOND_OPENING,
    GUARD_SECOND_OPEN,
    GUARD_SECOND_CANCELLED /* The guard ignores all further messages. */
};

struct guard_second_stream {
    enum guard_second_stream_state state;
    bool is_offered; /* The latest pong has offered a second stream. */
    /* The stream is not opened before `not_before_us`. `backoff_us` grows with each failure, and starts at 0. */
    int64_t not_before_us, backoff_us;

    /* The remaining members are valid unless the stream is CLOSED. */
    struct grpc_request *request;
    struct link_connection *connection;
    int64_t opened_us;
    uint64_t delivered; /* The latest revision that this stream has delivered, or after which it starts. */
    uint64_t confirmed;
    /* While it is above `delivered`, an event that the first stream has delivered at `expected_us`. */
    uint64_t expected;
    int64_t expected_us;
    bool has_failed; /* The guard has cancelled the stream for a reason that may recur. */
};

/* Opens or closes the stream if that is due, and sends its confirmation. Call it in each iteration, after the guard has
 * advanced `enforced`. The guard's pings make iterations frequent enough for its timeouts. */
void guard_second_stream_update(struct lapse_guard *guard, int64_t now_us);
/* Cancels the stream, if there is one. Call it before a snapshot and when the instance ends. */
void guard_second_stream_cancel(struct lapse_guard *guard);
/* Records that the first stream has delivered an event. */
void guard_second_stream_expect(struct lapse_guard *guard, uint64_t revision);
/* Handles a pong of the first stream, which has arrived `trip_us` after its ping. */
void guard_second_stream_on_pong(struct lapse_guard *guard, bool is_offered, int64_t trip_us);

#endif
