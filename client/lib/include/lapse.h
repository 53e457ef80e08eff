/* liblapse: a client of Lapse, the replicated store of just-in-time grants.
 *
 *   struct lapse_client_options options = {.endpoints = "127.0.0.1:7400,127.0.0.1:7410",
 *                                          .certificate = "dev1.pem", .key = "dev1.key", .authorities = "ca.pem"};
 *   struct lapse_end_args args = {.grant_id = id, .reason = "left"};
 *   struct lapse_client *client;
 *   struct lapse_mutation done;
 *   struct lapse_error error;
 *
 *   if (!lapse_is_ok(lapse_client_new(&options, &client, &error)))
 *       errx(1, "%s", error.message);
 *   if (!lapse_is_ok(lapse_revoke(client, &args, 5000, &done, &error)))
 *       errx(1, "%s", error.message);
 *   lapse_mutation_free(&done);
 *   lapse_client_free(client);
 *
 * Conventions, which hold for every function below unless it says otherwise:
 *
 *   Results    A function that can fail returns `lapse_result` (base/result.h; the codes are gRPC's) and, if `error` is
 *              not NULL, says in it what happened and what to do. What it would fill is untouched on failure.
 *   Time       Times are milliseconds since the Unix epoch in *cluster time*; 0 means "none" or "not yet". Durations
 *              are milliseconds.
 *   Strings    UTF-8, NUL-terminated. In arguments NULL is the same as "". In results they are never NULL.
 *   Limits     They stand in the API's description; the cluster refuses longer values with INVALID_ARGUMENT and names
 *              the field.
 *   Ownership  Arguments are copied before a function returns. A result struct owns what it points to: release it with
 *              its lapse_*_free, which accepts a zeroed struct, and treat its members as read-only.
 *   Threads    Any thread may call anything at any time, but lapse_client_free, which must be the client's last call.
 *   Callbacks  They run on the client's own thread, one at a time; they must not block. The blocking functions refuse
 *              to be called from a callback (FAILED_PRECONDITION); the asynchronous ones are fine there.
 *   Memory     Running out of memory ends the process.
 *
 * How calls are kept alive. A client holds one connection, to one of its endpoints, chosen at random; when it breaks,
 * or the node says that it can't serve (UNAVAILABLE), the client moves on to the next endpoint, after a round of
 * failures with a growing, jittered pause. A call that meets such a failure is repeated, elsewhere if possible, until
 * its deadline. That is safe: reads change nothing, and a write carries a request_id by which the cluster recognises it
 * and returns the first outcome again. So a call ends with UNAVAILABLE, UNKNOWN or DEADLINE_EXCEEDED only when its time
 * is used up; then the outcome of a write is not known. To be able to ask again later, set request_id yourself. */
#ifndef LAPSE_H
#define LAPSE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/result.h"
#include "lapse_types.h"

