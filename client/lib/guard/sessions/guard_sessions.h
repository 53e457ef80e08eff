/* The sessions of a guard: which are open, which must be terminated, and their reports to the cluster.
 *
 *   OPEN --revocation, expiry, lock or lease expiry--> ENDING --closed--> freed
 *    | ^ \                                               | a timeout, or lapse_guard_session_failed
 *    '-'  '--closed--> freed                             '--> UNVERIFIED --closed--> freed
 *   the session *moves* if its grant expires or is completed, and another grant allows the same query
 *
 * The session of a bearer token moves only to extensions of its grant, and never outlasts the token's login.
 *
 * A session that moves because the local clock has reached its deadline stays linked to its previous grant. A
 * revocation may have been committed just before the deadline, and its event may still arrive. The session is
 * terminated if the grant's final event is REVOKED, or if a snapshot arrives instead of that event.
 *
 * An ENDING session delays the confirmation of all revisions that arrive after its termination has started. An
 * UNVERIFIED session is in the set that the guard reports (guard_exposures.h). Neither depends on what a command
 * covers.
 *
 * A session that the application closes with a failure is *abandoned*. If it is still allowed, it stays OPEN without an
 * owner, and enters the set when its access ends.
 *
 * A *deferred* session is unrecorded until it outlives its delay or its termination starts (deferred_sessions.h).
 *
 * Unrecorded sessions can share one *record*, which the cluster sees as one session (shared_records.h).
 *
 * The work that a session causes is charged to its subject (guard_shares.c).
 *
 * The sessions of one grant form a group, and a heap orders the groups by their next deadline or warning. None of these
 * functions calls the application. */
#ifndef LAPSE_CLIENT_LIB_GUARD_SESSIONS_GUARD_SESSIONS_H
#define LAPSE_CLIENT_LIB_GUARD_SESSIONS_GUARD_SESSIONS_H

#include <stdatomic.h>
#include <sys/queue.h>

#include "base/hash_table.h"
#include "base/holdings.h"
#include "base/priority_queue.h"
#include "base/time_debts.h"
#include "client/lib/guard/sessions/guard_exposures.h"
#include "client/lib/guard/sessions/guard_session_index.h"
#include "client/lib/include/lapse_guard.h"
#include "proto/grant/grant.h"

#define SESSION_ID_SIZE 16

struct handover_report;
struct handover_session;

enum session_phase { SESSION_OPEN, SESSION_ENDING, SESSION_UNVERIFIED };

struct session_group {
    UT_hash_handle hh;
    struct grant_id grant;
    struct grant_id successor; /* The grant's extension, or the grant to which a session has last moved; or zero. */
    int64_t deadline_ms;
    int64_t due_ms;      /* Cluster time of the deadline, or of the next warning before it. */
    uint32_t heap_index; /* Index in the heap, from 1; 0 if the group has no open session. */
    uint32_t n_open;
    TAILQ_HEAD(, lapse_guard_session) sessions;
    /* Sessions that have moved to another grant, but must still be terminated if this grant turns out to be revoked. */
    LIST_HEAD(, session_link) links;
};

struct session_link {
    struct lapse_guard_session *session;
    struct session_group *group;
    LIST_ENTRY(session_link) in_group;
    SLIST_ENTRY(session_link) in_session;
};

/* The cause of a termination. */
struct session_end {
    const char *reason; /* A static string. */
    const char *detail; /* The explanation for the user; the session keeps a copy. */
    uint64_t revision;  /* Revision of the cause; 0 for a deadline or an expired lease. */
    uint64_t barrier;   /* The barrier of the event that caused the termination; 0 if there is none. */
    bool moves;         /* The grant was not revoked, so its sessions may move to another grant. */
};

/* A point in time on both clocks. */
struct session_time {
    int64_t us; /* The local clock. */
    int64_t ms; /* An upper bound of cluster time. */
};

struct session_grant {
    struct grant_id id;
    int64_t deadline_ms;
};
/* Replaces `grant` with a grant without `max_uses` under which its session may continue at cluster time `time_ms`.
 * Returns false if it finds none. `may_be_slow` is as in struct guard_search. */
typedef bool (*session_find)(void *arg, const struct lapse_guard_session *session, int64_t time_ms, bool may_be_slow,
                             struct session_grant *grant);

