/* The guard: an enforcement point in your own process. It keeps the grants of its scope in memory, decides without the
 * network in well under a microsecond, and denies everything when it can no longer know.
 *
 *   struct lapse_guard_options options = {.client = {.endpoints = ..., ...}, .id = "orders-db-1",
 *                                         .scope = (const char *const[]){"db/prod/orders"}, .n_scope = 1};
 *   struct lapse_guard_query query = {.subject = "user:dev1", .resource = "db/prod/orders",
 *                                     .action = "read"};
 *   struct lapse_guard_decision decision;
 *   struct lapse_guard *guard;
 *   struct lapse_error error;
 *
 *   if (!lapse_is_ok(lapse_guard_open(&options, &callbacks, arg, &guard, &error)))
 *       errx(1, "%s", error.message);
 *   if (!lapse_is_ok(lapse_guard_wait_ready(guard, 5000, &error)))
 *       errx(1, "%s", error.message);
 *   if (lapse_guard_check(guard, &query, &decision))
 *       serve();
 *   else
 *       refuse(decision.verdict);
 *
 * What a revocation means here. When the cluster revokes a grant, the guard denies it at once, has the sessions under
 * it ended (on_end_session), and confirms. If it is cut off for longer than its lease, it denies everything by itself,
 * and the cluster counts on that. So a revocation that was confirmed holds here, whatever happened to this process, to
 * its machine or to the network. A lock on a subject or a resource means the same until it is lifted: what it concerns
 * is denied (LOCKED), its sessions are ended, and the grants stay.
 *
 * A forked child has a copy of what its parent knows, and none of the threads by which it hears of revocations: there
 * every check is denied (FAILED) from its first moment on, calls answer FAILED_PRECONDITION, and closing does nothing.
 * So fork first, and open a guard, with an id of its own, in each child that checks. (fork, that is: what calls clone
 * itself must not check afterwards.)
 *
 * Conventions are those of lapse.h. Time is this machine's CLOCK_BOOTTIME, and what that missed in a pause: a machine
 * that was suspended or paused for long wakes up denying. */
#ifndef LAPSE_GUARD_H
#define LAPSE_GUARD_H

#include "lapse.h"

