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

/* Each call exists twice:
 *
 *   lapse_NAME(client, args, timeout_ms, result, error)                    blocks until the outcome is there
 *   lapse_NAME_async(client, args, timeout_ms, callback, arg, call, error) returns at once
 *
 * `timeout_ms`: the deadline for everything, repeats included; 0: 10,000; at most 3,600,000.
 *
 * The asynchronous one fails only with INVALID_ARGUMENT, RESOURCE_EXHAUSTED (calls_max) or CANCELLED (the client is
 * being freed), and then never calls back; else `callback` is called exactly once, with the result (lent for the
 * callback; NULL on failure) and `error->code` LAPSE_OK or what went wrong. `call` may be NULL; otherwise it receives a
 * handle that the caller releases with lapse_call_free, before or after the callback.
 *
 * Besides what each call names, all can end with UNAUTHENTICATED, PERMISSION_DENIED (a role is missing),
 * RESOURCE_EXHAUSTED (a limit of the cluster), UNAVAILABLE, UNKNOWN, DEADLINE_EXCEEDED, CANCELLED, INTERNAL. */
struct lapse_call;

/* Asks for the call's end: its callback comes with CANCELLED, or with its outcome if that was there first. A write that
 * was sent may still take effect. */
void lapse_call_cancel(struct lapse_call *call);
/* Releases the handle, nothing else. Accepts NULL. */
void lapse_call_free(struct lapse_call *call);

/* The outcome of a call that changed a grant. */
struct lapse_mutation {
    uint64_t epoch;
    uint64_t revision; /* a watcher that has seen it has seen the change */
    int64_t time_ms;
    struct lapse_grant grant;     /* right after the change */
    bool repeated_call;           /* the outcome of an earlier call with this request_id */
    struct lapse_barrier barrier; /* of a revocation */
};
void lapse_mutation_free(struct lapse_mutation *mutation);
typedef void (*lapse_mutation_cb)(void *arg, const struct lapse_mutation *result, const struct lapse_error *error);

/* Whom an enforcement point has seen, and what they have shown there. Hashes have 32 bytes, or are empty. */
struct lapse_presenter {
    const char *subject;
    struct lapse_bytes login_sha256; /* of the public key of their certificate, if that is a login's */
    struct lapse_bytes token_sha256;
    /* For grants that are bound. */
    const char *spiffe_id;
    struct lapse_bytes certificate_sha256;
    const char *address;
};

/* A time that lies ahead is in milliseconds since 1970, here and in all other arguments. A negative one is so many
 * milliseconds from now by the cluster's clock, which may not agree with this machine's. */
struct lapse_request_args {
    const char *request_id; /* at most 64 bytes; NULL: a new UUID */
    const char *subject;    /* who gets access */
    const char *resource;
    const char *const *actions; /* 1 to 16 */
    size_t n_actions;
    const char *justification; /* why; required */
    const char *ticket;
    const char *task;
    int64_t duration_ms; /* either this, counted from the grant's beginning, */
    int64_t deadline_ms; /* or this */
    int64_t not_before_ms;
    int64_t pending_until_ms; /* lapses when undecided by then; 0: after 24 hours */
    uint32_t max_uses;
    struct lapse_binding binding;
    const struct lapse_label *labels;
    size_t n_labels;
    const char *parent;
    const char *policy; /* under this one and no other; NULL: the first that allows it */
    bool break_glass;
    /* An active grant that is to go on: the new one has its subject, resource, actions, binding and labels, which stay
     * empty here. `duration_ms` counts from its deadline; 0: as long as it had. */
    const char *extends;
    /* For an enforcement point, below "mcp/": it asks in this one's name, and leaves `subject` empty. If a door has
     * requested the same for them, and that is undecided or live, it is the result, with `repeated_call`. */
    struct lapse_presenter presenter;
    /* The person who answers for a workload's grant, where neither its task nor the login names one. The rule must list
     * them. */
    const char *responsible;
    /* In this task, of which the caller is the agent, a helper or the requester. NULL: in the task of `parent`, else in
     * the caller's oldest one, if there is one. */
    const char *task_id;
};

struct lapse_decision_args {
    const char *request_id;
    const char *grant_id;
    const char *comment;
};

/* What a revocation waits for. */
enum lapse_wait {
    LAPSE_WAIT_COMMITTED = 0,
    LAPSE_WAIT_RECEIVED = 1, /* and every enforcement point in scope denies, or its lease has run out */
    LAPSE_WAIT_ENFORCED = 2  /* and every session under the grant is ended */
};

struct lapse_end_args {
    const char *request_id;
    const char *grant_id;
    const char *reason;
    enum lapse_wait wait; /* lapse_revoke only */
    uint32_t wait_ms;     /* how long; 0: until shortly before the call's own deadline; an hour at most */
};

struct lapse_use_args {
    const char *request_id;
    const char *grant_id;
    uint32_t count; /* 0 means 1, unless it `lasts` */
    /* The use takes time. The last one then doesn't end the grant, which allows no more and can still be revoked. When
     * the work is done, call again with this and count 0: that ends a grant that is used up. */
    bool lasts;
};