/* Bit flags for the pending callbacks of a session. SESSION_CALL_TERMINATE stands for on_terminate_session. */
enum session_call { SESSION_CALL_TERMINATE = 1, SESSION_CALL_MOVE = 2, SESSION_CALL_WARN = 4 };

struct lapse_guard_session {
    struct lapse_guard *guard;
    void *data;
    uint8_t id[SESSION_ID_SIZE];
    uint32_t owner;            /* The result of fair_queue_owner for the subject. */
    bool pinned;               /* The session never moves by itself. */
    bool is_wide;              /* See wide_sessions.h. */
    bool unrecorded;           /* The session is not reported to the cluster, or not yet. */
    _Atomic(int64_t) until_ms; /* The grant's deadline; 0 if the session must be terminated. It needs no mutex. */
    struct grant_query query;  /* The query that admitted the session. It points into `strings`. */
    const char *description;   /* Points into `strings`. */
    struct slice grant_resource, grant_action; /* As in struct session_terms. They point into `strings`. */
    uint64_t login_signer; /* ID of the node that signed the user's login certificate, or 0; see lapse_guard_query. */
    struct guard_retainer *retainer; /* Delays the exhaustion of the grant until the session is closed; may be NULL. */
    struct session_group *group;
    TAILQ_ENTRY(lapse_guard_session) in_group;
    SLIST_HEAD(, session_link) links;
    struct session_index_entry *index_entries; /* Owned by the index. */
    uint32_t n_index_entries;
    int64_t started_ms;     /* Cluster time at which the session started under its current grant. */
    int64_t excess_move_us; /* Local time from which the session may move beyond its subject's shares. */
    int64_t warn_ms;        /* Cluster time of the next check for a warning; INT64_MAX if there is none. */
    int64_t token_until_ms; /* As in struct session_terms. `warn_ms` is never later. */
    int64_t end_ms;         /* The termination time that a warning announces. */
    enum session_phase phase;
    struct grant_id ended_grant; /* Once the session is ENDING, the grant that caused the termination. */
    const char *reason;
    char *detail;      /* The explanation of the termination for the user; NULL until the session is ENDING. */
    int64_t ending_us; /* When the session became ENDING. */
    /* Revision that caused the termination; 0 if there is none yet (a deadline or an expired lease). */
    uint64_t revision;
    uint64_t barrier;  /* The barrier of `revision`; 0 if none is known. */
    uint64_t settled;  /* The last revision that was received before the session became ENDING. */
    int64_t ending_ms; /* The cluster time of `ending_us`. */
    char *failure;     /* Why the termination is not verified; NULL if no reason is known. */
    bool is_abandoned;
    bool is_leftover;                    /* The session was adopted although no grant allowed it. */
    struct unverified_entry *unverified; /* NULL if the session is not in the unverified set. */
    struct session_share *share;         /* NULL unless the session is recorded or deferred. */
    int64_t record_us;                   /* When a deferred session becomes recorded; 0 for other sessions. */
    TAILQ_ENTRY(lapse_guard_session) in_deferred;
    struct session_record *record; /* The shared record that represents the session, or NULL. */
    LIST_ENTRY(lapse_guard_session) in_record;
    bool is_unlisted; /* The session needs a shared record but has none, so it counts in `n_unlisted`. */
    /* The session's latest start or end report; NULL if all of its reports are committed. */
    struct session_report *last_report;
    unsigned calls; /* Pending callbacks (enum session_call); nonzero while in the list `calls`. */
    TAILQ_ENTRY(lapse_guard_session) in_calls;
    TAILQ_ENTRY(lapse_guard_session) in_ending;
    char strings[];
};

/* A lapse.v1.SessionStarted or SessionEnded. It is kept until the cluster has committed or rejected it. */
struct session_report {
    STAILQ_ENTRY(session_report) entry;
    struct session_report *successor;  /* The same session's next report, which is in no list yet. */
    struct lapse_guard_session *owner; /* The session whose `last_report` this is, or NULL. */
    struct session_share *share;
    uint64_t sequence;
    bool ended;
    int64_t started_ms, ended_ms; /* Cluster times; 0 means now. */
    uint8_t session[SESSION_ID_SIZE];
    char grant[GRANT_ID_TEXT_SIZE];
    enum lapse_tool_call_outcome tool_call_outcome;
    uint64_t barrier;
    const char *description, *record, *advisory, *failure; /* These point into `strings`. */
    char strings[];
};
STAILQ_HEAD(session_reports, session_report);

