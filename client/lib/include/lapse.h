/* liblapse: the C client of Lapse, a replicated store of just-in-time access grants.
 *
 * This header has the client, the grant calls and watches. lapse_guard.h has the guard, which checks access in your own
 * process. All other calls of the cluster are available over gRPC and JSON.
 *
 *   struct lapse_client_options options = {.endpoints = "127.0.0.1:7400,127.0.0.1:7410",
 *                                          .certificate = "dev1.pem", .key = "dev1.key", .ca_file = "ca.pem"};
 *   struct lapse_end_args args = {.grant_id = id, .reason = "laptop lost"};
 *   struct lapse_client *client;
 *   struct lapse_mutation revoked;
 *   struct lapse_error error;
 *
 *   if (!lapse_is_ok(lapse_client_new(&options, &client, &error)))
 *       errx(1, "%s", error.message);
 *   if (!lapse_is_ok(lapse_revoke(client, &args, 5000, &revoked, &error)))
 *       errx(1, "%s", error.message);
 *   lapse_mutation_free(&revoked);
 *   lapse_client_free(client);
 *
 * These conventions apply unless a function documents an exception:
 *
 *   Errors     A function that can fail returns a lapse_result with a gRPC status code (base/result.h). On failure it
 *              leaves its outputs unchanged and fills `error`, which may be NULL.
 *   Pointers   A pointer parameter must not be NULL.
 *   Structs    Initialize an argument struct with zeros. A member that is 0 or NULL has its default value.
 *   Growth     Later releases add members in the space of `reserved`, so the size of a struct and the offsets of its
 *              members never change. Do not use `reserved`. If the library is older than the program's headers, it
 *              fails with INVALID_ARGUMENT when an argument sets a member that it does not have. In its results, such
 *              a member is 0 or NULL, even if it is a string.
 *   Time       Timestamps are milliseconds since the Unix epoch in cluster time, and 0 means "not set". In arguments, a
 *              negative timestamp -N means N ms from now by the cluster's clock. Durations are milliseconds.
 *   Strings    Strings are UTF-8 and NUL-terminated. In arguments, NULL equals "". In results, they are never NULL.
 *   Ownership  A function copies the arguments that it needs later. A result owns everything that it points to. Treat
 *              it as read-only, and release it with its lapse_*_free function.
 *   Threads    Any number of threads may use one client at the same time. A client cannot be used in a forked child.
 *   Callbacks  Callbacks run on the client's own thread, one at a time, and must not block. Their arguments are valid
 *              until they return.
 *   Exit       A program may call exit(3) without freeing its clients. The first client or guard registers an exit
 *              handler, which stops the library's threads before OpenSSL is cleaned up. It waits at most 3 s for a
 *              running callback. After it, no callback runs, calls fail with CANCELLED, and lapse_client_free and
 *              lapse_guard_close do nothing. Exit handlers that were registered later run before it.
 *   Stability  Every 1.x release keeps the behavior of a function, unless its comment marks it as changeable.
 *   Memory     The library aborts the process if an allocation fails. */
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

/* Returns the version of the library as a static string, for example "1.0.0". */
const char *lapse_version(void);

/* --- The client --------------------------------------------------------------------------------------------------- */

struct lapse_client;

struct lapse_client_options {
    /* Required: 1 to 16 nodes of one cluster as "host:port", separated by commas; IPv6 as "[::1]:7400". The order does
     * not matter. The client discovers the other members from the first node that it reaches, and prefers the nearest
     * healthy node. */
    const char *endpoints;
    /* Required: paths of PEM files. `certificate` holds the client's chain, leaf first, with one URI SAN. `key` holds
     * its private key, and `ca_file` the trusted CA certificates. Changes to the files apply only to new
     * connections. */
    const char *certificate;
    const char *key;
    const char *ca_file;
    /* The SPIFFE ID that nodes must present, or a prefix followed by an asterisk. NULL accepts any node of the client's
     * trust domain. */
    const char *server;
    uint32_t connect_timeout_ms; /* Timeout of a TCP connect. Default: 1000. */
    uint32_t keepalive_ms;       /* Idle time during a call after which the client sends a ping. Default: 1000. */
    uint32_t
        keepalive_timeout_ms; /* The connection is closed if a ping has no response within this time. Default: 3000. */
    /* After all endpoints have failed, the client waits for `backoff_min_ms` (default: 20), with jitter. The delay
     * doubles up to `backoff_max_ms` (default: 1000), which must not be less than the minimum. */
    uint32_t backoff_min_ms;
    uint32_t backoff_max_ms;
    /* If true, a node serves lapse_get and lapse_list from its local state, even without a quorum, so the results can
     * be out of date. Checks, watches and writes are not affected. */
    bool stale;
    uint32_t calls_max; /* Maximum number of concurrent calls. Default: 1024. */
    /* If true, the client connects only to `endpoints`. It still rejects nodes that were removed from the cluster. */
    bool fixed_endpoints;
    /* Path of a file in which the client stores the membership for the next process. Its directory must exist. With
     * NULL, the membership is kept only in memory. A guard trusts this file, so it must not share it with a plain
     * client. */
    const char *membership_file;
    uint64_t reserved[16];
};

