/* Inside of a guard: what its parts share. Nobody else includes this but their tests and benchmarks.
 *
 *   any thread                           the guard's thread (its client's: client/lib/client.h)
 *   ----------                           --------------------------------------------------
 *   lapse_guard_check                    guard_stream.c     one stream after another; what they bring goes into state,
 *                                                           locks and cache
 *     view --> state, locks, cache  <--  guard.c            look: publishes a view, then ends sessions, then
 *                                                           confirms
 *   lapse_guard_use        --lock-->     guard_send.c       what is to be said: pings, acks, reports, uses
 *   lapse_guard_session_*  --lock-->     guard_sessions.c   sessions, their groups, and how they end
 *   guard_tally_count      --list-->     guard_batches.c    the use of grants, in batches
 *
 * A *view* is what checks decide from: where the guard stands (guard_state.h), the locks and the cache. It never
 * changes; each change of where the guard stands, or of a lock, publishes a new one. What the cache drops is out of
 * sight at once, in every view. */
#ifndef LAPSE_CLIENT_LIB_GUARD_GUARD_INTERNAL_H
#define LAPSE_CLIENT_LIB_GUARD_GUARD_INTERNAL_H

#include <pthread.h>

#include "base/clock.h"
#include "client/lib/guard/guard_cache.h"
#include "client/lib/guard/guard_locks.h"
#include "client/lib/guard/guard_refusals.h"
#include "client/lib/guard/guard_sessions.h"
#include "client/lib/guard/guard_patience.h"
#include "client/lib/guard/guard_state.h"
#include "client/lib/guard/guard_tally.h"
#include "client/lib/include/lapse_guard.h"
#include "client/lib/client.h"
#include "client/rpc.h"
#include "proto/grant/principal.h"

/* The cluster's own domains, by which names are read (proto/grant/principal.h). */
struct guard_domains {
    struct guard_garbage garbage;
    size_t len;
    char text[];
};

/* The IDs of the cluster's members. Only their signers issue valid logins. */
struct guard_members {
    uint64_t ids[LIMIT_PEERS]; /* Unused entries are 0. */
};

/* Returns whether a query with this `login_signer` has to be denied. */
static inline bool guard_is_signer_removed(const struct guard_members *members, uint64_t login_signer)
{
    for (size_t i = 0; login_signer != 0 && i < LIMIT_PEERS; i++)
        if (members->ids[i] == login_signer)
            return false;
    return login_signer != 0;
}

struct guard_view {
    struct guard_garbage garbage;
    struct guard_state state;
    const struct guard_cache *cache;
    const struct guard_lock_set *locks;  /* NULL: there is none */
    const struct guard_domains *domains; /* NULL: there is none */
    struct guard_members members;
    const struct guard_settings *settings;
    struct guard_tally *tally;
    uint32_t process; /* who may decide from it: guard_process() of its guard */
    bool failed, is_denied;
    int64_t lease_expiry_us;
};

/* Decisions are counted apart from one another, so that threads don't write to the same line. */
struct guard_count {
    _Alignas(64) _Atomic(uint64_t) permitted;
    _Atomic(uint64_t) denied;
};

/* A lapse_guard_use that waits for the cluster; it lies on its caller's stack. Under the guard's lock. */
struct guard_use {
    TAILQ_ENTRY(guard_use) entry;
    pthread_cond_t changed;
    char request_id[LAPSE_REQUEST_ID_SIZE];
    struct grant_id grant;
    uint32_t count;
    bool sent;        /* on this stream */
    bool ever_sent;   /* so its outcome may be unknown */
    int64_t again_us; /* not before */
    bool ended;       /* the grant has been ended meanwhile, and not by its uses */
    bool done;        /* the two below */
    struct lapse_error outcome;
};
TAILQ_HEAD(guard_uses, guard_use);

struct guard_settings {
    char id[LIMIT_POINT_ID + 1];
    char scope[LIMIT_SCOPE_PATTERNS][LIMIT_RESOURCE + 1];
    size_t n_scope;
    uint32_t lease_ms, grants_max, use_share;
    enum lapse_termination_mode termination;
    bool incomplete_usage;
    uint32_t terminate_timeout_ms, pause_ms, max_work_ms;
    uint32_t max_stale_ms; /* as in lapse.v1.Registration */
    struct buf locations;  /* as in lapse.v1.Registration */
    char address[LIMIT_POINT_ADDRESS + 1];
    char advisory[LIMIT_ADVISORY + 1];
};

