/* Decides when and where the guard opens a stream (docs/design/network.md#surviving-a-network-interruption). These
 * heuristics affect only availability: they never change the lease, the cache or a confirmed revision.
 *
 *   the stream's next step is overdue    also register at other nodes (guard_hedge.c); no timeout closes a stream
 *   the link prefers another node        cancel the stream, if enough of the lease remains
 *   the stream has closed                reconnect at once on the standby connection; without one, after a backoff
 *                                        or within the window of a failed node's points
 *   an error needs an operator           report FAILED, and reconnect after 5 s
 *
 * guard_stream.c reports the stream's progress through the functions guard_failover_on_*. guard_timeouts.h computes the
 * durations. */
#ifndef LAPSE_CLIENT_LIB_GUARD_STREAM_GUARD_FAILOVER_H
#define LAPSE_CLIENT_LIB_GUARD_STREAM_GUARD_FAILOVER_H

#include "base/limits.h"
#include "client/lib/client.h"
#include "client/lib/guard/stream/guard_stream.h"
#include "client/lib/guard/stream/guard_timeouts.h"
#include "client/rpc.h"

/* The wait for the stream's next step. It restarts whenever a stream opens or closes. */
struct guard_wait {
    /* Time of the latest step: the loss of the previous stream, the opening, the admission, the end of a snapshot, or
     * the arrival of a lease renewal. */
    int64_t step_us;
    int64_t event_us; /* Arrival time of the latest event. */
    int64_t late_us;  /* How long the guard's thread was delayed since the last lease renewal. It extends the wait. */
    /* The period over which points spread their reconnects if this node fails, as announced in the latest pong. */
    uint32_t reconnect_window_ms;
    bool is_overdue; /* The guard's status message reports the timeout. */
};

/* A registration on a further connection, in parallel to an overdue stream. */
struct guard_hedge {
    struct guard_attempt attempt; /* Its request is NULL if this slot is unused. */
    bool is_cancelled, has_timed_out;
};

struct guard_failover {
    int64_t started_us;               /* When the guard started its first registration. */
    struct pending_operation pending; /* Waits for the link while there is no stream. */
    struct guard_timeouts timeouts;
    struct guard_wait wait;
    struct guard_hedge hedges[LIMIT_PEERS];
};

/* How a stream has ended. */
struct guard_stream_end {
    struct link_connection *connection;
    enum lapse_code code; /* INTERNAL if the guard has cancelled the stream. */
    bool was_admitted, was_cancelled;
};

/* --- guard_failover.c --------------------------------------------------------------------------------------------- */

/* Schedules the first stream. */
void guard_failover_start(struct lapse_guard *guard);
/* Tries other nodes while the stream is overdue. Returns when to call it again, or INT64_MAX. */
int64_t guard_failover_check(struct lapse_guard *guard, int64_t now_us);
/* Implements lapse_client.on_move. Cancels the stream and returns true if enough of the lease remains to open a new
 * stream. */
bool guard_failover_on_move(void *guard, int64_t trip_us, const char *reason);

void guard_failover_on_adopted(struct lapse_guard *guard);
void guard_failover_on_admitted(struct lapse_guard *guard);
void guard_failover_on_event(struct lapse_guard *guard);
void guard_failover_on_snapshot_end(struct lapse_guard *guard);
void guard_failover_on_pong(struct lapse_guard *guard, const struct guard_pong *pong);
/* Returns the connection of a closed stream to the link, which keeps it or tries another node. */
void guard_failover_on_closed(struct lapse_guard *guard, const struct guard_stream_end *end);
/* Schedules the next stream, after guard_failover_on_closed. */
void guard_failover_reconnect(struct lapse_guard *guard, const struct guard_stream_end *end);

/* --- guard_hedge.c ------------------------------------------------------------------------------------------------ */

/* Implements lapse_client.on_hedge. */
void guard_hedge_start(void *guard, struct link_connection *connection);
/* Handles a message for a request other than the guard's stream. Returns true if the request is now that stream. */
bool guard_hedge_on_message(struct lapse_guard *guard, struct grpc_request *request);
void guard_hedge_on_end(struct lapse_guard *guard, struct grpc_request *request, enum lapse_code code);
/* Cancels the hedges at the endpoint of `connection`, or all hedges if it is NULL. */
void guard_hedge_cancel(struct lapse_guard *guard, const struct link_connection *connection);
/* Cancels all hedges, and closes their connections. */
void guard_hedge_stop(struct lapse_guard *guard);
bool guard_hedge_is_running(const struct lapse_guard *guard);
/* Cancels the hedges that have timed out. Returns the time of the next timeout, or INT64_MAX. */
int64_t guard_hedge_expire(struct lapse_guard *guard, int64_t now_us);

#endif