/* One subject's share of the recorded sessions and of the report queue. It exists while either count is nonzero. */
struct session_share {
    UT_hash_handle hh;
    uint32_t n_sessions, n_reports;
    uint32_t n_records; /* The part of `n_sessions` that consists of shared records. */
    /* The part of `n_reports` that counts against other subjects. The remaining reports exceed the share. */
    uint32_t n_slots;
    struct session_reports ready;              /* The reports that can be sent, oldest first. */
    TAILQ_ENTRY(session_share) in_round_robin; /* Linked while `ready` is not empty. */
    char subject[];
};

/* The kinds of work for which a subject has separate shares of the guard's time. */
enum session_work {
    SESSION_WORK_START,    /* A slow search for the grant of a new session. */
    SESSION_WORK_MOVE,     /* A move, including its search. */
    SESSION_WORK_FORECAST, /* The searches for a warning, or for a session's status. */
};

/* The behaviour that depends on the application. */
struct session_options {
    /* If true, the guard waits for the application to terminate sessions. Otherwise sessions count as terminated
     * immediately. */
    bool awaited;
    bool warned; /* The application wants warnings before a deadline. */
    /* The guard reports unverified sessions to the cluster. It is false for a point that only checks access. */
    bool reports_exposures;
    bool lists_presenters; /* The reports list the presenters of sessions (E10). It requires `reports_exposures`. */
    /* The default description of how a tool call can bypass this point; "" if there is none. The string is borrowed. */
    const char *advisory;
    int64_t end_us; /* How long a session may stay ENDING before it becomes UNVERIFIED. */
    session_find find;
    void (*moved)(void *arg, struct grant_id grant, int64_t time_ms); /* Runs after a session has moved; may be NULL. */
    void *arg;                                                        /* The argument of `find` and `moved`. */
};

struct guard_sessions {
    struct session_options options;
    uint32_t n, n_recorded;       /* `n_recorded` includes the deferred sessions. */
    struct session_group *groups; /* A hash table by grant. */
    struct priority_queue heap;   /* Pointers to the groups, ordered by their next deadline or warning. */
    struct session_index index;
    TAILQ_HEAD(, lapse_guard_session) calls;
    TAILQ_HEAD(, lapse_guard_session) ending; /* The sessions in the state ENDING, oldest first. */
    uint64_t received; /* The latest revision that was applied to the cache, as in guard_state. */
    /* The current instance has received a lease. Until then, barriers may skip it, so a session may move only to an
     * extension of its grant, which the previous instance's exposure covers (rule P10 in docs/design/leases.md). */
    bool has_had_lease;
    struct guard_exposures exposures;
    TAILQ_HEAD(deferred_sessions, lapse_guard_session) deferred; /* Ordered by `record_us`. */
    /* When `deferred` is checked next, or INT64_MAX. Closing a session does not postpone the check, so that a series
     * of short sessions wakes the guard's thread only once per delay. */
    int64_t record_check_us;
    struct session_record *records_by_id, *records_by_key; /* Hash tables of the shared records. */
    uint32_t n_unlisted;
    struct session_share *shares;            /* A hash table by subject. */
    TAILQ_HEAD(, session_share) round_robin; /* The subjects that have reports to send, in round-robin order. */
    struct session_reports reports_in_flight;
    uint32_t n_reports, n_slots, n_in_flight;
    uint64_t last_sequence;
    struct holdings by_subject; /* The numbers of sessions, including unrecorded ones. */
    struct time_debts debts;
    /* The last subject whose session could not move within its shares; "" once the application has fetched it. */
    char excess_subject[LIMIT_SUBJECT + 1];
    const char *overload;      /* The last capacity that many subjects have filled, as a static string, or NULL. */
    int64_t overload_until_ms; /* The cluster time until which the guard reports `overload` as its problem. */
};