struct guard_former {
    struct guard_former *next;
    struct guard_cache *cache;
};

/* A signed head of the audit log, as it came: kept for the next registration, and for the next process. */
struct guard_head {
    uint64_t epoch, revision;
    uint8_t bytes[LIMIT_SIGNED_HEAD]; /* lapse.v1.SignedHead */
    size_t len;                       /* 0: none */
};

/* One stream; forgotten when it ends. */
struct guard_stream {
    struct grpc_request *request; /* NULL: none */
    struct link_connection *connection;
    bool admitted;
    bool settled;     /* something came after `registered`: had a resync followed, it would have been that */
    bool half_closed; /* after a goodbye */
    bool full;        /* nothing but what must be said, until it is writable */
    bool has_batch;   /* of use: sent here, and not answered */
    int64_t opened_us, heard_us, promised_us; /* promised: the newest ping that brought a promise, or its admission */
    int64_t promise_by_us; /* after a move to another node: its first promise is due; 0: it has come, or no move */
    int64_t pinged_us, ping_due_us;
    int64_t event_us; /* when the newest event came */
    int64_t late_us;  /* since the last promise the guard itself was late by so much: that is not the node's fault */
    uint64_t received, enforced; /* said here */
    uint64_t awaited;            /* the newest revision that came in another way than in a pong */
    int64_t unconfirmed_us;      /* since then there are events that are not confirmed as enforced; 0: there are none */
    uint32_t reconnect_window_ms; /* of the newest pong */
    int64_t reports_retry_us;     /* no session report is sent before this time */
    struct lapse_error fault;     /* why this side leaves it; code OK: it doesn't */
};

/* guard_batches.c. The guard's thread. */
struct guard_batches {
    struct buf bytes; /* the lapse.v1.UseBatch that is not answered yet; empty: none */
    uint64_t sequence;
    int64_t again_us, pause_us; /* after a refusal */
    int64_t round_us;           /* no collection before */
    int64_t quiet_us;           /* from then on an empty batch is sent, too */
    int64_t lost_ms;            /* when a batch was dropped last */
    bool was_busy;              /* the last round had something to do */
    bool is_collected;          /* for this round */
    bool is_closing, is_last;
    bool is_over; /* written under the guard's lock */
    struct client_task last_task;
};

struct lapse_guard {
    struct lapse_client *client;
    struct guard_reaper *reaper;
    struct guard_settings settings;
    uint32_t lease_ms; /* as the cluster has it: what was asked for, or less */
    struct guard_patience patience;
    int64_t due_us;        /* of its next turn */
    int64_t move_until_us; /* between two streams: the next one's `promise_by_us` */
    struct lapse_guard_callbacks callbacks;
    void *arg;
    uint32_t process; /* that opened it */
    _Atomic(struct guard_view *) view;
    _Atomic(int64_t) clock_shift_us; /* tests: this machine was suspended for so long */
    struct guard_count counts[GUARD_PLACES];
    struct guard_refusals *refusals;
    struct guard_tally *tally;

    pthread_mutex_t lock; /* all up to the next comment */
    pthread_cond_t changed;
    /* The published ones: changed by the guard's thread only, under the lock. */
    struct guard_cache *cache;
    struct guard_lock_set *lock_set; /* NULL: nothing is locked */
    struct guard_members members;    /* Written under the lock. */
    struct guard_domains *domains;
    struct guard_sessions sessions;
    struct lapse_guard_session *calling; /* its on_terminate_session runs */
    struct guard_uses uses;
    uint32_t n_uses;
    char message[LAPSE_ERROR_MESSAGE_SIZE];
    char endpoint[LINK_ENDPOINT_SIZE];
    uint64_t resyncs, reconnects, registrations;
    bool history_rejected, is_locked;
    struct {
        int64_t time_us, at_us; /* cluster time, as guard_state has it, outliving its instance */
    } clock;
    bool closed;

