/* A call is a request from an edge to the core, together with its response.
 *
 *   edge: fill, core_submit() --mail--> core: run, perhaps wait for a commit or a quorum --mail--> edge: on_response()
 *
 * The edge owns the struct before core_submit, and again once the `on_response` callback is called. */
#ifndef LAPSE_NODE_CORE_CORE_CALL_H
#define LAPSE_NODE_CORE_CORE_CALL_H

#include <stdatomic.h>
#include <sys/queue.h>

#include "node/shared/mailbox.h"
#include "node/shared/paced_queue.h"
#include "raft/replica/replica.h"

enum core_op {
    CORE_WRITE,      /* `command` -> MutationResponse */
    CORE_SET_ROLES,  /* `command` for the cluster itself -> CommitResponse */
    CORE_SEED_ROLES, /* Like CORE_SET_ROLES, but runs as the cluster's first operator (`lapsed --dev`). */
    CORE_GET,        /* `grant` -> GetResponse */
    CORE_LIST,       /* `scan` -> ListResponse */
    CORE_CHECK,      /* `check` -> CheckResponse */
    CORE_PREVIEW,    /* `preview` -> PreviewResponse */
    CORE_OFFERS,     /* `scan.cursor` -> ListOffersResponse */
    CORE_FIND_OFFER, /* `offer` -> FindOfferResponse */
    CORE_EXPLAIN,    /* `explain` -> ExplainResponse */
    CORE_CALLER,     /* -> `roles`; needs a quorum only if the caller has no role */
    CORE_MEMBERS,    /* -> Membership; needs no quorum */
    CORE_MEMBERS_LINEARIZABLE,
    /* Returns the point instances that open barriers wait for, as a sorted array of `struct random_id`. */
    CORE_AWAITED_POINTS,
    CORE_STATUS,       /* -> StatusResponse; needs no quorum */
    CORE_ROLES,        /* -> ListRolesResponse */
    CORE_FIND,         /* `find` -> FindResponse */
    CORE_FIND_LEAVERS, /* `find.name` (NUL-terminated names) -> FindLeaversResponse */
    CORE_TRANSFER,     /* `node` -> TransferLeadershipResponse */
    CORE_PREFER,       /* `command` -> CommitResponse; leader only */
    CORE_ADD_NODE,     /* `node` -> AddNodeResponse; leader only */
    CORE_REMOVE_NODE,  /* `node` -> RemoveNodeResponse */
    CORE_UPGRADE,      /* `upgrade`, and `command` if the level must be raised -> UpgradeResponse; leader only */
    CORE_WATCH_OPEN,   /* -> `revision`, `epoch`, `time_ms`, and what the caller may see; linearizable */
    /* Like CORE_WATCH_OPEN, for an enforcement point. PERMISSION_DENIED unless the caller may guard all of `scope`. */
    CORE_GUARD_OPEN,
    CORE_BULK_REVOKE,    /* `command` -> BulkRevokeResponse */
    CORE_REVOKE_FOLLOW,  /* `command` of a revocation -> its first RevokeProgress, `barrier` and `version` */
    CORE_FOLLOW,         /* `barrier`, `version` -> the next newer RevokeProgress, or the `last` (core_barrier.h) */
    CORE_POINTS,         /* `scan` -> ListPointsResponse */
    CORE_EXPOSURES,      /* `grant`, `scan` -> ListExposuresResponse */
    CORE_FIND_POINTS,    /* `grant`, `scan.filter.resource` -> FindPointsResponse */
    CORE_SESSIONS,       /* `scan`, optionally limited to `scan.point` -> ListSessionsResponse */
    CORE_END_SESSION,    /* `command`, `ending.session` -> EndSessionResponse, after termination */
    CORE_BARRIER,        /* `grant`, or if that is zero `barrier` -> GetBarrierResponse */
    CORE_CHANGE,         /* governance `command` -> ChangeResponse; may wait like a revocation */
    CORE_OBJECTS,        /* `scan` -> ListPoliciesResponse, ListLocksResponse, ... */
    CORE_ISSUERS,        /* `scan` -> ListIssuersResponse; for the login port, so unauthenticated */
    CORE_LOGIN,          /* `scan.prefix` -> the valid lapse.v1.Login of that name; unauthenticated */
    CORE_LOG_IN,         /* `command` with an issuer's assertion -> the new lapse.v1.Login; unauthenticated */
    CORE_TRY_ISSUER,     /* `issuer` -> TryIssuerResponse, after this node has contacted the provider */
    CORE_READ_STORE,     /* Calls `read_store`; linearizable. For the SCIM port, whose clients have no role. */
    CORE_SYSTEM_WRITE,   /* `command`, run as the cluster itself -> `revision`; for the SCIM port */
    CORE_AUDIT_OPEN,     /* -> `revision`, `epoch`, `time_ms`, and `roles` to authorize reads; linearizable */
    CORE_BACKUP,         /* Starts a backup -> BackupChunk; linearizable */
    CORE_BACKUP_READ,    /* `backup` -> BackupChunk, without data if none is ready yet */
    CORE_BACKUP_CONFIRM, /* `confirmed` -> ConfirmBackupResponse */
    CORE_SCAN,           /* `scan` -> snapshot_grant messages, one WatchResponse each, length-prefixed */
    /* `scan` -> length-prefixed snapshot_lock messages, each valid as a SubscribeResponse and as a WatchResponse */
    CORE_SCAN_LOCKS,
    CORE_OPS
};

