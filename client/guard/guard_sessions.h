/* The uses of grants that last: who is still inside, who has to leave, and what of it the cluster was told.
 *
 *   OPEN --the grant ends, its deadline, stale--> ENDING --session_ended--> gone
 *    | ^ \                                          | not in time
 *    '-'  '--session_ended--> gone                  '--> FAILED --session_ended--> gone
 *   it expires or is completed, and another grant allows the same: the session *moves* there
 *
 * A session that moves at its deadline, by our clock, is *tied* to the grant that it leaves: a revocation may have been
 * committed just before, and its event be still to come. The event of that grant's end decides: REVOKED ends the
 * session, and a snapshot without the event, too.
 *
 * A call that was only asked to stop may go on at its server. Its session is over for the application, but stays here
 * as ASKED, outside its group, until LIMIT_GUARD_ASKED_MS after its grant's end. Each lock that would have ended it gets
 * a failure, and so does each revocation of its grant, of a grant above that, and of its task. The same goes for a
 * FAILED session, until it ends.
 *
 * Sessions of one grant form a group; groups stand in a heap by when there is something to do. An ENDING session holds
 * back `enforced` below the revision that ended its grant. All functions run under the guard's lock; none calls back to
 * the application. */
#ifndef LAPSE_CLIENT_GUARD_GUARD_SESSIONS_H
#define LAPSE_CLIENT_GUARD_GUARD_SESSIONS_H

#include <stdatomic.h>
#include <sys/queue.h>

#include "client/include/lapse_guard.h"
#include "proto/grant/grant.h"

#define SESSION_ID_SIZE 16

enum session_phase { SESSION_OPEN, SESSION_ENDING, SESSION_FAILED, SESSION_ASKED };

struct session_group {
    struct session_group *next; /* in its bucket */
    struct grant_id grant;
    int64_t deadline_ms;
    int64_t due_ms; /* cluster time: its deadline, or a warning before it */
    size_t place;   /* in the heap, from 1; 0: not there, since nothing of it is open */
    uint32_t n_open;
    TAILQ_HEAD(, lapse_guard_session) sessions;
    LIST_HEAD(, session_tie) ties; /* sessions that have moved away */
};

struct session_tie {
    struct lapse_guard_session *session;
    struct session_group *group;
    LIST_ENTRY(session_tie) in_group;
    SLIST_ENTRY(session_tie) in_session;
};

/* Why sessions end. */
struct session_end {
    const char *reason; /* static */
    const char *detail; /* copied */
    uint64_t revision;  /* at which the cluster said so; 0: it has not (a deadline, or stale) */
    uint64_t barrier;   /* that the event names; 0: none */
    bool grant_ended;   /* the cluster has nothing more to say of the grant */
    bool moves;         /* the grant's time is over, nobody has taken it away: another may carry its sessions on */
    /* With `grant_ended`. Zero: there is none. */
    struct grant_id above; /* the nearest grant above that has not ended with it */
    struct grant_id task;
    bool unseen; /* events were missed, so neither is known */
};

/* A moment on both clocks. */
struct session_time {
    int64_t us; /* ours */
    int64_t ms; /* the cluster's, which has not passed this */
};

struct session_grant {
    struct grant_id id;
    int64_t deadline_ms;
};
/* Finds a grant that allows the question at that cluster time, and doesn't count its uses. */
typedef bool (*session_find)(void *arg, const struct grant_query *query, int64_t time_ms, struct session_grant *grant);

/* What the application is to be told of a session; bits. */
enum session_call { SESSION_CALL_END = 1, SESSION_CALL_MOVE = 2, SESSION_CALL_WARN = 4 };