#ifdef __cplusplus
extern "C" {
#endif

struct lapse_guard;
struct lapse_guard_session;

/* How far the cluster's history goes that a guard has seen. A cluster that was put back to an earlier state doesn't have it,
 * and may permit what was revoked: the guard denies everything then (FAILED), until a node shows a history that goes on from
 * here, or a restore that the recovery key has signed. */
struct lapse_guard_history {
    uint64_t epoch, revision;
    uint8_t hash[32];         /* of the audit chain there; all zero: not known */
    uint8_t recovery_key[32]; /* the public half; all zero: the cluster has none */
};

/* A location where an enforcement point's work runs, and where a later process can find that work. */
struct lapse_guard_location {
    const char *pattern; /* one of the patterns in `scope` */
    /* For example a host and state directory, or a database server and role; one line of at most 256 bytes. Two processes
     * may use the same name only if each of them can find all work of the other one. */
    const char *name;
};

struct lapse_guard_options {
    /* calls_max is not used; keepalive_ms 0: 2000, and two fifths of a lease that is longer than 5 s */
    struct lapse_client_options client;
    const char *id;           /* of this enforcement point, unique in the cluster; at most 64 bytes */
    const char *const *scope; /* resources that it guards: paths or subtrees; 1 to 8 */
    size_t n_scope;
    uint32_t lease_ms;   /* how long it may decide without hearing from the cluster; 0: 3000; 1000 to 60,000. The
                            cluster may allow less (limits.lease-ms-max of its nodes), and that holds */
    uint32_t grants_max; /* in the cache; past it the guard denies and says so; 0: 1,000,000 */
    uint32_t use_share;  /* uses of a grant with max_uses that are taken at a time; 0: 1. What is left of a share when
                            the grant ends is lost */
    /* The sessions that this point terminates when access ends. All values but NOTHING need on_end_session. Use ALWAYS only
     * if no work can continue while this process is dead or frozen: the application only forwards data, and calls
     * lapse_guard_session_may_pass before each write. With SESSIONS and ASKS, the point's absence opens an exposure. */
    enum lapse_termination_mode termination;
    /* Terminates all sessions when the guard's lease expires; ALWAYS implies it. Otherwise a session continues until its grant's
     * deadline or `max_stale_ms`. In both cases the guard admits nothing without a lease, and it terminates all sessions
     * when it is FENCED or the cluster denies its registration. */
    bool end_sessions_when_stale;
    /* How long sessions continue after the lease has expired; at most 30 days. 0: `max_work_ms` if that is set, and otherwise
     * 30 days. It must be 0 if sessions are terminated when the lease expires. */
    uint32_t max_stale_ms;
    /* The locations that on_scan covers; copied. A scan resolves an absent instance's exposure only for the patterns whose
     * locations it shares with that instance. */
    const struct lapse_guard_location *locations;
    size_t n_locations;
    /* No work lasts longer than this after the point has lost control of it. The cluster attests an exposure when this time
     * has passed, and for an absent instance also `max_stale_ms`. 0: there is no limit; otherwise 1 s to 30 days. */
    uint32_t max_work_ms;
    /* A session that is not terminated this long after on_end_session becomes an exposure; 0: 2000. With ALWAYS at most
     * 10,000: a revocation waits so much longer for this point when it is silent. */
    uint32_t session_end_ms;
    /* The longest time for which this machine may be stopped together with all its clocks (moved to another host, saved
     * with its memory); at most 10,000. A revocation waits so much longer for this point when it is silent, and
     * grants end here so much before their deadlines. A plain pause is noticed on x86-64, and needs nothing here. 0: never. */
    uint32_t pause_ms;
    /* The newest head of the audit log that an earlier process was told (on_head); empty: none. A cluster that doesn't
     * know it any more has lost or changed history: the guard then denies everything (FAILED), until a node has it. */
    struct lapse_bytes head;
    /* What an earlier process has told last (on_history); copied. NULL: nothing, and this guard believes whichever history
     * it finds first. */
    const struct lapse_guard_history *history;
    /* Where programs reach what this point guards: "postgresql://HOST:PORT", at most 256 bytes of printable ASCII without
     * blanks. Told to those who have a grant there (lapse_find_points). NULL: nowhere. */
    const char *address;
    /* People get in without this guard being asked, so it doesn't see all use: no grant in its scope is ever reported
     * as never used. */
    bool misses_use;
    /* Why users can bypass this point, for the evidence; one line of at most 128 bytes. Implies `misses_use`. NULL: no way
     * is known. */
    const char *advisory;
};

enum lapse_guard_state {
    LAPSE_GUARD_STARTING = 1, /* no complete cache yet: denies everything */
    LAPSE_GUARD_DECIDING = 2,
    LAPSE_GUARD_STALE = 3, /* its lease ran out: denies everything, reconnects by itself */
    LAPSE_GUARD_FENCED =
        4, /* another process has registered under its ID, or the ID was locked: denies everything, permanently */
    LAPSE_GUARD_FAILED = 5 /* an error that a retry cannot fix (a role is missing, the scope is foreign): denies
                               everything; still retries, slowly. So it is, too, while the cluster's history isn't the
                               one that this guard knows: an operator has to look */
};
/* "STARTING", ...; never NULL. */
const char *lapse_guard_state_name(enum lapse_guard_state state);

#define LAPSE_GUARD_HEAD_MAX 512

/* Why a session ends, or will end. All of it is valid during the callback. */
struct lapse_guard_ending {
    const char *grant; /* its id */
    /* "REVOKED", "EXPIRED", "COMPLETED", "EXHAUSTED", "LOCKED" (the subject, the resource, or who asked for the grant and
     * may have its token), "ENDED" (somebody has ended this one session, or its grant while the guard was away: the
     * cluster knows how). With three further reasons the grant may still be active: "STALE" (the guard's lease has expired),
     * "FENCED" (the point was replaced or locked) and "FAILED" (the cluster denies its registration). Static. */
    const char *reason;
    const char *detail; /* what was said with it, for who loses access: "laptop lost"; "": nothing */
    int64_t left_ms;    /* on_warn_session: until then; otherwise 0 */
    uint64_t revision;  /* of the change that ended it, for a log; 0: nobody did (its deadline, or "STALE") */
};

/* NULL members are not called. All run on the guard's own thread; they must not block. */
struct lapse_guard_callbacks {
    void (*on_state)(void *arg, enum lapse_guard_state state, const char *message);
    /* End this session, and call lapse_guard_session_ended, here or later from any thread. Without this callback
     * sessions count as ended at once. */
    void (*on_end_session)(void *arg, struct lapse_guard_session *session, const struct lapse_guard_ending *ending);
    /* Its grant has expired or was completed, and it goes on under this one, which allows the same. */
    void (*on_move_session)(void *arg, struct lapse_guard_session *session, const char *grant);
    /* Five minutes before it has to end, and one minute before: no other grant will carry it on. */
    void (*on_warn_session)(void *arg, struct lapse_guard_session *session, const struct lapse_guard_ending *ending);
    /* A grant in scope is active, has changed, or has ended. Those that are there when the guard starts are told, too,
     * before it is DECIDING; and all of them again after a long absence. */
    void (*on_grant)(void *arg, const struct lapse_grant *grant);
    /* After an absence: a grant that was told is not there any more. How it ended, the cluster knows. */
    void (*on_grant_gone)(void *arg, const char *grant);
    /* A newer head of the audit log, at most LAPSE_GUARD_HEAD_MAX bytes: to be kept where it survives this process, and
     * given to the next one in its options. Every 30 s at most. */
    void (*on_head)(void *arg, struct lapse_bytes head);
    /* The history goes on: to be kept in the same way. Once a second at most, and when the guard is closed. */
    void (*on_history)(void *arg, const struct lapse_guard_history *history);
    /* Start a scan of all `locations` for the work of other instances, and call lapse_guard_scan_complete when it has
     * succeeded. Only what the application observes after this callback is evidence. The guard requests a scan after each
     * snapshot and when a related instance has ended, one at a time, and only while it is DECIDING. */
    void (*on_scan)(void *arg);
};

/* INVALID_ARGUMENT (an option), UNAUTHENTICATED (a certificate that can't be used). Returns at once; the guard is
 * STARTING until its cache is complete: lapse_guard_wait_ready. */
lapse_result lapse_guard_open(const struct lapse_guard_options *options, const struct lapse_guard_callbacks *callbacks,
                              void *arg, struct lapse_guard **guard, struct lapse_error *error) LAPSE_MUST_USE;
/* Sends the last reports (waits at most three seconds), denies from then on, deregisters (waits at most one second), and
 * frees the guard. No other call may be in progress or follow. Release all sessions first: otherwise the cluster opens an
 * exposure, and their handles become invalid. Accepts NULL. Do not call it from a callback. */
void lapse_guard_close(struct lapse_guard *guard);
/* Certificate, key and authorities were renewed: a new connection is made with them. They are read again for every new
 * connection anyway, so also when a node ends the old one because its certificate has expired; this tells at once
 * whether they can be used, and not only then. UNAUTHENTICATED and others, naming the file: nothing has changed. Checks
 * go on meanwhile, by the promise that there is. Any thread. */
lapse_result lapse_guard_reload(struct lapse_guard *guard, struct lapse_error *error) LAPSE_MUST_USE;
/* UNAVAILABLE when it is not DECIDING after `timeout_ms` (at once when it is FENCED), with the reason. This and the
 * other functions that wait answer FAILED_PRECONDITION when called from a callback. */
lapse_result lapse_guard_wait_ready(struct lapse_guard *guard, uint32_t timeout_ms,
                                    struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_guard_query {
    const char *subject;
    const char *resource; /* a path; an invalid one ("db//x", "db/../x") is denied */
    const char *action;
    /* What the presenter showed, where a grant is bound; NULL or empty: nothing. */
    const char *spiffe_id;
    struct lapse_bytes certificate_sha256;
    const char *address;
    /* SHA-256 of the whole text of a bearer token, 32 bytes: only its grant is looked at. `subject` may then be NULL.
     */
    struct lapse_bytes token_sha256;
    /* SHA-256 of the public key (SubjectPublicKeyInfo, DER) of the certificate that was shown, 32 bytes: who was logged
     * out is denied by it. */
    struct lapse_bytes key_sha256;
    /* For a login's certificate, the N in its issuer's common name, "Lapse login signer of node N"; otherwise 0. If that
     * node is not a member of the cluster, the query is denied with SIGNER_REMOVED, and its sessions are terminated. */
    uint64_t login_signer;
    /* Nobody is let in by this answer: it is a look ahead, or a second look. Otherwise each permission is recorded as a
     * use of its grant. */
    bool only_asks;
    /* It asks who somebody is, not what they may do; it is no use of a grant. Nobody and nothing in the question may be
     * locked. A token's grant must be active and presented as it is bound, whatever resource, actions and uses it is for. */
    bool identifies;
};

struct lapse_guard_decision {
    bool permit;
    /* "ALLOWS", or why not: "LOCKED", "NO_GRANT", "OUT_OF_SCOPE" (this guard doesn't guard the resource:
     * see `scope`), "UNKNOWN_TOKEN", "STARTING", "STALE", "FENCED", "FAILED", "USE_REQUIRED" (the
     * grant counts its uses: lapse_guard_use decides), or a grant's: "PAST_DEADLINE", "OTHER_ACTION",
     * "BINDING_MISSING", ... Static. */
    const char *verdict;
    char subject[257]; /* of `grant`, as the cluster names them; with a token, also when they are locked */
    char grant[27];    /* the one that allows it, or the nearest miss; "" when there is none */
    uint64_t epoch;
    uint64_t revision;    /* what the cache holds */
    int64_t staleness_ms; /* since the cluster was last heard; -1: never */
    int64_t valid_for_ms; /* how long this answer holds without asking again: until the grant's deadline or the lease's
                             end; 0 for a denial */
};

/* Any thread, any number of them: no allocation, and a permission is lock-free and without a system call. It is recorded
 * as a use of its grant, in batches. A refusal is
 * counted for `lapse why`, under a lock that is held for some nanoseconds. Returns decision->permit. */
bool lapse_guard_check(struct lapse_guard *guard, const struct lapse_guard_query *query,
                       struct lapse_guard_decision *decision);
/* The same for grants that count their uses: one use is spent, with a round trip to the cluster when no share is left.
 * For a grant without max_uses as lapse_guard_check. UNAVAILABLE, DEADLINE_EXCEEDED: not known whether the use was
 * spent, and not permitted. A denial is OK with permit false. */
lapse_result lapse_guard_use(struct lapse_guard *guard, const struct lapse_guard_query *query, uint32_t timeout_ms,
                             struct lapse_guard_decision *decision, struct lapse_error *error) LAPSE_MUST_USE;
/* Records one use of this grant, now, that the application has seen by other means than a check: a connection at a
 * server, for example. Does nothing for a grant that the guard doesn't hold. Any thread; takes a lock. */
void lapse_guard_record_use(struct lapse_guard *guard, const char *grant);
/* Who asked for the grant of query->token_sha256 on its subject's behalf: they can have its token, and then work in that
 * person's name. "": nobody but the subject, or no grant here has this token. Any thread. */
void lapse_guard_requester(struct lapse_guard *guard, const struct lapse_guard_query *query, char requester[257]);
/* Waits until the cache holds `revision` (of an approval, say), so that a new grant works on first use.
 * DEADLINE_EXCEEDED otherwise. */
lapse_result lapse_guard_wait_revision(struct lapse_guard *guard, uint64_t revision, uint32_t timeout_ms,
                                       struct lapse_error *error) LAPSE_MUST_USE;

/* A use that lasts: a shell, a connection. It has to end when its grant is revoked, or when its subject or resource is
 * locked. When its grant expires or is completed it goes on under another one that allows the same question, if there is
 * one that doesn't count its uses. */
struct lapse_guard_session_options {
    struct lapse_guard_query query; /* the whole question; copied */
    /* Its id: begins under this one. For a grant that counts its uses, after lapse_guard_use; and for a session that an
     * earlier process began. NULL: whichever allows it. */
    const char *grant;
    const char *description; /* for the record: "sshd pts/3"; NULL: "" */
    void *data;              /* the application's */
    bool stays;              /* under the grant where it begins: no other carries it on */
    bool unrecorded;         /* for short ones in great number: the cluster isn't told of it */
    /* A scan has found this work, which an earlier process admitted under `grant`. While the guard is DECIDING, the session
     * begins even if the decision is a denial, and on_end_session follows at once. A failed termination then becomes an
     * exposure of this session. Needs `grant` and on_end_session. */
    bool adopts;
};
/* Checks and begins in one step, so that no end comes in between. A denial is OK, with decision->permit false and
 * *session NULL (but see `adopts`). RESOURCE_EXHAUSTED: too many are open. */
lapse_result lapse_guard_session_begin(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                       struct lapse_guard_decision *decision, struct lapse_guard_session **session,
                                       struct lapse_error *error) LAPSE_MUST_USE;
void *lapse_guard_session_data(const struct lapse_guard_session *session);
/* Whether it may still pass something on, by this moment's clock: asked before each piece. A process that was stopped
 * finds out here that its time is over; one piece may still go out if it was stopped between this answer and its write,
 * so keep them small. False: the session has to end, and on_end_session tells why; it stays false. Any thread, until
 * lapse_guard_session_ended; as cheap as a check. */
bool lapse_guard_session_may_pass(struct lapse_guard_session *session);

struct lapse_guard_session_status {
    const char *end_reason; /* as in struct lapse_guard_ending; NULL: the session may continue */
    /* Time until its deadline, including the known grants to which it will move; 0 if it must end. A watchdog process can
     * enforce this and lapse_guard_status.sessions_valid_for_ms while the guard's process is frozen. */
    int64_t left_ms;
};
/* Any thread, until lapse_guard_session_ended; takes a lock. */
void lapse_guard_session_get_status(struct lapse_guard_session *session, struct lapse_guard_session_status *status);

struct lapse_guard_session_end {
    /* NULL: the application has verified that the session is terminated. Otherwise it abandons the session for this reason
     * (one line; cut off at 256 bytes). When the session's access ends, the cluster opens an exposure that only an operator
     * or `max_work_ms` resolves. If a retry can succeed, call lapse_guard_session_failed instead. */
    const char *failure;
    /* For the record, which is kept for good: what was done, or where that stands. Text of at most 512 bytes; more is cut
     * off. NULL: nothing. */
    const char *record;
    /* The rest is for sessions that are calls to a server. LAPSE_TOOL_CALL_CANCEL_REQUESTED abandons the session, as `failure` does. */
    enum lapse_tool_call_outcome tool_call_outcome;
    const char *advisory; /* why this caller can get past the point; cut off at 128 bytes. NULL: no way is known */
    /* Another session of the same call, under another grant. It ends in the same step, with the same verdict. */
    struct lapse_guard_session *twin;
};
/* It is over, of itself or after on_end_session; `end` NULL: and there is no more to say. Frees the session, exactly
 * once. While the guard's thread is in a callback about it this waits for that to return, so that `data` may be freed
 * afterwards: don't hold a lock here that such a callback takes. */
void lapse_guard_session_ended(struct lapse_guard_session *session, const struct lapse_guard_session_end *end);
/* Reports that an attempt to terminate the session has failed, after on_end_session. The cluster opens an exposure with this
 * reason (one line; cut off at 256 bytes). The handle stays valid: keep retrying, and call lapse_guard_session_ended
 * once the termination is verified, which resolves the exposure. Any thread; does not wait for callbacks. */
void lapse_guard_session_failed(struct lapse_guard_session *session, const char *reason);
/* Completes the scan that on_scan has requested. Call it only if each piece of other instances' work at all locations is
 * verified as terminated, or has become a session of this guard. Does nothing if no scan is running. Any thread. */
void lapse_guard_scan_complete(struct lapse_guard *guard);

struct lapse_guard_status {
    enum lapse_guard_state state;
    const char *message; /* static or until the next call from this thread */
    const char *endpoint;
    uint64_t epoch, revision;
    int64_t staleness_ms, valid_for_ms;
    int64_t sessions_valid_for_ms; /* until all sessions must end, unless the lease is renewed */
    uint64_t grants, sessions;
    uint64_t checks_permitted, checks_denied; /* approximate */
    uint64_t resyncs, reconnects, registrations;
    bool history_refused; /* FAILED, since the cluster's history isn't the one that this guard knows */
    /* The cluster has not committed the current set of unverified sessions. Keep the record of an abandoned session until
     * this is false, so that a successor's scan finds it after a crash. */
    bool has_unreported_exposures;
    bool is_locked; /* FENCED by a lock on this point: no successor takes over its work */
};
void lapse_guard_get_status(struct lapse_guard *guard, struct lapse_guard_status *status);

#ifdef __cplusplus
}
#endif

#endif
