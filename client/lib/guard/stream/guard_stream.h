/* The guard's side of the stream Enforcement.Subscribe (docs/design/leases.md).
 *
 *   CLOSED --adopt--> REGISTERING --`registered`--> ADMITTED --next message--> ESTABLISHED
 *     ^                    |                         |    |                      |    |
 *     |                    |                         |    '--leave--> LEAVING <--'    |
 *     |                    |                         |                   |            |
 *     '--------------------+-------------------------+-------------------+------------'   the request ends, or detach
 *
 * The guard cancels the request after a protocol violation, and ignores all further messages. The stream keeps its
 * state until the request has ended.
 *
 * The protocol has no timeouts. guard_failover.h decides when and where the next stream opens, and safety depends on
 * none of those decisions. A new stream of the same instance resumes after the cache's revision, and the old lease
 * stays valid until it expires. */
#ifndef LAPSE_CLIENT_LIB_GUARD_STREAM_GUARD_STREAM_H
#define LAPSE_CLIENT_LIB_GUARD_STREAM_GUARD_STREAM_H

#include "base/result.h"

struct guard_message;
struct lapse_event;
struct lapse_guard;

enum guard_stream_state {
    GUARD_STREAM_CLOSED,
    GUARD_STREAM_REGISTERING,
    /* The node has accepted the registration. The guard confirms no revision yet, because a resync may follow. */
    GUARD_STREAM_ADMITTED,
    GUARD_STREAM_ESTABLISHED,
    GUARD_STREAM_LEAVING /* The guard has deregistered, and sends no further messages. */
};

/* A request on which the guard has sent its registration. */
struct guard_attempt {
    struct grpc_request *request;
    struct link_connection *connection;
    int64_t opened_us;
    uint64_t revision; /* The revision after which the registration resumes; 0 if it requests a snapshot. */
    uint64_t ping;     /* The sequence number of a ping that was sent with the registration, or 0. */
};

/* The state of guard_send.c for one stream. */
struct guard_sender {
    bool is_full;   /* The send buffer is full, so only urgent messages are sent until the stream is writable again. */
    bool has_batch; /* A batch of uses awaits its result. */
    bool was_report_last;        /* The latest message was a session report. */
    bool has_announced_close;    /* An acknowledgement with `closing` was sent. */
    uint64_t received, enforced; /* The revisions that were acknowledged. */
    int64_t unconfirmed_us; /* Arrival time of the first event not yet confirmed as enforced; 0 if there is none. */
    int64_t pinged_us, ping_due_us;
    uint32_t pending_pings;   /* Number of pings that were sent since the node's latest message. */
    bool was_refused;         /* The latest pong did not renew the lease. */
    uint32_t retries;         /* Number of consecutive pings that followed a refusal. */
    bool has_unlisted;        /* The latest ping counted unlisted sessions. */
    int64_t reports_retry_us; /* No session report is sent before this time. */
    int64_t reports_pause_us; /* The pause after the last refused session report; 0 once a report is accepted. */
    bool may_report_denials;  /* A pong has just renewed the lease. */
    bool accepts_denial_progress, requests_denial_progress; /* As in the latest of these pongs. */
};

/* One stream. All members are zero while it is CLOSED. */
struct guard_stream {
    enum guard_stream_state state;
    struct guard_attempt attempt;
    struct lapse_error fault; /* Why the guard has cancelled the stream; its code is OK otherwise. */
    int64_t last_contact_us;  /* Arrival time of the latest message, or the time of the stream's adoption. */
    /* The latest revision that this stream has delivered, or after which it resumes. The previous stream or the second
     * stream may have advanced the cache further. */
    uint64_t delivered;
    uint64_t awaited; /* The latest revision that arrived in a message other than a pong. */
    struct guard_sender sender;
};

static inline bool guard_stream_is_admitted(const struct guard_stream *stream)
{
    return stream->state >= GUARD_STREAM_ADMITTED;
}

static inline bool guard_stream_is_cancelled(const struct guard_stream *stream)
{
    return stream->fault.code != LAPSE_OK;
}

/* Returns whether the guard may send messages other than its registration. */
static inline bool guard_stream_is_usable(const struct guard_stream *stream)
{
    return (stream->state == GUARD_STREAM_ADMITTED || stream->state == GUARD_STREAM_ESTABLISHED) &&
           !guard_stream_is_cancelled(stream);
}

/* Advances the cache by an event or a progress notice of either stream, whose order is GUARD_ORDER_NEW. An event for
 * which guard_can_apply returns false restarts the instance. */
void guard_advance(struct lapse_guard *guard, const struct guard_message *message, uint64_t revision);
bool guard_can_apply(const struct lapse_guard *guard, const struct lapse_event *event);

/* Returns the revision after which a new stream would resume, or 0 if it would request a snapshot. */
uint64_t guard_stream_resume_revision(const struct lapse_guard *guard);
/* Sends the registration on `connection`, or on the link's current connection if it is NULL, and fills `attempt`.
 * Returns false, with a NULL request, if no call could be started. */
bool guard_stream_register(struct lapse_guard *guard, struct link_connection *connection,
                           struct guard_attempt *attempt);
/* Makes `attempt` the guard's stream, which must be CLOSED. */
void guard_stream_adopt(struct lapse_guard *guard, const struct guard_attempt *attempt);
/* Sets the stream to CLOSED in any state. The caller becomes responsible for its request, if it has one. */
void guard_stream_detach(struct lapse_guard *guard);
/* Cancels the stream, unless it is closed or already cancelled. `reason` becomes the guard's status message. */
void guard_stream_cancel(struct lapse_guard *guard, const char *reason);
/* Deregisters the instance on a usable stream. `leaves_work` reports that a session may still be open. */
void guard_stream_leave(struct lapse_guard *guard, bool leaves_work);

#endif