/* Creates a client: reads the PEM files and starts the client's thread. The first call or watch opens the connection.
 * Release `*client` with lapse_client_free.
 *
 * Errors: INVALID_ARGUMENT for an invalid option or an unreadable file, and UNAUTHENTICATED for an unusable
 * certificate. */
lapse_result lapse_client_new(const struct lapse_client_options *options, struct lapse_client **client,
                              struct lapse_error *error) LAPSE_MUST_USE;

/* Cancels the client's calls and watches, waits for their last callbacks, and frees the client. No call may start
 * afterwards, but each watch must still be passed to lapse_watch_stop. Accepts NULL. Aborts if called from a
 * callback. */
void lapse_client_free(struct lapse_client *client);

/* A completed call, for the application's log. */
struct lapse_call_info {
    /* The request ID of a write, or the trace ID of a read. The nodes log the same ID. */
    const char *request_id;
    const char *method; /* For example "/lapse.v1.Grants/Revoke". */
    enum lapse_code code;
    uint32_t duration_ms; /* Duration of the call, including all retries. */
    uint64_t reserved[4];
};
typedef void (*lapse_call_info_cb)(void *arg, const struct lapse_call_info *info);

/* Sets a callback that runs for each call just before the call returns, unless the client rejected the call without
 * starting it. This function is not thread-safe: use it before the client's first call.
 * Changeable: a minor release may change the behavior of this function. */
void lapse_client_set_call_observer(struct lapse_client *client, lapse_call_info_cb callback, void *arg);

/* Size of a generated request ID, including the NUL. */
#define LAPSE_REQUEST_ID_SIZE 37
/* Writes a random UUID (version 4) to `id`, for use as a request_id. */
void lapse_request_id_generate(char id[LAPSE_REQUEST_ID_SIZE]);

/* --- Grant calls -------------------------------------------------------------------------------------------------- */

/* Each call blocks until it has a result or `timeout_ms` has passed. The timeout is at most 3,600,000; 0 means 10,000.
 * lapse_types.h documents the arguments and results.
 *
 * If a node fails or is unavailable, the client retries at another node until the timeout. A write is applied at most
 * once, because the cluster remembers the request_id of a success for ten minutes and replays its outcome. The client
 * generates the request_id if it is empty. Set it yourself to be able to retry after DEADLINE_EXCEEDED.
 *
 * Every call can fail with these codes:
 *
 *   INVALID_ARGUMENT      An argument is missing, malformed or too long. The message names it.
 *   OUT_OF_RANGE          A number or time is outside its limits.
 *   UNAUTHENTICATED       The client or the node rejected the other side's certificate.
 *   PERMISSION_DENIED     The caller lacks the role or is locked, or no policy allows the request.
 *   ALREADY_EXISTS        The request_id was used for a different write.
 *   RESOURCE_EXHAUSTED    `calls_max` or a limit of the cluster was reached.
 *   DEADLINE_EXCEEDED     The timeout has passed. A write may or may not have been applied.
 *   UNKNOWN               A retry was refused, but an unanswered attempt may still take effect. The message has the
 *                         refusal. A write that can only end access returns the refusal itself.
 *   FAILED_PRECONDITION   The function was called from a callback.
 *   CANCELLED             The client is being freed.
 *   INTERNAL              The node's response is malformed.
 *
 * A call that names a grant fails with NOT_FOUND if the grant is unknown, and with FAILED_PRECONDITION if the grant's
 * state does not allow the call. */

/* Requests a grant, with the caller as its requester. Requires the requester role. The new grant is PENDING if it needs
 * approval; otherwise it is APPROVED or ACTIVE.
 *
 * To extend an active grant, set `args->extends`. Only its requester or subject may do that. The extension is a new
 * grant with its own ID.
 *
 * From feature level 7, `args->more` requests or extends further resources, all or none. Their grants form a bundle,
 * which `result->members` lists. lapse_approve(), lapse_deny() and lapse_complete() also apply to the members in
 * `args->more_grant_ids`. lapse_complete() then cancels the members that have not started. */