struct lapse_guard_session {
    struct lapse_guard *guard;
    void *data;
    uint8_t id[SESSION_ID_SIZE];
    bool stays;                /* it doesn't move */
    bool unrecorded;           /* the cluster isn't told of it */
    _Atomic(int64_t) until_ms; /* its grant's deadline; 0: it has to end. Read without the lock */
    struct grant_query query;  /* what it was let in for; points into `texts` */
    const char *description;   /* likewise */
    struct session_group *group;
    TAILQ_ENTRY(lapse_guard_session) in_group;
    SLIST_HEAD(, session_tie) ties;
    int64_t began_ms; /* cluster time at which it came under its grant; 0: it began there, and is not a call */
    int64_t warn_ms;  /* when to look whether a warning is due; INT64_MAX: not any more */
    int64_t end_ms;   /* what it is warned of; ASKED: when its grant ends, or has ended */
    enum session_phase phase;
    struct grant_id ended_grant; /* whose end it is, from ENDING on */
    const char *reason;
    char *detail;             /* NULL until it is ENDING */
    int64_t ending_us;        /* since when it is ENDING */
    uint64_t revision;        /* that ended its grant, or locked it; 0: none yet (its deadline, or stale) */
    uint64_t barrier;         /* of that revision; 0: none is known */
    bool grant_ended, unseen; /* these four as in struct session_end */
    struct grant_id above, task;
    unsigned calls; /* enum session_call: in `calls` */
    TAILQ_ENTRY(lapse_guard_session) in_calls;
    TAILQ_ENTRY(lapse_guard_session) in_ending; /* ENDING, oldest first; or FAILED; or ASKED */
    bool holds;                                 /* in `holding` */
    TAILQ_ENTRY(lapse_guard_session) in_holding;
    char texts[];
};

static inline struct grant_id session_grant_of(const struct lapse_guard_session *session)
{
    return session->phase == SESSION_ASKED ? session->ended_grant : session->group->grant;
}

/* What the cluster is to be told, in order. Kept until the node has answered a ping that was sent behind it. */
struct session_report {
    STAILQ_ENTRY(session_report) entry;
    bool ended;
    int64_t began_ms, ended_ms; /* cluster time; 0: now */
    uint8_t session[SESSION_ID_SIZE];
    char grant[GRANT_ID_TEXT_SIZE];
    uint64_t ping; /* the first one behind it; once it is sent */
    enum lapse_call_verdict call_end;
    uint64_t barrier;
    const char *record, *advisory; /* behind the description */
    char description[];
};
STAILQ_HEAD(session_reports, session_report);

struct session_failure {
    STAILQ_ENTRY(session_failure) entry;
    uint64_t revision;
    uint64_t last; /* what was received when it was said first: later ends get failures of their own. 0: not said yet */
    int64_t held_us; /* since when it waits for the verdicts of calls; 0: it doesn't */
    uint64_t ping;
    int64_t said_us;
    char reason[LIMIT_RECEIPT_REASON + 1];
};
STAILQ_HEAD(session_failures, session_failure);

#define SESSION_BUCKETS 4096u

/* What they do differs with the application. */
struct session_options {
    bool awaited;         /* somebody ends sessions; otherwise they count as ended at once */
    bool warned;          /* somebody wants to hear before */
    bool calls;           /* the sessions are calls */
    const char *advisory; /* of calls that have none of their own; borrowed; "": none */
    int64_t end_us;       /* how long an end may take */
    session_find find;
    void (*moved)(void *arg, struct grant_id grant, int64_t time_ms); /* a session has; may be NULL */
    void *arg;                                                        /* of both */
};

struct guard_sessions {
    struct session_options options;
    uint32_t n, n_recorded;
    struct session_group *buckets[SESSION_BUCKETS];
    struct session_group **heap; /* 1-based */
    size_t heap_n, heap_capacity;
    TAILQ_HEAD(, lapse_guard_session) calls;
    TAILQ_HEAD(, lapse_guard_session) ending, failed;
    TAILQ_HEAD(, lapse_guard_session) holding; /* ENDING with a revision, which ascend */
    TAILQ_HEAD(, lapse_guard_session) asked;
    uint32_t n_asked;
    int64_t asked_until_ms; /* until when those count for which `asked` had no room */
    struct session_reports reports, reports_sent;
    struct session_failures failures, failures_sent;
    uint32_t n_reports;
    uint32_t n_failures;
    uint64_t failed_revision;          /* of the newest failure, until one is said */
    uint64_t said_revision, said_last; /* of the one that was said last */
};

void guard_sessions_init(struct guard_sessions *sessions, const struct session_options *options);
/* Frees all sessions, too. */
void guard_sessions_free(struct guard_sessions *sessions);

struct session_terms {
    const struct grant_query *query; /* copied */
    const char *description;         /* copied */
    void *data;
    bool stays, unrecorded;
};
/* NULL when there are too many, or too many to be told of. */
struct lapse_guard_session *guard_sessions_begin(struct guard_sessions *sessions, const struct session_grant *grant,
                                                 const struct session_terms *terms, int64_t time_ms);