void guard_sessions_init(struct guard_sessions *sessions, const struct session_options *options);
/* Frees the contents of `sessions`, including all remaining sessions. */
void guard_sessions_free(struct guard_sessions *sessions);

struct session_terms {
    const uint8_t *restored_id;      /* The ID of a predecessor's session (guard_handover.h), otherwise NULL. */
    int64_t token_until_ms;          /* The expiry of the login that obtained the session's token, or 0. */
    const struct grant_query *query; /* The query that admitted the session; the session keeps a copy. */
    const char *description;         /* The description for the audit log; the session keeps a copy. */
    /* For a session that only verifies an identity, an access that the token's grant allows; otherwise empty. The
     * session keeps a copy, with which it finds the grant's extensions. */
    struct slice grant_resource, grant_action;
    void *data;
    uint64_t login_signer;
    bool pinned, is_wide, unrecorded;
    int64_t record_us; /* If not 0, the session is deferred until this local time. Ignored with `unrecorded`. */
};
/* Starts a session. Returns NULL if too many sessions are open, or if the subject has used up its share. */
struct lapse_guard_session *guard_sessions_begin(struct guard_sessions *sessions, const struct session_grant *grant,
                                                 const struct session_terms *terms, int64_t time_ms);
/* Moves an open session to a grant that allows its query. With `stays_linked`, the final event of its current grant can
 * still terminate it. */
void guard_sessions_move(struct guard_sessions *sessions, struct lapse_guard_session *session,
                         const struct session_grant *grant, bool stays_linked, int64_t time_ms);
/* Starts the termination of one session. `reason` is static. */
void guard_sessions_end_one(struct guard_sessions *sessions, struct lapse_guard_session *session, const char *reason,
                            const struct session_time *now);
/* Handles lapse_guard_session_close. `end` may be NULL. */
void guard_sessions_remove(struct guard_sessions *sessions, struct lapse_guard_session *session,
                           const struct lapse_guard_session_result *end, int64_t time_ms);
/* Records that an attempt to terminate the session has failed. Does nothing for an OPEN session. */
void guard_sessions_fail(struct guard_sessions *sessions, struct lapse_guard_session *session, const char *reason);

/* Handles a grant's final event: moves or terminates its sessions. Sessions that have already moved away are terminated
 * if the grant was revoked, and otherwise continue. */
void guard_sessions_end_grant(struct guard_sessions *sessions, struct grant_id grant, const struct session_end *end,
                              const struct session_time *now);
/* Starts the termination of all sessions for which `ends` returns true. */
void guard_sessions_end_matching(struct guard_sessions *sessions,
                                 bool (*ends)(void *arg, const struct lapse_guard_session *session), void *arg,
                                 const struct session_end *end, const struct session_time *now);
/* Like guard_sessions_end_matching, but may skip every session that `lock` does not deny. */
void guard_sessions_end_locked(struct guard_sessions *sessions, const struct lapse_lock *lock,
                               bool (*ends)(void *arg, const struct lapse_guard_session *session), void *arg,
                               const struct session_end *end, const struct session_time *now);
/* Starts the termination of the session with this ID, or of the sessions of the shared record with this ID. */
void guard_sessions_end_by_id(struct guard_sessions *sessions, struct slice id, const struct session_end *end,
                              const struct session_time *now);
void guard_sessions_end_all(struct guard_sessions *sessions, const struct session_end *end,
                            const struct session_time *now);
/* Handles the deadlines and warnings that are due. */
void guard_sessions_end_due(struct guard_sessions *sessions, const struct session_time *now);
/* Returns the cluster time of the next deadline or warning, or INT64_MAX if there is none. */
int64_t guard_sessions_due_ms(const struct guard_sessions *sessions);
/* Returns the deadline of the last known grant to which the session will move, or that of its own grant. It
 * follows only one move if the subject has used up its time. */
int64_t guard_sessions_last_deadline_ms(struct guard_sessions *sessions, const struct lapse_guard_session *session);

/* Marks the sessions whose termination has timed out as UNVERIFIED. Returns the time of the next timeout, or
 * INT64_MAX. */
int64_t guard_sessions_mark_overdue(struct guard_sessions *sessions, int64_t now_us);
/* Returns the newest revision R for which every session that was closing when R arrived is now terminated or
 * UNVERIFIED. */
