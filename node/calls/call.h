/* A call is a request from an edge to the core, together with its response.
 *
 *   edge: fill, core_submit() --mail--> core: run, perhaps wait for a commit or a quorum --mail--> edge: on_response()
 *
 * The edge owns the struct before core_submit, and again once the `on_response` callback is called. This file has the
 * members that all calls share, and ops.h has the state of each operation. */
#ifndef LAPSE_NODE_CALLS_CALL_H
#define LAPSE_NODE_CALLS_CALL_H

#include "base/turns.h"
#include "net/validity.h"
#include "node/calls/ops.h"
#include "node/calls/writes.h"
#include "node/shared/mailbox.h"
#include "node/shared/memory_account.h"
#include "node/shared/paced_queue.h"
#include "raft/replica/replica.h"

struct call_path;
struct core_context;
struct core_string;
struct handlers;
struct limited_connection;

/* Maximum total size of the resource patterns that one enforcer may guard. In the worst case, every role assignment
 * applies to that enforcer. */
#define CORE_GUARDS_BYTES_MAX ((size_t)LIMIT_ROLE_BINDINGS * (LIMIT_SCOPE + 1))

/* The command of an operation that writes, and its outcome. A call writes at most once. */
struct core_write {
    struct buf command; /* The encoded command. Its request key is always set. */
    bool repeat_only;   /* The command must not enter the log (see struct replica_write). */

    /* The evidence that the caller is still waiting. A write that the node or an enforcement point's stream has issued
     * needs none. */
    bool needs_confirmation;                          /* An edge renews `confirmed_us` (node/edge/callers.h). */
    _Atomic(int64_t) confirmed_us;                    /* Boot time, or 0. */
    const struct limited_connection *http_connection; /* A suspended HTTP/1.1 connection that must be open, or NULL. */

    uint64_t revision;     /* The revision that the call wrote, even if it failed later. 0 if it changed nothing. */
    struct grant_id grant; /* The grant that the command concerns, or zero. */
    bool repeated;         /* The call is a retry, and its outcome is the stored outcome of the first attempt. */
    bool is_last_use;      /* The command is the latest change of a grant that is active and has no uses left. */
    int64_t waited_ms;     /* Time for which the caller's write rate has delayed the command. */

    /* Private to the core. */
    struct write_ticket ticket;
    struct replica_write proposal;
    int64_t begun_us;
    int64_t held_us;       /* Boot time since which the write has waited for a confirmation, or 0. */
    bool only_ends_access; /* The write proceeds even if its caller no longer waits. */
};

struct core_call {
    struct mail mail;
    struct mailbox *reply_to; /* The mailbox of the loop that runs `on_response`, or NULL for the core loop. */
    void (*on_response)(struct core_call *call);
    void *owner; /* For use by the edge. */

    /* Each step of the call, on either loop, is a turn of `turn_owner`. A new call is exempt from turns and charges. */
    uint32_t turn_owner;
    struct turns *reply_turns; /* The scheduler of the loop of `reply_to`. */
    struct memory_charge memory;
    struct turn turn; /* Set by core_call_take_turn, like `step`. */
    core_step *step;

    /* The request. */
    enum core_op op;
    const char *method;                    /* Static string with the gRPC method's path, or NULL. */
    char request_id[LIMIT_REQUEST_ID + 1]; /* Identifies the call to its caller and in the log. */
    int64_t requested_us;                  /* Boot time at which the node received the call. */
    int64_t timeout_ms;
    int64_t deadline_us; /* Boot time by which the caller of a unary method has timed out, or INT64_MAX. */
    bool open_ended;     /* The caller has set no deadline. */
    bool stale;          /* A read may be served from this node's store without a quorum. */
    /* A read runs after the reports that have reached the leader are applied, or after LIMIT_REPORTS_READ_MS. That
     * can take a commit, so only the first call of a listing or a stream sets it. */
    bool awaits_reports;
    struct core_string *strings; /* Strings owned by the call. The slices in `state` point into them. */
    struct core_write write;
    union core_op_state state;

