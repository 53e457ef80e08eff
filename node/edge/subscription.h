/* A subscription: what one subscriber gets of the event ring, as a stream on one gRPC call (guarantee G7). Watches and
 * enforcement points are subscriptions with different filters.
 *
 *             the opening question is answered
 *   OPENING ----------- handler.opened -----------> STREAMING <------------------------+
 *      |                                               | the cursor fell off the ring    | last slice: snapshot_end
 *      |  subscription_snapshot                        v                                 |
 *      +-------------------------------------------> SNAPSHOT: slice by slice -----------+
 *   any of them --> ENDED (subscription_end, or the stream is closed)
 *
 * A snapshot is taken in slices while the store goes on changing. Its end carries the revision at which it *began*, and
 * the events after that revision follow from the ring: so nothing is missed, each event is sent once, and a snapshot's
 * grant that is already newer than an event says so by its own revision. No message is ever pushed at a connection that
 * isn't writable: the subscription waits, and its place in the ring is all that it holds.
 *
 * The locks, which are few compared with the grants, follow the grants. A subscriber that gets them must ignore a
 * lock's event if it already knows a newer state of that lock.
 *
 * A watch has no lease, so its progress marks must prove freshness. It is closed with UNAVAILABLE when the ring has not
 * been confirmed (ring_confirm) for LIMIT_WATCH_LAG_MS, and gets a mark only when its cursor is at the end of the ring.
 *
 * A service embeds a subscription and frees it in handler.free: when the stream is closed and every hold is given back.
 * All on the edge's loop. */
#ifndef LAPSE_NODE_EDGE_SUBSCRIPTION_H
#define LAPSE_NODE_EDGE_SUBSCRIPTION_H

#include "node/edge/edge_internal.h"
#include "node/shared/metrics.h"
#include "proto/api/encode.h"

struct subscription;

struct subscription_handler {
    /* The opening question was answered (subscription->asked): go on with subscription_stream or subscription_snapshot,
     * now or later. */
    void (*opened)(struct subscription *subscription);
    /* May be NULL. `asked` has been updated with who asks and what they may see. */
    void (*judged)(struct subscription *subscription);
    /* May be NULL. Called while OPENING, when the ring has something new or the stream is writable. */
    void (*opening)(struct subscription *subscription);
    /* Whether the subscriber gets this event; asked once for each event, in order. */
    bool (*wants)(struct subscription *subscription, const struct ring_event *event);
    /* May be NULL. Everything that could be sent for now has been sent. May send more, and may end the subscription. */
    void (*pumped)(struct subscription *subscription);
    /* May be NULL. Called periodically, while not ENDED. */
    void (*tick)(struct subscription *subscription, int64_t now_ms);
    /* May be NULL. Called once when it is ENDED, for whatever reason. */
    void (*ended)(struct subscription *subscription);
    void (*free)(struct subscription *subscription);
    bool is_point;                /* an enforcement point's */
    bool locks;                   /* its snapshots show the locks on subjects and resources, too */
    const char *shutdown_message; /* why it ends when the node stops, and what to do */
    enum metric resyncs;          /* where they are counted */
};

enum subscription_stage { SUBSCRIPTION_OPENING, SUBSCRIPTION_SNAPSHOT, SUBSCRIPTION_STREAMING, SUBSCRIPTION_ENDED };

struct subscription {
    const struct subscription_handler *handler;
    struct edge *edge;
    struct grpc_call *grpc;  /* NULL once the stream is closed */
    struct core_call *asked; /* what is wanted, and who asks; at the core, or resting here between two questions */
    enum core_op opening_op; /* asked at the beginning, and again whenever roles have changed */
    bool waits;              /* `asked` is at the core */
    struct admission_entry *entry;
    enum subscription_stage stage;
    bool writable;
    bool recheck;             /* roles have changed */
    bool scans_locks;         /* SNAPSHOT: the grants are sent */
    uint64_t epoch, revision; /* the cursor */
    uint64_t told;            /* the highest revision to which this stream has brought the subscriber */
    uint64_t snapshot_revision;
    uint32_t progress_ms; /* Interval between progress marks. For a point, each event restarts it. */
    int64_t since_us;     /* STREAMING since then: earlier events waited for the subscriber */
    int64_t sent_ms;      /* When the current interval began. */
    uint32_t holds;       /* the stream, a question at the core, and whatever the service has under way */
    /* Owned by the edge's scheduler: */
    uint64_t place;
    TAILQ_ENTRY(subscription) in_line, in_slot;
    uint32_t slot;
    int64_t due_ms; /* it gets a turn then, even if the ring has nothing new */
};

/* Begins with a stream's first message. RESOURCE_EXHAUSTED: its principal has too many; in any case the subscription
 * exists from here on and gets subscription_closed. */
lapse_result subscription_init(struct subscription *subscription, struct grpc_call *grpc, enum core_op opening_op,
                               const struct subscription_handler *handler, struct lapse_error *error) LAPSE_MUST_USE;
/* Asks the opening question; everything in `asked` is filled in. */
void subscription_open(struct subscription *subscription);

/* Checks that the subscriber's cursor (epoch, revision) can be continued. Returns NULL if so, else the reason. Either
 * way the cursor gets this cluster's epoch. */
const char *subscription_resume(struct subscription *subscription);
/* Starts streaming from the cursor. */
void subscription_stream(struct subscription *subscription);
/* Sends a snapshot, and then the events after it. `reason` NULL: the subscriber has nothing yet. */
void subscription_snapshot(struct subscription *subscription, const char *reason);

/* Sends a mark, in order with the events: everything the subscriber wants up to `revision` has been sent. */
void subscription_mark(struct subscription *subscription, uint64_t revision,
                       lapse_result (*encode)(const struct position *position, struct buf *out));
/* Sends any other message; `encoded` is the encoder's result for `bytes`, which are freed. Only small ones, which
 * always fit. */
void subscription_send(struct subscription *subscription, lapse_result encoded, struct buf *bytes);
/* How far the ring is, and what time it is, for the subscriptions of one slice (subscription_scheduler.h). */
struct subscription_progress {
    uint64_t epoch, revision;
    int64_t confirmed_ms; /* Every event that was committed before this boot time is at or below `revision`. */
    int64_t now_ms;
};
/* Its turn: sends what can be sent, and what is due by the clock. */
void subscription_turn(struct subscription *subscription, const struct subscription_progress *progress);
/* Sends what can be sent. */
void subscription_pump(struct subscription *subscription);
/* Once; later calls do nothing. */
void subscription_end(struct subscription *subscription, enum lapse_code code, const char *message);

/* gRPC's on_writable and on_close. */
void subscription_writable(struct subscription *subscription);
void subscription_closed(struct subscription *subscription);

/* The service holds, or releases, a reference to the subscription. */
void subscription_hold(struct subscription *subscription);
void subscription_release(struct subscription *subscription);

#endif