struct barrier_waiters;
struct core_string;

/* The filter and the current position of a scan. A subscription keeps it for its whole lifetime. */
struct core_scan {
    struct store_filter filter;
    struct slice scope; /* GUARD_OPEN, SCAN: selects the grants that overlap it. Empty selects all. */
    /* GUARD_OPEN: the point's id if `instance` was connected before, otherwise empty. SESSIONS: the point to list. */
    struct slice point;
    /* SESSIONS: resume after this session of the point that registered at revision `cursor`. */
    struct random_id instance;
    uint64_t cursor;
    uint64_t cursor_origin; /* LIST: identifies the in-memory store for which a nonzero `cursor` is valid. */
    struct store_scope_cursor *scope_cursor; /* SCAN: the position, which the subscription owns. */
    uint32_t page;
    bool include_check_only; /* EXPOSURES: as in the request. */
    /* POINTS: resume after this id and the revision `cursor`. OBJECTS, SCAN_LOCKS: resume after this name. Empty starts
     * at the first item. */
    struct slice after;
    uint8_t *cursor_buffer; /* SCAN_LOCKS: the buffer that holds `after`. */
    enum object_kind kind;  /* OBJECTS. SCAN_LOCKS: the kind of `after`. */
    struct slice prefix;    /* OBJECTS: selects names with this prefix. */
    bool mine;              /* OBJECTS: selects objects that concern the caller. */
    bool with_remaining;    /* BARRIER: also lists the access that remains. */
    /* ISSUERS: the addresses of the members' login ports, separated by commas. Set by the core. */
    struct slice login_addresses;
};

struct core_node {
    uint64_t id;
    struct slice address;
    bool update_address;
    bool discard_audit_records;
};

struct core_upgrade {
    uint32_t level;
    bool dry_run;
    struct slice skip_points; /* Point ids, separated by spaces. */
};

struct core_ending {
    struct random_id session;
    struct random_id instance; /* The point that holds the session. Set by the core. */
    /* Return FAILED and NOT ENDED in the response instead of as errors (see EndSessionRequest). */
    bool returns_outcome;
};

struct core_find {
    uint32_t kind; /* enum lock_kind */
    struct slice name;
};

struct core_backup_cursor {
    uint64_t id, offset;
};

/* The fields of a ConfirmBackupRequest. */
struct core_backup_confirmation {
    int64_t time_ms;
    uint64_t audit_epoch, audit_revision;
};

struct core_explain {
    /* The access to explain. Without a resource, the query covers all refusals of the subject. */
    struct grant_query query;
    int64_t at_ms; /* The refusals nearest to this time are returned (see ExplainRequest). */
};

struct core_preview {
    /* The client that an enforcement point has authenticated (see struct store_previewer). */
    struct grant_query presenter;
    struct slice items; /* Pairs of resource and action. A space follows each string. */
};

/* Facts that the login port supplies in addition to the command. */
struct core_login_facts {
    /* Length of the prefix of the subject that does not come from a claim (see struct issuer_identity). */
    uint32_t given;
};

struct core_call {
    struct mail mail;
    struct core *core;
    struct mailbox *reply_to; /* The mailbox of the loop that runs `on_response`, or NULL for the core loop. */
    void (*on_response)(struct core_call *call);
    void *owner; /* For use by the edge. */

    enum core_op op;
    const char *method;                    /* Static string with the gRPC method's path, or NULL. */
    char request_id[LIMIT_REQUEST_ID + 1]; /* Identifies the call to its caller and in the log. */
    int64_t requested_us;                  /* Boot time at which the node received the call. */
    char principal[LIMIT_PRINCIPAL + 1];   /* In canonical form (proto/grant/principal.h). */
    uint8_t login[LOGIN_KEY_BYTES];        /* The key of the caller's login, if `by_login` is set. */
    bool by_login;
    int64_t certificate_issued_ms, certificate_expires_ms; /* Validity of the caller's certificate. */
    uint64_t names; /* Revision of the list of local domains with which all names in this call were canonicalized. */
    const struct local_domain_set *own; /* The list of local domains at revision `names`. Valid until core_submit. */
    int64_t timeout_ms;
    bool stale;       /* A read may be served from this node's store without a quorum. */
    bool is_watch;    /* The call belongs to a Grants.Watch stream. */
    bool repeat_only; /* CORE_WRITE: the command must not enter the log (struct replica_write). */