/* Asks for a grant; the caller is its requester. INVALID_ARGUMENT, OUT_OF_RANGE. */
lapse_result lapse_request(struct lapse_client *client, const struct lapse_request_args *args, uint32_t timeout_ms,
                           struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_request_async(struct lapse_client *client, const struct lapse_request_args *args,
                                 uint32_t timeout_ms, lapse_mutation_cb callback, void *arg, struct lapse_call **call,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Approves a pending grant. NOT_FOUND; FAILED_PRECONDITION when it is no longer pending; PERMISSION_DENIED for its
 * requester or subject. */
lapse_result lapse_approve(struct lapse_client *client, const struct lapse_decision_args *args, uint32_t timeout_ms,
                           struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_approve_async(struct lapse_client *client, const struct lapse_decision_args *args,
                                 uint32_t timeout_ms, lapse_mutation_cb callback, void *arg, struct lapse_call **call,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Denies a pending grant. Errors as for approval. */
lapse_result lapse_deny(struct lapse_client *client, const struct lapse_decision_args *args, uint32_t timeout_ms,
                        struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_deny_async(struct lapse_client *client, const struct lapse_decision_args *args, uint32_t timeout_ms,
                              lapse_mutation_cb callback, void *arg, struct lapse_call **call,
                              struct lapse_error *error) LAPSE_MUST_USE;

/* Withdraws one's own request, or an approved grant before it begins. NOT_FOUND, FAILED_PRECONDITION. */
lapse_result lapse_cancel(struct lapse_client *client, const struct lapse_end_args *args, uint32_t timeout_ms,
                          struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_cancel_async(struct lapse_client *client, const struct lapse_end_args *args, uint32_t timeout_ms,
                                lapse_mutation_cb callback, void *arg, struct lapse_call **call,
                                struct lapse_error *error) LAPSE_MUST_USE;

/* Reports uses of an active grant. FAILED_PRECONDITION when it doesn't hold any more or would pass max_uses. */
lapse_result lapse_use(struct lapse_client *client, const struct lapse_use_args *args, uint32_t timeout_ms,
                       struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_use_async(struct lapse_client *client, const struct lapse_use_args *args, uint32_t timeout_ms,
                             lapse_mutation_cb callback, void *arg, struct lapse_call **call,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* The task is done: ends one's own active grant. NOT_FOUND, FAILED_PRECONDITION. */
lapse_result lapse_complete(struct lapse_client *client, const struct lapse_end_args *args, uint32_t timeout_ms,
                            struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_complete_async(struct lapse_client *client, const struct lapse_end_args *args, uint32_t timeout_ms,
                                  lapse_mutation_cb callback, void *arg, struct lapse_call **call,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* Ends an approved or active grant. NOT_FOUND, FAILED_PRECONDITION when it has ended otherwise.
 *
 * With `wait` it returns OK only when no enforcement point in scope permits the grant any more. Otherwise the grant is
 * revoked all the same, and the cluster goes on: DEADLINE_EXCEEDED ("PENDING: ...") names who has not confirmed in
 * time; ABORTED ("FAILED: ...") who could not end a session. The same call with the same request_id asks again,
 * for ten minutes. */
lapse_result lapse_revoke(struct lapse_client *client, const struct lapse_end_args *args, uint32_t timeout_ms,
                          struct lapse_mutation *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_revoke_async(struct lapse_client *client, const struct lapse_end_args *args, uint32_t timeout_ms,
                                lapse_mutation_cb callback, void *arg, struct lapse_call **call,
                                struct lapse_error *error) LAPSE_MUST_USE;

/* All that is set must hold. */
struct lapse_filter {
    const char *subject;
    const char *resource; /* this one, or with "/" and an asterisk at its end everything below it */
    const char *requester;
    const char *approver;
    const char *ticket;
    const char *policy;
    const char *parent;
    const enum lapse_grant_state *states;
    size_t n_states;
    uint64_t policy_version; /* with `policy` */
    const char *binding;     /* the SPIFFE ID that it is bound to */
    const char *label;       /* "key=value" */
    const char *person;      /* subject, requester or responsible person */
    const char *responsible;
    const char *task_id;
};

struct lapse_revoke_matching_args {
    const char *request_id;
    struct lapse_filter filter; /* of PENDING, APPROVED and ACTIVE grants; more than `states` must be set */
    const char *reason;
    enum lapse_wait wait;
    uint32_t wait_ms;
};

struct lapse_matching_revocation {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    struct lapse_barrier barrier;
    bool repeated_call;
};
void lapse_matching_revocation_free(struct lapse_matching_revocation *revocation);
typedef void (*lapse_revoke_matching_cb)(void *arg, const struct lapse_matching_revocation *result,
                                         const struct lapse_error *error);

/* Ends all live grants that match when it commits, in one step; later ones are not touched. By an operator. `wait` and
 * its errors as for lapse_revoke. */
lapse_result lapse_revoke_matching(struct lapse_client *client, const struct lapse_revoke_matching_args *args,
                                   uint32_t timeout_ms, struct lapse_matching_revocation *result,
                                   struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_revoke_matching_async(struct lapse_client *client, const struct lapse_revoke_matching_args *args,
                                         uint32_t timeout_ms, lapse_revoke_matching_cb callback, void *arg,
                                         struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

/* One of the two is filled. */
struct lapse_follow_args {
    struct lapse_end_args revoke;
    struct lapse_revoke_matching_args revoke_matching;
};

struct lapse_revoke_progress {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    struct lapse_barrier barrier;
    const struct lapse_receipt *receipts; /* of those that are not ENFORCED, at most 100 */
    size_t n_receipts;
    bool committed; /* the first message */
    bool last;      /* how it stands at the end of the wait */
};
/* `progress` is lent. On the client's thread. After a change of node it begins again with `committed`. */
typedef void (*lapse_follow_cb)(void *arg, const struct lapse_revoke_progress *progress);
typedef void (*lapse_followed_cb)(void *arg, const struct lapse_error *error);

/* A revocation that tells how it goes: who has confirmed, who is waited for and until when. Its outcome as of
 * lapse_revoke. `on_progress` and `arg` live until it returns. */
lapse_result lapse_revoke_and_follow(struct lapse_client *client, const struct lapse_follow_args *args,
                                     uint32_t timeout_ms, lapse_follow_cb on_progress, void *arg,
                                     struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_revoke_and_follow_async(struct lapse_client *client, const struct lapse_follow_args *args,
                                           uint32_t timeout_ms, lapse_follow_cb on_progress, lapse_followed_cb callback,
                                           void *arg, struct lapse_call **call,
                                           struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_get_args {
    const char *grant_id;
};

struct lapse_grant_view {
    uint64_t epoch;
    uint64_t revision; /* the store's, when it was read */
    int64_t time_ms;
    struct lapse_grant grant;
    const char *extended_by; /* the id of the grant that extends it; empty: none */
};
void lapse_grant_view_free(struct lapse_grant_view *view);
typedef void (*lapse_get_cb)(void *arg, const struct lapse_grant_view *result, const struct lapse_error *error);

/* One grant, with every change acknowledged before the call. NOT_FOUND. */
lapse_result lapse_get(struct lapse_client *client, const struct lapse_get_args *args, uint32_t timeout_ms,
                       struct lapse_grant_view *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_get_async(struct lapse_client *client, const struct lapse_get_args *args, uint32_t timeout_ms,
                             lapse_get_cb callback, void *arg, struct lapse_call **call,
                             struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_list_args {
    struct lapse_filter filter;
    uint32_t page_size;     /* 0: 100; at most 1000 */
    const char *page_token; /* from the previous page; NULL: the first */
};

struct lapse_grant_list {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    const struct lapse_grant *grants;
    size_t n_grants;
    const char *next_page_token; /* "" after the last page */
};
void lapse_grant_list_free(struct lapse_grant_list *list);
typedef void (*lapse_list_cb)(void *arg, const struct lapse_grant_list *result, const struct lapse_error *error);

/* One page of the grants that match. INVALID_ARGUMENT for a malformed token. */
lapse_result lapse_list(struct lapse_client *client, const struct lapse_list_args *args, uint32_t timeout_ms,
                        struct lapse_grant_list *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_list_async(struct lapse_client *client, const struct lapse_list_args *args, uint32_t timeout_ms,
                              lapse_list_cb callback, void *arg, struct lapse_call **call,
                              struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_check_args {
    const char *subject;
    const char *resource;
    const char *action;
    /* What the presenter showed, where the grant is bound. */
    const char *spiffe_id;
    struct lapse_bytes certificate_sha256;
    const char *address;
    struct lapse_bytes token_sha256; /* of the bearer token that was presented; `subject` may then be empty */
    struct lapse_bytes key_sha256;   /* of the public key of the certificate that was presented */
};

struct lapse_decision {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    bool allowed;
    const char *verdict;      /* "ALLOWS", or why not: "NOT_ACTIVE", "PAST_DEADLINE", "OTHER_ACTION", ... */
    struct lapse_grant grant; /* the one that allows it, or the nearest miss; its id is "" when there is none */
    int64_t valid_for_ms;     /* how long the answer still holds when allowed */
};
void lapse_decision_free(struct lapse_decision *decision);
typedef void (*lapse_check_cb)(void *arg, const struct lapse_decision *result, const struct lapse_error *error);

/* Whether some grant allows subject to do action on resource right now. A "no" is a result, not an error. */
lapse_result lapse_check(struct lapse_client *client, const struct lapse_check_args *args, uint32_t timeout_ms,
                         struct lapse_decision *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_check_async(struct lapse_client *client, const struct lapse_check_args *args, uint32_t timeout_ms,
                               lapse_check_cb callback, void *arg, struct lapse_call **call,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* Something that was refused, and how often: the same refusal is counted, not kept again. Strings are "" where nothing
 * is to be said. */
struct lapse_refusal {
    const char *caller; /* who asked a node; for a check at an enforcement point the point's principal */
    bool stranger;      /* who had no role */
    const char *subject;
    const char *resource; /* of a longer path the first 256 bytes */
    const char *action;
    const char *call;   /* what was asked for: "Request", "Check", ... */
    const char *point;  /* the enforcement point that said no; "": the node did */
    const char *reason; /* the verdict of a check, or a status: "PERMISSION_DENIED" */
    const char *message;
    const char *grant_id; /* the nearest miss of a check */
    int64_t first_ms;
    int64_t last_ms;
    uint64_t count;
};

struct lapse_explain_args {
    const char *subject;  /* NULL: the caller */
    const char *resource; /* NULL, and `action`, too: everything that was refused to the subject */
    const char *action;
    int64_t at_ms; /* what was refused around this moment comes first; 0: now; negative: so long ago */
};

struct lapse_explanation {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    uint64_t node_id; /* that answered: it knows its own refusals and those of the points that it serves */
    const char *subject;
    const char *verdict; /* what a check says now; "" without a resource */
    struct lapse_grant grant;
    int64_t valid_for_ms;
    const struct lapse_refusal *refusals; /* at most 100, the nearest to at_ms first */
    size_t n_refusals;
};
void lapse_explanation_free(struct lapse_explanation *explanation);
typedef void (*lapse_explain_cb)(void *arg, const struct lapse_explanation *result, const struct lapse_error *error);

/* Why somebody has no access, as one node knows it: ask each of them. */
lapse_result lapse_explain(struct lapse_client *client, const struct lapse_explain_args *args, uint32_t timeout_ms,
                           struct lapse_explanation *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_explain_async(struct lapse_client *client, const struct lapse_explain_args *args,
                                 uint32_t timeout_ms, lapse_explain_cb callback, void *arg, struct lapse_call **call,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* ---- The cluster ----------------------------------------------------------------------------------------------- */

struct lapse_node_status {
    uint64_t id;
    const char *address;
    const char *role;            /* "voter", "standby", "spare" */
    const char *link;            /* as the answering node sees it: "self", "connected", "unreachable" */
    int64_t certificate_ends_ms; /* 0: the answering node has not seen it yet */
    const char *version;         /* of its program; "": the answering node hasn't heard of it yet */
    uint32_t level;              /* the highest feature level that it knows; 0: likewise */
};

/* A certificate that an operator keeps offline, for the day when nobody can log in: lapse_register_certificate. */
struct lapse_offline_certificate {
    const char *name;
    int64_t ends_ms;
};

struct lapse_cluster_status {
    const char *cluster;
    uint64_t epoch;
    uint64_t revision;
    uint64_t node_id;   /* of the node that answered */
    const char *state;  /* its own: "leader", "follower", "candidate" */
    uint64_t leader_id; /* 0: none known */
    uint64_t term;
    uint64_t commit_index;
    uint64_t applied_index;
    int64_t time_ms;
    const char *digest; /* of the state at `revision`; equal on all nodes at equal revision */
    const struct lapse_node_status *nodes;
    size_t n_nodes;
    uint64_t live_grants;
    uint64_t ended_grants;
    uint64_t watchers;
    const char *version;
    uint64_t snapshot_index;
    const char *domains;                  /* own domains, a space between each */
    int64_t authority_ends_ms;            /* of the first to end that the answering node trusts */
    struct lapse_epoch_start epoch_start; /* epoch 0: it is the cluster's first one, and always was open */
    struct lapse_bytes recovery_key;      /* the public half, 32 bytes; empty: the cluster has none */
    uint32_t level;                       /* the cluster's feature level: lapse_upgrade */
    struct lapse_cluster_time cluster_time;
    int64_t wall_ms;    /* what the answering node's machine takes for the time */
    int64_t applied_ms; /* when the last command was applied: as of then is what the node has */
    const struct lapse_offline_certificate *certificates; /* for operators and auditors; the first 16 by name */
    size_t n_certificates;
    uint64_t disk_free_bytes;    /* on the disk with the answering node's data; 0: it doesn't know */
    bool disk_is_low;            /* so little that new access is refused, unless most other nodes have room */
    const char *const *warnings; /* what an operator has to see to, each a sentence without its full stop */
    size_t n_warnings;
    int64_t last_backup_ms;      /* the newest that the answering node was told is kept; 0: it knows of none */
    int64_t certificates_end_ms; /* when the first of the answering node's ends */
    struct lapse_leader_preference preference;
};
void lapse_cluster_status_free(struct lapse_cluster_status *status);
typedef void (*lapse_cluster_status_cb)(void *arg, const struct lapse_cluster_status *result,
                                        const struct lapse_error *error);

struct lapse_cluster_status_args {
    char unused; /* nothing to say; NULL will do */
};

/* How the cluster looks from the node that the client is connected to. */
lapse_result lapse_cluster_status(struct lapse_client *client, const struct lapse_cluster_status_args *args,
                                  uint32_t timeout_ms, struct lapse_cluster_status *result,
                                  struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_cluster_status_async(struct lapse_client *client, const struct lapse_cluster_status_args *args,
                                        uint32_t timeout_ms, lapse_cluster_status_cb callback, void *arg,
                                        struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

/* The roles of a principal, or of all that begin with a prefix ended by one asterisk. */
struct lapse_set_roles_args {
    const char *request_id;
    struct lapse_role_binding binding; /* no roles: removes it */
};

struct lapse_roles_change {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
};
typedef void (*lapse_set_roles_cb)(void *arg, const struct lapse_roles_change *result, const struct lapse_error *error);

/* Sets, whole, what a principal may do. By an operator. INVALID_ARGUMENT. */
lapse_result lapse_set_roles(struct lapse_client *client, const struct lapse_set_roles_args *args, uint32_t timeout_ms,
                             struct lapse_roles_change *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_set_roles_async(struct lapse_client *client, const struct lapse_set_roles_args *args,
                                   uint32_t timeout_ms, lapse_set_roles_cb callback, void *arg,
                                   struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

/* After a restore. */
struct lapse_open_args {
    const char *request_id;
    uint64_t epoch; /* lapse_cluster_status.epoch */
    struct lapse_bytes
        signature; /* lapse_epoch_start.signature; empty: enforcement points don't follow by themselves */
};

/* Everybody is served again. The caller thereby confirms that the previous cluster's nodes are off. By an operator.
 * FAILED_PRECONDITION: it is open. */
lapse_result lapse_open(struct lapse_client *client, const struct lapse_open_args *args, uint32_t timeout_ms,
                        struct lapse_roles_change *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_open_async(struct lapse_client *client, const struct lapse_open_args *args, uint32_t timeout_ms,
                              lapse_set_roles_cb callback, void *arg, struct lapse_call **call,
                              struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_set_time_args {
    const char *request_id;
    int64_t time_ms; /* now, in milliseconds since 1970 */
    /* When cluster time is ahead and grants are in force, one of the two: kept, they last longer than they were to. */
    bool keep_grants, end_grants;
};

/* Says what time it is, to a cluster whose own is wrong: what follows is in lapse_cluster_status.cluster_time. By an
 * operator. FAILED_PRECONDITION: it is right, or behind and not in doubt. */
lapse_result lapse_set_time(struct lapse_client *client, const struct lapse_set_time_args *args, uint32_t timeout_ms,
                            struct lapse_roles_change *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_set_time_async(struct lapse_client *client, const struct lapse_set_time_args *args,
                                  uint32_t timeout_ms, lapse_set_roles_cb callback, void *arg, struct lapse_call **call,
                                  struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_find_args {
    enum lapse_lock_kind kind; /* 0: LAPSE_LOCK_SUBJECT */
    const char *name;          /* NULL: who you are */
};

struct lapse_found {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    const char *name; /* in the form that the cluster keeps */
    bool known;       /* something here names it */
    const char *const *roles;
    size_t n_roles;
    const char *const *near; /* when it is not known: the nearest that are */
    size_t n_near;
};
void lapse_found_free(struct lapse_found *found);
typedef void (*lapse_find_cb)(void *arg, const struct lapse_found *result, const struct lapse_error *error);

/* Whether a name concerns anybody or anything here. PERMISSION_DENIED: only operators, auditors and approvers may look
 * for others. */
lapse_result lapse_find(struct lapse_client *client, const struct lapse_find_args *args, uint32_t timeout_ms,
                        struct lapse_found *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_find_async(struct lapse_client *client, const struct lapse_find_args *args, uint32_t timeout_ms,
                              lapse_find_cb callback, void *arg, struct lapse_call **call,
                              struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_set_domain_args {
    const char *request_id;
    const char *domain; /* "corp.example" */
    bool own;           /* from now on, or no longer */
};

/* Makes a domain one of the cluster's own: user:dev1, user:dev1@DOMAIN and spiffe://DOMAIN/user/dev1 are then one
 * person. By an operator. FAILED_PRECONDITION while somebody is named under it, ALREADY_EXISTS, NOT_FOUND. */
lapse_result lapse_set_domain(struct lapse_client *client, const struct lapse_set_domain_args *args,
                              uint32_t timeout_ms, struct lapse_roles_change *result,
                              struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_set_domain_async(struct lapse_client *client, const struct lapse_set_domain_args *args,
                                    uint32_t timeout_ms, lapse_set_roles_cb callback, void *arg,
                                    struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_register_certificate_args {
    const char *request_id;
};

/* Registers the certificate that the client has, which its operator keeps offline for the day when nobody can log in:
 * lapse_cluster_status tells when it ends. It takes the place of the one before. By an operator whose name has the role
 * itself. FAILED_PRECONDITION: it is a login's, or the role comes from a group or a prefix of names. */
lapse_result lapse_register_certificate(struct lapse_client *client, const struct lapse_register_certificate_args *args,
                                        uint32_t timeout_ms, struct lapse_roles_change *result,
                                        struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_register_certificate_async(struct lapse_client *client,
                                              const struct lapse_register_certificate_args *args, uint32_t timeout_ms,
                                              lapse_set_roles_cb callback, void *arg, struct lapse_call **call,
                                              struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_report_door_args {
    const char *request_id;
    struct lapse_door_report report;
};

/* Records what a probe has found out at a door since its last report. By a prober. RESOURCE_EXHAUSTED: it has reported
 * this door within the last ten seconds, or too many doors. */
lapse_result lapse_report_door(struct lapse_client *client, const struct lapse_report_door_args *args,
                               uint32_t timeout_ms, struct lapse_roles_change *result,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_report_door_async(struct lapse_client *client, const struct lapse_report_door_args *args,
                                     uint32_t timeout_ms, lapse_set_roles_cb callback, void *arg,
                                     struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_list_roles_args {
    char unused; /* nothing to say; NULL will do */
};

struct lapse_role_list {
    uint64_t epoch;
    uint64_t revision;
    const struct lapse_role_binding *bindings;
    size_t n_bindings;
};
void lapse_role_list_free(struct lapse_role_list *list);
typedef void (*lapse_list_roles_cb)(void *arg, const struct lapse_role_list *result, const struct lapse_error *error);

lapse_result lapse_list_roles(struct lapse_client *client, const struct lapse_list_roles_args *args,
                              uint32_t timeout_ms, struct lapse_role_list *result,
                              struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_list_roles_async(struct lapse_client *client, const struct lapse_list_roles_args *args,
                                    uint32_t timeout_ms, lapse_list_roles_cb callback, void *arg,
                                    struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_transfer_args {
    uint64_t node_id; /* 0: any voter that is up to date */
};

struct lapse_transfer {
    uint64_t leader_id; /* who leads now */
};
typedef void (*lapse_transfer_cb)(void *arg, const struct lapse_transfer *result, const struct lapse_error *error);

/* Hands leadership to another voter. By an operator. Returns when another node leads; ABORTED when it could not be
 * handed over. */
lapse_result lapse_transfer_leadership(struct lapse_client *client, const struct lapse_transfer_args *args,
                                       uint32_t timeout_ms, struct lapse_transfer *result,
                                       struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_transfer_leadership_async(struct lapse_client *client, const struct lapse_transfer_args *args,
                                             uint32_t timeout_ms, lapse_transfer_cb callback, void *arg,
                                             struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_prefer_args {
    const char *request_id;
    const struct lapse_preferred_node *nodes; /* the best one first, each once; none: the leader may be anywhere */
    size_t n_nodes;
};

/* Names the nodes that should lead. By an operator. Returns when that is committed: the leader hands over later, once a
 * better node is healthy and has caught up. FAILED_PRECONDITION: one of them is not a member. */
lapse_result lapse_prefer(struct lapse_client *client, const struct lapse_prefer_args *args, uint32_t timeout_ms,
                          struct lapse_roles_change *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_prefer_async(struct lapse_client *client, const struct lapse_prefer_args *args, uint32_t timeout_ms,
                                lapse_set_roles_cb callback, void *arg, struct lapse_call **call,
                                struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_add_node_args {
    uint64_t node_id;    /* one that no node of the cluster has had, unless it moves */
    const char *address; /* "host:port" of its peer port, as the other nodes reach it */
    bool moves;          /* it is a member already, and has this address from now on */
};

struct lapse_remove_node_args {
    uint64_t node_id;
};

struct lapse_node_change {
    bool begun; /* always true: the change is under way; lapse_cluster_status tells when it is done */
};
typedef void (*lapse_node_change_cb)(void *arg, const struct lapse_node_change *result,
                                     const struct lapse_error *error);

/* Adds a node that was made with `lapsed join`: it catches up, then becomes a voter by itself. One change at a time
 * (FAILED_PRECONDITION while another is under way). By an operator. */
lapse_result lapse_add_node(struct lapse_client *client, const struct lapse_add_node_args *args, uint32_t timeout_ms,
                            struct lapse_node_change *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_add_node_async(struct lapse_client *client, const struct lapse_add_node_args *args,
                                  uint32_t timeout_ms, lapse_node_change_cb callback, void *arg,
                                  struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;
/* Takes a node out for good. NOT_FOUND when it is not a member (any more). By an operator. */
lapse_result lapse_remove_node(struct lapse_client *client, const struct lapse_remove_node_args *args,
                               uint32_t timeout_ms, struct lapse_node_change *result,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_remove_node_async(struct lapse_client *client, const struct lapse_remove_node_args *args,
                                     uint32_t timeout_ms, lapse_node_change_cb callback, void *arg,
                                     struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

/* A piece of a backup's file. All but `offset` and `data` is about the whole. */
struct lapse_backup_chunk {
    uint64_t backup_id;
    uint64_t offset;
    struct lapse_bytes data;
    uint64_t size;
    uint32_t checksum; /* CRC-32 */
    uint64_t revision; /* it is the state right after it */
    int64_t time_ms;
    uint64_t live_grants;
};
/* False: no more, please. */
typedef bool (*lapse_backup_cb)(void *arg, const struct lapse_backup_chunk *chunk);

/* The cluster's whole state, as a file from which `lapsed restore` makes it anew; everything acknowledged before the
 * call is in it. The pieces come in order, on the caller's thread; it may take its time with each. When a node is lost on
 * the way another one's backup begins, at `offset` 0. `timeout_ms`: for each answer. CANCELLED: `on_chunk` wanted no
 * more. By an operator. */
lapse_result lapse_backup(struct lapse_client *client, uint32_t timeout_ms, lapse_backup_cb on_chunk, void *arg,
                          struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_confirm_backup_args {
    int64_t time_ms; /* of its chunks */
};

struct lapse_backup_confirmation {
    bool noted; /* always true */
};
typedef void (*lapse_confirm_backup_cb)(void *arg, const struct lapse_backup_confirmation *result,
                                        const struct lapse_error *error);

/* Says that a backup lies where it stays: a node shows in its metrics when the last one was made. By an operator. */
lapse_result lapse_confirm_backup(struct lapse_client *client, const struct lapse_confirm_backup_args *args,
                                  uint32_t timeout_ms, struct lapse_backup_confirmation *result,
                                  struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_confirm_backup_async(struct lapse_client *client, const struct lapse_confirm_backup_args *args,
                                        uint32_t timeout_ms, lapse_confirm_backup_cb callback, void *arg,
                                        struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_upgrade_args {
    const char *request_id;
    uint32_t level;                  /* the feature level to raise to; 0: the highest that the leader knows */
    bool dry_run;                    /* only tells who can't follow */
    const char *const *leave_behind; /* enforcement points that may be too old, by id: they deny everything then */
    size_t n_leave_behind;
};

struct lapse_upgrade {
    uint32_t level, wanted;                /* of the cluster, and what was asked for: equal when it is reached */
    const struct lapse_node_status *nodes; /* who doesn't know that one */
    size_t n_nodes;
    const struct lapse_point *points;
    size_t n_points;
};
void lapse_upgrade_free(struct lapse_upgrade *upgrade);
typedef void (*lapse_upgrade_cb)(void *arg, const struct lapse_upgrade *result, const struct lapse_error *error);

/* Raises the cluster's feature level once all nodes and enforcement points know the new one; there is no way back. OK
 * also when somebody can't follow and nothing was raised. By an operator. */
lapse_result lapse_upgrade(struct lapse_client *client, const struct lapse_upgrade_args *args, uint32_t timeout_ms,
                           struct lapse_upgrade *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_upgrade_async(struct lapse_client *client, const struct lapse_upgrade_args *args,
                                 uint32_t timeout_ms, lapse_upgrade_cb callback, void *arg, struct lapse_call **call,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* ---- Enforcement points ---------------------------------------------------------------------------------------- */

struct lapse_list_points_args {
    uint32_t page_size;     /* 0: 100; at most 1000 */
    const char *page_token; /* from the previous page; NULL: the first */
};

struct lapse_point_list {
    uint64_t epoch;
    uint64_t revision;
    const struct lapse_point *points;
    size_t n_points;
    const char *next_page_token; /* "" after the last page */
};
void lapse_point_list_free(struct lapse_point_list *list);
typedef void (*lapse_list_points_cb)(void *arg, const struct lapse_point_list *result, const struct lapse_error *error);

/* Lists the registered enforcement points by ID. The last page also has absent points with an exposure (`gone_ms`), up to
 * the page size. Requires the role operator or auditor. */
lapse_result lapse_list_points(struct lapse_client *client, const struct lapse_list_points_args *args,
                               uint32_t timeout_ms, struct lapse_point_list *result,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_list_points_async(struct lapse_client *client, const struct lapse_list_points_args *args,
                                     uint32_t timeout_ms, lapse_list_points_cb callback, void *arg,
                                     struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_list_sessions_args {
    struct lapse_filter filter; /* of the grants that they are under */
    const char *point;          /* only at the enforcement point with this id */
    uint32_t page_size;         /* 0: 100; at most 1000 */
    const char *page_token;     /* from the previous page; NULL: the first */
};

struct lapse_session_list {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    const struct lapse_session *sessions;
    size_t n_sessions;
    const char *next_page_token; /* "" after the last page; others may follow an empty one */
};
void lapse_session_list_free(struct lapse_session_list *list);
typedef void (*lapse_list_sessions_cb)(void *arg, const struct lapse_session_list *result,
                                       const struct lapse_error *error);

/* Who is connected now: sessions that enforcement points have reported and that are not over. Everybody sees those under
 * the grants that they may see. */
lapse_result lapse_list_sessions(struct lapse_client *client, const struct lapse_list_sessions_args *args,
                                 uint32_t timeout_ms, struct lapse_session_list *result,
                                 struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_list_sessions_async(struct lapse_client *client, const struct lapse_list_sessions_args *args,
                                       uint32_t timeout_ms, lapse_list_sessions_cb callback, void *arg,
                                       struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_end_session_args {
    const char *request_id;
    struct lapse_bytes session; /* its id */
    const char *reason;         /* whoever is in it is told */
    bool returns_outcome;       /* If the termination cannot be verified, return that outcome instead of ABORTED. */
};

struct lapse_session_end {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    enum lapse_outcome outcome; /* Always LAPSE_OUTCOME_ENFORCED without `returns_outcome`. */
    const char *detail;         /* The enforcement point and the reason for any other outcome. */
};
void lapse_session_end_free(struct lapse_session_end *result);
typedef void (*lapse_end_session_cb)(void *arg, const struct lapse_session_end *result,
                                     const struct lapse_error *error);

/* Ends one session; its grant goes on. Returns when the session is over. DEADLINE_EXCEEDED: its enforcement point has not
 * ended it in time; ABORTED: the point is gone, and the session may go on. By an operator, or by the subject of its
 * grant. */
lapse_result lapse_end_session(struct lapse_client *client, const struct lapse_end_session_args *args,
                               uint32_t timeout_ms, struct lapse_session_end *result,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_end_session_async(struct lapse_client *client, const struct lapse_end_session_args *args,
                                     uint32_t timeout_ms, lapse_end_session_cb callback, void *arg,
                                     struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_preview_item {
    const char *resource; /* a path or a subtree */
    const char *action;
};

struct lapse_preview_args {
    struct lapse_presenter presenter;       /* for an enforcement point, below "mcp/"; empty: the caller is meant */
    const struct lapse_preview_item *items; /* 1 to 24 */
    size_t n_items;
};

enum lapse_outlook {
    LAPSE_OUTLOOK_UNSPECIFIED = 0,
    LAPSE_OUTLOOK_REFUSED = 1,
    LAPSE_OUTLOOK_PARTLY = 2, /* not for the whole subtree; but there is a grant, or a rule, for a part of it */
    LAPSE_OUTLOOK_NEEDS_APPROVAL = 3,
    LAPSE_OUTLOOK_AT_ONCE = 4,
    LAPSE_OUTLOOK_WAITS = 5, /* a request is undecided, or its time has not come */
    LAPSE_OUTLOOK_HAS = 6
};

struct lapse_prospect {
    enum lapse_outlook outlook;
    /* HAS, WAITS: the grant. Otherwise the one that somebody else has denied or revoked last, unless an approver has
     * said yes since; or "". */
    const char *grant_id;
    const char *resource; /* HAS: that grant's */
    uint32_t max_uses;    /* HAS: that grant's; otherwise the most that the rule allows. 0: uses aren't counted */
    /* NEEDS_APPROVAL, AT_ONCE: what the rule wants of a request. */
    int64_t max_duration_ms; /* 0: any */
    bool needs_justification, needs_ticket, binds_spiffe_id, binds_certificate, binds_network;
    const struct lapse_grant_step *steps; /* NEEDS_APPROVAL, WAITS; none: any one approver */
    size_t n_steps;
    const char *refusal; /* REFUSED, PARTLY: what a request would be told */
    bool held;           /* NEEDS_APPROVAL: as in struct lapse_grant */
};

struct lapse_preview {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    /* In the order of the items. For somebody with thousands of grants there are fewer, at least one: ask again for the
     * rest. */
    const struct lapse_prospect *prospects;
    size_t n_prospects;
};
void lapse_preview_free(struct lapse_preview *preview);
typedef void (*lapse_preview_cb)(void *arg, const struct lapse_preview *result, const struct lapse_error *error);

/* What would come of a request for each item; it changes nothing. INVALID_ARGUMENT. With a presenter: PERMISSION_DENIED
 * unless the caller guards all items, or when their login or token has ended. */
lapse_result lapse_preview(struct lapse_client *client, const struct lapse_preview_args *args, uint32_t timeout_ms,
                           struct lapse_preview *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_preview_async(struct lapse_client *client, const struct lapse_preview_args *args,
                                 uint32_t timeout_ms, lapse_preview_cb callback, void *arg, struct lapse_call **call,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* An action on a resource that some enforcement point serves. */
struct lapse_offer {
    const char *resource, *action;
    /* REFUSED only for a limit, which passes. A rule's demands on the login count as met. */
    struct lapse_prospect prospect;
    int64_t deadline_ms; /* with LAPSE_OUTLOOK_HAS: when that grant ends, in cluster time */
    bool connects;       /* `lapse connect` opens it */
    bool away;           /* none of the points that serve it is registered now */
};

struct lapse_list_offers_args {
    const char *page_token; /* from the previous page; NULL: the first */
};

struct lapse_offer_list {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    const struct lapse_offer *offers; /* by resource and action; a page may have none, and others follow it */
    size_t n_offers;
    const char *next_page_token; /* "" after the last page */
};
void lapse_offer_list_free(struct lapse_offer_list *list);
typedef void (*lapse_list_offers_cb)(void *arg, const struct lapse_offer_list *result, const struct lapse_error *error);

/* What enforcement points serve (lapse_set_catalog), as far as the caller has access to it or may ask for it. */
lapse_result lapse_list_offers(struct lapse_client *client, const struct lapse_list_offers_args *args,
                               uint32_t timeout_ms, struct lapse_offer_list *result,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_list_offers_async(struct lapse_client *client, const struct lapse_list_offers_args *args,
                                     uint32_t timeout_ms, lapse_list_offers_cb callback, void *arg,
                                     struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_find_offer_args {
    const char *resource;       /* a path or a subtree */
    const char *const *actions; /* at most 16; none: any will do */
    size_t n_actions;
    bool connects; /* only what `lapse connect` opens counts */
};

struct lapse_offer_found {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    /* A grant would open nothing: all who could serve this have said that they don't. False also where nobody knows. */
    bool missing;
    const char
        *message; /* for people. With `missing`: what is wrong, and what was probably meant; else a doubt, or "" */
    const char *const *actions; /* that are served on the resource, and that the caller has or may ask for */
    size_t n_actions;
};
void lapse_offer_found_free(struct lapse_offer_found *found);
typedef void (*lapse_find_offer_cb)(void *arg, const struct lapse_offer_found *result, const struct lapse_error *error);

/* Whether anything serves what a request would ask for; lapse_request doesn't look. It tells the caller nothing about
 * what they may not ask for. INVALID_ARGUMENT. */
lapse_result lapse_find_offer(struct lapse_client *client, const struct lapse_find_offer_args *args,
                              uint32_t timeout_ms, struct lapse_offer_found *result,
                              struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_find_offer_async(struct lapse_client *client, const struct lapse_find_offer_args *args,
                                    uint32_t timeout_ms, lapse_find_offer_cb callback, void *arg,
                                    struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_catalog_entry {
    const char *resource;       /* a path */
    const char *const *actions; /* 1 to 16 */
    size_t n_actions;
};

/* All that an enforcement point serves. It allows nothing and denies nothing. */
struct lapse_catalog {
    const char *point;                         /* its id */
    const struct lapse_catalog_entry *entries; /* at most 8 */
    size_t n_entries;
    bool connects; /* `lapse connect` opens them through this point */
};

struct lapse_set_catalog_args {
    const char *request_id;
    struct lapse_catalog catalog;
};

/* Replaces a point's catalog. It is kept while the point restarts, for as long as the id is the caller's.
 * PERMISSION_DENIED: the caller hasn't registered the point, or may not guard a resource.
 * RESOURCE_EXHAUSTED: too many catalogs. */
lapse_result lapse_set_catalog(struct lapse_client *client, const struct lapse_set_catalog_args *args,
                               uint32_t timeout_ms, struct lapse_roles_change *result,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_set_catalog_async(struct lapse_client *client, const struct lapse_set_catalog_args *args,
                                     uint32_t timeout_ms, lapse_set_roles_cb callback, void *arg,
                                     struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_find_points_args {
    const char *grant_id;
    const char *resource; /* a part of the grant's, when that is a subtree; NULL: all of it */
};

struct lapse_points_found {
    uint64_t epoch;
    uint64_t revision;
    const struct lapse_point_address *points; /* by id, at most 64; none: no point there says how it is reached */
    size_t n_points;
};
void lapse_points_found_free(struct lapse_points_found *found);
typedef void (*lapse_find_points_cb)(void *arg, const struct lapse_points_found *result,
                                     const struct lapse_error *error);

/* Where programs reach the resource of a grant that is ACTIVE. FAILED_PRECONDITION when it isn't; NOT_FOUND. By who may
 * see the grant. */
lapse_result lapse_find_points(struct lapse_client *client, const struct lapse_find_points_args *args,
                               uint32_t timeout_ms, struct lapse_points_found *result,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_find_points_async(struct lapse_client *client, const struct lapse_find_points_args *args,
                                     uint32_t timeout_ms, lapse_find_points_cb callback, void *arg,
                                     struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_get_barrier_args {
    const char *grant_id; /* its newest one, */
    uint64_t barrier;     /* or the one with this id */
};

struct lapse_barrier_view {
    uint64_t epoch;
    uint64_t revision;
    struct lapse_barrier barrier;
    const struct lapse_receipt *receipts; /* those that wait, then all others that are not ENFORCED; at most 1000 */
    size_t n_receipts;
    uint32_t omitted;                       /* how many more there are */
    const struct lapse_exposure *exposures; /* summaries of at most 100 exposures that match now */
    size_t n_exposures;
};
void lapse_barrier_view_free(struct lapse_barrier_view *view);
typedef void (*lapse_get_barrier_cb)(void *arg, const struct lapse_barrier_view *result,
                                     const struct lapse_error *error);

/* What became of a revocation, with the enforcement points' receipts. NOT_FOUND. */
lapse_result lapse_get_barrier(struct lapse_client *client, const struct lapse_get_barrier_args *args,
                               uint32_t timeout_ms, struct lapse_barrier_view *result,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_get_barrier_async(struct lapse_client *client, const struct lapse_get_barrier_args *args,
                                     uint32_t timeout_ms, lapse_get_barrier_cb callback, void *arg,
                                     struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

/* Selects exposures. Set at most one of the first three members; NULL: not set. */
struct lapse_exposure_selector {
    const char *grant_id; /* a grant with its extensions and descendants, or a task */
    const char *subject;  /* a person or workload, with everything that an offboarding covers */
    const char *resource;
    const char *point; /* an enforcement point's ID */
};

struct lapse_list_exposures_args {
    struct lapse_exposure_selector selector; /* all NULL: all exposures */
    uint32_t page_size;                      /* 0: 100; at most 1000 */
    const char *page_token;                  /* from the previous page; NULL: the first */
};

struct lapse_exposure_list {
    uint64_t epoch, revision;
    int64_t time_ms;
    const struct lapse_exposure *exposures; /* grouped by principal and enforcement point */
    size_t n_exposures;
    const char *next_page_token; /* "" after the last page */
};
void lapse_exposure_list_free(struct lapse_exposure_list *list);
typedef void (*lapse_list_exposures_cb)(void *arg, const struct lapse_exposure_list *result,
                                        const struct lapse_error *error);

/* Lists the open exposures with a linearizable read. Requires the role operator or auditor (PERMISSION_DENIED). An
 * enforcer may select by resource, and receives only the exposures of its own principal. Other callers may select a
 * grant that they can see, and receive at most 100 summaries. */
lapse_result lapse_list_exposures(struct lapse_client *client, const struct lapse_list_exposures_args *args,
                                  uint32_t timeout_ms, struct lapse_exposure_list *result,
                                  struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_list_exposures_async(struct lapse_client *client, const struct lapse_list_exposures_args *args,
                                        uint32_t timeout_ms, lapse_list_exposures_cb callback, void *arg,
                                        struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_resolve_exposure_args {
    const char *request_id; /* NULL: one is generated */
    uint64_t id;
    const char *reason; /* how the operator verified that the access has ended; required, at most 512 bytes */
    struct lapse_exposure_selector selector; /* attests only this part; all NULL: the whole exposure */
};

/* Attests that the access of an exposure has ended. The audit log records the caller and the reason. Requires the role
 * operator. NOT_FOUND: the exposure is not open. FAILED_PRECONDITION: the selector does not match it, or cannot divide it. */
lapse_result lapse_resolve_exposure(struct lapse_client *client, const struct lapse_resolve_exposure_args *args,
                                    uint32_t timeout_ms, struct lapse_roles_change *result,
                                    struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_resolve_exposure_async(struct lapse_client *client, const struct lapse_resolve_exposure_args *args,
                                          uint32_t timeout_ms, lapse_set_roles_cb callback, void *arg,
                                          struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

/* ---- Watching -------------------------------------------------------------------------------------------------- */

struct lapse_watch;

/* How a watch is doing. */
struct lapse_watch_status {
    bool connected;       /* in place at a node; else it is looking for one by itself */
    const char *endpoint; /* where it is, or was last; "" when nowhere yet */
    const char *message;  /* why it is not connected; "" otherwise */
};

/* NULL members are not called. What is passed is lent for the callback. */
struct lapse_watch_callbacks {
    /* Each event of the scope exactly once, in the order of revisions. */
    void (*on_event)(void *arg, uint64_t epoch, const struct lapse_event *event);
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

struct lapse_watch_options {
    struct lapse_filter scope;
    /* Resume behind this point, the last one seen. Both 0: from now on, or with `snapshot` from a snapshot. */
    uint64_t epoch;
    uint64_t revision;
    bool snapshot;
    uint32_t progress_ms; /* Interval between calls of on_progress, from 100 to 60,000; 0 means 5000. */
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