uint64_t guard_sessions_settled(const struct guard_sessions *sessions);
/* Resets the revisions for a new instance, whose history may have lower revisions. */
void guard_sessions_reset(struct guard_sessions *sessions);
/* Reports the grants of all sessions, including unrecorded ones, so that the exposure of a closing guard lists no other
 * grants (E3). Does nothing if they are more than LIMIT_EXPOSURE_GRANTS, or if the list would be incomplete. Call it
 * at most once. */
void guard_sessions_list_grants(struct guard_sessions *sessions);
/* Returns true if a command can cover the session without covering one of the listed grants, for example because its
 * presenter is not its subject. */
bool session_is_uncovered(const struct lapse_guard_session *session);
/* Represents each such session in the unverified set, before the guard leaves. Open sessions stay open. Returns true if
 * there is such a session. */
bool guard_sessions_expose_uncovered(struct guard_sessions *sessions);
/* Returns true if the client of a canonical query has presented another SPIFFE ID than that of the subject. */
bool query_has_other_presenter(const struct grant_query *query);
/* Adds the closing sessions that have inherited a failure to the unverified set. Call it once all sessions are
 * restored, because an aggregate covers only the sessions that are already closing (E6). */
void guard_sessions_mark_failed(struct guard_sessions *sessions);
/* Returns the reason for which a session is in the unverified set. */
const char *session_failure(const struct lapse_guard_session *session);
/* Dequeues the next pending callback. Returns its session and sets `*call`, or returns NULL if none is pending. */
struct lapse_guard_session *guard_sessions_take_call(struct guard_sessions *sessions, enum session_call *call);

/* --- Groups and their heap (guard_session_groups.c) --------------------------------------------------------------- */

/* Returns the group of `grant`, or NULL. */
struct session_group *session_group_find(struct guard_sessions *sessions, struct grant_id grant);
/* Returns the group of `grant`, and creates it if necessary. The deadline may be 0 if the group is only for a link. */
struct session_group *session_group_get(struct guard_sessions *sessions, const struct session_grant *grant);
void session_group_enter(struct guard_sessions *sessions, const struct session_grant *grant,
                         struct lapse_guard_session *session);
/* Makes `extension` the successor of the group of the grant with the ID `extended`, if that grant has a group. */
void session_group_note_extension(struct guard_sessions *sessions, struct slice extended, struct grant_id extension);
/* Frees the group if it has no sessions, and no moved session still awaits its grant's final event. */
void session_group_drop(struct guard_sessions *sessions, struct session_group *group);
void session_group_set_due(struct guard_sessions *sessions, struct session_group *group, int64_t due_ms);
/* Returns the group that is due first, or NULL if no group has an open session. */
struct session_group *session_group_first_due(const struct guard_sessions *sessions);
/* Removes the group from the heap, so that its deadline is no longer tracked. */
void session_group_rest(struct guard_sessions *sessions, struct session_group *group);
void session_link_add(struct lapse_guard_session *session, struct session_group *group);
void session_link_drop(struct session_link *link);
void session_links_drop(struct guard_sessions *sessions, struct lapse_guard_session *session);

/* --- Shares (guard_shares.c) -------------------------------------------------------------------------------------- */

/* Returns the subject's share, and creates it if necessary. */
struct session_share *session_share_get(struct guard_sessions *sessions, struct slice subject);
/* Counts a new session in the shares of its subject. Returns false if one is used up, unless `is_exempt` is set. */
bool session_share_acquire(struct guard_sessions *sessions, struct lapse_guard_session *session, bool is_exempt,
                           int64_t time_ms) LAPSE_MUST_USE;
/* Removes the session from the share of recorded sessions, if it is in one. The session is unrecorded from now on. */
void session_share_release(struct guard_sessions *sessions, struct lapse_guard_session *session);
/* Counts a new report, which may exceed the share. */
void session_share_add_report(struct guard_sessions *sessions, struct session_share *share);
/* Releases a report. This may free the share. */
void session_share_remove_report(struct guard_sessions *sessions, struct session_share *share);
/* Returns whether the subject has time left for `work`. `now_us` and `began_us` are results of clock_boot_us. */
bool session_share_has_time(const struct guard_sessions *sessions, uint32_t owner, enum session_work work,
                            int64_t now_us);