    /* The request. `op` selects the member. */
    union {
        /* LIST, POINTS, FIND_POINTS, SESSIONS, OBJECTS, SCAN, SCAN_LOCKS, WATCH_OPEN, GUARD_OPEN, AUDIT_OPEN */
        struct core_scan scan;
        struct grant_query check; /* CHECK */
        struct core_explain explain;
        struct core_preview preview;
        struct offer_query offer;
        struct core_node node; /* TRANSFER, ADD_NODE, REMOVE_NODE */
        struct core_find find;
        struct core_upgrade upgrade;
        struct core_ending ending;                 /* END_SESSION */
        struct core_backup_cursor backup;          /* BACKUP_READ */
        struct core_backup_confirmation confirmed; /* BACKUP_CONFIRM */
        struct core_login_facts login_facts;       /* LOG_IN */
        struct slice issuer;                       /* TRY_ISSUER: the encoded issuer. */
        /* Runs on the core loop, must take at most a millisecond, and may set `error`. */
        void (*read_store)(struct core_call *call, const struct store *store);
    };
    struct slice groups; /* LOG_IN: the space-separated groups if they exceed the limit of a login, otherwise empty. */
    struct buf command;  /* The encoded command. Its request key is always set. */
    struct grant_id grant;
    uint64_t barrier;       /* The barrier's id. A revocation sets it, and FOLLOW and BARRIER read it. */
    uint64_t version;       /* CORE_FOLLOW: version of the last progress seen, or 0. */
    uint32_t wait;          /* lapse.v1.WaitLevel; revocations only */
    int64_t wait_until_us;  /* Deadline of the wait, in boot time. Also used by END_SESSION. */
    bool open_ended;        /* The caller has set no deadline. */
    uint8_t *cursor_buffer; /* SCAN_LOCKS: the buffer that holds `after`. */
    struct core_string
        *strings; /* Strings owned by the call. The filter, the query and other members point into them. */

    /* The response. `error.code` is LAPSE_OK on success. */
    struct lapse_error error;
    uint64_t written;    /* The revision that the call wrote, even if it failed later. 0 if it changed nothing. */
    struct buf response; /* GUARD_OPEN: a lapse.v1.Registered with the data for verifying the cluster's history. */
    uint64_t epoch, revision;
    const char *cluster; /* The cluster's ID, which a read sets together with `epoch`. The core owns the string. */
    int64_t time_ms;
    /* clock_boot_us() at which the first of the grants that give the caller a role expires, or 0 if no grant gives it a
     * role. */
    int64_t roles_until_us;
    uint32_t roles; /* The caller's roles. The next two members give the resources that an enforcer may guard. */
    bool guards_all;
    /* Space-separated resource patterns that the caller may guard. Empty unless its enforcer role is limited to a
     * scope. */
    struct buf guards;
    /* GUARD_OPEN: `instance` is synchronizing, or is not registered and may register as synchronizing. */
    bool synchronizing;
    uint32_t feature_level;       /* GUARD_OPEN: the cluster's feature level. */
    uint64_t activation_revision; /* GUARD_OPEN: the revision at which `instance` was activated, or 0. */
    bool superseded;              /* GUARD_OPEN: `instance` is no longer registered, and another process has its id. */
    bool registered;              /* GUARD_OPEN: `instance` is registered. */
    bool more;                    /* SCAN, SCAN_LOCKS: `cursor` or `after` was advanced, and more items follow. */
    bool last; /* FOLLOW: `response` is the last message, and `error` is the final status, which may not be OK. */

    /* Private to the core. */
    struct replica_write write;
    int64_t write_begun_us;
    struct replica_read read;
    struct paced_entry queued;
    bool repeated; /* The call is a retry, and its outcome is the stored outcome of the first attempt. */
    struct barrier_waiters *waiters;  /* The barrier that the call waits for, or NULL. */
    LIST_ENTRY(core_call) in_waiters; /* Links the calls that wait for one barrier, or for sessions. */
    int64_t not_before_us;            /* FOLLOW: earliest time of the next response. */
    _Atomic(bool) abandoned;
};

/* Allocates `len` bytes that are freed with the call. A watch is a call that lives for weeks, so allocate only what is
 * needed. */
uint8_t *core_call_alloc(struct core_call *call, size_t len);
/* Copies a string into memory owned by the call. Returns an empty slice for an empty string. */
struct slice core_call_keep(struct core_call *call, const char *text, size_t len);

/* Marks a submitted, incomplete call as no longer awaited. A call that waits for a barrier completes at once with
 * CANCELLED, and any other call continues. Any thread. */
void core_call_abandon(struct core_call *call);

/* Returns the login key as commands and the store expect it. It is empty if the certificate belongs to no login. */
static inline struct slice core_call_login(const struct core_call *call)
{
    return call->by_login ? slice_of(call->login, sizeof call->login) : (struct slice){0};
}

struct core_call *core_call_new(enum core_op op, const char *principal, int64_t timeout_ms);
void core_call_free(struct core_call *call);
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
