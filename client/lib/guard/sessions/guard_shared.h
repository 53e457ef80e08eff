/* The state that the guard's mutex protects. */
#ifndef LAPSE_CLIENT_LIB_GUARD_SESSIONS_GUARD_SHARED_H
#define LAPSE_CLIENT_LIB_GUARD_SESSIONS_GUARD_SHARED_H

#include "client/lib/guard/sessions/guard_retainers.h"
#include "client/lib/guard/sessions/guard_sessions.h"
#include "client/lib/guard/view/guard_view.h"
#include "client/rpc.h"

/* A UseReport that waits for its result. */
struct guard_use {
    TAILQ_ENTRY(guard_use) entry;
    pthread_cond_t changed;
    char request_id[LAPSE_REQUEST_ID_SIZE];
    struct grant_id grant;
    uint32_t count;                  /* 0 exhausts a grant that has no uses left. */
    struct guard_retainer *retainer; /* A reference if the use is long-running, otherwise NULL. */
    /* If the grant was exhausted during the wait, the time from which the use is denied, and the last revision that the
     * guard may confirm until then. Otherwise INT64_MAX and UINT64_MAX. */
    int64_t permit_by_us;
    uint64_t settled;
    bool has_caller;  /* A call of lapse_guard_use waits, and frees this struct. Otherwise the guard's thread does. */
    bool sent;        /* The use request was sent on the current stream. */
    bool ever_sent;   /* The use request was sent on this or an earlier stream, so the cluster may have applied it. */
    int64_t again_us; /* Earliest time for a retry. */
    bool ended; /* The grant was removed from the cache while this call waited, for a reason other than exhaustion. */
    bool done;  /* The call has completed, and `outcome` is set. */
    struct lapse_error outcome;
};
TAILQ_HEAD(guard_uses, guard_use);

/* The state of guard_missed_locks.c. */
struct guard_missed_locks {
    struct guard_position settled; /* All locks up to here are enforced, also on the sessions of earlier processes. */
    uint64_t newest_revision;      /* The newest lock that has arrived since `settled` was set, or 0. */
    struct guard_locks *lifted;    /* NULL if there is none. */
    uint64_t dropped_revision;     /* The newest lock that did not fit into `lifted`. It denies every query. */
};

/* The inputs of a new session's decision, which may not be published yet. Only the guard's thread changes them, so it
 * can read them without the mutex (struct guard_writer). */
struct guard_current {
    struct guard_cache *cache;
    struct guard_lock_set *lock_set; /* NULL if nothing is locked. */
    struct guard_members members;
    struct guard_missed_locks missed;
    struct {
        /* An upper bound of cluster time, and the local time at which it applied. Unlike the values in guard_state,
         * they survive a reset. */
        int64_t time_us, at_us;
        int64_t reached_ms; /* guard_state.reached_ms as of the latest accepted revision. */
    } clock;
};

struct guard_shared {
    struct guard_current current;
    struct guard_sessions sessions;
    struct lapse_guard_session *calling; /* The session whose callback is running, or NULL. */
    struct guard_uses uses;
    uint32_t n_uses, n_exhaustions; /* The numbers of entries in `uses` with a positive count and with a count of 0. */
    struct guard_retainers retainers;

    /* The guard's status. */
    char message[LAPSE_ERROR_MESSAGE_SIZE];
    char endpoint[LINK_ENDPOINT_SIZE];
    char problem[LIMIT_POINT_PROBLEM + 1]; /* The last argument of lapse_guard_set_problem. */
    uint64_t resyncs, reconnects, registrations;
    bool history_rejected, is_locked;
    /* The time at which checks stop or have stopped being decided, or 0 before the first lease, and the outages that
     * ended before it. */
    int64_t deciding_until_us;
    struct guard_outages past_outages;

    /* The steps of closing. */
    bool is_leaving;          /* A handover has begun, so no session may start. */
    bool is_flushing;         /* The owner's thread is waiting for the reports. */
    bool has_sent_last_batch; /* All uses are recorded, or the guard has stopped trying. */
    bool omits_goodbye; /* Barriers must wait for the lease's expiry, because no exposure would cover some sessions. */
    bool closed;
};

/* --- guard_shared.c ----------------------------------------------------------------------------------------------- */

void guard_shared_init(struct lapse_guard *guard);
/* Frees the shared state, after guard_uses_free. */
void guard_shared_free(struct lapse_guard *guard);
void guard_set_message(struct lapse_guard *guard, const char *message);
/* Returns `now_us` on both clocks, based on the latest cluster time that any instance of this guard has received. The
 * cluster time is 0 until then, and no session can exist yet. */
struct session_time guard_current_time(const struct guard_current *current, int64_t now_us);
/* Returns the result of guard_current_time for the present moment. */
GUARD_NEEDS_MUTEX struct session_time guard_session_time(const struct lapse_guard *guard);
/* Reads the clock, and starts to terminate the sessions whose time has expired. */
GUARD_NEEDS_MUTEX void guard_end_overdue(struct lapse_guard *guard);
/* Starts the termination of the sessions that were closed without a verified termination, which makes them
 * exposures. */
GUARD_NEEDS_MUTEX void guard_end_abandoned(struct lapse_guard *guard);
/* Returns the argument `has_unlisted_presenter` of guard_cache_continues_token. */
GUARD_NEEDS_MUTEX bool guard_has_unlisted_presenter(const struct lapse_guard *guard,
                                                    const struct lapse_guard_session *session);
/* Updates the outages for the state of a new view. */
GUARD_NEEDS_MUTEX void guard_track_outages(struct lapse_guard *guard, const struct guard_state *state);

/* --- guard_api.c -------------------------------------------------------------------------------------------------- */

/* Checks that a function that takes the guard's mutex may run. Returns FAILED_PRECONDITION in a forked child, and in a
 * callback if `waits` is true. */
lapse_result guard_may_call(const struct lapse_guard *guard, bool waits, struct lapse_error *error) LAPSE_MUST_USE;

/* --- guard_uses.c ------------------------------------------------------------------------------------------------- */

/* Notifies waiting uses that a grant has left the cache; `by_uses` means that it is exhausted. */
GUARD_NEEDS_MUTEX void guard_uses_ended(struct lapse_guard *guard, const struct guard_state *state, int64_t lease_us,
                                        struct grant_id grant, bool by_uses);
GUARD_NEEDS_MUTEX void guard_uses_ended_all(struct lapse_guard *guard);
/* Handles the result of a use. */
void guard_uses_result(struct lapse_guard *guard, const struct guard_write_result *result);
GUARD_NEEDS_MUTEX void guard_uses_new_stream(struct lapse_guard *guard);
/* Queues the exhaustions that are due, and denies the uses that have delayed a confirmation for too long. Returns when
 * it must run again, or INT64_MAX. */
GUARD_NEEDS_MUTEX int64_t guard_uses_update(struct lapse_guard *guard, const struct guard_state *state, int64_t now_us);
/* Returns the last revision that the waiting uses allow the guard to confirm, or UINT64_MAX. */
GUARD_NEEDS_MUTEX uint64_t guard_uses_settled(const struct lapse_guard *guard);
/* Frees the remaining uses and retainers. */
void guard_uses_free(struct lapse_guard *guard);

#endif