    /* The guard's thread. */
    struct client_task start_task, look_task, reload_task, close_task;
    struct pending pending;
    uv_timer_t timer;
    struct guard_state state;
    struct guard_locks *locks;
    struct guard_cache *staging; /* a snapshot that is being received */
    struct guard_former *former; /* what the application was told, and is not in the cache now */
    struct guard_locks *staging_locks;
    struct guard_stream stream;
    struct guard_batches batches;
    uint8_t instance[16], process_id[16];
    bool is_flushing; /* lapse_guard_close waits for the reports; written under the lock */
    int64_t tokens, tokens_us;
    int64_t refusals_due_us;            /* told no earlier */
    struct guard_head head;             /* the newest that was told */
    bool failed;                        /* waiting won't help */
    bool is_denied;                     /* with `failed`: the cluster has denied the registration */
    int64_t lease_expiry_us;            /* of the last lease under which any instance has decided */
    struct lapse_guard_history history; /* as it was told to the application; its key is what a new epoch needs */
    int64_t history_due_us;             /* told no earlier */
    bool changed_view;
    bool closing;
    int64_t close_by_us;
    enum lapse_guard_state told; /* to on_state; 0: nothing yet */
};

static inline int64_t guard_now_us(const struct lapse_guard *guard)
{
    return clock_boot_us() + atomic_load_explicit(&guard->clock_shift_us, memory_order_relaxed);
}

/* This process is a child of the guard's: it has none of its threads, and locks may be held for good. */
static inline bool guard_is_forked(const struct lapse_guard *guard)
{
    return guard->process != guard_process();
}

/* Why the calls that take a lock can't be served here: a fork, or, when they would wait, a callback. OK: they can. */
lapse_result guard_may_call(const struct lapse_guard *guard, bool waits, struct lapse_error *error) LAPSE_MUST_USE;

/* ---- guard_check.c: any thread */

enum lapse_guard_state guard_view_state(const struct guard_view *view, int64_t now_us);
/* Returns the time at which all sessions must end unless the lease is renewed. */
static inline int64_t guard_view_sessions_until_us(const struct guard_view *view)
{
    return view->lease_expiry_us + view->settings->max_stale_ms * 1000ll;
}
/* Returns the reason for which the guard's state requires all sessions to end, or NULL if they may continue. */
const char *guard_view_end_reason(const struct guard_view *view, int64_t now_us);
/* A caller's question, with each name in its canonical form. `query` points into this struct and to the caller's texts.
 */
struct guard_question {
    struct grant_query query;
    char subject[LIMIT_PRINCIPAL], spiffe_id[LIMIT_PRINCIPAL];
};
/* False: a name that nobody can have. */
bool guard_question_of(const struct guard_view *view, const struct lapse_guard_query *query,
                       struct guard_question *question) LAPSE_MUST_USE;
bool guard_is_locked(const struct guard_view *view, const struct grant_query *query);
/* Decides and fills `decision`. Returns the grant that it is about (to be used before guard_read_end), or NULL. With a
 * permission `question` is filled, and so is its subject, and a use is counted unless the query only asks. */
const struct guard_entry *guard_decide(const struct guard_view *view, const struct lapse_guard_query *query,
                                       int64_t now_us, struct guard_question *question,
                                       struct lapse_guard_decision *decision);
/* The same by this grant alone, whose uses aren't counted here. Under the lock, with the cache of this moment. */
const struct guard_entry *guard_decide_under(const struct guard_view *view, const struct lapse_guard_query *query,
                                             struct grant_id grant, int64_t now_us, struct guard_question *question,
                                             struct lapse_guard_decision *decision);
/* Counts it, and keeps a refusal for the cluster to know. */
void guard_decided(struct lapse_guard *guard, const struct lapse_guard_query *query,
                   const struct lapse_guard_decision *decision);
/* A use of which it isn't known whether it was spent: not permitted, and nobody's refusal. */
void guard_count_decision(struct lapse_guard *guard, bool permit);
static inline const struct guard_view *guard_view(const struct lapse_guard *guard)
{
    return atomic_load_explicit(&guard->view, memory_order_acquire);
}

/* ---- guard.c: the guard's thread */

/* Checks that begin from now on see the present state and cache. */
void guard_publish(struct lapse_guard *guard);
/* Names are read by this list from now on. What is in the cache keeps its names: none is under a new domain. */
void guard_publish_domains(struct lapse_guard *guard, const char *domains);
/* Replaces the cache and the locks with the staged snapshot. `missing_since` is the first revision that was not received
 * as an event, and 1 for a new instance. */
void guard_swap_cache(struct lapse_guard *guard, uint64_t missing_since);
/* Drops a cache that the application was told of: the next whole snapshot shows what of it is gone. Accepts NULL. */
void guard_drop_told(struct lapse_guard *guard, struct guard_cache *told);
/* `locks` have changed at that revision: checks that begin from now on see it, and sessions that are denied are ended,
 * with the lock's reason. */