/* Charges the time since `began_us`. */
void session_share_charge(struct guard_sessions *sessions, uint32_t owner, enum session_work work, int64_t began_us);
/* Records for the log that the session could not move within its subject's shares. */
void session_share_note_excess(struct guard_sessions *sessions, const struct lapse_guard_session *session);
/* Returns whether the session may move at the local time `now_us`. A move beyond the shares uses its allowance. */
bool session_share_admit_move(struct guard_sessions *sessions, struct lapse_guard_session *session,
                              int64_t now_us) LAPSE_MUST_USE;
/* Records that a subject within its share was rejected for lack of `capacity`, which is a static string. */
void session_share_note_overload(struct guard_sessions *sessions, const char *capacity, int64_t time_ms);

/* --- Shared records (guard_records.c) ----------------------------------------------------------------------------- */

/* Implements guard_session_list. */
void session_record_join(struct guard_sessions *sessions, struct lapse_guard_session *session);
/* Removes a session from its record or from `n_unlisted`, and reports the record's end after its last session.
 * `failure` is NULL if the session's work has stopped. `time_ms` is the cluster time. */
void session_record_leave(struct guard_sessions *sessions, struct lapse_guard_session *session, const char *failure,
                          int64_t time_ms);
/* Updates the records after the session has entered the group of another grant. */
void session_record_move(struct guard_sessions *sessions, struct lapse_guard_session *session, int64_t time_ms);
/* Prepares the termination of the record with this ID: it gains the other sessions with its grant and description, and
 * accepts no later ones. Returns its first session, from which `in_record` leads to the others, or NULL. */
struct lapse_guard_session *session_record_seal(struct guard_sessions *sessions, struct slice id);
/* Lets the first session of a record carry that record to the successor, as a recorded session. */
void session_record_save(const struct lapse_guard_session *session, struct handover_session *saved);
/* Reports the start of each record again, like session_reports_resend_starts. */
void session_records_resend_starts(struct guard_sessions *sessions);

/* --- Reports (guard_reports.c) ------------------------------------------------------------------------------------ */

/* Returns the longest prefix of `text` that a node accepts, with at most `max` bytes. `text` may be NULL. */
struct slice session_text(const char *text, size_t max, bool is_prose);
/* Makes a new session deferred until the local time `record_us`. */
void session_report_defer(struct guard_sessions *sessions, struct lapse_guard_session *session, int64_t record_us);
/* Makes a deferred session recorded, and queues the report of its start. Does nothing for other sessions. */
void session_report_deferred(struct guard_sessions *sessions, struct lapse_guard_session *session);
/* Records the deferred sessions that have outlived their delay. Returns when to call it again, or INT64_MAX. */
int64_t session_reports_record_due(struct guard_sessions *sessions, int64_t now_us);
/* These functions queue a session's report for the cluster, unless the session is unrecorded. */
void session_report_begin(struct guard_sessions *sessions, struct lapse_guard_session *session);
void session_report_end(struct guard_sessions *sessions, struct lapse_guard_session *session,
                        const struct lapse_guard_session_result *end, struct slice failure, int64_t time_ms);
/* Queues a predecessor's report. `previous` is the same session's preceding report, or NULL. */
struct session_report *session_report_restore(struct guard_sessions *sessions, const struct handover_report *saved,
                                              struct session_report *previous);
/* Detaches the session's reports, so that they can outlive the session. */
void session_report_unlink(struct lapse_guard_session *session);
/* Returns the oldest report of the first subject in `round_robin`, which must exist, and marks it as in flight. */
const struct session_report *session_reports_take(struct guard_sessions *sessions);
/* Frees the report in flight with this sequence number, or queues it again. */
void session_reports_conclude(struct guard_sessions *sessions, uint64_t sequence, bool must_retry);
/* Queues the reports in flight again. Call it for a new stream. */
void session_reports_requeue(struct guard_sessions *sessions);
/* Reports the open sessions again. Call it after registering as a new instance, because the cluster removes the
 * sessions of the previous instance. */
void session_reports_resend_starts(struct guard_sessions *sessions);
void session_reports_free(struct guard_sessions *sessions);

#endif