lapse_result lapse_request(struct lapse_client *client, const struct lapse_request_args *args, uint32_t timeout_ms,
                           struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Approves a PENDING grant, which stays PENDING if its policy requires further approvals. Requires the approver role.
 * The grant's subject and requester cannot approve it, unless the policy allows self-approval. From feature level 7,
 * a nonzero `duration_ms` shortens the request. A duration that exceeds the requested one fails with OUT_OF_RANGE. */
lapse_result lapse_approve(struct lapse_client *client, const struct lapse_decision_args *args, uint32_t timeout_ms,
                           struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Denies a PENDING grant. Requires the approver role. */
lapse_result lapse_deny(struct lapse_client *client, const struct lapse_decision_args *args, uint32_t timeout_ms,
                        struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Cancels a PENDING or APPROVED grant. The caller must be its requester, its responsible person or an operator. */
lapse_result lapse_cancel(struct lapse_client *client, const struct lapse_end_args *args, uint32_t timeout_ms,
                          struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Consumes uses of an ACTIVE grant. The last use makes it EXHAUSTED. Requires the enforcer role. Fails with
 * RESOURCE_EXHAUSTED, and consumes nothing, if fewer than `args->count` uses remain. */
lapse_result lapse_use(struct lapse_client *client, const struct lapse_use_args *args, uint32_t timeout_ms,
                       struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Completes an ACTIVE grant whose work is done. The caller must be its requester or subject. */
lapse_result lapse_complete(struct lapse_client *client, const struct lapse_end_args *args, uint32_t timeout_ms,
                            struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Revokes an APPROVED or ACTIVE grant and the grants derived from it. The caller must be an operator, or the grant's
 * requester, approver or responsible person.
 *
 * By default the call succeeds only when the enforcement points deny the access and have terminated its sessions. With
 * LAPSE_WAIT_COMMITTED in `args->wait`, it returns at the commit instead. The grant remains revoked after these errors:
 *
 *   DEADLINE_EXCEEDED, LAPSE_OUTCOME_PENDING   The named enforcement points have not confirmed in time.
 *   ABORTED, LAPSE_OUTCOME_FAILED              The named points could not verify that a session was terminated.
 *   ABORTED, LAPSE_OUTCOME_NOT_ENDED           Existing sessions may still be open at the named points.
 *
 * Retry with the same request_id to wait again.
 *
 * From its second revocation, a client keeps a connection to a second node, and also sends a slow revocation there.
 * `replayed` can then be set although the request_id is new. */
lapse_result lapse_revoke(struct lapse_client *client, const struct lapse_end_args *args, uint32_t timeout_ms,
                          struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Gets the outcome of a revocation that is committed although its call has failed, and the ID that `lapse barrier`
 * accepts. `barrier_id` may be NULL. Returns false for every other error, and then leaves both outputs unchanged. */
bool lapse_error_get_outcome(const struct lapse_error *error, enum lapse_outcome *outcome, uint64_t *barrier_id);

/* Reads one grant. The read is linearizable, unless the client has the option `stale`.
 *
 * A grant is visible to its subject, requester and responsible person, to approvers, operators and auditors, and to
 * enforcers whose scope overlaps its resource. Other callers receive NOT_FOUND. */
lapse_result lapse_get(struct lapse_client *client, const struct lapse_get_args *args, uint32_t timeout_ms,
                       struct lapse_grant_view *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Reads one page of the visible grants that match a filter. Repeat the call with `next_page_token` until that is "". */
lapse_result lapse_list(struct lapse_client *client, const struct lapse_list_args *args, uint32_t timeout_ms,
                        struct lapse_grant_list *result, struct lapse_error *error) LAPSE_MUST_USE;

/* Checks whether a grant allows an action now, with a linearizable read. A denial is not an error: the call returns OK,
 * and `result->allowed` is false. To check another subject, the caller must be an approver, operator or auditor, or an
 * enforcer of the resource. */
lapse_result lapse_check(struct lapse_client *client, const struct lapse_check_args *args, uint32_t timeout_ms,
                         struct lapse_decision *result, struct lapse_error *error) LAPSE_MUST_USE;

/* These functions free the memory that a result points to, and zero the struct. They accept NULL and a zeroed
 * struct. */
void lapse_mutation_free(struct lapse_mutation *result);
void lapse_grant_view_free(struct lapse_grant_view *result);
void lapse_grant_list_free(struct lapse_grant_list *result);
void lapse_decision_free(struct lapse_decision *result);

/* Writes a deep copy of `grant` to the uninitialized struct `copy`, for example to keep the argument of a callback. */
void lapse_grant_copy(const struct lapse_grant *grant, struct lapse_grant *copy);
/* Frees the memory of a copy from lapse_grant_copy, and zeroes the struct. Accepts NULL and a zeroed struct. */
void lapse_grant_free(struct lapse_grant *grant);

/* Returns a static string such as "ACTIVE", or "UNKNOWN" for a value that this library does not define. */
const char *lapse_grant_state_name(enum lapse_grant_state state);
/* Returns true for the states that a grant never leaves, and false for PENDING, APPROVED, ACTIVE and unknown values. */
bool lapse_grant_state_is_terminal(enum lapse_grant_state state);

/* --- Watches ------------------------------------------------------------------------------------------------------ */

struct lapse_watch;

/* One event of a watch. The gRPC and JSON APIs deliver further details (lapse.v1.Event). */
struct lapse_watch_event {
    uint64_t revision;
    int64_t time_ms; /* When the event happened. */
    enum lapse_event_type type;
    const char *actor;               /* The principal that caused the event; "" for the cluster itself. */
    const struct lapse_grant *grant; /* The grant after the event, or NULL if the event contains no grant. */
    const struct lapse_lock *lock;   /* The lock that the event refers to, or NULL. */
    uint64_t reserved[8];
};

/* Returns a static string such as "REVOKED", or "UNKNOWN" for a value that this library does not define. */
const char *lapse_event_type_name(enum lapse_event_type type);

/* The state of a watch's connection. */
struct lapse_watch_status {
    bool connected;       /* If false, the watch is reconnecting or stale. */
    const char *endpoint; /* The current or last node; "" before the first connection. */
    const char *message;  /* Why `connected` is false; "" otherwise. */
    uint64_t reserved[4];
};

/* Each member may be NULL. `arg` is the argument of lapse_watch_start. */
struct lapse_watch_callbacks {
    /* Receives each event in the scope exactly once, in revision order. */
    void (*on_event)(void *arg, uint64_t epoch, const struct lapse_watch_event *event);
    /* The watch cannot resume from its position. Discard all state built from it; a snapshot follows. */
    void (*on_resync)(void *arg, const char *reason);
    /* Receives one grant of a snapshot. A later grant with the same ID replaces it. */
    void (*on_snapshot_grant)(void *arg, const struct lapse_grant *grant);
    /* Receives one lock of a snapshot. A lock denies access that a grant allows, so a program that decides access needs
     * this callback and the events LOCKED and UNLOCKED. */
    void (*on_snapshot_lock)(void *arg, const struct lapse_lock *lock);
    /* The snapshot is complete, and the events after `revision` follow. A grant or lock in the snapshot may already be
     * newer than `revision`; ignore the events up to its own revision. */
    void (*on_snapshot_end)(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms);
    /* All events up to `revision` have been delivered, including all that are older than `progress_ms` plus 2 s. A
     * delayed watch gets no calls. For a watch that starts from now, the first call only reports the position. */
    void (*on_progress)(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms);
    /* The watch has connected or disconnected, is stale (3 * `progress_ms` + 2 s behind), or has caught up. */
    void (*on_status)(void *arg, const struct lapse_watch_status *status);
    /* Runs exactly once, as the last callback; `arg` may be freed here. `why->code` is CANCELLED after lapse_watch_stop
     * or lapse_client_free. Otherwise it is an error that a retry cannot fix, such as PERMISSION_DENIED,
     * INVALID_ARGUMENT or UNAUTHENTICATED. */
    void (*on_end)(void *arg, const struct lapse_error *why);
    uint64_t reserved[8];
};

/* Starts a watch and returns without waiting for a connection. Callbacks can run before this function returns. `arg`
 * must stay valid until on_end. Release `*watch` with lapse_watch_stop. This function may be called from a callback.
 *
 * The watch moves to another node when its node has no quorum, lags by more than 2 s, fails the keepalive, or sends no
 * message for three times `progress_ms`, and when the watch stays stale for 2 s. It resumes after the last delivered
 * event, so no event is lost or duplicated. If the cluster no longer has those events, on_resync and a snapshot follow.
 * on_status reports each such failure, and also RESOURCE_EXHAUSTED, after which the watch retries.
 *
 * Errors: INVALID_ARGUMENT for invalid options, and CANCELLED if the client is being freed. No callback runs then. */
lapse_result lapse_watch_start(struct lapse_client *client, const struct lapse_watch_options *options,
                               const struct lapse_watch_callbacks *callbacks, void *arg, struct lapse_watch **watch,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* Stops a watch and releases its handle. It does not wait: callbacks can continue until on_end has run. Call it exactly
 * once for each watch, even after on_end or lapse_client_free. Accepts NULL, and may be called from a callback. */
void lapse_watch_stop(struct lapse_watch *watch);

#ifdef __cplusplus
}
#endif

#endif