void guard_publish_locks(struct lapse_guard *guard, const struct lapse_event *event);
/* Reads a SignedHead; false: it is malformed. */
bool guard_head_read(struct slice bytes, struct guard_head *head);
/* A new instance (or none, when it is fenced): denies everything from here on. */
void guard_begin_anew(struct lapse_guard *guard, bool fenced);
void guard_set_message(struct lapse_guard *guard, const char *message);
/* The last stream after lapse_guard_close is gone. */
void guard_finish(struct lapse_guard *guard);
/* As lapse_guard_open, on a thread that may have other guards; NULL: on one of its own. */
lapse_result guard_open_on(struct client_thread *thread, const struct lapse_guard_options *options,
                           const struct lapse_guard_callbacks *callbacks, void *arg, struct lapse_guard **guard,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* This moment, by what any instance of this guard has heard; the cluster's time is 0 before that, when no session can
 * be. Any thread, under the lock. */
struct session_time guard_session_time(const struct lapse_guard *guard);
/* Any thread, under the lock: sessions whose time is over, by this moment's clock, begin to end. */
void guard_end_overdue(struct lapse_guard *guard);
/* Under the lock: requests an exposure report, and with `needs_scan` a scan, as of the current revision. */
void guard_request_evidence(struct lapse_guard *guard, bool needs_scan);
/* Something happened: the guard looks after everything in the loop's next turn. Any thread. */
void guard_wake(struct lapse_guard *guard);

/* ---- guard_stream.c: the guard's thread */

extern const struct pending_ops guard_pending_ops;
/* Ends the stream: it contradicts itself, or is no use. */
void guard_stream_leave(struct lapse_guard *guard, const char *why);
/* When a stream that brings nothing is to be left; leaves it if that is now. INT64_MAX without one. */
int64_t guard_stream_doubt(struct lapse_guard *guard, int64_t now_us);
/* lapse_client.on_move: leaves the stream, if enough of the lease is left to begin another. */
bool guard_stream_on_move(void *guard, int64_t trip_us, const char *why);

/* ---- guard_send.c: the guard's thread */

/* The first message of a stream. */
void guard_registration(const struct lapse_guard *guard, struct buf *out);
/* Says what there is to be said. Returns when there is more; INT64_MAX: when something happens. */
int64_t guard_speak(struct lapse_guard *guard, int64_t now_us);
void guard_speak_acks(struct lapse_guard *guard, int64_t now_us);
void guard_deregister(struct lapse_guard *guard, bool leaves_work);
/* Takes the result of a session or exposure report. Returns false if the result is for something else. */
bool guard_reports_result(struct lapse_guard *guard, const struct guard_write_result *result);

/* ---- guard_history.c: the guard's thread */

/* What an earlier process knew; either may be empty. */
void guard_history_begin(struct lapse_guard *guard, const struct lapse_guard_history *history,
                         const struct guard_head *head);
/* A node has taken the registration. False: its history is not the one that this guard knows, or a new one that begins
 * now; the stream is left. */
bool guard_history_accept(struct lapse_guard *guard, uint64_t epoch, const struct guard_registered *registered);
/* A node says that the cluster has lost what this guard knows: deny everything, until one has it. */
void guard_history_lost(struct lapse_guard *guard);
/* Tells the application how far it is. Returns when there is more to be told. */
int64_t guard_history_tell(struct lapse_guard *guard, int64_t now_us);

/* ---- guard_batches.c: the guard's thread */

void guard_batches_init(struct lapse_guard *guard);
/* Forgets the batch that is not answered. */
void guard_batches_drop(struct lapse_guard *guard);
/* When there is something to do; if that is not after `now_us`, then `batches.bytes` is to be sent. */
int64_t guard_batches_next(struct lapse_guard *guard, int64_t now_us);
/* False: it isn't the answer to the batch. */
bool guard_batches_result(struct lapse_guard *guard, const struct guard_write_result *result);
/* On the thread that closes the guard: returns when all use is recorded, or after LIMIT_USE_CLOSE_MS. */
void guard_batches_send_last(struct lapse_guard *guard);

/* ---- guard_uses.c */

/* Under the lock: a grant has left the cache. */
void guard_uses_ended(struct lapse_guard *guard, struct grant_id grant, bool by_uses);
void guard_uses_ended_all(struct lapse_guard *guard);
/* The guard's thread. */
void guard_uses_result(struct lapse_guard *guard, const struct guard_write_result *result);
void guard_uses_new_stream(struct lapse_guard *guard);

#endif
