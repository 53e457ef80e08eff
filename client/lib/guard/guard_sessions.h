/* The sessions of a guard: which are open, which must be terminated, and their reports to the cluster.
 *
 *   OPEN --the grant ends, a lock, the lease expires--> ENDING --session_ended--> freed
 *    | ^ \                                                | a timeout, or session_failed
 *    '-'  '--session_ended--> freed                       '--> UNVERIFIED --session_ended--> freed
 *   its grant expires or is completed, and another grant allows the same: the session *moves* there
 *
 * A session that moves at its deadline, by our clock, is *tied* to the grant that it leaves: a revocation may have been
 * committed just before, and its event be still to come. The event of that grant's end decides: REVOKED ends the
 * session, and a snapshot without the event, too.
 *
 * An ENDING session holds back the confirmation of all revisions that arrive after it has started to end. An UNVERIFIED
 * session is in the set that the guard reports (guard_exposures.h). Neither depends on what a command covers.
 *
 * A session that the application releases with a failure is *abandoned*. If it is still allowed, it stays OPEN without
 * an owner, and enters the set when its access ends.
 *
 * The sessions of one grant form a group, and a heap orders the groups by their next deadline or warning. All functions
 * run under the guard's lock. None calls the application. */
#ifndef LAPSE_CLIENT_LIB_GUARD_GUARD_SESSIONS_H
#define LAPSE_CLIENT_LIB_GUARD_GUARD_SESSIONS_H

#include <stdatomic.h>
#include <sys/queue.h>

#include "client/lib/guard/guard_exposures.h"
#include "client/lib/include/lapse_guard.h"
#include "proto/grant/grant.h"

#define SESSION_ID_SIZE 16

enum session_phase { SESSION_OPEN, SESSION_ENDING, SESSION_UNVERIFIED };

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
    bool moves;         /* the grant's time is over, nobody has taken it away: another may carry its sessions on */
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
enum session_call { SESSION_TOOL_CALL_OUTCOME = 1, SESSION_CALL_MOVE = 2, SESSION_CALL_WARN = 4 };

struct lapse_guard_session {
    struct lapse_guard *guard;
    void *data;
    uint8_t id[SESSION_ID_SIZE];
    bool pinned;               /* it doesn't move */
    bool unrecorded;           /* the cluster isn't told of it */
    _Atomic(int64_t) until_ms; /* its grant's deadline; 0: it has to end. Read without the lock */
    struct grant_query query;  /* The query that admitted the session; points into `strings` */
    const char *description;   /* likewise */
    uint64_t login_signer;     /* As in lapse_guard_query. */
    struct session_group *group;
    TAILQ_ENTRY(lapse_guard_session) in_group;
    SLIST_HEAD(, session_tie) ties;
    int64_t started_ms; /* cluster time at which it came under its grant */
    int64_t warn_ms;    /* when to look whether a warning is due; INT64_MAX: not any more */
    int64_t end_ms;     /* what it is warned of */
    enum session_phase phase;
    struct grant_id ended_grant; /* whose end it is, from ENDING on */
    const char *reason;
    char *detail;      /* NULL until it is ENDING */
    int64_t ending_us; /* since when it is ENDING */
    uint64_t revision; /* that ended its grant, or locked it; 0: none yet (its deadline, or stale) */
    uint64_t barrier;  /* of that revision; 0: none is known */
    uint64_t settled;  /* ENDING: the revision that the guard had received before */
    int64_t ending_ms; /* the cluster time of `ending_us` */
    char *failure;     /* why its termination is not verified; NULL: no reason is known */
    bool is_abandoned;
    struct unverified_entry *unverified; /* NULL: it is not in the set */
    struct session_report *last_report;  /* NULL: all of its reports are committed */
    unsigned calls;                      /* enum session_call: in `calls` */
    TAILQ_ENTRY(lapse_guard_session) in_calls;
    TAILQ_ENTRY(lapse_guard_session) in_ending;
    char strings[];
};

/* A lapse.v1.SessionStarted or SessionEnded. It is kept until the cluster has committed or rejected it. */
struct session_report {
    STAILQ_ENTRY(session_report) entry;
    struct session_report *successor;  /* the same session's next report, which is in no list yet */
    struct lapse_guard_session *owner; /* the session whose `last_report` this is, or NULL */
    uint64_t sequence;
    bool ended;
    int64_t started_ms, ended_ms; /* cluster time; 0: now */
    uint8_t session[SESSION_ID_SIZE];
    char grant[GRANT_ID_TEXT_SIZE];
    enum lapse_tool_call_outcome tool_call_outcome;
    uint64_t barrier;
    const char *description, *record, *advisory, *failure; /* point into `strings` */
    char strings[];
};
STAILQ_HEAD(session_reports, session_report);