/* It is over at this cluster time (0: not known): frees it. `end` may be NULL. */
void guard_sessions_remove(struct guard_sessions *sessions, struct lapse_guard_session *session,
                           const struct lapse_guard_session_end *end, int64_t time_ms);

/* The cluster says that a grant has ended: those under it, and those that were. */
void guard_sessions_end_grant(struct guard_sessions *sessions, struct grant_id grant, const struct session_end *end,
                              const struct session_time *now);
/* A task is revoked at this revision: about the calls whose grants have ended before. */
void guard_sessions_end_task(struct guard_sessions *sessions, struct grant_id task, uint64_t revision,
                             const struct session_time *now);
/* Those that `ends` is true of. */
void guard_sessions_end_those(struct guard_sessions *sessions,
                              bool (*ends)(void *arg, const struct lapse_guard_session *session), void *arg,
                              const struct session_end *end, const struct session_time *now);
void guard_sessions_end_all(struct guard_sessions *sessions, const struct session_end *end,
                            const struct session_time *now);
/* Deadlines, and warnings before them. */
void guard_sessions_end_due(struct guard_sessions *sessions, const struct session_time *now);
/* The cluster time at which the next of those comes; INT64_MAX: none. */
int64_t guard_sessions_due_ms(const struct guard_sessions *sessions);

/* Whether a call that may go on is still remembered at this cluster time. */
bool guard_sessions_any_asked(const struct guard_sessions *sessions, int64_t time_ms);

/* Those that did not end in time become FAILED. Returns when to look again; INT64_MAX: never. */
int64_t guard_sessions_look(struct guard_sessions *sessions, int64_t now_us);
/* All sessions under grants that ended up to here are ended, or reported as failed. */
uint64_t guard_sessions_enforced(const struct guard_sessions *sessions, uint64_t received);
/* The next session of which the application is to be told something, and what (not any more when this returns it); or
 * NULL. */
struct lapse_guard_session *guard_sessions_take_call(struct guard_sessions *sessions, enum session_call *call);

/* ---- Groups and their heap (guard_session_groups.c) */

/* NULL: there is none. */
struct session_group *session_group_find(struct guard_sessions *sessions, struct grant_id grant);
void session_group_enter(struct guard_sessions *sessions, const struct session_grant *grant,
                         struct lapse_guard_session *session);
/* Frees it when nothing needs it any more. */
void session_group_drop(struct guard_sessions *sessions, struct session_group *group);
void session_group_set_due(struct guard_sessions *sessions, struct session_group *group, int64_t due_ms);
/* Out of the heap: no deadline of it is waited for. */
void session_group_rest(struct guard_sessions *sessions, struct session_group *group);
void session_tie_add(struct lapse_guard_session *session, struct session_group *group);
void session_tie_drop(struct session_tie *tie);
void session_ties_drop(struct guard_sessions *sessions, struct lapse_guard_session *session);

/* ---- What to tell (guard_reports.c) */

void session_reports_init(struct guard_sessions *sessions);
void session_report_begin(struct guard_sessions *sessions, const struct lapse_guard_session *session);
void session_report_end(struct guard_sessions *sessions, const struct lapse_guard_session *session,
                        const struct lapse_guard_session_end *end, int64_t time_ms);
void session_report_failure(struct guard_sessions *sessions, uint64_t revision, const char *reason);

/* The next failure to say, after those are dropped that say nothing new; NULL: none. */
struct session_failure *session_failures_next(struct guard_sessions *sessions, uint64_t received);
/* The first of `reports`, or of `failures`, was sent, in front of that ping. */
void session_reports_sent(struct guard_sessions *sessions, uint64_t next_ping);
void session_failures_sent(struct guard_sessions *sessions, uint64_t last, uint64_t next_ping, int64_t now_us);
/* The node has answered this ping: it has all that was sent before it. */
void session_reports_confirm(struct guard_sessions *sessions, uint64_t ping, int64_t now_us);
/* A new stream: what is not confirmed is sent again, and that each open session has begun. */
void session_reports_again(struct guard_sessions *sessions);
/* Frees them. For a new instance, too: the cluster has forgotten all about the former one. */
void session_reports_forget(struct guard_sessions *sessions);

#endif