    /* The caller. */
    char principal[LIMIT_PRINCIPAL + 1]; /* In canonical form (proto/grant/principal.h). */
    uint8_t login[LOGIN_KEY_BYTES];      /* The key of the caller's login, if `by_login` is set. */
    bool by_login;
    struct validity certificate; /* Validity of the caller's certificate chain. */
    uint64_t names; /* Revision of the list of local domains with which all names in this call were canonicalized. */
    const struct local_domain_set *own; /* The list of local domains at revision `names`. Valid until core_submit. */

    /* The caller's permissions, which the core looks up before an operation begins. */
    uint32_t roles;
    /* clock_boot_us() at which the first of the grants that give the caller a role expires, or 0 if no grant gives it a
     * role. */
    int64_t roles_until_us;
    bool guards_all;   /* The caller is an enforcer whose role is not limited to a scope. */
    struct buf guards; /* Space-separated resource patterns that an enforcer with a scope may guard. */

    /* The response. `error.code` is LAPSE_OK on success. */
    struct lapse_error error;
    struct buf response;
    uint64_t epoch, revision;
    int64_t time_ms;

    /* Private to the core. core_submit sets the first four members. */
    const struct core_op_spec *spec; /* The row of `op` in the table of operations. */
    struct handlers *handlers;       /* For use by the functions in that row. */
    const struct core_context *context;
    struct call_path *path;
    _Atomic(bool) is_abandoned;
    struct replica_read read;
    int64_t time_set_us; /* While the call waits, the boot time at which `time_ms` was current. */
    struct paced_entry queued;
};

/* Allocates `len` bytes that are freed with the call. A watch is a call that lives for weeks, so allocate only what is
 * needed. */
uint8_t *core_call_alloc(struct core_call *call, size_t len);
/* Copies a string into memory owned by the call. Returns an empty slice for an empty string. */
struct slice core_call_keep(struct core_call *call, struct slice string);

/* Marks a submitted, incomplete call as no longer awaited. It fails at the end of its current wait for a turn, a share
 * or a leader, unless its command can only end access. A wait for a barrier completes with CANCELLED. Any thread. */
void core_call_abandon(struct core_call *call);

/* Returns the login key as commands and the store expect it. It is empty if the certificate belongs to no login. */
static inline struct slice core_call_login(const struct core_call *call)
{
    return call->by_login ? slice_of(call->login, sizeof call->login) : (struct slice){0};
}

struct core_call *core_call_new(enum core_op op, const char *principal, int64_t timeout_ms);
void core_call_free(struct core_call *call);
/* Runs `step`, now or later, in a turn of the caller. `turns` is the scheduler of the current loop. */
void core_call_take_turn(struct core_call *call, struct turns *turns, core_step *step);
/* Charges the call's current size to its caller. core_submit and core_call_return do so themselves. */
void core_call_count_memory(struct core_call *call);
/* Replaces a large response to a read with RESOURCE_EXHAUSTED if the caller's other memory exceeds its share. The
 * outcome of a write is always kept, and so is a snapshot's slice, for which the share was checked in advance. */
void core_call_limit_response(struct core_call *call);
/* Returns a completed call to its owner. Operations call core_call_respond instead, which also records refusals. */
void core_call_return(struct core_call *call);

/* The visibility rules for responses, snapshots and events, evaluated with the caller's roles as stored in the call.
 *
 * Operators, auditors, approvers and enforcers without a scope see everything. Other callers see the grants of which
 * they are the subject, requester or responsible person, and the grants that overlap their scope. */
bool core_call_sees_all(const struct core_call *call);
bool core_call_may_see(const struct core_call *call, const struct grant *grant);
/* Returns whether a watch receives a lock. `resource` is the target of a resource lock, and empty for a lock on a
 * subject or a login. Locks on subjects and logins concern every scope, because they also deny access under another
 * subject's grant if the locked principal requested that grant or is the client that uses it. Only callers that may
 * check the access of other principals receive locks. */
bool core_call_watches_lock(const struct core_call *call, struct slice resource);

#endif