#define SESSION_BUCKETS 4096u

/* What they do differs with the application. */
struct session_options {
    bool awaited;           /* somebody ends sessions; otherwise they count as ended at once */
    bool warned;            /* somebody wants to hear before */
    bool reports_exposures; /* false for a check-only point */
    const char *advisory;   /* of calls that have none of their own; borrowed; "": none */
    int64_t end_us;         /* how long an end may take */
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
    TAILQ_HEAD(, lapse_guard_session) ending; /* oldest first */
    uint64_t received;                        /* as in guard_state */
    struct guard_exposures exposures;
    struct session_reports reports, reports_in_flight;
    uint32_t n_reports, n_in_flight;
    uint64_t last_sequence;
};

void guard_sessions_init(struct guard_sessions *sessions, const struct session_options *options);
/* Frees all sessions, too. */
void guard_sessions_free(struct guard_sessions *sessions);

struct session_terms {
    const struct grant_query *query; /* copied */
    const char *description;         /* copied */
    void *data;
    uint64_t login_signer;
    bool pinned, unrecorded;
};
/* NULL when there are too many, or too many to be told of. */
struct lapse_guard_session *guard_sessions_begin(struct guard_sessions *sessions, const struct session_grant *grant,
                                                 const struct session_terms *terms, int64_t time_ms);
/* Starts the termination of one session. `reason` is static. */
void guard_sessions_end_one(struct guard_sessions *sessions, struct lapse_guard_session *session, const char *reason,
                            const struct session_time *now);
/* The application releases the session. `end` may be NULL. */
void guard_sessions_remove(struct guard_sessions *sessions, struct lapse_guard_session *session,
                           const struct lapse_guard_session_result *end, int64_t time_ms);
/* An attempt to terminate the session has failed. Does nothing for an OPEN session. */
void guard_sessions_fail(struct guard_sessions *sessions, struct lapse_guard_session *session, const char *reason);

/* The cluster says that a grant has ended: those under it, and those that were. */
void guard_sessions_end_grant(struct guard_sessions *sessions, struct grant_id grant, const struct session_end *end,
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
/* Returns the deadline of the last known grant to which the session will move, or that of its own grant. */
int64_t guard_sessions_last_deadline_ms(const struct guard_sessions *sessions,
                                        const struct lapse_guard_session *session);

/* Moves the sessions that were not terminated in time to UNVERIFIED. Returns the next such time, or INT64_MAX. */
int64_t guard_sessions_look(struct guard_sessions *sessions, int64_t now_us);
/* Returns the newest revision at whose arrival all closing sessions are now terminated or UNVERIFIED. */
uint64_t guard_sessions_settled(const struct guard_sessions *sessions);
/* Call it for a new instance, whose history may have lower revisions. */
void guard_sessions_reset(struct guard_sessions *sessions);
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

/* ---- Reports (guard_reports.c) */

/* Returns the longest prefix of `text` that a node accepts, with at most `max` bytes. `text` may be NULL. */
struct slice session_text(const char *text, size_t max, bool is_prose);
/* These queue a report, unless the session is unrecorded. */
void session_report_begin(struct guard_sessions *sessions, struct lapse_guard_session *session);
void session_report_end(struct guard_sessions *sessions, struct lapse_guard_session *session,
                        const struct lapse_guard_session_result *end, struct slice failure, int64_t time_ms);
/* Lets the session's reports outlive the session. */
void session_report_unlink(struct lapse_guard_session *session);
/* Returns the first of `reports`, which must exist, and marks it as in flight. */
const struct session_report *session_reports_take(struct guard_sessions *sessions);
/* Frees the report in flight with this sequence number, or queues it again. */
void session_reports_conclude(struct guard_sessions *sessions, uint64_t sequence, bool must_retry);
/* Call it for a new stream: queues the reports in flight again. */
void session_reports_requeue(struct guard_sessions *sessions);
/* Call it for a new instance: reports the open sessions again, because the cluster forgets them with their instance. */
void session_reports_repeat_starts(struct guard_sessions *sessions);
void session_reports_free(struct guard_sessions *sessions);

#endif