#ifdef __cplusplus
extern "C" {
#endif

/* The version of the library, for example "0.1.0". */
const char *lapse_version(void);

/* ---- The client ------------------------------------------------------------------------------------------------ */

struct lapse_client;

struct lapse_client_options {
    /* "host:port", several separated by commas; IPv6 as "[::1]:7400". 1 to 16 of them. All must be nodes of one
     * cluster. The client takes the nearest that serves, and returns to it; the order doesn't matter. They are seeds:
     * the client learns the addresses of all members from the first node that it reaches (docs/membership.md). */
    const char *endpoints;
    /* PEM files: this client's certificate (leaf first) with one URI SAN, its key, and the authorities it trusts. */
    const char *certificate;
    const char *key;
    const char *authorities;
    /* The SPIFFE ID that nodes must show, or a prefix of it ended by one asterisk. NULL: any node of the own trust
     * domain. */
    const char *server;
    uint32_t connect_timeout_ms;   /* for TCP; 0: 1000 */
    uint32_t keepalive_ms;         /* a ping when nothing was heard for so long during a call; 0: 2000 */
    uint32_t keepalive_timeout_ms; /* without its answer for so long the connection counts as lost; 0: 2000 */
    uint32_t backoff_min_ms;       /* the first pause after all endpoints failed; it doubles each time; 0: 20 */
    uint32_t backoff_max_ms;       /* at least backoff_min_ms; 0: 1000. After ten of these it looks for a nearer node */
    /* Calls that only read are answered by one node, the first that answers, from what it has, also when it has
     * no quorum: what the others have decided since is missing. Checks, watches and changes are not answered so. */
    bool stale;
    uint32_t calls_max; /* calls open at once; 0: 1024. One more gets RESOURCE_EXHAUSTED */
    /* If true, the client connects only to `endpoints`. It still rejects nodes that it knows to be removed. */
    bool fixed_endpoints;
    /* Path of a file in which the client stores the membership for the next process. Its directory must exist. NULL: the
     * membership is kept in memory. A guard trusts this file, so it must not share it with a plain client. */
    const char *membership_file;
};

/* Reads the files and starts the client's thread. Connects with the first call or watch, not before.
 * INVALID_ARGUMENT (an endpoint, a file), UNAUTHENTICATED (a certificate that can't be used). */
lapse_result lapse_client_new(const struct lapse_client_options *options, struct lapse_client **client,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Ends open calls with CANCELLED and watches (their last callbacks run before this returns), then the thread. Accepts
 * NULL. Never from a callback. Handles of calls and watches stay valid and are still to be released. */
void lapse_client_free(struct lapse_client *client);

/* One call that has ended. Nodes write the same id into their logs, and for a change the revision beside it: what to give
 * to an operator, and to write into the application's own log. */
struct lapse_call_end {
    const char *request_id; /* the call's own, or of one that has none what this library made for it */
    const char *method;     /* "/lapse.v1.Grants/Revoke" */
    enum lapse_code code;
    uint32_t duration_ms; /* repeats included */
};
typedef void (*lapse_call_end_cb)(void *arg, const struct lapse_call_end *end);
/* Tells of each call, right before its outcome is there. To be set before the client's first call. */
void lapse_client_on_call_end(struct lapse_client *client, lapse_call_end_cb callback, void *arg);

/* A random UUID (version 4) for a request_id. */
#define LAPSE_REQUEST_ID_SIZE 37
void lapse_request_id_make(char id[LAPSE_REQUEST_ID_SIZE]);

void lapse_grant_free(struct lapse_grant *grant);
/* A deep copy, to keep a grant that a callback only lent. */
void lapse_grant_copy(const struct lapse_grant *grant, struct lapse_grant *copy);

/* ---- Calls ----------------------------------------------------------------------------------------------------- */

/* `timeout_ms` is the deadline of a call, including retries: at most 3,600,000; 0 means 10,000. */

/* Asks for a grant; the caller is its requester. INVALID_ARGUMENT, OUT_OF_RANGE. */
lapse_result lapse_request(struct lapse_client *client, const struct lapse_request_args *args, uint32_t timeout_ms,
                           struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Approves a pending grant. NOT_FOUND; FAILED_PRECONDITION when it is no longer pending; PERMISSION_DENIED for its
 * requester or subject. */
lapse_result lapse_approve(struct lapse_client *client, const struct lapse_decision_args *args, uint32_t timeout_ms,
                           struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Denies a pending grant. Errors as for approval. */
lapse_result lapse_deny(struct lapse_client *client, const struct lapse_decision_args *args, uint32_t timeout_ms,
                        struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Withdraws one's own request, or an approved grant before it begins. NOT_FOUND, FAILED_PRECONDITION. */
lapse_result lapse_cancel(struct lapse_client *client, const struct lapse_end_args *args, uint32_t timeout_ms,
                          struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Reports uses of an active grant. FAILED_PRECONDITION when it doesn't hold any more or would pass max_uses. */
lapse_result lapse_use(struct lapse_client *client, const struct lapse_use_args *args, uint32_t timeout_ms,
                       struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* The task is done: ends one's own active grant. NOT_FOUND, FAILED_PRECONDITION. */
lapse_result lapse_complete(struct lapse_client *client, const struct lapse_end_args *args, uint32_t timeout_ms,
                            struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Ends an approved or active grant. NOT_FOUND, FAILED_PRECONDITION when it has ended otherwise.
 *
 * With `wait` it returns OK only when no enforcement point in scope permits the grant any more. Otherwise the grant is
 * revoked all the same, and the cluster goes on: DEADLINE_EXCEEDED ("PENDING: ...") names who has not confirmed in
 * time; ABORTED ("FAILED: ...") who could not end a session. The same call with the same request_id asks again,
 * for ten minutes. */
lapse_result lapse_revoke(struct lapse_client *client, const struct lapse_end_args *args, uint32_t timeout_ms,
                          struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* One grant, with every change acknowledged before the call. NOT_FOUND. */
lapse_result lapse_get(struct lapse_client *client, const struct lapse_get_args *args, uint32_t timeout_ms,
                       struct lapse_grant_view *result, struct lapse_error *error) LAPSE_MUST_USE;

/* One page of the grants that match. INVALID_ARGUMENT for a malformed token. */
lapse_result lapse_list(struct lapse_client *client, const struct lapse_list_args *args, uint32_t timeout_ms,
                        struct lapse_grant_list *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Whether some grant allows subject to do action on resource right now. A "no" is a result, not an error. */
lapse_result lapse_check(struct lapse_client *client, const struct lapse_check_args *args, uint32_t timeout_ms,
                         struct lapse_decision *result, struct lapse_error *error) LAPSE_MUST_USE;

void lapse_mutation_free(struct lapse_mutation *result);
void lapse_grant_view_free(struct lapse_grant_view *result);
void lapse_grant_list_free(struct lapse_grant_list *result);
void lapse_decision_free(struct lapse_decision *result);

const char *lapse_grant_state_name(enum lapse_grant_state state);
bool lapse_grant_state_is_ended(enum lapse_grant_state state);
const char *lapse_event_type_name(enum lapse_event_type type);

/* ---- Watching -------------------------------------------------------------------------------------------------- */

struct lapse_watch;

/* One event of a watch. The gRPC and JSON APIs deliver further details (lapse.v1.Event). */
struct lapse_watch_event {
    uint64_t revision;
    int64_t time_ms;
    enum lapse_event_type type;
    const char *actor;               /* The principal that caused the event; "" for a timer of the cluster. */
    const struct lapse_grant *grant; /* The grant after the event, or NULL if the event contains none. */
    const struct lapse_lock *lock;   /* The lock that was set or lifted, or NULL. */
};

/* How a watch is doing. */
struct lapse_watch_status {
    bool connected;       /* in place at a node; else it is looking for one by itself */
    const char *endpoint; /* where it is, or was last; "" when nowhere yet */
    const char *message;  /* why it is not connected; "" otherwise */
};

/* NULL members are not called. What is passed is lent for the callback. */
struct lapse_watch_callbacks {
    /* Each event of the scope exactly once, in the order of revisions. */
    void (*on_event)(void *arg, uint64_t epoch, const struct lapse_watch_event *event);
    /* What was seen so far no longer connects: drop it. A snapshot follows. */
    void (*on_resync)(void *arg, const char *reason);
    /* One grant of a snapshot; a later one with the same id replaces it. */
    void (*on_snapshot_grant)(void *arg, const struct lapse_grant *grant);
    /* One lock of a snapshot. A lock denies access that a grant allows, so a program that decides access needs this
     * callback and the events LOCKED and UNLOCKED. */
    void (*on_snapshot_lock)(void *arg, const struct lapse_lock *lock);
    /* The snapshot is complete, and the events after `revision` follow. A grant or lock in the snapshot may already be
     * newer than `revision`; events up to its own revision change nothing. */
    void (*on_snapshot_end)(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms);
    /* Everything in scope up to this point has been delivered, including everything that was committed until 2 s before
     * `time_ms`. For a watch that starts from now, the first call only reports the starting point. */
    void (*on_progress)(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms);
    void (*on_status)(void *arg, const struct lapse_watch_status *status);
    /* Last, exactly once: `why` is CANCELLED after lapse_watch_stop or lapse_client_free, else what can't be mended by
     * waiting (PERMISSION_DENIED, INVALID_ARGUMENT, UNAUTHENTICATED, UNIMPLEMENTED). */
    void (*on_end)(void *arg, const struct lapse_error *why);
};

/* Watches until it is stopped. It reconnects by itself, to any endpoint, and goes on behind the last event delivered,
 * so that none is lost or doubled; if the cluster no longer has those events, on_resync and a snapshot follow.
 * The watch moves to another node when its node has no quorum, lags by more than 2 s, fails the connection's keepalive
 * or sends no message for three times progress_ms. on_status reports each such failure, and also RESOURCE_EXHAUSTED,
 * after which the watch retries.
 * INVALID_ARGUMENT for options that can't be. The handle is released with lapse_watch_stop. */
lapse_result lapse_watch_start(struct lapse_client *client, const struct lapse_watch_options *options,
                               const struct lapse_watch_callbacks *callbacks, void *arg, struct lapse_watch **watch,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Stops the watch and releases the handle; on_end follows on the client's thread, unless it came before. Exactly once
 * for each watch, also after on_end, also after lapse_client_free. Accepts NULL. */
void lapse_watch_stop(struct lapse_watch *watch);

#ifdef __cplusplus
}
#endif

#endif
