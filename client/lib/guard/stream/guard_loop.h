/* The state of the guard's main loop and of its streams. */
#ifndef LAPSE_CLIENT_LIB_GUARD_STREAM_GUARD_LOOP_H
#define LAPSE_CLIENT_LIB_GUARD_STREAM_GUARD_LOOP_H

#include "client/lib/guard/publish/guard_publish.h"
#include "client/lib/guard/stream/guard_failover.h"
#include "client/lib/guard/stream/guard_second_stream.h"
#include "client/lib/guard/stream/guard_stream.h"

/* A signed head of the audit log, as received. It is kept for the next registration and for the next process. */
struct guard_head {
    uint64_t epoch, revision;
    uint8_t bytes[LIMIT_SIGNED_HEAD]; /* An encoded lapse.v1.SignedHead. */
    size_t len;                       /* 0 if there is no head. */
};

/* The state of guard_batches.c. */
struct guard_batches {
    struct buf bytes; /* The lapse.v1.UseBatch that awaits its result; empty if there is none. */
    uint64_t sequence;
    int64_t again_us, pause_us; /* Retry time and backoff after a rejected batch. */
    int64_t round_us;           /* Earliest time for the next collection of use counts. */
    int64_t quiet_us;           /* From this time on, even an empty batch is sent. */
    int64_t lost_ms;            /* Cluster time at which a batch was last dropped. */
    bool was_busy;              /* The last collection found uses to report. */
    bool is_collected;          /* The collection of use counts for the next batch has been requested. */
    bool is_closing, is_last;
    bool is_over; /* The last batch before the guard closes is done, so no more are sent. */
};

/* The state of guard_denials.c. */
struct guard_denials {
    struct lapse_denial_progress progress; /* The latest report. Its times are 0 before the first lease. */
    int64_t started_us;
    int64_t offset_ms;   /* Cluster time minus local time, at the latest renewal of the lease. */
    int64_t sent_ms;     /* Cluster time of the latest report. */
    int64_t earliest_us; /* No report is sent before this time. */
    int64_t idle_us;     /* From this time on, even an empty report is sent. */
    /* The argument of guard_withhold_reports_from. Any thread may access this member. */
    _Atomic(int64_t) withhold_us;
};

struct guard_loop {
    struct lapse_guard *guard;
    uv_timer_t timer;
    int64_t due_us;    /* When the next iteration is due. */
    uint32_t lease_ms; /* The lease that the cluster granted; at most the requested one. */
    uint8_t instance[16];
    struct guard_stream stream;
    struct guard_second_stream second;
    struct guard_failover failover;
    struct guard_batches batches;
    struct guard_denials denials;
    int64_t tokens, tokens_us; /* The token bucket of guard_send.c, and the time of its last refill. */
    struct guard_head head;    /* The latest signed head. */
    /* The history position last passed to on_history. A new epoch is accepted only if this recovery key has signed
     * it. */
    struct lapse_guard_history history;
    int64_t history_due_us;                /* on_history is not called before this time. */
    enum lapse_guard_state reported_state; /* The state last passed to on_state; 0 before the first call. */
    bool closing;
    int64_t close_by_us;
};

static inline int64_t guard_lease_us(const struct lapse_guard *guard)
{
    return (int64_t)guard->loop->lease_ms * 1000;
}

static inline bool guard_withholds_reports(const struct lapse_guard *guard)
{
    const int64_t withhold_us = guard->loop->denials.withhold_us;
    return withhold_us != 0 && guard_now_us(guard) >= withhold_us;
}

/* --- guard_loop.c ------------------------------------------------------------------------------------------------- */

/* Creates the loop's state, and initializes the guard's tasks. */
void guard_loop_init(struct lapse_guard *guard);
void guard_loop_free(struct lapse_guard *guard);
/* Implements lapse_client.on_membership. */
void guard_loop_on_membership(void *guard);

/* --- guard_stream.c ----------------------------------------------------------------------------------------------- */

/* Parses a SignedHead. Returns false if it is malformed. */
bool guard_head_read(struct slice bytes, struct guard_head *head);
/* Empties the cache and starts a new instance, unless `fenced` is true. All checks are denied from now on. */
void guard_reset(struct lapse_guard *guard, bool fenced);
/* Completes lapse_guard_close after the last stream has closed. */
void guard_finish(struct lapse_guard *guard);

/* --- guard_send.c ------------------------------------------------------------------------------------------------- */

/* Encodes the registration, which is the first message of a stream. */
void guard_registration(const struct lapse_guard *guard, struct buf *out);
/* Sends all messages that are due. Returns when the next message is due, or INT64_MAX if none is scheduled. */
int64_t guard_send_due(struct lapse_guard *guard, int64_t now_us);
/* Sends a ping on a request that is not admitted yet, and returns its sequence number. */
uint64_t guard_send_early_ping(struct lapse_guard *guard, struct grpc_request *request, int64_t now_us);
/* Reschedules the next ping after a pong, which `is_refused` if it has not renewed the lease. */
void guard_send_on_pong(struct lapse_guard *guard, bool is_refused);
void guard_deregister(struct lapse_guard *guard, bool leaves_work);
/* Returns whether a message that is not urgent may be sent. */
bool guard_may_send(const struct lapse_guard *guard);
/* Sends a SubscribeRequest whose member `tag` is `member`. The stream must be usable. */
void guard_send_request(struct lapse_guard *guard, uint32_t tag, const struct codec_message *schema,
                        const void *member);
/* Handles the result of a session or exposure report. Returns false if the result is for another request. */
bool guard_reports_result(struct lapse_guard *guard, const struct guard_write_result *result);

/* --- guard_denials.c ---------------------------------------------------------------------------------------------- */

/* `is_inherited` means that the guard takes over from a predecessor. */
void guard_denials_init(struct lapse_guard *guard, bool is_inherited);
/* Notes that `pong` has renewed the lease, which allows a report. */
void guard_denials_on_pong(struct lapse_guard *guard, const struct guard_pong *pong);
/* Sends a report if one is due, or the last report if `is_closing`. The stream must be usable. */
void guard_denials_send(struct lapse_guard *guard, int64_t now_us, bool is_closing);

/* --- guard_history.c ---------------------------------------------------------------------------------------------- */

/* Initializes the known history from the values that an earlier process stored. Either may be empty. */
void guard_history_init(struct lapse_guard *guard, const struct lapse_guard_history *history,
                        const struct guard_head *head);
/* Checks the history of a node that has accepted the registration. Returns false and cancels the stream unless the node
 * continues the history that this guard knows. A signed new epoch also returns false, and starts a new instance. */
bool guard_history_accept(struct lapse_guard *guard, uint64_t epoch, const struct guard_registered *registered);
/* Handles a node's report that the cluster lacks history that this guard has already received. All access is denied
 * until the guard finds a node that has that history. */
void guard_history_lost(struct lapse_guard *guard);
/* Calls on_history if the position has changed and a call is due. Returns when the next call is due, or INT64_MAX. */
int64_t guard_history_notify(struct lapse_guard *guard, int64_t now_us);

/* --- guard_batches.c ---------------------------------------------------------------------------------------------- */

void guard_batches_init(struct lapse_guard *guard);
/* Discards the batch that awaits its result. */
void guard_batches_drop(struct lapse_guard *guard);
/* Returns when there is more work. If that time is not after `now_us`, the caller must send `batches.bytes`. */
int64_t guard_batches_next(struct lapse_guard *guard, int64_t now_us);
/* Handles the result of a batch. Returns false if the result is for another request. */
bool guard_batches_result(struct lapse_guard *guard, const struct guard_write_result *result);

#endif
